/*
 * pool_runs_test.c: the defragmenter on a disk that seeks slowly: what it achieves, what it leaves alone, and that it ends.
 * `oxbow-sim` crashes it, and hard_disk_sim_test.c counts the seeks of whole nodes.
 */
#include "sim/mutant.h"
#include "sim/pool/pool_cow_test.h"

#include <stdio.h>

#define VOLUME_BLOCKS (16 * MIB_BLOCKS)
#define PAGE_BLOCKS   2u
#define REST_NS	      (300 * NS_PER_S)

static bool went_well; /* says a story that is also told with a planted bug */

static void slow_world_begin(const char *path, uint64_t disk_bytes)
{
	world_begin(path, disk_bytes);
	w.seeks_slowly = true;
}

static void slow_tell(void (*story)(void), const char *path, uint64_t disk_bytes)
{
	slow_world_begin(path, disk_bytes);
	live(story, CLOSE);
	world_end();
}

static void slow_tell_twice(void (*story)(void), uint64_t disk_bytes, unsigned mutant)
{
	slow_tell(story, DEVICE, disk_bytes);
	CHECK(went_well);
	mutant_active = mutant;
	slow_tell(story, DEVICE, disk_bytes);
	mutant_active = 0;
	CHECK(!went_well);
}

static void overwrite(unsigned percent)
{
	for (uint64_t i = 0; i < w.blocks / PAGE_BLOCKS * percent / 100; i++)
		CHECK_OK(blocks_write(below(w.blocks / PAGE_BLOCKS) * PAGE_BLOCKS, PAGE_BLOCKS,
				      i % 8 ? 0 : VOL_FUA));
}

static uint64_t copied_bytes(void)
{
	return w.pool->cow->defrag.copied_bytes;
}

static uint64_t requests_for(uint64_t mib)
{
	static _Alignas(RT_IO_ALIGN) uint8_t data[MiB];
	CHECK_OK(vol_read_exactly(w.vol, data, mib * MiB, MiB)); /* for its map */
	const uint64_t before = counts().reads;
	CHECK_OK(vol_read_exactly(w.vol, data, mib * MiB, MiB));
	return counts().reads - before;
}

static uint64_t most_requests(void)
{
	uint64_t most = 0;
	for (uint64_t mib = 0; mib < w.blocks / MIB_BLOCKS; mib++)
		most = u64_max(most, requests_for(mib));
	return most;
}

static bool disk_stays_idle(void)
{
	const struct sim_disk_counts before = counts();
	fiber_sleep(2 * REST_NS);
	return counts().writes == before.writes && counts().reads == before.reads;
}

/* ---- what it achieves ---- */

static void overwritten(void)
{
	fill(VOLUME_BLOCKS, MIB_BLOCKS);
	overwrite(200);
}

static void first_written_in_any_order(void)
{
	w.blocks = VOLUME_BLOCKS;
	overwrite(100);
}

/* Less than a cluster in each MiB. */
static void sparsely_written(void)
{
	w.blocks = 8 * VOLUME_BLOCKS;
	overwrite(4);
}

static void merged(void)
{
	fill(VOLUME_BLOCKS, MIB_BLOCKS);
	for (unsigned s = 0; s < 3; s++) {
		snapshot_take(s);
		overwrite(s ? 10 : 200);
		fiber_sleep(s ? REST_NS : 0);
	}
	for (unsigned s = 0; s < 3; s++)
		CHECK_OK(snapshot_delete(w.pool, ID(SNAPSHOT + s)));
	CHECK_OK(pool_jobs_wait(w.pool));
}

static void (*history)(void);

static void rested(void)
{
	history();
	const uint64_t before_bytes = copied_bytes();
	CHECK(most_requests() > 1);
	fiber_sleep(REST_NS);
	CHECK(most_requests() <= 2);
	CHECK(copied_bytes() - before_bytes <= stats().data_bytes);
	const struct hole_counts *holes = holes_counts(w.pool);
	CHECK((uint64_t)(holes->blocks - holes->empty_clusters * COW_BLOCKS) * BLOCK <
	      stats().data_bytes / 3);
	CHECK(disk_stays_idle());
	all_is_right();
}

TEST(rested_data_is_copied_once_and_a_mib_then_takes_two_requests_at_most)
{
	void (*const histories[])(void) = {overwritten, first_written_in_any_order, sparsely_written, merged};
	for (size_t i = 0; i < 2 * ARRAY_COUNT(histories); i++) {
		history = histories[i / 2];
		slow_tell(rested, i % 2 ? SPARSE_FILE : DEVICE, 128 * MiB);
	}
}

static void rested_after_a_start(void)
{
	CHECK(most_requests() > 2);
	fiber_sleep(REST_NS);
	CHECK(most_requests() <= 2);
	all_is_right();
}

static void overwritten_and_flushed(void)
{
	overwritten();
	CHECK_OK(vol_flush(w.vol));
}

static void stays_idle(void)
{
	fiber_sleep(10 * NS_PER_S);
	CHECK(disk_stays_idle());
}

TEST(a_start_finds_what_was_scattered_before_it_and_the_next_start_searches_nothing)
{
	for (enum ending ending = CLOSE; ending <= POWER_CUT; ending++) {
		slow_world_begin(DEVICE, 128 * MiB);
		live(overwritten_and_flushed, ending);
		live(rested_after_a_start, CLOSE);
		live(stays_idle, CLOSE);
		world_end();
	}
}

static void long_gaps(void)
{
	static _Alignas(RT_IO_ALIGN) uint8_t data[2 * POOL_CLUSTER_BYTES];
	for (uint64_t gap_blocks = MIB_BLOCKS / 2; gap_blocks <= 2 * MIB_BLOCKS; gap_blocks *= 4) {
		const uint64_t first = 4 * gap_blocks;
		CHECK_OK(blocks_write(first, COW_BLOCKS, 0));
		CHECK_OK(blocks_write(first + MIB_BLOCKS, gap_blocks, 0));
		CHECK_OK(blocks_write(first + COW_BLOCKS, COW_BLOCKS, 0));
		const uint64_t before = counts().reads;
		CHECK_OK(vol_read_exactly(w.vol, data, first * BLOCK, sizeof(data)));
		CHECK_EQ(counts().reads - before, w.seeks_slowly && gap_blocks < MIB_BLOCKS ? 1 : 2);
	}
}

TEST(a_read_goes_across_a_gap_of_up_to_a_mib_only_on_such_a_disk)
{
	slow_tell(long_gaps, DEVICE, 64 * MiB);
	tell(long_gaps, DEVICE, 64 * MiB);
}

/* Each round scatters a quarter of the runs, so the free space is used up and freed again many times. */
static void long_use(void)
{
	fill(u64_align_down(stats().free_bytes / BLOCK * 80 / 100, MIB_BLOCKS), MIB_BLOCKS);
	for (unsigned round = 0; round < 10; round++) {
		for (uint64_t i = 0; i < w.blocks / MIB_BLOCKS / 4; i++) {
			const uint64_t first = below(w.blocks / MIB_BLOCKS) * MIB_BLOCKS;
			for (unsigned page = 0; page < 8; page++)
				CHECK_OK(blocks_write(first + below(MIB_BLOCKS - 1), PAGE_BLOCKS,
						      page ? 0 : VOL_FUA));
		}
		fiber_sleep(REST_NS);
	}
	CHECK(copied_bytes() > 2 * w.blocks * BLOCK);
	CHECK(most_requests() <= 2);
	all_is_right();
}

TEST(a_pool_that_is_four_fifths_full_keeps_finding_places_for_runs)
{
	slow_tell(long_use, DEVICE, 256 * MiB);
}

/* ---- what it leaves alone ---- */

static void one_mib_changes(void)
{
	fill(4 * VOLUME_BLOCKS, MIB_BLOCKS);
	fiber_sleep(REST_NS);
	CHECK_EQ(copied_bytes(), 0);
	for (unsigned minute = 0; minute < 10; minute++) {
		CHECK_OK(blocks_write(5 * MIB_BLOCKS + 7, 1, VOL_FUA));
		CHECK_OK(blocks_write(5 * MIB_BLOCKS + 99 + minute, 1, VOL_FUA));
		fiber_sleep(60 * NS_PER_S);
	}
	CHECK_EQ(copied_bytes(), 0);
	fiber_sleep(REST_NS);
	CHECK_EQ(copied_bytes(), MiB);
	CHECK_EQ(requests_for(5), 1);
}

TEST(only_a_mib_that_was_scattered_is_copied_and_only_once_it_has_rested)
{
	slow_tell(one_mib_changes, DEVICE, 256 * MiB);
}

static void nearly_full(void)
{
	const uint64_t spared_blocks = 2 * MIB_BLOCKS;
	fill(KNOWN_BLOCKS, MIB_BLOCKS);
	w.blocks = u64_align_down(w.blocks - spared_blocks, MIB_BLOCKS);
	blocks_trim(w.blocks, 2 * spared_blocks);
	CHECK_OK(vol_flush(w.vol));
	fiber_sleep(REST_NS);
	for (uint64_t block = 7; block < VOLUME_BLOCKS; block += MIB_BLOCKS)
		CHECK_OK(blocks_write(block, 1, VOL_FUA));
	fiber_sleep(REST_NS);
	went_well = copied_bytes() == 0;
	CHECK(disk_stays_idle());

	w.blocks -= VOLUME_BLOCKS;
	blocks_trim(w.blocks, VOLUME_BLOCKS);
	fiber_sleep(REST_NS);
	CHECK(copied_bytes() >= VOLUME_BLOCKS * BLOCK && most_requests() <= 2);
	all_is_right();
}

TEST(a_nearly_full_pool_is_left_alone_until_it_has_space_again)
{
	slow_tell_twice(nearly_full, 192 * MiB, RUN_MUTANT_TAKES_LAST_SPACE);
}

static void file_system_fills(void)
{
	overwritten_and_flushed();
	fiber_sleep(10 * NS_PER_S);
	sim_disk_faults(w.disk)->space_bytes = 1;
	fiber_sleep(REST_NS);
	CHECK(copied_bytes() == 0 && counts().refusals <= 1);
	overwrite(50); /* W5 */
	all_is_right();
	sim_disk_faults(w.disk)->space_bytes = 0;
	fill(w.blocks + MIB_BLOCKS, MIB_BLOCKS);
	fiber_sleep(REST_NS);
	CHECK(most_requests() <= 2);
}

TEST(a_full_file_system_stops_it_and_costs_no_overwrite)
{
	slow_tell(file_system_fills, SPARSE_FILE, 128 * MiB);
}

/* Such a block cannot be copied, so its run never becomes one piece. */
static void beside_damage(void)
{
	overwritten_and_flushed();
	const uint64_t rotten_bytes = place_of(100);
	fiber_sleep(NS_PER_S);
	sim_disk_flip_bit(w.disk, rotten_bytes, 0);
	sim_disk_make_unreadable(w.disk, place_of(MIB_BLOCKS + 100), BLOCK);
	fiber_sleep(REST_NS);
	went_well = disk_stays_idle();
	CHECK_EQ(place_of(100), rotten_bytes);
	for (uint64_t block = 0; block < w.blocks; block++)
		CHECK_EQ(block_read(block), block == 100 || block == MIB_BLOCKS + 100 ? OXE_IO : 0);
	CHECK_EQ(requests_for(2), 1);
}

TEST(a_damaged_block_stays_where_it_is_and_is_not_tried_for_ever)
{
	slow_tell_twice(beside_damage, 128 * MiB, RUN_MUTANT_NEVER_ENDS);
}

/* ---- beside clients ---- */

static void copy_hangs(void)
{
	struct sim_disk_faults *faults = sim_disk_faults(w.disk);
	fill(MIB_BLOCKS, MIB_BLOCKS);
	overwrite(100);
	CHECK_OK(vol_flush(w.vol));
	fiber_sleep(60 * NS_PER_S);
	const uint64_t reads = counts().reads;
	faults->stall_one_in = 1;
	faults->stall_ns = 60 * NS_PER_S;
	while (counts().reads == reads)
		fiber_sleep(NS_PER_S);
	faults->stall_one_in = 0;

	const uint64_t began_ns = sim_now_ns(w.m.sim);
	overwrite(20);
	CHECK(sim_now_ns(w.m.sim) - began_ns < NS_PER_S && copied_bytes() == 0);
	fiber_sleep(70 * NS_PER_S);
	CHECK(copied_bytes() > 0 && copied_bytes() < MiB);
	all_is_right();
	fiber_sleep(REST_NS);
	CHECK_EQ(requests_for(0), 1);
}

TEST(a_write_does_not_wait_for_the_copy_of_its_run_and_is_not_undone_by_it)
{
	slow_tell(copy_hangs, DEVICE, 64 * MiB);
}

static uint64_t reads_in_a_second(void)
{
	uint64_t reads = 0;
	for (const uint64_t until_ns = sim_now_ns(w.m.sim) + NS_PER_S; sim_now_ns(w.m.sim) < until_ns;
	     reads++)
		CHECK_OK(block_read(below(w.blocks)));
	return reads;
}

static void client_reads(void)
{
	uint64_t reads = 0, seconds = 0;
	overwritten_and_flushed();
	*sim_disk_faults(w.disk) =
		(struct sim_disk_faults){.bytes_per_s = 180'000'000, .seek_ns = 8 * NS_PER_MS};
	fiber_sleep(60 * NS_PER_S);
	const uint64_t alone = reads_in_a_second();
	while (copied_bytes() < w.blocks * BLOCK) {
		const uint64_t count = reads_in_a_second();
		reads += copied_bytes() ? count : 0;
		seconds += copied_bytes() != 0;
	}
	assert(seconds > 0);
	printf("   %llu reads a second alone, and %llu during %llu s of rewriting\n",
	       (unsigned long long)alone, (unsigned long long)(reads / seconds), (unsigned long long)seconds);
	went_well = reads / seconds >= alone * 85 / 100;
}

TEST(a_client_keeps_most_of_the_disks_time)
{
	slow_tell_twice(client_reads, 128 * MiB, RUN_MUTANT_NEVER_GIVES_WAY);
}
