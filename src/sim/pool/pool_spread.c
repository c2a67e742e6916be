/* pool_spread.c: see pool_spread.h. */
#include "sim/pool/pool_spread.h"

#include "data/store/page_format.h"
#include "data/store/pool.h"
#include "sim/pool/pool_value.h"

void spread_draw(struct spread *s, struct prng *rng, uint64_t model_bytes)
{
	const uint64_t leaf_bytes = (uint64_t)PAGE_ENTRIES * POOL_CLUSTER_BYTES;
	const struct {
		uint64_t bytes;
		uint32_t one_in;
	} edges[] = {
		{leaf_bytes, 2},
		{2 * GiB, 8},
		{leaf_bytes * PAGE_ENTRIES, 4},
		{4 * GiB, 2},
		{leaf_bytes * PAGE_ENTRIES * PAGE_ENTRIES, 4},
		{2 * TiB, 3},
		{16 * TiB, 2},
		{VOLUME_SIZE_MAX - 64 * MiB, 2}, /* with room to grow */
	};
	/* Most requests go to the first eighth of a volume: the bands begin there, or soon after. */
	uint64_t most_clusters = 1 + model_bytes / POOL_CLUSTER_BYTES / 32;
	uint64_t at_bytes = prng_below(rng, most_clusters + 1) * POOL_CLUSTER_BYTES;
	*s = (struct spread){0};
	for (size_t i = 0; i < ARRAY_COUNT(edges) && s->count < SPREAD_BANDS; i++) {
		if (!prng_one_in(rng, edges[i].one_in))
			continue;
		uint64_t half_bytes = (1 + prng_below(rng, most_clusters)) * POOL_CLUSTER_BYTES;
		s->bands[s->count].first = at_bytes / VALUE_BYTES;
		s->bands[s->count++].offset_bytes = edges[i].bytes - half_bytes;
		at_bytes += 2 * half_bytes;
	}
}

uint64_t spread_offset(const struct spread *s, uint64_t sector)
{
	for (uint32_t i = s->count; i-- > 0;)
		if (sector >= s->bands[i].first)
			return s->bands[i].offset_bytes + (sector - s->bands[i].first) * VALUE_BYTES;
	return sector * VALUE_BYTES;
}

uint64_t spread_size(const struct spread *s, uint64_t model_bytes)
{
	return model_bytes ? spread_offset(s, model_bytes / VALUE_BYTES - 1) + VALUE_BYTES : 0;
}

uint64_t spread_model_size(const struct spread *s, uint64_t size_bytes)
{
	uint64_t model_bytes = size_bytes;
	for (uint32_t i = 0; i < s->count && size_bytes > s->bands[i].offset_bytes; i++)
		model_bytes = s->bands[i].first * VALUE_BYTES + size_bytes - s->bands[i].offset_bytes;
	return spread_size(s, model_bytes) == size_bytes ? model_bytes : UINT64_MAX;
}

uint64_t spread_run(const struct spread *s, uint64_t first, uint64_t count)
{
	for (uint32_t i = 0; i < s->count; i++)
		if (s->bands[i].first > first)
			return u64_min(count, s->bands[i].first - first);
	return count;
}
