/*
 * point_beats.h: one heartbeat for all volumes of a node, which names their last restore points and says until when they were unchanged.
 *
 * A node stores its own after its senders have found volumes idle, and at least every minute while they send. While the cluster has standbys
 * at points, each node reads those of their target every few seconds. Neither takes more requests for more volumes.
 *
 *   which reactor     the node's; nothing here suspends
 */
#ifndef OXBOW_CONTROL_BACKUP_POINT_BEATS_H
#define OXBOW_CONTROL_BACKUP_POINT_BEATS_H

#include "backup/repo/repo_point.h"
#include "control/backup/backup.h"

/* What this node has last read about a volume: the last point that any heartbeat names, with `until_ms` for the position `at` instead.
 * Zeroed: none names the volume. */
struct point_beat point_beat_heard(struct backups *b, const char *target, const struct uuid *volume_id,
				   const struct point_position *at);

/* The target's clock is the only one that two sites share. This remembers it, for times when the target cannot be reached. */
void point_clock_note(struct backups *b, const struct backup_target *t);
/* By how much it is ahead of this node's; `otherwise_ms` if this process has not learned that. */
int64_t point_clock_skew_ms(struct backups *b, const char *target, int64_t otherwise_ms);

#endif
