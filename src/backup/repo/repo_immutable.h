/*
 * repo_immutable.h: a target that survives whoever steals its keys, through S3 Object Lock. Threading and errors are as in repo.h.
 *
 * Packs and log records never change (B1, B2), so the first version of each is the true one, whatever was put over it. That version is locked when
 * it is written, and its lock is renewed while it is in use. Deleting and blanking only hide it, until a renewal finds that its lock has ended.
 *
 *     B11   while renewals are on time, no record is locked for longer than the packs that it reaches
 *
 * So every record that is still there describes backups that can be read, and a recovery lists those of all records.
 */
#ifndef OXBOW_BACKUP_REPO_REPO_IMMUTABLE_H
#define OXBOW_BACKUP_REPO_REPO_IMMUTABLE_H

#include "backup/repo/repo.h"

/* For a target that is registered already. */
#define REPO_RECOVERY_ADVICE "To restore from its locked versions, add it under another name with --recover."

/* For how long a renewal locks, and a new pack is locked. Does not suspend. */
uint64_t repo_lock_full_ns(uint64_t period_ns);
/* A renewal is due when less than this is left of the last one. Does not suspend. */
uint64_t repo_lock_due_ns(uint64_t period_ns);

/* Makes this handle lock what it writes. Call it before the target is opened. Does not suspend. */
void repo_locks_begin(struct objects *store, uint64_t period_ns);
/* OXE_UNSUPPORTED unless the bucket refuses to delete a locked version. */
OX_CHECKED int repo_locks_probe(struct objects *store, struct objects_why *why);
/* Locks all that is in use until that time, and deletes for good what is hidden and no longer locked. */
OX_CHECKED int repo_locks_renew(struct target *target, uint64_t period_ns, uint64_t until_wall_ns,
				uint64_t *freed_bytes, struct objects_why *why);

/* Makes this handle show every backup whose records are still there, and refuse to write. Call it before the target is opened. Does not suspend. */
void repo_recovery_begin(struct objects *store);
/* For a recovering handle that has opened its target: until when the last renewal has locked it. 0 also if it cannot tell. */
uint64_t repo_recovery_locked_until(struct objects *store);
/* Does the location have a version of repo.json that is still locked, for a handle that is not recovering yet? False also if it cannot tell. */
bool repo_is_recoverable(struct objects *store);

#endif
