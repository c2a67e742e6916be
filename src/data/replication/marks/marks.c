/* marks.c: when marks are written. See marks.h. */
#include "data/replication/marks/private.h"

/* Budgets: so many at once, then one for each refill. Durable writes leave half of theirs to flushes. */
#define WAIT_BURST	      16u
#define WAIT_REFILL_INTERVALS 2u
#define CARRY_WAIT_PART	      8u /* of an interval: how long a mark waits for the flush that may follow a write */
#define FLOOR_FLUSH_INTERVALS 4u /* after which a cached floor is flushed, if no commit has followed */
#define RECORD_BURST	      8u
#define RECORD_QUIET_NS	      (15 * NS_PER_S)
#define RECORD_REFILL_NS      (60 * NS_PER_S)

#define RECENT_EXTENTS_MAX NARROW(65536u, 8u) /* 1 MiB */
#define FIRST_CLAIM_EPOCH  2u		      /* a volume is created with epoch 1 */

void marks_init(struct mirror *m)
{
	struct marks_private *p = part_new(&m->parts, sizeof(*p));
	p->flatten = m->options.flatten ? FLATTEN_START : FLATTEN_NOT_ASKED;
	m->marks = &p->pub;
}

void marks_free(struct mirror *m)
{
	for (unsigned kind = 0; kind < POOL_NOTE_REPLICA; kind++)
		free(marks_of(m)->notes[kind].bytes);
	free(m->marks->recent.list.extents);
}

/* A budget is the time at which it is full again. */
static bool budget_has(const struct mirror *m, uint64_t budget_ns, uint64_t refill_ns, uint32_t burst)
{
	return mirror_now_ns(m) + (burst - 1) * refill_ns >= budget_ns;
}

static void budget_spend(const struct mirror *m, uint64_t *budget_ns, uint64_t refill_ns)
{
	*budget_ns = u64_max(*budget_ns, mirror_now_ns(m)) + refill_ns;
}

/* False: the client does not wait for a mark this time. */
static bool wait_budget_take(struct mirror *m, const struct mark_request *q)
{
	uint64_t *budget_ns = &marks_of(m)->wait_budget_ns;
	const uint64_t refill_ns = WAIT_REFILL_INTERVALS * m->options.mark_interval_ns;
	if (!budget_has(m, *budget_ns, refill_ns,
			q->q.call->verb == VERB_FLUSH ? WAIT_BURST : WAIT_BURST / 2))
		return false;
	budget_spend(m, budget_ns, refill_ns);
	return true;
}

static uint64_t mark_next(struct mirror *m)
{
	struct marks *p = &marks_of(m)->pub;
	p->last = u64_max(u64_max(p->last, p->floor), epoch_mark(m->set->view.epoch)) + 1;
	return p->last;
}

/* ---- the floor in the metastore ---- */

/* At once if the volume is quiet, within the budget; else when it has been quiet for RECORD_QUIET_NS; and once a
 * refill if it never is. An engine that is being drained leaves it to the next, whose claim it would delay. */
static void recording_fiber(void *arg)
{
	struct mirror *m = arg;
	struct marks_private *p = marks_of(m);
	const uint64_t *recorded = &m->set->view.progress.floor, interval_ns = m->options.mark_interval_ns;
	uint64_t tried_ns = mirror_now_ns(m), changed_ns = tried_ns, changes = p->pub.changes_marked;
	while (!mirror_over(m) && !m->gate->is_draining && *recorded < p->pub.floor) {
		const uint64_t now_ns = mirror_now_ns(m);
		const bool is_quiet = changes == p->pub.changes;
		const bool has_budget = budget_has(m, p->record_budget_ns, RECORD_REFILL_NS, RECORD_BURST);
		changes = p->pub.changes;
		changed_ns = is_quiet ? changed_ns : now_ns;
		const bool is_overdue =
			now_ns - changed_ns >= RECORD_QUIET_NS || now_ns - tried_ns >= RECORD_REFILL_NS;
		const bool is_due = (is_quiet && has_budget) || is_overdue || !bookmarks_are_recorded(m);
		/* V22: a dropped replica is below the floor, and would look rolled back while the metastore lists it. */
		if (is_due && set_is_recorded(m) && !set_inherited_drops(m)) {
			if (has_budget)
				budget_spend(m, &p->record_budget_ns, RECORD_REFILL_NS);
			tried_ns = changed_ns = now_ns;
			struct view *next = memcpy(mem_alloc(sizeof(*next)), &m->set->view, sizeof(*next));
			marks_view_update(m, next);
			set_floor_store(m, next);
			free(next);
		}
		if (p->floor_cached_ns && *recorded < p->pub.floor &&
		    now_ns >= p->floor_cached_ns + FLOOR_FLUSH_INTERVALS * interval_ns) {
			p->floor_cached_ns = 0;
			(void)!request_flush(m); /* a failed flush fails the pool */
		}
		if (*recorded < p->pub.floor)
			mirror_rest(m, mirror_now_ns(m) + u64_min(interval_ns, RECORD_QUIET_NS));
	}
	p->is_recording = false;
	group_done(&m->fibers);
}

static void recording_begin(struct mirror *m)
{
	if (marks_of(m)->is_recording || mirror_over(m))
		return;
	marks_of(m)->is_recording = true;
	mirror_spawn(m, "mirror-record", recording_fiber, m);
}

/* ---- the two rounds, in the background ---- */

/* The mark is chosen inside the gate, so that it is of the epoch under which it is written. */
static int mark_choose(struct mirror *m, struct request *request)
{
	struct mark_request *q = container_of(request, struct mark_request, q);
	if (!q->mark)
		q->mark = q->whole_mark = mark_next(m);
	return 0;
}

static int floor_raise(struct mirror *m, struct request *q)
{
	uint64_t lowest = UINT64_MAX;
	(void)q;
	for_each_replica (r, m, m->set->active)
		lowest = u64_min(lowest, r->marks->mark);
	if (!m->set->has_reserved) /* V23: the next engine would take a reserved replica for stale */
		marks_of(m)->pub.floor = u64_max(m->marks->floor, lowest);
	return 0;
}

/* Every replica has stored that mark as its floor, and so has flushed what the list held `before`. */
static void recent_trim(struct marks_recent *recent, const struct marks_recent *before, uint64_t mark)
{
	struct extent_list *list = &recent->list;
	assert(before->list.count <= list->count && before->gaps <= recent->gaps);
	recent->mark = mark;
	recent->gaps -= before->gaps;
	list->count -= before->list.count;
	if (list->count > 0) {
		memmove(list->extents, list->extents + before->list.count,
			list->count * sizeof(*list->extents));
	} else {
		free(list->extents);
		*list = (struct extent_list){0};
	}
}

/* A mark flushes each replica's pool. So those of all volumes fall on the same instants, and share the flushes. While clients wait for
 * marks, they set the pace, and the pools flush for them anyway. */
static uint64_t mark_due_ns(const struct mirror *m)
{
	const uint64_t now_ns = mirror_now_ns(m), interval_ns = m->options.mark_interval_ns;
	return now_ns + interval_ns - (now_ns < marks_of(m)->wait_budget_ns ? 0 : now_ns % interval_ns);
}

static void marking_fiber(void *arg)
{
	struct mirror *m = arg;
	struct marks_private *p = marks_of(m);
	while (!mirror_over(m) && p->pub.changes_marked < p->pub.changes) {
		const bool may_begin = m->gate->is_open && !p->is_in_round;
		if (!may_begin || (!p->is_awaited && mirror_now_ns(m) < p->next_ns)) {
			mirror_pause(m, may_begin ? p->next_ns : UINT64_MAX);
			continue;
		}
		const struct marks before = p->pub;
		const bool was_carried = p->carried.mark && p->carried.changes == before.changes &&
					 p->carried.holds == m->gate->holds;
		struct mark_request first = {.q = {.send = marks_send, .prepare = mark_choose},
					     .mark = was_carried ? p->carried.mark : 0};
		p->is_awaited = false;
		p->next_ns = mark_due_ns(m);
		p->carried.mark = 0;
		p->is_in_round = true;
		int err = was_carried ? 0 : request_run(m, &first.q);
		struct mark_request second = {.q = {.send = marks_send, .prepare = floor_raise},
					      .mark = first.mark,
					      .is_cached = was_carried};
		err = err ?: request_run(m, &second.q);
		p->is_in_round = false;
		if (err)
			continue;

		p->floor_cached_ns = was_carried ? mirror_now_ns(m) : 0;
		if (p->pub.floor >= first.mark) {
			p->pub.cached_writes_flushed =
				u64_max(p->pub.cached_writes_flushed, before.cached_writes);
			p->pub.changes_flushed = before.changes;
			recent_trim(&p->pub.recent, &before.recent, first.mark);
		}
		p->pub.changes_marked = before.changes;
		recording_begin(m);
		mirror_kick(m);
	}
	p->pub.is_marking = p->is_awaited = false;
	group_done(&m->fibers);
}

/* ---- after changes ---- */

void marks_changed(struct mirror *m)
{
	struct marks *p = &marks_of(m)->pub;
	if (!marks_are_kept(m) || mirror_over(m))
		return;
	p->changes++;
	if (likely(p->is_marking))
		return;
	p->is_marking = true;
	mirror_spawn(m, "mirror-mark", marking_fiber, m);
}

void marks_recent_add(struct mirror *m, uint64_t offset_bytes, uint64_t len_bytes)
{
	struct marks_recent *recent = &marks_of(m)->pub.recent;
	if (len_bytes && recent->list.count < RECENT_EXTENTS_MAX && m->marks->is_marking &&
	    !at_most_one(m->set->active))
		extent_list_add(&recent->list, offset_bytes, len_bytes);
	else
		recent->gaps++;
}

void marks_written(struct mirror *m, uint64_t offset_bytes, uint64_t len_bytes, bool is_cached)
{
	struct marks_private *p = marks_of(m);
	p->pub.cached_writes += is_cached;
	if (unlikely(!p->pub.is_marking))
		p->next_ns =
			u64_max(p->next_ns, mirror_now_ns(m) + m->options.mark_interval_ns / CARRY_WAIT_PART);
	marks_changed(m);
	marks_recent_add(m, offset_bytes, len_bytes);
}

void marks_hurry(struct mirror *m)
{
	marks_of(m)->is_awaited = m->marks->is_marking;
	mirror_kick(m);
}

void marks_wait(struct mirror *m)
{
	const uint64_t changes = m->marks->changes;
	if (m->marks->changes_marked == changes)
		return;
	marks_hurry(m);
	while (m->marks->changes_marked < changes && !mirror_over(m))
		mirror_pause(m, UINT64_MAX);
}

void marks_change_wait(struct mirror *m)
{
	do {
		marks_changed(m);
		marks_wait(m);
	} while (m->set->has_reserved && !gate_reserved_wait(m)); /* the floor stood still */
}

/* ---- marks that clients' requests carry ---- */

void marks_carry(struct mirror *m, struct mark_request *q)
{
	struct marks_private *p = marks_of(m);
	const bool is_write = q->q.call->verb == VERB_WRITE;
	const bool needs_mark =
		is_write ? q->q.call->flags & VOL_FUA : p->pub.changes_marked != p->pub.changes;
	/* Beside other requests, a change would outdate the mark before its second round. */
	const bool is_alone = m->gate->requests == 1 && !p->is_in_round;
	const bool carries =
		q->may_carry && is_alone && needs_mark && marks_are_kept(m) && wait_budget_take(m, q);
	q->may_carry = false;
	if (carries) {
		p->is_in_round = q->has_carried = true;
		q->mark = q->whole_mark = mark_next(m);
		p->carried.mark = 0;
		p->carried.changes = p->pub.changes + is_write;
		p->carried.holds = m->gate->holds;
	}
	request_ask(m, &q->q, q->q.pending);
	if (likely(!carries))
		return;
	if (!q->q.pending && !q->q.refused && p->carried.changes == p->pub.changes + is_write)
		p->carried.mark = q->mark;
	q->mark = q->whole_mark = 0; /* a replica that is asked again gets the plain request */
	p->is_in_round = false;
	mirror_kick(m);
}

void marks_promise(struct mirror *m, const struct mark_request *q, uint64_t flushed_writes)
{
	struct marks *p = &marks_of(m)->pub;
	p->cached_writes_flushed = u64_max(p->cached_writes_flushed, flushed_writes);
	/* A request that carried a mark has drawn on the budget already. */
	if (p->changes_marked != p->changes && (q->has_carried || wait_budget_take(m, q)))
		marks_wait(m);
}

/* ---- in a hold ---- */

bool marks_set_store(struct mirror *m, bool has_resync)
{
	const struct marks *p = m->marks;
	bool is_stored = true;
	if (!marks_are_kept(m))
		return true;
	cache_renew(m);
	for_each_replica (r, m, m->set->active) {
		const struct replica_marks_private *own = replica_marks_of(r);
		is_stored &= own->versions[KEEPSAKE_NOTE] && own->epoch == m->set->view.epoch &&
			     (m->gate->has_served || cache_is_told(r));
	}
	if (is_stored)
		return true;
	struct mark_request q = {.q.send = marks_send};
	q.mark = q.whole_mark = mark_next(m);
	/* The floor follows in the background, unless this is only a new engine on a volume at rest: thousands of
	 * those may start at once. */
	const bool has_unmarked_past =
		!p->floor && p->claim_epoch > FIRST_CLAIM_EPOCH; /* a set without marks */
	if (m->set->view.epoch != p->claim_epoch || has_resync || has_unmarked_past)
		marks_changed(m);
	return request_require(m, &q.q, m->set->active);
}

/* Their marks stay: an in-sync replica that has not answered yet may still show that they are stale. */
bool marks_whole_store(struct mirror *m, uint32_t set)
{
	if (!marks_are_kept(m) || at_most_one(m->set->in_sync))
		return true;
	for_each_replica (r, m, set)
		set &= r->marks->is_known ? UINT32_MAX : ~r->bit;
	struct mark_request q = {.q.send = marks_send, .whole_mark = mark_next(m)};
	return request_require(m, &q.q, set);
}

/* A replica may refuse, for lack of space say. Requests then wait for the metastore, as without the rule. */
bool marks_drops_store(struct mirror *m)
{
	struct mark_request q = {.q.send = marks_send};
	if (!m->set->dropped)
		return true;
	if (!request_require(m, &q.q, m->set->in_sync))
		return false;
	for_each_replica (r, m, m->set->in_sync) {
		if (replica_marks_of(r)->dropped != m->set->dropped) {
			set_metastore_wait(m, true);
			return false;
		}
	}
	return true;
}

/* ---- what is learnt ---- */

void marks_set_changed(struct mirror *m, bool is_claim, bool is_salvage)
{
	struct marks *p = &marks_of(m)->pub;
	const struct view *view = &m->set->view;
	if (is_claim || is_salvage) {
		p->claim_epoch = view->epoch;
		p->claim_floor = is_salvage ? 0 : view->progress.floor;
		/* A view with many seals is stored without members_epoch. */
		p->in_sync_epoch =
			is_salvage ? view->epoch : u64_or(view->progress.members_epoch, view->epoch - 1);
		p->in_sync_hash = view_members_hash(view);
		p->revert_head_id = view->revert_head_id;
	}
	/* A salvage accepts its replica as it is: what is known of later states no longer counts. */
	p->floor = u64_max(is_salvage ? 0 : p->floor, view->progress.floor);
	for_each_replica (r, m, m->set->all) {
		struct replica_marks_private *own = replica_marks_of(r);
		if (is_salvage && r->session->stage == MIRROR_STALE)
			own->pub.mark = 0;
		own->pub.is_ahead &= !is_salvage;
		if (m->set->dropped & ~marks_of(m)->dropped)
			own->dropped = 0;
	}
	marks_of(m)->dropped = m->set->dropped;
}

void marks_seen(struct mirror *m, uint64_t mark)
{
	marks_of(m)->pub.last = u64_max(m->marks->last, mark);
}

void marks_floor_seen(struct mirror *m, uint64_t floor)
{
	assert(floor > m->marks->floor);
	marks_of(m)->pub.floor = floor;
	recording_begin(m);
}
