/* csi_lost.c: see csi_lost.h. */
#include "control/csi/csi_lost.h"

static bool is_lost(const struct js *nodes, const char *node_id)
{
	return js_true(js_get(csi_element(nodes, "id", node_id), "is_lost"));
}

const struct js *csi_lost_take_over(struct csi_call *c, const char *volume_id)
{
	const struct js *nodes = js_get(csi_ask(c, "GET", "/v1/nodes", NULL), "nodes");
	bool any_is_lost = false;
	for (size_t i = 0; i < js_length(nodes); i++)
		any_is_lost |= js_true(js_get(js_at(nodes, i), "is_lost"));
	if (!any_is_lost)
		return NULL;

	const struct js *volume = csi_find(c, csi_text(c, "/v1/volumes/%s", volume_id));
	const struct js *mirror = js_get(volume, "mirror"), *replicas = js_get(mirror, "copies");
	const struct js *pools = js_get(csi_ask(c, "GET", "/v1/pool-records", NULL), "pools");
	size_t lost_count = 0;
	for (size_t i = 0; i < js_length(replicas); i++) {
		const struct js *replica = js_at(replicas, i);
		if (strcmp(csi_field(replica, "role"), "member") != 0)
			continue;
		if (!is_lost(nodes,
			     csi_field(csi_element(pools, "id", csi_field(replica, "pool_id")), "node_id")))
			return NULL;
		lost_count++;
	}
	if (!lost_count || c->code)
		return NULL;
	if (!is_lost(nodes, csi_field(mirror, "home_id")))
		return volume;

	/* A node may refuse, because it is being drained, has too many primaries or lacks the master key. */
	csi_fail(c, CSI_UNAVAILABLE, "no node is online to take over volume %s", volume_id);
	for (size_t i = 0; c->code && i < js_length(nodes); i++) {
		if (!js_true(js_get(js_at(nodes, i), "is_alive")))
			continue;
		struct js *body = js_object();
		js_set_text(body, "node", csi_field(js_at(nodes, i), "id"));
		js_set_bool(body, "pin", false);
		c->code = CSI_OK;
		csi_ask(c, "POST", csi_text(c, "/v1/volumes/%s/move", volume_id), body);
	}
	return c->code ? NULL : volume;
}
