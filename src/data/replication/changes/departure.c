/*
 * departure.c: where a replica that has left may differ, so that its return is cheap.
 *
 * The set records the regions at risk, which may be the whole volume. Two things narrow them, and whenever neither
 * is known, the regions are compared. Storing a mark flushes a replica, so it differs only in what was written since
 * the last floor, which this engine has in memory. And with lists, the replicas keep that for any engine (rule 4).
 */
#include "data/replication/changes/private.h"

#define GAP_BYTES_MAX (16 * KiB) /* between two extents that are compared in one call */

void departure_forget(struct mirror_replica *r)
{
	free(r->changes->departure.list.extents);
	replica_changes_of(r)->departure = (struct departure){0};
}

void departure_note(struct mirror_replica *r, struct view_replica *entry)
{
	const struct mirror *m = r->m;
	const struct marks_recent *recent = &m->marks->recent;
	assert(gate_is_held(m));
	entry->missed_shift = region_shift(m);
	entry->missed = changes_regions_at_risk(m);
	/* V19: a new engine has yet to take over the intents of its predecessor. */
	for_each_replica (other, m, m->set->in_sync)
		if (!other->changes->is_adopted &&
		    replica_region_shift(other->session->state.size_bytes) == entry->missed_shift)
			regions_or(&entry->missed, &other->session->state.intents);

	departure_forget(r);
	/* A mark of an earlier epoch is from before a change of replicas, or a revert. */
	const bool is_whole =
		!recent->gaps && recent->mark >= epoch_mark(m->set->view.epoch) && !has_unsettled(m);
	if (!is_whole || r->trust->failed || replica_may_lack(r))
		return;
	struct departure *d = &replica_changes_of(r)->departure;
	const struct pin *pin;
	*d = (struct departure){.seal_id = entry->seal_id, .mark = recent->mark};
	extent_list_append(&d->list, &recent->list);
	list_for_each (pin, &changes_of(m)->pins, link)
		extent_list_add(&d->list, pin->offset_bytes, pin->len_bytes);
	extent_list_merge(&d->list);
}

bool changes_lists_keep(struct mirror *m, const struct uuid *seal_id)
{
	const struct gathered *gathered = changes_of(m)->gathered;
	struct request q = {call_list_keep(seal_id)};
	uint32_t keepers = 0;
	bool is_departure = false;
	if (gathered && gathered->has_damage)
		return true; /* no list names that block, so the return compares the recorded regions */
	for_each_replica (r, m, m->set->all) {
		is_departure |= uuid_equal(&replica_entry(r)->seal_id, seal_id);
		keepers |= replica_is_in_sync(r) ? r->bit : 0;
	}
	if (is_departure && keepers)
		request_once(m, &q, keepers);
	return !q.pending;
}

/* Its own list and that of one in-sync replica tell where it differs from that one's layer. Where the in-sync
 * replicas' layers differ, their resync has written to a later one of each. */
bool departure_fetch(struct mirror_replica *r)
{
	struct mirror *m = r->m;
	const struct departure *known = &r->changes->departure;
	const uint64_t epoch = m->set->view.epoch, departures = m->set->departures,
		       session = r->session->number;
	struct departure d = {
		.seal_id = replica_entry(r)->seal_id, .mark = m->marks->floor, .is_listed = true};
	struct recent_list list = {0};
	if (uuid_is_nil(&d.seal_id) || (known->is_listed && uuid_equal(&known->seal_id, &d.seal_id)))
		return false;
	const bool has_own = !has_unsettled(m) && list_fetch(r, &d.seal_id, &list, &d.list) == 0;
	bool has_one = false, has_all = true;
	for_each_replica (other, m, has_own ? m->set->in_sync : 0) {
		const bool has_list = list_fetch(replica_hold(other), &d.seal_id, &list, &d.list) == 0;
		has_one |= has_list;
		has_all &= has_list;
		replica_release(other);
	}
	free(list.entries);
	if (!has_one || epoch != m->set->view.epoch || departures != m->set->departures ||
	    session != r->session->number) {
		free(d.list.extents);
		return false;
	}
	extent_list_merge(&d.list);
	departure_forget(r);
	replica_changes_of(r)->departure = d;
	return has_all;
}

uint64_t departure_skip(const struct mirror_replica *r, const struct uuid *layer_id, uint64_t offset_bytes,
			uint64_t end_bytes)
{
	const struct extent_list *list = &r->changes->departure.list;
	if (!uuid_equal(&r->changes->departure.seal_id, layer_id))
		return 0;
	const uint32_t i = extent_list_find(list, offset_bytes);
	const uint64_t next_bytes = i < list->count ? list->extents[i].begin_bytes : end_bytes;
	return u64_min(u64_max(next_bytes, offset_bytes), end_bytes) - offset_bytes;
}

uint64_t departure_span(const struct mirror_replica *r, const struct uuid *layer_id, uint64_t offset_bytes,
			uint64_t len_bytes)
{
	const struct departure *d = &r->changes->departure;
	const struct block_range *extents = d->list.extents;
	const uint64_t end_bytes = offset_bytes + len_bytes;
	if (!uuid_equal(&d->seal_id, layer_id))
		return len_bytes;
	for (uint32_t k = extent_list_find(&d->list, offset_bytes);
	     d->is_listed && k + 1 < d->list.count && extents[k].end_bytes < end_bytes; k++)
		if (extents[k + 1].begin_bytes - extents[k].end_bytes > GAP_BYTES_MAX)
			return extents[k].end_bytes - offset_bytes;
	const uint32_t i = extent_list_find(&d->list, end_bytes);
	if (i == 0 || (i < d->list.count && extents[i].begin_bytes < end_bytes))
		return len_bytes;
	return extents[i - 1].end_bytes > offset_bytes ? extents[i - 1].end_bytes - offset_bytes : len_bytes;
}

static bool replica_has_intent(const struct mirror_replica *r, uint64_t offset_bytes)
{
	const struct replica_state *state = &r->session->state;
	return offset_bytes < state->size_bytes &&
	       regions_has(&state->intents,
			   (uint32_t)(offset_bytes >> replica_region_shift(state->size_bytes)));
}

bool replica_may_have_missed(const struct mirror_replica *r, uint64_t offset_bytes)
{
	const struct view_replica *e = replica_entry(r);
	if (uuid_is_nil(&e->seal_id) || offset_bytes >> e->missed_shift >= REPLICA_REGIONS)
		return true;
	if (departure_skip(r, &e->seal_id, offset_bytes, offset_bytes + POOL_BLOCK_BYTES))
		return false;
	/* Its own intents are added to the set's when its rebuild begins. */
	return regions_has(&e->missed, (uint32_t)(offset_bytes >> e->missed_shift)) ||
	       (e->role == VIEW_ABSENT && replica_has_intent(r, offset_bytes));
}

void changes_layers_compared(struct mirror_replica *r, bool are_equal, uint64_t departures)
{
	replica_changes_of(r)->is_compared = are_equal;
	replica_changes_of(r)->compared_departures = departures;
}

void changes_role_changed(struct mirror_replica *r, enum view_role before)
{
	struct mirror *m = r->m;
	struct replica_changes *own = replica_changes_of(r);
	if (replica_entry(r)->role == VIEW_JOINING) {
		own->is_adopted = true;
		own->is_compared = false;
	}
	if (!replica_is_in_sync(r))
		return;
	departure_forget(r);
	/* After a salvage it may be the first in-sync replica to answer. A rebuilt one was given the volume's size. */
	if (before == VIEW_ABSENT || !volume_size(m)) {
		const uint64_t size_bytes = u64_max(volume_size(m), r->session->state.size_bytes);
		changes_resize(m, size_bytes, replica_region_shift(size_bytes) != region_shift(m));
	}
	if (before == VIEW_ABSENT) {
		own->is_adopted = false;
		unsettled_mark_lacking(m, r->bit);
		changes_opened(r, true);
	}
}
