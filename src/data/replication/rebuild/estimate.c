/*
 * estimate.c: how much a rebuild has left to copy.
 *
 * That is the data in the source's layers above the last that the replica has, counted from extents. It is an upper
 * bound: blocks that the replica turns out to have are taken off as they are compared. The layer that was sealed when
 * the replica left is not counted, because only the writes that were in flight can differ there.
 */
#include "data/replication/rebuild/copier.h"

#define EXTENTS_MAX  128u
#define STRIDE_BYTES (4 * GiB) /* bounds the metadata that one call reads */

/* False: the source did not answer. Copying will meet the same error, and deal with it. */
static bool layer_count(struct copier *c, const struct replica_layer *layer, uint64_t at, uint64_t end,
			uint64_t *bytes)
{
	struct vol_extent extents[EXTENTS_MAX];
	const struct replica_layer *below = layer > c->theirs ? layer - 1 : NULL;
	while (at < end) {
		size_t count = 0;
		fiber_yield(); /* a local replica may answer every call without suspending */
		if (!copier_goes_on(c) || !session_lasts(c->from, c->from_session) ||
		    changes_ask(c->from, source_id(c, layer), below, at, u64_min(STRIDE_BYTES, end - at),
				extents, EXTENTS_MAX, &count) ||
		    count == 0)
			return false;
		for (size_t i = 0; i < count; i++)
			if (extent_is_touched(&extents[i], below) && !(extents[i].flags & VOL_EXTENT_HOLE))
				*bytes += extents[i].len_bytes;
		at = extents[count - 1].offset_bytes + extents[count - 1].len_bytes;
	}
	return true;
}

void estimate_make(struct copier *c, uint64_t offset_bytes)
{
	struct rebuild_history *h = history_of(c->to);
	if (!c->m->options.estimates_fills || c->is_estimated || !c->to->bit)
		return;
	const struct uuid seal_id = replica_entry(c->to)->seal_id, join_id = replica_entry(c->to)->join_id;
	/* A replica that is rebuilt from nothing shows what earlier attempts have copied as done. */
	const bool counts_done = c->to->marks->bookmark.series && uuid_is_nil(&seal_id) && !h->copied_bytes;
	uint64_t bytes = 0, done_bytes = 0;
	c->is_estimated = true;
	for (const struct replica_layer *layer = c->theirs; layer < c->theirs + c->their_count; layer++) {
		const uint64_t at = layer < c->next ? layer->size_bytes : layer == c->next ? offset_bytes : 0;
		if (counts_done && !layer_count(c, layer, 0, at, &done_bytes))
			c->is_estimated = false;
		if (!uuid_equal(&layer->id, &seal_id) &&
		    !layer_count(c, layer, at, layer->size_bytes, &bytes))
			c->is_estimated = false;
		if (uuid_equal(&layer->id, &join_id))
			break; /* later layers hold writes that the replica received itself */
	}
	h->left_bytes = bytes;
	if (counts_done)
		h->resumed_bytes = u64_max(h->resumed_bytes, done_bytes);
}
