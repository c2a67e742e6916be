/*
 * cow_map.c: finding and splitting the leaves of a layer's map.
 *
 * It is a radix tree like the others (cache.h), but a leaf reaches up to the next one that exists. So a layer takes pages for what it has,
 * however that is scattered. A split changes no entry, and needs no record (W3).
 */
#include "data/store/cow/cow_impl.h"

/* Among the leaves under a page, the last one up to `target`. Lowers *next to the first that may exist after that. */
static int leaf_search(struct fetch *f, struct tree *t, unsigned level, uint64_t index, uint64_t target,
		       uint64_t *next, struct page **leaf)
{
	struct page *p;
	int err = fetch_page(f, t, level, index, false, &p);
	if (err || level == 0) {
		*leaf = p;
		return err;
	}
	const uint64_t span = tree_leaf_capacity(level), first = index * PAGE_FANOUT;
	const uint64_t after = u64_min(target / span + 1, first + PAGE_FANOUT);
	for (uint64_t child = after; child < first + PAGE_FANOUT && child * span < *next; child++)
		if (page_has_child(p, child))
			*next = child * span;
	for (uint64_t child = after; !err && !*leaf && child-- > first;)
		if (page_has_child(p, child))
			err = leaf_search(f, t, level - 1, child, target, next, leaf);
	return err;
}

int map_leaf(struct fetch *f, struct tree *t, uint32_t index, uint32_t *end, struct page **leaf)
{
	assert(index < *end);
	const uint64_t target = index / LEAF_CLUSTERS;
	uint64_t next = u64_div_up(*end, LEAF_CLUSTERS);
	*leaf = NULL;
	if (t->lost)
		return OXE_CORRUPT;
	if (!t->root.height || (!t->root.page && list_empty(&t->pages)))
		return 0;
	if (next == target + 1)
		*leaf = page_peek(t, 0, target, NULL);
	int err = *leaf ? 0 : leaf_search(f, t, t->root.height - 1, 0, target, &next, leaf);
	*end = (uint32_t)u64_min(*end, next * LEAF_CLUSTERS);
	return err;
}

int map_find(struct fetch *f, struct layer *l, uint32_t index, uint32_t *end, struct cow_entry *out)
{
	struct page *leaf;
	int err = map_leaf(f, l->blocks, index, end, &leaf);
	entry_clear(out);
	if (leaf)
		*end = (uint32_t)u64_min(*end, leaf_find(page_view(leaf), index, out));
	return err || out->defined || !cow_is_converting(f->pool) ? err : legacy_find(f, l, index, end, out);
}

int map_leaf_prepare(struct fetch *f, struct layer *l, uint32_t index, bool may_grow, struct page **leaf)
{
	struct tree *t = l->blocks;
	struct page *parent, *upper;
	uint32_t end = index + 1;
	int err = map_leaf(f, t, index, &end, leaf);
	if (err || (*leaf && leaf_has_room(page_view(*leaf))))
		return err;
	if (!may_grow)
		return OXE_NOSPC;
	if (!*leaf)
		return fetch_want(f, t, 0, 0, true);

	const uint32_t point = leaf_split_point(page_view(*leaf), index);
	err = fetch_page(f, t, 1, point / PAGE_FANOUT, true, &parent);
	if (err || page_has_child(parent, point))
		return err ?: OXE_CORRUPT;
	struct leaf_disk *lower = page_edit(*leaf); /* first: a new page may evict a clean one */
	err = page_get(t, 0, point, true, &upper);
	assert(!err); /* nor has it suspended: its parent is resident */
	memcpy(page_edit(upper), lower, sizeof(*lower));
	leaf_cut_before(page_edit(upper), point * LEAF_CLUSTERS);
	leaf_cut_from(lower, point * LEAF_CLUSTERS);
	page_unpin(upper);
	return COW_AGAIN;
}

/* The leaf before an inner page may reach under it. Those entries miss records too, and must not free their blocks one day. */
int map_page_disown(struct tree *t, unsigned level, uint64_t index)
{
	uint64_t first = index * tree_leaf_capacity(level + 1);
	struct fetch f = {.pool = t->pool};
	struct page *before = NULL;
	t->pool->records_lost++;
	int err = page_disown(t, first);
	if (err || level == 0 || first == 0 || t->kind != PAGE_BLOCKS)
		return err;
	const uint32_t cut = (uint32_t)(first * LEAF_CLUSTERS);
	do {
		uint32_t end = cut;
		err = map_leaf(&f, t, cut - 1, &end, &before);
	} while (fetch_again(&f, &err));
	if (before)
		leaf_cut_from(page_edit(before), cut);
	fetch_end(&f);
	return err == OXE_CORRUPT ? 0 : err;
}

static int map_read(struct layer *l, uint32_t index, uint32_t *end, struct cow_entry *out)
{
	struct fetch f = {.pool = l->map.pool, .skips_sums = true};
	int err;
	do
		err = map_find(&f, l, index, end, out);
	while (fetch_again(&f, &err));
	fetch_end(&f);
	return err;
}

int cow_layer_next(struct layer *l, uint32_t *index)
{
	while (*index < COW_INDEX_END) {
		struct cow_entry e;
		uint32_t end = COW_INDEX_END;
		int err = map_read(l, *index, &end, &e);
		if (err || entry_data(&e))
			return err;
		*index = end;
	}
	return OXE_NOENT;
}

int cow_layer_masks(struct layer *l, uint32_t first, uint32_t count, uint16_t *defined, uint16_t *data)
{
	for (uint32_t i = 0; i < count;) {
		struct cow_entry e = {0};
		uint32_t end = first + count;
		int err = first + i < COW_INDEX_END ? map_read(l, first + i, &end, &e) : 0;
		if (err)
			return err;
		for (; first + i < end; i++) {
			defined[i] = e.defined;
			data[i] = entry_data(&e);
		}
	}
	return 0;
}
