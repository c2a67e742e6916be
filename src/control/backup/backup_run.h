/* backup_run.h: how many volumes have completed a run of a group. */
#ifndef OXBOW_CONTROL_BACKUP_BACKUP_RUN_H
#define OXBOW_CONTROL_BACKUP_BACKUP_RUN_H

#include "control/backup/backup.h"

/* Reads the whole target, at most once a minute for a run. 0 if that fails. On the node's reactor; suspends. */
uint64_t backup_run_count(struct backups *b, const char *target, const char *schedule, const char *name);

#endif
