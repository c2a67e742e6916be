/*
 * mirror_io.c: what clients ask for.
 *
 *     write     range, settled, intents, gate, every copy                                   V1, V6, V7
 *     read      range, settled, gate, lease, one member; another if that one cannot         V5, V10
 *
 * While a copy is joining, its new head has nothing below it yet, so it gets whole blocks: a write that begins or ends inside one
 * is filled up from a member first. So is one that a replica refuses because it cannot read the rest of the block (V20).
 */
#include "base/log.h"
#include "data/mirror/incomplete.h"
#include "data/mirror/mirror_lost.h"
#include "data/mirror/mirror_repair.h"

#include <stdalign.h>

#define WIDEN_BYTES_MAX	   NARROW(MiB, 16 * KiB)
#define HOLE_PIECE_BYTES   NARROW(GiB, 16 * KiB) /* 512 records, if all of it is stored */
#define ZEROES_PIECE_BYTES NARROW(32 * MiB, 16 * KiB)
#define CHANGE_LATER	   1  /* no replica has seen it, and too few are in sync */
#define COMMIT_SCORE_WRITE 2u /* off for each write, */
#define COMMIT_SCORE_FLUSH 3u /* and on for each flush: so it rises while two of three writes have a flush */
#define COMMIT_SCORE_MAX   64u
#define READ_PARTS	   16u /* into which a read that fails is divided */

/* ---- in and out ------------------------------------------------------------------------------------------------------------ */

/* Whoever waits is waited for in turn, when the mirror is closed. */
static void wait_for_room(struct mirror *m)
{
	m->waiting++;
	while ((m->requests >= MIRROR_REQUESTS_MAX || m->draining) && !mirror_over(m))
		waitq_wait(&m->room);
	if (--m->waiting == 0 && m->closing)
		waitq_wake_all(&m->room);
}

void mirror_requests_enter(struct mirror *m)
{
	m->requests++;
}

void mirror_requests_leave(struct mirror *m)
{
	m->requests--;
	waitq_wake_all(&m->room);
}

int mirror_call_begin(struct mirror *m, struct client_wait *wait)
{
	mirror_wait_begin(m, wait);
	if (unlikely(m->requests >= MIRROR_REQUESTS_MAX || m->draining))
		wait_for_room(m);
	if (mirror_over(m))
		return mirror_wait_end(wait, mirror_over(m));
	if (!mirror_is_used(m))
		mirror_kick(m); /* the copies are asked seldom */
	if (unlikely(m->step.ends_on_request || m->step.is_dormant))
		mirror_announced_use(m);
	mirror_requests_enter(m);
	m->called_ns = rt_now_ns(m->rt);
	/* How large it is, a copy has to say first. */
	while (m->size_bytes == 0 && !mirror_over(m))
		waitq_wait(&m->changed);
	return 0;
}

int mirror_call_end(struct mirror *m, struct client_wait *wait, int err)
{
	assert(m->requests > 0);
	if (unlikely(m->minimum.has_reserved) && mirror_minimum_wait(m, false))
		err = mirror_over(m);
	mirror_requests_leave(m);
	return mirror_wait_end(wait, m->was_fenced ? OXE_FENCED : err);
}

static int range_check(const struct mirror *m, uint64_t offset_bytes, uint64_t len_bytes)
{
	uint64_t end_bytes;
	if (mirror_over(m))
		return mirror_over(m);
	if (!u64_add_checked(offset_bytes, len_bytes, &end_bytes) || end_bytes > m->size_bytes)
		return OXE_RANGE;
	return u64_is_aligned(offset_bytes | len_bytes, m->lba_bytes) ? 0 : OXE_ALIGN;
}

static bool is_unsettled(const struct mirror *m, uint64_t offset_bytes, uint64_t len_bytes)
{
	return regions_any(&m->unsettled, region_of(m, offset_bytes),
			   region_last(m, offset_bytes, len_bytes)) &&
	       mirror_unsettled_next(m, offset_bytes, offset_bytes + len_bytes).begin_bytes <
		       offset_bytes + len_bytes;
}

/* Then it does not resync just its own blocks. A region names one source for the writes that have failed in it, so it takes no further ones. */
static bool awaits_regions(const struct mirror *m, uint64_t offset_bytes, uint64_t len_bytes)
{
	return len_bytes >> replica_region_shift(m->size_bytes) ||
	       (m->settle_from && offset_bytes + len_bytes <= m->size_bytes &&
		(m->settle_from[region_of(m, offset_bytes)] ||
		 m->settle_from[region_last(m, offset_bytes, len_bytes)]));
}

void mirror_blocks_lock(struct mirror *m, struct range *r, uint64_t offset_bytes, uint64_t len_bytes,
			bool changes)
{
	uint64_t first = u64_align_down(offset_bytes, POOL_BLOCK_BYTES);
	uint64_t last = u64_align_up(offset_bytes + len_bytes, POOL_BLOCK_BYTES);
	for (;;) {
		changes |= is_unsettled(m, offset_bytes, len_bytes);
		mirror_range_lock(&m->ranges, r, first, last, changes);
		if (likely(!is_unsettled(m, offset_bytes, len_bytes)) || mirror_over(m))
			return;
		const uint64_t lacks_seen = m->lacks_seen;
		const bool waits = awaits_regions(m, offset_bytes, len_bytes);
		if (changes && !waits) {
			mirror_settle_blocks(m, first, last);
			if (lacks_seen == m->lacks_seen)
				return;
		}
		mirror_range_unlock(&m->ranges, r);
		if (waits)
			mirror_settle_wait(m, offset_bytes, len_bytes);
	}
}

/* ---- reads ----------------------------------------------------------------------------------------------------------------- */

bool mirror_may_read_yet(struct copy *c, const struct uuid *layer_id, uint64_t offset_bytes,
			 uint64_t len_bytes, int err)
{
	struct vol_extent extent = {0};
	size_t count = 0;
	if (err != OXE_IO)
		return false;
	err = replica_run(c->replica,
			  call_layer_extents(layer_id, NULL, offset_bytes, len_bytes, &extent, 1, &count));
	return err || count == 0 || !(extent.flags & VOL_EXTENT_LOST);
}

static int read_ask(struct replica *r, struct reading *reading)
{
	return replica_run(r, call_read(reading->data, reading->offset_bytes, reading->len_bytes));
}

/* What must hold of a replica that answers a client. */
static void source_assert(const struct mirror *m, const struct copy *c)
{
	uint32_t members = mirror_copies_members(m);
	assert(m->inside > 0 && c->session == MIRROR_OPEN && c->state.exists);
	assert(members & mirror_copy_bit(c));			   /* V8 */
	assert(!c->mark_is_known || c->mark >= m->progress.floor); /* V14 */
	for (uint32_t i = 0; !copies_at_most_one(members) && i < m->view.replica_count; i++)
		if (members >> i & 1)
			assert(rt_now_ns(m->rt) < m->copies[i]->heard_ns + m->options.lease_ns); /* V5 */
}

/* Inside the gate. Not done: nobody could be asked, or the lease is over. */
static void read_once(struct mirror *m, struct reading *r)
{
	struct copy *c;
	while (!m->was_fenced && mirror_lease_lasts(m) && (c = mirror_copy_to_ask(m, r->could_not))) {
		uint64_t session = c->session_number;
		source_assert(m, c);
		mirror_copy_read_begin(c);
		int err = r->ask(c->replica, r);
		mirror_copy_read_end(c);
		if (!mirror_copy_answered(c, session, err))
			continue;
		/* What was read before the lease ended was the newest then. */
		r->is_done = !mirror_is_unreadable(err);
		r->err = err;
		if (r->is_done)
			return;
		r->could_not |= mirror_copy_bit(c);
	}
	r->is_done = r->could_not && !(mirror_copies_members(m) & ~r->could_not);
}

/* V10: another had it. A replica with checksums is repaired where the block lies. In others the head is resynced, and a snapshot waits for a scrub. */
static void read_repair(struct mirror *m, const struct reading *r)
{
	if (!r->could_not || r->err || !r->data)
		return;
	/* V3: the one that answered may have lost power since the range was locked. The resync repairs it. */
	if (!r->layer_id && is_unsettled(m, r->offset_bytes, r->len_bytes))
		return;
	if (u64_is_aligned(r->offset_bytes | r->len_bytes, POOL_BLOCK_BYTES) &&
	    mirror_repair_verified(m, r->could_not, r->layer_id, r->data, r->offset_bytes, r->len_bytes) ==
		    r->could_not) {
		LOG_INFO("block.repaired", "repaired unreadable data from another replica",
			 F_UUID("volume", &m->options.volume_id), F_U64("offset", r->offset_bytes),
			 F_U64("bytes", r->len_bytes));
		return;
	}
	if (r->ask == read_ask && mirror_copy_to_read(m, r->could_not)) {
		mirror_settle_mark(m, r->offset_bytes, r->len_bytes, NULL);
		mirror_narrowing_damage_note(m);
	}
}

int mirror_reading_run(struct mirror *m, struct reading *r)
{
	for (;;) {
		int err = mirror_gate_enter(m);
		if (err)
			return err;
		read_once(m, r);
		assert(!r->is_done || !mirror_is_unreadable(r->err) ||
		       !(mirror_copies_members(m) & ~r->could_not)); /* V10 */
		if (r->is_done)
			read_repair(m, r);
		mirror_gate_leave(m);
		if (r->is_done)
			return r->err;
		mirror_pause(m, rt_now_ns(m->rt) + m->options.lease_ns / 4);
	}
}

/* V10: no member can read all of it, but each block some member may, or else another replica (V20). */
static int read_by_block(struct mirror *m, const struct reading *all)
{
	int err = 0;
	for (uint64_t at = 0; !err && at < all->len_bytes;) {
		uint64_t offset_bytes = all->offset_bytes + at,
			 next = u64_align_down(offset_bytes, POOL_BLOCK_BYTES) + POOL_BLOCK_BYTES;
		struct reading r = {.ask = all->ask,
				    .layer_id = all->layer_id,
				    .data = (uint8_t *)all->data + at,
				    .offset_bytes = offset_bytes,
				    .len_bytes = u64_min(next - offset_bytes, all->len_bytes - at)};
		err = mirror_reading_run(m, &r);
		/* Another request may have had the block repaired, so it is read again even without a rescue. A power cut can undo either. */
		bool may_succeed = true;
		for (uint32_t tries = 0;
		     may_succeed && mirror_is_unreadable(err) && tries < MIRROR_READ_TRIES; tries++) {
			const uint16_t sessions_ended = m->sessions_ended;
			may_succeed = mirror_rescue_for_members(m, r.layer_id, next - POOL_BLOCK_BYTES);
			r.could_not = 0;
			err = mirror_reading_run(m, &r);
			may_succeed |= sessions_ended != m->sessions_ended;
		}
		at += r.len_bytes;
	}
	if (mirror_is_unreadable(err))
		mirror_lost_blocks_note(m);
	return err;
}

/* Narrows the damage down, because a call for each block of a long read would take many seconds. */
static int read_by_part(struct mirror *m, const struct reading *all)
{
	const uint64_t end_bytes = all->offset_bytes + all->len_bytes;
	uint64_t part_bytes = POOL_BLOCK_BYTES;
	while (part_bytes * READ_PARTS < all->len_bytes)
		part_bytes *= READ_PARTS;
	if (part_bytes == POOL_BLOCK_BYTES)
		return read_by_block(m, all);
	int err = 0;
	for (uint64_t at = all->offset_bytes, next; !err && at < end_bytes; at = next) {
		next = u64_min(u64_align_down(at, part_bytes) + part_bytes, end_bytes);
		struct reading r = {.ask = all->ask,
				    .layer_id = all->layer_id,
				    .data = (uint8_t *)all->data + (at - all->offset_bytes),
				    .offset_bytes = at,
				    .len_bytes = next - at};
		err = mirror_reading_data(m, &r);
	}
	return err;
}

int mirror_reading_data(struct mirror *m, struct reading *r)
{
	int err = mirror_reading_run(m, r);
	if (mirror_is_unreadable(err))
		err = read_by_part(m, r);
	return err;
}

/* V3. It was settled when its blocks were locked. But it may have waited for as long as a member's machine was off, and have asked that one. */
int mirror_reading_head(struct mirror *m, struct reading *r)
{
	struct range range;
	uint64_t lacks_seen;
	int err;
	do {
		r->could_not = 0;
		mirror_blocks_lock(m, &range, r->offset_bytes, r->len_bytes, false);
		assert(range.begin <= r->offset_bytes &&
		       r->offset_bytes + r->len_bytes <= range.end); /* V7 */
		assert(mirror_over(m) || range.changes ||
		       !is_unsettled(m, r->offset_bytes, r->len_bytes)); /* V6 */
		lacks_seen = m->lacks_seen;
		err = r->data ? mirror_reading_data(m, r) : mirror_reading_run(m, r);
		mirror_range_unlock(&m->ranges, &range);
	} while (unlikely(lacks_seen != m->lacks_seen));
	return err;
}

int mirror_read(struct mirror *m, void *data, uint64_t offset_bytes, uint64_t len_bytes)
{
	RT_VISIT(m->rt);
	struct reading r = {
		.ask = read_ask, .data = data, .offset_bytes = offset_bytes, .len_bytes = len_bytes};
	struct client_wait wait;
	assert(data || len_bytes == 0);
	int err = mirror_call_begin(m, &wait);
	if (err)
		return err;
	err = range_check(m, offset_bytes, len_bytes);
	if (!err && len_bytes > 0)
		err = mirror_reading_head(m, &r);
	return mirror_call_end(m, &wait, err);
}

/* ---- whole blocks ----------------------------------------------------------------------------------------------------------- */

struct change {
	struct request q;
	const struct range *range; /* which it holds */
	uint8_t *whole;		   /* of m->buffers: the request's blocks in full */
	uint64_t whole_bytes;
	uint64_t lacks_seen, holds; /* of the mirror, when its blocks were locked and equal */
	bool is_undone;
};

static bool somebody_joins(const struct mirror *m)
{
	return mirror_copies_in_view(m) & ~mirror_copies_members(m);
}

/* V3 again. A write that some may have done cannot let go of its blocks until they are settled: it takes the word of who they will be settled from. */
static int block_fetch(struct mirror *m, uint8_t *block, uint64_t offset_bytes)
{
	struct reading r = {.ask = read_ask,
			    .data = block,
			    .offset_bytes = offset_bytes,
			    .len_bytes = u64_min(POOL_BLOCK_BYTES, m->size_bytes - offset_bytes)};
	uint32_t sources = mirror_settle_sources(m, offset_bytes);
	uint64_t lacks_seen = m->lacks_seen;
	if (!sources || m->lists.must_gather)
		return OXE_BUSY;
	const uint32_t members = mirror_copies_members(m);
	const uint64_t sessions = mirror_sessions_sum(m, members);
	uint32_t tried = 0;
	do {
		const struct copy *newest =
			mirror_newest_source(m->copies[__builtin_ctz(sources)], offset_bytes, tried);
		sources = newest ? mirror_copy_bit(newest) : sources;
		r.could_not = members & ~sources;
		read_once(m, &r);
		tried |= sources & members;
	} while (r.is_done && mirror_is_unreadable(r.err) &&
		 (sources = mirror_settle_next_sources(m, offset_bytes, tried)));
	if (r.is_done && mirror_is_unreadable(r.err)) {
		(void)mirror_rescue(m, tried, NULL, offset_bytes, false);
		r.could_not = members & ~tried;
		read_once(m, &r);
		/* V19: a member that did not answer might have confirmed it. */
		if (mirror_is_unreadable(r.err) && !mirror_sessions_have_lasted(m, members, sessions))
			return OXE_BUSY;
	}
	return r.is_done && lacks_seen == m->lacks_seen ? r.err : OXE_BUSY;
}

/* Inside the gate, once: from then on the request is whole blocks for everybody. */
static int widen(struct mirror *m, struct change *ch)
{
	struct request *q = &ch->q;
	uint64_t begin_bytes = u64_align_down(q->offset_bytes, POOL_BLOCK_BYTES);
	uint64_t end_bytes =
		u64_min(u64_align_up(q->offset_bytes + q->len_bytes, POOL_BLOCK_BYTES), m->size_bytes);
	uint64_t last = u64_align_down(end_bytes - 1, POOL_BLOCK_BYTES);
	int err = block_fetch(m, ch->whole, begin_bytes);
	if (!err && last != begin_bytes)
		err = block_fetch(m, ch->whole + (last - begin_bytes), last);
	if (err)
		return err;
	memcpy(ch->whole + (q->offset_bytes - begin_bytes), q->data, q->len_bytes);
	q->data = ch->whole;
	q->offset_bytes = begin_bytes;
	q->len_bytes = end_bytes - begin_bytes;
	return 0;
}

static bool is_whole(const struct mirror *m, const struct request *q)
{
	uint64_t end_bytes = q->offset_bytes + q->len_bytes;
	return u64_is_aligned(q->offset_bytes, POOL_BLOCK_BYTES) &&
	       (u64_is_aligned(end_bytes, POOL_BLOCK_BYTES) || end_bytes == m->size_bytes);
}

/* ---- changes ----------------------------------------------------------------------------------------------------------------- */

/* V11: a write may stay in a volatile cache only while an in-sync replica on this machine holds it. Whatever takes that cache then takes the
 * clients that were told of it, too. */
static bool must_be_durable(struct mirror *m)
{
	for (uint32_t i = 0; i < m->view.replica_count; i++) {
		struct copy *c = m->copies[i];
		if (m->view.replicas[i].role == VIEW_MEMBER && c->session == MIRROR_OPEN &&
		    c->replica->is_local && !c->failed && !c->lost_cache)
			return !mirror_cache_allow(c);
	}
	return true;
}

/* What must hold of a write, zero or trim when it goes to the replicas. */
static void change_assert(const struct mirror *m, const struct change *ch)
{
	const struct request *q = &ch->q;
	uint64_t end_bytes = q->offset_bytes + q->len_bytes;
	bool is_held_here = false, has_joining = false;
	for (uint32_t i = 0; i < m->view.replica_count; i++) {
		const struct copy *c = m->copies[i];
		has_joining |= m->view.replicas[i].role == VIEW_JOINING;
		is_held_here |= m->view.replicas[i].role == VIEW_MEMBER && c->session == MIRROR_OPEN &&
				c->replica->is_local && !c->lost_cache;
	}
	assert(ch->range->changes && ch->range->begin <= q->offset_bytes &&
	       end_bytes <= ch->range->end);					   /* V7 */
	assert(!has_joining || q->kind != REQUEST_WRITE || is_whole(m, q));	   /* V8 */
	assert(is_held_here || ((q->flags & VOL_FUA) && q->kind != REQUEST_TRIM)); /* V11 */
	assert(!q->is_staggered || (q->flags & VOL_FUA));			   /* V19 */
	assert(!q->must_widen || is_whole(m, q)); /* V20: no replica leaves for a damaged block */
}

static int change_inside(struct mirror *m, struct request *q)
{
	struct change *ch = container_of(q, struct change, q);
	if (q->offset_bytes + q->len_bytes > m->size_bytes)
		return OXE_RANGE; /* it has shrunk meanwhile */
	if (unlikely(m->minimum.is_unmet) && !q->has_begun)
		return CHANGE_LATER; /* V6: a reserved replica may have no intent for it */
	if (!mirror_intents_cover(m, q->offset_bytes, q->len_bytes))
		return OXE_BUSY;
	mirror_intents_assert(m, q->offset_bytes, q->len_bytes);
	if (q->kind == REQUEST_WRITE && (somebody_joins(m) || q->must_widen) && !is_whole(m, q)) {
		if (!ch->whole)
			return OXE_BUSY;
		int err = widen(m, ch);
		if (err)
			return err;
	}
	q->is_partial = q->kind == REQUEST_WRITE && !is_whole(m, q);
	const bool is_durable = (q->flags & VOL_FUA) || q->is_staggered || must_be_durable(m);
	if (mirror_lists_prepare(m, q, !is_durable)) {
		if (!(q->flags & VOL_FUA)) { /* those that have done it already have only cached it */
			q->pending |= q->done;
			q->done = 0;
		}
		q->flags |= VOL_FUA;
		if (q->kind == REQUEST_TRIM)
			q->kind = REQUEST_ZERO; /* the same, and it knows FUA */
	}
	change_assert(m, ch);
	return 0;
}

static int change_outside(struct mirror *m, struct request *q)
{
	struct change *ch = container_of(q, struct change, q);
	uint64_t whole_bytes = u64_align_up(q->len_bytes, POOL_BLOCK_BYTES) + POOL_BLOCK_BYTES;
	int err = mirror_intents_get(m, q->offset_bytes, q->len_bytes);
	if (err || q->kind != REQUEST_WRITE || is_whole(m, q))
		return err;
	if (ch->whole) { /* a block could not be fetched: when something has changed */
		mirror_pause(m, rt_now_ns(m->rt) + m->options.lease_ns / 4);
		return 0;
	}
	ch->whole = rt_buf_get(m->buffers, whole_bytes);
	ch->whole_bytes = whole_bytes;
	return 0;
}

/* V24. A client in a full pool repeats its write again and again, so that must cost its own blocks, and not a resync of their region. */
static void change_undo(struct mirror *m, struct request *q)
{
	struct change *ch = container_of(q, struct change, q);
	const uint32_t refusers = q->refused & mirror_copies_members(m);
	/* After a seal or a power loss, it takes a resync. A hold that is only beginning waits for this request. */
	const uint64_t holds_ended = m->holds - !m->serves;
	if (!refusers || copies_at_most_one(mirror_copies_in_view(m)) || ch->lacks_seen != m->lacks_seen ||
	    ch->holds != holds_ended)
		return;
	ch->is_undone =
		mirror_settle_undo(m->copies[__builtin_ctz(refusers)], q->offset_bytes, q->len_bytes) &&
		ch->lacks_seen == m->lacks_seen;
}

/* Some copies said no, and others may have done it, or part of it: equal again before anybody reads there. The one that said no is what
 * the others can be made equal to without needing room. */
static void change_failed(struct mirror *m, const struct request *q)
{
	uint32_t in_view = mirror_copies_in_view(m);
	if (q->refused && !copies_at_most_one(in_view))
		mirror_settle_mark(m, q->offset_bytes, q->len_bytes,
				   (q->refused_by & mirror_copies_members(m))
					   ? m->copies[__builtin_ctz(q->refused_by)]
					   : NULL);
}

static int change_run(struct mirror *m, struct change *ch)
{
	uint64_t offset_bytes = ch->q.offset_bytes, len_bytes = ch->q.len_bytes;
	struct range range;
	struct intent_pin pin;
	assert(m->requests > 0 && len_bytes > 0 && offset_bytes + len_bytes > offset_bytes);
	assert(u64_is_aligned(offset_bytes | len_bytes, m->lba_bytes));
	assert((ch->q.kind == REQUEST_WRITE) == (ch->q.data != NULL));
	assert(ch->q.kind == REQUEST_WRITE || u64_is_aligned(offset_bytes, POOL_BLOCK_BYTES)); /* V8 */
	ch->range = &range;
	ch->q.inside = change_inside;
	ch->q.outside = change_outside;
	mirror_intents_pin(m, &pin, offset_bytes, len_bytes);
	mirror_blocks_lock(m, &range, offset_bytes, len_bytes, true);
	mirror_lists_number(m, &ch->q);
	const bool overwrites = ch->q.kind == REQUEST_WRITE ||
				(ch->q.flags & (VOL_NO_HOLE | REQUEST_ZERO_LOSES)) == VOL_NO_HOLE;
	ch->lacks_seen = m->lacks_seen;
	ch->holds = m->holds;
	ch->q.undo = overwrites ? change_undo : NULL; /* a trim can be long, and the resync skips holes */
	int err = overwrites ? mirror_rewrite_prepare(m, offset_bytes, len_bytes) : 0;
	if (!err)
		err = mirror_request_run(m, &ch->q);
	if (err && ch->q.must_widen) /* those that were to be asked again have not done all of it */
		ch->q.refused |= ch->q.pending;
	if (!ch->is_undone)
		change_failed(m, &ch->q);
	m->written_bytes += err ? 0 : len_bytes;
	if (!err && overwrites)
		m->written_ns = rt_now_ns(m->rt);
	else if (!err)
		m->trimmed_bytes += len_bytes;
	m->cached_writes += !err && !(ch->q.flags & VOL_FUA);
	if (!err && !(ch->q.flags & VOL_FUA) && overwrites)
		mirror_rewrite_note(m, offset_bytes, len_bytes);
	mirror_range_unlock(&m->ranges, &range);
	ch->range = NULL;
	mirror_intents_unpin(m, &pin);
	if (ch->whole)
		rt_buf_put(m->buffers, ch->whole, ch->whole_bytes);
	mirror_progress_written(m);
	mirror_recent_note(m, offset_bytes, len_bytes);
	if (!err && (ch->q.flags & VOL_FUA))
		mirror_progress_promise(m, &ch->q);
	return err;
}

static int change_checked(struct mirror *m, enum request_kind kind, const void *data, uint64_t offset_bytes,
			  uint64_t len_bytes, unsigned flags)
{
	int err = len_bytes > 0 ? CHANGE_LATER : 0;
	while (err == CHANGE_LATER) {
		struct change ch = {
			.q = {.kind = kind,
			      .flags = flags & ~MIRROR_WRITE_STAGGERED,
			      .is_staggered = flags & MIRROR_WRITE_STAGGERED,
			      .may_carry = kind == REQUEST_WRITE && !(flags & MIRROR_WRITE_STAGGERED),
			      .data = data,
			      .offset_bytes = offset_bytes,
			      .len_bytes = len_bytes}};
		err = change_run(m, &ch);
		/* V23. With its blocks unlocked, because the rebuild may need a resync of them. */
		const int wait_err = unlikely(m->minimum.is_unmet) ? mirror_minimum_wait(m, true) : 0;
		if (wait_err)
			return wait_err;
		if (!err && unlikely(ch.q.salvages_seen != m->salvages))
			err = CHANGE_LATER; /* V1: the salvaged replica may lack it */
	}
	return err;
}

/* To be made whole blocks a write is copied, into a buffer of which there are few. Of a long one only the ends are. */
static int write_checked(struct mirror *m, const uint8_t *data, uint64_t offset_bytes, uint64_t len_bytes,
			 unsigned vol_flags)
{
	if (likely(len_bytes <= WIDEN_BYTES_MAX))
		return change_checked(m, REQUEST_WRITE, data, offset_bytes, len_bytes, vol_flags);
	uint64_t end_bytes = offset_bytes + len_bytes;
	const uint64_t cuts[] = {offset_bytes, u64_align_up(offset_bytes, POOL_BLOCK_BYTES),
				 u64_align_down(end_bytes, POOL_BLOCK_BYTES), end_bytes};
	int err = 0;
	for (size_t i = 0; !err && i + 1 < ARRAY_COUNT(cuts); i++)
		err = change_checked(m, REQUEST_WRITE, data + (cuts[i] - offset_bytes), cuts[i],
				     cuts[i + 1] - cuts[i], vol_flags);
	return err;
}

/* A trim or zero of any length. Whoever needs the gate closed waits for what is inside, and all clients wait with it: so it goes in piece by piece,
 * under intents that are noted once. Each piece is timed by itself. */
static int clear_checked(struct mirror *m, struct client_wait *wait, enum request_kind kind,
			 uint64_t begin_bytes, uint64_t end_bytes, unsigned vol_flags)
{
	uint64_t piece_bytes = vol_flags & VOL_NO_HOLE ? ZEROES_PIECE_BYTES : HOLE_PIECE_BYTES;
	struct intent_pin pin;
	if (end_bytes - begin_bytes <= piece_bytes)
		return change_checked(m, kind, NULL, begin_bytes, end_bytes - begin_bytes, vol_flags);
	mirror_intents_pin(m, &pin, begin_bytes, end_bytes - begin_bytes);
	int err = mirror_intents_get(m, begin_bytes, end_bytes - begin_bytes);
	for (uint64_t at = begin_bytes; !err && at < end_bytes; at += piece_bytes) {
		err = change_checked(m, kind, NULL, at, u64_min(piece_bytes, end_bytes - at), vol_flags);
		(void)mirror_wait_end(wait, 0);
		mirror_wait_begin(m, wait);
	}
	mirror_intents_unpin(m, &pin);
	return err;
}

/* Will a flush follow this write, as it does in a database's log? Then the write is made durable at once, and that flush asks no replica, which
 * saves a round trip. With no replica across the network, the store's early flush does better. */
static bool write_is_commit(struct mirror *m)
{
	m->commit_score -= (uint32_t)u64_min(m->commit_score, COMMIT_SCORE_WRITE);
	for (uint32_t i = 0; m->commit_score >= COMMIT_SCORE_MAX / 2 && i < m->view.replica_count; i++)
		if (m->view.replicas[i].role == VIEW_MEMBER && !m->copies[i]->replica->is_local)
			return true;
	return false;
}

int mirror_write(struct mirror *m, const void *data, uint64_t offset_bytes, uint64_t len_bytes,
		 unsigned vol_flags)
{
	RT_VISIT(m->rt);
	struct client_wait wait;
	assert((data || len_bytes == 0) && !(vol_flags & ~(VOL_FUA | VOL_NO_HOLE | MIRROR_WRITE_STAGGERED)));
	int err = mirror_call_begin(m, &wait);
	if (err)
		return err;
	err = range_check(m, offset_bytes, len_bytes);
	if (!err)
		err = write_checked(m, data, offset_bytes, len_bytes,
				    vol_flags | (write_is_commit(m) ? VOL_FUA : 0));
	return mirror_call_end(m, &wait, err);
}

/* Part of a block is written, as zeroes: a new head has to get it whole. */
static int zero_part(struct mirror *m, uint64_t begin_bytes, uint64_t end_bytes, unsigned vol_flags)
{
	static const alignas(RT_IO_ALIGN) uint8_t zeroes[POOL_BLOCK_BYTES];
	return change_checked(m, REQUEST_WRITE, zeroes, begin_bytes, end_bytes - begin_bytes,
			      vol_flags & VOL_FUA);
}

static int zero_checked(struct mirror *m, struct client_wait *wait, uint64_t begin_bytes, uint64_t end_bytes,
			unsigned vol_flags)
{
	uint64_t first = u64_align_up(begin_bytes, POOL_BLOCK_BYTES),
		 last = u64_align_down(end_bytes, POOL_BLOCK_BYTES);
	if (end_bytes == m->size_bytes)
		last = end_bytes;
	if (first >= last) {
		uint64_t middle = u64_min(first, end_bytes);
		int err = middle > begin_bytes ? zero_part(m, begin_bytes, middle, vol_flags) : 0;
		return err || middle == end_bytes ? err : zero_part(m, middle, end_bytes, vol_flags);
	}
	int err = first > begin_bytes ? zero_part(m, begin_bytes, first, vol_flags) : 0;
	if (!err)
		err = clear_checked(m, wait, REQUEST_ZERO, first, last, vol_flags);
	return err || last == end_bytes ? err : zero_part(m, last, end_bytes, vol_flags);
}

int mirror_zero(struct mirror *m, uint64_t offset_bytes, uint64_t len_bytes, unsigned vol_flags)
{
	RT_VISIT(m->rt);
	struct client_wait wait;
	assert(!(vol_flags & ~(VOL_FUA | VOL_NO_HOLE | REQUEST_ZERO_LOSES)));
	int err = mirror_call_begin(m, &wait);
	if (err)
		return err;
	err = range_check(m, offset_bytes, len_bytes);
	if (!err && len_bytes > 0)
		err = zero_checked(m, &wait, offset_bytes, offset_bytes + len_bytes, vol_flags);
	return mirror_call_end(m, &wait, err);
}

int mirror_lose(struct mirror *m, uint64_t offset_bytes, uint64_t len_bytes)
{
	RT_VISIT(m->rt);
	if (!u64_is_aligned(offset_bytes | len_bytes, POOL_BLOCK_BYTES))
		return OXE_ALIGN;
	/* Like VOL_NO_HOLE it costs a record for each cluster, so it goes in the same small pieces. */
	return mirror_zero(m, offset_bytes, len_bytes, REQUEST_ZERO_LOSES | VOL_NO_HOLE);
}

/* Whole blocks only, so that every copy does the same. */
int mirror_trim(struct mirror *m, uint64_t offset_bytes, uint64_t len_bytes)
{
	RT_VISIT(m->rt);
	uint64_t first = u64_align_up(offset_bytes, POOL_BLOCK_BYTES);
	uint64_t last = u64_align_down(offset_bytes + len_bytes, POOL_BLOCK_BYTES);
	struct client_wait wait;
	int err = mirror_call_begin(m, &wait);
	if (err)
		return err;
	err = range_check(m, offset_bytes, len_bytes);
	if (!err && first < last)
		err = clear_checked(m, &wait, REQUEST_TRIM, first, last, 0);
	return mirror_call_end(m, &wait, err);
}

/* What a member is owed was acknowledged: it has it again before this is (S3). */
static int flush_inside(struct mirror *m, struct request *q)
{
	(void)q;
	for (uint32_t i = 0; i < m->view.replica_count; i++)
		if (m->view.replicas[i].role == VIEW_MEMBER && mirror_copy_is_incomplete(m->copies[i]))
			return OXE_BUSY;
	return mirror_doubts_hold_flush(m) ? OXE_BUSY : 0;
}

static int flush_outside(struct mirror *m, struct request *q)
{
	(void)q;
	mirror_resync_await_begin(m);
	mirror_pause(m, rt_now_ns(m->rt) + m->options.lease_ns / 4);
	mirror_resync_await_end(m);
	return 0;
}

static int ping_ask(struct replica *r, struct reading *reading)
{
	(void)reading;
	return replica_run(r, call_ping(0));
}

bool mirror_owes_flush_error(const struct mirror *m)
{
	RT_CLAIM(m->rt);
	return m->cache_losses_told < m->cache_losses;
}

void mirror_cached_writes_flushed(struct mirror *m, uint64_t cached_writes)
{
	m->cached_writes_flushed = u64_max(m->cached_writes_flushed, cached_writes);
}

int mirror_flush(struct mirror *m)
{
	RT_VISIT(m->rt);
	struct request q = {
		.kind = REQUEST_FLUSH, .inside = flush_inside, .outside = flush_outside, .may_carry = true};
	struct client_wait wait;
	int err = mirror_call_begin(m, &wait);
	if (err)
		return err;
	m->commit_score = (uint32_t)u64_min(m->commit_score + COMMIT_SCORE_FLUSH, COMMIT_SCORE_MAX);
	uint64_t cached_writes = m->cached_writes, losses_told = m->cache_losses_told;
	/* The replicas are not flushed again while every change since the last flush was written through, as a far client's are (V11). A hold may have
	 * brought another replica. But a newer engine may have cached writes, so it takes the same proof as a read that there is none (V5). */
	const uint64_t stamp = 1 + cached_writes + m->holds;
	if (m->flushed_stamp != stamp || !m->serves || flush_inside(m, &q) != 0)
		err = mirror_request_run(m, &q);
	else
		err = mirror_reading_run(m, &(struct reading){.ask = ping_ask});
	if (!err)
		m->flushed_stamp = u64_max(m->flushed_stamp, stamp);
	if (!err && losses_told < m->cache_losses) {
		m->cache_losses_told = m->cache_losses;
		err = OXE_IO; /* V11 */
	}
	if (!err) {
		mirror_cached_writes_flushed(m, cached_writes);
		mirror_progress_promise(m, &q);
	}
	return mirror_call_end(m, &wait, err);
}
