/*
 * primary_plan.h: whether a primary that works should move anyway, and where to. A pure function; primaries.c gathers the facts and acts.
 * Moves that cannot wait are those of manager/manager_plan.h.
 *
 *     facts, in this order                                                        -> move
 *     its clients changed less than PRIMARY_CLIENTS_NS ago                        -> none
 *     it has clients that are not all on one other node                           -> none
 *     it moved lately (primary_cool_down_ns)                                      -> none
 *     a user has pinned it                                                        -> PINNED   to that node, if no client is on another
 *     it has clients                                                              -> CLIENT   to their node
 *     its last move was forced, all replicas are on stable nodes, and one of
 *     those is the primary of at least two volumes fewer                          -> SPREAD   to the one with the fewest
 *
 * The moves end. A client that stays is reached by one move, and so is a pinned node. A forced move is followed by at most one SPREAD, so a volume
 * that was never forced off its node stays there.
 */
#ifndef OXBOW_CONTROL_PRIMARIES_PRIMARY_PLAN_H
#define OXBOW_CONTROL_PRIMARIES_PRIMARY_PLAN_H

#include "control/record/facts.h"

#define PRIMARY_MEMORY_NS  (86400 * NS_PER_S) /* longer than the longest cool-down */
#define PRIMARY_CLIENTS_NS (15 * NS_PER_S)
#define PRIMARY_STABLE_NS  (10 * NS_PER_S) /* for which a node must have been up and in service */

/* Another node with an in-sync replica that could take over now. */
struct primary_candidate {
	struct uuid node_id;
	uint32_t primaries;
};

enum primary_clients {
	CLIENTS_NONE,
	CLIENTS_ON_ONE_NODE, /* which is not the primary */
	CLIENTS_OTHER	     /* on the primary, on several nodes, or on no known node */
};

struct primary_facts {
	const struct fact_volume *volume;
	uint64_t now_ns, wall_ns;
	struct uuid pinned_id; /* nil: none */
	enum primary_clients clients;
	struct uuid client_node_id;
	uint64_t clients_since_ns;
	bool are_all_stable;  /* every replica is in sync, on a stable node */
	bool replicas_differ; /* no SPREAD then: another primary may read another version */
	uint32_t primaries;   /* of the present node */
	uint32_t candidate_count;
	struct primary_candidate candidates[VIEW_REPLICAS_MAX];
};

/* False: it stays. Otherwise `out` is the move, to be added to the record. */
bool primary_plan(const struct primary_facts *f, struct fact_deed *out);
/* For how long after its last move the primary stays. It follows from the history in the record, so every node gets the same. */
uint64_t primary_cool_down_ns(const struct fact_volume *v);

#endif
