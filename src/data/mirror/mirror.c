/*
 * mirror.c: see mirror.h. The life of an engine: gather the facts, ask the plan (mirror_plan.h), take the step, again.
 */
#include "data/mirror/mirror.h"

#include "base/log.h"
#include "data/mirror/mirror_impl.h"

#define RETRY_NS	 (50 * NS_PER_MS)
#define RETRIES_MOST	 20  /* times the first pause */
#define REFUSALS_MOST	 900 /* 3 minutes */
#define INTENT_IDLE_NS	 (5 * NS_PER_S)
#define MARK_INTERVAL_NS (500 * NS_PER_MS)
#define INTENTS_MAX	 NARROW(1024u, 4u)
#define ABSENT_MAX_NS	 (86400 * NS_PER_S)
#define FILLS_MAX	 2u
#define BUFFERS_BYTES	 (16 * MiB)

/* ---- waking and waiting ---------------------------------------------------------------------------------------------------- */

void mirror_kick(struct mirror *m)
{
	waitq_wake_all(&m->changed);
}

void mirror_status_changed(const struct mirror *m)
{
	if (m->options.changed)
		m->options.changed(m->options.ctx, &m->options.volume_id);
}

void mirror_pause(struct mirror *m, uint64_t until_ns)
{
	if (until_ns == UINT64_MAX)
		waitq_wait(&m->changed);
	else
		waitq_wait_until(&m->changed, until_ns);
}

void mirror_rest(struct mirror *m, uint64_t until_ns)
{
	while (!mirror_over(m) && rt_now_ns(m->rt) < until_ns)
		mirror_pause(m, until_ns);
}

void mirror_fenced(struct mirror *m, const char *by)
{
	if (m->was_fenced)
		return;
	m->was_fenced = true;
	if (by)
		LOG_WARN("engine.fenced", "another primary has taken over the volume",
			 F_UUID("volume", &m->options.volume_id), F_U64("epoch", m->view.epoch),
			 F_STR("seen_at", by));
	mirror_gate_end(m);
	mirror_kick(m);
}

uint64_t mirror_backoff_ns(struct mirror *m, uint32_t tries)
{
	return rt_backoff_ns(m->rt, m->options.retry_ns, m->options.retry_ns * RETRIES_MOST, tries);
}

uint64_t mirror_join_backoff_ns(struct mirror *m, uint32_t tries, bool refused)
{
	uint64_t first_ns = m->options.retry_ns * 4;
	return rt_backoff_ns(m->rt, first_ns, first_ns * (refused ? REFUSALS_MOST : RETRIES_MOST), tries);
}

/* ---- the facts ------------------------------------------------------------------------------------------------------------- */

/* A rebuilding replica would slow the resync down, and cannot be in sync before its end anyway.
 * V19: it may also take all of three members to decide a block. A rebuild begins with a seal, and a member whose pool is too full for that would leave. */
static bool resync_goes_first(const struct mirror *m)
{
	return !regions_empty(&m->unsettled) &&
	       (!m->minimum.is_unmet || view_count(&m->view, VIEW_MEMBER) >= 3);
}

static void copy_facts(const struct mirror *m, uint32_t index, struct mirror_copy_facts *f)
{
	const struct copy *c = m->copies[index];
	enum view_role role = m->view.replicas[index].role;
	const bool is_replacement = role == VIEW_ABSENT && c->session == MIRROR_OPEN && c->state.exists &&
				    !c->is_damaged && !c->is_ahead && !m->view.replicas[index].is_reserved;
	*f = (struct mirror_copy_facts){
		.session = c->session,
		.verdict = mirror_copy_verdict(c),
		.failed = c->failed != 0,
		.may_lack = mirror_copy_is_incomplete(c),
		.is_empty = mirror_copy_is_empty(c),
		.is_partial = role == VIEW_JOINING ? c->state.fill_begun && !c->state.is_joining
						   : c->state.is_joining || c->state.fill_begun,
		.has_chain = c->has_chain && regions_empty(&m->unsettled) && !mirror_copy_may_lack(c),
		.hides_view = c->session == MIRROR_OPEN && c->state.exists && !c->state.keepsake_is_known,
		.is_replacement = is_replacement,
		.may_join = is_replacement && !mirror_copy_is_shut_down(c) && !c->rebuild.holds_space &&
			    !mirror_rescue_is_due(c) && mirror_has_layers_to_join(m) &&
			    !resync_goes_first(m) && !mirror_seal_may_wait(m),
		.must_let_go = c->must_let_go && mirror_holds_layers(&m->view.replicas[index]),
		.join_not_before_ns = mirror_space_join_not_before_ns(c)};
}

static void salvage_facts(const struct mirror *m, struct mirror_facts *f)
{
	const struct order *o = mirror_salvage_ordered(m);
	f->has_salvage = o != NULL;
	for (uint32_t i = 0; o && i < m->view.replica_count; i++)
		if (uuid_equal(&m->view.replicas[i].pool_id, o->id))
			f->salvage = 1u << i;
}

bool mirror_is_awaited(const struct mirror *m)
{
	return !list_empty(&m->waits) || !list_empty(&m->orders) || m->orders_put_off || m->wanted_since_ns ||
	       rt_now_ns(m->rt) < m->awake_until_ns;
}

bool mirror_is_idle(const struct mirror *m)
{
	return !mirror_is_awaited(m) && regions_empty(&m->unsettled) && !m->scrub.wanted;
}

void mirror_facts_gather(const struct mirror *m, struct mirror_facts *f)
{
	*f = (struct mirror_facts){.now_ns = rt_now_ns(m->rt),
				   .look_ns = m->times.grace_ns,
				   .engine_id = m->options.engine_id,
				   .was_fenced = m->was_fenced,
				   .view_is_known = m->view_is_known && !m->majority.recorded,
				   .min_in_sync = m->options.policy.min_in_sync,
				   .view = &m->view,
				   .seals_done = m->seals_done &&
						 (!mirror_seal_deferred_for(m) || mirror_seal_may_wait(m)),
				   .defers_seal = mirror_seal_may_wait(m),
				   .serves = m->serves,
				   .wait_until_ns = mirror_lease_wait_until_ns(m),
				   .has_unfinished = m->unfinished > 0,
				   .is_idle = mirror_is_idle(m),
				   .has_client = !list_empty(&m->waits),
				   .was_used = m->announced.was_used,
				   .has_order = !list_empty(&m->orders) && regions_empty(&m->unsettled)};
	if (!m->claimed)
		return;
	for (uint32_t i = 0; i < m->view.replica_count; i++)
		copy_facts(m, i, &f->copies[i]);
	salvage_facts(m, f);
	f->power_wait_until_ns = mirror_power_wait_until_ns(m);
	const struct order *o;
	list_for_each (o, &m->orders, link)
		f->has_placement_order |= o->kind == ORDER_ADD || o->kind == ORDER_FORGET;
	f->is_recording = m->majority.is_recording;
	f->unheard = mirror_majority_unheard(m);
	f->dropped = mirror_majority_inherited(m);
	f->voters = mirror_majority_voters(m);
	f->has_new_policy = m->view.has_majority_rule != m->options.policy.has_majority_rule ||
			    (m->minimum.has_reserved && view_count(&m->view, VIEW_MEMBER) >= f->min_in_sync);
}

/* ---- the life -------------------------------------------------------------------------------------------------------------- */

static void step_note(struct mirror *m, const struct mirror_step *step)
{
	const struct mirror_step before = m->step;
	m->step = *step;
	if (before.todo != step->todo || before.wait != step->wait || before.awaited != step->awaited)
		LOG_DEBUG("engine.step", mirror_todo_name(step->todo),
			  F_UUID("volume", &m->options.volume_id), F_U64("epoch", m->view.epoch),
			  F_U64("copies", step->copies), F_U64("awaited", step->awaited),
			  F_STR("cause", mirror_wait_name(step->wait)));
	if (before.is_dormant == step->is_dormant)
		return;
	if (step->is_dormant && step->wait != MIRROR_AWAITS_TURN)
		LOG_INFO("engine.dormant",
			 "the volume is idle, so a replica that was shut down, or that other nodes reach, "
			 "stays in sync",
			 F_UUID("volume", &m->options.volume_id), F_U64("epoch", m->view.epoch));
	mirror_status_changed(m);
}

/* Makes a step that no client waits for into a wait, until the engine has its turn. The turn lasts until the plan has nothing more to do. */
static void step_queue(struct mirror *m, const struct mirror_facts *f, struct mirror_step *step)
{
	struct turn *turn = &m->turns[MIRROR_QUEUE_CHANGES];
	bool is_idle_removal = step->todo == MIRROR_PUT_OUT && f->is_idle && !mirror_is_used(m);
	for (uint32_t i = 0; is_idle_removal && i < m->view.replica_count; i++)
		if (f->copies[i].failed || f->copies[i].session == MIRROR_STALE)
			is_idle_removal = false; /* it will not come back by itself, and may hold space */
	uint64_t deferred_until_ns = step->todo == MIRROR_JOIN ? mirror_stall_defer_join(m) : 0;
	if (deferred_until_ns)
		*step = (struct mirror_step){
			.todo = MIRROR_WAIT, .wait = MIRROR_AWAITS_TURN, .until_ns = deferred_until_ns};
	if (step->todo == MIRROR_WAIT)
		mirror_turn_end(turn);
	else if ((is_idle_removal || step->todo == MIRROR_JOIN) && !mirror_turn_take(turn))
		*step = (struct mirror_step){.todo = MIRROR_WAIT,
					     .wait = MIRROR_AWAITS_TURN,
					     .awaited = is_idle_removal ? step->copies : 0,
					     .until_ns = UINT64_MAX,
					     .is_dormant = is_idle_removal};
}

static void others_tell(struct mirror *m, const struct mirror_facts *f)
{
	struct mirror_told now = {
		.serves = f->serves, .was_fenced = f->was_fenced, .sessions_ended = m->sessions_ended};
	for (uint32_t i = 0; m->claimed && i < m->view.replica_count; i++) {
		now.roles[i] = (uint8_t)m->view.replicas[i].role;
		now.sessions[i] = (uint8_t)f->copies[i].session;
	}
	if (memcmp(&now, &m->told, sizeof(now)) == 0)
		return;
	m->told = now;
	mirror_status_changed(m);
}

static void serve(struct mirror *m)
{
	assert(!m->view.must_wait || rt_now_ns(m->rt) >= mirror_lease_wait_until_ns(m)); /* V5 */
	mirror_majority_set_is_known(m); /* every member has answered, and none was dropped */
	if (m->lists.must_gather)
		mirror_agreement_end(m);
	if (!m->agreed && (!mirror_copies_agree(m) || m->lists.must_gather))
		return;
	mirror_gate_open(m);
	mirror_fill_start(m);
}

static void step_take(struct mirror *m, const struct mirror_step *step)
{
	switch (step->todo) {
	case MIRROR_ASK:
		mirror_step_ask(m);
		break;
	case MIRROR_CLAIM:
		mirror_step_claim(m);
		break;
	case MIRROR_SALVAGE:
		mirror_step_salvage(m, step->copies);
		break;
	case MIRROR_PUT_OUT:
		mirror_step_put_out(m, step->copies);
		break;
	case MIRROR_REVERT:
		mirror_step_revert(m);
		break;
	case MIRROR_SEAL:
		mirror_step_seal(m);
		break;
	case MIRROR_SERVE:
		serve(m);
		break;
	case MIRROR_TIDY:
		if (step->copies)
			mirror_step_let_go(m, step->copies);
		else
			mirror_step_tidy(m);
		break;
	case MIRROR_ADMIT:
		mirror_step_admit(m, step->copies);
		break;
	case MIRROR_ORDER:
		mirror_step_order(m);
		break;
	case MIRROR_JOIN:
		mirror_step_join(m, step->copies);
		break;
	case MIRROR_WAIT:
		mirror_store_answered(m);
		mirror_fill_start(m);
		mirror_pause(m, step->until_ns);
		break;
	case MIRROR_STOP:
	case MIRROR_TODOS:
		break;
	}
}

static bool can_be_asked(const struct mirror *m)
{
	return m->serves && (mirror_copies_members(m) & mirror_copies_open(m));
}

static void life_fiber(void *arg)
{
	struct mirror *m = arg;
	while (!m->closing) {
		struct mirror_facts facts;
		if (m->wanted_since_ns && can_be_asked(m))
			mirror_wait_connected(m);
		uint64_t review_ns = mirror_witnesses_review(m);
		review_ns = u64_min(review_ns, mirror_minimum_review(m));
		mirror_facts_gather(m, &facts);
		others_tell(m, &facts);
		struct mirror_step step = mirror_plan(&facts);
		mirror_stall_planned(m);
		step_queue(m, &facts, &step);
		if (m->announced.retry_ns > facts.now_ns)
			review_ns = u64_min(review_ns, m->announced.retry_ns);
		step.until_ns = u64_min(step.until_ns, review_ns);
		step_note(m, &step);
		if (step.todo == MIRROR_STOP)
			break;
		step_take(m, &step);
	}
	mirror_turn_end(&m->turns[MIRROR_QUEUE_CHANGES]);
	mirror_turn_end(&m->turns[MIRROR_QUEUE_REBUILDS]);
	group_done(&m->fibers);
}

/* ---- begin and end ----------------------------------------------------------------------------------------------------------- */

static int options_fill(struct rt *rt, const struct mirror_options *from, struct mirror_options *o)
{
	*o = *from;
	if (uuid_is_nil(&o->volume_id) || !o->views || !o->replica_new)
		return OXE_INVAL;
	if (uuid_is_nil(&o->engine_id))
		o->engine_id = rt_random_uuid(rt);
	o->lease_ns = u64_min(u64_or(o->lease_ns, UINT64_MAX), REPLICA_LEASE_NS);
	o->retry_ns = o->retry_ns ? o->retry_ns : RETRY_NS;
	o->intent_idle_ns = o->intent_idle_ns ? o->intent_idle_ns : INTENT_IDLE_NS;
	o->mark_interval_ns = o->mark_interval_ns ? o->mark_interval_ns : MARK_INTERVAL_NS;
	o->absent_max_ns = o->absent_max_ns ? o->absent_max_ns : ABSENT_MAX_NS;
	o->fills_max = o->fills_max ? o->fills_max : FILLS_MAX;
	o->intents_max = o->intents_max ? o->intents_max : INTENTS_MAX;
	return 0;
}

static void spawn(struct mirror *m, const char *name, void (*fn)(void *arg))
{
	group_add(&m->fibers, 1);
	fiber_spawn(m->rt, name, fn, m);
}

int mirror_new(struct rt *rt, const struct mirror_options *options, struct mirror **out)
{
	RT_CLAIM(rt);
	struct mirror *m = mem_zalloc(sizeof(*m));
	int err = options_fill(rt, options, &m->options);
	if (err) {
		free(m);
		return err;
	}
	m->rt = rt;
	m->times = replica_times_of(options->grace_ns, options->ping_timeout_ns, m->options.lease_ns);
	m->buffers = rt_bufpool_new(rt, BUFFERS_BYTES);
	group_init(&m->fibers);
	waitq_init(&m->changed);
	waitq_init(&m->gate);
	waitq_init(&m->room);
	waitq_init(&m->left);
	waitq_init(&m->intents_changed);
	list_init(&m->orders);
	list_init(&m->pinned);
	mirror_ranges_init(&m->ranges);
	mirror_stall_init(m);
	mirror_turns_init(m);
	if (m->options.flatten)
		mirror_flatten(m, true);
	spawn(m, "mirror-life", life_fiber);
	spawn(m, "mirror-intents", mirror_intents_fiber);
	spawn(m, "mirror-settle", mirror_settle_fiber);
	spawn(m, "mirror-janitor", mirror_janitor_fiber);
	spawn(m, "mirror-tell", mirror_tell_fiber);
	*out = m;
	return 0;
}

int mirror_wait(struct mirror *m, uint64_t deadline_ns)
{
	RT_CLAIM(m->rt);
	/* Progress: a host holds its requests back while it connects, so this counts as one. */
	if (!m->wanted_since_ns && !can_be_asked(m) && !mirror_over(m) && deadline_ns > rt_now_ns(m->rt)) {
		mirror_wait_to_connect(m);
		mirror_wake(m);
	}
	while (!can_be_asked(m) && !mirror_over(m))
		if (!waitq_wait_until(&m->changed, deadline_ns))
			return OXE_TIMEOUT;
	return mirror_over(m);
}

void mirror_wake(struct mirror *m)
{
	RT_CLAIM(m->rt);
	m->awake_until_ns = rt_now_ns(m->rt) + m->times.grace_ns;
	if (m->step.is_dormant || m->resync_is_queued)
		mirror_kick(m);
}

static void orders_end(struct mirror *m)
{
	struct order *o;
	while ((o = list_pop(&m->orders, struct order, link))) {
		o->result = mirror_over(m);
		o->is_done = true;
	}
}

#define STOP_WAIT_NS (500 * NS_PER_MS)

/* Progress: this node cannot be the volume's primary again until the old engine is closed. The next epoch fences what was aborted (V4). */
static void remote_calls_abort(struct rt_timer *timer)
{
	const struct mirror *m = container_of(timer, struct mirror, stop_timer);
	for (uint32_t i = 0; i < VIEW_REPLICAS_MAX; i++) {
		const struct copy *c = m->copies[i];
		if (c && c->calls && !c->replica->is_local)
			mirror_calls_abort(c->calls);
	}
}

void mirror_stop(struct mirror *m)
{
	RT_CLAIM(m->rt);
	if (!m->closing) {
		timer_init(&m->stop_timer, remote_calls_abort);
		timer_arm(m->rt, &m->stop_timer, rt_now_ns(m->rt) + STOP_WAIT_NS);
	}
	m->closing = true;
	mirror_gate_end(m);
	orders_end(m);
	mirror_kick(m);
}

void mirror_close(struct mirror *m)
{
	RT_VISIT(m->rt);
	mirror_stop(m);
	group_wait(&m->fibers);
	while (m->requests > 0 || m->waiting > 0)
		waitq_wait(&m->room);
	timer_cancel(m->rt, &m->stall_timer);
	timer_cancel(m->rt, &m->stop_timer);
	for (uint32_t i = 0; i < VIEW_REPLICAS_MAX; i++) {
		struct copy *c = m->copies[i];
		if (c && c->replica)
			c->replica->ops->close(c->replica);
		if (c)
			mirror_departure_forget(c);
		free(c);
	}
	for (unsigned kind = 0; kind < POOL_NOTE_REPLICA; kind++)
		free(m->kept[kind].bytes);
	rt_bufpool_free(m->buffers);
	free(m->majority.recorded);
	free(m->snapshots);
	free(m->pins);
	free(m->rewrites.slots);
	free(m->candidates.ring);
	free(m->owed.extents);
	free(m->recent.list.extents);
	mirror_narrowing_end(m);
	free(m->settle_from);
	free(m);
}

/* ---- looking --------------------------------------------------------------------------------------------------------------- */

static void copy_status(const struct mirror *m, uint32_t index, struct mirror_copy_status *out)
{
	const struct copy *c = m->copies[index];
	/* Its counters are then still those of the rebuild before, unless this one has paused for space. */
	bool is_queued = m->view.replicas[index].role == VIEW_JOINING && !c->is_filling && !c->has_chain &&
			 !c->rebuild.lacked_space;
	*out = (struct mirror_copy_status){
		.pool_id = c->pool_id,
		.role = m->view.replicas[index].role,
		.session = c->session,
		.may_lack = mirror_copy_may_lack(c),
		.is_incomplete = mirror_copy_is_incomplete(c),
		.is_empty = mirror_copy_is_empty(c),
		.is_ahead = c->is_ahead,
		.is_reserved = m->view.replicas[index].is_reserved,
		.was_dropped = (m->majority.dropped | mirror_majority_inherited(m)) >> index & 1,
		.boot_id = c->state.boot_id,
		.last_err = c->last_err,
		.filled_bytes = c->filled_bytes,
		.compared_bytes = c->compared_bytes,
		.fill_done_bytes = is_queued ? 0 : c->fill_resumed_bytes + c->filled_bytes,
		.fill_todo_bytes =
			is_queued ? 0 : c->fill_resumed_bytes + c->filled_bytes + c->fill_left_bytes,
		.joins_failed = c->joins_failed,
		.full_ns = c->full_ns,
		.refused_err = c->refused_err,
		.refused_since_wall_ns = c->refused_since_wall_ns,
		.gave_way = c->rebuild.gave_way || c->rebuild.rejoins,
		.is_needed = c->is_needed};
	mirror_stall_status(c, out);
}

static bool lacks_members(const struct mirror *m)
{
	uint32_t members = mirror_copies_members(m), answer = members & mirror_copies_open(m);
	for (uint32_t i = 0; i < m->view.replica_count; i++)
		if (answer >> i & 1 && !mirror_copy_is_incomplete(m->copies[i]))
			return false;
	return answer != members;
}

static bool removal_needs_store(const struct mirror *m)
{
	const uint32_t lost = mirror_copies_in_view(m) & ~mirror_copies_open(m);
	struct mirror_facts f;
	mirror_facts_gather(m, &f);
	return lost && !mirror_plan_may_drop(&f, lost);
}

void mirror_status(const struct mirror *m, struct mirror_status *out)
{
	RT_CLAIM(m->rt);
	struct replica_regions noted = mirror_regions_at_risk(m);
	bool waits = !m->step.is_dormant && (!m->serves || lacks_members(m));
	*out = (struct mirror_status){
		.serves = m->serves,
		.waits = waits,
		.was_fenced = m->was_fenced,
		.is_dormant = m->step.is_dormant,
		.has_served = m->has_served,
		.swap_in_doubt = m->swap_in_doubt,
		.doing = m->step.todo,
		.wait = m->step.wait,
		.awaited = m->step.awaited,
		.suspects = m->suspects,
		.cut_off_from = m->cut_off_from,
		.cut_off_ns = m->cut_off_from ? mirror_waited_ns(m) : 0,
		.metastore_wait_ns = m->asking_since_ns ? rt_now_ns(m->rt) - m->asking_since_ns : 0,
		.waited_ns = mirror_waited_ns(m),
		.epoch = m->view.epoch,
		.progress = m->progress.floor,
		.is_marked = m->progress.changes_marked == m->progress.changes,
		.view_was_restored = m->view.progress.restored_epoch != 0,
		.size_bytes = m->size_bytes,
		.lba_bytes = m->lba_bytes,
		.intent_count = regions_count(&noted) ?: m->lists.is_on && m->lists.is_busy,
		.unsettled_count = regions_count(&m->unsettled),
		.held_requests = waits ? m->requests : 0,
		.holds = m->holds,
		.hold_ns_max = m->hold_ns_max};
	out->connect_wait_ns = m->wanted_since_ns ? rt_now_ns(m->rt) - m->wanted_since_ns : 0;
	if (!m->claimed)
		return;
	out->is_searching = mirror_copy_to_search(m) != NULL;
	out->resync = mirror_resync_status(m);
	for (uint32_t set = mirror_copies_members(m) & mirror_copies_open(m); set; set &= set - 1) {
		const struct copy *c = m->copies[__builtin_ctz(set)];
		if (mirror_copy_is_incomplete(c) && c->state.exists && !c->owed &&
		    copies_size(mirror_copies_members(m) & mirror_copies_open(m)) >=
			    m->options.policy.min_in_sync)
			out->power_wait_ns = mirror_power_wait_until_ns(m) - rt_now_ns(m->rt);
	}
	out->needs_store_to_wake = m->step.is_dormant && removal_needs_store(m);
	out->lacks_majority = mirror_majority_unheard(m) != 0;
	out->lacks_minimum = mirror_minimum_is_lacking(m);
	out->copy_count = m->view.replica_count;
	for (uint32_t i = 0; i < m->view.replica_count; i++)
		copy_status(m, i, &out->copies[i]);
}

struct rt *mirror_reactor(const struct mirror *m)
{
	return m->rt;
}

const struct uuid *mirror_volume_id(const struct mirror *m)
{
	return &m->options.volume_id;
}

uint64_t mirror_size_bytes(const struct mirror *m)
{
	RT_CLAIM(m->rt);
	return m->size_bytes;
}

uint32_t mirror_lba_bytes(const struct mirror *m)
{
	RT_CLAIM(m->rt);
	return m->lba_bytes;
}
