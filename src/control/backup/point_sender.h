/*
 * point_sender.h: makes the restore points of one volume, on its primary (backup/repo/repo_point.h).
 *
 * The sender stands on a snapshot whose content the target has: its position. A step sends what differs in the next one, and moves there.
 *
 *     ... --> hidden --> hidden --> a backup's snapshot --> hidden --> ...
 *
 * The chain passes through the snapshots of the volume's backups, so a restore can begin at any of them, and no backup waits for a point.
 * A hidden snapshot is taken only when none is left to send, and deleted when it is left behind, so there are at most two (P4).
 * Nothing is stored in the metastore: a successor finds the position from the target and the snapshots.
 *
 *   which reactor     the node's; calls suspend and need a big stack unless they say otherwise
 */
#ifndef OXBOW_CONTROL_BACKUP_POINT_SENDER_H
#define OXBOW_CONTROL_BACKUP_POINT_SENDER_H

#include "backup/repo/repo_point.h"
#include "control/backup/backup.h"
#include "control/volume/point_snapshot.h"

#define POINT_EVERY_MIN_S 5u
#define POINT_IDLE_MS	  (5 * 60 * 1000u) /* between the empty points of an idle volume */

struct point_sender {
	struct list link;
	struct uuid volume_id;
	char target[POOL_NAME_MAX + 1];

	struct uuid snapshot_id; /* of the position; nil: it has to be found */
	struct point_position at;
	bool may_be_begun;	  /* the next point, by an attempt that failed or by a predecessor */
	bool needs_backup;	  /* no snapshot has a content that the target has */
	uint64_t current_wall_ms; /* the target has all that was written until then; 0: not known */
	int err;		  /* of the last step */
	struct node_why why;
	struct point_revert *revert, *next_revert; /* see point_revert.h; a step keeps the one that it began with */

	/* For whoever calls the steps. */
	bool is_running;
	uint64_t due_wall_ns, backup_asked_ns;
	uint32_t backups_asked;
};

/* The time of a snapshot's point. It is rounded up, so that a point has nothing that was written after its time. */
static inline uint64_t point_wall_ms(uint64_t created_wall_ns)
{
	return created_wall_ns / NS_PER_MS + 1;
}

/* None of these suspends. While a volume has a sender, its backups to that target get a position. */
struct list *point_senders(struct backups *b);
struct point_sender *point_sender_find(struct backups *b, const struct uuid *volume_id);
struct point_sender *point_sender_add(struct backups *b, const struct uuid *volume_id, const char *target);
void point_sender_remove(struct point_sender *s);
/* Ends the requests of all steps, for good. */
void point_senders_cancel(struct backups *b);

/* OXE_UNSUPPORTED if a node runs a release without restore points. Does not suspend. */
OX_CHECKED int point_nodes_check(struct node *n, struct node_why *why);

/* Brings the target up to now. The outcome is in `s`. */
void point_sender_step(struct backups *b, struct point_sender *s);

#endif
