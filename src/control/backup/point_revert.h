/*
 * point_revert.h: lets a chain of restore points go on through an instant revert, which deletes the snapshot that its sender stands on.
 *
 *     S --> ... --> position --> head        before the revert: the ranges in which the head differs from S are noted
 *     S --> next                             after it: the point from the position to `next` has those, and what differs from S
 *
 * The note is true whether or not the revert follows. It is only in memory, so without it a backup begins a new chain.
 */
#ifndef OXBOW_CONTROL_BACKUP_POINT_REVERT_H
#define OXBOW_CONTROL_BACKUP_POINT_REVERT_H

#include "control/backup/point_sender.h"

struct point_revert {
	struct uuid snapshot_id; /* S */
	struct id_list passed;	 /* the snapshots after it */
	size_t first_position;	 /* of those: a chain must not leave out a backup that follows its position */
	struct point_range *ranges;
	size_t count;
};

/* Does nothing if the volume has no sender, its size would change, or the listing would hold the revert up. Suspends. */
void point_revert_note(struct backups *b, const struct volume_io *volume, const struct uuid *snapshot_id);

/* None of these suspends, and `r` may be NULL. */
void point_revert_free(struct point_revert *r);
bool point_revert_has_passed(const struct point_revert *r, const struct uuid *snapshot_id);
/* Can a sender that stood on this snapshot go on from S? */
bool point_revert_covers(const struct point_revert *r, const struct uuid *position_id);
/* The first range that ends after offset_bytes. NULL: there is none. */
const struct point_range *point_revert_range(const struct point_revert *r, uint64_t offset_bytes);

#endif
