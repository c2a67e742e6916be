/*
 * mirror_unverified.c: the replicas decide together about a block that matches no checksum after a crash (V19).
 *
 * One replica alone cannot tell whether a write was interrupted there or its disk is damaged, so it reports an error, and any replica that can
 * read the block settles the matter (V10). This is for a block that none can read. The first row that applies counts:
 *
 *     a write may have been under way, and two replicas hold the same bytes    they were written, since two disks do not fail alike
 *     another in-sync replica has stored the checksum of those bytes           they were written
 *     another replica has what the old checksum describes                      that is the last flushed data (mirror_rescue.c)
 *     a write may have been under way, and one replica is in sync              its bytes are accepted, and that is reported
 *     otherwise                                                                it is an error
 *
 * mirror_rewrite.c sees to it that a power cut alone ends in the first two rows, unless it tears a block.
 */
#include "base/log.h"
#include "data/mirror/mirror_repair.h"

/*
 * Has the block not been written since some replica left? The layer that was sealed then shows it. The others flushed then too, so the block's old
 * checksum is that of the latest write (V20). `rules_out_writes`: the answer stands in for the intents that a single in-sync replica does not keep.
 * Then regions that were being written at the departure do not count, and a replica that cannot tell is taken to say yes.
 */
static bool predates_a_departure(struct mirror *m, struct copy *c, const struct uuid *layer_id,
				 uint64_t offset_bytes, bool rules_out_writes)
{
	for (uint32_t i = 0; i < m->view.replica_count; i++) {
		const struct view_replica *e = &m->view.replicas[i];
		const struct uuid seal_id = e->seal_id;
		struct vol_extent extent;
		size_t count = 0;
		if (uuid_is_nil(&seal_id))
			continue;
		if (rules_out_writes &&
		    (e->role == VIEW_MEMBER || offset_bytes >> e->missed_shift >= REPLICA_REGIONS ||
		     regions_has(&e->missed, (uint32_t)(offset_bytes >> e->missed_shift))))
			continue;
		const uint64_t session = c->session_number;
		int err = c->replica->ops->layer_extents(c->replica, layer_id, &seal_id, offset_bytes,
							 POOL_BLOCK_BYTES, &extent, 1, &count);
		if (!mirror_copy_answered(c, session, err))
			return true; /* the caller sees that the session has ended */
		/* OXE_NOENT: a snapshot lies below the sealed layer, or that has been merged. */
		if (err == OXE_NOENT ? layer_id != NULL
		    : err || !count  ? rules_out_writes
				     : !(extent.flags & VOL_EXTENT_CHANGED))
			return true;
	}
	return false;
}

static bool may_have_been_written(struct mirror *m, struct copy *c, const struct uuid *layer_id,
				  uint64_t offset_bytes)
{
	const bool has_failed_write =
		m->settle_from && offset_bytes < m->size_bytes && m->settle_from[region_of(m, offset_bytes)];
	const bool has_intent =
		offset_bytes < c->state.size_bytes &&
		regions_has(&c->state.intents,
			    (uint32_t)(offset_bytes >> replica_region_shift(c->state.size_bytes)));
	if (!layer_id && (has_failed_write || has_intent))
		return true;
	return copies_at_most_one(mirror_copies_members(m)) &&
	       !predates_a_departure(m, c, layer_id, offset_bytes, true);
}

/* Without a power cut, an acknowledged write may be newer than the old checksum, and must not give way to what that describes. */
static bool may_be_acknowledged(struct mirror *m, struct copy *c, const struct uuid *layer_id,
				uint64_t offset_bytes)
{
	return !c->state.was_off && !c->state.lacks_the_last && !mirror_copy_may_lack(c) &&
	       !predates_a_departure(m, c, layer_id, offset_bytes, false);
}

/* `witnesses`: the replicas whose bytes or stored checksums agree with it. */
static enum decision block_accept(struct mirror *m, uint32_t set, uint32_t witnesses,
				  const struct uuid *layer_id, uint64_t offset_bytes)
{
	const uint32_t members = mirror_copies_members(m);
	assert(set && !((set | witnesses) & ~members));
	assert(!copies_at_most_one(witnesses) ||
	       witnesses == members); /* V19: one disk is believed only if it is the last */
	const bool is_accepted = mirror_repair(m, set, layer_id, NULL, offset_bytes, POOL_BLOCK_BYTES) != 0;
	m->unverified_accepted += is_accepted;
	return is_accepted ? DECISION_READABLE : DECISION_OPEN;
}

/* A resync may have had the block accepted on some replicas since the caller tried them. */
static bool one_reads_by_now(struct mirror *m, uint32_t set, const struct uuid *layer_id,
			     uint64_t offset_bytes)
{
	for (; set; set &= set - 1) {
		struct copy *c = m->copies[__builtin_ctz(set)];
		const uint64_t session = c->session_number;
		uint32_t crc;
		if (c->session != MIRROR_OPEN)
			continue;
		int err = c->replica->ops->layer_checksums(c->replica, layer_id, offset_bytes,
							   POOL_BLOCK_BYTES, &crc);
		if (mirror_copy_answered(c, session, err) && !err)
			return true;
	}
	return false;
}

enum decision mirror_unverified_decide(struct mirror *m, uint32_t voters, const struct uuid *layer_id,
				       uint64_t offset_bytes, bool is_last, uint32_t sums[VIEW_REPLICAS_MAX])
{
	const uint32_t members = mirror_copies_members(m), count = m->view.replica_count;
	uint32_t stored[VIEW_REPLICAS_MAX] = {0};
	bool any_is_unverified = false;
	assert(m->inside > 0 && !(voters & ~members));
	memset(sums, 0, VIEW_REPLICAS_MAX * sizeof(*sums));
	if (voters & ~mirror_copies_open(m))
		return DECISION_OPEN;
	/* A replica that may lack writes is no candidate, but it can confirm one. */
	for (uint32_t i = 0; i < count; i++) {
		struct copy *c = m->copies[i];
		const uint64_t session = c->session_number;
		if (!(members >> i & 1) || c->session != MIRROR_OPEN)
			continue;
		int err = replica_unverified(c->replica, layer_id, offset_bytes, POOL_BLOCK_BYTES, &sums[i]);
		if (!mirror_copy_answered(c, session, err))
			return DECISION_OPEN;
		sums[i] = err ? 0 : sums[i];
		any_is_unverified |= sums[i] && voters >> i & 1;
	}
	if (!any_is_unverified)
		return DECISION_OPEN;
	for (uint32_t i = 0; i < count && !copies_at_most_one(members); i++)
		if (members >> i & 1 && !mirror_stored_checksums(m, 1u << i, layer_id, offset_bytes,
								 POOL_BLOCK_BYTES, &stored[i]))
			return DECISION_OPEN;

	uint32_t written = 0; /* voters where the block is unverified, and may have been written */
	bool is_final = is_last;
	const uint64_t sessions = mirror_sessions_sum(m, voters);
	for (uint32_t i = 0; i < count; i++) {
		if (!sums[i] || !(voters >> i & 1) ||
		    !may_have_been_written(m, m->copies[i], layer_id, offset_bytes))
			continue;
		written |= 1u << i;
		is_final = is_final || may_be_acknowledged(m, m->copies[i], layer_id, offset_bytes);
	}
	if (!mirror_sessions_have_lasted(m, voters, sessions))
		return DECISION_OPEN; /* V12: no answer is no evidence */

	/* Equal bytes first: a checksum may be that of the version before. */
	const uint32_t *const evidence[] = {sums, stored};
	const uint32_t candidates[] = {written, voters};
	for (size_t e = 0; e < ARRAY_COUNT(evidence); e++) {
		for (uint32_t i = 0; i < count; i++) {
			uint32_t same = 0, witnesses = 1u << i;
			for (uint32_t j = 0; sums[i] && candidates[e] >> i & 1 && j < count; j++) {
				same |= (uint32_t)(sums[j] == sums[i]) << j;
				witnesses |= (uint32_t)(evidence[e][j] == sums[i]) << j;
			}
			if (!copies_at_most_one(witnesses))
				return block_accept(m, same & voters, witnesses, layer_id, offset_bytes);
		}
	}
	if (!written || !is_final)
		return DECISION_OPEN;

	if (!copies_at_most_one(members)) {
		if (one_reads_by_now(m, voters & ~written, layer_id, offset_bytes))
			return DECISION_READABLE;
		if (!mirror_sessions_have_lasted(m, voters, sessions))
			return DECISION_OPEN;
		if (m->undecided_end_bytes != offset_bytes + POOL_BLOCK_BYTES)
			LOG_WARN("block.undecided",
				 "after a crash, a block matches its checksum on no replica, and no two "
				 "agree; it returns errors until it is overwritten or the damage is accepted",
				 F_UUID("volume", &m->options.volume_id), F_U64("offset", offset_bytes));
		m->undecided_end_bytes = offset_bytes + POOL_BLOCK_BYTES;
		mirror_lost_blocks_note(m);
		return DECISION_ERROR;
	}
	/* First, so that no crash leaves a block accepted and unreported. */
	LOG_WARN("block.unverified",
		 "accepted a block that matches its checksum on no replica, because a crash or a failed "
		 "write may have interrupted it",
		 F_UUID("volume", &m->options.volume_id),
		 F_UUID("pool", &m->copies[__builtin_ctz(members)]->pool_id), F_U64("offset", offset_bytes),
		 F_U64("bytes", POOL_BLOCK_BYTES), F_U64("blocks", 1));
	const enum decision decision = block_accept(m, members, members, layer_id, offset_bytes);
	if (decision != DECISION_READABLE)
		LOG_WARN("block.not_accepted",
			 "the replica did not accept that block after all: it did not answer, or another "
			 "volume shares the block",
			 F_UUID("volume", &m->options.volume_id), F_U64("offset", offset_bytes));
	return decision;
}
