/*
 * mirror_request.c: the gate, and one call carried to every copy in the view (V1).
 *
 *                      +-------- a copy is lost: leave the gate, wait until it is back or out of the view ----------+
 *                      v                                                                                            |
 *     begin --> enter the gate --> inside() --> ask those pending, all at once --> leave --> none pending? --no-----+
 *                      ^                |                                                        | yes
 *                      |                | OXE_BUSY                                               v
 *                      +--- outside() <-+                                                     the answer
 *
 * A copy that was lost may have carried the call out, or do it until its next session begins; in that session it is asked again, which
 * changes nothing if it has: no overlapping request begins before this one ends. A copy that left the view counts no longer.
 */
#include "data/mirror/mirror_impl.h"

/* ---- sets ------------------------------------------------------------------------------------------------------------- */

static uint32_t copies_of_role(const struct mirror *m, bool joining_too)
{
	uint32_t set = 0;
	for (uint32_t i = 0; i < m->view.replica_count; i++) {
		enum view_role role = m->view.replicas[i].role;
		set |= (uint32_t)(role == VIEW_MEMBER || (joining_too && role == VIEW_JOINING)) << i;
	}
	return set;
}

uint32_t mirror_copies_in_view(const struct mirror *m)
{
	return copies_of_role(m, true);
}

uint32_t mirror_copies_members(const struct mirror *m)
{
	return copies_of_role(m, false);
}

uint32_t mirror_copies_open(const struct mirror *m)
{
	uint32_t set = 0;
	for (uint32_t i = 0; i < m->view.replica_count; i++)
		set |= (uint32_t)(m->copies[i]->session == MIRROR_OPEN) << i;
	return set;
}

/* ---- the gate ---------------------------------------------------------------------------------------------------------- */

int mirror_gate_enter(struct mirror *m)
{
	while (!m->serves && !mirror_over(m))
		waitq_wait(&m->gate);
	if (mirror_over(m))
		return mirror_over(m);
	m->inside++;
	return 0;
}

void mirror_gate_leave(struct mirror *m)
{
	assert(m->inside > 0);
	if (--m->inside == 0)
		waitq_wake_all(&m->left);
}

void mirror_gate_close(struct mirror *m)
{
	if (m->serves) {
		m->serves = false;
		m->hold_since_ns = rt_now_exact_ns(m->rt);
		m->holds++;
	}
}

void mirror_gate_hold(struct mirror *m)
{
	mirror_gate_close(m);
	while (m->inside > 0)
		waitq_wait(&m->left);
}

void mirror_gate_end(struct mirror *m)
{
	assert(mirror_over(m));
	m->serves = false;
	waitq_wake_all(&m->gate);
	waitq_wake_all(&m->intents_changed);
	waitq_wake_all(&m->room);
}

void mirror_gate_open(struct mirror *m)
{
	if (m->serves)
		return;
	assert(m->claimed && uuid_equal(&m->view.engine_id, &m->options.engine_id)); /* V3 */
	assert(!m->swap_in_doubt && m->seals_done && !view_is_reverting(&m->view));  /* V2 */
	if (m->hold_since_ns)
		m->hold_ns_max = u64_max(m->hold_ns_max, rt_now_exact_ns(m->rt) - m->hold_since_ns);
	m->serves = m->has_served = true;
	mirror_power_wait_review(m);
	waitq_wake_all(&m->gate);
	mirror_kick(m);
}

/* ---- every copy at once ------------------------------------------------------------------------------------------------- */

static int copy_lose(struct replica *r, const struct request *q)
{
	int err = replica_run(r, call_lose(q->offset_bytes, q->len_bytes, false));
	return err || !(q->flags & VOL_FUA) ? err : replica_run(r, call_flush());
}

/* The mark follows the data, and one flush makes both durable. */
static int copy_write_marked(struct copy *c, const struct request *q)
{
	const uint64_t session = c->session_number;
	int err = replica_run(c->replica, call_write(q->data, q->offset_bytes, q->len_bytes,
						     (q->flags & ~VOL_FUA) | mirror_lists_tag(c->m, q)));
	if (!err && session != c->session_number)
		return OXE_INDOUBT; /* its machine may have lost power in between */
	return err ? err : mirror_progress_write(c, q);
}

static int copy_call(struct copy *c, struct request *q)
{
	struct replica *r = c->replica;
	const unsigned alone = copies_at_most_one(mirror_copies_in_view(c->m)) ? REPLICA_WRITE_ALONE : 0;
	const unsigned tag = mirror_lists_tag(c->m, q);
	switch (q->kind) {
	case REQUEST_WRITE:
		if (unlikely(q->mark))
			return copy_write_marked(c, q);
		return replica_run(
			r, call_write(q->data, q->offset_bytes, q->len_bytes, q->flags | alone | tag));
	case REQUEST_ZERO:
		if (q->flags & REQUEST_ZERO_LOSES)
			return copy_lose(r, q);
		return replica_run(r, call_zero(q->offset_bytes, q->len_bytes, q->flags | tag));
	case REQUEST_TRIM:
		return replica_run(r, call_trim(q->offset_bytes, q->len_bytes));
	case REQUEST_FLUSH:
		return q->mark ? mirror_progress_write(c, q) : replica_run(r, call_flush());
	case REQUEST_INTENTS:
		return c->m->lists.is_on ? 0 : replica_run(r, call_intents_set(q->regions));
	case REQUEST_LIST_CUT:
		return c->state.can_list ? replica_run(r, call_list_cut(q->data)) : OXE_UNSUPPORTED;
	case REQUEST_LIST_KEEP:
		return replica_run(r, call_list_keep(q->layer_id));
	case REQUEST_LAYER_DELETE:
		return mirror_copy_layer_delete(c, q);
	case REQUEST_SEAL:
		return replica_run(r, call_seal(q->epoch, q->layer_id, q->name, q->created_wall_ns));
	case REQUEST_GROW:
		return replica_run(r, call_grow(q->len_bytes));
	case REQUEST_RENAME:
		return replica_run(r, call_layer_rename(q->layer_id, q->name));
	case REQUEST_REVERT:
		return mirror_copy_revert(r, q);
	case REQUEST_MARK:
		return mirror_progress_write(c, q);
	}
	return OXE_INVAL;
}

struct part {
	struct request *q;
	struct copy *copy;
	struct rt_group *group;
	uint64_t done_ns; /* 0: it failed */
};

static void answer_note(struct request *q, struct copy *c, int err)
{
	uint32_t bit = mirror_copy_bit(c);
	q->pending &= ~bit;
	if (!err) {
		q->done |= bit;
		return;
	}
	if (!q->refused) {
		q->err = err;
		q->refused_by = bit;
	}
	q->refused |= bit;
}

static void part_run(void *arg)
{
	struct part *p = arg;
	uint64_t session = p->copy->session_number, asked_ns = rt_now_ns(p->copy->m->rt);
	int err = copy_call(p->copy, p->q);
	if (!err && p->q->kind == REQUEST_FLUSH)
		mirror_witness_heard(p->copy, asked_ns);
	if (mirror_copy_answered(p->copy, session, err))
		answer_note(p->q, p->copy, err);
	p->done_ns = err ? 0 : rt_now_ns(p->copy->m->rt);
	group_done(p->group);
}

/* Every replica got the same request at the same time, so their times can be compared. */
static void parts_compare(const struct part *parts, uint32_t count, uint64_t begin_ns)
{
	uint64_t first_ns = UINT64_MAX;
	for (uint32_t i = 0; i < count; i++)
		first_ns = parts[i].done_ns ? u64_min(first_ns, parts[i].done_ns) : first_ns;
	for (uint32_t i = 0; i < count; i++)
		if (parts[i].done_ns)
			mirror_stall_compare(parts[i].copy, parts[i].done_ns - begin_ns, first_ns - begin_ns);
}

/* The copies' indices stay what they are while anybody is inside the gate, or holds it. */
void mirror_request_ask(struct mirror *m, struct request *q, uint32_t set)
{
	struct part parts[VIEW_REPLICAS_MAX];
	struct rt_group group;
	uint32_t count = 0;
	group_init(&group);
	set &= q->pending & mirror_copies_open(m);
	for (uint32_t i = 0; i < m->view.replica_count; i++)
		if (set >> i & 1)
			parts[count++] = (struct part){.q = q, .copy = m->copies[i], .group = &group};
	assert(m->inside > 0 || !m->serves);	    /* V2: the view stays as it is meanwhile */
	assert(!(set & ~mirror_copies_in_view(m))); /* V1: an absent replica gets nothing */
	group_add(&group, count);
	uint64_t begin_ns = rt_now_ns(m->rt);
	uint32_t own =
		0; /* a remote replica if there is one: its call leaves first, and needs no other fiber */
	while (own + 1 < count && parts[own].copy->replica->is_local)
		own++;
	for (uint32_t i = 0; i < count; i++)
		if (i != own)
			fiber_spawn(m->rt, "mirror-part", part_run, &parts[i]);
	if (count > 0)
		part_run(&parts[own]);
	group_wait(&group);
	if (q->kind == REQUEST_WRITE || q->kind == REQUEST_FLUSH)
		parts_compare(parts, count, begin_ns);
}

/* ---- until all have it --------------------------------------------------------------------------------------------------- */

/* Some did it and others said no: those cannot stay as they are. What a full pool or the asker's own mistake is, is for the asker. */
static void blame(struct mirror *m, struct request *q)
{
	if (!(q->done & mirror_copies_in_view(m)) || q->err == OXE_RANGE || q->err == OXE_ALIGN ||
	    q->err == OXE_BUSY || q->err == OXE_INVAL)
		return;
	for (uint32_t i = 0; i < m->view.replica_count; i++) {
		if (!(q->refused >> i & 1))
			continue;
		if (q->err == OXE_NOSPC && m->view.replicas[i].role == VIEW_MEMBER)
			continue;
		if (!mirror_copy_fail(m->copies[i], q->err,
				      "the replica failed a request that the others accepted"))
			continue;
		q->refused &= ~(1u << i);
		q->pending |= 1u << i;
	}
	if (!q->refused)
		q->err = 0;
}

static bool can_go_on(const struct mirror *m, const struct request *q)
{
	uint32_t in_view = mirror_copies_in_view(m);
	if (mirror_over(m) || (q->pending & ~in_view))
		return true;
	for (uint32_t i = 0; i < m->view.replica_count; i++)
		if ((q->pending >> i & 1) && m->copies[i]->session == MIRROR_OPEN && !m->copies[i]->failed)
			return true;
	return false;
}

static void wait_for_copies(struct mirror *m, struct request *q)
{
	if (!q->has_begun) {
		q->has_begun = true;
		m->unfinished++;
		for (uint32_t i = 0; i < m->view.replica_count; i++)
			if ((q->pending >> i & 1) && m->copies[i]->is_dead)
				mirror_kick(m);
	}
	if (q->lacks_space & q->pending)
		mirror_space_wait(m, q);
	while (!can_go_on(m, q))
		waitq_wait(&m->changed);
}

/* V3: what a copy did, and then its machine was off, it does again: should it be the only one that did, nobody else would have it. */
static void doubt(struct mirror *m, struct request *q)
{
	if (m->lacks_seen == q->lacks_seen)
		return;
	q->lacks_seen = m->lacks_seen;
	for (uint32_t i = 0; i < m->view.replica_count; i++)
		if ((q->done >> i & 1) && mirror_copy_may_lack(m->copies[i])) {
			q->done &= ~(1u << i);
			q->pending |= 1u << i;
		}
}

static int ask_all(struct mirror *m, struct request *q, bool *first)
{
	int err = q->inside ? q->inside(m, q) : 0;
	if (err)
		return err;
	if (*first || q->salvages_seen != m->salvages) {
		q->pending = mirror_copies_in_view(m);
		q->done = q->refused = 0; /* nothing was done where it counts now */
		q->err = 0;
		q->salvages_seen = m->salvages;
		q->lacks_seen = m->lacks_seen;
	}
	*first = false;
	q->pending &= mirror_copies_in_view(m);
	for (uint32_t i = 0; unlikely(q->is_staggered) && i < m->view.replica_count; i++)
		if (!(q->done & mirror_copies_members(m)))
			mirror_request_ask(m, q, mirror_copies_members(m) & 1u << i);
	if (q->may_carry)
		mirror_progress_carry(m, q);
	mirror_request_ask(m, q, q->pending);
	if (unlikely(q->mark) && q->kind != REQUEST_MARK)
		mirror_progress_carried(m, q);
	if (unlikely(q->err == OXE_IO) && q->is_partial && !q->must_widen) { /* V20 */
		q->must_widen = true;
		q->pending |= q->refused;
		q->refused = q->refused_by = 0;
		q->err = 0;
	}
	blame(m, q);
	if (unlikely(q->err == OXE_NOSPC))
		mirror_space_fail_over(m, q);
	q->lacks_space &= q->pending;
	if (unlikely(q->refused) && mirror_space_may_return(m, q)) {
		q->lacks_space |= q->refused;
		q->pending |= q->refused;
		q->refused = 0;
		q->err = 0;
	}
	doubt(m, q);
	if (unlikely(q->err == OXE_NOSPC) && !q->pending && q->undo)
		q->undo(m, q);
	return 0;
}

int mirror_request_run(struct mirror *m, struct request *q)
{
	bool first = true;
	int err;
	do {
		if (!first)
			wait_for_copies(m, q);
		err = mirror_gate_enter(m);
		if (err)
			break;
		err = ask_all(m, q, &first);
		mirror_gate_leave(m);
		if (err == OXE_BUSY && q->outside)
			err = q->outside(m, q);
	} while (!err && (first || q->pending));
	assert(err || q->err || !(mirror_copies_in_view(m) & ~q->done)); /* V1 */
	if (err && q->lacks_space && !q->refused) { /* the replicas differ, and the caller has to know */
		q->refused = q->lacks_space;
		q->refused_by = q->refused & -q->refused;
	}
	if (q->has_begun) {
		assert(m->unfinished > 0);
		m->unfinished--;
		mirror_kick(m);
	}
	return err ? err : q->err;
}
