/* fairness_test.c: volumes that share a modelled disk, on virtual time. */
#include "base/test.h"
#include "doubles/engine_testrt.h"
#include "rt/fairness.h"

#define SMALL (4 * KiB)

/* Requests take turns for their transfer, and then wait side by side. */
struct disk {
	uint64_t request_ns, byte_ps, latency_ns;
	uint64_t busy_until_ns;
	uint64_t hangs_until_ns; /* for what starts at offset 0 */
};

struct client {
	struct disk *disk;
	uint32_t depth;
	uint64_t offset_bytes, len_bytes;
	uint64_t slow_ns; /* requests that take longer are counted */

	struct fairness fairness;
	uint32_t in_flight;
	uint64_t until_ns, done, slow, pieces;
};

static struct rt *rt;
static struct rt_group running;

static void disk_use(struct disk *d, uint64_t offset_bytes, uint64_t len_bytes)
{
	const uint64_t now_ns = rt_now_ns(rt);
	d->busy_until_ns = u64_max(d->busy_until_ns, now_ns) + d->request_ns + len_bytes * d->byte_ps / 1000;
	fiber_sleep(u64_max(d->busy_until_ns + d->latency_ns, offset_bytes ? 0 : d->hangs_until_ns) - now_ns);
}

static void request_run(struct client *c, uint64_t offset_bytes)
{
	const uint64_t begin_ns = rt_now_ns(rt), end_bytes = offset_bytes + c->len_bytes;
	c->in_flight++;
	while (offset_bytes < end_bytes) {
		const uint64_t piece_bytes =
			fairness_enter(&c->fairness, offset_bytes, end_bytes - offset_bytes);
		disk_use(c->disk, offset_bytes, piece_bytes);
		fairness_leave(&c->fairness, piece_bytes);
		offset_bytes += piece_bytes;
		CHECK(piece_bytes > 0 && offset_bytes <= end_bytes);
		CHECK(offset_bytes == end_bytes || offset_bytes % FAIRNESS_PIECE_BYTES == 0);
		c->pieces++;
	}
	const uint64_t took_ns = rt_now_ns(rt) - begin_ns;
	fairness_request_end(&c->fairness, true, c->len_bytes, c->in_flight--, took_ns);
	c->done++;
	c->slow += took_ns > c->slow_ns;
}

static void lane_run(void *arg)
{
	struct client *c = arg;
	while (rt_now_ns(rt) < c->until_ns)
		request_run(c, c->offset_bytes);
	group_done(&running);
}

static void client_start(struct client *c, uint64_t for_ms)
{
	c->until_ns = rt_now_ns(rt) + for_ms * NS_PER_MS;
	c->done = c->slow = c->pieces = 0;
	group_add(&running, c->depth);
	for (uint32_t i = 0; i < c->depth; i++)
		fiber_spawn(rt, "client", lane_run, c);
}

/* Either may be NULL. */
static void clients_run(struct client *a, struct client *b, uint64_t for_ms)
{
	if (a)
		client_start(a, for_ms);
	if (b)
		client_start(b, for_ms);
	group_wait(&running);
}

static struct disk disk;
static struct client light, heavy;

static void (*body)(void);

static void body_run(void *arg)
{
	(void)arg;
	fiber_sleep(NS_PER_S);
	disk = (struct disk){.request_ns = 40 * NS_PER_US, .byte_ps = 2000, .latency_ns = 150 * NS_PER_US};
	light = (struct client){.disk = &disk,
				.depth = 1,
				.offset_bytes = SMALL,
				.len_bytes = SMALL,
				.slow_ns = 600 * NS_PER_US};
	heavy = (struct client){.disk = &disk, .depth = 128, .offset_bytes = SMALL, .len_bytes = SMALL};
	fairness_init(&light.fairness);
	fairness_init(&heavy.fairness);
	group_init(&running);
	body();
}

/* Alone, the light client's requests take 198 us, so it counts those that take three times as long. */
#define WITH_CLIENTS(name)                                                                                   \
	static void name##_body(void);                                                                       \
	TEST(name)                                                                                           \
	{                                                                                                    \
		rt = testrt_new(1, false);                                                                   \
		body = name##_body;                                                                          \
		fiber_spawn(rt, "test", body_run, NULL);                                                     \
		testrt_run(rt);                                                                              \
		testrt_free(rt);                                                                             \
	}                                                                                                    \
	static void name##_body(void)

/* Returns how many per cent of its speed the heavy client keeps. */
static uint64_t together(uint64_t for_ms)
{
	clients_run(NULL, &heavy, 1000);
	const uint64_t alone = heavy.done;
	clients_run(&light, &heavy, for_ms);
	return 100 * heavy.done * 1000 / for_ms / alone;
}

WITH_CLIENTS(a_light_volume_keeps_its_latency_beside_many_small_requests)
{
	clients_run(&light, NULL, 1200);
	CHECK(together(12000) >= 70);
	CHECK(light.slow * 100 < light.done && light.done > 12 * 2500);
}

WITH_CLIENTS(a_light_volume_keeps_its_latency_beside_large_requests)
{
	heavy.depth = 8;
	heavy.len_bytes = MiB;
	clients_run(&light, NULL, 1200);
	CHECK(together(12000) >= FAIRNESS_SHARE_PERCENT);
	CHECK(light.slow * 100 < light.done && light.done > 12 * 2500);
}

WITH_CLIENTS(a_light_volume_that_has_never_been_alone_is_protected_too)
{
	CHECK(together(5000) >= FAIRNESS_SHARE_PERCENT);
	CHECK(light.slow * 100 < light.done && light.done > 5 * 2500);
}

WITH_CLIENTS(a_busy_volume_is_not_held_by_a_light_one_that_it_does_not_delay)
{
	struct disk other = disk;
	light.disk = &other;
	clients_run(&light, NULL, 1200);
	CHECK(together(2000) >= 99);
	CHECK_EQ(heavy.fairness.window_bytes, 0);
}

WITH_CLIENTS(a_volume_that_is_slow_for_its_own_reasons_holds_its_neighbours_only_for_a_moment)
{
	struct disk other = disk;
	light.disk = &other;
	clients_run(&light, NULL, 1200);
	other.latency_ns *= 20;
	CHECK(together(2000) >= FAIRNESS_SHARE_PERCENT);
	CHECK_EQ(heavy.fairness.window_bytes, 0);
}

WITH_CLIENTS(a_busy_volume_that_needs_its_depth_is_not_starved_by_a_signal_that_never_ends)
{
	disk = (struct disk){.request_ns = NS_PER_US, .latency_ns = 2 * NS_PER_MS};
	clients_run(NULL, &heavy, 1000);
	const uint64_t alone = heavy.done;
	client_start(&heavy, 5000);
	while (rt_now_ns(rt) < heavy.until_ns) {
		fairness_signal(FAIRNESS_BY_REPLY);
		fiber_sleep(NS_PER_MS);
	}
	group_wait(&running);
	const uint64_t percent = 100 * heavy.done / 5 / alone;
	CHECK(percent + 5 >= FAIRNESS_SHARE_PERCENT && percent <= FAIRNESS_SHARE_PERCENT + 10);
}

WITH_CLIENTS(a_volume_does_not_yield_to_itself_and_is_never_cut_up_alone)
{
	clients_run(&light, NULL, 500); /* it is still signalling */
	light.depth = 8;
	light.len_bytes = MiB;
	clients_run(&light, NULL, 500);
	CHECK_EQ(light.pieces, light.done);
}

WITH_CLIENTS(a_volume_does_not_yield_to_its_own_signal_that_comes_back_late)
{
	clients_run(&light, NULL, 500); /* it is still signalling */
	light.len_bytes = MiB;
	light.fairness.period.done_count = 1000; /* so that its next request ends a period */
	disk.hangs_until_ns = rt_now_ns(rt) + 50 * NS_PER_MS;
	request_run(&light, 0);
	client_start(&light, 200);
	fiber_sleep(NS_PER_MS);
	fairness_signal(FAIRNESS_BY_REPLY); /* from a replica that has only now seen that request */
	group_wait(&running);
	CHECK_EQ(light.pieces, light.done);
}

WITH_CLIENTS(a_busy_volume_has_its_whole_speed_back_once_the_light_one_has_gone)
{
	heavy.depth = 8;
	heavy.len_bytes = MiB;
	(void)together(2000);
	CHECK(heavy.pieces > heavy.done);
	clients_run(NULL, &heavy, 600);
	clients_run(NULL, &heavy, 100);
	CHECK_EQ(heavy.pieces, heavy.done);
}

static void hung_run(void *arg)
{
	request_run(arg, 0);
	group_done(&running);
}

WITH_CLIENTS(requests_that_hang_do_not_hold_up_the_others_of_their_volume)
{
	(void)together(900);
	CHECK(heavy.fairness.window_bytes > 0);
	disk.hangs_until_ns = rt_now_ns(rt) + 60 * NS_PER_S;
	group_add(&running, 64);
	for (unsigned i = 0; i < 64; i++)
		fiber_spawn(rt, "hung", hung_run, &heavy);
	fiber_sleep(NS_PER_MS);
	const uint64_t begin_ns = rt_now_ns(rt);
	for (unsigned i = 0; i < 1000; i++)
		request_run(&heavy, SMALL);
	CHECK(rt_now_ns(rt) - begin_ns < NS_PER_S);
	group_wait(&running);
}

WITH_CLIENTS(a_signal_goes_no_further_than_to_the_users_of_a_volumes_replicas)
{
	fairness_signal(FAIRNESS_BY_REPLY);
	CHECK(fairness_is_signalled(FAIRNESS_BY_REPLY) && !fairness_is_signalled(FAIRNESS_BY_REQUEST));
	fairness_signal(FAIRNESS_BY_REQUEST);
	CHECK(fairness_is_signalled(FAIRNESS_BY_REQUEST) && !fairness_is_signalled(FAIRNESS_OWN));
	fiber_sleep(10 * NS_PER_MS);
	CHECK(!fairness_is_signalled(FAIRNESS_BY_REPLY));
}
