/*
 * doubts.c: finds the unverified blocks that a crash has left on a replica, and has them decided while the evidence
 * lasts (V19). The table of format3_ops.h is at the end.
 *
 * A resync does that for its regions. But there is none for a replica that was only killed and lost its log of
 * checksums, nor for the only one in sync. Left alone, such a block would outlive its intent and the other
 * replicas, or become part of a clone, and then count as damage.
 *
 * Reads and writes do not wait for the search. Snapshots do, and the intents stay.
 */
#include "data/replication/format3/private.h"

#define STEP_BYTES (4 * MiB) /* about one page of checksums */

static bool is_left_alone(const struct mirror *m)
{
	return !at_most_one(m->set->all) && at_most_one(m->set->in_sync);
}

static void doubts_note(struct mirror_replica *r)
{
	const struct replica_state *state = &r->session->state;
	/* A restart makes the replica forget its doubts, but not its power cut. An earlier engine may have put the
	 * search off. */
	const bool has_doubts =
		state->has_doubts || (state->was_off && replica_is_in_sync(r) && is_left_alone(r->m));
	if (r->doubts)
		r->doubts->is_untold = false;
	if (!has_doubts)
		return;
	struct doubts *d = r->doubts = r->doubts ?: part_new(&r->parts, sizeof(*d));
	if (r->bit == r->m->set->in_sync)
		memset(&d->regions, 0xff, sizeof(d->regions)); /* it keeps no bitmap */
	else if (replica_is_active(r)) /* the rebuild of any other rewrites what it cannot read */
		regions_or(&d->regions, &state->intents);
	d->is_untold = d->needs_search = !regions_empty(&d->regions);
}

static struct mirror_replica *doubted_replica(const struct mirror *m, enum doubt doubt)
{
	for_each_replica (r, m, m->set->in_sync) {
		if (!replica_has_doubts(r))
			continue;
		const bool was_off = r->session->state.was_off;
		/* After a power cut a returning replica can tell damage from a write, so the last one in sync accepts
		 * nothing before it has to. */
		if (doubt == DOUBT_TO_SEARCH && was_off && is_left_alone(m) && !m->gate->orders_put_off)
			return NULL;
		/* After a later power cut, the old checksum would pass for that of the flushed data, and an offline
		 * replica could bring that data back. */
		return doubt != DOUBT_HOLDING_FLUSH || (!was_off && is_left_alone(m)) ? r : NULL;
	}
	return NULL;
}

static void doubts_subtract(const struct mirror *m, struct replica_regions *regions)
{
	for_each_replica (r, m, doubted_replica(m, DOUBT_TO_SEARCH) ? m->set->in_sync : 0)
		if (replica_has_doubts(r))
			regions_subtract(regions, &r->doubts->regions);
}

static void doubts_region_read(struct mirror *m, uint32_t region)
{
	for_each_replica (r, m, m->set->all)
		if (r->doubts)
			regions_remove(&r->doubts->regions, region);
}

static bool doubts_are_over(struct mirror_replica *r, bool was_told)
{
	if (r->doubts && was_told)
		r->doubts->is_untold = false;
	return r->doubts && r->doubts->is_untold && !r->doubts->needs_search;
}

/* ---- the search ---- */

/* As a client's read that the replica has refused: it is repaired from another, or they decide together. */
static void block_decide(struct mirror_replica *r, uint64_t offset_bytes)
{
	struct mirror *m = r->m;
	struct range range;
	gate_range_lock(m, &range, offset_bytes, offset_bytes + POOL_BLOCK_BYTES, false);
	uint8_t *data = mem_alloc(POOL_BLOCK_BYTES);
	struct reading reading = {call_layer_read(NULL, data, offset_bytes, POOL_BLOCK_BYTES), r->bit,
				  OXE_IO};
	if (!has_unsettled(m))
		(void)!reading_data(m, &reading); /* it notes a block that is lost */
	free(data);
	gate_range_unlock(m, &range);
}

/* It gives way when a region needs a resync. */
static bool search_goes_on(const struct mirror_replica *r, uint64_t session)
{
	const struct mirror *m = r->m;
	return !mirror_over(m) && doubted_replica(m, DOUBT_TO_SEARCH) == r && session_lasts(r, session) &&
	       !has_unsettled(m);
}

static void doubts_search(struct mirror_replica *r, struct turn *turn)
{
	struct mirror *m = r->m;
	struct doubts *d = r->doubts;
	const uint64_t session = replica_hold(r)->session->number;
	const unsigned shift = region_shift(m);
	const struct uuid since_id = snapshot_latest_id(m);
	struct skip skip = {.end_bytes = volume_size(m)};
	for (uint64_t at = 0, len_bytes; search_goes_on(r, session); at += len_bytes) {
		uint32_t sums[STEP_BYTES / POOL_BLOCK_BYTES], region = regions_next(&d->regions, 0);
		for (; region < at >> shift; region = regions_next(&d->regions, region))
			regions_remove(&d->regions, region);
		at = u64_max(at, (uint64_t)region << shift);
		if (at >= skip.end_bytes) {
			*d = (struct doubts){.is_untold = d->is_untold};
			break;
		}
		turn_renew(turn);
		skip.since_id = uuid_is_nil(&since_id) || skip.lacks_since ? NULL : &since_id;
		len_bytes = skip_ahead(&skip, &(struct skip_side){r, NULL}, 1, at);
		if (len_bytes > 0 || !search_goes_on(r, session))
			continue;
		len_bytes = u64_min(STEP_BYTES, skip.end_bytes - at);
		const bool is_known = session_call(r, call_unverified(NULL, at, len_bytes, sums)) == 0;
		for (uint64_t b = 0; is_known && b < len_bytes / POOL_BLOCK_BYTES; b++)
			if (sums[b] && search_goes_on(r, session))
				block_decide(r, at + b * POOL_BLOCK_BYTES);
	}
	replica_release(r);
	mirror_kick(m);
}

/* ---- the table ---- */

void format3_init(struct mirror *m)
{
	static const struct format3_ops ops = {
		bitmap_wait,	 bitmap_is_wanted, bitmap_update,      bitmap_reset,	  rewrite_prepare,
		rewrite_note,	 rewrites_prune,   unverified_prove,   unverified_accept, doubts_note,
		doubted_replica, doubts_subtract,  doubts_region_read, doubts_search,	  doubts_are_over};
	m->format3 = &ops;
	m->format3_state = part_new(&m->parts, sizeof(*m->format3_state));
}

void format3_free(struct mirror *m)
{
	free(m->format3_state->bitmap.burst.missed);
	free(m->format3_state->rewrites.slots);
}
