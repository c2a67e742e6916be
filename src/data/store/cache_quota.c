/* cache_quota.c: see cache_quota.h. */
#include "data/store/cache_quota.h"

#include "base/budget.h"
#include "data/store/page_format.h"

#define RECLAIM_PAGES	UINT64_C(256)	 /* given up at once */
#define TIGHT_PAGES	UINT64_C(128)	 /* that a cache may hold however tight memory is */
#define PAGE_COST_BYTES (2 * PAGE_BYTES) /* the allocator leaves a gap before each aligned page */
#define OWN_PARTS	64		 /* of the budget: the most that a cache has without borrowing */

static uint64_t pages_beyond(const struct cache_quota *q, uint64_t pages)
{
	uint64_t count = q->page_count;
	return count - u64_min(count, pages);
}

/* Tells the other reactors what this one has borrowed. */
static void group_publish(struct cache_group *group)
{
	const struct cache_quota *q;
	uint64_t sum = 0, most = 0;
	assert(rt_may_change(group->rt));
	list_for_each (q, &group->caches, group_link) {
		sum += pages_beyond(q, q->limit_pages);
		most = u64_max(most, pages_beyond(q, q->limit_pages));
	}
	atomic_store_explicit(&group->borrowed_pages, sum, memory_order_relaxed);
	atomic_store_explicit(&group->most_pages, most, memory_order_release);
}

void cache_quota_join(struct cache_quota *q, struct rt *rt, struct cache_reserve *reserve)
{
	assert(!q->reserve);
	if (!reserve)
		return;
	if (reserve->limit_bytes)
		q->limit_pages = budget_fit(q->limit_pages * PAGE_BYTES, OWN_PARTS) / PAGE_BYTES;
	q->reserve = reserve;
	q->group = &reserve->groups[rt_index(rt)];
	q->group->rt = rt;
	list_add_tail(&q->group->caches, &q->group_link);
	group_publish(q->group);
}

void cache_quota_leave(struct cache_quota *q)
{
	budget_return(BUDGET_CACHES, q->page_count * PAGE_COST_BYTES);
	q->page_count = 0;
	if (!q->reserve)
		return;
	list_del(&q->group_link);
	group_publish(q->group);
	q->reserve = NULL;
	q->group = NULL;
}

static uint64_t spare_pages(const struct cache_quota *q, bool is_tight)
{
	return list_empty(q->idle) ? 0 : pages_beyond(q, is_tight ? TIGHT_PAGES : q->limit_pages);
}

/* The cache with the most pages to spare, if that is more than `most` has, which may be NULL. */
static struct cache_quota *group_richest(struct cache_group *group, struct cache_quota *most, bool is_tight)
{
	struct cache_quota *q;
	list_for_each (q, &group->caches, group_link)
		if (spare_pages(q, is_tight) > (most ? spare_pages(most, is_tight) : 0))
			most = q;
	return most;
}

static void pages_evict(struct cache_quota *q, uint64_t count)
{
	uint64_t keep_pages = pages_beyond(q, count);
	while (q->page_count > keep_pages && !list_empty(q->idle))
		q->evict(q);
}

static void group_reclaim_ask(struct cache_group *group);

/* On the group's reactor: one batch, and then more for as long as memory is tight. */
static void group_reclaim(void *arg)
{
	struct cache_group *group = arg;
	bool is_tight = budget_is_tight();
	struct cache_quota *most = group_richest(group, NULL, is_tight);
	if (most)
		pages_evict(most, u64_min(spare_pages(most, is_tight), RECLAIM_PAGES));
	group->is_reclaiming = false;
	if (most && budget_is_tight())
		group_reclaim_ask(group);
}

static void group_reclaim_ask(struct cache_group *group)
{
	if (group->rt && !atomic_exchange(&group->is_reclaiming, true))
		rt_post(group->rt, group_reclaim, group);
}

void cache_reserve_shrink(struct cache_reserve *reserve)
{
	for (size_t i = 0; i < ARRAY_COUNT(reserve->groups); i++)
		group_reclaim_ask(&reserve->groups[i]);
}

/* Which cache has to give up a page before `q` gets another. NULL: none. */
static struct cache_quota *quota_to_shrink(struct cache_quota *q)
{
	if (q->page_count < q->limit_pages)
		return NULL;
	if (!q->reserve)
		return q;
	assert(q->group); /* it comes and goes with the reserve */
	struct cache_group *groups = q->reserve->groups, *richest = q->group;
	uint64_t borrowed = 0;
	for (struct cache_group *g = groups; g < groups + rt_reactor_count(q->group->rt); g++) {
		borrowed += g->borrowed_pages;
		richest = g->most_pages > richest->most_pages ? g : richest;
	}
	if (borrowed < q->reserve->limit_bytes / PAGE_BYTES)
		return NULL;
	/* The margin keeps two busy caches from passing a batch to and fro. */
	if (richest != q->group && richest->most_pages > pages_beyond(q, q->limit_pages) + 2 * RECLAIM_PAGES)
		group_reclaim_ask(richest);
	return group_richest(q->group, q, false);
}

void cache_quota_take(struct cache_quota *q)
{
	struct cache_quota *most;
	if (budget_is_tight()) {
		most = q->group ? group_richest(q->group, q, true) : q;
		pages_evict(most, u64_min(spare_pages(most, true), 2)); /* one more than it takes */
	}
	while ((most = quota_to_shrink(q)) && !list_empty(most->idle))
		most->evict(most);
	budget_take(BUDGET_CACHES, PAGE_COST_BYTES);
	if (++q->page_count > q->limit_pages && q->group)
		group_publish(q->group);
}

void cache_quota_return(struct cache_quota *q)
{
	assert(q->page_count > 0);
	budget_return(BUDGET_CACHES, PAGE_COST_BYTES);
	if (q->page_count-- > q->limit_pages && q->group)
		group_publish(q->group);
}

uint64_t cache_quota_dirty_max(const struct cache_quota *q, uint64_t usual_pages)
{
	if (budget_is_short())
		return u64_min(usual_pages, TIGHT_PAGES);
	return q->reserve ? u64_min(usual_pages, u64_max(q->limit_pages, TIGHT_PAGES)) : usual_pages;
}
