/* lease.c: the read lease (V5). session.h has the rules. */
#include "data/replication/session/private.h"

#define SHORT_REPLICAS 3u
#define SLOW_NS	       (60 * NS_PER_S) /* after a late ping, for which a replica is asked for long leases */

uint64_t lease_wanted_ns(const struct mirror_replica *r)
{
	const struct mirror *m = r->m;
	const uint64_t late_ns = session_of(r)->late_ping_ns;
	const bool is_slow = late_ns && mirror_now_ns(m) < late_ns + SLOW_NS;
	if (is_slow || copies_size(m->set->in_sync & replicas_open(m)) < SHORT_REPLICAS)
		return m->options.lease_ns;
	return m->options.lease_ns / 5 * 3; /* outlasts one ping that is 0.7 s late */
}

bool lease_lasts(const struct mirror *m)
{
	uint64_t all_ns = UINT64_MAX, latest_ns = 0, second_ns = 0;
	if (at_most_one(m->set->in_sync))
		return true;
	for_each_replica (r, m, m->set->in_sync) {
		all_ns = u64_min(all_ns, r->session->heard_ns + m->options.lease_ns);
		second_ns = u64_max(second_ns, u64_min(latest_ns, session_of(r)->lease_until_ns));
		latest_ns = u64_max(latest_ns, session_of(r)->lease_until_ns);
	}
	/* By the clock itself: the process may have been stopped since the reactor last read that. */
	return rt_now_exact_ns(m->rt) < u64_min(all_ns, second_ns);
}

bool lease_replica_leaves(const struct mirror_replica *r, bool is_salvage)
{
	struct sessions_private *all = sessions_of(r->m);
	const bool is_unfenced = replica_is_in_sync(r) && !r->session->was_opened;
	all->leases_are_unknown |= is_salvage;
	if (!is_unfenced)
		return false;
	/* A set that asks for the wait already has lost another replica that nobody fenced. */
	const bool is_second = !uuid_is_nil(&all->unfenced_id) && !uuid_equal(&all->unfenced_id, &r->pool_id);
	all->leases_are_unknown |= r->m->set->view.must_wait || is_second;
	all->unfenced_id = r->pool_id;
	return true;
}

void lease_wait_begin(struct mirror *m, bool again)
{
	if (again || !sessions_of(m)->wait_began_ns)
		sessions_of(m)->wait_began_ns = rt_now_exact_ns(m->rt);
}

uint64_t lease_wait_until_ns(const struct mirror *m)
{
	const struct sessions_private *all = sessions_of(m);
	const uint64_t longest_ns = all->wait_began_ns + replica_lease_wait_ns(m->options.lease_ns);
	if (all->leases_are_unknown || uuid_is_nil(&all->unfenced_id) || m->set->view.progress.restored_epoch)
		return longest_ns;
	return u64_min(longest_ns, all->leases_end_ns);
}
