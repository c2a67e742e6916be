/*
 * layer.c: the walk through one layer, which makes the replica's old head equal to it.
 *
 * If the replica left the set at that very layer, it may differ in the regions that it missed. Otherwise it may differ
 * wherever the layer or its old head says something that the layer below does not. Both are derived each time from
 * what the disks say, so a walk that is interrupted can go on from any block.
 */
#include "data/replication/rebuild/copier.h"

uint64_t layer_skip(struct copier *c, struct skip *s, const struct replica_layer *layer,
		    const struct uuid *own_id, bool by_regions, uint64_t offset_bytes)
{
	struct skip_side sides[VIEW_REPLICAS_MAX + 1] = {{c->from, source_id(c, layer)}, {c->to, own_id}};
	uint32_t count = 2;
	if (!copier_goes_on(c))
		return 0;
	const uint64_t next_bytes = by_regions ? missed_next(c->to, offset_bytes) : offset_bytes;
	if (next_bytes > offset_bytes)
		return u64_min(next_bytes, s->end_bytes) - offset_bytes;
	/* Looking for holes would cost more than comparing a short extent. */
	if (by_regions && c->to->changes->departure.is_listed &&
	    departure_span(c->to, &replica_entry(c->to)->seal_id, offset_bytes, WINDOW_BYTES) < WINDOW_BYTES)
		return 0;
	for_each_replica (r, c->m, s->minds_surplus && s->since_id ? c->m->set->in_sync & ~c->from->bit : 0)
		sides[count++] = (struct skip_side){replica_hold(r), sides[0].layer_id};
	const uint64_t len_bytes = skip_ahead(s, sides, count, offset_bytes);
	while (count > 2)
		replica_release(sides[--count].replica);
	return len_bytes;
}

/* Returns how many bytes need no windows. Only the maps of all layers show a surplus, but there is none above a layer
 * that is known to equal the source's. `skip` reads those maps too, so it is kept to what is left to the windows. */
static uint64_t scatter_try(struct copier *c, struct scatter *s, struct skip *skip, uint64_t offset_bytes)
{
	skip->end_bytes = s->end_bytes;
	const bool is_plain = c->base && skip->since_id && source_id(c, c->next) && !goes_by_regions(c);
	const bool is_twin = c->base && !c->has_switched && uuid_equal(&c->twin_id, &c->base->id);
	if (!is_plain || sources_may_differ(c->m) || (may_have_surplus(c) && !is_twin))
		return 0;
	const uint64_t len_bytes = scatter_copy(c, s, offset_bytes);
	if (s->windows_end_bytes > offset_bytes)
		skip->end_bytes = s->windows_end_bytes;
	return len_bytes;
}

static enum copy_result window_passed(struct copier *c, const struct copy_window *w)
{
	if (!bookmark_is_due(c))
		return COPY_OK;
	const enum copy_result result =
		writes_wait(c, 0, COPY_OK) ?: bookmark_advance(c, c->next, w->offset_bytes + w->len_bytes);
	return result == COPY_OK && catch_up_is_due(c) ? COPY_AGAIN : result;
}

/* It copies from the head, which no longer stands for the join layer. */
static bool head_is_past(const struct copier *c)
{
	return !source_id(c, c->next) && !c->to->rebuild->defers_seal;
}

enum copy_result layer_copy(struct copier *c, uint64_t offset_bytes)
{
	const struct replica_layer *next = c->next;
	const uint64_t size_bytes = next->size_bytes;
	const bool is_head = !source_id(c, next);
	const bool makes_twin = offset_bytes == 0 && !is_head && (c->has_all_lists || !goes_by_regions(c));
	struct skip skip = {goes_by_regions(c) ? NULL : layer_id_of(c->base), size_bytes,
			    may_have_surplus(c)};
	struct scatter scatter = {size_bytes};
	enum copy_result result = target_call(c, call_fill_grow(size_bytes));
	for (struct copy_window w = {offset_bytes};
	     result == COPY_OK && !head_is_past(c) && w.offset_bytes < size_bytes;
	     w.offset_bytes += w.len_bytes) {
		w.len_bytes = scatter_try(c, &scatter, &skip, w.offset_bytes);
		if (w.len_bytes == 0) {
			w.len_bytes = goes_by_regions(c)
					      ? departure_skip(c->to, &next->id, w.offset_bytes, size_bytes)
					      : 0;
			w.len_bytes = w.len_bytes
					      ?: layer_skip(c, &skip, next, NULL, goes_by_regions(c),
							    w.offset_bytes);
			if (w.len_bytes > 0)
				continue;
			w.len_bytes = piece_bytes(c->m, rebuild_work(c->m), w.offset_bytes, size_bytes);
			if (goes_by_regions(c))
				w.len_bytes = departure_span(c->to, &next->id, w.offset_bytes, w.len_bytes);
			result = window_copy(c, &w);
		}
		result = result ?: window_passed(c, &w);
	}
	result = writes_wait(c, 0, result);
	read_ahead_end(c);

	/* What an in-sync replica that has left had changed was not looked at. Once this is sealed, it is believed. */
	const bool has_missed_one =
		may_have_surplus(c) && c->to->changes->compared_departures != c->m->set->departures;
	if (result == COPY_OK && (has_missed_one || head_is_past(c)))
		result = COPY_AGAIN;
	c->is_estimated &= result == COPY_OK; /* else the layer is begun again */
	if (result != COPY_OK || !copier_goes_on(c))
		return result ?: COPY_OVER;
	c->twin_id = makes_twin ? next->id : (struct uuid){0};
	rebuild_of(c->to)->has_sealed_head |= is_head;
	return target_call(c, call_fill_seal(&next->id, next->name, next->created_wall_ns));
}

/* ---- catching up ---- */

/* The old head has c->next up to there. Copies what the layer above has changed in that part. */
static enum copy_result changes_copy(struct copier *c, uint64_t end_bytes)
{
	enum copy_result result = COPY_OK;
	if (!c->to->history->copied_bytes) /* an attempt can begin here */
		estimate_make(c, end_bytes);
	c->base = c->next++;
	assert(!layer_may_differ(c->base) && !layer_may_differ(c->next));
	struct skip skip = {&c->base->id, end_bytes};
	struct scatter scatter = {end_bytes};
	c->catches_up = true;
	for (struct copy_window w = {0}; result == COPY_OK && w.offset_bytes < end_bytes;
	     w.offset_bytes += w.len_bytes) {
		const struct skip_side sides[] = {{c->from, &c->next->id}, {c->from, &c->base->id}};
		w.len_bytes = scatter_try(c, &scatter, &skip, w.offset_bytes);
		if (w.len_bytes == 0 && copier_goes_on(c))
			w.len_bytes = skip_ahead(&skip, sides, ARRAY_COUNT(sides), w.offset_bytes);
		if (w.len_bytes > 0)
			continue;
		w.len_bytes = piece_bytes(c->m, rebuild_work(c->m), w.offset_bytes, end_bytes);
		result = window_copy(c, &w);
	}
	result = writes_wait(c, 0, result);
	read_ahead_end(c);
	c->catches_up = c->is_estimated = false;
	return result;
}

/* There is no snapshot to catch up with, so the replica leaves with its bookmark, and joins above today's. */
static enum copy_result rejoin(struct copier *c)
{
	if (bookmark_store(c) != COPY_OK)
		return COPY_OVER;
	history_of(c->to)->rejoins = true;
	history_of(c->to)->rejoined_bytes = c->to->marks->bookmark.offset_bytes;
	replica_fail(c->to, OXE_BUSY,
		     "the rebuild pauses to free the space of deleted snapshots, and keeps its place");
	return COPY_OVER;
}

bool layer_catch_up(struct copier *c, enum copy_result *result)
{
	struct mirror *m = c->m;
	const struct replica_layer *held = c->next, *above = held + 1;
	const uint64_t end_bytes = c->to->marks->bookmark.offset_bytes;
	if (!layer_name_is_held(held->name) || !copier_goes_on(c))
		return false;
	const bool is_due = catch_up_is_due(c);
	if (above == c->theirs + c->their_count || layer_may_differ(above)) {
		*result = is_due ? rejoin(c) : COPY_OK;
		return is_due;
	}
	if (is_due)
		bookmark_put(c, above, end_bytes, true, true);
	if (bookmark_is_at(c, above, true)) { /* just now, or before a crash */
		*result = bookmark_store(c) ?: changes_copy(c, end_bytes);
		if (*result == COPY_OK && (request_flush(m) || !copier_goes_on(c)))
			*result = COPY_AGAIN;
		if (*result != COPY_OK)
			return true;
		bookmark_put(c, above, end_bytes, true, false);
	}
	if (!bookmark_is_at(c, above, false))
		return false;
	*result = bookmark_store(c);
	/* A source that is being read refuses, and the next list of layers may be another's. */
	for (uint32_t tries = 0; *result == COPY_OK && !layer_merge(m, &held->id); tries++) {
		mirror_rest(m, mirror_now_ns(m) + mirror_backoff_ns(m, tries));
		if (!copier_goes_on(c) || snapshot_by_id(m, &held->id))
			*result = COPY_AGAIN;
	}
	return true;
}
