/*
 * mirror_verdict.h: the one judge of a replica (Progress, V12): a pure function of the evidence and the time.
 *
 *     evidence, in this order                                                        -> verdict
 *     its node has announced a stop, and this engine has had a session with it       -> STOPPING  no grace
 *     it has no session, and other nodes reach it, so the fault may be this node's   -> SUSPECT   spared: its grace does not run
 *     it held a request up while another replica could have taken it                 -> STALLED   no grace
 *     its node refuses connections                                                   -> DEAD      its grace runs, and the plan may cut it short
 *     it has no session                                                              -> SUSPECT   its grace runs
 *     it has one, and is behind the others while a request is late                   -> SUSPECT
 *     otherwise                                                                      -> WORKING
 *
 * A replica can answer pings and never finish a write, so it is judged by its calls. It is *behind* if it has no session, or if its oldest call is
 * much older than that of a *fallback*: another in-sync replica that is connected and has every write. Replicas that are all slow together are not
 * behind, and neither is the last one. stall/ samples that, and declares the stall.
 *
 * Whether the volume can do without a replica is for mirror_plan.h. Times are monotonic, and 0 means never.
 */
#ifndef OXBOW_DATA_MIRROR_VERDICT_H
#define OXBOW_DATA_MIRROR_VERDICT_H

#include "base/liveness.h"
#include "data/replication/record/view.h"

enum mirror_session {
	MIRROR_NEVER, /* not opened yet by this engine */
	MIRROR_OPEN,
	MIRROR_LOST,  /* it was open */
	MIRROR_STALE, /* in the view, and it answered with an older state than it is known to have had (V14) */
};

enum mirror_trouble {
	MIRROR_TROUBLE_NONE,
	MIRROR_TROUBLE_SLOW,
	MIRROR_TROUBLE_HUNG,	 /* it is connected, and completes nothing */
	MIRROR_TROUBLE_FLAPPING, /* it connects, and is lost again */
};
const char *mirror_trouble_name(enum mirror_trouble trouble); /* "", "slow", "hung", "flapping" */

/* What the cluster says of a replica's node. */
struct node_testimony {
	bool is_vouched_for; /* another node reaches it, or nobody can tell yet */
	bool is_stopping;    /* it has announced that */
	bool is_dead;	     /* its daemon was found dead, and has not denied that */
	bool has_given_up;   /* it has handed this volume over because it is cut off, and still is */
};

struct replica_evidence {
	enum view_role role;
	enum mirror_session session;
	bool is_local, is_remote; /* neither: its pool has not been found */
	bool has_failed;	  /* it answers, and cannot be used */
	bool is_opening;	  /* and has not said no */
	bool is_refused;	  /* its node refused the last open */
	int last_err;
	uint64_t silent_since_ns;
	uint64_t lost_ns[2];	  /* when its last two sessions ended, the latest first */
	uint64_t heard_ns;	  /* when the last ping or open that it answered was sent */
	uint64_t late_ping_ns;	  /* when a ping last came back as late as after a lost packet */
	uint64_t node_heard_ns;	  /* when its node last answered about any volume */
	uint64_t answered_ns;	  /* when it last completed a call */
	uint64_t call_age_ns;	  /* of its oldest call in flight; 0: none */
	uint64_t fallback_age_ns; /* the same of the quickest fallback; UINT64_MAX: there is none */
	uint64_t own_wait_ns;	  /* the part of wait_ns that may be its doing */
	uint32_t behind;	  /* a bit for each earlier sample, the latest lowest */
	uint64_t admitted_ns;	  /* 0: not by this engine */
	uint64_t stalled_until_ns;
	enum mirror_trouble stalled_for;

	struct node_testimony testimony;
	bool is_shut_down;	     /* its node stopped on request, or is about to */
	uint64_t spare_wait_ns;	     /* for which a request waits for a replica that is vouched for */
	uint64_t admission_spare_ns; /* or so long after its admission, however old the request is */
	uint64_t stop_retry_ns; /* until then a stopping replica that answers stays: the metastore did not */

	/* Of the volume. */
	uint64_t wait_ns;	   /* of its oldest request, without back-pressure */
	uint64_t request_since_ns; /* of that request, if a majority can go on without the silent replicas */
	uint64_t first_answer_ns;  /* when an in-sync replica answered after none had */
	uint64_t metastore_since_ns; /* it has been asking that in vain */
	bool is_idle;		     /* no client, order, resync, scrub or rebuild needs its replicas */
	bool is_handing_over;
};

enum verdict_kind { VERDICT_WORKING, VERDICT_SUSPECT, VERDICT_STALLED, VERDICT_DEAD, VERDICT_STOPPING };

struct replica_verdict {
	enum verdict_kind kind;
	uint64_t until_ns; /* without a session it keeps its place until then; with one, UINT64_MAX */
	uint64_t
		dormant_until_ns; /* or until then, if the whole cluster may be shutting down; 0: it is not */
	bool is_spared;
	bool is_planned,
		is_refused; /* its node has announced a stop; refuses connections. Whatever the kind */
	bool is_confirmed;  /* DEAD: the cluster agrees, so it is not this node's firewall */
	bool needs_referee; /* it may soon be removed, and other nodes should try to reach it */

	enum mirror_trouble
		trouble; /* why it would hold requests up; NONE: it does not, or is just unreachable */
	bool blocks;	 /* it has done so for longer than a request may wait */
	bool is_queued;	 /* its node answers, and it only waits for its turn to be opened */
	bool open_waits_for_disk;
	bool has_late_pings;

	/* For a sample that is taken now. */
	bool is_behind;
	uint32_t overdue_samples; /* in which it was behind while an overdue request waited */
	bool stall_ends;	  /* it is still in the view, and may be needed after all */
};

struct replica_verdict replica_verdict(const struct replica_evidence *e, const struct replica_times *t,
				       uint64_t now_ns);

#endif
