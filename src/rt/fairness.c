/* fairness.c: see fairness.h. */
#include "rt/fairness.h"

#include "rt/rt_platform.h"

#define LIGHT_DEPTH 2u
#define LIGHT_BYTES                                                                                          \
	(FAIRNESS_PIECE_BYTES / LIGHT_DEPTH) /* so the least window never holds up a light volume */
#define LIGHT_COUNT   16u
#define SLACK_NS      (20 * NS_PER_US)
#define SIGNAL_NS     (4 * NS_PER_MS) /* for how long a signal stands */
#define GIVE_UP_NS    NS_PER_S
#define GIVE_UP_COUNT 32u
#define PERIOD_NS     (10 * NS_PER_MS)
#define PERIOD_COUNT  8u
#define IDLE_NS	      NS_PER_MS /* a longer pause of the client does not count against its speed */
#define RELEASE_NS    (500 * NS_PER_MS)
#define PROBE_NS      (10 * NS_PER_S)
#define STUCK_NS      (100 * NS_PER_MS)

/* ---- the signal ---- */

static _Atomic uint64_t *signal_until_ns(enum fairness_hops hops)
{
	return &rt_current()->control->pacer.congested_until_ns[hops];
}

bool fairness_is_signalled(enum fairness_hops hops)
{
	return *signal_until_ns(hops) > rt_now_ns(rt_current());
}

void fairness_signal(enum fairness_hops hops)
{
	const uint64_t now_ns = rt_now_ns(rt_current());
	for (; hops <= FAIRNESS_BY_REPLY; hops++)
		if (*signal_until_ns(hops) <
		    now_ns + SIGNAL_NS / 2) /* seldom, because every reactor reads that line */
			*signal_until_ns(hops) = now_ns + SIGNAL_NS;
}

/* ---- a light volume ---- */

void fairness_request_end(struct fairness *f, bool is_read, uint64_t len_bytes, uint32_t depth,
			  uint64_t took_ns)
{
	const uint64_t now_ns = rt_now_ns(rt_current());
	if (f->signalled_ns && now_ns < f->signalled_ns + SIGNAL_NS + took_ns)
		f->carried_ns = now_ns;
	f->light_count = depth > LIGHT_DEPTH || len_bytes > LIGHT_BYTES
				 ? 0
				 : f->light_count + (f->light_count < LIGHT_COUNT);
	if (f->light_count < LIGHT_COUNT)
		return;

	struct fairness_latency *l = &f->latencies[!is_read];
	/* One stall is no queue, so it counts only for so much. */
	l->mean_ns = l->mean_ns ? (15 * l->mean_ns + u64_min(took_ns, 8 * l->mean_ns)) / 16 : took_ns;
	if (l->mean_ns < l->usual_ns)
		l->usual_ns -= (l->usual_ns - l->mean_ns) / 256;
	if (l->mean_ns <= 2 * l->usual_ns + SLACK_NS) {
		l->slow_since_ns = l->slow_count = 0;
		return;
	}
	l->slow_since_ns = u64_or(l->slow_since_ns, now_ns);
	if (++l->slow_count >= GIVE_UP_COUNT && now_ns >= l->slow_since_ns + GIVE_UP_NS) {
		l->usual_ns = l->mean_ns * 3 / 4;
		return;
	}
	f->signalled_ns = f->carried_ns = now_ns;
	fairness_signal(FAIRNESS_OWN);
}

/* ---- a busy volume ---- */

void fairness_init(struct fairness *f)
{
	*f = (struct fairness){0};
	waitq_init(&f->turn);
}

static bool has_room(const struct fairness *f)
{
	return !f->window_bytes || f->in_flight_bytes < f->window_bytes;
}

static void period_end(struct fairness *f, uint64_t now_ns)
{
	const struct fairness_period p = f->period;
	const uint64_t bytes_per_s =
		p.done_bytes * (NS_PER_S / NS_PER_US) / u64_max(p.busy_ns / NS_PER_US, 1);
	f->period = (struct fairness_period){.begin_ns = now_ns};
	if (!p.has_waited || f->after_probe_bytes) {
		f->full_bytes_per_s = (u64_or(f->full_bytes_per_s, bytes_per_s) + bytes_per_s) / 2;
		f->probed_ns = now_ns;
	}
	/* Its own signal may still be on its way back. */
	const bool is_congested = *signal_until_ns(FAIRNESS_BY_REPLY) > p.begin_ns + SIGNAL_NS &&
				  (!f->carried_ns || p.begin_ns > f->carried_ns + 4 * SIGNAL_NS);
	f->congested_ns = is_congested ? now_ns : f->congested_ns;

	const uint64_t percent = 100 * bytes_per_s / u64_max(f->full_bytes_per_s, 1);
	if (f->after_probe_bytes) {
		f->window_bytes = f->after_probe_bytes;
		f->after_probe_bytes = 0;
	} else if (!is_congested && now_ns > f->congested_ns + RELEASE_NS) {
		f->window_bytes = 0;
	} else if (f->window_bytes && now_ns / PROBE_NS != f->probed_ns / PROBE_NS) {
		/* All volumes of the node at once, so that each finds the speed that it would have among the others. */
		f->after_probe_bytes = f->window_bytes;
		f->window_bytes = 0;
	} else if (p.has_waited && percent < FAIRNESS_SHARE_PERCENT) {
		f->window_bytes += f->window_bytes / 8;
	} else if (is_congested) {
		const uint64_t used_bytes = u64_min(u64_or(f->window_bytes, UINT64_MAX), p.peak_bytes);
		f->window_bytes =
			u64_max(percent > 2 * FAIRNESS_SHARE_PERCENT ? used_bytes / 2 : used_bytes / 8 * 7,
				FAIRNESS_PIECE_BYTES);
	} else if (p.has_waited) {
		f->window_bytes += f->window_bytes / 32;
	}
}

uint64_t fairness_enter(struct fairness *f, uint64_t offset_bytes, uint64_t len_bytes)
{
	struct rt *rt = rt_current();
	if (unlikely(f->waiting || !has_room(f))) {
		f->waiting++;
		while (!waitq_wait_until(&f->turn, f->moved_ns + STUCK_NS)) {
			if (rt_now_ns(rt) < f->moved_ns + STUCK_NS)
				continue;
			/* Those in flight may hang for long, on a resync or for free space, and must not hold up the rest. */
			f->window_bytes =
				has_room(f) ? f->window_bytes : f->in_flight_bytes + FAIRNESS_PIECE_BYTES;
			break;
		}
		f->waiting--;
		f->period.has_waited = true;
	} else if (!f->in_flight_bytes) {
		f->period.busy_ns += u64_min(rt_now_ns(rt) - u64_min(f->moved_ns, rt_now_ns(rt)), IDLE_NS);
		f->moved_ns = rt_now_ns(rt);
	}
	if (unlikely(f->window_bytes)) {
		const uint64_t most_bytes = u64_max(f->window_bytes / 2, FAIRNESS_PIECE_BYTES);
		if (len_bytes > most_bytes)
			len_bytes = u64_align_down(offset_bytes + most_bytes, FAIRNESS_PIECE_BYTES) -
				    offset_bytes;
	}
	f->in_flight_bytes += u64_max(len_bytes, LIGHT_BYTES);
	f->period.peak_bytes = u64_max(f->period.peak_bytes, f->in_flight_bytes);
	if (unlikely(f->waiting) && has_room(f))
		waitq_wake_one(&f->turn);
	return len_bytes;
}

void fairness_leave(struct fairness *f, uint64_t piece_bytes)
{
	const uint64_t now_ns = rt_now_ns(rt_current()), cost_bytes = u64_max(piece_bytes, LIGHT_BYTES);
	assert(f->in_flight_bytes >= cost_bytes);
	f->in_flight_bytes -= cost_bytes;
	f->period.done_bytes += cost_bytes;
	f->period.busy_ns += now_ns - u64_min(f->moved_ns, now_ns);
	f->moved_ns = now_ns;
	if (++f->period.done_count >= PERIOD_COUNT && unlikely(now_ns >= f->period.begin_ns + PERIOD_NS))
		period_end(f, now_ns);
	if (unlikely(f->waiting) && has_room(f))
		waitq_wake_one(&f->turn);
}
