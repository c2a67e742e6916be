/* set_test.c: the set as the engine knows it, and its list of snapshots. */
#include "doubles/mirror_world.h"

/* Should the view still have it as a member, the next engine may go on with it alone. */
MIRROR_TEST(2, a_write_that_a_copy_missed_is_not_answered_while_nobody_knows_whether_the_view_says_so)
{
	writes(w, 0, BLOCK, 1);
	w->swaps_are_in_doubt = true;
	w->places[1].away = true;
	fiber_spawn_big(rt_current(), "write", write_alone, w);
	fiber_sleep(10 * NS_PER_S);
	CHECK_EQ(w->alone, 0);
	w->swaps_are_in_doubt = false;
	waits_for(w, one_alone_is_done);
	CHECK_EQ(view_count(&w->view, VIEW_MEMBER), 1);
}

/* Which may have more copies than this engine knows, or others. */
MIRROR_TEST(1, an_engine_that_finds_anothers_view_is_over_and_still_tells_of_its_own_copies)
{
	struct mirror_status status;
	w->view.engine_id = an_id(99);
	w->view.epoch++;
	w->view.replicas[w->view.replica_count++] =
		(struct view_replica){.pool_id = w->places[1].pool_id, .role = VIEW_ABSENT};
	w->revision++;
	CHECK_ERR(mirror_copy_add(w->m, &w->places[2].pool_id), OXE_FENCED);
	mirror_status(w->m, &status);
	CHECK(status.was_fenced && status.copy_count == 1);
	fiber_sleep(NS_PER_S);
}

/* A restore that is under way has to begin again then. */
MIRROR_TEST(1, the_salvage_of_a_stale_member_changes_the_history)
{
	static struct image image;
	image_take(w, 0, &image);
	image_restore(w, 0, &image);
	replica_tell_lost(w->places[0].replica);
	fiber_sleep(NS_PER_MS);
	w->places[0].away = false;
	fiber_sleep(10 * NS_PER_S);
	const uint64_t history = mirror_history(w->m);
	CHECK_OK(salvage(w, 0));
	CHECK(reads_as(w, 0, BLOCK, 1) && mirror_history(w->m) != history);
}

MIRROR_TEST(3, snapshots_are_listed_oldest_first_without_the_system_s_and_after_a_start_as_before)
{
	struct uuid id = an_id(LAYER);
	snapshot(w, LAYER, "one");
	goes_away(w, 2);
	snapshot(w, LAYER + 1, "two");
	comes_back(w, 2);
	snapshot(w, LAYER + 2, "three");
	CHECK_STR(snapshots(w), "one two three");
	mirror_again(w);
	CHECK_STR(snapshots(w), "one two three");
	CHECK_OK(mirror_layer_delete(w->m, &id));
	CHECK_STR(snapshots(w), "two three");
	mirror_again(w);
	CHECK_STR(snapshots(w), "two three");
}

/* ---- the invariants of set.h, directly ---- */

static bool one_is_rebuilding(struct world *w)
{
	return replicas_rebuilding(w->m) != 0;
}

MIRROR_TEST(3, each_entry_has_one_replica_and_the_sets_of_replicas_follow_its_role)
{
	const struct set *s = w->m->set;
	for (uint32_t i = 0; i < PLACES; i++)
		CHECK_EQ(replica_in_pool(w->m, &w->places[i].pool_id)->bit, 1u << i);
	writes(w, 0, BLOCK, 1);
	goes_away(w, 1);
	CHECK(s->all == 7 && s->active == 5 && s->in_sync == 5);

	writes(w, 0, BLOCK, 2);
	w->places[0].answer[LAYER_READ] = w->places[2].answer[LAYER_READ] = OXE_BUSY;
	w->places[1].away = false;
	waits_for(w, one_is_rebuilding);
	CHECK(s->all == 7 && s->active == 7 && s->in_sync == 5);
	CHECK_EQ(s->departures, 1);
}

MIRROR_TEST(3, a_removed_replica_counts_as_offline_and_not_as_the_one_that_has_its_place)
{
	struct mirror_replica *first = replica_hold(replica_first(w->m, 1));
	CHECK_OK(mirror_copy_forget(w->m, &w->places[0].pool_id, 1));
	CHECK(w->m->set->all == 3 && !replica_in_pool(w->m, &w->places[0].pool_id));
	CHECK(!replica_is_active(first) && replica_entry(first)->role == VIEW_ABSENT);
	replica_release(first);
}

static bool has_the_stored_revision(struct world *w)
{
	return set_is_recorded(w->m) && w->m->set->revision == w->revision;
}

MIRROR_TEST(2, a_floor_that_meets_another_revision_is_not_taken_and_the_set_is_read_again)
{
	static struct view next;
	next = w->m->set->view;
	next.progress.floor++;
	w->revision++;
	set_floor_store(w->m, &next);
	CHECK(w->m->set->view.progress.floor < next.progress.floor);
	CHECK(!set_is_recorded(w->m));
	waits_for(w, has_the_stored_revision);
}
