/* backing.c: see backing.h. */
#include "data/store/backing.h"

#include "data/store/discard.h"
#include "data/store/store.h"
#include "rt/rt_space.h"

#define MARGIN_PARTS	 20u
#define MARGIN_MAX_BYTES GiB
#define HEADROOM_PARTS	 5u /* the kubelet evicts pods below 15 % of free space */
#define NEGLIGIBLE_PARTS 1000u
#define SPARE_PARTS	 4u
#define JUST_NOW_NS	 (5 * NS_PER_S) /* for a primary to ask why its write was refused */

static uint64_t excess(uint64_t bytes, uint64_t limit_bytes)
{
	return bytes - u64_min(bytes, limit_bytes);
}

struct backing_space backing_space(const struct pool *pool)
{
	struct backing_space out = {.supply_bytes = UINT64_MAX,
				    .room_bytes = UINT64_MAX,
				    .spare_bytes = UINT64_MAX,
				    .surplus_bytes = UINT64_MAX};
	struct rt_disk_space below;
	struct space_numbers n;
	if (!rt_disk_space(pool->disk, &below))
		return out;
	space_numbers(pool->space, &n);
	assert(n.free_clusters <= pool->cluster_count);
	const uint64_t unused_bytes =
		excess(below.allocated_bytes, (pool->cluster_count - n.free_clusters) * POOL_CLUSTER_BYTES);
	const uint64_t freed_bytes = u64_min(unused_bytes, discard_backlog_bytes(pool->discard));
	out.allocated_bytes = below.allocated_bytes;
	out.negligible_bytes = below.total_bytes / NEGLIGIBLE_PARTS;
	if (discard_is_working(pool->discard))
		out.lacking_bytes =
			excess(below.total_bytes / HEADROOM_PARTS, below.available_bytes + freed_bytes);
	if (below.allocated_bytes >= pool->cluster_count * POOL_CLUSTER_BYTES)
		return out;
	if (discard_is_working(pool->discard))
		out.surplus_bytes =
			excess(below.available_bytes + freed_bytes, below.total_bytes / HEADROOM_PARTS);
	/* Other free clusters that the file holds count too, as after fallocate, after a crash or without discards. Not so those that were asked for
	 * ahead: they would hide a full file system until somebody writes. */
	const uint64_t held_bytes =
		u64_max(freed_bytes,
			discard_has_swept(pool->discard) ? 0 : excess(unused_bytes, 2 * BACKING_AHEAD_BYTES));
	const uint64_t margin_bytes = u64_min(below.total_bytes / MARGIN_PARTS, MARGIN_MAX_BYTES);
	out.supply_bytes = u64_align_down(excess(below.available_bytes, margin_bytes), POOL_CLUSTER_BYTES);
	out.room_bytes =
		u64_align_down(excess(below.available_bytes + held_bytes, margin_bytes), POOL_CLUSTER_BYTES);
	out.spare_bytes = u64_align_down(excess(below.available_bytes, below.total_bytes / SPARE_PARTS),
					 POOL_CLUSTER_BYTES);
	return out;
}

bool backing_is_full(const struct pool *pool, const struct pool_stats *s)
{
	if (pool_space_is_full(s->total_bytes, s->free_bytes + s->unbacked_bytes, s->reserve_bytes))
		return false;
	const uint64_t refused_ns = u64_max(pool->margin_refused_ns, rt_disk_refused_ns(pool->disk));
	return (refused_ns && rt_now_ns(pool->rt) - refused_ns < JUST_NOW_NS) ||
	       pool_space_is_full(s->total_bytes - s->unbacked_bytes, s->free_bytes, s->reserve_bytes);
}
