/*
 * backup_term.h: the term that this cluster holds for a volume (backup/term.h), and what it knows of a later one.
 *
 * These members of the volume's record in backup_history.h, which outlasts the volume:
 *
 *     "term"                                            absent: term 1
 *     "take_over": {"target", "id", "source", "source_created_ms", "content", "wall_ns", "point_ms", "error"}
 *                                                       a promotion's record, until the target has it
 *     "promoted_ms"                                     the time of the last one. Schedules cover the volume from then on
 *     "taken": {"target", "term", "cluster", "wall_ns", "later_bytes", "boots"}
 *                                                       that target's log has a term that excludes this cluster's
 *
 * The leader stores the records that are due, and reads the term of each volume with backups once after its start. Later it learns of a
 * promotion from the other cluster's inventory (backup_inventory.h). The volume then admits no new writer (access/node_superseded.c).
 *
 *   which reactor     the node's; calls suspend and need a big stack unless they say otherwise
 */
#ifndef OXBOW_CONTROL_BACKUP_BACKUP_TERM_H
#define OXBOW_CONTROL_BACKUP_BACKUP_TERM_H

#include "backup/repo/repo.h"
#include "control/backup/backup.h"

/* Another cluster has taken the volume over. */
struct term_loss {
	char target[POOL_NAME_MAX + 1];
	struct term term;
	uint64_t wall_ns;
	uint64_t
		later_bytes; /* written here since its last backup, as its primary last counted; UINT64_MAX: not known */
};

/* ---- these do not suspend ---- */

/* For a backup. Without a promotion that is term 1, or none while the metastore has not been read. */
struct term term_held(struct node *n, const struct uuid *volume_id);
/* The term that follows `log`, for this cluster. A repeat with the same `request_id` gets the same. */
struct term term_next(struct node *n, const struct uuid *volume_id, const struct term *log,
		      const struct uuid *request_id);
/* False: as far as this cluster knows, it holds the term. `out` may be NULL. */
bool term_is_lost(struct node *n, const struct uuid *volume_id, struct term_loss *out);
/* The member "taken" in that case, as a node_superseded_fn. */
const struct js *term_taken(struct node *n, const struct uuid *volume_id);
/* Why the target does not have the volume's promotion yet, valid until the caller suspends; NULL: it has. *target is set then. */
const char *term_pending(struct node *n, const struct uuid *volume_id, const char **target);
/* The member "take_over" of a volume in the API, for js_free. */
struct js *term_show(struct node *n, const struct uuid *volume_id);

/* ---- these do ---- */

/* The volume's next backup takes it over. */
OX_CHECKED int term_take(struct node *n, const struct uuid *volume_id, const struct term *term,
			 struct node_why *why);
/* This cluster has held that term before its metastore was restored. */
OX_CHECKED int term_recall(struct node *n, const struct uuid *volume_id, const char *target,
			   const struct term *term, struct node_why *why);
/* After this daemon's first look at the inventories: lets new writers be judged. */
void terms_first_read_end(struct node *n);
/* As term_take, by a promotion's record, which term_announce stores. This chooses its id and name. */
OX_CHECKED int term_take_over(struct node *n, const struct uuid *volume_id, const char *target,
			      struct repo_take_over *record, struct node_why *why);
/* 0 also if no record is due, or none ever can be stored. The primary then makes a backup instead. */
OX_CHECKED int term_announce(struct backup_target *t, const struct uuid *volume_id, struct node_why *why);
/* Notes whether that listing of the volume's backups shows the term as lost. */
OX_CHECKED int term_observe(struct backup_target *t, const struct uuid *volume_id,
			    const struct backup_list *list, struct node_why *why);
/* The same for each target that has backups of the volume from this cluster. */
OX_CHECKED int term_refresh(struct backups *b, const struct uuid *volume_id, struct node_why *why);
/* After the target has refused a change with OXE_REVOKED: notes that, and returns OXE_BUSY with what to do. Other errors pass. */
int term_refused(struct backup_target *t, const struct uuid *volume_id, int err, struct node_why *why);
/* For a volume that is a standby now: this cluster forgets that it has backed it up, and deletes the snapshots that it kept for that. */
OX_CHECKED int term_resign(struct backups *b, const struct uuid *volume_id, struct node_why *why);

/* What the target is to call a standby's snapshot, once backup_base_adopt has made it the base. Does not suspend. */
struct uuid backup_base_content(const char *target, struct incarnation snapshot);
/* After a promotion: the next backup to the target reads only what has changed since this snapshot. If that holds a restore point, `point_id`
 * is its content id, and the backup also reads what the points before it have changed. Otherwise it is nil. */
OX_CHECKED int backup_base_adopt(struct backups *b, const struct uuid *volume_id, const char *target,
				 const struct uuid *snapshot_id, const struct uuid *point_id,
				 struct node_why *why);

#endif
