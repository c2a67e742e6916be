/* checksum_cache.c: the pages of the checksum table in memory. Only pinned pages and dirty ones take the cache beyond its size. */
#include "base/crc32c.h"
#include "base/log.h"
#include "base/prng.h"
#include "data/store/format3/checksum_impl.h"
#include "data/store/vol.h"

#define WRITE_PAGES   NARROW(64u, 2u) /* at a time */
#define SCAN_RETRY_NS (60 * NS_PER_S)

static void page_free(struct checksum_page *p)
{
	assert(!p->pins);
	list_del(&p->link);
	htab_remove(&p->cs->pages, &p->node);
	cache_quota_return(&p->cs->quota);
	free(p->cs->spare_image);
	p->cs->spare_image = p->image;
	free(p);
}

static void idle_evict(struct cache_quota *q)
{
	page_free(list_first(q->idle, struct checksum_page, link));
}

void checksum_pages_init(struct checksums *cs)
{
	const uint64_t pages = NARROW(cs->pool->options.cache_bytes / CHECKSUM_SLOT_BYTES, 3u);
	list_init(&cs->idle_pages);
	list_init(&cs->evidence);
	list_init(&cs->dirty_pages);
	waitq_init(&cs->pages_written);
	cs->dirty_max = (uint32_t)u64_min(pages, UINT32_MAX);
	cs->quota = (struct cache_quota){.limit_pages = pages, .idle = &cs->idle_pages, .evict = idle_evict};
	cache_quota_join(&cs->quota, cs->pool->rt, cache_reserve_of(cs->pool->cache));
}

void checksums_cache_share(struct pool *pool, struct cache_reserve *reserve)
{
	if (pool->checksums)
		cache_quota_join(&pool->checksums->quota, pool->rt, reserve);
}

/* C7. In a page that is torn or partly damaged, a checksum that its block matches is as good as any. */
static void image_check(struct checksum_page *p, int err)
{
	struct checksum_page_disk *d = p->image;
	uint64_t nonce;
	(void)checksum_slot_offset(p->cs->pool, p->index + 1ull, &nonce);
	const bool is_whole =
		!err &&
		le32_get(d->crc) == crc32c_around(d, sizeof(*d), offsetof(struct checksum_page_disk, crc));
	p->is_unwritten = !err && le64_get(d->nonce) != nonce;
	static const struct checksum_page_disk blank;
	p->has_leftovers = p->is_unwritten && p->index >= p->cs->stored_summed_pages &&
			   memcmp(d, &blank, sizeof(*d)) != 0;
	if (err || p->is_unwritten || (is_whole && le32_get(d->index) != p->index))
		memset(d, 0, sizeof(*d));
	else if (!is_whole && le32_get(d->marks_crc) != crc32c(0, d->marks, sizeof(d->marks)))
		memset(d->marks, 0, sizeof(d->marks));
	d->index = le32_of(p->index);
	d->nonce = le64_of(nonce);
	p->is_unread = err != 0;
}

static void page_loaded(struct rt_io *io)
{
	struct checksum_page *p = container_of(io, struct checksum_page, io);
	struct checksums *cs = p->cs;
	image_check(p, io->result);
	p->is_loading = false;
	waitq_wake_all(&p->changed);
	checksum_page_unpin(p);
	group_done(&cs->loads);
}

struct checksum_page *checksum_page_pin(struct checksums *cs, uint32_t index)
{
	assert(index < cs->page_count);
	for (struct hnode *n = htab_first(&cs->pages, hash_u64(index)); n; n = htab_next(n)) {
		struct checksum_page *p = container_of(n, struct checksum_page, node);
		if (p->index != index)
			continue;
		if (!p->pins++ && !p->is_dirty)
			list_del(&p->link);
		return p;
	}
	cache_quota_take(&cs->quota);

	uint64_t nonce;
	struct checksum_page *p = mem_alloc(sizeof(*p));
	*p = (struct checksum_page){.cs = cs, .index = index, .pins = 2, .is_loading = true};
	p->image = cs->spare_image ? cs->spare_image : (struct checksum_page_disk *)page_image_alloc();
	cs->spare_image = NULL;
	p->io = (struct rt_io){.disk = cs->pool->disk,
			       .op = RT_IO_READ,
			       .data = p->image,
			       .offset_bytes = checksum_slot_offset(cs->pool, index + 1ull, &nonce),
			       .len_bytes = CHECKSUM_SLOT_BYTES,
			       .done = page_loaded};
	list_init(&p->link);
	waitq_init(&p->changed);
	htab_insert(&cs->pages, &p->node, hash_u64(index));
	cs->misses++;
	group_add(&cs->loads, 1);
	rt_io_submit(&p->io);
	return p;
}

/* The next write would store the page without its other checksums, so a read error that may pass is waited out, as for metadata. */
static void page_read_again(struct checksum_page *p)
{
	struct pool *pool = p->cs->pool;
	uint8_t *image = page_image_alloc();
	for (unsigned tries = p->has_waited ? READ_TRIES : 0; p->is_unread && !pool->failed; tries++) {
		int err = rt_disk_read(pool->disk, image, CHECKSUM_SLOT_BYTES, p->io.offset_bytes);
		if (!err && p->is_unread) {
			memcpy(p->image, image, CHECKSUM_SLOT_BYTES);
			image_check(p, 0);
		}
		if (!p->is_unread || (tries >= READ_TRIES && !pool_disk_check(pool)))
			break;
		fiber_sleep(tries ? READ_WAIT_NS : 0);
	}
	p->has_waited = true;
	free(image);
}

void checksum_page_wait(struct checksum_page *p)
{
	assert(p->pins);
	while (p->is_loading)
		waitq_wait(&p->changed);
	if (unlikely(p->is_unread))
		page_read_again(p);
}

struct checksum_page *checksum_page_get(struct checksums *cs, uint32_t index)
{
	struct checksum_page *p = checksum_page_pin(cs, index);
	checksum_page_wait(p);
	return p;
}

void checksum_page_unpin(struct checksum_page *p)
{
	assert(p->pins > 0);
	if (--p->pins == 0 && !p->is_dirty)
		list_add_tail(&p->cs->idle_pages, &p->link);
}

void checksum_page_set(struct checksum_page *p, uint32_t cluster, unsigned block, uint32_t sum)
{
	assert(p->pins && !p->is_loading && cluster / CHECKSUM_PAGE_CLUSTERS == p->index);
	p->image->sums[cluster % CHECKSUM_PAGE_CLUSTERS][block] = le32_of(sum);
	checksum_block_unmark(p, cluster, block);
	if (unlikely(sum == CHECKSUM_INTERRUPTED))
		checksum_evidence_keep(p, cluster, block, sum);
	checksum_page_dirty(p);
}

void checksum_page_dirty(struct checksum_page *p)
{
	assert(p->pins && !p->is_loading);
	p->is_unread = p->is_unwritten = false;
	if (p->is_dirty)
		return;
	p->is_dirty = true;
	p->cs->dirty_count++;
	list_add_tail(&p->cs->dirty_pages, &p->link);
}

void checksum_blocks_lock(struct checksum_page *p, uint32_t cluster, uint16_t mask)
{
	uint16_t *locked = &p->locked[cluster % CHECKSUM_PAGE_CLUSTERS];
	while (*locked & mask)
		waitq_wait(&p->changed);
	*locked |= mask;
}

void checksum_blocks_unlock(struct checksum_page *p, uint32_t cluster, uint16_t mask)
{
	p->locked[cluster % CHECKSUM_PAGE_CLUSTERS] &= (uint16_t)~mask;
	if (!waitq_empty(&p->changed))
		waitq_wake_all(&p->changed);
}

int checksum_page_reserve(struct checksum_page *p)
{
	struct pool *pool = p->cs->pool;
	while (p->is_reserving)
		waitq_wait(&p->changed);
	/* Data from before the table must stay writable. */
	if (likely(!p->is_unwritten) || p->index >= p->cs->summed_pages)
		return 0;
	uint8_t *zeroes = memset(page_image_alloc(), 0, CHECKSUM_SLOT_BYTES);
	p->is_reserving = true;
	int err = rt_disk_write(pool->disk, zeroes, CHECKSUM_SLOT_BYTES, p->io.offset_bytes, 0);
	p->is_reserving = false;
	p->is_unwritten &= err != 0;
	waitq_wake_all(&p->changed);
	free(zeroes);
	return err;
}

int checksum_pages_throttle(struct checksums *cs)
{
	while (cs->dirty_count >= cache_quota_dirty_max(&cs->quota, cs->dirty_max) && !cs->pool->failed &&
	       !cs->is_stopping) {
		waitq_wake_all(&cs->sync_work);
		waitq_wait(&cs->pages_written);
	}
	return cs->pool->failed ? OXE_FAILED : 0;
}

static int page_compare(const void *a, const void *b)
{
	const struct checksum_page *const *x = a, *const *y = b;
	return ((*x)->index > (*y)->index) - ((*x)->index < (*y)->index);
}

/* Where there is no space, the disk has no older page that could pass for this one. */
static void page_write_failed(const struct checksum_page *p, int err)
{
	struct checksums *cs = p->cs;
	uint32_t region = region_of_page(cs, p->index);
	if (err != OXE_NOSPC) {
		pool_fail(cs->pool, err, "checksums could not be written");
		return;
	}
	if (!regions_have(&cs->suspect, region))
		LOG_WARN("pool.checksums_unwritten",
			 "checksums could not be stored; part of the pool will be compared with them again",
			 F_UUID("pool", &cs->pool->ident.id), F_U64("page", p->index), F_ERR(err));
	regions_put(&cs->suspect, region, true);
	checksum_log_distrust(cs, region);
	cs->boot &= ~CHECKSUM_AFTER_POWER_CUT;
	cs->summed_pages = p->index < cs->stored_summed_pages ? cs->summed_pages
							      : (uint32_t)u64_min(cs->summed_pages, p->index);
	cs->scan_not_before_ns = rt_now_ns(cs->pool->rt) + SCAN_RETRY_NS;
	cs->scan_is_void = true;
	waitq_wake_all(&cs->scan_work);
}

/* If a page's first write tore, the rest of its place would pass for the checksums of data that has none yet (C7). */
static void leftovers_clear(struct checksums *cs, struct checksum_page **pages, size_t count)
{
	uint8_t *zeroes = memset(page_image_alloc(), 0, CHECKSUM_SLOT_BYTES);
	bool has_written = false;
	int err = 0;
	for (size_t i = 0; !err && !cs->pool->failed && i < count; i++) {
		if (!pages[i]->has_leftovers)
			continue;
		err = rt_disk_write(cs->pool->disk, zeroes, CHECKSUM_SLOT_BYTES, pages[i]->io.offset_bytes,
				    0);
		has_written |= !err;
		pages[i]->has_leftovers = false;
		err = err == OXE_NOSPC ? 0 : err; /* the page's own write meets that too */
	}
	if (!err && has_written)
		err = rt_disk_flush(cs->pool->disk);
	if (err)
		pool_fail(cs->pool, err, "checksums could not be written");
	free(zeroes);
}

void checksum_pages_write(struct checksums *cs)
{
	size_t count = 0;
	struct checksum_page *p;
	if (!cs->dirty_count)
		return;
	struct checksum_page **pages = mem_alloc(cs->dirty_count * sizeof(struct checksum_page *));
	struct batch_io *ios = mem_alloc(WRITE_PAGES * sizeof(*ios));
	/* Copies, because the pages go on changing. Neighbours become one request. */
	struct checksum_page_disk *copies =
		mem_alloc_aligned(RT_IO_ALIGN, u64_min(cs->dirty_count, WRITE_PAGES) * sizeof(*copies));
	list_for_each (p, &cs->dirty_pages, link)
		pages[count++] = p;
	qsort(pages, count, sizeof(struct checksum_page *), page_compare);
	leftovers_clear(cs, pages, count);

	for (size_t first = 0; first < count && !cs->pool->failed; first += WRITE_PAGES) {
		size_t batch_count = u64_min(count - first, WRITE_PAGES);
		struct io_batch batch;
		io_batch_init(&batch, ios, WRITE_PAGES);
		for (size_t i = 0; i < batch_count; i++) {
			p = pages[first + i];
			while (p->is_reserving)
				waitq_wait(&p->changed);
			p->pins++; /* or it could be evicted, and read again before this write lands */
			p->is_dirty = false;
			list_del(&p->link);
			copies[i] = *p->image;
			copies[i].marks_crc = le32_of(crc32c(0, copies[i].marks, sizeof(copies[i].marks)));
			copies[i].crc = le32_of(crc32c_around(&copies[i], sizeof(copies[i]),
							      offsetof(struct checksum_page_disk, crc)));
			io_batch_add(&batch, cs->pool->disk, RT_IO_WRITE, &copies[i], p->io.offset_bytes,
				     sizeof(copies[i]), 0);
		}
		io_batch_submit(&batch);
		int err = io_batch_wait(&batch);
		for (size_t i = 0; i < batch_count; i++) {
			p = pages[first + i];
			/* One page without space must not take its neighbours' checksums with it (C8). */
			const int own_err = err != OXE_NOSPC || batch_count == 1
						    ? err
						    : rt_disk_write(cs->pool->disk, &copies[i],
								    sizeof(copies[i]), p->io.offset_bytes, 0);
			if (own_err)
				page_write_failed(p, own_err);
			checksum_page_unpin(p);
		}
		cs->dirty_count -= (uint32_t)batch_count;
		waitq_wake_all(&cs->pages_written);
	}
	free(copies);
	free(ios);
	free(pages);
}

void checksum_pages_free(struct checksums *cs)
{
	struct checksum_page *p, *next;
	group_wait(&cs->loads);
	list_for_each_safe (p, next, &cs->idle_pages, link)
		page_free(p);
	list_for_each_safe (p, next, &cs->dirty_pages, link)
		page_free(p);
	assert(cs->pages.count == 0);
	free(cs->spare_image);
	struct checksum_evidence *e, *next_e;
	list_for_each_safe (e, next_e, &cs->evidence, link)
		free(e);
	htab_free(&cs->pages);
	cache_quota_leave(&cs->quota);
}
