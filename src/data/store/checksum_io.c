/* checksum_io.c: checksums on the data path. See checksum.h. */
#include "base/crc32c.h"
#include "base/log.h"
#include "data/store/checksum_impl.h"

#define PAGE_COVERS_BYTES ((uint64_t)CHECKSUM_PAGE_CLUSTERS * POOL_CLUSTER_BYTES)

static_assert(CHECKSUM_BLOCKS * POOL_BLOCK_BYTES == POOL_CLUSTER_BYTES, "a checksum for each block");

void checksums_compute(const uint8_t *data, unsigned count, uint32_t *sums)
{
	crc32c_each(data, POOL_BLOCK_BYTES, count, sums);
	for (unsigned i = 0; i < count; i++)
		if (sums[i] == CHECKSUM_UNKNOWN)
			sums[i] = 1;
}

/* ---- writing ---- */

int checksum_write_prepare(struct pool *pool, struct checksum_write *w, uint32_t cluster, uint16_t mask)
{
	struct checksums *cs = pool->checksums;
	uint32_t index = cluster / CHECKSUM_PAGE_CLUSTERS;
	w->page = NULL;
	if (!cs || index >= cs->page_count)
		return 0;
	int err = checksum_pages_throttle(cs);
	if (err)
		return err;
	uint32_t region = region_of_page(cs, index);
	struct checksum_page *p = checksum_page_get(cs, index);
	cs->regions[region].writers++;
	checksum_blocks_lock(p, cluster, mask);
	w->page = p;
	w->cluster = cluster;
	w->mask = mask;
	w->has_begun = false;
	err = checksum_region_dirty(cs, region);
	if (err)
		checksum_write_end(pool, w, err);
	return err;
}

/* The page keeps the old checksums meanwhile: a read that sees the old data matches them, and any other is repeated (C6). */
void checksum_write_begin(struct pool *pool, struct checksum_write *w, const uint8_t *data)
{
	if (!w->page)
		return;
	assert(!w->has_begun);
	w->has_begun = true;
	checksums_compute(data, (unsigned)__builtin_popcount(w->mask), &w->sums[__builtin_ctz(w->mask)]);
	checksum_log_begin(pool->checksums, w);
}

void checksum_write_end(struct pool *pool, struct checksum_write *w, int err)
{
	struct checksums *cs = pool->checksums;
	struct checksum_page *p = w->page;
	if (!p)
		return;
	struct checksum_region *region = &cs->regions[region_of_page(cs, p->index)];
	if (MUTANT(CHECKSUM_MUTANT_FAILED_WRITE_TRUSTED))
		err = 0;
	if (w->has_begun) {
		for (unsigned left = w->mask; left; left &= left - 1) {
			unsigned block = (unsigned)__builtin_ctz(left);
			checksum_page_set(p, w->cluster, block, err ? CHECKSUM_UNKNOWN : w->sums[block]);
		}
		checksum_log_end(cs, w, err);
		cs->writes++;
	}
	region->writers--;
	region->writes++;
	region->written_ns = rt_now_ns(pool->rt);
	checksum_blocks_unlock(p, w->cluster, w->mask);
	checksum_page_unpin(p);
	w->page = NULL;
	checksum_sync_poll(cs);
}

/* ---- reading ---- */

void checksum_prefetch(struct pool *pool, uint64_t offset_bytes, uint64_t len_bytes)
{
	struct checksums *cs = pool->checksums;
	uint64_t last = (offset_bytes + len_bytes - 1) / PAGE_COVERS_BYTES;
	for (uint64_t i = offset_bytes / PAGE_COVERS_BYTES; cs && i <= last && i < cs->page_count; i++)
		checksum_page_unpin(checksum_page_pin(cs, (uint32_t)i));
}

static bool block_is_accepted(struct checksum_page *p, uint64_t block, uint32_t found)
{
	uint32_t slot = block / CHECKSUM_BLOCKS % CHECKSUM_PAGE_CLUSTERS;
	uint32_t expected = le32_get(p->image->sums[slot][block % CHECKSUM_BLOCKS]);
	if (regions_have(&p->cs->suspect, region_of_page(p->cs, p->index))) /* C5 */
		return true;
	if (expected == CHECKSUM_UNKNOWN) {
		if (!(p->locked[slot] >> block % CHECKSUM_BLOCKS & 1))
			checksum_scan_fill(p);
		return true;
	}
	return found == expected;
}

/* A damaged block is read several times before it is repaired, and a bad disk has thousands. */
static void damage_note(struct checksums *cs, uint64_t block)
{
	uint64_t now_ns = rt_now_ns(cs->pool->rt);
	for (unsigned i = 0; i < CHECKSUM_ERRORS_REMEMBERED; i++)
		if (cs->error_blocks[i] == block)
			return;
	cs->error_blocks[cs->errors++ % CHECKSUM_ERRORS_REMEMBERED] = block;
	if (cs->errors > 1 && now_ns - cs->error_logged_ns < NS_PER_S)
		return;
	cs->error_logged_ns = now_ns;
	LOG_ERROR("pool.checksum_error", "the disk returned data that does not match its checksum",
		  F_UUID("pool", &cs->pool->ident.id), F_STR("path", rt_disk_info(cs->pool->disk)->path),
		  F_U64("disk_offset", block * POOL_BLOCK_BYTES), F_U64("errors", cs->errors));
}

/* C6 */
static int block_read_again(struct checksum_page *p, uint64_t block, uint8_t *data)
{
	uint32_t cluster = (uint32_t)(block / CHECKSUM_BLOCKS), found = CHECKSUM_UNKNOWN;
	uint16_t mask = (uint16_t)(1u << block % CHECKSUM_BLOCKS);
	if (MUTANT(CHECKSUM_MUTANT_NO_SECOND_READ))
		return OXE_IO;
	checksum_blocks_lock(p, cluster, mask);
	int err = rt_disk_read(p->cs->pool->disk, data, POOL_BLOCK_BYTES, block * POOL_BLOCK_BYTES);
	if (!err)
		checksums_compute(data, 1, &found);
	if (!err && !block_is_accepted(p, block, found)) {
		damage_note(p->cs, block);
		err = OXE_IO;
	}
	checksum_blocks_unlock(p, cluster, mask);
	return err;
}

int checksum_verify(struct pool *pool, uint64_t offset_bytes, uint8_t *data, uint64_t len_bytes)
{
	struct checksums *cs = pool->checksums;
	const uint64_t page_blocks = PAGE_COVERS_BYTES / POOL_BLOCK_BYTES;
	uint64_t block = u64_div_up(offset_bytes, POOL_BLOCK_BYTES);
	uint64_t end =
		cs ? u64_min((offset_bytes + len_bytes) / POOL_BLOCK_BYTES, cs->page_count * page_blocks) : 0;
	int err = 0;
	if (MUTANT(CHECKSUM_MUTANT_READ_UNVERIFIED))
		return 0;
	while (!err && block < end) {
		struct checksum_page *p = checksum_page_get(cs, (uint32_t)(block / page_blocks));
		/* Several at a time: what the disk has just delivered is in no CPU cache, and is fetched twice as fast so. */
		const unsigned count = (unsigned)u64_min(u64_min(end, (p->index + 1) * page_blocks) - block,
							 CHECKSUM_BLOCKS);
		uint8_t *first = data + (block * POOL_BLOCK_BYTES - offset_bytes);
		uint32_t found[CHECKSUM_BLOCKS];
		checksums_compute(first, count, found);
		for (unsigned i = 0; !err && i < count; i++, block++)
			if (!block_is_accepted(p, block, found[i]))
				err = block_read_again(p, block, first + (size_t)i * POOL_BLOCK_BYTES);
		checksum_page_unpin(p);
	}
	return err;
}
