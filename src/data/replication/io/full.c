/* full.c: how long a change waits that a full pool has refused. */
#include "data/replication/io/private.h"

#include "data/replication/mirror_points.h"

#define WAIT_MIN_NS   NS_PER_S
#define JUST_NOW_NS   (200 * NS_PER_MS)
#define KNOWN_FULL_NS (60 * NS_PER_S) /* after a client's write failed there */
#define OTHERS_LAG_NS                                                                                        \
	(2 * NS_PER_S) /* from a pool's record saying that it is full, until other volumes merge */

static struct replica_io *io_of(const struct mirror_replica *r)
{
	return (struct replica_io *)r->io;
}

bool io_has_met_full_pool(const struct mirror *m, uint32_t set)
{
	for_each_replica (r, m, set)
		if (r->io->full_ns && mirror_now_ns(m) - r->io->full_ns < KNOWN_FULL_NS)
			return true;
	return false;
}

bool mirror_was_refused_space(const struct mirror *m)
{
	RT_CLAIM(m->rt);
	return m->io->refused_ns && mirror_now_ns(m) - m->io->refused_ns < SPACE_WAIT_NS;
}

void io_admitted(struct mirror_replica *r)
{
	io_of(r)->full_ns = 0;
	r->m->io->trim_stops = 0;
	r->m->io->trimmed_due_bytes = r->m->changes->trimmed_bytes;
}

/* A client that was connecting, or had queued its request, until a replica was given up just now has waited for that too. */
static uint64_t client_waited_ns(const struct mirror *m)
{
	for_each_replica (r, m, ~m->set->active)
		if (r->session->lost_ns[0] && mirror_now_ns(m) - r->history->offline_since_ns < JUST_NOW_NS)
			return u64_max(sessions_waited_ns(m), m->times.stall_ns);
	return sessions_waited_ns(m);
}

/* Other volumes with an offline replica give their kept layers back once the pool's record says that it is full. */
static bool others_will_merge(const struct mirror *m, uint32_t refusers, struct space_wait *wait)
{
	const struct mirror_options *o = &m->options;
	for_each_replica (r, m, o->others_recover_in ? refusers : 0)
		if (o->others_recover_in(o->ctx, &r->pool_id, &o->volume_id) &&
		    (!wait->others_until_ns || !replica_pool_space(r).is_full))
			wait->others_until_ns = mirror_now_ns(m) + OTHERS_LAG_NS;
	return mirror_now_ns(m) < wait->others_until_ns;
}

bool space_may_return(struct mirror *m, uint32_t refusers, struct space_wait *wait)
{
	struct io *io = m->io;
	const uint64_t now_ns = mirror_now_ns(m);
	const bool was_full = io_has_met_full_pool(m, refusers);
	if (refusers & m->set->in_sync)
		io->refused_ns = now_ns;
	/* What trims have freed may lie in a layer that a rebuild holds. Each stop for that takes twice the trims, so the
	 * rebuild still ends. */
	const bool was_trimmed = replicas_rebuilding(m) && m->changes->trimmed_bytes > io->trimmed_due_bytes;
	const bool gives_back = rebuilds_give_way(m, !was_full || was_trimmed);
	if (gives_back && was_full && was_trimmed)
		io->trimmed_due_bytes = m->changes->trimmed_bytes + (MiB << u64_min(io->trim_stops++, 32));
	for_each_replica (r, m, gives_back ? refusers : 0)
		io_of(r)->full_ns = 0;

	/* A seal makes overwrites need space, however long the pool has been full. */
	const bool may_wait = gives_back || !was_full ||
			      (io->awaited_in_vain_epoch != m->set->view.epoch && !replicas_rebuilding(m));
	/* P5: hidden snapshots are deleted once the node sees that the pool is low. */
	const bool merge_is_due =
		gives_back || rebuilds_will_merge(m) ||
		(!was_full && (others_will_merge(m, refusers, wait) || m->set->point_count));
	/* Progress: what the client has waited for already, such as a stalled replica, counts. */
	if (!wait->until_ns && may_wait && (merge_is_due || now_ns < m->rebuilds->merging_until_ns)) {
		wait->until_ns =
			now_ns + SPACE_WAIT_NS - u64_min(client_waited_ns(m), SPACE_WAIT_NS - WAIT_MIN_NS);
		/* Only then does the metastore count as away, and the next write would wait all over again. */
		if (set_is_recording(m))
			wait->until_ns =
				u64_max(wait->until_ns, m->set->recording_since_ns + m->times.grace_ns);
	}

	if (now_ns < wait->until_ns) {
		if (!merge_is_due && replicas_stay_full(m, refusers))
			wait->until_ns = now_ns; /* one more try, since a merge may just have ended */
		return true;
	}

	if (wait->until_ns)
		io->awaited_in_vain_epoch = m->set->view.epoch;
	for_each_replica (r, m, refusers) {
		if (!io_has_met_full_pool(m, r->bit))
			LOG_WARN("replica.full", "writes fail because a replica's pool is full", F_VOLUME(m),
				 F_POOL(r));
		if (!r->io->full_ns || now_ns - r->io->full_ns >= NS_PER_S) {
			io_of(r)->full_ns = now_ns;
			mirror_status_changed(m);
		}
	}
	return false;
}
