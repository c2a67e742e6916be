/*
 * picture.h: what is on record (control/node/facts.h), as the manager's two questions want it: what next for a volume (manager_plan.h), and where to
 * (placement.h). Made anew for each look, in a time that grows with the number of nodes and pools, and not with that of volumes: what those take is
 * counted in the table of facts.
 *
 * It points into the table of facts: it is good until the caller suspends, and is freed before.
 */
#ifndef OXBOW_CONTROL_MANAGER_PICTURE_H
#define OXBOW_CONTROL_MANAGER_PICTURE_H

#include "control/manager/manager_plan.h"
#include "control/manager/manager_probe.h"
#include "control/manager/placement.h"
#include "control/peer/reach.h"

struct picture_options {
	uint64_t fail_over_ns, replace_ns;
	struct probes *probes; /* NULL: heartbeats alone decide */
	uint64_t probes_count_from_ns;
	const struct reach_reports *reach; /* NULL: no node is cut off */
	struct node *node;		   /* for reach_is_dead; NULL: none is */
	uint32_t starts_max;		   /* as in struct manager_facts */
	uint32_t overcommit_percent,
		fills_max; /* fills: volumes in the cluster that have a copy on its way */
};

/* Critical: it lacks replicas, and is down to one in sync, or too few to take writes. */
enum danger { DANGER_CRITICAL, DANGER_DEGRADED, DANGER_NONE, DANGERS };

struct picture {
	const struct picture_options *options;
	const struct facts *facts;
	uint64_t now_ns;
	struct uuid self_id; /* a node that lives, whatever is on record */
	struct placement_pool *pools;
	struct picture_node *nodes;
	size_t pool_count, node_count;
	struct hnode *pool_links;
	struct htab pools_by_id, nodes_by_id;
	uint32_t filling;
	uint32_t filling_long[DANGERS]; /* those of them that began more than replace_ns ago */
	uint64_t filling_until_ns;	/* fewer do then, if nothing happens */
};

void picture_make(struct picture *p, const struct picture_options *options, const struct facts *facts,
		  const struct uuid *self_id, uint64_t now_ns);
void picture_free(struct picture *p);

/* NULL: there is none. */
struct placement_pool *picture_pool(const struct picture *p, const struct uuid *id);
/* Is a replica of it on its way, and expected to get there? */
bool picture_is_arriving(const struct picture *p, const struct fact_volume *v);
/* The same, but also if its rebuild is slow, or has failed and is retried. One that has failed for the time of a replacement does not count. */
bool picture_is_moving(const struct picture *p, const struct fact_volume *v);

enum danger picture_danger(const struct picture *p, const struct fact_volume *v);
/* May one more such volume get a replica? A rebuild can take hours, so it does not wait for the long ones of less endangered volumes. */
bool picture_has_turn(const struct picture *p, enum danger danger);

/* primary_obstacles, with the primaries that this look has placed already. */
uint32_t picture_obstacles(const struct picture *p, const struct fact_volume *v, const struct uuid *node_id);
void picture_ask(const struct picture *p, const struct fact_volume *v, struct manager_facts *out);
/* For one copy more than those of `f`, which picture_ask filled. NULL: nowhere, and why. `only_node_id` NULL: on any node; else on
 * the home, whose copy those that are too near make way for. */
const struct placement_pool *picture_place(const struct picture *p, const struct fact_volume *v,
					   const struct manager_facts *f, const struct uuid *only_node_id,
					   struct placement_tally *tally);
/* A pool with ample space for the replica whose pool refuses the volume's writes. NULL: there is no such replica, or no such pool. */
const struct placement_pool *picture_place_full(const struct picture *p, const struct fact_volume *v,
						const struct manager_facts *f);
/* Of a clone: is its origin getting a new replica? Rebuilt at the same time, the clone would share nothing with it. */
bool picture_origin_moves(const struct picture *p, const struct fact_volume *v);
/* Count what was just decided, so that the next decision knows of it. */
void picture_promise(struct picture *p, const struct uuid *pool_id, uint64_t size_bytes);
void picture_incoming(struct picture *p, const struct uuid *pool_id, uint64_t used_bytes);
void picture_home(struct picture *p, const struct uuid *node_id);

#endif
