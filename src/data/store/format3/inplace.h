/* inplace.h: what the files of format 3 share. The inplace_ calls are its operations: see format_ops.h. */
#ifndef OXBOW_DATA_STORE_INPLACE_H
#define OXBOW_DATA_STORE_INPLACE_H

#include "data/store/format3/resolve.h"

OX_CHECKED int inplace_checksums_enable(struct pool *pool);

/* For calls that were under way when a conversion switched the format. */
static inline bool is_converted(const struct pool *pool)
{
	return pool->format != &format3_ops;
}

/* ---- jobs ---- */

OX_CHECKED int inplace_reap(struct jobs *j, uint64_t number);
OX_CHECKED int inplace_flatten_step(struct jobs *j, struct layer *l, uint32_t *next, uint8_t *buffer);
/* Move the next clusters of a layer, at or after *index, into its only child; moves *index on. OXE_NOENT: none is left.
 * Sets *has_skipped if it left a cluster that it cannot read. */
OX_CHECKED int merge_step(struct jobs *j, struct layer *l, uint32_t *index, bool *has_skipped);

/* ---- data ---- */

OX_CHECKED int inplace_read(struct vol *vol, uint8_t *data, uint64_t offset_bytes, uint64_t len_bytes);
OX_CHECKED int inplace_extents(struct vol *vol, const struct layer *since, uint64_t offset_bytes,
			       uint64_t len_bytes, struct extent_list *list);

OX_CHECKED int inplace_write(struct vol *vol, const uint8_t *data, uint64_t offset_bytes, uint64_t len_bytes,
			     unsigned flags);
OX_CHECKED int inplace_zero(struct vol *vol, uint64_t offset_bytes, uint64_t len_bytes, bool is_lost);

OX_CHECKED int inplace_block_repair(struct vol *vol, const uint8_t *data, uint64_t offset_bytes,
				    bool is_verified, uint8_t *buffer);
uint32_t inplace_stored_sum(struct vol *vol, uint64_t offset_bytes);
OX_CHECKED int inplace_raw_read(struct vol *vol, uint8_t *data, uint64_t offset_bytes);
OX_CHECKED int inplace_lose_with_checksums(struct vol *vol, const uint32_t *sums, uint64_t offset_bytes,
					   uint64_t len_bytes);

/* Read blocks of one cluster as readers of the chain see them, into cluster-relative places of `data` (a whole cluster).
 * Suspends. */
OX_CHECKED int cluster_read(struct pool *pool, resolve_top_fn *top, void *ctx, uint32_t index, uint16_t mask,
			    uint8_t *data);

/* ---- write.c ---- */
/* For flatten: define blocks of a layer that it does not define yet, from the right places of `cluster_data` (one cluster).
 * `mask` is one run of neighbours. OXE_EXISTS, and nothing has happened, if the layer defines any of them by now. *seq is the record's block, 0 if
 * none. `copy` is NULL, or what checksum_copy_read gave for blocks that may be damaged. Suspends. */
struct checksum_write;
OX_CHECKED int layer_define(struct pool *pool, struct layer *layer, uint32_t index, uint16_t mask,
			    const uint8_t *cluster_data, const struct checksum_write *copy, uint64_t *seq);

/* ---- zero.c ---- */
/* Blocks of one cluster are lost (page_format.h); with `only_undefined` those that the layer does not define yet. Suspends. */
OX_CHECKED int blocks_lose(struct pool *pool, struct layer *layer, uint32_t index, uint16_t mask,
			   bool only_undefined);

#endif
