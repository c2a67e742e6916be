/*
 * mirror_stall.c: samples the replicas' verdicts (mirror_verdict.h) while anything is in flight, and acts on them (Progress, V12).
 *
 * A replica is *stalled* once it was behind in enough of the samples that an overdue request has waited through. Its calls are aborted, and it is not
 * opened again for the moment. It then leaves the view like an unreachable one: the fallback is flushed first (V11), and nothing is acknowledged before
 * the swap (V2).
 *
 * If a request has waited that long and no in-sync replica works, the engine is *cut off*, and another node may serve the volume better.
 */
#include "base/log.h"
#include "data/mirror/mirror_impl.h"

#define BEHIND_TICKS 8u /* of the last 32 samples at most */
#define FREE_FLAPS   3u /* departures that are not yet flapping */

#define SLOW_FACTOR    5u
#define SLOW_MIN_NS    (50 * NS_PER_MS)
#define SLOW_VOTES     8u /* so many more slow requests than others make it slow, and the reverse ends that */
#define SLOW_FORGET_NS (60 * NS_PER_S)

/* ---- sampling ---- */

static void stall_declare(struct copy *c)
{
	struct mirror *m = c->m;
	assert(mirror_copy_fallback_age_ns(c) != UINT64_MAX); /* V12 */
	c->stall.trouble = mirror_copy_verdict(c).trouble;
	c->stall.until_ns = rt_now_ns(m->rt) + m->times.stall_ns;
	m->has_new_stall = true;
	if (c->stall.trouble)
		LOG_WARN("copy.stalled", "a replica holds up requests that the others have completed",
			 F_UUID("volume", &m->options.volume_id), F_UUID("pool", &c->pool_id),
			 F_STR("trouble", mirror_trouble_name(c->stall.trouble)),
			 F_U64("waited_ms",
			       u64_max(mirror_waited_ns(m), mirror_copy_call_age_ns(c)) / NS_PER_MS));
	(void)mirror_copy_judge(c, c->session_number, OXE_TIMEOUT);
	if (c->calls)
		mirror_calls_abort(c->calls);
	mirror_kick(m);
}

/* Samples are counted, not timed, so a process that was stopped for a while blames nobody when it continues. */
static void judge(struct mirror *m)
{
	uint32_t behind[VIEW_REPLICAS_MAX] = {0}, worst = 0;
	for (uint32_t i = 0; i < m->view.replica_count; i++) {
		struct copy *c = m->copies[i];
		const struct replica_verdict v = mirror_copy_verdict(c);
		if (v.stall_ends) {
			c->stall.until_ns = 0;
			c->stall.trouble = MIRROR_TROUBLE_NONE;
			mirror_kick(m);
		}
		c->stall.behind = c->stall.behind << 1 | v.is_behind;
		behind[i] = v.overdue_samples;
		worst = (uint32_t)u64_max(worst, behind[i]);
	}
	if (worst < BEHIND_TICKS)
		return;
	/* The request may wait for the worst alone: the others get a new count. */
	for (uint32_t i = 0; i < m->view.replica_count; i++) {
		struct copy *c = m->copies[i];
		if (behind[i] + 2 >= worst && mirror_copy_fallback_age_ns(c) != UINT64_MAX)
			stall_declare(c);
		c->stall.behind = 0;
	}
}

/* Might another node do better? Then `candidates` are the remote members on such nodes. One that is connected and hangs may have lost only its large
 * packets. But if the local one hangs too, all disks are busy.
 *
 * Without a local member, a fault of this node's own network looks like one replica failing after another, each with a fallback that has not been tried
 * yet. So the others count as working only for as long as the removal of one takes. Late pings tell a lossy network from busy disks. */
static bool is_cut_off(const struct mirror *m, uint64_t wait_ns, uint32_t *candidates)
{
	uint32_t working = 0, disconnected = 0, hung = 0;
	bool has_local = false, local_hangs = false, pings_are_late = false;
	if (m->view.progress.restored_epoch || m->asking_since_ns)
		return false; /* it needs every member, or the metastore */
	for (uint32_t i = 0; i < m->view.replica_count; i++) {
		const struct copy *c = m->copies[i];
		if (m->view.replicas[i].role != VIEW_MEMBER || c->session == MIRROR_STALE)
			continue;
		const struct replica_verdict v = mirror_copy_verdict(c);
		const enum mirror_trouble trouble = v.trouble;
		bool is_connected = c->session == MIRROR_OPEN && trouble != MIRROR_TROUBLE_FLAPPING;
		bool is_local = c->calls && c->calls->real->is_local;
		has_local |=
			is_local && !mirror_copy_is_incomplete(c); /* else every request needs the network */
		local_hangs |= is_local && trouble == MIRROR_TROUBLE_HUNG;
		pings_are_late |= is_connected && v.has_late_pings;
		if (v.is_queued ||
		    (is_connected && trouble != MIRROR_TROUBLE_HUNG && !mirror_copy_is_incomplete(c)))
			working |= 1u << i;
		else if (!is_local && (trouble == MIRROR_TROUBLE_HUNG || v.open_waits_for_disk))
			hung |= 1u << i;
		else if (!is_local && !is_connected)
			disconnected |= 1u << i;
	}
	/* V22, V23: too few work from here, and the others would be enough. */
	const uint32_t needed = (uint32_t)u64_max(
		m->options.policy.min_in_sync,
		mirror_majority_unheard(m) ? (view_count(&m->view, VIEW_MEMBER) + 1) / 2 : 1);
	if (copies_size(working) < needed && copies_size(disconnected) >= needed)
		working = 0;
	/* Or they would be together with those that work, whose nodes may reach them. The hung disk keeps the volume from coming back. */
	if (local_hangs && working && copies_size(working) < needed &&
	    copies_size(working | disconnected) >= needed) {
		*candidates = working;
		return true;
	}
	if (has_local) {
		*candidates = working ? 0 : disconnected;
		return !working;
	}
	if (!working)
		*candidates = disconnected | hung;
	else if (wait_ns >= m->times.removal_ns)
		*candidates = working;
	return disconnected || hung || pings_are_late;
}

/* Whoever keeps the volume hears of it at every sample, because it may have to wait before it acts. */
static void cut_off_sample(struct mirror *m)
{
	uint64_t wait_ns = mirror_waited_ns(m);
	uint32_t candidates = 0;
	m->cut_off_samples = wait_ns ? m->cut_off_samples << 1 | is_cut_off(m, wait_ns, &candidates) : 0;
	uint32_t count = (uint32_t)__builtin_popcount(m->cut_off_samples & ((1u << REPLICA_SAMPLES) - 1));
	m->cut_off_from = wait_ns >= m->times.stall_ns && count >= BEHIND_TICKS ? candidates : 0;
	if (m->cut_off_from)
		mirror_status_changed(m);
}

/* An engine cannot tell a dead replica from a fault of its own network. So its status names the suspects before their grace is over, and whoever keeps
 * the volume asks other nodes. The engine never waits for that testimony: without it, a suspect is removed on time. */
static void suspects_sample(struct mirror *m)
{
	uint32_t suspects = 0, spared = 0;
	for (uint32_t i = 0; i < m->view.replica_count; i++) {
		const struct replica_verdict v = mirror_copy_verdict(m->copies[i]);
		suspects |= (uint32_t)v.needs_referee << i;
		spared |= (uint32_t)v.is_spared << i;
	}
	if (m->were_spared & ~spared)
		mirror_kick(m);
	m->were_spared = spared;
	/* A hand-over depends on how long a request has waited. */
	bool is_news = suspects != m->suspects || (spared && mirror_waited_ns(m));
	m->suspects = suspects;
	if (is_news)
		mirror_status_changed(m);
}

static void tick(struct rt_timer *timer)
{
	struct mirror *m = container_of(timer, struct mirror, stall_timer);
	bool is_busy = !list_empty(&m->waits) || (m->wanted_since_ns && !mirror_over(m));
	if (m->claimed && !mirror_over(m)) {
		judge(m);
		cut_off_sample(m);
		suspects_sample(m);
	}
	for (uint32_t i = 0; i < VIEW_REPLICAS_MAX && m->copies[i]; i++) {
		struct copy *c = m->copies[i];
		/* Nothing waits for the plan here, but a hung call would keep its fiber, and the engine could not close. */
		bool is_unwanted = mirror_over(m) ||
				   (mirror_copy_entry(c)->role == VIEW_ABSENT && (c->is_filling || c->reads));
		if (is_unwanted && mirror_copy_call_age_ns(c) >= m->times.stall_ns) {
			(void)mirror_copy_judge(c, c->session_number, OXE_TIMEOUT);
			mirror_calls_abort(c->calls);
		}
		is_busy |= mirror_copy_call_age_ns(c) || c->stall.until_ns;
	}
	m->is_sampling = false;
	if (is_busy)
		mirror_stall_watch(m);
}

void mirror_stall_init(struct mirror *m)
{
	list_init(&m->waits);
	timer_init(&m->stall_timer, tick);
}

void mirror_stall_watch(struct mirror *m)
{
	if (likely(m->is_sampling))
		return;
	m->is_sampling = true;
	timer_arm(m->rt, &m->stall_timer, rt_now_ns(m->rt) + m->times.sample_ns);
}

/* ---- backing off ---- */

uint64_t mirror_stall_left(struct copy *c)
{
	struct mirror *m = c->m;
	struct copy_stall *s = &c->stall;
	const struct replica_times *t = &m->times;
	uint64_t now_ns = rt_now_ns(m->rt), pause_ns = 0;
	if (s->admitted_ns && now_ns - s->admitted_ns >= t->probation_ns)
		s->stalls = s->departures = 0;
	s->admitted_ns = 0;
	if (!s->until_ns)
		s->trouble = MIRROR_TROUBLE_NONE;
	/* Each try of a replica that stalls costs clients stall_ns. The first follows soon, since it may have been a hiccup.
	 * But an operation of several requests, which has just waited for this replica, gets time to end. */
	if (s->trouble) {
		pause_ns = s->stalls++ ? rt_backoff_ns(m->rt, t->rejoin_ns, t->rejoin_max_ns, s->stalls - 2)
				       : t->late_ns;
	} else if (c->session == MIRROR_LOST && c->removal != REMOVAL_PLANNED &&
		   ++s->departures > FREE_FLAPS) {
		pause_ns = rt_backoff_ns(m->rt, t->grace_ns, t->reconnect_max_ns,
					 s->departures - FREE_FLAPS - 1);
		s->trouble = MIRROR_TROUBLE_FLAPPING;
	}
	s->until_ns = 0;
	s->slow_votes = 0;
	s->is_slow = false;
	return pause_ns;
}

/* A request that has waited long has no time left for another replica that stalls. But where all requests are slow, a rebuild must still begin. */
uint64_t mirror_stall_defer_join(struct mirror *m)
{
	uint64_t now_ns = rt_now_ns(m->rt);
	if (mirror_waited_ns(m) < m->times.hung_ns)
		return 0;
	m->join_deferred_ns = u64_or(m->join_deferred_ns, now_ns);
	return now_ns - m->join_deferred_ns < m->times.stall_ns ? now_ns + m->times.sample_ns : 0;
}

void mirror_stall_admitted(struct copy *c)
{
	c->stall.admitted_ns = rt_now_ns(c->m->rt);
	c->stall.trouble = MIRROR_TROUBLE_NONE;
	/* Trouble while the admission waited for the metastore may be this node's fault, and only a member can be spared. So it is judged anew. */
	c->stall.until_ns = c->stall.behind = 0;
	if (c->session == MIRROR_LOST)
		mirror_copy_open_again(c);
}

void mirror_stall_role_changed(struct mirror *m)
{
	m->join_deferred_ns = 0;
}

void mirror_stall_planned(struct mirror *m)
{
	m->has_new_stall = false;
}

/* ---- naming ---- */

void mirror_stall_compare(struct copy *c, uint64_t took_ns, uint64_t fastest_ns)
{
	struct copy_stall *s = &c->stall;
	if (likely(took_ns < SLOW_MIN_NS || took_ns < SLOW_FACTOR * fastest_ns)) {
		s->slow_votes -= s->slow_votes > 0;
		s->is_slow &= s->slow_votes > 0;
		return;
	}
	s->slow_votes += s->slow_votes < SLOW_VOTES;
	s->slow_at_ns = rt_now_ns(c->m->rt);
	s->took_ns = took_ns;
	s->fastest_ns = fastest_ns;
	if (s->is_slow || s->slow_votes < SLOW_VOTES)
		return;
	s->is_slow = true;
	LOG_WARN("copy.slow", "a replica is much slower than the others, and every write waits for it",
		 F_UUID("volume", &c->m->options.volume_id), F_UUID("pool", &c->pool_id),
		 F_U64("took_ms", took_ns / NS_PER_MS), F_U64("fastest_ms", fastest_ns / NS_PER_MS));
}

void mirror_stall_status(const struct copy *c, struct mirror_copy_status *out)
{
	const struct mirror *m = c->m;
	const struct copy_stall *s = &c->stall;
	uint64_t now_ns = rt_now_ns(m->rt);
	out->call_age_ns = c->calls ? mirror_calls_delay_ns(c->calls) : 0;
	if (out->role == VIEW_ABSENT || s->until_ns) {
		out->trouble = s->trouble;
		out->rejoin_in_ns = u64_max(c->join_not_before_ns, now_ns) - now_ns;
		return;
	}
	uint64_t excused_ns = c->calls ? window_excused_ns(&c->calls->window) : 0;
	out->is_saturated = excused_ns && now_ns - excused_ns < m->times.stall_ns;
	const struct replica_verdict v = mirror_copy_verdict(c);
	if (v.blocks) {
		out->trouble = v.trouble ?: MIRROR_TROUBLE_HUNG;
		out->blocked_ns = mirror_copy_waited_ns(c);
	} else if (s->is_slow && now_ns - s->slow_at_ns < SLOW_FORGET_NS) {
		out->trouble = MIRROR_TROUBLE_SLOW;
		out->took_ns = s->took_ns;
		out->fastest_ns = s->fastest_ns;
	}
}
