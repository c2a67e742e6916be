/* mirror_second_fault_test.c: a second fault in the middle of a repair. */
#include "doubles/mirror_world.h"

MIRROR_TEST(2, no_replica_is_marked_failed_while_the_one_that_stays_cannot_be_flushed)
{
	writes(w, 0, BLOCK, 1);
	w->places[0].answer[FLUSH] = OXE_IO;
	w->places[1].away = true;
	fiber_sleep(20 * NS_PER_S);
	CHECK_EQ(view_count(&w->view, VIEW_MEMBER), 2);
	w->places[0].answer[FLUSH] = 0;
	waits_for(w, one_is_out);
}

MIRROR_TEST(3, a_replica_that_keeps_reconnecting_does_not_prolong_the_grace_of_a_silent_one)
{
	writes(w, 0, BLOCK, 1);
	w->places[1].answer[PING] = OXE_INDOUBT;
	w->places[2].away = true;
	fiber_sleep(5 * NS_PER_S);
	CHECK(w->view.replicas[1].role == VIEW_MEMBER && w->view.replicas[2].role == VIEW_ABSENT);
}

static void power_goes_after_the_seal(void *arg)
{
	struct world *w = arg;
	fiber_sleep(200 * NS_PER_MS);
	loses_power(w, 1, 0, 2);
	w->places[1].away = false;
}

MIRROR_TEST(2, a_replica_that_made_a_snapshot_before_it_lost_power_is_not_rebuilt_for_it)
{
	uint64_t epoch = w->view.epoch;
	writes(w, 0, BLOCK, 2);
	w->places[1].is_unheard = true;
	w->places[1].open_ns = 500 * NS_PER_MS;
	fiber_spawn_big(rt_current(), "power", power_goes_after_the_seal, w);
	snapshot(w, LAYER, "s");
	waits_for(w, nobody_may_lack);
	CHECK_EQ(w->view.epoch, epoch);
	CHECK(snapshot_is(w, 1, LAYER, 2));
}

MIRROR_TEST(2, writes_that_wait_for_the_minimum_do_not_keep_a_damaged_replica_from_being_rebuilt)
{
	writes(w, 0, MiB, 1);
	mirror_policy_set(w->m, (struct mirror_policy){.min_in_sync = 2});
	fiber_sleep(NS_PER_S);
	w->places[1].answer[WRITE] = OXE_CORRUPT;
	for (uint32_t i = 0; i < 2 * MIRROR_REQUESTS_MAX; i++)
		fiber_spawn(rt_current(), "write", write_and_count, w);
	while (all_are_members(w))
		fiber_sleep(NS_PER_MS);
	w->places[1].answer[WRITE] = 0;
	fiber_sleep(300 * NS_PER_S);
	CHECK_EQ(w->alone, 2 * MIRROR_REQUESTS_MAX);
	CHECK(all_are_members(w));
}

static void snapshot_unanswered(void *arg)
{
	struct world *w = arg;
	const struct uuid id = an_id(LAYER);
	CHECK(mirror_snapshot(w->m, &id, "s", NULL) != 0);
}

/* To a size with larger regions. */
static void growth_unanswered(void *arg)
{
	struct world *w = arg;
	CHECK(mirror_grow(w->m, 64 * GiB) != 0);
}

static bool one_is_reserved(struct world *w)
{
	return view_reserved(&w->view) != 0;
}

static void starts_with_minimum(struct world *w, uint32_t min_in_sync)
{
	mirror_up(w);
	mirror_policy_set(w->m, (struct mirror_policy){.min_in_sync = min_in_sync});
	fiber_sleep(NS_PER_S);
}

/* A write reaches only the first of two in-sync replicas. Then each has an engine to itself, which gets `order` and never ends its rebuild. */
static void replicas_that_differ_are_reserved_in_turn(struct world *w, void (*order)(void *w))
{
	writes(w, 0, BLOCK, 1);
	goes_away(w, 2);
	writes(w, BLOCK, BLOCK, 3); /* for the rebuild to read */
	w->places[1].is_stuck = true;
	fiber_spawn_big(rt_current(), "write", write_cut_short, w);
	fiber_sleep(10 * NS_PER_MS);
	w->places[1].away = true;
	mirror_close(w->m);
	CHECK(copy_reads_as(w, 0, 0, 2) && copy_reads_as(w, 1, 0, 1));

	w->places[1].is_stuck = w->places[2].away = false;
	for (uint32_t i = 0; i < 2; i++) {
		w->places[i].away = false;
		w->places[i].answer[LAYER_READ] = OXE_BUSY;
		w->places[!i].away = true;
		starts_with_minimum(w, 2);
		waits_for(w, one_is_reserved);
		if (order)
			fiber_spawn_big(rt_current(), "order", order, w);
		fiber_sleep(10 * NS_PER_S); /* ten times as long as a region takes to be idle */
		CHECK_EQ(view_reserved(&w->view), 1u << !i);
		mirror_close(w->m);
		w->places[i].answer[LAYER_READ] = 0;
	}

	w->places[0].away = false;
	mirror_up(w);
	waits_for(w, nobody_may_lack);
	CHECK(copy_reads_as(w, 0, 0, 2) == copy_reads_as(w, 1, 0, 2));
}

MIRROR_TEST(3, no_intent_is_cleared_while_a_replica_is_reserved)
{
	replicas_that_differ_are_reserved_in_turn(w, NULL);
}

MIRROR_TEST(3, growth_clears_no_intent_while_a_replica_is_reserved)
{
	replicas_that_differ_are_reserved_in_turn(w, growth_unanswered);
}

/* Both would have it, each with other content, and the next engine would take it for whole. */
MIRROR_TEST(3, no_snapshot_is_taken_while_a_replica_is_reserved)
{
	replicas_that_differ_are_reserved_in_turn(w, snapshot_unanswered);
	CHECK_EQ(strlen(snapshots(w)), 0);
}

MIRROR_TEST(3, a_replica_that_went_back_gets_no_mark_that_would_hide_it_from_a_reserved_one)
{
	static struct image image;
	goes_away(w, 2);
	image_take(w, 0, &image);
	fiber_sleep(10 * NS_PER_S); /* the last intent is cleared */
	mirror_close(w->m);
	w->view.progress.floor = 0; /* the view is no witness */
	image_restore(w, 0, &image);

	w->places[0].away = w->places[2].away = false;
	w->places[0].answer[LAYER_READ] = OXE_BUSY;
	w->places[1].away = true;
	starts_with_minimum(w, 2);
	waits_for(w, one_is_reserved);
	fiber_sleep(10 * NS_PER_S);
	CHECK(one_is_reserved(w));
	mirror_close(w->m);

	w->places[0].answer[LAYER_READ] = 0;
	w->places[1].away = false;
	mirror_up(w);
	is_resynced(w, 0, 2);
}

/* Any order to add a replica makes the engine reserve a silent one. */
static void placement_ordered(void *arg)
{
	struct world *w = arg;
	fiber_sleep(10 * NS_PER_S); /* until the engine has noticed the silence */
	(void)!mirror_copy_add(w->m, &w->places[0].pool_id);
}

/* No mark tells, because none is given meanwhile. */
MIRROR_TEST(3, a_replica_that_goes_back_while_another_is_reserved_is_found_stale)
{
	static struct image image;
	struct mirror_status status;
	goes_away(w, 2);
	image_take(w, 0, &image);
	fiber_sleep(10 * NS_PER_S);
	mirror_policy_set(w->m, (struct mirror_policy){.min_in_sync = 2});
	w->places[1].away = true;
	fiber_spawn_big(rt_current(), "order", placement_ordered, w);
	image_notes_take(w, 0, &image);
	waits_for(w, one_is_reserved);
	fiber_sleep(10 * NS_PER_S);

	image_restore(w, 0, &image);
	replica_tell_lost(w->places[0].replica);
	fiber_sleep(NS_PER_MS);
	w->places[0].away = false;
	fiber_sleep(10 * NS_PER_S);
	mirror_status(w->m, &status);
	CHECK_EQ(status.copies[0].session, MIRROR_STALE);
}

/* The reserved one may know of a floor that the engine does not. */
MIRROR_TEST(3, a_replica_that_is_rebuilt_beside_a_reserved_one_gets_the_mark_of_its_source)
{
	marks_begin(w);
	goes_away(w, 2);
	is_written(w, 1);
	mirror_policy_set(w->m, (struct mirror_policy){.min_in_sync = 3});
	((struct marks *)w->m->marks)
		->floor--; /* as if the second round had reached only the second replica */
	w->places[1].away = true;
	w->places[0].answer[LAYER_READ] = OXE_BUSY;
	fiber_spawn_big(rt_current(), "order", placement_ordered, w);
	waits_for(w, one_is_reserved);
	w->places[0].answer[LAYER_READ] = 0;
	w->places[2].away = false;
	fiber_sleep(30 * NS_PER_S);
	CHECK(one_is_reserved(w) && w->view.replicas[2].role == VIEW_MEMBER);
	CHECK_EQ(w->m->set->replicas[2]->marks->mark, w->m->set->replicas[0]->marks->mark);
}

/* Once the first is lost, the third would pass for the best there is, and a later engine would take it and the second for equal. */
MIRROR_TEST(3, a_replica_that_may_lack_writes_does_not_stay_in_sync_beside_a_reserved_one)
{
	mirror_policy_set(w->m, (struct mirror_policy){.min_in_sync = 3});
	writes(w, 0, BLOCK, 2);
	mirror_close(w->m);
	loses_power(w, 2, 0, 1);
	w->places[2].away = false;
	w->places[1].away = true;
	w->places[0].answer[READ] = w->places[0].answer[LAYER_READ] = OXE_BUSY; /* no resync ends */
	starts_with_minimum(w, 3);
	fiber_spawn_big(rt_current(), "order", placement_ordered, w);
	waits_for(w, one_is_reserved);
	CHECK(w->view.replicas[2].role != VIEW_MEMBER);
}

MIRROR_TEST(3, a_write_that_waits_for_the_minimum_is_done_again_after_a_salvage)
{
	writes(w, 0, BLOCK, 1);
	goes_away(w, 2);
	mirror_policy_set(w->m, (struct mirror_policy){.min_in_sync = 2});
	w->places[0].answer[LAYER_READ] = OXE_BUSY;
	w->places[1].answer[WRITE] = OXE_CORRUPT;
	fiber_spawn_big(rt_current(), "write", write_alone, w);
	fiber_sleep(10 * NS_PER_S);
	CHECK(!w->alone && copy_reads_as(w, 0, 0, 2));

	w->places[0].away = w->places[1].away = true;
	fiber_sleep(10 * NS_PER_S);
	w->places[2].away = false;
	fiber_sleep(10 * NS_PER_S);
	CHECK_OK(salvage(w, 2));
	w->places[1].answer[WRITE] = 0;
	w->places[1].away = false;
	waits_for(w, one_alone_is_done);
	CHECK(reads_as(w, 0, BLOCK, 2));
}

/* The layers that are kept for the dropped replica cannot be merged until the store has the view. */
MIRROR_TEST(3, a_full_pool_is_waited_for_only_once_while_the_store_of_views_is_away)
{
	uint8_t data[BLOCK] = {1};
	w->skips_grace_if_refused = true; /* and the majority rule */
	marks_begin(w);
	fiber_sleep(NS_PER_S);
	is_written(w, 1);
	fiber_sleep(60 * NS_PER_S); /* the floor is recorded */
	w->swaps_are_in_doubt = w->places[2].away = true;
	is_written(w, 2);
	CHECK(set_is_recording(w->m));

	w->places[0].answer[WRITE] = OXE_NOSPC;
	CHECK_ERR(mirror_write(w->m, data, 0, BLOCK, 0), OXE_NOSPC);
	const uint64_t began_ns = rt_now_ns(rt_current());
	CHECK_ERR(mirror_write(w->m, data, 0, BLOCK, 0), OXE_NOSPC);
	CHECK(rt_now_ns(rt_current()) - began_ns < NS_PER_S);
}

/* Removing it would need the store of views, which may be away. */
MIRROR_TEST(3, a_replica_that_the_majority_needs_stays_although_it_lost_power_during_a_snapshot)
{
	w->skips_grace_if_refused = true; /* and the majority rule */
	marks_begin(w);
	goes_away(w, 2);
	is_written(w, 1);
	fiber_sleep(10 * NS_PER_S);
	CHECK(w->view.has_majority_rule && !set_is_recording(w->m));
	const uint64_t epoch = w->view.epoch;
	writes(w, 0, BLOCK, 2);
	w->places[1].answer[SEAL] = OXE_CLOSED;
	sim_at(w->sim, sim_now_ns(w->sim) + 500 * NS_PER_MS, second_is_back_without_its_last_write, w);
	snapshot(w, LAYER, "s");
	CHECK_EQ(w->view.epoch, epoch);
	CHECK(snapshot_is(w, 0, LAYER, 2) && snapshot_is(w, 1, LAYER, 2));
}

/* The third leaves with the first try, which lacks the later write. */
MIRROR_TEST(3, a_snapshot_is_taken_again_by_the_majority_although_a_dropped_replica_has_made_it)
{
	w->skips_grace_if_refused = true; /* and the majority rule */
	marks_begin(w);
	is_written(w, 1);
	fiber_sleep(60 * NS_PER_S); /* the floor is recorded */
	caching_begins(w);
	writes(w, 0, BLOCK, 2);
	w->swaps_are_in_doubt = w->places[2].is_unheard = true;
	w->places[1].answer[SEAL] = OXE_CLOSED;
	sim_at(w->sim, sim_now_ns(w->sim) + 500 * NS_PER_MS, second_is_back_without_its_last_write, w);
	fiber_spawn_big(rt_current(), "snapshot", snapshot_alone, w);
	while (w->places[2].is_unheard)
		fiber_sleep(NS_PER_US);
	w->places[2].away = true;
	writes(w, 0, BLOCK, 3);
	waits_for(w, one_alone_is_done);
	CHECK(snapshot_is(w, 0, LAYER, 3) && snapshot_is(w, 2, LAYER, 2));

	w->swaps_are_in_doubt = false;
	waits_for(w, one_is_out);
	comes_back(w, 2);
	for (uint32_t i = 0; i < 3; i++)
		CHECK(snapshot_is(w, i, LAYER, 3));
	nothing_differs(w);
}

/* If it took the old one for the new, it would be admitted with neither, and the next engine would drop the snapshot everywhere. */
MIRROR_TEST(2, a_snapshot_survives_although_a_rebuilding_replica_has_an_older_one_of_its_id)
{
	const struct uuid id = an_id(LAYER);
	writes(w, 0, BLOCK, 1);
	snapshot(w, LAYER, "s");
	goes_away(w, 1);
	CHECK_OK(mirror_layer_delete(w->m, &id));
	writes(w, 0, BLOCK, 2);
	w->places[0].sums_ns = 10 * NS_PER_S; /* the members are verified before it loses a layer */
	mirror_close(w->m);
	view_replica_unknown(&w->view.replicas[1]); /* as after a day away */
	w->places[1].away = false;
	mirror_up(w);
	fiber_sleep(5 * NS_PER_S);
	CHECK_EQ(view_count(&w->view, VIEW_JOINING), 1);

	snapshot(w, LAYER, "s");
	w->places[0].sums_ns = 0;
	waits_for(w, all_are_members);
	mirror_again(w);
	CHECK_STR(snapshots(w), "s");
	CHECK(snapshot_is(w, 0, LAYER, 2) && snapshot_is(w, 1, LAYER, 2));
}

MIRROR_TEST(2, a_snapshot_from_an_interrupted_rebuild_is_replaced_if_its_id_was_used_again)
{
	const struct uuid id = an_id(LAYER);
	struct snapshot_info info;
	goes_away(w, 1);
	writes(w, 0, BLOCK, 1);
	snapshot(w, LAYER, "s");
	writes(w, 0, BLOCK, 2);
	w->places[1].layers_ns = 100 * NS_PER_MS;
	w->places[1].away = false;
	while (layer_get_any(w->places[1].pool, &id, &info) != 0)
		fiber_sleep(NS_PER_MS);
	goes_away(w, 1);
	CHECK_OK(mirror_layer_delete(w->m, &id));
	fiber_sleep(5 * NS_PER_S);
	snapshot(w, LAYER, "s");
	comes_back(w, 1);
	CHECK(copy_reads_as(w, 1, 0, 2));
	CHECK(snapshot_is(w, 1, LAYER, 2));
}

MIRROR_TEST(2, a_snapshot_made_unheard_survives_although_a_rebuilding_replica_has_an_older_one)
{
	const struct uuid id = an_id(LAYER);
	writes(w, 0, BLOCK, 1);
	snapshot(w, LAYER, "s");
	goes_away(w, 1);
	CHECK_OK(mirror_layer_delete(w->m, &id));
	writes(w, 0, BLOCK, 2);
	w->places[0].sums_ns = 10 * NS_PER_S;
	mirror_close(w->m);
	view_replica_unknown(&w->view.replicas[1]);
	w->places[1].away = false;
	mirror_up(w);
	fiber_sleep(5 * NS_PER_S);
	CHECK_EQ(view_count(&w->view, VIEW_JOINING), 1);

	w->places[0].is_unheard = true;
	w->places[0].sums_ns = 0;
	snapshot(w, LAYER, "s");
	waits_for(w, all_are_members);
	mirror_again(w);
	CHECK_STR(snapshots(w), "s");
	CHECK(snapshot_is(w, 0, LAYER, 2) && snapshot_is(w, 1, LAYER, 2));
}

MIRROR_TEST(2, a_returning_replicas_snapshot_of_the_same_id_and_another_size_is_replaced)
{
	const struct uuid id = an_id(LAYER);
	w->absent_max_ns = NS_PER_S;
	mirror_again(w);
	writes(w, 0, BLOCK, 1);
	snapshot(w, LAYER, "s");
	goes_away(w, 1);
	CHECK_OK(mirror_layer_delete(w->m, &id));
	fiber_sleep(10 * NS_PER_S);
	CHECK_OK(mirror_grow(w->m, 2 * VOLUME_BYTES));
	snapshot(w, LAYER, "s");
	comes_back(w, 1);
	struct snapshot_info info;
	CHECK_OK(layer_get_any(w->places[1].pool, &id, &info));
	CHECK_EQ(info.size_bytes, 2 * VOLUME_BYTES);
}

MIRROR_TEST(2, an_older_snapshot_of_the_same_id_is_not_believed_where_no_member_can_read)
{
	const struct uuid id = an_id(LAYER);
	w->absent_max_ns = NS_PER_S;
	mirror_again(w);
	writes(w, 0, BLOCK, 1);
	snapshot(w, LAYER, "s");
	goes_away(w, 1);
	CHECK_OK(mirror_layer_delete(w->m, &id));
	fiber_sleep(10 * NS_PER_S);
	writes(w, 0, BLOCK, 2);
	snapshot(w, LAYER, "s");
	w->places[0].bad_end = BLOCK;
	comes_back(w, 1);
	uint8_t data[BLOCK];
	CHECK(mirror_read(w->m, data, 0, BLOCK) != 0 || all_are(data, BLOCK, 2));
}

MIRROR_TEST(2, a_rebuild_does_not_delete_a_new_snapshot_for_an_older_one_that_it_had_listed)
{
	const struct uuid other_id = an_id(LAYER + 1), id = an_id(LAYER);
	snapshot(w, LAYER + 1, "other");
	snapshot(w, LAYER, "s");
	goes_away(w, 1);
	CHECK_OK(mirror_layer_delete(w->m, &other_id));
	CHECK_OK(mirror_layer_delete(w->m, &id));
	w->places[1].next_delete_ns = 500 * NS_PER_MS;
	w->places[1].away = false;
	while (w->places[1].next_delete_ns)
		fiber_sleep(NS_PER_MS);
	CHECK_OK(mirror_layer_delete(w->m, &id));
	snapshot(w, LAYER, "s");
	waits_for(w, all_are_members);
	mirror_again(w);
	CHECK_STR(snapshots(w), "s");
}

MIRROR_TEST(2, an_older_snapshot_that_a_rebuild_is_about_to_delete_does_not_count_as_the_new_one)
{
	const struct uuid other_id = an_id(LAYER + 1), id = an_id(LAYER);
	snapshot(w, LAYER + 1, "other");
	snapshot(w, LAYER, "s");
	goes_away(w, 1);
	CHECK_OK(mirror_layer_delete(w->m, &other_id));
	CHECK_OK(mirror_layer_delete(w->m, &id));
	w->places[1].next_delete_ns = 500 * NS_PER_MS;
	w->places[1].away = false;
	while (w->places[1].next_delete_ns)
		fiber_sleep(NS_PER_MS);
	w->places[0].is_unheard = true;
	snapshot(w, LAYER, "s");
	waits_for(w, all_are_members);
	mirror_again(w);
	CHECK_STR(snapshots(w), "s");
}

MIRROR_TEST(2, a_rebuilds_late_deletion_of_an_older_snapshot_does_not_hit_the_new_one)
{
	const struct uuid id = an_id(LAYER);
	snapshot(w, LAYER, "s");
	goes_away(w, 1);
	CHECK_OK(mirror_layer_delete(w->m, &id));
	w->places[1].next_delete_ns = 500 * NS_PER_MS;
	w->places[1].away = false;
	while (w->places[1].next_delete_ns)
		fiber_sleep(NS_PER_MS);
	CHECK_OK(mirror_layer_delete(w->m, &id));
	snapshot(w, LAYER, "s");
	waits_for(w, all_are_members);
	mirror_again(w);
	CHECK_STR(snapshots(w), "s");
}

MIRROR_TEST(2, an_older_snapshot_of_the_same_id_is_replaced_although_its_data_is_equal)
{
	const struct uuid id = an_id(LAYER);
	w->absent_max_ns = NS_PER_S;
	mirror_again(w);
	writes(w, 0, BLOCK, 1);
	snapshot(w, LAYER, "s");
	goes_away(w, 1);
	CHECK_OK(mirror_layer_delete(w->m, &id));
	fiber_sleep(10 * NS_PER_S);
	snapshot(w, LAYER, "s");
	comes_back(w, 1);
	struct snapshot_info a, b;
	CHECK_OK(layer_get_any(w->places[0].pool, &id, &a));
	CHECK_OK(layer_get_any(w->places[1].pool, &id, &b));
	CHECK_EQ(a.created_wall_ns, b.created_wall_ns);
}

MIRROR_TEST(2, a_salvage_right_after_a_start_waits_for_the_member_that_is_being_opened)
{
	goes_away(w, 1);
	writes(w, 0, BLOCK, 1);
	mirror_close(w->m);
	w->places[1].away = false;
	w->places[0].open_ns = NS_PER_S;
	mirror_up(w);
	CHECK_ERR(salvage(w, 1), OXE_EXISTS);
	CHECK(reads_as(w, 0, BLOCK, 1));
}

/* Two writes wait for the only in-sync replica. The other replica returns meanwhile, and would hang. */
static void second_returns_to_waiting_writes(struct world *w, uint64_t after_ns)
{
	goes_away(w, 1);
	w->places[0].is_stuck = w->places[1].is_stuck = true;
	fiber_spawn(rt_current(), "write", write_and_count, w);
	fiber_spawn(rt_current(), "write", write_and_count, w);
	fiber_sleep(after_ns);
	w->places[1].away = false;
	fiber_sleep(9 * NS_PER_S - after_ns);
}

MIRROR_TEST(2, requests_that_have_waited_long_end_before_a_replica_joins)
{
	for (uint64_t after_s = 0; after_s <= 6; after_s += 6) {
		w->alone = 0;
		second_returns_to_waiting_writes(w, after_s * NS_PER_S);
		w->places[0].is_stuck = false;
		fiber_sleep(NS_PER_S);
		CHECK_EQ(w->alone, 2);
		w->places[1].is_stuck = false;
		waits_for(w, all_are_members);
	}
}

MIRROR_TEST(2, slow_requests_do_not_put_a_rebuild_off_for_ever)
{
	struct mirror_status status;
	second_returns_to_waiting_writes(w, 6 * NS_PER_S);
	fiber_sleep(10 * NS_PER_S);
	mirror_status(w->m, &status);
	CHECK_EQ(status.doing, MIRROR_JOIN);
	w->places[0].is_stuck = w->places[1].is_stuck = false;
	waits_for(w, all_are_members);
}

MIRROR_TEST(3, a_replica_that_stalls_during_a_step_is_removed_without_a_pause)
{
	struct mirror_status status;
	w->places[1].seal_ns = 20 * NS_PER_S;
	w->places[2].away = true;
	fiber_spawn(rt_current(), "write", write_and_count, w);
	do {
		fiber_sleep(NS_PER_MS);
		mirror_status(w->m, &status);
	} while (status.copies[1].session == MIRROR_OPEN);
	CHECK(status.doing == MIRROR_PUT_OUT || status.copies[1].role == VIEW_ABSENT);
	w->places[1].seal_ns = w->places[2].away = 0;
	waits_for(w, all_are_members);
}

MIRROR_TEST(3, internal_layers_are_looked_for_again_when_a_replica_could_not_list_them)
{
	struct uuid volume_id = an_id(VOLUME_ID), layer_id = an_id(LAYER);
	fiber_sleep(NS_PER_S);
	CHECK_OK(layer_seal(w->places[1].pool, &volume_id, &layer_id, "~left-over", 0, NULL));
	w->places[1].answer[LAYERS] = OXE_IO;
	CHECK_OK(mirror_copy_forget(w->m, &w->places[2].pool_id, 0));
	fiber_sleep(5 * NS_PER_S);
	w->places[1].answer[LAYERS] = 0;
	waits_for(w, none_is_left);
}
