/*
 * plan.h: the operator's decisions about nodes and pods. They do no I/O of their own and have no clock, and are asked again in every pass, so a
 * step that failed or was interrupted is simply decided again. Whether a node may go down is the daemon's decision (control/health/reboot.h);
 * the operator only chooses the order.
 *
 *     facts, in this order                                               state            Oxbow's node
 *     its Kubernetes node has been deleted or replaced for long enough   REMOVING         is drained
 *       and it is offline, and no volume needs it                        REMOVABLE        is forgotten
 *     it is queued for replacement, with more nodes than can leave now   QUEUED           is cordoned
 *     it is marked for replacement, is not dead, and has data            EMPTYING         is drained, once all marked nodes are cordoned
 *       and has none                                                     DRAINED          is drained
 *     it is not cordoned                                                 IN_SERVICE       is left as people set it
 *     the daemon's check says blocked or waiting                         LAST_REPLICA     is in maintenance, unless primaries must move to it
 *     the check names a ublk or NBD device                               DEVICE_ATTACHED  is left as people set it
 *     it is unprepared, the check gives no answer, or it serves NFS      MOVING           is in maintenance
 *     otherwise                                                          DRAINED          is in maintenance; only now may `kubectl drain` end
 *
 * A marked node that is dead cannot give its replicas away. It takes the last four rows, and is drained all the same.
 */
#ifndef OXBOW_OPERATOR_PLAN_H
#define OXBOW_OPERATOR_PLAN_H

#include "base/base.h"

#define PLAN_NONE	  UINT32_MAX
#define PLAN_REPLICAS_MAX 8u

enum plan_duty { PLAN_SERVES, PLAN_CORDONED, PLAN_DRAINING, PLAN_MAINTENANCE, PLAN_DUTIES };

enum plan_state {
	PLAN_IN_SERVICE,
	PLAN_LAST_REPLICA,
	PLAN_DEVICE_ATTACHED,
	PLAN_MOVING,
	PLAN_DRAINED,
	PLAN_QUEUED,
	PLAN_EMPTYING,
	PLAN_REMOVING,
	PLAN_REMOVABLE,
	PLAN_STATES
};

/* Is the machine going to be deleted? */
enum plan_mark {
	PLAN_UNMARKED,
	PLAN_REPLACE_LATER, /* its whole group is marked, and will be drained one by one */
	PLAN_REPLACE
};

/* What the facts do not show. It is stored before the plan is carried out, and comes back with the next facts. All zero at first. */
struct plan_memory {
	bool was_in_kubernetes; /* a host outside Kubernetes is never removed */
	bool is_replaced;
	bool is_drained;
	enum plan_duty duty_set;    /* by the operator; PLAN_SERVES: none */
	enum plan_duty duty_left;   /* that it had set before, until the change is seen */
	enum plan_duty duty_before; /* and what it restores */
};

struct plan_node {
	const char *name; /* the same in Oxbow and Kubernetes; not unique while a node is being replaced */
	enum plan_duty duty;
	bool has_heartbeat, is_reachable;
	bool has_pool, has_local_volumes, is_lost;

	bool is_in_kubernetes, is_cordoned;
	bool is_not_ready;   /* Kubernetes says so */
	enum plan_mark mark; /* a marked node counts as cordoned */
	bool allows_outage;  /* a person accepts that draining it makes volumes unavailable */
	uint64_t gone_ns;    /* for how long the plan has said is_gone */

	uint64_t
		kubelet_silent_ns; /* without a renewal of its Lease, while the API server answered throughout */
	bool kubelet_renewed; /* that silence began with a renewal, not with the start of the observation */

	struct plan_memory memory;
};

struct plan_replica {
	uint32_t node; /* an index, or PLAN_NONE */
	bool is_in_sync;
};

struct plan_volume {
	uint32_t primary; /* an index, or PLAN_NONE */
	bool is_served;
	bool has_nfs_server;  /* that pods on other nodes may need */
	uint32_t nfs_server;  /* its node */
	bool enforces_lease;  /* on every node that could become its primary */
	bool was_leased;      /* ever; a host that attached it without a lease cannot be fenced */
	uint32_t min_in_sync; /* 0 is the same as 1 */
	uint32_t replica_count;
	struct plan_replica replicas[PLAN_REPLICAS_MAX];
};

/* What the daemon's reboot check says of a node. The texts last as long as the facts. */
struct plan_verdict {
	bool is_known; /* else the rest is zero */
	bool is_held, is_unprepared, has_device;
	bool loses_pool; /* the end of its daemon would, because the pool's file was deleted */
	uint32_t volume; /* the first that the worst obstacle concerns, or PLAN_NONE */
	const char *reason, *message, *hint; /* of the worst obstacle */
};

struct plan_facts {
	/* `may_go_down` has one entry for each node. It may suspend. */
	struct plan_verdict (*check)(void *ctx, uint32_t node, const bool *may_go_down);
	void *ctx;
	uint64_t fail_over_ns, remove_after_ns; /* 0: never */
	uint32_t node_count, volume_count;
	const struct plan_node *nodes;
	const struct plan_volume *volumes;
};

struct node_plan {
	enum plan_state state;
	uint32_t volume;	     /* one that it waits for, or PLAN_NONE */
	struct plan_verdict verdict; /* of a cordoned node */
	enum plan_duty duty;
	bool is_gone;  /* its Kubernetes node was deleted, or is another Oxbow node now */
	bool is_lost;  /* gone and offline for so long that volumes which only it has may be deleted */
	bool has_data; /* a replica in any state, a primary, a local volume or an NFS server */
	bool is_guarded;
	bool is_dead;	   /* its pods are to run elsewhere */
	bool is_abandoned; /* deleted and offline, so its volumes are to be detached */
	bool is_alive;	   /* certainly: pods may be scheduled there again */
	struct plan_memory memory;
};

/* Fills one plan for each node. */
void plan_nodes(const struct plan_facts *f, struct node_plan *plans);
/* May this replica be removed without waiting for its replacement? */
bool plan_discards_replica(const struct plan_facts *f, const struct node_plan *plans, uint32_t volume,
			   uint32_t replica);

/* ---- the pods of a dead node ---- */

enum pod_verdict {
	POD_IGNORED, /* it has no Oxbow volume */
	POD_MOVES,
	POD_OPTED_OUT,
	POD_NOT_REPLACED,  /* no controller would start it elsewhere */
	POD_OTHER_STORAGE, /* which Oxbow cannot fence */
	POD_UNFENCED,
	POD_UNAVAILABLE,   /* one of its volumes is not served by another node */
	POD_SHARES_VOLUME, /* with a pod that stays */
	POD_VERDICTS
};

struct plan_pod {
	bool is_replaced_if_deleted, has_started, has_other_storage, opts_out;
	uint32_t volume_count;
	uint32_t *volumes;
	enum pod_verdict verdict; /* the result */
};

/* `may_detach` has one entry for each volume: it is served elsewhere, and no pod that stays on `node` uses it. */
void plan_pods(const struct plan_facts *f, uint32_t node, struct plan_pod *pods, uint32_t pod_count,
	       bool *may_detach);

#endif
