/*
 * restore_impl.h: what the files of this folder share.
 *
 *     restore.c           the requests
 *     restore_repeat.c    finds the job of a repeated request
 *     restore_plan.c      what it takes to restore all of a target
 *     restore_job.c       the jobs that run once: restore and revert
 *     restore_undo.c      takes back those that cannot finish
 *     restore_standby.c   the job of a standby, and its snapshots
 *     restore_standby_points.c   how it follows restore points
 *     restore_standby_promote.c  how it is promoted
 *     restore_stage.c     the stages of that, and of a demotion
 *     restore_group.c     the run that the standbys of a group share
 *     restore_take_over.c the promotion of one that has its source's id
 *     restore_promotion.c the requests for a promotion; taking a volume back
 *     restore_promotion_facts.c  what their plan needs to know
 *     restore_claim.c     the Kubernetes claim of a volume that has its source's id
 *     restore_demote.c    the job that makes a volume a standby
 *     restore_instant.c   the job of an instant restore
 *     restore_memory.c    what all of those may use
 *     transfer.c          imports and exports
 *     restore_copy.c      makes a volume equal to a backup or a snapshot
 *     restore_points.c    replays restore points into one
 *     revert_trash.c      keeps what a revert discards
 *     restore_show.c      what users are told
 */
#ifndef OXBOW_CONTROL_RESTORE_RESTORE_IMPL_H
#define OXBOW_CONTROL_RESTORE_RESTORE_IMPL_H

#include "backup/repo/repo_point.h"
#include "control/restore/restore.h"
#include "control/restore/restore_memory.h"
#include "control/restore/restore_stage.h"
#include "control/volume/volume_io.h"

#define STANDBY_REPLACED_FORMAT "its source was replaced: newer backups under that name are of volume %s"

struct restores {
	struct node *node;
	struct backups *backups;
	struct scrubs *scrubs;
	struct jobs *jobs;
	struct duty undoing;
	struct duty tidying; /* revert_trash.c */
	struct list scaffolds;
	struct fmutex lock; /* from finding that a volume has no job until it has one */
	struct restore_memory memory;
};

/* ---- restore.c ---- */

/* The job that is replacing the volume's content, or else the last that did. False: there is none. Does not suspend. */
bool restore_job_find(struct restores *r, const struct uuid *volume_id, struct job *out);

/* With r->lock. The volume that an earlier attempt left under that id or name. OXE_NOENT: there is none. */
OX_CHECKED int restore_earlier_volume_open(struct restores *r, const struct restore_volume *volume,
					   struct volume_io *io, struct node_why *why);
/* With r->lock. A new volume with a marker. `backup` may be NULL. */
OX_CHECKED int restore_volume_create(struct restores *r, const struct restore_volume *volume,
				     enum incomplete_kind kind, const struct backup_info *backup,
				     struct volume_io *io, struct node_why *why);

/* ---- restore_repeat.c ---- */

/* What a request says. The members after `kind` may be NULL. */
struct restore_wanted {
	const struct uuid *job_id;
	const char *kind;
	const char *new_name, *volume_ref; /* of a new volume, or an existing one */
	const char *target, *backup, *snapshot;
	const char *undone; /* an entry of the trash, or "latest" */
	uint64_t at_ms;
	bool has_sought_source; /* so the target is not asked again, as it must not be under r->lock */
	const struct backup_info *source; /* what that found */
};

/* The job of an earlier request with that id, even if its volume is complete by now. OXE_NOENT: the request is a new one. OXE_EXISTS. */
OX_CHECKED int restore_repeat_find(struct restores *r, const struct restore_wanted *wanted, struct job *out,
				   struct node_why *why);
/* V21: a repeat may share only the volume's id with the first request. If that volume is complete, gives the job that filled it. */
bool restore_finished_find(struct restores *r, const struct restore_wanted *wanted,
			   const struct uuid *volume_id, struct job *out);
/* Puts its digest into the spec of the job that it makes. */
void restore_request_store(struct restores *r, const struct restore_wanted *wanted, struct job *job);

/* ---- restore_instant.c, transfer.c ---- */

int restore_instant_run(void *restores, struct job_run *run, struct node_why *why);
int export_run(void *restores, struct job_run *run, struct node_why *why);
int export_finish(void *restores, struct job_run *run, struct node_why *why);

/* ---- restore_job.c ---- */

int restore_run(void *restores, struct job_run *run, struct node_why *why);
int revert_run(void *restores, struct job_run *run, struct node_why *why);

/* Its time may not be known until restore_backup_pin has stored it. */
struct incarnation restore_job_backup(const struct job *job);
OX_CHECKED int restore_backup_pin(struct restores *r, struct job_run *run, const struct backup_info *backup,
				  struct node_why *why);
/* This backup has the id that the marker names, and is not the one of which the volume has a part. Does not suspend. */
bool restore_backup_is_another(const struct volume_io *io, const struct backup_info *backup);
/* Opens the job's backup. OXE_NOENT also if another backup has its id by now. */
OX_CHECKED int restore_image_open(struct job_run *run, const struct volume_io *io, struct target *target,
				  struct image **out, struct objects_why *cause);
/* A target's error as a job's. */
int restore_target_failed(struct job_run *run, int err, const struct objects_why *cause,
			  struct node_why *why);
/* The same for an error of volume_io.h. */
int restore_volume_failed(const struct volume_io *io, int err, struct node_why *why);
/* Opens the job's volume. 0 without a marker: the job has finished already. OXE_DIFFERS: the marker is not this job's. `source_id` NULL: any. */
OX_CHECKED int restore_volume_open(struct restores *r, struct job_run *run, enum incomplete_kind kind,
				   const struct uuid *source_id, struct volume_io *io, struct node_why *why);
/* Adds the volume's lost ranges to a job's result. */
OX_CHECKED int restore_damage_report(const struct volume_io *io, struct js *result, struct node_why *why);
/* Stores `result`, which it takes, and lets clients in. */
OX_CHECKED int restore_volume_complete(struct job_run *run, struct volume_io *io, struct js *result,
				       struct node_why *why);

/* ---- restore_claim.c ---- */

/* Gives the volume the claim of this backup of its own, which may be NULL. If that fails, a standby's next look or the driver makes up for it. */
void restore_claim_follow(struct restores *r, const struct uuid *volume_id, const struct backup_info *backup);

/* ---- restore_undo.c ---- */

int restore_finish(void *restores, struct job_run *run, struct node_why *why);

/* ---- restore_standby.c ---- */

/* A standby keeps the last backup that it applied completely as a snapshot, whose name says which backup that is. */
struct standby_snapshot {
	struct uuid id; /* nil: there is none yet */
	struct incarnation backup;
	uint64_t sequence;   /* that backup's, which only the standby's job knows; 0: unknown */
	bool has_suffix;     /* in its name, from a repair */
	bool is_of_demotion; /* which a restored metastore may have forgotten */
	bool is_point;	     /* so `backup` has a restore point's content id and time */
};
OX_CHECKED int standby_snapshot_find(struct node *n, const struct uuid *volume_id,
				     struct standby_snapshot *out, struct node_why *why);
/* Does not suspend. */
void standby_snapshot_name(struct incarnation backup, const char *suffix, char name[POOL_NAME_MAX + 1]);
/* Might its group be promoted at this one? Does not suspend. */
bool standby_snapshot_is_held(struct restores *r, const struct node_snapshot *s);
int standby_run(void *restores, struct job_run *run, struct node_why *why);
int standby_finish(void *restores, struct job_run *run, struct node_why *why);

/* ---- restore_group.c ---- */

/* `own` is a standby's "group", which that file describes, and `job` is its job. Only standby_group_look suspends. */

/* From a listing of its source, and what it was before (may be NULL). For js_free. */
struct js *standby_group_read(const struct backup_list *list, const struct js *before);
/* Notes in `own` that a member was promoted, or that this one has left. */
void standby_group_look(struct restores *r, const struct job *job, struct js *own);
/* Its backups of the newest run that all members have found, and of the next, which must wait. Nil: there is none. */
void standby_group_runs(struct restores *r, const struct job *job, struct js *own, struct uuid *agreed_id,
			struct uuid *pending_id);
/* Notes which snapshots must stay, now that it has one of this backup, or of this content at point_ms unless that is 0. */
void standby_group_hold(struct restores *r, const struct job *job, struct js *own,
			const struct uuid *applied_id, uint64_t point_ms);
/* How many points of that chain, which begins at own_ms, it may apply now. */
size_t standby_group_points_limit(struct restores *r, const struct job *job, struct js *own, uint64_t own_ms,
				  const struct point_list *chain);
bool standby_group_holds(const struct js *own, const struct uuid *backup_id);
/* The id in the name of the snapshot in which it holds that point, or that backup if point_ms is 0. Nil: it has none. */
struct uuid standby_group_held_id(const struct js *own, const struct uuid *backup_id, uint64_t point_ms);
/* Makes it a state of a member of that group. False: it was one. */
bool standby_group_join(struct js **state, const char *origin);
bool standby_groups_meet(const struct js *own, const struct js *other);
/* The instant at which another member has taken over, and its name; or "". */
void standby_group_bound(struct restores *r, const struct job *job, struct js *own,
			 char instant[BACKUP_NAME_SIZE], char by[BACKUP_NAME_SIZE]);

enum group_verdict {
	GROUP_AGREES,
	GROUP_PREPARES,	 /* a member that was named with it may yet have to fall back */
	GROUP_HAS_OTHER, /* it has to seek `instant` instead */
	GROUP_CONFLICTS, /* another member claims another instant, and it is not for this one to give way */
};
/* Once its claim is stored. `is_late`: it has waited long enough for members that have not begun. Sets `why` unless the group agrees. */
enum group_verdict standby_group_verdict(struct restores *r, const struct job *job, struct js *own,
					 const struct promotion *asked, bool is_late,
					 char instant[BACKUP_NAME_SIZE], struct node_why *why);

/* ---- restore_demote.c ---- */

int demote_run(void *restores, struct job_run *run, struct node_why *why);
int demote_finish(void *restores, struct job_run *run, struct node_why *why);
/* The target that has taken the volume from this cluster, or else the only one with its backups, or "". Does not suspend. */
void demotion_target_get(struct restores *r, const struct uuid *volume_id, char out[POOL_NAME_MAX + 1]);
/* Did this cluster hand the standby over with that snapshot, and does the target's term show no promotion at it? Does not suspend. */
bool hand_over_is_passed_over(const struct volume_io *io, const char *term,
			      const struct standby_snapshot *snapshot);
/* Makes that snapshot a "diverged-TIME", which is reported. Without one, it ends the report once a person has dealt with the snapshot. */
OX_CHECKED int hand_over_keep(const struct volume_io *io, const struct standby_snapshot *passed,
			      struct node_why *why);

/* ---- restore_copy.c ---- */

struct restore_source {
	struct image *image; /* NULL: the snapshot */
	struct image *base;  /* a backup that the volume equalled when the copy began; NULL: none is known */
	const struct point_changes *beyond_base; /* where it did not equal `base`; may be NULL */
	bool skips_damage;
	uint64_t later_bytes; /* that the job's progress has after the image */
	struct uuid snapshot_id;
	uint64_t snapshot_bytes;
};
/* From the marker's position on, which it advances. The volume grows if it must, and is zeroed beyond the source's end. Nothing is fetched
 * that the volume has already. *is_source_at_fault (may be NULL) tells the source's errors from the volume's and the job's. */
OX_CHECKED int restore_copy(struct job_run *run, struct volume_io *io, const struct restore_source *source,
			    bool *is_source_at_fault, struct node_why *why);

/* The id and name of the snapshot that a job takes, or took. They follow from the job's id, so that a repeat takes no second one. The id is
 * not the job's, because a merge is a job with its snapshot's id. */
void restore_job_snapshot(const struct uuid *job_id, const char *prefix, struct uuid *id,
			  char name[POOL_NAME_MAX + 1]);

/* ---- restore_points.c ---- */

struct restore_points {
	struct target *target;
	struct uuid source_id;
	const struct point_list *chain;
	/* May be NULL. After each point; nothing has been flushed. */
	int (*reached)(void *ctx, const struct point_position *at, struct node_why *why);
	void *ctx;
	uint64_t earlier_bytes; /* that the job's progress has before these points */
	bool marks_damage;	/* in the target */
};
/* As repo_points_replay. The volume has the content *at, and grows if it must. `is_source_at_fault` is as in restore_copy. */
OX_CHECKED int restore_points_apply(struct job_run *run, struct volume_io *io,
				    const struct restore_points *points, struct point_position *at,
				    bool *is_source_at_fault, struct node_why *why);

#define POINT_TAG_SHIFT                                                                                      \
	16 /* a job's spec has so much less of a tag, which keeps it an exact number in JSON */
/* The time of the point that a job restores; 0: it restores a backup. Does not suspend. */
uint64_t restore_job_point_ms(const struct job *job);
/* What the marker names in place of the backup, once that job has begun to replay. Does not suspend. */
struct uuid restore_job_replay_id(const struct job *job);
/* Replays the points of such a job, once the volume equals that backup or the marker has a position in them. */
OX_CHECKED int restore_points_finish(struct job_run *run, struct volume_io *io, struct target *target,
				     const struct backup_info *backup, struct node_why *why);

/* ---- revert_trash.c ---- */

void revert_trash_start(struct restores *r);

/* A change of a volume's undo_entry_id (record/request.h). An older entry must never pass for that of the latest revert. */
struct latest_revert {
	struct uuid earlier_id, entry_id;
};
/* For a revert that begins now. The entry may never come to exist. */
struct latest_revert latest_revert_next(struct node *n, const struct uuid *volume_id);
/* Changes nothing unless the volume still has earlier_id. */
OX_CHECKED int latest_revert_set(struct node *n, const struct uuid *volume_id, struct latest_revert change,
				 struct node_why *why);
/* Before a revert. 0 also if there is no trash, or no room in it. `entry_id` nil: any. */
OX_CHECKED int revert_trash(struct restores *r, const struct volume_io *io, const struct uuid *entry_id,
			    struct node_why *why);

#endif
