/*
 * primary_fitness.h: the one test of who may be a volume's primary. Every move asks it.
 *
 * A node has a set of *obstacles*. Each kind of move refuses some of them, and among the nodes that are left, the lower set is the better.
 * Whether a node has an in-sync replica is for the caller: a primary can serve without one. Nothing here suspends.
 */
#ifndef OXBOW_CONTROL_PEER_PRIMARY_FITNESS_H
#define OXBOW_CONTROL_PEER_PRIMARY_FITNESS_H

#include "control/peer/reach_report.h"
#include "control/record/facts.h"

/* From the mildest to the worst. */
enum {
	UNFIT_CORDONED = 1u << 0,
	UNFIT_AT_LIMIT = 1u << 1, /* of primaries */
	UNFIT_NO_PATH = 1u << 2,  /* from a host that uses the volume */
	UNFIT_LEAVING = 1u << 3,  /* it is being drained, or in maintenance */
	UNFIT_STOPPING = 1u << 4,
	UNFIT_IMPAIRED = 1u << 5, /* its link to the storage network is */
	UNFIT_CUT_OFF = 1u << 6,
	UNFIT_NO_REPLICAS = 1u << 7, /* it is known not to reach enough of the in-sync ones */
	UNFIT_RESTARTS = 1u << 8,    /* its daemon has, several times in a row, */
	UNFIT_CRASH_LOOP = 1u << 9,  /* and so often that the manager replaces it */
	UNFIT_NO_KEY = 1u << 10,
	UNFIT_DEAD = 1u << 11,	  /* although its heartbeat lasts */
	UNFIT_OFFLINE = 1u << 12, /* or not on record */
};

enum primary_move {
	MOVE_FAIL_OVER, /* the primary is gone, so any node that runs is better */
	MOVE_ESCAPE,	/* from a primary that is dead or in a crash loop, and may be back in a moment */
	MOVE_HAND_OVER, /* from a primary that is cut off; who is to blame is for replicated/parts/suspects.h */
	MOVE_FOR_KEY,	/* from a primary that lacks the master key */
	MOVE_ASKED,	/* by a person, */
	MOVE_RESCUE,	/* who may have no better choice if the primary is offline or cut off */
	MOVE_PLANNED, /* for a drain or maintenance, which waits for a host's path only if the primary has it */
	MOVE_OPTIONAL, /* the volume can as well stay: for a client, for balance, or over a restart */
};

struct fitness_evidence {
	const struct facts *facts;
	const struct reach_reports *reach; /* NULL: no node is blamed */
	struct uuid self_id;		   /* it runs, whatever is on record */
	uint32_t starts_max;		   /* as node_starts_max() */
	/* Of the node in question. */
	bool is_dead;
	uint32_t primaries;
};

/* Pure. `volume` NULL: only those that hold for any volume. */
uint32_t primary_obstacles(const struct fitness_evidence *e, const struct fact_volume *volume,
			   const struct uuid *node_id);
/* Those of them that rule this move out. 0: the node may be the primary. */
uint32_t primary_refusals(enum primary_move move, uint32_t obstacles);

/* Could a new primary serve with so many of the in-sync replicas (V22, V23)? */
bool replicas_are_enough(uint32_t reached, uint32_t in_sync, uint32_t minimum, bool has_majority_rule);
/* When a volume may go back to a node that has lost it for a broken link: after a pause that doubles with each such move in a row. 0: at once. Pure. */
uint64_t primary_return_ns(const struct fact_volume *volume, const struct uuid *node_id);

struct node;
/* primary_obstacles by what this node knows now. The records must be known. */
uint32_t node_obstacles(struct node *n, const struct fact_volume *volume, const struct uuid *node_id);
/* After so many starts in a row, a primary is replaced. */
uint32_t node_starts_max(const struct node *n);

#endif
