/* import.h: what the files of this folder share. See migrate.h. */
#ifndef OXBOW_DATA_STORE_MIGRATE_IMPORT_H
#define OXBOW_DATA_STORE_MIGRATE_IMPORT_H

#include "data/store/cow/cow_impl.h"
#include "data/store/migrate/format_3.h"
#include "data/store/migrate/migrate.h"

/* A pool has this from a start that finds old maps until it is closed. */
struct import {
	struct first_writes *first_writes; /* while a journal of format 3 is replayed; else NULL */
	struct old_table *table;
	uint64_t backed_end; /* the used clusters before it have space under them (W5) */
	uint64_t compared_clusters, compared_at_checkpoint; /* whose data was read for their checksums */
	int err;					    /* of the job's last pass */
};

/* The map entry of a cluster in a resident leaf page, for reading. */
static inline const struct map_entry *map_entry_view(const struct page *leaf, uint32_t index)
{
	return (const struct map_entry *)page_view(leaf) + index % PAGE_FANOUT;
}

/* ---- first_writes.c ---- */

struct first_writes *first_writes_new(struct pool *pool);
void first_writes_free(struct first_writes *r);
/* With the record's pages resident, before it is applied. Does not suspend. */
void first_writes_follow(struct first_writes *r, const struct record_head *record, bool is_past_mark);
/* Reads their data, and takes back in memory what does not match. Suspends. */
OX_CHECKED int first_writes_verify(struct first_writes *r);

/* ---- old_checksums.c ---- */

/* Reads the table's header and its journal, unless the pool is known not to need them. Suspends. */
struct old_table *old_table_open(struct pool *pool, bool may_be_in_doubt);
void old_table_free(struct old_table *t);
/* Did a crash, or a table that was never completed, leave checksums in doubt? Does not suspend. */
bool old_table_is_in_doubt(const struct old_table *t);
/* The block has been found to hold what a journal record says. Does not suspend. */
void old_table_learn(struct old_table *t, uint32_t cluster, unsigned block, uint32_t sum);
/* A try. Fills in the checksums of an entry of the layer's old map, whose data lies in that cluster. */
OX_CHECKED int old_checksums_find(struct fetch *f, const struct layer *l, uint32_t cluster,
				  struct cow_entry *out);

#endif
