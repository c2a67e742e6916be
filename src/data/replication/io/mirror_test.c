/*
 * mirror_test.c: engines that follow one another, replicas that are late or gone, salvages, and what a request costs.
 * One program has these tests and those of the other files that include mirror_world.h. It runs once for each pool format.
 */
#include "doubles/mirror_world.h"

/* ---- one engine after another ----------------------------------------------------------------------------------------------- */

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

/* ---- nobody there ----------------------------------------------------------------------------------------------------------- */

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

/* ---- late copies --------------------------------------------------------------------------------------------------------------- */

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

/* ---- large and thin ----------------------------------------------------------------------------------------------------------- */

MIRROR_TEST(2, a_rebuild_copies_a_run_beyond_4_gib_to_its_own_offset)
{
	thin_make(w);
	writes(w, FAR_BYTES, MiB, 2); /* single blocks are copied in another way */
	snapshot(w, LAYER + 1, "far");
	CHECK_OK(mirror_copy_add(w->m, &w->places[2].pool_id));
	waits_for(w, all_are_members);
	CHECK(copy_snapshot_reads_as(w, 2, LAYER + 1, FAR_BYTES, 2));
	CHECK(copy_reads_as(w, 2, (uint32_t)FAR_BYTES, 0));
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

/* ---- lent buffers ---- */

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
