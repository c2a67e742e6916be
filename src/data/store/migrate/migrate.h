/*
 * migrate.h: importing a pool of format 3. That format is read here, and is written nowhere.
 *
 *     replay   its journal, and take back the first writes whose data never arrived          old_record.c, first_writes.c
 *     switch   two checkpoints write both superblocks as format 4, and the pool serves       import.c
 *     move     a cluster is in a layer's old map or in its new one. The first record         old_map.c
 *              about it moves it, and a job writes such records for the rest
 *     finish   when no replay can need the checksum table, its clusters are freed            import.c
 *
 *   I1  No data moves, and nothing of the old table is written. So the switch costs the same in a pool of any size, and a crash anywhere
 *       leaves a pool that starts as this one did.
 *   I2  A block that a crash may have interrupted, and that does not match its checksum, gets CHECKSUM_INTERRUPTED (old_checksums.c). So it is
 *       neither damage nor truth. A block that never had a checksum gets that of its data.
 *   I3  New maps are larger than old ones, and the pool may be full. An entry that keeps data moves only while deletions would still have
 *       pages after it.
 *   I4  The job leaves in the old map what it cannot read, be it a page of that map, of the table, or data that it has to compare.
 *       The pool serves all the same, and may stay so for ever.
 *
 * Calls suspend, unless they say otherwise.
 */
#ifndef OXBOW_DATA_STORE_MIGRATE_H
#define OXBOW_DATA_STORE_MIGRATE_H

#include "data/store/store.h"

struct cow_entry;
struct fetch;
struct fetched;

/* ---- recovery, in this order. All but the first do nothing in a pool that has no old maps ---- */

/* With the superblock from which the journal is to be replayed. */
void import_open(struct pool *pool, const struct super *s);
bool record_is_old(const struct record_head *record);	   /* Does not suspend. */
bool old_record_is_sane(const struct record_head *record); /* Does not suspend. */
/* Applies it. OXE_CORRUPT: it contradicts the state, or that superblock has format 4. */
OX_CHECKED int old_record_replay(struct pool *pool, const struct record_head *record, bool is_past_mark);
/* After the replay that counts. The state in memory then has format 4, and the next checkpoint stores that. */
OX_CHECKED int import_replay_end(struct pool *pool);
void import_free(struct import *import);

/* ---- old maps, for the changes and lookups of cow_impl.h. None suspends but the loading of checksums ---- */

bool layer_has_old_map(const struct layer *l);
/* A try: as map_find, in the old map. */
OX_CHECKED int old_map_find(struct fetch *f, struct layer *l, uint32_t index, uint32_t *end,
			    struct cow_entry *out);
/* What such a try has asked for, into item->sums, which the caller frees. */
OX_CHECKED int old_checksums_load(const struct fetch *f, struct fetched *item);
/* I3. May an entry that keeps data move now? */
bool import_has_space(const struct pool *pool);
/* What that try has found goes to the new map. Its cluster is prepared for holes. */
void old_map_remove(struct layer *l, uint32_t index, uint32_t end, uint64_t seq);
/* A try, for a replay where the new map is lost. The old entry goes without its blocks, which later records may give to others. */
OX_CHECKED int old_map_forget(struct fetch *f, struct layer *l, uint32_t index, uint32_t *end);

/* ---- for the page cache and for checks ---- */

/* What is impossible in the payload of a MAP leaf, or NULL. Does not suspend. */
const char *old_leaf_fault(const void *payload, uint64_t cluster_count);
/* The physical cluster of one of its entries; 0: it has none. Does not suspend. */
uint32_t old_leaf_cluster(const struct page *leaf, uint32_t index);
/* Tells of each cluster of the old maps and of the table. */
OX_CHECKED int old_clusters_walk(struct pool *pool, void (*fn)(void *ctx, uint32_t cluster), void *ctx);

/* ---- the job ---- */

/* Goes on with an import, if there is one, until the worker is kicked. */
OX_CHECKED int import_run(struct jobs *j);

#endif
