/*
 * restart.c: deletes the pods whose file system has stopped after an I/O error, once the volume takes writes again. Restarting a container would
 * not help, because it gets its pod's old mount.
 *
 * The driver names the pods by UID, so their replacements are never deleted, however old its report is.
 */
#include "operator/operator_impl.h"

#include "base/log.h"

/* The chart's admission policy lets the operator delete no others. */
static bool has_controller(const struct js *pod)
{
	const struct js *owners = field(pod, "metadata.ownerReferences");
	for (size_t i = 0; i < js_length(owners); i++)
		if (js_true(js_get(js_at(owners, i), "controller")) &&
		    !field_is(js_at(owners, i), "kind", "DaemonSet") &&
		    !field_is(js_at(owners, i), "kind", "Node"))
			return true;
	return false;
}

/* NULL: it is to be deleted now. */
static const char *why_it_stays(const struct pass *p, const struct js *pod, uint32_t volume)
{
	if (strcasecmp(note_of(pod, "annotations", GROUP "/fail-over"), "false") == 0)
		return "Delete the pod yourself: it has the annotation oxbow.storage/fail-over=false";
	if (!has_controller(pod))
		return "Delete the pod yourself: it has no controller, or belongs to a DaemonSet";
	if (!js_true(field(js_at(p->volumes, volume), "broken_mount.has_space")))
		return "Oxbow restarts the pod once the volume's pools have free space";
	return p->facts.volumes[volume].is_served ? NULL
						  : "Oxbow restarts the pod once the volume is available";
}

static void pod_restart(struct pass *p, const struct js *pod, uint32_t volume)
{
	if (*kube_metadata(pod, "deletionTimestamp") || field_is(pod, "status.phase", "Succeeded") ||
	    field_is(pod, "status.phase", "Failed"))
		return;
	const char *stays = why_it_stays(p, pod, volume), *uid = kube_metadata(pod, "uid");
	const char *space = kube_metadata(pod, "namespace"), *name = kube_metadata(pod, "name");
	if (!stays) {
		/* With its grace period: its node is alive, and its other volumes work. */
		struct js *options = js_object();
		js_set_text(child_add(options, "preconditions"), "uid", uid);
		if (!kube_write(p->op, "DELETE", pass_text(p, "/api/v1/namespaces/%s/pods/%s", space, name),
				options))
			return;
		LOG_WARN("operator.pod_restarted",
			 "deleted a pod whose file system had stopped after an I/O error",
			 F_STR("namespace", space), F_STR("pod", name));
	}
	const char *message = pass_text(p, "The file system of %s has stopped after an I/O error. %s.",
					volume_label(p, volume),
					stays ? stays : "Oxbow deleted the pod, so that it is mounted again");
	notice_send(p, &(struct notice){.subject = pass_text(p, "%s/%s", uid, volume_label(p, volume)),
					.about = pod_reference(p, pod),
					.is_warning = true,
					.reason = stays ? "OxbowFileSystemBroken" : "OxbowRestart",
					.cause = stays,
					.message = message});
}

void pods_restart(struct pass *p)
{
	if (!p->facts.fail_over_ns) /* the operator then has no right to touch pods */
		return;
	struct js *lists = pass_keep(p, js_object()); /* of pods, by node */
	for (uint32_t v = 0; v < p->facts.volume_count; v++) {
		const struct js *uids = field(js_at(p->volumes, v), "broken_mount.pods");
		const char *node = field_text(js_at(p->volumes, v), "broken_mount.node");
		if (!js_length(uids) || !js_get(p->kube[KIND_NODE], node))
			continue;
		if (!js_get(lists, node)) {
			struct js *list = kube_read_list(
				p->op, pass_text(p, "/api/v1/pods?fieldSelector=spec.nodeName%%3D%s", node));
			if (!list)
				return;
			js_set(lists, node, list);
		}
		const struct js *pods = js_get(js_get(lists, node), "items");
		for (size_t i = 0; i < js_length(pods); i++) {
			bool is_named = false;
			for (size_t k = 0; k < js_length(uids); k++)
				is_named |= js_equal(js_at(uids, k), field(js_at(pods, i), "metadata.uid"));
			if (is_named)
				pod_restart(p, js_at(pods, i), v);
		}
	}
}
