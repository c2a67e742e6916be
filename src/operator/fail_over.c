/*
 * fail_over.c: lets the pods of a dead node run elsewhere. The node may only be cut off, so the order matters:
 *
 *     1. taint the node, because the scheduler still takes it for ready
 *     2. revoke its leases on the pod's volumes, after which none of its writes is applied (V13)
 *     3. delete the pod without waiting for its kubelet
 *     4. take those volumes off the node's volumesInUse, or Kubernetes would wait six minutes before it detaches them
 *
 * Kubernetes' own out-of-service taint would do 3 and 4 for every pod of the node, also for those whose storage nobody has fenced.
 *
 * A Node that was deleted with volumes in use cannot be changed any more, and Kubernetes would wait those six minutes. So its VolumeAttachments
 * are deleted. The attacher then revokes the leases, and Kubernetes notices within a minute.
 */
#include "operator/operator_impl.h"

#include "base/log.h"

#define TAINT	      GROUP "/unreachable"
#define IN_USE_PREFIX "kubernetes.io/csi/" DRIVER "^"
#define ATTACHMENTS   "/apis/storage.k8s.io/v1/volumeattachments"
/* Kubernetes makes new attachments until it has collected the node's pods. After this time it has detached all by itself. */
#define DETACH_NS (600 * NS_PER_S)

static const char *const why_it_stays[POD_VERDICTS] = {
	[POD_OPTED_OUT] = "it has the annotation oxbow.storage/fail-over=false",
	[POD_NOT_REPLACED] = "no controller would start it on another node",
	[POD_OTHER_STORAGE] = "it also uses storage that Oxbow cannot fence",
	[POD_UNFENCED] = "one of its volumes is attached without an enforced lease",
	[POD_UNAVAILABLE] = "no other node serves all its volumes yet",
	[POD_SHARES_VOLUME] = "it shares a volume with a pod that stays"};

/* Fails if the node has changed since it was read. */
static bool node_patch(struct pass *p, const struct js *node, const char *part, const char *key,
		       struct js *value)
{
	struct js *patch = js_object();
	js_set_text(child_add(patch, "metadata"), "resourceVersion", kube_metadata(node, "resourceVersion"));
	js_set(child_add(patch, part), key, value);
	return kube_write(p->op, "PATCH",
			  pass_text(p, "/api/v1/nodes/%s%s", kube_metadata(node, "name"),
				    strcmp(part, "status") == 0 ? "/status" : ""),
			  patch);
}

static bool taint_set(struct pass *p, const struct js *node, bool is_wanted)
{
	const struct js *old = field(node, "spec.taints");
	struct js *taints = js_array();
	for (size_t i = 0; i < js_length(old); i++)
		if (!field_is(js_at(old, i), "key", TAINT))
			js_push_also(taints, js_at(old, i));
	if (is_wanted == (js_length(taints) < js_length(old))) {
		js_free(taints);
		return true;
	}
	if (is_wanted) {
		struct js *taint = js_object();
		js_set_text(taint, "key", TAINT);
		js_set_text(taint, "effect", "NoSchedule");
		js_push(taints, taint);
	}
	return node_patch(p, node, "spec", "taints", taints);
}

/* It ends with the pod, or exists only on its node. An inline `csi` volume is ephemeral. */
static bool is_node_local(const struct js *volume)
{
	static const char *const sources[] = {"configMap", "secret",   "projected", "downwardAPI",
					      "emptyDir",  "hostPath", "image",	    "csi"};
	for (size_t i = 0; i < ARRAY_COUNT(sources); i++)
		if (js_get(volume, sources[i]))
			return true;
	return false;
}

static struct plan_pod pod_facts(struct pass *p, const struct js *pod)
{
	const struct js *owners = field(pod, "metadata.ownerReferences"),
			*volumes = field(pod, "spec.volumes");
	const char *setting = note_of(pod, "annotations", GROUP "/fail-over");
	struct plan_pod facts = {.is_replaced_if_deleted = *kube_metadata(pod, "deletionTimestamp"),
				 .has_started = !field_is(pod, "status.phase", "Pending"),
				 .opts_out = strcasecmp(setting, "false") == 0,
				 .volumes = mem_zalloc((js_length(volumes) + 1) * sizeof(uint32_t))};
	if (field_is(pod, "status.phase", "Succeeded") || field_is(pod, "status.phase", "Failed"))
		return facts;
	for (size_t i = 0; i < js_length(owners); i++) {
		const struct js *owner = js_at(owners, i);
		facts.is_replaced_if_deleted |= js_true(js_get(owner, "controller")) &&
						!field_is(owner, "kind", "DaemonSet") &&
						!field_is(owner, "kind", "Node");
	}
	for (size_t i = 0; i < js_length(volumes); i++) {
		const struct js *volume = js_at(volumes, i);
		const char *claim = js_get(volume, "ephemeral")
					    ? pass_text(p, "%s-%s", kube_metadata(pod, "name"),
							field_text(volume, "name"))
					    : field_text(volume, "persistentVolumeClaim.claimName");
		uint64_t index;
		if (js_u64(js_get(p->volume_of_claim,
				  pass_text(p, "%s/%s", kube_metadata(pod, "namespace"), claim)),
			   &index))
			facts.volumes[facts.volume_count++] = (uint32_t)index;
		else
			facts.has_other_storage |= !is_node_local(volume);
	}
	return facts;
}

static bool volume_fence(struct pass *p, uint32_t volume, uint32_t node)
{
	return daemon_write(p->op, "DELETE",
			    pass_text(p, "/v1/volumes/%s/lease?node=%s",
				      field_text(js_at(p->volumes, volume), "id"),
				      field_text(js_at(p->nodes, node), "id")),
			    NULL);
}

static void pod_notice(struct pass *p, const struct js *pod, uint32_t node, enum pod_verdict verdict)
{
	const char *node_name = p->facts.nodes[node].name;
	const struct js *about = pod_reference(p, pod);
	struct notice notice = {.subject = kube_metadata(pod, "uid"), .about = about, .is_warning = true};
	if (verdict == POD_MOVES) {
		notice.reason = "OxbowFailOver";
		notice.message = pass_text(p,
					   "Node %s is unreachable. Oxbow fenced it, and deleted the pod so "
					   "that it runs elsewhere.",
					   node_name);
	} else {
		notice.reason = "OxbowNoFailOver";
		notice.cause = why_it_stays[verdict];
		notice.message = pass_text(p, "Node %s is unreachable, but the pod stays: %s.", node_name,
					   notice.cause);
	}
	notice_send(p, &notice);
}

static void pod_move(struct pass *p, const struct js *pod, const struct plan_pod *facts, uint32_t node)
{
	/* Moving many pods takes a while, and the node may come back meanwhile. */
	struct plan_node now = p->facts.nodes[node];
	kubelet_facts(p->op, &now);
	if (now.kubelet_silent_ns < p->facts.fail_over_ns)
		return;
	for (uint32_t i = 0; i < facts->volume_count; i++)
		if (!volume_fence(p, facts->volumes[i], node))
			return;
	if (!kube_delete(p, pass_text(p, "/api/v1/namespaces/%s/pods", kube_metadata(pod, "namespace")), pod))
		return;
	LOG_WARN("operator.pod_failed_over", "fenced an unreachable node, and deleted its pod",
		 F_STR("node_name", now.name), F_STR("namespace", kube_metadata(pod, "namespace")),
		 F_STR("pod", kube_metadata(pod, "name")));
	pod_notice(p, pod, node, POD_MOVES);
}

static void volumes_let_go(struct pass *p, const struct js *kube_node, uint32_t node, const bool *may_detach)
{
	const struct js *in_use = field(kube_node, "status.volumesInUse");
	struct js *kept = js_array();
	for (size_t i = 0; i < js_length(in_use); i++) {
		const char *name = js_text(js_at(in_use, i));
		bool is_ours = name && strncmp(name, IN_USE_PREFIX, strlen(IN_USE_PREFIX)) == 0,
		     is_fenced = false;
		for (uint32_t v = 0; is_ours && v < p->facts.volume_count; v++)
			if (may_detach[v] &&
			    field_is(js_at(p->volumes, v), "id", name + strlen(IN_USE_PREFIX)))
				is_fenced = volume_fence(p, v, node);
		if (!is_fenced)
			js_push_also(kept, js_at(in_use, i));
	}
	if (js_length(kept) < js_length(in_use))
		node_patch(p, kube_node, "status", "volumesInUse", kept);
	else
		js_free(kept);
}

static void node_fail_over(struct pass *p, const struct js *kube_node, uint32_t node)
{
	const char *path = pass_text(p, "/api/v1/pods?fieldSelector=spec.nodeName%%3D%s",
				     kube_metadata(kube_node, "name"));
	const struct js *pods = js_get(pass_keep(p, kube_read_list(p->op, path)), "items");
	if (!pods)
		return;
	uint32_t count = (uint32_t)js_length(pods);
	struct plan_pod *facts = mem_zalloc((count + 1) * sizeof(*facts));
	bool *may_detach = mem_zalloc(p->facts.volume_count + 1), any_moves = false;
	for (uint32_t i = 0; i < count; i++)
		facts[i] = pod_facts(p, js_at(pods, i));
	plan_pods(&p->facts, node, facts, count, may_detach);
	for (uint32_t i = 0; i < count; i++)
		any_moves |= facts[i].verdict == POD_MOVES;

	bool is_tainted = any_moves && taint_set(p, kube_node, true);
	for (uint32_t i = 0; i < count; i++) {
		if (facts[i].verdict == POD_MOVES && is_tainted)
			pod_move(p, js_at(pods, i), &facts[i], node);
		else if (facts[i].verdict != POD_MOVES && facts[i].verdict != POD_IGNORED)
			pod_notice(p, js_at(pods, i), node, facts[i].verdict);
		/* Until the next pass has seen the pod gone. */
		for (uint32_t k = 0; k < facts[i].volume_count; k++)
			may_detach[facts[i].volumes[k]] = false;
		free(facts[i].volumes);
	}
	volumes_let_go(p, kube_node, node, may_detach);
	p->op->has_news |= any_moves;
	free(may_detach);
	free(facts);
}

static void attachments_delete(struct pass *p, const struct js *all, const char *node_name)
{
	for (size_t i = 0; i < js_length(all); i++) {
		const struct js *attachment = js_at(all, i);
		if (!field_is(attachment, "spec.attacher", DRIVER) ||
		    !field_is(attachment, "spec.nodeName", node_name) ||
		    *kube_metadata(attachment, "deletionTimestamp"))
			continue;
		if (kube_delete(p, ATTACHMENTS, attachment))
			LOG_INFO("operator.volume_detached",
				 "detaching a volume from a node that was deleted",
				 F_STR("node_name", node_name),
				 F_STR("pv", field_text(attachment, "spec.source.persistentVolumeName")));
	}
}

void pods_fail_over(struct pass *p)
{
	const struct js *attachments = NULL; /* listed once, if a node needs them */
	for (uint32_t i = 0; i < p->facts.node_count; i++) {
		const struct js *kube_node = js_get(p->kube[KIND_NODE], p->facts.nodes[i].name);
		if (p->plans[i].is_abandoned && p->facts.nodes[i].gone_ns < DETACH_NS) {
			if (!attachments)
				attachments =
					js_get(pass_keep(p, kube_read_list(p->op, ATTACHMENTS)), "items");
			attachments_delete(p, attachments, p->facts.nodes[i].name);
		}
		if (p->plans[i].is_dead)
			node_fail_over(p, kube_node, i);
		else if (kube_node && p->plans[i].is_alive && !p->plans[i].is_gone)
			taint_set(p, kube_node, false);
	}
}
