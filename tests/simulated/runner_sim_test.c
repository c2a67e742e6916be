/* runner_sim_test.c: background work on whole simulated nodes: when it is looked for, what it cleans up, and that it gives way to clients. */
#include "base/hist.h"
#include "control/context/node_impl.h"
#include "control/runner/runner.h"
#include "doubles/scenario.h"
#include "sim/sim_wall.h"

#include <stdio.h>

#define DATA_BYTES (16 * MiB)

static void schedules_join(void *machine)
{
	api_schedules_start(((struct machine *)machine)->api, NULL);
}

static size_t owned_count(void)
{
	const struct facts *facts = node_facts(w.machines->node);
	return document_count(facts, DOCUMENT_SCRUB) + document_count(facts, DOCUMENT_SCHEDULE_RUN) +
	       document_count(facts, DOCUMENT_LAST_BACKUP);
}

static void days_skip(uint64_t days)
{
	machines_for_each (m)
		sim_node_set_wall(m->sim_node, rt_wall_ns(m->rt) + days * 86400 * NS_PER_S);
}

static uint64_t keeper_steps(void)
{
	uint64_t steps = 0;
	machines_for_each (m)
		steps += keepers_steps(m->node);
	return steps;
}

static void idle_plot(void)
{
	const uint64_t idle_ns = 700 * NS_PER_S;
	const struct duty *d;
	scenario.is_local = scenario.variant;
	volume_make(MiB);
	machines_for_each (m)
		fiber_spawn_big(m->rt, "join", schedules_join, m);
	must("POST", "/v1/targets", "{\"name\":\"t\",\"url\":\"s3://bucket/sim\",\"encrypt\":false}");
	must("POST", "/v1/schedules",
	     "{\"name\":\"s\",\"action\":\"backup\",\"cron\":\"0 2 * * *\",\"all_volumes\":true}");
	fiber_sleep(idle_ns);
	EXPECT(owned_count() == 0);
	days_skip(31);
	AWAIT(owned_count() == 3);

	fiber_sleep(100 * NS_PER_S);
	const uint64_t steps = keeper_steps();
	fiber_sleep(idle_ns);
	EXPECT(keeper_steps() == steps && (steps || scenario.is_local));
	machines_for_each (m)
		list_for_each (d, &m->node->duties, link)
			EXPECT(rt_now_ns(m->rt) - d->found_ns > idle_ns ||
			       strcmp(d->name, "scrub-pools") == 0 ||
			       (strcmp(d->name, "inventory") == 0 && node_leads(m->node)));

	AWAIT(call(w.machines, "DELETE", VOLUME, "%s", "") == 204);
	AWAIT(owned_count() == 2);
	days_skip(1); /* a longer jump would keep the jobs for a day of the node's own time */
	AWAIT(document_count(node_facts(w.machines->node), DOCUMENT_JOB) == 0);
	days_skip(7);
	AWAIT(owned_count() + document_count(node_facts(w.machines->node), DOCUMENT_JOB) == 0);
}

TEST(nothing_is_searched_while_nothing_is_due_and_a_deleted_volume_leaves_no_record)
{
	world_limit_ns = 3600 * NS_PER_S;
	scenario_play(idle_plot, 2);
	scenario.is_local = false;
}

static void clock_jump_plot(void)
{
	volume_make(MiB);
	must("POST", "/v1/targets", "{\"name\":\"t\",\"url\":\"s3://bucket/sim\",\"encrypt\":false}");
	must("POST", VOLUME "/backups", "{\"id\":\"" ID(2) "\",\"name\":\"one\"}");
	job_await_done(ID(2));
	days_skip(8);
	fiber_sleep(900 * NS_PER_S);
	EXPECT(call(w.machines, "GET", "/v1/jobs/" ID(2), "%s", "") == 200);
}

TEST(a_clock_that_jumps_ahead_does_not_erase_the_jobs_of_the_day)
{
	scenario_play(clock_jump_plot, 1);
}

/* ---- the records of failed jobs ---- */

static void failure_plot(void)
{
	volume_make(MiB);
	must("POST", "/v1/targets", "{\"name\":\"t\",\"url\":\"s3://bucket/sim\",\"encrypt\":false}");
	objects_memory_faults(scenario.store)->latency_max_ns = 5 * NS_PER_S;
	must("POST", VOLUME "/backups", "{\"id\":\"" ID(2) "\",\"name\":\"one\",\"origin\":\"csi\"}");
	must("DELETE", "/v1/jobs/" ID(2), "%s", "");
	AWAIT(call(w.machines, "GET", "/v1/jobs/" ID(2), "%s", "") == 200 &&
	      strstr(scenario.reply, "\"state\":\"cancelled\""));
	must("POST", VOLUME "/backups", "{\"id\":\"" ID(3) "\",\"name\":\"two\"}");
	must("DELETE", "/v1/jobs/" ID(3), "%s", "");
	AWAIT(call(w.machines, "GET", "/v1/jobs/" ID(3), "%s", "") == 200 &&
	      strstr(scenario.reply, "\"state\":\"cancelled\""));
	objects_memory_faults(scenario.store)->latency_max_ns = 0;
	days_skip(1);
	AWAIT(call(w.machines, "GET", "/v1/jobs/" ID(3), "%s", "") == 404);
	EXPECT(call(w.machines, "GET", "/v1/jobs/" ID(2), "%s", "") == 200);

	AWAIT(call(w.machines, "DELETE", VOLUME, "%s", "") == 204);
	AWAIT(call(w.machines, "GET", "/v1/jobs/" ID(2), "%s", "") == 404);
}

TEST(the_failure_of_a_backup_that_kubernetes_asked_for_is_remembered_while_its_volume_exists)
{
	world_limit_ns = 3600 * NS_PER_S;
	scenario_play(failure_plot, 1);
}

/* ---- wrong clocks ---- */

static void clocks_shift(const struct machine *only, int64_t minutes)
{
	machines_for_each (m)
		if (!only || m == only)
			sim_node_set_wall(m->sim_node, rt_wall_ns(m->rt) + (uint64_t)minutes * 60 * NS_PER_S);
}

static size_t snapshot_count(void)
{
	must("GET", VOLUME "/snapshots", "%s", "");
	return js_length(js_get(scenario.json, "snapshots"));
}

static void set_back_plot(void)
{
	const uint64_t hour_ns = 3600 * NS_PER_S;
	volume_make(MiB);
	machines_for_each (m)
		fiber_spawn_big(m->rt, "join", schedules_join, m);
	must("POST", "/v1/schedules",
	     "{\"name\":\"s\",\"action\":\"snapshot\",\"cron\":\"0 * * * *\",\"all_volumes\":true}");
	for (size_t count = 1; count <= 12; count++) {
		if (count == 7 || count == 10) {
			clocks_shift(NULL, count == 7 ? -5 * 60 : -3 * 60);
			fiber_sleep(10 * NS_PER_S);
		}
		clocks_shift(NULL,
			     (int64_t)((hour_ns - rt_wall_ns(w.machines->rt) % hour_ns) / (60 * NS_PER_S)));
		fiber_sleep(70 * NS_PER_S);
		EXPECT(snapshot_count() == count);
	}
}

TEST(a_schedule_goes_on_while_a_clock_that_was_set_back_by_hours_passes_its_times_again)
{
	world_limit_ns = 3600 * NS_PER_S;
	scenario_play(set_back_plot, 1);
}

static void skewed_job_plot(void)
{
	volume_make(MiB);
	must("POST", "/v1/targets", "{\"name\":\"t\",\"url\":\"s3://bucket/sim\",\"encrypt\":false}");
	machines_for_each (m)
		clocks_shift(m, (m - w.machines) * 7 * 24 * 60);
	machines_for_each (m)
		if (!node_leads(m->node))
			AWAIT(call(w.machines, "POST", VOLUME "/move", "{\"node\":\"%s\"}", m->name) / 100 ==
			      2);
	must("POST", VOLUME "/backups", "{\"id\":\"" ID(2) "\",\"name\":\"one\"}");
	fiber_sleep(30 * NS_PER_S);
	EXPECT(call(w.machines, "GET", "/v1/jobs/" ID(2), "%s", "") == 200 &&
	       strstr(scenario.reply, "\"state\":\"done\""));
}

TEST(a_leader_whose_clock_is_days_off_leaves_time_to_see_how_a_job_ended)
{
	world_limit_ns = 3600 * NS_PER_S;
	scenario_play(skewed_job_plot, 1);
}

/* ---- beside the client of another volume ---- */

enum work { BACKUP, RESTORE, REBUILD, SCRUB, WORKS };
static uint64_t took_ns[2][WORKS]; /* by scenario.variant: without and with that client */
static bool is_reading;

static int fill(struct engine *e, void *len_bytes)
{
	void *data = memset(mem_alloc_aligned(RT_IO_ALIGN, MiB), 7, MiB);
	int err = 0;
	for (uint64_t at = 0; !err && at < *(uint64_t *)len_bytes; at += MiB)
		err = engine_write(e, data, at, MiB, 0);
	free(data);
	return err;
}

static int read_on(struct engine *e, void *unused)
{
	void *data = mem_alloc_aligned(RT_IO_ALIGN, MiB);
	int err = fill(e, &(uint64_t){MiB});
	(void)unused;
	for (is_reading = true; !err && is_reading;)
		err = engine_read(e, data, 0, POOL_BLOCK_BYTES);
	free(data);
	return err;
}

static void reader_main(void *arg)
{
	struct machine *m = arg;
	EXPECT(client_run(m, m->name, read_on, NULL) == 0);
}

/* Times a request to node a, until a GET of `shown_at` has that text. */
static void work_time(enum work work, struct machine *with_client, const char *path, const char *body,
		      const char *shown_at, const char *text)
{
	if (scenario.variant) {
		fiber_spawn_big(rt_current(), "reader", reader_main, with_client);
		AWAIT(is_reading);
	}
	const uint64_t begin_ns = sim_now_ns(w.sim);
	EXPECT(call(w.machines, work == REBUILD ? "PUT" : "POST", path, "%s", body) / 100 == 2);
	while (call(w.machines, "GET", shown_at, "%s", "") != 200 || !strstr(scenario.reply, text)) {
		EXPECT(sim_now_ns(w.sim) - begin_ns < 10 * NS_PER_S);
		fiber_sleep(2 * NS_PER_MS);
	}
	took_ns[scenario.variant][work] = sim_now_ns(w.sim) - begin_ns;
	is_reading = false;
	fiber_sleep(NS_PER_S);
}

static void disks_limit(uint64_t bytes_per_s)
{
	machines_for_each (m)
		sim_disk_faults(sim_disk_find(m->sim_node, WORLD_DISK_PATH))->bytes_per_s = bytes_per_s;
}

/* For the rebuild and the scrub, the client is on the replica's node, and the primary's has none. */
static void client_plot(void)
{
	struct machine *a = &w.machines[0], *b = &w.machines[1];
	objects_memory_faults(scenario.store)->latency_max_ns = 0;
	must("POST", "/v1/targets", "{\"name\":\"t\",\"url\":\"s3://bucket/sim\",\"encrypt\":false}");
	machines_for_each (m)
		AWAIT(call(m, "POST", "/v1/volumes",
			   "{\"name\":\"%s\",\"pool\":\"%s\",\"size_bytes\":1048576}", m->name,
			   m->name) == 201);
	AWAIT(call(a, "POST", "/v1/volumes",
		   "{\"id\":\"" ID(1) "\",\"name\":\"v\",\"copies\":\"a\",\"size_bytes\":%u}",
		   (unsigned)DATA_BYTES) /
		      100 ==
	      2);
	client_insist("v", fill, &(uint64_t){DATA_BYTES});
	disks_limit(100 * MiB); /* so that each work outlasts a cycle of the pacer */
	work_time(BACKUP, a, VOLUME "/backups", "{\"id\":\"" ID(2) "\",\"name\":\"one\"}", "/v1/jobs/" ID(2),
		  "\"state\":\"done\"");
	work_time(RESTORE, a, "/v1/backups/v@one/restore",
		  "{\"job_id\":\"" ID(3) "\",\"name\":\"r\",\"pool\":\"a\"}", "/v1/jobs/" ID(3),
		  "\"state\":\"done\"");
	work_time(REBUILD, b, VOLUME "/copies/b", "", VOLUME, "\"in_sync\":2");
	work_time(SCRUB, b, VOLUME "/scrub", "{}", VOLUME, "\"last_result\":\"clean\"");
}

TEST(each_kind_of_work_gives_way_to_the_client_of_another_volume_and_ends)
{
	scenario_play(client_plot, 2);
	for (enum work work = 0; work < WORKS; work++) {
		printf("work %u: %u simulated ms alone, %u beside a client\n", work,
		       (unsigned)(took_ns[0][work] / NS_PER_MS), (unsigned)(took_ns[1][work] / NS_PER_MS));
		CHECK(took_ns[1][work] > took_ns[0][work] * 5 / 4);
	}
}

/* ---- speeds that suffice for 2 TiB, on disks of 500 MiB/s and beside 1,000 writes a second ---- */

#define LARGE_BYTES (128 * MiB)
#define PAGE_BYTES  (8 * KiB)
#define SCALE	    (2048 * GiB / LARGE_BYTES)
#define HOUR_PAGES  (UINT64_C(3600) * 1000 / SCALE)

static bool is_writing;
static struct hist write_ns;

static int database_run(struct engine *e, void *unused)
{
	void *page = memset(mem_alloc_aligned(RT_IO_ALIGN, PAGE_BYTES), 9, PAGE_BYTES);
	int err = 0;
	(void)unused;
	for (is_writing = true; !err && is_writing; fiber_sleep(NS_PER_MS - sim_now_ns(w.sim) % NS_PER_MS)) {
		const uint64_t begin_ns = sim_now_ns(w.sim);
		err = engine_write(e, page, world_chance(MiB / PAGE_BYTES) * PAGE_BYTES, PAGE_BYTES, 0);
		hist_add(&write_ns, sim_now_ns(w.sim) - begin_ns);
	}
	free(page);
	return err;
}

static void database_main(void *unused)
{
	(void)unused;
	EXPECT(client_run(w.machines, "db", database_run, NULL) == 0);
}

static int hour_write(struct engine *e, void *unused)
{
	void *page = memset(mem_alloc_aligned(RT_IO_ALIGN, PAGE_BYTES), 8, PAGE_BYTES);
	int err = 0;
	(void)unused;
	for (uint64_t i = 0; !err && i < HOUR_PAGES; i++)
		err = engine_write(e, page, world_chance(LARGE_BYTES / PAGE_BYTES) * PAGE_BYTES, PAGE_BYTES,
				   0);
	free(page);
	return err;
}

static unsigned write_p99_us(void)
{
	return (unsigned)(hist_quantile(&write_ns, 990) / NS_PER_US);
}

/* How long it would take at 2 TiB until a GET has that text. */
static uint64_t minutes_until(const char *work, const char *path, const char *text)
{
	const uint64_t begin_ns = sim_now_ns(w.sim);
	write_ns = (struct hist){0};
	do {
		EXPECT(sim_now_ns(w.sim) - begin_ns < 20 * NS_PER_S);
		fiber_sleep(5 * NS_PER_MS);
	} while (call(w.machines, "GET", path, "%s", "") != 200 || !strstr(scenario.reply, text));
	const uint64_t ns = sim_now_ns(w.sim) - begin_ns, minutes = ns * SCALE / (60 * NS_PER_S);
	printf("%s: %u MiB/s, or %u minutes at 2 TiB; p99 %u us\n", work,
	       (unsigned)(LARGE_BYTES / MiB * NS_PER_S / ns), (unsigned)minutes, write_p99_us());
	return minutes;
}

static void speed_plot(void)
{
	objects_memory_faults(scenario.store)->latency_max_ns = 0;
	must("POST", "/v1/targets", "{\"name\":\"t\",\"url\":\"s3://bucket/sim\",\"encrypt\":false}");
	AWAIT(call(w.machines, "POST", "/v1/volumes",
		   "{\"name\":\"db\",\"copies\":\"a,b,c\",\"size_bytes\":1048576}") /
		      100 ==
	      2);
	AWAIT(call(w.machines, "POST", "/v1/volumes",
		   "{\"id\":\"" ID(1) "\",\"name\":\"v\",\"pool\":\"a\",\"size_bytes\":%u}",
		   (unsigned)LARGE_BYTES) /
		      100 ==
	      2);
	client_insist("v", fill, &(uint64_t){LARGE_BYTES});
	must("POST", VOLUME "/snapshots", "{\"name\":\"oldest\"}");
	client_insist("v", hour_write, NULL);
	disks_limit(500 * MiB);
	fiber_spawn_big(rt_current(), "database", database_main, NULL);
	AWAIT(is_writing);
	write_ns = (struct hist){0};
	fiber_sleep(NS_PER_S);
	printf("no background work: p99 %u us\n", write_p99_us());

	must("DELETE", "/v1/snapshots/v@oldest", "%s", "");
	EXPECT(minutes_until("merge of the oldest snapshot", "/v1/jobs", "\"jobs\":[]") < 60);
	/* An hour's writes touch a tenth of the clusters, and an incremental backup reads those. */
	must("POST", VOLUME "/backups", "{\"id\":\"" ID(2) "\",\"name\":\"full\"}");
	EXPECT(minutes_until("full backup", "/v1/jobs/" ID(2), "\"state\":\"done\"") / 10 < 60);

	must("PATCH", "/v1/cluster/settings", "{\"background_share_percent\":10}");
	must("PUT", VOLUME "/copies/b", "%s", "");
	const uint64_t slow = minutes_until("rebuild with a share of 10", VOLUME, "\"in_sync\":2");
	must("PATCH", "/v1/cluster/settings", "{\"background_share_percent\":50}");
	must("PUT", VOLUME "/copies/c", "%s", "");
	const uint64_t usual = minutes_until("rebuild", VOLUME, "\"in_sync\":3");
	EXPECT(usual < 240 && slow > 2 * usual);
	AWAIT(call(w.machines, "DELETE", VOLUME "/copies/a?force=true", "%s", "") / 100 == 2);
	fiber_sleep(2 * NS_PER_S);
	must("PUT", VOLUME "/copies/a", "%s", "");
	EXPECT(minutes_until("rebuild of the primary's own replica", VOLUME, "\"in_sync\":3") < 240);
	is_writing = false;
	fiber_sleep(NS_PER_S);
}

TEST(beside_a_database_a_rebuild_of_2_tib_would_take_under_4_hours_and_hourly_work_keeps_up)
{
	scenario.options.disk_bytes = 2 * LARGE_BYTES;
	scenario_play(speed_plot, 1);
	scenario.options.disk_bytes = 0;
}
