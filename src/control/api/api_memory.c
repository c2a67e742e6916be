/* api_memory.c: what calls draw from the memory budget, and which are refused at its limit. See route.h. */
#include "base/budget.h"
#include "control/api/route.h"
#include "control/record/record.h"

#define SMALL_REPLY_BYTES (256 * KiB) /* which the budget's margin covers */
#define WAIT_NS		  (20 * NS_PER_S)

static int refuse(struct call *c, const char *consequence)
{
	char node[NODE_NAME_SIZE];
	why_set(&c->why, OXE_NOMEM, "node %.63s is near its memory limit (%llu of %llu MiB in use), so %s",
		node_call(c->api->node, node_id(c->api->node), node),
		(unsigned long long)(budget_used_bytes() / MiB),
		(unsigned long long)(budget_limit_bytes() / MiB), consequence);
	why_hint(&c->why,
		 "raise the memory limit of its oxbowd and restart it, or delete volumes or snapshots");
	return OXE_NOMEM;
}

int call_creation_admit(struct call *c)
{
	return budget_is_full() ? refuse(c, "it creates nothing new") : 0;
}

int call_memory_take(struct call *c, uint64_t bytes)
{
	struct api *api = c->api;
	const uint64_t deadline_ns = rt_now_ns(node_rt(api->node)) + WAIT_NS;
	if (bytes <= SMALL_REPLY_BYTES || c->memory_bytes)
		return 0;
	/* Another node's question does not wait: the reply that is ahead of it may be waiting for that node. */
	while (!budget_has_room(bytes) && api->large_replies && !c->request->is_passed_on)
		if (!waitq_wait_until(&api->large_reply_ended, deadline_ns))
			return refuse(c, "this request has waited 20 s for other large replies");
	if (!budget_can_spare(bytes))
		return refuse(c, "it cannot make a reply of this size");
	budget_take(BUDGET_REPLIES, bytes);
	c->memory_bytes = bytes;
	api->large_replies++;
	return 0;
}

void call_memory_return(struct call *c)
{
	if (!c->memory_bytes)
		return;
	assert(c->api->large_replies > 0);
	budget_return(BUDGET_REPLIES, c->memory_bytes);
	c->api->large_replies--;
	waitq_wake_all(&c->api->large_reply_ended);
}

static bool pool_count(void *ctx, const struct node_pool_info *pool)
{
	struct object_counts *counts = ctx;
	counts->local += pool->has_stats ? pool->stats.volume_count : 0;
	counts->layers += pool->has_stats ? pool->stats.layer_count : 0;
	return true;
}

struct object_counts api_object_counts(const struct api *api)
{
	const struct facts *facts = node_facts(api->node);
	const struct fact_load *load;
	struct object_counts counts = {0};
	node_pool_walk(api->node, pool_count, &counts);
	if (!facts)
		return counts;
	list_for_each (load, &facts->loads, link) {
		counts.replicated += load->homes;
		counts.served += uuid_equal(&load->id, node_id(api->node)) ? load->homes : 0;
	}
	return counts;
}
