/* mirror_drain.c: new requests wait until those under way have ended and the intents are cleared, so that no resync follows. */
#include "data/mirror/mirror_impl.h"

#define DRAIN_NS (500 * NS_PER_MS)
#define POLL_NS	 (5 * NS_PER_MS)

void mirror_drain_intents_cleared(struct mirror *m, bool are_cleared)
{
	m->drained = are_cleared;
	mirror_kick(m);
}

int mirror_drain(struct mirror *m, uint64_t deadline_ns)
{
	RT_VISIT(m->rt);
	m->drained &= m->draining; /* not by a drain that is over */
	m->draining = m->is_handing_over = true;
	while (!mirror_over(m) && m->requests > 0)
		if (!waitq_wait_until(&m->room, deadline_ns))
			return OXE_TIMEOUT;
	mirror_kick(m); /* the intents fiber forgets them */
	while (!mirror_over(m) && !m->drained)
		if (!waitq_wait_until(&m->changed, deadline_ns))
			return OXE_TIMEOUT;
	return mirror_over(m);
}

/* False: it is no use to wait any longer. Neither requests nor intents end while an in-sync replica has gone, which wakes no queue. */
static bool drain_wait(struct mirror *m, struct waitq *queue, uint64_t deadline_ns)
{
	for (uint32_t i = 0; i < m->view.replica_count; i++)
		if (m->view.replicas[i].role == VIEW_MEMBER && m->copies[i]->session != MIRROR_OPEN)
			return false;
	if (mirror_over(m) || rt_now_ns(m->rt) >= deadline_ns)
		return false;
	waitq_wait_until(queue, rt_now_ns(m->rt) + POLL_NS);
	return true;
}

/* A returning replica is compared wherever it or the others had write intents when it left, which after scattered writes is the whole volume.
 * So the requests end first, and the intents are cleared. It then gets only what is written while it is out. */
void mirror_drain_briefly(struct mirror *m)
{
	const uint64_t deadline_ns = rt_now_ns(m->rt) + DRAIN_NS;
	const struct replica_regions at_risk = mirror_regions_at_risk(m);
	if (!m->serves || m->draining || regions_empty(&at_risk))
		return;
	m->draining = true;
	m->drained = false;
	while (m->requests > 0 && drain_wait(m, &m->room, deadline_ns))
		continue;
	mirror_kick(m);
	while (!m->drained && drain_wait(m, &m->changed, deadline_ns))
		continue;
	mirror_gate_close(m);
	m->draining = m->is_handing_over;
	waitq_wake_all(&m->room);
}
