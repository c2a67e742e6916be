/*
 * inplace_read.c: reads data and lists extents in pool format 3.
 *
 * A read resolves its clusters, gathers what lies side by side on disk into single requests, sends them together and fills
 * the rest with zeroes. A ticket (space_read_enter) keeps what it found from being reused until it has been read (S4).
 */
#include "data/store/format3/checksum.h"
#include "data/store/format3/inplace.h"
#include "data/store/vol.h"

#define READ_CLUSTERS 16u /* of one request resolved and read together */

static uint32_t part_cluster(const struct resolved *r, unsigned block)
{
	for (unsigned i = 0; i < r->part_count; i++) {
		if (r->masks[i] >> block & 1)
			return r->clusters[i];
	}
	return 0;
}

/* What is lost is an error for whoever asks for any of it. */
static int resolve_to_read(struct pool *pool, resolve_top_fn *top, void *ctx, uint32_t index, uint16_t mask,
			   struct resolved *r)
{
	int err = resolve_blocks(pool, top, ctx, index, mask, r);
	return !err && r->lost ? OXE_IO : err;
}

/* `data` is where byte `from` of the cluster goes. */
static void read_add(struct pool *pool, struct io_batch *b, const struct resolved *r, uint32_t from,
		     uint32_t to, uint8_t *data)
{
	for (unsigned block = from / POOL_BLOCK_BYTES; block * POOL_BLOCK_BYTES < to; block++) {
		uint32_t start, end;
		if (!block_clip(block, from, to, &start, &end))
			continue;
		uint32_t cluster = part_cluster(r, block);
		if (cluster)
			io_batch_add(b, pool->disk, RT_IO_READ, data + (start - from),
				     (uint64_t)cluster * POOL_CLUSTER_BYTES + start, end - start, 0);
		else
			memset(data + (start - from), 0, end - start);
	}
}

static int reads_run(struct pool *pool, struct io_batch *b, struct checksum_reader reader)
{
	for (uint32_t i = 0; pool->checksums && i < b->count; i++)
		checksum_prefetch(pool, b->ios[i].io.offset_bytes, b->ios[i].io.len_bytes);
	int err = io_batch_run(b);
	for (uint32_t i = 0; !err && pool->checksums && i < b->count; i++)
		err = checksum_verify(pool, b->ios[i].io.offset_bytes, b->ios[i].io.data,
				      b->ios[i].io.len_bytes, &reader);
	return err;
}

int cluster_read(struct pool *pool, resolve_top_fn *top, void *ctx, uint32_t index, uint16_t mask,
		 uint8_t *data)
{
	struct batch_io ios[BLOCKS_PER_CLUSTER];
	struct io_batch b;
	struct resolved r;
	io_batch_init(&b, ios, BLOCKS_PER_CLUSTER);
	uint32_t ticket = space_read_enter(pool->space);
	int err = resolve_to_read(pool, top, ctx, index, mask, &r);
	for (unsigned block = 0; !err && block < BLOCKS_PER_CLUSTER; block++) {
		if (mask >> block & 1)
			read_add(pool, &b, &r, block * POOL_BLOCK_BYTES, (block + 1) * POOL_BLOCK_BYTES,
				 data + block * POOL_BLOCK_BYTES);
	}
	if (!err)
		err = reads_run(pool, &b,
				(struct checksum_reader){top == vol_top ? ctx : NULL, data,
							 (uint64_t)index * POOL_CLUSTER_BYTES});
	space_read_leave(pool->space, ticket);
	return err;
}

/* Up to READ_CLUSTERS clusters. */
static int read_some(struct vol *vol, uint8_t *data, uint64_t offset_bytes, uint64_t len_bytes)
{
	struct batch_io *ios = mem_alloc(READ_CLUSTERS * BLOCKS_PER_CLUSTER * sizeof(*ios));
	struct io_batch b;
	int err = 0;
	const struct checksum_reader reader = {vol, data, offset_bytes};
	io_batch_init(&b, ios, READ_CLUSTERS * BLOCKS_PER_CLUSTER);
	while (!err && len_bytes > 0) {
		struct cut c = cut_at(offset_bytes, len_bytes);
		struct resolved r;
		err = resolve_to_read(vol->pool, vol_top, vol, c.index, c.mask, &r);
		if (!err)
			read_add(vol->pool, &b, &r, c.offset_bytes, c.offset_bytes + c.len_bytes, data);
		data += c.len_bytes;
		offset_bytes += c.len_bytes;
		len_bytes -= c.len_bytes;
	}
	if (!err)
		err = reads_run(vol->pool, &b, reader);
	free(ios);
	return err;
}

/* The common case: all in one cluster. */
static int read_small(struct vol *vol, uint8_t *data, const struct cut *c)
{
	struct resolved r;
	int err = resolve_to_read(vol->pool, vol_top, vol, c->index, c->mask, &r);
	if (err)
		return err;
	struct batch_io ios[BLOCKS_PER_CLUSTER];
	struct io_batch b;
	io_batch_init(&b, ios, BLOCKS_PER_CLUSTER);
	read_add(vol->pool, &b, &r, c->offset_bytes, c->offset_bytes + c->len_bytes, data);
	return reads_run(vol->pool, &b,
			 (struct checksum_reader){vol, data,
						  (uint64_t)c->index * POOL_CLUSTER_BYTES + c->offset_bytes});
}

int inplace_read(struct vol *vol, uint8_t *data, uint64_t offset_bytes, uint64_t len_bytes)
{
	struct pool *pool = vol->pool;
	int err = 0;
	uint32_t ticket = space_read_enter(pool->space);
	struct cut c = cut_at(offset_bytes, len_bytes);
	if (c.len_bytes == len_bytes) {
		err = read_small(vol, data, &c);
		len_bytes = 0;
	}
	while (!err && len_bytes > 0) {
		uint64_t limit = READ_CLUSTERS * POOL_CLUSTER_BYTES - offset_bytes % POOL_CLUSTER_BYTES;
		uint64_t step = u64_min(len_bytes, limit);
		err = read_some(vol, data, offset_bytes, step);
		data += step;
		offset_bytes += step;
		len_bytes -= step;
	}
	space_read_leave(pool->space, ticket);
	return err;
}

/* ---- extents ---- */

/* Blocks that a layer above `since` defines. 1: the chain changed while a page was read, ask again. */
static int changed_once(struct vol *vol, const struct layer *since, uint32_t index, uint16_t *changed)
{
	uint64_t generation = resolve_generation(vol->pool);
	*changed = 0;
	for (struct layer *l = vol_top(vol); l && l != since; l = l->parent) {
		struct page *leaf;
		int err = page_get(&l->map, 0, index / PAGE_FANOUT, false, &leaf);
		if (!err) {
			const struct map_entry *e = map_entry_view(leaf, index);
			*changed |= e->defined;
			page_unpin(leaf);
		}
		if (generation != resolve_generation(vol->pool))
			return 1;
		if (err && err != OXE_NOENT)
			return err;
	}
	return 0;
}

static int changed_blocks(struct vol *vol, const struct layer *since, uint32_t index, uint16_t *changed)
{
	int err;
	do
		err = changed_once(vol, since, index, changed);
	while (err > 0);
	return err;
}

int inplace_extents(struct vol *vol, const struct layer *since, uint64_t offset_bytes, uint64_t len_bytes,
		    struct extent_list *list)
{
	uint32_t leaf_index = UINT32_MAX; /* that some layer has; to ask is to walk the whole chain */
	bool follows_hole = false;
	while (len_bytes > 0) {
		struct cut c = cut_at(offset_bytes, len_bytes);
		struct resolved r;
		uint16_t changed = 0;
		uint32_t next = c.index;
		int err = 0;
		if (c.index / PAGE_FANOUT != leaf_index)
			err = resolve_next(vol->pool, vol_top, vol, NULL, c.index, &next);
		else if (follows_hole)
			next = resolve_holes_end(vol->pool, vol_top(vol), c.index);
		follows_hole = false;
		leaf_index = next / PAGE_FANOUT;
		if (err == OXE_NOENT || (!err && next > c.index)) { /* no layer says anything for a while */
			uint64_t end = err ? UINT64_MAX : (uint64_t)next * POOL_CLUSTER_BYTES;
			uint64_t run = u64_min(len_bytes, end - offset_bytes);
			if (!extent_add(list, offset_bytes, run, VOL_EXTENT_HOLE | VOL_EXTENT_ZERO))
				return 0;
			offset_bytes += run;
			len_bytes -= run;
			continue;
		}
		if (!err)
			err = resolve_scan(vol->pool, vol_top, vol, c.index, c.mask, &r);
		if (!err && since)
			err = changed_blocks(vol, since, c.index, &changed);
		if (err)
			return err;
		if (!extents_of_cluster(list, &c, offset_bytes, r.hole | r.zero, r.lost, changed))
			return 0;
		follows_hole = r.hole == c.mask;
		offset_bytes += c.len_bytes;
		len_bytes -= c.len_bytes;
		if ((c.index + 1) % PAGE_FANOUT == 0)
			fiber_yield(); /* others run, though terabytes of map be in memory */
	}
	return 0;
}
