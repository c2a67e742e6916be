/* quorum.c: see quorum.h. */
#include "control/record/quorum.h"

#include "base/address.h"

/* Is this endpoint, "SCHEME://HOST:PORT", an IP address that no node has? A host name may be any node's. */
static bool is_apart(const struct facts *facts, const char *endpoint)
{
	const char *scheme_end = strstr(endpoint, "://"), *host = scheme_end ? scheme_end + 3 : endpoint;
	const bool is_v6 = *host == '[';
	const size_t len = is_v6 ? strspn(host, "[0123456789abcdef:") + 1 : strspn(host, "0123456789.");
	if (!len || len >= strlen(host) || host[len] != ':' ||
	    address_host_is_loopback(host + is_v6, is_v6 ? len - 2 : len))
		return false;
	const struct fact_node *node;
	list_for_each (node, &facts->nodes, link)
		for (uint32_t i = 0; i < node->address_count; i++)
			if (strncmp(node->addresses[i], "tcp:", 4) == 0 &&
			    strncmp(node->addresses[i] + 4, host, len + 1) == 0)
				return false;
	return true;
}

bool quorum_metastore_is_at_risk(const struct facts *facts, const struct node_cluster *cluster)
{
	if (!cluster || cluster->is_kubernetes)
		return true;
	if (!cluster->has_etcd)
		return false; /* a file, so all nodes are on one machine */
	/* A machine can have more addresses than its node records. So etcd must also outlive any one of its members. */
	for (size_t i = 0; i < cluster->member_count; i++)
		if (!is_apart(facts, cluster->members[i].endpoint))
			return true;
	return cluster->member_count < 3;
}

bool quorum_wants_majority(const struct facts *facts, const struct node_cluster *cluster,
			   const struct fact_volume *volume)
{
	const struct fact_view *view = facts_view(facts, &volume->id);
	if (volume->wish.quorum == QUORUM_METASTORE ||
	    u64_or(volume->wish.replicas, view ? view->count : 0) < 3)
		return false;
	return volume->wish.quorum == QUORUM_MAJORITY || quorum_metastore_is_at_risk(facts, cluster);
}
