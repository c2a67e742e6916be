/*
 * interrupted.c: a block that an imported pool has marked as interrupted (V19), and that no in-sync replica can read.
 *
 * Its replica refuses to read it, so any replica that can verify it has won before it comes to this. The mark stays
 * until the block is written or decided, so nothing has to look for such blocks.
 */
#include "data/replication/repair/private.h"
#include "data/replication/repair/torn_block.h"
#include "data/store/block_checksum.h"

bool interrupted_find(struct mirror *m, struct wanted_block *w)
{
	if (w->damaged & ~replicas_open(m))
		return false;
	for_each_replica (r, m, w->damaged) {
		uint32_t found = 0;
		const int err = session_call(
			r, call_unverified(w->layer_id, w->offset_bytes, POOL_BLOCK_BYTES, &found));
		if (call_is_lost(err))
			return false;
		w->interrupted |= !err && found ? r->bit : 0;
	}
	return true;
}

bool interrupted_replace(struct mirror *m, struct wanted_block *w, const uint8_t *data)
{
	bool is_decided = false;
	/* All of them, because one that kept its mark would take its own version once the others are gone. */
	for_each_replica (r, m, w->interrupted & m->set->in_sync) {
		repair_of(m)->pub.interrupted_decided++;
		const int err =
			session_call(r, call_replace(w->layer_id, data, w->offset_bytes, POOL_BLOCK_BYTES));
		/* It may have been decided there, and then the next must not take another version. */
		if (!is_decided && (err == OXE_DIFFERS || call_is_lost(err)))
			return !call_is_lost(err);
		is_decided |= !err;
	}
	return is_decided;
}

/* Another request may have had it decided since the caller tried to read it. */
static bool one_reads_by_now(struct mirror *m, const struct wanted_block *w)
{
	uint32_t crc;
	for_each_replica (r, m, m->repair->interrupted_decided ? w->damaged : 0)
		if (session_call(r, call_layer_checksums(w->layer_id, w->offset_bytes, POOL_BLOCK_BYTES,
							 &crc)) == 0)
			return true;
	return false;
}

bool interrupted_accept(struct mirror *m, struct wanted_block *w, uint64_t sessions)
{
	if (w->interrupted) {
		rescue_raw_read(m, w, w->damaged);
		(void)wanted_sum(m, w);
	}
	if (one_reads_by_now(m, w))
		return true;
	if (!(w->interrupted & w->raw_read) || !w->has_sums || !sessions_last(m, w->damaged, sessions))
		return false;

	struct torn_block *t = torn_block_gather(m, w, w->damaged);
	memcpy(t->merged, t->found[0], POOL_BLOCK_BYTES);
	const enum torn_verdict verdict = t->count > 1 ? torn_block_merge(t) : TORN_DISPUTED;
	/* Where no write was under way on one disk, the others may be damaged just as that is. */
	const bool is_explained = w->interrupted == w->damaged;
	/* A disk that returns nothing took no part in the merge, but has its checksum. */
	const bool is_verified = verdict == TORN_VERIFIED || (w->sum && checksum_matches(w->sum, t->merged));
	const bool is_accepted = is_verified || is_explained;
	/* First, so that no crash leaves a block accepted and unreported. Two disks do not fail alike. */
	if (is_explained && verdict == TORN_DISPUTED)
		LOG_WARN("block.unverified",
			 "accepted a block that cannot be verified, because a crash before the upgrade may "
			 "have interrupted its write",
			 F_VOLUME(m), F_POOL(replica_first(m, w->raw_read)), F_U64("offset", w->offset_bytes),
			 F_U64("bytes", POOL_BLOCK_BYTES), F_U64("blocks", 1));
	const bool is_readable = is_accepted && interrupted_replace(m, w, t->merged);
	free(t);
	return is_readable;
}
