/*
 * mirror_announced.c: replicas whose nodes have announced that they are about to stop (V12).
 *
 * Such a replica gets no grace, and leaves the in-sync set while it still answers if the volume can do without it (mirror_plan.h). It leaves by the
 * same steps as one that has failed, so V2 and V11 hold for it in the same way.
 */
#include "data/mirror/mirror_impl.h"

void mirror_announce(struct mirror *m, const struct mirror_announced *announced)
{
	RT_CLAIM(m->rt);
	assert(announced->count <= VIEW_REPLICAS_MAX);
	m->announced.replicas = *announced;
	m->announced.was_used = false;
	m->announced.retry_ns = 0;
	mirror_kick(m);
}

bool mirror_copy_is_announced(const struct copy *c)
{
	const struct mirror_announced *announced = &c->m->announced.replicas;
	for (size_t i = 0; i < announced->count; i++)
		if (uuid_equal(&announced->pool_ids[i], &c->pool_id))
			return true;
	return false;
}

void mirror_announced_use(struct mirror *m)
{
	m->announced.was_used = true;
	mirror_kick(m);
}

bool mirror_announced_may_go(struct mirror *m, uint32_t leaving)
{
	struct mirror_facts facts;
	for (uint32_t i = 0; i < m->view.replica_count; i++) {
		const struct copy *c = m->copies[i];
		if ((leaving >> i & 1) &&
		    (c->session != MIRROR_OPEN || c->failed || !mirror_copy_is_announced(c)))
			return true;
	}
	mirror_facts_gather(m, &facts);
	if (facts.dropped || mirror_plan_may_drop(&facts, leaving) || mirror_store_confirms(m))
		return true;
	m->announced.retry_ns = rt_now_ns(m->rt) + m->options.grace_ns;
	return false;
}
