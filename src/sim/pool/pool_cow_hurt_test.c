/* pool_cow_hurt_test.c: what damage costs: to the latest commits (V19), to copies, and to maps (S9). */
#include "base/log.h"
#include "data/store/cow/cow_recent.h"
#include "data/store/flush.h"
#include "sim/pool/pool_cow_test.h"

static uint64_t victim_bytes; /* on the disk */

static void victim_rot(void)
{
	sim_disk_flip_bit(w.disk, victim_bytes + 2000, 3);
}

/* ---- a commit that rots, and a crash ---- */

static uint64_t age_ns;
static void (*earlier)(void *arg), (*meanwhile)(void *arg);
static unsigned reports;

static void report_count(void *ctx, const struct log_event *event)
{
	(void)ctx;
	reports +=
		strcmp(event->event, "block.reverted") == 0 && event->fields[2].u64 == BLOCK; /* its offset */
}

static void commit_and_age(void)
{
	fill(COW_BLOCKS, COW_BLOCKS);
	fiber_sleep(10 * NS_PER_S);
	if (earlier) {
		client_start(earlier, 0);
		fiber_sleep(100 * NS_PER_MS);
	}
	CHECK_OK(blocks_write(0, 2, VOL_FUA));
	victim_bytes = place_of(1);
	if (meanwhile)
		client_start(meanwhile, 0);
	fiber_sleep(age_ns);
}

static void it_is_an_error_or_reported(void)
{
	w.versions[1] = 1;
	CHECK_OK(block_read(0));
	CHECK_ERR(block_read(1), reports ? 0 : OXE_IO);
}

static bool reverts(uint64_t age_ms, enum ending ending, void (*client)(void *arg))
{
	world_begin(DEVICE, 16 * MiB);
	age_ns = age_ms * NS_PER_MS;
	meanwhile = client;
	live(commit_and_age, ending);
	victim_rot();
	reports = 0;
	log_sink_set(report_count, NULL, LOG_LEVEL_WARN);
	live(it_is_an_error_or_reported, POWER_CUT);
	live(it_is_an_error_or_reported, CLOSE);
	world_end();
	return reports > 0;
}

static void cached_writer_main(void *arg)
{
	(void)arg;
	for (uint64_t i = 0; i < 100; i++) {
		CHECK_OK(blocks_write(COW_BLOCKS + i, 1, 0));
		fiber_sleep(3 * NS_PER_MS);
	}
	group_done(&w.clients);
}

TEST(a_commit_that_rots_at_once_reads_as_the_version_before_and_is_reported)
{
	CHECK(reverts(0, KILL, NULL));
	CHECK(reverts(100, POWER_CUT, NULL));
	CHECK(reverts(100, POWER_CUT, cached_writer_main));
}

TEST(after_200_ms_a_commit_that_rots_is_an_error)
{
	CHECK(!reverts(5, KILL, NULL));
	CHECK(!reverts(200, POWER_CUT, NULL));
	CHECK(!reverts(200, POWER_CUT, cached_writer_main));
}

static void stall_end(void *arg)
{
	(void)arg;
	sim_disk_faults(w.disk)->stall_one_in = 0;
}

static void stalled_writer_main(void *arg)
{
	fiber_sleep(50 * NS_PER_MS);
	sim_disk_faults(w.disk)->stall_ns = 10 * NS_PER_S;
	sim_disk_faults(w.disk)->stall_one_in = 1;
	fiber_spawn(rt_current(), "stall", stall_end, arg);
	CHECK_OK(blocks_write(COW_BLOCKS, 1, 0));
	group_done(&w.clients);
}

static void settler_asker_main(void *arg)
{
	client_start(stalled_writer_main, (uintptr_t)arg);
	fiber_sleep(60 * NS_PER_MS);
	flush_ask(w.pool->flush);
	group_done(&w.clients);
}

static void settling_client_main(void *arg)
{
	client_start(stalled_writer_main, (uintptr_t)arg);
	fiber_sleep(60 * NS_PER_MS);
	CHECK_OK(flush_settle_changes(w.pool->flush));
	group_done(&w.clients);
}

TEST(a_later_write_that_stalls_does_not_hold_up_the_mark_of_a_commit)
{
	CHECK(!reverts(200, POWER_CUT, stalled_writer_main));
	CHECK(!reverts(200, POWER_CUT, settler_asker_main));
	CHECK(!reverts(200, POWER_CUT, settling_client_main));
}

TEST(an_earlier_write_that_stalls_does_not_hold_up_the_mark_of_an_acknowledged_commit)
{
	earlier = stalled_writer_main;
	CHECK(!reverts(200, POWER_CUT, NULL));
	earlier = NULL;
}

/* ---- the defragmenter's copies ---- */

static void defragment(void)
{
	fill(COW_BLOCKS, COW_BLOCKS);
	for (uint64_t block = 0; block < COW_BLOCKS; block += 2)
		CHECK_OK(blocks_write(block, 1, 0));
	fiber_sleep(10 * NS_PER_S);
	const uint64_t before_bytes = place_of(0);
	CHECK_OK(pool_defragment(w.pool));
	CHECK_OK(blocks_write(COW_BLOCKS, 1, 0)); /* its record takes the copy's along */
	victim_bytes = place_of(0);
	CHECK(victim_bytes != before_bytes);
}

TEST(a_copy_that_recovery_cannot_read_does_not_replace_its_source)
{
	world_begin(DEVICE, 16 * MiB);
	live(defragment, KILL);
	sim_disk_make_unreadable(w.disk, victim_bytes, BLOCK);
	live(all_is_right, CLOSE);
	world_end();
}

/* ---- free space ---- */

static void store_holes(void)
{
	fill(1, 1);
	checkpoints_write();
	victim_bytes = page_peek(holes_tree(w.pool), 0, 0, NULL)->address * BLOCK;
}

static void writes_go_on(void)
{
	CHECK_OK(blocks_write(0, 1, 0));
	all_is_right();
}

TEST(a_small_pool_whose_only_leaf_of_holes_has_rotted_can_be_written)
{
	world_begin(DEVICE, 16 * MiB);
	live(store_holes, CLOSE);
	victim_rot();
	live(writes_go_on, CLOSE);
	world_end();
}

/* ---- recent lists ---- */

static uint64_t list_leaf;

static void store_list(void)
{
	CHECK_OK(vol_recent_begin(w.vol, NULL, 0, RECENT_SHIFT_MIN));
	CHECK_OK(vol_recent_add(w.vol, 0, BLOCK, 0, &(bool){false}));
	CHECK_OK(vol_recent_keep(w.vol, ID(SNAPSHOT)));
	snapshot_take(0);
	checkpoints_write();
	victim_bytes = page_peek(&w.vol->volume->notes, 0, list_leaf, NULL)->address * BLOCK;
}

static void list_goes_on(void)
{
	struct recent_list list;
	uint64_t listed_bytes = 0;
	CHECK_OK(vol_recent_read(w.vol, NULL, &list));
	for (size_t i = 0; i < list.count; i++)
		listed_bytes += recent_len_bytes(&list.entries[i]);
	free(list.entries);
	CHECK_EQ(listed_bytes, list_leaf == RECENT_KEPT_LEAF ? BLOCK : vol_info(w.vol)->size_bytes);
	CHECK_OK(vol_recent_add(w.vol, BLOCK, BLOCK, 0, &(bool){false}));
	CHECK_OK(vol_recent_prune(w.vol));
	all_is_right();
}

TEST(a_page_of_a_recent_list_that_has_rotted_or_cannot_be_read_costs_only_a_longer_resync)
{
	static const uint64_t leaves[] = {RECENT_HEADER_LEAF, RECENT_RING_LEAF, RECENT_KEPT_LEAF};
	for (size_t i = 0; i < 2 * ARRAY_COUNT(leaves); i++) {
		list_leaf = leaves[i % ARRAY_COUNT(leaves)];
		world_begin(DEVICE, 16 * MiB);
		live(store_list, CLOSE);
		if (i < ARRAY_COUNT(leaves))
			victim_rot();
		else
			sim_disk_make_unreadable(w.disk, victim_bytes, BLOCK);
		live(list_goes_on, CLOSE);
		world_end();
	}
}

/* ---- the reach of a damaged map page ---- */

#define LEAF_BLOCKS  ((uint64_t)LEAF_CLUSTERS * COW_BLOCKS)
#define INNER_BLOCKS (PAGE_FANOUT * LEAF_BLOCKS)

static uint64_t reach; /* the first block after it */

static void store_leaves(void)
{
	struct tree *map = w.vol->volume->head->blocks;
	fill(8 * MIB_BLOCKS, MIB_BLOCKS);
	checkpoints_write();
	victim_bytes = page_peek(map, 0, 0, NULL)->address * BLOCK;
	for (reach = LEAF_BLOCKS; !page_peek(map, 0, reach / LEAF_BLOCKS, NULL);)
		reach += LEAF_BLOCKS;
}

static void reach_is_the_same(void)
{
	CHECK_ERR(block_read(reach - 1), OXE_CORRUPT);
	for (uint64_t block = reach; block <= w.blocks; block++)
		CHECK_OK(block_read(block));
}

static void empty_the_later_leaves(void)
{
	blocks_trim(reach, w.blocks);
	reach_is_the_same();
}

static void write_behind_the_damage(void)
{
	reach_is_the_same();
	CHECK_OK(blocks_write(w.blocks, 1, VOL_FUA));
	CHECK_OK(blocks_write(reach, 1, VOL_FUA));
}

TEST(a_damaged_leaf_reaches_no_further_when_the_next_ones_are_gone)
{
	world_begin(DEVICE, 32 * MiB);
	live(store_leaves, CLOSE);
	victim_rot();
	live(empty_the_later_leaves, CLOSE);
	live(write_behind_the_damage, POWER_CUT);
	live(reach_is_the_same, CLOSE);
	victim_rot(); /* the bit is right again, and the leaf has missed no record */
	live(all_is_right, CLOSE);
	world_end();
}

static void trim_across_the_leaf(void)
{
	store_leaves();
	blocks_trim(reach, w.blocks);
	checkpoints_write();
	CHECK_OK(blocks_write(reach, 2 * (uint64_t)COW_BLOCKS, 0));
	blocks_trim(0, reach + COW_BLOCKS);
}

TEST(a_record_that_begins_in_a_damaged_leaf_is_replayed_behind_it)
{
	world_begin(DEVICE, 32 * MiB);
	live(trim_across_the_leaf, KILL);
	victim_rot();
	live(reach_is_the_same, CLOSE);
	live(reach_is_the_same, CLOSE);
	world_end();
}

static void store_two_inner_pages(void)
{
	fill(1, 1);
	CHECK_OK(blocks_write(INNER_BLOCKS + LEAF_BLOCKS / 3, 4 * MIB_BLOCKS, 0));
	checkpoints_write();
	victim_bytes = page_peek(w.vol->volume->head->blocks, 1, 1, NULL)->address * BLOCK;
}

static void write_around_the_second(void)
{
	fill(4 * MIB_BLOCKS, 64);
	CHECK_ERR(block_read(INNER_BLOCKS), OXE_CORRUPT);
	CHECK_OK(block_read(2 * INNER_BLOCKS));
	CHECK_OK(blocks_write(2 * INNER_BLOCKS, 1, 0));
}

TEST(a_damaged_inner_page_stops_no_write_before_or_after_its_range)
{
	world_begin(DEVICE, 32 * MiB);
	live(store_two_inner_pages, CLOSE);
	victim_rot();
	live(write_around_the_second, KILL);
	live(write_around_the_second, CLOSE);
	world_end();
}

/* ---- jobs ---- */

static void flatten_much_that_is_lost(void)
{
	struct vol_extent extent;
	struct vol *clone;
	size_t count;
	CHECK_OK(vol_lose(w.vol, 0, GiB));
	snapshot_take(0);
	const uint64_t before = stats().journal_records_written;
	CHECK_OK(volume_clone(w.pool, &(struct volume_spec){*ID(OTHER), "c"}, ID(SNAPSHOT), true));
	CHECK_OK(pool_jobs_wait(w.pool));
	CHECK(stats().journal_records_written - before < 10);
	CHECK_OK(vol_open(w.pool, ID(OTHER), &clone));
	CHECK_OK(vol_extents(clone, NULL, 0, TiB, &extent, 1, &count));
	CHECK(extent.flags & VOL_EXTENT_LOST && extent.len_bytes == GiB);
	vol_close(clone);
}

TEST(a_flatten_copies_lost_blocks_by_extent)
{
	tell(flatten_much_that_is_lost, DEVICE, 16 * MiB);
}

static void overwrite_half_of_a_snapshot(void)
{
	fill(12 * MIB_BLOCKS, MIB_BLOCKS);
	snapshot_take(0);
	CHECK_OK(blocks_write(0, 1, 0));
	CHECK_OK(blocks_write(w.blocks / 2, w.blocks / 2, 0));
	checkpoints_write();
	victim_bytes = page_peek(w.vol->volume->head->parent->blocks, 0, 0, NULL)->address * BLOCK;
}

static void merge_past_damage(void)
{
	CHECK_OK(snapshot_delete(w.pool, ID(SNAPSHOT)));
	CHECK_ERR(pool_jobs_wait(w.pool), OXE_CORRUPT);
	CHECK(w.vol->volume->head->parent->block_count <= 2 * LEAF_BLOCKS);
	CHECK_OK(block_read(0));
	CHECK_ERR(block_read(1), OXE_CORRUPT);
	CHECK_OK(blocks_write(2, 1, 0));
	blocks_trim(2, 1);
	for (uint64_t block = w.blocks / 3; block < w.blocks + COW_BLOCKS; block++)
		CHECK_OK(block_read(block));
}

TEST(a_merge_leaves_only_the_damaged_leaf_and_the_volume_can_be_written_there)
{
	world_begin(DEVICE, 32 * MiB);
	live(overwrite_half_of_a_snapshot, CLOSE);
	victim_rot();
	live(merge_past_damage, KILL);
	live(merge_past_damage, CLOSE);
	world_end();
}

static void store_a_small_head(void)
{
	store_leaves();
	snapshot_take(0);
	CHECK_OK(blocks_write(w.blocks - 1, 1, 0));
}

static void merge_and_overwrite(void)
{
	CHECK_OK(snapshot_delete(w.pool, ID(SNAPSHOT)));
	CHECK_ERR(pool_jobs_wait(w.pool), OXE_CORRUPT);
	CHECK_OK(blocks_write(0, reach, 0));
	for (uint64_t block = 0; block < w.blocks; block++)
		CHECK_OK(block_read(block));
}

TEST(a_merge_does_not_make_a_damaged_leaf_that_it_has_met_the_heads)
{
	world_begin(DEVICE, 32 * MiB);
	live(store_a_small_head, CLOSE);
	victim_rot();
	live(merge_and_overwrite, CLOSE);
	world_end();
}

/* The other volume's head is on the second page of the catalog. It takes its snapshot's map and frees the blocks, and the volume takes those. */
static void merge_and_reuse(void)
{
	static _Alignas(RT_IO_ALIGN) uint8_t data[MiB];
	struct inner_entry second;
	struct vol *other;
	for (unsigned i = 0; i < CATALOG_PER_PAGE / 2; i++)
		CHECK_OK(volume_create(
			w.pool, &(struct volume_spec){*ID(i ? 100 + i : OTHER), {(char)('a' + i)}, 6 * MiB}));
	CHECK_OK(vol_open(w.pool, ID(OTHER), &other));
	for (uint64_t at = 0; at < 6 * MiB; at += MiB)
		CHECK_OK(vol_write(other, data, at, MiB, 0));
	CHECK_OK(snapshot_create(w.pool, ID(OTHER), ID(SNAPSHOT), "s", NULL));
	checkpoints_write();
	sim_disk_peek(w.disk, &second, sizeof(second),
		      catalog_root(w.pool->catalog).page * BLOCK + PAGE_HEADER_BYTES + sizeof(second));
	victim_bytes = second.page * BLOCK;
	CHECK_OK(snapshot_delete(w.pool, ID(SNAPSHOT)));
	CHECK_OK(pool_jobs_wait(w.pool));
	CHECK_OK(vol_trim(other, 0, 6 * MiB));
	vol_close(other);
	fill(KNOWN_BLOCKS, 64);
}

static void danger_fail(void *ctx, const struct pool_problem *p)
{
	if (p->kind == POOL_PROBLEM_OWNED_TWICE || p->kind == POOL_PROBLEM_UNMARKED)
		problem_fail(ctx, p);
}

static void no_block_has_two_owners(void)
{
	struct pool_check_result result;
	CHECK(stats().catalog_damaged);
	CHECK_OK(pool_check(w.pool, danger_fail, NULL, &result));
	for (uint64_t block = 0; block < w.blocks; block++)
		CHECK_OK(block_read(block));
}

TEST(a_map_that_a_merge_gave_to_a_lost_layer_is_lost_with_it)
{
	world_begin(DEVICE, 16 * MiB);
	live(merge_and_reuse, KILL);
	victim_rot();
	live(no_block_has_two_owners, CLOSE);
	live(no_block_has_two_owners, CLOSE);
	world_end();
}
