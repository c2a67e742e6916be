/* node_bounds.c: see node_bounds.h. */
#include "control/record/node_bounds.h"

#define CHANNEL_CONNECTIONS 2u /* which is also what a replica has that shares none */

static uint32_t left(uint32_t max, uint32_t used)
{
	return max ? max - (uint32_t)u64_min(used, max) : UINT32_MAX;
}

uint32_t bounds_volumes_left(const struct facts *f, const struct uuid *node_id)
{
	const struct fact_node *node = facts_node(f, node_id);
	const struct fact_load *load = facts_load(f, node_id);
	return left(node ? node->volumes_max : 0, load ? load->homes : 0);
}

/* One from each of its reactors to each pool of another node, and one from each other node's reactor to each of its own. */
static uint64_t channels_max(const struct facts *f, const struct uuid *node_id)
{
	const struct fact_node *node;
	const struct fact_pool *pool;
	uint64_t own_reactors = 1, other_reactors = 0, channels = 0;
	list_for_each (node, &f->nodes, link) {
		if (uuid_equal(&node->id, node_id))
			own_reactors = u64_or(node->reactors, 1);
		else
			other_reactors += u64_or(node->reactors, 1);
	}
	list_for_each (pool, &f->pools, link)
		channels += uuid_equal(&pool->node_id, node_id) ? other_reactors : own_reactors;
	return channels;
}

static uint32_t channels_allowed(const struct fact_node *node)
{
	return node->connections_max ? node->connections_max / 4 * 3 / CHANNEL_CONNECTIONS : UINT32_MAX;
}

uint32_t bounds_replicas_max(const struct facts *f, const struct uuid *node_id)
{
	const struct fact_node *node = facts_node(f, node_id);
	if (!node)
		return 0;
	if (channels_max(f, node_id) <= channels_allowed(node))
		return node->replicas_max;
	return (uint32_t)u64_min(node->replicas_max, channels_allowed(node));
}

uint32_t bounds_replicas_left(const struct facts *f, const struct uuid *node_id)
{
	const struct fact_node *node = facts_node(f, node_id);
	const struct fact_load *load = facts_load(f, node_id);
	uint32_t used = load ? load->remote_replicas : 0;
	/* Placement asks this for every pool, so the table is walked only for a node that is near the lower bound. */
	uint32_t at_least =
		left(node ? (uint32_t)u64_min(node->replicas_max, channels_allowed(node)) : 0, used);
	return at_least >= VIEW_REPLICAS_MAX ? at_least : left(bounds_replicas_max(f, node_id), used);
}

uint32_t bounds_replica_connections(const struct facts *f, const struct uuid *node_id)
{
	const struct fact_load *load = facts_load(f, node_id);
	return load ? CHANNEL_CONNECTIONS * (uint32_t)u64_min(load->remote_replicas, channels_max(f, node_id))
		    : 0;
}

bool bounds_connections_exceeded(const struct facts *f, const struct uuid *node_id)
{
	const struct fact_node *node = facts_node(f, node_id);
	return node && node->connections_max &&
	       bounds_replica_connections(f, node_id) >= node->connections_max;
}

int bounds_primary_check(const struct facts *f, const struct uuid *node_id, struct node_why *why)
{
	if (bounds_volumes_left(f, node_id))
		return 0;
	const struct fact_node *node = facts_node(f, node_id);
	why_set(why, OXE_NOSPC, "node %s has reached its limit on volumes: it can be the primary of %u",
		node->name, node->volumes_max);
	why_hint(why, "use another node, move volumes away with 'oxbow volume move', or give its oxbowd more "
		      "memory");
	return OXE_NOSPC;
}

static int replicas_refuse(const struct facts *f, const struct uuid *node_id, struct node_why *why)
{
	why_set(why, OXE_NOSPC,
		"node %s has reached its limit on replicas: it can reach or serve %u over the network",
		facts_node(f, node_id)->name, bounds_replicas_max(f, node_id));
	why_hint(why, "use another node, or raise LimitNOFILE or the memory of its oxbowd");
	return OXE_NOSPC;
}

int bounds_replicas_check(const struct facts *f, const struct uuid *primary_id, const struct uuid *pool_ids,
			  uint32_t count, struct node_why *why)
{
	uint32_t remote = 0;
	for (uint32_t i = 0; i < count; i++) {
		const struct fact_pool *pool = facts_pool(f, &pool_ids[i]);
		if (!pool || uuid_equal(&pool->node_id, primary_id))
			continue;
		if (!bounds_replicas_left(f, &pool->node_id))
			return replicas_refuse(f, &pool->node_id, why);
		remote++;
	}
	return remote > bounds_replicas_left(f, primary_id) ? replicas_refuse(f, primary_id, why) : 0;
}

int bounds_volume_check(const struct facts *f, const struct uuid *primary_id, const struct view *view,
			struct node_why *why)
{
	struct uuid pool_ids[VIEW_REPLICAS_MAX];
	for (uint32_t i = 0; i < view->replica_count; i++)
		pool_ids[i] = view->replicas[i].pool_id;
	int err = bounds_primary_check(f, primary_id, why);
	return err ? err : bounds_replicas_check(f, primary_id, pool_ids, view->replica_count, why);
}

int bounds_move_check(const struct facts *f, const struct fact_volume *v, const struct uuid *primary_id,
		      struct node_why *why)
{
	const struct fact_view *view = facts_view(f, &v->id);
	uint32_t all = 0, on_new = 0, on_old = 0;
	for (uint32_t i = 0; view && i < view->count; i++) {
		const struct fact_pool *pool = facts_pool(f, &view->pools[i]);
		all += pool != NULL;
		on_new += pool && uuid_equal(&pool->node_id, primary_id);
		on_old += pool && uuid_equal(&pool->node_id, &v->home_id);
	}
	/* A primary counts the replicas on other nodes, and any other node its own. */
	if (all - on_new > (uint64_t)on_new + bounds_replicas_left(f, primary_id))
		return replicas_refuse(f, primary_id, why);
	if (on_old > (uint64_t)all - on_old + bounds_replicas_left(f, &v->home_id))
		return replicas_refuse(f, &v->home_id, why);
	return 0;
}
