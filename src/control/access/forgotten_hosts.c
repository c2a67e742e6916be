/* forgotten_hosts.c: takes a lost node's hosts off the access lists of replicated volumes. */
#include "control/access/access.h"

#include "base/log.h"
#include "control/context/node_impl.h"
#include "data/nvme/nvme_nqn.h"

#include <stdio.h>

#define TRIES 4u /* against other changes of the same list */

struct host_search {
	const struct uuid *node_id;
	struct js *names;
};

static void host_note(void *ctx, const struct node_host *host)
{
	const struct host_search *s = ctx;
	char text[UUID_TEXT_LEN + 1], csi[NVME_NQN_FIELD];
	struct uuid id;
	snprintf(csi, sizeof(csi), NVME_NQN_CSI_PREFIX "%s:", uuid_format(s->node_id, text));
	if (strncmp(host->nqn, csi, strlen(csi)) == 0 ||
	    (nvme_nqn_to_attachment(host->nqn, &id) && uuid_equal(&id, s->node_id)))
		js_push_text(s->names, host->nqn);
}

/* Removes the entries that the node's CSI driver and 'oxbow attach' have made. One stays if an empty list would admit everybody. */
static int entries_remove(struct node *n, const char *volume, const struct uuid *node_id,
			  struct node_why *why)
{
	struct nvmf_stats stats = {0};
	struct host_search search = {node_id, js_array()};
	node_nvme_admission(n, &stats);
	int err = node_volume_hosts(n, volume, host_note, &search, why);
	for (size_t i = 0; !err && i < js_length(search.names); i++) {
		err = node_volume_disallow(n, volume, js_text(js_at(search.names, i)), stats.requires_listing,
					   why);
		err = err == OXE_NOENT ? 0 : err;
	}
	js_free(search.names);
	return err;
}

void forgotten_hosts_remove(struct node *n, const struct uuid *node_id)
{
	char text[UUID_TEXT_LEN + 1];
	const struct facts *facts = node_facts(n);
	const struct fact_volume *v;
	if (!facts)
		return;
	struct js *ids = js_array();
	list_for_each (v, &facts->volumes, link)
		js_push_text(ids, uuid_format(&v->id, text));
	for (size_t i = 0; i < js_length(ids) && !node_is_stopping(n); i++) {
		const char *volume = js_text(js_at(ids, i));
		struct node_why why = {0};
		int err = entries_remove(n, volume, node_id, &why);
		for (unsigned tries = 1; err && why.is_conflict && tries < TRIES; tries++) {
			node_facts_catch_up(n);
			err = entries_remove(n, volume, node_id, &why);
		}
		if (err && err != OXE_NOENT)
			LOG_WARN("node.host_kept", "a removed node may still be on the volume's access list",
				 F_UUID("node", node_id), F_STR("volume", volume),
				 F_STR("cause", why.message),
				 F_STR("hint", "see 'oxbow volume show', and use 'oxbow volume disallow'"));
		fiber_yield();
	}
	js_free(ids);
}
