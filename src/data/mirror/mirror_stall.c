/*
 * mirror_stall.c: replicas are judged by the requests that they complete (the Progress invariant, V12).
 *
 * A replica can answer pings and accept connections, and still never finish a write. So while anything is in flight, a timer samples every replica
 * in the view. One is *behind* if it has no session, or if its oldest call is much older than that of a *fallback*: another in-sync replica that
 * is connected and has every write. Replicas that are all slow together are not behind, and neither is the last one.
 *
 *     a request has waited for stall_ns, and the replica was behind for much of that time    stalled
 *     no request waits, and one of its calls is BACKGROUND_STALLS times as old                stalled
 *
 * Time behind a backlog that moves is back-pressure, and counts neither for a call nor for a request (mirror_window.h).
 *
 * If a request has waited that long and no in-sync replica works, the engine is *cut off*, and another node may serve the volume better.
 *
 * A stalled replica's calls are aborted, and it is not opened again for the moment. To the plan it is then an unreachable replica whose grace is
 * over, and it leaves the view by the same steps: the fallback is flushed first (V11), and nothing is acknowledged before the swap (V2).
 */
#include "base/log.h"
#include "data/mirror/mirror_impl.h"

#define TICKS		  20u /* samples in stall_ns */
#define BEHIND_TICKS	  8u  /* of the last 32 at most */
#define BEHIND_FACTOR	  4u
#define BEHIND_MIN_NS	  (20 * NS_PER_MS)
#define BACKGROUND_STALLS 12u
#define START_NS	  NS_PER_S /* a starting volume gets so much longer, because thousands may start at once */
#define RECONNECT_NS	  (2 * NS_PER_S) /* within which a host that waited to connect sends its requests */
#define AWAITED_NS	  (500 * NS_PER_MS) /* for which a call of mirror_stall_record_awaited counts */

#define SLOW_FACTOR    5u
#define SLOW_MIN_NS    (50 * NS_PER_MS)
#define SLOW_VOTES     8u /* so many more slow requests than others make it slow, and the reverse ends that */
#define SLOW_FORGET_NS (60 * NS_PER_S)

#define PROBATION_STALLS 12u /* a replica that stays in sync for so long starts afresh */
#define REJOIN_STALLS	 36u /* the longest wait after a stall: 3 minutes */
#define FREE_FLAPS	 3u  /* departures that are not yet flapping */
#define REJOIN_GRACES	 8u  /* the longest wait after flapping: 16 s */

const char *mirror_trouble_name(enum mirror_trouble trouble)
{
	static const char *const names[] = {[MIRROR_TROUBLE_NONE] = "",
					    [MIRROR_TROUBLE_SLOW] = "slow",
					    [MIRROR_TROUBLE_HUNG] = "hung",
					    [MIRROR_TROUBLE_FLAPPING] = "flapping"};
	return names[trouble];
}

static uint64_t call_age_ns(const struct copy *c)
{
	return c->calls ? mirror_calls_age_ns(c->calls) : 0;
}

/* Of the oldest request, or of a client that cannot connect; 0: none waits. */
static uint64_t waited_ns(const struct mirror *m)
{
	uint64_t now_ns = rt_now_ns(m->rt);
	uint64_t since_ns = m->wanted_since_ns ? u64_min(m->wanted_since_ns + START_NS, now_ns) : now_ns;
	if (!list_empty(&m->waits) && !m->minimum.is_unmet) /* V23: else they wait for a whole rebuild */
		since_ns = u64_min(since_ns, list_first(&m->waits, struct client_wait, link)->since_ns);
	if (now_ns < m->progress.record_awaited_until_ns && !m->minimum.is_unmet)
		since_ns = u64_min(since_ns, m->progress.record_awaited_since_ns);
	return now_ns - since_ns;
}

void mirror_stall_record_awaited(struct mirror *m)
{
	const uint64_t now_ns = rt_now_ns(m->rt);
	if (now_ns >= m->progress.record_awaited_until_ns)
		m->progress.record_awaited_since_ns = now_ns;
	m->progress.record_awaited_until_ns = now_ns + AWAITED_NS;
}

void mirror_client_waited(struct mirror *m, uint64_t since_ns)
{
	uint64_t now_ns = rt_now_ns(m->rt);
	assert(rt_may_change(m->rt));
	/* A host connects several queues. A short wait for the second must not hide a long one for the first. */
	if (now_ns >= m->connect_ended_ns + RECONNECT_NS ||
	    now_ns - since_ns >= m->connect_ended_ns - m->connect_began_ns) {
		m->connect_began_ns = since_ns;
		m->connect_ended_ns = now_ns;
	}
}

void mirror_stall_connected(struct mirror *m)
{
	mirror_client_waited(m, m->wanted_since_ns);
	m->wanted_since_ns = 0;
}

static uint64_t whole_wait_ns(const struct mirror *m)
{
	uint64_t now_ns = rt_now_ns(m->rt), wait_ns = waited_ns(m);
	bool follows_connect = (m->wanted_since_ns || !list_empty(&m->waits)) && m->connect_ended_ns &&
			       now_ns - wait_ns < m->connect_ended_ns + RECONNECT_NS;
	return follows_connect ? u64_max(wait_ns, now_ns - m->connect_began_ns) : wait_ns;
}

/* Two losses in quick succession count as one. On a saturated link, the connections are closed to release the buffers of a session that has
 * ended (channel_client.c), and that ends the next session too. */
static bool keeps_reconnecting(const struct copy *c, uint64_t since_ns)
{
	const uint64_t *lost_ns = c->stall.lost_ns;
	return lost_ns[lost_ns[0] - lost_ns[1] < c->m->options.grace_ns ? 2 : 1] > since_ns;
}

/* How much of the wait may be this replica's doing. While any replica works off a backlog, or a resync advances, that is only the age of its own calls. */
static uint64_t wait_for_ns(const struct copy *c)
{
	const struct mirror *m = c->m;
	uint64_t excused_ns = m->resync.advanced_ns;
	for (uint32_t i = 0; i < m->view.replica_count; i++)
		if (m->copies[i]->calls)
			excused_ns = u64_max(excused_ns, window_excused_ns(&m->copies[i]->calls->window));
	uint64_t now_ns = rt_now_ns(m->rt), wait_ns = whole_wait_ns(m);
	/* One that keeps reconnecting may get the same requests again and again. */
	if (keeps_reconnecting(c, now_ns - wait_ns))
		excused_ns = u64_min(excused_ns, c->stall.lost_ns[1]);
	return u64_min(wait_ns, u64_max(now_ns - excused_ns, call_age_ns(c)));
}

uint64_t mirror_stall_waited_ns(const struct mirror *m)
{
	uint64_t whole_ns = whole_wait_ns(m), wait_ns = 0;
	if (!m->claimed)
		return whole_ns;
	for (uint32_t i = 0; wait_ns < whole_ns && i < m->view.replica_count; i++)
		if (view_role_is_in(m->view.replicas[i].role))
			wait_ns = u64_max(wait_ns, wait_for_ns(m->copies[i]));
	return wait_ns;
}

/* The age of the oldest call on the quickest fallback. UINT64_MAX: there is none. After a metastore restore every member is needed (V14). */
static uint64_t fallback_age_ns(const struct copy *c)
{
	const struct mirror *m = c->m;
	uint32_t others =
		mirror_copy_is_indispensable(c) ? 0 : mirror_members_with_all(m) & ~mirror_copy_bit(c);
	uint64_t age_ns = UINT64_MAX;
	for (uint32_t i = 0; !m->view.progress.restored_epoch && i < m->view.replica_count; i++)
		if ((others >> i & 1) && !m->copies[i]->failed)
			age_ns = u64_min(age_ns, call_age_ns(m->copies[i]));
	return age_ns;
}

/* Why a replica holds requests up. NONE: it is simply unreachable, or holds nothing up. */
static enum mirror_trouble trouble_of(const struct copy *c)
{
	uint64_t now_ns = rt_now_ns(c->m->rt), stall_ns = c->m->stall_ns, age_ns = call_age_ns(c);
	if (c->stall.lost_ns[1] && now_ns - c->stall.lost_ns[1] < 2 * stall_ns)
		return MIRROR_TROUBLE_FLAPPING;
	if (c->session != MIRROR_OPEN)
		return c->calls && c->calls->real->is_local && age_ns >= stall_ns / 2 ? MIRROR_TROUBLE_HUNG
										      : MIRROR_TROUBLE_NONE;
	if (c->calls && age_ns >= stall_ns / 2 && now_ns - c->calls->answered_ns >= stall_ns / 2)
		return MIRROR_TROUBLE_HUNG;
	if (c->stall.lost_ns[0] && now_ns - c->stall.lost_ns[0] < stall_ns)
		return MIRROR_TROUBLE_FLAPPING;
	return age_ns >= BEHIND_MIN_NS ? MIRROR_TROUBLE_SLOW : MIRROR_TROUBLE_NONE;
}

/* ---- sampling ---- */

static void stall_declare(struct copy *c)
{
	struct mirror *m = c->m;
	assert(fallback_age_ns(c) != UINT64_MAX); /* V12 */
	c->stall.trouble = trouble_of(c);
	c->stall.until_ns = rt_now_ns(m->rt) + m->stall_ns;
	m->has_new_stall = true;
	if (c->stall.trouble)
		LOG_WARN("copy.stalled", "a replica holds up requests that the others have completed",
			 F_UUID("volume", &m->options.volume_id), F_UUID("pool", &c->pool_id),
			 F_STR("trouble", mirror_trouble_name(c->stall.trouble)),
			 F_U64("waited_ms", u64_max(waited_ns(m), call_age_ns(c)) / NS_PER_MS));
	(void)mirror_copy_answered(c, c->session_number, OXE_TIMEOUT);
	if (c->calls)
		mirror_calls_abort(c->calls);
	mirror_kick(m);
}

/* Takes one sample. Returns in how many the replica was behind while the overdue request waited; 0 if it is not behind now, or nothing is overdue. */
static uint32_t sample(struct copy *c)
{
	struct mirror *m = c->m;
	uint64_t other_ns = fallback_age_ns(c), age_ns = call_age_ns(c), wait_ns = wait_for_ns(c);
	/* If neither it nor the metastore answers, this node may be cut off, and should reconnect as soon as that ends. */
	const bool may_be_reachable = !c->stall.trouble && m->asking_since_ns &&
				      rt_now_ns(m->rt) >= m->asking_since_ns + m->options.grace_ns / 2;
	/* It is still in the view: the metastore is away, or the fallback has failed as well. It may be needed after all. */
	if (c->stall.until_ns &&
	    (other_ns == UINT64_MAX || may_be_reachable || rt_now_ns(m->rt) >= c->stall.until_ns)) {
		c->stall.until_ns = 0;
		c->stall.trouble = MIRROR_TROUBLE_NONE;
		mirror_kick(m);
	}
	bool is_judged = view_role_is_in(mirror_copy_entry(c)->role) && other_ns != UINT64_MAX &&
			 !c->stall.until_ns && c->session != MIRROR_STALE;
	bool is_behind =
		is_judged && (c->session != MIRROR_OPEN || age_ns > BEHIND_FACTOR * other_ns + BEHIND_MIN_NS);
	c->stall.behind = c->stall.behind << 1 | is_behind;
	if (age_ns >= BACKGROUND_STALLS * m->stall_ns)
		wait_ns = age_ns;
	if (!is_behind || wait_ns < m->stall_ns || mirror_copy_is_spared(c))
		return 0;
	uint64_t ticks = u64_min(wait_ns * TICKS / u64_max(m->stall_ns, 1), 32);
	return (uint32_t)__builtin_popcountll(c->stall.behind & ((1ull << ticks) - 1));
}

/* Samples are counted, not timed, so a process that was stopped for a while blames nobody when it continues. */
static void judge(struct mirror *m)
{
	uint32_t behind[VIEW_REPLICAS_MAX] = {0}, worst = 0;
	for (uint32_t i = 0; i < m->view.replica_count; i++) {
		behind[i] = sample(m->copies[i]);
		worst = (uint32_t)u64_max(worst, behind[i]);
	}
	if (worst < BEHIND_TICKS)
		return;
	/* The request may wait for the worst alone: the others get a new count. */
	for (uint32_t i = 0; i < m->view.replica_count; i++) {
		struct copy *c = m->copies[i];
		if (behind[i] + 2 >= worst && fallback_age_ns(c) != UINT64_MAX)
			stall_declare(c);
		c->stall.behind = 0;
	}
}

/* Its node answers about other volumes, and it only waits for its turn to be opened. */
static bool is_queued(const struct copy *c)
{
	const uint64_t *heard_ns = c->calls ? c->calls->real->peer_heard_ns : NULL;
	return c->session == MIRROR_NEVER && (!c->last_err || c->last_err == OXE_NOTREADY) && heard_ns &&
	       rt_now_ns(c->m->rt) - *heard_ns < c->m->options.grace_ns;
}

/* An open whose connection breaks ends within stall_ns. */
static bool open_waits_for_disk(const struct copy *c)
{
	uint64_t stall_ns = c->m->stall_ns, age_ns = call_age_ns(c);
	return c->session != MIRROR_OPEN && age_ns &&
	       (age_ns >= stall_ns - stall_ns / 8 || rt_now_ns(c->m->rt) - c->heard_ns < stall_ns);
}

/* Pings are few and small, so many in a row get through a lossy network. A late one counts for as long as a request may wait. */
static bool has_late_pings(const struct copy *c)
{
	const struct mirror *m = c->m;
	uint64_t now_ns = rt_now_ns(m->rt);
	return now_ns - c->heard_ns > m->options.lease_ns * 3 / 10 ||
	       (c->stall.late_ping_ns && now_ns - c->stall.late_ping_ns < 2 * m->stall_ns);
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
		enum mirror_trouble trouble = trouble_of(c);
		bool is_connected = c->session == MIRROR_OPEN && trouble != MIRROR_TROUBLE_FLAPPING;
		bool is_local = c->calls && c->calls->real->is_local;
		has_local |=
			is_local && !mirror_copy_is_incomplete(c); /* else every request needs the network */
		local_hangs |= is_local && trouble == MIRROR_TROUBLE_HUNG;
		pings_are_late |= is_connected && has_late_pings(c);
		if (is_queued(c) ||
		    (is_connected && trouble != MIRROR_TROUBLE_HUNG && !mirror_copy_is_incomplete(c)))
			working |= 1u << i;
		else if (!is_local && (trouble == MIRROR_TROUBLE_HUNG || open_waits_for_disk(c)))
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
	else if (wait_ns >= m->stall_ns + m->options.grace_ns * 3 / 4)
		*candidates = working;
	return disconnected || hung || pings_are_late;
}

/* Whoever keeps the volume hears of it at every sample, because it may have to wait before it acts. */
static void cut_off_sample(struct mirror *m)
{
	uint64_t wait_ns = mirror_stall_waited_ns(m);
	uint32_t candidates = 0;
	m->cut_off_samples = wait_ns ? m->cut_off_samples << 1 | is_cut_off(m, wait_ns, &candidates) : 0;
	uint32_t count = (uint32_t)__builtin_popcount(m->cut_off_samples & ((1u << TICKS) - 1));
	m->cut_off_from = wait_ns >= m->stall_ns && count >= BEHIND_TICKS ? candidates : 0;
	if (m->cut_off_from)
		mirror_status_changed(m);
}

static void tick(struct rt_timer *timer)
{
	struct mirror *m = container_of(timer, struct mirror, stall_timer);
	bool is_busy = !list_empty(&m->waits) || (m->wanted_since_ns && !mirror_over(m));
	if (m->claimed && !mirror_over(m)) {
		judge(m);
		cut_off_sample(m);
		mirror_suspects_sample(m);
	}
	for (uint32_t i = 0; i < VIEW_REPLICAS_MAX && m->copies[i]; i++) {
		struct copy *c = m->copies[i];
		/* Nothing waits for the plan here, but a hung call would keep its fiber, and the engine could not close. */
		bool is_unwanted = mirror_over(m) ||
				   (mirror_copy_entry(c)->role == VIEW_ABSENT && (c->is_filling || c->reads));
		if (is_unwanted && call_age_ns(c) >= m->stall_ns) {
			(void)mirror_copy_answered(c, c->session_number, OXE_TIMEOUT);
			mirror_calls_abort(c->calls);
		}
		is_busy |= call_age_ns(c) || c->stall.until_ns;
	}
	m->is_sampling = false;
	if (is_busy)
		mirror_stall_watch(m);
}

void mirror_stall_init(struct mirror *m)
{
	m->stall_ns = m->options.ping_timeout_ns + m->options.grace_ns;
	list_init(&m->waits);
	timer_init(&m->stall_timer, tick);
}

void mirror_stall_watch(struct mirror *m)
{
	if (likely(m->is_sampling))
		return;
	m->is_sampling = true;
	timer_arm(m->rt, &m->stall_timer, rt_now_ns(m->rt) + m->stall_ns / TICKS);
}

void mirror_wait_begin(struct mirror *m, struct client_wait *w)
{
	w->since_ns = rt_now_ns(m->rt);
	list_add_tail(&m->waits, &w->link);
	if (unlikely(m->is_dormant || m->resync_is_queued))
		mirror_kick(m);
	mirror_stall_watch(m);
}

/* ---- backing off ---- */

void mirror_stall_left(struct copy *c)
{
	struct mirror *m = c->m;
	struct copy_stall *s = &c->stall;
	uint64_t now_ns = rt_now_ns(m->rt), stall_ns = m->stall_ns, grace_ns = m->options.grace_ns;
	uint64_t pause_ns = 0;
	if (s->admitted_ns && now_ns - s->admitted_ns >= PROBATION_STALLS * stall_ns)
		s->stalls = s->departures = 0;
	s->admitted_ns = 0;
	if (!s->until_ns)
		s->trouble = MIRROR_TROUBLE_NONE;
	/* Each try of a replica that stalls costs clients stall_ns. The first follows at once: it may have been a hiccup. */
	if (s->trouble && s->stalls++ > 0) {
		pause_ns = rt_backoff_ns(m->rt, 4 * stall_ns, REJOIN_STALLS * stall_ns, s->stalls - 2);
	} else if (!s->trouble && c->session == MIRROR_LOST && !c->left_as_announced &&
		   ++s->departures > FREE_FLAPS) {
		pause_ns = rt_backoff_ns(m->rt, grace_ns, REJOIN_GRACES * grace_ns,
					 s->departures - FREE_FLAPS - 1);
		s->trouble = MIRROR_TROUBLE_FLAPPING;
	}
	if (pause_ns)
		c->join_not_before_ns = u64_max(c->join_not_before_ns, now_ns + pause_ns);
	s->until_ns = 0;
	s->slow_votes = 0;
	s->is_slow = false;
}

/* A request that has waited long has no time left for another replica that stalls. But where all requests are slow, a rebuild must still begin. */
uint64_t mirror_stall_defer_join(struct mirror *m)
{
	uint64_t now_ns = rt_now_ns(m->rt);
	if (mirror_stall_waited_ns(m) < m->stall_ns / 2)
		return 0;
	m->join_deferred_ns = u64_or(m->join_deferred_ns, now_ns);
	return now_ns - m->join_deferred_ns < m->stall_ns ? now_ns + m->stall_ns / TICKS : 0;
}

void mirror_stall_admitted(struct copy *c)
{
	c->stall.admitted_ns = rt_now_ns(c->m->rt);
	c->stall.trouble = MIRROR_TROUBLE_NONE;
	memset(c->stall.lost_ns, 0, sizeof(c->stall.lost_ns));
	/* Trouble while the admission waited for the metastore may be this node's fault, and only a member can be spared. So it is judged anew. */
	c->stall.until_ns = c->stall.behind = 0;
	if (c->session == MIRROR_LOST)
		mirror_copy_open_again(c);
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
	out->is_saturated = excused_ns && now_ns - excused_ns < m->stall_ns;
	uint64_t wait_ns = wait_for_ns(c);
	enum mirror_trouble trouble = wait_ns >= m->stall_ns ? trouble_of(c) : MIRROR_TROUBLE_NONE;
	/* A node that is down would have failed the first open by now. */
	bool open_hangs =
		c->session == MIRROR_NEVER && !c->last_err && call_age_ns(c) >= m->stall_ns + m->stall_ns / 4;
	if (!trouble && open_hangs && wait_ns >= m->stall_ns)
		trouble = MIRROR_TROUBLE_HUNG;
	if (trouble) {
		out->trouble = trouble;
		out->blocked_ns = wait_ns;
	} else if (s->is_slow && now_ns - s->slow_at_ns < SLOW_FORGET_NS) {
		out->trouble = MIRROR_TROUBLE_SLOW;
		out->took_ns = s->took_ns;
		out->fastest_ns = s->fastest_ns;
	}
}
