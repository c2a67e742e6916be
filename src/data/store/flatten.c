/*
 * flatten.c: copying what a volume shares with others, until it depends on nobody.
 *
 * The lowest layer that is the volume's own stands on a foreign one. Block by block, what it sees only below itself is defined
 * in it (what it looks like does not change, so it may be sealed or not). When all is there and settled, it lets go.
 *
 * A damaged block is copied with its checksum, so it stays an error that can be repaired or accepted; marking it lost would prevent both.
 * A block for which the disk returns nothing stays shared, and the rest is copied.
 */
#include "data/store/cow/cow.h"
#include "data/store/flush.h"
#include "data/store/job.h"
#include "data/store/journal.h"
#include "data/store/vol.h"

static struct layer *lowest_own(const struct volume *v)
{
	struct layer *l = v->head;
	while (l->parent && l->parent->volume == v)
		l = l->parent;
	return l;
}

bool pool_is_full(const struct pool *pool)
{
	struct space_numbers n;
	space_numbers(pool->space, &n);
	return pool_space_is_full(
		pool->ident.size_bytes,
		n.free_clusters * POOL_CLUSTER_BYTES + cow_hole_blocks(pool) * POOL_BLOCK_BYTES,
		n.reserve_clusters * POOL_CLUSTER_BYTES + cow_reserve(pool).blocks * POOL_BLOCK_BYTES);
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

static int flatten_step(struct jobs *j, uint64_t number, uint32_t *index, bool *has_skipped, bool *finished)
{
	struct pool *pool = j->pool;
	struct volume *v = catalog_volume(pool->catalog, number);
	*finished = !v || !(v->flags & VOLUME_FLATTEN);
	if (*finished)
		return 0;
	struct layer *l = lowest_own(v);
	j->total_clusters = u64_div_up(v->size_bytes, POOL_CLUSTER_BYTES);
	int err = l->parent ? cow_next(pool, resolve_from, l->parent, NULL, index) : OXE_NOENT;
	j->done_clusters = *index;
	if (!err) {
		err = cow_flatten_step(j, l, index);
		*has_skipped |= err == OXE_IO;
		return err == OXE_IO ? 0 : err;
	}
	if (err != OXE_NOENT)
		return err;
	v = catalog_volume(pool->catalog, number);
	*finished = true;
	if (!v || lowest_own(v) != l) { /* reverted meanwhile: start over */
		*finished = !v;
		*index = 0;
		return 0;
	}
	return *has_skipped ? OXE_IO : flatten_finish(pool, number, l);
}

int flatten(struct jobs *j, uint64_t number)
{
	uint32_t index = 0;
	bool has_skipped = false, finished = false;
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
			index = 0;
			has_skipped = false;
		}
		err = flatten_step(j, number, &index, &has_skipped, &finished);
	}
	return err;
}
