/* csi_controller.c: volumes validated, expanded, modified and deleted, for whoever provides them to a cluster of Kubernetes. */
#include "control/csi/csi_lost.h"
#include "control/csi/csi_reclaim.h"

CSI_VERB(validate_capabilities)
{
	const Csi__ValidateVolumeCapabilitiesRequest *q = in;
	Csi__ValidateVolumeCapabilitiesResponse *r = out;
	struct csi_class class;
	if (!*q->volume_id || !q->n_volume_capabilities) {
		csi_fail(c, CSI_INVALID, "a volume id and capabilities are required");
		return;
	}
	const struct js *volume = csi_volume(c, q->volume_id);
	const char *objection = NULL;
	for (size_t i = 0; !objection && i < q->n_volume_capabilities; i++)
		if (csi_capability_is_whole(c, q->volume_capabilities[i]))
			objection = csi_capability_objection(c, q->volume_capabilities[i]);
	class = csi_class_of(volume);
	if (!objection && (!q->n_parameters || csi_class_parse(c, q->parameters, q->n_parameters, &class)) &&
	    csi_class_modify(c, q->mutable_parameters, q->n_mutable_parameters, &class)) {
		const char *difference = csi_class_difference(&class, volume);
		objection = difference ? csi_text(c, "the volume differs in: %s", difference) : NULL;
	}
	if (objection) {
		r->message = csi_text(c, "%s", objection);
		return;
	}
	r->confirmed = CSI_NEW(c, validate_volume_capabilities_response__confirmed);
	r->confirmed->n_volume_context = q->n_volume_context;
	r->confirmed->volume_context = q->volume_context;
	r->confirmed->n_volume_capabilities = q->n_volume_capabilities;
	r->confirmed->volume_capabilities = q->volume_capabilities;
	r->confirmed->n_parameters = q->n_parameters;
	r->confirmed->parameters = q->parameters;
	r->confirmed->n_mutable_parameters = q->n_mutable_parameters;
	r->confirmed->mutable_parameters = q->mutable_parameters;
}

/* The daemon refuses to delete a volume that is in use, but not to rename it. */
static void unused_check(struct csi_call *c, const char *volume_id, const struct js *volume)
{
	const struct js *answer =
		csi_ask(c, "GET", csi_text(c, "/v1/attachments?volume=%s", volume_id), NULL);
	bool is_used = csi_number(volume, "open_count") || js_length(js_get(answer, "attachments"));
	/* Asking for the lease displaces a dead holder, and is refused by a live one unless that is this node. */
	if (!is_used && js_length(js_get(js_get(volume, "lease"), "holders"))) {
		const struct js *holder =
			js_at(js_get(csi_lease_reserve(c, volume_id, csi_node_here(c), false), "holders"), 0);
		is_used = *csi_field(holder, "claim") || js_true(js_get(holder, "is_assigned"));
		csi_lease_unreserve(c, volume_id);
	}
	if (is_used)
		csi_fail(c, CSI_PRECONDITION, "volume %s is in use: see 'oxbow volume show %s'", volume_id,
			 csi_field(volume, "name"));
}

/* A volume that has snapshots is renamed, which frees its name and hides it from every call. It is removed with its last snapshot. */
CSI_VERB(delete_volume)
{
	const Csi__DeleteVolumeRequest *q = in;
	(void)out;
	if (!*q->volume_id)
		csi_fail(c, CSI_INVALID, "a volume id is required");
	const char *id = csi_uuid_canonical(c, q->volume_id);
	if (!id) /* it was never here */
		return;
	c->deletes = true;
	const char *target = csi_text(c, "/v1/volumes/%s", id);
	if (csi_lost_take_over(c, id)) {
		csi_discard(c, "DELETE", target, NULL, 204);
		return;
	}
	const struct js *volume = csi_find(c, csi_text(c, "%s?home=true", target));
	if (!volume || csi_is_reserved(volume))
		return;
	if (csi_is_standby(volume) && csi_volume_is_visible(volume))
		return csi_reserve(c, volume);
	bool is_going = strcmp(csi_field(js_get(volume, "mirror"), "state"), "deleting") == 0;
	const struct js *snapshots = is_going ? NULL : csi_snapshots(c, id);
	if (csi_snapshots_of_users(snapshots) == 0) {
		csi_discard(c, "DELETE", target, NULL, 204);
		return;
	}
	const char *protection = js_text(js_get(js_get(volume, "labels"), "deletion/protected"));
	if (protection && strcmp(protection, "false") != 0)
		csi_fail(c, CSI_PRECONDITION,
			 "volume %s is protected from deletion: see 'oxbow volume unprotect %s'", id,
			 csi_field(volume, "name"));
	if (!csi_has_prefix(csi_field(volume, "name"), CSI_DELETED)) {
		struct js *body = js_object();
		js_set_text(body, "name", csi_text(c, CSI_DELETED "%s", id));
		unused_check(c, id, volume);
		csi_ask(c, "PATCH", target, body);
	}
	if (c->code)
		return;
	/* This frees what was written after the latest snapshot, by way of the trash if there is one. If it fails, that space is freed with the last snapshot. */
	struct js *body = js_object();
	js_set_text(body, "snapshot", csi_field(js_at(snapshots, js_length(snapshots) - 1), "name"));
	csi_discard(c, "POST", csi_text(c, "%s/revert", target), body, 200);
	c->code = CSI_OK;
	csi_deleted_collect(c, id); /* the last snapshot may have been deleted meanwhile */
}

CSI_VERB(controller_expand)
{
	const Csi__ControllerExpandVolumeRequest *q = in;
	Csi__ControllerExpandVolumeResponse *r = out;
	const Csi__CapacityRange *range = q->capacity_range;
	if (!*q->volume_id || !range || (!range->required_bytes && !range->limit_bytes)) {
		csi_fail(c, CSI_INVALID, "a volume id and a size are required");
		return;
	}
	if (!csi_range_check(c, range) ||
	    (q->volume_capability && !csi_capability_check(c, q->volume_capability, CSI_INVALID)))
		return;
	uint64_t size_bytes = csi_number(csi_volume(c, q->volume_id), "size_bytes");
	if ((uint64_t)range->required_bytes > size_bytes) {
		struct js *body = js_object();
		size_bytes = csi_size_choose(c, range, size_bytes);
		js_set_u64(body, "size_bytes", size_bytes);
		csi_ask(c, "PATCH", csi_text(c, "/v1/volumes/%s", q->volume_id), body);
	}
	r->capacity_bytes = (int64_t)size_bytes;
	r->node_expansion_required = true;
}

/* Replicas are added and removed in the background, while the volume is in use. */
CSI_VERB(controller_modify)
{
	const Csi__ControllerModifyVolumeRequest *q = in;
	(void)out;
	if (!*q->volume_id)
		csi_fail(c, CSI_INVALID, "a volume id is required");
	const struct js *volume = csi_volume(c, q->volume_id);
	const struct csi_class was = csi_class_of(volume);
	struct csi_class class = was;
	if (!volume || !csi_class_modify(c, q->mutable_parameters, q->n_mutable_parameters, &class))
		return;

	const char *target = csi_text(c, "/v1/volumes/%s", q->volume_id);
	bool needs_other_pools = class.replicas > was.replicas || strcmp(class.spread, was.spread) != 0 ||
				 strcmp(class.tags, was.tags) != 0;
	if (needs_other_pools) {
		/* The daemon would accept a policy that it cannot meet. No size is given, because the present replicas would count twice. */
		const char *primary = js_text(js_get(js_get(volume, "mirror"), "home_id"));
		csi_find(c,
			 csi_text(c, "/v1/placement?%s",
				  csi_class_query(c, &class,
						  strcmp(class.locality, "strict") == 0 ? primary : NULL)));
	}
	if (needs_other_pools || class.replicas != was.replicas || class.is_automatic != was.is_automatic ||
	    class.min_in_sync || *class.quorum || strcmp(class.locality, was.locality) != 0) {
		struct js *body = js_object();
		csi_class_policy(&class, body);
		csi_ask(c, "PATCH", csi_text(c, "%s/wish", target), body);
	}
	csi_class_label(c, &class, volume);
	if (memcmp(class.limits, was.limits, sizeof(class.limits)) != 0) {
		struct js *limits = csi_class_limits(&class);
		csi_ask(c, "PUT", csi_text(c, "%s/limits", target), limits ? limits : js_object());
	}
}
