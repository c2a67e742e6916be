/* checksum_io.c: checksums on the data path. See checksum.h. */
#include "base/crc32c.h"
#include "base/log.h"
#include "data/store/format3/checksum_impl.h"
#include "data/store/format3/resolve.h"
#include "data/store/job.h"
#include "data/store/vol.h"

#define PAGE_COVERS_BYTES ((uint64_t)CHECKSUM_PAGE_CLUSTERS * POOL_CLUSTER_BYTES)
#define REPORT_GAP_BYTES  MiB

static_assert(CHECKSUM_BLOCKS * POOL_BLOCK_BYTES == POOL_CLUSTER_BYTES, "a checksum for each block");

/* ---- writing ---- */

static int write_prepare(struct pool *pool, struct checksum_write *w, uint32_t cluster, uint16_t mask,
			 bool is_overwrite)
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
	struct checksum_page *p = checksum_page_pin(cs, index);
	/* Only the page tells whether its place must be reserved. An earlier write of these blocks has done that, unless a power cut undid it. */
	w->awaits_page = is_overwrite && p->is_loading && !regions_have(&cs->suspect, region);
	if (!w->awaits_page)
		checksum_page_wait(p);
	cs->regions[region].writers++;
	checksum_blocks_lock(p, cluster, mask);
	w->page = p;
	w->cluster = cluster;
	w->mask = mask;
	w->overwritten = 0;
	w->has_begun = false;
	err = checksum_page_reserve(p);
	if (!err)
		err = checksum_region_dirty(cs, region);
	if (err)
		checksum_write_end(pool, w, err);
	return err;
}

int checksum_write_prepare(struct pool *pool, struct checksum_write *w, uint32_t cluster, uint16_t mask)
{
	return write_prepare(pool, w, cluster, mask, false);
}

int checksum_overwrite_prepare(struct pool *pool, struct checksum_write *w, uint32_t cluster, uint16_t mask)
{
	return write_prepare(pool, w, cluster, mask, true);
}

/* The page keeps the old checksums meanwhile: a read that sees the old data matches them, and any other is repeated (C6). */
void checksum_write_begin(struct pool *pool, struct checksum_write *w, const uint8_t *data)
{
	if (!w->page)
		return;
	assert(!w->has_begun);
	w->has_begun = true;
	if (data) {
		checksums_compute(data, (unsigned)__builtin_popcount(w->mask),
				  &w->sums[__builtin_ctz(w->mask)]);
		w->damaged = w->unverified = 0;
	}
	checksum_log_begin(pool->checksums, w);
	checksum_journal_begin(pool->checksums, w);
}

/* A copied block that does not match is known in its new place, and is not counted again there. */
static void mark_move(struct checksum_write *w, unsigned block)
{
	struct checksums *cs = w->page->cs;
	if (w->unverified >> block & 1) {
		if (!checksum_block_mark(w->page, w->cluster, block, CHECKSUM_MARK_UNVERIFIED))
			checksum_page_set(w->page, w->cluster, block, CHECKSUM_INTERRUPTED);
		/* The log cannot carry the mark, and a replay of the old checksum alone would make it damage. */
		w->sums[block] = CHECKSUM_INTERRUPTED;
		checksum_journal_bypass(cs);
		return;
	}
	(void)checksum_block_mark(w->page, w->cluster, block, CHECKSUM_MARK_DAMAGED);
	for (unsigned i = 0; !w->is_placeholder && i < CHECKSUM_ERRORS_REMEMBERED; i++)
		if (cs->error_blocks[i] == (uint64_t)w->from_cluster * CHECKSUM_BLOCKS + block)
			cs->error_blocks[i] = (uint64_t)w->cluster * CHECKSUM_BLOCKS + block;
}

/* Which blocks in use a failed write has not changed, as on a full file system. Their checksums replace those of the write. A block that never had
 * one proves nothing, so it counts only for lack of space, which does not tear a block. */
static uint16_t intact_blocks_find(struct pool *pool, struct checksum_write *w, int err)
{
	const unsigned first = (unsigned)__builtin_ctz(w->mask),
		       count = (unsigned)__builtin_popcount(w->mask);
	uint8_t *data = io_alloc(POOL_CLUSTER_BYTES);
	uint16_t intact = 0;
	if (data && rt_disk_read(pool->disk, data, count * POOL_BLOCK_BYTES,
				 (uint64_t)w->cluster * POOL_CLUSTER_BYTES + first * POOL_BLOCK_BYTES) == 0) {
		checksums_compute(data, count, &w->sums[first]);
		for (unsigned block = first; block < first + count; block++)
			if (checksum_block_state(w->page, w->cluster, block, w->sums[block]) == BLOCK_RIGHT &&
			    (err == OXE_NOSPC ||
			     checksum_page_sum(w->page, w->cluster, block) != CHECKSUM_UNKNOWN))
				intact |= block_mask(block, block);
	}
	free(data);
	return intact & w->overwritten;
}

void checksum_write_end(struct pool *pool, struct checksum_write *w, int err)
{
	struct checksums *cs = pool->checksums;
	struct checksum_page *p = w->page;
	if (!p)
		return;
	struct checksum_region *region = &cs->regions[region_of_page(cs, p->index)];
	if (w->has_begun) {
		if (w->awaits_page) /* its blocks stay locked (C6), and its entries in the log in flight (C3) */
			checksum_page_wait(p);
		const uint16_t intact =
			err && w->overwritten && !pool->failed ? intact_blocks_find(pool, w, err) : 0;
		for (unsigned left = w->mask; left; left &= left - 1) {
			unsigned block = (unsigned)__builtin_ctz(left);
			if (unlikely(intact >> block & 1)) {
				checksum_page_set(p, w->cluster, block, w->sums[block]);
				continue;
			}
			/* A failed write must not turn known damage into something that may be accepted. */
			if (err && checksum_block_is_marked(p, w->cluster, block, CHECKSUM_MARK_DAMAGED)) {
				w->sums[block] = checksum_page_sum(p, w->cluster, block);
				continue;
			}
			if (err)
				w->sums[block] = CHECKSUM_INTERRUPTED;
			/* The old checksum still proves the old data: for a repair, or if the block could not be read just now.
			 * The log and the journal cannot carry a mark, so they are told the worst. */
			if (err && w->overwritten >> block & 1 &&
			    checksum_page_sum(p, w->cluster, block) != CHECKSUM_UNKNOWN &&
			    checksum_block_mark_in_page(p, w->cluster, block, CHECKSUM_MARK_UNVERIFIED))
				continue;
			checksum_page_set(p, w->cluster, block, w->sums[block]);
			if (unlikely((w->damaged | w->unverified) >> block & 1) && !err)
				mark_move(w, block);
		}
		checksum_log_end(cs, w);
		checksum_journal_end(cs, w, err);
		cs->writes++;
		cs->failed_writes += err != 0;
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

void checksum_report_log(struct checksums *cs)
{
	struct checksum_report *r = &cs->report;
	if (r->blocks)
		LOG_WARN("block.unverified",
			 "accepted blocks that do not match their checksums, because a crash or a failed "
			 "write may have interrupted them",
			 F_UUID("volume", &r->volume_id), F_UUID("pool", &cs->pool->ident.id),
			 F_U64("offset", r->begin_bytes), F_U64("bytes", r->end_bytes - r->begin_bytes),
			 F_U64("blocks", r->blocks));
	r->blocks = 0;
}

/* Blocks near each other share a line of the log. */
static void report_add(struct checksums *cs, const struct uuid *id, uint64_t offset_bytes)
{
	struct checksum_report *r = &cs->report;
	if (!uuid_equal(&r->volume_id, id) || offset_bytes < r->end_bytes ||
	    offset_bytes > r->end_bytes + REPORT_GAP_BYTES)
		checksum_report_log(cs);
	if (!r->blocks)
		*r = (struct checksum_report){.volume_id = *id, .begin_bytes = offset_bytes};
	r->end_bytes = offset_bytes + POOL_BLOCK_BYTES;
	r->blocks++;
	cs->accepted_blocks++;
}

/* C6. The caller has locked the block. */
static int block_read_again(struct checksum_page *p, uint32_t cluster, unsigned block, uint8_t *data,
			    uint32_t *found, enum block_state *state)
{
	const uint64_t number = (uint64_t)cluster * CHECKSUM_BLOCKS + block;
	int err = rt_disk_read(p->cs->pool->disk, data, POOL_BLOCK_BYTES, number * POOL_BLOCK_BYTES);
	if (err)
		return err;
	checksums_compute(data, 1, found);
	*state = checksum_block_state(p, cluster, block, *found);
	/* A failed write has left it alone, so a later mismatch is damage. */
	if (*state == BLOCK_RIGHT && checksum_block_is_marked(p, cluster, block, CHECKSUM_MARK_UNVERIFIED))
		checksum_page_set(p, cluster, block, *found);
	if (*state == BLOCK_DAMAGED && !checksum_is_placeholder(*found))
		damage_note(p->cs, number);
	if (*state == BLOCK_DAMAGED && !p->is_unread)
		(void)checksum_block_mark(p, cluster, block, CHECKSUM_MARK_DAMAGED);
	return 0;
}

static int block_decide(struct checksum_page *p, uint32_t cluster, unsigned block, uint8_t *data,
			const struct checksum_reader *reader)
{
	struct checksums *cs = p->cs;
	const uint16_t mask = (uint16_t)(1u << block);
	enum block_state state = BLOCK_DAMAGED;
	uint32_t found;
	const uint64_t offset_bytes = reader->offset_bytes + (uint64_t)(data - reader->data);
	const bool may_accept = reader->vol && !reader->vol->refuses_unverified &&
				!checksum_block_is_shared(reader->vol, offset_bytes, cluster);
	checksum_blocks_lock(p, cluster, mask);
	int err = block_read_again(p, cluster, block, data, &found, &state);
	if (state == BLOCK_UNVERIFIED && may_accept) { /* C5 */
		checksum_page_set(p, cluster, block, found);
		report_add(cs, &reader->vol->info.id, offset_bytes);
		checksum_journal_bypass(cs);
		if (cs->pool->jobs->stuck_err) /* a flatten may have stopped at this block */
			jobs_kick(cs->pool->jobs);
		state = BLOCK_RIGHT;
	}
	checksum_blocks_unlock(p, cluster, mask);
	return err ? err : state == BLOCK_RIGHT ? 0 : OXE_IO;
}

int checksum_copy_read(struct pool *pool, uint32_t cluster, uint16_t mask, uint8_t *data,
		       struct checksum_write *w)
{
	struct checksums *cs = pool->checksums;
	uint32_t *sums = w->sums;
	w->from_cluster = cluster;
	w->damaged = w->unverified = 0;
	const unsigned first = (unsigned)__builtin_ctz(mask), count = (unsigned)__builtin_popcount(mask);
	int err = rt_disk_read(pool->disk, data, count * POOL_BLOCK_BYTES,
			       (uint64_t)cluster * POOL_CLUSTER_BYTES + first * POOL_BLOCK_BYTES);
	if (err || !cs)
		return err;
	checksums_compute(data, count, &sums[first]);
	if (cluster / CHECKSUM_PAGE_CLUSTERS >= cs->page_count)
		return 0;
	struct checksum_page *p = checksum_page_get(cs, cluster / CHECKSUM_PAGE_CLUSTERS);
	checksum_blocks_lock(p, cluster, mask);
	for (unsigned block = first; !err && block < first + count; block++, data += POOL_BLOCK_BYTES) {
		enum block_state state = checksum_block_state(p, cluster, block, sums[block]);
		if (state != BLOCK_RIGHT)
			err = p->is_unread ? OXE_IO
					   : block_read_again(p, cluster, block, data, &sums[block], &state);
		if (state == BLOCK_RIGHT)
			continue;
		sums[block] = checksum_page_sum(p, cluster, block);
		if (state == BLOCK_DAMAGED)
			w->damaged |= (uint16_t)(1u << block);
		else if (sums[block] == CHECKSUM_UNKNOWN)
			sums[block] = CHECKSUM_INTERRUPTED; /* as in the scan */
		else
			w->unverified |= (uint16_t)(1u << block);
		/* Its new place may be one where the table would not tell. */
		if ((uint64_t)cs->summed_pages * CHECKSUM_PAGE_CLUSTERS < pool->cluster_count)
			err = OXE_IO;
	}
	checksum_blocks_unlock(p, cluster, mask);
	checksum_page_unpin(p);
	return err;
}

int checksum_verify(struct pool *pool, uint64_t offset_bytes, uint8_t *data, uint64_t len_bytes,
		    const struct checksum_reader *reader)
{
	struct checksums *cs = pool->checksums;
	const uint64_t page_blocks = PAGE_COVERS_BYTES / POOL_BLOCK_BYTES;
	uint64_t block = u64_div_up(offset_bytes, POOL_BLOCK_BYTES);
	uint64_t end =
		cs ? u64_min((offset_bytes + len_bytes) / POOL_BLOCK_BYTES, cs->page_count * page_blocks) : 0;
	int err = 0;
	while (!err && block < end) {
		struct checksum_page *p = checksum_page_get(cs, (uint32_t)(block / page_blocks));
		/* Several at a time: what the disk has just delivered is in no CPU cache, and is fetched twice as fast so. */
		const unsigned count = (unsigned)u64_min(u64_min(end, (p->index + 1) * page_blocks) - block,
							 CHECKSUM_BLOCKS);
		uint8_t *first = data + (block * POOL_BLOCK_BYTES - offset_bytes);
		uint32_t found[CHECKSUM_BLOCKS];
		checksums_compute(first, count, found);
		const bool has_marks = checksum_page_has_marks(p);
		for (unsigned i = 0; !err && i < count; i++, block++) {
			const uint32_t cluster = (uint32_t)(block / CHECKSUM_BLOCKS);
			const unsigned nth = block % CHECKSUM_BLOCKS;
			if ((unlikely(found[i] != checksum_page_sum(p, cluster, nth)) &&
			     checksum_block_state(p, cluster, nth, found[i]) != BLOCK_RIGHT) ||
			    (unlikely(has_marks) &&
			     checksum_block_is_marked(p, cluster, nth, CHECKSUM_MARK_UNVERIFIED)))
				err = block_decide(p, cluster, nth, first + (size_t)i * POOL_BLOCK_BYTES,
						   reader);
		}
		checksum_page_unpin(p);
	}
	return err;
}

/* ---- recovery ---- */

void checksum_recovered(struct pool *pool, uint32_t cluster, unsigned block, const uint8_t *data)
{
	struct checksums *cs = pool->checksums;
	uint32_t sum;
	if (!cs || cluster / CHECKSUM_PAGE_CLUSTERS >= cs->page_count)
		return;
	checksums_compute(data, 1, &sum);
	struct checksum_page *p = checksum_page_get(cs, cluster / CHECKSUM_PAGE_CLUSTERS);
	if (checksum_page_sum(p, cluster, block) != sum) {
		checksum_page_set(p, cluster, block, sum);
		checksum_journal_bypass(cs);
	}
	cs->has_recovered = true;
	checksum_page_unpin(p);
}

/* Outside suspect regions nothing was lost from the disk's cache, and the log has told which writes had ended. */
uint32_t checksum_of_last_write(struct pool *pool, uint32_t cluster, unsigned block)
{
	struct checksums *cs = pool->checksums;
	const uint32_t index = cluster / CHECKSUM_PAGE_CLUSTERS;
	if (!cs || index >= cs->page_count || regions_have(&cs->suspect, region_of_page(cs, index)))
		return CHECKSUM_UNKNOWN;
	struct checksum_page *p = checksum_page_get(cs, index);
	const uint32_t sum = checksum_page_sum(p, cluster, block);
	checksum_page_unpin(p);
	return sum;
}
