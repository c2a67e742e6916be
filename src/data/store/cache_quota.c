/* cache_quota.c: see cache_quota.h. */
#include "data/store/cache_quota.h"

#include "data/store/page_format.h"

void cache_quota_join(struct cache_quota *q, struct cache_reserve *reserve)
{
	assert(!q->reserve);
	q->reserve = reserve;
	if (reserve)
		list_add_tail(&reserve->caches, &q->reserve_link);
}

void cache_quota_leave(struct cache_quota *q)
{
	if (q->reserve)
		list_del(&q->reserve_link);
	q->reserve = NULL;
}

static uint64_t borrowed_pages(const struct cache_quota *q)
{
	return q->page_count - u64_min(q->page_count, q->limit_pages);
}

/* Which cache has to give up a page before `q` gets another. NULL: none. */
static struct cache_quota *quota_to_shrink(struct cache_quota *q)
{
	struct cache_quota *other, *most = q;
	uint64_t borrowed = 0;
	if (q->page_count < q->limit_pages)
		return NULL;
	if (!q->reserve)
		return q;
	list_for_each (other, &q->reserve->caches, reserve_link) {
		borrowed += borrowed_pages(other);
		if (borrowed_pages(other) > borrowed_pages(most) && !list_empty(other->idle))
			most = other;
	}
	return borrowed < q->reserve->limit_bytes / PAGE_BYTES ? NULL : most;
}

void cache_quota_take(struct cache_quota *q)
{
	struct cache_quota *most;
	while ((most = quota_to_shrink(q)) && !list_empty(most->idle))
		most->evict(most);
	q->page_count++;
}
