/* stall.c: see stall.h. */
#include "data/replication/stall/stall.h"

#define BEHIND_SAMPLES 8u /* of the last 32 at most */
#define FREE_FLAPS     3u /* departures that are not yet flapping */

struct stalls_private {
	struct stalls pub;
	bool has_new_stall;	  /* since the present step was planned */
	uint32_t cut_off_samples; /* a bit for each, the latest lowest */
	uint32_t spared;	  /* at the last sample */
	uint64_t
		join_deferred_ns; /* when a rebuild first gave way to a request since a role last changed; 0: none did */
	uint64_t wake_ups; /* gate->wake_ups, when a replica was last announced */
	uint32_t retries;  /* of steps, since set->installs had this value: */
	uint64_t installs;
};

struct replica_stall_private {
	struct replica_stall pub;
	uint32_t behind; /* a bit for each sample, the latest lowest */
	uint32_t stalls,
		departures; /* how often it left, with trouble and without, since it was last in sync for long */
	uint64_t admitted_ns;
};

static struct stalls_private *stalls_of(const struct mirror *m)
{
	return (struct stalls_private *)m->stalls;
}

static struct replica_stall_private *stall_of(const struct mirror_replica *r)
{
	return (struct replica_stall_private *)r->stall;
}

/* ---- the evidence ---- */

bool mirror_is_idle(const struct mirror *m)
{
	return !gate_is_awaited(m) && !has_unsettled(m) && !m->scrubs->is_wanted;
}

/* Of the quickest fallback's oldest call. UINT64_MAX: there is none, or the plan would wait for this replica however long it
 * is silent (V14, V22, V23). */
static uint64_t fallback_age_ns(const struct mirror_replica *r)
{
	const struct mirror *m = r->m;
	/* Any other that answers is in sync, or can be rebuilt. */
	const bool is_needed =
		replica_is_in_sync(r) &&
		(majority_unheard(m) || copies_size(replicas_open(m) & ~r->bit) < m->set->policy.min_in_sync);
	const uint32_t fallbacks = is_needed || m->set->view.progress.restored_epoch
					   ? 0
					   : replicas_complete(m) & ~replicas_failed(m);
	uint64_t age_ns = UINT64_MAX;
	for_each_replica (other, m, fallbacks & ~r->bit)
		age_ns = u64_min(age_ns, session_call_age_ns(other));
	return age_ns;
}

struct replica_verdict stall_verdict(const struct mirror_replica *r)
{
	const struct mirror *m = r->m;
	struct replica_evidence e;
	session_evidence(r, &e);
	e.has_failed = r->trust->failed != 0;
	e.fallback_age_ns = fallback_age_ns(r);
	e.behind = stall_of(r)->behind;
	e.admitted_ns = stall_of(r)->admitted_ns;
	e.stalled_until_ns = r->stall->until_ns;
	e.stalled_for = r->stall->trouble;
	e.stop_retry_ns = m->stalls->stop_retry_ns;
	if (majority_may_drop(m, 0) && !list_empty(&m->gate->waits))
		e.request_since_ns = list_first(&m->gate->waits, struct client_wait, link)->since_ns;
	e.metastore_since_ns = m->set->metastore_wait_since_ns;
	e.is_idle = !(replicas_open(m) & ~m->set->in_sync) && mirror_is_idle(m);
	e.is_handing_over = m->gate->is_handing_over;
	return replica_verdict(&e, &m->times, mirror_now_ns(m));
}

void mirror_testify(struct mirror *m, const struct mirror_testimony *testimony)
{
	RT_CLAIM(m->rt);
	if (!sessions_testify(m, testimony))
		return;
	stalls_of(m)->wake_ups = m->gate->wake_ups;
	stalls_of(m)->pub.stop_retry_ns = 0;
}

bool stalls_were_used(const struct mirror *m)
{
	return stalls_of(m)->wake_ups != m->gate->wake_ups;
}

void stalls_stop_put_off(struct mirror *m)
{
	stalls_of(m)->pub.stop_retry_ns = mirror_now_ns(m) + m->times.grace_ns;
}

/* ---- sampling ---- */

static void stall_declare(struct mirror_replica *r)
{
	struct mirror *m = r->m;
	struct replica_stall *s = &stall_of(r)->pub;
	s->trouble = stall_verdict(r).trouble;
	s->until_ns = mirror_now_ns(m) + m->times.stall_ns;
	stalls_of(m)->has_new_stall = true;
	if (s->trouble)
		LOG_WARN("replica.stalled", "a replica holds up requests that the others have completed",
			 F_VOLUME(m), F_POOL(r), F_STR("trouble", mirror_trouble_name(s->trouble)),
			 F_U64("waited_ms",
			       u64_max(sessions_waited_ns(m), session_call_age_ns(r)) / NS_PER_MS));
	session_abort(r);
	mirror_kick(m);
}

static void stalls_sample(struct mirror *m)
{
	uint32_t behind[VIEW_REPLICAS_MAX] = {0}, worst = 0;
	for_each_replica (r, m, m->set->all) {
		const struct replica_verdict v = stall_verdict(r);
		if (v.stall_ends) {
			stall_of(r)->pub = (struct replica_stall){0};
			mirror_kick(m);
		}
		stall_of(r)->behind = stall_of(r)->behind << 1 | v.is_behind;
		behind[replica_index(r)] = v.overdue_samples;
		worst = (uint32_t)u64_max(worst, v.overdue_samples);
	}
	/* The request may wait for the worst alone, so the others get a new count. */
	for_each_replica (r, m, worst >= BEHIND_SAMPLES ? m->set->all : 0) {
		if (behind[replica_index(r)] + 2 >= worst && fallback_age_ns(r) != UINT64_MAX) /* V12 */
			stall_declare(r);
		stall_of(r)->behind = 0;
	}
}

/* Might another node do better? Then `candidates` are the remote in-sync replicas on such nodes. One that is connected and
 * hangs may have lost only its large packets. But if the local one hangs too, all disks are busy.
 *
 * Without a local replica, a fault of this node's own network looks like one replica failing after another, each with a
 * fallback that has not been tried yet. So the others count as working only for as long as the removal of one takes. Late
 * pings tell a lossy network from busy disks. */
static bool is_cut_off(const struct mirror *m, uint64_t wait_ns, uint32_t *candidates)
{
	uint32_t working = 0, disconnected = 0, hung = 0;
	bool has_local = false, local_hangs = false, pings_are_late = false;
	if (m->set->view.progress.restored_epoch || m->set->metastore_wait_since_ns)
		return false; /* it needs every replica, or the metastore */
	for_each_replica (r, m, m->set->in_sync) {
		if (r->session->stage == MIRROR_STALE)
			continue;
		struct replica_evidence e;
		session_evidence(r, &e);
		const struct replica_verdict v = stall_verdict(r);
		const bool is_connected = session_is_open(r) && v.trouble != MIRROR_TROUBLE_FLAPPING,
			   hangs = v.trouble == MIRROR_TROUBLE_HUNG;
		has_local |=
			e.is_local && !replica_is_incomplete(r); /* else every request needs the network */
		local_hangs |= e.is_local && hangs;
		pings_are_late |= is_connected && v.has_late_pings;
		if (v.is_queued || (is_connected && !hangs && !replica_is_incomplete(r)))
			working |= r->bit;
		else if (!e.is_local && (hangs || v.open_waits_for_disk))
			hung |= r->bit;
		else if (!e.is_local && !is_connected)
			disconnected |= r->bit;
	}
	/* V22, V23: too few work from here, and the others would be enough. */
	const uint64_t needed = u64_max(m->set->policy.min_in_sync,
					majority_unheard(m) ? (copies_size(m->set->in_sync) + 1) / 2 : 1);
	if (copies_size(working) < needed && copies_size(disconnected) >= needed)
		working = 0;
	/* Or they would be together with those that work, whose nodes may reach them. The hung disk keeps the volume from coming
	 * back. */
	if (local_hangs && working && copies_size(working) < needed &&
	    copies_size(working | disconnected) >= needed) {
		*candidates = working;
		return true;
	}
	if (has_local) {
		*candidates = working ? 0 : disconnected;
		return !working;
	}
	*candidates = !working ? disconnected | hung : wait_ns >= m->times.removal_ns ? working : 0;
	return disconnected || hung || pings_are_late;
}

/* The engine's owner hears of it at every sample, because it may have to wait before it acts. */
static void cut_off_sample(struct mirror *m)
{
	struct stalls_private *all = stalls_of(m);
	const uint64_t wait_ns = sessions_waited_ns(m);
	uint32_t candidates = 0;
	all->cut_off_samples = wait_ns ? all->cut_off_samples << 1 | is_cut_off(m, wait_ns, &candidates) : 0;
	const bool has_lasted =
		copies_size(all->cut_off_samples & ((1u << REPLICA_SAMPLES) - 1)) >= BEHIND_SAMPLES;
	all->pub.cut_off_from = wait_ns >= m->times.stall_ns && has_lasted ? candidates : 0;
	if (all->pub.cut_off_from)
		mirror_status_changed(m);
}

static void suspects_sample(struct mirror *m)
{
	struct stalls_private *all = stalls_of(m);
	uint32_t suspects = 0, spared = 0;
	for_each_replica (r, m, m->set->all) {
		const struct replica_verdict v = stall_verdict(r);
		suspects |= v.needs_referee ? r->bit : 0;
		spared |= v.is_spared ? r->bit : 0;
	}
	if (all->spared & ~spared)
		mirror_kick(m);
	all->spared = spared;
	/* A hand-over depends on how long a request has waited. */
	const bool is_news = suspects != all->pub.suspects || (spared && sessions_waited_ns(m));
	all->pub.suspects = suspects;
	if (is_news)
		mirror_status_changed(m);
}

static void sample(struct rt_timer *timer)
{
	struct mirror *m = container_of(timer, struct mirror, sample_timer);
	bool is_busy = !list_empty(&m->gate->waits) || (m->gate->connect_since_ns && !mirror_over(m));
	if (m->set->is_claimed && !mirror_over(m)) {
		stalls_sample(m);
		cut_off_sample(m);
		suspects_sample(m);
	}
	for_each_replica (r, m, m->set->all) {
		/* The plan waits for none of these, but a hung call would keep its fiber, and the engine could not close. */
		const bool is_unwanted =
			mirror_over(m) || (!replica_is_active(r) && (r->rebuild || r->session->reads));
		if (is_unwanted && session_call_age_ns(r) >= m->times.stall_ns)
			session_abort(r);
		is_busy |= session_call_age_ns(r) || r->stall->until_ns;
	}
	if (is_busy)
		mirror_watch(m);
}

void stalls_init(struct mirror *m)
{
	m->stalls = part_new(&m->parts, sizeof(struct stalls_private));
	timer_init(&m->sample_timer, sample);
}

void stall_replica_init(struct mirror_replica *r)
{
	r->stall = part_new(&r->parts, sizeof(struct replica_stall_private));
}

/* ---- backing off ---- */

static void stall_left(struct mirror_replica *r, bool is_planned)
{
	struct mirror *m = r->m;
	struct replica_stall_private *s = stall_of(r);
	const struct replica_times *t = &m->times;
	uint64_t pause_ns = 0;
	if (s->admitted_ns && mirror_now_ns(m) - s->admitted_ns >= t->probation_ns)
		s->stalls = s->departures = 0;
	s->admitted_ns = 0;
	s->pub = (struct replica_stall){.trouble = s->pub.until_ns ? s->pub.trouble : MIRROR_TROUBLE_NONE};
	/* Each try of a replica that stalls costs clients stall_ns. The first follows soon, since it may have been a hiccup. But
	 * an operation of several requests, which has just waited for this replica, gets time to end. */
	if (s->pub.trouble) {
		pause_ns = s->stalls++ ? rt_backoff_ns(m->rt, t->rejoin_ns, t->rejoin_max_ns, s->stalls - 2)
				       : t->late_ns;
	} else if (r->session->stage == MIRROR_LOST && !is_planned && ++s->departures > FREE_FLAPS) {
		pause_ns = rt_backoff_ns(m->rt, t->grace_ns, t->reconnect_max_ns,
					 s->departures - FREE_FLAPS - 1);
		s->pub.trouble = MIRROR_TROUBLE_FLAPPING;
	}
	if (pause_ns)
		rebuild_delay(r, mirror_now_ns(m) + pause_ns);
}

void stall_role_changed(struct mirror_replica *r, bool is_planned)
{
	struct replica_stall_private *s = stall_of(r);
	stalls_of(r->m)->join_deferred_ns = 0;
	if (!replica_is_active(r))
		stall_left(r, is_planned);
	/* Trouble while the admission waited for the metastore may be this node's fault, and only an in-sync replica can be
	 * spared. So it is judged again. */
	if (replica_is_in_sync(r))
		*s = (struct replica_stall_private){
			.stalls = s->stalls, .departures = s->departures, .admitted_ns = mirror_now_ns(r->m)};
}

/* A request that has waited long has no time left for another replica that stalls. But where all requests are slow, a
 * rebuild must still begin. */
uint64_t stalls_defer_join(struct mirror *m)
{
	struct stalls_private *all = stalls_of(m);
	const uint64_t now_ns = mirror_now_ns(m);
	if (sessions_waited_ns(m) < m->times.hung_ns)
		return 0;
	all->join_deferred_ns = u64_or(all->join_deferred_ns, now_ns);
	return now_ns - all->join_deferred_ns < m->times.stall_ns ? now_ns + m->times.sample_ns : 0;
}

void stalls_planned(struct mirror *m)
{
	stalls_of(m)->has_new_stall = false;
}

void step_back_off(struct mirror *m)
{
	struct stalls_private *all = stalls_of(m);
	if (all->installs != m->set->installs)
		all->retries = 0;
	all->installs = m->set->installs;
	if (!all->has_new_stall) /* else an overdue request waits for that replica's removal */
		mirror_back_off(m, all->retries++);
}

void stall_status(const struct mirror_replica *r, struct mirror_copy_status *out)
{
	const uint64_t now_ns = mirror_now_ns(r->m);
	out->call_age_ns = session_delay_ns(r);
	if (!replica_is_active(r) || r->stall->until_ns) {
		out->trouble = r->stall->trouble;
		out->rejoin_in_ns = u64_max(r->history->not_before_ns, now_ns) - now_ns;
		return;
	}
	const struct replica_verdict v = stall_verdict(r);
	if (v.blocks && r->session->stage != MIRROR_STALE) { /* that one has answered */
		out->trouble = v.trouble ?: MIRROR_TROUBLE_HUNG;
		out->blocked_ns = session_waited_ns(r);
	}
	session_speed_status(r, out);
}
