/* host_reactors_test.c: data reactors on real threads. What is shared here is plain memory, so ThreadSanitizer checks the claims. */
#include "base/test.h"
#include "host/host.h"
#include "rt/reactors.h"

#include <pthread.h>
#include <stdatomic.h>
#include <stdio.h>
#include <unistd.h>

#define DATA_REACTORS 3u

static void (*test_body)(struct rt *control);

static void body_main(void *control)
{
	test_body(control);
	host_rt_stop(control);
}

static void run(void (*body)(struct rt *control))
{
	struct rt *control = host_rt_new(&(struct host_options){.data_reactors = DATA_REACTORS});
	CHECK(control);
	test_body = body;
	fiber_spawn(control, "test", body_main, control);
	host_rt_run(control);
	host_rt_free(control);
}

static struct rt_group workers;

static void worker_done(void)
{
	fiber_move(rt_control(rt_current()));
	group_done(&workers);
}

static void workers_run(struct rt *control, void (*fn)(void *arg))
{
	group_init(&workers);
	group_add(&workers, DATA_REACTORS);
	for (unsigned i = 1; i <= DATA_REACTORS; i++)
		rt_post(rt_reactor(control, i), fn, NULL);
}

static atomic_uint arrived;

/* None of them suspends before all are here, which takes a thread each. */
static void meet(void *arg)
{
	(void)arg;
	arrived++;
	while (arrived < DATA_REACTORS)
		sched_yield();
	worker_done();
}

static void meeting(struct rt *control)
{
	workers_run(control, meet);
	while (arrived < DATA_REACTORS) /* in one turn of the control reactor */
		sched_yield();
	group_wait(&workers);
	CHECK_EQ(arrived, DATA_REACTORS);
}

TEST(all_reactors_run_at_the_same_time)
{
	run(meeting);
}

static struct {
	volatile uint64_t begun, ended;
} steps[RT_REACTORS_MAX];
static atomic_bool is_over;
static atomic_ulong rounds[RT_REACTORS_MAX];

static void step_until_over(void *arg)
{
	(void)arg;
	unsigned index = rt_index(rt_current());
	while (!is_over) {
		steps[index].begun++;
		steps[index].ended++;
		rounds[index]++;
		fiber_yield();
	}
	worker_done();
}

static void watch_steps(struct rt *control)
{
	workers_run(control, step_until_over);
	for (unsigned round = 0; round < 30; round++) {
		unsigned i = round % DATA_REACTORS + 1, other = i % DATA_REACTORS + 1;
		RT_CLAIM(rt_reactor(control, i));
		CHECK(rt_may_change(rt_reactor(control, i)) && !rt_may_change(rt_reactor(control, other)));
		uint64_t before = steps[i].begun, others_before = rounds[other];
		while (rounds[other] == others_before)
			sched_yield();
		CHECK_EQ(steps[i].ended, before);
	}
	for (uint64_t before = rounds[1]; rounds[1] < before + 10;) {
		RT_CLAIM(rt_reactor(control, 1));
		sched_yield();
	}
	is_over = true;
	group_wait(&workers);
}

TEST(a_claim_stops_only_its_reactor_and_claims_in_a_row_do_not_starve_it)
{
	run(watch_steps);
}

#define TRAVELLERS 200u

static unsigned departures[RT_REACTORS_MAX], arrivals[RT_REACTORS_MAX];

static void travel(void *arg)
{
	(void)arg;
	struct rt *home = rt_current(), *away = rt_reactor(home, rt_index(home) % DATA_REACTORS + 1);
	unsigned number = departures[rt_index(home)]++;
	uint64_t left_ns = rt_now_ns(home);
	CHECK(fiber_move(away) == home && rt_current() == away);
	CHECK(rt_may_change(away) && !rt_may_change(home) && !rt_may_change(rt_control(home)));
	CHECK_EQ(arrivals[rt_index(away)]++, number);
	CHECK(rt_now_ns(home) >= left_ns);
	worker_done();
}

static void travels(struct rt *control)
{
	group_init(&workers);
	group_add(&workers, TRAVELLERS);
	for (unsigned i = 0; i < TRAVELLERS; i++)
		rt_post(rt_reactor(control, i % DATA_REACTORS + 1), travel, NULL);
	group_wait(&workers);
}

TEST(fibers_that_move_keep_their_order_and_their_time)
{
	run(travels);
}

static struct waitq rung;

static void ring(struct rt_timer *timer)
{
	(void)timer;
	CHECK_EQ(rt_index(rt_current()), 2);
	waitq_wake_one(&rung);
}

static void alarms(struct rt *control)
{
	struct rt_timer timer;
	timer_init(&timer, ring);
	waitq_init(&rung);
	RT_CLAIM(rt_reactor(control, 2));
	for (unsigned i = 0; i < 20; i++) {
		timer_arm(rt_reactor(control, 2), &timer, rt_now_ns(control) + i * 50 * NS_PER_US);
		if (i % 2)
			waitq_wait(&rung);
		while (timer.heap_index) /* the deadline and the other reactor race for this waiter */
			waitq_wait_until(&rung, timer.deadline_ns);
	}
}

TEST(a_timer_that_the_control_reactor_arms_wakes_a_sleeping_data_reactor_and_that_the_waiter)
{
	run(alarms);
}

static void disk_use(struct rt *control)
{
	char path[] = "/tmp/oxbow-reactors-XXXXXX";
	uint8_t *data = mem_alloc_aligned(RT_IO_ALIGN, RT_IO_ALIGN);
	struct rt_disk *disk;
	close(mkstemp(path));
	unlink(path);
	for (unsigned i = 1; i <= DATA_REACTORS; i++) {
		CHECK_OK(rt_disk_open(control, path, i == 1 ? RT_DISK_CREATE : 0, MiB, &disk));
		CHECK_OK(rt_disk_read(disk, data, RT_IO_ALIGN, 0));
		CHECK_EQ(data[0], i - 1);
		rt_disk_move(disk, rt_reactor(control, i));
		memset(data, (int)i, RT_IO_ALIGN);
		CHECK_OK(rt_disk_write(disk, data, RT_IO_ALIGN, 0, 0));
		fiber_move(rt_disk_reactor(disk));
		CHECK_OK(rt_disk_flush(disk));
		fiber_move(control);
		rt_disk_close(disk);
	}
	unlink(path);
	free(data);
}

TEST(a_disk_is_used_from_its_reactor_and_from_the_control_reactor_and_opens_again_on_another)
{
	run(disk_use);
}
