/*
 * cow_merge.c: getting rid of a nameless layer (S6). Only entries move, and those of the smaller map.
 *
 * If that is the child's, they move *down* into the layer, which nobody else reads, and the two exchange their trees at the end. Where that is
 * done, the child's writes go to the layer too (`merged_end`), so a busy head cannot keep the merge from ending. Every state on the way reads
 * the same, so a merge may start again in either direction.
 *
 * S9: beside a damaged page the entries move up, so that the child can still be written there. The layer stays, with what could not move.
 *
 * Old maps cannot be exchanged, so their entries move up too. In a full pool only those may that the child hides (I3), which makes space for others.
 */
#include "data/store/cow/cow_impl.h"
#include "data/store/flush.h"
#include "data/store/job.h"
#include "data/store/migrate/migrate.h"

#define STEP_RECORDS 8u

/* S9: what the page named is found by a sweep. The count says, also after a restart, that one is due. */
static int damaged_page_drop(struct jobs *j, struct layer *l, const struct fetch *f)
{
	const struct fetched *last = f->count ? &f->items[f->count - 1] : NULL;
	if (!last || last->err != OXE_CORRUPT || last->tree->layer != l)
		return OXE_CORRUPT;
	int err = page_drop_lost(last->tree, last->index * tree_leaf_capacity(last->level + 1));
	j->swept_in_vain = false;
	layer_count_clusters(l, !err);
	catalog_layer_touch(l);
	return err;
}

static int drop_some(struct jobs *j, struct layer *l, uint32_t *index, struct journal_room *room)
{
	struct fetch f = {.pool = j->pool};
	struct record_blocks_set r;
	uint64_t seq;
	int err;
	record_set_init(&r, *index, UINT16_MAX, &(struct cow_entry){0}, NULL);
	r.range.layer = number_of(l->number);
	r.range.end = COW_INDEX_END;
	do
		err = change_try(&f, &r.range, true, room, &seq);
	while (fetch_again(&f, &err));
	if (!err)
		*index = r.range.end;
	if (err == OXE_CORRUPT)
		err = damaged_page_drop(j, l, &f);
	fetch_end(&f);
	return err;
}

/* After a try has failed at *index: goes on behind the damaged page of either map. */
static int damage_skip(struct fetch *f, struct layer *l, struct layer *child, uint32_t *index)
{
	struct layer *const layers[] = {l, child};
	for (size_t i = 0; i < ARRAY_COUNT(layers); i++) {
		uint32_t end = COW_INDEX_END;
		if (map_find(f, layers[i], *index, &end, &(struct cow_entry){0}) == OXE_CORRUPT) {
			*index = end;
			return 0;
		}
	}
	return OXE_CORRUPT;
}

/* What a pass has left where it was. */
struct left {
	bool is_damaged, lacks_space;
};

static int move_some(struct layer *l, struct layer *child, bool is_down, uint32_t *index, struct left *left,
		     struct journal_room *room)
{
	struct fetch f = {.pool = l->map.pool};
	struct record_blocks_move r = {.range = {.head = {.type = RECORD_BLOCKS_MOVE, .len_bytes = sizeof(r)},
						 .layer = number_of((is_down ? child : l)->number),
						 .index = *index},
				       .to = number_of((is_down ? l : child)->number)};
	struct range_lock lock;
	uint64_t seq;
	int err;
	/* It passes no unfinished write, which may have to be undone where it was. The lock gives it a turn at the first cluster. */
	range_lock(child, &lock, (uint64_t)*index * COW_BLOCKS, ((uint64_t)*index + 1) * COW_BLOCKS);
	do {
		const bool is_root = !l->parent && !(l->volume && l->volume->flags & VOLUME_FRESH);
		r.range.flags = (is_down ? MOVE_OVERRIDES : 0) | (is_root ? MOVE_DROPS_ZEROES : 0);
		r.range.end = COW_INDEX_END;
		err = range_await(&f, child, *index, UINT16_MAX, &r.range.end)
			      ?: change_try(&f, &r.range, true, room, &seq);
	} while (fetch_again(&f, &err));
	if (err == OXE_NOSPC && !is_down) {
		left->lacks_space = true;
		err = 0;
	}
	if (!err)
		*index = r.range.end;
	if (err == OXE_CORRUPT && !is_down) {
		left->is_damaged = true;
		err = damage_skip(&f, l, child, index);
	}
	child->merged_end = is_down ? *index : 0;
	range_unlock(&lock);
	fetch_end(&f);
	return err;
}

static int maps_swap(struct pool *pool, struct layer *l, struct layer *child)
{
	const struct record_maps_swap r = {{.type = RECORD_MAPS_SWAP, .len_bytes = sizeof(r)},
					   number_of(l->number),
					   number_of(child->number)};
	struct journal_room room;
	struct range_lock lock;
	int err = change_begin(pool, 1, &room);
	if (err)
		return err;
	range_lock(child, &lock, 0, UINT64_MAX);
	err = change_commit(pool, &r.head, &room);
	range_unlock(&lock);
	change_end(pool, &room);
	return err;
}

/* Its map is empty, so no new lookup loads a page of it. */
static int layer_remove(struct pool *pool, const struct layer *l)
{
	const struct record_layer_one r = {{.type = RECORD_LAYER_REMOVE, .len_bytes = sizeof(r)},
					   number_of(l->number)};
	for (;;) {
		struct record_try t;
		int err = record_begin(pool, &r.head, &t);
		if (err || !(l->blocks->fetches + l->map.fetches))
			return err ?: record_end(pool, &r.head, &t, false);
		record_give_up(pool, &t);
		waitq_wait(&pool->cow->fetch_ended);
	}
}

/* One pass over a map, which moves its entries, or drops them if there is no child. */
static int map_empty(struct jobs *j, struct layer *l, struct layer *child, bool is_down)
{
	struct pool *pool = j->pool;
	struct left left = {};
	int err = 0;
	const struct layer *source = is_down ? child : l;
	j->total_clusters = u64_div_up(layer_bytes(source), POOL_CLUSTER_BYTES);
	for (uint32_t index = 0; !err && index < COW_INDEX_END;) {
		struct journal_room room = {0};
		err = jobs_step_begin(j) ? change_begin(pool, STEP_RECORDS, &room) : OXE_SHUTDOWN;
		for (unsigned i = 0; !err && i < NARROW(STEP_RECORDS, 1) && index < COW_INDEX_END; i++) {
			err = child ? move_some(l, child, is_down, &index, &left, &room)
				    : drop_some(j, l, &index, &room);
			jobs_spend(j, child ? PAGE_BYTES : 0);
			if (cache_dirty_count(pool->cache) >= cache_dirty_max(pool->cache))
				break;
		}
		change_end(pool, &room);
		j->done_clusters =
			j->total_clusters -
			u64_min(j->total_clusters, u64_div_up(layer_bytes(source), POOL_CLUSTER_BYTES));
	}
	if (!err && is_down)
		err = maps_swap(pool, l, child);
	if (child)
		child->merged_end = 0;
	err = err ?: left.lacks_space ? OXE_NOSPC : 0;
	l->holds_lost = !err && left.is_damaged;
	return l->holds_lost ? OXE_CORRUPT : err;
}

static int merge(struct jobs *j, struct layer *l, struct layer *child)
{
	struct pool *pool = j->pool;
	int err;
	if (child->block_count < l->block_count && !l->blocks->damaged.exists && !layer_has_old_map(l) &&
	    !layer_has_old_map(child)) {
		/* After a restart, damage that an earlier merge has left is the first thing in the map. */
		err = cow_next(j->pool, resolve_from, l, l->parent, &(uint32_t){0});
		if (!err || err == OXE_NOENT)
			err = map_empty(j, l, child, true);
		if (err != OXE_CORRUPT)
			return err;
	}
	for (bool is_first = true;; is_first = false) {
		const uint64_t before_bytes = layer_bytes(l);
		err = map_empty(j, l, child, false);
		if (err != OXE_NOSPC || !pool_is_importing(pool) ||
		    (!is_first && layer_bytes(l) == before_bytes))
			return err;
		/* Then the clusters and the pages that it has freed are usable. */
		jobs_step_end(j);
		err = flush_settle_changes(pool->flush) ?: checkpoint_wait(pool);
		err = err ?: checkpoint_wait(pool);
		if (err)
			return err;
	}
}

int cow_reap(struct jobs *j, uint64_t number)
{
	struct pool *pool = j->pool;
	struct layer *l = catalog_layer(pool->catalog, number);
	j->number = number;
	j->done_clusters = 0;
	if (!l || !layer_may_be_reaped(l))
		return 0;
	struct layer *child = l->child_count ? list_first(&l->children, struct layer, sibling) : NULL;
	int err = child ? merge(j, l, child) : map_empty(j, l, NULL, false);
	if (!err && layer_bytes(l))
		err = child ? OXE_CORRUPT : sweep(j, l->number) ?: jobs_step_begin(j) ? 0 : OXE_SHUTDOWN;
	return err ?: layer_remove(pool, l);
}
