/*
 * cow_alloc.c: where data goes.
 *
 *     a whole cluster   to an empty cluster, else to a free one, else like a smaller write
 *     fewer blocks      beside their neighbours in the volume, else to their stream, else into any holes
 *
 * The first overwrite in a full cluster leaves it, and its hole takes the next. Each 512 KiB of a volume has a *stream* for the writes that find no
 * such hole: they fill one empty cluster after another, so a long read finds them together. Where empty clusters are dear, the holes of the
 * neighbours' whole zone come before the stream.
 *
 * A fiber *stocks* empty clusters for small writes, until holes are an eighth of a device or of a file's used clusters, or half of the free space.
 * In a sparse file it fills them with zeroes, so holes have space under them (W5), and a commit does not wait for the file system's journal.
 * That delays other writes, so overwrites that fit into the holes whole get only a small stock there. Clusters that overwrites empty are kept,
 * so a file does not grow by them. What is not needed goes back when the pool rests.
 */
#include "base/prng.h"
#include "data/store/backing.h"
#include "data/store/cow/cow_impl.h"
#include "data/store/flush.h"
#include "data/store/metapage.h"

#define RESERVE_CLUSTERS_MIN 5u /* a write of 256 KiB is refused whole or not at all */
#define RESERVE_CLUSTERS_MAX 64u
#define RESERVE_PARTS	     256u
#define KEPT_CLUSTERS_MAX    4096u /* what fast overwrites have in quarantine */
#define KEPT_PARTS	     16u
#define MAP_PARTS	     128u /* of the pool stays free: maps grow as data scatters, and cannot use holes */
#define HOLE_PARTS	     8u
#define RUN_PARTS	     32u /* of the pool must be free clusters, or no run is rewritten */
#define SHORT_RUN_BLOCKS     64u
#define STOCK_CLUSTERS	     16u  /* at a time */
#define SEARCH_CLUSTERS	     32u  /* that are looked at for a hole that takes a write whole */
#define RECYCLE_CLUSTERS_MIN 256u /* that are worth the flushes */
#define STREAM_WRITES_MIN    3u
#define STREAMS_MAX	     (4u << 20) /* one for each 512 KiB of 2 TiB */
#define REST_NS		     (5 * NS_PER_S)

struct allocator {
	struct pool *pool;
	struct fmutex lock; /* so that two writes do not wait with half of the reserve each */
	struct space_window large, small;
	uint32_t empty_cursor, hole_cursor, idle_cursor;
	uint64_t run_cursor;
	uint32_t run_tail; /* the last cluster of the last run */
	uint32_t *streams, shared_stream;
	uint64_t stream_count;
	int64_t taken_blocks;
	uint64_t replaced_clusters; /* by large overwrites, since they last asked for a flush */
	uint64_t taken_ns, refused_ns;
	bool wants_stock, wants_large_stock, sleeps, is_stopping;
	struct waitq work, returned;
	struct rt_group stocker;
};

struct allocator *allocator_new(struct pool *pool)
{
	struct allocator *a = mem_zalloc(sizeof(*a));
	a->pool = pool;
	fmutex_init(&a->lock);
	waitq_init(&a->work);
	waitq_init(&a->returned);
	group_init(&a->stocker);
	return a;
}

static void windows_release(struct allocator *a)
{
	space_window_release(a->pool->space, &a->large);
	space_window_release(a->pool->space, &a->small);
}

void allocator_free(struct allocator *a)
{
	assert(a->taken_blocks == 0);
	windows_release(a);
	free(a->streams);
	free(a);
}

/* ---- how much there is ---- */

uint32_t alloc_clusters_max(const struct pool *pool)
{
	return (uint32_t)u64_min(u64_max(pool->cluster_count / RESERVE_PARTS, RESERVE_CLUSTERS_MIN),
				 RESERVE_CLUSTERS_MAX);
}

static uint64_t cow_reserve_blocks(const struct pool *pool)
{
	return (alloc_clusters_max(pool) + pool->cluster_count / MAP_PARTS) * COW_BLOCKS;
}

/* The larder of pages is large, and is filled in the background. */
struct cow_reserve cow_reserve(const struct pool *pool)
{
	const uint64_t pages = metapages_larder(pool->metapages);
	return (struct cow_reserve){.blocks = cow_reserve_blocks(pool),
				    .backed_blocks = (uint64_t)alloc_clusters_max(pool) * COW_BLOCKS,
				    .unbacked_pages =
					    pages - u64_min(pages, metapages_ready(pool->metapages))};
}

/* Holes beyond the reserve. */
static int64_t spare_blocks(const struct pool *pool)
{
	return holes_counts(pool)->blocks - pool->cow->allocator->taken_blocks -
	       (int64_t)alloc_clusters_max(pool) * COW_BLOCKS;
}

/* That data may have. */
static uint64_t free_clusters_for(const struct pool *pool, unsigned flags)
{
	const struct allocator *a = pool->cow->allocator;
	struct space_numbers n;
	space_numbers(pool->space, &n);
	const uint64_t usable =
		n.usable_clusters + (a->large.end - a->large.next) + (a->small.end - a->small.next);
	const uint64_t kept_quarters = flags & ALLOC_RESERVE ? 2 : flags & ALLOC_REBUILD ? 3 : 4;
	return usable - u64_min(usable, pool->cluster_count / MAP_PARTS * kept_quarters / 4);
}

static uint64_t free_clusters(const struct pool *pool)
{
	return free_clusters_for(pool, 0);
}

uint64_t alloc_whole_clusters(const struct pool *pool, uint64_t free_max)
{
	return u64_min(free_clusters(pool), free_max) + (uint64_t)holes_counts(pool)->empty_clusters;
}

bool alloc_is_easy(const struct pool *pool)
{
	return spare_blocks(pool) >= (int64_t)STOCK_CLUSTERS * COW_BLOCKS &&
	       space_admit_metadata(pool->space) == 0;
}

bool alloc_keeps_cluster(const struct pool *pool, unsigned freed_blocks, bool is_overwritten)
{
	if (spare_blocks(pool) + freed_blocks < COW_BLOCKS)
		return true;
	return is_overwritten &&
	       (uint64_t)holes_counts(pool)->empty_clusters <
		       u64_min(pool->cluster_count / KEPT_PARTS, KEPT_CLUSTERS_MAX) &&
	       free_clusters(pool);
}

/* ---- from the bitmap, and back ---- */

static int cluster_prepare(struct fetch *f, uint32_t cluster)
{
	int err;
	do
		err = holes_prepare(f, cluster);
	while (fetch_again(f, &err));
	return err;
}

static int zeroes_write(struct pool *pool, uint32_t first, uint32_t count)
{
	const size_t len_bytes = (size_t)count * POOL_CLUSTER_BYTES;
	/* Never written, so it takes no memory. As a constant it would be stored in the program. */
	static _Alignas(RT_IO_ALIGN) uint8_t zeroes[STOCK_CLUSTERS * POOL_CLUSTER_BYTES];
	assert(len_bytes <= sizeof(zeroes));
	int err = rt_disk_write(pool->disk, zeroes, len_bytes, (uint64_t)first * POOL_CLUSTER_BYTES, 0);
	if (!err || err == OXE_NOSPC)
		pool->disk_full_ns = err ? rt_now_ns(pool->rt) : 0;
	return err;
}

/* W5: a start must know which empty clusters have space under them. The allocator's lock comes after room in the journal, so this cannot wait. */
static void stock_record(struct pool *pool, uint32_t cluster, bool is_kept)
{
	const struct record_cluster_keep r = {
		{.type = RECORD_CLUSTER_KEEP, .len_bytes = sizeof(r)}, cluster, is_kept};
	if (!pool_is_thin(pool))
		return;
	if (!journal_try_reserve(pool->journal, journal_room_of(&r.head))) {
		checkpoint_ask(pool);
		return;
	}
	const uint64_t seq = journal_append_lazily(pool->journal, &r.head);
	journal_unreserve(pool->journal, (struct journal_room){.blocks = 1});
	if (!is_kept) /* it is flushed while the cluster rests for its discard */
		flush_changed(pool->flush, seq);
}

/* Makes a run of free clusters empty ones. Those of the large window get no space under them, so they must be taken at once. */
static int clusters_add(struct allocator *a, struct space_window *w, uint64_t most, unsigned flags,
			uint32_t *first)
{
	struct pool *pool = a->pool;
	struct fetch f = {.pool = pool};
	uint32_t count = 1;
	most = u64_min(most, free_clusters(pool) ?: free_clusters_for(pool, flags) > 0);
	int err = most ? space_window_fill(pool->space, w) : OXE_NOSPC;
	if (err)
		return err;
	for (*first = space_window_take(w); count < most && w->next < w->end; count++)
		space_window_take(w);
	if (w == &a->small && pool_is_thin(pool))
		err = zeroes_write(pool, *first, count);
	for (uint32_t cluster = *first; cluster < *first + count; cluster++) {
		err = err ?: cluster_prepare(&f, cluster);
		if (err)
			space_untake(pool->space, cluster);
		else
			holes_use(pool, cluster, 0);
		if (!err && w == &a->small)
			stock_record(pool, cluster, true);
	}
	fetch_end(&f);
	return err;
}

static uint32_t stock_step(const struct pool *pool)
{
	return (uint32_t)u64_min(STOCK_CLUSTERS, alloc_clusters_max(pool));
}

static int stock_add(struct allocator *a, unsigned flags)
{
	uint32_t first;
	/* The window may be from long before the file system came down to its margin. */
	if (spare_blocks(a->pool) >= 0 && !backing_space(a->pool).supply_bytes)
		space_window_release(a->pool->space, &a->small);
	int err = clusters_add(a, &a->small, a->pool->disk_full_ns ? 1 : stock_step(a->pool), flags, &first);
	a->refused_ns = err ? rt_now_ns(a->pool->rt) : 0;
	return err;
}

static bool stock_is_low(const struct allocator *a)
{
	const struct pool *pool = a->pool;
	const struct hole_counts *holes = holes_counts(pool);
	struct space_numbers n;
	if (a->refused_ns && rt_now_ns(pool->rt) - a->refused_ns < NS_PER_S)
		return false;
	space_numbers(pool->space, &n);
	const uint64_t used_clusters =
		pool->cluster_count - pool->first_cluster - n.free_clusters - n.metadata_clusters;
	const uint64_t wanted_clusters =
		u64_min((pool_is_thin(pool) ? used_clusters : pool->cluster_count) / HOLE_PARTS,
			a->wants_large_stock ? UINT64_MAX : 2 * STOCK_CLUSTERS);
	return spare_blocks(pool) < (int64_t)stock_step(pool) * COW_BLOCKS ||
	       (holes->usable_clusters < stock_step(pool) &&
		(uint64_t)holes->usable_blocks < u64_min(wanted_clusters, free_clusters(pool)) * COW_BLOCKS);
}

static bool stock_is_high(const struct pool *pool)
{
	return holes_counts(pool)->usable_clusters > alloc_clusters_max(pool) + 2 * stock_step(pool) ||
	       (holes_counts(pool)->usable_clusters && spare_blocks(pool) >= COW_BLOCKS &&
		space_admit_metadata(pool->space) != 0);
}

static int stock_return(struct allocator *a)
{
	struct pool *pool = a->pool;
	struct fetch f = {.pool = pool};
	uint32_t cluster = 0;
	int err = checkpoint_throttle(pool) ?: holes_find(pool, true, &cluster);
	if (!err)
		err = cluster_prepare(&f, cluster);
	if (!err && stock_is_high(pool) && holes_usable(pool, cluster) == UINT16_MAX) {
		err = holes_cluster_return(pool, cluster) ? 0 : OXE_CORRUPT;
		if (!err)
			stock_record(pool, cluster, false);
	}
	fetch_end(&f);
	return err;
}

static void stocker_main(void *arg)
{
	struct allocator *a = arg;
	struct pool *pool = a->pool;
	while (!a->is_stopping && !pool->failed) {
		const bool rests = rt_now_ns(pool->rt) >= a->taken_ns + REST_NS;
		ungated_enter(pool);
		a->wants_stock = a->wants_stock && stock_is_low(a) && stock_add(a, 0) == 0;
		a->wants_large_stock &= a->wants_stock;
		const bool has_returned =
			rests && stock_is_high(pool) && !pool->is_cramped && stock_return(a) == 0;
		ungated_leave(pool);
		if (a->wants_stock || has_returned || a->is_stopping) {
			fiber_yield();
		} else if (!rests) {
			(void)waitq_wait_until(&a->work, a->taken_ns + REST_NS);
		} else {
			a->sleeps = true;
			waitq_wait(&a->work);
			a->sleeps = false;
		}
	}
	group_done(&a->stocker);
}

void cow_start(struct pool *pool)
{
	struct allocator *a = pool->cow->allocator;
	/* On a device, a reserve that no checkpoint has stored is forgotten in a crash. */
	a->wants_stock = catalog_layer_count(pool->catalog) && spare_blocks(pool) < 0;
	defrag_expect(pool);
	group_add(&a->stocker, 1);
	fiber_spawn(pool->rt, "stocker", stocker_main, a);
}

void cow_stop(struct pool *pool)
{
	struct allocator *a = pool->cow->allocator;
	a->is_stopping = true;
	waitq_wake_all(&a->work);
	group_wait(&a->stocker);
}

/* ---- taking ---- */

/* Gives the blocks that still need a place as many of these holes as they can use. */
static void place_in(struct allocator *a, struct placement *p, uint32_t cluster, uint16_t holes)
{
	uint16_t taken = 0;
	FOR_EACH_BLOCK (hole, holes) {
		if (p->taken == p->mask)
			break;
		const unsigned b = (unsigned)__builtin_ctz(p->mask & ~p->taken);
		p->entry.address[b] = (uint64_t)cluster * COW_BLOCKS + hole;
		p->taken |= (uint16_t)(1u << b);
		taken |= (uint16_t)(1u << hole);
	}
	holes_take(a->pool, cluster, taken);
	a->taken_blocks += mask_count(taken);
}

static bool place_at_home(struct allocator *a, struct placement *p)
{
	const unsigned first = (unsigned)__builtin_ctz(p->mask);
	const uint32_t cluster = (uint32_t)((p->home + first) / COW_BLOCKS);
	const uint32_t wanted = (uint32_t)p->mask >> first << (p->home + first) % COW_BLOCKS;
	if (!p->home || p->taken || (holes_usable(a->pool, cluster) & wanted) != wanted)
		return false;
	place_in(a, p, cluster, (uint16_t)wanted);
	return true;
}

static bool place_in_run(struct allocator *a, struct placement *p, struct hole_run run)
{
	if (run.mask)
		place_in(a, p, run.cluster, run.mask);
	return run.mask;
}

uint64_t alloc_stream_number(const struct volume *v, uint64_t index)
{
	return hash_u64(v->number) + index / ZONE_CLUSTERS;
}

void cow_volume_forget(struct pool *pool, const struct volume *v)
{
	struct allocator *a = pool->cow->allocator;
	const uint64_t count =
		u64_min(u64_div_up(v->size_bytes, ZONE_BLOCKS * POOL_BLOCK_BYTES), a->stream_count);
	for (uint64_t i = 0; i < count; i++) {
		uint32_t *stream = &a->streams[(alloc_stream_number(v, 0) + i) % a->stream_count];
		if (*stream) /* a page of the table that was never written takes no memory */
			*stream = 0;
	}
}

/* The entry with the cluster that this write's stream is filling. It is a hint, so two streams may share one.
 * A cluster for each lone write would be mostly holes. So the first writes go to the shared stream, and the entry counts them:
 * clusters with such low numbers hold the superblocks and the journal. */
static uint32_t *stream_of(struct allocator *a, const struct placement *p)
{
	if (!a->streams) {
		a->stream_count = u64_min(u64_div_up(a->pool->cluster_count, ZONE_CLUSTERS / 2), STREAMS_MAX);
		a->streams = mem_zalloc(a->stream_count * sizeof(*a->streams));
	}
	uint32_t *own = &a->streams[p->stream % a->stream_count];
	if (*own >= STREAM_WRITES_MIN)
		return own;
	++*own;
	return &a->shared_stream;
}

/* Places at least one block, and all in one piece if it can, so that the write stays one request. OXE_NOENT: no hole is usable. */
static int place_in_holes(struct allocator *a, struct placement *p)
{
	struct pool *pool = a->pool;
	const unsigned count = mask_count(p->mask & (uint16_t)~p->taken);
	if (place_at_home(a, p) || place_in_run(a, p, holes_beside(pool, &p->near, count)))
		return 0;
	const bool spares_clusters = pool_is_thin(pool) || !holes_counts(pool)->usable_clusters;
	if (spares_clusters && place_in_run(a, p, holes_in_zone(pool, &p->near, count)))
		return 0;

	a->wants_large_stock |= entry_data(&p->near) != 0; /* or it would take the holes of other zones */
	uint32_t *stream = stream_of(a, p);
	if (place_in_run(a, p, holes_run(pool, *stream, count)))
		return 0;
	int err = holes_find(pool, true, &a->empty_cursor);
	if (!err) {
		*stream = a->empty_cursor;
		place_in(a, p, a->empty_cursor, UINT16_MAX);
	}
	if (err != OXE_NOENT)
		return err;

	err = holes_find(pool, false, &a->hole_cursor);
	if (err)
		return err;
	for (uint32_t cluster = a->hole_cursor; cluster - a->hole_cursor < SEARCH_CLUSTERS; cluster++) {
		if (place_in_run(a, p, holes_run(pool, cluster, count))) {
			a->hole_cursor = cluster;
			return 0;
		}
	}
	place_in(a, p, a->hole_cursor, holes_usable(pool, a->hole_cursor));
	return 0;
}

/* So that a long read of this data later covers whole zones. What is passed over stays free, but a file may have space under it. */
static void window_align(struct allocator *a)
{
	struct space_window *w = &a->large;
	for (unsigned i = 1;
	     i < ZONE_CLUSTERS && space_window_fill(a->pool->space, w) == 0 && w->next % ZONE_CLUSTERS; i++)
		space_untake(a->pool->space, space_window_take(w));
}

static int place_whole(struct allocator *a, struct placement *p, unsigned flags, bool may_use_holes)
{
	struct pool *pool = a->pool;
	if (p->begins_zone && (flags & ALLOC_GROWS) &&
	    free_clusters(pool) > pool->cluster_count / HOLE_PARTS && backing_space(pool).spare_bytes)
		window_align(a);
	int err = may_use_holes ? holes_find(pool, true, &a->empty_cursor) : OXE_NOENT;
	uint32_t cluster = a->empty_cursor;
	if (err == OXE_NOENT && !(flags & ALLOC_BACKED) &&
	    holes_counts(pool)->blocks >= (int64_t)alloc_clusters_max(pool) * COW_BLOCKS) {
		err = clusters_add(a, &a->large, 1, flags, &cluster);
		p->is_unbacked = !err && pool_is_thin(pool) && holes_usable(pool, cluster) == UINT16_MAX;
	}
	if (!err) /* none is usable under a lost page */
		place_in(a, p, cluster, holes_usable(pool, cluster));
	return err == OXE_NOSPC ? OXE_NOENT : err;
}

/* With the lock. Afterwards every block that was free is usable, but for the caller's own. */
static int reclaim(struct allocator *a, int64_t own_blocks)
{
	while (a->taken_blocks > own_blocks)
		waitq_wait(&a->returned);
	windows_release(a);
	int err = space_has_quarantine(a->pool->space) ? flush_settle_changes(a->pool->flush) : 0;
	if (!err)
		space_drain(a->pool->space);
	return err;
}

static int place_all(struct allocator *a, struct placement *places, size_t count, unsigned flags)
{
	struct pool *pool = a->pool;
	bool has_reclaimed = false;
	int64_t own_blocks = 0;
	for (struct placement *p = places; p < places + count; own_blocks += mask_count(p++->mask)) {
		while (p->taken != p->mask) {
			const uint16_t left = p->mask & (uint16_t)~p->taken;
			const bool may_use_holes =
				!(flags & ALLOC_GROWS) || spare_blocks(pool) >= mask_count(left);
			int err = flags & ALLOC_GROWS && space_admit_metadata(pool->space) ? OXE_NOSPC
											   : OXE_NOENT;
			if (err == OXE_NOENT && left == UINT16_MAX)
				err = place_whole(a, p, flags, may_use_holes);
			if (err == OXE_NOENT && may_use_holes)
				err = place_in_holes(a, p);
			if (err == OXE_NOENT)
				err = stock_add(a, flags);
			/* Meanwhile a trim may have replaced usable blocks of the reserve with its own. */
			if (err == OXE_NOSPC && (!has_reclaimed || (!(flags & ALLOC_GROWS) &&
								    space_has_quarantine(pool->space)))) {
				err = reclaim(a, own_blocks + mask_count(p->taken));
				has_reclaimed = true;
			}
			if (err)
				return err;
		}
	}
	return 0;
}

static int place_idly(struct allocator *a, struct placement *p, unsigned flags)
{
	struct pool *pool = a->pool;
	const struct hole_counts *holes = holes_counts(pool);
	const bool may_use_holes =
		holes->usable_blocks >= (int64_t)(alloc_clusters_max(pool) + 1) * COW_BLOCKS;
	if (!p->home && !p->avoided)
		return place_whole(a, p, flags, may_use_holes) ?: p->taken == p->mask ? 0 : OXE_NOENT;
	if (!may_use_holes)
		return OXE_NOENT;
	if (p->home) {
		struct fetch f = {.pool = pool};
		const bool is_placed =
			cluster_prepare(&f, (uint32_t)((p->home + (unsigned)__builtin_ctz(p->mask)) /
						       COW_BLOCKS)) == 0 &&
			place_at_home(a, p);
		fetch_end(&f);
		return is_placed ? 0 : OXE_NOSPC;
	}
	for (unsigned laps = 0, steps = 1; p->taken != p->mask; steps++) {
		const uint32_t before = a->idle_cursor;
		int err = holes_find(pool, false, &a->idle_cursor);
		laps += a->idle_cursor < before;
		if (err || laps == 2)
			return err ?: OXE_NOENT;
		const uint16_t usable = holes_usable(pool, a->idle_cursor);
		if (usable == UINT16_MAX || cluster_is_in(p->avoided, a->idle_cursor))
			a->idle_cursor++;
		else
			place_in(a, p, a->idle_cursor, usable);
		if (steps % HOLES_PER_PAGE == 0)
			fiber_yield();
	}
	return 0;
}

/* Without the lock. What it has freed itself may be all that there is. */
static int idle_take(struct allocator *a, struct placement *p, unsigned flags)
{
	int err = place_idly(a, p, flags);
	if (err == OXE_NOENT && !p->home && space_has_quarantine(a->pool->space)) {
		alloc_end(a->pool, p, 0);
		err = flush_settle_changes(a->pool->flush);
		space_drain(a->pool->space);
		err = err ?: place_idly(a, p, flags);
	}
	if (err)
		alloc_end(a->pool, p, 0);
	return err == OXE_NOENT ? OXE_NOSPC : err;
}

int alloc_take(struct pool *pool, struct placement *places, size_t count, unsigned flags)
{
	struct allocator *a = pool->cow->allocator;
	assert(count <= alloc_clusters_max(pool));
	for (size_t i = 0; i < count; i++) {
		entry_clear(&places[i].entry);
		places[i].entry.defined = places[i].mask;
	}
	if (flags & ALLOC_IDLE)
		return idle_take(a, places, flags);
	fmutex_lock(&a->lock);
	int err = place_all(a, places, count, flags);
	for (size_t i = 0; err && i < count; i++)
		alloc_end(pool, &places[i], 0);
	fmutex_unlock(&a->lock);
	a->taken_ns = rt_now_ns(pool->rt);
	if (count == 1 && places->mask != UINT16_MAX) {
		a->wants_large_stock |= !pool_is_thin(pool) ||
					(flags & (ALLOC_GROWS | ALLOC_GUESSED)) == ALLOC_GROWS ||
					!entry_is_contiguous(&places->entry);
		a->wants_stock |= stock_is_low(a);
	} else if (!(flags & ALLOC_GROWS)) {
		/* What they have freed should be usable before whole clusters run out, and they must go into holes. */
		for (size_t i = 0; i < count; i++)
			a->replaced_clusters += places[i].mask == UINT16_MAX;
		if (a->replaced_clusters >
		    u64_max(RECYCLE_CLUSTERS_MIN,
			    free_clusters(pool) + (uint64_t)holes_counts(pool)->usable_clusters)) {
			a->replaced_clusters = 0;
			flush_ask(pool->flush);
		}
	}
	if (a->wants_stock || a->sleeps)
		waitq_wake_one(&a->work);
	return err;
}

void alloc_end(struct pool *pool, struct placement *p, uint16_t used)
{
	struct allocator *a = pool->cow->allocator;
	FOR_EACH_BLOCK (b, p->taken & (uint16_t)~used)
		holes_release(pool, (uint32_t)(p->entry.address[b] / COW_BLOCKS),
			      (uint16_t)(1u << p->entry.address[b] % COW_BLOCKS));
	if (p->is_unbacked && !used) { /* W5 */
		const uint32_t cluster = (uint32_t)(p->entry.address[0] / COW_BLOCKS);
		if (holes_prepare(&(struct fetch){.pool = pool}, cluster) == 0 &&
		    holes_usable(pool, cluster) == UINT16_MAX)
			holes_cluster_return(pool, cluster);
	}
	p->is_unbacked = false;
	a->taken_blocks -= mask_count(p->taken);
	p->taken = 0;
	waitq_wake_all(&a->returned);
}

/* ---- runs ---- */

bool alloc_spares_runs(const struct pool *pool)
{
	return free_clusters(pool) >= pool->cluster_count / RUN_PARTS + RUN_CLUSTERS;
}

static int clusters_prepare(struct fetch *f, const uint32_t *clusters, size_t count)
{
	int err;
	do {
		err = 0;
		for (size_t i = 0; !err && i < count; i++)
			err = holes_prepare(f, clusters[i]);
	} while (fetch_again(f, &err));
	return err;
}

/* Makes free clusters in a row empty ones, which must be taken at once. */
static int row_add(struct allocator *a, unsigned blocks, uint32_t *first)
{
	struct pool *pool = a->pool;
	const uint32_t count = (uint32_t)u64_div_up(blocks, COW_BLOCKS);
	int err = alloc_spares_runs(pool) ? space_row_take(pool->space, count, &a->run_cursor, first)
					  : OXE_NOSPC;
	if (err)
		return err;
	struct fetch f = {.pool = pool};
	if (blocks % COW_BLOCKS && pool_is_thin(pool)) /* W5: the rest of the last one will be holes */
		err = zeroes_write(pool, *first + count - 1, 1);
	uint32_t clusters[RUN_CLUSTERS];
	for (uint32_t i = 0; i < count; i++)
		clusters[i] = *first + i;
	err = err ?: clusters_prepare(&f, clusters, count);
	if (!err && pool->pages_lost) /* no hole is usable under such a page */
		err = OXE_NOSPC;
	for (uint32_t cluster = *first; cluster < *first + count; cluster++) {
		if (err)
			space_untake(pool->space, cluster);
		else
			holes_use(pool, cluster, 0);
	}
	fetch_end(&f);
	a->run_tail = *first + count - 1;
	return err;
}

/* Gives the next blocks these holes. Returns how many it has used. */
static unsigned run_place_in(struct allocator *a, struct placement *places[static RUN_CLUSTERS],
			     uint32_t cluster, uint16_t holes)
{
	const int64_t before = a->taken_blocks;
	for (unsigned i = 0; i < RUN_CLUSTERS && (holes &= holes_usable(a->pool, cluster)); i++)
		if (places[i]->taken != places[i]->mask)
			place_in(a, places[i], cluster, holes);
	return (unsigned)(a->taken_blocks - before);
}

int alloc_run_take(struct pool *pool, struct placement *places[static RUN_CLUSTERS])
{
	struct allocator *a = pool->cow->allocator;
	unsigned blocks = 0;
	for (unsigned i = 0; i < RUN_CLUSTERS; i++) {
		entry_clear(&places[i]->entry);
		places[i]->entry.defined = places[i]->mask;
		blocks += mask_count(places[i]->mask);
	}
	/* A short run goes on where the last one ended, or a sparse layer would turn the free space into holes. */
	if (blocks < SHORT_RUN_BLOCKS && spare_blocks(pool) >= COW_BLOCKS) {
		const unsigned left =
			(unsigned)__builtin_clzg((uint16_t)~holes_usable(pool, a->run_tail), 16);
		blocks -= run_place_in(a, places, a->run_tail, (uint16_t) ~(UINT16_MAX >> left));
	}
	uint32_t cluster = 0;
	const int err = blocks ? row_add(a, blocks, &cluster) : 0;
	while (!err && blocks)
		blocks -= run_place_in(a, places, cluster++, UINT16_MAX);
	return err;
}

void alloc_run_return(struct pool *pool, struct placement *places[static RUN_CLUSTERS])
{
	uint32_t clusters[RUN_CLUSTERS + 1];
	size_t count = 0;
	for (unsigned i = 0; i < RUN_CLUSTERS; i++) {
		FOR_EACH_BLOCK (b, places[i]->taken) {
			const uint32_t cluster = (uint32_t)(places[i]->entry.address[b] / COW_BLOCKS);
			if (!count || clusters[count - 1] != cluster)
				clusters[count++] = cluster;
		}
	}
	struct fetch f = {.pool = pool};
	const int err = clusters_prepare(&f, clusters, count);
	for (unsigned i = 0; i < RUN_CLUSTERS; i++)
		alloc_end(pool, places[i], 0);
	for (size_t i = 0; !err && i < count; i++)
		if (holes_usable(pool, clusters[i]) == UINT16_MAX)
			holes_cluster_return(pool, clusters[i]);
	fetch_end(&f);
}
