/*
 * cow_copy.c: copying blocks and runs to new places, and flattening with that.
 *
 * A damaged block keeps its checksum in a copy, so damage stays damage that can be repaired. The read ticket keeps the source's
 * address from being used again, so an unchanged address means unchanged data.
 */
#include "data/store/cow/cow_impl.h"
#include "data/store/job.h"

int block_copy_begin(struct block_copy *c, unsigned alloc_flags)
{
	struct pool *pool = c->pool;
	c->place.mask = c->source.mask;
	c->data = io_alloc(POOL_CLUSTER_BYTES);
	int err = c->data ? change_begin(pool, 1, &c->room) : OXE_NOMEM;
	if (!err && !c->stays)
		err = alloc_take(pool, &c->place, 1, alloc_flags | (pool->disk_full_ns ? ALLOC_BACKED : 0));
	if (err)
		return err;
	c->ticket = space_read_enter(pool->space);
	c->has_ticket = true;
	err = lookup_run(pool, &c->source);
	memcpy(c->place.entry.sum, c->source.found.sum, sizeof(c->place.entry.sum));
	if (c->stays)
		c->place.entry = c->source.found;
	return err;
}

/* Of the blocks that were read, those that match their checksums. */
static uint16_t copy_verify(struct block_copy *c, uint16_t mask)
{
	const struct cow_entry *e = &c->source.found;
	FOR_EACH_BLOCK (b, mask) {
		const uint8_t *block = c->data + (size_t)b * POOL_BLOCK_BYTES;
		const uint32_t sum = cow_checksum(c->pool, block);
		if (sum == e->sum[b] || checksum_matches(e->sum[b], block))
			c->place.entry.sum[b] = sum;
		else
			mask &= (uint16_t) ~(1u << b);
	}
	return mask;
}

uint16_t block_copy_read(struct block_copy *c, uint16_t mask)
{
	const struct cow_entry *e = &c->source.found;
	return entry_io(c->pool, RT_IO_READ, e, mask, c->data) == 0 ? copy_verify(c, mask & entry_data(e))
								    : 0;
}

static int commit_try(struct block_copy *c, struct fetch *f, struct layer *into, uint16_t *mask,
		      struct journal_room *room)
{
	const struct cow_entry *was = &c->source.found;
	struct lookup now = c->source;
	struct record_blocks_set r;
	int err = lookup_try(f, &now);
	if (err)
		return err;
	*mask &= (entry_data(was) & entry_data(&now.found)) | (was->lost & now.found.lost);
	FOR_EACH_BLOCK (b, *mask & entry_data(was))
		if (now.found.address[b] != was->address[b])
			*mask &= (uint16_t) ~(1u << b);
	if (!*mask)
		return 0;
	assert(into || (now.owner && mask_count(now.mask) == 1));
	record_set_init(&r, now.index, *mask, &c->place.entry,
			c->data + (size_t)__builtin_ctz(*mask) * POOL_BLOCK_BYTES);
	r.range.layer = number_of((into ? layer_for_change(into, now.index) : now.owner)->number);
	r.range.flags |= SET_IS_COPY;
	return change_try(f, &r.range, true, room, &(uint64_t){});
}

/* The data is written. */
static int copy_record(struct block_copy *c, struct layer *into, uint16_t *mask, struct journal_room *room)
{
	struct fetch f = {.pool = c->pool};
	int err;
	do
		err = commit_try(c, &f, into, mask, room);
	while (fetch_again(&f, &err));
	fetch_end(&f);
	alloc_end(c->pool, &c->place, err ? 0 : *mask);
	return err;
}

int block_copy_commit(struct block_copy *c, struct layer *into, uint16_t *mask)
{
	int err = c->stays ? 0 : entry_io(c->pool, RT_IO_WRITE, &c->place.entry, *mask, c->data);
	if (err == OXE_NOSPC)
		c->pool->disk_full_ns = rt_now_ns(c->pool->rt);
	return err ?: copy_record(c, into, mask, &c->room);
}

void block_copy_end(struct block_copy *c)
{
	alloc_end(c->pool, &c->place, 0);
	if (c->has_ticket)
		space_read_leave(c->pool->space, c->ticket);
	change_end(c->pool, &c->room);
	free(c->data);
}

/* ---- runs ---- */

struct run_copy {
	struct block_copy clusters[RUN_CLUSTERS];
	struct placement *places[RUN_CLUSTERS];
	struct batch_io ios[RUN_CLUSTERS * COW_BLOCKS];
};

/* Leaves the blocks that can be copied in the masks of the places. */
static int run_read(struct pool *pool, struct run_copy *r)
{
	struct io_batch batch;
	io_batch_init(&batch, r->ios, ARRAY_COUNT(r->ios));
	for (struct block_copy *c = r->clusters; c < r->clusters + RUN_CLUSTERS; c++) {
		const int err = lookup_run(pool, &c->source);
		if (err)
			return err;
		entry_io_add(pool, &batch, RT_IO_READ, &c->source.found, UINT16_MAX, c->data);
	}
	const int err = scattered_read(pool, &batch);
	for (struct block_copy *c = r->clusters; !err && c < r->clusters + RUN_CLUSTERS; c++)
		c->place.mask = copy_verify(c, entry_data(&c->source.found));
	return err;
}

static int run_write(struct pool *pool, struct run_copy *r)
{
	struct io_batch batch;
	io_batch_init(&batch, r->ios, ARRAY_COUNT(r->ios));
	for (const struct block_copy *c = r->clusters; c < r->clusters + RUN_CLUSTERS; c++)
		entry_io_add(pool, &batch, RT_IO_WRITE, &c->place.entry, UINT16_MAX, c->data);
	const int err = io_batch_run(&batch);
	if (err == OXE_NOSPC)
		pool->disk_full_ns = rt_now_ns(pool->rt);
	if (err)
		alloc_run_return(pool, r->places);
	return err;
}

int run_copy(struct pool *pool, struct layer *l, uint32_t run, uint64_t *copied_bytes)
{
	struct journal_room room;
	uint8_t *data = io_alloc((size_t)RUN_CLUSTERS * POOL_CLUSTER_BYTES);
	int err = data ? change_begin(pool, RUN_CLUSTERS, &room) : OXE_NOMEM;
	if (err) {
		free(data);
		return err;
	}
	struct run_copy *r = mem_alloc(sizeof(*r));
	for (uint32_t i = 0; i < RUN_CLUSTERS; i++) {
		r->clusters[i] = (struct block_copy){.pool = pool,
						     .source = {.top = resolve_from,
								.ctx = l,
								.is_of_top_alone = true,
								.index = run * RUN_CLUSTERS + i,
								.mask = UINT16_MAX},
						     .data = data + (size_t)i * POOL_CLUSTER_BYTES};
		r->places[i] = &r->clusters[i].place;
	}

	const uint32_t ticket = space_read_enter(pool->space);
	err = run_read(pool, r) ?: alloc_run_take(pool, r->places) ?: run_write(pool, r);
	for (struct block_copy *c = r->clusters; c < r->clusters + RUN_CLUSTERS; c++) {
		uint16_t mask = c->place.mask;
		err = err ?: mask ? copy_record(c, l, &mask, &room) : 0;
		*copied_bytes += err ? 0 : (uint64_t)mask_count(mask) * POOL_BLOCK_BYTES;
		alloc_end(pool, &c->place, 0);
	}
	space_read_leave(pool->space, ticket);
	change_end(pool, &room);
	free(r);
	free(data);
	return err;
}

/* ---- flattening ---- */

/* Blocks for which the disk returns nothing are added to *unreadable. */
static int data_copy(struct jobs *j, struct layer *l, const struct lookup *q, uint16_t mask,
		     uint16_t *unreadable)
{
	struct block_copy c = {.pool = j->pool, .source = *q};
	const struct cow_entry *e = &c.source.found;
	c.source.mask = mask;
	c.source.limit = 0;
	int err = pool_is_full(j->pool) ? OXE_NOSPC : block_copy_begin(&c, ALLOC_GROWS);
	mask &= entry_data(e) & (uint16_t)~c.source.changed;
	FOR_EACH_BLOCK (b, err ? 0 : mask & (uint16_t)~block_copy_read(&c, mask))
		if (checksum_evidence_read(j->pool, c.data + (size_t)b * POOL_BLOCK_BYTES,
					   e->address[b] * POOL_BLOCK_BYTES) != 0)
			*unreadable |= (uint16_t)(1u << b);
	mask &= (uint16_t) ~*unreadable;
	jobs_spend(j, (uint64_t)mask_count(mask) * POOL_BLOCK_BYTES);
	err = err ?: block_copy_commit(&c, l, &mask);
	block_copy_end(&c);
	return err;
}

static int lost_copy(struct pool *pool, struct layer *l, struct lookup *q)
{
	struct fetch f = {.pool = pool};
	struct journal_room room;
	uint64_t seq = 0;
	int err = change_begin(pool, 1, &room);
	if (err)
		return err;
	do {
		struct record_blocks_set r;
		err = lookup_try(&f, q);
		record_set_init(&r, q->index, q->found.lost, &q->found, NULL);
		r.range.layer = number_of(l->number);
		r.range.end = q->end;
		if (!err && r.mask)
			err = change_try(&f, &r.range, space_admit_metadata(pool->space) == 0, &room, &seq);
	} while (fetch_again(&f, &err));
	fetch_end(&f);
	change_end(pool, &room);
	return err;
}

int cow_flatten_step(struct jobs *j, struct layer *l, uint32_t *index)
{
	struct lookup q = {.top = resolve_from,
			   .ctx = l,
			   .since = l->parent,
			   .index = (*index)++,
			   .mask = UINT16_MAX,
			   .limit = COW_INDEX_END};
	uint16_t unreadable = 0;
	for (;;) { /* a repair may move a block while it is copied */
		int err = lookup_run(j->pool, &q);
		const uint16_t wanted = entry_data(&q.found) & (uint16_t) ~(q.changed | unreadable);
		if (!err && !wanted && !(q.found.lost & ~q.changed)) {
			*index = q.end;
			return unreadable ? OXE_IO : 0;
		}
		err = err ?: wanted ? data_copy(j, l, &q, wanted, &unreadable) : lost_copy(j->pool, l, &q);
		if (err)
			return err;
	}
}
