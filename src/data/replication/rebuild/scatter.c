/*
 * scatter.c: copies a layer's small, scattered changes many at a time, without a look at the layers below.
 *
 * By windows, each page of a database costs several round trips, and each layer a walk of the whole volume's map.
 *
 * This does what the windows would do where nothing has to be compared: the rebuilding replica has changed nothing
 * there, and no in-sync replica more than the source. All else is left to the windows: long runs, lost blocks, and
 * any range in which a call has failed.
 */
#include "data/replication/rebuild/copier.h"

#define EXTENTS_MIN	 NARROW(16u, 2u)
#define EXTENTS_MAX	 1024u
#define STRIDE_BYTES	 NARROW(4 * GiB, 8 * MiB) /* bounds the metadata that one call reads */
#define RUN_BYTES_MAX	 PACER_PIECE_BYTES
#define FLIGHT_BYTES_MAX (2 * WINDOW_BYTES)

struct batch {
	struct copier *c;
	uint64_t begin_bytes, end_bytes;
	uint64_t windows_end_bytes; /* from end_bytes up to here, the range is left to the windows */
	struct vol_extent source[EXTENTS_MAX], other[EXTENTS_MAX];
	size_t count; /* of `source` */

	uint64_t flight_bytes, copied_bytes;
	bool has_failed;
	struct waitq run_done;
};

/* ---- which runs ---- */

static void batch_stop(struct batch *b, uint64_t at_bytes, uint64_t windows_end_bytes)
{
	if (at_bytes >= b->end_bytes)
		return;
	b->end_bytes = at_bytes;
	b->windows_end_bytes = windows_end_bytes;
}

/* Returns the count of extents. The batch ends where the answer does. */
static size_t batch_ask(struct batch *b, struct mirror_replica *r, const struct uuid *layer_id,
			struct vol_extent *out, size_t max)
{
	size_t count = 0;
	if (b->begin_bytes < b->end_bytes) {
		if (changes_ask(replica_hold(r), layer_id, b->c->base, b->begin_bytes,
				b->end_bytes - b->begin_bytes, out, max, &count))
			count = 0;
		replica_release(r);
	}
	if (count)
		batch_stop(b, extent_end(&out[count - 1]), 0);
	else
		batch_stop(b, b->begin_bytes, b->end_bytes);
	return count;
}

static void batch_plan(struct batch *b, size_t extents_max)
{
	struct copier *c = b->c;
	const struct set *s = c->m->set;
	const uint64_t epoch = s->view.epoch, departures = s->departures;
	b->count = batch_ask(b, c->from, &c->next->id, b->source, extents_max);
	for (const struct vol_extent *e = b->source; e < b->source + b->count; e++)
		if (extent_is_touched(e, true) &&
		    (e->len_bytes > RUN_BYTES_MAX || e->flags & VOL_EXTENT_LOST))
			batch_stop(b, e->offset_bytes, extent_end(e));

	const size_t own_count = c->catches_up ? 0 : batch_ask(b, c->to, NULL, b->other, 2);
	for (const struct vol_extent *e = b->other; e < b->other + own_count; e++)
		if (extent_is_touched(e, true))
			batch_stop(b, e->offset_bytes, extent_end(e));

	for_each_replica (r, c->m, may_have_surplus(c) ? s->in_sync & ~c->from->bit : 0) {
		const size_t count = batch_ask(b, r, &c->next->id, b->other, b->count);
		for (size_t i = 0, k = 0; i < b->count && k < count;) {
			const struct vol_extent *ours = &b->source[i], *theirs = &b->other[k];
			const uint64_t end_bytes = u64_min(extent_end(ours), extent_end(theirs));
			if (theirs->flags & ~ours->flags & VOL_EXTENT_CHANGED)
				batch_stop(b, u64_max(ours->offset_bytes, theirs->offset_bytes), end_bytes);
			i += extent_end(ours) == end_bytes;
			k += extent_end(theirs) == end_bytes;
		}
	}
	b->has_failed = s->view.epoch != epoch || s->departures != departures ||
			c->from->session->number != c->from_session;
}

/* ---- copying them ---- */

struct run {
	struct batch *batch;
	struct vol_extent extent;
};

static void run_main(void *arg)
{
	struct run *run = arg;
	struct batch *b = run->batch;
	struct copier *c = b->c;
	const uint64_t offset_bytes = run->extent.offset_bytes, len_bytes = run->extent.len_bytes;
	const bool is_hole = run->extent.flags & VOL_EXTENT_HOLE;
	uint8_t *data = is_hole ? NULL : rt_buf_try(c->m->buffers, len_bytes);
	bool is_done = is_hole;
	if (data)
		is_done = source_result(c, session_call(c->from, call_layer_read(&c->next->id, data,
										 offset_bytes, len_bytes))) ==
			  COPY_OK;
	is_done = is_done && copier_goes_on(c) &&
		  target_call(c, call_fill(data && !bytes_are_zero(data, len_bytes) ? data : NULL,
					   offset_bytes, len_bytes)) == COPY_OK;
	if (data)
		rt_buf_put(c->m->buffers, data, len_bytes);
	b->copied_bytes += data && is_done ? len_bytes : 0;
	b->has_failed |= !is_done;
	b->flight_bytes -= len_bytes;
	free(run);
	waitq_wake_all(&b->run_done);
}

/* Beside clients, or under a rate limit, it stops after one piece. Returns how many extents it has passed. */
static size_t batch_copy(struct batch *b)
{
	struct mirror *m = b->c->m;
	const uint64_t deadline_ns = mirror_now_ns(m) + PACER_CYCLE_NS;
	size_t i = 0;
	for (uint64_t begun_bytes = 0; i < b->count && b->source[i].offset_bytes < b->end_bytes; i++) {
		const struct vol_extent *e = &b->source[i];
		if (!extent_is_touched(e, true))
			continue;
		assert(e->len_bytes <= RUN_BYTES_MAX);
		while (b->flight_bytes + e->len_bytes > FLIGHT_BYTES_MAX)
			waitq_wait(&b->run_done);
		b->has_failed |= !copier_goes_on(b->c) || !session_is_open(b->c->from);
		if (b->has_failed)
			break;
		begun_bytes += e->len_bytes;
		if (begun_bytes > PACER_PIECE_BYTES &&
		    (rebuilds_of(m)->limit_bytes_per_s || mirror_now_ns(m) >= deadline_ns ||
		     !pacer_allows_full_speed(rebuild_work(m)))) {
			batch_stop(b, e->offset_bytes, 0);
			break;
		}
		struct run *run = mem_alloc(sizeof(*run));
		*run = (struct run){b, *e};
		run->extent.len_bytes = u64_min(extent_end(e), b->end_bytes) - e->offset_bytes;
		b->flight_bytes += run->extent.len_bytes;
		fiber_begin("mirror-fill-run", run_main, run);
	}
	while (b->flight_bytes)
		waitq_wait(&b->run_done);
	return i;
}

uint64_t scatter_copy(struct copier *c, struct scatter *s, uint64_t offset_bytes)
{
	assert(c->base && source_id(c, c->next) && offset_bytes < s->end_bytes);
	struct rate_limit limit;
	if (offset_bytes < s->windows_end_bytes || !piece_begin(c, &limit))
		return 0;
	struct batch *b = mem_zalloc(sizeof(*b));
	b->c = c;
	b->begin_bytes = offset_bytes;
	b->end_bytes = u64_min(offset_bytes + STRIDE_BYTES, s->end_bytes);
	waitq_init(&b->run_done);
	batch_plan(b, u64_min(EXTENTS_MIN + 4 * s->extents, NARROW(EXTENTS_MAX, 8u)));
	s->extents = batch_copy(b);
	if (b->has_failed)
		batch_stop(b, offset_bytes, b->end_bytes);
	else
		estimate_reduce(c, b->copied_bytes);
	limit.bytes = b->copied_bytes;
	history_of(c->to)->copied_bytes += b->copied_bytes;
	s->windows_end_bytes = u64_min(u64_align_up(b->windows_end_bytes, WINDOW_BYTES), s->end_bytes);
	const uint64_t len_bytes = b->end_bytes - offset_bytes;
	assert(len_bytes > 0 || s->windows_end_bytes > offset_bytes);
	free(b);
	piece_end(c, &limit, u64_min(limit.bytes, WINDOW_BYTES));
	fiber_yield(); /* local replicas may answer every call without suspending */
	return len_bytes;
}
