/* cow_near.c: where the blocks of one cluster of a volume lie on the disk, and the holes beside them. Nothing here suspends. */
#include "data/store/cow/cow_impl.h"

struct hole_run holes_run(struct pool *pool, uint32_t cluster, unsigned count)
{
	const uint16_t holes = holes_usable(pool, cluster);
	unsigned starts = holes;
	for (unsigned i = 1; i < count; i++)
		starts &= (unsigned)holes >> i;
	return (struct hole_run){cluster, (uint16_t)((starts & (0u - starts)) * ((1u << count) - 1))};
}

/* Those of the mask that share an aligned part of the disk, of `part_blocks`, with the first of them. */
static uint16_t blocks_together(const struct cow_entry *e, uint16_t mask, uint64_t part_blocks)
{
	const uint64_t first = e->address[__builtin_ctz(mask)];
	uint16_t together = 0;
	FOR_EACH_BLOCK (b, mask)
		together |= (uint16_t)(((e->address[b] ^ first) < part_blocks) << b);
	return together;
}

unsigned entry_cluster_count(const struct cow_entry *e)
{
	unsigned count = 0;
	for (uint16_t left = entry_data(e); left; count++)
		left ^= blocks_together(e, left, COW_BLOCKS);
	return count;
}

struct zone_share entry_zone(const struct cow_entry *e)
{
	struct zone_share best = {0};
	for (uint16_t left = entry_data(e), there; mask_count(left) > best.blocks; left ^= there) {
		there = blocks_together(e, left, ZONE_BLOCKS);
		if (mask_count(there) > best.blocks)
			best = (struct zone_share){(uint32_t)(e->address[__builtin_ctz(left)] / ZONE_BLOCKS),
						   mask_count(there)};
	}
	return best;
}

struct hole_run holes_beside(struct pool *pool, const struct cow_entry *e, unsigned count)
{
	struct hole_run best = {0};
	unsigned most = 0;
	for (uint16_t left = entry_data(e), there; mask_count(left) > most; left ^= there) {
		const uint32_t cluster = (uint32_t)(e->address[__builtin_ctz(left)] / COW_BLOCKS);
		there = blocks_together(e, left, COW_BLOCKS);
		if (mask_count(there) <= most)
			continue;
		const struct hole_run run = holes_run(pool, cluster, count);
		if (run.mask) {
			best = run;
			most = mask_count(there);
		}
	}
	return best;
}

struct hole_run holes_in_zone(struct pool *pool, const struct cow_entry *e, unsigned count)
{
	const struct zone_share share = entry_zone(e);
	for (uint32_t i = 0; share.blocks && i < ZONE_CLUSTERS; i++) {
		const struct hole_run run = holes_run(pool, share.zone * ZONE_CLUSTERS + i, count);
		if (run.mask && holes_usable(pool, run.cluster) != UINT16_MAX)
			return run;
	}
	return (struct hole_run){0};
}
