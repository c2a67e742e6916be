/* window.c: one window compared, repaired and reported. scrub.h has the table. */
#include "data/replication/scrub/private.h"

enum comparison { SAME, DIFFERS, AGAIN };

static uint64_t block_count(const struct scrub *s)
{
	return u64_div_up(s->len_bytes, POOL_BLOCK_BYTES);
}

static uint64_t offset_of(const struct scrub *s, uint64_t block)
{
	return s->offset_bytes + block * POOL_BLOCK_BYTES;
}

void replicas_not_right(struct mirror *m, uint32_t set)
{
	for_each_replica (r, m, set)
		r->scrub->is_right = false;
}

void replicas_unasked_note(struct mirror *m, uint32_t asked)
{
	replicas_not_right(m, at_most_one(asked) ? UINT32_MAX : ~asked);
}

/* ---- comparing ---- */

static uint32_t unreaders(const struct scrub *s, uint64_t block)
{
	uint32_t set = 0;
	for (uint32_t i = 0; i < VIEW_REPLICAS_MAX; i++)
		set |= (uint32_t)s->answers[i].unread[block] << i;
	return set & s->asked;
}

static struct ballot ballot_of(const struct scrub *s, uint64_t block)
{
	struct ballot b = {s->asked, s->asked & ~unreaders(s, block)};
	for (uint32_t i = 0; i < VIEW_REPLICAS_MAX; i++)
		b.hashes[i] = s->answers[i].hashes[block];
	return b;
}

/* 0: nobody knows. */
static uint32_t right_ones(const struct scrub *s, uint64_t block)
{
	const struct ballot b = ballot_of(s, block);
	return ballot_decide(s->m, &b, s->layer_id, offset_of(s, block));
}

/* No replica is better than another for such a block, so it does not keep one from being rebuilt. With a replica that is
 * not in sync it does: that one may yet supply the block, and a rebuild may lose the checksum that proves it (V20). */
static bool is_lost_everywhere(const struct scrub *s, uint64_t block)
{
	return unreaders(s, block) == s->m->set->all;
}

/* A repair that failed then says nothing about the block. */
static bool one_was_lost(const struct scrub *s)
{
	return s->asked & ~replicas_open(s->m);
}

static void answer_run(void *arg)
{
	struct scrub_answer *a = arg;
	a->err = hashes_ask_each(a->replica, a->s->layer_id, a->s->offset_bytes, a->s->len_bytes, a->hashes,
				 a->unread);
	group_done(a->group);
}

/* Inside the gate, all at once. */
static enum comparison window_compare(struct scrub *s)
{
	struct mirror *m = s->m;
	struct rt_group group;
	s->asked = m->set->in_sync;
	s->sessions = sessions_sum(m, s->asked);
	replicas_unasked_note(m, s->asked);
	if (one_was_lost(s))
		return AGAIN;
	group_init(&group);
	for_each_replica (r, m, s->asked) {
		s->answers[replica_index(r)] = (struct scrub_answer){s, r, &group};
		group_add(&group, 1);
		fiber_spawn(m->rt, "mirror-sums", answer_run, &s->answers[replica_index(r)]);
	}
	group_wait(&group);

	/* An error that is no damage means that the layer is being deleted. If it is not, that replica lacks it. */
	int err = 0;
	for_each_replica (r, m, s->asked) {
		const int own_err = s->answers[replica_index(r)].err;
		if (call_is_lost(own_err))
			return AGAIN;
		if (own_err && (!s->layer_id || snapshot_by_id(m, s->layer_id)))
			r->scrub->is_right = false;
		err = own_err ?: err;
	}
	s->is_deleted |= err == OXE_NOENT;
	for (uint64_t b = 0; !err && b < block_count(s); b++) {
		const struct ballot ballot = ballot_of(s, b);
		if (ballot_winners(&ballot) != s->asked)
			return DIFFERS;
	}
	return err == OXE_BUSY ? AGAIN : SAME;
}

/* ---- reporting ---- */

void finding_end(struct scrub *s)
{
	const struct mirror_finding *f = &s->finding;
	const bool is_repaired = f->is_repaired && (f->is_rewritten || uuid_is_nil(&f->layer_id));
	if (f->pool_count && f->is_lost)
		LOG_WARN("scrub.lost",
			 "no in-sync replica can read these blocks; they return errors until rewritten",
			 F_VOLUME(s->m), F_UUID("layer", &f->layer_id), F_U64("offset", f->offset_bytes),
			 F_U64("bytes", f->len_bytes));
	for (uint32_t i = 0; !f->is_lost && i < f->pool_count; i++)
		LOG_WARN("scrub.differs",
			 is_repaired ? "repaired a replica that differed from the others"
				     : "in-sync replicas differ",
			 F_VOLUME(s->m), F_UUID("layer", &f->layer_id), F_U64("offset", f->offset_bytes),
			 F_U64("bytes", f->len_bytes), F_UUID("pool", &f->pool_ids[i]));
	s->finding.pool_count = 0;
}

static bool finding_continues(const struct mirror_finding *f, const struct mirror_finding *next)
{
	return f->offset_bytes + f->len_bytes == next->offset_bytes && f->pool_count == next->pool_count &&
	       f->is_repaired == next->is_repaired && f->is_unreadable == next->is_unreadable &&
	       f->is_rewritten == next->is_rewritten && f->is_lost == next->is_lost &&
	       uuid_equal(&f->layer_id, &next->layer_id) &&
	       memcmp(f->pool_ids, next->pool_ids, sizeof(f->pool_ids)) == 0;
}

/* NULL: there is no room. */
static struct mirror_finding *slot_take(struct mirror_scrub_status *status, const struct mirror_finding *f)
{
	if (status->finding_count < MIRROR_FINDINGS_MAX)
		return &status->findings[status->finding_count++];
	for (uint32_t i = 0; !f->is_repaired && i < MIRROR_FINDINGS_MAX; i++)
		if (status->findings[i].is_repaired)
			return &status->findings[i];
	return NULL;
}

/* The replicas `odd` had this block wrong. `is_rewritten`: it was repaired where it lies. */
static void finding_add(struct scrub *s, uint64_t block, uint32_t odd, bool is_repaired, bool is_rewritten)
{
	struct mirror *m = s->m;
	struct mirror_scrub_status *status = &s->all->status;
	struct mirror_finding f = {.layer_id = s->layer_id ? *s->layer_id : (struct uuid){{0}},
				   .offset_bytes = offset_of(s, block),
				   .len_bytes = POOL_BLOCK_BYTES,
				   .is_unreadable = unreaders(s, block) != 0,
				   .is_lost = unreaders(s, block) == s->asked && !is_rewritten,
				   .is_repaired = is_repaired,
				   .is_rewritten = is_rewritten};
	for_each_replica (r, m, odd)
		f.pool_ids[f.pool_count++] = r->pool_id;
	for_each_replica (r, m, f.is_lost && !status->may_be_accepted ? s->asked : 0)
		status->may_be_accepted =
			block_may_be_read_yet(r, s->layer_id, f.offset_bytes, f.len_bytes, OXE_IO);

	const bool awaits_rebuild = is_repaired && s->layer_id && !is_rewritten;
	status->differed_bytes += f.len_bytes;
	status->lost_bytes += f.is_lost ? f.len_bytes : 0;
	if (f.is_lost)
		mirror_lost_blocks_note(m);
	*(!is_repaired	   ? &status->left_bytes
	  : awaits_rebuild ? &s->rebuild_bytes
			   : &status->repaired_bytes) += f.len_bytes;
	repair_scrub_report(m, s->all->options.accepts_damage, status->left_bytes > status->lost_bytes);
	if (!is_repaired || awaits_rebuild)
		regions_add(&s->wrong, scrub_region_of(s, f.offset_bytes));

	if (finding_continues(&s->finding, &f)) {
		s->finding.len_bytes += f.len_bytes;
	} else {
		finding_end(s);
		s->finding = f;
		s->slot = slot_take(status, &f);
	}
	if (s->slot)
		*s->slot = s->finding;
}

/* ---- blocks that no in-sync replica can read ---- */

/* V20: another replica may have them. */
static enum comparison window_rescue(struct scrub *s)
{
	bool any = false;
	for (uint64_t b = 0; b < block_count(s); b++) {
		const uint64_t accepted = s->m->repair->interrupted_decided;
		if (unreaders(s, b) != s->asked ||
		    !rescue_block(s->m, s->asked, s->layer_id, offset_of(s, b), false))
			continue;
		any = true;
		if (accepted ==
		    s->m->repair->interrupted_decided) /* an interrupted write is no fault of a replica */
			finding_add(s, b, s->asked, true, true);
	}
	return any ? window_compare(s) : DIFFERS;
}

/* One replica accepts them, and the others are then repaired from it. Not while an offline one may still have them. */
static enum comparison window_accept(struct scrub *s)
{
	struct mirror *m = s->m;
	bool any = false;
	for (uint64_t b = 0; s->all->options.accepts_damage && s->asked == m->set->all && b < block_count(s);
	     b++) {
		if (unreaders(s, b) != s->asked)
			continue;
		const uint32_t keepers = repair_candidate_keepers(m, s->layer_id, offset_of(s, b));
		if (!sessions_last(m, s->asked, s->sessions))
			return AGAIN; /* the one that did not answer may have a candidate */
		bool is_accepted = false;
		for_each_replica (r, m, is_accepted ? 0 : keepers ?: s->asked)
			is_accepted = repair_damage_accept(r, s->layer_id, offset_of(s, b));
		s->all->status.accepted_bytes += is_accepted ? POOL_BLOCK_BYTES : 0;
		s->accepted[b] |= is_accepted;
		any |= is_accepted;
	}
	return any ? window_compare(s) : DIFFERS;
}

/* Into s->data. What is read is what was compared, or it is left for another time. */
static bool block_fetch(struct scrub *s, uint64_t block, uint32_t right)
{
	struct mirror_replica *r = replica_first(s->m, right);
	const int err = s->layer_id
				? session_call(r, call_layer_read(s->layer_id, s->data, offset_of(s, block),
								  POOL_BLOCK_BYTES))
				: session_call(r, call_read(s->data, offset_of(s, block), POOL_BLOCK_BYTES));
	return !err && block_hash_equal(hash_of(s->m, s->data), s->answers[replica_index(r)].hashes[block]);
}

/* ---- the head ---- */

static bool block_write(struct scrub *s, struct mirror_replica *r, uint64_t block)
{
	struct mirror *m = s->m;
	const uint64_t offset_bytes = offset_of(s, block);
	const int err = session_call(r, call_write(s->data, offset_bytes, POOL_BLOCK_BYTES, VOL_FUA));
	changes_own_write(m);
	marks_changed(m);
	marks_recent_add(m, offset_bytes, POOL_BLOCK_BYTES);
	if (!call_is_lost(err))
		session_error_note(r, err);
	if (err == OXE_CORRUPT) /* it is no bad sector, which a write would mend */
		replica_fail(r, err, "cannot rewrite the replica's unreadable blocks");
	/* A write over a shared block needs space, and a repair in place does not. */
	if (err == OXE_NOSPC && (unreaders(s, block) & r->bit))
		return repair_verified(m, r->bit, NULL, s->data, offset_bytes, POOL_BLOCK_BYTES) != 0;
	return !err;
}

static enum comparison head_block_repair(struct scrub *s, uint64_t block)
{
	const uint32_t right = right_ones(s, block), odd = s->asked & ~right;
	if (!odd)
		return DIFFERS;
	bool is_done = right && block_fetch(s, block, right);
	for_each_replica (r, s->m, is_done ? odd : 0)
		is_done = block_write(s, r, block);
	if (!is_done && one_was_lost(s))
		return AGAIN;
	replicas_not_right(s->m, is_done || is_lost_everywhere(s, block) ? 0 : odd);
	if (!is_done || !s->accepted[block])
		finding_add(s, block, odd, is_done, false);
	return DIFFERS;
}

static enum comparison head_compare(struct scrub *s, bool repairs)
{
	struct mirror *m = s->m;
	struct range range;
	enum comparison result = SAME;
	while (has_unsettled(m) && scrub_goes_on(s)) /* the resync reads the same */
		mirror_pause(m, UINT64_MAX);
	resync_blocks_lock(m, &range, s->offset_bytes, s->len_bytes, repairs);
	const uint64_t generation = m->trust->generation;
	if (mirror_gate_enter(m) == 0) {
		if (s->offset_bytes + s->len_bytes <= volume_size(m))
			result = window_compare(s);
		if (result == DIFFERS && repairs && generation == m->trust->generation)
			result = window_rescue(s);
		if (result == DIFFERS && repairs)
			result = window_accept(s);
		if (generation != m->trust->generation) /* V3: two that lost power would outvote the third */
			result = AGAIN;
		for (uint64_t b = 0; result == DIFFERS && repairs && b < block_count(s); b++)
			result = head_block_repair(s, b);
		mirror_gate_leave(m);
	}
	gate_range_unlock(m, &range);
	return result;
}

/* ---- snapshots ---- */

/* Of those that merely cannot read, one is rebuilt in a run: until then the others are of use. */
static void replica_suspect(struct scrub *s, struct mirror_replica *r, bool is_unreader)
{
	/* The layers advance together, so a lower one may be found wrong later. */
	const struct replica_layer *odd = snapshot_by_id(s->m, &r->scrub->odd_id),
				   *own = snapshot_by_id(s->m, s->layer_id);
	if (odd && own && own < odd)
		r->scrub->odd_id = own->id;
	if (!uuid_is_nil(&r->scrub->odd_id) || (is_unreader && s->has_unreader))
		return;
	r->scrub->odd_id = *s->layer_id;
	s->has_unreader |= is_unreader;
}

static enum comparison snapshot_block_repair(struct scrub *s, uint64_t block)
{
	struct mirror *m = s->m;
	const uint32_t right = right_ones(s, block), odd = s->asked & ~right;
	uint32_t left = odd;
	if (!odd)
		return DIFFERS;
	if (right && unreaders(s, block) && block_fetch(s, block, right))
		left &= ~repair_verified(m, unreaders(s, block), s->layer_id, s->data, offset_of(s, block),
					 POOL_BLOCK_BYTES);
	if (left && (one_was_lost(s) || (right && replicas_lacking(m))))
		return AGAIN;
	bool is_repaired = right != 0;
	for_each_replica (r, m, right ? left : 0) {
		replica_suspect(s, r, unreaders(s, block) & r->bit);
		is_repaired &= !uuid_is_nil(&r->scrub->odd_id);
	}
	replicas_not_right(m, is_lost_everywhere(s, block) ? 0 : left);
	if (left || !s->accepted[block])
		finding_add(s, block, odd, is_repaired, !left);
	return DIFFERS;
}

bool scrub_window(struct scrub *s)
{
	if (!s->layer_id) {
		const enum comparison first = head_compare(s, false);
		return (first == DIFFERS ? head_compare(s, true) : first) != AGAIN;
	}
	if (mirror_gate_enter(s->m))
		return true;
	enum comparison result = window_compare(s);
	if (result == DIFFERS)
		result = window_rescue(s);
	if (result == DIFFERS)
		result = window_accept(s);
	for (uint64_t b = 0; result == DIFFERS && b < block_count(s); b++)
		result = snapshot_block_repair(s, b);
	mirror_gate_leave(s->m);
	return result != AGAIN;
}
