/*
 * mirror_window.h: bounds the bytes that the engines of one reactor have in flight to one pool, local or remote.
 *
 * The bound is 1 MiB plus what the pool has completed in half a second, and grows more slowly beyond 13 MiB. On a slow path the
 * backlog waits here, where replicas take turns, and not in a link or a disk that other nodes need too.
 *
 * Time behind other calls does not count against a replica (V12). While there is a backlog, each call that completes excuses those behind it for as
 * long as it would take at WINDOW_FLOOR_BYTES_PER_S. So calls still grow old on a pool that is slower than that, and so does one that is overtaken.
 * A call that keeps that pace needs no backlog: a request may wait for many in a row, as in a resync.
 *
 * Everything belongs to one reactor. Only window_enter suspends.
 */
#ifndef OXBOW_DATA_MIRROR_MIRROR_WINDOW_H
#define OXBOW_DATA_MIRROR_MIRROR_WINDOW_H

#include "base/list.h"
#include "base/uuid.h"
#include "rt/rt.h"

#define WINDOW_FLOOR_BYTES_PER_S (512 * KiB)
#define WINDOW_COST_MIN_BYTES	 (16 * KiB) /* of a small read or write, so the floor is 32 of those a second */

/* One replica. */
struct window_user {
	struct pool_window *window;
	struct list turn;   /* linked exactly while `queued` is not empty */
	struct list queued; /* struct window_call, the oldest first */
	uint64_t in_flight_bytes;
	uint64_t excused_ns;
};

/* On the caller's stack. The caller sets the first three fields, and zeroes the rest. */
struct window_call {
	struct window_user *user;
	uint64_t cost_bytes; /* 0: it moves no data, and never queues */
	bool is_background;  /* no request waits for it, so it excuses none */
	enum { WINDOW_OUTSIDE, WINDOW_QUEUED, WINDOW_IN_FLIGHT } state;
	struct list link;
	struct fiber *fiber;
	uint64_t since_ns;
};

/* `windows` are those of the reactor; with NULL, the user gets one of its own. A window is freed with its last user. */
void window_user_init(struct window_user *u, struct list *windows, struct rt *rt, const struct uuid *pool_id);
void window_user_fini(struct window_user *u);

/* Waits for the call's turn. False: it was cancelled, and window_leave is not due. */
OX_CHECKED bool window_enter(struct window_call *call);
void window_leave(struct window_call *call, bool has_succeeded);
/* Of all the user's queued calls. */
void window_cancel(struct window_user *u);

/* The present bound. */
uint64_t window_limit_bytes(struct window_user *u);
/* Since when the call has waited without an excuse. */
uint64_t window_call_since_ns(const struct window_call *call);
/* Until when one of the user's calls was last behind a backlog that moved; 0: never. */
uint64_t window_excused_ns(const struct window_user *u);

#endif
