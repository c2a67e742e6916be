/*
 * mirror_calls.h: the calls in flight on one replica. A replica (replica.h) in front of the real one, which knows how old its calls are and can
 * abort them. mirror_stall.c decides when.
 *
 * A call to a remote replica ends when its connection is dropped. A request that a local disk holds cannot be taken back, and the disk may read or
 * write its buffer at any later time. So a call to a local replica runs *detached*: in a fiber of its own, on a private copy of its arguments
 * and data, or on a loan of a write's buffer (rt.h). An abort releases the caller, and the call ends whenever the disk lets it. To the engine that is a lost answer (OXE_INDOUBT).
 *
 * No session begins while an aborted call is in flight. So a late write cannot overtake a newer one (V4, V7), and a hung disk holds no more
 * memory than was in flight at one abort.
 *
 *   who owns memory   close frees it and closes the real replica; one that its disk, or an attempt to connect, holds up is closed later
 *   errors            after an abort OXE_CLOSED, until an open succeeds. OXE_TIMEOUT of open: an aborted call is still in flight
 */
#ifndef OXBOW_DATA_MIRROR_MIRROR_CALLS_H
#define OXBOW_DATA_MIRROR_MIRROR_CALLS_H

#include "data/mirror/mirror_window.h"
#include "data/replica/call.h"

struct calls {
	struct replica
		base; /* its peer_heard_ns and peer_copies are NULL: they change during an open, so read them from `real` */
	struct replica *real;
	struct rt *rt;
	/* Told of each call but a ping. False: no other replica could take over, so the call need not be detached. Does not suspend. */
	bool (*begins)(void *ctx);
	void *ctx;
	struct copy *copy;		       /* whose session judges each call; NULL: none does */
	struct list in_flight;		       /* the oldest first; without aborted detached calls */
	uint64_t answered_ns;		       /* when a call other than a ping last ended */
	uint64_t slowest_ns, slowest_ended_ns; /* of the calls that ended lately */
	struct window_user window;
	uint64_t aborts, opens;
	uint32_t orphans; /* aborted detached calls in flight */
	struct waitq orphans_ended;
	bool is_aborted, is_closed;
	struct rt_bufpool *buffers; /* NULL until the first detached read or write */
};

/* Takes over `real`. `windows` is as in window_user_init. None of these suspends. */
struct calls *mirror_calls_new(struct rt *rt, struct replica *real, struct list *windows,
			       bool (*begins)(void *ctx), void *ctx);
/* How long the oldest call has been in flight, without its time behind a backlog (mirror_window.h); 0: there is none. */
uint64_t mirror_calls_age_ns(const struct calls *calls);
/* That, or how long the slowest call took that ended in the last second, whichever is more. */
uint64_t mirror_calls_delay_ns(const struct calls *calls);
/* Ends the session. Every caller returns soon, unless its call is not detached and the real replica cannot abort. A timer may call it. */
void mirror_calls_abort(struct calls *calls);

#endif
