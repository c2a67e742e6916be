/*
 * copier.c: a rebuilding replica gets what is below its new head (V8), layer by layer, the lowest first.
 *
 *     while the newest layer that both have is not the join layer:
 *         the replica's own layers are put in order, and compared with the source's
 *         its old head becomes equal to the source's next layer, and is sealed as that, which flushes it
 *
 * The source may change at any time, because its layers are the same in each. A layer that is deleted meanwhile is
 * no longer there, and the one above it has what it had.
 */
#include "base/uuid_derive.h"
#include "data/replication/rebuild/copier.h"

/* The source's layer for one of the replica's. Mostly it is at the same place, and that matters: this is asked of all
 * of them before each that is copied. */
static size_t twin_index(const struct copier *c, size_t own)
{
	const struct uuid *id = &c->own[own].id;
	return own < c->their_count && uuid_equal(&c->theirs[own].id, id) ? own : their_index(c, id);
}

static enum copy_result layers_look(struct copier *c)
{
	struct rebuild *rebuild = rebuild_of(c->to);
	const bool defers_seal = rebuild->defers_seal;
	size_t all = 0;
	c->renames = rebuilds_of(c->m)->renames;
	c->lists_head = false;
	const enum copy_result result = source_result(
		c, session_call(c->from, call_layers(c->theirs, REPLICA_LAYERS_MAX, &c->their_count, NULL)));
	if (result != COPY_OK)
		return result;

	/* Under a deferred seal the source's list ends below the join layer, and its head stands in for that. */
	if (defers_seal && c->their_count == REPLICA_LAYERS_MAX)
		return seal_ask(c);
	if (defers_seal && (!copier_goes_on(c) || !rebuild->defers_seal))
		return COPY_AGAIN;
	if (defers_seal) {
		rebuild->has_internal_layer = false;
		for (size_t i = 0; i < c->their_count; i++)
			rebuild->has_internal_layer |= pool_name_is_system(c->theirs[i].name);
		struct replica_layer *head = &c->theirs[c->their_count++];
		*head = (struct replica_layer){.id = replica_entry(c->to)->join_id,
					       .size_bytes = volume_size(c->m)};
		layer_name_of(&head->id, head->name);
		c->lists_head = true;
	}
	return target_call(c, call_layers(c->own, REPLICA_LAYERS_MAX, &all, &c->own_count));
}

/* ---- the replica's own layers ---- */

/* V8: what was sealed since the rebuild began belongs above the new head. If the old chain has that id, the replica
 * has missed the seal. It would have refused, but it may not have been asked. */
static enum copy_result missed_seal_look(struct copier *c, const struct uuid *join_id)
{
	for (size_t i = their_index(c, join_id) + 1; i < c->their_count; i++)
		if (copier_has(c, &c->theirs[i].id) && !copier_has(c, join_id))
			return target_result(c, OXE_EXISTS);
	return COPY_OK;
}

/* V20. Going back to a lower layer writes older data over what the replica has. */
static enum copy_result rescue_first(struct copier *c)
{
	const bool is_rescued = copier_goes_on(c) && verify_all(c->to) && copier_goes_on(c);
	history_of(c->to)->is_rescued = is_rescued;
	return COPY_AGAIN; /* the lists of layers are old by now */
}

/* Strays are layers that the source no longer has; a new one may have the name of such a one. The suspect layer and
 * those above it go too. */
static enum copy_result strays_delete(struct copier *c)
{
	struct mirror_replica *r = c->to;
	enum copy_result result = COPY_OK;
	bool is_suspect = false, is_busy = false;
	/* Without a seal it may have missed a revert. Then a stray can hold a block of today's volume that its own later
	 * layers hide. */
	const bool may_hide =
		r->bit && uuid_is_nil(&replica_entry(r)->seal_id) && !r->marks->bookmark.is_rescued;
	bool may_lose_blocks = copier_has(c, &r->history->suspect_id);
	for (size_t i = 0; may_hide && i < c->own_count; i++)
		may_lose_blocks |= twin_index(c, i) == c->their_count;
	if (may_lose_blocks && !r->history->is_rescued)
		return rescue_first(c);

	for (size_t i = 0; result == COPY_OK && i < c->own_count; i++) {
		is_suspect |= uuid_equal(&c->own[i].id, &r->history->suspect_id);
		if (!is_suspect && twin_index(c, i) < c->their_count)
			continue;
		if (c->renames != rebuilds_of(c->m)->renames)
			return COPY_AGAIN; /* a new snapshot may have that id by now */
		rebuild_of(r)->stray_id = c->own[i].id;
		const int err = session_call(r, call_layer_delete(&c->own[i].id));
		rebuild_of(r)->stray_id = (struct uuid){0};
		is_busy |= err == OXE_BUSY; /* somebody reads it, and the next round sees to it */
		result = target_result(c, err == OXE_BUSY ? 0 : err);
	}
	if (result != COPY_OK || !is_suspect)
		return result;
	if (!is_busy)
		history_of(r)->suspect_id = (struct uuid){0};
	return COPY_AGAIN; /* it has fewer layers now */
}

/* The replica lacks a layer although it has one above that: it may have deleted a snapshot for an earlier engine,
 * which nobody was told of. */
static enum copy_result gap_look(struct copier *c)
{
	size_t have = 0; /* of the source's layers, from the root on */
	for (size_t i = 0; i < c->own_count; i++) {
		const size_t at = twin_index(c, i);
		if (at != c->their_count && at != have++)
			return layer_suspect(c, &c->own[i].id, OXE_NOENT,
					     "the replica is missing a layer in the middle of its chain");
	}
	return COPY_OK;
}

/* What was renamed while the replica was away. All go out of each other's way first. */
static enum copy_result names_follow(struct copier *c, bool out_of_the_way)
{
	enum copy_result result = COPY_OK;
	for (size_t i = 0; result == COPY_OK && i < c->own_count; i++) {
		const size_t at = twin_index(c, i);
		char name[POOL_NAME_MAX + 1];
		if (at == c->their_count || strcmp(c->theirs[at].name, c->own[i].name) == 0)
			continue;
		const struct uuid spread = uuid_derive(&c->own[i].id); /* users' ids may begin alike */
		layer_name_of(&spread, name);
		result = target_call(
			c, call_layer_rename(&c->own[i].id, out_of_the_way ? name : c->theirs[at].name));
	}
	return result;
}

/* ---- the next layer ---- */

static enum copy_result next_layer_copy(struct copier *c)
{
	struct mirror_replica *r = c->to;
	const struct uuid join_id = replica_entry(r)->join_id;
	source_set(c, replica_to_read(c->m, 0, false));
	enum copy_result result = c->from ? layers_look(c) : COPY_AGAIN;
	result = result ?: missed_seal_look(c, &join_id);
	result = result ?: strays_delete(c);
	result = result ?: gap_look(c);
	result = result ?: layers_compare(c);
	result = result ?: names_follow(c, true);
	result = result ?: names_follow(c, false);
	if (result != COPY_OK)
		return result;

	c->base = NULL;
	for (size_t i = 0; i < c->own_count; i++)
		if (twin_index(c, i) < c->their_count)
			c->base = &c->theirs[twin_index(c, i)];
	if (c->base && uuid_equal(&c->base->id, &join_id)) {
		/* Else the lists, or the comparison, may be of before a change: once more. */
		c->is_complete =
			c->renames == rebuilds_of(c->m)->renames && c->departures == c->m->set->departures;
		return c->is_complete ? COPY_OVER : COPY_OK;
	}
	c->next = c->base ? c->base + 1 : c->theirs;
	if (c->next == c->theirs + c->their_count)
		return COPY_AGAIN;

	/* The set's regions say where the old head differs from the seal at which the replica left. A layer below that
	 * would be written over that head, so the set has to forget them first. Such a layer was a snapshot that the
	 * replica had deleted, and the source not yet. */
	const size_t seal = their_index(c, &replica_entry(r)->seal_id);
	if (seal < c->their_count && c->next < &c->theirs[seal]) {
		if (!r->history->is_rescued)
			return rescue_first(c);
		replica_fail(r, OXE_DIFFERS, "the replica is missing a layer from before it went offline");
		return COPY_OVER;
	}
	if (layer_catch_up(c, &result))
		return result;
	uint64_t offset_bytes;
	result = bookmark_resume(c, &offset_bytes);
	if (result != COPY_OK)
		return result;
	estimate_make(c, offset_bytes);
	return layer_copy(c, offset_bytes);
}

static void copier_fiber(void *arg)
{
	struct copier *c = arg;
	struct mirror *m = c->m;
	struct mirror_replica *r = c->to;
	struct rebuild_history *h = history_of(r);
	c->theirs = mem_alloc(REPLICA_LAYERS_MAX * sizeof(*c->theirs));
	c->own = mem_alloc(REPLICA_LAYERS_MAX * sizeof(*c->own));
	c->data = rt_buf_get(m->buffers, WINDOW_BYTES);
	c->has_all_lists = copier_goes_on(c) && departure_fetch(r);
	enum copy_result result;
	for (uint32_t tries = 0; copier_goes_on(c) && (result = next_layer_copy(c)) != COPY_OVER;) {
		tries = result == COPY_AGAIN ? tries + 1 : 0;
		if (tries)
			mirror_back_off(m, tries);
	}
	assert(c->writes_behind == 0 && !c->ahead);

	const enum rebuild_stage stage = r->rebuild->stage;
	const bool is_complete = c->is_complete || stage == REBUILD_COPIED;
	LOG_INFO("replica.layers_copied",
		 is_complete ? "all layers were copied to the rebuilding replica"
			     : "the rebuild was interrupted",
		 F_VOLUME(m), F_POOL(r), F_U64("copied_bytes", h->copied_bytes),
		 F_U64("compared_bytes", h->compared_bytes));
	if (is_complete)
		h->resumed_bytes = h->left_bytes = 0;
	rebuild_of(r)->has_copier = false;
	rebuild_move(r, stage == REBUILD_ENDED ? stage : is_complete ? REBUILD_COPIED : REBUILD_QUEUED);
	source_set(c, NULL);
	replica_release(r);
	rt_buf_put(m->buffers, c->data, WINDOW_BYTES);
	free(c->theirs);
	free(c->own);
	free(c);
	mirror_kick(m);
	group_done(&m->fibers);
}

/* ---- starting ---- */

static void copier_start(struct mirror_replica *r)
{
	struct mirror *m = r->m;
	struct rebuild_history *h = history_of(r);
	struct copier *c = mem_alloc(sizeof(*c));
	*c = (struct copier){.m = m,
			     .to = replica_hold(r),
			     .to_session = r->session->number,
			     .bookmark_ns = mirror_now_ns(m)};
	waitq_init(&c->write_done);
	rebuild_of(r)->has_copier = true;
	rebuild_move(r, REBUILD_COPYING);
	if (h->lacked_space &&
	    !h->is_empty) /* after a pause for space, the progress goes on from where it was */
		h->resumed_bytes += h->copied_bytes;
	else
		h->resumed_bytes = h->left_bytes = 0;
	h->copied_bytes = h->compared_bytes = 0;
	mirror_spawn(m, "mirror-fill", copier_fiber, c);
}

/* A rebuild can hold its turn for hours, so each urgency has a queue of its own. The pacer slows the less urgent. */
void rebuilds_start(struct mirror *m)
{
	static const uint8_t queue_of[PACER_WORKS] = {[PACER_MOVE] = MIRROR_QUEUE_MOVES,
						      [PACER_DEGRADED] = MIRROR_QUEUE_REBUILDS,
						      [PACER_CRITICAL] = MIRROR_QUEUE_CRITICAL};
	uint32_t copiers = 0;
	for_each_replica (r, m, m->set->all)
		copiers += r->rebuild && r->rebuild->has_copier;
	for_each_replica (r, m,
			  m->gate->is_open && copiers < m->options.fills_max ? replicas_rebuilding(m) : 0) {
		if (r->rebuild->stage != REBUILD_QUEUED || r->trust->failed || !session_is_open(r))
			continue;
		if (!turn_request(&rebuilds_of(m)->turn, queue_of[rebuild_work(m)]))
			return;
		copier_start(r);
		copiers++;
	}
	if (!copiers)
		rebuilds_turn_end(m);
}

void rebuilds_turn_end(struct mirror *m)
{
	turn_end(&rebuilds_of(m)->turn);
}

void mirror_fill_limit(struct mirror *m, uint64_t bytes_per_s)
{
	RT_CLAIM(m->rt);
	rebuilds_of(m)->limit_bytes_per_s = bytes_per_s;
	mirror_kick(m);
}
