/*
 * mirrored_callbacks.c: answers what an engine asks of its node. Each call comes on the engine's data reactor.
 *
 * What a client's request may need is published beforehand. What only a starting engine needs is fetched by a visit to the control reactor,
 * which that engine needs for the metastore anyway.
 */
#include "control/volume/mirrored/mirrored.h"

#include "control/context/node_impl.h"
#include "control/record/document.h"

#include <stdatomic.h>

#define CATCH_UP_NS (100 * NS_PER_MS)

/* ---- published ---- */

struct published_pool {
	struct uuid id;
	struct mirror_pool_space space;
	uint8_t recovering; /* volumes, counted up to 2: one may be the asker's */
	bool knows_space, is_shut_down, is_online;
};

/* Never changed, and shared by all reactors. */
struct published_pools {
	size_t count;
	struct published_pool pools[];
};

void mirrored_pools_publish(struct node *n)
{
	const struct facts *facts = &n->meta->facts;
	const struct fact_pool *p;
	size_t size_bytes = sizeof(struct published_pools);
	list_for_each (p, &facts->pools, link)
		size_bytes += sizeof(struct published_pool);
	bool has_points =
		false; /* then any pool may have hidden snapshots, which also go once it is full (P5) */
	document_for_each(d, facts, DOCUMENT_SCHEDULE) has_points |= document_u64(d->value, "every_s") != 0;
	struct published_pools *next = mem_zalloc(size_bytes), *before = n->mirrors->pools[0];
	list_for_each (p, &facts->pools, link) {
		const struct fact_node *node = facts_node(facts, &p->node_id);
		const struct fact_load *load = facts_load(facts, &p->id);
		struct published_pool *out = &next->pools[next->count++];
		out->id = p->id;
		out->knows_space = p->size_bytes != 0;
		/* The record may understate the free space, and must not veto a rebuild that would fit. */
		out->space.free_bytes = p->free_bytes + fact_pool_capacity_bytes(p) / FACT_FREE_PARTS;
		out->space.is_low = fact_pool_is_low(p);
		out->space.file_system_is_full = p->is_file_system_full;
		out->space.is_full = p->is_full;
		out->recovering = has_points ? 2 : load ? (uint8_t)u64_min(load->recovering, 2) : 0;
		out->is_online = pool_is_served(n, p);
		out->is_shut_down = node && node->is_restarting && !n->options.replaces_soon;
	}
	if (before && before->count == next->count && memcmp(before, next, size_bytes) == 0) {
		free(next);
		return;
	}
	n->mirrors->pools[0] = next;
	for (unsigned i = 1; i < rt_reactor_count(n->options.rt); i++) {
		RT_CLAIM(rt_reactor(n->options.rt, i));
		n->mirrors->pools[i] = next;
	}
	free(before);
}

void mirrored_publish(struct mirrored *v)
{
	v->is_known_to_differ = document_scrub_differs(&v->node->meta->facts, &v->id);
	v->is_recovering = fact_view_is_recovering(facts_view(&v->node->meta->facts, &v->id));
}

static struct published_pool pool_find(const struct mirrored *v, const struct uuid *pool_id)
{
	assert(rt_may_change(v->rt));
	const struct published_pools *all = v->node->mirrors->pools[rt_index(v->rt)];
	for (size_t i = 0; all && i < all->count; i++)
		if (uuid_equal(&all->pools[i].id, pool_id))
			return all->pools[i];
	return (struct published_pool){0};
}

static void pool_space(void *keeper, const struct uuid *pool_id, struct mirror_pool_space *out)
{
	const struct published_pool pool = pool_find(keeper, pool_id);
	if (pool.knows_space)
		*out = pool.space;
}

static bool others_recover_in(void *keeper, const struct uuid *pool_id, const struct uuid *volume_id)
{
	const struct mirrored *v = keeper;
	assert(uuid_equal(volume_id, &v->id));
	return pool_find(v, pool_id).recovering > v->is_recovering;
}

static bool is_shut_down(void *keeper, const struct uuid *pool_id)
{
	return pool_find(keeper, pool_id).is_shut_down;
}

static bool is_online(void *keeper, const struct uuid *pool_id)
{
	return pool_find(keeper, pool_id).is_online;
}

static bool is_known_to_differ(void *keeper, const struct uuid *volume_id)
{
	const struct mirrored *v = keeper;
	assert(uuid_equal(volume_id, &v->id));
	return v->is_known_to_differ;
}

static struct replica *replica_new(void *keeper, const struct uuid *pool_id, const struct uuid *volume_id)
{
	const struct mirrored *v = keeper;
	return pool_way_new(v->node, v->rt, pool_id, volume_id);
}

/* ---- posted ---- */

static void change_arrive(void *keeper)
{
	struct mirrored *v = keeper;
	v->is_change_posted = false;
	mirrored_suspects_poke(v);
}

/* The keeper outlives the message, which arrives before mirror_close has returned. */
static void changed(void *keeper, const struct uuid *volume_id)
{
	struct mirrored *v = keeper;
	assert(uuid_equal(volume_id, &v->id));
	if (rt_may_change(rt_control(v->rt)))
		mirrored_suspects_poke(v);
	else if (!atomic_exchange(&v->is_change_posted, true))
		rt_post(rt_control(v->rt), change_arrive, v);
}

/* ---- fetched ---- */

/* A primary that has not heard of its successor would take the volume back, again and again. The successor wrote the in-sync set after it was
 * named, so a node whose records are as new as that set knows. */
static bool may_claim(void *keeper, const struct uuid *volume_id, uint64_t view_revision)
{
	struct node *n = ((const struct mirrored *)keeper)->node;
	RT_VISIT(n->options.rt);
	/* On a move the set was written a moment ago, and clients wait. */
	if (n->meta->revision < view_revision)
		node_facts_wait(n, view_revision - 1, rt_now_ns(n->options.rt) + CATCH_UP_NS);
	const struct fact_volume *f = facts_volume(&n->meta->facts, volume_id);
	return n->meta->revision >= view_revision && f && uuid_equal(&f->home_id, &n->id);
}

size_t mirrored_pools_list(void *keeper, struct uuid **out)
{
	const struct node *n = ((const struct mirrored *)keeper)->node;
	const struct fact_pool *pool;
	struct id_list list = {0};
	RT_VISIT(n->options.rt);
	list_for_each (pool, &n->meta->facts.pools, link)
		id_push(&list, &pool->id);
	*out = list.ids;
	return list.count;
}

static bool is_own_keepsake(void *keeper, const struct keepsake *kept)
{
	const struct node *n = ((const struct mirrored *)keeper)->node;
	RT_VISIT(n->options.rt);
	const struct fact_volume *f = facts_volume(&n->meta->facts, &kept->view.volume_id);
	uint64_t created_wall_ns = 0;
	struct js *record = js_load((const char *)kept->record, kept->record_bytes);
	bool has_time = js_u64(js_get(record, "created_wall_ns"), &created_wall_ns);
	js_free(record);
	return f && has_time && incarnation_equal(incarnation_of(f->id, created_wall_ns), INCARNATION_OF(f));
}

static bool accepts_keepsake(void *keeper, const struct uuid *pool_id, const struct keepsake *kept)
{
	struct node *n = ((const struct mirrored *)keeper)->node;
	RT_VISIT(n->options.rt);
	if (!mirrored_accepts_keepsake(n, kept))
		return false;
	const bool has_lease = mirrored_lease_accepts(n, kept); /* one new start serves for both */
	return mirrored_decisions_accept(n, pool_id, kept) && has_lease;
}

static bool has_overruled(void *keeper, const struct keepsake *later, const struct view *kept)
{
	RT_VISIT(((const struct mirrored *)keeper)->node->options.rt);
	const struct decisions decided = decisions_of_keepsake(later);
	return overruled_covers(&decided.overruled, kept);
}

void mirrored_callbacks_set(struct mirrored *v, struct mirror_options *o)
{
	mirrored_publish(v);
	o->ctx = v;
	o->replica_new = replica_new;
	o->changed = changed;
	o->may_claim = may_claim;
	o->pool_space = pool_space;
	o->others_recover_in = others_recover_in;
	o->is_shut_down = is_shut_down;
	o->is_known_to_differ = is_known_to_differ;
	o->pools_list = mirrored_pools_list;
	o->is_own_keepsake = is_own_keepsake;
	o->accepts_keepsake = accepts_keepsake;
	o->has_overruled = has_overruled;
	o->is_online = is_online;
}
