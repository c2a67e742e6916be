/*
 * node_bounds.h: how many replicated volumes and replicas a node takes.
 *
 * Each node fits its bounds at start and puts them in its record; the table counts what is used (struct fact_load). So any node can check
 * them, but not atomically: requests at the same moment may together exceed a bound by a few. Nothing here suspends.
 */
#ifndef OXBOW_CONTROL_RECORD_NODE_BOUNDS_H
#define OXBOW_CONTROL_RECORD_NODE_BOUNDS_H

#include "control/context/context.h"
#include "control/record/facts.h"

/* How many more it takes; UINT32_MAX if it has no bound. Beyond the replicas of one volume, the second may be too low. */
uint32_t bounds_volumes_left(const struct facts *f, const struct uuid *node_id);
uint32_t bounds_replicas_left(const struct facts *f, const struct uuid *node_id);

/* Its bound on remote replicas; 0: it has none. That is by its memory, unless they could need more than three quarters of its connections. */
uint32_t bounds_replicas_max(const struct facts *f, const struct uuid *node_id);
/* How many connections its remote replicas need at most. */
uint32_t bounds_replica_connections(const struct facts *f, const struct uuid *node_id);
/* Do its replicas alone need more connections than it has? It may then be unable to tell other nodes so. */
bool bounds_connections_exceeded(const struct facts *f, const struct uuid *node_id);

/* May it become the primary of one more volume? OXE_NOSPC. */
OX_CHECKED int bounds_primary_check(const struct facts *f, const struct uuid *node_id, struct node_why *why);
/* May a volume of that primary get new replicas in these pools? OXE_NOSPC. */
OX_CHECKED int bounds_replicas_check(const struct facts *f, const struct uuid *primary_id,
				     const struct uuid *pool_ids, uint32_t count, struct node_why *why);
/* Both, for a new volume. */
OX_CHECKED int bounds_volume_check(const struct facts *f, const struct uuid *primary_id,
				   const struct view *view, struct node_why *why);
/* May it move to that primary, which then reaches its replicas over the network in the old one's place? OXE_NOSPC. */
OX_CHECKED int bounds_move_check(const struct facts *f, const struct fact_volume *v,
				 const struct uuid *primary_id, struct node_why *why);

#endif
