/* change.c: one write, zero or trim, from its lock to its mark. See io.h. */
#include "data/replication/io/private.h"
#include "data/replication/incomplete.h"

#define CHANGE_LATER 1 /* no replica has seen it, and too few are in sync */

struct change {
	struct mark_request request;
	struct replica_call call;
	struct pin pin;
	struct space_wait space;
	bool is_staggered; /* MIRROR_WRITE_STAGGERED */
	bool must_widen;   /* a replica could not read the rest of a block */
	uint8_t *whole;	   /* of m->buffers: its blocks in full */
	uint64_t whole_bytes;
};

/* ---- whole blocks ---- */

static bool is_partial(const struct mirror *m, const struct replica_call *call)
{
	const uint64_t end_bytes = call->offset_bytes + call->len_bytes;
	const bool ends_well = u64_is_aligned(end_bytes, POOL_BLOCK_BYTES) || end_bytes == volume_size(m);
	return call->verb == VERB_WRITE &&
	       !(u64_is_aligned(call->offset_bytes, POOL_BLOCK_BYTES) && ends_well);
}

/* V3. A write that some replicas may have done cannot unlock its blocks for a resync. So it reads from whom the resync
 * would. OXE_BUSY: not now. */
static int block_fetch(struct mirror *m, uint8_t *block, uint64_t offset_bytes)
{
	struct reading reading = {
		call_read(block, offset_bytes, u64_min(POOL_BLOCK_BYTES, volume_size(m) - offset_bytes))};
	const uint32_t in_sync = m->set->in_sync;
	const uint64_t generation = m->trust->generation, sessions = sessions_sum(m, in_sync);
	uint32_t sources = sources_next(m, offset_bytes, 0), tried = 0;
	if (!sources || m->changes->must_gather)
		return OXE_BUSY;
	do {
		const struct mirror_replica *newest =
			source_newest(replica_first(m, sources), offset_bytes, tried);
		sources = newest ? newest->bit : sources;
		reading.could_not = in_sync & ~sources;
		reading_try(m, &reading);
		tried |= sources & in_sync;
	} while (reading.is_done && is_unreadable(reading.err) &&
		 (sources = sources_next(m, offset_bytes, tried)));
	if (reading.is_done && is_unreadable(reading.err)) {
		(void)rescue_block(m, tried, NULL, offset_bytes, false);
		reading.could_not = in_sync & ~tried;
		reading_try(m, &reading);
		/* V19: a replica that did not answer might have confirmed it. */
		if (is_unreadable(reading.err) && !sessions_last(m, in_sync, sessions))
			return OXE_BUSY;
	}
	return reading.is_done && generation == m->trust->generation ? reading.err : OXE_BUSY;
}

/* From then on the write is whole blocks for every replica. */
static int change_widen(struct mirror *m, struct change *c)
{
	struct replica_call *call = &c->call;
	const uint64_t begin_bytes = u64_align_down(call->offset_bytes, POOL_BLOCK_BYTES);
	const uint64_t end_bytes =
		u64_min(u64_align_up(call->offset_bytes + call->len_bytes, POOL_BLOCK_BYTES), volume_size(m));
	const uint64_t last_bytes = u64_align_down(end_bytes - 1, POOL_BLOCK_BYTES);
	int err = c->whole ? block_fetch(m, c->whole, begin_bytes) : OXE_BUSY;
	if (!err && last_bytes != begin_bytes)
		err = block_fetch(m, c->whole + (last_bytes - begin_bytes), last_bytes);
	if (err)
		return err;
	memcpy(c->whole + (call->offset_bytes - begin_bytes), call->in, call->len_bytes);
	*call = *call_write(c->whole, begin_bytes, end_bytes - begin_bytes, call->flags);
	return 0;
}

/* ---- one round ---- */

/* V11: whatever takes the cache of a replica on this machine also takes the clients that were told of it. */
static struct mirror_replica *local_replica(const struct mirror *m)
{
	for_each_replica (r, m, m->set->in_sync)
		if (r->session->is_local && session_is_open(r) && !r->trust->failed &&
		    !r->trust->has_lost_cache)
			return r;
	return NULL;
}

static bool may_be_cached(const struct mirror *m)
{
	struct mirror_replica *r = local_replica(m);
	return r && marks_cache_allow(r);
}

/* Inside the gate. OXE_BUSY: change_wait has to come first. */
static int change_prepare(struct mirror *m, struct change *c)
{
	struct replica_call *call = &c->call;
	struct request *q = &c->request.q;
	if (call->offset_bytes + call->len_bytes > volume_size(m))
		return OXE_RANGE; /* a revert has made the volume smaller */
	if (unlikely(m->set->is_below_minimum) && !q->is_unfinished)
		return CHANGE_LATER; /* V6: a reserved replica may have no intent for it */
	if (!changes_are_covered(m, call->offset_bytes, call->len_bytes))
		return OXE_BUSY;
	const int err =
		(replicas_rebuilding(m) || c->must_widen) && is_partial(m, call) ? change_widen(m, c) : 0;
	if (err)
		return err;
	if (changes_prepare(m, &c->pin, q,
			    !(call->flags & VOL_FUA) && !c->is_staggered && may_be_cached(m))) {
		if (!(call->flags & VOL_FUA)) /* those that have done it have only cached it */
			request_repeat(q);
		call->flags |= VOL_FUA;
		if (call->verb == VERB_TRIM)
			call->verb = VERB_ZERO; /* the same, and it can be written through */
	}
	assert(((call->flags & VOL_FUA) && call->verb != VERB_TRIM) ||
	       (!c->is_staggered && local_replica(m)));				    /* V11, V19 */
	assert(!(replicas_rebuilding(m) || c->must_widen) || !is_partial(m, call)); /* V8, V20 */
	return 0;
}

static int change_wait(struct mirror *m, struct change *c)
{
	const int err = changes_cover(m, c->call.offset_bytes, c->call.len_bytes);
	if (err || !is_partial(m, &c->call))
		return err;
	if (c->whole) { /* a block could not be fetched */
		mirror_pause(m, mirror_now_ns(m) + m->options.lease_ns / 4);
	} else {
		c->whole_bytes = u64_align_up(c->call.len_bytes, POOL_BLOCK_BYTES) + POOL_BLOCK_BYTES;
		c->whole = rt_buf_get(m->buffers, c->whole_bytes);
	}
	return 0;
}

static int change_send(struct mirror_replica *r, struct request *q)
{
	const struct change *c = container_of(q, struct change, request.q);
	struct replica_call call = c->call;
	if (unlikely(call.flags & ZERO_LOSES)) {
		const int err = session_call(r, call_lose(call.offset_bytes, call.len_bytes, false));
		return err || !(call.flags & VOL_FUA) ? err : session_call(r, call_flush());
	}
	if (call.verb != VERB_TRIM)
		call.flags |= changes_tag(r->m, &c->pin);
	if (unlikely(c->request.mark)) { /* the mark follows the data, and one flush makes both durable */
		call.flags &= ~VOL_FUA;
		return session_call(r, &call) ?: marks_send(r, q);
	}
	return session_call(r, &call);
}

static void refusals_repeat(struct request *q)
{
	q->pending |= q->refused;
	q->refused = 0;
	q->err = 0;
}

static void change_ask(struct mirror *m, struct change *c)
{
	struct request *q = &c->request.q;
	request_round_begin(m, q);
	for_each_replica (r, m, c->is_staggered && !(q->done & m->set->in_sync) ? m->set->in_sync : 0)
		request_ask(m, q, r->bit);
	marks_carry(m, &c->request);
	if (unlikely(q->err == OXE_IO) && is_partial(m, &c->call) && !c->must_widen) { /* V20 */
		c->must_widen = true;
		q->refused_by = 0;
		refusals_repeat(q);
	}
	request_judge(m, q);
	const uint32_t refusers = q->refused & m->set->in_sync;
	if (unlikely(q->err == OXE_NOSPC) && refusers && space_may_return(m, refusers, &c->space)) {
		q->lacks_space |= q->refused;
		refusals_repeat(q);
	}
	request_round_end(m, q);
}

/* ---- all rounds ---- */

/* V24. A client in a full pool repeats its write again and again, so that must cost its own blocks, and not a resync of
 * their region. After a seal or a power loss it does take a resync. A hold that is only beginning waits for this. */
static bool change_undo(struct mirror *m, const struct change *c, uint64_t generation, uint64_t holds)
{
	const uint32_t refusers = c->request.q.refused & m->set->in_sync;
	if (!refusers || at_most_one(m->set->active) || generation != m->trust->generation ||
	    holds != m->gate->holds - !m->gate->is_open)
		return false;
	return resync_undo(replica_first(m, refusers), c->call.offset_bytes, c->call.len_bytes) &&
	       generation == m->trust->generation;
}

/* With its blocks locked. */
static int change_rounds(struct mirror *m, struct change *c, bool overwrites)
{
	struct request *q = &c->request.q;
	const uint64_t generation = m->trust->generation, holds = m->gate->holds;
	bool is_undone = false;
	int err = 0;
	while (request_goes_on(q, err) && !(err = request_enter(m, q))) {
		err = change_prepare(m, c);
		if (!err)
			change_ask(m, c);
		/* A trim can be long, and the resync skips holes. */
		if (!err && unlikely(q->err == OXE_NOSPC) && !q->pending && overwrites)
			is_undone = change_undo(m, c, generation, holds);
		mirror_gate_leave(m);
		if (err == OXE_BUSY)
			err = change_wait(m, c);
	}
	err = request_end(m, q, err);

	/* Some replicas may have done it, or part of it. The others can be made equal to the one that refused without needing
	 * space. */
	const uint32_t refused = q->refused | (err && c->must_widen ? q->pending : 0),
		       source = q->refused_by & m->set->in_sync;
	if (unlikely(refused) && !is_undone && !at_most_one(m->set->active))
		unsettled_mark(m, c->call.offset_bytes, c->call.len_bytes,
			       source ? replica_first(m, source) : NULL);
	return err;
}

static int change_run(struct mirror *m, struct change *c)
{
	const uint64_t offset_bytes = c->call.offset_bytes, len_bytes = c->call.len_bytes;
	const bool overwrites =
		c->call.verb == VERB_WRITE || (c->call.flags & (VOL_NO_HOLE | ZERO_LOSES)) == VOL_NO_HOLE;
	struct range range;
	changes_pin(m, &c->pin, offset_bytes, len_bytes);
	resync_blocks_lock(m, &range, offset_bytes, len_bytes, true);
	changes_number(m, &c->pin);
	const int err = change_rounds(m, c, overwrites);
	gate_range_unlock(m, &range);
	changes_unpin(m, &c->pin);
	if (c->whole)
		rt_buf_put(m->buffers, c->whole, c->whole_bytes);

	const bool is_cached = !err && !(c->call.flags & VOL_FUA);
	if (!err)
		changes_count(m, len_bytes, !overwrites);
	marks_written(m, offset_bytes, len_bytes, is_cached);
	if (!err && !is_cached)
		marks_promise(m, &c->request, 0);
	return err;
}

/* V23. No blocks are locked meanwhile, because the rebuild may need a resync of them. */
static int minimum_wait(struct mirror *m)
{
	while (m->set->is_below_minimum && !mirror_over(m)) {
		if (rebuilds_lack_space(m))
			return OXE_NOSPC;
		mirror_pause(m, UINT64_MAX);
	}
	return mirror_over(m);
}

int change_make(struct mirror *m, enum replica_verb verb, const void *data, uint64_t offset_bytes,
		uint64_t len_bytes, unsigned flags)
{
	const bool is_staggered = flags & MIRROR_WRITE_STAGGERED;
	int err = len_bytes > 0 ? CHANGE_LATER : 0;
	assert(m->gate->requests > 0 && u64_is_aligned(offset_bytes | len_bytes, m->sessions->lba_bytes));
	assert(verb == VERB_WRITE || (!data && u64_is_aligned(offset_bytes, POOL_BLOCK_BYTES))); /* V8 */
	while (err == CHANGE_LATER) {
		struct change c = {
			.request = {{&c.call, change_send}, .may_carry = verb == VERB_WRITE && !is_staggered},
			.call = {.verb = verb,
				 .in = data,
				 .offset_bytes = offset_bytes,
				 .len_bytes = len_bytes,
				 .flags = flags & ~MIRROR_WRITE_STAGGERED},
			.is_staggered = is_staggered};
		err = change_run(m, &c);
		const int wait_err = unlikely(m->set->is_below_minimum) ? minimum_wait(m) : 0;
		if (wait_err)
			return wait_err;
		if (!err && unlikely(c.request.q.salvages != m->set->salvages))
			err = CHANGE_LATER; /* V1: the salvaged replica may lack it */
	}
	return err;
}
