/* standby_health.c: see standby_health.h. */
#include "control/api/health/standby_health.h"

#include "control/api/health/assess.h"

bool standby_health_get(const struct survey *s, const struct js *volume, struct standby_health *out)
{
	/* Only the primary has the marker. */
	const struct js *told = js_is_object(js_get(volume, "mirror")) ? volume_by_primary(s, volume) : NULL;
	const struct js *restore = js_get(told ? told : volume, "restore"),
			*standby = js_get(restore, "standby");
	*out = (struct standby_health){.reason = member_text(restore, "message"),
				       .hint = member_text(restore, "hint"),
				       .backup_wall_ns = member_time(standby, "backup_created")};
	if (member_is(restore, "state", "stopped")) {
		out->verdict = "has stopped following";
	} else if (member_is(restore, "state", "waiting")) {
		out->verdict = "cannot follow";
	} else if (*member_text(standby, "behind")) {
		out->verdict = "is behind";
		out->reason = member_text(standby, "behind");
	}
	if (!*out->hint)
		out->hint = "'oxbow job list' shows its job, and 'oxbow target check' tests its target";
	return js_is_object(standby);
}
