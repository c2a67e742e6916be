/*
 * helpers.c: see helpers.h.
 *
 * While it is awake, each reactor reviews its load a few dozen times a second. It divides the time for which it wanted a processor among
 * those whose fibers it ran, and books each guest's part with that guest's reactor. So a reactor knows what it would need without help, and
 * does not give its helpers up because they have relieved it.
 */
#include "rt/helpers.h"

#include "rt/rt_internal.h"

#include <stdatomic.h>

#define REVIEW_NS (20 * NS_PER_MS)
/* One client that waits for each answer stays below this, and would only lose by the two changes of thread. */
#define BUSY_PERCENT 75u
#define IDLE_PERCENT 5u /* with more, it has a client, whom a guest's large send would delay */
#define OTHERS_MIN   2u /* data reactors. On two cores, the second has the client and the kernel */

#define SHOWN_NS   (3 * REVIEW_NS) /* what a reactor shows ends by itself, since it may fall asleep */
#define INDEX_MASK 63u
static_assert(RT_REACTORS_MAX <= INDEX_MASK + 1, "an index fits below a time");

/* H2. Those that it has come first, so that connections stay with theirs. One that it no longer takes is soon free for another reactor. */
static uint64_t helpers_take(struct rt *rt)
{
	const unsigned count = rt_reactor_count(rt);
	uint64_t idle = 0, busy_count = 1, busy_before = 0, taken = 0;
	for (unsigned i = 1; i < count; i++) {
		const struct rt *other = rt_reactor(rt, i);
		if (other == rt)
			continue;
		idle |= other->shown.occupied_until_ns <= rt->now_ns ? claim_bit(other) : 0;
		const bool is_busy = other->shown.busy_until_ns > rt->now_ns;
		busy_count += is_busy;
		busy_before += is_busy && i < rt->index;
	}
	const uint64_t idle_count = (uint64_t)__builtin_popcountll(idle);
	uint64_t share = idle_count / busy_count + (busy_before < idle_count % busy_count);
	for (unsigned pass = 0; pass < 2; pass++) {
		for (uint64_t left = idle & (pass ? ~rt->load.helpers : rt->load.helpers); left && share;
		     left &= left - 1) {
			struct rt *helper = rt_reactor(rt, (unsigned)__builtin_ctzll(left));
			uint64_t owner = helper->shown.owner;
			if (((owner & INDEX_MASK) == rt->index || owner <= rt->now_ns) &&
			    atomic_compare_exchange_strong(&helper->shown.owner, &owner,
							   ((rt->now_ns + SHOWN_NS) & ~(uint64_t)INDEX_MASK) |
								   rt->index)) {
				taken |= claim_bit(helper);
				share--;
			}
		}
	}
	return taken;
}

void helpers_review(struct rt *rt)
{
	struct rt_load *load = &rt->load;
	const unsigned count = rt_reactor_count(rt);
	const uint64_t now_ns = rt->now_ns, elapsed_ns = u64_max(now_ns - load->reviewed_ns, 1);
	if (!rt->ops->busy_ns || count - 1 - (rt->index > 0) < OTHERS_MIN) {
		load->review_ns = UINT64_MAX;
		return;
	}
	const uint64_t total_ns = u64_max(rt->ops->busy_ns(rt), load->busy_ns);
	const uint64_t busy_ns = u64_min(total_ns - load->busy_ns, elapsed_ns);
	const uint64_t runs = u64_max(rt->switches - load->switches, 1);
	uint64_t own_ns = busy_ns;
	for (unsigned i = 0; i < count; i++) {
		const uint64_t guest_ns = busy_ns * load->runs[i + 1] / runs;
		if (guest_ns)
			rt_reactor(rt, i)->shown.helped_ns += guest_ns;
		own_ns -= guest_ns;
	}
	memset(load->runs, 0, sizeof(load->runs));
	load->busy_ns = total_ns;
	load->switches = rt->switches;
	load->reviewed_ns = now_ns;
	load->review_ns = now_ns + REVIEW_NS;

	/* A helper reviews at other moments, so one review may have two of its bookings and the next none. The figure falls slowly for that. */
	const uint64_t percent =
		u64_min((own_ns + atomic_exchange(&rt->shown.helped_ns, 0)) * 100 / elapsed_ns, 100);
	const uint64_t eighths = u64_min(u64_max(elapsed_ns / REVIEW_NS, percent > load->percent ? 4 : 1), 8);
	load->percent = (load->percent * (8 - eighths) + percent * eighths) / 8;
	if (u64_min(percent, load->percent) > IDLE_PERCENT)
		rt->shown.occupied_until_ns = now_ns + SHOWN_NS;
	const bool is_busy = load->percent >= BUSY_PERCENT;
	if (is_busy)
		rt->shown.busy_until_ns = now_ns + SHOWN_NS;
	load->helpers = is_busy ? helpers_take(rt) : 0;
}

struct rt *rt_helper(uint64_t cost_bytes, uint8_t *chosen)
{
	struct rt *rt = rt_current();
	struct rt_load *load = &rt->load;
	if (likely(!load->helpers) || cost_bytes < load->cost_min_bytes)
		return nullptr;
	if (!(load->helpers >> *chosen & 1)) { /* in turn, and not from the same one as every other reactor */
		const uint64_t later = load->helpers & UINT64_MAX << ((load->last ?: rt->index) + 1);
		*chosen = load->last = (uint8_t)__builtin_ctzll(later ?: load->helpers);
	}
	return rt_reactor(rt, *chosen);
}

struct rt *rt_help_leave(struct rt *helper)
{
	struct fiber *f = fiber_current();
	assert(!f->guest && helper != f->rt);
	f->guest = (uint8_t)(f->rt->index + 1);
	struct rt *origin = fiber_move(helper);
	atomic_store_explicit(&helper->load.helps, helper->load.helps + 1, memory_order_relaxed);
	return origin;
}

void rt_help_return(struct rt *origin)
{
	fiber_current()->guest = 0;
	fiber_move(origin);
}

uint64_t rt_helps(const struct rt *rt)
{
	return rt->load.helps;
}

/* ---- disks ---- */

struct rt_disk *rt_disk_reader_take(struct rt_disk *disk, uint64_t len_bytes)
{
	struct rt *rt = disk->rt;
	struct rt_disk_queue *queue = &disk->queues[RT_IO_READ];
	/* The simulator's checkers read the disks of other nodes. */
	if (likely(!rt->load.helpers) || rt != rt_current() || disk->info.is_memory)
		return nullptr;
	disk->turn = (disk->turn + 1) % ARRAY_COUNT(disk->chosen);
	/* It pays only if this reactor has other reads to go on with. Handing a small read over costs as much as making it. */
	struct rt *helper = rt_helper(queue->pending ? len_bytes : 0, &disk->chosen[disk->turn]);
	if (!helper)
		return nullptr;
	struct rt_disk **reader = &disk->readers[helper->index];
	if (!*reader) {
		*reader = rt->ops->disk_reader_new(disk);
		(*reader)->rt = helper;
		(*reader)->info = disk->info;
	}
	if (queue->pending++ == 0) /* H3 */
		queue->since_ns = rt->now_ns;
	return *reader;
}

void rt_disk_reader_return(struct rt_disk *disk, bool has_succeeded)
{
	struct rt_disk_queue *queue = &disk->queues[RT_IO_READ];
	assert(disk->rt == rt_current() && queue->pending > 0);
	queue->pending--;
	queue->since_ns = disk->rt->now_ns;
	if (has_succeeded)
		queue->errors = 0;
}

void rt_disk_readers_free(struct rt_disk *disk)
{
	for (unsigned i = 0; i < ARRAY_COUNT(disk->readers); i++)
		free(disk->readers[i]);
}
