/*
 * mirror_estimate.c: how much a rebuild has left to copy, for progress reports. No decision depends on it.
 *
 * The estimate is the data that the source's layers hold above the last layer that the target has, counted from extents, without reading
 * any data. It is an upper bound: blocks that the target turns out to have are taken off as they are compared. The layer that was open when
 * a replica went offline is not counted, because only the writes that were in flight can differ there.
 */
#include "data/mirror/mirror_fill.h"

#define EXTENTS_MAX  128u
#define STRIDE_BYTES (4 * GiB) /* bounds the metadata that one call reads */

/* Returns false if the source did not answer. Copying will meet the same error, and deal with it. */
static bool layer_count(struct filling *f, const struct replica_layer *layer, uint64_t at, uint64_t end,
			uint64_t *bytes)
{
	struct vol_extent extents[EXTENTS_MAX];
	const struct replica_layer *below = layer > f->there ? layer - 1 : NULL;
	while (at < end) {
		size_t count = 0;
		fiber_yield(); /* a local replica may answer every call without suspending */
		if (!fill_goes_on(f) || f->from->session != MIRROR_OPEN ||
		    f->from->session_number != f->from_session)
			return false;
		int err = fill_changes_ask(f->from, fill_source_id(f, layer), below, at,
					   u64_min(STRIDE_BYTES, end - at), extents, EXTENTS_MAX, &count);
		if (!mirror_copy_answered(f->from, f->from_session, err) || err || count == 0)
			return false;
		for (size_t i = 0; i < count; i++)
			if (extent_is_touched(&extents[i], below) && !(extents[i].flags & VOL_EXTENT_HOLE))
				*bytes += extents[i].len_bytes;
		at = extents[count - 1].offset_bytes + extents[count - 1].len_bytes;
	}
	return true;
}

void fill_estimate(struct filling *f, uint64_t offset_bytes)
{
	const struct view_replica *e = mirror_copy_entry(f->to);
	if (!f->m->options.estimates_fills || f->is_estimated || !e)
		return;
	const struct uuid seal_id = e->seal_id, join_id = e->join_id;
	/* A replica that is rebuilt from nothing shows what earlier attempts have copied as done. */
	const bool counts_done = f->to->bookmark.series && uuid_is_nil(&seal_id) && !f->to->filled_bytes;
	uint64_t bytes = 0, done_bytes = 0;
	f->is_estimated = true;
	for (const struct replica_layer *layer = f->there; layer < f->there + f->there_count; layer++) {
		const uint64_t at = layer < f->next ? layer->size_bytes : layer == f->next ? offset_bytes : 0;
		if (counts_done && !layer_count(f, layer, 0, at, &done_bytes))
			f->is_estimated = false;
		if (!uuid_equal(&layer->id, &seal_id) &&
		    !layer_count(f, layer, at, layer->size_bytes, &bytes))
			f->is_estimated = false;
		if (uuid_equal(&layer->id, &join_id))
			break; /* later layers hold writes that the target received itself */
	}
	f->to->fill_left_bytes = bytes;
	if (counts_done)
		f->to->fill_resumed_bytes = u64_max(f->to->fill_resumed_bytes, done_bytes);
}

void fill_counters_begin(struct copy *c)
{
	if (c->rebuild.lacked_space && !c->rebuild.is_empty)
		c->fill_resumed_bytes += c->filled_bytes;
	else
		c->fill_resumed_bytes = c->fill_left_bytes = 0;
	c->filled_bytes = c->compared_bytes = 0;
}

void fill_count_copied(struct copy *c, uint64_t bytes)
{
	c->filled_bytes += bytes;
}

void fill_count_compared(struct copy *c, uint64_t bytes)
{
	c->compared_bytes += bytes;
}

void fill_estimate_reduce(struct copy *c, uint64_t bytes)
{
	c->fill_left_bytes -= u64_min(c->fill_left_bytes, bytes);
}

void fill_counters_end(struct copy *c)
{
	if (c->has_chain)
		c->fill_resumed_bytes = c->fill_left_bytes = 0;
}
