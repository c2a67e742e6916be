/*
 * cow_format.h: the pages and journal records of maps and free blocks.
 *
 * A block's address is its byte offset on the disk / 4 KiB. An index counts the clusters of a volume, and bit i of a mask is block i of one.
 */
#ifndef OXBOW_DATA_STORE_COW_COW_FORMAT_H
#define OXBOW_DATA_STORE_COW_COW_FORMAT_H

#include "data/store/journal_format.h"

#include <string.h>

#define COW_BLOCKS    16u /* of a cluster */
#define COW_INDEX_END (1u << 31)

struct address_disk {
	uint8_t b[5];
};

/* In two parts, since a word that is put together in memory cannot be read until its parts have reached the cache. */
static inline uint64_t address_get(const struct address_disk *a)
{
	le32 low;
	memcpy(&low, a->b, sizeof(low));
	return le32_get(low) | (uint64_t)a->b[sizeof(low)] << 32;
}

static inline struct address_disk address_of(uint64_t address)
{
	const le64 wide = le64_of(address);
	struct address_disk a;
	memcpy(&a, &wide, sizeof(a));
	return a;
}

/*
 * An entry of a BLOCKS leaf. Each mask is a subset of the one before: the layer says what the block is; it says zeroes; and not even that, for
 * nobody knows what was there (S1). What follows the entry depends on how many blocks have data:
 *
 *     none    a le32: the number of clusters that are like this
 *     some    a le32 checksum for each, and then an address for each; or only the first one's, if they lie as they do in the volume
 */
struct leaf_entry_disk {
	le32 index;
	le16 defined, zero, lost;
	uint8_t len_bytes; /* with what follows */
};
static_assert(sizeof(struct leaf_entry_disk) == 11, "layout");

/* Leaf n has the entries from cluster n * LEAF_CLUSTERS up to the next leaf that exists, in order.
 * `aux` above any BLOCKS page is its *end*: the first leaf number after all entries under it. */
struct leaf_disk {
	le16 used_bytes;
	uint8_t entries[PAGE_PAYLOAD_BYTES - sizeof(le16)]; /* zeroes after used_bytes */
};
#define LEAF_CLUSTERS NARROW(24u, 4u)

/* A HOLES leaf has a mask for each physical cluster: its free blocks, if the bitmap has it as used. `aux` above it counts them. */
#define HOLES_PER_PAGE			  NARROW(PAGE_PAYLOAD_BYTES / 2, 32u)
#define HOLES_AUX(blocks, empty_clusters) ((uint32_t)(empty_clusters) << 16 | (uint32_t)(blocks))

enum {
	RECORD_BLOCKS_SET = 32, /* blocks of a layer get data, or become zeroes, lost or undefined */
	RECORD_BLOCKS_MOVE,	/* what a layer defines in a range goes to its parent or child */
	RECORD_MAPS_SWAP,	/* a layer and its child exchange their trees */
	RECORD_BLOCKS_FREE,	/* blocks that no map names are free */
	RECORD_CLUSTER_KEEP,	/* a cluster without data stays used in the bitmap, or no longer */
	RECORD_COW_END
};

struct record_range {
	struct record_head head;
	struct number_disk layer;
	uint32_t index, end; /* clusters */
	uint32_t flags;
};

struct written_block {
	uint32_t sum; /* 0: it is lost */
	struct address_disk address;
	uint8_t hash[7]; /* the low bytes of the XXH3-128 of what was sent, with seed 0 */
};
static_assert(sizeof(struct written_block) == 16, "layout");

#define SET_HAS_HASHES                                                                                       \
	1u /* the data may not be durable: past the flush mark, a block counts only if it matches */
#define SET_IS_COPY	2u /* what the layer reads does not change */
#define SET_IS_UNBACKED 4u /* what it frees may have no space under it */
#define SET_FLAGS	7u

struct record_blocks_set {
	struct record_range range; /* one cluster, if there is data */
	uint16_t mask; /* the blocks that change, in each cluster; none, to move entries out of an old map */
	uint16_t defined, zero, lost;
	struct written_block blocks[COW_BLOCKS]; /* only as many as have data, lowest first */
};
#define SET_BYTES(count) (offsetof(struct record_blocks_set, blocks) + (count) * sizeof(struct written_block))
static_assert(SET_BYTES(0) == 32, "layout");

#define MOVE_OVERRIDES                                                                                       \
	1u /* it goes to the parent, and replaces what that has. Else the child keeps what it has */
#define MOVE_DROPS_ZEROES 2u /* nothing lies below either */
#define MOVE_FLAGS	  3u

struct record_blocks_move {
	struct record_range range;
	struct number_disk to;
};

struct record_maps_swap {
	struct record_head head;
	struct number_disk layer, child;
};

struct record_blocks_free {
	struct record_head head;
	uint32_t cluster; /* physical */
	uint16_t mask, pad;
};

struct record_cluster_keep {
	struct record_head head;
	uint32_t cluster; /* physical */
	uint32_t is_kept;
};

#endif
