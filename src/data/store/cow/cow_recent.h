/* cow_recent.h: how a recent list lies in a volume's NOTE tree, and what recovery adds to it. recent.h has the interface. */
#ifndef OXBOW_DATA_STORE_COW_COW_RECENT_H
#define OXBOW_DATA_STORE_COW_COW_RECENT_H

#include "base/htab.h"
#include "data/store/cow/cow_format.h"
#include "data/store/recent.h"

/* The leaves after the notes: a header, a ring of entries, and the kept copies. */
#define RECENT_HEADER_LEAF NOTE_KINDS
#define RECENT_RING_LEAF   (RECENT_HEADER_LEAF + 1)
#define RECENT_RING_LEAVES NARROW(120u, 6u)
#define RECENT_KEPT_LEAF   (RECENT_RING_LEAF + RECENT_RING_LEAVES)
#define RECENT_KEPT_LEAVES 63u /* of each */
#define RECENT_KEPT_COPIES 2u
#define RECENT_PER_LEAF	   NARROW(NOTE_BYTES_MAX / sizeof(struct recent_entry), 4u)
#define RECENT_REGIONS	   8192u
#define RECENT_SHIFT_MIN   20u
#define RECENT_SHIFT_MAX   34u

/* Positions count all entries ever added. */
struct recent_state_disk {
	le64 end, number; /* the highest so far */
	le64 first;
	le64 cut, cut_number;
	le64 floor;
	uint8_t flag;
	uint8_t shift; /* a region has 1 << shift bytes */
	uint8_t pad[14];
};

struct recent_header_disk {
	struct recent_state_disk state;
	uint8_t spilled[2][RECENT_REGIONS /
			   8]; /* regions of entries that did not fit: before the cut, and since */
};
static_assert(sizeof(struct recent_header_disk) == 2112, "layout");

/* It goes on through as many leaves as it needs. */
struct recent_kept_disk {
	uint8_t layer_id[16];
	le64 count;
	le64 ranges[];
};

/* ---- recovery (cow_rejections.c) ---- */

struct volume;

/* The blocks whose latest write was rejected. It begins as all zeroes. */
struct rejections {
	struct htab table;
	struct rejection **items;
	size_t count, capacity;
};

/* For each record past the flush mark that changes what the volume reads, in the order of the journal. */
OX_CHECKED int rejections_follow(struct rejections *all, struct volume *v, const struct record_blocks_set *r,
				 uint16_t rejected);
/* Adds them to their lists, in memory. The checkpoint that makes the rejections durable stores them. */
OX_CHECKED int rejections_list(const struct rejections *all, struct pool *pool);
void rejections_free(struct rejections *all);

/* Of the latest entry for a block; 0 if there is none. */
OX_CHECKED int recent_rank_find(struct volume *v, uint64_t offset_bytes, uint64_t *rank);
OX_CHECKED int recent_append(struct volume *v, uint64_t offset_bytes, uint64_t len_bytes, uint64_t rank);

#endif
