/* routes_restore.h: the routes that restore a backup, promote a standby, and revert a volume. */
#ifndef OXBOW_CONTROL_API_ROUTES_RESTORE_H
#define OXBOW_CONTROL_API_ROUTES_RESTORE_H

#include "control/api/route.h"
#include "control/restore/restore.h"

/* The new volume of a restore or an import, by the call's id, name, size, encryption and placement. */
struct restore_volume restore_volume_of(struct call *c);

/* The placement warnings for that volume, once it exists. */
void restored_volume_warn(struct call *c, const struct uuid *id);

int backup_restore_post(struct call *c);
int volume_restore_post(struct call *c);
struct promotion_request;
OX_CHECKED int promotion_request_read(struct call *c, struct promotion_request *out);
int volume_promote_post(struct call *c);
int recoveries_post(struct call *c); /* routes_recovery.c */
int volume_undo_revert_post(struct call *c);
int volume_promotion_get(struct call *c);
int volume_demote_post(struct call *c);

/* routes_volumes.c, for a route with the placement fields of POST /v1/volumes. */

/* Checks those fields. OXE_NOTREADY: the node that "node" names must create the volume. */
OX_CHECKED int volume_placement_check(struct call *c, const struct volume_spec *spec);
/* OXE_NOTREADY, which passes the request on, if another node has the volume with this id. */
OX_CHECKED int volume_repeat_route(struct call *c, const struct volume_spec *spec);
/* `master_key` as `inherited` of encryption_take. `policy` may be NULL: it stands for the fields that the call lacks, and may start degraded. */
OX_CHECKED int volume_create_somewhere(struct call *c, const struct volume_spec *asked,
				       const char *master_key, const struct volume_wish *policy,
				       bool *created, struct node_volume *v);

/* routes_restore_plan.c */
int restore_plan_get(struct call *c);
int restore_plan_post(struct call *c);
/* The body and the path, for free(), of the POST that begins a volume's step of a plan. `options` are those of a restore. A local volume goes to
 * that node, and `turn` spreads the others. Does not suspend. */
struct js *restore_step_request(struct node *n, const struct js *step, const struct js *options,
				const struct uuid *home_id, struct uuid *turn, char **path);

#endif
