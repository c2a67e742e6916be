/* backup_run.h: what a volume's group has in a target. On the node's reactor; both calls suspend. */
#ifndef OXBOW_CONTROL_BACKUP_BACKUP_RUN_H
#define OXBOW_CONTROL_BACKUP_BACKUP_RUN_H

#include "control/backup/backup.h"

/* How many volumes have completed that run. It reads the whole target, at most once a minute for a run. 0 if that fails. */
uint64_t backup_run_count(struct backups *b, const char *target, const char *name);
/* As repo_point_choose_named. But a member of a group gets the point that the others get for that time, or OXE_RANGE (F4), unless the time is
 * exactly that of one of its own. With `members`, which gets their ids, that holds for POINT_LATEST and for runs too. */
struct point_choice;
OX_CHECKED int backup_time_choose(struct backup_target *target, const char *ref, const struct uuid *volume_id,
				  uint64_t at_ms, struct id_list *members, struct point_choice *out,
				  struct objects_why *said);

#endif
