/* channel_mutants.h: names of the planted bugs of shared connections (base/mutant.h). sim/cluster/cluster_mutants.c describes each. */
#ifndef OXBOW_DATA_REPLICA_CHANNEL_MUTANTS_H
#define OXBOW_DATA_REPLICA_CHANNEL_MUTANTS_H

#include "base/mutant.h"

enum { MUTANT_OPEN_OVERTAKES_OLDER_COMMANDS = 350, MUTANT_LATE_ATTACH_ACCEPTED };

#endif
