/* paced_io.c: see paced_io.h. */
#include "control/runner/paced_io.h"

#include "base/bytes.h"
#include "rt/bulk.h"
#include "rt/pacer.h"

#define WRITE_BYTES (4 * MiB)

int paced_read(const struct volume_io *io, const struct uuid *snapshot_id, void *data, uint64_t offset_bytes,
	       uint64_t len_bytes)
{
	int err = 0;
	for (uint64_t done = 0, piece; !err && done < len_bytes; done += piece) {
		piece = pacer_piece_bytes(len_bytes - done);
		pacer_yield(PACER_JOB, piece);
		pacer_piece_begin();
		err = volume_io_read(io, snapshot_id, (uint8_t *)data + done, offset_bytes + done, piece);
		pacer_piece_end();
	}
	return err;
}

int paced_gather(const struct volume_io *io, const struct uuid *snapshot_id, void *data,
		 const struct vol_extent *extents, size_t count)
{
	if (count == 1)
		return paced_read(io, snapshot_id, data, extents->offset_bytes, extents->len_bytes);
	uint64_t bytes = 0;
	for (size_t i = 0; i < count; i++)
		bytes += extents[i].len_bytes;
	assert(bytes <= PACER_PIECE_BYTES);
	pacer_yield(PACER_JOB, bytes);
	pacer_piece_begin();
	const int err = volume_io_gather(io, snapshot_id, data, extents, count);
	pacer_piece_end();
	return err;
}

struct clusters {
	const uint8_t *data;
	uint64_t offset_bytes, len_bytes;
	bool is_zero[PACED_WRITE_MAX_BYTES / POOL_CLUSTER_BYTES + 1];
};

/* Both count from the start of the data. */
static uint64_t cluster_end(const struct clusters *c, uint64_t at)
{
	return u64_min(u64_align_up(c->offset_bytes + at + 1, POOL_CLUSTER_BYTES) - c->offset_bytes,
		       c->len_bytes);
}

static void zeroes_find(void *arg)
{
	struct clusters *c = arg;
	for (uint64_t at = 0, i = 0; at < c->len_bytes; at = cluster_end(c, at))
		c->is_zero[i++] = bytes_are_zero(c->data + at, cluster_end(c, at) - at);
}

int paced_write(const struct volume_io *io, const void *data, uint64_t offset_bytes, uint64_t len_bytes,
		bool overwrites)
{
	struct clusters c = {data, offset_bytes, len_bytes};
	int err = 0;
	assert(len_bytes <= PACED_WRITE_MAX_BYTES);
	if (len_bytes <= POOL_CLUSTER_BYTES) /* cheaper than to wake a thread */
		zeroes_find(&c);
	else
		rt_offload_bulk(zeroes_find, &c);
	for (uint64_t at = 0, end = 0, i = 0; !err && at < len_bytes; at = end) {
		const bool is_zero = c.is_zero[i];
		for (;
		     end < len_bytes && c.is_zero[i] == is_zero && end - at < pacer_piece_bytes(WRITE_BYTES);
		     i++)
			end = cluster_end(&c, end);
		if (is_zero && !overwrites)
			continue;
		if (!is_zero && volume_io_can_undo(&io->marker) && volume_io_would_crowd(io))
			return OXE_NOSPC;
		pacer_yield(PACER_JOB, is_zero ? 0 : end - at);
		pacer_piece_begin();
		err = is_zero ? volume_io_zero(io, offset_bytes + at, end - at)
			      : volume_io_write(io, c.data + at, offset_bytes + at, end - at);
		pacer_piece_end();
	}
	return err;
}
