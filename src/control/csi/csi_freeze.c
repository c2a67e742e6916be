/*
 * csi_freeze.c: asks the daemons to have file systems frozen around a snapshot, and finds the mount to freeze on the node that has it
 * (control/api/routes_freezes.h, csi_server/freezer.h).
 *
 * A snapshot without a freeze is still crash-consistent, so a freeze that fails is logged and fails no call.
 */
#include "control/csi/csi_host.h"

#include "base/log.h"

const char *csi_freeze(struct csi_call *c, const char *const *volume_ids, size_t count)
{
	if (c->code)
		return NULL;
	const char *target = csi_text(c, "/v1/freezes/%s", csi_uuid_text(c, &c->id));
	struct js *body = js_object(), *list = js_array();
	for (size_t i = 0; i < count; i++)
		js_push_text(list, volume_ids[i]);
	js_set(body, "volumes", list);
	const struct js *outcomes = js_get(csi_ask(c, "PUT", target, body), "freezes");
	if (c->code)
		LOG_WARN("csi.not_frozen", "taking the snapshot without freezing", F_STR("of", volume_ids[0]),
			 F_STR("why", c->message));
	c->code = CSI_OK;
	for (size_t i = 0; i < js_length(outcomes); i++) {
		const struct js *o = js_at(outcomes, i);
		if (strcmp(csi_field(o, "state"), "failed") == 0)
			LOG_WARN("csi.not_frozen", "taking the snapshot without freezing",
				 F_STR("of", csi_field(o, "volume_id")), F_STR("node", csi_field(o, "node")),
				 F_STR("why", csi_field(o, "message")));
	}
	return target;
}

void csi_thaw(struct csi_call *c, const char *freeze)
{
	if (!freeze)
		return;
	const struct csi_failure failure = csi_cleanup_begin(c);
	csi_ask(c, "DELETE", freeze, NULL);
	c->code = CSI_OK; /* the freeze ends by itself */
	csi_cleanup_end(c, failure);
}

const char *csi_freezable_mount(struct csi_call *c, const char *volume_id)
{
	struct csi_host host;
	if (!csi_host_read(c, volume_id, &host) || !host.is_attached || !host.is_ours)
		return NULL;
	for (const struct csi_mount *m = host.mounts; m < host.mounts + host.mount_count; m++)
		if (csi_mount_is_of(&host, m) && !m->is_block && !m->is_read_only &&
		    csi_mount_at(&host, m->target) == m)
			return m->target;
	return NULL;
}
