/*
 * checksum_table.c: the space of the checksum table, and its life in an open pool.
 *
 * Its runs are marked in the bitmap without a journal record, as metadata clusters are, and count once a checkpoint lists them. If recovery
 * falls back to a checkpoint from before, they are free again. A run that is taken anew has another nonce, so old pages in it are invalid.
 */
#include "base/log.h"
#include "data/store/format3/checksum_impl.h"
#include "data/store/flush.h"
#include "data/store/format3/inplace.h"
#include "data/store/journal.h"
#include "data/store/pool_checksums.h"
#include "data/store/vol.h"

#define SLOTS_PER_CLUSTER (POOL_CLUSTER_BYTES / CHECKSUM_SLOT_BYTES)
#define RUNS_AT_ONCE	  100u /* the rest of SUPER_RUNS_MAX is for growth */

uint64_t checksum_slot_offset(const struct pool *pool, uint64_t slot, uint64_t *nonce)
{
	const struct table_run *run = pool->table.runs;
	for (; slot >= (uint64_t)run->count * SLOTS_PER_CLUSTER; run++)
		slot -= (uint64_t)run->count * SLOTS_PER_CLUSTER;
	assert(run < pool->table.runs + pool->table.run_count);
	*nonce = run->nonce;
	return (uint64_t)run->first * POOL_CLUSTER_BYTES + slot * CHECKSUM_SLOT_BYTES;
}

static uint32_t table_pages(const struct pool *pool)
{
	return (uint32_t)(table_clusters(&pool->table) * SLOTS_PER_CLUSTER - 1);
}

static uint64_t clusters_missing(const struct pool *pool)
{
	uint64_t needed =
		u64_div_up(u64_div_up(pool->cluster_count, CHECKSUM_PAGE_CLUSTERS) + 1, SLOTS_PER_CLUSTER);
	return needed - u64_min(needed, table_clusters(&pool->table));
}

/* ---- opening and closing ---- */

enum table_origin { TABLE_FOUND, TABLE_NEW, TABLE_NEW_IN_EMPTY_POOL };

/* Nothing is being written. */
static void checksums_new(struct pool *pool, enum table_origin origin, uint64_t journal_seq)
{
	struct checksums *cs = mem_zalloc(sizeof(*cs));
	cs->pool = pool;
	cs->page_count = table_pages(pool);
	checksum_pages_init(cs);
	fmutex_init(&cs->header_lock);
	fmutex_init(&cs->sync_lock);
	fmutex_init(&cs->journal_lock);
	list_init(&cs->logged_writes);
	waitq_init(&cs->sync_work);
	waitq_init(&cs->scan_work);
	group_init(&cs->fibers);
	group_init(&cs->loads);
	checksum_log_open(cs, checksum_header_read(cs), journal_seq);
	if (origin != TABLE_FOUND) {
		cs->suspect = (struct checksum_regions){0};
		cs->summed_pages = cs->stored_summed_pages = origin == TABLE_NEW ? 0 : cs->page_count;
		cs->has_news = true;
	}
	if (regions_are_none(&cs->dirty) && regions_are_none(&cs->suspect))
		checksum_regions_fit(cs);
	checksum_journal_open(cs);
	checksum_log_replay(cs);
	pool->checksums = cs;
	if (pool->failed)
		checksums_fail(pool);
}

static void checksums_start(struct checksums *cs)
{
	cs->is_open = true;
	group_add(&cs->fibers, 2);
	fiber_spawn(cs->pool->rt, "checksum-sync", checksum_sync_fiber, cs);
	fiber_spawn(cs->pool->rt, "checksum-scan", checksum_scan_fiber, cs);
}

void checksums_load(struct pool *pool, uint64_t journal_seq)
{
	if (pool->table.run_count)
		checksums_new(pool, TABLE_FOUND, journal_seq);
}

int checksums_open(struct pool *pool)
{
	if (!pool->checksums || pool->options.read_only)
		return 0;
	checksums_start(pool->checksums);
	fmutex_lock(&pool->control);
	int err = checksums_extend(pool);
	fmutex_unlock(&pool->control);
	return err;
}

void checksums_fail(struct pool *pool)
{
	struct checksums *cs = pool->checksums;
	if (!cs)
		return;
	checksum_log_void(cs);
	waitq_wake_all(&cs->pages_written);
	waitq_wake_all(&cs->sync_work);
	waitq_wake_all(&cs->scan_work);
}

void checksums_close(struct pool *pool)
{
	struct checksums *cs = pool->checksums;
	if (!cs)
		return;
	cs->is_stopping = true;
	waitq_wake_all(&cs->pages_written);
	waitq_wake_all(&cs->sync_work);
	waitq_wake_all(&cs->scan_work);
	group_wait(&cs->fibers);
	(void)!pool_checksums_settle(pool); /* after an error, the next start finds regions suspect */
	pool->checksums = NULL;
	group_wait(&cs->fibers);
	checksum_report_log(cs);
	checksum_pages_free(cs);
	free(cs->owners);
	checksum_journal_close(cs);
	checksum_log_close(cs);
	free(cs);
}

int pool_checksums_settle(struct pool *pool)
{
	struct checksums *cs = pool->checksums;
	if (pool->failed || !cs || !cs->is_open)
		return pool->failed ? OXE_FAILED : 0;
	checksum_report_log(cs);
	group_add(&cs->fibers, 1); /* a conversion may close the table meanwhile */
	fmutex_lock(&cs->sync_lock);
	int err = checksum_sync(cs, 0);
	fmutex_unlock(&cs->sync_lock);
	group_done(&cs->fibers);
	return err;
}

/* ---- space ---- */

/* With pool->control. If it fails half-way, the table keeps what it has got, and covers that much. */
static int table_grow(struct pool *pool)
{
	struct table *table = &pool->table;
	struct space_numbers space;
	const uint64_t missing = clusters_missing(pool),
		       least = u64_min(u64_div_up(missing, RUNS_AT_ONCE), BITMAP_BITS_PER_PAGE);
	const uint32_t runs_before = table->run_count;
	space_numbers(pool->space, &space);
	bool is_empty = catalog_volume_count(pool->catalog) == 0 && catalog_layer_count(pool->catalog) == 0;
	int err = space.free_clusters < space.reserve_clusters + 2 * missing
			  ? OXE_NOSPC
			  : space_admit_metadata(pool->space);
	for (uint64_t left = missing; !err && left; left = clusters_missing(pool)) {
		struct table_run run = {.nonce = rt_random_u64(pool->rt)};
		err = table->run_count == SUPER_RUNS_MAX
			      ? OXE_NOSPC
			      : space_run_take(pool->space, (uint32_t)u64_min(least, left), (uint32_t)left,
					       &run.first, &run.count);
		if (!err)
			table->runs[table->run_count++] = run;
	}
	if (table->run_count == runs_before)
		return err;
	if (!runs_before)
		checksum_header_create(pool);
	int stored = checkpoint_wait(pool);
	if (stored)
		return stored;

	/* A write that began without a checksum must have ended, and be on the disk, before its block is summed. */
	pool_writers_pause(pool);
	stored = flush_wait(pool->flush);
	if (!stored && pool->checksums) {
		pool->checksums->page_count = table_pages(pool);
		waitq_wake_all(&pool->checksums->scan_work);
	} else if (!stored) {
		checksums_new(pool, is_empty ? TABLE_NEW_IN_EMPTY_POOL : TABLE_NEW,
			      journal_written_seq(pool->journal));
		checksums_start(pool->checksums);
	}
	pool_writers_resume(pool);
	return stored ? stored : err;
}

int checksums_extend(struct pool *pool)
{
	if (!pool->checksums || is_converted(pool) || !clusters_missing(pool))
		return 0;
	int err = table_grow(pool);
	if (err)
		LOG_WARN("pool.checksums_incomplete",
			 "cannot extend the checksum table to the end of the pool",
			 F_UUID("pool", &pool->ident.id), F_ERR(err));
	return pool->failed ? OXE_FAILED : 0;
}

int inplace_checksums_enable(struct pool *pool)
{
	return clusters_missing(pool) ? table_grow(pool) : 0;
}

void inplace_checksum_stats(const struct pool *pool, struct pool_checksum_stats *out)
{
	const struct checksums *cs = pool->checksums;
	const uint64_t page_bytes = (uint64_t)CHECKSUM_PAGE_CLUSTERS * POOL_CLUSTER_BYTES;
	const uint64_t size_bytes = pool->ident.size_bytes;
	if (!cs)
		return;
	const uint64_t covered_bytes = u64_min(size_bytes, cs->page_count * page_bytes);
	const uint64_t region_bytes = cs->region_pages * page_bytes;
	*out = (struct pool_checksum_stats){.is_enabled = true,
					    .survives_kill = cs->log_is_scratch,
					    .has_lost_writes = pool->has_lost_writes,
					    .was_interrupted = cs->was_interrupted,
					    .is_after_power_cut = cs->boot & CHECKSUM_AFTER_POWER_CUT,
					    .uncovered_bytes = size_bytes - covered_bytes,
					    .errors = cs->errors,
					    .unverified_blocks = cs->unverified_blocks,
					    .accepted_blocks = cs->accepted_blocks,
					    .table_bytes = table_clusters(&pool->table) * POOL_CLUSTER_BYTES,
					    .cache_bytes = cs->pages.count * CHECKSUM_SLOT_BYTES,
					    .cache_misses = cs->misses};
	const uint64_t summed_bytes = u64_min(covered_bytes, cs->summed_pages * page_bytes);
	out->unverified_bytes = covered_bytes - summed_bytes;
	out->is_complete = summed_bytes == size_bytes;
	for (uint64_t at = 0; at < summed_bytes && !regions_are_none(&cs->suspect); at += region_bytes)
		if (regions_have(&cs->suspect, region_of_page(cs, (uint32_t)(at / page_bytes))))
			out->unverified_bytes += u64_min(region_bytes, summed_bytes - at);
}
