/* inplace_reap.c: drops or merges a nameless layer in pool format 3. job.c says when. */
#include "data/store/flush.h"
#include "data/store/format3/inplace.h"
#include "data/store/job.h"
#include "data/store/journal.h"

#define DROP_CLUSTERS 64u

static int layer_remove(struct pool *pool, const struct layer *l)
{
	struct record_layer_one r = {.head = {.type = RECORD_LAYER_REMOVE, .len_bytes = sizeof(r)},
				     .number = number_of(l->number)};
	return record_do(pool, &r.head, false);
}

static bool entry_is_empty(const struct map_entry *e)
{
	return e->defined == 0;
}

int layer_next_run(struct layer *l, uint32_t *index, uint32_t max, uint32_t *count)
{
	for (;;) {
		uint64_t leaf_index = *index / PAGE_FANOUT;
		struct page *leaf;
		int err = page_next_leaf(&l->map, &leaf_index, &leaf);
		*index = (uint32_t)u64_max(*index, leaf_index * PAGE_FANOUT);
		if (err)
			return err;
		uint32_t end = (uint32_t)((leaf_index + 1) * PAGE_FANOUT);
		while (*index < end && entry_is_empty(map_entry_view(leaf, *index)))
			++*index;
		for (*count = 0; *index + *count < end && *count < max; ++*count) {
			if (entry_is_empty(map_entry_view(leaf, *index + *count)))
				break;
		}
		page_unpin(leaf);
		if (*count > 0)
			return 0;
	}
}

/* ---- drop -------------------------------------------------------------------------------------------------------------------------- */

static int drop_step(struct jobs *j, struct layer *l, uint32_t *index)
{
	struct record_drop r = {.head = {.type = RECORD_DROP, .len_bytes = sizeof(r)},
				.layer = number_of(l->number)};
	int err = layer_next_run(l, index, DROP_CLUSTERS, &r.count);
	if (err)
		return err;
	r.index = *index;
	err = record_do(j->pool, &r.head, false);
	*index += err ? 0 : r.count;
	j->done_clusters += r.count;
	return err;
}

/* ---- reap: drop or merge a whole layer ---------------------------------------------------------------------------------------------- */

/* A merge may copy over blocks that only the layer's own readers could see. It has none, but only as long as the record that
 * took its name away is not lost: without this a power cut brought a snapshot back with other content (S6). */
static int name_gone_for_good(struct pool *pool)
{
	uint32_t chain;
	uint64_t seq = journal_cut(pool->journal, &chain);
	return flush_records(pool->flush, seq);
}

/* What a merge gives to the only child is that one's alone: it is written to in place, and over. Readers of the child see the old
 * blocks as long as they are to be seen. But a clone that was flattened let go of the layer, and a read of it that found its blocks
 * here before that may still be under way: it must not find what others write now (S4). */
static void old_reads_wait(struct jobs *j)
{
	jobs_step_end(j); /* the device may take its time */
	space_readers_wait(j->pool->space);
}

/* *index goes on behind what hangs under the page. */
static int pass_over_lost(struct jobs *j, struct layer *l, uint32_t *index)
{
	uint64_t leaf = *index / PAGE_FANOUT, end;
	int err = page_lost_end(&l->map, leaf, &end);
	l->holds_lost = !layer_is_unread(l);
	if (!err && !l->holds_lost) {
		err = page_drop_lost(&l->map, leaf);
		j->swept_in_vain = false;
		/* The pages under it may name no cluster. Only the layer's count says, also after a restart, that a sweep is due. */
		layer_count_clusters(l, !err);
		catalog_layer_touch(l);
	}
	*index = (uint32_t)u64_min(end * PAGE_FANOUT, UINT32_MAX);
	return err;
}

/* What is left are pages that cannot be believed, or what those named when they were dropped. */
static int reap_dropped(struct jobs *j, struct layer *l)
{
	uint64_t number = l->number;
	uint32_t first = 0, count;
	if (!layer_is_unread(l) || layer_next_run(l, &first, 1, &count) != OXE_NOENT)
		return OXE_CORRUPT;
	int err = sweep(j, number);
	if (!err && !jobs_step_begin(j))
		err = OXE_SHUTDOWN;
	l = err ? NULL : catalog_layer(j->pool->catalog, number);
	return l ? layer_remove(j->pool, l) : err;
}

int inplace_reap(struct jobs *j, uint64_t number)
{
	struct pool *pool = j->pool;
	uint32_t index = 0;
	bool has_skipped = false;
	int err = name_gone_for_good(pool);
	j->number = number;
	j->done_clusters = 0;
	old_reads_wait(j);
	while (!err) {
		if (!jobs_step_begin(j))
			return OXE_SHUTDOWN;
		struct layer *l = catalog_layer(pool->catalog, number);
		if (!l || !layer_may_be_reaped(l) ||
		    is_converted(pool)) /* after a conversion, the next pass goes on with it */
			return 0;
		j->total_clusters = j->done_clusters + l->cluster_count;
		err = l->child_count ? merge_step(j, l, &index, &has_skipped) : drop_step(j, l, &index);
		if (err == OXE_NOENT && has_skipped)
			return OXE_IO;
		if (err == OXE_NOENT)
			return l->cluster_count || l->holds_lost ? reap_dropped(j, l) : layer_remove(pool, l);
		if (err == OXE_CORRUPT)
			err = pass_over_lost(j, l, &index);
	}
	return err;
}
