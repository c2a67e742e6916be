/*
 * nodes.c: carries out each node's plan: its OxbowNode, its duty, its guard, and its removal.
 *
 * `kubectl drain` skips the pods of a DaemonSet, so each node has a guard: an idle pod whose PodDisruptionBudget allows no eviction.
 * A drain keeps trying to evict it, and ends when the operator deletes it. The PodTemplate owns both, so uninstalling removes them.
 */
#include "operator/operator_impl.h"

#include "base/log.h"

#define IMAGE_NOTE GROUP "/guard-image" /* the template's, because admission may rewrite the pod's */

static const char *const state_reasons[PLAN_STATES] = {[PLAN_IN_SERVICE] = "InService",
						       [PLAN_LAST_REPLICA] = "DrainBlocked",
						       [PLAN_DEVICE_ATTACHED] = "WaitingForDetach",
						       [PLAN_MOVING] = "MovingPrimaries",
						       [PLAN_DRAINED] = "Drained",
						       [PLAN_REMOVING] = "Removing",
						       [PLAN_REMOVABLE] = "Removing"};

static const char *removal_message(struct pass *p, uint32_t node)
{
	const struct node_plan *plan = &p->plans[node];
	const char *how = plan->memory.is_replaced ? "replaced" : "deleted";
	if (plan->volume != PLAN_NONE)
		return pass_text(p,
				 "The node was %s, and is kept while %s needs it. See: oxbow volume why %s",
				 how, volume_label(p, plan->volume), volume_label(p, plan->volume));
	if (p->facts.nodes[node].has_local_volumes)
		return pass_text(p, "The node was %s, and is kept because its pools may hold local volumes.",
				 how);
	return pass_text(p, "The node was %s. Oxbow removes it once its daemon has stopped.", how);
}

static const char *state_message(struct pass *p, uint32_t node)
{
	const struct node_plan *plan = &p->plans[node];
	const char *name = p->facts.nodes[node].name;
	const char *volume = plan->volume == PLAN_NONE ? "" : volume_label(p, plan->volume);
	switch (plan->state) {
	case PLAN_LAST_REPLICA:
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
	case PLAN_REMOVING:
	case PLAN_REMOVABLE:
		return removal_message(p, node);
	default:
		return plan->is_gone ? "The Kubernetes node was deleted or replaced."
				     : "The node is in service.";
	}
}

static bool node_publish(struct pass *p, uint32_t index, const char *name, const char *guard_phase)
{
	const struct js *node = js_at(p->nodes, index);
	const struct node_plan *plan = &p->plans[index];
	const char *id = field_text(node, "id"), *node_name = field_text(node, "name");
	const char *why = field_text(node, "health_message"), *health = field_text(node, "health");
	const char *state =
		plan->is_gone && plan->state == PLAN_IN_SERVICE ? "Gone" : state_reasons[plan->state];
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
	js_set_text(status, "guard", guard_phase);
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
						.is_warning = plan->state == PLAN_LAST_REPLICA,
						.is_news = !is_in_service,
						.reason = pass_text(p, "Oxbow%s", state),
						.message = message});
	return object_put(p, KIND_OXBOW_NODE, name, status);
}

/* ---- guards ---- */

/* Without a controller, `kubectl drain` would demand --force. */
static struct js *guard_object(const struct js *template, const char *name, const char *node_id)
{
	const struct js *wanted = field(template, "template.metadata");
	struct js *object = js_object(), *metadata = child_add(object, "metadata");
	struct js *labels = js_get(wanted, "labels") ? js_copy(js_get(wanted, "labels")) : js_object();
	struct js *owners = js_array(), *owner = js_object();
	js_set_text(metadata, "name", name);
	js_set_text(labels, GUARD_LABEL, node_id);
	js_set(metadata, "labels", labels);
	if (js_get(wanted, "annotations"))
		js_set_also(metadata, "annotations", js_get(wanted, "annotations"));
	js_set_text(owner, "apiVersion", "v1");
	js_set_text(owner, "kind", "PodTemplate");
	js_set_text(owner, "name", kube_metadata(template, "name"));
	js_set_text(owner, "uid", kube_metadata(template, "uid"));
	js_set_bool(owner, "controller", true);
	js_push(owners, owner);
	js_set(metadata, "ownerReferences", owners);
	return object;
}

static bool guards_node(const struct js *object, const char *node_id)
{
	const char *label = js_text(js_get(field(object, "metadata.labels"), GUARD_LABEL));
	return label && strcmp(label, node_id) == 0;
}

/* An admission policy or a quota may refuse it, and the node's drain would then not be held back. */
static void guard_create(struct pass *p, uint32_t node, enum kind kind, struct js *object)
{
	const char *id = field_text(js_at(p->nodes, node), "id");
	if (kube_write(p->op, "POST", p->op->caches[kind].path, object) || !*p->op->failure)
		return;
	notice_send(
		p, &(struct notice){.subject = pass_text(p, "%s guard %d", id, (int)kind),
				    .about = node_reference(p, p->facts.nodes[node].name),
				    .is_warning = true,
				    .reason = "OxbowGuardFailed",
				    .message = pass_text(p, "Oxbow cannot hold back a drain of this node: %s",
							 p->op->failure)});
}

/* What is not reserved in p->names is deleted by the pruning, and created anew in the next pass. */
static void guard_keep(struct pass *p, uint32_t node, const char *name, const struct js *template)
{
	const char *id = field_text(js_at(p->nodes, node), "id");
	const struct js *budget = js_get(p->kube[KIND_GUARD_BUDGET], name),
			*pod = js_get(p->kube[KIND_GUARD_POD], name);
	if (guards_node(budget, id))
		js_set_bool(p->names[KIND_GUARD_BUDGET], name, true);
	if (!budget) {
		struct js *object = guard_object(template, name, id), *spec = child_add(object, "spec");
		js_set_u64(spec, "minAvailable", 1);
		js_set_text(child_add(child_add(spec, "selector"), "matchLabels"), GUARD_LABEL, id);
		guard_create(p, node, KIND_GUARD_BUDGET, object);
	}

	/* A pod that has ended or is ending can be evicted whatever its budget says. So can a pending one, which may still start,
	 * unless its image was wrong and has been corrected since. */
	const char *image = field_text(js_at(field(template, "template.spec.containers"), 0), "image");
	const char *had = js_text(js_get(field(pod, "metadata.annotations"), IMAGE_NOTE));
	bool is_stuck = field_is(pod, "status.phase", "Pending") && had && strcmp(had, image) != 0;
	bool has_ended = field_is(pod, "status.phase", "Failed") ||
			 field_is(pod, "status.phase", "Succeeded") ||
			 *kube_metadata(pod, "deletionTimestamp");
	if (guards_node(pod, id) && !has_ended && !is_stuck)
		js_set_bool(p->names[KIND_GUARD_POD], name, true);
	if (!pod) {
		struct js *object = guard_object(template, name, id),
			  *spec = js_copy(field(template, "template.spec"));
		struct js *metadata = js_get(object, "metadata"), *given = js_get(metadata, "annotations");
		struct js *annotations = given ? js_copy(given) : js_object();
		js_set_text(annotations, IMAGE_NOTE, image);
		js_set(metadata, "annotations", annotations);
		js_set_text(spec, "nodeName", p->facts.nodes[node].name);
		js_set(object, "spec", spec);
		guard_create(p, node, KIND_GUARD_POD, object);
	}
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

static void node_reconcile(struct pass *p, uint32_t index, struct js *states)
{
	const struct plan_node *node = &p->facts.nodes[index];
	const struct node_plan *plan = &p->plans[index];
	const char *id = field_text(js_at(p->nodes, index), "id");
	const char *name = object_name(p, KIND_OXBOW_NODE, node->name, id);
	const char *guard = pass_text(p, "oxbow-guard-%s", name),
		   *template_name = p->op->options.guard_template;
	const struct js *template =
		template_name ? js_get(p->kube[KIND_GUARD_TEMPLATE], template_name) : NULL;
	if (template_name && !template)
		complain(p->op, template_name,
			 "the PodTemplate for guards does not exist, so drains are not held back");

	/* The next leader must know of a duty or a finished drain before either takes effect. */
	bool is_stored = node_publish(p, index, name,
				      field_text(js_get(p->kube[KIND_GUARD_POD], guard), "status.phase"));
	struct js *state = child_add(states, id);
	js_set(state, "memory", memory_encode(&plan->memory));
	if (plan->is_gone)
		js_set_u64(state, "gone_since_ns", rt_now_exact_ns(p->op->rt) - node->gone_ns);

	bool is_released =
		plan->state == PLAN_DRAINED && (is_stored || !js_get(p->kube[KIND_GUARD_POD], guard));
	if (template && node->is_in_kubernetes && !plan->is_gone && !is_released)
		guard_keep(p, index, guard, template);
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
