/*
 * cow.h: pool format 4, and what the store calls in it besides its operations (format_ops.h). Data is copied on write, block by block.
 *
 *   W1  Data goes only to free blocks. Its record has a hash of each, and past the flush mark recovery leaves out a block that does not match.
 *   W2  A freed block is used again only when a durable mark covers the record that freed it, and earlier readers have left. So the version
 *       that recovery falls back on is always there.
 *   W3  No record depends on what an earlier one wrote, since that may be left out, nor on how entries are divided among leaves.
 *   W4  Nobody sees a client's change before its data and its record are written. If the data fails, another record takes the change back
 *       before a mark can cover it.
 *   W5  The pool keeps a reserve of free blocks with space under them, for writes that free as much as they take.
 *
 * Unless it says otherwise a call suspends.
 */
#ifndef OXBOW_DATA_STORE_COW_COW_H
#define OXBOW_DATA_STORE_COW_COW_H

#include "data/store/cow/cow_format.h"
#include "data/store/store.h"

struct cache_reserve;
struct journal_position;
struct pool_checksum_stats;

/* ---- the pool. Every pool has this state, since it may be converted ---- */

struct cow *cow_new(struct pool *pool);
void cow_free(struct cow *cow);
void cow_cache_share(struct pool *pool, struct cache_reserve *reserve);
OX_CHECKED int cow_load(struct pool *pool, struct root holes);
void cow_stop(struct pool *pool);
/* Holds the changes that pass neither a gate nor the jobs' pause, and waits for those under way. */
void cow_pause(struct pool *pool);
void cow_resume(struct pool *pool);
/* A cluster has been marked in the bitmap, perhaps just before a conversion. Does not suspend. */
void cow_cluster_marked(struct pool *pool, uint32_t cluster);
/* Before the volume is deleted. Does not suspend. */
void cow_volume_forget(struct pool *pool, const struct volume *v);
/* While a conversion switches the format. */
void cow_switch_wait(struct pool *pool);

/* Free blocks inside used clusters. Does not suspend. */
uint64_t cow_hole_blocks(const struct pool *pool);
void cow_checksum_stats(const struct pool *pool, struct pool_checksum_stats *out);

/* ---- for the page cache, checkpoints and the quarantine. None suspends ---- */

/* Of a BLOCKS page: see cow_format.h. */
uint32_t map_page_end(const struct page *p);
struct tree *holes_tree(const struct pool *pool);
uint32_t holes_leaf_aux(const struct pool *pool, uint64_t leaf);
void holes_release(struct pool *pool, uint32_t cluster, uint16_t mask);

/* ---- recovery ---- */

static inline bool record_is_cow(const struct record_head *record)
{
	return record->type >= RECORD_BLOCKS_SET && record->type < RECORD_COW_END;
}
bool cow_record_is_sane(const struct record_head *record);
/* W1, before the replay of the journal between these two places. */
OX_CHECKED int cow_writes_verify(struct pool *pool, const struct journal_position *from,
				 const struct journal_position *to);
OX_CHECKED int cow_replay(struct pool *pool, uint64_t seq, const struct record_head *record);
/* After the replay that counts: logs what it left out, and adds that to the recent lists. */
OX_CHECKED int cow_replay_end(struct pool *pool);
/* Keep count of the journal for cow_journal_end_open. Neither suspends. */
void cow_journal_written(struct pool *pool, uint64_t seq);
void cow_journal_end_close(struct pool *pool);
/* Sets the bit of each cluster that has data or holes. OXE_CORRUPT: not all are known. */
OX_CHECKED int cow_owners_collect(struct pool *pool, uint8_t *bits);
/* Makes lost HOLES pages anew, if the maps and the bitmap are whole. */
OX_CHECKED int holes_rebuild_lost(struct pool *pool);

/* ---- checks ---- */

/* Which blocks the maps name. */
struct census {
	uint16_t *used; /* by physical cluster */
	uint64_t blocks;
	uint64_t named_twice; /* the address of one such block; 0: there is none */
};
void census_add(struct census *c, const struct page *leaf); /* Does not suspend. */
/* The masks of one HOLES leaf. */
OX_CHECKED int holes_leaf_read(struct pool *pool, uint64_t leaf, uint16_t *masks);
OX_CHECKED int holes_leaf_renew(struct pool *pool, uint64_t leaf);
/* Neither superblock may have a map that names them. */
OX_CHECKED int cow_garbage_free(struct pool *pool, uint32_t cluster, uint16_t mask);

/* ---- jobs ---- */

/* Goes on with a conversion, if there is one, until the worker is kicked. */
OX_CHECKED int cow_convert(struct jobs *j);
/* The same for defragmenting, if that is due. Returns when it is next; 0: the worker is woken for that. */
uint64_t cow_defrag_run(struct jobs *j);

#endif
