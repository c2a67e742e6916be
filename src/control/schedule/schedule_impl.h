/* schedule_impl.h: what the files of this folder share. */
#ifndef OXBOW_CONTROL_SCHEDULE_SCHEDULE_IMPL_H
#define OXBOW_CONTROL_SCHEDULE_SCHEDULE_IMPL_H

#include "control/schedule/schedule.h"

struct schedules {
	struct node *node;
	struct backups *backups;
	struct scrubs *scrubs;
	struct groups *groups;
	zone_read_fn *zone_read;
	struct list active; /* scheduler.c: one for each schedule */
	struct duty following, points, point_checks;
	uint64_t points_changes; /* of schedules and labels, that the senders know of */
	struct duty crowding_points, unwanted_points;
	struct owned_records run_records;
	uint32_t free_workers[SCHEDULE_ACTIONS];
	struct schedules_stats stats;
};

/* From the table of facts. Does not suspend. */
void schedule_run_load(struct node *n, const struct schedule *s, const struct uuid *volume_id,
		       struct schedule_run *out);
/* Of any node. False: it is gone, or no schedule applies to it. Does not suspend. */
bool scheduled_volume_find(struct node *n, const struct uuid *id, struct scheduled_volume *out);
/* Does what is due on the volume, if anything. Its outcome is in the record; without the metastore it stays due. Suspends.
 * A backup that is stuck is left to its job, and stays due. */
void schedule_volume_run(struct schedules *ss, const struct schedule *s, const struct uuid *volume_id,
			 int64_t reached_s);
/* Is this a run whose backup cannot go on for now? Such a run gets no worker. Does not suspend. */
bool schedule_run_is_stuck(struct schedules *ss, const struct schedule *s, const struct uuid *volume_id,
			   const struct schedule_run *run);

/* What its backups have as their origin. Returns `out`. */
char *schedule_origin(const struct schedule *s, char out[BACKUP_ORIGIN_SIZE]);

/* ---- schedule_points.c ---- */

void schedule_points_start(struct schedules *ss);
/* It is served here, and a schedule with an interval covers it. Does not suspend. */
bool schedule_points_are_wanted(struct node *n, const struct uuid *volume_id);

/* ---- schedule_point_share.c. None suspends ---- */

/* False: that record is of no schedule that makes points now. */
bool schedule_points_load(const struct document *d, struct schedule *out);
bool schedule_points_cover(struct node *n, const struct schedule *s, const struct scheduled_volume *v);
/* OXE_INVAL: changing `was` into `s` would make it clash with another schedule. */
OX_CHECKED int schedule_points_check(struct node *n, const struct schedule *s, const struct schedule *was,
				     struct node_why *why);

/* ---- schedule_point_tidy.c ---- */

void schedule_point_tidy_start(struct schedules *ss);

/* ---- schedule_group.c ---- */

/* Can the schedule take its volumes as a group? Does not suspend. */
OX_CHECKED int schedule_group_check(struct node *n, const struct schedule *s, struct node_why *why);
/* Takes the slot's group snapshot, unless another volume's run has. *snapshot_id is nil if the group lacks this volume.
 * OXE_RANGE: it is too late for that slot. Suspends. */
OX_CHECKED int schedule_group_take(struct schedules *ss, const struct schedule *s, int64_t slot_s,
				   const struct uuid *volume_id, struct uuid *snapshot_id,
				   uint32_t *member_count, struct node_why *why);
/* After a run's result is stored: deletes the earlier groups that no rule keeps and no volume needs. Suspends. */
void schedule_groups_prune(struct schedules *ss, const struct schedule *s, int64_t slot_s);

#endif
