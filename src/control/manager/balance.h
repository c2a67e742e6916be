/*
 * balance.h: which replicas should move for the sake of space. Pure functions of the picture; manager_balance.c carries the moves out.
 *
 * Rebalancing (balance.c) takes from the fullest pool and gives to the emptiest, by the share of each that is used. A move must narrow the gap
 * between its two pools, and leave both within it. So it lowers the sum of used^2 / size over all pools, and the moves come to an end.
 *
 * Once no such move is left, it evens out provisioned size in the same way, before the data arrives. Such a move must give the first kind nothing
 * to undo: it narrows a gap in used space too, or copies no data, or leaves all pools within the threshold. So together they end as well.
 *
 *     rebalancing leaves alone                              because
 *     a volume that is not healthy and placed as asked      repairs come first
 *     manual placement, and a pool that a user chose        the user knows better
 *     the replica on a primary that is meant to have one    its client would slow down; it may move to another pool of that node
 *     a volume with clones                                  they keep its data in the pool
 *     a clone, unless the target has its origin             it would be copied in full
 *     a volume that it moved within the last hour           recorded usage is rough, and may have misled it. Its other replicas may
 *                                                           leave a pool that is beyond the overcommit limit
 *
 * Relief (balance_full.c) empties the full pools of volumes whose writes were refused. It plans for all those pools at once, because a volume
 * can have only one replica on a new node, and that node has only so much space.
 *
 * Either kind of move keeps the placement policy, and leaves an eighth of its target free.
 */
#ifndef OXBOW_CONTROL_MANAGER_BALANCE_H
#define OXBOW_CONTROL_MANAGER_BALANCE_H

#include "control/manager/picture.h"

#define BALANCE_WHOLE	       1000000u /* shares of a pool are counted in millionths */
#define BALANCE_POINT	       (BALANCE_WHOLE / 100)
#define BALANCE_COOL_DOWN_NS   (3600 * NS_PER_S)
#define BALANCE_FULL_MOVES_MAX 64u

/* It points into the picture and its facts. */
struct balance_move {
	const struct fact_volume *volume;
	struct placement_pool *from, *to;
};

/* Why nothing is rebalanced now. */
struct balance_obstacle {
	enum {
		OBSTACLE_NONE,
		OBSTACLE_NODE_DOWN,
		OBSTACLE_NODE_STOPS, /* or is in maintenance */
		OBSTACLE_POOL_OFFLINE,
		OBSTACLE_REBUILD, /* of a volume; also a move */
		OBSTACLE_REMOVAL  /* of a volume's replica, whose space is not free yet */
	} kind;
	struct uuid id;
};
struct balance_obstacle balance_obstacle(const struct picture *p);

/* Between the fullest and the emptiest of the pools that take replicas. */
uint32_t balance_spread(const struct picture *p);

/* The same for provisioned size, which can be more than a whole pool. */
uint32_t balance_provisioned_spread(const struct picture *p);
/* False: balance_plan would find nothing. Takes a time that grows only with the number of pools. */
bool balance_may_be_due(const struct picture *p, uint32_t threshold);

/* The next moves, in order, between pools that differ by more than `threshold`. Each volume moves at most once. The picture's pools are left as they
 * would be afterwards. */
size_t balance_plan(struct picture *p, uint32_t threshold, uint64_t wall_ns, struct balance_move *moves,
		    size_t max);

/* Moves that together free space in every full pool that can be helped. A volume may have several.
 * *is_under_way: some full pool was left out, because a replica is already leaving it. */
size_t balance_plan_full(struct picture *p, struct balance_move moves[BALANCE_FULL_MOVES_MAX],
			 bool *is_under_way);
/* May such a move start now? Until its rebuild ends, a replica holds twice what clients overwrite. So moves to a pool that has no space for
 * that take turns. */
bool balance_may_start(const struct picture *p, const struct fact_volume *v, const struct placement_pool *to);

/* ---- shared by the two planners ---- */

/* A volume that the manager has nothing else to do for, and that has no clones. */
struct mover {
	const struct fact_volume *volume;
	struct placement_pool *pools[VIEW_REPLICAS_MAX]; /* as volume->placed; NULL: it is gone */
	bool is_healthy;				 /* exactly those are in sync and online */
};

/* In the order of their ids, so that every node finds the same plan. `must_hold_data`: only those known to hold some. To be free()d. */
struct mover *movers_find(const struct picture *p, bool must_hold_data, size_t *count);
/* Which of its replicas is in that pool. False: none. */
bool mover_index(const struct mover *m, const struct placement_pool *pool, uint32_t *index);
/* `is_urgent`: writes are refused, so it may cost a clone's sharing, and what the policy merely prefers. */
bool mover_may_go(const struct picture *p, const struct mover *m, uint32_t index,
		  const struct placement_pool *to, bool is_urgent);
/* What a replica of it would take in that pool. */
uint64_t mover_bytes(const struct picture *p, const struct mover *m, const struct placement_pool *to);

#endif
