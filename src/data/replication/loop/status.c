/* status.c: what an engine shows of itself. */
#include "data/replication/loop/loop.h"

static void replica_status(const struct mirror_replica *r, struct mirror_copy_status *out)
{
	*out = (struct mirror_copy_status){.pool_id = r->pool_id,
					   .role = replica_entry(r)->role,
					   .session = r->session->stage,
					   .may_lack = replica_may_lack(r),
					   .is_incomplete = replica_is_incomplete(r),
					   .is_empty = replica_is_empty(r),
					   .is_ahead = r->marks->is_ahead,
					   .is_reserved = replica_entry(r)->is_reserved,
					   .was_dropped =
						   (r->m->set->dropped | set_inherited_drops(r->m)) & r->bit,
					   .boot_id = r->session->state.boot_id,
					   .last_err = r->session->last_err,
					   .full_ns = r->io->full_ns};
	rebuild_status(r, out);
	stall_status(r, out);
}

static uint64_t time_since(const struct mirror *m, uint64_t since_ns)
{
	return since_ns ? mirror_now_ns(m) - since_ns : 0;
}

void mirror_status(const struct mirror *m, struct mirror_status *out)
{
	RT_CLAIM(m->rt);
	const struct set *s = m->set;
	const uint32_t open = replicas_open(m), lost = s->active & ~open;
	const bool lacks_replicas = !replicas_complete(m) && (s->in_sync & ~open);
	const bool waits = !m->step->is_dormant && (!m->gate->is_open || lacks_replicas);
	*out = (struct mirror_status){.serves = m->gate->is_open,
				      .waits = waits,
				      .was_fenced = m->gate->is_fenced,
				      .is_dormant = m->step->is_dormant,
				      .has_served = m->gate->has_served,
				      .swap_in_doubt = s->stage == SET_IN_DOUBT,
				      .doing = m->step->todo,
				      .wait = m->step->wait,
				      .awaited = m->step->awaited,
				      .suspects = m->stalls->suspects,
				      .cut_off_from = m->stalls->cut_off_from,
				      .cut_off_ns = m->stalls->cut_off_from ? sessions_waited_ns(m) : 0,
				      .metastore_wait_ns = time_since(m, s->metastore_wait_since_ns),
				      .waited_ns = sessions_waited_ns(m),
				      .connect_wait_ns = time_since(m, m->gate->connect_since_ns),
				      .epoch = s->view.epoch,
				      .progress = m->marks->floor,
				      .is_marked = m->marks->changes_marked == m->marks->changes,
				      .view_was_restored = s->view.progress.restored_epoch != 0,
				      .size_bytes = volume_size(m),
				      .lba_bytes = m->sessions->lba_bytes,
				      .intent_count = changes_intent_count(m),
				      .unsettled_count = regions_count(&m->changes->unsettled),
				      .held_requests = waits ? m->gate->requests : 0,
				      .holds = m->gate->holds,
				      .hold_ns_max = m->gate->hold_ns_max};
	if (!s->is_claimed)
		return;
	out->resync = mirror_resync_status(m);
	out->needs_store_to_wake = m->step->is_dormant && lost && !majority_may_drop(m, lost);
	out->lacks_majority = majority_unheard(m) != 0;
	out->lacks_minimum = minimum_is_lacking(m);
	for_each_replica (r, m,
			  copies_size(s->in_sync & open) >= s->policy.min_in_sync ? s->in_sync & open : 0)
		if (replica_is_incomplete(r) && r->session->state.exists && !r->trust->owed)
			out->power_wait_ns = trust_power_wait_until_ns(m) - mirror_now_ns(m);
	for_each_replica (r, m, s->all)
		replica_status(r, &out->copies[out->copy_count++]);
}

struct rt *mirror_reactor(const struct mirror *m)
{
	return m->rt;
}

const struct uuid *mirror_volume_id(const struct mirror *m)
{
	return &m->options.volume_id;
}

uint64_t mirror_size_bytes(const struct mirror *m)
{
	RT_CLAIM(m->rt);
	return volume_size(m);
}

uint32_t mirror_lba_bytes(const struct mirror *m)
{
	RT_CLAIM(m->rt);
	return m->sessions->lba_bytes;
}
