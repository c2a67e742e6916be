/* mirror_stall_test.c: replicas on simulated disks that hang or are slow. Times are the simulator's. */
#include "base/liveness.h"
#include "doubles/mirror_double.h"

#include <stdio.h>

#define BLOCK (4 * KiB)

static struct sim_disk_faults *disk(unsigned index)
{
	char path[16];
	snprintf(path, sizeof(path), "/dev/sd%c", 'a' + index);
	return sim_disk_faults(sim_disk_find(mirrored.node, path));
}

/* Each request that it gets from now on takes so long; 0: it is well again. */
static void disk_takes(unsigned index, uint64_t ns)
{
	disk(index)->stall_one_in = ns > 0;
	disk(index)->stall_ns = ns;
}

static struct mirror_copy_status replica(unsigned index)
{
	struct mirror_status s;
	mirror_status(mirrored.mirror, &s);
	return s.copies[index];
}

/* Returns how long it took. The buffer is overwritten and freed at once, which the simulated disk notices if it still has it. */
static uint64_t write_block(int value)
{
	uint8_t *data = aligned_alloc(RT_IO_ALIGN, BLOCK);
	uint64_t begin_ns = rt_now_ns(mirrored.rt);
	memset(data, value, BLOCK);
	CHECK_OK(mirror_write(mirrored.mirror, data, 0, BLOCK, 0));
	memset(data, 0xee, BLOCK);
	free(data);
	return rt_now_ns(mirrored.rt) - begin_ns;
}

static bool is_all(const uint8_t *data, int value)
{
	return data[0] == value && memcmp(data, data + 1, BLOCK - 1) == 0;
}

static bool all_replicas_have(unsigned count, int value)
{
	static _Alignas(RT_IO_ALIGN) uint8_t data[BLOCK];
	bool all = true;
	mirror_double_whole();
	for (unsigned i = 0; i < count; i++) {
		struct vol *vol;
		CHECK_OK(vol_open(mirrored.pools[i], &mirrored.volume, &vol));
		CHECK_OK(vol_read(vol, data, 0, BLOCK));
		vol_close(vol);
		all &= is_all(data, value);
	}
	return all;
}

WITH_COPIES(a_write_that_a_hung_disk_completes_late_overtakes_nothing, 3)
{
	(void)write_block(1);
	disk_takes(0, 30 * NS_PER_S);
	CHECK(write_block(2) < PROGRESS_NS);
	CHECK(replica(0).role == VIEW_ABSENT && replica(0).trouble == MIRROR_TROUBLE_HUNG);
	disk_takes(0, 0); /* it would take a newer write before the old one */
	CHECK(write_block(3) < NS_PER_S);
	fiber_sleep(15 * NS_PER_S);
	CHECK(replica(0).role == VIEW_ABSENT);
	fiber_sleep(15 * NS_PER_S);
	CHECK(all_replicas_have(3, 3));
	CHECK_EQ(replica(0).trouble, MIRROR_TROUBLE_NONE);
}

WITH_COPIES(a_read_that_a_hung_disk_completes_late_does_not_reach_the_callers_buffer, 2)
{
	static _Alignas(RT_IO_ALIGN) uint8_t data[BLOCK];
	(void)write_block(1);
	disk_takes(0, 30 * NS_PER_S);
	uint64_t begin_ns = rt_now_ns(mirrored.rt);
	CHECK_OK(mirror_read(mirrored.mirror, data, 0, BLOCK));
	CHECK(is_all(data, 1) && rt_now_ns(mirrored.rt) - begin_ns < PROGRESS_NS);
	disk_takes(0, 0);
	memset(data, 7, BLOCK);
	fiber_sleep(40 * NS_PER_S);
	CHECK(is_all(data, 7));
}

WITH_COPIES(two_hung_disks_of_three_are_done_without_in_time, 3)
{
	static _Alignas(RT_IO_ALIGN) uint8_t data[BLOCK];
	(void)write_block(1);
	disk_takes(0, 30 * NS_PER_S);
	disk_takes(1, 30 * NS_PER_S); /* a read meets it only when the first is being removed */
	uint64_t begin_ns = rt_now_ns(mirrored.rt);
	CHECK_OK(mirror_read(mirrored.mirror, data, 0, BLOCK));
	CHECK(is_all(data, 1) && rt_now_ns(mirrored.rt) - begin_ns < PROGRESS_NS);
	disk_takes(0, 0);
	disk_takes(1, 0);
	fiber_sleep(40 * NS_PER_S);
	CHECK(all_replicas_have(3, 1));
}

WITH_COPIES(an_engine_closes_while_a_hung_disk_holds_its_request, 2)
{
	(void)write_block(1);
	disk_takes(1, 30 * NS_PER_S);
	(void)write_block(2);
	disk_takes(1, 0);
	uint64_t begin_ns = rt_now_ns(mirrored.rt);
	mirror_double_down(NULL);
	mirror_double_up();
	(void)write_block(3);
	CHECK(rt_now_ns(mirrored.rt) - begin_ns < PROGRESS_NS);
	fiber_sleep(30 * NS_PER_S);
	CHECK(all_replicas_have(2, 3));
}

static void write_two(void *arg)
{
	(void)write_block(2);
	group_done(arg);
}

WITH_COPIES(disks_that_hang_together_are_waited_for_and_named, 2)
{
	struct rt_group writer;
	(void)write_block(1);
	uint64_t epoch = mirrored.view.epoch;
	disk_takes(0, 20 * NS_PER_S);
	disk_takes(1, 20 * NS_PER_S);
	group_init(&writer);
	group_add(&writer, 1);
	fiber_spawn(mirrored.rt, "write", write_two, &writer);
	fiber_sleep(PROGRESS_NS);
	for (unsigned i = 0; i < 2; i++) {
		CHECK(replica(i).trouble == MIRROR_TROUBLE_HUNG && replica(i).blocked_ns > 0);
		disk_takes(i, 0);
	}
	group_wait(&writer);
	CHECK_EQ(mirrored.view.epoch, epoch);
	CHECK(all_replicas_have(2, 2) && !replica(0).trouble);
	fiber_sleep(20 * NS_PER_S); /* the disks still hold what came behind the write */
}

WITH_COPIES(a_stalled_replica_is_used_again_if_the_metastore_is_away, 2)
{
	(void)write_block(1);
	mirrored.views_away = true;
	disk_takes(1, 8 * NS_PER_S);
	struct rt_group writer;
	group_init(&writer);
	group_add(&writer, 1);
	fiber_spawn(mirrored.rt, "write", write_two, &writer);
	fiber_sleep(7 * NS_PER_S);
	disk_takes(1, 0);
	CHECK_EQ(writer.pending, 1); /* V2 */
	group_wait(&writer);
	mirrored.views_away = false;
	CHECK(all_replicas_have(2, 2));
}

WITH_COPIES(a_slow_replica_is_named_and_kept, 3)
{
	disk_takes(2, 200 * NS_PER_MS);
	for (int i = 0; i < 40; i++)
		(void)write_block(i);
	CHECK(replica(2).role == VIEW_MEMBER && replica(2).trouble == MIRROR_TROUBLE_SLOW);
	CHECK(replica(2).took_ns >= 200 * NS_PER_MS && replica(2).fastest_ns < 10 * NS_PER_MS);
	CHECK(!replica(2).blocked_ns && !replica(0).trouble && !replica(1).trouble);
	disk_takes(2, 0);
	for (int i = 0; i < 40; i++)
		(void)write_block(i);
	CHECK(!replica(2).trouble);
}

WITH_COPIES(a_replica_that_keeps_stalling_costs_clients_less_and_less, 2)
{
	uint64_t end_ns = rt_now_ns(mirrored.rt) + 600 * NS_PER_S;
	unsigned pauses = 0;
	disk_takes(1, 6 * NS_PER_S);
	while (rt_now_ns(mirrored.rt) < end_ns) {
		uint64_t took_ns = write_block(1);
		CHECK(took_ns < PROGRESS_NS);
		pauses += took_ns > NS_PER_S;
		fiber_sleep(500 * NS_PER_MS);
	}
	CHECK(pauses >= 3 && pauses <= 10);
	disk_takes(1, 0);
	fiber_sleep(200 * NS_PER_S);
	CHECK(all_replicas_have(2, 1));
}

WITH_COPIES(requests_that_follow_a_stall_at_once_do_not_wait_for_that_replica_again, 3)
{
	(void)write_block(1);
	disk_takes(0, 5500 * NS_PER_MS); /* the write ends just after it has stalled */
	CHECK(write_block(2) > 4 * NS_PER_S);
	disk_takes(0, 0);
	for (unsigned i = 0; i < 100; i++, fiber_sleep(10 * NS_PER_MS))
		CHECK(replica(0).role == VIEW_ABSENT);
	CHECK(all_replicas_have(3, 2));
}
