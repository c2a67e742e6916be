/*
 * backup_sim_test.c: backups of local and replicated volumes on whole simulated nodes, to a store in memory, while nodes are killed, lose
 * power, pause, are cut off and hand their volumes over, and the store loses requests and replies. Between backups each volume is written,
 * trimmed, grown and reverted, and a model keeps what it must contain. The checks:
 *
 *     wrong    a backup that the target lists as complete differs from the model, or cannot be read
 *     lied     a backup whose job completed is not listed, one that was deleted is, or a request is refused without cause
 *     stuck    after the faults, a job has not ended, or one has failed
 *     left     after the faults, an unfinished backup or a second kept snapshot remains, or a pack once every backup is deleted
 *
 * OXBOW_SEED=N runs one seed; OXBOW_SEEDS=N runs more than `make test` does.
 */
#include "backup/objects/objects_memory.h"
#include "base/log.h"
#include "base/mutant.h"
#include "base/test.h"
#include "control/backup/backup.h"
#include "doubles/nodes_double.h"

#include <stdarg.h>

#define NODES	     3u
#define VOLUMES	     3u
#define REPLICATED   2u /* the first ones */
#define ROUNDS	     7u
#define SEEDS	     4u
#define FIRST_BLOCKS 256u
#define BLOCKS_MAX   (FIRST_BLOCKS + ROUNDS * 24)
#define WORDS	     (POOL_BLOCK_BYTES / sizeof(uint64_t))
#define URL	     "s3://bucket/sim"

/* Each block holds one number; 0 is zeroes. */
struct content {
	uint32_t block_count, blocks[BLOCKS_MAX];
};

struct request {
	struct uuid id;
	struct content content;
	bool was_cancelled, was_deleted;
};

static struct story {
	struct volume {
		char name[8], id_text[UUID_TEXT_LEN + 1];
		struct uuid id;
		bool is_replicated, has_snapshot;
		struct content now, at_snapshot;
		uint32_t last_value, snapshot_count, request_count;
		struct request requests[ROUNDS + 1];
	} volumes[VOLUMES];
	struct objects_memory *store;
	uint32_t running;
	bool has_faults;
	const char *violation; /* the first */
	char detail[600];
} story;

static struct totals {
	uint64_t checked, incremental, moved, cancelled, faults;
} totals;

OX_PRINTF(2, 3) static void violated(const char *check, const char *format, ...)
{
	va_list args;
	va_start(args, format);
	if (!story.violation) {
		story.violation = check;
		vsnprintf(story.detail, sizeof(story.detail), format, args);
	}
	va_end(args);
	w.is_done = true;
	fiber_park();
}

static uint64_t now_ns(void)
{
	return sim_now_ns(w.sim);
}

static uint64_t between(uint64_t least, uint64_t most)
{
	return least + world_chance(most - least);
}

/* ---- faults ---- */

static void move_main(void *arg)
{
	struct machine *m = arg;
	struct node_volume *out = mem_alloc(sizeof(*out));
	struct node_why why;
	(void)!node_volume_move(m->node, story.volumes[world_chance(REPLICATED)].name,
				w.machines[world_chance(NODES)].name, out, &why);
	free(out);
}

static void move_now(void *arg)
{
	struct machine *m = arg;
	if (m->rt && m->is_ready)
		fiber_spawn_big(m->rt, "move", move_main, m);
}

/* Faults hit the node that is changing the target, just before or after it does. */
static enum objects_fate request_seen(void *ctx, enum objects_op op, const char *name)
{
	static void (*const faults[])(void *) = {crash_now, crash_now, pause_now, cut_now, move_now};
	(void)ctx;
	(void)name;
	if (!story.has_faults || world_chance(op == OBJECTS_GET || op == OBJECTS_LIST ? 80 : 8) != 0)
		return OBJECTS_SERVED;
	machines_for_each (m) {
		if (m->rt != rt_current())
			continue;
		totals.faults++;
		sim_at(w.sim, now_ns() + world_chance(400 * NS_PER_MS),
		       faults[world_chance(ARRAY_COUNT(faults))], m);
	}
	fiber_sleep(world_chance(200 * NS_PER_MS));
	return OBJECTS_SERVED;
}

static void join_main(void *arg)
{
	struct machine *m = arg;
	while (!m->is_ready)
		fiber_sleep(10 * NS_PER_MS);
	api_backups_start(m->api, objects_memory_factory(story.store));
}

/* ---- the user ---- */

/* Repeats a request until a node gives a final answer, which is the caller's. `v`: it is about that volume. Frees path and body. */
static int ask(const struct volume *v, const char *method, char *path, char *body, struct js **answer)
{
	char *text = NULL;
	int status = 0;
	for (uint32_t tries = 0; !status || status == 503 || status == 403; tries++) {
		struct machine *m = &w.machines[v && !v->is_replicated ? 0 : world_chance(NODES)];
		if (tries == 2000)
			violated("stuck", "%s %s: %s", method, path, text ? text : "no answer");
		if (tries)
			fiber_sleep(NS_PER_S / 2);
		free(text);
		text = NULL;
		status = m->rt ? world_call_end(world_call_begin(m, method, path, body), UINT64_MAX, &text)
			       : 0;
		if (status == 409 && strstr(text, "a volume: the metastore says")) /* a concurrent change */
			status = 0;
	}
	if (!answer && status >= 300)
		violated("lied", "%s %s: %d %s", method, path, status, text);
	if (answer)
		*answer = text ? js_load(text, strlen(text)) : NULL;
	free(text);
	free(path);
	free(body);
	return status;
}

struct change {
	struct machine *m;
	struct uuid volume_id;
	uint32_t first, count, value;
	int err;
	bool is_done;
};

static void block_fill(uint64_t *words, uint32_t block, uint32_t value)
{
	for (size_t i = 0; i < WORDS; i++)
		words[i] = value ? (uint64_t)value << 32 | block : 0;
}

static void change_main(void *arg)
{
	struct change *c = arg;
	uint64_t offset_bytes = (uint64_t)c->first * POOL_BLOCK_BYTES,
		 len_bytes = (uint64_t)c->count * POOL_BLOCK_BYTES;
	uint64_t *data = aligned_alloc(RT_IO_ALIGN, len_bytes);
	struct engine *e;
	for (uint32_t i = 0; i < c->count; i++)
		block_fill(data + i * WORDS, c->first + i, c->value);
	c->err = engine_open_volume(c->m->engines, &c->volume_id, &e);
	if (!c->err) {
		c->err = engine_wait(e, rt_now_ns(c->m->rt) + NS_PER_S);
		if (!c->err)
			c->err = c->value ? engine_write(e, data, offset_bytes, len_bytes, VOL_FUA)
					  : engine_zero(e, offset_bytes, len_bytes, VOL_FUA);
		engine_close(e);
	}
	free(data);
	c->is_done = true;
}

/* Tries the nodes in turn until one acknowledges it. */
static void volume_change(struct volume *v, uint32_t first, uint32_t count, uint32_t value)
{
	for (uint32_t tries = 0;; tries++) {
		struct change c = {&w.machines[tries % NODES], v->id, first, count, value};
		uint64_t starts = c.m->starts;
		if (tries == 6000)
			violated("stuck", "%s cannot be written", v->name);
		if (c.m->rt && c.m->is_ready) {
			fiber_spawn_big(c.m->rt, "change", change_main, &c);
			while (!c.is_done && c.m->rt && c.m->starts == starts)
				fiber_sleep(5 * NS_PER_MS);
		}
		if (c.is_done && !c.err)
			break;
		if (tries % NODES == NODES - 1)
			fiber_sleep(NS_PER_S / 2);
	}
	for (uint32_t i = 0; i < count; i++)
		v->now.blocks[first + i] = value;
}

static void volume_churn(struct volume *v)
{
	for (uint64_t left = between(1, 5); left; left--) {
		uint32_t first = (uint32_t)world_chance(v->now.block_count);
		uint32_t count =
			(uint32_t)u64_min(between(1, world_chance(2) ? 3 : 48), v->now.block_count - first);
		volume_change(v, first, count, world_chance(3) ? ++v->last_value : 0);
	}
}

static char *id_body(const char *field, const char *rest)
{
	char text[UUID_TEXT_LEN + 1];
	const struct uuid id = rt_random_uuid(rt_current());
	return mem_printf("{\"%s\": \"%s\", %s}", field, uuid_format(&id, text), rest);
}

static void snapshot_take(struct volume *v)
{
	char name[32];
	snprintf(name, sizeof(name), "\"name\": \"s%u\"", ++v->snapshot_count);
	ask(v, "POST", mem_printf("/v1/volumes/%s/snapshots", v->name), id_body("id", name), NULL);
	v->at_snapshot = v->now;
	v->has_snapshot = true;
}

static void snapshot_revert(struct volume *v)
{
	char snapshot[32];
	snprintf(snapshot, sizeof(snapshot), "\"snapshot\": \"s%u\"", v->snapshot_count);
	ask(v, "POST", mem_printf("/v1/volumes/%s/revert", v->name), id_body("head_id", snapshot), NULL);
	v->now = v->at_snapshot;
}

/* The snapshots that backups took; each is deleted if `deletes`, unless a backup still needs it. */
static size_t own_snapshots(struct volume *v, bool deletes)
{
	struct js *list, *answer;
	size_t count = 0;
	CHECK_EQ(200, ask(v, "GET", mem_printf("/v1/volumes/%s/snapshots", v->name), NULL, &list));
	for (size_t i = 0; i < js_length(js_get(list, "snapshots")); i++) {
		const char *name = document_text(js_at(js_get(list, "snapshots"), i), "name");
		if (strncmp(name, "backup-", strlen("backup-")) != 0)
			continue;
		count++;
		if (deletes) {
			ask(v, "DELETE", mem_printf("/v1/snapshots/%s@%s", v->name, name), NULL, &answer);
			js_free(answer);
		}
	}
	js_free(list);
	return count;
}

/* As any node that runs has it; valid until the caller suspends. */
static const struct js *job_record(const struct uuid *id, const char *with_field)
{
	machines_for_each (m) {
		const struct document *d =
			m->rt && m->is_ready ? document_find_id(node_facts(m->node), DOCUMENT_JOB, id) : NULL;
		if (d &&
		    (js_is_object(js_get(d->value, with_field)) || document_u64(d->value, "ended_wall_ns")))
			return d->value;
	}
	return NULL;
}

static const struct js *job_await(const struct request *r, const char *with_field)
{
	for (uint64_t deadline_ns = now_ns() + 900 * NS_PER_S; !job_record(&r->id, with_field);) {
		char text[UUID_TEXT_LEN + 1];
		struct js *job;
		if (now_ns() > deadline_ns) {
			ask(NULL, "GET", mem_printf("/v1/jobs/%s", uuid_format(&r->id, text)), NULL, &job);
			violated("stuck", "%s is %s: %s", document_text(job, "subject"),
				 document_text(job, "state"), document_text(job, "message"));
		}
		fiber_sleep(NS_PER_S / 8);
	}
	return job_record(&r->id, with_field);
}

static struct request *backup_request(struct volume *v, bool of_snapshot)
{
	struct request *r = &v->requests[v->request_count];
	char id[UUID_TEXT_LEN + 1], snapshot[32] = "null";
	*r = (struct request){.id = rt_random_uuid(rt_current()),
			      .content = of_snapshot ? v->at_snapshot : v->now};
	if (of_snapshot)
		snprintf(snapshot, sizeof(snapshot), "\"s%u\"", v->snapshot_count);
	do
		ask(v, "POST", mem_printf("/v1/volumes/%s/backups", v->name),
		    mem_printf("{\"name\": \"b%u\", \"id\": \"%s\", \"snapshot\": %s, \"keep_snapshot\": %s, "
			       "\"limit_bytes_per_s\": %u}",
			       v->request_count, uuid_format(&r->id, id), snapshot,
			       world_chance(8) ? "true" : "false", world_chance(2) ? 0 : 256 * 1024),
		    NULL);
	while (world_chance(4) == 0);
	v->request_count++;
	job_await(r, "checkpoint"); /* its snapshot is taken */
	return r;
}

static void backup_remove(struct volume *v, struct request *r)
{
	char id[UUID_TEXT_LEN + 1];
	job_await(r, "");
	ask(NULL, "DELETE", mem_printf("/v1/backups/%s@%s", v->id_text, uuid_format(&r->id, id)), NULL, NULL);
	r->was_deleted = true;
}

static void user_main(void *arg)
{
	struct volume *v = arg;
	volume_change(v, 0, FIRST_BLOCKS - 40, ++v->last_value);
	for (uint32_t round = 0; round < ROUNDS; round++) {
		char id[UUID_TEXT_LEN + 1];
		struct js *answer;
		/* A local volume goes back behind later backups; a replicated one to its latest snapshot. */
		if (world_chance(3) == 0 && (v->is_replicated || !v->has_snapshot)) {
			snapshot_take(v);
			volume_churn(v);
			if (v->is_replicated && world_chance(2))
				snapshot_revert(v);
		} else if (world_chance(3) == 0 && !v->is_replicated && v->has_snapshot) {
			snapshot_revert(v);
		}
		if (world_chance(4) == 0) {
			v->now.block_count += (uint32_t)between(1, 24);
			ask(v, "PATCH", mem_printf("/v1/volumes/%s", v->name),
			    mem_printf("{\"size_bytes\": %u}",
				       v->now.block_count * (uint32_t)POOL_BLOCK_BYTES),
			    NULL);
		}
		volume_churn(v);
		struct request *r = backup_request(v, v->has_snapshot && world_chance(5) == 0);
		if (world_chance(8) == 0)
			own_snapshots(v, true);
		if (world_chance(8) == 0) {
			fiber_sleep(world_chance(3 * NS_PER_S));
			r->was_cancelled = true;
			ask(NULL, "DELETE", mem_printf("/v1/jobs/%s", uuid_format(&r->id, id)), NULL,
			    &answer);
			js_free(answer);
		}
		if (round && world_chance(4) == 0)
			backup_remove(v, &v->requests[world_chance(round)]);
		if (world_chance(2))
			job_await(r, "");
	}
	story.running--;
}

/* ---- the verdict ---- */

static void jobs_drain(void)
{
	for (uint32_t tries = 0;; tries++) {
		struct js *answer;
		ask(NULL, "GET", mem_strdup("/v1/jobs?ended=true"), NULL, &answer);
		size_t active = 0;
		for (size_t i = 0; i < js_length(js_get(answer, "jobs")); i++) {
			const struct js *job = js_at(js_get(answer, "jobs"), i);
			bool has_ended = !js_is_null(js_get(job, "ended"));
			if ((!has_ended && tries == 60) || strcmp(document_text(job, "state"), "failed") == 0)
				violated("stuck", "%s of %s is %s: %s", document_text(job, "kind"),
					 document_text(job, "subject"), document_text(job, "state"),
					 document_text(job, "message"));
			active += !has_ended;
		}
		js_free(answer);
		if (!active)
			return;
		fiber_sleep(5 * NS_PER_S);
	}
}

static void backup_check(struct target *target, const struct volume *v, const struct request *r)
{
	uint64_t size_bytes = (uint64_t)r->content.block_count * POOL_BLOCK_BYTES, expected[WORDS];
	uint64_t *data = mem_alloc(size_bytes);
	struct objects_why why = {""};
	struct image *image;
	if (target_image_open(target, &v->id, &r->id, &image, &why) != 0)
		violated("wrong", "%s: %s", v->name, why.text);
	if (image->info.size_bytes != size_bytes || image_read(image, data, 0, size_bytes, NULL, &why) != 0)
		violated("wrong", "%s@%s has another size, or cannot be read: %s", v->name, image->info.name,
			 why.text);
	for (uint32_t block = 0; block < r->content.block_count; block++) {
		block_fill(expected, block, r->content.blocks[block]);
		if (memcmp(expected, data + block * WORDS, sizeof(expected)) != 0)
			violated("wrong", "block %u of %s@%s holds %u, not %u", block, v->name,
				 image->info.name, (uint32_t)(data[block * WORDS] >> 32),
				 r->content.blocks[block]);
	}
	totals.checked++;
	image_close(image);
	free(data);
}

static void volume_verdict(struct target *target, struct volume *v)
{
	struct backup_list list = {0};
	size_t listed_count = 0;
	CHECK_OK(target_list(target, &v->id, &list, NULL));
	for (const struct request *r = v->requests; r < v->requests + v->request_count; r++) {
		bool is_listed = false;
		for (size_t i = 0; i < list.count; i++)
			is_listed |= list.backups[i].is_complete && uuid_equal(&list.backups[i].id, &r->id);
		const struct js *job = job_await(r, ""), *result = js_get(job, "checkpoint");
		bool is_done = strcmp(document_text(job, "state"), "done") == 0;
		if ((!is_done && !r->was_cancelled) || (r->was_deleted ? is_listed : is_done && !is_listed))
			violated("lied", "%s is %s, and %s", document_text(job, "subject"),
				 document_text(job, "state"), is_listed ? "listed" : "not listed");
		totals.cancelled += !is_done;
		totals.incremental +=
			is_done && document_u64(result, "read_bytes") &&
			document_u64(result, "read_bytes") < document_u64(result, "data_bytes") / 2;
		listed_count += is_listed;
		if (is_listed)
			backup_check(target, v, r);
	}
	if (list.count != listed_count)
		violated("left", "%s has %zu unfinished or unknown backups", v->name,
			 list.count - listed_count);
	backup_list_free(&list);
	if (own_snapshots(v, false) > 1)
		violated("left", "%s has %zu snapshots of backups", v->name, own_snapshots(v, false));
}

static void verdict(void)
{
	struct objects *store;
	struct target *target;
	CHECK_OK(objects_open(objects_memory_factory(story.store), rt_current(),
			      &(struct objects_location){.url = URL}, &store, NULL));
	CHECK_OK(target_open(store, &(struct target_options){0}, &target, NULL));
	for (struct volume *v = story.volumes; v < story.volumes + VOLUMES; v++)
		volume_verdict(target, v);
	target_close(target);
	objects_close(store);

	for (struct volume *v = story.volumes; v < story.volumes + VOLUMES; v++)
		for (struct request *r = v->requests; r < v->requests + v->request_count; r++)
			backup_remove(v, r);
	fiber_sleep(NS_PER_S);
	jobs_drain();
	for (size_t i = 0; i < objects_memory_count(story.store); i++)
		if (strstr(objects_memory_name(story.store, i), "/packs/"))
			violated("left", "every backup is deleted, and %s remains",
				 objects_memory_name(story.store, i));
}

static void takeover_count(void *ctx, const struct log_event *event)
{
	(void)ctx;
	totals.moved += strcmp(event->event, "backup.resumed") == 0;
}

static void director_main(void *arg)
{
	(void)arg;
	fiber_sleep(10 * NS_PER_S);
	repairs_start(join_main);
	for (uint32_t i = 0; i < VOLUMES; i++) {
		struct volume *v = &story.volumes[i];
		*v = (struct volume){.id = rt_random_uuid(rt_current()),
				     .is_replicated = i < REPLICATED,
				     .now.block_count = FIRST_BLOCKS};
		snprintf(v->name, sizeof(v->name), "v%u", i);
		ask(v, "POST", mem_strdup("/v1/volumes"),
		    mem_printf("{\"name\": \"%s\", \"id\": \"%s\", \"size_bytes\": %u%s}", v->name,
			       uuid_format(&v->id, v->id_text), FIRST_BLOCKS * (uint32_t)POOL_BLOCK_BYTES,
			       v->is_replicated ? ", \"copies\": \"a,b,c\"" : ""),
		    NULL);
	}
	ask(NULL, "POST", mem_strdup("/v1/targets"), id_body("id", "\"name\": \"t\", \"url\": \"" URL "\""),
	    NULL);

	struct objects_faults *faults = objects_memory_faults(story.store);
	*faults = (struct objects_faults){.latency_max_ns = 60 * NS_PER_MS, .hook = request_seen};
	if (world_chance(2))
		faults->refuse_one_in = faults->lose_reply_one_in = faults->late_one_in = 60;
	story.has_faults = true;
	w.has_faults = world_chance(3) == 0;
	for (story.running = 0; story.running < VOLUMES; story.running++)
		fiber_spawn_big(rt_current(), "user", user_main, &story.volumes[story.running]);
	while (story.running)
		fiber_sleep(NS_PER_S / 4);

	story.has_faults = w.has_faults = false;
	*faults = (struct objects_faults){0};
	fiber_sleep(4 * FAIL_OVER_NS);
	objects_memory_deliver_late(story.store);
	jobs_drain();
	for (struct volume *v = story.volumes; v < story.volumes + VOLUMES; v++)
		job_await(backup_request(v, false), "");
	fiber_sleep(NS_PER_S);
	jobs_drain();
	verdict();
	w.is_done = true;
}

/* Returns the check that failed, or NULL. */
static const char *seed_run(uint64_t seed)
{
	story = (struct story){.store = objects_memory_new(seed)};
	struct sim_node *director = world_begin(seed, NODES);
	if (!getenv("OXBOW_LOG"))
		log_sink_set(takeover_count, NULL, LOG_LEVEL_INFO);
	fiber_spawn_big(sim_node_rt(director), "director", director_main, NULL);
	world_end(director);
	objects_memory_free(story.store);
	return story.violation;
}

TEST(every_listed_backup_is_the_volume_as_it_was_and_nothing_is_left)
{
	const char *one = getenv("OXBOW_SEED"), *many = getenv("OXBOW_SEEDS");
	uint64_t first = one ? strtoull(one, NULL, 10) : 1;
	uint64_t last = one ? first : many ? strtoull(many, NULL, 10) : SEEDS;
	for (uint64_t seed = first; seed <= last; seed += test_sweep_step())
		if (seed_run(seed))
			test_fail(__FILE__, __LINE__, "OXBOW_SEED=%llu: %s: %s", (unsigned long long)seed,
				  story.violation, story.detail);
	printf("%llu backups read back; %llu incremental, %llu cancelled; %llu faults, %llu jobs resumed\n",
	       (unsigned long long)totals.checked, (unsigned long long)totals.incremental,
	       (unsigned long long)totals.cancelled, (unsigned long long)totals.faults,
	       (unsigned long long)totals.moved);
	CHECK(one || (totals.checked && totals.incremental && totals.moved));
}

TEST(each_planted_bug_is_caught_by_the_check_that_is_there_for_it)
{
	static const struct {
		const char *name, *check;
		unsigned mutant;
	} bugs[] = {
		{"an incremental backup misses what was zeroed", "wrong", BACKUP_MUTANT_MISSES_ZEROES},
		{"a job stays with the former primary", "stuck", BACKUP_MUTANT_JOB_STAYS},
		{"earlier snapshots are kept", "left", BACKUP_MUTANT_SNAPSHOTS_STAY},
		{"a backup that was interrupted counts as complete", "lied", BACKUP_MUTANT_RESUMED_IS_DONE},
	};
	for (size_t i = 0; i < ARRAY_COUNT(bugs); i += test_sweep_step()) {
		uint64_t seed = 1;
		mutant_active = bugs[i].mutant;
		/* In some seeds another check meets the bug first. */
		while (seed < 40 && !(seed_run(seed) && strcmp(story.violation, bugs[i].check) == 0))
			seed++;
		mutant_active = 0;
		if (!story.violation || strcmp(story.violation, bugs[i].check) != 0)
			test_fail(__FILE__, __LINE__, "not caught as %s: %s. %s", bugs[i].check, bugs[i].name,
				  story.detail);
		printf("%s: seed %llu: %s\n", bugs[i].name, (unsigned long long)seed, story.detail);
	}
}
