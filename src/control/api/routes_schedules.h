/* routes_schedules.h: /v1/schedules (control/schedule). */
#ifndef OXBOW_CONTROL_API_ROUTES_SCHEDULES_H
#define OXBOW_CONTROL_API_ROUTES_SCHEDULES_H

#include "control/api/route.h"
#include "control/schedule/schedule.h"

int schedules_list(struct call *c);
int schedules_create(struct call *c);
int schedule_show(struct call *c);
int schedule_replace(struct call *c);
int schedule_patch(struct call *c);
int schedule_delete_call(struct call *c);
int schedule_run_post(struct call *c);

/* The schedules that are failing on some volume, for the cluster's health. Suspends. */
struct js *show_failing_schedules(struct api *api);
/* The schedule that made the snapshot; NULL: none did, or it was renamed. */
const char *snapshot_schedule_name(const struct snapshot_info *snapshot, char out[POOL_NAME_MAX + 1]);

/* Warns of each schedule that lists an earlier volume of this name, and does not cover this one. `pool` is "" if it is replicated. */
void scheduled_name_warn(struct call *c, const struct uuid *id, const char *pool, const char *name);
/* The same for the volume that is the call's result. */
void scheduled_result_warn(struct call *c);

/* As an inventory_coverage_fn. */
struct js *schedules_coverage(struct node *n, const char *target);

/* Each schedule, sorted by name. `fn` may suspend. */
void schedules_walk(struct api *api, void (*fn)(void *ctx, const struct schedule *s), void *ctx);

#endif
