/*
 * hard_disk_sim_test.c: what whole nodes ask of a disk that seeks slowly, for a client, a scrub and a rebuild.
 *
 * It prints the tables of docs/internals/measurements.md, for which OXBOW_MIB=512 gives the volume's size.
 */
#include "doubles/scenario.h"
#include "sim/mutant.h"

#include <stdio.h>

#define A		 (&w.machines[0])
#define PAGE_BYTES	 (8 * KiB)
#define SEEK_NS		 (8 * NS_PER_MS)
#define BYTES_PER_S	 180'000'000
#define REST_NS		 (300 * NS_PER_S)
#define SNAPSHOTS_KEPT	 3u
#define SEEKS_MAX	 2.0 /* for a MiB. A client takes one more for each snapshot */
#define SCATTERED_WRITES 2048u
#define QUEUE_DEPTH	 32u

static const struct history {
	const char *name;
	unsigned percent; /* of the pages is overwritten at random, after each snapshot if there are any */
	unsigned snapshots;
} histories[] = {{"fresh"},
		 {"2 % overwritten", 2},
		 {"10 % overwritten", 10},
		 {"100 % overwritten", 100},
		 {"8 snapshots, 3 kept, a tenth written for each", 10, 8}};

static uint64_t volume_mib;
static uint32_t *versions; /* by page */
static _Alignas(RT_IO_ALIGN) uint8_t buffer[MiB];

/* ---- the client ---- */

static uint64_t block_seed(uint64_t offset_bytes)
{
	return offset_bytes / POOL_BLOCK_BYTES << 16 | versions[offset_bytes / PAGE_BYTES];
}

static uint64_t page_draw(void)
{
	return world_chance(volume_mib * MiB / PAGE_BYTES) * PAGE_BYTES;
}

static int range_write(struct engine *e, uint64_t offset_bytes, uint64_t len_bytes)
{
	for (uint64_t at = 0; at < len_bytes; at += POOL_BLOCK_BYTES) {
		versions[(offset_bytes + at) / PAGE_BYTES] += at % PAGE_BYTES == 0;
		sim_block_generate(buffer + at, block_seed(offset_bytes + at));
	}
	return engine_write(e, buffer, offset_bytes, len_bytes, 0);
}

static int all_write(struct engine *e, void *)
{
	int err = 0;
	for (uint64_t mib = 0; !err && mib < volume_mib; mib++)
		err = range_write(e, mib * MiB, MiB);
	return err ?: engine_flush(e);
}

struct load {
	uint64_t writes, flush_every;
};

static int pages_write(struct engine *e, void *arg)
{
	const struct load *load = arg;
	int err = engine_admit(e, &(struct engine_client){.is_near = true});
	for (uint64_t i = 1; !err && i <= load->writes; i++) {
		err = range_write(e, page_draw(), PAGE_BYTES);
		if (!err && (i % load->flush_every == 0 || i == load->writes))
			err = engine_flush(e);
	}
	return err;
}

static struct {
	struct engine *e;
	struct rt_group fibers;
} queue;

static void queue_main(void *)
{
	for (unsigned i = 0; i < SCATTERED_WRITES / QUEUE_DEPTH; i++)
		CHECK_OK(engine_write(queue.e, buffer, page_draw(), PAGE_BYTES, 0));
	group_done(&queue.fibers);
}

static int queue_write(struct engine *e, void *)
{
	CHECK_OK(engine_admit(e, &(struct engine_client){.is_near = true}));
	queue.e = e;
	group_init(&queue.fibers);
	group_add(&queue.fibers, QUEUE_DEPTH);
	for (unsigned i = 0; i < QUEUE_DEPTH; i++)
		fiber_spawn_big(rt_current(), "writer", queue_main, NULL);
	group_wait(&queue.fibers);
	return engine_flush(e);
}

static int all_read(struct engine *e, void *)
{
	for (uint64_t mib = 0; mib < volume_mib; mib++) {
		const int err = engine_read(e, buffer, mib * MiB, MiB);
		if (err)
			return err;
		for (uint64_t at = 0, seed; at < MiB; at += POOL_BLOCK_BYTES)
			CHECK(sim_block_seed(buffer + at, &seed) && seed == block_seed(mib * MiB + at));
	}
	return 0;
}

/* ---- the disk ---- */

struct cost {
	double requests, seeks, written_mib, seconds;
};

static struct cost cost_so_far(void)
{
	const struct sim_disk_counts *c = sim_disk_counts(sim_disk_find(A->sim_node, WORLD_DISK_PATH));
	return (struct cost){(double)(c->reads + c->writes), (double)c->seeks, (double)c->written_bytes / MiB,
			     (double)sim_now_ns(w.sim) / NS_PER_S};
}

/* Of each of so many. */
static struct cost cost_since(struct cost before, uint64_t count)
{
	const struct cost now = cost_so_far();
	const double n = (double)count;
	return (struct cost){(now.requests - before.requests) / n, (now.seeks - before.seeks) / n,
			     (now.written_mib - before.written_mib) / n, (now.seconds - before.seconds) / n};
}

static struct cost client_cost(int (*fn)(struct engine *e, void *ctx), void *ctx, uint64_t count)
{
	const struct cost before = cost_so_far();
	EXPECT(client_run(A, "v", fn, ctx) == 0);
	return cost_since(before, count);
}

/* Returns once nothing has been written for as long as data needs to rest. */
static void defragmenter_await(void)
{
	for (unsigned turns = 0;; turns++) {
		const struct cost before = cost_so_far();
		fiber_sleep(REST_NS);
		if (cost_since(before, 1).written_mib == 0)
			return;
		EXPECT(turns < 4);
	}
}

/* ---- plots ---- */

static void volume_fill(void)
{
	machines_for_each (m)
		*sim_disk_faults(sim_disk_find(m->sim_node, WORLD_DISK_PATH)) =
			(struct sim_disk_faults){.bytes_per_s = BYTES_PER_S, .seek_ns = SEEK_NS};
	memset(versions, 0, volume_mib * MiB / PAGE_BYTES * sizeof(*versions));
	must("POST", "/v1/volumes",
	     "{\"name\":\"v\",\"id\":\"" ID(1) "\",\"size_bytes\":%llu,\"copies\":\"a\"}",
	     (unsigned long long)volume_mib * MiB);
	client_insist("v", all_write, NULL);
}

static void volume_age(const struct history *h)
{
	volume_fill();
	for (unsigned i = 0; i < u64_max(h->snapshots, 1); i++) {
		char oldest[64];
		snprintf(oldest, sizeof(oldest), "/v1/snapshots/v@s%u", i - SNAPSHOTS_KEPT);
		if (h->snapshots)
			must("POST", VOLUME "/snapshots", "{\"name\":\"s%u\"}", i);
		if (i >= SNAPSHOTS_KEPT)
			must("DELETE", oldest, "%s", "");
		client_insist("v", pages_write,
			      &(struct load){volume_mib * MiB / PAGE_BYTES * h->percent / 100, 256});
	}
	fiber_sleep(10 * NS_PER_S); /* less than a rest, and enough for merges and flushes */
}

static void read_plot(void)
{
	const struct history *h = &histories[scenario.variant];
	volume_age(h);
	const struct cost at_once = client_cost(all_read, NULL, volume_mib);

	struct cost before = cost_so_far();
	defragmenter_await();
	const struct cost rewriting = cost_since(before, volume_mib);

	/* The maps of a large volume are not in memory. */
	fault_inject(RESTART, A);
	fault_await_end();
	fiber_sleep(REST_NS);
	const struct cost client = client_cost(all_read, NULL, volume_mib);

	before = cost_so_far();
	must("POST", VOLUME "/scrub", "{}");
	AWAIT(shows(VOLUME, "\"last_result\":\"clean\""));
	const struct cost scrub = cost_since(before, volume_mib);

	before = cost_so_far();
	must("PUT", VOLUME "/copies/b", "%s", "");
	AWAIT(shows(VOLUME, "\"in_sync\":2"));
	const struct cost rebuild = cost_since(before, volume_mib);

	if (!mutant_active)
		printf("| %s | %.1f | %.0f | %.0f %% | %.1f | %.0f | %.1f | %.1f |\n", h->name, at_once.seeks,
		       1 / at_once.seconds, 100 * rewriting.written_mib, client.seeks, 1 / client.seconds,
		       scrub.seeks, rebuild.seeks);
	EXPECT(client.seeks <= SEEKS_MAX + (h->snapshots ? SNAPSHOTS_KEPT : 0));
	EXPECT(scrub.seeks <= SEEKS_MAX);
	EXPECT(rebuild.seeks <= SEEKS_MAX);
	EXPECT(rewriting.written_mib <= (h->snapshots ? 1.5 : h->percent ? 1.1 : 0.05));
}

static void write_plot(void)
{
	volume_age(&(struct history){.percent = 100});
	const struct cost queued = client_cost(queue_write, NULL, SCATTERED_WRITES);
	const struct cost commit =
		client_cost(pages_write, &(struct load){SCATTERED_WRITES, 1}, SCATTERED_WRITES);
	printf("| a scattered write, %u at a time | %.1f | %.1f | %.0f |\n", QUEUE_DEPTH, queued.requests,
	       queued.seeks, 1 / queued.seconds);
	printf("| a commit | %.1f | %.1f | %.0f |\n", commit.requests, commit.seeks, 1 / commit.seconds);
	EXPECT(queued.seeks < 1.5 && commit.seeks < 2.5);
}

static void world_prepare(void)
{
	volume_mib = strtoull(getenv("OXBOW_MIB") ?: "48", NULL, 10);
	versions = mem_realloc(versions, volume_mib * MiB / PAGE_BYTES * sizeof(*versions));
	scenario.options = (struct world_options){.disk_bytes = 4 * volume_mib * MiB, .seek_ns = SEEK_NS};
}

TEST(a_rested_mib_takes_at_most_two_seeks_for_a_client_a_scrub_and_a_rebuild)
{
	world_prepare();
	puts("| the volume's history | seeks for a MiB, at once | MiB/s | rewritten | seeks after a rest | "
	     "MiB/s | of a scrub | of a rebuild |");
	scenario_play(read_plot, ARRAY_COUNT(histories));
}

TEST(a_scattered_write_takes_about_one_seek_and_a_commit_two)
{
	world_prepare();
	puts("| load | requests | seeks | per second |");
	scenario_play(write_plot, 1);
}

TEST(the_seeks_are_seen_when_scattered_runs_are_passed_over)
{
	world_prepare();
	scenario_catch(RUN_MUTANT_PASSED_OVER, read_plot, 2, 0, "client.seeks");
}
