/*
 * flush.h: device flushes shared by all who wait, and the flush mark (S2, S3).
 *
 * A record is *settled* once it and its data are on stable storage, and a durable mark in the journal says so. Until then recovery believes it
 * only if the data matches its hashes.
 */
#ifndef OXBOW_DATA_STORE_FLUSH_H
#define OXBOW_DATA_STORE_FLUSH_H

#include "data/store/store.h"

struct flush *flush_new(struct pool *pool);
void flush_free(struct flush *f);
/* Start and stop the background settler. flush_stop waits for its end. */
void flush_start(struct flush *f, uint64_t settled_seq);
void flush_stop(struct flush *f);
void flush_fail(struct flush *f); /* the pool has failed: wake everybody who waits */

/* Everything that had completed when this was called is on stable storage when it returns 0. Suspends. */
OX_CHECKED int flush_wait(struct flush *f);
/* Make durable what an earlier process wrote. Returns at once if a flush has ended since the pool was opened. */
OX_CHECKED int flush_wait_first(struct flush *f);
/* The number of a flush that covers what has completed by now. Does not suspend. */
uint64_t flush_next(struct flush *f);
/* Waits for that flush, for whoever tells a client that its data is durable. It also waits for the data of the records so far, and
 * settles them in the background, within 200 ms (V19). Suspends. */
OX_CHECKED int flush_promise(struct flush *f, uint64_t wanted);
/* Recovery would take a damaged block past the mark for an interrupted write. So the next promise waits for its mark. Does not suspend. */
void flush_damage_found(struct flush *f);
/* A record has added so much to what recovery would verify, or to the quarantine, counted in blocks. Does not suspend. */
void flush_work_add(struct flush *f, uint32_t work);
/* flush_settle, of all records so far that change what some volume reads, or where its data lies. */
OX_CHECKED int flush_settle_changes(struct flush *f);
/* Every record up to `seq` is on stable storage when it returns 0; no flush if one has covered it already. Suspends. */
OX_CHECKED int flush_records(struct flush *f, uint64_t seq);
/* Have the background do a flush soon (quarantine is filling up). Does not suspend. */
void flush_ask(struct flush *f);
/* Every record up to `seq`, with its data, is durable and a durable mark says so. Suspends. */
OX_CHECKED int flush_settle(struct flush *f, uint64_t seq);
/* Wait until every write up to `seq` has its data written (or rejected). Suspends. */
OX_CHECKED int flush_defines_wait(struct flush *f, uint64_t seq);

/* Wait while so many blocks are unsettled that a recovery would take long to verify them (S5). Suspends. */
OX_CHECKED int flush_throttle(struct flush *f);

/* A record whose data is on its way. begin: right after the append, so that they are in order of seq. */
struct define_op {
	struct list link;
	uint64_t seq;
};
void flush_define_begin(struct flush *f, struct define_op *op, uint64_t seq);
void flush_define_end(struct flush *f, struct define_op *op);

/* That record changes a volume's data or its place. Does not suspend. */
void flush_changed(struct flush *f, uint64_t seq);

uint64_t flush_count(const struct flush *f); /* of device flushes */

#endif
