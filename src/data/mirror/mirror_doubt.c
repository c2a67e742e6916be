/*
 * mirror_doubt.c: finds the unverified blocks that a crash has left on a replica, and has them decided while the evidence lasts (V19).
 *
 * A resync does that for its regions. But there is none for a replica that was only killed and lost its log of checksums, nor for the only one in
 * sync. Left alone, such a block would outlive its write intent and the other replicas, or become part of a clone, and then count as damage.
 *
 * Reads and writes do not wait for this. Snapshots do, and the write intents stay.
 */
#include "data/mirror/mirror_repair.h"
#include "data/mirror/mirror_skip.h"

#define STEP_BYTES (4 * MiB) /* about one page of checksums */

static bool is_left_alone(const struct mirror *m)
{
	return m->view.replica_count > 1 && copies_at_most_one(mirror_copies_members(m));
}

void mirror_doubts_note(struct copy *c)
{
	const enum view_role role = mirror_copy_entry(c)->role;
	/* A restart makes the replica forget its doubts, but not its power cut. An earlier engine may have put the search off. */
	if (!c->state.has_doubts && !(c->state.was_off && role == VIEW_MEMBER && is_left_alone(c->m)))
		return;
	if (role == VIEW_MEMBER && copies_at_most_one(mirror_copies_members(c->m)))
		memset(&c->doubts, 0xff, sizeof(c->doubts)); /* it keeps no intents */
	else if (view_role_is_in(role)) /* the rebuild of any other rewrites what it cannot read */
		regions_or(&c->doubts, &c->state.intents);
	c->has_doubts = !regions_empty(&c->doubts);
	mirror_copy_doubts_set(c, c->has_doubts);
}

struct copy *mirror_copy_in_doubt(const struct mirror *m)
{
	for (uint32_t i = 0; m->claimed && i < m->view.replica_count; i++)
		if (m->view.replicas[i].role == VIEW_MEMBER && m->copies[i]->has_doubts)
			return m->copies[i];
	return NULL;
}

/* After a power cut a returning replica can tell damage from a write, so the last one in sync accepts nothing before it has to. */
struct copy *mirror_copy_to_search(const struct mirror *m)
{
	struct copy *c = mirror_copy_in_doubt(m);
	return c && c->state.was_off && is_left_alone(m) && !m->orders_put_off ? NULL : c;
}

/* After a later power cut, the old checksum would pass for that of the flushed data, and an offline replica could bring that data back. */
bool mirror_doubts_hold_flush(const struct mirror *m)
{
	const struct copy *c = mirror_copy_in_doubt(m);
	return c && !c->state.was_off && is_left_alone(m);
}

/* As a client's read that the replica has refused: it is repaired from another, or they decide together. */
static void block_decide(struct copy *c, uint64_t offset_bytes)
{
	struct mirror *m = c->m;
	struct range range;
	mirror_range_lock(&m->ranges, &range, offset_bytes, offset_bytes + POOL_BLOCK_BYTES, false);
	struct reading r = {.ask = mirror_layer_ask,
			    .data = mem_alloc(POOL_BLOCK_BYTES),
			    .offset_bytes = offset_bytes,
			    .len_bytes = POOL_BLOCK_BYTES,
			    .could_not = mirror_copy_bit(c),
			    .err = OXE_IO};
	if (regions_empty(&m->unsettled))
		(void)!mirror_reading_data(m, &r); /* it notes a block that is lost */
	free(r.data);
	mirror_range_unlock(&m->ranges, &range);
}

static bool search_goes_on(const struct copy *c, uint64_t session)
{
	const struct mirror *m = c->m;
	return !mirror_over(m) && mirror_copy_to_search(m) == c && c->session == MIRROR_OPEN &&
	       c->session_number == session && regions_empty(&m->unsettled);
}

void mirror_doubts_region_read(struct mirror *m, uint32_t region)
{
	for (uint32_t i = 0; i < m->view.replica_count; i++)
		regions_remove(&m->copies[i]->doubts, region);
}

void mirror_doubts_search(struct copy *c)
{
	struct mirror *m = c->m;
	const uint64_t session = mirror_copy_hold(c)->session_number;
	const unsigned shift = replica_region_shift(m->size_bytes);
	const struct uuid since_id =
		m->snapshot_count ? m->snapshots[m->snapshot_count - 1].id : (struct uuid){0};
	struct skip skip = {.end_bytes = m->size_bytes};
	for (uint64_t at = 0; search_goes_on(c, session);) {
		uint32_t sums[STEP_BYTES / POOL_BLOCK_BYTES], region = regions_next(&c->doubts, 0);
		for (; region < at >> shift; region = regions_next(&c->doubts, region))
			regions_remove(&c->doubts, region);
		at = u64_max(at, (uint64_t)region << shift);
		if (at >= skip.end_bytes) {
			c->doubts = (struct replica_regions){{0}};
			c->has_doubts = false;
			break;
		}
		mirror_turn_renew(&m->turns[MIRROR_QUEUE_RESYNCS]);
		skip.since_id = uuid_is_nil(&since_id) || skip.lacks_since ? NULL : &since_id;
		uint64_t len_bytes = mirror_skip(&skip, &(struct skip_side){c, NULL}, 1, at);
		if (len_bytes == 0 && search_goes_on(c, session)) {
			len_bytes = u64_min(STEP_BYTES, skip.end_bytes - at);
			const int err = replica_run(c->replica, call_unverified(NULL, at, len_bytes, sums));
			const bool is_known = mirror_copy_answered(c, session, err) && !err;
			for (uint64_t b = 0; is_known && b < len_bytes / POOL_BLOCK_BYTES; b++)
				if (sums[b] && search_goes_on(c, session))
					block_decide(c, at + b * POOL_BLOCK_BYTES);
		}
		at += len_bytes;
	}
	mirror_copy_release(c);
	mirror_kick(m);
}
