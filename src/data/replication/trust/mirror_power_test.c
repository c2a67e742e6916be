/* mirror_power_test.c: power cuts, volatile caches (V11), and which replicas are trusted afterwards. */
#include "doubles/mirror_world.h"

/* ---- power ------------------------------------------------------------------------------------------------------------------ */

MIRROR_TEST(2, a_copy_that_lost_power_is_not_gone_on_with_while_the_other_may_come_back)
{
	struct mirror_status status;
	writes(w, 0, BLOCK, 2);
	mirror_close(w->m);
	loses_power(w, 0, 0, 1);
	w->places[0].away = false;
	w->places[1].away = true;
	mirror_up(w);
	CHECK_ERR(mirror_wait(w->m, rt_now_ns(rt_current()) + 60 * NS_PER_S), OXE_TIMEOUT);
	mirror_status(w->m, &status);
	CHECK_EQ(status.awaited, 2);
	CHECK_EQ(view_count(&w->view, VIEW_MEMBER), 2);
	w->places[1].away = false;
	serves(w);
	CHECK(reads_as(w, 0, BLOCK, 2));
}

MIRROR_TEST(2, a_copy_that_lost_power_is_put_out_like_any_when_the_other_has_everything)
{
	writes(w, 0, BLOCK, 2);
	loses_power(w, 0, 0, 1);
	waits_for(w, one_is_out);
	CHECK(reads_as(w, 0, BLOCK, 2));
	comes_back(w, 0);
	waits_for(w, nobody_may_lack);
	CHECK(copy_reads_as(w, 0, 0, 2));
}

MIRROR_TEST(2, those_that_stay_are_flushed_before_a_copy_is_put_out)
{
	writes(w, 0, BLOCK, 2);
	uint64_t flushes = w->places[0].calls[FLUSH];
	w->places[1].away = true;
	waits_for(w, one_is_out);
	CHECK(w->flushes_at_swap > flushes);
}

MIRROR_TEST(2, nobody_is_put_out_when_the_one_that_was_to_stay_is_lost_before_it_is_flushed)
{
	writes(w, 0, BLOCK, 1);
	w->places[0].is_stuck = true;
	fiber_spawn_big(rt_current(), "write", write_alone, w);
	fiber_sleep(10 * NS_PER_MS);
	w->places[1].away = true;
	fiber_sleep(3 * NS_PER_S); /* longer than its grace: it is to go when the write has ended */
	w->places[0].away = true;
	fiber_sleep(5 * NS_PER_S);
	CHECK_EQ(view_count(&w->view, VIEW_MEMBER), 2);
	w->places[0].is_stuck = w->places[0].away = w->places[1].away = false;
	waits_for(w, one_alone_is_done);
	CHECK(reads_as(w, 0, BLOCK, 2));
}

MIRROR_TEST(2, what_was_written_through_is_there_after_power_was_lost_everywhere)
{
	uint8_t data[BLOCK];
	writes(w, 0, BLOCK, 1);
	memset(data, 2, sizeof(data));
	CHECK_OK(mirror_write(w->m, data, 0, BLOCK, VOL_FUA));
	power_goes(w, 0, 0);
	CHECK(reads_as(w, 0, BLOCK, 2));
}

/* ---- power, twice ----------------------------------------------------------------------------------------------------------------- */

static bool second_answers(struct world *w)
{
	struct mirror_status status;
	mirror_status(w->m, &status);
	return status.copies[1].session == MIRROR_OPEN;
}

/* The second copy was off, and has its first region again, and not the others, when a write to that is answered. */
static void writes_while_the_second_is_given_back(struct world *w)
{
	disks_become_slow(w);
	writes(w, 0, BLOCK, 1);
	writes(w, 2 * MiB, 2 * MiB, 1);
	CHECK_OK(mirror_flush(w->m));
	loses_power(w, 1, 0, 1);
	fiber_sleep(NS_PER_S);
	w->places[1].away = false;
	waits_for(w, second_answers);
	writes(w, 0, BLOCK, 2);
}

MIRROR_TEST(2, a_write_that_both_copies_have_when_it_is_answered_outlives_the_power_of_one)
{
	writes_while_the_second_is_given_back(w);
	loses_power(w, 0, 0, 1);
	fiber_sleep(NS_PER_S);
	w->places[0].away = false;
	waits_for(w, nobody_may_lack);
	CHECK(reads_as(w, 0, BLOCK, 2));
}

MIRROR_TEST(2, a_write_that_both_copies_have_when_it_is_answered_outlives_the_power_of_the_engine_and_of_one)
{
	writes_while_the_second_is_given_back(w);
	mirror_close(w->m);
	loses_power(w, 0, 0, 1);
	w->places[0].away = false;
	mirror_up(w);
	waits_for(w, nobody_may_lack);
	CHECK(reads_as(w, 0, BLOCK, 2));
}

/* ---- requests that wait while a machine is off --------------------------------------------------------------------------------- */

static void first_two_return_in_turn(void *arg)
{
	struct world *w = arg;
	for (uint32_t i = 0; i < 2; i++) {
		fiber_sleep(700 * NS_PER_MS);
		w->places[i].away = false;
	}
}

/* The first block holds 2, but for the first member; and nobody has noticed. */
static void first_loses_a_write_and_both_go(struct world *w)
{
	writes(w, 0, BLOCK, 2);
	loses_power(w, 0, 0, 1);
	w->places[1].away = true;
	fiber_spawn(rt_current(), "return", first_two_return_in_turn, w);
}

MIRROR_TEST(2, a_read_that_waited_while_a_machine_was_off_does_not_find_what_is_left_there)
{
	first_loses_a_write_and_both_go(w);
	CHECK(reads_as(w, 0, BLOCK, 2));
}

MIRROR_TEST(2, a_write_that_waited_while_a_machine_was_off_is_not_filled_up_with_what_is_left_there)
{
	writes(w, 0, BLOCK, 1);
	w->places[0].answer[LAYER_READ] = w->places[1].answer[LAYER_READ] = OXE_BUSY;
	CHECK_OK(mirror_copy_add(w->m, &w->places[2].pool_id));
	fiber_sleep(NS_PER_S);
	first_loses_a_write_and_both_go(w);
	writes(w, 0, 512, 3);
	CHECK_EQ(view_count(&w->view, VIEW_JOINING), 1);
	CHECK(reads_as(w, 512, BLOCK - 512, 2));
}

/* ---- what a power cut leaves -------------------------------------------------------------------------------------------------- */

MIRROR_TEST(1, a_snapshot_whose_record_alone_has_survived_a_power_cut_has_all_that_was_written_before)
{
	struct sim_disk *disk = sim_disk_find(w->node, "/dev/sda");
	struct uuid id = an_id(LAYER);
	struct snapshot_info info;
	sim_disk_faults(disk)->flush_ns = 100 * NS_PER_MS;
	writes(w, 0, BLOCK, 1);
	CHECK_OK(mirror_flush(w->m));
	fiber_sleep(500 * NS_PER_MS);
	writes(w, 0, BLOCK, 2);
	fiber_spawn(rt_current(), "snapshot", snapshot_is_tried, w);
	while (layer_get_any(w->places[0].pool, &id, &info) != 0)
		fiber_sleep(10 * NS_PER_MS);
	fiber_sleep(10 * NS_PER_MS);
	power_goes(w, KEPT_JOURNAL, 0);
	CHECK_OK(layer_get_any(w->places[0].pool, &id, &info));
	CHECK(reads_as(w, 0, BLOCK, 2));
}

MIRROR_TEST(1, what_was_trimmed_does_not_return_when_the_only_member_is_elsewhere_and_loses_its_power)
{
	all_are_far = true;
	mirror_again(w);
	all_are_far = false;
	writes(w, 0, BLOCK, 1);
	CHECK_OK(mirror_trim(w->m, 0, BLOCK));
	power_goes(w, 0, 0);
	CHECK(reads_as(w, 0, BLOCK, 0));
}

/* ---- volatile caches (V11) ---------------------------------------------------------------------------------------------------- */

/* Of a write, a zero and a trim: how many the first place may hold in its cache. */
static uint64_t changes_cached(struct world *w)
{
	uint64_t before = w->places[0].cached_changes;
	writes(w, 0, BLOCK, 1);
	CHECK_OK(mirror_zero(w->m, BLOCK, BLOCK, 0));
	CHECK_OK(mirror_trim(w->m, 2 * BLOCK, BLOCK));
	return w->places[0].cached_changes - before;
}

static bool one_joins(struct world *w)
{
	return view_count(&w->view, VIEW_JOINING) == 1 && w->view.seal_count == 0;
}

MIRROR_TEST(3, changes_are_cached_only_while_the_local_replica_is_in_sync)
{
	w->places[2].losses = 1; /* another machine than the first */
	second_is_local(w);
	caching_begins(w);
	CHECK_EQ(changes_cached(w), 3);

	goes_away(w, 1);
	CHECK_EQ(changes_cached(w), 0);

	w->places[0].answer[SUMS] = w->places[2].answer[SUMS] = OXE_BUSY; /* the rebuild gets nowhere */
	w->places[1].away = false;
	waits_for(w, one_joins);
	CHECK_EQ(changes_cached(w), 0);
	CHECK(one_joins(w));

	w->places[0].answer[SUMS] = w->places[2].answer[SUMS] = 0;
	waits_for(w, all_are_members);
	caching_begins(w);
	CHECK_EQ(changes_cached(w), 3);

	CHECK_OK(mirror_copy_forget(w->m, &w->places[1].pool_id, 0));
	CHECK_EQ(changes_cached(w), 0);
}

MIRROR_TEST(2, a_local_replica_that_lost_power_allows_no_cache_until_it_is_resynced)
{
	writes(w, 3 * MiB, BLOCK, 2);
	mirror_close(w->m);
	loses_power(w, 1, 3 * MiB, 1);
	w->places[1].away = false;
	w->places[0].bad_end = 3 * MiB + 1; /* the resync has to try again */
	all_are_far = true;
	mirror_up(w);
	serves(w);
	all_are_far = false;
	CHECK_EQ(changes_cached(w), 0);
	w->places[0].bad_end = 0;
	waits_for(w, nobody_may_lack);
	CHECK_EQ(changes_cached(w), 3);
}

/* The second has the write, and is flushed while the first still lacks it. Then its machine goes off, too. */
static void second_outlives_the_first(struct world *w)
{
	marks_begin(w);
	writes(w, 3 * MiB, BLOCK, 2);
	mirror_close(w->m);
	loses_power(w, 0, 3 * MiB, 1);
	w->places[0].away = false;
	w->places[1].bad_end = 3 * MiB + 1; /* the resync gets nowhere */
	w->places[2].away = true;
	mirror_up(w);
	serves(w);
	mirror_close(w->m);
	w->places[1].bad_end = 0;
	loses_power(w, 1, 3 * MiB, 2);
	w->places[1].away = false;
	mirror_up(w);
	serves(w);
	CHECK(reads_as(w, 3 * MiB, BLOCK, 2));
	CHECK(copy_reads_as(w, 0, 3 * MiB, 2));
}

MIRROR_TEST(2, what_a_new_engine_could_read_survives_the_power_cut_of_the_last_replica_that_had_it)
{
	second_outlives_the_first(w);
}

MIRROR_TEST(3, what_a_replica_held_when_it_was_put_out_survives_the_power_cut_of_those_that_stayed)
{
	second_outlives_the_first(w);
}

/* Its disk failed and came back, say: the machine, and the client on it, stayed up. */
MIRROR_TEST(1, a_flush_fails_once_when_the_only_cache_that_held_a_write_was_lost)
{
	caching_begins(w);
	writes(w, 0, BLOCK, 2);
	loses_power(w, 0, 0, 1);
	fiber_sleep(NS_PER_S);
	w->places[0].away = false;
	CHECK_ERR(mirror_flush(w->m), OXE_IO);
	CHECK_OK(mirror_flush(w->m));

	loses_power(w, 0, 0, 1); /* with nothing unflushed */
	fiber_sleep(NS_PER_S);
	w->places[0].away = false;
	CHECK_OK(mirror_flush(w->m));
}

/* ---- who serves after a power cut ---- */

static bool serves_without(struct world *w, uint32_t index)
{
	w->places[index].away = true;
	power_goes(w, 0, 0);
	CHECK_ERR(mirror_wait(w->m, rt_now_ns(rt_current()) + 10 * NS_PER_S), OXE_TIMEOUT);
	return mirror_wait(w->m, rt_now_ns(rt_current()) + (w->copies == 3 ? 20 : 150) * NS_PER_S) == 0;
}

MIRROR_TEST(3, a_running_primary_gives_machines_that_lost_power_together_time_to_start)
{
	all_is_written(w, VOL_FUA);
	for (uint32_t i = 0; i < w->copies; i++)
		loses_power(w, i, 0, 0);
	for (uint32_t i = 0; i < w->copies; i++) {
		fiber_sleep(6 * NS_PER_S); /* the last comes 12 s after the first, of the 16 s that it has */
		w->places[i].away = false;
	}
	writes(w, 0, BLOCK, 8);
	CHECK_EQ(w->m->set->departures, 0);
}

MIRROR_TEST(3, two_serve_after_a_power_cut_if_the_clients_machine_has_started_again)
{
	all_is_written(w, 0);
	CHECK(serves_without(w, 2));
}

MIRROR_TEST(3, two_serve_after_a_power_cut_without_the_primary_if_no_write_was_cached)
{
	all_is_written(w, VOL_FUA);
	CHECK(serves_without(w, 1));
	CHECK(reads_as(w, VOLUME_BYTES - BLOCK, BLOCK, 7));
}

MIRROR_TEST(2, one_of_two_serves_after_a_power_cut_once_the_other_has_had_time_to_start)
{
	all_is_written(w, 0);
	CHECK(serves_without(w, 0));
}

MIRROR_TEST(3, two_wait_after_a_power_cut_while_the_client_of_a_cached_write_may_be_running)
{
	all_is_written(w, 0);
	CHECK(!serves_without(w, 1));
}

MIRROR_TEST(3, a_pool_that_has_failed_does_not_show_that_its_machines_clients_are_gone)
{
	all_is_written(w, 0);
	w->places[1].only_its_disk_fails = true;
	CHECK(!serves_without(w, 2));
}

/* ---- recent lists ---- */

static struct sim_disk *present_disk(struct world *w, uint32_t index)
{
	char path[20];
	disk_path(index, path);
	return sim_disk_find(w->node, path);
}

static bool lists_rest(struct world *w)
{
	return w->m->gate->is_open && !(w->m->changes->has_lists && changes_of(w->m)->lists.is_busy) &&
	       regions_empty(&w->m->changes->active);
}

static void lists_begin(struct world *w)
{
	writes(w, 0, VOLUME_BYTES, 1);
	waits_for(w, lists_rest);
}

/* Flips a bit of the block that is full of `value`. */
static void newest_rots(struct world *w, uint32_t index, int value)
{
	uint8_t found[BLOCK] = {0};
	uint64_t at = 0;
	while (!all_are(found, BLOCK, value))
		sim_disk_peek(present_disk(w, index), found, BLOCK, at += BLOCK);
	sim_disk_flip_bit(present_disk(w, index), at, 0);
}

static void all_have(struct world *w, uint64_t offset_bytes, int value)
{
	serves(w);
	waits_for(w, nobody_may_lack);
	CHECK(reads_as(w, offset_bytes, BLOCK, value));
	for (uint32_t i = 0; i < w->copies; i++)
		CHECK(copy_reads_as(w, i, offset_bytes, value));
}

/* A write of the primary's that reaches only this replica. */
static void one_gets(struct world *w, uint32_t index, uint64_t offset_bytes, int value, uint64_t number)
{
	static _Alignas(BLOCK) uint8_t data[BLOCK];
	memset(data, value, BLOCK);
	CHECK_OK(real_ops->call(w->places[index].replica, call_write(data, offset_bytes, BLOCK,
								     (unsigned)number << REPLICA_TAG_SHIFT)));
}

static uint64_t flushes_of_commit(struct world *w, uint64_t offset_bytes, int value)
{
	static _Alignas(BLOCK) uint8_t data[BLOCK];
	const uint64_t before = sim_disk_counts(present_disk(w, 0))->flushes;
	CHECK_OK(mirror_write(w->m, memset(data, value, BLOCK), offset_bytes, BLOCK, VOL_FUA));
	return sim_disk_counts(present_disk(w, 0))->flushes - before;
}

MIRROR_TEST(3, with_lists_a_commit_takes_one_flush_and_a_rewrite_none)
{
	lists_begin(w);
	for (uint64_t at = 0; at < VOLUME_BYTES; at += MiB)
		CHECK_EQ(flushes_of_commit(w, at, 2), 1);
	waits_for(w, writes_are_cached);
	const uint64_t before = sim_disk_counts(present_disk(w, 0))->flushes;
	for (int i = 0; i < 20; i++)
		writes(w, 0, BLOCK, i);
	CHECK_EQ(sim_disk_counts(present_disk(w, 0))->flushes, before);
	CHECK_EQ(w->places[0].calls[INTENTS], 0);
}

MIRROR_TEST(3, with_lists_a_new_primary_compares_only_what_was_being_written)
{
	lists_begin(w);
	one_gets(w, 2, MiB + BLOCK, 2, ++changes_of(w->m)->lists.number);
	mirror_again(w);
	all_have(w, MiB + BLOCK, 2);
	CHECK(w->places[1].calls[SUMS] <= 4);
	const uint64_t before = sim_disk_counts(present_disk(w, 1))->read_bytes;
	mirror_again(w);
	waits_for(w, lists_rest);
	CHECK_EQ(sim_disk_counts(present_disk(w, 1))->read_bytes - before, BLOCK);
}

MIRROR_TEST(2, with_lists_a_replica_that_lost_a_write_and_its_entry_is_no_source)
{
	lists_begin(w);
	waits_for(w, writes_are_cached);
	CHECK_OK(mirror_flush(w->m));
	CHECK_OK(mirror_trim(w->m, 0, BLOCK)); /* it has no number */
	w->places[1].stays_up = true;
	power_goes(w, 0, SIZE_MAX);
	CHECK(copy_reads_as(w, 0, 0, 1));
	all_have(w, 0, 0);
}

MIRROR_TEST(3, with_lists_a_commit_that_rots_on_a_majority_at_a_power_cut_survives)
{
	lists_begin(w);
	flushes_of_commit(w, 0, 0xb2);
	newest_rots(w, 0, 0xb2);
	newest_rots(w, 1, 0xb2);
	power_goes(w, 0, 0);
	CHECK(copy_reads_as(w, 0, 0, 1));
	power_goes(w, 0, 0); /* before the resync */
	all_have(w, 0, 0xb2);
}

/* Damage to the last block of a journal leaves the same traces. */
MIRROR_TEST(2, with_lists_a_write_wins_over_a_replica_that_has_no_trace_of_it)
{
	w->has_keepsakes = true;
	mirror_again(w);
	one_gets(w, 1, 0, 0xb2, ++changes_of(w->m)->lists.number);
	power_goes(w, 0, SIZE_MAX);
	all_have(w, 0, 0xb2);
}

MIRROR_TEST(2, with_lists_the_later_of_two_rejections_wins)
{
	lists_begin(w);
	flushes_of_commit(w, 0, 0xb2);
	newest_rots(w, 0, 0xb2);
	one_gets(w, 1, 0, 0xb3, ++changes_of(w->m)->lists.number);
	newest_rots(w, 1, 0xb3); /* as if it had not arrived */
	power_goes(w, 0, SIZE_MAX);
	CHECK(copy_reads_as(w, 0, 0, 1));
	all_have(w, 0, 0xb2);
}

MIRROR_TEST(2, with_lists_a_rejection_does_not_cost_a_cached_write_that_the_other_has_lost)
{
	lists_begin(w);
	waits_for(w, writes_are_cached);
	writes(w, 0, BLOCK, 0xb2);
	one_gets(w, 0, 0, 0xb3, ++changes_of(w->m)->lists.number);
	newest_rots(w, 0, 0xb3);
	w->places[0].stays_up = true;
	power_goes(w, SIZE_MAX, 0);
	CHECK(copy_reads_as(w, 1, 0, 1));
	all_have(w, 0, 0xb2);
}

MIRROR_TEST(3, with_lists_a_replica_returns_cheaply_under_another_primary)
{
	lists_begin(w);
	one_gets(w, 2, 0, 2, ++changes_of(w->m)->lists.number);
	one_gets(w, 0, MiB, 3, ++changes_of(w->m)->lists.number);
	w->places[2].away = true;
	mirror_again(w);
	waits_for(w, lists_rest);
	mirror_again(w);
	comes_back(w, 2);
	CHECK(w->m->set->replicas[2]->history->compared_bytes <= 3 * BLOCK);
	all_have(w, 0, 1);
	all_have(w, MiB, 3);
}

/* No intent says so: nobody has written there for long. */
BOTH_WAYS_TEST(2, what_a_copy_could_not_read_when_it_left_is_written_to_it_when_it_returns)
{
	writes(w, 0, BLOCK, 0xa7);
	fiber_sleep(20 * NS_PER_S);
	disk_is_hurt(w, 0, 0xa7, block_is_lost);
	w->places[0].answer[REPAIR] = w->places[0].answer[WRITE] = OXE_CLOSED;
	CHECK(reads_as(w, 0, BLOCK, 0xa7));
	goes_away(w, 0); /* before it could be repaired */
	w->places[0].answer[REPAIR] = w->places[0].answer[WRITE] = 0;
	comes_back(w, 0);
	goes_away(w, 1);
	CHECK(reads_as(w, 0, BLOCK, 0xa7));
}

MIRROR_TEST(2, with_lists_what_a_replica_could_not_read_when_it_left_is_written_to_it_when_it_returns)
{
	what_a_copy_could_not_read_when_it_left_is_written_to_it_when_it_returns_body(w);
}

static void misses_scattered_writes(struct world *w)
{
	lists_begin(w);
	w->places[2].away = true;
	w->estimates_fills = true;
	mirror_again(w);
	for (uint64_t at = 0; at < 2 * MiB; at += 8 * BLOCK)
		writes(w, at, BLOCK, 2);
	waits_for(w, lists_rest);
}

static void gets_scattered_writes(struct world *w)
{
	comes_back(w, 2);
	for (uint64_t at = 0; at < 2 * MiB; at += 8 * BLOCK)
		all_have(w, at, 2);
}

MIRROR_TEST(3, with_lists_a_return_walks_no_map_of_the_older_layers)
{
	misses_scattered_writes(w);
	for (uint32_t i = 0; i < 3; i++)
		w->places[i].calls[EXTENTS] = 0;
	gets_scattered_writes(w);
	CHECK_EQ(w->m->set->replicas[2]->history->copied_bytes, 2 * MiB / 8);
	for (uint32_t i = 0; i < 3; i++)
		CHECK_EQ(w->places[i].calls[EXTENTS], 0);
}

MIRROR_TEST(3, with_lists_scattered_changes_that_the_source_cannot_read_come_from_another)
{
	misses_scattered_writes(w);
	w->places[0].answer[LAYER_READ] = OXE_IO;
	gets_scattered_writes(w);
	CHECK(w->places[0].calls[CHANGES] > 0 && w->places[1].calls[LAYER_READ] > 0);
}

MIRROR_TEST(3, with_lists_changes_that_cannot_be_listed_are_copied_by_windows)
{
	misses_scattered_writes(w);
	w->places[0].answer[CHANGES] = OXE_IO;
	gets_scattered_writes(w);
}

MIRROR_TEST(3, with_lists_a_rebuild_from_two_sources_keeps_nothing_that_only_one_ever_had)
{
	writes(w, 0, BLOCK, 1);
	one_gets(w, 0, 0, 2, ++changes_of(w->m)->lists.number);
	one_gets(w, 1, 0, 2, changes_of(w->m)->lists.number);
	one_gets(w, 1, BLOCK, 3, ++changes_of(w->m)->lists.number);
	w->places[2].away = true;
	writes(w, MiB, BLOCK, 1); /* they seal while they differ */
	waits_for(w, one_is_out);
	CHECK_OK(mirror_zero(w->m, BLOCK, BLOCK, 0)); /* which the first need not record */
	snapshot(w, LAYER, "s");
	waits_for(w, lists_rest);
	w->places[0].answer[SUMS] = OXE_IO; /* so the first layer comes from the second */
	comes_back(w, 2);
	CHECK(copy_snapshot_reads_as(w, 2, LAYER, BLOCK, 0));
	all_have(w, BLOCK, 0);
}

MIRROR_TEST(2, lists_that_overflow_still_name_every_change)
{
	struct recent_list list;
	struct vol *vol;
	lists_begin(w);
	one_gets(w, 1, MiB + BLOCK, 2, ++changes_of(w->m)->lists.number);
	for (uint32_t i = 0; i < RECENT_ENTRIES_MAX; i++)
		CHECK_OK(real_ops->call(w->places[1].replica, call_trim(0, BLOCK)));
	CHECK_OK(real_ops->call(w->places[1].replica, call_flush()));
	power_goes(w, 0, 0);
	all_have(w, MiB + BLOCK, 1);
	all_have(w, 0, 1);
	waits_for(w, lists_rest);
	CHECK_OK(vol_open(w->places[1].pool, &w->view.volume_id, &vol));
	CHECK_OK(vol_recent_read(vol, NULL, &list));
	CHECK_EQ(list.count, 1); /* the floor */
	free(list.entries);
	vol_close(vol);
}

static bool lists_are_on(struct world *w)
{
	writes(w, MiB, BLOCK, 5);
	return w->m->changes->has_lists;
}

PLACES_TEST(2, listless_places, 2, lists_wait_until_the_last_pool_has_space_for_one)
{
	lists_begin(w);
	w->checks_first_intent = true;
	flushes_of_commit(w, 0, 0xb1);
	CHECK_EQ(flushes_of_commit(w, 0, 0xb2), 2);
	w->checks_first_intent = false;
	newest_rots(w, 0, 0xb2);
	power_goes(w, 0, 0);
	all_have(w, 0, 0xb2);
	w->places[1].answer[LIST_CUT] = 0;
	session_reopen(w->m->set->replicas[1]);
	waits_for(w, lists_are_on);
	waits_for(w, lists_rest);
	CHECK_EQ(flushes_of_commit(w, 0, 0xb3), 1);
}
