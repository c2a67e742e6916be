/*
 * old_checksums.c: the checksums of the entries that are still in an old map (I2).
 *
 * Format 3 overwrote data in place, and stored its checksum later. Its header says in which regions a crash may have come between the two.
 * Comparing those before the pool serves could take hours. So a cluster is compared whenever its entry is needed, until that has moved:
 *
 *     the table, with its journal, has               the block gets
 *     no checksum, in a page that was never summed   that of its data
 *     a checksum, and no doubt or a mark of damage   that checksum
 *     a doubt, and the data matches                  that checksum
 *     a doubt, and it does not                       CHECKSUM_INTERRUPTED
 *
 * Nobody writes a cluster whose entry is in an old map, and W2 keeps it until the record that moved it is settled. So a replay decides the same.
 */
#include "base/array.h"
#include "base/crc32c.h"
#include "data/store/migrate/import.h"
#include "data/store/placeholder.h"

#define CACHED_PAGES 256u
#define UNREAD_NS    (30 * NS_PER_S) /* then a page that could not be read is asked for again */

struct journal_entry {
	uint32_t cluster, block, sum;
};

/* One cluster, as the table has it, and then as its data decides. */
struct old_checksums {
	uint32_t sums[COW_BLOCKS];
	uint16_t unsummed, doubted;
	uint16_t interrupted; /* of the doubted blocks, those that do not match */
};

struct old_table {
	struct pool *pool;
	struct checksum_header_disk header;
	struct journal_entry *journal; /* in the order of the writes */
	size_t journal_count, journal_capacity;
	struct cached_page {
		struct checksum_page_disk *image;
		uint32_t index;
		uint64_t unread_ns; /* 0: it was read */
	} pages[CACHED_PAGES];
};

/* A record would store the loss of what is not read, so an error that may pass is waited out. */
static bool block_read(struct pool *pool, void *data, uint64_t offset_bytes)
{
	for (unsigned tries = 0; checksum_evidence_read(pool, data, offset_bytes) != 0; tries++) {
		if (tries == READ_TRIES) {
			(void)!pool_disk_check(pool); /* a disk that is away must not cost every checksum */
			return false;
		}
		fiber_sleep(READ_WAIT_NS);
	}
	return true;
}

/* ---- the header and the journal ---- */

static uint64_t table_pages(const struct pool *pool)
{
	return u64_max(table_clusters(&pool->table) * PAGES_PER_CLUSTER, 1) - 1;
}

static uint64_t slot_offset(const struct pool *pool, uint64_t slot, uint64_t *nonce)
{
	const struct table_run *run = pool->table.runs;
	for (; slot >= (uint64_t)run->count * PAGES_PER_CLUSTER; run++)
		slot -= (uint64_t)run->count * PAGES_PER_CLUSTER;
	assert(run < pool->table.runs + pool->table.run_count);
	*nonce = run->nonce;
	return (uint64_t)run->first * POOL_CLUSTER_BYTES + slot * CHECKSUM_SLOT_BYTES;
}

static bool page_is_suspect(const struct old_table *t, uint32_t index)
{
	const uint32_t region = index / le32_get(t->header.region_pages) % CHECKSUM_REGIONS;
	return (t->header.dirty[region / 8] | t->header.suspect[region / 8]) >> region % 8 & 1;
}

/* Without a valid one, every region is suspect. */
static void header_read(struct old_table *t, uint8_t *slot)
{
	const struct checksum_header_disk *newest = NULL;
	uint64_t nonce;
	const bool is_read = block_read(t->pool, slot, slot_offset(t->pool, 0, &nonce));
	for (size_t at = 0; is_read && at < CHECKSUM_SLOT_BYTES; at += CHECKSUM_HEADER_COPY_BYTES) {
		const struct checksum_header_disk *d = (const void *)(slot + at);
		if (le64_get(d->nonce) == nonce && le32_get(d->region_pages) &&
		    le32_get(d->crc) ==
			    crc32c_around(d, sizeof(*d), offsetof(struct checksum_header_disk, crc)) &&
		    (!newest || le64_get(d->sequence) > le64_get(newest->sequence)))
			newest = d;
	}
	if (newest)
		t->header = *newest;
	else
		memset(t->header.suspect, 0xff, sizeof(t->header.suspect));
}

uint32_t checksum_sector_entries(const struct checksum_sector_disk *s, uint64_t generation, uint32_t index)
{
	const uint32_t count = le16_get(s->count);
	if (le64_get(s->generation) != generation || le16_get(s->index) != index ||
	    count > CHECKSUM_SECTOR_ENTRIES ||
	    le32_get(s->crc) != crc32c_around(s, sizeof(*s), offsetof(struct checksum_sector_disk, crc)))
		return 0;
	for (uint32_t i = 0; i < count; i++)
		if (s->blocks[i] >= COW_BLOCKS)
			return 0;
	return count;
}

void old_table_learn(struct old_table *t, uint32_t cluster, unsigned block, uint32_t sum)
{
	if (!page_is_suspect(t, cluster / CHECKSUM_PAGE_CLUSTERS)) /* there the page is at least as new */
		return;
	ARRAY_MAKE_SPACE(t->journal, t->journal_count, t->journal_capacity);
	t->journal[t->journal_count++] = (struct journal_entry){cluster, block, sum};
}

/* A sector that is missing only leaves its blocks in doubt. */
static void batch_read(struct old_table *t, uint64_t generation, struct checksum_sector_disk *sectors)
{
	constexpr uint32_t slot_sectors = CHECKSUM_SLOT_BYTES / sizeof(*sectors);
	const uint64_t offset_bytes = generation % 2 * SUPER_SLOT_BYTES + SUPER_BYTES;
	for (uint32_t first = 0; first < CHECKSUM_BATCH_SECTORS; first += slot_sectors) {
		if (!block_read(t->pool, sectors, offset_bytes + first * sizeof(*sectors)))
			continue;
		for (uint32_t i = 0; i < slot_sectors; i++) {
			const struct checksum_sector_disk *s = &sectors[i];
			const uint32_t count = checksum_sector_entries(s, generation, first + i);
			for (uint32_t k = 0; k < count; k++)
				old_table_learn(t, le32_get(s->clusters[k]), s->blocks[k],
						le32_get(s->sums[k]));
		}
	}
}

static bool has_suspect_regions(const struct old_table *t)
{
	return !bytes_are_zero(t->header.dirty, sizeof(t->header.dirty)) ||
	       !bytes_are_zero(t->header.suspect, sizeof(t->header.suspect));
}

struct old_table *old_table_open(struct pool *pool, bool may_be_in_doubt)
{
	struct old_table *t = mem_zalloc(sizeof(*t));
	t->pool = pool;
	t->header.region_pages = le32_of(1);
	t->header.summed_pages = le32_of(UINT32_MAX);
	if (!may_be_in_doubt || !pool->table.run_count)
		return t;
	uint8_t *slot = page_image_alloc();
	header_read(t, slot);
	const uint64_t generation = le64_get(t->header.generation);
	for (unsigned i = 0; generation && has_suspect_regions(t) && i < 2; i++)
		batch_read(t, generation + i, (void *)slot);
	free(slot);
	return t;
}

bool old_table_is_in_doubt(const struct old_table *t)
{
	return has_suspect_regions(t) || le32_get(t->header.summed_pages) < table_pages(t->pool);
}

void old_table_free(struct old_table *t)
{
	for (size_t i = 0; i < CACHED_PAGES; i++)
		free(t->pages[i].image);
	free(t->journal);
	free(t);
}

/* ---- pages ---- */

static uint16_t marked(const struct checksum_page_disk *d, uint32_t cluster, enum checksum_mark_kind kind)
{
	uint16_t mask = 0;
	for (const struct checksum_mark_disk *m = d->marks; m < d->marks + CHECKSUM_MARKS; m++)
		if (m->place == cluster % CHECKSUM_PAGE_CLUSTERS + 64 * kind)
			mask |= le16_get(m->mask);
	return mask;
}

static const struct cached_page *page_cached(const struct old_table *t, uint32_t index)
{
	const struct cached_page *p = &t->pages[index % CACHED_PAGES];
	const bool is_fresh = !p->unread_ns || rt_now_ns(t->pool->rt) < p->unread_ns + UNREAD_NS;
	return p->image && p->index == index && is_fresh ? p : NULL;
}

/* In a page that is torn or partly damaged, a checksum that its block matches is as good as any. One that cannot be read, or belongs
 * elsewhere, has none. The result is valid until anything suspends. */
static const struct cached_page *page_load(struct old_table *t, uint32_t index)
{
	struct checksum_page_disk *d = (void *)page_image_alloc();
	uint64_t nonce = 0;
	const bool exists = index < table_pages(t->pool);
	const bool is_read = exists && block_read(t->pool, d, slot_offset(t->pool, index + 1ull, &nonce));
	const bool is_whole =
		is_read &&
		le32_get(d->crc) == crc32c_around(d, sizeof(*d), offsetof(struct checksum_page_disk, crc));
	if (!is_read || le64_get(d->nonce) != nonce || (is_whole && le32_get(d->index) != index))
		memset(d, 0, sizeof(*d));
	else if (!is_whole && le32_get(d->marks_crc) != crc32c(0, d->marks, sizeof(d->marks)))
		memset(d->marks, 0, sizeof(d->marks));

	for (size_t i = 0; page_is_suspect(t, index) && i < t->journal_count; i++) {
		const struct journal_entry *e = &t->journal[i];
		if (e->cluster / CHECKSUM_PAGE_CLUSTERS == index)
			d->sums[e->cluster % CHECKSUM_PAGE_CLUSTERS][e->block] = le32_of(e->sum);
	}
	struct cached_page *p = &t->pages[index % CACHED_PAGES];
	free(p->image);
	*p = (struct cached_page){d, index, exists && !is_read ? rt_now_ns(t->pool->rt) | 1 : 0};
	return p;
}

/* ---- clusters ---- */

static struct old_checksums stored_checksums(const struct old_table *t, const struct cached_page *p,
					     uint32_t cluster)
{
	const bool is_summed = p->index < u64_min(le32_get(t->header.summed_pages), table_pages(t->pool));
	const uint16_t damaged = marked(p->image, cluster, CHECKSUM_MARK_DAMAGED);
	struct old_checksums c = {.doubted = page_is_suspect(t, p->index)
						     ? UINT16_MAX
						     : marked(p->image, cluster, CHECKSUM_MARK_UNVERIFIED)};
	FOR_EACH_BLOCK (b, UINT16_MAX) {
		c.sums[b] = le32_get(p->image->sums[cluster % CHECKSUM_PAGE_CLUSTERS][b]);
		if (c.sums[b] == CHECKSUM_INTERRUPTED) {
			c.doubted |= (uint16_t)(1u << b);
			c.sums[b] = 0;
		} else if (!c.sums[b] && !is_summed) {
			c.unsummed |= (uint16_t)(1u << b);
		}
	}
	c.unsummed &= (uint16_t)~damaged;
	c.doubted &= (uint16_t) ~(damaged | c.unsummed);
	return c;
}

int old_checksums_load(const struct fetch *f, struct fetched *item)
{
	const uint32_t cluster = (uint32_t)item->index;
	struct pool *pool = f->pool;
	struct old_table *t = pool->import->table;
	const uint32_t index = cluster / CHECKSUM_PAGE_CLUSTERS;
	const struct cached_page *p = page_cached(t, index) ?: page_load(t, index);
	struct old_checksums *c = item->sums = mem_alloc(sizeof(*c));
	*c = stored_checksums(t, p, cluster);
	if (p->unread_ns && f->leaves_unreadable)
		return OXE_IO;
	const uint16_t compared = (c->unsummed | c->doubted) & item->blocks;
	if (!compared)
		return 0;

	const uint64_t offset_bytes = (uint64_t)cluster * POOL_CLUSTER_BYTES;
	uint8_t *data = mem_alloc_aligned(RT_IO_ALIGN, POOL_CLUSTER_BYTES);
	const bool has_all = rt_disk_read(pool->disk, data, POOL_CLUSTER_BYTES, offset_bytes) == 0;
	int err = 0;
	FOR_EACH_BLOCK (b, compared) {
		const size_t at = (size_t)b * POOL_BLOCK_BYTES;
		const uint16_t bit = (uint16_t)(1u << b);
		if (!has_all && !block_read(pool, data + at, offset_bytes + at)) {
			c->interrupted |= bit; /* if it can be read later, nothing is known of it */
			err = f->leaves_unreadable ? OXE_IO : 0;
		} else if (c->unsummed & bit) {
			c->sums[b] = cow_checksum(pool, data + at);
		} else if (!checksum_matches(c->sums[b], data + at) &&
			   !checksum_is_placeholder(checksum_crc(data + at))) {
			c->interrupted |= bit;
		}
	}
	free(data);
	pool->import->compared_clusters++;
	return err;
}

int old_checksums_find(struct fetch *f, const struct layer *l, uint32_t cluster, struct cow_entry *out)
{
	const struct old_table *t = f->pool->import->table;
	const struct cached_page *p = page_cached(t, cluster / CHECKSUM_PAGE_CLUSTERS);
	const struct old_checksums *c = NULL;
	struct old_checksums stored;
	for (size_t i = f->count; !c && i-- > 0;) {
		if (!f->items[i].is_sums || f->items[i].index != cluster)
			continue;
		if (f->items[i].err)
			return f->items[i].err;
		c = f->items[i].sums;
	}
	if (!c && p && !p->unread_ns) {
		stored = stored_checksums(t, p, cluster);
		c = (stored.unsummed | stored.doubted) & entry_data(out) ? NULL : &stored;
	}
	if (!c) {
		f->wanted = (struct fetched){.is_sums = true, .index = cluster, .blocks = entry_data(out)};
		return COW_AGAIN;
	}
	/* C10: one replica's engine cannot decide a block for another, so there the old checksum stays as the only proof. */
	FOR_EACH_BLOCK (b, entry_data(out))
		out->sum[b] = c->interrupted >> b & 1 && !l->was_shared ? CHECKSUM_INTERRUPTED : c->sums[b];
	return 0;
}
