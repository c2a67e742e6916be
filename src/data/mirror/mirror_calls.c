/* mirror_calls.c: see mirror_calls.h. */
#include "data/mirror/mirror_impl.h"

#include <stdio.h>

#define BUFFERS_BYTES	(32 * MiB) /* kept for reuse; more is allocated for the one call */
#define PIECE_MAX_BYTES (8 * MiB)
#define CLOSE_NS	(500 * NS_PER_MS)

/* On the caller's stack. */
struct call {
	struct list link;
	uint64_t begin_ns;
	struct window_call window;
	struct fiber *caller;
	struct detached *detached; /* NULL: it is not, or it was aborted */
};

/* Freed by the caller, or by its own fiber after an abort. */
struct detached {
	struct calls *calls;
	struct call *call;	  /* NULL: aborted */
	struct replica_call args; /* they point into this struct and to `data` */
	struct uuid id, other_id;
	char name[POOL_NAME_MAX + 2]; /* a name that is too long stays too long */
	size_t count, filled_count;
	void *data;
	struct rt_loan *loan; /* of the caller's own data, instead */
	bool is_pooled, is_done;
	int result;
};

static struct calls *calls_of(struct replica *r)
{
	return container_of(r, struct calls, base);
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

/* ---- detached calls ---- */

/* Never waits for the pool: its buffers may be with a hung disk. */
static void *data_get(struct calls *calls, const struct replica_call *a, bool *is_pooled)
{
	bool is_payload = a->len_bytes && verb_data(a->verb).kind == CALL_BYTES && a->verb != VERB_KEEP &&
			  a->verb != VERB_RAW_READ;
	if (!is_payload)
		return mem_alloc(call_data_bytes(a) + 1);
	if (!calls->buffers)
		calls->buffers = rt_bufpool_new(calls->rt, BUFFERS_BYTES);
	void *data =
		call_data_bytes(a) <= BUFFERS_BYTES ? rt_buf_try(calls->buffers, call_data_bytes(a)) : NULL;
	*is_pooled = data != NULL;
	return data ? data : aligned_alloc(RT_IO_ALIGN, u64_align_up(call_data_bytes(a), RT_IO_ALIGN));
}

static void detached_free(struct detached *d)
{
	if (d->loan)
		rt_loan_return(d->loan);
	else if (d->is_pooled)
		rt_buf_put(d->calls->buffers, d->data, d->args.len_bytes);
	else
		free(d->data);
	free(d);
}

/* NULL: out of memory. */
static struct detached *detached_new(struct calls *calls, struct call *call, const struct replica_call *a)
{
	struct detached *d = mem_alloc(sizeof(*d));
	*d = (struct detached){.calls = calls, .call = call, .args = *a};
	if (a->verb == VERB_WRITE && a->len_bytes >= RT_LOAN_BYTES_MIN)
		d->loan = rt_loan_borrow(calls->rt, a->in, call_data_bytes(a));
	if ((a->in || a->out) && !d->loan && !(d->data = data_get(calls, a, &d->is_pooled))) {
		free(d);
		return NULL;
	}
	if (a->in && !d->loan)
		d->args.in = memcpy(d->data, a->in, call_data_bytes(a));
	if (a->out)
		d->args.out = d->data;
	if (a->out && a->verb == VERB_OPEN) /* it may answer in part even if it fails */
		memset(d->data, 0, call_data_bytes(a));
	if (a->id)
		d->args.id = memcpy(&d->id, a->id, sizeof(d->id));
	if (a->other_id)
		d->args.other_id = memcpy(&d->other_id, a->other_id, sizeof(d->other_id));
	if (a->name) {
		snprintf(d->name, sizeof(d->name), "%s", a->name);
		d->args.name = d->name;
	}
	d->args.count = &d->count;
	d->args.filled_count = a->filled_count ? &d->filled_count : NULL;
	return d;
}

static void orphan_end(struct calls *calls)
{
	waitq_wake_all(&calls->orphans_ended);
	if (--calls->orphans == 0 && calls->is_closed)
		calls_free(calls);
}

static void detached_fiber(void *arg)
{
	struct detached *d = arg;
	struct calls *calls = d->calls;
	if (d->call)
		d->result = replica_run(calls->real, &d->args);
	if (d->call) {
		d->is_done = true;
		fiber_ready(d->call->caller);
		return;
	}
	detached_free(d);
	orphan_end(calls);
}

static int call_detached(struct calls *calls, struct call *call, const struct replica_call *a)
{
	struct detached *d = call->detached = detached_new(calls, call, a);
	if (!d)
		return OXE_NOMEM;
	fiber_spawn(calls->rt, "mirror-call", detached_fiber, d);
	fiber_park();
	if (!call->detached)
		return OXE_INDOUBT;
	int err = d->result;
	if (a->count)
		*a->count = d->count;
	if (a->filled_count)
		*a->filled_count = d->filled_count;
	if (a->out && a->count)
		memcpy(a->out, d->data,
		       u64_min(d->count * verb_data(a->verb).item_bytes, call_data_bytes(a)));
	else if (a->out && (!err || a->verb == VERB_OPEN))
		memcpy(a->out, d->data, call_data_bytes(a));
	call->detached = NULL;
	detached_free(d);
	return err;
}

/* ---- any call ---- */

static uint64_t recent_slowest_ns(const struct calls *calls)
{
	return rt_now_ns(calls->rt) < calls->slowest_ended_ns + NS_PER_S ? calls->slowest_ns : 0;
}

static uint64_t cost_bytes(const struct replica_call *a)
{
	bool is_transfer = a->verb == VERB_READ || a->verb == VERB_WRITE || a->verb == VERB_LAYER_READ ||
			   a->verb == VERB_FILL;
	return is_transfer || a->verb == VERB_ZERO || a->verb == VERB_TRIM
		       ? u64_max(a->in || a->out ? a->len_bytes : 0, WINDOW_COST_MIN_BYTES)
		       : 0;
}

/* Whether a replica is local is known only once it was opened, so every open is detached. */
static int call_run(struct replica *r, const struct replica_call *a)
{
	struct calls *calls = calls_of(r);
	if (calls->is_aborted && a->verb != VERB_OPEN)
		return OXE_CLOSED;
	struct call call = {.begin_ns = rt_now_ns(calls->rt),
			    .window = {.user = &calls->window,
				       .cost_bytes = cost_bytes(a),
				       .is_background = a->verb == VERB_FILL || a->verb == VERB_PING},
			    .caller = fiber_current()};
	bool may_abort = a->verb == VERB_PING || calls->begins(calls->ctx);
	bool detaches = may_abort && (r->is_local || a->verb == VERB_OPEN);
	list_add_tail(&calls->in_flight, &call.link);
	int err = OXE_CLOSED;
	uint64_t aborts = calls->aborts, opens = calls->opens;
	if (window_enter(&call.window)) {
		/* V7: a call that has queued must not run in a later session. */
		if (aborts == calls->aborts && opens == calls->opens)
			err = detaches ? call_detached(calls, &call, a) : replica_run(calls->real, a);
		window_leave(&call.window, !err || err == OXE_NOSPC); /* the data has crossed the link */
	}
	list_del(&call.link);
	uint64_t now_ns = rt_now_ns(calls->rt);
	if (a->verb != VERB_PING)
		calls->answered_ns = now_ns;
	if (now_ns - call.begin_ns >= recent_slowest_ns(calls)) {
		calls->slowest_ns = now_ns - call.begin_ns;
		calls->slowest_ended_ns = now_ns;
	}
	return err;
}

/* A read or write that is larger than the window goes in pieces, so that a slow pool is seen to make progress. */
static int transfer_run(struct replica *r, struct replica_call a)
{
	struct calls *calls = calls_of(r);
	const uint64_t end_bytes = a.offset_bytes + a.len_bytes, opens = calls->opens;
	for (;;) {
		uint64_t piece_bytes =
			u64_min(u64_align_down(window_limit_bytes(&calls->window), MiB), PIECE_MAX_BYTES);
		/* No block is in two pieces: it would be overwritten twice between flushes (V19). */
		uint64_t cut_bytes = u64_min(
			u64_align_up(a.offset_bytes + piece_bytes, REPLICA_CHECKSUM_BYTES), end_bytes);
		a.len_bytes = cut_bytes - a.offset_bytes;
		int err = call_run(r, &a);
		if (likely(err || cut_bytes == end_bytes))
			return err;
		if (opens != calls->opens)
			return OXE_INDOUBT;
		a.offset_bytes = cut_bytes;
		a.in = a.in ? (const uint8_t *)a.in + a.len_bytes : NULL;
		a.out = a.out ? (uint8_t *)a.out + a.len_bytes : NULL;
	}
}

static int session_run(struct replica *r, const struct replica_call *a)
{
	struct copy *c = calls_of(r)->copy;
	if (a->verb == VERB_OPEN || a->verb == VERB_CREATE || a->verb == VERB_CLONE ||
	    a->verb == VERB_ERASE || (a->verb == VERB_JOIN_END && c->session == MIRROR_STALE))
		return call_run(r, a);
	if (c->session != MIRROR_OPEN)
		return OXE_CLOSED;
	const uint64_t session = c->session_number;
	const bool is_transfer = a->verb == VERB_READ || a->verb == VERB_WRITE || a->verb == VERB_LAYER_READ;
	const bool is_one_piece = !is_transfer || (a->len_bytes <= MiB && !calls_of(r)->is_aborted);
	return mirror_copy_judge(c, session, is_one_piece ? call_run(r, a) : transfer_run(r, *a));
}

uint64_t mirror_calls_age_ns(const struct calls *calls)
{
	if (list_empty(&calls->in_flight))
		return 0;
	const struct call *call;
	uint64_t now_ns = rt_now_ns(calls->rt), since_ns = now_ns;
	list_for_each (call, &calls->in_flight, link) {
		if (call->begin_ns >= since_ns)
			break;
		since_ns = u64_min(since_ns, window_call_since_ns(&call->window));
	}
	return u64_max(now_ns - since_ns, 1);
}

uint64_t mirror_calls_delay_ns(const struct calls *calls)
{
	return u64_max(mirror_calls_age_ns(calls), recent_slowest_ns(calls));
}

void mirror_calls_abort(struct calls *calls)
{
	struct call *call;
	calls->is_aborted = true;
	calls->aborts++;
	window_cancel(&calls->window);
	list_for_each (call, &calls->in_flight, link) {
		if (!call->detached || call->detached->is_done)
			continue;
		call->detached->call = NULL;
		call->detached = NULL;
		calls->orphans++;
		fiber_ready(call->caller);
	}
	if (calls->real->ops->abort)
		calls->real->ops->abort(calls->real);
}

/* ---- the verbs ---- */

static int calls_open(struct replica *r, const struct replica_call *a)
{
	struct replica_state *out = a->out;
	struct calls *calls = calls_of(r);
	uint64_t aborts = calls->aborts;
	*out = (struct replica_state){0};
	if (calls->orphans)
		return OXE_TIMEOUT;
	calls->opens++;
	window_cancel(&calls->window);
	int err = session_run(r, a);
	r->is_local = calls->real->is_local;
	if (!err && aborts != calls->aborts)
		return OXE_INDOUBT;
	calls->is_aborted &= err != 0;
	return err;
}

static int calls_call(struct replica *r, const struct replica_call *a)
{
	return a->verb == VERB_OPEN ? calls_open(r, a) : session_run(r, a);
}

static void close_fiber(void *arg)
{
	struct calls *calls = arg;
	calls->real->ops->close(calls->real);
	calls->real = NULL;
	orphan_end(calls);
}

static void calls_close(struct replica *r)
{
	struct calls *calls = calls_of(r);
	r->on_lost = NULL;
	/* Progress: the close waits for another primary's open of the replica, and that may wait for a hung disk. */
	if (!calls->orphans && calls->real->is_local) {
		calls->orphans++;
		fiber_spawn(calls->rt, "mirror-close", close_fiber, calls);
		waitq_wait_until(&calls->orphans_ended, rt_now_ns(calls->rt) + CLOSE_NS);
	}
	calls->is_closed = true;
	if (!calls->orphans)
		calls_free(calls);
}

static const struct replica_ops calls_ops = {.call = calls_call, .close = calls_close};

static void real_lost(void *ctx)
{
	replica_tell_lost(&((struct calls *)ctx)->base);
}

struct calls *mirror_calls_new(struct rt *rt, struct replica *real, struct list *windows,
			       bool (*begins)(void *ctx), void *ctx)
{
	struct calls *calls = mem_alloc(sizeof(*calls));
	*calls = (struct calls){.base = {.ops = &calls_ops,
					 .pool_id = real->pool_id,
					 .volume_id = real->volume_id,
					 .is_local = real->is_local},
				.real = real,
				.rt = rt,
				.begins = begins,
				.ctx = ctx};
	list_init(&calls->in_flight);
	window_user_init(&calls->window, windows, rt, &real->pool_id);
	waitq_init(&calls->orphans_ended);
	real->on_lost = real_lost;
	real->on_lost_ctx = calls;
	return calls;
}
