/* picture.c: see picture.h. */
#include "control/manager/picture.h"

#include "base/liveness.h"
#include "control/record/host_paths.h"
#include "control/record/quorum.h"

#include "control/record/node_bounds.h"

#define STEADY_TIMES 60u /* the time for which a home may be silent: then what was before does not count */

struct picture_node {
	struct hnode by_id;
	struct uuid id;
	const char *zone;
	bool lives, is_dead, is_lost, is_outdated;
	enum node_duty duty;
	uint32_t homes;
};

static struct placement_pool *pool_find(const struct picture *p, const struct uuid *id)
{
	for (struct hnode *n = htab_first(&p->pools_by_id, uuid_hash(id)); n; n = htab_next(n)) {
		struct placement_pool *pool = &p->pools[n - p->pool_links];
		if (uuid_equal(&pool->id, id))
			return pool;
	}
	return NULL;
}

struct placement_pool *picture_pool(const struct picture *p, const struct uuid *id)
{
	return pool_find(p, id);
}

static struct picture_node *node_find(const struct picture *p, const struct uuid *id)
{
	for (struct hnode *n = htab_first(&p->nodes_by_id, uuid_hash(id)); n; n = htab_next(n)) {
		struct picture_node *node = container_of(n, struct picture_node, by_id);
		if (uuid_equal(&node->id, id))
			return node;
	}
	return NULL;
}

static bool node_lives(const struct picture *p, const struct uuid *id, uint64_t *since_ns)
{
	*since_ns = 0;
	return uuid_equal(id, &p->self_id) || !facts_is_silent(p->facts, id, since_ns);
}

/* ---- making it ------------------------------------------------------------------------------------------------------------ */

static size_t list_count(const struct list *list)
{
	size_t count = 0;
	for (const struct list *l = list->next; l != list; l = l->next)
		count++;
	return count;
}

static void nodes_make(struct picture *p)
{
	const struct fact_node *f;
	uint64_t since_ns;
	p->nodes = mem_zalloc((list_count(&p->facts->nodes) + 1) * sizeof(*p->nodes));
	list_for_each (f, &p->facts->nodes, link) {
		struct picture_node *n = &p->nodes[p->node_count++];
		*n = (struct picture_node){.id = f->id,
					   .zone = f->zone,
					   .lives = node_lives(p, &f->id, &since_ns),
					   .is_dead = p->options->node &&
						      reach_is_dead(p->options->node, &f->id),
					   .is_lost = f->is_lost,
					   .is_outdated = f->is_outdated,
					   .duty = f->duty};
		const struct fact_load *load = facts_load(p->facts, &n->id);
		n->homes = load ? load->homes : 0;
		htab_insert(&p->nodes_by_id, &n->by_id, uuid_hash(&n->id));
	}
}

static bool is_to_be_emptied(const struct fact_pool *f)
{
	return f->is_evacuating || f->is_damaged;
}

static void pools_make(struct picture *p)
{
	const struct fact_pool *f;
	size_t count = list_count(&p->facts->pools) + 1;
	p->pools = mem_zalloc(count * sizeof(*p->pools));
	p->pool_links = mem_zalloc(count * sizeof(*p->pool_links));
	list_for_each (f, &p->facts->pools, link) {
		const struct picture_node *node = node_find(p, &f->node_id);
		const struct fact_load *load = facts_load(p->facts, &f->id);
		struct placement_pool *pool = &p->pools[p->pool_count];
		*pool = (struct placement_pool){.id = f->id,
						.node_id = f->node_id,
						.zone = node ? node->zone : "",
						.tags = f->tags,
						.is_away = !f->is_open || !node || !node->lives,
						.is_closed = is_to_be_emptied(f) || fact_pool_is_failing(f) ||
							     f->is_stalled || !node ||
							     node->duty != DUTY_SERVES,
						.is_outdated = node && node->is_outdated,
						.is_limited = !bounds_replicas_left(p->facts, &f->node_id),
						.unbacked_bytes = f->unbacked_bytes,
						.size_bytes = fact_pool_capacity_bytes(f),
						.usable_bytes = fact_pool_usable_bytes(f),
						.free_bytes = f->is_full ? 0 : f->free_bytes,
						.promised_bytes = load ? load->promised_bytes : 0};
		pool->closure = f->is_damaged			      ? CLOSED_DAMAGED
				: f->is_evacuating		      ? CLOSED_EVACUATING
				: fact_pool_is_failing(f)	      ? CLOSED_FAILING
				: f->is_stalled			      ? CLOSED_STALLED
				: node && node->duty == DUTY_DRAINING ? CLOSED_DRAINING
								      : CLOSED_CORDONED;
		htab_insert(&p->pools_by_id, &p->pool_links[p->pool_count++], uuid_hash(&f->id));
	}
}

void picture_promise(struct picture *p, const struct uuid *pool_id, uint64_t size_bytes)
{
	struct placement_pool *pool = pool_find(p, pool_id);
	if (pool)
		pool->promised_bytes += size_bytes;
}

void picture_incoming(struct picture *p, const struct uuid *pool_id, uint64_t used_bytes)
{
	struct placement_pool *pool = pool_find(p, pool_id);
	if (pool)
		pool->incoming_bytes += used_bytes;
}

void picture_home(struct picture *p, const struct uuid *node_id)
{
	struct picture_node *node = node_find(p, node_id);
	if (node)
		node->homes++;
}

static bool view_has(const struct fact_view *view, const struct uuid *pool_id, uint32_t *i)
{
	for (*i = 0; view && *i < view->count; ++*i) {
		if (uuid_equal(&view->pools[*i], pool_id))
			return true;
	}
	return false;
}

/* Until when a placed copy counts as on its way; 0: it is not. One that does not answer, or does not come in all the time there is, does not keep others
 * waiting. */
static uint64_t coming_until_ns(const struct picture *p, const struct fact_volume *v, uint32_t i)
{
	uint32_t k;
	const struct fact_view *view = facts_view(p->facts, &v->id);
	const struct placement_pool *pool = pool_find(p, &v->placed[i]);
	if (!pool || pool->is_away)
		return 0;
	if (!view_has(view, &v->placed[i], &k))
		return v->placed_ns[i] + p->options->replace_ns;
	if (view->is_new[k])
		return view->since_ns[k] + p->options->fail_over_ns;
	return view->roles[k] == VIEW_JOINING ? view->since_ns[k] + p->options->replace_ns : 0;
}

bool picture_is_arriving(const struct picture *p, const struct fact_volume *v)
{
	for (uint32_t i = 0; i < v->placed_count; i++) {
		if (coming_until_ns(p, v, i) > p->now_ns)
			return true;
	}
	return false;
}

/* Is the volume's data still to be copied to that replica? It is however long that takes, and between the attempts of a move. */
static bool awaits_data(const struct picture *p, const struct fact_volume *v, uint32_t i)
{
	uint32_t k;
	uint64_t silent_ns;
	const struct fact_view *view = facts_view(p->facts, &v->id);
	const struct placement_pool *pool = pool_find(p, &v->placed[i]);
	if (!pool || pool->is_away || v->state != FACT_LIVE || !node_lives(p, &v->home_id, &silent_ns))
		return false;
	if (coming_until_ns(p, v, i) > p->now_ns)
		return true;
	if (!view_has(view, &v->placed[i], &k) || view->roles[k] == VIEW_MEMBER)
		return false;
	if (view->roles[k] == VIEW_JOINING)
		return true;
	for (const struct fact_deed *d = v->deeds; d < v->deeds + v->deed_count; d++) {
		if (uuid_equal(&d->id, &v->placed[i]) && view_has(view, &d->from_id, &k) &&
		    !fact_is_placed(v, &d->from_id))
			return true;
	}
	return false;
}

bool picture_is_moving(const struct picture *p, const struct fact_volume *v)
{
	const struct fact_view *view = facts_view(p->facts, &v->id);
	uint32_t k;
	for (uint32_t i = 0; i < v->placed_count; i++) {
		const bool is_rebuilding =
			view_has(view, &v->placed[i], &k) && view->roles[k] == VIEW_JOINING;
		if (awaits_data(p, v, i) &&
		    (is_rebuilding || p->now_ns < v->placed_ns[i] + p->options->replace_ns))
			return true;
	}
	return false;
}

/* Was its latest replica placed only to even out used space, with the one that it replaces still in sync? */
static bool is_being_balanced(const struct picture *p, const struct fact_volume *v)
{
	const struct fact_view *view = facts_view(p->facts, &v->id);
	uint32_t k;
	for (const struct fact_deed *d = v->deeds; v->placed_count && d < v->deeds + v->deed_count; d++) {
		if (d->kind == DEED_COPY_BALANCED && uuid_equal(&d->id, &v->placed[v->placed_count - 1]) &&
		    view_has(view, &d->from_id, &k) && view->roles[k] == VIEW_MEMBER)
			return true;
	}
	return false;
}

enum danger picture_danger(const struct picture *p, const struct fact_volume *v)
{
	const struct fact_view *view = facts_view(p->facts, &v->id);
	uint32_t in_sync = 0;
	for (uint32_t i = 0; view && i < view->count; i++) {
		const struct placement_pool *pool = pool_find(p, &view->pools[i]);
		in_sync += view->roles[i] == VIEW_MEMBER && pool && !pool->is_away;
	}
	if (in_sync >= u64_or(v->wish.replicas, v->placed_count))
		return DANGER_NONE;
	return in_sync <= 1 || in_sync < v->wish.min_in_sync ? DANGER_CRITICAL : DANGER_DEGRADED;
}

bool picture_has_turn(const struct picture *p, enum danger danger)
{
	uint32_t ahead = p->filling;
	for (enum danger d = danger + 1; d < DANGERS; d++)
		ahead -= p->filling_long[d];
	return ahead < p->options->fills_max;
}

/* The records do not show a rebuild's progress. So it keeps its turn for as long as a slow one would take, and is then taken to be stuck. */
static uint64_t turn_until_ns(const struct picture *p, const struct fact_volume *v, uint32_t i)
{
	const uint64_t slow_bytes_per_s = 32 * MiB, longest_s = 86400;
	const struct fact_view *view = facts_view(p->facts, &v->id);
	const uint64_t until_ns = coming_until_ns(p, v, i);
	uint32_t k;
	if (!until_ns || !view_has(view, &v->placed[i], &k) || view->roles[k] != VIEW_JOINING)
		return until_ns;
	return until_ns + u64_min(v->used_bytes / slow_bytes_per_s, longest_s) * NS_PER_S;
}

/* A volume without an engine to rebuild it holds no turn, and no repair waits for rebalancing. */
static void filling_count(struct picture *p)
{
	const struct fact_volume *v;
	p->filling_until_ns = UINT64_MAX;
	list_for_each (v, &p->facts->arriving, arriving) {
		uint64_t silent_ns, until_ns = 0, long_from_ns = 0;
		bool is_served = v->state == FACT_LIVE && node_lives(p, &v->home_id, &silent_ns);
		for (uint32_t i = 0; i < v->placed_count && is_served; i++) {
			until_ns = u64_max(until_ns, turn_until_ns(p, v, i));
			long_from_ns = u64_max(long_from_ns, coming_until_ns(p, v, i));
			if (awaits_data(p, v, i))
				picture_incoming(p, &v->placed[i], v->used_bytes);
		}
		if (until_ns <= p->now_ns || is_being_balanced(p, v))
			continue;
		p->filling++;
		if (long_from_ns <= p->now_ns)
			p->filling_long[picture_danger(p, v)]++;
		else
			until_ns = long_from_ns;
		p->filling_until_ns = u64_min(p->filling_until_ns, until_ns);
	}
}

void picture_make(struct picture *p, const struct picture_options *options, const struct facts *facts,
		  const struct uuid *self_id, uint64_t now_ns)
{
	*p = (struct picture){.options = options, .facts = facts, .now_ns = now_ns, .self_id = *self_id};
	nodes_make(p);
	pools_make(p);
	filling_count(p);
}

void picture_free(struct picture *p)
{
	for (size_t i = 0; i < p->node_count; i++)
		htab_remove(&p->nodes_by_id, &p->nodes[i].by_id);
	for (size_t i = 0; i < p->pool_count; i++)
		htab_remove(&p->pools_by_id, &p->pool_links[i]);
	htab_free(&p->nodes_by_id);
	htab_free(&p->pools_by_id);
	free(p->nodes);
	free(p->pools);
	free(p->pool_links);
}

/* ---- asking ------------------------------------------------------------------------------------------------------------------ */

static enum managed_role role_of(enum view_role role)
{
	return role == VIEW_MEMBER ? COPY_MEMBER : role == VIEW_JOINING ? COPY_JOINING : COPY_ABSENT;
}

uint32_t picture_obstacles(const struct picture *p, const struct fact_volume *v, const struct uuid *node_id)
{
	const struct picture_node *node = node_find(p, node_id);
	const struct fitness_evidence evidence = {.facts = p->facts,
						  .reach = p->options->reach,
						  .self_id = p->self_id,
						  .starts_max = p->options->starts_max,
						  .is_dead = node && node->is_dead,
						  .primaries = node ? node->homes : 0};
	return primary_obstacles(&evidence, v, node_id);
}

static struct managed_copy *copy_add(const struct picture *p, const struct fact_volume *v,
				     struct manager_facts *out, const struct uuid *pool_id)
{
	const struct placement_pool *pool = pool_find(p, pool_id);
	const struct picture_node *node = pool ? node_find(p, &pool->node_id) : NULL;
	struct managed_copy *c = &out->copies[out->copy_count++];
	*c = (struct managed_copy){.pool_id = *pool_id, .obstacles = UNFIT_OFFLINE};
	if (!pool)
		return c;
	uint64_t most = (pool->size_bytes + pool->unbacked_bytes) / 100 * p->options->overcommit_percent;
	c->node_id = pool->node_id;
	c->lives = !pool->is_away && !(node && node->is_dead);
	c->room_bytes = most - u64_min(most, pool->promised_bytes);
	const struct fact_pool *f = facts_pool(p->facts, pool_id);
	c->must_go = is_to_be_emptied(f) || (node && node->duty == DUTY_DRAINING);
	c->obstacles = picture_obstacles(p, v, &c->node_id);
	c->is_lost = node && node->is_lost && !node->lives;
	c->in_maintenance = node && node->duty == DUTY_MAINTENANCE;
	c->homes = node ? node->homes : 0;
	return c;
}

/* Of copies that are too near each other the one that is wanted on the home may stay, or else the first. One that will not stay is near nobody: a
 * disk is replaced by the one beside it. */
static bool is_too_near(const struct picture *p, const struct fact_volume *v, const struct manager_facts *f,
			const struct managed_copy *c)
{
	const struct placement_pool *pool = pool_find(p, &c->pool_id);
	bool is_local = manager_copy_is_local(f, c);
	for (const struct managed_copy *other = f->copies; pool && other < f->copies + f->copy_count;
	     other++) {
		const struct placement_pool *near = pool_find(p, &other->pool_id);
		bool comes_first = manager_copy_is_local(f, other) == is_local ? other < c : !is_local;
		if (near && comes_first && manager_copy_stays(f, other) &&
		    placement_is_near(v->wish.spread, near, pool))
			return true;
	}
	return false;
}

static bool shares_domain(const struct picture *p, const struct fact_volume *v, uint32_t index)
{
	const struct placement_pool *pool = pool_find(p, &v->placed[index]);
	for (uint32_t i = 0; pool && i < v->placed_count; i++) {
		const struct placement_pool *other = pool_find(p, &v->placed[i]);
		if (i != index && other && placement_is_near(v->wish.spread, other, pool))
			return true;
	}
	return false;
}

static bool lacks_a_tag(const struct picture *p, const struct fact_volume *v, const struct managed_copy *c)
{
	const struct placement_pool *pool = pool_find(p, &c->pool_id);
	return pool && !tags_cover(pool->tags, v->wish.tags);
}

/* How many of the other replicas that stay are in its zone. */
static uint32_t zone_mates(const struct picture *p, const struct manager_facts *f,
			   const struct managed_copy *c)
{
	const struct placement_pool *pool = pool_find(p, &c->pool_id);
	uint32_t count = 0;
	for (const struct managed_copy *other = f->copies;
	     pool && *pool->zone && other < f->copies + f->copy_count; other++) {
		const struct placement_pool *near = pool_find(p, &other->pool_id);
		count += other != c && near && manager_copy_stays(f, other) &&
			 placement_is_near(SPREAD_ZONE, near, pool);
	}
	return count;
}

static void copies_ask(const struct picture *p, const struct fact_volume *v, struct manager_facts *out)
{
	const struct fact_view *view = facts_view(p->facts, &v->id);
	uint32_t k;
	for (uint32_t i = 0; i < v->placed_count; i++) {
		struct managed_copy *c = copy_add(p, v, out, &v->placed[i]);
		bool is_in = view_has(view, &v->placed[i], &k);
		c->is_placed = true;
		c->role = is_in ? role_of(view->roles[k]) : COPY_NOT_YET;
		c->since_ns = is_in ? view->since_ns[k] : v->placed_ns[i];
		c->is_lost |= view && !is_in && !facts_pool(p->facts, &v->placed[i]);
		uint64_t silent_ns = 0;
		c->is_kept_offline = v->wish.min_in_sync > 1 && c->role == COPY_MEMBER && !c->lives &&
				     facts_is_silent(p->facts, &c->node_id, &silent_ns);
		if (c->is_kept_offline)
			c->since_ns = u64_min(silent_ns, p->now_ns);
		/* The wait for an offline replica starts again when maintenance ends. */
		const struct fact_node *node = facts_node(p->facts, &c->node_id);
		if (node)
			c->since_ns = u64_max(c->since_ns, u64_min(node->maintenance_ended_ns, p->now_ns));
		c->must_go |= lacks_a_tag(p, v, c);
		c->shares_domain = shares_domain(p, v, i);
	}
	for (uint32_t i = 0; i < v->placed_count; i++)
		out->copies[i].must_go |= is_too_near(p, v, out, &out->copies[i]);
	for (uint32_t i = 0; i < v->placed_count; i++)
		out->copies[i].zone_mates = zone_mates(p, out, &out->copies[i]);
	for (uint32_t i = 0; view && i < view->count; i++) {
		if (fact_is_placed(v, &view->pools[i]))
			continue;
		struct managed_copy *c = copy_add(p, v, out, &view->pools[i]);
		c->role = role_of(view->roles[i]);
		c->since_ns = view->since_ns[i];
	}
}

void picture_ask(const struct picture *p, const struct fact_volume *v, struct manager_facts *out)
{
	const struct picture_node *home = node_find(p, &v->home_id);
	*out = (struct manager_facts){
		.now_ns = p->now_ns,
		.fail_over_ns = p->options->fail_over_ns,
		.replace_ns = p->options->replace_ns,
		.state = v->state,
		.home_id = v->home_id,
		.home_is_dead = home && home->is_dead,
		.home_must_go = home && (home->duty == DUTY_DRAINING || home->duty == DUTY_MAINTENANCE),
		.wanted = v->wish.replicas,
		.locality = v->wish.locality,
		.may_fill = picture_has_turn(p, picture_danger(p, v))};
	out->home_lives = node_lives(p, &v->home_id, &out->home_silent_ns);
	if (facts_keeps_restarting(p->facts, &v->home_id))
		out->home_starts = facts_sign(p->facts, &v->home_id)->starts;
	out->starts_max = p->options->starts_max;
	out->probes_count_from_ns = p->options->probes_count_from_ns;
	if (p->now_ns - v->home_ns < STEADY_TIMES * p->options->fail_over_ns)
		out->homes_lost = v->homes_lost;
	for (uint32_t i = 0; out->homes_lost && i < v->deed_count; i++)
		out->crash_loops += v->deeds[i].kind == DEED_HOME_RESTARTING;
	const struct fact_deed *last = v->deed_count ? &v->deeds[v->deed_count - 1] : NULL;
	if (last && (last->kind == DEED_HOME_CUT_OFF || last->kind == DEED_HOME_STRANDED)) {
		out->cut_off_id = last->from_id;
		/* Each try would cost a stranded client its whole wait again. */
		out->cut_off_until_ns =
			v->home_ns + PRIMARY_SHUNNED_NS * (last->kind == DEED_HOME_STRANDED ? 8 : 1);
	}
	copies_ask(p, v, out);
	out->home_has_hosts = document_count(p->facts, DOCUMENT_HOST_PATHS) &&
			      js_length(host_paths_to(p->facts, &v->home_id, &v->id)) &&
			      !host_path_is_missing(p->facts, v, &v->home_id);
	if (!out->home_lives && p->options->probes)
		out->home_probe = probes_result(p->options->probes, &v->home_id,
						manager_member_on(out, &p->self_id) != NULL);
	if (manager_lacks_local(out) && v->placed_count < VIEW_REPLICAS_MAX)
		out->home_may_take = picture_place(p, v, out, &v->home_id, NULL) != NULL;
}

/* The pools whose copies it gave up lately. */
static uint32_t shunned_find(const struct fact_volume *v, struct uuid shunned[FACT_DEEDS_MAX])
{
	uint32_t count = 0;
	for (uint32_t i = 0; i < v->deed_count; i++) {
		if (v->deeds[i].kind == DEED_COPY_SURPLUS || v->deeds[i].kind == DEED_COPY_REMOVED)
			shunned[count++] = v->deeds[i].id;
	}
	return count;
}

/* NULL unless it is a clone that shares data with a volume that still exists. */
static const struct fact_volume *origin_of(const struct picture *p, const struct fact_volume *v)
{
	const struct fact_volume *origin = v->is_flat ? NULL : facts_volume(p->facts, &v->origin_volume_id);
	return origin && origin != v && origin->state == FACT_LIVE ? origin : NULL;
}

/* `full_bytes`: what the replica holds, if it is to leave a full pool; else 0. */
static const struct placement_pool *place(const struct picture *p, const struct fact_volume *v,
					  const struct manager_facts *f, const struct uuid *only_node_id,
					  uint64_t full_bytes, struct placement_tally *tally)
{
	const struct placement_pool *copies[MANAGER_COPIES_MAX];
	struct uuid held[MANAGER_COPIES_MAX + FACT_DEEDS_MAX], shunned[FACT_DEEDS_MAX],
		origin_pools[VIEW_REPLICAS_MAX];
	struct placement_need need = {.wish = &v->wish,
				      .size_bytes = v->size_bytes,
				      .primary_id = v->home_id,
				      .only_node_id = only_node_id,
				      .copies = copies,
				      .held = held,
				      .shunned = shunned,
				      .shunned_count = shunned_find(v, shunned),
				      .overcommit_percent = p->options->overcommit_percent,
				      .used_bytes = full_bytes ? full_bytes : v->used_bytes,
				      .is_optional = full_bytes ||
						     (only_node_id && v->wish.locality != LOCALITY_STRICT),
				      .origin_pools = origin_pools};
	const struct fact_volume *origin = origin_of(p, v);
	const struct fact_view *view = origin ? facts_view(p->facts, &origin->id) : NULL;
	for (uint32_t i = 0; view && i < view->count; i++) {
		if (view->roles[i] == VIEW_MEMBER)
			origin_pools[need.origin_pool_count++] = view->pools[i];
	}
	need.origin_bytes = origin ? u64_min(origin->used_bytes, v->size_bytes) : 0;
	/* A pool file on a full file system looks empty, and the replica would go back and forth. */
	for (uint32_t i = 0; need.is_optional && i < v->deed_count; i++) {
		if (v->deeds[i].kind == DEED_COPY_FULL)
			held[need.held_count++] = v->deeds[i].from_id;
	}
	for (uint32_t i = 0; i < f->copy_count; i++) {
		const struct placement_pool *pool = pool_find(p, &f->copies[i].pool_id);
		/* A member that was to go may be asked to stay. */
		if (f->copies[i].is_placed || f->copies[i].role != COPY_MEMBER)
			held[need.held_count++] = f->copies[i].pool_id;
		/* A primary without a replica of its own cannot update the usage, but no replica is larger than its pool's contents. */
		if (pool && f->copies[i].role == COPY_MEMBER)
			need.used_bytes =
				u64_min(need.used_bytes, pool->size_bytes -
								 u64_min(pool->size_bytes, pool->free_bytes) +
								 pool->size_bytes / FACT_FREE_PARTS);
		if (pool && !only_node_id && manager_copy_stays(f, &f->copies[i]))
			copies[need.copy_count++] = pool;
	}
	return placement_pick(p->pools, p->pool_count, &need, tally);
}

const struct placement_pool *picture_place(const struct picture *p, const struct fact_volume *v,
					   const struct manager_facts *f, const struct uuid *only_node_id,
					   struct placement_tally *tally)
{
	return place(p, v, f, only_node_id, 0, tally);
}

const struct placement_pool *picture_place_full(const struct picture *p, const struct fact_volume *v,
						const struct manager_facts *f)
{
	const struct placement_pool *full = pool_find(p, &v->full_pool_id);
	if (!full || !fact_is_placed(v, &full->id))
		return NULL;
	struct manager_facts without = *f;
	for (uint32_t i = 0; i < f->copy_count; i++)
		without.copies[i].must_go |= uuid_equal(&f->copies[i].pool_id, &full->id);
	bool must_be_local = v->wish.locality == LOCALITY_STRICT && uuid_equal(&full->node_id, &v->home_id);
	uint64_t used_bytes = v->used_bytes ? v->used_bytes : u64_min(v->size_bytes, full->size_bytes);
	return place(p, v, &without, must_be_local ? &v->home_id : NULL, used_bytes, NULL);
}

bool picture_origin_moves(const struct picture *p, const struct fact_volume *v)
{
	const struct fact_volume *origin = origin_of(p, v);
	struct manager_facts f;
	if (!origin)
		return false;
	picture_ask(p, origin, &f);
	if (!f.home_lives || origin->placed_count == VIEW_REPLICAS_MAX)
		return false;
	if (picture_is_arriving(p, origin))
		return true;
	f.may_fill = true;
	struct manager_step step = manager_plan(&f);
	if (step.todo == MANAGER_ADD)
		return picture_place(p, origin, &f, step.cause == CAUSE_LOCAL ? &origin->home_id : NULL,
				     NULL);
	return step.cause == CAUSE_HOME_DRAINED || step.cause == CAUSE_FILLING;
}
