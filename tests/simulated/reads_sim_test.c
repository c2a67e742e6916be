/* reads_sim_test.c: which replicas' disks serve a client's reads, on whole nodes. Every block that is read is checked. */
#include "doubles/scenario.h"

#define A	      (&w.machines[0])
#define B	      (&w.machines[1])
#define BLOCKS	      1024u
#define READS	      3000u
#define DEPTH_MAX     48u
#define TRIES_MAX     4u
#define LIMITED_PER_S 1000u /* reads, as a cloud rents them */

static const struct sim_disk_faults limited = {.bytes_per_s = LIMITED_PER_S * POOL_BLOCK_BYTES};

static struct {
	struct engine *e;
	struct rt_group fibers;
	uint32_t depth, left, next_buffer, version;
	uint32_t late; /* reads that took over a second */
	_Alignas(RT_IO_ALIGN) uint8_t buffers[DEPTH_MAX][POOL_BLOCK_BYTES];
} client;

static struct sim_disk *disk_of(const struct machine *m)
{
	return sim_disk_find(m->sim_node, WORLD_DISK_PATH);
}

static uint64_t block_seed(uint64_t block)
{
	return block << 8 | client.version;
}

static int all_write(struct engine *e, void *)
{
	int err = 0;
	for (uint64_t block = 0; !err && block < BLOCKS; block++) {
		sim_block_generate(client.buffers[0], block_seed(block));
		err = engine_write(e, client.buffers[0], block * POOL_BLOCK_BYTES, POOL_BLOCK_BYTES, 0);
	}
	return err ?: engine_flush(e);
}

static void reader_main(void *)
{
	uint8_t *buffer = client.buffers[client.next_buffer++];
	while (client.left) {
		const uint64_t block = world_chance(BLOCKS), begin_ns = sim_now_ns(w.sim);
		uint64_t seed;
		client.left--;
		EXPECT(engine_read(client.e, buffer, block * POOL_BLOCK_BYTES, POOL_BLOCK_BYTES) == 0);
		EXPECT(sim_block_seed(buffer, &seed) && seed == block_seed(block));
		client.late += sim_now_ns(w.sim) - begin_ns > NS_PER_S;
	}
	group_done(&client.fibers);
}

static int readers_run(struct engine *e, void *)
{
	client.e = e;
	client.left = READS;
	client.next_buffer = client.late = 0;
	group_init(&client.fibers);
	group_add(&client.fibers, client.depth);
	for (unsigned i = 0; i < client.depth; i++)
		fiber_spawn_big(rt_current(), "reader", reader_main, NULL);
	group_wait(&client.fibers);
	return 0;
}

struct outcome {
	uint64_t percent[3]; /* of the reads, by machine */
	uint64_t remote, per_s;
};

static struct outcome read_at_depth(uint32_t depth)
{
	struct outcome o = {0};
	uint64_t before[ARRAY_COUNT(o.percent)];
	const uint64_t begin_ns = sim_now_ns(w.sim);
	for (unsigned i = 0; i < ARRAY_COUNT(o.percent); i++)
		before[i] = sim_disk_counts(disk_of(&w.machines[i]))->reads;
	client.depth = depth;
	EXPECT(client_run(A, "v", readers_run, NULL) == 0);
	o.per_s = READS * NS_PER_S / (sim_now_ns(w.sim) - begin_ns);
	for (unsigned i = 0; i < ARRAY_COUNT(o.percent); i++) {
		const uint64_t reads = sim_disk_counts(disk_of(&w.machines[i]))->reads - before[i];
		o.percent[i] = reads * 100 / READS;
		o.remote += i ? reads : 0;
	}
	return o;
}

static void volume_fill(void)
{
	volume_make(BLOCKS * POOL_BLOCK_BYTES);
	AWAIT(shows(VOLUME, "\"in_sync\":3"));
	client.version = 1;
	client_insist("v", all_write, NULL);
}

static void disks_set(struct sim_disk_faults faults)
{
	machines_for_each (m)
		*sim_disk_faults(disk_of(m)) = faults;
}

static bool is_local(struct outcome o)
{
	return o.remote == 0;
}

static void limit_plot(void)
{
	volume_fill();
	disks_set(limited);
	EXPECT(read_at_depth(DEPTH_MAX).percent[0] < 50);
	EXPECT(read_at_depth(DEPTH_MAX).per_s >= 3 * LIMITED_PER_S * 95 / 100);
	EXPECT(is_local(read_at_depth(1)));
	/* A latency is no limit. With four reads under way it looks like one, so the others may be tried. */
	disks_set((struct sim_disk_faults){.latency_min_ns = 400 * NS_PER_US,
					   .latency_max_ns = 600 * NS_PER_US});
	const uint64_t settled_ns =
		sim_now_ns(w.sim) + 300 * NS_PER_MS; /* a few periods show that the limit is gone */
	while (sim_now_ns(w.sim) < settled_ns)
		(void)read_at_depth(DEPTH_MAX);
	EXPECT(is_local(read_at_depth(DEPTH_MAX)));
	for (uint32_t depth = 1; depth <= DEPTH_MAX; depth *= 2)
		EXPECT(read_at_depth(depth).remote <= TRIES_MAX);
	/* Nor is a hiccup. */
	*sim_disk_faults(disk_of(A)) = (struct sim_disk_faults){.latency_min_ns = 50 * NS_PER_US,
								.latency_max_ns = 50 * NS_PER_US,
								.stall_one_in = 300,
								.stall_ns = 20 * NS_PER_MS};
	EXPECT(is_local(read_at_depth(8)));
}

TEST(reads_use_all_replicas_while_the_local_disk_is_the_limit_and_stay_local_otherwise)
{
	scenario.options = (struct world_options){.is_plain = true};
	scenario_play(limit_plot, 1);
}

static void slow_plot(void)
{
	const bool hangs = scenario.variant;
	volume_fill();
	disks_set(limited);
	(void)read_at_depth(DEPTH_MAX);
	*sim_disk_faults(disk_of(B)) =
		hangs ? (struct sim_disk_faults){.stall_one_in = 1, .stall_ns = 60 * NS_PER_S}
		      : (struct sim_disk_faults){.bytes_per_s = limited.bytes_per_s / 50};
	const struct outcome o = read_at_depth(DEPTH_MAX);
	EXPECT(o.percent[1] <= 1 && client.late <= DEPTH_MAX / 3);
	EXPECT(hangs || o.per_s >= 2 * LIMITED_PER_S * 90 / 100);
	disks_set((struct sim_disk_faults){0});
}

TEST(a_replica_that_becomes_slow_or_hangs_gets_few_reads)
{
	scenario.options = (struct world_options){.is_plain = true};
	scenario_play(slow_plot, 2);
}

/* B's disk is the fastest, and has the former content until its rebuild ends. */
static void stale_plot(void)
{
	volume_fill();
	disks_set(limited);
	(void)read_at_depth(DEPTH_MAX);
	machine_kill(B, 0);
	client.version++;
	client_insist("v", all_write, NULL);
	*sim_disk_faults(disk_of(B)) = (struct sim_disk_faults){0};
	machine_start(B);
	unsigned rounds = 0;
	for (; !shows(VOLUME, "\"in_sync\":3"); rounds++) {
		EXPECT(rounds < 100);
		(void)read_at_depth(DEPTH_MAX);
	}
	EXPECT(rounds > 0);
	(void)read_at_depth(DEPTH_MAX);
	fiber_sleep(10 * NS_PER_S);
	EXPECT(read_at_depth(DEPTH_MAX).percent[1] > 50);
}

TEST(a_replica_that_has_missed_writes_is_read_only_once_it_is_in_sync_again)
{
	scenario.options = (struct world_options){0};
	scenario_play(stale_plot, 1);
}
