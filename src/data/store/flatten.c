/*
 * flatten.c: copying what a volume shares with others, until it depends on nobody.
 *
 * The lowest layer that is the volume's own stands on a foreign one. Block by block, what it sees only below itself is defined
 * in it (what it looks like does not change, so it may be sealed or not). When all is there and settled, it lets go.
 *
 * A step copies many clusters at once, while nobody else needs the disk and the pool has space to spare. Each is a change of its own.
 *
 * A damaged block is copied with its checksum, so it stays an error that can be repaired or accepted; marking it lost would prevent both.
 * A block for which the disk returns nothing stays shared, and the rest is copied.
 */
#include "data/store/cow/cow.h"
#include "data/store/flush.h"
#include "data/store/job.h"
#include "data/store/journal.h"
#include "data/store/vol.h"

#define STEP_CLUSTERS_MAX 32u
#define STEP_NS		  (PACER_CYCLE_NS / 2) /* whoever pauses the jobs waits for a whole step */

static struct layer *lowest_own(const struct volume *v)
{
	struct layer *l = v->head;
	while (l->parent && l->parent->volume == v)
		l = l->parent;
	return l;
}

static bool is_full_after(const struct pool *pool, uint64_t clusters)
{
	struct space_numbers n;
	space_numbers(pool->space, &n);
	return pool_space_is_full(pool->ident.size_bytes,
				  n.free_clusters * POOL_CLUSTER_BYTES +
					  cow_hole_blocks(pool) * POOL_BLOCK_BYTES,
				  (n.reserve_clusters + clusters) * POOL_CLUSTER_BYTES +
					  cow_reserve(pool).blocks * POOL_BLOCK_BYTES);
}

bool pool_is_full(const struct pool *pool)
{
	return is_full_after(pool, 0);
}

/* The volume may be renamed, grown, or gone, until the record that says it is not to be flattened any more commits. */
static int flatten_unmark(struct pool *pool, uint64_t number)
{
	struct record_volume_set set = {.head = {.type = RECORD_VOLUME_SET, .len_bytes = sizeof(set)},
					.number = number_of(number)};
	struct record_try t;
	int err = record_begin(pool, &set.head, &t);
	if (err)
		return err;
	const struct volume *v = catalog_volume(pool->catalog, number);
	if (!v) {
		record_give_up(pool, &t);
		return 0;
	}
	set.size_bytes = number_of(v->size_bytes);
	set.flags = v->flags & ~(uint32_t)VOLUME_FLATTEN;
	memcpy(set.name, v->name, strlen(v->name));
	return record_end(pool, &set.head, &t, true);
}

/* Everything is in the volume's own layers: settle it, then let go of the rest. */
static int flatten_finish(struct pool *pool, uint64_t number, struct layer *l)
{
	struct record_layer_one detach = {.head = {.type = RECORD_LAYER_DETACH, .len_bytes = sizeof(detach)},
					  .number = number_of(l->number)};
	/* Blocks that an earlier life, or a cancelled try, left unsettled count too. */
	int err = flush_settle(pool->flush, journal_open_seq(pool->journal) - 1);
	if (!err)
		err = flush_settle_changes(pool->flush);
	if (!err && l->parent)
		err = record_do(pool, &detach.head, false);
	return err ? err : flatten_unmark(pool, number);
}

struct flattening {
	uint32_t index;	   /* the next cluster */
	uint32_t clusters; /* that the disk has lately copied within STEP_NS */
	bool has_skipped;  /* an unreadable block */
};

struct cluster_copy {
	struct jobs *jobs;
	struct layer *layer;
	struct rt_group *all;
	uint32_t index;
	int err;
};

static void cluster_copy_main(void *arg)
{
	struct cluster_copy *c = arg;
	c->err = cow_flatten_step(c->jobs, c->layer, &c->index);
	group_done(c->all);
}

/* From f->index on, which the layers below define. After an error the job begins anew, and finds what is still missing. */
static int clusters_copy(struct jobs *j, struct layer *l, struct flattening *f)
{
	struct pool *pool = j->pool;
	struct cluster_copy copies[STEP_CLUSTERS_MAX];
	struct rt_group all;
	/* Each copy looks at the free space before any has taken its cluster. */
	const bool may_hurry = pacer_allows_full_speed(PACER_MERGE) &&
			       !pool->options.background_bytes_per_s &&
			       !is_full_after(pool, 2 * STEP_CLUSTERS_MAX);
	const uint64_t began_ns = rt_now_ns(pool->rt);
	uint32_t count = 0, index = f->index;
	do
		copies[count++] = (struct cluster_copy){j, l, &all, index++};
	while (may_hurry && count < f->clusters &&
	       cow_next(pool, resolve_from, l->parent, NULL, &index) == 0);

	group_init(&all);
	group_add(&all, count);
	for (uint32_t i = 0; i < count; i++)
		fiber_spawn(pool->rt, "flatten", cluster_copy_main, &copies[i]);
	group_wait(&all);

	int err = 0;
	for (const struct cluster_copy *c = copies; c < copies + count; c++) {
		f->index = (uint32_t)u64_max(f->index, c->index);
		f->has_skipped |= c->err == OXE_IO;
		if (!err && c->err != OXE_IO)
			err = c->err;
	}
	const bool was_prompt = rt_now_ns(pool->rt) - began_ns < STEP_NS;
	f->clusters = was_prompt ? (uint32_t)u64_min(2 * count, STEP_CLUSTERS_MAX) : count / 2;
	return err;
}

static int flatten_step(struct jobs *j, uint64_t number, struct flattening *f, bool *finished)
{
	struct pool *pool = j->pool;
	struct volume *v = catalog_volume(pool->catalog, number);
	*finished = !v || !(v->flags & VOLUME_FLATTEN);
	if (*finished)
		return 0;
	struct layer *l = lowest_own(v);
	j->total_clusters = u64_div_up(v->size_bytes, POOL_CLUSTER_BYTES);
	int err = l->parent ? cow_next(pool, resolve_from, l->parent, NULL, &f->index) : OXE_NOENT;
	j->done_clusters = f->index;
	if (!err)
		return clusters_copy(j, l, f);
	if (err != OXE_NOENT)
		return err;
	v = catalog_volume(pool->catalog, number);
	*finished = true;
	if (!v || lowest_own(v) != l) { /* reverted meanwhile: start over */
		*finished = !v;
		f->index = 0;
		return 0;
	}
	return f->has_skipped ? OXE_IO : flatten_finish(pool, number, l);
}

int flatten(struct jobs *j, uint64_t number)
{
	struct flattening f = {0};
	bool finished = false;
	int err = 0;
	uint64_t target = 0; /* the layer copied into: another one has to be looked at from its beginning */
	j->number = number;
	while (!err && !finished) {
		struct volume *v;
		if (!jobs_step_begin(j)) {
			err = OXE_SHUTDOWN;
			break;
		}
		v = catalog_volume(j->pool->catalog, number);
		if (v && lowest_own(v)->number != target) {
			target = lowest_own(v)->number;
			f = (struct flattening){0};
		}
		err = flatten_step(j, number, &f, &finished);
	}
	return err;
}
