/* pool_upkeep_test.c: what defragmenting achieves and costs. `oxbow-sim` crashes it. */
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

static const struct uuid volume_id = {{1}};

static struct world {
	struct sim_disk *disk;
	struct pool *pool;
	struct vol *vol;
	void (*story)(void);
	uint32_t versions[BLOCKS];
	bool is_over;
} w;
static _Alignas(4096) uint64_t data[16][POOL_BLOCK_BYTES / 8];

static void pool_start(void)
{
	struct rt_disk *disk;
	CHECK_OK(rt_disk_open(rt_current(), DISK, 0, 0, &disk));
	CHECK_OK(pool_format(disk, &(struct pool_format_spec){.id = {{9}}, .name = "p"}, false));
	CHECK_OK(pool_open(disk, NULL, &w.pool));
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

static void story_run(void (*story)(void))
{
	struct sim *sim = sim_new(7);
	struct sim_node *node = sim_node_new(sim, "a");
	w = (struct world){.disk = sim_disk_new(node, DISK, DISK_BYTES, 512), .story = story};
	sim_node_start(node);
	fiber_spawn_big(sim_node_rt(node), "story", story_main, NULL);
	CHECK_EQ(sim_run(sim, &w.is_over, 600 * MINUTE_NS), SIM_DONE);
	sim_node_stop(node);
	sim_free(sim);
}

static uint64_t written_bytes(void)
{
	return sim_disk_counts(w.disk)->written_bytes;
}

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
	story_run(aged_and_restarted);
}

static void written_every_minute(void)
{
	clusters_scatter(256);
	for (uint64_t minute = 0; minute < 10; minute++) {
		for (uint64_t cluster = 0; cluster < 256; cluster++)
			blocks_write(cluster * 16, 1);
		fiber_sleep(MINUTE_NS);
	}
	CHECK_EQ(pool_defragment_stats(w.pool).copied_bytes, 0);
	fiber_sleep(6 * MINUTE_NS);
	CHECK(all_verify() < CLUSTERS + 32);
}

TEST(data_is_defragmented_only_once_it_has_rested)
{
	story_run(written_every_minute);
}

static void one_block_of_each_cluster_written(void)
{
	for (uint64_t cluster = 0; cluster < 256; cluster++)
		blocks_write(cluster * 16 + 5, 1);
	fiber_sleep(7 * MINUTE_NS);
	CHECK_EQ(pool_defragment_stats(w.pool).copied_bytes, 0);
	CHECK_OK(pool_defragment(w.pool));
	CHECK_EQ(pool_defragment_stats(w.pool).copied_bytes, 256 * BLOCK);
	CHECK_EQ(all_verify(), CLUSTERS);
}

TEST(a_stray_block_is_left_alone_and_on_request_goes_home_without_a_copy_of_its_cluster)
{
	story_run(one_block_of_each_cluster_written);
}
