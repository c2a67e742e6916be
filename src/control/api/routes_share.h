/* routes_share.h: /v1/volumes/{volume}/share: the nodes that mount a volume's file system over NFS (control/record/share.h), for their CSI drivers. */
#ifndef OXBOW_CONTROL_API_ROUTES_SHARE_H
#define OXBOW_CONTROL_API_ROUTES_SHARE_H

#include "control/api/route.h"

/* The names of those that are not revoked. */
struct js *show_share_names(const struct node *n, const struct uuid *volume_id);

int volume_share_get(struct call *c);
int volume_share_put(struct call *c);
int volume_share_delete(struct call *c);

#endif
