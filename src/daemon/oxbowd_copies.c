/*
 * oxbowd_copies.c: what other nodes come for: the copies of this node's pools, for their engines, answers, for their APIs, and its volumes, for their clients; and the cluster's secret, which both
 * ends of such a way prove to each other.
 */
#include "oxbowd.h"

#include "data/replica/service/copy_service.h"
#include "data/replica/service/service_pair.h"
#include "control/peer/peer_service.h"
#include "control/peer/reach.h"
#include "daemon/oxbowd_limits.h"

#include <stdio.h>

static struct replica_server *copies; /* NULL: NVMe is not served */

struct nvmf_foreign copies_start(const struct daemon_options *o, struct node *node, struct api *api)
{
	static struct peer_server of_node = {
		.is_node = api_is_node, .answer = api_answer, .answer_unproven = api_answer_unproven};
	static struct service_pair services, node_services;
	copies = replica_server_new(node_door_find, node);
	replica_server_set_reactors(copies, node_pool_reactor_find);
	replica_server_watch_primaries(copies, reach_primary_lost);
	replica_server_set_payload_budget(copies, limits_get()->buffer_bytes);
	of_node.ctx = api;
	node_services = (struct service_pair){peer_service(&of_node), node_forward_service(node)};
	services = (struct service_pair){copy_service(copies), service_pair(&node_services)};
	struct nvmf_foreign both = service_pair(&services);
	both.secret = cluster_secret();
	both.tls_required = node_requires_cluster_tls(node);
	both.insecure = o->nvme_insecure;
	return both;
}

void copies_evict(void *ctx, const struct uuid *pool_id)
{
	(void)ctx;
	if (copies)
		replica_server_evict(copies, pool_id);
}
