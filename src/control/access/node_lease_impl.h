/* node_lease_impl.h: what node_lease.c, which decides, needs of node_lease_table.c, which stores and enforces. */
#ifndef OXBOW_CONTROL_NODE_NODE_LEASE_IMPL_H
#define OXBOW_CONTROL_NODE_NODE_LEASE_IMPL_H

#include "control/access/access.h"

/* It is a local volume, or this node is its primary. */
bool lease_is_served_here(const struct node *n, const struct uuid *volume_id);
/* For how long this node has served the volume without a holder disconnecting or asking for the lease. */
uint64_t lease_idle_ns(const struct node *n, const struct uuid *volume_id);
void lease_touch(struct node *n, const struct uuid *volume_id);
/* `next` must follow from node_lease() with no suspension in between. OXE_DIFFERS: decide again. Suspends. */
OX_CHECKED int lease_store(struct node *n, const struct uuid *volume_id, const struct lease *next,
			   struct node_why *why);

#endif
