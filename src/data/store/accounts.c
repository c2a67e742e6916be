/* accounts.c: the layers' sizes, added up by volume and by what they are kept for. See pool_usage.h. */
#include "data/store/pool_usage.h"

#include "base/array.h"
#include "data/store/held_layer.h"
#include "data/store/store.h"
#include "data/store/trash.h"

static enum space_use use_of(const struct layer *l)
{
	while (l->is_point && l->child_count == 1)
		l = list_first(&l->children, struct layer, sibling);
	if (!l->sealed)
		return SPACE_HEAD;
	if (layer_is_snapshot(l))
		return SPACE_SNAPSHOTS;
	if (l->named && !layer_name_is_held(l->name))
		return SPACE_RECOVERY;
	return l->child_count > 1 ? SPACE_CLONES : SPACE_DELETING;
}

struct space_account *pool_accounts(const struct pool *pool, size_t *count)
{
	RT_VISIT(pool->rt);
	struct space_account *all = NULL, deleted = {0};
	size_t capacity = 0;
	const struct volume *v;
	const struct layer *l;
	*count = 0;
	trash_count(pool);
	list_for_each (v, catalog_volumes(pool->catalog), age) {
		if (pool_name_is_trash(v->name)) { /* the rest of it counts as free */
			list_for_each (l, &v->layers, in_volume)
				deleted.bytes[SPACE_CLONES] += layer_live_bytes(l);
			continue;
		}
		struct space_account one = {.volume_id = v->id};
		memcpy(one.name, v->name, sizeof(one.name));
		list_for_each (l, &v->layers, in_volume)
			one.bytes[v->flags & VOLUME_FRESH ? SPACE_RECOVERY : use_of(l)] +=
				layer_live_bytes(l);
		ARRAY_MAKE_SPACE(all, *count, capacity);
		all[(*count)++] = one;
	}
	list_for_each (l, catalog_nameless(pool->catalog), nameless)
		if (!l->volume)
			deleted.bytes[use_of(l)] += layer_live_bytes(l);
	ARRAY_MAKE_SPACE(all, *count, capacity);
	all[(*count)++] = deleted;
	return all;
}

/* The list of layers is in the order of their creation, which a rebuild upsets, so the chain decides. Only a local volume can have
 * snapshots beside its chain, after a revert. */
static const struct layer **snapshots_in_order(const struct volume *v)
{
	const struct layer **all = mem_alloc((v->snapshot_count + 1) * sizeof(const struct layer *)), *l;
	uint32_t missing = v->snapshot_count, count = 0;
	for (l = v->head; missing && l && l->volume == v; l = l->parent)
		if (layer_is_snapshot(l))
			all[--missing] = l;
	if (!missing)
		return all;
	list_for_each (l, &v->layers, in_volume)
		if (layer_is_snapshot(l))
			all[count++] = l;
	assert(count == v->snapshot_count);
	return all;
}

struct uuid *volume_snapshot_ids(const struct pool *pool, const struct uuid *volume_id, size_t *count)
{
	RT_CLAIM(pool->rt);
	const struct volume *v = catalog_volume_by_id(pool->catalog, volume_id);
	*count = v ? v->snapshot_count : 0;
	if (!*count)
		return NULL;
	const struct layer **all = snapshots_in_order(v);
	struct uuid *ids = mem_alloc(*count * sizeof(*ids));
	for (size_t i = 0; i < *count; i++)
		ids[i] = all[i]->id;
	free(all);
	return ids;
}

struct volume_space volume_space(const struct pool *pool, const struct uuid *volume_id)
{
	RT_CLAIM(pool->rt);
	const struct volume *v = catalog_volume_by_id(pool->catalog, volume_id);
	struct volume_space out = {.snapshot_count = v ? v->snapshot_count : 0};
	const struct layer *l;
	if (v && v->trash.held_bytes)
		trash_count(pool);
	for (l = v ? volume_origin(v) : NULL; l; l = l->parent)
		out.deleted_origin_bytes += l->volume && !layer_is_trashed(l) ? 0 : layer_live_bytes(l);
	if (!out.snapshot_count)
		return out;
	list_for_each (l, &v->layers, in_volume)
		out.delta_bytes += layer_is_unread(l) ? 0 : layer_live_bytes(l);
	const struct layer **all = snapshots_in_order(v);
	for (l = all[0]; l && l->volume == v; l = l->parent)
		out.delta_bytes -= layer_live_bytes(l);
	/* All that a hidden snapshot and the layer above it can have in common may go when they are merged. */
	for (l = v->head; l != all[0] && l->parent && l->parent->volume == v; l = l->parent)
		if (l->parent->is_point)
			out.delta_bytes -= u64_min(out.delta_bytes,
						   u64_min(layer_live_bytes(l), layer_live_bytes(l->parent)));
	free(all);
	return out;
}
