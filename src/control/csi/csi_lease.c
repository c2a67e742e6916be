/*
 * csi_lease.c: which node may use a volume. The volume's lease decides, and whoever serves the volume enforces it.
 *
 *     ControllerPublishVolume     assigns the lease to a node, until ControllerUnpublishVolume revokes it
 *     NodeStageVolume             reserves it for this node, which changes nothing if it is assigned here; attaching then makes it this host's
 */
#include "control/csi/csi_request.h"

#include "base/log.h"

const struct js *csi_node_here(struct csi_call *c)
{
	const struct js *nodes = js_get(csi_ask(c, "GET", "/v1/nodes", NULL), "nodes");
	for (size_t i = 0; i < js_length(nodes); i++)
		if (js_true(js_get(js_at(nodes, i), "is_this")))
			return js_at(nodes, i);
	csi_fail(c, CSI_UNAVAILABLE, "oxbowd has not determined its node identity yet");
	return NULL;
}

bool csi_leases_exist(const struct js *volume)
{
	return js_is_object(js_get(volume, "lease"));
}

static const struct js *lease_take(struct csi_call *c, const char *volume_id, const char *node, bool assign)
{
	if (c->code)
		return NULL;
	struct js *body = js_object();
	js_set_text(body, "node", node);
	js_set_bool(body, "assign", assign);
	const struct js *lease = csi_ask(c, "POST", csi_text(c, "/v1/volumes/%s/lease", volume_id), body);
	if (c->code == CSI_PRECONDITION) {
		const struct csi_failure refusal = csi_cleanup_begin(c);
		csi_fail(c, refusal.code, "volume %s is in use elsewhere: %s", volume_id, refusal.message);
	}
	const char *warning = js_text(js_at(js_get(lease, "warnings"), 0));
	if (warning)
		LOG_WARN("csi.unfenced", warning, F_STR("of", volume_id));
	return lease;
}

const struct js *csi_lease_reserve(struct csi_call *c, const char *volume_id)
{
	return lease_take(c, volume_id, csi_field(csi_node_here(c), "id"), false);
}

void csi_lease_unreserve(struct csi_call *c, const char *volume_id)
{
	struct js *body = js_object();
	js_set_text(body, "node", csi_field(csi_node_here(c), "id"));
	csi_ask_or(c, "POST", csi_text(c, "/v1/volumes/%s/lease/release", volume_id), body, 404);
}

CSI_VERB(controller_publish)
{
	const Csi__ControllerPublishVolumeRequest *q = in;
	(void)out;
	if (!*q->volume_id || !*q->node_id)
		csi_fail(c, CSI_INVALID, "a volume id and a node id are required");
	if (q->readonly)
		csi_fail(c, CSI_INVALID,
			 "read-only is set in NodePublishVolume, not in ControllerPublishVolume");
	csi_capability_check(c, q->volume_capability, CSI_INVALID);
	const struct js *volume = csi_volume(c, q->volume_id);
	if (volume && !csi_leases_exist(volume))
		csi_fail(c, CSI_UNAVAILABLE, "this node's oxbowd is 0.1.0, which has no leases: restart it");
	lease_take(c, q->volume_id, q->node_id, true);
}

/* The node is cut off even if it still has the volume mounted: Kubernetes asks for this when it has given the node up. */
CSI_VERB(controller_unpublish)
{
	const Csi__ControllerUnpublishVolumeRequest *q = in;
	(void)out;
	if (!*q->volume_id)
		csi_fail(c, CSI_INVALID, "a volume id is required");
	const char *id = csi_uuid_canonical(c, q->volume_id);
	const struct js *volume = id ? csi_find(c, csi_text(c, "/v1/volumes/%s", id)) : NULL;
	if (!volume)
		return;
	if (!csi_leases_exist(volume))
		csi_fail(c, CSI_UNAVAILABLE, "this node's oxbowd is 0.1.0, which has no leases: restart it");
	const char *query = *q->node_id ? csi_text(c, "?node=%s", csi_escape(c, q->node_id)) : "";
	csi_ask_or(c, "DELETE", csi_text(c, "/v1/volumes/%s/lease%s", id, query), NULL, 404);
}
