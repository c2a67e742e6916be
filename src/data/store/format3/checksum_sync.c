/* checksum_sync.c: the header of the checksum table, and when pages are written back and regions become clean (C1, C2). */
#include "base/crc32c.h"
#include "data/store/format3/checksum_impl.h"

#define TICK_NS NS_PER_S
#define SYNC_NS NARROW(2 * NS_PER_S, NS_PER_S)
/* Damage in a dirty region can pass for an interrupted write (C5), but the next write to a clean one costs a durable write of the header.
 * This size, and CHECKSUM_IDLE_NS, weigh the one against the other. */
#define REGION_PAGES_MAX 16u /* 63 MiB, unless the pool is so large that it needs larger ones */

/* ---- the header ---- */

void checksum_regions_fit(struct checksums *cs)
{
	assert(regions_are_none(&cs->dirty) && regions_are_none(&cs->suspect));
	cs->region_pages = (uint32_t)u64_max(u64_min(cs->page_count / 16 + 1, REGION_PAGES_MAX),
					     u64_div_up(cs->page_count, CHECKSUM_REGIONS));
}

void checksum_header_create(struct pool *pool)
{
	struct checksum_header_disk *d = memset(page_image_alloc(), 0, CHECKSUM_SLOT_BYTES);
	uint64_t nonce, offset_bytes = checksum_slot_offset(pool, 0, &nonce);
	*d = (struct checksum_header_disk){.region_pages = le32_of(1), .nonce = le64_of(nonce)};
	d->crc = le32_of(crc32c(0, d, sizeof(*d)));
	(void)!rt_disk_write(pool->disk, d, CHECKSUM_SLOT_BYTES, offset_bytes,
			     0); /* the first sync tries again */
	free(d);
}

bool checksum_header_read(struct checksums *cs)
{
	uint8_t *slot = page_image_alloc();
	uint64_t nonce, offset_bytes = checksum_slot_offset(cs->pool, 0, &nonce);
	const struct checksum_header_disk *newest = NULL;
	int err = rt_disk_read(cs->pool->disk, slot, CHECKSUM_SLOT_BYTES, offset_bytes);
	for (unsigned tries = 0; err == OXE_IO && tries < READ_TRIES; tries++) {
		fiber_sleep(READ_WAIT_NS);
		err = rt_disk_read(cs->pool->disk, slot, CHECKSUM_SLOT_BYTES, offset_bytes);
	}
	for (size_t at = 0; !err && at < CHECKSUM_SLOT_BYTES; at += CHECKSUM_HEADER_COPY_BYTES) {
		const struct checksum_header_disk *d = (const void *)(slot + at);
		if (le64_get(d->nonce) == nonce && le32_get(d->region_pages) &&
		    le32_get(d->crc) ==
			    crc32c_around(d, sizeof(*d), offsetof(struct checksum_header_disk, crc)) &&
		    (!newest || le64_get(d->sequence) > le64_get(newest->sequence)))
			newest = d;
	}
	const bool is_valid = newest != NULL;
	if (is_valid) {
		cs->region_pages = le32_get(newest->region_pages);
		cs->session = le64_get(newest->session);
		cs->sequence = le64_get(newest->sequence);
		cs->header_generation = le64_get(newest->generation);
		cs->summed_pages = (uint32_t)u64_min(le32_get(newest->summed_pages), cs->page_count);
		cs->stored_summed_pages = cs->summed_pages;
		cs->boot = le32_get(newest->boot);
		cs->dirty = newest->dirty;
		cs->suspect = newest->suspect;
	} else {
		checksum_regions_fit(cs);
		cs->summed_pages = cs->stored_summed_pages = cs->page_count;
		for (uint32_t page = 0; page < cs->page_count; page += cs->region_pages)
			regions_put(&cs->suspect, region_of_page(cs, page), true);
	}
	free(slot);
	return is_valid;
}

/* With header_lock. */
static int header_write(struct checksums *cs, uint64_t generation, unsigned flags)
{
	struct checksum_header_disk *d = (struct checksum_header_disk *)page_image_alloc();
	uint64_t nonce, offset_bytes = checksum_slot_offset(cs->pool, 0, &nonce);
	memset(d, 0, CHECKSUM_SLOT_BYTES);
	*d = (struct checksum_header_disk){.region_pages = le32_of(cs->region_pages),
					   .nonce = le64_of(nonce),
					   .session = le64_of(cs->session),
					   .sequence = le64_of(++cs->sequence),
					   .generation = le64_of(generation),
					   .summed_pages = le32_of(cs->stored_summed_pages),
					   .boot = le32_of(cs->boot),
					   .dirty = cs->dirty,
					   .suspect = regions_union(&cs->suspect, &cs->summed)};
	d->crc = le32_of(crc32c(0, d, sizeof(*d)));
	memcpy((uint8_t *)d + CHECKSUM_HEADER_COPY_BYTES, d, sizeof(*d));
	int err = cs->pool->failed
			  ? OXE_FAILED
			  : rt_disk_write(cs->pool->disk, d, CHECKSUM_SLOT_BYTES, offset_bytes, flags);
	if (!err)
		checksum_log_header_written(cs);
	if (!err && (flags & RT_IO_FUA)) {
		cs->durable = d->dirty;
		cs->header_generation = generation;
	}
	free(d);
	return err;
}

void checksums_old_log_retire(struct pool *pool)
{
	struct checksums *cs = pool->checksums;
	if (!cs || !cs->was_interrupted)
		return;
	fmutex_lock(&cs->header_lock);
	int err = header_write(cs, cs->header_generation, RT_IO_FUA);
	fmutex_unlock(&cs->header_lock);
	if (err && err != OXE_NOSPC)
		pool_fail(pool, err, "checksums could not be written");
}

int checksum_region_dirty(struct checksums *cs, uint32_t region)
{
	if (likely(regions_have(&cs->durable, region)))
		return 0;
	regions_put(&cs->dirty, region, true);
	fmutex_lock(&cs->header_lock);
	int err = regions_have(&cs->durable, region) ? 0 : header_write(cs, cs->header_generation, RT_IO_FUA);
	fmutex_unlock(&cs->header_lock);
	return err;
}

/* ---- writing back ---- */

static void pages_write_back(struct checksums *cs)
{
	struct checksum_log_cut cut = checksum_log_cut(cs);
	checksum_report_log(cs); /* before the blocks can no longer be told from others */
	checksum_pages_write(cs);
	if (!cs->pool->failed)
		checksum_log_release(cs, &cut);
}

static bool region_is_idle(const struct checksums *cs, uint32_t region, uint64_t idle_ns)
{
	const struct checksum_region *r = &cs->regions[region];
	return regions_have(&cs->dirty, region) && !r->writers &&
	       (!r->writes || rt_now_ns(cs->pool->rt) - r->written_ns >= idle_ns);
}

int checksum_sync(struct checksums *cs, uint64_t idle_ns)
{
	struct pool *pool = cs->pool;
	struct checksum_regions idle = {0};
	uint32_t *writes = mem_alloc(CHECKSUM_REGIONS * sizeof(*writes));
	const struct checksum_regions summed = cs->summed;
	const uint32_t summed_pages = cs->summed_pages;
	assert(cs->sync_lock.holder == fiber_current());
	for (uint32_t i = 0; i < CHECKSUM_REGIONS; i++) {
		regions_put(&idle, i, region_is_idle(cs, i, idle_ns));
		writes[i] = cs->regions[i].writes;
	}
	cs->has_news = false;
	const uint64_t generation = checksum_journal_cut(cs);
	pages_write_back(cs);

	/* Not a shared flush, which may be waiting for this sync (C8). */
	int err = pool->failed ? OXE_FAILED : rt_disk_flush(pool->disk);
	if (err)
		pool_fail(pool, err, "a device flush failed");
	fmutex_lock(&cs->header_lock);
	cs->stored_summed_pages = (uint32_t)u64_min(summed_pages, cs->summed_pages);
	for (uint32_t i = 0; !err && i < CHECKSUM_REGIONS; i++) {
		if (regions_have(&summed, i))
			regions_put(&cs->summed, i, false);
		if (!regions_have(&idle, i) || cs->regions[i].writers || cs->regions[i].writes != writes[i])
			continue;
		regions_put(&cs->dirty, i, false);
		regions_put(&cs->durable, i, false);
	}
	err = header_write(cs, generation, RT_IO_FUA);
	fmutex_unlock(&cs->header_lock);
	if (err && err != OXE_NOSPC)
		pool_fail(pool, err, "checksums could not be written");
	cs->has_news |= err != 0;
	free(writes);
	return err;
}

static bool is_pressed(const struct checksums *cs)
{
	/* The limit may have risen since a writer began to wait at it. */
	if (cs->dirty_count && !waitq_empty(&cs->pages_written))
		return true;
	return cs->dirty_count > cache_quota_dirty_max(&cs->quota, cs->dirty_max) / 2 ||
	       checksum_log_is_filling(cs);
}

void checksum_sync_poll(struct checksums *cs)
{
	if (cs->sync_sleeps || is_pressed(cs) || checksum_journal_is_filling(cs))
		waitq_wake_all(&cs->sync_work);
}

static bool sync_is_useful(const struct checksums *cs)
{
	bool is_useful = cs->has_news || (cs->dirty_count && regions_are_none(&cs->dirty));
	for (uint32_t i = 0; !is_useful && i < CHECKSUM_REGIONS; i++)
		is_useful = region_is_idle(cs, i, CHECKSUM_IDLE_NS);
	return is_useful;
}

void checksum_sync_fiber(void *arg)
{
	struct checksums *cs = arg;
	struct rt *rt = cs->pool->rt;
	uint64_t tick_ns = 0, sync_ns = 0, writes = 0;
	while (!cs->is_stopping && !cs->pool->failed) {
		/* After an error, bits stay set on disk. */
		fmutex_lock(&cs->sync_lock);
		if (checksum_journal_is_filling(cs))
			(void)!checksum_sync(cs, CHECKSUM_IDLE_NS);
		else if (is_pressed(cs))
			pages_write_back(cs);
		fmutex_unlock(&cs->sync_lock);
		if (rt_now_ns(rt) >= tick_ns) {
			tick_ns = rt_now_ns(rt) + TICK_NS;
			checksum_report_log(cs);
			if (rt_now_ns(rt) >= sync_ns && sync_is_useful(cs)) {
				fmutex_lock(&cs->sync_lock);
				(void)!checksum_sync(cs, CHECKSUM_IDLE_NS);
				fmutex_unlock(&cs->sync_lock);
				sync_ns = rt_now_ns(rt) + SYNC_NS;
			} else if (writes != cs->writes) {
				/* Overwrites leave no other trace by which the log could tell an older image of the disk. */
				writes = cs->writes;
				fmutex_lock(&cs->header_lock);
				(void)header_write(cs, cs->header_generation, 0);
				fmutex_unlock(&cs->header_lock);
			}
		}
		if (is_pressed(cs) || cs->is_stopping || cs->pool->failed)
			continue;
		cs->sync_sleeps = !cs->dirty_count && regions_are_none(&cs->dirty) && !cs->has_news &&
				  !cs->report.blocks;
		if (cs->sync_sleeps)
			waitq_wait(&cs->sync_work);
		else
			waitq_wait_until(&cs->sync_work, tick_ns);
		cs->sync_sleeps = false;
	}
	group_done(&cs->fibers);
}
