/* loop.c: see loop.h. */
#include "data/replication/loop/loop.h"

#define RETRY_NS	 (50 * NS_PER_MS)
#define INTENT_IDLE_NS	 (5 * NS_PER_S)
#define MARK_INTERVAL_NS (500 * NS_PER_MS)
#define INTENTS_MAX	 NARROW(1024u, 4u)
#define ABSENT_MAX_NS	 (86400 * NS_PER_S)
#define FILLS_MAX	 2u
#define BUFFERS_BYTES	 (16 * MiB)

struct loop {
	struct mirror_step step; /* what m->step points to */
	struct mirror *m;
	struct turn turn;
	struct rt_invariant invariant;
	/* What the engine's owner was last told to look at. */
	struct shown {
		bool serves, is_fenced;
		uint8_t roles[VIEW_REPLICAS_MAX], sessions[VIEW_REPLICAS_MAX];
		uint16_t sessions_ended; /* one may end, and the next begin, within a step */
	} shown;
};

static struct loop *loop_of(const struct mirror *m)
{
	return (struct loop *)m->step;
}

static bool can_answer(const struct mirror *m)
{
	return m->gate->is_open && (m->set->in_sync & replicas_open(m));
}

/* ---- the loop ---- */

static void owner_tell(struct mirror *m)
{
	struct shown now = {.serves = m->gate->is_open,
			    .is_fenced = m->gate->is_fenced,
			    .sessions_ended = m->sessions->ended};
	for_each_replica (r, m, m->set->all) {
		now.roles[replica_index(r)] = (uint8_t)replica_entry(r)->role;
		now.sessions[replica_index(r)] = (uint8_t)r->session->stage;
	}
	if (memcmp(&now, &loop_of(m)->shown, sizeof(now)) == 0)
		return;
	loop_of(m)->shown = now;
	mirror_status_changed(m);
}

/* Makes a step that no client waits for into a wait, until the engine has its turn. That lasts until the plan has nothing to do. */
static void step_queue(struct mirror *m, struct mirror_step *step)
{
	struct turn *turn = &loop_of(m)->turn;
	bool is_idle_removal = step->todo == MIRROR_PUT_OUT && mirror_is_idle(m) && !gate_is_used(m);
	for_each_replica (r, m, m->set->all) /* such a one will not come back by itself, and may hold space */
		is_idle_removal &= !r->trust->failed && r->session->stage != MIRROR_STALE;
	const uint64_t deferred_until_ns = step->todo == MIRROR_JOIN ? stalls_defer_join(m) : 0;
	if (deferred_until_ns)
		*step = (struct mirror_step){
			.todo = MIRROR_WAIT, .wait = MIRROR_AWAITS_TURN, .until_ns = deferred_until_ns};
	if (step->todo == MIRROR_WAIT)
		turn_end(turn);
	else if ((is_idle_removal || step->todo == MIRROR_JOIN) && !turn_request(turn, MIRROR_QUEUE_CHANGES))
		*step = (struct mirror_step){.todo = MIRROR_WAIT,
					     .wait = MIRROR_AWAITS_TURN,
					     .awaited = is_idle_removal ? step->copies : 0,
					     .until_ns = UINT64_MAX,
					     .is_dormant = is_idle_removal};
}

static void step_choose(struct mirror *m)
{
	struct mirror_facts facts;
	if (m->gate->connect_since_ns && can_answer(m))
		gate_connect_wait(m, false);
	uint64_t review_ns = rollback_review(m);
	review_ns = u64_min(review_ns, minimum_review(m));
	membership_facts(m, &facts);
	owner_tell(m);
	struct mirror_step step = mirror_plan(&facts);
	stalls_planned(m);
	step_queue(m, &step);
	if (m->stalls->stop_retry_ns > facts.now_ns)
		review_ns = u64_min(review_ns, m->stalls->stop_retry_ns);
	step.until_ns = u64_min(step.until_ns, review_ns);

	const struct mirror_step before = *m->step;
	loop_of(m)->step = step;
	if (before.todo != step.todo || before.wait != step.wait || before.awaited != step.awaited)
		LOG_DEBUG("engine.step", mirror_todo_name(step.todo), F_VOLUME(m), F_EPOCH(m),
			  F_U64("copies", step.copies), F_U64("awaited", step.awaited),
			  F_STR("cause", mirror_wait_name(step.wait)));
	if (step.is_dormant && !before.is_dormant && step.wait != MIRROR_AWAITS_TURN)
		LOG_INFO("engine.dormant",
			 "the volume is idle, so a replica that was shut down, or that other nodes reach, "
			 "stays in sync",
			 F_VOLUME(m), F_EPOCH(m));
	if (step.is_dormant != before.is_dormant)
		mirror_status_changed(m);
}

static void step_serve(struct mirror *m)
{
	assert(!m->set->view.must_wait || mirror_now_ns(m) >= lease_wait_until_ns(m)); /* V5 */
	set_notes_end(m); /* every in-sync replica has answered, and none was dropped */
	if (!layers_agree(m))
		return;
	assert(m->layers->seals_are_done); /* V2 */
	mirror_gate_open(m);
	trust_gate_opened(m);
	rebuilds_start(m);
}

static void step_take(struct mirror *m, const struct mirror_step *step)
{
	const bool is_change = step->todo == MIRROR_PUT_OUT || step->todo == MIRROR_REVERT ||
			       step->todo == MIRROR_SEAL || step->todo == MIRROR_SERVE;
	if (is_change && rollback_search_first(m))
		return;
	switch (step->todo) {
	case MIRROR_ASK:
		step_ask(m);
		break;
	case MIRROR_CLAIM:
		step_claim(m);
		break;
	case MIRROR_SALVAGE:
		step_salvage(m, step->copies);
		break;
	case MIRROR_PUT_OUT:
		step_remove(m, step->copies);
		break;
	case MIRROR_REVERT:
		step_revert(m);
		break;
	case MIRROR_SEAL:
		layers_seal(m);
		break;
	case MIRROR_SERVE:
		step_serve(m);
		break;
	case MIRROR_TIDY:
		if (step->copies)
			step_let_go(m, step->copies);
		else
			step_tidy(m);
		break;
	case MIRROR_ADMIT:
		step_admit(replica_first(m, step->copies));
		break;
	case MIRROR_ORDER:
		step_order(m);
		break;
	case MIRROR_JOIN:
		step_join(replica_first(m, step->copies));
		break;
	case MIRROR_WAIT:
		set_metastore_wait(m, false);
		rebuilds_start(m);
		mirror_pause(m, step->until_ns);
		break;
	case MIRROR_STOP:
	case MIRROR_TODOS:
		break;
	}
}

static void loop_fiber(void *arg)
{
	struct mirror *m = arg;
	while (!m->gate->is_stopped) {
		step_choose(m);
		if (m->step->todo == MIRROR_STOP)
			break;
		step_take(m, m->step);
	}
	turn_end(&loop_of(m)->turn);
	rebuilds_turn_end(m);
	group_done(&m->fibers);
}

/* ---- beginning and ending ---- */

static void invariant_check(const struct rt_invariant *invariant)
{
	mirror_check(container_of(invariant, struct loop, invariant)->m);
}

int mirror_new(struct rt *rt, const struct mirror_options *options, struct mirror **out)
{
	RT_CLAIM(rt);
	if (uuid_is_nil(&options->volume_id) || !options->views || !options->replica_new)
		return OXE_INVAL;
	struct mirror *m = *out = mem_alloc(sizeof(*m));
	struct mirror_options *o = &m->options;
	*m = (struct mirror){.rt = rt, .options = *options};
	if (uuid_is_nil(&o->engine_id))
		o->engine_id = rt_random_uuid(rt);
	o->lease_ns = u64_min(o->lease_ns ?: UINT64_MAX, REPLICA_LEASE_NS);
	o->retry_ns = o->retry_ns ?: RETRY_NS;
	o->intent_idle_ns = o->intent_idle_ns ?: INTENT_IDLE_NS;
	o->mark_interval_ns = o->mark_interval_ns ?: MARK_INTERVAL_NS;
	o->absent_max_ns = o->absent_max_ns ?: ABSENT_MAX_NS;
	o->fills_max = o->fills_max ?: FILLS_MAX;
	o->intents_max = o->intents_max ?: INTENTS_MAX;
	m->times = replica_times_of(o->grace_ns, o->ping_timeout_ns, o->lease_ns);
	m->buffers = rt_bufpool_new(rt, BUFFERS_BYTES);
	group_init(&m->fibers);
	waitq_init(&m->changed);
	waitq_init(&m->intents_changed);

	void (*const inits[])(struct mirror *) = {set_init,	 gate_init,   sessions_init, trust_init,
						  requests_init, marks_init,  changes_init,  repair_init,
						  rebuilds_init, resync_init, io_init,	     scrubs_init,
						  stalls_init,	 layers_init, rollback_init, swaps_init};
	for (size_t i = 0; i < ARRAY_COUNT(inits); i++)
		inits[i](m);
	struct loop *loop = part_new(&m->parts, sizeof(*loop));
	loop->m = m;
	m->step = &loop->step;
	turn_init(&loop->turn, m);
	rt_invariant_add(rt, &loop->invariant, invariant_check);

	mirror_spawn(m, "mirror-life", loop_fiber, m);
	mirror_spawn(m, "mirror-intents", changes_fiber, m);
	mirror_spawn(m, "mirror-settle", resync_fiber, m);
	mirror_spawn(m, "mirror-janitor", rebuilds_merge_fiber, m);
	mirror_spawn(m, "mirror-tell", marks_tell_fiber, m);
	return 0;
}

void mirror_close(struct mirror *m)
{
	RT_VISIT(m->rt);
	mirror_stop(m);
	group_wait(&m->fibers);
	gate_requests_await(m);
	rt_invariant_remove(&loop_of(m)->invariant);
	timer_cancel(m->rt, &m->sample_timer);
	swaps_free(m);
	rebuilds_free(m);
	repair_free(m);
	changes_free(m);
	marks_free(m);
	free(m->trust->owed.extents);
	sessions_close(m);
	set_free(m);
	rt_bufpool_free(m->buffers);
	parts_free(&m->parts);
	free(m);
}

/* ---- waiting for it ---- */

void mirror_wake(struct mirror *m)
{
	RT_CLAIM(m->rt);
	gate_wake(m, m->resync->is_queued);
}

int mirror_wait(struct mirror *m, uint64_t deadline_ns)
{
	RT_CLAIM(m->rt);
	/* Progress: a host holds its requests back while it connects, so this counts as one. */
	if (!m->gate->connect_since_ns && !can_answer(m) && !mirror_over(m) &&
	    deadline_ns > mirror_now_ns(m)) {
		gate_connect_wait(m, true);
		mirror_wake(m);
	}
	while (!can_answer(m) && !mirror_over(m))
		if (!waitq_wait_until(&m->changed, deadline_ns))
			return OXE_TIMEOUT;
	return mirror_over(m);
}

bool mirror_record_hurry(struct mirror *m)
{
	RT_CLAIM(m->rt);
	/* V22, V23: a successor may yet start from a replica that this engine has left out. */
	const bool has_final_set = !m->set->has_reserved && (!m->set->dropped || m->layers->seals_are_done);
	if (m->gate->has_served && !mirror_over(m) && has_final_set && marks_record_is_stored(m))
		return true;
	marks_hurry(m);
	gate_record_wait(m);
	mirror_wake(m);
	return false;
}
