/*
 * nodes_run.h: one seed of whole nodes (oxbow-sim --nodes).
 *
 * Clients use several volumes through NBD and NVMe/TCP, an operator changes things through the API, and machines, disks, links and the metastore fail.
 * Data, Progress and Candour are checked all the time. Then the faults stop, and the cluster must become what was asked for and stay so.
 */
#ifndef OXBOW_SIM_NODES_RUN_H
#define OXBOW_SIM_NODES_RUN_H

#include "sim/pool/pool_mutants.h"

#define NODES_COUNT_MIN	  3u
#define NODES_COUNT_MAX	  250u
#define NODES_VOLUMES_MAX 100000u

struct nodes_spec {
	uint64_t seed;
	uint32_t node_count, volume_count; /* 0: the seed chooses a few */
	void (*tell)(const char *line);	   /* gets the log of all nodes; may be NULL */
};

struct nodes_report {
	uint64_t requests, api_calls, faults, virtual_ns, hash;
	uint64_t causes_named; /* times that Candour was checked and held */
	bool is_undetectable;  /* it ended early, at a restore without a reachable witness */
	char what[1000];       /* why it failed */
};

extern bool run_breaks_links; /* every seed has partial partitions */
extern bool run_has_points;   /* every seed makes backups and restore points */

/* False if a check failed. */
bool nodes_run(const struct nodes_spec *spec, struct nodes_report *report);

/* The planted bugs that this mode must catch. Ends with number 0. */
extern const struct pool_mutant nodes_mutants[];

#endif
