/*
 * cache_quota.h: how many pages a cache may hold: its own limit, and its share of the node's reserve (pool_cache.h).
 *
 * A pool has one for its metadata and one for its filters. All calls are made on the pool's reactor, and none suspends.
 */
#ifndef OXBOW_DATA_STORE_CACHE_QUOTA_H
#define OXBOW_DATA_STORE_CACHE_QUOTA_H

#include "data/store/pool_cache.h"

struct cache;
struct rt;

struct cache_quota {
	_Atomic uint64_t page_count;
	uint64_t limit_pages;
	struct list *idle; /* the pages that may be evicted */
	/* Takes one page off the front of `idle`. It may put that at the end once, instead of freeing it. */
	void (*evict)(struct cache_quota *q);
	struct cache_reserve *reserve; /* NULL: limit_pages is all it gets */
	struct cache_group *group;     /* its reactor's part of the reserve */
	struct list group_link;
};

/* A NULL reserve changes nothing. Leaving returns all pages. */
void cache_quota_join(struct cache_quota *q, struct rt *rt, struct cache_reserve *reserve);
void cache_quota_leave(struct cache_quota *q);
/* Counts one more page, after evicting from this cache or from one that has borrowed more. Without idle pages it goes over the limit. */
void cache_quota_take(struct cache_quota *q);
void cache_quota_return(struct cache_quota *q);
/* How many pages may be dirty, and so cannot be evicted: `usual_pages`, or fewer with little memory. */
uint64_t cache_quota_dirty_max(const struct cache_quota *q, uint64_t usual_pages);

#endif
