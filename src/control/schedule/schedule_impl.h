/* schedule_impl.h: what the files of this folder share. */
#ifndef OXBOW_CONTROL_SCHEDULE_SCHEDULE_IMPL_H
#define OXBOW_CONTROL_SCHEDULE_SCHEDULE_IMPL_H

#include "control/schedule/schedule.h"

struct schedules {
	struct node *node;
	struct backups *backups;
	struct scrubs *scrubs;
	zone_read_fn *zone_read;
	struct list active; /* scheduler.c: one for each schedule */
	struct duty following;
	struct owned_records run_records;
	uint32_t free_workers[SCHEDULE_ACTIONS];
	struct schedules_stats stats;
};

/* From the table of facts. Does not suspend. */
void schedule_run_load(struct node *n, const struct uuid *schedule_id, const struct uuid *volume_id,
		       struct schedule_run *out);
/* False: this node does not serve it, or no schedule applies to it. Does not suspend. */
bool scheduled_volume_here(struct node *n, const struct uuid *id, struct scheduled_volume *out);
/* Does what is due on the volume, if anything. Its outcome is in the record; without the metastore it stays due. Suspends.
 * A backup that is stuck is left to its job, and stays due, as soon as other volumes wait in `duty`. */
void schedule_volume_run(struct schedules *ss, const struct duty *duty, const struct schedule *s,
			 const struct uuid *volume_id, int64_t reached_s);

#endif
