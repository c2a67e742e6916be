/*
 * node_nodes.c: the nodes that share a metastore, and their pools, as they are on record (facts.h): found by what people call them, called by a name,
 * listed; and what people want of them (wish.h), which the manager follows.
 * A node is alive as long as there is a sign of it (node_alive.c).
 */
#include "control/cluster/cluster.h"

#include "base/log.h"
#include "control/context/node_impl.h"

#include <stdio.h>

/* Its daemon would write the zone of its command line again. */
static bool zone_is_fixed(const struct fact_node *f)
{
	return *f->zone && !f->zone_is_assigned;
}

static void node_describe(const struct node *n, const struct fact_node *f, struct node_info *out)
{
	const struct fact_pool *p;
	const struct fact_load *load = facts_load(&n->meta->facts, &f->id);
	*out = (struct node_info){.id = f->id, .is_this = uuid_equal(&f->id, &n->id)};
	snprintf(out->name, sizeof(out->name), "%s", f->name);
	out->lacks_address = node_lacks_address(n, f);
	snprintf(out->address, sizeof(out->address), "%s", f->address_count ? f->addresses[0] : "");
	snprintf(out->zone, sizeof(out->zone), "%s", f->zone);
	out->zone_is_fixed = zone_is_fixed(f);
	out->is_outdated = f->is_outdated;
	out->duty = node_duty_name(f->duty);
	out->maintenance_wall_ns = u64_min(f->maintenance_ms, UINT64_MAX / NS_PER_MS / 2) * NS_PER_MS;
	out->leads = node_meta_is_usable(n) && uuid_equal(&n->meta->facts.leader_id, &f->id);
	out->is_alive = node_is_alive(n, &f->id);
	out->is_lost = f->is_lost && !out->is_alive;
	list_for_each (p, &n->meta->facts.pools, link)
		out->pool_count += uuid_equal(&p->node_id, &f->id);
	out->volume_count = load ? load->homes : 0;
}

void node_walk(const struct node *n, bool (*fn)(void *ctx, const struct node_info *i), void *ctx)
{
	const struct fact_node *f;
	struct node_info info;
	if (!node_facts(n))
		return;
	list_for_each (f, &n->meta->facts.nodes, link) {
		node_describe(n, f, &info);
		if (!fn(ctx, &info))
			return;
	}
}

/* ---- what is wanted of them ------------------------------------------------------------------------------------------------------- */

/* OXE_DIFFERS: it was changed at the same moment. */
static int change_record(struct node *n, const struct uuid *id, const struct node_change *change,
			 struct node_why *why)
{
	char key[FACT_KEY_SIZE];
	const struct fact_node *f = facts_node(&n->meta->facts, id);
	if (!f)
		return why_set(why, OXE_NOENT, "the node was just removed");
	struct fact_node next = *f;
	const struct fact_sign *sign = facts_sign(&n->meta->facts, id);
	if (change->duty)
		next.duty = *change->duty;
	if (next.duty == DUTY_MAINTENANCE && change->duty) /* asking again gives more time */
		next.maintenance_ms = rt_wall_ns(n->options.rt) / NS_PER_MS;
	if (next.duty == DUTY_MAINTENANCE && f->duty != DUTY_MAINTENANCE && sign && sign->is_there)
		next.stopping_lease = sign->lease;
	if (change->zone && strlen(change->zone) >= sizeof(next.zone))
		return why_set(why, OXE_INVAL, "a zone's name has at most %zu bytes", sizeof(next.zone) - 1);
	if (change->zone && zone_is_fixed(f)) {
		why_set(why, OXE_BUSY, "node %s takes its zone from its command line", f->name);
		why_hint(why, "change or remove its 'oxbowd --zone'");
		return OXE_BUSY;
	}
	if (change->zone) {
		snprintf(next.zone, sizeof(next.zone), "%s", change->zone);
		next.zone_is_assigned = true;
	}
	if (change->is_outdated)
		next.is_outdated = *change->is_outdated;
	if (change->is_lost && *change->is_lost && node_is_alive(n, id))
		return why_set(why, OXE_BUSY, "node %s is online, so it is not lost", f->name);
	if (change->is_lost)
		next.is_lost = *change->is_lost;
	fact_key(key, "node", id);
	return node_meta_put(n, key, fact_node_value(&next), f->revision, "the node", why);
}

int node_change(struct node *n, const char *ref, const struct node_change *change, struct node_info *out,
		struct node_why *why)
{
	struct uuid id;
	int err = n->meta->is_known ? node_resolve(n, ref, &id, why) : node_meta_away(n, why);
	if (!err)
		err = change_record(n, &id, change, why);
	if (err)
		return err;
	const struct fact_node *f = facts_node(&n->meta->facts, &id);
	if (!f)
		return why_set(why, OXE_NOENT, "the node was just removed");
	if (change->duty)
		LOG_INFO("node.duty", "node scheduling state changed", F_UUID("node", &id),
			 F_STR("duty", node_duty_name(*change->duty)));
	if (change->zone || change->is_outdated || change->is_lost)
		LOG_INFO("node.changed", "the node's zone or marks changed", F_UUID("node", &id),
			 F_STR("zone", f->zone), F_STR("outdated", f->is_outdated ? "yes" : "no"),
			 F_STR("lost", f->is_lost ? "yes" : "no"));
	node_describe(n, f, out);
	return 0;
}

/* Of a pool that is open here it is known, and the record may be a moment old. */
static bool has_volumes(const struct node *n, const struct fact_pool *f)
{
	const struct node_pool *here = pool_by_id(n, &f->id);
	return here && pool_is_open(here) ? pool_has_volumes(here) : f->has_volumes;
}

static void pool_describe(const struct node *n, const struct fact_pool *f, struct node_pool_record *out)
{
	const struct fact_load *load = facts_load(&n->meta->facts, &f->id);
	const struct fact_use *use;
	*out = (struct node_pool_record){.id = f->id,
					 .node_id = f->node_id,
					 .is_open = f->is_open,
					 .is_evacuating = f->is_evacuating,
					 .is_damaged = f->is_damaged,
					 .has_volumes = has_volumes(n, f),
					 .size_bytes = f->size_bytes,
					 .free_bytes = f->free_bytes};
	memcpy(out->name, f->name, sizeof(out->name));
	memcpy(out->tags, f->tags, sizeof(out->tags));
	node_call(n, &f->node_id, out->node_name);
	if (!load)
		return;
	list_for_each (use, &load->uses, link)
		out->copy_count += mirrored_has_copy(n, &use->volume->id, &f->id);
}

static int pool_record(struct node *n, const struct uuid *id, const char *tags, const bool *is_evacuating,
		       struct node_why *why)
{
	const struct fact_pool *f = facts_pool(&n->meta->facts, id);
	if (!f)
		return why_set(why, OXE_NOTREADY, "the pool is not registered in the metastore yet");
	struct fact_pool next = *f;
	if (tags)
		snprintf(next.tags, sizeof(next.tags), "%s", tags);
	if (is_evacuating)
		next.is_evacuating = *is_evacuating;
	return node_pool_record_swap(n, &next, why);
}

int node_pool_wish_set(struct node *n, const char *ref, const char *tags, const bool *is_evacuating,
		       struct node_pool_record *out, struct node_why *why)
{
	struct uuid id;
	int err = n->meta->is_known ? node_pool_resolve(n, ref, &id, why) : node_meta_away(n, why);
	if (!err && tags)
		err = node_tags_check(tags, why);
	if (!err)
		err = pool_record(n, &id, tags, is_evacuating, why);
	if (err)
		return err;
	const struct fact_pool *f = facts_pool(&n->meta->facts, &id);
	if (!f)
		return why_set(why, OXE_NOENT, "the pool was just removed");
	pool_describe(n, f, out);
	LOG_INFO("pool.changed", "pool tags or evacuation state changed", F_UUID("pool", &id),
		 F_STR("pool_name", out->name), F_STR("tags", out->tags),
		 F_STR("evacuating", out->is_evacuating ? "yes" : "no"));
	return 0;
}

void node_pool_record_walk(const struct node *n, bool (*fn)(void *ctx, const struct node_pool_record *p),
			   void *ctx)
{
	const struct fact_pool *f;
	struct node_pool_record record;
	if (!node_facts(n))
		return;
	list_for_each (f, &n->meta->facts.pools, link) {
		pool_describe(n, f, &record);
		if (!fn(ctx, &record))
			return;
	}
}
