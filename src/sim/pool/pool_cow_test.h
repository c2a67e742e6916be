/* pool_cow_test.h: for tests: one volume through several lives of a process, and the version that each of its blocks must have. */
#ifndef OXBOW_SIM_POOL_COW_TEST_H
#define OXBOW_SIM_POOL_COW_TEST_H

#include "base/test.h"
#include "data/store/cow/cow_impl.h"
#include "data/store/pool_checksums.h"
#include "data/store/pool_upkeep.h"
#include "sim/machine.h"

#define DEVICE	     "/dev/sda"
#define SPARSE_FILE  "/var/pool"
#define BLOCK	     ((uint64_t)POOL_BLOCK_BYTES)
#define MIB_BLOCKS   (MiB / BLOCK)
#define KNOWN_BLOCKS (2 * GiB / BLOCK)
#define ID(n)	     (&(struct uuid){{0x0b, (uint8_t)(n)}})
enum { POOL = 1, VOLUME, OTHER, SNAPSHOT };

static struct world {
	struct machine m;
	const char *path;
	bool seeks_slowly;
	struct sim_disk *disk;
	struct sim_frozen *left; /* by the last life */
	struct pool *pool;
	struct vol *vol;
	void (*story)(void);
	uint32_t *versions, version; /* 0: zeroes */
	uint64_t blocks;	     /* that fill() has written */
	struct rt_group clients;
} w;

/* ---- lives ---- */

static inline void world_begin(const char *path, uint64_t disk_bytes)
{
	w = (struct world){.m = machine_begin(1),
			   .path = path,
			   .versions = mem_zalloc(KNOWN_BLOCKS * sizeof(*w.versions))};
	w.disk = sim_disk_new(w.m.node, path, disk_bytes, 4096);
	group_init(&w.clients);
}

static inline void world_end(void)
{
	machine_end(&w.m);
	free(w.versions);
}

static inline void life_main(void *ends_in_crash)
{
	struct rt_disk *disk;
	CHECK_OK(rt_disk_open(rt_current(), w.path, 0, 0, &disk));
	CHECK_OK(pool_format(disk, &(struct pool_format_spec){*ID(POOL), "p", 4 * MiB}, false));
	CHECK_OK(pool_open(disk,
			   &(struct pool_options){.cache_bytes = 4 * MiB, .seeks_slowly = w.seeks_slowly},
			   &w.pool));
	if (vol_open(w.pool, ID(VOLUME), &w.vol) != 0) {
		CHECK_OK(volume_create(w.pool, &(struct volume_spec){*ID(VOLUME), "v", 2 * TiB}));
		CHECK_OK(vol_open(w.pool, ID(VOLUME), &w.vol));
	}
	w.story();
	w.left = *(bool *)ends_in_crash ? sim_disk_freeze(w.disk) : NULL;
	group_wait(&w.clients);
	vol_close(w.vol);
	CHECK(!pool_has_failed(w.pool));
	CHECK_OK(pool_close(w.pool));
}

enum ending { CLOSE, KILL, POWER_CUT /* which loses all that is not flushed */ };

static inline void live(void (*story)(void), enum ending ending)
{
	w.story = story;
	machine_run(&w.m, life_main, &(bool){ending != CLOSE});
	if (!w.left)
		return;
	const struct sim_disk_faults faults = *sim_disk_faults(w.disk);
	uint8_t *fates = mem_zalloc(sim_frozen_unflushed(w.left) + 1);
	static_assert(SIM_LOST == 0, "the fates");
	machine_end(&w.m);
	w.m = machine_begin(1);
	w.disk = ending == KILL ? sim_disk_fork_kill(w.m.node, w.path, w.left)
				: sim_disk_fork_power_cut(w.m.node, w.path, w.left, fates);
	*sim_disk_faults(w.disk) = faults;
	sim_frozen_free(w.left);
	free(fates);
}

static inline void tell(void (*story)(void), const char *path, uint64_t disk_bytes)
{
	world_begin(path, disk_bytes);
	live(story, CLOSE);
	world_end();
}

/* `fn` ends with group_done(&w.clients). */
static inline void client_start(void (*fn)(void *arg), uintptr_t number)
{
	group_add(&w.clients, 1);
	fiber_spawn(rt_current(), "client", fn, (void *)number);
}

/* ---- the volume ---- */

static inline int blocks_write(uint64_t first, uint64_t count, unsigned flags)
{
	const uint32_t version = ++w.version;
	uint8_t *data = mem_alloc_aligned(RT_IO_ALIGN, count * BLOCK);
	for (uint64_t i = 0; i < count; i++)
		sim_block_generate(data + i * BLOCK, (first + i) << 32 | version);
	int err = vol_write(w.vol, data, first * BLOCK, count * BLOCK, flags);
	for (uint64_t i = 0; !err && i < count; i++)
		w.versions[first + i] = version;
	free(data);
	return err;
}

static inline void blocks_trim(uint64_t first, uint64_t count)
{
	CHECK_OK(vol_trim(w.vol, first * BLOCK, count * BLOCK));
	memset(w.versions + first, 0, count * sizeof(*w.versions));
}

/* What is read without an error must be right. */
static inline int block_read(uint64_t block)
{
	static _Alignas(RT_IO_ALIGN) uint8_t data[BLOCK];
	uint64_t seed = 0;
	int err = vol_read_exactly(w.vol, data, block * BLOCK, BLOCK);
	if (!err && w.versions[block])
		CHECK(sim_block_seed(data, &seed) && seed == (block << 32 | w.versions[block]));
	else if (!err)
		CHECK(bytes_are_zero(data, BLOCK));
	return err;
}

/* Appends writes of so many blocks, up to `end` or until there is no space. */
static inline void fill(uint64_t end, uint64_t step)
{
	int err = 0;
	while (w.blocks < end && (err = blocks_write(w.blocks, step, 0)) == 0)
		w.blocks += step;
	CHECK(!err || err == OXE_NOSPC);
}

static inline uint64_t below(uint64_t bound)
{
	return prng_below(sim_prng(w.m.sim), bound);
}

static inline void snapshot_take(unsigned number)
{
	char name[16];
	snprintf(name, sizeof(name), "s%u", number);
	CHECK_OK(snapshot_create(w.pool, ID(VOLUME), ID(SNAPSHOT + number), name, NULL));
}

/* Where it lies on the disk, in bytes. */
static inline uint64_t place_of(uint64_t block)
{
	struct lookup q = {
		.top = vol_top, .ctx = w.vol, .index = (uint32_t)(block / COW_BLOCKS), .mask = UINT16_MAX};
	CHECK_OK(lookup_run(w.pool, &q));
	return q.found.address[block % COW_BLOCKS] * BLOCK;
}

/* ---- the pool ---- */

static inline struct pool_stats stats(void)
{
	struct pool_stats s;
	pool_stats(w.pool, &s);
	return s;
}

static inline struct sim_disk_counts counts(void)
{
	return *sim_disk_counts(w.disk);
}

/* So often that the superblock before needs the same pages. */
static inline void checkpoints_write(void)
{
	for (unsigned i = 0; i < 3; i++)
		CHECK_OK(pool_checkpoint(w.pool));
}

static inline void problem_fail(void *ctx, const struct pool_problem *p)
{
	(void)ctx;
	test_fail(__FILE__, __LINE__, "%s", p->text);
}

static inline void all_is_right(void)
{
	struct pool_check_result result;
	for (uint64_t block = 0; block < w.blocks; block++)
		CHECK_OK(block_read(block));
	CHECK_OK(pool_check(w.pool, problem_fail, NULL, &result));
}

#endif
