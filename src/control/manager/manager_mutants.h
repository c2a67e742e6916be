/* manager_mutants.h: names of the manager's planted bugs (base/mutant.h). sim/nodes/nodes_mutants.c describes each. */
#ifndef OXBOW_CONTROL_MANAGER_MANAGER_MUTANTS_H
#define OXBOW_CONTROL_MANAGER_MANAGER_MUTANTS_H

#include "base/mutant.h"

enum {
	MUTANT_NO_FAIL_OVER = 420,
	MUTANT_PRIMARY_KEEPS_MOVING,
	MUTANT_DRAIN_IGNORED,
};

#endif
