/*
 * placement.h: in which pool a volume's next copy is best: a pure function of what is known of all pools.
 *
 *     a pool cannot be taken if                                   counted as
 *     it is not open, or its node does not live                   away
 *     it is evacuated or damaged, or its node takes nothing new   closed
 *     it has not all the tags that are wanted                     untagged
 *     the volume has a copy in it, or one that stays too near      near
 *     its node, unless it is the primary, has all its replicas    limited
 *     what was promised there would be more than may be           full
 *     the volume's data does not fit into its free space          full
 *
 *     of the others the first by this order is taken
 *     a zone where the volume has no copy, then a node where it has none, then a node that is not outdated,
 *     then a pool that has a clone's origin, then a pool that had no copy of it which was given up lately, then
 *     one that could hold all of the volume, then the most room, then the smallest id
 *
 * Room is what may still be promised: pools are thin, so volumes together may be larger than a pool by `overcommit_percent`; but one that is nearly full
 * takes nothing, whatever was promised. A clone may follow its origin beyond that limit, as it was created beyond it.
 */
#ifndef OXBOW_CONTROL_MANAGER_PLACEMENT_H
#define OXBOW_CONTROL_MANAGER_PLACEMENT_H

#include "base/uuid.h"
#include "control/record/wish.h"

#define PLACEMENT_FULL_PARTS 16 /* a pool with less than this part of it free takes no copy more */

/* Why a pool is closed to new replicas. */
enum placement_closure {
	CLOSED_CORDONED,
	CLOSED_DRAINING,
	CLOSED_EVACUATING,
	CLOSED_DAMAGED,
	CLOSED_FAILING,
	CLOSED_STALLED,
	CLOSED_KINDS
};

struct placement_pool {
	struct uuid id, node_id;
	const char *zone; /* of its node; "" is one of its own */
	const char *tags;
	bool is_away, is_closed;
	bool is_outdated; /* its node will be replaced, so a replica there would have to move again */
	bool is_limited;  /* its node takes no more replicas of other primaries (node_bounds.h) */
	enum placement_closure closure; /* if is_closed */
	uint64_t unbacked_bytes; /* of its file, beyond size_bytes: they may be promised, but hold no data */
	uint64_t size_bytes, free_bytes,
		promised_bytes;	 /* promised: the sizes of all volumes with a copy there */
	uint64_t usable_bytes;	 /* the largest volume that could be filled there */
	uint64_t incoming_bytes; /* the data of the replicas that are being rebuilt there */
};

/* What the next copy is for. */
struct placement_need {
	const struct volume_wish *wish;
	uint64_t size_bytes;
	struct uuid primary_id;
	const struct uuid *only_node_id;      /* NULL: on any */
	const struct placement_pool **copies; /* that stay: the next one is to be apart from them */
	const struct uuid *held,
		*shunned; /* pools that have one, whether it stays or not; and those that are taken last */
	uint32_t copy_count, held_count, shunned_count;
	uint32_t overcommit_percent;
	uint64_t used_bytes;
	bool is_optional; /* the volume can do without this replica, so it must leave ample space */
	const struct uuid
		*origin_pools; /* of a clone: there it shares origin_bytes, elsewhere it needs them too */
	uint32_t origin_pool_count;
	uint64_t origin_bytes;
};

struct placement_tally {
	uint32_t pools, away, closed, untagged, near, limited, full;
	uint32_t overcommitted;		   /* of the full ones: they have space, but may promise no more */
	uint32_t closed_for[CLOSED_KINDS]; /* they add up to `closed` */
};

/* NULL: there is none; the tally says why. It may be NULL. */
const struct placement_pool *placement_pick(const struct placement_pool *pools, size_t count,
					    const struct placement_need *need, struct placement_tally *tally);
/* Are two pools too near each other for two copies of one volume? */
bool placement_is_near(enum wish_spread spread, const struct placement_pool *a,
		       const struct placement_pool *b);
/* How many of the replicas that stay share its zone, and its node: the lower the better. */
unsigned placement_crowd(const struct placement_pool *p, const struct placement_need *need);

#endif
