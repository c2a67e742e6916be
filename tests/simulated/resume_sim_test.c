/* resume_sim_test.c: long work is listed, and goes on from where it was after each kind of interruption. It is judged by what the disks read. */
#include "base/prng.h"
#include "control/volume/replicated/replicated.h"
#include "doubles/scenario.h"

#include <stdio.h>

#define DATA_BYTES (24 * MiB)
#define PAGE_BYTES (8 * KiB)
#define PAGES	   (DATA_BYTES / PAGE_BYTES)
#define A	   (&w.machines[0])
#define B	   (&w.machines[1])
#define C	   (&w.machines[2])

enum interruption {
	RETENTION,
	PRIMARY_RESTARTS,
	PRIMARY_FAILS,
	OTHER_NODE_REBOOTS,
	ALL_LOSE_POWER,
	INTERRUPTIONS
};

static struct story {
	uint8_t versions[PAGES], version;
	uint32_t stride; /* between the pages of the next write */
	uint32_t oldest, taken;
	uint64_t written_bytes;
} story;

static _Alignas(RT_IO_ALIGN) uint64_t buffer[MiB / sizeof(uint64_t)];

static uint64_t word_at(uint64_t offset_bytes)
{
	return hash_u64(offset_bytes << 8 | story.versions[offset_bytes / PAGE_BYTES]);
}

static int pages_write(struct engine *e, void *unused)
{
	const uint64_t len_bytes = story.stride ? PAGE_BYTES : MiB;
	int err = 0;
	(void)unused;
	for (uint64_t at = story.version * PAGE_BYTES; !err && at < DATA_BYTES;
	     at += u64_or(story.stride * PAGE_BYTES, MiB)) {
		story.versions[at / PAGE_BYTES] = story.version;
		for (uint64_t i = 0; i < len_bytes / sizeof(*buffer); i++)
			buffer[i] = word_at(at + i * sizeof(*buffer));
		err = engine_write(e, buffer, at, len_bytes, 0);
		story.written_bytes += len_bytes;
	}
	return err ? err : engine_flush(e);
}

static int pages_check(struct engine *e, void *unused)
{
	int err = 0;
	(void)unused;
	for (uint64_t at = 0; !err && at < DATA_BYTES; at += MiB) {
		err = engine_read(e, buffer, at, MiB);
		for (uint64_t i = 0; !err && i < MiB; i += POOL_BLOCK_BYTES)
			EXPECT(buffer[i / sizeof(*buffer)] == word_at(at + i));
	}
	return err;
}

static void pages_change(void)
{
	story.version++;
	client_insist("v", pages_write, NULL);
}

static void snapshot_take(void)
{
	must("POST", VOLUME "/snapshots", "{\"name\":\"s%u\"}", story.taken++);
}

static void oldest_delete(void)
{
	char path[64];
	snprintf(path, sizeof(path), "/v1/snapshots/v@s%u", story.oldest++);
	must("DELETE", path, "%s", "");
}

/* `pools` NULL: as the scenario has it. */
static void volume_age(const char *pools, uint32_t snapshots, uint32_t stride)
{
	story = (struct story){0};
	must("POST", "/v1/volumes", "{\"name\":\"v\",\"id\":\"" ID(1) "\",\"size_bytes\":%llu,%s}",
	     (unsigned long long)DATA_BYTES, pools ? pools : placement());
	client_insist("v", pages_write, NULL);
	story.stride = stride;
	while (story.taken < snapshots) {
		snapshot_take();
		pages_change();
	}
	fiber_sleep(30 * NS_PER_S); /* until a crash needs no resync */
}

static uint64_t read_bytes(const struct machine *m)
{
	return sim_disk_counts(sim_disk_find(m->sim_node, WORLD_DISK_PATH))->read_bytes;
}

static void throttle(uint64_t bytes_per_s)
{
	must("PUT", "/v1/jobs/rate?all=true", "{\"bytes_per_s\":%llu}", (unsigned long long)bytes_per_s);
}

/* Of the first job of that kind; -1: none is listed. */
static int percent_of(const char *kind)
{
	fiber_sleep(NS_PER_S); /* asking every node costs more real time than the work */
	AWAIT(shows("/v1/jobs?all=true", "\"jobs\""));
	const struct js *jobs = js_get(scenario.json, "jobs");
	for (size_t i = 0; i < js_length(jobs); i++) {
		const struct js *job = js_at(jobs, i);
		if (document_is(job, "kind", kind) && document_text(job, "subject")[0] == 'v')
			return (int)(100 * document_u64(job, "done_bytes") /
				     u64_or(document_u64(job, "total_bytes"), 1));
	}
	return -1;
}

static void interrupt(const char *kind)
{
	static const enum fault faults[] = {NO_FAULT, RESTART, KILL, POWER_CUT, BLACKOUT};
	const enum interruption what = scenario.variant % INTERRUPTIONS;
	AWAIT(percent_of(kind) >= 60);
	fault_inject(faults[what], what == OTHER_NODE_REBOOTS ? C : A);
	fiber_sleep(what == RETENTION ? 0 : 12 * NS_PER_S);
	EXPECT(percent_of(kind) >= 0);
	if (story.taken > story.oldest) {
		snapshot_take();
		oldest_delete();
		if (strcmp(kind, "fill") == 0)
			EXPECT(shows("/v1/jobs?all=true", "a rebuild still needs the deleted snapshot"));
	}
	fault_await_end();
}

static void expect_at_most(uint64_t bytes, uint64_t percent, uint64_t of_bytes)
{
	if (getenv("OXBOW_FIGURES"))
		printf("variant %u: %.2f\n", scenario.variant, (double)bytes / (double)of_bytes);
	EXPECT(100 * bytes <= percent * of_bytes);
}

/* In the later variants there is no snapshot, so an internal layer has all the data. The volume must go on with one of its two sources. */
static void rebuild_plot(void)
{
	volume_age("\"copies\":\"a,b\",\"min_in_sync\":1", scenario.variant < INTERRUPTIONS ? 3 : 0, 200);
	throttle(MiB / 4);
	const uint64_t before_bytes = read_bytes(A) + read_bytes(B);
	must("PUT", VOLUME "/copies/c", "%s", "");
	AWAIT(percent_of("fill") > 0);
	pages_change();
	interrupt("fill");
	AWAIT(percent_of("fill") < 0);
	expect_at_most(read_bytes(A) + read_bytes(B) - before_bytes, 130, story.written_bytes);
	AWAIT(percent_of("merge") < 0);
	must("POST", VOLUME "/scrub", "{}");
	AWAIT(shows(VOLUME, "\"last_result\":\"clean\""));
	AWAIT(call(C, "POST", VOLUME "/move", "{\"node\":\"c\"}") == 200);
	client_insist("v", pages_check, NULL);
}

TEST(a_rebuild_keeps_its_place)
{
	scenario_play(rebuild_plot, 2 * INTERRUPTIONS);
}

static int ballast_write(struct engine *e, void *unused)
{
	int err = 0;
	(void)unused;
	for (uint64_t at = 0; !err && at < DISK_BYTES - DATA_BYTES - 16 * MiB; at += MiB)
		err = engine_write(e, buffer, at, MiB, 0);
	return err;
}

/* Retention goes on in pools that have no space for all that is overwritten during the rebuild. */
static void paused_rebuild_plot(void)
{
	uint32_t pauses = 0;
	uint64_t done_bytes = 0;
	volume_age("\"copies\":\"a,b\"", 2, 50);
	must("POST", "/v1/volumes", "{\"name\":\"ballast\",\"size_bytes\":%llu,\"copies\":\"a\"}",
	     (unsigned long long)DISK_BYTES);
	client_insist("ballast", ballast_write, NULL);
	throttle(MiB / 4);
	must("PUT", VOLUME "/copies/c", "%s", "");
	for (uint32_t second = 0; percent_of("fill") >= 0; second++) {
		const struct js *jobs = js_get(scenario.json, "jobs");
		for (size_t i = 0; i < js_length(jobs); i++) {
			const struct js *job = js_at(jobs, i);
			if (!document_is(job, "kind", "fill"))
				continue;
			EXPECT(!strstr(document_text(job, "message"), "offline"));
			EXPECT(document_u64(job, "done_bytes") >= done_bytes);
			done_bytes = document_u64(job, "done_bytes");
			pauses += strstr(document_text(job, "message"), "goes on by itself") != NULL;
		}
		if (second % 3 == 0 && second < 140) {
			pages_change();
			snapshot_take();
			oldest_delete();
		}
	}
	EXPECT(pauses > 0 && done_bytes >= DATA_BYTES);
}

TEST(a_rebuild_that_pauses_for_space_says_so_and_keeps_its_progress)
{
	scenario_play(paused_rebuild_plot, 1);
}

static void scrub_plot(void)
{
	const struct machine *m = scenario.is_local ? A : B;
	volume_age(NULL, 24, 200);
	const uint64_t before_bytes = read_bytes(m);
	must("POST", VOLUME "/scrub", "{}");
	AWAIT(shows(VOLUME, "\"last_result\":\"clean\""));
	EXPECT(read_bytes(m) - before_bytes >= story.written_bytes);
	expect_at_most(read_bytes(m) - before_bytes, 105, story.written_bytes);
}

TEST(a_scrub_reads_each_stored_block_once)
{
	scenario_play(scrub_plot, 1);
	scenario.is_local = true;
	scenario_play(scrub_plot, 1);
	scenario.is_local = false;
}

static void resumed_scrub_plot(void)
{
	const struct machine *m = scenario.is_local ? A : B;
	volume_age(NULL, 3, 200);
	const uint64_t before_bytes = read_bytes(m);
	must("POST", VOLUME "/scrub", "{\"bytes_per_s\":262144}");
	interrupt("scrub");
	AWAIT(percent_of("scrub") < 0);
	EXPECT(shows(VOLUME, "\"last_result\":\"clean\"") && read_bytes(m) - before_bytes >= DATA_BYTES);
	expect_at_most(read_bytes(m) - before_bytes, 145,
		       story.written_bytes); /* two turns of 4 MiB are repeated */
}

TEST(a_scrub_keeps_its_place)
{
	scenario_play(resumed_scrub_plot, INTERRUPTIONS);
	scenario.is_local = true;
	scenario_play(resumed_scrub_plot, PRIMARY_FAILS);
	scenario.is_local = false;
}
