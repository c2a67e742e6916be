/*
 * rescue.c: a block that no in-sync replica can read, taken from one that may lack writes (V20).
 *
 * Such a replica may hold any version of the block, and each matches its own checksums. A repair takes only data
 * that matches the stored checksum. Where that is a hash, the match is the proof. But an older version can have the
 * same CRC, so then one of these must hold too:
 *
 *     the block has not changed since a layer that the replica has right
 *     it has not changed since the replica left, and was not being written then
 *     the replica only lost power, and is not owed a write of that block
 *     the replica is being rebuilt, and was given the write
 *     the damaged disk holds the same bytes, but for at most 32 consecutive bits. Two blocks with one CRC never
 *     differ so little
 */
#include "data/replication/repair/private.h"
#include "data/replication/repair/torn_block.h"
#include "data/store/block_checksum.h"
#include "data/store/placeholder.h"

#define SLOW_CALL_NS (100 * NS_PER_MS)
#define BURST_BYTES  4u

/* Where the replica may have the block. */
struct place {
	struct uuid id;	     /* nil: its head */
	struct uuid twin_id; /* the in-sync replicas' layer that has the same version; nil: none is known */
	bool is_current;     /* it has the version of the in-sync replicas' heads */
};

/* Its head, the new head of a rebuild, and its layers, the latest first: it may have missed a revert or a merge. */
static size_t places_list(struct mirror_replica *r, const struct wanted_block *w, struct place *places)
{
	const struct mirror *m = r->m;
	struct replica_layer *layers = mem_alloc(REPLICA_LAYERS_MAX * sizeof(*layers));
	size_t count = 0, layer_count = 0;
	const bool is_listed =
		session_read(r, call_layers(layers, REPLICA_LAYERS_MAX, &layer_count, NULL)) == 0;
	layer_count = is_listed ? layer_count : 0;

	/* Replicas may differ in an internal layer, in a region that one has missed or that is unsettled. */
	const struct view_replica *e = replica_entry(r);
	const bool takes_writes =
		replica_is_active(r) && !region_is_unsettled(m, region_of(m, w->offset_bytes));
	const bool may_have_missed = replica_may_have_missed(r, w->offset_bytes);
	const bool left_with_it = !may_have_missed && !replica_went_back(r) && !r->marks->is_ahead;
	const bool has_same_layers =
		left_with_it || (takes_writes && (replica_is_in_sync(r) || r->changes->is_compared));
	const bool has_old_head = is_listed && layer_index(layers, layer_count, &e->seal_id) == layer_count;

	places[count++] = (struct place){
		.twin_id = left_with_it && has_old_head ? e->seal_id : (struct uuid){{0}},
		.is_current = replica_is_in_sync(r) && !replica_is_owed_block(r, w->offset_bytes)};
	places[count++] = (struct place){.id = m->options.volume_id, .is_current = takes_writes};
	while (layer_count-- > 0) {
		const struct replica_layer *own = &layers[layer_count], *theirs = snapshot_by_id(m, &own->id);
		const bool is_twin = theirs ? incarnation_equal(INCARNATION_OF(theirs), INCARNATION_OF(own))
					    : has_same_layers && pool_name_is_system(own->name);
		places[count++] =
			(struct place){.id = own->id, .twin_id = is_twin ? own->id : (struct uuid){{0}}};
	}
	free(layers);
	return count;
}

static bool layers_prove(const struct wanted_block *w, struct mirror_replica *damaged,
			 const struct place *place)
{
	bool is_changed;
	if (uuid_is_nil(&place->twin_id))
		return place->is_current && !w->layer_id;
	if (w->layer_id && uuid_equal(w->layer_id, &place->twin_id))
		return true;
	return block_change_ask(damaged, w->layer_id, &place->twin_id, w->offset_bytes, &is_changed) == 0 &&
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

/* The damaged replicas that have stored the hash of `data`. */
static uint32_t hash_proves(struct mirror *m, struct wanted_block *w, const uint8_t *data)
{
	const uint32_t hash = checksum_hash(data);
	uint32_t set = 0;
	(void)wanted_sum(m, w);
	for_each_replica (r, m, w->has_sums ? w->damaged : 0)
		set |= w->stored[replica_index(r)] == hash ? r->bit : 0;
	return set;
}

/* The damaged replicas for which `data` is the right version, if it matches their checksum. */
static uint32_t proven_set(const struct mirror_replica *r, struct wanted_block *w, const struct place *place,
			   const uint8_t *data)
{
	/* What a rebuilding replica was not given reads as zeroes. */
	const bool may_be_absent = r->session->state.is_joining && bytes_are_zero(data, POOL_BLOCK_BYTES) &&
				   !uuid_is_nil(&place->id);
	uint32_t set = 0;
	for_each_replica (damaged, r->m, w->damaged) {
		/* That rests on this disk's own checksum, so it says nothing about the others. */
		if ((w->raw_read & ~w->interrupted & damaged->bit) &&
		    differs_by_a_burst(w->raw[replica_index(damaged)], data))
			set |= damaged->bit;
		if (set == w->damaged || (!may_be_absent && layers_prove(w, damaged, place)))
			return w->damaged;
	}
	return set | hash_proves(r->m, w, data);
}

/* The replica cannot read the block either. True: its bytes and those of a damaged disk make up `data`, which
 * matches the stored checksum. */
static bool parts_combine(struct mirror_replica *r, struct wanted_block *w, const struct uuid *layer_id,
			  uint8_t *data)
{
	if (session_read(r, call_raw_read(layer_id, data, w->offset_bytes)))
		return false;
	if (placeholder_has_candidate(data)) {
		candidate_unpack(r, w, layer_id, data);
		return false;
	}
	if (!w->raw_read)
		return false;
	const uint32_t first = (uint32_t)__builtin_ctz(w->raw_read), agreed = wanted_sum(r->m, w);
	if (!w->has_sums)
		return false;
	struct torn_block *t = mem_zalloc(sizeof(*t));
	t->count = 2;
	t->stored[0] = agreed ?: w->stored[first];
	memcpy(t->found[0], w->raw[first], POOL_BLOCK_BYTES);
	memcpy(t->found[1], data, POOL_BLOCK_BYTES);
	const bool matches = torn_block_merge(t) == TORN_VERIFIED;
	memcpy(data, t->merged, POOL_BLOCK_BYTES);
	free(t);
	return matches;
}

/* Disks that are damaged in different places still have the block between them. Only a hash proves the result: a
 * CRC also fits a mixture of versions, if each sector has its own. */
static bool damaged_combine(struct mirror *m, struct wanted_block *w)
{
	if (at_most_one(w->damaged))
		return false;
	rescue_raw_read(m, w, w->damaged);
	if (at_most_one(w->raw_read))
		return false;
	(void)wanted_sum(m, w);
	struct torn_block *t = torn_block_gather(m, w, w->damaged);
	const uint32_t proven = torn_block_merge(t) == TORN_VERIFIED ? hash_proves(m, w, t->merged) : 0;
	const bool is_repaired =
		repair_offer(m, proven, w->layer_id, t->merged, w->offset_bytes, POOL_BLOCK_BYTES);
	if (is_repaired)
		LOG_INFO("block.rescued",
			 "repaired a block that no in-sync replica could read, from their undamaged parts",
			 F_VOLUME(m), F_POOL(replica_first(m, proven)), F_U64("offset", w->offset_bytes));
	free(t);
	return is_repaired;
}

/* Progress: an offline replica may be slow, nothing removes it for that, and it is asked layer by layer. */
static bool is_left_for_later(const struct mirror_replica *r, const struct wanted_block *w)
{
	return w->may_hurry && !replica_is_active(r) && session_delay_ns(r) >= SLOW_CALL_NS &&
	       sessions_waited_ns(r->m) >= r->m->times.stall_ns;
}

/* Looks for the block on a replica that may lack writes. True: one of w->damaged can read it now. */
static bool rescue_from(struct mirror_replica *r, struct wanted_block *w)
{
	struct mirror *m = r->m;
	const uint64_t session = r->session->number;
	assert(m->gate->inside > 0 && !(w->damaged & r->bit));
	if (!session_is_open(r) || is_left_for_later(r, w))
		return false;
	rescue_raw_read(m, w, w->damaged);
	uint8_t *data = mem_alloc(POOL_BLOCK_BYTES);
	struct place *places = mem_alloc((REPLICA_LAYERS_MAX + 2) * sizeof(*places));
	const struct place *end = places + places_list(r, w, places);
	bool is_rescued = false;
	for (const struct place *p = places; !is_rescued && p < end; p++) {
		const struct uuid *id = uuid_is_nil(&p->id) ? NULL : &p->id;
		if (!session_lasts(r, session) || is_left_for_later(r, w))
			break;
		const int err = session_read(r, call_layer_read(id, data, w->offset_bytes, POOL_BLOCK_BYTES));
		if (call_is_lost(err))
			break;
		if (err && !(err == OXE_IO && parts_combine(r, w, id, data)))
			continue;
		const uint32_t proven = proven_set(r, w, p, data);
		if (proven)
			is_rescued = repair_offer(m, proven & ~w->interrupted, w->layer_id, data,
						  w->offset_bytes, POOL_BLOCK_BYTES) ||
				     (proven == w->damaged && !uuid_is_nil(&p->twin_id) &&
				      interrupted_replace(m, w, data));
		else
			candidate_offer(r, w, data);
	}
	free(places);
	free(data);
	return is_rescued;
}

bool rescue_block(struct mirror *m, uint32_t damaged, const struct uuid *layer_id, uint64_t offset_bytes,
		  bool blocks_others)
{
	assert(m->gate->inside > 0 && u64_is_aligned(offset_bytes, POOL_BLOCK_BYTES));
	assert(!(damaged & ~m->set->in_sync)); /* V20: only their checksums prove anything */
	struct wanted_block *w = wanted_new(damaged, layer_id, offset_bytes);
	const uint64_t sessions = sessions_sum(m, damaged);
	const bool is_known = interrupted_find(m, w);
	bool is_rescued = false;
	/* An interrupted block is decided now and for good, so that waits for every replica (V19). */
	w->may_hurry = blocks_others && !w->interrupted;
	for_each_replica (r, m, is_rescued ? 0 : ~damaged) {
		is_rescued = rescue_from(r, w);
		if (is_rescued)
			LOG_INFO("block.rescued",
				 "repaired a block that no in-sync replica could read, from another replica",
				 F_VOLUME(m), F_POOL(r), F_U64("offset", offset_bytes));
	}
	is_rescued = is_rescued || damaged_combine(m, w) || (is_known && interrupted_accept(m, w, sessions));
	if (!is_rescued)
		candidate_keep(m, w);
	free(w);
	return is_rescued;
}

bool rescue_for_all(struct mirror *m, const struct uuid *layer_id, uint64_t offset_bytes)
{
	for (uint32_t tries = 0; mirror_gate_enter(m) == 0; tries++) {
		/* In an unsettled region, the checksum of a replica that lost power may be that of an older write. */
		const uint32_t damaged = layer_id ? m->set->in_sync : sources_all(m, offset_bytes);
		const uint64_t sessions = sessions_sum(m, damaged);
		const bool is_rescued = rescue_block(m, damaged, layer_id, offset_bytes, false);
		const bool all_answered = sessions_last(m, damaged, sessions);
		mirror_gate_leave(m);
		if (is_rescued || all_answered) /* V12: unreachable is not lost */
			return is_rescued;
		mirror_back_off(m, tries);
	}
	return false;
}

int repair_block_offer(struct mirror *m, const void *data, uint64_t offset_bytes, bool needs_hash)
{
	struct wanted_block *w = wanted_new(sources_next(m, offset_bytes, 0), NULL, offset_bytes);
	/* A repair would take equal bytes as confirming an interrupted block. But a lost write leaves them too. */
	uint32_t set = interrupted_find(m, w) ? w->damaged & ~w->interrupted : 0;
	free(w);
	for_each_replica (r, m, needs_hash ? set : 0) {
		const uint32_t bit = r->bit;
		uint32_t sum;
		if (!stored_checksums_ask(m, bit, NULL, offset_bytes, POOL_BLOCK_BYTES, &sum) ||
		    sum != checksum_hash(data))
			set &= ~bit;
	}
	return repair_offer(m, set, NULL, data, offset_bytes, POOL_BLOCK_BYTES) ? 0 : OXE_DIFFERS;
}
