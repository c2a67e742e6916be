/*
 * cow_holes.c: which blocks of used clusters are free, and which of those may be written.
 *
 * The HOLES tree is the truth. A free block is *busy* while it is in quarantine (W2), or a writer has taken it. A cluster whose last block is freed
 * may go back to the bitmap at once; nobody gets it from there while a block of it is busy.
 *
 * Records do not always say whether a cluster without data is free in the bitmap or is kept empty. A replay may decide otherwise, and accepts a write to either.
 *
 * A lost page costs the free blocks under it, until a start makes it anew (S9).
 */
#include "base/log.h"
#include "base/u32map.h"
#include "data/store/cow/cow_impl.h"
#include "data/store/discard.h"
#include "data/store/metapage.h"
#include "data/store/migrate/migrate.h"

struct leaf_state {
	struct hole_counts counts;
	bool is_lost;
	bool is_counted; /* from its own masks, and not by the page above */
};

struct holes {
	struct pool *pool;
	struct tree tree;
	struct leaf_state *leaves;
	uint64_t leaf_count;
	struct hole_counts total;
	struct u32map
		busy; /* cluster -> its holes << 16 | its busy blocks, so that a release needs no page */
};

/* With busy blocks and no holes, it is free in the bitmap. */
struct cluster_state {
	uint16_t holes, busy;
};

struct holes *holes_new(struct pool *pool)
{
	struct holes *h = mem_zalloc(sizeof(*h));
	h->pool = pool;
	tree_init(&h->tree, pool, PAGE_HOLES, 0, (struct root){0});
	return h;
}

void holes_free(struct holes *h)
{
	u32map_free(&h->busy);
	free(h->leaves);
	free(h);
}

struct tree *holes_tree(const struct pool *pool)
{
	return &pool->cow->holes->tree;
}

/* ---- counting ---- */

static uint64_t pool_leaves(const struct pool *pool)
{
	return u64_div_up(pool->cluster_count, HOLES_PER_PAGE);
}

__attribute__((cold, noinline)) static void leaves_grow(struct holes *h)
{
	const uint64_t count = pool_leaves(h->pool);
	h->leaves = mem_realloc(h->leaves, count * sizeof(*h->leaves));
	memset(h->leaves + h->leaf_count, 0, (count - h->leaf_count) * sizeof(*h->leaves));
	h->leaf_count = count;
}

/* Valid until anything suspends: the pool may grow. */
static struct leaf_state *leaf_state(struct holes *h, uint64_t leaf)
{
	if (leaf >= h->leaf_count)
		leaves_grow(h);
	assert(leaf < h->leaf_count);
	return &h->leaves[leaf];
}

static void counts_add(struct holes *h, uint64_t leaf, struct hole_counts more, int64_t sign)
{
	struct leaf_state *state = leaf_state(h, leaf);
	struct hole_counts *const both[] = {&state->counts, &h->total};
	for (size_t i = 0; !state->is_lost && i < ARRAY_COUNT(both); i++) {
		both[i]->blocks += sign * more.blocks;
		both[i]->empty_clusters += sign * more.empty_clusters;
		both[i]->usable_blocks += sign * more.usable_blocks;
		both[i]->usable_clusters += sign * more.usable_clusters;
	}
}

static struct hole_counts counts_of(struct cluster_state s)
{
	const uint16_t usable = s.holes & (uint16_t)~s.busy;
	return (struct hole_counts){mask_count(s.holes), s.holes == UINT16_MAX, mask_count(usable),
				    usable == UINT16_MAX};
}

const struct hole_counts *holes_counts(const struct pool *pool)
{
	return &pool->cow->holes->total;
}

uint64_t cow_hole_blocks(const struct pool *pool)
{
	return (uint64_t)holes_counts(pool)->blocks;
}

uint32_t holes_leaf_aux(const struct pool *pool, uint64_t leaf)
{
	const struct hole_counts *counts = &leaf_state(pool->cow->holes, leaf)->counts;
	return HOLES_AUX(counts->blocks, counts->empty_clusters);
}

/* ---- pages ---- */

static void leaf_lose(struct holes *h, uint64_t leaf)
{
	if (leaf_state(h, leaf)->is_lost)
		return;
	counts_add(h, leaf, leaf_state(h, leaf)->counts, -1);
	leaf_state(h, leaf)->is_lost = true;
	h->pool->pages_lost++;
	LOG_ERROR("pool.bitmap_page_lost",
		  "part of the free-space bitmap is lost: that part of the pool is not allocated from until "
		  "the next start",
		  F_UUID("pool", &h->pool->ident.id), F_U64("first_cluster", leaf * HOLES_PER_PAGE));
}

/* Before any block under it is busy. */
static void leaf_count(struct holes *h, uint64_t leaf, struct page *p)
{
	const uint32_t aux = holes_leaf_aux(h->pool, leaf);
	const uint16_t *masks = page_view(p);
	counts_add(h, leaf, leaf_state(h, leaf)->counts, -1);
	for (uint32_t i = 0; i < HOLES_PER_PAGE; i++)
		if (masks[i])
			counts_add(h, leaf, counts_of((struct cluster_state){.holes = masks[i]}), 1);
	leaf_state(h, leaf)->is_counted = true;
	if (aux != holes_leaf_aux(h->pool, leaf))
		page_edit(p);
}

int holes_leaf_pin(struct pool *pool, uint64_t leaf, struct page **out)
{
	struct holes *h = pool->cow->holes;
	*out = NULL;
	if (leaf_state(h, leaf)->is_lost)
		return 0;
	int err = tree_raise(&h->tree, u64_max(leaf + 1, 2)); /* a start reads the counts above the leaves */
	if (!err)
		err = page_get(&h->tree, 0, leaf, true, out);
	if (!err && !leaf_state(h, leaf)->is_counted)
		leaf_count(h, leaf, *out);
	if (err != OXE_CORRUPT)
		return err;
	leaf_lose(h, leaf);
	return page_disown(&h->tree, leaf);
}

/* A small pool cannot do without one of them, and only a start makes them anew. */
static int leaves_try(struct pool *pool)
{
	int err = 0;
	for (uint64_t leaf = 0; !err && leaf < pool_leaves(pool); leaf++) {
		struct page *p = NULL;
		err = leaf_state(pool->cow->holes, leaf)->counts.blocks ? holes_leaf_pin(pool, leaf, &p) : 0;
		if (p)
			page_unpin(p);
	}
	return err;
}

int cow_load(struct pool *pool, struct root holes)
{
	struct holes *h = pool->cow->holes;
	h->tree.root = holes;
	for (uint64_t first = 0; holes.height && first < pool_leaves(pool); first += PAGE_FANOUT) {
		struct page *p = NULL;
		int err = page_get(&h->tree, 1, first / PAGE_FANOUT, false, &p);
		if (err == OXE_NOENT)
			continue;
		if (err == OXE_CORRUPT)
			err = page_disown(&h->tree, first);
		if (err)
			return err;
		for (uint64_t leaf = first; leaf < u64_min(first + PAGE_FANOUT, pool_leaves(pool)); leaf++) {
			const struct inner_entry *e =
				p ? (const struct inner_entry *)page_view(p) + (leaf - first) : NULL;
			if (!e || (e->page && !e->generation)) {
				leaf_lose(h, leaf);
				pool->pages_disowned += e != NULL;
			} else if (e->page) {
				const int64_t blocks = e->aux & UINT16_MAX, clusters = e->aux >> 16;
				counts_add(h, leaf, (struct hole_counts){blocks, clusters, blocks, clusters},
					   1);
			}
		}
		if (p)
			page_unpin(p);
	}
	return pool->recovering && space_bitmap_leaves(pool->cluster_count) == 1 ? leaves_try(pool) : 0;
}

int holes_leaf_read(struct pool *pool, uint64_t leaf, uint16_t *masks)
{
	struct page *p;
	int err = page_get(holes_tree(pool), 0, leaf, false, &p);
	if (err) {
		memset(masks, 0, HOLES_PER_PAGE * sizeof(*masks));
		return err == OXE_NOENT ? 0 : err;
	}
	memcpy(masks, page_view(p), HOLES_PER_PAGE * sizeof(*masks));
	page_unpin(p);
	return 0;
}

int holes_leaf_renew(struct pool *pool, uint64_t leaf)
{
	struct page *p;
	int err = holes_leaf_pin(pool, leaf, &p);
	if (p) {
		page_edit(p);
		page_unpin(p);
	}
	return err;
}

/* ---- one cluster ---- */

static struct page *leaf_peek(struct holes *h, uint32_t cluster)
{
	const struct leaf_state *state = leaf_state(h, cluster / HOLES_PER_PAGE);
	return state->is_counted && !state->is_lost ? page_peek(&h->tree, 0, cluster / HOLES_PER_PAGE, NULL)
						    : NULL;
}

static bool is_lost(struct holes *h, uint32_t cluster)
{
	return leaf_state(h, cluster / HOLES_PER_PAGE)->is_lost;
}

int holes_prepare(struct fetch *f, uint32_t cluster)
{
	struct pool *pool = f->pool;
	struct holes *h = pool->cow->holes;
	if (cluster < pool->first_cluster || cluster >= pool->cluster_count)
		return OXE_CORRUPT;
	if (!leaf_peek(h, cluster) && !is_lost(h, cluster))
		return fetch_want(f, &h->tree, 0, cluster / HOLES_PER_PAGE, true);
	return space_bitmap_is_ready(pool->space, cluster)
		       ? 0
		       : fetch_want(f, space_bitmap(pool->space), 0, cluster / BITMAP_BITS_PER_PAGE, true);
}

static struct cluster_state state_get(struct holes *h, uint32_t cluster)
{
	uint32_t both;
	if (u32map_get(&h->busy, cluster, &both))
		return (struct cluster_state){(uint16_t)(both >> 16), (uint16_t)both};
	const struct page *p = leaf_peek(h, cluster);
	return (struct cluster_state){.holes = p ? ((const uint16_t *)page_view(p))[cluster % HOLES_PER_PAGE]
						 : 0};
}

static void state_change(struct holes *h, uint32_t cluster, struct cluster_state old, uint16_t holes,
			 uint16_t busy)
{
	const struct hole_counts was = counts_of(old), is = counts_of((struct cluster_state){holes, busy});
	counts_add(h, cluster / HOLES_PER_PAGE,
		   (struct hole_counts){is.blocks - was.blocks, is.empty_clusters - was.empty_clusters,
					is.usable_blocks - was.usable_blocks,
					is.usable_clusters - was.usable_clusters},
		   1);
	if (holes != old.holes && !is_lost(h, cluster))
		((uint16_t *)page_edit(leaf_peek(h, cluster)))[cluster % HOLES_PER_PAGE] = holes;
	if (busy)
		u32map_put(&h->busy, cluster, (uint32_t)holes << 16 | busy);
	else if (old.busy)
		u32map_remove(&h->busy, cluster);
}

void holes_use(struct pool *pool, uint32_t cluster, uint16_t mask)
{
	struct holes *h = pool->cow->holes;
	const struct cluster_state s = state_get(h, cluster);
	/* Beside a lost map, a block may be marked for an owner that has given it up. If the bitmap is lost too, the cluster may be full. */
	const bool is_unsure = pool->replaying && pool->records_lost;
	uint16_t holes = s.holes;
	if (!holes && space_mark_used(pool->space, cluster) == 0 && !(is_unsure && pool->pages_lost))
		holes = UINT16_MAX;
	if ((mask & ~holes) && !is_unsure && !is_lost(h, cluster))
		pool_contradicted(pool, "cluster", cluster);
	state_change(h, cluster, s, holes & (uint16_t)~mask, s.busy & (uint16_t)~mask);
}

void holes_add(struct pool *pool, uint32_t cluster, uint16_t mask, uint64_t seq, bool keeps_cluster)
{
	struct holes *h = pool->cow->holes;
	const struct cluster_state s = state_get(h, cluster);
	if (is_lost(h, cluster))
		return;
	const struct page *bitmap =
		page_peek(space_bitmap(pool->space), 0, cluster / BITMAP_BITS_PER_PAGE, NULL);
	if (((s.holes | s.busy) & mask) || (bitmap && !space_is_owned(bitmap, cluster))) {
		pool_contradicted(pool, "cluster", cluster);
		return;
	}
	const bool is_returned =
		(s.holes | mask) == UINT16_MAX && !keeps_cluster && space_cluster_cool(pool->space, cluster);
	if (is_returned)
		discard_count_quarantined(pool->discard);
	state_change(h, cluster, s, is_returned ? 0 : s.holes | mask, s.busy | mask);
	if (pool->replaying) /* no data is written before what recovery found is settled */
		holes_release(pool, cluster, mask);
	else
		space_quarantine_blocks(pool->space, cluster, mask, seq);
}

void holes_release(struct pool *pool, uint32_t cluster, uint16_t mask)
{
	struct holes *h = pool->cow->holes;
	const struct cluster_state s = state_get(h, cluster);
	assert((s.busy & mask) == mask || pool->contradictions);
	state_change(h, cluster, s, s.holes, s.busy & (uint16_t)~mask);
	if (mask && s.busy == mask && !s.holes)
		space_cluster_usable(pool->space, cluster);
}

bool holes_cluster_return(struct pool *pool, uint32_t cluster)
{
	assert(holes_usable(pool, cluster) == UINT16_MAX);
	if (!space_cluster_cool(pool->space, cluster))
		return false;
	state_change(pool->cow->holes, cluster, (struct cluster_state){.holes = UINT16_MAX}, 0, 0);
	space_cluster_usable(pool->space, cluster);
	return true;
}

uint16_t holes_usable(struct pool *pool, uint32_t cluster)
{
	struct holes *h = pool->cow->holes;
	if (cluster >= pool->cluster_count || is_lost(h, cluster))
		return 0;
	const struct cluster_state s = state_get(h, cluster);
	return s.holes & (uint16_t)~s.busy;
}

void holes_take(struct pool *pool, uint32_t cluster, uint16_t mask)
{
	const struct cluster_state s = state_get(pool->cow->holes, cluster);
	assert((s.holes & ~s.busy & mask) == mask); /* W1 */
	state_change(pool->cow->holes, cluster, s, s.holes, s.busy | mask);
}

int holes_find(struct pool *pool, bool wants_empty, uint32_t *cluster)
{
	struct holes *h = pool->cow->holes;
	const uint64_t leaves = pool_leaves(pool);
	uint64_t leaf = *cluster / HOLES_PER_PAGE;
	for (uint64_t step = 0;
	     step <= leaves && (wants_empty ? h->total.usable_clusters : h->total.usable_blocks);
	     step++, leaf++) {
		leaf = leaf < leaves ? leaf : 0;
		const struct hole_counts *counts = &leaf_state(h, leaf)->counts;
		struct page *p = NULL;
		int err = (wants_empty ? counts->usable_clusters : counts->usable_blocks)
				  ? holes_leaf_pin(pool, leaf, &p)
				  : 0;
		if (err)
			return err;
		if (!p)
			continue;
		page_unpin(p); /* it stays while nothing suspends */
		const uint16_t *masks = page_view(p), least = wants_empty ? UINT16_MAX : 1;
		for (uint32_t i = step ? 0 : *cluster % HOLES_PER_PAGE; i < HOLES_PER_PAGE; i++) {
			const uint32_t at = (uint32_t)leaf * HOLES_PER_PAGE + i;
			if (masks[i] >= least && holes_usable(pool, at) >= least) {
				*cluster = at;
				return 0;
			}
		}
	}
	return OXE_NOENT;
}

/* ---- making lost pages anew ---- */

void census_add(struct census *c, const struct page *leaf)
{
	for (struct leaf_cursor at = {0}; leaf_next(page_view(leaf), &at);) {
		FOR_EACH_BLOCK (b, entry_data(&at.entry)) {
			const uint64_t address = at.entry.address[b];
			if (c->used[address / COW_BLOCKS] >> address % COW_BLOCKS & 1)
				c->named_twice = address;
			c->used[address / COW_BLOCKS] |= (uint16_t)(1u << address % COW_BLOCKS);
			c->blocks++;
		}
	}
}

/* The caller frees c->used. */
static int census_take(struct pool *pool, struct census *c)
{
	struct layer *l;
	*c = (struct census){.used = calloc(pool->cluster_count, sizeof(*c->used))};
	if (!c->used || catalog_is_damaged(pool->catalog) || pool->records_lost)
		return c->used ? OXE_CORRUPT : OXE_NOMEM;
	list_for_each (l, catalog_layers(pool->catalog), age) {
		struct page *p;
		int err;
		for (uint64_t leaf = 0; (err = page_next_leaf(l->blocks, &leaf, &p)) == 0; leaf++) {
			census_add(c, p);
			page_unpin(p);
		}
		if (err != OXE_NOENT)
			return err;
	}
	return 0;
}

int cow_owners_collect(struct pool *pool, uint8_t *bits)
{
	struct census c;
	uint16_t *masks = mem_zalloc(PAGE_PAYLOAD_BYTES);
	int err = census_take(pool, &c);
	for (uint64_t cluster = 0; !err && cluster < pool->cluster_count; cluster++) {
		if (cluster % HOLES_PER_PAGE == 0)
			err = holes_leaf_read(pool, cluster / HOLES_PER_PAGE, masks);
		if (err == OXE_CORRUPT)
			err = holes_leaf_renew(pool, cluster / HOLES_PER_PAGE); /* which notes it as lost */
		if (c.used[cluster] || masks[cluster % HOLES_PER_PAGE])
			bits[cluster / 8] |= (uint8_t)(1u << cluster % 8);
	}
	free(c.used);
	free(masks);
	return err;
}

static void census_add_whole(void *ctx, uint32_t cluster)
{
	((struct census *)ctx)->used[cluster] = UINT16_MAX;
}

static void census_add_metadata(void *ctx, const struct usage_entry *e)
{
	census_add_whole(ctx, e->cluster);
}

static int leaf_rebuild(struct holes *h, uint64_t leaf, const struct census *c)
{
	struct pool *pool = h->pool;
	const uint64_t first = u64_max(leaf * HOLES_PER_PAGE, pool->first_cluster);
	struct page *bitmap, *p;
	int err = space_bitmap_pin(pool->space, (uint32_t)first,
				   &bitmap); /* one page of it has all these clusters */
	if (err || !bitmap)
		return err ?: OXE_CORRUPT;
	err = page_drop_lost(&h->tree, leaf);
	if (!err)
		err = page_get(&h->tree, 0, leaf, true, &p);
	if (!err) {
		uint16_t *masks = page_edit(p);
		for (uint64_t cluster = first;
		     cluster < u64_min((leaf + 1) * HOLES_PER_PAGE, pool->cluster_count); cluster++)
			masks[cluster % HOLES_PER_PAGE] =
				space_is_owned(bitmap, cluster) ? (uint16_t)~c->used[cluster] : 0;
		leaf_state(h, leaf)->is_lost = false;
		leaf_count(h, leaf, p);
		pool->pages_lost--;
		page_unpin(p);
	}
	page_unpin(bitmap);
	return err;
}

int holes_rebuild_lost(struct pool *pool)
{
	struct holes *h = pool->cow->holes;
	struct census c;
	uint64_t leaf = 0;
	while (leaf < h->leaf_count && !h->leaves[leaf].is_lost)
		leaf++;
	if (leaf == h->leaf_count)
		return 0;
	int err = census_take(pool, &c) ?: old_clusters_walk(pool, census_add_whole, &c);
	if (!err)
		metapages_walk(pool->metapages, census_add_metadata, &c);
	for (; !err && leaf < h->leaf_count; leaf++)
		err = h->leaves[leaf].is_lost ? leaf_rebuild(h, leaf, &c) : 0;
	free(c.used);
	if (!err) /* the old leaves, if it was a page above them */
		err = stray_pages_free(pool);
	LOG_WARN("pool.bitmap_rebuilt", "rebuilt the free-space bitmap from the layer maps",
		 F_UUID("pool", &pool->ident.id), F_ERR(err));
	return err == OXE_CORRUPT ? 0 : err;
}
