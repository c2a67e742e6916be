/* pool_upkeep.h: converting a pool to format 4, and defragmenting it there. Threading and errors are as in pool.h. */
#ifndef OXBOW_DATA_STORE_POOL_UPKEEP_H
#define OXBOW_DATA_STORE_POOL_UPKEEP_H

#include "data/store/pool.h"

/*
 * For good: no release up to 0.3.0 can open the pool afterwards. It reads all maps and checksums, and then holds writers for two checkpoints. From its
 * return on the pool has format 4, and its maps are rewritten in the background, also after a restart. No data moves. 0 if it has that format.
 *
 * After an error or a crash the pool has one format or the other, whole.
 *
 *     OXE_UNSUPPORTED   it has no checksums, or its table does not reach its end
 *     OXE_BUSY          its checksums are still being computed or compared: try again later
 *     OXE_DIFFERS       a replica has unverified blocks, which a scrub decides
 *     OXE_NOSPC         it has less free space than `conversion_needs_bytes`
 *     OXE_CORRUPT       some of its metadata is damaged
 */
OX_CHECKED int pool_convert(struct pool *pool);
/* Reads all maps as that does, so that the pool knows their damage, and changes nothing. OXE_BUSY: that or this is running. */
OX_CHECKED int pool_convert_probe(struct pool *pool);
/* Makes pool_convert return OXE_SHUTDOWN soon, unless it is holding the writers already. Does not suspend. */
void pool_convert_cancel(struct pool *pool);

/* Has the defragmenter look at everything now, whether or not it has rested, and waits for that. Nothing in format 3. */
OX_CHECKED int pool_defragment(struct pool *pool);

struct pool_upkeep_stats {
	uint64_t conversion_needs_bytes; /* of free_bytes beyond reserve_bytes; 0 in format 4 */
	bool is_damaged;		 /* as far as it knows, so it cannot be converted */
	bool is_converting;
	uint64_t unconverted_bytes; /* of data whose maps are still to be rewritten */
	int conversion_err;	    /* what has stopped that, until it is tried again */
	bool is_defragmenting;
	uint64_t defragmented_bytes; /* copied since the pool was opened */
};
void pool_upkeep_stats(const struct pool *pool, struct pool_upkeep_stats *out); /* Does not suspend. */

#endif
