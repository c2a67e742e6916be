/* session.c: see session.h. */
#include "data/replication/session/private.h"

/* A disk that is asked for many reads at once, and gives under 10,000 a second or 500 MB/s, is slower than a reactor. */
#define READ_WORK_NS	  NARROW(100 * NS_PER_US, NS_PER_US)
#define READS_QUEUED	  NARROW(4u, 1u) /* fewer show its latency, and not its rate */
#define READ_BYTE_NS	  2u
#define PACE_PERIOD_NS	  NARROW(100 * NS_PER_MS, 100 * NS_PER_US)
#define PACE_SMOOTHING	  8u
#define PACE_LASTS_READS  100u /* so trying a slow replica again and again keeps it 1 % busy */
#define PACE_LASTS_MIN_NS (20 * NS_PER_MS)
#define PACE_LASTS_MAX_NS (10 * NS_PER_S)

#define STOP_WAIT_NS (500 * NS_PER_MS)
#define IDLE_LEASES  4	/* between two pings of an idle volume, */
#define IDLE_MAX     8	/* and at most so many times that, if the node answers other volumes */
#define IDLE_SHARE   16 /* replicas on one node, for each such time over which their pings are spread */

static void session_move(struct mirror_replica *r, enum mirror_session stage)
{
	static const uint8_t moves[] = {[MIRROR_NEVER] = STAGE(MIRROR_OPEN) | STAGE(MIRROR_STALE),
					[MIRROR_OPEN] = STAGE(MIRROR_LOST) | STAGE(MIRROR_STALE),
					[MIRROR_LOST] =
						STAGE(MIRROR_OPEN) | STAGE(MIRROR_STALE) | STAGE(MIRROR_LOST),
					[MIRROR_STALE] = STAGE(MIRROR_OPEN) | STAGE(MIRROR_LOST)};
	struct session *s = &session_of(r)->pub;
	STAGE_MOVE(s->stage, stage, moves);
	if (stage != MIRROR_OPEN)
		s->silent_since_ns = mirror_now_ns(r->m);
}

/* ---- life ---- */

/* Progress: this node cannot be the primary again until the engine is closed. The next epoch fences what is
 * aborted here (V4). */
static void remote_calls_abort(struct rt_timer *timer)
{
	const struct mirror *m = container_of(timer, struct sessions_private, stop_timer)->m;
	for_each_replica (r, m, m->set->all)
		if (session_of(r)->calls && !r->session->is_local)
			calls_abort(session_of(r)->calls);
}

void sessions_init(struct mirror *m)
{
	struct sessions_private *all = part_new(&m->parts, sizeof(*all));
	all->m = m;
	timer_init(&all->stop_timer, remote_calls_abort);
	m->sessions = &all->pub;
}

void mirror_stop(struct mirror *m)
{
	RT_CLAIM(m->rt);
	if (!m->gate->is_stopped)
		timer_arm(m->rt, &sessions_of(m)->stop_timer, mirror_now_ns(m) + STOP_WAIT_NS);
	gate_stop(m);
}

void session_init(struct mirror_replica *r)
{
	struct session_private *s = part_new(&r->parts, sizeof(*s));
	s->pub.silent_since_ns = s->pub.witness_ns = mirror_now_ns(r->m);
	r->session = &s->pub;
}

static void replica_free(struct mirror_replica *r)
{
	if (session_of(r)->calls)
		calls_close(session_of(r)->calls);
	parts_free(&r->parts);
	free(r);
}

void sessions_close(struct mirror *m)
{
	timer_cancel(m->rt, &sessions_of(m)->stop_timer);
	for_each_replica (r, m, m->set->all)
		replica_free(r);
}

void replica_release(struct mirror_replica *r)
{
	assert(r->holders > 0);
	if (--r->holders > 0)
		return;
	assert(!r->bit || mirror_over(r->m)); /* its own fiber holds it until then */
	if (!r->bit)
		replica_free(r);
}

uint64_t sessions_sum(const struct mirror *m, uint32_t set)
{
	uint64_t sum = 0;
	for_each_replica (r, m, set)
		sum += r->session->number;
	return sum;
}

bool sessions_last(const struct mirror *m, uint32_t set, uint64_t sum)
{
	return !(set & ~replicas_open(m)) && sum == sessions_sum(m, set);
}

/* ---- calls ---- */

static void session_lose(struct mirror_replica *r, int err)
{
	struct mirror *m = r->m;
	struct session_private *s = session_of(r);
	uint64_t *lost_ns = s->pub.lost_ns;
	if (!session_is_open(r))
		return;
	session_move(r, MIRROR_LOST);
	sessions_of(m)->pub.ended++;
	if (!lost_ns[0] || mirror_now_ns(m) - lost_ns[0] >= m->times.stall_ns)
		s->lost_since_ns = mirror_now_ns(m);
	memmove(&lost_ns[1], &lost_ns[0], 2 * sizeof(*lost_ns));
	lost_ns[0] = mirror_now_ns(m);
	s->pub.last_err = err;
	if (!m->gate->is_stopped && !replica_is_stopping(r)) /* else it is no surprise */
		LOG_WARN("replica.disconnected", "replica unreachable", F_VOLUME(m), F_POOL(r), F_EPOCH(m),
			 F_ERR(err));
	mirror_kick(m);
}

int session_send(struct mirror_replica *r, const struct replica_call *call)
{
	struct session_private *s = session_of(r);
	const int err = calls_run(s->calls, call, r->m->set->view.replica_count > 1);
	s->pub.is_local = s->calls->is_local;
	return err;
}

/* What a call of an earlier session says of the connection is old news. */
static int result_judge(struct mirror_replica *r, uint64_t number, int err)
{
	if (likely(!err || !call_is_lost(err))) {
		if (!session_lasts(r, number))
			return OXE_INDOUBT;
		session_of(r)->has_answered = true;
	} else if (number == r->session->number && err != OXE_FENCED) {
		session_lose(r, err);
	} else if (number == r->session->number && r->bit) {
		gate_fence(r->m, "a replica");
	}
	return err;
}

int session_call(struct mirror_replica *r, const struct replica_call *call)
{
	const uint64_t number = r->session->number;
	return session_is_open(r) ? result_judge(r, number, session_send(r, call)) : OXE_CLOSED;
}

static uint64_t read_work_ns(const struct replica_call *call)
{
	return call->verb == VERB_READ ? READ_WORK_NS + READ_BYTE_NS * call->len_bytes : 0;
}

int session_read(struct mirror_replica *r, const struct replica_call *call)
{
	struct session *s = &session_of(r)->pub;
	struct read_pace *pace = &s->pace;
	const uint64_t begin_ns = mirror_now_ns(r->m), work_ns = read_work_ns(call);
	const uint64_t queue_ns = pace->work_ns += work_ns;
	const bool tells_pace = (++s->reads >= READS_QUEUED || !s->is_local) && work_ns;
	const int err = session_call(r, call);
	s->reads--;
	pace->work_ns -= work_ns;
	if (!tells_pace)
		return err;
	const uint64_t now_ns = mirror_now_ns(r->m), took_ns = now_ns - begin_ns;
	const uint64_t percent = 1 + 100 * took_ns / queue_ns;
	pace->percent = begin_ns >= pace->stale_ns && !s->is_local
				? percent
				: ((PACE_SMOOTHING - 1) * pace->percent + percent) / PACE_SMOOTHING;
	pace->stale_ns =
		now_ns + u64_min(u64_max(PACE_LASTS_READS * took_ns, PACE_LASTS_MIN_NS), PACE_LASTS_MAX_NS);
	pace->period_ns += work_ns * percent / 100;
	pace->period_work_ns += work_ns;
	if (u64_max(pace->period_ns, pace->period_work_ns) >= PACE_PERIOD_NS) {
		pace->period_percent = 100 * pace->period_ns / pace->period_work_ns;
		pace->period_ns = pace->period_work_ns = 0;
	}
	return err;
}

bool session_limits_reads(const struct mirror_replica *r)
{
	return r->session->pace.period_percent > 100 && r->session->reads >= READS_QUEUED;
}

/* A replica that hangs ends no read, so only the age of its calls shows that. */
uint64_t session_read_wait_ns(const struct mirror_replica *r, const struct replica_call *call)
{
	const struct read_pace *pace = &r->session->pace;
	if (!r->session->is_local && mirror_now_ns(r->m) >= pace->stale_ns)
		return r->session->reads ? UINT64_MAX : session_call_age_ns(r);
	const uint64_t percent = u64_max(pace->percent, r->session->is_local ? pace->period_percent : 0);
	return u64_max(percent * (pace->work_ns + read_work_ns(call)) / 100, session_call_age_ns(r));
}

int session_erase(struct mirror_replica *r)
{
	const uint64_t number = r->session->number;
	session_move(r, MIRROR_LOST);
	mirror_kick(r->m);
	const int err = session_send(r, call_erase());
	(void)result_judge(r, number, err);
	session_of(r)->has_answered |= !call_is_lost(err);
	return err;
}

void session_abort(struct mirror_replica *r)
{
	session_lose(r, OXE_TIMEOUT);
	if (session_of(r)->calls)
		calls_abort(session_of(r)->calls);
}

/* ---- pings ---- */

void session_ping(struct mirror_replica *r)
{
	struct mirror *m = r->m;
	struct session_private *s = session_of(r);
	const uint64_t asked_ns = mirror_now_ns(m), lease_ns = lease_wanted_ns(r);
	if (call_is_lost(session_call(r, call_ping(lease_ns))))
		return;
	if (mirror_now_ns(m) - asked_ns >= TCP_RESEND_NS)
		s->late_ping_ns = mirror_now_ns(m);
	s->pings_now |= lease_wanted_ns(r) > lease_ns && gate_is_used(m);
	if (mirror_now_ns(m) >= s->lease_until_ns)
		mirror_kick(m); /* reads may wait for the lease */
	s->pub.heard_ns = asked_ns;
	s->lease_until_ns = u64_max(s->lease_until_ns, asked_ns + lease_ns);
}

/* Readers need the lease, and writers need to know soon of a silent replica. Thousands of volumes may have
 * neither, and for all their replicas on one node, one ping is enough: that of the volume whose turn is first.
 * The end of a connection, or of a local pool, is reported without a ping. */
static uint64_t idle_ping_at_ns(const struct mirror_replica *r, uint64_t since_ns)
{
	const struct replica *real = session_of(r)->calls->real;
	const uint64_t idle_ns = IDLE_LEASES * r->m->options.lease_ns;
	if (r->session->is_local)
		return since_ns + IDLE_MAX * idle_ns;
	if (!real->peer_heard_ns || *real->peer_heard_ns <= since_ns)
		return since_ns + idle_ns;
	const uint32_t neighbours = real->peer_copies ? *real->peer_copies : 0;
	const uint64_t spread_ns = u64_min(1 + neighbours / IDLE_SHARE, IDLE_MAX - 1) * idle_ns;
	const uint64_t turn_ns = uuid_hash(&r->m->options.volume_id) % spread_ns;
	return u64_min(*real->peer_heard_ns + idle_ns + turn_ns, since_ns + IDLE_MAX * idle_ns);
}

/* All idle volumes wake the process at the same moments, a lease apart. */
static uint64_t ping_at_ns(const struct mirror_replica *r, uint64_t since_ns)
{
	const struct mirror *m = r->m;
	const uint64_t lease_ns = m->options.lease_ns;
	if (m->set->in_sync != m->set->all || gate_is_used(m))
		return since_ns + lease_ns / 4;
	return u64_div_up(idle_ping_at_ns(r, since_ns), lease_ns) * lease_ns;
}

void session_wait(struct mirror_replica *r)
{
	struct mirror *m = r->m;
	struct session_private *s = session_of(r);
	const uint64_t since_ns = mirror_now_ns(m);
	while (r->bit && !mirror_over(m) && session_is_open(r) && !s->pings_now &&
	       mirror_now_ns(m) < ping_at_ns(r, since_ns))
		mirror_pause(m, ping_at_ns(r, since_ns));
	s->pings_now = false;
	if (s->has_answered) /* a session that ends at once is no progress */
		s->tries = 0;
	if (session_is_open(r))
		return;
	const uint64_t until_ns = mirror_now_ns(m) + mirror_backoff_ns(m, s->tries++);
	while (r->bit && !mirror_over(m) && !s->opens_now && mirror_now_ns(m) < until_ns)
		mirror_pause(m, until_ns);
	s->opens_now = false;
}

bool mirror_is_deposed(struct mirror *m, uint64_t deadline_ns)
{
	RT_VISIT(m->rt);
	const uint64_t asked_ns = mirror_now_ns(m);
	assert(m->set->snapshots_are_known);
	group_add(&m->fibers, 1); /* so that mirror_close waits */
	for_each_replica (r, m, replicas_open(m))
		session_of(r)->pings_now = true;
	mirror_kick(m);
	for (uint32_t i = 0; i < m->set->view.replica_count; i++)
		while (!mirror_over(m) && ((m->set->in_sync & replicas_open(m)) >> i & 1) &&
		       m->set->replicas[i]->session->heard_ns < asked_ns && mirror_now_ns(m) < deadline_ns)
			mirror_pause(m, mirror_now_ns(m) + NS_PER_MS); /* a ping's answer wakes nobody */
	group_done(&m->fibers);
	return mirror_over(m) != 0;
}

/* ---- opening ---- */

static void connection_lost(void *ctx)
{
	struct mirror_replica *r = ctx;
	session_of(r)->pings_now = true;
	mirror_kick(r->m);
}

int session_open_begin(struct mirror_replica *r)
{
	struct session_private *s = session_of(r);
	s->pub.number++;
	s->has_answered = false;
	s->is_opening = true;
	if (!s->calls && !(s->calls = calls_new(r->m, &r->pool_id, r->m->options.windows)))
		return OXE_NOTREADY;
	s->calls->watcher = r->m;
	s->calls->real->on_lost = connection_lost;
	s->calls->real->on_lost_ctx = r;
	s->pub.is_local = s->calls->is_local;
	return 0;
}

void session_open_end(struct mirror_replica *r, int err, const struct replica_state *state, uint64_t asked_ns)
{
	struct session_private *s = session_of(r);
	session_error_note(r, err);
	s->pub.is_refused = err && state->is_refused && s->pub.stage != MIRROR_STALE &&
			    r->m->options.skips_grace_if_refused;
	if (!err)
		return;
	/* A refusal comes at once. An open that took longer may have been on its way. */
	s->is_opening = mirror_now_ns(r->m) - asked_ns >= REPLICA_REFUSAL_NS;
	if (!s->is_opening && replica_is_active(r))
		mirror_kick(r->m);
}

/* Of all in-sync replicas; or of the remote ones, after so long that this node's own network may have been
 * down. The others then get a new grace. */
static bool is_first_to_return(const struct mirror_replica *r)
{
	const struct mirror *m = r->m;
	const bool is_late =
		!r->session->is_local && mirror_now_ns(m) >= r->session->silent_since_ns + m->times.grace_ns;
	for_each_replica (other, m, m->set->in_sync & replicas_open(m))
		if (!is_late || !other->session->is_local)
			return false;
	return true;
}

void session_opened(struct mirror_replica *r, const struct replica_state *state, uint64_t asked_ns)
{
	struct mirror *m = r->m;
	struct session_private *s = session_of(r);
	struct sessions_private *all = sessions_of(m);
	if (replica_is_in_sync(r) && !s->pub.was_opened) { /* later opens tell of this engine's own leases */
		all->leases_are_unknown |= !state->lease_wait_ns;
		all->leases_end_ns =
			u64_max(all->leases_end_ns, rt_now_exact_ns(m->rt) + state->lease_wait_ns);
	}
	if (replica_is_in_sync(r) && is_first_to_return(r))
		all->pub.first_answer_ns = mirror_now_ns(m);
	if (replica_is_in_sync(r) && state->exists) {
		all->pub.lba_bytes = state->lba_bytes;
		lease_wait_begin(m, false);
	}
	s->pub.state = *state;
	s->pub.was_opened = true;
	s->pub.last_err = 0;
	s->pub.heard_ns = asked_ns;
	s->lease_until_ns = asked_ns + m->options.lease_ns;
	session_move(r, MIRROR_OPEN);
}

void session_stale(struct mirror_replica *r, const struct replica_state *state)
{
	struct session *s = &session_of(r)->pub;
	if (state)
		s->state = *state;
	if (s->stage == MIRROR_STALE)
		return;
	session_move(r, MIRROR_STALE);
	/* V5: this may be an image of a disk, whose original has not been fenced. */
	s->was_opened = false;
	sessions_of(r->m)->leases_are_unknown = true;
	mirror_kick(r->m);
}

void session_reopen(struct mirror_replica *r)
{
	session_move(r, MIRROR_LOST);
	session_of(r)->opens_now = true;
	mirror_kick(r->m);
}

/* ---- what is learnt besides ---- */

void session_left(struct mirror_replica *r, bool pings_now)
{
	struct session_private *s = session_of(r);
	s->pings_now |= pings_now;
	s->slow.votes = 0;
	s->slow.is_slow = false;
	/* An open creates a replica that is gone from its pool, but only once that is offline. */
	if (s->pub.stage == MIRROR_STALE || replica_is_empty(r))
		session_reopen(r);
}

void session_admitted(struct mirror_replica *r)
{
	struct session *s = &session_of(r)->pub;
	memset(s->lost_ns, 0, sizeof(s->lost_ns));
	sessions_of(r->m)->pub.lba_bytes = s->state.lba_bytes;
	lease_wait_begin(r->m, false);
	/* A loss while the admission waited for the metastore may be this node's fault, so its grace begins again. */
	if (s->stage == MIRROR_LOST)
		session_reopen(r);
}

/* Its own fiber closes it, unless that has ended with the engine. */
void session_removed(struct mirror_replica *r)
{
	replica_hold(r);
	if (session_call_age_ns(r) >= r->m->times.stall_ns)
		calls_abort(session_of(r)->calls); /* it is no longer sampled */
	replica_release(r);
}

void session_error_note(struct mirror_replica *r, int err)
{
	session_of(r)->pub.last_err = err ?: r->session->last_err;
}

void session_join_note(struct mirror_replica *r, bool is_joining, const struct uuid *join_id)
{
	struct replica_state *state = &session_of(r)->pub.state;
	state->is_joining = is_joining;
	if (join_id)
		state->join_id = *join_id;
}

void session_witness_note(struct mirror_replica *r, uint64_t asked_ns)
{
	session_of(r)->pub.witness_ns = u64_max(r->session->witness_ns, asked_ns);
}
