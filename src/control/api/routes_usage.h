/* routes_usage.h: what holds the space, and what deleting snapshots would free. Any node with an in-sync replica can count that. */
#ifndef OXBOW_CONTROL_API_ROUTES_USAGE_H
#define OXBOW_CONTROL_API_ROUTES_USAGE_H

#include "control/api/route.h"

int snapshot_space_list(struct call *c);
int snapshot_range_get(struct call *c);
int pool_usage_show(struct call *c);
/* Counts to the end. Leaves *bytes alone if no running node can count. Suspends. */
OX_CHECKED int snapshot_frees_count(struct call *c, const struct snapshot_info *s, uint64_t *bytes);

#endif
