/*
 * engine_instant_fetch.c: the two passes over a volume that is served while it is fetched. See engine_instant.h.
 *
 * A pass runs in rounds. In each, a few fibers take one window after another; then the volume is flushed, and only then is the position stored.
 */
#include "data/export/engine_instant_impl.h"

#include "base/log.h"
#include "data/export/volume_cipher.h"
#include "data/store/block_checksum.h"
#include "data/store/pool_checksums.h"
#include "rt/bulk.h"

#define WORKERS		   4u
#define EXTENTS_SPAN_BYTES (16 * GiB) /* of one question, which holds up writes to that range */

struct pass {
	struct engine *e;
	struct instant_fetch *fetch;
	bool is_first, loses_partial_blocks;
	uint64_t window_bytes;
	uint64_t next_bytes;   /* everything below has been taken */
	struct fmutex taking;  /* finding the next window suspends */
	uint64_t round_end_ns; /* after that, no window is begun that starts a new MiB */
	uint64_t stuck_bytes;  /* the lowest block that can be neither fetched nor lost; or the size */
	uint64_t away_bytes;   /* the lowest of those whose part of the backup is only away; or the size */
	uint64_t unreadable_bytes; /* the lowest of those that the volume cannot read; or the size */
	struct rt_group workers;
	int err;
};

static void pass_fail(struct pass *p, int err)
{
	if (!p->err)
		p->err = err;
}

/* The passes run on the volume's reactor, because they lock ranges that clients wait for. The backup and the job are the control reactor's. */
#define ON_CONTROL(call)                                                                                     \
	({                                                                                                   \
		RT_VISIT(rt_control(rt_current()));                                                          \
		call;                                                                                        \
	})

/* ---- damage in the volume itself ---- */

static bool is_damage(int err)
{
	return err == OXE_IO || err == OXE_CORRUPT;
}

/* Two versions of a plain block can have the same CRC by design, so that takes a hash. */
static int block_offer(void *engine, const void *data, uint64_t offset_bytes, uint64_t len_bytes)
{
	struct engine *e = engine;
	uint32_t sum;
	assert(len_bytes == POOL_BLOCK_BYTES);
	if (e->target.mirror)
		return mirror_block_offer(e->target.mirror->mirror, data, offset_bytes, !e->cipher);
	if (!e->cipher &&
	    (vol_stored_checksums(e->vol, offset_bytes, len_bytes, &sum) != 0 || sum != checksum_hash(data)))
		return OXE_DIFFERS;
	return vol_repair(e->vol, data, offset_bytes, len_bytes);
}

/*
 * Returns whether a block that gave an error can be read now, perhaps with the help of `backup` (may be NULL). If not, the position stays below it.
 *
 * It may hold a client's write, so only its checksum can show that the backup's data belongs there. And it may become readable again, so it can
 * neither be marked as lost, nor be left behind with its absent sectors and tombstones (V17).
 */
static bool block_recover(struct pass *p, const uint8_t *backup, uint8_t *scratch, uint64_t offset_bytes)
{
	struct engine *e = p->e;
	if (!is_damage(instant_stored(e)->read(e, scratch, offset_bytes, POOL_BLOCK_BYTES)))
		return true;
	if (backup && (e->cipher ? volume_cipher_write(e->cipher, backup, offset_bytes, POOL_BLOCK_BYTES,
						       block_offer, e)
				 : block_offer(e, backup, offset_bytes, POOL_BLOCK_BYTES)) == 0) {
		LOG_INFO("block.repaired", "repaired unreadable data from the backup",
			 F_UUID("volume", &e->target.volume_id), F_U64("offset", offset_bytes),
			 F_U64("bytes", POOL_BLOCK_BYTES));
		return true;
	}
	p->unreadable_bytes = u64_min(p->unreadable_bytes, offset_bytes);
	p->stuck_bytes = u64_min(p->stuck_bytes, offset_bytes);
	return false;
}

/* ---- the first pass ---- */

/* Loses the blocks of a damaged cluster that no client has written. A sector of zeroes counts as absent, even if it was once fetched. */
static int cluster_lose(struct pass *p, uint8_t *scratch, uint64_t offset_bytes, uint64_t len_bytes)
{
	struct engine *e = p->e;
	const struct engine_ops *stored = instant_stored(e);
	struct range range;
	bool lost_any = false;
	int err = 0;
	instant_lock(e->instant, &range, offset_bytes, len_bytes, true);
	/* A client's read has stored all of it before the backup lost it. */
	const uint64_t cluster = offset_bytes / POOL_CLUSTER_BYTES;
	const bool is_filled = e->instant->filled[cluster % INSTANT_FILLED_SLOTS] == cluster + 1;
	for (uint64_t at = offset_bytes; !is_filled && !err && at < offset_bytes + len_bytes;
	     at += POOL_BLOCK_BYTES) {
		struct vol_extent extent;
		size_t count;
		err = stored->extents(e, NULL, at, POOL_BLOCK_BYTES, &extent, 1, &count);
		if (err || (extent.flags & VOL_EXTENT_LOST))
			continue;
		err = stored->read(e, scratch, at, POOL_BLOCK_BYTES);
		if (is_damage(err) && !block_recover(p, NULL, scratch, at)) {
			err = 0;
			continue;
		}
		uint32_t absent_bytes = 0;
		for (uint32_t i = 0; !err && i < POOL_BLOCK_BYTES; i += INSTANT_SECTOR_BYTES)
			if (bytes_are_zero(scratch + i, INSTANT_SECTOR_BYTES))
				absent_bytes += INSTANT_SECTOR_BYTES;
		const bool is_lost =
			absent_bytes == POOL_BLOCK_BYTES || (absent_bytes && p->loses_partial_blocks);
		lost_any |= is_lost;
		if (is_lost)
			err = e->target.mirror ? mirror_lose(e->target.mirror->mirror, at, POOL_BLOCK_BYTES)
					       : vol_lose(e->vol, at, POOL_BLOCK_BYTES);
		else if (absent_bytes)
			p->stuck_bytes = u64_min(p->stuck_bytes, at);
	}
	mirror_range_unlock(&e->instant->ranges, &range);
	if (!err && lost_any && p->fetch->damaged)
		ON_CONTROL(p->fetch->damaged(p->fetch->ctx, offset_bytes, len_bytes));
	return err;
}

/* These two errors say something about the backup, so the volume's own are reported as others. */
static int volume_error(int err)
{
	return err == OXE_CORRUPT ? OXE_IO : err == OXE_BUSY ? OXE_NOTREADY : err;
}

/* As instant_fill, past blocks that cannot be read. */
static int fill_by_block(struct pass *p, const uint8_t *backup, uint8_t *scratch, uint64_t offset_bytes,
			 uint64_t len_bytes)
{
	int err = 0;
	for (uint64_t at = offset_bytes; !err && at < offset_bytes + len_bytes; at += POOL_BLOCK_BYTES) {
		const uint8_t *block = backup + (at - offset_bytes);
		err = instant_fill(p->e, block, scratch, at, POOL_BLOCK_BYTES, 0);
		if (is_damage(err))
			err = block_recover(p, block, scratch, at)
				      ? instant_fill(p->e, block, scratch, at, POOL_BLOCK_BYTES, 0)
				      : 0;
	}
	return err;
}

static int range_fetch(struct pass *p, uint8_t *backup, uint8_t *scratch, uint64_t offset_bytes,
		       uint64_t len_bytes)
{
	struct engine_instant *in = p->e->instant;
	int err = ON_CONTROL(in->source->read(in->source->ctx, backup, offset_bytes, len_bytes));
	if (err)
		return err;
	for (uint64_t done = 0, step; !err && done < len_bytes; done += step) {
		struct range range;
		step = pacer_piece_bytes(u64_min(INSTANT_PIECE_BYTES, len_bytes - done));
		if (bytes_are_zero(backup + done, step))
			continue;
		pacer_yield(PACER_JOB, step);
		pacer_piece_begin();
		instant_lock(in, &range, offset_bytes + done, step, true);
		err = instant_fill(p->e, backup + done, scratch, offset_bytes + done, step, 0);
		if (is_damage(err))
			err = fill_by_block(p, backup + done, scratch, offset_bytes + done, step);
		mirror_range_unlock(&in->ranges, &range);
		pacer_piece_end();
	}
	return volume_error(err);
}

static int window_fetch(struct pass *p, uint8_t *backup, uint8_t *scratch, uint64_t offset_bytes,
			uint64_t len_bytes)
{
	int err = range_fetch(p, backup, scratch, offset_bytes, len_bytes);
	if (err != OXE_CORRUPT && err != OXE_BUSY)
		return err;
	err = 0;
	for (uint64_t done = 0, step; !err && done < len_bytes; done += step) {
		step = u64_min(POOL_CLUSTER_BYTES, len_bytes - done);
		err = range_fetch(p, backup, scratch, offset_bytes + done, step);
		if (err == OXE_BUSY) { /* the rest of the window probably is too, and is fetched with it */
			p->away_bytes = u64_min(p->away_bytes, offset_bytes + done);
			p->stuck_bytes = u64_min(p->stuck_bytes, p->away_bytes);
			return 0;
		}
		if (err == OXE_CORRUPT)
			err = cluster_lose(p, scratch, offset_bytes + done, step);
	}
	return err;
}

/* ---- the second pass ---- */

/* The first run of stored data in a range; *run_bytes is 0 if there is none. What any replica calls zero reads as zeroes on all. */
static int stored_data_find(struct engine *e, uint64_t offset_bytes, uint64_t end_bytes,
			    uint64_t *run_offset_bytes, uint64_t *run_bytes)
{
	*run_bytes = 0;
	while (offset_bytes < end_bytes) {
		struct vol_extent extent;
		size_t count;
		int err = instant_stored(e)->extents(e, NULL, offset_bytes,
						     u64_min(end_bytes - offset_bytes, EXTENTS_SPAN_BYTES),
						     &extent, 1, &count);
		if (err)
			return err;
		if (!(extent.flags & (VOL_EXTENT_ZERO | VOL_EXTENT_LOST))) {
			*run_offset_bytes = extent.offset_bytes;
			*run_bytes = extent.len_bytes;
			return 0;
		}
		offset_bytes += extent.len_bytes;
	}
	return 0;
}

/* Tombstones of an earlier primary or process may be wherever the volume has data now. Later ones are noted as they are written. */
static int old_tombstones_note(struct engine *e)
{
	struct engine_instant *in = e->instant;
	uint64_t region_bytes = instant_region_bytes(in), at = in->cleaned_bytes, run_bytes = 0;
	int err = 0;
	while (!(err = stored_data_find(e, at, in->size_bytes, &at, &run_bytes)) && run_bytes > 0) {
		for (uint64_t end_bytes = at + run_bytes; at < end_bytes;
		     at = (at / region_bytes + 1) * region_bytes)
			instant_region_note(in, at);
	}
	return err;
}

/* The first run from `offset_bytes` on that may hold a tombstone. */
static int tombstones_find(struct engine *e, uint64_t offset_bytes, uint64_t *run_offset_bytes,
			   uint64_t *run_bytes)
{
	const struct engine_instant *in = e->instant;
	uint64_t region_bytes = instant_region_bytes(in);
	int err = 0;
	*run_bytes = 0;
	for (uint64_t region = offset_bytes / region_bytes;
	     !err && !*run_bytes && region * region_bytes < in->size_bytes; region++)
		if (in->tombstone_regions[region / 8] >> region % 8 & 1)
			err = stored_data_find(e, u64_max(offset_bytes, region * region_bytes),
					       u64_min((region + 1) * region_bytes, in->size_bytes),
					       run_offset_bytes, run_bytes);
	return err;
}

/* Rewrites the blocks of `data`, as just read, that hold a tombstone. Those with nothing else are zeroed, which frees them. */
static int blocks_clean(struct engine *e, uint8_t *data, uint64_t offset_bytes, uint64_t len_bytes)
{
	bool is_freed[INSTANT_PIECE_BYTES / POOL_BLOCK_BYTES + 1] = {0};
	uint64_t begin = len_bytes, end = 0;
	assert(len_bytes <= INSTANT_PIECE_BYTES);
	for (uint64_t at = 0; at < len_bytes; at += POOL_BLOCK_BYTES) {
		if (!instant_tombstones_to_zeroes(e->instant, data + at, POOL_BLOCK_BYTES))
			continue;
		if (bytes_are_zero(data + at, POOL_BLOCK_BYTES)) {
			is_freed[at / POOL_BLOCK_BYTES] = true;
		} else {
			begin = u64_min(begin, at);
			end = at + POOL_BLOCK_BYTES;
		}
	}
	/* One write for all of them, because it may wait for the disks twice. */
	int err = begin < end ? instant_stored(e)->write(e, data + begin, offset_bytes + begin, end - begin,
							 instant_rewrite_flags(e))
			      : 0;
	for (uint64_t at = 0, run = 0; !err && at <= len_bytes; at += POOL_BLOCK_BYTES) {
		if (is_freed[at / POOL_BLOCK_BYTES])
			continue;
		if (at > run)
			err = instant_stored(e)->zero(e, offset_bytes + run, at - run, 0);
		run = at + POOL_BLOCK_BYTES;
	}
	return err;
}

static int range_clean(struct engine *e, uint8_t *scratch, uint64_t offset_bytes, uint64_t len_bytes)
{
	struct range range;
	int err = 0;
	instant_lock(e->instant, &range, offset_bytes, len_bytes, true);
	for (uint64_t at = offset_bytes, end_bytes = at + len_bytes; !err && at < end_bytes;) {
		struct vol_extent extents[32];
		size_t count = 0;
		err = instant_stored(e)->extents(e, NULL, at, end_bytes - at, extents, ARRAY_COUNT(extents),
						 &count);
		for (size_t i = 0; !err && i < count; at += extents[i++].len_bytes) {
			if (extents[i].flags & (VOL_EXTENT_ZERO | VOL_EXTENT_LOST))
				continue;
			err = instant_stored(e)->read(e, scratch, at, extents[i].len_bytes);
			if (!err)
				err = blocks_clean(e, scratch, at, extents[i].len_bytes);
		}
	}
	mirror_range_unlock(&e->instant->ranges, &range);
	return err;
}

static int window_clean(struct pass *p, uint8_t *scratch, uint64_t offset_bytes, uint64_t len_bytes)
{
	const struct instant_source *source = p->e->instant->source;
	pacer_yield(PACER_JOB, len_bytes);
	pacer_piece_begin();
	int err = range_clean(p->e, scratch, offset_bytes, len_bytes);
	pacer_piece_end();
	if (!is_damage(err))
		return err;
	err = 0;
	for (uint64_t at = offset_bytes; !err && at < offset_bytes + len_bytes; at += POOL_BLOCK_BYTES) {
		err = range_clean(p->e, scratch, at, POOL_BLOCK_BYTES);
		if (!is_damage(err))
			continue;
		/* No range is locked here, because writes never wait for the backup. */
		uint8_t *backup = scratch + POOL_BLOCK_BYTES;
		const int source_err =
			source ? ON_CONTROL(source->read(source->ctx, backup, at, POOL_BLOCK_BYTES))
			       : OXE_NOTREADY;
		if (source_err && source_err != OXE_CORRUPT)
			source = NULL;
		err = block_recover(p, source_err ? NULL : backup, scratch, at)
			      ? range_clean(p->e, scratch, at, POOL_BLOCK_BYTES)
			      : 0;
	}
	return err;
}

/* ---- rounds ---- */

/* The next window with work in it. False: the round is over. */
static bool window_take(struct pass *p, uint64_t *offset_bytes, uint64_t *len_bytes)
{
	struct engine_instant *in = p->e->instant;
	uint64_t at = p->next_bytes, run_offset_bytes = 0, run_bytes = 0;
	if (p->err || at == in->size_bytes ||
	    (rt_now_ns(p->e->rt) >= p->round_end_ns && u64_is_aligned(at, MiB)))
		return false;
	int err = p->is_first ? ON_CONTROL(in->source->data_find(in->source->ctx, at, in->size_bytes - at,
								 &run_offset_bytes, &run_bytes))
			      : tombstones_find(p->e, at, &run_offset_bytes, &run_bytes);
	if (!err && run_bytes == 0) {
		p->next_bytes = in->size_bytes;
		return false;
	}
	*offset_bytes = u64_align_down(run_offset_bytes, POOL_CLUSTER_BYTES);
	*len_bytes =
		u64_min(u64_align_up(*offset_bytes + 1, p->window_bytes), in->size_bytes) - *offset_bytes;
	if (!err)
		err = engine_instant_check(p->e);
	if (!err)
		err = ON_CONTROL(
			p->fetch->pace(p->fetch->ctx, p->is_first ? u64_min(run_bytes, *len_bytes) : 0));
	pass_fail(p, err);
	if (!err)
		p->next_bytes = *offset_bytes + *len_bytes;
	if (p->is_first)
		in->cursor_bytes = p->next_bytes;
	return !err;
}

static void worker_main(void *arg)
{
	struct pass *p = arg;
	uint8_t *scratch = mem_alloc_aligned(RT_IO_ALIGN, u64_min(p->window_bytes, INSTANT_PIECE_BYTES));
	uint8_t *backup = p->is_first ? mem_alloc_aligned(RT_IO_ALIGN, p->window_bytes) : NULL;
	for (;;) {
		uint64_t offset_bytes, len_bytes;
		fmutex_lock(&p->taking);
		bool has_window = window_take(p, &offset_bytes, &len_bytes);
		fmutex_unlock(&p->taking);
		if (!has_window)
			break;
		pass_fail(p, backup ? window_fetch(p, backup, scratch, offset_bytes, len_bytes)
				    : window_clean(p, scratch, offset_bytes, len_bytes));
		if (!p->err && p->away_bytes == p->e->instant->size_bytes && p->fetch->advanced)
			ON_CONTROL(p->fetch->advanced(p->fetch->ctx));
	}
	ON_CONTROL(bulk_free(backup));
	free(scratch);
	group_done(&p->workers);
}

/* V17: the position is stored only when everything below it is durable, and it counts only once it is stored. */
static int checkpoint(struct pass *p, uint64_t position_bytes, uint64_t flush_failures)
{
	struct engine *e = p->e;
	struct engine_instant *in = e->instant;
	int err = instant_stored(e)->flush(e);
	if (err) {
		in->unreported_flush_err = err;
		in->flush_failures++;
	}
	if (err || in->flush_failures != flush_failures)
		return err ? err : OXE_IO;
	struct incomplete marker = in->marker;
	char name[POOL_NAME_MAX + 1];
	marker.done_bytes = position_bytes;
	if (p->is_first && position_bytes == in->size_bytes) {
		marker.kind = INCOMPLETE_INSTANT_CLEANUP;
		marker.done_bytes = 0;
	}
	incomplete_encode(&marker, name);
	err = engine_instant_check(e);
	if (!err)
		err = e->target.mirror
			      ? mirror_layer_rename(e->target.mirror->mirror, &marker.snapshot_id, name)
			      : snapshot_rename(e->target.pool, &marker.snapshot_id, name);
	if (err)
		return err;
	in->marker = marker;
	*(p->is_first ? &in->fetched_bytes : &in->cleaned_bytes) = position_bytes;
	return 0;
}

static int pass_run(struct engine *e, struct instant_fetch *fetch, bool is_first, uint64_t flush_failures)
{
	struct engine_instant *in = e->instant;
	struct pass p = {.e = e,
			 .fetch = fetch,
			 .is_first = is_first,
			 .loses_partial_blocks = ON_CONTROL(fetch->loses_partial_blocks),
			 .next_bytes = is_first ? in->fetched_bytes : in->cleaned_bytes,
			 .stuck_bytes = in->size_bytes,
			 .away_bytes = in->size_bytes,
			 .unreadable_bytes = in->size_bytes};
	fmutex_init(&p.taking);
	group_init(&p.workers);
	if (in->stuck_bytes < in->size_bytes) {
		/* Only that cluster, so that each try does not fetch everything beyond it again. */
		uint64_t at = u64_align_down(in->stuck_bytes, POOL_CLUSTER_BYTES);
		uint8_t *buffers = mem_alloc_aligned(RT_IO_ALIGN, 2 * POOL_CLUSTER_BYTES);
		uint64_t len_bytes = u64_min(POOL_CLUSTER_BYTES, in->size_bytes - at);
		p.err = is_first ? window_fetch(&p, buffers, buffers + POOL_CLUSTER_BYTES, at, len_bytes)
				 : window_clean(&p, buffers, at, len_bytes);
		free(buffers);
		if (p.stuck_bytes < in->size_bytes)
			p.next_bytes = in->size_bytes;
	}
	while (!p.err && p.next_bytes < in->size_bytes) {
		p.window_bytes = u64_min(u64_or(ON_CONTROL(fetch->window_bytes), 8 * MiB),
					 is_first ? UINT64_MAX : INSTANT_PIECE_BYTES);
		p.round_end_ns = rt_now_ns(e->rt) + u64_or(fetch->checkpoint_ns, 3 * NS_PER_S);
		group_add(&p.workers, WORKERS);
		for (uint32_t i = 0; i < WORKERS; i++)
			fiber_spawn_big(e->rt, "instant-fetch", worker_main, &p);
		group_wait(&p.workers);
		uint64_t position_bytes =
			p.stuck_bytes < in->size_bytes ? u64_align_down(p.stuck_bytes, MiB) : p.next_bytes;
		if (!p.err)
			p.err = checkpoint(&p, position_bytes, flush_failures);
	}
	if (p.err)
		return volume_error(p.err);
	fetch->stuck_offset_bytes = in->stuck_bytes = p.stuck_bytes;
	fetch->is_unreadable = p.stuck_bytes < p.away_bytes && p.stuck_bytes == p.unreadable_bytes;
	in->cursor_bytes = in->size_bytes;
	assert(in->fetched_bytes <= p.away_bytes); /* V17 */
	return p.stuck_bytes == in->size_bytes ? 0 : p.stuck_bytes == p.away_bytes ? OXE_BUSY : OXE_CORRUPT;
}

bool engine_instant_needs_source(const struct engine *e)
{
	RT_CLAIM(e->rt);
	return e->instant->fetched_bytes < e->instant->size_bytes;
}

int engine_instant_fetch(struct engine *e, struct instant_fetch *fetch)
{
	RT_VISIT(e->rt);
	struct engine_instant *in = e->instant;
	assert(e->is_job && (in->source || !engine_instant_needs_source(e)));
	uint64_t flush_failures = in->flush_failures;
	/* A write that is lost may uncover an old tombstone. */
	bool is_noted = in->are_old_tombstones_noted && in->noted_at_flush_failures == flush_failures;
	int err = is_noted ? 0 : old_tombstones_note(e);
	if (err)
		return volume_error(err);
	in->are_old_tombstones_noted = true;
	in->noted_at_flush_failures = flush_failures;

	err = engine_instant_needs_source(e) ? pass_run(e, fetch, true, flush_failures) : 0;
	if (err)
		return err;

	/* No write makes tombstones any more, but some that do may still be in flight. */
	struct range everything;
	instant_lock(in, &everything, 0, in->size_bytes, true);
	mirror_range_unlock(&in->ranges, &everything);

	err = pass_run(e, fetch, false, flush_failures);
	if (err)
		return err;
	err = e->target.mirror ? mirror_layer_delete(e->target.mirror->mirror, &in->marker.snapshot_id)
			       : snapshot_delete(e->target.pool, &in->marker.snapshot_id);
	if (err)
		return volume_error(err);

	/* Requests in flight finish on the path that they took. */
	struct engine *handle;
	RT_VISIT(e->set->rt);
	RT_CLAIM(e->rt);
	in->is_done = true;
	list_for_each (handle, &e->set->open, link)
		if (handle->instant == in)
			handle->ops = instant_stored(handle);
	return 0;
}

int engine_instant_open(struct engines *set, const struct uuid *volume_id, uint64_t deadline_ns,
			struct engine **out)
{
	struct instant_status status;
	if (engines_instant_status(set, volume_id, &status) && status.has_job)
		return OXE_BUSY;
	int err = engine_open_for_job(set, volume_id, out);
	if (err)
		return err;
	err = engine_wait(*out, deadline_ns);
	if (!err && !(*out)->instant)
		err = OXE_NOENT;
	if (err)
		engine_close(*out);
	return err;
}
