/* pool_upkeep.h: what a pool does by itself in the background: the rest of an import, and defragmenting. Threading and errors are as in pool.h. */
#ifndef OXBOW_DATA_STORE_POOL_UPKEEP_H
#define OXBOW_DATA_STORE_POOL_UPKEEP_H

#include "data/store/pool.h"

struct pool_import_stats {
	/* The pool had old maps when it was opened. Its volumes should be scrubbed once: that decides their interrupted blocks, and compares
	 * replicas that had no checksums. */
	bool was_begun;
	bool is_unfinished;
	uint64_t left_bytes; /* of data whose maps are still to be rewritten */
	int err;	     /* what has stopped that, until it is tried again */
};
void pool_import_stats(const struct pool *pool, struct pool_import_stats *out); /* Does not suspend. */

/* Has the defragmenter look at everything now, whether or not it has rested, and waits for that. */
OX_CHECKED int pool_defragment(struct pool *pool);

struct pool_defragment_stats {
	bool is_running;
	uint64_t copied_bytes; /* since the pool was opened */
};
struct pool_defragment_stats pool_defragment_stats(const struct pool *pool); /* Does not suspend. */

#endif
