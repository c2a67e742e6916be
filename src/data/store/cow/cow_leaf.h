/* cow_leaf.h: the entries of one leaf of a layer's map. Pure functions; all but leaf_fault need a leaf in which that finds nothing. */
#ifndef OXBOW_DATA_STORE_COW_COW_LEAF_H
#define OXBOW_DATA_STORE_COW_COW_LEAF_H

#include "data/store/cow/cow_format.h"

/* What a layer, or a chain, says about one cluster. Each mask is a subset of the one before. */
struct cow_entry {
	uint16_t defined, zero, lost;
	bool is_legacy;		  /* it is in a map of format 3 */
	uint32_t sum[COW_BLOCKS]; /* only of blocks with data, as is the address */
	uint64_t address[COW_BLOCKS];
};

#define FOR_EACH_BLOCK(block, mask)                                                                          \
	for (unsigned block##_left = (mask), (block);                                                        \
	     block##_left && ((block) = (unsigned)__builtin_ctz(block##_left), true);                        \
	     block##_left &= block##_left - 1)

/* The oldest x86-64 has no instruction for this, and the compiler's stand-in is a call. */
static inline unsigned mask_count(uint16_t mask)
{
	unsigned n = mask - (mask >> 1 & 0x5555u);
	n = (n & 0x3333u) + (n >> 2 & 0x3333u);
	n = (n + (n >> 4)) & 0x0f0fu;
	return (n + (n >> 8)) & 0x1fu;
}

static inline uint16_t entry_data(const struct cow_entry *e)
{
	return e->defined & (uint16_t)~e->zero;
}

static inline void entry_clear(struct cow_entry *e)
{
	e->defined = e->zero = e->lost = 0;
	e->is_legacy = false;
}

/* The blocks of the mask become what they are in `from`. */
void entry_copy(struct cow_entry *to, const struct cow_entry *from, uint16_t mask);
/* Do its data blocks lie on the disk as they do in the volume? */
bool entry_is_contiguous(const struct cow_entry *e);

/* NULL, or why these bytes cannot be a leaf that begins at that cluster, in a pool with these addresses. */
const char *leaf_fault(const struct leaf_disk *leaf, uint64_t first_index, uint64_t first_address,
		       uint64_t end_address);

/* Returns the end of the clusters from `index` on that are like *out, as far as this leaf knows. */
uint32_t leaf_find(const struct leaf_disk *leaf, uint32_t index, struct cow_entry *out);

/* The first leaf number after all its entries. */
uint32_t leaf_end(const struct leaf_disk *leaf);

/* Zero-fill is the place before the first entry. */
struct leaf_cursor {
	size_t offset_bytes;
	uint32_t index, end;
	struct cow_entry entry;
};
bool leaf_next(const struct leaf_disk *leaf, struct leaf_cursor *c);

/* For any one leaf_set. */
bool leaf_has_room(const struct leaf_disk *leaf);
/* An entry with data is for one cluster. */
void leaf_set(struct leaf_disk *leaf, uint32_t index, uint32_t end, const struct cow_entry *e);
/* Of a leaf without room, in which cluster `index` is to change: the number of the leaf that should take its upper entries. */
uint32_t leaf_split_point(const struct leaf_disk *leaf, uint32_t index);
/* Removes all before `index`, or all from it on. That needs no room. */
void leaf_cut_before(struct leaf_disk *leaf, uint32_t index);
void leaf_cut_from(struct leaf_disk *leaf, uint32_t index);

#endif
