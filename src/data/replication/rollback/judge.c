/* judge.c: judges a replica by what it says when it is opened. rollback.h has the table. */
#include "data/replication/rollback/private.h"

void rollback_init(struct mirror *m)
{
	m->rollback = part_new(&m->parts, sizeof(*m->rollback));
}

void rollback_replica_init(struct mirror_replica *r)
{
	r->rollback = part_new(&r->parts, sizeof(*r->rollback));
}

void rollback_salvaged(struct mirror_replica *r)
{
	if (r->session->stage != MIRROR_STALE)
		return;
	r->rollback->opened_epoch = 0;
	session_reopen(r);
}

/* `state` is NULL if its last one still holds. */
static void stale_found(struct mirror_replica *r, const struct replica_state *state, uint64_t mark)
{
	const struct mirror *m = r->m;
	const bool is_news = r->session->stage != MIRROR_STALE;
	if (is_news && (set_inherited_drops(m) & r->bit))
		LOG_INFO("replica.left_behind",
			 "a majority went on without this replica; it will be resynced", F_VOLUME(m),
			 F_POOL(r), F_EPOCH(m));
	/* A rebuilding replica has its old mark until its primary gives it one. If that died first, the mark proves no rollback. */
	else if (is_news && replica_entry(r)->role == VIEW_JOINING && mark >= r->marks->mark)
		LOG_INFO("replica.rebuild_restarted",
			 "a rebuilding replica is not known to have the latest writes, so its rebuild starts "
			 "again",
			 F_VOLUME(m), F_POOL(r), F_EPOCH(m));
	else if (is_news)
		LOG_WARN("replica.stale",
			 "a replica was rolled back to older data; it will not be read until it is resynced",
			 F_VOLUME(m), F_POOL(r), F_EPOCH(m), F_U64("mark", mark),
			 F_U64("expected_mark", u64_max(m->marks->floor, r->marks->mark)));
	if (is_news)
		r->rollback->stale_mark = mark;
	session_stale(r, state);
	if (state)
		trust_stale(r);
}

/* Replicas that were taken for good before the evidence came are judged again, and what was learnt from them is forgotten. */
static void floor_learn(struct mirror *m, uint64_t floor)
{
	uint64_t size_bytes = 0;
	bool any = false;
	if (floor <= m->marks->floor)
		return;
	marks_floor_seen(m, floor);
	for_each_replica (r, m, m->set->active & replicas_open(m)) {
		const bool is_stale =
			r->session->state.exists && r->marks->is_known && r->marks->mark < floor;
		any |= is_stale;
		if (is_stale)
			stale_found(r, NULL, r->marks->mark);
		else if (r->session->state.exists && replica_is_in_sync(r))
			size_bytes = u64_max(size_bytes, r->session->state.size_bytes);
	}
	if (any && !m->gate->has_served && !m->gate->requests) {
		changes_resize(m, size_bytes, false);
		lease_wait_begin(m, true);
		unsettled_mark_lacking(m, m->set->active);
	}
}

/* The metastore forgot just one view, whose engine cannot have served: one of its in-sync replicas has been opened, and did not
 * store it. In case that one went back with the metastore, this replica must also have no higher mark than it had. A set
 * without marks proves nothing. */
static bool was_never_served(const struct mirror_replica *r, const struct replica_state *state,
			     struct view *kept)
{
	const struct mirror *m = r->m;
	const uint64_t opened_epoch = r->rollback->opened_epoch;
	uint64_t left_at;
	/* This engine has found that out before, and has kept the replica fenced. The proof goes when the rebuild begins. */
	if (!r->marks->is_ahead && r->marks->is_known && kept->epoch < opened_epoch &&
	    state->epoch_before >= opened_epoch)
		return true;
	if (kept->epoch != given_epoch(m) + 1 || !marks_departure_mark(r, &left_at) ||
	    kept->progress.mark > left_at || (!kept->progress.mark && left_at))
		return false;
	for_each_replica (other, m, m->set->in_sync & replicas_open(m)) {
		const struct view_replica *e = view_find(kept, &other->pool_id);
		if (e && e->role == VIEW_MEMBER && other->marks->is_known)
			return true;
	}
	return false;
}

/* It was in sync when it was last written to, and got further than the others were when they went on without it. */
static bool is_ahead(const struct mirror_replica *r, const struct replica_state *state, struct view *kept)
{
	const struct view_replica *own = view_find(kept, &r->pool_id);
	uint64_t left_at;
	if (replica_is_in_sync(r) || !own || own->role != VIEW_MEMBER)
		return false;
	return (view_is_forgotten(r->m, kept) && !was_never_served(r, state, kept)) ||
	       (marks_departure_mark(r, &left_at) && kept->progress.floor > left_at);
}

static bool replica_judge(struct mirror_replica *r, const struct replica_state *state, struct view *kept,
			  bool is_known)
{
	struct mirror *m = r->m;
	const bool is_in_sync = replica_is_in_sync(r);
	/* A set without marks counts as the start of its epoch. */
	uint64_t mark = kept->progress.mark || kept->progress.whole_mark ? kept->progress.mark
									 : epoch_mark(kept->epoch);

	/* What it says of this engine. */
	if (is_in_sync && view_is_forgotten(m, kept)) {
		metastore_restore(m, "a replica's metadata copy", &r->pool_id, kept, state->epoch_before,
				  RESTORE_FROM_IN_SYNC);
		return false;
	}
	if (is_in_sync && m->gate->has_served && mark > m->marks->last) {
		gate_fence(m, "a replica's progress mark");
		return false;
	}
	marks_seen(m, u64_max(mark, kept->progress.whole_mark));

	/* What it says of the others. */
	if (is_in_sync && set_notes_are_needed(m)) {
		if (majority_unheard(m)) /* V5: until now an earlier engine could renew its lease */
			lease_wait_begin(m, true);
		set_note_hear(r, is_known ? kept : NULL);
	}
	const uint32_t dropped = set_inherited_drops(m);
	for_each_replica (other, m, dropped & replicas_open(m))
		stale_found(other, NULL, other->marks->mark);
	marks_ahead_note(r, is_ahead(r, state, kept), mark);
	if (r->marks->is_ahead)
		floor_learn(m, epoch_mark(m->set->view.epoch + 1));
	else if (is_in_sync)
		floor_learn(m, kept->progress.floor);

	/* What it says of itself. One that cannot read its keepsake reports only its epoch, and has the mark that this engine gave it last. */
	if (kept->progress.floor < r->changes->departure.mark)
		departure_forget(r);
	if (!is_known)
		mark = r->marks->is_known ? r->marks->mark : m->marks->floor;
	bool went_back = state->epoch_before < r->rollback->opened_epoch ||
			 mark < u64_max(m->marks->floor, r->marks->mark);
	/* V23: marks stand still while a replica is reserved, but whole marks do not. */
	went_back |= m->set->has_reserved && is_in_sync && is_known &&
		     kept->progress.whole_mark < r->marks->whole_mark;
	if (replica_is_active(r) && (went_back || (dropped & r->bit))) {
		stale_found(r, state, mark);
		return false;
	}
	if (is_known)
		marks_hear(r, mark, &kept->progress);
	return true;
}

bool rollback_check(struct mirror_replica *r, const struct replica_state *state, uint64_t epoch)
{
	struct mirror *m = r->m;
	const struct mirror_options *o = &m->options;
	bool is_usable = true; /* if it is empty, it is about to fail */
	if (state->exists) {
		struct keepsake *k = mem_alloc(sizeof(*k));
		const bool is_known = keepsake_of(m, state, k);
		/* V18. A later view goes first: the next engine's epoch may be too high to tell it by, while the record is shown to
		 * that engine again. */
		const bool is_refused = o->accepts_keepsake && marks_record_differs(m, k) &&
					!m->gate->has_served && replica_is_in_sync(r) &&
					!view_is_forgotten(m, &k->view) &&
					!o->accepts_keepsake(o->ctx, &r->pool_id, k);
		if (is_refused)
			mirror_stop(m);
		is_usable = !is_refused && r->bit && replica_judge(r, state, &k->view, is_known);
		free(k);
	}
	if (is_usable)
		r->rollback->opened_epoch = epoch;
	return is_usable;
}
