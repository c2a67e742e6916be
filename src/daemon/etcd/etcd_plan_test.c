/* etcd_plan_test.c: the plan against a model of etcd, through the life of clusters. */
#include "daemon/etcd/etcd_plan.h"

#include "base/prng.h"
#include "base/test.h"

#define PLACES 6

static struct etcd_place places[PLACES];

static size_t role_count(enum etcd_role role, bool only_answering)
{
	size_t count = 0;
	for (size_t i = 0; i < PLACES; i++)
		count += places[i].role == role && (places[i].answers || !only_answering);
	return count;
}

static bool has_majority(void)
{
	return 2 * role_count(ETCD_VOTER, true) > role_count(ETCD_VOTER, false);
}

/* Carries out steps until there is none, and checks E1 to E3. Returns how many there were. */
static unsigned settle(void)
{
	for (unsigned steps = 0;; steps++) {
		const struct etcd_step step = etcd_plan(places, PLACES);
		struct etcd_place *p = &places[step.place];
		const bool all_answer = role_count(ETCD_VOTER, true) == role_count(ETCD_VOTER, false);
		if (step.action == ETCD_KEEP)
			return steps;
		CHECK(steps < 20);
		if (step.action == ETCD_ADD) {
			CHECK(p->role == ETCD_CLIENT && p->can_run && p->is_online);
			CHECK(all_answer && role_count(ETCD_LEARNER, false) == 0);
			p->role = ETCD_LEARNER;
			p->answers = true;
		} else if (step.action == ETCD_PROMOTE) {
			CHECK(p->role == ETCD_LEARNER && p->answers && all_answer);
			p->role = ETCD_VOTER;
		} else {
			CHECK(p->role == ETCD_LEARNER ||
			      (p->role == ETCD_VOTER && (all_answer || !p->answers)));
			p->role = ETCD_CLIENT;
			p->answers = p->is_broken = false;
		}
		CHECK(has_majority());
	}
}

static void join(size_t i, const char *zone)
{
	places[i] = (struct etcd_place){.zone = zone, .can_run = true, .is_online = true};
}

static void begin(const char *zone)
{
	for (size_t i = 0; i < PLACES; i++)
		places[i] = (struct etcd_place){.zone = ""};
	join(0, zone);
	places[0].role = ETCD_VOTER;
	places[0].answers = true;
}

static void power_off(size_t i)
{
	places[i].is_online = places[i].answers = false;
}

static const char *roles(void)
{
	static char text[PLACES + 1];
	settle();
	for (size_t i = 0; i < PLACES; i++)
		text[i] = ".LV"[places[i].role];
	return text;
}

TEST(a_cluster_has_one_voter_then_a_learner_too_then_three_voters)
{
	begin("");
	CHECK_STR(roles(), "V.....");
	join(1, "");
	CHECK_STR(roles(), "VL....");
	join(2, "");
	CHECK_STR(roles(), "VVV...");
	join(3, "");
	CHECK(settle() == 0);
}

TEST(an_offline_voter_stays_until_it_is_forgotten_or_overdue_with_a_spare)
{
	begin("");
	join(1, "");
	join(2, "");
	settle();
	power_off(0);
	places[0].is_overdue = true;
	CHECK_STR(roles(), "VVV...");
	join(3, "");
	CHECK_STR(roles(), ".VVV..");
	places[0].can_run = false;
	power_off(1);
	CHECK_STR(roles(), ".VVV..");
	places[1].can_run = false;
	places[2].is_leader = true;
	CHECK_STR(roles(), "..VL..");
}

TEST(the_only_voter_leaves_only_after_another_has_taken_over)
{
	begin("");
	join(1, "");
	settle();
	power_off(1);
	places[0].can_run = false;
	CHECK_STR(roles(), "VL....");
	places[1].is_online = places[1].answers = true;
	CHECK_STR(roles(), ".V....");
}

TEST(a_second_voter_is_not_made_before_a_third_can_follow)
{
	begin("");
	join(1, "");
	join(2, "");
	power_off(2);
	CHECK_STR(roles(), "VL....");
}

TEST(a_node_whose_member_was_broken_gives_way_to_another)
{
	begin("");
	join(1, "");
	join(2, "");
	settle();
	join(3, "");
	places[1].answers = false;
	places[1].is_broken = true;
	places[1].failures = 1;
	CHECK_STR(roles(), "V.VV..");
}

TEST(whatever_happens_healthy_nodes_end_with_the_right_voters_in_the_most_zones)
{
	static const char *const zones[] = {"", "a", "a", "b", "b", "c"};
	for (uint64_t seed = 1; seed <= 2000; seed++) {
		struct prng rng;
		prng_seed(&rng, seed);
		begin(zones[prng_below(&rng, ARRAY_COUNT(zones))]);
		for (unsigned event = 0; event < 30; event++) {
			const size_t i = prng_below(&rng, PLACES);
			const struct etcd_place before = places[i];
			const uint64_t kind = prng_below(&rng, 6);
			if (kind < 2 && !before.can_run && before.role == ETCD_CLIENT) {
				join(i, zones[prng_below(&rng, ARRAY_COUNT(zones))]);
			} else if (kind == 2) {
				power_off(i);
				places[i].is_overdue = prng_one_in(&rng, 2);
			} else if (kind == 3) {
				places[i].can_run = false;
			} else if (kind == 4 && before.role != ETCD_CLIENT && before.is_online) {
				places[i].answers = false;
				places[i].is_broken = true;
			}
			if (!has_majority())
				places[i] = before;
			if (prng_one_in(&rng, 2))
				settle();
		}

		size_t able = 0, zone_count = 0, voter_zones = 0;
		for (size_t i = 0; i < PLACES; i++) {
			places[i].is_online = places[i].can_run;
			places[i].is_overdue = false;
			places[i].answers |=
				places[i].can_run && places[i].role != ETCD_CLIENT && !places[i].is_broken;
			able += places[i].can_run;
		}
		settle();
		for (size_t i = 0; i < PLACES; i++) {
			bool is_first = places[i].can_run, is_first_voter = places[i].role == ETCD_VOTER;
			for (size_t k = 0; k < i && *places[i].zone; k++) {
				const bool is_same = strcmp(places[k].zone, places[i].zone) == 0;
				is_first &= !(is_same && places[k].can_run);
				is_first_voter &= !(is_same && places[k].role == ETCD_VOTER);
			}
			zone_count += is_first;
			voter_zones += is_first_voter;
		}
		if (!able)
			continue;
		CHECK(role_count(ETCD_VOTER, false) == (able >= 3 ? 3u : 1u));
		CHECK(role_count(ETCD_LEARNER, false) == (able == 2));
		CHECK(able < 3 || voter_zones == u64_min(zone_count, 3));
	}
}
