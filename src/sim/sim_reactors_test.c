/* sim_reactors_test.c: the reactors of a simulated node: the delays and order of their messages, crashes, and misuse. */
#include "base/test.h"
#include "rt/reactors.h"
#include "sim/machine.h"

#include <signal.h>
#include <sys/resource.h>
#include <sys/wait.h>
#include <unistd.h>

#define TRAVELLERS 500u

static struct machine machine_with_reactors(uint64_t seed)
{
	struct machine m = {.sim = sim_new(seed)};
	m.node = sim_node_new(m.sim, "a");
	sim_node_set_reactors(m.node, 2);
	sim_node_start(m.node);
	return m;
}

static struct {
	unsigned left, arrived;
	uint64_t total_ns;
} trips;

static void travel(void *arg)
{
	(void)arg;
	unsigned number = trips.left++;
	uint64_t left_ns = rt_now_ns(rt_current());
	fiber_move(rt_reactor(rt_current(), 2));
	CHECK_EQ(trips.arrived++, number);
	CHECK(rt_now_ns(rt_current()) > left_ns);
	trips.total_ns += rt_now_ns(rt_current()) - left_ns;
}

static void travellers_start(const struct machine *m)
{
	memset(&trips, 0, sizeof(trips));
	for (unsigned i = 0; i < TRAVELLERS; i++)
		fiber_spawn(rt_reactor(sim_node_rt(m->node), 1), "traveller", travel, NULL);
}

static uint64_t travel_ns(uint64_t seed)
{
	struct machine m = machine_with_reactors(seed);
	travellers_start(&m);
	CHECK_EQ(sim_run(m.sim, NULL, NS_PER_S), SIM_DONE);
	CHECK_EQ(trips.arrived, TRAVELLERS);
	machine_end(&m);
	return trips.total_ns;
}

TEST(moves_keep_their_order_and_take_a_time_that_the_seed_chooses)
{
	CHECK_EQ(travel_ns(1), travel_ns(1));
	CHECK(travel_ns(1) != travel_ns(2));
}

TEST(a_fiber_that_is_moving_when_its_node_is_killed_never_arrives)
{
	struct machine m = machine_with_reactors(1);
	travellers_start(&m);
	CHECK_EQ(sim_run(m.sim, NULL, 10 * NS_PER_US), SIM_LATE);
	unsigned arrived = trips.arrived;
	CHECK(arrived > 0 && arrived < TRAVELLERS);
	sim_node_kill(m.node);
	sim_node_start(m.node);
	CHECK_EQ(sim_run(m.sim, NULL, NS_PER_S), SIM_DONE);
	CHECK_EQ(trips.arrived, arrived);
	machine_end(&m);
}

static struct waitq never;

static void wait_for_ever(void *arg)
{
	(void)arg;
	waitq_wait(&never);
}

enum misuse { SPAWN, ARM, WAKE, CLAIM, MISUSES };

static unsigned misuser; /* the index of its reactor */

/* On the second data reactor. */
static void misuse_main(void *arg)
{
	static struct rt_timer timer;
	enum misuse what = *(const enum misuse *)arg;
	struct rt *other = rt_reactor(rt_current(), 2);
	waitq_init(&never);
	rt_post(other, wait_for_ever, NULL);
	fiber_sleep(NS_PER_S);
	fiber_move(rt_reactor(other, misuser));
	if (what == SPAWN)
		fiber_spawn(other, "waiter", wait_for_ever, NULL);
	else if (what == ARM)
		timer_arm(other, &timer, UINT64_MAX);
	else if (what == WAKE)
		waitq_wake_one(&never);
	else if (what == CLAIM)
		rt_claim_begin(other);
	_exit(0);
}

TEST(a_reactor_that_changes_another_without_a_claim_stops_the_process)
{
	for (unsigned i = 0; i < 2 * (MISUSES + 1); i++) {
		enum misuse what = i / 2;
		misuser = i % 2;
		int status;
		pid_t child = fork();
		if (child == 0) {
			setrlimit(RLIMIT_CORE, &(struct rlimit){0, 0});
			close(STDERR_FILENO);
			struct machine m = machine_with_reactors(1);
			machine_run(&m, misuse_main, &what);
		}
		CHECK_EQ(waitpid(child, &status, 0), child);
		CHECK_EQ(WIFSIGNALED(status) && WTERMSIG(status) == SIGABRT,
			 what < CLAIM || (what == CLAIM && misuser));
	}
}
