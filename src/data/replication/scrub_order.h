/*
 * scrub_order.h: the order in which a scrub reads a volume and its snapshots. Pure.
 *
 * Each layer is read where it differs from the one below, and all advance together, in turns of a few MiB. So a scrub's position is one offset,
 * and a snapshot that comes or goes costs at most a turn.
 */
#ifndef OXBOW_DATA_MIRROR_SCRUB_ORDER_H
#define OXBOW_DATA_MIRROR_SCRUB_ORDER_H

#include "data/replica/replica.h"

struct scrub_layer {
	struct replica_layer layer; /* the head has a nil id */
	uint64_t offset_bytes;	    /* the caller's to advance: all before it has been read */
	bool is_gone; /* the caller's to set: it is being deleted, and its blocks are read in the next layer */
};

/* Zero it, set position_bytes to resume, and free `layers` at the end. */
struct scrub_order {
	struct scrub_layer *layers; /* the oldest first, and the head last */
	size_t count;
	uint64_t position_bytes; /* all before it has been read in every layer */
	uint64_t done_bytes,
		total_bytes; /* for progress reports. The total stays, and the other never falls */
};

/* Valid until the next call. */
struct scrub_turn {
	struct scrub_layer *of;
	const struct replica_layer *below; /* has been read up to end_bytes; NULL: there is none */
	uint64_t end_bytes;
	uint64_t budget_bytes; /* the turn ends early once it has read so much */
};

/* Takes the volume's present snapshots and size. Call it first, and after each turn of the head: a snapshot that was taken during that turn
 * keeps blocks that the head may no longer have had. */
void scrub_order_update(struct scrub_order *o, const struct replica_layer *snapshots, size_t count,
			uint64_t size_bytes);
/* False: all has been read. */
bool scrub_order_next(struct scrub_order *o, struct scrub_turn *out);
/* Brings the position and the progress up to date within a turn. In the head's, only if no snapshot has been taken. */
void scrub_order_count(struct scrub_order *o);

#endif
