/* balance.c: which replicas may move, and the plan that evens out used space and provisioned size. See balance.h. */
#include "control/manager/balance.h"

#include "control/record/node_bounds.h"
#include "control/record/planned_stop.h"
#include "control/record/volume_document.h"

#define PROVISIONED_TIMES 3u /* the threshold for provisioned size, as a multiple of that for used space */
#define EVEN		  (2 * BALANCE_POINT) /* a spread of used space that no rebalancing acts on */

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

struct mover *movers_find(const struct picture *p, bool must_hold_data, size_t *count)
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
		if (v->state != FACT_LIVE || !v->wish.replicas || (must_hold_data && !v->used_bytes) ||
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

/* More than a thousand times the pool counts as that. */
static uint32_t provisioned_share_of(const struct placement_pool *pool, uint64_t bytes)
{
	return (uint32_t)u64_min((uint64_t)((unsigned __int128)bytes * BALANCE_WHOLE /
					    (pool->size_bytes + pool->unbacked_bytes)),
				 1000ull * BALANCE_WHOLE);
}

static uint32_t provisioned_share(const struct placement_pool *pool)
{
	return provisioned_share_of(pool, pool->promised_bytes);
}

struct range {
	uint64_t least, most;
};

static struct range range_of(const struct picture *p, uint32_t (*share)(const struct placement_pool *pool))
{
	struct range r = {.least = UINT64_MAX};
	for (const struct placement_pool *pool = p->pools; pool < p->pools + p->pool_count; pool++)
		if (takes_part(pool))
			r = (struct range){u64_min(r.least, share(pool)), u64_max(r.most, share(pool))};
	return (struct range){u64_min(r.least, r.most), r.most};
}

uint32_t balance_spread(const struct picture *p)
{
	const struct range r = range_of(p, used_share);
	return (uint32_t)(r.most - r.least);
}

uint32_t balance_provisioned_spread(const struct picture *p)
{
	const struct range r = range_of(p, provisioned_share);
	return (uint32_t)(r.most - r.least);
}

static bool is_beyond_limit(const struct picture *p, uint64_t provisioned)
{
	return provisioned > (uint64_t)p->options->overcommit_percent * BALANCE_POINT;
}

/* The gap is measured against the larger share, so that a few volumes on large disks are spread too. */
static bool is_uneven(const struct picture *p, struct range provisioned, uint32_t threshold)
{
	const uint64_t gap = provisioned.most - u64_min(provisioned.least, provisioned.most);
	if (is_beyond_limit(p, provisioned.most))
		return !is_beyond_limit(p, provisioned.least);
	return gap > BALANCE_POINT && gap * BALANCE_WHOLE > provisioned.most * PROVISIONED_TIMES * threshold;
}

bool balance_may_be_due(const struct picture *p, uint32_t threshold)
{
	return balance_spread(p) > threshold || is_uneven(p, range_of(p, provisioned_share), threshold);
}

/* A deed from the future counts too, so that a leader whose clock is behind does not move the volume back. `pool` NULL: for any of its replicas. */
static bool is_cooling_down(const struct fact_volume *v, const struct placement_pool *pool, uint64_t wall_ns)
{
	for (const struct fact_deed *d = v->deeds; d < v->deeds + v->deed_count; d++)
		if (d->kind == DEED_COPY_BALANCED && (!pool || uuid_equal(&d->id, &pool->id)) &&
		    u64_max(wall_ns, d->wall_ns) - u64_min(wall_ns, d->wall_ns) < BALANCE_COOL_DOWN_NS)
			return true;
	return false;
}

/* Usage may be an eighth more than is recorded, so the pools may change places only by half the gap. */
static bool narrows(uint64_t gap, uint64_t fall, uint64_t rise)
{
	return fall < gap && rise < gap && 2 * (fall + rise) <= 3 * gap;
}

static bool leaves_primary(const struct fact_volume *v, const struct placement_pool *from,
			   const struct placement_pool *to)
{
	return uuid_equal(&from->node_id, &v->home_id) && !uuid_equal(&to->node_id, &v->home_id);
}

struct plan {
	struct picture *picture;
	uint32_t threshold;
	uint64_t wall_ns;
	struct mover *movers;
	struct placement_pool **pools; /* that take part */
	struct balance_move *moves;
	size_t mover_count, pool_count, count, max;
};

static void move_add(struct plan *plan, struct mover *m, struct placement_pool *from,
		     struct placement_pool *to)
{
	const struct fact_volume *v = m->volume;
	assert(to->free_bytes >= v->used_bytes && from->promised_bytes >= v->size_bytes);
	plan->moves[plan->count++] = (struct balance_move){v, from, to};
	m->is_healthy = false; /* it has had its move */
	from->free_bytes += v->used_bytes;
	to->free_bytes -= v->used_bytes;
	from->promised_bytes -= v->size_bytes;
	to->promised_bytes += v->size_bytes;
}

/* ---- used space ---- */

/* The volume that leaves the smallest gap between these pools. One whose primary would lose its replica comes last. NULL: none narrows it. */
static struct mover *mover_choose(const struct plan *plan, const struct placement_pool *from,
				  const struct placement_pool *to)
{
	const uint64_t gap = used_share(from) - used_share(to);
	struct mover *best = NULL;
	uint64_t best_cost = UINT64_MAX;
	for (struct mover *m = plan->movers; m < plan->movers + plan->mover_count; m++) {
		const struct fact_volume *v = m->volume;
		uint32_t index;
		if (!m->is_healthy || !mover_index(m, from, &index) || !v->used_bytes ||
		    is_cooling_down(v, NULL, plan->wall_ns))
			continue;
		const uint64_t fall = share_of(from, v->used_bytes), rise = share_of(to, v->used_bytes);
		if (!narrows(gap, fall, rise))
			continue;
		const uint64_t cost = u64_max(gap, fall + rise) - u64_min(gap, fall + rise) +
				      (leaves_primary(v, from, to) ? BALANCE_WHOLE : 0);
		if (cost < best_cost && !m->volume->is_pinned[index] &&
		    mover_may_go(plan->picture, m, index, to, false)) {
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

/* False: no move is left. */
static bool used_move_add(struct plan *plan)
{
	struct placement_pool **pools = plan->pools;
	qsort((void *)pools, plan->pool_count, sizeof(struct placement_pool *), fullest_first);
	for (size_t i = 0; i < plan->pool_count; i++) {
		for (size_t k = plan->pool_count - 1;
		     used_share(pools[i]) > used_share(pools[k]) + plan->threshold; k--) {
			struct mover *m = mover_choose(plan, pools[i], pools[k]);
			if (m) {
				move_add(plan, m, pools[i], pools[k]);
				return true;
			}
		}
	}
	return false;
}

/* ---- provisioned size ---- */

static uint64_t limit_bytes(const struct picture *p, const struct placement_pool *pool)
{
	return pool->size_bytes / 100 * p->options->overcommit_percent;
}

/* A pool that replicas may leave. A volume has no recorded usage if it holds little, but also if its primary has no replica. */
struct source {
	struct placement_pool *pool;
	bool is_beyond_limit;
	uint64_t unrecorded_bytes;	/* its data that no volume's record accounts for */
	uint64_t unrecorded_size_bytes; /* the sizes of the volumes without a recorded usage */
};

static struct source source_of(const struct picture *p, struct placement_pool *pool)
{
	struct source s = {pool, is_beyond_limit(p, provisioned_share(pool)),
			   pool->usable_bytes - u64_min(pool->free_bytes, pool->usable_bytes)};
	const struct fact_load *load = facts_load(p->facts, &pool->id);
	const struct fact_use *use;
	if (load)
		list_for_each (use, &load->uses, link) {
			s.unrecorded_bytes -= u64_min(s.unrecorded_bytes, use->volume->used_bytes);
			s.unrecorded_size_bytes += use->volume->used_bytes ? 0 : use->volume->size_bytes;
		}
	return s;
}

static uint64_t likely_used_bytes(const struct source *s, const struct fact_volume *v)
{
	if (v->used_bytes || !s->unrecorded_size_bytes)
		return v->used_bytes;
	return (uint64_t)((unsigned __int128)v->size_bytes *
			  u64_min(s->unrecorded_bytes, s->unrecorded_size_bytes) / s->unrecorded_size_bytes);
}

/* Between pools of different sizes, placement must prefer the target too. */
static bool evens_provisioned(const struct picture *p, const struct fact_volume *v, const struct source *s,
			      const struct placement_pool *to)
{
	const struct placement_pool *from = s->pool;
	if (from->usable_bytes >= v->size_bytes && to->usable_bytes < v->size_bytes)
		return false;
	if (s->is_beyond_limit)
		return true;
	if (likely_used_bytes(s, v) > v->size_bytes / 2) /* used space shows most of it already */
		return false;
	return provisioned_share_of(from, from->promised_bytes - v->size_bytes) >=
		       provisioned_share_of(to, to->promised_bytes + v->size_bytes) &&
	       limit_bytes(p, to) + from->promised_bytes >
		       limit_bytes(p, from) + to->promised_bytes + v->size_bytes;
}

/* Does the data fit in any case, and would rebalancing by used space have nothing to undo? `used` is that of all pools. */
static bool keeps_used_even(const struct plan *plan, struct range used, const struct fact_volume *v,
			    const struct source *s, const struct placement_pool *to)
{
	const uint64_t bytes = likely_used_bytes(s, v), from_share = used_share(s->pool),
		       to_share = used_share(to);
	const uint64_t fall = u64_min(share_of(s->pool, bytes), from_share), rise = share_of(to, bytes);
	if (!v->used_bytes &&
	    to->free_bytes < u64_min(v->size_bytes, s->unrecorded_bytes) + to->size_bytes / 8)
		return false;
	if (!bytes || (from_share > to_share && narrows(from_share - to_share, fall, rise)))
		return true;
	const uint64_t after = u64_max(used.most, to_share + rise) - u64_min(used.least, from_share - fall);
	return after <= plan->threshold &&
	       (s->is_beyond_limit || after <= u64_max(used.most - used.least, EVEN));
}

/* Of these volumes, the one that copies the least data for its size, and then the largest. One whose primary would lose its replica comes last. */
static struct mover *provisioned_mover_choose(const struct plan *plan, struct mover **movers, size_t count,
					      const struct source *s, const struct placement_pool *to)
{
	const struct range used = range_of(plan->picture, used_share);
	struct mover *best = NULL;
	uint64_t best_cost = UINT64_MAX;
	for (size_t i = 0; i < count; i++) {
		struct mover *m = movers[i];
		const struct fact_volume *v = m->volume;
		const uint64_t cost = u64_min(likely_used_bytes(s, v) / (v->size_bytes / 100), 100) +
				      (leaves_primary(v, s->pool, to) ? 101 : 0);
		uint32_t index;
		if ((!best || cost < best_cost ||
		     (cost == best_cost && v->size_bytes > best->volume->size_bytes)) &&
		    evens_provisioned(plan->picture, v, s, to) && keeps_used_even(plan, used, v, s, to) &&
		    mover_index(m, s->pool, &index) && mover_may_go(plan->picture, m, index, to, false)) {
			best = m;
			best_cost = cost;
		}
	}
	return best;
}

static int most_provisioned_first(const void *a, const void *b)
{
	const struct placement_pool *x = *(struct placement_pool *const *)a,
				    *y = *(struct placement_pool *const *)b;
	if (provisioned_share(x) != provisioned_share(y))
		return provisioned_share(x) > provisioned_share(y) ? -1 : 1;
	return id_compare(&x->id, &y->id);
}

/* False: no replica can leave that pool. `own` has space for all movers. */
static bool provisioned_move_add(struct plan *plan, struct placement_pool *from, struct mover **own)
{
	const struct source s = source_of(plan->picture, from);
	size_t count = 0;
	for (struct mover *m = plan->movers; m < plan->movers + plan->mover_count; m++) {
		uint32_t index;
		if (m->is_healthy && mover_index(m, from, &index) && !m->volume->is_pinned[index] &&
		    !is_cooling_down(m->volume, s.is_beyond_limit ? from : NULL, plan->wall_ns))
			own[count++] = m;
	}
	for (size_t k = plan->pool_count; count && k-- > 0;) {
		struct placement_pool *to = plan->pools[k];
		if (!is_uneven(plan->picture, (struct range){provisioned_share(to), provisioned_share(from)},
			       plan->threshold))
			break;
		struct mover *m = provisioned_mover_choose(plan, own, count, &s, to);
		if (m) {
			move_add(plan, m, from, to);
			return true;
		}
	}
	return false;
}

/* A pool that no replica could leave is not tried again, so a long plan costs one search for each move and each pool. */
static void provisioned_moves_add(struct plan *plan)
{
	struct mover **own = mem_alloc((plan->mover_count + 1) * sizeof(struct mover *));
	bool *is_done = mem_zalloc(plan->picture->pool_count + 1);
	for (bool has_moved = true; has_moved && plan->count < plan->max;) {
		has_moved = false;
		qsort((void *)plan->pools, plan->pool_count, sizeof(struct placement_pool *),
		      most_provisioned_first);
		for (size_t i = 0; !has_moved && i < plan->pool_count; i++) {
			bool *done = &is_done[plan->pools[i] - plan->picture->pools];
			has_moved = !*done && provisioned_move_add(plan, plan->pools[i], own);
			*done = !has_moved;
		}
	}
	free(is_done);
	free((void *)own);
}

size_t balance_plan(struct picture *p, uint32_t threshold, uint64_t wall_ns, struct balance_move *moves,
		    size_t max)
{
	struct plan plan = {
		.picture = p, .threshold = threshold, .wall_ns = wall_ns, .moves = moves, .max = max};
	plan.movers = movers_find(p, false, &plan.mover_count);
	plan.pools = mem_alloc((p->pool_count + 1) * sizeof(struct placement_pool *));
	for (size_t i = 0; i < p->pool_count; i++)
		if (takes_part(&p->pools[i]))
			plan.pools[plan.pool_count++] = &p->pools[i];
	while (plan.count < max && used_move_add(&plan))
		continue;
	provisioned_moves_add(&plan);
	free((void *)plan.pools);
	free(plan.movers);
	return plan.count;
}
