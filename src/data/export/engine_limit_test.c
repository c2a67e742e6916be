/* engine_limit_test.c: the sums of limits as a table, and clients that share them, on virtual time. */
#include "base/prng.h"
#include "base/test.h"
#include "data/export/engine_limit.h"
#include "doubles/engine_testrt.h"
#include "doubles/pool_double.h"
#include "rt/fairness.h"

#include <stdio.h>

#define SIZE  (64 * MiB)
#define LARGE (1 * MiB)

/* ---- the sums ------------------------------------------------------------------------------------------------------------ */

struct step {
	uint64_t at_ms;
	enum engine_way way;
	uint64_t len_bytes;
	uint64_t waits_ms; /* until it may pass; it then does, and the next comes at its own time */
};

#define STEPS_MAX 8

static const struct sums {
	const char *what;
	struct engine_limits limits;
	struct step steps[STEPS_MAX];
} sums[] = {
	{"ten a second, nothing saved up: one every 100 ms",
	 {.iops = {10}},
	 {{1000, ENGINE_READS, 4096, 0},
	  {1000, ENGINE_READS, 4096, 95},
	  {1000, ENGINE_WRITES, 4096, 195},
	  {1400, ENGINE_READS, 4096, 0}}},
	{"what is saved up passes at once, and no more than that",
	 {.iops = {10}, .burst_ms = 300},
	 {{60000, ENGINE_READS, 512, 0},
	  {60000, ENGINE_READS, 512, 0},
	  {60000, ENGINE_READS, 512, 0},
	  {60000, ENGINE_READS, 512, 0},
	  {60000, ENGINE_READS, 512, 100}}},
	{"a request larger than what passes in a second passes, and is paid for by the next",
	 {.bytes_per_s = {MiB}},
	 {{1000, ENGINE_WRITES, 4 * MiB, 0}, {1000, ENGINE_WRITES, 512, 3995}, {8000, ENGINE_READS, 512, 0}}},
	{"no debt is larger than the longest wait",
	 {.bytes_per_s = {MiB}},
	 {{1000, ENGINE_WRITES, 32 * MiB, 0}, {1000, ENGINE_WRITES, 32 * MiB, 10000}}},
	{"reads apart from writes",
	 {.iops = {0, 10, 100}},
	 {{1000, ENGINE_READS, 512, 0},
	  {1000, ENGINE_WRITES, 512, 0},
	  {1000, ENGINE_WRITES, 512, 5},
	  {1000, ENGINE_READS, 512, 95}}},
	{"reads apart, and both together: the tightest counts",
	 {.iops = {20, 10}},
	 {{1000, ENGINE_READS, 512, 0}, {1000, ENGINE_WRITES, 512, 45}, {1050, ENGINE_READS, 512, 45}}},
	{"trims are requests of no bytes",
	 {.iops = {10}, .bytes_per_s = {MiB}},
	 {{1000, ENGINE_WRITES, 0, 0}, {1000, ENGINE_WRITES, 0, 95}}},
	{"the clock jumps forward: no more is saved up than the burst",
	 {.iops = {10}, .burst_ms = 100},
	 {{1000, ENGINE_READS, 512, 0},
	  {900000000, ENGINE_READS, 512, 0},
	  {900000000, ENGINE_READS, 512, 0},
	  {900000000, ENGINE_READS, 512, 100}}},
	{"the clock jumps back: nobody waits for it longer than for any debt",
	 {.iops = {10}, .burst_ms = 100},
	 {{900000, ENGINE_READS, 512, 0}, {900000, ENGINE_READS, 512, 0}, {1000, ENGINE_READS, 512, 10000}}},
	{"no limit", {.burst_ms = 100}, {{1, ENGINE_READS, 4 * GiB, 0}, {1, ENGINE_WRITES, 4 * GiB, 0}}},
};

/* As engine_limit_wait has it: nobody is held longer than LIMIT_HOLD_MAX_NS. */
static uint64_t wait_ns(const struct limit_state *s, enum engine_way way, uint64_t now_ns)
{
	uint64_t due_ns = limit_due_ns(s, way);
	return due_ns > now_ns ? u64_min(due_ns - now_ns, LIMIT_HOLD_MAX_NS) : 0;
}

TEST(limits_let_pass_what_they_say_and_when)
{
	for (size_t i = 0; i < ARRAY_COUNT(sums); i++) {
		struct limit_state s = {.limits = sums[i].limits};
		for (size_t k = 0; k < STEPS_MAX && sums[i].steps[k].at_ms; k++) {
			const struct step *step = &sums[i].steps[k];
			uint64_t now_ns = step->at_ms * NS_PER_MS, waits_ns = wait_ns(&s, step->way, now_ns);
			if (waits_ns != step->waits_ms * NS_PER_MS)
				test_fail(__FILE__, __LINE__, "%s: step %zu waits %llu us", sums[i].what, k,
					  (unsigned long long)(waits_ns / NS_PER_US));
			limit_take(&s, step->way, step->len_bytes, now_ns + waits_ns);
		}
	}
}

TEST(nothing_is_lost_to_rounding_over_a_million_requests)
{
	struct limit_state s = {.limits = {.iops = {3000000}}};
	uint64_t first_ns = NS_PER_S;
	for (int i = 0; i < 3000000; i++)
		limit_take(&s, ENGINE_READS, 512, first_ns);
	CHECK_EQ(limit_due_ns(&s, ENGINE_READS), first_ns - LIMIT_SAVED_MIN_NS + NS_PER_S);
}

/* ---- clients ------------------------------------------------------------------------------------------------------------- */

static struct {
	struct rt *rt;
	struct pool *pool;
	struct uuid disk;
	struct engines *set;
	void (*body)(void);
} t;

static void body_fiber(void *arg)
{
	(void)arg;
	t.body();
}

static void with_pool(void (*body)(void))
{
	t.rt = testrt_new(1, false);
	t.pool = pool_double_new("tank");
	t.disk = pool_double_volume(t.pool, "disk", SIZE, 512);
	pool_double_snapshot(t.pool, &t.disk, "mon");
	t.set = engines_new(t.rt);
	engines_add_pool(t.set, t.pool);
	t.body = body;
	fiber_spawn_big(t.rt, "test", body_fiber, NULL);
	testrt_run(t.rt);
	engines_free(t.set);
	pool_double_free(t.pool);
	testrt_free(t.rt);
}

#define WITH_POOL(test_name)                                                                                 \
	static void test_name##_body(void);                                                                  \
	TEST(test_name)                                                                                      \
	{                                                                                                    \
		with_pool(test_name##_body);                                                                 \
	}                                                                                                    \
	static void test_name##_body(void)

static struct rt_group running;

/* So many requests at once, each followed by the next, for a while. */
struct client {
	struct engine *e;
	enum engine_op op;
	unsigned depth;
	uint64_t len_bytes, until_ns;
	uint64_t done, longest_ns;
};

static void ask_once(const struct client *c, void *data)
{
	if (c->op == ENGINE_READ)
		CHECK_OK(engine_read(c->e, data, 0, c->len_bytes));
	else if (c->op == ENGINE_WRITE)
		CHECK_OK(engine_write(c->e, data, 0, c->len_bytes, 0));
	else if (c->op == ENGINE_TRIM)
		CHECK_OK(engine_trim(c->e, 0, c->len_bytes));
	else
		CHECK_OK(engine_flush(c->e));
}

static void client_lane(void *arg)
{
	static uint8_t data[LARGE];
	struct client *c = arg;
	while (rt_now_ns(t.rt) < c->until_ns) {
		uint64_t since_ns = rt_now_ns(t.rt);
		ask_once(c, data);
		c->done += rt_now_ns(t.rt) <= c->until_ns;
		c->longest_ns = u64_max(c->longest_ns, rt_now_ns(t.rt) - since_ns);
	}
	group_done(&running);
}

static void client_start(struct client *c, const char *name, uint64_t for_ms)
{
	CHECK_OK(engine_open(t.set, name, &c->e));
	c->until_ns = rt_now_ns(t.rt) + for_ms * NS_PER_MS;
	group_add(&running, c->depth);
	for (unsigned i = 0; i < c->depth; i++)
		fiber_spawn(t.rt, "client", client_lane, c);
}

static void clients_run(struct client *clients, size_t count, uint64_t for_ms)
{
	group_init(&running);
	pool_double_delay(t.pool, 50 * NS_PER_US);
	for (size_t i = 0; i < count; i++)
		client_start(&clients[i], "disk", for_ms);
	group_wait(&running);
	for (size_t i = 0; i < count; i++)
		engine_close(clients[i].e);
}

static void limit_to(struct engine_limits limits)
{
	CHECK_OK(engines_limit_set(t.set, &t.disk, &limits));
}

static void expect_about(const char *what, uint64_t value, uint64_t wanted)
{
	if (value * 100 < wanted * 97 || value * 100 > wanted * 103)
		test_fail(__FILE__, __LINE__, "%s: %llu, wanted %llu", what, (unsigned long long)value,
			  (unsigned long long)wanted);
}

static uint64_t neighbour_until_ns;

/* At an odd offset, so that the first and the last piece are short. */
static void verifying_lane(void *arg)
{
	const uint64_t offset_bytes = (uintptr_t)arg * 2 * LARGE + 512;
	uint8_t *written = mem_alloc(LARGE), *read = mem_alloc(LARGE);
	struct prng rng;
	struct engine *e;
	prng_seed(&rng, offset_bytes);
	CHECK_OK(engine_open(t.set, "disk", &e));
	while (rt_now_ns(t.rt) < neighbour_until_ns) {
		prng_fill(&rng, written, LARGE);
		CHECK_OK(engine_write(e, written, offset_bytes, LARGE, VOL_FUA));
		CHECK_OK(engine_read(e, read, offset_bytes, LARGE));
		CHECK(memcmp(read, written, LARGE) == 0);
	}
	engine_close(e);
	free(written);
	free(read);
	group_done(&running);
}

static bool stats_take(void *ctx, const char *name, const struct engine_stats *s)
{
	(void)name;
	*(struct engine_stats *)ctx = *s;
	return false;
}

WITH_POOL(requests_that_are_cut_up_for_a_neighbour_keep_their_bytes_and_their_durability)
{
	static struct engine_stats stats;
	pool_double_delay(t.pool, 2 * NS_PER_MS);
	neighbour_until_ns = rt_now_ns(t.rt) + 80 * NS_PER_MS;
	group_init(&running);
	group_add(&running, 4);
	for (uintptr_t i = 0; i < 4; i++)
		fiber_spawn_big(t.rt, "client", verifying_lane, (void *)i);
	for (; rt_now_ns(t.rt) < neighbour_until_ns; fiber_sleep(NS_PER_MS))
		fairness_signal(FAIRNESS_BY_REPLY);
	group_wait(&running);
	engines_stats_walk(t.set, stats_take, &stats);
	CHECK(stats.yielded_ns > 0 && pool_double_durable(t.pool) > stats.ops[ENGINE_WRITE]);
	CHECK_EQ(stats.bytes[ENGINE_WRITE], stats.ops[ENGINE_WRITE] * LARGE);
}

WITH_POOL(all_who_have_a_volume_open_share_its_limit)
{
	struct client clients[3] = {{.depth = 8, .len_bytes = 4096},
				    {.depth = 8, .len_bytes = 4096},
				    {.op = ENGINE_WRITE, .depth = 8, .len_bytes = 4096}};
	limit_to((struct engine_limits){.iops = {5000}});
	clients_run(clients, 3, 10000);
	expect_about("all", clients[0].done + clients[1].done + clients[2].done, 50000);
}

WITH_POOL(a_client_with_a_thousand_requests_waiting_does_not_hold_up_one_with_a_single_one)
{
	struct client clients[2] = {{.depth = 1000, .len_bytes = 4096}, {.depth = 1, .len_bytes = 4096}};
	limit_to((struct engine_limits){.iops = {1000}});
	clients_run(clients, 2, 10000);
	expect_about("both", clients[0].done + clients[1].done, 10000);
	CHECK(clients[1].done > 4000);
	CHECK(clients[1].longest_ns < 10 * NS_PER_MS);
}

WITH_POOL(large_requests_have_no_more_of_the_limit_than_small_ones)
{
	struct client clients[2] = {{.op = ENGINE_WRITE, .depth = 32, .len_bytes = LARGE},
				    {.op = ENGINE_WRITE, .depth = 64, .len_bytes = 64 * KiB}};
	limit_to((struct engine_limits){.bytes_per_s = {100 * MiB}});
	clients_run(clients, 2, 20000);
	expect_about("large", clients[0].done * LARGE, 1000 * MiB);
	expect_about("small", clients[1].done * 64 * KiB, 1000 * MiB);
}

WITH_POOL(writes_wait_for_their_own_limit_while_reads_pass)
{
	struct client clients[2] = {{.depth = 1, .len_bytes = 512},
				    {.op = ENGINE_WRITE, .depth = 4, .len_bytes = 512}};
	limit_to((struct engine_limits){.iops = {0, 0, 100}});
	clients_run(clients, 2, 5000);
	expect_about("writes", clients[1].done, 500);
	CHECK(clients[0].done > 50000);
	CHECK(clients[0].longest_ns < NS_PER_MS);
}

/* A host's kernel gives up after 30 s. */
WITH_POOL(nobody_waits_longer_than_ten_seconds_whatever_is_asked_for)
{
	struct client c = {.op = ENGINE_WRITE, .depth = 512, .len_bytes = LARGE};
	limit_to((struct engine_limits){.iops = {1}, .bytes_per_s = {512}});
	clients_run(&c, 1, 60000);
	CHECK(c.longest_ns >= LIMIT_HOLD_MAX_NS && c.longest_ns < LIMIT_HOLD_MAX_NS + 100 * NS_PER_MS);
}

WITH_POOL(flushes_pass_and_trims_count_as_requests)
{
	struct client clients[2] = {{.op = ENGINE_FLUSH, .depth = 1},
				    {.op = ENGINE_TRIM, .depth = 4, .len_bytes = LARGE}};
	limit_to((struct engine_limits){.iops = {100}, .bytes_per_s = {4096}});
	clients_run(clients, 2, 5000);
	expect_about("trims", clients[1].done, 500);
	CHECK(clients[0].done > 50000);
}

static void limit_later(void *arg)
{
	fiber_sleep(5 * NS_PER_S);
	limit_to(*(struct engine_limits *)arg);
	group_done(&running);
}

/* From 10 a second, with 64 waiting, to what is said after 5 s. */
static uint64_t done_when_changed_to(struct engine_limits later)
{
	struct client c = {.depth = 64, .len_bytes = 512};
	limit_to((struct engine_limits){.iops = {10}});
	group_init(&running);
	pool_double_delay(t.pool, 2 * NS_PER_MS);
	client_start(&c, "disk", 10000);
	group_add(&running, 1);
	fiber_spawn(t.rt, "later", limit_later, &later);
	group_wait(&running);
	engine_close(c.e);
	return c.done;
}

WITH_POOL(a_limit_that_is_changed_counts_at_once_also_for_those_who_wait)
{
	expect_about("raised", done_when_changed_to((struct engine_limits){.iops = {1000}}), 5050);
	CHECK(done_when_changed_to((struct engine_limits){0}) > 100000);
}

WITH_POOL(a_snapshot_shares_its_volumes_limit)
{
	struct client of_volume = {.depth = 4, .len_bytes = 512}, of_snapshot = of_volume;
	limit_to((struct engine_limits){.iops = {100}});
	group_init(&running);
	client_start(&of_volume, "disk", 10000);
	client_start(&of_snapshot, "disk@mon", 10000);
	group_wait(&running);
	expect_about("both", of_volume.done + of_snapshot.done, 1000);
	engine_close(of_volume.e);
	engine_close(of_snapshot.e);
}

static bool copy_stats(void *ctx, const char *name, const struct engine_stats *s)
{
	(void)name;
	*(struct engine_stats *)ctx = *s;
	return false;
}

WITH_POOL(what_was_held_is_counted_and_timed_apart)
{
	struct engine_stats s;
	struct client c = {.depth = 2, .len_bytes = 512};
	limit_to((struct engine_limits){.iops = {10}});
	clients_run(&c, 1, 1000);
	engines_stats_walk(t.set, copy_stats, &s);
	CHECK_EQ(s.held, 0);
	CHECK(s.held_ns.count >= 9 && s.held_ns.count <= 12);
	CHECK(hist_quantile(&s.held_ns, 500) > 90 * NS_PER_MS);
	CHECK(hist_quantile(&s.latency_ns[ENGINE_READ], 990) < NS_PER_MS);
}

WITH_POOL(limits_are_known_by_volume_and_go_with_it)
{
	struct uuid nobody = {.b = {9}}, brief = pool_double_volume(t.pool, "brief", SIZE, 512);
	struct engine_limits l = {.iops = {10}, .burst_ms = 7}, found;
	CHECK_ERR(engines_limit_set(t.set, &nobody, &l), OXE_NOENT);
	CHECK_OK(engines_limit_set(t.set, &brief, &l));
	engines_limit_get(t.set, &brief, &found);
	CHECK(found.iops[ENGINE_BOTH] == 10 && found.burst_ms == 7);
	engines_limit_get(t.set, &t.disk, &found);
	CHECK(!engine_limits_any(&found));
	pool_double_remove(t.pool, &brief);
	limit_to(l);
	engines_limit_get(t.set, &brief, &found);
	CHECK(!engine_limits_any(&found));
	CHECK_OK(engines_remove_pool(t.set, t.pool));
	engines_limit_get(t.set, &t.disk, &found);
	CHECK(!engine_limits_any(&found));
}
