/* backup_problems.h: what needs a person in backups and restores, for GET /v1/health/cluster. Neither call suspends. */
#ifndef OXBOW_CONTROL_API_HEALTH_BACKUP_PROBLEMS_H
#define OXBOW_CONTROL_API_HEALTH_BACKUP_PROBLEMS_H

#include "control/api/health/survey.h"

struct backup_problems {
	struct js *list; /* the first of them, each {kind, message, hint, target} */
	uint64_t count;
	uint64_t
		checked_wall_ns; /* the oldest of the last checks of volumes that have a good backup; 0: none, or one has failed */
};

/* Backups that are damaged, missing, unreadable or not checked in time, and backups that wait. */
void backup_problems_find(struct backup_problems *p, const struct survey *s);
/* Adds the volume if a restore or a revert that has stopped keeps it closed, or if it is a standby that does not follow. */
void backup_problems_add_volume(struct backup_problems *p, const struct survey *s,
				const struct volume_report *volume);

#endif
