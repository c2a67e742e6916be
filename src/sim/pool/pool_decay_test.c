/*
 * pool_decay_test.c: bit rot, lost writes and misdirected writes of data at any moment, with a kill and a power cut before every device write.
 *
 * A block is right or an error (V19), and an error only if it was hit. A write that was hit just before a crash may read as an earlier version,
 * which recovery counts.
 */
#include "base/test.h"
#include "data/store/store.h"
#include "sim/mutant.h"
#include "sim/sim.h"

#include <stdio.h>

#define DISK	   "/dev/sda"
#define DISK_BYTES (16 * MiB)
#define BLOCK	   ((uint64_t)POOL_BLOCK_BYTES)
#define BLOCKS	   48u
#define CLIENTS	   3u /* each has every third block */
#define STEPS	   30u
#define SEEDS	   3u
#define LIMIT_NS   (3600 * NS_PER_S)
#define MARK	   UINT64_C(0xdeca7ed0000)

static const struct uuid volume_id = {{0x0b, 0x10, 1, 0, 0, 0, 0x40, 0, 0x80}};

/* Versions count from 1. */
struct block {
	uint64_t issued, acked, flushed, checkpointed;
	uint64_t hit; /* the latest version that a fault has damaged */
};

static struct world {
	struct sim *sim;
	struct sim_disk *disk;
	struct pool *pool;
	struct vol *vol;
	struct prng rng;
	struct block blocks[BLOCKS];
	bool is_done;
	struct rt_group clients;
	char violation[200];
} w;

static struct {
	uint64_t states, errors;
} seen;

static bool disk_is_sound;

static void block_fill(uint8_t *data, uint64_t block, uint64_t version)
{
	for (uint64_t at = 0; at < BLOCK; at += 16)
		memcpy(data + at, (const uint64_t[]){MARK + block, version}, 16);
}

/* ---- the checker ---- */

enum crash { NO_CRASH, KILL, POWER_CUT };

/* `*is_right` only if it returns 0. */
static int block_read(struct vol *vol, uint64_t block, uint64_t oldest, bool *is_right)
{
	uint8_t *data = mem_alloc_aligned(RT_IO_ALIGN, 2 * BLOCK), *expected = data + BLOCK;
	const int err = vol_read(vol, data, block * BLOCK, BLOCK);
	*is_right = !err;
	for (uint64_t at = 0; *is_right && at < BLOCK; at += 512) { /* a write may be torn */
		uint64_t version;
		memcpy(&version, data + at + 8, sizeof(version));
		block_fill(expected, block, version);
		*is_right = version >= oldest && version <= w.blocks[block].issued &&
			    memcmp(data + at, expected, 512) == 0;
	}
	free(data);
	return err;
}

static void block_check(struct pool *pool, struct vol *vol, uint64_t block, enum crash crash)
{
	static const char *const when[] = {"in service", "after a kill", "after a power cut"};
	const struct block *b = &w.blocks[block];
	const uint64_t oldest = crash == POWER_CUT ? b->flushed : b->acked;
	bool is_right;
	int err = block_read(vol, block, oldest, &is_right);
	if (!err && !is_right && b->hit >= oldest && pool->recovery_blocks_rejected)
		err = block_read(vol, block, b->checkpointed, &is_right);
	if (is_right || *w.violation)
		return;
	if (err != OXE_IO || b->hit < oldest)
		snprintf(w.violation, sizeof(w.violation), "%s, block %llu is %s", when[crash],
			 (unsigned long long)block, err ? "a false alarm" : "wrong without an error");
	seen.errors += err != 0;
}

/* ---- crash states ---- */

struct state {
	enum crash crash;
	bool is_done;
};

static void state_main(void *arg)
{
	struct state *s = arg;
	struct rt_disk *disk;
	struct pool *pool;
	struct vol *vol;
	CHECK_OK(rt_disk_open(rt_current(), DISK, 0, 0, &disk));
	CHECK_OK(pool_open(disk, NULL, &pool));
	CHECK_OK(vol_open(pool, &volume_id, &vol));
	for (uint64_t block = BLOCKS; block-- > 0;) /* backwards, so that nothing is read ahead */
		block_check(pool, vol, block, s->crash);
	vol_close(vol);
	CHECK_OK(pool_close(pool));
	s->is_done = true;
}

static void states_try(void)
{
	struct sim_frozen *frozen = sim_disk_freeze(w.disk);
	for (enum crash crash = KILL; crash <= POWER_CUT && !*w.violation; crash++) {
		struct state s = {crash};
		struct sim *sim = sim_new(prng_u64(&w.rng));
		struct sim_node *node = sim_node_new(sim, "crashed");
		if (crash == KILL)
			sim_disk_fork_kill(node, DISK, frozen);
		else
			sim_disk_fork_power_cut(node, DISK, frozen, NULL);
		fiber_spawn_big(sim_node_start(node), "recover", state_main, &s);
		CHECK_EQ(sim_run(sim, &s.is_done, LIMIT_NS), SIM_DONE);
		sim_node_stop(node);
		sim_free(sim);
		seen.states++;
	}
	sim_frozen_free(frozen);
}

/* ---- faults ---- */

/* Any place that holds data, current or not. */
static uint64_t place_draw(uint64_t *block, uint64_t *version)
{
	for (;;) {
		uint64_t words[2], at = prng_below(&w.rng, DISK_BYTES / BLOCK) * BLOCK;
		sim_disk_peek(w.disk, words, sizeof(words), at);
		*block = words[0] - MARK;
		*version = words[1];
		if (*block < BLOCKS)
			return at;
	}
}

static void fault_strike(void)
{
	uint8_t data[BLOCK];
	uint64_t block, version, other, other_version;
	const uint64_t at = place_draw(&block, &version), kind = prng_below(&w.rng, 3);
	if (kind == 0) {
		sim_disk_flip_bit(w.disk, at + 16 + prng_below(&w.rng, BLOCK - 16), 2);
	} else {
		sim_disk_peek(w.disk, data, BLOCK, place_draw(&other, &other_version)); /* misdirected */
		if (kind == 1)
			block_fill(data, block, version - 1); /* lost */
		sim_disk_poke(w.disk, data, BLOCK, at);
	}
	w.blocks[block].hit = u64_max(w.blocks[block].hit, version);
}

static void watch(void *ctx, struct sim_disk *disk)
{
	(void)ctx;
	(void)disk;
	if (!disk_is_sound && prng_one_in(&w.rng, 6))
		fault_strike();
	states_try();
}

/* ---- the workload ---- */

static void block_write(uint64_t block)
{
	struct block *b = &w.blocks[block];
	uint8_t *data = mem_alloc_aligned(RT_IO_ALIGN, BLOCK);
	block_fill(data, block, ++b->issued);
	CHECK_OK(vol_write(w.vol, data, block * BLOCK, BLOCK, 0));
	b->acked = b->issued;
	free(data);
}

static void flush(bool with_checkpoint)
{
	uint64_t acked[BLOCKS];
	for (uint64_t block = 0; block < BLOCKS; block++)
		acked[block] = w.blocks[block].acked;
	CHECK_OK(vol_flush(w.vol));
	for (uint64_t block = 0; block < BLOCKS; block++)
		w.blocks[block].flushed = u64_max(w.blocks[block].flushed, acked[block]);
	if (with_checkpoint)
		CHECK_OK(pool_checkpoint(w.pool));
	for (uint64_t block = 0; with_checkpoint && block < BLOCKS; block++)
		w.blocks[block].checkpointed = u64_max(w.blocks[block].checkpointed, acked[block]);
}

static void client_main(void *arg)
{
	const uint64_t first = (uintptr_t)arg;
	for (unsigned step = 0; step < STEPS / 3; step++) {
		const uint64_t block = first + CLIENTS * prng_below(&w.rng, BLOCKS / CLIENTS);
		if (prng_one_in(&w.rng, 8))
			flush(prng_one_in(&w.rng, 2));
		else if (prng_one_in(&w.rng, 4))
			block_check(w.pool, w.vol, block, NO_CRASH);
		else
			block_write(block);
	}
	group_done(&w.clients);
}

static void clients_run(void)
{
	group_add(&w.clients, CLIENTS);
	for (uintptr_t i = 0; i < CLIENTS; i++)
		fiber_spawn_big(rt_current(), "client", client_main, (void *)i);
	group_wait(&w.clients);
}

static void life_main(void *arg)
{
	const struct uuid snapshot_id = {{0x0b, 0x10, 2, 0, 0, 0, 0x40, 0, 0x80}};
	struct rt_disk *disk;
	(void)arg;
	group_init(&w.clients);
	CHECK_OK(rt_disk_open(rt_current(), DISK, 0, 0, &disk));
	CHECK_OK(pool_format(disk, &(struct pool_format_spec){.id = {{0x0b, 0x10}}, .name = "p"}, false));
	CHECK_OK(pool_open(disk, NULL, &w.pool));
	CHECK_OK(volume_create(
		w.pool, &(struct volume_spec){.id = volume_id, .name = "v", .size_bytes = BLOCKS * BLOCK}));
	CHECK_OK(vol_open(w.pool, &volume_id, &w.vol));
	for (uint64_t block = 0; block < BLOCKS; block++)
		block_write(block);
	flush(true);
	sim_disk_watch(w.disk, watch, NULL);

	clients_run();
	CHECK_OK(snapshot_create(w.pool, &volume_id, &snapshot_id, "s", NULL));
	clients_run();
	flush(true);
	CHECK_OK(snapshot_delete(w.pool, &snapshot_id));
	CHECK_OK(pool_jobs_wait(w.pool));
	clients_run();
	flush(true);
	fiber_sleep(NS_PER_S);
	for (unsigned i = 0; i < 4; i++) /* now the flush mark covers every write */
		fault_strike();
	CHECK_OK(pool_checkpoint(w.pool));
	CHECK_OK(volume_rename(w.pool, &volume_id, "w"));
	for (uint64_t block = 0; block < BLOCKS; block++)
		block_check(w.pool, w.vol, block, NO_CRASH);
	w.is_done = true;
}

/* The first violation, or "". */
static const char *seeds_run(unsigned mutant)
{
	mutant_active = mutant;
	for (uint64_t seed = 1; seed <= SEEDS; seed++) {
		w = (struct world){.sim = sim_new(seed)};
		prng_seed(&w.rng, seed);
		struct sim_node *node = sim_node_new(w.sim, "alive");
		w.disk = sim_disk_new(node, DISK, DISK_BYTES, 512);
		sim_disk_faults(w.disk)->torn_bytes = 512;
		sim_shuffle(w.sim, true);
		fiber_spawn_big(sim_node_start(node), "life", life_main, NULL);
		CHECK_EQ(sim_run(w.sim, &w.is_done, LIMIT_NS), SIM_DONE);
		sim_free(w.sim);
		if (*w.violation) {
			printf("seed %llu: %s\n", (unsigned long long)seed, w.violation);
			break;
		}
	}
	mutant_active = 0;
	return w.violation;
}

TEST(a_read_gives_the_right_bytes_or_an_error_whatever_decays_and_whenever_it_crashes)
{
	CHECK(!*seeds_run(0));
	printf("%llu crash states, %llu reads failed\n", (unsigned long long)seen.states,
	       (unsigned long long)seen.errors);
	CHECK(seen.errors > 0);
}

TEST(the_checker_sees_wrong_bytes_and_false_alarms)
{
	CHECK(strstr(seeds_run(CHECKSUM_MUTANT_READ_UNVERIFIED), "without an error"));
	disk_is_sound = true;
	CHECK(strstr(seeds_run(10), "false alarm"));
	disk_is_sound = false;
}
