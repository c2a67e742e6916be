/* etcd_plan.c: see etcd_plan.h. */
#include "daemon/etcd/etcd_plan.h"

#define NONE SIZE_MAX

static bool stays(const struct etcd_place *p)
{
	return p->role == ETCD_VOTER && p->can_run && !p->is_broken;
}

/* Is another voter that stays in the zone of this place? */
static bool shares_zone(const struct etcd_place *places, size_t count, size_t index)
{
	for (size_t i = 0; *places[index].zone && i < count; i++)
		if (i != index && stays(&places[i]) && strcmp(places[i].zone, places[index].zone) == 0)
			return true;
	return false;
}

/* As the next voter; lower is better. */
static uint64_t spare_rank(const struct etcd_place *places, size_t count, size_t index)
{
	return 4 * (uint64_t)places[index].failures + 2 * (uint64_t)shares_zone(places, count, index) +
	       (places[index].role != ETCD_LEARNER);
}

struct etcd_step etcd_plan(const struct etcd_place *places, size_t count)
{
	size_t able = 0, staying = 0, spares = 0;
	size_t spare = NONE, learner = NONE, leaving = NONE, surplus = NONE;
	unsigned surplus_rank = 0;
	bool all_answer = true, is_crowded = false;
	for (size_t i = 0; i < count; i++) {
		const struct etcd_place *p = &places[i];
		able += p->can_run;
		learner = p->role == ETCD_LEARNER ? i : learner;
		if (p->role != ETCD_VOTER && p->can_run && p->is_online) {
			spares++;
			if (spare == NONE || spare_rank(places, count, i) < spare_rank(places, count, spare))
				spare = i;
		}
		if (p->role != ETCD_VOTER)
			continue;
		all_answer &= p->answers;
		if (!stays(p)) {
			leaving = leaving == NONE || !p->answers ? i : leaving;
			continue;
		}
		staying++;
		is_crowded |= shares_zone(places, count, i);
		const unsigned rank =
			1 + 4u * shares_zone(places, count, i) + 2u * !p->is_online + !p->is_leader;
		if (rank > surplus_rank) {
			surplus = i;
			surplus_rank = rank;
		}
	}

	/* etcd adds no member while a voter is silent, so such a voter goes before its replacement comes. */
	if (leaving != NONE && !places[leaving].answers)
		return (struct etcd_step){ETCD_REMOVE, leaving};
	for (size_t i = 0; i < count && spare != NONE; i++)
		if (places[i].role == ETCD_VOTER && !places[i].answers && places[i].is_overdue)
			return (struct etcd_step){ETCD_REMOVE, i};
	if (learner != NONE && (!places[learner].can_run || places[learner].is_broken))
		return (struct etcd_step){ETCD_REMOVE, learner};
	if (!all_answer)
		return (struct etcd_step){ETCD_KEEP, 0};

	const size_t goal = able >= 3 ? 3 : 1;
	const bool needs_voter = staying < goal && (staying == 0 || staying + spares >= goal);
	const bool spreads = goal == 3 && staying == 3 && is_crowded && spare != NONE &&
			     !shares_zone(places, count, spare);
	/* Beside a single voter, a learner is a current copy to recover from. */
	const bool wants_learner =
		spare != NONE && (needs_voter || spreads || (staying == 1 && leaving == NONE));
	if (wants_learner && learner == NONE)
		return (struct etcd_step){ETCD_ADD, spare};
	if (wants_learner && learner != spare)
		return (struct etcd_step){ETCD_REMOVE, learner};
	if (wants_learner && (needs_voter || spreads))
		return (struct etcd_step){ETCD_PROMOTE, learner};
	if (leaving != NONE && staying > 0)
		return (struct etcd_step){ETCD_REMOVE, leaving};
	if (staying > goal)
		return (struct etcd_step){ETCD_REMOVE, surplus};
	if (learner != NONE && staying == 3)
		return (struct etcd_step){ETCD_REMOVE, learner};
	return (struct etcd_step){ETCD_KEEP, 0};
}
