/* nodes.c: carries out each node's plan: its OxbowNode, its duty and zone, and its removal. */
#include "operator/operator_impl.h"

#include "base/log.h"

static const char *const state_reasons[PLAN_STATES] = {[PLAN_IN_SERVICE] = "InService",
						       [PLAN_LAST_REPLICA] = "DrainBlocked",
						       [PLAN_DEVICE_ATTACHED] = "WaitingForDetach",
						       [PLAN_MOVING] = "MovingPrimaries",
						       [PLAN_DRAINED] = "Drained",
						       [PLAN_QUEUED] = "ReplacementQueued",
						       [PLAN_EMPTYING] = "MovingReplicas",
						       [PLAN_REMOVING] = "Removing",
						       [PLAN_REMOVABLE] = "Removing"};

static const char *removal_message(struct pass *p, uint32_t node)
{
	const struct node_plan *plan = &p->plans[node];
	const char *how = plan->memory.is_replaced ? "replaced" : "deleted";
	if (plan->volume != PLAN_NONE)
		return pass_text(p,
				 "The node was %s, and is kept while %s needs it. Bring the node or its disk "
				 "back, or delete that claim. See: oxbow volume why %s",
				 how, volume_label(p, plan->volume), volume_label(p, plan->volume));
	if (p->facts.nodes[node].has_local_volumes)
		return pass_text(p, "The node was %s, and is kept because its pools may hold local volumes.",
				 how);
	return pass_text(p, "The node was %s. Oxbow removes it once its daemon has stopped.", how);
}

static const char *replacement_message(struct pass *p, uint32_t node)
{
	enum plan_mark mark;
	const char *name = p->facts.nodes[node].name;
	const char *sign = mark_find(&p->op->options, js_get(p->kube[KIND_NODE], name), &mark);
	const struct forecast forecast = forecast_of(p, node);
	assert(sign);
	if (p->plans[node].state == PLAN_QUEUED)
		return pass_text(p,
				 "The node will be replaced (%s). Its replicas move when its drain begins, "
				 "or when there are enough new nodes.",
				 sign);
	if (!*forecast.obstacle)
		return pass_text(
			p,
			"The node is being replaced (%s). Its drain ends once other nodes have its replicas.",
			sign);
	return pass_text(
		p,
		"The node is being replaced (%s), but %s. %s: oxbow node drain %s --dry-run. To let it go "
		"with its replicas: kubectl annotate node %s " GROUP "/replace=false",
		sign, forecast.obstacle,
		forecast.lacks_pool ? "Add a node with a pool, and the drain goes on. Details" : "See", name,
		name);
}

static const char *state_message(struct pass *p, uint32_t node)
{
	const struct node_plan *plan = &p->plans[node];
	const char *name = p->facts.nodes[node].name;
	const char *volume = plan->volume == PLAN_NONE ? "" : volume_label(p, plan->volume);
	switch (plan->state) {
	case PLAN_LAST_REPLICA:
		if (plan->verdict.loses_pool) /* a loss, not an outage */
			return pass_text(p, "The node must stay up: %s. Hint: %s", plan->verdict.message,
					 plan->verdict.hint);
		if (!*volume || strcmp(plan->verdict.reason, "LastReplica") != 0)
			return pass_text(p,
					 "The node must stay up: %s. Hint: %s. To drain it anyway: kubectl "
					 "annotate node %s " GROUP "/allow-outage=true",
					 plan->verdict.message, plan->verdict.hint, name);
		return pass_text(
			p,
			"%s has no in-sync replica on a node that stays up, or fewer than its minimum. Wait "
			"for its rebuild, uncordon "
			"another node, or add a replica: oxbow volume set %s --replicas N. To accept the "
			"outage: kubectl annotate node %s " GROUP "/allow-outage=true",
			volume, volume, name);
	case PLAN_DEVICE_ATTACHED:
		return "Primaries move away once the node's ublk and NBD devices are detached.";
	case PLAN_MOVING:
		if (!plan->verdict.is_known)
			return "The operator's oxbowd does not say whether the node may go down. It must be "
			       "running, and as new as the operator.";
		return *volume ? pass_text(p, "Waiting for other nodes to take over %s.", volume)
			       : "The node is entering maintenance.";
	case PLAN_DRAINED:
		return "Oxbow is ready for the node to go down.";
	case PLAN_QUEUED:
	case PLAN_EMPTYING:
		return replacement_message(p, node);
	case PLAN_REMOVING:
	case PLAN_REMOVABLE:
		return removal_message(p, node);
	default:
		return plan->is_gone ? "The Kubernetes node was deleted or replaced."
				     : "The node is in service.";
	}
}

static bool node_publish(struct pass *p, uint32_t index, const char *name)
{
	const struct js *node = js_at(p->nodes, index);
	const struct node_plan *plan = &p->plans[index];
	const char *id = field_text(node, "id"), *node_name = field_text(node, "name");
	const char *why = field_text(node, "health_message"), *health = field_text(node, "health");
	const char *state =
		plan->is_gone && plan->state == PLAN_IN_SERVICE ? "Gone" : state_reasons[plan->state];
	const bool is_blocked = plan->state == PLAN_EMPTYING && *forecast_of(p, index).obstacle;
	state = is_blocked ? "ReplacementBlocked" : state;
	const char *message = state_message(p, index);
	bool is_in_service = plan->state == PLAN_IN_SERVICE && !plan->is_gone;
	const struct js *about = plan->memory.was_in_kubernetes ? node_reference(p, node_name) : NULL;
	struct js *status = js_object();
	js_set_text(status, "id", id);
	js_set_text(status, "node", node_name);
	js_set_text(status, "address", field_text(node, "address"));
	js_set_text(status, "zone", field_text(node, "zone"));
	js_set_text(status, "duty", field_text(node, "duty"));
	js_set_text(status, "state", state);
	js_set_text(status, "reason", is_in_service ? why : message);
	js_set_text(status, "guard", guard_phase(p, name));
	js_set_u64(status, "pools", field_u64(node, "pool_count"));
	js_set_u64(status, "primaries", field_u64(node, "volume_count"));
	js_set(status, "operator", memory_encode(&plan->memory));
	health_publish(p, KIND_OXBOW_NODE, name, status, "OxbowNode", health,
		       (struct notice){.subject = id,
				       .about = about,
				       .message = pass_text(p, "Oxbow on %s is %s%s%s.", node_name, health,
							    *why ? ": " : "", why)});
	condition_add(status, "InService", is_in_service ? "True" : "False", state, message);
	if (about)
		notice_send(p, &(struct notice){.subject = pass_text(p, "%s state", id),
						.about = about,
						.is_warning = plan->state == PLAN_LAST_REPLICA || is_blocked,
						.is_news = !is_in_service,
						.reason = pass_text(p, "Oxbow%s", state),
						.message = message});
	return object_put(p, KIND_OXBOW_NODE, name, status);
}

/* ---- removal ---- */

/* The daemon itself refuses to remove a volume's last in-sync replica, or a node that has any replica. */
static void node_remove(struct pass *p, uint32_t node)
{
	const char *id = field_text(js_at(p->nodes, node), "id");
	for (uint32_t i = 0; i < p->facts.volume_count; i++) {
		const struct plan_volume *v = &p->facts.volumes[i];
		const struct js *volume = js_at(p->volumes, i);
		for (uint32_t k = 0; k < v->replica_count; k++) {
			if (v->replicas[k].node != node ||
			    !plan_discards_replica(&p->facts, p->plans, i, k) || !pass_has_time(p))
				continue;
			const char *pool = field_text(js_at(field(volume, "status.replicas"), k), "pool_id");
			daemon_write(p->op, "DELETE",
				     pass_text(p, "/v1/volumes/%s/copies/%s", field_text(volume, "id"), pool),
				     NULL);
		}
	}
	if (p->plans[node].state != PLAN_REMOVABLE)
		return;
	for (size_t i = 0; i < js_length(p->attachments); i++) {
		const struct js *a = js_at(p->attachments, i);
		if (field_is(a, "node_id", id) && js_true(js_get(a, "is_wanted")))
			daemon_write(p->op, "DELETE",
				     pass_text(p, "/v1/attachments/%s/%s", field_text(a, "volume_id"), id),
				     NULL);
	}
	if (daemon_write(p->op, "DELETE", pass_text(p, "/v1/nodes/%s", id), NULL)) {
		LOG_INFO("operator.node_removed", "removed a node that is no longer in Kubernetes",
			 F_STR("node", id), F_STR("node_name", p->facts.nodes[node].name));
		p->op->has_news = true;
	}
}

/* ---- one node ---- */

/* What placement and the CSI driver need to know of Kubernetes' node. */
static void node_annotate(struct pass *p, uint32_t index)
{
	const struct js *node = js_at(p->nodes, index);
	const struct node_plan *plan = &p->plans[index];
	const struct js *kube = plan->is_gone ? NULL : js_get(p->kube[KIND_NODE], field_text(node, "name"));
	const char *key = p->op->options.zone_label;
	if (!plan->memory.was_in_kubernetes)
		return;
	struct js *body = js_object();
	if (kube && key && !js_true(js_get(node, "zone_is_fixed"))) {
		const char *zone = note_of(kube, "labels", key);
		if (!field_is(node, "zone", zone))
			js_set_text(body, "zone", zone);
	}
	if (kube && mark_is_outdated(kube) != js_true(js_get(node, "is_outdated")))
		js_set_bool(body, "is_outdated", mark_is_outdated(kube));
	if (plan->is_lost != p->facts.nodes[index].is_lost)
		js_set_bool(body, "is_lost", plan->is_lost);
	if (js_length(body))
		p->op->has_news |= daemon_write(p->op, "PATCH",
						pass_text(p, "/v1/nodes/%s", field_text(node, "id")), body);
	else
		js_free(body);
}

static void node_reconcile(struct pass *p, uint32_t index, struct js *states)
{
	const struct plan_node *node = &p->facts.nodes[index];
	const struct node_plan *plan = &p->plans[index];
	const char *id = field_text(js_at(p->nodes, index), "id");
	const char *name = object_name(p, KIND_OXBOW_NODE, node->name, id);

	/* The next leader must know of a duty or a finished drain before either takes effect. */
	bool is_stored = node_publish(p, index, name);
	struct js *state = child_add(states, id);
	js_set(state, "memory", memory_encode(&plan->memory));
	if (plan->is_gone)
		js_set_u64(state, "gone_since_ns", rt_now_exact_ns(p->op->rt) - node->gone_ns);

	if (plan->is_guarded || (plan->state == PLAN_DRAINED && !is_stored && *guard_phase(p, name)))
		guards_keep(p, index, name, state);
	node_annotate(p, index);
	if (is_stored && plan->duty != node->duty) {
		struct js *body = js_object();
		js_set_text(body, "duty", duty_name(plan->duty));
		if (daemon_write(p->op, "PATCH", pass_text(p, "/v1/nodes/%s", id), body))
			LOG_INFO("operator.node_duty", "changed a node's duty to follow Kubernetes",
				 F_STR("node_name", node->name), F_STR("duty", duty_name(plan->duty)));
		p->op->has_news = true;
	}
	p->op->has_news |= plan->state == PLAN_MOVING || plan->state == PLAN_DEVICE_ATTACHED;
}

void nodes_reconcile(struct pass *p)
{
	struct js *states = js_object();
	/* A replaced node comes last, so that its successor gets the plain name. */
	for (unsigned replaced = 0; replaced < 2; replaced++)
		for (uint32_t i = 0; i < p->facts.node_count; i++)
			if (p->plans[i].memory.is_replaced == (replaced == 1))
				node_reconcile(p, i, states);
	js_free(p->op->node_states);
	p->op->node_states = states;
	objects_prune(p, KIND_GUARD_POD);
	objects_prune(p, KIND_GUARD_BUDGET);
	objects_prune(p, KIND_OXBOW_NODE);
}

void nodes_remove(struct pass *p)
{
	for (uint32_t i = 0; i < p->facts.node_count; i++)
		if (p->facts.nodes[i].duty == PLAN_DRAINING &&
		    (p->plans[i].state == PLAN_REMOVING || p->plans[i].state == PLAN_REMOVABLE))
			node_remove(p, i);
}
