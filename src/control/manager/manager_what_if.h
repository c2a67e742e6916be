/*
 * manager_what_if.h: what the manager would do if a node were lost or drained. It runs the manager's own plan and placement on a copy of the
 * facts, step by step until each volume is at rest, and changes nothing. Volumes compete for space as they would in reality, though perhaps in
 * another order. Only replicated volumes are the manager's concern.
 */
#ifndef OXBOW_CONTROL_MANAGER_MANAGER_WHAT_IF_H
#define OXBOW_CONTROL_MANAGER_MANAGER_WHAT_IF_H

#include "control/manager/manager.h"
#include "control/record/facts.h"

enum what_if_event { WHAT_IF_LOST, WHAT_IF_DRAINED };

/* The worst is first. */
enum what_if_outcome {
	OUTCOME_UNAVAILABLE, /* lost: no other node has an in-sync replica and can serve it */
	OUTCOME_DEGRADED,    /* lost: it is served, but the replica is not replaced */
	OUTCOME_STAYS,	     /* drained: its replica or its primary cannot leave */
	OUTCOME_REBUILT,     /* lost: it is degraded until the replica is rebuilt elsewhere */
	OUTCOME_MOVED,	     /* it leaves the node, and is never degraded */
	OUTCOME_COUNT
};

struct what_if {
	enum what_if_outcome outcome;
	struct uuid primary_id;		      /* the new primary; nil: it stays */
	struct uuid pools[VIEW_REPLICAS_MAX]; /* that get a new replica */
	uint32_t pool_count;
	uint64_t moved_bytes;  /* as rough as the usage in the volume's record */
	uint32_t sources_left; /* lost: in-sync replicas on other reachable nodes */
	bool is_unmeasured; /* it is copied, but its usage is not recorded: only a primary with a replica does that */
	bool loses_data;  /* lost: no other node, reachable or not, has an in-sync replica */
	char reason[400]; /* of the first three outcomes */
	bool lacks_pool;  /* that is the reason */
};

/* Calls `fn` for each volume that has its primary or a replica on the node. The facts must be known. Does not suspend, nor may fn. */
void manager_what_if(const struct manager *m, const struct uuid *subject_id, enum what_if_event event,
		     void (*fn)(void *ctx, const struct fact_volume *v, const struct what_if *result),
		     void *ctx);

#endif
