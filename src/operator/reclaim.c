/*
 * reclaim.c: gives a volume that has outlived its PersistentVolume to a new claim of the same namespace and name.
 *
 * The driver cannot see Kubernetes, and the operator cannot make a PersistentVolume as the provisioner would. So they take turns:
 *
 *     the driver      labels the claim's volume with the name in its request (CSI_WANTED_LABEL), and lets the claim wait
 *     the operator    reserves it (CSI_RESERVED_LABEL) if that claim is pending and no PersistentVolume names the volume
 *     the operator    checks both again in a later pass, and gives the volume that name
 *     the driver      finds a volume of that name and claim, and hands it out
 *
 * Each step is one change, and is found again after a crash. The second look is for a volume that was being deleted, or handed to an earlier
 * claim, during the first. `kubectl oxbow reclaim` starts by reserving a volume, which may then have the claim only as its former one.
 */
#include "operator/operator_impl.h"

#include "base/text.h"
#include "control/csi_names.h"

#define UID_LEN 36u

static const char *label_of(const struct js *volume, const char *key)
{
	const char *value = js_text(js_get(js_get(volume, "labels"), key));
	return value ? value : "";
}

bool volume_is_marked(const struct js *volume, const char *label)
{
	return field_is(volume, "id", label_of(volume, label));
}

/* NULL removes it. */
static void label_set(struct pass *p, const struct js *volume, const char *key, const char *value)
{
	struct js *body = js_object();
	js_set_text(child_add(body, "labels"), key, value);
	daemon_write(p->op, "PATCH", pass_text(p, "/v1/volumes/%s/labels", field_text(volume, "id")), body);
}

/* The provisioner's name for a volume ends with its claim's uid. */
static bool is_awaited(struct pass *p, const struct js *volume, const char *name)
{
	const struct js *claim =
		strlen(name) < UID_LEN ? NULL : js_get(p->kube[KIND_CLAIM], name + strlen(name) - UID_LEN);
	return js_is_object(claim) && !*field_text(claim, "spec.volumeName") &&
	       !*kube_metadata(claim, "deletionTimestamp") &&
	       field_is(volume, "claim",
			pass_text(p, "%s/%s", kube_metadata(claim, "namespace"),
				  kube_metadata(claim, "name")));
}

const struct js *pv_naming(const struct js *pvs, const struct js *volume)
{
	for (size_t i = 0; i < js_length(pvs); i++) {
		const struct js *pv = js_at(pvs, i);
		if (field_is(pv, "spec.csi.driver", DRIVER) &&
		    strcasecmp(field_text(pv, "spec.csi.volumeHandle"), field_text(volume, "id")) == 0)
			return pv;
	}
	return NULL;
}

/* Another reserved volume keeps the claim, or the two would take it from each other in every pass. */
static bool claim_is_free(const struct pass *p, const char *claim)
{
	for (size_t i = 0; i < js_length(p->volumes); i++)
		if (field_is(js_at(p->volumes, i), "claim", claim) &&
		    volume_is_marked(js_at(p->volumes, i), CSI_RESERVED_LABEL))
			return false;
	return !js_get(p->volume_of_claim, claim);
}

void volumes_reclaim(struct pass *p)
{
	const struct js *cached = pass_keep(p, values_of(p->kube[KIND_PV])), *current = NULL;
	for (size_t i = 0; i < js_length(p->volumes) && pass_has_time(p); i++) {
		const struct js *volume = js_at(p->volumes, i);
		const char *id = field_text(volume, "id"), *name = label_of(volume, CSI_WANTED_LABEL);
		const char *former_claim = field_text(volume, "former_claim");
		const bool is_reserved = volume_is_marked(volume, CSI_RESERVED_LABEL);
		if (field_is(volume, "mirror.state", "deleting") ||
		    text_has_prefix_any_case(field_text(volume, "name"), CSI_DELETED))
			continue;
		if (is_reserved && *former_claim && claim_is_free(p, former_claim)) {
			struct js *body = js_object();
			js_set_text(body, "claim", former_claim);
			daemon_write(p->op, "PUT", pass_text(p, "/v1/volumes/%s/claim", id), body);
		}
		if (!*name)
			continue;
		if (field_is(volume, "name", name) || !is_awaited(p, volume, name)) {
			label_set(p, volume, CSI_WANTED_LABEL, NULL);
			continue;
		}
		if (pv_naming(cached, volume))
			continue;
		/* The cache may be behind, and no write here can compare a resourceVersion. */
		if (!current)
			current = pass_keep(p, kube_read_list(p->op, "/api/v1/persistentvolumes"));
		if (!current)
			return;
		p->op->has_news = true;
		if (pv_naming(js_get(current, "items"), volume))
			continue;
		if (is_reserved) {
			struct js *body = js_object();
			js_set_text(body, "name", name);
			daemon_write(p->op, "PATCH", pass_text(p, "/v1/volumes/%s", id), body);
		} else {
			label_set(p, volume, CSI_RESERVED_LABEL, id);
		}
	}
}
