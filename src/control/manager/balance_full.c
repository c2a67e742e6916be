/*
 * balance_full.c: moves that end the lack of space in several full pools together. See balance.h.
 *
 * It is a search with backtracking: for each full pool, which replicas leave, and where to. Pools are added to the problem one by one, and one that
 * cannot be helped together with those before it is left out. So if some set of moves helps all, all are helped. Each search has a bound on its
 * steps, which only a large cluster with hardly enough space can reach; the pool that is then left out gets its turn in a later plan.
 */
#include "control/manager/balance.h"

#define POOLS_MAX	   16u /* in one plan */
#define MOVES_PER_POOL_MAX 8u  /* so many volumes with a recorded usage free the least that a pool needs */
#define STEPS_MAX	   50000u
#define REPORT_NS	   (10 * NS_PER_S) /* after a move, until the records show the space that it freed */

struct candidate {
	const struct mover *mover;
	uint32_t index;	     /* of its replica in the full pool */
	uint64_t rest_bytes; /* of this and all later candidates */
	bool suffices;
};

struct goal {
	struct placement_pool *pool;
	uint64_t need_bytes;
	struct candidate *candidates;
	size_t count;
};

struct search {
	struct picture *picture;
	struct placement_pool **targets; /* the most free space first */
	size_t target_count;
	struct goal goals[POOLS_MAX];
	size_t goal_count;
	struct balance_move moves[BALANCE_FULL_MOVES_MAX];
	size_t move_count;
	uint32_t steps;
};

static bool is_refused(const struct fact_volume *v)
{
	return v->state == FACT_LIVE && !uuid_is_nil(&v->full_pool_id);
}

/* A volume names only one of its full pools. */
static bool refuses_writes(const struct picture *p, const struct placement_pool *pool)
{
	const struct fact_load *load = facts_load(p->facts, &pool->id);
	const bool is_full = facts_pool(p->facts, &pool->id)->is_full;
	const struct fact_use *use;
	if (!load || pool->is_away)
		return false;
	list_for_each (use, &load->uses, link) {
		const struct fact_volume *v = use->volume;
		if (is_refused(v) && fact_is_placed(v, &pool->id) &&
		    (is_full || uuid_equal(&v->full_pool_id, &pool->id)))
			return true;
	}
	return false;
}

static bool is_being_left(const struct picture *p, const struct placement_pool *pool)
{
	const struct fact_volume *v;
	list_for_each (v, &p->facts->volumes, link) {
		const struct fact_view *view = facts_view(p->facts, &v->id);
		bool has_left = false, is_there = false, is_recent = false, is_whole = true;
		for (const struct fact_deed *d = v->deeds; d < v->deeds + v->deed_count; d++)
			has_left |= d->kind == DEED_COPY_FULL && uuid_equal(&d->from_id, &pool->id);
		if (!has_left || !view || fact_is_placed(v, &pool->id))
			continue;
		for (uint32_t i = 0; i < view->count; i++) {
			is_there |= uuid_equal(&view->pools[i], &pool->id);
			is_whole &= view->roles[i] == VIEW_MEMBER;
			is_recent |=
				view->roles[i] == VIEW_MEMBER && p->now_ns < view->since_ns[i] + REPORT_NS;
		}
		if (is_there ? is_whole || picture_is_moving(p, v) : is_recent)
			return true;
	}
	return false;
}

bool balance_may_start(const struct picture *p, const struct fact_volume *v, const struct placement_pool *to)
{
	const struct fact_load *load = facts_load(p->facts, &to->id);
	const struct fact_use *use;
	uint64_t others_bytes = to->incoming_bytes;
	if (load) {
		list_for_each (use, &load->uses, link) {
			const struct fact_volume *other = use->volume;
			const struct fact_view *view = facts_view(p->facts, &other->id);
			bool was_moved = false;
			for (const struct fact_deed *d = other->deeds; d < other->deeds + other->deed_count;
			     d++)
				was_moved |= d->kind == DEED_COPY_FULL && uuid_equal(&d->id, &to->id);
			/* The pool may not have reported it yet. */
			for (uint32_t i = 0; was_moved && view && i < view->count; i++)
				if (uuid_equal(&view->pools[i], &to->id) && view->roles[i] == VIEW_MEMBER &&
				    p->now_ns < view->since_ns[i] + REPORT_NS)
					others_bytes += other->used_bytes;
		}
	}
	return !others_bytes ||
	       2 * (others_bytes + v->used_bytes) + to->size_bytes / PLACEMENT_FULL_PARTS <= to->free_bytes;
}

static bool may_go(const struct search *s, const struct candidate *c, const struct placement_pool *to)
{
	const struct fact_volume *v = c->mover->volume;
	for (const struct balance_move *m = s->moves; m < s->moves + s->move_count; m++)
		if (m->volume == v && placement_is_near(v->wish.spread, m->to, to))
			return false;
	return mover_may_go(s->picture, c->mover, c->index, to, is_refused(v));
}

/* Continues with one goal's candidates from `first` on. On success the moves are in s->moves. The pools are always left as they were. */
/* NOLINTNEXTLINE(misc-no-recursion): at most once for each move and goal */
static bool search_from(struct search *s, size_t goal, size_t first, uint64_t freed_bytes, uint32_t taken)
{
	if (goal == s->goal_count)
		return true;
	const struct goal *g = &s->goals[goal];
	if (freed_bytes >= g->need_bytes)
		return search_from(s, goal + 1, 0, 0, 0);
	if (taken == MOVES_PER_POOL_MAX || s->move_count == BALANCE_FULL_MOVES_MAX)
		return false;
	for (size_t i = first; i < g->count && freed_bytes + g->candidates[i].rest_bytes >= g->need_bytes;
	     i++) {
		const struct candidate *c = &g->candidates[i];
		const struct fact_volume *v = c->mover->volume;
		for (size_t k = 0; k < s->target_count && s->steps < STEPS_MAX; k++) {
			struct placement_pool *to = s->targets[k];
			s->steps++;
			if (!may_go(s, c, to))
				continue;
			const uint64_t bytes = mover_bytes(s->picture, c->mover, to);
			s->moves[s->move_count++] = (struct balance_move){v, g->pool, to};
			to->incoming_bytes += bytes;
			to->promised_bytes += v->size_bytes;
			const bool is_found =
				search_from(s, goal, i + 1, freed_bytes + v->used_bytes, taken + 1);
			to->incoming_bytes -= bytes;
			to->promised_bytes -= v->size_bytes;
			if (is_found)
				return true;
			s->move_count--;
		}
	}
	return false;
}

/* The smallest volume that suffices is tried first; of those that do not, the largest. */
static int candidate_compare(const void *a, const void *b)
{
	const struct candidate *x = a, *y = b;
	const uint64_t x_bytes = x->mover->volume->used_bytes, y_bytes = y->mover->volume->used_bytes;
	if (x->suffices != y->suffices)
		return x->suffices ? -1 : 1;
	if (x_bytes != y_bytes)
		return (x_bytes < y_bytes) == x->suffices ? -1 : 1;
	return (x->mover > y->mover) - (x->mover < y->mover);
}

/* For this part of each pool, but at least so much that it no longer counts as full (pool_space_is_full). */
static bool search(struct search *s, uint64_t parts)
{
	for (struct goal *g = s->goals; g < s->goals + s->goal_count; g++) {
		const uint64_t size_bytes = g->pool->size_bytes;
		g->need_bytes = u64_max(size_bytes / parts, u64_min(size_bytes / 50, 64 * MiB));
		for (size_t i = 0; i < g->count; i++)
			g->candidates[i].suffices =
				g->candidates[i].mover->volume->used_bytes >= g->need_bytes;
		qsort(g->candidates, g->count, sizeof(*g->candidates), candidate_compare);
		uint64_t rest_bytes = 0;
		for (size_t i = g->count; i-- > 0;)
			g->candidates[i].rest_bytes = rest_bytes +=
				u64_min(g->candidates[i].mover->volume->used_bytes, g->need_bytes);
	}
	s->move_count = s->steps = 0;
	return search_from(s, 0, 0, 0, 0);
}

/* A volume whose own writes go on moves only as it would for balance. */
static struct goal goal_make(struct search *s, struct placement_pool *pool, const struct mover *movers,
			     size_t count)
{
	struct goal g = {.pool = pool, .candidates = mem_alloc((count + 1) * sizeof(*g.candidates))};
	s->move_count = 0;
	for (const struct mover *m = movers; m < movers + count; m++) {
		struct candidate c = {.mover = m};
		bool has_target = false;
		if (!mover_index(m, pool, &c.index) ||
		    (!is_refused(m->volume) && (!m->is_healthy || m->volume->is_pinned[c.index])))
			continue;
		for (size_t k = 0; !has_target && k < s->target_count; k++)
			has_target = may_go(s, &c, s->targets[k]);
		if (has_target)
			g.candidates[g.count++] = c;
	}
	return g;
}

static int most_free_first(const void *a, const void *b)
{
	const struct placement_pool *x = *(struct placement_pool *const *)a,
				    *y = *(struct placement_pool *const *)b;
	if (x->free_bytes != y->free_bytes)
		return x->free_bytes > y->free_bytes ? -1 : 1;
	return memcmp(&x->id, &y->id, sizeof(x->id));
}

size_t balance_plan_full(struct picture *p, struct balance_move moves[BALANCE_FULL_MOVES_MAX],
			 bool *is_under_way)
{
	static const uint64_t ample_parts[] = {8, 64};
	size_t mover_count, count = 0;
	struct mover *movers = movers_find(p, true, &mover_count);
	struct search *s = mem_zalloc(sizeof(*s));
	s->picture = p;
	s->targets = mem_alloc((p->pool_count + 1) * sizeof(struct placement_pool *));
	for (struct placement_pool *pool = p->pools; pool < p->pools + p->pool_count; pool++)
		if (!pool->is_away && !pool->is_closed && pool->free_bytes > pool->size_bytes / 8 &&
		    !refuses_writes(p, pool))
			s->targets[s->target_count++] = pool;
	qsort((void *)s->targets, s->target_count, sizeof(struct placement_pool *), most_free_first);

	*is_under_way = false;
	for (struct placement_pool *pool = p->pools;
	     pool < p->pools + p->pool_count && s->goal_count < POOLS_MAX; pool++) {
		if (!refuses_writes(p, pool))
			continue;
		if (is_being_left(p, pool)) {
			*is_under_way = true;
			continue;
		}
		const struct goal g = goal_make(s, pool, movers, mover_count);
		s->goals[s->goal_count++] = g;
		if (search(s, UINT64_MAX)) {
			count = s->move_count;
			memcpy(moves, s->moves, count * sizeof(*moves));
		} else {
			free(s->goals[--s->goal_count].candidates);
		}
	}
	/* The least that helps would soon be used up. */
	for (size_t i = 0; i < ARRAY_COUNT(ample_parts); i++) {
		if (!search(s, ample_parts[i]))
			continue;
		count = s->move_count;
		memcpy(moves, s->moves, count * sizeof(*moves));
		break;
	}
	for (size_t i = 0; i < s->goal_count; i++)
		free(s->goals[i].candidates);
	free((void *)s->targets);
	free(s);
	free(movers);
	return count;
}
