/*
 * pool_alignment_test.c: a volume with 512-byte blocks takes requests at any sector, from memory at any address, on disks with
 * either sector size. The runtime asserts the alignment of every request that reaches a disk (rt_io_submit).
 */
#include "base/prng.h"
#include "base/test.h"
#include "data/store/pool.h"
#include "sim/sim.h"

#include <signal.h>
#include <sys/resource.h>
#include <sys/wait.h>
#include <unistd.h>

#define DISK	     "/dev/sda"
#define VOLUME_BYTES (512 * KiB)
#define SECTOR	     UINT64_C(512)

static bool is_over;

static void run(uint32_t sector_bytes, void (*story)(void *arg))
{
	struct sim *sim = sim_new(1);
	struct sim_node *node = sim_node_new(sim, "a");
	sim_disk_new(node, DISK, 64 * MiB, sector_bytes);
	sim_node_start(node);
	is_over = false;
	fiber_spawn_big(sim_node_rt(node), "story", story, NULL);
	CHECK_EQ(sim_run(sim, &is_over, 3600 * NS_PER_S), SIM_DONE);
	sim_node_stop(node);
	sim_free(sim);
}

/* Each request goes to new space, over data that is not flushed, and over flushed data: the store's three ways to write. */
static void requests(void *arg)
{
	static const uint64_t addresses[] = {0, 1, SECTOR, 7 * SECTOR};
	static const uint64_t offsets[] = {0, SECTOR, 7 * SECTOR, 64 * KiB - SECTOR};
	static const uint64_t lengths[] = {SECTOR, 4 * KiB, 64 * KiB + SECTOR, 192 * KiB};
	struct pool_format_spec format = {.id = {{1}}, .name = "p"};
	struct volume_spec spec = {.id = {{2}}, .name = "v", .size_bytes = VOLUME_BYTES, .lba_bytes = 512};
	uint8_t *memory = mem_alloc_aligned(RT_IO_ALIGN, VOLUME_BYTES + RT_IO_ALIGN);
	uint8_t *expected = mem_alloc(VOLUME_BYTES);
	struct rt_disk *disk;
	struct pool *pool;
	struct vol *vol;
	struct prng rng;
	(void)arg;
	prng_seed(&rng, 1);
	CHECK_OK(rt_disk_open(rt_current(), DISK, 0, 0, &disk));
	CHECK_OK(pool_format(disk, &format, false));
	CHECK_OK(pool_open(disk, NULL, &pool));
	CHECK_OK(volume_create(pool, &spec));
	CHECK_OK(vol_open(pool, &spec.id, &vol));
	for (size_t i = 0; i < 64; i++) {
		uint8_t *data = memory + addresses[i % 4];
		uint64_t offset_bytes = offsets[i / 4 % 4], len_bytes = lengths[i / 16];
		CHECK_OK(vol_zero(vol, 0, VOLUME_BYTES, 0));
		memset(expected, 0, VOLUME_BYTES);
		for (unsigned pass = 0; pass < 3; pass++) {
			if (pass == 2)
				CHECK_OK(pool_checkpoint(pool));
			prng_fill(&rng, data, len_bytes);
			memcpy(expected + offset_bytes, data, len_bytes);
			CHECK_OK(vol_write(vol, data, offset_bytes, len_bytes, 0));
			memset(data, 0xee, len_bytes);
			CHECK_OK(vol_read(vol, data, offset_bytes, len_bytes));
			CHECK(memcmp(data, expected + offset_bytes, len_bytes) == 0);
		}
		CHECK_OK(vol_read(vol, memory, 0, VOLUME_BYTES));
		CHECK(memcmp(memory, expected, VOLUME_BYTES) == 0);
	}
	vol_close(vol);
	CHECK_OK(pool_close(pool));
	free(expected);
	free(memory);
	is_over = true;
}

TEST(any_sector_is_written_and_read_from_any_address)
{
	run(512, requests);
	run(4096, requests);
}

static void read_into_the_second_sector(void *arg)
{
	static _Alignas(RT_IO_ALIGN) uint8_t memory[2 * RT_IO_ALIGN];
	struct rt_disk *disk;
	(void)arg;
	if (rt_disk_open(rt_current(), DISK, 0, 0, &disk) || rt_disk_read(disk, memory + SECTOR, 4096, 0))
		_exit(1);
	_exit(0);
}

static int status_of_that_read(uint32_t sector_bytes)
{
	int status;
	pid_t child = fork();
	CHECK(child >= 0);
	if (child == 0) {
		setrlimit(RLIMIT_CORE, &(struct rlimit){0});
		close(STDERR_FILENO);
		run(sector_bytes, read_into_the_second_sector);
		_exit(1);
	}
	CHECK_EQ(waitpid(child, &status, 0), child);
	return status;
}

TEST(the_simulator_stops_at_memory_that_is_not_aligned_to_a_sector)
{
	CHECK_EQ(status_of_that_read(512), 0);
	int status = status_of_that_read(4096);
	CHECK(WIFSIGNALED(status) && WTERMSIG(status) == SIGABRT);
}
