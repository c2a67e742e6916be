/*
 * group_sim_test.c: group snapshots of local and replicated volumes on whole simulated nodes, several at once, while applications write in
 * chains: each write begins only when the one before, to another volume, was acknowledged. The checks (V15):
 *
 *     split    a ready group has a write, and lacks an earlier one of the same chain
 *     stale    it lacks a write that was acknowledged before it was requested
 *     held     while only coordinators and their messages fail, a write waits longer than one hold
 *     left     after the faults, a record is unfinished, or a snapshot belongs to no ready group
 *     lied     a group that was refused or deleted exists, one that was confirmed does not, or a repeat took new snapshots
 *     stuck    after the faults, no group can be taken
 *
 * Faults are aimed at the coordinator's orders: these arrive late or lose their reply, and set off kills, power cuts, pauses, partitions, disk
 * stalls and moves. Node d has no replicas.
 *
 * OXBOW_SEED=N runs one seed; OXBOW_SEEDS=N runs more than `make test` does.
 */
#include "base/mutant.h"
#include "base/test.h"
#include "control/group/group.h"
#include "data/export/engine_hold.h"
#include "doubles/nodes_double.h"

#define NODES	      4u
#define STORAGE_NODES 3u
#define VOLUMES	      6u
#define REPLICATED    3u /* the first ones */
#define CHAINS	      4u
#define BURSTS	      8u
#define REQUESTS_MAX  (3 * BURSTS + 1)
#define SEEDS	      18u
#define WORDS	      (POOL_BLOCK_BYTES / sizeof(uint64_t))
#define HELD_MAX_NS   (ENGINE_HOLD_NS + NS_PER_S / 2)

static const struct {
	const char *name;
	uint32_t node;
} volumes[VOLUMES] = {{"r0", 0}, {"r1", 1}, {"r2", 2}, {"l0", 0}, {"l1", 0}, {"l2", 1}};

/* By seed. */
enum weather { COORDINATOR_FAILS, DISKS_STALL, NODES_FAIL, WEATHERS };

/* Write number k goes to volumes[k % count], and holds k. */
struct chain {
	uint32_t count, volumes[VOLUMES];
	uint64_t next;
};

struct request {
	char *name, *body;
	uint32_t members; /* by bit */
	uint64_t next_before[CHAINS];
	char first_snapshot[UUID_TEXT_LEN + 1]; /* of the first answer that confirmed it */
	bool may_exist, may_be_gone;
};

static struct story {
	enum weather weather;
	struct chain chains[CHAINS];
	struct request requests[REQUESTS_MAX];
	uint32_t request_count, running;
	uint64_t busy_until_ns; /* the applications write until then */
	bool has_faults, wants_round_trip;
	const char *violation; /* the first */
	char detail[200];
} story;

static struct totals {
	uint64_t ready, failed, writes, longest_held_ns;
} totals;

#define VIOLATED(check, ...)                                                                                 \
	do {                                                                                                 \
		if (!story.violation) {                                                                      \
			story.violation = check;                                                             \
			snprintf(story.detail, sizeof(story.detail), __VA_ARGS__);                           \
		}                                                                                            \
		w.is_done = true;                                                                            \
	} while (0)

static struct uuid volume_id(uint32_t volume)
{
	return (struct uuid){{1, (uint8_t)(volume + 1), 0, 0, 0, 0, 0x40, 0, 0x80}};
}

static uint32_t index_of(const struct machine *m)
{
	return (uint32_t)(m - w.machines);
}

static uint64_t now_ns(void)
{
	return sim_now_ns(w.sim);
}

static uint64_t between(uint64_t least, uint64_t most)
{
	return least + world_chance(most - least);
}

/* ---- applications ---- */

struct writer {
	struct machine *m;
	uint32_t chain;
};

/* Every node tries each write of the chain, and the one that serves the volume succeeds. */
static void writer_main(void *arg)
{
	const struct writer *writer = arg;
	struct chain *chain = &story.chains[writer->chain];
	for (;;) {
		fiber_sleep(now_ns() < story.busy_until_ns ? between(1, 20) * NS_PER_MS : NS_PER_S / 4);
		_Alignas(RT_IO_ALIGN) uint64_t block[WORDS] = {chain->next};
		const struct uuid id = volume_id(chain->volumes[block[0] % chain->count]);
		struct engine *e;
		if (now_ns() >= story.busy_until_ns || engine_open_volume(writer->m->engines, &id, &e))
			continue;
		if (engine_wait(e, rt_now_ns(writer->m->rt) + NS_PER_S) == 0 && chain->next == block[0]) {
			uint64_t begin_ns = now_ns();
			int err =
				engine_write(e, block, writer->chain * sizeof(block), sizeof(block), VOL_FUA);
			chain->next += !err && chain->next == block[0];
			totals.writes += !err;
			uint64_t took_ns = story.weather == COORDINATOR_FAILS ? now_ns() - begin_ns : 0;
			if (took_ns > HELD_MAX_NS)
				VIOLATED("held", "a write waited for %llu ms",
					 (unsigned long long)(took_ns / NS_PER_MS));
			totals.longest_held_ns = u64_max(totals.longest_held_ns, took_ns);
		}
		engine_close(e);
	}
}

static void chains_draw(void)
{
	for (uint32_t i = 0; i < CHAINS; i++) {
		struct chain *c = &story.chains[i];
		uint32_t first = i == 1 ? VOLUMES - 2 : (uint32_t)world_chance(VOLUMES);
		uint32_t step = i ? (uint32_t)between(1, VOLUMES) : 1;
		c->count = i ? 2 : VOLUMES;
		c->next = c->count;
		for (uint32_t k = 0; k < c->count; k++)
			c->volumes[k] = (first + k * step) % VOLUMES;
	}
}

static void applications_run(uint64_t for_ns)
{
	story.busy_until_ns = u64_max(story.busy_until_ns, now_ns() + for_ns);
}

/* ---- faults ---- */

static void stall_end(void *arg)
{
	((struct sim_disk_faults *)arg)->stall_one_in = 0;
}

static void stall_now(void *arg)
{
	struct machine *m = arg;
	struct sim_disk_faults *f = sim_disk_faults(sim_disk_find(m->sim_node, WORLD_DISK_PATH));
	f->stall_one_in = 1;
	f->stall_ns = world_chance(2) ? between(3, 8) * NS_PER_S : between(16, 24) * NS_PER_S;
	sim_at(w.sim, now_ns() + 3 * NS_PER_MS, stall_end, f);
}

static void move(struct machine *m, uint32_t volume, const struct machine *to)
{
	struct node_volume *out = mem_alloc(sizeof(*out));
	struct node_why why;
	(void)!node_volume_move(m->node, volumes[volume].name, to->name, out, &why);
	free(out);
}

static void move_main(void *arg)
{
	move(arg, (uint32_t)world_chance(REPLICATED), arg);
}

static void move_now(void *arg)
{
	struct machine *m = arg;
	if (m->rt && index_of(m) < STORAGE_NODES)
		fiber_spawn_big(m->rt, "move", move_main, m);
}

/* Between hold and seal, a volume leaves this node, is written elsewhere, and returns. No write comes by here meanwhile. */
static void round_trip(struct machine *m)
{
	for (uint32_t v = 0; v < REPLICATED && story.wants_round_trip; v++) {
		const struct uuid id = volume_id(v);
		if (!uuid_equal(&facts_volume(node_facts(m->node), &id)->home_id, node_id(m->node)))
			continue;
		story.wants_round_trip = false;
		move(m, v, &w.machines[(index_of(m) + 1) % STORAGE_NODES]);
		fiber_sleep(2 * NS_PER_S);
		story.busy_until_ns = now_ns() + NS_PER_S;
		fiber_sleep(2 * NS_PER_S);
		move(m, v, m);
		fiber_sleep(2 * NS_PER_S);
	}
}

static uint32_t answer_with_faults(void *api, const char *question, size_t len_bytes, struct text *answer)
{
	static void (*const faults[])(void *) = {crash_now, crash_now, pause_now, cut_now, move_now};
	struct machine *m = w.machines;
	while (m->api != api || !m->rt)
		m++;
	if (!story.has_faults || !memmem(question, len_bytes, "group-orders", 12))
		return api_answer(api, question, len_bytes, answer);

	bool is_seal = memmem(question, len_bytes, "\\\"seal", 6);
	if (is_seal && story.wants_round_trip)
		round_trip(m);
	else if (world_chance(is_seal ? 2 : 8) == 0)
		fiber_sleep(world_chance(world_chance(3)   ? NS_PER_S
					 : world_chance(4) ? 6 * NS_PER_S
							   : 30 * NS_PER_S));
	if (story.weather == DISKS_STALL && is_seal && world_chance(3) == 0)
		stall_now(m);
	if (story.weather != DISKS_STALL && world_chance(16) == 0)
		sim_at(w.sim, now_ns() + world_chance(20 * NS_PER_MS),
		       faults[world_chance(ARRAY_COUNT(faults))],
		       &w.machines[story.weather == NODES_FAIL ? world_chance(NODES) : NODES - 1]);
	uint32_t status = api_answer(api, question, len_bytes, answer);
	if (world_chance(40) == 0)
		fiber_sleep(20 * NS_PER_S); /* the coordinator has given up by then */
	return status;
}

static void process_join_main(void *arg)
{
	struct machine *m = arg;
	struct writer writers[CHAINS];
	while (!m->is_ready)
		fiber_sleep(10 * NS_PER_MS);
	api_cleanup_start(m->api);
	m->peers.answer = answer_with_faults;
	for (uint32_t i = 0; i < CHAINS && index_of(m) < STORAGE_NODES; i++) {
		writers[i] = (struct writer){m, i};
		fiber_spawn_big(m->rt, "writer", writer_main, &writers[i]);
	}
	fiber_park(); /* the writers use this stack */
}

/* ---- requests ---- */

/* 0: no answer. *answer may be NULL, and is the caller's. */
static int call(struct machine *m, const char *method, const char *target, const char *body,
		struct js **answer)
{
	char *text = NULL;
	int status = m->rt ? world_call_end(world_call_begin(m, method, target, body),
					    now_ns() + 600 * NS_PER_S, &text)
			   : 0;
	if (answer)
		*answer = text ? js_load(text, strlen(text)) : NULL;
	free(text);
	return status;
}

static struct machine *coordinator_draw(void)
{
	return &w.machines[world_chance(2) ? NODES - 1 : world_chance(NODES)];
}

static int request_send(struct request *r)
{
	struct js *answer;
	int status = call(coordinator_draw(), "POST", "/v1/snapshot-groups", r->body, &answer);
	const char *error = js_text(js_get(answer, "error"));
	const char *snapshot = js_text(js_get(js_at(js_get(answer, "snapshots"), 0), "id"));
	r->may_exist |= snapshot || !status || strcmp(error, "INDOUBT") == 0;
	if (snapshot && *r->first_snapshot && (status != 200 || strcmp(snapshot, r->first_snapshot) != 0))
		VIOLATED("lied", "a repeat of %s took new snapshots", r->name);
	if (snapshot)
		snprintf(r->first_snapshot, sizeof(r->first_snapshot), "%s", snapshot);
	if (status && !snapshot && status != 503)
		VIOLATED(status == 409 ? "left" : "lied", "%s: %d, %s", r->name, status,
			 js_text(js_get(answer, "message")));
	totals.failed += !snapshot;
	js_free(answer);
	return status;
}

static struct request *request_new(uint32_t members)
{
	struct request *r = &story.requests[story.request_count];
	struct js *body = js_object(), *list = js_array();
	const struct uuid id = rt_random_uuid(rt_current());
	char text[UUID_TEXT_LEN + 1];
	r->name = mem_printf("g%u", story.request_count++);
	r->members = members;
	for (uint32_t v = 0; v < VOLUMES; v++) {
		const struct uuid volume = volume_id(v);
		if (members >> v & 1)
			js_push_text(list, uuid_format(&volume, text));
	}
	for (uint32_t i = 0; i < CHAINS; i++)
		r->next_before[i] = story.chains[i].next;
	js_set_text(body, "name", r->name);
	js_set_uuid(body, "id", &id);
	js_set(body, "volumes", list);
	r->body = js_print(body, false);
	js_free(body);
	return r;
}

static void request_main(void *arg)
{
	struct request *r = arg;
	char target[64];
	do {
		if (!story.wants_round_trip)
			applications_run(5 * NS_PER_S);
		request_send(r);
	} while (world_chance(3) == 0);
	if (*r->first_snapshot && world_chance(8) == 0) {
		snprintf(target, sizeof(target), "/v1/snapshot-groups/%s", r->name);
		r->may_be_gone = true;
		r->may_exist = call(coordinator_draw(), "DELETE", target, NULL, NULL) != 204;
	}
	story.running--;
}

/* ---- the verdict ---- */

struct snapshot_read {
	struct machine *m;
	struct uuid id;
	uint64_t *values;
	bool is_found;
};

static void snapshot_read_main(void *arg)
{
	struct snapshot_read *s = arg;
	_Alignas(RT_IO_ALIGN) uint64_t blocks[CHAINS][WORDS];
	struct engine *e;
	if (engine_open_id(s->m->engines, &s->id, &e))
		return;
	CHECK_OK(engine_read(e, blocks, 0, sizeof(blocks)));
	engine_close(e);
	for (uint32_t i = 0; i < CHAINS; i++)
		s->values[i] = blocks[i][0];
	s->is_found = true;
}

static void group_check(const struct request *r, const struct js *snapshots)
{
	uint64_t values[VOLUMES][CHAINS] = {0};
	for (uint32_t v = 0, member = 0; v < VOLUMES; v++) {
		struct snapshot_read s = {.values = values[v]};
		if (!(r->members >> v & 1))
			continue;
		CHECK_OK(uuid_parse(js_text(js_get(js_at(snapshots, member++), "id")), &s.id));
		for (s.m = w.machines; s.m < w.machines + NODES && !s.is_found; s.m++)
			rt_call(s.m->rt, snapshot_read_main, &s);
		if (!s.is_found)
			VIOLATED("lied", "%s is ready, and %s has no such snapshot", r->name,
				 volumes[v].name);
	}
	for (uint32_t i = 0; i < CHAINS; i++) {
		const struct chain *c = &story.chains[i];
		uint64_t latest = 0;
		for (uint32_t k = 0; k < c->count; k++)
			latest = u64_max(latest, values[c->volumes[k]][i]);
		for (uint32_t k = 0; k < c->count; k++) {
			uint32_t v = c->volumes[k];
			uint64_t first_lacking = u64_max(values[v][i], k) + c->count;
			if (r->members >> v & 1 && first_lacking < latest)
				VIOLATED("split", "%s has write %llu of chain %u, and %s lacks write %llu",
					 r->name, (unsigned long long)latest, i, volumes[v].name,
					 (unsigned long long)first_lacking);
			if (r->members >> v & 1 && first_lacking < r->next_before[i])
				VIOLATED("stale", "%s@%s lacks write %llu of chain %u", volumes[v].name,
					 r->name, (unsigned long long)first_lacking, i);
		}
	}
}

static void verdict(void)
{
	size_t expected[VOLUMES] = {0};
	char target[96], text[UUID_TEXT_LEN + 1];
	struct js *answer;
	for (const struct request *r = story.requests; r < story.requests + story.request_count; r++) {
		snprintf(target, sizeof(target), "/v1/snapshot-groups/%s", r->name);
		int status = call(w.machines, "GET", target, NULL, &answer);
		const char *state = js_text(js_get(answer, "state"));
		CHECK(status == 200 || status == 404);
		if (state && strcmp(state, "ready") != 0)
			VIOLATED("left", "%s is still %s", r->name, state);
		else if (state ? !r->may_exist : *r->first_snapshot && !r->may_be_gone)
			VIOLATED("lied", "%s %s", r->name, state ? "exists" : "is gone");
		else if (state)
			group_check(r, js_get(answer, "snapshots"));
		for (uint32_t v = 0; state && v < VOLUMES; v++)
			expected[v] += r->members >> v & 1;
		totals.ready += state != NULL;
		js_free(answer);
	}
	for (uint32_t v = 0; v < VOLUMES; v++) {
		const struct uuid id = volume_id(v);
		snprintf(target, sizeof(target), "/v1/volumes/%s/snapshots", uuid_format(&id, text));
		CHECK_EQ(200, call(&w.machines[volumes[v].node], "GET", target, NULL, &answer));
		size_t count = js_length(js_get(answer, "snapshots"));
		if (count != expected[v])
			VIOLATED("left", "%s has %zu snapshots, and is in %zu groups", volumes[v].name, count,
				 expected[v]);
		js_free(answer);
	}
}

/* ---- the director ---- */

static void volumes_create(void)
{
	char body[200], text[UUID_TEXT_LEN + 1];
	for (uint32_t v = 0; v < VOLUMES; v++) {
		const struct uuid id = volume_id(v);
		snprintf(body, sizeof(body), "{\"name\": \"%s\", \"id\": \"%s\", \"size_bytes\": 1048576%s}",
			 volumes[v].name, uuid_format(&id, text),
			 v < REPLICATED ? ", \"copies\": \"a,b,c\"" : "");
		CHECK_EQ(201, call(&w.machines[volumes[v].node], "POST", "/v1/volumes", body, NULL));
	}
}

static void director_main(void *arg)
{
	const uint32_t all = (1u << VOLUMES) - 1;
	(void)arg;
	fiber_sleep(10 * NS_PER_S);
	volumes_create();
	chains_draw();
	sim_net_faults(w.sim)->latency_max_ns = between(1, 4) * NS_PER_MS;
	machines_for_each (m) {
		sim_disk_faults(sim_disk_find(m->sim_node, WORLD_DISK_PATH))->latency_max_ns = 2 * NS_PER_MS;
	}
	repairs_start(process_join_main);
	fiber_sleep(5 * NS_PER_S);

	story.has_faults = true;
	w.has_faults = story.weather == NODES_FAIL && world_chance(2);
	for (uint32_t burst = 0; burst < BURSTS; burst++) {
		story.wants_round_trip = story.weather == DISKS_STALL && burst == 0;
		for (uint64_t left = story.wants_round_trip ? 1 : between(1, 4); left; left--) {
			uint32_t members = world_chance(2) ? all : (uint32_t)between(1, all);
			story.running++;
			fiber_spawn_big(rt_current(), "request", request_main, request_new(members));
			fiber_sleep(world_chance(world_chance(2) ? 50 * NS_PER_MS : 2 * NS_PER_S));
		}
		while (story.running)
			fiber_sleep(NS_PER_S / 4);
		fiber_sleep(world_chance(2 * FAIL_OVER_NS));
	}

	story.has_faults = w.has_faults = false;
	fiber_sleep(120 * NS_PER_S);
	applications_run(NS_PER_S);
	fiber_sleep(NS_PER_S / 2);
	if (request_send(request_new(all)) != 201)
		VIOLATED("stuck", "no group could be taken after the faults had ended");
	verdict();
	w.is_done = true;
}

/* Returns the check that failed, or NULL. */
static const char *seed_run(uint64_t seed)
{
	story = (struct story){.weather = seed % WEATHERS};
	struct sim_node *director = world_begin(seed, NODES);
	fiber_spawn_big(sim_node_rt(director), "director", director_main, NULL);
	world_end(director);
	for (uint32_t i = 0; i < story.request_count; i++) {
		free(story.requests[i].name);
		free(story.requests[i].body);
	}
	return story.violation;
}

TEST(no_dependent_write_is_split_no_write_stays_held_and_nothing_is_left)
{
	const char *one = getenv("OXBOW_SEED"), *many = getenv("OXBOW_SEEDS");
	uint64_t first = one ? strtoull(one, NULL, 10) : 1;
	uint64_t last = one ? first : many ? strtoull(many, NULL, 10) : SEEDS;
	for (uint64_t seed = first; seed <= last; seed += test_sweep_step())
		if (seed_run(seed))
			test_fail(__FILE__, __LINE__, "OXBOW_SEED=%llu: %s: %s", (unsigned long long)seed,
				  story.violation, story.detail);
	printf("%llu groups ready, %llu requests failed, %llu writes; the longest was held for %llu ms\n",
	       (unsigned long long)totals.ready, (unsigned long long)totals.failed,
	       (unsigned long long)totals.writes, (unsigned long long)(totals.longest_held_ns / NS_PER_MS));
	CHECK(totals.ready && totals.writes && (totals.failed || one));
}

/* Each bug is looked for in the seeds of one weather, until one shows it. */
TEST(each_planted_bug_is_caught_by_the_check_that_is_there_for_it)
{
	static const struct {
		const char *name, *check;
		unsigned mutant;
		enum weather weather;
	} bugs[] = {
		{"a hold never ends by itself", "held", HOLD_MUTANT_NEVER_ENDS, COORDINATOR_FAILS},
		{"a write also waits for later holds", "held", HOLD_MUTANT_WAITS_FOR_LATER,
		 COORDINATOR_FAILS},
		{"a write passes an expired hold unnoticed", "split", HOLD_MUTANT_EXPIRY_UNNOTICED,
		 COORDINATOR_FAILS},
		{"one group's release ends another's hold", "split", HOLD_MUTANT_ENDS_ALL, COORDINATOR_FAILS},
		{"a hold survives a change of primary", "split", HOLD_MUTANT_SURVIVES_MOVE, DISKS_STALL},
		{"nodes seal before all hold", "split", GROUP_MUTANT_NO_BARRIER, COORDINATOR_FAILS},
		{"the hold is checked only before the snapshot", "split", GROUP_MUTANT_INTACT_ONLY_BEFORE,
		 DISKS_STALL},
		{"nobody cleans up after a crash", "left", GROUP_MUTANT_NO_CLEANUP, COORDINATOR_FAILS},
		{"a discard overtakes a slow snapshot", "left", GROUP_MUTANT_DISCARD_OVERTAKES_SEAL,
		 DISKS_STALL},
	};
	for (size_t i = 0; i < ARRAY_COUNT(bugs); i += test_sweep_step()) {
		uint64_t seed = bugs[i].weather;
		mutant_active = bugs[i].mutant;
		while (seed < 200 * WEATHERS && !seed_run(seed))
			seed += WEATHERS;
		mutant_active = 0;
		if (!story.violation || strcmp(story.violation, bugs[i].check) != 0)
			test_fail(__FILE__, __LINE__, "not caught as %s: %s. %s", bugs[i].check, bugs[i].name,
				  story.detail);
		printf("%s: seed %llu: %s\n", bugs[i].name, (unsigned long long)seed, story.detail);
	}
}
