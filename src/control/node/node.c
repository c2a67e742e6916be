/* node.c: start, stop and readiness; see node.h. */
#include "control/node/node.h"

#include "base/log.h"
#include "control/context/node_impl.h"
#include "control/peer/reach.h"
#include "control/volume/master_keys.h"

#include <stdio.h>

struct node *node_new(const struct node_options *options)
{
	struct node *n = node_context_new(options);
	node_meta_init(n);
	pools_init(n);
	peers_init(n);
	reach_init(n);
	keepers_init(n);
	master_keys_init(n);
	access_init(n);
	membership_init(n);
	return n;
}

void node_free(struct node *n)
{
	membership_free(n);
	access_free(n);
	master_keys_free(n);
	keepers_free(n);
	reach_free(n);
	peers_free(n);
	pools_free(n);
	node_meta_free(n);
	node_context_free(n);
}

bool node_name_is_valid(const char *name)
{
	return pool_name_check(name) == 0;
}

const char *node_op_name(enum engine_op op)
{
	return engine_op_name(op);
}

/* For ever the same: what is on record under it is this node's. */
static void node_name(struct node *n)
{
	struct node_why why;
	char text[UUID_TEXT_LEN + 1];
	if (uuid_is_nil(&n->id) && n->pools->list_is_known) {
		n->id = rt_random_uuid(n->options.rt);
		if (node_state_save(n, &why) != 0)
			LOG_WARN("node.save_failed", why.message, F_UUID("node", &n->id));
	}
	uuid_format(&n->id, text);
	snprintf(n->name, sizeof(n->name), "%s", n->options.name ? n->options.name : text);
}

void node_start(struct node *n)
{
	struct node_why why;
	struct node_pool *p;
	master_keys_start(n);
	node_attached_start(n);
	leases_start(n);
	int err = node_state_load(n, &why);
	if (err) {
		node_hold(n, "list", "KnownPoolsUnreadable", why.message, why.hint);
		LOG_ERROR("node.list_unreadable", why.message, F_ERR(err));
	}
	node_name(n);
	list_for_each (p, &n->pools->list, link)
		keeper_start(p);
	node_meta_start(n);
	reaper_start(n);
	node_ready_check(n);
}

void node_stop(struct node *n)
{
	struct node_pool *p, *next;
	node_meta_stop(n);
	peers_stop(n);
	master_keys_stop(n);
	node_attached_stop(n);
	engines_lease_policy_set(n->options.engines, NULL);
	while (replicated_next(n, NULL)) /* they let go of the pools first */
		fiber_sleep(NS_PER_MS);
	list_for_each_safe (p, next, &n->pools->list, link) {
		while (pool_retire(p) == OXE_BUSY)
			fiber_sleep(NS_PER_MS);
		node_pool_free(p);
	}
	group_wait(&n->keepers);
	for (unsigned i = 0; i < rt_reactor_count(n->options.rt); i++) {
		RT_VISIT(rt_reactor(n->options.rt, i));
		while (!list_empty(
			&n->pools->ways[i].all)) /* still connecting for an engine that is closed */
			fiber_sleep(NS_PER_MS);
	}
}

/* ---- readiness ----------------------------------------------------------------------------------------------------- */

static bool pool_is_serving(const struct node_pool *p)
{
	return pool_is_open(p) && p->keeper.state == KEEPER_IS_OPEN && p->has_limits;
}

/* One that nobody could use since the start; a pause later on is not the daemon's affair. */
static const struct replicated *first_unserved(const struct node *n)
{
	const struct replicated *v;
	replicated_for_each (v, n) {
		const struct fact_volume *f = v->was_served ? NULL : facts_volume(&n->meta->facts, &v->id);
		if (f && (f->state == FACT_LIVE || f->state == FACT_ADOPTING))
			return v;
	}
	return NULL;
}

bool node_is_ready(const struct node *n)
{
	struct node_pool *p;
	if (!list_empty(&n->signals->holds) || first_unserved(n))
		return false;
	list_for_each (p, &n->pools->list, link) {
		if (!pool_is_serving(p))
			return false;
	}
	return true;
}

bool node_ready_wait(struct node *n, uint64_t deadline_ns)
{
	while (!node_is_ready(n)) {
		if (!waitq_wait_until(&n->signals->ready_changed, deadline_ns))
			return node_is_ready(n);
	}
	return true;
}

static void recovering_condition(const struct node_pool *p, struct node_condition *c)
{
	*c = (struct node_condition){.reason = "Recovering"};
	snprintf(c->message, sizeof(c->message), "the pool on %s is being recovered", p->path);
}

void node_reasons_walk(const struct node *n,
		       void (*fn)(void *ctx, const char *pool_name, const struct node_condition *c),
		       void *ctx)
{
	struct node_hold *h;
	struct node_pool *p;
	struct node_condition recovering;
	list_for_each (h, &n->signals->holds, link)
		fn(ctx, "", &h->condition);
	list_for_each (p, &n->pools->list, link) {
		if (pool_is_serving(p))
			continue;
		recovering_condition(p, &recovering);
		fn(ctx, p->name, p->has_condition ? &p->condition : &recovering);
	}
	const struct replicated *v = first_unserved(n);
	if (v) {
		replicated_condition(v, &recovering);
		fn(ctx, "", &recovering);
	}
}
