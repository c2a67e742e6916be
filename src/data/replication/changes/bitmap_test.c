/* bitmap_test.c: the write-intent bitmap, which stands in while a pool has no space for a recent list (V6). */
#include "doubles/mirror_world.h"

/* Else the next engine would not know that it may differ there. */
BITMAP_TEST(3, an_intent_that_a_lost_copy_has_not_noted_is_still_noted_in_the_others_when_it_is_put_out)
{
	uint64_t offset_bytes = VOLUME_BYTES / 2;
	uint32_t region = (uint32_t)(offset_bytes >> replica_region_shift(VOLUME_BYTES));
	w->places[2].away = true;
	writes(w, offset_bytes, BLOCK, 2);
	CHECK(w->view.replicas[2].role == VIEW_ABSENT);
	CHECK(regions_has(&w->places[0].noted, region) && regions_has(&w->places[1].noted, region));
}

BITMAP_TEST(2, a_growth_that_makes_regions_larger_leaves_no_write_intent_of_the_old_size)
{
	struct mirror_status status;
	writes(w, 3 * MiB, BLOCK, 1);
	CHECK_OK(mirror_grow(w->m, 64 * GiB));
	mirror_status(w->m, &status);
	CHECK_EQ(status.intent_count, 0);
}

static void grow_far_and_count(void *arg)
{
	struct world *w = arg;
	CHECK_OK(mirror_grow(w->m, 64 * GiB));
	w->alone++;
}

BITMAP_TEST(2, write_intents_that_an_interrupted_growth_cleared_are_back_before_the_next_write)
{
	writes(w, 0, BLOCK, 1);
	w->checks_first_intent = true;
	w->places[1].answer[INTENTS] = OXE_CLOSED;
	fiber_spawn(rt_current(), "grow", grow_far_and_count, w);
	fiber_sleep(100 * NS_PER_MS);
	CHECK(w->places[1].away && !regions_has(&w->places[0].noted, 0));
	fiber_spawn(rt_current(), "write", write_and_count, w);
	fiber_sleep(100 * NS_PER_MS);
	w->places[1].answer[INTENTS] = 0;
	loses_power(w, 1, 0, 1); /* so the growth waits for a resync, and writes go on meanwhile */
	w->places[1].away = false;
	while (w->alone < 2)
		fiber_sleep(NS_PER_MS);
}

BITMAP_TEST(2, write_intents_that_one_replica_missed_are_sent_again_only_to_that_one)
{
	uint64_t calls = w->places[0].calls[INTENTS];
	w->places[1].answer[INTENTS] = OXE_CLOSED;
	fiber_spawn(rt_current(), "write", write_and_count, w);
	fiber_sleep(200 * NS_PER_MS);
	w->places[1].answer[INTENTS] = w->places[1].away = false;
	waits_for(w, one_alone_is_done);
	CHECK_EQ(w->places[0].calls[INTENTS],
		 calls + 2); /* one follows the attempt at lists that each open brings */
	CHECK(regions_has(&w->places[1].noted, 0));
}

BITMAP_TEST(2, a_write_whose_intent_no_replica_has_room_for_gets_that_error)
{
	_Alignas(BLOCK) static const uint8_t data[BLOCK] = {1};
	w->places[0].answer[INTENTS] = w->places[1].answer[INTENTS] = OXE_NOSPC;
	CHECK_ERR(mirror_write(w->m, data, 0, BLOCK, 0), OXE_NOSPC);
	w->places[0].answer[INTENTS] = w->places[1].answer[INTENTS] = 0;
	CHECK(reads_as(w, 0, BLOCK, 0));
}

static bool no_intent_is_stored(struct world *w)
{
	static struct replica_state state;
	const struct uuid volume_id = an_id(VOLUME_ID);
	bool none = true;
	for (uint32_t i = 0; i < w->copies; i++) {
		struct replica *r = replica_local_new(w->places[i].door, &volume_id);
		CHECK_OK(replica_run(r, call_open(0, &(struct uuid){0}, &state)));
		r->ops->close(r);
		none &= regions_empty(&state.intents);
	}
	return none;
}

MIRROR_TEST(2, a_revert_that_a_power_cut_interrupted_leaves_no_write_intent)
{
	snapshot(w, LAYER, "s");
	writes(w, 0, CHUNK, 2);
	w->places[1].answer[REVERT] = OXE_BUSY;
	fiber_spawn(rt_current(), "revert", revert_alone, w);
	waits_for(w, view_goes_back);
	power_goes(w, 0, 0);
	w->places[1].answer[REVERT] = 0;
	serves(w);
	waits_for(w, no_intent_is_stored);
}

BITMAP_TEST(2, a_write_intent_that_one_replica_refused_is_cleared_on_the_other)
{
	_Alignas(BLOCK) static const uint8_t data[BLOCK] = {1};
	w->places[1].answer[INTENTS] = OXE_NOSPC;
	CHECK_ERR(mirror_write(w->m, data, 0, BLOCK, 0), OXE_NOSPC);
	w->places[1].answer[INTENTS] = 0;
	waits_for(w, no_intent_is_stored);
}

MIRROR_TEST(2, an_idle_volume_tries_again_to_clear_its_last_write_intent)
{
	writes(w, 0, BLOCK, 1);
	w->places[0].answer[FLUSH] = w->places[1].answer[FLUSH] = OXE_IO;
	fiber_sleep(60 * NS_PER_S);
	w->places[0].answer[FLUSH] = w->places[1].answer[FLUSH] = 0;
	fiber_sleep(5 * NS_PER_S);
	CHECK(no_intent_is_stored(w));
}

MIRROR_TEST(2, a_region_keeps_its_write_intent_while_it_cannot_be_flushed)
{
	struct mirror_status status;
	writes(w, 0, BLOCK, 1);
	w->places[0].answer[FLUSH] = w->places[1].answer[FLUSH] = OXE_IO;
	fiber_sleep(10 * NS_PER_S);
	mirror_status(w->m, &status);
	CHECK(w->places[0].calls[FLUSH] > 0 && status.intent_count == 1);
}

/* A disk may keep a younger write and lose an older one. */
BITMAP_TEST(2, what_was_written_is_flushed_before_a_copy_forgets_that_it_may_lack_it)
{
	char path[20];
	writes(w, 0, BLOCK, 1);
	CHECK_OK(mirror_flush(w->m));
	writes(w, 0, BLOCK, 2);
	disk_path(0, path);
	sim_disk_faults(sim_disk_find(w->node, path))->flush_ns = NS_PER_S;
	uint64_t noted = w->places[0].calls[INTENTS];
	while (w->places[0].calls[INTENTS] == noted)
		fiber_sleep(10 * NS_PER_MS);
	fiber_sleep(100 * NS_PER_MS); /* the note is written, and its flush under way */
	power_goes(w, 1, SIZE_MAX);
	waits_for(w, nobody_may_lack);
	CHECK(copy_reads_as(w, 0, 0, 2) && copy_reads_as(w, 1, 0, 2));
}

/* A replica may cache what it is not told to write through, whether or not this one does. */
BITMAP_TEST(2, a_replica_is_told_to_flush_a_cached_write_before_its_intent_is_cleared)
{
	const struct place *p = &w->places[1];
	is_written(w, 1);
	const uint64_t cached = p->cached_changes, flushes = p->calls[FLUSH];
	writes(w, 0, BLOCK, 2);
	CHECK(p->cached_changes > cached && p->calls[FLUSH] == flushes && regions_has(&p->noted, 0));
	while (regions_has(&p->noted, 0))
		fiber_sleep(100 * NS_PER_US);
	CHECK(p->calls[FLUSH] > flushes);
}
