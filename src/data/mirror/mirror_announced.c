/*
 * mirror_announced.c: replicas whose nodes have announced that they are about to stop (V12).
 *
 * Such a replica gets no grace, and leaves the in-sync set while it still answers if the volume can do without it (mirror_plan.h). It leaves by the
 * same steps as one that has failed, so V2 and V11 hold for it in the same way.
 */
#include "data/mirror/mirror_impl.h"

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
	mirror_drain_briefly(m);
	return true;
}
