/*
 * salvage_hosts.c: see salvage_hosts.h.
 *
 * An NVMe host that reconnects looks like one that has just attached the volume, and repeats its unanswered writes. Only a lease's token tells the
 * two apart. So leases are revoked, and a host without one has to disconnect first, as for a revert.
 */
#include "control/api/salvage_hosts.h"

#include "control/access/access.h"
#include "control/record/document.h"

#include <stdio.h>

#define RECONNECT_S 12u /* Linux tries again after 10 s by default */

struct search {
	struct node *node;
	const struct uuid *volume_id;
	bool is_found;
	char peer[64];
};

static void host_note(struct search *s, const char *hostnqn, const char *peer)
{
	if (node_lease_can_fence(s->node, s->volume_id, hostnqn))
		return;
	s->is_found = true;
	snprintf(s->peer, sizeof(s->peer), "%.63s", peer);
}

static bool association_note(void *ctx, const struct nvmf_association *a)
{
	struct search *s = ctx;
	char nqn[NODE_NQN_SIZE];
	node_volume_nqn(s->volume_id, nqn);
	if (strcmp(a->subnqn, nqn) == 0) /* else it is another node */
		host_note(s, a->hostnqn, a->peer);
	return true;
}

/* A host may have no path to the primary yet, so every node is asked. */
static void unleased_host_find(struct call *c, struct search *s)
{
	char here[NODE_NAME_SIZE], id[UUID_TEXT_LEN + 1], target[80];
	struct elsewhere *others = elsewhere_all(s->node, here);
	snprintf(target, sizeof(target), "/v1/nvme?volume=%s", uuid_format(s->volume_id, id));
	elsewhere_fetch(c->api, c->request->caller, others, target, 0);
	for (uint32_t i = 0; i < others->count; i++) {
		const struct js *list = js_get(others->of[i].answer, "associations");
		for (size_t j = 0; j < js_length(list); j++)
			if (js_true(js_get(js_at(list, j), "is_elsewhere")))
				host_note(s, document_text(js_at(list, j), "host"),
					  document_text(js_at(list, j), "peer"));
	}
	elsewhere_free(others);

	node_nvme_walk(s->node, s->volume_id, association_note, s);
	const struct replicated *v = replicated_find(s->node, s->volume_id);
	const char *peer = v ? admission_unleased_peer(v, RECONNECT_S * NS_PER_S) : nullptr;
	if (peer)
		host_note(s, "", peer);
}

int salvage_hosts_fence(void *call, const struct uuid *volume_id, const char *name)
{
	struct call *c = call;
	struct search s = {.node = c->api->node, .volume_id = volume_id};
	if (!arg_bool(c, "force"))
		unleased_host_find(c, &s);
	if (!s.is_found)
		return node_lease_revoke_all(s.node, volume_id, &c->why);
	why_set(&c->why, OXE_BUSY,
		"cannot salvage %s: the NVMe host at %s uses it without a lease, and would corrupt the older "
		"data. Nothing was done",
		name, s.peer);
	why_hint(&c->why,
		 "run 'oxbow detach %s --force' or 'nvme disconnect' on that host, and try again after %u s",
		 name, RECONNECT_S);
	return OXE_BUSY;
}
