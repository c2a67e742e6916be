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

void pacer_yield(uint64_t bytes)
{
	struct rt *rt = rt_current();
	struct rt_pacer *p = pacer_here();
	if (p->rest_until_ns <= rt_now_ns(rt))
		return;
	const uint64_t share_ns = duration_ns(u64_max(bytes, PIECE_MIN_BYTES), PACER_FLOOR_BYTES_PER_S);
	time_advance(&p->floor_booked_ns, rt_now_ns(rt));
	const uint64_t latest_ns = atomic_fetch_add(&p->floor_booked_ns, share_ns);
	for (uint64_t now_ns; (now_ns = rt_now_ns(rt)) < latest_ns;) {
		uint64_t until_ns = p->rest_until_ns;
		if (until_ns <= now_ns && p->resumed_ns + RESUME_STEP_NS <= now_ns) {
			p->resumed_ns = now_ns;
			p->floor_booked_ns -= share_ns;
			return;
		}
		if (until_ns <= now_ns) /* those far back in the queue look less often */
			until_ns = p->resumed_ns + RESUME_STEP_NS + (latest_ns - now_ns) / 32;
		fiber_sleep(u64_min(u64_max(until_ns, now_ns), latest_ns) - now_ns);
	}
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

bool pacer_has_clients(void)
{
	return rt_now_ns(rt_current()) < pacer_here()->clients_until_ns;
}

uint64_t pacer_piece_bytes(uint64_t wanted_bytes)
{
	return pacer_has_clients() ? u64_min(wanted_bytes, PACER_PIECE_BYTES) : wanted_bytes;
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
