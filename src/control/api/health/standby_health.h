/* standby_health.h: whether a standby could be promoted to its source's latest backup, for the cluster's health and the metrics. Nothing suspends. */
#ifndef OXBOW_CONTROL_API_HEALTH_STANDBY_HEALTH_H
#define OXBOW_CONTROL_API_HEALTH_STANDBY_HEALTH_H

#include "control/api/health/survey.h"

/* The texts are the survey's, or the volume's. */
struct standby_health {
	const char *verdict; /* "is behind" ...; NULL: it follows */
	const char *reason, *hint;
	uint64_t backup_wall_ns; /* of the data that it has; 0: none yet, or not known */
};

/* False: the volume is no standby. */
bool standby_health_get(const struct survey *s, const struct volume_report *volume,
			struct standby_health *out);

#endif
