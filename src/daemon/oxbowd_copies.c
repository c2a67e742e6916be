/*
 * oxbowd_copies.c: what other nodes come for: the copies of this node's pools, for their engines, and answers, for their APIs; and the cluster's secret, which both
 * ends of such a way prove to each other.
 */
#include "oxbowd.h"

#include "data/replica/service/copy_service.h"
#include "data/nvme/nvme_nqn.h"
#include "control/peer/peer.h"

#include <stdio.h>

static struct replica_server *copies; /* NULL: NVMe is not served */
static struct nvmf_foreign of_copies;
static struct peer_server of_node = {.answer = api_answer};

struct visit {
	void *copy;		   /* of of_copies; NULL: */
	struct peer_session *node; /* they ask this node */
};

static bool is_of_node(const char *subnqn, struct uuid *id)
{
	return nvme_nqn_to_node(subnqn, id) == 0;
}

static bool knows(void *ctx, const char *subnqn)
{
	struct uuid id;
	return is_of_node(subnqn, &id) || of_copies.knows(ctx, subnqn);
}

static void *attach(void *ctx, const char *subnqn, struct uuid *id)
{
	struct visit *v = mem_zalloc(sizeof(*v));
	if (is_of_node(subnqn, id))
		v->node = peer_session_new(&of_node);
	else
		v->copy = of_copies.attach(ctx, subnqn, id);
	return v;
}

static void detach(void *session)
{
	struct visit *v = session;
	if (v->node)
		peer_session_end(v->node);
	else
		of_copies.detach(v->copy);
	free(v);
}

static uint16_t run(void *session, const struct nvme_sqe *sqe, void *data, uint32_t data_bytes,
		    uint32_t *answer_bytes, uint64_t *result)
{
	struct visit *v = session;
	return v->node ? peer_session_command(v->node, sqe, data, data_bytes, answer_bytes, result)
		       : of_copies.run(v->copy, sqe, data, data_bytes, answer_bytes, result);
}

static uint64_t size_bytes(const void *session)
{
	const struct visit *v = session;
	return v->node ? 0 : of_copies.size_bytes(v->copy);
}

struct nvmf_foreign copies_start(const struct daemon_options *o, struct node *node, struct api *api)
{
	copies = replica_server_new(node_door_find, node);
	of_node.ctx = api;
	of_copies = copy_service(copies);
	return (struct nvmf_foreign){.model = of_copies.model,
				     .secret = cluster_secret(),
				     .tls_required = o->cluster_tls == CLUSTER_TLS_REQUIRED,
				     .insecure = o->nvme_insecure,
				     .ctx = of_copies.ctx,
				     .knows = knows,
				     .attach = attach,
				     .detach = detach,
				     .run = run,
				     .size_bytes = size_bytes};
}

void copies_evict(void *ctx, const struct uuid *pool_id)
{
	(void)ctx;
	if (copies)
		replica_server_evict(copies, pool_id);
}
