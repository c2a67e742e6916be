/*
 * pool_story_test.h: for tests that tell what happened to one small pool: its disk, blocks that say who wrote them, and damage to a page.
 *
 * What is done to a pool runs in a fiber, and ends the test if it is refused.
 */
#ifndef OXBOW_SIM_POOL_STORY_TEST_H
#define OXBOW_SIM_POOL_STORY_TEST_H

#include "base/test.h"
#include "data/store/page_format.h"
#include "data/store/pool.h"
#include "data/store/super_format.h"
#include "sim/pool/pool_value.h"
#include "sim/sim.h"

#include <stdio.h>

#define DISK	       "/dev/sda"
#define DISK_BYTES     (32 * MiB)
#define BLOCK_SECTORS  (POOL_BLOCK_BYTES / VALUE_BYTES)
#define CLUSTER_BLOCKS (POOL_CLUSTER_BYTES / POOL_BLOCK_BYTES)

static const struct uuid pool_id = {{0x0b, 0x10, 0, 0, 0, 0, 0x40, 0, 0x80}};

static inline void format(void)
{
	struct pool_format_spec spec = {.id = pool_id, .name = "p", .journal_bytes = 4 * MiB};
	struct rt_disk *disk;
	CHECK_OK(rt_disk_open(rt_current(), DISK, 0, 0, &disk));
	CHECK_OK(pool_format(disk, &spec, false));
	rt_disk_close(disk);
}

static inline int pool_try_open(struct pool **pool)
{
	struct rt_disk *disk;
	CHECK_OK(rt_disk_open(rt_current(), DISK, 0, 0, &disk));
	return pool_open(disk, NULL, pool);
}

static inline void volume_make(struct pool *pool, const struct uuid *id, const char *name)
{
	struct volume_spec spec = {.id = *id, .size_bytes = MiB};
	snprintf(spec.name, sizeof(spec.name), "%s", name);
	CHECK_OK(volume_create(pool, &spec));
}

static inline void block_write(struct pool *pool, const struct uuid *id, unsigned block, uint64_t tag)
{
	static _Alignas(4096) uint8_t data[POOL_BLOCK_BYTES];
	uint64_t sector = block * BLOCK_SECTORS;
	struct vol *vol;
	CHECK_OK(vol_open(pool, id, &vol));
	value_fill(data, sector, BLOCK_SECTORS, tag);
	CHECK_OK(vol_write(vol, data, sector * VALUE_BYTES, sizeof(data), VOL_FUA));
	vol_close(vol);
}

enum { IS_LOST, IS_RIGHT, IS_WRONG };

/* What a reader finds. */
static inline int block_is(struct pool *pool, const struct uuid *id, unsigned block, uint64_t tag)
{
	static _Alignas(4096) uint8_t data[POOL_BLOCK_BYTES];
	uint64_t sector = block * BLOCK_SECTORS;
	struct vol *vol;
	if (vol_open(pool, id, &vol))
		return IS_LOST;
	int err = vol_read(vol, data, sector * VALUE_BYTES, sizeof(data));
	vol_close(vol);
	return err ? IS_LOST : value_is(data, sector, tag) ? IS_RIGHT : IS_WRONG;
}

/* So often that the superblock before needs the same pages. */
static inline void settle(struct pool *pool)
{
	for (unsigned i = 0; i < 3; i++)
		CHECK_OK(pool_checkpoint(pool));
}

/* Where it is, in bytes. */
static inline uint64_t newest_super(const struct sim_disk *disk)
{
	struct super_disk s[2];
	for (unsigned slot = 0; slot < 2; slot++)
		sim_disk_peek(disk, &s[slot], sizeof(s[slot]), (uint64_t)slot * SUPER_SLOT_BYTES);
	return (le64_get(s[1].generation) > le64_get(s[0].generation)) * (uint64_t)SUPER_SLOT_BYTES;
}

/* The one of its kind there, of that owner unless it is 0. Both superblocks name the same page. */
static inline void owned_page_damage(struct sim_disk *disk, enum page_kind kind, uint64_t owner,
				     uint64_t level, uint64_t index)
{
	struct page_header_disk h;
	unsigned damaged = 0;
	for (uint64_t at = 0; at < DISK_BYTES; at += PAGE_BYTES) {
		sim_disk_peek(disk, &h, sizeof(h), at);
		if (memcmp(h.pool_id, pool_id.b, sizeof(h.pool_id)) != 0 || h.kind != kind ||
		    (owner && le64_get(h.owner) != owner) || h.level != level || le64_get(h.index) != index ||
		    le64_get(h.page) != at / PAGE_BYTES)
			continue;
		sim_disk_flip_bit(disk, at + 2000, 3);
		damaged++;
	}
	CHECK_EQ(damaged, 1);
}

static inline void page_damage(struct sim_disk *disk, enum page_kind kind, uint64_t level, uint64_t index)
{
	owned_page_damage(disk, kind, 0, level, index);
}

#endif
