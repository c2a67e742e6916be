/* routes_balance.h: rebalancing, and what is provisioned, in the API. */
#ifndef OXBOW_CONTROL_API_ROUTES_BALANCE_H
#define OXBOW_CONTROL_API_ROUTES_BALANCE_H

#include "control/api/route.h"

int rebalance_get(struct call *c);
int rebalance_post(struct call *c);
int rebalance_delete(struct call *c);
/* The "rebalance" member of a PATCH of the cluster's settings, if there is one. */
int rebalance_setting_patch(struct call *c);

/* These add fields to a pool or a node as it is shown; none while it is not in the metastore. */
void show_pool_provisioned(const struct api *api, const struct uuid *pool_id, struct js *shown);
void show_node_space(const struct api *api, const struct uuid *id, struct js *shown);

#endif
