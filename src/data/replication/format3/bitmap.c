/*
 * bitmap.c: the write-intent bitmap (V6). A write to a region that is not active wants it, and waits until every
 * active replica has stored it.
 *
 * Each update costs every replica a flush. So more is marked than is wanted, ahead of scattered writes and of
 * streams. That is always safe, and costs only a longer resync after a crash.
 */
#include "data/replication/format3/private.h"

#define BURST_UPDATES	   32u /* before scattered writes are marked ahead */
#define BURST_BUSY_ONE_IN  10u /* a burst lasts while the bitmap is being updated for this share of the time */
#define AREA_PARTS	   16u
#define STREAM_REGIONS	   4u /* written in a row, which makes a stream */
#define STREAM_AHEAD_BYTES (64 * MiB)

/* A replica that has no space even for the bitmap ends the request. */
int bitmap_wait(struct mirror *m, uint64_t offset_bytes, uint64_t len_bytes)
{
	struct bitmap *b = &m->format3_state->bitmap;
	const uint64_t failures = b->failures;
	while (!changes_are_covered(m, offset_bytes, len_bytes)) {
		if (mirror_over(m) || b->failures != failures)
			return mirror_over(m) ?: b->err;
		regions_add_range(&b->wanted, region_shift(m), offset_bytes, offset_bytes + len_bytes);
		mirror_kick(m);
		waitq_wait(&m->intents_changed);
	}
	return 0;
}

bool bitmap_is_wanted(const struct mirror *m)
{
	return !regions_empty(&m->format3_state->bitmap.wanted);
}

void bitmap_reset(struct mirror *m, bool is_renumbered)
{
	struct bitmap *b = &m->format3_state->bitmap;
	if (is_renumbered) { /* whoever waits asks again */
		b->wanted = (struct replica_regions){{0}};
		waitq_wake_all(&m->intents_changed);
	} else {
		free(b->burst.missed);
		b->burst = (struct burst){0};
	}
}

/* Did writes wait in three quarters of the parts of this area? One that the volume's end cuts to less than half
 * is not judged. */
static bool area_is_scattered(const struct burst *burst, uint32_t first, uint32_t end, uint32_t part_regions)
{
	uint32_t parts = 0, hit = 0;
	for (uint32_t at = first; at < end; at += part_regions, parts++)
		hit += regions_any(burst->missed, at, (uint32_t)u64_min(at + part_regions, end) - 1);
	return parts >= AREA_PARTS / 2 && 4 * hit >= 3 * parts;
}

/* Adds, for each wanted region, the largest aligned area around it over which the burst is scattered. So a
 * workload that keeps to a part of the volume marks little beyond what it would have reached. */
static void wanted_widen(struct bitmap *b, uint32_t count)
{
	for (uint32_t r = regions_next(&b->wanted, 0), next; r < count; r = regions_next(&b->wanted, next)) {
		next = r + 1;
		for (uint32_t span = REPLICA_REGIONS; span >= AREA_PARTS; span /= 2) {
			const uint32_t first = r / span * span, end = (uint32_t)u64_min(first + span, count);
			if (!area_is_scattered(&b->burst, first, end, span / AREA_PARTS))
				continue;
			for (next = first; next < end; next++)
				regions_add(&b->wanted, next);
			break;
		}
	}
}

/* A stream would wait for a flush at each region. So it gets as many ahead as it has just written. */
static void wanted_extend(const struct mirror *m, struct bitmap *b, uint32_t count)
{
	const uint32_t most = (uint32_t)(STREAM_AHEAD_BYTES >> region_shift(m));
	for (uint32_t r = regions_next(&b->wanted, 0), next; r < count; r = regions_next(&b->wanted, next)) {
		uint32_t behind = 0;
		while (behind < u64_min(most, r) && regions_has(&m->changes->active, r - behind - 1) &&
		       regions_has(&m->changes->used, r - behind - 1))
			behind++;
		const uint32_t ahead = behind >= u64_min(STREAM_REGIONS, most) ? behind : 0;
		for (next = r + 1; next < count && next <= r + ahead; next++)
			regions_add(&b->wanted, next);
	}
}

void bitmap_update(struct mirror *m)
{
	struct bitmap *b = &m->format3_state->bitmap;
	const uint64_t began_ns = mirror_now_ns(m);
	const uint32_t count = region_of(m, volume_size(m) - 1) + 1;
	if (began_ns > b->burst.until_ns || !b->burst.missed) {
		free(b->burst.missed);
		b->burst =
			(struct burst){.until_ns = began_ns, .missed = mem_zalloc(sizeof(*b->burst.missed))};
	}
	regions_or(b->burst.missed, &b->wanted);
	if (++b->burst.updates > BURST_UPDATES)
		wanted_widen(b, count);
	wanted_extend(m, b, count);

	const struct replica_regions wanted = b->wanted;
	b->wanted = (struct replica_regions){{0}};
	const int err = changes_regions_add(m, &wanted);
	b->burst.until_ns += BURST_BUSY_ONE_IN * (mirror_now_ns(m) - began_ns);
	if (err && err != OXE_BUSY) { /* after OXE_BUSY they ask again */
		b->failures++;
		b->err = err;
	}
	waitq_wake_all(&m->intents_changed);
}
