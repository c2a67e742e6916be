/*
 * format3_ops.h: all that the engine does only for pools of format 3. format3/format3.h explains each part.
 *
 * This table is the fence around that format. Only loop/ includes a header of format3/, to set the table up, and
 * earlier parts call format3/ through it. With pools of format 4 the entries find nothing to do, except that
 * unverified_prove still asks the replicas, and bitmap_update still ends a changes_regions_resend.
 */
#ifndef OXBOW_DATA_REPLICATION_FORMAT3_OPS_H
#define OXBOW_DATA_REPLICATION_FORMAT3_OPS_H

#include "data/replication/core.h"

struct turn;
struct wanted_block;

enum doubt {
	DOUBT_ANY,
	DOUBT_TO_SEARCH,     /* and its search is not better left for later */
	DOUBT_HOLDING_FLUSH, /* and no flush may be answered before its search */
};

struct format3_ops {
	/* The write-intent bitmap (V6). The wait and the update suspend. The reset ends a burst of updates, or
	 * with `is_renumbered` forgets what is wanted, because the regions have another size now. */
	int (*bitmap_wait)(struct mirror *m, uint64_t offset_bytes, uint64_t len_bytes);
	bool (*bitmap_is_wanted)(const struct mirror *m);
	void (*bitmap_update)(struct mirror *m);
	void (*bitmap_reset)(struct mirror *m, bool is_renumbered);

	/* Overwrites between two flushes (V19). Before one, with its blocks locked, outside the gate, and it may
	 * suspend; after one that was only cached; after a flush. */
	int (*rewrite_prepare)(struct mirror *m, uint64_t offset_bytes, uint64_t len_bytes);
	void (*rewrite_note)(struct mirror *m, uint64_t offset_bytes, uint64_t len_bytes);
	void (*rewrites_prune)(struct mirror *m);

	/* The first and the last step of a rescue (V19). They suspend. True: a replica can read the block now. */
	bool (*unverified_prove)(struct mirror *m, struct wanted_block *w);
	bool (*unverified_accept)(struct mirror *m, struct wanted_block *w);

	/* The regions in which an in-sync replica may have unverified blocks (V19). Only the search suspends. */
	void (*doubts_note)(struct mirror_replica *r); /* it has just been opened */
	struct mirror_replica *(*doubted_replica)(const struct mirror *m, enum doubt doubt);
	void (*doubts_subtract)(const struct mirror *m, struct replica_regions *regions);
	void (*doubts_region_read)(struct mirror *m, uint32_t region); /* by the resync, on every replica */
	void (*doubts_search)(struct mirror_replica *r, struct turn *turn);
	/* True: none is left, and the replica has yet to be told so. With `was_told`, it has been now. */
	bool (*doubts_are_over)(struct mirror_replica *r, bool was_told);
};

#endif
