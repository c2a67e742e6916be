/* pool_upkeep_test.c: what defragmenting and converting achieve and cost. `oxbow-sim` and its `--convert` crash them. */
#include "base/prng.h"
#include "base/test.h"
#include "data/store/pool_checksums.h"
#include "data/store/pool_upkeep.h"
#include "sim/sim.h"

#include <stdio.h>

#define DISK	   "/dev/sda"
#define DISK_BYTES (64 * MiB)
#define BLOCK	   ((uint64_t)POOL_BLOCK_BYTES)
#define BLOCKS	   UINT64_C(13824) /* 54 MiB: 85 % */
#define CLUSTERS   (BLOCKS / 16)
#define MINUTE_NS  (60 * NS_PER_S)

static const struct uuid volume_id = {{1}}, snapshot_id = {{2}};

static struct world {
	struct sim_disk *disk;
	struct pool *pool;
	struct vol *vol;
	uint32_t format;
	void (*story)(void);
	uint32_t versions[BLOCKS];
	bool is_over;
} w;
static _Alignas(4096) uint64_t data[16][POOL_BLOCK_BYTES / 8];

static void pool_start(void)
{
	struct rt_disk *disk;
	CHECK_OK(rt_disk_open(rt_current(), DISK, 0, 0, &disk));
	CHECK_OK(pool_format(disk, &(struct pool_format_spec){.id = {{9}}, .name = "p", .version = w.format},
			     false));
	CHECK_OK(pool_open(disk, NULL, &w.pool));
	CHECK_OK(pool_checksums_enable(w.pool));
	CHECK_OK(volume_create(
		w.pool, &(struct volume_spec){.id = volume_id, .name = "v", .size_bytes = BLOCKS * BLOCK}));
	CHECK_OK(vol_open(w.pool, &volume_id, &w.vol));
}

static void pool_stop(void)
{
	struct pool_check_result result;
	CHECK_OK(pool_check(w.pool, NULL, NULL, &result));
	CHECK_EQ(result.problem_count, 0);
	vol_close(w.vol);
	CHECK_OK(pool_close(w.pool));
}

static void data_make(uint64_t first, uint64_t count)
{
	memset(data, 0, count * BLOCK);
	for (uint64_t i = 0; i < count; i++)
		data[i][0] = hash_u64((first + i) << 32 | w.versions[first + i]);
}

static void blocks_write(uint64_t first, uint64_t count)
{
	for (uint64_t i = 0; i < count; i++)
		w.versions[first + i]++;
	data_make(first, count);
	CHECK_OK(vol_write(w.vol, data, first * BLOCK, count * BLOCK, 0));
}

/* Returns how many requests the disk got. */
static uint64_t all_verify(void)
{
	const uint64_t before = sim_disk_counts(w.disk)->reads;
	for (uint64_t block = 0; block < BLOCKS; block++) {
		if (block % 16 == 0)
			CHECK_OK(vol_read_exactly(w.vol, data, block * BLOCK, sizeof(data)));
		CHECK_EQ(data[block % 16][0], hash_u64(block << 32 | w.versions[block]));
	}
	return sim_disk_counts(w.disk)->reads - before;
}

static void story_main(void *arg)
{
	(void)arg;
	pool_start();
	for (uint64_t block = 0; block < BLOCKS; block += 16)
		blocks_write(block, 16);
	w.story();
	all_verify();
	pool_stop();
	w.is_over = true;
}

static void story_run(uint32_t format, void (*story)(void))
{
	struct sim *sim = sim_new(7);
	struct sim_node *node = sim_node_new(sim, "a");
	w = (struct world){
		.disk = sim_disk_new(node, DISK, DISK_BYTES, 512), .format = format, .story = story};
	sim_node_start(node);
	fiber_spawn_big(sim_node_rt(node), "story", story_main, NULL);
	CHECK_EQ(sim_run(sim, &w.is_over, 600 * MINUTE_NS), SIM_DONE);
	sim_node_stop(node);
	sim_free(sim);
}

static struct pool_upkeep_stats upkeep(void)
{
	struct pool_upkeep_stats stats;
	pool_upkeep_stats(w.pool, &stats);
	return stats;
}

static uint64_t written_bytes(void)
{
	return sim_disk_counts(w.disk)->written_bytes;
}

/* ---- defragmenting ---- */

/* Overwrites would stay together, so these are first writes. */
static void clusters_scatter(uint64_t count)
{
	CHECK_OK(vol_trim(w.vol, 0, count * 16 * BLOCK));
	for (uint64_t i = 0; i < count * 16; i++)
		blocks_write(i % count * 16 + i / count, 1);
}

static void aged_and_restarted(void)
{
	clusters_scatter(CLUSTERS);
	const uint64_t aged_reads = all_verify();
	CHECK(aged_reads > 4 * CLUSTERS);
	pool_stop();
	pool_start();
	const uint64_t before = written_bytes();
	fiber_sleep(10 * MINUTE_NS);
	const uint64_t reads = all_verify(), after = written_bytes();
	printf("a cluster takes %.1f reads, and then %.2f, for writing %.2f times the data\n",
	       (double)aged_reads * 16 / (double)BLOCKS, (double)reads * 16 / (double)BLOCKS,
	       (double)(after - before) / (double)(BLOCKS * BLOCK));
	CHECK(reads < CLUSTERS + CLUSTERS / 4);
	CHECK(after - before < 2 * BLOCKS * BLOCK);
	fiber_sleep(60 * MINUTE_NS);
	CHECK_EQ(written_bytes(), after);
}

TEST(an_aged_pool_is_defragmented_for_less_than_twice_its_data_and_then_left_alone)
{
	story_run(0, aged_and_restarted);
}

static void written_every_minute(void)
{
	clusters_scatter(256);
	for (uint64_t minute = 0; minute < 10; minute++) {
		for (uint64_t cluster = 0; cluster < 256; cluster++)
			blocks_write(cluster * 16, 1);
		fiber_sleep(MINUTE_NS);
	}
	CHECK_EQ(upkeep().defragmented_bytes, 0);
	fiber_sleep(6 * MINUTE_NS);
	CHECK(all_verify() < CLUSTERS + 32);
}

TEST(data_is_defragmented_only_once_it_has_rested)
{
	story_run(0, written_every_minute);
}

static void one_block_of_each_cluster_written(void)
{
	for (uint64_t cluster = 0; cluster < 256; cluster++)
		blocks_write(cluster * 16 + 5, 1);
	fiber_sleep(7 * MINUTE_NS);
	CHECK_EQ(upkeep().defragmented_bytes, 0);
	CHECK_OK(pool_defragment(w.pool));
	CHECK_EQ(upkeep().defragmented_bytes, 256 * BLOCK);
	CHECK_EQ(all_verify(), CLUSTERS);
}

TEST(a_stray_block_is_left_alone_and_on_request_goes_home_without_a_copy_of_its_cluster)
{
	story_run(0, one_block_of_each_cluster_written);
}

/* ---- converting ---- */

static uint64_t data_bytes(void)
{
	struct pool_stats stats;
	pool_stats(w.pool, &stats);
	return stats.data_bytes;
}

static void converted_with_a_snapshot(void)
{
	struct pool_checksum_stats sums;
	CHECK_OK(snapshot_create(w.pool, &volume_id, &snapshot_id, "s", NULL));
	for (uint64_t cluster = 0; cluster < 50; cluster++)
		blocks_write(cluster * 16 + 3, 2);
	CHECK_EQ(data_bytes(), (BLOCKS + 800) * BLOCK);
	const uint64_t before = written_bytes();
	pool_set_background_rate(w.pool, KiB);
	CHECK_OK(pool_convert(w.pool));
	CHECK_EQ(pool_ident(w.pool)->format_version, POOL_FORMAT_COW);
	all_verify();
	CHECK(upkeep().is_converting && upkeep().unconverted_bytes > 0);
	pool_stop();
	pool_start();
	CHECK_OK(pool_jobs_wait(w.pool));
	CHECK(!upkeep().is_converting);
	CHECK_EQ(data_bytes(), (BLOCKS + 100) * BLOCK);
	CHECK(written_bytes() - before < BLOCKS * BLOCK / 50);
	pool_checksum_stats(w.pool, &sums);
	CHECK(sums.is_enabled && sums.is_complete && sums.table_bytes == 0);
	CHECK_OK(pool_convert(w.pool));
}

TEST(a_conversion_moves_no_data_and_frees_what_snapshots_wasted)
{
	story_run(3, converted_with_a_snapshot);
}

static void converted_with_a_damaged_block(void)
{
	uint64_t offset_bytes = 0;
	data_make(77, 1);
	for (uint64_t found = 0; found != data[0][0];
	     sim_disk_peek(w.disk, &found, sizeof(found), offset_bytes))
		offset_bytes += BLOCK;
	CHECK_OK(vol_flush(w.vol));
	sim_disk_flip_bit(w.disk, offset_bytes + 100, 3);
	CHECK_OK(pool_convert(w.pool));
	CHECK_ERR(vol_read(w.vol, data, 77 * BLOCK, BLOCK), OXE_IO);
	CHECK_OK(pool_jobs_wait(w.pool));
	CHECK_ERR(vol_read(w.vol, data, 77 * BLOCK, BLOCK), OXE_IO);
	data_make(77, 2);
	CHECK_ERR(vol_repair(w.vol, data[1], 77 * BLOCK, BLOCK), OXE_DIFFERS);
	CHECK_OK(vol_repair(w.vol, data[0], 77 * BLOCK, BLOCK));
}

TEST(damage_from_before_a_conversion_is_still_found_and_repaired)
{
	story_run(3, converted_with_a_damaged_block);
}

static void converted_when_full(void)
{
	CHECK_OK(snapshot_create(w.pool, &volume_id, &snapshot_id, "s", NULL));
	for (uint64_t cluster = 0; cluster < 100; cluster++)
		blocks_write(cluster * 16, 1);
	CHECK_ERR(pool_convert(w.pool), OXE_NOSPC);
	CHECK(!pool_is_cow(w.pool));
	CHECK_OK(snapshot_delete(w.pool, &snapshot_id));
	CHECK_OK(pool_jobs_wait(w.pool));
	CHECK_OK(pool_convert(w.pool));
}

TEST(a_pool_without_room_for_the_reserves_stays_in_format_3)
{
	story_run(3, converted_when_full);
}
