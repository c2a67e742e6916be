/* large_volume_test.c: the metadata cache adapts to large volumes, and only as far as a workload needs. */
#include "base/budget.h"
#include "data/store/page_format.h"
#include "data/store/pool_cache.h"
#include "doubles/mirror_double.h"
#include "sim/machine.h"

#include <stdio.h>

#define BLOCK_BYTES 4096u

#define OWN_BYTES     (4 * MiB)
#define RESERVE_BYTES (8 * MiB)
#define LEAVES	      2500u /* more than a pool's own cache and half the reserve hold, fewer than with all of it */

static const char *const disks[] = {"/dev/sda", "/dev/sdb"};
static _Alignas(RT_IO_ALIGN) uint8_t block[BLOCK_BYTES];

/* A leaf packs hundreds of entries, so each is made by a volume of its own. */
static struct uuid volume_of(uint32_t leaf)
{
	return (struct uuid){{1, (uint8_t)leaf, (uint8_t)(leaf >> 8), 0, 0, 0, 0x40, 0, 0x80}};
}

static struct pool *pool_with_a_large_map(unsigned index, struct cache_reserve *reserve)
{
	struct pool_format_spec spec = {.id = {{2, (uint8_t)index, 0, 0, 0, 0, 0x40, 0, 0x80}}, .name = "p"};
	struct pool_options options = {.cache_bytes = OWN_BYTES};
	struct rt_disk *disk;
	struct pool *pool;
	struct vol *vol;
	CHECK_OK(rt_disk_open(rt_current(), disks[index], 0, 0, &disk));
	CHECK_OK(pool_format(disk, &spec, false));
	rt_disk_move(disk, rt_reactor(rt_current(), rt_reactor_count(rt_current()) > 1 ? index + 1 : 0));
	CHECK_OK(pool_open(disk, &options, &pool));
	for (uint32_t leaf = 0; leaf < LEAVES; leaf++) {
		struct volume_spec volume = {.id = volume_of(leaf), .size_bytes = MiB};
		snprintf(volume.name, sizeof(volume.name), "v%u", leaf);
		CHECK_OK(volume_create(pool, &volume));
		CHECK_OK(vol_open(pool, &volume.id, &vol));
		memcpy(block, &(uint32_t){leaf + 1}, sizeof(uint32_t));
		CHECK_OK(vol_write(vol, block, 0, sizeof(block), 0));
		vol_close(vol);
	}
	CHECK_OK(pool_checkpoint(pool));
	pool_cache_share(pool, reserve);
	return pool;
}

static struct pool_stats stats_of(struct pool *pool)
{
	struct pool_stats stats;
	pool_stats(pool, &stats);
	return stats;
}

/* Returns the cache misses. */
static uint64_t read_all(struct pool *pool)
{
	uint64_t before = stats_of(pool).cache_misses;
	struct vol *vol;
	struct rt *caller = fiber_move(pool_reactor(pool));
	for (uint32_t leaf = 0; leaf < LEAVES; leaf++) {
		const struct uuid id = volume_of(leaf);
		CHECK_OK(vol_open(pool, &id, &vol));
		CHECK_OK(vol_read(vol, block, 0, sizeof(block)));
		vol_close(vol);
		CHECK(memcmp(block, &(uint32_t){leaf + 1}, sizeof(uint32_t)) == 0);
	}
	fiber_move(caller);
	return stats_of(pool).cache_misses - before;
}

static void two_pools(void *arg)
{
	struct cache_reserve reserve;
	const uint64_t *short_bytes = arg; /* of its half */
	cache_reserve_init(&reserve, RESERVE_BYTES);
	struct pool *first = pool_with_a_large_map(0, &reserve), *second = pool_with_a_large_map(1, &reserve);
	CHECK(read_all(first) > 0);
	CHECK_EQ(read_all(first), 0);

	CHECK(read_all(second) > 0);
	uint64_t first_bytes = stats_of(first).cache_used_bytes,
		 second_bytes = stats_of(second).cache_used_bytes;
	CHECK(first_bytes + second_bytes <= 2 * OWN_BYTES + RESERVE_BYTES);
	CHECK(second_bytes + *short_bytes >= OWN_BYTES + RESERVE_BYTES / 2);
	CHECK(read_all(first) > 0);

	CHECK_OK(pool_close(first));
	CHECK(read_all(second) > 0);
	CHECK_EQ(read_all(second), 0);
	CHECK_OK(pool_close(second));
	for (size_t i = 0; i < ARRAY_COUNT(reserve.groups); i++)
		CHECK(list_empty(&reserve.groups[i].caches) && !reserve.groups[i].borrowed_pages);
}

TEST(a_pool_may_use_the_whole_cache_reserve_until_another_needs_its_half)
{
	struct machine m = machine_begin(1);
	for (size_t i = 0; i < ARRAY_COUNT(disks); i++)
		sim_disk_new(m.node, disks[i], 256 * MiB, 4096);
	machine_run(&m, two_pools, &(uint64_t){PAGE_BYTES});
	machine_end(&m);
}

TEST(a_pool_of_another_reactor_gets_its_half_too_but_for_a_batch)
{
	struct machine m = machine_begin(1);
	sim_node_stop(m.node);
	sim_node_set_reactors(m.node, 2);
	sim_node_start(m.node);
	for (size_t i = 0; i < ARRAY_COUNT(disks); i++)
		sim_disk_new(m.node, disks[i], 256 * MiB, 4096);
	machine_run(&m, two_pools, &(uint64_t){MiB + PAGE_BYTES});
	machine_end(&m);
}

static void tight_memory(void *arg)
{
	struct cache_reserve reserve;
	const uint64_t before_bytes = budget_used_by(BUDGET_CACHES);
	(void)arg;
	cache_reserve_init(&reserve, RESERVE_BYTES);
	struct pool *idle = pool_with_a_large_map(0, &reserve);
	CHECK(read_all(idle) > 0);
	CHECK(budget_used_by(BUDGET_CACHES) >= before_bytes + LEAVES * PAGE_BYTES);

	budget_measured(BUDGET_UNLIMITED);
	cache_reserve_shrink(&reserve);
	struct pool *busy = pool_with_a_large_map(1, &reserve);
	CHECK(read_all(busy) > 0);
	/* The catalog stays in memory, with two entries for each volume. */
	const uint64_t most_bytes = 2 * LEAVES / CATALOG_ENTRIES * PAGE_BYTES + MiB / 4;
	CHECK(stats_of(idle).cache_used_bytes <= most_bytes && stats_of(busy).cache_used_bytes <= most_bytes);

	budget_measured(0);
	CHECK(read_all(busy) > 0);
	CHECK_EQ(read_all(busy), 0);
	CHECK_OK(pool_close(idle));
	CHECK_OK(pool_close(busy));
	CHECK_EQ(budget_used_by(BUDGET_CACHES), before_bytes);
}

TEST(busy_and_idle_caches_shrink_while_memory_is_tight_and_grow_again)
{
	struct machine m = machine_begin(1);
	sim_node_stop(m.node);
	sim_node_set_reactors(m.node, 2);
	sim_node_start(m.node);
	for (size_t i = 0; i < ARRAY_COUNT(disks); i++)
		sim_disk_new(m.node, disks[i], 256 * MiB, 4096);
	machine_run(&m, tight_memory, NULL);
	machine_end(&m);
}
