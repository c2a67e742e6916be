/*
 * leftovers.c: moves the driver's hidden volumes to the trash once no call will come for them.
 *
 *     csi-deleted-ID     DeleteVolume was called, and the last snapshot that kept it went by another way than DeleteSnapshot
 *     csi-creating-ID    no call has handed it out, its restore is over, and its claim is gone. The provisioner forgets such a claim when it restarts
 *
 * Only the driver gives these names, with the volume's own id. A volume under any other name is never deleted here, whatever Kubernetes lacks.
 */
#include "operator/operator_impl.h"

#include "base/log.h"
#include "control/csi/csi.h"

#define GRACE_NS (60 * NS_PER_S) /* twice the longest pause of the chart's provisioner */

/* Is the name this prefix, and then an id that agrees with the volume's? */
static bool is_named(const struct js *volume, const char *prefix)
{
	const char *name = field_text(volume, "name");
	struct uuid in_name, id;
	return csi_has_prefix(name, prefix) && uuid_parse(name + strlen(prefix), &in_name) == 0 &&
	       uuid_parse(field_text(volume, "id"), &id) == 0 &&
	       memcmp(&in_name, &id, CSI_ID_NAME_BYTES) == 0;
}

static bool unfinished_name_add(void *names, const char *claim_uid, struct js *claim)
{
	char text[UUID_TEXT_LEN + 1];
	if (*field_text(claim, "spec.volumeName"))
		return true;
	char *request = mem_printf("pvc-%s", claim_uid);
	const struct uuid id = csi_id_of("volume", request);
	char *name = mem_printf(CSI_UNFINISHED "%s", uuid_format(&id, text));
	js_set_bool(names, name, true);
	free(name);
	free(request);
	return true;
}

static bool handle_add(void *names, const char *name, struct js *pv)
{
	(void)name;
	if (field_is(pv, "spec.csi.driver", DRIVER))
		js_set_bool(names, field_text(pv, "spec.csi.volumeHandle"), true);
	return true;
}

/* Deleting a restore that the provisioner still asks for would only start it again. */
static bool is_busy(const struct js *volume)
{
	return (*field_text(volume, "restore.job_id") && !field_is(volume, "restore.state", "stopped")) ||
	       js_length(field(volume, "lease.holders")) || field_u64(volume, "open_count") ||
	       field_is(volume, "mirror.state", "deleting");
}

static void collect(struct pass *p, const struct js *volume)
{
	const char *name = field_text(volume, "name"), *path = pass_text(p, "/v1/volumes/%s", name);
	const struct js *own =
		js_get(pass_keep(p, daemon_read(p->op, pass_text(p, "%s/snapshots", path))), "snapshots");
	if (!js_is_array(own) || csi_snapshots_of_users(own))
		return;
	const struct js *settings = pass_keep(p, daemon_read(p->op, "/v1/cluster/settings"));
	if (!js_true(js_get(settings, "has_trash"))) {
		if (settings)
			LOG_INFO("operator.leftover_kept",
				 "no claim or snapshot needs this volume, but the cluster has no trash to "
				 "move it to",
				 F_STR("volume_name", name));
		return;
	}
	if (is_named(volume, CSI_UNFINISHED)) {
		const char *query =
			pass_text(p, "/v1/snapshots?name=" CSI_CLONING "%s", name + strlen(CSI_UNFINISHED));
		const struct js *source =
			js_at(js_get(pass_keep(p, daemon_read(p->op, query)), "snapshots"), 0);
		if (source &&
		    !daemon_write(p->op, "DELETE",
				  pass_text(p, "/v1/snapshots/%s@%s", field_text(source, "volume_id"),
					    field_text(source, "name")),
				  NULL))
			return;
	}
	/* By name, so that a volume that was handed out meanwhile is not hit. */
	if (daemon_write(p->op, "DELETE", path, NULL))
		LOG_INFO("operator.leftover_deleted",
			 "moved a volume that no claim or snapshot needs to the trash",
			 F_STR("volume_name", name));
}

void leftovers_collect(struct pass *p)
{
	const uint64_t now_ns = rt_now_exact_ns(p->op->rt);
	struct js *leftovers = js_object(), *wanted = NULL;
	for (size_t i = 0; i < js_length(p->volumes); i++) {
		const struct js *volume = js_at(p->volumes, i);
		const char *id = field_text(volume, "id");
		if ((!is_named(volume, CSI_DELETED) && !is_named(volume, CSI_UNFINISHED)) || is_busy(volume))
			continue;
		if (!wanted) {
			wanted = pass_keep(p, js_object());
			js_walk(p->kube[KIND_CLAIM], unfinished_name_add, wanted);
			js_walk(p->kube[KIND_PV], handle_add, wanted);
		}
		if (js_get(wanted, id) || js_get(wanted, field_text(volume, "name")))
			continue;
		uint64_t since_ns;
		if (!js_u64(js_get(p->op->leftovers, id), &since_ns))
			since_ns = now_ns;
		if (now_ns - since_ns >= GRACE_NS && pass_has_time(p)) {
			collect(p, volume);
			since_ns = now_ns;
		}
		js_set_u64(leftovers, id, since_ns);
	}
	js_free(p->op->leftovers);
	p->op->leftovers = leftovers;
}
