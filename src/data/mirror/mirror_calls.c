/* mirror_calls.c: see mirror_calls.h. */
#include "data/mirror/mirror_impl.h"

#include <stdio.h>

#define BUFFERS_BYTES	(32 * MiB) /* kept for reuse; more is allocated for the one call */
#define PIECE_MAX_BYTES (8 * MiB)
#define CLOSE_NS	(500 * NS_PER_MS)

enum verb {
	VERB_OPEN,
	VERB_PING,
	VERB_CREATE,
	VERB_CLONE,
	VERB_FLATTEN,
	VERB_ERASE,
	VERB_READ,
	VERB_WRITE,
	VERB_ZERO,
	VERB_TRIM,
	VERB_FLUSH,
	VERB_LOSE,
	VERB_REPAIR,
	VERB_UNVERIFIED,
	VERB_REPLACE,
	VERB_STORED_CHECKSUMS,
	VERB_LOSE_WITH_CHECKSUMS,
	VERB_INTENTS_SET,
	VERB_MADE_GOOD,
	VERB_LIST_CUT,
	VERB_LIST_KEEP,
	VERB_LIST_READ,
	VERB_KEEP,
	VERB_SEAL,
	VERB_LAYER_DELETE,
	VERB_LAYER_RENAME,
	VERB_REVERT,
	VERB_GROW,
	VERB_LAYERS,
	VERB_LAYER_READ,
	VERB_LAYER_EXTENTS,
	VERB_LAYER_CHANGES,
	VERB_LAYER_CHECKSUMS,
	VERB_LAYER_HASHES,
	VERB_RAW_READ,
	VERB_UNCHANGED_SKIP,
	VERB_SPACE,
	VERB_LAYER_USAGE,
	VERB_JOIN_BEGIN,
	VERB_FILL,
	VERB_FILL_GROW,
	VERB_FILL_SEAL,
	VERB_JOIN_END,
};

/* The arguments of any verb. */
struct args {
	enum verb verb;
	unsigned flags;
	uint64_t offset_bytes, len_bytes, epoch, created_wall_ns, lease_ns, seed, first;
	const struct uuid *id, *other_id;
	const char *name;
	const void *in; /* a verb has data in at most one direction */
	void *out;
	size_t data_bytes;
	size_t item_bytes; /* not 0: `out` is a list, of which *count items are filled */
	size_t *count, *filled_count;
};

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
	struct call *call; /* NULL: aborted */
	struct args args;  /* they point into this struct and to `data` */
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

static int verb_run(struct replica *r, const struct args *a)
{
	const struct replica_ops *ops = r->ops;
	switch (a->verb) {
	case VERB_OPEN:
		return ops->open(r, a->epoch, a->id, a->out);
	case VERB_PING:
		return ops->ping(r, a->lease_ns);
	case VERB_CREATE:
		return ops->create(r, a->in);
	case VERB_CLONE:
		return ops->clone(r, a->in, a->id);
	case VERB_FLATTEN:
		return ops->flatten(r, a->flags);
	case VERB_ERASE:
		return ops->erase(r);
	case VERB_READ:
		return ops->read(r, a->out, a->offset_bytes, a->len_bytes);
	case VERB_WRITE:
		return ops->write(r, a->in, a->offset_bytes, a->len_bytes, a->flags);
	case VERB_ZERO:
		return ops->zero(r, a->offset_bytes, a->len_bytes, a->flags);
	case VERB_TRIM:
		return ops->trim(r, a->offset_bytes, a->len_bytes);
	case VERB_FLUSH:
		return ops->flush(r);
	case VERB_LOSE:
		return ops->lose(r, a->offset_bytes, a->len_bytes, a->flags);
	case VERB_REPAIR:
		return replica_repair(r, a->id, a->in, a->offset_bytes, a->len_bytes);
	case VERB_INTENTS_SET:
		return ops->intents_set(r, a->in);
	case VERB_MADE_GOOD:
		return ops->made_good(r);
	case VERB_LIST_CUT:
		return ops->list_cut(r, a->in);
	case VERB_LIST_KEEP:
		return ops->list_keep(r, a->id);
	case VERB_LIST_READ:
		return ops->list_read(r, a->id, a->first, a->out, a->count);
	case VERB_KEEP:
		return ops->keep(r, a->flags, a->in, (uint32_t)a->data_bytes);
	case VERB_SEAL:
		return ops->seal(r, a->epoch, a->id, a->name, a->created_wall_ns);
	case VERB_LAYER_DELETE:
		return ops->layer_delete(r, a->id);
	case VERB_LAYER_RENAME:
		return ops->layer_rename(r, a->id, a->name);
	case VERB_REVERT:
		return ops->revert(r, a->id, a->other_id);
	case VERB_GROW:
		return ops->grow(r, a->len_bytes);
	case VERB_LAYERS:
		return ops->layers(r, a->out, a->data_bytes / sizeof(struct replica_layer), a->count,
				   a->filled_count);
	case VERB_LAYER_READ:
		return ops->layer_read(r, a->id, a->out, a->offset_bytes, a->len_bytes);
	case VERB_LAYER_EXTENTS:
		return ops->layer_extents(r, a->id, a->other_id, a->offset_bytes, a->len_bytes, a->out,
					  a->data_bytes / sizeof(struct vol_extent), a->count);
	case VERB_LAYER_CHANGES:
		return ops->layer_changes(r, a->id, a->other_id, a->offset_bytes, a->len_bytes, a->out,
					  a->data_bytes / sizeof(struct vol_extent), a->count);
	case VERB_LAYER_CHECKSUMS:
		return ops->layer_checksums(r, a->id, a->offset_bytes, a->len_bytes, a->out);
	case VERB_LAYER_HASHES:
		return replica_layer_hashes(r, a->id, a->seed, a->offset_bytes, a->len_bytes, a->out);
	case VERB_RAW_READ:
		return replica_raw_read(r, a->id, a->out, a->offset_bytes);
	case VERB_UNVERIFIED:
		return replica_unverified(r, a->id, a->offset_bytes, a->len_bytes, a->out);
	case VERB_REPLACE:
		return replica_replace(r, a->id, a->in, a->offset_bytes, a->len_bytes);
	case VERB_STORED_CHECKSUMS:
		return replica_stored_checksums(r, a->id, a->offset_bytes, a->len_bytes, a->out);
	case VERB_LOSE_WITH_CHECKSUMS:
		return replica_lose_with_checksums(r, a->in, a->offset_bytes, a->len_bytes, a->flags);
	case VERB_UNCHANGED_SKIP:
		return replica_unchanged_skip(r, a->id, a->other_id, a->offset_bytes, a->out);
	case VERB_SPACE:
		return replica_space(r, a->out);
	case VERB_LAYER_USAGE:
		return ops->layer_usage(r, a->id, a->out);
	case VERB_JOIN_BEGIN:
		return ops->join_begin(r, a->id, a->len_bytes);
	case VERB_FILL:
		return ops->fill(r, a->in, a->offset_bytes, a->len_bytes);
	case VERB_FILL_GROW:
		return ops->fill_grow(r, a->len_bytes);
	case VERB_FILL_SEAL:
		return ops->fill_seal(r, a->id, a->name, a->created_wall_ns);
	case VERB_JOIN_END:
		return ops->join_end(r);
	}
	return OXE_INVAL;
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
static void *data_get(struct calls *calls, const struct args *a, bool *is_pooled)
{
	bool is_payload = a->len_bytes && a->data_bytes == a->len_bytes;
	if (!is_payload)
		return mem_alloc(a->data_bytes + 1);
	if (!calls->buffers)
		calls->buffers = rt_bufpool_new(calls->rt, BUFFERS_BYTES);
	void *data = a->data_bytes <= BUFFERS_BYTES ? rt_buf_try(calls->buffers, a->data_bytes) : NULL;
	*is_pooled = data != NULL;
	return data ? data : aligned_alloc(RT_IO_ALIGN, u64_align_up(a->data_bytes, RT_IO_ALIGN));
}

static void detached_free(struct detached *d)
{
	if (d->loan)
		rt_loan_return(d->loan);
	else if (d->is_pooled)
		rt_buf_put(d->calls->buffers, d->data, d->args.data_bytes);
	else
		free(d->data);
	free(d);
}

/* NULL: out of memory. */
static struct detached *detached_new(struct calls *calls, struct call *call, const struct args *a)
{
	struct detached *d = mem_alloc(sizeof(*d));
	*d = (struct detached){.calls = calls, .call = call, .args = *a};
	if (a->verb == VERB_WRITE && a->data_bytes >= RT_LOAN_BYTES_MIN)
		d->loan = rt_loan_borrow(calls->rt, a->in, a->data_bytes);
	if ((a->in || a->out) && !d->loan && !(d->data = data_get(calls, a, &d->is_pooled))) {
		free(d);
		return NULL;
	}
	if (a->in && !d->loan)
		d->args.in = memcpy(d->data, a->in, a->data_bytes);
	if (a->out)
		d->args.out = d->data;
	if (a->out && a->verb == VERB_OPEN) /* it may answer in part even if it fails */
		memset(d->data, 0, a->data_bytes);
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
		d->result = verb_run(calls->real, &d->args);
	if (d->call) {
		d->is_done = true;
		fiber_ready(d->call->caller);
		return;
	}
	detached_free(d);
	orphan_end(calls);
}

static int call_detached(struct calls *calls, struct call *call, const struct args *a)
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
	if (a->out && a->item_bytes)
		memcpy(a->out, d->data, u64_min(d->count * a->item_bytes, a->data_bytes));
	else if (a->out && (!err || a->verb == VERB_OPEN))
		memcpy(a->out, d->data, a->data_bytes);
	call->detached = NULL;
	detached_free(d);
	return err;
}

/* ---- any call ---- */

static uint64_t recent_slowest_ns(const struct calls *calls)
{
	return rt_now_ns(calls->rt) < calls->slowest_ended_ns + NS_PER_S ? calls->slowest_ns : 0;
}

static uint64_t cost_bytes(const struct args *a)
{
	bool is_transfer = a->verb == VERB_READ || a->verb == VERB_WRITE || a->verb == VERB_LAYER_READ ||
			   a->verb == VERB_FILL;
	return is_transfer || a->verb == VERB_ZERO || a->verb == VERB_TRIM
		       ? u64_max(a->data_bytes, WINDOW_COST_MIN_BYTES)
		       : 0;
}

/* Whether a replica is local is known only once it was opened, so every open is detached. */
static int call_run(struct replica *r, const struct args *a)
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
			err = detaches ? call_detached(calls, &call, a) : verb_run(calls->real, a);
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
static int transfer_run(struct replica *r, struct args a)
{
	struct calls *calls = calls_of(r);
	const uint64_t end_bytes = a.offset_bytes + a.len_bytes, opens = calls->opens;
	for (;;) {
		uint64_t piece_bytes =
			u64_min(u64_align_down(window_limit_bytes(&calls->window), MiB), PIECE_MAX_BYTES);
		/* No block is in two pieces: it would be overwritten twice between flushes (V19). */
		uint64_t cut_bytes = u64_min(
			u64_align_up(a.offset_bytes + piece_bytes, REPLICA_CHECKSUM_BYTES), end_bytes);
		a.data_bytes = a.len_bytes = cut_bytes - a.offset_bytes;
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

static int session_run(struct replica *r, const struct args *a)
{
	struct copy *c = calls_of(r)->copy;
	if (a->verb == VERB_OPEN || a->verb == VERB_CREATE || a->verb == VERB_CLONE ||
	    a->verb == VERB_ERASE || (a->verb == VERB_JOIN_END && c->session == MIRROR_STALE))
		return call_run(r, a);
	if (c->session != MIRROR_OPEN)
		return OXE_CLOSED;
	const uint64_t session = c->session_number;
	const bool is_transfer = a->verb == VERB_READ || a->verb == VERB_WRITE || a->verb == VERB_LAYER_READ;
	return mirror_copy_judge(c, session, is_transfer ? transfer_run(r, *a) : call_run(r, a));
}

#define CALL(r, ...) session_run(r, &(const struct args){.verb = __VA_ARGS__})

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

static int calls_open(struct replica *r, uint64_t epoch, const struct uuid *engine_id,
		      struct replica_state *out)
{
	struct calls *calls = calls_of(r);
	uint64_t aborts = calls->aborts;
	*out = (struct replica_state){0};
	if (calls->orphans)
		return OXE_TIMEOUT;
	calls->opens++;
	window_cancel(&calls->window);
	int err = CALL(r, VERB_OPEN, .epoch = epoch, .id = engine_id, .out = out, .data_bytes = sizeof(*out));
	r->is_local = calls->real->is_local;
	if (!err && aborts != calls->aborts)
		return OXE_INDOUBT;
	calls->is_aborted &= err != 0;
	return err;
}

static int calls_ping(struct replica *r, uint64_t lease_ns)
{
	return CALL(r, VERB_PING, .lease_ns = lease_ns);
}

static int calls_create(struct replica *r, const struct volume_spec *spec)
{
	return CALL(r, VERB_CREATE, .in = spec, .data_bytes = sizeof(*spec));
}

static int calls_clone(struct replica *r, const struct volume_spec *spec, const struct uuid *layer_id)
{
	return CALL(r, VERB_CLONE, .in = spec, .data_bytes = sizeof(*spec), .id = layer_id);
}

static int calls_flatten(struct replica *r, bool start)
{
	return CALL(r, VERB_FLATTEN, .flags = start);
}

static int calls_erase(struct replica *r)
{
	return CALL(r, VERB_ERASE);
}

static int calls_read(struct replica *r, void *data, uint64_t offset_bytes, uint64_t len_bytes)
{
	return CALL(r, VERB_READ, .out = data, .offset_bytes = offset_bytes, .len_bytes = len_bytes);
}

static int calls_write(struct replica *r, const void *data, uint64_t offset_bytes, uint64_t len_bytes,
		       unsigned vol_flags)
{
	return CALL(r, VERB_WRITE, .in = data, .offset_bytes = offset_bytes, .len_bytes = len_bytes,
		    .flags = vol_flags);
}

static int calls_zero(struct replica *r, uint64_t offset_bytes, uint64_t len_bytes, unsigned vol_flags)
{
	return CALL(r, VERB_ZERO, .offset_bytes = offset_bytes, .len_bytes = len_bytes, .flags = vol_flags);
}

static int calls_trim(struct replica *r, uint64_t offset_bytes, uint64_t len_bytes)
{
	return CALL(r, VERB_TRIM, .offset_bytes = offset_bytes, .len_bytes = len_bytes);
}

static int calls_flush(struct replica *r)
{
	return CALL(r, VERB_FLUSH);
}

static int calls_lose(struct replica *r, uint64_t offset_bytes, uint64_t len_bytes, bool is_fill)
{
	return CALL(r, VERB_LOSE, .offset_bytes = offset_bytes, .len_bytes = len_bytes, .flags = is_fill);
}

static int calls_repair(struct replica *r, const struct uuid *layer_id, const void *data,
			uint64_t offset_bytes, uint64_t len_bytes)
{
	return CALL(r, VERB_REPAIR, .id = layer_id, .in = data, .data_bytes = data ? len_bytes : 0,
		    .offset_bytes = offset_bytes, .len_bytes = len_bytes);
}

static int calls_intents_set(struct replica *r, const struct replica_regions *regions)
{
	return CALL(r, VERB_INTENTS_SET, .in = regions, .data_bytes = sizeof(*regions));
}

static int calls_list_cut(struct replica *r, const struct replica_cut *cut)
{
	return CALL(r, VERB_LIST_CUT, .in = cut, .data_bytes = sizeof(*cut));
}

static int calls_list_keep(struct replica *r, const struct uuid *layer_id)
{
	return CALL(r, VERB_LIST_KEEP, .id = layer_id);
}

static int calls_list_read(struct replica *r, const struct uuid *layer_id, uint64_t first,
			   struct recent_entry *entries, size_t *count)
{
	return CALL(r, VERB_LIST_READ, .id = layer_id, .first = first, .out = entries,
		    .data_bytes = REPLICA_LIST_PIECE * sizeof(*entries), .item_bytes = sizeof(*entries),
		    .count = count);
}

static int calls_made_good(struct replica *r)
{
	return CALL(r, VERB_MADE_GOOD);
}

static int calls_keep(struct replica *r, unsigned kind, const void *data, uint32_t len_bytes)
{
	return CALL(r, VERB_KEEP, .flags = kind, .in = data, .data_bytes = len_bytes);
}

static int calls_seal(struct replica *r, uint64_t epoch, const struct uuid *layer_id, const char *name,
		      uint64_t created_wall_ns)
{
	return CALL(r, VERB_SEAL, .epoch = epoch, .id = layer_id, .name = name,
		    .created_wall_ns = created_wall_ns);
}

static int calls_layer_delete(struct replica *r, const struct uuid *layer_id)
{
	return CALL(r, VERB_LAYER_DELETE, .id = layer_id);
}

static int calls_layer_rename(struct replica *r, const struct uuid *layer_id, const char *name)
{
	return CALL(r, VERB_LAYER_RENAME, .id = layer_id, .name = name);
}

static int calls_revert(struct replica *r, const struct uuid *layer_id, const struct uuid *head_id)
{
	return CALL(r, VERB_REVERT, .id = layer_id, .other_id = head_id);
}

static int calls_grow(struct replica *r, uint64_t size_bytes)
{
	return CALL(r, VERB_GROW, .len_bytes = size_bytes);
}

static int calls_layers(struct replica *r, struct replica_layer *layers, size_t max, size_t *count,
			size_t *filled_count)
{
	return CALL(r, VERB_LAYERS, .out = layers, .data_bytes = max * sizeof(*layers),
		    .item_bytes = sizeof(*layers), .count = count, .filled_count = filled_count);
}

static int calls_layer_read(struct replica *r, const struct uuid *layer_id, void *data, uint64_t offset_bytes,
			    uint64_t len_bytes)
{
	return CALL(r, VERB_LAYER_READ, .id = layer_id, .out = data, .offset_bytes = offset_bytes,
		    .len_bytes = len_bytes);
}

static int calls_layer_extents(struct replica *r, const struct uuid *layer_id, const struct uuid *since_id,
			       uint64_t offset_bytes, uint64_t len_bytes, struct vol_extent *extents,
			       size_t max_extents, size_t *extent_count)
{
	return CALL(r, VERB_LAYER_EXTENTS, .id = layer_id, .other_id = since_id, .offset_bytes = offset_bytes,
		    .len_bytes = len_bytes, .out = extents, .data_bytes = max_extents * sizeof(*extents),
		    .item_bytes = sizeof(*extents), .count = extent_count);
}

static int calls_layer_changes(struct replica *r, const struct uuid *layer_id, const struct uuid *since_id,
			       uint64_t offset_bytes, uint64_t len_bytes, struct vol_extent *extents,
			       size_t max_extents, size_t *extent_count)
{
	return CALL(r, VERB_LAYER_CHANGES, .id = layer_id, .other_id = since_id, .offset_bytes = offset_bytes,
		    .len_bytes = len_bytes, .out = extents, .data_bytes = max_extents * sizeof(*extents),
		    .item_bytes = sizeof(*extents), .count = extent_count);
}

static int calls_layer_checksums(struct replica *r, const struct uuid *layer_id, uint64_t offset_bytes,
				 uint64_t len_bytes, uint32_t *crcs)
{
	return CALL(r, VERB_LAYER_CHECKSUMS, .id = layer_id, .offset_bytes = offset_bytes,
		    .len_bytes = len_bytes, .out = crcs,
		    .data_bytes = u64_div_up(len_bytes, REPLICA_CHECKSUM_BYTES) * sizeof(*crcs));
}

static int calls_layer_hashes(struct replica *r, const struct uuid *layer_id, uint64_t seed,
			      uint64_t offset_bytes, uint64_t len_bytes, struct block_hash *hashes)
{
	return CALL(r, VERB_LAYER_HASHES, .id = layer_id, .seed = seed, .offset_bytes = offset_bytes,
		    .len_bytes = len_bytes, .out = hashes,
		    .data_bytes = len_bytes / REPLICA_CHECKSUM_BYTES * sizeof(*hashes));
}

static int calls_raw_read(struct replica *r, const struct uuid *layer_id, void *data, uint64_t offset_bytes)
{
	return CALL(r, VERB_RAW_READ, .id = layer_id, .offset_bytes = offset_bytes, .out = data,
		    .data_bytes = POOL_BLOCK_BYTES);
}

static int calls_unverified(struct replica *r, const struct uuid *layer_id, uint64_t offset_bytes,
			    uint64_t len_bytes, uint32_t *sums)
{
	return CALL(r, VERB_UNVERIFIED, .id = layer_id, .offset_bytes = offset_bytes, .len_bytes = len_bytes,
		    .out = sums, .data_bytes = len_bytes / REPLICA_CHECKSUM_BYTES * sizeof(*sums));
}

static int calls_replace(struct replica *r, const struct uuid *layer_id, const void *data,
			 uint64_t offset_bytes, uint64_t len_bytes)
{
	return CALL(r, VERB_REPLACE, .id = layer_id, .in = data, .data_bytes = len_bytes,
		    .offset_bytes = offset_bytes, .len_bytes = len_bytes);
}

static int calls_stored_checksums(struct replica *r, const struct uuid *layer_id, uint64_t offset_bytes,
				  uint64_t len_bytes, uint32_t *sums)
{
	return CALL(r, VERB_STORED_CHECKSUMS, .id = layer_id, .offset_bytes = offset_bytes,
		    .len_bytes = len_bytes, .out = sums,
		    .data_bytes = len_bytes / REPLICA_CHECKSUM_BYTES * sizeof(*sums));
}

static int calls_lose_with_checksums(struct replica *r, const uint32_t *sums, uint64_t offset_bytes,
				     uint64_t len_bytes, bool is_fill)
{
	return CALL(r, VERB_LOSE_WITH_CHECKSUMS, .offset_bytes = offset_bytes, .len_bytes = len_bytes,
		    .flags = is_fill, .in = sums,
		    .data_bytes = len_bytes / REPLICA_CHECKSUM_BYTES * sizeof(*sums));
}

static int calls_unchanged_skip(struct replica *r, const struct uuid *layer_id, const struct uuid *since_id,
				uint64_t offset_bytes, uint64_t *next_bytes)
{
	return CALL(r, VERB_UNCHANGED_SKIP, .id = layer_id, .other_id = since_id,
		    .offset_bytes = offset_bytes, .out = next_bytes, .data_bytes = sizeof(*next_bytes));
}

static int calls_space(struct replica *r, enum replica_space *out)
{
	return CALL(r, VERB_SPACE, .out = out, .data_bytes = sizeof(*out));
}

static int calls_layer_usage(struct replica *r, const struct uuid *layer_id, struct snapshot_usage *out)
{
	return CALL(r, VERB_LAYER_USAGE, .id = layer_id, .out = out, .data_bytes = sizeof(*out));
}

static int calls_join_begin(struct replica *r, const struct uuid *join_id, uint64_t size_bytes)
{
	return CALL(r, VERB_JOIN_BEGIN, .id = join_id, .len_bytes = size_bytes);
}

static int calls_fill(struct replica *r, const void *data, uint64_t offset_bytes, uint64_t len_bytes)
{
	return CALL(r, VERB_FILL, .in = data, .data_bytes = data ? len_bytes : 0,
		    .offset_bytes = offset_bytes, .len_bytes = len_bytes);
}

static int calls_fill_grow(struct replica *r, uint64_t size_bytes)
{
	return CALL(r, VERB_FILL_GROW, .len_bytes = size_bytes);
}

static int calls_fill_seal(struct replica *r, const struct uuid *layer_id, const char *name,
			   uint64_t created_wall_ns)
{
	return CALL(r, VERB_FILL_SEAL, .id = layer_id, .name = name, .created_wall_ns = created_wall_ns);
}

static int calls_join_end(struct replica *r)
{
	return CALL(r, VERB_JOIN_END);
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

static const struct replica_ops calls_ops = {
	.open = calls_open,
	.ping = calls_ping,
	.create = calls_create,
	.clone = calls_clone,
	.flatten = calls_flatten,
	.erase = calls_erase,
	.read = calls_read,
	.write = calls_write,
	.zero = calls_zero,
	.trim = calls_trim,
	.flush = calls_flush,
	.lose = calls_lose,
	.repair = calls_repair,
	.unverified = calls_unverified,
	.replace = calls_replace,
	.stored_checksums = calls_stored_checksums,
	.lose_with_checksums = calls_lose_with_checksums,
	.intents_set = calls_intents_set,
	.made_good = calls_made_good,
	.list_cut = calls_list_cut,
	.list_keep = calls_list_keep,
	.list_read = calls_list_read,
	.keep = calls_keep,
	.seal = calls_seal,
	.layer_delete = calls_layer_delete,
	.layer_rename = calls_layer_rename,
	.revert = calls_revert,
	.grow = calls_grow,
	.layers = calls_layers,
	.layer_read = calls_layer_read,
	.layer_extents = calls_layer_extents,
	.layer_changes = calls_layer_changes,
	.unchanged_skip = calls_unchanged_skip,
	.layer_checksums = calls_layer_checksums,
	.layer_hashes = calls_layer_hashes,
	.raw_read = calls_raw_read,
	.space = calls_space,
	.layer_usage = calls_layer_usage,
	.join_begin = calls_join_begin,
	.fill = calls_fill,
	.fill_grow = calls_fill_grow,
	.fill_seal = calls_fill_seal,
	.join_end = calls_join_end,
	.close = calls_close,
};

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
