/* pool_cow_layout_test.c: what a long read costs in a used pool, and what the defragmenter copies, counted at the disk. */
#include "sim/pool/pool_cow_test.h"

#define VOLUME_BLOCKS (32 * MIB_BLOCKS)
#define PAGE_BLOCKS   2u /* PostgreSQL's */

/* What reading everything takes, a MiB at a time. */
static struct sim_disk_counts scan(void)
{
	uint8_t *data = mem_alloc_aligned(RT_IO_ALIGN, MiB);
	uint64_t seed;
	const struct sim_disk_counts before = counts();
	for (uint64_t block = 0; block < w.blocks; block++) {
		if (block % MIB_BLOCKS == 0)
			CHECK_OK(vol_read_exactly(w.vol, data, block * BLOCK, MiB));
		CHECK(sim_block_seed(data + block % MIB_BLOCKS * BLOCK, &seed) &&
		      seed == (block << 32 | w.versions[block]));
	}
	free(data);
	return (struct sim_disk_counts){.reads = counts().reads - before.reads,
					.read_bytes = counts().read_bytes - before.read_bytes};
}

/* ---- histories of a volume ---- */

static uint64_t share_of_pool(unsigned percent)
{
	return u64_align_down((stats().free_bytes - stats().reserve_bytes) / BLOCK * percent / 100,
			      MIB_BLOCKS);
}

static void fill_in_any_order(uint64_t blocks, uint64_t step)
{
	const uint64_t count = blocks / step;
	uint64_t *order = mem_zalloc(count * sizeof(*order));
	for (uint64_t i = 0; i < count; i++) {
		const uint64_t other = below(i + 1);
		order[i] = order[other];
		order[other] = i;
	}
	for (uint64_t i = 0; i < count; i++)
		CHECK_OK(blocks_write(order[i] * step, step, i % 8 ? 0 : VOL_FUA));
	w.blocks = blocks;
	free(order);
}

static void overwrite(unsigned percent, uint64_t step)
{
	for (uint64_t i = 0; i < w.blocks / step * percent / 100; i++)
		CHECK_OK(blocks_write(below(w.blocks / step) * step, step, i % 8 ? 0 : VOL_FUA));
}

static void blocks_overwritten(void)
{
	/* The next free cluster then begins no zone. */
	CHECK_OK(blocks_write(KNOWN_BLOCKS / 2, 3 * COW_BLOCKS, 0));
	fill(VOLUME_BLOCKS, MIB_BLOCKS);
	overwrite(300, 1);
}

static void pages_overwritten(void)
{
	fill(VOLUME_BLOCKS, MIB_BLOCKS);
	overwrite(300, PAGE_BLOCKS);
}

static void small_first_writes(void)
{
	fill_in_any_order(VOLUME_BLOCKS, 1);
}

static void snapshots_kept(void)
{
	fill(VOLUME_BLOCKS, MIB_BLOCKS);
	for (unsigned s = 0; s < 8; s++) {
		snapshot_take(s);
		overwrite(10, PAGE_BLOCKS);
	}
}

static void snapshots_rotated(void)
{
	fill(VOLUME_BLOCKS, MIB_BLOCKS);
	for (unsigned s = 0; s < 40; s++) {
		snapshot_take(s);
		CHECK_OK(s < 3 ? 0 : snapshot_delete(w.pool, ID(SNAPSHOT + s - 3)));
		CHECK_OK(pool_jobs_wait(w.pool));
		overwrite(10, PAGE_BLOCKS);
	}
}

static void clusters_out_of_order(void)
{
	fill_in_any_order(VOLUME_BLOCKS, COW_BLOCKS);
	overwrite(300, PAGE_BLOCKS);
}

static void full_pool(void)
{
	fill(share_of_pool(97), MIB_BLOCKS);
	overwrite(300, 1);
}

static const struct history {
	const char *name;
	void (*make)(void);
	const char *path;
	uint64_t disk_mib;
	uint64_t requests_max, read_percent_max, copied_percent_max;
} histories[] =
	{
		{"blocks overwritten", blocks_overwritten, DEVICE, 512, 8, 115, 0},
		{"blocks overwritten", blocks_overwritten, SPARSE_FILE, 512, 12, 125, 0},
		{"pages overwritten", pages_overwritten, DEVICE, 512, 12, 125, 0},
		{"pages overwritten", pages_overwritten, SPARSE_FILE, 512, 12, 125, 0},
		{"small first writes", small_first_writes, DEVICE, 512, 32, 115, 100},
		{"small first writes", small_first_writes, SPARSE_FILE, 512, 48, 125, 100},
		{"snapshots kept", snapshots_kept, DEVICE, 512, 32, 160, 0},
		{"snapshots kept", snapshots_kept, SPARSE_FILE, 512, 32, 160, 0},
		{"snapshots rotated", snapshots_rotated, DEVICE, 512, 32, 150, 10},
		{"snapshots rotated", snapshots_rotated, SPARSE_FILE, 512, 32, 150, 30},
		{"clusters out of order", clusters_out_of_order, DEVICE, 512, 32, 125, 0},
		{"a pool 97 % full", full_pool, DEVICE, 96, 32, 135, 0},
},
  *history;

static void read_and_rest(void)
{
	history->make();
	const struct sim_disk_counts cost = scan();
	fiber_sleep(900 * NS_PER_S);
	const uint64_t requests = cost.reads / (w.blocks / MIB_BLOCKS),
		       read_percent = cost.read_bytes * 100 / (w.blocks * BLOCK),
		       copied_percent = w.pool->cow->defrag.copied_bytes * 100 / (w.blocks * BLOCK);
	printf("   %s, %s: a MiB takes %llu requests and %llu %% of its bytes; the defragmenter copies %llu "
	       "%%\n",
	       history->name, history->path, (unsigned long long)requests, (unsigned long long)read_percent,
	       (unsigned long long)copied_percent);
	CHECK(requests <= history->requests_max && read_percent <= history->read_percent_max);
	CHECK(copied_percent <= history->copied_percent_max);
	all_is_right();
}

TEST(a_long_read_in_a_used_pool_takes_few_requests_and_the_defragmenter_mostly_copies_only_first_writes)
{
	for (history = histories; history < histories + ARRAY_COUNT(histories); history++)
		tell(read_and_rest, history->path, history->disk_mib * MiB);
}

static void lone_writes(void)
{
	const uint64_t writes = 1000;
	static _Alignas(RT_IO_ALIGN) uint8_t data[BLOCK] = {1};
	fill(VOLUME_BLOCKS * 8, MIB_BLOCKS);
	for (unsigned round = 0; round < 20; round++) {
		struct vol *vol;
		CHECK_OK(volume_create(w.pool, &(struct volume_spec){*ID(OTHER), "other", writes * MiB}));
		CHECK_OK(vol_open(w.pool, ID(OTHER), &vol));
		const int64_t before =
			holes_counts(w.pool)->blocks - holes_counts(w.pool)->empty_clusters * COW_BLOCKS;
		for (uint64_t i = 0; i < writes; i++)
			CHECK_OK(vol_write(vol, data, i * MiB, BLOCK, 0));
		CHECK(holes_counts(w.pool)->blocks - holes_counts(w.pool)->empty_clusters * COW_BLOCKS <
		      before + COW_BLOCKS);
		vol_close(vol);
		CHECK_OK(volume_delete(w.pool, ID(OTHER)));
		CHECK_OK(pool_jobs_wait(w.pool));
	}
}

TEST(lone_first_writes_share_their_clusters_also_after_volumes_were_deleted)
{
	tell(lone_writes, SPARSE_FILE, GiB);
}

static void gap_is_unreadable(void)
{
	fill(MIB_BLOCKS, MIB_BLOCKS);
	const uint64_t gap_bytes = place_of(8);
	snapshot_take(0);
	for (uint64_t block = 8; block < w.blocks; block += 16)
		CHECK_OK(blocks_write(block, 1, 0));
	CHECK(scan().reads <= 4);
	sim_disk_make_unreadable(w.disk, gap_bytes, BLOCK);
	scan();
}

TEST(a_long_read_spans_the_gaps_in_a_snapshot_and_a_bad_sector_there_does_not_fail_it)
{
	tell(gap_is_unreadable, DEVICE, 64 * MiB);
}

/* ---- the defragmenter ---- */

static uint64_t pieces(void)
{
	uint64_t count = 0;
	for (uint64_t block = 0; block < w.blocks; block++)
		count += block % COW_BLOCKS == 0 || place_of(block) != place_of(block - 1) + BLOCK;
	return count;
}

static void scatter_and_rest(void)
{
	fill_in_any_order(share_of_pool(85), 1);
	CHECK(pieces() > w.blocks * 3 / 4);
	const uint64_t before_bytes = counts().written_bytes;
	fiber_sleep(900 * NS_PER_S);
	const struct sim_disk_counts after = counts();
	printf("   it wrote %llu %% of the data, and left %llu pieces in %llu clusters\n",
	       (unsigned long long)((after.written_bytes - before_bytes) * 100 / (w.blocks * BLOCK)),
	       (unsigned long long)pieces(), (unsigned long long)(w.blocks / COW_BLOCKS));
	CHECK(after.written_bytes - before_bytes <= 2 * w.blocks * BLOCK);
	CHECK(pieces() <= w.blocks / COW_BLOCKS * 5 / 4);
	fiber_sleep(900 * NS_PER_S);
	CHECK_EQ(counts().writes, after.writes);
	all_is_right();
}

TEST(a_scattered_pool_is_defragmented_by_writing_at_most_twice_its_data_and_then_rests)
{
	tell(scatter_and_rest, DEVICE, 48 * MiB);
}
