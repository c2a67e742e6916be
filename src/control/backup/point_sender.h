/*
 * point_sender.h: makes the restore points of one volume, on its primary (backup/repo/repo_point.h).
 *
 * The sender stands on a snapshot whose content the target has: its position. A step sends what differs in the next one, and moves there.
 *
 *     ... --> hidden --> hidden --> a backup's snapshot --> hidden --> ...
 *
 * The chain passes through the snapshots of the volume's backups, so a restore can begin at any of them, and no backup waits for a point.
 * A hidden snapshot is taken only when none is left to send, and deleted when it is left behind, so there are at most two (P4).
 * In a group, the sender takes no snapshot. Its chain passes through those of the group's points and backups only, at the times that they share.
 * An idle volume sends an empty point now and then. In between, its node's heartbeat says that nothing has changed (point_beats.h).
 * Nothing is stored in the metastore: a successor finds the position from the target and the snapshots.
 * Its timers and ages are by the monotonic clock. It measures the wall clock's steps against that, and notes them with the next point (P7).
 *
 *   which reactor     the node's; calls suspend and need a big stack unless they say otherwise
 */
#ifndef OXBOW_CONTROL_BACKUP_POINT_SENDER_H
#define OXBOW_CONTROL_BACKUP_POINT_SENDER_H

#include "backup/repo/repo_point.h"
#include "control/backup/backup.h"
#include "control/volume/point_snapshot.h"

#define POINT_EVERY_MIN_S	5u
#define POINT_GROUP_EVERY_MIN_S 30u		 /* each holds the writes of all members */
#define POINT_KEEP_S		(2 * 86400u)	 /* by default */
#define POINTS_KEPT_MAX		270000u		 /* 31 days at 10 s */
#define POINT_IDLE_MS		(5 * 60 * 1000u) /* from a volume's last change to an empty point */

struct point_sender {
	struct list link;
	struct uuid volume_id;
	char target[POOL_NAME_MAX + 1];

	struct uuid snapshot_id; /* of the position; nil: it has to be found */
	struct point_position at;
	int64_t at_steady_ms; /* its time by the monotonic clock */
	uint64_t promoted_ms,
		rival_until_ns; /* the last promotion that it has seen; until when the replaced cluster may send */
	uint64_t used_place; /* the next point's is above this too */
	uint64_t idle_ms;    /* from there to an empty point; 0: this sender has not sent the position */
	uint64_t seen_ms, seen_ns,
		seen_history;	  /* the engine with that history had no change then; 0: nothing to prove */
	uint64_t quiet_ms;	  /* the volume is proved to have had the position's content then; or 0 */
	uint64_t idle_memo;	  /* for point_snapshot_is_behind() */
	struct uuid hand_over_id; /* of a demotion's snapshot, which even a group's chain passes through */
	bool may_be_begun;	  /* the next point, by an attempt that failed or by a predecessor */
	bool needs_backup;	  /* no snapshot has a content that the target has */
	int64_t current_steady_ms, current_wall_ms; /* the target has all that was written until then, */
	bool knows_current;			    /* or else that is when the sender was added, */
	uint64_t earlier_lag_ms;		    /* and the target may have lacked this much by then */
	int err;				    /* of the last step */
	bool is_target_at_fault;
	struct node_why why;
	uint64_t term_due_ns, sent_count, sent_bytes;
	uint64_t whole_steps; /* that have left no snapshot to send */
	int64_t clock_ms;     /* the wall clock less the monotonic one, */
	uint64_t clock_ns;    /* since then */
	struct point_revert *revert,
		*next_revert;	     /* see point_revert.h; a step keeps the one that it began with */
	uint64_t reverting_until_ns; /* it takes no snapshot, which that note would lack */
	bool is_taking;

	bool is_suspect; /* of a gap, so a check is due at once */
	struct point_position
		recent[2]; /* earlier positions; the chain is listed from the first now and then */
	uint64_t listed_ns, failed_restore_revision;

	/* Of the last check. */
	struct point_run {
		struct uuid first_id, last_id; /* of its bases */
		uint64_t last_ms, point_count;
		uint64_t later_objects;	   /* all that follow its last base */
	} window;			   /* the latest chain; zeroed: there is none */
	struct uuid oldest_base_id;	   /* the points need no backup before it; nil: they may need any */
	bool is_cut;			   /* it ends before what was sent, so a backup is needed */
	uint64_t gap_begin_ms, gap_end_ms; /* between it and the one before, if that has not expired; or 0 */
	struct uuid awaited_id;	  /* of a backup that the chain had yet to reach. It is to be repeated, */
	uint64_t awaited_steps;	  /* once whole_steps is this; 0: it awaits nothing */
	uint32_t unchecked_parts; /* sent since it began */
	uint32_t failed_checks;	  /* in a row */

	/* For whoever calls the steps and the checks. */
	uint64_t every_s, keep_s;
	char group[POOL_NAME_MAX +
		   1]; /* how the names of its schedule's group snapshots begin; "": it is in no group */
	uint64_t group_slot;
	struct node_why group_why; /* why the last point of the group failed, if this member takes them */
	bool is_running, is_checking;
	struct node_why backup_why; /* why the last backup that it asked for was refused */
	uint64_t due_ns, backup_asked_ns, checked_ns, checked_revision;
	uint32_t backups_asked, failed_steps;
};

/* None of these suspends. While a volume has a sender, its backups to that target get a position. */
struct list *point_senders(struct backups *b);
struct point_sender *point_sender_find(struct backups *b, const struct uuid *volume_id);
struct point_sender *point_sender_to(struct backups *b, const struct uuid *volume_id, const char *target);
struct point_sender *point_sender_add(struct backups *b, const struct uuid *volume_id, const char *target);
void point_sender_remove(struct backups *b, struct point_sender *s);
/* The longest time between the empty points of an idle volume. Its points expire by them, so it is a small part of keep_s. */
static inline uint64_t point_sender_idle_ms(const struct point_sender *s)
{
	return u64_max(POINT_IDLE_MS, u64_min(s->keep_s, POINT_KEEP_S) * 1000 / 48);
}
/* The time of the point that a snapshot of the sender's group stands for; 0: it is none of those. */
uint64_t point_group_ms(const struct node *n, const struct point_sender *s, const struct uuid *snapshot_id);
/* Has the wall clock been changed, or the machine been suspended, since the last call? */
bool point_sender_clock_has_stepped(struct backups *b, struct point_sender *s);
/* For how long the target has lacked changes, at most. `is_late`: a person should hear of it. */
uint64_t point_sender_lag_ms(struct backups *b, const struct point_sender *s, bool *is_late);
/* It changes when a backup of the volume to its target has ended, or was deleted or verified. */
uint64_t point_sender_news(struct backups *b, const struct point_sender *s);
/* Sets is_base in those of a volume's backups that its points need (P6). Without a sender, any may be needed unless keep_s is 0. */
void point_bases_mark(struct backups *b, const char *target, uint64_t keep_s, struct backup_entry *entries,
		      size_t count);
/* Sets is_suspect in the senders of volumes whose points a restore has just failed on. */
void point_senders_suspect(struct backups *b);

/* Lists the volume's points, notes gaps in `s`, and deletes what has expired. Steps may run meanwhile. */
OX_CHECKED int point_sender_check(struct backups *b, struct point_sender *s, struct node_why *why);
/* Tells standbys that no point will follow. It fails only while that is worth another try. */
OX_CHECKED int point_sender_end(struct backups *b, struct point_sender *s);
/* Brings the target up to now. The outcome is in `s`. */
void point_sender_step(struct backups *b, struct point_sender *s);

#endif
