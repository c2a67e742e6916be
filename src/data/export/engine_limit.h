/*
 * engine_limit.h: how much may pass a volume's door a second, and who waits when more is asked for.
 *
 * The sums are pure: state and time in, state out. For each limit they keep the moment from which on the next request may pass. A request that passes
 * moves it on by what the request takes of the limit; it lies in the past by what was saved up, at most the burst. So a request larger than
 * any burst passes as soon as nothing is owed, and those behind it wait until it is paid.
 *
 *     due    ------+---------------+------------> time      passes at once: 3 of 10 a second, burst 300 ms
 *                  |<-- saved up ->|
 *                 due             now
 *
 * Who waits does so in turns: each client's reads and each client's writes are a flow, and of those that may pass, the flow goes first that has had
 * the least so far, as its share of the limit counts it. So a client with a thousand requests waiting does not hold up one that has a single one.
 *
 *   LIMIT_HOLD_MAX_NS   no request is held longer, whatever the limit says: a kernel that waits for a disk gives up after 30 s, and a host that
 *                       comes back waits for what it had asked before. What passes so is paid for as any other, but no debt is larger
 *   which reactor       that of the engines
 */
#ifndef OXBOW_DATA_ENGINE_ENGINE_LIMIT_H
#define OXBOW_DATA_ENGINE_ENGINE_LIMIT_H

#include "data/export/engine.h"

struct engine_target;
struct engine_mirror;

#define LIMIT_HOLD_MAX_NS (10 * NS_PER_S)
#define LIMIT_SAVED_MIN_NS                                                                                   \
	(5 * NS_PER_MS) /* saved up also without a burst: timers are late, and the limit is to be reached */

/* ---- the sums ------------------------------------------------------------------------------------------------------------ */

struct limit_bucket {
	uint64_t due_ns;
	uint64_t rest; /* of the division that gave it, so that nothing is lost over many small ones */
};

struct limit_state {
	struct engine_limits limits;
	struct limit_bucket requests[ENGINE_WAYS], bytes[ENGINE_WAYS];
};

/* From when on a read, or a write, may pass. */
uint64_t limit_due_ns(const struct limit_state *s, enum engine_way way);
/* It passes. Returns how long the limit it used most is taken up by it. */
uint64_t limit_take(struct limit_state *s, enum engine_way way, uint64_t len_bytes, uint64_t now_ns);

/* ---- waiting ------------------------------------------------------------------------------------------------------------- */

struct engine_limit;

/* Of one client, in one direction. */
struct limit_flow {
	struct list link; /* among those in which somebody waits */
	struct list waiters;
	enum engine_way way;
	uint64_t had_ns; /* of the limit, so far; counted on from who was served last */
};

/* What is set for this volume; NULL: nothing. */
struct engine_limit *engine_limit_find(const struct engines *set, const struct engine_target *target);
void engine_limit_flow_init(struct limit_flow *flow, enum engine_way way);
/* Suspends until the request may pass. */
void engine_limit_wait(struct engine *e, struct limit_flow *flow, uint64_t len_bytes);
/* The pool, or the mirror (the other NULL), goes; nobody has anything of it open. */
void engine_limits_forget(struct engines *set, const struct pool *pool, const struct engine_mirror *mirror);
void engine_limits_free(struct engines *set);

#endif
