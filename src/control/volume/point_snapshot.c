/* point_snapshot.c: which volumes may have hidden snapshots, and which have some. volume_io.c has the calls that enter a volume. */
#include "control/volume/point_snapshot.h"

#include "control/context/node_impl.h"
#include "data/replication/incomplete.h"
#include "data/replication/mirror_points.h"

#define RESUME_PARTS                                                                                         \
	5 /* after a pool was low, this part of it must be free, so that not every minute begins a new chain */

/* Another node's pool is known only by its record. */
static bool pool_lacks_space(const struct node *n, const struct uuid *pool_id, uint64_t parts)
{
	const struct node_pool *p = pool_by_id(n, pool_id);
	const struct fact_pool *record = facts_pool(&n->meta->facts, pool_id);
	struct pool_stats s;
	if (record && (record->is_full || record->free_bytes < fact_pool_capacity_bytes(record) / parts))
		return true;
	if (!p || !pool_is_open(p))
		return false;
	pool_stats(p->pool, &s);
	return s.disk_is_full || s.free_bytes < (s.total_bytes - s.unbacked_bytes) / parts;
}

/* `pool_id` is nil for a replicated volume. NULL: none is low. */
static const struct uuid *low_pool_find(const struct node *n, const struct uuid *volume_id,
					const struct uuid *pool_id, uint64_t parts)
{
	if (!uuid_is_nil(pool_id))
		return pool_lacks_space(n, pool_id, parts) ? pool_id : NULL;
	const struct fact_view *view = facts_view(&n->meta->facts, volume_id);
	for (uint32_t i = 0; view && i < view->count; i++)
		if (view->roles[i] == VIEW_MEMBER && pool_lacks_space(n, &view->pools[i], parts))
			return &view->pools[i];
	return NULL;
}

static const char *pool_name_of(const struct node *n, const struct uuid *pool_id)
{
	const struct fact_pool *record = facts_pool(&n->meta->facts, pool_id);
	const struct node_pool *p = pool_by_id(n, pool_id);
	return p ? p->name : record ? record->name : "(unknown)";
}

int point_volume_check(const struct volume_io *io, bool was_low, struct node_why *why)
{
	const struct node *n = io->node;
	const struct uuid *low_id =
		low_pool_find(n, &io->id, &io->pool_id, was_low ? RESUME_PARTS : FACT_LOW_PARTS);
	if (!low_id)
		return 0;
	why_set(why, OXE_NOSPC,
		"pool %s is low on space, so restore points have stopped until %u%% of it is free",
		pool_name_of(n, low_id), 100u / RESUME_PARTS);
	why_hint(why, "free some space, or grow the pool; see 'oxbow pool show %s'", pool_name_of(n, low_id));
	return OXE_NOSPC;
}

bool point_volume_is_own(const struct node *n, const struct uuid *volume_id, uint64_t history)
{
	const struct fact_view *view = facts_view(&n->meta->facts, volume_id);
	const struct replicated *v = replicated_find(n, volume_id);
	if (!view)
		return !v;
	return v && v->mirror && mirror_history(v->mirror) == history &&
	       uuid_equal(mirror_engine_id(v->mirror), &view->engine_id);
}

/* ---- finding them ---- */

static bool layer_look(void *has_one, const struct replica_layer *layer)
{
	return !(*(bool *)has_one = point_snapshot_name_is(layer->name));
}

static bool snapshot_look(void *has_one, const struct snapshot_info *s)
{
	return !(*(bool *)has_one = point_snapshot_name_is(s->name));
}

struct search {
	const struct pool *pool;
	struct id_list *found;
};

static bool local_look(void *ctx, const struct volume_info *v)
{
	const struct search *search = ctx;
	bool has_one = false;
	snapshot_walk_any(search->pool, &v->id, snapshot_look, &has_one);
	if (has_one)
		id_push(search->found, &v->id);
	return true;
}

void point_volumes_list(struct node *n, bool only_low, struct id_list *volume_ids)
{
	const struct replicated *v;
	const struct node_pool *p;
	replicated_for_each (v, n) {
		bool has_one = false;
		if (v->mirror && (!only_low || mirror_was_refused_space(v->mirror) ||
				  low_pool_find(n, &v->id, &(struct uuid){0}, FACT_LOW_PARTS)))
			mirror_snapshot_walk_any(v->mirror, layer_look, &has_one);
		if (has_one)
			id_push(volume_ids, &v->id);
	}
	list_for_each (p, &n->pools->list, link)
		if (pool_is_open(p) && (!only_low || pool_lacks_space(n, &p->id, FACT_LOW_PARTS)))
			volume_walk(p->pool, local_look, &(struct search){p->pool, volume_ids});
}
