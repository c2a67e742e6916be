/*
 * routes_freezes.h: carries a request to freeze file systems from any node to the hosts that have them mounted. The daemon freezes nothing itself.
 *
 *     caller -- PUT /v1/freezes/ID --> any node --> the node that holds the volume's lease <-- /v1/host/freezes -- its CSI driver
 *
 * The driver waits for requests, freezes, and reports. The reply to a report of "frozen" is its signal to thaw: it comes when every request for
 * that volume was deleted, or FREEZE_NS after the first. Everything is in memory, and a restart ends all freezes.
 */
#ifndef OXBOW_CONTROL_API_ROUTES_FREEZES_H
#define OXBOW_CONTROL_API_ROUTES_FREEZES_H

#include "control/api/route.h"

struct freezes *freezes_new(struct rt *rt);
void freezes_free(struct freezes *fs);

int freeze_put(struct call *c);
int freeze_delete(struct call *c);
int host_freezes_get(struct call *c);
int host_freeze_post(struct call *c);

#endif
