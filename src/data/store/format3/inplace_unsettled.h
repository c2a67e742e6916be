/*
 * inplace_unsettled.h: when pool format 3 may overwrite a block in place (S2, S3).
 *
 * A first touch sends its data and its record (a DEFINE with a hash) to the device together. Until both are known to be on
 * stable storage, and a durable mark in the journal says so, the block is *unsettled*: recovery believes the record only if
 * the data matches a hash. So an unsettled block must not simply be overwritten in place:
 *
 *     block          an overwrite ...
 *     settled        is one write in place, no metadata
 *     unsettled,     sends a DEFINE_OVER with the new hash ahead, waits for it, then writes in place ("ahead write"):
 *       no flush       whichever of the two contents a kill leaves, one hash matches; if a device error left some sectors old
 *       since          and some new, each has a hash of its own there. A power cut may lose both: nobody was promised either
 *     unsettled,     settles first: flush, mark, flush. The old content was promised to survive power loss, and an ahead
 *       flushed        write could lose it
 *
 * An ahead write and a device flush exclude each other (unsettled_ahead_enter): a flush in the middle of one would promise the
 * old content while the new is half-way.
 */
#ifndef OXBOW_DATA_STORE_INPLACE_UNSETTLED_H
#define OXBOW_DATA_STORE_INPLACE_UNSETTLED_H

#include "data/store/format3/resolve.h"

/* Record `seq` says that settled blocks are elsewhere now. Until it is durable, no write in place there is, whatever the
 * device was asked: a power cut would take the blocks back to where they were. Neither suspends. */
void unsettled_moved(struct unsettled_table *t, uint64_t seq);
bool unsettled_moves_are_durable(const struct unsettled_table *t);

/* The hashes of the sectors of each block of a cluster. */
struct sector_hashes {
	uint32_t of[BLOCKS_PER_CLUSTER][SECTORS_PER_BLOCK];
};

/* The table of unsettled blocks. `mask` of blocks of cluster `index` in layer `layer`; `hashes` of these, copied. None suspends. */
void unsettled_add(struct unsettled_table *t, uint64_t layer, uint32_t index, uint16_t mask, uint64_t seq,
		   const struct sector_hashes *hashes);
/* The hashes of an unsettled block, as it lies on the device. */
const uint32_t *unsettled_hashes(struct unsettled_table *t, uint64_t layer, uint32_t index, unsigned block);
/* Which of the blocks are unsettled; *seq receives the record to settle. */
uint16_t unsettled_get(struct unsettled_table *t, uint64_t layer, uint32_t index, uint16_t mask,
		       uint64_t *seq);

/* True: the caller may overwrite these unsettled blocks with an ahead write, and must unsettled_ahead_leave after. False: they
 * were flushed, or a flush is under way: settle instead. Does not suspend. */
bool unsettled_ahead_enter(struct unsettled_table *t, uint64_t layer, uint32_t index);
void unsettled_ahead_leave(struct unsettled_table *t);

/* ---- for format_ops.h ---- */

bool unsettled_exist(const struct pool *pool);
/* After a client's flush, a pool with checksums settles the records so far. Recovery would else take damage to a first touch, or to the end of the
 * journal, for an interrupted write, and bring older data back (V19). Suspends. */
OX_CHECKED int unsettled_promise(struct pool *pool, uint64_t seq);

#endif
