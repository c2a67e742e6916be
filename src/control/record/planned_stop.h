/* planned_stop.h: what follows when a node announces that it is about to stop, by SIGTERM or by maintenance. Pure functions of the records. */
#ifndef OXBOW_CONTROL_RECORD_PLANNED_STOP_H
#define OXBOW_CONTROL_RECORD_PLANNED_STOP_H

#include "control/record/facts.h"

/* The announcement names a heartbeat, so it ends with the daemon that it concerns, even if the maintenance goes on. */
bool facts_is_about_to_stop(const struct facts *facts, const struct uuid *node_id);
/* Is the volume's primary yet to take this replica out of the in-sync set, because the replica's node is about to stop? Not if the replica is
 * needed, or if that depends on whether the volume is in use (mirror_plan.h). */
bool facts_replica_should_leave(const struct facts *facts, const struct fact_volume *volume,
				const struct uuid *pool_id);

#endif
