/* keeper_plan_test.c: the order of a keeper's steps, and that no duty leaves it asleep. */
#include "control/volume/replicated/keeper/keeper_plan.h"

#include "base/test.h"

static const struct keeper_facts settled = {.now_ns = 100 * NS_PER_S,
					    .state = FACT_LIVE,
					    .is_primary = true,
					    .has_engine = true,
					    .has_served = true,
					    .are_notes_kept = true,
					    .is_settled = true,
					    .parts_next_ns = UINT64_MAX};

static struct keeper_decision plan(struct keeper_facts f)
{
	return keeper_plan(&f, KEEPER_AWAIT_SET);
}

TEST(a_settled_volume_wakes_only_for_news)
{
	CHECK(plan(settled).step == KEEPER_REVIEW_LINKS && plan(settled).until_ns == UINT64_MAX);
}

TEST(every_duty_that_is_left_gets_a_look_within_a_second_also_during_a_pause)
{
	struct keeper_facts f;
	bool *const duties[] = {&f.has_refusal,		  &f.has_other_limits, &f.was_fenced,
				&f.has_later_decisions,	  &f.has_other_key,    &f.has_previous,
				&f.has_other_name,	  &f.has_other_size,   &f.has_other_marker,
				&f.are_notes_unconfirmed, &f.is_previous};
	for (size_t i = 0; i < ARRAY_COUNT(duties); i++) {
		f = settled;
		*duties[i] = true;
		CHECK(plan(f).step < KEEPER_REVIEW_LINKS && plan(f).until_ns <= f.now_ns + NS_PER_S);
		f.retry_ns = f.now_ns + NS_PER_S / 2;
		CHECK(plan(f).step <= KEEPER_AWAIT_RETRY && plan(f).until_ns <= f.now_ns + NS_PER_S);
	}
}

TEST(no_engine_starts_before_the_decisions_are_stored_the_key_is_there_and_the_previous_primary_had_its_time)
{
	struct keeper_facts f = {.now_ns = NS_PER_S,
				 .state = FACT_LIVE,
				 .is_primary = true,
				 .has_later_decisions = true,
				 .lacks_key = true,
				 .may_previous_let_go = true,
				 .previous_until_ns = NS_PER_S + 1,
				 .parts_next_ns = UINT64_MAX};
	CHECK(plan(f).step == KEEPER_STORE_DECISIONS);
	f.has_later_decisions = false;
	CHECK(plan(f).step == KEEPER_SEEK_KEY);
	f.lacks_key = false;
	CHECK(plan(f).step == KEEPER_AWAIT_PREVIOUS && plan(f).until_ns == f.previous_until_ns);
	f.now_ns++;
	CHECK(plan(f).step == KEEPER_START);
}

TEST(a_volume_that_has_left_is_given_up_without_a_pause)
{
	struct keeper_facts f = settled;
	f.retry_ns = f.now_ns + NS_PER_S;
	f.is_primary = false;
	f.is_previous = f.has_later_set = true;
	CHECK(plan(f).step == KEEPER_AWAIT_SET);
	f.has_later_set = false;
	CHECK(plan(f).step == KEEPER_HAND_OVER);
	f.is_previous = false;
	CHECK(plan(f).step == KEEPER_STOP);
	f.has_engine = false;
	CHECK(plan(f).step == KEEPER_END);
}
