/*
 * cluster_shape.h: the geometry of a simulated volume, and where its clients' requests go.
 *
 * A volume is from 6 MiB to the largest allowed. Its edges are the offsets at which some piece of arithmetic changes: the ends of map pages of every
 * level, of write-intent regions and of the words of their bitmap, 2^31 and 2^32 bytes, sectors and blocks, and each size that the volume will have.
 * Around each edge lies a zone, and clients write only there, so that a volume of terabytes holds a few megabytes:
 *
 *     |####..........###|###...........................###|###........#####|
 *     0            map page                             2^32               end
 *
 * Most requests begin, end or straddle an edge, or a boundary of a block, a cluster or a rebuild window near one.
 */
#ifndef OXBOW_SIM_CLUSTER_SHAPE_H
#define OXBOW_SIM_CLUSTER_SHAPE_H

#include "base/prng.h"
#include "sim/cluster/cluster_history.h"

#define SHAPE_EDGES_MAX		32u
#define SHAPE_SIZES		4u
#define SHAPE_HOT_PLACES	8u
#define SHAPE_SMALL_BYTES	(32 * KiB) /* longer requests are paid for from a budget */
#define SHAPE_REQUEST_BYTES_MAX (32 * MiB) /* the largest payload that a frontend accepts */

struct shape {
	uint64_t sizes[SHAPE_SIZES]; /* in bytes, ascending: the first, and those that it grows to */
	uint32_t lba_bytes;
	uint64_t request_bytes_max;
	uint64_t edges[SHAPE_EDGES_MAX]; /* in bytes, ascending */
	uint32_t edge_count;
	struct history_zone zones[SHAPE_EDGES_MAX];
	uint32_t zone_count;
	uint64_t wide_edge;		/* its zone has room for the longest request */
	uint64_t hot[SHAPE_HOT_PLACES]; /* edges, and other offsets, that most requests go to */
	uint32_t hot_count;
	bool has_huge_clear;	  /* one trim or zero of more than a GiB is still to come */
	uint64_t budget_bytes[3]; /* what is left for long requests, by enum shape_use */
};

enum shape_use {
	SHAPE_WRITE, /* inside one zone */
	SHAPE_READ,  /* may leave the zones */
	SHAPE_CLEAR, /* a trim, or zeroes without a payload: may span several zones */
};

struct place {
	uint64_t first, count; /* sectors */
};

/* No size is beyond size_bytes_max, and no payload beyond request_bytes_max. */
void shape_draw(struct shape *s, struct prng *rng, uint64_t size_bytes_max, uint64_t request_bytes_max);
/* Whole logical blocks, at least one, inside a volume that has this size now. */
struct place shape_place(struct shape *s, struct prng *rng, enum shape_use use, uint64_t size_bytes);

uint64_t shape_zone_bytes(const struct shape *s);

static inline uint64_t shape_size_max(const struct shape *s)
{
	return s->sizes[SHAPE_SIZES - 1];
}

#endif
