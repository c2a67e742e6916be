/*
 * sites_run.h: one seed of two sites (oxbow-sim --sites).
 *
 * Two clusters of three nodes share a backup target. An operator edits, restores, promotes and demotes volumes at both through the API, while
 * clients write and things fail. A model that knows only the clients' writes and the API's answers judges what is served.
 */
#ifndef OXBOW_SIM_SITES_RUN_H
#define OXBOW_SIM_SITES_RUN_H

#include "sim/pool/pool_mutants.h"

struct sites_spec {
	uint64_t seed;
	void (*tell)(const char *line); /* gets the log of all nodes; may be nullptr */
};

struct sites_report {
	uint64_t writes, api_calls, faults, promotions, restores, virtual_ns, hash;
	char what[1000]; /* why it failed. It begins with the check's name and a colon */
};

/* False if a check failed. */
bool sites_run(const struct sites_spec *spec, struct sites_report *report);

extern const struct pool_mutant sites_mutants[]; /* ends with a row of zeroes */

#endif
