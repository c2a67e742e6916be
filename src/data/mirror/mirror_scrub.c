/*
 * mirror_scrub.c: members compared in the background by hash: the volume as it is, and each snapshot.
 *
 *     a window of the volume     writes to it wait, all members are asked, writes go on
 *     of a snapshot              all members are asked: it never changes
 *
 *     a block that differs       in the volume                              in a snapshot
 *     more than half agree       the others get it from one of these        the others are put out, and filled anew from the lowest
 *                                                                           snapshot in which they differ
 *     one cannot read it, and    it is written again (V10); who cannot do   it is repaired where it lies. Without checksums,
 *     all who can agree          that, either, is made anew                 as above, but one copy a run
 *     else                       reported, and left                         reported, and left
 *
 * Never a guess: of two members that can both read a block nobody knows which is right. What differs is looked at again with the window to ourselves before anything is
 * written, so that nothing is repaired that was merely on its way.
 *
 * A copy that is filled anew loses all that it had from there on. So this is decided when all has been compared, and only if a member was
 * right everywhere: it may be all that is left.
 *
 * Layers that no user named are not compared by themselves: members may have sealed them while they differed, where that is settled above
 * (mirror_settle.c). What they hold is seen through the layer above them.
 */
#include "base/log.h"
#include "data/mirror/mirror_fill.h"
#include "data/mirror/mirror_repair.h"
#include "data/mirror/scrub_order.h"

struct scrub {
	struct mirror *m;
	const struct replica_layer *layer; /* NULL: the volume as it is */
	const struct replica_layer *below; /* the snapshot that was compared before it; NULL: none */
	uint64_t offset_bytes, len_bytes;
	struct scrub_order order;
	/* Where something is still wrong. Shared blocks are read again there, because they are wrong in each layer that shows them. */
	struct replica_regions wrong;
	unsigned region_shift;
	bool is_going; /* a replica has deleted the layer already, so its windows are no longer compared */
	struct scrub_sums {
		struct scrub *s;
		struct copy *copy;
		struct rt_group *group;
		int err;
		bool answered;
		struct block_hash hashes[WINDOW_BLOCKS];
		bool unread[WINDOW_BLOCKS]; /* it cannot read the block */
	} sums[VIEW_REPLICAS_MAX];
	uint32_t members;	      /* that were asked */
	uint64_t sessions;	      /* in which */
	bool accepted[WINDOW_BLOCKS]; /* copying such a block to the other members is no repair */
	uint8_t *data;
	/* What was found last, as long as it goes on; no pools: nothing. And where the status has it, if there was room. */
	struct mirror_finding told, *told_slot;
	bool has_unreader;     /* a copy is to be filled anew that merely cannot read */
	uint64_t refill_bytes; /* in snapshots, of copies that are to be filled anew */
};

/* ---- asking ---------------------------------------------------------------------------------------------------------------- */

static uint64_t block_count(const struct scrub *s)
{
	return u64_div_up(s->len_bytes, REPLICA_CHECKSUM_BYTES);
}

static void sums_ask(void *arg)
{
	struct scrub_sums *a = arg;
	const struct scrub *s = a->s;
	uint64_t session = a->copy->session_number;
	a->err = mirror_sums(a->copy, s->layer ? &s->layer->id : NULL, s->offset_bytes, s->len_bytes,
			     a->hashes, a->unread);
	a->answered = mirror_copy_answered(a->copy, session, a->err);
	group_done(a->group);
}

static void not_whole(struct mirror *m, uint32_t copies)
{
	for (uint32_t i = 0; i < m->view.replica_count; i++)
		if (copies >> i & 1)
			m->copies[i]->is_whole = false;
}

/* OXE_BUSY: somebody did not answer. Another error is what a member says that neither has it nor lacks
 * it by damage: it is just being deleted. If it is not, that member lacks it. */
static int sums_said(const struct scrub *s)
{
	bool is_there = !s->layer || mirror_snapshot_find(s->m, &s->layer->id);
	int err = 0;
	for (uint32_t i = 0; i < VIEW_REPLICAS_MAX; i++) {
		if (!(s->members >> i & 1))
			continue;
		if (!s->sums[i].answered)
			return OXE_BUSY;
		if (s->sums[i].err && is_there)
			not_whole(s->m, 1u << i);
		err = s->sums[i].err ? s->sums[i].err : err;
	}
	return err;
}

/* Inside the gate, all at once. */
static int window_ask(struct scrub *s)
{
	struct mirror *m = s->m;
	struct rt_group group;
	s->members = mirror_copies_members(m);
	s->sessions = mirror_sessions_sum(m, s->members);
	not_whole(m, copies_at_most_one(s->members) ? UINT32_MAX : ~s->members); /* nobody looks at those */
	if (s->members & ~mirror_copies_open(m))
		return OXE_BUSY;
	group_init(&group);
	for (uint32_t i = 0; i < m->view.replica_count; i++) {
		if (!(s->members >> i & 1))
			continue;
		s->sums[i] = (struct scrub_sums){.s = s, .copy = m->copies[i], .group = &group};
		group_add(&group, 1);
		fiber_spawn(m->rt, "mirror-sums", sums_ask, &s->sums[i]);
	}
	group_wait(&group);
	return sums_said(s);
}

/* ---- judging --------------------------------------------------------------------------------------------------------------- */

static bool cannot_read(const struct scrub *s, uint32_t i, uint64_t block)
{
	return s->sums[i].unread[block];
}

static uint32_t unreaders(const struct scrub *s, uint64_t block)
{
	uint32_t set = 0;
	for (uint32_t i = 0; i < VIEW_REPLICAS_MAX; i++)
		if ((s->members >> i & 1) && cannot_read(s, i, block))
			set |= 1u << i;
	return set;
}

static struct ballot ballot_of(const struct scrub *s, uint64_t block)
{
	struct ballot b = {.voters = s->members,
			   .readers = s->members & ~unreaders(s, block),
			   .verifiers = mirror_copies_verifying(s->m)};
	for (uint32_t i = 0; i < VIEW_REPLICAS_MAX; i++)
		b.hashes[i] = s->sums[i].hashes[block];
	return b;
}

/* 0: nobody knows. Suspends. */
static uint32_t right_ones(const struct scrub *s, uint64_t block)
{
	const struct ballot b = ballot_of(s, block);
	return mirror_ballot_decide(s->m, &b, s->layer ? &s->layer->id : NULL,
				    s->offset_bytes + block * REPLICA_CHECKSUM_BYTES);
}

/* Who differs from those; all members, if nobody knows. */
static uint32_t odd_ones(const struct scrub *s, uint32_t right)
{
	return right ? s->members & ~right : s->members;
}

/* No replica is better than another for such a block, so it does not keep one from being rebuilt. With a replica that is not in sync it does:
 * that one may yet supply the block, and a rebuild may replace the checksum that proves it with a mark (V20). */
static bool is_lost_everywhere(const struct scrub *s, uint64_t block)
{
	return unreaders(s, block) == (1u << s->m->view.replica_count) - 1;
}

static bool window_differs(const struct scrub *s)
{
	for (uint64_t b = 0; b < block_count(s); b++) {
		const struct ballot ballot = ballot_of(s, b);
		if (odd_ones(s, ballot_winners(&ballot)))
			return true;
	}
	return false;
}

/* ---- telling --------------------------------------------------------------------------------------------------------------- */

/* Once a range, when its end is known. */
static void told_log(struct scrub *s)
{
	const struct mirror_finding *f = &s->told;
	bool is_repaired = f->is_repaired && (f->is_rewritten || uuid_is_nil(&f->layer_id));
	if (f->pool_count && f->is_lost)
		LOG_WARN("scrub.lost",
			 "no in-sync replica can read these blocks; they return errors until rewritten",
			 F_UUID("volume", &s->m->options.volume_id), F_UUID("layer", &f->layer_id),
			 F_U64("offset", f->offset_bytes), F_U64("bytes", f->len_bytes));
	for (uint32_t i = 0; !f->is_lost && i < f->pool_count; i++)
		LOG_WARN("scrub.differs",
			 is_repaired ? "repaired a replica that differed from the others"
				     : "in-sync replicas differ",
			 F_UUID("volume", &s->m->options.volume_id), F_UUID("layer", &f->layer_id),
			 F_U64("offset", f->offset_bytes), F_U64("bytes", f->len_bytes),
			 F_UUID("pool", &f->pool_ids[i]));
	s->told.pool_count = 0;
}

static bool goes_on(const struct mirror_finding *f, const struct mirror_finding *next)
{
	return f->offset_bytes + f->len_bytes == next->offset_bytes && f->pool_count == next->pool_count &&
	       f->is_repaired == next->is_repaired && f->is_unreadable == next->is_unreadable &&
	       f->is_rewritten == next->is_rewritten && f->is_lost == next->is_lost &&
	       uuid_equal(&f->layer_id, &next->layer_id) &&
	       memcmp(f->pool_ids, next->pool_ids, sizeof(f->pool_ids)) == 0;
}

static struct mirror_finding finding_of(const struct scrub *s, uint64_t block, uint32_t odd, bool repaired)
{
	struct mirror_finding f = {.layer_id = s->layer ? s->layer->id : (struct uuid){{0}},
				   .offset_bytes = s->offset_bytes + block * REPLICA_CHECKSUM_BYTES,
				   .len_bytes = REPLICA_CHECKSUM_BYTES,
				   .is_unreadable = unreaders(s, block) != 0,
				   .is_lost = unreaders(s, block) == s->members,
				   .is_repaired = repaired};
	for (uint32_t i = 0; i < s->m->view.replica_count; i++)
		if (odd >> i & 1)
			f.pool_ids[f.pool_count++] = s->m->copies[i]->pool_id;
	return f;
}

/* NULL: there is no room. */
static struct mirror_finding *slot_take(struct mirror_scrub_status *st, const struct mirror_finding *f)
{
	if (st->finding_count < MIRROR_FINDINGS_MAX)
		return &st->findings[st->finding_count++];
	for (uint32_t i = 0; !f->is_repaired && i < MIRROR_FINDINGS_MAX; i++)
		if (st->findings[i].is_repaired)
			return &st->findings[i];
	return NULL;
}

static uint32_t region_at(const struct scrub *s, uint64_t offset_bytes)
{
	return (uint32_t)u64_min(offset_bytes >> s->region_shift, REPLICA_REGIONS - 1);
}

static void tell(struct scrub *s, const struct mirror_finding *f)
{
	struct mirror_scrub_status *st = &s->m->scrub.status;
	for (uint32_t i = 0; f->is_lost && !st->may_be_accepted && i < s->m->view.replica_count; i++) {
		struct copy *c = s->m->copies[i];
		assert(s->m->inside > 0);
		if (s->members >> i & 1)
			st->may_be_accepted = c->session != MIRROR_OPEN ||
					      mirror_may_read_yet(c, s->layer ? &s->layer->id : NULL,
								  f->offset_bytes, f->len_bytes, OXE_IO);
	}
	st->differed_bytes += f->len_bytes;
	st->lost_bytes += f->is_lost ? f->len_bytes : 0;
	if (f->is_lost)
		mirror_lost_blocks_note(s->m);
	if (!f->is_repaired)
		st->left_bytes += f->len_bytes;
	else if (s->layer && !f->is_rewritten)
		s->refill_bytes += f->len_bytes;
	else
		st->repaired_bytes += f->len_bytes;
	if (!f->is_repaired || (s->layer && !f->is_rewritten))
		regions_add(&s->wrong, region_at(s, f->offset_bytes));
	if (goes_on(&s->told, f)) {
		s->told.len_bytes += f->len_bytes;
	} else {
		told_log(s);
		s->told = *f;
		s->told_slot = slot_take(st, f);
	}
	if (s->told_slot)
		*s->told_slot = s->told;
}

/* ---- the volume as it is --------------------------------------------------------------------------------------------------- */

static bool block_write(struct scrub *s, uint32_t i, uint64_t offset_bytes, uint64_t len_bytes)
{
	struct copy *c = s->m->copies[i];
	uint64_t session = c->session_number;
	int err = replica_run(c->replica, call_write(s->data, offset_bytes, len_bytes, VOL_FUA));
	mirror_lists_written(c->m);
	mirror_progress_changed(s->m);
	mirror_recent_note(s->m, offset_bytes, len_bytes);
	if (mirror_copy_answered(c, session, err) && err)
		mirror_copy_error_note(c, err);
	if (err == OXE_CORRUPT) /* it is no bad sector, which writing makes good */
		(void)mirror_copy_fail(c, err, "cannot rewrite the replica's unreadable blocks");
	/* A write over a shared block needs space, and a repair in place does not. */
	if (err == OXE_NOSPC && cannot_read(s, i, (offset_bytes - s->offset_bytes) / REPLICA_CHECKSUM_BYTES))
		return mirror_repair_verified(s->m, 1u << i, NULL, s->data, offset_bytes, len_bytes) != 0;
	return !err;
}

/* Into s->data. What is read is what was summed, or it is left for another time. */
static bool block_fetch(struct scrub *s, uint64_t block, uint32_t right)
{
	struct copy *good = s->m->copies[__builtin_ctz(right)];
	struct replica *r = good->replica;
	uint64_t offset_bytes = s->offset_bytes + block * REPLICA_CHECKSUM_BYTES,
		 session = good->session_number;
	int err = s->layer ? replica_run(r, call_layer_read(&s->layer->id, s->data, offset_bytes,
							    REPLICA_CHECKSUM_BYTES))
			   : replica_run(r, call_read(s->data, offset_bytes, REPLICA_CHECKSUM_BYTES));
	return mirror_copy_answered(good, session, err) && !err &&
	       block_hash_equal(mirror_hash(s->m, s->data), s->sums[__builtin_ctz(right)].hashes[block]);
}

/* Inside the gate, with the window to ourselves. */
static bool block_repair(struct scrub *s, uint64_t block, uint32_t right)
{
	struct mirror *m = s->m;
	uint64_t offset_bytes = s->offset_bytes + block * REPLICA_CHECKSUM_BYTES;
	uint32_t odd = s->members & ~right;
	bool done = block_fetch(s, block, right);
	for (uint32_t i = 0; done && i < m->view.replica_count; i++)
		if (odd >> i & 1)
			done = block_write(s, i, offset_bytes, REPLICA_CHECKSUM_BYTES);
	return done;
}

enum { SAME, DIFFERS, AGAIN };

/* A repair that failed for this reason says nothing about the block, and is tried again. */
static bool member_was_lost(const struct scrub *s)
{
	for (uint32_t i = 0; i < s->m->view.replica_count; i++)
		if (s->members >> i & 1 && s->m->copies[i]->session != MIRROR_OPEN)
			return true;
	return false;
}

static int window_repair(struct scrub *s)
{
	for (uint64_t b = 0; b < block_count(s); b++) {
		uint32_t right = right_ones(s, b), odd = odd_ones(s, right);
		if (!odd)
			continue;
		bool done = right && block_repair(s, b, right);
		if (!done && member_was_lost(s))
			return AGAIN;
		not_whole(s->m, done || is_lost_everywhere(s, b) ? 0 : odd);
		struct mirror_finding f = finding_of(s, b, odd, done);
		if (!done || !s->accepted[b])
			tell(s, &f);
	}
	return DIFFERS;
}

/* Inside the gate. */
static int window_compare(struct scrub *s)
{
	int err = window_ask(s);
	s->is_going |= err == OXE_NOENT;
	return err == OXE_BUSY ? AGAIN : !err && window_differs(s) ? DIFFERS : SAME;
}

/* Inside the gate, after window_compare. What no member can read another replica may have (V20). */
static int window_rescue(struct scrub *s)
{
	bool any = false;
	for (uint64_t b = 0; b < block_count(s); b++) {
		uint64_t offset_bytes = s->offset_bytes + b * REPLICA_CHECKSUM_BYTES;
		const uint64_t accepted = s->m->unverified_accepted;
		if (unreaders(s, b) != s->members ||
		    !mirror_rescue(s->m, s->members, s->layer ? &s->layer->id : NULL, offset_bytes, false))
			continue;
		any = true;
		if (accepted != s->m->unverified_accepted) /* an interrupted write is no fault of a replica */
			continue;
		struct mirror_finding f = finding_of(s, b, s->members, true);
		f.is_lost = false;
		f.is_rewritten = true;
		tell(s, &f);
	}
	return any ? window_compare(s) : DIFFERS;
}

/* Inside the gate, after window_compare. One member accepts what none can read, and the others are then repaired from it. An offline replica may
 * still have the block. */
static int window_accept(struct scrub *s)
{
	struct mirror *m = s->m;
	const uint64_t before_bytes = m->scrub.status.accepted_bytes;
	if (!m->scrub.options.accepts_damage || s->members != (1u << m->view.replica_count) - 1)
		return DIFFERS;
	for (uint64_t b = 0; b < block_count(s); b++) {
		uint64_t offset_bytes = s->offset_bytes + b * REPLICA_CHECKSUM_BYTES;
		const struct uuid *layer_id = s->layer ? &s->layer->id : NULL;
		if (unreaders(s, b) != s->members)
			continue;
		const uint32_t keepers = mirror_candidate_keepers(m, layer_id, offset_bytes);
		if (!mirror_sessions_have_lasted(m, s->members, s->sessions))
			return AGAIN; /* the one that did not answer may have a candidate */
		bool is_accepted = false;
		for (uint32_t left = keepers ?: s->members; !is_accepted && left; left &= left - 1)
			is_accepted =
				mirror_damage_accept(m->copies[__builtin_ctz(left)], layer_id, offset_bytes);
		m->scrub.status.accepted_bytes += is_accepted ? REPLICA_CHECKSUM_BYTES : 0;
		s->accepted[b] |= is_accepted;
	}
	return m->scrub.status.accepted_bytes == before_bytes ? DIFFERS : window_compare(s);
}

static int head_look(struct scrub *s, bool repair)
{
	struct mirror *m = s->m;
	struct range range;
	int said = SAME;
	while (!regions_empty(&m->unsettled) && !mirror_over(m) &&
	       m->scrub.wanted) /* a resync reads the same */
		mirror_pause(m, UINT64_MAX);
	mirror_blocks_lock(m, &range, s->offset_bytes, s->len_bytes, repair);
	uint64_t lacks_seen = m->lacks_seen;
	if (mirror_gate_enter(m) == 0) {
		if (s->offset_bytes + s->len_bytes <= m->size_bytes)
			said = window_compare(s);
		if (said == DIFFERS && repair && lacks_seen == m->lacks_seen)
			said = window_rescue(s);
		if (said == DIFFERS && repair)
			said = window_accept(s);
		if (lacks_seen != m->lacks_seen) /* V3: two whose machines were off would outvote the third */
			said = AGAIN;
		if (said == DIFFERS && repair)
			said = window_repair(s);
		mirror_gate_leave(m);
	}
	mirror_range_unlock(&m->ranges, &range);
	return said;
}

static int head_window(struct scrub *s)
{
	int said = head_look(s, false);
	return said == DIFFERS ? head_look(s, true) : said;
}

/* ---- snapshots ------------------------------------------------------------------------------------------------------------- */

/* Of those that merely cannot read one is filled anew a run: until then the others are of use. */
static void suspect(struct scrub *s, uint32_t i, uint64_t block)
{
	struct copy *c = s->m->copies[i];
	bool is_unreader = cannot_read(s, i, block);
	/* The layers advance together, so a lower one may be found wrong later. */
	const struct replica_layer *odd = mirror_snapshot_find(s->m, &c->odd_id),
				   *own = mirror_snapshot_find(s->m, &s->layer->id);
	if (odd && own && own < odd)
		c->odd_id = own->id;
	if (!uuid_is_nil(&c->odd_id) || (is_unreader && s->has_unreader))
		return;
	c->odd_id = s->layer->id;
	s->has_unreader |= is_unreader;
}

static int layer_block(struct scrub *s, uint64_t block)
{
	uint32_t right = right_ones(s, block), odd = odd_ones(s, right);
	bool refilled = right != 0;
	uint32_t rewritten = 0;
	if (!odd)
		return DIFFERS;
	if (right && unreaders(s, block) && block_fetch(s, block, right))
		rewritten = mirror_repair_verified(s->m, unreaders(s, block), &s->layer->id, s->data,
						   s->offset_bytes + block * REPLICA_CHECKSUM_BYTES,
						   REPLICA_CHECKSUM_BYTES);
	if (rewritten != odd && (member_was_lost(s) || (right && mirror_members_may_lack(s->m))))
		return AGAIN;
	for (uint32_t i = 0; right && i < s->m->view.replica_count; i++) {
		if (!((odd & ~rewritten) >> i & 1))
			continue;
		suspect(s, i, block);
		refilled &= !uuid_is_nil(&s->m->copies[i]->odd_id);
	}
	not_whole(s->m, is_lost_everywhere(s, block) ? 0 : odd & ~rewritten);
	struct mirror_finding f = finding_of(s, block, odd, refilled);
	f.is_rewritten = rewritten == odd;
	if (!f.is_rewritten || !s->accepted[block])
		tell(s, &f);
	return DIFFERS;
}

static int layer_window(struct scrub *s)
{
	struct mirror *m = s->m;
	if (mirror_gate_enter(m))
		return SAME;
	int said = window_compare(s);
	if (said == DIFFERS)
		said = window_rescue(s);
	if (said == DIFFERS)
		said = window_accept(s);
	for (uint64_t b = 0; said == DIFFERS && b < block_count(s); b++)
		said = layer_block(s, b);
	mirror_gate_leave(m);
	return said;
}

/* One may be away: it is waited for. One that is put out, or deleted, is not. */
static void window_look(struct scrub *s)
{
	struct mirror *m = s->m;
	const struct rate_limit limit = {rt_now_ns(m->rt), s->len_bytes};
	memset(s->accepted, 0, sizeof(s->accepted));
	for (uint32_t tries = 0; !mirror_over(m) && m->scrub.wanted; tries++) {
		pacer_piece_begin();
		int said = s->layer ? layer_window(s) : head_window(s);
		pacer_piece_end();
		if (said != AGAIN)
			break;
		mirror_pause(m, rt_now_ns(m->rt) + mirror_backoff_ns(m, tries));
	}

	mirror_skip_piece_timed(m, limit.begin_ns);
	pacer_yield(PACER_SCRUB, s->len_bytes);
	while (!mirror_over(m) && m->scrub.wanted &&
	       rate_limit_wait(&limit, m->scrub.options.bytes_per_s, &m->changed))
		continue;
}

/* ---- a run ----------------------------------------------------------------------------------------------------------------- */

static bool is_right_so_far(const struct scrub *s)
{
	return !s->m->scrub.status.left_bytes && !s->refill_bytes;
}

/* Inside the gate. Which blocks of the window any member has changed since the snapshot below. One that cannot tell may have changed all. */
static void changed_find(struct scrub *s, struct fill_window *w)
{
	struct mirror *m = s->m;
	for (uint32_t left = mirror_copies_members(m);
	     left && memchr(w->touched, false, w->len_bytes / POOL_BLOCK_BYTES); left &= left - 1) {
		struct copy *c = m->copies[__builtin_ctz(left)];
		const uint64_t session = c->session_number;
		const int err = c->session == MIRROR_OPEN
					? fill_touched_by(c, s->layer ? &s->layer->id : NULL, s->below, w,
							  w->touched, NULL)
					: OXE_CLOSED;
		if (!mirror_copy_answered(c, session, err) || err)
			memset(w->touched, true, sizeof(w->touched));
	}
}

/* Sets the length of the window, and which of its blocks to read. What a layer shares with the snapshot below has been compared there.
 * False: the turn is over, because the layers have changed. */
static bool window_choose(struct scrub *s, struct skip *skip, uint64_t end_bytes, struct fill_window *w)
{
	struct mirror *m = s->m;
	if (mirror_gate_enter(m))
		return false;
	const bool is_there =
		s->layer ? mirror_snapshot_find(m, &s->layer->id) != NULL : end_bytes <= m->size_bytes;
	const uint32_t region = region_at(s, w->offset_bytes), wrong = regions_next(&s->wrong, region);
	const bool is_below_right = s->below && wrong != region && mirror_snapshot_find(m, &s->below->id);
	skip->since_id = is_below_right ? &s->below->id : NULL;
	skip->end_bytes = is_below_right && wrong < REPLICA_REGIONS
				  ? u64_min(end_bytes, (uint64_t)wrong << s->region_shift)
				  : end_bytes;
	if (is_there)
		w->len_bytes = mirror_skip_members(skip, m, s->layer ? &s->layer->id : NULL, w->offset_bytes);
	if (is_there && w->len_bytes == 0) {
		w->len_bytes =
			u64_min(WINDOW_BYTES - w->offset_bytes % WINDOW_BYTES, end_bytes - w->offset_bytes);
		if (is_below_right)
			changed_find(s, w);
		else
			memset(w->touched, true, sizeof(w->touched));
	}
	mirror_gate_leave(m);
	return is_there;
}

static bool run_goes_on(const struct scrub *s)
{
	return s->m->scrub.wanted && !mirror_over(s->m);
}

static void progress_tell(struct scrub *s)
{
	struct mirror_scrub_status *st = &s->m->scrub.status;
	scrub_order_count(&s->order);
	st->done_bytes = s->order.done_bytes;
	st->todo_bytes = s->order.total_bytes;
	if (is_right_so_far(s)) /* findings are not stored, so a run that resumes has to meet them again */
		st->position_bytes = s->order.position_bytes;
}

static void turn_scrub(struct scrub *s, const struct scrub_turn *turn)
{
	struct mirror *m = s->m;
	struct scrub_layer *of = turn->of;
	struct skip skip = {0};
	const uint64_t holds = m->holds;
	s->layer = uuid_is_nil(&of->layer.id) ? NULL : &of->layer;
	s->below = turn->below;
	s->is_going = false;
	for (uint64_t read_bytes = 0;
	     of->offset_bytes < turn->end_bytes && read_bytes < turn->budget_bytes;) {
		struct fill_window w = {.offset_bytes = of->offset_bytes};
		progress_tell(s);
		if (!window_choose(s, &skip, turn->end_bytes, &w))
			return;
		const uint64_t count = u64_min(w.len_bytes / POOL_BLOCK_BYTES, WINDOW_BLOCKS);
		for (uint64_t b = 0, run; (run = mirror_run_next(w.touched, count, &b));
		     b += block_count(s)) {
			s->offset_bytes = w.offset_bytes + b * POOL_BLOCK_BYTES;
			s->len_bytes = mirror_piece_bytes(m, PACER_SCRUB, s->offset_bytes,
							  s->offset_bytes + run * POOL_BLOCK_BYTES);
			window_look(s);
			read_bytes += s->len_bytes;
			of->is_gone = s->layer && s->is_going;
			if (of->is_gone || !run_goes_on(s))
				return;
		}
		of->offset_bytes += w.len_bytes;
		if (!run_goes_on(s) || holds != m->holds) /* a snapshot may have been taken */
			return;
	}
}

static void copies_unmark(struct mirror *m)
{
	for (uint32_t i = 0; i < m->view.replica_count; i++) {
		m->copies[i]->odd_id = (struct uuid){0};
		m->copies[i]->is_whole = true;
	}
}

static bool somebody_is_whole(const struct mirror *m)
{
	uint32_t set = mirror_copies_members(m) & mirror_copies_open(m);
	for (uint32_t i = 0; i < m->view.replica_count; i++)
		if ((set >> i & 1) && m->copies[i]->is_whole && !mirror_copy_may_lack(m->copies[i]))
			return true;
	return false;
}

/* False: it has left meanwhile, or has to stay. */
static bool copy_refill(struct mirror *m, uint32_t i)
{
	struct copy *c = m->copies[i];
	if (!view_role_is_in(m->view.replicas[i].role))
		return false;
	mirror_copy_suspect(c, &c->odd_id);
	if (mirror_copy_fail(c, OXE_DIFFERS, "a snapshot differs from the other in-sync replicas"))
		return true;
	mirror_copy_suspect(c, NULL);
	return false;
}

static bool odd_refill(struct mirror *m)
{
	bool done = true;
	for (uint32_t i = 0; i < m->view.replica_count; i++)
		if (!uuid_is_nil(&m->copies[i]->odd_id))
			done &= copy_refill(m, i);
	return done;
}

static void snapshots_repair(struct scrub *s)
{
	struct mirror *m = s->m;
	struct mirror_scrub_status *st = &m->scrub.status;
	bool is_whole = somebody_is_whole(m), is_over = !m->scrub.wanted || mirror_over(m);
	if (s->refill_bytes && !is_whole && !is_over)
		LOG_WARN("scrub.left",
			 "a replica has bad snapshot data, but is kept because no other replica is known to "
			 "be complete",
			 F_UUID("volume", &m->options.volume_id));
	bool done = is_whole && !is_over && odd_refill(m);
	st->left_bytes += done ? 0 : s->refill_bytes;
	s->refill_bytes = done ? s->refill_bytes : 0;
	for (uint32_t i = 0; i < st->finding_count; i++)
		st->findings[i].is_repaired &=
			done || st->findings[i].is_rewritten || uuid_is_nil(&st->findings[i].layer_id);
}

static bool is_refilled(const struct mirror *m)
{
	for (uint32_t i = 0; i < m->view.replica_count; i++) {
		const struct copy *c = m->copies[i];
		if (!uuid_is_nil(&c->odd_id) &&
		    (!uuid_is_nil(&c->suspect_id) || m->view.replicas[i].role != VIEW_MEMBER))
			return false;
	}
	return true;
}

/* What was wrong in snapshots is repaired when the copies that were put out for it are members again. Another run has numbers of its own. */
static void refill_count(struct scrub *s, uint64_t run_number)
{
	struct mirror *m = s->m;
	while (s->refill_bytes && !mirror_over(m) && m->scrub.runs == run_number && !is_refilled(m))
		mirror_pause(m, UINT64_MAX);
	if (m->scrub.runs == run_number && is_refilled(m))
		m->scrub.status.repaired_bytes += s->refill_bytes;
}

static void run(struct scrub *s)
{
	struct mirror *m = s->m;
	struct scrub_turn turn;
	copies_unmark(m);
	s->region_shift = replica_region_shift(m->size_bytes);
	s->order.position_bytes = u64_align_down(m->scrub.options.from_bytes, WINDOW_BYTES);
	/* Inside the gate no snapshot is half made. */
	while (run_goes_on(s) && mirror_gate_enter(m) == 0) {
		scrub_order_update(&s->order, m->snapshots, m->snapshot_count, m->size_bytes);
		mirror_gate_leave(m);
		progress_tell(s);
		if (!scrub_order_next(&s->order, &turn))
			break;
		turn_scrub(s, &turn);
	}
	told_log(s);
	s->below = s->layer = NULL;
	free(s->order.layers);
	snapshots_repair(s);
}

static void scrub_fiber(void *arg)
{
	struct mirror *m = arg;
	struct scrub *s = mem_zalloc(sizeof(*s));
	uint64_t run_number = m->scrub.runs;
	*s = (struct scrub){.m = m, .data = rt_buf_get(m->buffers, REPLICA_CHECKSUM_BYTES)};
	while (!m->serves && !mirror_over(m) && m->scrub.wanted)
		mirror_pause(m, UINT64_MAX);
	if (m->scrub.wanted && !mirror_over(m))
		run(s);
	LOG_INFO("scrub.done", m->scrub.wanted ? "scrub finished" : "scrub stopped",
		 F_UUID("volume", &m->options.volume_id), F_U64("bytes", m->scrub.status.done_bytes),
		 F_U64("differed", m->scrub.status.differed_bytes),
		 F_U64("repaired", m->scrub.status.repaired_bytes));
	m->scrub.status.runs_done += m->scrub.wanted && !mirror_over(m);
	if (m->scrub.rules_out_loss && !mirror_over(m)) {
		if (m->lost_blocks == LOST_BLOCKS_FOUND)
			mirror_status_changed(m);
		m->lost_blocks = LOST_BLOCKS_NONE;
	}
	m->scrub.status.is_running = m->scrub.wanted = false;
	rt_buf_put(m->buffers, s->data, REPLICA_CHECKSUM_BYTES);
	mirror_kick(m);
	refill_count(s, run_number);
	free(s);
	group_done(&m->fibers);
}

void mirror_scrub_start(struct mirror *m, uint64_t bytes_per_s)
{
	RT_CLAIM(m->rt);
	mirror_scrub_start_with(m, &(struct scrub_options){.bytes_per_s = bytes_per_s});
}

void mirror_scrub_start_with(struct mirror *m, const struct scrub_options *options)
{
	RT_CLAIM(m->rt);
	struct mirror_scrub_status *st = &m->scrub.status;
	m->scrub.options.bytes_per_s = options->bytes_per_s;
	m->scrub.wanted = true;
	mirror_kick(m); /* it may rest for the limit before */
	if (st->is_running || mirror_over(m))
		return;
	m->scrub.options = *options;
	m->scrub.rules_out_loss = options->from_bytes == 0;
	*st = (struct mirror_scrub_status){
		.is_running = true, .runs_done = st->runs_done, .position_bytes = options->from_bytes};
	st->run_number = ++m->scrub.runs;
	group_add(&m->fibers, 1);
	fiber_spawn(m->rt, "mirror-scrub", scrub_fiber, m);
}

void mirror_scrub_stop(struct mirror *m)
{
	RT_CLAIM(m->rt);
	m->scrub.wanted = m->scrub.rules_out_loss = false;
	not_whole(m, UINT32_MAX); /* should it be started again at once, it goes on, and has not seen all */
	mirror_kick(m);
}

void mirror_scrub_status(const struct mirror *m, struct mirror_scrub_status *out)
{
	RT_CLAIM(m->rt);
	*out = m->scrub.status;
}

enum lost_blocks mirror_lost_blocks(const struct mirror *m)
{
	RT_CLAIM(m->rt);
	return m->lost_blocks;
}

void mirror_lost_blocks_note(struct mirror *m)
{
	RT_CLAIM(m->rt);
	const bool is_news = m->lost_blocks != LOST_BLOCKS_FOUND;
	m->lost_blocks = LOST_BLOCKS_FOUND;
	m->scrub.rules_out_loss = false;
	if (is_news)
		mirror_status_changed(m);
}
