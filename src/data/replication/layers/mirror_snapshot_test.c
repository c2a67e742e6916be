/* mirror_snapshot_test.c: snapshots, reverts, growth, clones and internal layers. */
#include "doubles/mirror_world.h"

/* ---- layers ----------------------------------------------------------------------------------------------------------------- */

/* It had everything when the snapshot was asked for, and has not when it is back. */
MIRROR_TEST(2, a_snapshot_is_the_same_in_a_copy_whose_machine_was_off_while_it_was_taken)
{
	writes(w, 0, BLOCK, 1);
	CHECK_OK(mirror_flush(w->m));
	writes(w, 0, BLOCK, 2);
	w->places[1].answer[SEAL] = OXE_CLOSED;
	sim_at(w->sim, sim_now_ns(w->sim) + 500 * NS_PER_MS, second_is_back_without_its_last_write, w);
	snapshot(w, LAYER, "s");
	waits_for(w, all_are_members);
	CHECK(snapshot_is(w, 0, LAYER, 2) && snapshot_is(w, 1, LAYER, 2));
	CHECK(copy_reads_as(w, 0, 0, 2) && copy_reads_as(w, 1, 0, 2));
}

MIRROR_TEST(2, a_copy_that_does_not_say_which_layers_it_has_costs_no_snapshot)
{
	snapshot(w, LAYER, "s");
	mirror_close(w->m);
	w->places[1].answer[LAYERS] = OXE_CLOSED;
	mirror_up(w);
	fiber_sleep(NS_PER_S);
	w->places[1].answer[LAYERS] = 0;
	w->places[1].away = false;
	serves(w);
	CHECK_STR(snapshots(w), "s");
}

/* ---- media ------------------------------------------------------------------------------------------------------------------ */

MIRROR_TEST(2, a_joining_copy_that_cannot_read_what_it_had_is_filled_all_the_same)
{
	writes(w, 0, CHUNK, 1);
	goes_away(w, 1);
	writes(w, 0, CHUNK, 2);
	w->places[1].answer[SUMS] = OXE_IO;
	comes_back(w, 1);
	w->places[1].answer[SUMS] = 0;
	CHECK(copy_reads_as(w, 1, 0, 2));
}

MIRROR_TEST(2, a_read_is_answered_when_each_block_of_it_can_be_read_in_some_member)
{
	writes(w, 0, CHUNK, 1);
	w->places[0].bad_end = BLOCK;
	w->places[1].bad_end = 3 * BLOCK;
	CHECK(reads_as(w, 0, CHUNK, 1));
}

MIRROR_TEST(2, a_long_read_with_damaged_blocks_takes_few_calls)
{
	_Alignas(BLOCK) static uint8_t written[VOLUME_BYTES], data[VOLUME_BYTES];
	for (size_t i = 0; i < sizeof(written); i++)
		written[i] = (uint8_t)(i % 251);
	CHECK_OK(mirror_write(w->m, written, 0, sizeof(written), 0));
	w->places[0].bad_end = 3 * MiB + BLOCK;
	w->places[1].bad_end = 3 * MiB + 3 * BLOCK;
	CHECK_OK(mirror_read(w->m, data, 512, VOLUME_BYTES - 1024));
	CHECK(memcmp(data, written + 512, VOLUME_BYTES - 1024) == 0);
	CHECK(w->places[0].calls[READ] + w->places[1].calls[READ] < 64);
}

MIRROR_TEST(3, a_joining_copy_gets_from_another_member_what_one_cannot_read)
{
	writes(w, 0, CHUNK, 1);
	goes_away(w, 2);
	writes(w, 0, CHUNK, 2);
	w->places[0].answer[SUMS] = w->places[0].answer[LAYER_READ] = OXE_IO;
	comes_back(w, 2);
	w->places[0].answer[SUMS] = w->places[0].answer[LAYER_READ] = 0;
	CHECK(copy_reads_as(w, 2, 0, 2));
}

/* ---- snapshots -------------------------------------------------------------------------------------------------------------- */

MIRROR_TEST(3, a_snapshot_is_as_old_in_a_copy_that_was_away_when_it_was_taken)
{
	struct snapshot_info s[3];
	struct uuid id = an_id(LAYER);
	goes_away(w, 2);
	snapshot(w, LAYER, "s");
	fiber_sleep(5 * NS_PER_S);
	comes_back(w, 2);
	for (unsigned i = 0; i < 3; i++)
		CHECK_OK(layer_get_any(w->places[i].pool, &id, &s[i]));
	CHECK_EQ(s[0].created_wall_ns, s[1].created_wall_ns);
	CHECK_EQ(s[0].created_wall_ns, s[2].created_wall_ns);
}

MIRROR_TEST(2, a_snapshot_that_one_member_cannot_read_is_read_from_another)
{
	uint8_t data[BLOCK];
	struct uuid id = an_id(LAYER), nobody_s = an_id(LAYER + 9);
	writes(w, 0, CHUNK, 1);
	snapshot(w, LAYER, "s");
	writes(w, 0, CHUNK, 2);
	w->places[0].answer[LAYER_READ] = OXE_IO;
	CHECK(snapshot_reads_as(w, LAYER, 0, 1));
	CHECK_EQ(w->places[1].calls[LAYER_READ], 1);
	w->places[1].answer[LAYER_READ] = OXE_IO;
	CHECK_ERR(mirror_layer_read(w->m, &id, data, 0, BLOCK), OXE_IO);
	memset(w->places[0].answer, 0, sizeof(w->places[0].answer));
	CHECK_ERR(mirror_layer_read(w->m, &nobody_s, data, 0, BLOCK), OXE_NOENT);
	CHECK_ERR(mirror_layer_read(w->m, &id, data, VOLUME_BYTES, BLOCK), OXE_RANGE);
}

MIRROR_TEST(3, a_snapshot_that_a_lost_copy_has_not_made_is_made_there_before_anything_more_is_written)
{
	w->swap_ns = 20 * NS_PER_MS;
	writes(w, 0, BLOCK, 1);
	w->places[1].answer[SEAL] = OXE_CLOSED;
	fiber_spawn(rt_current(), "snapshot", snapshot_alone, w);
	fiber_sleep(100 * NS_PER_MS);
	fiber_spawn(rt_current(), "write", write_alone, w);
	fiber_sleep(100 * NS_PER_MS);
	w->places[2].away =
		true; /* for good: it is put out, and the view changed before the snapshot is gone on with */
	fiber_sleep(500 * NS_PER_MS);
	w->places[1].answer[SEAL] = 0;
	w->places[1].away = false;
	waits_for(w, both_alone_are_done);
	CHECK(layer_reads_as(w, 0, LAYER, 1));
	CHECK(layer_reads_as(w, 1, LAYER, 1));
	CHECK(reads_as(w, 0, BLOCK, 2));
}

/* Its engine died before the other had made it, and whoever wanted it asks again. */
MIRROR_TEST(2, a_snapshot_that_one_copy_alone_has_at_a_start_is_made_anew_when_it_is_asked_for_again)
{
	writes(w, 0, BLOCK, 1);
	mirror_close(w->m);
	seals_there(w, 1);
	mirror_up(w);
	writes(w, 0, BLOCK, 2);
	snapshot(w, LAYER + 9, "both");
	CHECK(layer_reads_as(w, 0, LAYER + 9, 2) && layer_reads_as(w, 1, LAYER + 9, 2));
}

static void write_refused(void *arg)
{
	struct world *w = arg;
	uint8_t data[BLOCK];
	memset(data, 2, sizeof(data));
	CHECK_ERR(mirror_write(w->m, data, 0, sizeof(data), 0), OXE_NOSPC);
	w->alone++;
}

MIRROR_TEST(2, a_snapshot_waits_until_what_a_full_pool_refused_is_settled)
{
	writes(w, 0, BLOCK, 1);
	w->places[1].answer[WRITE] = OXE_NOSPC;
	fiber_spawn_big(rt_current(), "write", write_refused, w);
	fiber_yield();
	snapshot(w, LAYER, "s");
	CHECK_EQ(w->alone, 1);
	CHECK(layer_reads_as(w, 0, LAYER, 1) && layer_reads_as(w, 1, LAYER, 1));
}

static void trim_refused(void *arg)
{
	struct world *w = arg;
	CHECK_ERR(mirror_trim(w->m, 0, CHUNK), OXE_NOSPC);
	w->alone++;
}

/* Unlike a write, a trim is not undone, and leaves the replicas different until their resync. */
MIRROR_TEST(2, a_snapshot_waits_for_the_resync_of_a_trim_that_one_pool_refuses_meanwhile)
{
	writes(w, 0, CHUNK, 1);
	w->places[1].answer[TRIM] = OXE_NOSPC;
	fiber_spawn_big(rt_current(), "trim", trim_refused, w);
	fiber_yield();
	snapshot(w, LAYER, "s");
	CHECK_EQ(w->alone, 1);
	CHECK(layer_reads_as(w, 0, LAYER, 1) && layer_reads_as(w, 1, LAYER, 1));
}

MIRROR_TEST(2, what_changed_since_a_snapshot_is_told_of_the_volume_and_of_a_later_one)
{
	struct vol_extent extents[4];
	struct uuid first = an_id(LAYER), second = an_id(LAYER + 1);
	size_t count = 0;
	snapshot(w, LAYER, "one");
	writes(w, CHUNK, CHUNK, 1);
	snapshot(w, LAYER + 1, "two");
	CHECK_OK(mirror_extents(w->m, NULL, &second, 0, 4 * CHUNK, extents, 4, &count));
	CHECK_EQ(count, 3);
	for (size_t i = 0; i < count; i++)
		CHECK(!(extents[i].flags & VOL_EXTENT_CHANGED));
	CHECK_OK(mirror_extents(w->m, &second, &first, 0, 4 * CHUNK, extents, 4, &count));
	CHECK_EQ(count, 3);
	CHECK_EQ(extents[1].offset_bytes, CHUNK);
	CHECK_EQ(extents[1].len_bytes, CHUNK);
	CHECK(extents[1].flags & VOL_EXTENT_CHANGED);
	CHECK_ERR(mirror_extents(w->m, NULL, NULL, VOLUME_BYTES, BLOCK, extents, 4, &count), OXE_RANGE);
}

MIRROR_TEST(3, a_snapshot_is_renamed_on_every_member_and_on_one_that_was_away_when_it_is_filled)
{
	struct uuid one = an_id(LAYER), two = one;
	struct snapshot_info info;
	two.b[15]++;
	snapshot(w, LAYER, "one");
	CHECK_OK(mirror_snapshot(w->m, &two, "two", NULL));
	CHECK_ERR(mirror_layer_rename(w->m, &one, "two"), OXE_EXISTS);
	CHECK_ERR(mirror_layer_rename(w->m, &one, "~two"), OXE_INVAL);
	CHECK_ERR(mirror_layer_rename(w->m, &(struct uuid){{1}}, "x"), OXE_NOENT);
	goes_away(w, 1);
	CHECK_OK(mirror_layer_rename(w->m, &one, "three"));
	CHECK_OK(mirror_layer_rename(w->m, &two, "one"));
	CHECK_OK(mirror_layer_rename(w->m, &one, "two"));
	CHECK_OK(mirror_layer_rename(w->m, &one, "two"));
	CHECK_STR(snapshots(w), "two one");
	comes_back(w, 1);
	for (uint32_t i = 0; i < PLACES; i++) {
		CHECK_OK(snapshot_get(w->places[i].pool, &one, &info));
		CHECK_STR(info.name, "two");
		CHECK_OK(snapshot_get(w->places[i].pool, &two, &info));
		CHECK_STR(info.name, "one");
	}
}

MIRROR_TEST(2, a_name_that_only_one_copy_has_when_an_engine_starts_is_made_the_name_in_all)
{
	struct uuid one = an_id(LAYER);
	struct snapshot_info info[2];
	snapshot(w, LAYER, "one");
	mirror_close(w->m);
	CHECK_OK(snapshot_rename(w->places[1].pool, &one, "uno"));
	mirror_up(w);
	serves(w);
	for (uint32_t i = 0; i < 2; i++)
		CHECK_OK(snapshot_get(w->places[i].pool, &one, &info[i]));
	CHECK_STR(info[0].name, info[1].name);
	CHECK_STR(snapshots(w), info[0].name);
}

/* ---- going back ------------------------------------------------------------------------------------------------------------- */

MIRROR_TEST(3, a_volume_that_goes_back_has_the_content_and_size_of_its_youngest_snapshot)
{
	struct mirror_status status;
	writes(w, 0, CHUNK, 1);
	snapshot(w, LAYER, "s");
	writes(w, 0, 2 * CHUNK, 2);
	CHECK_OK(mirror_grow(w->m, 2 * VOLUME_BYTES));
	writes(w, VOLUME_BYTES, CHUNK, 3);
	CHECK_OK(goes_back(w, LAYER, HEAD));
	CHECK(reads_as(w, 0, CHUNK, 1));
	CHECK(reads_as(w, CHUNK, CHUNK, 0));
	mirror_status(w->m, &status);
	CHECK_EQ(status.size_bytes, VOLUME_BYTES);
	CHECK_OK(mirror_grow(w->m, 2 * VOLUME_BYTES));
	CHECK(reads_as(w, VOLUME_BYTES, CHUNK, 0));
	for (uint32_t i = 0; i < PLACES; i++)
		CHECK(copy_reads_as(w, i, 0, 1) && copy_reads_as(w, i, CHUNK, 0));
}

MIRROR_TEST(2, going_back_asked_for_again_changes_nothing_whatever_was_written_and_started_since)
{
	writes(w, 0, CHUNK, 1);
	snapshot(w, LAYER, "s");
	writes(w, 0, CHUNK, 2);
	CHECK_OK(goes_back(w, LAYER, HEAD));
	writes(w, 0, CHUNK, 3);
	CHECK_OK(goes_back(w, LAYER, HEAD));
	CHECK(reads_as(w, 0, CHUNK, 3));
	goes_away(w, 1);
	comes_back(w, 1);
	mirror_again(w);
	CHECK_OK(goes_back(w, LAYER, HEAD));
	CHECK(reads_as(w, 0, CHUNK, 3));
	CHECK_OK(goes_back(w, LAYER, HEAD + 1));
	CHECK(reads_as(w, 0, CHUNK, 1));
}

MIRROR_TEST(2, a_snapshot_that_has_younger_ones_is_gone_back_to_when_they_are_deleted)
{
	struct uuid younger = an_id(LAYER + 1);
	snapshot(w, LAYER, "one");
	writes(w, 0, CHUNK, 2);
	snapshot(w, LAYER + 1, "two");
	CHECK_ERR(goes_back(w, LAYER, HEAD), OXE_BUSY);
	CHECK_ERR(goes_back(w, LAYER + 5, HEAD), OXE_NOENT);
	CHECK_OK(mirror_layer_delete(w->m, &younger));
	CHECK_OK(goes_back(w, LAYER, HEAD));
	CHECK(reads_as(w, 0, CHUNK, 0));
}

MIRROR_TEST(2, a_revert_that_one_member_has_made_and_the_other_has_not_is_made_by_the_next_start)
{
	writes(w, 0, CHUNK, 1);
	snapshot(w, LAYER, "s");
	writes(w, 0, CHUNK, 2);
	w->places[1].answer[REVERT] = OXE_BUSY;
	fiber_spawn(rt_current(), "revert", revert_alone, w);
	waits_for(w, view_goes_back);
	fiber_sleep(100 * NS_PER_MS); /* virtual: the other has made it */
	CHECK(copy_reads_as(w, 0, 0, 1) && copy_reads_as(w, 1, 0, 2));
	mirror_close(w->m);
	w->places[1].answer[REVERT] = 0;
	mirror_up(w);
	serves(w);
	CHECK(!view_is_reverting(&w->view));
	CHECK(copy_reads_as(w, 0, 0, 1) && copy_reads_as(w, 1, 0, 1));
	CHECK_OK(goes_back(w, LAYER, HEAD));
	CHECK(reads_as(w, 0, CHUNK, 1));
}

MIRROR_TEST(2, a_session_that_ends_while_its_replica_is_created_does_not_end_the_engine)
{
	w->places[2].answer[CREATE] = OXE_FENCED;
	CHECK_OK(mirror_copy_add(w->m, &w->places[2].pool_id));
	while (!w->places[2].calls[CREATE])
		fiber_sleep(NS_PER_MS);
	w->places[2].answer[CREATE] = 0;
	waits_for(w, all_are_members);
}

MIRROR_TEST(3, a_member_that_is_lost_while_the_volume_goes_back_is_compared_whole_when_it_returns)
{
	writes(w, 0, CHUNK, 1);
	snapshot(w, LAYER, "s");
	writes(w, 0, CHUNK, 2);
	writes(w, 2 * MiB, CHUNK, 2);
	fiber_sleep(20 * NS_PER_S); /* virtual: no intent says where to look */
	w->places[2].answer[REVERT] = OXE_CLOSED;
	CHECK_OK(goes_back(w, LAYER, HEAD));
	w->places[2].answer[REVERT] = 0;
	comes_back(w, 2);
	CHECK(copy_reads_as(w, 2, 0, 1));
	CHECK(copy_reads_as(w, 2, 2 * MiB, 0));
}

MIRROR_TEST(3, a_copy_that_was_away_before_the_volume_went_back_is_compared_whole_when_it_returns)
{
	writes(w, 0, CHUNK, 1);
	snapshot(w, LAYER, "s");
	writes(w, 2 * MiB, CHUNK, 2);
	goes_away(w, 2);
	CHECK_OK(goes_back(w, LAYER, HEAD));
	writes(w, 3 * MiB, CHUNK, 4);
	comes_back(w, 2);
	CHECK(copy_reads_as(w, 2, 0, 1));
	CHECK(copy_reads_as(w, 2, 2 * MiB, 0));
	CHECK(copy_reads_as(w, 2, 3 * MiB, 4));
}

MIRROR_TEST(2, a_revert_that_no_copy_will_make_is_taken_back_and_the_asker_told)
{
	writes(w, 0, CHUNK, 1);
	snapshot(w, LAYER, "s");
	writes(w, 0, CHUNK, 2);
	w->places[0].answer[REVERT] = w->places[1].answer[REVERT] = OXE_NOSPC;
	CHECK_ERR(goes_back(w, LAYER, HEAD), OXE_NOSPC);
	CHECK(reads_as(w, 0, CHUNK, 2));
	CHECK_EQ(view_count(&w->view, VIEW_MEMBER), 2);
	w->places[0].answer[REVERT] = w->places[1].answer[REVERT] = 0;
	CHECK_OK(goes_back(w, LAYER, HEAD));
	CHECK(reads_as(w, 0, CHUNK, 1));
}

/* ---- growing ---------------------------------------------------------------------------------------------------------------- */

MIRROR_TEST(2, a_volume_is_larger_when_every_copy_is_also_if_one_was_lost_while_it_grew)
{
	w->places[1].away = true;
	fiber_spawn_big(rt_current(), "back", back_in_a_second, w);
	CHECK_OK(mirror_grow(w->m, 2 * VOLUME_BYTES));
	writes(w, VOLUME_BYTES, BLOCK, 3);
	CHECK(copy_reads_as(w, 0, VOLUME_BYTES, 3) && copy_reads_as(w, 1, VOLUME_BYTES, 3));
}

/* It has grown on some: there is no way back, whoever is put out. */
MIRROR_TEST(3, a_volume_serves_and_is_larger_when_a_copy_is_lost_for_good_while_it_grows)
{
	w->places[1].away = true;
	CHECK_OK(mirror_grow(w->m, 2 * VOLUME_BYTES));
	writes(w, VOLUME_BYTES, BLOCK, 3);
	CHECK(copy_reads_as(w, 0, VOLUME_BYTES, 3) && copy_reads_as(w, 2, VOLUME_BYTES, 3));
}

/* What the joining copy has done would else have to be done by the only member, too, which cannot: and the volume would serve no more. */
MIRROR_TEST(1, what_the_only_member_has_no_room_for_is_refused_and_not_begun_while_another_copy_joins)
{
	struct mirror_status status;
	struct uuid layer_id = an_id(LAYER);
	writes(w, 0, CHUNK, 1);
	second_joins(w);
	w->places[0].answer[GROW] = OXE_NOSPC;
	CHECK_ERR(mirror_grow(w->m, 2 * VOLUME_BYTES), OXE_NOSPC);
	w->places[0].answer[GROW] = 0;
	w->places[0].answer[SEAL] = OXE_NOSPC;
	CHECK_ERR(mirror_snapshot(w->m, &layer_id, "s", NULL), OXE_NOSPC);
	writes(w, 0, CHUNK, 2);
	CHECK(reads_as(w, 0, CHUNK, 2));
	mirror_status(w->m, &status);
	CHECK_EQ(status.size_bytes, VOLUME_BYTES);
}

MIRROR_TEST(1, a_joining_copy_grows_with_the_member_whose_answer_was_lost)
{
	writes(w, 0, CHUNK, 1);
	second_joins(w);
	w->places[0].is_unheard = true;
	CHECK_OK(mirror_grow(w->m, 2 * VOLUME_BYTES));
	writes(w, VOLUME_BYTES, BLOCK, 3);
	CHECK(reads_as(w, VOLUME_BYTES, BLOCK, 3));
}

/* ---- layers that no user named ---------------------------------------------------------------------------------------------- */

MIRROR_TEST(3, layers_are_kept_for_a_copy_that_is_away_and_merged_when_it_is_back)
{
	struct mirror_status status;
	writes(w, 0, 2 * MiB, 1);
	fiber_sleep(20 * NS_PER_S); /* virtual: until nothing is at risk any more */
	goes_away(w, 2);
	writes(w, 0, CHUNK, 2);
	fiber_sleep(60 * NS_PER_S);
	CHECK_EQ(system_layers(w, 0), 1);
	comes_back(w, 2);
	mirror_status(w->m, &status);
	CHECK(status.copies[2].compared_bytes + status.copies[2].filled_bytes <= MiB);
	waits_for(w, none_is_left);
	CHECK_EQ(system_layers(w, 2), 0);
	CHECK(copy_reads_as(w, 2, 0, 2) && copy_reads_as(w, 2, MiB, 1));
}

MIRROR_TEST(2, an_internal_layer_that_only_one_replica_still_has_is_merged_by_the_next_engine)
{
	struct uuid volume_id = an_id(VOLUME_ID), layer_id = an_id(LAYER);
	writes(w, 0, CHUNK, 1);
	mirror_close(w->m);
	CHECK_OK(layer_seal(w->places[1].pool, &volume_id, &layer_id, "~left-over", 0, NULL));
	mirror_up(w);
	serves(w);
	fiber_sleep(5 * NS_PER_S);
	CHECK(none_is_left(w));
	CHECK(copy_reads_as(w, 1, 0, 1));
}

/* Somebody wrote to it meanwhile, whom the mirror knows nothing of: only who looks everywhere sees it. */
static void returns_and_is_compared_whole(struct world *w)
{
	CHECK(uuid_is_nil(&w->view.replicas[2].seal_id));
	copy_changes(w, 2, 3 * MiB, 9);
	comes_back(w, 2);
	CHECK(copy_reads_as(w, 2, 0, 2) && copy_reads_as(w, 2, MiB, 1) && copy_reads_as(w, 2, 3 * MiB, 0));
}

MIRROR_TEST(3, layers_are_let_go_of_when_a_copy_has_been_away_for_too_long_and_it_is_compared_whole)
{
	mirror_with_limits(w, 10 * NS_PER_S, 0);
	writes(w, 0, 2 * MiB, 1);
	goes_away(w, 2);
	writes(w, 0, CHUNK, 2);
	CHECK_EQ(system_layers(w, 0), 1);
	waits_for(w, none_is_left);
	returns_and_is_compared_whole(w);
}

MIRROR_TEST(3, layers_are_let_go_of_when_too_much_was_written_since_a_copy_left_and_it_is_compared_whole)
{
	mirror_with_limits(w, 0, MiB);
	writes(w, 0, 2 * MiB, 1);
	goes_away(w, 2);
	writes(w, 0, CHUNK, 2);
	fiber_sleep(20 * NS_PER_S);
	CHECK_EQ(system_layers(w, 0), 1);
	writes(w, 0, MiB, 2);
	waits_for(w, none_is_left);
	returns_and_is_compared_whole(w);
}

/* ---- clones ----------------------------------------------------------------------------------------------------------------- */

static uint64_t filled_bytes(struct world *w, uint32_t index)
{
	struct mirror_status status;
	mirror_status(w->m, &status);
	return status.copies[index].filled_bytes;
}

static struct volume_info info_of(struct world *w, uint32_t index, unsigned id)
{
	struct uuid volume_id = an_id(id);
	struct volume_info info;
	CHECK_OK(volume_get_any(w->places[index].pool, &volume_id, &info));
	return info;
}

static void origin_is_deleted(struct world *w, uint32_t copies)
{
	struct uuid id = an_id(VOLUME_ID);
	for (uint32_t i = 0; i < copies; i++)
		CHECK_OK(replica_local_delete(w->places[i].door, &id));
}

MIRROR_TEST(3, a_clone_s_new_copy_shares_what_is_in_its_pool_already_and_nothing_is_moved)
{
	writes(w, 0, MiB, 1);
	snapshot(w, LAYER, "s");
	writes(w, 0, CHUNK, 2);
	becomes_a_clone(w, 2);
	waits_for(w, all_are_members);
	CHECK_EQ(filled_bytes(w, 2), 0);
	CHECK(info_of(w, 2, CLONE_ID).is_clone);
	CHECK(reads_as(w, 0, MiB, 1));
	writes(w, 0, CHUNK, 3);
	snapshot(w, LAYER + 1, "own");
	goes_away(w, 1);
	writes(w, CHUNK, CHUNK, 4);
	origin_is_deleted(w, 3);
	comes_back(w, 1);
	CHECK_STR(snapshots(w), "own");
	for (uint32_t i = 0; i < PLACES; i++) {
		struct uuid id = an_id(CLONE_ID);
		uint8_t data[BLOCK];
		struct vol *vol;
		CHECK_OK(vol_open(w->places[i].pool, &id, &vol));
		for (uint32_t j = 0; j < 3; j++) {
			CHECK_OK(vol_read(vol, data, j * CHUNK, sizeof(data)));
			CHECK(all_are(data, sizeof(data), j == 0 ? 3 : j == 1 ? 4 : 1));
		}
		vol_close(vol);
	}
}

MIRROR_TEST(2, a_clone_s_copy_where_its_origin_has_none_is_filled_with_all_that_is_read)
{
	writes(w, 0, MiB, 1);
	snapshot(w, LAYER, "s");
	becomes_a_clone(w, 2);
	waits_for(w, all_are_members);
	CHECK_EQ(filled_bytes(w, 2), MiB);
	CHECK(!info_of(w, 2, CLONE_ID).is_clone);
	goes_away(w, 0);
	goes_away(w, 1);
	CHECK(reads_as(w, 0, MiB, 1) && reads_as(w, MiB, MiB, 0));
}

static bool none_is_a_clone(struct world *w)
{
	for (uint32_t i = 0; i < PLACES; i++)
		if (info_of(w, i, CLONE_ID).is_clone)
			return false;
	return true;
}

MIRROR_TEST(3, a_clone_is_flattened_in_every_pool_also_where_a_copy_was_away_when_it_was_asked_for)
{
	writes(w, 0, MiB, 1);
	snapshot(w, LAYER, "s");
	becomes_a_clone(w, 3);
	goes_away(w, 2);
	mirror_flatten(w->m, true);
	fiber_sleep(NS_PER_S);
	CHECK(!info_of(w, 0, CLONE_ID).is_clone && info_of(w, 2, CLONE_ID).is_clone);
	comes_back(w, 2);
	waits_for(w, none_is_a_clone);
	origin_is_deleted(w, 3);
	CHECK(reads_as(w, 0, MiB, 1));
}

MIRROR_TEST(2, what_a_snapshot_takes_is_what_a_member_says)
{
	struct snapshot_usage usage;
	struct uuid id = an_id(LAYER), none = an_id(LAYER + 1);
	writes(w, 0, MiB, 1);
	snapshot(w, LAYER, "s");
	writes(w, 0, CHUNK, 2);
	CHECK_OK(mirror_layer_usage(w->m, &id, &usage));
	CHECK_EQ(usage.referenced_bytes, MiB);
	CHECK_EQ(usage.exclusive_bytes, CHUNK);
	CHECK_ERR(mirror_layer_usage(w->m, &none, &usage), OXE_NOENT);
}

/* ---- a snapshot is the same in every copy ---------------------------------------------------------------------------------------- */

MIRROR_TEST(2, a_snapshot_that_one_member_made_unheard_is_not_made_by_the_other_after_more_was_written)
{
	writes(w, 0, VOLUME_BYTES, 1);
	w->places[0].is_unheard = true;
	loses_power(w, 1, 0, 1);
	fiber_spawn(rt_current(), "snapshot", snapshot_is_tried, w);
	fiber_sleep(100 * NS_PER_MS);
	w->places[1].away = false;
	writes(w, 0, BLOCK, 2);
	fiber_sleep(NS_PER_S);
	nothing_differs(w);
}

MIRROR_TEST(1, a_joining_copy_whose_machine_was_off_while_the_member_sealed_does_not_seal_what_is_left)
{
	struct place *p = &w->places[1];
	writes(w, 0, BLOCK, 1);
	second_joins(w);
	writes(w, BLOCK, BLOCK, 2);
	w->places[0].seal_ns = NS_PER_S;
	fiber_spawn(rt_current(), "snapshot", snapshot_is_tried, w);
	fiber_sleep(NS_PER_MS);
	CHECK_OK(real_ops->call(p->replica, call_zero(BLOCK, BLOCK, 0)));
	loses_power(w, 1, 0, 0);
	replica_tell_lost(p->replica);
	fiber_sleep(NS_PER_MS);
	p->away = false;
	w->places[0].answer[LAYER_READ] = 0;
	nothing_differs(w);
}

MIRROR_TEST(1, a_snapshot_that_is_asked_for_again_while_a_copy_joins_does_not_keep_it_from_becoming_whole)
{
	writes(w, 0, BLOCK, 1);
	snapshot(w, LAYER, "s");
	second_joins(w);
	uint64_t seals = w->places[1].calls[SEAL];
	snapshot(w, LAYER, "s");
	CHECK_EQ(w->places[1].calls[SEAL], seals);
	w->places[0].answer[LAYER_READ] = 0;
	nothing_differs(w);
}

BOTH_WAYS_TEST(3, a_copy_that_is_filled_from_two_members_in_turn_keeps_nothing_that_only_the_first_ever_had)
{
	copy_changes(w, 0, 0, 3);
	w->places[2].away = true;
	writes(w, 512 * KiB, BLOCK, 1); /* they seal while they differ */
	CHECK_OK(mirror_zero(w->m, 0, BLOCK, 0));
	snapshot(w, LAYER, "s");
	w->places[2].away = false;
	while (w->places[2].calls[FILL] == 0)
		fiber_sleep(100 * NS_PER_US);
	w->places[0].answer[LAYERS] = OXE_CLOSED; /* before the next layer */
	fiber_sleep(NS_PER_S);
	w->places[0].answer[LAYERS] = 0;
	w->places[0].away = false;
	nothing_differs(w);
}
