/*
 * session.h: the connection to one replica: its calls, its pings, and the read lease that they grant.
 *
 * A *session* lasts from an open, which fences all earlier ones (V4), until a call or a ping goes unanswered.
 * membership/replica.c opens the next, for ever.
 *
 *                open              a call is not answered
 *     NEVER ----------->  OPEN  -------------------------->  LOST
 *       |                 |  ^  <--------------------------   | ^
 *       |                 v  |            open                | |  it has left the set
 *       +-------------->  STALE  <----------------------------+-+
 *
 * STALE: an active replica has answered an open with an older state than it is known to have had (V14).
 *
 * Invariants: no call is sent without a session, and an answer counts only while its session lasts. So after
 * a call that is not lost, the session is still the same. No session begins while an aborted call is in
 * flight, so a late write never overtakes a newer one (V7).
 *
 * The read lease (V5). Every answer to an open or a ping grants a lease, counted from when it was asked. An
 * engine with several in-sync replicas reads while
 *
 *     1. each of them has answered within lease_ns, and
 *     2. the leases of at least two last. With three or more that answer promptly, it asks for short ones.
 *
 * A successor that has fenced any of them waits out lease_ns, by rule 1. If it has fenced all but one, it has
 * fenced one of any two. By rule 2 it then waits only for what those have granted, which each says when it is
 * opened. So one slow replica stalls no read for the sake of a short lease.
 *
 * A long lease lasts 2 s, and a short one 1.2 s. A successor that has to wait out a long one waits 2.5 s.
 *
 * A local disk does not give a request back. So a call to a local replica runs in a fiber of its own, on a
 * private copy of the data, unless that is the volume's only replica (calls.c). A write of 32 KiB or more
 * borrows its request's buffer instead, and the request gets the copy only if the call is aborted.
 *
 * Back-pressure (V12). The engines of a reactor share one window for each pool (mirror_window.h). Further
 * reads and writes queue, volumes take turns, and a request that is larger than the window goes in pieces.
 * Time behind other calls counts neither for a call's age nor for a request's wait, as long as the pool
 * completes 512 KiB or 32 requests a second. The replica is then reported as slow, and stays in sync. Below
 * that rate, or if one call hangs while others pass it, the replica stalls (stall/stall.h).
 */
#ifndef OXBOW_DATA_REPLICATION_SESSION_H
#define OXBOW_DATA_REPLICATION_SESSION_H

#include "data/replication/gate/gate.h"

/* How fast a replica reads clients' data. A read's *work* is what a disk that is not the limit may take for it. */
struct read_pace {
	uint64_t work_ns; /* of the reads under way */
	uint64_t
		percent; /* what reads take, of the work that was under way as they began; smoothed. 0: not known */
	uint64_t stale_ns; /* from then on `percent` is too old to keep reads away from it */
	/* A hiccup is no limit, and a throttled disk is fast in bursts. So reads' shares of the time, and their work, are also added up
	 * over a longer period. */
	uint64_t period_ns, period_work_ns;
	uint64_t period_percent; /* the one to the other, in the last period */
};

struct session {
	enum mirror_session stage;
	uint64_t number; /* grows with each attempt to open it */
	struct replica_state
		state;	 /* as its last open reported, but is_joining and join_id are kept current */
	bool was_opened; /* and so fenced, by this engine */
	bool is_local;
	bool is_refused; /* its node refused the last open */
	int last_err;
	uint32_t reads; /* under way, of those that a client waits for */
	struct read_pace pace;
	uint64_t silent_since_ns;
	uint64_t lost_ns[3]; /* when its last three sessions ended, the latest first */
	uint64_t heard_ns;   /* when the last ping or open that it answered was sent */
	uint64_t witness_ns; /* at that time it knew of no later engine (V14) */
};

struct sessions {
	uint16_t ended;		  /* how many were lost; it wraps */
	uint32_t lba_bytes;	  /* as the in-sync replicas say; 0 until one has */
	uint64_t first_answer_ns; /* when an in-sync replica answered after none had */
};

void sessions_init(struct mirror *m);
/* Closes every replica. Suspends. */
void sessions_close(struct mirror *m);
void session_init(struct mirror_replica *r);

static inline struct mirror_replica *replica_hold(struct mirror_replica *r)
{
	r->holders++;
	return r;
}

/* The last holder of a removed replica closes and frees it, which suspends. */
void replica_release(struct mirror_replica *r);

static inline bool session_is_open(const struct mirror_replica *r)
{
	return r->session->stage == MIRROR_OPEN;
}

/* Is it open, and still the session with that number? */
static inline bool session_lasts(const struct mirror_replica *r, uint64_t number)
{
	return session_is_open(r) && r->session->number == number;
}

/* It answers, and its pool does not have the volume. */
static inline bool replica_is_empty(const struct mirror_replica *r)
{
	return session_is_open(r) && !r->session->state.exists;
}

static inline uint32_t replicas_open(const struct mirror *m)
{
	uint32_t set = 0;
	for_each_replica (r, m, m->set->all)
		set |= session_is_open(r) ? r->bit : 0;
	return set;
}

/* The sum grows whenever one of these replicas is opened again. */
uint64_t sessions_sum(const struct mirror *m, uint32_t set);
/* Is each of them open, in the session that it had when the sum was taken? */
bool sessions_last(const struct mirror *m, uint32_t set, uint64_t sum);

/* ---- calls. All suspend ---- */

/* True: the session has ended, and the call may or may not have been carried out. Any other result is the
 * replica's own answer. */
static inline bool call_is_lost(int err)
{
	return err == OXE_INDOUBT || err == OXE_CLOSED || err == OXE_NOTREADY || err == OXE_TIMEOUT ||
	       err == OXE_FAILED || err == OXE_SHUTDOWN || err == OXE_FENCED;
}

/* The one way to ask a replica for anything. A lost call ends the session; OXE_FENCED ends the engine. */
OX_CHECKED int session_call(struct mirror_replica *r, const struct replica_call *call);
/* The same for a read that a client waits for. */
OX_CHECKED int session_read(struct mirror_replica *r, const struct replica_call *call);
/* Do clients' reads queue for its disk? Does not suspend. */
bool session_limits_reads(const struct mirror_replica *r);
/* How long this read would take there. 0: it should be tried, to find that out. Does not suspend. */
uint64_t session_read_wait_ns(const struct mirror_replica *r, const struct replica_call *call);
/* For the few calls that are made without a session, such as an open. Its result changes nothing. */
OX_CHECKED int session_send(struct mirror_replica *r, const struct replica_call *call);
/* Ends the session first, so that nobody goes on with the replica meanwhile. */
OX_CHECKED int session_erase(struct mirror_replica *r);
void session_ping(struct mirror_replica *r);

struct probe {
	struct uuid pool_id;
	int err;
	struct replica_state state;
};

/* Asks these pools at once for their replicas' states, without a session. False: this process stood still
 * meanwhile, so a missing answer proves nothing. */
#define PROBE_NS NS_PER_S /* a reachable replica answers sooner, because it writes nothing */
bool sessions_probe(struct mirror *m, struct probe *probes, size_t count);

/* ---- opening and ending ---- */

/* Around an attempt to open it. OXE_NOTREADY: nobody knows where its pool is. */
OX_CHECKED int session_open_begin(struct mirror_replica *r);
void session_open_end(struct mirror_replica *r, int err, const struct replica_state *state,
		      uint64_t asked_ns);
/* In between, if it has answered, and is not stale. */
void session_opened(struct mirror_replica *r, const struct replica_state *state, uint64_t asked_ns);
/* `state` is NULL if its last one still holds. */
void session_stale(struct mirror_replica *r, const struct replica_state *state);
/* Suspends until a ping or an open is due. */
void session_wait(struct mirror_replica *r);
/* It is opened again, and so judged again, at once. */
void session_reopen(struct mirror_replica *r);
/* Ends the session, and releases the callers of its calls in flight. A timer may call it. */
void session_abort(struct mirror_replica *r);

/* The replica has gone offline, is now in sync, or was removed from the set. The last suspends if the
 * engine is over. */
void session_left(struct mirror_replica *r, bool pings_now);
void session_admitted(struct mirror_replica *r);
void session_removed(struct mirror_replica *r);

/* What is learnt besides. An `err` of 0 and a NULL join_id leave those as they are. */
void session_error_note(struct mirror_replica *r, int err);
void session_join_note(struct mirror_replica *r, bool is_joining, const struct uuid *join_id);
void session_witness_note(struct mirror_replica *r, uint64_t asked_ns);

/* ---- evidence for the verdict (plan/mirror_verdict.h) ---- */

/* Replaces the last testimony. True: the set of replicas whose nodes announce a stop has changed. */
bool sessions_testify(struct mirror *m, const struct mirror_testimony *testimony);
bool sessions_are_doubted(const struct mirror *m);
bool replica_is_stopping(const struct mirror_replica *r);
/* It took so long for a request that another replica did in fastest_ns. */
void session_time_compare(struct mirror_replica *r, uint64_t took_ns, uint64_t fastest_ns);
/* Clients' waits until then were back-pressure, and count against no replica. */
void sessions_excuse(struct mirror *m, uint64_t until_ns);
/* How long a client has waited, without back-pressure; and the part that may be this replica's doing. */
uint64_t sessions_waited_ns(const struct mirror *m);
uint64_t session_waited_ns(const struct mirror_replica *r);
/* Of its oldest call in flight; 0: it has none. */
uint64_t session_call_age_ns(const struct mirror_replica *r);
/* That, or how long its slowest call of the last second took. */
uint64_t session_delay_ns(const struct mirror_replica *r);
/* Fills in the fields that a session knows. */
void session_evidence(const struct mirror_replica *r, struct replica_evidence *e);
void session_speed_status(const struct mirror_replica *r, struct mirror_copy_status *out);

/* ---- the read lease ---- */

/* May the engine read now? */
bool lease_lasts(const struct mirror *m);
/* This replica is about to leave the set. True: it was in sync and never fenced, so the set must ask for the
 * wait. */
bool lease_replica_leaves(const struct mirror_replica *r, bool is_salvage);
/* The wait begins when the first in-sync replica is opened. It begins `again` if that proved too little. */
void lease_wait_begin(struct mirror *m, bool again);
uint64_t lease_wait_until_ns(const struct mirror *m);

#endif
