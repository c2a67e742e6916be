/*
 * evidence.c: what a session shows of a replica's health, and how much of a client's wait may be its doing.
 *
 * Time behind a backlog that moves is back-pressure, and counts neither for a call nor for a request
 * (mirror_window.h).
 */
#include "data/replication/session/private.h"

#define SLOW_FACTOR    5u
#define SLOW_MIN_NS    (50 * NS_PER_MS)
#define SLOW_VOTES     8u /* so many more slow requests than others make it slow, and the reverse ends that */
#define SLOW_FORGET_NS (60 * NS_PER_S)

/* ---- what the cluster says ---- */

static struct node_testimony testimony_of(const struct mirror_replica *r)
{
	const struct mirror_testimony *all = &sessions_of(r->m)->testimony;
	for (size_t i = 0; i < all->count; i++)
		if (uuid_equal(&all->pool_ids[i], &r->pool_id))
			return all->of[i];
	return (struct node_testimony){0};
}

bool replica_is_stopping(const struct mirror_replica *r)
{
	return testimony_of(r).is_stopping;
}

bool sessions_are_doubted(const struct mirror *m)
{
	return sessions_of(m)->testimony.is_doubted;
}

bool sessions_testify(struct mirror *m, const struct mirror_testimony *testimony)
{
	uint32_t before = 0, now = 0;
	assert(testimony->count <= VIEW_REPLICAS_MAX);
	for_each_replica (r, m, m->set->all)
		before |= replica_is_stopping(r) ? r->bit : 0;
	sessions_of(m)->testimony = *testimony;
	for_each_replica (r, m, m->set->all)
		now |= replica_is_stopping(r) ? r->bit : 0;
	for_each_replica (r, m, now != before ? before : 0) /* its node may be back */
		session_of(r)->opens_now |= r->session->stage == MIRROR_LOST;
	mirror_kick(m);
	return now != before;
}

/* ---- waits ---- */

uint64_t session_call_age_ns(const struct mirror_replica *r)
{
	return session_of(r)->calls ? calls_age_ns(session_of(r)->calls) : 0;
}

uint64_t session_delay_ns(const struct mirror_replica *r)
{
	return session_of(r)->calls ? u64_max(session_call_age_ns(r), calls_slowest_ns(session_of(r)->calls))
				    : 0;
}

void sessions_excuse(struct mirror *m, uint64_t until_ns)
{
	sessions_of(m)->excused_ns = until_ns;
}

static uint64_t backlog_until_ns(const struct mirror_replica *r)
{
	return session_of(r)->calls ? window_excused_ns(&session_of(r)->calls->window) : 0;
}

/* While any replica works off a backlog, or a resync advances, only the age of its own calls counts. */
uint64_t session_waited_ns(const struct mirror_replica *r)
{
	const struct mirror *m = r->m;
	const uint64_t now_ns = mirror_now_ns(m), wait_ns = gate_waited_ns(m), *lost_ns = r->session->lost_ns;
	uint64_t excused_ns = sessions_of(m)->excused_ns;
	for_each_replica (other, m, m->set->all)
		excused_ns = u64_max(excused_ns, backlog_until_ns(other));
	/* A replica that keeps reconnecting may get the same requests again and again. Two losses in quick succession
	 * count as one: on a saturated link, releasing the buffers of one session ends the next (channel_client.c). */
	const uint64_t since_ns = session_of(r)->lost_since_ns;
	if (lost_ns[lost_ns[0] - lost_ns[1] < m->times.grace_ns ? 2 : 1] > now_ns - wait_ns)
		excused_ns = u64_min(excused_ns, lost_ns[2] >= since_ns ? since_ns : lost_ns[1]);
	return u64_min(wait_ns, u64_max(now_ns - excused_ns, session_call_age_ns(r)));
}

uint64_t sessions_waited_ns(const struct mirror *m)
{
	const uint64_t whole_ns = gate_waited_ns(m);
	uint64_t wait_ns = m->set->is_claimed ? 0 : whole_ns;
	for_each_replica (r, m, wait_ns < whole_ns ? m->set->active : 0)
		wait_ns = u64_max(wait_ns, session_waited_ns(r));
	return wait_ns;
}

void session_evidence(const struct mirror_replica *r, struct replica_evidence *e)
{
	const struct mirror *m = r->m;
	const struct mirror_options *o = &m->options;
	const struct session_private *s = session_of(r);
	const struct replica *real = s->calls ? s->calls->real : NULL;
	const bool may_be_gone = !session_is_open(r) || replica_is_stopping(r);
	*e = (struct replica_evidence){
		.role = replica_entry(r)->role,
		.session = s->pub.stage,
		.is_local = real && real->is_local,
		.is_remote = real && !real->is_local,
		.is_opening = s->is_opening,
		.is_refused = s->pub.is_refused,
		.last_err = s->pub.last_err,
		.silent_since_ns = s->pub.silent_since_ns,
		.lost_ns = {s->pub.lost_ns[0], s->pub.lost_ns[1]},
		.heard_ns = s->pub.heard_ns,
		.late_ping_ns = s->late_ping_ns,
		.node_heard_ns = real && real->peer_heard_ns ? *real->peer_heard_ns : 0,
		.answered_ns = s->calls ? s->calls->answered_ns : 0,
		.call_age_ns = session_call_age_ns(r),
		.own_wait_ns = session_waited_ns(r),
		.testimony = testimony_of(r),
		.is_shut_down = may_be_gone && o->is_shut_down && o->is_shut_down(o->ctx, &r->pool_id),
		.spare_wait_ns = sessions_of(m)->testimony.spare_wait_ns,
		.admission_spare_ns = sessions_of(m)->testimony.admission_spare_ns,
		.wait_ns = sessions_waited_ns(m),
		.first_answer_ns = m->sessions->first_answer_ns};
}

/* ---- slow replicas ---- */

void session_time_compare(struct mirror_replica *r, uint64_t took_ns, uint64_t fastest_ns)
{
	struct session_private *s = session_of(r);
	if (likely(took_ns < SLOW_MIN_NS || took_ns < SLOW_FACTOR * fastest_ns)) {
		s->slow.votes -= s->slow.votes > 0;
		s->slow.is_slow &= s->slow.votes > 0;
		return;
	}
	s->slow.votes += s->slow.votes < SLOW_VOTES;
	s->slow.at_ns = mirror_now_ns(r->m);
	s->slow.took_ns = took_ns;
	s->slow.fastest_ns = fastest_ns;
	if (s->slow.is_slow || s->slow.votes < SLOW_VOTES)
		return;
	s->slow.is_slow = true;
	LOG_WARN("replica.slow", "a replica is much slower than the others, and every write waits for it",
		 F_VOLUME(r->m), F_POOL(r), F_U64("took_ms", took_ns / NS_PER_MS),
		 F_U64("fastest_ms", fastest_ns / NS_PER_MS));
}

void session_speed_status(const struct mirror_replica *r, struct mirror_copy_status *out)
{
	const struct session_private *s = session_of(r);
	const uint64_t now_ns = mirror_now_ns(r->m), backlog_ns = backlog_until_ns(r);
	out->is_saturated = backlog_ns && now_ns - backlog_ns < r->m->times.stall_ns;
	if (!out->trouble && s->slow.is_slow && now_ns - s->slow.at_ns < SLOW_FORGET_NS) {
		out->trouble = MIRROR_TROUBLE_SLOW;
		out->took_ns = s->slow.took_ns;
		out->fastest_ns = s->slow.fastest_ns;
	}
}
