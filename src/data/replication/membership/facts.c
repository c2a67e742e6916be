/* facts.c: what the plan is told, and the minimum of in-sync replicas (V23). */
#include "data/replication/membership/private.h"

/* A rebuilding replica would slow the resync down, and cannot be in sync before its end anyway. V19: it may also take all of three
 * replicas to decide a block. A rebuild begins with a seal, and one whose pool is too full for that would leave. */
static bool rebuilds_may_begin(const struct mirror *m)
{
	const bool is_urgent = m->set->is_below_minimum;
	const bool resync_goes_first = has_unsettled(m) && (!is_urgent || copies_size(m->set->in_sync) >= 3);
	const bool has_layers_left =
		!replicas_rebuilding(m) ||
		m->membership->joins_meanwhile < (is_urgent ? JOINS_MEANWHILE_MAX : JOINS_MEANWHILE_USUAL);
	return has_layers_left && !resync_goes_first && !seal_may_wait(m);
}

static struct mirror_copy_facts replica_facts(const struct mirror_replica *r)
{
	const struct mirror *m = r->m;
	const struct mirror_options *o = &m->options;
	const struct replica_state *state = &r->session->state;
	const struct view_replica *e = replica_entry(r);
	const bool exists = session_is_open(r) && state->exists;
	const bool is_replacement = e->role == VIEW_ABSENT && exists && !r->history->is_damaged &&
				    !r->marks->is_ahead && !e->is_reserved;
	const bool is_shut_down = is_replacement && replica_is_stopping(r) && o->is_shut_down &&
				  o->is_shut_down(o->ctx, &r->pool_id);
	const bool is_unheard = e->role == VIEW_ABSENT && !m->gate->has_served &&
				r->session->stage == MIRROR_NEVER && !r->session->last_err && o->is_online &&
				o->is_online(o->ctx, &r->pool_id);
	return (struct mirror_copy_facts){
		.session = r->session->stage,
		.verdict = stall_verdict(r),
		.failed = r->trust->failed != 0,
		.may_lack = replica_is_incomplete(r),
		.is_empty = replica_is_empty(r),
		.is_partial = e->role == VIEW_JOINING ? state->fill_begun && !state->is_joining
						      : state->is_joining || state->fill_begun,
		.has_chain = r->rebuild && r->rebuild->stage == REBUILD_COPIED && !has_unsettled(m) &&
			     !replica_may_lack(r),
		.hides_view = exists && !state->keepsake_is_known,
		.is_replacement = is_replacement,
		.may_join =
			is_replacement && !is_shut_down && !rebuild_has_chores(r) && rebuilds_may_begin(m),
		.must_let_go = r->history->must_let_go && entry_keeps_layers(e),
		.first_answer_ns = is_unheard ? r->session->silent_since_ns + PROBE_NS : 0,
		.join_not_before_ns = rebuild_not_before_ns(r)};
}

void membership_facts(const struct mirror *m, struct mirror_facts *f)
{
	const struct set *s = m->set;
	*f = (struct mirror_facts){.now_ns = mirror_now_ns(m),
				   .look_ns = m->times.grace_ns,
				   .engine_id = m->options.engine_id,
				   .was_fenced = m->gate->is_fenced,
				   .view_is_known = s->stage == SET_KNOWN && !m->membership->recorded,
				   .min_in_sync = s->policy.min_in_sync,
				   .view = &s->view,
				   .seals_done = m->layers->seals_are_done &&
						 (!rebuild_deferring(m) || seal_may_wait(m)),
				   .defers_seal = seal_may_wait(m),
				   .serves = m->gate->is_open,
				   .wait_until_ns = lease_wait_until_ns(m),
				   .has_unfinished = m->requests->unfinished > 0,
				   .is_idle = mirror_is_idle(m),
				   .has_client = !list_empty(&m->gate->waits),
				   .was_used = stalls_were_used(m),
				   .has_order = gate_order_first(m) && !has_unsettled(m)};
	if (!s->is_claimed)
		return;
	const struct order *salvage = salvage_order(m), *o;
	for_each_replica (r, m, s->all) {
		f->copies[replica_index(r)] = replica_facts(r);
		f->salvage |= salvage && uuid_equal(&r->pool_id, salvage->id) ? r->bit : 0;
	}
	f->has_salvage = salvage != NULL;
	f->is_doubted = sessions_are_doubted(m);
	list_for_each (o, &m->gate->orders, link)
		f->has_placement_order |= (o->kind == ORDER_ADD && !f->is_doubted) || o->kind == ORDER_REMOVE;
	f->power_wait_until_ns = trust_power_wait_until_ns(m);
	f->is_recording = set_is_recording(m);
	f->unheard = majority_unheard(m);
	f->dropped = set_inherited_drops(m);
	f->voters = majority_voters(m);
	f->has_new_policy = s->view.has_majority_rule != s->policy.has_majority_rule ||
			    (s->has_reserved && copies_size(s->in_sync) >= f->min_in_sync);
}

/* ---- the minimum ---- */

void mirror_policy_set(struct mirror *m, struct mirror_policy policy)
{
	RT_CLAIM(m->rt);
	const bool was_below_minimum = m->set->is_below_minimum;
	set_policy_change(m, policy);
	if (was_below_minimum && !m->set->is_below_minimum)
		gate_waits_restart(m);
	mirror_kick(m);
}

bool minimum_is_lacking(const struct mirror *m)
{
	uint32_t answering = 0;
	for_each_replica (r, m, m->set->in_sync)
		answering += session_is_open(r) ||
			     mirror_now_ns(m) < r->session->silent_since_ns + m->times.grace_ns;
	return m->set->is_below_minimum ||
	       (m->set->policy.min_in_sync > 1 && answering < m->set->policy.min_in_sync);
}

uint64_t minimum_review(struct mirror *m)
{
	struct membership *all = m->membership;
	if (!m->set->is_claimed || mirror_over(m))
		return UINT64_MAX;
	if (all->was_lacking != minimum_is_lacking(m)) {
		all->was_lacking = !all->was_lacking;
		if (all->was_lacking)
			LOG_WARN("volume.below_minimum", "writes wait, because too few replicas are in sync",
				 F_VOLUME(m), F_U64("min_in_sync", m->set->policy.min_in_sync));
		mirror_status_changed(m);
	}

	/* Only a new engine takes a reserved replica back. That disconnects the clients, so a short rebuild may finish first, and any
	 * rebuild if the replica had stalled. */
	const uint64_t now_ns = mirror_now_ns(m);
	const bool rebuilds = replicas_rebuilding(m) && replicas_complete(m);
	bool is_back = false;
	for_each_replica (r, m, m->set->all)
		if (replica_entry(r)->is_reserved)
			is_back |= rebuilds ? session_is_open(r) && !r->stall->trouble
					    : session_is_open(r) || r->session->last_err == OXE_NOENT;
	all->returned_ns = is_back ? u64_or(all->returned_ns, now_ns) : 0;
	if (is_back && now_ns >= all->returned_ns + m->times.reserved_ns) {
		LOG_WARN("engine.restarting",
			 "restarting the volume, to use an in-sync replica that has returned", F_VOLUME(m));
		gate_fence(m, NULL);
	}
	return m->set->has_reserved ? now_ns + m->times.grace_ns : UINT64_MAX;
}
