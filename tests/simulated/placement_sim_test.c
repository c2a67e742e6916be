/* placement_sim_test.c: volumes that are created or grown at once, through several nodes. OXBOW_TELL=1 prints the nodes' logs. */
#include "base/log.h"
#include "base/test.h"
#include "control/manager/placement_lock.h"
#include "doubles/nodes_double.h"

#include <stdio.h>

#define CLAIMS	   40u
#define SEEDS	   3u
#define POOL_BYTES (32 * MiB)
#define LONG_NS	   (600 * NS_PER_S)

static struct machine *const a = &w.machines[0];
static uint32_t moves;

#define AWAIT(condition)                                                                                     \
	for (uint64_t until_ns = sim_now_ns(w.sim) + LONG_NS; !(condition); fiber_sleep(100 * NS_PER_MS))    \
	CHECK(sim_now_ns(w.sim) < until_ns)

static const struct facts *records(void)
{
	return node_facts(a->node);
}

static bool call(struct machine *m, const char *method, const char *target, const char *body)
{
	return world_call_end(world_call_begin(m, method, target, body), UINT64_MAX, NULL) / 100 == 2;
}

static bool all_know_pools(uint32_t count)
{
	machines_for_each (m) {
		const struct facts *facts = m->is_ready ? node_facts(m->node) : NULL;
		const struct fact_pool *pool;
		uint32_t usable = 0;
		uint64_t since_ns;
		if (!facts)
			return false;
		list_for_each (pool, &facts->pools, link)
			usable += pool->is_open && !facts_is_silent(facts, &pool->node_id, &since_ns);
		if (usable != count)
			return false;
	}
	return true;
}

static void second_pools_add(void)
{
	machines_for_each (m) {
		char *body = mem_printf("{\"path\":\"/second\",\"name\":\"%s2\",\"size_bytes\":%u}", m->name,
					(unsigned)POOL_BYTES);
		CHECK(call(m, "POST", "/v1/pools", body));
		free(body);
	}
	AWAIT(all_know_pools(2 * w.machine_count));
}

struct provisioned {
	uint64_t least_bytes, most_bytes;
};

/* Of all pools, once every node's changes have arrived. */
static struct provisioned provisioned(void)
{
	struct provisioned p = {.least_bytes = UINT64_MAX};
	const struct fact_pool *pool;
	fiber_sleep(10 * NS_PER_S);
	list_for_each (pool, &records()->pools, link) {
		const struct fact_load *load = facts_load(records(), &pool->id);
		p.least_bytes = u64_min(p.least_bytes, load ? load->promised_bytes : 0);
		p.most_bytes = u64_max(p.most_bytes, load ? load->promised_bytes : 0);
	}
	return p;
}

static struct world_call *calls[CLAIMS];

/* The nodes take turns. The requests come within `window_ns`, so some arrive while others are half done. */
static void creations_begin(uint64_t size_bytes, const char *more, uint64_t window_ns)
{
	for (uint32_t i = 0; i < CLAIMS; i++) {
		char *body =
			mem_printf("{\"name\":\"v%u\",\"size_bytes\":%u%s}", i, (unsigned)size_bytes, more);
		calls[i] = world_call_begin(&w.machines[i % w.machine_count], "POST", "/v1/volumes", body);
		free(body);
		if (window_ns)
			fiber_sleep(world_chance(2 * window_ns / CLAIMS));
	}
}

struct outcome {
	uint32_t done, named; /* named: the replies that contain the text */
};

static struct outcome calls_end(const char *text)
{
	struct outcome o = {0};
	for (uint32_t i = 0; i < CLAIMS; i++) {
		char *reply = NULL;
		o.done += world_call_end(calls[i], UINT64_MAX, &reply) / 100 == 2;
		o.named += reply && strstr(reply, text);
		free(reply);
	}
	return o;
}

static void log_take(void *ctx, const struct log_event *event)
{
	char text[700];
	(void)ctx;
	moves += strcmp(event->event, "volume.placed") == 0;
	if (!getenv("OXBOW_TELL"))
		return;
	log_format_text(event, text, sizeof(text));
	printf("%10.3f %s\n", (double)sim_now_ns(w.sim) / NS_PER_S, text);
}

static void story_main(void *story)
{
	AWAIT(all_know_pools(w.machine_count));
	((void (*)(void))story)();
	w.is_done = true;
}

static void story_run(void (*story)(void), uint32_t machine_count, uint32_t seeds)
{
	for (uint64_t seed = 1; seed <= seeds; seed++) {
		moves = 0;
		world_new(&(struct world_options){
			.seed = seed, .machine_count = machine_count, .disk_bytes = POOL_BYTES});
		log_sink_set(log_take, NULL, LOG_LEVEL_INFO);
		fiber_spawn_big(sim_node_rt(w.host), "story", story_main, (void *)story);
		world_end(w.host);
		log_sink_set(NULL, NULL, LOG_LEVEL_ERROR);
	}
}

/* All in one instant, or within 0.1 s or 0.2 s. */
static uint64_t window_ns(void)
{
	return (w.seed - 1) % 3 * 100 * NS_PER_MS;
}

static void spread(void)
{
	second_pools_add();
	creations_begin(MiB, ",\"replicas\":3", window_ns());
	CHECK_EQ(calls_end("").done, CLAIMS);
	const struct provisioned p = provisioned();
	CHECK_EQ(p.least_bytes, CLAIMS / 2 * MiB);
	CHECK_EQ(p.most_bytes, CLAIMS / 2 * MiB);
	CHECK_EQ(moves, 0);
}

TEST(forty_volumes_at_once_are_spread_exactly_as_in_turn)
{
	story_run(spread, 3, SEEDS);
}

static void one_for_each_node(void)
{
	creations_begin(MiB, ",\"replicas\":3", 0);
	CHECK_EQ(calls_end("").done, CLAIMS);
	const struct provisioned p = provisioned();
	CHECK_EQ(p.least_bytes, 3 * MiB);
	CHECK_EQ(p.most_bytes, 3 * MiB);
}

TEST(forty_nodes_that_each_create_one_all_get_their_turn)
{
	story_run(one_for_each_node, CLAIMS, 1);
}

/* Twice a pool holds 12 of 5 MiB. */
static void limit(void)
{
	creations_begin(5 * MiB, ",\"replicas\":3", window_ns());
	const struct outcome o = calls_end("--overcommit");
	CHECK_EQ(o.done, 12);
	CHECK_EQ(o.named, CLAIMS - 12);
	CHECK_EQ(provisioned().most_bytes, 60 * MiB);
}

TEST(exactly_those_that_fit_the_overcommit_limit_are_created)
{
	story_run(limit, 3, SEEDS);
}

static void by_default(void)
{
	creations_begin(5 * MiB, "", window_ns());
	const struct outcome o = calls_end("--overcommit");
	CHECK_EQ(o.done, 12);
	CHECK_EQ(o.named, CLAIMS - 12);
	CHECK_EQ(provisioned().most_bytes, 60 * MiB);
}

TEST(by_default_too_the_others_are_refused)
{
	story_run(by_default, 3, SEEDS);
}

static void faults_set(bool has_faults)
{
	w.has_faults = has_faults;
	machines_for_each (m)
		machine_faults_set(m);
}

static void limit_with_faults(void)
{
	faults_set(true);
	creations_begin(5 * MiB, ",\"replicas\":3", window_ns());
	fiber_sleep(world_chance(50 * NS_PER_MS));
	machine_kill(&w.machines[1], 0);
	machine_start(&w.machines[1]);
	calls_end("");
	faults_set(false);
	AWAIT(all_know_pools(3));
	CHECK(provisioned().most_bytes <= 60 * MiB);
	/* Neither the lock nor a reservation is left behind. */
	creations_begin(5 * MiB, ",\"replicas\":3", 0);
	calls_end("");
	const struct provisioned p = provisioned();
	CHECK_EQ(p.least_bytes, 60 * MiB);
	CHECK_EQ(p.most_bytes, 60 * MiB);
}

TEST(the_limit_holds_when_a_node_dies_and_the_metastore_loses_answers)
{
	story_run(limit_with_faults, 3, 4 * SEEDS);
}

/* Returns the revision that the transaction of a request with that result has compared. */
static uint64_t fence_of(struct placement_lock *lock, int result)
{
	struct reservation r = {.volume_id = {{1}}, .size_bytes = MiB};
	struct node_why why;
	CHECK_OK(reservation_begin(lock, &r, &why));
	r.pool_count = 1;
	reservation_end(lock, &r, result);
	return r.fence.mod_revision;
}

static void doubt_on_node(void *node)
{
	struct placement_lock lock;
	placement_lock_init(&lock, node);
	const uint64_t first = fence_of(&lock, OXE_EXISTS);
	CHECK_EQ(fence_of(&lock, OXE_INDOUBT), first);
	CHECK(fence_of(&lock, OXE_EXISTS) > first);
}

static void doubt(void)
{
	rt_call(a->rt, doubt_on_node, a->node);
}

TEST(a_node_keeps_the_lock_until_it_has_to_fence_a_transaction_in_doubt)
{
	story_run(doubt, 1, 1);
}

/* 40 MiB are taken, and twice a pool has space for five times 4 MiB more. */
static void growth(void)
{
	creations_begin(MiB, ",\"replicas\":3", 0);
	CHECK_EQ(calls_end("").done, CLAIMS);
	for (uint32_t i = 0; i < CLAIMS; i++) {
		char *target = mem_printf("/v1/volumes/v%u", i);
		calls[i] = world_call_begin(&w.machines[i % 3], "PATCH", target, "{\"size_bytes\":5242880}");
		free(target);
	}
	const struct outcome o = calls_end("overcommit limit");
	CHECK_EQ(o.done, 5);
	CHECK_EQ(o.named, CLAIMS - 5);
	CHECK_EQ(provisioned().most_bytes, 60 * MiB);
}

TEST(volumes_that_grow_at_once_keep_the_limit)
{
	story_run(growth, 3, SEEDS);
}

static void growth_cut_short(void)
{
	struct machine *b = &w.machines[1];
	CHECK(call(b, "POST", "/v1/volumes", "{\"name\":\"db\",\"size_bytes\":1048576,\"replicas\":3}"));
	AWAIT(facts_volume_named(records(), "db"));
	struct world_call *grow = world_call_begin(b, "PATCH", "/v1/volumes/db", "{\"size_bytes\":52428800}");
	while (!facts_volume_named(node_facts(b->node), "db")->growing_to_bytes) {
		CHECK(facts_volume_named(node_facts(b->node), "db")->size_bytes == MiB);
		fiber_sleep(NS_PER_US);
	}
	machine_kill(b, 0);
	CHECK_EQ(world_call_end(grow, UINT64_MAX, NULL), 0);
	machine_start(b);
	CHECK_EQ(provisioned().most_bytes, MiB);
}

TEST(a_growth_that_a_crash_prevents_gives_its_space_back)
{
	story_run(growth_cut_short, 3, 1);
}

/* As releases without the lock left a burst: everything on three of six disks, and no data yet. */
static void lopsided(void)
{
	creations_begin(MiB, ",\"replicas\":3", 0);
	CHECK_EQ(calls_end("").done, CLAIMS);
	second_pools_add();
	CHECK_EQ(provisioned().least_bytes, 0);
	fiber_sleep(3 * 3600 * NS_PER_S);
	const struct provisioned p = provisioned();
	CHECK_EQ(p.least_bytes, 18 * MiB);
	CHECK_EQ(p.most_bytes, 22 * MiB);
	CHECK_EQ(moves, 3 * 18);
}

TEST(the_rebalancer_spreads_empty_volumes_and_then_stops)
{
	const uint64_t usual_ns = world_limit_ns;
	world_limit_ns = 4 * 3600 * NS_PER_S;
	story_run(lopsided, 3, 1);
	world_limit_ns = usual_ns;
}
