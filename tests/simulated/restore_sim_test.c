/*
 * restore_sim_test.c: restores, standbys and reverts on whole simulated nodes, which are killed, lose power, pause, are cut off and hand the
 * volume over meanwhile. Another cluster makes and deletes the backups. On every node a client tries all the time to read the volume and its
 * snapshots. A model has each version of the content. The checks (V16):
 *
 *     half    a client read something that is no version, or not one that the volume may have at that time
 *     wrong   after its job, the volume or a snapshot is not the version that it must be
 *     lied    a request is refused without cause, or a job fails
 *     stuck   a job does not end, or a marker or a second volume is left
 *
 * OXBOW_SEED=N runs one seed; OXBOW_SEEDS=N runs more than `make test` does.
 */
#include "backup/objects/objects_memory.h"
#include "backup/repo/repo.h"
#include "base/mutant.h"
#include "base/test.h"
#include "control/restore/restore.h"
#include "data/mirror/incomplete.h"
#include "doubles/nodes_double.h"

#include <stdarg.h>

#define NODES	     3u
#define VERSIONS     5u
#define FIRST_BLOCKS 768u
#define BLOCKS_MAX   (FIRST_BLOCKS + VERSIONS * 64)
#define WORDS	     (POOL_BLOCK_BYTES / sizeof(uint64_t))
#define URL	     "s3://bucket/sim"
#define ANY_CONTENT  UINT32_MAX
#define PATIENCE_NS  (900 * NS_PER_S)

/* By seed, as is whether the volume is replicated. */
enum plot { PLOT_RESTORE, PLOT_STANDBY, PLOT_REVERT, PLOTS };
#define SEEDS (4 * PLOTS)

/* Each block holds one number; 0 is zeroes, as is everything beyond block_count. */
struct content {
	uint32_t block_count, blocks[BLOCKS_MAX];
};

static struct story {
	enum plot plot;
	bool is_replicated;
	struct content versions[VERSIONS];
	uint32_t allowed;	  /* versions that a client may read from the volume, by bit */
	uint32_t allowed_changes; /* of that */
	uint32_t faults_left;
	struct objects_memory *store;
	struct target *target; /* the other cluster's handle */
	const char *violation; /* the first */
	char detail[600];
} story;

static struct totals {
	uint64_t faults, reads, refusals, jobs, fallbacks;
} totals;

static const struct uuid volume_id = {{1, 0, 0, 0, 0, 0, 0x40, 0, 0x80}};
static const struct uuid source_id = {{2, 0, 0, 0, 0, 0, 0x40, 0, 0x80}};
#define VOLUME_ID "01000000-0000-4000-8000-000000000000"

static struct uuid backup_id(uint32_t version)
{
	return (struct uuid){{3, 0, 0, (uint8_t)version, 0, 0, 0x40, 0, 0x80}};
}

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

/* ---- the model ---- */

/* Each version has new data and new holes, large and small, and may be larger than the one before. */
static void versions_draw(void)
{
	uint32_t value = 0;
	for (uint32_t v = 0; v < VERSIONS; v++) {
		struct content *c = &story.versions[v];
		*c = v ? story.versions[v - 1] : (struct content){.block_count = FIRST_BLOCKS};
		c->block_count += v && world_chance(3) == 0 ? (uint32_t)between(1, 64) : 0;
		for (uint32_t run = 0; run < 24; run++) {
			uint32_t first = (uint32_t)world_chance(c->block_count);
			uint32_t end =
				(uint32_t)u64_min(first + between(1, run % 2 ? 8 : 160), c->block_count);
			bool is_hole = world_chance(4) == 0;
			for (uint32_t b = first; b < end; b++)
				c->blocks[b] = is_hole ? 0 : ++value;
		}
	}
}

static void blocks_fill(const struct content *c, uint64_t *data, uint64_t first, uint64_t count)
{
	for (uint64_t b = 0; b < count; b++)
		for (size_t i = 0; i < WORDS; i++)
			data[b * WORDS + i] = c->blocks[first + b];
}

/* -1: it is none. */
static int version_of(const uint64_t *data, uint64_t block_count)
{
	for (uint64_t b = 0; b < block_count; b++)
		if (memcmp(data + b * WORDS, data + b * WORDS + 1, (WORDS - 1) * sizeof(*data)) != 0)
			return -1;
	for (int v = 0; v < (int)VERSIONS; v++) {
		uint64_t b = 0;
		while (b < block_count && data[b * WORDS] == story.versions[v].blocks[b])
			b++;
		if (b == block_count && block_count >= story.versions[v].block_count)
			return v;
	}
	return -1;
}

static void allow(uint32_t versions)
{
	story.allowed = versions;
	story.allowed_changes++;
}

/* ---- the other cluster ---- */

static int source_extents(void *content, bool changed_only, uint64_t offset_bytes, uint64_t len_bytes,
			  struct image_range *ranges, size_t max, size_t *count)
{
	const struct content *c = content;
	assert(!changed_only);
	*count = 0;
	for (uint64_t at = offset_bytes; at < offset_bytes + len_bytes; at += POOL_BLOCK_BYTES)
		if (c->blocks[at / POOL_BLOCK_BYTES] &&
		    !image_ranges_add(ranges, max, count, at, POOL_BLOCK_BYTES))
			break;
	return 0;
}

static int source_read(void *content, void *data, uint64_t offset_bytes, uint64_t len_bytes)
{
	blocks_fill(content, data, offset_bytes / POOL_BLOCK_BYTES, len_bytes / POOL_BLOCK_BYTES);
	return 0;
}

static void backup_make(uint32_t version)
{
	struct content *c = &story.versions[version];
	const struct repo_source source = {.extents = source_extents, .read = source_read, .ctx = c};
	struct backup_info info = {.id = backup_id(version),
				   .volume_id = source_id,
				   .snapshot_id = backup_id(version),
				   .volume_name = "src",
				   .size_bytes = (uint64_t)c->block_count * POOL_BLOCK_BYTES,
				   .block_bytes = 512,
				   .created_wall_ns = rt_wall_ns(rt_current())};
	snprintf(info.name, sizeof(info.name), "b%u", version);
	while (repo_backup(story.target, &info, &source, NULL, NULL, NULL) != 0)
		fiber_sleep(NS_PER_S / 4);
}

static void backup_remove(uint32_t version)
{
	const struct uuid id = backup_id(version);
	while (repo_delete(story.target, &source_id, &id, 1, NULL) != 0)
		fiber_sleep(NS_PER_S / 4);
	(void)!repo_collect(story.target, &source_id, NULL, NULL, NULL);
}

/* ---- clients ---- */

/* The error, or else *version is what the export holds. */
static int export_read(struct machine *m, const char *name, int *version)
{
	struct engine *e;
	int err = engine_open(m->engines, name, &e);
	if (err)
		return err;
	err = engine_wait(e, rt_now_ns(m->rt) + NS_PER_S);
	if (!err) {
		uint64_t size_bytes = engine_info(e)->size_bytes,
			 *data = mem_alloc_aligned(RT_IO_ALIGN, size_bytes);
		err = engine_read(e, data, 0, size_bytes);
		*version = err ? -1 : version_of(data, size_bytes / POOL_BLOCK_BYTES);
		free(data);
	}
	engine_close(e);
	return err;
}

static bool standby_snapshot_note(void *name, const struct engine_export *e)
{
	if (strstr(e->name, "@oxbow.standby."))
		memcpy(name, e->name, sizeof(e->name));
	return true;
}

static void client_main(void *arg)
{
	struct machine *m = arg;
	char checked[ENGINE_EXPORT_NAME_MAX + 1] = "";
	for (;; fiber_sleep(between(50, 400) * NS_PER_MS)) {
		char snapshot[ENGINE_EXPORT_NAME_MAX + 1] = "";
		uint32_t allowed = story.allowed, changes = story.allowed_changes;
		int version, err = allowed == ANY_CONTENT ? OXE_NOENT : export_read(m, "v", &version);
		totals.refusals += err == OXE_BUSY;
		totals.reads += !err;
		if (!err && changes == story.allowed_changes && (version < 0 || !(allowed >> version & 1)))
			violated("half",
				 "a client of node %s read version %d, and may read only those of mask %#x",
				 m->name, version, allowed);
		if (!err)
			fiber_sleep(4 * NS_PER_S);

		engines_walk(m->engines, standby_snapshot_note, snapshot);
		if (!*snapshot || strcmp(snapshot, checked) == 0 || export_read(m, snapshot, &version) != 0)
			continue;
		const struct uuid id = backup_id((uint32_t)version);
		if (version < 0 || !strstr(snapshot, uuid_format(&id, (char[UUID_TEXT_LEN + 1]){0})))
			violated("half", "%s holds version %d", snapshot, version);
		memcpy(checked, snapshot, sizeof(checked));
	}
}

/* A client's errand on one node, which may die before it is done. */
struct errand {
	struct machine *m;
	uint64_t starts;
	const char *export;
	int version; /* to write; or what was read */
	bool writes, is_done;
	int err;
};

static int export_write(struct machine *m, const struct content *c)
{
	struct engine *e;
	int err = engine_open(m->engines, "v", &e);
	if (err)
		return err;
	err = engine_wait(e, rt_now_ns(m->rt) + NS_PER_S);
	uint64_t count = err ? 0 : engine_info(e)->size_bytes / POOL_BLOCK_BYTES;
	uint64_t *data = mem_alloc_aligned(RT_IO_ALIGN, BLOCKS_MAX * POOL_BLOCK_BYTES);
	if (!err)
		err = engine_read(e, data, 0, count * POOL_BLOCK_BYTES);
	/* Only what differs, so that layers have small and large runs. */
	for (uint64_t first = 0, end; !err && first < count; first = end + (end == first)) {
		for (end = first; end < count && data[end * WORDS] != c->blocks[end] &&
				  !c->blocks[end] == !c->blocks[first];)
			end++;
		uint64_t at = first * POOL_BLOCK_BYTES, len_bytes = (end - first) * POOL_BLOCK_BYTES;
		blocks_fill(c, data + first * WORDS, first, end - first);
		if (len_bytes)
			err = c->blocks[first] ? engine_write(e, data + first * WORDS, at, len_bytes, 0)
					       : engine_zero(e, at, len_bytes, 0);
	}
	if (!err)
		err = engine_flush(e);
	free(data);
	engine_close(e);
	return err;
}

static void errand_main(void *arg)
{
	struct errand *e = arg;
	e->err = e->writes ? export_write(e->m, &story.versions[e->version])
			   : export_read(e->m, e->export, &e->version);
	e->is_done = true;
}

/* Tries each node in turn until one serves it. Returns the version. */
static int errand_run(struct errand wanted)
{
	uint64_t deadline_ns = now_ns() + PATIENCE_NS;
	for (uint32_t turn = 0; now_ns() < deadline_ns; turn++, fiber_sleep(NS_PER_S / 8)) {
		struct errand e = wanted;
		e.m = &w.machines[turn % NODES];
		e.starts = e.m->starts;
		if (!e.m->rt || !e.m->is_ready)
			continue;
		fiber_spawn_big(e.m->rt, "errand", errand_main, &e);
		while (!e.is_done && e.m->rt && e.m->starts == e.starts)
			fiber_sleep(NS_PER_S / 8);
		if (e.is_done && !e.err)
			return e.version;
	}
	violated("stuck", "no node serves %s", wanted.export);
	return -1;
}

static void export_check(const char *export, uint32_t version)
{
	int found = errand_run((struct errand){.export = export});
	if (found != (int)version)
		violated("wrong", "%s holds version %d, not %u", export, found, version);
}

/* ---- faults ---- */

static void blackout_now(void *arg)
{
	(void)arg;
	machines_for_each (m)
		power_cut_now(m);
}

static void move_main(void *arg)
{
	struct machine *m = arg;
	struct node_volume *out = mem_alloc(sizeof(*out));
	struct node_why why;
	(void)!node_volume_move(m->node, VOLUME_ID, w.machines[world_chance(NODES)].name, out, &why);
	free(out);
}

static void move_now(void *arg)
{
	struct machine *m = arg;
	if (m->rt && m->is_ready)
		fiber_spawn_big(m->rt, "move", move_main, m);
}

/* Most faults hit the node that serves the volume. Each step of the plot has a few, so that it ends. */
static void faults_main(void *arg)
{
	static void (*const faults[])(void *) = {kill_now,	kill_now,     power_cut_now,
						 power_cut_now, blackout_now, pause_now,
						 cut_now,	move_now,     move_now};
	(void)arg;
	for (;;) {
		fiber_sleep(world_chance(world_chance(3) ? 6 * NS_PER_S : 300 * NS_PER_MS));
		struct machine *victim = &w.machines[story.is_replicated ? world_chance(NODES) : 0];
		bool all_run = true, aims = story.is_replicated && world_chance(4);
		machines_for_each (m) {
			all_run &= m->rt && m->is_ready && !sim_node_is_paused(m->sim_node);
			const struct facts *facts = all_run ? node_facts(m->node) : NULL;
			const struct fact_volume *f = facts ? facts_volume(facts, &volume_id) : NULL;
			if (aims && f && uuid_equal(&f->home_id, node_id(m->node)))
				victim = m;
		}
		if (!story.faults_left || (!all_run && world_chance(6)))
			continue;
		story.faults_left--;
		totals.faults++;
		sim_at(w.sim, now_ns(), faults[world_chance(ARRAY_COUNT(faults))], victim);
	}
}

static void join_main(void *arg)
{
	struct machine *m = arg;
	struct node_why why;
	fiber_spawn_big(m->rt, "client", client_main, m); /* also before the metastore is reached */
	while (!m->is_ready)
		fiber_sleep(10 * NS_PER_MS);
	(void)!node_job_rate_set(m->node, 512 * KiB, &why); /* so that a copy lasts through several faults */
	api_backups_start(m->api, objects_memory_factory(story.store));
}

/* ---- the user ---- */

/* A job's end is recorded a moment after its volume is whole. A request must never be refused for its own job. */
static bool names_an_earlier_job(const char *refusal, const char *body)
{
	char id[UUID_TEXT_LEN + 1];
	const char *hint = strstr(refusal, "oxbow job cancel ");
	return hint && sscanf(hint, "oxbow job cancel %36s", id) == 1 && !strstr(body, id);
}

/* Repeats a request until it succeeds, and returns the answer. A client of the test may be in its way for a moment. */
OX_PRINTF(3, 4) static struct js *ask(const char *method, const char *path, const char *body_format, ...)
{
	char body[400], *text = NULL;
	uint64_t deadline_ns = now_ns() + PATIENCE_NS;
	va_list args;
	va_start(args, body_format);
	vsnprintf(body, sizeof(body), body_format, args);
	va_end(args);
	for (;; fiber_sleep(NS_PER_S / 2)) {
		struct machine *m = &w.machines[story.is_replicated ? world_chance(NODES) : 0];
		int status = 0;
		if (now_ns() > deadline_ns)
			violated("stuck", "%s %s: %s", method, path, text ? text : "no answer");
		free(text);
		text = NULL;
		if (m->rt && m->is_ready)
			status = world_call_end(world_call_begin(m, method, path, *body ? body : NULL),
						UINT64_MAX, &text);
		if (status >= 200 && status < 300)
			break;
		/* A node whose records are behind does not know a new volume, job or node yet. */
		if (status && status != 503 && status != 403 && status != 404 && !strstr(text, "in use") &&
		    !strstr(text, "changed concurrently") && !names_an_earlier_job(text, body))
			violated("lied", "%s %s: %d %s", method, path, status, text);
	}
	struct js *answer = js_load(text, strlen(text));
	free(text);
	return answer;
}

static const char *id_new(char text[UUID_TEXT_LEN + 1])
{
	const struct uuid id = rt_random_uuid(rt_current());
	return uuid_format(&id, text);
}

/* Takes the job, and returns it once it is done. */
static struct js *job_await(struct js *job)
{
	char path[64];
	uint64_t deadline_ns = now_ns() + PATIENCE_NS;
	snprintf(path, sizeof(path), "/v1/jobs/%s", document_text(job, "id"));
	while (strcmp(document_text(job, "state"), "done") != 0) {
		if (*document_text(job, "ended") || now_ns() > deadline_ns)
			violated(*document_text(job, "ended") ? "lied" : "stuck", "the %s job is %s: %s",
				 document_text(job, "kind"), document_text(job, "state"),
				 document_text(job, "message"));
		js_free(job);
		fiber_sleep(NS_PER_S / 2);
		job = ask("GET", path, "%s", "");
	}
	totals.jobs++;
	return job;
}

static const char *placement(void)
{
	return story.is_replicated ? "\"copies\": \"a,b,c\"" : "\"pool\": \"a\"";
}

/* A client turns the volume into that version. */
static void version_write(uint32_t version)
{
	uint64_t size_bytes = (uint64_t)story.versions[version].block_count * POOL_BLOCK_BYTES;
	struct js *volume = ask("GET", "/v1/volumes/" VOLUME_ID "?home=true", "%s", "");
	allow(ANY_CONTENT);
	if (document_u64(volume, "size_bytes") < size_bytes)
		js_free(ask("PATCH", "/v1/volumes/" VOLUME_ID, "{\"size_bytes\": %llu}",
			    (unsigned long long)size_bytes));
	js_free(volume);
	errand_run((struct errand){.export = "v", .writes = true, .version = (int)version});
	allow(1u << version);
}

static void step_done(uint32_t version)
{
	allow(1u << version);
	export_check("v", version);
}

/* Into a new volume; then, each time after a client has changed it, into that. */
static void restore_plot(void)
{
	char id[UUID_TEXT_LEN + 1], safety[ENGINE_EXPORT_NAME_MAX + 1];
	for (uint32_t v = 0; v < 3; v++)
		backup_make(v);
	story.faults_left = 4;
	allow(1u << 1);
	js_free(job_await(ask("POST", "/v1/backups/src@b1/restore",
			      "{\"name\": \"v\", \"id\": \"" VOLUME_ID "\", \"job_id\": \"%s\", %s}",
			      id_new(id), placement())));
	step_done(1);
	for (uint32_t round = 0; round < 2; round++) {
		uint32_t written = round ? 4 : 0, restored = round ? 0 : 2;
		story.faults_left = 3;
		version_write(written);
		allow(1u << written | 1u << restored);
		js_free(job_await(ask("POST", "/v1/volumes/" VOLUME_ID "/restore",
				      "{\"backup\": \"src@b%u\", \"job_id\": \"%s\"}", restored,
				      id_new(id))));
		step_done(restored);
		snprintf(safety, sizeof(safety), "v@before-restore-%.8s", id);
		export_check(safety, written);
	}
}

/* Returns once the standby says that it has applied that backup, or a later one. */
static void standby_await(uint32_t version)
{
	uint64_t deadline_ns = now_ns() + PATIENCE_NS;
	for (bool has_it = false; !has_it; fiber_sleep(NS_PER_S / 2)) {
		struct js *volume = ask("GET", "/v1/volumes/" VOLUME_ID "?home=true", "%s", "");
		const struct js *restore = js_get(volume, "restore");
		const struct uuid id = document_uuid(js_get(restore, "standby"), "backup_id");
		has_it = !uuid_is_nil(&id) && id.b[3] >= version;
		if (now_ns() > deadline_ns)
			violated("stuck", "the standby is %s before backup %u: %s",
				 document_text(restore, "state"), version, document_text(restore, "message"));
		js_free(volume);
	}
}

/* Backups come and go while it follows. It is promoted while it applies the last one, for half of the seeds without its target. */
static void standby_plot(void)
{
	char id[UUID_TEXT_LEN + 1];
	backup_make(0);
	story.faults_left = 3;
	js_free(ask("POST", "/v1/backups/src/restore",
		    "{\"name\": \"v\", \"id\": \"" VOLUME_ID
		    "\", \"job_id\": \"%s\", \"standby\": true, \"interval_s\": 1, %s}",
		    id_new(id), placement()));
	for (uint32_t v = 1; v < VERSIONS; v++) {
		if (v == VERSIONS - 1 || world_chance(2))
			standby_await(v - 1);
		else
			fiber_sleep(world_chance(8 * NS_PER_S));
		story.faults_left = v < VERSIONS - 1 ? 2 : 0;
		backup_make(v);
		if (world_chance(2))
			backup_remove(v - 1);
	}
	fiber_sleep(between(1500, 3000) * NS_PER_MS);
	objects_memory_faults(story.store)->is_down = w.seed / (2 * PLOTS) % 2;
	story.faults_left = 2;
	allow(3u << (VERSIONS - 2));
	struct js *job = job_await(ask("POST", "/v1/volumes/" VOLUME_ID "/promote", "%s", ""));
	const struct js *result = js_get(job, "result");
	uint32_t version = document_uuid(result, "backup_id").b[3];
	if (version != VERSIONS - 1 && !*document_text(result, "not_caught_up"))
		violated("lied", "the promotion claims to have caught up, with backup %u", version);
	totals.fallbacks += version != VERSIONS - 1;
	js_free(job);
	step_done(version);
}

/* To snapshots in any order, with unsaved writes on top; every snapshot stays. */
static void revert_plot(void)
{
	char id[UUID_TEXT_LEN + 1], name[16], path[64];
	allow(ANY_CONTENT);
	js_free(ask("POST", "/v1/volumes",
		    "{\"name\": \"v\", \"id\": \"" VOLUME_ID "\", \"size_bytes\": %u, %s}",
		    FIRST_BLOCKS * POOL_BLOCK_BYTES, placement()));
	for (uint32_t v = 0; v < VERSIONS - 1; v++) {
		version_write(v);
		js_free(ask("POST", "/v1/volumes/" VOLUME_ID "/snapshots",
			    "{\"name\": \"s%u\", \"id\": \"%s\"}", v, id_new(id)));
	}
	for (uint32_t round = 0; round < 3; round++) {
		uint32_t wanted = (uint32_t)world_chance(round ? VERSIONS - 1 : VERSIONS - 2);
		if (world_chance(2))
			version_write(VERSIONS - 1);
		story.faults_left = 3;
		allow(story.allowed | 1u << wanted);
		snprintf(path, sizeof(path), "/v1/jobs/%s", id_new(id));
		struct js *volume = ask("POST", "/v1/volumes/" VOLUME_ID "/revert",
					"{\"snapshot\": \"s%u\", \"head_id\": \"%s\"}", wanted, id);
		if (js_is_object(js_get(volume, "restore")))
			js_free(job_await(ask("GET", path, "%s", "")));
		js_free(volume);
		step_done(wanted);
	}
	for (uint32_t v = 0; v < VERSIONS - 1; v++) {
		snprintf(name, sizeof(name), "v@s%u", v);
		export_check(name, v);
	}
}

static void leftovers_check(void)
{
	struct js *list = ask("GET", "/v1/volumes/" VOLUME_ID "/snapshots", "%s", "");
	for (size_t i = 0; i < js_length(js_get(list, "snapshots")); i++) {
		const char *name = document_text(js_at(js_get(list, "snapshots"), i), "name");
		if (incomplete_name_is(name))
			violated("stuck", "snapshot %s is left", name);
	}
	js_free(list);
	list = ask("GET", "/v1/volumes", "%s", "");
	const struct js *volumes = js_get(list, "volumes");
	if (js_length(volumes) != 1 || !js_is_null(js_get(js_at(volumes, 0), "restore")))
		violated("stuck", "%zu volumes are left, or one that is shown as incomplete",
			 js_length(volumes));
	js_free(list);
}

static void director_main(void *arg)
{
	static void (*const plots[PLOTS])(void) = {restore_plot, standby_plot, revert_plot};
	struct objects *store;
	(void)arg;
	fiber_sleep(10 * NS_PER_S);
	repairs_start(join_main);
	fiber_spawn(rt_current(), "faults", faults_main, NULL);
	CHECK_OK(objects_open(objects_memory_factory(story.store), rt_current(),
			      &(struct objects_location){.url = URL, .is_new = true}, &store, NULL));
	CHECK_OK(target_open(store, &(struct target_options){.may_create = true}, &story.target, NULL));
	js_free(ask("POST", "/v1/targets", "{\"name\": \"t\", \"url\": \"" URL "\"}"));
	struct objects_faults *faults = objects_memory_faults(story.store);
	faults->latency_max_ns = world_chance(2) ? 20 * NS_PER_MS : 600 * NS_PER_MS;
	faults->refuse_one_in = world_chance(2) ? 0 : 100;
	w.has_faults = world_chance(3) == 0;

	plots[story.plot]();

	/* Nothing that is repeated or resumed later may touch the volume again. */
	story.faults_left = 2;
	version_write(3);
	fiber_sleep(3 * FAIL_OVER_NS);
	story.faults_left = 0;
	w.has_faults = false;
	fiber_sleep(5 * FAIL_OVER_NS);
	export_check("v", 3);
	leftovers_check();
	target_close(story.target);
	objects_close(store);
	w.is_done = true;
}

/* Returns the check that failed, or NULL. */
static const char *seed_run(uint64_t seed)
{
	story = (struct story){.plot = seed % PLOTS, .store = objects_memory_new(seed)};
	story.is_replicated = story.plot == PLOT_REVERT || seed / PLOTS % 2;
	struct sim_node *director = world_begin(seed, NODES);
	versions_draw();
	fiber_spawn_big(sim_node_rt(director), "director", director_main, NULL);
	world_end(director);
	objects_memory_free(story.store);
	return story.violation;
}

TEST(no_client_sees_a_volume_half_restored_and_every_job_ends_with_the_right_content)
{
	const char *one = getenv("OXBOW_SEED"), *many = getenv("OXBOW_SEEDS");
	uint64_t first = one ? strtoull(one, NULL, 10) : 1;
	uint64_t last = one ? first : many ? strtoull(many, NULL, 10) : SEEDS;
	for (uint64_t seed = first; seed <= last; seed += test_sweep_step())
		if (seed_run(seed))
			test_fail(__FILE__, __LINE__, "OXBOW_SEED=%llu: %s: %s", (unsigned long long)seed,
				  story.violation, story.detail);
	printf("%llu jobs through %llu faults; clients read %llu times and were refused %llu times; %llu "
	       "promotions fell back\n",
	       (unsigned long long)totals.jobs, (unsigned long long)totals.faults,
	       (unsigned long long)totals.reads, (unsigned long long)totals.refusals,
	       (unsigned long long)totals.fallbacks);
	CHECK(totals.faults && totals.reads && (totals.refusals || one));
}

/* Each bug is looked for in the seeds of one plot, until one shows it. */
TEST(each_planted_bug_is_caught)
{
	static const struct {
		const char *name;
		unsigned mutant;
		uint64_t first_seed, step;
	} bugs[] = {
		{"a volume with a marker is served", INCOMPLETE_MUTANT_IS_SERVED, PLOT_RESTORE, PLOTS},
		{"a checkpoint counts pieces that are under way", RESTORE_MUTANT_CHECKPOINT_AHEAD,
		 PLOT_RESTORE, PLOTS},
		{"zeroes do not replace data", RESTORE_MUTANT_SKIPS_ZEROES, PLOT_REVERT, PLOTS},
		{"a promotion keeps half a backup", RESTORE_MUTANT_KEEPS_PARTIAL, 2 * PLOTS + PLOT_STANDBY,
		 4 * PLOTS},
	};
	for (size_t i = 0; i < ARRAY_COUNT(bugs) && !getenv("OXBOW_SEED"); i += test_sweep_step()) {
		uint64_t seed = bugs[i].first_seed;
		mutant_active = bugs[i].mutant;
		while (seed < 40 * bugs[i].step && !seed_run(seed))
			seed += bugs[i].step;
		mutant_active = 0;
		if (!story.violation ||
		    (strcmp(story.violation, "half") != 0 && strcmp(story.violation, "wrong") != 0))
			test_fail(__FILE__, __LINE__, "not caught: %s. %s", bugs[i].name, story.detail);
		printf("%s: seed %llu: %s\n", bugs[i].name, (unsigned long long)seed, story.detail);
	}
}
