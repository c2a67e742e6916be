/*
 * zero.c: in format 3, making ranges read as zeroes, and trim; and marking what nobody can read any more.
 *
 * Whole blocks are marked in the head's map, cluster by cluster, up to RUN clusters with one record; what reads as zeroes
 * already is passed over, so a discard of a large empty volume costs nothing; but not in a fresh volume, which will stand on
 * something that does not. A cluster whose last data block goes is given back, so it is held alone: no write in place may land in it
 * later.
 */
#include "data/store/format3/cluster_op.h"
#include "data/store/flush.h"
#include "data/store/format3/inplace.h"
#include "data/store/journal.h"
#include "data/store/vol.h"

#define RUN 32u

struct zero_run {
	struct pool *pool;
	struct layer *layer;
	uint32_t index, count;
	uint16_t mask, flags; /* ZERO_SAID, ZERO_LOST */
	bool only_undefined;  /* what the layer says by now stays */
	struct cluster_hold holds[RUN];
	uint32_t held;
};

static bool is_fresh(const struct vol *vol)
{
	return vol->volume->flags & VOLUME_FRESH;
}

static void run_commit(struct zero_run *z, struct record_zero *r, struct pins *pins,
		       struct journal_room *room, uint64_t *seq)
{
	struct pool *pool = z->pool;
	struct page *leaf = page_peek(&z->layer->map, 0, z->index / PAGE_FANOUT, NULL);
	if (z->only_undefined)
		r->mask &= (uint16_t)~map_entry_view(leaf, z->index)->defined;
	for (uint32_t i = 0; i < z->count; i++)
		cluster_hold_changed(&z->holds[i], map_entry_view(leaf, z->index + i));
	*seq = record_commit(pool, &r->head);
	room->records--;
	pins_release(pins);
}

/* Everything is held and reserved. The ticket keeps clusters that are given back from being reused while readers still see
 * the old entry. */
static int run_record(struct zero_run *z, struct journal_room room)
{
	struct pool *pool = z->pool;
	struct record_zero r = {.head = {.type = RECORD_ZERO, .len_bytes = sizeof(r)},
				.layer = number_of(z->layer->number),
				.index = z->index,
				.count = z->count,
				.mask = z->mask,
				.flags = z->flags};
	struct pins pins;
	uint64_t seq;
	int err = record_prepare(pool, &r.head, &pins);
	if (!err)
		run_commit(z, &r, &pins, &room, &seq);
	journal_unreserve(pool->journal, room);
	return err ? err : journal_wait(pool->journal, seq);
}

/* S8: under a leaf that is there it takes no more pages than there were, and it is how a full pool gets room again. */
static int run_admit(const struct zero_run *z)
{
	struct page *leaf;
	int err = page_get(&z->layer->map, 0, z->index / PAGE_FANOUT, false, &leaf);
	if (!err)
		page_unpin(leaf);
	if (err == OXE_NOENT)
		return space_admit_metadata(z->pool->space);
	return err || checkpoint_is_affordable(z->pool) ? err : OXE_NOSPC;
}

static int run_zero(struct zero_run *z)
{
	struct pool *pool = z->pool;
	struct journal_room room = journal_room_for(1);
	int err = checkpoint_throttle(pool);
	if (!err)
		err = run_admit(z);
	if (!err)
		err = journal_reserve(pool->journal, room);
	if (err)
		return err;
	for (z->held = 0; z->held < z->count; z->held++)
		cluster_hold(pool->ops, &z->holds[z->held], z->layer, z->index + z->held, z->mask, true);
	uint32_t ticket = space_read_enter(pool->space);
	err = run_record(z, room);
	while (z->held > 0)
		cluster_release(pool->ops, &z->holds[--z->held]);
	space_read_leave(pool->space, ticket);
	return err;
}

/* Does any of these blocks hold data, as readers see it, or will it when the volume stands on something? */
static int needs_zero(struct vol *vol, uint32_t index, uint16_t mask, bool *needed)
{
	struct resolved r;
	int err = resolve_blocks(vol->pool, vol_top, vol, index, mask, &r);
	*needed = !err && (r.part_count > 0 || r.lost || (r.hole && is_fresh(vol)));
	return err;
}

/* Extend the run over following clusters that are whole, under the same leaf, and need it. */
static int run_extend(struct vol *vol, struct zero_run *z, uint32_t end_index)
{
	while (z->mask == UINT16_MAX && z->count < RUN && z->index + z->count < end_index &&
	       (z->index + z->count) % PAGE_FANOUT) {
		bool needed;
		int err = needs_zero(vol, z->index + z->count, UINT16_MAX, &needed);
		if (err || !needed)
			return err;
		z->count++;
	}
	return 0;
}

/* One step over whole blocks: skip, or mark a run. Returns the bytes dealt with. */
static int zero_step(struct vol *vol, uint64_t offset_bytes, uint64_t len_bytes, uint64_t *done_bytes)
{
	struct cut c = cut_at(offset_bytes, len_bytes);
	uint32_t next = c.index;
	bool needed;
	*done_bytes = len_bytes;
	int err = is_fresh(vol) ? 0 : resolve_next(vol->pool, vol_top, vol, NULL, c.index, &next);
	if (err == OXE_NOENT)
		return 0;
	if (!err && next > c.index) {
		*done_bytes = u64_min(len_bytes, (uint64_t)next * POOL_CLUSTER_BYTES - offset_bytes);
		return 0;
	}
	*done_bytes = c.len_bytes;
	if (!err)
		err = needs_zero(vol, c.index, c.mask, &needed);
	if (err || !needed)
		return err;
	struct zero_run z = {.pool = vol->pool,
			     .layer = vol->volume->head,
			     .index = c.index,
			     .count = 1,
			     .mask = c.mask,
			     .flags = is_fresh(vol) ? ZERO_SAID : 0};
	uint64_t end_index = (offset_bytes + len_bytes) / POOL_CLUSTER_BYTES;
	err = run_extend(vol, &z, (uint32_t)end_index);
	if (!err)
		err = run_zero(&z);
	*done_bytes = c.len_bytes + (uint64_t)(z.count - 1) * POOL_CLUSTER_BYTES;
	return err;
}

/* Where there is no room to hide what lies below, it goes on: further on there may be clusters to give back. */
static int zero_blocks(struct vol *vol, uint64_t offset_bytes, uint64_t len_bytes)
{
	int err = 0;
	while ((!err || err == OXE_NOSPC) && len_bytes > 0) {
		uint64_t done_bytes;
		int step_err = zero_step(vol, offset_bytes, len_bytes, &done_bytes);
		err = step_err ? step_err : err;
		offset_bytes += done_bytes;
		len_bytes -= done_bytes;
	}
	/* What was passed over may read as zeroes by a record that is on no disk. */
	return !err && vol->pool->failed ? OXE_FAILED : err;
}

/* ---- lost ------------------------------------------------------------------------------------------------------------------- */

/* Older programs must not open the pool any more: they would read zeroes there. */
static int lost_allow(struct pool *pool)
{
	if (pool->features & SUPER_HAS_LOST)
		return 0;
	pool->features |= SUPER_HAS_LOST;
	return checkpoint_wait(pool);
}

int blocks_lose(struct pool *pool, struct layer *layer, uint32_t index, uint16_t mask, bool only_undefined)
{
	struct zero_run z = {.pool = pool,
			     .layer = layer,
			     .index = index,
			     .count = 1,
			     .mask = mask,
			     .flags = ZERO_LOST,
			     .only_undefined = only_undefined};
	int err = lost_allow(pool);
	return err ? err : run_zero(&z);
}

int inplace_zero(struct vol *vol, uint64_t offset_bytes, uint64_t len_bytes, bool is_lost)
{
	int err = 0;
	if (!is_lost)
		return zero_blocks(vol, offset_bytes, len_bytes);
	while (!err && len_bytes > 0) {
		struct cut c = cut_at(offset_bytes, len_bytes);
		err = blocks_lose(vol->pool, vol->volume->head, c.index, c.mask, false);
		offset_bytes += c.len_bytes;
		len_bytes -= c.len_bytes;
	}
	return err;
}
