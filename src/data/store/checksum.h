/*
 * checksum.h: a CRC-32C for each physical data block, as the rest of the store uses it (S10).
 *
 * A checksum describes what lies at a place on the disk, whoever owns it, so snapshots, clones and merges that move pointers leave the table
 * alone. It is updated in memory and written back late. These rules keep a stale checksum from being taken for damage:
 *
 *   C1  Before a block is written, its region's dirty bit is durable.
 *   C2  The bit is cleared only when the region's data and pages have been flushed, with no write there since.
 *   C3  A write is in the log before it is submitted, and its checksum is there before it is acknowledged. The log is in memory that outlives the
 *       process. An entry leaves it only when its page has been written. A write that does not fit marks its region untrusted there.
 *   C4  A start that finds the log replays it. Otherwise every dirty region is suspect. Untrusted regions are suspect in any case.
 *   C5  In a suspect region a mismatch is no damage. The region is summed again in the background, and then is no longer suspect.
 *   C6  Writes of one block never overlap, and a mismatch is damage only if it is seen again while the block is locked.
 *   C7  After a failed write, and in an invalid page, a checksum is unknown. That is no damage either; a read of it has it summed.
 *
 * Every call does nothing on a pool without checksums.
 */
#ifndef OXBOW_DATA_STORE_CHECKSUM_H
#define OXBOW_DATA_STORE_CHECKSUM_H

#include "data/store/checksum_format.h"
#include "data/store/store.h"

struct cache_reserve;
struct checksum_page;

/* One write inside one physical cluster: prepare, begin, the device write, end. Zero-fill is one that is not prepared. */
struct checksum_write {
	struct checksum_page *page;
	uint32_t cluster;
	uint16_t mask;
	bool has_begun, is_logged;
	struct list link; /* among those in the log, oldest first */
	uint64_t log_position;
	uint32_t sums[CHECKSUM_BLOCKS];
};

/* Locks the blocks, with C1. It waits only for device requests and other locks, and the holder must not wait for space or for a flush until
 * it has begun. Several are prepared in the order of their offsets in the volume. Suspends. */
OX_CHECKED int checksum_write_prepare(struct pool *pool, struct checksum_write *w, uint32_t cluster,
				      uint16_t mask);
/* `data` has the whole blocks of the mask, which is one run. Does not suspend. */
void checksum_write_begin(struct pool *pool, struct checksum_write *w, const uint8_t *data);
/* With the device's result; or to give up before the beginning. Harmless if it is not prepared. Does not suspend. */
void checksum_write_end(struct pool *pool, struct checksum_write *w, int err);

/* Before a read of this part of the disk: its pages are loaded meanwhile. Does not suspend. */
void checksum_prefetch(struct pool *pool, uint64_t offset_bytes, uint64_t len_bytes);
/* After it, for the whole blocks in it; those that were being written are read again. The caller holds no prepared write, and keeps the
 * clusters from being reused. OXE_IO. Suspends. */
OX_CHECKED int checksum_verify(struct pool *pool, uint64_t offset_bytes, uint8_t *data, uint64_t len_bytes);

/* At the end of recovery, before any data is written. Suspends. */
OX_CHECKED int checksums_open(struct pool *pool);
/* Makes the table reach the end of the pool, if there is a table and space for it. With pool->control. Suspends. */
OX_CHECKED int checksums_extend(struct pool *pool);
/* Lets the cached pages borrow from the reserve (pool_cache.h), if there is one. Does not suspend. */
void checksums_cache_share(struct pool *pool, struct cache_reserve *reserve);
/* The pool has failed, and its disk may have lost its cache. Does not suspend. */
void checksums_fail(struct pool *pool);
/* No data is read or written any more; flushes still work. Suspends. */
void checksums_close(struct pool *pool);

/* Planted bugs (base/mutant.h). */
enum {
	CHECKSUM_MUTANT_NO_DIRTY_BIT = 2501,
	CHECKSUM_MUTANT_CLEARED_UNFLUSHED,
	CHECKSUM_MUTANT_LOG_IGNORED,
	CHECKSUM_MUTANT_WRITES_OVERLAP,
	CHECKSUM_MUTANT_NO_SECOND_READ,
	CHECKSUM_MUTANT_FAILED_WRITE_TRUSTED,
	CHECKSUM_MUTANT_REPAIR_UNCHECKED,
	CHECKSUM_MUTANT_READ_UNVERIFIED,
	CHECKSUM_MUTANT_MERGE_UNVERIFIED,
};

#endif
