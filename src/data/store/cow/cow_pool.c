/* cow_pool.c: what a pool keeps in memory for format 4, and the table of its operations. */
#include "data/store/cow/cow_impl.h"
#include "data/store/flush.h"
#include "data/store/pool_checksums.h"

#define SPAN_BUFFERS_BYTES (32 * MiB)

struct cow *cow_new(struct pool *pool)
{
	struct cow *cow = mem_zalloc(sizeof(*cow));
	cow->holes = holes_new(pool);
	cow->allocator = allocator_new(pool);
	cow->filters = filters_new(pool);
	cow->span_buffers = rt_bufpool_new(pool->rt, SPAN_BUFFERS_BYTES);
	waitq_init(&cow->fetch_ended);
	waitq_init(&cow->pause_changed);
	return cow;
}

void cow_free(struct cow *cow)
{
	for (size_t i = 0; i < COW_SUMS_PAGES; i++)
		sums_page_release(cow->sums_pages[i]);
	free(cow->defrag.hot);
	free(cow->shortcuts);
	rt_bufpool_free(cow->span_buffers);
	verdicts_free(cow);
	filters_free(cow->filters);
	allocator_free(cow->allocator);
	holes_free(cow->holes);
	free(cow);
}

void ungated_enter(struct pool *pool)
{
	while (pool->cow->is_paused)
		waitq_wait(&pool->cow->pause_changed);
	pool->cow->ungated++;
}

void ungated_leave(struct pool *pool)
{
	pool->cow->ungated--;
	waitq_wake_all(&pool->cow->pause_changed);
}

void cow_pause(struct pool *pool)
{
	pool->cow->is_paused = true;
	while (pool->cow->ungated)
		waitq_wait(&pool->cow->pause_changed);
}

void cow_resume(struct pool *pool)
{
	pool->cow->is_paused = false;
	waitq_wake_all(&pool->cow->pause_changed);
}

bool pool_is_cow(const struct pool *pool)
{
	RT_CLAIM(pool->rt);
	return pool->format == &cow_ops;
}

static int feature_store(struct pool *pool, uint64_t feature)
{
	pool->features |= feature;
	int err = checkpoint_wait(pool);
	return err ?: checkpoint_wait(pool); /* either superblock says so */
}

static int checksums_enable(struct pool *pool)
{
	return pool->features & SUPER_VERIFIES ? 0 : feature_store(pool, SUPER_VERIFIES);
}

int pool_hashes_enable(struct pool *pool)
{
	RT_VISIT(pool->rt);
	if (pool->options.read_only)
		return OXE_ROFS;
	fmutex_lock(&pool->control);
	int err = pool->failed							   ? OXE_FAILED
		  : pool->format != &cow_ops || !(pool->features & SUPER_VERIFIES) ? OXE_UNSUPPORTED
										   : 0;
	if (!err && !pool->cow->stores_hashes) {
		err = feature_store(pool, SUPER_HAS_HASHES);
		pool->cow->stores_hashes = !err;
	}
	fmutex_unlock(&pool->control);
	return err;
}

void cow_checksum_stats(const struct pool *pool, struct pool_checksum_stats *out)
{
	out->has_lost_writes = pool->has_lost_writes;
	if (!(pool->features & SUPER_VERIFIES))
		return;
	out->is_enabled = out->survives_kill = out->is_complete = true;
	out->stores_hashes = pool->cow->stores_hashes;
	out->errors += pool->cow->errors;
}

static int changes_settle(struct pool *pool)
{
	return flush_settle_changes(pool->flush);
}

static int reusable_wait(struct pool *pool, uint64_t seq)
{
	(void)seq;
	return changes_settle(pool);
}

static uint32_t leaf_clusters(void)
{
	return LEAF_CLUSTERS;
}

const struct format_ops cow_ops = {
	.version = POOL_FORMAT_COW,
	.unit_bytes = POOL_BLOCK_BYTES,
	.read_unit_bytes = POOL_BLOCK_BYTES,
	.growth_permille = 25, /* a leaf of contiguous clusters becomes two */
	.note_leaves = NOTE_LEAVES,
	/* Every write dirties pages, and the longer they wait, the more writes share one. */
	.dirty_eighths = 7,
	.leaf_clusters = leaf_clusters,
	.read = cow_read,
	.write = cow_write,
	.zero = cow_zero,
	.lose_with_checksums = cow_lose_with_checksums,
	.raw_read = cow_raw_read,
	.repair = cow_block_repair,
	.stored_sum = cow_stored_sum,
	.extents = cow_extents,
	.defined_blocks = cow_defined_blocks,
	.chain_next = cow_next,
	.layer_next = cow_layer_next,
	.layer_masks = cow_layer_masks,
	.reap = cow_reap,
	.flatten_step = cow_flatten_step,
	.defragment = cow_defragment,
	.changed = flush_changed_unsettled,
	.has_unsettled = flush_has_changes,
	.reusable_seq = flush_settled_seq, /* W2 */
	.reusable_wait = reusable_wait,
	.promise = flush_promise_later,
	.settle = flush_settle_when_written,
	.settle_due = flush_settle_punctually,
	.copies_settle = changes_settle,
	.replayed = cow_journal_end_open,
	.start = cow_start,
	.checksums_enable = checksums_enable,
	/* Blocks are freed by records, which the older superblock would replay too. */
	.before_sweep = checkpoint_wait,
	.after_move = format_nothing,
	.checkpoint_due = checkpoint_ask_spread,
	.reserve = cow_reserve,
};
