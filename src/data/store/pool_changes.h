/* pool_changes.h: lets whoever has walked a pool's volumes tell that another walk would find the same ones. */
#ifndef OXBOW_DATA_STORE_POOL_CHANGES_H
#define OXBOW_DATA_STORE_POOL_CHANGES_H

#include "base/base.h"

struct pool;

/* Grows, while the pool is open, whenever a volume or a replica is created, renamed or deleted. Does not suspend. */
uint64_t pool_volume_changes(const struct pool *pool);

#endif
