/*
 * csi_backup.h: snapshots that are backups. The snapshot id is a handle that any cluster with a target of that name can use:
 *
 *     backup://TARGET/VOLUME@BACKUP    each of the last two an id or a name
 *     bak://VOLUME/BACKUP              as Longhorn's driver wrote it (also bs://): in whichever target has Longhorn's format
 */
#ifndef OXBOW_CONTROL_CSI_BACKUP_H
#define OXBOW_CONTROL_CSI_BACKUP_H

#include "control/csi/csi_request.h"

bool csi_is_backup_handle(const char *snapshot_id);
/* `reference` is VOLUME@BACKUP. */
const char *csi_backup_handle(struct csi_call *c, const char *target, const char *reference);

/* The target that a VolumeSnapshotClass names. NULL: it is a class of plain snapshots, or the call has failed. */
const char *csi_backup_target(struct csi_call *c, Csi__Pair *const *parameters, size_t count);
/* Starts the backup, or reports on it. It is not ready until it is complete. NULL: the call has failed. */
Csi__Snapshot *csi_backup_create(struct csi_call *c, const char *target, const Csi__CreateSnapshotRequest *q);
/* NULL: there is none, and the call has not failed; or it has. */
Csi__Snapshot *csi_backup_get(struct csi_call *c, const char *handle);
/* Of one volume, or with NULL of all. */
Csi__Snapshot **csi_backups_list(struct csi_call *c, const char *volume_id, size_t *count);
/* Cancels it if it is still being made. */
void csi_backup_delete(struct csi_call *c, const char *handle);
/* As the daemon shows it, if it can be restored. NULL: the call has failed. */
const struct js *csi_backup_source(struct csi_call *c, const char *handle);

/* ---- csi_group_backup.c ---- */

/* Begins the backups, and fails with CSI_ABORTED until all are complete. NULL: the call has failed. */
Csi__VolumeGroupSnapshot *csi_group_backup_create(struct csi_call *c, const char *target,
						  const Csi__CreateVolumeGroupSnapshotRequest *q);
/* `count` is at least 1. NULL: the call has failed. */
Csi__VolumeGroupSnapshot *csi_group_backup_get(struct csi_call *c, const char *group_id, char *const *handles,
					       size_t count);
/* Is that a handle that csi_group_backup_create gives for this group? `group_id` is in lower case. */
bool csi_group_backup_has(struct csi_call *c, const char *group_id, const char *handle);

#endif
