/* plan.c: see plan.h. */
#include "operator/plan.h"

/* What the node's duty would be without the operator. A person who sets another one takes it over. */
static enum plan_duty own_duty(const struct plan_node *n)
{
	const bool is_operators = n->duty == n->memory.duty_set || n->duty == n->memory.duty_left;
	return n->duty != PLAN_SERVES && is_operators ? n->memory.duty_before : n->duty;
}

static bool is_offline(const struct plan_node *n)
{
	return !n->has_heartbeat && !n->is_reachable;
}

static bool has_replica_on(const struct plan_volume *v, uint32_t node, bool in_sync_only)
{
	for (uint32_t i = 0; i < v->replica_count; i++)
		if (v->replicas[i].node == node && (v->replicas[i].is_in_sync || !in_sync_only))
			return true;
	return false;
}

static bool is_leaving(const struct node_plan *p)
{
	return p->state != PLAN_IN_SERVICE && p->state != PLAN_LAST_REPLICA && p->state != PLAN_QUEUED;
}

static bool may_go_down(const struct plan_node *n, const struct node_plan *p)
{
	return p->is_gone || is_leaving(p) || own_duty(n) == PLAN_DRAINING || own_duty(n) == PLAN_MAINTENANCE;
}

/* Enough in-sync replicas on nodes other than `node` that are up, and that nobody has been told may go down. */
static bool is_safe_without(const struct plan_facts *f, const struct node_plan *plans,
			    const struct plan_volume *v, uint32_t node)
{
	uint32_t staying = 0;
	for (uint32_t i = 0; i < v->replica_count; i++) {
		uint32_t other = v->replicas[i].node;
		if (!v->replicas[i].is_in_sync || other == node || other == PLAN_NONE)
			continue;
		const struct plan_node *n = &f->nodes[other];
		staying += n->is_reachable && !may_go_down(n, &plans[other]);
	}
	return staying >= u64_max(v->min_in_sync, 1);
}

static void data_find(const struct plan_facts *f, struct node_plan *plans)
{
	for (const struct plan_volume *v = f->volumes; v < f->volumes + f->volume_count; v++) {
		if (v->primary != PLAN_NONE)
			plans[v->primary].has_data = true;
		if (v->has_nfs_server)
			plans[v->nfs_server].has_data = true;
		for (uint32_t i = 0; i < v->replica_count; i++)
			if (v->replicas[i].node != PLAN_NONE)
				plans[v->replicas[i].node].has_data = true;
	}
}

/* ---- deleted and replaced nodes ---- */

static bool is_replaced(const struct plan_facts *f, uint32_t node)
{
	const struct plan_node *n = &f->nodes[node];
	for (uint32_t i = 0; is_offline(n) && i < f->node_count; i++) {
		const struct plan_node *other = &f->nodes[i];
		/* It stays replaced while its successor restarts. */
		if (i != node && strcmp(other->name, n->name) == 0 &&
		    (other->has_heartbeat || n->memory.is_replaced))
			return true;
	}
	return false;
}

static void removal_plan(const struct plan_facts *f, uint32_t node, struct node_plan *p)
{
	const struct plan_node *n = &f->nodes[node];
	p->memory.is_replaced = is_replaced(f, node);
	p->memory.was_in_kubernetes |= n->is_in_kubernetes;
	p->is_gone = p->memory.was_in_kubernetes && (!n->is_in_kubernetes || p->memory.is_replaced);
	bool has_begun = n->memory.duty_set == PLAN_DRAINING;
	if (!p->is_gone || !f->remove_after_ns || (n->gone_ns < f->remove_after_ns && !has_begun))
		return;
	for (uint32_t i = 0; i < f->volume_count && p->volume == PLAN_NONE; i++)
		if (f->volumes[i].primary == node || has_replica_on(&f->volumes[i], node, false))
			p->volume = i;
	bool is_empty = p->volume == PLAN_NONE && !n->has_local_volumes;
	p->state = is_empty && is_offline(n) ? PLAN_REMOVABLE : PLAN_REMOVING;
	p->is_lost = is_offline(n) && (n->gone_ns >= f->remove_after_ns || n->is_lost);
}

bool plan_discards_replica(const struct plan_facts *f, const struct node_plan *plans, uint32_t volume,
			   uint32_t replica)
{
	const struct plan_volume *v = &f->volumes[volume];
	uint32_t node = v->replicas[replica].node;
	return node != PLAN_NONE && plans[node].state == PLAN_REMOVING && is_offline(&f->nodes[node]) &&
	       !v->replicas[replica].is_in_sync && v->is_served && is_safe_without(f, plans, v, node);
}

/* ---- nodes that are being replaced ---- */

static bool is_marked(const struct plan_facts *f, const struct node_plan *plans, uint32_t node)
{
	return f->nodes[node].mark != PLAN_UNMARKED && !plans[node].is_gone;
}

static bool takes_replicas(const struct plan_facts *f, const struct node_plan *plans, uint32_t node)
{
	const struct plan_node *n = &f->nodes[node];
	return n->has_pool && n->is_reachable && !n->is_cordoned && !plans[node].is_gone &&
	       own_duty(n) == PLAN_SERVES;
}

/* If not, a queued node could fill the new nodes that the one whose turn it is needs, and no drain would ever end. */
static bool all_marked_can_leave(const struct plan_facts *f, const struct node_plan *plans)
{
	uint32_t leaving = 0, taking = 0;
	for (uint32_t i = 0; i < f->node_count; i++) {
		leaving += is_marked(f, plans, i) && plans[i].has_data;
		taking += takes_replicas(f, plans, i);
	}
	for (const struct plan_volume *v = f->volumes; v < f->volumes + f->volume_count; v++) {
		uint32_t needed = 0;
		for (uint32_t i = 0; i < v->replica_count; i++) {
			uint32_t node = v->replicas[i].node;
			needed += node != PLAN_NONE &&
				  (is_marked(f, plans, node) || takes_replicas(f, plans, node));
		}
		if (needed > taking)
			return false;
	}
	return leaving <= taking;
}

static void replacements_plan(const struct plan_facts *f, struct node_plan *plans)
{
	const bool all_can_leave = all_marked_can_leave(f, plans);
	for (uint32_t i = 0; i < f->node_count; i++) {
		const struct plan_node *n = &f->nodes[i];
		if (!is_marked(f, plans, i) || (is_offline(n) && n->is_not_ready))
			continue;
		/* Its new replicas count as needed, so a node that has begun goes on. */
		if (n->mark == PLAN_REPLACE_LATER && plans[i].has_data && !all_can_leave &&
		    n->duty != PLAN_DRAINING)
			plans[i].state = PLAN_QUEUED;
		else
			plans[i].state =
				plans[i].has_data || n->duty != PLAN_DRAINING ? PLAN_EMPTYING : PLAN_DRAINED;
	}
}

/* No marked node is drained while another could still receive its replicas. */
static enum plan_duty marked_duty(const struct plan_facts *f, const struct node_plan *plans, uint32_t node)
{
	bool must_wait = plans[node].state == PLAN_QUEUED;
	for (uint32_t i = 0; i < f->node_count; i++)
		must_wait |= is_marked(f, plans, i) && f->nodes[i].duty == PLAN_SERVES;
	return must_wait && f->nodes[node].duty != PLAN_DRAINING ? PLAN_CORDONED : PLAN_DRAINING;
}

/* ---- drains ---- */

/* Of nodes that cannot all go, the one that is furthest along goes first. */
enum { RANK_ALLOWED, RANK_DRAINED, RANK_IN_MAINTENANCE, RANK_NEW, RANKS };

static unsigned drain_rank(const struct plan_node *n)
{
	if (n->allows_outage)
		return RANK_ALLOWED;
	if (n->memory.is_drained)
		return RANK_DRAINED;
	return n->duty == PLAN_MAINTENANCE ? RANK_IN_MAINTENANCE : RANK_NEW;
}

static struct plan_verdict verdict_of(const struct plan_facts *f, const struct node_plan *plans,
				      uint32_t node)
{
	bool *down = mem_zalloc(f->node_count * sizeof(*down));
	for (uint32_t i = 0; i < f->node_count; i++)
		down[i] = i == node || may_go_down(&f->nodes[i], &plans[i]);
	const struct plan_verdict verdict = f->check(f->ctx, node, down);
	free(down);
	return verdict;
}

static void verdict_ask(const struct plan_facts *f, struct node_plan *plans, uint32_t node)
{
	plans[node].verdict = verdict_of(f, plans, node);
	/* A person who accepts an outage has not accepted a loss. */
	if (f->nodes[node].allows_outage && !plans[node].verdict.loses_pool)
		plans[node].verdict = (struct plan_verdict){0};
	plans[node].volume = plans[node].verdict.is_known ? plans[node].verdict.volume : PLAN_NONE;
}

static void leaving_plan(const struct plan_facts *f, struct node_plan *plans, uint32_t node)
{
	const struct plan_node *n = &f->nodes[node];
	struct node_plan *p = &plans[node];
	/* Only now is it known which nodes are left for its primaries. */
	if (n->allows_outage)
		verdict_ask(f, plans, node);
	bool is_prepared = p->verdict.is_known ? !p->verdict.is_unprepared : n->allows_outage;
	for (uint32_t i = 0; is_prepared && !n->allows_outage && !is_offline(n) && i < f->volume_count; i++) {
		if (f->volumes[i].has_nfs_server && f->volumes[i].nfs_server == node) {
			is_prepared = false;
			p->volume = i;
		}
	}
	if (p->verdict.has_device && n->duty != PLAN_MAINTENANCE)
		p->state = PLAN_DEVICE_ATTACHED;
	else if ((is_prepared || n->memory.is_drained) &&
		 (n->duty == PLAN_MAINTENANCE || n->duty == PLAN_DRAINING))
		p->state = PLAN_DRAINED;
}

/* Maintenance would keep the primaries of a node that leaves from moving here. */
static bool takes_primaries(const struct plan_facts *f, const struct node_plan *plans, uint32_t node)
{
	for (uint32_t i = 0; i < f->volume_count; i++) {
		const struct plan_volume *v = &f->volumes[i];
		for (uint32_t k = 0; k < v->replica_count; k++) {
			uint32_t other = v->replicas[k].node;
			if (other != PLAN_NONE && is_leaving(&plans[other]) && has_replica_on(v, node, true))
				return true;
		}
	}
	return false;
}

static void duty_plan(const struct plan_facts *f, struct node_plan *plans, uint32_t node)
{
	const struct plan_node *n = &f->nodes[node];
	struct node_plan *p = &plans[node];
	enum plan_duty own = own_duty(n);
	bool is_held = p->state == PLAN_LAST_REPLICA;
	bool wants_maintenance = p->state == PLAN_MOVING || p->state == PLAN_DRAINED ||
				 (is_held && !p->verdict.has_device && !takes_primaries(f, plans, node));
	p->duty = own;
	if (p->state == PLAN_REMOVING || p->state == PLAN_REMOVABLE)
		p->duty = PLAN_DRAINING;
	else if (p->is_gone) /* it may register again in a moment */
		p->duty = n->duty;
	else if (n->mark != PLAN_UNMARKED)
		p->duty = marked_duty(f, plans, node);
	else if (wants_maintenance && own != PLAN_DRAINING)
		p->duty = PLAN_MAINTENANCE;

	/* The memory must describe the node whether or not this change arrives. */
	p->memory.duty_set = p->duty == own ? PLAN_SERVES : p->duty;
	p->memory.duty_left = n->duty == own || n->duty == p->duty ? PLAN_SERVES : n->duty;
	p->memory.duty_before = p->duty == own && n->duty == own ? PLAN_SERVES : own;
}

/* Draining the last schedulable node evicts the operator, which could then not release the guard. That is still better than a lost pool. */
static bool needs_guard(const struct plan_facts *f, const struct node_plan *plans, uint32_t node)
{
	const struct plan_node *n = &f->nodes[node];
	bool is_last = n->allows_outage && n->mark == PLAN_UNMARKED;
	for (uint32_t i = 0; is_last && i < f->node_count; i++)
		is_last = i == node || !f->nodes[i].is_in_kubernetes || f->nodes[i].is_cordoned;
	return n->is_in_kubernetes && !plans[node].is_gone && plans[node].has_data &&
	       plans[node].state != PLAN_DRAINED && (!is_last || verdict_of(f, plans, node).loses_pool);
}

/* ---- dead nodes ---- */

static bool kubelet_is_heard(const struct plan_facts *f, const struct plan_node *n)
{
	return n->kubelet_renewed && n->kubelet_silent_ns <= f->fail_over_ns / 2;
}

/* Two independent witnesses, the daemon's peers and the kubelet's Lease, and only while at least half of the kubelets get through. */
static void liveness_plan(const struct plan_facts *f, struct node_plan *plans)
{
	uint32_t members = 0, heard = 0;
	for (uint32_t i = 0; i < f->node_count; i++) {
		bool is_member = f->nodes[i].is_in_kubernetes && !plans[i].is_gone;
		members += is_member;
		heard += is_member && kubelet_is_heard(f, &f->nodes[i]);
	}
	for (uint32_t i = 0; i < f->node_count; i++) {
		const struct plan_node *n = &f->nodes[i];
		plans[i].is_alive = !f->fail_over_ns || kubelet_is_heard(f, n);
		plans[i].is_dead = f->fail_over_ns && n->is_in_kubernetes && !plans[i].is_gone &&
				   is_offline(n) && n->kubelet_silent_ns >= f->fail_over_ns &&
				   2 * heard >= members;
		plans[i].is_abandoned = f->fail_over_ns && plans[i].is_gone && !n->is_in_kubernetes &&
					!plans[i].memory.is_replaced && is_offline(n);
		assert(!plans[i].is_alive || !plans[i].is_dead);
	}
}

void plan_nodes(const struct plan_facts *f, struct node_plan *plans)
{
	for (uint32_t i = 0; i < f->node_count; i++) {
		plans[i] = (struct node_plan){.volume = PLAN_NONE,
					      .has_data = f->nodes[i].has_local_volumes,
					      .memory = f->nodes[i].memory};
		assert(f->nodes[i].is_cordoned || f->nodes[i].mark == PLAN_UNMARKED);
		removal_plan(f, i, &plans[i]);
	}
	data_find(f, plans);
	replacements_plan(f, plans);

	/* One at a time, so that two nodes never count on each other. */
	for (unsigned rank = 0; rank < RANKS; rank++) {
		for (uint32_t i = 0; i < f->node_count; i++) {
			const struct plan_node *n = &f->nodes[i];
			if (!n->is_cordoned || plans[i].is_gone || plans[i].state != PLAN_IN_SERVICE ||
			    drain_rank(n) != rank)
				continue;
			verdict_ask(f, plans, i);
			plans[i].state = plans[i].verdict.is_held ? PLAN_LAST_REPLICA : PLAN_MOVING;
		}
	}
	for (uint32_t i = 0; i < f->node_count; i++)
		if (plans[i].state == PLAN_MOVING)
			leaving_plan(f, plans, i);
	for (uint32_t i = 0; i < f->node_count; i++) {
		duty_plan(f, plans, i);
		plans[i].memory.is_drained = plans[i].state == PLAN_DRAINED;
		plans[i].is_guarded = needs_guard(f, plans, i);
	}
	liveness_plan(f, plans);
}

/* ---- pods ---- */

static bool is_served_elsewhere(const struct plan_volume *v, uint32_t node)
{
	return v->is_served && v->primary != node;
}

static enum pod_verdict pod_judge(const struct plan_facts *f, uint32_t node, const struct plan_pod *pod)
{
	if (!pod->volume_count)
		return POD_IGNORED;
	if (pod->opts_out)
		return POD_OPTED_OUT;
	if (!pod->is_replaced_if_deleted)
		return POD_NOT_REPLACED;
	if (pod->has_other_storage)
		return POD_OTHER_STORAGE;
	for (uint32_t i = 0; i < pod->volume_count; i++) {
		const struct plan_volume *v = &f->volumes[pod->volumes[i]];
		if (!v->enforces_lease || (pod->has_started && !v->was_leased))
			return POD_UNFENCED;
		if (!is_served_elsewhere(v, node))
			return POD_UNAVAILABLE;
	}
	return POD_MOVES;
}

void plan_pods(const struct plan_facts *f, uint32_t node, struct plan_pod *pods, uint32_t pod_count,
	       bool *may_detach)
{
	for (uint32_t i = 0; i < f->volume_count; i++)
		may_detach[i] = f->volumes[i].enforces_lease && is_served_elsewhere(&f->volumes[i], node);
	for (uint32_t i = 0; i < pod_count; i++)
		pods[i].verdict = pod_judge(f, node, &pods[i]);

	/* Fencing cuts off the whole node, so a pod that stays keeps its volumes, and they keep their other pods. */
	for (bool has_changed = true; has_changed;) {
		has_changed = false;
		for (struct plan_pod *pod = pods; pod < pods + pod_count; pod++) {
			for (uint32_t k = 0; k < pod->volume_count; k++) {
				bool *is_free = &may_detach[pod->volumes[k]];
				if (*is_free == (pod->verdict == POD_MOVES))
					continue;
				if (*is_free)
					*is_free = false;
				else
					pod->verdict = POD_SHARES_VOLUME;
				has_changed = true;
			}
		}
	}
}
