/* nodes_mutants.c: planted bugs, at least one for each checker of whole nodes. A text begins with the checker that must catch it. */
#include "sim/mutant.h"
#include "sim/nodes/nodes_run.h"

enum { MUTANT_DURABLE_WRITE_NOT_FLUSHED = 29 }; /* in the store (sim/pool/pool_mutants.c) */

const struct pool_mutant nodes_mutants[] = {
	{MUTANT_DURABLE_WRITE_NOT_FLUSHED, "data: a durable write is not flushed"},
	{MUTANT_STALLED_REPLICA_KEPT, "Progress: a replica that completes nothing stays in sync"},
	{MUTANT_NO_FAIL_OVER, "Progress: a dead primary is waited for"},
	{MUTANT_STALL_NOT_REPORTED, "Candour: a volume that waits for a hung replica is reported healthy"},
	{MUTANT_METASTORE_BLAMED, "Candour: the metastore is blamed for offline replicas"},
	{MUTANT_FULL_POOL_NOT_REPORTED, "Candour: a volume whose pool is full is reported healthy"},
	{MUTANT_METRIC_ALWAYS_HEALTHY, "Candour: oxbow_volume_health is always healthy"},
	{MUTANT_PRIMARY_KEEPS_MOVING, "crash loop: the manager keeps moving the primary"},
	{MUTANT_DRAIN_IGNORED, "recovery: a drained node stays the primary"},
	{0},
};
