/*
 * mirror_bookmark.c: how far a rebuild has got, so that it resumes there after a restart or a fail-over (V8).
 *
 * A bookmark says that the replica's layers below one layer are right, and that one up to an offset. These rules keep it true:
 *
 *     1  It is stored in the replica's own keepsake, after a flush. So it goes back in time with the disk, and is deleted with the replica.
 *     2  It counts only while the view has a bookmark of the same series for that replica. A salvage, a revert, a layer that differs and a
 *        primary of an older release all drop that one. It may lag, and otherwise only says which layers to keep.
 *     3  Before the rebuild writes to what a bookmark covers, a smaller one is stored.
 *     4  It covers only what is right whichever members remain. Snapshots are the same on all. In an internal layer they may differ, but
 *        then some member has overwritten the block. So the bookmark stops at a block that only some have overwritten.
 *     5  While the rebuild catches up with the next snapshot, what it has copied is a mix of two. The bookmark then has the stamp of that pair,
 *        and covers nothing once either is gone.
 */
#include "data/mirror/keepsake.h"
#include "data/mirror/mirror_fill.h"

/* A bookmark costs a flush and a progress mark, so it waits for both of these. A short rebuild has none. */
#define INTERVAL_NS	 NARROW(NS_PER_S / 2, 0)
#define INTERVAL_BYTES	 NARROW(MiB, 16 * KiB)
#define INTERVAL_COSTS	 4u			/* and for so many times as long as the last one took */
#define CHECK_NS	 (NS_PER_S / 4)		/* the most that one bookmark spends on rule 4 */
#define STRIDE_MAX_BYTES NARROW(256 * MiB, MiB) /* bounds the metadata that one call reads */
#define REJOINS_MAX	 32u			/* in one pass over the volume */
#define EXTENTS_MAX	 128u

/* ---- rules 1 and 2 ---- */

void mirror_bookmark_load(struct copy *c)
{
	const uint32_t recorded = mirror_copy_entry(c)->bookmark.series, known = c->bookmark_stored.series;
	c->bookmark = c->bookmark_stored = (struct bookmark){0};
	if (!recorded && !known)
		return;
	struct keepsake *k = mem_alloc(sizeof(*k));
	if (keepsake_decode(c->state.keepsake, c->state.keepsake_bytes, k) == 0 &&
	    (k->bookmark.series == recorded || k->bookmark.series == known))
		c->bookmark = c->bookmark_stored = k->bookmark;
	free(k);
}

void mirror_bookmark_stored(struct copy *c, const struct bookmark *bookmark)
{
	if (bookmark->series == c->bookmark.series)
		c->bookmark_stored = *bookmark;
}

void mirror_bookmark_role_changed(struct copy *c, enum view_role now)
{
	if (c->bookmark.series != mirror_copy_entry(c)->bookmark.series)
		c->bookmark = c->bookmark_stored = (struct bookmark){0};
	if (now != VIEW_ABSENT)
		c->rebuild.rejoins = false;
	if (now == VIEW_JOINING)
		c->rebuild.rejoined_bytes = u64_min(c->rebuild.rejoined_bytes, c->bookmark.offset_bytes);
}

bool mirror_bookmarks_are_recorded(const struct mirror *m)
{
	for (uint32_t i = 0; i < m->view.replica_count; i++) {
		const struct view_replica *e = &m->view.replicas[i];
		const struct bookmark *stored = &m->copies[i]->bookmark_stored;
		if (e->role == VIEW_JOINING && m->copies[i]->was_opened &&
		    (stored->series != e->bookmark.series ||
		     !uuid_equal(&stored->layer_id, &e->bookmark.layer_id)))
			return false;
	}
	return true;
}

void mirror_bookmarks_record(const struct mirror *m, struct view *next)
{
	for (uint32_t i = 0; i < m->view.replica_count; i++)
		if (m->view.replicas[i].role == VIEW_JOINING && m->copies[i]->was_opened)
			next->replicas[i].bookmark = m->copies[i]->bookmark_stored;
}

/* An internal layer has another time on each replica. */
static uint32_t stamp_of(const struct replica_layer *layer)
{
	return layer_may_differ(layer) ? 0 : incarnation_stamp(INCARNATION_OF(layer));
}

static uint32_t pair_stamp_of(const struct replica_layer *lower)
{
	return stamp_of(lower + 1) ^ (((uint32_t)uuid_hash(&lower->id) ^ stamp_of(lower)) | 1);
}

/* Its layer among the source's. Without one it covers nothing, which is offset 0 of the lowest. */
static const struct replica_layer *bookmark_find(const struct filling *f, uint64_t *offset_bytes)
{
	const struct bookmark *b = &f->to->bookmark;
	const size_t at = mirror_layer_index(f->there, f->there_count, &b->layer_id);
	const bool is_found = at < f->there_count && stamp_of(&f->there[at]) == b->layer_stamp;
	*offset_bytes = is_found ? u64_min(b->offset_bytes, f->there[at].size_bytes) : 0;
	if (at > 0 && at < f->there_count && pair_stamp_of(&f->there[at - 1]) == b->layer_stamp)
		return &f->there[at - 1];
	return &f->there[is_found ? at : 0];
}

static void bookmark_set(struct filling *f, const struct replica_layer *layer, uint64_t offset_bytes,
			 bool is_in_head)
{
	struct copy *c = f->to;
	assert(fill_goes_on(f) && offset_bytes <= layer->size_bytes);
	c->bookmark =
		(struct bookmark){.series = (uint32_t)u64_or(c->bookmark.series, f->m->view.epoch),
				  .layer_id = layer->id,
				  .layer_stamp = stamp_of(layer),
				  .offset_bytes = u64_align_down(offset_bytes, BOOKMARK_UNIT_BYTES),
				  .is_in_head = is_in_head,
				  .is_rescued = c->bookmark.is_rescued || c->rebuild.is_new || c->is_rescued};
	if (!bookmark_equal(&c->bookmark, &c->bookmark_stored))
		mirror_progress_changed(f->m);
}

uint64_t fill_bookmarked_bytes(const struct filling *f, const struct replica_layer *layer)
{
	uint64_t offset_bytes;
	const struct replica_layer *at = bookmark_find(f, &offset_bytes);
	return layer < at ? layer->size_bytes : layer == at ? offset_bytes : 0;
}

/* ---- rule 4 ---- */

/* The lowest snapshot through which an internal layer is read. Nil: the head. */
static struct uuid reader_of(const struct filling *f, const struct replica_layer *layer)
{
	const struct mirror *m = f->m;
	while (++layer < f->there + f->there_count)
		if (layer_name_is_held(layer->name) || mirror_snapshot_find(m, &layer->id))
			return layer->id;
	for (size_t i = 0; i < m->snapshot_count; i++)
		if (mirror_layer_index(f->there, f->there_count, &m->snapshots[i].id) == f->there_count)
			return m->snapshots[i].id;
	return (struct uuid){{0}};
}

/* A hole counts, because a pool that has nothing to hide records no zeroes. The rebuild looks at those (may_have_surplus). */
static bool is_overwritten(const struct vol_extent *e)
{
	return e->flags & (VOL_EXTENT_CHANGED | VOL_EXTENT_HOLE);
}

/* How far from `at` all members are known to have overwritten the same blocks of the layer. It stays outside the gate, because maps may have
 * to be read. So it gives up after any hold, in which members or snapshots may change. Without `minds_holes` it is cheaper, and may stop early. */
static uint64_t agreed_end(struct filling *f, const struct replica_layer *layer, uint64_t at, uint64_t end,
			   bool minds_holes)
{
	struct mirror *m = f->m;
	struct vol_extent first[EXTENTS_MAX], other[EXTENTS_MAX], *extents = first;
	const struct uuid reader_id = reader_of(f, layer);
	const uint32_t members = mirror_copies_members(m);
	const uint64_t holds = m->holds;
	if (!m->serves)
		return at;
	if (m->minimum.has_reserved || m->majority.dropped)
		return at; /* V22, V23: to a successor, others may be members */
	if (copies_at_most_one(members))
		return end;
	end = u64_min(end, at + STRIDE_MAX_BYTES);
	if (uuid_is_nil(&reader_id))
		end = u64_min(end, (uint64_t)regions_next(&m->unsettled, region_of(m, at))
					   << replica_region_shift(m->size_bytes));
	for (uint32_t left = members; left && at < end; left &= left - 1, extents = other) {
		struct copy *c = m->copies[__builtin_ctz(left)];
		const uint64_t session = c->session_number;
		size_t count = 0;
		if (c->session != MIRROR_OPEN)
			return at;
		mirror_copy_hold(c);
		struct replica_call call =
			*call_layer_changes(uuid_is_nil(&reader_id) ? NULL : &reader_id, &layer->id, at,
					    end - at, extents, EXTENTS_MAX, &count);
		if (minds_holes || !c->state.can_list)
			call.verb = VERB_LAYER_EXTENTS;
		const int err = replica_run(c->replica, &call);
		const bool has_answered = mirror_copy_answered(c, session, err);
		mirror_copy_release(c);
		if (!has_answered || err || count == 0 || holds != m->holds)
			return at;
		end = u64_min(end, extents[count - 1].offset_bytes + extents[count - 1].len_bytes);
		uint64_t same = at;
		for (const struct vol_extent *a = first, *b = extents;
		     same < end && is_overwritten(a) == is_overwritten(b);) {
			const uint64_t a_end = a->offset_bytes + a->len_bytes,
				       b_end = b->offset_bytes + b->len_bytes;
			same = u64_min(a_end, b_end);
			a += a_end == same;
			b += b_end == same;
		}
		end = u64_min(end, same);
	}
	return u64_max(at, end);
}

static uint64_t layer_check(struct filling *f, const struct replica_layer *layer, uint64_t at, uint64_t end,
			    uint64_t deadline_ns)
{
	struct mirror *m = f->m;
	while (at < end && fill_goes_on(f) && rt_now_ns(m->rt) < deadline_ns) {
		uint64_t next = m->lists.is_on ? agreed_end(f, layer, at, end, false) : at;
		if (next == at)
			next = agreed_end(f, layer, at, end, true);
		if (next == at)
			break;
		at = next;
		fiber_yield(); /* local replicas may answer every call without suspending */
	}
	return at;
}

/* ---- moving it ---- */

bool fill_bookmark_is_due(const struct filling *f)
{
	return f->m->kept[KEEPSAKE_NOTE].version &&
	       rt_now_ns(f->m->rt) >=
		       f->bookmark_ns + u64_max(INTERVAL_NS, INTERVAL_COSTS * f->bookmark_cost_ns) &&
	       f->to->filled_bytes + f->to->compared_bytes >= f->bookmark_work_bytes + INTERVAL_BYTES;
}

int fill_bookmark_advance(struct filling *f, const struct replica_layer *layer, uint64_t offset_bytes)
{
	struct mirror *m = f->m;
	const uint64_t lacks_seen = m->lacks_seen, begin_ns = rt_now_ns(m->rt);
	uint64_t old_bytes;
	const struct replica_layer *old = bookmark_find(f, &old_bytes), *at = old;
	const bool has_worked = offset_bytes > 0;
	assert(f->writes_behind == 0);
	if (!fill_source_id(f,
			    layer)) /* a copy of the head is right only beneath this attempt's new writes */
		offset_bytes = 0;
	/* What lies beneath a complete snapshot no longer matters. */
	for (const struct replica_layer *below = old; below < layer; below++)
		if (!layer_may_differ(below))
			at = below + 1;
	uint64_t at_bytes = at == old ? old_bytes : 0;
	for (; at <= layer; at++, at_bytes = 0) {
		const uint64_t end = at == layer ? offset_bytes : at->size_bytes;
		at_bytes =
			layer_may_differ(at) ? layer_check(f, at, at_bytes, end, begin_ns + CHECK_NS) : end;
		if (at_bytes < end || at == layer)
			break;
	}
	/* The members too: a power cut could take an overwrite that rule 4 has seen. */
	struct request flush = {.kind = REQUEST_FLUSH};
	const bool advances = (at > old || at_bytes > old_bytes) && !f->to->rebuild.awaits_resync &&
			      fill_goes_on(f) && mirror_request_run(m, &flush) == 0 &&
			      lacks_seen == m->lacks_seen;
	f->bookmark_ns = rt_now_ns(m->rt);
	f->bookmark_cost_ns = f->bookmark_ns - begin_ns;
	f->bookmark_work_bytes = f->to->filled_bytes + f->to->compared_bytes;
	if (!fill_goes_on(f))
		return FILL_OVER;
	if (f->departures != m->departures)
		return FILL_AGAIN; /* rule 4 has not asked a member that may have been a source */
	if (advances)
		bookmark_set(f, at, at_bytes, !fill_copy_has(f, &at->id));
	return has_worked && mirror_holds_give_way(m) ? FILL_AGAIN : FILL_OK;
}

/* ---- rule 3 ---- */

static int bookmark_store(struct filling *f)
{
	struct copy *c = f->to;
	mirror_progress_wait(f->m);
	if (fill_goes_on(f) && !bookmark_equal(&c->bookmark, &c->bookmark_stored)) {
		c->bookmark = c->bookmark_stored = (struct bookmark){0}; /* its removal ends the series */
		mirror_copy_fail(c, OXE_NOSPC, "cannot store the rebuild's position");
	}
	return fill_goes_on(f) ? FILL_OK : FILL_OVER;
}

int fill_bookmark_resume(struct filling *f, uint64_t *offset_bytes)
{
	struct copy *c = f->to;
	uint64_t at_bytes;
	*offset_bytes = 0;
	if (!c->bookmark.series)
		return FILL_OK;
	const int said = fill_bookmark_advance(f, f->next, 0);
	if (said != FILL_OK)
		return said;
	const struct replica_layer *at = bookmark_find(f, &at_bytes);
	if (at == f->next && c->bookmark.is_in_head)
		*offset_bytes = at_bytes;
	if (at < f->next)
		bookmark_set(f, at, at_bytes, false);
	else
		bookmark_set(f, f->next, *offset_bytes, true);
	return bookmark_store(f);
}

/* ---- rule 5: catching up ---- */

static bool head_is_at(const struct filling *f, const struct replica_layer *layer, uint32_t stamp)
{
	const struct bookmark *b = &f->to->bookmark;
	return b->is_in_head && uuid_equal(&b->layer_id, &layer->id) && b->layer_stamp == stamp;
}

static bool has_snapshot_above(const struct filling *f)
{
	return f->next + 1 < f->there + f->there_count && !layer_may_differ(f->next + 1);
}

/* Not above a held layer: that would be merged into the replica's old head, and all of it be compared. */
static bool may_leave_layer(const struct filling *f)
{
	return !layer_may_differ(f->next) && !mirror_snapshot_find(f->m, &f->next->id) &&
	       f->next + 1 < f->there + f->there_count && head_is_at(f, f->next, stamp_of(f->next)) &&
	       !(f->base && layer_name_is_held(f->base->name)) && !mirror_hold_is_shared(f->to, f->next);
}

/* Retention has reached the join layer, which from now on keeps all that is overwritten. If that has filled a pool before, the replica joins
 * again above today's snapshots, and catches up with those. That is more to copy, so it is repeated only while the rebuild gains on the clients. */
static bool rejoin_is_due(const struct filling *f)
{
	const struct mirror *m = f->m;
	const struct copy *c = f->to;
	return c->rebuild.lacked_space && m->snapshot_count &&
	       mirror_layer_index(f->there, f->there_count, &m->snapshots[m->snapshot_count - 1].id) >
		       (size_t)(f->next - f->there) &&
	       c->bookmark.offset_bytes > c->rebuild.rejoined_bytes + f->next->size_bytes / REJOINS_MAX;
}

bool fill_catch_up_is_due(const struct filling *f)
{
	return may_leave_layer(f) && (has_snapshot_above(f) || rejoin_is_due(f));
}

static int rejoin(struct filling *f)
{
	struct copy *c = f->to;
	if (bookmark_store(f) == FILL_OK) {
		c->rebuild.rejoins = true;
		c->rebuild.rejoined_bytes = c->bookmark.offset_bytes;
		mirror_copy_fail(
			c, OXE_BUSY,
			"the rebuild pauses to free the space of deleted snapshots, and keeps its place");
	}
	return FILL_OVER;
}

bool fill_catch_up(struct filling *f, int *said)
{
	struct mirror *m = f->m;
	const struct replica_layer *held = f->next, *above = held + 1;
	const uint64_t end_bytes = f->to->bookmark.offset_bytes;
	if (!layer_name_is_held(held->name) || !fill_goes_on(f))
		return false;
	const bool is_due = fill_catch_up_is_due(f);
	if (!has_snapshot_above(f)) {
		*said = is_due ? rejoin(f) : FILL_OK;
		return is_due;
	}
	if (is_due) {
		bookmark_set(f, above, end_bytes, true);
		f->to->bookmark.layer_stamp = pair_stamp_of(held);
	}
	if (head_is_at(f, above, pair_stamp_of(held))) {
		struct request flush = {.kind = REQUEST_FLUSH};
		*said = bookmark_store(f);
		if (*said == FILL_OK)
			*said = fill_changes_copy(f, end_bytes);
		if (*said == FILL_OK && (mirror_request_run(m, &flush) != 0 || !fill_goes_on(f)))
			*said = FILL_AGAIN;
		if (*said != FILL_OK)
			return true;
		bookmark_set(f, above, end_bytes, true);
	}
	if (!head_is_at(f, above, stamp_of(above)))
		return false;
	*said = bookmark_store(f);
	/* A member that is being read refuses, and the next list of layers may be another's. */
	for (uint32_t tries = 0; *said == FILL_OK && !mirror_layer_drop(m, &held->id); tries++) {
		mirror_rest(m, rt_now_ns(m->rt) + mirror_backoff_ns(m, tries));
		if (!fill_goes_on(f) || mirror_snapshot_find(m, &held->id))
			*said = FILL_AGAIN;
	}
	return true;
}
