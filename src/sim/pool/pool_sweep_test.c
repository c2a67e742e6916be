/*
 * pool_sweep_test.c: what hung under a damaged page is free again when nobody needs it (data/store/sweep.c).
 *
 *     old    a snapshot and the head above it, in two parts of the volume
 *     other  a volume that is written to all the time
 *
 * One map page of `old` is damaged, and `old` deleted. All its clusters come back, and `other` is written where they were. Then the same, killed at
 * every write of the disk, with the newest superblock whole or lost: the pool opens, `other` has what it had, and in the end nothing is
 * marked that is nobody's.
 *
 * As long as somebody needs what is under the damaged page it stays, and the disk is left alone: nothing is tried again and again.
 */
#include "sim/machine.h"
#include "sim/pool/pool_mutants.h"
#include "sim/pool/pool_story_test.h"

#define FAR	    1000u /* clusters, under another map page */
#define OTHERS	    300u  /* and another, */
#define FILL	    1300u /* and others */
#define BELOW_COUNT 2u
#define ABOVE_COUNT 40u /* more than are in the reserve, which is used first */
#define OTHER_COUNT 8u
#define ROOM	    4u
#define LATER_COUNT (BELOW_COUNT + ABOVE_COUNT + ROOM - 2) /* all that there is in the end */
#define MOMENTS_MAX 400u
/* Of a cluster. So much fills the pool as fast as whole clusters would, and leaves holes. */
#define WRITTEN_BYTES (POOL_CLUSTER_BYTES - POOL_BLOCK_BYTES)

static const struct uuid old_id = {{0x0b, 0x10, 1, 0, 0, 0, 0x40, 0, 0x80}};
static const struct uuid other_id = {{0x0b, 0x10, 2, 0, 0, 0, 0x40, 0, 0x80}};
static const struct uuid snapshot_id = {{0x0b, 0x10, 4, 0, 0, 0, 0x40, 0, 0x80}};

enum { OLD = 1, NEW, LATER };
enum { BELOW = 2, ABOVE }; /* the numbers of the layers of `old` */

struct life {
	struct machine m;
	struct sim_disk *disk;
	struct pool *pool;
	struct sim_frozen *moments[MOMENTS_MAX];
	unsigned moment_count, writer_count, harm;
	uint64_t other_bytes;
	struct rt_group writers;
};

static void clusters_write(struct life *l, const struct uuid *id, unsigned first, unsigned count,
			   uint64_t tag)
{
	static _Alignas(POOL_BLOCK_BYTES) uint8_t data[POOL_CLUSTER_BYTES];
	struct vol *vol;
	CHECK_OK(vol_open(l->pool, id, &vol));
	for (uint64_t i = first; i < first + count; i++) {
		value_fill(data, i * CLUSTER_BLOCKS * BLOCK_SECTORS, BLOCK_SECTORS, tag);
		CHECK_OK(vol_write(vol, data, i * POOL_CLUSTER_BYTES, WRITTEN_BYTES, VOL_FUA));
	}
	vol_close(vol);
}

/* A sweep gives full clusters back in another way than blocks. Returns the bytes that it added. */
static uint64_t clusters_complete(struct life *l, unsigned count)
{
	static _Alignas(POOL_BLOCK_BYTES) uint8_t data[POOL_BLOCK_BYTES] = {1};
	struct vol *vol;
	CHECK_OK(vol_open(l->pool, &old_id, &vol));
	for (uint64_t i = 0; i < count; i++)
		CHECK_OK(vol_write(vol, data, i * POOL_CLUSTER_BYTES + WRITTEN_BYTES, sizeof(data), VOL_FUA));
	vol_close(vol);
	return count * sizeof(data);
}

static struct pool_stats stats_of(const struct life *l)
{
	struct pool_stats stats;
	pool_stats(l->pool, &stats);
	return stats;
}

/* All but ROOM clusters of the pool, so that what is given back is soon used again. */
static void pool_fill(struct life *l, unsigned first)
{
	for (;; first++) {
		struct pool_stats stats = stats_of(l);
		if (stats.free_bytes <= stats.reserve_bytes + ROOM * POOL_CLUSTER_BYTES)
			return;
		clusters_write(l, &other_id, first, 1, OLD);
	}
}

static void story(void *arg)
{
	struct life *l = arg;
	struct volume_spec spec = {.id = old_id, .size_bytes = 256 * MiB, .name = "old"};
	format();
	CHECK_OK(pool_try_open(&l->pool));
	CHECK_OK(volume_create(l->pool, &spec));
	clusters_write(l, &old_id, FAR, BELOW_COUNT, OLD);
	CHECK_OK(snapshot_create(l->pool, &old_id, &snapshot_id, "s", NULL));
	clusters_write(l, &old_id, 0, ABOVE_COUNT, NEW);
	const uint64_t added_bytes = clusters_complete(l, ABOVE_COUNT / 2);
	spec = (struct volume_spec){.id = other_id, .size_bytes = 256 * MiB, .name = "other"};
	CHECK_OK(volume_create(l->pool, &spec));
	clusters_write(l, &other_id, OTHERS, OTHER_COUNT, OLD);
	pool_fill(l, FILL);
	settle(l->pool);
	l->other_bytes = stats_of(l).data_bytes - (BELOW_COUNT + ABOVE_COUNT) * WRITTEN_BYTES - added_bytes;
	CHECK_OK(pool_close(l->pool));
}

/* What the story left on the disk, with a damaged page. */
static struct life life_begin(unsigned layer)
{
	struct life l;
	l = (struct life){.m = machine_begin(1)};
	l.disk = sim_disk_new(l.m.node, DISK, DISK_BYTES, 4096);
	machine_run(&l.m, story, &l);
	owned_page_damage(l.disk, PAGE_BLOCKS, layer, 0, 0);
	sim_disk_faults(l.disk)->latency_min_ns = 20 * NS_PER_US; /* a checkpoint takes longer than a write */
	sim_disk_faults(l.disk)->latency_max_ns = 200 * NS_PER_US;
	return l;
}

static void life_end(struct life *l)
{
	machine_end(&l->m);
	for (unsigned i = 0; i < l->moment_count; i++)
		sim_frozen_free(l->moments[i]);
}

static uint64_t problem_count(const struct life *l)
{
	struct pool_check_result result;
	CHECK_OK(pool_check(l->pool, NULL, NULL, &result));
	return result.problem_count;
}

/* ---- given back ------------------------------------------------------------------------------------------------------- */

/* One cluster, as soon as there is space again. */
static void writer(void *arg)
{
	struct life *l = arg;
	uint64_t sector = (OTHERS + OTHER_COUNT + l->writer_count++) * CLUSTER_BLOCKS * BLOCK_SECTORS;
	uint8_t *data = aligned_alloc(POOL_BLOCK_BYTES, WRITTEN_BYTES);
	struct vol *vol;
	uint64_t end_ns = rt_now_ns(rt_current()) + NS_PER_S;
	int err;
	value_fill(data, sector, WRITTEN_BYTES / VALUE_BYTES, LATER);
	CHECK_OK(vol_open(l->pool, &other_id, &vol));
	while ((err = vol_write(vol, data, sector * VALUE_BYTES, WRITTEN_BYTES, VOL_FUA)) == OXE_NOSPC &&
	       rt_now_ns(rt_current()) < end_ns)
		fiber_sleep(50 * NS_PER_US);
	CHECK(!err || mutant_active);
	l->other_bytes += err ? 0 : WRITTEN_BYTES;
	vol_close(vol);
	free(data);
	group_done(&l->writers);
}

static void delete_main(void *arg)
{
	struct life *l = arg;
	CHECK_OK(pool_try_open(&l->pool));
	group_init(&l->writers);
	group_add(&l->writers, LATER_COUNT);
	for (unsigned i = 0; i < LATER_COUNT; i++)
		fiber_spawn_big(rt_current(), "writer", writer, l);
	CHECK_OK(volume_delete(l->pool, &old_id));
	CHECK_OK(pool_jobs_wait(l->pool));
	group_wait(&l->writers);
	CHECK_EQ(stats_of(l).data_bytes, l->other_bytes);
	CHECK_EQ(problem_count(l), 0);
	CHECK_OK(pool_close(l->pool));
}

TEST(a_deleted_volume_gives_back_also_what_hung_under_a_page_that_is_lost)
{
	struct life l = life_begin(ABOVE);
	machine_run(&l.m, delete_main, &l);
	life_end(&l);
}

/* The head's map has two levels, and names zeroes, and no cluster. */
static void zeroes_story(void *arg)
{
	struct life *l = arg;
	struct volume_spec spec = {.id = old_id, .size_bytes = 256 * MiB, .name = "old"};
	struct vol *vol;
	format();
	CHECK_OK(pool_try_open(&l->pool));
	CHECK_OK(volume_create(l->pool, &spec));
	clusters_write(l, &old_id, 0, 1, OLD);
	CHECK_OK(snapshot_create(l->pool, &old_id, &snapshot_id, "s", NULL));
	clusters_write(l, &old_id, FAR, 1, NEW);
	CHECK_OK(vol_open(l->pool, &old_id, &vol));
	CHECK_OK(vol_zero(vol, FAR * POOL_CLUSTER_BYTES, POOL_CLUSTER_BYTES, 0));
	for (uint64_t i = 0; i < 300; i++) /* more entries than one leaf takes */
		CHECK_OK(vol_lose(vol, 2 * i * POOL_CLUSTER_BYTES, POOL_BLOCK_BYTES));
	vol_close(vol);
	settle(l->pool);
	CHECK_OK(pool_close(l->pool));
}

static void zeroes_delete_main(void *arg)
{
	struct life *l = arg;
	CHECK_OK(pool_try_open(&l->pool));
	CHECK_OK(volume_delete(l->pool, &old_id));
	CHECK_OK(pool_jobs_wait(l->pool));
	CHECK_EQ(stats_of(l).data_bytes, 0);
	CHECK_EQ(problem_count(l), 0);
	CHECK_OK(pool_close(l->pool));
}

TEST(the_pages_under_a_lost_page_are_given_back_though_they_name_no_cluster)
{
	struct life l;
	l = (struct life){.m = machine_begin(1)};
	l.disk = sim_disk_new(l.m.node, DISK, DISK_BYTES, 4096);
	machine_run(&l.m, zeroes_story, &l);
	page_damage(l.disk, PAGE_BLOCKS, 1, 0);
	machine_run(&l.m, zeroes_delete_main, &l);
	life_end(&l);
}

/* ---- killed at any write ------------------------------------------------------------------------------------------------- */

static void moment_keep(void *ctx, struct sim_disk *disk)
{
	struct life *l = ctx;
	CHECK(l->moment_count < MOMENTS_MAX);
	l->moments[l->moment_count++] = sim_disk_freeze(disk);
}

static void look_main(void *arg)
{
	struct life *l = arg;
	int err = pool_try_open(&l->pool);
	l->harm = err != 0;
	if (err)
		return;
	for (unsigned i = 0; i < OTHER_COUNT; i++)
		l->harm += block_is(l->pool, &other_id, (OTHERS + i) * CLUSTER_BLOCKS, OLD) != IS_RIGHT;
	err = volume_delete(l->pool, &old_id); /* who was not answered asks again */
	CHECK(!err || err == OXE_NOENT);
	err = pool_jobs_wait(l->pool);
	l->harm += err || problem_count(l) > 0;
	CHECK_OK(pool_close(l->pool));
}

static bool does_harm(const struct sim_frozen *frozen, bool newest_is_lost)
{
	struct life l;
	l = (struct life){.m = machine_begin(1)};
	l.disk = sim_disk_fork_kill(l.m.node, DISK, frozen);
	if (newest_is_lost)
		sim_disk_flip_bit(l.disk, newest_super(l.disk) + 40, 1);
	machine_run(&l.m, look_main, &l);
	machine_end(&l.m);
	return l.harm > 0;
}

static void restarted_main(void *arg)
{
	static _Alignas(POOL_BLOCK_BYTES) uint8_t data[POOL_CLUSTER_BYTES];
	struct life *l = arg;
	struct vol *vol;
	int err = 0;
	CHECK_OK(pool_try_open(&l->pool));
	CHECK_OK(vol_open(l->pool, &other_id, &vol));
	for (uint64_t i = 0; !err && i < LATER_COUNT; i++)
		err = vol_write(vol, data, (2 * OTHERS + i) * POOL_CLUSTER_BYTES, WRITTEN_BYTES, VOL_FUA);
	CHECK(!err || err == OXE_NOSPC);
	moment_keep(l, l->disk);
	vol_close(vol);
	CHECK_OK(pool_close(l->pool));
}

/* The pool opens whole and hands out what is free. Then it is killed again, and the newest superblock is lost. */
static bool does_harm_after_a_restart(const struct sim_frozen *frozen)
{
	struct life l;
	l = (struct life){.m = machine_begin(1)};
	l.disk = sim_disk_fork_kill(l.m.node, DISK, frozen);
	machine_run(&l.m, restarted_main, &l);
	machine_end(&l.m);
	const bool harm = does_harm(l.moments[0], true);
	sim_frozen_free(l.moments[0]);
	return harm;
}

TEST(what_was_given_back_is_not_used_after_a_restart_while_the_older_superblock_needs_it)
{
	struct life l = life_begin(ABOVE);
	sim_disk_watch(l.disk, moment_keep, &l);
	machine_run(&l.m, delete_main, &l);
	for (unsigned i = 0; i < l.moment_count; i++)
		CHECK(!does_harm_after_a_restart(l.moments[i]));
	life_end(&l);
}

static unsigned harm_of_kills(unsigned mutant)
{
	unsigned harm = 0;
	mutant_active = mutant;
	struct life l = life_begin(ABOVE);
	sim_disk_watch(l.disk, moment_keep, &l);
	machine_run(&l.m, delete_main, &l);
	for (unsigned i = 0; i < l.moment_count; i++)
		harm += does_harm(l.moments[i], false) + does_harm(l.moments[i], true);
	printf("   %u kills, %u did harm\n", 2 * l.moment_count, harm);
	life_end(&l);
	mutant_active = 0;
	return harm;
}

TEST(killed_at_any_moment_of_that_nothing_is_lost_and_in_the_end_everything_is_given_back)
{
	CHECK_EQ(harm_of_kills(0), 0);
}

TEST(it_is_seen_when_what_was_swept_is_used_before_the_superblocks_know)
{
	CHECK(harm_of_kills(92) > 0);
}

TEST(it_is_seen_when_a_layer_is_removed_that_the_older_superblock_still_counts_clusters_of)
{
	CHECK(harm_of_kills(93) > 0);
}

/* ---- needed still --------------------------------------------------------------------------------------------------------- */

static void needed_main(void *arg)
{
	struct life *l = arg;
	CHECK_OK(pool_try_open(&l->pool));
	CHECK_OK(snapshot_delete(l->pool,
				 &snapshot_id)); /* the head may need what is under its damaged page */
	CHECK_ERR(pool_jobs_wait(l->pool), OXE_CORRUPT);
	settle(l->pool);
	uint64_t reads = sim_disk_counts(l->disk)->reads;
	fiber_sleep(1800 * NS_PER_S);
	CHECK_EQ(sim_disk_counts(l->disk)->reads, reads);
	CHECK_EQ(block_is(l->pool, &old_id, 0, NEW), IS_RIGHT);
	CHECK_EQ(block_is(l->pool, &old_id, FAR * CLUSTER_BLOCKS, OLD), IS_LOST);
	CHECK_OK(volume_delete(l->pool, &old_id));
	CHECK_OK(pool_jobs_wait(l->pool));
	CHECK_EQ(stats_of(l).data_bytes, l->other_bytes);
	CHECK_EQ(problem_count(l), 0);
	CHECK_OK(pool_close(l->pool));
}

TEST(what_somebody_may_need_under_a_page_that_is_lost_stays_and_is_not_tried_again_and_again)
{
	struct life l = life_begin(BELOW);
	machine_run(&l.m, needed_main, &l);
	life_end(&l);
}

/* ---- pages that a checkpoint has freed ---- */

#define LIVES 200u

/* Each life has one checkpoint, as it closes. So what it frees in memory after that reaches no disk. */
static void short_lives_main(void *arg)
{
	struct life *l = arg;
	const struct volume_spec spec = {.id = other_id, .size_bytes = 256 * MiB, .name = "other"};
	uint64_t early_bytes = 0;
	format();
	for (unsigned i = 0; i < LIVES; i++) {
		CHECK_OK(pool_try_open(&l->pool));
		const uint64_t metadata_bytes = stats_of(l).metadata_bytes;
		if (i < LIVES / 10)
			early_bytes = u64_max(early_bytes, metadata_bytes);
		CHECK(metadata_bytes <= early_bytes + POOL_CLUSTER_BYTES);
		if (i == 0)
			CHECK_OK(volume_create(l->pool, &spec));
		block_write(l->pool, &other_id, i, NEW);
		CHECK_OK(pool_close(l->pool));
	}
}

TEST(metadata_does_not_grow_with_each_restart)
{
	struct life l;
	l = (struct life){.m = machine_begin(1)};
	l.disk = sim_disk_new(l.m.node, DISK, DISK_BYTES, 4096);
	machine_run(&l.m, short_lives_main, &l);
	life_end(&l);
}
