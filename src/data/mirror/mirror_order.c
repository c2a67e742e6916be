/*
 * mirror_order.c: what is asked of a mirror from outside and needs it to stand still: a snapshot, growth, a copy more or less.
 *
 * An order lies on its caller's stack and in a queue. When the plan says so the first is carried out, with the gate held and the members equal.
 * One that not all copies have answered stays first, and is done again when they have, or are out of the view.
 */
#include "data/mirror/mirror_impl.h"

#define ORDER_LATER 2 /* it waits outside the queue, and is given again */

/* All in the view, members first: what none of them does nobody begins. A joining copy that had done it would have to be followed by a
 * member that cannot, and there would be no way on. Nor is it asked if a machine was off meanwhile: it may lack what it would seal. */
static void order_ask(struct mirror *m, struct request *q)
{
	uint32_t members = mirror_copies_members(m);
	uint64_t lacks_seen = m->lacks_seen;
	q->pending = mirror_copies_in_view(m);
	mirror_request_ask(m, q, members);
	if (q->done && lacks_seen == m->lacks_seen)
		mirror_request_ask(m, q, q->pending & ~members);
}

/* A refusal comes from memory, and so does that there is nothing to do. An engine whose machine stood still may have been replaced meanwhile, and know nothing of a snapshot that
 * is there: the members tell it so. */
static int answer_confirm(struct mirror *m, int err)
{
	struct request q = {.kind = REQUEST_FLUSH, .pending = mirror_copies_members(m)};
	mirror_request_ask(m, &q, q.pending);
	return q.pending ? ORDER_AGAIN : err;
}

static int order_snapshot(struct mirror *m, struct order *o)
{
	if (!o->has_begun) /* the time tells it from an earlier try that a replica has left with (mirror_compare.c) */
		o->created_wall_ns = rt_wall_ns(m->rt);
	struct request q = {.kind = REQUEST_SEAL,
			    .layer_id = o->id,
			    .name = o->name,
			    .created_wall_ns = o->created_wall_ns,
			    .epoch = m->view.epoch};
	/* A joining copy may not have been filled with it yet, and would seal its new head under that id. */
	if (mirror_snapshot_find(m, o->id))
		return answer_confirm(m, 0);
	if (m->snapshot_count >= MIRROR_SNAPSHOTS_MAX)
		return OXE_TOOBIG;
	const int err = o->has_begun ? 0 : mirror_hold_release(m, o->id);
	if (err)
		return err;
	mirror_layers_agreement_set(m, false);
	mirror_agreement_end(m);
	order_ask(m, &q);
	if (mirror_snapshot_lacks_space(m, &q)) {
		o->has_begun = false;
		return OXE_NOSPC;
	}
	if (q.refused && q.done)
		(void)mirror_all_answered(m, &q, q.pending); /* those that refused are put out */
	o->has_begun |= q.done != 0;
	mirror_layers_agreement_set(m, !q.pending && !q.refused);
	if (m->layers_agreed)
		mirror_snapshot_note(m, o->id, o->name, m->size_bytes, o->created_wall_ns);
	return q.refused && !q.done ? q.err : m->layers_agreed ? 0 : ORDER_AGAIN;
}

/* Regions are counted by size: with none noted nothing has to be counted anew. */
static int intents_clear(struct mirror *m)
{
	struct replica_regions none = {0};
	struct request flush = {.kind = REQUEST_FLUSH}, clear = {.kind = REQUEST_INTENTS, .regions = &none};
	if (!mirror_hold_ask(m, &flush, mirror_copies_in_view(m)))
		return ORDER_AGAIN;
	if (!mirror_hold_ask(m, &clear, mirror_copies_in_view(m))) {
		/* V6: some have cleared theirs, and need them back before the next write. */
		mirror_agreement_end(m);
		return ORDER_AGAIN;
	}
	mirror_intents_none(m);
	return 0;
}

/* Copies never shrink: once one has grown the volume is larger, and all that are left become so before the gate opens. */
static int order_grow(struct mirror *m, struct order *o)
{
	struct request q = {.kind = REQUEST_GROW, .len_bytes = o->size_bytes};
	unsigned grown = replica_region_shift(o->size_bytes) - replica_region_shift(m->size_bytes);
	if (o->size_bytes <= m->size_bytes)
		return o->size_bytes == m->size_bytes ? 0 : OXE_INVAL;
	if (grown) {
		int err = intents_clear(m);
		if (err)
			return err;
	}
	order_ask(m, &q);
	if (!q.done)
		return q.refused ? q.err : ORDER_AGAIN;
	(void)mirror_all_answered(m, &q, mirror_copies_in_view(m));
	bool is_even = !q.pending && !q.refused;
	if (!is_even)
		mirror_agreement_end(m);
	mirror_size_set(m, o->size_bytes);
	if (grown)
		mirror_intents_regions_anew(m);
	return is_even ? 0 : ORDER_AGAIN;
}

static int order_add(struct mirror *m, struct order *o)
{
	if (view_find(&m->view, o->id))
		return 0;
	if (m->view.replica_count == VIEW_REPLICAS_MAX)
		return OXE_NOSPC;
	struct view *next = mirror_change_begin(m, true);
	next->replicas[next->replica_count++] = (struct view_replica){.pool_id = *o->id, .role = VIEW_ABSENT};
	return mirror_change_end(m, next, "view.copy_added", "replica added") == 0 ? 0 : ORDER_AGAIN;
}

/* A member goes only when those that stay have just been flushed: one may have died unnoticed, and the one that goes be all there is. */
static int order_forget(struct mirror *m, struct order *o)
{
	struct view_replica *e = view_find(&m->view, o->id);
	if (!e)
		return 0;
	const uint64_t needed = u64_max(o->members_min, u64_max(m->options.policy.min_in_sync, 1));
	if (e->is_reserved || (e->role == VIEW_MEMBER && view_count(&m->view, VIEW_MEMBER) <= needed))
		return OXE_BUSY;
	size_t index = (size_t)(e - m->view.replicas);
	uint32_t left = mirror_copies_members(m) & ~(1u << index);
	struct request flush = {.kind = REQUEST_FLUSH};
	if (e->role == VIEW_MEMBER &&
	    (!mirror_hold_ask(m, &flush, left) || !mirror_progress_note_whole(m, left) ||
	     !mirror_witnesses_allow(m, 1u << index) || !regions_empty(&m->unsettled))) {
		mirror_retry_later(m);
		return ORDER_AGAIN;
	}
	struct view *next = mirror_change_begin(m, true);
	memmove(&next->replicas[index], &next->replicas[index + 1],
		(--next->replica_count - index) * sizeof(next->replicas[0]));
	memset(&next->replicas[next->replica_count], 0, sizeof(next->replicas[0]));
	return mirror_change_end(m, next, "view.copy_forgotten", "replica removed") == 0 ? 0 : ORDER_AGAIN;
}

static bool changes_content(const struct order *o)
{
	return o->kind == ORDER_SNAPSHOT || o->kind == ORDER_GROW || o->kind == ORDER_RENAME ||
	       o->kind == ORDER_REVERT;
}

/* It needs the members equal, and a reserved replica may differ (V23); or the store of views, which the engine does without (V22). */
static bool is_put_off(const struct mirror *m, const struct order *o)
{
	if (m->minimum.has_reserved && changes_content(o))
		return true;
	if (mirror_copy_in_doubt(m) && changes_content(o) && o->kind != ORDER_RENAME && !o->has_begun)
		return true; /* V19; and a new size would change what the regions of its search are */
	return m->majority.is_recording &&
	       (o->kind == ORDER_REVERT || o->kind == ORDER_ADD || o->kind == ORDER_FORGET);
}

static int order_run(struct mirror *m, struct order *o)
{
	if (is_put_off(m, o))
		return ORDER_LATER;
	switch (o->kind) {
	case ORDER_SNAPSHOT:
		return order_snapshot(m, o);
	case ORDER_GROW:
		return order_grow(m, o);
	case ORDER_ADD:
		return order_add(m, o);
	case ORDER_FORGET:
		return order_forget(m, o);
	case ORDER_RENAME:
		return mirror_order_rename(m, o);
	case ORDER_REVERT:
		return mirror_order_revert(m, o);
	case ORDER_SALVAGE:
		break;
	}
	return OXE_INVAL;
}

void mirror_order_pin(struct mirror *m, const struct order *o)
{
	m->at_order = o;
}

void mirror_order_unpin(struct mirror *m)
{
	m->at_order = NULL;
	mirror_kick(m);
}

/* One at a time. */
void mirror_step_order(struct mirror *m)
{
	struct order *o = list_first(&m->orders, struct order, link);
	uint64_t begin_ns = rt_now_exact_ns(m->rt);
	mirror_gate_hold(m);
	if (m->unfinished || list_empty(&m->orders) || list_first(&m->orders, struct order, link) != o)
		return;
	if (m->lists.must_gather)
		return;
	if (!regions_empty(&m->unsettled))
		return; /* some refused what was under way: equal again first, or they would seal what differs */
	assert(m->inside == 0 && !m->serves &&
	       m->unfinished == 0); /* V1: every replica has the same writes */
	mirror_order_pin(m, o);
	int err = order_run(m, o);
	if (err && err != ORDER_AGAIN)
		err = answer_confirm(m, err);
	mirror_order_unpin(m);
	if (list_empty(&m->orders) || list_first(&m->orders, struct order, link) != o)
		return; /* mirror_stop ended it */
	o->pause_ns += rt_now_exact_ns(m->rt) - begin_ns;
	if (err == ORDER_AGAIN)
		return;
	list_del(&o->link);
	o->result = err;
	o->is_done = true;
	mirror_kick(m);
}

static int order_give_once(struct mirror *m, struct order *o)
{
	if (mirror_over(m))
		return mirror_over(m);
	struct client_wait wait;
	mirror_wait_begin(m, &wait);
	mirror_requests_enter(m);
	list_add_tail(&m->orders, &o->link);
	mirror_kick(m);
	while ((!o->is_done && !m->was_fenced) || m->at_order == o) /* it lies on our caller's stack */
		waitq_wait(&m->changed);
	if (!o->is_done) {
		list_del(&o->link);
		o->result = OXE_FENCED;
	}
	if (changes_content(o) && m->minimum.has_reserved && mirror_minimum_wait(m, false))
		o->result = mirror_over(m);
	if (changes_content(o) && !o->result)
		mirror_progress_mark(m);
	const int err = mirror_wait_end(&wait, o->result); /* no replica is to blame for what follows */
	if (err == ORDER_LATER) {
		m->orders_put_off++;
		mirror_kick(m);
		while (is_put_off(m, o) && !mirror_over(m))
			mirror_pause(m, UINT64_MAX);
		m->orders_put_off--;
	}
	mirror_requests_leave(m);
	return err;
}

int mirror_order_give(struct mirror *m, struct order *o)
{
	int err;
	while ((err = order_give_once(m, o)) == ORDER_LATER)
		o->is_done = false;
	return err;
}

int mirror_snapshot(struct mirror *m, const struct uuid *layer_id, const char *name, uint64_t *pause_ns)
{
	RT_VISIT(m->rt);
	struct order o = {.kind = ORDER_SNAPSHOT, .id = layer_id, .name = name};
	int err = mirror_order_give(m, &o);
	if (pause_ns)
		*pause_ns = o.pause_ns;
	return err;
}

int mirror_grow(struct mirror *m, uint64_t size_bytes)
{
	RT_VISIT(m->rt);
	struct order o = {.kind = ORDER_GROW, .size_bytes = size_bytes};
	return mirror_order_give(m, &o);
}

int mirror_copy_add(struct mirror *m, const struct uuid *pool_id)
{
	RT_VISIT(m->rt);
	struct order o = {.kind = ORDER_ADD, .id = pool_id};
	return mirror_order_give(m, &o);
}

int mirror_copy_forget(struct mirror *m, const struct uuid *pool_id, uint32_t members_min)
{
	RT_VISIT(m->rt);
	struct order o = {.kind = ORDER_FORGET, .id = pool_id, .members_min = members_min};
	return mirror_order_give(m, &o);
}
