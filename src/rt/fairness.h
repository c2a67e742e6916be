/*
 * fairness.h: keeps a volume with one or two small requests in flight from queueing behind a neighbour that saturates a disk, a link or a reactor.
 *
 * It is congestion control. A light volume knows its usual latency, and signals congestion while it takes more than twice that. The signal reaches
 * its own node, the nodes of its replicas, and the primaries that use those. There every busy volume narrows its window, which is the bytes that it
 * has in flight, so its backlog waits here and not in front of the light one.
 *
 *     the signal is       and the busy volume runs at             its window
 *     on                  more than FAIRNESS_SHARE of its speed   shrinks, to FAIRNESS_PIECE_BYTES at the least
 *     on                  less                                    grows: nobody is starved
 *     off                                                         grows, and goes after half a second
 *
 * A volume that stays slow for a second takes that as its usual latency, since its neighbours are then not the cause.
 *
 * A light volume's requests have up to 32 KiB. A busy volume also cuts large requests into pieces. Once the
 * pieces of a request to a replicated volume have taken a second, the rest goes whole, so that a replica
 * which delays each piece is found stalled. Every 10 s a narrowed volume runs freely for one period of 10 ms
 * or 8 requests, to measure its full speed.
 *
 * This cannot make a light volume as fast as it is alone. It still shares the processors with its neighbour,
 * and each flush of a disk also writes the neighbour's data.
 *
 *   which reactor     a struct fairness belongs to its volume's. The signal is the node's, and any reactor may use it
 */
#ifndef OXBOW_RT_FAIRNESS_H
#define OXBOW_RT_FAIRNESS_H

#include "rt/rt.h"

#define FAIRNESS_PIECE_BYTES   (64 * KiB)
#define FAIRNESS_SHARE_PERCENT 40u

/* One volume. */
struct fairness {
	struct fairness_latency {
		uint64_t mean_ns, usual_ns;
		uint64_t slow_since_ns; /* 0: it is not slow */
		uint32_t slow_count;
	} latencies[2];	       /* of reads, and of the rest */
	uint32_t light_count;  /* requests in a row */
	uint64_t signalled_ns; /* when it last did */
	uint64_t carried_ns;   /* that, or the end of the last request that took the signal to the replicas */

	uint64_t window_bytes; /* 0: there is none, and then nobody waits for long */
	uint64_t in_flight_bytes;
	uint32_t waiting;
	struct waitq turn;
	uint64_t moved_ns;	    /* when a request last ended, or began alone */
	uint64_t congested_ns;	    /* the end of the last period with a signal */
	uint64_t full_bytes_per_s;  /* its speed when no request waits */
	uint64_t probed_ns;	    /* when that was last measured */
	uint64_t after_probe_bytes; /* the window, while it is lifted for that */
	struct fairness_period {
		uint64_t begin_ns, busy_ns, done_bytes, peak_bytes;
		uint32_t done_count;
		bool has_waited;
	} period;
};

void fairness_init(struct fairness *f);

/* Around each read or write. fairness_enter waits for its turn, and returns how much of the range to do now; pass that to fairness_leave.
 * A cut is at a multiple of FAIRNESS_PIECE_BYTES. */
uint64_t fairness_enter(struct fairness *f, uint64_t offset_bytes, uint64_t len_bytes);
void fairness_leave(struct fairness *f, uint64_t piece_bytes);

/* After each request of a client. `depth` counts the volume's requests in flight, with this one. Does not suspend. */
void fairness_request_end(struct fairness *f, bool is_read, uint64_t len_bytes, uint32_t depth,
			  uint64_t took_ns);

/* ---- between nodes. None suspends ---- */

/* How far a signal has come. It goes no further than this, so that it cannot circle. */
enum fairness_hops {
	FAIRNESS_OWN, /* from a volume of this node. It goes out with requests to replicas, and with replies */
	FAIRNESS_BY_REQUEST, /* from a primary that uses this node. It goes out with replies */
	FAIRNESS_BY_REPLY,   /* from a node that this one uses */
};
/* Is there a signal that has come at most so far? */
bool fairness_is_signalled(enum fairness_hops hops);
void fairness_signal(enum fairness_hops hops);

#endif
