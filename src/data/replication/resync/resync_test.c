/* resync_test.c: replicas are made equal where they may differ (V6), while clients are served. */
#include "doubles/mirror_world.h"

BOTH_WAYS_TEST(2, a_write_that_took_long_and_reached_one_copy_is_made_the_same_in_both_by_the_next_engine)
{
	w->grace_ns = 60 * NS_PER_S;
	mirror_again(w);
	writes(w, 0, BLOCK, 1);
	w->places[1].is_stuck = true;
	fiber_spawn_big(rt_current(), "write", write_cut_short, w);
	fiber_sleep(10 * NS_PER_S); /* by then nobody would have noted it, were it not under way */
	w->places[1].away = true;
	mirror_close(w->m);
	w->places[1].is_stuck = w->places[1].away = false;
	mirror_up(w);
	waits_for(w, nobody_may_lack);
	CHECK(copy_reads_as(w, 0, 0, 2) == copy_reads_as(w, 1, 0, 2));
}

MIRROR_TEST(2, an_engine_that_dies_after_a_long_trim_is_followed_by_one_that_reads_no_holes)
{
	thin_make(w);
	CHECK_OK(mirror_trim(w->m, 40 * GiB, 2 * GiB));
	copy_changes(w, 1, FAR_BYTES, 2); /* it had not got so far */
	mirror_again(w);
	snapshot(w, LAYER + 1, "settled");
	CHECK(copy_reads_as(w, 0, FAR_BYTES, 0) == copy_reads_as(w, 1, FAR_BYTES, 0));
	CHECK(w->places[0].calls[READ] + w->places[1].calls[READ] < 20);
}

MIRROR_TEST(1, a_copy_that_joins_when_the_engine_dies_is_told_of_holes_and_none_is_read)
{
	thin_make(w);
	second_joins(w);
	CHECK_OK(mirror_trim(w->m, 41 * GiB, 256 * MiB));
	_Alignas(BLOCK) static const uint8_t nobody_else_got[BLOCK] = {3};
	CHECK_OK(real_ops->call(w->places[1].replica, call_write(nobody_else_got, FAR_BYTES, BLOCK, 0)));
	mirror_again(w);
	snapshot(w, LAYER + 1, "settled");
	CHECK(w->places[0].calls[READ] < 20);
	w->places[0].answer[LAYER_READ] = 0;
	waits_for(w, all_are_members);
	CHECK(copy_reads_as(w, 1, FAR_BYTES, 0));
}

MIRROR_TEST(1, a_resync_gives_a_rebuilding_replica_only_what_it_would_have_wrong)
{
	_Alignas(BLOCK) static const uint8_t data[BLOCK] = {3};
	overwrites_all(w, 1);
	second_joins(w);
	writes(w, MiB, MiB, 2);
	snapshot(w, LAYER, "s");
	for (uint64_t at = 0; at < VOLUME_BYTES; at += MiB)
		writes(w, at, BLOCK, 4);
	/* Requests that the crash cuts short. */
	CHECK_OK(real_ops->call(w->places[1].replica, call_write(data, BLOCK, BLOCK, 0)));
	CHECK_OK(real_ops->call(w->places[1].replica, call_trim(2 * BLOCK, BLOCK)));
	CHECK_OK(real_ops->call(w->places[0].replica, call_trim(3 * BLOCK, BLOCK)));
	copy_diverges(w, 0, 4 * BLOCK, 5);
	copy_diverges(w, 0, 0, 6);
	const uint64_t before_bytes = data_bytes(w, 1);
	mirror_again(w);
	waits_for(w, nobody_may_lack);
	/* Blocks 2 to 4 are new, in a cluster that it has. */
	CHECK_EQ(data_bytes(w, 1), before_bytes + 3 * BLOCK);
	w->places[0].answer[LAYER_READ] = 0;
	waits_for(w, all_are_members);
	const int expected[] = {6, 1, 1, 0, 5, 1};
	for (uint64_t b = 0; b < ARRAY_COUNT(expected); b++)
		CHECK(copy_reads_as(w, 1, b * BLOCK, expected[b]));
	CHECK(copy_reads_as(w, 1, MiB, 4) && copy_reads_as(w, 1, MiB + BLOCK, 2));
}

/* With its copy that has everything. */
static void the_other_loses_power(struct world *w)
{
	mirror_close(w->m);
	loses_power(w, 1, 0, 9);
	w->places[1].away = false;
	mirror_up(w);
}

MIRROR_TEST(2, a_copy_is_given_what_it_lost_though_the_one_that_has_it_cannot_be_written_any_more)
{
	writes(w, 0, MiB, 1);
	w->places[0].answer[WRITE] = OXE_CORRUPT;
	the_other_loses_power(w);
	waits_for(w, nobody_may_lack);
	CHECK(reads_as(w, 0, MiB, 1) && copy_reads_as(w, 1, 0, 1));
	writes(w, 0, BLOCK, 2);
	waits_for(w, all_are_members);
	CHECK_EQ(w->places[0].calls[ERASE], 1);
	CHECK(copy_reads_as(w, 0, 0, 2) && copy_reads_as(w, 0, BLOCK, 1));
}

/* The first is the last that has all of it; of one block it has nothing any more, which only the second can read. */
MIRROR_TEST(2, copies_are_settled_though_the_last_that_has_everything_can_neither_read_nor_write_a_block)
{
	writes(w, 2 * MiB, MiB, 1);
	fiber_sleep(30 * NS_PER_S);
	writes(w, 0, MiB, 1);
	w->places[0].bad_end = 2 * MiB + BLOCK;
	w->places[0].answer[WRITE] = OXE_CORRUPT;
	the_other_loses_power(w);
	CHECK(reads_as(w, 2 * MiB, MiB, 1));
	waits_for(w, nobody_may_lack);
	CHECK(copy_reads_as(w, 1, 0, 1) && copy_reads_as(w, 1, 2 * MiB, 1));
}

/* The region has an intent, so the next engine resyncs it. The first replica is the nearest. */
static void a_resync_keeps_the_right_data(struct world *w)
{
	mirror_again(w);
	waits_for(w, nothing_is_unsettled);
	for (uint32_t i = 0; i < w->copies; i++)
		CHECK(copy_reads_as(w, i, 0, 0xa7));
}

MIRROR_TEST(2, a_resync_repairs_the_replica_that_fails_its_checksum)
{
	writes_two_marked(w);
	disk_rots(w, 0, 0xa7);
	a_resync_keeps_the_right_data(w);
}

MIRROR_TEST(3, a_resync_follows_the_majority_where_no_checksum_tells)
{
	writes_two_marked(w);
	rots_unnoticed(w, 0, VOLUME_ID, 0);
	a_resync_keeps_the_right_data(w);
}

MIRROR_TEST(3, a_resync_passes_on_the_checksum_of_a_lost_block)
{
	writes(w, 0, BLOCK, 0xa6);
	writes(w, 0, BLOCK, 0xa7);
	w->places[1].away = true;
	writes(w, 9 * BLOCK, BLOCK, 2);
	waits_for(w, one_is_out);
	mirror_close(w->m);
	loses_power(w, 2, 0, 0xa6);
	disk_rots(w, 0, 0xa7);
	disk_rots(w, 2, 0xa7);
	w->places[2].away = false;
	mirror_up(w);
	serves(w);
	CHECK_ERR(read_err(w, 0), OXE_IO);
	CHECK_OK(mirror_flush(w->m));
	uint32_t sums[2];
	CHECK(stored_checksums_ask(w->m, 1, NULL, 0, BLOCK, &sums[0]) &&
	      stored_checksums_ask(w->m, 4, NULL, 0, BLOCK, &sums[1]));
	CHECK(sums[0] && sums[0] == sums[1]);
	comes_back(w, 1);
	scrubs(w);
	CHECK(copy_reads_as(w, 1, 0, 0xa7) && copy_reads_as(w, 2, 0, 0xa7));
}

MIRROR_TEST(2, a_resync_takes_a_block_from_the_replica_that_lost_power)
{
	writes_two_marked(w);
	mirror_close(w->m);
	loses_power(w, 1, 9 * BLOCK, 0);
	disk_rots(w, 0, 0xa7);
	w->places[1].away = false;
	mirror_up(w);
	both_have_it(w, 0xa7);
}

BOTH_WAYS_TEST(2, a_new_engine_makes_a_copy_that_lost_power_equal_to_the_one_that_did_not)
{
	writes(w, 0, BLOCK, 1);
	CHECK_OK(mirror_flush(w->m));
	writes(w, 0, BLOCK, 2);
	mirror_close(w->m);
	loses_power(w, 0, 0, 1);
	w->places[0].away = false;
	mirror_up(w);
	serves(w);
	CHECK(reads_as(w, 0, BLOCK, 2));
	waits_for(w, nobody_may_lack);
	CHECK(!w->places[0].lost_power);
	CHECK(copy_reads_as(w, 0, 0, 2) && copy_reads_as(w, 1, 0, 2));
}

MIRROR_TEST(2, copies_that_all_lost_power_are_made_equal_and_serve)
{
	writes(w, 0, BLOCK, 1);
	CHECK_OK(mirror_flush(w->m));
	writes(w, BLOCK, BLOCK, 2);
	mirror_close(w->m);
	loses_power(w, 0, BLOCK, 0);
	loses_power(w, 1, BLOCK, 3);
	w->places[0].away = w->places[1].away = false;
	mirror_up(w);
	serves(w);
	CHECK(reads_as(w, 0, BLOCK, 1));
	waits_for(w, nobody_may_lack);
	CHECK(copy_reads_as(w, 0, BLOCK, 0) == copy_reads_as(w, 1, BLOCK, 0));
}

BOTH_WAYS_TEST(2, a_flush_is_not_answered_before_what_a_copy_lost_has_been_given_back_to_it)
{
	writes(w, 0, BLOCK, 2);
	loses_power(w, 0, 0, 1);
	fiber_spawn_big(rt_current(), "flush", flush_alone, w);
	fiber_sleep(100 * NS_PER_MS);
	w->places[0].away = false;
	waits_for(w, one_alone_is_done);
}

MIRROR_TEST(2, what_differed_is_written_also_where_it_is_right_already)
{
	writes(w, 0, BLOCK, 2);
	mirror_close(w->m);
	loses_power(w, 0, 0, 1);
	w->places[0].away = false;
	uint64_t written = w->places[1].calls[WRITE];
	mirror_up(w);
	serves(w);
	waits_for(w, nobody_may_lack);
	CHECK_EQ(w->places[1].calls[WRITE], written + 1);
	CHECK(copy_reads_as(w, 0, 0, 2) && copy_reads_as(w, 1, 0, 2));
}

MIRROR_TEST(2, what_a_copy_loses_while_its_region_is_given_back_is_given_back_again)
{
	disks_become_slow(w);
	writes(w, 0, MiB, 2);
	loses_power(w, 1, 0, 1);
	fiber_sleep(NS_PER_S);
	w->places[1].away = false;
	while (!copy_reads_as(w, 1, 0, 2))
		;
	CHECK(w->places[1].lost_power);
	loses_power(w, 1, 0, 1);
	fiber_sleep(NS_PER_S);
	w->places[1].away = false;
	waits_for(w, nobody_may_lack);
	CHECK(copy_reads_as(w, 1, 0, 2));
}

MIRROR_TEST(2, a_region_that_differed_is_flushed_before_it_is_read)
{
	writes(w, 0, BLOCK, 1);
	mirror_close(w->m);
	copy_changes(w, 0, 0, 2);
	uint64_t flushes = w->places[1].calls[FLUSH];
	mirror_up(w);
	serves(w);
	CHECK(reads_as(w, 0, BLOCK, 2));
	CHECK(w->places[1].calls[FLUSH] > flushes);
}

MIRROR_TEST(3, a_commit_after_a_power_cut_waits_only_for_its_own_block)
{
	all_is_written(w, 0);
	power_goes(w, SIZE_MAX, 0);
	serves(w);
	const uint64_t sums = w->places[2].calls[SUMS];
	writes(w, VOLUME_BYTES - 2 * BLOCK, BLOCK, 8);
	CHECK_OK(mirror_flush(w->m));
	CHECK(w->places[2].calls[SUMS] <= sums + 3 &&
	      regions_count(&w->m->changes->unsettled) == VOLUME_BYTES / MiB);
	power_goes(w, 0, 0);
	for (uint32_t i = 0; i < w->copies; i++)
		CHECK(copy_reads_as(w, i, VOLUME_BYTES - 2 * BLOCK, 8));
}

MIRROR_TEST(3, what_is_read_during_a_resync_is_on_every_disk)
{
	all_is_written(w, 0);
	power_goes(w, SIZE_MAX, 0);
	CHECK(copy_reads_as(w, 0, VOLUME_BYTES - BLOCK, 7) && copy_reads_as(w, 2, VOLUME_BYTES - BLOCK, 0));
	serves(w);
	const int value = reads_as(w, VOLUME_BYTES - BLOCK, BLOCK, 7) ? 7 : 0;
	CHECK(regions_has(&w->m->changes->unsettled, region_of(w->m, VOLUME_BYTES - BLOCK)));
	power_goes(w, 0, 0);
	for (uint32_t i = 0; i < w->copies; i++)
		CHECK(copy_reads_as(w, i, VOLUME_BYTES - BLOCK, value));
}

MIRROR_TEST(3, a_flush_waits_only_for_the_writes_that_a_replica_has_lost)
{
	all_is_written(w, 0);
	CHECK_OK(mirror_flush(w->m));
	writes(w, VOLUME_BYTES - BLOCK, BLOCK, 8);
	loses_power(w, 2, VOLUME_BYTES - BLOCK, 7);
	w->places[2].away = false;
	session_reopen(w->m->set->replicas[2]);
	CHECK_OK(mirror_flush(w->m));
	CHECK(copy_reads_as(w, 2, VOLUME_BYTES - BLOCK, 8));
	CHECK_EQ(regions_count(&w->m->changes->unsettled), VOLUME_BYTES / MiB);
}

static void flushes_alone(void *arg)
{
	CHECK_OK(mirror_flush(((struct world *)arg)->m));
	the_world->alone++;
}

BITMAP_TEST(3, a_flush_that_needs_the_whole_resync_is_reported_and_costs_no_replica)
{
	all_is_written(w, 0);
	mirror_close(w->m);
	loses_power(w, 2, VOLUME_BYTES - BLOCK, 0);
	w->places[2].away = false;
	mirror_up(w);
	serves(w);
	fiber_spawn(rt_current(), "flush", flushes_alone, w);
	fiber_sleep(8 * SLOW_SUMS_NS + SLOW_SUMS_NS / 2);
	const struct mirror_resync_status s = mirror_resync_status(w->m);
	CHECK(s.holds_requests && s.done_bytes == VOLUME_BYTES / 2 && s.total_bytes == VOLUME_BYTES);
	CHECK_EQ(s.left_s, 4);
	while (!w->alone)
		fiber_sleep(NS_PER_MS);
	CHECK(copy_reads_as(w, 2, VOLUME_BYTES - BLOCK, 7));
	CHECK(w->m->set->departures == 0 && mirror_resync_status(w->m).total_bytes == 0);
}

BITMAP_TEST(3, the_prompt_steps_of_a_resync_do_not_excuse_a_replica_for_the_slow_ones)
{
	all_is_written(w, 0);
	mirror_close(w->m);
	loses_power(w, 2, VOLUME_BYTES - BLOCK, 0);
	w->places[2].away = false;
	w->places[0].sums_ns = 0;
	w->places[2].sums_ns = 2 * NS_PER_S;
	w->places[2].sums_half_at_once = all_are_far = true;
	mirror_up(w);
	serves(w);
	all_are_far = false;
	const uint64_t begin_ns = rt_now_ns(rt_current());
	CHECK_OK(mirror_flush(w->m));
	CHECK(rt_now_ns(rt_current()) - begin_ns < 10 * NS_PER_S);
	CHECK_EQ(w->m->set->departures, 1);
	fiber_sleep(w->places[2].sums_ns); /* an aborted call outlives its mirror */
}

/* The last replica is new. Its rebuild would begin with a seal, which a full pool may refuse. */
static void rebuild_waits_for_the_resync(struct world *w, uint32_t min_in_sync)
{
	struct place *added = &w->places[w->copies];
	struct range held;
	added->away = true;
	CHECK_OK(mirror_copy_add(w->m, &added->pool_id));
	writes(w, 0, BLOCK, 1);
	mirror_close(w->m);
	for (uint32_t i = 0; i < w->copies; i++) {
		loses_power(w, i, 0, 1);
		w->places[i].away = false;
	}
	added->away = false;
	mirror_up(w);
	gate_range_lock(w->m, &held, 0, BLOCK, true); /* holds the resync up */
	mirror_policy_set(w->m, (struct mirror_policy){.min_in_sync = min_in_sync});
	fiber_sleep(3 * NS_PER_S);
	CHECK(has_unsettled(w->m) && copy_status(w, w->copies).session == MIRROR_OPEN);
	CHECK_EQ(w->m->set->is_below_minimum, min_in_sync > w->copies);
	CHECK_EQ(w->view.replicas[w->copies].role, VIEW_ABSENT);
	gate_range_unlock(w->m, &held);
	waits_for(w, all_are_members);
	CHECK(copy_reads_as(w, w->copies, 0, 1));
}

MIRROR_TEST(2, a_rebuild_waits_for_the_resync_after_a_power_cut)
{
	rebuild_waits_for_the_resync(w, 0);
}

MIRROR_TEST(3, even_an_urgent_rebuild_waits_for_the_resync_of_three_replicas)
{
	char path[20];
	disk_path(PLACES, path);
	sim_disk_new(w->node, path, DISK_BYTES, 512);
	place_up(w, PLACES);
	rebuild_waits_for_the_resync(w, PLACES + 1);
	mirror_close(w->m);
	place_down(w, PLACES);
	w->view.replica_count = PLACES;
	mirror_up(w);
}

BITMAP_TEST(3, a_resync_does_not_keep_clients_waiting_while_it_searches_a_slow_offline_replica)
{
	for (unsigned i = 0; i < 20; i++)
		snapshot(w, LAYER + i, (char[]){(char)('a' + i), 0});
	goes_away(w, 2);
	writes_two_marked(w);
	CHECK_OK(mirror_flush(w->m));
	mirror_close(w->m);
	disk_rots(w, 0, 0xa7);
	disk_rots(w, 1, 0xa7);
	w->places[2].away = false;
	w->places[2].layer_read_ns = NS_PER_S;
	mirror_up(w);
	serves(w);
	while (!w->places[2].calls[LAYER_READ])
		fiber_sleep(NS_PER_MS);
	const uint64_t begin_ns = rt_now_ns(rt_current());
	writes(w, BLOCK, BLOCK, 2);
	CHECK(rt_now_ns(rt_current()) - begin_ns < 10 * NS_PER_S);
	w->places[2].layer_read_ns = 0;
	fiber_sleep(NS_PER_S); /* an aborted call outlives its mirror */
}

MIRROR_TEST(3, a_resync_keeps_its_place_when_a_replica_reconnects)
{
	all_is_written(w, 0);
	power_goes(w, SIZE_MAX, 0);
	serves(w);
	while (regions_count(&w->m->changes->unsettled) > 1)
		fiber_sleep(NS_PER_MS);
	session_reopen(w->m->set->replicas[2]);
	while (w->m->set->replicas[2]->session->stage != MIRROR_OPEN)
		fiber_sleep(NS_PER_MS);
	CHECK_EQ(regions_count(&w->m->changes->unsettled), 1);
}

/* Every region has an intent at the power cut. With lists only the last writes would be compared. */
BITMAP_TEST(3, a_resync_after_a_power_cut_keeps_its_place_under_the_next_primary)
{
	all_is_written(w, 0);
	power_goes(w, SIZE_MAX, 0);
	serves(w);
	const uint32_t all = regions_count(&w->m->changes->unsettled);
	while (regions_count(&w->m->changes->unsettled) > 1)
		fiber_sleep(NS_PER_MS);
	mirror_again(w);
	uint32_t lacking = 0;
	for_each_replica (r, w->m, w->m->set->in_sync)
		lacking = u64_max(lacking, regions_count(&r->trust->may_lack));
	CHECK(lacking > 0 && lacking < all);
	waits_for(w, nobody_may_lack);
	CHECK(reads_as(w, VOLUME_BYTES - BLOCK, BLOCK, 7));
}

MIRROR_TEST(3, a_snapshot_that_waits_for_a_resync_costs_no_replica)
{
	all_is_written(w, 0);
	mirror_again(w);
	snapshot(w, LAYER, "one");
	CHECK_EQ(w->m->set->departures, 0);
}

MIRROR_TEST(3, a_replica_that_fails_during_the_resync_after_a_power_cut_stops_no_client)
{
	all_is_written(w, 0);
	power_goes(w, 0, 0);
	serves(w);
	w->places[1].away = true;
	writes(w, 0, BLOCK, 8);
	CHECK_OK(mirror_flush(w->m));
}

static void resync_is_refused(struct world *w, int err)
{
	writes(w, 0, BLOCK, 2);
	mirror_close(w->m);
	copy_changes(w, 1, 0, 9);
	w->places[1].answer[WRITE] = err;
	mirror_up(w);
	CHECK(reads_as(w, 0, BLOCK, 2));
	fiber_sleep(5 * NS_PER_S);
	w->places[1].answer[WRITE] = 0;
	waits_for(w, all_are_members);
	CHECK(copy_reads_as(w, 1, 0, 2));
}

MIRROR_TEST(2, a_replica_that_differs_and_refuses_its_resync_does_not_stay_in_sync_as_it_is)
{
	resync_is_refused(w, OXE_IO);
	resync_is_refused(w, OXE_CORRUPT);
}

MIRROR_TEST(3, an_offline_replica_that_lost_power_causes_no_resync_of_the_others)
{
	writes(w, 0, BLOCK, 1);
	loses_power(w, 2, 0, 0);
	waits_for(w, one_is_out);
	uint64_t reads = w->places[0].calls[READ];
	comes_back(w, 2);
	CHECK_EQ(w->places[0].calls[READ], reads);
	CHECK(copy_reads_as(w, 2, 0, 1));
}
