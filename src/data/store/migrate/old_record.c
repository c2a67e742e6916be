/* old_record.c: replays the records that change the maps of pool format 3. See record.c and record_check.c for the others. */
#include "data/store/migrate/import.h"

static int pin_leaf(struct pool *pool, uint64_t layer_number, uint32_t index, struct pins *pins,
		    struct page **leaf)
{
	struct layer *l = catalog_layer_refer(pool->catalog, layer_number);
	*leaf = NULL;
	if (!l)
		return OXE_CORRUPT;
	int err = tree_raise(&l->map, index / PAGE_FANOUT + 1);
	if (!err)
		err = page_get(&l->map, 0, index / PAGE_FANOUT, true, leaf);
	if (err == OXE_CORRUPT) {
		pool->records_lost++;
		*leaf = NULL;
		return l->map.lost ? 0 : page_disown(&l->map, index / PAGE_FANOUT);
	}
	if (!err)
		pins->pages[pins->count++] = *leaf;
	return err;
}

static int pin_bitmap(struct pool *pool, uint32_t cluster, struct pins *pins)
{
	if (cluster == 0)
		return 0;
	int err = space_bitmap_pin(pool->space, cluster, &pins->pages[pins->count]);
	pins->count += !err && pins->pages[pins->count];
	return err;
}

static uint32_t cluster_at(const struct page *leaf, uint32_t index)
{
	return leaf ? map_entry_view(leaf, index)->cluster : 0;
}

/* The entry in a leaf that is resident, for changing. NULL: it is lost. */
static struct map_entry *entry_edit(struct layer *l, uint32_t index)
{
	struct page *leaf = page_peek(&l->map, 0, index / PAGE_FANOUT, NULL);
	return leaf ? (struct map_entry *)page_edit(leaf) + index % PAGE_FANOUT : NULL;
}

/* Beside something lost a cluster may be marked for an owner that has given it up, which nobody could note. */
static int cluster_own(struct pool *pool, uint32_t cluster)
{
	return pool->records_lost ? space_claim(pool->space, cluster) : space_mark_used(pool->space, cluster);
}

/* No data is written before what recovery found is durable, so it needs no quarantine. */
static void cluster_free(struct pool *pool, uint32_t cluster)
{
	if (space_cluster_cool(pool->space, cluster))
		space_cluster_usable(pool->space, cluster);
}

/* ---- the fold ---- */

static int prepare_define(struct pool *pool, const void *record, struct pins *pins)
{
	const struct record_define *r = record;
	struct page *leaf;
	int err = pin_leaf(pool, number_get(r->layer), r->index, pins, &leaf);
	return err ? err : pin_bitmap(pool, r->cluster, pins);
}

static int apply_define(struct pool *pool, const void *record)
{
	const struct record_define *r = record;
	struct layer *l = catalog_layer(pool->catalog, number_get(r->layer));
	struct map_entry *e = entry_edit(l, r->index);
	if (!e)
		return cluster_own(pool, r->cluster);
	if (e->cluster == 0) {
		int err = cluster_own(pool, r->cluster);
		if (err)
			return err;
		e->cluster = r->cluster;
		layer_count_clusters(l, 1);
		catalog_layer_touch(l);
	}
	if (e->cluster != r->cluster)
		return OXE_CORRUPT;
	e->defined |= r->mask;
	e->zero &= (uint16_t)~r->mask;
	e->lost &= e->zero;
	return 0;
}

/* Give the cluster back if no block of it holds data any more. */
static void entry_shed(struct pool *pool, struct layer *l, struct map_entry *e)
{
	if (e->cluster == 0 || (e->defined & (uint16_t)~e->zero))
		return;
	uint32_t cluster = e->cluster;
	e->cluster = 0;
	layer_count_clusters(l, -1);
	catalog_layer_touch(l);
	cluster_free(pool, cluster);
}

static int prepare_reject(struct pool *pool, const void *record, struct pins *pins)
{
	const struct record_reject *r = record;
	struct page *leaf;
	int err = pin_leaf(pool, number_get(r->layer), r->index, pins, &leaf);
	return err ? err : pin_bitmap(pool, cluster_at(leaf, r->index), pins);
}

static int apply_reject(struct pool *pool, const void *record)
{
	const struct record_reject *r = record;
	struct layer *l = catalog_layer(pool->catalog, number_get(r->layer));
	struct map_entry *e = entry_edit(l, r->index);
	if (!e)
		return 0;
	e->defined = (uint16_t)((e->defined & ~r->undefined) | r->zero);
	e->zero = (uint16_t)((e->zero & ~r->undefined) | r->zero);
	e->lost = (uint16_t)((e->lost & ~r->undefined) | (r->undefined & r->zero));
	entry_shed(pool, l, e);
	return 0;
}

static int pin_clusters(struct pool *pool, uint64_t layer, uint32_t index, uint32_t count, struct pins *pins)
{
	struct page *leaf;
	int err = pin_leaf(pool, layer, index, pins, &leaf);
	for (uint32_t i = 0; !err && i < count; i++)
		err = pin_bitmap(pool, cluster_at(leaf, index + i), pins);
	return err;
}

static int prepare_zero(struct pool *pool, const void *record, struct pins *pins)
{
	const struct record_zero *r = record;
	return pin_clusters(pool, number_get(r->layer), r->index, r->count, pins);
}

/* S1: above other layers a zero is said out loud, so that it hides them; at the root saying nothing is the same, unless it is to be
 * grafted upon something. What is lost is always said. */
static void entry_zero(struct map_entry *e, const struct record_zero *r, bool hides)
{
	e->defined &= (uint16_t)~r->mask;
	e->zero &= (uint16_t)~r->mask;
	e->lost &= (uint16_t)~r->mask;
	if (!hides && !r->flags)
		return;
	e->defined |= r->mask;
	e->zero |= r->mask;
	e->lost |= r->flags & ZERO_LOST ? r->mask : 0;
}

static int apply_zero(struct pool *pool, const void *record)
{
	const struct record_zero *r = record;
	struct layer *l = catalog_layer(pool->catalog, number_get(r->layer));
	if (r->flags & ZERO_LOST) /* replayed after the older superblock, which may not say it */
		pool->features |= SUPER_HAS_LOST;
	for (uint32_t i = 0; i < r->count; i++) {
		struct map_entry *e = entry_edit(l, r->index + i);
		if (!e)
			return 0;
		entry_zero(e, r, l->parent);
		entry_shed(pool, l, e);
	}
	return 0;
}

static int prepare_drop(struct pool *pool, const void *record, struct pins *pins)
{
	const struct record_drop *r = record;
	return pin_clusters(pool, number_get(r->layer), r->index, r->count, pins);
}

static int apply_drop(struct pool *pool, const void *record)
{
	const struct record_drop *r = record;
	struct layer *l = catalog_layer(pool->catalog, number_get(r->layer));
	for (uint32_t i = 0; i < r->count; i++) {
		struct map_entry *e = entry_edit(l, r->index + i);
		if (!e)
			return 0;
		e->defined = e->zero = e->lost = 0;
		entry_shed(pool, l, e);
	}
	return 0;
}

static int prepare_merge(struct pool *pool, const void *record, struct pins *pins)
{
	const struct record_merge *r = record;
	struct page *from, *to;
	int err = pin_leaf(pool, number_get(r->layer), r->index, pins, &from);
	if (!err)
		err = pin_leaf(pool, number_get(r->child), r->index, pins, &to);
	if (!err)
		err = pin_bitmap(pool, cluster_at(from, r->index), pins);
	if (!err)
		err = pin_bitmap(pool, cluster_at(to, r->index), pins);
	if (!err && r->cluster && !(from && to))
		err = pin_bitmap(pool, r->cluster, pins);
	return err;
}

static struct map_entry merged_entry(const struct record_merge *r)
{
	return (struct map_entry){.cluster = r->cluster,
				  .defined = r->defined | r->zero,
				  .zero = r->zero,
				  .lost = r->zero & (uint16_t)~r->defined};
}

/* One of the two entries is lost. The other becomes what the record says; what the lost one may have owned stays in use. */
static int merge_half(struct pool *pool, const struct record_merge *r, struct layer *own, struct map_entry *e,
		      bool is_child)
{
	uint32_t old = e ? e->cluster : 0;
	int err = r->cluster ? cluster_own(pool, r->cluster) : 0;
	if (err || !e)
		return err;
	uint32_t now = is_child ? r->cluster : 0;
	layer_count_clusters(own, (now != 0) - (old != 0));
	*e = is_child ? merged_entry(r) : (struct map_entry){0};
	catalog_layer_touch(own);
	if (old && old != r->cluster)
		cluster_free(pool, old);
	return 0;
}

/* Of the two old clusters the one that is not the new one is given back. */
static int apply_merge(struct pool *pool, const void *record)
{
	const struct record_merge *r = record;
	struct layer *l = catalog_layer(pool->catalog, number_get(r->layer));
	struct layer *child = catalog_layer(pool->catalog, number_get(r->child));
	struct map_entry *from = entry_edit(l, r->index), *to = entry_edit(child, r->index);
	if (!from || !to)
		return to ? merge_half(pool, r, child, to, true) : merge_half(pool, r, l, from, false);
	uint32_t old[2] = {from->cluster, to->cluster};
	if (r->cluster && r->cluster != old[0] && r->cluster != old[1])
		return OXE_CORRUPT;
	layer_count_clusters(l, -(old[0] != 0));
	layer_count_clusters(child, (r->cluster != 0) - (old[1] != 0));
	*from = (struct map_entry){0};
	*to = merged_entry(r);
	for (unsigned i = 0; i < 2; i++) {
		if (old[i] && old[i] != r->cluster)
			cluster_free(pool, old[i]);
	}
	catalog_layer_touch(l);
	catalog_layer_touch(child);
	return 0;
}

/* ---- records from disk ---- */

#define INDEX_END (VOLUME_SIZE_MAX / POOL_CLUSTER_BYTES)

/* Clusters of a volume, under one leaf. */
static bool range_is_sane(uint32_t index, uint32_t count)
{
	return index < INDEX_END && count > 0 && count <= PAGE_FANOUT - index % PAGE_FANOUT;
}

static bool define_is_sane(const void *record)
{
	const struct record_define *r = record;
	size_t each_bytes = r->head.type == RECORD_DEFINE ? sizeof(r->crc[0]) : sizeof(struct over_block);
	return range_is_sane(r->index, 1) && r->mask && r->proof <= PROOF_HASH &&
	       r->head.len_bytes == sizeof(*r) + each_bytes * (unsigned)__builtin_popcount(r->mask);
}

static bool reject_is_sane(const void *record)
{
	const struct record_reject *r = record;
	return range_is_sane(r->index, 1);
}

static bool zero_is_sane(const void *record)
{
	const struct record_zero *r = record;
	return range_is_sane(r->index, r->count) && r->flags <= (ZERO_SAID | ZERO_LOST);
}

static bool merge_is_sane(const void *record)
{
	const struct record_merge *r = record;
	bool has_data = r->defined & ~r->zero;
	return range_is_sane(r->index, 1) && number_get(r->layer) != number_get(r->child) &&
	       has_data == (r->cluster != 0);
}

static bool drop_is_sane(const void *record)
{
	const struct record_drop *r = record;
	return range_is_sane(r->index, r->count);
}

/* ---- the table ---- */

static const struct type {
	int (*prepare)(struct pool *pool, const void *record, struct pins *pins);
	int (*apply)(struct pool *pool, const void *record);
	uint32_t len_bytes, more_bytes;
	bool (*is_sane)(const void *record);
} types[] = {
	[RECORD_DEFINE] = {prepare_define, apply_define, sizeof(struct record_define),
			   POOL_CLUSTER_BYTES / POOL_BLOCK_BYTES * sizeof(uint32_t), define_is_sane},
	[RECORD_DEFINE_OVER] = {prepare_define, apply_define, sizeof(struct record_define_over),
				OVER_BLOCKS_MAX * sizeof(struct over_block), define_is_sane},
	[RECORD_REJECT] = {prepare_reject, apply_reject, sizeof(struct record_reject), 0, reject_is_sane},
	[RECORD_ZERO] = {prepare_zero, apply_zero, sizeof(struct record_zero), 0, zero_is_sane},
	[RECORD_MERGE] = {prepare_merge, apply_merge, sizeof(struct record_merge), 0, merge_is_sane},
	[RECORD_DROP] = {prepare_drop, apply_drop, sizeof(struct record_drop), 0, drop_is_sane},
};

bool record_is_old(const struct record_head *record)
{
	return record->type < ARRAY_COUNT(types) && types[record->type].apply;
}

bool old_record_is_sane(const struct record_head *record)
{
	const struct type *t = &types[record->type];
	return record->len_bytes >= t->len_bytes && record->len_bytes <= t->len_bytes + t->more_bytes &&
	       t->is_sane(record);
}

int old_record_replay(struct pool *pool, const struct record_head *record, bool is_past_mark)
{
	struct first_writes *first_writes = pool->import ? pool->import->first_writes : nullptr;
	struct pins pins = {};
	int err = first_writes ? types[record->type].prepare(pool, record, &pins) : OXE_CORRUPT;
	if (!err) {
		first_writes_follow(first_writes, record, is_past_mark);
		err = types[record->type].apply(pool, record);
	}
	pins_release(&pins);
	return err;
}
