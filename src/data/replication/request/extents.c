/* extents.c: what a replica's layers have changed, and walks that skip what nobody has written. */
#include "data/replication/request/request.h"

#define STRIDE_MIN_BYTES   (2 * WINDOW_BYTES)
#define STRIDE_FIRST_BYTES NARROW(GiB, 2 * MiB)	    /* most layers of a long chain hold little */
#define STRIDE_MAX_BYTES   NARROW(4 * GiB, 8 * MiB) /* for one answer, a replica reads 260 pages of each map */
#define MISSES_MAX	   4u			    /* then it asks at every sixteenth window */
#define EXTENTS_MAX	   128u

int touched_ask(struct mirror_replica *r, const struct uuid *layer_id, const struct uuid *below_id,
		uint64_t offset_bytes, uint64_t len_bytes, bool *touched, bool *holes)
{
	struct vol_extent extents[EXTENTS_MAX];
	for (uint64_t at = offset_bytes, end = offset_bytes + len_bytes; at < end;) {
		size_t count = 0;
		const int err = session_call(r, call_layer_extents(layer_id, below_id, at, end - at, extents,
								   EXTENTS_MAX, &count));
		if (err || count == 0)
			return err ?: OXE_PROTO;
		for (const struct vol_extent *e = extents; e < extents + count; e++) {
			at = e->offset_bytes + e->len_bytes;
			for (uint64_t b = (e->offset_bytes - offset_bytes) / POOL_BLOCK_BYTES;
			     b < u64_div_up(at - offset_bytes, POOL_BLOCK_BYTES); b++) {
				touched[b] |= extent_is_touched(e, below_id);
				if (holes && e->flags & VOL_EXTENT_HOLE)
					holes[b] = true;
			}
		}
	}
	return 0;
}

int block_change_ask(struct mirror_replica *r, const struct uuid *layer_id, const struct uuid *since_id,
		     uint64_t offset_bytes, bool *is_changed)
{
	struct vol_extent extent;
	size_t count = 0;
	const int err = session_call(r, call_layer_extents(layer_id, since_id, offset_bytes, POOL_BLOCK_BYTES,
							   &extent, 1, &count));
	*is_changed = err || !count || (extent.flags & VOL_EXTENT_CHANGED);
	return err;
}

/* ---- skipping ---- */

struct answer {
	struct vol_extent extents[EXTENTS_MAX];
	size_t count;
};

/* Where the first extent begins that is touched, or not known. */
static uint64_t untouched_end(const struct answer *a, bool has_below, uint64_t offset_bytes)
{
	for (size_t i = 0; i < a->count && !extent_is_touched(&a->extents[i], has_below); i++)
		offset_bytes += a->extents[i].len_bytes;
	return offset_bytes;
}

/* Where the other stores something in a hole of the first; `end_bytes`, up to which both have answered, if
 * nowhere. */
static uint64_t surplus_begin(const struct answer *first, const struct answer *other, uint64_t offset_bytes,
			      uint64_t end_bytes)
{
	const struct vol_extent *a = first->extents, *b = other->extents;
	while (offset_bytes < end_bytes && !(a->flags & ~b->flags & VOL_EXTENT_HOLE)) {
		const uint64_t a_end = a->offset_bytes + a->len_bytes, b_end = b->offset_bytes + b->len_bytes;
		offset_bytes = u64_min(a_end, b_end);
		a += a_end == offset_bytes;
		b += b_end == offset_bytes;
	}
	return u64_min(offset_bytes, end_bytes);
}

static uint64_t common_end(struct skip *s, const struct skip_side *sides, uint32_t count,
			   uint64_t offset_bytes, uint64_t end_bytes)
{
	struct answer first, other;
	/* Holes that all have are equal, even where some call them changed. A resync can record terabytes of those. */
	uint64_t same_end_bytes = end_bytes, holes_end_bytes = end_bytes;
	for (uint32_t i = 0; i < count && end_bytes > offset_bytes; i++) {
		struct answer *a = i ? &other : &first;
		const int err = session_call(sides[i].replica,
					     call_layer_extents(sides[i].layer_id, s->since_id, offset_bytes,
								end_bytes - offset_bytes, a->extents,
								EXTENTS_MAX, &a->count));
		s->lacks_since |= err == OXE_NOENT;
		if (err)
			a->count = 0;
		/* A rebuild's further sides matter only where its source has data, and may lack the layer. */
		if (i < 2 || !s->minds_surplus)
			holes_end_bytes = u64_min(holes_end_bytes, untouched_end(a, false, offset_bytes));
		same_end_bytes = u64_min(same_end_bytes, untouched_end(a, s->since_id, offset_bytes));
		if (i && s->minds_surplus)
			same_end_bytes = surplus_begin(&first, &other, offset_bytes, same_end_bytes);
		end_bytes = u64_max(same_end_bytes, holes_end_bytes);
		if (end_bytes < s->end_bytes)
			end_bytes = u64_align_down(end_bytes, WINDOW_BYTES);
	}
	return end_bytes;
}

uint64_t skip_ahead(struct skip *s, const struct skip_side *sides, uint32_t count, uint64_t offset_bytes)
{
	if (offset_bytes < s->next_bytes || !u64_is_aligned(offset_bytes, WINDOW_BYTES))
		return 0;
	s->stride_bytes =
		s->stride_bytes ? u64_min(4 * s->stride_bytes, STRIDE_MAX_BYTES) : STRIDE_FIRST_BYTES;
	const uint64_t asked_bytes = u64_min(offset_bytes + s->stride_bytes, s->end_bytes);
	fiber_yield(); /* local replicas may answer every call without suspending */
	const uint64_t end_bytes = common_end(s, sides, count, offset_bytes, asked_bytes);
	s->misses = end_bytes > offset_bytes ? 0 : (uint32_t)u64_min(s->misses + 1, MISSES_MAX);
	if (end_bytes < asked_bytes) {
		s->stride_bytes = STRIDE_MIN_BYTES;
		s->next_bytes = end_bytes + (WINDOW_BYTES << s->misses);
	}
	return end_bytes - offset_bytes;
}

uint64_t skip_in_sync(struct skip *s, struct mirror *m, const struct uuid *layer_id, uint64_t offset_bytes)
{
	struct skip_side sides[VIEW_REPLICAS_MAX];
	uint32_t count = 0;
	if (s->lacks_since) /* it is being deleted. Holes can still be skipped */
		s->since_id = NULL;
	for_each_replica (r, m, m->set->in_sync)
		sides[count++] = (struct skip_side){r, layer_id};
	return skip_ahead(s, sides, count, offset_bytes);
}
