/*
 * bookmark.c: how far a rebuild has got, so that it resumes there after a restart or a fail-over (V8).
 *
 * A bookmark says that the replica's layers below one layer are right, and that one up to an offset. These rules keep
 * it true:
 *
 *     1  It is stored in the replica's own metadata copy, after a flush. So it goes back in time with the disk, and is
 *        deleted with the replica.
 *     2  It counts only while the set has a bookmark of the same series for that replica. A salvage, a revert and a layer
 *        that differs all drop that one. It may lag, and otherwise only says which
 *        layers to keep.
 *     3  Before the rebuild writes to what a bookmark covers, a smaller one is stored.
 *     4  It covers only what is right whichever in-sync replicas remain. Snapshots are the same on all. In an internal
 *        layer they may differ, but then one of them has overwritten the block. So the bookmark stops at a block that
 *        only some have overwritten, or that waits for a resync.
 *     5  A held layer keeps every block that later snapshots overwrite. So the rebuild *catches up*: it brings what it has
 *        copied to the state of the next snapshot, and goes on in that one. Meanwhile it has a mix of two. The bookmark
 *        then has the stamp of that pair, and covers nothing once either is gone.
 *
 * What is copied from a head, under a deferred seal, gets no bookmark.
 */
#include "data/replication/rebuild/copier.h"

/* A bookmark costs a flush and a progress mark, so it waits for all of these. A short rebuild has none. */
#define INTERVAL_NS	 NARROW(NS_PER_S / 2, 0)
#define INTERVAL_BYTES	 NARROW(MiB, 16 * KiB)
#define INTERVAL_COSTS	 4u			/* times as long as the last one took */
#define CHECK_NS	 (NS_PER_S / 4)		/* the most that one bookmark spends on rule 4 */
#define STRIDE_MAX_BYTES NARROW(256 * MiB, MiB) /* bounds the metadata that one call reads */
#define REJOINS_MAX	 32u			/* in one pass over the volume */
#define EXTENTS_MAX	 128u

/* An internal layer has another time on each replica. */
static uint32_t stamp_of(const struct replica_layer *layer, bool is_pair)
{
	const uint32_t stamp = layer_may_differ(layer) ? 0 : incarnation_stamp(INCARNATION_OF(layer));
	return is_pair ? stamp ^ (((uint32_t)uuid_hash(&layer[-1].id) ^ stamp_of(layer - 1, false)) | 1)
		       : stamp;
}

/* Its layer among the source's. Without one it covers nothing, which is offset 0 of the lowest. */
static const struct replica_layer *bookmark_find(const struct copier *c, uint64_t *offset_bytes)
{
	const struct bookmark *b = &c->to->marks->bookmark;
	const size_t at = their_index(c, &b->layer_id);
	const bool is_found = at < c->their_count && stamp_of(&c->theirs[at], false) == b->layer_stamp;
	*offset_bytes = is_found ? u64_min(b->offset_bytes, c->theirs[at].size_bytes) : 0;
	if (at > 0 && at < c->their_count && stamp_of(&c->theirs[at], true) == b->layer_stamp)
		return &c->theirs[at - 1];
	return &c->theirs[is_found ? at : 0];
}

void bookmark_put(struct copier *c, const struct replica_layer *layer, uint64_t offset_bytes, bool is_in_head,
		  bool is_pair)
{
	struct mirror_replica *r = c->to;
	const struct bookmark *old = &r->marks->bookmark;
	assert(copier_goes_on(c) && offset_bytes <= layer->size_bytes);
	marks_bookmark_set(
		r, &(struct bookmark){.series = (uint32_t)u64_or(old->series, c->m->set->view.epoch),
				      .layer_id = layer->id,
				      .layer_stamp = stamp_of(layer, is_pair),
				      .offset_bytes = u64_align_down(offset_bytes, BOOKMARK_UNIT_BYTES),
				      .is_in_head = is_in_head,
				      .is_rescued = old->is_rescued || r->history->is_new ||
						    r->history->is_rescued});
}

bool bookmark_is_at(const struct copier *c, const struct replica_layer *layer, bool is_pair)
{
	const struct bookmark *b = &c->to->marks->bookmark;
	return b->is_in_head && uuid_equal(&b->layer_id, &layer->id) &&
	       b->layer_stamp == stamp_of(layer, is_pair);
}

uint64_t bookmarked_bytes(const struct copier *c, const struct replica_layer *layer)
{
	uint64_t offset_bytes;
	const struct replica_layer *at = bookmark_find(c, &offset_bytes);
	return layer < at ? layer->size_bytes : layer == at ? offset_bytes : 0;
}

/* ---- rule 4 ---- */

/* The lowest snapshot through which an internal layer is read. Nil: the head. */
static struct uuid reader_of(const struct copier *c, const struct replica_layer *layer)
{
	const struct set *s = c->m->set;
	while (++layer < c->theirs + c->their_count)
		if (layer_name_is_held(layer->name) || snapshot_by_id(c->m, &layer->id))
			return layer->id;
	for (size_t i = 0; i < s->snapshot_count; i++)
		if (their_index(c, &s->snapshots[i].id) == c->their_count)
			return s->snapshots[i].id;
	return (struct uuid){{0}};
}

/* A hole counts, because a pool that has nothing to hide records no zeroes (may_have_surplus). */
static bool is_overwritten(const struct vol_extent *e)
{
	return e->flags & (VOL_EXTENT_CHANGED | VOL_EXTENT_HOLE);
}

/* How far from `at` all in-sync replicas are known to have overwritten the same blocks of the layer. It stays outside
 * the gate, because maps may have to be read. So it gives up after any hold, in which the set or the snapshots may
 * change. Without `minds_holes` it is cheaper, and may stop early. */
static uint64_t agreed_end(struct copier *c, const struct replica_layer *layer, uint64_t at, uint64_t end,
			   bool minds_holes)
{
	struct mirror *m = c->m;
	struct vol_extent first[EXTENTS_MAX], other[EXTENTS_MAX], *extents = first;
	const struct uuid reader_id = reader_of(c, layer), *id = uuid_is_nil(&reader_id) ? NULL : &reader_id;
	const uint64_t holds = m->gate->holds;
	/* V22, V23: to a successor, other replicas may be in sync. */
	if (!m->gate->is_open || m->set->has_reserved || m->set->dropped)
		return at;
	if (at_most_one(m->set->in_sync))
		return end;
	end = u64_min(end, at + STRIDE_MAX_BYTES);
	if (!id)
		end = u64_min(end, (uint64_t)regions_next(&m->changes->unsettled, region_of(m, at))
					   << region_shift(m));
	for_each_replica (r, m, at < end ? m->set->in_sync : 0) {
		size_t count = 0;
		replica_hold(r);
		const int err =
			minds_holes ? session_call(r, call_layer_extents(id, &layer->id, at, end - at,
									 extents, EXTENTS_MAX, &count))
				    : changes_ask(r, id, layer, at, end - at, extents, EXTENTS_MAX, &count);
		replica_release(r);
		if (err || count == 0 || holds != m->gate->holds)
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
		extents = other;
	}
	return u64_max(at, end);
}

static uint64_t layer_check(struct copier *c, const struct replica_layer *layer, uint64_t at, uint64_t end,
			    uint64_t deadline_ns)
{
	while (at < end && copier_goes_on(c) && mirror_now_ns(c->m) < deadline_ns) {
		uint64_t next = c->m->changes->has_lists ? agreed_end(c, layer, at, end, false) : at;
		if (next == at)
			next = agreed_end(c, layer, at, end, true);
		if (next == at)
			break;
		at = next;
		fiber_yield(); /* local replicas may answer every call without suspending */
	}
	return at;
}

/* ---- moving it ---- */

static uint64_t work_bytes(const struct copier *c)
{
	return c->to->history->copied_bytes + c->to->history->compared_bytes;
}

bool bookmark_is_due(const struct copier *c)
{
	return marks_are_kept(c->m) && work_bytes(c) >= c->bookmark_work_bytes + INTERVAL_BYTES &&
	       mirror_now_ns(c->m) >=
		       c->bookmark_ns + u64_max(INTERVAL_NS, INTERVAL_COSTS * c->bookmark_cost_ns);
}

enum copy_result bookmark_advance(struct copier *c, const struct replica_layer *layer, uint64_t offset_bytes)
{
	struct mirror *m = c->m;
	const uint64_t generation = m->trust->generation, begin_ns = mirror_now_ns(m);
	uint64_t old_bytes;
	const struct replica_layer *old = bookmark_find(c, &old_bytes), *at = old;
	const bool has_worked = offset_bytes > 0;
	assert(c->writes_behind == 0);
	if (!source_id(c, layer)) /* a copy of the head is right only beneath this attempt's new writes */
		offset_bytes = 0;
	/* What lies beneath a complete snapshot no longer matters. */
	for (const struct replica_layer *below = old; below < layer; below++)
		if (!layer_may_differ(below))
			at = below + 1;
	uint64_t at_bytes = at == old ? old_bytes : 0;
	for (; at <= layer; at++, at_bytes = 0) {
		const uint64_t end = at == layer ? offset_bytes : at->size_bytes;
		at_bytes =
			layer_may_differ(at) ? layer_check(c, at, at_bytes, end, begin_ns + CHECK_NS) : end;
		if (at_bytes < end || at == layer)
			break;
	}
	/* The sources are flushed too: a power cut could take an overwrite that rule 4 has seen. */
	const bool is_further = (at > old || at_bytes > old_bytes) && !c->to->rebuild->awaits_resync;
	const bool advances = is_further && copier_goes_on(c) && request_flush(m) == 0 &&
			      generation == m->trust->generation;
	c->bookmark_ns = mirror_now_ns(m);
	c->bookmark_cost_ns = c->bookmark_ns - begin_ns;
	c->bookmark_work_bytes = work_bytes(c);
	if (!copier_goes_on(c))
		return COPY_OVER;
	if (c->departures != m->set->departures)
		return COPY_AGAIN; /* rule 4 has not asked a replica that may have been a source */
	if (advances)
		bookmark_put(c, at, at_bytes, !copier_has(c, &at->id), false);
	return has_worked && held_layers_merge(m) ? COPY_AGAIN : COPY_OK;
}

/* ---- rule 3 ---- */

enum copy_result bookmark_store(struct copier *c)
{
	struct mirror_replica *r = c->to;
	marks_wait(c->m);
	if (copier_goes_on(c) && !bookmark_equal(&r->marks->bookmark, &r->marks->bookmark_stored)) {
		marks_bookmark_set(r, NULL);
		replica_fail(r, OXE_NOSPC, "cannot store the rebuild's position");
	}
	return copier_goes_on(c) ? COPY_OK : COPY_OVER;
}

enum copy_result bookmark_resume(struct copier *c, uint64_t *offset_bytes)
{
	const struct bookmark *b = &c->to->marks->bookmark;
	uint64_t at_bytes;
	*offset_bytes = 0;
	if (!b->series)
		return COPY_OK;
	const enum copy_result result = bookmark_advance(c, c->next, 0);
	if (result != COPY_OK)
		return result;
	const struct replica_layer *at = bookmark_find(c, &at_bytes);
	if (at == c->next && b->is_in_head)
		*offset_bytes = at_bytes;
	if (at < c->next)
		bookmark_put(c, at, at_bytes, false, false);
	else
		bookmark_put(c, c->next, *offset_bytes, true, false);
	return bookmark_store(c);
}

/* ---- rule 5 ---- */

bool catch_up_is_due(const struct copier *c)
{
	const struct mirror *m = c->m;
	const struct mirror_replica *r = c->to;
	const struct replica_layer *next = c->next;
	const bool is_deleted = !layer_may_differ(next) && !snapshot_by_id(m, &next->id);
	/* A held layer below would be merged into the replica's old head, and all of that be compared. */
	const bool is_lowest_held = !(c->base && layer_name_is_held(c->base->name));
	if (!is_deleted || next + 1 >= c->theirs + c->their_count || !bookmark_is_at(c, next, false) ||
	    !is_lowest_held || held_layer_is_shared(r, next))
		return false;
	if (!layer_may_differ(next + 1))
		return true;

	/* Retention has reached the join layer, which from now on keeps all that is overwritten. If that has filled a pool
	 * before, the replica joins again. That is more to copy, so it is repeated only while the rebuild gains on the
	 * clients. */
	const struct uuid latest_id = snapshot_latest_id(m);
	return r->history->lacked_space && m->set->snapshot_count &&
	       &c->theirs[their_index(c, &latest_id)] > next &&
	       r->marks->bookmark.offset_bytes > r->history->rejoined_bytes + next->size_bytes / REJOINS_MAX;
}
