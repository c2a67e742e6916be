/* mirror_skip.c: see mirror_skip.h. */
#include "data/mirror/mirror_skip.h"

#define STRIDE_MIN_BYTES   (2 * WINDOW_BYTES)
#define STRIDE_FIRST_BYTES NARROW(GiB, 2 * MiB)	    /* most layers of a long chain hold little */
#define STRIDE_MAX_BYTES   NARROW(4 * GiB, 8 * MiB) /* for one answer a copy looks at 260 pages of each map */
#define MISSES_MAX	   4u			    /* then at every sixteenth window */
#define EXTENTS_MAX	   128u

struct answer {
	struct vol_extent extents[EXTENTS_MAX];
	size_t count;
};

/* A replica that does not answer gives no extents. */
static void extents_ask(struct skip *s, const struct skip_side *side, uint64_t offset_bytes,
			uint64_t end_bytes, struct answer *a)
{
	struct copy *c = side->copy;
	uint64_t session = c->session_number;
	a->count = 0;
	if (c->session != MIRROR_OPEN)
		return;
	int err = replica_run(c->replica, call_layer_extents(side->layer_id, s->since_id, offset_bytes,
							     end_bytes - offset_bytes, a->extents,
							     EXTENTS_MAX, &a->count));
	s->lacks_since |= err == OXE_NOENT;
	if (!mirror_copy_answered(c, session, err) || err)
		a->count = 0;
}

/* Where the first thing is that it has touched, or of which that is not known. */
static uint64_t untouched_end(const struct answer *a, bool since, uint64_t offset_bytes)
{
	for (size_t i = 0; i < a->count && !extent_is_touched(&a->extents[i], since); i++)
		offset_bytes += a->extents[i].len_bytes;
	return offset_bytes;
}

/* Where the other stores something in a hole of the first; `end_bytes`, up to which both have answered, if nowhere. */
static uint64_t surplus_begin(const struct answer *first, const struct answer *other, uint64_t offset_bytes,
			      uint64_t end_bytes)
{
	const struct vol_extent *a = first->extents, *b = other->extents;
	while (offset_bytes < end_bytes && !(a->flags & ~b->flags & VOL_EXTENT_HOLE)) {
		uint64_t a_end = a->offset_bytes + a->len_bytes, b_end = b->offset_bytes + b->len_bytes;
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
	/* Holes that all have are equal, even where some call them changed. A resync during a rebuild can record terabytes of those. */
	uint64_t same_end_bytes = end_bytes, holes_end_bytes = end_bytes;
	for (uint32_t i = 0; i < count && end_bytes > offset_bytes; i++) {
		struct answer *a = i ? &other : &first;
		extents_ask(s, &sides[i], offset_bytes, end_bytes, a);
		/* A rebuild's further sides matter only where its source has data (window_touched), and may lack the layer. */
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

uint64_t mirror_skip(struct skip *s, const struct skip_side *sides, uint32_t count, uint64_t offset_bytes)
{
	if (offset_bytes < s->next_bytes || !u64_is_aligned(offset_bytes, WINDOW_BYTES))
		return 0;
	s->stride_bytes =
		s->stride_bytes ? u64_min(4 * s->stride_bytes, STRIDE_MAX_BYTES) : STRIDE_FIRST_BYTES;
	uint64_t asked_bytes = u64_min(offset_bytes + s->stride_bytes, s->end_bytes);
	fiber_yield(); /* copies in this process may answer without a wait, all the way */
	uint64_t end_bytes = common_end(s, sides, count, offset_bytes, asked_bytes);
	s->misses = end_bytes > offset_bytes ? 0 : (uint32_t)u64_min(s->misses + 1, MISSES_MAX);
	if (end_bytes < asked_bytes) {
		s->stride_bytes = STRIDE_MIN_BYTES;
		s->next_bytes = end_bytes + (WINDOW_BYTES << s->misses);
	}
	return end_bytes - offset_bytes;
}

uint64_t mirror_piece_bytes(const struct mirror *m, enum pacer_work work, uint64_t offset_bytes,
			    uint64_t end_bytes)
{
	const uint64_t bytes = u64_min(WINDOW_BYTES - offset_bytes % WINDOW_BYTES, end_bytes - offset_bytes);
	/* On a slow disk or link, small pieces would not reach the pacer's floor. */
	return m->piece_ns > PACER_PIECE_BYTES * NS_PER_S / PACER_FLOOR_BYTES_PER_S ||
			       pacer_allows_full_speed(work)
		       ? bytes
		       : pacer_piece_bytes(bytes);
}

uint64_t mirror_skip_members(struct skip *s, struct mirror *m, const struct uuid *layer_id,
			     uint64_t offset_bytes)
{
	struct skip_side sides[VIEW_REPLICAS_MAX];
	uint32_t members = mirror_copies_members(m), count = 0;
	if (s->lacks_since) /* it is being deleted. Holes can still be skipped */
		s->since_id = NULL;
	for (uint32_t i = 0; i < m->view.replica_count; i++)
		if (members >> i & 1)
			sides[count++] = (struct skip_side){m->copies[i], layer_id};
	return mirror_skip(s, sides, count, offset_bytes);
}

void mirror_skip_piece_timed(struct mirror *m, uint64_t began_ns)
{
	m->piece_ns = rt_now_ns(m->rt) - began_ns;
}
