/* balance.c: which replicas may move, and the plan that evens out used space. See balance.h. */
#include "control/manager/balance.h"

#include "control/record/node_bounds.h"
#include "control/record/planned_stop.h"
#include "control/record/volume_document.h"

/* ---- when ---- */

/* While the replicas differ, a removal waits for a person. */
static bool is_removal_held(const struct facts *facts, const struct fact_volume *v)
{
	const struct document *d = document_find_id(facts, DOCUMENT_SCRUB, &v->id);
	return document_scrub_differs(facts, &v->id) ||
	       js_true(js_get(volume_document_value(d, INCARNATION_OF(v)), "holds_removal"));
}

static struct balance_obstacle volume_obstacle(const struct picture *p, const struct fact_volume *v)
{
	const struct fact_view *view = facts_view(p->facts, &v->id);
	struct balance_obstacle found = {OBSTACLE_NONE, v->id};
	for (uint32_t i = 0; view && v->state == FACT_LIVE && i < view->count; i++) {
		if (view->roles[i] == VIEW_JOINING)
			return (struct balance_obstacle){OBSTACLE_REBUILD, v->id};
		if (view->roles[i] == VIEW_MEMBER && v->wish.replicas &&
		    !fact_is_placed(v, &view->pools[i]) && !is_removal_held(p->facts, v))
			found.kind = OBSTACLE_REMOVAL;
	}
	if (picture_is_arriving(p, v))
		found.kind = OBSTACLE_REBUILD;
	return found;
}

struct balance_obstacle balance_obstacle(const struct picture *p)
{
	const struct fact_node *node;
	const struct fact_volume *v;
	const struct fact_reap *reap;
	uint64_t since_ns;
	list_for_each (node, &p->facts->nodes, link) {
		if (node->duty == DUTY_MAINTENANCE || facts_is_about_to_stop(p->facts, &node->id))
			return (struct balance_obstacle){OBSTACLE_NODE_STOPS, node->id};
		if (facts_is_silent(p->facts, &node->id, &since_ns) ||
		    facts_keeps_restarting(p->facts, &node->id))
			return (struct balance_obstacle){OBSTACLE_NODE_DOWN, node->id};
		if (node->release < RELEASE_0_3)
			return (struct balance_obstacle){OBSTACLE_NODE_OLD, node->id};
	}
	for (const struct placement_pool *pool = p->pools; pool < p->pools + p->pool_count; pool++)
		if (pool->is_away && pool->promised_bytes)
			return (struct balance_obstacle){OBSTACLE_POOL_OFFLINE, pool->id};
	list_for_each (v, &p->facts->volumes, link) {
		struct balance_obstacle found = volume_obstacle(p, v);
		if (found.kind)
			return found;
	}
	list_for_each (reap, &p->facts->reaps, link) {
		const struct placement_pool *pool = picture_pool(p, &reap->pool_id);
		if (pool && !pool->is_away && !pool->is_closed)
			return (struct balance_obstacle){OBSTACLE_REMOVAL, reap->volume_id};
	}
	return (struct balance_obstacle){OBSTACLE_NONE};
}

/* ---- which replicas may move ---- */

static bool is_clone(const struct fact_volume *v)
{
	return !v->is_flat && !uuid_is_nil(&v->origin_layer_id);
}

static int id_compare(const void *a, const void *b)
{
	return memcmp(a, b, sizeof(struct uuid));
}

static int mover_compare(const void *a, const void *b)
{
	return id_compare(&((const struct mover *)a)->volume->id, &((const struct mover *)b)->volume->id);
}

struct mover *movers_find(const struct picture *p, size_t *count)
{
	const struct fact_volume *v;
	size_t volume_count = 0, origin_count = 0;
	list_for_each (v, &p->facts->volumes, link)
		volume_count++;
	struct mover *movers = mem_zalloc((volume_count + 1) * sizeof(*movers));
	struct uuid *origins = mem_alloc((volume_count + 1) * sizeof(*origins));
	list_for_each (v, &p->facts->volumes, link)
		if (is_clone(v))
			origins[origin_count++] = v->origin_volume_id;
	qsort(origins, origin_count, sizeof(*origins), id_compare);

	*count = 0;
	list_for_each (v, &p->facts->volumes, link) {
		struct manager_facts f;
		if (v->state != FACT_LIVE || !v->wish.replicas || !v->used_bytes ||
		    is_removal_held(p->facts, v) ||
		    bsearch(&v->id, origins, origin_count, sizeof(*origins), id_compare))
			continue;
		picture_ask(p, v, &f);
		if (manager_plan(&f).todo != MANAGER_REST)
			continue;
		struct mover *m = &movers[(*count)++];
		m->volume = v;
		m->is_healthy = f.copy_count == v->wish.replicas && !v->is_incomplete;
		for (const struct managed_copy *c = f.copies; c < f.copies + f.copy_count; c++)
			m->is_healthy &= c->role == COPY_MEMBER && c->lives && manager_copy_stays(&f, c);
		for (uint32_t i = 0; i < v->placed_count; i++)
			m->pools[i] = picture_pool(p, &v->placed[i]);
	}
	free(origins);
	qsort(movers, *count, sizeof(*movers), mover_compare);
	return movers;
}

bool mover_index(const struct mover *m, const struct placement_pool *pool, uint32_t *index)
{
	for (*index = 0; *index < m->volume->placed_count; ++*index)
		if (m->pools[*index] == pool)
			return true;
	return false;
}

/* Older releases store no pins, but their deeds tell while they last. */
bool mover_is_pinned(const struct mover *m, uint32_t index)
{
	const struct fact_volume *v = m->volume;
	for (const struct fact_deed *d = v->deeds; d < v->deeds + v->deed_count; d++)
		if ((d->kind == DEED_COPY_ASKED || d->kind == DEED_COPY_ADDED) &&
		    uuid_equal(&d->id, &v->placed[index]))
			return true;
	return v->is_pinned[index];
}

static bool has_member_in(const struct picture *p, const struct uuid *volume_id,
			  const struct placement_pool *pool)
{
	const struct fact_view *view = facts_view(p->facts, volume_id);
	for (uint32_t i = 0; view && i < view->count; i++)
		if (view->roles[i] == VIEW_MEMBER && uuid_equal(&view->pools[i], &pool->id))
			return true;
	return false;
}

static bool loses_sharing(const struct picture *p, const struct fact_volume *v,
			  const struct placement_pool *to)
{
	return is_clone(v) && !has_member_in(p, &v->origin_volume_id, to);
}

uint64_t mover_bytes(const struct picture *p, const struct mover *m, const struct placement_pool *to)
{
	const struct fact_volume *v = m->volume;
	const struct fact_volume *origin =
		loses_sharing(p, v, to) ? facts_volume(p->facts, &v->origin_volume_id) : NULL;
	return v->used_bytes + (origin ? u64_min(origin->used_bytes, v->size_bytes) : 0);
}

/* A pool file on a full file system looks empty, so a replica does not return to a pool that it left for being full. Nor to one that a user emptied. */
static bool was_left(const struct fact_volume *v, const struct placement_pool *pool, bool is_urgent)
{
	for (const struct fact_deed *d = v->deeds; d < v->deeds + v->deed_count; d++) {
		const bool is_barred =
			d->kind == DEED_COPY_FULL || (d->kind == DEED_COPY_ASKED && !is_urgent);
		if ((is_barred && uuid_equal(&d->from_id, &pool->id)) ||
		    (d->kind == DEED_COPY_REMOVED && !is_urgent && uuid_equal(&d->id, &pool->id)))
			return true;
	}
	return false;
}

/* By policy, because a user chose that node, or because its client is known to be there. */
static bool primary_wants_replica(const struct picture *p, const struct fact_volume *v)
{
	bool has_followed_client = false;
	for (const struct fact_deed *d = v->deeds; d < v->deeds + v->deed_count; d++)
		if (fact_deed_moves_primary(d->kind))
			has_followed_client = d->kind == DEED_HOME_CLIENT;
	const struct fact_lease *lease = facts_lease(p->facts, &v->id);
	for (uint32_t i = 0; lease && i < lease->lease.count; i++)
		if (uuid_equal(&lease->lease.holders[i].node_id, &v->home_id))
			return true;
	return v->wish.locality != LOCALITY_NONE || uuid_equal(&v->pinned_home_id, &v->home_id) ||
	       v->has_local_client || has_followed_client || facts_attachment(p->facts, &v->id, &v->home_id);
}

bool mover_may_go(const struct picture *p, const struct mover *m, uint32_t index,
		  const struct placement_pool *to, bool is_urgent)
{
	const struct fact_volume *v = m->volume;
	const struct placement_pool *from = m->pools[index], *others[VIEW_REPLICAS_MAX];
	struct placement_need need = {.wish = &v->wish,
				      .size_bytes = v->size_bytes,
				      .primary_id = v->home_id,
				      .copies = others,
				      .held = v->placed,
				      .held_count = v->placed_count,
				      .overcommit_percent = p->options->overcommit_percent,
				      .used_bytes = mover_bytes(p, m, to),
				      .is_optional = true};
	for (uint32_t i = 0; i < v->placed_count; i++)
		if (i != index && m->pools[i])
			others[need.copy_count++] = m->pools[i];
	if (!placement_pick(to, 1, &need, NULL) || was_left(v, to, is_urgent))
		return false;
	if (uuid_equal(&from->node_id, &v->home_id) && !uuid_equal(&to->node_id, &v->home_id) &&
	    (v->wish.locality == LOCALITY_STRICT || (!is_urgent && primary_wants_replica(p, v)) ||
	     !bounds_replicas_left(p->facts, &v->home_id)))
		return false;
	return is_urgent || (!to->is_outdated && !loses_sharing(p, v, to) &&
			     placement_crowd(to, &need) <= placement_crowd(from, &need));
}

/* ---- the plan ---- */

static bool takes_part(const struct placement_pool *pool)
{
	return !pool->is_away && !pool->is_closed && pool->size_bytes >= BALANCE_WHOLE;
}

/* More than the whole pool counts as twice the pool. */
static uint32_t share_of(const struct placement_pool *pool, uint64_t bytes)
{
	return (uint32_t)u64_min((uint64_t)((unsigned __int128)u64_min(bytes, 2 * pool->size_bytes) *
					    BALANCE_WHOLE / pool->size_bytes),
				 2 * BALANCE_WHOLE);
}

static uint32_t used_share(const struct placement_pool *pool)
{
	return share_of(pool, pool->size_bytes - u64_min(pool->free_bytes, pool->size_bytes));
}

uint32_t balance_spread(const struct picture *p)
{
	uint64_t most = 0, least = BALANCE_WHOLE;
	for (const struct placement_pool *pool = p->pools; pool < p->pools + p->pool_count; pool++) {
		if (!takes_part(pool))
			continue;
		most = u64_max(most, used_share(pool));
		least = u64_min(least, used_share(pool));
	}
	return most > least ? (uint32_t)(most - least) : 0;
}

/* A deed from the future counts too, so that a leader whose clock is behind does not move the volume back. */
static bool is_cooling_down(const struct fact_volume *v, uint64_t wall_ns)
{
	for (const struct fact_deed *d = v->deeds; d < v->deeds + v->deed_count; d++)
		if (d->kind == DEED_COPY_BALANCED &&
		    u64_max(wall_ns, d->wall_ns) - u64_min(wall_ns, d->wall_ns) < BALANCE_COOL_DOWN_NS)
			return true;
	return false;
}

/* The volume that leaves the smallest gap between these pools. One whose primary would lose its replica comes last. NULL: none narrows it. */
static struct mover *mover_choose(const struct picture *p, struct mover *movers, size_t count,
				  const struct placement_pool *from, const struct placement_pool *to)
{
	const uint64_t gap = used_share(from) - used_share(to);
	struct mover *best = NULL;
	uint64_t best_cost = UINT64_MAX;
	for (struct mover *m = movers; m < movers + count; m++) {
		uint32_t index;
		if (!m->is_healthy || !mover_index(m, from, &index))
			continue;
		const struct fact_volume *v = m->volume;
		const uint64_t fall = share_of(from, v->used_bytes), rise = share_of(to, v->used_bytes);
		/* Usage may be an eighth more than is recorded, so the pools may change places only by half the gap. */
		if (fall >= gap || rise >= gap || 2 * (fall + rise) > 3 * gap)
			continue;
		const bool leaves_primary =
			uuid_equal(&from->node_id, &v->home_id) && !uuid_equal(&to->node_id, &v->home_id);
		const uint64_t cost = u64_max(gap, fall + rise) - u64_min(gap, fall + rise) +
				      (leaves_primary ? BALANCE_WHOLE : 0);
		if (cost < best_cost && !mover_is_pinned(m, index) && mover_may_go(p, m, index, to, false)) {
			best = m;
			best_cost = cost;
		}
	}
	return best;
}

static int fullest_first(const void *a, const void *b)
{
	const struct placement_pool *x = *(struct placement_pool *const *)a,
				    *y = *(struct placement_pool *const *)b;
	if (used_share(x) != used_share(y))
		return used_share(x) > used_share(y) ? -1 : 1;
	return id_compare(&x->id, &y->id);
}

size_t balance_plan(struct picture *p, uint32_t threshold, uint64_t wall_ns, struct balance_move *moves,
		    size_t max)
{
	size_t mover_count, pool_count = 0, count = 0;
	struct mover *movers = movers_find(p, &mover_count);
	struct placement_pool **pools = mem_alloc((p->pool_count + 1) * sizeof(struct placement_pool *));
	for (size_t i = 0; i < p->pool_count; i++)
		if (takes_part(&p->pools[i]))
			pools[pool_count++] = &p->pools[i];
	for (size_t i = 0; i < mover_count; i++)
		movers[i].is_healthy &= !is_cooling_down(movers[i].volume, wall_ns);

	while (count < max) {
		struct mover *m = NULL;
		struct placement_pool *from = NULL, *to = NULL;
		qsort((void *)pools, pool_count, sizeof(struct placement_pool *), fullest_first);
		for (size_t i = 0; !m && i < pool_count; i++) {
			from = pools[i];
			for (size_t k = pool_count - 1;
			     !m && used_share(from) > used_share(pools[k]) + threshold; k--) {
				to = pools[k];
				m = mover_choose(p, movers, mover_count, from, to);
			}
		}
		if (!m)
			break;
		const struct fact_volume *v = m->volume;
		assert(to->free_bytes >= v->used_bytes && from->promised_bytes >= v->size_bytes);
		moves[count++] = (struct balance_move){v, from, to};
		m->is_healthy = false; /* it has had its move */
		from->free_bytes += v->used_bytes;
		to->free_bytes -= v->used_bytes;
		from->promised_bytes -= v->size_bytes;
		to->promised_bytes += v->size_bytes;
	}
	free((void *)pools);
	free(movers);
	return count;
}
