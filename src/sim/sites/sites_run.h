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
	bool is_strict;			/* the known faults fail a seed too */
	void (*tell)(const char *line); /* gets the log of all nodes; may be nullptr */
};

struct sites_report {
	uint64_t writes, api_calls, faults, promotions, restores, virtual_ns, hash;
	uint32_t known_faults; /* a bit for each row of sites_known_faults that it met */
	char what[1000];       /* why it failed. It begins with the check's name and a colon */
};

/* False if a check failed. */
bool sites_run(const struct sites_spec *spec, struct sites_report *report);

/* What a seed has done, which a fault of the product may need. */
enum circumstance {
	WRONG_CLOCK = 1 << 0,
	DAMAGED_OBJECT = 1 << 1,
	RESTORED_METASTORE = 1 << 2,
	REVERTED = 1 << 3, /* or restored into */
	REGROUPED = 1 << 4,
	SECOND_SCHEDULE = 1 << 5,
	DELETED = 1 << 6,
	RENAMED = 1 << 7,
	FORCED = 1 << 8, /* a promotion without a hand-over */
	FULL_POOL = 1 << 9,
	SECOND_OPERATOR = 1 << 10,
};

/* A fault that the product still has. It excuses one check, if its message has that text and the seed has all of those circumstances. */
struct known_fault {
	const char *check, *says;
	enum circumstance needs;
	const char *text;
};

constexpr size_t KNOWN_FAULTS_MAX = 32;
extern const struct known_fault sites_known_faults[]; /* ends with a row of zeroes */
extern const struct pool_mutant sites_mutants[];      /* the same */

#endif
