/* reactors.c: see reactors.h. Fibers move in fiber.c, and the platform stops a claimed reactor. */
#include "rt/rt_internal.h"

void rt_core_join(struct rt *control, struct rt *data)
{
	assert(control->index == 0 && control->reactor_count < RT_REACTORS_MAX);
	data->control = control;
	data->index = control->reactor_count++;
	control->reactors[data->index] = data;
}

unsigned rt_reactor_count(const struct rt *rt)
{
	return rt->control->reactor_count;
}

struct rt *rt_reactor(const struct rt *rt, unsigned index)
{
	assert(index < rt->control->reactor_count);
	return rt->control->reactors[index];
}

unsigned rt_index(const struct rt *rt)
{
	return rt->index;
}

uint64_t rt_share(const struct rt *rt, uint64_t total, uint64_t least)
{
	return u64_max(total / rt_data_count(rt), u64_min(least, total));
}

struct rt *rt_first_data(const struct rt *rt)
{
	return rt_reactor(rt, rt_reactor_count(rt) > 1);
}

struct rt *rt_least_loaded(const struct rt *rt, const uint32_t loads[RT_REACTORS_MAX])
{
	unsigned best = rt_first_data(rt)->index;
	for (unsigned i = best + 1; i < rt_reactor_count(rt); i++)
		if (loads[i] < loads[best])
			best = i;
	return rt_reactor(rt, best);
}

struct rt_reactor_stats rt_reactor_stats(struct rt *rt)
{
	assert(rt_may_change(rt->control));
	struct rt_reactor_stats stats = rt->ops->stats ? rt->ops->stats(rt) : (struct rt_reactor_stats){0};
	stats.claims = rt->claim_count;
	return stats;
}

/* A simulator's events and other nodes stand outside the node, and never run beside it. */
static bool is_across(const struct rt *here, const struct rt *rt)
{
	return unlikely(here != rt) && here && here->control == rt->control;
}

bool rt_may_change(const struct rt *rt)
{
	const struct rt *here = rt_current();
	return !is_across(here, rt) || (here->claims & claim_bit(rt));
}

struct rt *rt_visit_begin(struct rt *rt)
{
	return is_across(rt_current(), rt) ? fiber_move(rt) : NULL;
}

void claims_set(struct rt *control, uint64_t claims)
{
	assert(control == control->control && !(claims & claim_bit(control)));
	for (uint64_t changed = control->claims ^ claims; changed; changed &= changed - 1) {
		struct rt *data = control->reactors[__builtin_ctzll(changed)];
		bool takes = claims & claim_bit(data);
		if (takes && data->ops->claim)
			data->ops->claim(data);
		data->claim_count += takes;
		/* Neither may find a time that the other has stored to lie in its future. */
		control->now_ns = data->now_ns = u64_max(control->now_ns, data->now_ns);
		if (!takes && data->ops->release)
			data->ops->release(data);
	}
	control->claims = claims;
}

struct rt *rt_claim_begin(struct rt *rt)
{
	if (likely(rt_may_change(rt)))
		return NULL;
	if (rt_current() != rt->control)
		rt_panic("a data reactor used what belongs to another reactor");
	claims_set(rt->control, rt->control->claims | claim_bit(rt));
	return rt;
}

void rt_claim_release(struct rt *rt)
{
	if (rt_current() == rt->control)
		claims_set(rt->control, rt->control->claims & ~claim_bit(rt));
	else
		fiber_current()->claims &= ~claim_bit(rt);
}

void rt_disk_move(struct rt_disk *disk, struct rt *to)
{
	assert(rt_current() == to->control && disk->rt->control == to->control);
	for (unsigned op = 0; op < ARRAY_COUNT(disk->queues); op++)
		assert(disk->queues[op].pending == 0);
	if (disk->rt != to && disk->rt->ops->disk_leave)
		disk->rt->ops->disk_leave(disk);
	disk->rt = to;
}

struct rt *rt_disk_reactor(const struct rt_disk *disk)
{
	return disk->rt;
}

void rt_blk_move(struct rt_blk *blk, struct rt *to)
{
	assert(rt_current() == to->control);
	blk->rt = to;
}
