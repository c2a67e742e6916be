/* cow_scatter.c: reads many pieces that lie close together on the disk, in any order, with one request. */
#include "data/store/cow/cow_impl.h"
#include "rt/helpers.h"

#define HELPED_PIECES_MAX 32u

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

/* The requests that stand for a batch of reads. */
struct scatter {
	struct io_batch fewer;
	struct span *spans, *end;
	const struct rt_io **pieces; /* by their place on the disk */
};

static const struct span_limits *limits_of(const struct pool *pool)
{
	return pool->options.seeks_slowly ? &seeking_limits : &fast_limits;
}

/* `disk` is the pool's, or a reader of it. */
static void scatter_begin(struct scatter *sc, struct pool *pool, struct rt_disk *disk,
			  const struct io_batch *b)
{
	const struct span_limits *limits = limits_of(pool);
	struct batch_io *ios = mem_alloc(b->count * (sizeof(*ios) + sizeof(struct span) + sizeof(void *)));
	sc->spans = sc->end = (void *)(ios + b->count);
	const struct rt_io **pieces = sc->pieces = (void *)(sc->spans + b->count);
	io_batch_init(&sc->fewer, ios, b->count);
	for (uint32_t i = 0; i < b->count; i++)
		pieces[i] = &b->ios[i].io;
	qsort(pieces, b->count, sizeof(void *), piece_compare);
	for (uint32_t next = 0; next < b->count; next += sc->end++->count) {
		struct span *s = sc->end;
		*s = span_from(pieces, next, b->count, limits);
		if (s->count >= limits->pieces)
			s->data = rt_buf_try(pool->cow->span_buffers, s->len_bytes);
		if (s->data)
			io_batch_add(&sc->fewer, disk, RT_IO_READ, s->data, s->offset_bytes, s->len_bytes, 0);
		for (uint32_t i = next; !s->data && i < next + s->count; i++)
			io_batch_add(&sc->fewer, disk, RT_IO_READ, pieces[i]->data, pieces[i]->offset_bytes,
				     pieces[i]->len_bytes, 0);
	}
}

/* On the reactor of that disk. */
static int scatter_run(struct scatter *sc)
{
	const int err = io_batch_run(&sc->fewer);
	for (const struct span *s = sc->spans; !err && s < sc->end; s++)
		for (uint32_t i = s->first; s->data && i < s->first + s->count; i++) {
			const struct rt_io *piece = sc->pieces[i];
			memcpy(piece->data, s->data + (piece->offset_bytes - s->offset_bytes),
			       piece->len_bytes);
		}
	return err;
}

/* Returns whether more than the pieces may have been read. */
static bool scatter_end(struct scatter *sc, struct pool *pool)
{
	bool has_gaps = false;
	for (const struct span *s = sc->spans; s < sc->end; s++) {
		if (s->data)
			rt_buf_put(pool->cow->span_buffers, s->data, s->len_bytes);
		has_gaps |= s->data != NULL;
	}
	free(sc->fewer.ios);
	return has_gaps;
}

int scattered_read(struct pool *pool, struct io_batch *b)
{
	struct scatter sc;
	if (b->count < limits_of(pool)->pieces)
		return io_batch_run(b);
	scatter_begin(&sc, pool, pool->disk, b);
	const int err = scatter_run(&sc);
	const bool has_gaps = scatter_end(&sc, pool);
	return err && has_gaps ? io_batch_run(b) : err; /* the bad sector may be in a gap */
}

bool scattered_read_helped(struct pool *pool, struct io_batch *b, uint64_t len_bytes,
			   bool (*is_intact)(const void *ctx), const void *ctx)
{
	/* The disk's health sees only the end of the whole batch. So one that may take long, on a disk that works, stays here. */
	const bool is_short = b->count > 0 && b->count <= HELPED_PIECES_MAX && !pool->options.seeks_slowly;
	struct rt_disk *reader = is_short ? rt_disk_reader_take(pool->disk, len_bytes) : nullptr;
	struct scatter sc;
	bool is_read;
	if (likely(!reader))
		return false;
	scatter_begin(&sc, pool, reader, b);
	{
		RT_HELP(rt_disk_reactor(reader));
		is_read = scatter_run(&sc) == 0 && is_intact(ctx);
	}
	scatter_end(&sc, pool);
	rt_disk_reader_return(pool->disk, is_read);
	return is_read;
}
