/* mirror_window_test.c: calls through a window to a pool that serves one at a time, at a given speed. Times are the simulator's. */
#include "base/test.h"
#include "data/replication/session/mirror_window.h"
#include "sim/sim.h"

#define USERS	40u
#define CALLERS 256u

static struct rig {
	struct rt *rt;
	struct list windows;
	struct window_user users[USERS];
	struct window_call calls[CALLERS];
	uint32_t callers;
	uint64_t bytes_per_s, latency_ns, busy_until_ns;
	uint64_t done_bytes[USERS];
	struct rt_group fibers;
	bool stops, is_done;
} rig;

static void caller_main(void *arg)
{
	struct window_call *call = arg;
	while (!rig.stops && window_enter(call)) {
		uint64_t now_ns = rt_now_ns(rig.rt);
		rig.busy_until_ns =
			u64_max(rig.busy_until_ns, now_ns) + call->cost_bytes * NS_PER_S / rig.bytes_per_s;
		fiber_sleep(rig.busy_until_ns + rig.latency_ns - now_ns);
		rig.done_bytes[call->user - rig.users] += call->cost_bytes;
		window_leave(call, true);
	}
	group_done(&rig.fibers);
}

static void load(uint32_t user, uint32_t depth, uint64_t cost_bytes)
{
	for (uint32_t i = 0; i < depth; i++) {
		struct window_call *call = &rig.calls[rig.callers++];
		*call = (struct window_call){.user = &rig.users[user], .cost_bytes = cost_bytes};
		group_add(&rig.fibers, 1);
		fiber_spawn(rig.rt, "caller", caller_main, call);
	}
}

/* The greatest age that a call of the load reaches in the next half minute. */
static uint64_t worst_age_ns(void)
{
	uint64_t worst_ns = 0;
	for (int sample = 0; sample < 300; sample++) {
		fiber_sleep(100 * NS_PER_MS);
		for (uint32_t i = 0; i < rig.callers; i++)
			worst_ns = u64_max(worst_ns, rt_now_ns(rig.rt) - window_call_since_ns(&rig.calls[i]));
	}
	return worst_ns;
}

static void story_main(void *story)
{
	list_init(&rig.windows);
	group_init(&rig.fibers);
	for (uint32_t i = 0; i < USERS; i++)
		window_user_init(&rig.users[i], &rig.windows, rig.rt, &(struct uuid){{1}});
	((void (*)(void))story)();
	rig.stops = true;
	for (uint32_t i = 0; i < USERS; i++)
		window_cancel(&rig.users[i]);
	group_wait(&rig.fibers);
	for (uint32_t i = 0; i < USERS; i++)
		window_user_fini(&rig.users[i]);
	CHECK(list_empty(&rig.windows));
	rig.is_done = true;
}

static void story_run(void (*story)(void), uint64_t bytes_per_s)
{
	struct sim *sim = sim_new(1);
	rig = (struct rig){.rt = sim_node_start(sim_node_new(sim, "a")), .bytes_per_s = bytes_per_s};
	fiber_spawn(rig.rt, "story", story_main, (void *)story);
	CHECK_EQ(sim_run(sim, &rig.is_done, 3600 * NS_PER_S), SIM_DONE);
	sim_free(sim);
}

#define AT_SPEED(name, bytes_per_s)                                                                          \
	static void name##_story(void);                                                                      \
	TEST(name)                                                                                           \
	{                                                                                                    \
		story_run(name##_story, bytes_per_s);                                                        \
	}                                                                                                    \
	static void name##_story(void)

AT_SPEED(a_fast_pool_far_away_is_kept_busy, 4 * GiB)
{
	rig.latency_ns = 5 * NS_PER_MS;
	load(0, 64, MiB);
	fiber_sleep(NS_PER_S);
	CHECK(rig.done_bytes[0] >= 3 * GiB);
	rig.done_bytes[0] = 0;
	fiber_sleep(3 * NS_PER_S);
	CHECK(rig.done_bytes[0] >= 12 * GiB / 100 * 99);
}

AT_SPEED(many_volumes_share_a_slow_pool_evenly_and_no_call_grows_old, 4 * MiB)
{
	for (uint32_t user = 0; user < USERS; user++)
		load(user, user ? 2 : 128, MiB);
	CHECK(worst_age_ns() < NS_PER_S);
	CHECK(rig.busy_until_ns < rt_now_ns(rig.rt) + 2 * NS_PER_S); /* what another node would wait */
	for (uint32_t user = 0; user < USERS; user++)
		CHECK(rig.done_bytes[user] >= 2 * MiB);
}

AT_SPEED(a_backlog_that_is_in_flight_when_a_pool_slows_down_does_not_grow_old, GiB)
{
	load(0, 64, MiB);
	fiber_sleep(NS_PER_S);
	CHECK(rig.users[0].in_flight_bytes < 24 * MiB);
	rig.bytes_per_s = 4 * MiB;
	CHECK(worst_age_ns() < NS_PER_S);
}

AT_SPEED(calls_grow_old_on_a_pool_that_is_below_the_floor, WINDOW_FLOOR_BYTES_PER_S / 4)
{
	load(0, 128, WINDOW_COST_MIN_BYTES);
	CHECK(worst_age_ns() > 10 * NS_PER_S);
}

AT_SPEED(a_call_that_hangs_among_others_grows_old, 4 * MiB)
{
	struct window_call hung = {.user = &rig.users[1], .cost_bytes = WINDOW_COST_MIN_BYTES};
	load(0, 32, MiB);
	fiber_sleep(NS_PER_S);
	CHECK(window_enter(&hung));
	CHECK(worst_age_ns() < NS_PER_S);
	CHECK(rt_now_ns(rig.rt) - window_call_since_ns(&hung) > 28 * NS_PER_S);
	CHECK_EQ(rig.users[0].in_flight_bytes, MiB);
	window_leave(&hung, false);
}
