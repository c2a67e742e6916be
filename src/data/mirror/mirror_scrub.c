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
#include "data/mirror/mirror_repair.h"
#include "data/mirror/mirror_skip.h"

struct scrub {
	struct mirror *m;
	const struct replica_layer *layer; /* NULL: the volume as it is */
	const struct replica_layer *below; /* the snapshot that was compared before it; NULL: none */
	uint64_t offset_bytes, len_bytes;
	uint64_t seen_bytes; /* where the layer was last known to exist, so all below has been compared */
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
	int err = c->replica->ops->write(c->replica, s->data, offset_bytes, len_bytes, VOL_FUA);
	mirror_progress_changed(s->m);
	mirror_recent_note(s->m, offset_bytes, len_bytes);
	if (mirror_copy_answered(c, session, err) && err)
		c->last_err = err;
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
	int err =
		s->layer ? r->ops->layer_read(r, &s->layer->id, s->data, offset_bytes, REPLICA_CHECKSUM_BYTES)
			 : r->ops->read(r, s->data, offset_bytes, REPLICA_CHECKSUM_BYTES);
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
	m->scrub.status.done_bytes += s->len_bytes;
	m->piece_ns = rt_now_ns(m->rt) - limit.begin_ns;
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

/* What it shares with the snapshot below has been compared there. While anything is still wrong, all is looked at: it is wrong in each layer that shows it. */
static uint64_t windows_skip(struct scrub *s, struct skip *skip)
{
	struct mirror *m = s->m;
	if (mirror_gate_enter(m))
		return 0;
	bool is_below_right = s->below && is_right_so_far(s) && mirror_snapshot_find(m, &s->below->id);
	bool is_gone = s->layer ? s->is_going || !mirror_snapshot_find(m, &s->layer->id)
				: s->offset_bytes >= m->size_bytes;
	s->seen_bytes = is_gone ? s->seen_bytes : s->offset_bytes;
	skip->since_id = is_below_right ? &s->below->id : NULL;
	uint64_t len_bytes =
		is_gone ? skip->end_bytes - s->offset_bytes
			: mirror_skip_members(skip, m, s->layer ? &s->layer->id : NULL, s->offset_bytes);
	mirror_gate_leave(m);
	m->scrub.status.done_bytes += len_bytes;
	return len_bytes;
}

static void layer_scrub(struct scrub *s, uint64_t from_bytes, uint64_t size_bytes)
{
	struct mirror *m = s->m;
	struct skip skip = {.end_bytes = size_bytes};
	s->is_going = false;
	m->scrub.status.done_bytes += u64_min(from_bytes, size_bytes);
	for (s->offset_bytes = from_bytes; s->offset_bytes < size_bytes && m->scrub.wanted && !mirror_over(m);
	     s->offset_bytes += s->len_bytes) {
		if (is_right_so_far(s))
			m->scrub.status.position = (struct scrub_position){
				s->below ? s->below->id : (struct uuid){{0}},
				s->layer ? s->layer->id : (struct uuid){{0}}, s->offset_bytes};
		s->len_bytes = windows_skip(s, &skip);
		if (s->len_bytes > 0)
			continue;
		s->len_bytes = mirror_piece_bytes(m, PACER_SCRUB, s->offset_bytes, size_bytes);
		window_look(s);
		/* Which snapshot follows this one is known only when its deletion has ended. */
		while (s->is_going && s->layer && m->deletions && mirror_snapshot_find(m, &s->layer->id) &&
		       m->scrub.wanted && !mirror_over(m))
			mirror_pause(m, rt_now_ns(m->rt) + m->options.retry_ns);
	}
	told_log(s);
	/* A deletion that failed half way leaves it listed. Its blocks are then read in the next layer. */
	s->below = s->is_going && s->layer && mirror_snapshot_find(m, &s->layer->id) ? NULL : s->layer;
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
	c->suspect_id = c->odd_id;
	if (mirror_copy_fail(c, OXE_DIFFERS, "a snapshot differs from the other in-sync replicas"))
		return true;
	c->suspect_id = (struct uuid){0};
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

uint64_t scrub_position_find(const struct scrub_position *at, const struct replica_layer *snapshots,
			     size_t count, size_t *index)
{
	size_t done = mirror_layer_index(snapshots, count, &at->done_id);
	*index = done < count ? done + 1 : 0;
	if (done == count && !uuid_is_nil(&at->done_id))
		return 0;
	/* What was the head may have become a snapshot since. A deleted snapshot was merged into a layer that is still to be read. */
	bool is_same = uuid_is_nil(&at->layer_id) ||
		       (*index < count && uuid_equal(&snapshots[*index].id, &at->layer_id));
	return is_same ? u64_align_down(at->offset_bytes, WINDOW_BYTES) : 0;
}

static void run(struct scrub *s)
{
	struct mirror *m = s->m;
	struct mirror_scrub_status *st = &m->scrub.status;
	size_t count = m->snapshot_count;
	struct replica_layer *layers = mem_zalloc((count + 1) * sizeof(*layers));
	uint64_t size_bytes = m->size_bytes;
	copies_unmark(m);
	for (size_t i = 0; i < count; i++)
		layers[i] = m->snapshots[i];
	st->todo_bytes = size_bytes;
	for (size_t i = 0; i < count; i++)
		st->todo_bytes += layers[i].size_bytes;
	layers[count].size_bytes = size_bytes;
	size_t first;
	const uint64_t from_bytes = scrub_position_find(&m->scrub.options.from, layers, count, &first);
	for (size_t i = 0; i <= count; i++) {
		s->layer = i < count ? &layers[i] : NULL;
		layer_scrub(s, i < first ? UINT64_MAX : i == first ? from_bytes : 0, layers[i].size_bytes);
	}
	/* A snapshot that was taken meanwhile has what the head had, and neither a write nor a repair of the head reaches that. Later ones add
	 * only what was written since the start. If it is deleted, the next one has its blocks, and is read from there on. */
	struct replica_layer taken = {0};
	s->seen_bytes = 0;
	while (m->scrub.wanted && !mirror_over(m) && !mirror_snapshot_find(m, &taken.id)) {
		size_t i = m->snapshot_count;
		while (i > 0 && mirror_layer_index(layers, count, &m->snapshots[i - 1].id) == count)
			i--;
		if (i == m->snapshot_count)
			break;
		taken = m->snapshots[i];
		s->below = count ? &layers[count - 1] : NULL;
		s->layer = &taken;
		st->todo_bytes += taken.size_bytes;
		layer_scrub(s, s->seen_bytes, taken.size_bytes);
	}
	s->below = s->layer = NULL;
	free(layers);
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
	m->scrub.rules_out_loss = uuid_is_nil(&options->from.done_id) && options->from.offset_bytes == 0;
	*st = (struct mirror_scrub_status){
		.is_running = true, .runs_done = st->runs_done, .position = options->from};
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
