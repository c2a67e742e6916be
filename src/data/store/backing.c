/* backing.c: see backing.h. */
#include "data/store/backing.h"

#include "data/store/store.h"
#include "rt/rt_space.h"

#define MARGIN_PARTS	 20u
#define MARGIN_MAX_BYTES GiB
#define JUST_NOW_NS	 (5 * NS_PER_S) /* for a primary to ask why its write was refused */

uint64_t backing_room_bytes(const struct pool *pool)
{
	struct rt_disk_space below;
	struct space_numbers n;
	if (!rt_disk_space(pool->disk, &below) ||
	    below.allocated_bytes >= pool->cluster_count * POOL_CLUSTER_BYTES)
		return UINT64_MAX;
	space_numbers(pool->space, &n);
	assert(n.free_clusters <= pool->cluster_count);
	/* Free clusters that the file holds already count, as after fallocate or without discards. Not so those that were asked for ahead: they would
	 * hide a full file system until somebody writes. */
	const uint64_t taken_bytes =
		(pool->cluster_count - n.free_clusters) * POOL_CLUSTER_BYTES + 2 * BACKING_AHEAD_BYTES;
	const uint64_t room_bytes =
		below.available_bytes + below.allocated_bytes - u64_min(below.allocated_bytes, taken_bytes);
	const uint64_t margin_bytes = u64_min(below.total_bytes / MARGIN_PARTS, MARGIN_MAX_BYTES);
	return u64_align_down(room_bytes - u64_min(room_bytes, margin_bytes), POOL_CLUSTER_BYTES);
}

bool backing_is_full(const struct pool *pool, const struct pool_stats *s)
{
	if (pool_space_is_full(s->total_bytes, s->free_bytes + s->unbacked_bytes, s->reserve_bytes))
		return false;
	const uint64_t refused_ns = u64_max(pool->margin_refused_ns, rt_disk_refused_ns(pool->disk));
	return (refused_ns && rt_now_ns(pool->rt) - refused_ns < JUST_NOW_NS) ||
	       pool_space_is_full(s->total_bytes - s->unbacked_bytes, s->free_bytes, s->reserve_bytes);
}
