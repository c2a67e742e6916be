/*
 * primaries.h: moves primaries to their clients, and spreads those without any (primary_plan.h).
 *
 * Each node decides for its own primaries, because only it knows their clients and what their engines are doing. A move is one swap of the volume's
 * record. What a node has observed is kept in memory, and losing it only delays a move.
 *
 *   which reactor     the control reactor; nothing here suspends
 */
#ifndef OXBOW_CONTROL_PRIMARIES_PRIMARIES_H
#define OXBOW_CONTROL_PRIMARIES_PRIMARIES_H

#include "control/record/facts.h"

struct jobs;
struct js;
struct node;
struct primaries;

struct primaries_options {
	struct node *node;
	struct jobs *jobs;
	void *ctx;
	/* A GET of another node's API. Returns the answer, for js_free(), or NULL. Suspends. */
	struct js *(*get)(void *ctx, const struct uuid *node_id, const char *target);
};

struct primaries *primaries_start(const struct primaries_options *options);
void primaries_free(struct primaries *p); /* once the node has stopped; NULL is ignored */
/* The node to which 'volume move' has pinned the primary. NULL: there is none, or the primary has left it and it has no replica to return to. */
const struct fact_node *primary_pinned_to(const struct facts *facts, const struct fact_volume *v);

#endif
