/* gate_test.c: the gate, the bound on requests, drains, orders and turns. */
#include "doubles/mirror_world.h"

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

MIRROR_TEST(1, no_more_requests_are_inside_than_the_bound_and_the_rest_follow)
{
	struct mirror_status status;
	w->places[0].away = true;
	for (uint32_t i = 0; i < MIRROR_REQUESTS_MAX + 2; i++)
		fiber_spawn(rt_current(), "write", write_and_count, w);
	fiber_sleep(5 * NS_PER_S);
	mirror_status(w->m, &status);
	CHECK_EQ(status.held_requests, MIRROR_REQUESTS_MAX);
	w->places[0].away = false;
	fiber_sleep(30 * NS_PER_S);
	CHECK_EQ(w->alone, MIRROR_REQUESTS_MAX + 2);
}

static void write_until_the_close(void *arg)
{
	_Alignas(BLOCK) static const uint8_t data[BLOCK] = {1};
	struct world *w = arg;
	CHECK_OK(mirror_write(w->m, data, 0, BLOCK, 0));
	w->alone++;
}

static void first_is_unstuck(void *arg)
{
	struct world *w = arg;
	w->places[0].is_stuck = false;
}

MIRROR_TEST(1, a_close_waits_for_a_write_that_a_replica_is_carrying_out)
{
	w->places[0].is_stuck = true;
	fiber_spawn(rt_current(), "write", write_until_the_close, w);
	fiber_sleep(100 * NS_PER_MS);
	sim_at(w->sim, sim_now_ns(w->sim) + NS_PER_S, first_is_unstuck, w);
	mirror_close(w->m);
	CHECK_EQ(w->alone, 1);
	mirror_up(w);
}

/* ---- the invariants of gate.h, directly ---- */

static void second_is_forgotten(void *arg)
{
	struct world *w = arg;
	CHECK_OK(mirror_copy_forget(w->m, &w->places[1].pool_id, 1));
	w->alone++;
}

MIRROR_TEST(2, the_set_does_not_change_while_somebody_is_inside_the_gate)
{
	const uint64_t epoch = w->view.epoch;
	CHECK_OK(mirror_gate_enter(w->m));
	fiber_spawn_big(rt_current(), "forget", second_is_forgotten, w);
	fiber_sleep(NS_PER_S);
	CHECK(!w->m->gate->is_open && w->view.epoch == epoch);
	mirror_gate_leave(w->m);
	waits_for(w, one_alone_is_done);
	CHECK_EQ(w->view.replica_count, 1);
}

MIRROR_TEST(2, a_write_waits_for_a_reader_of_its_range_and_other_requests_do_not)
{
	struct range range;
	gate_range_lock(w->m, &range, 0, BLOCK, false);
	CHECK(reads_as(w, 0, BLOCK, 0));
	fiber_spawn_big(rt_current(), "write", write_alone, w);
	writes(w, BLOCK, BLOCK, 3);
	fiber_sleep(NS_PER_S);
	CHECK_EQ(w->alone, 0);
	gate_range_unlock(w->m, &range);
	waits_for(w, one_alone_is_done);
}

MIRROR_TEST(2, a_drain_keeps_new_requests_out_until_it_ends)
{
	gate_drain_begin(w->m, false);
	fiber_spawn_big(rt_current(), "write", write_alone, w);
	fiber_sleep(NS_PER_S);
	CHECK(w->alone == 0 && w->m->gate->requests == 0);
	gate_drain_end(w->m);
	mirror_kick(w->m);
	waits_for(w, one_alone_is_done);
}

static void flush_is_fenced(void *arg)
{
	struct world *w = arg;
	CHECK_ERR(mirror_flush(w->m), OXE_FENCED);
	w->alone++;
}

MIRROR_TEST(2, a_fence_ends_the_wait_for_a_drain_and_is_final)
{
	gate_drain_begin(w->m, true);
	fiber_spawn_big(rt_current(), "flush", flush_is_fenced, w);
	fiber_sleep(NS_PER_MS);
	gate_fence(w->m, NULL);
	waits_for(w, one_alone_is_done);
	mirror_stop(w->m);
	CHECK_ERR(mirror_gate_enter(w->m), OXE_FENCED);
}
