/*
 * guards.c: the pods that stand for a node's data.
 *
 * A drain skips the pods of a DaemonSet, so a node with data has a guard: an idle pod whose PodDisruptionBudget demands that one such pod runs.
 * A drain keeps trying to evict it, and ends when the operator deletes it. The PodTemplate owns all of these, so uninstalling removes them.
 *
 * Autoscalers first simulate whether a node's pods can be evicted and fit elsewhere, so the guards tell them what the data needs:
 *
 *     a second guard                  the budget then allows one eviction, which satisfies Karpenter. The other guard still holds the drain
 *     safe-to-evict                   the data can move to other nodes, so the cluster autoscaler may try
 *     anti-affinity to other guards   it cannot, so Karpenter must start a new node
 *     a spare pod, on no node         a replacement has nowhere to put the data. It stays pending, and autoscalers add a node for it
 *
 * A pod's spec cannot change, so the second guard also stands in while the first is replaced.
 */
#include "operator/operator_impl.h"

#include "base/crc32c.h"

#define DATA_LABEL    GROUP "/data-of"
#define REVISION_NOTE GROUP "/guard-revision" /* of the template, because admission may rewrite the pod */
#define SAFE_TO_EVICT "cluster-autoscaler.kubernetes.io/safe-to-evict"

/* What one node's guards are made from. */
struct guards {
	struct pass *p;
	const struct js *template;
	const char *node_id, *node_name, *revision;
	bool is_movable;
};

static bool guards_node(const struct js *object, const char *node_id)
{
	return strcmp(note_of(object, "labels", GUARD_LABEL), node_id) == 0;
}

/* Such a pod can be evicted whatever its budget says. */
static bool has_ended(const struct js *pod)
{
	return field_is(pod, "status.phase", "Failed") || field_is(pod, "status.phase", "Succeeded") ||
	       *kube_metadata(pod, "deletionTimestamp");
}

uint32_t guards_count(struct pass *p, const char *node_id)
{
	const struct js *pods = pass_keep(p, values_of(p->kube[KIND_GUARD_POD]));
	uint32_t count = 0;
	for (size_t i = 0; i < js_length(pods); i++)
		count += guards_node(js_at(pods, i), node_id) && !has_ended(js_at(pods, i));
	return count;
}

static bool is_replacing_guard(const struct pass *p, const char *node_id)
{
	return js_true(js_get(js_get(p->op->node_states, node_id), "is_replacing_guard"));
}

bool guard_was_evicted(struct pass *p, const char *node_id)
{
	return guards_count(p, node_id) == 1 && !is_replacing_guard(p, node_id);
}

static const char *guard_name(struct pass *p, const char *name, bool is_second)
{
	return pass_text(p, "oxbow-guard%s-%s", is_second ? "2" : "", name);
}

const char *guard_phase(struct pass *p, const char *name)
{
	const struct js *first = js_get(p->kube[KIND_GUARD_POD], guard_name(p, name, false));
	return field_text(first ? first : js_get(p->kube[KIND_GUARD_POD], guard_name(p, name, true)),
			  "status.phase");
}

/* ---- making them ---- */

/* A copy of the member `key` of `from`, or an empty object, which belongs to `to`. */
static struct js *child_copy(struct js *to, const struct js *from, const char *key)
{
	struct js *child = js_is_object(js_get(from, key)) ? js_copy(js_get(from, key)) : js_object();
	js_set(to, key, child);
	return child;
}

static struct js *list_add(struct js *object, const char *key, struct js *element)
{
	if (!js_get(object, key))
		js_set(object, key, js_array());
	js_push(js_get(object, key), element);
	return element;
}

/* Without a controller, `kubectl drain` would demand --force. */
static struct js *object_make(const struct guards *g, const char *name, const char *guard_label)
{
	const struct js *wanted = field(g->template, "template.metadata");
	struct js *object = js_object(), *metadata = child_add(object, "metadata");
	struct js *labels = child_copy(metadata, wanted, "labels");
	struct js *owner = list_add(metadata, "ownerReferences", js_object());
	js_set_text(metadata, "name", name);
	js_set_text(labels, GUARD_LABEL, guard_label);
	js_set_text(labels, DATA_LABEL, g->node_id);
	js_set_text(child_copy(metadata, wanted, "annotations"), REVISION_NOTE, g->revision);
	js_set_text(owner, "apiVersion", "v1");
	js_set_text(owner, "kind", "PodTemplate");
	js_set_text(owner, "name", kube_metadata(g->template, "name"));
	js_set_text(owner, "uid", kube_metadata(g->template, "uid"));
	js_set_bool(owner, "controller", true);
	return object;
}

/* An admission policy or a quota may refuse it, and the node's drain would then not be held back. */
static void object_create(const struct guards *g, enum kind kind, struct js *object)
{
	struct pass *p = g->p;
	const char *subject =
		pass_text(p, "%s guard %d %s", g->node_id, (int)kind, kube_metadata(object, "name"));
	if (kube_write(p->op, "POST", p->op->caches[kind].path, object) || !*p->op->failure)
		return;
	notice_send(
		p, &(struct notice){.subject = subject,
				    .about = node_reference(p, g->node_name),
				    .is_warning = true,
				    .reason = "OxbowGuardFailed",
				    .message = pass_text(p, "Oxbow cannot hold back a drain of this node: %s",
							 p->op->failure)});
}

static void pod_create(const struct guards *g, const char *name, bool is_spare)
{
	struct js *pod = object_make(g, name, is_spare ? "spare" : g->node_id);
	struct js *spec = child_copy(pod, js_get(g->template, "template"), "spec");
	if (!is_spare)
		js_set_text(spec, "nodeName", g->node_name);
	if (g->is_movable && !is_spare) {
		js_set_text(field(pod, "metadata.annotations"), SAFE_TO_EVICT, "true");
	} else {
		struct js *affinity = child_copy(spec, field(g->template, "template.spec"), "affinity");
		struct js *term = list_add(child_add(affinity, "podAntiAffinity"),
					   "requiredDuringSchedulingIgnoredDuringExecution", js_object());
		struct js *selector = child_add(term, "labelSelector");
		struct js *any = list_add(selector, "matchExpressions", js_object());
		struct js *other = list_add(selector, "matchExpressions", js_object());
		js_set_text(term, "topologyKey", "kubernetes.io/hostname");
		js_set_text(any, "key", DATA_LABEL);
		js_set_text(any, "operator", "Exists");
		js_set_text(other, "key", DATA_LABEL);
		js_set_text(other, "operator", "NotIn");
		js_set(other, "values", js_array());
		js_push_text(js_get(other, "values"), g->node_id);
	}
	object_create(g, KIND_GUARD_POD, pod);
}

/* ---- keeping them: what is not reserved in p->names is deleted by the pruning, and created anew in the next pass ---- */

static void budget_keep(const struct guards *g, const char *name)
{
	const struct js *budget = js_get(g->p->kube[KIND_GUARD_BUDGET], name);
	if (guards_node(budget, g->node_id))
		js_set_bool(g->p->names[KIND_GUARD_BUDGET], name, true);
	if (budget)
		return;
	struct js *object = object_make(g, name, g->node_id), *spec = child_add(object, "spec");
	js_set_u64(spec, "minAvailable", 1);
	js_set_text(child_add(child_add(spec, "selector"), "matchLabels"), GUARD_LABEL, g->node_id);
	object_create(g, KIND_GUARD_BUDGET, object);
}

/* One that has found a node stays there until that node has data, so a node that does not help is asked for only once. */
static void spare_keep(const struct guards *g, const char *name)
{
	struct pass *p = g->p;
	const struct js *pod = js_get(p->kube[KIND_GUARD_POD], name);
	bool is_used_up = has_ended(pod);
	for (uint32_t i = 0; i < p->facts.node_count; i++)
		is_used_up |= p->plans[i].is_guarded && p->facts.nodes[i].mark == PLAN_UNMARKED &&
			      field_is(pod, "spec.nodeName", p->facts.nodes[i].name);
	if (!pod)
		pod_create(g, name, true);
	else if (!is_used_up)
		js_set_bool(p->names[KIND_GUARD_POD], name, true);
}

struct guard {
	const char *name;
	const struct js *pod;
	bool is_usable, is_running, is_current;
};

static struct guard guard_find(const struct guards *g, const char *name)
{
	const struct js *pod = js_get(g->p->kube[KIND_GUARD_POD], name);
	const bool has_revision = strcmp(note_of(pod, "annotations", REVISION_NOTE), g->revision) == 0;
	struct guard guard = {.name = name, .pod = pod};
	/* A pending pod may still start, unless its image was wrong and has been corrected since. */
	guard.is_usable = guards_node(pod, g->node_id) && !has_ended(pod) &&
			  (has_revision || !field_is(pod, "status.phase", "Pending"));
	guard.is_running = guard.is_usable && field_is(pod, "status.phase", "Running");
	guard.is_current = guard.is_usable && has_revision &&
			   g->is_movable == (*note_of(pod, "annotations", SAFE_TO_EVICT) != '\0');
	return guard;
}

void guards_keep(struct pass *p, uint32_t node, const char *name, struct js *state)
{
	const char *template_name = p->op->options.guard_template;
	const struct js *template =
		template_name ? js_get(p->kube[KIND_GUARD_TEMPLATE], template_name) : NULL;
	if (template_name && !template)
		complain(p->op, template_name,
			 "the PodTemplate for guards does not exist, so drains are not held back");
	if (!template)
		return;

	const struct plan_node *n = &p->facts.nodes[node];
	const struct forecast forecast = forecast_of(p, node);
	const char *first_name = guard_name(p, name, false);
	const bool was_movable =
		*note_of(js_get(p->kube[KIND_GUARD_POD], first_name), "annotations", SAFE_TO_EVICT);
	char *text = js_print(js_get(template, "template"), false);
	const struct guards g = {.p = p,
				 .template = template,
				 .node_id = field_text(js_at(p->nodes, node), "id"),
				 .node_name = n->name,
				 .revision = pass_text(p, "%08x", crc32c(0, text, strlen(text))),
				 .is_movable = forecast.is_known ? !*forecast.obstacle : was_movable};
	free(text);
	budget_keep(&g, first_name);
	if (p->plans[node].state == PLAN_EMPTYING && forecast.lacks_pool)
		spare_keep(&g, pass_text(p, "oxbow-spare-%s", name));

	const struct guard first = guard_find(&g, first_name),
			   second = guard_find(&g, guard_name(p, name, true));
	const bool needs_two = mark_needs_two_guards(js_get(p->kube[KIND_NODE], n->name));
	bool wants_first, wants_second;
	if (n->mark == PLAN_REPLACE_LATER && needs_two) {
		wants_first = wants_second = true; /* or its turn could not be seen */
	} else if (n->is_cordoned) {
		/* A drain may have listed the pods already. A guard that started now would let it evict the last one that it knows. */
		wants_first = first.is_usable || !second.is_usable;
		wants_second = second.is_usable ? needs_two || second.is_running || !first.is_usable
						: needs_two && !first.is_usable;
	} else {
		/* An outdated guard makes way only while the other one runs. */
		wants_first =
			!first.is_usable || first.is_current || !second.is_running || !second.is_current;
		wants_second = (needs_two || (first.is_usable && !first.is_current) ||
				(second.is_usable && !first.is_running)) &&
			       (!second.is_usable || second.is_current || !first.is_running);
	}
	assert(wants_first || wants_second);
	js_set_bool(state, "is_replacing_guard",
		    (first.is_usable && !wants_first) || (second.is_usable && !wants_second) ||
			    (is_replacing_guard(p, g.node_id) && !(first.is_usable && second.is_usable)));
	for (unsigned i = 0; i < 2; i++) {
		const struct guard *guard = i ? &second : &first;
		if (!(i ? wants_second : wants_first))
			continue;
		/* A kubelet refuses guards once its node is no longer selected for Oxbow, and would do so in every pass. */
		const bool is_refused = field_is(guard->pod, "status.phase", "Failed") && !n->has_heartbeat;
		if (!guard->pod)
			pod_create(&g, guard->name, false);
		else if (guard->is_usable || is_refused)
			js_set_bool(p->names[KIND_GUARD_POD], guard->name, true);
	}
}
