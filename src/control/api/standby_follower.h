/*
 * standby_follower.h: the leader gives each volume of a target a standby, and follows the other cluster's names, labels, schedules and settings.
 *
 *     standby/TARGET    {"target_created_wall_ns"       a target that is added again is not followed
 *                        "request"                      an id for each PUT, after which all is read again
 *                        "options", "owner", "node"     of that PUT. Local volumes go to its node
 *                        "takes_settings"               it was an admin's
 *                        "notes": [{"kind", "message", "hint"}]      "no_standby", "source_deleted" or "info"
 *                        "missing": [the same, and "name"]           volumes that lacked a standby at the last look
 *                        "schedules": {ID: true}        that this cluster has had, so that a deleted one stays deleted
 *                        "done_set", "set_notes"        the schedules and settings that it has brought last
 *                        "last_set", "site"             the set whose changes it has followed last, and whose inventory named it}
 *
 * It carries out the plan of restore_plan.h with ordinary requests, so a crash or a second leader does no harm. It never deletes, promotes or
 * demotes a volume (F3), and never undoes a person's change. A look lists the target's inventories, volumes and names, and reads only the volumes
 * whose entries have changed, or that still lack a standby. What it has seen is in memory, so a new leader reads each volume once.
 *
 * What it has read of a standby's source is "source_now" in the spec of the standby's job, unless that is only the name in "backup":
 *
 *     {"name", "as_of"      in its latest backup, and that one's time
 *      "is_from_inventory"  the name is from there instead (backup_inventory.h)
 *      "fate"               "deleted", "replaced" or ""
 *      "right"}             to that name: "lost" to a later volume, "shared" with another, or ""
 *
 *   which reactor     the node's; what suspends needs a big stack, as follower_look does
 */
#ifndef OXBOW_CONTROL_API_STANDBY_FOLLOWER_H
#define OXBOW_CONTROL_API_STANDBY_FOLLOWER_H

#include "control/api/route.h"
#include "control/record/document.h"

struct follower *follower_start(struct api *api);
void follower_free(struct follower *f); /* after the node has stopped. NULL is harmless */
/* NULL: that target is not followed. */
const struct document *follower_record(const struct node *n, const char *target);
/* Calls `change`, which changes that schedule. What a person sets at a passive site then stays against the other site's. Suspends. */
OX_CHECKED int follower_schedule_change(struct call *c, const char *ref, int (*change)(struct call *c));
/* Before a promotion, on any node: reads all volumes now, and gives the standbys their sources' names. A followed target's missing standbys are
 * made. Returns the reply to POST /v1/targets/{target}/standby/refresh. `is_offline`: it does not ask the target.
 * *missing, unless that is NULL, is as in the record, for js_free. Without the target it is what the last look has found. */
struct js *follower_look(struct follower *f, const char *target, bool is_offline, struct js **missing);
/* Only the schedules and settings, which follow no more once a volume is in use here. */
void follower_schedules_look(struct follower *f, const char *target);

#endif
