/*
 * marks.c: what the tools that manage machines say about a node, through its taints, labels and annotations.
 *
 *     Karpenter            taints it, and does not cordon it
 *     cluster autoscaler   taints a candidate softly, and ten minutes later for good
 *     EKS                  cordons and labels all old nodes of a group; formerly it tainted them. It then drains them one by one
 *     Cluster API          taints all old nodes of a rollout softly, and cordons each when its turn comes
 *     kured                cordons it, and with --annotate-nodes says that this is a reboot
 */
#include "operator/operator_impl.h"

#define EKS_GROUP     "eks.amazonaws.com/nodegroup"
#define CAPI_OUTDATED "node.cluster.x-k8s.io/outdated-revision"

/* These return the value, or NULL. Keys contain dots, so they are no paths for field(). */
static const char *label(const struct js *node, const char *key)
{
	return js_text(js_get(field(node, "metadata.labels"), key));
}

static const char *annotation(const struct js *node, const char *key)
{
	return js_text(js_get(field(node, "metadata.annotations"), key));
}

static const char *taint(const struct js *node, const char *key)
{
	const struct js *taints = field(node, "spec.taints");
	for (size_t i = 0; i < js_length(taints); i++)
		if (field_is(js_at(taints, i), "key", key))
			return field_text(js_at(taints, i), "value");
	return NULL;
}

/* `marker` is KEY or KEY=VALUE. The value may be in any case, since templates write "True". */
static bool has_marker(const struct js *node, const char *marker)
{
	const char *wanted = strchr(marker, '=');
	char *key = mem_printf("%.*s", (int)strcspn(marker, "="), marker);
	const char *const values[] = {taint(node, key), label(node, key), annotation(node, key)};
	free(key);
	for (size_t i = 0; i < ARRAY_COUNT(values); i++)
		if (values[i] && (!wanted || strcasecmp(values[i], wanted + 1) == 0))
			return true;
	return false;
}

static const char *sign_find(const struct operator_options *options, const struct js *node,
			     enum plan_mark *mark)
{
	static const char *const markers[] = {GROUP "/replace=true", "karpenter.sh/disrupted",
					      "karpenter.sh/disruption=disrupting",
					      "ToBeDeletedByClusterAutoscaler"};
	const bool is_cordoned = js_true(field(node, "spec.unschedulable"));
	const bool is_drained = is_cordoned && !annotation(node, "weave.works/kured-reboot-in-progress");
	*mark = PLAN_REPLACE;
	for (size_t i = 0; i < ARRAY_COUNT(markers); i++)
		if (has_marker(node, markers[i]))
			return markers[i];
	for (uint32_t i = 0; i < options->marker_count; i++)
		if (has_marker(node, options->markers[i]))
			return options->markers[i];
	if (*kube_metadata(node, "deletionTimestamp"))
		return "its Node is being deleted";
	if (is_drained && taint(node, CAPI_OUTDATED))
		return CAPI_OUTDATED;

	*mark = PLAN_REPLACE_LATER;
	const char *eks_taint = taint(node, EKS_GROUP);
	if ((eks_taint && strcmp(eks_taint, "unschedulable") == 0) ||
	    (is_drained && label(node, EKS_GROUP) &&
	     label(node, "node.kubernetes.io/exclude-from-external-load-balancers")))
		return "an update of its EKS node group";

	*mark = is_drained && options->replaces_cordoned ? PLAN_REPLACE : PLAN_UNMARKED;
	return *mark == PLAN_REPLACE ? "it is cordoned" : NULL;
}

const char *mark_find(const struct operator_options *options, const struct js *node, enum plan_mark *mark)
{
	const char *sign = sign_find(options, node, mark);
	if (has_marker(node, GROUP "/replace=false"))
		*mark = PLAN_UNMARKED;
	return sign;
}

bool mark_is_outdated(const struct js *node)
{
	return taint(node, CAPI_OUTDATED) || taint(node, "DeletionCandidateOfClusterAutoscaler");
}

bool mark_needs_two_guards(const struct js *node)
{
	return label(node, "karpenter.sh/nodepool") || label(node, EKS_GROUP);
}
