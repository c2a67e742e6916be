/*
 * mirror_test.c: engines that follow one another, replicas that are late or gone, salvages, and what a request costs.
 * One program has these tests and those of the other files that include mirror_world.h. It runs once for each pool format.
 */
#include "doubles/mirror_world.h"

/* ---- one engine after another ----------------------------------------------------------------------------------------------- */

/* It has both copies to itself. Returned is the one before. */
static struct mirror *next_engine_begins(struct world *w)
{
	struct mirror *before = w->m;
	writes(w, 0, BLOCK, 1);
	for (uint32_t i = 0; i < 2; i++)
		w->places[i].only = w->places[i].replica;
	mirror_up(w);
	return before;
}

/* From now on each has one copy to itself, and the one before reads in the first for as long as its lease lasts. */
static void next_engine_takes_writes(struct world *w, struct mirror *before)
{
	uint8_t data[BLOCK];
	w->places[1].only = w->places[1].replica;
	serves(w);
	writes(w, 0, BLOCK, 2);
	CHECK_ERR(mirror_read(before, data, 0, BLOCK), OXE_FENCED);
	mirror_close(before);
}

MIRROR_TEST(2, an_engine_that_is_cut_off_reads_nothing_any_more_when_the_next_one_takes_writes)
{
	struct mirror *before = next_engine_begins(w);
	fiber_sleep(3 * NS_PER_S); /* longer than its grace: the first is to go */
	next_engine_takes_writes(w, before);
}

/* It waits for a lost copy for less long than a lease lasts, and for the lease all the same. */
MIRROR_TEST(2, an_engine_without_patience_takes_no_writes_while_the_one_before_may_read)
{
	w->grace_ns = 100 * NS_PER_MS;
	struct mirror *before = next_engine_begins(w);
	while (w->places[1].replica == w->places[1].only)
		fiber_sleep(NS_PER_MS);
	next_engine_takes_writes(w, before);
}

/* How long after the last pings an engine serves that has the replicas from `first` on, while the one before keeps the others. */
static uint64_t takeover_ms(struct world *w, uint32_t first)
{
	struct mirror *before = w->m;
	uint8_t data[BLOCK];
	writes(w, 0, BLOCK, 1);
	fiber_sleep(3 * NS_PER_S); /* the leases of the opens end */
	for (uint32_t i = 0; i < w->copies; i++)
		w->places[i].only = w->places[i].replica;
	const uint64_t asked_ns = w->places[w->copies - 1].asked_ns;
	w->grace_ns = 300 * NS_PER_MS;
	mirror_up(w);
	for (uint32_t i = first; i < w->copies; i++) {
		while (w->places[i].replica == w->places[i].only)
			fiber_sleep(NS_PER_MS);
		w->places[i].only = w->places[i].replica;
	}
	serves(w);
	const uint64_t took_ns = rt_now_ns(rt_current()) - asked_ns;
	writes(w, 0, BLOCK, 2);
	CHECK_ERR(mirror_read(before, data, 0, BLOCK), OXE_FENCED);
	mirror_close(before);
	return took_ns / NS_PER_MS;
}

MIRROR_TEST(3, an_engine_that_fences_all_but_one_waits_only_for_the_short_lease)
{
	const uint64_t took_ms = takeover_ms(w, 1);
	CHECK(took_ms >= 1500 && took_ms < 1600);
}

MIRROR_TEST(3, an_engine_that_leaves_two_unfenced_waits_for_the_longest_lease)
{
	CHECK(takeover_ms(w, 2) >= 2500);
}

MIRROR_TEST(3, an_engine_waits_for_the_longest_lease_if_a_replica_does_not_say_what_it_granted)
{
	w->places[1].is_old = true;
	CHECK(takeover_ms(w, 1) >= 2500);
}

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

MIRROR_TEST(2, a_write_that_took_long_and_reached_one_copy_is_made_the_same_in_both_by_the_next_engine)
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

/* Only that copy knows where the engine before was writing. */
MIRROR_TEST(2, what_an_engine_wrote_last_in_a_copy_that_was_away_ever_since_is_undone_when_it_returns)
{
	writes(w, 0, BLOCK, 1);
	mirror_close(w->m);
	copy_changes(w, 1, 0, 3);
	w->places[1].away = true;
	mirror_up(w);
	waits_for(w, one_is_out);
	comes_back(w, 1);
	CHECK(copy_reads_as(w, 0, 0, 1) && copy_reads_as(w, 1, 0, 1));
}

MIRROR_TEST(2, a_copy_that_may_or_may_not_have_a_write_is_asked_until_it_has_it)
{
	w->places[1].answer[WRITE] = OXE_INDOUBT;
	fiber_spawn_big(rt_current(), "write", write_alone, w);
	fiber_sleep(NS_PER_S);
	w->places[1].answer[WRITE] = 0;
	waits_for(w, one_alone_is_done);
	CHECK(copy_reads_as(w, 0, 0, 2) && copy_reads_as(w, 1, 0, 2));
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

/* ---- nobody there ----------------------------------------------------------------------------------------------------------- */

static uint64_t asked_in(struct world *w, uint64_t pause_ns)
{
	uint64_t before = w->places[0].calls[PING];
	fiber_sleep(pause_ns);
	return w->places[0].calls[PING] - before;
}

MIRROR_TEST(2, a_volume_that_nobody_uses_asks_its_copies_seldom_and_is_read_at_once_all_the_same)
{
	writes(w, 0, BLOCK, 2);
	CHECK(asked_in(w, 4 * NS_PER_S) >= 7);
	fiber_sleep(10 * NS_PER_S);
	CHECK(asked_in(w, 80 * NS_PER_S) <= 11);
	w->reads_have_a_lease = true;
	uint64_t now_ns = rt_now_ns(rt_current());
	CHECK(reads_as(w, 0, BLOCK, 2));
	CHECK(rt_now_ns(rt_current()) - now_ns < 10 * NS_PER_MS);
	CHECK(asked_in(w, 4 * NS_PER_S) >= 7);
}

MIRROR_TEST(2, a_copy_whose_way_says_that_it_is_lost_is_opened_anew_though_nobody_uses_the_volume)
{
	fiber_sleep(20 * NS_PER_S);
	struct place *p = &w->places[1];
	uint64_t opened = p->calls[OPEN];
	p->answer[PING] = OXE_CLOSED;
	replica_tell_lost(p->replica);
	fiber_sleep(100 * NS_PER_MS);
	p->answer[PING] = 0;
	p->away = false;
	fiber_sleep(NS_PER_S);
	CHECK(p->calls[OPEN] > opened);
	CHECK(w->view.replicas[1].role == VIEW_MEMBER);
}

MIRROR_TEST(2, whoever_keeps_a_volume_is_told_when_a_copy_goes_and_comes_and_not_for_nothing)
{
	fiber_sleep(NS_PER_S);
	unsigned told = w->told;
	CHECK(told > 0);
	writes(w, 0, BLOCK, 2);
	fiber_sleep(600 * NS_PER_S);
	CHECK_EQ(w->told, told);
	w->places[1].away = true;
	replica_tell_lost(w->places[1].replica);
	fiber_sleep(10 * NS_PER_S);
	CHECK(w->told > told);
	told = w->told;
	w->places[1].away = false;
	fiber_sleep(10 * NS_PER_S);
	CHECK(w->told > told);
}

/* Whoever read the status meanwhile saw the replica offline, and would go on believing that. */
MIRROR_TEST(3, a_replica_that_goes_and_comes_while_the_metastore_is_asked_is_announced)
{
	w->swap_ns = 20 * NS_PER_S;
	w->swaps_are_in_doubt = true;
	w->places[1].away = true;
	replica_tell_lost(w->places[1].replica);
	fiber_sleep(50 * NS_PER_S);
	const unsigned told = w->told;
	w->places[2].away = true;
	replica_tell_lost(w->places[2].replica);
	fiber_sleep(NS_PER_MS);
	w->places[2].away = false;
	fiber_sleep(25 * NS_PER_S);
	CHECK(w->told > told);
}

/* ---- intents ------------------------------------------------------------------------------------------------------------------- */

/* Else the next engine would not know that it may differ there. */
FORMAT_3_TEST(3, an_intent_that_a_lost_copy_has_not_noted_is_still_noted_in_the_others_when_it_is_put_out)
{
	uint64_t offset_bytes = VOLUME_BYTES / 2;
	uint32_t region = (uint32_t)(offset_bytes >> replica_region_shift(VOLUME_BYTES));
	writes(w, 0, BLOCK, 1);
	w->places[2].away = true;
	writes(w, offset_bytes, BLOCK, 2);
	CHECK(w->view.replicas[2].role == VIEW_ABSENT);
	CHECK(regions_has(&w->places[0].noted, region) && regions_has(&w->places[1].noted, region));
}

/* ---- late copies --------------------------------------------------------------------------------------------------------------- */

static uint64_t again_ns(struct world *w)
{
	uint64_t begin_ns = rt_now_ns(rt_current());
	mirror_again(w);
	return rt_now_ns(rt_current()) - begin_ns;
}

static void second_is_back_later(void *arg)
{
	struct world *w = arg;
	fiber_sleep(500 * NS_PER_MS);
	w->places[1].away = false;
}

MIRROR_TEST(2, copies_that_were_all_away_come_back_one_after_the_other_and_none_is_put_out)
{
	w->places[0].away = w->places[1].away = true;
	fiber_sleep(60 * NS_PER_S);
	uint64_t epoch = w->view.epoch;
	w->places[0].away = false;
	fiber_spawn(rt_current(), "later", second_is_back_later, w);
	writes(w, 0, BLOCK, 7);
	CHECK_EQ(w->view.epoch, epoch);
	CHECK(copy_reads_as(w, 1, 0, 7));
}

MIRROR_TEST(2, a_copy_that_is_late_while_its_node_answers_about_others_is_waited_for)
{
	w->places[1].open_ns = 5 * NS_PER_S;
	w->places[1].heard_ns = ALWAYS_NS;
	uint64_t epoch = w->view.epoch;
	CHECK(again_ns(w) < 6 * NS_PER_S);
	CHECK_EQ(w->view.epoch, epoch + 1); /* it was never put out */
	CHECK(w->view.replicas[1].role == VIEW_MEMBER);
}

MIRROR_TEST(2, a_copy_that_is_late_is_put_out_when_its_node_answers_about_nobody)
{
	w->places[1].open_ns = 5 * NS_PER_S;
	w->places[1].heard_ns = 1;
	CHECK(again_ns(w) < 3 * NS_PER_S);
}

MIRROR_TEST(2, a_copy_that_says_no_is_put_out_in_time_whomever_else_its_node_answers_about)
{
	w->places[1].heard_ns = ALWAYS_NS;
	w->places[1].away = true;
	CHECK(again_ns(w) < 3 * NS_PER_S);
}

MIRROR_TEST(2, a_copy_that_never_answers_is_not_waited_for_for_ever)
{
	w->places[1].open_ns = 100 * NS_PER_S;
	w->places[1].heard_ns = ALWAYS_NS;
	uint64_t begin_ns = rt_now_ns(rt_current());
	mirror_close(w->m);
	mirror_up(w);
	while (mirror_wait(w->m, 0) != 0) /* no client waits */
		fiber_sleep(100 * NS_PER_MS);
	uint64_t waited_ns = rt_now_ns(rt_current()) - begin_ns;
	CHECK(waited_ns > 20 * NS_PER_S && waited_ns < 25 * NS_PER_S);
}

MIRROR_TEST(2, a_late_replica_keeps_a_connecting_client_waiting_for_less_than_ten_seconds)
{
	w->places[1].open_ns = 100 * NS_PER_S;
	w->places[1].heard_ns = ALWAYS_NS;
	CHECK(again_ns(w) < 10 * NS_PER_S);
	CHECK(w->view.replicas[1].role == VIEW_ABSENT);
}

MIRROR_TEST(2, a_copy_whose_node_answers_about_others_is_asked_once_a_minute_while_nobody_uses_its_volume)
{
	w->places[0].heard_ns = ALWAYS_NS;
	all_are_far = true;
	again_ns(w);
	all_are_far = false;
	fiber_sleep(10 * NS_PER_S);
	uint64_t asked = asked_in(w, 640 * NS_PER_S);
	CHECK(asked >= 9 && asked <= 11);
}

/* ---- salvage ---------------------------------------------------------------------------------------------------------------- */

#define MIB_AT (2 * MiB)

static void write_far_alone(void *arg)
{
	struct world *w = arg;
	writes(w, MIB_AT, BLOCK, 5);
	w->alone++;
}

/* The first lost power, and has 1 where 2 was acknowledged; the second, which has it, is gone. */
static void the_sure_one_is_gone(struct world *w)
{
	writes(w, 0, BLOCK, 1);
	CHECK_OK(mirror_flush(w->m));
	writes(w, 0, BLOCK, 2);
	mirror_close(w->m);
	loses_power(w, 0, 0, 1);
	w->places[0].away = false;
	w->places[1].away = true;
	mirror_up(w);
}

MIRROR_TEST(2, a_copy_that_lost_power_serves_alone_when_a_person_says_salvage)
{
	the_sure_one_is_gone(w);
	CHECK_ERR(mirror_wait(w->m, rt_now_ns(rt_current()) + 30 * NS_PER_S), OXE_TIMEOUT);
	CHECK_OK(salvage(w, 0));
	serves(w);
	CHECK(reads_as(w, 0, BLOCK, 1));
	CHECK_EQ(view_count(&w->view, VIEW_MEMBER), 1);
	CHECK_OK(mirror_flush(w->m));
	CHECK(!w->places[0].lost_power);
	uint64_t revision = w->revision;
	CHECK_OK(salvage(w, 0));
	CHECK_EQ(w->revision, revision);
}

/* What it sealed since, and under which ids, is believed of nothing: every difference is found, also where nobody wrote again. */
MIRROR_TEST(2, who_returns_after_a_salvage_becomes_what_was_salvaged)
{
	the_sure_one_is_gone(w);
	CHECK_OK(salvage(w, 0));
	serves(w);
	writes(w, MIB_AT, BLOCK, 7);
	comes_back(w, 1);
	CHECK(reads_as(w, 0, BLOCK, 1) && reads_as(w, MIB_AT, BLOCK, 7));
	CHECK(copy_reads_as(w, 1, 0, 1) && copy_reads_as(w, 1, MIB_AT, 7));
}

/* Both sealed it when they differed already, and neither wrote there since: only the doubt says that they have to be compared. */
MIRROR_TEST(2, after_a_salvage_a_layer_that_both_copies_have_proves_nothing)
{
	writes(w, 0, BLOCK, 2);
	mirror_close(w->m);
	loses_power(w, 0, 0, 1);
	seals_there(w, 0);
	seals_there(w, 1);
	w->places[0].away = false;
	w->places[1].away = true;
	mirror_up(w);
	CHECK_OK(salvage(w, 0));
	serves(w);
	comes_back(w, 1);
	CHECK(copy_reads_as(w, 0, 0, 1) && copy_reads_as(w, 1, 0, 1));
}

MIRROR_TEST(2, salvage_is_refused_when_a_member_that_answers_has_everything)
{
	CHECK_ERR(salvage(w, 0), OXE_EXISTS);
	goes_away(w, 1);
	CHECK_OK(salvage(w, 0)); /* it is the only one already */
	CHECK_ERR(salvage(w, 1), OXE_EXISTS);
	CHECK_ERR(salvage(w, 2), OXE_NOENT);
	w->places[0].away = true;
	fiber_sleep(NS_PER_S);
	CHECK_ERR(salvage(w, 0), OXE_NOTREADY);
}

MIRROR_TEST(2, salvage_is_refused_for_a_copy_that_does_not_answer)
{
	w->places[0].away = w->places[1].away = true;
	fiber_sleep(NS_PER_S);
	CHECK_ERR(salvage(w, 0), OXE_NOTREADY);
	CHECK_EQ(view_count(&w->view, VIEW_MEMBER), 2);
}

MIRROR_TEST(2, salvage_does_not_go_on_with_what_is_left_when_the_other_is_back_within_its_grace)
{
	the_sure_one_is_gone(w);
	fiber_spawn_big(rt_current(), "back", back_in_a_second, w);
	CHECK_ERR(salvage(w, 0), OXE_EXISTS);
	serves(w);
	CHECK(reads_as(w, 0, BLOCK, 2));
	waits_for(w, one_alone_is_done);
}

MIRROR_TEST(2, an_absent_copy_serves_alone_when_all_members_are_gone_and_a_person_says_salvage)
{
	writes(w, 0, BLOCK, 1);
	snapshot(w, LAYER, "old");
	goes_away(w, 1);
	writes(w, 0, BLOCK, 2);
	snapshot(w, LAYER + 1, "new");
	w->places[0].away = true;
	fiber_spawn_big(rt_current(), "write", write_far_alone, w);
	fiber_sleep(4 * NS_PER_S);
	w->places[1].away = false;
	fiber_sleep(4 * NS_PER_S);
	CHECK_EQ(w->alone, 0);
	CHECK_OK(salvage(w, 1));
	serves(w);
	CHECK(reads_as(w, 0, BLOCK, 1));
	CHECK_STR(snapshots(w), "old");
	waits_for(w, one_alone_is_done); /* and what was asked before is asked of it */
	CHECK(copy_reads_as(w, 1, MIB_AT, 5));
	comes_back(w, 0);
	CHECK(copy_reads_as(w, 0, 0, 1) && copy_reads_as(w, 0, MIB_AT, 5));
	CHECK_STR(snapshots(w), "old");
}

MIRROR_TEST(2, an_empty_copy_is_not_salvaged)
{
	struct volume_spec volume = {
		.id = an_id(VOLUME_ID), .name = "v", .size_bytes = VOLUME_BYTES, .lba_bytes = 512};
	writes(w, 0, BLOCK, 1);
	mirror_close(w->m);
	CHECK_OK(volume_create(w->places[2].pool, &volume));
	w->view.replicas[w->view.replica_count++] =
		(struct view_replica){.pool_id = w->places[2].pool_id, .role = VIEW_ABSENT};
	w->places[0].away = w->places[1].away = true;
	mirror_up(w);
	CHECK_ERR(salvage(w, 2), OXE_NOENT);
	CHECK_EQ(view_count(&w->view, VIEW_MEMBER), 2);
	w->places[0].away = w->places[1].away = false;
	serves(w);
}

MIRROR_TEST(1, a_joining_copy_without_its_chain_is_not_salvaged)
{
	writes(w, 0, CHUNK, 1);
	w->places[1].answer[FILL] = OXE_CLOSED;
	CHECK_OK(mirror_copy_add(w->m, &w->places[1].pool_id));
	fiber_sleep(200 * NS_PER_MS);
	w->places[0].away = true;
	w->places[1].answer[FILL] = 0;
	w->places[1].away = false;
	fiber_sleep(4 * NS_PER_S);
	CHECK_ERR(salvage(w, 1), OXE_BUSY);
	CHECK_EQ(view_count(&w->view, VIEW_MEMBER), 1);
	comes_back(w, 0);
	CHECK(reads_as(w, 0, CHUNK, 1));
}

/* ---- what a request costs --------------------------------------------------------------------------------------------------- */

static void reader(void *arg)
{
	uint8_t data[BLOCK];
	struct world *w = arg;
	CHECK_OK(mirror_read(w->m, data, 0, BLOCK));
	w->alone++;
}

static void reads_at_once(struct world *w, unsigned count)
{
	unsigned before = w->alone;
	for (uint32_t i = 0; i < PLACES; i++)
		w->places[i].calls[READ] = 0;
	for (unsigned i = 0; i < count; i++)
		fiber_spawn(rt_current(), "reader", reader, w);
	while (w->alone < before + count)
		fiber_sleep(NS_PER_MS);
}

MIRROR_TEST(3, reads_at_once_are_shared_by_members_that_are_equally_near)
{
	writes(w, 0, BLOCK, 1);
	reads_at_once(w, 30);
	for (uint32_t i = 0; i < PLACES; i++)
		CHECK_EQ(w->places[i].calls[READ], 10);
}

MIRROR_TEST(3, a_member_on_this_node_is_read_before_all_others)
{
	writes(w, 0, BLOCK, 1);
	all_are_far = true;
	mirror_again(w);
	all_are_far = false;
	reads_at_once(w, 30);
	CHECK(w->places[1].calls[READ] >= 30);
	CHECK_EQ(w->places[0].calls[READ] + w->places[2].calls[READ], 0);
}

/* Regions noted once: an overwrite of what was written lately is one call and one device write a copy, as if nothing were noted. */
FORMAT_3_TEST(2, an_overwrite_of_what_is_warm_costs_each_copy_one_device_write_and_nothing_else)
{
	char path[20];
	uint64_t writes_before[2], calls_before[2][TOLD_VERBS], count = 200;
	writes(w, 0, MiB, 1);
	CHECK_OK(mirror_flush(w->m));
	for (uint32_t i = 0; i < 2; i++) {
		disk_path(i, path);
		CHECK_OK(pool_checkpoint(w->places[i].pool));
		writes_before[i] = sim_disk_counts(sim_disk_find(w->node, path))->writes;
		memcpy(calls_before[i], w->places[i].calls, sizeof(calls_before[i]));
	}
	for (uint64_t i = 0; i < count; i++)
		writes(w, i * BLOCK % MiB, BLOCK, 2);
	for (uint32_t i = 0; i < 2; i++) {
		disk_path(i, path);
		uint64_t made = sim_disk_counts(sim_disk_find(w->node, path))->writes - writes_before[i];
		CHECK(made >= count && made <= count + 1); /* the pool's own, after its checkpoint */
		CHECK_EQ(w->places[i].calls[WRITE] - calls_before[i][WRITE], count);
		CHECK_EQ(w->places[i].calls[INTENTS], calls_before[i][INTENTS]);
		CHECK_EQ(w->places[i].calls[FLUSH], calls_before[i][FLUSH]);
	}
}

/* ---- large and thin ----------------------------------------------------------------------------------------------------------- */

#define THIN_BYTES     (64 * GiB)
#define FAR_BYTES      (41 * GiB + 5 * BLOCK)
#define THIN_CALLS_MAX 1000u /* a layer has 262,144 windows */

static uint64_t looks(const struct world *w)
{
	uint64_t count = 0;
	for (const struct place *p = w->places; p < w->places + PLACES; p++)
		count += p->calls[READ] + p->calls[LAYER_READ] + p->calls[SUMS] + p->calls[EXTENTS];
	return count;
}

static void thin_make(struct world *w)
{
	CHECK_OK(mirror_grow(w->m, THIN_BYTES));
	writes(w, 0, BLOCK, 1);
	snapshot(w, LAYER, "s");
	writes(w, FAR_BYTES, BLOCK, 2);
}

MIRROR_TEST(2, a_thin_volume_is_filled_by_what_it_holds_and_not_by_its_size)
{
	thin_make(w);
	CHECK_OK(mirror_copy_add(w->m, &w->places[2].pool_id));
	waits_for(w, all_are_members);
	CHECK(copy_reads_as(w, 2, 0, 1) && copy_reads_as(w, 2, FAR_BYTES, 2));
	CHECK(looks(w) < THIN_CALLS_MAX);
}

MIRROR_TEST(2,
	    a_copy_that_left_while_all_of_a_thin_volume_was_trimmed_is_compared_where_either_holds_something)
{
	thin_make(w);
	w->places[1].answer[WRITE] = OXE_CLOSED;
	CHECK_OK(mirror_trim(w->m, 0, THIN_BYTES));
	copy_changes(w, 1, FAR_BYTES, 3);
	writes(w, GiB, BLOCK, 4);
	w->places[1].answer[WRITE] = 0;
	w->places[1].away = false;
	waits_for(w, all_are_members);
	CHECK(copy_reads_as(w, 1, GiB, 4) && copy_reads_as(w, 1, FAR_BYTES, 0));
	CHECK(looks(w) < THIN_CALLS_MAX);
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
	CHECK_EQ(data_bytes(w, 1), before_bytes + (test_is_cow() ? 3 * BLOCK : 0));
	w->places[0].answer[LAYER_READ] = 0;
	waits_for(w, all_are_members);
	const int expected[] = {6, 1, 1, 0, 5, 1};
	for (uint64_t b = 0; b < ARRAY_COUNT(expected); b++)
		CHECK(copy_reads_as(w, 1, b * BLOCK, expected[b]));
	CHECK(copy_reads_as(w, 1, MiB, 4) && copy_reads_as(w, 1, MiB + BLOCK, 2));
}

MIRROR_TEST(1, a_range_that_was_trimmed_during_one_rebuild_is_not_read_for_the_next)
{
	struct mirror_status status;
	thin_make(w);
	second_joins(w);
	CHECK_OK(mirror_trim(w->m, 41 * GiB, 256 * MiB));
	w->places[0].answer[LAYER_READ] = 0;
	waits_for(w, all_are_members);
	CHECK_OK(mirror_copy_forget(w->m, &w->places[0].pool_id, 0));
	CHECK_OK(mirror_copy_add(w->m, &w->places[2].pool_id));
	waits_for(w, all_are_members);
	mirror_status(w->m, &status);
	CHECK(status.copies[1].filled_bytes > 0 && status.copies[1].filled_bytes < 8 * MiB);
	CHECK(w->places[1].calls[LAYER_READ] < 40);
}

MIRROR_TEST(1, a_write_of_20_mib_that_ends_inside_a_block_reaches_a_copy_that_joins)
{
	CHECK_OK(mirror_grow(w->m, 32 * MiB));
	writes(w, 0, BLOCK, 1);
	second_joins(w);
	writes(w, 512, 20 * MiB, 1);
	w->places[0].answer[LAYER_READ] = 0;
	waits_for(w, all_are_members);
	CHECK(copy_reads_as(w, 1, 0, 1) && copy_reads_as(w, 1, 20 * MiB + 512 - BLOCK, 1));
	CHECK(copy_reads_as(w, 1, 20 * MiB + 512, 0));
}

/* ---- copies given up ---------------------------------------------------------------------------------------------------------- */

MIRROR_TEST(2, a_member_is_not_given_up_when_the_other_has_just_died_unnoticed)
{
	writes(w, 0, BLOCK, 1);
	w->places[1].away = true;
	CHECK_ERR(mirror_copy_forget(w->m, &w->places[0].pool_id, 0), OXE_BUSY);
	CHECK(reads_as(w, 0, BLOCK, 1));
}

static void stops_soon(void *arg)
{
	struct world *w = arg;
	fiber_sleep(w->swap_ns / 2);
	mirror_stop(w->m);
}

/* Or its door, which is freed in the end, still has it. */
MIRROR_TEST(2, a_copy_that_is_given_up_just_as_the_engine_ends_is_closed)
{
	w->swap_ns = NS_PER_S;
	fiber_spawn(rt_current(), "stop", stops_soon, w);
	CHECK_ERR(mirror_copy_forget(w->m, &w->places[1].pool_id, 0), OXE_SHUTDOWN);
	CHECK_EQ(w->view.replica_count, 1);
}

MIRROR_TEST(2, the_member_that_a_copy_is_filled_from_may_be_given_up_meanwhile)
{
	writes(w, 0, VOLUME_BYTES, 1);
	mirror_fill_limit(w->m, MiB);
	CHECK_OK(mirror_copy_add(w->m, &w->places[2].pool_id));
	fiber_sleep(NS_PER_S);
	struct place *source = &w->places[w->places[0].calls[LAYER_READ] ? 0 : 1];
	CHECK_OK(mirror_copy_forget(w->m, &source->pool_id, 0));
	waits_for(w, all_are_members);
	CHECK(copy_reads_as(w, 2, VOLUME_BYTES - BLOCK, 1));
}

MIRROR_TEST(2, a_copy_that_was_given_up_unknown_to_this_engine_is_not_made_again)
{
	struct volume_info info;
	w->places[2].away = true;
	CHECK_OK(mirror_copy_add(w->m, &w->places[2].pool_id));
	w->view.replicas[--w->view.replica_count] = (struct view_replica){0};
	w->revision++;
	w->places[2].away = false;
	fiber_sleep(10 * NS_PER_S);
	CHECK_ERR(volume_get_any(w->places[2].pool, mirror_volume_id(w->m), &info), OXE_NOENT);
}

MIRROR_TEST(2, an_engine_that_may_not_claim_its_volume_yet_asks_ever_more_seldom)
{
	mirror_close(w->m);
	w->refuses_claims = true;
	mirror_up(w);
	fiber_sleep(30 * NS_PER_S);
	CHECK(w->claims_refused > 10 && w->claims_refused < 70);
	w->refuses_claims = false;
	serves(w);
}

/* ---- beyond 4 GiB -------------------------------------------------------------------------------------------------------------- */

static void write_at_5_gib(void *arg)
{
	writes(arg, 5 * GiB, BLOCK, 2);
}

MIRROR_TEST(2, each_region_beyond_4_gib_that_a_replica_missed_is_copied_when_it_returns)
{
	CHECK_OK(mirror_grow(w->m, 8 * GiB));
	writes(w, 5 * GiB, BLOCK, 1);
	writes(w, 6 * GiB, BLOCK, 1);
	w->places[1].away = true;
	fiber_spawn(rt_current(), "write", write_at_5_gib, w);
	writes(w, 6 * GiB, BLOCK, 2);
	copy_diverges(w, 1, 6 * GiB + BLOCK, 9); /* a write that only it got */
	comes_back(w, 1);
	CHECK(copy_reads_as(w, 1, 5 * GiB, 2) && copy_reads_as(w, 1, 6 * GiB, 2));
	CHECK(copy_reads_as(w, 1, 6 * GiB + BLOCK, 0));
}

MIRROR_TEST(2, a_read_beyond_4_gib_is_put_together_from_the_blocks_that_each_replica_can_read)
{
	CHECK_OK(mirror_grow(w->m, 8 * GiB));
	writes(w, 5 * GiB, CHUNK, 1);
	w->places[0].bad_end = 5 * GiB + BLOCK;
	w->places[1].bad_end = 5 * GiB + 3 * BLOCK;
	CHECK(reads_as(w, 5 * GiB, CHUNK, 1));
}

MIRROR_TEST(3, neighbouring_blocks_beyond_4_gib_that_differ_are_one_finding)
{
	CHECK_OK(mirror_grow(w->m, 8 * GiB));
	copy_changes(w, 1, 5 * GiB, 9);
	copy_changes(w, 1, 5 * GiB + BLOCK, 9);
	scrubs(w);
	CHECK(scrubbed.finding_count == 1 && scrubbed.findings[0].len_bytes == 2 * BLOCK);
}

FORMAT_3_TEST(2, a_growth_that_makes_regions_larger_leaves_no_write_intent_of_the_old_size)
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

FORMAT_3_TEST(2, write_intents_that_an_interrupted_growth_cleared_are_back_before_the_next_write)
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

/* ---- taking turns ---- */

static struct mirror_queue queues[MIRROR_QUEUES];
static struct mirror other; /* only holds a turn */
static struct turn other_turn;

static struct turn *other_takes(struct world *w, unsigned queue)
{
	mirror_queues_init(queues, 1);
	w->queues = queues;
	mirror_again(w);
	fiber_sleep(20 * NS_PER_S); /* it is idle */
	other = (struct mirror){.rt = rt_current(), .options.queues = queues};
	turn_init(&other_turn, &other);
	CHECK(turn_request(&other_turn, queue));
	return &other_turn;
}

static void other_works(struct turn *turn)
{
	for (unsigned s = 0; s < 60; s++) {
		turn_renew(turn);
		fiber_sleep(NS_PER_S);
	}
	CHECK(turn->is_held);
}

MIRROR_TEST(3, an_idle_volume_waits_for_its_turn_to_remove_a_replica_and_a_write_does_not)
{
	struct turn *turn = other_takes(w, MIRROR_QUEUE_CHANGES);
	struct mirror_status s;
	w->places[2].away = true;
	other_works(turn);
	other_works(turn);
	mirror_status(w->m, &s);
	CHECK(all_are_members(w) && s.is_dormant && !s.waits && s.needs_store_to_wake);
	writes(w, 0, BLOCK, 1);
	CHECK(one_is_out(w) && turn->is_held);
	turn_end(turn);
	CHECK_EQ(queues[MIRROR_QUEUE_CHANGES].running, 0);
}

MIRROR_TEST(3, a_dormant_volume_needs_the_metastore_only_without_a_majority)
{
	w->skips_grace_if_refused = true; /* and the majority rule */
	struct turn *turn = other_takes(w, MIRROR_QUEUE_CHANGES);
	struct mirror_status s;
	for (unsigned away = 1; away <= 2; away++) {
		w->places[3 - away].away = true;
		other_works(turn);
		other_works(turn);
		mirror_status(w->m, &s);
		CHECK(s.is_dormant && s.needs_store_to_wake == (away == 2));
	}
	turn_end(turn);
}

MIRROR_TEST(3, a_replica_that_returns_before_its_idle_volume_has_a_turn_stays_in_sync)
{
	struct turn *turn = other_takes(w, MIRROR_QUEUE_CHANGES);
	uint64_t epoch = w->view.epoch;
	w->places[2].away = true;
	other_works(turn);
	other_works(turn);
	CHECK(w->m->step->is_dormant);
	w->places[2].away = false;
	other_works(turn);
	CHECK(list_empty(&queues[MIRROR_QUEUE_CHANGES].waiting));
	turn_end(turn);
	fiber_sleep(NS_PER_S);
	CHECK_EQ(w->view.epoch, epoch);
}

static void rejoins_in_its_turn(struct world *w, unsigned queue, enum view_role waits_as)
{
	struct turn *turn = other_takes(w, queue);
	w->places[2].away = true;
	writes(w, 0, BLOCK, 7);
	w->places[2].away = false;
	other_works(turn);
	CHECK_EQ(w->view.replicas[2].role, waits_as);
	fiber_sleep(11 * NS_PER_S); /* the other volume makes no more progress */
	CHECK(!turn->is_held && all_are_members(w) && copy_reads_as(w, 2, 0, 7));
	CHECK_EQ(queues[queue].running, 0);
}

MIRROR_TEST(3, a_replica_joins_in_its_turn_which_a_stuck_volume_cannot_keep)
{
	rejoins_in_its_turn(w, MIRROR_QUEUE_CHANGES, VIEW_ABSENT);
}

MIRROR_TEST(3, a_replica_is_rebuilt_in_its_turn_which_a_stuck_volume_cannot_keep)
{
	rejoins_in_its_turn(w, MIRROR_QUEUE_REBUILDS, VIEW_JOINING);
}

MIRROR_TEST(3, a_queued_volume_that_is_down_to_one_replica_no_longer_waits_for_a_degraded_one)
{
	struct turn *turn = other_takes(w, MIRROR_QUEUE_REBUILDS);
	w->places[2].away = true;
	writes(w, 0, BLOCK, 7);
	w->places[2].away = false;
	other_works(turn);
	CHECK_EQ(w->view.replicas[2].role, VIEW_JOINING);
	w->places[1].away = true;
	writes(w, 0, BLOCK, 8);
	other_works(turn);
	CHECK_EQ(w->view.replicas[2].role, VIEW_MEMBER);
	CHECK(list_empty(&queues[MIRROR_QUEUE_REBUILDS].waiting));
	CHECK_EQ(queues[MIRROR_QUEUE_CRITICAL].running, 0);
	turn_end(turn);
}

MIRROR_TEST(3, an_engine_that_is_closed_leaves_the_queue)
{
	struct turn *turn = other_takes(w, MIRROR_QUEUE_REBUILDS);
	w->places[2].away = true;
	writes(w, 0, BLOCK, 7);
	w->places[2].away = false;
	other_works(turn);
	CHECK(!list_empty(&queues[MIRROR_QUEUE_REBUILDS].waiting));
	w->queues = NULL;
	mirror_again(w);
	CHECK(list_empty(&queues[MIRROR_QUEUE_REBUILDS].waiting));
	turn_end(turn);
	waits_for(w, all_are_members);
}

MIRROR_TEST(3, a_lent_write_that_a_local_disk_ends_late_still_has_its_own_data)
{
	second_is_local(w);
	writes(w, 0, CHUNK, 1);
	struct rt_bufpool *pool = rt_bufpool_new(rt_current(), CHUNK);
	uint8_t *data = memset(rt_buf_get(pool, CHUNK), 2, CHUNK);
	struct rt_loan *loan = rt_loan_begin(pool, data, CHUNK);
	w->places[1].is_stuck = true;
	CHECK_OK(mirror_write(w->m, data, 0, CHUNK, 0));
	uint8_t *own = rt_loan_end(loan);
	CHECK(own != data && one_is_out(w));
	rt_buf_put(pool, memset(own, 3, CHUNK), CHUNK);
	rt_bufpool_free(pool);
	w->places[1].is_stuck = false;
	while (copy_reads_as(w, 1, 0, 1))
		fiber_sleep(NS_PER_MS);
	CHECK(one_is_out(w) && copy_reads_as(w, 1, 0, 2));
}
