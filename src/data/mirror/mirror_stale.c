/*
 * mirror_stale.c: one block from a replica that may lack writes, for the in-sync replicas that cannot read it (V20).
 *
 * A repair takes only data that matches the stored checksum. But an older version of a block can have the same checksum, so one of these must hold too:
 *
 *     the block has not changed since a layer that the replica has right
 *     it has not changed since the replica left, and was not being written then
 *     the replica only lost power, and is not owed a write of that block (mirror_owed.c)
 *     the replica is being rebuilt, and was given the write
 *     the damaged disk holds the same bytes, but for at most 32 consecutive bits. Two blocks with one CRC never differ so little
 *
 * As a last resort, the second and third need not rule out a write that was cached or under way as the replica left or lost power. If a crash
 * interrupted that write, the version before it is valid. If none did, the bytes that would be accepted instead are damaged for certain.
 */
#include "base/bytes.h"
#include "data/mirror/mirror_repair.h"
#include "data/mirror/torn_block.h"
#include "data/store/placeholder.h"

#define SLOW_CALL_NS (100 * NS_PER_MS)
#define BURST_BYTES  4u

int mirror_block_is_changed(struct copy *c, const struct uuid *layer_id, const struct uuid *since_id,
			    uint64_t offset_bytes, bool *is_changed)
{
	struct vol_extent extent;
	size_t count = 0;
	const uint64_t session = c->session_number;
	*is_changed = true;
	if (c->session != MIRROR_OPEN)
		return OXE_CLOSED;
	int err = replica_run(c->replica, call_layer_extents(layer_id, since_id, offset_bytes,
							     POOL_BLOCK_BYTES, &extent, 1, &count));
	if (!mirror_copy_answered(c, session, err))
		return OXE_CLOSED;
	if (!err && count)
		*is_changed = extent.flags & VOL_EXTENT_CHANGED;
	return err;
}

bool mirror_copy_has_intent(const struct copy *c, uint64_t offset_bytes)
{
	return offset_bytes < c->state.size_bytes &&
	       regions_has(&c->state.intents,
			   (uint32_t)(offset_bytes >> replica_region_shift(c->state.size_bytes)));
}

bool mirror_copy_may_have_missed(const struct copy *c, uint64_t offset_bytes)
{
	const struct view_replica *e = mirror_copy_entry(c);
	if (uuid_is_nil(&e->seal_id) || offset_bytes >> e->missed_shift >= REPLICA_REGIONS)
		return true;
	if (mirror_departure_skip(c, &e->seal_id, offset_bytes, offset_bytes + POOL_BLOCK_BYTES))
		return false;
	/* Its own intents are added to the set's when it joins. */
	return regions_has(&e->missed, (uint32_t)(offset_bytes >> e->missed_shift)) ||
	       (e->role == VIEW_ABSENT && mirror_copy_has_intent(c, offset_bytes));
}

/* Where the replica may have the block. */
struct place {
	struct uuid id;	     /* nil: its head */
	struct uuid twin_id; /* the in-sync replicas' layer that has the same version; nil: none is known */
	bool is_current;     /* it has the version of the in-sync replicas' heads */
};

/* Its head, the new head of a rebuild, and its layers, the latest first: it may have missed a revert or a merge. */
static size_t places_list(struct copy *c, const struct wanted_block *w, struct place *places)
{
	const uint64_t offset_bytes = w->offset_bytes;
	struct mirror *m = c->m;
	struct replica_layer *layers = mem_alloc(REPLICA_LAYERS_MAX * sizeof(*layers));
	size_t count = 0, layer_count = 0;
	const uint64_t session = c->session_number;
	mirror_copy_read_begin(c);
	int err = replica_run(c->replica, call_layers(layers, REPLICA_LAYERS_MAX, &layer_count, NULL));
	mirror_copy_read_end(c);
	const bool is_listed = mirror_copy_answered(c, session, err) && !err;
	layer_count = is_listed ? layer_count : 0;

	/* Replicas may differ in an internal layer, in a region that one has missed or that waits for its resync. */
	const struct view_replica *e = mirror_copy_entry(c);
	const bool takes_writes =
		view_role_is_in(e->role) && !regions_has(&m->unsettled, region_of(m, offset_bytes));
	const bool may_have_missed =
		w->is_last_resort ? uuid_is_nil(&e->seal_id) : mirror_copy_may_have_missed(c, offset_bytes);
	const bool left_with_it = !may_have_missed && !mirror_copy_went_back(c) && !c->is_ahead;
	const bool has_same_layers =
		left_with_it || (takes_writes && (e->role == VIEW_MEMBER || c->is_compared));
	const bool has_old_head =
		is_listed && mirror_layer_index(layers, layer_count, &e->seal_id) == layer_count;

	places[count++] = (struct place){
		.twin_id = left_with_it && has_old_head ? e->seal_id : (struct uuid){{0}},
		.is_current = e->role == VIEW_MEMBER &&
			      (w->is_last_resort || !mirror_copy_is_owed_block(c, offset_bytes))};
	places[count++] = (struct place){.id = m->options.volume_id, .is_current = takes_writes};
	while (layer_count-- > 0) {
		const struct replica_layer *own = &layers[layer_count],
					   *theirs = mirror_snapshot_find(m, &own->id);
		const bool is_twin = theirs ? incarnation_equal(INCARNATION_OF(theirs), INCARNATION_OF(own))
					    : has_same_layers && pool_name_is_system(own->name);
		places[count++] =
			(struct place){.id = own->id, .twin_id = is_twin ? own->id : (struct uuid){{0}}};
	}
	free(layers);
	return count;
}

static bool layers_prove(const struct wanted_block *w, struct copy *damaged, const struct place *place)
{
	bool is_changed;
	if (uuid_is_nil(&place->twin_id))
		return place->is_current && !w->layer_id;
	if (w->layer_id && uuid_equal(w->layer_id, &place->twin_id))
		return true;
	return mirror_block_is_changed(damaged, w->layer_id, &place->twin_id, w->offset_bytes, &is_changed) ==
		       0 &&
	       !is_changed;
}

/* Equal bytes prove nothing: a stale replica also has those that a lost write leaves. */
static bool differs_by_a_burst(const uint8_t *a, const uint8_t *b)
{
	size_t first = 0, end = POOL_BLOCK_BYTES;
	while (first < end && a[first] == b[first])
		first++;
	while (first < end && a[end - 1] == b[end - 1])
		end--;
	return first < end && end - first <= BURST_BYTES;
}

/* The damaged replicas on which a small difference is no acknowledged write. One of several stores the checksum of each, if it has raw reads. */
static uint32_t comparable_set(const struct mirror *m, const struct wanted_block *w)
{
	const bool has_checksums = w->written && !copies_at_most_one(mirror_copies_members(m));
	return has_checksums ? w->damaged : w->damaged & ~w->may_be_newer;
}

static bool is_proven(struct copy *c, const struct wanted_block *w, const struct place *place,
		      const uint8_t *data)
{
	/* What a rebuilding replica was not given reads as zeroes. */
	const bool may_be_absent =
		c->state.is_joining && bytes_are_zero(data, POOL_BLOCK_BYTES) && !uuid_is_nil(&place->id);
	for (uint32_t left = w->damaged; left; left &= left - 1) {
		const unsigned i = (unsigned)__builtin_ctz(left);
		if ((w->raw_read & comparable_set(c->m, w)) >> i & 1 && differs_by_a_burst(w->raw[i], data))
			return true;
		if (!may_be_absent && layers_prove(w, c->m->copies[i], place))
			return true;
	}
	return false;
}

/* The replica cannot read the block either. True: its bytes and those of a damaged disk make up `data`, which matches the stored checksum. */
static bool parts_combine(struct copy *c, struct wanted_block *w, const struct uuid *layer_id, uint8_t *data)
{
	struct mirror *m = c->m;
	const uint64_t session = c->session_number;
	mirror_copy_read_begin(c);
	const int err = replica_run(c->replica, call_raw_read(layer_id, data, w->offset_bytes));
	mirror_copy_read_end(c);
	if (!mirror_copy_answered(c, session, err) || err)
		return false;
	if (placeholder_has_candidate(data)) {
		mirror_candidate_unpack(c, w, layer_id, data);
		return false;
	}
	if (!w->raw_read || !mirror_wanted_sum(m, w))
		return false;
	struct torn_block *t = mem_zalloc(sizeof(*t));
	t->count = 2;
	t->stored[0] = w->sum;
	memcpy(t->found[0], w->raw[__builtin_ctz(w->raw_read)], POOL_BLOCK_BYTES);
	memcpy(t->found[1], data, POOL_BLOCK_BYTES);
	const bool matches = torn_block_merge(t) == TORN_VERIFIED;
	memcpy(data, t->merged, POOL_BLOCK_BYTES);
	free(t);
	return matches;
}

/* Progress: an offline replica may be slow, nothing removes it for that, and it is asked for one layer after another. */
static bool is_left_for_later(const struct copy *c, const struct wanted_block *w)
{
	return w->may_hurry && mirror_copy_entry(c)->role == VIEW_ABSENT &&
	       mirror_calls_delay_ns(c->calls) >= SLOW_CALL_NS &&
	       mirror_waited_ns(c->m) >= c->m->times.stall_ns;
}

bool mirror_stale_offer(struct copy *c, struct wanted_block *w)
{
	struct mirror *m = c->m;
	const uint64_t session = c->session_number;
	assert(m->inside > 0 && !(w->damaged & mirror_copy_bit(c)));
	if (c->session != MIRROR_OPEN || is_left_for_later(c, w))
		return false;
	mirror_raw_read(m, w, comparable_set(m, w));
	uint8_t *data = mem_alloc(POOL_BLOCK_BYTES);
	struct place *places = mem_alloc((REPLICA_LAYERS_MAX + 2) * sizeof(*places));
	const size_t count = places_list(c, w, places);
	bool is_rescued = false;
	for (const struct place *p = places; !is_rescued && p < places + count; p++) {
		if (c->session != MIRROR_OPEN || c->session_number != session || is_left_for_later(c, w))
			break;
		const struct uuid *id = uuid_is_nil(&p->id) ? NULL : &p->id;
		mirror_copy_read_begin(c);
		int err =
			replica_run(c->replica, call_layer_read(id, data, w->offset_bytes, POOL_BLOCK_BYTES));
		mirror_copy_read_end(c);
		if (!mirror_copy_answered(c, session, err))
			break;
		const uint32_t bit = mirror_copy_bit(c) & mirror_copies_members(m);
		w->is_damaged_elsewhere |= err == OXE_IO && !id && bit && !w->found[__builtin_ctz(bit)];
		if (err && !(err == OXE_IO && parts_combine(c, w, id, data)))
			continue;
		if (is_proven(c, w, p, data))
			is_rescued = mirror_repair(m, w->damaged, w->layer_id, data, w->offset_bytes,
						   POOL_BLOCK_BYTES);
		else
			mirror_candidate_offer(c, w, data);
	}
	free(places);
	free(data);
	return is_rescued;
}
