/*
 * cow_filter.c: which blocks the leaves of sealed layers define, so that a read passes a snapshot without loading its pages (S7).
 *
 * A filter is exact, takes 4 bytes an entry, and outlives its leaf in memory. It covers the part of the leaf that lies under one inner page,
 * a *region*, which has its filters in order. Any change of the tree makes its filters stale.
 */
#include "base/prng.h"
#include "data/store/cache_quota.h"
#include "data/store/cow/cow_impl.h"
#include "data/store/migrate/migrate.h"

#define REGION_CLUSTERS (PAGE_FANOUT * LEAF_CLUSTERS)
#define UNIT_BYTES	((uint64_t)2 * PAGE_BYTES) /* what a page costs the memory budget */
#define POINTS_MAX	(2 * sizeof(struct leaf_disk) / sizeof(struct leaf_entry_disk))

struct point {
	uint16_t offset : 15; /* of a cluster in the region */
	uint16_t repeats : 1; /* up to the next point; else nothing is defined in between */
	uint16_t defined;
};

struct filter {
	struct region *region;
	struct list link;
	uint64_t version;
	uint32_t first, end, count;
	bool is_referenced;
	struct point points[];
};

/* Of one tree. It goes with its last filter. */
struct region {
	struct hnode node;
	uint64_t tree;
	uint32_t number, count;
	struct slot {
		uint32_t first; /* the filter's, so that a search touches no other */
		struct filter *filter;
	} * slots;
};

struct filters {
	struct htab table; /* of regions */
	struct list by_age;
	struct cache_quota quota;
	uint64_t bytes;
};

static size_t filter_bytes(size_t point_count)
{
	return sizeof(struct filter) + sizeof(struct slot) + point_count * sizeof(struct point);
}

/* How many of its filters begin at that cluster or before. */
static uint32_t slots_until(const struct region *region, uint32_t index)
{
	uint32_t after = 0;
	for (uint32_t high = region->count; after < high;) {
		const uint32_t middle = (after + high) / 2;
		if (region->slots[middle].first <= index)
			after = middle + 1;
		else
			high = middle;
	}
	return after;
}

static void filter_remove(struct filters *fs, struct filter *filter)
{
	struct region *region = filter->region;
	const uint32_t after = slots_until(region, filter->first);
	assert(after && region->slots[after - 1].filter == filter);
	memmove(region->slots + after - 1, region->slots + after,
		(region->count - after) * sizeof(struct slot));
	if (--region->count == 0) {
		htab_remove(&fs->table, &region->node);
		fs->bytes -= sizeof(*region);
		free(region->slots);
		free(region);
	}
	list_del(&filter->link);
	fs->bytes -= filter_bytes(filter->count);
	free(filter);
	while (fs->quota.page_count > u64_div_up(fs->bytes, UNIT_BYTES))
		cache_quota_return(&fs->quota);
}

static void filter_evict(struct cache_quota *q)
{
	struct filters *fs = container_of(q, struct filters, quota);
	struct filter *filter = list_pop(&fs->by_age, struct filter, link);
	if (!filter->is_referenced) {
		filter_remove(fs, filter);
		return;
	}
	filter->is_referenced = false;
	list_add_tail(&fs->by_age, &filter->link);
}

struct filters *filters_new(struct pool *pool)
{
	struct filters *fs = mem_zalloc(sizeof(*fs));
	list_init(&fs->by_age);
	fs->quota.limit_pages = NARROW(pool->options.cache_bytes / PAGE_BYTES, 1);
	fs->quota.idle = &fs->by_age;
	fs->quota.evict = filter_evict;
	return fs;
}

void filters_free(struct filters *fs)
{
	struct filter *filter, *next;
	list_for_each_safe (filter, next, &fs->by_age, link)
		filter_remove(fs, filter);
	cache_quota_leave(&fs->quota);
	htab_free(&fs->table);
	free(fs);
}

void cow_cache_share(struct pool *pool, struct cache_reserve *reserve)
{
	cache_quota_join(&pool->cow->filters->quota, pool->rt, reserve);
}

static uint64_t region_hash(const struct tree *t, uint32_t index)
{
	return hash_u64(t->owner << 32 ^ index / REGION_CLUSTERS);
}

static struct region *region_find(const struct filters *fs, const struct tree *t, uint32_t index)
{
	for (struct hnode *n = htab_first(&fs->table, region_hash(t, index)); n; n = htab_next(n)) {
		struct region *region = container_of(n, struct region, node);
		if (region->tree == t->owner && region->number == index / REGION_CLUSTERS)
			return region;
	}
	return NULL;
}

/* The last of its region that begins at that cluster or before. */
static struct filter *filter_before(const struct filters *fs, const struct tree *t, uint32_t index)
{
	const struct region *region = region_find(fs, t, index);
	const uint32_t after = region ? slots_until(region, index) : 0;
	return after ? region->slots[after - 1].filter : NULL;
}

static struct filter *filter_find(struct filters *fs, const struct tree *t, uint32_t index)
{
	for (struct filter *filter; (filter = filter_before(fs, t, index));) {
		if (filter->version != t->version)
			filter_remove(fs, filter);
		else
			return index < filter->end ? filter : NULL;
	}
	return NULL;
}

/* It replaces those that begin in its range. */
static void filter_insert(struct filters *fs, const struct tree *t, struct filter *filter)
{
	for (struct filter *old;
	     (old = filter_before(fs, t, filter->end - 1)) && old->first >= filter->first;)
		filter_remove(fs, old);
	/* First, since that may evict a region. */
	fs->bytes += filter_bytes(filter->count) + sizeof(struct region);
	while (fs->bytes > fs->quota.page_count * UNIT_BYTES)
		cache_quota_take(&fs->quota);
	struct region *region = region_find(fs, t, filter->first);
	if (region) {
		fs->bytes -= sizeof(*region);
	} else {
		region = mem_alloc(sizeof(*region));
		*region = (struct region){.tree = t->owner, .number = filter->first / REGION_CLUSTERS};
		htab_insert(&fs->table, &region->node, region_hash(t, filter->first));
	}
	const uint32_t at = slots_until(region, filter->first);
	region->slots = mem_realloc(region->slots, (region->count + 1) * sizeof(struct slot));
	memmove(region->slots + at + 1, region->slots + at, (region->count++ - at) * sizeof(struct slot));
	region->slots[at] = (struct slot){filter->first, filter};
	filter->region = region;
	list_add_tail(&fs->by_age, &filter->link);
}

/* Of a resident leaf, or of a gap between leaves. */
static void filter_add(struct filters *fs, struct fetch *f, struct tree *t, uint32_t index)
{
	const uint32_t base = index - index % REGION_CLUSTERS;
	uint32_t end = base + REGION_CLUSTERS, count = 0;
	struct map_place at;
	int err = map_leaf(f, t, index, &end, &at);
	assert(!err);
	struct filter *filter = mem_alloc(filter_bytes(POINTS_MAX));
	for (struct leaf_cursor c = {0}; at.leaf && leaf_next(page_view(at.leaf), &c) && c.index < end;) {
		const uint32_t from = (uint32_t)u64_max(c.index, base), to = (uint32_t)u64_min(c.end, end);
		if (from < to)
			filter->points[count++] =
				(struct point){(from - base) & INT16_MAX, to > from + 1, c.entry.defined};
		if (from + 1 < to)
			filter->points[count++] = (struct point){.offset = (to - base) & INT16_MAX};
	}
	filter = mem_realloc(filter, filter_bytes(count));
	filter->version = t->version;
	filter->first = (uint32_t)u64_max(base, at.first * LEAF_CLUSTERS);
	filter->end = end;
	filter->count = count;
	filter->is_referenced = false;
	assert(filter->first < end);
	filter_insert(fs, t, filter);
}

int filtered_find(struct fetch *f, struct layer *l, uint32_t index, uint16_t mask, uint32_t *end,
		  struct cow_entry *out)
{
	struct filters *fs = f->pool->cow->filters;
	/* Over a long way, the tree skips more at once. */
	const bool is_worthwhile =
		l->blocks->root.height && *end - index <= REGION_CLUSTERS && !layer_has_old_map(l);
	struct filter *filter = is_worthwhile ? filter_find(fs, l->blocks, index) : NULL;
	if (!filter) {
		int err = map_find(f, l, index, end, out);
		if (!err && is_worthwhile && !(out->defined & mask))
			filter_add(fs, f, l->blocks, index);
		return err;
	}
	const uint32_t offset = index % REGION_CLUSTERS;
	uint32_t after = 0;
	for (uint32_t high = filter->count; after < high;) {
		const uint32_t middle = (after + high) / 2;
		if (filter->points[middle].offset <= offset)
			after = middle + 1;
		else
			high = middle;
	}
	const struct point *p = after ? &filter->points[after - 1] : NULL;
	filter->is_referenced = true;
	out->defined = p && (p->offset == offset || p->repeats) ? p->defined : 0;
	if (out->defined & mask)
		return map_find(f, l, index, end, out);
	*end = (uint32_t)u64_min(*end, after < filter->count ? index - offset + filter->points[after].offset
							     : filter->end);
	return 0;
}
