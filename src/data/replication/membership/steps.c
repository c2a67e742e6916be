/* steps.c: the engine claims the set, and replicas leave it, join it and are admitted. */
#include "data/replication/membership/private.h"

void step_claim(struct mirror *m)
{
	const struct mirror_options *o = &m->options;
	if (o->may_claim && (!o->may_claim(o->ctx, &o->volume_id, m->set->revision) || mirror_over(m))) {
		set_move(m, SET_UNREAD);
		step_back_off(m);
		return;
	}
	struct view *next = swap_begin(m, true);
	next->engine_id = o->engine_id;
	next->progress.members_epoch = u64_or(m->set->view.progress.members_epoch, m->set->view.epoch);
	if (m->set->view.epoch == 1) /* a new volume needs no second swap for it */
		next->has_majority_rule = m->set->policy.has_majority_rule;
	(void)swap_end(m, next, "engine.claimed", "this node is taking over as the volume's primary");
}

static struct uuid seal_add(struct view *next, struct uuid id)
{
	assert(next->seal_count < VIEW_SEALS_MAX); /* see mirror_plan.h */
	return next->seals[next->seal_count++] = id;
}

/* ---- leaving ---- */

/* If all of them work and only their nodes are about to stop, clients are not to wait for a metastore that is away. */
static bool planned_stop_prepare(struct mirror *m, uint32_t leaving)
{
	for_each_replica (r, m, leaving)
		if (!session_is_open(r) || r->trust->failed || !replica_is_stopping(r))
			return true;
	if (!set_inherited_drops(m) && !majority_may_drop(m, leaving) && !metastore_confirms(m)) {
		stalls_stop_put_off(m);
		return false;
	}
	io_drain_briefly(m);
	return true;
}

static bool plan_still_removes(const struct mirror *m, uint32_t leaving, struct mirror_facts *facts)
{
	membership_facts(m, facts);
	const struct mirror_step step = mirror_plan(facts);
	return step.todo == MIRROR_PUT_OUT && step.copies == leaving;
}

/* Does only a replica leave whose seal is deferred, and that has not made that layer? Then nothing refers to the seal. */
static bool ends_deferred_seal(const struct mirror *m, uint32_t leaving)
{
	const struct mirror_replica *r = rebuild_deferring(m);
	return r && leaving == r->bit && (r->trust->failed || !session_is_open(r)) &&
	       !r->rebuild->has_sealed_head && !r->rebuild->is_attached && seal_may_wait(m);
}

/* An in-sync replica is as the seal says, but for what was being written. A rebuilding one's old chain is as it was before. */
static void entry_leave(struct mirror_replica *r, const struct mirror_facts *facts, struct view *next,
			const struct uuid *seal_id)
{
	const uint32_t index = replica_index(r);
	const struct replica_verdict *verdict = &facts->copies[index].verdict;
	const bool is_stale = r->session->stage == MIRROR_STALE || (facts->dropped & r->bit);
	struct view_replica *e = &next->replicas[index];
	assert(replica_is_active(r));
	assert(r->trust->failed || is_stale || verdict->is_planned || verdict->kind == VERDICT_DEAD ||
	       facts->now_ns >= verdict->until_ns); /* V12 */
	r->m->membership->removals[index] = mirror_plan_removal(facts, index);
	next->must_wait |= lease_replica_leaves(r, false);
	e->role = VIEW_ABSENT;
	if (rebuild_entry_leave(r, e) || is_stale || view_is_reverting(next)) {
		view_replica_unknown(e);
	} else if (replica_is_in_sync(r)) {
		e->seal_id = *seal_id;
		departure_note(r, e);
	}
}

void step_remove(struct mirror *m, uint32_t leaving)
{
	struct mirror_facts facts;
	if (!planned_stop_prepare(m, leaving))
		return;
	mirror_gate_hold(m);
	if (!plan_still_removes(m, leaving,
				&facts)) /* the one that was to stay may have been lost meanwhile */
		return;

	/* V22: a majority that stores the smaller set is witness enough that no later engine has served. V14: other witnesses are
	 * asked before those that stay get this engine's metadata, and again in case their flush took long. V11: until now those that
	 * leave had what was not flushed, too. */
	const bool drops = majority_may_drop(m, leaving);
	const uint32_t witnesses = drops ? 0 : leaving;
	bool is_ready = witnesses_allow(m, witnesses);
	const uint32_t flushed = m->set->in_sync & replicas_open(m) & ~leaving;
	is_ready = is_ready && request_require_call(m, call_flush(), flushed) &&
		   marks_whole_store(m, flushed) && witnesses_allow(m, witnesses);
	if (!is_ready) {
		step_back_off(m);
		return;
	}
	if (!plan_still_removes(m, leaving, &facts) || drops != majority_may_drop(m, leaving))
		return; /* V14: one that answered meanwhile may have shown that those which stay are stale */
	const uint32_t staying = m->set->in_sync & replicas_open(m) & ~leaving,
		       complete = replicas_complete(m);
	assert(staying && (!complete || (complete & ~leaving))); /* V3, V9, V12 */

	/* V23. One that misses a revert is not in sync, so it cannot be reserved. V3: if those with every write were lost next, one
	 * that may lack some would count as the reserved replica's equal. So the plan removes that one as well. */
	const uint32_t reserved = view_is_reverting(&m->set->view) ? 0 : mirror_plan_needed(&facts, leaving);
	for_each_replica (r, m, reserved ? staying & ~complete & ~replicas_failed(m) : 0)
		if (replica_fail(r, OXE_DIFFERS,
				 "the replica's machine was down, and another fell silent before the resync"))
			return;

	struct view *next = swap_begin(m, !drops);
	struct uuid seal_id = {0};
	if (!drops && ends_deferred_seal(m, leaving))
		next->seals[--next->seal_count] = seal_id;
	else
		seal_id = seal_add(next, marks_departure_id(m));
	for_each_replica (r, m, leaving) {
		entry_leave(r, &facts, next, &seal_id);
		next->replicas[replica_index(r)].is_reserved |= (reserved & r->bit) != 0;
	}
	if (drops)
		majority_drop(m, next, leaving);
	else
		(void)swap_end(
			m, next, "replica_set.reduced",
			reserved ? "rebuilding without unreachable replicas; they stay in the in-sync set "
				   "while the minimum needs them"
				 : "removing failed, unreachable or stopping replicas from the in-sync set");
}

/* ---- tidying ---- */

void step_tidy(struct mirror *m)
{
	const struct view *view = &m->set->view;
	assert(!rebuild_deferring(m)); /* V8: a successor must find that seal */
	if (view->seal_count || view->must_wait || view->progress.restored_epoch) {
		struct view *next = swap_begin(m, false);
		next->seal_count = 0;
		memset(next->seals, 0, sizeof(next->seals));
		next->must_wait = false;
		(void)swap_end(m, next, "replica_set.sealed",
			       "all active replicas have sealed their current layer");
		return;
	}
	mirror_gate_hold(m); /* a new policy takes a new epoch, so that the replicas store it too */
	struct view *next = swap_begin(m, true);
	next->has_majority_rule = m->set->policy.has_majority_rule;
	(void)swap_end(m, next, "replica_set.rule",
		       next->has_majority_rule
			       ? "a majority of the in-sync replicas can go on without the metastore"
			       : "removing a replica from the in-sync set needs the metastore");
}

void step_let_go(struct mirror *m, uint32_t offline)
{
	mirror_gate_hold(m);
	assert(!(offline & m->set->active));
	struct view *next = swap_begin(m, true);
	for_each_replica (r, m, offline)
		view_replica_unknown(&next->replicas[replica_index(r)]);
	(void)swap_end(
		m, next, "replica_set.layers_released",
		"stopped keeping layers for an offline replica; it needs a full comparison if it returns");
}

/* ---- joining (V8) ---- */

void step_join(struct mirror_replica *r)
{
	struct mirror *m = r->m;
	struct membership *all = m->membership;
	mirror_gate_hold(m);
	if (m->requests->unfinished || !session_is_open(r) || r->marks->is_ahead || stalls_defer_join(m))
		return;
	all->joins_meanwhile = replicas_rebuilding(m) ? all->joins_meanwhile + 1 : 0;
	if (all->joins_meanwhile == JOINS_MEANWHILE_USUAL)
		LOG_WARN("replica.rebuilds_limited",
			 "a replica keeps leaving during the rebuild of another; if it leaves again, it "
			 "waits for the end of that",
			 F_VOLUME(m), F_POOL(r));

	/* Its old head may differ from the seal in what it missed, and in what it was writing. */
	struct view *next = swap_begin(m, true);
	struct view_replica *e = &next->replicas[replica_index(r)];
	const struct bookmark bookmark = e->bookmark; /* the replica's own goes back in time with it */
	if (replica_region_shift(r->session->state.size_bytes) != e->missed_shift || replica_went_back(r))
		view_replica_unknown(e);
	e->bookmark = bookmark;
	if (!uuid_is_nil(&e->seal_id))
		regions_or(&e->missed, &r->session->state.intents);
	e->role = VIEW_JOINING;
	e->join_id = seal_add(next, rt_random_uuid(m->rt));
	(void)swap_end(m, next, "replica_set.rebuilding",
		       "rebuild started: the replica now receives all writes");
}

static bool all_flush(struct mirror *m)
{
	return request_require_call(m, call_flush(), m->set->active);
}

void step_admit(struct mirror_replica *r)
{
	struct mirror *m = r->m;
	mirror_gate_hold(m);
	if (m->requests->unfinished || !session_is_open(r) || has_unsettled(m) || replica_may_lack(r))
		return;
	assert(r->rebuild->stage == REBUILD_COPIED); /* V8 */
	if (r->marks->mark < m->marks->floor) {	     /* V14: it would be taken for stale */
		replica_fail(r, OXE_NOSPC, "cannot store the replica's progress mark");
		return;
	}
	/* After this flush, whatever a deferred join layer holds is durable on the others, or hidden by something durable. */
	const uint64_t session = r->session->number;
	const bool drops_seal = r->rebuild->defers_seal;
	if (drops_seal && !(all_flush(m) && seal_may_wait(m) && session == r->session->number))
		return;
	/* V6: its list goes when its head is attached, so no other replica may lose an entry from now on. */
	if (m->changes->has_lists &&
	    !(all_flush(m) && !m->changes->must_gather && session == r->session->number))
		return;
	if (m->changes->has_lists)
		layers_disagree(m, false);
	if (!rebuild_attach(r))
		return;
	/* No other replica has this layer, and the next rebuild would have to compare the whole volume. After an error it is merged
	 * later. */
	if (drops_seal && call_is_lost(session_call(r, call_layer_delete(&m->set->view.seals[0]))))
		return;
	struct view *next = swap_begin(m, true);
	next->replicas[replica_index(r)] = (struct view_replica){.pool_id = r->pool_id, .role = VIEW_MEMBER};
	if (drops_seal)
		next->seals[--next->seal_count] = (struct uuid){0};
	(void)swap_end(m, next, "replica_set.admitted", "rebuild finished: the replica is in sync");
}
