/*
 * recovery_read.h: gets the facts of recovery_plan.h from a target.
 *
 *   which reactor     the node's; calls suspend and need a big stack unless they say otherwise
 */
#ifndef OXBOW_CONTROL_BACKUP_RECOVERY_READ_H
#define OXBOW_CONTROL_BACKUP_RECOVERY_READ_H

#include "control/backup/backup.h"
#include "control/backup/recovery_plan.h"

#define RECOVERY_READ_WIDTH 16u /* volumes at once */

/* Gives v->id its contents. `list` is its target_list(). now_ms lets a promotion ask for a time just after an idle volume's last point. */
OX_CHECKED int recovery_volume_read(struct target *target, const struct recovery_request *request,
				    const struct backup_list *list, uint64_t now_ms,
				    struct recovery_volume *v, struct objects_why *why);
/* After that. One member's last point may be later than another's, so this looks for each one's points at the others' times. */
OX_CHECKED int recovery_points_align(struct target *target, struct recovery_volume *volumes, size_t count,
				     struct objects_why *why);
/* For recovery_group_note() and js_free. nullptr if they cannot be read: the runs then say who is in a group, as for a target that has none. */
struct js *recovery_inventories_read(struct backup_target *t);
/* All that, for all volumes that the target has. *out is for recovery_volumes_free in any case. */
OX_CHECKED int recovery_target_read(struct backup_target *t, const struct recovery_request *request,
				    struct recovery_volume **out, size_t *count, struct objects_why *why);

/* ---- these do not suspend ---- */

/* After recovery_volume_read(), and before the alignment: the backups show that a volume has joined or left a group only from the next run on.
 * `origin` gets the name of v->listed_origin, or "". */
void recovery_group_note(const struct js *inventories, uint64_t at_ms, const struct backup_list *list,
			 struct recovery_volume *v, char origin[BACKUP_ORIGIN_SIZE]);
/* A content's `origin`, which is never 0, from the name of what made its run. */
uint64_t recovery_origin(const char *name);
/* One backup. Its group_size is 0 unless that verb takes it for a run. */
struct recovery_content recovery_content_of(enum recovery_verb verb, const struct backup_info *b);
void recovery_volumes_free(struct recovery_volume *volumes, size_t count);

#endif
