/*
 * vol.c: open handles, and reading through them.
 */
#include "data/store/vol.h"
#include "data/store/vol_changes.h"

#include "data/store/cow/cow.h"
#include "data/store/flush.h"

/* ---- handles -------------------------------------------------------------------------------------------------------------- */

static struct vol *vol_new(struct pool *pool, struct volume *v, struct layer *l)
{
	struct vol *vol = mem_zalloc(sizeof(*vol));
	*vol = (struct vol){.pool = pool, .volume = v, .layer = l};
	vol->info.id = v ? v->id : l->id;
	vol->info.size_bytes = v ? v->size_bytes : l->size_bytes;
	vol->info.lba_bytes = v ? v->lba_bytes : l->volume->lba_bytes;
	vol->info.read_only = l || pool->options.read_only;
	group_init(&vol->calls);
	fmutex_init(&vol->recent_lock);
	pool->open_handles++;
	return vol;
}

int vol_open(struct pool *pool, const struct uuid *id, struct vol **out)
{
	RT_CLAIM(pool->rt);
	if (pool->failed)
		return OXE_FAILED;
	struct volume *v = catalog_volume_by_id(pool->catalog, id);
	struct layer *l = v ? NULL : catalog_layer_by_id(pool->catalog, id);
	if (!v && !(l && l->sealed && l->named))
		return catalog_absent(pool->catalog);
	if (v && v->head->map.lost)
		return OXE_CORRUPT;
	if (v)
		v->open_count++;
	else
		l->open_count++;
	*out = vol_new(pool, v, l);
	return 0;
}

void vol_close(struct vol *vol)
{
	RT_VISIT(vol->pool->rt);
	group_wait(&vol->calls);
	readahead_forget(vol);
	if (vol->volume)
		vol->volume->open_count--;
	else
		vol->layer->open_count--;
	vol->pool->open_handles--;
	free(vol);
}

const struct vol_info *vol_info(const struct vol *vol)
{
	RT_CLAIM(vol->pool->rt);
	if (vol->volume) /* follows volume_grow */
		((struct vol *)vol)->info.size_bytes = vol->volume->size_bytes;
	return &vol->info;
}

struct layer *vol_top(void *ctx)
{
	struct vol *vol = ctx;
	return vol->volume ? vol->volume->head : vol->layer;
}

int vol_check(const struct vol *vol, uint64_t offset_bytes, uint64_t len_bytes, bool write)
{
	const struct vol_info *info = vol_info(vol);
	uint64_t end_bytes;
	if (vol->pool->failed)
		return OXE_FAILED;
	if (write && info->read_only)
		return OXE_ROFS;
	if (!u64_add_checked(offset_bytes, len_bytes, &end_bytes) || end_bytes > info->size_bytes)
		return OXE_RANGE;
	if (!u64_is_aligned(offset_bytes | len_bytes, info->lba_bytes))
		return OXE_ALIGN;
	return 0;
}

int vol_check_blocks(const struct vol *vol, uint64_t offset_bytes, uint64_t len_bytes, bool write)
{
	int err = vol_check(vol, offset_bytes, len_bytes, write);
	return !err && !u64_is_aligned(offset_bytes | len_bytes, POOL_BLOCK_BYTES) ? OXE_ALIGN : err;
}

/* ---- the gate ------------------------------------------------------------------------------------------------------------- */

void gate_enter(struct volume *v)
{
	while (v->gate_closed)
		waitq_wait(&v->gate);
	v->writers++;
}

void gate_leave(struct volume *v)
{
	assert(v->writers > 0);
	v->changes++;
	if (--v->writers == 0 && v->gate_closed)
		waitq_wake_all(&v->gate);
}

void gate_close(struct volume *v)
{
	assert(!v->gate_closed); /* control operations are one at a time */
	v->gate_closed = true;
	while (v->writers > 0)
		waitq_wait(&v->gate);
}

void gate_open(struct volume *v)
{
	v->gate_closed = false;
	waitq_wake_all(&v->gate);
}

/* ---- cutting and batching ------------------------------------------------------------------------------------------------- */

struct cut cut_at(uint64_t offset_bytes, uint64_t len_bytes)
{
	struct cut c = {.index = (uint32_t)(offset_bytes / POOL_CLUSTER_BYTES),
			.offset_bytes = (uint32_t)(offset_bytes % POOL_CLUSTER_BYTES)};
	c.len_bytes = (uint32_t)u64_min(len_bytes, POOL_CLUSTER_BYTES - c.offset_bytes);
	c.mask = block_mask(c.offset_bytes / POOL_BLOCK_BYTES,
			    (c.offset_bytes + c.len_bytes - 1) / POOL_BLOCK_BYTES);
	return c;
}

void io_batch_init(struct io_batch *b, struct batch_io *ios, uint32_t capacity)
{
	*b = (struct io_batch){.ios = ios, .capacity = capacity};
	group_init(&b->group);
}

static void batch_io_done(struct rt_io *io)
{
	struct io_batch *b = container_of(io, struct batch_io, io)->batch;
	if (io->result && !b->err)
		b->err = io->result;
	group_done(&b->group);
}

void io_batch_add(struct io_batch *b, struct rt_disk *disk, enum rt_io_op op, void *data,
		  uint64_t offset_bytes, uint64_t len_bytes, unsigned flags)
{
	struct rt_io *last = b->count ? &b->ios[b->count - 1].io : NULL;
	if (last && last->op == op && last->offset_bytes + last->len_bytes == offset_bytes &&
	    (uint8_t *)last->data + last->len_bytes == data) {
		last->len_bytes += len_bytes;
		return;
	}
	assert(b->count < b->capacity);
	struct batch_io *next = &b->ios[b->count++];
	next->batch = b;
	next->io = (struct rt_io){.disk = disk,
				  .op = op,
				  .data = data,
				  .offset_bytes = offset_bytes,
				  .len_bytes = len_bytes,
				  .flags = flags,
				  .done = batch_io_done};
}

void io_batch_submit(struct io_batch *b)
{
	group_add(&b->group, b->count);
	for (uint32_t i = 0; i < b->count; i++)
		rt_io_submit(&b->ios[i].io);
}

int io_batch_wait(struct io_batch *b)
{
	group_wait(&b->group);
	return b->err;
}

int io_batch_run(struct io_batch *b)
{
	uint32_t first = 0;
	group_add(&b->group, b->count);
	if (b->count > 0 && rt_io_try(&b->ios[0].io))
		batch_io_done(&b->ios[first++].io);
	for (uint32_t i = first; i < b->count; i++)
		rt_io_submit(&b->ios[i].io);
	return io_batch_wait(b);
}

/* ---- reading -------------------------------------------------------------------------------------------------------------- */

/* The device wants whole sectors and aligned memory; the caller may have neither. */
static int read_bounced(struct vol *vol, uint8_t *data, uint64_t offset_bytes, uint64_t len_bytes)
{
	uint8_t *bounce = io_alloc(POOL_CLUSTER_BYTES);
	int err = bounce ? 0 : OXE_NOMEM;
	while (!err && len_bytes > 0) {
		struct cut c = cut_at(offset_bytes, len_bytes);
		const uint64_t skipped_bytes = offset_bytes % POOL_BLOCK_BYTES;
		err = vol_read_stored(vol, bounce + c.offset_bytes - skipped_bytes,
				      offset_bytes - skipped_bytes,
				      u64_align_up(skipped_bytes + c.len_bytes, POOL_BLOCK_BYTES));
		if (!err)
			memcpy(data, bounce + c.offset_bytes, c.len_bytes);
		data += c.len_bytes;
		offset_bytes += c.len_bytes;
		len_bytes -= c.len_bytes;
	}
	free(bounce);
	return err;
}

int vol_read(struct vol *vol, void *data, uint64_t offset_bytes, uint64_t len_bytes)
{
	RT_VISIT(vol->pool->rt);
	int err = vol_check(vol, offset_bytes, len_bytes, false);
	if (err || len_bytes == 0)
		return err;
	uint32_t lba_bytes = rt_disk_info(vol->pool->disk)->lba_bytes;
	group_add(&vol->calls, 1);
	vol->reading++;
	const bool is_verifiable = u64_is_aligned(offset_bytes | len_bytes, POOL_BLOCK_BYTES);
	if (is_verifiable && u64_is_aligned((uintptr_t)data | offset_bytes | len_bytes, lba_bytes))
		err = readahead_read(vol, data, offset_bytes, len_bytes)
			      ? 0
			      : vol_read_stored(vol, data, offset_bytes, len_bytes);
	else
		err = read_bounced(vol, data, offset_bytes, len_bytes);
	vol->reading--;
	group_done(&vol->calls);
	return err;
}

int vol_flush(struct vol *vol)
{
	RT_VISIT(vol->pool->rt);
	if (vol->pool->failed)
		return OXE_FAILED;
	if (vol_info(vol)->read_only)
		return 0;
	group_add(&vol->calls, 1);
	int err = flush_promise(vol->pool->flush, flush_early_take(vol));
	group_done(&vol->calls);
	return err;
}

/* ---- extents -------------------------------------------------------------------------------------------------------------- */

bool extent_add(struct extent_list *list, uint64_t offset_bytes, uint64_t len_bytes, unsigned flags)
{
	struct vol_extent *last = list->count ? &list->items[list->count - 1] : NULL;
	if (last && last->flags == flags) {
		last->len_bytes += len_bytes;
		return true;
	}
	if (list->count == list->max)
		return false;
	list->items[list->count++] = (struct vol_extent){offset_bytes, len_bytes, flags};
	return true;
}

bool extents_of_cluster(struct extent_list *list, const struct cut *c, uint64_t offset_bytes, uint16_t empty,
			uint16_t lost, uint16_t changed)
{
	if (!lost && empty == UINT16_MAX && (changed == 0 || changed == UINT16_MAX))
		return extent_add(list, offset_bytes, c->len_bytes,
				  VOL_EXTENT_HOLE | VOL_EXTENT_ZERO | (changed ? VOL_EXTENT_CHANGED : 0));
	for (unsigned block = c->offset_bytes / POOL_BLOCK_BYTES;
	     block * POOL_BLOCK_BYTES < c->offset_bytes + c->len_bytes; block++) {
		uint32_t start, end;
		unsigned flags = lost >> block & 1    ? VOL_EXTENT_LOST
				 : empty >> block & 1 ? VOL_EXTENT_HOLE | VOL_EXTENT_ZERO
						      : 0;
		flags |= changed >> block & 1 ? VOL_EXTENT_CHANGED : 0;
		block_clip(block, c->offset_bytes, c->offset_bytes + c->len_bytes, &start, &end);
		if (!extent_add(list, offset_bytes + start - c->offset_bytes, end - start, flags))
			return false;
	}
	return true;
}

struct layer *resolve_from(void *ctx)
{
	return ctx;
}

static struct layer *ancestor(struct vol *vol, const struct uuid *id)
{
	struct layer *l = vol_top(vol);
	while (l && !(l->named && uuid_equal(&l->id, id)))
		l = l->parent;
	return l;
}

static size_t chain_length(const struct layer *l)
{
	size_t count = 0;
	for (; l; l = l->parent)
		count++;
	return count;
}

static struct layer *common_ancestor(struct layer *a, struct layer *b)
{
	for (size_t a_count = chain_length(a), b_count = chain_length(b); a != b;) {
		if (a_count > b_count) {
			a = a->parent;
			a_count--;
		} else {
			b = b->parent;
			b_count--;
		}
	}
	return a;
}

static int extents_list(struct vol *vol, bool needs_base, struct layer *base, uint64_t offset_bytes,
			uint64_t len_bytes, struct extent_list list, size_t *extent_count)
{
	int err = vol_check(vol, offset_bytes, len_bytes, false);
	if (!err && needs_base && !base)
		err = OXE_NOENT;
	if (err)
		return err;
	group_add(&vol->calls, 1);
	if (base)
		base->open_count++; /* it must not be merged away under our feet */
	err = cow_extents(vol, base, offset_bytes, len_bytes, &list);
	if (base)
		base->open_count--;
	group_done(&vol->calls);
	*extent_count = list.count;
	return err;
}

int vol_extents(struct vol *vol, const struct uuid *since, uint64_t offset_bytes, uint64_t len_bytes,
		struct vol_extent *extents, size_t max_extents, size_t *extent_count)
{
	RT_VISIT(vol->pool->rt);
	const struct extent_list list = {.items = extents, .max = max_extents};
	return extents_list(vol, since, since ? ancestor(vol, since) : NULL, offset_bytes, len_bytes, list,
			    extent_count);
}

int vol_changes(struct vol *vol, const struct uuid *since, uint64_t offset_bytes, uint64_t len_bytes,
		struct vol_extent *extents, size_t max_extents, size_t *extent_count)
{
	RT_VISIT(vol->pool->rt);
	const struct extent_list list = {
		.items = extents, .max = max_extents, .is_of_changes = since != NULL};
	return extents_list(vol, since, since ? ancestor(vol, since) : NULL, offset_bytes, len_bytes, list,
			    extent_count);
}

int vol_changes_apart(struct vol *vol, struct vol *other, uint64_t offset_bytes, uint64_t len_bytes,
		      struct vol_extent *extents, size_t max_extents, size_t *extent_count)
{
	RT_VISIT(vol->pool->rt);
	const struct extent_list list = {.items = extents, .max = max_extents, .is_of_changes = true};
	return extents_list(vol, true, common_ancestor(vol_top(vol), vol_top(other)), offset_bytes, len_bytes,
			    list, extent_count);
}

int vol_unchanged_skip(struct vol *vol, const struct uuid *since, uint64_t *offset_bytes)
{
	RT_VISIT(vol->pool->rt);
	int err = vol_check(vol, *offset_bytes, 0, false);
	struct layer *base = ancestor(vol, since);
	uint32_t next = (uint32_t)(*offset_bytes / POOL_CLUSTER_BYTES);
	if (err || !base)
		return err ? err : OXE_NOENT;
	group_add(&vol->calls, 1);
	base->open_count++; /* it must not be merged away meanwhile */
	err = cow_next(vol->pool, vol_top, vol, base, &next);
	base->open_count--;
	group_done(&vol->calls);
	if (err && err != OXE_NOENT)
		return err;
	*offset_bytes = err ? UINT64_MAX : u64_max(*offset_bytes, (uint64_t)next * POOL_CLUSTER_BYTES);
	return 0;
}
