/* cluster_shape.c: see cluster_shape.h. */
#include "sim/cluster/cluster_shape.h"

#include "data/replica/regions.h"
#include "data/store/page_format.h"

#define ZONE_BYTES	(128 * KiB) /* on either side of an edge */
#define WINDOW_BYTES	(256 * KiB) /* the mirror rebuilds and compares by these, and the store writes by them */
#define MAP_LEAF_BYTES	((uint64_t)PAGE_FANOUT * POOL_CLUSTER_BYTES)
#define CLEAR_BYTES_MAX (96 * MiB)

/* ---- sizes ------------------------------------------------------------------------------------------------------------------ */

/* Near the size at which something changes: exactly that, a little less, so that growth crosses it, or more. */
static uint64_t size_near(struct prng *rng, uint64_t bytes)
{
	switch (prng_below(rng, 6)) {
	case 0:
		return bytes;
	case 1:
		return bytes - (1 + prng_below(rng, 256)) * POOL_BLOCK_BYTES;
	case 2:
		return bytes + (1 + prng_below(rng, 512)) * POOL_BLOCK_BYTES;
	default:
		return bytes + u64_align_up(1 + prng_below(rng, bytes / 4), POOL_BLOCK_BYTES);
	}
}

/* A rebuild takes a call for every 4 GiB of every layer, so the largest volumes are the rarest. */
static uint64_t size_draw(struct prng *rng)
{
	const struct {
		uint32_t weight;
		uint64_t bytes;
	} sizes[] = {
		{44, 6 * MiB},
		{16, MAP_LEAF_BYTES},
		{12, 64 * MiB},
		{12, MAP_LEAF_BYTES * PAGE_FANOUT},
		{60, 4 * GiB},			       /* 2^32 bytes */
		{48, (uint64_t)REPLICA_REGIONS * MiB}, /* regions grow from here on */
		{24, 64 * GiB},
		{10, MAP_LEAF_BYTES * PAGE_FANOUT * PAGE_FANOUT},
		{20, 2 * TiB}, /* 2^32 sectors */
		{9, 16 * TiB}, /* 2^32 blocks */
		{1, VOLUME_SIZE_MAX},
	};
	uint64_t pick = prng_below(rng, 256);
	size_t i = 0;
	for (; pick >= sizes[i].weight; i++)
		pick -= sizes[i].weight;
	return size_near(rng, sizes[i].bytes);
}

static void sizes_draw(struct shape *s, struct prng *rng, uint64_t size_bytes_max)
{
	do
		s->sizes[0] = u64_min(size_draw(rng), VOLUME_SIZE_MAX);
	while (s->sizes[0] > size_bytes_max || s->sizes[0] < 4 * MiB);
	for (uint32_t i = 1; i < SHAPE_SIZES; i++) {
		uint64_t before = s->sizes[i - 1];
		uint64_t step = prng_one_in(rng, 2) ? (1 + prng_below(rng, 3)) * MiB
						    : (1 + prng_below(rng, 512)) * POOL_BLOCK_BYTES;
		if (before < TiB && prng_one_in(rng, 4))
			step += before;
		s->sizes[i] = u64_min(before + step, size_bytes_max);
	}
}

/* ---- edges and zones -------------------------------------------------------------------------------------------------------- */

static void edge_add(struct shape *s, uint64_t offset_bytes)
{
	uint32_t at = 0;
	while (at < s->edge_count && s->edges[at] < offset_bytes)
		at++;
	if (offset_bytes > shape_size_max(s) || (at < s->edge_count && s->edges[at] == offset_bytes))
		return;
	assert(s->edge_count < SHAPE_EDGES_MAX);
	memmove(&s->edges[at + 1], &s->edges[at], (s->edge_count++ - at) * sizeof(*s->edges));
	s->edges[at] = offset_bytes;
}

/* Any multiple of `unit_bytes` inside the first size; 0 if there is none. */
static uint64_t multiple_draw(const struct shape *s, struct prng *rng, uint64_t unit_bytes)
{
	uint64_t count = (s->sizes[0] - 1) / unit_bytes;
	return count ? (1 + prng_below(rng, count)) * unit_bytes : 0;
}

static void edges_draw(struct shape *s, struct prng *rng)
{
	uint64_t region_bytes = (uint64_t)1 << replica_region_shift(s->sizes[0]);
	const uint64_t always[] = {0, 4 * GiB, 2 * TiB, 16 * TiB};
	const uint64_t often[] = {2 * GiB,
				  TiB,
				  8 * TiB,
				  MAP_LEAF_BYTES,
				  MAP_LEAF_BYTES * PAGE_FANOUT,
				  MAP_LEAF_BYTES * PAGE_FANOUT * PAGE_FANOUT};
	const uint64_t units[] = {
		POOL_CLUSTER_BYTES,	      MAP_LEAF_BYTES,
		MAP_LEAF_BYTES * PAGE_FANOUT, region_bytes,
		region_bytes * REGIONS_WORD,  (uint64_t)1 << replica_region_shift(shape_size_max(s))};
	for (size_t i = 0; i < ARRAY_COUNT(always); i++)
		edge_add(s, always[i]);
	for (size_t i = 0; i < ARRAY_COUNT(often); i++)
		if (prng_one_in(rng, 2))
			edge_add(s, often[i]);
	for (size_t i = 0; i < ARRAY_COUNT(units); i++)
		edge_add(s, multiple_draw(s, rng, units[i]));
	for (uint32_t i = 0; i < SHAPE_SIZES; i++)
		edge_add(s, s->sizes[i]);
	s->wide_edge = s->sizes[0] > 4 * GiB && prng_one_in(rng, 3)
			       ? 4 * GiB
			       : multiple_draw(s, rng, prng_one_in(rng, 3) ? MAP_LEAF_BYTES : region_bytes);
	edge_add(s, s->wide_edge);
}

static void zones_make(struct shape *s)
{
	for (uint32_t i = 0; i < s->edge_count; i++) {
		uint64_t edge = s->edges[i];
		uint64_t reach = ZONE_BYTES + (edge == s->wide_edge ? s->request_bytes_max / 4 * 3 : 0);
		uint64_t first = (edge - u64_min(edge, reach)) / HISTORY_SECTOR_BYTES;
		uint64_t end = u64_min(edge + reach, shape_size_max(s)) / HISTORY_SECTOR_BYTES;
		for (; s->zone_count > 0; s->zone_count--) { /* it takes in those that it touches */
			const struct history_zone *last = &s->zones[s->zone_count - 1];
			if (last->first + last->count < first)
				break;
			end = u64_max(end, last->first + last->count);
			first = u64_min(first, last->first);
		}
		s->zones[s->zone_count++] = (struct history_zone){first, end - first};
	}
}

static uint64_t edge_draw(const struct shape *s, struct prng *rng, uint64_t size_bytes)
{
	uint32_t count = 0;
	while (count < s->edge_count && s->edges[count] <= size_bytes)
		count++;
	return s->edges[prng_below(rng, count)];
}

void shape_draw(struct shape *s, struct prng *rng, uint64_t size_bytes_max, uint64_t request_bytes_max)
{
	uint64_t pick = prng_below(rng, 64);
	uint64_t request_bytes = pick < 2    ? SHAPE_REQUEST_BYTES_MAX
				 : pick < 8  ? 4 * MiB
				 : pick < 32 ? 1280 * KiB
					     : 320 * KiB;
	*s = (struct shape){.lba_bytes = prng_one_in(rng, 6) ? 4096 : 512,
			    .request_bytes_max = u64_min(request_bytes, request_bytes_max)};
	sizes_draw(s, rng, size_bytes_max);
	edges_draw(s, rng);
	zones_make(s);
	s->hot_count = SHAPE_HOT_PLACES;
	for (uint32_t i = 0; i < s->hot_count; i++)
		s->hot[i] = edge_draw(s, rng, s->sizes[0]);
	s->budget_bytes[SHAPE_WRITE] = 2 * MiB + s->request_bytes_max;
	s->budget_bytes[SHAPE_READ] = 4 * MiB + 2 * s->request_bytes_max;
	s->budget_bytes[SHAPE_CLEAR] = prng_one_in(rng, 4) ? CLEAR_BYTES_MAX : 8 * MiB;
	s->has_huge_clear = s->sizes[0] > 2 * GiB && prng_one_in(rng, 12);
}

uint64_t shape_zone_bytes(const struct shape *s)
{
	uint64_t sectors = 0;
	for (uint32_t i = 0; i < s->zone_count; i++)
		sectors += s->zones[i].count;
	return sectors * HISTORY_SECTOR_BYTES;
}

/* ---- requests --------------------------------------------------------------------------------------------------------------- */

/* In bytes. Long ones are often the longest, or about as long as a piece that some layer cuts requests into. */
static uint64_t length_draw(struct shape *s, struct prng *rng, enum shape_use use)
{
	static const uint64_t pieces[] = {POOL_CLUSTER_BYTES, 128 * KiB, WINDOW_BYTES, MiB, 2 * MiB};
	uint64_t most = use == SHAPE_CLEAR ? s->budget_bytes[use] / 2 + 1 : s->request_bytes_max;
	uint64_t len_bytes = 1 + prng_below(rng, prng_one_in(rng, 3) ? SHAPE_SMALL_BYTES : POOL_BLOCK_BYTES);
	if (!prng_one_in(rng, use == SHAPE_CLEAR ? 6 : 24))
		return len_bytes;
	if (use == SHAPE_CLEAR && s->has_huge_clear && prng_one_in(rng, 8)) {
		s->has_huge_clear = false;
		return GiB + len_bytes + prng_below(rng, MiB); /* the mirror cuts it into pieces of a GiB */
	}
	uint64_t long_bytes = pieces[prng_below(rng, ARRAY_COUNT(pieces))];
	switch (prng_below(rng, 6)) {
	case 0:
		long_bytes = most;
		break;
	case 1:
		long_bytes = 1 + prng_below(rng, most);
		break;
	case 2:
		long_bytes += len_bytes;
		break;
	case 3:
		break;
	default:
		long_bytes = 1 + prng_below(rng, 2 * POOL_CLUSTER_BYTES);
	}
	if (long_bytes > most || long_bytes > s->budget_bytes[use])
		return len_bytes;
	s->budget_bytes[use] -= long_bytes;
	return long_bytes;
}

static const struct history_zone *zone_at(const struct shape *s, uint64_t edge)
{
	const struct history_zone *zone = s->zones;
	while (zone->first + zone->count < edge / HISTORY_SECTOR_BYTES)
		zone++;
	return zone;
}

struct place shape_place(struct shape *s, struct prng *rng, enum shape_use use, uint64_t size_bytes)
{
	static const uint64_t units[] = {HISTORY_SECTOR_BYTES, POOL_BLOCK_BYTES, POOL_CLUSTER_BYTES,
					 WINDOW_BYTES};
	uint64_t align_bytes = prng_one_in(rng, 2) ? POOL_BLOCK_BYTES : s->lba_bytes;
	uint64_t len_bytes = u64_align_up(length_draw(s, rng, use), align_bytes);
	uint64_t edge = len_bytes > ZONE_BYTES && (use == SHAPE_WRITE || prng_one_in(rng, 2)) ? s->wide_edge
			: prng_one_in(rng, 3) ? edge_draw(s, rng, size_bytes)
					      : s->hot[prng_below(rng, s->hot_count)];
	const struct history_zone *zone = zone_at(s, edge);
	uint64_t low = zone->first * HISTORY_SECTOR_BYTES;
	uint64_t high = u64_min((zone->first + zone->count) * HISTORY_SECTOR_BYTES, size_bytes);
	uint64_t aim = edge;
	if (prng_one_in(rng, 3))
		aim = u64_align_down(low + prng_below(rng, high - low),
				     units[prng_below(rng, ARRAY_COUNT(units))]);
	if (use != SHAPE_WRITE) {
		low = 0;
		high = size_bytes;
	}
	if (use != SHAPE_WRITE && prng_one_in(rng, 32))
		aim = prng_below(rng, size_bytes);

	uint64_t before_bytes; /* how much of it lies before the offset that it aims at */
	switch (prng_below(rng, 6)) {
	case 0:
		before_bytes = 0;
		break;
	case 1:
		before_bytes = len_bytes;
		break;
	case 2: /* wholly on one side, so that the other side's region can be idle when a request straddles both */
		before_bytes = len_bytes + prng_below(rng, 3 * POOL_BLOCK_BYTES);
		break;
	default:
		before_bytes = prng_below(rng, len_bytes + 1);
	}
	len_bytes = u64_min(len_bytes, high - low);
	uint64_t offset_bytes = u64_align_down(aim - u64_min(aim, before_bytes), align_bytes);
	offset_bytes = u64_min(u64_max(offset_bytes, low), high - len_bytes);
	return (struct place){offset_bytes / HISTORY_SECTOR_BYTES, len_bytes / HISTORY_SECTOR_BYTES};
}
