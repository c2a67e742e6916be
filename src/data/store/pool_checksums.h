/*
 * pool_checksums.h: data checksums of a pool (S10). Threading and errors are as in pool.h.
 *
 * Once they are enabled, every read of a block is verified, and a block that does not match is OXE_IO, like an unreadable sector, until it is
 * written. A write of less than a block reads that block first. After a crash, a block that may have been written just before it is
 * *unverified* instead (format3/checksum.h, C5): a read accepts it and logs `block.unverified`, unless the handle refuses that.
 */
#ifndef OXBOW_DATA_STORE_POOL_CHECKSUMS_H
#define OXBOW_DATA_STORE_POOL_CHECKSUMS_H

#include "data/store/pool.h"

/* For good: 0.1.0 cannot open the pool afterwards. It takes a thousandth of the pool. Writes are verified from now on, and existing data is
 * summed in the background, as it is. 0 if they are enabled already. OXE_NOSPC, OXE_ROFS. */
OX_CHECKED int pool_checksums_enable(struct pool *pool);
/* From now on the checksum of each block that is written or copied is a hash (block_checksum.h). For good: no release before 0.5.0 can open the
 * pool afterwards. 0 if that is so already. OXE_UNSUPPORTED: it has format 3, or no checksums. OXE_ROFS. */
OX_CHECKED int pool_hashes_enable(struct pool *pool);
/* Stores all checksums, so that a power cut leaves nothing unprotected but what is written after this call began. */
OX_CHECKED int pool_checksums_settle(struct pool *pool);

/* Rewrites the damaged blocks of a volume or snapshot where they lie, so everything that shares them is repaired too. A block of `data` is taken
 * only if it matches the stored checksum, so this never changes what was written. A block that is unverified or has lost its checksum gains
 * one if it equals `data`. 0: the range now reads as `data`. Otherwise the
 * first error, after all blocks were tried. OXE_DIFFERS: another block belongs there. OXE_UNSUPPORTED: it has no checksum.
 * A damaged block may also take a placeholder, and then stays unreadable.
 *
 * With `data` NULL it gives up instead: the block gets a new checksum, as it lies, as its candidate or as zeroes (C11). OXE_IO: the disk returns nothing,
 * or holds only a plain placeholder (C9), or another volume's replica shares this block of a snapshot (C10). */
OX_CHECKED int vol_repair(struct vol *vol, const void *data, uint64_t offset_bytes, uint64_t len_bytes);
/* As vol_repair, for `data` that the caller knows to be right. A block that cannot be read takes it also if the stored checksum proves nothing:
 * it is lost, the block is unverified, or the disk holds `data` already. Durable when it returns 0. */
OX_CHECKED int vol_replace(struct vol *vol, const void *data, uint64_t offset_bytes, uint64_t len_bytes);

/* For each whole block of the range: the checksum that a repair would demand, without reading the block; 0 if there is none. */
OX_CHECKED int vol_stored_checksums(struct vol *vol, uint64_t offset_bytes, uint64_t len_bytes,
				    uint32_t *sums);
/* As vol_lose, but a block whose entry in `sums` is not 0 becomes a damaged block with that checksum, so vol_repair can restore it (C9). Durable
 * when it returns 0. After a crash or an error, each block is as it was, lost, or done. OXE_UNSUPPORTED: not all of the pool has checksums. */
OX_CHECKED int vol_lose_with_checksums(struct vol *vol, const uint32_t *sums, uint64_t offset_bytes,
				       uint64_t len_bytes);

/* For a replica, whose peers may know better: an unverified block is OXE_IO through this handle. Does not suspend. */
void vol_refuse_unverified(struct vol *vol, bool refuses);
/* For each whole block of the range: the checksum of what the disk holds if the block is unverified, else 0. */
OX_CHECKED int vol_unverified(struct vol *vol, uint64_t offset_bytes, uint64_t len_bytes, uint32_t *sums);
/* As vol_read of whole blocks into an aligned buffer, but always from the disk, and without reading ahead. */
OX_CHECKED int vol_read_exactly(struct vol *vol, void *data, uint64_t offset_bytes, uint64_t len_bytes);
/* One block as the disk holds it, whether or not it matches. Never for a client. OXE_IO: the disk returns nothing, or stores no such block. */
OX_CHECKED int vol_raw_read(struct vol *vol, void *data, uint64_t offset_bytes);

/* Before a local volume becomes a replica: durably accepts the unverified blocks of all its layers and of those it stands on, as reads would.
 * Afterwards C10 would keep its origin and clones from accepting them, and a rebuild would take them for damage. It reads the maps and the
 * checksums, but only the data that is in doubt. It does nothing for a replica. Damage is no error. */
OX_CHECKED int volume_unverified_accept(struct pool *pool, const struct uuid *volume_id);

/* The volumes and replicas that still used unverified blocks when the scan after a crash ended. The list only grows while the pool is open.
 * False: it is shorter than that. Does not suspend. */
bool pool_unverified_volume(const struct pool *pool, size_t index, struct uuid *volume_id);

#define POOL_VERIFY_BLOCKS 64u

/* One step of reading a volume or snapshot through. */
struct pool_verify {
	uint64_t offset_bytes;
	uint64_t end_bytes; /* it goes no further; 0: the end of the volume */
	const struct uuid
		*since_id;   /* a snapshot that was found whole: what is shared with it is skipped. Or NULL */
	bool accepts_damage; /* as vol_repair without data */

	uint64_t len_bytes; /* that the step has covered; 0: offset_bytes is at the end */
	uint64_t read_bytes, accepted_bytes;
	uint64_t damaged;    /* bit n: the nth block from offset_bytes cannot be read */
	uint64_t lost_bytes; /* of those: only marked as lost (vol_lose) */
};
/* Opens no handle, so it makes no deletion fail. OXE_NOENT. */
OX_CHECKED int pool_verify_step(struct pool *pool, const struct uuid *id, struct pool_verify *v);

struct pool_checksum_stats {
	bool is_enabled;
	bool stores_hashes; /* pool_hashes_enable */
	bool survives_kill; /* else a kill leaves as much unprotected as a power cut: there is no rt_scratch.h */
	bool was_interrupted;	 /* it was opened after a crash that left blocks in doubt */
	bool is_after_power_cut; /* the last crash that did so was a power cut, perhaps several starts ago */
	bool has_lost_writes; /* it was opened without a reboot, yet lacks journal blocks that had been written */
	bool is_complete;     /* all of its data has had a checksum */
	/* Of the pool's address space, used or not. It is still to be read, after pool_checksums_enable or a power cut; or the table does not
	 * reach it, because the pool was too full when it grew. */
	uint64_t unverified_bytes, uncovered_bytes;
	uint64_t
		errors; /* blocks that did not match since the pool was opened; repeated reads of a block mostly count once */
	uint64_t
		unverified_blocks; /* that the scan after a crash has found, whether or not a volume uses them */
	uint64_t accepted_blocks; /* unverified ones, of local volumes */
	uint64_t table_bytes, cache_bytes, cache_misses;
};
void pool_checksum_stats(const struct pool *pool, struct pool_checksum_stats *out); /* Does not suspend. */

#endif
