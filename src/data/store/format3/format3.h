/*
 * format3.h: what the store may call in format 3 besides its operations (format_ops.h). Nothing else in this
 * folder is included from outside, except the layout in checksum_format.h.
 *
 * These calls do not depend on pool->format. A conversion switches that first, and closes the checksum table
 * later, so they go by the state that they find. A pool of format 4 has none of it, and uses only the count
 * of changes in resolve_generation.
 */
#ifndef OXBOW_DATA_STORE_FORMAT3_FORMAT3_H
#define OXBOW_DATA_STORE_FORMAT3_FORMAT3_H

#include "data/store/store.h"

struct cache_reserve;
struct pool_checksum_stats;

/* ---- writes in place (cluster_op.h, inplace_unsettled.h) ---- */

struct cluster_ops *cluster_ops_new(void);
void cluster_ops_free(struct cluster_ops *ops);
struct unsettled_table *unsettled_new(struct flush *f);
void unsettled_free(struct unsettled_table *t);
/* Waits for the ahead writes. Suspends. */
void unsettled_flush_begin(struct unsettled_table *t);
/* None of these suspends. */
void unsettled_forget(struct unsettled_table *t, uint64_t settled_seq);
bool unsettled_needs_flush(const struct unsettled_table *t);
bool unsettled_is_full(const struct unsettled_table *t);

/* ---- remembered lookups (resolve.h) ---- */

struct resolve_cache *resolve_cache_new(uint64_t limit_bytes);
void resolve_cache_free(struct resolve_cache *c);
/* The fold changed cluster `index` of a layer / the shape of a chain. Neither suspends. */
void resolve_forget(struct pool *pool, const struct layer *layer, uint32_t index);
void resolve_forget_all(struct pool *pool);
/* Counts those changes: layers that were looked at before it moved may be gone. */
uint64_t resolve_generation(const struct pool *pool);

/* ---- the checksum table (checksum.h) ---- */

/* C8, for what has been written by now. Only a flush makes it durable. Suspends. */
void checksums_store(struct pool *pool);
/* So that a start after a kill can tell a damaged end of the journal from one that was never written. Does not suspend. */
void checksums_journal_written(struct pool *pool, uint64_t seq);
/* Before recovery first writes. A log that this start did not find may come back, and must not be replayed over what changes from now on.
 * An error fails the pool. Suspends. */
void checksums_old_log_retire(struct pool *pool);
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
void inplace_checksum_stats(const struct pool *pool, struct pool_checksum_stats *out);

/* ---- records, which are told by their type, and their recovery ---- */

bool record_is_inplace(const struct record_head *record);
bool inplace_record_is_sane(const struct record_head *record);
/* As record_prepare and record_apply. */
OX_CHECKED int inplace_record_prepare(struct pool *pool, const struct record_head *record, struct pins *pins);
OX_CHECKED int inplace_record_apply(struct pool *pool, uint64_t seq, const struct record_head *record);

/* The blocks that recovery does not believe yet. */
struct doubts *doubts_new(struct pool *pool);
void doubts_free(struct doubts *r);
void doubts_clear(struct doubts *r);
/* Between a record's prepare and its apply. */
void doubts_follow(struct doubts *r, const struct record_head *record, bool is_past_mark);
/* After the replay: read them; then take back, in memory, those that did not match. Both suspend. */
OX_CHECKED int doubts_verify(struct doubts *r);
OX_CHECKED int doubts_reject(struct doubts *r);

/* ---- for a conversion ---- */

/* Grows whenever a block may have become unverified. Does not suspend. */
uint64_t checksum_doubts(const struct pool *pool);
/* Accepts the unverified blocks of local volumes. OXE_DIFFERS: some are left. Jobs wait meanwhile. Suspends. */
OX_CHECKED int checksum_doubts_resolve(struct pool *pool, const bool *is_cancelled);
/* Where a slot of the table lies on the disk, and the nonce of its run. */
uint64_t checksum_slot_offset(const struct pool *pool, uint64_t slot, uint64_t *nonce);
/* The next run of clusters of the layer that have something, at or after *index; OXE_NOENT at the end. Suspends. */
OX_CHECKED int layer_next_run(struct layer *l, uint32_t *index, uint32_t max, uint32_t *count);

#endif
