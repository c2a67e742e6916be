/* pool_note_test.c: a note that is set to what it is costs no journal record, and is durable all the same. */
#include "base/test.h"
#include "data/store/pool.h"
#include "sim/sim.h"

#define DISK "/dev/sda"
#define NOTE "the same"

static const struct uuid volume_id = {{0x0b, 0x10, 1, 0, 0, 0, 0x40, 0, 0x80}};
static struct sim_disk *sim_disk;
static bool is_done;

static struct vol *volume_open(struct pool **pool)
{
	const struct pool_format_spec format = {.id = {{0x0b, 0x10}}, .name = "p"};
	const struct volume_spec volume = {.id = volume_id, .name = "v", .size_bytes = MiB};
	struct rt_disk *disk;
	struct vol *vol;
	CHECK_OK(rt_disk_open(rt_current(), DISK, 0, 0, &disk));
	CHECK_OK(pool_format(disk, &format, false));
	CHECK_OK(pool_open(disk, NULL, pool));
	CHECK_OK(volume_create(*pool, &volume));
	CHECK_OK(vol_open(*pool, &volume_id, &vol));
	return vol;
}

static void note_set(void *vol)
{
	CHECK_OK(vol_note_set(vol, POOL_NOTE_REPLICA, NOTE, sizeof(NOTE)));
}

/* The second caller finds the note set while its record is still on the way to the disk. */
static void set_twice(void *arg)
{
	struct pool *pool;
	struct pool_stats before, after;
	uint8_t note[POOL_NOTE_BYTES_MAX];
	uint32_t len_bytes;
	struct vol *vol = volume_open(&pool);
	(void)arg;
	*sim_disk_faults(sim_disk) =
		(struct sim_disk_faults){.latency_min_ns = NS_PER_S, .latency_max_ns = NS_PER_S};
	pool_stats(pool, &before);
	fiber_spawn(rt_current(), "first", note_set, vol);
	while (vol_note_get(vol, POOL_NOTE_REPLICA, note, &len_bytes) == OXE_NOENT)
		fiber_sleep(NS_PER_MS);
	note_set(vol);
	pool_stats(pool, &after);
	CHECK_EQ(after.journal_records_written - before.journal_records_written, 1);
	is_done = true;
}

static void note_check(void *arg)
{
	struct pool *pool;
	uint8_t note[POOL_NOTE_BYTES_MAX];
	uint32_t len_bytes;
	(void)arg;
	CHECK_OK(vol_note_get(volume_open(&pool), POOL_NOTE_REPLICA, note, &len_bytes));
	CHECK(len_bytes == sizeof(NOTE) && memcmp(note, NOTE, len_bytes) == 0);
	is_done = true;
}

TEST(an_unchanged_note_costs_no_record_and_survives_a_power_cut)
{
	for (uint64_t seed = 1; seed <= 10; seed++) {
		struct sim *sim = sim_new(seed);
		struct sim_node *node = sim_node_new(sim, "a");
		sim_disk = sim_disk_new(node, DISK, 32 * MiB, 512);
		for (int life = 0; life < 2; life++) {
			is_done = false;
			fiber_spawn_big(sim_node_start(node), "life", life ? note_check : set_twice, NULL);
			CHECK_EQ(sim_run(sim, &is_done, sim_now_ns(sim) + 3600 * NS_PER_S), SIM_DONE);
			sim_node_power_cut(node);
		}
		sim_free(sim);
	}
}
