/* mirror_evidence.c: collects what mirror_verdict.h judges a replica by: its session, its calls, the clients' waits, and the cluster's testimony. */
#include "data/mirror/mirror_impl.h"

static struct node_testimony testimony_of(const struct copy *c)
{
	const struct mirror_testimony *all = &c->m->testimony;
	for (size_t i = 0; i < all->count; i++)
		if (uuid_equal(&all->pool_ids[i], &c->pool_id))
			return all->of[i];
	return (struct node_testimony){0};
}

bool mirror_copy_is_announced(const struct copy *c)
{
	return testimony_of(c).is_stopping;
}

void mirror_testify(struct mirror *m, const struct mirror_testimony *testimony)
{
	RT_CLAIM(m->rt);
	assert(testimony->count <= VIEW_REPLICAS_MAX);
	const uint32_t count = m->claimed ? m->view.replica_count : 0;
	uint32_t was_announced = 0, announced = 0;
	for (uint32_t i = 0; i < count; i++)
		was_announced |= (uint32_t)mirror_copy_is_announced(m->copies[i]) << i;
	m->testimony = *testimony;
	for (uint32_t i = 0; i < count; i++)
		announced |= (uint32_t)mirror_copy_is_announced(m->copies[i]) << i;
	if (announced != was_announced)
		mirror_announced_changed(m, was_announced);
	mirror_kick(m);
}

uint64_t mirror_copy_call_age_ns(const struct copy *c)
{
	return c->calls ? mirror_calls_age_ns(c->calls) : 0;
}

/* After a metastore restore every member is needed (V14). */
uint64_t mirror_copy_fallback_age_ns(const struct copy *c)
{
	const struct mirror *m = c->m;
	uint32_t others =
		mirror_copy_is_indispensable(c) ? 0 : mirror_members_with_all(m) & ~mirror_copy_bit(c);
	uint64_t age_ns = UINT64_MAX;
	for (uint32_t i = 0; !m->view.progress.restored_epoch && i < m->view.replica_count; i++)
		if ((others >> i & 1) && !m->copies[i]->failed)
			age_ns = u64_min(age_ns, mirror_copy_call_age_ns(m->copies[i]));
	return age_ns;
}

bool mirror_copy_is_shut_down(const struct copy *c)
{
	const struct mirror_options *o = &c->m->options;
	return (c->session != MIRROR_OPEN || mirror_copy_is_announced(c)) && o->is_shut_down &&
	       o->is_shut_down(o->ctx, &c->pool_id);
}

struct replica_verdict mirror_copy_verdict(const struct copy *c)
{
	const struct mirror *m = c->m;
	const struct replica *real = c->calls ? c->calls->real : NULL;
	const uint32_t open = mirror_copies_open(m), members = mirror_copies_members(m);
	const bool majority_stays = copies_are_majority(members & open, mirror_majority_voters(m)) &&
				    copies_size(members & open) >= m->options.policy.min_in_sync;
	const struct replica_evidence evidence = {
		.role = mirror_copy_entry(c)->role,
		.session = c->session,
		.is_local = real && real->is_local,
		.is_remote = real && !real->is_local,
		.has_failed = c->failed != 0,
		.is_opening = c->is_awaited,
		.is_refused = c->is_dead,
		.last_err = c->last_err,
		.silent_since_ns = c->silent_since_ns,
		.lost_ns = {c->lost_ns[0], c->lost_ns[1]},
		.heard_ns = c->heard_ns,
		.late_ping_ns = c->late_ping_ns,
		.node_heard_ns = real && real->peer_heard_ns ? *real->peer_heard_ns : 0,
		.answered_ns = c->calls ? c->calls->answered_ns : 0,
		.call_age_ns = mirror_copy_call_age_ns(c),
		.fallback_age_ns = mirror_copy_fallback_age_ns(c),
		.own_wait_ns = mirror_copy_waited_ns(c),
		.behind = c->stall.behind,
		.stalled_until_ns = c->stall.until_ns,
		.stalled_for = c->stall.trouble,
		.testimony = testimony_of(c),
		.is_shut_down = mirror_copy_is_shut_down(c),
		.spare_wait_ns = m->testimony.spare_wait_ns,
		.stop_retry_ns = m->announced.retry_ns,
		.wait_ns = mirror_waited_ns(m),
		.request_since_ns = majority_stays && !list_empty(&m->waits)
					    ? list_first(&m->waits, struct client_wait, link)->since_ns
					    : 0,
		.first_answer_ns = m->answered_since_ns,
		.metastore_since_ns = m->asking_since_ns,
		.is_idle = !(open & ~members) && mirror_is_idle(m),
		.is_handing_over = m->is_handing_over};
	return replica_verdict(&evidence, &m->times, rt_now_ns(m->rt));
}
