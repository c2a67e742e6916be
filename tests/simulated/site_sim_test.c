/* site_sim_test.c: a volume moves between two clusters that share one target, planned and by force, while their nodes are killed (F1 to F5). */
#include "doubles/scenario.h"

#include <stdarg.h>
#include <stdio.h>

#define BLOCKS	    256u
#define ROUND_TRIPS 10u
#define STEPS_MAX   60u /* more than a command takes */
#define HOME	    (&w.machines[0])
#define AWAY	    (&w.other)

static struct {
	struct content written; /* all that the active site has acknowledged */
	uint32_t version;
	bool kills, is_killing;
	uint32_t kill_count;
} story;

/* ---- a site, named by its first machine ---- */

static struct machine *machine_of(struct machine *site, uint32_t turn)
{
	return site == AWAY || scenario.is_local ? site : &w.machines[turn % w.machine_count];
}

/* Repeats a request until it is answered for good. Returns the status. */
static OX_PRINTF(4, 5) int ask(struct machine *site, const char *method, const char *path, const char *format,
			       ...)
{
	char body[300];
	int status;
	uint32_t turn = 0;
	va_list args;
	va_start(args, format);
	vsnprintf(body, sizeof(body), format, args);
	va_end(args);
	AWAIT((status = call(machine_of(site, turn++), method, path, "%s", body)) && status != 503 &&
	      status != 403 && (status == 200 || !strstr(scenario.reply, "its client may reconnect")));
	return status;
}

/* Follows the job of the last reply to its end, which is the last reply then. */
static bool job_succeeds(struct machine *site)
{
	char path[64];
	snprintf(path, sizeof(path), "/v1/jobs/%s", replied("id"));
	AWAIT(ask(site, "GET", path, "%s", "") == 200 && *replied("ended"));
	return strcmp(replied("state"), "done") == 0;
}

static const struct js *result(const char *member)
{
	return js_get(js_get(scenario.json, "result"), member);
}

static bool is_served(struct machine *site, const char *export, int (*fn)(struct engine *e, void *ctx),
		      void *ctx)
{
	for (uint32_t turn = 0; turn < w.machine_count; turn++)
		if (client_run(machine_of(site, turn), export, fn, ctx) == 0)
			return true;
	return false;
}

static bool holds(struct machine *site, const char *export, const struct content *wanted)
{
	struct content found;
	AWAIT(is_served(site, export, content_read, &found));
	return content_matches(&found, wanted);
}

static int block_write(struct engine *e, void *block)
{
	static _Alignas(RT_IO_ALIGN) uint64_t words[POOL_BLOCK_BYTES / sizeof(uint64_t)];
	const uint32_t b = *(uint32_t *)block;
	for (size_t i = 0; i < ARRAY_COUNT(words); i++)
		words[i] = story.written.blocks[b];
	const int err = engine_write(e, words, (uint64_t)b * POOL_BLOCK_BYTES, POOL_BLOCK_BYTES, 0);
	return err ? err : engine_flush(e);
}

static void blocks_change(struct machine *site)
{
	story.version++;
	for (int i = 0; i < 3; i++) {
		uint32_t block = (uint32_t)world_chance(BLOCKS);
		content_set(&story.written, block, 1, story.version);
		AWAIT(is_served(site, "v", block_write, &block));
	}
}

static bool backup_succeeds(struct machine *site)
{
	const uint32_t number = ++story.version;
	EXPECT(ask(site, "POST", VOLUME "/backups",
		   "{\"name\":\"b%u\",\"id\":\"0300%04u-0000-4000-8000-000000000000\"}", number,
		   number) < 300);
	return job_succeeds(site);
}

static bool reports(struct machine *site, const char *text)
{
	EXPECT(ask(site, "GET", "/v1/health/cluster", "%s", "") == 200);
	char *all = js_print(js_get(scenario.json, "conditions"), false);
	const bool has_it = strstr(all, text) != NULL;
	free(all);
	return has_it;
}

static void following_await(struct machine *site)
{
	AWAIT(ask(site, "GET", VOLUME "?home=true", "%s", "") == 200 &&
	      document_is(js_get(scenario.json, "restore"), "state", "following"));
}

/* ---- kills ---- */

static uint64_t steps_of(const struct machine *site)
{
	return objects_memory_requests(scenario.store) +
	       meta_memory_revision(site == AWAY ? AWAY->own_store : w.store);
}

static void killer_main(void *site)
{
	const uint64_t at = steps_of(site) + 1 + world_chance(1 + world_chance(STEPS_MAX));
	const uint64_t until_ns = sim_now_ns(w.sim) + 3 * NS_PER_S;
	while (steps_of(site) < at && sim_now_ns(w.sim) < until_ns)
		fiber_sleep(NS_PER_MS / 2);
	story.kill_count += steps_of(site) >= at;
	(world_chance(2) ? machine_kill : machine_power_cut)(site, 0);
	fiber_sleep(NS_PER_S);
	machine_start(site);
	story.is_killing = false;
}

/* A user who repeats the command until it is answered (F5). Its job is the last reply then. */
static void command_run(struct machine *site, const char *path, const char *body)
{
	AWAIT(!story.is_killing);
	story.is_killing = story.kills;
	if (story.kills)
		fiber_spawn_big(rt_current(), "killer", killer_main, site);
	EXPECT(ask(site, "POST", path, "%s", body) == 200);
	EXPECT(job_succeeds(site));
}

/* ---- moves ---- */

static void sites_begin(void)
{
	memset(&story, 0, sizeof(story));
	content_set(&story.written, 0, BLOCKS, ++story.version);
	volume_make(BLOCKS * POOL_BLOCK_BYTES);
	content_write("v", &story.written);
	world_other_start();
	EXPECT(ask(HOME, "POST", "/v1/targets", "{\"name\":\"t\",\"url\":\"s3://bucket/sim\"}") < 300);
	EXPECT(backup_succeeds(HOME));
	EXPECT(ask(AWAY, "POST", "/v1/targets", "{\"name\":\"t\",\"url\":\"s3://bucket/sim\"}") < 300);
	AWAIT(ask(AWAY, "POST", "/v1/backups/v/restore",
		  "{\"name\":\"v\",\"standby\":true,\"keep_id\":true,\"pool\":\"other\"}") < 300);
	following_await(AWAY);
}

static void planned_move(struct machine *from, struct machine *to)
{
	struct content ignored;
	blocks_change(from);
	command_run(from, VOLUME "/demote", "");
	EXPECT(js_true(result("is_handed_over")));
	EXPECT(document_u64(js_get(scenario.json, "result"), "sent_bytes") < BLOCKS * POOL_BLOCK_BYTES / 4);
	EXPECT(!is_served(from, "v", content_read, &ignored)); /* F2 */
	command_run(to, VOLUME "/promote", "");
	EXPECT(js_true(result("nothing_lost")) ||
	       *document_text(js_get(scenario.json, "result"), "not_caught_up"));
	EXPECT(holds(to, "v", &story.written));
	following_await(from);
}

static void forced_move(struct machine *from, struct machine *to)
{
	char diverged[2 * POOL_NAME_MAX];
	blocks_change(from);
	EXPECT(backup_succeeds(from));
	const struct content backed_up = story.written;
	blocks_change(from);
	command_run(to, VOLUME "/promote", "");
	EXPECT(!js_true(result("nothing_lost")));
	EXPECT(holds(to, "v", &backed_up));
	AWAIT(!reports(to, "does not know yet"));

	blocks_change(from); /* F3 */
	const struct content later = story.written;
	if (world_chance(2)) {			/* else the demotion finds it out */
		EXPECT(!backup_succeeds(from)); /* F1 */
		AWAIT(reports(from, "VolumeTakenOver"));
	}
	story.written = backed_up;
	blocks_change(to);
	EXPECT(backup_succeeds(to));
	EXPECT(document_u64(js_get(scenario.json, "result"), "read_bytes") <= 3 * 64 * KiB);
	command_run(from, VOLUME "/demote", "");
	EXPECT(!js_true(result("is_handed_over")) && js_text(result("diverged_snapshot")));
	snprintf(diverged, sizeof(diverged), "v@%s", js_text(result("diverged_snapshot")));
	following_await(from);
	EXPECT(holds(from, diverged, &later));
	EXPECT(!reports(from, "VolumeTakenOver") && !reports(to, "Backup"));
}

static void round_trips_plot(void)
{
	sites_begin();
	story.kills = true;
	for (uint32_t trip = 0; trip < ROUND_TRIPS; trip++) {
		(trip & 1 ? forced_move : planned_move)(HOME, AWAY);
		(trip & 2 ? forced_move : planned_move)(AWAY, HOME);
	}
	AWAIT(!story.is_killing);
	EXPECT(story.kill_count >= 3 * ROUND_TRIPS && holds(HOME, "v", &story.written));
}

TEST(ten_round_trips_with_a_kill_in_each_command_lose_nothing)
{
	scenario_play(round_trips_plot, 1);
	scenario.is_local = true;
	scenario_play(round_trips_plot, 1);
	scenario.is_local = false;
}

#define EACH_STEP (AT_RECORDS | AT_FLUSHES | AT_TARGET_CHANGES)

static void planned_plot(void)
{
	sites_begin();
	moments_begin(EACH_STEP, HOME);
	planned_move(HOME, AWAY);
	planned_move(AWAY, HOME);
	moments_end();
	fault_await_end();
	blocks_change(HOME);
	EXPECT(backup_succeeds(HOME));
	EXPECT(document_u64(js_get(scenario.json, "result"), "read_bytes") <= 3 * 64 * KiB);
}

TEST(a_planned_round_trip_that_meets_a_fault_at_any_step_loses_nothing)
{
	scenario_sweep(planned_plot, RESTART | POWER_CUT | KILL | REPLY_LOST | LATE);
}

static void forced_plot(void)
{
	sites_begin();
	moments_begin(EACH_STEP, HOME);
	forced_move(HOME, AWAY);
	forced_move(AWAY, HOME);
	moments_end();
	fault_await_end();
}

TEST(a_forced_round_trip_that_meets_a_fault_at_any_step_keeps_the_later_writes)
{
	scenario_sweep(forced_plot, RESTART | POWER_CUT | KILL | REPLY_LOST | LATE);
}

/* ---- single cases ---- */

/* A client comes and goes while the demotion's backup is on its way. */
static void late_write_plot(void)
{
	sites_begin();
	blocks_change(HOME);
	objects_memory_faults(scenario.store)->latency_max_ns = 400 * NS_PER_MS;
	EXPECT(ask(HOME, "POST", VOLUME "/demote", "%s", "") == 200);
	AWAIT(shows("/v1/jobs", "\"created_wall_ns\"") || shows("/v1/backups?volume=v", "hand-over"));
	blocks_change(HOME);
	command_run(HOME, VOLUME "/demote", "");
	EXPECT(document_u64(js_get(scenario.json, "result"), "round") == 2);
	command_run(AWAY, VOLUME "/promote", "");
	EXPECT(js_true(result("nothing_lost")) && holds(AWAY, "v", &story.written));
}

TEST(a_write_during_a_demotion_is_handed_over_too)
{
	scenario_play(late_write_plot, 1);
}

static void mistake_plot(void)
{
	sites_begin();
	const struct content first = story.written;
	blocks_change(HOME);
	EXPECT(backup_succeeds(HOME));
	EXPECT(ask(AWAY, "POST", VOLUME "/promote", "{\"at\":\"none\"}") == 404);
	command_run(AWAY, VOLUME "/promote", "{\"at\":\"b2\"}");
	EXPECT(holds(AWAY, "v", &first));

	blocks_change(HOME);
	EXPECT(!backup_succeeds(HOME));
	command_run(HOME, VOLUME "/promote", "");
	command_run(HOME, VOLUME "/promote", "");
	EXPECT(!reports(HOME, "VolumeTakenOver") && backup_succeeds(HOME) && !reports(HOME, "BackupForeign"));
	EXPECT(!backup_succeeds(AWAY) && reports(AWAY, "VolumeTakenOver"));
	command_run(AWAY, VOLUME "/demote", "");
	following_await(AWAY);
	planned_move(HOME, AWAY);

	EXPECT(ask(HOME, "DELETE", VOLUME, "%s", "") < 300);
	fiber_sleep(60 * NS_PER_S);
	for (size_t i = 0; i < objects_memory_count(scenario.store); i++)
		EXPECT(!strstr(objects_memory_name(scenario.store, i), ".deleted"));
}

TEST(an_earlier_backup_can_be_promoted_and_a_mistaken_promotion_taken_back)
{
	scenario_play(mistake_plot, 1);
}

static void unreachable_plot(void)
{
	sites_begin();
	objects_memory_faults(scenario.store)->refuse_one_in = 1;
	command_run(AWAY, VOLUME "/promote", "");
	EXPECT(js_text(result("not_announced")) && reports(AWAY, "does not know yet"));
	blocks_change(AWAY);
	objects_memory_faults(scenario.store)->refuse_one_in = 0;
	AWAIT(!reports(AWAY, "does not know yet"));
	EXPECT(!backup_succeeds(HOME) && backup_succeeds(AWAY));
	EXPECT(document_u64(js_get(scenario.json, "result"), "read_bytes") <= 3 * 64 * KiB);
}

TEST(a_promotion_without_the_target_serves_at_once_and_is_stored_later)
{
	scenario_play(unreachable_plot, 1);
}

static void schedules_begin(void *machine)
{
	api_schedules_start(((struct machine *)machine)->api, NULL);
}

static void retention_plot(void)
{
	sites_begin();
	fiber_spawn_big(AWAY->rt, "schedules", schedules_begin, AWAY);
	planned_move(HOME, AWAY);
	EXPECT(ask(AWAY, "POST", "/v1/schedules",
		   "{\"name\":\"s\",\"action\":\"backup\",\"cron\":\"* * * * "
		   "*\",\"keep_last\":1,\"volumes\":[\"v\"]}") < 300);
	EXPECT(shows("/v1/backups?volume=v", "take-over") && strstr(scenario.reply, "hand-over"));
	AWAIT(shows("/v1/backups?volume=v", "\"s-") && !strstr(scenario.reply, "-over"));
	EXPECT(!reports(AWAY, "BackupForeign"));
}

TEST(retention_deletes_the_backups_of_a_move)
{
	scenario_play(retention_plot, 1);
}
