/*
 * cow_map.c: finding and splitting the leaves of a layer's map.
 *
 * It is a radix tree like the others (cache.h), but a leaf reaches up to the next one that exists. So a layer takes pages for what it has,
 * however that is scattered. A split changes no entry, and needs no record (W3).
 *
 * S9: the page above says where the entries under a page end. Nothing after that needs the page, so damage to it has a fixed reach.
 */
#include "data/store/cow/cow_impl.h"
#include "data/store/layer_masks.h"
#include "data/store/migrate/migrate.h"

uint32_t map_page_end(const struct page *p)
{
	if (p->level == 0)
		return leaf_end(page_view(p));
	const struct inner_entry *children = page_view(p);
	uint32_t end = 0;
	for (unsigned i = 0; i < PAGE_FANOUT; i++)
		end = (uint32_t)u64_max(end, children[i].aux);
	return end;
}

/* In leaf numbers. */
struct search {
	struct fetch *fetch;
	struct tree *tree;
	uint64_t target;
	uint64_t next;	 /* is lowered to where the answer may be another */
	bool wants_leaf; /* even one whose entries end before the target, if it can be read */
	struct map_place found;
};

/* Among the leaves under a page, the last one up to the target. `stored_end` is true of a page that is not resident. */
static int leaf_search(struct search *s, unsigned level, uint64_t index, uint32_t stored_end)
{
	struct page *p = page_peek(s->tree, level, index, NULL);
	if (!p) {
		/* No leaf can be added under a damaged inner page. */
		const uint64_t reach = u64_max(stored_end, (index + 1) * tree_leaf_capacity(level + 1));
		const bool is_needed = s->target < reach || !stored_end;
		int err = is_needed || s->wants_leaf ? fetch_want(s->fetch, s->tree, level, index, false) : 0;
		if (err == COW_AGAIN)
			s->fetch->wanted.is_optional = !is_needed;
		else if (s->target < reach)
			s->next = u64_min(s->next, reach);
		s->found.first = reach;
		return !is_needed && (err == OXE_CORRUPT || err == OXE_IO) ? 0 : err;
	}
	if (level == 0) {
		s->found = (struct map_place){p, index};
		return 0;
	}
	const struct inner_entry *children = page_view(p);
	const uint64_t span = tree_leaf_capacity(level), first = index * PAGE_FANOUT;
	const uint64_t after = u64_min(s->target / span + 1, first + PAGE_FANOUT);
	int err = 0;
	for (uint64_t child = after; child < first + PAGE_FANOUT && child * span < s->next; child++)
		if (page_has_child(p, child))
			s->next = child * span;
	for (uint64_t child = after; !err && !s->found.leaf && !s->found.first && child-- > first;)
		if (page_has_child(p, child))
			err = leaf_search(s, level - 1, child, children[child - first].aux);
	return err;
}

static int search_run(struct search *s)
{
	struct tree *t = s->tree;
	if (t->lost)
		return OXE_CORRUPT;
	if (!t->root.height || (!t->root.page && list_empty(&t->pages)))
		return 0;
	struct page *own = s->next == s->target + 1 ? page_peek(t, 0, s->target, NULL) : NULL;
	if (!own)
		return leaf_search(s, t->root.height - 1, 0, t->root.aux);
	s->found = (struct map_place){own, s->target};
	return 0;
}

int map_leaf(struct fetch *f, struct tree *t, uint32_t index, uint32_t *end, struct map_place *out)
{
	assert(index < *end);
	struct search s = {.fetch = f,
			   .tree = t,
			   .target = index / LEAF_CLUSTERS,
			   .next = u64_div_up(*end, LEAF_CLUSTERS)};
	int err = search_run(&s);
	*end = (uint32_t)u64_min(*end, s.next * LEAF_CLUSTERS);
	*out = s.found;
	return err;
}

int map_find(struct fetch *f, struct layer *l, uint32_t index, uint32_t *end, struct cow_entry *out)
{
	struct map_place at;
	int err = map_leaf(f, l->blocks, index, end, &at);
	entry_clear(out);
	if (at.leaf)
		*end = (uint32_t)u64_min(*end, leaf_find(page_view(at.leaf), index, out));
	return err || out->defined || !pool_is_importing(f->pool) ? err : old_map_find(f, l, index, end, out);
}

/* Adds leaf `point`, with what `before` has from there on, unless that is NULL. Success is COW_AGAIN. */
static int leaf_add(struct fetch *f, struct tree *t, struct page *before, uint64_t point)
{
	struct page *parent, *p;
	int err = fetch_page(f, t, 1, point / PAGE_FANOUT, true, &parent);
	if (err || page_has_child(parent, point))
		return err ?: OXE_CORRUPT;
	struct leaf_disk *lower =
		before ? page_edit(before) : NULL; /* first: a new page may evict a clean one */
	err = page_get(t, 0, point, true, &p);
	assert(!err); /* nor has it suspended: its parent is resident */
	struct leaf_disk *upper = page_edit(p);
	if (lower) {
		*upper = *lower;
		leaf_cut_before(upper, (uint32_t)point * LEAF_CLUSTERS);
		leaf_cut_from(lower, (uint32_t)point * LEAF_CLUSTERS);
	}
	page_unpin(p);
	return COW_AGAIN;
}

/* The highest level at which two leaves lie under different pages. */
static unsigned parting_level(uint64_t a, uint64_t b)
{
	unsigned level = 0;
	while ((a /= PAGE_FANOUT) != (b /= PAGE_FANOUT))
		level++;
	return level;
}

/* A leaf gets no entries in the range of an inner page that exists beside it: damage to that page would keep it from being split. */
int map_leaf_prepare(struct fetch *f, struct layer *l, uint32_t index, bool may_grow, struct page **leaf)
{
	struct tree *t = l->blocks;
	const uint64_t target = index / LEAF_CLUSTERS;
	struct search s = {.fetch = f, .tree = t, .target = target, .next = target + 1, .wants_leaf = true};
	int err = search_run(&s);
	*leaf = s.found.leaf;
	if (err)
		return err;
	const unsigned level = parting_level(s.found.first, target);
	const bool intrudes = level > 0 && page_peek(t, level, target / tree_leaf_capacity(level + 1), NULL);
	if (*leaf && !intrudes && leaf_has_room(page_view(*leaf)))
		return 0;
	if (!may_grow)
		return OXE_NOSPC;
	if (!*leaf && !intrudes)
		return s.found.first ? leaf_add(f, t, NULL, s.found.first) : fetch_want(f, t, 0, 0, true);
	const uint64_t point = intrudes ? target : leaf_split_point(page_view(*leaf), index);
	return leaf_add(f, t, *leaf,
			point - point % tree_leaf_capacity(parting_level(s.found.first, point) + 1));
}

/* The leaf before an inner page reaches under it if it could not be read when that was added. Those entries miss records too, and must not free their blocks one day. */
int map_page_disown(struct tree *t, unsigned level, uint64_t index)
{
	uint64_t first = index * tree_leaf_capacity(level + 1);
	struct fetch f = {.pool = t->pool};
	struct map_place before;
	t->pool->records_lost++;
	int err = page_disown(t, first);
	if (err || level == 0 || first == 0 || t->kind != PAGE_BLOCKS)
		return err;
	const uint32_t cut = (uint32_t)(first * LEAF_CLUSTERS);
	do {
		uint32_t end = cut;
		err = map_leaf(&f, t, cut - 1, &end, &before);
	} while (fetch_again(&f, &err));
	if (before.leaf)
		leaf_cut_from(page_edit(before.leaf), cut);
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

int cow_layer_next(struct layer *l, bool with_zeroes, uint32_t *index)
{
	if (with_zeroes)
		return cow_next(l->map.pool, resolve_from, l, l->parent, index);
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

int layer_masks_get(struct layer *l, uint64_t window, struct layer_masks *out)
{
	const uint32_t count = PAGE_FANOUT, first = (uint32_t)window * count;
	for (uint32_t i = 0; i < count;) {
		struct cow_entry e = {0};
		uint32_t end = first + count;
		int err = first + i < COW_INDEX_END ? map_read(l, first + i, &end, &e) : 0;
		if (err)
			return err;
		for (; first + i < end; i++) {
			out->defined[i] = e.defined;
			out->data[i] = entry_data(&e);
		}
	}
	return 0;
}
