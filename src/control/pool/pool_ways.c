/* pool_ways.c: tells data/replica/way.h where a pool is: open here, or at the address of another node. */
#include "control/pool/pools.h"

#include "base/prng.h"
#include "control/context/node_impl.h"
#include "control/peer/peer.h"
#include "data/replica/replica_remote.h"

#include <stdio.h>

static void place_far(const struct node *n, const struct uuid *pool_id, struct way_place *out)
{
	const struct fact_pool *p = facts_pool(&n->meta->facts, pool_id);
	const struct fact_node *node = p ? facts_node(&n->meta->facts, &p->node_id) : NULL;
	const char *secret = node_cluster_secret(n);
	out->secret_hash = secret ? hash_bytes(secret, strlen(secret)) + node_cluster_tls(n, node) : 0;
	if (!p)
		snprintf(out->why, sizeof(out->why), "no node has registered this pool");
	else if (uuid_equal(&p->node_id, &n->id))
		snprintf(out->why, sizeof(out->why), "the pool is not open on this node");
	else if (!node || !node->address_count)
		snprintf(out->why, sizeof(out->why),
			 "node %.100s does not accept replication connections (start oxbowd with --nvme)",
			 node ? node->name : "unknown");
	else if (node_lacks_address(n, node))
		snprintf(out->why, sizeof(out->why),
			 "node %.60s has the address %.20s, which other nodes cannot reach (start its oxbowd "
			 "with --advertise IP)",
			 node->name, node->addresses[0]);
	else
		snprintf(out->address, sizeof(out->address), "%s", node->addresses[0]);
}

static void place_look(void *ctx, const struct uuid *pool_id, struct way_place *out)
{
	struct node *n = ctx;
	struct node_pool *p = pool_by_id(n, pool_id);
	if (p && p->identity.hold == POOL_HOLD_DUPLICATE)
		p = NULL; /* the real one is elsewhere */
	if (p && p->door && !p->closing)
		out->door = p->door;
	else if (p && p->has_condition)
		snprintf(out->why, sizeof(out->why), "%.190s", p->condition.message);
	else if (p)
		snprintf(out->why, sizeof(out->why), "the pool is not open yet");
	else
		place_far(n, pool_id, out);
}

static struct replica *remote_new(void *ctx, struct ways *ways, const char *address,
				  const struct uuid *pool_id, const struct uuid *volume_id)
{
	struct node *n = ctx;
	const struct fact_pool *p = facts_pool(&n->meta->facts, pool_id);
	const struct fact_node *node = p ? facts_node(&n->meta->facts, &p->node_id) : NULL;
	const struct replica_remote_options options = {.address = address,
						       .pool_id = *pool_id,
						       .volume_id = *volume_id,
						       .host_id = n->id,
						       .secret = node_cluster_secret(n),
						       .tls = node_cluster_tls(n, node),
						       .channels = &ways->channels,
						       .ping_timeout_ns = n->options.copy_timeout_ns};
	return replica_remote_new(ways->rt, &options);
}

void pool_ways_init(struct node *n)
{
	for (unsigned i = 0; i < rt_reactor_count(n->options.rt); i++) {
		struct ways *ways = &n->pools->ways[i];
		ways_init(ways, rt_reactor(n->options.rt, i));
		ways->look = place_look;
		ways->remote_new = remote_new;
		ways->remote_why = replica_remote_why;
		ways->ctx = n;
	}
}

struct replica *pool_way_new(struct node *n, struct rt *rt, const struct uuid *pool_id,
			     const struct uuid *volume_id)
{
	/* The control reactor borrows the connections of a data reactor, which most likely exist already. */
	if (rt == n->options.rt)
		rt = rt_first_data(rt);
	return way_new(&n->pools->ways[rt_index(rt)], pool_id, volume_id);
}
