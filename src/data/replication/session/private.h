/* private.h: what the files of session/ share. */
#ifndef OXBOW_DATA_REPLICATION_SESSION_PRIVATE_H
#define OXBOW_DATA_REPLICATION_SESSION_PRIVATE_H

#include "data/replication/session/mirror_window.h"
#include "data/replication/session/session.h"

/* The calls in flight on one replica (calls.c). */
struct calls {
	struct rt *rt;
	struct mirror *watcher; /* it samples the replica while a call is in flight; NULL: nobody does */
	struct replica *real;
	bool is_local; /* as of the last open; real->is_local changes during one */
	bool is_aborted, is_closed;
	struct list in_flight;		       /* the oldest first, without orphans */
	uint64_t answered_ns;		       /* when a call other than a ping last ended */
	uint64_t slowest_ns, slowest_ended_ns; /* of the calls that ended lately */
	struct window_user window;
	uint64_t aborts, opens;
	uint32_t orphans; /* aborted calls that a local disk still holds */
	struct waitq orphans_ended;
	struct rt_bufpool *buffers; /* NULL until the first detached read or write */
};

/* NULL: nobody knows where that pool is. `windows` is as for window_user_init. */
struct calls *calls_new(struct mirror *m, const struct uuid *pool_id, struct list *windows);
/* Suspends. `may_abort` is false if no other replica could take over, so that the call need not be detached.
 * After an abort it is OXE_CLOSED until an open succeeds, and an open is OXE_TIMEOUT while there are orphans. */
int calls_run(struct calls *calls, const struct replica_call *call, bool may_abort);
void calls_abort(struct calls *calls);
/* Suspends for a moment at most. A replica that its disk holds up is closed later. */
void calls_close(struct calls *calls);
uint64_t calls_age_ns(const struct calls *calls);
uint64_t calls_slowest_ns(const struct calls *calls);

struct session_private {
	struct session pub;
	struct calls *calls; /* NULL: its pool has not been found yet */
	bool is_opening;     /* and it has not said no */
	bool has_answered;   /* a call, since it was opened */
	bool pings_now, opens_now;
	uint32_t tries;		 /* to open it, since it last answered a call */
	uint64_t lost_since_ns;	 /* the first of the latest losses that followed each other closely */
	uint64_t late_ping_ns;	 /* when a ping last came back as late as after a lost packet */
	uint64_t lease_until_ns; /* of the leases that it has granted */
	struct {
		bool is_slow;
		uint32_t votes;
		uint64_t at_ns, took_ns, fastest_ns; /* of its last slow request */
	} slow;
};

struct sessions_private {
	struct sessions pub;
	struct mirror *m;
	struct rt_timer stop_timer;
	struct mirror_testimony testimony;
	uint64_t excused_ns;

	/* What is known of earlier engines' read leases. */
	uint64_t wait_began_ns;	 /* 0: no in-sync replica has been opened */
	uint64_t leases_end_ns;	 /* of those that the opened replicas had granted */
	struct uuid unfenced_id; /* the one in-sync replica that left without an open; nil: none */
	bool leases_are_unknown;
};

static inline struct session_private *session_of(const struct mirror_replica *r)
{
	return (struct session_private *)r->session;
}

static inline struct sessions_private *sessions_of(const struct mirror *m)
{
	return (struct sessions_private *)m->sessions;
}

/* What the next ping asks for. */
uint64_t lease_wanted_ns(const struct mirror_replica *r);

#endif
