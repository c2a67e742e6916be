/* quorum.h: which volumes run under the majority rule (V22). Pure functions of the records and of where the metastore runs. */
#ifndef OXBOW_CONTROL_RECORD_QUORUM_H
#define OXBOW_CONTROL_RECORD_QUORUM_H

#include "control/context/context.h"
#include "control/record/facts.h"

/* Could the loss of one machine take the metastore and leave other replicas running? True unless it is known not to. `cluster` may be NULL. */
bool quorum_metastore_is_at_risk(const struct facts *facts, const struct node_cluster *cluster);
bool quorum_wants_majority(const struct facts *facts, const struct node_cluster *cluster,
			   const struct fact_volume *volume);

#endif
