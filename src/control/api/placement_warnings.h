/*
 * placement_warnings.h: where a new or grown volume is not what its user will expect: it cannot be filled, or has fewer replicas than the default.
 *
 * Each is among the result's "warnings", and with its reason in "placement_warnings", which the CLI shows in every output form. It is also an
 * event, for callers that have nobody to show it to. They are computed from the records, so a repeated request gets them too. Nothing here suspends.
 */
#ifndef OXBOW_CONTROL_API_PLACEMENT_WARNINGS_H
#define OXBOW_CONTROL_API_PLACEMENT_WARNINGS_H

#include "control/api/route.h"

/* `reason` is CamelCase. The call must have its result. */
void placement_warning_add(struct call *c, const struct uuid *volume_id, const char *reason,
			   const char *format, ...) OX_PRINTF(4, 5);
/* Is that size more than one of the volume's pools can hold, or is one beyond the overcommit limit? */
void size_warn(struct call *c, const struct node_volume *v, uint64_t size_bytes);
/* Has an automatic count given it fewer replicas than the cluster has nodes for? */
void replication_warn(struct call *c, const struct node_volume *v);
/* Of a replicated clone that was just made. */
void lagging_clone_warn(struct call *c, const struct node_volume *v);

/* The smallest of the volume's pools, if it cannot hold that size; else NULL. By the records. */
const struct fact_pool *volume_small_pool(const struct facts *facts, const struct node_volume *v,
					  uint64_t size_bytes);

#endif
