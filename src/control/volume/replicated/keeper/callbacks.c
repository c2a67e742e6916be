/*
 * callbacks.c: answers what an engine asks of its node. Each call comes on the engine's data reactor.
 *
 * What a client's request may need is published beforehand. What only a starting engine needs is fetched by a visit to the control reactor,
 * which that engine needs for the metastore anyway.
 */
#include "control/volume/replicated/keeper/private.h"

#include "control/context/node_impl.h"
#include "control/record/document.h"
#include "control/volume/replicated/parts/data_key.h"
#include "control/volume/replicated/parts/decided.h"
#include "control/volume/replicated/parts/suspects.h"

#include <stdatomic.h>

static constexpr uint64_t CATCH_UP_NS = 100 * NS_PER_MS;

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

void keepers_pools_publish(struct node *n)
{
	const struct facts *facts = &n->meta->facts;
	const struct fact_pool *p;
	size_t size_bytes = sizeof(struct published_pools);
	list_for_each (p, &facts->pools, link)
		size_bytes += sizeof(struct published_pool);
	bool has_points =
		false; /* then any pool may have hidden snapshots, which also go once it is full (P5) */
	document_for_each(d, facts, DOCUMENT_SCHEDULE) has_points |= document_u64(d->value, "every_s") != 0;
	struct published_pools *next = mem_zalloc(size_bytes), *before = n->replicated->pools[0];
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
	n->replicated->pools[0] = next;
	for (unsigned i = 1; i < rt_reactor_count(n->options.rt); i++) {
		RT_CLAIM(rt_reactor(n->options.rt, i));
		n->replicated->pools[i] = next;
	}
	free(before);
}

void keeper_publish(struct volume_keeper *k)
{
	const struct replicated *v = &k->v;
	k->is_known_to_differ = document_scrub_differs(&v->node->meta->facts, &v->id);
	k->is_recovering = fact_view_is_recovering(facts_view(&v->node->meta->facts, &v->id));
}

static struct published_pool pool_find(const struct replicated *v, const struct uuid *pool_id)
{
	assert(rt_may_change(v->rt));
	const struct published_pools *all = v->node->replicated->pools[rt_index(v->rt)];
	for (size_t i = 0; all && i < all->count; i++)
		if (uuid_equal(&all->pools[i].id, pool_id))
			return all->pools[i];
	return (struct published_pool){0};
}

static void pool_space(void *volume, const struct uuid *pool_id, struct mirror_pool_space *out)
{
	const struct published_pool pool = pool_find(volume, pool_id);
	if (pool.knows_space)
		*out = pool.space;
}

static bool others_recover_in(void *volume, const struct uuid *pool_id, const struct uuid *volume_id)
{
	const struct replicated *v = volume;
	assert(uuid_equal(volume_id, &v->id));
	return pool_find(v, pool_id).recovering > keeper_of(v)->is_recovering;
}

static bool is_shut_down(void *volume, const struct uuid *pool_id)
{
	return pool_find(volume, pool_id).is_shut_down;
}

static bool is_online(void *volume, const struct uuid *pool_id)
{
	return pool_find(volume, pool_id).is_online;
}

static bool is_known_to_differ(void *volume, const struct uuid *volume_id)
{
	const struct replicated *v = volume;
	assert(uuid_equal(volume_id, &v->id));
	return keeper_of(v)->is_known_to_differ;
}

static struct replica *replica_new(void *volume, const struct uuid *pool_id, const struct uuid *volume_id)
{
	const struct replicated *v = volume;
	return pool_way_new(v->node, v->rt, pool_id, volume_id);
}

/* ---- posted ---- */

void keeper_suspects_review(struct volume_keeper *k, const struct fact_volume *f,
			    const struct mirror_status *s)
{
	list_del(&k->suspecting);
	if (s->suspects)
		list_add_tail(&k->v.node->replicated->suspecting, &k->suspecting);
	suspects_review(&k->v, f, s);
}

static void review_main(void *keeper)
{
	struct volume_keeper *k = keeper;
	const struct replicated *v = &k->v;
	const struct fact_volume *f = facts_volume(&v->node->meta->facts, &v->id);
	k->has_reviewer = false;
	if (v->mirror && f && f->state == FACT_LIVE && uuid_equal(&f->home_id, &v->node->id)) {
		struct mirror_status s;
		mirror_status(v->mirror, &s);
		keeper_suspects_review(k, f, &s);
	}
	(void)replicated_release(v, 0);
}

void keeper_suspects_poke(struct volume_keeper *k)
{
	replicated_poke(&k->v);
	if (!k->v.mirror || !k->lock.holder || k->has_reviewer)
		return;
	k->has_reviewer = true;
	replicated_hold(&k->v);
	fiber_spawn(k->v.node->options.rt, "mirrored.suspects", review_main, k);
}

static void change_arrive(void *volume)
{
	const struct replicated *v = volume;
	keeper_of(v)->is_change_posted = false;
	keeper_suspects_poke(keeper_of(v));
}

/* The keeper outlives the message, which arrives before mirror_close has returned. */
static void changed(void *volume, const struct uuid *volume_id)
{
	const struct replicated *v = volume;
	assert(uuid_equal(volume_id, &v->id));
	if (rt_may_change(rt_control(v->rt)))
		keeper_suspects_poke(keeper_of(v));
	else if (!atomic_exchange(&keeper_of(v)->is_change_posted, true))
		rt_post(rt_control(v->rt), change_arrive, volume);
}

/* ---- fetched ---- */

/* A primary that has not heard of its successor would take the volume back, again and again. The successor wrote the in-sync set after it was
 * named, so a node whose records are as new as that set knows. */
static bool may_claim(void *volume, const struct uuid *volume_id, uint64_t view_revision)
{
	struct node *n = ((const struct replicated *)volume)->node;
	RT_VISIT(n->options.rt);
	/* On a move the set was written a moment ago, and clients wait. */
	if (n->meta->revision < view_revision)
		node_facts_wait(n, view_revision - 1, rt_now_ns(n->options.rt) + CATCH_UP_NS);
	const struct fact_volume *f = facts_volume(&n->meta->facts, volume_id);
	return n->meta->revision >= view_revision && f && uuid_equal(&f->home_id, &n->id);
}

static size_t pools_list(void *volume, struct uuid **out)
{
	const struct node *n = ((const struct replicated *)volume)->node;
	RT_VISIT(n->options.rt);
	return replicated_pools_list(n, out);
}

static bool is_own_keepsake(void *volume, const struct keepsake *kept)
{
	const struct node *n = ((const struct replicated *)volume)->node;
	RT_VISIT(n->options.rt);
	const struct fact_volume *f = facts_volume(&n->meta->facts, &kept->view.volume_id);
	uint64_t created_wall_ns = 0;
	struct js *record = js_load((const char *)kept->record, kept->record_bytes);
	bool has_time = js_u64(js_get(record, "created_wall_ns"), &created_wall_ns);
	js_free(record);
	return f && has_time && incarnation_equal(incarnation_of(f->id, created_wall_ns), INCARNATION_OF(f));
}

static bool accepts_keepsake(void *volume, const struct uuid *pool_id, const struct keepsake *kept)
{
	const struct replicated *v = volume;
	RT_VISIT(v->node->options.rt);
	if (!uuid_equal(&kept->view.volume_id, &v->id))
		return true;
	bool accepts = data_key_accepts(v, kept);
	if (accepts) {
		const bool has_lease = decided_lease_accepts(v, kept); /* one new start serves for both */
		accepts = decided_accepts(v, pool_id, kept) && has_lease;
	}
	if (!accepts)
		replicated_poke(v);
	return accepts;
}

static bool has_overruled(void *volume, const struct keepsake *later, const struct view *kept)
{
	RT_VISIT(((const struct replicated *)volume)->node->options.rt);
	const struct decisions decided = decisions_of_keepsake(later);
	return overruled_covers(&decided.overruled, kept);
}

/* ---- on the control reactor ---- */

static struct node *node_of(struct engine_notes *notes)
{
	return container_of(notes, struct volume_keeper, notes)->v.node;
}

static int notes_set(struct engine_notes *notes, const struct uuid *volume_id, enum pool_note_kind kind,
		     const void *data, uint32_t len_bytes)
{
	return node_note_set(node_of(notes), volume_id, kind, data, len_bytes);
}

static int notes_get(struct engine_notes *notes, const struct uuid *volume_id, enum pool_note_kind kind,
		     void *data, uint32_t *len_bytes)
{
	return replicated_host_note_get(node_of(notes), volume_id, kind, data, len_bytes);
}

/* Counted here, because an engine that is being closed can no longer be asked what it waits for. */
static struct meta *view_call_begin(void *keeper)
{
	struct volume_keeper *k = keeper;
	struct meta *m = node_meta_enter(k->v.node);
	k->metastore_calls += m != nullptr;
	return m;
}

static void view_call_end(void *keeper, int err)
{
	struct volume_keeper *k = keeper;
	assert(k->metastore_calls > 0);
	k->metastore_calls--;
	node_meta_leave(k->v.node, err);
}

void keeper_callbacks_init(struct volume_keeper *k)
{
	k->notes = (struct engine_notes){.set = notes_set, .get = notes_get};
	views_init(&k->views, view_call_begin, view_call_end, k);
}

void keeper_callbacks_set(struct volume_keeper *k, struct mirror_options *o)
{
	keeper_publish(k);
	o->ctx = &k->v;
	o->replica_new = replica_new;
	o->changed = changed;
	o->may_claim = may_claim;
	o->pool_space = pool_space;
	o->others_recover_in = others_recover_in;
	o->is_shut_down = is_shut_down;
	o->is_known_to_differ = is_known_to_differ;
	o->pools_list = pools_list;
	o->is_own_keepsake = is_own_keepsake;
	o->accepts_keepsake = accepts_keepsake;
	o->has_overruled = has_overruled;
	o->is_online = is_online;
}
