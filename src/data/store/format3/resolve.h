/*
 * resolve.h: which layer of a chain says what a block is (S1), and a memory of the answers (S7).
 *
 * From the top down, the first layer whose entry defines a block decides. Sealed layers do not change, so the answer for the
 * sealed part of a chain is kept, for whole clusters: a chain of 250 is walked once. A merge changes where sealed data lies:
 * it forgets the cluster in every chain.
 */
#ifndef OXBOW_DATA_STORE_RESOLVE_H
#define OXBOW_DATA_STORE_RESOLVE_H

#include "data/store/format3/format3.h"

#define BLOCKS_PER_CLUSTER (POOL_CLUSTER_BYTES / POOL_BLOCK_BYTES)
static_assert(BLOCKS_PER_CLUSTER == 16, "masks are 16 bits");

/* Where the asked-for blocks of one cluster are. Every block is in exactly one of `hole`, `zero` or a part. */
struct resolved {
	uint16_t hole; /* no layer says anything */
	uint16_t zero; /* a layer says zeroes */
	uint16_t lost; /* of these, what cannot be read */
	uint16_t part_count;
	uint16_t masks[BLOCKS_PER_CLUSTER];
	uint32_t clusters[BLOCKS_PER_CLUSTER];
};

/* OXE_CORRUPT or OXE_IO if a map page in the way cannot be read. Suspends if a page is not resident. */
OX_CHECKED int resolve_blocks(struct pool *pool, resolve_top_fn *top, void *ctx, uint32_t index,
			      uint16_t mask, struct resolved *out);
/* The same, for a pass over many clusters: it would only push out of the cache what clients need. */
OX_CHECKED int resolve_scan(struct pool *pool, resolve_top_fn *top, void *ctx, uint32_t index, uint16_t mask,
			    struct resolved *out);
/* See chain_next in format_ops.h. It finds the next leaf page. */
OX_CHECKED int resolve_next_once(struct pool *pool, resolve_top_fn *top, void *ctx, const struct layer *stop,
				 uint32_t *index);
/* A cluster index in the same leaf, up to which (exclusively) no layer of the chain defines anything from `index` on. It goes by the pages in
 * memory, so it may stop early. Does not suspend. */
uint32_t resolve_holes_end(struct pool *pool, struct layer *top, uint32_t index);

#endif
