/*
 * mirror_skip.h: passing over what nobody has written. Private to the mirror.
 *
 * Filling, comparing and settling go by windows, each a call or more to another node. A thin volume of 4 TiB has sixteen million of them in each
 * layer, nearly all empty. So copies are asked for their extents further ahead, the further the longer there was nothing:
 *
 *     |##|--|--------|--------------------------------|-----------###|#|#|#|#|#|#|#|#|--|--------|
 *         ^  ^        ^                                ^           ^     ^       ^     ^  ^        a question each
 *
 * Where there is something in window after window they are asked ever more seldom. Whatever goes wrong, nothing is passed over: the window
 * is looked at, and meets the same error.
 */
#ifndef OXBOW_DATA_ENGINE_MIRROR_SKIP_H
#define OXBOW_DATA_ENGINE_MIRROR_SKIP_H

#include "data/mirror/mirror_impl.h"

/* One walk through a layer. The first two are given, the rest may be zero. */
struct skip {
	/* What is as in that layer is passed over; NULL: what reads as zeroes without being stored. */
	const struct uuid *since_id;
	uint64_t end_bytes;
	bool minds_surplus;    /* not passed over, either: what another stores where the first has a hole */
	uint64_t stride_bytes; /* of the last question */
	uint64_t next_bytes;   /* nobody is asked before */
	uint32_t misses;       /* in a row */
	bool lacks_since;      /* a replica did not find that layer */
};

struct skip_side {
	struct copy *copy;
	const struct uuid *layer_id; /* NULL: its head */
};

/* Does it say something that `since` does not; or, without one, hold anything? */
static inline bool extent_is_touched(const struct vol_extent *e, bool since)
{
	return since ? e->flags & VOL_EXTENT_CHANGED : !(e->flags & VOL_EXTENT_HOLE);
}

/* How many bytes from that window on none of them has touched, or all have as holes: whole windows, or all up to the end. 0: look at it. Suspends. */
uint64_t mirror_skip(struct skip *s, const struct skip_side *sides, uint32_t count, uint64_t offset_bytes);
/* The same of one layer in all members. Inside the gate. */
uint64_t mirror_skip_members(struct skip *s, struct mirror *m, const struct uuid *layer_id,
			     uint64_t offset_bytes);

/* The length of the next window. Beside clients it may be only a part of one, because a request may have to wait for it. */
uint64_t mirror_piece_bytes(const struct mirror *m, enum pacer_work work, uint64_t offset_bytes,
			    uint64_t end_bytes);

/* A window of a rebuild or a scrub that began then has ended. Does not suspend. */
void mirror_skip_piece_timed(struct mirror *m, uint64_t began_ns);

#endif
