/*
 * mirror_unverified.c: the replicas decide together about a block that matches no checksum after a crash (V19).
 *
 * One replica alone cannot tell whether a write was interrupted there or its disk is damaged, so it reports an error, and any replica that can
 * read the block settles the matter (V10). This is for a block that none can read. The first row that applies counts:
 *
 *     a write may have been under way, and two disks' bytes have one CRC       they are not damaged, since two disks do not fail alike
 *     another in-sync replica has stored the checksum of those bytes           they are not damaged
 *     the disks' sectors make up a block that is verified or confirmed         that block (torn_block.h)
 *     another replica provably has the last flushed data                       that data (mirror_stale.c)
 *     a write explains what the disks hold, and nothing shows damage           it is accepted as on a single disk, and that is reported
 *     otherwise                                                                it is an error
 *
 * Here a CRC only rules damage out. Whether the replicas then hold the same is for the resync to find, by hash.
 */
#include "base/log.h"
#include "data/mirror/mirror_repair.h"
#include "data/mirror/torn_block.h"

/* Stands in for the intents that a single in-sync replica does not keep: was the block at rest when some replica left, and ever since? The layer
 * that was sealed then shows it. A replica that cannot tell is taken to say yes. */
static bool predates_a_departure(struct copy *c, const struct wanted_block *w)
{
	const struct mirror *m = c->m;
	for (uint32_t i = 0; i < m->view.replica_count; i++) {
		const struct uuid seal_id = m->view.replicas[i].seal_id;
		bool is_changed;
		if (mirror_copy_may_have_missed(m->copies[i], w->offset_bytes))
			continue;
		const int err =
			mirror_block_is_changed(c, w->layer_id, &seal_id, w->offset_bytes, &is_changed);
		/* OXE_NOENT: a snapshot lies below the sealed layer, or that has been merged. */
		if (err == OXE_NOENT ? w->layer_id != NULL : err || !is_changed)
			return true;
	}
	return false;
}

static bool has_failed_write(const struct mirror *m, const struct wanted_block *w)
{
	return !w->layer_id && m->settle_from && w->offset_bytes < m->size_bytes &&
	       m->settle_from[region_of(m, w->offset_bytes)];
}

static bool may_have_been_written(struct copy *c, const struct wanted_block *w)
{
	const struct mirror *m = c->m;
	/* An internal layer may have been sealed since the crash. */
	const bool was_head = !w->layer_id || (c->has_doubts && !mirror_snapshot_find(m, w->layer_id));
	if (has_failed_write(m, w) || (was_head && mirror_copy_has_intent(c, w->offset_bytes)))
		return true;
	return copies_at_most_one(mirror_copies_members(m)) && !predates_a_departure(c, w);
}

/* If it has not, an acknowledged write may be newer than its checksums. */
static bool has_lost_power(const struct copy *c)
{
	return c->state.was_off || c->state.lacks_the_last || mirror_copy_may_lack(c);
}

/* Fills in what the in-sync replicas know. False: the block is unverified on none of w->damaged, or one did not answer (V12). */
static bool evidence_gather(struct mirror *m, struct wanted_block *w)
{
	const uint32_t members = mirror_copies_members(m), count = m->view.replica_count;
	w->may_be_newer = w->damaged;
	w->sessions = mirror_sessions_sum(m, w->damaged);
	if (w->damaged & ~mirror_copies_open(m))
		return false;
	/* A replica that may lack writes is no candidate, but it can confirm one. */
	for (uint32_t i = 0; i < count; i++) {
		struct copy *c = m->copies[i];
		const uint64_t session = c->session_number;
		if (!(members >> i & 1) || c->session != MIRROR_OPEN)
			continue;
		int err = replica_run(c->replica, call_unverified(w->layer_id, w->offset_bytes,
								  POOL_BLOCK_BYTES, &w->found[i]));
		if (!mirror_copy_answered(c, session, err))
			return false;
		w->found[i] = err ? 0 : w->found[i];
		w->unverified |= w->found[i] ? w->damaged & 1u << i : 0;
	}
	for (uint32_t i = 0; w->unverified && i < count && !copies_at_most_one(members); i++)
		if (members >> i & 1 && !mirror_stored_checksums(m, 1u << i, w->layer_id, w->offset_bytes,
								 POOL_BLOCK_BYTES, &w->stored[i]))
			return false;
	uint32_t written = 0, may_be_newer = 0;
	for (uint32_t i = 0; i < count; i++) {
		struct copy *c = m->copies[i];
		if (!(w->unverified >> i & 1) || !may_have_been_written(c, w))
			continue;
		written |= 1u << i;
		may_be_newer |= (uint32_t)!has_lost_power(c) << i;
	}
	if (!mirror_sessions_have_lasted(m, w->damaged, w->sessions))
		return false;
	w->written = written;
	w->may_be_newer = may_be_newer;
	return w->unverified != 0;
}

void mirror_raw_read(struct mirror *m, struct wanted_block *w, uint32_t set)
{
	for (set &= ~w->raw_asked; set; set &= set - 1) {
		const unsigned i = (unsigned)__builtin_ctz(set);
		struct copy *c = m->copies[i];
		const uint64_t session = c->session_number;
		w->raw_asked |= 1u << i;
		if (c->session != MIRROR_OPEN)
			continue;
		const int err =
			replica_run(c->replica, call_raw_read(w->layer_id, w->raw[i], w->offset_bytes));
		w->raw_read |= (uint32_t)(mirror_copy_answered(c, session, err) && !err) << i;
		w->raw_failed |= (uint32_t)(err && err != OXE_UNSUPPORTED) << i;
	}
}

/* The replicas of `set` keep what their disks hold; or with `data`, the first that can takes that. The others are repaired from there. */
static bool block_accept(struct mirror *m, const struct wanted_block *w, uint32_t set, const uint8_t *data)
{
	assert(set && !(set & ~w->unverified));
	bool is_accepted =
		!data && mirror_repair(m, set, w->layer_id, NULL, w->offset_bytes, POOL_BLOCK_BYTES);
	for (; data && set && !is_accepted && mirror_sessions_have_lasted(m, w->damaged, w->sessions);
	     set &= set - 1) {
		struct copy *c = m->copies[__builtin_ctz(set)];
		const uint64_t session = c->session_number;
		const int err = replica_run(
			c->replica, call_replace(w->layer_id, data, w->offset_bytes, POOL_BLOCK_BYTES));
		/* OXE_DIFFERS: it may have become readable, and then the next must not take another version. */
		if (!mirror_copy_answered(c, session, err) || err == OXE_DIFFERS)
			break;
		is_accepted = !err;
	}
	m->unverified_accepted += is_accepted;
	return is_accepted;
}

/* Of w->written, those that have changed the block since the latest snapshot. What a snapshot holds was flushed, whatever its region says. */
static uint32_t heads_find(struct mirror *m, const struct wanted_block *w)
{
	uint32_t set = w->layer_id ? 0 : w->written;
	for (uint32_t left = set; left && m->snapshot_count; left &= left - 1) {
		const struct uuid since_id = m->snapshots[m->snapshot_count - 1].id;
		bool is_changed;
		if (mirror_block_is_changed(m->copies[__builtin_ctz(left)], NULL, &since_id, w->offset_bytes,
					    &is_changed) == 0 &&
		    !is_changed)
			set &= ~(left & -left);
	}
	return set;
}

/* NULL: fewer than two of `set` return their bytes. The caller frees it. */
static struct torn_block *torn_block_read(struct mirror *m, struct wanted_block *w, uint32_t set)
{
	if (!copies_at_most_one(set))
		mirror_raw_read(m, w, set);
	set &= w->raw_read;
	if (copies_at_most_one(set))
		return NULL;
	struct torn_block *t = mem_zalloc(sizeof(*t));
	for (; set; set &= set - 1, t->count++) {
		memcpy(t->found[t->count], w->raw[__builtin_ctz(set)], POOL_BLOCK_BYTES);
		t->stored[t->count] = w->stored[__builtin_ctz(set)];
	}
	return t;
}

bool mirror_unverified_prove(struct mirror *m, struct wanted_block *w)
{
	assert(m->inside > 0 && !(w->damaged & ~mirror_copies_members(m)));
	if (!evidence_gather(m, w))
		return false;
	/* The bytes first: a stored checksum may be that of the version before. */
	const uint32_t *const evidence[] = {w->found, w->stored};
	const uint32_t candidates[] = {w->written, w->unverified};
	for (size_t e = 0; e < ARRAY_COUNT(evidence); e++) {
		for (uint32_t i = 0; i < VIEW_REPLICAS_MAX; i++) {
			uint32_t same = 0, witnesses = 1u << i;
			for (uint32_t j = 0; candidates[e] >> i & 1 && j < VIEW_REPLICAS_MAX; j++) {
				same |= (uint32_t)(w->found[j] == w->found[i]) << j;
				witnesses |= (uint32_t)(evidence[e][j] == w->found[i]) << j;
			}
			if (!copies_at_most_one(witnesses))
				return block_accept(m, w, same & w->unverified, NULL);
		}
	}
	const uint32_t heads = copies_at_most_one(w->written) ? 0 : heads_find(m, w);
	struct torn_block *t = torn_block_read(m, w, heads);
	const bool is_readable = t && torn_block_merge(t) <= TORN_CONFIRMED &&
				 block_accept(m, w, heads & w->raw_read, t->merged);
	free(t);
	return is_readable;
}

/* A resync may have had the block accepted on some replicas since the caller tried them. */
static bool one_reads_by_now(struct mirror *m, const struct wanted_block *w)
{
	for (uint32_t set = w->damaged; set; set &= set - 1) {
		struct copy *c = m->copies[__builtin_ctz(set)];
		const uint64_t session = c->session_number;
		uint32_t crc;
		if (c->session != MIRROR_OPEN)
			continue;
		int err = replica_run(c->replica, call_layer_checksums(w->layer_id, w->offset_bytes,
								       POOL_BLOCK_BYTES, &crc));
		if (mirror_copy_answered(c, session, err) && !err)
			return true;
	}
	return false;
}

/* With several replicas in sync, a marked region is not enough. `heads` may have been written, and `is_unrelated` is their TORN_UNRELATED. */
static bool write_explains(const struct mirror *m, const struct wanted_block *w, uint32_t heads,
			   bool is_unrelated)
{
	const uint32_t members = mirror_copies_members(m);
	/* One of them is known to be damaged, and these may be too. */
	if (heads != w->damaged || w->is_damaged_elsewhere)
		return false;
	/* The others lost power, and it lost its log in a kill. Its disk may then be all that knows of an acknowledged write (V11). */
	if (copies_at_most_one(heads))
		return (heads & w->may_be_newer) || has_failed_write(m, w) ||
		       !w->stored[__builtin_ctz(heads)];
	/* One write reaches all disks, and damage does not. */
	if (!is_unrelated || heads != members || has_failed_write(m, w))
		return true;
	/* A block has no more versions than in-sync replicas (mirror_rewrite.c), so they have sectors in common, unless one has left since. */
	for (uint32_t i = 0; i < m->view.replica_count; i++)
		if (!uuid_is_nil(&m->view.replicas[i].seal_id) &&
		    mirror_copy_may_have_missed(m->copies[i], w->offset_bytes))
			return true;
	return false;
}

/* Before a single disk is believed: does another replica have a version that matches the stored checksum, and that no flush has outdated? */
static bool matching_version_take(struct mirror *m, struct wanted_block *w)
{
	/* A replica of 0.3.0 acknowledges a write without storing its checksum. It is known by having no raw reads. */
	mirror_raw_read(m, w, w->damaged);
	w->is_last_resort = !(w->may_be_newer & ~w->raw_read);
	for (uint32_t i = 0; w->is_last_resort && i < m->view.replica_count; i++)
		if (!(w->damaged >> i & 1) && mirror_stale_offer(m->copies[i], w))
			return true;
	return false;
}

bool mirror_unverified_accept(struct mirror *m, struct wanted_block *w)
{
	const bool is_alone = copies_at_most_one(mirror_copies_members(m));
	assert(m->inside > 0);
	if (!w->written)
		return false;
	const uint32_t set = is_alone ? w->written : heads_find(m, w);
	struct torn_block *t = torn_block_read(m, w, set);
	const bool is_unrelated = t && torn_block_merge(t) == TORN_UNRELATED && !(set & ~w->raw_read);
	bool is_readable = one_reads_by_now(m, w);
	if (is_readable || !set || (!copies_at_most_one(set) && (set & w->raw_failed)) ||
	    !mirror_sessions_have_lasted(m, w->damaged, w->sessions)) {
		free(t);
		return is_readable;
	}
	if (is_alone || write_explains(m, w, set, is_unrelated)) {
		const unsigned first = (unsigned)__builtin_ctz(t ? set & w->raw_read : set);
		/* First, so that no crash leaves a block accepted and unreported. */
		LOG_WARN("block.unverified",
			 "accepted a block that cannot be verified, because a crash or a failed write may "
			 "have interrupted it",
			 F_UUID("volume", &m->options.volume_id), F_UUID("pool", &m->copies[first]->pool_id),
			 F_U64("offset", w->offset_bytes), F_U64("bytes", POOL_BLOCK_BYTES),
			 F_U64("blocks", 1));
		const bool is_mixed = t && memcmp(t->merged, w->raw[first], POOL_BLOCK_BYTES) != 0;
		is_readable = copies_at_most_one(w->damaged) && matching_version_take(m, w);
		if (!is_readable && mirror_sessions_have_lasted(m, w->damaged, w->sessions))
			is_readable = block_accept(m, w, 1u << first, is_mixed ? t->merged : NULL);
		if (!is_readable)
			LOG_WARN("block.not_accepted",
				 "the replica did not accept that block after all: it did not answer, or "
				 "another volume shares the block",
				 F_UUID("volume", &m->options.volume_id), F_U64("offset", w->offset_bytes));
	} else {
		if (m->undecided_end_bytes != w->offset_bytes + POOL_BLOCK_BYTES)
			LOG_WARN("block.undecided",
				 "a block matches its checksum on no replica, and an interrupted write does "
				 "not explain that; it returns errors until it is overwritten or the damage "
				 "is accepted",
				 F_UUID("volume", &m->options.volume_id), F_U64("offset", w->offset_bytes));
		m->undecided_end_bytes = w->offset_bytes + POOL_BLOCK_BYTES;
		mirror_lost_blocks_note(m);
	}
	free(t);
	return is_readable;
}
