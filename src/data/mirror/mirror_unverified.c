/*
 * mirror_unverified.c: the replicas decide together about a block that matches no checksum after a crash (V19).
 *
 * One replica alone cannot tell whether a write was interrupted there or its disk is damaged, so it reports an error, and any replica that can
 * read the block settles the matter (V10). This is for a block that none can read. The first row that applies counts:
 *
 *     two replicas hold the same bytes                        they were written, since two disks do not fail alike
 *     another replica has what the old checksum describes     that is the last flushed data (mirror_rescue.c)
 *     a write may have been under way there                   one replica's bytes are accepted, and that is reported
 *     otherwise                                               it is damage
 */
#include "base/log.h"
#include "data/mirror/mirror_repair.h"

/*
 * Has the block not been written since some replica left? The layer that was sealed then shows it. The others flushed then too, so the block's old
 * checksum is that of the latest write (V20). `rules_out_writes`: the answer stands in for the intents that a single in-sync replica does not keep.
 * Then regions that were being written at the departure do not count, and a replica that cannot tell is taken to say yes.
 */
static bool predates_a_departure(struct mirror *m, const struct copy *c, const struct uuid *layer_id,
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
		int err = c->replica->ops->layer_extents(c->replica, layer_id, &seal_id, offset_bytes,
							 POOL_BLOCK_BYTES, &extent, 1, &count);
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
	const bool is_alone = copies_at_most_one(mirror_copies_members(m));
	const bool has_failed_write =
		m->settle_from && offset_bytes < m->size_bytes && m->settle_from[region_of(m, offset_bytes)];
	const bool has_intent =
		offset_bytes < c->state.size_bytes &&
		regions_has(&c->state.intents,
			    (uint32_t)(offset_bytes >> replica_region_shift(c->state.size_bytes)));
	if (!layer_id && (has_failed_write || has_intent))
		return true;
	return is_alone && !predates_a_departure(m, c, layer_id, offset_bytes, true);
}

static bool block_accept(struct mirror *m, uint32_t set, const struct uuid *layer_id, uint64_t offset_bytes)
{
	const bool is_accepted = mirror_repair(m, set, layer_id, NULL, offset_bytes, POOL_BLOCK_BYTES) != 0;
	m->unverified_accepted += is_accepted;
	return is_accepted;
}

bool mirror_unverified_decide(struct mirror *m, uint32_t voters, const struct uuid *layer_id,
			      uint64_t offset_bytes, bool is_last, uint32_t sums[VIEW_REPLICAS_MAX])
{
	uint32_t agreeing = 0;
	const struct copy *alone = NULL;
	assert(m->inside > 0 && !(voters & ~mirror_copies_members(m)));
	memset(sums, 0, VIEW_REPLICAS_MAX * sizeof(*sums));
	for (uint32_t i = 0; i < m->view.replica_count; i++) {
		struct copy *c = m->copies[i];
		const uint64_t session = c->session_number;
		if (!(voters >> i & 1))
			continue;
		if (c->session != MIRROR_OPEN)
			return false;
		int err = replica_unverified(c->replica, layer_id, offset_bytes, POOL_BLOCK_BYTES, &sums[i]);
		if (!mirror_copy_answered(c, session, err))
			return false;
		sums[i] = err ? 0 : sums[i];
		for (uint32_t j = 0; sums[i] && j < i; j++)
			if (sums[j] == sums[i] && (!agreeing || agreeing >> j & 1))
				agreeing |= 1u << i | 1u << j;
		if (sums[i] && !alone && may_have_been_written(m, c, layer_id, offset_bytes))
			alone = c;
	}
	if (agreeing)
		return block_accept(m, agreeing, layer_id, offset_bytes);

	/* Without a power cut, an acknowledged write may be newer than the old checksum, and must not give way to what that describes. */
	if (!alone || (!is_last && (alone->state.lacks_the_last || mirror_copy_may_lack(alone) ||
				    predates_a_departure(m, alone, layer_id, offset_bytes, false))))
		return false;
	/* First, so that no crash leaves a block accepted and unreported. */
	LOG_WARN("block.unverified",
		 "accepted a block that matches its checksum on no replica, because a crash or a failed "
		 "write may have interrupted it",
		 F_UUID("volume", &m->options.volume_id), F_UUID("pool", &alone->pool_id),
		 F_U64("offset", offset_bytes), F_U64("bytes", POOL_BLOCK_BYTES), F_U64("blocks", 1));
	return block_accept(m, mirror_copy_bit(alone), layer_id, offset_bytes);
}
