/*
 * mirror_work.c: work in the background yields to clients: filling and comparing.
 *
 * It goes window by window. After one during which clients asked for anything it rests, so long that all such work together has at most its
 * share of the time (background_share). While nobody asks it goes on at once. A limit in bytes a second holds beside that, and may change at any time:
 * so whoever rests for it asks again whenever something happens.
 *
 * Time says little of what clients lose where a window takes long because the machine is busy: then it would rest for ever longer, and a copy
 * never be whole. So no work rests longer than leaves it background_least_bytes_per_s, if the disks can do that: one window at a time is under way then.
 */
#include "data/mirror/mirror_impl.h"

void mirror_work_begin(struct mirror *m, struct work *w)
{
	w->calls = m->calls;
	w->begin_ns = rt_now_exact_ns(m->rt);
}

void mirror_rest(struct mirror *m, uint64_t until_ns)
{
	while (!mirror_over(m) && rt_now_ns(m->rt) < until_ns)
		mirror_pause(m, until_ns);
}

bool mirror_work_met_clients(const struct mirror *m, const struct work *w)
{
	return m->calls != w->calls || m->requests > 0;
}

/* Rests of several such works add up: each rests for what others took, too. */
void mirror_work_end(struct mirror *m, const struct work *w)
{
	uint64_t now_ns = rt_now_exact_ns(m->rt), share = m->options.background_share;
	uint64_t latest_ns = w->begin_ns + WINDOW_BYTES * NS_PER_S / m->options.background_least_bytes_per_s;
	if (!mirror_work_met_clients(m, w) || share >= 100 || MUTANT(284))
		return;
	uint64_t fair_ns = u64_max(m->rest_until_ns, now_ns) + (now_ns - w->begin_ns) * (100 - share) / share;
	m->rest_until_ns = u64_min(fair_ns, latest_ns);
	mirror_rest(m, m->rest_until_ns);
}

bool mirror_work_waits(struct mirror *m, const struct work *w, uint64_t len_bytes, uint64_t bytes_per_s)
{
	uint64_t until_ns = bytes_per_s ? w->begin_ns + len_bytes * NS_PER_S / bytes_per_s : 0;
	if (mirror_over(m) || rt_now_ns(m->rt) >= until_ns)
		return false;
	mirror_pause(m, until_ns);
	return true;
}
