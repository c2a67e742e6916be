/*
 * calls.c: the calls in flight on one replica: how old they are, and their abort.
 *
 * A call to a remote replica ends when its connection is dropped. A request that a local disk holds cannot be
 * taken back, and the disk may use its buffer at any later time. So a call to a local replica runs *detached*:
 * in a fiber of its own, on a private copy of its arguments and data, or on a loan of the request's buffer (rt.h, read_loan.h).
 * An abort releases the caller with OXE_INDOUBT, and the call becomes an *orphan*.
 */
#include "data/replication/session/private.h"

#include "rt/read_loan.h"

#include <stdio.h>

#define BUFFERS_BYTES	(32 * MiB) /* kept for reuse; more is allocated for the one call */
#define PIECE_MAX_BYTES (8 * MiB)
#define CLOSE_NS	(500 * NS_PER_MS)

/* On the caller's stack. */
struct flight {
	struct list link;
	uint64_t begin_ns;
	struct window_call window;
	struct fiber *caller;
	struct detached *detached; /* NULL: it is not, or it was aborted */
};

/* Freed by the caller, or by its own fiber after an abort. */
struct detached {
	struct calls *calls;
	struct flight *flight;	  /* NULL: aborted */
	struct replica_call call; /* it points into this struct, and to `data` */
	struct uuid id, other_id;
	char name[POOL_NAME_MAX + 2]; /* a name that is too long stays too long */
	size_t count, filled_count;
	void *data;
	size_t data_bytes;
	struct rt_loan *loan; /* of the caller's own data, instead */
	bool is_pooled, is_done;
	int result;
};

struct calls *calls_new(struct mirror *m, const struct uuid *pool_id, struct list *windows)
{
	struct replica *real = m->options.replica_new(m->options.ctx, pool_id, &m->options.volume_id);
	if (!real)
		return NULL;
	struct calls *calls = mem_alloc(sizeof(*calls));
	*calls = (struct calls){.rt = m->rt, .real = real, .is_local = real->is_local};
	list_init(&calls->in_flight);
	window_user_init(&calls->window, windows, m->rt, &real->pool_id);
	waitq_init(&calls->orphans_ended);
	return calls;
}

static void calls_free(struct calls *calls)
{
	assert(list_empty(&calls->in_flight) && !calls->orphans);
	window_user_fini(&calls->window);
	if (calls->real)
		calls->real->ops->close(calls->real);
	if (calls->buffers)
		rt_bufpool_free(calls->buffers);
	free(calls);
}

static void orphan_end(struct calls *calls)
{
	waitq_wake_all(&calls->orphans_ended);
	if (--calls->orphans == 0 && calls->is_closed)
		calls_free(calls);
}

/* ---- detached calls ---- */

/* Never waits for the pool of buffers, because a hung disk may have them all. */
static void *data_get(struct detached *d)
{
	struct calls *calls = d->calls;
	if (verb_data(d->call.verb).kind != CALL_BYTES || d->call.verb == VERB_KEEP ||
	    d->call.verb == VERB_RAW_READ || !d->data_bytes)
		return mem_alloc(d->data_bytes + 1);
	if (!calls->buffers)
		calls->buffers = rt_bufpool_new(calls->rt, BUFFERS_BYTES);
	void *data = d->data_bytes <= BUFFERS_BYTES ? rt_buf_try(calls->buffers, d->data_bytes) : NULL;
	d->is_pooled = data != NULL;
	return data ? data : aligned_alloc(RT_IO_ALIGN, u64_align_up(d->data_bytes, RT_IO_ALIGN));
}

static void detached_free(struct detached *d)
{
	if (d->loan)
		rt_loan_return(d->loan);
	else if (d->is_pooled)
		rt_buf_put(d->calls->buffers, d->data, d->data_bytes);
	else
		free(d->data);
	free(d);
}

/* NULL: out of memory. */
static struct detached *detached_new(struct calls *calls, struct flight *flight,
				     const struct replica_call *call)
{
	struct detached *d = mem_alloc(sizeof(*d));
	*d = (struct detached){
		.calls = calls, .flight = flight, .call = *call, .data_bytes = call_data_bytes(call)};
	if (call->verb == VERB_WRITE && d->data_bytes >= RT_LOAN_BYTES_MIN)
		d->loan = rt_loan_borrow(calls->rt, call->in, d->data_bytes);
	if (call->verb == VERB_READ && d->data_bytes >= RT_LOAN_BYTES_MIN)
		d->loan = rt_read_loan_borrow(calls->rt, call->out, d->data_bytes);
	if ((call->in || call->out) && !d->loan && !(d->data = data_get(d))) {
		free(d);
		return NULL;
	}
	if (call->in && !d->loan)
		d->call.in = memcpy(d->data, call->in, d->data_bytes);
	if (call->out && !d->loan)
		d->call.out = d->data;
	if (call->out && call->verb == VERB_OPEN) /* it may answer in part even if it fails */
		memset(d->data, 0, d->data_bytes);
	if (call->id)
		d->call.id = memcpy(&d->id, call->id, sizeof(d->id));
	if (call->other_id)
		d->call.other_id = memcpy(&d->other_id, call->other_id, sizeof(d->other_id));
	if (call->name) {
		snprintf(d->name, sizeof(d->name), "%s", call->name);
		d->call.name = d->name;
	}
	d->call.count = &d->count;
	d->call.filled_count = call->filled_count ? &d->filled_count : NULL;
	return d;
}

static void detached_fiber(void *arg)
{
	struct detached *d = arg;
	struct calls *calls = d->calls;
	if (d->flight)
		d->result = replica_run(calls->real, &d->call);
	if (d->flight) {
		d->is_done = true;
		fiber_ready(d->flight->caller);
		return;
	}
	detached_free(d);
	orphan_end(calls);
}

static int detached_run(struct calls *calls, struct flight *flight, const struct replica_call *call)
{
	struct detached *d = flight->detached = detached_new(calls, flight, call);
	if (!d)
		return OXE_NOMEM;
	fiber_spawn(calls->rt, "mirror-call", detached_fiber, d);
	fiber_park();
	if (!flight->detached)
		return OXE_INDOUBT;
	const int err = d->result;
	if (call->count)
		*call->count = d->count;
	if (call->filled_count)
		*call->filled_count = d->filled_count;
	if (call->out && call->count)
		memcpy(call->out, d->data,
		       u64_min(d->count * verb_data(call->verb).item_bytes, d->data_bytes));
	else if (call->out && !d->loan && (!err || call->verb == VERB_OPEN))
		memcpy(call->out, d->data, d->data_bytes);
	flight->detached = NULL;
	detached_free(d);
	return err;
}

/* ---- any call ---- */

static bool is_transfer(enum replica_verb verb)
{
	return verb == VERB_READ || verb == VERB_WRITE || verb == VERB_LAYER_READ;
}

static int flight_run(struct calls *calls, const struct replica_call *call, bool may_abort)
{
	const enum replica_verb verb = call->verb;
	const bool moves_data =
		is_transfer(verb) || verb == VERB_FILL || verb == VERB_ZERO || verb == VERB_TRIM;
	if (calls->is_aborted && verb != VERB_OPEN)
		return OXE_CLOSED;
	struct flight flight = {
		.begin_ns = rt_now_ns(calls->rt),
		.window = {.user = &calls->window,
			   .cost_bytes =
				   moves_data ? u64_max(call_data_bytes(call), WINDOW_COST_MIN_BYTES) : 0,
			   .is_background = verb == VERB_FILL || verb == VERB_PING},
		.caller = fiber_current()};
	if (verb != VERB_PING && calls->watcher)
		mirror_watch(calls->watcher);
	/* Only an open tells whether a replica is local, so every open is detached. */
	const bool detaches = (may_abort || verb == VERB_PING) && (calls->is_local || verb == VERB_OPEN);
	const uint64_t aborts = calls->aborts, opens = calls->opens;
	int err = OXE_CLOSED;
	list_add_tail(&calls->in_flight, &flight.link);
	if (window_enter(&flight.window)) {
		/* V7: a call that has queued must not run in a later session. */
		if (aborts == calls->aborts && opens == calls->opens)
			err = detaches ? detached_run(calls, &flight, call) : replica_run(calls->real, call);
		window_leave(&flight.window, !err || err == OXE_NOSPC); /* the data has crossed the link */
	}
	list_del(&flight.link);

	const uint64_t now_ns = rt_now_ns(calls->rt);
	if (verb != VERB_PING)
		calls->answered_ns = now_ns;
	if (now_ns - flight.begin_ns >= calls_slowest_ns(calls)) {
		calls->slowest_ns = now_ns - flight.begin_ns;
		calls->slowest_ended_ns = now_ns;
	}
	return err;
}

/* A read or write that is larger than the window goes in pieces, so that a slow pool is seen to progress. */
static int transfer_run(struct calls *calls, struct replica_call call, bool may_abort)
{
	const uint64_t end_bytes = call.offset_bytes + call.len_bytes, opens = calls->opens;
	for (;;) {
		const uint64_t piece_bytes =
			u64_min(u64_align_down(window_limit_bytes(&calls->window), MiB), PIECE_MAX_BYTES);
		/* No block is in two pieces: it would be overwritten twice between flushes (V19). */
		const uint64_t cut_bytes =
			u64_min(u64_align_up(call.offset_bytes + piece_bytes, POOL_BLOCK_BYTES), end_bytes);
		call.len_bytes = cut_bytes - call.offset_bytes;
		const int err = flight_run(calls, &call, may_abort);
		if (likely(err || cut_bytes == end_bytes))
			return err;
		if (opens != calls->opens)
			return OXE_INDOUBT;
		call.offset_bytes = cut_bytes;
		call.in = call.in ? (const uint8_t *)call.in + call.len_bytes : NULL;
		call.out = call.out ? (uint8_t *)call.out + call.len_bytes : NULL;
	}
}

static int open_run(struct calls *calls, const struct replica_call *call, bool may_abort)
{
	const uint64_t aborts = calls->aborts;
	memset(call->out, 0, sizeof(struct replica_state));
	if (calls->orphans)
		return OXE_TIMEOUT;
	calls->opens++;
	window_cancel(&calls->window);
	const int err = flight_run(calls, call, may_abort);
	calls->is_local = calls->real->is_local;
	if (!err && aborts != calls->aborts)
		return OXE_INDOUBT;
	calls->is_aborted &= err != 0;
	return err;
}

int calls_run(struct calls *calls, const struct replica_call *call, bool may_abort)
{
	if (is_transfer(call->verb) && call->len_bytes > MiB) /* no window is smaller */
		return transfer_run(calls, *call, may_abort);
	return call->verb == VERB_OPEN ? open_run(calls, call, may_abort)
				       : flight_run(calls, call, may_abort);
}

/* Without its time behind a backlog (mirror_window.h). */
uint64_t calls_age_ns(const struct calls *calls)
{
	if (list_empty(&calls->in_flight))
		return 0;
	const struct flight *flight;
	uint64_t now_ns = rt_now_ns(calls->rt), since_ns = now_ns;
	list_for_each (flight, &calls->in_flight, link) {
		if (flight->begin_ns >= since_ns)
			break;
		since_ns = u64_min(since_ns, window_call_since_ns(&flight->window));
	}
	return u64_max(now_ns - since_ns, 1);
}

uint64_t calls_slowest_ns(const struct calls *calls)
{
	return rt_now_ns(calls->rt) < calls->slowest_ended_ns + NS_PER_S ? calls->slowest_ns : 0;
}

void calls_abort(struct calls *calls)
{
	struct flight *flight;
	calls->is_aborted = true;
	calls->aborts++;
	window_cancel(&calls->window);
	list_for_each (flight, &calls->in_flight, link) {
		if (!flight->detached || flight->detached->is_done)
			continue;
		if (flight->detached->loan && flight->detached->call.out)
			rt_read_loan_spoil(flight->detached->loan);
		flight->detached->flight = NULL;
		flight->detached = NULL;
		calls->orphans++;
		fiber_ready(flight->caller);
	}
	if (calls->real->ops->abort)
		calls->real->ops->abort(calls->real);
}

static void close_fiber(void *arg)
{
	struct calls *calls = arg;
	calls->real->ops->close(calls->real);
	calls->real = NULL;
	orphan_end(calls);
}

void calls_close(struct calls *calls)
{
	calls->real->on_lost = NULL;
	/* Progress: the close waits for another primary's open, and that may wait for a hung disk. */
	if (!calls->orphans && calls->real->is_local) {
		calls->orphans++;
		fiber_spawn(calls->rt, "mirror-close", close_fiber, calls);
		waitq_wait_until(&calls->orphans_ended, rt_now_ns(calls->rt) + CLOSE_NS);
	}
	calls->is_closed = true;
	if (!calls->orphans)
		calls_free(calls);
}
