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
static bool layer_count(struct filling *f, const struct replica_layer *layer,
			const struct replica_layer *below, uint64_t *bytes)
{
	struct vol_extent extents[EXTENTS_MAX];
	struct replica *from = f->from->replica;
	for (uint64_t at = 0; at < layer->size_bytes;) {
		size_t count = 0;
		fiber_yield(); /* a local replica may answer every call without suspending */
		if (!fill_goes_on(f) || f->from->session != MIRROR_OPEN ||
		    f->from->session_number != f->from_session)
			return false;
		int err = from->ops->layer_extents(from, fill_source_id(f, layer), below ? &below->id : NULL,
						   at, u64_min(STRIDE_BYTES, layer->size_bytes - at), extents,
						   EXTENTS_MAX, &count);
		if (!mirror_copy_answered(f->from, f->from_session, err) || err || count == 0)
			return false;
		for (size_t i = 0; i < count; i++)
			if (extent_is_touched(&extents[i], below) && !(extents[i].flags & VOL_EXTENT_HOLE))
				*bytes += extents[i].len_bytes;
		at = extents[count - 1].offset_bytes + extents[count - 1].len_bytes;
	}
	return true;
}

void fill_estimate(struct filling *f)
{
	const struct view_replica *e = mirror_copy_entry(f->to);
	if (!f->m->options.estimates_fills || f->is_estimated || !e)
		return;
	const struct uuid seal_id = e->seal_id, join_id = e->join_id;
	const struct replica_layer *below = f->base;
	uint64_t bytes = 0;
	f->is_estimated = true;
	for (const struct replica_layer *layer = f->next; layer < f->there + f->there_count;
	     below = layer++) {
		if (!uuid_equal(&layer->id, &seal_id) && !layer_count(f, layer, below, &bytes))
			f->is_estimated = false;
		if (uuid_equal(&layer->id, &join_id))
			break; /* later layers hold writes that the target received itself */
	}
	f->to->fill_left_bytes = bytes;
}
