/* checksum_scan.c: reads data that is on the disk already, to mark what is unverified in a suspect region (C5) and to sum what never was (C7). */
#include "base/log.h"
#include "data/store/format3/checksum_impl.h"
#include "rt/pacer.h"

/* A cluster that was freed counts until that is durable. If the bitmap cannot be read, every cluster counts. */
static uint64_t clusters_in_use(struct pool *pool, uint32_t page_index)
{
	const uint64_t first = (uint64_t)page_index * CHECKSUM_PAGE_CLUSTERS;
	const uint64_t end = u64_min(first + CHECKSUM_PAGE_CLUSTERS, pool->cluster_count);
	uint64_t in_use = 0;
	for (uint64_t cluster = u64_max(first, pool->first_cluster); cluster < end;) {
		struct page *leaf;
		uint64_t leaf_index = cluster / BITMAP_BITS_PER_PAGE;
		uint64_t leaf_end = u64_min(end, (leaf_index + 1) * BITMAP_BITS_PER_PAGE);
		int err = page_get(space_bitmap(pool->space), 0, leaf_index, false, &leaf);
		for (; err != OXE_NOENT && cluster < leaf_end; cluster++)
			in_use |= (uint64_t)(err || !space_is_free(pool->space, leaf, cluster))
				  << (cluster - first);
		if (!err)
			page_unpin(leaf);
		cluster = leaf_end;
	}
	return in_use;
}

static void cluster_sum(struct checksum_page *p, uint32_t cluster, bool only_unknown, uint8_t *buffer)
{
	struct checksums *cs = p->cs;
	const uint64_t offset_bytes = (uint64_t)cluster * POOL_CLUSTER_BYTES;
	bool is_needed = !only_unknown;
	for (unsigned block = 0; block < CHECKSUM_BLOCKS; block++)
		is_needed |= checksum_page_sum(p, cluster, block) == CHECKSUM_UNKNOWN;
	if (!is_needed)
		return;
	pacer_piece_begin();
	checksum_blocks_lock(p, cluster, UINT16_MAX);
	bool is_read = rt_disk_read(cs->pool->disk, buffer, POOL_CLUSTER_BYTES, offset_bytes) == 0;
	for (unsigned block = 0; block < CHECKSUM_BLOCKS; block++) {
		const uint32_t was = checksum_page_sum(p, cluster, block);
		const uint64_t at = (uint64_t)block * POOL_BLOCK_BYTES;
		uint32_t found = CHECKSUM_INTERRUPTED; /* if it can be read later, nothing is known of it */
		if (only_unknown && was != CHECKSUM_UNKNOWN)
			continue;
		if (is_read || checksum_evidence_read(cs->pool, buffer + at, offset_bytes + at) == 0)
			checksums_compute(buffer + at, 1, &found);
		const enum block_state state = checksum_block_state(p, cluster, block, found);
		if (was == CHECKSUM_UNKNOWN && state == BLOCK_RIGHT) {
			checksum_page_set(p, cluster, block, found);
		} else if (state == BLOCK_UNVERIFIED && was != CHECKSUM_INTERRUPTED) {
			/* The old checksum stays for a repair, if it is no older than the last flush (C8). */
			const bool is_evidence = was != CHECKSUM_UNKNOWN && p->index < cs->summed_pages;
			if (!is_evidence ||
			    !checksum_block_mark(p, cluster, block, CHECKSUM_MARK_UNVERIFIED)) {
				checksum_page_set(p, cluster, block, CHECKSUM_INTERRUPTED);
				if (is_evidence)
					checksum_evidence_keep(p, cluster, block, was);
			}
			if (was != CHECKSUM_UNKNOWN)
				checksum_unverified_count(p);
		}
	}
	checksum_page_dirty(
		p); /* also if it is the same: the page on disk may be one that could not be written */
	checksum_blocks_unlock(p, cluster, UINT16_MAX);
	pacer_piece_end();
	pacer_yield(PACER_JOB, POOL_CLUSTER_BYTES);
}

static bool checksums_are_complete(const struct checksums *cs)
{
	return regions_are_none(&cs->suspect) && cs->summed_pages == cs->page_count;
}

static bool scan_goes_on(const struct checksums *cs)
{
	return !cs->is_stopping && !cs->pool->failed;
}

static void page_sum(struct checksums *cs, uint32_t index, bool only_unknown, uint8_t *buffer)
{
	struct pool *pool = cs->pool;
	uint64_t in_use = clusters_in_use(pool, index);
	const struct rate_limit limit = {rt_now_ns(pool->rt),
					 (uint64_t)__builtin_popcountll(in_use) * POOL_CLUSTER_BYTES};
	if (!in_use || checksum_pages_throttle(cs) != 0)
		return;
	struct checksum_page *p = checksum_page_get(cs, index);
	for (; in_use && scan_goes_on(cs); in_use &= in_use - 1)
		cluster_sum(p, index * CHECKSUM_PAGE_CLUSTERS + (uint32_t)__builtin_ctzll(in_use),
			    only_unknown, buffer);
	checksum_page_unpin(p);
	checksum_sync_poll(cs);
	while (scan_goes_on(cs) &&
	       rate_limit_wait(&limit, pool->options.background_bytes_per_s, &cs->scan_work))
		continue;
}

static void region_sum(struct checksums *cs, uint32_t region, uint8_t *buffer)
{
	const uint64_t stride = (uint64_t)cs->region_pages * CHECKSUM_REGIONS;
	cs->scan_is_void = false;
	for (uint64_t first = (uint64_t)region * cs->region_pages; first < cs->page_count; first += stride)
		for (uint64_t i = first;
		     i < u64_min(first + cs->region_pages, cs->page_count) && scan_goes_on(cs); i++)
			page_sum(cs, (uint32_t)i, false, buffer);
	if (!scan_goes_on(cs) || cs->scan_is_void)
		return;
	/* A sync that is under way began before these pages were dirty, and must not vouch for them. */
	fmutex_lock(&cs->sync_lock);
	if (!cs->scan_is_void) {
		regions_put(&cs->suspect, region, false);
		regions_put(&cs->summed, region, true);
		cs->has_news = true;
	}
	fmutex_unlock(&cs->sync_lock);
	checksum_sync_poll(cs);
}

void checksum_scan_fiber(void *arg)
{
	struct checksums *cs = arg;
	for (uint32_t region = 0; scan_goes_on(cs);) {
		if (regions_are_none(&cs->suspect) && !regions_are_none(&cs->unowned)) {
			checksum_owners_find(cs);
			continue;
		}
		if (checksums_are_complete(cs)) {
			waitq_wait(&cs->scan_work);
			continue;
		}
		if (rt_now_ns(cs->pool->rt) < cs->scan_not_before_ns) {
			waitq_wait_until(&cs->scan_work, cs->scan_not_before_ns);
			continue;
		}
		uint8_t *buffer = io_alloc(POOL_CLUSTER_BYTES);
		if (!buffer) {
			cs->scan_not_before_ns = rt_now_ns(cs->pool->rt) + NS_PER_S;
		} else if (regions_are_none(&cs->suspect)) {
			cs->scan_is_void = false;
			page_sum(cs, cs->summed_pages, true, buffer);
			cs->summed_pages += scan_goes_on(cs) && !cs->scan_is_void;
			cs->has_news = true;
			checksum_sync_poll(cs);
		} else {
			while (!regions_have(&cs->suspect, region))
				region = (region + 1) % CHECKSUM_REGIONS;
			region_sum(cs, region, buffer);
			region = (region + 1) %
				 CHECKSUM_REGIONS; /* one that always fails does not hold the others up */
		}
		free(buffer);
		if (checksums_are_complete(cs))
			LOG_INFO("pool.checksums_complete", "all data in the pool has checksums",
				 F_UUID("pool", &cs->pool->ident.id),
				 F_U64("changed_blocks", cs->unverified_blocks));
		fiber_yield();
	}
	group_done(&cs->fibers);
}
