/*
 * backup_history.h: what the cluster remembers of restored volumes and of volumes with backups, also after they are deleted.
 *
 *     restore/VOLUME    {"volume_created_ms", "node",
 *                        "history", "since_ms"        as in backup/history.h, for the volume's backups
 *                        "original"                   the volume whose backup it was restored from
 *                        "pool"                       of a local volume
 *                        "claim"                      the last that it had
 *                        "was_filled"                 it came to that claim with data, by a restore or from another claim
 *                        "is_unused"                  it was restored, and is not known to have been attached or written since
 *                        "run": {"schedule", "name", "point_ms"}    of a restore from a group's backup
 *                        "source": {"target", "volume", "claim"}    of a restore, until the backup's claim is known to be in use again
 *                        "standby_job"                the last that made it a standby
 *                        "keeps_id"                   that was one of its own backups, so its deletion is remembered
 *                        "follows_name"               no person has chosen its name as a standby. Absent: only the name tells
 *                        "source_labels"              those of its source that it has followed last, as a standby
 *                        "backup_labels"              the same of a backup, as that has them
 *                        "handed_over", "diverged"    the backup of its last demotion, and the snapshot that keeps it if it was passed over
 *                        "rehearses"                  the job of the standby with a kept id of which it is a copy
 *                        "targets": [NAME]            those with its backups that do not know of a deletion
 *                        "told": [NAME]               those that do, in case it is undone
 *                        "deleted_wall_ns", and the members of backup_term.h}
 *
 * The record is stored before the backup or the claim that makes it matter. So a deletion needs no step of its own that a crash could lose: a
 * record whose volume is gone says it. The leader then tells the targets, for the sake of a later cluster.
 *
 *   which reactor     the node's; calls suspend and need a big stack unless they say otherwise
 */
#ifndef OXBOW_CONTROL_BACKUP_BACKUP_HISTORY_H
#define OXBOW_CONTROL_BACKUP_BACKUP_HISTORY_H

#include "backup/history.h"
#include "control/backup/backup.h"

/* A new volume continues the history of this backup. point_ms is of the restore point that it gets, or 0. */
OX_CHECKED int history_note_restore(struct node *n, const struct uuid *volume_id, const char *target,
				    const struct backup_info *backup, uint64_t point_ms,
				    struct node_why *why);
/* The same for an existing one, if it has the backup's claim and no backup of its own, as when the claim had started empty. */
OX_CHECKED int history_note_restore_into(struct node *n, const struct uuid *volume_id, const char *target,
					 const struct backup_info *backup, struct node_why *why);
/* Before that job is submitted. */
OX_CHECKED int history_note_standby(struct node *n, const struct job *job, struct node_why *why);
/* Until the standby is renamed, it takes its source's name whatever its own is. A restored metastore may not know where that came from. */
OX_CHECKED int history_note_name_follows(struct node *n, const struct uuid *volume_id, struct node_why *why);
/* After a clone was made. */
OX_CHECKED int history_note_clone(struct node *n, const struct uuid *volume_id, const char *snapshot_ref,
				  struct node_why *why);
/* The same for a new volume that is restored from that one's backup. */
OX_CHECKED int history_note_copy(struct node *n, const struct uuid *volume_id, const struct uuid *origin_id,
				 struct node_why *why);
/* A standby takes over only now. */
OX_CHECKED int history_note_promotion(struct node *n, const struct uuid *volume_id, struct node_why *why);
/* Before a volume gets a claim. A reference or claim that is not valid is left for the caller to refuse. */
OX_CHECKED int history_note_claim(struct node *n, const char *volume_ref, const char *claim,
				  struct node_why *why);
/* Before a backup is sent. */
OX_CHECKED int history_note_backup(struct node *n, const char *target, const struct backup_info *backup,
				   struct node_why *why);
/* Before a volume is renamed, which can be a deletion. Deleting a claim that is still unused gives up no backup. */
OX_CHECKED int history_note_use(struct node *n, const char *volume_ref, struct node_why *why);
/* Before a volume is deleted. One without a reachable in-sync replica counts as lost instead, so its backups are still wanted. */
OX_CHECKED int history_note_deletion(struct node *n, const char *volume_ref, struct node_why *why);

/* Frees `record`, which is from history_record_edit. Nothing may suspend between the two. */
OX_CHECKED int history_record_store(struct node *n, const struct uuid *volume_id, struct js *record,
				    struct node_why *why);

/* ---- these do not suspend ---- */

/* NULL also if the record is of an earlier volume with this id. */
const struct js *history_record(struct node *n, const struct uuid *volume_id);
/* A copy of it, or a new one. */
struct js *history_record_edit(struct node *n, const struct uuid *volume_id);
/* Has the record's volume backups from this cluster there? `record` may be NULL. */
bool history_has_target(const struct js *record, const char *target);
/* On any node. "": there is no such volume. */
const char *history_volume_name(struct node *n, const struct uuid *id, char out[BACKUP_NAME_SIZE]);
/* Is its standby's job under way? This holds on every node, also for another's local volume. */
bool history_is_standby(const struct node *n, const struct uuid *volume_id);
/* Was it cloned from a standby of another cluster's volume, which still follows? */
bool history_is_rehearsal(const struct node *n, const struct uuid *volume_id);
/* When this cluster last took it over; or 0. */
uint64_t history_promoted_ms(const struct node *n, const struct uuid *volume_id);
/* False: the volume has no record. */
bool history_of_volume(struct node *n, const struct uuid *volume_id, struct history *out);
/* Was it backed up by this cluster, and then deleted here? */
bool history_volume_was_deleted(struct node *n, const struct uuid *volume_id);
/* {ORIGINAL_ID: ID} of the restored volumes that exist, for js_free. */
struct js *history_heirs(struct node *n);
/* The volume that has this claim and is not deleted, or NULL. */
const struct fact_volume *history_claim_holder(const struct node *n, const char *claim);
/* The backup's own volume, if it is still here and has lost the backup's claim to another; else NULL. */
const struct fact_volume *history_claim_former_holder(const struct node *n, const struct backup_info *backup);
/* Does this cluster have another volume that was restored from the same run of the backup's group? Then *point_ms is of its point, or 0. */
bool history_has_run(struct node *n, const struct backup_info *backup, uint64_t *point_ms);
/* For a claim without a holder: has this cluster given up the backup's claim since the backup was made? */
bool history_claim_has_ended(const struct node *n, const struct backup_info *backup);
void history_upkeep_start(struct backups *b);

#endif
