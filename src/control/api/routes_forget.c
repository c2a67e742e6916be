/* routes_forget.c: DELETE /v1/nodes/{node}: a lost node is removed, and loses its access. managed_members.c replaces the credentials that it knew. */
#include "control/api/route.h"

#include "control/access/access.h"
#include "control/record/document.h"

/* This comes before the node's record goes, so a call that is cut short can be repeated. */
static int access_end(void *call, const struct uuid *node_id)
{
	struct call *c = call;
	struct node *n = c->api->node;
	forgotten_hosts_remove(n, node_id);
	if (!node_managed_etcd(n) || !document_count(node_facts(n), DOCUMENT_ETCD))
		return 0;
	int err = join_tokens_revoke(c);
	return err ? err : node_managed_etcd(n)->lock_out(&c->why);
}

int node_delete(struct call *c)
{
	return result_none(c, node_gone_forget(c->api->node, param(c, 0), access_end, c, &c->why));
}
