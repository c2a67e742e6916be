/* old_map.c: the entries that a layer still has in format 3. The first record about one moves it, and makes its unused blocks holes. */
#include "data/store/migrate/import.h"

/* A replay compares the clusters of its records again, one at a time. So a checkpoint follows each 256 MiB of them. */
#define CHECKPOINT_READS NARROW(4096u, 16u)

bool layer_has_old_map(const struct layer *l)
{
	return pool_is_importing(l->map.pool) && (l->map.root.page || !list_empty(&l->map.pages));
}

bool import_has_space(const struct pool *pool)
{
	struct space_numbers n;
	space_numbers(pool->space, &n);
	return pool->replaying || checkpoint_affords(pool, n.reserve_clusters / 4 * PAGES_PER_CLUSTER);
}

int old_map_find(struct fetch *f, struct layer *l, uint32_t index, uint32_t *end, struct cow_entry *out)
{
	struct tree *t = &l->map;
	struct page *p = NULL;
	if (!layer_has_old_map(l) || index / PAGE_FANOUT >= tree_leaf_capacity(t->root.height))
		return 0;
	for (unsigned level = t->root.height; level-- > 0;) {
		const uint64_t span = tree_leaf_capacity(level + 2);
		*end = (uint32_t)u64_min(*end, (index / span + 1) * span);
		if (p && !page_has_child(p, index / span))
			return 0;
		int err = fetch_page(f, t, level, index / span, false, &p);
		if (err)
			return err;
	}
	assert(p); /* a tree without height has no capacity */
	const struct map_entry *e = map_entry_view(p, index);
	uint32_t count = 1;
	while (!e->cluster && index + count < *end && memcmp(e, e + count, sizeof(*e)) == 0)
		count++;
	*end = index + count;
	*out = (struct cow_entry){
		.defined = e->defined, .zero = e->zero, .lost = e->lost, .is_legacy = e->defined != 0};
	FOR_EACH_BLOCK (b, entry_data(out))
		out->address[b] = (uint64_t)e->cluster * COW_BLOCKS + b;
	return e->cluster && !f->skips_sums ? old_checksums_find(f, l, e->cluster, out) : 0;
}

void old_map_remove(struct layer *l, uint32_t index, uint32_t end, uint64_t seq)
{
	struct map_entry *e =
		(struct map_entry *)page_edit(page_peek(&l->map, 0, index / PAGE_FANOUT, NULL)) +
		index % PAGE_FANOUT;
	const uint16_t data = e->defined & (uint16_t)~e->zero;
	if (data && data != UINT16_MAX)
		holes_add(l->map.pool, e->cluster, (uint16_t)~data, seq, true);
	layer_count_clusters(l, -(data != 0));
	layer_count_blocks(l, mask_count(data));
	memset(e, 0, (end - index) * sizeof(*e));
	struct pool *pool = l->map.pool;
	struct import *import = pool->import;
	if (!pool->replaying &&
	    import->compared_clusters >= import->compared_at_checkpoint + CHECKPOINT_READS) {
		import->compared_at_checkpoint = import->compared_clusters;
		checkpoint_ask_spread(pool);
	}
}

int old_map_forget(struct fetch *f, struct layer *l, uint32_t index, uint32_t *end)
{
	struct cow_entry old = {0};
	int err = l->map.lost ? 0 : old_map_find(f, l, index, end, &old);
	if (err || !old.is_legacy)
		return err;
	struct map_entry *entries = page_edit(page_peek(&l->map, 0, index / PAGE_FANOUT, NULL));
	memset(entries + index % PAGE_FANOUT, 0, (*end - index) * sizeof(*entries));
	layer_count_clusters(l, -(entry_data(&old) != 0));
	layer_count_blocks(l, mask_count(entry_data(&old)));
	return 0;
}

const char *old_leaf_fault(const void *payload, uint64_t cluster_count)
{
	const struct map_entry *entries = payload;
	for (const struct map_entry *e = entries; e < entries + PAGE_FANOUT; e++) {
		if (e->zero & ~e->defined)
			return "a block is zero but not defined";
		if (e->lost & ~e->zero)
			return "a block is marked lost but has data";
		if (((e->defined & ~e->zero) != 0) != (e->cluster != 0))
			return "data blocks and cluster disagree";
		if (e->cluster >= cluster_count)
			return "a cluster lies beyond the end of the pool";
	}
	return nullptr;
}

uint32_t old_leaf_cluster(const struct page *leaf, uint32_t index)
{
	return map_entry_view(leaf, index)->cluster;
}

int old_clusters_walk(struct pool *pool, void (*fn)(void *ctx, uint32_t cluster), void *ctx)
{
	const struct table *t = &pool->table;
	struct layer *l;
	for (const struct table_run *r = t->runs; r < t->runs + t->run_count; r++)
		for (uint32_t cluster = r->first; cluster < r->first + r->count; cluster++)
			fn(ctx, cluster);
	list_for_each (l, catalog_layers(pool->catalog), age) {
		struct page *p;
		int err;
		for (uint64_t leaf = 0; (err = page_next_leaf(&l->map, &leaf, &p)) == 0; leaf++) {
			for (uint32_t i = 0; i < PAGE_FANOUT; i++)
				if (old_leaf_cluster(p, i))
					fn(ctx, old_leaf_cluster(p, i));
			page_unpin(p);
		}
		if (err != OXE_NOENT)
			return err;
	}
	return 0;
}
