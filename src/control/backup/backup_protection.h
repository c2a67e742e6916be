/*
 * backup_protection.h: what a volume could be restored from now. The metastore says which backups are there and undamaged. Whether a target
 * can be read is each node's own finding, made on demand and kept in memory.
 */
#ifndef OXBOW_CONTROL_BACKUP_BACKUP_PROTECTION_H
#define OXBOW_CONTROL_BACKUP_BACKUP_PROTECTION_H

#include "control/backup/backup.h"

struct backup_protection {
	uint64_t wall_ns;   /* of the newest undamaged backup in a readable target; 0: there is none */
	bool is_damaged;    /* some backup of it is */
	bool is_unreadable; /* a target that holds a backup of it is */
};

/* Opens each target that was not tried lately. It waits a few seconds at most; a target that takes longer counts as failing meanwhile. */
void backup_targets_check(struct backups *b);
/* Why the last check could not read it; NULL if it could, or none was made. Does not suspend. */
const struct node_why *backup_target_failure(const struct backups *b, const char *name);
/* Does not suspend. */
struct backup_protection backup_protection_of(const struct backups *b, const struct uuid *volume_id);
/* The time of the backup that the volume was restored from, and its VOLUME@NAME. 0 unless the records prove that it is still usable: the
 * restore is the volume's latest job, and the backup is the newest usable one of its own volume. Does not suspend. */
uint64_t backup_restored_from(struct backups *b, const struct uuid *volume_id, char name[JOB_SUBJECT_SIZE]);

#endif
