/* pool_cow_cost_test.c: what commits, snapshots, merges, full clones and trims cost, counted at the disk. */
#include "rt/pacer.h"
#include "sim/pool/pool_cow_test.h"

/* ---- commits ---- */

static void commit_takes_one_flush(uint64_t block, bool has_fua)
{
	fiber_sleep(30 * NS_PER_S);
	const uint64_t before = counts().flushes;
	CHECK_OK(blocks_write(block, 1, has_fua ? VOL_FUA : 0));
	CHECK_OK(has_fua ? 0 : vol_flush(w.vol));
	CHECK_EQ(counts().flushes - before, 1);
	fiber_sleep(30 * NS_PER_S);
	CHECK_EQ(counts().flushes - before, 2); /* the mark's */
}

static void lone_commits(void)
{
	for (unsigned has_fua = 0; has_fua < 2; has_fua++) {
		commit_takes_one_flush(has_fua * MIB_BLOCKS, has_fua);
		commit_takes_one_flush(has_fua * MIB_BLOCKS, has_fua);
		snapshot_take(has_fua);
		commit_takes_one_flush(has_fua * MIB_BLOCKS, has_fua);
	}
}

TEST(a_commit_waits_for_one_flush_in_thin_space_at_a_rested_place_and_after_a_snapshot)
{
	tell(lone_commits, DEVICE, 64 * MiB);
	tell(lone_commits, SPARSE_FILE, 64 * MiB);
}

static void steady_commits(void)
{
	for (uint64_t pause_ms = 0; pause_ms <= 100; pause_ms += 50) {
		const uint64_t before = counts().flushes - stats().checkpoints;
		for (unsigned i = 0; i < 200; i++) {
			CHECK_OK(blocks_write(below(64), 1, VOL_FUA));
			fiber_sleep(pause_ms * NS_PER_MS);
		}
		CHECK(counts().flushes - stats().checkpoints - before <= 201);
	}
}

TEST(the_marks_of_commits_that_follow_each_other_take_no_flush)
{
	tell(steady_commits, DEVICE, 64 * MiB);
}

static void scattered_commits(void)
{
	const uint64_t commits = 3000;
	fill(128 * MIB_BLOCKS, MIB_BLOCKS);
	checkpoints_write();
	const uint64_t before = holes_counts(w.pool)->blocks;
	for (unsigned i = 0; i < commits; i++)
		CHECK_OK(blocks_write(below(w.blocks), 1, VOL_FUA));
	CHECK(holes_counts(w.pool)->blocks - before < commits / 4);
}

TEST(small_overwrites_in_a_file_reuse_holes_instead_of_writing_zeroes_for_new_ones)
{
	tell(scattered_commits, SPARSE_FILE, 512 * MiB);
}

static void commits_beside_checkpoints(void)
{
	fill(128 * MIB_BLOCKS, MIB_BLOCKS);
	checkpoints_write();
	for (const uint64_t end = stats().checkpoints + 3; stats().checkpoints < end;) {
		const uint64_t before = counts().written_bytes;
		CHECK_OK(blocks_write(below(w.blocks), 1, VOL_FUA));
		CHECK(counts().written_bytes - before <= 2 * POOL_CLUSTER_BYTES);
	}
}

TEST(no_commit_meets_more_than_a_small_part_of_a_checkpoint)
{
	tell(commits_beside_checkpoints, DEVICE, 512 * MiB);
}

static void committer_main(void *number)
{
	CHECK_OK(blocks_write((uintptr_t)number * MIB_BLOCKS, 1, VOL_FUA));
	group_done(&w.clients);
}

static void bursts_of_commits(void)
{
	const unsigned bursts = 100;
	sim_disk_faults(w.disk)->latency_min_ns = 50 * NS_PER_US;
	sim_disk_faults(w.disk)->latency_max_ns = NS_PER_MS;
	sim_disk_faults(w.disk)->flush_ns = 100 * NS_PER_US;
	const uint64_t before = counts().flushes;
	for (unsigned burst = 0; burst < bursts; burst++) {
		for (uintptr_t i = 0; i < 16; i++)
			client_start(committer_main, i);
		group_wait(&w.clients);
	}
	CHECK(counts().flushes - before >= bursts && counts().flushes - before <= bursts * 5 / 4);
}

TEST(commits_that_arrive_together_share_a_flush)
{
	tell(bursts_of_commits, DEVICE, 64 * MiB);
}

static uint64_t flushes_of_a_stream(uint64_t flush_ns)
{
	sim_disk_faults(w.disk)->flush_ns = flush_ns;
	uint64_t before = 0;
	for (unsigned mib = 0; mib < 512; mib++, fiber_sleep(20 * NS_PER_MS)) {
		before = mib == 256 ? counts().flushes : before;
		fill(w.blocks + MIB_BLOCKS, MIB_BLOCKS);
	}
	return counts().flushes - before;
}

static void streams(void)
{
	const uint64_t slow = flushes_of_a_stream(100 * NS_PER_MS), fast = flushes_of_a_stream(NS_PER_MS);
	printf("   256 MiB take %llu slow flushes, or %llu fast ones\n", (unsigned long long)slow,
	       (unsigned long long)fast);
	CHECK(slow >= 24 && slow <= 48 && fast <= 16);
}

TEST(cached_writes_are_flushed_in_smaller_portions_while_that_is_slow)
{
	tell(streams, DEVICE, 2 * GiB);
}

/* ---- snapshots ---- */

#define SNAPSHOTS 24u

static void day_of_snapshots(void)
{
	const uint64_t changed = 200; /* blocks, each in a cluster of its own */
	fill(32 * MIB_BLOCKS, MIB_BLOCKS);
	checkpoints_write();
	const uint64_t free_bytes = stats().free_bytes;
	for (unsigned s = 0; s < SNAPSHOTS; s++) {
		snapshot_take(s);
		for (uint64_t i = 0; i < changed; i++)
			CHECK_OK(blocks_write(i * (w.blocks / changed) + below(COW_BLOCKS), 1, 0));
	}
	checkpoints_write();
	const uint64_t percent = (free_bytes - stats().free_bytes) * 100 / (SNAPSHOTS * changed * BLOCK);
	printf("   snapshots take %llu %% of what changed\n", (unsigned long long)percent);
	CHECK(percent >= 100 && percent <= 120);
	all_is_right();
}

TEST(snapshots_take_at_most_a_fifth_more_than_what_changed)
{
	tell(day_of_snapshots, DEVICE, 128 * MiB);
}

/* ---- costs at two sizes ---- */

static uint64_t size_blocks, cost_bytes;

/* With the checkpoint that stores it. */
static void cost_note(struct sim_disk_counts before)
{
	CHECK_OK(pool_jobs_wait(w.pool));
	CHECK_OK(pool_checkpoint(w.pool));
	cost_bytes = counts().read_bytes + counts().written_bytes - before.read_bytes - before.written_bytes;
}

static void full_snapshot_and_few_changes(void)
{
	fill(size_blocks, MIB_BLOCKS);
	snapshot_take(0);
	for (uint64_t i = 0; i < 4; i++)
		CHECK_OK(blocks_write(i * w.blocks / 4, 1, 0));
}

/* The larger volume has 40 more leaves. */
static void costs_the_same_at_two_sizes(void (*story)(void))
{
	uint64_t small_bytes = 0;
	for (size_blocks = 16 * MIB_BLOCKS; size_blocks <= 128 * MIB_BLOCKS; size_blocks *= 8) {
		world_begin(DEVICE, 256 * MiB);
		live(full_snapshot_and_few_changes, CLOSE);
		live(story, CLOSE);
		world_end();
		printf("   %llu KiB for %llu MiB\n", (unsigned long long)(cost_bytes / KiB),
		       (unsigned long long)(size_blocks / MIB_BLOCKS));
		small_bytes = small_bytes ?: cost_bytes;
	}
	CHECK(cost_bytes <= small_bytes + 6 * BLOCK && small_bytes <= 48 * BLOCK);
}

static void oldest_delete(void)
{
	const struct sim_disk_counts before = counts();
	CHECK_OK(snapshot_delete(w.pool, ID(SNAPSHOT)));
	cost_note(before);
	CHECK_EQ(stats().data_bytes, w.blocks * BLOCK);
	all_is_right();
}

TEST(deleting_the_oldest_snapshot_costs_what_changed_after_it)
{
	costs_the_same_at_two_sizes(oldest_delete);
}

static void all_trim(void)
{
	const struct sim_disk_counts before = counts();
	blocks_trim(0, w.blocks);
	CHECK_OK(vol_trim(w.vol, 0, 2 * TiB));
	cost_note(before);
	all_is_right();
}

TEST(a_trim_over_a_snapshot_or_over_nothing_costs_by_extent)
{
	costs_the_same_at_two_sizes(all_trim);
}

/* ---- full clones ---- */

#define ROUND_NS       NS_PER_MS
#define CLONE_CLUSTERS 256u

/* Returns what the jobs came to, and for how many rounds they waited: each request takes one, however many are under way. */
static int clone_fully(uint64_t *rounds)
{
	struct sim_disk_faults *faults = sim_disk_faults(w.disk);
	const uint64_t began_ns = rt_now_ns(rt_current());
	faults->latency_min_ns = faults->latency_max_ns = ROUND_NS;
	CHECK_OK(volume_clone(w.pool, &(struct volume_spec){*ID(OTHER), "c"}, ID(SNAPSHOT), true));
	const int err = pool_jobs_wait(w.pool);
	*rounds = (rt_now_ns(rt_current()) - began_ns) / ROUND_NS;
	vol_close(w.vol);
	CHECK_OK(vol_open(w.pool, ID(OTHER), &w.vol));
	return err;
}

static void template_make(void)
{
	fill(CLONE_CLUSTERS * COW_BLOCKS, MIB_BLOCKS);
	snapshot_take(0);
	checkpoints_write();
}

static void clone_of_an_idle_pool(void)
{
	uint64_t rounds;
	template_make();
	CHECK_OK(clone_fully(&rounds));
	CHECK(rounds < CLONE_CLUSTERS / 4);
	CHECK(!w.vol->volume->head->parent);
	all_is_right();
}

TEST(a_full_clone_copies_many_clusters_in_a_round)
{
	tell(clone_of_an_idle_pool, DEVICE, 128 * MiB);
}

static void clone_beside_clients(void)
{
	template_make();
	pacer_rest(PACER_REST_MAX_NS);
	const uint64_t before = counts().read_bytes;
	sim_disk_faults(w.disk)->latency_min_ns = sim_disk_faults(w.disk)->latency_max_ns = ROUND_NS;
	CHECK_OK(volume_clone(w.pool, &(struct volume_spec){*ID(OTHER), "c"}, ID(SNAPSHOT), true));
	fiber_sleep(100 * ROUND_NS);
	CHECK(counts().read_bytes > before && counts().read_bytes - before <= 51 * POOL_CLUSTER_BYTES);
	CHECK_OK(pool_jobs_wait(w.pool));
}

TEST(beside_clients_a_full_clone_copies_one_cluster_at_a_time)
{
	tell(clone_beside_clients, DEVICE, 128 * MiB);
}

static void clone_with_an_unreadable_block(void)
{
	uint64_t rounds;
	template_make();
	sim_disk_make_unreadable(w.disk, place_of(100 * COW_BLOCKS), BLOCK);
	CHECK_ERR(clone_fully(&rounds), OXE_IO);
	CHECK(w.vol->volume->head->parent);
	CHECK_EQ(w.vol->volume->head->block_count, w.blocks - 1);
	for (uint64_t block = 0; block < w.blocks; block++)
		CHECK_EQ(block_read(block), block == 100 * COW_BLOCKS ? OXE_IO : 0);
}

TEST(an_unreadable_block_among_many_copies_stays_shared_and_the_others_are_copied)
{
	tell(clone_with_an_unreadable_block, DEVICE, 128 * MiB);
}

static void clone_that_does_not_fit(void)
{
	uint64_t rounds;
	fill(40 * MIB_BLOCKS, MIB_BLOCKS);
	snapshot_take(0);
	CHECK_ERR(clone_fully(&rounds), OXE_NOSPC);
	const struct pool_stats s = stats();
	CHECK(!pool_space_is_full(s.total_bytes, s.free_bytes + 2 * POOL_CLUSTER_BYTES, s.reserve_bytes));
	all_is_right();
}

TEST(a_full_clone_leaves_the_last_of_a_pools_space_to_clients)
{
	for (uint64_t more = 0; more < 4; more++)
		tell(clone_that_does_not_fit, DEVICE, 64 * MiB + more * 512 * KiB);
}
