/*
 * checksum_journal.c: makes checksums durable with each flush (C8), without a write of each page that has changed.
 *
 * The checksums of all writes are appended to a batch, and a flush first writes what is new in it. A sync starts the batch of the next generation,
 * and names that in the header once the pages are durable. So there are at most two batches that matter, and each has its own place on the disk.
 * If a batch cannot take everything, the flush does the sync itself.
 *
 * It is apart from the pool's journal because it needs no order with other records, and must never wait for a checkpoint.
 */
#include "base/crc32c.h"
#include "data/store/format3/checksum_impl.h"
#include "data/store/flush.h"
#include "data/store/super_format.h"

#define BATCH_BYTES   (CHECKSUM_BATCH_SECTORS * sizeof(struct checksum_sector_disk))
#define BATCH_ENTRIES NARROW(CHECKSUM_BATCH_SECTORS *CHECKSUM_SECTOR_ENTRIES, 70u)
#define SLOT_SECTORS  (CHECKSUM_SLOT_BYTES / sizeof(struct checksum_sector_disk))

static_assert(SUPER_BYTES + BATCH_BYTES == SUPER_SLOT_BYTES, "a batch fills the cluster of a superblock");

static uint64_t batch_offset(uint64_t generation)
{
	return generation % 2 * SUPER_SLOT_BYTES + SUPER_BYTES;
}

static uint32_t sector_crc(const struct checksum_sector_disk *s)
{
	return crc32c_around(s, sizeof(*s), offsetof(struct checksum_sector_disk, crc));
}

/* ---- reading back ---- */

uint32_t checksum_sector_entries(const struct checksum_sector_disk *s, uint64_t generation, uint32_t index)
{
	const uint32_t count = le16_get(s->count);
	if (le64_get(s->generation) != generation || le16_get(s->index) != index ||
	    count > CHECKSUM_SECTOR_ENTRIES || le32_get(s->crc) != sector_crc(s))
		return 0;
	for (uint32_t i = 0; i < count; i++)
		if (s->blocks[i] >= CHECKSUM_BLOCKS)
			return 0;
	return count;
}

/* In other regions the pages, with the log, are at least as new. A sector that is missing only leaves its blocks unverified. */
static void sector_replay(struct checksums *cs, const struct checksum_sector_disk *s, uint32_t count)
{
	struct checksum_page *pages[CHECKSUM_SECTOR_ENTRIES];
	for (uint32_t i = 0; i < count; i++) { /* they are loaded together */
		const uint32_t index = le32_get(s->clusters[i]) / CHECKSUM_PAGE_CLUSTERS;
		const bool is_wanted =
			index < cs->page_count && regions_have(&cs->suspect, region_of_page(cs, index));
		pages[i] = is_wanted ? checksum_page_pin(cs, index) : NULL;
	}
	for (uint32_t i = 0; i < count; i++) {
		const uint32_t cluster = le32_get(s->clusters[i]), sum = le32_get(s->sums[i]);
		if (!pages[i])
			continue;
		struct checksum_page *p = checksum_page_get(cs, pages[i]->index);
		/* The write may not have landed, so known damage stays known. */
		const bool is_damaged =
			checksum_block_is_marked(p, cluster, s->blocks[i], CHECKSUM_MARK_DAMAGED);
		if (checksum_page_sum(p, cluster, s->blocks[i]) != sum) /* else it keeps a later mark */
			checksum_page_set(p, cluster, s->blocks[i], sum);
		if (is_damaged)
			(void)checksum_block_mark(p, cluster, s->blocks[i], CHECKSUM_MARK_DAMAGED);
		checksum_page_unpin(p);
		checksum_page_unpin(pages[i]);
	}
}

static void batch_replay(struct checksums *cs, uint64_t generation)
{
	struct checksum_sector_disk *sectors = (struct checksum_sector_disk *)page_image_alloc();
	for (uint32_t first = 0; first < CHECKSUM_BATCH_SECTORS; first += SLOT_SECTORS) {
		const uint64_t offset_bytes = batch_offset(generation) + first * sizeof(*sectors);
		if (checksum_evidence_read(cs->pool, sectors, offset_bytes) != 0)
			continue;
		for (uint32_t i = 0; i < SLOT_SECTORS; i++)
			sector_replay(cs, &sectors[i],
				      checksum_sector_entries(&sectors[i], generation, first + i));
	}
	free(sectors);
}

void checksum_journal_open(struct checksums *cs)
{
	const bool is_clean = regions_are_none(&cs->dirty) && regions_are_none(&cs->suspect);
	cs->was_interrupted = !regions_are_none(&cs->suspect);
	if (cs->header_generation && !regions_are_none(&cs->suspect)) {
		batch_replay(cs, cs->header_generation);
		batch_replay(cs, cs->header_generation + 1);
	}
	for (size_t i = 0; i < ARRAY_COUNT(cs->batches); i++)
		cs->batches[i].sectors = mem_alloc(BATCH_BYTES);
	/* Nothing on the disk may pass for a batch of this life. If the old ones are needed, the gap makes the first flush do a sync. Otherwise
	 * the next header names the new one, and that precedes any write of data (C1). */
	cs->generation = cs->header_generation + 2 + (rt_random_u64(cs->pool->rt) >> 24);
	if (is_clean)
		cs->header_generation = cs->generation;
}

void checksum_journal_close(struct checksums *cs)
{
	for (size_t i = 0; i < ARRAY_COUNT(cs->batches); i++)
		free(cs->batches[i].sectors);
}

/* ---- appending ---- */

void checksum_journal_begin(struct checksums *cs, struct checksum_write *w)
{
	struct checksum_batch *b = &cs->batches[cs->generation % 2];
	b->is_incomplete |= b->count + (unsigned)__builtin_popcount(w->mask) > BATCH_ENTRIES;
	for (unsigned left = w->mask; left && !b->is_incomplete; left &= left - 1) {
		struct checksum_sector_disk *s = &b->sectors[b->count / CHECKSUM_SECTOR_ENTRIES];
		const uint32_t i = b->count++ % CHECKSUM_SECTOR_ENTRIES;
		if (i == 0)
			*s = (struct checksum_sector_disk){.generation = le64_of(cs->generation),
							   .index = le16_of((uint16_t)(s - b->sectors))};
		s->clusters[i] = le32_of(w->cluster);
		s->blocks[i] = (uint8_t)__builtin_ctz(left);
		s->sums[i] = le32_of(w->sums[s->blocks[i]]);
		s->count = le16_of((uint16_t)(i + 1));
	}
	w->generation = cs->generation;
	w->batch_end = b->count;
}

void checksum_journal_end(struct checksums *cs, struct checksum_write *w, int err)
{
	/* Its checksums have changed; or a sync began meanwhile, which drops its batch although the pages lacked them. */
	if (err || w->generation != cs->generation)
		checksum_journal_begin(cs, w);
	struct checksum_batch *b = &cs->batches[cs->generation % 2];
	b->needed = (uint32_t)u64_max(b->needed, w->batch_end);
}

void checksum_journal_bypass(struct checksums *cs)
{
	cs->batches[cs->generation % 2].is_incomplete = true;
	cs->has_news = true;
	checksum_sync_poll(cs);
}

/* While nobody flushes, a batch may as well overflow. */
bool checksum_journal_is_filling(const struct checksums *cs)
{
	const struct checksum_batch *b = &cs->batches[cs->generation % 2];
	return b->stored && (b->is_incomplete || b->count >= BATCH_ENTRIES / 4 * 3);
}

uint64_t checksum_journal_cut(struct checksums *cs)
{
	struct checksum_batch *b = &cs->batches[++cs->generation % 2];
	*b = (struct checksum_batch){.sectors = b->sectors};
	return cs->generation;
}

/* ---- writing ---- */

static bool batch_matters(const struct checksums *cs, uint64_t generation)
{
	return generation - cs->header_generation <= cs->generation - cs->header_generation;
}

/* Writes the batch at least up to entry `end`. False: only a sync helps. */
static bool batch_write(struct checksums *cs, uint64_t generation, uint32_t end)
{
	struct checksum_batch *b = &cs->batches[generation % 2];
	const bool has_lock = b->stored < end;
	if (has_lock)
		fmutex_lock(&cs->journal_lock);
	const bool has_place = cs->generation - cs->header_generation <= 1;
	if (has_place && batch_matters(cs, generation) && !b->is_incomplete && b->stored < end) {
		assert(has_lock && end <= b->count);
		const uint32_t count = b->count;
		const uint64_t first = u64_align_down(b->stored / CHECKSUM_SECTOR_ENTRIES, SLOT_SECTORS);
		const uint64_t sectors = u64_div_up(count, CHECKSUM_SECTOR_ENTRIES) - first;
		const uint64_t len_bytes = u64_align_up(sectors, SLOT_SECTORS) * sizeof(*b->sectors);
		/* A copy, because the last sector goes on changing. */
		struct checksum_sector_disk *copy = mem_alloc_aligned(RT_IO_ALIGN, len_bytes);
		memcpy(copy, b->sectors + first, sectors * sizeof(*copy));
		memset(copy + sectors, 0, len_bytes - sectors * sizeof(*copy));
		for (uint64_t i = 0; i < sectors; i++)
			copy[i].crc = le32_of(sector_crc(&copy[i]));
		const int err = rt_disk_write(cs->pool->disk, copy, len_bytes,
					      batch_offset(generation) + first * sizeof(*copy), 0);
		free(copy);
		if (cs->generation - generation <= 1) { /* else a later generation has its memory */
			b->stored = count;
			b->is_incomplete |= err != 0;
		}
	}
	if (has_lock)
		fmutex_unlock(&cs->journal_lock);
	return !batch_matters(cs, generation) ||
	       (cs->generation - cs->header_generation <= 1 && !b->is_incomplete && b->stored >= end);
}

void checksum_writes_hurry(struct pool *pool)
{
	struct checksums *cs = pool->checksums;
	if (cs && !pool->failed && !flush_is_crowded(pool->flush))
		(void)batch_write(cs, cs->generation, cs->batches[cs->generation % 2].count);
}

void checksums_store(struct pool *pool)
{
	struct checksums *cs = pool->checksums;
	if (!cs || !(cs->is_open || cs->has_recovered) || pool->failed)
		return;
	const uint64_t generation = cs->generation;
	const uint32_t needed = cs->batches[generation % 2].needed;
	group_add(&cs->fibers, 1);
	if ((batch_matters(cs, generation - 1) &&
	     !batch_write(cs, generation - 1, cs->batches[(generation - 1) % 2].needed)) ||
	    !batch_write(cs, generation, needed)) {
		fmutex_lock(&cs->sync_lock);
		/* A sync that was under way may have been enough. One that fails has failed the pool, or left regions suspect. */
		if (batch_matters(cs, generation - 1) || !batch_write(cs, generation, needed))
			(void)!checksum_sync(cs, CHECKSUM_IDLE_NS);
		fmutex_unlock(&cs->sync_lock);
	}
	group_done(&cs->fibers);
}
