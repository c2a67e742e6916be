/* routes_backups.h: the routes of backup targets, backups and durable jobs (control/backup). */
#ifndef OXBOW_CONTROL_API_ROUTES_BACKUPS_H
#define OXBOW_CONTROL_API_ROUTES_BACKUPS_H

#include "control/api/route.h"
#include "control/backup/backup.h"

/* ---- routes_targets.c ---- */

int targets_list(struct call *c);
int targets_create(struct call *c);
int target_show(struct call *c);
int target_patch(struct call *c);
int target_delete(struct call *c);
int target_check_post(struct call *c);

/* ---- routes_backups.c ---- */

int volume_backups_create(struct call *c);
int backups_list(struct call *c);
int backup_show(struct call *c);
int backup_extents_get(struct call *c);
int backup_data_get(struct call *c);
int target_claim_source_get(struct call *c);
int claim_recovery_get(struct call *c);
int target_claim_backup_get(struct call *c);
/* The argument "at": a time, POINT_LATEST, or 0 if there is none. */
OX_CHECKED int arg_point_time(struct call *c, uint64_t *at_ms);
int backup_delete_call(struct call *c);
int backup_verifications_create(struct call *c);
/* OXE_BUSY if an unfinished backup needs this volume or snapshot. 0 also if the reference names none. */
OX_CHECKED int backed_up_volume_refuse(struct call *c, const char *volume_ref);
OX_CHECKED int backed_up_snapshot_refuse(struct call *c, const char *snapshot_ref);

/* ---- routes_durable_jobs.c ---- */

struct js *show_durable_job(const struct api *api, const struct job *job);
/* Makes the job the call's result, with status 201 if it was created. */
OX_CHECKED int result_durable_job(struct call *c, const struct uuid *id, bool created);
/* Appends the unfinished ones, oldest first; with `with_ended`, all. `kind` NULL: of every kind. */
void durable_jobs_push(struct call *c, const char *kind, bool with_ended, struct js *list);
/* Is that a durable job's id? Suspends only if it is no job that this node knows. */
bool is_durable_job(struct call *c, const struct uuid *id);
int durable_job_show(struct call *c, const struct uuid *id);

#endif
