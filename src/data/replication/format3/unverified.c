/*
 * unverified.c: the replicas decide together about a block that none of them can verify after a crash (V19).
 *
 * The first row that applies counts:
 *
 *     a write may have been under way, and two disks' bytes have one CRC   not damaged: two disks do not fail alike
 *     another in-sync replica has stored the checksum of those bytes       not damaged
 *     the disks' sectors make up a block that is verified or confirmed     that block (repair/torn_block.h)
 *     another replica provably has the last flushed data                   that data (repair/rescue.c)
 *     a write explains what the disks hold, and nothing shows damage       accepted as on a single disk, and reported
 *     otherwise                                                            an error
 *
 * Here a CRC only rules damage out. Whether the replicas then hold the same is for the resync to find, by hash.
 */
#include "data/replication/format3/private.h"
#include "data/replication/repair/torn_block.h"

/* Stands in for the bitmap that a single in-sync replica does not keep: was the block at rest when some replica
 * left, and ever since? The layer that was sealed then shows it. A replica that cannot tell is taken to say yes. */
static bool predates_a_departure(struct mirror_replica *r, const struct wanted_block *w)
{
	for_each_replica (other, r->m, r->m->set->all) {
		const struct uuid seal_id = replica_entry(other)->seal_id;
		bool is_changed;
		if (replica_may_have_missed(other, w->offset_bytes))
			continue;
		const int err = block_change_ask(r, w->layer_id, &seal_id, w->offset_bytes, &is_changed);
		/* OXE_NOENT: a snapshot lies below the sealed layer, or that has been merged. */
		if (err == OXE_NOENT ? w->layer_id != NULL : err || !is_changed)
			return true;
	}
	return false;
}

static bool has_failed_write(const struct mirror *m, const struct wanted_block *w)
{
	return !w->layer_id && w->offset_bytes < volume_size(m) &&
	       unsettled_source(m, region_of(m, w->offset_bytes));
}

static bool may_have_been_written(struct mirror_replica *r, const struct wanted_block *w)
{
	const struct mirror *m = r->m;
	/* An internal layer may have been sealed since the crash. */
	const bool was_head = !w->layer_id || (replica_has_doubts(r) && !snapshot_by_id(m, w->layer_id));
	if (has_failed_write(m, w) || (was_head && replica_has_intent(r, w->offset_bytes)))
		return true;
	return at_most_one(m->set->in_sync) && !predates_a_departure(r, w);
}

/* If it has not, an acknowledged write may be newer than its checksums. */
static bool has_lost_power(const struct mirror_replica *r)
{
	return r->session->state.was_off || r->session->state.lacks_the_last || replica_may_lack(r);
}

/* Fills in what the in-sync replicas know. False: the block is unverified on none of w->damaged, or one did not
 * answer (V12). */
static bool evidence_gather(struct mirror *m, struct wanted_block *w)
{
	const uint32_t in_sync = m->set->in_sync;
	w->may_be_newer = w->damaged;
	w->sessions = sessions_sum(m, w->damaged);
	if (w->damaged & ~replicas_open(m))
		return false;
	/* A replica that may lack writes is no candidate, but it can confirm one. */
	for_each_replica (r, m, in_sync & replicas_open(m)) {
		uint32_t *found = &w->found[replica_index(r)];
		const int err = session_call(
			r, call_unverified(w->layer_id, w->offset_bytes, POOL_BLOCK_BYTES, found));
		if (call_is_lost(err))
			return false;
		*found = err ? 0 : *found;
		w->unverified |= *found ? w->damaged & r->bit : 0;
	}
	for_each_replica (r, m, w->unverified && !at_most_one(in_sync) ? in_sync : 0)
		if (!stored_checksums_ask(m, r->bit, w->layer_id, w->offset_bytes, POOL_BLOCK_BYTES,
					  &w->stored[replica_index(r)]))
			return false;
	uint32_t written = 0, may_be_newer = 0;
	for_each_replica (r, m, w->unverified) {
		if (!may_have_been_written(r, w))
			continue;
		written |= r->bit;
		may_be_newer |= has_lost_power(r) ? 0 : r->bit;
	}
	if (!sessions_last(m, w->damaged, w->sessions))
		return false;
	w->written = written;
	w->may_be_newer = may_be_newer;
	return w->unverified != 0;
}

/* The replicas of `set` keep what their disks hold; or with `data`, the first that can takes that. The others are
 * repaired from there. */
static bool block_accept(struct mirror *m, struct wanted_block *w, uint32_t set, const uint8_t *data)
{
	assert(set && !(set & ~w->unverified));
	w->is_accepted = !data && repair_offer(m, set, w->layer_id, NULL, w->offset_bytes, POOL_BLOCK_BYTES);
	for_each_replica (r, m,
			  data && !w->is_accepted && sessions_last(m, w->damaged, w->sessions) ? set : 0) {
		const int err =
			session_call(r, call_replace(w->layer_id, data, w->offset_bytes, POOL_BLOCK_BYTES));
		/* OXE_DIFFERS: it may have become readable, and then the next must not take another version. */
		if (call_is_lost(err) || err == OXE_DIFFERS)
			break;
		w->is_accepted = !err;
	}
	return w->is_accepted;
}

/* Of w->written, those that have changed the block since the latest snapshot. What a snapshot holds was flushed,
 * whatever its region says. */
static uint32_t heads_find(struct mirror *m, const struct wanted_block *w)
{
	uint32_t set = w->layer_id ? 0 : w->written;
	for_each_replica (r, m, m->set->snapshot_count ? set : 0) {
		const struct uuid since_id = snapshot_latest_id(m);
		bool is_changed;
		if (block_change_ask(r, NULL, &since_id, w->offset_bytes, &is_changed) == 0 && !is_changed)
			set &= ~r->bit;
	}
	return set;
}

/* NULL: fewer than two of `set` return their bytes. The caller frees it. */
static struct torn_block *torn_block_read(struct mirror *m, struct wanted_block *w, uint32_t set)
{
	if (!at_most_one(set))
		rescue_raw_read(m, w, set);
	return at_most_one(set & w->raw_read) ? NULL : torn_block_gather(m, w, set);
}

bool unverified_prove(struct mirror *m, struct wanted_block *w)
{
	assert(m->gate->inside > 0 && !(w->damaged & ~m->set->in_sync));
	if (!evidence_gather(m, w))
		return false;
	/* The bytes first: a stored checksum may be that of the version before. */
	const uint32_t *const evidence[] = {w->found, w->stored};
	const uint32_t candidates[] = {w->written, w->unverified};
	for (size_t e = 0; e < ARRAY_COUNT(evidence); e++) {
		for_each_replica (r, m, candidates[e]) {
			const uint32_t found = w->found[replica_index(r)];
			uint32_t same = 0, witnesses = r->bit;
			for (uint32_t i = 0; i < VIEW_REPLICAS_MAX; i++) {
				same |= (uint32_t)(w->found[i] == found) << i;
				witnesses |= (uint32_t)(evidence[e][i] == found) << i;
			}
			if (!at_most_one(witnesses))
				return block_accept(m, w, same & w->unverified, NULL);
		}
	}
	const uint32_t heads = at_most_one(w->written) ? 0 : heads_find(m, w);
	struct torn_block *t = torn_block_read(m, w, heads);
	const bool is_readable = t && torn_block_merge(t) <= TORN_CONFIRMED &&
				 block_accept(m, w, heads & w->raw_read, t->merged);
	free(t);
	return is_readable;
}

/* A resync may have had the block accepted on some replicas since the caller tried them. */
static bool one_reads_by_now(struct mirror *m, const struct wanted_block *w)
{
	uint32_t crc;
	for_each_replica (r, m, w->damaged)
		if (session_call(r, call_layer_checksums(w->layer_id, w->offset_bytes, POOL_BLOCK_BYTES,
							 &crc)) == 0)
			return true;
	return false;
}

/* With several replicas in sync, a marked region is not enough. `heads` may have been written, and `is_unrelated`
 * is their TORN_UNRELATED. */
static bool write_explains(const struct mirror *m, const struct wanted_block *w, uint32_t heads,
			   bool is_unrelated)
{
	/* One of them is known to be damaged, and these may be too. */
	if (heads != w->damaged || w->is_damaged_elsewhere)
		return false;
	/* The others lost power, and it lost its log in a kill. Its disk may then be all that knows of an acknowledged
	 * write (V11). */
	if (at_most_one(heads))
		return (heads & w->may_be_newer) || has_failed_write(m, w) ||
		       !w->stored[__builtin_ctz(heads)];
	/* One write reaches all disks, and damage does not. */
	if (!is_unrelated || heads != m->set->in_sync || has_failed_write(m, w))
		return true;
	/* A block has no more versions than in-sync replicas (rewrite.c), so they have sectors in common, unless one
	 * has left since. */
	for_each_replica (r, m, m->set->all)
		if (!uuid_is_nil(&replica_entry(r)->seal_id) && replica_may_have_missed(r, w->offset_bytes))
			return true;
	return false;
}

/* Before a single disk is believed: does another replica have a version that matches the stored checksum, and
 * that no flush has outdated? */
static bool matching_version_take(struct mirror *m, struct wanted_block *w)
{
	/* A replica of 0.3.0 acknowledges a write without storing its checksum. It is known by having no raw reads. */
	rescue_raw_read(m, w, w->damaged);
	w->is_last_resort = !(w->may_be_newer & ~w->raw_read);
	for_each_replica (r, m, w->is_last_resort ? ~w->damaged : 0)
		if (rescue_from(r, w))
			return true;
	return false;
}

bool unverified_accept(struct mirror *m, struct wanted_block *w)
{
	const bool is_alone = at_most_one(m->set->in_sync);
	assert(m->gate->inside > 0);
	if (!w->written)
		return false;
	const uint32_t set = is_alone ? w->written : heads_find(m, w);
	struct torn_block *t = torn_block_read(m, w, set);
	const bool is_unrelated = t && torn_block_merge(t) == TORN_UNRELATED && !(set & ~w->raw_read);
	bool is_readable = one_reads_by_now(m, w);
	const bool lacks_bytes = !at_most_one(set) && (set & w->raw_failed);
	if (is_readable || !set || lacks_bytes || !sessions_last(m, w->damaged, w->sessions)) {
		free(t);
		return is_readable;
	}
	if (is_alone || write_explains(m, w, set, is_unrelated)) {
		const struct mirror_replica *first = replica_first(m, t ? set & w->raw_read : set);
		/* First, so that no crash leaves a block accepted and unreported. */
		LOG_WARN("block.unverified",
			 "accepted a block that cannot be verified, because a crash or a failed write may "
			 "have interrupted it",
			 F_VOLUME(m), F_POOL(first), F_U64("offset", w->offset_bytes),
			 F_U64("bytes", POOL_BLOCK_BYTES), F_U64("blocks", 1));
		const bool is_mixed =
			t && memcmp(t->merged, w->raw[replica_index(first)], POOL_BLOCK_BYTES) != 0;
		is_readable = at_most_one(w->damaged) && matching_version_take(m, w);
		if (!is_readable && sessions_last(m, w->damaged, w->sessions))
			is_readable = block_accept(m, w, first->bit, is_mixed ? t->merged : NULL);
		if (!is_readable)
			LOG_WARN("block.not_accepted",
				 "the replica did not accept that block after all: it did not answer, or "
				 "another volume shares the block",
				 F_VOLUME(m), F_U64("offset", w->offset_bytes));
	} else {
		if (m->format3_state->undecided_end_bytes != w->offset_bytes + POOL_BLOCK_BYTES)
			LOG_WARN("block.undecided",
				 "a block matches its checksum on no replica, and an interrupted write does "
				 "not explain that; it returns errors until it is overwritten or the damage "
				 "is accepted",
				 F_VOLUME(m), F_U64("offset", w->offset_bytes));
		m->format3_state->undecided_end_bytes = w->offset_bytes + POOL_BLOCK_BYTES;
		mirror_lost_blocks_note(m);
	}
	free(t);
	return is_readable;
}
