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
 * Without clients nothing rests. During a rest, pieces still start at PACER_FLOOR_BYTES_PER_S, in the order in which they came.
 *
 *   which reactor     any, and a call concerns the caller's node. A pacer_client or a rate_limit belongs to one reactor; zeroed memory is a new one
 */
#ifndef OXBOW_RT_PACER_H
#define OXBOW_RT_PACER_H

#include "rt/rt.h"

#define PACER_FLOOR_BYTES_PER_S (16 * MiB)
#define PACER_PIECE_BYTES                                                                                    \
	(64 * KiB) /* beside clients, because a request may have to wait for a whole piece */
#define PACER_REST_MAX_NS (500 * NS_PER_MS)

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
void pacer_yield(uint64_t bytes);
/* Around a piece. Neither suspends. */
void pacer_piece_begin(void);
void pacer_piece_end(void);
bool pacer_has_clients(void);
/* How much of that to do as the next piece. */
uint64_t pacer_piece_bytes(uint64_t wanted_bytes);

/* A limit that a user has set. Its owner notes the last piece here, so another rate applies at once. */
struct rate_limit {
	uint64_t begin_ns, bytes;
};
/* False: the next piece may start. Otherwise it waits until then, or `changed` (may be NULL) is woken, but 1 s at most, and is to be called
 * again with the present rate. Rate 0 is no limit. */
bool rate_limit_wait(const struct rate_limit *last, uint64_t bytes_per_s, struct waitq *changed);

#endif
