/* io.c: the calls of clients: their checks, and how long ones are divided. See io.h. */
#include "data/replication/io/private.h"
#include "data/replication/mirror_changes.h"
#include "data/replication/mirror_lost.h"
#include "data/replication/incomplete.h"

#define WIDEN_BYTES_MAX	   NARROW(MiB, 16 * KiB)
#define HOLE_PIECE_BYTES   NARROW(GiB, 16 * KiB) /* 512 records, if all of it is stored */
#define ZEROES_PIECE_BYTES NARROW(32 * MiB, 16 * KiB)
#define COMMIT_SCORE_WRITE 2u /* off for each write, */
#define COMMIT_SCORE_FLUSH 3u /* and on for each flush: so it rises while two of three writes have a flush */
#define COMMIT_SCORE_MAX   64u

void io_init(struct mirror *m)
{
	m->io = part_new(&m->parts, sizeof(*m->io));
}

/* ---- any request ---- */

void client_wait_begin(struct mirror *m, struct client_wait *wait)
{
	if (unlikely(m->resync->is_queued))
		mirror_kick(m);
	gate_wait_begin(m, wait);
}

int client_request_begin(struct mirror *m, struct client_wait *wait)
{
	client_wait_begin(m, wait);
	const int err = gate_request_begin(m);
	if (err)
		list_del(&wait->link);
	while (!volume_size(m) && !mirror_over(m)) /* a replica has to say it first */
		mirror_pause(m, UINT64_MAX);
	return err;
}

int client_request_end(struct mirror *m, struct client_wait *wait, int err)
{
	if (unlikely(m->set->has_reserved))
		err = gate_reserved_wait(m) ?: err;
	gate_request_end(m);
	list_del(&wait->link);
	return m->gate->is_fenced ? OXE_FENCED : err;
}

static int range_check(const struct mirror *m, uint64_t offset_bytes, uint64_t len_bytes)
{
	uint64_t end_bytes;
	if (mirror_over(m))
		return mirror_over(m);
	if (!u64_add_checked(offset_bytes, len_bytes, &end_bytes) || end_bytes > volume_size(m))
		return OXE_RANGE;
	return u64_is_aligned(offset_bytes | len_bytes, m->sessions->lba_bytes) ? 0 : OXE_ALIGN;
}

/* ---- reads ---- */

static int read_make(struct mirror *m, const struct replica_call *call)
{
	switch (call->verb) {
	case VERB_READ:
		return range_check(m, call->offset_bytes, call->len_bytes)
			       ?: call->len_bytes ? resync_head_read(m, call)
						  : 0;
	case VERB_LAYER_READ:
		return call->len_bytes ? reading_data(m, &(struct reading){call}) : 0;
	case VERB_LAYER_EXTENTS:
		*call->count = 0;
		return call->len_bytes ? resync_extents_read(m, call) : 0;
	default:
		return reading_call(m, call);
	}
}

static int client_read(struct mirror *m, const struct replica_call *call)
{
	RT_VISIT(m->rt);
	struct client_wait wait;
	const int err = client_request_begin(m, &wait);
	if (!err && call->verb == VERB_LAYER_USAGE) /* it takes long on a replica that is well */
		list_del(&wait.link);
	return err ?: client_request_end(m, &wait, read_make(m, call));
}

int mirror_read(struct mirror *m, void *data, uint64_t offset_bytes, uint64_t len_bytes)
{
	return client_read(m, call_read(data, offset_bytes, len_bytes));
}

int mirror_layer_read(struct mirror *m, const struct uuid *layer_id, void *data, uint64_t offset_bytes,
		      uint64_t len_bytes)
{
	return client_read(m, call_layer_read(layer_id, data, offset_bytes, len_bytes));
}

int mirror_layer_usage(struct mirror *m, const struct uuid *layer_id, struct snapshot_usage *out)
{
	return client_read(m, call_layer_usage(layer_id, out));
}

int mirror_unchanged_skip(struct mirror *m, const struct uuid *layer_id, const struct uuid *since_id,
			  uint64_t *offset_bytes)
{
	return client_read(m, call_unchanged_skip(layer_id, since_id, *offset_bytes, offset_bytes));
}

int mirror_extents(struct mirror *m, const struct uuid *layer_id, const struct uuid *since_id,
		   uint64_t offset_bytes, uint64_t len_bytes, struct vol_extent *extents, size_t max,
		   size_t *count)
{
	return client_read(
		m, call_layer_extents(layer_id, since_id, offset_bytes, len_bytes, extents, max, count));
}

int mirror_changes(struct mirror *m, const struct uuid *layer_id, const struct uuid *since_id,
		   uint64_t offset_bytes, uint64_t len_bytes, struct vol_extent *extents, size_t max,
		   size_t *count)
{
	RT_VISIT(m->rt);
	assert(since_id && len_bytes);
	return client_read(
		m, call_layer_changes(layer_id, since_id, offset_bytes, len_bytes, extents, max, count));
}

uint64_t mirror_changed_bytes(const struct mirror *m)
{
	RT_CLAIM(m->rt);
	return m->changes->written_bytes;
}

int mirror_block_offer(struct mirror *m, const void *data, uint64_t offset_bytes, bool needs_hash)
{
	RT_VISIT(m->rt);
	struct client_wait wait;
	struct range range;
	assert(data && u64_is_aligned(offset_bytes, POOL_BLOCK_BYTES));
	int err = client_request_begin(m, &wait);
	if (err || offset_bytes >= volume_size(m))
		return err ?: client_request_end(m, &wait, OXE_RANGE);
	resync_blocks_lock(m, &range, offset_bytes, POOL_BLOCK_BYTES, false);
	err = mirror_gate_enter(m);
	if (!err) {
		err = repair_block_offer(m, data, offset_bytes, needs_hash);
		mirror_gate_leave(m);
	}
	gate_range_unlock(m, &range);
	return client_request_end(m, &wait, err);
}

/* ---- writes ---- */

/* Will a flush follow this write, as it does in a database's log? Then the write is made durable at once, and that flush
 * asks no replica, which saves a round trip. With no replica across the network, the store's early flush does better. */
static bool write_is_commit(struct mirror *m)
{
	m->io->commit_score -= (uint32_t)u64_min(m->io->commit_score, COMMIT_SCORE_WRITE);
	for_each_replica (r, m, m->io->commit_score >= COMMIT_SCORE_MAX / 2 ? m->set->in_sync : 0)
		if (!r->session->is_local)
			return true;
	return false;
}

/* To be widened a write is copied, into a buffer of which there are few. Of a long one only the ends are. */
static int write_make(struct mirror *m, const uint8_t *data, uint64_t offset_bytes, uint64_t len_bytes,
		      unsigned flags)
{
	if (likely(len_bytes <= WIDEN_BYTES_MAX))
		return change_make(m, VERB_WRITE, data, offset_bytes, len_bytes, flags);
	const uint64_t end_bytes = offset_bytes + len_bytes;
	const uint64_t cuts[] = {offset_bytes, u64_align_up(offset_bytes, POOL_BLOCK_BYTES),
				 u64_align_down(end_bytes, POOL_BLOCK_BYTES), end_bytes};
	int err = 0;
	for (size_t i = 0; !err && i + 1 < ARRAY_COUNT(cuts); i++)
		err = change_make(m, VERB_WRITE, data + (cuts[i] - offset_bytes), cuts[i],
				  cuts[i + 1] - cuts[i], flags);
	return err;
}

int mirror_write(struct mirror *m, const void *data, uint64_t offset_bytes, uint64_t len_bytes,
		 unsigned vol_flags)
{
	RT_VISIT(m->rt);
	struct client_wait wait;
	assert((data || len_bytes == 0) && !(vol_flags & ~(VOL_FUA | VOL_NO_HOLE | MIRROR_WRITE_STAGGERED)));
	int err = client_request_begin(m, &wait);
	if (err)
		return err;
	err = range_check(m, offset_bytes, len_bytes);
	if (!err)
		err = write_make(m, data, offset_bytes, len_bytes,
				 vol_flags | (write_is_commit(m) ? VOL_FUA : 0));
	return client_request_end(m, &wait, err);
}

/* A hold waits for what is inside the gate, and all clients wait with it. So a long zero or trim goes in pieces, each timed
 * by itself, under regions that are stored once. */
static int blocks_clear(struct mirror *m, struct client_wait *wait, enum replica_verb verb,
			uint64_t begin_bytes, uint64_t end_bytes, unsigned flags)
{
	const uint64_t step_bytes = flags & VOL_NO_HOLE ? ZEROES_PIECE_BYTES : HOLE_PIECE_BYTES;
	struct pin pin;
	if (end_bytes - begin_bytes <= step_bytes)
		return change_make(m, verb, NULL, begin_bytes, end_bytes - begin_bytes, flags);
	changes_pin(m, &pin, begin_bytes, end_bytes - begin_bytes);
	int err = changes_cover(m, begin_bytes, end_bytes - begin_bytes);
	for (uint64_t at = begin_bytes; !err && at < end_bytes; at += step_bytes) {
		err = change_make(m, verb, NULL, at, u64_min(step_bytes, end_bytes - at), flags);
		list_del(&wait->link);
		client_wait_begin(m, wait);
	}
	changes_unpin(m, &pin);
	return err;
}

int mirror_zero(struct mirror *m, uint64_t offset_bytes, uint64_t len_bytes, unsigned vol_flags)
{
	static const alignas(RT_IO_ALIGN) uint8_t zeroes[POOL_BLOCK_BYTES];
	RT_VISIT(m->rt);
	struct client_wait wait;
	assert(!(vol_flags & ~(VOL_FUA | VOL_NO_HOLE | ZERO_LOSES)));
	int err = client_request_begin(m, &wait);
	if (err)
		return err;
	/* Parts of blocks are written, so that they can be widened. */
	const uint64_t end_bytes = offset_bytes + len_bytes,
		       first = u64_min(u64_align_up(offset_bytes, POOL_BLOCK_BYTES), end_bytes);
	const uint64_t last = end_bytes == volume_size(m)
				      ? end_bytes
				      : u64_max(u64_align_down(end_bytes, POOL_BLOCK_BYTES), first);
	err = range_check(m, offset_bytes, len_bytes);
	err = err
		      ?: change_make(m, VERB_WRITE, zeroes, offset_bytes, first - offset_bytes,
				     vol_flags & VOL_FUA);
	if (!err && first < last)
		err = blocks_clear(m, &wait, VERB_ZERO, first, last, vol_flags);
	err = err ?: change_make(m, VERB_WRITE, zeroes, last, end_bytes - last, vol_flags & VOL_FUA);
	return client_request_end(m, &wait, err);
}

/* Like VOL_NO_HOLE it costs a record for each cluster, so it goes in the same small pieces. */
int mirror_lose(struct mirror *m, uint64_t offset_bytes, uint64_t len_bytes)
{
	RT_VISIT(m->rt);
	if (!u64_is_aligned(offset_bytes | len_bytes, POOL_BLOCK_BYTES))
		return OXE_ALIGN;
	return mirror_zero(m, offset_bytes, len_bytes, ZERO_LOSES | VOL_NO_HOLE);
}

/* Whole blocks only, so that every replica does the same. */
int mirror_trim(struct mirror *m, uint64_t offset_bytes, uint64_t len_bytes)
{
	RT_VISIT(m->rt);
	const uint64_t first = u64_align_up(offset_bytes, POOL_BLOCK_BYTES),
		       last = u64_align_down(offset_bytes + len_bytes, POOL_BLOCK_BYTES);
	struct client_wait wait;
	int err = client_request_begin(m, &wait);
	if (err)
		return err;
	err = range_check(m, offset_bytes, len_bytes);
	if (!err && first < last)
		err = blocks_clear(m, &wait, VERB_TRIM, first, last, 0);
	return client_request_end(m, &wait, err);
}

/* ---- flushes ---- */

/* What a replica is owed was acknowledged, so it gets that back before a flush is. */
static bool flush_must_wait(const struct mirror *m)
{
	for_each_replica (r, m, m->set->in_sync)
		if (replica_is_incomplete(r))
			return true;
	return false;
}

static int flush_send(struct mirror_replica *r, struct request *q)
{
	return container_of(q, struct mark_request, q)->mark ? marks_send(r, q) : session_call(r, q->call);
}

static int flush_rounds(struct mirror *m, struct mark_request *flush)
{
	struct request *q = &flush->q;
	int err = 0;
	while (request_goes_on(q, err) && !(err = request_enter(m, q))) {
		const bool waits = flush_must_wait(m);
		if (!waits) {
			request_round_begin(m, q);
			marks_carry(m, flush);
			request_judge(m, q);
			request_round_end(m, q);
		}
		mirror_gate_leave(m);
		if (waits)
			resync_await(m, mirror_now_ns(m) + m->options.lease_ns / 4);
	}
	return request_end(m, q, err);
}

bool mirror_needs_flush(const struct mirror *m)
{
	RT_CLAIM(m->rt);
	return m->marks->cached_writes != m->marks->cached_writes_flushed || mirror_owes_flush_error(m);
}

int mirror_flush(struct mirror *m)
{
	RT_VISIT(m->rt);
	struct io *io = m->io;
	struct mark_request flush = {{call_flush(), flush_send}, .may_carry = true};
	struct client_wait wait;
	int err = client_request_begin(m, &wait);
	if (err)
		return err;
	io->commit_score = (uint32_t)u64_min(io->commit_score + COMMIT_SCORE_FLUSH, COMMIT_SCORE_MAX);
	const uint64_t cached_writes = m->marks->cached_writes, losses_told = m->trust->cache_losses_told;
	/* The replicas are not flushed again while every change since the last flush was written through, and no hold has
	 * brought another replica. But a newer engine may have cached writes, so it takes the same proof as a read that there
	 * is none (V5). */
	const uint64_t stamp = 1 + cached_writes + m->gate->holds;
	const bool is_flushed = io->flushed_stamp == stamp && m->gate->is_open && !flush_must_wait(m);
	err = is_flushed ? reading_call(m, call_ping(0)) : flush_rounds(m, &flush);
	if (!err)
		io->flushed_stamp = u64_max(io->flushed_stamp, stamp);
	err = err ?: trust_flush_result(m, losses_told);
	if (!err)
		marks_promise(m, &flush, cached_writes);
	return client_request_end(m, &wait, err);
}
