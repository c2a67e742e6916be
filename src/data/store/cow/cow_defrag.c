/*
 * cow_defrag.c: the defragmenter. The pool's worker runs it when it has no job, and it takes no lock that a write needs (cow_copy.c).
 *
 *     gather    a cluster of a layer that is scattered and has rested gets its stray blocks back, if their homes are free, or else a new place
 *     rewrite   instead of that on a disk that seeks slowly: a run that is scattered and has rested is copied to one place
 *     compact   if nearly all free space is holes, the emptiest clusters are cleared into the holes of the others
 *
 * A layer's map is walked only after a share of its blocks has been written in small pieces, so the cost follows the change.
 * A slow disk cannot afford that walk, nor to wait so long. There a layer notes which runs have changed, and only those are looked at.
 * The defragmenter's own copies count as no change, so it comes to an end.
 * A pool file whose file system is short of space does not grow by this: it gathers into what compacting has freed, as a full pool does.
 */
#include "base/prng.h"
#include "data/store/backing.h"
#include "data/store/cow/cow_impl.h"
#include "data/store/discard.h"
#include "data/store/flush.h"
#include "data/store/job.h"
#include "data/store/pool_upkeep.h"
#include "data/store/trash.h"

#define REST_NS		(120 * NS_PER_S) /* to twice that */
#define PIECES_MIN	4u		 /* that are worth copying a whole cluster for */
#define CLUSTERS_MAX	3u /* of the disk, in which overwrites normally leave a cluster's blocks */
#define SCATTERED_PARTS 64u
#define HOT_CLUSTERS	4u /* share a bit, which says that they were written lately */
#define HOT_BYTES_MAX	(256 * KiB)
#define WHOLE_PARTS	8u  /* of the free space should be whole clusters */
#define STEP_CLUSTERS	64u /* are looked at between two pauses */
#define DISCARD_LOOK_NS (20 * NS_PER_MS)
#define RUN_PIECES_MAX	2u  /* that are not worth a copy */
#define GROUP_RUNS	32u /* share an entry of changed_runs */
#define BUSY_DISK_PARTS 10u /* of a slow disk's time is for rewriting, while others want it too */
#define GIVE_WAY_MAX_NS (5 * NS_PER_S)

/* ---- what has rested ---- */

static uint8_t *hot_byte(const struct defrag *d, const struct volume *v, uint32_t index)
{
	return &d->hot[(hash_u64(v->number) + index / HOT_CLUSTERS / 4) % d->hot_bytes];
}

void defrag_expect(struct pool *pool)
{
	struct defrag *d = &pool->cow->defrag;
	if (d->due_ns)
		return;
	d->due_ns = rt_now_ns(pool->rt) + REST_NS;
	waitq_wake_all(&pool->jobs->work);
}

/* The low half of a byte is for this period, and the high half for the one before. */
static void hot_age(struct pool *pool)
{
	struct defrag *d = &pool->cow->defrag;
	const uint64_t periods = (rt_now_ns(pool->rt) - d->aged_ns) / REST_NS;
	for (size_t i = 0; periods && i < d->hot_bytes; i++)
		d->hot[i] = periods > 1 ? 0 : (uint8_t)(d->hot[i] << 4);
	d->aged_ns += periods * REST_NS;
}

void defrag_written(struct pool *pool, const struct volume *v, uint32_t index)
{
	struct defrag *d = &pool->cow->defrag;
	if (!d->hot) {
		d->hot_bytes = u64_min(pool->cluster_count, HOT_BYTES_MAX);
		d->hot = mem_zalloc(d->hot_bytes);
	}
	d->is_disk_wanted = true;
	hot_age(pool);
	*hot_byte(d, v, index) |= (uint8_t)(1u << index / HOT_CLUSTERS % 4);
}

static bool is_hot(struct pool *pool, const struct layer *l, uint32_t index)
{
	const struct defrag *d = &pool->cow->defrag;
	hot_age(pool);
	return d->hot && !l->sealed && l->volume &&
	       (*hot_byte(d, l->volume, index) & 0x11u << index / HOT_CLUSTERS % 4);
}

/* Also in a snapshot: one of a region that is being written may soon be merged, and get new blocks. */
static bool run_is_hot(struct pool *pool, const struct layer *l, uint32_t run)
{
	static_assert(RUN_CLUSTERS == 4 * HOT_CLUSTERS, "a byte is for one run");
	const struct defrag *d = &pool->cow->defrag;
	hot_age(pool);
	return d->hot && l->volume && *hot_byte(d, l->volume, run * RUN_CLUSTERS);
}

/* ---- which runs have changed ---- */

static uint32_t runs_of_group(const struct layer *l, uint32_t group)
{
	uint32_t runs;
	return u32map_get(&l->changed_runs, group, &runs) ? runs : 0;
}

static void run_note(struct layer *l, uint32_t run, bool is_changed)
{
	const uint32_t group = run / GROUP_RUNS, bit = 1u << run % GROUP_RUNS;
	const uint32_t runs = is_changed ? runs_of_group(l, group) | bit : runs_of_group(l, group) & ~bit;
	if (runs)
		u32map_put(&l->changed_runs, group, runs);
	else
		u32map_remove(&l->changed_runs, group);
}

void defrag_changed(struct layer *l, uint32_t index, bool is_copy)
{
	struct pool *pool = l->map.pool;
	if (!pool->options.seeks_slowly || (is_copy && pool->cow->defrag.is_running))
		return;
	run_note(l, index / RUN_CLUSTERS, true);
	l->scattered = u64_max(l->scattered, 1);
	if (!pool->replaying)
		defrag_expect(pool);
}

void defrag_inherit(struct layer *child, struct layer *l)
{
	const struct u32map moved = child->changed_runs; /* they were noted in `l` too, as they moved down */
	child->changed_runs = l->changed_runs;
	l->changed_runs = moved;
	child->scattered += l->scattered;
	if (l->needs_survey && l->map.pool->options.seeks_slowly) {
		child->needs_survey = true;
		child->gathered_end = 0;
	}
}

/* ---- moving blocks ---- */

struct pass {
	struct jobs *jobs;
	struct pool *pool;
	bool is_forced;
	bool has_copied;	     /* runs, since it last waited for their old places */
	struct cluster_set *victims; /* that are being cleared */
	uint32_t surveyed_end;	     /* the first run of this layer that has not been looked at */
	uint64_t file_bytes;	     /* that a pool file took when the pass began */
};

/* How many free clusters it may take, as far as a file system has a say. */
static uint64_t clusters_allowed(const struct pass *p)
{
	const struct backing_space below = backing_space(p->pool);
	const uint64_t returned_bytes = p->file_bytes - u64_min(p->file_bytes, below.allocated_bytes);
	return u64_max(below.spare_bytes, u64_min(returned_bytes, below.supply_bytes)) / POOL_CLUSTER_BYTES;
}

/* OXE_NOSPC: there is no such place. A block that does not match its checksum stays for the scrub. */
static int blocks_move(struct pass *p, const struct lookup *q, uint16_t mask, uint64_t home)
{
	struct block_copy c = {.pool = p->pool, .source = *q, .place = {.home = home, .avoided = p->victims}};
	c.source.mask = mask;
	int err = block_copy_begin(
		&c, ALLOC_IDLE | (home || p->victims || clusters_allowed(p) ? 0 : ALLOC_BACKED));
	if (!err) {
		mask = block_copy_read(&c, mask);
		err = block_copy_commit(&c, q->ctx, &mask);
	}
	block_copy_end(&c);
	const uint64_t bytes = err ? 0 : (uint64_t)mask_count(mask) * POOL_BLOCK_BYTES;
	p->pool->cow->defrag.copied_bytes += bytes;
	jobs_spend(p->jobs, bytes);
	return err;
}

/* Would a long read take few requests for this cluster? Its zone helps only if that has its neighbours in the volume too. */
static bool entry_is_together(struct pool *pool, const struct lookup *q)
{
	if (entry_cluster_count(&q->found) <= CLUSTERS_MAX)
		return true;
	const struct zone_share own = entry_zone(&q->found);
	struct lookup neighbour = {
		.top = q->top, .ctx = q->ctx, .skips_sums = true, .index = q->index ^ 1, .mask = UINT16_MAX};
	if (own.blocks < COW_BLOCKS * 3 / 4 || lookup_run(pool, &neighbour) != 0)
		return false;
	const struct zone_share other = entry_zone(&neighbour.found);
	return !other.blocks || (other.zone <= own.zone + 1 && own.zone <= other.zone + 1);
}

static int entry_gather(struct pass *p, struct layer *l, const struct lookup *q)
{
	const struct cow_entry *e = &q->found;
	unsigned pieces = 1;
	uint16_t strays = UINT16_MAX;
	uint64_t home = 0;
	if (entry_data(e) != UINT16_MAX || entry_is_contiguous(e) ||
	    (!p->is_forced && entry_is_together(p->pool, q)))
		return 0;
	if (!p->is_forced && is_hot(p->pool, l, q->index)) {
		l->passed_over++;
		return 0;
	}
	for (unsigned b = 0; b < COW_BLOCKS; b++) {
		uint16_t others = 0;
		pieces += b && e->address[b] != e->address[b - 1] + 1;
		for (unsigned i = 0; i < COW_BLOCKS; i++)
			others |= (uint16_t)((e->address[i] - i != e->address[b] - b) << i);
		if (mask_count(others) < mask_count(strays)) {
			strays = others;
			home = e->address[b] - b;
		}
	}
	int err = mask_count(strays) <= COW_BLOCKS / 2 ? blocks_move(p, q, strays, home) : OXE_NOSPC;
	if (err != OXE_NOSPC)
		return err;
	return pieces >= PIECES_MIN ? blocks_move(p, q, UINT16_MAX, 0) : 0;
}

static int entry_evacuate(struct pass *p, struct layer *l, const struct lookup *q)
{
	uint16_t mask = 0;
	(void)l;
	FOR_EACH_BLOCK (b, entry_data(&q->found))
		mask |= (uint16_t)(cluster_is_in(p->victims, (uint32_t)(q->found.address[b] / COW_BLOCKS))
				   << b);
	return mask ? blocks_move(p, q, mask, 0) : 0;
}

/* OXE_BUSY: it is to give way to a job, or the pool is closing. */
static int step_begin(struct pass *p)
{
	jobs_step_end(p->jobs);
	pacer_yield(PACER_SCRUB, p->jobs->step.bytes + PAGE_BYTES);
	return !p->jobs->kicked && jobs_step_begin(p->jobs) ? 0 : OXE_BUSY;
}

/* Only this fiber removes layers. It passes over a damaged part of the map. */
static int layer_walk(struct pass *p, struct layer *l, uint32_t *index,
		      int (*visit)(struct pass *p, struct layer *l, const struct lookup *q))
{
	struct lookup q = {.top = resolve_from,
			   .ctx = l,
			   .is_of_top_alone = true,
			   .mask = UINT16_MAX,
			   .limit = COW_INDEX_END};
	for (unsigned steps = 0; *index < COW_INDEX_END && l->block_count; steps++, *index = q.end) {
		q.index = *index;
		int err = steps % STEP_CLUSTERS == 0 || p->jobs->step.bytes >= PACER_PIECE_BYTES
				  ? step_begin(p)
				  : 0;
		err = err ?: lookup_run(p->pool, &q);
		err = err ?: visit(p, l, &q);
		if (err && err != OXE_CORRUPT && err != OXE_IO)
			return err;
	}
	return 0;
}

/* ---- compacting ---- */

static bool compaction_is_due(const struct pool *pool, uint64_t allowed_clusters)
{
	const struct hole_counts *h = holes_counts(pool);
	const uint64_t scattered = (uint64_t)(h->blocks - h->empty_clusters * COW_BLOCKS);
	return scattered > 2 * cow_reserve(pool).blocks &&
	       alloc_whole_clusters(pool, allowed_clusters) * COW_BLOCKS < scattered / WHOLE_PARTS;
}

/* Counts the clusters by their number of holes; or with p->victims, marks so many of each. */
static int clusters_visit(struct pass *p, uint64_t cluster_count, uint64_t by_holes[COW_BLOCKS + 1])
{
	uint16_t *masks = mem_zalloc(PAGE_PAYLOAD_BYTES);
	int err = 0;
	for (uint32_t cluster = 0; !err && cluster < cluster_count; cluster++) {
		if (cluster % HOLES_PER_PAGE == 0 && (err = step_begin(p)) == 0)
			(void)!holes_leaf_read(p->pool, cluster / HOLES_PER_PAGE,
					       masks); /* a damaged one has none */
		uint64_t *count = &by_holes[mask_count(masks[cluster % HOLES_PER_PAGE])];
		if (!p->victims) {
			++*count;
		} else if (*count) {
			--*count;
			p->victims->bits[cluster / 8] |= (uint8_t)(1u << cluster % 8);
		}
	}
	free(masks);
	return err;
}

static int compact(struct pass *p)
{
	const uint64_t cluster_count = p->pool->cluster_count;
	uint64_t by_holes[COW_BLOCKS + 1] = {0}, holes = 0;
	struct layer *l;
	int err = clusters_visit(p, cluster_count, by_holes);
	by_holes[0] = by_holes[COW_BLOCKS] = 0;
	for (unsigned n = 1; n < COW_BLOCKS; n++)
		holes += n * by_holes[n];
	/* Each cleared cluster uses up 16 holes: its own, and one for each of its blocks. The last holes would cost the most. */
	for (uint64_t n = COW_BLOCKS, wanted = holes / COW_BLOCKS * 2 / 3; n > 0; n--) {
		by_holes[n] = u64_min(by_holes[n], wanted);
		wanted -= by_holes[n];
	}
	p->victims = err ? NULL : calloc(1, sizeof(*p->victims) + cluster_count / 8 + 1);
	if (!p->victims)
		return err ?: OXE_NOMEM;
	p->victims->cluster_count = cluster_count;
	err = clusters_visit(p, cluster_count, by_holes);
	list_for_each (l, catalog_layers(p->pool->catalog), age)
		err = err ?: layer_walk(p, l, &(uint32_t){0}, entry_evacuate);
	free(p->victims);
	p->victims = NULL;
	return err == OXE_NOSPC ? 0 : err;
}

/* What compacting has freed is of use to a file that may not grow only once its file system has it back. */
static int discards_await(struct pass *p)
{
	if (backing_space(p->pool).spare_bytes)
		return 0;
	jobs_step_end(p->jobs);
	discard_hurry(p->pool->discard);
	while (discard_is_hurrying(p->pool->discard) && !p->jobs->kicked && !p->jobs->stopping)
		fiber_sleep(DISCARD_LOOK_NS);
	return step_begin(p);
}

/* ---- rewriting runs ---- */

/* In how many places a read finds it. It passes over blocks that were trimmed since. */
static int run_pieces(struct pool *pool, struct layer *l, uint32_t run, unsigned *pieces)
{
	struct lookup q = {.top = resolve_from,
			   .ctx = l,
			   .is_of_top_alone = true,
			   .skips_sums = true,
			   .mask = UINT16_MAX};
	uint64_t last_address = 0, last_block = 0;
	*pieces = 0;
	for (uint32_t i = 0; i < RUN_CLUSTERS; i++) {
		q.index = run * RUN_CLUSTERS + i;
		const int err = lookup_run(pool, &q);
		if (err)
			return err;
		FOR_EACH_BLOCK (b, entry_data(&q.found)) {
			const uint64_t address = q.found.address[b], block = i * COW_BLOCKS + b;
			*pieces += !*pieces || address < last_address ||
				   address - last_address > block - last_block;
			last_address = address;
			last_block = block;
		}
	}
	return 0;
}

/* The pacer's floor is more than a hard disk can copy, and a replica's pool sees no client's latency. */
static int disk_turn_await(struct pass *p)
{
	struct defrag *d = &p->pool->cow->defrag;
	struct jobs *j = p->jobs;
	jobs_step_end(j);
	while (d->is_disk_wanted && !p->is_forced && !j->kicked && !j->stopping &&
	       waitq_wait_until(&j->work, d->resumes_ns))
		;
	const int err = step_begin(p);
	d->is_disk_wanted &= err != 0;
	return err;
}

static void disk_turn_end(struct pass *p)
{
	const uint64_t now_ns = rt_now_ns(p->pool->rt), took_ns = now_ns - p->jobs->step.begin_ns;
	p->pool->cow->defrag.resumes_ns = now_ns + u64_min(took_ns * (BUSY_DISK_PARTS - 1), GIVE_WAY_MAX_NS);
}

static int entry_survey(struct pass *p, struct layer *l, const struct lookup *q)
{
	const uint32_t run = q->index / RUN_CLUSTERS;
	unsigned pieces;
	if (!entry_data(&q->found) || run < p->surveyed_end)
		return 0;
	const int err = run_pieces(p->pool, l, run, &pieces);
	if (!err && pieces > RUN_PIECES_MAX)
		run_note(l, run, true);
	p->surveyed_end = run + 1;
	disk_turn_end(p);
	return err ?: disk_turn_await(p);
}

static bool run_may_be_taken(const struct pass *p)
{
	return alloc_spares_runs(p->pool) && clusters_allowed(p) >= RUN_CLUSTERS;
}

static int run_move(struct pass *p, struct layer *l, uint32_t run)
{
	uint64_t bytes = 0;
	const int err = run_may_be_taken(p) ? run_copy(p->pool, l, run, &bytes) : OXE_NOSPC;
	p->pool->cow->defrag.copied_bytes += bytes;
	p->has_copied |= bytes != 0;
	jobs_spend(p->jobs, bytes);
	return err;
}

/* A run that cannot be read is left to the scrub. */
static int run_rewrite(struct pass *p, struct layer *l, uint32_t run)
{
	unsigned pieces = 0;
	int err = disk_turn_await(p);
	if (err || (!p->is_forced && run_is_hot(p->pool, l, run)))
		return err;
	run_note(l, run, false); /* a write meanwhile notes it again */
	err = run_pieces(p->pool, l, run, &pieces);
	if (!err && pieces > RUN_PIECES_MAX)
		err = run_move(p, l, run);
	disk_turn_end(p);
	if (err == OXE_NOSPC && p->has_copied) { /* what it has freed itself may be all that there is */
		p->has_copied = false;
		err = flush_settle_changes(p->pool->flush);
		space_drain(p->pool->space);
		err = err ?: discards_await(p) ?: run_move(p, l, run);
	}
	if (err == OXE_CORRUPT || err == OXE_IO)
		return 0;
	if (err)
		run_note(l, run, true);
	return err;
}

/* OXE_NOSPC: the rest waits for the next change of the pool, which may free space. */
static int layer_rewrite(struct pass *p, struct layer *l)
{
	if (!(l->scattered || p->is_forced) || layer_is_trashed(l))
		return 0;
	if (!run_may_be_taken(p) && !p->has_copied)
		return OXE_NOSPC;
	p->surveyed_end = 0;
	int err = l->needs_survey || p->is_forced ? layer_walk(p, l, &l->gathered_end, entry_survey) : 0;
	l->scattered = u64_max(l->scattered, 1);
	if (err)
		return err;
	l->needs_survey = false;
	l->gathered_end = 0;

	const uint32_t count = l->changed_runs.count;
	uint32_t *groups = u32map_keys(&l->changed_runs);
	for (uint32_t i = 0; !err && i < count; i++) {
		for (uint32_t runs = runs_of_group(l, groups[i]); !err && runs; runs &= runs - 1) {
			const uint32_t run = groups[i] * GROUP_RUNS + (uint32_t)__builtin_ctz(runs);
			if (p->is_forced || !run_is_hot(p->pool, l, run))
				err = run_rewrite(p, l, run);
		}
	}
	free(groups);
	if (!l->changed_runs.count) {
		u32map_free(&l->changed_runs);
		l->scattered = 0;
		catalog_layer_touch(l);
	} else if (!err) {
		defrag_expect(p->pool);
	}
	return err;
}

/* ---- a pass ---- */

static bool gathering_is_due(const struct layer *l)
{
	return l->gathered_end || l->scattered > u64_max(l->block_count / SCATTERED_PARTS, COW_BLOCKS);
}

static int layer_gather(struct pass *p, struct layer *l)
{
	if (!l->gathered_end) {
		l->scattered_before = l->scattered;
		l->passed_over = 0;
	}
	int err = layer_walk(p, l, &l->gathered_end, entry_gather);
	/* Gathering empties whole zones, so there may be clusters to wait for without compacting. */
	for (uint32_t before = UINT32_MAX; err == OXE_NOSPC && l->gathered_end != before;) {
		before = l->gathered_end;
		err = compaction_is_due(p->pool, clusters_allowed(p)) ? compact(p) : 0;
		err = err ?: discards_await(p) ?: layer_walk(p, l, &l->gathered_end, entry_gather);
	}
	if (err)
		return err;
	l->scattered -=
		u64_min(l->scattered, l->scattered_before - u64_min(l->scattered_before, l->passed_over));
	l->gathered_end = 0;
	catalog_layer_touch(l);
	if (gathering_is_due(l))
		defrag_expect(p->pool);
	return 0;
}

uint64_t cow_defrag_run(struct jobs *j)
{
	struct pool *pool = j->pool;
	struct defrag *d = &pool->cow->defrag;
	const uint64_t asked = d->asked;
	struct pass p = {.jobs = j, .pool = pool, .is_forced = asked > d->answered};
	struct layer *l;
	if (!p.is_forced && (!d->due_ns || rt_now_ns(pool->rt) < d->due_ns))
		return d->due_ns;
	d->due_ns = 0;
	d->is_running = true;
	p.file_bytes = backing_space(pool).allocated_bytes;
	/* Whoever looks at a damaged pool shall find its data where it was (S9). */
	int err = pool->contradictions || catalog_is_damaged(pool->catalog) ? OXE_CORRUPT : 0;
	list_for_each (l, catalog_layers(pool->catalog), age) {
		if (!err && pool->options.seeks_slowly)
			err = layer_rewrite(&p, l);
		else if (!err && (p.is_forced || gathering_is_due(l)))
			err = layer_gather(&p, l);
	}
	if (err == OXE_NOSPC && pool->options.seeks_slowly)
		err = 0;
	if (!err && (compaction_is_due(pool, UINT64_MAX) || p.is_forced))
		err = compact(&p);
	if (err == OXE_BUSY)
		d->due_ns = rt_now_ns(pool->rt);
	else
		d->answered = asked;
	d->is_running = false;
	jobs_step_end(j);
	return d->asked > d->answered ? rt_now_ns(pool->rt) : d->due_ns;
}

int cow_defragment(struct pool *pool)
{
	struct defrag *d = &pool->cow->defrag;
	if (pool->options.read_only)
		return OXE_ROFS;
	const uint64_t asked = ++d->asked;
	waitq_wake_all(&pool->jobs->work);
	while (d->answered < asked && !pool->jobs->stopped)
		waitq_wait(&pool->jobs->changed);
	return pool->failed ? OXE_FAILED : 0;
}
