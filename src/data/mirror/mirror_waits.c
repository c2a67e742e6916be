/*
 * mirror_waits.c: for how long a volume's clients have waited, and how much of that may be one replica's doing (Progress).
 *
 * Time behind a backlog that moves is back-pressure, and counts neither for a call nor for a request (mirror_window.h).
 */
#include "data/mirror/mirror_impl.h"

#define AWAITED_NS (500 * NS_PER_MS) /* for which a call of mirror_wait_for_record counts */

/* Of the oldest request, or of a client that cannot connect; 0: none waits. */
static uint64_t oldest_wait_ns(const struct mirror *m)
{
	uint64_t now_ns = rt_now_ns(m->rt);
	uint64_t since_ns =
		m->wanted_since_ns ? u64_min(m->wanted_since_ns + VOLUME_START_NS, now_ns) : now_ns;
	if (!list_empty(&m->waits) && !m->minimum.is_unmet) /* V23: else they wait for a whole rebuild */
		since_ns = u64_min(since_ns, list_first(&m->waits, struct client_wait, link)->since_ns);
	if (now_ns < m->record_awaited_until_ns && !m->minimum.is_unmet)
		since_ns = u64_min(since_ns, m->record_awaited_since_ns);
	return now_ns - since_ns;
}

void mirror_wait_for_record(struct mirror *m)
{
	const uint64_t now_ns = rt_now_ns(m->rt);
	if (now_ns >= m->record_awaited_until_ns)
		m->record_awaited_since_ns = now_ns;
	m->record_awaited_until_ns = now_ns + AWAITED_NS;
}

void mirror_client_waited(struct mirror *m, uint64_t since_ns)
{
	uint64_t now_ns = rt_now_ns(m->rt);
	assert(rt_may_change(m->rt));
	/* A host connects several queues. A short wait for the second must not hide a long one for the first. */
	if (now_ns >= m->connect_ended_ns + HOST_CONNECT_NS ||
	    now_ns - since_ns >= m->connect_ended_ns - m->connect_began_ns) {
		m->connect_began_ns = since_ns;
		m->connect_ended_ns = now_ns;
	}
}

void mirror_wait_connected(struct mirror *m)
{
	mirror_client_waited(m, m->wanted_since_ns);
	m->wanted_since_ns = 0;
}

static uint64_t whole_wait_ns(const struct mirror *m)
{
	uint64_t now_ns = rt_now_ns(m->rt), wait_ns = oldest_wait_ns(m);
	bool follows_connect = (m->wanted_since_ns || !list_empty(&m->waits)) && m->connect_ended_ns &&
			       now_ns - wait_ns < m->connect_ended_ns + HOST_CONNECT_NS;
	return follows_connect ? u64_max(wait_ns, now_ns - m->connect_began_ns) : wait_ns;
}

/* Two losses in quick succession count as one. On a saturated link, the connections are closed to release the buffers of a session that has
 * ended (channel_client.c), and that ends the next session too. */
static bool keeps_reconnecting(const struct copy *c, uint64_t since_ns)
{
	const uint64_t *lost_ns = c->lost_ns;
	return lost_ns[lost_ns[0] - lost_ns[1] < c->m->times.grace_ns ? 2 : 1] > since_ns;
}

/* How much of the wait may be this replica's doing. While any replica works off a backlog, or a resync advances, that is only the age of its own calls. */
uint64_t mirror_copy_waited_ns(const struct copy *c)
{
	const struct mirror *m = c->m;
	uint64_t excused_ns = m->resync.excused_ns;
	for (uint32_t i = 0; i < m->view.replica_count; i++)
		if (m->copies[i]->calls)
			excused_ns = u64_max(excused_ns, window_excused_ns(&m->copies[i]->calls->window));
	uint64_t now_ns = rt_now_ns(m->rt), wait_ns = whole_wait_ns(m);
	/* One that keeps reconnecting may get the same requests again and again. */
	if (keeps_reconnecting(c, now_ns - wait_ns))
		excused_ns = u64_min(excused_ns,
				     c->lost_ns[2] >= c->lost_since_ns ? c->lost_since_ns : c->lost_ns[1]);
	return u64_min(wait_ns, u64_max(now_ns - excused_ns, mirror_copy_call_age_ns(c)));
}

uint64_t mirror_waited_ns(const struct mirror *m)
{
	uint64_t whole_ns = whole_wait_ns(m), wait_ns = 0;
	if (!m->claimed)
		return whole_ns;
	for (uint32_t i = 0; wait_ns < whole_ns && i < m->view.replica_count; i++)
		if (view_role_is_in(m->view.replicas[i].role))
			wait_ns = u64_max(wait_ns, mirror_copy_waited_ns(m->copies[i]));
	return wait_ns;
}

void mirror_wait_begin(struct mirror *m, struct client_wait *w)
{
	w->since_ns = rt_now_ns(m->rt);
	list_add_tail(&m->waits, &w->link);
	if (unlikely(m->step.is_dormant || m->resync_is_queued))
		mirror_kick(m);
	mirror_stall_watch(m);
}

void mirror_wait_to_connect(struct mirror *m)
{
	m->wanted_since_ns = rt_now_ns(m->rt);
	mirror_stall_watch(m);
}

void mirror_store_asked(struct mirror *m)
{
	m->asking_since_ns = u64_or(m->asking_since_ns, rt_now_ns(m->rt));
}

void mirror_store_answered(struct mirror *m)
{
	m->asking_since_ns = 0;
}
