/* format3.c: the operations of pool format 3. See format_ops.h. */
#include "data/store/flush.h"
#include "data/store/format3/checksum.h"
#include "data/store/format3/inplace.h"
#include "data/store/format3/inplace_unsettled.h"
#include "data/store/journal.h"
#include "data/store/layer_masks.h"
#include "data/store/vol.h"

static int defined_blocks(struct vol *vol, uint32_t index, uint16_t *mask)
{
	struct resolved r = {0};
	const int err = resolve_scan(vol->pool, vol_top, vol, index, UINT16_MAX, &r);
	*mask = (uint16_t)~r.hole;
	return err;
}

static int layer_next(struct layer *l, bool with_zeroes, uint32_t *index)
{
	(void)with_zeroes; /* they always count */
	return layer_next_run(l, index, 1, &(uint32_t){0});
}

static int layer_masks(struct layer *l, uint64_t window, struct layer_masks *out)
{
	struct page *leaf;
	int err = page_get(&l->map, 0, window, false, &leaf);
	for (unsigned i = 0; i < PAGE_FANOUT; i++) {
		const struct map_entry e = err ? (struct map_entry){0} : *map_entry_view(leaf, i);
		out->defined[i] = e.defined;
		out->data[i] = e.defined & (uint16_t)~e.zero;
	}
	if (!err)
		page_unpin(leaf);
	return err == OXE_NOENT ? 0 : err;
}

static int reusable_wait(struct pool *pool, uint64_t seq)
{
	return journal_wait(pool->journal, seq) ?: flush_wait(pool->flush);
}

static struct format_reserve no_reserve(const struct pool *pool)
{
	(void)pool;
	return (struct format_reserve){0};
}

static uint32_t leaf_clusters(void)
{
	return PAGE_FANOUT;
}

const struct format_ops format3_ops = {
	.version = SUPER_FORMAT_VERSION,
	.unit_bytes = POOL_CLUSTER_BYTES,
	.read_unit_bytes = 1,
	.note_leaves = NOTE_KINDS,
	.dirty_eighths = 4,
	.leaf_clusters = leaf_clusters,
	.read = inplace_read,
	.write = inplace_write,
	.zero = inplace_zero,
	.lose_with_checksums = inplace_lose_with_checksums,
	.raw_read = inplace_raw_read,
	.repair = inplace_block_repair,
	.stored_sum = inplace_stored_sum,
	.extents = inplace_extents,
	.defined_blocks = defined_blocks,
	.chain_next = resolve_next_once,
	.layer_next = layer_next,
	.layer_masks = layer_masks,
	.reap = inplace_reap,
	.flatten_step = inplace_flatten_step,
	.defragment = format_nothing,
	.changed = flush_changed,
	.has_unsettled = unsettled_exist,
	.reusable_seq = flush_durable_seq,
	.reusable_wait = reusable_wait,
	.promise = unsettled_promise,
	.settle = flush_settle_in_turn,
	.settle_due = flush_settle_complete,
	.copies_settle = format_nothing,
	.replayed = checksums_load,
	.checksums_enable = inplace_checksums_enable,
	.before_sweep = format_nothing,
	/* Releases up to 0.3.0 open this format, but cannot replay the record. To them an entry of the trash is
	 * a system volume like any other. */
	.after_move = checkpoint_wait,
	.checkpoint_due = checkpoint_ask,
	.reserve = no_reserve,
};
