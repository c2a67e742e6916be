/* standby_health.c: see standby_health.h. */
#include "control/api/health/standby_health.h"

#include "control/api/health/assess.h"

bool standby_health_get(const struct survey *s, const struct volume_report *volume,
			struct standby_health *out)
{
	/* Only the primary has the marker. */
	const struct restore_status *restore = volume_as_served(s, volume)->restore;
	if (!restore || !restore->is_standby)
		return false;
	*out = (struct standby_health){
		.reason = restore->message, .hint = restore->hint, .backup_wall_ns = restore->backup_wall_ns};
	if (strcmp(restore->state, "stopped") == 0) {
		out->verdict = "has stopped following";
	} else if (strcmp(restore->state, "waiting") == 0) {
		out->verdict = "cannot follow";
	} else if (*restore->behind) {
		out->verdict = "is behind";
		out->reason = restore->behind;
	}
	if (!*out->hint)
		out->hint = "'oxbow job list' shows its job, and 'oxbow target check' tests its target";
	return true;
}
