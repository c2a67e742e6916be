/*
 * node_watch.c: what is only looked at: by metrics, by 'oxbow top'. Nothing here changes anything.
 */
#include "control/volume/volume.h"

#include "control/context/node_impl.h"

struct volume_ids {
	const struct facts *facts;
	struct id_list *list;
};

/* One that is being adopted is among the mirrored ones. */
static bool id_of_volume(void *ctx, const struct volume_info *v)
{
	struct volume_ids *ids = ctx;
	if (!facts_is_adopting(ids->facts, &v->id))
		id_push(ids->list, &v->id);
	return true;
}

int node_volume_ids(const struct node *n, const char *pool_ref, struct uuid **out, size_t *count,
		    struct node_why *why)
{
	struct id_list l = {0};
	const struct fact_volume *f;
	const struct node_pool *p, *only = NULL;
	int err = 0;
	if (*pool_ref && !(only = pool_by_ref(n, pool_ref, &err, why)))
		return err;
	list_for_each (p, &n->pools->list, link) {
		if (pool_is_open(p) && (!only || p == only))
			volume_walk(p->pool, id_of_volume, &(struct volume_ids){&n->meta->facts, &l});
	}
	list_for_each (f, &n->meta->facts.volumes, link) {
		if (!only || mirrored_has_copy(n, &f->id, &only->id))
			id_push(&l, &f->id);
	}
	*out = l.ids;
	*count = l.count;
	return 0;
}

bool node_exports_go_on(struct node *n, uint64_t *place,
			bool (*fn)(void *ctx, const char *name, const struct engine_stats *s), void *ctx)
{
	return engines_stats_go_on(n->options.engines, place, fn, ctx);
}

void node_traffic_collect(struct node *n, engine_traffic_fn *fn, void *ctx)
{
	engines_traffic_collect(n->options.engines, fn, ctx);
}

#define STATUS_BATCH 64u

/* Has `rt` fill in what it knows. The pointers stay good on the way there: the engine is closed by a later visit, and the pool is entered. */
static void statuses_fetch(struct node *n, struct rt *rt, struct node_pool *p, struct volume_status *all,
			   size_t count)
{
	struct {
		const struct mirror *mirror;
		bool may_be_stored, is_replica;
	} wanted[STATUS_BATCH] = {0};
	const struct pool *pool = p ? p->pool : NULL;
	bool wants_any = false;
	for (size_t i = 0; i < count; i++) {
		const struct replicated *v = p ? NULL : replicated_find(n, &all[i].id);
		wanted[i].mirror = v && v->rt == rt ? v->mirror : NULL;
		wanted[i].is_replica = facts_volume(&n->meta->facts, &all[i].id) != NULL;
		wanted[i].may_be_stored =
			p && uuid_is_nil(&all[i].pool_id) &&
			(!wanted[i].is_replica || replicated_member_here(n, &all[i].id) == pool);
		wants_any |= wanted[i].mirror || wanted[i].may_be_stored;
	}
	if (!wants_any)
		return;
	RT_VISIT(rt);
	for (size_t i = 0; i < count; i++) {
		if (wanted[i].mirror)
			volume_status_from_engine(&all[i], wanted[i].mirror, &n->pools->ways[rt_index(rt)]);
		if (wanted[i].may_be_stored)
			volume_status_from_pool(&all[i], pool, wanted[i].is_replica);
	}
}

void node_volumes_walk(struct node *n, const struct uuid *ids, size_t count,
		       void (*fn)(void *ctx, const struct node_volume *v), void *ctx)
{
	struct volume_status *all = mem_alloc(STATUS_BATCH * sizeof(*all));
	struct node_volume *shown = mem_zalloc(sizeof(*shown));
	struct node_pool *p;
	struct node_why why;
	for (size_t batch; (batch = u64_min(count, STATUS_BATCH)) > 0; ids += batch, count -= batch) {
		for (size_t i = 0; i < batch; i++)
			all[i] = (struct volume_status){.id = ids[i]};
		list_for_each (p, &n->pools->list, link) {
			if (!pool_is_open(p) || pool_enter(p, &why) != 0)
				continue;
			statuses_fetch(n, pool_reactor(p->pool), p, all, batch);
			(void)pool_leave(p, 0);
		}
		for (unsigned i = 0; i < rt_reactor_count(n->options.rt); i++)
			statuses_fetch(n, rt_reactor(n->options.rt, i), NULL, all, batch);

		for (const struct volume_status *s = all; s < all + batch; s++) {
			const struct fact_volume *f = facts_volume(&n->meta->facts, &s->id);
			if (f)
				replicated_describe(n, f, s, shown);
			else if (!pool_name_is_system(s->stored.name) && (p = pool_by_id(n, &s->pool_id)))
				local_describe(p, s, shown);
			else
				continue;
			fn(ctx, shown);
		}
	}
	free(shown);
	free(all);
}

struct engines *node_engines(const struct node *n)
{
	return n->options.engines;
}
