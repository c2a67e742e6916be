/*
 * reactors.h: the reactors of one node: one for control, and several that carry data.
 *
 * A pool or a volume belongs to one data reactor, with its connections, timers and buffers. Data reactors run in parallel and share nothing
 * that they write. They are paused, between two turns, whenever the control reactor runs. So:
 *
 *     a fiber on            may read                        may change
 *     the control reactor   everything                      everything
 *     a data reactor        its own, and the control        its own; and control state that no other data reactor touches, such as
 *                           reactor's                       a wait queue for one volume
 *
 * To do anything else, a fiber moves to a reactor that may. Code on the control reactor needs to know none of this.
 * A node with a single reactor uses it for both, and no move suspends.
 */
#ifndef OXBOW_RT_REACTORS_H
#define OXBOW_RT_REACTORS_H

#include "rt/rt.h"

#define RT_DATA_REACTORS_MAX 32u
#define RT_REACTORS_MAX	     (RT_DATA_REACTORS_MAX + 1)
#define RT_CACHE_LINE_BYTES  64 /* aligns what different reactors write */

/* `rt` is any reactor of the node. Index 0 is the control reactor. */
unsigned rt_reactor_count(const struct rt *rt);
struct rt *rt_reactor(const struct rt *rt, unsigned index);
unsigned rt_index(const struct rt *rt);

static inline struct rt *rt_control(const struct rt *rt)
{
	return rt_reactor(rt, 0);
}

/* How many carry data: 1 if the control reactor is alone. */
static inline unsigned rt_data_count(const struct rt *rt)
{
	return (unsigned)u64_max(rt_reactor_count(rt) - 1, 1);
}

/* One data reactor's part of a budget of the node. */
uint64_t rt_share(const struct rt *rt, uint64_t total, uint64_t least);
/* The first of the data reactors with the least load. `loads` is by index. */
struct rt *rt_least_loaded(const struct rt *rt, const uint32_t loads[RT_REACTORS_MAX]);
struct rt *rt_first_data(const struct rt *rt);

struct rt_reactor_stats {
	uint64_t cpu_ns;    /* of its thread */
	uint64_t paused_ns; /* it had work, and waited for the control reactor */
	uint64_t turns;	    /* of its loop */
};
/* From the control reactor. All zero in the simulator. */
struct rt_reactor_stats rt_reactor_stats(struct rt *rt);

/* May the caller change what belongs to `rt`? */
bool rt_may_change(const struct rt *rt);

/* The calling fiber goes on on `to`. Returns where it was. Fibers that move between the same two reactors keep their order.
 * Suspends, unless it is there already. */
struct rt *fiber_move(struct rt *to);

/* From the control reactor, with no request in flight: the disk's requests complete on `to` from now on. */
void rt_disk_move(struct rt_disk *disk, struct rt *to);
struct rt *rt_disk_reactor(const struct rt_disk *disk);
/* From the control reactor, before rt_blk_start: the device's requests are taken and answered on `to`. */
void rt_blk_move(struct rt_blk *blk, struct rt *to);

#endif
