/* cow_scatter.c: reads many pieces that lie close together on the disk, in any order, with one request. */
#include "data/store/cow/cow_impl.h"

struct span_limits {
	uint64_t gap_bytes; /* reading that much costs about what a request does */
	uint64_t len_bytes;
	uint32_t pieces; /* at least, to be worth the copy */
};

static const struct span_limits fast_limits = {32 * KiB, MiB, 4}, seeking_limits = {MiB, 4 * MiB, 2};

struct span {
	uint32_t first, count; /* of the sorted pieces */
	uint64_t offset_bytes, len_bytes;
	uint8_t *data; /* NULL: its pieces are read one by one */
};

static int piece_compare(const void *a, const void *b)
{
	const struct rt_io *x = *(const struct rt_io *const *)a, *y = *(const struct rt_io *const *)b;
	return (x->offset_bytes > y->offset_bytes) - (x->offset_bytes < y->offset_bytes);
}

static struct span span_from(const struct rt_io *const *pieces, uint32_t first, uint32_t end,
			     const struct span_limits *limits)
{
	struct span s = {.first = first, .offset_bytes = pieces[first]->offset_bytes};
	for (uint32_t i = first; i < end; i++, s.count++) {
		const uint64_t at = pieces[i]->offset_bytes - s.offset_bytes;
		if (s.count &&
		    (at > s.len_bytes + limits->gap_bytes || at + pieces[i]->len_bytes > limits->len_bytes))
			break;
		s.len_bytes = u64_max(s.len_bytes, at + pieces[i]->len_bytes);
	}
	return s;
}

int scattered_read(struct pool *pool, struct io_batch *b)
{
	const struct span_limits *limits = pool->options.seeks_slowly ? &seeking_limits : &fast_limits;
	if (b->count < limits->pieces)
		return io_batch_run(b);
	struct batch_io *ios = mem_alloc(b->count * (sizeof(*ios) + sizeof(struct span) + sizeof(void *)));
	struct span *spans = (void *)(ios + b->count), *end = spans;
	const struct rt_io **pieces = (void *)(spans + b->count);
	struct io_batch fewer;
	io_batch_init(&fewer, ios, b->count);
	for (uint32_t i = 0; i < b->count; i++)
		pieces[i] = &b->ios[i].io;
	qsort(pieces, b->count, sizeof(void *), piece_compare);
	for (uint32_t next = 0; next < b->count; next += end++->count) {
		*end = span_from(pieces, next, b->count, limits);
		if (end->count >= limits->pieces)
			end->data = rt_buf_try(pool->cow->span_buffers, end->len_bytes);
		if (end->data)
			io_batch_add(&fewer, pool->disk, RT_IO_READ, end->data, end->offset_bytes,
				     end->len_bytes, 0);
		for (uint32_t i = next; !end->data && i < next + end->count; i++)
			io_batch_add(&fewer, pool->disk, RT_IO_READ, pieces[i]->data, pieces[i]->offset_bytes,
				     pieces[i]->len_bytes, 0);
	}
	const int err = io_batch_run(&fewer);
	bool has_gaps = false;
	for (const struct span *s = spans; s < end; s++) {
		for (uint32_t i = s->first; !err && s->data && i < s->first + s->count; i++)
			memcpy(pieces[i]->data, s->data + (pieces[i]->offset_bytes - s->offset_bytes),
			       pieces[i]->len_bytes);
		if (s->data)
			rt_buf_put(pool->cow->span_buffers, s->data, s->len_bytes);
		has_gaps |= s->data != NULL;
	}
	free(ios);
	return err && has_gaps ? io_batch_run(b) : err; /* the bad sector may be in a gap */
}
