/* csi_reclaim.c: see csi_reclaim.h. */
#include "control/csi/csi_reclaim.h"

/* NULL removes it. */
static void label_set(struct csi_call *c, const struct js *volume, const char *key, const char *value)
{
	struct js *body = js_object(), *labels = js_object();
	js_set_text(labels, key, value);
	js_set(body, "labels", labels);
	csi_ask(c, "PATCH", csi_text(c, "/v1/volumes/%s/labels", csi_field(volume, "id")), body);
}

bool csi_is_reserved(const struct js *volume)
{
	const char *value = csi_field(js_get(volume, "labels"), CSI_RESERVED_LABEL);
	return *value && strcmp(value, csi_field(volume, "id")) == 0 && csi_volume_is_visible(volume);
}

void csi_reserve(struct csi_call *c, const struct js *volume)
{
	/* The other site may have made the claim again, with another volume. */
	if (js_true(js_get(js_get(js_get(volume, "restore"), "standby"), "is_source_gone"))) {
		struct js *body = js_object();
		js_set_text(body, "claim", "");
		csi_ask(c, "PUT", csi_text(c, "/v1/volumes/%s/claim", csi_field(volume, "id")), body);
	}
	label_set(c, volume, CSI_RESERVED_LABEL, csi_field(volume, "id"));
}

bool csi_is_standby(const struct js *volume)
{
	return js_is_object(js_get(js_get(volume, "restore"), "standby"));
}

void csi_standby_refuse(struct csi_call *c, const struct js *volume)
{
	if (!csi_is_standby(volume))
		return;
	const struct js *standby = js_get(js_get(volume, "restore"), "standby");
	const char *claim = csi_field(volume, "claim"), *active = csi_field(standby, "active_cluster");
	const char *name = *claim ? claim : csi_field(volume, "name");
	const char *site = js_true(js_get(standby, "is_handed_over"))
				   ? csi_text(c, ", which cluster %s has handed over", active)
			   : *active ? csi_text(c, ", and cluster %s is active", active)
				     : "";
	if (*claim && !csi_is_reserved(volume) && js_true(js_get(standby, "is_source_gone")))
		csi_fail(c, CSI_PRECONDITION,
			 "claim %s is bound to a standby whose source the other site has deleted: to get the "
			 "claim's "
			 "present volume, delete the claim and create it again",
			 claim);
	csi_fail(c, CSI_PRECONDITION,
		 "%s %s is a standby here%s: to use it at this site, run 'oxbow volume promote %s', or "
		 "'oxbow volume promote --all'",
		 *claim ? "the volume of claim" : "volume", name, site, name);
}

void csi_reclaim_ask(struct csi_call *c, const char *claim, const char *name, const struct csi_class *class)
{
	/* First, so that a volume that is recovered in between is not missed. */
	csi_find(c, csi_text(c, "/v1/claim-recovery?claim=%s", csi_escape(c, claim)));
	if (c->code)
		return;
	/* The name may also be that of a local volume in another node's pool, which is no error of this claim. */
	const struct js *volume = csi_find(c, csi_text(c, "/v1/volumes/%s", csi_escape(c, claim)));
	if (c->code != CSI_UNAVAILABLE)
		c->code = CSI_OK;
	if (strcmp(csi_field(volume, "claim"), claim) != 0 || !csi_volume_is_visible(volume))
		return;
	csi_standby_refuse(c, volume);
	if (c->code)
		return;

	const char *previous = csi_field(volume, "name");
	const char *difference = csi_class_encryption_difference(class, volume);
	if (difference)
		csi_fail(c, CSI_PRECONDITION,
			 "claim %s cannot have its previous volume, %s, which differs from the StorageClass "
			 "in %s",
			 claim, previous, difference);
	const struct js *restore = js_get(volume, "restore");
	if (strcmp(csi_field(restore, "kind"), "restore") == 0)
		csi_fail(c, CSI_PRECONDITION,
			 "claim %s waits for its previous volume, %s, which is being restored: see 'oxbow "
			 "volume why %s'",
			 claim, previous, previous);
	if (strcmp(csi_field(js_get(volume, "labels"), CSI_WANTED_LABEL), name) != 0)
		label_set(c, volume, CSI_WANTED_LABEL, name);
	csi_fail(c, CSI_PRECONDITION,
		 "claim %s waits for its previous volume, %s, and gets it in a few seconds unless a "
		 "PersistentVolume still names that volume (to start empty instead, list the claim in "
		 "restore.except)",
		 claim, previous);
}

const struct js *csi_reclaim_finish(struct csi_call *c, const struct js *volume,
				    const Csi__CapacityRange *range)
{
	const uint64_t size_bytes = csi_size_choose(c, range, csi_number(volume, "size_bytes"));
	if (size_bytes <= csi_number(volume, "size_bytes"))
		return volume;
	struct js *body = js_object();
	js_set_u64(body, "size_bytes", size_bytes);
	return csi_ask(c, "PATCH", csi_text(c, "/v1/volumes/%s", csi_field(volume, "id")), body);
}

static void node_cut_off(struct csi_call *c, const char *volume_id, const char *node)
{
	if (node && *node)
		csi_ask_or(c, "DELETE",
			   csi_text(c, "/v1/volumes/%s/lease?node=%s", volume_id, csi_escape(c, node)), NULL,
			   404);
}

/* The VolumeAttachments of the earlier Kubernetes are gone, so nothing else would end their leases. A host that attached the volume by itself
 * keeps it. The label goes last and before any new lease, so a repeat cuts off no pod of this Kubernetes. */
const struct js *csi_reservation_end(struct csi_call *c, const struct js *volume)
{
	const char *id = csi_field(volume, "id");
	volume = csi_ask(c, "GET", csi_text(c, "/v1/volumes/%s?home=true", id), NULL);
	if (!csi_is_reserved(volume))
		return volume;
	const struct js *lease = csi_ask(c, "GET", csi_text(c, "/v1/volumes/%s/lease", id), NULL);
	const struct js *holders = js_get(lease, "holders"), *clients = js_get(lease, "shared_with");
	for (size_t i = 0; i < js_length(clients); i++)
		node_cut_off(c, id, js_text(js_at(clients, i)));
	for (size_t i = 0; i < js_length(holders); i++)
		if (js_true(js_get(js_at(holders, i), "is_assigned")))
			node_cut_off(c, id, csi_field(js_at(holders, i), "node_id"));
	csi_admission_end(c, id, "");
	label_set(c, volume, CSI_RESERVED_LABEL, NULL);
	return csi_volume(c, id);
}
