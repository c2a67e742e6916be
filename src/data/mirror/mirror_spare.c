/*
 * mirror_spare.c: a remote replica that fails only this primary is not removed at once.
 *
 * An engine cannot tell a dead replica from a fault of its own network. So its status names the *suspects* before their grace is over, and whoever
 * keeps the volume asks other nodes and calls mirror_spare(). The engine never waits for that answer: without one, a suspect is removed on time.
 * If the answer is that the suspect's daemon is dead, mirror_confirm_dead() ends its grace.
 */
#include "data/mirror/mirror_impl.h"

void mirror_spare(struct mirror *m, const struct mirror_spared *spared)
{
	RT_CLAIM(m->rt);
	assert(spared->count <= VIEW_REPLICAS_MAX);
	m->spared = *spared;
	mirror_kick(m);
}

void mirror_confirm_dead(struct mirror *m, const struct mirror_dead *dead)
{
	RT_CLAIM(m->rt);
	assert(dead->count <= VIEW_REPLICAS_MAX);
	m->dead = *dead;
	mirror_kick(m);
}

bool mirror_copy_is_confirmed_dead(const struct copy *c)
{
	for (size_t i = 0; c->is_dead && i < c->m->dead.count; i++)
		if (uuid_equal(&c->m->dead.pool_ids[i], &c->pool_id))
			return !mirror_copy_is_spared(c);
	return false;
}

/* A replica that answers with an error of its own has been reached. */
static bool may_be_unreachable(const struct copy *c)
{
	if (mirror_copy_entry(c)->role != VIEW_MEMBER || !c->calls || c->calls->real->is_local || c->failed)
		return false;
	return c->session == MIRROR_OPEN ||
	       (c->session != MIRROR_STALE &&
		(!c->last_err || c->last_err == OXE_CLOSED || c->last_err == OXE_INDOUBT ||
		 c->last_err == OXE_NOTREADY || c->last_err == OXE_TIMEOUT));
}

/* A resync, a scrub and a rebuild need every replica in the view, as a client does. */
static bool is_idle(const struct mirror *m)
{
	return !mirror_is_awaited(m) && regions_empty(&m->unsettled) && !m->scrub.wanted &&
	       !(mirror_copies_open(m) & ~mirror_copies_members(m));
}

/* A removal during the hand-over could leave the next primary with no in-sync replica that it reaches. */
bool mirror_copy_is_spared(const struct copy *c)
{
	const struct mirror *m = c->m;
	for (uint32_t i = 0; i < m->spared.count; i++)
		if (uuid_equal(&m->spared.pool_ids[i], &c->pool_id) && may_be_unreachable(c))
			return m->is_handing_over || mirror_stall_waited_ns(m) < m->spared.wait_ns ||
			       (c->session != MIRROR_OPEN && is_idle(m));
	return false;
}

bool mirror_spares_while_idle(const struct mirror *m, uint32_t awaited)
{
	for (uint32_t i = 0; i < m->view.replica_count; i++)
		if ((awaited >> i & 1) && !mirror_copy_is_spared(m->copies[i]))
			return false;
	return awaited && is_idle(m) && mirror_members_with_all(m) && !m->view.progress.restored_epoch &&
	       !mirror_majority_unheard(m);
}

void mirror_suspects_sample(struct mirror *m)
{
	uint64_t now_ns = rt_now_ns(m->rt), late_ns = m->stall_ns / 4;
	uint32_t suspects = 0, spared = 0;
	for (uint32_t i = 0; i < m->view.replica_count; i++) {
		const struct copy *c = m->copies[i];
		if (!may_be_unreachable(c))
			continue;
		bool is_suspect = c->session == MIRROR_LOST;
		if (c->session == MIRROR_NEVER)
			is_suspect = now_ns >= c->silent_since_ns + m->options.grace_ns / 8;
		else if (c->session == MIRROR_OPEN)
			is_suspect = mirror_stall_waited_ns(m) >= late_ns && (uint8_t)c->stall.behind;
		suspects |= (uint32_t)is_suspect << i;
		spared |= (uint32_t)mirror_copy_is_spared(c) << i;
	}
	if (m->were_spared & ~spared)
		mirror_kick(m);
	m->were_spared = spared;
	/* A hand-over depends on how long a request has waited. */
	bool is_news = suspects != m->suspects || (spared && mirror_stall_waited_ns(m));
	m->suspects = suspects;
	if (is_news)
		mirror_status_changed(m);
}
