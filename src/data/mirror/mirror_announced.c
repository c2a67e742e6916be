/*
 * mirror_announced.c: replicas whose nodes have announced that they are about to stop (V12).
 *
 * Such a replica gets no grace, and leaves the in-sync set while it still answers if the volume can do without it (mirror_plan.h). It leaves by the
 * same steps as one that has failed, so V2 and V11 hold for it in the same way.
 */
#include "data/mirror/mirror_impl.h"

#define DRAIN_NS (500 * NS_PER_MS)
#define POLL_NS	 (5 * NS_PER_MS)

void mirror_announced_changed(struct mirror *m, uint32_t before)
{
	for (uint32_t i = 0; i < m->view.replica_count; i++) /* its node may be back */
		if (m->copies[i]->session == MIRROR_LOST && (before >> i & 1))
			mirror_copy_open_soon(m->copies[i]);
	m->announced.was_used = false;
	m->announced.retry_ns = 0;
}

void mirror_announced_use(struct mirror *m)
{
	m->announced.was_used = true;
	mirror_kick(m);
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
static void intents_clear(struct mirror *m)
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

bool mirror_announced_prepare(struct mirror *m, uint32_t leaving)
{
	struct mirror_facts facts;
	for (uint32_t i = 0; i < m->view.replica_count; i++) {
		const struct copy *c = m->copies[i];
		if ((leaving >> i & 1) &&
		    (c->session != MIRROR_OPEN || c->failed || !mirror_copy_is_announced(c)))
			return true;
	}
	mirror_facts_gather(m, &facts);
	if (!facts.dropped && !mirror_plan_may_drop(&facts, leaving) && !mirror_store_confirms(m)) {
		m->announced.retry_ns = rt_now_ns(m->rt) + m->times.grace_ns;
		return false;
	}
	intents_clear(m);
	return true;
}
