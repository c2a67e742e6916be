/*
 * mirror_lists.c: numbers the changes, and trims the replicas' recent lists (V6). tests/model/recent.pml has the model.
 *
 * Any two replicas in the view differ only where the list of one has an entry. That stays so when one drops the entries before a cut, if
 *
 *     every change that had begun by then has ended,
 *     all replicas were flushed since, usually by a progress mark, and
 *     no resync is due.
 *
 * One call trims up to the last cut and makes the next. So under load the lists hold the changes of one or two marks, and cost no flush.
 *
 * A replica cannot list what it has lost. So it stores a flag before it caches a write, and until then writes are written through.
 * The engine still tracks the active regions, in memory. They become intents again as soon as one replica in the view cannot keep a list.
 */
#include "data/mirror/mirror_impl.h"

#define HURRY_CHANGES                                                                                        \
	NARROW(8192u,                                                                                        \
	       16u) /* after a cut; then the mark does not wait for its time, or the lists would spill */

static uint64_t number_next(struct mirror_lists *l)
{
	l->number += (l->number + 1) & RECENT_TAG_MASK ? 1 : 2;
	return l->number;
}

static void growth_note(struct mirror *m)
{
	struct mirror_lists *l = &m->lists;
	if (!l->has_grown)
		mirror_kick(m);
	l->has_grown = l->is_busy = true;
	l->changed_ns = rt_now_ns(m->rt);
}

static bool all_can_list(const struct mirror *m)
{
	for (uint32_t set = mirror_copies_in_view(m); set; set &= set - 1)
		if (!m->copies[__builtin_ctz(set)]->state.can_list)
			return false;
	return true;
}

void mirror_lists_hear(struct copy *c, bool is_news)
{
	struct mirror *m = c->m;
	struct mirror_lists *l = &m->lists;
	const struct replica_state *s = &c->state;
	if (s->has_rejections) /* it may lack a write that a mark has followed */
		mirror_departure_forget(c);
	if (!view_role_is_in(mirror_copy_entry(c)->role) || !s->exists || (!l->is_on && !s->can_list))
		return;
	const bool has_entries = !regions_empty(&s->intents) || !regions_empty(&s->may_lack);
	if (has_entries || l->cut.number)
		growth_note(m);
	l->cut.number = 0;
	l->has_flag = false;
	l->has_rejections |= s->has_rejections;
	/* The second: its pool was converted, or its node runs another release now. */
	if ((s->has_list && has_entries && (is_news || s->has_rejections)) ||
	    (m->has_served && (l->is_on ? !s->has_list : all_can_list(m)))) {
		l->must_gather = true;
		mirror_comparisons_void(m);
		mirror_gate_close(m);
	}
}

void mirror_lists_gathered(struct mirror *m)
{
	m->lists.must_gather = false;
}

void mirror_lists_number_seen(struct mirror *m, uint64_t number)
{
	m->lists.number = u64_max(m->lists.number, number);
}

void mirror_lists_cut_delay(struct mirror *m)
{
	m->lists.cut.changes = m->progress.changes + 1; /* the change is about to be counted */
}

/* ---- changes ---- */

void mirror_lists_number(struct mirror *m, struct request *q)
{
	struct mirror_lists *l = &m->lists;
	if (!l->is_on)
		return;
	q->number = number_next(l);
	q->numbered_lacks = m->lacks_seen;
	if (l->cut.number && l->number - l->cut.number == HURRY_CHANGES && m->progress.is_marking) {
		mirror_progress_hurry(m);
		mirror_kick(m);
	}
}

unsigned mirror_lists_tag(const struct mirror *m, const struct request *q)
{
	const bool holds = m->lists.is_on && q->numbered_lacks == m->lacks_seen &&
			   m->lists.number - q->number < RECENT_TAG_MASK / 4;
	return holds ? (unsigned)(q->number & RECENT_TAG_MASK) << REPLICA_TAG_SHIFT : 0;
}

bool mirror_lists_prepare(struct mirror *m, struct request *q, bool may_be_cached)
{
	struct mirror_lists *l = &m->lists;
	if (!l->is_on)
		return !may_be_cached;
	growth_note(m);
	mirror_intents_listed(m, q->offset_bytes, q->len_bytes);
	/* A number says that the replica has all earlier writes of the blocks, which may no longer be so. Without one, each settles the write. */
	if (unlikely(q->number && !mirror_lists_tag(m, q))) {
		q->number = 0;
		q->pending |= q->done;
		q->done = 0;
		return true;
	}
	if (may_be_cached && !l->wants_flag) {
		l->wants_flag = true;
		mirror_kick(m);
	}
	/* An old rejection would make a replica give way to one that has lost a cached change without a number, such as a trim. */
	return !may_be_cached || !l->has_flag || l->has_rejections;
}

void mirror_lists_written(struct mirror *m)
{
	m->lists.has_own_writes = true;
	if (m->lists.is_on)
		growth_note(m);
}

/* ---- cuts ---- */

/* Inside the gate or a hold, once. False: not all have done it. */
static bool cut_make(struct mirror *m, struct request *q, uint64_t floor, bool flushes)
{
	struct mirror_lists *l = &m->lists;
	const uint32_t in_view = mirror_copies_in_view(m);
	const uint64_t sessions = mirror_sessions_sum(m, in_view), number = number_next(l);
	const bool has_entries = l->has_grown || (l->cut.number && !floor), has_flag = l->wants_flag;
	struct replica_cut *cut = mem_zalloc(sizeof(*cut));
	flushes |= has_flag && !l->has_flag;
	cut->floor = le64_of(floor);
	cut->number = le64_of(number);
	cut->flags = le32_of((has_flag ? REPLICA_CUT_CACHES : 0) | (flushes ? REPLICA_CUT_FLUSH : 0));
	if (!l->is_on)
		cut->regions = mirror_regions_at_risk(m);
	l->has_grown = !list_empty(&m->pinned);
	*q = (struct request){.kind = REQUEST_LIST_CUT, .data = cut, .pending = in_view};
	mirror_request_ask(m, q, in_view);
	free(cut);

	const bool is_done = q->done == in_view && mirror_sessions_have_lasted(m, in_view, sessions);
	struct intent_pin *pin;
	list_for_each (pin, &m->pinned, link)
		pin->precedes_cut = true;
	l->cut.number = is_done && has_entries ? number : 0;
	l->cut.made_ns = rt_now_ns(m->rt);
	l->cut.changes = m->progress.changes;
	l->has_flag = is_done && has_flag;
	l->has_grown |= !is_done;
	l->has_rejections &= !(is_done && floor);
	l->is_busy = !flushes || has_entries || l->has_grown || l->wants_flag;
	return is_done;
}

bool mirror_lists_agree(struct mirror *m)
{
	struct mirror_lists *l = &m->lists;
	struct request q = {0};
	assert(!m->serves && m->inside == 0);
	bool is_on = all_can_list(m);
	if (is_on) {
		l->has_grown |= !l->is_on && (m->has_served || !regions_empty(&m->active));
		l->wants_flag |= !regions_empty(
			&m->unsettled); /* or each of the resync's writes would be written through */
		is_on = cut_make(m, &q, 0, true);
		if (!is_on && !q.refused)
			return false;
	}
	l->is_on = is_on;
	if (is_on)
		waitq_wake_all(&m->intents_changed);
	return true;
}

/* V23: a reserved replica has not been compared with the others. */
static bool may_trim(const struct mirror *m)
{
	return regions_empty(&m->unsettled) && !m->lists.must_gather && !m->minimum.has_reserved;
}

/* V14: without entries, only the marks tell who has those writes. */
static bool cut_is_marked(const struct mirror *m)
{
	return (list_empty(&m->pinned) || !list_first(&m->pinned, struct intent_pin, link)->precedes_cut) &&
	       m->progress.changes_marked >= u64_min(m->lists.cut.changes, m->progress.changes);
}

static bool cut_needs_flush(const struct mirror *m)
{
	const struct mirror_progress *p = &m->progress;
	return m->lists.has_own_writes || !p->changes || p->changes_flushed < p->changes_marked;
}

uint64_t mirror_lists_due_ns(const struct mirror *m)
{
	const struct mirror_lists *l = &m->lists;
	if (!l->is_on || !l->is_busy || !m->serves || (mirror_copies_in_view(m) & ~mirror_copies_open(m)))
		return UINT64_MAX;
	if (l->wants_flag && !l->has_flag)
		return l->retry_ns;
	if (!may_trim(m))
		return UINT64_MAX;
	if (!l->cut.number)
		return u64_max(l->retry_ns, l->has_grown ? 0 : l->changed_ns + m->options.intent_idle_ns);
	const uint64_t interval_ns = u64_min(m->options.mark_interval_ns, m->options.intent_idle_ns);
	if (!cut_is_marked(m))
		return rt_now_ns(m->rt) + interval_ns;
	return u64_max(l->retry_ns, cut_needs_flush(m) ? l->cut.made_ns + interval_ns : 0);
}

static int step_take(struct mirror *m)
{
	struct mirror_lists *l = &m->lists;
	struct request q = {.kind = REQUEST_FLUSH};
	uint64_t floor = may_trim(m) && cut_is_marked(m) ? l->cut.number : 0;
	int err = 0;
	if (floor && cut_needs_flush(m)) {
		l->has_own_writes = false;
		err = mirror_request_run(m, &q);
		l->has_own_writes |= err != 0;
	}
	err = err ?: mirror_gate_enter(m);
	if (err)
		return err;
	if (floor != l->cut.number || !may_trim(m) || l->has_own_writes)
		floor = 0;
	const bool rests = !l->cut.number && !l->has_grown && may_trim(m);
	if (rests)
		l->wants_flag = l->has_flag = false;
	if (l->is_on && !cut_make(m, &q, floor, rests))
		err = OXE_NOTREADY;
	mirror_gate_leave(m);
	return err;
}

void mirror_lists_step(struct mirror *m)
{
	if (rt_now_ns(m->rt) >= mirror_lists_due_ns(m) && step_take(m))
		m->lists.retry_ns = rt_now_ns(m->rt) + m->options.lease_ns / 4;
}

int mirror_lists_drain(struct mirror *m)
{
	int err = 0;
	while (!err && m->lists.is_on && m->lists.is_busy && m->draining && may_trim(m)) {
		mirror_progress_wait(m);
		err = step_take(m);
	}
	return err;
}
