/*
 * restored_cluster.h: the cluster's settings as backups keep them (backup_schedules.h), and what a restore does with them.
 *
 *     {"settings": those fields of PATCH /v1/cluster/settings that somebody has chosen,
 *      "channels": [NAME], "targets": [NAME], "has_tokens", "has_sso"}      these hold secrets, so they are only named
 *
 *     background/settings-origin    {OPTION: "person" or "restore"}, by the options of 'oxbow cluster set'
 *
 * A restore never replaces what a person has chosen here. Without an origin, any value but the default counts as such.
 */
#ifndef OXBOW_CONTROL_API_RESTORED_CLUSTER_H
#define OXBOW_CONTROL_API_RESTORED_CLUSTER_H

#include "control/api/route.h"

/* `ctx` is the api. For js_free. Does not suspend. */
struct js *cluster_describe(void *ctx);
/* Replaces a plan's "cluster" with "settings", "has_settings" and "not_restored". Does not suspend. */
void cluster_plan(const struct api *api, struct js *plan);
/* After a call has changed the settings. Suspends. */
OX_CHECKED int settings_origin_note(struct call *c);

#endif
