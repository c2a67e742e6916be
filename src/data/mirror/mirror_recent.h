/* mirror_recent.h: see mirror_recent.c. Private to the mirror. Nothing here suspends. */
#ifndef OXBOW_DATA_MIRROR_MIRROR_RECENT_H
#define OXBOW_DATA_MIRROR_MIRROR_RECENT_H

#include "base/uuid.h"

struct mirror;
struct copy;

struct recent_extent {
	uint64_t begin_bytes, end_bytes; /* whole blocks */
};

struct extent_list {
	struct recent_extent *extents;
	uint32_t count, capacity;
};

/* The changes that have ended since `mark` was chosen, oldest first. */
struct mirror_recent {
	struct extent_list list;
	uint64_t mark;
	uint64_t gaps; /* changes that the list lacks: it was full, or they were a resync's */
};

struct recent_position {
	uint32_t count;
	uint64_t gaps;
};

/* Where a replica's head may differ from the layer that the others sealed when it left: sorted, and disjoint. */
struct departure {
	struct uuid seal_id; /* nil: that is not known */
	uint64_t mark;	     /* it holds only for a replica that has stored this floor, or a later one */
	bool is_listed; /* it is from the replicas' lists, and also holds for the internal layers below */
	struct extent_list list;
};

void extent_list_add(struct extent_list *list, uint64_t offset_bytes, uint64_t len_bytes);
/* Makes it sorted and disjoint. */
void extent_list_merge(struct extent_list *list);
/* In such a list, the index of the first extent that ends after the offset. */
uint32_t extent_list_find(const struct extent_list *list, uint64_t offset_bytes);

/* A write, zero or trim has ended, whatever its result. Call it after mirror_progress_changed. */
void mirror_recent_note(struct mirror *m, uint64_t offset_bytes, uint64_t len_bytes);
/* The heads have changed in a way that the list does not have. */
void mirror_recent_gap(struct mirror *m);
/* Take the position before a mark is chosen, and pass it on once every replica has stored that mark as its floor. */
struct recent_position mirror_recent_position(const struct mirror *m);
void mirror_recent_marked(struct mirror *m, struct recent_position before, uint64_t mark);

/* An in-sync replica is about to leave. The gate is held. */
void mirror_departure_note(struct copy *c, const struct uuid *seal_id);
void mirror_departure_forget(struct copy *c);
/* Takes over its list. */
void mirror_departure_set(struct copy *c, struct departure departure);
/* While that layer is copied to the replica: how many bytes from the offset on are known to be equal; and how much of a piece has to be compared,
 * from its start. */
uint64_t mirror_departure_skip(const struct copy *c, const struct uuid *layer_id, uint64_t offset_bytes,
			       uint64_t end_bytes);
uint64_t mirror_departure_span(const struct copy *c, const struct uuid *layer_id, uint64_t offset_bytes,
			       uint64_t len_bytes);

#endif
