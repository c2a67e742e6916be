/* cow_zero.c: marking blocks as zeroes, or as lost. One entry covers any range, so the cost follows what the head had there. */
#include "data/store/cow/cow_impl.h"

#define LOCK_RECORDS 8u /* are committed before it waits for the journal, and lets others in */

struct zero {
	struct vol *vol;
	uint32_t index, end; /* what is left */
	uint16_t mask;
	bool is_lost, was_refused;
};

/* It will stand on something that it does not have yet. */
static bool is_fresh(const struct zero *z)
{
	return z->vol->volume->flags & VOLUME_FRESH;
}

/* Passes over what reads as zeroes, so that trimming the same space again changes nothing. */
static int zeroes_skip(struct zero *z)
{
	struct lookup q = {
		.top = vol_top, .ctx = z->vol, .skips_sums = true, .mask = z->mask, .limit = z->end};
	for (; z->index < z->end && !z->is_lost && !is_fresh(z); z->index = q.end) {
		q.index = z->index;
		int err = lookup_run(z->vol->pool, &q);
		if (err || entry_data(&q.found) || q.found.lost)
			return err == OXE_FAILED ? err : 0; /* zeroes can hide a damaged map */
	}
	return 0;
}

static int zero_try(struct zero *z, struct fetch *f, struct journal_room *room, uint64_t *seq)
{
	struct layer *head = z->vol->volume->head, *l = layer_for_change(head, z->index);
	const uint16_t said = z->is_lost || l->parent || is_fresh(z) ? z->mask : 0;
	const struct cow_entry e = {.defined = said, .zero = said, .lost = z->is_lost ? said : 0};
	struct record_blocks_set r;
	record_set_init(&r, z->index, z->mask, &e, NULL);
	r.range.layer = number_of(l->number);
	r.range.end = l == head ? z->end : (uint32_t)u64_min(z->end, head->merged_end);
	int err = change_try(f, &r.range, space_admit_metadata(f->pool->space) == 0, room, seq);
	if (err && err != OXE_NOSPC)
		return err;
	z->was_refused |= err == OXE_NOSPC; /* further on there may be blocks to free */
	z->index = r.range.end;
	return 0;
}

static int zero_some(struct zero *z)
{
	struct pool *pool = z->vol->pool;
	struct fetch f = {.pool = pool};
	struct journal_room room;
	struct range_lock lock;
	uint64_t seq = 0;
	int err = change_begin(pool, (uint32_t)u64_min(LOCK_RECORDS, z->end - z->index), &room);
	if (err)
		return err;
	range_lock(z->vol->volume->head, &lock,
		   (uint64_t)z->index * COW_BLOCKS + (unsigned)__builtin_ctz(z->mask),
		   (uint64_t)(z->end - 1) * COW_BLOCKS + 32 - (unsigned)__builtin_clz(z->mask));
	for (uint32_t left = room.blocks; !err && left && z->index < z->end; left--) {
		do
			err = zero_try(z, &f, &room, &seq);
		while (fetch_again(&f, &err));
		lock.is_changing = seq != 0;
		if (cache_dirty_count(pool->cache) >= cache_dirty_max(pool->cache))
			break;
	}
	fetch_end(&f);
	change_end(pool, &room);
	const int journal_err = journal_wait(pool->journal, seq);
	range_unlock(&lock);
	if (z->index < z->end)
		fiber_yield();
	return journal_err ?: err;
}

int cow_zero(struct vol *vol, uint64_t offset_bytes, uint64_t len_bytes, bool is_lost)
{
	struct zero z = {.vol = vol, .is_lost = is_lost};
	int err = 0;
	while (!err && len_bytes > 0) {
		const struct cut c = cut_at(offset_bytes, len_bytes);
		const uint64_t clusters = c.mask == UINT16_MAX ? len_bytes / POOL_CLUSTER_BYTES : 1;
		z.index = c.index;
		z.end = c.index + (uint32_t)clusters;
		z.mask = c.mask;
		err = zeroes_skip(&z);
		while (!err && z.index < z.end)
			err = zero_some(&z);
		offset_bytes += clusters * c.len_bytes;
		len_bytes -= clusters * c.len_bytes;
	}
	return err ?: z.was_refused ? OXE_NOSPC : 0;
}
