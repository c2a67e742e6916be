/* suspects.c: see suspects.h. */
#include "control/volume/replicated/parts/suspects.h"

#include "base/liveness.h"
#include "base/log.h"
#include "control/context/node_impl.h"
#include "control/peer/primary_fitness.h"
#include "control/peer/reach.h"
#include "control/record/planned_stop.h"

static constexpr uint64_t PRIMARY_LAPSED_NS =
	PRIMARY_SPARE_NS - REACH_PROBE_NS; /* leaves time to hand over before a spared replica is removed */

struct suspects {
	struct mirror_testimony told; /* to the engine, last */
};

struct suspects *suspects_new()
{
	return mem_zalloc(sizeof(struct suspects));
}

static bool may_return_to(const struct replicated *v, const struct fact_volume *f, const struct uuid *node_id,
			  bool is_new_fault)
{
	return is_new_fault || rt_now_ns(v->node->options.rt) >= primary_return_ns(f, node_id);
}

/* It was known to be cut off when it got the volume from a node that could do no better. */
static bool is_last_resort(const struct replicated *v, const struct fact_volume *f)
{
	const struct reach_self self = reach_self(v->node);
	const struct fact_deed *last = f->deed_count ? &f->deeds[f->deed_count - 1] : nullptr;
	return last && last->kind == DEED_HOME_CUT_OFF && self.verdict == REACH_CUT_OFF &&
	       self.verdict_ns > rt_now_ns(v->node->options.rt) - f->home_ns &&
	       !may_return_to(v, f, &last->from_id, false);
}

/* It took over for a client that is here or on its way, and the links for which it is blamed were broken then already. */
static bool serves_stranded_client(const struct replicated *v, const struct fact_volume *f)
{
	const struct node *n = v->node;
	const struct fact_deed *last = nullptr; /* change of the primary */
	for (const struct fact_deed *d = f->deeds; d < f->deeds + f->deed_count; d++)
		last = d->kind < DEED_COPY_MISSING ? d : last;
	const uint64_t age_ns = rt_now_ns(n->options.rt) - f->home_ns;
	return last && last->kind == DEED_HOME_STRANDED &&
	       (age_ns < DETOUR_PLEA_NS || engines_is_open(n->options.engines, &v->id)) &&
	       reach_self(n).verdict_ns + DETOUR_WIDE_NS > age_ns;
}

static const struct fact_node *successor_find(const struct replicated *v, const struct fact_volume *f,
					      const struct mirror_status *s, uint32_t candidates,
					      enum fact_deed_kind kind)
{
	struct node *n = v->node;
	const struct facts *facts = &n->meta->facts;
	const struct fact_node *best = nullptr;
	uint32_t best_obstacles = UINT32_MAX;
	for (uint32_t i = 0; i < s->copy_count; i++) {
		const struct fact_pool *pool = pool_of_another(n, facts, &s->copies[i].pool_id);
		if (!(candidates >> i & 1) || !pool || !pool_is_served(n, pool))
			continue;
		const struct fact_node *node = facts_node(facts, &pool->node_id);
		const uint32_t obstacles = node_obstacles(n, f, &pool->node_id);
		if (!node || primary_refusals(MOVE_HAND_OVER, obstacles))
			continue;
		const bool is_blamed = obstacles & (UNFIT_IMPAIRED | UNFIT_CUT_OFF);
		bool is_new_fault =
			v->was_served && (kind == DEED_HOME_CUT_OFF || s->copies[i].session != MIRROR_NEVER);
		/* V22, V23: a node that is cut off cannot serve such a volume alone. So it is not given one, and gives one back without a pause.
		 * Both verdicts come from the same reports, so two nodes never each send it to the other. */
		const bool needs_others = s->lacks_majority || s->lacks_minimum;
		const bool would_be_alone =
			needs_others && reach_link(reach_reports(n), &node->id, &n->id) == REACH_DOWN;
		is_new_fault |= needs_others && !is_blamed &&
				reach_verdict(reach_reports(n), &n->id) == REACH_CUT_OFF &&
				reach_link(reach_reports(n), &n->id, &node->id) == REACH_DOWN;
		if (!may_return_to(v, f, &node->id, is_new_fault) ||
		    ((obstacles & UNFIT_CUT_OFF) && (kind == DEED_HOME_NO_NETWORK || would_be_alone)))
			continue;
		if (obstacles < best_obstacles) {
			best = node;
			best_obstacles = obstacles;
		}
	}
	return best;
}

static bool has_block_device(const struct replicated *v)
{
	return v->node->signals->has_block_device && v->node->signals->has_block_device(v->node, &v->id);
}

/* The in-sync replicas, by bit, on other nodes. */
struct remotes {
	uint32_t all, connected;
	uint32_t working;  /* as far as the records say */
	uint32_t vouched;  /* another node reaches theirs */
	uint32_t reached;  /* or this one does */
	uint32_t unjudged; /* no other node has reported on theirs */
	uint32_t whole;	   /* they are not known to lack writes */
	uint32_t local_count;
};

/* Also asks other nodes about them. */
static struct remotes remotes_ask(struct node *n, const struct mirror_status *s)
{
	struct remotes r = {0};
	for (uint32_t i = 0; i < s->copy_count; i++) {
		const struct mirror_copy_status *c = &s->copies[i];
		const struct fact_pool *pool = pool_of_another(n, &n->meta->facts, &c->pool_id);
		r.local_count += c->role == VIEW_MEMBER && !pool;
		if (c->role != VIEW_MEMBER || !pool)
			continue;
		r.all |= 1u << i;
		/* A link that drops large packets keeps an idle session open. */
		const enum reach_link link = reach_link(reach_reports(n), &n->id, &pool->node_id);
		const bool link_fails = link == REACH_DOWN || link == REACH_SILENT;
		r.connected |= (uint32_t)(c->session == MIRROR_OPEN && !link_fails) << i;
		if (!pool_is_served(n, pool) || pool->is_stalled ||
		    facts_keeps_restarting(&n->meta->facts, &pool->node_id))
			continue;
		reach_ask(n, &pool->node_id);
		r.working |= 1u << i;
		const enum reach_link best = reach_best(reach_reports(n), &pool->node_id, &n->id);
		r.vouched |= (uint32_t)(best >= REACH_LATE) << i;
		r.unjudged |= (uint32_t)(best == REACH_UNKNOWN) << i;
		r.reached |= r.vouched | (uint32_t)(link == REACH_GOOD) << i;
		r.whole |= (uint32_t)(!c->is_incomplete && c->session != MIRROR_STALE) << i;
	}
	return r;
}

/* Those of the connected replicas whose nodes reach enough of the others to serve without this node. */
static uint32_t self_sufficient(const struct replicated *v, const struct mirror_status *s,
				const struct remotes *r)
{
	const struct node *n = v->node;
	const uint32_t usable = r->connected & r->whole & ~s->suspects;
	const struct fact_pool *pools[VIEW_REPLICAS_MAX];
	uint32_t set = 0;
	for (uint32_t i = 0; i < s->copy_count; i++)
		pools[i] = usable >> i & 1 ? pool_of_another(n, &n->meta->facts, &s->copies[i].pool_id)
					   : nullptr;
	for (uint32_t i = 0; i < s->copy_count; i++) {
		uint32_t count = 0;
		for (uint32_t k = 0; pools[i] && k < s->copy_count; k++)
			count += pools[k] && (k == i || reach_link(reach_reports(n), &pools[i]->node_id,
								   &pools[k]->node_id) == REACH_GOOD);
		set |= (uint32_t)mirror_plan_are_enough(count, copies_size(r->all) + r->local_count,
							v->policy.min_in_sync)
		       << i;
	}
	return set;
}

/* Who takes over if this node's network is at fault. nullptr: the volume stays. A client on this machine would need that network to follow (Progress). */
static const struct fact_node *successor_on_network(const struct replicated *v, const struct fact_volume *f,
						    const struct mirror_status *s, const struct remotes *r)
{
	if (s->view_was_restored || has_block_device(v) ||
	    engines_has_near_client(v->node->options.engines, &v->id))
		return nullptr;
	if (serves_stranded_client(v, f))
		return nullptr;
	const uint32_t able = is_last_resort(v, f) ? self_sufficient(v, s, r) : r->whole;
	return successor_find(v, f, s, r->reached & able, DEED_HOME_NO_NETWORK);
}

static uint64_t given_fail_over_ns(const struct node *n)
{
	return node_fails_over_early(n) ? 0 : n->options.fail_over_ns;
}

bool suspects_must_leave(const struct node *n, const struct reach_self *self)
{
	/* That verdict has taken two probes in a row already. */
	const uint64_t wait_ns =
		reach_drops_large_frames(reach_reports(n), &n->id) ? REACH_PROBE_NS : PRIMARY_CUT_OFF_NS;
	return self->verdict == REACH_CUT_OFF && self->verdict_ns >= u64_or(given_fail_over_ns(n), wait_ns);
}

/* Its clients have waited for the hand-over already, and that node's replica would keep them waiting as long again. */
static bool has_given_up(const struct node *n, const struct fact_volume *f, const struct uuid *node_id)
{
	const struct fact_deed *last = f->deed_count ? &f->deeds[f->deed_count - 1] : nullptr;
	return last && last->kind == DEED_HOME_NO_NETWORK && uuid_equal(&last->from_id, node_id) &&
	       reach_is_cut_off(n, node_id) && reach_link(reach_reports(n), &n->id, node_id) == REACH_DOWN;
}

void suspects_review(const struct replicated *v, const struct fact_volume *f, const struct mirror_status *s)
{
	struct node *n = v->node;
	const struct reach_self self = reach_self(n);
	const struct facts *facts = &n->meta->facts;
	struct mirror_testimony testimony = {0};
	uint32_t vouched = 0;
	if (s->suspects) {
		const struct remotes r = remotes_ask(n, s);
		/* A removal that is sent now may arrive when the network is back. Nothing is lost by waiting, since no majority is left here either. */
		/* When the network returns, the first replica to connect must not make a majority against the next. */
		bool was_isolated = v->engine->suspects->told.spare_wait_ns == PRIMARY_SPARE_NS;
		bool is_isolated = self.lacks_reports && self.is_in_doubt && (!r.connected || was_isolated) &&
				   r.local_count <= (uint32_t)__builtin_popcount(r.all);
		/* It reaches no referee either, so the fault is probably its own, and a busy referee may need longer than the grace to say so. */
		const uint32_t pending =
			self.reaches_nobody && !self.lacks_reports ? r.unjudged & s->suspects : 0;
		vouched = is_isolated ? r.working : r.vouched | pending;
		const bool may_hand_over = self.is_in_doubt && successor_on_network(v, f, s, &r);
		if (is_isolated)
			testimony.spare_wait_ns = PRIMARY_SPARE_NS;
		else if (may_hand_over)
			testimony.spare_wait_ns =
				(self.verdict == REACH_CUT_OFF ? PRIMARY_ISOLATED_NS : PRIMARY_SPARE_NS) +
				given_fail_over_ns(n);
		else if (pending)
			testimony.spare_wait_ns = PRIMARY_OVERDUE_NS;
		/* A request may have used that time up while an admission waited for the metastore, before anybody was asked. */
		if (may_hand_over || (self.reaches_nobody && (r.unjudged & s->suspects)))
			testimony.admission_spare_ns = testimony.spare_wait_ns;
	}
	testimony.is_doubted = self.verdict == REACH_CUT_OFF || (self.is_in_doubt && vouched);
	if (!vouched)
		testimony.spare_wait_ns = testimony.admission_spare_ns = 0;
	for (uint32_t i = 0; i < s->copy_count; i++) {
		const struct fact_pool *pool = facts_pool(facts, &s->copies[i].pool_id);
		if (!pool)
			continue;
		/* A primary that is about to stop itself leaves the set to its successor. If it has none, the whole cluster may be shutting down. */
		const struct node_testimony said = {
			.is_vouched_for = vouched >> i & 1,
			.is_stopping = facts_is_about_to_stop(facts, &pool->node_id) &&
				       !facts_is_about_to_stop(facts, &n->id),
			.is_dead = s->copies[i].session != MIRROR_OPEN && reach_is_dead(n, &pool->node_id),
			.has_given_up =
				s->copies[i].session == MIRROR_NEVER && has_given_up(n, f, &pool->node_id)};
		if (said.is_vouched_for || said.is_stopping || said.is_dead || said.has_given_up) {
			testimony.pool_ids[testimony.count] = pool->id;
			testimony.of[testimony.count++] = said;
		}
	}
	static_assert(sizeof(testimony) == 24 + VIEW_REPLICAS_MAX * 20, "no padding");
	if (memcmp(&testimony, &v->engine->suspects->told, sizeof(testimony)) != 0) {
		v->engine->suspects->told = testimony;
		mirror_testify(v->mirror, &testimony);
	}
}

/* The in-sync replicas that this primary cannot do without and cannot connect to, if their nodes may connect to it. Nothing is served meanwhile, so
 * there is no reason to wait until a request is overdue. If neither reaches the other, a primary that has never served lets the other try. */
static uint32_t better_connected(const struct replicated *v, const struct fact_volume *f,
				 const struct mirror_status *s)
{
	const struct node *n = v->node;
	const bool is_starting =
		!s->lacks_minimum && rt_now_ns(n->options.rt) < v->engine->started_ns + REPLICA_GRACE_NS;
	uint32_t set = 0;
	if (!(s->lacks_majority || s->lacks_minimum) || s->view_was_restored || given_fail_over_ns(n))
		return 0;
	/* It took over because it reaches enough replicas, perhaps on nodes that have lost only the metastore. */
	if (is_starting && f->deed_count && f->deeds[f->deed_count - 1].kind == DEED_HOME_STRANDED)
		return 0;
	for (uint32_t i = 0; i < s->copy_count; i++) {
		const struct mirror_copy_status *c = &s->copies[i];
		const struct fact_pool *pool = pool_of_another(n, &n->meta->facts, &c->pool_id);
		if (c->role != VIEW_MEMBER || c->session == MIRROR_OPEN || c->session == MIRROR_STALE ||
		    (pool && !pool_is_served(n, pool)))
			continue;
		if (!pool || reach_link(reach_reports(n), &n->id, &pool->node_id) != REACH_DOWN) {
			if (is_starting) /* every start lacks a majority until this one answers */
				return 0;
			continue;
		}
		const enum reach_link back = reach_link(reach_reports(n), &pool->node_id, &n->id);
		set |= (uint32_t)(back == REACH_GOOD || (back != REACH_UNKNOWN && s->lacks_majority)) << i;
	}
	return set;
}

bool suspects_hand_over(const struct replicated *v, const struct fact_volume *f,
			const struct mirror_status *s)
{
	struct node *n = v->node;
	const struct reach_self self = reach_self(n);
	const struct fact_node *successor = nullptr;
	enum fact_deed_kind kind = DEED_HOME_NO_NETWORK;
	const uint64_t overdue_ns = self.verdict ? u64_or(given_fail_over_ns(n), PRIMARY_OVERDUE_NS)
						 : u64_max(given_fail_over_ns(n), PRIMARY_LAPSED_NS);
	if (suspects_must_leave(n, &self) ||
	    ((self.verdict || self.was_blamed) && s->suspects && s->waited_ns >= overdue_ns)) {
		/* A successor may need a majority of the set, so a replica that has really failed is removed first. */
		const struct remotes r = remotes_ask(n, s);
		successor = successor_on_network(v, f, s, &r);
		/* A node behind a saturated link counts as impaired, and is better only than one that is cut off. */
		if (successor &&
		    reach_verdict(reach_reports(n), &successor->id) >= (self.verdict ?: REACH_IMPAIRED))
			successor = nullptr;
		if (successor && (s->suspects & ~r.reached)) {
			mirror_wake(v->mirror); /* it seems idle only because its clients cannot reach it */
			successor = nullptr;
		}
	}
	if (!successor && s->cut_off_from && s->cut_off_ns >= given_fail_over_ns(n)) {
		kind = DEED_HOME_CUT_OFF;
		successor = successor_find(v, f, s, s->cut_off_from, kind);
	}
	if (!successor && better_connected(v, f, s)) {
		kind = DEED_HOME_CUT_OFF;
		successor = successor_find(v, f, s, better_connected(v, f, s), kind);
	}
	if (!successor)
		return false;
	struct node_why why;
	struct fact_volume next = *f;
	const struct fact_deed deed = {
		.wall_ns = rt_wall_ns(n->options.rt), .kind = kind, .id = successor->id, .from_id = n->id};
	fact_deed_add(&next, &deed);
	fact_home_set(&next, &deed.id);
	if (node_volume_record_swap(n, &next, &why) == 0)
		LOG_WARN("volume.primary_changed",
			 kind == DEED_HOME_NO_NETWORK ? "failover: the primary has a fault on the storage "
							"network, so another node took over"
						      : "failover: the primary could use no in-sync replica, "
							"so a node that has one took "
							"over",
			 F_UUID("volume", &v->id), F_STR("volume_name", v->name), F_UUID("node", &deed.id),
			 F_UUID("from", &n->id));
	return true;
}
