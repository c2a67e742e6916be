/* mirror_verdict.c: see mirror_verdict.h. */
#include "data/replication/plan/mirror_verdict.h"

#define BEHIND_FACTOR 4u

const char *mirror_trouble_name(enum mirror_trouble trouble)
{
	static const char *const names[] = {[MIRROR_TROUBLE_NONE] = "",
					    [MIRROR_TROUBLE_SLOW] = "slow",
					    [MIRROR_TROUBLE_HUNG] = "hung",
					    [MIRROR_TROUBLE_FLAPPING] = "flapping"};
	return names[trouble];
}

static bool is_within(uint64_t at_ns, uint64_t span_ns, uint64_t now_ns)
{
	return at_ns && now_ns - at_ns < span_ns;
}

/* A replica that answers with an error of its own has been reached. */
static bool may_be_unreachable(const struct replica_evidence *e)
{
	if (e->role != VIEW_MEMBER || !e->is_remote || e->has_failed || e->session == MIRROR_STALE)
		return false;
	return e->session == MIRROR_OPEN || !e->last_err || e->last_err == OXE_CLOSED ||
	       e->last_err == OXE_INDOUBT || e->last_err == OXE_NOTREADY || e->last_err == OXE_TIMEOUT;
}

static enum mirror_trouble trouble_of(const struct replica_evidence *e, const struct replica_times *t,
				      uint64_t now_ns)
{
	if (is_within(e->lost_ns[1], t->flap_ns, now_ns))
		return MIRROR_TROUBLE_FLAPPING;
	if (e->session != MIRROR_OPEN)
		return e->is_local && e->call_age_ns >= t->hung_ns ? MIRROR_TROUBLE_HUNG
								   : MIRROR_TROUBLE_NONE;
	if (e->call_age_ns >= t->hung_ns && now_ns - e->answered_ns >= t->hung_ns)
		return MIRROR_TROUBLE_HUNG;
	if (is_within(e->lost_ns[0], t->stall_ns, now_ns))
		return MIRROR_TROUBLE_FLAPPING;
	return e->call_age_ns >= REPLICA_BEHIND_NS ? MIRROR_TROUBLE_SLOW : MIRROR_TROUBLE_NONE;
}

/* When the grace of a replica without a session began, or would if it began now. */
static uint64_t grace_began_ns(const struct replica_evidence *e, const struct replica_times *t,
			       bool is_spared, uint64_t now_ns)
{
	/* Replicas that were all away come back one after the other. */
	uint64_t since_ns = u64_max(e->silent_since_ns, e->first_answer_ns);
	/* When all nodes start at once, thousands are opened. But it may be this one that never answers. */
	if (e->is_opening)
		since_ns = u64_max(since_ns, u64_min(e->node_heard_ns, since_ns + t->busy_node_ns));
	if (is_spared)
		since_ns = now_ns;
	/* The grace is for a daemon that restarts, which closes its connections. A replica that has let a request wait until its session timed out has
	 * had most of that time already. */
	if (e->request_since_ns && e->role != VIEW_ABSENT &&
	    e->silent_since_ns > e->request_since_ns + t->timeout_ns / 2)
		since_ns -= u64_min(since_ns, t->grace_ns / 2);
	return since_ns;
}

struct replica_verdict replica_verdict(const struct replica_evidence *e, const struct replica_times *t,
				       uint64_t now_ns)
{
	const bool is_open = e->session == MIRROR_OPEN, has_fallback = e->fallback_age_ns != UINT64_MAX;
	struct replica_verdict v = {.trouble = trouble_of(e, t, now_ns),
				    .is_planned = e->testimony.is_stopping,
				    .is_refused = e->is_refused};
	assert(!(e->is_local && e->is_remote) && e->silent_since_ns <= now_ns);

	/* A removal during a hand-over could leave the next primary with no in-sync replica that it reaches. */
	v.is_spared = e->testimony.is_vouched_for && may_be_unreachable(e) &&
		      (e->is_handing_over || e->wait_ns < e->spare_wait_ns ||
		       is_within(e->admitted_ns, e->admission_spare_ns, now_ns) || (!is_open && e->is_idle));
	const bool is_late =
		is_open ? e->wait_ns >= t->late_ns && (uint8_t)e->behind
			: e->session == MIRROR_LOST || now_ns >= e->silent_since_ns + t->unopened_ns;
	v.needs_referee = is_late && may_be_unreachable(e);

	/* Removing one that was never opened would mean waiting out the read lease (V5), which takes longer than its grace. */
	if (e->testimony.is_stopping && e->session != MIRROR_NEVER &&
	    (!is_open || e->role == VIEW_ABSENT || now_ns >= e->stop_retry_ns))
		v.kind = VERDICT_STOPPING;
	else if (e->stalled_until_ns && !v.is_spared)
		v.kind = VERDICT_STALLED;
	else if (!v.is_spared && (e->is_refused ? e->session == MIRROR_LOST || e->testimony.is_dead
						: e->session == MIRROR_NEVER && e->testimony.has_given_up))
		v.kind = VERDICT_DEAD;
	else
		v.kind = !is_open || is_late ? VERDICT_SUSPECT : VERDICT_WORKING;
	v.is_confirmed = v.kind == VERDICT_DEAD && (e->testimony.is_dead || e->testimony.has_given_up);

	const uint64_t began_ns = grace_began_ns(e, t, v.is_spared, now_ns);
	const bool has_no_grace = v.kind == VERDICT_STOPPING || v.kind == VERDICT_STALLED;
	v.until_ns = is_open ? UINT64_MAX : has_no_grace ? 0 : began_ns + t->grace_ns;
	if (e->is_shut_down && (!e->stalled_until_ns || v.is_spared))
		v.dormant_until_ns = began_ns + t->dormant_ns;

	/* A node that is down would have failed the first open by now. */
	const bool is_unanswered = e->session == MIRROR_NEVER && !e->last_err;
	v.blocks = e->own_wait_ns >= t->stall_ns &&
		   (v.trouble || (is_unanswered && e->call_age_ns >= t->stall_ns + t->late_ns));
	v.is_queued = (is_unanswered || (e->session == MIRROR_NEVER && e->last_err == OXE_NOTREADY)) &&
		      is_within(e->node_heard_ns, t->grace_ns, now_ns);
	/* An open whose connection breaks ends within stall_ns. */
	v.open_waits_for_disk =
		!is_open && e->call_age_ns &&
		(e->call_age_ns >= t->stall_ns - t->stall_ns / 8 || now_ns - e->heard_ns < t->stall_ns);
	/* Pings are few and small, so many in a row get through a lossy network. */
	v.has_late_pings =
		now_ns - e->heard_ns > t->ping_late_ns || is_within(e->late_ping_ns, t->flap_ns, now_ns);

	/* If neither it nor the metastore answers, this node may be cut off, and should reconnect as soon as that ends. */
	const bool may_be_reachable =
		!e->stalled_for && e->metastore_since_ns && now_ns >= e->metastore_since_ns + t->metastore_ns;
	v.stall_ends =
		e->stalled_until_ns && (!has_fallback || may_be_reachable || now_ns >= e->stalled_until_ns);
	v.is_behind = view_role_is_in(e->role) && has_fallback && (!e->stalled_until_ns || v.stall_ends) &&
		      e->session != MIRROR_STALE &&
		      (!is_open || e->call_age_ns > BEHIND_FACTOR * e->fallback_age_ns + REPLICA_BEHIND_NS);
	const uint64_t wait_ns = e->call_age_ns >= t->background_ns ? e->call_age_ns : e->own_wait_ns;
	if (v.is_behind && wait_ns >= t->stall_ns && !v.is_spared) {
		const uint64_t samples = u64_min(wait_ns * REPLICA_SAMPLES / t->stall_ns, 32);
		v.overdue_samples =
			(uint32_t)__builtin_popcountll((e->behind << 1 | 1) & ((1ull << samples) - 1));
	}
	assert(has_fallback || !v.overdue_samples); /* V12 */
	return v;
}
