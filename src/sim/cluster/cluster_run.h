/*
 * cluster_run.h: one seed of a cluster: clients work, everything that can fail fails, and when that stops all must be well.
 *
 * Checked all the time: each sector linearizable for its clients (an unknown outcome stays possible until a read settles it, and then never
 * flips; no acknowledged write is lost; what a fenced engine says counts like what any other says), snapshots as they were.
 * Checked in the end, when faults have stopped: the volume serves, every copy is a member within a bound, members are equal in head and
 * layers, each pool's check finds nothing, and the view has not changed more often than there were reasons.
 */
#ifndef OXBOW_SIM_CLUSTER_RUN_H
#define OXBOW_SIM_CLUSTER_RUN_H

#include "base/base.h"

struct cluster_wire;

/* A line of the story (cluster_story.c), without a newline. */
typedef void cluster_tell_fn(const char *line);

struct cluster_spec {
	uint64_t seed;
	const struct cluster_wire *wire; /* cluster.h; NULL: calls of our own between nodes */
	cluster_tell_fn *tell;		 /* the whole story while it happens; NULL: nobody wants it */
	cluster_tell_fn *tell_end;	 /* else, if it fails, the last lines of it; NULL: the same */
	uint32_t end_lines;
	bool prefers_decay; /* disks return wrong data in over half of the seeds, instead of a few */
};

struct cluster_report {
	uint64_t requests, kills, power_cuts, engines, swaps, rollbacks, grants, filled_bytes, helps,
		virtual_ns, hash;
	bool failed;
	char what[1000];
};

/* False if it failed. */
bool cluster_run(const struct cluster_spec *spec, struct cluster_report *report);

/* The last lines of the seed that runs: a timeline, with a lane a node (cluster_story.c). Nothing if none runs, or all of it was told. */
void cluster_story_tell(cluster_tell_fn *tell, uint32_t last_count);

#endif
