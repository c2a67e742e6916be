/* mirror_window.c: see mirror_window.h. */
#include "data/replication/session/mirror_window.h"

#define LIMIT_MIN_BYTES MiB
#define PERIOD_NS	(500 * NS_PER_MS)
#define GRAIN_NS	(20 * NS_PER_MS) /* no shorter wait is excused, so a fast pool's calls are never walked */
/* A disk that slows down suddenly may complete nothing until it has worked off all that is in flight. So beyond what keeps any disk busy, a pool
 * gets only this part of a period's bytes, which covers a round trip of 8 ms at any speed. */
#define AMPLE_BYTES (12 * MiB)
#define AMPLE_PART  64u

struct pool_window {
	struct list link;
	struct rt *rt;
	struct uuid pool_id;
	uint32_t users;
	struct list turns;     /* users with queued calls. Empty if nothing is in flight */
	struct list in_flight; /* struct window_call, in the order in which they were sent */
	uint64_t in_flight_bytes;
	uint64_t period_ns;			/* when the present period began */
	uint64_t done_bytes, done_before_bytes; /* in that, and in the one before */
	uint64_t moved_ns;			/* completed calls account for the time until then */
};

void window_user_init(struct window_user *u, struct list *windows, struct rt *rt, const struct uuid *pool_id)
{
	struct pool_window *w;
	*u = (struct window_user){0};
	list_init(&u->turn);
	list_init(&u->queued);
	if (windows) {
		list_for_each (w, windows, link)
			if (uuid_equal(&w->pool_id, pool_id))
				u->window = w;
	}
	if (!u->window) {
		w = u->window = mem_alloc(sizeof(*w));
		*w = (struct pool_window){.rt = rt, .pool_id = *pool_id};
		list_init(&w->link);
		list_init(&w->turns);
		list_init(&w->in_flight);
		if (windows)
			list_add_tail(windows, &w->link);
	}
	assert(u->window->rt == rt);
	u->window->users++;
}

void window_user_fini(struct window_user *u)
{
	struct pool_window *w = u->window;
	assert(list_empty(&u->queued) && !u->in_flight_bytes);
	if (--w->users > 0)
		return;
	assert(list_empty(&w->in_flight));
	list_del(&w->link);
	free(w);
}

static void period_advance(struct pool_window *w)
{
	uint64_t now_ns = rt_now_ns(w->rt);
	if (likely(now_ns < w->period_ns + PERIOD_NS))
		return;
	w->done_before_bytes = now_ns < w->period_ns + 2 * PERIOD_NS ? w->done_bytes : 0;
	w->done_bytes = 0;
	w->period_ns = now_ns;
}

uint64_t window_limit_bytes(struct window_user *u)
{
	period_advance(u->window);
	uint64_t done_bytes = u64_max(u->window->done_bytes, u->window->done_before_bytes);
	/* A flush takes several trips through a slow disk's queue, so that is kept short while a call is being overtaken. */
	const struct list *calls = &u->window->in_flight;
	if (done_bytes < AMPLE_BYTES && !list_empty(calls) &&
	    rt_now_ns(u->window->rt) > list_first(calls, struct window_call, link)->since_ns + PERIOD_NS)
		return LIMIT_MIN_BYTES;
	return LIMIT_MIN_BYTES + u64_min(done_bytes, AMPLE_BYTES + done_bytes / AMPLE_PART);
}

static void call_send(struct window_call *call)
{
	struct pool_window *w = call->user->window;
	call->state = WINDOW_IN_FLIGHT;
	list_add_tail(&w->in_flight, &call->link);
	w->in_flight_bytes += call->cost_bytes;
	call->user->in_flight_bytes += call->cost_bytes;
}

/* False: it has hardly waited since it was last excused. */
static bool call_excuse(struct window_call *call)
{
	uint64_t moved_ns = call->user->window->moved_ns;
	if (moved_ns < call->since_ns + GRAIN_NS)
		return false;
	call->since_ns = moved_ns;
	if (!call->is_background)
		call->user->excused_ns = moved_ns;
	return true;
}

bool window_enter(struct window_call *call)
{
	struct window_user *u = call->user;
	struct pool_window *w = u->window;
	uint64_t limit_bytes = window_limit_bytes(u);
	assert(call->state == WINDOW_OUTSIDE);
	call->since_ns = rt_now_ns(w->rt);
	/* A replica's only call passes the queue, so that a light client waits neither for a busy volume nor for a hung one. */
	bool is_alone = !u->in_flight_bytes && list_empty(&u->queued);
	bool fits = (list_empty(&w->turns) && w->in_flight_bytes < limit_bytes) ||
		    (is_alone && w->in_flight_bytes + call->cost_bytes <= 2 * limit_bytes);
	if (likely(fits || !call->cost_bytes)) {
		call_send(call);
		return true;
	}
	assert(w->in_flight_bytes > 0); /* or nothing would end the wait */
	call->state = WINDOW_QUEUED;
	call->fiber = fiber_current();
	if (list_empty(&u->queued))
		list_add_tail(&w->turns, &u->turn);
	list_add_tail(&u->queued, &call->link);
	while (call->state == WINDOW_QUEUED)
		fiber_park();
	return call->state == WINDOW_IN_FLIGHT;
}

void window_leave(struct window_call *call, bool has_succeeded)
{
	struct pool_window *w = call->user->window;
	assert(call->state == WINDOW_IN_FLIGHT && call->user->in_flight_bytes >= call->cost_bytes);
	if (has_succeeded && call->cost_bytes) {
		uint64_t took_ns = rt_now_ns(w->rt) - call->since_ns;
		uint64_t worth_ns = call->cost_bytes * (NS_PER_S / WINDOW_FLOOR_BYTES_PER_S);
		w->moved_ns = u64_min(u64_max(w->moved_ns, call->since_ns) + worth_ns, rt_now_ns(w->rt));
		period_advance(w);
		w->done_bytes += likely(took_ns <= PERIOD_NS) ? call->cost_bytes
							      : call->cost_bytes * PERIOD_NS / took_ns;
		/* When a pool slows down suddenly, the backlog is in flight already. */
		if (w->in_flight_bytes >= LIMIT_MIN_BYTES || took_ns <= worth_ns) {
			struct list *l = &call->link;
			while (l != &w->in_flight && call_excuse(list_entry(l, struct window_call, link)))
				l = l->next;
		}
	}
	call->state = WINDOW_OUTSIDE;
	list_del(&call->link);
	w->in_flight_bytes -= call->cost_bytes;
	call->user->in_flight_bytes -= call->cost_bytes;

	while (!list_empty(&w->turns) && w->in_flight_bytes < window_limit_bytes(call->user)) {
		struct window_user *u = list_pop(&w->turns, struct window_user, turn);
		assert(u && !list_empty(&u->queued));
		struct window_call *next = list_pop(&u->queued, struct window_call, link);
		if (!list_empty(&u->queued))
			list_add_tail(&w->turns, &u->turn);
		(void)call_excuse(next);
		call_send(next);
		fiber_ready(next->fiber);
	}
}

void window_cancel(struct window_user *u)
{
	struct window_call *call;
	list_del(&u->turn);
	while ((call = list_pop(&u->queued, struct window_call, link))) {
		call->state = WINDOW_OUTSIDE;
		fiber_ready(call->fiber);
	}
}

uint64_t window_call_since_ns(const struct window_call *call)
{
	return u64_max(call->since_ns, call->state == WINDOW_QUEUED ? call->user->window->moved_ns : 0);
}

uint64_t window_excused_ns(const struct window_user *u)
{
	return list_empty(&u->queued) ? u->excused_ns : u->window->moved_ns;
}
