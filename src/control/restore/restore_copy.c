/*
 * restore_copy.c: makes a volume equal to a backup, to one of its own snapshots, or to an entry of the trash, which is read like a snapshot.
 *
 * The job's fiber walks the volume once, and cuts what has to change into pieces, each of which gets a fiber:
 *
 *     may differ   source has data   volume has data
 *     no                                               skip
 *     yes          no                no                skip
 *     yes          no                yes               zero
 *     yes          yes               no                fetch, write
 *     yes          yes               yes               compare with the hashes; fetch and write what differs
 *
 * Scattered changes lie side by side in the backup that stored them. So small pieces form a batch, which has one fiber and one read.
 *
 * Everything below the lowest unfinished piece is done. That offset goes into the marker every few seconds.
 */
#include "control/restore/restore_impl.h"

#include "control/runner/paced_io.h"
#include "rt/bulk.h"

#define PIECES_MAX	   16u
#define BATCH_PIECES_MAX   16u
#define SMALL_BYTES	   MiB	       /* a larger piece needs one of the few bulk buffers */
#define REVERT_PIECE_BYTES (256 * KiB) /* a revert takes no turn, so it must use little memory */
#define ZERO_PIECE_BYTES   GiB
#define SCAN_BYTES	   GiB
#define SCAN_NEAR_BYTES	   (16 * MiB) /* around a change, so that few changes cost little in a large volume */
#define SCAN_RANGES	   256u
#define CHECKPOINT_NS	   (2 * NS_PER_S)

/* NOLINTNEXTLINE(misc-redundant-expression): either may change */
static_assert(IMAGE_BULK_BYTES <= PACED_WRITE_MAX_BYTES, "a piece is one call");

enum scan_kind { SCAN_DIFFERS, SCAN_SOURCE, SCAN_VOLUME, SCAN_KINDS };

/* One column of the table, read ahead. It is asked in ascending order. */
struct scan {
	struct image_range ranges[SCAN_RANGES];
	size_t count, next;
	uint64_t known_bytes, window_bytes;
};

struct piece {
	struct copy *copy; /* NULL: the slot is free */
	uint64_t offset_bytes, len_bytes, data_bytes;
	bool is_zero, overwrites;
	uint8_t *buffer;
	/* A batch has the offset of its first member, and the sums of their lengths. */
	struct piece *members;
	size_t member_count;
};

struct copy {
	struct job_run *run;
	struct volume_io *io;
	struct restore_source source;
	uint64_t source_bytes;
	struct scan scans[SCAN_KINDS];
	struct piece pieces[PIECES_MAX];
	struct piece batch;		  /* being gathered */
	uint32_t piece_count, bulk_count; /* under way */
	uint8_t *spare[IMAGE_BULK_READS];
	uint32_t spare_count;
	struct waitq piece_ended;
	uint64_t next_bytes;	    /* where the walk is */
	uint64_t failed_bytes;	    /* the lowest piece that failed */
	uint64_t copied_data_bytes; /* of the source, for the progress */
	int err;		    /* the first */
	bool is_source_at_fault;
	struct node_why why;
};

/* ---- errors: the first one is kept ---- */

static int copy_fail(struct copy *c, int err, bool is_source, const struct node_why *why)
{
	if (err && !c->err) {
		c->err = err;
		c->is_source_at_fault = is_source;
		c->why = *why;
	}
	return err;
}

static int volume_fail(struct copy *c, int err)
{
	struct node_why why;
	return err ? copy_fail(c, restore_volume_failed(c->io, err, &why), false, &why) : 0;
}

static int image_fail(struct copy *c, int err, const struct objects_why *cause)
{
	struct node_why why;
	return err ? copy_fail(c, restore_target_failed(c->run, err, cause, &why), true, &why) : 0;
}

static int pace(struct copy *c, uint64_t bytes)
{
	struct node_why why;
	return c->err ? c->err : copy_fail(c, job_pace(c->run, bytes, &why), false, &why);
}

/* ---- where things are ---- */

static bool is_from_trash(const struct copy *c)
{
	return !uuid_is_nil(&c->io->entry_id);
}

static int scan_volume(struct copy *c, enum scan_kind kind, uint64_t offset_bytes, uint64_t len_bytes)
{
	struct scan *s = &c->scans[kind];
	struct vol_extent extents[SCAN_RANGES];
	const struct uuid *snapshot_id = &c->source.snapshot_id;
	size_t count;
	int err = kind == SCAN_DIFFERS && is_from_trash(c)
			  ? volume_io_entry_changes(c->io, offset_bytes, len_bytes, extents, SCAN_RANGES,
						    &count)
			  : volume_io_extents(c->io, kind == SCAN_SOURCE ? snapshot_id : NULL,
					      kind == SCAN_DIFFERS ? snapshot_id : NULL, offset_bytes,
					      len_bytes, extents, SCAN_RANGES, &count);
	/* After a revert to an earlier snapshot, a local volume no longer stands on this one. If it is gone, SCAN_SOURCE says so. */
	if (err == OXE_NOENT && kind == SCAN_DIFFERS && !is_from_trash(c)) {
		extents[0] = (struct vol_extent){
			.offset_bytes = offset_bytes, .len_bytes = len_bytes, .flags = VOL_EXTENT_CHANGED};
		count = 1;
		err = 0;
	}
	for (const struct vol_extent *e = extents; !err && e < extents + count; e++) {
		if (kind == SCAN_DIFFERS ? e->flags & VOL_EXTENT_CHANGED : !(e->flags & VOL_EXTENT_ZERO))
			(void)image_ranges_add(s->ranges, SCAN_RANGES, &s->count, e->offset_bytes,
					       e->len_bytes);
		s->known_bytes = e->offset_bytes + e->len_bytes;
	}
	return volume_fail(c, err);
}

static int scan_image(struct copy *c, enum scan_kind kind, uint64_t offset_bytes, uint64_t len_bytes)
{
	struct scan *s = &c->scans[kind];
	struct image *image = c->source.image;
	struct objects_why cause;
	int err = kind == SCAN_SOURCE ? image_extents(image, offset_bytes, len_bytes, s->ranges, SCAN_RANGES,
						      &s->count, &cause)
				      : image_diff(image, c->source.base, offset_bytes, len_bytes, s->ranges,
						   SCAN_RANGES, &s->count, &cause);
	const struct image_range *last = &s->ranges[SCAN_RANGES - 1];
	s->known_bytes =
		s->count == SCAN_RANGES ? last->offset_bytes + last->len_bytes : offset_bytes + len_bytes;
	return image_fail(c, err, &cause);
}

/* The column's answer at that offset, and where it may change next. */
static int scan_at(struct copy *c, enum scan_kind kind, uint64_t offset_bytes, bool *yes, uint64_t *end_bytes)
{
	struct scan *s = &c->scans[kind];
	uint64_t limit_bytes = kind == SCAN_VOLUME ? c->io->size_bytes : c->source_bytes;
	if (offset_bytes >= limit_bytes || (kind == SCAN_DIFFERS && c->source.image && !c->source.base)) {
		*yes = kind == SCAN_DIFFERS;
		*end_bytes = c->io->size_bytes;
		return 0;
	}
	if (offset_bytes >= s->known_bytes) {
		/* A long hole takes few questions, and dense data never one that takes long. */
		s->window_bytes =
			s->count || !s->window_bytes
				? (is_from_trash(c) && kind != SCAN_DIFFERS ? SCAN_NEAR_BYTES : SCAN_BYTES)
				: u64_min(2 * s->window_bytes, 64 * SCAN_BYTES);
		s->count = s->next = 0;
		uint64_t len_bytes = u64_min(s->window_bytes, limit_bytes - offset_bytes);
		int err = c->source.image && kind != SCAN_VOLUME
				  ? scan_image(c, kind, offset_bytes, len_bytes)
				  : scan_volume(c, kind, offset_bytes, len_bytes);
		if (err)
			return err;
		assert(s->known_bytes > offset_bytes);
	}
	while (s->next < s->count &&
	       s->ranges[s->next].offset_bytes + s->ranges[s->next].len_bytes <= offset_bytes)
		s->next++;
	const struct image_range *r = s->next < s->count ? &s->ranges[s->next] : NULL;
	*yes = r && r->offset_bytes <= offset_bytes;
	*end_bytes = *yes ? r->offset_bytes + r->len_bytes : r ? r->offset_bytes : s->known_bytes;
	return 0;
}

/* How much of a piece the column says yes to, and where the last of that ends. */
static int scan_sum(struct copy *c, enum scan_kind kind, const struct piece *p, uint64_t *sum_bytes,
		    uint64_t *last_bytes)
{
	const uint64_t piece_end_bytes = p->offset_bytes + p->len_bytes;
	*sum_bytes = 0;
	for (uint64_t at = p->offset_bytes, end_bytes; at < piece_end_bytes; at = end_bytes) {
		bool yes;
		int err = scan_at(c, kind, at, &yes, &end_bytes);
		if (err)
			return err;
		end_bytes = u64_min(end_bytes, piece_end_bytes);
		if (yes) {
			*sum_bytes += end_bytes - at;
			*last_bytes = end_bytes;
		}
	}
	return 0;
}

/* A throttled job takes smaller pieces, so that it still shows progress and stores it. */
static uint64_t piece_bytes_max(const struct copy *c)
{
	uint64_t limit = job_of(c->run)->limit_bytes_per_s, bytes = image_bulk_bytes();
	if (!c->source.image)
		return REVERT_PIECE_BYTES;
	while (limit && bytes > limit / 4 && bytes > c->source.image->chunk_bytes)
		bytes /= 2;
	return bytes;
}

/* What follows c->next_bytes. *is_work is false if that is to be skipped. */
static int piece_plan(struct copy *c, struct piece *p, bool *is_work)
{
	const uint64_t at = c->next_bytes;
	uint64_t differs_end, source_end, volume_end, volume_bytes;
	bool has_data;
	*p = (struct piece){.copy = c, .offset_bytes = at};
	int err = scan_at(c, SCAN_DIFFERS, at, is_work, &differs_end);
	if (err)
		return err;
	if (!*is_work)
		*is_work = point_changes_at(c->source.beyond_base, at, &differs_end);
	p->len_bytes = differs_end - at;
	if (!*is_work)
		return 0;
	err = scan_at(c, SCAN_SOURCE, at, &has_data, &source_end);
	if (err)
		return err;
	if (!has_data) {
		err = scan_at(c, SCAN_VOLUME, at, is_work, &volume_end);
		if (err)
			return err;
		p->len_bytes = u64_min(p->len_bytes, u64_min(source_end, volume_end) - at);
		p->len_bytes = *is_work ? u64_min(p->len_bytes, ZERO_PIECE_BYTES) : p->len_bytes;
		p->is_zero = true;
		return 0;
	}
	/* A piece spans holes, since the data around them is stored together and fetched by one request. */
	p->len_bytes = u64_min(u64_min(p->len_bytes, piece_bytes_max(c)), c->source_bytes - at);
	err = scan_sum(c, SCAN_SOURCE, p, &p->data_bytes, &source_end);
	if (err)
		return err;
	p->len_bytes = source_end - at; /* a final hole would only be filled with zeroes and scanned */
	err = scan_sum(c, SCAN_VOLUME, p, &volume_bytes, &volume_end);
	p->overwrites = !err && volume_bytes > 0;
	return err;
}

/* ---- one piece ---- */

/* Writes part of the piece's buffer. */
static int piece_write(const struct piece *p, uint64_t begin_bytes, uint64_t end_bytes)
{
	return volume_fail(p->copy, paced_write(p->copy->io, p->buffer + (begin_bytes - p->offset_bytes),
						begin_bytes, end_bytes - begin_bytes, p->overwrites));
}

static int damage_fail(struct copy *c, const struct objects_why *cause)
{
	struct node_why why;
	why_set(&why, OXE_CORRUPT, "%.470s", cause->text); /* it names the backup and the range */
	why_hint(&why, "restore another backup with --into %s, or repeat the command with --skip-damaged",
		 c->io->name);
	why.advises_repeat = true;
	return copy_fail(c, OXE_CORRUPT, true, &why);
}

static int piece_fetch(const struct piece *p)
{
	struct copy *c = p->copy;
	uint64_t begin_bytes = p->offset_bytes;
	const uint64_t end_bytes = begin_bytes + p->len_bytes;
	int err = c->err;
	while (!err && begin_bytes < end_bytes) {
		struct image_range damaged = {0};
		struct objects_why cause;
		err = image_read(c->source.image, p->buffer + (begin_bytes - p->offset_bytes), begin_bytes,
				 end_bytes - begin_bytes, &damaged, &cause);
		if (!err)
			return piece_write(p, begin_bytes, end_bytes);
		if (err != OXE_CORRUPT || !damaged.len_bytes)
			return image_fail(c, err, &cause);
		if (!c->source.skips_damage)
			return damage_fail(c, &cause);
		uint64_t lost_bytes =
			u64_max(u64_align_down(damaged.offset_bytes, POOL_BLOCK_BYTES), begin_bytes);
		err = piece_write(p, begin_bytes, lost_bytes);
		begin_bytes = u64_min(
			u64_align_up(damaged.offset_bytes + damaged.len_bytes, POOL_BLOCK_BYTES), end_bytes);
		if (!err)
			err = volume_fail(c, volume_io_lose(c->io, lost_bytes, begin_bytes - lost_bytes));
	}
	return err;
}

/* Fetches and writes pieces that have their buffers. */
static int pieces_fetch(struct copy *c, const struct piece *pieces, size_t count)
{
	struct objects_why cause;
	uint64_t data_bytes = 0;
	for (size_t i = 0; i < count; i++)
		data_bytes += pieces[i].data_bytes;
	int err = pace(c, data_bytes);
	if (err || count < 2)
		return err || !count ? err : piece_fetch(pieces);

	struct image_part *parts = mem_alloc(count * sizeof(*parts));
	for (size_t i = 0; i < count; i++)
		parts[i] = (struct image_part){pieces[i].buffer, pieces[i].offset_bytes, pieces[i].len_bytes};
	err = image_read_parts(c->source.image, parts, count, &cause);
	free(parts);
	const bool is_read = err != OXE_CORRUPT;
	err = is_read ? image_fail(c, err, &cause) : 0;
	for (const struct piece *p = pieces; !err && p < pieces + count; p++)
		err = is_read ? piece_write(p, p->offset_bytes, p->offset_bytes + p->len_bytes)
			      : piece_fetch(p);
	return err;
}

static int batch_fetch(const struct piece *batch)
{
	uint8_t *buffer = batch->buffer;
	for (size_t i = 0; i < batch->member_count; buffer += batch->members[i++].len_bytes)
		batch->members[i].buffer = buffer;
	return pieces_fetch(batch->copy, batch->members, batch->member_count);
}

static int piece_from_image(const struct piece *p)
{
	struct copy *c = p->copy;
	const uint64_t chunk_bytes = c->source.image->chunk_bytes, end_bytes = p->offset_bytes + p->len_bytes;
	const size_t count = u64_div_up(p->len_bytes, chunk_bytes);
	bool same[IMAGE_BULK_BYTES / POOL_CLUSTER_BYTES];
	struct objects_why cause;
	bool is_whole_chunks = u64_is_aligned(p->offset_bytes, chunk_bytes) &&
			       (u64_is_aligned(end_bytes, chunk_bytes) || end_bytes == c->source_bytes);
	if (!p->overwrites || c->source.base || !is_whole_chunks)
		return pieces_fetch(c, p, 1);

	assert(count <= ARRAY_COUNT(same));
	int err = paced_read(c->io, NULL, p->buffer, p->offset_bytes, p->len_bytes);
	if (err == OXE_IO || err == OXE_CORRUPT) /* what cannot be read is replaced */
		return pieces_fetch(c, p, 1);
	if (err)
		return volume_fail(c, err);
	err = image_fail(
		c, image_matches(c->source.image, p->buffer, p->offset_bytes, p->len_bytes, same, &cause),
		&cause);
	struct piece *runs = mem_alloc(count * sizeof(*runs));
	size_t run_count = 0;
	for (size_t first = 0, next = 0; !err && first < count; first = next) {
		while (next < count && same[next] == same[first])
			next++;
		const uint64_t skipped_bytes = first * chunk_bytes,
			       len_bytes = u64_min(next * chunk_bytes, p->len_bytes) - skipped_bytes;
		if (!same[first])
			runs[run_count++] = (struct piece){.copy = c,
							   .offset_bytes = p->offset_bytes + skipped_bytes,
							   .len_bytes = len_bytes,
							   .data_bytes = u64_min(len_bytes, p->data_bytes),
							   .overwrites = true,
							   .buffer = p->buffer + skipped_bytes};
	}
	if (!err)
		err = pieces_fetch(c, runs, run_count);
	free(runs);
	return err;
}

/* A block that no replica can read becomes lost in the volume, unless a replica that is not in sync may still have it. */
static int block_lose(struct copy *c, uint64_t offset_bytes)
{
	struct vol_extent extent;
	struct node_why why;
	size_t count;
	int err = volume_io_extents(c->io, &c->source.snapshot_id, NULL, offset_bytes, POOL_BLOCK_BYTES,
				    &extent, 1, &count);
	if (!err && is_from_trash(c) && !(extent.flags & VOL_EXTENT_LOST)) { /* only one pool's was read */
		why_set(&why, OXE_IO,
			"the previous content is damaged at offset %llu in the trash of the primary",
			(unsigned long long)offset_bytes);
		return copy_fail(c, OXE_IO, true, &why);
	}
	if (err || extent.flags & VOL_EXTENT_LOST || volume_io_is_in_sync(c->io))
		return volume_fail(c, err ? err : volume_io_lose(c->io, offset_bytes, POOL_BLOCK_BYTES));
	why_set(&why, OXE_IO,
		"the snapshot is damaged at offset %llu on every in-sync replica, and another replica may "
		"have that block",
		(unsigned long long)offset_bytes);
	why_hint(&why,
		 "bring that replica back or remove it ('oxbow volume why %s'), then repeat the command",
		 c->io->name);
	why.advises_repeat = true;
	return copy_fail(c, OXE_IO, true, &why);
}

static int piece_from_snapshot(const struct piece *p)
{
	struct copy *c = p->copy;
	const struct uuid *id = &c->source.snapshot_id;
	const uint64_t end_bytes = p->offset_bytes + p->len_bytes;
	int err = pace(c, p->data_bytes);
	if (err)
		return err;
	err = paced_read(c->io, id, p->buffer, p->offset_bytes, p->len_bytes);
	if (err != OXE_IO)
		return err ? volume_fail(c, err) : piece_write(p, p->offset_bytes, end_bytes);
	err = 0;
	for (uint64_t at = p->offset_bytes; !err && at < end_bytes; at += POOL_BLOCK_BYTES) {
		err = paced_read(c->io, id, p->buffer + (at - p->offset_bytes), at, POOL_BLOCK_BYTES);
		err = err == OXE_IO ? block_lose(c, at)
		      : err	    ? volume_fail(c, err)
				    : piece_write(p, at, at + POOL_BLOCK_BYTES);
	}
	return err;
}

/* ---- all of them ---- */

static bool is_bulk(const struct piece *p)
{
	return !p->is_zero && p->len_bytes > SMALL_BYTES;
}

static uint64_t done_offset(const struct copy *c)
{
	uint64_t offset_bytes = u64_min(c->next_bytes, c->failed_bytes);
	if (c->batch.member_count)
		offset_bytes = u64_min(offset_bytes, c->batch.offset_bytes);
	for (const struct piece *p = c->pieces; p < c->pieces + PIECES_MAX; p++)
		if (p->copy)
			offset_bytes = u64_min(offset_bytes, p->offset_bytes);
	return offset_bytes;
}

/* Only a whole backup knows its amount of data beforehand. Otherwise the position in the volume is shown. */
static void progress_tell(const struct copy *c)
{
	uint64_t data_bytes = c->source.image && !c->source.base ? c->source.image->info.data_bytes : 0;
	if (data_bytes || c->source.later_bytes)
		job_progress(c->run, u64_min(c->copied_data_bytes, data_bytes),
			     data_bytes + c->source.later_bytes);
	else
		job_progress(c->run, done_offset(c), c->io->size_bytes);
}

static void piece_main(void *arg)
{
	struct piece *p = arg;
	struct copy *c = p->copy;
	int err = p->is_zero	    ? volume_fail(c, volume_io_zero(c->io, p->offset_bytes, p->len_bytes))
		  : p->members	    ? batch_fetch(p)
		  : c->source.image ? piece_from_image(p)
				    : piece_from_snapshot(p);
	if (err)
		c->failed_bytes = u64_min(c->failed_bytes, p->offset_bytes);
	else
		c->copied_data_bytes += p->data_bytes;
	if (is_bulk(p))
		c->spare[c->spare_count++] = p->buffer;
	else
		free(p->buffer);
	free(p->members);
	c->bulk_count -= is_bulk(p);
	c->piece_count--;
	p->copy = NULL;
	progress_tell(c);
	waitq_wake_all(&c->piece_ended);
}

static void piece_start(struct copy *c, const struct piece *planned)
{
	while (c->piece_count == PIECES_MAX || (is_bulk(planned) && c->bulk_count == IMAGE_BULK_READS))
		waitq_wait(&c->piece_ended);
	struct piece *p = c->pieces;
	while (p->copy)
		p++;
	*p = *planned;
	if (is_bulk(p))
		p->buffer = c->spare_count ? c->spare[--c->spare_count]
					   : mem_alloc_aligned(RT_IO_ALIGN, IMAGE_BULK_BYTES);
	else if (!p->is_zero)
		p->buffer = mem_alloc_aligned(RT_IO_ALIGN, u64_align_up(p->len_bytes, RT_IO_ALIGN));
	c->bulk_count += is_bulk(p);
	c->piece_count++;
	fiber_spawn_big(node_rt(c->io->node), "restore-piece", piece_main, p);
}

static void batch_start(struct copy *c)
{
	if (c->batch.member_count)
		piece_start(c, &c->batch);
	c->batch = (struct piece){0};
}

/* Starts the piece, or adds it to the batch. */
static void piece_add(struct copy *c, const struct piece *p)
{
	struct piece *batch = &c->batch;
	const uint64_t node_limit = u64_or(node_job_rate(c->io->node), UINT64_MAX);
	const uint64_t most_bytes = u64_min(u64_min(SMALL_BYTES, piece_bytes_max(c)), node_limit / 4);
	if (!c->source.base || p->is_zero || p->len_bytes >= most_bytes ||
	    !u64_is_aligned(p->len_bytes, RT_IO_ALIGN)) {
		piece_start(c, p);
		return;
	}
	if (batch->member_count == BATCH_PIECES_MAX || batch->len_bytes + p->len_bytes > most_bytes)
		batch_start(c);
	if (!batch->member_count)
		*batch = (struct piece){.copy = c,
					.offset_bytes = p->offset_bytes,
					.members = mem_alloc(BATCH_PIECES_MAX * sizeof(*p))};
	batch->members[batch->member_count++] = *p;
	batch->len_bytes += p->len_bytes;
	batch->data_bytes += p->data_bytes;
}

static int checkpoint(struct copy *c)
{
	uint64_t offset_bytes = u64_align_down(done_offset(c), INCOMPLETE_STEP_BYTES);
	return offset_bytes > c->io->marker.done_bytes
		       ? volume_fail(c, volume_io_checkpoint(c->io, offset_bytes))
		       : 0;
}

static void walk(struct copy *c)
{
	struct rt *rt = node_rt(c->io->node);
	uint64_t checkpoint_ns = rt_now_ns(rt) + CHECKPOINT_NS;
	while (c->next_bytes < c->io->size_bytes && !pace(c, 0)) {
		struct piece p;
		bool is_work;
		if (piece_plan(c, &p, &is_work))
			break;
		if (is_work)
			piece_add(c, &p);
		c->next_bytes += p.len_bytes;
		if (c->err || rt_now_ns(rt) < checkpoint_ns)
			continue;
		batch_start(c); /* or it would hold the marker back */
		if (!c->err && !checkpoint(c))
			checkpoint_ns = rt_now_ns(rt) + CHECKPOINT_NS;
	}
	batch_start(c); /* after an error it fails at once, which keeps the marker below it */
	while (c->piece_count)
		waitq_wait(&c->piece_ended);
	if (c->is_source_at_fault || c->err == OXE_CANCELLED)
		(void)checkpoint(c);
	progress_tell(c);
}

int restore_copy(struct job_run *run, struct volume_io *io, const struct restore_source *source,
		 bool *is_source_at_fault, struct node_why *why)
{
	const struct image *image = source->image;
	struct copy *c = mem_alloc(sizeof(*c));
	*c = (struct copy){.run = run,
			   .io = io,
			   .source = *source,
			   .source_bytes = image ? image->info.size_bytes : source->snapshot_bytes,
			   .next_bytes =
				   u64_align_down(io->marker.done_bytes, image ? image->chunk_bytes : 1),
			   .failed_bytes = UINT64_MAX};
	waitq_init(&c->piece_ended);
	/* The marker has an offset, and counting the data below it would mean reading that part of the index. */
	if (image && c->next_bytes)
		c->copied_data_bytes =
			u64_or(job_of(run)->done_bytes, u64_min(c->next_bytes, image->info.data_bytes / 2));

	struct node_why refusal;
	if (volume_size_check(c->source_bytes, &refusal))
		copy_fail(c, OXE_INVAL, true, &refusal);
	else if (c->source_bytes > io->size_bytes)
		volume_fail(c, volume_io_grow(io, c->source_bytes));
	if (!c->err) {
		progress_tell(c);
		walk(c);
	}
	int err = c->err;
	if (err)
		*why = c->why;
	if (is_source_at_fault)
		*is_source_at_fault = c->is_source_at_fault;
	while (c->spare_count)
		bulk_free(c->spare[--c->spare_count]);
	free(c);
	return err;
}
