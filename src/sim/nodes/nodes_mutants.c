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
	{MUTANT_WRONG_NODE_TAKES_OVER, "blame: a volume is handed to a dead node"},
	{MUTANT_RETURN_WITHOUT_PAUSE, "crash loop: two nodes pass a volume to and fro over a broken link"},
	{MUTANT_NO_DETOUR, "Progress: no request is passed on by a third node"},
	{MUTANT_PRIMARY_NOT_LEARNED, "Progress: a node without the metastore keeps to the primary it knows"},
	{MUTANT_NO_TAKE_OVER, "Progress: nobody takes over from a primary that a client cannot use"},
	{MUTANT_NEVER_ERASED, "recovery: a deleted volume is never erased"},
	{MUTANT_NEVER_ADOPTED, "recovery: a local volume never gets its replicas"},
	{MUTANT_KEY_NOT_STORED, "recovery: a data key keeps its old master key"},
	{MUTANT_NOTES_NOT_KEPT, "recovery: the replicas never get an access list"},
	{0},
};
