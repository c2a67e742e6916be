/* mirror_damage_test.c: damaged and lost blocks (V19, V20). */
#include "doubles/mirror_world.h"

/* ---- lost blocks ------------------------------------------------------------------------------------------------------------ */

MIRROR_TEST(1, a_volume_moves_off_a_disk_with_a_bad_sector_and_that_block_alone_is_lost)
{
	writes_two_marked(w);
	snapshot(w, LAYER, "s");
	writes(w, 5 * BLOCK, BLOCK, 2);
	disk_is_hurt(w, 0, 0xa7, block_is_lost);
	(void)added_within_ns(w);
	CHECK_OK(mirror_copy_forget(w->m, &w->places[0].pool_id, 0));
	CHECK_ERR(read_err(w, 0), OXE_IO);
	CHECK(reads_as(w, BLOCK, 4 * BLOCK, 1) && reads_as(w, 5 * BLOCK, BLOCK, 2));
	CHECK(copy_snapshot_reads_as(w, 2, LAYER, 5 * BLOCK, 0xa8));
	writes(w, 0, BLOCK, 3);
	CHECK(reads_as(w, 0, BLOCK, 3));
}

MIRROR_TEST(2, what_those_cannot_read_who_have_it_is_an_error_and_not_what_another_had_before)
{
	writes_two_marked(w);
	mirror_close(w->m);
	loses_power(w, 1, 0, 1);
	w->places[1].away = false;
	disk_is_hurt(w, 0, 0xa7, block_is_lost);
	mirror_up(w);
	serves(w);
	CHECK_ERR(read_err(w, 0), OXE_IO);
	CHECK(reads_as(w, 5 * BLOCK, BLOCK, 0xa8));
	waits_for(w, nobody_may_lack);
	CHECK_OK(mirror_flush(w->m));
	writes(w, 0, BLOCK, 3);
	CHECK(copy_reads_as(w, 0, 0, 3) && copy_reads_as(w, 1, 0, 3));
}

MIRROR_TEST(2, a_returning_replica_keeps_a_snapshot_block_that_the_other_can_neither_read_nor_repair)
{
	mirror_with_limits(w, 10 * NS_PER_S, 0);
	writes_two_marked(w);
	snapshot(w, LAYER, "s");
	goes_away(w, 1);
	writes(w, 0, BLOCK, 2);
	waits_for(w, none_is_left);
	disk_is_hurt(w, 0, 0xa7, block_is_lost);
	w->places[0].answer[REPAIR] = w->places[0].answer[REPLACE] = OXE_NOSPC;
	comes_back(w, 1);
	CHECK(copy_snapshot_reads_as(w, 1, LAYER, 0, 0xa7));
}

MIRROR_TEST(2, a_copy_that_returns_brings_back_what_no_member_can_read_of_a_snapshot)
{
	mirror_with_limits(w, 10 * NS_PER_S, 0);
	writes_two_marked(w);
	snapshot(w, LAYER, "s");
	goes_away(w, 1);
	writes(w, BLOCK, BLOCK, 2);
	waits_for(w, none_is_left);
	disk_is_hurt(w, 0, 0xa7, block_is_lost);
	CHECK_ERR(read_err(w, 0), OXE_IO);
	comes_back(w, 1);
	CHECK(reads_as(w, 0, BLOCK, 0xa7) && reads_as(w, BLOCK, BLOCK, 2));
}

static bool the_second_was_let_go(struct world *w)
{
	return w->view.replicas[1].role == VIEW_ABSENT && uuid_is_nil(&w->view.replicas[1].seal_id) &&
	       w->view.seal_count == 0;
}

static bool the_second_is_a_member(struct world *w)
{
	return w->view.replicas[1].role == VIEW_MEMBER;
}

/* An engine dies while it writes, so that two members differ; they seal, because a third has gone; and one of them goes, too, before they have
 * been made equal. Then it has a layer like the other's in which it differs, and no other says so. */
MIRROR_TEST(3, who_left_with_a_layer_that_differs_is_made_equal_also_when_nobody_knows_what_it_missed)
{
	writes(w, 0, BLOCK, 2);
	mirror_close(w->m);
	copy_changes(w, 1, 0, 3);
	w->places[2].away = true;
	w->places[1].answer[SUMS] = OXE_CLOSED;
	w->places[0].answer[DELETE] = OXE_BUSY; /* somebody reads the layer, and it stays */
	w->absent_max_ns = 10 * NS_PER_S;
	mirror_up(w);
	waits_for(w, the_second_was_let_go);
	w->places[1].answer[SUMS] = 0;
	w->places[1].away = false;
	waits_for(w, the_second_is_a_member);
	CHECK(reads_as(w, 0, BLOCK, 2));
	CHECK(copy_reads_as(w, 0, 0, 2) && copy_reads_as(w, 1, 0, 2));
	w->places[0].answer[DELETE] = 0;
}

/* ---- wrong data ---------------------------------------------------------------------------------------------------------------- */

MIRROR_TEST(2, a_read_of_a_snapshot_repairs_it_in_place)
{
	snapshot_of_two_marked(w);
	disk_rots(w, 0, 0xa7);
	uint64_t epoch = w->view.epoch;
	for (uint32_t i = 0; i < 2; i++)
		CHECK(snapshot_reads_as(w, LAYER, 0, 0xa7));
	CHECK(copy_snapshot_reads_as(w, 0, LAYER, 0, 0xa7));
	CHECK_EQ(w->view.epoch, epoch);
}

MIRROR_TEST(2, two_replicas_with_different_damage_in_a_snapshot_repair_each_other_without_a_rebuild)
{
	snapshot_of_two_marked(w);
	disk_rots(w, 0, 0xa7);
	disk_rots(w, 1, 0xa8);
	uint64_t epoch = w->view.epoch;
	scrubs(w);
	CHECK(scrubbed.repaired_bytes == 2 * BLOCK && scrubbed.left_bytes == 0);
	CHECK(copy_snapshot_reads_as(w, 0, LAYER, 0, 0xa7) &&
	      copy_snapshot_reads_as(w, 1, LAYER, 5 * BLOCK, 0xa8));
	CHECK_EQ(w->view.epoch, epoch);
}

MIRROR_TEST(2, a_rebuild_takes_each_block_from_the_replica_that_verifies)
{
	snapshot_of_two_marked(w);
	disk_rots(w, 0, 0xa7);
	disk_rots(w, 1, 0xa8);
	CHECK_OK(mirror_copy_add(w->m, &w->places[2].pool_id));
	waits_for(w, all_are_members);
	CHECK(copy_snapshot_reads_as(w, 2, LAYER, 0, 0xa7) &&
	      copy_snapshot_reads_as(w, 2, LAYER, 5 * BLOCK, 0xa8));
}

MIRROR_TEST(2, a_rebuild_gives_no_majority_to_one_of_two_versions)
{
	writes_two_marked(w);
	fiber_sleep(20 * NS_PER_S);
	rots_unnoticed(w, 0, VOLUME_ID, 0);
	scrubs(w);
	CHECK_EQ(scrubbed.left_bytes, BLOCK);
	CHECK_OK(mirror_copy_add(w->m, &w->places[2].pool_id));
	waits_for(w, all_are_members);
	scrubs(w);
	CHECK(scrubbed.left_bytes == BLOCK && scrubbed.repaired_bytes == 0);
	CHECK(copy_reads_as(w, 1, 0, 0xa7) && copy_reads_as(w, 2, 5 * BLOCK, 0xa8));
}

/* A vote would call blocks lost in which the replicas rightly differ: in a layer that they sealed before a resync. */
MIRROR_TEST(2, a_scrub_that_found_only_lost_blocks_puts_no_rebuild_to_the_vote)
{
	writes_two_marked(w);
	fiber_sleep(20 * NS_PER_S);
	disk_rots(w, 0, 0xa7);
	disk_rots(w, 1, 0xa7);
	scrubs(w);
	CHECK(scrubbed.lost_bytes == BLOCK && scrubbed.left_bytes == BLOCK);
	copy_changes(w, 1, 5 * BLOCK, 2);
	CHECK_OK(mirror_copy_add(w->m, &w->places[2].pool_id));
	waits_for(w, all_are_members);
	CHECK(copy_reads_as(w, 2, 5 * BLOCK, 0xa8));
}

MIRROR_TEST(2, damage_is_accepted_only_where_no_replica_has_the_block)
{
	writes_two_marked(w);
	disk_rots(w, 0, 0xa7);
	disk_rots(w, 0, 0xa8);
	disk_rots(w, 1, 0xa8);
	CHECK_ERR(read_err(w, 5 * BLOCK), OXE_IO);
	mirror_scrub_start_with(w->m, &(struct scrub_options){.accepts_damage = true});
	waits_for(w, scrub_is_over);
	CHECK(scrubbed.accepted_bytes == BLOCK && scrubbed.left_bytes == 0);
	CHECK(copy_reads_as(w, 0, 0, 0xa7));
	CHECK(!copy_reads_as(w, 0, 5 * BLOCK, 0xa8) && !copy_reads_as(w, 1, 5 * BLOCK, 0xa8));
}

static void first_reconnects(struct world *w, bool is_blank)
{
	struct place *p = &w->places[0];
	p->away = true;
	replica_tell_lost(p->replica);
	fiber_sleep(NS_PER_MS);
	p->is_blank = is_blank;
	p->answer[WRITE] = is_blank ? OXE_NOENT : 0;
	p->away = false;
	fiber_sleep(5 * NS_PER_S);
}

MIRROR_TEST(1, a_write_waits_while_the_last_replica_is_missing_from_its_pool)
{
	first_reconnects(w, true);
	fiber_spawn_big(rt_current(), "writer", write_alone, w);
	fiber_sleep(20 * NS_PER_S);
	CHECK_EQ(w->alone, 0);
	first_reconnects(w, false);
	waits_for(w, one_alone_is_done);
}

MIRROR_TEST(2, an_engine_that_reaches_no_replica_stops_when_a_later_set_is_stored)
{
	struct mirror_status status;
	mirror_close(w->m);
	w->places[0].away = w->places[1].away = true;
	mirror_up(w);
	fiber_sleep(10 * NS_PER_S);
	w->view.engine_id = an_id(HEAD);
	w->view.epoch += 5;
	w->revision++;
	mirror_stored_epoch_seen(w->m, w->view.epoch);
	fiber_sleep(NS_PER_S);
	mirror_status(w->m, &status);
	CHECK(status.was_fenced);
}

/* ---- V20: a good copy is never overwritten or dropped for a bad one ---- */

/* The second replica leaves while the region is being written, so all of it is compared when it returns. */
static void second_leaves_and_first_rots_unnoticed(struct world *w)
{
	writes_two_marked(w);
	w->places[1].away = true;
	writes(w, 9 * BLOCK, BLOCK, 2);
	waits_for(w, one_is_out);
	disk_rots(w, 0, 0xa7);
}

static void second_leaves_and_first_rots(struct world *w)
{
	second_leaves_and_first_rots_unnoticed(w);
	CHECK_ERR(read_err(w, 0), OXE_IO);
}

CRC_TEST(2, a_returning_replica_repairs_the_block_that_only_it_has)
{
	second_leaves_and_first_rots(w);
	comes_back(w, 1);
	both_have_it(w, 0xa7);
}

static void writes_last_block(void *arg)
{
	struct world *w = arg;
	writes(w, VOLUME_BYTES - BLOCK, BLOCK, 2);
	w->alone++;
}

/* On a slow link each call takes long, and clients may be waiting for the comparison. */
MIRROR_TEST(2, an_unreadable_block_is_found_without_a_call_for_each_block_of_its_window)
{
	writes_two_marked(w);
	disk_is_hurt(w, 1, 0xa7, block_is_lost);
	const uint64_t calls[] = {w->places[0].calls[SUMS], w->places[1].calls[SUMS]};
	scrubs(w);
	CHECK_EQ(scrubbed.repaired_bytes, BLOCK);
	CHECK(w->places[1].calls[SUMS] - calls[1] <= w->places[0].calls[SUMS] - calls[0] + WINDOW_BLOCKS / 2);
}

/* That replica may be removed once the scrub has ended. */
CRC_TEST(2, a_scrub_takes_a_block_from_a_slow_offline_replica_although_a_request_is_overdue)
{
	second_leaves_and_first_rots_unnoticed(w);
	rebuild_delay(w->m->set->replicas[1], ALWAYS_NS);
	w->places[1].away = false;
	w->places[1].layers_ns = 500 * NS_PER_MS;
	w->places[0].is_stuck = true;
	fiber_spawn_big(rt_current(), "write", writes_last_block, w);
	fiber_sleep(10 * NS_PER_S);
	mirror_scrub_start(w->m, 0);
	fiber_sleep(5 * NS_PER_S);
	w->places[1].away = true;
	w->places[0].is_stuck = false;
	waits_for(w, one_alone_is_done);
	CHECK(reads_as(w, 0, BLOCK, 0xa7));
}

CRC_TEST(2, a_returning_replica_repairs_stored_zeroes_that_are_damaged)
{
	writes(w, 0, BLOCK, 0xa7);
	uint64_t at = 0;
	struct sim_disk *disk = sim_disk_find(w->node, "/dev/sda");
	for (uint8_t found[BLOCK] = {0}; !all_are(found, BLOCK, 0xa7);)
		sim_disk_peek(disk, found, BLOCK, at += BLOCK);
	writes(w, 0, BLOCK, 0);
	at += BLOCK; /* the next free block */
	w->places[1].away = true;
	writes(w, 9 * BLOCK, BLOCK, 2);
	waits_for(w, one_is_out);
	bit_flips(disk, at);
	CHECK_ERR(read_err(w, 0), OXE_IO);
	comes_back(w, 1);
	both_have_it(w, 0);
}

CRC_TEST(2, a_returning_replica_does_not_pass_an_older_version_off_as_the_block)
{
	writes(w, 0, BLOCK, 0xa6);
	w->places[1].away = true;
	writes(w, 0, BLOCK, 0xa7);
	waits_for(w, one_is_out);
	disk_rots(w, 0, 0xa7);
	comes_back(w, 1);
	CHECK_ERR(read_err(w, 0), OXE_IO);
}

CRC_TEST(2, a_block_that_was_lost_in_a_rebuild_is_back_when_a_replica_returns_with_it)
{
	second_leaves_and_first_rots(w);
	CHECK_OK(mirror_copy_add(w->m, &w->places[2].pool_id));
	fiber_sleep(10 * NS_PER_S);
	CHECK_EQ(view_count(&w->view, VIEW_MEMBER), 2);
	mirror_scrub_start(w->m, 0);
	waits_for(w, scrub_is_over);
	CHECK_EQ(scrubbed.lost_bytes, BLOCK);
	comes_back(w, 1);
	scrubs(w);
	CHECK_EQ(scrubbed.left_bytes, 0);
	CHECK(copy_reads_as(w, 2, 0, 0xa7));
}

static bool two_are_members(struct world *w)
{
	return view_count(&w->view, VIEW_MEMBER) == 2;
}

static bool rebuild_finds_a_loss_after_an_overwrite(struct world *w)
{
	writes(w, 0, BLOCK, 0xa9);
	CHECK_OK(mirror_copy_add(w->m, &w->places[2].pool_id));
	waits_for(w, two_are_members);
	CHECK(copy_reads_as(w, 2, 0, 0xa9));
	return mirror_lost_blocks(w->m) == LOST_BLOCKS_FOUND;
}

static void first_rots_in_an_internal_layer(struct world *w)
{
	writes_two_marked(w);
	goes_away(w, 1);
	disk_rots(w, 0, 0xa7);
}

CRC_TEST(2, an_unreadable_block_of_an_internal_layer_is_not_lost_once_it_is_overwritten)
{
	first_rots_in_an_internal_layer(w);
	CHECK(!rebuild_finds_a_loss_after_an_overwrite(w));
}

CRC_TEST(2, an_unreadable_block_of_an_internal_layer_is_lost_if_a_snapshot_shows_it)
{
	first_rots_in_an_internal_layer(w);
	snapshot(w, LAYER, "one");
	CHECK(rebuild_finds_a_loss_after_an_overwrite(w));
}

static void third_replaces_the_first(struct world *w)
{
	CHECK_OK(mirror_copy_add(w->m, &w->places[2].pool_id));
	waits_for(w, two_are_members);
	CHECK_OK(mirror_copy_forget(w->m, &w->places[0].pool_id, 0));
	CHECK_ERR(read_err(w, 0), OXE_IO);
}

CRC_TEST(2, a_rebuilt_replica_keeps_the_checksum_that_proves_a_lost_block)
{
	struct pool_checksum_stats stats;
	writes_two_marked(w);
	fiber_sleep(60 * NS_PER_S); /* its intent is cleared */
	goes_away(w, 1);
	disk_rots(w, 0, 0xa7);
	third_replaces_the_first(w);
	power_goes(w, SIZE_MAX, SIZE_MAX);
	serves(w);
	CHECK_ERR(read_err(w, 0), OXE_IO);
	comes_back(w, 1);
	scrubs(w);
	CHECK(copy_reads_as(w, 1, 0, 0xa7) && copy_reads_as(w, 2, 0, 0xa7));
	pool_checksum_stats(w->places[2].pool, &stats);
	CHECK_EQ(stats.errors, 0);
}

CRC_TEST(2, the_checksum_of_a_lost_block_does_not_prove_an_older_version)
{
	writes(w, 0, BLOCK, 0xa6);
	w->places[1].away = true;
	writes(w, 0, BLOCK, 0xa7);
	waits_for(w, one_is_out);
	disk_rots(w, 0, 0xa7);
	third_replaces_the_first(w);
	comes_back(w, 1);
	CHECK_ERR(read_err(w, 0), OXE_IO);
}

/* The third replica seals the version before, and is told in a later layer that the block is lost. The first has nothing in that layer. */
static void third_seals_what_it_lacks(struct world *w)
{
	writes(w, 0, BLOCK, 0xa6);
	writes(w, 0, BLOCK, 0xa7);
	mirror_close(w->m);
	loses_power(w, 1, 0, 0xa6);
	loses_power(w, 2, 0, 0xa6);
	disk_rots(w, 0, 0xa7);
	w->places[2].away = false;
	mirror_up(w);
	waits_for(w, one_is_out);
	CHECK_ERR(read_err(w, 0), OXE_IO);
}

CRC_TEST(3, a_rebuild_does_not_take_a_lost_block_from_the_layer_of_a_replica_that_lacked_it)
{
	third_seals_what_it_lacks(w);
	comes_back(w, 1);
	waits_for(w, all_are_members);
	CHECK_ERR(read_err(w, 0), OXE_IO);
}

static bool second_has_replaced_third(struct world *w)
{
	return w->view.replicas[1].role == VIEW_MEMBER && w->view.replicas[2].role == VIEW_ABSENT;
}

/* Under a primary that does not know of the lost block. */
static void second_takes_the_first_layer(struct world *w)
{
	fiber_sleep(60 * NS_PER_S); /* until the region is no longer noted as being written */
	mirror_again(w);
	struct place *second = &w->places[1];
	second->away = false;
	const uint64_t asked = second->calls[LAYERS];
	while (second->calls[LAYERS] < asked + 2) /* until it has the first layer */
		fiber_sleep(10 * NS_PER_US);
	CHECK(mirror_lost_blocks(w->m) != LOST_BLOCKS_FOUND);
}

CRC_TEST(3, a_rebuild_compares_its_layers_again_when_the_replica_that_lacked_a_lost_block_fails)
{
	third_seals_what_it_lacks(w);
	second_takes_the_first_layer(w);
	w->places[2].away = true;
	waits_for(w, second_has_replaced_third);
	CHECK_ERR(read_err(w, 0), OXE_IO);
}

CRC_TEST(3, a_rebuild_compares_every_block_where_a_replica_cannot_tell_what_it_has_changed)
{
	third_seals_what_it_lacks(w);
	second_takes_the_first_layer(w);
	w->places[2].answer[EXTENTS] = OXE_IO;
	waits_for(w, all_are_members);
	CHECK_ERR(read_err(w, 0), OXE_IO);
}

/* The rebuild is interrupted before its next layer, and the internal layer that it could compare is merged meanwhile. */
CRC_TEST(3, a_rebuild_seals_no_snapshot_that_it_began_before_the_replica_that_lacked_a_lost_block_left)
{
	struct place *second = &w->places[1];
	third_seals_what_it_lacks(w);
	snapshot(w, LAYER, "one");
	second_takes_the_first_layer(w);
	second->holds_extents = true;
	CHECK_OK(mirror_copy_forget(w->m, &w->places[2].pool_id, 0));
	second->answer[LAYERS] = OXE_CLOSED;
	second->holds_extents = false;
	waits_for(w, one_is_out);
	w->absent_max_ns = NS_PER_S;
	mirror_again(w);
	fiber_sleep(60 * NS_PER_S);
	second->answer[LAYERS] = 0;
	comes_back(w, 1);
	CHECK_ERR(read_err(w, 0), OXE_IO);
}

CRC_TEST(1, accepted_damage_is_taken_from_the_damaged_disk_and_not_from_a_placeholder)
{
	uint8_t data[BLOCK];
	writes_two_marked(w);
	disk_rots(w, 0, 0xa7);
	CHECK_OK(mirror_copy_add(w->m, &w->places[1].pool_id));
	waits_for(w, two_are_members);
	mirror_close(w->m);
	const struct view_replica first = w->view.replicas[0];
	w->view.replicas[0] = w->view.replicas[1];
	w->view.replicas[1] = first;
	mirror_up(w);
	serves(w);
	mirror_scrub_start_with(w->m, &(struct scrub_options){.accepts_damage = true});
	waits_for(w, scrub_is_over);
	CHECK(scrubbed.accepted_bytes == BLOCK && scrubbed.left_bytes == 0);
	CHECK_OK(mirror_read(w->m, data, 0, BLOCK));
	CHECK(all_are(data + 512, BLOCK - 512, 0xa7));
}

CRC_TEST(2, the_layer_that_proves_a_lost_block_is_kept_until_its_replica_returns)
{
	w->places[0].answer[STORED_SUMS] = OXE_IO; /* so nothing else proves it */
	w->absent_max_ns = 60 * NS_PER_S;
	mirror_again(w);
	writes_two_marked(w);
	CHECK_OK(mirror_flush(w->m));
	fiber_sleep(60 * NS_PER_S); /* until the region is no longer noted as being written */
	goes_away(w, 1);
	disk_rots(w, 0, 0xa7);
	CHECK_OK(mirror_copy_add(w->m, &w->places[2].pool_id));
	fiber_sleep(10 * NS_PER_S);
	CHECK_EQ(mirror_lost_blocks(w->m), LOST_BLOCKS_FOUND);
	CHECK_OK(mirror_copy_forget(w->m, &w->places[0].pool_id, 0));
	fiber_sleep(2 * w->absent_max_ns);
	CHECK_ERR(read_err(w, 0), OXE_IO);
	comes_back(w, 1);
	scrubs(w);
	CHECK(copy_reads_as(w, 1, 0, 0xa7) && copy_reads_as(w, 2, 0, 0xa7));
	CHECK_EQ(mirror_lost_blocks(w->m), LOST_BLOCKS_NONE);
}

CRC_TEST(2, a_returning_replica_keeps_a_block_of_a_shared_snapshot_that_cannot_be_repaired)
{
	writes_two_marked(w);
	snapshot(w, LAYER, "one");
	w->places[1].away = true;
	writes(w, 9 * BLOCK, BLOCK, 2);
	waits_for(w, one_is_out);
	disk_is_hurt(w, 0, 0xa7, block_is_lost);
	comes_back(w, 1);
	CHECK(reads_as(w, 0, BLOCK, 0xa7));
}

static void second_answers_and_cannot_join(struct world *w)
{
	w->places[1].answer[INTENTS] = w->places[1].answer[LIST_CUT] = OXE_NOSPC;
	w->places[1].away = false;
	fiber_sleep(20 * NS_PER_S);
	CHECK_EQ(view_count(&w->view, VIEW_MEMBER), 1);
}

CRC_TEST(2, a_read_takes_a_block_from_a_replica_that_is_not_in_sync)
{
	second_leaves_and_first_rots_unnoticed(w);
	second_answers_and_cannot_join(w);
	CHECK(reads_as(w, 0, BLOCK, 0xa7));
}

/* The second replica misses a revert, so it has the head's block only in a snapshot. */
static void second_misses_a_revert_and_first_rots(struct world *w)
{
	writes_two_marked(w);
	snapshot(w, LAYER, "one");
	writes(w, 0, BLOCK, 3);
	CHECK_OK(mirror_flush(w->m));
	w->places[1].away = true;
	writes(w, 9 * BLOCK, BLOCK, 2);
	waits_for(w, one_is_out);
	CHECK_OK(goes_back(w, LAYER, LAYER + 1));
	disk_rots(w, 0, 0xa7);
}

CRC_TEST(2, a_read_takes_a_block_from_a_snapshot_of_a_replica_that_missed_a_revert)
{
	second_misses_a_revert_and_first_rots(w);
	second_answers_and_cannot_join(w);
	CHECK(reads_as(w, 0, BLOCK, 0xa7));
}

CRC_TEST(2, a_returning_replica_repairs_a_block_from_a_snapshot_that_the_volume_has_deleted)
{
	const struct uuid layer_id = an_id(LAYER);
	second_misses_a_revert_and_first_rots(w);
	CHECK_OK(mirror_layer_delete(w->m, &layer_id));
	comes_back(w, 1);
	both_have_it(w, 0xa7);
}

CRC_TEST(2, a_replica_supplies_a_lost_block_before_it_joins_and_snapshots_are_deleted_on_it)
{
	second_misses_a_revert_and_first_rots(w);
	CHECK_ERR(read_err(w, 0), OXE_IO);
	second_answers_and_cannot_join(w);
	CHECK(copy_reads_as(w, 0, 0, 0xa7));
}

CRC_TEST(2, a_snapshot_that_is_deleted_during_a_rebuild_first_supplies_blocks_that_nobody_knew_were_damaged)
{
	const struct uuid layer_id = an_id(LAYER);
	second_misses_a_revert_and_first_rots(w);
	w->places[0].answer[LAYER_READ] = w->places[0].answer[SUMS] = OXE_BUSY;
	w->places[1].away = false;
	fiber_sleep(20 * NS_PER_S);
	CHECK_EQ(view_count(&w->view, VIEW_JOINING), 1);
	CHECK_OK(mirror_layer_delete(w->m, &layer_id));
	snapshot(w, LAYER + 2, "one");
	w->places[0].answer[LAYER_READ] = w->places[0].answer[SUMS] = 0;
	waits_for(w, all_are_members);
	both_have_it(w, 0xa7);
	CHECK(copy_snapshot_reads_as(w, 1, LAYER + 2, 0, 0xa7));
	struct snapshot_info info;
	CHECK_ERR(snapshot_get(w->places[1].pool, &layer_id, &info), OXE_NOENT);
}

/* Returns when the volume is being verified, so that the second replica can be erased. Only that one has the snapshot's last block right. */
static void second_is_about_to_be_erased(struct world *w)
{
	writes(w, 0, VOLUME_BYTES, 1);
	writes(w, VOLUME_BYTES - BLOCK, BLOCK, 0xa7);
	snapshot(w, LAYER, "s");
	disk_rots(w, 0, 0xa7);
	const uint64_t sums_before = w->places[0].calls[SUMS];
	w->places[0].sums_ns = 100 * NS_PER_MS;
	w->places[1].answer[WRITE] = OXE_CORRUPT;
	writes(w, 0, BLOCK, 2);
	while (w->places[0].calls[SUMS] < sums_before + 6)
		fiber_sleep(NS_PER_MS);
	CHECK_EQ(w->places[1].calls[ERASE], 0);
}

CRC_TEST(2, a_replica_supplies_the_blocks_of_a_snapshot_that_is_deleted_just_before_it_is_erased)
{
	const struct uuid layer_id = an_id(LAYER);
	second_is_about_to_be_erased(w);
	CHECK_OK(mirror_layer_delete(w->m, &layer_id));
	waits_for(w, all_are_members);
	CHECK_EQ(w->places[1].calls[ERASE], 1);
	CHECK(reads_as(w, VOLUME_BYTES - BLOCK, BLOCK, 0xa7));
}

CRC_TEST(2, a_replica_supplies_the_blocks_of_a_snapshot_whose_deletion_is_still_under_way)
{
	const struct uuid layer_id = an_id(LAYER);
	second_is_about_to_be_erased(w);
	int err;
	while ((err = real_ops->call(w->places[0].replica, call_layer_delete(&layer_id))) == OXE_BUSY)
		fiber_sleep(NS_PER_MS);
	CHECK_OK(err);
	waits_for(w, all_are_members);
	CHECK(reads_as(w, VOLUME_BYTES - BLOCK, BLOCK, 0xa7));
}

CRC_TEST(2, a_scrub_takes_a_block_from_a_replica_that_is_not_in_sync)
{
	second_leaves_and_first_rots_unnoticed(w);
	second_answers_and_cannot_join(w);
	mirror_scrub_start(w->m, 0);
	waits_for(w, scrub_is_over);
	CHECK(scrubbed.repaired_bytes == BLOCK && scrubbed.left_bytes == 0);
	CHECK(copy_reads_as(w, 0, 0, 0xa7));
}

static void first_rots_where_only_a_rebuilding_replica_was_written(struct world *w)
{
	writes(w, MiB, BLOCK, 1);
	second_joins(w);
	writes(w, 0, BLOCK, 0xa7);
	disk_rots(w, 0, 0xa7);
}

CRC_TEST(1, a_read_takes_a_block_from_the_new_writes_of_a_rebuilding_replica)
{
	first_rots_where_only_a_rebuilding_replica_was_written(w);
	CHECK(reads_as(w, 0, BLOCK, 0xa7));
}

CRC_TEST(1, a_rebuild_that_starts_again_discards_no_write_that_is_damaged_elsewhere)
{
	first_rots_where_only_a_rebuilding_replica_was_written(w);
	goes_away(w, 1);
	CHECK_OK(mirror_grow(w->m, TiB)); /* what the replica never had is not gone through */
	w->places[0].answer[LAYER_READ] = 0;
	comes_back(w, 1);
	CHECK(w->places[0].calls[SUMS] < 1000);
	both_have_it(w, 0xa7);
}

CRC_TEST(2, a_write_of_part_of_a_damaged_block_repairs_it_and_fails_no_replica)
{
	writes_two_marked(w);
	disk_rots(w, 0, 0xa7);
	disk_rots(w, 1, 0xa8);
	uint64_t epoch = w->view.epoch;
	writes(w, 512, 5 * BLOCK, 0xa7); /* it begins in the first damaged block, and ends in the second */
	CHECK_OK(mirror_zero(w->m, 5 * BLOCK, 512, 0));
	writes(w, 5 * BLOCK, 512, 0xa8);
	CHECK_EQ(w->view.epoch, epoch);
	for (uint32_t i = 0; i < 2; i++)
		CHECK(copy_reads_as(w, i, 0, 0xa7) && copy_reads_as(w, i, 5 * BLOCK, 0xa8));
}

CRC_TEST(2, a_write_of_part_of_a_lost_block_fails_and_leaves_the_replicas_equal)
{
	static uint8_t data[2 * BLOCK];
	writes_two_marked(w);
	disk_rots(w, 0, 0xa7);
	disk_rots(w, 1, 0xa7);
	CHECK_ERR(mirror_write(w->m, data, 512, sizeof(data), 0), OXE_IO);
	waits_for(w, nothing_is_unsettled);
	CHECK_ERR(read_err(w, 0), OXE_IO);
	scrubs(w);
	CHECK(scrubbed.left_bytes == BLOCK && all_are_members(w));
}

CRC_TEST(2, a_replica_with_damaged_metadata_gives_its_good_blocks_before_it_is_deleted)
{
	snapshot_of_two_marked(w);
	writes(w, 2 * MiB, BLOCK, 0xa9);
	disk_rots(w, 0, 0xa7);
	disk_rots(w, 0, 0xa9);
	calls_itself_damaged(w, 1);
	waits_for(w, all_are_members);
	CHECK_EQ(w->places[1].calls[ERASE], 1);
	CHECK(snapshot_reads_as(w, LAYER, 0, 0xa7) && reads_as(w, 2 * MiB, BLOCK, 0xa9));
}

CRC_TEST(3, the_search_for_good_blocks_does_not_go_through_holes_while_an_in_sync_replica_is_away)
{
	CHECK_OK(mirror_grow(w->m, 4 * GiB));
	w->places[1].answer[EXTENTS] = OXE_CLOSED;
	calls_itself_damaged(w, 2);
	while (!w->places[2].calls[ERASE])
		fiber_sleep(10 * NS_PER_MS);
	CHECK(w->places[1].away && w->places[0].calls[SUMS] < 1000);
}

/* The second is rebuilt from its damaged snapshot on, which writes that snapshot's data over its head. */
CRC_TEST(2, a_replica_gives_its_good_blocks_before_it_is_rebuilt_from_a_lower_layer)
{
	mirror_with_limits(w, NS_PER_S, 0);
	snapshot_of_two_marked(w);
	writes(w, 0, BLOCK, 0xa9);
	goes_away(w, 1);
	fiber_sleep(10 * NS_PER_S);
	disk_rots(w, 1, 0xa8);
	disk_rots(w, 0, 0xa9);
	comes_back(w, 1);
	both_have_it(w, 0xa9);
	CHECK(copy_snapshot_reads_as(w, 1, LAYER, 5 * BLOCK, 0xa8));
}

/* ---- versions of a block that have one CRC ---- */

static const uint8_t *version_of(int value)
{
	static uint8_t data[BLOCK];
	memset(data, 0xb0, BLOCK);
	data[BLOCK - 100] = (uint8_t)value;
	own_crc_put(data + BLOCK - 512, OWN_CRC_SECTOR, 0, 0);
	return data;
}

static void writes_version(struct world *w, int value)
{
	CHECK_OK(mirror_write(w->m, version_of(value), 0, BLOCK, VOL_FUA));
}

/* Behind the mirror's back, as an older release may have left it. */
static void copy_gets_version(struct world *w, uint32_t index, int value)
{
	struct vol *vol;
	const struct uuid id = an_id(VOLUME_ID);
	CHECK_OK(vol_open(w->places[index].pool, &id, &vol));
	CHECK_OK(vol_write(vol, version_of(value), 0, BLOCK, VOL_FUA));
	vol_close(vol);
}

static bool copy_has_version(struct world *w, uint32_t index, int value)
{
	uint8_t data[BLOCK];
	struct vol *vol;
	const struct uuid id = an_id(VOLUME_ID);
	CHECK_OK(vol_open(w->places[index].pool, &id, &vol));
	CHECK_OK(vol_read(vol, data, 0, BLOCK));
	vol_close(vol);
	return memcmp(data, version_of(value), BLOCK) == 0;
}

static uint64_t version_find(struct sim_disk *disk, int value)
{
	uint8_t found[BLOCK] = {0};
	uint64_t at = 0;
	while (memcmp(found, version_of(value), BLOCK) != 0)
		sim_disk_peek(disk, found, BLOCK, at += BLOCK);
	return at;
}

static struct sim_disk *disk_of(struct world *w, uint32_t index)
{
	char path[20];
	disk_path(index, path);
	return sim_disk_find(w->node, path);
}

/* Replaces so many bytes at the start of that version. */
static void version_rots(struct world *w, uint32_t index, int value, size_t len_bytes)
{
	uint8_t block[BLOCK];
	const uint64_t at = version_find(disk_of(w, index), value);
	memcpy(block, version_of(value), BLOCK);
	sim_disk_poke(disk_of(w, index), memset(block, 1 + (int)index, len_bytes), BLOCK, at);
}

static void second_misses_a_version(struct world *w)
{
	writes_version(w, 1);
	w->places[1].away = true;
	writes_version(w, 2);
	waits_for(w, one_is_out);
}

CRC_TEST(2, a_returning_replica_gets_a_version_with_the_same_crc)
{
	second_misses_a_version(w);
	comes_back(w, 1);
	CHECK(copy_has_version(w, 1, 2));
}

CRC_TEST(2, a_resync_tells_versions_with_the_same_crc_apart)
{
	writes_version(w, 1);
	copy_gets_version(w, 1, 2);
	mirror_again(w);
	waits_for(w, nothing_is_unsettled);
	CHECK_EQ(copy_has_version(w, 0, 2), copy_has_version(w, 1, 2));
}

CRC_TEST(2, a_stale_version_with_the_same_crc_repairs_no_block_that_was_being_written)
{
	second_misses_a_version(w);
	version_rots(w, 0, 2, 1);
	comes_back(w, 1);
	CHECK_ERR(read_err(w, 0), OXE_IO);
}

/* It has the latest version, but to the next engine it looks as it does after second_misses_a_version. */
static void second_leaves_without_a_proof(struct world *w)
{
	writes_version(w, 1);
	w->places[1].away = true;
	writes(w, BLOCK, BLOCK, 2);
	waits_for(w, one_is_out);
	version_rots(w, 0, 1, BLOCK);
	mirror_again(w);
}

static void only_a_user_restores_it(struct world *w, uint32_t index)
{
	power_goes(w, 0, 0);
	serves(w);
	scrubs(w);
	CHECK_ERR(read_err(w, 0), OXE_IO);
	mirror_again(w);
	mirror_scrub_start_with(w->m, &(struct scrub_options){.accepts_damage = true});
	waits_for(w, scrub_is_over);
	CHECK(scrubbed.accepted_bytes == BLOCK && scrubbed.left_bytes == 0);
	CHECK(copy_has_version(w, index, 1));
}

CRC_TEST(2, a_returning_replica_keeps_a_version_that_nothing_proves)
{
	second_leaves_without_a_proof(w);
	comes_back(w, 1);
	only_a_user_restores_it(w, 0);
}

CRC_TEST(2, a_version_that_nothing_proves_outlives_the_replica_that_had_it)
{
	second_leaves_without_a_proof(w);
	comes_back(w, 1);
	CHECK_OK(mirror_copy_forget(w->m, &w->places[1].pool_id, 0));
	only_a_user_restores_it(w, 0);
}

CRC_TEST(2, a_version_that_nothing_proves_moves_to_a_later_replica)
{
	second_leaves_without_a_proof(w);
	comes_back(w, 1);
	CHECK_OK(mirror_copy_forget(w->m, &w->places[0].pool_id, 0));
	mirror_again(w);
	CHECK_OK(mirror_copy_add(w->m, &w->places[2].pool_id));
	waits_for(w, two_are_members);
	CHECK_OK(mirror_copy_forget(w->m, &w->places[1].pool_id, 0));
	only_a_user_restores_it(w, 2);
}

CRC_TEST(2, a_version_that_nothing_proves_moves_to_an_earlier_placeholder)
{
	second_leaves_without_a_proof(w);
	third_replaces_the_first(w);
	comes_back(w, 1);
	CHECK_OK(mirror_copy_forget(w->m, &w->places[1].pool_id, 0));
	only_a_user_restores_it(w, 2);
}

CRC_TEST(2, a_replica_that_lost_power_keeps_a_version_that_nothing_proves)
{
	writes_version(w, 1);
	mirror_close(w->m);
	loses_power(w, 1, BLOCK, 0);
	version_rots(w, 0, 1, BLOCK);
	w->places[1].away = false;
	mirror_up(w);
	serves(w);
	waits_for(w, nobody_may_lack);
	fiber_sleep(60 * NS_PER_S); /* until the damaged block is no longer among the recent writes */
	only_a_user_restores_it(w, 0);
}

static void second_leaves_with_a_version(struct world *w)
{
	writes_version(w, 1);
	fiber_sleep(60 * NS_PER_S);
	goes_away(w, 1);
}

CRC_TEST(2, a_stale_version_with_the_same_crc_repairs_no_block_that_was_written_later)
{
	second_leaves_with_a_version(w);
	writes_version(w, 2);
	version_rots(w, 0, 2, 1);
	comes_back(w, 1);
	CHECK_ERR(read_err(w, 0), OXE_IO);
}

/* ---- pools that store hashes ---- */

/* Where the disk has that version, it gets the one before. */
static void version_is_lost(struct world *w, uint32_t index, int value)
{
	const uint64_t at = version_find(disk_of(w, index), value);
	sim_disk_poke(disk_of(w, index), version_of(value - 1), BLOCK, at);
}

static bool reads_version(struct world *w, int value)
{
	uint8_t data[BLOCK];
	return mirror_read(w->m, data, 0, BLOCK) == 0 && memcmp(data, version_of(value), BLOCK) == 0;
}

MIRROR_TEST(2, a_lost_write_of_a_block_with_its_own_crc_is_noticed_and_repaired)
{
	writes_version(w, 1);
	writes_version(w, 2);
	version_is_lost(w, 0, 2);
	CHECK(reads_version(w, 2));
	CHECK(copy_has_version(w, 0, 2));
}

MIRROR_TEST(2, a_stale_replica_does_not_repair_a_lost_write_that_has_also_rotted)
{
	second_misses_a_version(w);
	const uint64_t at = version_find(disk_of(w, 0), 2);
	version_is_lost(w, 0, 2);
	bit_flips(disk_of(w, 0), at);
	comes_back(w, 1);
	CHECK_ERR(read_err(w, 0), OXE_IO);
}

MIRROR_TEST(2, a_hash_proves_a_version_that_was_written_just_before_its_replica_left)
{
	second_leaves_without_a_proof(w);
	comes_back(w, 1);
	CHECK(reads_version(w, 1));
	CHECK(copy_has_version(w, 0, 1) && copy_has_version(w, 1, 1));
}

PLACES_TEST(2, crc_places, ~1u, a_placeholder_in_a_pool_with_crcs_is_repaired_by_the_hash_that_it_was_given)
{
	second_leaves_without_a_proof(w);
	third_replaces_the_first(w);
	comes_back(w, 1);
	CHECK(reads_version(w, 1));
	CHECK(copy_has_version(w, 2, 1));
}

static void both_rot_in_other_sectors(struct world *w)
{
	writes_version(w, 1);
	fiber_sleep(60 * NS_PER_S);
	for (uint32_t i = 0; i < 2; i++) {
		static const uint8_t garbage[512] = {1};
		sim_disk_poke(disk_of(w, i), garbage, sizeof(garbage),
			      version_find(disk_of(w, i), 1) + 512 * i);
	}
}

MIRROR_TEST(2, two_in_sync_replicas_with_different_damage_in_one_block_repair_it)
{
	both_rot_in_other_sectors(w);
	CHECK(reads_version(w, 1));
	CHECK(copy_has_version(w, 0, 1) && copy_has_version(w, 1, 1));
}

PLACES_TEST(2, crc_places, ~2u, one_hash_is_enough_to_put_a_block_together)
{
	both_rot_in_other_sectors(w);
	CHECK(reads_version(w, 1));
	scrubs(w);
	CHECK(copy_has_version(w, 0, 1) && copy_has_version(w, 1, 1));
}

CRC_TEST(2, a_crc_alone_proves_no_mixture_of_two_damaged_blocks)
{
	both_rot_in_other_sectors(w);
	CHECK_ERR(read_err(w, 0), OXE_IO);
}

/* ---- more of replicas that are not in sync ---- */

CRC_TEST(2, a_stale_replica_repairs_a_block_that_was_not_written_since_it_left)
{
	second_leaves_with_a_version(w);
	version_rots(w, 0, 1, BLOCK);
	rebuild_delay(w->m->set->replicas[1], ALWAYS_NS);
	w->places[1].away = false;
	fiber_sleep(10 * NS_PER_S);
	CHECK_OK(read_err(w, 0));
	CHECK(copy_has_version(w, 0, 1));
}

CRC_TEST(2, a_replica_that_lost_power_repairs_a_block_from_a_snapshot_that_both_have)
{
	writes_version(w, 1);
	snapshot(w, LAYER, "one");
	writes(w, BLOCK, BLOCK, 2);
	mirror_close(w->m);
	loses_power(w, 1, BLOCK, 0);
	version_rots(w, 0, 1, BLOCK);
	w->places[1].away = false;
	mirror_up(w);
	CHECK_OK(read_err(w, 0));
	CHECK(copy_has_version(w, 0, 1));
}

CRC_TEST(3, two_stale_replicas_do_not_outvote_a_version_with_the_same_crc)
{
	writes_version(w, 1);
	copy_gets_version(w, 2, 2);
	scrubs(w);
	CHECK(scrubbed.left_bytes == BLOCK && copy_has_version(w, 2, 2));
}

CRC_TEST(2, a_scrub_takes_the_version_that_was_written_after_a_snapshot)
{
	writes_version(w, 1);
	snapshot(w, LAYER, "one");
	copy_gets_version(w, 1, 2);
	scrubs(w);
	CHECK(scrubbed.repaired_bytes == BLOCK && copy_has_version(w, 0, 2));
}

CRC_TEST(2, a_flushed_neighbour_that_both_disks_have_lost_is_no_torn_write)
{
	writes_version(w, 1);
	writes(w, BLOCK, BLOCK, 2);
	version_rots(w, 0, 1, BLOCK);
	version_rots(w, 1, 1, BLOCK);
	power_goes(w, SIZE_MAX, SIZE_MAX);
	CHECK_ERR(read_err(w, 0), OXE_IO);
	mirror_scrub_start_with(w->m, &(struct scrub_options){.accepts_damage = true});
	waits_for(w, scrub_is_over);
	both_have_it(w, 0); /* the bytes may be another volume's */
}

/* ---- one replica is killed, and the other loses power ---- */

static int read_after_the_second_lost_power(struct world *w, int unflushed)
{
	marks_begin(w);
	caching_begins(w);
	writes_version(w, 1);
	CHECK_OK(mirror_flush(w->m));
	writes(w, BLOCK, BLOCK, 2);
	if (unflushed)
		CHECK_OK(mirror_write(w->m, version_of(unflushed), 0, BLOCK, 0));
	version_rots(w, 0, unflushed ?: 1, BLOCK);
	copy_gets_version(w, 1, 1);
	loses_power(w, 1, BLOCK, 0);
	w->places[1].away = false;
	session_reopen(w->m->set->replicas[1]);
	fiber_sleep(NS_PER_S);
	CHECK_OK(mirror_flush(w->m));
	CHECK_EQ(w->m->set->departures, 0);
	return read_err(w, 0);
}

CRC_TEST(2, a_replica_that_lost_power_repairs_a_block_that_its_primary_had_flushed)
{
	CHECK_OK(read_after_the_second_lost_power(w, 0));
	CHECK(copy_has_version(w, 0, 1));
}

CRC_TEST(2, a_replica_that_lost_power_does_not_bring_back_the_version_before_an_unflushed_write)
{
	CHECK_ERR(read_after_the_second_lost_power(w, 2), OXE_IO);
}

CRC_TEST(2, a_replica_that_lost_its_log_keeps_a_cached_write_and_does_not_spread_rot_beside_it)
{
	writes_version(w, 1);
	writes(w, BLOCK, BLOCK, 2);
	CHECK_OK(mirror_flush(w->m));
	writes(w, BLOCK, BLOCK, 3);
	version_rots(w, 0, 1, BLOCK);
	w->places[0].stays_up = true;
	power_goes(w, SIZE_MAX, 0);
	CHECK(reads_as(w, BLOCK, BLOCK, 3));
	CHECK_OK(read_err(w, 0));
	CHECK(copy_has_version(w, 0, 1) && copy_has_version(w, 1, 1));
}

CRC_TEST(2, a_stale_replica_repairs_rot_in_a_region_that_was_marked_when_it_left)
{
	writes_version(w, 1);
	lists_are_trimmed(w);
	w->places[1].away = true;
	writes(w, BLOCK, BLOCK, 2);
	CHECK_EQ(w->m->set->departures, 1);
	writes(w, BLOCK, BLOCK, 3);
	version_rots(w, 0, 1, BLOCK);
	power_goes(w, SIZE_MAX, SIZE_MAX);
	serves(w);
	comes_back(w, 1);
	CHECK_OK(read_err(w, 0));
	CHECK(copy_has_version(w, 0, 1) && copy_has_version(w, 1, 1));
}

/* ---- damage and power cuts ---- */

/* Block 0 is flushed, and after a power cut both disks return the same wrong bytes. Only another region was being written. */
MIRROR_TEST(2, equal_damage_on_two_disks_is_no_write_where_none_was_under_way)
{
	writes_two_marked(w);
	CHECK_OK(mirror_flush(w->m));
	fiber_sleep(60 * NS_PER_S);
	writes(w, VOLUME_BYTES - BLOCK, BLOCK, 2);
	disk_rots(w, 0, 0xa7);
	disk_rots(w, 1, 0xa7);
	power_goes(w, SIZE_MAX, SIZE_MAX);
	serves(w);
	CHECK_ERR(read_err(w, 0), OXE_IO);
}

static void first_is_killed_and_second_loses_power(struct world *w)
{
	writes(w, 0, BLOCK, 0xa6);
	CHECK_OK(mirror_flush(w->m));
	writes(w, 0, BLOCK, 0xa7);
	w->places[0].stays_up = true;
	power_goes(w, SIZE_MAX, 0);
	serves(w);
	CHECK(reads_as(w, 0, BLOCK, 0xa7));
	both_have_it(w, 0xa7);
}

MIRROR_TEST(2, an_acknowledged_write_that_only_a_killed_replica_has_does_not_give_way_to_the_version_before)
{
	first_is_killed_and_second_loses_power(w);
}

MIRROR_TEST(2, an_earlier_power_cut_does_not_let_an_acknowledged_write_give_way_either)
{
	writes(w, MiB, BLOCK, 1);
	power_goes(w, SIZE_MAX, SIZE_MAX);
	waits_for(w, nobody_may_lack);
	first_is_killed_and_second_loses_power(w);
}

MIRROR_TEST(2, a_block_is_not_undecided_while_the_next_source_of_its_resync_can_read_it)
{
	struct range held;
	writes_two_marked(w);
	loses_power(w, 1, 0, 0xa6);
	w->places[1].away = false;
	CHECK_OK(mirror_flush(w->m));
	CHECK_OK(pool_checkpoint(w->places[1].pool));
	disk_rots(w, 1, 0xa6);
	power_goes_and_third_is_filled_before_the_resync(w, &held);
	CHECK_EQ(sources_next(w->m, 0, 0), 1u << 1);
	CHECK(verify_all(w->m->set->replicas[2]));
	CHECK(mirror_lost_blocks(w->m) != LOST_BLOCKS_FOUND);
	CHECK(rescue_for_all(w->m, NULL, 0)); /* as if the first had only just repaired it */
	gate_range_unlock(w->m, &held);
	CHECK(reads_as(w, 0, BLOCK, 0xa7));
}

/* Another request has had the block decided. Then a power cut undoes that. */
MIRROR_TEST(1, a_read_that_fails_in_a_new_session_has_its_block_decided_again)
{
	writes(w, 0, BLOCK, 1);
	w->places[0].read_errors = (const int[]){OXE_IO, OXE_IO, OXE_CLOSED, OXE_IO, 0};
	CHECK(reads_as(w, 0, BLOCK, 1));
	CHECK_EQ(*w->places[0].read_errors, 0);
}

static void power_goes_after_the_first_rots(struct world *w)
{
	writes_two_marked(w);
	w->places[1].away = true;
	writes(w, 9 * BLOCK, BLOCK, 2);
	waits_for(w, one_is_out);
	CHECK_OK(mirror_flush(w->m));
	disk_rots(w, 0, 0xa7);
	power_goes(w, SIZE_MAX, SIZE_MAX);
	serves(w);
}

MIRROR_TEST(2, damage_from_before_a_power_cut_is_not_copied_over_a_returning_replica)
{
	power_goes_after_the_first_rots(w);
	comes_back(w, 1);
	both_have_it(w, 0xa7);
}

MIRROR_TEST(2, an_engine_that_knows_of_no_power_cut_takes_the_block_from_a_returning_replica)
{
	power_goes_after_the_first_rots(w);
	mirror_again(w);
	comes_back(w, 1);
	both_have_it(w, 0xa7);
}

/* The engine no longer knows where the second replica left, as after a rebuild that had to start again. */
MIRROR_TEST(2, its_hash_proves_a_block_also_if_nobody_knows_when_the_replica_left)
{
	power_goes_after_the_first_rots(w);
	waits_for(w, nothing_is_unsettled);
	mirror_close(w->m);
	view_replica_unknown(&w->view.replicas[1]);
	mirror_up(w);
	serves(w);
	comes_back(w, 1);
	both_have_it(w, 0xa7);
}
