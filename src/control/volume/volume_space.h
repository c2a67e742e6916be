/* volume_space.h: the store's accounts of space (pool_usage.h), for the API. */
#ifndef OXBOW_CONTROL_VOLUME_VOLUME_SPACE_H
#define OXBOW_CONTROL_VOLUME_VOLUME_SPACE_H

#include "control/pool/pools.h"
#include "data/store/pool_usage.h"

/* The open pool of this node that has the volume, or an in-sync replica of it. NULL: there is none. */
struct node_pool *volume_pool_here(struct node *n, const struct uuid *volume_id);

/* The pool is open. The last three suspend, so the caller has entered it. */
struct uuid *node_pool_snapshot_ids(const struct node_pool *p, const struct uuid *volume_id, size_t *count);
OX_CHECKED int node_pool_snapshot_find(const struct node_pool *p, const struct uuid *volume_id,
				       const char *name, struct snapshot_info *out);
OX_CHECKED int node_pool_frees_step(struct node_pool *p, const struct uuid *id, struct snapshot_frees *out);
OX_CHECKED int node_pool_range_frees_step(struct node_pool *p, const struct uuid *ids, size_t count,
					  uint64_t *offset_bytes, uint64_t *bytes);
struct space_account *node_pool_accounts(const struct node_pool *p, size_t *count, struct pool_stats *stats);

#endif
