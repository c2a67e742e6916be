/*
 * backup_schedules.h: the cluster's schedules and settings as a target keeps them for another cluster. Each backup names such a
 * set, and the inventory names the present one (backup_inventory.h).
 *
 *     [{"request": a body of POST /v1/schedules without volumes, "volumes": [ID], "repository": that of its target,
 *       "every_s", "keep_points_s": further members of the request,
 *       "verifies_each_run": its 3 % were chosen. Without it, they are the default, a share for each day},
 *      {"cluster": as in api/restored_cluster.h}]
 *
 *     background/schedule-origin    {ID: {FIELD: true}} that a person has set while this cluster was the passive one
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
/* The same by the set's id, which may be "". */
OX_CHECKED int backup_schedules_read(struct target *target, const char *set, struct js **out,
				     struct objects_why *why);
/* Takes `chosen`, which is from backup_schedule_choices. */
OX_CHECKED int backup_schedule_choices_store(struct node *n, const struct uuid *id, struct js *chosen,
					     struct node_why *why);

/* ---- these do not suspend. A set may be NULL ---- */

/* For js_free: the fields of that schedule which stay against the other cluster's, with or without those of `change`, which may be NULL. */
struct js *backup_schedule_choices(const struct node *n, const struct uuid *id, const struct js *change,
				   bool stays);
/* Gives a reply to GET /v1/restore-plan its "schedules", and the set's "cluster" if it has one. */
void backup_schedules_plan(struct backups *b, const struct js *saved, bool is_standby, struct js *plan);
/* What makes this cluster's schedules equal those of the set `now`, for js_free: [{"name", "id", "action": "update" or "delete", "change": the
 * body of a PATCH}]. A schedule or a listed volume goes only if the set `before` had it. What a person has chosen here stays. */
struct js *backup_schedule_changes(
	struct node *n, const struct js *before, const struct js *now,
	const struct js *dropped /* the ids of schedules that it has deleted, whatever `before` has */);

#endif
