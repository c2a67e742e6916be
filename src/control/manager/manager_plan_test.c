/* manager_plan_test.c: each row of the table in manager_plan.h, and what it must never do. */
#include "control/manager/manager_plan.h"

#include "base/prng.h"
#include "base/test.h"

#define NOW_NS	   (1000 * NS_PER_S)
#define FAIL_NS	   (20 * NS_PER_S)
#define REPLACE_NS (600 * NS_PER_S)

static struct uuid id_of(unsigned n)
{
	return (struct uuid){{(uint8_t)n}};
}

/* Three nodes with a pool each, a member in all of them, the first being the home: nothing is to be done. */
static struct manager_facts healthy(void)
{
	struct manager_facts f = {.now_ns = NOW_NS,
				  .fail_over_ns = FAIL_NS,
				  .replace_ns = REPLACE_NS,
				  .state = FACT_LIVE,
				  .home_id = id_of(1),
				  .home_lives = true,
				  .wanted = 3,
				  .may_fill = true,
				  .copy_count = 3};
	for (unsigned i = 0; i < f.copy_count; i++)
		f.copies[i] = (struct managed_copy){.pool_id = id_of(11 + i),
						    .node_id = id_of(1 + i),
						    .role = COPY_MEMBER,
						    .is_placed = true,
						    .lives = true,
						    .room_bytes = GiB};
	return f;
}

/* One more, being the fourth node's. */
static struct managed_copy *copy_add(struct manager_facts *f, enum managed_role role)
{
	struct managed_copy *c = &f->copies[f->copy_count++];
	*c = (struct managed_copy){.pool_id = id_of(10 + f->copy_count),
				   .node_id = id_of(f->copy_count),
				   .role = role,
				   .since_ns = NOW_NS,
				   .is_placed = true,
				   .lives = true,
				   .room_bytes = GiB};
	return c;
}

TEST(a_replica_on_a_node_in_maintenance_is_awaited_without_a_limit)
{
	struct manager_facts f = healthy();
	f.copies[2].role = COPY_ABSENT;
	f.copies[2].lives = false;
	f.copies[2].obstacles = UNFIT_OFFLINE;
	f.copies[2].since_ns = NOW_NS - REPLACE_NS;
	CHECK(manager_plan(&f).todo == MANAGER_ADD);
	f.copies[2].in_maintenance = true;
	struct manager_step step = manager_plan(&f);
	CHECK(step.todo == MANAGER_REST && step.until_ns == UINT64_MAX);
	f.copies[2].must_go = true; /* its pool is evacuated */
	CHECK(manager_plan(&f).todo == MANAGER_ADD);
}

static void home_dies(struct manager_facts *f, uint64_t ago_ns)
{
	f->home_lives = false;
	f->home_silent_ns = NOW_NS - ago_ns;
	f->copies[0].lives = false;
	f->copies[0].obstacles = UNFIT_OFFLINE;
}

static void check_step(const struct manager_facts *f, enum manager_todo todo, enum manager_cause cause)
{
	struct manager_step s = manager_plan(f);
	CHECK_EQ(s.todo, todo);
	CHECK_EQ(s.cause, cause);
}

TEST(what_is_as_it_was_asked_is_left_alone)
{
	struct manager_facts f = healthy();
	check_step(&f, MANAGER_REST, CAUSE_NONE);
	CHECK(manager_plan(&f).until_ns == UINT64_MAX);
	f.copies[0].must_go = true;
	f.state = FACT_DELETING;
	check_step(&f, MANAGER_REST, CAUSE_NONE);
}

TEST(a_primary_that_answers_no_probe_is_replaced_at_once_and_one_that_answers_is_not)
{
	struct manager_facts f = healthy();
	home_dies(&f, 0);
	for (f.home_probe = PROBE_PENDING; f.home_probe <= PROBE_ANSWERED; f.home_probe++) {
		check_step(&f, MANAGER_WAIT, CAUSE_HOME_SILENT);
		CHECK_EQ(manager_plan(&f).fail_over_at_ns, NOW_NS + FAIL_NS);
		CHECK(manager_plan(&f).until_ns < NOW_NS + NS_PER_S); /* the result may change */
	}
	f.home_probe = PROBE_UNANSWERED;
	for (f.homes_lost = 0; f.homes_lost < 3; f.homes_lost++)
		check_step(&f, MANAGER_HOME, CAUSE_HOME_SILENT);
	CHECK_EQ(manager_plan(&f).fail_over_at_ns, NOW_NS + 3 * NS_PER_S);
	f.homes_lost = 5;
	CHECK_EQ(manager_plan(&f).fail_over_at_ns, NOW_NS + 3 * NS_PER_S);
	f.home_probe = PROBE_REFUSED;
	check_step(&f, MANAGER_HOME, CAUSE_HOME_SILENT);

	f.homes_lost = 0;
	f.probes_count_from_ns = NOW_NS + NS_PER_S;
	CHECK_EQ(manager_plan(&f).fail_over_at_ns, NOW_NS + NS_PER_S);
	f.home_probe = PROBE_ANSWERED;
	home_dies(&f, FAIL_NS);
	check_step(&f, MANAGER_HOME, CAUSE_HOME_SILENT);
}

TEST(a_silent_home_is_waited_for_and_then_the_node_with_the_fewest_homes_has_the_volume)
{
	struct manager_facts f = healthy();
	home_dies(&f, FAIL_NS / 2);
	check_step(&f, MANAGER_WAIT, CAUSE_HOME_SILENT);
	CHECK_EQ(manager_plan(&f).until_ns, NOW_NS + FAIL_NS / 2);
	home_dies(&f, FAIL_NS);
	f.copies[1].homes = 5;
	check_step(&f, MANAGER_HOME, CAUSE_HOME_SILENT);
	CHECK_EQ(manager_plan(&f).copy, 2);
	f.copies[2].obstacles = UNFIT_CORDONED; /* cordoned: only if there is no other */
	CHECK_EQ(manager_plan(&f).copy, 1);
	f.homes_lost = 2;
	check_step(&f, MANAGER_WAIT, CAUSE_HOME_SILENT);
	CHECK_EQ(manager_plan(&f).until_ns, NOW_NS + 3 * FAIL_NS);
	f.homes_lost = 0;
	f.wanted = 0; /* copies placed by hand are no reason to stay with a dead home */
	check_step(&f, MANAGER_HOME, CAUSE_HOME_SILENT);
}

TEST(a_primary_in_a_crash_loop_is_replaced_and_later_each_time_if_the_loop_follows_the_volume)
{
	struct manager_facts f = healthy();
	f.home_starts = f.starts_max = 3;
	for (f.crash_loops = 0; f.crash_loops < 3; f.crash_loops++)
		check_step(&f, MANAGER_HOME, CAUSE_HOME_RESTARTING);
	check_step(&f, MANAGER_REST, CAUSE_NONE);
	f.home_starts = 6;
	f.copies[1].obstacles = UNFIT_RESTARTS;
	check_step(&f, MANAGER_HOME, CAUSE_HOME_RESTARTING);
	CHECK_EQ(manager_plan(&f).copy, 2);
	f.copies[2].obstacles = UNFIT_RESTARTS;
	check_step(&f, MANAGER_REST, CAUSE_NONE);
}

TEST(a_fail_over_prefers_a_node_that_the_hosts_reach_to_a_less_busy_one)
{
	struct manager_facts f = healthy();
	home_dies(&f, FAIL_NS);
	f.copies[1].obstacles = UNFIT_NO_PATH;
	f.copies[2].homes = 100;
	CHECK_EQ(manager_plan(&f).copy, 2);
	f.copies[2].obstacles = UNFIT_CUT_OFF;
	CHECK_EQ(manager_plan(&f).copy, 1);
}

TEST(a_host_without_a_path_holds_up_a_drain_only_if_it_reaches_the_primary)
{
	struct manager_facts f = healthy();
	f.home_must_go = true;
	f.copies[1].obstacles = f.copies[2].obstacles = UNFIT_NO_PATH;
	check_step(&f, MANAGER_HOME, CAUSE_HOME_DRAINED);
	f.home_has_hosts = true;
	check_step(&f, MANAGER_REST, CAUSE_HOST_LACKS_PATH);
	f.home_may_stay = true;
	check_step(&f, MANAGER_REST, CAUSE_NONE);
}

TEST(a_replica_on_a_node_that_was_declared_lost_is_replaced_at_once)
{
	struct manager_facts f = healthy();
	f.copies[2].lives = false;
	f.copies[2].is_kept_offline = true;
	f.copies[2].since_ns = NOW_NS;
	CHECK(manager_plan(&f).todo == MANAGER_REST);
	f.copies[2].is_lost = f.copies[2].in_maintenance = true;
	check_step(&f, MANAGER_ADD, CAUSE_MOVED);
}

TEST(a_home_is_never_moved_to_where_no_member_is)
{
	struct manager_facts f = healthy();
	home_dies(&f, 100 * FAIL_NS);
	f.copies[1].role = COPY_JOINING;
	f.copies[2].lives = false;
	check_step(&f, MANAGER_WAIT, CAUSE_HOME_ALONE);
}

TEST(a_drained_node_gives_up_its_homes_first_and_its_copies_then)
{
	struct manager_facts f = healthy();
	f.home_must_go = f.copies[0].must_go = true;
	f.copies[0].obstacles = UNFIT_LEAVING;
	check_step(&f, MANAGER_HOME, CAUSE_HOME_DRAINED);
	f.home_id = id_of(2);
	f.home_must_go = false;
	check_step(&f, MANAGER_ADD, CAUSE_MOVED);
	CHECK_EQ(manager_plan(&f).copy, 0);
	struct managed_copy *new = copy_add(&f, COPY_NOT_YET);
	check_step(&f, MANAGER_WAIT, CAUSE_FILLING);
	new->role = COPY_JOINING;
	check_step(&f, MANAGER_WAIT, CAUSE_FILLING);
	new->role = COPY_MEMBER;
	check_step(&f, MANAGER_DROP, CAUSE_SURPLUS);
	CHECK_EQ(manager_plan(&f).copy, 0);
}

TEST(the_only_copy_is_moved_before_the_home_is)
{
	struct manager_facts f = healthy();
	f.wanted = f.copy_count = 1;
	f.home_must_go = f.copies[0].must_go = true;
	f.copies[0].obstacles = UNFIT_LEAVING;
	check_step(&f, MANAGER_ADD, CAUSE_MOVED);
	copy_add(&f, COPY_MEMBER);
	check_step(&f, MANAGER_HOME, CAUSE_HOME_DRAINED);
}

TEST(copies_placed_by_hand_are_left_where_they_are_and_that_is_said)
{
	struct manager_facts f = healthy();
	f.wanted = 0;
	f.copies[1].role = COPY_ABSENT;
	check_step(&f, MANAGER_REST, CAUSE_NONE);
	f.copies[1].must_go = true;
	check_step(&f, MANAGER_REST, CAUSE_BY_HAND);
	CHECK_EQ(manager_plan(&f).copy, 1);
}

TEST(an_absent_copy_is_waited_for_and_then_replaced_and_given_up_when_the_new_one_is_a_member)
{
	struct manager_facts f = healthy();
	f.copies[2].role = COPY_ABSENT;
	f.copies[2].lives = false;
	f.copies[2].since_ns = NOW_NS - REPLACE_NS / 2;
	check_step(&f, MANAGER_REST, CAUSE_NONE);
	CHECK_EQ(manager_plan(&f).until_ns, NOW_NS + REPLACE_NS / 2);
	f.copies[2].since_ns = NOW_NS - REPLACE_NS;
	check_step(&f, MANAGER_ADD, CAUSE_MOVED);
	f.may_fill = false;
	check_step(&f, MANAGER_WAIT, CAUSE_QUEUED);
	struct managed_copy *new = copy_add(&f, COPY_JOINING);
	check_step(&f, MANAGER_WAIT, CAUSE_FILLING);
	new->role = COPY_MEMBER;
	check_step(&f, MANAGER_DROP, CAUSE_SURPLUS);
	CHECK_EQ(manager_plan(&f).copy, 2);
	f.copies[2].role =
		COPY_MEMBER; /* it came back at the last moment: now the one with the least room goes */
	f.copies[2].lives = true;
	new->room_bytes = 1;
	CHECK_EQ(manager_plan(&f).copy, 3);
}

TEST(a_lower_replica_count_keeps_the_replica_on_the_primary)
{
	struct manager_facts f = healthy();
	f.wanted = 2;
	f.copies[0].room_bytes = 1;
	f.copies[2].room_bytes = 2;
	check_step(&f, MANAGER_DROP, CAUSE_SURPLUS);
	CHECK_EQ(manager_plan(&f).copy, 2);
	f.copies[0].role = COPY_ABSENT; /* but not at the cost of one that is in sync */
	CHECK_EQ(manager_plan(&f).copy, 0);
}

TEST(more_copies_and_fewer_as_their_number_is_changed)
{
	struct manager_facts f = healthy();
	f.wanted = 4;
	check_step(&f, MANAGER_ADD, CAUSE_MISSING);
	f.wanted = 2;
	check_step(&f, MANAGER_DROP, CAUSE_SURPLUS);
	f.copies[1].role = COPY_ABSENT; /* the one that is of least use */
	CHECK_EQ(manager_plan(&f).copy, 1);
	f.copies[2].lives = false; /* and nothing at all as long as fewer than wanted answer without it */
	check_step(&f, MANAGER_REST, CAUSE_NONE);
}

TEST(no_copy_is_placed_while_there_is_none_to_fill_it_from)
{
	struct manager_facts f = healthy();
	f.copy_count = 1;
	f.copies[0].lives = false;
	check_step(&f, MANAGER_WAIT, CAUSE_NO_SOURCE);
}

TEST(a_copy_follows_the_home_where_that_is_wanted)
{
	struct manager_facts f = healthy();
	f.home_id = id_of(7);
	check_step(&f, MANAGER_REST, CAUSE_NONE);
	f.locality = LOCALITY_BEST_EFFORT;
	check_step(&f, MANAGER_REST, CAUSE_NONE);
	f.locality = LOCALITY_STRICT;
	check_step(&f, MANAGER_REST, CAUSE_NOT_LOCAL);
	f.home_may_take = true;
	check_step(&f, MANAGER_ADD, CAUSE_LOCAL);
	struct managed_copy *new = copy_add(&f, COPY_MEMBER);
	new->node_id = f.home_id;
	new->room_bytes = 0; /* it is the fullest, and stays all the same */
	check_step(&f, MANAGER_DROP, CAUSE_SURPLUS);
	CHECK(manager_plan(&f).copy != 3);
}

/* ---- whatever the facts are ------------------------------------------------------------------------------------------------- */

static struct manager_facts any_facts(struct prng *rng)
{
	struct manager_facts f = healthy();
	f.wanted = (uint32_t)prng_below(rng, 5);
	f.home_lives = prng_below(rng, 4) > 0;
	f.home_silent_ns = NOW_NS - prng_below(rng, 2 * FAIL_NS);
	f.home_must_go = prng_below(rng, 4) == 0;
	f.home_id = id_of(1 + (unsigned)prng_below(rng, 6));
	f.locality = (enum wish_locality)prng_below(rng, 3);
	f.may_fill = prng_below(rng, 4) > 0;
	f.home_may_take = prng_below(rng, 2) > 0;
	f.copy_count = 1 + (uint32_t)prng_below(rng, 6);
	for (uint32_t i = 0; i < f.copy_count; i++)
		f.copies[i] = (struct managed_copy){.pool_id = id_of(11 + i),
						    .node_id = id_of(1 + (unsigned)prng_below(rng, 6)),
						    .role = (enum managed_role)prng_below(rng, 4),
						    .since_ns = NOW_NS - prng_below(rng, 2 * REPLACE_NS),
						    .is_placed = f.wanted && prng_below(rng, 4) > 0,
						    .lives = prng_below(rng, 4) > 0,
						    .must_go = prng_below(rng, 4) == 0,
						    .obstacles = prng_below(rng, 2) > 0 ? 0 : UNFIT_CORDONED};
	return f;
}

static uint32_t members_without(const struct manager_facts *f, uint32_t copy)
{
	uint32_t count = 0;
	for (uint32_t i = 0; i < f->copy_count; i++)
		count += i != copy && f->copies[i].is_placed && f->copies[i].role == COPY_MEMBER &&
			 f->copies[i].lives;
	return count;
}

TEST(whatever_the_facts_a_needed_copy_is_never_given_up_and_a_home_goes_to_a_member_alone)
{
	struct prng rng;
	unsigned drops = 0, homes = 0;
	prng_seed(&rng, 1);
	for (unsigned i = 0; i < 200000; i++) {
		struct manager_facts f = any_facts(&rng);
		struct manager_step s = manager_plan(&f);
		if (s.todo == MANAGER_DROP) {
			drops++;
			CHECK(f.copies[s.copy].is_placed && members_without(&f, s.copy) >= f.wanted);
		}
		if (s.todo == MANAGER_HOME) {
			const struct managed_copy *c = &f.copies[s.copy];
			homes++;
			CHECK(c->role == COPY_MEMBER && c->lives && !uuid_equal(&c->node_id, &f.home_id));
		}
		CHECK(s.todo != MANAGER_ADD || (f.wanted && f.may_fill));
		CHECK(s.until_ns > NOW_NS); /* nothing is asked again at once */
	}
	CHECK(drops > 1000 && homes > 1000);
}
