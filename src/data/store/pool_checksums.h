/*
 * pool_checksums.h: data checksums of a pool (S10). Threading and errors are as in pool.h.
 *
 * Every read of a block is verified, and a block that does not match is OXE_IO, like an unreadable sector, until it is written. A write of less
 * than a block reads that block first.
 *
 * An imported pool may have *interrupted* blocks (block_checksum.h). For a replica such a block is OXE_IO until its engine has decided it, since
 * the other replicas may know better (V19). A local volume reads it as it lies, and logs `block.unverified`.
 *
 *   C9  A block that is damaged in another pool is stored as a *placeholder* (placeholder.h) under that pool's checksum. Its CRC identifies it.
 *       It is always damage, is never accepted as it lies, and does not count as an error of this disk.
 *   C10 A block that another volume's replica shares changes only to what its own checksum proves: that volume may have it right elsewhere (V20).
 *       A repair without data copies it to the head instead. In a snapshot it stays an error. An interrupted block has no such checksum,
 *       so whichever engine comes first decides it.
 *   C11 A lost or misdirected write leaves another volume's bytes, so accepted damage becomes zeroes. A block keeps its bytes only if one flipped
 *       bit explains its checksum, or if nothing speaks against them: it is interrupted, or its checksum is lost.
 */
#ifndef OXBOW_DATA_STORE_POOL_CHECKSUMS_H
#define OXBOW_DATA_STORE_POOL_CHECKSUMS_H

#include "data/store/pool.h"

/* Rewrites the damaged blocks of a volume or snapshot in the layer that has them, so everything that shares them is repaired too. A block of `data`
 * is taken only if it matches the stored checksum, so this never changes what was written. A block that is interrupted or has lost its checksum gains
 * one if it equals `data`. 0: the range now reads as `data`. Otherwise the
 * first error, after all blocks were tried. OXE_DIFFERS: another block belongs there. OXE_UNSUPPORTED: it has no checksum.
 * A damaged block may also take a placeholder, and then stays unreadable.
 *
 * With `data` NULL it gives up instead: the block gets a new checksum, as it lies, as its candidate or as zeroes (C11). OXE_IO: the disk returns nothing,
 * or holds only a plain placeholder (C9), or another volume's replica shares this block of a snapshot (C10). */
OX_CHECKED int vol_repair(struct vol *vol, const void *data, uint64_t offset_bytes, uint64_t len_bytes);
/* As vol_repair, for `data` that the caller knows to be right. A block that cannot be read takes it also if the stored checksum proves nothing:
 * it is lost, the block is interrupted, or the disk holds `data` already. Durable when it returns 0. */
OX_CHECKED int vol_replace(struct vol *vol, const void *data, uint64_t offset_bytes, uint64_t len_bytes);

/* For each whole block of the range: the checksum that a repair would demand, without reading the block; 0 if there is none. */
OX_CHECKED int vol_stored_checksums(struct vol *vol, uint64_t offset_bytes, uint64_t len_bytes,
				    uint32_t *sums);
/* As vol_lose, but a block whose entry in `sums` is not 0 becomes a damaged block with that checksum, so vol_repair can restore it (C9). Durable
 * when it returns 0. After a crash or an error, each block is as it was, lost, or done. */
OX_CHECKED int vol_lose_with_checksums(struct vol *vol, const uint32_t *sums, uint64_t offset_bytes,
				       uint64_t len_bytes);

/* For each whole block of the range: the CRC of what the disk holds if the block is interrupted, else 0. */
OX_CHECKED int vol_interrupted(struct vol *vol, uint64_t offset_bytes, uint64_t len_bytes, uint32_t *sums);
/* As vol_read of whole blocks into an aligned buffer, but always from the disk, and without reading ahead. */
OX_CHECKED int vol_read_exactly(struct vol *vol, void *data, uint64_t offset_bytes, uint64_t len_bytes);
/* One block as the disk holds it, whether or not it matches. Never for a client. OXE_IO: the disk returns nothing, or stores no such block. */
OX_CHECKED int vol_raw_read(struct vol *vol, void *data, uint64_t offset_bytes);

#define POOL_VERIFY_BLOCKS 64u

/* One step of reading a volume or snapshot through. It gives the interrupted blocks of a local volume their checksums. */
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
	bool has_lost_writes; /* it was opened without a reboot, yet lacks journal blocks that had been written */
	/* Since the pool was opened. Repeated reads of a block mostly count once. */
	uint64_t errors;	  /* blocks that did not match */
	uint64_t accepted_blocks; /* interrupted ones, of local volumes */
};
void pool_checksum_stats(const struct pool *pool, struct pool_checksum_stats *out); /* Does not suspend. */

#endif
