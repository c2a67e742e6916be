/* mirror_rollback_test.c: replicas and metastores that go back in time, and the marks that show it (V14). */
#include "doubles/mirror_world.h"

static void stays_unavailable(struct world *w, struct mirror_status *status)
{
	fiber_sleep(30 * NS_PER_S);
	mirror_status(w->m, status);
	CHECK(status->waits && !status->was_fenced);
}

/* As a node does it: an engine that ends is followed by another. */
static void engines_run(struct world *w)
{
	unsigned count = 0;
	mirror_up(w);
	while (mirror_wait(w->m, rt_now_ns(rt_current()) + 30 * NS_PER_S) == OXE_FENCED) {
		CHECK(++count <= 3); /* the epoch is not counted up one by one */
		mirror_close(w->m);
		mirror_up(w);
	}
}

MIRROR_TEST(2, a_replica_that_goes_back_under_a_running_engine_is_not_read)
{
	static struct image image;
	image_take(w, 0, &image);
	image_restore(w, 0, &image);
	replica_tell_lost(w->places[0].replica);
	fiber_sleep(NS_PER_MS);
	w->places[0].away = false;
	fiber_sleep(100 * NS_PER_MS);
	is_resynced(w, 0, 2);
}

MIRROR_TEST(2, a_replica_that_went_back_one_flush_is_told_by_the_other_when_the_engine_starts)
{
	static struct image image;
	image_take(w, 0, &image);
	mirror_close(w->m);
	w->view.progress.floor = 0; /* the view is no witness */
	image_restore(w, 0, &image);
	w->places[0].away = false;
	w->places[1].open_ns = NS_PER_S; /* the stale one is taken for good at first */
	mirror_up(w);
	is_resynced(w, 0, 2);
}

MIRROR_TEST(2, a_replica_that_went_back_one_flush_is_no_source_although_a_power_cut_took_the_floor)
{
	static struct image image;
	for (uint32_t stale = 0; stale < 2; stale++) {
		image_take(w, stale, &image);
		w->places[0].away = w->places[1].away = true;
		power_goes(w, 0, 0);
		mirror_close(w->m);
		w->view.progress.floor = 0; /* the view is no witness */
		image_restore(w, stale, &image);
		w->places[0].away = w->places[1].away = false;
		mirror_up(w);
		is_resynced(w, stale, 2);
	}
}

static struct {
	uint64_t until_ns, commits;
	struct rt_group fibers;
} committers;

static void committer(void *arg)
{
	static _Alignas(RT_IO_ALIGN) uint8_t data[BLOCK];
	struct world *w = the_world;
	for (; rt_now_ns(rt_current()) < committers.until_ns; committers.commits++) {
		CHECK_OK(mirror_write(w->m, data, (uintptr_t)arg * BLOCK, BLOCK, VOL_FUA));
		fiber_sleep(prng_below(&w->rng, 500 * NS_PER_US));
	}
	group_done(&committers.fibers);
}

/* In a second, on disks whose flushes take 2 ms. */
static uint64_t commits_of(struct world *w, uintptr_t clients)
{
	char path[20];
	for (uint32_t i = 0; i < w->copies; i++) {
		disk_path(i, path);
		*sim_disk_faults(sim_disk_find(w->node, path)) =
			(struct sim_disk_faults){.latency_min_ns = 30 * NS_PER_US,
						 .latency_max_ns = 100 * NS_PER_US,
						 .flush_ns = 2 * NS_PER_MS};
	}
	committers.until_ns = rt_now_ns(rt_current()) + NS_PER_S;
	committers.commits = 0;
	group_init(&committers.fibers);
	group_add(&committers.fibers, (uint32_t)clients);
	for (uintptr_t i = 0; i < clients; i++)
		fiber_spawn_big(rt_current(), "committer", committer, (void *)i);
	group_wait(&committers.fibers);
	return committers.commits;
}

MIRROR_TEST(3, clients_share_a_slow_flush_and_a_lone_one_waits_for_nobody)
{
	prng_seed(&w->rng, 1);
	writes(w, 0, MiB, 1);
	CHECK_OK(mirror_flush(w->m));
	const uint64_t alone = commits_of(w, 1), flushes = device_flushes(w, 0), together = commits_of(w, 16);
	CHECK(together >= 14 * (device_flushes(w, 0) - flushes) && together >= 12 * alone);
	CHECK(100 * commits_of(w, 1) >= 98 * alone);
}

MIRROR_TEST(2, a_mark_that_reached_only_one_replica_makes_no_other_stale)
{
	marks_begin(w);
	fiber_sleep(NS_PER_S);
	for (int i = 0; i < 3; i++) {
		writes(w, 0, BLOCK, 1); /* an engine's first one waits for its mark */
		caching_begins(w);
		w->places[1].answer[KEEP] = OXE_CLOSED;
		writes(w, 0, BLOCK, 1);
		fiber_sleep(NS_PER_S);
		mirror_close(w->m);
		w->places[1].answer[KEEP] = w->places[1].away = false;
		uint64_t epoch = w->view.epoch;
		mirror_up(w);
		serves(w);
		fiber_sleep(5 * NS_PER_S);
		CHECK_EQ(w->view.epoch, epoch + 1);
	}
}

MIRROR_TEST(2, a_replica_that_went_back_while_it_was_absent_is_compared_whole)
{
	static struct image image;
	image_take(w, 0, &image);
	fiber_sleep(10 * NS_PER_S); /* no intent is left */
	goes_away(w, 0);
	image_restore(w, 0, &image);
	mirror_again(w);
	w->places[0].away = false;
	is_resynced(w, 0, 2);
}

MIRROR_TEST(2, a_replica_that_returns_as_it_left_is_resynced_only_where_it_missed_writes)
{
	struct mirror_status status;
	marks_begin(w);
	writes(w, 0, VOLUME_BYTES, 1);
	fiber_sleep(10 * NS_PER_S);
	goes_away(w, 0);
	is_written(w, 2);
	mirror_again(w);
	comes_back(w, 0);
	mirror_status(w->m, &status);
	CHECK(status.copies[0].compared_bytes < MiB);
	CHECK(copy_reads_as(w, 0, 0, 2));
}

/* Every region has an intent, and a mark follows all of these writes. */
static void all_is_written_and_marked(struct world *w)
{
	marks_begin(w);
	overwrites_all(w, 1);
	CHECK_OK(mirror_flush(w->m));
}

MIRROR_TEST(3, a_replica_that_dies_under_load_is_compared_only_where_writes_followed_the_last_mark)
{
	all_is_written_and_marked(w);
	lists_are_trimmed(w);
	writes(w, MiB + 3 * BLOCK, BLOCK, 2);
	writes(w, MiB + 5 * BLOCK + 512, 512, 3);
	w->places[2].away = true;
	copy_changes(w, 2, MiB + 3 * BLOCK, 1); /* as a power cut may leave it */
	writes(w, 3 * MiB, BLOCK, 4);		/* under way when it leaves */
	CHECK(regions_count(&w->view.replicas[2].missed) == VOLUME_BYTES / MiB);
	comes_back(w, 2);
	CHECK_EQ(copy_status(w, 2).compared_bytes, 4 * BLOCK);
	CHECK_EQ(copy_status(w, 2).filled_bytes, 2 * BLOCK);
	CHECK(copy_reads_as(w, 2, MiB + 3 * BLOCK, 2) && copy_reads_as(w, 2, 3 * MiB, 4));
}

MIRROR_TEST(3, a_replica_that_returns_without_the_last_floor_is_compared_wherever_there_were_intents)
{
	const struct uuid id = an_id(VOLUME_ID);
	struct keepsake *k = mem_alloc(sizeof(*k));
	uint8_t note[POOL_NOTE_BYTES_MAX];
	uint32_t note_bytes;
	all_is_written_and_marked(w);
	w->places[2].away = true;
	/* As a copy of its disk, made after the mark had reached it and before the flush had ended. */
	CHECK_OK(pool_note_get(w->places[2].pool, &id, KEEPSAKE_NOTE, note, &note_bytes));
	CHECK_OK(keepsake_decode(note, note_bytes, k));
	k->view.progress.floor--;
	note_bytes = keepsake_encode(&k->view, "record", 6, note);
	CHECK_OK(pool_note_set(w->places[2].pool, &id, KEEPSAKE_NOTE, note, note_bytes));
	copy_diverges(w, 2, 2 * MiB, 0);
	writes(w, 0, BLOCK, 2);
	comes_back(w, 2);
	CHECK(copy_reads_as(w, 2, 2 * MiB, 1) && copy_reads_as(w, 2, 0, 2));
	free(k);
}

MIRROR_TEST(3, a_replica_that_leaves_just_after_a_resync_is_compared_wherever_there_were_intents)
{
	all_is_written_and_marked(w);
	w->places[1].answer[WRITE] = OXE_BUSY;
	CHECK_EQ(mirror_write(w->m, (const uint8_t[BLOCK]){0}, 0, BLOCK, 0), OXE_BUSY);
	w->places[1].answer[WRITE] = 0;
	CHECK(reads_as(w, 0, BLOCK, 1)); /* which waits for the resync */
	w->places[2].away = true;
	writes(w, 3 * MiB, BLOCK, 4);
	comes_back(w, 2);
	CHECK(copy_status(w, 2).compared_bytes >= MiB);
}

MIRROR_TEST(3, a_write_does_not_wait_for_a_replica_whose_node_refuses_connections)
{
	w->skips_grace_if_refused = true;
	all_is_written_and_marked(w);
	w->places[2].away = w->places[2].refuses = true;
	fiber_sleep(NS_PER_S);
	CHECK(reads_as(w, 0, BLOCK, 1) && all_are_members(w)); /* nothing needs it yet */
	uint64_t begin_ns = rt_now_ns(rt_current());
	writes(w, 0, BLOCK, 2);
	CHECK(rt_now_ns(rt_current()) - begin_ns < 100 * NS_PER_MS);
	waits_for(w, one_is_out);

	/* The second would leave no majority in sync, and the whole cluster may be going down. */
	w->places[1].away = w->places[1].refuses = true;
	begin_ns = rt_now_ns(rt_current());
	writes(w, 0, BLOCK, 3);
	CHECK(rt_now_ns(rt_current()) - begin_ns >= 2 * NS_PER_S);
}

MIRROR_TEST(3, a_flush_after_durable_writes_flushes_no_replica)
{
	static const _Alignas(BLOCK) uint8_t block[BLOCK] = {1};
	caching_begins(w);
	CHECK_OK(mirror_flush(w->m)); /* for an earlier engine's writes */
	CHECK_EQ(w->places[1].calls[FLUSH], 1);
	CHECK_OK(mirror_write(w->m, block, 0, BLOCK, VOL_FUA));
	CHECK_OK(mirror_flush(w->m));
	CHECK_EQ(w->places[1].calls[FLUSH], 1);
	CHECK_OK(mirror_trim(w->m, 0, BLOCK));
	CHECK_OK(mirror_flush(w->m));
	CHECK_EQ(w->places[1].calls[FLUSH], 2);
	writes(w, 0, BLOCK, 2);
	CHECK_OK(mirror_flush(w->m));
	CHECK_EQ(w->places[1].calls[FLUSH], 3);

	struct mirror *deposed = w->m;
	mirror_up(w);
	serves(w);
	writes(w, 0, BLOCK, 3);
	CHECK_ERR(mirror_flush(deposed), OXE_FENCED);
	mirror_close(deposed);
}

static void first_block_write(void *arg)
{
	struct world *w = arg;
	writes(w, 0, BLOCK, 2);
	w->alone++;
}

MIRROR_TEST(3, a_write_that_has_to_be_durable_only_on_its_retry_is_repeated_on_all_replicas)
{
	second_is_local(w);
	writes(w, 0, BLOCK, 1);
	w->places[2].away = true;
	fiber_spawn_big(rt_current(), "write", first_block_write, w);
	fiber_sleep(NS_PER_MS * 10);
	const uint64_t calls = w->places[0].calls[WRITE], cached = w->places[0].cached_changes;
	w->places[1].away = true;
	while (copy_status(w, 1).session == MIRROR_OPEN)
		fiber_sleep(NS_PER_MS);
	w->places[2].away = false;
	while (copy_status(w, 2).session != MIRROR_OPEN)
		fiber_sleep(NS_PER_MS);
	fiber_sleep(NS_PER_MS * 10);
	w->places[1].away = false;
	while (!w->alone)
		fiber_sleep(NS_PER_MS);
	CHECK(w->places[0].calls[WRITE] == calls + 1 && w->places[0].cached_changes == cached);
}

MIRROR_TEST(2, a_dead_replica_that_only_the_metastore_can_remove_keeps_its_grace)
{
	w->skips_grace_if_refused = true;
	all_is_written_and_marked(w);
	w->places[1].away = w->places[1].refuses = true;
	const uint64_t begin_ns = rt_now_ns(rt_current());
	writes(w, 0, BLOCK, 2);
	CHECK(rt_now_ns(rt_current()) - begin_ns >= 2 * NS_PER_S);
}

MIRROR_TEST(3, a_replica_that_is_only_silent_keeps_its_grace)
{
	w->skips_grace_if_refused = true;
	all_is_written_and_marked(w);
	w->places[2].away = true;
	const uint64_t begin_ns = rt_now_ns(rt_current());
	writes(w, 0, BLOCK, 2);
	CHECK(rt_now_ns(rt_current()) - begin_ns >= 2 * NS_PER_S);
}

MIRROR_TEST(2, a_replica_that_went_back_to_before_a_snapshot_does_not_take_it_away)
{
	static struct image image;
	struct uuid id = an_id(LAYER);
	image_take(w, 0, &image);
	image.value = 2;
	CHECK_OK(pool_note_get(w->places[0].pool, mirror_volume_id(w->m), KEEPSAKE_NOTE, image.notes[0],
			       &image.note_bytes[0]));
	snapshot(w, LAYER, "one");
	mirror_close(w->m);
	w->view.progress.floor = 0;
	CHECK_OK(snapshot_delete(w->places[0].pool, &id));
	image_restore(w, 0, &image);
	w->places[0].away = false;
	mirror_up(w);
	is_resynced(w, 0, 2);
	CHECK(strcmp(snapshots(w), "one") == 0);
}

static void is_salvaged_for_the_next_engine(struct world *w, uint32_t index)
{
	CHECK_OK(mirror_salvage_and_stop(w->m, &w->places[index].pool_id));
	CHECK_ERR(mirror_wait(w->m, 0), OXE_FENCED);
	mirror_again(w);
}

MIRROR_TEST(1, the_only_replica_that_went_back_is_told_by_the_view_and_waits_for_a_salvage)
{
	static struct image image;
	struct mirror_status status;
	struct mirror_loss loss;
	image_take(w, 0, &image);
	fiber_sleep(2 * NS_PER_S);
	mirror_close(w->m);
	image_restore(w, 0, &image);
	w->places[0].away = false;
	mirror_up(w);
	stays_unavailable(w, &status);
	CHECK_EQ(status.copies[0].session, MIRROR_STALE);
	CHECK_OK(mirror_salvage_look(w->m, &w->places[0].pool_id, &loss));
	CHECK(loss.is_stale && !loss.is_alone);
	is_salvaged_for_the_next_engine(w, 0);
	CHECK(reads_as(w, 0, BLOCK, 1));
	mirror_again(w);
	CHECK(reads_as(w, 0, BLOCK, 1));
}

MIRROR_TEST(2, a_stale_replica_is_not_served_in_place_of_one_that_is_offline)
{
	static struct image image;
	struct mirror_status status;
	image_take(w, 0, &image);
	fiber_sleep(2 * NS_PER_S);
	mirror_close(w->m);
	image_restore(w, 0, &image);
	w->places[0].away = false;
	w->places[1].away = true;
	mirror_up(w);
	stays_unavailable(w, &status);
	w->places[1].away = false;
	is_resynced(w, 0, 2);
}

static void stale_replica_is_served_and_the_other_returns(struct world *w)
{
	static struct image image;
	struct mirror_status status;
	image_take(w, 0, &image);
	mirror_close(w->m);
	w->view.progress.floor = 0; /* there is no witness */
	image_restore(w, 0, &image);
	w->places[0].away = false;
	w->places[1].away = true;
	mirror_up(w);
	is_written(w, 3);
	mirror_again(w);
	w->places[1].away = false;
	stays_unavailable(w, &status);
	CHECK(status.copies[1].is_ahead && copy_reads_as(w, 1, 0, 2));
	mirror_close(w->m);
	w->places[1].away = true;
	mirror_up(w);
	stays_unavailable(w, &status); /* the view knows it now */
	w->places[1].away = false;
	fiber_sleep(5 * NS_PER_S);
}

MIRROR_TEST(2, a_replica_that_returns_with_later_writes_is_not_overwritten_and_can_be_salvaged)
{
	stale_replica_is_served_and_the_other_returns(w);
	is_salvaged_for_the_next_engine(w, 1);
	is_resynced(w, 0, 2);
}

MIRROR_TEST(2, a_replica_that_returns_with_later_writes_is_overwritten_when_the_other_is_salvaged)
{
	stale_replica_is_served_and_the_other_returns(w);
	is_salvaged_for_the_next_engine(w, 0);
	is_resynced(w, 1, 3);
}

/* The view lists both, though the first has missed a write since. */
static void store_goes_back(struct world *w)
{
	static struct view old;
	marks_begin(w);
	is_written(w, 1);
	old = w->view;
	for (int i = 0; i < 10; i++)
		mirror_again(w);
	goes_away(w, 0);
	is_written(w, 2);
	w->view = old;
	w->revision += 100;
}

MIRROR_TEST(2, a_view_that_went_back_is_replaced_by_the_one_that_the_replicas_keep)
{
	store_goes_back(w);
	mirror_close(w->m);
	w->places[0].away = false;
	engines_run(w);
	is_resynced(w, 0, 2);
	CHECK_EQ(w->view.progress.restored_epoch, 0);
}

/* The first replica was replaced by the third. The restored view names the first two, and the second's disk has forgotten that, too. */
MIRROR_TEST(2, a_replica_that_went_back_with_the_view_does_not_leave_a_removed_one_in_sync)
{
	static struct image image;
	static struct view old;
	image_take(w, 1, &image);
	goes_away(w, 1);
	comes_back(w, 1);
	waits_for(w, all_are_members);
	fiber_sleep(10 * NS_PER_S);
	old = w->view;
	CHECK_OK(mirror_copy_forget(w->m, &w->places[0].pool_id, 0));
	CHECK_OK(mirror_copy_add(w->m, &w->places[2].pool_id));
	waits_for(w, all_are_members);
	is_written(w, 3);
	mirror_close(w->m);
	w->view = old;
	w->revision += 100;
	image_restore(w, 1, &image);
	w->places[1].away = false;
	engines_run(w);
	is_resynced(w, 1, 3);
}

MIRROR_TEST(1, a_forgotten_view_is_found_after_engines_have_used_up_its_epoch)
{
	static struct view old;
	marks_begin(w);
	is_written(w, 1);
	old = w->view;
	CHECK_OK(mirror_copy_add(w->m, &w->places[1].pool_id));
	waits_for(w, all_are_members);
	is_written(w, 2);
	goes_away(w, 0);
	is_written(w, 3);
	mirror_close(w->m);
	const uint64_t epoch = w->view.epoch;
	w->view = old;
	w->revision += 100;
	while (w->view.epoch <= epoch) {
		mirror_up(w);
		fiber_sleep(NS_PER_S);
		mirror_close(w->m);
	}
	w->places[0].away = false;
	engines_run(w);
	is_resynced(w, 0, 3);
}

MIRROR_TEST(2, after_the_view_went_back_a_member_that_is_offline_is_waited_for_by_every_engine)
{
	struct mirror_status status;
	store_goes_back(w);
	mirror_close(w->m);
	w->places[0].away = false;
	w->places[1].away = true;
	for (int i = 0; i < 5; i++) {
		engines_run(w);
		stays_unavailable(w, &status);
		CHECK(status.view_was_restored && status.awaited == 2);
		mirror_close(w->m);
	}
	w->places[1].away = false;
	engines_run(w);
	is_resynced(w, 0, 2);
}

MIRROR_TEST(2, after_the_view_went_back_a_replica_that_cannot_report_its_own_is_waited_for)
{
	struct mirror_status status;
	static struct view old;
	marks_begin(w);
	old = w->view;
	goes_away(w, 0);
	is_written(w, 2);
	mirror_close(w->m);
	w->view = old;
	w->places[0].away = false;
	w->places[1].tells_little = true;
	engines_run(w);
	stays_unavailable(w, &status);
	CHECK(status.view_was_restored && status.awaited == 2);
	is_salvaged_for_the_next_engine(w, 1);
	is_resynced(w, 0, 2);
}

MIRROR_TEST(2, a_view_that_went_back_unnoticed_stops_the_volume_when_the_witness_returns)
{
	static struct view old;
	struct mirror_status status;
	marks_begin(w);
	is_written(w, 1);
	old = w->view;
	goes_away(w, 0);
	for (int i = 0; i < 10; i++)
		mirror_again(w);
	is_written(w, 2);
	mirror_close(w->m);
	w->view = old;
	w->places[0].away = false;
	w->places[1].away = true;
	engines_run(w);
	is_written(w, 3);
	w->places[1].away = false;
	fiber_sleep(5 * NS_PER_S);
	CHECK_ERR(mirror_wait(w->m, 0), OXE_FENCED);
	mirror_close(w->m);
	engines_run(w);
	stays_unavailable(w, &status);
	CHECK(status.copies[1].is_ahead && copy_reads_as(w, 0, 0, 3) && copy_reads_as(w, 1, 0, 2));
	is_salvaged_for_the_next_engine(w, 1);
	is_resynced(w, 0, 2);
}

MIRROR_TEST(2, an_image_from_before_there_were_marks_is_stale_without_another_write)
{
	struct uuid id = an_id(VOLUME_ID);
	is_written(w, 2);
	fiber_sleep(10 * NS_PER_S);
	marks_begin(w);
	fiber_sleep(NS_PER_S);
	mirror_close(w->m);
	copy_changes(w, 0, 0, 1);
	CHECK_OK(pool_note_set(w->places[0].pool, &id, KEEPSAKE_NOTE, "", 0));
	mirror_up(w);
	is_resynced(w, 0, 2);
}

/* No replica was opened under the forgotten epoch, so none refuses the new engine. */
MIRROR_TEST(2, a_view_that_went_back_by_one_epoch_is_told_by_the_keepsakes_alone)
{
	static struct view old;
	marks_begin(w);
	old = w->view;
	w->places[2].away = true;
	CHECK_OK(mirror_copy_add(w->m, &w->places[2].pool_id));
	is_written(w, 1);
	CHECK_EQ(w->view.epoch, old.epoch + 1);
	mirror_close(w->m);
	w->view = old;
	engines_run(w);
	CHECK_EQ(w->view.replica_count, 3);
}

MIRROR_TEST(2, a_running_engine_puts_its_view_back_when_the_store_went_back)
{
	store_goes_back(w);
	is_written(w, 2); /* its floor is recorded by now, and only the next swap tells */
	fiber_sleep(5 * NS_PER_S);
	CHECK(one_is_out(w));
	w->places[0].away = false;
	is_resynced(w, 0, 2);
}

/* Behind the mirror's back. */
static void marks_edit(struct world *w, uint32_t index, void (*edit)(struct view_progress *progress))
{
	static struct keepsake k;
	struct uuid id = an_id(VOLUME_ID);
	uint8_t bytes[KEEPSAKE_BYTES_MAX];
	uint32_t len_bytes;
	CHECK_OK(pool_note_get(w->places[index].pool, &id, KEEPSAKE_NOTE, bytes, &len_bytes));
	CHECK_OK(keepsake_decode(bytes, len_bytes, &k));
	edit(&k.view.progress);
	len_bytes = keepsake_encode(&k.view, k.record, k.record_bytes, bytes);
	CHECK_OK(pool_note_set(w->places[index].pool, &id, KEEPSAKE_NOTE, bytes, len_bytes));
}

static void floor_forget(struct view_progress *progress)
{
	progress->floor = 0;
}

static void mark_advance(struct view_progress *progress)
{
	progress->mark += 1000;
}

static void whole_mark_advance(struct view_progress *progress)
{
	progress->whole_mark++;
}

/* The first alone got the last mark and an intent, and lost power. The second shares its doubt, and can serve. */
BITMAP_TEST(3, a_replica_that_kept_its_power_and_is_a_mark_behind_waits_for_no_other_machine)
{
	struct replica_regions first = {};
	marks_begin(w);
	is_written(w, 1);
	fiber_sleep(10 * NS_PER_S);
	regions_add(&first, 0);
	CHECK_OK(real_ops->call(w->places[0].replica, call_intents_set(&first)));
	mirror_close(w->m);
	marks_edit(w, 0, whole_mark_advance);
	loses_power(w, 0, 0, 1);
	w->places[0].away = false;
	w->places[2].away = true;
	const uint64_t begin_ns = rt_now_ns(rt_current());
	mirror_up(w);
	fiber_sleep(100 * NS_PER_MS);
	CHECK(copy_status(w, 1).may_lack);
	is_written(w, 2);
	CHECK(rt_now_ns(rt_current()) - begin_ns < w->m->times.majority_ns);
}

/* An engine claimed the volume, stored its set on this replica alone, and never served. The replica has also missed a mark. */
static void next_set_store(struct view_progress *progress)
{
	struct view *kept = container_of(progress, struct view, progress);
	kept->epoch++;
	kept->engine_id = an_id(999);
	progress->mark--;
	progress->floor = u64_min(progress->floor, progress->mark);
}

MIRROR_TEST(3, an_offline_replica_with_a_forgotten_set_that_never_served_and_a_lower_mark_is_not_ahead)
{
	marks_begin(w);
	is_written(w, 1);
	is_written(w, 2);
	fiber_sleep(10 * NS_PER_S);
	mirror_close(w->m);
	marks_edit(w, 2, next_set_store);
	w->places[2].away = true;
	mirror_up(w);
	is_written(w, 3);
	waits_for(w, one_is_out);
	comes_back(w, 2);
	CHECK(!copy_status(w, 2).is_ahead && copy_reads_as(w, 2, 0, 3));
}

/* Only the claim changes the view. */
static void starts_with_all_in_sync(struct world *w)
{
	uint64_t epoch = w->view.epoch;
	mirror_up(w);
	serves(w);
	fiber_sleep(10 * NS_PER_S);
	CHECK_EQ(w->view.epoch, epoch + 1);
}

MIRROR_TEST(2, a_replica_that_has_the_last_mark_and_missed_only_the_floor_is_not_stale)
{
	marks_begin(w);
	is_written(w, 1);
	fiber_sleep(10 * NS_PER_S);
	mirror_close(w->m);
	marks_edit(w, 0, floor_forget);
	w->view.progress.floor = 0;
	w->places[1].open_ns = NS_PER_S;
	starts_with_all_in_sync(w);
}

MIRROR_TEST(2, a_replica_that_cannot_read_its_keepsake_is_not_stale_for_reporting_no_mark)
{
	marks_begin(w);
	is_written(w, 1);
	fiber_sleep(10 * NS_PER_S);
	mirror_close(w->m);
	w->places[1].tells_little = true;
	starts_with_all_in_sync(w);
}

MIRROR_TEST(2, an_engine_that_finds_a_mark_which_it_never_gave_went_back_in_time_and_ends)
{
	struct mirror_status status;
	marks_begin(w);
	is_written(w, 1);
	fiber_sleep(10 * NS_PER_S);
	marks_edit(w, 0, mark_advance);
	w->places[0].away = true;
	replica_tell_lost(w->places[0].replica);
	fiber_sleep(NS_PER_MS);
	w->places[0].away = false;
	fiber_sleep(NS_PER_S);
	mirror_status(w->m, &status);
	CHECK(status.was_fenced);
}

MIRROR_TEST(2, an_engine_that_cannot_repair_a_restored_store_of_views_still_closes)
{
	store_goes_back(w);
	mirror_close(w->m);
	w->places[0].away = false;
	w->places[0].open_ns = w->places[1].open_ns = NS_PER_S;
	w->swap_ns = 100 * NS_PER_MS;
	mirror_up(w);
	fiber_sleep(500 * NS_PER_MS); /* it has claimed the volume */
	w->swaps_are_in_doubt = true;
	CHECK_ERR(mirror_wait(w->m, rt_now_ns(rt_current()) + 60 * NS_PER_S), OXE_FENCED);
	mirror_close(w->m);
	w->swaps_are_in_doubt = false;
	engines_run(w);
	is_resynced(w, 0, 2);
}
