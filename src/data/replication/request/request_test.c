/* request_test.c: calls to all active replicas (V1), refusals, and walks that skip holes. */
#include "doubles/mirror_world.h"

MIRROR_TEST(2, a_copy_that_may_or_may_not_have_a_write_is_asked_until_it_has_it)
{
	w->places[1].answer[WRITE] = OXE_INDOUBT;
	fiber_spawn_big(rt_current(), "write", write_alone, w);
	fiber_sleep(NS_PER_S);
	w->places[1].answer[WRITE] = 0;
	waits_for(w, one_alone_is_done);
	CHECK(copy_reads_as(w, 0, 0, 2) && copy_reads_as(w, 1, 0, 2));
}

/* The new copy has the write, and the only member has not: that is for the client to hear, and nobody waits for it. */
MIRROR_TEST(1, what_the_only_member_refuses_while_another_joins_is_the_client_s_answer)
{
	uint8_t data[BLOCK] = {5};
	writes(w, 0, CHUNK, 1);
	second_joins(w);
	w->places[0].answer[WRITE] = OXE_IO;
	CHECK_ERR(mirror_write(w->m, data, 0, BLOCK, 0), OXE_IO);
	w->places[0].answer[WRITE] = w->places[0].answer[LAYER_READ] = 0;
	waits_for(w, all_are_members);
	CHECK(copy_reads_as(w, 0, 0, 1) && copy_reads_as(w, 1, 0, 1));
}

/* A replica that is being rebuilt records zeroes explicitly, so its layer calls all of them changed. */
MIRROR_TEST(1, a_rebuild_and_a_scrub_skip_zeroes_that_every_replica_has)
{
	CHECK_OK(mirror_grow(w->m, GiB));
	writes(w, 0, BLOCK, 1);
	snapshot(w, LAYER, "s");
	second_joins(w);
	CHECK_OK(mirror_zero(w->m, MiB, GiB - MiB, 0));
	w->places[0].answer[LAYER_READ] = 0;
	waits_for(w, all_are_members);
	const uint64_t calls_before = w->places[1].calls[EXTENTS] + w->places[1].calls[SUMS];
	mirror_scrub_start(w->m, 0);
	waits_for(w, scrub_is_over);
	goes_away(w, 0);
	CHECK_OK(mirror_copy_add(w->m, &w->places[2].pool_id));
	while (view_count(&w->view, VIEW_MEMBER) < 2)
		fiber_sleep(NS_PER_MS);
	CHECK(w->places[1].calls[EXTENTS] + w->places[1].calls[SUMS] - calls_before < 100);
	CHECK(copy_reads_as(w, 2, 0, 1) && copy_reads_as(w, 2, GiB - BLOCK, 0));
}

static void file_system_fills_up(struct world *w, uint32_t index)
{
	w->places[index].answer[WRITE] = OXE_NOSPC;
	w->places[index].told_space = REPLICA_FILE_SYSTEM_FULL;
}

MIRROR_TEST(3, a_replica_on_a_full_file_system_leaves_and_is_not_rebuilt_until_there_is_space)
{
	for (uint32_t i = 0; i < 3; i++) {
		struct place *p = &w->places[i];
		file_system_fills_up(w, i);
		writes(w, 0, CHUNK, 1 + (int)i);
		CHECK_EQ(w->view.replicas[i].role, VIEW_ABSENT);
		const uint64_t attempts = copy_status(w, i).joins_failed;
		fiber_sleep(2 * NS_PER_S); /* its record lags */
		p->space = (struct mirror_pool_space){
			.free_bytes = 1, .is_full = true, .file_system_is_full = true};
		fiber_sleep(60 * NS_PER_S);
		CHECK(w->view.replicas[i].role == VIEW_ABSENT && copy_status(w, i).joins_failed == attempts);
		p->space = (struct mirror_pool_space){0};
		p->answer[WRITE] = 0;
		p->told_space = REPLICA_HAS_SPACE;
		waits_for(w, all_are_members);
		CHECK(copy_reads_as(w, i, 0, 1 + (int)i));
	}
}

static void write_is_refused_and_no_replica_leaves(struct world *w)
{
	const uint8_t data[BLOCK] = {2};
	const uint32_t before = view_count(&w->view, VIEW_MEMBER);
	CHECK_ERR(mirror_write(w->m, data, MiB, BLOCK, 0), OXE_NOSPC);
	CHECK_EQ(view_count(&w->view, VIEW_MEMBER), before);
}

MIRROR_TEST(2, a_full_file_system_does_not_leave_a_volume_with_one_replica)
{
	file_system_fills_up(w, 1);
	write_is_refused_and_no_replica_leaves(w);
}

MIRROR_TEST(3, a_full_file_system_does_not_take_a_volume_below_its_minimum)
{
	mirror_policy_set(w->m, (struct mirror_policy){.min_in_sync = 3});
	file_system_fills_up(w, 1);
	write_is_refused_and_no_replica_leaves(w);
}

MIRROR_TEST(3, a_replica_on_a_full_file_system_stays_if_another_is_about_to_refuse_too)
{
	file_system_fills_up(w, 1);
	w->places[2].told_space = REPLICA_POOL_FULL;
	write_is_refused_and_no_replica_leaves(w);
}

MIRROR_TEST(3, a_pool_that_is_itself_full_refuses_the_write_although_two_others_have_space)
{
	pool_fills_up(w, 1, 0);
	write_is_refused_and_no_replica_leaves(w);
}

static void write_alone_into_both(void *arg)
{
	struct world *w = arg;
	writes(w, 0, BLOCK, 2);
	CHECK(copy_reads_as(w, 0, 0, 2) && copy_reads_as(w, 1, 0, 2));
	w->alone++;
}

/* It did it, and was off before the other one did: should that one be lost next, nobody would have it. */
MIRROR_TEST(2, a_copy_whose_machine_was_off_before_a_write_was_answered_has_it_when_it_is)
{
	writes(w, 0, BLOCK, 1);
	w->places[1].is_stuck = true;
	fiber_spawn_big(rt_current(), "write", write_alone_into_both, w);
	fiber_sleep(10 * NS_PER_MS);
	CHECK(copy_reads_as(w, 0, 0, 2));
	loses_power(w, 0, 0, 1);
	fiber_sleep(NS_PER_S);
	w->places[0].away = false;
	fiber_sleep(NS_PER_S);
	w->places[1].is_stuck = false;
	waits_for(w, one_alone_is_done);
}

/* ---- the invariants of request.h, directly ---- */

MIRROR_TEST(1, a_request_goes_to_a_rebuilding_replica_too)
{
	struct request q = {.call = call_flush()};
	writes(w, 0, BLOCK, 1);
	second_joins(w);
	const uint64_t flushes = w->places[1].calls[FLUSH];
	CHECK_OK(request_run(w->m, &q));
	CHECK(q.done == 3 && w->places[1].calls[FLUSH] > flushes);
}

static bool all_answer(struct world *w)
{
	return replicas_open(w->m) == w->m->set->all;
}

MIRROR_TEST(3, an_offline_replica_gets_no_request_although_it_answers)
{
	struct request q = {.call = call_flush()};
	goes_away(w, 2);
	rebuild_delay(replica_first(w->m, 4), rt_now_ns(rt_current()) + ALWAYS_NS);
	w->places[2].away = false;
	waits_for(w, all_answer);
	const uint64_t flushes = w->places[2].calls[FLUSH];
	CHECK_OK(request_run(w->m, &q));
	CHECK(q.done == 3 && w->places[2].calls[FLUSH] == flushes);
}

MIRROR_TEST(2, a_replica_that_refuses_what_the_other_accepts_is_offline_before_the_answer)
{
	w->places[1].answer[FLUSH] = OXE_IO;
	CHECK_OK(request_flush(w->m));
	CHECK(w->view.replicas[1].role == VIEW_ABSENT);
}

MIRROR_TEST(2, a_mistake_of_the_caller_is_its_answer_and_fails_no_replica)
{
	const int mistakes[] = {OXE_RANGE, OXE_ALIGN, OXE_BUSY, OXE_INVAL};
	for (size_t i = 0; i < ARRAY_COUNT(mistakes); i++) {
		w->places[1].answer[FLUSH] = mistakes[i];
		CHECK_ERR(request_flush(w->m), mistakes[i]);
		CHECK(!replicas_failed(w->m) && all_are_members(w));
	}
}

MIRROR_TEST(2, overlapping_writes_reach_all_replicas_in_the_same_order)
{
	writes(w, 0, BLOCK, 1);
	w->places[1].is_stuck = true;
	fiber_spawn_big(rt_current(), "write", write_alone, w);
	while (!copy_reads_as(w, 0, 0, 2))
		fiber_sleep(NS_PER_MS);
	w->places[1].is_stuck = false; /* the first write has yet to notice */
	writes(w, 0, BLOCK, 3);
	waits_for(w, one_alone_is_done);
	CHECK(copy_reads_as(w, 0, 0, 3) && copy_reads_as(w, 1, 0, 3));
}
