/* inplace_flatten.c: one step of a flatten in pool format 3. See flatten.c. */
#include "data/store/format3/checksum.h"
#include "data/store/format3/cluster_op.h"
#include "data/store/format3/inplace.h"
#include "data/store/job.h"
#include "data/store/vol.h"

/* As readers see it: the map also has the blocks of writes under way, and loses them again if those fail. */
static uint16_t defined_in(struct pool *pool, struct layer *l, uint32_t index)
{
	struct page *leaf;
	if (page_get(&l->map, 0, index / PAGE_FANOUT, false, &leaf))
		return 0;
	uint16_t defined = 0;
	for (uint16_t left = UINT16_MAX; left;) {
		uint16_t same = left;
		const struct map_entry e =
			cluster_visible(pool->ops, l, index, map_entry_view(leaf, index), &same);
		defined |= e.defined & same;
		left &= (uint16_t)~same;
	}
	page_unpin(leaf);
	return defined;
}

/* One block at a time, as it is. Only this fiber moves or frees what lies in a sealed layer, so `r` stays true. */
static int damaged_cluster_copy(struct jobs *j, struct layer *l, uint32_t index, const struct resolved *r,
				uint16_t wanted, uint8_t *buffer)
{
	int first_err = 0;
	for (unsigned part = 0; part < r->part_count; part++) {
		for (unsigned left = r->masks[part] & wanted; left; left &= left - 1) {
			const unsigned block = (unsigned)__builtin_ctz(left);
			const uint16_t mask = block_mask(block, block);
			struct checksum_write copy = {0};
			uint64_t seq;
			int err = checksum_copy_read(j->pool, r->clusters[part], mask,
						     buffer + block * POOL_BLOCK_BYTES, &copy);
			if (!err)
				err = layer_define(j->pool, l, index, mask, buffer, &copy, &seq);
			jobs_spend(j, POOL_BLOCK_BYTES);
			if (!first_err && err != OXE_EXISTS) /* a client wrote to it meanwhile */
				first_err = err;
		}
	}
	return first_err;
}

int inplace_flatten_step(struct jobs *j, struct layer *l, uint32_t *next, uint8_t *buffer)
{
	struct pool *pool = j->pool;
	const uint32_t index = (*next)++;
	struct resolved r;
	uint16_t wanted = 0;
	int err = resolve_blocks(pool, resolve_from, l->parent, index, UINT16_MAX, &r);
	for (unsigned i = 0; !err && i < r.part_count; i++)
		wanted |= r.masks[i];
	wanted &= (uint16_t)~defined_in(pool, l, index); /* damage that was overwritten is no obstacle */
	if (!err && wanted)
		err = pool_is_full(pool) ? OXE_NOSPC
					 : cluster_read(pool, resolve_from, l->parent, index, wanted, buffer);
	if (err == OXE_IO && wanted) {
		err = damaged_cluster_copy(j, l, index, &r, wanted, buffer);
		wanted = 0;
	}
	for (unsigned block = 0; !err && block < BLOCKS_PER_CLUSTER;) {
		uint64_t seq;
		uint16_t defined = defined_in(pool, l, index);
		if (!((wanted & ~defined) >> block & 1)) {
			block++;
			continue;
		}
		unsigned last = block;
		while (last + 1 < BLOCKS_PER_CLUSTER && (wanted & ~defined) >> (last + 1) & 1)
			last++;
		err = layer_define(pool, l, index, block_mask(block, last), buffer, NULL, &seq);
		jobs_spend(j, (last - block + 1) * POOL_BLOCK_BYTES);
		if (err != OXE_EXISTS) /* else a client wrote to one of them meanwhile: look again */
			block = last + 1;
		err = err == OXE_EXISTS ? 0 : err;
	}
	return err || !r.lost ? err : blocks_lose(pool, l, index, r.lost, true);
}
