/*
 * checksum.h: a CRC-32C for each physical data block, as the rest of the store uses it (S10).
 *
 * A checksum describes what lies at a place on the disk, whoever owns it, so snapshots, clones and merges that move pointers leave the table
 * alone. It is updated in memory and written back late. These rules keep a stale checksum from being taken for damage, and damage for data:
 *
 *   C1  Before a block is written, its region's dirty bit is durable.
 *   C2  The bit is cleared only when the region's data and pages have been flushed, with no write there since.
 *   C3  A write is in the log before it is submitted, and is marked done there before it is acknowledged. The log is in memory that outlives the
 *       process. An entry leaves it only when its page has been written. A write that does not fit marks its region untrusted there.
 *   C4  A start that finds the log replays it. Otherwise every dirty region is suspect. Untrusted regions are suspect in any case.
 *   C5  In a suspect region a block that does not match is *unverified*: an interrupted write, or damage. It keeps its checksum where it can. A scan
 *       marks such blocks, and then the region is no longer suspect. So is a block that a failed write has changed. A local volume accepts an unverified
 *       block when it is read, and reports that. For a replica it is an error, until the replicas have decided together (V19).
 *   C6  Writes of one block never overlap, and a mismatch is damage only if it is seen again while the block is locked. Damage is marked, and
 *       stays damage in a suspect region.
 *   C7  A damaged page costs only the checksums that are wrong in it. A block without a checksum is an error, unless it never had one.
 *   C8  A flush makes the checksums of what it covers durable, in the checksum journal or in their pages. So flushed data is never unverified.
 *   C9  A block that is damaged in another pool is stored as a *placeholder* (placeholder.h) under that pool's checksum. Its CRC identifies it, so it
 *       needs no mark. It is always damage, is never accepted as it lies, and does not count as an error of this disk.
 *   C10 A block that another volume's replica shares changes only to what its own checksum proves: that volume may have it right elsewhere (V20).
 *       A repair without data copies it to the head instead. In a snapshot, and for a read, it stays an error.
 *   C11 A lost or misdirected write leaves another volume's bytes, so accepted damage becomes zeroes. A block keeps its bytes only if one flipped
 *       bit explains its checksum, or if nothing speaks against them: it is unverified, or its checksum is lost.
 *
 * Every call does nothing on a pool without checksums.
 */
#ifndef OXBOW_DATA_STORE_CHECKSUM_H
#define OXBOW_DATA_STORE_CHECKSUM_H

#include "data/store/format3/checksum_format.h"
#include "data/store/format3/format3.h"

struct checksum_page;

static_assert(CHECKSUM_SLOT_BYTES == POOL_BLOCK_BYTES, "checksum_evidence_read reads either");

/* One write inside one physical cluster: prepare, begin, the device write, end. Zero-fill is one that is not prepared. */
struct checksum_write {
	struct checksum_page *page;
	uint32_t cluster;
	uint16_t mask;
	uint16_t
		overwritten; /* set it after preparing: the blocks of the mask whose present data is in use */
	bool has_begun, is_logged;
	bool awaits_page; /* it was prepared while its page was being read */
	struct list link; /* among those in the log, oldest first */
	uint64_t log_position;
	uint64_t generation; /* of the journal's batch that has it, */
	uint32_t batch_end;  /* up to this entry */
	uint32_t sums[CHECKSUM_BLOCKS];
	uint32_t from_cluster;	      /* of a copy, */
	uint16_t damaged, unverified; /* and its blocks that do not match their checksums */
	bool is_placeholder;	      /* C9: layer_define puts it in place of a lost block, and of no other */
};

/* Locks the blocks, with C1. It waits only for device requests and other locks, and the holder must not wait for space or for a flush until
 * it has begun. Several are prepared in the order of their offsets in the volume. Suspends. */
OX_CHECKED int checksum_write_prepare(struct pool *pool, struct checksum_write *w, uint32_t cluster,
				      uint16_t mask);
/* The same for blocks that all hold data in use. It does not wait for their page, which is read beside the write of the data. */
OX_CHECKED int checksum_overwrite_prepare(struct pool *pool, struct checksum_write *w, uint32_t cluster,
					  uint16_t mask);
/* `data` has the whole blocks of the mask, which is one run; NULL: it follows checksum_copy_read. Does not suspend. */
void checksum_write_begin(struct pool *pool, struct checksum_write *w, const uint8_t *data);
/* A flush is about to follow the writes that have begun: stores their checksums while the data is on its way, to spare it that. Not if many
 * share each flush, whose one write then serves them all. Suspends. */
void checksum_writes_hurry(struct pool *pool);
/* With the device's result; or to give up before the beginning. Harmless if it is not prepared. Suspends only after a write over data in
 * use: until its page is loaded, and to read what a failed one has left. */
void checksum_write_end(struct pool *pool, struct checksum_write *w, int err);

/* Before a read of this part of the disk: its pages are loaded meanwhile. Does not suspend. */
void checksum_prefetch(struct pool *pool, uint64_t offset_bytes, uint64_t len_bytes);
/* Whom a read is for: `data` receives the byte at offset_bytes of this handle. */
struct checksum_reader {
	const struct vol *vol; /* NULL: background work, which accepts no unverified block */
	const uint8_t *data;
	uint64_t offset_bytes;
};
/* After it, for the whole blocks in it; those that were being written are read again. The caller holds no prepared write, and keeps the
 * clusters from being reused. OXE_IO. Suspends. */
OX_CHECKED int checksum_verify(struct pool *pool, uint64_t offset_bytes, uint8_t *data, uint64_t len_bytes,
			       const struct checksum_reader *reader);
/* For a copy that must not change what is known of a block: reads one run of blocks, and gives the write the checksums that they are to have in
 * their new place. Damage stays damage that a repair can undo. OXE_IO: the disk returns nothing, or such a block
 * cannot be moved while the table is incomplete. Suspends. */
OX_CHECKED int checksum_copy_read(struct pool *pool, uint32_t cluster, uint16_t mask, uint8_t *data,
				  struct checksum_write *w);

/* In recovery, once the journal is replayed up to this block. Writes nothing to the disk. Suspends. */
void checksums_load(struct pool *pool, uint64_t journal_seq);
/* Recovery has found that this block holds what a journal record says. Suspends. */
void checksum_recovered(struct pool *pool, uint32_t cluster, unsigned block, const uint8_t *data);
/* The checksum of the last write of this block, if that is known to have reached the disk; else CHECKSUM_UNKNOWN. Suspends. */
uint32_t checksum_of_last_write(struct pool *pool, uint32_t cluster, unsigned block);

#endif
