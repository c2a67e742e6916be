/*
 * cluster_quorum.c: the majority rule (V22) and the minimum of in-sync replicas (V23): which volumes have them, their faults, and their checkers.
 *
 * Settings are drawn from a hash of the volume's id, and not from the seed's generator, so a seed whose volumes have neither does not depend on this file.
 */
#include "sim/cluster/cluster_private.h"

#define PERIOD_NS (32 * NS_PER_S) /* of outages */

void quorum_draw(const struct run *r, struct cluster_volume *v)
{
	const uint64_t bits = uuid_hash(&v->id);
	v->options.policy.has_majority_rule = v->view.replica_count >= 3 && bits % 4 != 0;
	/* Where replicas fail for good, only a person could lower it. */
	if (v->view.replica_count >= 2 && r->climate != DAMAGED_PAGES && (bits >> 8) % 4 == 0)
		v->options.policy.min_in_sync = 2 + (v->view.replica_count > 3 && (bits >> 16) % 2);
	else if (v->view.replica_count >= 3 && r->fills) /* as a new cluster has it */
		v->options.policy.min_in_sync = 2;
}

bool views_are_away(const struct run *r, const struct cluster_node *n)
{
	const struct cluster_volume *v = &r->volumes[0];
	const uint64_t bits = uuid_hash(&v->id);
	const bool has_outages = v->options.policy.has_majority_rule && (bits >> 24) % 4 != 0 &&
				 !r->faults_are_over && !r->rollback.is_under_way && !r->outage.volume;
	const uint64_t phase_ns = now_ns(r) % PERIOD_NS, begin_ns = (2 + (bits >> 32) % 8) * NS_PER_S;
	return r->cluster.views_cut[n->index] || (has_outages && phase_ns >= begin_ns &&
						  phase_ns < begin_ns + (4 + (bits >> 40) % 16) * NS_PER_S);
}

/* A sound cluster loses the store together with a replica. When both return, the engine has just died, so only notes know of the drop. */
uint64_t outage_act(struct run *r)
{
	struct cluster_volume *v = r->outage.volume;
	struct cluster_node *victim = r->outage.victim;
	if (!v) {
		v = &r->volumes[r->actions_left % r->volume_count];
		if (!v->options.policy.has_majority_rule || chance(r, 12))
			return 0;
		r->outage.volume = v;
		heal_all(r);
		return 8 * NS_PER_S;
	}
	if (!victim) {
		do
			victim = &r->cluster.nodes[chance(r, CLUSTER_NODES)];
		while ((!is_member(v, victim) || engine_on(v, victim)) && chance(r, 16));
		const uint64_t ns = (chance(r, 2) ? 4 : 14) * NS_PER_S;
		LOG_INFO("world.outage", "the store of views fails together with a node",
			 F_STR("node", victim->name));
		memset(r->cluster.views_cut, true, sizeof(r->cluster.views_cut));
		node_down(r, victim, chance(r, 4) == 0);
		victim->restart_ns = now_ns(r) + ns;
		r->outage.victim = victim;
		return ns;
	}
	const bool is_alone = chance(r, 2);
	for (struct cluster_node *n = r->cluster.nodes; n < r->cluster.nodes + CLUSTER_NODES; n++) {
		if (n == victim || !(is_alone || engine_on(v, n)))
			continue;
		node_down(r, n, false);
		n->restart_ns = now_ns(r) + (3 + chance(r, 8)) * NS_PER_S;
	}
	heal_all(r);
	r->outage.volume = NULL;
	r->outage.victim = NULL;
	return 1 + chance(r, 8 * NS_PER_S);
}

static uint32_t recorded_count(const struct view *view)
{
	return view_count(view, VIEW_MEMBER) + copies_size(view_reserved(view));
}

void quorum_swap_check(struct run *r, struct cluster_volume *v, struct view *next)
{
	for (uint32_t i = 0; i < CLUSTER_NODES; i++) {
		const struct view_replica *e = view_find(next, &r->cluster.nodes[i].pool_id);
		v->is_left_behind[i] &= e && e->role == VIEW_MEMBER;
	}
	if (recorded_count(next) >= u64_min(recorded_count(&v->view), v->options.policy.min_in_sync))
		return;
	/* A salvage, or a replica that has failed, has lost its data or misses a revert, leaves no choice. */
	if (!v->has_failed_replica && !view_is_reverting(next) && !r->report->rollbacks &&
	    !r->lost_pool_count)
		cluster_fail(&r->cluster, "V23: the recorded set shrinks to %u replicas",
			     recorded_count(next));
}

void quorum_write_check(struct run *r, struct cluster_engine *e)
{
	struct cluster_volume *v = e->volume;
	struct mirror_status s;
	uint32_t members = 0;
	if (!v->options.policy.has_majority_rule && !v->options.policy.min_in_sync)
		return;
	mirror_status(e->mirror, &s);
	for (const struct mirror_copy_status *c = s.copies; c < s.copies + s.copy_count; c++) {
		members += c->role == VIEW_MEMBER;
		for (uint32_t i = 0; c->was_dropped && s.serves && i < CLUSTER_NODES; i++)
			if (uuid_equal(&c->pool_id, &r->cluster.nodes[i].pool_id) &&
			    is_member(v, &r->cluster.nodes[i]))
				v->is_left_behind[i] = true;
	}
	if (members < v->options.policy.min_in_sync)
		cluster_fail(&r->cluster, "V23: engine %llu acknowledges a write with %u replicas",
			     (unsigned long long)e->number, members);
}

uint32_t quorum_needed(const struct run *r, const struct cluster_engine *e, const struct mirror_status *s)
{
	const struct cluster_volume *v = e->volume;
	const uint32_t recorded = recorded_count(&v->view),
		       least = (uint32_t)u64_max(v->options.policy.min_in_sync, 1);
	if (view_reserved(&v->view)) /* requests wait for a whole rebuild */
		return UINT32_MAX;
	if (!views_are_away(r, e->node) && !r->cluster.faults.views_absent_one_in)
		return v->view.has_majority_rule && !s->has_served
			       ? (uint32_t)u64_max(least, (recorded + 1) / 2)
			       : least;
	if (!v->view.has_majority_rule || !s->has_served || s->swap_in_doubt || view_is_reverting(&v->view))
		return UINT32_MAX;
	/* The store may have a smaller set without the engine's knowing. */
	uint32_t known = 0;
	for (const struct mirror_copy_status *c = s->copies; c < s->copies + s->copy_count; c++)
		known += c->role == VIEW_MEMBER || c->was_dropped;
	return (uint32_t)u64_max(least, (s->epoch < v->view.epoch ? known : recorded) / 2 + 1);
}
