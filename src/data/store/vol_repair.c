/* vol_repair.c: finds the damaged blocks of a volume or snapshot, and has cow/cow_repair.c repair them. See pool_checksums.h. */
#include "data/store/block_checksum.h"
#include "data/store/cow/cow.h"
#include "data/store/flush.h"
#include "data/store/job.h"
#include "data/store/pool_checksums.h"
#include "data/store/vol.h"

#define SKIP_BYTES GiB /* of the map, looked through in one step */

static int range_repair(struct vol *vol, const void *data, uint64_t offset_bytes, uint64_t len_bytes,
			bool is_verified)
{
	int err = vol_check_blocks(vol, offset_bytes, len_bytes, false);
	if (err)
		return err;
	if (vol->pool->options.read_only)
		return OXE_UNSUPPORTED;
	group_add(&vol->calls, 1);
	for (uint64_t at = 0; at < len_bytes && !vol->pool->failed; at += POOL_BLOCK_BYTES) {
		const uint8_t *block = data ? (const uint8_t *)data + at : NULL;
		const bool may_write = !data && vol->volume;
		if (may_write)
			gate_enter(vol->volume);
		int one = cow_block_repair(vol, block, offset_bytes + at, is_verified);
		if (may_write)
			gate_leave(vol->volume);
		err = err ? err : one;
	}
	if (flush_settle_changes(vol->pool->flush) != 0)
		err = OXE_FAILED;
	if (!err && vol->pool->jobs->stuck_err) /* a merge or flatten may have stopped at this block */
		jobs_kick(vol->pool->jobs);
	group_done(&vol->calls);
	return vol->pool->failed ? OXE_FAILED : err;
}

int vol_repair(struct vol *vol, const void *data, uint64_t offset_bytes, uint64_t len_bytes)
{
	RT_VISIT(vol->pool->rt);
	return range_repair(vol, data, offset_bytes, len_bytes, false);
}

int vol_replace(struct vol *vol, const void *data, uint64_t offset_bytes, uint64_t len_bytes)
{
	assert(data);
	return range_repair(vol, data, offset_bytes, len_bytes, true);
}

int vol_stored_checksums(struct vol *vol, uint64_t offset_bytes, uint64_t len_bytes, uint32_t *sums)
{
	RT_VISIT(vol->pool->rt);
	int err = vol_check_blocks(vol, offset_bytes, len_bytes, false);
	if (err)
		return err;
	group_add(&vol->calls, 1);
	for (uint64_t at = 0; at < len_bytes; at += POOL_BLOCK_BYTES) {
		const uint32_t sum = cow_stored_sum(vol, offset_bytes + at);
		*sums++ = sum == CHECKSUM_INTERRUPTED ? 0 : sum;
	}
	group_done(&vol->calls);
	return vol->pool->failed ? OXE_FAILED : 0;
}

/* ---- finding damage ---- */

int vol_raw_read(struct vol *vol, void *data, uint64_t offset_bytes)
{
	struct pool *pool = vol->pool;
	int err = vol_check_blocks(vol, offset_bytes, POOL_BLOCK_BYTES, false);
	if (err)
		return err;
	uint8_t *buffer = page_image_alloc();
	group_add(&vol->calls, 1);
	const uint32_t ticket = space_read_enter(pool->space);
	err = cow_raw_read(vol, buffer, offset_bytes);
	if (!err)
		memcpy(data, buffer, POOL_BLOCK_BYTES);
	space_read_leave(pool->space, ticket);
	group_done(&vol->calls);
	free(buffer);
	return pool->failed ? OXE_FAILED : err;
}

int vol_interrupted(struct vol *vol, uint64_t offset_bytes, uint64_t len_bytes, uint32_t *sums)
{
	RT_VISIT(vol->pool->rt);
	uint8_t block[POOL_BLOCK_BYTES];
	int err = vol_check_blocks(vol, offset_bytes, len_bytes, false);
	if (err)
		return err;
	group_add(&vol->calls, 1);
	for (uint64_t at = offset_bytes; at < offset_bytes + len_bytes; at += POOL_BLOCK_BYTES) {
		const bool is_interrupted = cow_stored_sum(vol, at) == CHECKSUM_INTERRUPTED &&
					    vol_raw_read(vol, block, at) == 0 &&
					    !checksum_matches(CHECKSUM_INTERRUPTED, block);
		*sums++ = is_interrupted ? checksum_crc(block) : 0;
	}
	group_done(&vol->calls);
	return vol->pool->failed ? OXE_FAILED : 0;
}

/* What a read has reported becomes the truth, so that later damage shows. Whatever fails stays as it is, and is still read. */
static void interrupted_accept(struct vol *vol, uint64_t offset_bytes, uint64_t len_bytes)
{
	for (uint64_t at = offset_bytes; vol->has_met_interrupted && at < offset_bytes + len_bytes;
	     at += POOL_BLOCK_BYTES)
		if (cow_stored_sum(vol, at) == CHECKSUM_INTERRUPTED)
			(void)!vol_repair(vol, NULL, at, POOL_BLOCK_BYTES);
}

static bool is_damage(int err)
{
	return err == OXE_IO || err == OXE_CORRUPT;
}

int vol_read_exactly(struct vol *vol, void *data, uint64_t offset_bytes, uint64_t len_bytes)
{
	RT_VISIT(vol->pool->rt);
	int err = vol_check_blocks(vol, offset_bytes, len_bytes, false);
	if (err || len_bytes == 0)
		return err;
	group_add(&vol->calls, 1);
	err = vol_read_stored(vol, data, offset_bytes, len_bytes);
	group_done(&vol->calls);
	return err;
}

static int extent_verify(struct vol *vol, struct pool_verify *v, uint64_t offset_bytes, uint64_t len_bytes,
			 uint8_t *buffer)
{
	int err = vol_read_stored(vol, buffer, offset_bytes, len_bytes);
	v->read_bytes += len_bytes;
	if (!is_damage(err))
		return err;
	for (uint64_t at = offset_bytes; at < offset_bytes + len_bytes; at += POOL_BLOCK_BYTES) {
		err = vol_read_stored(vol, buffer, at, POOL_BLOCK_BYTES);
		if (is_damage(err) && v->accepts_damage && vol_repair(vol, NULL, at, POOL_BLOCK_BYTES) == 0)
			v->accepted_bytes += POOL_BLOCK_BYTES;
		else if (is_damage(err))
			v->damaged |= (uint64_t)1 << (at - v->offset_bytes) / POOL_BLOCK_BYTES;
		else if (err)
			return err;
	}
	return v->damaged ? pool_disk_check(vol->pool) : 0;
}

static bool extent_is_read(const struct vol_extent *e, const struct uuid *since_id)
{
	return !(e->flags & VOL_EXTENT_HOLE) && (!since_id || e->flags & VOL_EXTENT_CHANGED);
}

static int window_verify(struct vol *vol, struct pool_verify *v, uint8_t *buffer)
{
	struct vol_extent extents[POOL_VERIFY_BLOCKS];
	size_t count;
	const struct uuid *since_id = v->since_id;
	const uint64_t left_bytes =
		u64_min(u64_or(v->end_bytes, UINT64_MAX), vol->info.size_bytes) - v->offset_bytes;
	uint64_t len_bytes = u64_min(left_bytes, POOL_VERIFY_BLOCKS * POOL_BLOCK_BYTES);
	int err = vol_extents(vol, since_id, v->offset_bytes, len_bytes, extents, POOL_VERIFY_BLOCKS, &count);
	if (err == OXE_NOENT) { /* it was deleted, or is on another branch since a revert */
		since_id = NULL;
		err = vol_extents(vol, NULL, v->offset_bytes, len_bytes, extents, POOL_VERIFY_BLOCKS, &count);
	}
	v->len_bytes = len_bytes;
	if (is_damage(err)) /* a layer cannot say what it has, but those above it may have some blocks */
		return extent_verify(vol, v, v->offset_bytes, len_bytes, buffer);
	for (size_t i = 0; !err && i < count; i++) {
		if (!extent_is_read(&extents[i], since_id))
			continue;
		err = extent_verify(vol, v, extents[i].offset_bytes, extents[i].len_bytes, buffer);
		v->lost_bytes += extents[i].flags & VOL_EXTENT_LOST ? extents[i].len_bytes : 0;
	}
	if (!err && !v->read_bytes &&
	    vol_extents(vol, since_id, v->offset_bytes, u64_min(left_bytes, SKIP_BYTES), extents, 1,
			&count) == 0 &&
	    !extent_is_read(&extents[0], since_id))
		v->len_bytes = u64_max(len_bytes, extents[0].len_bytes);
	return err;
}

/* A counted handle would make deletions and reverts fail meanwhile. With pool->control they wait for this step instead. */
int pool_verify_step(struct pool *pool, const struct uuid *id, struct pool_verify *v)
{
	RT_VISIT(pool->rt);
	uint8_t *buffer = io_alloc(POOL_VERIFY_BLOCKS * POOL_BLOCK_BYTES);
	if (!buffer)
		return OXE_NOMEM;
	v->len_bytes = v->read_bytes = v->accepted_bytes = v->damaged = v->lost_bytes = 0;
	fmutex_lock(&pool->control);
	struct vol *counted;
	int err = vol_open(pool, id, &counted);
	if (!err) {
		struct vol vol = {.pool = pool,
				  .volume = counted->volume,
				  .layer = counted->layer,
				  .info = counted->info};
		vol_close(counted);
		group_init(&vol.calls);
		if (v->offset_bytes < vol.info.size_bytes)
			err = window_verify(&vol, v, buffer);
		if (!err)
			interrupted_accept(&vol, v->offset_bytes, v->len_bytes);
	}
	fmutex_unlock(&pool->control);
	free(buffer);
	return err;
}
