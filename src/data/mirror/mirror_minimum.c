/*
 * mirror_minimum.c: the minimum of in-sync replicas (V23). No write is acknowledged by fewer, and no silent member leaves the recorded set if fewer
 * would be left, unless it holds up a revert. The plan waits for it instead.
 *
 * But it may never return, and a rebuild needs a view in which everybody answers. So once there is a replica to rebuild, the silent member becomes
 * *reserved*: absent for this engine, and a member for any other (view_reserved_restore). That is true for as long as this engine
 *
 *     answers no client, not even a read, which might show a write that the reserved replica lacks
 *     finishes only writes that it had sent already, for which that replica has intents (V6)
 *     keeps the intents, takes no snapshot and does not grow, because that replica may differ from the others where any of them has an intent
 *     changes nothing on that replica, and raises neither the progress marks nor their floor (V14)
 *     has flushed the other members, and removed those that may lack writes, unless the last that has them all has failed too (V3)
 *
 * The swap that brings the members up to the minimum ends the reservation.
 */
#include "base/log.h"
#include "data/mirror/mirror_impl.h"

void mirror_minimum_follow(struct mirror *m)
{
	const bool was_unmet = m->minimum.is_unmet;
	m->minimum.has_reserved = view_reserved(&m->view) != 0;
	m->minimum.is_unmet =
		m->minimum.has_reserved || view_count(&m->view, VIEW_MEMBER) < m->options.policy.min_in_sync;
	if (!was_unmet || m->minimum.is_unmet)
		return;
	struct client_wait *w;
	list_for_each (w, &m->waits, link) /* no replica is to blame for their wait so far */
		w->since_ns = rt_now_ns(m->rt);
}

void mirror_policy_set(struct mirror *m, struct mirror_policy policy)
{
	RT_CLAIM(m->rt);
	m->options.policy = policy;
	if (m->claimed)
		mirror_minimum_follow(m);
	mirror_kick(m);
}

int mirror_minimum_wait(struct mirror *m, bool is_write)
{
	while ((is_write ? m->minimum.is_unmet : m->minimum.has_reserved) && !mirror_over(m)) {
		if (is_write && mirror_space_blocks_minimum(m))
			return OXE_NOSPC;
		mirror_pause(m, UINT64_MAX);
	}
	return mirror_over(m);
}

bool mirror_minimum_is_lacking(const struct mirror *m)
{
	uint32_t answering = 0;
	for (uint32_t i = 0; i < m->view.replica_count; i++) {
		const struct copy *c = m->copies[i];
		answering += m->view.replicas[i].role == VIEW_MEMBER &&
			     (c->session == MIRROR_OPEN ||
			      rt_now_ns(m->rt) < c->silent_since_ns + m->times.grace_ns);
	}
	return m->minimum.is_unmet ||
	       (m->options.policy.min_in_sync > 1 && answering < m->options.policy.min_in_sync);
}

bool mirror_copy_is_indispensable(const struct copy *c)
{
	const struct mirror *m = c->m;
	const uint32_t bit = mirror_copy_bit(c);
	/* Any other that answers is a member, or can be rebuilt. */
	return (mirror_copies_members(m) & bit) &&
	       (mirror_majority_unheard(m) ||
		copies_size(mirror_copies_open(m) & ~bit) < m->options.policy.min_in_sync);
}

uint64_t mirror_minimum_review(struct mirror *m)
{
	if (!m->claimed || mirror_over(m))
		return UINT64_MAX;
	if (m->minimum.was_lacking != mirror_minimum_is_lacking(m)) {
		m->minimum.was_lacking = !m->minimum.was_lacking;
		if (m->minimum.was_lacking)
			LOG_WARN("volume.below_minimum", "writes wait, because too few replicas are in sync",
				 F_UUID("volume", &m->options.volume_id),
				 F_U64("min_in_sync", m->options.policy.min_in_sync));
		mirror_status_changed(m);
	}

	/* Only a new engine takes a reserved replica back. That disconnects the clients, so a short rebuild may finish first, and any rebuild if the
	 * replica had stalled. */
	const uint64_t now_ns = rt_now_ns(m->rt);
	const bool rebuilds = view_count(&m->view, VIEW_JOINING) && mirror_members_with_all(m);
	bool is_back = false;
	for (uint32_t i = 0; i < m->view.replica_count; i++) {
		const struct copy *c = m->copies[i];
		const bool is_well = c->session == MIRROR_OPEN && !c->stall.trouble;
		is_back |= m->view.replicas[i].is_reserved &&
			   (rebuilds ? is_well : c->session == MIRROR_OPEN || c->last_err == OXE_NOENT);
	}
	m->minimum.returned_ns = is_back ? u64_or(m->minimum.returned_ns, now_ns) : 0;
	if (is_back && now_ns >= m->minimum.returned_ns + m->times.reserved_ns) {
		LOG_WARN("engine.restarting",
			 "restarting the volume, to use an in-sync replica that has returned",
			 F_UUID("volume", &m->options.volume_id));
		mirror_fenced(m, NULL);
	}
	return m->minimum.has_reserved ? now_ns + m->times.grace_ns : UINT64_MAX;
}
