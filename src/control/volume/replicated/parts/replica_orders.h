/*
 * replica_orders.h: has a volume's engine add or remove a replica, which it does in the background.
 *
 * What a removed replica leaves in its pool is on record to be freed (node_reap.c) before the engine lets go of it, and is taken off the record again
 * before a new replica is made there. The caller holds the volume. All of them suspend, and notice if the engine ends meanwhile.
 */
#ifndef OXBOW_CONTROL_VOLUME_REPLICATED_PARTS_REPLICA_ORDERS_H
#define OXBOW_CONTROL_VOLUME_REPLICATED_PARTS_REPLICA_ORDERS_H

#include "control/volume/replicated/parts/state.h"

OX_CHECKED int replica_order_add(const struct replicated *v, const struct uuid *pool_id,
				 struct node_why *why);
/* `members_min`: as for mirror_copy_forget. replica_order_finish must follow, with its result. */
OX_CHECKED int replica_order_remove(const struct replicated *v, const struct uuid *pool_id,
				    uint32_t members_min, struct node_why *why);
void replica_order_finish(const struct replicated *v, const struct uuid *pool_id, int err);

#endif
