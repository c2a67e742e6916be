/*
 * window.c: one window of a layer, compared and copied.
 *
 * Blocks of which the replica's old head has a version are compared by hash, and the others are just copied.
 *
 * What nobody can supply is lost on the replica too, and no reason to wait for ever: a volume can be moved off a disk
 * that fails. What the sources are known to differ in is lost without a checksum, unless most of them agree, because a
 * guess would give one version a majority.
 */
#include "data/replication/rebuild/copier.h"

#define WRITES_BEHIND_MAX 4u

/* ---- reading ahead ---- */

/* With one read at a time, the source's disk would idle during each round trip. Only runs of whole windows of a sealed
 * layer are read ahead, so each run wastes one window at most. */
struct read_ahead {
	struct mirror_replica *from; /* held */
	struct uuid layer_id;
	uint64_t session, offset_bytes;
	uint8_t *data; /* a window of m->buffers */
	int err;
	struct rt_group done;
};

/* NULL: not now. Only at full speed, because the call outlasts its piece (pacer.h). */
static uint8_t *spare_buffer(struct mirror *m)
{
	return pacer_allows_full_speed(rebuild_work(m)) ? rt_buf_try(m->buffers, WINDOW_BYTES) : NULL;
}

static void ahead_run(void *arg)
{
	struct read_ahead *a = arg;
	a->err = session_call(a->from, call_layer_read(&a->layer_id, a->data, a->offset_bytes, WINDOW_BYTES));
	group_done(&a->done);
}

static struct read_ahead *ahead_start(struct copier *c, uint64_t offset_bytes)
{
	uint8_t *data = offset_bytes + WINDOW_BYTES <= c->next->size_bytes ? spare_buffer(c->m) : NULL;
	if (!data)
		return NULL;
	struct read_ahead *a = mem_alloc(sizeof(*a));
	*a = (struct read_ahead){replica_hold(c->from), c->next->id, c->from_session, offset_bytes, data};
	group_init(&a->done);
	group_add(&a->done, 1);
	fiber_begin("mirror-fill-read", ahead_run, a);
	return a;
}

void read_ahead_end(struct copier *c)
{
	struct read_ahead *a = c->ahead;
	if (!a)
		return;
	group_wait(&a->done);
	replica_release(a->from);
	rt_buf_put(c->m->buffers, a->data, WINDOW_BYTES);
	free(a);
	c->ahead = NULL;
}

/* Into c->data. */
static enum copy_result sealed_read(struct copier *c, uint64_t offset_bytes, uint64_t len_bytes)
{
	struct read_ahead *a = c->ahead;
	assert(!a || uuid_equal(&a->layer_id, &c->next->id));
	const bool is_whole = len_bytes == WINDOW_BYTES;
	const bool is_in_run = is_whole && offset_bytes && offset_bytes == c->run_end_bytes;
	c->run_end_bytes = is_whole ? offset_bytes + len_bytes : 0;
	struct read_ahead *next = is_in_run ? ahead_start(c, c->run_end_bytes) : NULL;
	int err;
	if (a && is_whole && a->offset_bytes == offset_bytes && a->from == c->from &&
	    a->session == c->from_session) {
		group_wait(&a->done);
		err = a->err;
		if (!err)
			memcpy(c->data, a->data, len_bytes);
	} else {
		err = session_call(c->from, call_layer_read(&c->next->id, c->data, offset_bytes, len_bytes));
	}
	read_ahead_end(c);
	c->ahead = next;
	return source_read_result(c, c->next, offset_bytes, len_bytes, err);
}

/* Into c->data, or with `hashes` only those. A write to the head must not tear what is read. */
static enum copy_result source_read(struct copier *c, uint64_t offset_bytes, uint64_t len_bytes,
				    struct block_hash *hashes)
{
	struct range range;
	const struct uuid *id = source_id(c, c->next);
	if (!id)
		gate_range_lock(c->m, &range, offset_bytes, offset_bytes + len_bytes, false);
	const int err = hashes ? hashes_ask(c->from, id, offset_bytes, len_bytes, hashes)
			       : session_call(c->from, call_layer_read(id, c->data, offset_bytes, len_bytes));
	if (!id)
		gate_range_unlock(c->m, &range);
	return source_read_result(c, c->next, offset_bytes, len_bytes, err);
}

/* ---- writing behind ---- */

struct write_behind {
	struct copier *c;
	uint8_t *data; /* a window of m->buffers */
	uint64_t offset_bytes, len_bytes;
};

static void write_behind_run(void *arg)
{
	struct write_behind *w = arg;
	struct copier *c = w->c;
	if (target_call(c, call_fill(w->data, w->offset_bytes, w->len_bytes)) != COPY_OK)
		c->has_failed_write = true;
	rt_buf_put(c->m->buffers, w->data, WINDOW_BYTES);
	free(w);
	c->writes_behind--;
	waitq_wake_all(&c->write_done);
}

enum copy_result writes_wait(struct copier *c, uint32_t left_max, enum copy_result result)
{
	while (c->writes_behind > left_max)
		waitq_wait(&c->write_done);
	return c->has_failed_write ? COPY_OVER : result;
}

/* Starts to write c->data, and replaces that buffer. */
static bool write_behind_start(struct copier *c, uint64_t offset_bytes, uint64_t len_bytes)
{
	uint8_t *next = spare_buffer(c->m);
	if (!next)
		return false;
	struct write_behind *w = mem_alloc(sizeof(*w));
	*w = (struct write_behind){c, c->data, offset_bytes, len_bytes};
	c->data = next;
	c->writes_behind++;
	fiber_begin("mirror-fill-write", write_behind_run, w);
	return true;
}

/* ---- copying ---- */

static enum copy_result run_copy(struct copier *c, struct copy_window *w, uint64_t first, uint64_t count)
{
	struct mirror *m = c->m;
	const uint64_t offset_bytes = w->offset_bytes + first * POOL_BLOCK_BYTES;
	const uint64_t len_bytes = u64_min(count * POOL_BLOCK_BYTES, w->len_bytes - first * POOL_BLOCK_BYTES);
	/* A trim or a resync can mark gigabytes as changed and empty. Reading them would send all those zeroes. */
	const bool is_hole = !memchr(&w->is_hole[first], false, count);
	struct vote vote = {&c->next->id, offset_bytes, len_bytes, c->data};
	enum copy_result result;
	if (!is_hole) {
		result = source_id(c, c->next) && !sources_may_differ(m)
				 ? sealed_read(c, offset_bytes, len_bytes)
				 : source_read(c, offset_bytes, len_bytes, NULL);
		if (result != COPY_OK)
			return result;
		if (sources_may_differ(m)) {
			if (!source_id(c, c->next))
				return seal_ask(c);
			c->has_switched = true;
			if (!vote_run(m, m->set->in_sync, &vote))
				return COPY_AGAIN;
		}
		history_of(c->to)->copied_bytes += len_bytes;
		w->copied_bytes += len_bytes;
		/* In the same step, or the reported total would be too large until the window ends. */
		const uint64_t counted_bytes = u64_min(len_bytes, w->estimated_bytes);
		w->estimated_bytes -= counted_bytes;
		estimate_reduce(c, counted_bytes);
	}
	const bool is_zero = is_hole || bytes_are_zero(c->data, len_bytes);
	if (!is_zero && !memchr(vote.is_undecided, true, WINDOW_BLOCKS) &&
	    write_behind_start(c, offset_bytes, len_bytes))
		return writes_wait(c, WRITES_BEHIND_MAX - 1, COPY_OK);
	result = target_call(c, call_fill(is_zero ? NULL : c->data, offset_bytes, len_bytes));
	for (uint64_t b = 0, run; result == COPY_OK && (run = run_next(vote.is_undecided, WINDOW_BLOCKS, &b));
	     b += run) {
		LOG_WARN("block.undecided",
			 "the in-sync replicas differ in these blocks, so the rebuilding replica gets "
			 "neither version",
			 F_VOLUME(m), F_POOL(c->to), F_U64("offset", offset_bytes + b * POOL_BLOCK_BYTES),
			 F_U64("blocks", run));
		result = target_call(
			c, call_lose(offset_bytes + b * POOL_BLOCK_BYTES, run * POOL_BLOCK_BYTES, true));
	}
	return result;
}

/* What the replica has, and has right, is no longer touched. If it cannot read the window, it gets all of it. */
static enum copy_result window_compare(struct copier *c, struct copy_window *w)
{
	struct block_hash theirs[WINDOW_BLOCKS], ours[WINDOW_BLOCKS];
	enum copy_result result = source_read(c, w->offset_bytes, w->len_bytes, theirs);
	const int err = result == COPY_OK ? hashes_ask(c->to, NULL, w->offset_bytes, w->len_bytes, ours) : 0;
	if (err && !is_unreadable(err))
		result = target_result(c, err);
	history_of(c->to)->compared_bytes += w->len_bytes;
	for (uint64_t b = 0; result == COPY_OK && !err && b < w->len_bytes / POOL_BLOCK_BYTES; b++)
		w->touched[b] &= !w->has[b] || !block_hash_equal(theirs[b], ours[b]);
	return result;
}

/* A resync marks a lost block only on those that had another version of it, and the replica may have got that
 * version. An in-sync replica that cannot tell may have changed any block. */
static enum copy_result others_touched(struct copier *c, const struct copy_window *w, bool *touched)
{
	struct mirror *m = c->m;
	const uint64_t epoch = m->set->view.epoch, departures = m->set->departures;
	for_each_replica (r, m, may_have_surplus(c) ? m->set->in_sync & ~c->from->bit : 0) {
		const int err = touched_ask(replica_hold(r), source_id(c, c->next), &c->base->id,
					    w->offset_bytes, w->len_bytes, touched, NULL);
		replica_release(r);
		if (call_is_lost(err) || m->set->view.epoch != epoch || m->set->departures != departures)
			return COPY_AGAIN;
		if (err)
			memset(touched, true, WINDOW_BLOCKS);
	}
	return COPY_OK;
}

/* Finds the blocks of which either side says something that the layer below does not. */
static enum copy_result window_touched(struct copier *c, struct copy_window *w)
{
	bool our_holes[WINDOW_BLOCKS] = {false}, elsewhere[WINDOW_BLOCKS] = {false};
	const struct uuid *base_id = layer_id_of(c->base);
	enum copy_result result =
		source_result(c, touched_ask(c->from, source_id(c, c->next), base_id, w->offset_bytes,
					     w->len_bytes, w->touched, w->is_hole));
	if (result == COPY_OK && !c->catches_up)
		result = target_result(c, touched_ask(c->to, NULL, base_id, w->offset_bytes, w->len_bytes,
						      w->has, our_holes));
	if (result == COPY_OK)
		result = others_touched(c, w, elsewhere);
	for (uint64_t b = 0; b < WINDOW_BLOCKS; b++) {
		w->estimated_bytes += w->touched[b] && !w->is_hole[b] ? POOL_BLOCK_BYTES : 0;
		w->has[b] |= w->is_hole[b] && !our_holes[b] && may_have_surplus(c);
		w->has[b] |= elsewhere[b] && !w->touched[b] && !w->is_hole[b];
		w->has_any |= w->has[b];
		w->touched[b] |= w->has[b];
	}
	return result;
}

/* No window lies in two regions. */
uint64_t missed_next(const struct mirror_replica *r, uint64_t offset_bytes)
{
	const struct view_replica *e = replica_entry(r);
	const uint64_t region =
		regions_next(&e->missed, (uint32_t)u64_min(offset_bytes >> e->missed_shift, REPLICA_REGIONS));
	return region == REPLICA_REGIONS ? UINT64_MAX : u64_max(offset_bytes, region << e->missed_shift);
}

static enum copy_result window_try(struct copier *c, struct copy_window *w)
{
	struct rate_limit limit;
	enum copy_result result = COPY_OK;
	if (!piece_begin(c, &limit))
		return COPY_OVER;
	*w = (struct copy_window){w->offset_bytes, w->len_bytes};
	if (goes_by_regions(c)) {
		w->has_any = missed_next(c->to, w->offset_bytes) == w->offset_bytes;
		memset(w->touched, w->has_any, sizeof(w->touched));
		memset(w->has, w->has_any, sizeof(w->has));
	} else {
		result = window_touched(c, w);
	}
	if (result == COPY_OK && w->has_any)
		result = window_compare(c, w);
	const uint64_t count = u64_div_up(w->len_bytes, POOL_BLOCK_BYTES);
	for (uint64_t b = 0, run; result == COPY_OK && (run = run_next(w->touched, count, &b)); b += run)
		result = run_copy(c, w, b, run);

	if (result == COPY_OK)
		estimate_reduce(c, w->estimated_bytes);
	else
		result = writes_wait(c, 0, result); /* a retry compares what they wrote */
	piece_timed(c->m, limit.begin_ns);
	limit.bytes = w->copied_bytes;
	piece_end(c, &limit,
		  w->has_any ? w->len_bytes : w->copied_bytes); /* only comparing and copying is work */
	return result;
}

static enum copy_result window_from_any(void *ctx, struct copy_window *w)
{
	struct copier *c = ctx;
	enum copy_result result;
	c->could_not = 0;
	c->may_read_yet = false;
	do
		result = window_try(c, w);
	while (result == COPY_AGAIN && source_switch(c));
	return result;
}

/* ---- blocks that no source can read ---- */

static struct copy_window blocks_of(const struct copy_window *w, uint64_t first, uint64_t count)
{
	const uint64_t at = first * POOL_BLOCK_BYTES;
	return (struct copy_window){w->offset_bytes + at,
				    u64_min(count * POOL_BLOCK_BYTES, w->len_bytes - at)};
}

enum copy_result window_by_block(struct copier *c, const struct uuid *layer_id, const struct copy_window *w,
				 window_fn *look, window_fn *lose, void *ctx)
{
	bool is_open[WINDOW_BLOCKS], is_lost[WINDOW_BLOCKS] = {false};
	const uint64_t count = u64_div_up(w->len_bytes, POOL_BLOCK_BYTES);
	memset(is_open, true, sizeof(is_open));
	for (uint32_t tries = 0; memchr(is_open, true, count); tries++) {
		if (tries)
			mirror_rest(c->m, mirror_now_ns(c->m) + mirror_backoff_ns(c->m, tries));
		for (uint64_t b = 0; run_next(is_open, count, &b); b++) {
			struct copy_window block = blocks_of(w, b, 1);
			enum copy_result result = look(ctx, &block);
			if (result == COPY_AGAIN && sources_cannot_read(c) && c->may_read_yet &&
			    rescue_for_all(c->m, layer_id, block.offset_bytes))
				result = look(ctx, &block);
			if (result == COPY_OVER || (result == COPY_AGAIN && !sources_cannot_read(c)))
				return result;
			is_lost[b] = result != COPY_OK && (tries + 1 == READ_TRIES || !c->may_read_yet);
			is_open[b] = result != COPY_OK && !is_lost[b];
		}
	}
	enum copy_result result = COPY_OK;
	for (uint64_t b = 0, run; result == COPY_OK && (run = run_next(is_lost, count, &b)); b += run) {
		struct copy_window lost = blocks_of(w, b, run);
		result = lose(ctx, &lost);
	}
	return result;
}

/* Which blocks of the layer no client can read. A replica may seal an interrupted write in an internal layer, and its
 * resync overwrites that in a later one. A resync that is still to come writes to the rebuilding replica too, and
 * reports what it cannot read. */
static enum copy_result hidden_find(struct copier *c, const struct copy_window *w,
				    bool is_hidden[WINDOW_BLOCKS])
{
	const struct set *s = c->m->set;
	if (!pool_name_is_system(c->next->name))
		return COPY_OK;
	const size_t count = s->snapshot_count;
	size_t above = 0;
	while (above < count && c->theirs + their_index(c, &s->snapshots[above].id) < c->next)
		above++;
	const struct block_range unsettled =
		unsettled_next(c->m, w->offset_bytes, w->offset_bytes + w->len_bytes);
	if (above == count && unsettled.end_bytes - unsettled.begin_bytes == w->len_bytes) {
		memset(is_hidden, true, WINDOW_BLOCKS);
		rebuild_of(c->to)->awaits_resync = true;
		return COPY_OK;
	}
	const struct uuid id = above < count ? s->snapshots[above].id : (struct uuid){{0}};
	const int err = touched_ask(c->from, above < count ? &id : NULL, &c->next->id, w->offset_bytes,
				    w->len_bytes, is_hidden, NULL);
	return count != s->snapshot_count ? COPY_AGAIN : source_result(c, is_unreadable(err) ? 0 : err);
}

static enum copy_result run_lose(struct copier *c, const struct copy_window *w, bool is_hidden)
{
	struct mirror *m = c->m;
	uint32_t sums[WINDOW_BLOCKS];
	if (!is_hidden)
		mirror_lost_blocks_note(m);
	if (!stored_checksums_ask(m, m->set->in_sync, &c->next->id, w->offset_bytes, w->len_bytes, sums))
		return COPY_AGAIN;
	if (!copier_goes_on(c))
		return COPY_OVER;
	if (!is_hidden)
		LOG_WARN("block.lost",
			 "no in-sync replica can read these blocks; on the rebuilding replica they return "
			 "errors until "
			 "rewritten",
			 F_VOLUME(m), F_POOL(c->to), F_UUID("layer", &c->next->id),
			 F_U64("offset", w->offset_bytes),
			 F_U64("blocks", u64_div_up(w->len_bytes, POOL_BLOCK_BYTES)));
	return target_result(c, repair_lose(c->to, sums, w->offset_bytes, w->len_bytes, true));
}

/* V20: what neither side has changed since the layer that they share is right in the replica, and stays. */
static enum copy_result changed_lose(void *ctx, struct copy_window *w)
{
	struct copier *c = ctx;
	bool is_hidden[WINDOW_BLOCKS] = {false};
	const bool is_known =
		c->base &&
		!touched_ask(c->from, &c->next->id, &c->base->id, w->offset_bytes, w->len_bytes, w->touched,
			     NULL) &&
		!touched_ask(c->to, NULL, &c->base->id, w->offset_bytes, w->len_bytes, w->touched, NULL);
	enum copy_result result = is_known ? others_touched(c, w, w->touched) : COPY_OK;
	if (!is_known)
		memset(w->touched, true, sizeof(w->touched));
	if (result == COPY_OK)
		result = hidden_find(c, w, is_hidden);
	const uint64_t count = u64_div_up(w->len_bytes, POOL_BLOCK_BYTES);
	for (uint64_t b = 0, run; result == COPY_OK && (run = run_next(w->touched, count, &b)); b += run) {
		const bool *other = memchr(&is_hidden[b], !is_hidden[b], run);
		run = other ? (uint64_t)(other - &is_hidden[b]) : run;
		const struct copy_window lost = blocks_of(w, b, run);
		result = run_lose(c, &lost, is_hidden[b]);
	}
	return result;
}

enum copy_result window_copy(struct copier *c, struct copy_window *w)
{
	const enum copy_result result = window_from_any(c, w);
	if (result != COPY_AGAIN || !sources_cannot_read(c))
		return result;
	return source_id(c, c->next) ? window_by_block(c, &c->next->id, w, window_from_any, changed_lose, c)
				     : seal_ask(c);
}
