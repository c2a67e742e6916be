/*
 * flush_early.h: a handle that flushes after every write, as a database's log does, has its device flush started when the write
 * ends. The flush then overlaps the answer's way to the client and the request's way back.
 *
 * An early flush stands for the one that is asked for only if, since it was started, no change of the volume has ended and no
 * journal record has been written. Otherwise the request gets a flush of its own, so S3 does not depend on the guess.
 */
#ifndef OXBOW_DATA_STORE_FLUSH_EARLY_H
#define OXBOW_DATA_STORE_FLUSH_EARLY_H

#include "data/store/store.h"

/* Part of a handle. Zero-fill is the initial state. */
struct flush_early {
	uint64_t flushed_changes;      /* of the volume, at the last request for a flush */
	uint32_t streak;	       /* requests in a row that followed exactly one change */
	uint64_t number;	       /* of the device flush that was started early; 0: none */
	uint64_t changes, journal_seq; /* when it was started */
};

/* After a write that succeeded and is not durable yet. Does not suspend. */
void flush_early_written(struct vol *vol);
/* For a request to flush: the number of the device flush to wait for (flush_promise). Does not suspend. */
uint64_t flush_early_take(struct vol *vol);

#endif
