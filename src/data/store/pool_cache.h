/*
 * pool_cache.h: memory that the caches of metadata and of data checksums in a node's pools share, beyond the cache_bytes that each has for itself.
 *
 * A cache takes from it as it reads pages. Once it is used up, the cache that has taken most gives pages back, so an idle one cannot keep a busy one
 * from an equal share. A cache of another reactor does so in batches, by way of the control reactor.
 */
#ifndef OXBOW_DATA_STORE_POOL_CACHE_H
#define OXBOW_DATA_STORE_POOL_CACHE_H

#include "base/list.h"

#include <stdatomic.h>

struct pool;

struct cache_reserve {
	uint64_t limit_bytes;
	struct list caches;
	atomic_bool is_reclaiming;
};

static inline void cache_reserve_init(struct cache_reserve *reserve, uint64_t limit_bytes)
{
	reserve->limit_bytes = limit_bytes;
	list_init(&reserve->caches);
	atomic_init(&reserve->is_reclaiming, false);
}

/* Once for an open pool, which uses the reserve until it is closed. Does not suspend. */
void pool_cache_share(struct pool *pool, struct cache_reserve *reserve);

#endif
