/* import.c: the switch to format 4 in recovery, and the job that empties the old maps. See migrate.h. */
#include "data/store/migrate/import.h"
#include "rt/rt_space.h"

#include "base/log.h"
#include "data/store/backing.h"
#include "data/store/job.h"
#include "data/store/metapage.h"
#include "data/store/pool_upkeep.h"
#include "data/store/super.h"

#define STEP_RECORDS NARROW(8u, 1u)

/* ---- the switch ---- */

void import_open(struct pool *pool, const struct super *s)
{
	if (!pool_is_importing(pool))
		return;
	const bool is_old = s->version != POOL_FORMAT;
	pool->import = mem_alloc(sizeof(*pool->import));
	*pool->import = (struct import){
		.first_writes = is_old ? first_writes_new(pool) : nullptr,
		.table = old_table_open(pool, is_old || s->features & SUPER_TABLE_IN_DOUBT),
		.backed_end = pool->first_cluster,
	};
}

int import_replay_end(struct pool *pool)
{
	struct import *import = pool->import;
	struct layer *l;
	if (!import || !import->first_writes)
		return 0;
	const int err = first_writes_verify(import->first_writes);
	first_writes_free(import->first_writes);
	import->first_writes = nullptr;
	pool->features |= old_table_is_in_doubt(import->table) ? SUPER_TABLE_IN_DOUBT : 0;
	list_for_each (l, catalog_layers(pool->catalog), age) {
		/* Up from each replica's head, as far as no other has come. */
		if (l->sealed || !l->volume || !pool_name_is_system(l->volume->name))
			continue;
		for (struct layer *below = l->parent; below && !below->was_shared; below = below->parent) {
			below->was_shared = below->volume != l->volume && !below->map.lost;
			if (below->was_shared)
				catalog_layer_touch(below);
		}
	}
	return err;
}

void import_free(struct import *import)
{
	if (!import)
		return;
	if (import->first_writes)
		first_writes_free(import->first_writes);
	old_table_free(import->table);
	free(import);
}

/* ---- the job ---- */

/* The unused blocks of old clusters become holes, which need space under them (W5). OXE_NOENT: all have it. */
static int clusters_back(struct pool *pool)
{
	uint64_t at = pool->import->backed_end;
	struct page *bitmap;
	if (!pool_is_thin(pool) || at >= pool->cluster_count)
		return OXE_NOENT;
	int err = space_bitmap_pin(pool->space, (uint32_t)at, &bitmap);
	if (err)
		return err;
	const uint64_t end =
		u64_min(pool->cluster_count, at - at % BITMAP_BITS_PER_PAGE + BITMAP_BITS_PER_PAGE);
	/* The file system holds writes back during a call, and keeps its margin. */
	const uint64_t most =
		u64_min(BACKING_AHEAD_BYTES, backing_space(pool).supply_bytes) / POOL_CLUSTER_BYTES;
	while (at < end && !(bitmap && space_is_owned(bitmap, at)))
		at++;
	const uint64_t first = at;
	while (at < u64_min(end, first + most) && space_is_owned(bitmap, at))
		at++;
	if (bitmap)
		page_unpin(bitmap);
	if (first < end)
		err = most ? rt_disk_allocate(pool->disk, (at - first) * POOL_CLUSTER_BYTES,
					      first * POOL_CLUSTER_BYTES)
			   : OXE_NOSPC;
	if (!err)
		pool->import->backed_end = at;
	return err;
}

/* Moves *index to the next cluster that the old map defines. OXE_NOENT: there is none. After another error, it is behind that page. */
static int old_entry_next(struct layer *l, uint32_t *index)
{
	while (*index < COW_INDEX_END) {
		struct fetch f = {.pool = l->map.pool, .skips_sums = true};
		struct cow_entry e;
		uint32_t end;
		int err;
		do {
			end = COW_INDEX_END;
			entry_clear(&e);
			err = old_map_find(&f, l, *index, &end, &e);
		} while (fetch_again(&f, &err));
		fetch_end(&f);
		if (!err && e.defined)
			return 0;
		*index = end;
		if (err)
			return err;
	}
	return OXE_NOENT;
}

/* A SET of no block changes nothing else. *index moves on, also past what cannot be read. */
static int entries_move(struct jobs *j, struct layer *l, uint32_t *index, struct journal_room *room)
{
	struct fetch f = {.pool = j->pool, .leaves_unreadable = true};
	struct record_blocks_set r;
	uint64_t seq;
	int err = old_entry_next(l, index) ?: space_admit_metadata(j->pool->space);
	if (err)
		return err;
	const uint64_t compared = j->pool->import->compared_clusters;
	record_set_init(&r, *index, 0, &(struct cow_entry){0}, nullptr);
	r.range.layer = number_of(l->number);
	r.range.end = COW_INDEX_END;
	r.range.flags = SET_IS_COPY;
	do
		err = change_try(&f, &r.range, true, room, &seq);
	while (fetch_again(&f, &err));
	fetch_end(&f);
	jobs_spend(j, j->pool->import->compared_clusters != compared ? POOL_CLUSTER_BYTES : PAGE_BYTES);
	*index = err ? *index + 1 : r.range.end;
	return err;
}

/* I4: the first error of what it has left goes to *left_err. OXE_BUSY: the worker has been kicked. */
static int layer_import(struct jobs *j, struct layer *l, int *left_err)
{
	int err = 0;
	for (uint32_t index = 0; !err && layer_has_old_map(l);) {
		struct journal_room room = {0};
		if (j->kicked)
			return OXE_BUSY;
		err = jobs_step_begin(j) ? change_begin(j->pool, STEP_RECORDS, &room) : OXE_SHUTDOWN;
		for (unsigned i = 0; !err && i < STEP_RECORDS; i++) {
			err = entries_move(j, l, &index, &room);
			if (err == OXE_CORRUPT || err == OXE_IO) {
				*left_err = *left_err == OXE_IO ? OXE_IO : err; /* that one may heal */
				err = 0;
			}
		}
		change_end(j->pool, &room);
	}
	return err == OXE_NOENT ? 0 : err;
}

static int import_finish(struct jobs *j)
{
	struct pool *pool = j->pool;
	struct table *t = &pool->table;
	jobs_step_end(j);
	int err = checkpoint_wait(pool);
	err = err ?: checkpoint_wait(pool); /* no replay moves an entry now, from either superblock */
	err = err ?: jobs_step_begin(j) ? 0 : OXE_SHUTDOWN;
	while (!err && t->run_count) {
		struct table_run *last = &t->runs[t->run_count - 1];
		err = metapages_give_back(pool->metapages, last->first + last->count - 1);
		if (!err && --last->count == 0) /* before any checkpoint can see the one without the other */
			t->run_count--;
	}
	if (!err)
		pool->features &= ~(uint64_t)(SUPER_HAS_OLD_MAPS | SUPER_TABLE_IN_DOUBT);
	jobs_step_end(j);
	err = err ?: checkpoint_wait(pool);
	if (!err)
		LOG_INFO("pool.converted", "the import of the pool is complete",
			 F_UUID("pool", &pool->ident.id));
	return err;
}

int import_run(struct jobs *j)
{
	struct pool *pool = j->pool;
	struct layer *l;
	if (!pool_is_importing(pool))
		return 0;
	int err = 0, left_err = catalog_is_damaged(pool->catalog) ? OXE_CORRUPT : 0;
	while (!err)
		err = j->kicked ? OXE_BUSY : jobs_step_begin(j) ? clusters_back(pool) : OXE_SHUTDOWN;
	err = err == OXE_NOENT ? 0 : err;
	list_for_each (l, catalog_layers(pool->catalog), age)
		err = err ?: layer_import(j, l, &left_err);
	if (err == OXE_BUSY || err == OXE_SHUTDOWN)
		return 0; /* a merge may be waiting; this goes on after it */
	/* I3: afterwards only the usual reserve protects checkpoints. */
	pool->import->err = err ?: left_err ?: space_admit_metadata(pool->space) ?: import_finish(j);
	return pool->import->err;
}

void pool_import_stats(const struct pool *pool, struct pool_import_stats *out)
{
	RT_CLAIM(pool->rt);
	const struct layer *l;
	*out = (struct pool_import_stats){.was_begun = pool->import,
					  .is_unfinished = pool_is_importing(pool)};
	if (!out->is_unfinished || !pool->import)
		return;
	out->err = pool->import->err;
	list_for_each (l, catalog_layers(pool->catalog), age)
		out->left_bytes += l->cluster_count * POOL_CLUSTER_BYTES;
}
