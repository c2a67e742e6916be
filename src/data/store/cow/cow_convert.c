/*
 * cow_convert.c: converting a pool of format 3, while its volumes serve.
 *
 *     decide    all maps are whole, and no block stays unverified, since format 4 would call it damaged
 *     allocate  in a file, all used clusters get space, since their unused blocks become holes (W5)
 *     switch    with the writers held: settle everything, and write both superblocks as format 4
 *     rewrite   a job moves the entries that no write has moved (cow_legacy.c)
 *     finish    when no replay can need the checksum table, its clusters are freed
 */
#include "base/array.h"
#include "base/log.h"
#include "data/store/backing.h"
#include "data/store/format3/format3.h"
#include "data/store/cow/cow_impl.h"
#include "data/store/flush.h"
#include "data/store/job.h"
#include "data/store/metapage.h"
#include "data/store/pool_checksums.h"
#include "data/store/pool_upkeep.h"
#include "data/store/trash.h"
#include "rt/rt_space.h"

#define NEEDED_PARTS 48u /* of the pool: the new maps, and the larger reserves for them and for overwrites */
#define NEEDED_BYTES MiB /* besides */
#define STEP_RECORDS NARROW(8u, 1u)

static uint64_t needed_bytes(const struct pool *pool)
{
	const uint64_t bytes = pool->ident.size_bytes / NEEDED_PARTS + NEEDED_BYTES;
	struct rt_disk_space below;
	struct space_numbers n;
	if (!rt_disk_space(pool->disk, &below))
		return bytes;
	/* What used clusters lack comes from the file system, so it counts only if that is short. */
	space_numbers(pool->space, &n);
	const uint64_t used_bytes = (pool->cluster_count - n.free_clusters) * POOL_CLUSTER_BYTES;
	const uint64_t all_bytes = bytes + used_bytes - u64_min(used_bytes, below.allocated_bytes);
	return backing_space(pool).room_bytes < all_bytes + n.reserve_clusters * POOL_CLUSTER_BYTES
		       ? all_bytes
		       : bytes;
}

/* S11: the trash gives way, if that is enough. */
static void trash_shrink(struct pool *pool)
{
	struct trash_retry retry = trash_retry_begin(pool);
	struct pool_stats really, without;
	do {
		pool_stats_with_trash(pool, &really);
		pool_stats(pool, &without);
		without.reserve_bytes += needed_bytes(pool);
	} while (really.free_bytes < without.reserve_bytes && without.free_bytes >= without.reserve_bytes &&
		 trash_retry(pool, &retry, OXE_NOSPC));
}

static bool is_damaged(const struct pool *pool)
{
	return pool->pages_lost || pool->contradictions || catalog_is_damaged(pool->catalog) ||
	       catalog_damaged_volumes(pool->catalog);
}

static int obstacle_find(struct pool *pool)
{
	struct pool_checksum_stats sums;
	struct pool_stats s;
	pool_checksum_stats(pool, &sums);
	pool_stats_with_trash(pool, &s);
	if (pool->failed || pool->closing)
		return pool->failed ? OXE_FAILED : OXE_SHUTDOWN;
	if (is_damaged(pool))
		return OXE_CORRUPT;
	if (!sums.is_enabled || sums.uncovered_bytes)
		return OXE_UNSUPPORTED;
	if (sums.unverified_bytes)
		return OXE_BUSY;
	return pool->is_cramped || s.free_bytes < s.reserve_bytes + needed_bytes(pool) ? OXE_NOSPC : 0;
}

/* The job could never finish a damaged map, no merge could pass its layer, and there is no way back. */
static int maps_verify(struct pool *pool)
{
	struct layer *l;
	uint64_t leaves = 0;
	int err = 0, damage = 0;
	jobs_pause(pool->jobs); /* so that no layer goes */
	list_for_each (l, catalog_layers(pool->catalog), age) {
		for (uint64_t leaf = 0; !err && !layer_is_unread(l); leaf++) {
			struct page *p;
			err = pool->cow->is_cancelled ? OXE_SHUTDOWN : page_next_leaf(&l->map, &leaf, &p);
			if (!err)
				page_unpin(p);
			if (++leaves % PAGE_ENTRIES == 0)
				fiber_yield();
		}
		damage = err == OXE_CORRUPT ? err
					    : damage; /* it goes on, so that every damaged volume is known */
		err = err == OXE_NOENT || err == OXE_CORRUPT ? 0 : err;
	}
	jobs_resume(pool->jobs);
	return err ?: damage;
}

/* ---- space under the future holes ---- */

/* Those that writers have taken since the walk of the bitmap began. */
struct late_clusters {
	uint32_t *items;
	size_t count, capacity, done;
};

void cow_cluster_marked(struct pool *pool, uint32_t cluster)
{
	struct late_clusters *late = pool->cow->late;
	if (!late)
		return;
	ARRAY_MAKE_SPACE(late->items, late->count, late->capacity);
	late->items[late->count++] = cluster;
}

static int run_allocate(struct pool *pool, uint64_t first, uint64_t end)
{
	if (pool->cow->is_cancelled)
		return OXE_SHUTDOWN;
	return first < end ? rt_disk_allocate(pool->disk, (end - first) * POOL_CLUSTER_BYTES,
					      first * POOL_CLUSTER_BYTES)
			   : 0;
}

static int late_allocate(struct pool *pool)
{
	struct late_clusters *late = pool->cow->late;
	int err = 0;
	for (const size_t count = late ? late->count : 0; !err && late && late->done < count;) {
		const uint32_t first = late->items[late->done];
		uint32_t end = first;
		for (; late->done < count && late->items[late->done] == end; late->done++)
			end++;
		err = run_allocate(pool, first, end);
	}
	return err;
}

static int used_allocate(struct pool *pool)
{
	for (uint64_t at = pool->first_cluster; at < pool->cluster_count;) {
		struct page *bitmap;
		int err = space_bitmap_pin(pool->space, (uint32_t)at, &bitmap);
		if (err || !bitmap)
			return err ?: OXE_CORRUPT;
		const uint64_t end =
			u64_min(pool->cluster_count, at - at % BITMAP_BITS_PER_PAGE + BITMAP_BITS_PER_PAGE);
		while (at < end && !space_is_owned(bitmap, at))
			at++;
		const uint64_t first = at;
		/* The file system holds writes back during a call. */
		while (at < u64_min(end, first + BACKING_AHEAD_BYTES / POOL_CLUSTER_BYTES) &&
		       space_is_owned(bitmap, at))
			at++;
		page_unpin(bitmap);
		err = run_allocate(pool, first, at);
		if (err)
			return err;
		fiber_yield();
	}
	return late_allocate(pool);
}

/* ---- the switch ---- */

static int all_settle(struct pool *pool)
{
	return flush_settle_changes(pool->flush) ?: pool_checksums_settle(pool);
}

/* With the writers held. */
static int format_switch(struct pool *pool, uint64_t doubts)
{
	struct layer *l;
	/* Repairs pass no gate. */
	pool->cow->is_switching = true;
	space_readers_wait(pool->space);
	int err = late_allocate(pool) ?: all_settle(pool) ?: obstacle_find(pool);
	if (err || checksum_doubts(pool) != doubts)
		return err ?: OXE_BUSY;

	/* A start from the first of these replaces the other superblock before it appends anything. */
	pool->overruling = true;
	pool->stored_version = cow_ops.version;
	pool->features |= SUPER_VERIFIES;
	err = checkpoint_wait(pool);
	pool->overruling = false;
	err = err ?: checkpoint_wait(pool);
	if (err)
		return err;
	pool->format = &cow_ops;
	space_readers_wait(pool->space); /* they go by the old maps alone */
	list_for_each (l, catalog_layers(pool->catalog), age)
		space_window_release(pool->space, &l->window);
	pool_size_limits(pool);
	space_reserve_fit(pool->space);
	cow_start(pool);
	return 0;
}

int pool_convert(struct pool *pool)
{
	RT_VISIT(pool->rt);
	if (pool->format == &cow_ops || pool->options.read_only)
		return pool->format == &cow_ops ? 0 : OXE_ROFS;
	int err = pool->cow->is_deciding ? OXE_BUSY : obstacle_find(pool);
	if (err && err != OXE_NOSPC)
		return err;
	pool->cow->is_deciding = true;
	pool->cow->is_cancelled = false;
	pool->open_handles++;
	if (err) {
		trash_shrink(pool);
		err = obstacle_find(pool);
	}
	const uint64_t doubts = checksum_doubts(pool);
	err = err ?: maps_verify(pool) ?: checksum_doubts_resolve(pool, &pool->cow->is_cancelled);
	struct late_clusters late = {0};
	if (!err && pool_is_thin(pool)) {
		pool->cow->late = &late;
		err = used_allocate(pool);
	}
	err = err ?: all_settle(pool) ?: checkpoint_wait(pool); /* so that little is left for the pause */
	if (!err) {
		fmutex_lock(&pool->control);
		pool_writers_pause(pool);
		err = format_switch(pool, doubts);
		pool->cow->is_switching = false;
		pool_writers_resume(pool);
		fmutex_unlock(&pool->control);
	}
	pool->cow->late = NULL;
	free(late.items);
	if (!err) {
		LOG_INFO("pool.converting",
			 "the pool has format 4 now; its maps are rewritten in the background",
			 F_UUID("pool", &pool->ident.id));
		struct pool_checksum_stats old = {0};
		inplace_checksum_stats(pool, &old);
		pool->cow->errors += old.errors;
		checksums_close(pool);
		if (!pool->failed) /* else the log of checksums may still be attached */
			cow_journal_end_open(pool, journal_written_seq(pool->journal));
	}
	pool->cow->is_deciding = false;
	pool->open_handles--;
	jobs_kick(pool->jobs);
	return err;
}

int pool_convert_probe(struct pool *pool)
{
	RT_VISIT(pool->rt);
	if (pool->format == &cow_ops || pool->cow->is_deciding)
		return pool->format == &cow_ops ? 0 : OXE_BUSY;
	pool->cow->is_deciding = true;
	pool->cow->is_cancelled = false;
	pool->open_handles++;
	const int err = maps_verify(pool);
	pool->cow->is_deciding = false;
	pool->open_handles--;
	return err;
}

void pool_convert_cancel(struct pool *pool)
{
	RT_CLAIM(pool->rt);
	pool->cow->is_cancelled = true;
}

void cow_switch_wait(struct pool *pool)
{
	while (pool->cow->is_switching)
		waitq_wait(&pool->cow->pause_changed);
}

/* ---- the job ---- */

/* A SET of no block changes nothing else. OXE_NOENT: none is left. */
static int entries_move(struct layer *l, uint32_t *index, struct journal_room *room)
{
	struct fetch f = {.pool = l->map.pool};
	struct record_blocks_set r;
	uint32_t count;
	uint64_t seq;
	int err = layer_next_run(l, index, 1, &count);
	if (err)
		return err;
	record_set_init(&r, *index, 0, &(struct cow_entry){0}, NULL);
	r.range.layer = number_of(l->number);
	r.range.end = COW_INDEX_END;
	r.range.flags = SET_IS_COPY;
	do
		err = change_try(&f, &r.range, space_admit_metadata(f.pool->space) == 0, room, &seq);
	while (fetch_again(&f, &err));
	fetch_end(&f);
	*index = r.range.end;
	return err;
}

int layer_convert(struct jobs *j, struct layer *l, bool gives_way)
{
	uint32_t index = 0, count;
	int err = layer_next_run(l, &index, 1, &count);
	while (!err) {
		struct journal_room room = {0};
		if (gives_way && j->kicked)
			return OXE_BUSY;
		err = jobs_step_begin(j) ? change_begin(j->pool, STEP_RECORDS, &room) : OXE_SHUTDOWN;
		for (unsigned i = 0; !err && i < STEP_RECORDS; i++)
			err = entries_move(l, &index, &room);
		jobs_spend(j, (uint64_t)STEP_RECORDS * PAGE_BYTES);
		change_end(j->pool, &room);
	}
	return err == OXE_NOENT ? 0 : err;
}

static int table_free(struct jobs *j)
{
	struct pool *pool = j->pool;
	struct table *t = &pool->table;
	jobs_step_end(j);
	int err = checkpoint_wait(pool) ?: checkpoint_wait(pool);
	err = err ?: jobs_step_begin(j) ? 0 : OXE_SHUTDOWN;
	while (!err && t->run_count) {
		struct table_run *last = &t->runs[t->run_count - 1];
		err = metapages_give_back(pool->metapages, last->first + last->count - 1);
		if (!err && --last->count == 0) /* before any checkpoint can see the one without the other */
			t->run_count--;
	}
	jobs_step_end(j);
	err = err ?: checkpoint_wait(pool);
	if (!err)
		LOG_INFO("pool.converted", "the pool's conversion to format 4 is complete",
			 F_UUID("pool", &pool->ident.id));
	return err;
}

int cow_convert(struct jobs *j)
{
	struct pool *pool = j->pool;
	struct layer *l;
	int err = catalog_is_damaged(pool->catalog) ? OXE_CORRUPT : 0;
	if (!cow_is_converting(pool) || pool->cow->is_deciding)
		return 0;
	list_for_each (l, catalog_layers(pool->catalog), age) {
		const int layer_err = layer_convert(j, l, true);
		if (layer_err == OXE_BUSY || layer_err == OXE_SHUTDOWN)
			return 0; /* a merge may be waiting; this goes on after it */
		err = err ?: layer_err;
	}
	pool->cow->conversion_err = err ?: table_free(j);
	return pool->cow->conversion_err;
}

void pool_upkeep_stats(const struct pool *pool, struct pool_upkeep_stats *out)
{
	RT_CLAIM(pool->rt);
	const struct layer *l;
	*out = (struct pool_upkeep_stats){.conversion_needs_bytes =
						  pool->format == &cow_ops ? 0 : needed_bytes(pool),
					  .is_damaged = is_damaged(pool),
					  .is_converting = cow_is_converting(pool),
					  .conversion_err = pool->cow->conversion_err,
					  .is_defragmenting = pool->cow->defrag.is_running,
					  .defragmented_bytes = pool->cow->defrag.copied_bytes};
	if (out->is_converting)
		list_for_each (l, catalog_layers(pool->catalog), age)
			out->unconverted_bytes += l->cluster_count * POOL_CLUSTER_BYTES;
}
