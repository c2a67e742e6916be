/*
 * usage.c: what a snapshot shares and what it alone holds on to, counted from the maps.
 *
 * A block that a snapshot sees is exclusive if nobody else sees it: none of the branches above it lets it through, and on the
 * way down to the layer that holds it no other reader stands and no side branch lets it through. Everything is done on the 16
 * blocks of a cluster at once, as masks, and on the clusters of one leaf of the map at once, so that a layer is looked up once for
 * them. The tree stands still for a leaf: jobs are paused and control operations wait. Between leaves they have their turn.
 */
#include "base/array.h"
#include "data/store/cow/cow.h"
#include "data/store/job.h"
#include "data/store/store.h"

#define LAYERS_A_TURN 32u /* looked at before others run */

/* A mask for each cluster of a leaf. */
struct masks {
	uint16_t of[PAGE_ENTRIES];
};

struct count {
	struct layer *snapshot;
	uint64_t leaf;
	struct masks open;	    /* not defined by any layer so far, from the snapshot down */
	struct masks hidden;	    /* from every other reader */
	struct masks defined, data; /* of one layer */
	struct snapshot_usage *out;
	uint32_t looked_at;
};

static bool masks_any(const struct masks *m)
{
	uint16_t all = 0;
	for (unsigned i = 0; i < PAGE_FANOUT; i++)
		all |= m->of[i];
	return all != 0;
}

static void others_run(struct count *c)
{
	if (++c->looked_at % LAYERS_A_TURN == 0)
		fiber_yield();
}

/* Sets c->defined and c->data. */
static int masks_get(struct count *c, struct layer *l)
{
	struct page *leaf;
	others_run(c);
	if (l->map.pool->is_cow)
		return cow_layer_masks(l, (uint32_t)c->leaf * PAGE_FANOUT, PAGE_FANOUT, c->defined.of,
				       c->data.of);
	int err = page_get(&l->map, 0, c->leaf, false, &leaf);
	for (unsigned i = 0; i < PAGE_FANOUT; i++) {
		const struct map_entry e = err ? (struct map_entry){0} : *map_entry_view(leaf, i);
		c->defined.of[i] = e.defined;
		c->data.of[i] = e.defined & (uint16_t)~e.zero;
	}
	if (!err)
		page_unpin(leaf);
	return err == OXE_NOENT ? 0 : err;
}

static bool is_reader(const struct layer *l)
{
	return l->named || !l->sealed;
}

/* What the layer does not say itself. */
static int let_through(struct count *c, struct layer *l, struct masks *m)
{
	int err = masks_get(c, l);
	if (err)
		return err;
	for (unsigned i = 0; i < PAGE_FANOUT; i++)
		m->of[i] &= (uint16_t)~c->defined.of[i];
	return 0;
}

/* Which of `wanted`, defined at or below `l`, some reader above `l` sees. Without recursion: thousands of nameless layers may lie upon each other. */
static int seen_by_branches(struct count *c, struct layer *l, const struct layer *except,
			    const struct masks *wanted, struct masks *seen)
{
	struct below {
		struct layer *layer;
		struct masks wanted;
	} *todo = NULL, *now = mem_alloc(sizeof(*now));
	size_t count = 0, capacity = 0;
	struct layer *child;
	int err = 0;
	*now = (struct below){l, *wanted};
	for (;;) {
		list_for_each (child, &now->layer->children, sibling) {
			if (err || child == except)
				continue;
			ARRAY_MAKE_SPACE(todo, count, capacity);
			struct below *next = &todo[count];
			*next = (struct below){child, now->wanted};
			err = let_through(c, child, &next->wanted);
			for (unsigned i = 0; !err && is_reader(child) && i < PAGE_FANOUT; i++)
				seen->of[i] |= next->wanted.of[i];
			count += !is_reader(child) && masks_any(&next->wanted);
		}
		if (err || !count)
			break;
		*now = todo[--count];
	}
	free(now);
	free(todo);
	return err;
}

/* `from` is the layer above, on the way from the snapshot; NULL: this is it. */
static int hide(struct count *c, struct layer *l, const struct layer *from)
{
	struct masks seen = {0};
	int err = 0;
	if (from && is_reader(l))
		memset(&c->hidden, 0, sizeof(c->hidden));
	else if (masks_any(&c->hidden))
		err = seen_by_branches(c, l, from, &c->hidden, &seen);
	for (unsigned i = 0; i < PAGE_FANOUT; i++)
		c->hidden.of[i] &= (uint16_t)~seen.of[i];
	return err;
}

static int count_layer(struct count *c, struct layer *l)
{
	int err = masks_get(c, l);
	if (err)
		return err;
	for (unsigned i = 0; i < PAGE_FANOUT; i++) {
		uint16_t data = c->data.of[i] & c->open.of[i];
		c->out->referenced_bytes += (unsigned)__builtin_popcount(data) * POOL_BLOCK_BYTES;
		c->out->exclusive_bytes +=
			(unsigned)__builtin_popcount(data & c->hidden.of[i]) * POOL_BLOCK_BYTES;
		c->open.of[i] &= (uint16_t)~c->defined.of[i];
	}
	return 0;
}

static int count_leaf(struct count *c)
{
	const struct layer *from = NULL;
	int err = 0;
	memset(&c->open, 0xff, sizeof(c->open));
	memset(&c->hidden, 0xff, sizeof(c->hidden));
	for (struct layer *l = c->snapshot; !err && l && masks_any(&c->open); from = l, l = l->parent) {
		err = hide(c, l, from);
		if (!err)
			err = count_layer(c, l);
	}
	return err;
}

/* The first leaf at or after `leaf` that some layer of the chain has; OXE_NOENT if none. */
static int leaf_next(struct count *c, uint64_t leaf)
{
	c->leaf = UINT64_MAX;
	for (struct layer *l = c->snapshot; l && c->leaf != leaf; l = l->parent) {
		uint32_t at = (uint32_t)leaf * PAGE_FANOUT, count;
		int err = l->map.pool->is_cow ? cow_layer_next(l, &at) : layer_next_run(l, &at, 1, &count);
		if (err && err != OXE_NOENT)
			return err;
		if (!err)
			c->leaf = u64_min(c->leaf, at / PAGE_FANOUT);
		others_run(c);
	}
	return c->leaf == UINT64_MAX ? OXE_NOENT : 0;
}

/* One leaf, at or after *leaf; moves it on. *over: there was none. */
static int count_next(struct pool *pool, const struct uuid *snapshot_id, uint64_t *leaf, bool *over,
		      struct snapshot_usage *out)
{
	struct layer *l = catalog_layer_by_id(pool->catalog, snapshot_id);
	if (catalog_is_damaged(pool->catalog))
		return OXE_CORRUPT; /* who else sees a block is not known */
	if (!l || !l->named)
		return OXE_NOENT;
	struct count *c = mem_zalloc(sizeof(*c));
	c->snapshot = l;
	c->out = out;
	int err = leaf_next(c, *leaf);
	*over = err == OXE_NOENT;
	if (!err)
		err = count_leaf(c);
	*leaf = c->leaf + 1;
	free(c);
	return *over ? 0 : err;
}

int snapshot_usage(struct pool *pool, const struct uuid *snapshot_id, struct snapshot_usage *out)
{
	RT_VISIT(pool->rt);
	uint64_t leaf = 0;
	bool over = false;
	int err = 0;
	*out = (struct snapshot_usage){0};
	while (!err && !over) {
		fmutex_lock(&pool->control);
		jobs_pause(pool->jobs);
		err = count_next(pool, snapshot_id, &leaf, &over, out);
		jobs_resume(pool->jobs);
		fmutex_unlock(&pool->control);
		fiber_yield(); /* jobs, and who waits, go on */
	}
	out->shared_bytes = out->referenced_bytes - out->exclusive_bytes;
	return err;
}
