/*
 * manager_forecast.h: what the manager will do for a volume if its present faults last. It asks the manager's own plan about a later moment, and
 * changes nothing. Each node counts the waiting times from when it heard of a fault, so nodes may differ by a moment.
 */
#ifndef OXBOW_CONTROL_MANAGER_MANAGER_FORECAST_H
#define OXBOW_CONTROL_MANAGER_MANAGER_FORECAST_H

#include "control/health/health.h"
#include "control/manager/manager.h"

/* Faults that were seen directly, and that the metastore may not show yet. */
struct forecast_faults {
	bool primary_is_unreachable;
	uint64_t primary_since_ns; /* on the monotonic clock */
	uint32_t pool_count;
	struct uuid pools[HEALTH_REPLICAS_MAX]; /* whose replicas are offline or failed */
};

struct forecast {
	enum health_next next;
	struct uuid target_id;	 /* the new primary, or the new replica's pool */
	struct uuid replaced_id; /* the pool whose replica is replaced; nil: a replica is added */
	uint64_t wait_ns;
};

/* Does not suspend. */
struct forecast manager_forecast(const struct manager *m, const struct uuid *volume_id,
				 const struct forecast_faults *faults);

/* A volume whose rebuild is under way, or begins without a person's help and without waiting for an offline replica. NULL: there is none.
 * Does not suspend. */
const struct fact_volume *manager_rebuild_due(const struct manager *m);

#endif
