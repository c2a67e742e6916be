/*
 * cow_change.c: what the records about maps make true. The live pool and recovery run the same steps.
 *
 * A step is a try for a stretch of clusters that are alike: it makes sure of all its pages, and then changes them. The live pool runs steps
 * until one lacks a page, and appends the record for the range that they covered. Recovery has other leaves, and loads pages between steps.
 *
 * S9: in recovery a map may be lost where a record applies. What it would have got stays in use, and what it would have given is lost.
 */
#include "base/block_hash.h"
#include "data/store/cow/cow_impl.h"
#include "data/store/flush.h"
#include "data/store/migrate/migrate.h"

#define STEPS_MAX      NARROW(256u, 3u) /* of one record, so that others run */
#define REQUEST_BLOCKS 3u		/* verifying a write costs as much as so many more blocks */
#define RECORD_PAGES   2u		/* that one is expected to make dirty */
#define RECORD_COST    2u		/* in records of the usual size */
static_assert(sizeof(struct record_blocks_set) <= (size_t)RECORD_COST * RECORD_BYTES_USUAL,
	      "see journal_room_of");

struct change {
	struct fetch *fetch;
	uint64_t seq;
	uint32_t index; /* all before it is done */
	uint16_t left_out;
	bool may_grow, is_copy, is_unbacked, has_changed;
	uint32_t work; /* for flush_work_add */
};

/* ---- records ---- */

void record_set_init(struct record_blocks_set *r, uint32_t index, uint16_t mask, const struct cow_entry *e,
		     const uint8_t *data)
{
	size_t count = 0;
	FOR_EACH_BLOCK (b, entry_data(e) & mask) {
		struct written_block *w = &r->blocks[count++];
		*w = (struct written_block){.sum = e->sum[b], .address = address_of(e->address[b])};
		if (data) {
			const struct block_hash hash = block_hash(
				0, data + (size_t)(b - (unsigned)__builtin_ctz(mask)) * POOL_BLOCK_BYTES,
				POOL_BLOCK_BYTES);
			memcpy(w->hash, &hash, sizeof(w->hash));
		}
	}
	r->range = (struct record_range){
		.head = {.type = RECORD_BLOCKS_SET, .len_bytes = (uint16_t)SET_BYTES(count)},
		.index = index,
		.end = index + 1,
		.flags = data ? SET_HAS_HASHES : 0};
	r->mask = mask;
	r->defined = e->defined & mask;
	r->zero = e->zero & mask;
	r->lost = e->lost & mask;
}

void record_set_entry(const struct record_blocks_set *r, struct cow_entry *out)
{
	const struct written_block *w = r->blocks;
	out->defined = r->defined;
	out->zero = r->zero;
	out->lost = r->lost;
	FOR_EACH_BLOCK (b, entry_data(out)) {
		out->sum[b] = w->sum;
		out->address[b] = address_get(&w++->address);
	}
}

static bool range_is_sane(const struct record_range *r, uint32_t flags)
{
	return r->index < r->end && r->end <= COW_INDEX_END && !(r->flags & ~flags);
}

static bool set_is_sane(const struct record_blocks_set *r)
{
	const unsigned count = mask_count(r->defined & (uint16_t)~r->zero);
	if (r->range.head.len_bytes != SET_BYTES(count) || !range_is_sane(&r->range, SET_FLAGS) ||
	    (count && r->range.end != r->range.index + 1))
		return false;
	for (unsigned i = 0; i < count; i++)
		if (address_get(&r->blocks[i].address) / COW_BLOCKS >= UINT32_MAX)
			return false;
	return !(r->defined & ~r->mask) && !(r->zero & ~r->defined) && !(r->lost & ~r->zero);
}

bool cow_record_is_sane(const struct record_head *record)
{
	const struct record_blocks_move *move = (const void *)record;
	const struct record_blocks_free *garbage = (const void *)record;
	switch (record->type) {
	case RECORD_BLOCKS_SET:
		return record->len_bytes >= SET_BYTES(0) && set_is_sane((const void *)record);
	case RECORD_BLOCKS_MOVE:
		return record->len_bytes == sizeof(*move) && range_is_sane(&move->range, MOVE_FLAGS) &&
		       number_get(move->to) != number_get(move->range.layer);
	case RECORD_MAPS_SWAP:
		return record->len_bytes == sizeof(struct record_maps_swap);
	case RECORD_BLOCKS_FREE:
		return record->len_bytes == sizeof(*garbage) && garbage->mask;
	case RECORD_CLUSTER_KEEP:
		return record->len_bytes == sizeof(struct record_cluster_keep);
	default:
		return false;
	}
}

/* ---- the parts of a step ---- */

/* Blocks on the disk, by cluster. */
struct places {
	unsigned count;
	uint32_t clusters[COW_BLOCKS];
	uint16_t masks[COW_BLOCKS];
};

static int places_prepare(struct change *c, const struct cow_entry *e, uint16_t mask, struct places *out)
{
	out->count = 0;
	FOR_EACH_BLOCK (b, entry_data(e) & mask) {
		const uint32_t cluster = (uint32_t)(e->address[b] / COW_BLOCKS);
		if (!out->count || out->clusters[out->count - 1] != cluster) {
			int err = holes_prepare(c->fetch, cluster);
			if (err)
				return err;
			out->clusters[out->count] = cluster;
			out->masks[out->count++] = 0;
		}
		out->masks[out->count - 1] |= (uint16_t)(1u << e->address[b] % COW_BLOCKS);
	}
	return 0;
}

static void places_free(struct change *c, const struct places *p, bool is_overwritten)
{
	struct pool *pool = c->fetch->pool;
	for (unsigned i = 0; i < p->count; i++)
		holes_add(pool, p->clusters[i], p->masks[i], c->seq,
			  !c->is_unbacked &&
				  alloc_keeps_cluster(pool, mask_count(p->masks[i]), is_overwritten));
	c->work += p->count;
}

/* One layer's part in a step. */
struct side {
	struct layer *layer;
	struct page *leaf; /* NULL: it is not to change */
	bool is_lost;
	bool was_lost; /* in its old map, so the new one has to say so: the old one stays behind in a merge */
	struct cow_entry old;
};

static int side_find(struct change *c, struct number_disk number, uint32_t *end, struct side *s)
{
	struct pool *pool = c->fetch->pool;
	s->layer = catalog_layer_refer(pool->catalog, number_get(number));
	s->leaf = NULL;
	if (!s->layer)
		return OXE_CORRUPT;
	int err = map_find(c->fetch, s->layer, c->index, end, &s->old);
	s->is_lost = err == OXE_CORRUPT && pool->replaying;
	s->was_lost = false;
	if (!s->is_lost)
		return err;
	pool->records_lost++;
	if (pool_is_importing(pool)) {
		s->was_lost =
			map_leaf(c->fetch, s->layer->blocks, c->index, end, &(struct map_place){0}) == 0;
		s->is_lost = !s->was_lost;
		err = old_map_forget(c->fetch, s->layer, c->index, end);
		if (err && err != OXE_CORRUPT)
			return err;
	}
	s->old.defined = s->old.zero = s->old.lost = UINT16_MAX;
	return 0;
}

static int side_prepare(struct change *c, struct side *s, bool may_grow)
{
	struct places old;
	int err = s->is_lost ? 0 : map_leaf_prepare(c->fetch, s->layer, c->index, may_grow, &s->leaf);
	return err || !s->old.is_legacy ? err : places_prepare(c, &s->old, UINT16_MAX, &old);
}

static void side_set(struct change *c, struct side *s, uint32_t end, const struct cow_entry *e, uint16_t mask)
{
	if (!s->leaf)
		return;
	if (s->old.is_legacy)
		old_map_remove(s->layer, c->index, end, c->seq);
	layer_count_blocks(s->layer, (int64_t)mask_count(entry_data(e) & mask) -
					     mask_count(entry_data(&s->old) & mask));
	entry_copy(&s->old, e, mask);
	leaf_set(page_edit(s->leaf), c->index, end, &s->old);
	s->layer->blocks->version++;
	c->fetch->pool->chain_changes += s->layer->sealed;
	s->layer->scattered +=
		!c->is_copy && entry_data(&s->old) == UINT16_MAX && !entry_is_contiguous(&s->old);
	if (entry_data(&s->old))
		defrag_changed(s->layer, c->index, c->is_copy);
	c->has_changed = true;
}

static bool entry_changes(const struct cow_entry *old, const struct cow_entry *e, uint16_t mask)
{
	return (entry_data(e) | (old->defined ^ e->defined) | (old->zero ^ e->zero) | (old->lost ^ e->lost)) &
	       mask;
}

/* ---- steps ---- */

/* I3, for a step that would leave these blocks of an entry with their data. */
static int side_admit(const struct change *c, const struct side *s, uint16_t kept)
{
	return s->old.is_legacy && (entry_data(&s->old) & kept) && !import_has_space(c->fetch->pool)
		       ? OXE_NOSPC
		       : 0;
}

static int set_step(struct change *c, const struct record_blocks_set *r)
{
	const uint16_t mask = r->mask & (uint16_t)~c->left_out;
	uint16_t moved = mask;
	uint32_t end = r->range.end;
	struct places used, freed;
	struct cow_entry e;
	struct side s;
	const bool skips_sums = c->fetch->skips_sums;
	c->fetch->skips_sums = mask == UINT16_MAX; /* none of the old ones stays */
	int err = side_find(c, r->range.layer, &end, &s);
	c->fetch->skips_sums = skips_sums;
	if (err)
		return err;
	record_set_entry(r, &e);
	/* It takes back a write that recovery has left out, or changes only a checksum. */
	FOR_EACH_BLOCK (b, entry_data(&e) & entry_data(&s.old))
		if (e.address[b] == s.old.address[b])
			moved &= (uint16_t) ~(1u << b);
	c->is_copy = r->range.flags & SET_IS_COPY;
	c->is_unbacked = r->range.flags & SET_IS_UNBACKED;
	/* S8: what frees space is not refused. */
	if (s.old.is_legacy || s.was_lost || entry_changes(&s.old, &e, mask))
		err = side_admit(c, &s, (uint16_t)~mask)
			      ?: side_prepare(c, &s, c->may_grow || (entry_data(&s.old) & mask));
	if (err == OXE_NOSPC && !c->has_changed)
		c->index = end;
	err = err ?: places_prepare(c, &e, moved, &used);
	err = err ?: places_prepare(c, &s.old, moved, &freed);
	if (err)
		return err;

	for (unsigned i = 0; i < used.count; i++)
		holes_use(c->fetch->pool, used.clusters[i], used.masks[i]);
	c->work += used.count * REQUEST_BLOCKS + mask_count(entry_data(&e));
	side_set(c, &s, end, &e, mask);
	places_free(c, &freed, r->range.flags == SET_HAS_HASHES);
	c->index = end;
	return 0;
}

static int move_step(struct change *c, const struct record_blocks_move *r)
{
	static const struct cow_entry undefined;
	const bool overrides = r->range.flags & MOVE_OVERRIDES;
	uint32_t end = r->range.end;
	struct side from, to;
	struct places freed;
	int err = side_find(c, r->range.layer, &end, &from);
	if (!err && !from.old.defined) {
		c->index = end;
		return 0;
	}
	err = err ?: side_find(c, r->to, &end, &to);
	if (err)
		return err;
	const uint16_t both = from.old.defined & to.old.defined;
	const uint16_t moved = overrides ? from.old.defined : from.old.defined & (uint16_t)~both;
	struct cow_entry e = from.old;
	if (r->range.flags & MOVE_DROPS_ZEROES)
		entry_copy(&e, &undefined, e.zero & (uint16_t)~e.lost);
	err = side_admit(c, &from, moved) ?: side_prepare(c, &from, true);
	if (!err && entry_changes(&to.old, &e, moved))
		err = side_admit(c, &to, UINT16_MAX) ?: side_prepare(c, &to, true);
	if (err == OXE_NOSPC && !c->has_changed)
		c->index = end;
	err = err ?: places_prepare(c, overrides ? &to.old : &from.old, to.is_lost ? 0 : both, &freed);
	if (err)
		return err;

	side_set(c, &to, end, &e, moved);
	side_set(c, &from, end, &undefined, UINT16_MAX);
	places_free(c, &freed, false);
	c->index = end;
	return 0;
}

static int maps_swap(struct pool *pool, const struct record_maps_swap *r)
{
	struct layer *l = catalog_layer_refer(pool->catalog, number_get(r->layer));
	struct layer *child = catalog_layer_refer(pool->catalog, number_get(r->child));
	if (!l || !child || l == child)
		return OXE_CORRUPT;
	if (l->map.lost || child->map.lost) {
		pool->records_lost++;
		if (!l->map.lost) { /* its map misses the child's records from here on */
			tree_discard(l->blocks);
			layer_count_blocks(l, -(int64_t)l->block_count);
		}
		return 0;
	}
	struct tree *lower = l->blocks;
	const int64_t more = (int64_t)(l->block_count - child->block_count);
	l->blocks = child->blocks;
	l->blocks->layer = l;
	child->blocks = lower;
	child->blocks->layer = child;
	child->merged_end = 0;
	defrag_inherit(child, l);
	layer_count_blocks(l, -more);
	layer_count_blocks(child, more);
	pool->chain_changes++;
	return 0;
}

static int cluster_keep(struct fetch *f, const struct record_cluster_keep *r)
{
	int err = holes_prepare(f, r->cluster);
	if (!err && r->is_kept)
		holes_use(f->pool, r->cluster, 0);
	else if (!err && holes_usable(f->pool, r->cluster) == UINT16_MAX)
		holes_cluster_return(f->pool, r->cluster);
	return err;
}

static int step(struct change *c, const struct record_head *record)
{
	if (record->type == RECORD_BLOCKS_SET)
		return set_step(c, (const void *)record);
	if (record->type == RECORD_BLOCKS_MOVE)
		return move_step(c, (const void *)record);
	if (record->type == RECORD_MAPS_SWAP)
		return maps_swap(c->fetch->pool, (const void *)record);
	if (record->type == RECORD_CLUSTER_KEEP)
		return cluster_keep(c->fetch, (const void *)record);
	const struct record_blocks_free *r = (const void *)record;
	int err = holes_prepare(c->fetch, r->cluster);
	if (!err)
		places_free(c, &(struct places){1, {r->cluster}, {r->mask}}, false);
	return err;
}

/* ---- committing ---- */

/* In a full file system, the pages that two checkpoints give up are all that there is, once other changes have had theirs. */
static int pages_await(struct pool *pool)
{
	int err = 0;
	for (unsigned tries = 0;
	     !err &&
	     !checkpoint_affords(pool, (uint64_t)RECORD_PAGES * journal_reserved_blocks(pool->journal));) {
		const uint64_t records = journal_records_written(pool->journal);
		const bool is_alone = !journal_reserved_blocks(pool->journal);
		err = is_alone && tries == 2 ? OXE_NOSPC : checkpoint_wait(pool);
		tries = is_alone && records == journal_records_written(pool->journal) ? tries + 1 : 0;
	}
	return err;
}

int change_begin(struct pool *pool, uint32_t records, struct journal_room *room)
{
	const struct journal_room wanted = {RECORD_COST * records, records};
	int err = checkpoint_throttle(pool);
	err = err ?: flush_throttle(pool->flush);
	err = err ?: pages_await(pool);
	err = err ?: journal_reserve(pool->journal, wanted);
	*room = err ? (struct journal_room){0} : wanted;
	return err;
}

void change_end(struct pool *pool, struct journal_room *room)
{
	journal_unreserve(pool->journal, *room);
	*room = (struct journal_room){0};
}

static void append(const struct change *c, const struct record_head *record, struct journal_room *room)
{
	struct pool *pool = c->fetch->pool;
	assert(room->blocks > 0);
	const uint64_t seq = journal_append_lazily(pool->journal, record);
	assert(seq == c->seq);
	journal_unreserve(pool->journal,
			  (struct journal_room){RECORD_COST - journal_room_of(record).records, 1});
	room->records -= RECORD_COST;
	room->blocks--;
	flush_changed(pool->flush, seq);
	flush_work_add(pool->flush, c->work);
	if (!c->is_copy)
		defrag_expect(pool);
	checkpoint_poll(pool);
}

int change_try(struct fetch *f, struct record_range *r, bool may_grow, struct journal_room *room,
	       uint64_t *seq)
{
	struct change c = {.fetch = f,
			   .seq = journal_seq_for(f->pool->journal, &r->head),
			   .index = r->index,
			   .may_grow = may_grow};
	int err = f->pool->failed ? OXE_FAILED : 0;
	for (unsigned steps = 0;
	     !err && c.index < r->end && steps < (checkpoint_is_affordable(f->pool) ? STEPS_MAX : 1); steps++)
		err = step(&c, &r->head);
	if (c.index == r->index)
		return err;
	r->end = c.index;
	f->wanted = (struct fetched){0};
	if (!c.has_changed)
		return err == OXE_NOSPC ? err : 0;
	append(&c, &r->head, room);
	*seq = c.seq;
	return 0;
}

int change_commit(struct pool *pool, const struct record_head *record, struct journal_room *room)
{
	struct fetch f = {.pool = pool};
	struct change c = {.fetch = &f};
	int err;
	do {
		c.seq = journal_seq_for(pool->journal, record);
		err = step(&c, record);
	} while (fetch_again(&f, &err));
	if (!err)
		append(&c, record, room);
	fetch_end(&f);
	return err;
}

int change_replay(struct pool *pool, const struct record_head *record, uint16_t left_out)
{
	const struct record_range *range =
		record->type == RECORD_BLOCKS_SET || record->type == RECORD_BLOCKS_MOVE ? (const void *)record
											: NULL;
	struct fetch f = {.pool = pool};
	struct change c = {
		.fetch = &f, .index = range ? range->index : 0, .left_out = left_out, .may_grow = true};
	int err;
	do
		err = step(&c, record);
	while (fetch_again(&f, &err) || (!err && range && c.index < range->end));
	fetch_end(&f);
	return err;
}

int cow_garbage_free(struct pool *pool, uint32_t cluster, uint16_t mask)
{
	const struct record_blocks_free r = {.head = {.type = RECORD_BLOCKS_FREE, .len_bytes = sizeof(r)},
					     .cluster = cluster,
					     .mask = mask};
	struct journal_room room;
	int err = change_begin(pool, 1, &room) ?: change_commit(pool, &r.head, &room);
	change_end(pool, &room);
	return err;
}
