/* mirror_rebuild_test.c: rebuilds, also in full or damaged pools. */
#include "doubles/mirror_world.h"

/* ---- filling ---------------------------------------------------------------------------------------------------------------- */

MIRROR_TEST(2, a_new_copy_is_filled_without_comparing_what_it_cannot_have)
{
	struct mirror_status status;
	writes(w, 0, 2 * MiB, 1);
	snapshot(w, LAYER, "s");
	writes(w, MiB, CHUNK, 2);
	(void)added_within_ns(w);
	CHECK_EQ(w->places[0].calls[SUMS] + w->places[1].calls[SUMS] + w->places[2].calls[SUMS], 0);
	mirror_status(w->m, &status);
	CHECK_EQ(status.copies[2].compared_bytes, 0);
	CHECK_EQ(status.copies[2].filled_bytes, 2 * MiB + CHUNK);
	CHECK_EQ(status.copies[2].fill_done_bytes, 2 * MiB + CHUNK);
	CHECK_EQ(status.copies[2].fill_todo_bytes, 2 * MiB + CHUNK);
	CHECK(copy_snapshot_reads_as(w, 2, LAYER, MiB, 1) && copy_reads_as(w, 2, MiB, 2));
}

MIRROR_TEST(1, what_is_written_in_parts_of_blocks_while_a_copy_joins_is_in_it_with_all_around_it)
{
	writes(w, 0, CHUNK, 1);
	second_joins(w);
	writes(w, 512, 512, 2);
	w->places[0].answer[LAYER_READ] = 0;
	waits_for(w, all_are_members);
	goes_away(w, 0);
	CHECK(reads_as(w, 0, 512, 1) && reads_as(w, 512, 512, 2) && reads_as(w, 1024, CHUNK - 1024, 1));
}

MIRROR_TEST(2, what_one_member_cannot_read_a_new_copy_gets_from_another)
{
	writes(w, 0, CHUNK, 1);
	w->places[0].answer[LAYER_READ] = OXE_IO;
	(void)added_within_ns(w);
	CHECK(copy_reads_as(w, 2, 0, 1));
}

/* The other was being read, and the engine died before it could be asked again. What is younger than the snapshot was missed by nobody. */
MIRROR_TEST(2, a_copy_that_left_when_it_alone_had_deleted_a_snapshot_has_what_was_written_after_it)
{
	struct uuid id = an_id(LAYER);
	writes(w, 0, BLOCK, 1);
	snapshot(w, LAYER, "s");
	writes(w, 0, BLOCK, 2);
	fiber_sleep(10 * NS_PER_S);
	CHECK_OK(snapshot_delete(w->places[1].pool, &id));
	CHECK_OK(pool_jobs_wait(w->places[1].pool));
	goes_away(w, 1);
	comes_back(w, 1);
	CHECK(copy_reads_as(w, 0, 0, 2) && copy_reads_as(w, 1, 0, 2));
	CHECK(layer_reads_as(w, 1, LAYER, 1));
}

/* All that is left to do is to put its new head there; and then the layer is not what the member has. */
MIRROR_TEST(1, a_joining_copy_whose_join_layer_differs_joins_anew_and_is_not_waited_for_for_ever)
{
	struct replica_state state;
	struct uuid id = an_id(VOLUME_ID);
	writes(w, 0, CHUNK, 1);
	second_joins(w);
	mirror_close(w->m);
	struct replica *r = copy_find(w, &w->places[1].pool_id, &id);
	CHECK_OK(replica_run(r, call_open(w->view.epoch, &w->view.engine_id, &state)));
	CHECK_OK(replica_run(r, call_fill_seal(&w->view.replicas[1].join_id, "~empty", 0)));
	r->ops->close(r);
	w->places[0].answer[LAYER_READ] = 0;
	mirror_up(w);
	waits_for(w, all_are_members);
	CHECK(copy_reads_as(w, 1, 0, 1));
}

/* Its machine stood still meanwhile: what it knows is what was. */
MIRROR_TEST(2, an_engine_that_was_replaced_does_not_say_that_a_snapshot_is_not_there)
{
	struct mirror *old = w->m;
	struct uuid id = an_id(LAYER);
	mirror_up(w);
	serves(w);
	snapshot(w, LAYER, "s");
	CHECK_ERR(mirror_layer_rename(old, &id, "t"), OXE_FENCED);
	mirror_close(old);
}

MIRROR_TEST(3, a_copy_that_lost_a_snapshot_while_it_was_away_gets_it_back)
{
	struct uuid id = an_id(LAYER);
	writes(w, 0, CHUNK, 1);
	snapshot(w, LAYER, "one");
	writes(w, 0, CHUNK, 2);
	snapshot(w, LAYER + 1, "two");
	goes_away(w, 2);
	writes(w, 2 * MiB, CHUNK, 3);
	CHECK_OK(snapshot_delete(w->places[2].pool, &id));
	comes_back(w, 2);
	CHECK(copy_snapshot_reads_as(w, 2, LAYER, 0, 1));
	CHECK(copy_snapshot_reads_as(w, 2, LAYER + 1, 0, 2));
	CHECK(copy_reads_as(w, 2, 2 * MiB, 3) && copy_reads_as(w, 2, 0, 2));
}

MIRROR_TEST(2, a_rebuild_that_reads_ahead_puts_each_window_in_its_place_and_wastes_one_for_each_run)
{
	static const uint8_t values[] = {1, 2, 3, 4, 0, 5, 0, 6, 7, 0, 0, 8, 9, 10, 11, 12};
	static_assert(sizeof(values) * WINDOW_BYTES == VOLUME_BYTES, "the last run has nothing after it");
	for (size_t i = 0; i < sizeof(values); i++)
		if (values[i])
			writes(w, i * WINDOW_BYTES, WINDOW_BYTES, values[i]);
	(void)added_within_ns(w);
	CHECK_EQ(w->places[0].calls[LAYER_READ] + w->places[1].calls[LAYER_READ], 12 + 2);
	for (size_t i = 0; i < sizeof(values); i++)
		CHECK(copy_reads_as(w, 2, i * WINDOW_BYTES, values[i]));
}

MIRROR_TEST(2, a_copy_that_is_being_filled_keeps_to_the_limit_as_it_is_now)
{
	writes(w, 0, VOLUME_BYTES, 1);
	mirror_fill_limit(w->m, 1); /* after the first window the next would come in days */
	CHECK_OK(mirror_copy_add(w->m, &w->places[2].pool_id));
	fiber_sleep(10 * NS_PER_S);
	CHECK_EQ(view_count(&w->view, VIEW_JOINING), 1);
	mirror_fill_limit(w->m, MiB);
	uint64_t changed_ns = rt_now_ns(rt_current());
	waits_for(w, all_are_members);
	uint64_t took_ns = rt_now_ns(rt_current()) - changed_ns;
	CHECK(took_ns > (VOLUME_BYTES / MiB - 1) * NS_PER_S && took_ns < (VOLUME_BYTES / MiB + 1) * NS_PER_S);
}

/* How long it takes while others write all the time. */
static uint64_t added_under_load_ns(struct world *w, bool is_paced)
{
	writers_are_paced = is_paced;
	writes(w, 0, 4 * MiB, 1);
	writers_begin(w);
	uint64_t ns = added_within_ns(w);
	writers_end();
	writers_are_paced = false;
	return ns;
}

static struct rebuild_trial {
	bool is_paced;
	bool has_slow_disks;
	uint64_t took_ns;
} trial;

static void trial_body(struct world *w)
{
	if (trial.has_slow_disks)
		disks_become_slow(w);
	pacer_share_set(0); /* so small a volume would fit into one slice */
	trial.took_ns = added_under_load_ns(w, trial.is_paced);
}

/* In a world of its own. */
static uint64_t rebuild_under_load_ns(bool is_paced, bool has_slow_disks)
{
	trial = (struct rebuild_trial){is_paced, has_slow_disks};
	world_run(2, trial_body);
	return trial.took_ns;
}

TEST(filling_rests_while_clients_write_so_that_it_has_no_more_than_its_share)
{
	uint64_t at_once_ns = rebuild_under_load_ns(false, false);
	CHECK(rebuild_under_load_ns(true, false) > 3 * at_once_ns);
}

/* A window takes longer than at its least rate: it does not rest on top of that. */
TEST(filling_gets_on_beside_clients_also_where_everything_takes_long)
{
	uint64_t at_once_ns = rebuild_under_load_ns(false, true);
	CHECK(rebuild_under_load_ns(true, true) < at_once_ns * 3 / 2);
}

MIRROR_TEST(3, a_rebuild_passes_over_holes_although_a_further_member_lacks_the_layer)
{
	const struct skip_side sides[] = {
		{w->m->set->replicas[0]}, {w->m->set->replicas[1]}, {w->m->set->replicas[2]}};
	writes(w, MiB, BLOCK, 1);
	w->places[2].answer[EXTENTS] = OXE_NOENT;
	CHECK_EQ(skip_ahead(&(struct skip){.end_bytes = VOLUME_BYTES, .minds_surplus = true}, sides, 3, 0),
		 MiB);
	/* A scrub or a resync compares with every member. */
	CHECK_EQ(skip_ahead(&(struct skip){.end_bytes = VOLUME_BYTES}, sides, 3, 0), 0);
}

/* ---- a copy whose own metadata is damaged -------------------------------------------------------------------------------------- */

/* It left with a snapshot, and missed something. */
static void comes_back_damaged(struct world *w, uint32_t index)
{
	writes(w, 0, MiB, 1);
	snapshot(w, LAYER, "s");
	goes_away(w, index);
	writes(w, CHUNK, MiB, 2);
	w->places[index].is_damaged = true;
	w->places[index].away = false;
}

MIRROR_TEST(3, a_copy_whose_metadata_is_damaged_is_made_anew_once_and_is_a_member_again)
{
	comes_back_damaged(w, 2);
	uint64_t epoch = w->view.epoch;
	waits_for(w, all_are_members);
	CHECK_EQ(w->places[2].calls[ERASE], 1);
	CHECK(w->view.epoch <= epoch + 6);
	CHECK_EQ(copy_status(w, 2).refused_since_wall_ns, 0);
	CHECK(copy_reads_as(w, 2, 0, 1) && copy_reads_as(w, 2, CHUNK, 2));
	goes_away(w, 0);
	goes_away(w, 1);
	CHECK(reads_as(w, 0, CHUNK, 1) && reads_as(w, CHUNK, MiB, 2));
	CHECK(snapshot_reads_as(w, LAYER, CHUNK, 1));
}

MIRROR_TEST(2, a_member_that_calls_its_own_metadata_damaged_is_made_anew)
{
	calls_itself_damaged(w, 1);
	waits_for(w, all_are_members);
	CHECK_EQ(w->places[1].calls[ERASE], 1);
	CHECK(copy_reads_as(w, 1, 0, 2) && copy_reads_as(w, 1, BLOCK, 1));
}

MIRROR_TEST(3, a_damaged_copy_that_cannot_be_made_anew_is_left_in_peace_and_the_status_says_since_when)
{
	w->places[2].answer[ERASE] = OXE_CORRUPT;
	comes_back_damaged(w, 2);
	fiber_sleep(60 * NS_PER_S);
	uint64_t epoch = w->view.epoch, since_wall_ns = copy_status(w, 2).refused_since_wall_ns;
	fiber_sleep(1800 * NS_PER_S);
	CHECK_EQ(w->view.epoch, epoch);
	CHECK(w->places[2].calls[ERASE] < 30);
	CHECK(since_wall_ns && copy_status(w, 2).refused_since_wall_ns == since_wall_ns);
	CHECK_ERR(copy_status(w, 2).refused_err, OXE_CORRUPT);
	w->places[2].answer[ERASE] = 0;
	fiber_sleep(200 * NS_PER_S);
	CHECK(all_are_members(w));
}

MIRROR_TEST(3, a_copy_that_cannot_be_filled_joins_again_later_each_time)
{
	comes_back_damaged(w, 2);
	w->places[2].answer[FILL] = OXE_NOSPC;
	w->places[2].is_damaged = false;
	fiber_sleep(300 * NS_PER_S);
	uint64_t epoch = w->view.epoch;
	fiber_sleep(1200 * NS_PER_S);
	CHECK(w->view.epoch <= epoch + 40);
	CHECK_EQ(w->places[2].calls[ERASE], 0);
	w->places[2].answer[FILL] = 0;
	fiber_sleep(200 * NS_PER_S);
	CHECK(all_are_members(w));
}

MIRROR_TEST(3, a_replica_that_keeps_failing_beside_a_long_rebuild_does_not_use_up_the_layers)
{
	writes(w, 0, BLOCK, 1);
	goes_away(w, 1);
	goes_away(w, 2);
	writes(w, 0, VOLUME_BYTES, 2);
	mirror_fill_limit(w->m, 1);
	w->places[1].away = false;
	for (unsigned i = 0; i < 100; i++) {
		w->places[2].away = false;
		fiber_sleep(20 * NS_PER_S);
		goes_away(w, 2);
	}
	CHECK(system_layers(w, 0) < REPLICA_LAYERS_MAX - MIRROR_SNAPSHOTS_MAX);
	CHECK_EQ(w->view.replicas[1].role, VIEW_JOINING);
	w->places[2].away = false;
	mirror_fill_limit(w->m, 0);
	fiber_sleep(200 * NS_PER_S);
	CHECK(all_are_members(w));
}

MIRROR_TEST(3, overwrites_fit_into_a_full_pool_while_a_replica_is_offline)
{
	overwrites_all(w, 1);
	pool_fills_up(w, 1, MiB);
	goes_away(w, 2);
	overwrites_all(w, 2);
	CHECK(none_is_left(w) && !copy_status(w, 1).full_ns);
	comes_back(w, 2);
	CHECK(copy_reads_as(w, 1, VOLUME_BYTES - BLOCK, 2) && copy_reads_as(w, 2, VOLUME_BYTES - BLOCK, 2));
}

MIRROR_TEST(3, a_write_that_a_group_snapshot_has_held_waits_that_much_less_for_space)
{
	uint8_t data[BLOCK] = {2};
	writes(w, 0, BLOCK, 1);
	goes_away(w, 2);
	w->places[1].answer[WRITE] = OXE_NOSPC;
	const uint64_t began_ns = rt_now_ns(rt_current());
	fiber_sleep(3 * NS_PER_S);
	mirror_client_waited(w->m, began_ns);
	CHECK_ERR(mirror_write(w->m, data, 0, BLOCK, 0), OXE_NOSPC);
	const uint64_t waited_ns = rt_now_ns(rt_current()) - began_ns;
	CHECK(waited_ns > SPACE_WAIT_NS - NS_PER_S && waited_ns < SPACE_WAIT_NS + 2 * NS_PER_S);
}

MIRROR_TEST(2, an_internal_layer_that_one_member_lacks_does_not_make_a_rebuild_compare_the_whole_volume)
{
	const struct uuid volume_id = an_id(VOLUME_ID), odd_ids[] = {an_id(LAYER), an_id(LAYER + 1)};
	CHECK_OK(mirror_grow(w->m, GiB));
	writes(w, 0, BLOCK, 1);
	mirror_close(w->m);
	for (uint32_t i = 0; i < 2; i++)
		CHECK_OK(layer_seal(w->places[i].pool, &volume_id, &odd_ids[i], "~odd", 0, NULL));
	w->view.replicas[w->view.replica_count++] =
		(struct view_replica){.pool_id = w->places[2].pool_id, .role = VIEW_ABSENT};
	mirror_up(w);
	serves(w);
	CHECK_EQ(system_layers(w, 0) + system_layers(w, 1), 0);
	waits_for(w, all_are_members);
	CHECK(w->places[2].calls[EXTENTS] < 100 && copy_reads_as(w, 2, 0, 1));
}

MIRROR_TEST(3, a_replica_that_left_for_a_planned_stop_gets_only_what_was_written_meanwhile)
{
	overwrites_all(w, 1);
	mirror_testify(w->m, &(struct mirror_testimony){.count = 1,
							.pool_ids = {w->places[2].pool_id},
							.of = {{.is_stopping = true}}});
	while (copy_status(w, 2).role != VIEW_ABSENT)
		fiber_sleep(NS_PER_MS);
	writes(w, 0, BLOCK, 2);
	CHECK(copy_reads_as(w, 2, 0, 1));
	mirror_testify(w->m, &(struct mirror_testimony){0});
	waits_for(w, all_are_members);
	CHECK(copy_reads_as(w, 2, 0, 2) && copy_reads_as(w, 2, VOLUME_BYTES - BLOCK, 1));
	CHECK_EQ(copy_status(w, 2).compared_bytes, 0);
	CHECK_EQ(copy_status(w, 2).filled_bytes, BLOCK);
}

MIRROR_TEST(1, a_rebuild_gives_way_to_overwrites_and_ends_later)
{
	overwrites_all(w, 1);
	pool_fills_up(w, 0, MiB);
	second_joins(w);
	overwrites_all(w, 2);
	w->places[0].answer[LAYER_READ] = 0;
	waits_for(w, all_are_members);
	CHECK_EQ(w->places[1].calls[ERASE], 0);
	CHECK(copy_reads_as(w, 1, 0, 2) && copy_reads_as(w, 1, VOLUME_BYTES - BLOCK, 2));
}

MIRROR_TEST(1, writes_that_would_not_fit_anyway_fail_and_stop_no_rebuild)
{
	uint8_t data[BLOCK] = {2};
	writes(w, 0, MiB, 1);
	pool_fills_up(w, 0, 0);
	CHECK_ERR(mirror_write(w->m, data, 2 * MiB, BLOCK, 0), OXE_NOSPC);
	CHECK(copy_status(w, 0).full_ns);
	second_joins(w);
	CHECK_ERR(mirror_write(w->m, data, 2 * MiB, BLOCK, 0), OXE_NOSPC);
	fiber_sleep(NS_PER_S);
	CHECK_EQ(copy_status(w, 1).joins_failed, 0);
}

/* Slowly, so that the test acts while the first part of the head is copied and the rest is not. */
static void third_joins_beside_low_pools(struct world *w)
{
	w->places[0].space = w->places[1].space =
		(struct mirror_pool_space){.free_bytes = MiB, .is_low = true};
	mirror_fill_limit(w->m, VOLUME_BYTES / 60);
	CHECK_OK(mirror_copy_add(w->m, &w->places[2].pool_id));
	while (copy_status(w, 2).filled_bytes < VOLUME_BYTES / 4)
		fiber_sleep(100 * NS_PER_MS);
	CHECK_EQ(view_count(&w->view, VIEW_JOINING), 1);
	CHECK_EQ(system_layers(w, 0) + system_layers(w, 1), 0);
}

MIRROR_TEST(2, overwrites_need_no_space_in_full_pools_while_a_new_replica_is_rebuilt)
{
	uint8_t data[BLOCK] = {2};
	writes(w, 0, VOLUME_BYTES - CHUNK, 1);
	pool_fills_up(w, 0, 0);
	pool_fills_up(w, 1, 0);
	CHECK_ERR(mirror_write(w->m, data, VOLUME_BYTES - BLOCK, BLOCK, 0), OXE_NOSPC);
	third_joins_beside_low_pools(w);
	CHECK_ERR(mirror_write(w->m, data, VOLUME_BYTES - BLOCK, BLOCK, 0), OXE_NOSPC);
	writes(w, 0, BLOCK, 2);
	writes(w, VOLUME_BYTES / 2, VOLUME_BYTES / 4, 3);
	CHECK_EQ(view_count(&w->view, VIEW_JOINING), 1);
	mirror_fill_limit(w->m, 0);
	waits_for(w, all_are_members);
	CHECK_EQ(w->places[0].calls[SEAL] + w->places[1].calls[SEAL], 0);
	CHECK(copy_reads_as(w, 2, 0, 2) && copy_reads_as(w, 2, BLOCK, 1));
	CHECK(copy_reads_as(w, 2, VOLUME_BYTES / 2, 3) &&
	      copy_reads_as(w, 2, VOLUME_BYTES - CHUNK - BLOCK, 1));
	CHECK(copy_reads_as(w, 2, VOLUME_BYTES - BLOCK, 0));
}

MIRROR_TEST(2, overwrites_need_no_space_in_full_pools_after_a_rebuild_has_failed)
{
	uint8_t data[BLOCK] = {2};
	writes(w, 0, VOLUME_BYTES - CHUNK, 1);
	pool_fills_up(w, 0, 0);
	pool_fills_up(w, 1, 0);
	CHECK_ERR(mirror_write(w->m, data, VOLUME_BYTES - BLOCK, BLOCK, 0), OXE_NOSPC);
	third_joins_beside_low_pools(w);
	writes(w, 0, BLOCK, 2);
	w->places[2].answer[FILL] = OXE_IO;
	while (!copy_status(w, 2).joins_failed)
		fiber_sleep(NS_PER_MS);
	writes(w, BLOCK, BLOCK, 3);
	w->places[2].answer[FILL] = 0;
	mirror_fill_limit(w->m, 0);
	waits_for(w, all_are_members);
	CHECK_EQ(w->places[0].calls[SEAL] + w->places[1].calls[SEAL], 0);
	CHECK(copy_reads_as(w, 2, 0, 2) && copy_reads_as(w, 2, BLOCK, 3) &&
	      copy_reads_as(w, 2, 2 * BLOCK, 1));
}

MIRROR_TEST(2, a_snapshot_during_a_rebuild_from_the_head_shows_no_later_write)
{
	overwrites_all(w, 1);
	third_joins_beside_low_pools(w);
	writes(w, 0, BLOCK, 2);
	snapshot(w, LAYER, "s");
	overwrites_all(w, 3);
	mirror_fill_limit(w->m, 0);
	waits_for(w, all_are_members);
	CHECK(copy_snapshot_reads_as(w, 2, LAYER, 0, 2) && copy_snapshot_reads_as(w, 2, LAYER, BLOCK, 1));
	CHECK(copy_snapshot_reads_as(w, 2, LAYER, VOLUME_BYTES - BLOCK, 1));
	CHECK(copy_reads_as(w, 2, VOLUME_BYTES - BLOCK, 3));
}

MIRROR_TEST(2, a_new_primary_makes_the_deferred_seal_and_keeps_the_snapshots)
{
	snapshot(w, LAYER, "s");
	overwrites_all(w, 1);
	third_joins_beside_low_pools(w);
	writes(w, 0, BLOCK, 2);
	CHECK_EQ(w->view.seal_count, 1);
	mirror_again(w);
	waits_for(w, all_are_members);
	CHECK(copy_snapshot_reads_as(w, 2, LAYER, 0, 0));
	CHECK(copy_reads_as(w, 2, 0, 2) && copy_reads_as(w, 2, VOLUME_BYTES - BLOCK, 1));
}

MIRROR_TEST(2, a_power_loss_during_a_rebuild_from_the_head_makes_the_members_seal)
{
	overwrites_all(w, 1);
	third_joins_beside_low_pools(w);
	writes(w, 0, BLOCK, 2);
	loses_power(w, 1, 0, 1);
	while (copy_status(w, 1).session == MIRROR_OPEN)
		fiber_sleep(NS_PER_MS);
	w->places[1].away = false;
	waits_for(w, nobody_may_lack);
	CHECK_EQ(view_count(&w->view, VIEW_MEMBER), 2);
	CHECK(system_layers(w, 0) > 0);
	mirror_fill_limit(w->m, 0);
	waits_for(w, all_are_members);
	CHECK(copy_reads_as(w, 1, 0, 2) && copy_reads_as(w, 2, 0, 2));
}

MIRROR_TEST(3, layers_for_an_offline_replica_go_when_a_pool_is_low_and_they_take_space)
{
	writes(w, 0, MiB, 1);
	w->places[1].space = (struct mirror_pool_space){.free_bytes = MiB, .is_low = true};
	goes_away(w, 2);
	fiber_sleep(20 * NS_PER_S);
	CHECK_EQ(system_layers(w, 0), 1);
	writes(w, 0, CHUNK, 2);
	waits_for(w, none_is_left);
}

static bool second_was_erased(struct world *w)
{
	return w->places[1].calls[ERASE] > 0;
}

MIRROR_TEST(1, a_new_replica_that_does_not_fit_leaves_the_last_space_to_others_and_is_deleted)
{
	overwrites_all(w, 1);
	pool_fills_up(w, 1, 3 * MiB);
	uint64_t before_bytes = data_bytes(w, 1);
	CHECK_OK(mirror_copy_add(w->m, &w->places[1].pool_id));
	for (unsigned i = 0; i < 100000 && !second_was_erased(w); i++) {
		CHECK(data_bytes(w, 1) < before_bytes + 2 * MiB);
		fiber_sleep(NS_PER_MS / 10);
	}
	CHECK(second_was_erased(w));
	CHECK_ERR(copy_status(w, 1).refused_err, OXE_NOSPC);
	w->places[1].answer[FILL] = OXE_NOSPC;
	fiber_sleep(10 * NS_PER_S);
	CHECK_EQ(data_bytes(w, 1), before_bytes);
}

MIRROR_TEST(1, nothing_is_copied_to_a_new_replica_until_its_pool_reports_enough_space)
{
	overwrites_all(w, 1);
	w->estimates_fills = true;
	mirror_again(w);
	w->places[1].space.free_bytes = VOLUME_BYTES - CHUNK;
	CHECK_OK(mirror_copy_add(w->m, &w->places[1].pool_id));
	fiber_sleep(10 * NS_PER_S);
	CHECK_EQ(w->places[1].calls[FILL], 0);
	w->places[1].space.free_bytes = VOLUME_BYTES;
	waits_for(w, all_are_members);
}

MIRROR_TEST(2, a_damaged_copy_is_kept_while_the_only_member_cannot_say_where_everything_is)
{
	w->places[0].answer[EXTENTS] = OXE_CORRUPT;
	calls_itself_damaged(w, 1);
	fiber_sleep(300 * NS_PER_S);
	CHECK_EQ(w->places[1].calls[ERASE], 0);
	CHECK(copy_status(w, 1).is_needed);
	w->places[0].answer[EXTENTS] = 0;
	fiber_sleep(200 * NS_PER_S);
	CHECK(all_are_members(w) && !copy_status(w, 1).is_needed);
}

static bool the_first_may_lack(struct world *w)
{
	return copy_status(w, 0).session == MIRROR_OPEN && copy_status(w, 0).may_lack;
}

/* For as long as it cannot be read it may lack something. */
BOTH_WAYS_TEST(1, what_the_only_member_refuses_is_the_client_s_answer_also_when_it_may_lack_something)
{
	uint8_t data[BLOCK] = {5};
	writes(w, 0, CHUNK, 1);
	second_joins(w);
	writes(w, 0, CHUNK, 1);
	w->places[0].answer[READ] = OXE_IO;
	loses_power(w, 0, 0, 1);
	fiber_sleep(NS_PER_S);
	w->places[0].away = false;
	waits_for(w, the_first_may_lack);
	w->places[0].answer[WRITE] = OXE_CORRUPT;
	CHECK_ERR(mirror_write(w->m, data, 2 * MiB, BLOCK, 0), OXE_CORRUPT);
	memset(w->places[0].answer, 0, sizeof(w->places[0].answer));
	waits_for(w, all_are_members);
}

static void write_to_the_damaged_alone(void *arg)
{
	uint8_t data[BLOCK] = {5};
	struct world *w = arg;
	CHECK_ERR(mirror_write(w->m, data, 0, BLOCK, 0), OXE_CORRUPT);
	w->alone++;
}

MIRROR_TEST(2, of_two_members_that_fail_one_after_the_other_one_is_put_out_and_nobody_waits_for_either)
{
	writes(w, 0, CHUNK, 2);
	w->places[0].is_stuck = true;
	w->places[0].answer[WRITE] = OXE_CORRUPT;
	fiber_spawn(rt_current(), "write", write_to_the_damaged_alone, w);
	fiber_sleep(100 * NS_PER_MS);
	w->places[1].answer[FLUSH] = OXE_IO;
	fiber_spawn(rt_current(), "flush", flush_alone, w);
	fiber_sleep(100 * NS_PER_MS);
	w->places[0].is_stuck = false;
	waits_for(w, both_alone_are_done);
	w->places[0].answer[WRITE] = w->places[1].answer[FLUSH] = 0;
	waits_for(w, all_are_members);
	CHECK(copy_reads_as(w, 1, BLOCK, 2));
}

/* A snapshot is being deleted. */
MIRROR_TEST(3, a_layer_that_one_member_cannot_read_and_another_has_no_more_is_asked_for_now_and_then)
{
	writes(w, 0, CHUNK, 1);
	goes_away(w, 2);
	writes(w, 0, CHUNK, 2);
	w->places[0].answer[EXTENTS] = w->places[0].answer[SUMS] = w->places[0].answer[LAYER_READ] =
		OXE_CORRUPT;
	w->places[1].answer[EXTENTS] = w->places[1].answer[SUMS] = w->places[1].answer[LAYER_READ] =
		OXE_NOENT;
	w->places[2].away = false;
	fiber_sleep(60 * NS_PER_S);
	CHECK(w->places[1].calls[SUMS] + w->places[1].calls[EXTENTS] < 200);
	memset(w->places[0].answer, 0, sizeof(w->places[0].answer));
	memset(w->places[1].answer, 0, sizeof(w->places[1].answer));
	waits_for(w, all_are_members);
	CHECK(copy_reads_as(w, 2, 0, 2));
}

/* ---- bookmarks ---- */

/* The last place gets a replica, which is at about 2 MiB on return. */
static void rebuild_gets_half_way(struct world *w)
{
	w->has_keepsakes = true;
	mirror_keep(w->m, KEEPSAKE_NOTE, "record", 6);
	fiber_sleep(20 * NS_PER_S);
	mirror_fill_limit(w->m, WINDOW_BYTES);
	CHECK_OK(mirror_copy_add(w->m, &w->places[2].pool_id));
	fiber_sleep(9 * NS_PER_S);
	mirror_fill_limit(w->m, 1);
	CHECK(view_find(&w->view, &w->places[2].pool_id)->bookmark.series != 0);
}

static void rebuild_ends(struct world *w)
{
	mirror_fill_limit(w->m, 0);
	comes_back(w, 2);
}

MIRROR_TEST(2, a_bookmark_stops_where_the_members_differ_in_an_internal_layer)
{
	const struct uuid volume_id = an_id(VOLUME_ID), layer_id = an_id(LAYER);
	writes(w, 0, VOLUME_BYTES, 1);
	fiber_sleep(20 * NS_PER_S);
	copy_changes(w, 0, MiB / 2, 7);
	w->places[0].answer[DELETE] = w->places[1].answer[DELETE] = OXE_BUSY;
	for (uint32_t i = 0; i < 2; i++)
		CHECK_OK(layer_seal(w->places[i].pool, &volume_id, &layer_id, "~old", 0, NULL));
	copy_changes(w, 0, MiB / 2, 1); /* as a scrub repairs it */
	rebuild_gets_half_way(w);
	CHECK(copy_reads_as(w, 2, MiB / 2, 7));
	CHECK_OK(mirror_copy_forget(w->m, &w->places[0].pool_id, 1));
	rebuild_ends(w);
	CHECK(copy_reads_as(w, 2, MiB / 2, 1));
}

MIRROR_TEST(2, a_bookmark_that_the_view_has_dropped_does_not_count)
{
	writes(w, 0, VOLUME_BYTES, 1);
	snapshot(w, LAYER, "s");
	rebuild_gets_half_way(w);
	mirror_close(w->m);
	w->view.replicas[2].bookmark = (struct bookmark){0}; /* as an older release writes it */
	copy_changes(w, 2, 0, 7);
	mirror_up(w);
	rebuild_ends(w);
	CHECK(copy_snapshot_reads_as(w, 2, LAYER, 0, 1));
}

static bool has_layer(struct world *w, uint32_t index, unsigned layer)
{
	const struct uuid id = an_id(layer);
	return layer_get_any(w->places[index].pool, &id, &(struct snapshot_info){0}) == 0;
}

static void snapshot_is_held(struct world *w)
{
	const struct uuid id = an_id(LAYER);
	writes(w, 0, VOLUME_BYTES, 1);
	snapshot(w, LAYER, "s");
	writes(w, 0, BLOCK, 2);
	rebuild_gets_half_way(w);
	CHECK_OK(mirror_layer_delete(w->m, &id));
	CHECK(!*snapshots(w) && has_layer(w, 0, LAYER));
}

MIRROR_TEST(2, the_id_and_name_of_a_held_snapshot_can_be_used_again)
{
	snapshot_is_held(w);
	snapshot(w, LAYER, "s");
	writes(w, 0, BLOCK, 3);
	rebuild_ends(w);
	for (uint32_t i = 0; i < PLACES; i++)
		CHECK(copy_snapshot_reads_as(w, i, LAYER, 0, 2) && copy_reads_as(w, i, 0, 3));
}

MIRROR_TEST(2, a_snapshot_that_only_one_replica_holds_as_deleted_is_deleted)
{
	const struct uuid id = an_id(LAYER);
	snapshot_is_held(w);
	CHECK_OK(layer_rename(w->places[0].pool, &id, "s"));
	mirror_again(w);
	CHECK_STR(snapshots(w), "");
	rebuild_ends(w);
	fiber_sleep(5 * NS_PER_S);
	for (uint32_t i = 0; i < PLACES; i++)
		CHECK(!has_layer(w, i, LAYER) && copy_reads_as(w, i, 0, 2));
}

MIRROR_TEST(2, a_held_snapshot_is_merged_during_the_rebuild_if_a_pool_is_full)
{
	snapshot_is_held(w);
	w->places[1].space = (struct mirror_pool_space){.free_bytes = 1, .is_full = true};
	mirror_fill_limit(w->m, WINDOW_BYTES);
	fiber_sleep(5 * NS_PER_S);
	CHECK(!has_layer(w, 1, LAYER) && view_count(&w->view, VIEW_JOINING) == 1);
	rebuild_ends(w);
	CHECK(copy_reads_as(w, 2, 0, 2));
}

MIRROR_TEST(2, a_snapshot_is_held_for_an_offline_replica_until_a_pool_needs_the_space)
{
	snapshot_is_held(w);
	goes_away(w, 2);
	mirror_again(w);
	fiber_sleep(20 * NS_PER_S);
	CHECK(has_layer(w, 0, LAYER));
	w->places[0].space = (struct mirror_pool_space){.free_bytes = 1, .is_full = true};
	fiber_sleep(5 * NS_PER_S);
	CHECK(!has_layer(w, 0, LAYER));
	rebuild_ends(w);
	CHECK(copy_reads_as(w, 2, 0, 2));
}

/* The rebuild is half way through the oldest of four snapshots. Each later one changes something before and after that place. */
static void rebuild_is_in_the_oldest_snapshot(struct world *w)
{
	writes(w, 0, VOLUME_BYTES, 1);
	snapshot(w, LAYER, "0");
	CHECK_OK(mirror_trim(w->m, WINDOW_BYTES, 2 * WINDOW_BYTES));
	for (unsigned i = 1; i < 4; i++) {
		for (uint64_t at = 0; at < VOLUME_BYTES; at += MiB)
			writes(w, at + i * BLOCK, BLOCK, 2);
		snapshot(w, LAYER + i, (char[]){(char)('0' + i), 0});
	}
	rebuild_gets_half_way(w);
}

static void snapshot_expires(struct world *w, unsigned layer)
{
	const struct uuid id = an_id(layer);
	CHECK_OK(mirror_layer_delete(w->m, &id));
}

static void rebuild_ends_with_the_last_two_snapshots(struct world *w)
{
	rebuild_ends(w);
	for (unsigned i = 2; i < 4; i++) {
		CHECK(copy_snapshot_reads_as(w, 2, LAYER + i, WINDOW_BYTES, 0));
		for (uint64_t at = 0; at < VOLUME_BYTES; at += MiB)
			for (unsigned b = 0; b < 4; b++)
				CHECK(copy_snapshot_reads_as(w, 2, LAYER + i, at + b * BLOCK,
							     b && b <= i ? 2 : 1));
	}
}

MIRROR_TEST(2, expired_snapshots_are_merged_while_the_rebuild_keeps_its_place_in_their_data)
{
	rebuild_is_in_the_oldest_snapshot(w);
	snapshot_expires(w, LAYER);
	snapshot_expires(w, LAYER + 1);
	mirror_fill_limit(w->m, WINDOW_BYTES);
	while (has_layer(w, 0, LAYER) || has_layer(w, 1, LAYER))
		fiber_sleep(10 * NS_PER_MS);
	CHECK(copy_status(w, 2).filled_bytes < VOLUME_BYTES);
	rebuild_ends_with_the_last_two_snapshots(w);
	CHECK_EQ(copy_status(w, 2).compared_bytes, 0);
}

MIRROR_TEST(1, a_rebuild_ends_although_it_outlasts_the_snapshots_and_the_pool_cannot_keep_their_data)
{
	enum { KEPT = 3, HOURS_MAX = 120, CHUNKS = VOLUME_BYTES / CHUNK, HOUR_CHUNKS = 4 };
	int values[CHUNKS];
	w->has_keepsakes = true;
	mirror_keep(w->m, KEEPSAKE_NOTE, "record", 6);
	CHECK_OK(mirror_grow(w->m, 8 * VOLUME_BYTES));
	for (uint64_t at = 0; at < 8 * VOLUME_BYTES; at += MiB)
		writes(w, at, MiB, 1);
	pool_fills_up(w, 0, 3 * MiB);
	mirror_fill_limit(w->m, WINDOW_BYTES);
	w->places[1].sums_ns = NS_PER_S / 4; /* so that comparing is slow too */
	unsigned hour = 0;
	for (; hour <= KEPT || !all_are_members(w); hour++) {
		char name[16];
		CHECK(hour < HOURS_MAX);
		for (unsigned i = hour * HOUR_CHUNKS; i < (hour + 1) * HOUR_CHUNKS; i++)
			writes(w, i % CHUNKS * CHUNK, BLOCK, values[i % CHUNKS] = (int)hour + 2);
		snprintf(name, sizeof(name), "h%u", hour);
		snapshot(w, LAYER + hour, name);
		if (hour >= KEPT)
			snapshot_expires(w, LAYER + hour - KEPT);
		if (hour == KEPT)
			CHECK_OK(mirror_copy_add(w->m, &w->places[1].pool_id));
		fiber_sleep(2 * NS_PER_S);
	}
	CHECK(hour * HOUR_CHUNKS >= CHUNKS);
	for (unsigned i = 0; i < CHUNKS; i++)
		CHECK(copy_reads_as(w, 1, i * CHUNK, values[i]) && copy_reads_as(w, 1, i * CHUNK + BLOCK, 1));
}

static void catching_up_stops_half_way(struct world *w)
{
	rebuild_is_in_the_oldest_snapshot(w);
	snapshot_expires(w, LAYER);
	mirror_fill_limit(w->m, CHUNK);
	while (!copy_reads_as(w, 2, BLOCK, 2))
		fiber_sleep(NS_PER_MS);
	mirror_fill_limit(w->m, 1);
	CHECK(copy_reads_as(w, 2, MiB + BLOCK, 1) && !has_layer(w, 2, LAYER));
}

MIRROR_TEST(2, a_new_primary_goes_on_catching_up_with_a_snapshot_that_has_expired_too)
{
	catching_up_stops_half_way(w);
	snapshot_expires(w, LAYER + 1);
	mirror_again(w);
	rebuild_ends_with_the_last_two_snapshots(w);
	CHECK(copy_status(w, 2).compared_bytes < MiB);
}

MIRROR_TEST(2, a_rebuild_that_loses_the_older_snapshot_while_it_catches_up_compares_what_it_has)
{
	const struct uuid id = an_id(LAYER);
	catching_up_stops_half_way(w);
	CHECK(layer_merge(w->m, &id));
	rebuild_ends_with_the_last_two_snapshots(w);
}

MIRROR_TEST(1, the_new_writes_of_a_stopped_rebuild_are_not_verified_again_for_each_snapshot)
{
	enum { SNAPSHOTS = 12 };
	writes(w, 0, BLOCK, 1);
	second_joins(w);
	overwrites_all(w, 2);
	for (unsigned i = 0; i < SNAPSHOTS; i++) {
		writes(w, i * CHUNK, BLOCK, 3);
		snapshot(w, LAYER + i, (char[]){(char)('a' + i), 0});
	}
	goes_away(w, 1);
	w->places[0].calls[SUMS] = 0;
	w->places[1].away = false;
	while (!view_count(&w->view, VIEW_JOINING))
		fiber_sleep(NS_PER_MS);
	/* The head, the newest snapshot, and one block of each other. */
	CHECK_EQ(w->places[0].calls[SUMS], 2 * VOLUME_BYTES / WINDOW_BYTES + SNAPSHOTS - 1);
}
