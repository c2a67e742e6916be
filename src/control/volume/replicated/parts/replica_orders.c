/* replica_orders.c: see replica_orders.h. */
#include "control/volume/replicated/parts/replica_orders.h"

#include "base/log.h"
#include "control/context/node_impl.h"
#include "control/record/pool_ref.h"

static constexpr uint64_t REAP_WAIT_NS = 2 * NS_PER_S; /* less than a request waits for an errand */
static constexpr uint64_t REAP_POLL_NS = 10 * NS_PER_MS;

/* The engine knows before the table does. */
static bool has_replica_in(const struct replicated *v, const struct uuid *pool_id)
{
	struct mirror_status s = {0};
	if (v->mirror)
		mirror_status(v->mirror, &s);
	return replica_status_in(&s, pool_id) != nullptr;
}

/* If an add ends after it has cancelled the order and before the view has the pool, the old replica is left as an orphan. So the pool gets
 * time to carry out the order, but not much: an orphan costs only space, and the volume may need this replica. */
static int reap_await(const struct replicated *v, const struct uuid *pool_id, struct node_why *why)
{
	struct node *n = v->node;
	const uint64_t deadline_ns = rt_now_ns(n->options.rt) + REAP_WAIT_NS;
	for (; v->mirror; fiber_sleep(REAP_POLL_NS)) {
		const struct fact_pool *pool = facts_pool(&n->meta->facts, pool_id);
		if (!facts_reap(&n->meta->facts, pool_id, &v->id) || !pool || !pool_is_served(n, pool) ||
		    has_replica_in(v, pool_id) || rt_now_ns(n->options.rt) >= deadline_ns)
			return 0;
	}
	return replicated_engine_said(why, OXE_SHUTDOWN, v->name, "add a replica to");
}

/* What a replica that was forgotten left there must not be removed under the new one. */
static int reap_cancel_once(struct node *n, const struct uuid *pool_id, const struct uuid *volume_id,
			    struct node_why *why)
{
	char key[FACT_KEY_SIZE];
	const struct fact_reap *r = facts_reap(&n->meta->facts, pool_id, volume_id);
	if (!r)
		return 0;
	if (r->begun) {
		why_set(why, OXE_BUSY, "a removed replica is still being deleted from that pool");
		why_hint(why, "try again in a moment");
		return OXE_BUSY;
	}
	fact_reap_key(key, pool_id, volume_id);
	return node_meta_put(n, key, nullptr, r->revision, "a replica", why);
}

/* The pool's node may have begun at the same moment: then that is the answer. */
static int reap_cancel(struct node *n, const struct uuid *pool_id, const struct uuid *volume_id,
		       struct node_why *why)
{
	int err = reap_cancel_once(n, pool_id, volume_id, why);
	return err == OXE_DIFFERS ? reap_cancel_once(n, pool_id, volume_id, why) : err;
}

int replica_order_add(const struct replicated *v, const struct uuid *pool_id, struct node_why *why)
{
	/* An order that has begun cannot be cancelled, and waiting for it would hold up a replica elsewhere. */
	const struct fact_reap *r = facts_reap(&v->node->meta->facts, pool_id, &v->id);
	int err = r && !r->begun ? reap_await(v, pool_id, why) : 0;
	if (!err)
		err = reap_cancel(v->node, pool_id, &v->id, why);
	if (!err) {
		err = v->mirror ? mirror_copy_add(v->mirror, pool_id) : OXE_SHUTDOWN;
		err = replicated_engine_said(why, err, v->name, "add a replica to");
		if (err == OXE_NOSPC)
			err = why_set(why, OXE_INVAL, "\"%s\" already has %u replicas, which is the limit",
				      v->name, VIEW_REPLICAS_MAX);
	}
	if (!err)
		LOG_INFO("replica.added", "replica added; rebuild started", F_UUID("volume", &v->id),
			 F_UUID("pool", pool_id));
	return err;
}

/* On record first, so that its space is freed whatever happens; while a view has it the record does nothing. Written also if it seems to be there: it
 * may just have been cancelled, or be about to. */
static int reap_promise(struct node *n, const struct uuid *pool_id, const struct uuid *volume_id,
			uint64_t epoch, struct node_why *why)
{
	char key[FACT_KEY_SIZE];
	const struct fact_reap *r = facts_reap(&n->meta->facts, pool_id, volume_id);
	if (r && r->begun)
		return 0;
	fact_reap_key(key, pool_id, volume_id);
	const struct fact_volume *f = facts_volume(&n->meta->facts, volume_id);
	const struct reap_order order = {.epoch = epoch, .created_wall_ns = f ? f->created_wall_ns : 0};
	return node_meta_put(n, key, reap_order_encode(&order), r ? r->revision : 0, "a replica", why);
}

/* Gives the order the epoch by which the replica has left (reap_order.h). If that fails, the view's epoch stands in for it. */
static void reap_date(const struct replicated *v, const struct uuid *pool_id)
{
	struct node_why ignored;
	struct mirror_status s = {0};
	if (v->mirror)
		mirror_status(v->mirror, &s);
	if (s.epoch && !replica_status_in(&s, pool_id) && facts_reap(&v->node->meta->facts, pool_id, &v->id))
		(void)reap_promise(v->node, pool_id, &v->id, s.epoch, &ignored);
}

int replica_order_remove(const struct replicated *v, const struct uuid *pool_id, uint32_t members_min,
			 struct node_why *why)
{
	struct node *n = v->node;
	struct node_why ignored;
	int err = 0;
	if (has_replica_in(v, pool_id)) {
		LOG_INFO("replica.removing", "removing a replica", F_UUID("volume", &v->id),
			 F_UUID("pool", pool_id));
		err = reap_promise(n, pool_id, &v->id, 0, why);
	}
	if (!err) {
		err = v->mirror ? mirror_copy_forget(v->mirror, pool_id, members_min) : OXE_SHUTDOWN;
		err = replicated_engine_said(why, err, v->name, "remove a replica of");
	}
	if (err == OXE_BUSY) {
		char pool[POOL_REF_SIZE];
		if (members_min > u64_max(v->policy.min_in_sync, 1))
			why_set(why, err, "%s keeps the replica in %s until %u others are in sync", v->name,
				facts_pool_ref(&n->meta->facts, pool_id, pool), members_min);
		else if (v->policy.min_in_sync > 1)
			why_set(why, err, "%s needs the replica in %s for its minimum of %u in-sync replicas",
				v->name, facts_pool_ref(&n->meta->facts, pool_id, pool),
				v->policy.min_in_sync);
		else
			why_set(why, err, "the replica in %s is the last in-sync replica of %s",
				facts_pool_ref(&n->meta->facts, pool_id, pool), v->name);
		why_hint(why, "wait until 'oxbow replica list %s' shows another one in sync%s", v->name,
			 v->policy.min_in_sync > 1 ? ", add one, or lower --min-in-sync" : "");
		(void)reap_cancel(n, pool_id, &v->id, &ignored);
	}
	if (!err)
		LOG_INFO("replica.removed", "replica removed; its data is being deleted",
			 F_UUID("volume", &v->id), F_UUID("pool", pool_id));
	return err;
}

void replica_order_finish(const struct replicated *v, const struct uuid *pool_id, int err)
{
	if (!err)
		reap_date(v, pool_id);
	reaper_kick(v->node);
}
