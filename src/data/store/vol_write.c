/* vol_write.c: the calls that change a volume's data. They check, pass its gate, and leave the rest to cow/. */
#include "data/store/cow/cow.h"
#include "data/store/flush.h"
#include "data/store/trash.h"
#include "data/store/vol.h"

#define POINTS_WAIT_NS (6 * NS_PER_S)
#define POINTS_REST_NS (60 * NS_PER_S) /* after that wait */
#define POINTS_LOOK_NS (50 * NS_PER_MS)

/* P5: the node deletes the hidden snapshots in a pool that is low, but a client may fill it faster. For a replica, its primary waits instead. */
static bool points_retry(const struct vol *vol, int err)
{
	struct pool *pool = vol->pool;
	const uint64_t now_ns = rt_now_ns(pool->rt), until_ns = pool->points_awaited_until_ns;
	const bool is_new = !until_ns || now_ns >= until_ns + POINTS_REST_NS;
	const struct layer *l;
	bool has_points = false;
	if (err != OXE_NOSPC || pool_name_is_system(vol->volume->name) || (!is_new && now_ns >= until_ns))
		return false;
	list_for_each (l, catalog_layers(pool->catalog), age)
		has_points |= l->is_point;
	if (is_new && has_points)
		pool->points_awaited_until_ns = now_ns + POINTS_WAIT_NS;
	else if (is_new)
		return false;
	fiber_sleep(POINTS_LOOK_NS);
	return true;
}

#define ZERO_TRIES 8u

static const _Alignas(RT_IO_ALIGN) uint8_t zeroes[POOL_CLUSTER_BYTES];

int vol_write(struct vol *vol, const void *data, uint64_t offset_bytes, uint64_t len_bytes, unsigned flags)
{
	RT_VISIT(vol->pool->rt);
	int err = vol_check(vol, offset_bytes, len_bytes, true);
	if (err || len_bytes == 0)
		return err;
	group_add(&vol->calls, 1);
	struct trash_retry retry = trash_retry_begin(vol->pool);
	do {
		gate_enter(vol->volume);
		readahead_changing(vol, offset_bytes, len_bytes);
		err = cow_write(vol, data, offset_bytes, len_bytes, flags);
		gate_leave(vol->volume);
	} while (unlikely(err) && (trash_retry(vol->pool, &retry, err) || points_retry(vol, err)));
	if (!err && !(flags & VOL_FUA))
		flush_early_written(vol);
	group_done(&vol->calls);
	return err;
}

static int blocks_zero(struct vol *vol, uint64_t offset_bytes, uint64_t len_bytes, bool is_lost)
{
	struct trash_retry retry = trash_retry_begin(vol->pool);
	int err;
	do {
		gate_enter(vol->volume);
		readahead_changing(vol, offset_bytes, len_bytes);
		/* Space that was freed a moment ago, perhaps by this call, may be enough for a map page that was refused. */
		unsigned tries = 0;
		do
			err = cow_zero(vol, offset_bytes, len_bytes, is_lost);
		while (err == OXE_NOSPC && ++tries < ZERO_TRIES && space_has_quarantine(vol->pool->space) &&
		       space_admit_metadata_wait(vol->pool->space) == 0);
		gate_leave(vol->volume);
	} while (trash_retry(vol->pool, &retry, err) || points_retry(vol, err));
	return err;
}

static int write_zeroes(struct vol *vol, uint64_t offset_bytes, uint64_t len_bytes)
{
	int err = 0;
	while (!err && len_bytes > 0) {
		uint64_t step = u64_min(len_bytes, sizeof(zeroes));
		err = vol_write(vol, zeroes, offset_bytes, step, 0);
		offset_bytes += step;
		len_bytes -= step;
	}
	return err;
}

/* The whole blocks inside [offset, offset + len); empty if there are none. */
static void inner_blocks(uint64_t offset_bytes, uint64_t len_bytes, uint64_t *start, uint64_t *end)
{
	*start = u64_align_up(offset_bytes, POOL_BLOCK_BYTES);
	*end = u64_align_down(offset_bytes + len_bytes, POOL_BLOCK_BYTES);
	if (*end < *start)
		*end = *start;
}

static int zero_with_edges(struct vol *vol, uint64_t offset_bytes, uint64_t len_bytes)
{
	uint64_t start, end, last = offset_bytes + len_bytes;
	inner_blocks(offset_bytes, len_bytes, &start, &end);
	uint64_t head_end = u64_min(start, last);
	int err = write_zeroes(vol, offset_bytes, head_end - offset_bytes);
	if (!err && end > start)
		err = blocks_zero(vol, start, end - start, false);
	if (!err && last > u64_max(end, head_end))
		err = write_zeroes(vol, u64_max(end, head_end), last - u64_max(end, head_end));
	return err;
}

int vol_zero(struct vol *vol, uint64_t offset_bytes, uint64_t len_bytes, unsigned flags)
{
	RT_VISIT(vol->pool->rt);
	int err = vol_check(vol, offset_bytes, len_bytes, true);
	if (err || len_bytes == 0)
		return err;
	group_add(&vol->calls, 1);
	if (flags & VOL_NO_HOLE)
		err = write_zeroes(vol, offset_bytes, len_bytes);
	else
		err = zero_with_edges(vol, offset_bytes, len_bytes);
	if (!err && (flags & VOL_FUA))
		err = flush_promise(vol->pool->flush, flush_next(vol->pool->flush));
	group_done(&vol->calls);
	return err;
}

int vol_trim(struct vol *vol, uint64_t offset_bytes, uint64_t len_bytes)
{
	RT_VISIT(vol->pool->rt);
	uint64_t start, end;
	int err = vol_check(vol, offset_bytes, len_bytes, true);
	if (err)
		return err;
	inner_blocks(offset_bytes, len_bytes, &start, &end);
	if (start == end)
		return 0;
	group_add(&vol->calls, 1);
	err = blocks_zero(vol, start, end - start, false);
	group_done(&vol->calls);
	return err;
}

int vol_lose(struct vol *vol, uint64_t offset_bytes, uint64_t len_bytes)
{
	RT_VISIT(vol->pool->rt);
	int err = vol_check_blocks(vol, offset_bytes, len_bytes, true);
	if (err)
		return err;
	group_add(&vol->calls, 1);
	err = blocks_zero(vol, offset_bytes, len_bytes, true);
	group_done(&vol->calls);
	return err;
}
