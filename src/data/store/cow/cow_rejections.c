/* cow_rejections.c: tells a volume's recent list which blocks recovery has left at an earlier version, so that another replica's wins (V19). */
#include "base/array.h"
#include "base/prng.h"
#include "data/store/cow/cow_impl.h"
#include "data/store/cow/cow_recent.h"

struct rejection {
	struct hnode node;
	uint64_t volume;
	uint32_t index;
	uint16_t mask;
	uint64_t ranks[COW_BLOCKS]; /* of the first write that each block lacks */
};

int rejections_follow(struct rejections *all, struct volume *v, const struct record_blocks_set *r,
		      uint16_t rejected)
{
	const uint64_t hash = hash_u64(v->number << 32 ^ r->range.index);
	struct rejection *found = NULL;
	for (size_t i = 0; r->range.end > r->range.index + 1 && i < all->count; i++) {
		struct rejection *e = all->items[i];
		if (e->volume == v->number && e->index >= r->range.index && e->index < r->range.end)
			e->mask &= (uint16_t)~r->mask;
	}
	for (struct hnode *n = htab_first(&all->table, hash); n; n = htab_next(n)) {
		struct rejection *e = container_of(n, struct rejection, node);
		found = e->volume == v->number && e->index == r->range.index ? e : found;
	}
	if (found)
		found->mask &= (uint16_t)(rejected | ~r->mask);
	if (!rejected)
		return 0;

	/* Overlapping writes follow each other (V7), so the latest entry is this one's. Without a number it was never called durable. */
	uint64_t rank;
	const uint64_t block = (uint64_t)r->range.index * COW_BLOCKS + (unsigned)__builtin_ctz(rejected);
	const int err = recent_rank_find(v, block * POOL_BLOCK_BYTES, &rank);
	if (err || rank == RECENT_UNNUMBERED)
		return err == OXE_NOENT || err == OXE_CORRUPT ? 0 : err;
	if (!found) {
		ARRAY_MAKE_SPACE(all->items, all->count, all->capacity);
		found = all->items[all->count++] = mem_zalloc(sizeof(*found));
		found->volume = v->number;
		found->index = r->range.index;
		htab_insert(&all->table, &found->node, hash);
	}
	FOR_EACH_BLOCK (b, rejected & (uint16_t)~found->mask)
		found->ranks[b] = rank / 2 * 2;
	found->mask |= rejected;
	return 0;
}

int rejections_list(const struct rejections *all, struct pool *pool)
{
	for (size_t i = 0; i < all->count; i++) {
		const struct rejection *e = all->items[i];
		struct volume *v = catalog_volume(pool->catalog, e->volume);
		for (uint64_t b = 0, end; v && b < COW_BLOCKS; b = end) {
			end = b + 1;
			if (!(e->mask >> b & 1))
				continue;
			while (end < COW_BLOCKS && (e->mask >> end & 1) && e->ranks[end] == e->ranks[b])
				end++;
			const int err =
				recent_append(v, ((uint64_t)e->index * COW_BLOCKS + b) * POOL_BLOCK_BYTES,
					      (end - b) * POOL_BLOCK_BYTES, e->ranks[b]);
			if (err && err != OXE_NOENT && err != OXE_CORRUPT)
				return err;
		}
	}
	return 0;
}

void rejections_free(struct rejections *all)
{
	for (size_t i = 0; i < all->count; i++) {
		htab_remove(&all->table, &all->items[i]->node);
		free(all->items[i]);
	}
	htab_free(&all->table);
	free(all->items);
}
