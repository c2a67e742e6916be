/* cache_quota.c: see cache_quota.h. */
#include "data/store/cache_quota.h"

#include "data/store/page_format.h"
#include "rt/reactors.h"

#define RECLAIM_PAGES UINT64_C(256) /* taken at once from a cache of another reactor */

void cache_quota_join(struct cache_quota *q, struct rt *rt, struct cache_reserve *reserve)
{
	assert(!q->reserve && (!reserve || rt_may_change(rt_control(rt))));
	q->rt = rt;
	q->reserve = reserve;
	if (reserve)
		list_add_tail(&reserve->caches, &q->reserve_link);
}

void cache_quota_leave(struct cache_quota *q)
{
	assert(!q->reserve || rt_may_change(rt_control(q->rt)));
	if (q->reserve)
		list_del(&q->reserve_link);
	q->reserve = NULL;
}

static uint64_t borrowed_pages(const struct cache_quota *q)
{
	uint64_t pages = q->page_count;
	return pages - u64_min(pages, q->limit_pages);
}

/* On the control reactor: the cache that has borrowed most makes room for the others. */
static void reserve_reclaim(void *arg)
{
	struct cache_reserve *reserve = arg;
	struct cache_quota *q, *most = NULL;
	list_for_each (q, &reserve->caches, reserve_link)
		if (!list_empty(q->idle) && (!most || borrowed_pages(q) > borrowed_pages(most)))
			most = q;
	uint64_t keep_pages = most ? borrowed_pages(most) - u64_min(borrowed_pages(most), RECLAIM_PAGES) : 0;
	while (most && borrowed_pages(most) > keep_pages && !list_empty(most->idle))
		most->evict(most);
	reserve->is_reclaiming = false;
}

/* Which cache has to give up a page before `q` gets another. NULL: none. */
static struct cache_quota *quota_to_shrink(struct cache_quota *q)
{
	struct cache_quota *other, *most = q;
	uint64_t borrowed = 0, most_elsewhere = 0;
	if (q->page_count < q->limit_pages)
		return NULL;
	if (!q->reserve)
		return q;
	list_for_each (other, &q->reserve->caches, reserve_link) {
		uint64_t pages = borrowed_pages(other);
		borrowed += pages;
		if (!rt_may_change(other->rt))
			most_elsewhere = u64_max(most_elsewhere, pages);
		else if (pages > borrowed_pages(most) && !list_empty(other->idle))
			most = other;
	}
	if (borrowed < q->reserve->limit_bytes / PAGE_BYTES)
		return NULL;
	/* The margin keeps two busy caches from passing a batch to and fro. */
	if (most_elsewhere > borrowed_pages(q) + 2 * RECLAIM_PAGES &&
	    !atomic_exchange(&q->reserve->is_reclaiming, true))
		rt_post(rt_control(q->rt), reserve_reclaim, q->reserve);
	return most;
}

void cache_quota_take(struct cache_quota *q)
{
	struct cache_quota *most;
	while ((most = quota_to_shrink(q)) && !list_empty(most->idle))
		most->evict(most);
	q->page_count++;
}
