/*
 * pacer.h: how fast background I/O runs: rebuilds, scrubs, merges, backups and restores.
 *
 * A node has one pacer. Clients report each request to it, and background work marks each piece of I/O. Requests that overlap no piece show
 * what a client's 99th percentile normally is. A request that does overlap one makes all background work of the node rest:
 *
 *     the request took                     the rest lasts for about      so that
 *     up to 1.5 times that percentile      3 of the client's requests    most requests overlap nothing
 *     longer                               200 of them                   too few are delayed to move the percentile
 *
 * Without clients nothing rests. Each kind of work also has a *slice* at the start of every PACER_CYCLE_NS, in which it does not rest. That share of
 * the time is the same share of whatever speed each disk and link turns out to have. Cycles follow the wall clock, so a disk that works for several
 * nodes gets their slices together, and its clients keep the remainder. Nothing else depends on the clocks' agreement.
 *
 * Outside its slice, each kind of resting work still starts pieces at PACER_FLOOR_BYTES_PER_S, in the order in which they came.
 *
 *   which reactor     any, and a call concerns the caller's node. A pacer_client or a rate_limit belongs to one reactor; zeroed memory is a new one
 */
#ifndef OXBOW_RT_PACER_H
#define OXBOW_RT_PACER_H

#include "rt/rt.h"

#define PACER_FLOOR_BYTES_PER_S (16 * MiB)
#define PACER_PIECE_BYTES                                                                                    \
	(64 * KiB) /* beside clients, because a request may have to wait for a whole piece */
#define PACER_REST_MAX_NS   (500 * NS_PER_MS)
#define PACER_CYCLE_NS	    (100 * NS_PER_MS)
#define PACER_SHARE_PERCENT 50u /* until pacer_share_set */

/* The last three copy replicas. While a later one of them advances, the earlier ones rest even without clients, and have a quarter of the share. */
enum pacer_work {
	PACER_SCRUB,	/* a tenth of the share */
	PACER_JOB,	/* half of it: backups, restores, imports, exports and checksum scans */
	PACER_MERGE,	/* all of it, since merging and flattening make one small request at a time */
	PACER_MOVE,	/* half of it: the volume has all its replicas */
	PACER_DEGRADED, /* all of it */
	PACER_CRITICAL, /* all of it: the volume is down to one replica, or too few to take writes */
	PACER_WORKS
};

/* 0 to 100. Does not suspend. */
void pacer_share_set(uint32_t percent);

/* ---- for whoever serves clients. None suspends ---- */

/* A stream of similar requests, such as the reads of one connection. */
struct pacer_client {
	uint64_t p99_ns, interval_ns; /* estimates; the interval is between two requests */
	uint64_t ended_ns, rest_until_ns;
};
/* The earliest that a request that begins now can have arrived. Its wait for a busy reactor is part of its latency. */
uint64_t pacer_arrival_ns(const struct rt *rt);
void pacer_request_end(struct pacer_client *c, uint64_t arrival_ns, uint64_t now_ns);
/* What is left of this node's rest, and a rest that another node asks for. */
uint64_t pacer_rest_ns(void);
void pacer_rest(uint64_t ns);

/* ---- for background work ---- */

/* Once for each piece, before or after it, while holding nothing that a client could need. Suspends during a rest. */
void pacer_yield(enum pacer_work work, uint64_t bytes);
/* Around a piece. Neither suspends. */
void pacer_piece_begin(void);
void pacer_piece_end(void);
/* May it use large pieces, and several at once? Beside clients only the copying of a replica may, in its slice. */
bool pacer_allows_full_speed(enum pacer_work work);
/* How much of that to do as the next piece, unless full speed is allowed. */
uint64_t pacer_piece_bytes(uint64_t wanted_bytes);

/* A limit that a user has set. Its owner notes the last piece here, so another rate applies at once. */
struct rate_limit {
	uint64_t begin_ns, bytes;
};
/* False: the next piece may start. Otherwise it waits until then, or `changed` (may be NULL) is woken, but 1 s at most, and is to be called
 * again with the present rate. Rate 0 is no limit. */
bool rate_limit_wait(const struct rate_limit *last, uint64_t bytes_per_s, struct waitq *changed);

#endif
