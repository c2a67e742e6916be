/* lists.c: numbers the changes, and cuts the replicas' lists. The rules are in changes.h. */
#include "data/replication/changes/private.h"

/* After a cut. Then the mark does not wait for its time, or the lists would spill. */
#define HURRY_CHANGES NARROW(8192u, 16u)

static struct lists *lists_of(const struct mirror *m)
{
	return &changes_of(m)->lists;
}

static uint64_t number_next(struct lists *l)
{
	l->number += (l->number + 1) & RECENT_TAG_MASK ? 1 : 2;
	return l->number;
}

static void growth_note(struct mirror *m)
{
	struct lists *l = lists_of(m);
	if (!l->has_grown)
		mirror_kick(m);
	l->has_grown = l->is_busy = true;
	l->changed_ns = mirror_now_ns(m);
}

void changes_opened(struct mirror_replica *r, bool is_news)
{
	struct mirror *m = r->m;
	struct changes *c = &changes_of(m)->pub;
	struct lists *l = lists_of(m);
	const struct replica_state *s = &r->session->state;
	if (s->has_rejections) /* it may lack a write that a mark has followed */
		departure_forget(r);
	if (!replica_is_active(r) || !s->exists)
		return;
	const bool has_entries = !regions_empty(&s->intents) || !regions_empty(&r->trust->may_lack);
	if (has_entries || l->cut.number)
		growth_note(m);
	l->cut.number = 0;
	l->has_flag = false;
	c->has_rejections |= s->has_rejections;
	const bool has_news = s->has_list && has_entries && (is_news || s->has_rejections);
	/* It has no list any more, or may have space for one again. */
	const bool has_switched = m->gate->has_served && !(c->has_lists && s->has_list);
	if (has_news || has_switched) {
		c->must_gather = true;
		trust_comparisons_void(m);
		mirror_gate_close(m);
	}
}

/* ---- one change ---- */

void changes_number(struct mirror *m, struct pin *pin)
{
	struct lists *l = lists_of(m);
	if (!m->changes->has_lists)
		return;
	pin->number = number_next(l);
	pin->generation = m->trust->generation;
	if (l->cut.number && l->number - l->cut.number == HURRY_CHANGES && m->marks->is_marking)
		marks_hurry(m);
}

unsigned changes_tag(const struct mirror *m, const struct pin *pin)
{
	const bool holds = m->changes->has_lists && pin->generation == m->trust->generation &&
			   lists_of(m)->number - pin->number < RECENT_TAG_MASK / 4;
	return holds ? (unsigned)(pin->number & RECENT_TAG_MASK) << REPLICA_TAG_SHIFT : 0;
}

bool changes_prepare(struct mirror *m, struct pin *pin, struct request *q, bool may_be_cached)
{
	struct changes *c = &changes_of(m)->pub;
	struct lists *l = lists_of(m);
	if (!c->has_lists)
		return !may_be_cached;
	growth_note(m);
	regions_add_range(&c->active, region_shift(m), pin->offset_bytes, pin->offset_bytes + pin->len_bytes);
	/* A number says that the replica has all earlier writes of the blocks, which may no longer be so. */
	if (unlikely(pin->number && !changes_tag(m, pin))) {
		pin->number = 0;
		request_repeat(q);
		return true;
	}
	if (may_be_cached && !l->wants_flag) {
		l->wants_flag = true;
		mirror_kick(m);
	}
	/* Rule 7: an old rejection would make a replica give way to one that has lost a cached change without a
	 * number, such as a trim. */
	return !may_be_cached || !l->has_flag || c->has_rejections;
}

void changes_own_write(struct mirror *m)
{
	lists_of(m)->has_own_writes = true;
	if (m->changes->has_lists)
		growth_note(m);
}

/* ---- cuts ---- */

/* Inside the gate or a hold, once. OXE_UNSUPPORTED: a replica has refused. OXE_NOTREADY: one has not answered. */
static int cut_make(struct mirror *m, uint64_t floor, bool flushes)
{
	struct changes_private *c = changes_of(m);
	struct lists *l = &c->lists;
	const uint32_t active = m->set->active;
	const uint64_t sessions = sessions_sum(m, active), number = number_next(l);
	const bool has_entries = l->has_grown || (l->cut.number && !floor), has_flag = l->wants_flag;
	struct replica_cut *cut = mem_zalloc(sizeof(*cut));
	flushes |= has_flag && !l->has_flag;
	cut->floor = le64_of(floor);
	cut->number = le64_of(number);
	cut->flags = le32_of((has_flag ? REPLICA_CUT_CACHES : 0) | (flushes ? REPLICA_CUT_FLUSH : 0));
	if (!c->pub.has_lists)
		cut->regions = changes_regions_at_risk(m);
	l->has_grown = !list_empty(&c->pins);
	struct request q = {call_list_cut(cut)};
	request_once(m, &q, active);
	free(cut);

	const bool is_done = q.done == active && sessions_last(m, active, sessions);
	struct pin *pin;
	list_for_each (pin, &c->pins, link)
		pin->precedes_cut = true;
	l->cut.number = is_done && has_entries ? number : 0;
	l->cut.made_ns = mirror_now_ns(m);
	l->cut.changes = m->marks->changes;
	l->has_flag = is_done && has_flag;
	l->has_grown |= !is_done;
	c->pub.has_rejections &= !(is_done && floor);
	l->is_busy = !flushes || has_entries || l->has_grown || l->wants_flag;
	return is_done ? 0 : q.refused ? OXE_UNSUPPORTED : OXE_NOTREADY;
}

bool lists_agree(struct mirror *m)
{
	struct changes *c = &changes_of(m)->pub;
	struct lists *l = lists_of(m);
	assert(gate_is_held(m));
	l->has_grown |= !c->has_lists && (m->gate->has_served || !regions_empty(&c->active));
	l->wants_flag |= has_unsettled(m); /* or each of the resync's writes would be written through */
	const int err = cut_make(m, 0, true);
	if (err == OXE_NOTREADY)
		return false;
	c->has_lists = !err;
	if (c->has_lists)
		waitq_wake_all(&m->intents_changed);
	return true;
}

/* V23: a reserved replica has not been compared with the others. */
static bool may_trim(const struct mirror *m)
{
	return !has_unsettled(m) && !m->changes->must_gather && !m->set->has_reserved;
}

/* V14: without entries, only the marks tell who has those writes. */
static bool cut_is_marked(const struct mirror *m)
{
	const struct list *pins = &changes_of(m)->pins;
	return (list_empty(pins) || !list_first(pins, struct pin, link)->precedes_cut) &&
	       m->marks->changes_marked >= u64_min(lists_of(m)->cut.changes, m->marks->changes);
}

static bool cut_needs_flush(const struct mirror *m)
{
	return lists_of(m)->has_own_writes || !m->marks->changes ||
	       m->marks->changes_flushed < m->marks->changes_marked;
}

uint64_t lists_due_ns(const struct mirror *m)
{
	const struct lists *l = lists_of(m);
	if (!m->changes->has_lists || !l->is_busy || !m->gate->is_open ||
	    (m->set->active & ~replicas_open(m)))
		return UINT64_MAX;
	if (l->wants_flag && !l->has_flag)
		return l->retry_ns;
	if (!may_trim(m))
		return UINT64_MAX;
	if (!l->cut.number)
		return u64_max(l->retry_ns, l->has_grown ? 0 : l->changed_ns + m->options.intent_idle_ns);
	const uint64_t interval_ns = u64_min(m->options.mark_interval_ns, m->options.intent_idle_ns);
	if (!cut_is_marked(m))
		return mirror_now_ns(m) + interval_ns;
	return u64_max(l->retry_ns, cut_needs_flush(m) ? l->cut.made_ns + interval_ns : 0);
}

int lists_step(struct mirror *m)
{
	struct lists *l = lists_of(m);
	uint64_t floor = may_trim(m) && cut_is_marked(m) ? l->cut.number : 0;
	int err = 0;
	if (floor && cut_needs_flush(m)) {
		l->has_own_writes = false;
		err = request_flush(m);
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
	if (m->changes->has_lists)
		err = cut_make(m, floor, rests);
	mirror_gate_leave(m);
	return err;
}

int lists_drain(struct mirror *m)
{
	int err = 0;
	while (!err && m->changes->has_lists && lists_of(m)->is_busy && m->gate->is_draining && may_trim(m)) {
		marks_wait(m);
		err = lists_step(m);
	}
	return err;
}
