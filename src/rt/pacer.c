/* pacer.c: see pacer.h. */
#include "rt/pacer.h"

#include "rt/rt_platform.h"

#include <stdatomic.h>

#define REST_REQUESTS	      3u
#define REST_DELAYED_REQUESTS 200u
#define INTERVAL_MAX_NS	      NS_PER_MS /* so that a nearly idle client cannot hold a rebuild at the floor */
#define SLACK_NS	      (20 * NS_PER_US) /* a client's own kernel takes longer than that */
#define CLIENT_GONE_NS	      (100 * NS_PER_MS)
#define POLL_NS		      (100 * NS_PER_MS)
#define HUNG_NS		      (2 * NS_PER_S)
#define RESUME_STEP_NS	      NS_PER_MS /* after a rest, work resumes one piece at a time */
#define CROWD		      8u
#define OUTRANKED_DIVISOR     4u
#define PIECE_MIN_BYTES	      (4 * KiB) /* a piece that moves no data still takes time */

static struct rt_pacer *pacer_here(void)
{
	return &rt_current()->control->pacer;
}

static void time_advance(_Atomic uint64_t *ns, uint64_t to_ns)
{
	uint64_t was_ns = *ns;
	while (was_ns < to_ns && !atomic_compare_exchange_weak(ns, &was_ns, to_ns))
		continue;
}

static uint64_t duration_ns(uint64_t bytes, uint64_t bytes_per_s)
{
	unsigned __int128 ns = (unsigned __int128)bytes * NS_PER_S / bytes_per_s;
	return ns > INT64_MAX ? INT64_MAX : (uint64_t)ns;
}

uint64_t pacer_arrival_ns(const struct rt *rt)
{
	return rt->now_ns - rt->lag_ns;
}

void pacer_request_end(struct pacer_client *c, uint64_t arrival_ns, uint64_t now_ns)
{
	struct rt_pacer *p = pacer_here();
	assert(arrival_ns <= now_ns);
	const uint64_t took_ns = now_ns - arrival_ns;
	c->interval_ns =
		(31 * c->interval_ns + u64_min(now_ns - c->ended_ns, u64_max(took_ns, INTERVAL_MAX_NS))) / 32;
	c->ended_ns = now_ns;
	if (unlikely(p->clients_until_ns <
		     now_ns + CLIENT_GONE_NS / 2)) /* seldom, because every reactor reads that line */
		p->clients_until_ns = now_ns + CLIENT_GONE_NS;

	if (likely(!p->pieces && p->piece_ended_ns <= arrival_ns)) {
		/* A step up is as large as 100 steps down, so this settles where one request in 100 is slower. */
		c->p99_ns = took_ns > c->p99_ns ? u64_min(took_ns, c->p99_ns + c->p99_ns / 4 + NS_PER_US)
						: c->p99_ns - c->p99_ns / 400;
		return;
	}
	const bool is_delayed = took_ns > c->p99_ns + c->p99_ns / 2 + SLACK_NS;
	const uint64_t rest_ns = c->interval_ns * (is_delayed ? REST_DELAYED_REQUESTS : REST_REQUESTS);
	c->rest_until_ns = u64_min(u64_max(c->rest_until_ns, now_ns) + rest_ns, now_ns + PACER_REST_MAX_NS);
	time_advance(&p->rest_until_ns, c->rest_until_ns);
}

uint64_t pacer_rest_ns(void)
{
	const uint64_t now_ns = rt_now_exact_ns(rt_current());
	return u64_max(pacer_here()->rest_until_ns, now_ns) - now_ns;
}

void pacer_rest(uint64_t ns)
{
	if (!ns)
		return;
	const uint64_t until_ns = rt_now_ns(rt_current()) + u64_min(ns, PACER_REST_MAX_NS);
	time_advance(&pacer_here()->rest_until_ns, until_ns);
	time_advance(&pacer_here()->clients_until_ns, until_ns + CLIENT_GONE_NS);
}

void pacer_share_set(uint32_t percent)
{
	assert(percent <= 100);
	pacer_here()->share_percent = percent;
}

static bool is_outranked(enum pacer_work work)
{
	return rt_now_ns(rt_current()) < pacer_here()->works[work].outranked_until_ns;
}

/* Until the next cycle; 0 within the work's slice. */
static uint64_t slice_wait_ns(enum pacer_work work)
{
	static const uint8_t divisors[PACER_WORKS] = {
		[PACER_SCRUB] = 10, [PACER_JOB] = 2,	  [PACER_MERGE] = 1,
		[PACER_MOVE] = 2,   [PACER_DEGRADED] = 1, [PACER_CRITICAL] = 1};
	const uint64_t slice_ns = PACER_CYCLE_NS / 100 * pacer_here()->share_percent /
				  (is_outranked(work) ? OUTRANKED_DIVISOR : divisors[work]);
	const uint64_t phase_ns = rt_wall_ns(rt_current()) % PACER_CYCLE_NS;
	return phase_ns < slice_ns ? 0 : PACER_CYCLE_NS - phase_ns;
}

static uint64_t work_rest_ns(enum pacer_work work, uint64_t now_ns)
{
	const struct rt_pacer *p = pacer_here();
	const uint64_t until_ns = u64_max(p->rest_until_ns, p->works[work].outranked_until_ns);
	return until_ns <= now_ns ? 0 : u64_min(until_ns - now_ns, slice_wait_ns(work));
}

/* More pieces at once would only lengthen the queue that clients wait in, and outlast the slice. A few works never wait for this, since the
 * pieces may be those of less urgent ones. */
static bool is_crowded(enum pacer_work work, uint64_t now_ns)
{
	const struct rt_pacer *p = pacer_here();
	return now_ns < p->rest_until_ns && p->pieces >= CROWD && p->works[work].waiting >= CROWD;
}

void pacer_yield(enum pacer_work work, uint64_t bytes)
{
	assert(work < PACER_WORKS);
	struct rt *rt = rt_current();
	struct rt_pacer *p = pacer_here();
	struct rt_pacer_work *w = &p->works[work];
	/* A rebuild that only fails and retries moves no bytes, and holds up no other. */
	for (enum pacer_work lesser = PACER_MOVE; bytes && lesser < work; lesser++)
		time_advance(&p->works[lesser].outranked_until_ns, rt_now_ns(rt) + PACER_CYCLE_NS);
	if (!work_rest_ns(work, rt_now_ns(rt)) && !is_crowded(work, rt_now_ns(rt)))
		return;
	const uint64_t booked_ns = duration_ns(u64_max(bytes, PIECE_MIN_BYTES), PACER_FLOOR_BYTES_PER_S);
	time_advance(&w->floor_booked_ns, rt_now_ns(rt));
	const uint64_t latest_ns = atomic_fetch_add(&w->floor_booked_ns, booked_ns);
	w->waiting++;
	for (uint64_t now_ns; (now_ns = rt_now_ns(rt)) < latest_ns;) {
		uint64_t wait_ns = work_rest_ns(work, now_ns);
		if (!wait_ns && w->resumed_ns + RESUME_STEP_NS <= now_ns && !is_crowded(work, now_ns)) {
			w->resumed_ns = now_ns;
			w->floor_booked_ns -= booked_ns;
			break;
		}
		if (!wait_ns) /* those far back in the queue look less often */
			wait_ns = RESUME_STEP_NS + (latest_ns - now_ns) / 32;
		fiber_sleep(u64_min(wait_ns, latest_ns - now_ns));
	}
	w->waiting--;
}

/* A piece that hangs overlaps every request, and would hold all other work at the floor. So it is forgotten. */
void pacer_piece_begin(void)
{
	struct rt_pacer *p = pacer_here();
	const uint64_t now_ns = rt_now_ns(rt_current());
	if (p->pieces++ == 0) {
		p->busy_since_ns = now_ns;
	} else if (now_ns > p->busy_since_ns + HUNG_NS) {
		p->busy_since_ns = now_ns;
		p->pieces = 1;
	}
}

void pacer_piece_end(void)
{
	struct rt_pacer *p = pacer_here();
	time_advance(&p->piece_ended_ns, rt_now_exact_ns(rt_current()));
	uint32_t pieces = p->pieces;
	while (pieces && !atomic_compare_exchange_weak(&p->pieces, &pieces, pieces - 1))
		continue;
}

static bool has_clients(void)
{
	return rt_now_ns(rt_current()) < pacer_here()->clients_until_ns;
}

bool pacer_allows_full_speed(enum pacer_work work)
{
	return !has_clients() || (work >= PACER_MOVE && !slice_wait_ns(work));
}

uint64_t pacer_piece_bytes(uint64_t wanted_bytes)
{
	return has_clients() ? u64_min(wanted_bytes, PACER_PIECE_BYTES) : wanted_bytes;
}

bool rate_limit_wait(const struct rate_limit *last, uint64_t bytes_per_s, struct waitq *changed)
{
	const uint64_t now_ns = rt_now_ns(rt_current());
	const uint64_t until_ns =
		bytes_per_s
			? u64_min(last->begin_ns + duration_ns(last->bytes, bytes_per_s), now_ns + NS_PER_S)
			: 0;
	if (until_ns <= now_ns)
		return false;
	if (changed)
		(void)waitq_wait_until(changed, until_ns);
	else
		fiber_sleep(u64_min(until_ns - now_ns, POLL_NS));
	return true;
}
