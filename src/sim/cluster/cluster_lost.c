/*
 * cluster_lost.c: blocks of the volume that may be gone for good.
 *
 * Where a disk cannot read a page under data, that block of the volume may come to be lost: if nobody else has it when a copy is filled, or made equal. From
 * then on it is an error, in the volume or in a snapshot, also when the disk can read the page again. So what is judged in the end is read block
 * by block where need be, and an error is believed for such blocks, and for no others.
 */
#include "sim/cluster/cluster_private.h"

void lost_note(struct run *r, const uint8_t *sector)
{
	struct cluster_volume *v = &r->volumes[history_value(sector) % CLUSTER_VOLUMES];
	assert(v->lost_block_count < ARRAY_COUNT(v->lost_blocks));
	v->lost_blocks[v->lost_block_count++] =
		history_number(sector) * HISTORY_SECTOR_BYTES / POOL_BLOCK_BYTES;
}

static bool may_be_lost(const struct cluster_volume *v, uint64_t block)
{
	for (uint32_t i = 0; i < v->lost_block_count; i++)
		if (v->lost_blocks[i] == block)
			return true;
	return v->any_may_be_lost;
}

bool may_be_unreadable(const struct run *r, const struct cluster_volume *v, struct place at)
{
	uint64_t first = at.first * HISTORY_SECTOR_BYTES / POOL_BLOCK_BYTES;
	uint64_t end = u64_div_up((at.first + at.count) * HISTORY_SECTOR_BYTES, POOL_BLOCK_BYTES);
	for (uint32_t i = 0; i < v->lost_block_count; i++)
		if (v->lost_blocks[i] >= first && v->lost_blocks[i] < end)
			return true;
	return r->climate == DISK_ERRORS || r->damage_count;
}

/* A page under the data that cannot be read, or one of metadata that cannot be believed. */
static bool is_lost_error(int err)
{
	return err == OXE_IO || err == OXE_CORRUPT;
}

int lost_read(const struct cluster_volume *v, lost_read_fn *read, void *ctx, struct lost_range *range)
{
	int err = read(ctx, range->data, range->offset_bytes, range->len_bytes);
	memset(range->is_lost, 0, sizeof(range->is_lost));
	if (!is_lost_error(err))
		return err;
	err = 0;
	for (uint64_t at = 0; !err && at < range->len_bytes; at += POOL_BLOCK_BYTES) {
		uint64_t offset_bytes = range->offset_bytes + at;
		err = read(ctx, range->data + at, offset_bytes, POOL_BLOCK_BYTES);
		if (is_lost_error(err) && may_be_lost(v, offset_bytes / POOL_BLOCK_BYTES)) {
			range->is_lost[at / POOL_BLOCK_BYTES] = true;
			err = 0;
		}
	}
	return err;
}

bool lost_next_run(const struct lost_range *range, uint64_t *at, uint64_t *len_bytes)
{
	uint64_t first = *at / POOL_BLOCK_BYTES, count = range->len_bytes / POOL_BLOCK_BYTES;
	while (first < count && range->is_lost[first])
		first++;
	uint64_t last = first;
	while (last < count && !range->is_lost[last])
		last++;
	*at = first * POOL_BLOCK_BYTES;
	*len_bytes = (last - first) * POOL_BLOCK_BYTES;
	return last > first;
}
