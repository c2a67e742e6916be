/*
 * pool_large_test.c: what happens only to large pools and volumes, told at their real size.
 *
 * The bitmap of a pool beyond 2 GiB has several leaves, and maps beyond the cache are evicted. Seeds meet this in narrow
 * pools (base/narrow.h); these are the stories that they found. Each is told twice: with its bug planted it must come to a bad end.
 */
#include "sim/machine.h"
#include "sim/pool/pool_mutants.h"
#include "sim/pool/pool_story_test.h"

#define CACHE_PAGES 1024u /* the least there can be */
#define TAG	    1u

static const struct uuid volume_id = {{0x0b, 0x10, 1, 0, 0, 0, 0x40, 0, 0x80}};

struct life {
	struct sim_disk *disk;
	struct pool *pool;
	bool (*story)(struct life *l);
	bool ends_well;
};

static void life_open(struct life *l)
{
	struct rt_disk *disk;
	CHECK_OK(rt_disk_open(rt_current(), DISK, 0, 0, &disk));
	CHECK_OK(pool_open(disk, &(struct pool_options){.cache_bytes = CACHE_PAGES * PAGE_BYTES}, &l->pool));
}

static void life_restart(struct life *l)
{
	CHECK_OK(pool_close(l->pool));
	life_open(l);
}

static void life_main(void *arg)
{
	struct life *l = arg;
	format();
	life_open(l);
	CHECK_OK(volume_create(l->pool,
			       &(struct volume_spec){.id = volume_id, .name = "v", .size_bytes = 64 * GiB}));
	block_write(l->pool, &volume_id, 0, TAG);
	settle(l->pool);
	l->ends_well = l->story(l);
	CHECK_OK(pool_close(l->pool));
}

static bool ends_well(bool (*story)(struct life *l), uint64_t disk_bytes, unsigned mutant)
{
	struct machine m = machine_begin(1);
	struct life l = {.disk = sim_disk_new(m.node, DISK, disk_bytes, 4096), .story = story};
	mutant_active = mutant;
	machine_run(&m, life_main, &l);
	mutant_active = 0;
	machine_end(&m);
	return l.ends_well;
}

static void tell(bool (*story)(struct life *l), uint64_t disk_bytes, unsigned mutant)
{
	CHECK(ends_well(story, disk_bytes, 0));
	CHECK(!ends_well(story, disk_bytes, mutant));
}

static bool is_whole(const struct life *l)
{
	struct pool_check_result result;
	CHECK_OK(pool_check(l->pool, NULL, NULL, &result));
	return result.problem_count == 0;
}

static uint64_t data_bytes(const struct life *l)
{
	struct pool_stats stats;
	pool_stats(l->pool, &stats);
	return stats.data_bytes;
}

/* ---- maps larger than the cache ---------------------------------------------------------------------------------------- */

static void checkpoint_main(void *arg)
{
	const struct life *l = arg;
	CHECK_OK(pool_checkpoint(l->pool));
}

/* Its first writes stay with the disk for a minute. */
static void slow_checkpoint_start(struct life *l)
{
	struct sim_disk_faults *faults = sim_disk_faults(l->disk);
	faults->stall_one_in = 1;
	faults->stall_ns = 60 * NS_PER_S;
	fiber_spawn(rt_current(), "checkpoint", checkpoint_main, l);
	fiber_sleep(NS_PER_MS);
	faults->stall_one_in = 0;
}

static bool reads_beside_a_slow_checkpoint(struct life *l)
{
	struct uuid ids[2 * CACHE_PAGES]; /* of volumes, each with pages of its own */
	for (unsigned i = 0; i < ARRAY_COUNT(ids); i++) {
		char name[16];
		snprintf(name, sizeof(name), "v%u", i);
		ids[i] = (struct uuid){{1, (uint8_t)(i >> 8), (uint8_t)i}};
		volume_make(l->pool, &ids[i], name);
		block_write(l->pool, &ids[i], 0, TAG);
	}
	settle(l->pool);
	block_write(l->pool, &volume_id, 1, TAG);
	slow_checkpoint_start(l);
	for (unsigned i = 0; i < ARRAY_COUNT(ids); i++)
		CHECK_EQ(block_is(l->pool, &ids[i], 0, TAG), IS_RIGHT);
	return block_is(l->pool, &volume_id, 1, TAG) == IS_RIGHT;
}

TEST(a_page_is_not_evicted_before_its_checkpoint_has_written_it)
{
	tell(reads_beside_a_slow_checkpoint, GiB, 95);
}

/* ---- bitmaps of several leaves ----------------------------------------------------------------------------------------- */

static bool grows(struct life *l)
{
	sim_disk_enlarge(l->disk, 8 * GiB);
	CHECK_OK(pool_grow(l->pool));
	life_restart(l);
	return data_bytes(l) == POOL_BLOCK_BYTES;
}

TEST(a_pool_that_has_grown_has_all_its_free_space_after_the_next_start)
{
	tell(grows, GiB, 96);
}

static bool grows_and_is_checked(struct life *l)
{
	CHECK(!grows(l));
	(void)is_whole(l);
	life_restart(l);
	return is_whole(l) && data_bytes(l) == POOL_BLOCK_BYTES;
}

TEST(a_check_gives_back_free_space_that_was_counted_wrong)
{
	CHECK(ends_well(grows_and_is_checked, GiB, 96));
}

static bool bitmap_rots(struct life *l, unsigned level)
{
	CHECK_OK(pool_close(l->pool));
	page_damage(l->disk, PAGE_BITMAP, level, 0);
	life_open(l);
	return is_whole(l);
}

static bool bitmap_leaf_rots(struct life *l)
{
	CHECK(!bitmap_rots(l, 0));
	life_restart(l);
	return is_whole(l) && data_bytes(l) == POOL_BLOCK_BYTES;
}

TEST(a_bitmap_leaf_that_a_check_found_damaged_is_made_anew_by_the_next_start)
{
	tell(bitmap_leaf_rots, 8 * GiB, 97);
}

static bool bitmap_root_rots(struct life *l)
{
	return bitmap_rots(l, 1);
}

TEST(the_leaves_under_a_damaged_bitmap_page_are_not_leaked)
{
	tell(bitmap_root_rots, 8 * GiB, 98);
}

/* ---- a full pool ------------------------------------------------------------------------------------------------------- */

/* Data takes all that it may, and then maps do, until a leaf cannot be split. A trim there must split it too, but it frees a block. */
static bool trims_a_full_pool(struct life *l)
{
	static _Alignas(4096) uint8_t data[POOL_CLUSTER_BYTES];
	const uint64_t step_bytes = 32 * POOL_CLUSTER_BYTES;
	struct vol *vol;
	uint64_t at;
	int err;
	CHECK_OK(vol_open(l->pool, &volume_id, &vol));
	for (at = GiB; at < 13 * GiB; at += step_bytes)
		CHECK_OK(vol_write(vol, data, at, POOL_BLOCK_BYTES, 0));
	for (at = 0; (err = vol_write(vol, data, at, sizeof(data), 0)) == 0;)
		at += sizeof(data);
	CHECK_ERR(err, OXE_NOSPC);
	for (at = GiB + POOL_CLUSTER_BYTES; (err = vol_lose(vol, at, POOL_BLOCK_BYTES)) == 0;)
		at += 2 * POOL_CLUSTER_BYTES;
	CHECK_ERR(err, OXE_NOSPC);
	const uint64_t before_bytes = data_bytes(l);
	err = vol_trim(vol, u64_align_down(at, step_bytes), POOL_BLOCK_BYTES);
	vol_close(vol);
	return !err && data_bytes(l) == before_bytes - POOL_BLOCK_BYTES;
}

TEST(a_trim_gives_space_back_however_full_the_pool_is)
{
	tell(trims_a_full_pool, 64 * MiB, 99);
}
