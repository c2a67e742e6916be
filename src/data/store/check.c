/*
 * check.c: S9: everything reachable against everything marked.
 *
 *     pages       each page of each tree is what its parent says, and in exactly the places the usage table says
 *     clusters    each is named by one map entry, or is a metadata cluster, or is free; never two of these
 *     layers      parents exist and are older; counters agree with the maps
 *
 * Beside a page that cannot be read, what is marked and reachable from nowhere may belong to what that page named: it is not
 * called leaked but counted, and counters that depend on it are not judged. Of layers that nobody reads such pages have been dropped, and
 * the layers say how many clusters that was: so many may be marked until they are swept (sweep.c, which finds them with the same walk).
 *
 * While a pool is open its newest checkpoint is looked at, as a start would find it (pool_look), and everything goes on. Where that is not to be
 * had, because the pool is only read, or too full to keep a checkpoint for that long, what is in memory is: then jobs are paused, control operations
 * wait and writers are held at their gates, so that it stands still; readers go on.
 */
#include "base/log.h"
#include "base/u32map.h"
#include "data/store/cow/cow.h"
#include "data/store/metapage.h"
#include "data/store/migrate/migrate.h"
#include "data/store/vol.h"

#include <stdarg.h>
#include <stdio.h>

struct check {
	struct pool *pool;
	struct pool *open; /* whoever asks that one hears how far this is */
	void (*fn)(void *ctx, const struct pool_problem *p);
	void *ctx;
	struct pool_check_result *out;
	uint8_t *owned;	     /* a bit for each cluster: some map entry names it */
	struct u32map pages; /* metadata cluster -> mask of pages found in trees */
	uint64_t owned_count;
	struct census census;
	uint64_t unreadable;		  /* pages */
	uint64_t dropped_clusters;	  /* that layers count, and no page names any more */
	uint64_t clusters_may, pages_may; /* marked, and may belong to what those named */
	garbage_fn *garbage;		  /* hears of each of these; NULL: nobody does */
	void *garbage_ctx;
};

static bool may_be_marked(const struct check *c)
{
	return c->unreadable || c->dropped_clusters;
}

static void garbage_found(struct check *c, uint32_t cluster, uint16_t pages)
{
	if (c->garbage)
		c->garbage(c->garbage_ctx, cluster, pages);
}

/* What is looked at may be something else by now. */
static bool is_void(const struct check *c)
{
	return c->pool->looks_at && !pool_look_holds(c->pool);
}

OX_PRINTF(3, 4) static void problem(struct check *c, enum pool_problem_kind kind, const char *format, ...)
{
	struct pool_problem p = {.kind = kind};
	va_list args;
	va_start(args, format);
	vsnprintf(p.text, sizeof(p.text), format, args);
	va_end(args);
	if (is_void(c))
		return;
	c->out->problem_count++;
	if (c->fn)
		c->fn(c->ctx, &p);
}

/* ---- pages --------------------------------------------------------------------------------------------------------------------------- */

static void page_found(struct check *c, const struct tree *t, uint64_t page)
{
	uint32_t cluster = (uint32_t)(page / PAGES_PER_CLUSTER), mask = 0;
	uint32_t bit = 1u << page % PAGES_PER_CLUSTER;
	c->open->check_pages_read = ++c->out->pages_read;
	u32map_get(&c->pages, cluster, &mask);
	if (mask & bit)
		problem(c, POOL_PROBLEM_OWNED_TWICE,
			"metadata page %llu is referenced twice, once by the %s of %llu",
			(unsigned long long)page, t->layer ? "map" : "tree", (unsigned long long)t->owner);
	u32map_put(&c->pages, cluster, mask | bit);
}

typedef void leaf_fn(struct check *c, struct tree *t, const struct page *leaf);

static void walk_page(struct check *c, struct tree *t, unsigned level, uint64_t index, leaf_fn *fn)
{
	struct page *p;
	int err = is_void(c) ? OXE_NOENT : page_get(t, level, index, false, &p);
	if (err == OXE_NOENT)
		return;
	if (err) {
		c->unreadable++;
		problem(c, POOL_PROBLEM_PAGE, "page at level %u index %llu of kind %d owner %llu: %s", level,
			(unsigned long long)index, (int)t->kind, (unsigned long long)t->owner, err_text(err));
		return;
	}
	if (p->address)
		page_found(c, t, p->address);
	fiber_yield(); /* others run, though every page be in memory */
	for (uint64_t i = 0; level > 0 && i < PAGE_FANOUT; i++)
		walk_page(c, t, level - 1, index * PAGE_FANOUT + i, fn);
	if (level == 0 && fn)
		fn(c, t, p);
	page_unpin(p);
}

static void walk_tree(struct check *c, struct tree *t, leaf_fn *fn)
{
	if (t->root.height > 0)
		walk_page(c, t, t->root.height - 1, 0, fn);
}

/* ---- maps ---------------------------------------------------------------------------------------------------------------------------- */

static bool own(struct check *c, uint32_t cluster)
{
	uint8_t bit = (uint8_t)(1u << cluster % 8);
	bool before = c->owned[cluster / 8] & bit;
	c->owned[cluster / 8] |= bit;
	c->owned_count += !before;
	return !before;
}

static void check_leaf(struct check *c, struct tree *t, const struct page *leaf)
{
	for (uint32_t i = 0; i < PAGE_FANOUT; i++) {
		const uint32_t cluster = old_leaf_cluster(leaf, i);
		if (!cluster)
			continue;
		c->out->clusters_reachable++;
		if (cluster < c->pool->first_cluster || cluster >= c->pool->cluster_count)
			problem(c, POOL_PROBLEM_CHAIN,
				"layer %llu refers to cluster %u, which is outside the pool",
				(unsigned long long)t->owner, cluster);
		else if (!own(c, cluster))
			problem(c, POOL_PROBLEM_OWNED_TWICE, "cluster %u is owned twice, once by layer %llu",
				cluster, (unsigned long long)t->owner);
	}
}

/* In every loop some layer stands on one that is not older. */
static bool is_in_loop(const struct check *c, const struct layer *l)
{
	uint32_t steps = catalog_layer_count(c->pool->catalog);
	const struct layer *below = l->parent;
	if (!below || below->number < l->number)
		return false;
	while (below && below != l && steps-- > 0)
		below = below->parent;
	return below == l;
}

static void check_map(struct check *c, struct layer *l)
{
	uint64_t before = c->out->clusters_reachable, unreadable = c->unreadable;
	walk_tree(c, &l->map, check_leaf);
	uint64_t found = c->out->clusters_reachable - before;
	if (c->unreadable != unreadable || found == l->cluster_count)
		return;
	if (found < l->cluster_count && layer_is_unread(l))
		c->dropped_clusters += l->cluster_count - found;
	else
		problem(c, POOL_PROBLEM_COUNT, "layer %llu records %llu clusters, but its map has %llu",
			(unsigned long long)l->number, (unsigned long long)l->cluster_count,
			(unsigned long long)found);
}

static void check_blocks_leaf(struct check *c, struct tree *t, const struct page *leaf)
{
	c->census.named_twice = 0;
	census_add(&c->census, leaf);
	if (c->census.named_twice)
		problem(c, POOL_PROBLEM_OWNED_TWICE, "block %llu is owned twice, once by layer %llu",
			(unsigned long long)c->census.named_twice, (unsigned long long)t->layer->number);
}

static void check_blocks(struct check *c, struct layer *l)
{
	const uint64_t before = c->census.blocks, unreadable = c->unreadable;
	walk_tree(c, l->blocks, check_blocks_leaf);
	const uint64_t found = c->census.blocks - before;
	const bool awaits_sweep = l->cluster_count && layer_is_unread(l);
	if (c->unreadable == unreadable && found != l->block_count && !awaits_sweep)
		problem(c, POOL_PROBLEM_COUNT, "layer %llu records %llu blocks, but its map has %llu",
			(unsigned long long)l->number, (unsigned long long)l->block_count,
			(unsigned long long)found);
}

static void check_layer(struct check *c, struct layer *l)
{
	const struct layer *child;
	uint32_t children = 0;
	c->out->layers++;
	check_map(c, l);
	check_blocks(c, l);
	if (l->parent && l->parent->map.lost)
		problem(c, POOL_PROBLEM_CHAIN, "layer %llu is based on layer %llu, which is lost",
			(unsigned long long)l->number, (unsigned long long)l->parent->number);
	else if (l->parent && !l->parent->sealed)
		problem(c, POOL_PROBLEM_CHAIN, "layer %llu is based on layer %llu, which is not sealed",
			(unsigned long long)l->number, (unsigned long long)l->parent->number);
	else if (is_in_loop(c, l))
		problem(c, POOL_PROBLEM_CHAIN, "layer %llu is its own ancestor",
			(unsigned long long)l->number);
	list_for_each (child, &l->children, sibling)
		children++;
	if (children != l->child_count)
		problem(c, POOL_PROBLEM_COUNT, "layer %llu records %u children, but has %u",
			(unsigned long long)l->number, l->child_count, children);
	if (l->volume && l->volume->lost)
		problem(c, POOL_PROBLEM_CHAIN, "layer %llu belongs to volume %llu, which is lost",
			(unsigned long long)l->number, (unsigned long long)l->volume->number);
	else if (!l->sealed && !(l->volume && l->volume->head == l))
		problem(c, POOL_PROBLEM_CHAIN, "layer %llu is a head without a volume",
			(unsigned long long)l->number);
}

/* ---- what is marked -------------------------------------------------------------------------------------------------------------------- */

static void check_usage(void *ctx, const struct usage_entry *e)
{
	struct check *c = ctx;
	uint32_t found = 0;
	u32map_get(&c->pages, e->cluster, &found);
	if (found & (uint32_t)~e->used)
		problem(c, POOL_PROBLEM_UNMARKED,
			"pages %04x of metadata cluster %u are in use but marked free",
			found & (uint32_t)~e->used, e->cluster);
	if (e->used & ~found)
		garbage_found(c, e->cluster, (uint16_t)(e->used & ~found));
	if (may_be_marked(c))
		c->pages_may += (unsigned)__builtin_popcount(e->used & ~found);
	else if (e->used & ~found)
		problem(c, POOL_PROBLEM_LEAKED,
			"pages %04x of metadata cluster %u are marked used but unreferenced",
			e->used & ~found, e->cluster);
	if (!own(c, e->cluster))
		problem(c, POOL_PROBLEM_OWNED_TWICE, "cluster %u is both data and metadata", e->cluster);
	u32map_remove(&c->pages, e->cluster);
}

/* Each block of a cluster with data is named by a map, or is a hole. */
static void check_holes(struct check *c)
{
	uint16_t *masks = mem_zalloc(PAGE_PAYLOAD_BYTES);
	walk_tree(c, holes_tree(c->pool), NULL);
	for (uint32_t cluster = 0; cluster < c->pool->cluster_count; cluster++) {
		const uint64_t leaf = cluster / HOLES_PER_PAGE;
		if (cluster % HOLES_PER_PAGE == 0) {
			fiber_yield();
			if (holes_leaf_read(c->pool, leaf, masks) != 0 && !c->open->options.read_only &&
			    !c->open->recovering && !is_void(c) && holes_leaf_renew(c->open, leaf) == 0)
				checkpoint_ask(c->open);
		}
		const uint16_t used = c->census.used[cluster], holes = masks[cluster % HOLES_PER_PAGE],
			       neither = (uint16_t) ~(used | holes);
		if (neither == UINT16_MAX)
			continue;
		c->out->clusters_reachable += used != 0;
		if (!own(c, cluster))
			problem(c, POOL_PROBLEM_OWNED_TWICE, "cluster %u is owned twice", cluster);
		if (used & holes)
			problem(c, POOL_PROBLEM_UNMARKED,
				"blocks %04x of cluster %u are in use but marked free", used & holes,
				cluster);
		if (neither)
			garbage_found(c, cluster, neither);
		if (neither && may_be_marked(c))
			c->clusters_may++;
		else if (neither)
			problem(c, POOL_PROBLEM_LEAKED,
				"blocks %04x of cluster %u are marked used but unreferenced", neither,
				cluster);
	}
	free(masks);
}

/* One bitmap leaf against what was found. Absent: all of it should be free. */
static void check_bits(struct check *c, uint64_t leaf, const uint8_t *bits)
{
	uint64_t first = leaf * BITMAP_BITS_PER_PAGE;
	uint64_t end = u64_min(first + BITMAP_BITS_PER_PAGE, c->pool->cluster_count);
	size_t len_bytes = u64_div_up(end - first, 8);
	if (bits ? memcmp(bits, c->owned + first / 8, len_bytes) == 0
		 : bytes_are_zero(c->owned + first / 8, len_bytes))
		return;
	for (uint64_t i = u64_max(first, c->pool->first_cluster); i < end; i++) {
		bool marked = bits && (bits[(i - first) / 8] >> (i - first) % 8 & 1);
		bool owned = c->owned[i / 8] >> i % 8 & 1;
		if (marked && !owned)
			garbage_found(c, (uint32_t)i, 0);
		if (marked && !owned && may_be_marked(c))
			c->clusters_may++;
		else if (marked && !owned)
			problem(c, POOL_PROBLEM_LEAKED, "cluster %llu is marked used but unreferenced",
				(unsigned long long)i);
		if (!marked && owned)
			problem(c, POOL_PROBLEM_UNMARKED, "cluster %llu is in use but marked free",
				(unsigned long long)i);
	}
}

/* All that a leaf says follows from the maps, so the open pool can put it right. If it cannot, the next check finds the same. */
static void leaf_mend(struct check *c, uint64_t leaf)
{
	struct pool *open = c->open;
	if (!open->options.read_only && !open->recovering && !is_void(c) &&
	    space_leaf_renew(open->space, leaf) == 0)
		checkpoint_ask(open);
}

static void check_bitmap(struct check *c)
{
	struct tree *t = space_bitmap(c->pool->space);
	for (uint64_t leaf = 0; leaf < space_bitmap_leaves(c->pool->cluster_count); leaf++) {
		struct page *p = NULL;
		fiber_yield();
		int err = page_get(t, 0, leaf, false, &p);
		bool is_right = !err || err == OXE_NOENT; /* else the walk over its pages has said so */
		if (is_right)
			check_bits(c, leaf, p ? page_view(p) : NULL);
		if (p) {
			is_right = space_leaf_count(c->pool->space, leaf, p) ==
				   space_leaf_free(c->pool->space, leaf);
			page_unpin(p);
		}
		if (!is_right)
			leaf_mend(c, leaf);
	}
}

static void check_counts(struct check *c)
{
	struct space_numbers n;
	space_numbers(c->pool->space, &n);
	uint64_t free_clusters = c->pool->cluster_count - c->pool->first_cluster - c->owned_count;
	if (may_be_marked(c) ? n.free_clusters > free_clusters : n.free_clusters != free_clusters)
		problem(c, POOL_PROBLEM_COUNT, "%llu clusters are recorded as free, but %llu are free",
			(unsigned long long)n.free_clusters, (unsigned long long)free_clusters);
}

/* ---- all of it -------------------------------------------------------------------------------------------------------------------------- */

static void usage_page_found(void *ctx, uint64_t page)
{
	struct check *c = ctx;
	page_found(c, space_bitmap(c->pool->space), page);
}

/* Damage that the walk over the pages does not show: entries that make no sense, a page that could not be read at the start. */
static void check_damage(struct check *c)
{
	if (c->open->contradictions)
		problem(c, POOL_PROBLEM_UNMARKED,
			"%llu clusters or pages were freed while already marked free",
			(unsigned long long)c->open->contradictions);
	if (c->unreadable || !catalog_is_damaged(c->pool->catalog))
		return;
	c->unreadable++;
	problem(c, POOL_PROBLEM_PAGE, "part of the volume catalog was unreadable when the pool was opened");
}

static void check_volume_counts(struct check *c, const struct volume *v)
{
	const struct layer *l, *origin = v->head;
	uint64_t clusters = 0;
	uint32_t snapshots = 0;
	list_for_each (l, &v->layers, in_volume) {
		clusters += l->cluster_count;
		snapshots += layer_is_snapshot(l);
	}
	while (origin && origin->volume == v)
		origin = origin->parent;
	if (clusters != v->cluster_count || snapshots != v->snapshot_count)
		problem(c, POOL_PROBLEM_COUNT,
			"volume %s records %llu clusters and %u snapshots, but has %llu and %u", v->name,
			(unsigned long long)v->cluster_count, v->snapshot_count, (unsigned long long)clusters,
			snapshots);
	if (origin != volume_origin(v))
		problem(c, POOL_PROBLEM_CHAIN, "volume %s is not based on its recorded origin layer",
			v->name);
}

/* What the walk over the layers has not seen of volumes. */
static void check_volumes(struct check *c)
{
	struct volume *v;
	list_for_each (v, catalog_volumes(c->pool->catalog), age) {
		walk_tree(c, &v->notes, NULL);
		check_volume_counts(c, v);
		if (v->head->map.lost)
			problem(c, POOL_PROBLEM_CHAIN, "the head of volume %s, layer %llu, is lost", v->name,
				(unsigned long long)v->head->number);
	}
}

static void check_table(struct check *c)
{
	const struct table *t = &c->pool->table;
	for (const struct table_run *r = t->runs; r < t->runs + t->run_count; r++)
		for (uint32_t cluster = r->first; cluster < r->first + r->count; cluster++)
			if (!own(c, cluster))
				problem(c, POOL_PROBLEM_OWNED_TWICE,
					"cluster %u of the checksum table has another owner", cluster);
}

static void check_everything(struct check *c)
{
	struct layer *l;
	walk_tree(c, catalog_tree(c->pool->catalog), NULL);
	check_damage(c);
	list_for_each (l, catalog_layers(c->pool->catalog), age)
		check_layer(c, l);
	check_volumes(c);
	check_holes(c);
	walk_tree(c, space_bitmap(c->pool->space), NULL);
	metapages_walk_table_pages(c->pool->metapages, usage_page_found, c);
	metapages_walk(c->pool->metapages, check_usage, c);
	if (c->pages.count)
		problem(c, POOL_PROBLEM_UNMARKED,
			"%u clusters hold metadata pages but are not in the usage table", c->pages.count);
	check_table(c);
	check_bitmap(c);
	check_counts(c);
	if (c->unreadable && (c->clusters_may || c->pages_may))
		problem(c, POOL_PROBLEM_PAGE,
			"%llu clusters and %llu metadata pages may be referenced by the unreadable pages and "
			"stay allocated",
			(unsigned long long)c->clusters_may, (unsigned long long)c->pages_may);
}

static void count_used(void *ctx, const struct usage_entry *e)
{
	uint64_t *count = ctx;
	*count += (unsigned)__builtin_popcount(e->used);
}

/* At least one, so that a check under way is seen to be. */
static uint64_t pages_expected(const struct pool *pool)
{
	uint64_t count = 0;
	metapages_walk(pool->metapages, count_used, &count);
	return u64_max(count, 1);
}

static int check_run(struct check *c, struct pool *pool)
{
	*c->out = (struct pool_check_result){0};
	c->pool = pool;
	c->owned = calloc(1, pool->cluster_count / 8 + 1);
	c->census.used = c->owned ? calloc(pool->cluster_count, sizeof(*c->census.used)) : NULL;
	if (!c->census.used) {
		free(c->owned);
		return OXE_NOMEM;
	}
	c->open->check_pages_total = pages_expected(pool);
	check_everything(c);
	c->open->check_pages_read = c->open->check_pages_total = 0;
	free(c->owned);
	free(c->census.used);
	u32map_free(&c->pages);
	return is_void(c) ? OXE_BUSY : 0;
}

static int check_newest(struct check *c)
{
	struct pool *look;
	int err = pool_look(c->open, &look);
	if (err)
		return err;
	err = check_run(c, look);
	pool_look_end(look);
	return err;
}

int garbage_walk(struct pool *pool, garbage_fn *fn, void *ctx)
{
	struct pool_check_result result;
	struct check c = {.open = pool, .out = &result, .garbage = fn, .garbage_ctx = ctx};
	int err = check_newest(&c);
	return err ? err : result.problem_count ? OXE_CORRUPT : 0;
}

/* Usage is looked at when all trees have been walked. */
static void stray_free(void *ctx, uint32_t cluster, uint16_t pages)
{
	const struct check *c = ctx;
	if (!c->unreadable && metapages_have_cluster(c->pool->metapages, cluster))
		metapages_free_some(c->pool->metapages, cluster, pages);
}

int stray_pages_free(struct pool *pool)
{
	struct pool_check_result result;
	struct check c = {.open = pool, .out = &result, .garbage = stray_free, .garbage_ctx = &c};
	return check_run(&c, pool);
}

static int check_still(struct check *c)
{
	struct pool *pool = c->open;
	fmutex_lock(&pool->control);
	pool_writers_pause(pool);
	int err = pool->options.read_only ? 0 : checkpoint_wait(pool);
	if (!err)
		err = check_run(c, pool);
	pool_writers_resume(pool);
	fmutex_unlock(&pool->control);
	return err;
}

int pool_check(struct pool *pool, void (*fn)(void *ctx, const struct pool_problem *p), void *ctx,
	       struct pool_check_result *out)
{
	RT_VISIT(pool->rt);
	struct check c = {.open = pool, .fn = fn, .ctx = ctx, .out = out};
	int err = pool->options.read_only ? OXE_BUSY : check_newest(&c);
	if (!err || pool->failed || pool->closing)
		return pool->failed ? OXE_FAILED : err;
	c = (struct check){.open = pool, .fn = fn, .ctx = ctx, .out = out};
	return check_still(&c);
}
