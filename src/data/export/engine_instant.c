/* engine_instant.c: clients' requests to a volume that is still being fetched. See engine_instant.h. */
#include "data/export/engine_instant_impl.h"

#define WRITE_BUFFERS_BYTES (16 * MiB)
#define SOURCE_SLOTS	    16u		      /* calls for clients, each with buffers of up to two pieces */
#define RETRY_NS	    (100 * NS_PER_MS) /* between checks of a waiting request */
#define SOURCE_RETRY_NS	    NS_PER_S
/* Up to this length, a zero or trim writes tombstones without asking the backup whether it has data there. */
#define SHORT_ZERO_BYTES (128 * KiB)

/* ---- sectors ---- */

void instant_lock(struct engine_instant *in, struct range *r, uint64_t offset_bytes, uint64_t len_bytes,
		  bool is_exclusive)
{
	mirror_range_lock(&in->ranges, r, offset_bytes, offset_bytes + len_bytes, is_exclusive);
}

bool instant_tombstones_to_zeroes(const struct engine_instant *in, uint8_t *data, uint64_t len_bytes)
{
	bool found = false;
	for (uint64_t at = 0; at < len_bytes; at += INSTANT_SECTOR_BYTES) {
		if (memcmp(data + at, in->tombstone, INSTANT_SECTOR_BYTES) != 0)
			continue;
		memset(data + at, 0, INSTANT_SECTOR_BYTES);
		found = true;
	}
	return found;
}

static bool has_zero_sector(const uint8_t *data, uint64_t len_bytes)
{
	for (uint64_t at = 0; at < len_bytes; at += INSTANT_SECTOR_BYTES)
		if (bytes_are_zero(data + at, INSTANT_SECTOR_BYTES))
			return true;
	return false;
}

/* Copies the backup's data over the absent sectors of `stored`. Returns whether that changed any. */
static bool absent_replace(uint8_t *stored, const uint8_t *backup, uint64_t len_bytes)
{
	bool changed = false;
	for (uint64_t at = 0; at < len_bytes; at += INSTANT_SECTOR_BYTES) {
		bool is_absent = bytes_are_zero(stored + at, INSTANT_SECTOR_BYTES);
		if (!is_absent || bytes_are_zero(backup + at, INSTANT_SECTOR_BYTES))
			continue;
		memcpy(stored + at, backup + at, INSTANT_SECTOR_BYTES);
		changed = true;
	}
	return changed;
}

/* Leaves out clusters of zeroes, so that the volume stays sparse. */
static int clusters_write(struct engine *e, const uint8_t *data, uint64_t offset_bytes, uint64_t len_bytes,
			  unsigned vol_flags)
{
	uint64_t run = 0;
	for (uint64_t at = 0, next; at < len_bytes; at = next) {
		next = u64_min(u64_align_up(offset_bytes + at + 1, POOL_CLUSTER_BYTES) - offset_bytes,
			       len_bytes);
		bool is_zero = bytes_are_zero(data + at, next - at);
		if (!is_zero && next < len_bytes)
			continue;
		uint64_t run_end = is_zero ? at : next;
		int err = run_end > run ? instant_stored(e)->write(e, data + run, offset_bytes + run,
								   run_end - run, vol_flags)
					: 0;
		if (err)
			return err;
		run = next;
	}
	return 0;
}

int instant_fill(struct engine *e, const uint8_t *backup, uint8_t *scratch, uint64_t offset_bytes,
		 uint64_t len_bytes, unsigned vol_flags)
{
	const struct engine_ops *stored = instant_stored(e);
	assert(len_bytes <= INSTANT_PIECE_BYTES);
	for (uint64_t done = 0; done < len_bytes;) {
		/* A run ends before a lost block, which cannot be read and stays as it is. */
		struct vol_extent extents[32];
		size_t count, i = 0;
		uint64_t at = offset_bytes + done, run_bytes = 0;
		bool has_data = false;
		int err =
			stored->extents(e, NULL, at, len_bytes - done, extents, ARRAY_COUNT(extents), &count);
		if (err)
			return err;
		assert(count > 0);
		for (; i < count && !(extents[i].flags & VOL_EXTENT_LOST); i++) {
			run_bytes += extents[i].len_bytes;
			has_data |= !(extents[i].flags & VOL_EXTENT_ZERO);
		}
		if (has_data)
			err = stored->read(e, scratch, at, run_bytes);
		else
			memset(scratch, 0, run_bytes);
		if (err)
			return err;
		bool has_changed = false;
		unsigned flags = vol_flags;
		for (uint64_t k = 0, from = 0; k < i; from += extents[k++].len_bytes) {
			if (!absent_replace(scratch + from, backup + done + from, extents[k].len_bytes))
				continue;
			has_changed = true;
			if (!(extents[k].flags & VOL_EXTENT_ZERO))
				flags |= instant_rewrite_flags(e);
		}
		/* What is there may be a client's write that is not durable yet, so VOL_FUA rewrites it. */
		if (has_changed || (vol_flags & VOL_FUA))
			err = clusters_write(e, scratch, at, run_bytes, flags);
		if (err)
			return err;
		done += run_bytes + (i < count ? extents[i].len_bytes : 0);
	}
	return 0;
}

/* ---- waiting for the backup ---- */

struct instant_waiter {
	struct list link;
	uint64_t since_ns;
};

/* A call of the source. It runs in a fiber of its own, so that a request can end while the backup does not answer. */
struct source_call {
	struct engine_instant *in;
	uint64_t offset_bytes, len_bytes;
	uint8_t *data; /* of a read: len_bytes, and as many of scratch. NULL: data_find */
	uint64_t run_offset_bytes, run_bytes;
	int err;
	bool is_running, is_given_up;
	struct waitq ended;
};

static void source_call_free(struct source_call *c)
{
	if (!c)
		return;
	if (c->is_running) {
		c->is_given_up = true;
		return;
	}
	c->in->source_slots_taken--;
	waitq_wake_one(&c->in->source_slot_freed);
	free(c->data);
	free(c);
}

static void source_call_main(void *arg)
{
	struct source_call *c = arg;
	struct engine_instant *in = c->in;
	const struct instant_source *s = in->source;
	struct rt *rt = fiber_move(rt_control(rt_current())); /* which has the backup's target */
	if (!s)
		c->err = OXE_NOTREADY;
	else if (c->data)
		c->err = s->read(s->ctx, c->data, c->offset_bytes, c->len_bytes);
	else
		c->err = s->data_find(s->ctx, c->offset_bytes, c->len_bytes, &c->run_offset_bytes,
				      &c->run_bytes);
	fiber_move(rt);
	c->is_running = false;
	waitq_wake_all(&c->ended);
	if (c->is_given_up)
		source_call_free(c);
	group_done(&in->source_calls);
}

int engine_instant_check(struct engine *e)
{
	if (e->is_job && e->is_abandoned)
		return OXE_SHUTDOWN;
	if (!e->target.mirror)
		return pool_has_failed(e->target.pool) ? OXE_FAILED : 0;
	return e->instant->history == mirror_history(e->target.mirror->mirror)
		       ? engine_mirror_over(e->target.mirror)
		       : OXE_FENCED;
}

/* Why a request is to wait no longer. A revoked client's must end, because its successor waits for that (V13). */
static int waiter_check(struct engine *e, const struct instant_waiter *w)
{
	if (e->is_abandoned && rt_now_ns(e->rt) >= w->since_ns + ENGINE_ABANDONED_NS)
		return OXE_SHUTDOWN;
	return e->gate == ENGINE_GATE_REFUSED ? e->refusal : engine_instant_check(e);
}

/* Asks until the backup answers: (*out)->err is then 0, or OXE_CORRUPT of a read. *out is NULL if the range was fetched meanwhile. */
static int source_ask(struct engine *e, bool is_read, uint64_t offset_bytes, uint64_t len_bytes,
		      struct source_call **out)
{
	struct engine_instant *in = e->instant;
	struct instant_waiter waiter = {.since_ns = rt_now_ns(e->rt)};
	struct source_call *c = NULL;
	uint64_t retry_ns = 0;
	int err;
	*out = NULL;
	list_add_tail(&in->waiters, &waiter.link);
	while (!(err = waiter_check(e, &waiter)) && offset_bytes + len_bytes > in->fetched_bytes) {
		uint64_t now_ns = rt_now_ns(e->rt);
		if (c && c->is_running) {
			waitq_wait_until(&c->ended, now_ns + RETRY_NS);
		} else if (c && (!c->err || (is_read && c->err == OXE_CORRUPT))) {
			*out = c;
			break;
		} else if (c) {
			source_call_free(c);
			c = NULL;
			retry_ns = now_ns + SOURCE_RETRY_NS;
		} else if (!in->source || now_ns < retry_ns) {
			if (waitq_wait_until(&in->source_changed, now_ns + RETRY_NS))
				retry_ns = 0;
		} else if (in->source_slots_taken == SOURCE_SLOTS) {
			waitq_wait_until(&in->source_slot_freed, now_ns + RETRY_NS);
		} else {
			c = mem_zalloc(sizeof(*c));
			*c = (struct source_call){.in = in,
						  .offset_bytes = offset_bytes,
						  .len_bytes = len_bytes,
						  .is_running = true};
			c->data = is_read ? mem_alloc_aligned(RT_IO_ALIGN, 2 * len_bytes) : NULL;
			waitq_init(&c->ended);
			in->source_slots_taken++;
			group_add(&in->source_calls, 1);
			fiber_spawn_big(e->rt, "instant-read", source_call_main, c);
		}
	}
	list_del(&waiter.link);
	if (!*out)
		source_call_free(c);
	return err;
}

void engine_instant_source_set(struct engine *e, const struct instant_source *source)
{
	RT_CLAIM(e->rt);
	struct engine_instant *in = e->instant;
	assert(!source || !in->source);
	in->source = source;
	if (in->fetched_bytes == in->size_bytes) /* it may repair blocks beyond the one that is stuck */
		in->stuck_bytes = in->size_bytes;
	waitq_wake_all(&in->source_changed);
	if (!source)
		group_wait(&in->source_calls);
}

/* ---- reads ---- */

static int request_check(struct engine *e, uint64_t offset_bytes, uint64_t len_bytes)
{
	uint64_t end_bytes;
	if (!u64_add_checked(offset_bytes, len_bytes, &end_bytes) || end_bytes > e->instant->size_bytes)
		return OXE_RANGE;
	return u64_is_aligned(offset_bytes | len_bytes, instant_stored(e)->info(e)->lba_bytes) ? 0
											       : OXE_ALIGN;
}

static uint64_t piece_bytes(uint64_t offset_bytes, uint64_t end_bytes)
{
	return u64_min(u64_align_up(offset_bytes + 1, INSTANT_PIECE_BYTES), end_bytes) - offset_bytes;
}

/* Reads a range within one piece with the backup's help, and keeps its clusters so that the next read does not have to. */
static int read_through(struct engine *e, uint8_t *data, uint64_t offset_bytes, uint64_t len_bytes)
{
	struct engine_instant *in = e->instant;
	uint64_t begin = u64_align_down(offset_bytes, POOL_CLUSTER_BYTES),
		 end = u64_min(u64_align_up(offset_bytes + len_bytes, POOL_CLUSTER_BYTES), in->size_bytes);
	struct source_call *call;
	struct range range;
	int err = source_ask(e, true, begin, end - begin, &call);
	if (err)
		return err;
	instant_lock(in, &range, begin, end - begin, true);
	/* The position moves by whole pieces, so it is either below this range or beyond it. */
	bool is_fetched = !call || end <= in->fetched_bytes;
	err = instant_stored(e)->read(e, data, offset_bytes, len_bytes);
	if (!err && !is_fetched && call->err) {
		err = has_zero_sector(data, len_bytes) ? OXE_IO : 0;
	} else if (!err && !is_fetched) {
		const uint8_t *backup = call->data;
		(void)absent_replace(data, backup + (offset_bytes - begin), len_bytes);
		/* The client has its answer even if there is no space to keep it. */
		if (bytes_are_zero(backup, end - begin) ||
		    instant_fill(e, backup, call->data + (end - begin), begin, end - begin, VOL_FUA) == 0)
			for (uint64_t c = begin / POOL_CLUSTER_BYTES; c * POOL_CLUSTER_BYTES < end; c++)
				in->filled[c % INSTANT_FILLED_SLOTS] = (uint32_t)c + 1;
	}
	mirror_range_unlock(&in->ranges, &range);
	source_call_free(call);
	return err;
}

/* Of a piece, one bit per cluster: where zeroes are known to be zeroes. */
static uint32_t clusters_filled(const struct engine_instant *in, uint64_t offset_bytes)
{
	static_assert(VOLUME_SIZE_MAX / POOL_CLUSTER_BYTES < UINT32_MAX, "a slot holds a cluster's number");
	uint64_t first = u64_align_down(offset_bytes, INSTANT_PIECE_BYTES) / POOL_CLUSTER_BYTES;
	uint32_t mask = 0;
	if (offset_bytes < in->fetched_bytes)
		return UINT32_MAX;
	for (uint32_t i = 0; i < INSTANT_PIECE_BYTES / POOL_CLUSTER_BYTES; i++)
		mask |= (uint32_t)(in->filled[(first + i) % INSTANT_FILLED_SLOTS] == first + i + 1) << i;
	return mask;
}

static int piece_read(struct engine *e, uint8_t *data, uint64_t offset_bytes, uint64_t len_bytes)
{
	/* Before the read: a cluster that is filled during it may still be returned as zeroes. */
	uint32_t filled = clusters_filled(e->instant, offset_bytes);
	int err = instant_stored(e)->read(e, data, offset_bytes, len_bytes);

	/* Only runs of clusters with absent sectors go to the backup, so that damage in others does no harm. */
	uint64_t run = 0;
	for (uint64_t at = 0, next; !err && at < len_bytes; at = next) {
		next = u64_min(u64_align_up(offset_bytes + at + 1, POOL_CLUSTER_BYTES) - offset_bytes,
			       len_bytes);
		uint64_t index = (offset_bytes + at) % INSTANT_PIECE_BYTES / POOL_CLUSTER_BYTES;
		bool has_absent = !(filled >> index & 1) && has_zero_sector(data + at, next - at);
		if (has_absent && next < len_bytes)
			continue;
		uint64_t run_end = has_absent ? next : at;
		if (run_end > run)
			err = read_through(e, data + run, offset_bytes + run, run_end - run);
		run = next;
	}
	if (!err)
		(void)instant_tombstones_to_zeroes(e->instant, data, len_bytes);
	return err;
}

static int instant_read(struct engine *e, void *data, uint64_t offset_bytes, uint64_t len_bytes)
{
	int err = request_check(e, offset_bytes, len_bytes);
	for (uint64_t done = 0, step; !err && done < len_bytes; done += step) {
		step = piece_bytes(offset_bytes + done, offset_bytes + len_bytes);
		err = piece_read(e, (uint8_t *)data + done, offset_bytes + done, step);
	}
	return err;
}

/* Whatever is not fetched counts as data, so this never waits for the backup. */
static int instant_extents(struct engine *e, const char *since_snapshot, uint64_t offset_bytes,
			   uint64_t len_bytes, struct vol_extent *extents, size_t max_extents,
			   size_t *extent_count)
{
	uint64_t fetched_bytes = e->instant->fetched_bytes;
	int err = request_check(e, offset_bytes, len_bytes);
	if (err)
		return err;
	if (offset_bytes < fetched_bytes || len_bytes == 0 || max_extents == 0)
		return instant_stored(e)->extents(
			e, since_snapshot, offset_bytes,
			u64_min(len_bytes, u64_max(fetched_bytes, offset_bytes) - offset_bytes), extents,
			max_extents, extent_count);
	extents[0] = (struct vol_extent){.offset_bytes = offset_bytes,
					 .len_bytes = len_bytes,
					 .flags = since_snapshot ? VOL_EXTENT_CHANGED : 0};
	*extent_count = 1;
	return 0;
}

/* ---- writes ---- */

/* Writes at most one piece of `data`, or of zeroes if that is NULL. Above the fetch position, zero sectors become tombstones. */
static int piece_write(struct engine *e, const uint8_t *data, uint64_t offset_bytes, uint64_t len_bytes,
		       unsigned vol_flags)
{
	struct engine_instant *in = e->instant;
	struct range range;
	bool has_zeroes = !data || (offset_bytes >= in->fetched_bytes && has_zero_sector(data, len_bytes));
	uint8_t *copy = has_zeroes ? rt_buf_get(in->write_buffers, len_bytes) : NULL;
	instant_lock(in, &range, offset_bytes, len_bytes, false);
	/* The position may have passed meanwhile, and the second pass would then miss a tombstone. */
	bool needs_tombstones = copy && offset_bytes >= in->fetched_bytes;
	for (uint64_t at = 0; copy && at < len_bytes; at += INSTANT_SECTOR_BYTES) {
		if (data && !bytes_are_zero(data + at, INSTANT_SECTOR_BYTES))
			memcpy(copy + at, data + at, INSTANT_SECTOR_BYTES);
		else if (needs_tombstones)
			memcpy(copy + at, in->tombstone, INSTANT_SECTOR_BYTES);
		else
			memset(copy + at, 0, INSTANT_SECTOR_BYTES);
	}
	if (needs_tombstones)
		instant_region_note(in, offset_bytes);
	int err = instant_stored(e)->write(e, copy ? copy : data, offset_bytes, len_bytes, vol_flags);
	mirror_range_unlock(&in->ranges, &range);
	if (copy)
		rt_buf_put(in->write_buffers, copy, len_bytes);
	return err;
}

static int pieces_write(struct engine *e, const uint8_t *data, uint64_t offset_bytes, uint64_t len_bytes,
			unsigned vol_flags)
{
	int err = 0;
	for (uint64_t done = 0, step; !err && done < len_bytes; done += step) {
		step = piece_bytes(offset_bytes + done, offset_bytes + len_bytes);
		err = piece_write(e, data ? data + done : NULL, offset_bytes + done, step, vol_flags);
	}
	return err;
}

static int instant_write(struct engine *e, const void *data, uint64_t offset_bytes, uint64_t len_bytes,
			 unsigned vol_flags)
{
	int err = request_check(e, offset_bytes, len_bytes);
	return err ? err : pieces_write(e, data, offset_bytes, len_bytes, vol_flags);
}

/* Zeroes or trims a range. It takes tombstones only where the backup has data that is not fetched yet. */
static int range_clear(struct engine *e, uint64_t offset_bytes, uint64_t len_bytes, unsigned vol_flags,
		       bool is_trim)
{
	struct engine_instant *in = e->instant;
	uint64_t end_bytes = offset_bytes + len_bytes;
	int err = 0;
	for (uint64_t at = offset_bytes; !err && at < end_bytes;) {
		/* Plain zeroes from `at`, then tombstones from plain_end to tombstones_end. */
		uint64_t plain_end = at, tombstones_end = end_bytes;
		if (at < in->fetched_bytes) {
			plain_end = tombstones_end = u64_min(in->fetched_bytes, end_bytes);
		} else if (len_bytes > SHORT_ZERO_BYTES) {
			uint64_t begin = u64_align_down(at, POOL_BLOCK_BYTES);
			struct source_call *call;
			err = source_ask(e, false, begin, u64_align_up(end_bytes, POOL_BLOCK_BYTES) - begin,
					 &call);
			if (err)
				return err;
			plain_end = end_bytes;
			if (call && call->run_bytes > 0) {
				plain_end = u64_max(call->run_offset_bytes, at);
				tombstones_end = u64_min(call->run_offset_bytes + call->run_bytes, end_bytes);
			}
			source_call_free(call);
		}
		if (plain_end > at) {
			struct range range;
			instant_lock(in, &range, at, plain_end - at, false);
			err = is_trim ? instant_stored(e)->trim(e, at, plain_end - at)
				      : instant_stored(e)->zero(e, at, plain_end - at, vol_flags);
			mirror_range_unlock(&in->ranges, &range);
		}
		if (!err)
			err = pieces_write(e, NULL, plain_end, tombstones_end - plain_end,
					   vol_flags & VOL_FUA);
		at = tombstones_end;
	}
	return err;
}

static int instant_zero(struct engine *e, uint64_t offset_bytes, uint64_t len_bytes, unsigned vol_flags)
{
	int err = request_check(e, offset_bytes, len_bytes);
	return err ? err : range_clear(e, offset_bytes, len_bytes, vol_flags, false);
}

/* As vol_trim, it leaves blocks alone that it covers only in part. */
static int instant_trim(struct engine *e, uint64_t offset_bytes, uint64_t len_bytes)
{
	int err = request_check(e, offset_bytes, len_bytes);
	if (err)
		return err;
	uint64_t begin = u64_align_up(offset_bytes, POOL_BLOCK_BYTES),
		 end = u64_align_down(offset_bytes + len_bytes, POOL_BLOCK_BYTES);
	return begin < end ? range_clear(e, begin, end - begin, 0, true) : 0;
}

static int instant_flush(struct engine *e)
{
	struct engine_instant *in = e->instant;
	int err = instant_stored(e)->flush(e);
	in->flush_failures += err != 0;
	return err;
}

int engine_instant_flush_result(struct engine *e, int err)
{
	struct engine_instant *in = e->instant;
	if (!err)
		err = in->unreported_flush_err;
	in->unreported_flush_err = 0;
	return err;
}

/* ---- handles ---- */

static int instant_open(struct engine *e)
{
	return instant_stored(e)->open(e);
}

static void instant_close(struct engine *e)
{
	instant_stored(e)->close(e);
}

static int instant_wait(struct engine *e, uint64_t deadline_ns)
{
	return instant_stored(e)->wait(e, deadline_ns);
}

static const struct vol_info *instant_info(struct engine *e)
{
	return instant_stored(e)->info(e);
}

static void instant_snapshot_walk(const struct engine *e, bool (*fn)(void *ctx, const char *snapshot),
				  void *ctx)
{
	instant_stored(e)->snapshot_walk(e, fn, ctx);
}

static const struct engine_ops instant_ops = {
	.open = instant_open,
	.close = instant_close,
	.wait = instant_wait,
	.info = instant_info,
	.read = instant_read,
	.write = instant_write,
	.zero = instant_zero,
	.trim = instant_trim,
	.flush = instant_flush,
	.extents = instant_extents,
	.snapshot_walk = instant_snapshot_walk,
};

static struct engine_instant *instant_new(struct engine *e, const struct incomplete *marker)
{
	struct engine_instant *in = mem_zalloc(sizeof(*in));
	bool is_fetched = marker->kind == INCOMPLETE_INSTANT_CLEANUP;
	in->marker = *marker;
	in->history = e->target.mirror ? mirror_history(e->target.mirror->mirror) : 0;
	in->stuck_bytes = in->size_bytes = engine_info(e)->size_bytes;
	in->cursor_bytes = in->fetched_bytes =
		is_fetched ? in->size_bytes : u64_min(marker->done_bytes, in->size_bytes);
	in->cleaned_bytes = is_fetched ? u64_min(marker->done_bytes, in->size_bytes) : 0;
	/* This is stored data (docs/internals/format.md): another version must derive the same bytes. */
	for (uint32_t at = 0; at < INSTANT_SECTOR_BYTES; at += 32) {
		memcpy(in->tombstone + at, "oxbow.tombstone\n", 16);
		memcpy(in->tombstone + at + 16, marker->snapshot_id.b, 16);
	}
	mirror_ranges_init(&in->ranges);
	in->write_buffers = rt_bufpool_new(e->rt, WRITE_BUFFERS_BYTES);
	group_init(&in->source_calls);
	waitq_init(&in->source_slot_freed);
	waitq_init(&in->source_changed);
	list_init(&in->waiters);
	return in;
}

static bool is_attached(const struct engine *e)
{
	const struct engine_instant *in = e->instant;
	return in && !in->is_done &&
	       (!e->target.mirror || in->history == mirror_history(e->target.mirror->mirror));
}

bool engine_instant_is_missed(const struct engine *e)
{
	struct incomplete marker;
	return !is_attached(e) && engine_marker_find(&e->target, &marker) &&
	       incomplete_is_instant(marker.kind);
}

void engine_instant_attach(struct engine *e)
{
	RT_CLAIM(e->rt);
	struct incomplete marker;
	const struct engine *other;
	if (e->instant || engine_target_is_snapshot(&e->target) || !engine_marker_find(&e->target, &marker) ||
	    !incomplete_is_instant(marker.kind))
		return;
	list_for_each (other, &e->set->open, link)
		if (engine_target_equal(&other->target, &e->target) && is_attached(other))
			e->instant = other->instant;
	if (!e->instant)
		e->instant = instant_new(e, &marker);
	e->instant->handle_count++;
	e->ops = &instant_ops;
}

void engine_instant_detach(struct engine *e)
{
	struct engine_instant *in = e->instant;
	if (!in || --in->handle_count > 0)
		return;
	assert(!in->source && in->source_slots_taken == 0 && list_empty(&in->waiters));
	rt_bufpool_free(in->write_buffers);
	free(in);
}

void engine_abandon(struct engine *e)
{
	e->is_abandoned = true;
	if (e->route)
		engine_route_abandon(e);
}

bool engines_instant_status(const struct engines *set, const struct uuid *volume_id,
			    struct instant_status *out)
{
	const struct engine *e;
	const struct engine_instant *in = NULL;
	struct rt *rt = NULL;
	*out = (struct instant_status){0};
	list_for_each (e, &set->open, link) {
		if (!engine_is_of_volume(e, volume_id) || !is_attached(e))
			continue;
		in = e->instant;
		rt = e->rt;
		out->has_job |= e->is_job;
	}
	if (!in)
		return false;
	RT_CLAIM(rt);
	out->size_bytes = in->size_bytes;
	out->done_bytes = in->cursor_bytes;
	const struct instant_waiter *w;
	list_for_each (w, &in->waiters, link)
		if (out->waiting_count++ == 0)
			out->waiting_ns = rt_now_ns(set->rt) - w->since_ns;
	return true;
}

void engines_instant_release(struct engines *set, const struct uuid *volume_id)
{
	uint64_t deadline_ns = rt_now_ns(set->rt) + 10 * NS_PER_S;
	while (engines_open_count(set, volume_id) == 0 && rt_now_ns(set->rt) < deadline_ns) {
		struct engine *e, *job = NULL;
		list_for_each (e, &set->open, link)
			if (e->is_job && engine_is_of_volume(e, volume_id))
				job = e;
		if (!job)
			return;
		engine_abandon(job);
		fiber_sleep(20 * NS_PER_MS);
	}
}
