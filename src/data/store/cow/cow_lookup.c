/* cow_lookup.c: what a chain of layers says about a cluster, and the locks that hide unfinished changes from that (W4). */
#include "base/prng.h"
#include "data/store/cow/cow_impl.h"
#include "data/store/vol_changes.h"

#define SHORTCUTS	NARROW(65536u, 64u)
#define SHORTCUT_LAYERS NARROW(8u, 1u) /* fewer are passed as fast one by one */

/* S7: of one cluster, the sealed layers from `from` down to just above `to` define only the blocks `passed`. */
struct shortcut {
	uint64_t from, generation;
	struct layer *to;
	uint32_t index;
	uint16_t passed;
};

void range_lock(struct layer *l, struct range_lock *lock, uint64_t first_block, uint64_t end_block)
{
	*lock = (struct range_lock){.first = first_block, .end = end_block};
	waitq_init(&lock->readers);
	waitq_init(&lock->writers);
	list_add_tail(&l->locks, &lock->link);
	for (struct list *at = lock->link.prev; at != &l->locks; at = at->prev) {
		struct range_lock *earlier = list_entry(at, struct range_lock, link);
		if (earlier->first < end_block && first_block < earlier->end) {
			waitq_wait(&earlier->writers);
			at = &lock->link;
		}
	}
}

/* Readers first, or a block that is written without a break could never be read. */
void range_unlock(struct range_lock *lock)
{
	list_del(&lock->link);
	waitq_wake_all(&lock->readers);
	waitq_wake_all(&lock->writers);
}

int range_await(struct fetch *f, struct layer *l, uint32_t index, uint16_t mask, uint32_t *end)
{
	const uint64_t base = (uint64_t)index * COW_BLOCKS;
	const uint64_t first = base + (unsigned)__builtin_ctz(mask),
		       last = base + 31 - (unsigned)__builtin_clz(mask);
	struct range_lock *lock;
	list_for_each (lock, &l->locks, link) {
		if (!lock->is_changing || lock->end <= first)
			continue;
		if (lock->first <= last) {
			f->awaited = &lock->readers;
			return COW_AGAIN;
		}
		*end = (uint32_t)u64_min(*end, u64_max(lock->first / COW_BLOCKS, index + 1));
	}
	return 0;
}

static struct shortcut *shortcut_slot(const struct pool *pool, uint64_t from, uint32_t index)
{
	return &pool->cow->shortcuts[(hash_u64(from) + index) % SHORTCUTS];
}

/* Moves *l down to the first layer that defines any of the mask, or to the lowest. */
static int sealed_skip(struct fetch *f, struct layer **l, uint32_t index, uint16_t mask)
{
	struct pool *pool = f->pool;
	struct shortcut way = {
		.from = (*l)->number, .generation = pool->chain_changes, .to = *l, .index = index};
	const struct shortcut *known = pool->cow->shortcuts ? shortcut_slot(pool, way.from, index) : NULL;
	unsigned layers = 0;
	int err = 0;
	if (known && known->from == way.from && known->index == index &&
	    known->generation == way.generation && !(known->passed & mask))
		way = *known;
	for (; way.to->parent; way.to = way.to->parent, layers++) {
		struct cow_entry e;
		uint32_t end = index + 1;
		err = filtered_find(f, way.to, index, mask, &end, &e);
		if (err || (e.defined & mask))
			break;
		way.passed |= e.defined;
	}
	if (layers >= SHORTCUT_LAYERS) {
		if (!known)
			pool->cow->shortcuts = mem_zalloc(SHORTCUTS * sizeof(way));
		*shortcut_slot(pool, way.from, index) = way;
	}
	*l = way.to;
	return err;
}

int lookup_try(struct fetch *f, struct lookup *q)
{
	bool is_above = q->since != NULL;
	entry_clear(&q->found);
	q->end = q->limit ?: q->index + 1;
	q->changed = 0;
	q->owner = NULL;
	if (f->pool->failed)
		return OXE_FAILED;
	for (struct layer *l = q->top(q->ctx); l && q->found.defined != q->mask;
	     l = q->is_of_top_alone ? NULL : l->parent) {
		const uint16_t open = q->mask & (uint16_t)~q->found.defined;
		struct cow_entry e;
		if (l == q->since && q->stops_at_since)
			break;
		is_above &= l != q->since;
		const bool may_skip = l->sealed && !is_above && !q->is_of_top_alone && q->end == q->index + 1;
		int err = may_skip ? sealed_skip(f, &l, q->index, open)
				   : range_await(f, l, q->index, open, &q->end);
		if (!err)
			err = l->sealed && l->parent ? filtered_find(f, l, q->index, open, &q->end, &e)
						     : map_find(f, l, q->index, &q->end, &e);
		if (err)
			return err;
		if (!(e.defined & open))
			continue;
		entry_copy(&q->found, &e, open);
		q->changed |= is_above ? e.defined & open : 0;
		q->owner = l;
	}
	return 0;
}

int lookup_run(struct pool *pool, struct lookup *q)
{
	struct fetch f = {.pool = pool, .skips_sums = q->skips_sums};
	int err;
	do
		err = lookup_try(&f, q);
	while (fetch_again(&f, &err));
	fetch_end(&f);
	return err;
}

int vol_defined_blocks(struct vol *vol, uint32_t index, uint16_t *mask)
{
	struct lookup q = {
		.top = vol_top, .ctx = vol, .skips_sums = true, .index = index, .mask = UINT16_MAX};
	const int err = lookup_run(vol->pool, &q);
	*mask = q.found.defined;
	return err;
}

int cow_extents(struct vol *vol, const struct layer *since, uint64_t offset_bytes, uint64_t len_bytes,
		struct extent_list *list)
{
	for (uint64_t end_bytes = offset_bytes + len_bytes, steps = 1; offset_bytes < end_bytes; steps++) {
		const struct cut c = cut_at(offset_bytes, end_bytes - offset_bytes);
		struct lookup q = {.top = vol_top,
				   .ctx = vol,
				   .since = since,
				   .stops_at_since = list->is_of_changes,
				   .skips_sums = true,
				   .index = c.index,
				   .mask = c.mask};
		q.limit = c.len_bytes == POOL_CLUSTER_BYTES ? (uint32_t)(end_bytes / POOL_CLUSTER_BYTES) : 0;
		int err = lookup_run(vol->pool, &q);
		const uint16_t empty =
			(uint16_t)~entry_data(&q.found) & (list->is_of_changes ? q.changed : UINT16_MAX);
		if (err || !extents_of_cluster(list, &c, offset_bytes, empty, q.found.lost, q.changed))
			return err;
		offset_bytes += c.len_bytes;
		struct vol_extent *last = &list->items[list->count - 1];
		if (last->len_bytes >=
		    POOL_CLUSTER_BYTES) { /* the cluster is of one kind, and so are those like it */
			const uint64_t more_bytes = (uint64_t)(q.end - c.index - 1) * POOL_CLUSTER_BYTES;
			last->len_bytes += more_bytes;
			offset_bytes += more_bytes;
		}
		if (steps % PAGE_FANOUT == 0)
			fiber_yield();
	}
	return 0;
}

int cow_next(struct pool *pool, resolve_top_fn *top, void *ctx, const struct layer *stop, uint32_t *index)
{
	struct lookup q = {.top = top,
			   .ctx = ctx,
			   .since = stop,
			   .stops_at_since = true,
			   .skips_sums = true,
			   .mask = UINT16_MAX,
			   .limit = COW_INDEX_END};
	for (; *index < COW_INDEX_END; *index = q.end) {
		q.index = *index;
		int err = lookup_run(pool, &q);
		if (err || q.found.defined)
			return err;
	}
	return OXE_NOENT;
}
