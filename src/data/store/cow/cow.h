/*
 * cow.h: the data and the maps of a pool. Data is copied on write, block by block.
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
struct extent_list;
struct journal_position;

/* ---- the pool ---- */

struct cow *cow_new(struct pool *pool);
void cow_free(struct cow *cow);
void cow_cache_share(struct pool *pool, struct cache_reserve *reserve);
OX_CHECKED int cow_load(struct pool *pool, struct root holes);
void cow_start(struct pool *pool); /* once what recovery found is durable */
void cow_stop(struct pool *pool);
/* Holds the changes that pass neither a gate nor the jobs' pause, and waits for those under way. */
void cow_pause(struct pool *pool);
void cow_resume(struct pool *pool);
/* Before the volume is deleted. Does not suspend. */
void cow_volume_forget(struct pool *pool, const struct volume *v);

/* Free blocks inside used clusters. Does not suspend. */
uint64_t cow_hole_blocks(const struct pool *pool);

/* Free space that new data cannot have, beyond the reserve of space.h. */
struct cow_reserve {
	uint64_t blocks;
	uint64_t backed_blocks;	 /* of these, with the file system's space under them (W5) */
	uint64_t unbacked_pages; /* metadata pages that are yet to take that file system's space */
};
struct cow_reserve cow_reserve(const struct pool *pool); /* Does not suspend. */

/* ---- data, as the vol_ calls of these names, which have checked the range. Writers are inside the gate ---- */

OX_CHECKED int cow_write(struct vol *vol, const uint8_t *data, uint64_t offset_bytes, uint64_t len_bytes,
			 unsigned flags);
OX_CHECKED int cow_zero(struct vol *vol, uint64_t offset_bytes, uint64_t len_bytes, bool is_lost);
OX_CHECKED int cow_extents(struct vol *vol, const struct layer *since, uint64_t offset_bytes,
			   uint64_t len_bytes, struct extent_list *list);
/* Of one block. A stored sum of 0 means that there is none. */
OX_CHECKED int cow_raw_read(struct vol *vol, uint8_t *data, uint64_t offset_bytes);
OX_CHECKED int cow_block_repair(struct vol *vol, const uint8_t *data, uint64_t offset_bytes,
				bool is_verified);
uint32_t cow_stored_sum(struct vol *vol, uint64_t offset_bytes);

/* Moves *index to the first cluster of which some layer of the chain, from the top down to but without `stop` (NULL: to the root), defines
 * something. OXE_NOENT: there is none. */
OX_CHECKED int cow_next(struct pool *pool, resolve_top_fn *top, void *ctx, const struct layer *stop,
			uint32_t *index);
/* The same in one layer, which must stay meanwhile, and for data alone unless zeroes count. */
OX_CHECKED int cow_layer_next(struct layer *l, bool with_zeroes, uint32_t *index);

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
/* Sets pool->has_lost_writes if an earlier process of this boot wrote more of the journal. */
void cow_journal_end_open(struct pool *pool, uint64_t seq);
/* Keep count of the journal for the next one. Neither suspends. */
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

/* Merges or drops a nameless layer, and removes it. */
OX_CHECKED int cow_reap(struct jobs *j, uint64_t number);
/* Copies into the layer what it reads from below in cluster *index, and advances that. */
OX_CHECKED int cow_flatten_step(struct jobs *j, struct layer *l, uint32_t *index);
OX_CHECKED int cow_defragment(struct pool *pool);
/* Defragments, if that is due, until the worker is kicked. Returns when it is next; 0: the worker is woken for that. */
uint64_t cow_defrag_run(struct jobs *j);

#endif
