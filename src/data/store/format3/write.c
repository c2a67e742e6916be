/*
 * write.c: writing to a volume's head in format 3 (S2).
 *
 * A write is cut into pieces, one a cluster. What a piece needs depends on what the head says of its blocks:
 *
 *     IN_PLACE   every block has settled data     one device write, no metadata, no lock
 *     FIRST      no block has unsettled data      data and DEFINE record together; done when both are
 *     AHEAD      a block has unsettled data that  DEFINE first, then the data (inplace_unsettled.h says why)
 *                no flush has covered
 *
 * (unsettled data that a flush has covered is settled first, which makes the piece one of the others). Pieces that are not IN_PLACE go
 * through the phases of store.h together, up to BATCH of them:
 *
 *     prepare   hold the blocks, bring in pages, fill up partial blocks, set clusters aside      may suspend, may fail
 *     commit    records appended and applied, FIRST data sent                                    in one breath
 *     wait      data and journal; AHEAD data after its record
 *     finish    unsettled blocks noted, holds released: readers see the new data
 */
#include "base/crc32c.h"
#include "data/store/format3/checksum.h"
#include "data/store/format3/cluster_op.h"
#include "data/store/flush.h"
#include "data/store/format3/inplace.h"
#include "data/store/format3/inplace_unsettled.h"
#include "data/store/journal.h"
#include "data/store/format3/sector_hash.h"
#include "data/store/vol.h"

#define BATCH 16u

enum piece_kind { PIECE_IN_PLACE, PIECE_FIRST, PIECE_AHEAD };

struct piece {
	struct cut cut;
	const uint8_t *data; /* of the first byte of the blocks in cut.mask, once they are whole */
	uint8_t *bounce;     /* ours, if the caller's blocks were not whole or not aligned */
	uint16_t define;     /* blocks the records are about: those without settled data */
	uint32_t cluster;    /* set aside for this piece; 0: none */
	struct page *leaf, *bitmap;
	struct cluster_hold hold;
	struct define_op op;
	struct map_entry old;
	struct batch_io io;
	struct io_batch batch;
	uint64_t seq; /* of the last record */
	bool committed, ahead;
	/* It keeps the checksums of its source. Recovery sums again what matches a record, so its CRCs and hashes are inverted: until the piece is
	 * settled, a crash takes it back. */
	bool may_be_damaged;
	struct checksum_write checksum;
	struct sector_hashes hashes; /* of the blocks in define */
};

struct write {
	struct pool *pool;
	struct vol *vol; /* NULL for layer_define: whole blocks, nothing to fill in */
	struct layer *head;
	bool precedes_flush;
	bool stores_checksums;
	bool only_undefined; /* give up, without harm, on a piece whose blocks the layer defines by now */
	struct journal_room room;
	uint32_t count;
	struct piece pieces[]; /* BATCH at most */
};

/* ---- what the head says ----------------------------------------------------------------------------------------------------- */

static uint16_t data_blocks(const struct map_entry *e)
{
	return e->defined & (uint16_t)~e->zero;
}

static enum piece_kind classify(struct pool *pool, const struct layer *head, const struct cut *c,
				const struct map_entry *e, uint64_t *settle_seq)
{
	uint16_t stored = data_blocks(e) & c->mask;
	/* Of all blocks, not only the stored ones: one that was zeroed since may come back if a power cut takes the ZERO, and then
	 * its unsettled record must find its data, not ours. */
	uint16_t unsettled = unsettled_get(pool->unsettled, head->number, c->index, c->mask, settle_seq);
	if (unsettled)
		return PIECE_AHEAD;
	return stored == c->mask ? PIECE_IN_PLACE : PIECE_FIRST;
}

static uint64_t place_bytes(uint32_t cluster, const struct cut *c)
{
	return (uint64_t)cluster * POOL_CLUSTER_BYTES + c->offset_bytes;
}

/* Can the device take exactly these bytes from exactly this memory? */
static bool directly(const struct pool *pool, const struct cut *c, const void *data)
{
	return u64_is_aligned((uintptr_t)data | c->offset_bytes | c->len_bytes,
			      rt_disk_info(pool->disk)->lba_bytes);
}

/* The disk had no space for an overwrite. The checksum journal may have its checksums already, and a power cut must not leave those on the
 * old data (C8). Nothing is held. */
static int overwrite_refused(struct pool *pool)
{
	return pool->checksums && flush_wait(pool->flush) ? OXE_FAILED : OXE_NOSPC;
}

/* ---- in place --------------------------------------------------------------------------------------------------------------- */

/* Where the clusters of a request lie, if every piece of it can be written in place now; then each is counted in. */
static bool in_place_enter_all(struct pool *pool, struct layer *head, const uint8_t *data,
			       uint64_t offset_bytes, uint64_t len_bytes, struct cut cuts[BATCH],
			       uint32_t clusters[BATCH], uint32_t *count)
{
	*count = 0;
	if (pool->failed) /* its maps may say what no record on disk does */
		return false;
	for (; len_bytes > 0; ++*count) {
		uint64_t seq;
		struct cut c = cut_at(offset_bytes, len_bytes);
		struct page *leaf = page_peek(&head->map, 0, c.index / PAGE_FANOUT, NULL);
		if (*count == BATCH || !leaf || !directly(pool, &c, data) ||
		    (pool->checksums && !c.whole_blocks))
			return false;
		const struct map_entry *e = map_entry_view(leaf, c.index);
		if (classify(pool, head, &c, e, &seq) != PIECE_IN_PLACE ||
		    !inplace_enter(pool->ops, head, c.index, c.mask))
			return false;
		cuts[*count] = c;
		clusters[*count] = e->cluster;
		data += c.len_bytes;
		offset_bytes += c.len_bytes;
		len_bytes -= c.len_bytes;
	}
	return true;
}

/* 0 or an error if the request was written in place; 1: it is not that simple. Neighbours on disk go as one request. */
static int try_in_place(struct pool *pool, struct layer *head, const uint8_t *data, uint64_t offset_bytes,
			uint64_t len_bytes, unsigned flags, bool precedes_flush)
{
	struct batch_io ios[BATCH];
	struct io_batch b;
	struct cut cuts[BATCH];
	struct checksum_write sums[BATCH];
	uint32_t clusters[BATCH], count, prepared = 0;
	/* Checksums become durable only by a flush (C8). */
	bool durable = flags & VOL_FUA,
	     by_device = durable && !pool->checksums && unsettled_moves_are_durable(pool->unsettled);
	int err = 1;
	io_batch_init(&b, ios, BATCH);
	if (in_place_enter_all(pool, head, data, offset_bytes, len_bytes, cuts, clusters, &count)) {
		for (err = 0; !err && prepared < count; prepared++)
			err = checksum_overwrite_prepare(pool, &sums[prepared], clusters[prepared],
							 cuts[prepared].mask);
		for (uint32_t i = 0; !err && i < count; data += cuts[i++].len_bytes) {
			sums[i].overwritten = cuts[i].mask;
			checksum_write_begin(pool, &sums[i], data);
			io_batch_add(&b, pool->disk, RT_IO_WRITE, (void *)(uintptr_t)data,
				     place_bytes(clusters[i], &cuts[i]), cuts[i].len_bytes,
				     by_device ? RT_IO_FUA : 0);
		}
		if (!err && (precedes_flush || (flags & VOL_WITH_CHECKSUMS)) && pool->checksums) {
			io_batch_submit(&b);
			checksum_writes_hurry(pool);
			err = io_batch_wait(&b);
		} else if (!err) {
			err = io_batch_run(&b);
		}
	}
	while (prepared > 0)
		checksum_write_end(pool, &sums[--prepared], err);
	while (count > 0)
		inplace_leave(pool->ops, head, cuts[--count].index);
	if (err == 0 && durable && !by_device)
		err = flush_promise(pool->flush, flush_next(pool->flush));
	else if (err == 0 && (flags & VOL_WITH_CHECKSUMS))
		checksums_store(pool);
	return err == OXE_NOSPC ? overwrite_refused(pool) : err;
}

/* ---- prepare ---------------------------------------------------------------------------------------------------------------- */

/* Make the piece whole aligned blocks: what the caller leaves out of a block is read from the chain. */
static int piece_fill(struct write *w, struct piece *p)
{
	struct cut *c = &p->cut;
	if (c->whole_blocks && directly(w->pool, c, p->data))
		return 0;
	unsigned first = (unsigned)__builtin_ctz(c->mask), last = 31u - (unsigned)__builtin_clz(c->mask);
	p->bounce = io_alloc(POOL_CLUSTER_BYTES);
	if (!p->bounce)
		return OXE_NOMEM;
	uint16_t edges = c->whole_blocks ? 0 : block_mask(first, first) | block_mask(last, last);
	int err = edges ? cluster_read(w->pool, vol_top, w->vol, c->index, edges, p->bounce) : 0;
	if (err)
		return err;
	memcpy(p->bounce + c->offset_bytes, p->data, c->len_bytes);
	c->offset_bytes = first * POOL_BLOCK_BYTES;
	c->len_bytes = (last - first + 1) * POOL_BLOCK_BYTES;
	c->whole_blocks = true;
	p->data = p->bounce + c->offset_bytes;
	return 0;
}

static bool lacks_cluster(const struct piece *p)
{
	return !p->cluster && !map_entry_view(p->leaf, p->cut.index)->cluster;
}

/* A cluster for the piece if the head has none here; its bitmap page stays in until the commit. */
static int piece_set_aside(struct write *w, struct piece *p)
{
	struct space *space = w->pool->space;
	if (!lacks_cluster(p))
		return 0;
	int err = space_window_fill(space, &w->head->window, true);
	if (err)
		return err;
	p->cluster = space_window_take(&w->head->window);
	return space_bitmap_pin(space, p->cluster, &p->bitmap);
}

static int leaf_get(struct pool *pool, struct layer *head, uint32_t index, struct page **leaf)
{
	int err = page_get(&head->map, 0, index / PAGE_FANOUT, false, leaf);
	if (err != OXE_NOENT)
		return err;
	err = space_admit_metadata_wait(pool->space);
	if (!err)
		err = tree_raise(&head->map, index / PAGE_FANOUT + 1);
	return err ? err : page_get(&head->map, 0, index / PAGE_FANOUT, true, leaf);
}

static int piece_prepare(struct write *w, struct piece *p)
{
	struct pool *pool = w->pool;
	bool alone = !directly(pool, &p->cut, p->data) || !p->cut.whole_blocks || w->only_undefined;
	int err = leaf_get(pool, w->head, p->cut.index, &p->leaf);
	if (err)
		return err;
	cluster_hold(pool->ops, &p->hold, w->head, p->cut.index, p->cut.mask, alone);
	return piece_fill(w, p);
}

static void doors_leave(struct write *w)
{
	for (uint32_t i = 0; i < w->count; i++) {
		if (w->pieces[i].ahead)
			unsettled_ahead_leave(w->pool->unsettled);
		w->pieces[i].ahead = false;
	}
}

/* Take the ahead door for every piece that must, without waiting. If one is shut, none is taken, and *settle_seq says what to
 * settle: a flush waits for those inside, so nobody may wait for a flush while holding a door. */
static bool doors_enter(struct write *w, uint64_t *settle_seq)
{
	struct pool *pool = w->pool;
	for (uint32_t i = 0; i < w->count; i++) {
		struct piece *p = &w->pieces[i];
		if (classify(pool, w->head, &p->cut, map_entry_view(p->leaf, p->cut.index), settle_seq) !=
		    PIECE_AHEAD)
			continue;
		p->ahead = unsettled_ahead_enter(pool->unsettled, w->head->number, p->cut.index);
		if (!p->ahead) {
			doors_leave(w);
			return false;
		}
	}
	return true;
}

static uint32_t piece_cluster(const struct piece *p)
{
	uint32_t cluster = map_entry_view(p->leaf, p->cut.index)->cluster;
	return cluster ? cluster : p->cluster;
}

/* While one piece was prepared, others may have settled, flushed, or freed a cluster that an earlier piece counted on. Ends
 * without a suspension between the last look and the commit. */
static int pieces_ready(struct write *w)
{
	for (;;) {
		bool lacking = false;
		uint64_t settle_seq = 0;
		int err = 0;
		for (uint32_t i = 0; !err && i < w->count; i++)
			err = piece_set_aside(w, &w->pieces[i]);
		uint32_t clusters[BATCH];
		for (uint32_t i = 0; !err && i < w->count; i++) {
			struct piece *p = &w->pieces[i];
			clusters[i] = piece_cluster(p);
			if ((data_blocks(map_entry_view(p->leaf, p->cut.index)) & p->cut.mask) == p->cut.mask)
				err = checksum_overwrite_prepare(w->pool, &p->checksum, clusters[i],
								 p->cut.mask);
			else if (clusters[i])
				err = checksum_write_prepare(w->pool, &p->checksum, clusters[i], p->cut.mask);
		}
		for (uint32_t i = 0; !err && i < w->count; i++)
			lacking = lacking || !clusters[i] || clusters[i] != piece_cluster(&w->pieces[i]);
		if (!err && !lacking && doors_enter(w, &settle_seq))
			return 0;
		for (uint32_t i = 0; i < w->count; i++)
			checksum_write_end(w->pool, &w->pieces[i].checksum, 0);
		if (!err && !lacking)
			err = flush_settle(w->pool->flush, settle_seq);
		if (err)
			return err;
	}
}

/* ---- commit ----------------------------------------------------------------------------------------------------------------- */

static const uint8_t *block_data(const struct piece *p, unsigned block)
{
	return p->data + (block - (unsigned)__builtin_ctz(p->cut.mask)) * POOL_BLOCK_BYTES;
}

static void piece_sum(struct piece *p)
{
	for (unsigned block = 0; block < BLOCKS_PER_CLUSTER; block++) {
		if (!(p->define >> block & 1))
			continue;
		sector_hashes_compute(block_data(p, block), p->hashes.of[block]);
		for (unsigned i = 0; p->may_be_damaged && i < SECTORS_PER_BLOCK; i++)
			p->hashes.of[block][i] ^= UINT32_MAX;
	}
}

/* The waiting for the data begins with the first record of the piece. */
static void record_send(struct write *w, struct piece *p, const struct record_head *head)
{
	bool first = p->seq == 0;
	p->seq = record_commit(w->pool, head);
	w->room.records--;
	if (first)
		flush_define_begin(w->pool->flush, &p->op, p->seq);
}

/* The checksum table has mostly computed it already, but stores a CRC of 0 as 1. */
static uint32_t block_crc(const struct piece *p, unsigned block)
{
	if (p->checksum.page && !p->may_be_damaged && p->checksum.sums[block] != 1)
		return p->checksum.sums[block];
	return crc32c(0, block_data(p, block), POOL_BLOCK_BYTES) ^ (p->may_be_damaged ? UINT32_MAX : 0);
}

/* One DEFINE of the blocks in `mask`. */
static void piece_define(struct write *w, struct piece *p, uint32_t cluster, uint16_t mask,
			 enum define_proof proof)
{
	uint8_t space[sizeof(struct record_define) + 4 * BLOCKS_PER_CLUSTER];
	struct record_define *r = (void *)space;
	unsigned count = 0;
	for (unsigned block = 0; block < BLOCKS_PER_CLUSTER; block++) {
		if (mask >> block & 1)
			r->crc[count++] = proof == PROOF_HASH ? sector_hashes_join(p->hashes.of[block])
							      : block_crc(p, block);
	}
	r->head = (struct record_head){.type = RECORD_DEFINE,
				       .len_bytes = (uint16_t)(sizeof(*r) + count * sizeof(uint32_t))};
	r->layer = number_of(w->head->number);
	r->index = p->cut.index;
	r->cluster = cluster;
	r->mask = mask;
	r->proof = (uint16_t)proof;
	record_send(w, p, &r->head);
}

/* One DEFINE_OVER of the lowest blocks in `mask`. Returns those left. */
static uint16_t piece_define_over(struct write *w, struct piece *p, uint32_t cluster, uint16_t mask)
{
	_Alignas(8) uint8_t
		space[sizeof(struct record_define_over) + OVER_BLOCKS_MAX * sizeof(struct over_block)];
	struct record_define_over *r = (void *)space;
	unsigned count = 0;
	*r = (struct record_define_over){.layer = number_of(w->head->number),
					 .index = p->cut.index,
					 .cluster = cluster,
					 .proof = PROOF_CRC_AND_HASH};
	for (; mask && count < OVER_BLOCKS_MAX; mask &= (uint16_t)(mask - 1)) {
		unsigned block = (unsigned)__builtin_ctz(mask);
		struct over_block *b = &r->blocks[count++];
		b->crc = block_crc(p, block);
		memcpy(b->old_sums,
		       unsettled_hashes(w->pool->unsettled, w->head->number, p->cut.index, block),
		       sizeof(b->old_sums));
		memcpy(b->new_sums, p->hashes.of[block], sizeof(b->new_sums));
		r->mask |= (uint16_t)(1u << block);
	}
	r->head =
		(struct record_head){.type = RECORD_DEFINE_OVER,
				     .len_bytes = (uint16_t)(sizeof(*r) + count * sizeof(struct over_block))};
	record_send(w, p, &r->head);
	return mask;
}

/* Records that commit a piece: those of blocks over unsettled data, and two for the others, if there is at least one. */
#define RECORDS_MAX(blocks) (2 + ((blocks) + OVER_BLOCKS_MAX - 2) / OVER_BLOCKS_MAX)

static uint32_t records_max(const struct piece *p)
{
	return RECORDS_MAX((unsigned)__builtin_popcount(p->cut.mask));
}

static_assert(BATCH + (BATCH * RECORDS_MAX(BLOCKS_PER_CLUSTER) + JOURNAL_RECORDS_PER_BLOCK - 1) /
				      JOURNAL_RECORDS_PER_BLOCK <=
		      JOURNAL_ROOM_BLOCKS_MAX,
	      "the largest batch fits the smallest journal");

/* Perhaps each piece needs a REJECT, one after the other. */
static struct journal_room rejects_room(const struct write *w)
{
	return (struct journal_room){w->count, w->count};
}

/* For everything: the commit of all pieces is one breath. */
static struct journal_room write_room(const struct write *w)
{
	uint32_t records = 0;
	for (uint32_t i = 0; i < w->count; i++)
		records += records_max(&w->pieces[i]);
	struct journal_room commit = journal_room_for(records), rejects = rejects_room(w);
	return (struct journal_room){commit.records + rejects.records, commit.blocks + rejects.blocks};
}

static void committed_unreserve(struct write *w)
{
	struct journal_room rejects = rejects_room(w);
	journal_unreserve(w->pool->journal, (struct journal_room){w->room.records - rejects.records,
								  w->room.blocks - rejects.blocks});
	w->room = rejects;
}

static void piece_send(struct write *w, struct piece *p, uint32_t cluster)
{
	io_batch_init(&p->batch, &p->io, 1);
	io_batch_add(&p->batch, w->pool->disk, RT_IO_WRITE, (void *)(uintptr_t)p->data,
		     place_bytes(cluster, &p->cut), p->cut.len_bytes, 0);
	io_batch_submit(&p->batch);
}

static void piece_commit(struct write *w, struct piece *p)
{
	struct pool *pool = w->pool;
	uint64_t seq;
	p->old = *map_entry_view(p->leaf, p->cut.index);
	uint32_t cluster = p->old.cluster ? p->old.cluster : p->cluster;
	uint16_t stored = data_blocks(&p->old) & p->cut.mask;
	/* What was zeroed since is not gone over: the old data there must not come back. */
	uint16_t over = unsettled_get(pool->unsettled, w->head->number, p->cut.index, stored, &seq);
	uint16_t fresh = p->cut.mask & (uint16_t)~stored;
	p->define = fresh | over;
	p->committed = true;
	if (p->define)
		cluster_hold_changed(&p->hold, &p->old);
	/* Also if the data follows later: after a kill, the log must know of every record's write. */
	assert(!p->checksum.page || p->checksum.cluster == cluster);
	checksum_write_begin(w->pool, &p->checksum, p->may_be_damaged ? NULL : p->data);
	piece_sum(p);
	if (fresh) {
		piece_define(w, p, cluster, fresh, PROOF_CRC_AND_HASH);
		piece_define(w, p, cluster, fresh, PROOF_HASH);
	}
	while (over)
		over = piece_define_over(w, p, cluster, over);
	if (p->cluster && p->cluster != cluster)
		space_untake(pool->space, p->cluster); /* somebody else's piece of this cluster came first */
	p->cluster = cluster;
	if (!p->ahead)
		piece_send(w, p, cluster);
}

/* ---- wait and finish -------------------------------------------------------------------------------------------------------- */

/* The data did not arrive: take back what the record said, before the flush mark can vouch for it. */
static void piece_reject(struct write *w, struct piece *p)
{
	struct pool *pool = w->pool;
	uint16_t fresh = p->define & (uint16_t)~data_blocks(&p->old);
	uint16_t zero = fresh & p->old.zero;
	struct record_reject r = {.head = {.type = RECORD_REJECT, .len_bytes = sizeof(r)},
				  .layer = number_of(w->head->number),
				  .index = p->cut.index,
				  .undefined = fresh & (uint16_t)(~zero | p->old.lost),
				  .zero = zero};
	struct pins pins;
	if (!fresh)
		return;
	int err = record_prepare(pool, &r.head, &pins); /* resident: this piece has changed them */
	if (!err) {
		p->seq = record_commit(pool, &r.head);
		w->room.records--;
		pins_release(&pins);
		err = journal_wait(pool->journal, p->seq);
	}
	if (err)
		pool_fail(pool, err, "a journal record could not be cancelled");
}

static int piece_wait(struct write *w, struct piece *p)
{
	struct pool *pool = w->pool;
	int err = p->define ? journal_wait(pool->journal, p->seq) : 0;
	if (p->ahead && !err)
		piece_send(w, p, p->cluster);
	if (!p->ahead || !err) {
		int io_err = io_batch_wait(&p->batch);
		p->checksum.overwritten = data_blocks(&p->old) & p->cut.mask;
		checksum_write_end(pool, &p->checksum, io_err);
		err = err ? err : io_err;
		/* Space that was allocated ahead takes writes for a moment longer, so a success counts only after a while. */
		if (io_err == OXE_NOSPC)
			pool->disk_full_ns = rt_now_ns(pool->rt);
		else if (!io_err && !p->old.cluster && rt_now_ns(pool->rt) - pool->disk_full_ns > NS_PER_S)
			pool->disk_full_ns = 0;
	}
	if (err && p->define && !pool->failed)
		piece_reject(w, p);
	return err;
}

static void piece_finish(struct write *w, struct piece *p, int err)
{
	struct pool *pool = w->pool;
	checksum_write_end(pool, &p->checksum, err); /* if it was never sent */
	if (p->committed && p->define) {
		if (!err)
			unsettled_add(pool->unsettled, w->head->number, p->cut.index, p->define, p->seq,
				      &p->hashes);
		flush_define_end(pool->flush, &p->op);
	}
	if (p->ahead)
		unsettled_ahead_leave(pool->unsettled);
	if (!p->committed && p->cluster)
		space_untake(pool->space, p->cluster);
	cluster_release(pool->ops, &p->hold);
	if (p->bitmap)
		page_unpin(p->bitmap);
	if (p->leaf)
		page_unpin(p->leaf);
	free(p->bounce);
}

/* Room for all records, reserved before anything is held. */
static int write_prepare(struct write *w)
{
	struct pool *pool = w->pool;
	struct journal_room room = write_room(w);
	int err = checkpoint_throttle(pool);
	if (!err)
		err = flush_throttle(pool->flush);
	if (!err)
		err = journal_reserve(pool->journal, room);
	if (err)
		return err;
	w->room = room;
	for (uint32_t i = 0; !err && i < w->count; i++)
		err = piece_prepare(w, &w->pieces[i]);
	for (uint32_t i = 0; !err && w->only_undefined && i < w->count; i++) {
		const struct piece *p = &w->pieces[i];
		const struct map_entry *e = map_entry_view(p->leaf, p->cut.index);
		if ((p->checksum.is_placeholder ? ~e->lost : e->defined) & p->cut.mask)
			return OXE_EXISTS;
	}
	return err ? err : pieces_ready(w);
}

static int write_run(struct write *w)
{
	uint64_t settle_seq = 0;
	bool is_overwrite = false;
	int err = write_prepare(w);
	if (err == OXE_NOSPC && w->pool->is_cramped)
		w->pool->disk_full_ns = rt_now_ns(w->pool->rt);
	if (!err && w->pool->failed) /* while it was prepared */
		err = OXE_FAILED;
	if (!err) {
		for (uint32_t i = 0; i < w->count; i++)
			piece_commit(w, &w->pieces[i]);
		committed_unreserve(w);
		if (w->precedes_flush)
			checksum_writes_hurry(w->pool);
	}
	for (uint32_t i = 0; i < w->count; i++) {
		struct piece *p = &w->pieces[i];
		int piece_err = p->committed ? piece_wait(w, p) : err;
		if (p->committed && p->ahead && piece_err)
			settle_seq = p->seq;
		is_overwrite |= p->checksum.overwritten != 0;
		piece_finish(w, p, piece_err);
		err = err ? err : piece_err;
	}
	journal_unreserve(w->pool->journal, w->room);
	/* An ahead write that failed half-way is part old, part new: the next one over it would not know which of its sectors are
	 * which. Settled, nobody compares any more. */
	if (settle_seq && !w->pool->failed && flush_settle(w->pool->flush, settle_seq))
		return OXE_FAILED;
	if (!err && is_overwrite && w->stores_checksums)
		checksums_store(w->pool);
	return err == OXE_NOSPC && is_overwrite ? overwrite_refused(w->pool) : err;
}

static struct write *write_new(struct pool *pool, struct layer *head, uint64_t piece_count)
{
	struct write *w = mem_zalloc(sizeof(*w) + piece_count * sizeof(w->pieces[0]));
	w->pool = pool;
	w->head = head;
	return w;
}

/* Up to BATCH clusters that are not simply in place. Returns the bytes covered in *done_bytes. */
static int write_batch(struct vol *vol, const uint8_t *data, uint64_t offset_bytes, uint64_t len_bytes,
		       unsigned flags, bool precedes_flush, uint64_t *done_bytes)
{
	uint64_t first = offset_bytes / POOL_CLUSTER_BYTES;
	uint64_t end = u64_div_up(offset_bytes + len_bytes, POOL_CLUSTER_BYTES);
	uint64_t piece_count = u64_min(end - first, BATCH);
	struct write *w = write_new(vol->pool, vol->volume->head, piece_count);
	w->vol = vol;
	w->precedes_flush = precedes_flush;
	w->stores_checksums = flags & VOL_WITH_CHECKSUMS;
	*done_bytes = 0;
	while (w->count < piece_count) {
		struct piece *p = &w->pieces[w->count++];
		p->cut = cut_at(offset_bytes + *done_bytes, len_bytes - *done_bytes);
		p->data = data + *done_bytes;
		*done_bytes += p->cut.len_bytes;
	}
	int err = write_run(w);
	free(w);
	return err;
}

int layer_define(struct pool *pool, struct layer *layer, uint32_t index, uint16_t mask,
		 const uint8_t *cluster_data, const struct checksum_write *copy, uint64_t *seq)
{
	struct write *w = write_new(pool, layer, 1);
	struct piece *p = &w->pieces[0];
	uint32_t first = (uint32_t)__builtin_ctz(mask);
	w->only_undefined = true;
	w->count = 1;
	p->cut = cut_at((uint64_t)index * POOL_CLUSTER_BYTES + first * POOL_BLOCK_BYTES,
			(uint64_t)__builtin_popcount(mask) * POOL_BLOCK_BYTES);
	assert(p->cut.mask == mask);
	p->data = cluster_data + first * POOL_BLOCK_BYTES;
	p->may_be_damaged = copy != NULL;
	if (copy)
		p->checksum = *copy;
	int err = write_run(w);
	*seq = p->seq;
	free(w);
	return err;
}

int inplace_write(struct vol *vol, const uint8_t *data, uint64_t offset_bytes, uint64_t len_bytes,
		  unsigned flags)
{

	const bool precedes_flush = flags & VOL_FUA || flush_early_is_expected(vol);
	int err = try_in_place(vol->pool, vol->volume->head, data, offset_bytes, len_bytes, flags,
			       precedes_flush);
	if (err <= 0)
		return err;
	while (len_bytes > 0) {
		uint64_t done_bytes;
		err = write_batch(vol, data, offset_bytes, len_bytes, flags, precedes_flush, &done_bytes);
		if (err)
			return err;
		data += done_bytes;
		offset_bytes += done_bytes;
		len_bytes -= done_bytes;
	}
	return flags & VOL_FUA ? flush_promise(vol->pool->flush, flush_next(vol->pool->flush)) : 0;
}
