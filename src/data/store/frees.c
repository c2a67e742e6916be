/*
 * frees.c: what deleting snapshots would free. See pool_usage.h.
 *
 * The jobs drop a deleted layer that has no children, merge one that has one child, and keep the others (job.c). So the catalog
 * says which runs of layers will end as one layer, both without the deletion and with it. The masks of those layers give the space
 * of each run, and the difference is the answer. Deletions that are already under way count on both sides, and so does the trash (S11).
 *
 * Only windows in which two of the layers meet are read, so the cost follows the changes. Scattered changes of a large volume meet
 * in every window. Until that count has ended, a sample of the windows gives an estimate.
 */
#include "data/store/pool_usage.h"

#include "base/array.h"
#include "base/prng.h"
#include "data/store/layer_masks.h"
#include "data/store/trash.h"

#define WINDOW_BYTES ((uint64_t)PAGE_FANOUT * POOL_CLUSTER_BYTES)
#define STEP_WINDOWS 4u
#define SAMPLES_MIN  8u
#define SAMPLES_MAX  256u
#define STALE_NS     (10 * NS_PER_S) /* a count that rests this long while its volume is written begins again */
#define NONE	     SIZE_MAX

enum outcome { WITHOUT, WITH, OUTCOMES }; /* the deletion */

/* ---- the plan ---- */

struct member {
	struct layer *layer;
	size_t parent; /* an earlier member, or NONE */
	struct {
		bool has_reader;
		uint32_t children; /* that are not dropped */
		size_t ends_in;	   /* the member that it is merged into, itself, or NONE if it is dropped */
	} fate[OUTCOMES];
};

struct plan {
	uint64_t *deleted; /* layer numbers, sorted */
	size_t deleted_count;
	struct member *members;
	size_t count, capacity;
	size_t *order; /* the members that the deletion affects: run by run, each from its top */
	size_t order_count;
};

static int number_order(const void *a, const void *b)
{
	const uint64_t x = *(const uint64_t *)a, y = *(const uint64_t *)b;
	return (x > y) - (x < y);
}

static bool is_deleted(const struct plan *p, const struct layer *l)
{
	return bsearch(&l->number, p->deleted, p->deleted_count, sizeof(*p->deleted), number_order) != NULL;
}

static void member_add(struct plan *p, struct layer *l, size_t parent)
{
	ARRAY_MAKE_SPACE(p->members, p->count, p->capacity);
	p->members[p->count++] = (struct member){
		l, parent, {{layer_has_live_reader(l)}, {layer_has_live_reader(l) && !is_deleted(p, l)}}};
}

/* The snapshots, the nameless layers that are connected to them, and the children of both. */
static void members_find(struct plan *p, const struct catalog *catalog)
{
	struct layer *l;
	for (size_t i = 0; i < p->deleted_count; i++) {
		l = catalog_layer(catalog, p->deleted[i]);
		while (l->parent && !layer_has_live_reader(l->parent))
			l = l->parent;
		bool is_covered = l->parent && is_deleted(p, l->parent);
		for (size_t k = 0; !is_covered && k < p->count; k++)
			is_covered = p->members[k].layer == l;
		if (!is_covered)
			member_add(p, l, NONE);
	}
	for (size_t i = 0; i < p->count; i++)
		if (!p->members[i].fate[WITH].has_reader)
			list_for_each (l, &p->members[i].layer->children, sibling)
				member_add(p, l, i);
	assert(p->count > 0);
}

static void fates_find(struct plan *p, enum outcome o)
{
	for (size_t i = p->count; i-- > 0;) {
		struct member *m = &p->members[i];
		if (m->fate[o].has_reader || m->fate[o].children > 1)
			m->fate[o].ends_in = i;
		else if (!m->fate[o].children)
			m->fate[o].ends_in = NONE;
		if (m->parent != NONE && m->fate[o].ends_in != NONE) {
			p->members[m->parent].fate[o].children++;
			p->members[m->parent].fate[o].ends_in = m->fate[o].ends_in;
		}
	}
}

/* The caller frees the plan, also after an error. */
static int plan_make(struct plan *p, const struct pool *pool, const struct uuid *ids, size_t count)
{
	assert(count > 0);
	*p = (struct plan){.deleted = mem_alloc(count * sizeof(*p->deleted)), .deleted_count = count};
	if (catalog_is_damaged(pool->catalog))
		return OXE_CORRUPT; /* a layer may have children that nobody knows */
	for (size_t i = 0; i < count; i++) {
		const struct layer *l = catalog_layer_by_id(pool->catalog, &ids[i]);
		if (!l || !layer_is_snapshot(l))
			return OXE_NOENT;
		p->deleted[i] = l->number;
	}
	qsort(p->deleted, count, sizeof(*p->deleted), number_order);
	members_find(p, pool->catalog);
	fates_find(p, WITHOUT);
	fates_find(p, WITH);

	p->order = mem_alloc(p->count * sizeof(*p->order));
	for (size_t top = 0; top < p->count; top++) {
		const struct member *all = p->members;
		const enum outcome o = all[top].fate[WITH].ends_in == NONE ? WITHOUT : WITH;
		size_t end = p->order_count;
		bool is_affected = false;
		for (size_t i = top; i != NONE && all[i].fate[o].ends_in == top; i = all[i].parent) {
			assert(end < p->count && all[i].fate[WITHOUT].ends_in != NONE);
			p->order[end++] = i;
			is_affected |= all[i].fate[WITHOUT].ends_in != all[i].fate[WITH].ends_in;
		}
		if (is_affected)
			p->order_count = end;
	}
	return 0;
}

static void plan_free(struct plan *p)
{
	free(p->deleted);
	free(p->members);
	free(p->order);
}

/* ---- counting. The tree of layers must stand still ---- */

/* Puts `lower` under a run, and returns by how much the run's space grows. */
static uint64_t run_extend(struct layer_masks *run, const struct layer_masks *lower)
{
	uint64_t blocks = 0;
	for (unsigned i = 0; i < PAGE_FANOUT; i++) {
		const uint16_t seen = lower->data[i] & (uint16_t)~run->defined[i];
		blocks += (unsigned)__builtin_popcount(seen);
		run->defined[i] |= lower->defined[i];
		run->data[i] |= seen;
	}
	return blocks * POOL_BLOCK_BYTES;
}

static int window_count(const struct plan *p, uint64_t window, uint64_t *freed_bytes)
{
	struct layer_masks runs[OUTCOMES] = {0}, masks;
	uint64_t bytes[OUTCOMES] = {0};
	for (size_t i = 0; i < p->order_count; i++) {
		const struct member *m = &p->members[p->order[i]];
		int err = layer_masks_get(m->layer, window, &masks);
		if (err)
			return err;
		for (enum outcome o = 0; o < OUTCOMES; o++) {
			if (m->fate[o].ends_in == p->order[i])
				runs[o] = (struct layer_masks){0};
			if (m->fate[o].ends_in != NONE)
				bytes[o] += run_extend(&runs[o], &masks);
		}
		if (i % LAYERS_A_TURN == LAYERS_A_TURN - 1)
			fiber_yield();
	}
	assert(bytes[WITHOUT] >= bytes[WITH]);
	*freed_bytes += bytes[WITHOUT] - bytes[WITH];
	return 0;
}

/* Moves *window past those that free nothing: no layer that is dropped has anything there, and at most one of the others. */
static int windows_skip(const struct plan *p, uint64_t *window)
{
	uint64_t first = FREES_END, second = FREES_END;
	for (size_t i = 0; i < p->order_count && second != *window; i++) {
		const struct member *m = &p->members[p->order[i]];
		uint64_t next = *window;
		int err = layer_window_next(m->layer, m->fate[WITH].ends_in != NONE, &next);
		if (err == OXE_NOENT)
			continue;
		if (err)
			return err;
		second = u64_min(second, m->fate[WITH].ends_in == NONE ? next : u64_max(first, next));
		first = u64_min(first, next);
	}
	*window = second;
	return 0;
}

static int windows_count(const struct plan *p, unsigned most, uint64_t *window, uint64_t *bytes)
{
	for (unsigned i = 0; i < most && *window != FREES_END; i++) {
		int err = windows_skip(p, window);
		if (!err && *window != FREES_END)
			err = window_count(p, *window, bytes);
		if (err || *window == FREES_END)
			return err;
		++*window;
	}
	return 0;
}

int snapshots_frees_step(struct pool *pool, const struct uuid *ids, size_t count, uint64_t *offset_bytes,
			 uint64_t *bytes)
{
	RT_VISIT(pool->rt);
	assert(*offset_bytes != FREES_END);
	struct plan p;
	uint64_t window = *offset_bytes / WINDOW_BYTES;
	layers_hold(pool);
	int err = plan_make(&p, pool, ids, count);
	if (!err)
		err = windows_count(&p, STEP_WINDOWS, &window, bytes);
	plan_free(&p);
	layers_release(pool);
	*offset_bytes = window == FREES_END ? FREES_END : window * WINDOW_BYTES;
	return err;
}

/* ---- what the trash keeps from being merged ---- */

/* Moves *window to the first one from there on in which one of the layers has data. */
static int lower_window_next(struct layer *top, const struct layer *floor, uint64_t *window, uint64_t *reads)
{
	uint64_t first = FREES_END;
	for (struct layer *l = top; l != floor && first != *window; l = l->parent) {
		uint64_t next = *window;
		int err = layer_window_next(l, false, &next);
		if (err && err != OXE_NOENT)
			return err;
		first = err ? first : u64_min(first, next);
		if (++*reads % LAYERS_A_TURN == 0)
			fiber_yield();
	}
	*window = first;
	return 0;
}

static bool masks_cover(const struct layer_masks *lower, const struct layer_masks *upper)
{
	for (unsigned i = 0; i < PAGE_FANOUT; i++)
		if (upper->defined[i] & ~lower->defined[i])
			return false;
	return true;
}

int layers_overlap_step(struct layer *child, const struct layer *floor, uint64_t *window, uint64_t *bytes,
			uint64_t *reads)
{
	struct layer_masks upper, lower = {0}, masks;
	int err = layer_window_next(child, true, window);
	if (err == OXE_NOENT) {
		*window = FREES_END;
		return 0;
	}
	const uint64_t upper_window = *window;
	err = err ?: lower_window_next(child->parent, floor, window, reads);
	if (err || *window != upper_window)
		return err;
	err = layer_masks_get(child, *window, &upper);
	uint64_t lower_bytes = 0;
	for (struct layer *l = child->parent; !err && l != floor && !masks_cover(&lower, &upper);
	     l = l->parent) {
		err = layer_masks_get(l, *window, &masks);
		lower_bytes += err ? 0 : run_extend(&lower, &masks);
		if (++*reads % LAYERS_A_TURN == 0)
			fiber_yield();
	}
	*bytes += err ? 0 : lower_bytes - run_extend(&upper, &lower);
	++*window;
	return err;
}

/* ---- the count that a layer remembers ---- */

struct frees_memo {
	uint64_t shape, head_changes; /* of the plan when the count began */
	uint64_t step_ns;
	uint64_t window, bytes;
	uint64_t samples, sampled_bytes; /* the sum of their estimates */
};

/* A sealed layer changes only by a merge from below or by a flatten, and either ends with another parent. */
static struct frees_memo *memo_of(struct layer *snapshot, const struct plan *p)
{
	struct frees_memo fresh = {.step_ns = rt_now_ns(snapshot->map.pool->rt)};
	for (size_t i = 0; i < p->order_count; i++) {
		const struct member *m = &p->members[p->order[i]];
		const struct layer *l = m->layer;
		const uint64_t facts[] = {fresh.shape,
					  l->number,
					  l->parent ? l->parent->number : 0,
					  l->sealed ? layer_bytes(l) : UINT64_MAX,
					  m->fate[WITHOUT].ends_in,
					  m->fate[WITH].ends_in};
		fresh.shape = hash_bytes(facts, sizeof(facts));
		fresh.head_changes += l->sealed ? 0 : l->volume->changes;
	}
	if (!snapshot->frees)
		snapshot->frees = mem_zalloc(sizeof(fresh));
	struct frees_memo *memo = snapshot->frees;
	const bool is_under_way = memo->window != FREES_END && fresh.step_ns < memo->step_ns + STALE_NS;
	if (memo->shape != fresh.shape || (memo->head_changes != fresh.head_changes && !is_under_way))
		*memo = fresh;
	return memo;
}

/* Most windows may be empty, so a sample takes the next one that is not, and spreads it over the longer gap beside it. */
static int sample_add(struct frees_memo *memo, const struct plan *p, uint64_t windows)
{
	/* Multiples of the golden ratio are spread evenly wherever they stop, and follow no power of two. */
	const uint32_t fraction = (uint32_t)((memo->samples + 1) * 0x9e3779b9u);
	const uint64_t start = fraction * windows >> 32;
	uint64_t end = start, bytes = 0;
	int err = windows_count(p, 1, &end, &bytes);
	uint64_t next = end;
	if (!err && bytes)
		err = windows_skip(p, &next);
	if (!err && bytes)
		memo->sampled_bytes += bytes * windows / u64_max(end - start, next - end + 1);
	memo->samples += !err;
	return err;
}

static int memo_advance(struct layer *snapshot, const struct plan *p, struct snapshot_frees *out)
{
	struct frees_memo *memo = memo_of(snapshot, p);
	/* Short steps give all snapshots of a list an estimate early. Longer ones then take less time in all. */
	const bool samples = memo->samples < SAMPLES_MAX;
	int err = windows_count(p, samples ? STEP_WINDOWS : 8 * STEP_WINDOWS, &memo->window, &memo->bytes);
	for (unsigned i = 0; !err && samples && i < STEP_WINDOWS && memo->window != FREES_END; i++)
		err = sample_add(memo, p, u64_div_up(snapshot->size_bytes, WINDOW_BYTES));
	memo->step_ns = rt_now_ns(snapshot->map.pool->rt);
	if (memo->window == FREES_END) {
		*out = (struct snapshot_frees){FREES_EXACT, memo->bytes};
	} else if (!err && memo->samples >= SAMPLES_MIN) {
		const uint64_t bytes = u64_min(memo->sampled_bytes / memo->samples, layer_bytes(snapshot));
		*out = (struct snapshot_frees){FREES_ESTIMATED, u64_max(bytes, memo->bytes)};
	}
	return err;
}

int snapshot_frees_step(struct pool *pool, const struct uuid *id, struct snapshot_frees *out)
{
	RT_VISIT(pool->rt);
	struct plan p;
	*out = (struct snapshot_frees){FREES_UNKNOWN};
	layers_hold(pool);
	int err = plan_make(&p, pool, id, 1);
	if (!err)
		err = memo_advance(catalog_layer_by_id(pool->catalog, id), &p, out);
	plan_free(&p);
	layers_release(pool);
	return err;
}
