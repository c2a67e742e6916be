/*
 * mirror_progress.c: progress marks, the durable measure of how far each replica has got (V14). mirror_rollback.c judges replicas by them.
 *
 * A mark is a number that only grows: the epoch in its high half, a counter in its low half. It is stored in each replica's keepsake, and storing it
 * flushes the device. Marking takes two rounds:
 *
 *     round 1    every replica in the view stores the new mark
 *     round 2    every replica stores that all have it: the floor
 *
 * A crash or a power cut in between leaves replicas with different marks, but none below any floor. Only a replica that went back in time is below one.
 *
 * No cached write waits for a mark: one follows in the background, within mark_interval_ns. A flush or a durable write waits for the mark that follows
 * it, so that the evidence is on disk before the promise is made; but only within a budget, beyond which it is left to the background as well.
 * A lone flush or durable write carries round 1, so that one device flush serves both. Round 2 is then written without a flush: it survives a kill,
 * and the next commit or recording_fiber makes it durable. A power cut before that leaves the floor before, which is the case above.
 * The floor also goes into the view, which is the only witness when every reachable replica went back. That has a much smaller budget.
 */
#include "data/mirror/mirror_impl.h"

/* Budgets: so many at once, then one for each refill. Durable writes leave half of theirs to flushes. */
#define WAIT_BURST	      16u
#define WAIT_REFILL_INTERVALS 2u
#define CARRY_WAIT_PART	      8u /* of an interval: how long a mark waits for the flush that may follow a write */
#define FLOOR_FLUSH_INTERVALS 4u /* after which a cached floor is flushed, if no commit has followed */
#define RECORD_BURST	      8u
#define RECORD_QUIET_NS	      (15 * NS_PER_S)
#define RECORD_REFILL_NS      (60 * NS_PER_S)

#define FIRST_CLAIM_EPOCH 2u /* a volume is created with epoch 1 */

/* A budget is the time at which it is full again. */
static uint64_t budget_ready_ns(uint64_t budget_ns, uint64_t refill_ns, uint32_t burst)
{
	return budget_ns - u64_min(budget_ns, (burst - 1) * refill_ns);
}

static void budget_spend(uint64_t *budget_ns, uint64_t refill_ns, uint64_t now_ns)
{
	*budget_ns = u64_max(*budget_ns, now_ns) + refill_ns;
}

/* False: the client does not wait for a mark this time. */
static bool wait_budget_take(struct mirror *m, const struct request *q)
{
	const uint64_t refill_ns = WAIT_REFILL_INTERVALS * m->options.mark_interval_ns,
		       now_ns = rt_now_ns(m->rt);
	const uint32_t burst = q->kind == REQUEST_FLUSH ? WAIT_BURST : WAIT_BURST / 2;
	if (now_ns < budget_ready_ns(m->progress.wait_budget_ns, refill_ns, burst))
		return false;
	budget_spend(&m->progress.wait_budget_ns, refill_ns, now_ns);
	return true;
}

static bool keeps_keepsakes(const struct mirror *m)
{
	return m->kept[KEEPSAKE_NOTE].version != 0;
}

/* ---- what is learnt ---- */

/* A salvage accepts its replica as it is: what is known of later states counts no more. */
void mirror_progress_follow_view(struct mirror *m, bool is_salvage)
{
	struct mirror_progress *p = &m->progress;
	if (!m->claimed) {
		p->claim_epoch = m->view.epoch;
		p->claim_floor = m->view.progress.floor;
		/* A view with many seals is stored without it. */
		p->members_epoch = u64_or(m->view.progress.members_epoch, m->view.epoch - 1);
		p->claim_members = view_members_hash(&m->view);
	}
	if (is_salvage) {
		p->floor = p->claim_floor = 0;
		p->claim_epoch = p->members_epoch = m->view.epoch;
		p->claim_members = view_members_hash(&m->view);
		for (uint32_t i = 0; i < m->view.replica_count; i++) {
			struct copy *c = m->copies[i];
			if (c->session == MIRROR_STALE)
				c->mark = 0;
			mirror_rollback_salvaged(c);
		}
	}
	p->floor = u64_max(p->floor, m->view.progress.floor);
}

void mirror_progress_mark_seen(struct mirror *m, uint64_t mark)
{
	m->progress.last = u64_max(m->progress.last, mark);
}

void mirror_progress_floor_seen(struct mirror *m, uint64_t floor)
{
	assert(floor > m->progress.floor);
	m->progress.floor = floor;
	mirror_progress_record(m);
}

void mirror_progress_hear(struct copy *c, uint64_t mark, const struct view_progress *kept)
{
	c->mark_is_known = true;
	c->mark = mark;
	c->whole_mark = kept->whole_mark;
	c->cache = c->cache_told = kept->cache;
}

/* ---- one round ------------------------------------------------------------------------------------------------------------- */

static uint64_t mark_next(struct mirror *m)
{
	struct mirror_progress *p = &m->progress;
	p->last = u64_max(u64_max(p->last, p->floor), mirror_epoch_mark(m->view.epoch)) + 1;
	return p->last;
}

/* A replica that refuses, for lack of space say, stays in the view with the mark it had. The floor waits for it. */
int mirror_progress_write(struct copy *c, const struct request *q)
{
	struct mirror *m = c->m;
	const struct mirror_kept *record = &m->kept[KEEPSAKE_NOTE];
	uint64_t session = c->session_number, version = record->version, epoch = m->view.epoch;
	/* V23: a new mark would hide from the next engine that this replica is older than a reserved one. */
	uint64_t mark = q->mark;
	if (m->minimum.has_reserved) {
		const uint64_t lowest = mirror_lowest_mark(m);
		mark = u64_min(mark, lowest == UINT64_MAX ? m->progress.floor : lowest);
	}
	const struct view_progress progress = {
		.floor = m->progress.floor,
		.mark = u64_max(mark, c->mark),
		.cache = mirror_cache_for(c),
		.whole_mark = c->lost_cache ? c->whole_mark : u64_max(q->whole_mark, c->whole_mark)};
	uint8_t bytes[KEEPSAKE_BYTES_MAX];
	struct view *view = mem_alloc(sizeof(*view));
	*view = m->view;
	view->progress = progress;
	const struct bookmark bookmark = c->bookmark;
	for (uint32_t i = 0; i < view->replica_count; i++)
		view->replicas[i].bookmark = m->copies[i] == c ? bookmark : (struct bookmark){0};
	mirror_majority_note(m, view);
	const uint32_t dropped = view->dropped;
	uint32_t len_bytes = keepsake_encode(view, record->bytes, record->len_bytes, bytes);
	free(view);
	/* A lease, a key or a dropped replica counts as durable once it is kept. */
	const bool has_only_floor = q->is_cached && c->kept[KEEPSAKE_NOTE] == version &&
				    c->kept_epoch == epoch && c->note.stored == dropped &&
				    c->mark == progress.mark && mirror_cache_is_told(c) &&
				    bookmark_equal(&bookmark, &c->bookmark_stored);
	const unsigned flags = q->kind != REQUEST_MARK ? REPLICA_KEEP_FLUSH
			       : has_only_floor	       ? REPLICA_KEEP_CACHED
						       : 0;
	int err = replica_run(c->replica, call_keep(KEEPSAKE_NOTE | flags, bytes, len_bytes));
	if (!mirror_copy_answered(c, session, err))
		return err;
	if (session != c->session_number)
		return OXE_INDOUBT; /* what the next open said of its marks counts: it is asked again */
	if (!err || !c->cache.is_known)
		c->cache_told = progress.cache;
	if (err && flags == REPLICA_KEEP_FLUSH)
		return replica_run(c->replica, call_flush());
	mirror_tell_keepsake_written(c, version);
	c->kept_epoch = epoch;
	if (!err) {
		c->mark_is_known |= progress.mark >= m->progress.floor;
		c->mark = progress.mark;
		mirror_majority_stored(c, dropped);
		c->cache = progress.cache;
		mirror_bookmark_stored(c, &bookmark);
		c->whole_mark = progress.whole_mark;
	}
	return 0;
}

static int floor_raise(struct mirror *m, struct request *q)
{
	(void)q;
	if (m->minimum.has_reserved)
		return 0; /* V23: the next engine would take a reserved replica for stale */
	uint64_t lowest = UINT64_MAX;
	for (uint32_t i = 0; i < m->view.replica_count; i++)
		if (view_role_is_in(m->view.replicas[i].role))
			lowest = u64_min(lowest, m->copies[i]->mark);
	m->progress.floor = u64_max(m->progress.floor, lowest);
	return 0;
}

bool mirror_keep_view(struct mirror *m)
{
	uint32_t in_view = mirror_copies_in_view(m);
	bool is_kept = true;
	if (keeps_keepsakes(m))
		mirror_cache_renew(m);
	for (uint32_t i = 0; i < m->view.replica_count; i++) {
		const struct copy *c = m->copies[i];
		if (in_view >> i & 1)
			is_kept &= c->kept[KEEPSAKE_NOTE] && c->kept_epoch == m->view.epoch &&
				   (m->has_served || mirror_cache_is_told(c));
	}
	if (is_kept || !keeps_keepsakes(m))
		return true;
	struct request q = {.kind = REQUEST_MARK};
	q.mark = q.whole_mark = mark_next(m);
	/* The floor follows in the background, unless this is only a new engine on a volume at rest: thousands of those may start at once. */
	bool has_unmarked_past = !m->progress.floor &&
				 m->progress.claim_epoch > FIRST_CLAIM_EPOCH; /* under release 0.1.0, say */
	if (m->view.epoch != m->progress.claim_epoch || !regions_empty(&m->unsettled) || has_unmarked_past)
		mirror_progress_changed(m);
	return mirror_hold_ask(m, &q, in_view);
}

/* Their marks stay: a member that has not answered yet may still show that they are stale. */
bool mirror_progress_note_whole(struct mirror *m, uint32_t set)
{
	for (uint32_t i = 0; i < m->view.replica_count; i++)
		if (!m->copies[i]->mark_is_known)
			set &= ~(1u << i);
	if (!keeps_keepsakes(m) || copies_at_most_one(mirror_copies_members(m)))
		return true;
	struct request q = {.kind = REQUEST_MARK, .whole_mark = mark_next(m)};
	return mirror_hold_ask(m, &q, set);
}

/* ---- after changes --------------------------------------------------------------------------------------------------------- */

void mirror_progress_carry(struct mirror *m, struct request *q)
{
	struct mirror_progress *p = &m->progress;
	const bool is_write = q->kind == REQUEST_WRITE;
	assert(m->inside > 0 && !q->mark && (is_write || q->kind == REQUEST_FLUSH));
	q->may_carry = false;
	/* Beside other requests, a change would outdate the mark before its second round. */
	if (m->requests > 1 || p->is_in_round || !keeps_keepsakes(m) ||
	    (is_write ? !(q->flags & VOL_FUA) : p->changes_marked == p->changes) || !wait_budget_take(m, q))
		return;
	p->is_in_round = q->has_carried = true;
	q->mark = q->whole_mark = mark_next(m);
	p->carried.mark = 0;
	p->carried.changes = p->changes + is_write;
	p->carried.holds = m->holds;
}

void mirror_progress_carried(struct mirror *m, struct request *q)
{
	struct mirror_progress *p = &m->progress;
	assert(p->is_in_round && q->has_carried);
	if (!q->pending && !q->refused && p->carried.changes == p->changes + (q->kind == REQUEST_WRITE))
		p->carried.mark = q->mark;
	q->mark = q->whole_mark = 0; /* a replica that is asked again gets the plain request */
	p->is_in_round = false;
	mirror_kick(m);
}

/* The mark is chosen inside the gate, so that it is of the epoch under which it is written. */
static int mark_choose(struct mirror *m, struct request *q)
{
	if (!q->mark)
		q->mark = q->whole_mark = mark_next(m);
	return 0;
}

static void marking_fiber(void *arg)
{
	struct mirror *m = arg;
	struct mirror_progress *p = &m->progress;
	while (!mirror_over(m) && p->changes_marked < p->changes) {
		const bool may_begin = m->serves && !p->is_in_round;
		if (!may_begin || (!p->is_awaited && rt_now_ns(m->rt) < p->next_ns)) {
			mirror_pause(m, may_begin ? p->next_ns : UINT64_MAX);
			continue;
		}
		uint64_t changes = p->changes, cached_writes = m->cached_writes;
		const struct recent_position recent = mirror_recent_position(m);
		p->is_awaited = false;
		p->next_ns = rt_now_ns(m->rt) + m->options.mark_interval_ns;
		const bool was_carried =
			p->carried.mark && p->carried.changes == changes && p->carried.holds == m->holds;
		struct request first = {.kind = REQUEST_MARK,
					.mark = was_carried ? p->carried.mark : 0,
					.inside = mark_choose};
		p->carried.mark = 0;
		p->is_in_round = true;
		int err = was_carried ? 0 : mirror_request_run(m, &first);
		struct request second = {.kind = REQUEST_MARK,
					 .mark = first.mark,
					 .inside = floor_raise,
					 .is_cached = was_carried};
		if (!err)
			err = mirror_request_run(m, &second);
		p->is_in_round = false;
		if (err)
			continue;
		p->floor_cached_ns = was_carried ? rt_now_ns(m->rt) : 0;
		if (p->floor >= first.mark) {
			mirror_cached_writes_flushed(m, cached_writes);
			mirror_recent_marked(m, recent, first.mark);
			p->changes_flushed = changes;
		}
		mirror_rewrites_prune(m);
		p->changes_marked = changes;
		mirror_progress_record(m);
		mirror_kick(m);
	}
	p->is_marking = p->is_awaited = false;
	group_done(&m->fibers);
}

void mirror_progress_changed(struct mirror *m)
{
	if (!keeps_keepsakes(m) || mirror_over(m))
		return;
	m->progress.changes++;
	if (likely(m->progress.is_marking))
		return;
	m->progress.is_marking = true;
	group_add(&m->fibers, 1);
	fiber_spawn(m->rt, "mirror-mark", marking_fiber, m);
}

void mirror_progress_written(struct mirror *m)
{
	struct mirror_progress *p = &m->progress;
	if (unlikely(!p->is_marking))
		p->next_ns =
			u64_max(p->next_ns, rt_now_ns(m->rt) + m->options.mark_interval_ns / CARRY_WAIT_PART);
	mirror_progress_changed(m);
}

void mirror_progress_hurry(struct mirror *m)
{
	m->progress.is_awaited = m->progress.is_marking;
}

void mirror_progress_wait(struct mirror *m)
{
	struct mirror_progress *p = &m->progress;
	uint64_t changes = p->changes;
	if (p->changes_marked == changes)
		return;
	p->is_awaited = true;
	mirror_kick(m);
	while (p->changes_marked < changes && !mirror_over(m))
		mirror_pause(m, UINT64_MAX);
}

void mirror_progress_promise(struct mirror *m, const struct request *q)
{
	const struct mirror_progress *p = &m->progress;
	/* One that carried a mark has drawn on the budget already. */
	if (p->changes_marked != p->changes && (q->has_carried || wait_budget_take(m, q)))
		mirror_progress_wait(m);
}

void mirror_progress_mark(struct mirror *m)
{
	do {
		mirror_progress_changed(m);
		mirror_progress_wait(m);
	} while (m->minimum.has_reserved && !mirror_minimum_wait(m, false)); /* the floor stood still */
}

bool mirror_record_hurry(struct mirror *m)
{
	RT_CLAIM(m->rt);
	/* V22, V23: a successor may yet start from a replica that this engine has left out. */
	bool is_kept = m->has_served && !mirror_over(m) && !m->minimum.has_reserved &&
		       (!m->majority.dropped || m->seals_done);
	for (uint32_t i = 0; is_kept && i < m->view.replica_count; i++)
		is_kept = m->view.replicas[i].role != VIEW_MEMBER ||
			  m->copies[i]->kept[KEEPSAKE_NOTE] == m->kept[KEEPSAKE_NOTE].version;
	if (is_kept)
		return true;
	mirror_progress_hurry(m);
	mirror_wait_for_record(m);
	mirror_wake(m);
	mirror_kick(m);
	return false;
}

/* ---- the floor in the view --------------------------------------------------------------------------------------------------- */

/* At once if the volume is quiet, within the budget; else when it has been quiet for RECORD_QUIET_NS; and once a refill if it never is. An engine that
 * is being drained leaves it to the next one, whose claim it would delay. */
static void recording_fiber(void *arg)
{
	struct mirror *m = arg;
	struct mirror_progress *p = &m->progress;
	uint64_t tried_ns = rt_now_ns(m->rt), changed_ns = tried_ns, changes = p->changes_marked;
	while (!mirror_over(m) && !m->draining && m->view.progress.floor < p->floor) {
		uint64_t now_ns = rt_now_ns(m->rt);
		bool is_quiet = changes == p->changes;
		bool has_budget =
			now_ns >= budget_ready_ns(p->record_budget_ns, RECORD_REFILL_NS, RECORD_BURST);
		changes = p->changes;
		changed_ns = is_quiet ? changed_ns : now_ns;
		bool is_due = (is_quiet && has_budget) || now_ns - changed_ns >= RECORD_QUIET_NS ||
			      now_ns - tried_ns >= RECORD_REFILL_NS || !mirror_bookmarks_are_recorded(m);
		/* V22: a dropped replica is below the floor, and would look rolled back while the store lists it. */
		if (is_due && mirror_view_is_recorded(m) && !mirror_majority_inherited(m)) {
			if (has_budget)
				budget_spend(&p->record_budget_ns, RECORD_REFILL_NS, now_ns);
			tried_ns = changed_ns = now_ns;
			mirror_floor_swap(m);
		}
		if (p->floor_cached_ns && m->view.progress.floor < p->floor &&
		    now_ns >= p->floor_cached_ns + FLOOR_FLUSH_INTERVALS * m->options.mark_interval_ns) {
			struct request flush = {.kind = REQUEST_FLUSH};
			p->floor_cached_ns = 0;
			(void)!mirror_request_run(m, &flush); /* a failed flush fails the pool */
		}
		if (m->view.progress.floor < p->floor)
			mirror_rest(m,
				    rt_now_ns(m->rt) + u64_min(m->options.mark_interval_ns, RECORD_QUIET_NS));
	}
	p->is_recording = false;
	group_done(&m->fibers);
}

void mirror_progress_record(struct mirror *m)
{
	if (m->progress.is_recording || mirror_over(m))
		return;
	m->progress.is_recording = true;
	group_add(&m->fibers, 1);
	fiber_spawn(m->rt, "mirror-record", recording_fiber, m);
}
