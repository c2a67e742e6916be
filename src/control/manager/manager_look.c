/*
 * manager_look.c: what is to be done, and for whom.
 *
 * A look does not suspend: it sees one moment. What it costs grows with what has changed, and not with what there is:
 *
 *     since the last look                                   it decides for
 *     all records were read again; it leads, or no longer      every volume
 *     it leads and a daemon was found dead; none is now        every volume
 *     the last node was upgraded                               every volume
 *     a node or a pool came, went or changed                   the volumes that use it, and those that wait for something
 *     a volume's own record or view                            that volume
 *     a pool has more room                                     those that found none
 *     fewer volumes are being given a copy                     the next in the queues, the most endangered first
 *     time has passed                                          those that were to be looked at by now
 *
 * So it has to be remembered of some volumes why they were left (struct managed). That is no state: whatever it says, the next look at all
 * volumes makes it anew, and a manager that starts begins with one.
 */
#include "control/manager/manager_impl.h"

#include "base/liveness.h"
#include "base/log.h"
#include "control/record/background.h"
#include "control/record/quorum.h"
#include "control/record/settings.h"
#include "rt/pacer.h"

#define RETRY_MIN_NS (100 * NS_PER_MS)
#define RETRY_MAX_NS (30 * NS_PER_S)
#define ORIGIN_NS    (500 * NS_PER_MS) /* between looks at a clone that waits for its origin */
#define INCOMING_NS  (5 * NS_PER_S)    /* and at a volume that may fit once other rebuilds have ended */
#define AWAY_NS	     NS_PER_S	       /* while the record is not known, or it is not certain who leads */
#define OVERDUE_NS   (500 * NS_PER_MS) /* that the leader has to record a fail-over */

/* What a look says of one volume. */
struct verdict {
	enum managed_wait wait;
	uint64_t until_ns;
	struct node_condition condition; /* reason NULL: it is as it was asked, or about to be */
};

/* ---- what there is to remember ------------------------------------------------------------------------------------------------- */

static struct managed *managed_find(const struct manager *m, const struct uuid *id)
{
	for (struct hnode *n = htab_first(&m->by_id, uuid_hash(id)); n; n = htab_next(n)) {
		struct managed *v = container_of(n, struct managed, by_id);
		if (uuid_equal(&v->id, id))
			return v;
	}
	return NULL;
}

static struct managed *managed_get(struct manager *m, const struct uuid *id)
{
	struct managed *v = managed_find(m, id);
	if (v)
		return v;
	v = mem_zalloc(sizeof(*v));
	v->id = *id;
	v->until_ns = UINT64_MAX;
	list_add_tail(&m->managed, &v->link);
	htab_insert(&m->by_id, &v->by_id, uuid_hash(id));
	return v;
}

static void managed_free(struct manager *m, struct managed *v)
{
	m->stats.unmet -= v->condition.reason != NULL;
	list_del(&v->link);
	htab_remove(&m->by_id, &v->by_id);
	free(v);
}

void managed_free_all(struct manager *m)
{
	while (!list_empty(&m->managed))
		managed_free(m, list_first(&m->managed, struct managed, link));
	for (enum danger d = 0; d < DANGERS; d++)
		while (!list_empty(&m->queues[d]))
			managed_free(m, list_first(&m->queues[d], struct managed, link));
	htab_free(&m->by_id);
}

static void managed_until(struct manager *m, struct managed *v, uint64_t until_ns)
{
	v->until_ns = until_ns;
	m->next_ns = u64_min(m->next_ns, until_ns);
}

void manager_refused(struct manager *m, const struct uuid *volume_id)
{
	struct rt *rt = node_rt(m->node);
	struct managed *v = managed_get(m, volume_id);
	v->not_before_ns = rt_now_ns(rt) + rt_backoff_ns(rt, RETRY_MIN_NS, RETRY_MAX_NS, v->failures++);
	managed_until(m, v, v->not_before_ns);
	m->stats.refusals++;
}

void manager_taken(struct manager *m, const struct uuid *volume_id)
{
	struct managed *v = managed_find(m, volume_id);
	if (v)
		v->failures = 0;
}

bool manager_is_backing_off(const struct manager *m, const struct uuid *volume_id, uint64_t now_ns)
{
	const struct managed *v = managed_find(m, volume_id);
	return v && now_ns < v->not_before_ns;
}

bool manager_condition(const struct manager *m, const struct uuid *volume_id, struct node_condition *out)
{
	const struct managed *v = managed_find(m, volume_id);
	if (!v || !v->condition.reason)
		return false;
	*out = v->condition;
	return true;
}

static void condition_set(struct manager *m, struct managed *v, const struct fact_volume *f,
			  const struct node_condition *c)
{
	const char *was = v->condition.reason;
	uint64_t since_ns = v->condition.since_wall_ns;
	if (was && strcmp(was, c->reason) != 0)
		was = NULL;
	m->stats.unmet += !v->condition.reason;
	v->condition = *c;
	v->condition.since_wall_ns = was ? since_ns : rt_wall_ns(node_rt(m->node));
	if (!was && m->stats.leads)
		LOG_WARN("volume.unmet", c->message, F_UUID("volume", &f->id), F_STR("volume_name", f->name),
			 F_STR("reason", c->reason), F_STR("hint", c->hint));
}

static void condition_clear(struct manager *m, struct managed *v)
{
	if (!v->condition.reason)
		return;
	if (m->stats.leads)
		LOG_INFO("volume.met",
			 strncmp(v->condition.reason, "Home", 4) == 0
				 ? "the volume has a reachable primary again"
				 : "the volume meets its placement policy again",
			 F_UUID("volume", &v->id), F_STR("reason", v->condition.reason));
	m->stats.unmet--;
	v->condition.reason = NULL;
}

/* Those who failed lately are remembered for a while, so that they are not tried as if it were the first time. */
static void verdict_keep(struct manager *m, const struct picture *p, const struct fact_volume *f,
			 const struct verdict *d)
{
	bool is_plain = !d->condition.reason && d->until_ns == UINT64_MAX && d->wait == WAITS_FOR_ITSELF;
	struct managed *v = is_plain ? managed_find(m, &f->id) : managed_get(m, &f->id);
	if (!v)
		return;
	uint64_t forget_ns = v->failures ? v->not_before_ns + RETRY_MAX_NS : 0;
	if (d->condition.reason)
		condition_set(m, v, f, &d->condition);
	else
		condition_clear(m, v);
	if (is_plain && p->now_ns >= forget_ns) {
		managed_free(m, v);
		return;
	}
	v->look = m->stats.looks;
	v->wait = d->wait;
	managed_until(m, v, is_plain ? forget_ns : d->until_ns);
	list_del(&v->link);
	list_add_tail(d->wait == WAITS_FOR_TURN ? &m->queues[picture_danger(p, f)] : &m->managed, &v->link);
}

/* ---- deciding for one ---------------------------------------------------------------------------------------------------------- */

struct order *manager_order_add(struct manager *m, const struct fact_volume *f, enum manager_todo todo,
				enum fact_deed_kind kind)
{
	if (m->order_count == m->order_capacity) {
		m->order_capacity = m->order_capacity ? 2 * m->order_capacity : 16;
		m->orders = mem_realloc(m->orders, m->order_capacity * sizeof(*m->orders));
	}
	struct order *o = &m->orders[m->order_count];
	*o = (struct order){.next = *f, .todo = todo, .number = m->order_count++};
	o->deed = (struct fact_deed){.wall_ns = rt_wall_ns(node_rt(m->node)), .kind = kind};
	return o;
}

static void decide_home(struct manager *m, struct picture *p, const struct fact_volume *f,
			const struct manager_facts *facts, const struct manager_step *step)
{
	const struct fact_node *home = facts_node(p->facts, &f->home_id);
	const bool is_dead = step->cause == CAUSE_HOME_DEAD;
	enum fact_deed_kind kind = step->cause == CAUSE_HOME_SILENT || is_dead ? DEED_HOME_SILENT
				   : step->cause == CAUSE_HOME_RESTARTING      ? DEED_HOME_RESTARTING
				   : home && home->duty == DUTY_MAINTENANCE    ? DEED_HOME_MAINTENANCE
									       : DEED_HOME_DRAINED;
	struct order *o = manager_order_add(m, f, MANAGER_HOME, kind);
	/* Thousands of fail-overs take seconds. Volumes in use go first: their primaries store progress marks in the view at least once a minute. */
	const struct fact_view *view = facts_view(p->facts, &f->id);
	o->is_for_dead = is_dead;
	o->rank = view ? view->revision : 0;
	o->next.homes_lost = facts->homes_lost + (step->cause != CAUSE_HOME_DRAINED);
	o->deed.from_id = f->home_id;
	o->deed.id = facts->copies[step->copy].node_id;
	fact_home_set(&o->next, &o->deed.id);
	picture_home(p, &o->next.home_id);
}

/* Progress: the leader may have failed as well, and its successor would begin to probe anew. So a node with an in-sync replica takes an overdue
 * fail-over into its own hands. */
static void decide_stand_in(struct manager *m, struct picture *p, const struct fact_volume *f,
			    const struct manager_facts *facts, struct manager_step step, struct verdict *out)
{
	const struct managed_copy *own = manager_member_on(facts, &p->self_id);
	if (step.cause == CAUSE_HOME_DEAD) /* a leader that is dead too is replaced at once */
		return;
	if (!own || step.cause == CAUSE_HOME_DRAINED || !m->options.probes)
		return;
	if (step.cause == CAUSE_HOME_SILENT) {
		uint64_t at_ns =
			u64_max(facts->home_silent_ns + NODE_STAND_IN_NS, step.fail_over_at_ns + OVERDUE_NS);
		if (p->now_ns < at_ns) {
			out->until_ns = at_ns;
			return;
		}
		/* A fitter node stands in first. */
		if (own->obstacles > facts->copies[step.copy].obstacles && p->now_ns < at_ns + OVERDUE_NS) {
			out->until_ns = at_ns + OVERDUE_NS;
			return;
		}
		step.copy = (uint32_t)(own - facts->copies);
	}
	if (own == &facts->copies[step.copy])
		decide_home(m, p, f, facts, &step);
}

static void decide_add(struct manager *m, struct picture *p, const struct fact_volume *f,
		       const struct manager_facts *facts, const struct manager_step *step,
		       struct verdict *out)
{
	struct placement_tally tally;
	bool is_local = step->cause == CAUSE_LOCAL;
	if (picture_origin_moves(p, f)) {
		manager_say_origin_first(&out->condition);
		out->until_ns = p->now_ns + ORIGIN_NS;
		return;
	}
	const struct placement_pool *pool = picture_place(p, f, facts, is_local ? &f->home_id : NULL, &tally);
	if (!pool || f->placed_count == VIEW_REPLICAS_MAX) {
		manager_say_nowhere(m->node, f, facts, &tally, &out->condition);
		out->wait = WAITS_FOR_ROOM;
		if ((tally.full && p->filling) || tally.limited)
			out->until_ns = p->now_ns + INCOMING_NS;
		return;
	}
	picture_promise(p, &pool->id, f->size_bytes);
	picture_incoming(p, &pool->id, f->used_bytes);
	p->filling++;
	if (!m->stats.leads)
		return;
	struct order *o = manager_order_add(m, f, MANAGER_ADD,
					    is_local			 ? DEED_COPY_LOCAL
					    : step->cause == CAUSE_MOVED ? DEED_COPY_MOVED
									 : DEED_COPY_MISSING);
	o->deed.id = pool->id;
	fact_place(&o->next, &pool->id, p->now_ns);
	if (step->cause != CAUSE_MOVED)
		return;
	/* Of several that must move, it replaces the one on its own node. */
	o->deed.from_id = facts->copies[step->copy].pool_id;
	for (const struct managed_copy *c = facts->copies; c < facts->copies + facts->copy_count; c++)
		if (c->is_placed && !manager_copy_stays(facts, c) && uuid_equal(&c->node_id, &pool->node_id))
			o->deed.from_id = c->pool_id;
}

static void decide_drop(struct manager *m, const struct fact_volume *f, const struct manager_facts *facts,
			const struct manager_step *step)
{
	struct order *o = manager_order_add(m, f, MANAGER_DROP, DEED_COPY_SURPLUS);
	o->deed.id = facts->copies[step->copy].pool_id;
	fact_unplace(&o->next, &o->deed.id);
}

static void decide_wish(struct manager *m, const struct picture *p, const struct fact_volume *f,
			const struct volume_wish *wish)
{
	if (m->stats.leads && !manager_is_backing_off(m, &f->id, p->now_ns))
		manager_order_add(m, f, MANAGER_REST, DEED_COPY_MISSING)->next.wish = *wish;
	verdict_keep(m, p, f,
		     &(struct verdict){.wait = WAITS_FOR_ITSELF, .until_ns = p->now_ns + INCOMING_NS});
}

static void act(struct manager *m, struct picture *p, const struct fact_volume *f,
		const struct manager_facts *facts, const struct manager_step *step, struct verdict *out)
{
	const struct managed *v = managed_find(m, &f->id);
	if (v && p->now_ns < v->not_before_ns)
		out->until_ns = v->not_before_ns;
	else if (step->todo == MANAGER_ADD)
		decide_add(m, p, f, facts, step, out);
	else if (m->stats.leads && step->todo == MANAGER_HOME)
		decide_home(m, p, f, facts, step);
	else if (step->todo == MANAGER_HOME)
		decide_stand_in(m, p, f, facts, *step, out);
	else if (m->stats.leads)
		decide_drop(m, f, facts, step);
}

static void decide(struct manager *m, struct picture *p, const struct fact_volume *f)
{
	struct manager_facts facts;
	struct verdict d;
	picture_ask(p, f, &facts);
	struct manager_step step = manager_plan(&facts);
	struct fact_volume grown;
	struct volume_wish wish;
	const bool follows_nodes = manager_automatic_wish(p, f, &facts, &step, &wish);
	if (follows_nodes && wish.replicas <= f->wish.replicas) {
		decide_wish(m, p, f, &wish);
		return;
	}
	if (follows_nodes) { /* it waits for its turn as any new replica does, whose order then stores the count */
		grown = *f;
		grown.wish = wish;
		f = &grown;
		picture_ask(p, f, &facts);
		step = manager_plan(&facts);
	}
	step.wants_room |= f->wish.automatic_from && f->wish.replicas < AUTOMATIC_REPLICAS_MAX;
	if (step.todo == MANAGER_ADD && !m->gives_turns) { /* a more endangered volume may yet be found */
		struct managed *v = managed_get(m, &f->id);
		list_del(&v->link);
		list_add_tail(&m->candidates[picture_danger(p, f)], &v->link);
		return;
	}
	d.wait = step.cause == CAUSE_QUEUED ? WAITS_FOR_TURN
		 : step.wants_room	    ? WAITS_FOR_ROOM
					    : WAITS_FOR_ITSELF;
	d.until_ns = step.until_ns;
	/* Nothing tells when a node that is at its limit, cut off, or without a host's path, could take the primary again. */
	for (uint32_t i = 0; facts.home_must_go && i < facts.copy_count; i++) {
		if (facts.copies[i].obstacles &
		    (UNFIT_AT_LIMIT | UNFIT_IMPAIRED | UNFIT_CUT_OFF | UNFIT_NO_PATH))
			d.until_ns = u64_min(d.until_ns, p->now_ns + INCOMING_NS);
	}
	m->stats.volumes++;
	m->awaits_fail_over |=
		step.todo == MANAGER_WAIT && step.cause == CAUSE_HOME_SILENT && step.until_ns != UINT64_MAX;
	if (!manager_say(m->node, p, f, &facts, &step, &d.condition))
		d.condition.reason = NULL;
	if (step.todo != MANAGER_REST && step.todo != MANAGER_WAIT)
		act(m, p, f, &facts, &step, &d);
	if (step.todo == MANAGER_REST && f->state == FACT_LIVE && f->wish.replicas &&
	    !uuid_is_nil(&f->full_pool_id)) {
		m->sees_refusal = true;
		d.wait = WAITS_FOR_ROOM;
		d.until_ns = u64_min(d.until_ns, p->now_ns + INCOMING_NS);
	}
	if (follows_nodes) /* it has all that it was promised */
		d.condition.reason = NULL;
	verdict_keep(m, p, f, &d);
}

/* ---- for whom ---------------------------------------------------------------------------------------------------------------------- */

static void see_changed(struct manager *m, struct picture *p, uint64_t since)
{
	const struct fact_volume *first = facts_volume_changed(p->facts, since);
	const struct list *end = &p->facts->volumes;
	for (const struct list *l = first ? &first->link : end; l != end; l = l->next)
		decide(m, p, list_entry(l, struct fact_volume, link));
}

/* What is remembered of a volume goes when there is none any more. */
static void see_again(struct manager *m, struct picture *p, struct managed *v)
{
	const struct fact_volume *f = facts_volume(p->facts, &v->id);
	if (f)
		decide(m, p, f);
	else
		managed_free(m, v);
}

/* Those of a list whose time has come, who wait for room if there is more of it, or who are none any more; all after a change of a node or pool. */
static void see_waiting(struct manager *m, struct picture *p, struct list *from, bool has_room)
{
	struct list waiting;
	struct managed *v;
	list_init(&waiting);
	list_splice_tail(&waiting, from);
	while ((v = list_pop(&waiting, struct managed, link))) {
		bool is_due = v->until_ns <= p->now_ns || (has_room && v->wait == WAITS_FOR_ROOM) ||
			      p->facts->change_of_all > m->seen;
		list_add_tail(from, &v->link);
		if ((is_due && v->look != m->stats.looks) || !facts_volume(p->facts, &v->id))
			see_again(m, p, v);
		else
			m->next_ns = u64_min(m->next_ns, v->until_ns);
	}
}

static void see_queue(struct manager *m, struct picture *p)
{
	m->gives_turns = true;
	for (enum danger d = 0; d < DANGERS; d++) {
		while (picture_has_turn(p, d) && !list_empty(&m->queues[d]))
			see_again(m, p, list_first(&m->queues[d], struct managed, link));
		while (!list_empty(&m->candidates[d]))
			see_again(m, p, list_first(&m->candidates[d], struct managed, link));
	}
	m->gives_turns = false;
}

static void see(struct manager *m, struct picture *p, bool is_all)
{
	bool has_room = p->facts->change_of_room > m->seen;
	see_changed(m, p, is_all ? 0 : m->seen);
	if (is_all || has_room || p->facts->change_of_all > m->seen || p->now_ns >= m->next_ns) {
		m->next_ns = UINT64_MAX;
		see_waiting(m, p, &m->managed, has_room);
		for (enum danger d = 0; d < DANGERS; d++)
			see_waiting(m, p, &m->queues[d], has_room);
	}
	see_queue(m, p);
}

void manager_picture_make(const struct manager *m, struct picture *p)
{
	picture_make(p, &m->options, node_facts(m->node), node_id(m->node),
		     rt_now_exact_ns(node_rt(m->node)));
}

uint64_t manager_look(struct manager *m)
{
	struct picture p;
	struct rt *rt = node_rt(m->node);
	const struct facts *facts = node_facts(m->node);
	const uint64_t dead_hash = reach_dead_hash(m->node);
	bool leads = node_leads(m->node),
	     is_all = leads != m->stats.leads || ((leads || !dead_hash) && dead_hash != m->dead_hash);
	m->dead_hash = dead_hash;
	m->order_count = m->order_next = 0;
	m->awaits_fail_over = m->sees_refusal = false;
	m->stats.leads = leads;
	m->stats.looks++;
	if (!facts)
		return rt_now_ns(rt) + AWAY_NS;
	const bool ends_upgrade = m->awaits_upgrade && settings_defaults_apply(facts);
	m->awaits_upgrade = !settings_defaults_apply(facts);
	if (ends_upgrade)
		LOG_INFO("cluster.safe_defaults",
			 "every node is upgraded, so the defaults apply to all that nobody has chosen",
			 F_U64("automatic_replicas", settings_default_wish(m->node).automatic_from),
			 F_U64("trash_s", settings_trash_s(facts)));
	const struct background_settings background = background_settings_load(facts);
	m->options.fills_max = background.rebuilds_max;
	pacer_share_set(background.share_percent);
	m->options.fail_over_ns = node_silence_ns(m->node) - node_heartbeat_overtime_ns(m->node);
	/* A node that has not yet followed a move to etcd has no heartbeat there, and lacks the secret with which it is probed. */
	uint64_t moved_ns = node_meta_moved_ns(m->node);
	if (moved_ns)
		m->options.probes_count_from_ns = moved_ns + m->options.fail_over_ns;
	manager_picture_make(m, &p);
	reservations_count(&m->lock, &p, NULL);
	see(m, &p, is_all || ends_upgrade || facts->change_of_table > m->seen);
	m->seen = facts->changes;
	if (leads && m->sees_refusal)
		manager_relieve(m, &p);
	uint64_t until_ns = m->next_ns;
	for (enum danger d = 0; d < DANGERS; d++)
		if (!list_empty(&m->queues[d]))
			until_ns = u64_min(until_ns, p.filling_until_ns);
	if (!leads && uuid_equal(&facts->leader_id, node_id(m->node))) /* its lease is being renewed */
		until_ns = u64_min(until_ns, p.now_ns + AWAY_NS);
	until_ns = u64_min(until_ns, manager_rebalance(m, &p));
	picture_free(&p);
	return until_ns;
}

void manager_facts_now(const struct manager *m, const struct fact_volume *v, struct manager_facts *out)
{
	struct picture p;
	manager_picture_make(m, &p);
	picture_ask(&p, v, out);
	picture_free(&p);
}
