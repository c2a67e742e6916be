/*
 * reactors.h: the reactors of one node: one for control, and several that carry data.
 *
 * A pool or a volume belongs to one data reactor, with its connections, timers and buffers. Everything else belongs to the control reactor.
 * All reactors run in parallel, and code touches only what its own reactor owns, constants and atomics. There are two ways across:
 *
 *     RT_VISIT(rt)    the fiber goes there for the rest of the block. For whatever suspends or takes long
 *     RT_CLAIM(rt)    the control reactor stops that one data reactor for the rest of the block. For a few loads and stores
 *
 * A field that only the control reactor writes, under a claim, may be read by both without one.
 * Tools and unit tests have a single reactor, where neither does anything.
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
	uint64_t paused_ns; /* it had work, and waited for a claim */
	uint64_t claims;
	uint64_t turns; /* of its loop */
};
/* From the control reactor. The simulator counts only claims. */
struct rt_reactor_stats rt_reactor_stats(struct rt *rt);

/* May the caller change what belongs to `rt`? */
bool rt_may_change(const struct rt *rt);

/* The calling fiber goes on on `to`. Returns where it was. Fibers that move between the same two reactors keep their order.
 * Suspends, unless it is there already. */
struct rt *fiber_move(struct rt *to);

/* Suspends at both ends, unless the fiber is there already. Visits keep their order, so an object that is freed during a visit is still there
 * for every fiber that set out earlier. */
#define RT_VISIT(rt_) RT_SCOPE(rt_visit_end, __COUNTER__) = rt_visit_begin(rt_)

/* Does not suspend. On a data reactor it asserts that `rt_` is that reactor. Claims nest. While the fiber is suspended or away, its claims are
 * lifted, so it may wait on the data reactor's queues; but it must then hold nothing that a client's request could need. */
#define RT_CLAIM(rt_) RT_SCOPE(rt_claim_end, __COUNTER__) = rt_claim_begin(rt_)

#define RT_SCOPE(end, number)	    RT_SCOPE_NAMED(end, number)
#define RT_SCOPE_NAMED(end, number) __attribute__((cleanup(end), unused)) struct rt *const scope_##number

/* For those macros. The first two return NULL if there will be nothing to undo. */
struct rt *rt_visit_begin(struct rt *rt);
struct rt *rt_claim_begin(struct rt *rt);
void rt_claim_release(struct rt *rt);

static inline void rt_visit_end(struct rt *const *origin)
{
	if (unlikely(*origin != NULL))
		fiber_move(*origin);
}

static inline void rt_claim_end(struct rt *const *claimed)
{
	if (unlikely(*claimed != NULL))
		rt_claim_release(*claimed);
}

/* From the control reactor, with no request in flight: the disk's requests complete on `to` from now on. */
void rt_disk_move(struct rt_disk *disk, struct rt *to);
struct rt *rt_disk_reactor(const struct rt_disk *disk);
/* From the control reactor, before rt_blk_start: the device's requests are taken and answered on `to`. */
void rt_blk_move(struct rt_blk *blk, struct rt *to);

#endif
