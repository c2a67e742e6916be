/* session_test.c: pings, lost sessions, and the read lease (V5). */
#include "doubles/mirror_world.h"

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
	w->places[1].tells_little = true;
	CHECK(takeover_ms(w, 1) >= 2500);
}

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

static void read_alone(void *arg)
{
	struct world *w = arg;
	CHECK(reads_as(w, 2 * MiB, BLOCK, 0));
	w->alone++;
}

MIRROR_TEST(2, a_read_is_not_answered_when_one_member_has_not_been_heard_for_a_lease)
{
	writes(w, 0, BLOCK, 2);
	loses_power(w, 1, 0, 1);
	w->places[0].away = true;
	fiber_sleep(NS_PER_S);
	w->places[1].away = false; /* it answers, and may lack something: the other is waited for */
	fiber_sleep(4 * NS_PER_S);
	fiber_spawn_big(rt_current(), "read", read_alone, w);
	fiber_sleep(4 * NS_PER_S);
	CHECK_EQ(w->alone, 0);
	w->places[0].away = false;
	waits_for(w, one_alone_is_done);
}

static void process_stops(void *arg)
{
	sim_node_pause(((struct world *)arg)->node);
}

static void process_goes_on(void *arg)
{
	sim_node_resume(((struct world *)arg)->node);
}

MIRROR_TEST(2, a_process_that_was_stopped_answers_no_read_by_the_lease_it_had_before)
{
	writes(w, 0, BLOCK, 2);
	uint64_t now_ns = sim_now_ns(w->sim);
	sim_at(w->sim, now_ns + 100 * NS_PER_MS, process_stops, w);
	sim_at(w->sim, now_ns + 5 * NS_PER_S, process_goes_on, w);
	w->reads_have_a_lease = true;
	while (sim_now_ns(w->sim) < now_ns + 6 * NS_PER_S)
		CHECK(reads_as(w, 0, BLOCK, 2));
}
