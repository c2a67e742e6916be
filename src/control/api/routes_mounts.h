/*
 * routes_mounts.h: the daemon's side of the upkeep of mounted file systems, which each node's CSI driver does (csi_server/upkeep.h).
 *
 *     caller -- /v1/volumes/V/trim --> any node --> the node that holds the volume's lease <-- /v1/host/mounts -- its CSI driver
 *
 * A request to trim is kept in memory, one for each volume that this node has leased. A broken file system is stored, for health and the operator:
 *
 *     broken-mount/VOLUME    {"generation", "pods"}    counts only while the lease of that generation lasts
 */
#ifndef OXBOW_CONTROL_API_ROUTES_MOUNTS_H
#define OXBOW_CONTROL_API_ROUTES_MOUNTS_H

#include "control/api/route.h"

struct trims *trims_new(struct rt *rt);
void trims_free(struct trims *ts);

/* The node on which the volume's file system is broken, or NULL. Valid until the caller suspends. */
const struct uuid *broken_mount_node(const struct node *n, const struct uuid *volume_id);
struct js *show_broken_mount(const struct node *n, const struct uuid *volume_id);

int volume_trim_post(struct call *c);
int volume_trim_get(struct call *c);
int host_mounts_get(struct call *c);
int host_mount_put(struct call *c);
int host_trim_post(struct call *c);

#endif
