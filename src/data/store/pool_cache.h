/*
 * pool_cache.h: memory that the caches of metadata in a node's pools share, beyond the cache_bytes that each has for itself.
 *
 * A cache takes from it as it reads pages. Once it is used up, the cache that has taken most gives pages back, so an idle one cannot keep a busy one
 * from an equal share. A cache of another reactor does so in batches, on a message that nobody waits for.
 * All pages count against the memory budget (base/budget.h).
 */
#ifndef OXBOW_DATA_STORE_POOL_CACHE_H
#define OXBOW_DATA_STORE_POOL_CACHE_H

#include "base/list.h"
#include "rt/reactors.h"

#include <stdatomic.h>

struct pool;

/* The caches of one reactor. Other reactors use only the atomic fields. */
struct cache_group {
	struct list caches;
	struct rt *_Atomic rt;			     /* NULL until it has had a cache */
	_Atomic uint64_t borrowed_pages, most_pages; /* by all of them; by any one */
	atomic_bool is_reclaiming;
};

struct cache_reserve {
	uint64_t limit_bytes; /* 0: the operator has chosen the size of each cache */
	struct cache_group groups[RT_REACTORS_MAX];
};

static inline void cache_reserve_init(struct cache_reserve *reserve, uint64_t limit_bytes)
{
	*reserve = (struct cache_reserve){.limit_bytes = limit_bytes};
	for (size_t i = 0; i < ARRAY_COUNT(reserve->groups); i++)
		list_init(&reserve->groups[i].caches);
}

/* From any reactor, when memory is tight: the caches give pages back until it is not, idle ones too. Does not wait for that. */
void cache_reserve_shrink(struct cache_reserve *reserve);

/* Once for an open pool, which uses the reserve until it is closed. Does not suspend. */
void pool_cache_share(struct pool *pool, struct cache_reserve *reserve);

#endif
