/* checksum_sync.c: the header of the checksum table, and when pages are written back and regions become clean (C1, C2). */
#include "base/crc32c.h"
#include "data/store/checksum_impl.h"
#include "data/store/flush.h"

#define TICK_NS NS_PER_S
/* The next write to a clean region costs a durable write of the header, so a region stays dirty for a while. */
#define IDLE_NS		 NARROW(20 * NS_PER_S, 2 * NS_PER_S)
#define SYNC_NS		 NARROW(10 * NS_PER_S, NS_PER_S)
#define REGION_PAGES_MAX 64u /* 252 MiB, unless the pool is so large that it needs larger ones */

/* ---- the header ---- */

bool checksum_header_read(struct checksums *cs)
{
	struct checksum_header_disk *d = (struct checksum_header_disk *)page_image_alloc();
	uint64_t nonce, offset_bytes = checksum_slot_offset(cs->pool, 0, &nonce);
	bool is_valid =
		rt_disk_read(cs->pool->disk, d, CHECKSUM_SLOT_BYTES, offset_bytes) == 0 &&
		le64_get(d->nonce) == nonce && le32_get(d->region_pages) &&
		le32_get(d->crc) == crc32c_around(d, sizeof(*d), offsetof(struct checksum_header_disk, crc));
	if (is_valid) {
		cs->region_pages = le32_get(d->region_pages);
		cs->session = le64_get(d->session);
		cs->sequence = le64_get(d->sequence);
		cs->dirty = d->dirty;
		cs->suspect = d->suspect;
	} else {
		cs->region_pages = (uint32_t)u64_max(u64_min(cs->page_count / 16 + 1, REGION_PAGES_MAX),
						     u64_div_up(cs->page_count, CHECKSUM_REGIONS));
		for (uint32_t page = 0; page < cs->page_count; page += cs->region_pages)
			regions_put(&cs->suspect, region_of_page(cs, page), true);
	}
	free(d);
	return is_valid;
}

/* With header_lock. */
static int header_write(struct checksums *cs, unsigned flags)
{
	struct checksum_header_disk *d = (struct checksum_header_disk *)page_image_alloc();
	uint64_t nonce, offset_bytes = checksum_slot_offset(cs->pool, 0, &nonce);
	memset(d, 0, CHECKSUM_SLOT_BYTES);
	*d = (struct checksum_header_disk){.region_pages = le32_of(cs->region_pages),
					   .nonce = le64_of(nonce),
					   .session = le64_of(cs->session),
					   .sequence = le64_of(++cs->sequence),
					   .dirty = cs->dirty,
					   .suspect = regions_union(&cs->suspect, &cs->summed)};
	d->crc = le32_of(crc32c(0, d, sizeof(*d)));
	int err = cs->pool->failed
			  ? OXE_FAILED
			  : rt_disk_write(cs->pool->disk, d, CHECKSUM_SLOT_BYTES, offset_bytes, flags);
	if (!err)
		checksum_log_header_written(cs);
	if (!err && (flags & RT_IO_FUA))
		cs->durable = d->dirty;
	free(d);
	return err;
}

int checksum_region_dirty(struct checksums *cs, uint32_t region)
{
	if (likely(regions_have(&cs->durable, region)) || MUTANT(CHECKSUM_MUTANT_NO_DIRTY_BIT))
		return 0;
	regions_put(&cs->dirty, region, true);
	fmutex_lock(&cs->header_lock);
	int err = regions_have(&cs->durable, region) ? 0 : header_write(cs, RT_IO_FUA);
	fmutex_unlock(&cs->header_lock);
	return err;
}

/* ---- writing back ---- */

static void pages_write_back(struct checksums *cs)
{
	struct checksum_log_cut cut = checksum_log_cut(cs);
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
	struct checksum_regions idle = {0};
	uint32_t *writes = mem_alloc(CHECKSUM_REGIONS * sizeof(*writes));
	int err = 0;
	fmutex_lock(&cs->sync_lock);
	const struct checksum_regions summed = cs->summed;
	for (uint32_t i = 0; i < CHECKSUM_REGIONS; i++) {
		regions_put(&idle, i, region_is_idle(cs, i, idle_ns));
		writes[i] = cs->regions[i].writes;
	}
	pages_write_back(cs);
	if (!regions_are_none(&idle) || !regions_are_none(&summed)) {
		err = MUTANT(CHECKSUM_MUTANT_CLEARED_UNFLUSHED) ? 0 : flush_wait(cs->pool->flush);
		fmutex_lock(&cs->header_lock);
		for (uint32_t i = 0; !err && i < CHECKSUM_REGIONS; i++) {
			if (regions_have(&summed, i))
				regions_put(&cs->summed, i, false);
			if (!regions_have(&idle, i) || cs->regions[i].writers ||
			    cs->regions[i].writes != writes[i])
				continue;
			regions_put(&cs->dirty, i, false);
			regions_put(&cs->durable, i, false);
		}
		err = err ? err : header_write(cs, RT_IO_FUA);
		fmutex_unlock(&cs->header_lock);
	}
	fmutex_unlock(&cs->sync_lock);
	free(writes);
	return err;
}

static bool is_pressed(const struct checksums *cs)
{
	return cs->dirty_count > cs->dirty_max / 2 || checksum_log_is_filling(cs);
}

void checksum_sync_poll(struct checksums *cs)
{
	if (cs->sync_sleeps || is_pressed(cs))
		waitq_wake_all(&cs->sync_work);
}

static bool sync_is_useful(const struct checksums *cs)
{
	bool is_useful = !regions_are_none(&cs->summed) || (cs->dirty_count && regions_are_none(&cs->dirty));
	for (uint32_t i = 0; !is_useful && i < CHECKSUM_REGIONS; i++)
		is_useful = region_is_idle(cs, i, IDLE_NS);
	return is_useful;
}

void checksum_sync_fiber(void *arg)
{
	struct checksums *cs = arg;
	struct rt *rt = cs->pool->rt;
	uint64_t tick_ns = 0, sync_ns = 0, writes = 0;
	while (!cs->is_stopping && !cs->pool->failed) {
		if (is_pressed(cs)) {
			fmutex_lock(&cs->sync_lock);
			pages_write_back(cs);
			fmutex_unlock(&cs->sync_lock);
		}
		if (rt_now_ns(rt) >= tick_ns) {
			tick_ns = rt_now_ns(rt) + TICK_NS;
			if (rt_now_ns(rt) >= sync_ns && sync_is_useful(cs)) {
				(void)!checksum_sync(cs, IDLE_NS); /* after an error, bits stay set on disk */
				sync_ns = rt_now_ns(rt) + SYNC_NS;
			} else if (writes != cs->writes) {
				/* Overwrites leave no other trace by which the log could tell an older image of the disk. */
				writes = cs->writes;
				fmutex_lock(&cs->header_lock);
				(void)header_write(cs, 0);
				fmutex_unlock(&cs->header_lock);
			}
		}
		if (is_pressed(cs) || cs->is_stopping || cs->pool->failed)
			continue;
		cs->sync_sleeps =
			!cs->dirty_count && regions_are_none(&cs->dirty) && regions_are_none(&cs->summed);
		if (cs->sync_sleeps)
			waitq_wait(&cs->sync_work);
		else
			waitq_wait_until(&cs->sync_work, tick_ns);
		cs->sync_sleeps = false;
	}
	group_done(&cs->fibers);
}
