/*
 * cow_write.c: a client's write, in batches of up to 1 MiB:
 *
 *     lock its blocks, and fill partial ones; take free blocks; send the data; commit a record for each cluster; wait for both
 */
#include "data/store/cow/cow_impl.h"
#include "data/store/flush.h"

#define BATCH_CLUSTERS 16u
#define TRIES_MAX      8u /* of an overwrite whose blocks turn out to have no space under them */

struct piece {
	struct layer *layer; /* that its record has changed */
	struct cow_entry old;
	bool is_unbacked;
};

struct write {
	struct pool *pool;
	struct vol *vol;
	struct layer *head;
	const uint8_t *data; /* whole, aligned blocks */
	uint8_t *bounce;
	uint32_t index, count, committed; /* clusters */
	unsigned alloc_flags;
	uint64_t seq;
	uint64_t
		found_records; /* the journal's count of them when all `old` entries were found, or UINT64_MAX */
	struct journal_room room;
	struct range_lock lock;
	struct define_op op;
	struct fetch fetch;
	struct io_batch batch;
	struct placement *places;
	struct piece *pieces;
};

/* What the caller leaves out of a block is read from the chain. */
static int blocks_fill(struct write *w, uint64_t offset_bytes, uint64_t len_bytes)
{
	const uint64_t begin_bytes = w->lock.first * POOL_BLOCK_BYTES,
		       whole_bytes = w->lock.end * POOL_BLOCK_BYTES - begin_bytes;
	const uint64_t last_bytes = whole_bytes - POOL_BLOCK_BYTES;
	if (whole_bytes == len_bytes &&
	    u64_is_aligned((uintptr_t)w->data, rt_disk_info(w->pool->disk)->lba_bytes))
		return 0;
	w->bounce = io_alloc(whole_bytes);
	if (!w->bounce)
		return OXE_NOMEM;
	const bool lacks_front = offset_bytes > begin_bytes,
		   lacks_back = (offset_bytes + len_bytes) % POOL_BLOCK_BYTES;
	int err = lacks_front ? vol_read_stored(w->vol, w->bounce, begin_bytes, POOL_BLOCK_BYTES) : 0;
	if (!err && lacks_back && (last_bytes || !lacks_front))
		err = vol_read_stored(w->vol, w->bounce + last_bytes, begin_bytes + last_bytes,
				      POOL_BLOCK_BYTES);
	memcpy(w->bounce + (offset_bytes - begin_bytes), w->data, len_bytes);
	w->data = w->bounce;
	return err;
}

static int piece_find(struct write *w, uint32_t i)
{
	uint32_t end = w->index + i + 1;
	w->pieces[i].layer = layer_for_change(w->head, w->index + i);
	return map_find(&w->fetch, w->pieces[i].layer, w->index + i, &end, &w->pieces[i].old);
}

/* Notes where a small write's neighbours lie, above or under a snapshot. That is a hint, so no page is loaded for it. */
static void neighbours_find(const struct write *w, uint32_t index, const struct cow_entry *old,
			    struct placement *p)
{
	p->near = *old;
	if (old->defined != UINT16_MAX && w->head->parent) {
		struct lookup below = {.top = resolve_from,
				       .ctx = w->head->parent,
				       .index = index,
				       .mask = (uint16_t)~old->defined};
		if (lookup_try(&(struct fetch){.pool = w->pool, .skips_sums = true}, &below) >= 0)
			entry_copy(&p->near, &below.found, below.mask);
	}
	FOR_EACH_BLOCK (b, entry_data(&p->near) & (uint16_t)~p->mask)
		if (!p->home || 1u << b < p->mask)
			p->home = p->near.address[b] - b;
}

/* Finds the neighbours, and whether the write grows. With `may_guess` it waits for no leaf, which then loads while the data is written. */
static int places_take(struct write *w, bool may_guess)
{
	const uint64_t records = journal_records_written(w->pool->journal);
	bool has_guessed = false;
	w->alloc_flags &= ~(unsigned)ALLOC_GROWS;
	for (uint32_t i = 0; i < w->count; i++) {
		struct placement *p = &w->places[i];
		const struct cow_entry *old = &w->pieces[i].old;
		int err;
		do
			err = piece_find(w, i);
		while (!may_guess && fetch_again(&w->fetch, &err));
		if (err < 0)
			return err;
		w->fetch.wanted = (struct fetched){0};
		has_guessed |= err == COW_AGAIN;
		p->stream = alloc_stream_number(w->vol->volume, w->index + i);
		p->begins_zone = (w->index + i) % ZONE_CLUSTERS == 0 && i + ZONE_CLUSTERS <= w->count;
		/* I3: an entry of an old map takes more pages in the new one. */
		if (p->mask & ~entry_data(old) || (old->is_legacy && space_admit_metadata(w->pool->space)))
			w->alloc_flags |= ALLOC_GROWS;
		if (p->mask != UINT16_MAX)
			neighbours_find(w, w->index + i, old, p);
	}
	w->found_records = has_guessed ? UINT64_MAX : records;
	int err =
		alloc_take(w->pool, w->places, w->count, w->alloc_flags | (has_guessed ? ALLOC_GUESSED : 0));
	return err == OXE_NOSPC && has_guessed ? COW_AGAIN : err;
}

static int piece_commit(struct write *w, uint32_t i, const uint8_t *data)
{
	struct placement *p = &w->places[i];
	struct record_blocks_set r;
	int err;
	const bool stores_hashes = w->pool->features & SUPER_HAS_HASHES;
	if (!stores_hashes)
		checksums_compute(data, mask_count(p->mask), p->entry.sum + __builtin_ctz(p->mask));
	record_set_init(&r, w->index + i, p->mask, &p->entry, data);
	for (unsigned b = 0; stores_hashes && b < mask_count(p->mask); b++)
		r.blocks[b].sum = checksum_from_hash(r.blocks[b].hash);
	/* No entry changes without a record. */
	bool is_found = w->found_records == journal_records_written(w->pool->journal) &&
			w->pieces[i].layer == layer_for_change(w->head, w->index + i);
	do {
		err = is_found ? 0 : piece_find(w, i);
		is_found = false;
		r.range.layer = number_of(w->pieces[i].layer->number);
		err = err ?: change_try(&w->fetch, &r.range, true, &w->room, &w->seq);
	} while (fetch_again(&w->fetch, &err));
	if (err)
		return err;
	w->pieces[i].is_unbacked = p->is_unbacked;
	/* W5: what it has freed is not to spare while the file system may yet refuse the data. */
	if (!p->is_unbacked || !entry_data(&w->pieces[i].old))
		alloc_end(w->pool, p, p->mask);
	defrag_written(w->pool, w->vol->volume, w->index + i);
	if (w->committed++ == 0) {
		w->lock.is_changing = true;
		flush_define_begin(w->pool->flush, &w->op, journal_open_seq(w->pool->journal));
	}
	return 0;
}

/* W4. These records have no hashes, so the old data is flushed first. */
static int pieces_undo(struct write *w)
{
	struct pool *pool = w->pool;
	int err = flush_wait(pool->flush);
	for (uint32_t i = 0; !err && i < w->committed; i++) {
		const struct piece *p = &w->pieces[i];
		struct record_blocks_set r;
		record_set_init(&r, w->index + i, w->places[i].mask, &p->old, NULL);
		r.range.layer = number_of(p->layer->number);
		r.range.flags = p->is_unbacked ? SET_IS_UNBACKED : 0;
		FOR_EACH_BLOCK (b, entry_data(&p->old) & r.mask)
			space_quarantine_cancel(pool->space, p->old.address[b]);
		do
			err = change_try(&w->fetch, &r.range, true, &w->room, &w->seq);
		while (fetch_again(&w->fetch, &err));
	}
	return err;
}

static int pieces_write(struct write *w)
{
	struct pool *pool = w->pool;
	const uint8_t *data = w->data;
	int err = 0;
	for (uint32_t i = 0; i < w->count; data += (size_t)mask_count(w->places[i++].mask) * POOL_BLOCK_BYTES)
		entry_io_add(pool, &w->batch, RT_IO_WRITE, &w->places[i].entry, w->places[i].mask, data);
	io_batch_submit(&w->batch);
	data = w->data;
	for (uint32_t i = 0; !err && i < w->count;
	     data += (size_t)mask_count(w->places[i++].mask) * POOL_BLOCK_BYTES)
		err = piece_commit(w, i, data);

	journal_hurry(pool->journal);
	const int io_err = io_batch_wait(&w->batch);
	for (uint32_t i = w->committed; i < w->count; i++)
		alloc_end(pool, &w->places[i], 0);
	if (io_err == OXE_NOSPC)
		pool->disk_full_ns = rt_now_ns(pool->rt);
	if (!w->committed)
		return err;
	const int undo_err = io_err ? pieces_undo(w) : 0;
	if (undo_err)
		pool_fail(pool, undo_err, "a journal record could not be cancelled");
	for (uint32_t i = 0; i < w->committed; i++)
		alloc_end(pool, &w->places[i], w->places[i].mask);
	const int journal_err = journal_wait(pool->journal, w->seq);
	flush_define_end(pool->flush, &w->op);
	return journal_err ?: err ?: io_err;
}

/* COW_AGAIN: an overwrite was sent to blocks for which the file system has no space, and nothing has changed. */
static int batch_write(struct vol *vol, const uint8_t *data, uint64_t offset_bytes, uint64_t len_bytes,
		       unsigned flags, bool is_retry)
{
	struct pool *pool = vol->pool;
	const uint64_t first = offset_bytes / POOL_BLOCK_BYTES,
		       end = u64_div_up(offset_bytes + len_bytes, POOL_BLOCK_BYTES);
	struct write w = {.pool = pool,
			  .vol = vol,
			  .head = vol->volume->head,
			  .data = data,
			  .index = (uint32_t)(first / COW_BLOCKS),
			  .fetch = {.pool = pool}};
	w.count = (uint32_t)u64_div_up(end, COW_BLOCKS) - w.index;
	w.alloc_flags = is_retry || pool->disk_full_ns ? ALLOC_BACKED : 0;
	w.alloc_flags |= flags & VOL_USE_RESERVE ? ALLOC_RESERVE : flags & VOL_IS_REBUILD ? ALLOC_REBUILD : 0;
	int err = change_begin(pool, 2 * w.count, &w.room); /* and to undo each */
	if (err)
		return err;
	/* Too many small writes are under way at once for malloc's fast path. */
	alignas(struct placement)
		uint8_t small[sizeof(*w.places) + sizeof(*w.pieces) + 2 * sizeof(struct batch_io)];
	const size_t bytes =
		w.count * (sizeof(*w.places) + sizeof(*w.pieces)) + (end - first) * sizeof(struct batch_io);
	void *large = bytes > sizeof(small) ? mem_alloc(bytes) : NULL;
	w.places = large ?: small;
	w.pieces = (void *)(w.places + w.count);
	io_batch_init(&w.batch, (void *)(w.pieces + w.count), (uint32_t)(end - first));
	for (uint64_t i = 0, done = 0; i < w.count; i++) {
		const struct cut c = cut_at(offset_bytes + done, len_bytes - done);
		w.places[i] = (struct placement){.mask = c.mask};
		done += c.len_bytes;
	}

	range_lock(w.head, &w.lock, first, end);
	err = blocks_fill(&w, offset_bytes, len_bytes) ?: places_take(&w, alloc_is_easy(pool));
	if (err == COW_AGAIN)
		err = places_take(&w, false);
	err = err ?: pieces_write(&w);
	if (err == OXE_NOSPC && pool->is_cramped)
		pool->disk_full_ns = rt_now_ns(pool->rt);
	bool is_overwrite = w.committed == w.count;
	for (uint32_t i = 0; i < w.committed; i++)
		is_overwrite &= !(w.places[i].mask & ~entry_data(&w.pieces[i].old));
	range_unlock(&w.lock);
	fetch_end(&w.fetch);
	change_end(pool, &w.room);
	free(w.bounce);
	free(large);
	return err == OXE_NOSPC && is_overwrite ? COW_AGAIN : err;
}

int cow_write(struct vol *vol, const uint8_t *data, uint64_t offset_bytes, uint64_t len_bytes, unsigned flags)
{
	const struct pool *pool = vol->pool;
	const uint64_t clusters = u64_min(u64_min(BATCH_CLUSTERS, alloc_clusters_max(pool)),
					  journal_room_blocks_max(pool->journal) / 2);
	for (unsigned tries = 0; len_bytes > 0;) {
		const uint64_t step_bytes =
			u64_min(len_bytes, clusters * POOL_CLUSTER_BYTES - offset_bytes % POOL_CLUSTER_BYTES);
		int err = batch_write(vol, data, offset_bytes, step_bytes, flags, tries > 0);
		if (err == COW_AGAIN && ++tries < TRIES_MAX)
			continue;
		if (err)
			return err == COW_AGAIN ? OXE_NOSPC : err;
		tries = 0;
		data += step_bytes;
		offset_bytes += step_bytes;
		len_bytes -= step_bytes;
	}
	return flags & VOL_FUA ? flush_promise(pool->flush, flush_next(pool->flush)) : 0;
}
