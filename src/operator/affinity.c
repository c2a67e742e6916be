/*
 * affinity.c: keeps a claim's pods on the nodes that run Oxbow, by giving its PersistentVolume a node affinity for the label that each such node has.
 *
 * The driver cannot do that. CSI's topologies name values, so it would take a second, constant key. But an affinity can never change, and a node
 * that joined after a rollback would lack that key. Every release of the chart gives its nodes the present one, and an affinity that is not set yet
 * may be added, so volumes that exist get it too.
 */
#include "operator/operator_impl.h"

#define NODE_LABEL "topology." DRIVER "/node" /* the kubelet's, once the driver has registered */
#define POOL_LABEL                                                                                           \
	GROUP "/storage-node" /* a person's, which tells an autoscaler that a new node will run Oxbow */
#define NEW_PVS_MAX 1024u     /* more are left to a pass */

static bool lacks_affinity(const struct js *pv)
{
	return field_is(pv, "spec.csi.driver", DRIVER) && !field(pv, "spec.nodeAffinity") &&
	       !*kube_metadata(pv, "deletionTimestamp");
}

static struct js *patch_for(const struct js *pv)
{
	/* Either will do. Karpenter reads only the first. */
	static const char affinity[] =
		"{\"required\": {\"nodeSelectorTerms\": ["
		"{\"matchExpressions\": [{\"key\": \"" POOL_LABEL "\", \"operator\": \"Exists\"}]},"
		"{\"matchExpressions\": [{\"key\": \"" NODE_LABEL "\", \"operator\": \"Exists\"}]}]}}";
	struct js *patch = js_object();
	js_set_text(child_add(patch, "metadata"), "uid", kube_metadata(pv, "uid"));
	js_set(child_add(patch, "spec"), "nodeAffinity", js_load(affinity, strlen(affinity)));
	return patch;
}

/* Not if a driver runs without --topology. Nor if Karpenter could not tell that its nodes will have the label: it would start none for these pods. */
static bool nodes_allow_it(struct pass *p)
{
	const struct js *nodes = pass_keep(p, values_of(p->kube[KIND_NODE]));
	bool any_has_label = false;
	for (size_t i = 0; i < js_length(nodes); i++) {
		const struct js *node = js_at(nodes, i), *labels = field(node, "metadata.labels");
		const bool has_label = js_get(labels, NODE_LABEL);
		if (has_label ? js_get(labels, "karpenter.sh/nodepool") && !js_get(labels, POOL_LABEL)
			      : strstr(note_of(node, "annotations", "csi.volume.kubernetes.io/nodeid"),
				       "\"" DRIVER "\"") != NULL)
			return false;
		any_has_label |= has_label;
	}
	return any_has_label;
}

void affinities_set(struct pass *p)
{
	const struct js *pvs = pass_keep(p, values_of(p->kube[KIND_PV]));
	p->op->sets_affinity = nodes_allow_it(p);
	for (size_t i = 0; p->op->sets_affinity && i < js_length(pvs); i++) {
		const struct js *pv = js_at(pvs, i);
		if (lacks_affinity(pv) && pass_has_time(p))
			kube_write(
				p->op, "PATCH",
				pass_text(p, "%s/%s", p->op->caches[KIND_PV].path, kube_metadata(pv, "name")),
				patch_for(pv));
	}
}

void affinity_pv_added(struct kube_operator *op, struct js *pv)
{
	if (!op->sets_affinity || !lacks_affinity(pv) || js_length(op->new_pvs) >= NEW_PVS_MAX)
		return;
	if (!op->new_pvs)
		op->new_pvs = js_array();
	js_push_also(op->new_pvs, pv);
}

/* What fails here, the next pass repeats and logs. */
void affinity_main(void *arg)
{
	struct kube_operator *op = arg;
	while (!op->is_stopping) {
		struct js *pvs = op->new_pvs;
		op->new_pvs = NULL;
		if (!pvs)
			(void)waitq_wait_until(&op->wake, rt_now_exact_ns(op->rt) + TICK_NS);
		for (size_t i = 0; i < js_length(pvs) && leader_is_here(op); i++) {
			char *path = mem_printf("%s/%s", op->caches[KIND_PV].path,
						kube_metadata(js_at(pvs, i), "name"));
			struct js *patch = patch_for(js_at(pvs, i));
			const struct kube_request request = {.method = "PATCH",
							     .path = path,
							     .body = patch,
							     .content_type = KUBE_MERGE_PATCH};
			struct kube_reply reply = {0};
			(void)!kube_call(op->kube, &request, &reply);
			js_free(reply.body);
			js_free(patch);
			free(path);
		}
		js_free(pvs);
	}
}
