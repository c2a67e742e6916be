/*
 * csi_lease.c: which node may use a volume. The volume's lease decides, and whoever serves the volume enforces it.
 *
 *     ControllerPublishVolume     assigns the lease to a node, until ControllerUnpublishVolume revokes it
 *     NodeStageVolume             reserves it for this node, which changes nothing if it is assigned here; attaching then makes it this host's
 *
 * ReadOnlyMany and ReadWriteMany block volumes take shared leases, one for each node, so each node can be cut off alone. A ReadWriteMany file
 * system is published by listing the node as its client, and its lease goes to whichever client serves it (csi_share.h).
 */
#include "control/csi/csi_lost.h"
#include "control/csi/csi_reclaim.h"
#include "control/csi/csi_share.h"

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

/* Takes the body, which has the other members of the request. */
static const struct js *lease_take(struct csi_call *c, const char *volume_id, const char *node,
				   bool is_shared, struct js *body)
{
	if (c->code) {
		js_free(body);
		return NULL;
	}
	js_set_text(body, "node", node);
	js_set_bool(body, "shared", is_shared);
	const struct js *lease = csi_ask(c, "POST", csi_text(c, "/v1/volumes/%s/lease", volume_id), body);
	if (c->code == CSI_PRECONDITION) {
		const struct csi_failure refusal = csi_cleanup_begin(c);
		csi_fail(c, refusal.code, "volume %s is in use elsewhere: %s", volume_id, refusal.message);
	}
	return lease;
}

const struct js *csi_lease_reserve(struct csi_call *c, const char *volume_id, const struct js *node,
				   bool is_shared)
{
	return lease_take(c, volume_id, csi_field(node, "id"), is_shared, js_object());
}

void csi_lease_unreserve(struct csi_call *c, const char *volume_id)
{
	struct js *body = js_object();
	js_set_text(body, "node", csi_field(csi_node_here(c), "id"));
	csi_ask_or(c, "POST", csi_text(c, "/v1/volumes/%s/lease/release", volume_id), body, 404);
}

/* The holder that ControllerPublishVolume made for this node, or NULL. */
static const struct js *assignment_of(const struct js *volume, const char *node)
{
	const struct js *holders = js_get(js_get(volume, "lease"), "holders");
	for (size_t i = 0; i < js_length(holders); i++)
		if (js_true(js_get(js_at(holders, i), "is_assigned")) &&
		    strcmp(csi_field(js_at(holders, i), "node"), node) == 0)
			return js_at(holders, i);
	return NULL;
}

static bool is_published(const struct js *volume, const char *node)
{
	return js_has_text(js_get(js_get(volume, "lease"), "shared_with"), node) ||
	       assignment_of(volume, node);
}

/* The scheduler keeps to the limit by itself, so calls that pass this check at the same time are no concern. */
static void volume_count_check(struct csi_call *c, const char *node)
{
	const struct js *volumes = js_get(csi_ask(c, "GET", "/v1/volumes", NULL), "volumes");
	uint32_t count = 0;
	for (size_t i = 0; i < js_length(volumes); i++)
		count += is_published(js_at(volumes, i), node);
	if (count >= csi_settings.max_volumes)
		csi_fail(c, CSI_NO_ROOM, "node %s already has %u volumes, which is the limit (--max-volumes)",
			 node, count);
}

/* The daemon advises 'oxbow lease revoke'. But while the holder has a VolumeAttachment, the attacher publishes to it again within a minute. */
static void assigned_hint_replace(struct csi_call *c, const struct js *volume)
{
	const struct js *holder = js_at(js_get(js_get(volume, "lease"), "holders"), 0);
	if (c->code != CSI_PRECONDITION || !js_true(js_get(holder, "is_assigned")))
		return;
	c->code = CSI_OK;
	csi_fail(c, CSI_PRECONDITION,
		 "volume %s is in use elsewhere: it is attached to node %s; delete its pod there, and then "
		 "its "
		 "VolumeAttachment if that stays",
		 csi_field(volume, "id"), csi_field(holder, "node"));
}

CSI_VERB(controller_publish)
{
	const Csi__ControllerPublishVolumeRequest *q = in;
	Csi__ControllerPublishVolumeResponse *r = out;
	if (!*q->volume_id || !*q->node_id)
		csi_fail(c, CSI_INVALID, "a volume id and a node id are required");
	csi_capability_check(c, q->volume_capability, CSI_INVALID);
	const struct js *volume = csi_volume(c, q->volume_id);
	csi_standby_refuse(c, volume);
	if (csi_is_reserved(volume))
		volume = csi_reservation_end(c, volume);
	if (!volume || csi_is_standby(volume))
		return;

	bool is_shared = csi_is_shared(q->volume_capability);
	bool was_shared = strcmp(csi_field(js_get(volume, "lease"), "mode"), "shared") == 0;
	const struct js *assignment = assignment_of(volume, q->node_id);
	bool is_share = csi_is_share(q->volume_capability);
	if (assignment ? is_share || was_shared != is_shared ||
				 js_true(js_get(assignment, "is_read_only")) != !!q->readonly
		       : !is_share && is_published(volume, q->node_id))
		csi_fail(c, CSI_EXISTS,
			 "volume %s is already published to node %s with a different access mode or "
			 "read-only flag",
			 q->volume_id, q->node_id);
	if (!is_published(volume, q->node_id) && csi_settings.max_volumes)
		volume_count_check(c, q->node_id);

	if (q->readonly) {
		r->n_publish_context = 1;
		r->publish_context = csi_pair_list(c, CSI_READ_ONLY_KEY, "true");
	}
	if (is_share) {
		csi_share_admit(c, q->volume_id, q->node_id);
		return;
	}
	struct js *body = js_object();
	js_set_bool(body, "assign", true);
	if (q->readonly)
		js_set_bool(body, "read_only", true);
	lease_take(c, q->volume_id, q->node_id, is_shared, body);
	assigned_hint_replace(c, volume);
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
	csi_lost_take_over(c, id);
	const char *query = *q->node_id ? csi_text(c, "?node=%s", csi_escape(c, q->node_id)) : "";
	csi_ask_or(c, "DELETE", csi_text(c, "/v1/volumes/%s/lease%s", id, query), NULL, 404);
	csi_admission_end(c, id, q->node_id);
}
