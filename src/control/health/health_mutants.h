/* health_mutants.h: names of the planted bugs in health reports (base/mutant.h). sim/nodes/nodes_mutants.c describes each. */
#ifndef OXBOW_CONTROL_HEALTH_HEALTH_MUTANTS_H
#define OXBOW_CONTROL_HEALTH_HEALTH_MUTANTS_H

#include "base/mutant.h"

enum {
	MUTANT_STALL_NOT_REPORTED = 400,
	MUTANT_METASTORE_BLAMED,
	MUTANT_FULL_POOL_NOT_REPORTED,
	MUTANT_METRIC_ALWAYS_HEALTHY,
};

#endif
