/*
 * profiles.c: fills in the StorageProfile that KubeVirt's CDI creates for each of Oxbow's StorageClasses. CDI knows drivers by a table that lacks
 * Oxbow, so it leaves them empty, and a DataVolume would have to name its modes.
 */
#include "operator/operator_impl.h"

#define PROFILES "/apis/cdi.kubevirt.io/v1beta1/storageprofiles"
#define EVERY_NS (15 * NS_PER_S)

static void profile_fill(struct pass *p, const struct js *profile)
{
	/* CDI takes the first that fits. Live migration needs ReadWriteMany, and a block device needs no NFS server. */
	static const char sets[] = "[{\"volumeMode\": \"Block\", \"accessModes\": [\"ReadWriteMany\"]},"
				   "{\"volumeMode\": \"Block\", \"accessModes\": [\"ReadWriteOnce\"]},"
				   "{\"volumeMode\": \"Filesystem\", \"accessModes\": [\"ReadWriteOnce\"]},"
				   "{\"volumeMode\": \"Filesystem\", \"accessModes\": [\"ReadWriteMany\"]}]";
	struct js *patch = js_object(), *spec = child_add(patch, "spec");
	js_set_text(child_add(patch, "metadata"), "resourceVersion",
		    kube_metadata(profile, "resourceVersion"));
	js_set(spec, "claimPropertySets", js_load(sets, strlen(sets)));
	if (!field(profile, "spec.cloneStrategy"))
		js_set_text(spec, "cloneStrategy", "csi-clone");
	kube_write(p->op, "PATCH", pass_text(p, PROFILES "/%s", kube_metadata(profile, "name")), patch);
}

void profiles_fill(struct pass *p)
{
	struct kube_operator *op = p->op;
	struct kube_reply reply = {0};
	if ((op->profiles_read_ns && rt_now_exact_ns(op->rt) - op->profiles_read_ns < EVERY_NS) ||
	    !pass_has_time(p))
		return;
	op->profiles_read_ns = rt_now_exact_ns(op->rt);
	/* 404: there is no CDI. 403: the chart's storageClass.storageProfile is off. */
	if (kube_list(op->kube, &(struct kube_request){.method = "GET", .path = PROFILES}, &reply) &&
	    reply.status != 404 && reply.status != 403)
		complain(op, PROFILES, reply.message);
	const struct js *profiles = js_get(pass_keep(p, reply.body), "items");
	for (size_t i = 0; i < js_length(profiles); i++) {
		const struct js *profile = js_at(profiles, i);
		if (field_is(profile, "status.provisioner", DRIVER) &&
		    !js_length(field(profile, "spec.claimPropertySets")) &&
		    !js_length(field(profile, "status.claimPropertySets")) && pass_has_time(p))
			profile_fill(p, profile);
	}
}
