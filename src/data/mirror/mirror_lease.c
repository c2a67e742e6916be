/*
 * mirror_lease.c: the read lease (V5): when an engine may read, and how long its successor waits for that to end.
 *
 * Every answer to an open or a ping grants a lease, counted from when it was asked. An engine with several members reads while
 *
 *     1. every member has answered within lease_ns, and
 *     2. the leases of at least two members last. With three or more members that answer promptly, it asks for short ones.
 *
 * A successor that has fenced any member waits out lease_ns, by the first rule. If it has fenced all but one, it has fenced one of any two. So by the second
 * rule it waits only for what those have granted, which each says when it is opened. One slow replica stalls no read for the sake of a short lease.
 */
#include "data/mirror/mirror_impl.h"

#define SHORT_MEMBERS 3u
#define SLOW_NS	      (60 * NS_PER_S) /* after a late ping, for which a replica is asked for long leases */

uint64_t mirror_lease_wanted_ns(const struct copy *c)
{
	const struct mirror *m = c->m;
	const bool is_slow = c->late_ping_ns && rt_now_ns(m->rt) < c->late_ping_ns + SLOW_NS;
	if (is_slow || copies_size(mirror_copies_members(m) & mirror_copies_open(m)) < SHORT_MEMBERS)
		return m->options.lease_ns;
	return m->options.lease_ns / 5 * 3; /* outlasts one ping that is 0.7 s late */
}

static uint64_t lease_ends_ns(const struct mirror *m)
{
	const uint32_t members = mirror_copies_members(m);
	uint64_t all_ns = UINT64_MAX, latest_ns = 0, second_ns = 0;
	if (copies_at_most_one(members))
		return UINT64_MAX;
	for (uint32_t i = 0; i < m->view.replica_count; i++) {
		const struct copy *c = m->copies[i];
		if (!(members >> i & 1))
			continue;
		all_ns = u64_min(all_ns, c->heard_ns + m->options.lease_ns);
		second_ns = u64_max(second_ns, u64_min(latest_ns, c->lease_until_ns));
		latest_ns = u64_max(latest_ns, c->lease_until_ns);
	}
	return u64_min(all_ns, second_ns);
}

/* By the clock itself, and not by what the reactor remembers of it: the process may have been stopped since. Should it be stopped after this, what the
 * replica has is what it had. */
bool mirror_lease_lasts(const struct mirror *m)
{
	uint64_t ends_ns = lease_ends_ns(m);
	return ends_ns == UINT64_MAX || rt_now_exact_ns(m->rt) < ends_ns;
}

/* ---- the successor ---- */

/* Only the first open counts: later ones tell of this engine's own leases. */
void mirror_lease_hear(const struct copy *c, const struct replica_state *state)
{
	struct mirror *m = c->m;
	if (c->was_opened || mirror_copy_entry(c)->role != VIEW_MEMBER)
		return;
	m->earlier_leases.is_unknown |= !state->lease_wait_ns;
	m->earlier_leases.end_ns =
		u64_max(m->earlier_leases.end_ns, rt_now_exact_ns(m->rt) + state->lease_wait_ns);
}

/* A view that asks for the wait already has lost another member that nobody fenced. */
void mirror_lease_unfenced(const struct copy *c)
{
	struct mirror *m = c->m;
	struct uuid *id = &m->earlier_leases.unfenced_id;
	m->earlier_leases.is_unknown |=
		m->view.must_wait || (!uuid_is_nil(id) && !uuid_equal(id, &c->pool_id));
	*id = c->pool_id;
}

void mirror_lease_doubt(struct mirror *m)
{
	m->earlier_leases.is_unknown = true;
}

/* Not before the open was answered. */
void mirror_lease_wait_anew(struct mirror *m)
{
	m->first_open_ns = rt_now_exact_ns(m->rt);
}

void mirror_lease_member_opened(struct mirror *m)
{
	if (!m->first_open_ns)
		mirror_lease_wait_anew(m);
}

uint64_t mirror_lease_wait_until_ns(const struct mirror *m)
{
	const uint64_t longest_ns = m->first_open_ns + replica_lease_wait_ns(m->options.lease_ns);
	if (m->earlier_leases.is_unknown || uuid_is_nil(&m->earlier_leases.unfenced_id) ||
	    m->view.progress.restored_epoch)
		return longest_ns;
	return u64_min(longest_ns, m->earlier_leases.end_ns);
}
