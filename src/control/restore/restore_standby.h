/* restore_standby.h: what the files of a standby's job share. All calls suspend unless they say otherwise. */
#ifndef OXBOW_CONTROL_RESTORE_RESTORE_STANDBY_H
#define OXBOW_CONTROL_RESTORE_RESTORE_STANDBY_H

#include "control/backup/point_beats.h"
#include "control/restore/restore_impl.h"

struct standby {
	struct restores *restores;
	struct job_run *run;
	struct volume_io io;
	char target_name[POOL_NAME_MAX + 1]; /* "": not known */
	struct uuid source_id;
	struct backup_target *target; /* open during a look, and between those for restore points */
	struct standby_snapshot applied;
	struct standby_status status;
	struct js *group;	 /* see restore_group.c */
	struct js *namesakes;	 /* {ID: NAME}: volumes that had its source's name beside that; may be NULL */
	struct uuid pending_id;	 /* a backup that waits for the rest of its group */
	bool is_target_at_fault; /* of the last error */
	bool may_be_cut;	 /* its chain, by the last listing */
	bool was_listed;	 /* by the last look */
	bool is_offline;	 /* a promotion has found that the target does not answer */
	bool has_given_up;	 /* a promotion that cannot be carried out */
	char given_way_to[BACKUP_NAME_SIZE]; /* the instant that another member of its group claims, or "" */
	uint64_t space_bytes;		     /* of all pools, before its last look */
	uint32_t looks;
	uint32_t held_back_count;  /* listings in a row of which its group let it apply only part */
	uint32_t term_sources[16]; /* term.source of the latest terms in its listings */
	uint64_t repair_due_ns;
	bool has_own_points; /* and not its former group's, whose other members may never get to them */
	bool was_repaired;   /* it has fetched damaged blocks again */

	struct point_position at;	/* of `applied` in a chain; wall_ms 0: it follows none */
	struct standby_snapshot passed; /* while `applied` is a point: the last backup before it */
	bool points_have_ended;		/* by the last listing: none is to be expected */
	bool awaits_chain;		/* its source had points, and has just moved */
	uint64_t gap_ms;		/* between its last two points */
	uint64_t heard_place; /* of the last point that a heartbeat had named before the last listing */
	uint64_t looked_ns, changed_ns; /* the last listing of points; the last that had a change, or 0 */
	struct standby_skew {		/* of the last backups and points that had one: see point_step */
		uint64_t wall_ms;
		int64_t skew_ms;
	} skews[32];
	size_t skew_count;
	uint64_t unlinked_ns; /* since when a backup waits for the chain to reach it; 0: none does */
};

/* ---- restore_standby.c ---- */

/* None of these eight suspends. */
void standby_skew_note(struct standby *s, uint64_t wall_ms, int64_t skew_ms);
/* By how much this node's clock is behind the one that noted that status, as the target's clock shows. */
int64_t standby_clock_loss_ms(struct restores *r, const char *target, const struct standby_status *status);
bool standby_is_to_be_promoted(const struct standby *s);
/* Some of its blocks cannot be read, says its last scrub. */
bool standby_is_damaged(const struct standby *s);
const struct backup_info *standby_backup_in(const struct backup_list *list, const struct uuid *id);
/* Brings s->status up to date. `applied` is its backup in a listing, and `due` one that it is about to apply; both may be NULL. */
void standby_status_note(struct standby *s, const struct backup_info *applied, const struct backup_info *due);
struct js *standby_checkpoint(const struct standby *s);
void standby_target_release(struct standby *s);
/* The latest complete backup that is older than `before` (NULL: any), if it is newer than `applied`. */
const struct backup_info *standby_backup_due(const struct backup_list *list,
					     const struct standby_snapshot *applied,
					     const struct backup_info *before);
OX_CHECKED int standby_store(struct standby *s, struct node_why *why);
/* Opens s->target, and notes what the listing says of the term and the group. Free `list` in any case. */
OX_CHECKED int standby_source_list(struct standby *s, struct backup_list *list, struct node_why *why);
/* After applying what it could of that listing: repairs damage, follows the claim and perhaps the name, and stores its status. */
OX_CHECKED int standby_look_finish(struct standby *s, const struct backup_list *list, bool seeks_successor,
				   struct node_why *why);
OX_CHECKED int standby_backup_apply(struct standby *s, const struct backup_info *due, struct node_why *why);
/* Goes back to a snapshot that it has kept for its group. OXE_NOENT: it has none with that id in its name. */
OX_CHECKED int standby_held_apply(struct standby *s, const struct uuid *backup_id, struct node_why *why);
/* Those that neither it nor its group needs. One that a client is reading stays until the next time. */
void standby_snapshots_delete(const struct standby *s);
/* Makes the head equal to `applied`. */
OX_CHECKED int standby_head_discard(struct standby *s, struct node_why *why);
/* Makes the head equal to a backup. It needs a turn. With `rewrites`, a standby that is at a point compares all that it has. */
OX_CHECKED int standby_head_fill(struct standby *s, const struct backup_info *backup, bool rewrites,
				 struct node_why *why);
/* Makes the head, which is whole and has that content, the applied snapshot. */
OX_CHECKED int standby_head_keep(struct standby *s, const struct standby_snapshot *content,
				 struct node_why *why);
/* Stores its status, and deletes the snapshots that it no longer needs. */
OX_CHECKED int standby_advanced(struct standby *s, struct node_why *why);

/* ---- restore_standby_points.c ---- */

/* Sets s->at for the snapshot that was applied. `list` may be NULL. Does not suspend. */
void standby_position_find(struct standby *s, const struct backup_list *list);
/* Applies the points after s->at, for one listing and their parts. */
OX_CHECKED int standby_points_follow(struct standby *s, struct node_why *why);
/* point_beat_heard() for its position. Does not suspend. */
struct point_beat standby_beat(const struct standby *s);
/* When to call that again; UINT64_MAX: with the next look for backups. Does not suspend. */
uint64_t standby_points_due_ns(const struct standby *s);
/* The same in a look for backups. If it is at a point afterwards, *due is the backup that it needs instead, or NULL; also after an error. */
OX_CHECKED int standby_points_look(struct standby *s, const struct backup_list *list,
				   const struct backup_info **due, struct node_why *why);
/* Goes to the point of that time, forward or back. With `rewrites`, it begins at a backup even if its own chain leads there. */
OX_CHECKED int standby_point_seek(struct standby *s, const struct backup_list *list, uint64_t wall_ms,
				  bool rewrites, struct node_why *why);
/* Do the points show that `applied` has the content of that backup? If they lead there, it applies them. It needs no turn. */
OX_CHECKED int standby_points_reach(struct standby *s, const struct backup_info *backup, bool *is_there,
				    struct node_why *why);

/* ---- restore_standby_promote.c ---- */

/* Does the work of its stage, and moves to the next. The marker is gone after the last. */
OX_CHECKED int standby_promotion_step(struct standby *s, struct node_why *why);

/* ---- restore_take_over.c ---- */

/* Notes what this listing of its source's backups says about their term. Does not suspend. */
void take_over_look(struct standby_status *status, const struct backup_list *list);
/* Before the marker goes. */
OX_CHECKED int take_over_begin(struct standby *s, struct node_why *why);
/* After it has gone, for any standby. */
OX_CHECKED int take_over_end(const struct standby *s, struct node_why *why);

#endif
