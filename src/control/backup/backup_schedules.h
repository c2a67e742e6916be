/*
 * backup_schedules.h: the cluster's schedules and settings as they were at a backup, kept in the target for a later cluster.
 *
 *     [{"request": a body of POST /v1/schedules without volumes, "volumes": [ID], "repository": that of its target,
 *       "every_s", "keep_points_s": further members of the request,
 *       "verifies_each_run": its 3 % were chosen. Without it, they are the default, a share for each day},
 *      {"cluster": as in api/restored_cluster.h}]
 *
 * The element "cluster" may be absent. Nothing in the text is secret. Schedules that a program maintains, such as the
 * chart, are left to that program. Storing and loading suspend.
 */
#ifndef OXBOW_CONTROL_BACKUP_BACKUP_SCHEDULES_H
#define OXBOW_CONTROL_BACKUP_BACKUP_SCHEDULES_H

#include "control/backup/backup.h"

/* `describe` gives the member "cluster", and must not suspend. */
void backup_cluster_describer_set(struct backups *b, struct js *(*describe)(void *ctx), void *ctx);
/* One element, for js_free. */
struct js *backup_schedule_describe(const struct node *n, const struct document *d);
/* The whole text, to be free()d. */
char *backup_schedules_describe(const struct backups *b);
/* Before the backup is sent. Adds the option that names the text to `info`. */
OX_CHECKED int backup_schedules_store(struct backups *b, struct target *target, struct backup_info *info,
				      struct objects_why *why);
/* *out is for js_free, and NULL if the backup names none. Its members are not checked. */
OX_CHECKED int backup_schedules_load(struct target *target, const struct backup_info *info, struct js **out,
				     struct objects_why *why);

#endif
