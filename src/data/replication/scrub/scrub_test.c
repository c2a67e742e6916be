/* scrub_test.c: what a scrub finds, repairs and leaves, and what it costs. */
#include "doubles/mirror_world.h"

MIRROR_TEST(3, of_three_members_the_one_that_differs_is_repaired_from_the_others)
{
	writes(w, 0, 4 * CHUNK, 1);
	copy_changes(w, 1, CHUNK, 9);
	copy_changes(w, 1, CHUNK + BLOCK, 9);
	copy_changes(w, 2, 3 * MiB, 9);
	scrubs(w);
	CHECK_EQ(scrubbed.finding_count, 2);
	CHECK_EQ(scrubbed.findings[0].offset_bytes, CHUNK);
	CHECK_EQ(scrubbed.findings[0].len_bytes, 2 * BLOCK);
	CHECK_EQ(scrubbed.findings[0].pool_count, 1);
	CHECK(uuid_equal(&scrubbed.findings[0].pool_ids[0], &w->places[1].pool_id));
	CHECK(scrubbed.findings[0].is_repaired && scrubbed.findings[1].is_repaired);
	CHECK(copy_reads_as(w, 1, CHUNK, 1) && copy_reads_as(w, 1, CHUNK + BLOCK, 1));
	CHECK(copy_reads_as(w, 2, 3 * MiB, 0));
	scrubs(w);
	CHECK_EQ(scrubbed.differed_bytes, 0);
	CHECK_EQ(scrubbed.runs_done, 2);
}

MIRROR_TEST(2, of_two_members_that_differ_nobody_knows_who_is_right_and_both_are_left_and_named)
{
	writes(w, 0, CHUNK, 1);
	copy_changes(w, 1, 2 * BLOCK, 9);
	scrubs(w);
	CHECK_EQ(scrubbed.finding_count, 1);
	CHECK_EQ(scrubbed.findings[0].offset_bytes, 2 * BLOCK);
	CHECK_EQ(scrubbed.findings[0].pool_count, 2);
	CHECK(!scrubbed.findings[0].is_repaired);
	CHECK_EQ(scrubbed.repaired_bytes, 0);
	CHECK(copy_reads_as(w, 0, 2 * BLOCK, 1) && copy_reads_as(w, 1, 2 * BLOCK, 9));
}

MIRROR_TEST(3, when_three_members_say_three_things_all_are_left)
{
	writes(w, 0, CHUNK, 1);
	copy_changes(w, 1, 0, 8);
	copy_changes(w, 2, 0, 9);
	scrubs(w);
	CHECK_EQ(scrubbed.findings[0].pool_count, 3);
	CHECK(!scrubbed.findings[0].is_repaired);
	CHECK(copy_reads_as(w, 0, 0, 1) && copy_reads_as(w, 1, 0, 8) && copy_reads_as(w, 2, 0, 9));
}

MIRROR_TEST(2, what_one_of_two_members_cannot_read_is_written_again_from_the_other)
{
	writes(w, 0, CHUNK, 1);
	w->places[1].answer[SUMS] = OXE_IO;
	uint64_t before = w->places[1].calls[WRITE];
	scrubs(w);
	CHECK(scrubbed.finding_count > 0 && scrubbed.findings[0].is_repaired);
	CHECK(scrubbed.findings[0].is_unreadable);
	CHECK(uuid_equal(&scrubbed.findings[0].pool_ids[0], &w->places[1].pool_id));
	CHECK(w->places[1].calls[WRITE] > before);
	w->places[1].answer[SUMS] = 0;
	CHECK(copy_reads_as(w, 1, 0, 1));
}

static void chunk_rots_unnoticed(struct world *w, uint32_t index, unsigned layer)
{
	for (uint64_t at = CHUNK; at < 2 * CHUNK; at += BLOCK)
		rots_unnoticed(w, index, layer, at);
}

MIRROR_TEST(3, a_bit_that_rots_in_a_snapshot_of_one_of_three_has_that_copy_filled_anew_from_there)
{
	struct uuid two = an_id(LAYER + 1);
	writes(w, 0, CHUNK, 1);
	snapshot(w, LAYER, "one");
	writes(w, CHUNK, CHUNK, 0xa7);
	snapshot(w, LAYER + 1, "two");
	writes(w, CHUNK, CHUNK, 3);
	snapshot(w, LAYER + 2, "three");
	chunk_rots_unnoticed(w, 2, LAYER + 1);
	CHECK(!copy_snapshot_reads_as(w, 2, LAYER + 1, CHUNK, 0xa7));
	scrubs(w);
	CHECK_EQ(scrubbed.finding_count, 1);
	CHECK(uuid_equal(&scrubbed.findings[0].layer_id, &two));
	waits_for(w, all_are_members);
	CHECK(copy_snapshot_reads_as(w, 2, LAYER, 0, 1));
	CHECK(copy_snapshot_reads_as(w, 2, LAYER + 1, CHUNK, 0xa7));
	CHECK(copy_snapshot_reads_as(w, 2, LAYER + 2, CHUNK, 3));
	CHECK(copy_reads_as(w, 2, CHUNK, 3) && copy_reads_as(w, 2, 0, 1));
	scrubs(w);
	CHECK_EQ(scrubbed.differed_bytes, 0);
}

MIRROR_TEST(2, a_snapshot_is_read_when_each_block_of_it_can_be_read_in_some_member)
{
	uint8_t data[8 * BLOCK];
	struct uuid id = an_id(LAYER);
	writes_two_marked(w);
	snapshot(w, LAYER, "one");
	disk_is_hurt(w, 0, 0xa7, block_is_lost);
	disk_is_hurt(w, 1, 0xa8, block_is_lost);
	CHECK_OK(mirror_layer_read(w->m, &id, data, 0, sizeof(data)));
	CHECK(all_are(data, BLOCK, 0xa7) && all_are(data + 5 * BLOCK, BLOCK, 0xa8));
}

MIRROR_TEST(2, two_members_that_each_cannot_read_another_block_nearby_get_it_from_each_other)
{
	writes_two_marked(w);
	disk_is_hurt(w, 0, 0xa7, block_is_lost);
	disk_is_hurt(w, 1, 0xa8, block_is_lost);
	scrubs(w);
	CHECK_EQ(scrubbed.differed_bytes, 2 * BLOCK);
	CHECK_EQ(scrubbed.repaired_bytes, 2 * BLOCK);
	CHECK(copy_reads_as(w, 0, 0, 0xa7) && copy_reads_as(w, 1, 5 * BLOCK, 0xa8));
	scrubs(w);
	CHECK_EQ(scrubbed.differed_bytes, 0);
}

MIRROR_TEST(2, beside_a_block_that_one_of_two_cannot_read_what_differs_is_left)
{
	writes_two_marked(w);
	copy_changes(w, 1, 2 * BLOCK, 9);
	disk_is_hurt(w, 1, 0xa7, block_is_lost);
	scrubs(w);
	CHECK_EQ(scrubbed.differed_bytes, 2 * BLOCK);
	CHECK_EQ(scrubbed.repaired_bytes, BLOCK);
	CHECK_EQ(scrubbed.findings[1].pool_count, 2);
	CHECK(!scrubbed.findings[1].is_unreadable);
	CHECK(copy_reads_as(w, 1, 0, 0xa7));
	CHECK(copy_reads_as(w, 0, 2 * BLOCK, 1) && copy_reads_as(w, 1, 2 * BLOCK, 9));
}

MIRROR_TEST(2, what_is_unreadable_over_many_windows_is_one_finding)
{
	writes(w, 0, VOLUME_BYTES, 1);
	w->places[1].answer[SUMS] = OXE_IO;
	scrubs(w);
	CHECK_EQ(scrubbed.finding_count, 1);
	CHECK_EQ(scrubbed.findings[0].len_bytes, VOLUME_BYTES);
}

static bool all_is_repaired(struct world *w)
{
	return scrub_is_over(w) && scrubbed.repaired_bytes == scrubbed.differed_bytes;
}

/* Then only a rebuild can mend it. */
static void snapshot_that_takes_no_repair(struct world *w)
{
	snapshot_of_two_marked(w);
	for (struct place *p = w->places; p < w->places + PLACES; p++)
		p->answer[REPAIR] = p->answer[REPLACE] = OXE_NOSPC;
}

static void a_snapshot_that_one_cannot_read(struct world *w)
{
	snapshot_that_takes_no_repair(w);
	disk_is_hurt(w, 1, 0xa7, block_is_lost);
	scrubs(w);
	CHECK_EQ(scrubbed.finding_count, 1);
	CHECK(scrubbed.findings[0].is_unreadable && scrubbed.findings[0].is_repaired);
	CHECK_EQ(scrubbed.differed_bytes, BLOCK);
	CHECK_EQ(scrubbed.repaired_bytes, 0); /* it was put out just then */
	waits_for(w, all_is_repaired);
	CHECK(copy_snapshot_reads_as(w, 1, LAYER, 0, 0xa7) && copy_reads_as(w, 1, 0, 3));
	scrubs(w);
	CHECK_EQ(scrubbed.differed_bytes, 0);
}

MIRROR_TEST(3, a_copy_that_cannot_read_a_snapshot_is_filled_anew_from_there)
{
	a_snapshot_that_one_cannot_read(w);
}

MIRROR_TEST(2, also_one_of_two_that_cannot_read_a_snapshot_is_filled_anew_from_there)
{
	a_snapshot_that_one_cannot_read(w);
}

static bool second_was_rebuilt(struct world *w)
{
	struct mirror_status s;
	mirror_status(w->m, &s);
	return all_are_members(w) && s.copies[1].filled_bytes > 0;
}

MIRROR_TEST(2, a_block_that_every_replica_has_lost_does_not_stop_the_repair_of_a_snapshot)
{
	snapshot_that_takes_no_repair(w);
	disk_is_hurt(w, 0, 0xa8, block_is_lost);
	disk_is_hurt(w, 1, 0xa8, block_is_lost);
	disk_is_hurt(w, 1, 0xa7, block_is_lost);
	scrubs(w);
	waits_for(w, second_was_rebuilt);
	CHECK(copy_snapshot_reads_as(w, 1, LAYER, 0, 0xa7));
}

MIRROR_TEST(3, of_two_copies_that_cannot_read_a_snapshot_one_at_a_time_is_filled_anew)
{
	snapshot_that_takes_no_repair(w);
	disk_is_hurt(w, 0, 0xa7, block_is_lost);
	disk_is_hurt(w, 1, 0xa8, block_is_lost);
	for (unsigned left = 2; left > 0; left--) {
		scrubs(w);
		CHECK_EQ(scrubbed.differed_bytes, left * BLOCK);
		CHECK_EQ(view_count(&w->view, VIEW_MEMBER), 3);
	}
	scrubs(w);
	CHECK_EQ(scrubbed.differed_bytes, 0);
}

/* Each has what the other lacks: filled anew, a copy would lose it. */
MIRROR_TEST(2, two_copies_that_each_cannot_read_another_block_of_a_snapshot_are_left)
{
	snapshot_that_takes_no_repair(w);
	disk_is_hurt(w, 0, 0xa7, block_is_lost);
	disk_is_hurt(w, 1, 0xa8, block_is_lost);
	scrubs(w);
	CHECK_EQ(scrubbed.differed_bytes, 2 * BLOCK);
	CHECK_EQ(scrubbed.repaired_bytes, 0);
	CHECK(!scrubbed.findings[0].is_repaired && !scrubbed.findings[1].is_repaired);
	CHECK(snapshot_reads_as(w, LAYER, 0, 0xa7) && snapshot_reads_as(w, LAYER, 5 * BLOCK, 0xa8));
}

/* The other version of what differs would be gone. */
MIRROR_TEST(2, a_copy_that_cannot_read_a_snapshot_is_left_while_nobody_knows_who_is_right_elsewhere)
{
	snapshot_that_takes_no_repair(w);
	copy_changes(w, 1, 2 * BLOCK, 9);
	disk_is_hurt(w, 1, 0xa7, block_is_lost);
	scrubs(w);
	CHECK_EQ(scrubbed.differed_bytes, 2 * BLOCK);
	CHECK_EQ(scrubbed.repaired_bytes, 0);
	CHECK(copy_reads_as(w, 1, 2 * BLOCK, 9));
}

MIRROR_TEST(2, a_bit_that_rots_in_a_snapshot_of_one_of_two_is_reported_and_left)
{
	writes(w, CHUNK, CHUNK, 0xa7);
	snapshot(w, LAYER, "one");
	writes(w, CHUNK, CHUNK, 3);
	chunk_rots_unnoticed(w, 1, LAYER);
	scrubs(w);
	CHECK_EQ(scrubbed.finding_count, 1);
	CHECK_EQ(scrubbed.findings[0].pool_count, 2);
	CHECK_EQ(view_count(&w->view, VIEW_MEMBER), 2);
	CHECK(copy_snapshot_reads_as(w, 0, LAYER, CHUNK, 0xa7));
	CHECK(!copy_snapshot_reads_as(w, 1, LAYER, CHUNK, 0xa7));
}

MIRROR_TEST(2, another_limit_on_comparing_holds_at_once)
{
	mirror_scrub_start(w->m, 1);
	fiber_sleep(NS_PER_S);
	mirror_scrub_start(w->m, 0);
	fiber_sleep(NS_PER_S);
	CHECK(scrub_is_over(w));
}

MIRROR_TEST(2, what_is_written_while_members_are_compared_is_not_taken_for_different)
{
	writers_begin(w);
	for (int i = 0; i < 20; i++) {
		scrubs(w);
		CHECK_EQ(scrubbed.differed_bytes, 0);
	}
	writers_end();
	CHECK(writes_done > 100);
}

MIRROR_TEST(2, comparing_keeps_to_its_limit_and_ends_when_it_is_told_to)
{
	writes(w, 0, VOLUME_BYTES, 1);
	uint64_t begin_ns = rt_now_ns(rt_current());
	mirror_scrub_start(w->m, MiB);
	waits_for(w, scrub_is_over);
	CHECK(rt_now_ns(rt_current()) - begin_ns >= (VOLUME_BYTES / MiB) * NS_PER_S);
	mirror_scrub_start(w->m, MiB);
	mirror_scrub_stop(w->m);
	waits_for(w, scrub_is_over);
	CHECK_EQ(scrubbed.runs_done, 1);
	mirror_scrub_start(w->m, KiB); /* it would go on when the mirror is closed */
	fiber_sleep(NS_PER_S);
}

MIRROR_TEST(2, a_member_whose_metadata_is_damaged_is_made_anew_when_members_are_compared)
{
	writes(w, 0, MiB, 1);
	w->places[1].answer[SUMS] = w->places[1].answer[WRITE] = OXE_CORRUPT;
	mirror_scrub_start(w->m, 0);
	fiber_sleep(10 * NS_PER_S);
	CHECK(all_are_members(w));
	CHECK_EQ(w->places[1].calls[ERASE], 1);
	CHECK(copy_reads_as(w, 1, 0, 1));
}

MIRROR_TEST(3, a_scrub_of_a_thin_volume_finds_what_one_member_alone_holds_and_passes_over_the_rest)
{
	thin_make(w);
	copy_changes(w, 2, 7 * GiB, 3);
	scrubs(w);
	CHECK_EQ(scrubbed.repaired_bytes, BLOCK);
	CHECK_EQ(scrubbed.done_bytes, scrubbed.todo_bytes);
	CHECK(looks(w) < THIN_CALLS_MAX);
}

MIRROR_TEST(2, a_scrub_reads_once_what_snapshots_share)
{
	writes(w, 0, VOLUME_BYTES, 1);
	scrubs(w);
	uint64_t once = w->places[0].calls[SUMS];
	snapshot(w, LAYER, "a");
	snapshot(w, LAYER + 1, "b");
	scrubs(w);
	CHECK_EQ(w->places[0].calls[SUMS], 2 * once);
}

MIRROR_TEST(3, neighbouring_blocks_beyond_4_gib_that_differ_are_one_finding)
{
	CHECK_OK(mirror_grow(w->m, 8 * GiB));
	copy_changes(w, 1, 5 * GiB, 9);
	copy_changes(w, 1, 5 * GiB + BLOCK, 9);
	scrubs(w);
	CHECK(scrubbed.finding_count == 1 && scrubbed.findings[0].len_bytes == 2 * BLOCK);
}

MIRROR_TEST(1, a_scrub_of_one_replica_finds_its_damage)
{
	writes_two_marked(w);
	disk_rots(w, 0, 0xa8);
	scrubs(w);
	CHECK(scrubbed.lost_bytes == BLOCK && scrubbed.findings[0].offset_bytes == 5 * BLOCK);
}

MIRROR_TEST(2, a_scrub_repairs_a_snapshot_that_is_taken_while_it_runs)
{
	writes(w, 0, VOLUME_BYTES, 1);
	writes(w, VOLUME_BYTES - BLOCK, BLOCK, 0xa7);
	disk_rots(w, 0, 0xa7);
	mirror_scrub_start(w->m, MiB);
	fiber_sleep(NS_PER_S);
	snapshot(w, LAYER, "deleted");
	snapshot(w, LAYER + 1, "kept");
	writes(w, VOLUME_BYTES - BLOCK, BLOCK, 2);
	fiber_sleep(2 * NS_PER_S);
	CHECK(!scrub_is_over(w));
	const struct uuid deleted = an_id(LAYER);
	CHECK_OK(mirror_layer_delete(w->m, &deleted));
	waits_for(w, scrub_is_over);
	CHECK(copy_snapshot_reads_as(w, 0, LAYER + 1, VOLUME_BYTES - BLOCK, 0xa7));
}

MIRROR_TEST(2, a_scrub_misses_no_block_of_a_snapshot_that_only_one_replica_has_deleted_so_far)
{
	const struct uuid layer_id = an_id(LAYER);
	writes(w, VOLUME_BYTES - BLOCK, BLOCK, 0xa7);
	snapshot(w, LAYER, "s");
	disk_rots(w, 0, 0xa7);
	CHECK_OK(real_ops->call(w->places[0].replica, call_layer_delete(&layer_id)));
	const uint64_t sums_before = w->places[1].calls[SUMS];
	mirror_scrub_start(w->m, 0);
	waits_for(w, scrub_is_over);
	CHECK(w->places[1].calls[SUMS] - sums_before < VOLUME_BYTES / WINDOW_BYTES);
	CHECK(copy_reads_as(w, 0, VOLUME_BYTES - BLOCK, 0xa7));
}

MIRROR_TEST(2, another_engine_resumes_a_scrub_where_it_was)
{
	writes(w, 0, VOLUME_BYTES, 1);
	writes(w, VOLUME_BYTES - BLOCK, BLOCK, 0xa7);
	fiber_sleep(20 * NS_PER_S);
	disk_is_hurt(w, 1, 0xa7, block_is_lost);
	mirror_scrub_start(w->m, MiB);
	fiber_sleep(3 * NS_PER_S);
	CHECK(!scrub_is_over(w));
	const struct scrub_options rest = {.from_bytes = scrubbed.position_bytes};
	mirror_again(w);
	uint64_t before = w->places[0].calls[SUMS];
	mirror_scrub_start_with(w->m, &rest);
	waits_for(w, scrub_is_over);
	CHECK(scrubbed.repaired_bytes == BLOCK && scrubbed.done_bytes == VOLUME_BYTES);
	CHECK(w->places[0].calls[SUMS] - before <= 7); /* of 16 windows */
}

MIRROR_TEST(3, a_scrub_repairs_nothing_from_a_read_that_does_not_match_its_checksum)
{
	writes(w, 0, CHUNK, 1);
	copy_changes(w, 2, 0, 9);
	w->places[0].garbles_reads = true;
	scrubs(w);
	CHECK(scrubbed.finding_count == 1 && !scrubbed.findings[0].is_repaired);
	CHECK(copy_reads_as(w, 2, 0, 9));
}

MIRROR_TEST(3, a_scrub_repeats_a_repair_that_a_lost_connection_interrupted)
{
	writes(w, 0, CHUNK, 1);
	copy_changes(w, 2, 0, 9);
	w->places[2].answer[WRITE] = OXE_INDOUBT;
	const uint64_t calls = w->places[2].calls[WRITE];
	mirror_scrub_start(w->m, 0);
	while (w->places[2].calls[WRITE] == calls)
		fiber_sleep(NS_PER_MS);
	w->places[2].answer[WRITE] = 0;
	waits_for(w, scrub_is_over);
	CHECK(scrubbed.repaired_bytes && !scrubbed.left_bytes);
	CHECK(copy_reads_as(w, 2, 0, 1));
}

#define SCATTERED_BLOCKS 256u
#define ROUND_NS	 (10 * NS_PER_MS)

/* Every fourth block, above a snapshot. Each hash takes a round, however many are under way. */
static void blocks_scatter(struct world *w, uint64_t round_ns)
{
	snapshot(w, LAYER, "s");
	for (uint64_t i = 0; i < SCATTERED_BLOCKS; i++)
		writes(w, 4 * i * BLOCK, BLOCK, 1);
	fiber_sleep(20 * NS_PER_S);
	w->places[1].sums_ns = round_ns;
}

static uint64_t scrub_rounds(struct world *w)
{
	const uint64_t began_ns = rt_now_ns(rt_current());
	mirror_scrub_start(w->m, 0);
	while (!scrub_is_over(w))
		fiber_sleep(NS_PER_MS);
	return (rt_now_ns(rt_current()) - began_ns) / ROUND_NS;
}

MIRROR_TEST(3, a_scrub_compares_many_scattered_blocks_in_a_round)
{
	blocks_scatter(w, ROUND_NS);
	const uint64_t before = w->places[1].calls[SUMS];
	CHECK(scrub_rounds(w) < SCATTERED_BLOCKS / 8);
	CHECK_EQ(w->places[1].calls[SUMS] - before, SCATTERED_BLOCKS);
}

MIRROR_TEST(3, a_scrub_finds_what_differs_in_the_middle_of_a_batch_and_what_one_replica_alone_has)
{
	const uint64_t differs = 4 * 100 * BLOCK, alone = (4 * 200 + 2) * BLOCK;
	blocks_scatter(w, ROUND_NS);
	copy_changes(w, 0, differs, 9);
	copy_changes(w, 2, alone, 9);
	CHECK(scrub_rounds(w) < SCATTERED_BLOCKS / 2);
	CHECK_EQ(scrubbed.repaired_bytes, 2 * BLOCK);
	CHECK(copy_reads_as(w, 0, differs, 1) && copy_reads_as(w, 2, alone, 0));
}

MIRROR_TEST(3, a_scrub_asks_a_slow_replica_for_one_run_at_a_time)
{
	blocks_scatter(w, 10 * ROUND_NS);
	CHECK(scrub_rounds(w) >= 10 * SCATTERED_BLOCKS);
}

MIRROR_TEST(3, beside_clients_a_scrub_asks_for_one_run_at_a_time)
{
	blocks_scatter(w, ROUND_NS);
	const uint64_t before = w->places[1].calls[SUMS];
	pacer_rest(1);
	mirror_scrub_start(w->m, 0);
	fiber_sleep(8 * ROUND_NS);
	CHECK(w->places[1].calls[SUMS] - before <= 8);
	waits_for(w, scrub_is_over);
}

MIRROR_TEST(3, a_snapshot_waits_only_for_the_runs_of_a_scrub_that_are_under_way)
{
	blocks_scatter(w, 4 * ROUND_NS);
	mirror_scrub_start(w->m, 0);
	for (unsigned i = 1; i <= 3; i++) {
		char name[] = {(char)('a' + i), '\0'};
		const uint64_t before = w->places[1].calls[SUMS];
		while (w->places[1].calls[SUMS] == before)
			fiber_sleep(NS_PER_MS);
		const uint64_t began_ns = rt_now_ns(rt_current());
		snapshot(w, LAYER + i, name);
		CHECK(rt_now_ns(rt_current()) - began_ns < 6 * ROUND_NS);
	}
	waits_for(w, scrub_is_over);
}
