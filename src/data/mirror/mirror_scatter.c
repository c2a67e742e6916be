/*
 * mirror_scatter.c: a rebuild copies a layer's small, scattered changes many at a time, without a look at the layers below.
 *
 * By windows, each page of a database costs several round trips, and each layer a walk of the whole volume's map.
 *
 * This does what the windows would do where nothing has to be compared: the rebuilding replica has changed nothing there, and no member
 * more than the source. All else is left to the windows: long runs, lost blocks, and any range in which a call has failed.
 */
#include "data/mirror/mirror_fill.h"

#define EXTENTS_MIN	 NARROW(16u, 2u)
#define EXTENTS_MAX	 1024u
#define STRIDE_BYTES	 NARROW(4 * GiB, 8 * MiB) /* bounds the metadata that one call reads */
#define RUN_BYTES_MAX	 PACER_PIECE_BYTES
#define FLIGHT_BYTES_MAX (2 * WINDOW_BYTES)

struct batch {
	struct filling *f;
	uint64_t begin_bytes, end_bytes;
	uint64_t windows_end_bytes; /* from end_bytes up to here, the range is left to the windows */
	struct vol_extent source[EXTENTS_MAX], other[EXTENTS_MAX];
	size_t count; /* of `source` */

	uint64_t flight_bytes, copied_bytes;
	bool has_failed;
	struct waitq run_done;
};

static uint64_t end_of(const struct vol_extent *e)
{
	return e->offset_bytes + e->len_bytes;
}

/* ---- which runs ---- */

static void batch_stop(struct batch *b, uint64_t at_bytes, uint64_t windows_end_bytes)
{
	if (at_bytes >= b->end_bytes)
		return;
	b->end_bytes = at_bytes;
	b->windows_end_bytes = windows_end_bytes;
}

/* Returns their count. The batch ends where the answer does. */
static size_t changes_ask(struct batch *b, struct copy *c, const struct uuid *layer_id,
			  struct vol_extent *out, size_t max)
{
	const uint64_t session = c->session_number;
	size_t count = 0;
	if (c->session == MIRROR_OPEN && b->begin_bytes < b->end_bytes) {
		const int err = fill_changes_ask(mirror_copy_hold(c), layer_id, b->f->base, b->begin_bytes,
						 b->end_bytes - b->begin_bytes, out, max, &count);
		if (!mirror_copy_answered(c, session, err) || err || session != c->session_number)
			count = 0;
		mirror_copy_release(c);
	}
	if (count)
		batch_stop(b, end_of(&out[count - 1]), 0);
	else
		batch_stop(b, b->begin_bytes, b->end_bytes);
	return count;
}

/* As others_touched in mirror_fill.c. */
static void member_check(struct batch *b, struct copy *c)
{
	const size_t count = changes_ask(b, c, &b->f->next->id, b->other, b->count);
	for (size_t i = 0, k = 0; i < b->count && k < count;) {
		const struct vol_extent *ours = &b->source[i], *theirs = &b->other[k];
		const uint64_t end_bytes = u64_min(end_of(ours), end_of(theirs));
		if (theirs->flags & ~ours->flags & VOL_EXTENT_CHANGED)
			batch_stop(b, u64_max(ours->offset_bytes, theirs->offset_bytes), end_bytes);
		i += end_of(ours) == end_bytes;
		k += end_of(theirs) == end_bytes;
	}
}

static void batch_plan(struct batch *b, size_t extents_max)
{
	struct filling *f = b->f;
	const struct mirror *m = f->m;
	const uint64_t epoch = m->view.epoch, departures = m->departures;
	b->count = changes_ask(b, f->from, &f->next->id, b->source, extents_max);
	for (const struct vol_extent *e = b->source; e < b->source + b->count; e++)
		if (extent_is_touched(e, true) &&
		    (e->len_bytes > RUN_BYTES_MAX || e->flags & VOL_EXTENT_LOST))
			batch_stop(b, e->offset_bytes, end_of(e));

	const size_t own_count = f->catches_up ? 0 : changes_ask(b, f->to, NULL, b->other, 2);
	for (const struct vol_extent *e = b->other; e < b->other + own_count; e++)
		if (extent_is_touched(e, true))
			batch_stop(b, e->offset_bytes, end_of(e));

	for (uint32_t i = 0; layer_may_differ(f->base) && i < m->view.replica_count; i++)
		if (m->copies[i] != f->from && m->view.replicas[i].role == VIEW_MEMBER)
			member_check(b, m->copies[i]);
	b->has_failed = m->view.epoch != epoch || m->departures != departures ||
			f->from->session_number != f->from_session;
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
	struct filling *f = b->f;
	struct replica *from = f->from->replica, *to = f->to->replica;
	const struct vol_extent *e = &run->extent;
	const uint64_t len_bytes = e->len_bytes;
	uint8_t *data = NULL;
	bool is_done = true;
	if (!(e->flags & VOL_EXTENT_HOLE)) {
		data = rt_buf_try(f->m->buffers, len_bytes);
		is_done = data && fill_from_said(f, replica_run(from, call_layer_read(&f->next->id, data,
										      e->offset_bytes,
										      len_bytes))) == FILL_OK;
	}
	is_done = is_done && fill_goes_on(f) &&
		  fill_to_said(
			  f, replica_run(to, call_fill(data && !bytes_are_zero(data, len_bytes) ? data : NULL,
						       e->offset_bytes, len_bytes))) == FILL_OK;
	if (data)
		rt_buf_put(f->m->buffers, data, len_bytes);
	b->copied_bytes += data && is_done ? len_bytes : 0;
	b->has_failed |= !is_done;
	b->flight_bytes -= len_bytes;
	free(run);
	waitq_wake_all(&b->run_done);
}

/* Beside clients, or under a rate limit, it stops after one piece. Returns how many extents it has passed. */
static size_t batch_copy(struct batch *b)
{
	struct mirror *m = b->f->m;
	const uint64_t deadline_ns = rt_now_ns(m->rt) + PACER_CYCLE_NS;
	size_t i = 0;
	for (uint64_t begun_bytes = 0; i < b->count && b->source[i].offset_bytes < b->end_bytes; i++) {
		const struct vol_extent *e = &b->source[i];
		if (!extent_is_touched(e, true))
			continue;
		assert(e->len_bytes <= RUN_BYTES_MAX);
		while (b->flight_bytes + e->len_bytes > FLIGHT_BYTES_MAX)
			waitq_wait(&b->run_done);
		b->has_failed |= !fill_goes_on(b->f) || b->f->from->session != MIRROR_OPEN;
		if (b->has_failed)
			break;
		begun_bytes += e->len_bytes;
		if (begun_bytes > PACER_PIECE_BYTES &&
		    (m->options.fill_bytes_per_s || rt_now_ns(m->rt) >= deadline_ns ||
		     !pacer_allows_full_speed(mirror_rebuild_work(m)))) {
			batch_stop(b, e->offset_bytes, 0);
			break;
		}
		struct run *run = mem_alloc(sizeof(*run));
		*run = (struct run){b, *e};
		run->extent.len_bytes = u64_min(end_of(e), b->end_bytes) - e->offset_bytes;
		b->flight_bytes += run->extent.len_bytes;
		fiber_begin("mirror-fill-run", run_main, run);
	}
	while (b->flight_bytes)
		waitq_wait(&b->run_done);
	return i;
}

uint64_t fill_scattered(struct filling *f, struct scatter *s, uint64_t offset_bytes)
{
	assert(f->base && fill_source_id(f, f->next) && offset_bytes < s->end_bytes);
	struct rate_limit limit;
	if (offset_bytes < s->windows_end_bytes || !fill_piece_begin(f, &limit))
		return 0;
	struct batch *b = mem_zalloc(sizeof(*b));
	b->f = f;
	b->begin_bytes = offset_bytes;
	b->end_bytes = u64_min(offset_bytes + STRIDE_BYTES, s->end_bytes);
	waitq_init(&b->run_done);
	batch_plan(b, u64_min(EXTENTS_MIN + 4 * s->extents, NARROW(EXTENTS_MAX, 8u)));
	s->extents = batch_copy(b);
	if (b->has_failed)
		batch_stop(b, offset_bytes, b->end_bytes);
	else
		fill_estimate_reduce(f->to, b->copied_bytes);
	limit.bytes = b->copied_bytes;
	fill_count_copied(f->to, b->copied_bytes);
	s->windows_end_bytes = u64_min(u64_align_up(b->windows_end_bytes, WINDOW_BYTES), s->end_bytes);
	const uint64_t len_bytes = b->end_bytes - offset_bytes;
	assert(len_bytes > 0 || s->windows_end_bytes > offset_bytes);
	free(b);
	fill_piece_end(f, &limit, u64_min(limit.bytes, WINDOW_BYTES));
	fiber_yield(); /* local replicas may answer every call without suspending */
	return len_bytes;
}
