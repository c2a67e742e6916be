/*
 * repo_schedules.h: a text that describes a cluster's schedules, sealed in the object names/ID.schedules.
 *
 * ID is the text's keyed hash. So the object never changes, writers need not agree, and backups share it. Both calls suspend.
 */
#ifndef OXBOW_BACKUP_REPO_REPO_SCHEDULES_H
#define OXBOW_BACKUP_REPO_REPO_SCHEDULES_H

#include "backup/target.h"

#define REPO_SCHEDULES_SUFFIX ".schedules"

/* Writes only if the object is missing or damaged. */
OX_CHECKED int repo_schedules_put(struct target *target, const char *text, struct uuid *id,
				  struct objects_why *why);
/* *text is to be free()d, and NULL after an error. OXE_NOENT, OXE_CORRUPT. */
OX_CHECKED int repo_schedules_get(struct target *target, const struct uuid *id, char **text,
				  struct objects_why *why);

#endif
