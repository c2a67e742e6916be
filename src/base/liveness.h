/*
 * liveness.h: the times after which a replica, a primary or a node is suspected or given up, and the relations that they must keep.
 *
 * They add up to the Progress bound, so none can be changed alone. docs/internals/replication.md#progress
 * states it, and data/replication/stall/stall.h and control/peer/reach.h have the rules that use them.
 */
#ifndef OXBOW_BASE_LIVENESS_H
#define OXBOW_BASE_LIVENESS_H

#include "base/base.h"

#define PROGRESS_NS    (10 * NS_PER_S)	  /* within which a request ends while a replica works */
#define UNAVAILABLE_NS (8 * NS_PER_S)	  /* a client that has waited so long makes its volume unavailable */
#define SPACE_WAIT_NS  (6500 * NS_PER_MS) /* of one write, for space to come back */
#define TCP_RESEND_NS  (200 * NS_PER_MS)  /* TCP sends a lost packet again no sooner, */
#define SYN_RESEND_NS  NS_PER_S		  /* and a lost SYN after this */

/* ---- a replica, as its primary judges it ---- */

#define REPLICA_GRACE_NS   (2 * NS_PER_S)   /* --copy-grace */
#define REPLICA_TIMEOUT_NS (3 * NS_PER_S)   /* --copy-timeout, and its least value */
#define REPLICA_LEASE_NS   (2 * NS_PER_S)   /* V5: the longest read lease, which an open grants */
#define REPLICA_REFUSAL_NS NS_PER_S	    /* an open that fails sooner was refused, and not lost */
#define REPLICA_BEHIND_NS  (20 * NS_PER_MS) /* no younger call makes it behind or slow */
#define REPLICA_SAMPLES	   20u		    /* within stall_ns */
#define VOLUME_START_NS	   NS_PER_S /* a starting volume gets so much longer: thousands may start at once */
#define HOST_CONNECT_NS	   (2 * NS_PER_S) /* within which a host that waited to connect sends its requests */

/* What follows from the options. */
struct replica_times {
	uint64_t grace_ns;     /* a replica without a session keeps its place */
	uint64_t timeout_ns;   /* of a ping */
	uint64_t stall_ns;     /* a request waits for a replica that is behind, as long as for a silent one */
	uint64_t sample_ns;    /* between two samples while anything is in flight */
	uint64_t unopened_ns;  /* other nodes are asked about one that has not answered its first open, */
	uint64_t late_ns;      /* or that keeps a request waiting so long */
	uint64_t ping_late_ns; /* an answer to a ping is overdue after this */
	uint64_t hung_ns;      /* one that completes nothing for so long hangs */
	uint64_t flap_ns; /* two lost sessions within this are flapping, and a late ping counts so long */
	uint64_t background_ns; /* a call that no request waits for may take */
	uint64_t busy_node_ns;	/* the grace is put off so long while its node answers about other volumes */
	uint64_t metastore_ns;	/* a client waits for a metastore that the volume can do without (V22) */
	uint64_t take_over_ns;	/* no other primary can have served sooner after the last answer (V14) */
	uint64_t removal_ns;	/* until a stalled replica has left */
	uint64_t dormant_ns;	/* machines that were shut down, or lost power, are awaited; */
	uint64_t majority_ns;	/* only so long once a majority is back */
	uint64_t reserved_ns;	/* a rebuild goes on although a reserved replica is back (V23) */
	uint64_t probation_ns;	/* in sync for so long, it is forgiven its stalls and departures */
	uint64_t rejoin_ns, rejoin_max_ns; /* its back-off after a second stall, */
	uint64_t reconnect_max_ns;	   /* and after flapping, from grace_ns on */
};

/* A grace or a timeout of 0 means the default. */
static inline struct replica_times replica_times_of(uint64_t grace_ns, uint64_t timeout_ns, uint64_t lease_ns)
{
	grace_ns = u64_or(grace_ns, REPLICA_GRACE_NS);
	timeout_ns = u64_max(timeout_ns, REPLICA_TIMEOUT_NS);
	const uint64_t stall_ns = timeout_ns + grace_ns;
	const struct replica_times t = {.grace_ns = grace_ns,
					.timeout_ns = timeout_ns,
					.stall_ns = stall_ns,
					.sample_ns = stall_ns / REPLICA_SAMPLES,
					.unopened_ns = grace_ns / 8,
					.late_ns = stall_ns / 4,
					.ping_late_ns = lease_ns * 3 / 10,
					.hung_ns = stall_ns / 2,
					.flap_ns = 2 * stall_ns,
					.background_ns = 12 * stall_ns,
					.busy_node_ns = 10 * grace_ns,
					.metastore_ns = grace_ns / 2,
					.take_over_ns = stall_ns + grace_ns / 2,
					.removal_ns = stall_ns + grace_ns * 3 / 4,
					.dormant_ns = 60 * grace_ns,
					.majority_ns = 8 * grace_ns,
					.reserved_ns = 5 * grace_ns,
					.probation_ns = 12 * stall_ns,
					.rejoin_ns = 4 * stall_ns,
					.rejoin_max_ns = 36 * stall_ns,
					.reconnect_max_ns = 8 * grace_ns};
	assert(t.unopened_ns < t.grace_ns &&
	       t.late_ns < t.stall_ns); /* other nodes are asked before a removal */
	assert(t.sample_ns < t.late_ns && t.hung_ns < t.stall_ns);
	assert(t.stall_ns <= t.take_over_ns && t.take_over_ns <= t.removal_ns);
	assert(t.grace_ns < t.majority_ns && t.majority_ns < t.dormant_ns);
	assert(t.rejoin_ns > t.flap_ns); /* an old loss is not held against a replica that rejoins */
	return t;
}

#define DEFAULT_STALL_NS (REPLICA_TIMEOUT_NS + REPLICA_GRACE_NS)

/* ---- a link, as nodes probe it (control/peer/reach.h) ---- */

#define REACH_PATROL_NS	   (2 * NS_PER_S)     /* between two tries of the next node while all is well */
#define REACH_PROBE_NS	   NS_PER_S	      /* between two probes of a node in doubt, */
#define REACH_HURRY_NS	   (100 * NS_PER_MS)  /* or of one that may have died */
#define REACH_TIMEOUT_NS   (1200 * NS_PER_MS) /* of each step of a probe */
#define REACH_DENIAL_NS	   (800 * NS_PER_MS)  /* that a daemon has to deny its death, or to start again */
#define REACH_RECONNECT_NS (5 * NS_PER_S)     /* within which engines notice that a network works again */
/* A denial is repeated at each patrol. That takes a swap on the record as its author last saw it, so one that hears nothing more cannot. */
#define REACH_DENIAL_LASTS_NS (4 * REACH_PATROL_NS)

/* ---- a primary, as it judges itself ---- */

#define PRIMARY_CUT_OFF_NS  (3 * NS_PER_S)     /* cut off for so long, it hands its volumes over; */
#define PRIMARY_OVERDUE_NS  (4500 * NS_PER_MS) /* blamed in any way, once a request has waited so long */
#define PRIMARY_SPARE_NS    (7 * NS_PER_S)     /* a request waits for a hand-over instead of a removal; */
#define PRIMARY_ISOLATED_NS (9 * NS_PER_S)     /* so long once the primary is cut off */
#define PRIMARY_RETURN_NS   (8 * NS_PER_S)  /* before a volume returns to a node that gave it up; doubles */
#define PRIMARY_SHUNNED_NS  (15 * NS_PER_S) /* before a drain sends it back there */
#define PRIMARY_STOP_NS	    (3 * NS_PER_S)  /* in which a daemon that stops hands its volumes over */

/* ---- a client that waits, as its own node sees it (control/access/detours/detours.h) ---- */

#define DETOUR_PROGRESS_NS (15 * NS_PER_S)    /* within which its request ends, whichever links are broken */
#define DETOUR_HOP_NS	   (1300 * NS_PER_MS) /* for an answer, and so much more if the question is passed on */
#define DETOUR_WIDE_NS	   (2 * NS_PER_S)     /* after which other nodes than the primary are asked, */
#define DETOUR_PLEA_NS	   (5 * NS_PER_S)     /* and asked to take over */
#define DETOUR_TRIAL_NS	   (3 * NS_PER_S)     /* that a new primary is left alone */
#define DETOUR_YIELD_NS	   (1700 * NS_PER_MS) /* after which a node without a replica takes over */

/* ---- a node's heartbeat in the metastore (control/cluster/node_alive.c) ---- */

#define HEARTBEAT_RENEWALS 4u		     /* in the life of a lease */
#define HEARTBEAT_LATE_NS  (750 * NS_PER_MS) /* of a renewal; etcd takes longer to elect a leader */
#define HEARTBEAT_LAPSE_NS (2 * NS_PER_S)    /* a renewal that takes longer is reported as an outage */
#define HEARTBEAT_END_NS   (10 * NS_PER_S) /* within which a dead node's ends, after the metastore was late */
/* With a metastore that paces its calls: */
#define HEARTBEAT_PACED_NS	 (2250 * NS_PER_MS) /* between renewals, at least, */
#define HEARTBEAT_PACED_TTL_S	 3		    /* of a lease that lasts so long */
#define HEARTBEAT_PACED_LAPSE_NS (2500 * NS_PER_MS)

/* ---- a node, as the others judge it ---- */

#define NODE_FAIL_OVER_NS                                                                                    \
	(20 * NS_PER_S) /* --fail-over: for a node without a heartbeat that answers probes */
#define NODE_REPLACE_NS	 (600 * NS_PER_S) /* --replace-after */
#define NODE_PROBE_NS	 (2 * NS_PER_S)	  /* in which it has to answer one */
#define NODE_STAND_IN_NS (3 * NS_PER_S)	  /* after which other nodes act in the leader's place */
#define NODE_BACK_OFF_NS (3 * NS_PER_S)	  /* added for a volume that keeps losing its primaries */
#define NODE_START_NS	 (6 * NS_PER_S)	  /* in which other nodes may be starting together with this one */
#define NODE_LOOP_NS	 (4 * NS_PER_S)	  /* quick restarts that are over sooner are no crash loop */
#define NODE_SERVED_NS	 NS_PER_S	 /* a start has succeeded once all volumes have served for so long, */
#define NODE_STEADY_NS	 (10 * NS_PER_S) /* or the daemon has run for so long */

static_assert(UNAVAILABLE_NS < PROGRESS_NS, "health names a wait before the bound is broken");
static_assert(VOLUME_START_NS + DEFAULT_STALL_NS + REPLICA_LEASE_NS / 4 * 5 < PROGRESS_NS,
	      "a new primary can wait for a replica, and then for its predecessor's lease");
static_assert(REPLICA_LEASE_NS < REPLICA_TIMEOUT_NS, "a primary stops reading before it gives a replica up");
static_assert(REACH_TIMEOUT_NS > SYN_RESEND_NS, "one lost packet does not fail a probe");
static_assert(REACH_HURRY_NS < REACH_DENIAL_NS, "a daemon that restarts is probed again before it is dead");
static_assert(PRIMARY_CUT_OFF_NS > REACH_PROBE_NS + REACH_TIMEOUT_NS, "no hand-over on an outdated report");
static_assert(PRIMARY_OVERDUE_NS < DEFAULT_STALL_NS, "a primary at fault leaves before it removes a replica");
static_assert(DEFAULT_STALL_NS < PRIMARY_SPARE_NS && PRIMARY_SPARE_NS + REPLICA_GRACE_NS < PROGRESS_NS,
	      "a replica that was spared in vain is still removed in time");
static_assert(DEFAULT_STALL_NS + REPLICA_TIMEOUT_NS < PRIMARY_ISOLATED_NS &&
		      PRIMARY_ISOLATED_NS < PROGRESS_NS,
	      "a replica that hung before the cut is removed first, once the other calls have timed out");
static_assert(PRIMARY_RETURN_NS > DEFAULT_STALL_NS && PRIMARY_SHUNNED_NS > PROGRESS_NS,
	      "the successor has time to remove a replica that it cannot use");
static_assert(REACH_TIMEOUT_NS < DETOUR_HOP_NS && DETOUR_HOP_NS < DETOUR_YIELD_NS,
	      "a node with a replica has tried its links before another takes over");
static_assert(
	SPACE_WAIT_NS + REPLICA_TIMEOUT_NS < PROGRESS_NS,
	"a write that finds no space fails within the bound, even if a replica is lost at the last moment");
static_assert(PRIMARY_STOP_NS < DEFAULT_STALL_NS, "a stop has ended before its replicas count as stalled");
static_assert(HEARTBEAT_LATE_NS < HEARTBEAT_LAPSE_NS && HEARTBEAT_LAPSE_NS <= HEARTBEAT_PACED_LAPSE_NS,
	      "a renewal is late before it lapses");
static_assert(HEARTBEAT_PACED_NS < HEARTBEAT_PACED_TTL_S * NS_PER_S, "a lease is renewed before it ends");
static_assert(NODE_FAIL_OVER_NS < NODE_REPLACE_NS, "a volume has a primary before its replicas are replaced");
static_assert(NODE_STAND_IN_NS > NODE_PROBE_NS, "the leader has had time for its probe");
static_assert(NODE_SERVED_NS < NODE_LOOP_NS && NODE_LOOP_NS < NODE_STEADY_NS, "a crash loop can be seen");

#endif
