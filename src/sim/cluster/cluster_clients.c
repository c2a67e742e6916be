/*
 * cluster_clients.c: what clients do, and what they may be told.
 *
 * A client is a fiber in the process of its engine: it reads, writes, zeroes, trims, flushes, grows, makes snapshots, reads, renames and deletes
 * them and goes back to them, each at random, until its engine is over. What it asked and what it was answered goes into the history, which says
 * whether that can be; an error that nothing in the world accounts for fails the seed. A request lies on its client's stack and in the list of what is
 * being done: when the process is gone, nobody knows its outcome.
 */
#include "data/export/engine_lent.h"
#include "sim/cluster/cluster_private.h"

#define BLOCK_SECTORS		 (POOL_BLOCK_BYTES / HISTORY_SECTOR_BYTES)
#define SCATTER_REGIONS		 64u
#define SCATTER_REGION_BYTES_MAX (8 * MiB) /* a rebuild may have to go through all of each */

/* A payload, or room for one. Mostly it is aligned, as a frontend's is. */
struct payload {
	uint8_t *memory, *data;
};

static struct payload payload_new(struct run *r, struct place at)
{
	uint64_t len_bytes = at.count * HISTORY_SECTOR_BYTES;
	uint8_t *memory = aligned_alloc(RT_IO_ALIGN, u64_align_up(len_bytes, RT_IO_ALIGN) + RT_IO_ALIGN);
	assert(memory);
	return (struct payload){memory, memory + (chance(r, 16) ? 0 : chance(r, RT_IO_ALIGN))};
}

/* Not zeroes, so that a read that leaves a hole as it is shows. */
static struct payload payload_for_read(struct run *r, struct place at)
{
	struct payload p = payload_new(r, at);
	memset(p.data, 0xa5, at.count * HISTORY_SECTOR_BYTES);
	return p;
}

static struct engine *doing_begin(struct run *r, struct doing *d, struct cluster_engine *e, struct place at,
				  uint64_t value, bool as_holder)
{
	struct cluster_volume *v = e->volume;
	*d = (struct doing){.engine = e,
			    .fiber = fiber_current(),
			    .is_write = true,
			    .begin_ns = now_ns(r),
			    .len_bytes = at.count * HISTORY_SECTOR_BYTES};
	struct engine *handle = host_request_begin(r, e, d, as_holder);
	bool may_happen = !d->is_superseded && !d->must_be_refused; /* V13 */
	history_write_begin(v->history, &d->write, at.first, may_happen ? at.count : 0, value,
			    e->node->index);
	list_add_tail(&r->doing, &d->link);
	v->recent[v->recent_count++ % RECENT_MAX] = at;
	r->report->requests++;
	bool is_long = at.count * HISTORY_SECTOR_BYTES > SHAPE_SMALL_BYTES;
	if (r->ambushes && !r->faults_are_over && chance(r, is_long ? 16 : 400) == 0)
		ambush_set(r, &r->cluster.nodes[chance(r, CLUSTER_NODES)], NS_PER_MS + 2 * r->call_max_ns);
	if (v->awaits_blackout && chance(r, 16) == 0)
		blackout_set(r, v);
	if (r->revokes_hosts && chance(r, is_long ? 4 : 24) == 0)
		waitq_wake_all(&e->grant_due);
	return handle;
}

/* What has just been promised to be durable is put to the test at once, now and then. */
static void promise_test(struct run *r, struct cluster_engine *e)
{
	if (r->ambushes && !r->faults_are_over && chance(r, 60) == 0)
		ambush_set(r, e->node, NS_PER_US);
}

static void doing_end(struct run *r, struct doing *d, int err, unsigned flags)
{
	list_del(&d->link);
	if (!err || !d->has_ended)
		history_write_end(d->engine->volume->history, &d->write, err == 0);
	host_request_end(r, d, err);
	if (!err && d->len_bytes)
		quorum_write_check(r, d->engine);
	if (err || !(flags & VOL_FUA))
		return;
	history_write_durable(d->engine->volume->history, &d->write);
	promise_test(r, d->engine);
}

static void looking_begin(struct run *r, struct doing *d, struct cluster_engine *e)
{
	*d = (struct doing){.engine = e, .begin_ns = now_ns(r)};
	history_reader_begin(e->volume->history, &d->reader);
	list_add_tail(&r->doing, &d->link);
}

static void looking_end(struct doing *d)
{
	list_del(&d->link);
	history_reader_end(&d->reader);
}

/* Errors that nothing in the world accounts for. A disk that fails requests accounts for OXE_IO, and for that of the last copy only. */
static void judge(struct run *r, struct cluster_engine *e, const char *what, int err)
{
	bool has_cause = !err || err == OXE_REVOKED || /* host_request_end has judged that */
			 (err == OXE_IO && may_fail_reads(r)) || (err == OXE_CORRUPT && r->damage_count) ||
			 (err == OXE_NOSPC && (r->refuses || space_may_be_short(r)));
	/* The only replica's disk went back to before the replica was made: that is reported, not waited for. */
	has_cause |= err == OXE_NOENT && r->rollback.original;
	if (is_over_error(err))
		engine_over(e);
	else if (!has_cause)
		cluster_fail(&r->cluster, "%s got %s", what, err_name(err));
}

/* What had been asked for before the volume went back to a smaller snapshot may be beyond its end by now; and an engine that another has replaced, and
 * that has not heard of it yet, knows nothing of how the volume grew since. */
static int unless_size_differs(const struct cluster_engine *e, struct place at, int err)
{
	bool is_replaced = !uuid_equal(&e->id, &e->volume->view.engine_id);
	uint64_t size_bytes = is_replaced ? mirror_size_bytes(e->mirror) : e->volume->size_bytes;
	return err == OXE_RANGE && (at.first + at.count) * HISTORY_SECTOR_BYTES > size_bytes ? 0 : err;
}

static struct place place_choose(struct run *r, struct cluster_engine *e, enum shape_use use)
{
	return shape_place(&e->volume->shape, r->cluster.rng, use, e->volume->size_bytes);
}

static unsigned fua_choose(struct run *r)
{
	return chance(r, r->flickers ? 64 : 8) ? 0 : VOL_FUA;
}

static int write_send(struct run *r, struct cluster_engine *e, struct written w, bool as_holder)
{
	const struct place at = w.at;
	struct payload p = payload_new(r, at);
	unsigned flags = fua_choose(r);
	struct doing d;
	for (uint64_t i = 0; i < at.count; i++)
		history_fill(p.data + i * HISTORY_SECTOR_BYTES, i + w.zero_count < at.count ? w.value : 0,
			     at.first + i);
	const struct asked asked = asked_now(r, e);
	struct engine *handle = doing_begin(r, &d, e, at, w.value, as_holder);
	if (d.write.count)
		history_write_pad(e->volume->history, &d.write, w.zero_count);
	int err = engine_write(handle, p.data, at.first * HISTORY_SECTOR_BYTES,
			       at.count * HISTORY_SECTOR_BYTES, flags);
	doing_end(r, &d, err, flags);
	free(p.memory);
	if (r->climate == LOST_SECTORS)
		lost_judge(r, e, &asked, at, "a write", err);
	judge(r, e, "a write", unless_size_differs(e, at, err));
	return err;
}

int client_write_at(struct run *r, struct cluster_engine *e, struct place at, bool as_holder)
{
	return write_send(r, e, (struct written){at, value_new(r, e->volume, OWN_CRC_NONE)}, as_holder);
}

static bool is_inside(const struct cluster_volume *v, struct place at)
{
	return at.count && (at.first + at.count) * HISTORY_SECTOR_BYTES <= v->size_bytes;
}

/* New data, zeroes, or what was written there before: the place may still hold that, or have held something else in between. */
static void client_write(struct run *r, struct cluster_engine *e)
{
	struct cluster_volume *v = e->volume;
	struct written *earlier = &v->earlier[chance(r, ARRAY_COUNT(v->earlier))], w = *earlier;
	if (!is_inside(v, w.at) || chance(r, 8) > 0) {
		const enum own_crc own_crc = chance(r, 6) ? v->own_crc : OWN_CRC_NONE;
		w.at = place_choose(r, e, SHAPE_WRITE);
		w.value = chance(r, 16) ? value_new(r, v, own_crc) : 0;
		if (own_crc == OWN_CRC_BLOCK)
			w.at = (struct place){u64_align_down(w.at.first, BLOCK_SECTORS),
					      u64_align_up(w.at.count, BLOCK_SECTORS)};
	}
	if (w.at.count * HISTORY_SECTOR_BYTES <= SHAPE_SMALL_BYTES)
		*earlier = w;
	write_send(r, e, w, false);
}

static void client_zero(struct run *r, struct cluster_engine *e)
{
	unsigned flags = fua_choose(r) | (chance(r, 4) ? 0 : VOL_NO_HOLE);
	struct place at = place_choose(r, e, flags & VOL_NO_HOLE ? SHAPE_WRITE : SHAPE_CLEAR);
	struct doing d;
	const struct asked asked = asked_now(r, e);
	struct engine *handle = doing_begin(r, &d, e, at, 0, false);
	int err =
		engine_zero(handle, at.first * HISTORY_SECTOR_BYTES, at.count * HISTORY_SECTOR_BYTES, flags);
	doing_end(r, &d, err, flags);
	if (r->climate == LOST_SECTORS)
		lost_judge(r, e, &asked, at, "a write of zeroes", err);
	judge(r, e, "a write of zeroes", unless_size_differs(e, at, err));
}

/* Whole blocks become zeroes; that is what this store does, and says. */
static void client_trim(struct run *r, struct cluster_engine *e, struct place at)
{
	struct doing d;
	uint64_t from = u64_align_up(at.first, BLOCK_SECTORS),
		 to = u64_align_down(at.first + at.count, BLOCK_SECTORS);
	struct engine *handle =
		doing_begin(r, &d, e, (struct place){from, to > from ? to - from : 0}, 0, false);
	int err = engine_trim(handle, at.first * HISTORY_SECTOR_BYTES, at.count * HISTORY_SECTOR_BYTES);
	doing_end(r, &d, err, 0);
	judge(r, e, "a trim", unless_size_differs(e, at, err));
}

/* One block in each of many regions, without a pause, so that the write-intent bitmap marks the rest of their area ahead (V6). They are trims,
 * because the history has room for data only in its zones. */
static void client_scatter(struct run *r, struct cluster_engine *e)
{
	const uint64_t size_bytes = e->volume->size_bytes;
	const uint64_t region_bytes = (uint64_t)1 << replica_region_shift(size_bytes);
	const uint64_t areas = size_bytes / region_bytes / SCATTER_REGIONS;
	if (areas == 0 || region_bytes > SCATTER_REGION_BYTES_MAX)
		return;
	r->scatters_left--;
	const uint64_t first = chance(r, areas) * SCATTER_REGIONS;
	for (uint64_t i = 0; i < SCATTER_REGIONS * 3 / 4 && !e->is_over && !r->clients_stop; i++) {
		uint64_t region = first + i * 37 % SCATTER_REGIONS;
		client_trim(r, e,
			    (struct place){region * region_bytes / HISTORY_SECTOR_BYTES, BLOCK_SECTORS});
	}
}

/* As a frontend does. The pool is the request's own, so that a process that is killed leaves no waiter behind. */
static int read_lent(struct engine *handle, uint8_t *data, uint64_t offset_bytes, uint64_t len_bytes)
{
	struct rt_bufpool *pool = rt_bufpool_new(rt_current(), len_bytes);
	void *buf = memcpy(rt_buf_get(pool, len_bytes), data, len_bytes);
	const int err = engine_read_lent(handle, pool, &buf, len_bytes, offset_bytes, len_bytes);
	memcpy(data, buf, len_bytes);
	rt_buf_put(pool, buf, len_bytes);
	rt_bufpool_free(pool);
	return err;
}

static void client_read(struct run *r, struct cluster_engine *e, struct place at)
{
	const struct asked asked = asked_now(r, e);
	struct payload p = payload_for_read(r, at);
	struct doing d;
	char why[700];
	looking_begin(r, &d, e);
	r->report->requests++;
	struct engine *handle = host_request_begin(r, e, &d, false);
	const uint64_t offset_bytes = at.first * HISTORY_SECTOR_BYTES,
		       len_bytes = at.count * HISTORY_SECTOR_BYTES;
	const int err = r->has_helpers && p.data == p.memory
				? read_lent(handle, p.data, offset_bytes, len_bytes)
				: engine_read(handle, p.data, offset_bytes, len_bytes);
	host_request_end(r, &d, err);
	lost_judge(r, e, &asked, at, "a read", err);
	if (!err && !history_read_end(e->volume->history, d.reader.asked, at.first, at.count, p.data, why,
				      sizeof(why)))
		cluster_fail(&r->cluster, "engine %llu on node %u read what it may not: %s",
			     (unsigned long long)e->number, e->node->index, why);
	looking_end(&d);
	free(p.memory);
	judge(r, e, "a read", unless_size_differs(e, at, err));
}

/* One end of a change that was asked for lately: a fault is likeliest to have hurt those, and the next write would hide it. */
static void client_read_back(struct run *r, struct cluster_engine *e, uint64_t age)
{
	const struct cluster_volume *v = e->volume;
	if (age >= v->recent_count)
		return;
	struct place at = v->recent[(v->recent_count - 1 - age) % RECENT_MAX];
	uint64_t count = u64_min(at.count, SHAPE_SMALL_BYTES / HISTORY_SECTOR_BYTES);
	client_read(r, e, (struct place){chance(r, 2) ? at.first : at.first + at.count - count, count});
}

/* Forward, piece by piece, so that the store reads ahead while others write. */
static void client_stream(struct run *r, struct cluster_engine *e)
{
	struct place at = place_choose(r, e, SHAPE_READ);
	at.count = u64_min(at.count, SHAPE_SMALL_BYTES / HISTORY_SECTOR_BYTES);
	for (uint32_t i = 0; i < 6 && !e->is_over && !r->clients_stop; i++, at.first += at.count)
		if (at.first + at.count <=
		    VOLUME_SIZE_MAX / HISTORY_SECTOR_BYTES) /* no frontend passes more on */
			client_read(r, e, at);
}

/* The list covers the range from its beginning, and what it calls zeroes is judged as a read that found zeroes. */
static void client_extents(struct run *r, struct cluster_engine *e)
{
	static const uint8_t zeroes[SHAPE_SMALL_BYTES];
	struct place at = place_choose(r, e, SHAPE_READ);
	struct vol_extent extents[8];
	struct doing d;
	size_t count = 0;
	char why[700] = "";
	uint64_t next = at.first * HISTORY_SECTOR_BYTES, end = next + at.count * HISTORY_SECTOR_BYTES;
	looking_begin(r, &d, e);
	int err = mirror_extents(e->mirror, NULL, NULL, next, end - next, extents, ARRAY_COUNT(extents),
				 &count);
	bool is_right = err || count > 0;
	for (size_t i = 0; !err && is_right && i < count; i++) {
		const struct vol_extent *x = &extents[i];
		is_right = x->offset_bytes == next && x->len_bytes > 0 && x->len_bytes <= end - next;
		if (is_right && x->flags & (VOL_EXTENT_ZERO | VOL_EXTENT_HOLE))
			is_right = history_read_end(
				e->volume->history, d.reader.asked, next / HISTORY_SECTOR_BYTES,
				u64_min(x->len_bytes, sizeof(zeroes)) / HISTORY_SECTOR_BYTES, zeroes, why,
				sizeof(why));
		next += x->len_bytes;
	}
	if (!is_right)
		cluster_fail(&r->cluster, "engine %llu on node %u gave wrong extents: %s",
			     (unsigned long long)e->number, e->node->index,
			     *why ? why : "they do not cover the range");
	looking_end(&d);
	judge(r, e, "asking for extents", unless_size_differs(e, at, err));
}

/* Past the end, by a length that wraps around, or by part of a logical block: refused, and nothing changes. */
static void client_mistake(struct run *r, struct cluster_engine *e)
{
	static const uint8_t data[2 * POOL_BLOCK_BYTES] = {1};
	const uint64_t offsets[] = {shape_size_max(&e->volume->shape) - POOL_BLOCK_BYTES,
				    -(uint64_t)POOL_BLOCK_BYTES, e->volume->shape.lba_bytes / 2};
	uint64_t which = chance(r, ARRAY_COUNT(offsets));
	int err = chance(r, 2) ? mirror_write(e->mirror, data, offsets[which], sizeof(data), 0)
			       : mirror_zero(e->mirror, offsets[which], sizeof(data), 0);
	if (is_over_error(err))
		engine_over(e);
	else if (err != (which == 2 ? OXE_ALIGN : OXE_RANGE))
		cluster_fail(&r->cluster, "a write at byte %llu got %s", (unsigned long long)offsets[which],
			     err_name(err));
}

/* Before this time, whatever reached one in-sync replica's disk has reached them all. 0: that is not known. */
static uint64_t even_before_ns(struct run *r, struct cluster_engine *e)
{
	struct mirror_status s;
	struct doing *d;
	uint64_t ns = now_ns(r);
	mirror_status(e->mirror, &s);
	list_for_each (d, &r->doing, link)
		if (d->is_write && d->engine->volume == e->volume)
			ns = u64_min(ns, d->begin_ns);
	return s.serves && !s.unsettled_count && is_owner(e) ? ns : 0;
}

static void client_flush(struct run *r, struct cluster_engine *e)
{
	uint64_t asked = history_now(e->volume->history), even_ns = even_before_ns(r, e);
	struct doing d = {.engine = e};
	int err = engine_flush(host_request_begin(r, e, &d, false));
	host_request_end(r, &d, err);
	if (!err) {
		history_flush_end(e->volume->history, asked);
		e->volume->flushed_ns = u64_max(e->volume->flushed_ns, even_ns);
		promise_test(r, e);
	}
	if (err == OXE_IO && r->climate == LOST_SECTORS)
		cluster_fail(&r->cluster, "a flush failed because a data block is damaged");
	judge(r, e, "a flush", err);
}

/* A database's log: a block grows by a sector, which is written alone or with the whole block, and often committed. So flushed sectors share
 * a block with a write in flight. */
static void client_append(struct run *r, struct cluster_engine *e)
{
	struct cluster_volume *v = e->volume;
	struct written *block = &v->log_block;
	if (!block->zero_count || !is_inside(v, block->at)) {
		const uint64_t first = u64_align_down(place_choose(r, e, SHAPE_WRITE).first, BLOCK_SECTORS);
		*block = (struct written){{first, BLOCK_SECTORS}, value_new(r, v, v->own_crc), BLOCK_SECTORS};
	}
	const struct written sector = {{block->at.first + BLOCK_SECTORS - block->zero_count, 1},
				       block->value};
	const bool is_alone = v->shape.lba_bytes == HISTORY_SECTOR_BYTES && chance(r, 2);
	block->zero_count--;
	if (write_send(r, e, is_alone ? sector : *block, false) == 0 && !r->flickers && chance(r, 3) == 0)
		client_flush(r, e);
}

/* A replica that is away may still have the deleted one. The two swap ids, so that checkers find one snapshot for each.
 * A request that is unanswered could rightly reach either, so it keeps the id from being used. */
static void snapshot_id_reuse(struct cluster_volume *v, struct snapshot *s)
{
	for (uint32_t i = v->snapshot_count; i-- > 0;) {
		struct snapshot *old = &v->snapshots[i];
		if (!old->is_gone || old->has_given_id || old->unanswered)
			continue;
		const struct uuid id = old->id;
		old->id = s->id;
		old->has_given_id = true;
		s->id = id;
		return;
	}
}

static void client_snapshot(struct run *r, struct cluster_engine *e)
{
	struct cluster_volume *v = e->volume;
	if (v->snapshot_count == v->snapshots_max || v->snapshot_under_way)
		return;
	struct snapshot *s = &v->snapshots[v->snapshot_count++];
	struct doing d;
	looking_begin(r, &d, e);
	prng_fill(r->cluster.rng, &s->id, sizeof(s->id));
	if (r->reuses_ids && uuid_hash(&s->id) % 4 != 0)
		snapshot_id_reuse(v, s);
	snprintf(s->name, sizeof(s->name), "s%u", v->snapshot_count);
	v->snapshot_under_way = e;
	uint64_t progress = status_progress(e), begin_ns = rt_now_exact_ns(rt_current()),
		 pause_ns = UINT64_MAX;
	int err = mirror_snapshot(e->mirror, &s->id, s->name, &pause_ns);
	v->snapshot_under_way = NULL;
	if (!err) {
		s->image = history_image_new(v->history, d.reader.asked);
		status_mark_check(r, e, progress);
	}
	if (pause_ns > rt_now_exact_ns(rt_current()) - begin_ns)
		cluster_fail(&r->cluster, "a snapshot is said to have held requests for longer than it took");
	looking_end(&d);
	judge(r, e, "a snapshot", err);
}

/* As one does who did not hear the answer, whatever that was. */
static void client_snapshot_again(struct run *r, struct cluster_engine *e)
{
	struct cluster_volume *v = e->volume;
	struct snapshot *s = v->snapshot_count ? &v->snapshots[v->snapshot_count - 1] : NULL;
	if (!s || s->is_deleted || v->snapshot_under_way)
		return;
	v->snapshot_under_way = e;
	int err = mirror_snapshot(e->mirror, &s->id, s->name, NULL);
	v->snapshot_under_way = NULL;
	judge(r, e, "a snapshot that was asked for again", err);
}

static void client_snapshot_delete(struct run *r, struct cluster_engine *e)
{
	struct cluster_volume *v = e->volume;
	if (v->snapshot_count == 0 || v->snapshot_under_way)
		return;
	struct snapshot *s = &v->snapshots[chance(r, v->snapshot_count)];
	s->is_deleted = true;
	uint64_t progress = status_progress(e);
	s->unanswered++;
	int err = mirror_layer_delete(e->mirror, &s->id);
	s->unanswered--;
	if (!err)
		status_mark_check(r, e, progress);
	s->is_gone |= !err && s->image;
	judge(r, e, "the deletion of a snapshot", err);
}

struct snapshot *snapshot_any(struct run *r, struct cluster_volume *v)
{
	struct snapshot *s = v->snapshot_count ? &v->snapshots[chance(r, v->snapshot_count)] : NULL;
	return s && s->image && !s->is_deleted ? s : NULL;
}

static void client_snapshot_read(struct run *r, struct cluster_engine *e)
{
	struct snapshot *s = snapshot_any(r, e->volume);
	char why[400];
	if (!s)
		return;
	struct place at = place_choose(r, e, SHAPE_READ);
	struct payload p = payload_for_read(r, at);
	const struct asked asked = asked_now(r, e);
	s->unanswered++;
	int err = mirror_layer_read(e->mirror, &s->id, p.data, at.first * HISTORY_SECTOR_BYTES,
				    at.count * HISTORY_SECTOR_BYTES);
	s->unanswered--;
	lost_judge(r, e, &asked, at, "a read of a snapshot", err);
	if (!err && !history_image_check(s->image, at.first, at.count, p.data, why, sizeof(why)))
		cluster_fail(&r->cluster, "engine %llu on node %u read of snapshot %s what it may not: %s",
			     (unsigned long long)e->number, e->node->index, s->name, why);
	free(p.memory);
	bool is_beyond = (at.first + at.count) * HISTORY_SECTOR_BYTES > e->volume->shape.sizes[0];
	bool may = (err == OXE_RANGE && is_beyond) || (err == OXE_NOENT && s->is_deleted);
	judge(r, e, "a read of a snapshot", may ? 0 : err);
}

static void client_rename(struct run *r, struct cluster_engine *e)
{
	struct cluster_volume *v = e->volume;
	struct snapshot *s = snapshot_any(r, v);
	char name[POOL_NAME_MAX + 1];
	if (!s || v->snapshot_under_way)
		return;
	v->snapshot_under_way = e;
	s->is_renamed = true;
	snprintf(name, sizeof(name), "r%llu", (unsigned long long)++r->value_count);
	int err = mirror_layer_rename(e->mirror, &s->id, name);
	v->snapshot_under_way = NULL;
	s->is_renamed = err != 0;
	if (!err)
		memcpy(s->name, name, sizeof(name));
	judge(r, e, "renaming a snapshot", err == OXE_NOENT && s->is_deleted ? 0 : err);
}

static bool layer_is_last(void *ctx, const struct replica_layer *layer)
{
	*(struct replica_layer *)ctx = *layer;
	return true;
}

/* To the youngest. How large the volume is while nobody knows whether it has gone back: clients keep to what is there in any case. */
static void client_revert(struct run *r, struct cluster_engine *e)
{
	struct cluster_volume *v = e->volume;
	struct replica_layer last = {0};
	struct doing d = {.engine = e, .is_write = true, .needs_store = true, .begin_ns = now_ns(r)};
	struct uuid head_id;
	mirror_snapshot_walk(e->mirror, layer_is_last, &last);
	struct snapshot *s = NULL;
	for (uint32_t i = 0; i < v->snapshot_count; i++)
		if (uuid_equal(&v->snapshots[i].id, &last.id))
			s = &v->snapshots[i];
	if (!s || !s->image || s->is_deleted || v->snapshot_under_way)
		return;
	v->snapshot_under_way = e;
	v->size_bytes = u64_min(v->size_bytes, last.size_bytes);
	v->reverts++;
	history_revert_begin(v->history, &d.write, s->image);
	list_add_tail(&r->doing, &d.link);
	prng_fill(r->cluster.rng, &head_id, sizeof(head_id));
	int err = mirror_revert(e->mirror, &last.id, &head_id, NULL);
	v->size_bytes = err ? v->size_bytes : last.size_bytes;
	if (!err && mirror_size_bytes(e->mirror) != last.size_bytes)
		cluster_fail(&r->cluster, "after a revert the volume does not have the size of the snapshot");
	list_del(&d.link);
	history_revert_end(v->history, &d.write, err == 0);
	if (!err && chance(r, 2)) { /* as one does who did not hear the answer; others have written since */
		fiber_sleep(chance(r, NS_PER_S));
		err = mirror_revert(e->mirror, &last.id, &head_id, NULL);
	}
	v->snapshot_under_way = NULL;
	judge(r, e, "going back to a snapshot", err == OXE_BUSY || err == OXE_NOENT ? 0 : err);
}

static void client_grow(struct run *r, struct cluster_engine *e)
{
	struct cluster_volume *v = e->volume;
	uint64_t size_bytes = 0;
	for (uint32_t i = 0; i < SHAPE_SIZES && size_bytes <= v->size_bytes; i++)
		size_bytes = v->shape.sizes[i];
	if (size_bytes <= v->size_bytes || v->snapshot_under_way)
		return;
	v->snapshot_under_way = e;
	int err = mirror_grow(e->mirror, size_bytes);
	v->snapshot_under_way = NULL;
	if (!err && mirror_size_bytes(e->mirror) != size_bytes)
		cluster_fail(&r->cluster, "the volume does not have the size that it was grown to");
	if (!err)
		v->size_bytes = u64_max(v->size_bytes, size_bytes);
	judge(r, e, "growing", err == OXE_INVAL ? 0 : err);
}

/* Nothing rots in this world: whatever it finds is false, or a bug that clients have not met yet. */
static void client_scrub(struct run *r, struct cluster_engine *e)
{
	struct mirror_scrub_status status;
	mirror_scrub_status(e->mirror, &status);
	for (uint32_t i = 0; i < status.finding_count; i++)
		if (!status.findings[i].is_unreadable)
			cluster_fail(&r->cluster,
				     "engine %llu on node %u found members to differ at byte %llu",
				     (unsigned long long)e->number, e->node->index,
				     (unsigned long long)status.findings[i].offset_bytes);
	if (chance(r, 8) == 0) {
		mirror_scrub_stop(e->mirror);
	} else if (e->volume->scrubs_left) {
		e->volume->scrubs_left--;
		scrub_begin(e, chance(r, 2) ? 0 : (1 + chance(r, 16)) * MiB);
	}
}

static void client_act_rarely(struct run *r, struct cluster_engine *e)
{
	catalog_list_check(r, e);
	switch (chance(r, 10)) {
	case 0:
		client_grow(r, e);
		break;
	case 1:
		client_revert(r, e);
		break;
	case 2:
		client_rename(r, e);
		break;
	case 3 ... 4:
		client_scrub(r, e);
		break;
	case 5 ... 6:
		judge(r, e, "asking about snapshots", catalog_ask(r, e));
		break;
	default:
		client_snapshot_read(r, e);
	}
}

static void client_act(struct run *r, struct cluster_engine *e)
{
	bool is_order = r->orders_often && !r->faults_are_over && chance(r, 4) == 0;
	switch (chance(r, is_order ? 3 : 64)) {
	case 0:
		if (is_order && chance(r, 2))
			client_snapshot_again(r, e);
		else
			client_snapshot(r, e);
		break;
	case 1:
		client_snapshot_delete(r, e);
		break;
	case 2:
		client_act_rarely(r, e);
		break;
	case 3 ... 6:
		if (!r->flickers || chance(r, 8) == 0)
			client_flush(r, e);
		break;
	case 7 ... 10:
		client_zero(r, e);
		break;
	case 11 ... 12:
		if (r->scatters_left && chance(r, 4) == 0)
			client_scatter(r, e);
		else
			client_trim(r, e, place_choose(r, e, SHAPE_CLEAR));
		break;
	case 13:
		client_extents(r, e);
		break;
	case 14:
		if (chance(r, 4))
			client_stream(r, e);
		else if (chance(r, 3))
			client_mistake(r, e);
		else
			judge(r, e, "a bad request", catalog_mistake(r, e));
		break;
	case 15 ... 20:
		client_read_back(r, e, chance(r, RECENT_MAX));
		break;
	case 21 ... 34:
		client_read(r, e, place_choose(r, e, SHAPE_READ));
		break;
	case 35 ... 39:
		client_append(r, e);
		break;
	default:
		client_write(r, e);
	}
}

/* Over what its predecessor wrote last, or elsewhere, where no range lock makes it wait. */
void client_take_over(struct run *r, struct cluster_engine *e)
{
	switch (chance(r, 4)) {
	case 0:
		client_read_back(r, e, 0);
		break;
	case 1:
		client_write_at(r, e, place_choose(r, e, SHAPE_WRITE), true);
		break;
	default:
		client_read(r, e, place_choose(r, e, SHAPE_READ));
	}
}

/* A cluster gets about as many requests a second however many clients it has, and few while a long rebuild is waited for. */
static uint64_t think_ns(struct run *r, const struct cluster_volume *v)
{
	uint64_t ns = chance(r, 8) ? chance(r, 12 * NS_PER_MS) : chance(r, 300 * NS_PER_MS);
	bool is_waiting = r->faults_are_over && now_ns(r) > r->peace_ns + 15 * NS_PER_S;
	if (chance(r, 4) == 0)
		return 0;
	return ns * v->clients * (r->volume_count + 1) / 4 * (is_waiting ? 10 : 1);
}

void client_main(struct cluster_engine *e)
{
	struct run *r = the_run;
	catalog_list_check(r, e);
	for (uint64_t age = 0; age < RECENT_MAX / 2 && !e->is_over && !r->clients_stop; age++)
		client_read_back(r, e, age);
	while (!e->is_over && !r->clients_stop && !r->is_done) {
		client_act(r, e);
		fiber_sleep(think_ns(r, e->volume));
	}
}

/* Its fibers never run again. */
void clients_cut_off(struct run *r, struct cluster_node *n)
{
	struct doing *d, *tmp;
	list_for_each_safe (d, tmp, &r->doing, link) {
		if (d->engine->node != n)
			continue;
		list_del(&d->link);
		if (d->is_write)
			history_write_end(d->engine->volume->history, &d->write, false);
		else
			history_reader_end(&d->reader);
	}
	volumes_for_each (v, r)
		if (v->snapshot_under_way && v->snapshot_under_way->node == n)
			v->snapshot_under_way = NULL;
}
