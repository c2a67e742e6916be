/* site_sim_test.c: a volume moves between two clusters that share one target, planned and by force, while their nodes are killed (F1 to F5). */
#include "backup/backup_info.h"
#include "control/backup/recovery_read.h"
#include "control/runner/job.h"
#include "doubles/scenario.h"
#include "sim/mutant.h"
#include "sim/sim_wall.h"

#include <stdarg.h>
#include <stdio.h>

#define LOSSY	    "\"accept_loss\":true"
#define FORCED	    "{" LOSSY "}"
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
	EXPECT(ask(HOME, "POST", "/v1/targets",
		   "{\"name\":\"t\",\"url\":\"s3://bucket/sim\",\"encrypt\":false}") < 300);
	EXPECT(backup_succeeds(HOME));
	EXPECT(ask(AWAY, "POST", "/v1/targets",
		   "{\"name\":\"t\",\"url\":\"s3://bucket/sim\",\"encrypt\":false}") < 300);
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
	command_run(to, VOLUME "/promote", FORCED);
	EXPECT(!js_true(result("nothing_lost")));
	EXPECT(holds(to, "v", &backed_up));
	AWAIT(!reports(to, "does not know yet"));

	blocks_change(from); /* F3 */
	const struct content later = story.written;
	if (world_chance(2)) {			/* else the demotion finds it out */
		EXPECT(!backup_succeeds(from)); /* F1 */
		AWAIT(reports(from, "VolumeTakenOver"));
		AWAIT(reports(from, "KiB of writes since its last backup"));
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

/* A schedule's run asks so for its group's snapshot, which may be just after the demotion has looked for other backups. */
static void closed_backup_plot(void)
{
	sites_begin();
	planned_move(HOME, AWAY);
	EXPECT(ask(AWAY, "POST", VOLUME "/snapshots", "{\"name\":\"older\"}") < 300);
	blocks_change(AWAY);
	command_run(AWAY, VOLUME "/demote", "");
	EXPECT(ask(AWAY, "POST", VOLUME "/backups", "{\"name\":\"late\",\"snapshot\":\"older\"}") >= 300 ||
	       !job_succeeds(AWAY));
	command_run(HOME, VOLUME "/promote", "");
	EXPECT(js_true(result("nothing_lost")) && holds(HOME, "v", &story.written));
}

TEST(no_backup_of_an_older_snapshot_outdates_a_hand_over)
{
	scenario_play(closed_backup_plot, 1);
}

static enum objects_fate second_target_refuse(void *, enum objects_op, const char *name)
{
	return strstr(name, "bucket/second/volumes") ? OBJECTS_REFUSED : OBJECTS_SERVED;
}

static void expired_hand_over_plot(void)
{
	char job[64], backup[64];
	struct objects_faults *faults = objects_memory_faults(scenario.store);
	sites_begin();
	EXPECT(ask(HOME, "POST", "/v1/targets",
		   "{\"name\":\"u\",\"url\":\"s3://bucket/second\",\"encrypt\":false}") < 300);
	*faults = (struct objects_faults){.latency_max_ns = 20 * NS_PER_MS, .hook = second_target_refuse};
	EXPECT(ask(HOME, "POST", VOLUME "/demote", "%s", "") == 200);
	snprintf(job, sizeof(job), "/v1/jobs/%s", replied("id"));
	while (!shows("/v1/jobs", "v@hand-over"))
		fiber_sleep(NS_PER_MS);
	snprintf(backup, sizeof(backup), "/v1/backups/%.20s?target=t", strstr(scenario.reply, "v@hand-over"));
	EXPECT(ask(HOME, "POST", VOLUME "/backups", "{\"name\":\"later\",\"target\":\"u\"}") < 300);
	AWAIT(shows(job, "needs this volume"));
	EXPECT(ask(HOME, "DELETE", backup, "%s", "") < 300);
	faults->hook = nullptr;
	EXPECT(ask(HOME, "GET", job, "%s", "") == 200 && job_succeeds(HOME) &&
	       js_true(result("is_handed_over")));
}

TEST(a_demotion_whose_backup_is_deleted_while_it_waits_makes_another)
{
	scenario_play(expired_hand_over_plot, 1);
}

/* Another backup queues behind the demotion's, which looks again while that one is ending. */
static void later_backup_plot(void)
{
	sites_begin();
	blocks_change(HOME);
	objects_memory_faults(scenario.store)->latency_max_ns = (4 + scenario.variant) * NS_PER_MS;
	EXPECT(ask(HOME, "POST", VOLUME "/demote", "%s", "") == 200);
	while (!shows("/v1/jobs", "v@hand-over"))
		fiber_sleep(NS_PER_MS);
	EXPECT(ask(HOME, "POST", VOLUME "/backups", "{\"name\":\"later\"}") < 300);
	command_run(HOME, VOLUME "/demote", "");
	command_run(AWAY, VOLUME "/promote", "");
	EXPECT(js_true(result("nothing_lost")) && holds(AWAY, "v", &story.written));
}

TEST(a_hand_over_is_later_than_a_backup_that_ends_during_the_demotion)
{
	scenario_play(later_backup_plot, 12);
}

/* The other site has gone on from the hand-over, which this one cannot see. */
static void blind_undo_plot(void)
{
	sites_begin();
	command_run(HOME, VOLUME "/demote", "");
	following_await(HOME);
	command_run(AWAY, VOLUME "/promote", "");
	objects_memory_faults(scenario.store)->refuse_one_in = 1;
	blocks_change(AWAY);
	command_run(HOME, VOLUME "/promote", FORCED);
	EXPECT(!js_true(result("nothing_lost")));
}

TEST(a_promotion_that_cannot_read_the_target_does_not_say_that_nothing_was_lost)
{
	scenario_play(blind_undo_plot, 1);
}

/* Back to before the demotion. */
static void metastore_forget(uint64_t revision)
{
	meta_memory_outage(w.store, 3 * NS_PER_S);
	meta_memory_restore(w.store, revision);
	AWAIT(ask(HOME, "GET", VOLUME "?home=true", "%s", "") == 200 &&
	      document_is(js_get(scenario.json, "restore"), "state", "stopped"));
}

static void forgotten_demotion_plot(void)
{
	sites_begin();
	const uint64_t revision = meta_memory_revision(w.store);
	planned_move(HOME, AWAY);
	blocks_change(AWAY);
	command_run(AWAY, VOLUME "/demote", "");
	metastore_forget(revision);
	command_run(HOME, VOLUME "/promote", "");
	EXPECT(js_true(result("nothing_lost")) && holds(HOME, "v", &story.written) && backup_succeeds(HOME));
}

/* It had been taken over, so its demotion has left it no snapshot of a backup. */
static void forgotten_divergence_plot(void)
{
	sites_begin();
	command_run(AWAY, VOLUME "/promote", FORCED);
	EXPECT(!backup_succeeds(HOME));
	blocks_change(AWAY);
	command_run(AWAY, VOLUME "/demote", "");
	const uint64_t revision = meta_memory_revision(w.store);
	objects_memory_faults(scenario.store)->is_down = true;
	command_run(HOME, VOLUME "/demote", "");
	metastore_forget(revision);
	objects_memory_faults(scenario.store)->is_down = false;
	command_run(HOME, VOLUME "/promote", "");
	EXPECT(js_true(result("nothing_lost")) && holds(HOME, "v", &story.written));
}

TEST(a_standby_without_a_job_or_a_backup_is_promoted_as_its_preview_says)
{
	scenario_play(forgotten_divergence_plot, 1);
}

TEST(a_site_whose_metastore_has_forgotten_its_demotion_gets_the_hand_over_back)
{
	scenario_play(forgotten_demotion_plot, 1);
}

static void mistake_plot(void)
{
	sites_begin();
	const struct content first = story.written;
	blocks_change(HOME);
	EXPECT(backup_succeeds(HOME));
	EXPECT(ask(AWAY, "POST", VOLUME "/promote", "{" LOSSY ",\"at\":\"none\"}") == 404);
	command_run(AWAY, VOLUME "/promote", "{" LOSSY ",\"at\":\"b2\"}");
	EXPECT(holds(AWAY, "v", &first));

	blocks_change(HOME);
	EXPECT(!backup_succeeds(HOME));
	command_run(HOME, VOLUME "/promote", FORCED);
	command_run(HOME, VOLUME "/promote", FORCED);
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

/* An operator keeps choosing the other backup, until one request comes too late. */
static void second_thought_plot(void)
{
	char path[64];
	struct content contents[2];
	uint32_t count = 0;
	sites_begin();
	contents[0] = story.written;
	blocks_change(HOME);
	contents[1] = story.written;
	EXPECT(backup_succeeds(HOME));
	while (ask(AWAY, "POST", VOLUME "/promote", "{" LOSSY ",\"at\":\"b%u\"}", count % 2 ? 4 : 2) == 200) {
		snprintf(path, sizeof(path), "/v1/jobs/%s", replied("id"));
		fiber_sleep(++count * 10 * NS_PER_MS);
	}
	EXPECT(count && ask(AWAY, "GET", path, "%s", "") == 200 && job_succeeds(AWAY));
	EXPECT(holds(AWAY, "v", &contents[(count - 1) % 2]));
}

static enum objects_fate pack_read_delay(void *, enum objects_op op, const char *name)
{
	if (op == OBJECTS_GET && strstr(name, "/packs/"))
		fiber_sleep(2 * NS_PER_S);
	return OBJECTS_SERVED;
}

/* The first choice is still being fetched. */
static void slow_choice_plot(void)
{
	sites_begin();
	const struct content chosen = story.written;
	blocks_change(HOME);
	EXPECT(backup_succeeds(HOME));
	objects_memory_faults(scenario.store)->hook = pack_read_delay;
	EXPECT(ask(AWAY, "POST", VOLUME "/promote", "{" LOSSY ",\"at\":\"b4\"}") == 200);
	command_run(AWAY, VOLUME "/promote", "{" LOSSY ",\"at\":\"b2\"}");
	EXPECT(holds(AWAY, "v", &chosen));
}

TEST(a_second_choice_of_data_is_either_carried_out_or_refused)
{
	scenario_play(second_thought_plot, 30);
	scenario_play(slow_choice_plot, 1);
	scenario_catch(SITE_MUTANT_SECOND_TIME_IGNORED, slow_choice_plot, 0, 0, "&chosen");
}

/* HOME has not looked at the target since the promotion. After variant 0 it has an earlier promotion of its own, which a request might repeat. */
static void unaware_plot(void)
{
	sites_begin();
	if (scenario.variant) {
		planned_move(HOME, AWAY);
		planned_move(AWAY, HOME);
	}
	command_run(AWAY, VOLUME "/promote", FORCED);
	blocks_change(HOME);
	if (scenario.variant == 2)
		EXPECT(ask(HOME, "GET", VOLUME "/promotion", "%s", "") == 200 &&
		       js_true(js_get(scenario.json, "takes_over")));
	command_run(HOME, VOLUME "/promote", FORCED);
	EXPECT(strcmp(replied("kind"), "backup") == 0);
	EXPECT(backup_succeeds(HOME) && !backup_succeeds(AWAY));
}

TEST(a_site_that_has_not_heard_of_a_promotion_can_take_the_volume_back)
{
	scenario_play(unaware_plot, 3);
}

static void unreachable_plot(void)
{
	sites_begin();
	objects_memory_faults(scenario.store)->refuse_one_in = 1;
	command_run(AWAY, VOLUME "/promote", FORCED);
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

static void metastore_restore(struct machine *site, uint64_t revision)
{
	struct meta_memory *store = site == AWAY ? AWAY->own_store : w.store;
	meta_memory_outage(store, 3 * NS_PER_S);
	meta_memory_restore(store, revision);
	fiber_sleep(5 * NS_PER_S);
}

/* The metastore goes back to when HOME first had the volume, or in variant 1 to when it had a standby. */
static void forgotten_promotion_plot(void)
{
	sites_begin();
	uint64_t revision = meta_memory_revision(w.store);
	planned_move(HOME, AWAY);
	revision = scenario.variant ? meta_memory_revision(w.store) : revision;
	planned_move(AWAY, HOME);
	fiber_sleep(10 * NS_PER_S);
	metastore_restore(HOME, revision);
	blocks_change(HOME);
	EXPECT(backup_succeeds(HOME));
	EXPECT(!reports(HOME, "VolumeTakenOver") && !reports(HOME, "BackupForeign"));
	command_run(AWAY, VOLUME "/promote", FORCED);
	AWAIT(reports(HOME, "VolumeTakenOver"));
}

TEST(a_site_whose_metastore_has_forgotten_its_promotion_keeps_the_volume)
{
	scenario_play(forgotten_promotion_plot, 2);
}

static void cut_off_job_plot(void)
{
	sites_begin();
	fault_inject(NO_METASTORE, &w.machines[2]);
	fiber_sleep(NS_PER_S);
	EXPECT(call(HOME, "POST", VOLUME "/backups", "{\"name\":\"late\",\"id\":\"" ID(b) "\"}") < 300);
	EXPECT(call(&w.machines[2], "GET", "/v1/jobs/" ID(b), "%s", "") == 503);
	EXPECT(call(HOME, "GET", "/v1/jobs/" ID(c), "%s", "") == 404);
}

TEST(a_node_without_the_metastore_does_not_say_that_a_job_is_gone)
{
	scenario_play(cut_off_job_plot, 1);
}

static bool diverged_holds(const struct content *wanted)
{
	char diverged[POOL_NAME_MAX];
	AWAIT(reports(HOME, "HandOverPassedOver"));
	snprintf(diverged, sizeof(diverged), "%.26s", strstr(scenario.reply, "v@diverged-"));
	return holds(HOME, diverged, wanted);
}

static void passed_over_plot(void)
{
	sites_begin();
	const struct content first = story.written;
	blocks_change(HOME);
	const struct content handed = story.written;
	command_run(HOME, VOLUME "/demote", "");
	moments_begin(EACH_STEP, HOME);
	command_run(AWAY, VOLUME "/promote", "{" LOSSY ",\"at\":\"b2\"}");
	EXPECT(diverged_holds(&handed));
	moments_end();
	fault_await_end();
	story.written = first;
	planned_move(AWAY, HOME);
}

TEST(writes_that_were_handed_over_stay_in_a_snapshot_if_an_earlier_backup_is_promoted)
{
	scenario_sweep(passed_over_plot, POWER_CUT | KILL);
}

static void forgotten_hand_over_plot(void)
{
	sites_begin();
	blocks_change(HOME);
	const uint64_t revision = meta_memory_revision(w.store);
	command_run(HOME, VOLUME "/demote", "");
	metastore_forget(revision);
	command_run(AWAY, VOLUME "/promote", "{" LOSSY ",\"at\":\"b2\"}");
	AWAIT(ask(HOME, "POST", "/v1/backups/v/restore",
		  "{\"name\":\"v\",\"standby\":true,\"keep_id\":true}") < 300);
	EXPECT(diverged_holds(&story.written));
}

TEST(a_hand_over_that_is_passed_over_stays_even_if_the_metastore_has_forgotten_it)
{
	scenario_play(forgotten_hand_over_plot, 1);
}

/* The old site is off until the backups of the move are gone. */
static void long_absence_plot(void)
{
	char path[64];
	sites_begin();
	planned_move(HOME, AWAY);
	command_run(AWAY, VOLUME "/demote", "");
	machine_kill(AWAY, 0);
	command_run(HOME, VOLUME "/promote", "");
	if (scenario.variant) { /* a further term, which goes on from another backup */
		command_run(HOME, VOLUME "/demote", "");
		command_run(HOME, VOLUME "/promote", "");
	}
	blocks_change(HOME);
	EXPECT(backup_succeeds(HOME));
	while (!scenario.variant && shows("/v1/backups?volume=v", "-over-")) {
		snprintf(path, sizeof(path), "/v1/backups/v@%.18s",
			 strstr(scenario.reply, "-over-") - strlen("hand"));
		EXPECT(ask(HOME, "DELETE", path, "%s", "") < 300);
	}
	machine_start(AWAY);
	fiber_sleep(180 * NS_PER_S);
	following_await(AWAY);
	EXPECT(!strstr(scenario.reply, "hand-over"));
	EXPECT(ask(AWAY, "GET", VOLUME "/snapshots", "%s", "") == 200 && !strstr(scenario.reply, "diverged"));
}

TEST(a_planned_move_leaves_no_diverged_snapshot_even_if_its_backups_have_expired)
{
	scenario_play(long_absence_plot, 2);
}

static enum objects_fate away_refuse(void *ctx, enum objects_op op, const char *name)
{
	(void)ctx, (void)op, (void)name;
	return rt_control(rt_current()) == AWAY->rt ? OBJECTS_REFUSED : OBJECTS_SERVED;
}

static void expired_source_plot(void)
{
	sites_begin();
	objects_memory_faults(scenario.store)->hook = away_refuse;
	command_run(AWAY, VOLUME "/promote", FORCED);
	EXPECT(backup_succeeds(HOME));
	EXPECT(ask(HOME, "DELETE", "/v1/backups/v@b2", "%s", "") < 300);
	objects_memory_faults(scenario.store)->hook = NULL;
	AWAIT(ask(HOME, "GET", "/v1/backups", "%s", "") == 200 &&
	      js_length(js_get(scenario.json, "backups")) == 2 &&
	      document_is(js_at(js_get(scenario.json, "backups"), 1), "state", "complete"));
	EXPECT(!backup_succeeds(HOME) && !reports(AWAY, "does not know yet"));
}

TEST(a_promotion_whose_backup_has_expired_meanwhile_is_brought_by_a_new_one)
{
	scenario_play(expired_source_plot, 1);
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

/* ---- groups (F4): the source is AWAY, so that the standbys are on several nodes ---- */

#define RUN_BLOCKS 8u

static const char *const member_names[] = {"data", "wal"};

static struct {
	uint32_t runs;
	const char *refused; /* requests whose object has this in its name */
	enum objects_op refused_op;
	bool delays; /* they wait instead */
	enum objects_fate (*hook)(void *ctx, enum objects_op op, const char *name);
} group;

static enum objects_fate group_request_see(void *ctx, enum objects_op op, const char *name)
{
	const bool is_refused = group.refused && strstr(name, group.refused) &&
				(rt_current() != AWAY->rt) == (group.refused_op == OBJECTS_GET) &&
				(group.delays ? op == group.refused_op
					      : (op == OBJECTS_GET) == (group.refused_op == OBJECTS_GET));
	while (is_refused && group.delays && group.refused)
		fiber_sleep(10 * NS_PER_MS);
	return is_refused && !group.delays ? OBJECTS_REFUSED : group.hook(ctx, op, name);
}

/* Its source cannot store data, or its standby cannot get any. */
static void wal_refuse(enum objects_op op)
{
	group.refused = ID(3) "/packs/";
	group.refused_op = op;
}

static const char *member_path(const char *name, const char *after)
{
	static char path[80];
	snprintf(path, sizeof(path), "/v1/volumes/%s%s", name, after);
	return path;
}

static void members_write(void)
{
	content_set(&story.written, 0, RUN_BLOCKS, ++group.runs);
	for (size_t i = 0; i < ARRAY_COUNT(member_names); i++)
		for (uint32_t block = 0; block < RUN_BLOCKS; block++)
			AWAIT(is_served(AWAY, member_names[i], block_write, &block));
}

static size_t complete_count(void)
{
	size_t count = 0;
	EXPECT(ask(AWAY, "GET", "/v1/backups", "%s", "") == 200);
	for (size_t i = 0; i < js_length(js_get(scenario.json, "backups")); i++)
		count += document_is(js_at(js_get(scenario.json, "backups"), i), "state", "complete");
	return count;
}

static void run_make(size_t completed)
{
	const size_t before = complete_count();
	members_write();
	fiber_sleep(2 * NS_PER_S); /* a run is named after its second */
	EXPECT(ask(AWAY, "POST", "/v1/schedules/s/run", "%s", "") == 200);
	AWAIT(complete_count() == before + completed);
}

/* Gives the members of its "restore.standby". */
static const struct js *standby_of(const char *name)
{
	EXPECT(ask(HOME, "GET", member_path(name, "?home=true"), "%s", "") == 200);
	return js_get(js_get(scenario.json, "restore"), "standby");
}

/* Until it has looked at the target twice from now on, and has nothing to apply. */
static void looks_await(const char *name)
{
	for (int i = 0; i < 3; i++) {
		char checked[JS_TIME_MAX];
		snprintf(checked, sizeof(checked), "%s", document_text(standby_of(name), "checked"));
		AWAIT(!document_is(standby_of(name), "checked", checked) &&
		      document_is(js_get(scenario.json, "restore"), "state", "following"));
	}
}

static bool have_same_backup(void)
{
	char backup[BACKUP_NAME_SIZE];
	snprintf(backup, sizeof(backup), "%s", document_text(standby_of("data"), "backup"));
	return document_is(standby_of("wal"), "backup", backup);
}

static bool holds_run(const char *name, uint32_t run)
{
	struct content wanted = {0};
	content_set(&wanted, 0, RUN_BLOCKS, run);
	return holds(HOME, name, &wanted);
}

static void member_promote(const char *name, const char *body)
{
	EXPECT(ask(HOME, "POST", member_path(name, "/promote"), "%s", body) == 200);
	EXPECT(job_succeeds(HOME));
}

static void schedule_make(void)
{
	EXPECT(ask(AWAY, "POST", "/v1/schedules",
		   "{\"name\":\"s\",\"action\":\"backup\",\"cron\":\"0 0 29 2 *\",\"keep_last\":9,"
		   "\"is_group\":true,\"volumes\":[\"data\",\"wal\"]}") < 300);
}

static void members_make(void)
{
	memset(&story, 0, sizeof(story));
	memset(&group, 0, sizeof(group));
	group.hook = objects_memory_faults(scenario.store)->hook;
	objects_memory_faults(scenario.store)->hook = group_request_see;
	world_other_start();
	fiber_spawn_big(AWAY->rt, "schedules", schedules_begin, AWAY);
	for (size_t i = 0; i < ARRAY_COUNT(member_names); i++)
		AWAIT(ask(AWAY, "POST", "/v1/volumes",
			  "{\"name\":\"%s\",\"id\":\"%s\",\"size_bytes\":1048576,\"pool\":\"other\"}",
			  member_names[i], i ? ID(3) : ID(2)) < 300);
	EXPECT(ask(AWAY, "POST", "/v1/targets",
		   "{\"name\":\"t\",\"url\":\"s3://bucket/sim\",\"encrypt\":false}") < 300);
}

static void standbys_make(bool keeps_id, uint32_t interval_s)
{
	EXPECT(ask(HOME, "POST", "/v1/targets",
		   "{\"name\":\"t\",\"url\":\"s3://bucket/sim\",\"encrypt\":false}") < 300);
	for (size_t i = 0; i < ARRAY_COUNT(member_names); i++) {
		char path[64];
		snprintf(path, sizeof(path), "/v1/backups/%s/restore", member_names[i]);
		AWAIT(ask(HOME, "POST", path,
			  "{\"name\":\"%s\",\"standby\":true,\"interval_s\":%u,\"keep_id\":%s,\"copies\":\"%"
			  "s\"}",
			  member_names[i], interval_s, keeps_id ? "true" : "false",
			  i ? "b,c,a" : "a,b,c") < 300);
		if (interval_s < 60)
			looks_await(member_names[i]);
		AWAIT(*document_text(standby_of(member_names[i]), "backup"));
	}
}

static void group_begin(bool keeps_id)
{
	members_make();
	schedule_make();
	run_make(2);
	standbys_make(keeps_id, 5);
}

/* Run 2 is whole, and only the data has completed run 3. */
static void half_run_plot(void)
{
	group_begin(scenario.variant);
	moments_begin(EACH_STEP, HOME);
	run_make(2);
	wal_refuse(OBJECTS_PUT);
	run_make(1);
	looks_await("wal");
	looks_await("data");
	EXPECT(have_same_backup());
	member_promote("data", FORCED);
	EXPECT(js_text(result("not_caught_up")));
	group.refused = NULL;				 /* run 3 becomes whole too late */
	AWAIT(complete_count() >= 6 + scenario.variant); /* with the take-over */
	member_promote("wal", FORCED);
	moments_end();
	fault_await_end();
	EXPECT(holds_run("data", 2) && holds_run("wal", 2));
}

TEST(a_group_neither_applies_nor_is_promoted_at_a_run_that_one_member_lacks)
{
	scenario_play(half_run_plot, 2);
	scenario_sweep(half_run_plot, CRASHES | KILL);
}

/* Only the data's standby can fetch run 2, and then the target is lost. */
static void step_back_plot(void)
{
	group_begin(false);
	wal_refuse(OBJECTS_GET);
	moments_begin(EACH_STEP, HOME);
	run_make(2);
	AWAIT(!have_same_backup());
	objects_memory_faults(scenario.store)->is_down = true;
	member_promote("data", FORCED);
	member_promote("wal", FORCED);
	moments_end();
	fault_await_end();
	EXPECT(holds_run("data", 1) && holds_run("wal", 1));
}

TEST(without_its_target_a_group_goes_back_to_the_run_that_all_members_have)
{
	scenario_play(step_back_plot, 1);
	scenario_sweep(step_back_plot, CRASHES | KILL);
}

static void alone_plot(void)
{
	group_begin(false);
	wal_refuse(OBJECTS_PUT);
	run_make(1);
	member_promote("data", "{" LOSSY ",\"alone\":true}");
	member_promote("wal", FORCED);
	EXPECT(holds_run("data", 2) && holds_run("wal", 1));
}

TEST(a_member_that_is_promoted_alone_gets_its_latest_backup_and_binds_no_other)
{
	scenario_play(alone_plot, 1);
}

static void chosen_run_plot(void)
{
	char first[BACKUP_NAME_SIZE + 40], second[BACKUP_NAME_SIZE + 40];
	group_begin(false);
	snprintf(first, sizeof(first), "{" LOSSY ",\"at\":\"%s\"}",
		 document_text(standby_of("data"), "backup"));
	run_make(2);
	looks_await("wal");
	looks_await("data");
	snprintf(second, sizeof(second), "{" LOSSY ",\"at\":\"%s\"}",
		 document_text(standby_of("data"), "backup"));
	EXPECT(strcmp(first, second) != 0);
	member_promote("data", first);
	EXPECT(ask(HOME, "POST", "/v1/volumes/wal/promote", "%s", second) == 409);
	member_promote("wal", FORCED);
	EXPECT(holds_run("data", 1) && holds_run("wal", 1));
}

TEST(the_run_that_is_chosen_for_one_member_binds_the_others)
{
	scenario_play(chosen_run_plot, 1);
}

/* Each promotion is asked for another run before the other has claimed one. One of them is refused, or waits. */
static void race_plot(void)
{
	char runs[2][BACKUP_NAME_SIZE + 40], jobs[2][64];
	size_t done = 0;
	group_begin(false);
	snprintf(runs[0], sizeof(runs[0]), "{" LOSSY ",\"at\":\"%s\"}",
		 document_text(standby_of("data"), "backup"));
	run_make(2);
	looks_await("wal");
	looks_await("data");
	snprintf(runs[1], sizeof(runs[1]), "{" LOSSY ",\"at\":\"%s\"}",
		 document_text(standby_of("data"), "backup"));
	run_make(2);
	looks_await("wal");
	looks_await("data");
	group.refused = "/packs/"; /* so both are accepted, and neither gets as far as its claim */
	group.refused_op = OBJECTS_GET;
	group.delays = true;
	for (size_t i = 0; i < 2; i++) {
		EXPECT(ask(HOME, "POST", member_path(member_names[i], "/promote"), "%s", runs[i]) == 200);
		snprintf(jobs[i], sizeof(jobs[i]), "/v1/jobs/%s", replied("id"));
	}
	fiber_sleep(2 * NS_PER_S);
	group.refused = NULL;
	fiber_sleep(120 * NS_PER_S);
	for (size_t i = 0; i < 2; i++)
		done += ask(HOME, "GET", jobs[i], "%s", "") == 200 && strcmp(replied("state"), "done") == 0;
	EXPECT(done == 1);
}

TEST(of_two_members_that_race_to_different_runs_only_one_is_promoted)
{
	scenario_play(race_plot, 1);
}

/* The data's latest backup is then of another schedule than the log's. */
static void second_schedule_plot(void)
{
	group_begin(false);
	EXPECT(ask(AWAY, "DELETE", "/v1/schedules/s", "%s", "") < 300);
	schedule_make();
	wal_refuse(OBJECTS_PUT);
	run_make(1);
	looks_await("data");
	member_promote("data", FORCED);
	member_promote("wal", FORCED);
	EXPECT(holds_run("data", 1) && holds_run("wal", 1));
}

TEST(a_new_schedule_does_not_split_a_group)
{
	scenario_play(second_schedule_plot, 1);
}

static void leaving_plot(void)
{
	group_begin(false);
	EXPECT(ask(AWAY, "PATCH", "/v1/schedules/s", "{\"clear_volumes\":true,\"volumes\":[\"data\"]}") ==
	       200);
	run_make(1);
	looks_await("data");
	EXPECT(!have_same_backup());
	member_promote("wal", FORCED);
	member_promote("data", FORCED);
	EXPECT(holds_run("data", 2) && holds_run("wal", 1));
}

TEST(a_member_that_has_left_its_group_holds_no_other_back)
{
	scenario_play(leaving_plot, 1);
}

static void group_move_plot(void)
{
	group_begin(true);
	members_write();
	command_run(AWAY, "/v1/volumes/data/demote", "");
	EXPECT(ask(HOME, "POST", "/v1/volumes/data/promote", "%s", "") == 409 &&
	       strstr(scenario.reply, "group"));
	command_run(AWAY, "/v1/volumes/wal/demote", "");
	for (size_t i = 0; i < ARRAY_COUNT(member_names); i++) {
		member_promote(member_names[i], "");
		EXPECT(js_true(result("nothing_lost")) && holds_run(member_names[i], 2));
	}
	for (size_t i = 0; i < ARRAY_COUNT(member_names); i++)
		command_run(HOME, member_path(member_names[i], "/demote"), "");
	for (size_t i = 0; i < ARRAY_COUNT(member_names); i++) {
		command_run(AWAY, member_path(member_names[i], "/promote"), "");
		EXPECT(js_true(result("nothing_lost")) && holds(AWAY, member_names[i], &story.written));
	}
}

TEST(a_group_moves_there_and_back_once_all_its_members_are_handed_over)
{
	scenario_play(group_move_plot, 1);
}

static void by_hand_back_up(const char *name)
{
	AWAIT(ask(AWAY, "GET", member_path(name, ""), "%s", "") == 200 &&
	      !document_u64(scenario.json, "open_count"));
	EXPECT(ask(AWAY, "POST", member_path(name, "/backups"), "{\"name\":\"h%u\"}", group.runs) < 300);
	EXPECT(job_succeeds(AWAY));
}

static bool is_refused(const char *name, const char *reason)
{
	return ask(HOME, "POST", member_path(name, "/promote"), "%s", FORCED) == 409 &&
	       strstr(scenario.reply, reason);
}

/* Backups by hand are made one after another, so they are of no one instant. */
static void by_hand_plot(void)
{
	group_begin(scenario.variant);
	members_write();
	by_hand_back_up("data");
	EXPECT(is_refused("data", "is newer"));
	member_promote("wal", FORCED);
	EXPECT(is_refused("data", "is newer"));
	member_promote("data", "{" LOSSY ",\"alone\":true}");
	EXPECT(holds_run("data", 2) && holds_run("wal", 1));
}

TEST(a_member_gets_its_backup_by_hand_only_if_it_goes_alone)
{
	scenario_play(by_hand_plot, 2);
}

static const struct js *row_of(size_t index, const char *member)
{
	return js_get(js_at(js_get(scenario.json, "volumes"), index), member);
}

static int group_ask(const char *more)
{
	return ask(HOME, "POST", "/v1/recoveries", "{\"verb\":\"promote\",\"all_volumes\":true%s}", more);
}

static void group_jobs_await(void)
{
	char paths[2][64];
	const size_t count = js_length(js_get(scenario.json, "volumes"));
	for (size_t i = 0; i < count; i++)
		snprintf(paths[i], sizeof(paths[i]), "/v1/jobs/%s", document_text(row_of(i, "job"), "id"));
	for (size_t i = 0; i < count; i++)
		AWAIT(ask(HOME, "GET", paths[i], "%s", "") == 200 && strcmp(replied("state"), "done") == 0);
}

/* The plan has run 2 for both. But only the data's standby can fetch that, and has done so. */
static void fall_back_plot(void)
{
	char after[96];
	group_begin(true);
	wal_refuse(OBJECTS_GET);
	run_make(2);
	AWAIT(!have_same_backup());
	EXPECT(group_ask("") == 409 && strstr(scenario.reply, "LossNotAccepted"));
	EXPECT(group_ask(",\"dry_run\":true") == 200 &&
	       document_is(row_of(1, "refusal"), "reason", "LossNotAccepted"));
	snprintf(after, sizeof(after), ",\"accept_loss_after\":\"%s\"",
		 document_text(row_of(0, "plan"), "backup_created"));
	group.delays = !scenario.variant; /* so the data's standby is prepared long before */
	EXPECT(group_ask(scenario.variant ? after : "," LOSSY) == 200);
	fiber_sleep(3 * NS_PER_S);
	group.delays = false;
	if (scenario.variant) { /* the loss that the preview showed, and no more */
		fiber_sleep(60 * NS_PER_S);
		EXPECT(!is_served(HOME, "wal", content_read, &(struct content){0}));
		group.refused = NULL;
		EXPECT(group_ask(after) == 200);
	}
	group_jobs_await();
	EXPECT(holds_run("data", 1 + scenario.variant) && holds_run("wal", 1 + scenario.variant));
}

TEST(a_group_falls_back_together_and_only_within_the_loss_that_was_accepted)
{
	scenario_play(fall_back_plot, 2);
}

TEST(a_member_that_commits_without_the_others_is_caught)
{
	scenario_catch(SITE_MUTANT_OTHER_CLAIM_IGNORED, race_plot, 0, 0, "done == 1");
	scenario_catch(SITE_MUTANT_MEMBER_NOT_AWAITED, fall_back_plot, 0, 0, "\"done\"");
}

static void ungrouped_begin(uint32_t interval_s)
{
	members_make();
	members_write();
	for (size_t i = 0; i < ARRAY_COUNT(member_names); i++)
		by_hand_back_up(member_names[i]);
	standbys_make(false, interval_s);
	schedule_make();
}

/* No run shows the group yet. Its members' backups by hand are of two instants. */
static void listed_group_plot(void)
{
	ungrouped_begin(60);
	fiber_sleep(10 * NS_PER_S);
	EXPECT(group_ask("," LOSSY ",\"dry_run\":true") == 200 && !strstr(scenario.reply, "refusal"));
	for (size_t i = 0; i < ARRAY_COUNT(member_names); i++) {
		members_write();
		by_hand_back_up(member_names[i]);
	}
	EXPECT(group_ask("," LOSSY) == 409 && strstr(scenario.reply, "--alone"));
	EXPECT(ask(HOME, "POST", member_path("wal", "/promote"), FORCED) == 409);
	EXPECT(group_ask("," LOSSY ",\"alone\":true") == 200);
	group_jobs_await();
}

TEST(a_group_that_only_the_inventory_shows_is_not_promoted_at_two_instants)
{
	scenario_play(listed_group_plot, 1);
}

/* Neither standby looks at the target between the making of the group and its promotion. */
static void unseen_group_plot(void)
{
	ungrouped_begin(3000);
	run_make(2);
	member_promote("data", FORCED);
	run_make(2);
	member_promote("wal", FORCED);
	EXPECT(holds_run("data", 2) && holds_run("wal", 2));
}

TEST(standbys_that_have_not_seen_their_group_yet_are_promoted_at_one_run)
{
	scenario_play(unseen_group_plot, 1);
}

static void half_first_run_plot(void)
{
	ungrouped_begin(5);
	wal_refuse(OBJECTS_PUT);
	group.delays = true;
	run_make(1);
	looks_await("wal");
	looks_await("data");
	EXPECT(is_refused("data", "no recent run in common"));
	group.refused = NULL;
	AWAIT(complete_count() == 4);
	member_promote("data", FORCED);
	member_promote("wal", FORCED);
	EXPECT(holds_run("data", 2) && holds_run("wal", 2));
}

TEST(a_group_is_not_promoted_at_half_of_its_first_run)
{
	scenario_play(half_first_run_plot, 1);
}

static void hours_pass(uint64_t hours)
{
	const uint64_t wall_ns = rt_wall_ns(HOME->rt) + hours * 3600 * NS_PER_S;
	machines_for_each (m)
		sim_node_set_wall(m->sim_node, wall_ns);
	sim_node_set_wall(AWAY->sim_node, wall_ns);
}

/* The data is promoted at run 1, and the log follows on for two hours. */
static void long_ago_plot(void)
{
	char first[BACKUP_NAME_SIZE + 40], kept[2 * POOL_NAME_MAX];
	group_begin(false);
	snprintf(first, sizeof(first), "{" LOSSY ",\"at\":\"%s\"}",
		 document_text(standby_of("wal"), "backup"));
	EXPECT(ask(HOME, "GET", "/v1/volumes/wal/snapshots", "%s", "") == 200);
	snprintf(kept, sizeof(kept), "/v1/snapshots/wal@%s",
		 document_text(js_at(js_get(scenario.json, "snapshots"), 1), "name"));
	member_promote("data", FORCED);
	hours_pass(2);
	run_make(2);
	looks_await("wal");
	EXPECT(!strstr(first, document_text(standby_of("wal"), "backup")));
	EXPECT(ask(HOME, "DELETE", kept, "%s", "") == 409 && strstr(scenario.reply, "may need"));
	EXPECT(is_refused("wal", "is newer") && strstr(scenario.reply, "--at"));
	member_promote("wal", first);
	EXPECT(holds_run("data", 1) && holds_run("wal", 1));
}

TEST(a_member_keeps_the_run_that_binds_it_and_goes_back_hours_only_if_it_is_told_to)
{
	scenario_play(long_ago_plot, 1);
}

/* ---- following a whole target: the source is AWAY, so that the follower's leader can change ---- */

#define LOOK_S 5u

static const char *source_name(uint32_t number)
{
	static char name[16];
	snprintf(name, sizeof(name), "n%u", number);
	return name;
}

static void source_make(uint32_t number)
{
	AWAIT(ask(AWAY, "POST", "/v1/volumes",
		  "{\"name\":\"n%u\",\"id\":\"0400%04u-0000-4000-8000-000000000000\",\"size_bytes\":1048576,%"
		  "s}",
		  number, number, scenario.is_local ? "\"pool\":\"other\"" : "\"replicas\":1") < 300);
	content_set(&story.written, 0, 1, number + 1);
	AWAIT(is_served(AWAY, source_name(number), block_write, &(uint32_t){0}));
	EXPECT(ask(AWAY, "POST", member_path(source_name(number), "/backups"),
		   "{\"name\":\"b\",\"id\":\"0500%04u-0000-4000-8000-000000000000\"}", number) < 300);
	EXPECT(job_succeeds(AWAY));
}

static void standby_await(uint32_t number)
{
	char path[80];
	snprintf(path, sizeof(path), "/v1/volumes/0400%04u-0000-4000-8000-000000000000?home=true", number);
	AWAIT(ask(HOME, "GET", path, "%s", "") == 200 &&
	      document_is(js_get(scenario.json, "restore"), "state", "following"));
	EXPECT(strcmp(replied("name"), source_name(number)) == 0);
}

static size_t volume_count(void)
{
	AWAIT(ask(HOME, "GET", "/v1/volumes?all=true", "%s", "") == 200 && scenario.json);
	return js_length(js_get(scenario.json, "volumes"));
}

static void follow_begin(uint32_t interval_s)
{
	memset(&story, 0, sizeof(story));
	world_other_start();
	EXPECT(ask(AWAY, "POST", "/v1/targets",
		   "{\"name\":\"t\",\"url\":\"s3://bucket/sim\",\"encrypt\":false}") < 300);
	EXPECT(ask(HOME, "POST", "/v1/targets",
		   "{\"name\":\"t\",\"url\":\"s3://bucket/sim\",\"encrypt\":false}") < 300);
	EXPECT(ask(HOME, "PUT", "/v1/targets/t/standby", "{\"interval_s\":%u%s}", interval_s,
		   scenario.is_local ? ",\"pool\":\"a\"" : "") == 200);
}

static void source_promote(uint32_t number)
{
	struct content wanted = {0};
	content_set(&wanted, 0, 1, number + 1);
	member_promote(source_name(number), FORCED);
	EXPECT(holds(HOME, source_name(number), &wanted));
}

static void new_volume_plot(void)
{
	follow_begin(LOOK_S);
	EXPECT(ask(AWAY, "POST", "/v1/schedules",
		   "{\"name\":\"s\",\"action\":\"backup\",\"cron\":\"0 0 29 2 *\",\"all_volumes\":true}") <
	       300);
	source_make(0);
	moments_begin(AT_RECORDS | AT_FLUSHES, HOME);
	standby_await(0);
	AWAIT(ask(HOME, "GET", "/v1/schedules/s", "%s", "") == 200);
	moments_end();
	source_make(1); /* perhaps under another leader */
	fault_await_end();
	standby_await(1);
	AWAIT(!reports(HOME, "Standby") && !reports(HOME, "Schedule"));
	EXPECT(volume_count() == 2);
	source_promote(0);
	source_promote(1);
}

TEST(a_new_volume_gets_one_standby_whatever_fault_its_making_meets)
{
	scenario_sweep(new_volume_plot, CRASHES | KILL | CUT | NO_METASTORE);
	scenario.is_local = true;
	scenario_sweep(new_volume_plot, CRASHES);
	scenario.is_local = false;
}

/* Each node is killed in turn, so the leader is too. */
static void leaders_plot(void)
{
	follow_begin(LOOK_S);
	source_make(0);
	standby_await(0);
	AWAIT(ask(HOME, "DELETE", "/v1/volumes/n0", "%s", "") < 300);
	for (uint32_t i = 0; i < w.machine_count; i++) {
		AWAIT(!reports(HOME, "Node"));
		machine_kill(&w.machines[i], 0);
		source_make(1 + i);
		standby_await(1 + i);
		machine_start(&w.machines[i]);
	}
	AWAIT(shows("/v1/targets/t", "volume n0 has no standby, because it was deleted here"));
	EXPECT(volume_count() == w.machine_count);

	EXPECT(ask(HOME, "DELETE", "/v1/targets/t/standby", "%s", "") == 204);
	source_make(9);
	fiber_sleep(10 * LOOK_S * NS_PER_S);
	EXPECT(volume_count() == w.machine_count);
}

TEST(following_outlasts_each_leader_and_leaves_a_deleted_standby_deleted)
{
	scenario_play(leaders_plot, 1);
}

static struct {
	uint64_t requests[2][2];     /* by variant: for ten idle looks; for one new volume */
	uint64_t source_requests[2]; /* of the active site in the time of those ten */
	uint64_t count, source_count;
	enum objects_fate (*hook)(void *ctx, enum objects_op op, const char *name);
} cost;

static enum objects_fate request_count(void *ctx, enum objects_op op, const char *name)
{
	cost.count += rt_current() != AWAY->rt;
	cost.source_count += rt_current() == AWAY->rt;
	return cost.hook(ctx, op, name);
}

/* The standbys' own looks are a day apart, so the requests are the follower's. A quarter of the volumes are deleted ones. */
static void cost_plot(void)
{
	const uint32_t count = scenario.variant ? 40 : 4;
	follow_begin(86400);
	for (uint32_t i = 0; i < count; i++) {
		source_make(i);
		if (i % 4 == 3)
			AWAIT(ask(AWAY, "DELETE", member_path(source_name(i), ""), "%s", "") < 300);
	}
	fiber_sleep(60 * NS_PER_S);
	EXPECT(ask(HOME, "PUT", "/v1/targets/t/standby", "{\"interval_s\":86400}") == 200);
	for (uint32_t i = 0; i < count; i++)
		if (i % 4 != 3)
			standby_await(i);
	EXPECT(ask(HOME, "PUT", "/v1/targets/t/standby", "{\"interval_s\":60}") == 200);
	fiber_sleep(150 * NS_PER_S);
	cost.hook = objects_memory_faults(scenario.store)->hook;
	objects_memory_faults(scenario.store)->hook = request_count;
	cost.count = cost.source_count = 0;
	fiber_sleep(600 * NS_PER_S);
	cost.source_requests[scenario.variant] = cost.source_count;
	cost.requests[scenario.variant][0] = cost.count;
	cost.count = 0;
	source_make(count);
	fiber_sleep(180 * NS_PER_S);
	cost.requests[scenario.variant][1] = cost.count;
	standby_await(count);
}

TEST(a_look_for_new_volumes_costs_the_same_with_4_and_with_40)
{
	scenario_play(cost_plot, 2);
	printf("  requests with 4 and 40 volumes: %llu and %llu for ten looks, %llu and %llu with a new "
	       "volume\n",
	       (unsigned long long)cost.requests[0][0], (unsigned long long)cost.requests[1][0],
	       (unsigned long long)cost.requests[0][1], (unsigned long long)cost.requests[1][1]);
	CHECK(cost.requests[0][0] && cost.requests[1][0] <= cost.requests[0][0] + 10 &&
	      cost.requests[1][0] <= 100);
	CHECK(cost.requests[1][1] <= cost.requests[0][1] + 20);
	printf("  the active site's: %llu and %llu\n", (unsigned long long)cost.source_requests[0],
	       (unsigned long long)cost.source_requests[1]);
	CHECK(cost.source_requests[0] && cost.source_requests[1] <= cost.source_requests[0] + 10);
}

/* Within that time of a change, and without any backup. */
#define FOLLOWS(condition)                                                                                   \
	do {                                                                                                 \
		fiber_sleep((10 + 2 * LOOK_S) * NS_PER_S);                                                   \
		EXPECT(condition);                                                                           \
	} while (0)
#define SOURCE(n) "/v1/volumes/0400000" #n "-0000-4000-8000-000000000000"

static void change(struct machine *site, const char *method, const char *path, const char *body)
{
	EXPECT(ask(site, method, path, "%s", body) < 300);
}

static bool has(const char *path, const char *field, const char *json)
{
	struct js *wanted = js_load(json, strlen(json));
	const bool is_equal =
		ask(HOME, "GET", path, "%s", "") == 200 && js_equal(js_get(scenario.json, field), wanted);
	js_free(wanted);
	return is_equal;
}

static bool is_named(const char *path, const char *name)
{
	return ask(HOME, "GET", path, "%s", "") == 200 && strcmp(replied("name"), name) == 0;
}

static void volume_changes_plot(void)
{
	follow_begin(LOOK_S);
	for (uint32_t i = 0; i < 2; i++) {
		source_make(i);
		standby_await(i);
	}
	change(HOME, "PATCH", SOURCE(0) "/labels", "{\"labels\":{\"here\":\"1\"}}");
	change(AWAY, "PATCH", SOURCE(0) "/labels", "{\"labels\":{\"tier\":\"gold\",\"old\":\"1\"}}");
	FOLLOWS(has(SOURCE(0), "labels", "{\"here\":\"1\",\"tier\":\"gold\",\"old\":\"1\"}"));
	change(AWAY, "PATCH", SOURCE(0) "/labels", "{\"labels\":{\"tier\":\"lead\",\"old\":null}}");
	change(AWAY, "PATCH", SOURCE(0), "{\"name\":\"aside\"}");
	change(AWAY, "PATCH", SOURCE(1), "{\"name\":\"n0\"}");
	change(AWAY, "PATCH", SOURCE(0), "{\"name\":\"n1\"}");
	FOLLOWS(has(SOURCE(0), "labels", "{\"here\":\"1\",\"tier\":\"lead\"}"));
	EXPECT(is_named(SOURCE(0), "n1") && is_named(SOURCE(1), "n0"));

	change(AWAY, "DELETE", SOURCE(0), "");
	change(AWAY, "PATCH", SOURCE(1), "{\"name\":\"n1\"}");
	FOLLOWS(is_named(SOURCE(0), "n1-04000000") && is_named(SOURCE(1), "n1"));
	EXPECT(reports(HOME, "StandbySourceDeleted"));

	/* The site is lost before its leader has told of the last change, which a backup has. */
	change(AWAY, "PATCH", SOURCE(1), "{\"name\":\"told\"}");
	AWAIT(is_named(SOURCE(1), "told"));
	change(AWAY, "PATCH", SOURCE(1) "/labels", "{\"labels\":{\"begins\":\"a-rest\"}}");
	fiber_sleep(NS_PER_S / 2);
	change(AWAY, "PATCH", SOURCE(1), "{\"name\":\"last\"}");
	change(AWAY, "POST", SOURCE(1) "/backups", "{\"name\":\"last\"}");
	EXPECT(job_succeeds(AWAY));
	machine_kill(AWAY, 0);
	FOLLOWS(is_named(SOURCE(1), "last"));

	struct content wanted = {0};
	content_set(&wanted, 0, 1, 1);
	member_promote("n1-04000000", FORCED);
	EXPECT(holds(HOME, "n1-04000000", &wanted)); /* F3 */
}

TEST(a_standby_follows_its_sources_labels_name_and_deletion_without_a_backup)
{
	scenario_play(volume_changes_plot, 1);
}

/* A local volume's name is not in the metastore. In variant 1 that has forgotten the standby too. */
static void forgotten_rename_plot(void)
{
	follow_begin(LOOK_S);
	uint64_t revision = meta_memory_revision(w.store);
	for (uint32_t i = 0; i < 2; i++) {
		source_make(i);
		standby_await(i);
	}
	change(HOME, "PATCH", SOURCE(1), "{\"name\":\"chosen\"}");
	revision = scenario.variant ? revision : meta_memory_revision(w.store);
	change(AWAY, "PATCH", SOURCE(0), "{\"name\":\"second\"}");
	FOLLOWS(is_named(SOURCE(0), "second"));
	change(HOME, "DELETE", "/v1/targets/t/standby", "");
	change(AWAY, "PATCH", SOURCE(0), "{\"name\":\"third\"}");
	fiber_sleep(10 * NS_PER_S);
	metastore_restore(HOME, revision);
	AWAIT(is_named(SOURCE(0), "third"));
	FOLLOWS(scenario.variant || is_named(SOURCE(1), "chosen"));
}

TEST(a_standby_follows_its_sources_name_after_the_metastore_has_forgotten_a_rename)
{
	scenario.is_local = true;
	scenario_play(forgotten_rename_plot, 2);
	scenario.is_local = false;
}

/* The group gets a member, which has no backup when the site is lost. In variant 1 the target is lost too, and in 2 the member was deleted. */
static void unseen_member_plot(void)
{
	static const char all[] = "{\"verb\":\"promote\",\"all_volumes\":true," LOSSY "%s}";
	follow_begin(LOOK_S);
	change(AWAY, "POST", "/v1/schedules",
	       "{\"name\":\"s\",\"action\":\"backup\",\"cron\":\"0 0 29 2 "
	       "*\",\"is_group\":true,\"all_volumes\":true}");
	source_make(0);
	standby_await(0);
	change(AWAY, "POST", "/v1/volumes", "{\"name\":\"late\",\"size_bytes\":1048576,\"replicas\":1}");
	FOLLOWS(!reports(HOME, "Standby"));
	if (scenario.variant == 2) {
		change(AWAY, "DELETE", "/v1/volumes/late", "");
		fiber_sleep(10 * NS_PER_S);
	}
	machine_kill(AWAY, 0);
	objects_memory_faults(scenario.store)->refuse_one_in = scenario.variant == 1;
	if (scenario.variant < 2)
		EXPECT(ask(HOME, "POST", "/v1/recoveries", all, "") == 409 &&
		       strstr(replied("message"), "such as late: it has no standby"));
	EXPECT(ask(HOME, "POST", "/v1/recoveries", all,
		   scenario.variant < 2 ? ",\"allow_partial\":true" : "") == 200);
}

TEST(a_member_without_a_backup_is_named_as_missing_even_without_the_target)
{
	scenario_play(unseen_member_plot, 3);
}

static int claim_ask(struct machine *site, const char *query)
{
	char path[120];
	snprintf(path, sizeof(path), "/v1/targets/t/claim-source?standby=true&claim=%s", query);
	return call(site, "GET", path, "%s", "");
}

static bool starts_empty(struct machine *site, const char *query)
{
	return claim_ask(site, query) == 200 && js_true(js_get(scenario.json, "starts_empty"));
}

static void claims_plot(void)
{
	follow_begin(LOOK_S);
	change(AWAY, "PUT", "/v1/targets/t/standby", "{\"interval_s\":5}");
	source_make(0);
	change(AWAY, "PUT", SOURCE(0) "/claim", "{\"claim\":\"shop/db\"}");
	change(AWAY, "POST", SOURCE(0) "/backups", "{\"name\":\"claimed\"}");
	EXPECT(job_succeeds(AWAY));
	AWAIT(shows(SOURCE(0), "shop/db"));
	objects_memory_faults(scenario.store)->refuse_one_in = 1;
	EXPECT(starts_empty(AWAY, "shop/new") && starts_empty(AWAY, "bank/new"));
	EXPECT(claim_ask(AWAY, "shop/db") >= 400 && claim_ask(HOME, "shop/new") == 409);
	objects_memory_faults(scenario.store)->refuse_one_in = 0;

	/* However many claims of its own the passive site backs up, they do not make it the active one. */
	change(HOME, "PATCH", "/v1/targets/t", "{\"is_read_only\":false}");
	volume_make(MiB);
	change(HOME, "PUT", VOLUME "/claim", "{\"claim\":\"own/metrics\"}");
	EXPECT(backup_succeeds(HOME));
	AWAIT(ask(AWAY, "GET", VOLUME, "%s", "") == 200 && *replied("claim"));
	EXPECT(claim_ask(HOME, "bank/new") == 409 && strstr(replied("hint"), "restore.except"));
	EXPECT(claim_ask(HOME, "bank/new&except=a/b,own/*") == 409 && strstr(replied("hint"), "promote"));
	EXPECT(starts_empty(AWAY, "bank/new&except=a/b,own/*") && starts_empty(AWAY, "shop/new"));
}

TEST(only_the_active_site_starts_a_new_claim_empty_and_needs_no_target_for_that)
{
	scenario_play(claims_plot, 1);
}

static void schedule_changes_plot(void)
{
	static const char *const names[] = {"changed", "deleted", "edited", "working"};
	follow_begin(LOOK_S);
	for (uint32_t i = 0; i < 2; i++)
		source_make(i);
	for (size_t i = 0; i < ARRAY_COUNT(names); i++)
		EXPECT(ask(AWAY, "POST", "/v1/schedules",
			   "{\"name\":\"%s\",\"action\":\"%s\",\"cron\":\"0 0 29 2 *\",\"keep_last\":9,%s}",
			   names[i], i == 3 ? "snapshot" : "backup",
			   i == 3 ? "\"all_volumes\":true" : "\"volumes\":[\"n0\",\"n1\"]") < 300);
	for (uint32_t i = 0; i < 2; i++)
		standby_await(i);
	FOLLOWS(ask(HOME, "GET", "/v1/schedules/changed", "%s", "") == 200 &&
		js_length(js_get(scenario.json, "volumes")) == 2);
	volume_make(MiB);
	change(HOME, "PATCH", "/v1/schedules/edited", "{\"keep_last\":20}");
	EXPECT(ask(HOME, "PATCH", "/v1/schedules/edited", "{\"keep_last\":1,\"cron\":\"wrong\"}") == 400);

	change(AWAY, "PATCH", "/v1/schedules/changed",
	       "{\"cron\":\"5 0 29 2 "
	       "*\",\"keep_last\":3,\"every_s\":60,\"verify_percent\":7,\"volumes\":[\"n1\"]}");
	change(AWAY, "PATCH", "/v1/schedules/edited", "{\"cron\":\"5 0 29 2 *\",\"keep_last\":3}");
	change(AWAY, "PATCH", "/v1/schedules/working", "{\"keep_last\":1}");
	change(AWAY, "DELETE", "/v1/schedules/deleted", "");
	FOLLOWS(ask(HOME, "GET", "/v1/schedules/deleted", "%s", "") == 404);
	static const struct {
		const char *name, *cron;
		uint64_t keep_last, every_s, volume_count;
	} wanted[] = {{"changed", "5 0 29 2 *", 3, 60, 1},
		      {"edited", "5 0 29 2 *", 20, 0, 2},
		      {"working", "0 0 29 2 *", 9}};
	for (size_t i = 0; i < ARRAY_COUNT(wanted); i++) {
		const struct js *s =
			document_find(node_facts(HOME->node), DOCUMENT_SCHEDULE, wanted[i].name)->value;
		EXPECT(document_is(s, "cron", wanted[i].cron) &&
		       document_u64(s, "keep_last") == wanted[i].keep_last &&
		       document_u64(s, "every_s") == wanted[i].every_s &&
		       js_length(js_get(s, "volumes")) == wanted[i].volume_count);
	}
	EXPECT(!shows("/v1/targets/t", "schedule changed") &&
	       shows("/v1/targets/t", "schedule edited: it has other"));

	change(AWAY, "PATCH", "/v1/schedules/changed",
	       "{\"every_s\":0,\"verify_percent\":3,\"verifies_daily\":true}");
	change(AWAY, "DELETE", "/v1/schedules/edited", "");
	change(AWAY, "DELETE", "/v1/schedules/working", "");
	FOLLOWS(shows("/v1/schedules/changed", "\"verifies_daily\":true") &&
		!document_u64(scenario.json, "every_s"));
	EXPECT(ask(HOME, "GET", "/v1/schedules/edited", "%s", "") == 200 &&
	       ask(HOME, "GET", "/v1/schedules/working", "%s", "") == 200);
}

TEST(the_second_site_follows_changed_schedules_but_for_those_that_it_has_changed_or_uses)
{
	scenario_play(schedule_changes_plot, 1);
}

static void unknown_schedule_plot(void)
{
	sites_begin();
	change(HOME, "POST", "/v1/schedules",
	       "{\"name\":\"s\",\"action\":\"backup\",\"cron\":\"0 0 29 2 *\",\"all_volumes\":true}");
	planned_move(HOME, AWAY);
	fiber_sleep(10 * NS_PER_S);
	change(HOME, "PUT", "/v1/targets/t/standby", "{\"interval_s\":5}");
	FOLLOWS(ask(HOME, "GET", "/v1/schedules/s", "%s", "") == 200);
	change(AWAY, "PUT", "/v1/targets/t/standby", "{\"interval_s\":5}");
	FOLLOWS(ask(AWAY, "GET", "/v1/schedules/s", "%s", "") == 200);

	/* The change comes after the old site's last look, and before its first as the passive one. */
	planned_move(AWAY, HOME);
	change(HOME, "PATCH", "/v1/schedules/s", "{\"keep_last\":7}");
	FOLLOWS(ask(AWAY, "GET", "/v1/schedules/s", "%s", "") == 200 &&
		document_u64(scenario.json, "keep_last") == 7);
}

static void early_move_plot(void)
{
	sites_begin();
	change(HOME, "POST", "/v1/schedules",
	       "{\"name\":\"s\",\"action\":\"backup\",\"cron\":\"0 0 29 2 *\",\"all_volumes\":true}");
	planned_move(HOME, AWAY);
	command_run(AWAY, VOLUME "/demote", "");
	change(AWAY, "PUT", "/v1/targets/t/standby", "{\"interval_s\":5}");
	FOLLOWS(ask(AWAY, "GET", "/v1/schedules/s", "%s", "") == 200);
}

TEST(the_schedules_come_although_the_other_site_serves_nothing_any_more)
{
	scenario_play(early_move_plot, 1);
}

TEST(a_schedule_that_the_new_site_never_had_stays_at_the_old_one_and_reaches_the_new)
{
	scenario_play(unknown_schedule_plot, 1);
}

/* A slot that passed before the promotion is not made up for: that would take a group of the first member alone. */
static void first_run_plot(void)
{
	follow_begin(LOOK_S);
	machines_for_each (m)
		fiber_spawn_big(m->rt, "schedules", schedules_begin, m);
	EXPECT(ask(AWAY, "POST", "/v1/schedules",
		   "{\"name\":\"s\",\"action\":\"backup\",\"cron\":\"*/10 * * * *\",\"is_group\":true,"
		   "\"all_volumes\":true}") < 300);
	for (uint32_t i = 0; i < 2; i++) {
		source_make(i);
		standby_await(i);
	}
	fiber_sleep(1300 * NS_PER_S);
	EXPECT(shows("/v1/schedules/s", "\"volume_count\":0") && !reports(HOME, "Schedule") &&
	       !reports(HOME, "BackupOverdue"));
	AWAIT(rt_wall_ns(HOME->rt) / NS_PER_S % 300 < 10);
	if (rt_wall_ns(HOME->rt) / NS_PER_S % 600 < 300)
		fiber_sleep(300 * NS_PER_S);
	for (uint32_t i = 0; i < 2; i++) {
		member_promote(source_name(i), "{" LOSSY ",\"alone\":true}"); /* each has a backup by hand */
		fiber_sleep(20 * NS_PER_S);
		EXPECT(!reports(HOME, "Schedule") && !reports(HOME, "BackupOverdue"));
	}
	EXPECT(shows("/v1/schedules/s", "\"new\":2"));
	AWAIT(shows("/v1/schedules/s", "\"ok\":2"));
}

TEST(a_restored_schedule_is_quiet_until_the_promotion_and_then_begins_with_its_next_slot)
{
	scenario_play(first_run_plot, 1);
}

/* ---- restore points: the source is AWAY, so that the standby can fail over ---- */

static struct {
	uint64_t requests, pack_reads, part_reads; /* of HOME */
	uint64_t sending_ns;			   /* that each part of AWAY takes */
	uint64_t reads_left; /* of parts, after which the target is down; 0: any number */
	enum objects_fate (*hook)(void *ctx, enum objects_op op, const char *name);
} points;

static enum objects_fate point_request_see(void *ctx, enum objects_op op, const char *name)
{
	const bool is_home = rt_control(rt_current()) != AWAY->rt,
		   is_part = is_home && op == OBJECTS_GET && strstr(name, "/points/");
	points.requests += is_home && !strstr(name, "/beats/"); /* those are for all volumes */
	points.pack_reads += is_home && op == OBJECTS_GET && strstr(name, "/packs/");
	points.part_reads += is_part;
	if (!is_home && op == OBJECTS_PUT && strstr(name, "/points/") && points.sending_ns)
		fiber_sleep(points.sending_ns);
	if (is_part && points.reads_left && !--points.reads_left)
		objects_memory_faults(scenario.store)->is_down = true;
	return points.hook(ctx, op, name);
}

static uint64_t wall_ms(void)
{
	return rt_wall_ns(AWAY->rt) / NS_PER_MS;
}

static uint64_t time_ms(const struct js *time)
{
	uint64_t wall_ns;
	return js_time(time, &wall_ns) ? wall_ns / NS_PER_MS : 0;
}

static const struct js *window_last(struct machine *site, const char *name)
{
	char path[64];
	snprintf(path, sizeof(path), "/v1/backups?volume=%s", name);
	(void)ask(site, "GET", path, "%s", "");
	const struct js *windows = js_get(scenario.json, "windows");
	return js_length(windows) ? js_at(windows, js_length(windows) - 1) : NULL;
}

/* Returns the time of a point that has the change. The last write repeats one, so that such a point follows. */
static uint64_t point_make(struct machine *site)
{
	blocks_change(site);
	const uint64_t written_ms = wall_ms();
	AWAIT(is_served(site, "v", block_write, &(uint32_t){0}));
	AWAIT(time_ms(js_get(window_last(site, "v"), "last")) >= written_ms);
	AWAIT(ask(site, "GET", "/v1/backups/v?at=latest", "%s", "") ==
	      200); /* the window may go on after it */
	return time_ms(js_get(scenario.json, "point"));
}

static uint64_t standby_point_ms(struct machine *site)
{
	EXPECT(ask(site, "GET", VOLUME "?home=true", "%s", "") == 200);
	return time_ms(js_get(js_get(js_get(scenario.json, "restore"), "standby"), "point"));
}

static void point_await(struct machine *site, uint64_t point_ms)
{
	AWAIT(standby_point_ms(site) >= point_ms);
}

static void point_schedule_make(struct machine *site)
{
	EXPECT(ask(site, "POST", "/v1/schedules",
		   "{\"name\":\"s\",\"action\":\"backup\",\"cron\":\"0 0 29 2 "
		   "*\",\"keep_last\":9,\"every_s\":10,\"volumes\":[\"v\"]}") < 300);
}

/* The volume is full, but only its first BLOCKS ever change. */
static void points_begin_with(uint32_t blocks)
{
	memset(&story, 0, sizeof(story));
	memset(&points, 0, sizeof(points));
	points.hook = objects_memory_faults(scenario.store)->hook;
	objects_memory_faults(scenario.store)->hook = point_request_see;
	world_other_start();
	fiber_spawn_big(AWAY->rt, "schedules", schedules_begin, AWAY);
	AWAIT(ask(AWAY, "POST", "/v1/volumes",
		  "{\"name\":\"v\",\"id\":\"%s\",\"size_bytes\":%u,\"pool\":\"other\"}", ID(1),
		  blocks * POOL_BLOCK_BYTES) < 300);
	content_set(&story.written, 0, blocks, ++story.version);
	for (uint32_t block = 0; block < blocks; block++)
		AWAIT(is_served(AWAY, "v", block_write, &block));
	for (int i = 0; i < 2; i++)
		EXPECT(ask(i ? HOME : AWAY, "POST", "/v1/targets",
			   "{\"name\":\"t\",\"url\":\"s3://bucket/sim\",\"encrypt\":false}") < 300);
	point_schedule_make(AWAY);
	AWAIT(window_last(AWAY, "v"));
	AWAIT(ask(HOME, "POST", "/v1/backups/v/restore",
		  "{\"name\":\"v\",\"standby\":true,\"keep_id\":true,%s}", placement()) < 300);
	point_await(HOME, point_make(AWAY));
	points.pack_reads = 0;
}

static void points_begin(void)
{
	points_begin_with(BLOCKS);
}

static void source_grow(void)
{
	EXPECT(ask(AWAY, "PATCH", VOLUME, "{\"size_bytes\":%u}", 2 * BLOCKS * POOL_BLOCK_BYTES) == 200);
	content_set(&story.written, 2 * BLOCKS - 1, 1, ++story.version);
	AWAIT(is_served(AWAY, "v", block_write, &(uint32_t){2 * BLOCKS - 1}));
}

/* What the standby has by itself, and not what a promotion would fetch. */
static void blind_promote(void)
{
	objects_memory_faults(scenario.store)->is_down = true;
	command_run(HOME, VOLUME "/promote", FORCED);
}

static void lag_plot(void)
{
	uint64_t lag_ms = 0;
	points_begin();
	objects_memory_faults(scenario.store)->latency_max_ns = 30 * NS_PER_MS;
	for (uint32_t second = 0; second < 360; second++) {
		if (second == 60)
			points.requests = points.part_reads = 0;
		if (second == 200)
			EXPECT(backup_succeeds(AWAY));
		blocks_change(AWAY);
		const uint64_t point_ms = standby_point_ms(HOME);
		lag_ms = second < 60 ? 0 : u64_max(lag_ms, wall_ms() - point_ms);
		fiber_sleep(NS_PER_S);
	}
	const uint64_t requests = points.requests, parts = points.part_reads;
	EXPECT(document_u64(standby_of("v"), "lag_s") < 18 &&
	       *document_text(standby_of("v"), "backup") == 'b');
	EXPECT(ask(HOME, "GET", VOLUME "/snapshots", "%s", "") == 200 &&
	       js_length(js_get(scenario.json, "snapshots")) <= 3);
	fiber_sleep(400 * NS_PER_S);
	points.requests = 0;
	for (uint32_t second = 0; second < 1200; second += 7) {
		EXPECT(document_u64(standby_of("v"), "lag_s") < 18);
		fiber_sleep(7 * NS_PER_S);
	}
	printf("  longest lag %llu ms; %llu requests for %llu points; %llu in 20 idle minutes\n",
	       (unsigned long long)lag_ms, (unsigned long long)requests, (unsigned long long)parts,
	       (unsigned long long)points.requests);
	const uint64_t look = 7; /* for backups, once a minute */
	EXPECT(lag_ms < 18000 && requests <= 3 * parts + 5 * look && points.requests <= 21 * (look - 1) &&
	       !points.pack_reads);
	EXPECT(!reports(HOME, "Standby"));
	blocks_change(AWAY);
	const uint64_t written_ms = wall_ms();
	point_await(HOME, written_ms);
	EXPECT(wall_ms() < written_ms + 20000);
	fiber_sleep(600 * NS_PER_S);
	const uint64_t killed_ms = wall_ms();
	machine_kill(AWAY, 0);
	fiber_sleep(10 * NS_PER_S);
	EXPECT(group_ask(",\"dry_run\":true") == 200);
	const uint64_t until_ms = time_ms(js_get(row_of(0, "plan"), "unchanged_until"));
	EXPECT(until_ms <= killed_ms && until_ms + 12000 > killed_ms);
	AWAIT(reports(HOME, "its last restore point is"));
	blind_promote();
	EXPECT(holds(HOME, "v", &story.written));
}

TEST(a_standby_stays_seconds_behind_the_points_for_few_requests_and_reads_no_backup)
{
	scenario_play(lag_plot, 1);
}

/* Every node that could run the standby has all its turns taken. */
static void busy_node_plot(void)
{
	points_begin();
	for (uint32_t i = 0; i < JOBS_RUNNING_MAX * w.machine_count; i++)
		AWAIT(call(&w.machines[i % w.machine_count], "POST", "/v1/backups/v/restore",
			   "{\"name\":\"slow%u\",\"pool\":\"%c\",\"limit_bytes_per_s\":1}", i,
			   'a' + i % w.machine_count) < 300);
	fiber_sleep(5 * NS_PER_S);
	const uint64_t made_ms = point_make(AWAY);
	point_await(HOME, made_ms);
	EXPECT(wall_ms() < made_ms + 30000);
	EXPECT(ask(HOME, "GET", "/v1/volumes/slow0", "%s", "") == 200 &&
	       document_is(js_get(scenario.json, "restore"), "state", "running"));
}

TEST(long_restores_do_not_hold_up_a_standbys_points)
{
	scenario_play(busy_node_plot, 1);
}

static int pool_fill(struct engine *e, void *)
{
	static _Alignas(RT_IO_ALIGN) uint8_t data[64 * KiB];
	int err = 0;
	memset(data, 1, sizeof(data));
	for (uint64_t offset_bytes = 0; !err; offset_bytes += sizeof(data))
		err = engine_write(e, data, offset_bytes, sizeof(data), VOL_FUA);
	return err;
}

/* The pool fills between two looks, and ends with less space than it had at the first. */
static void freed_space_plot(void)
{
	points_begin();
	looks_await("v");
	for (int i = 0; i < 2; i++)
		change(HOME, "POST", "/v1/volumes",
		       i ? "{\"name\":\"filler\",\"pool\":\"a\",\"size_bytes\":1073741824}"
			 : "{\"name\":\"stays\",\"pool\":\"a\",\"size_bytes\":1048576}");
	for (uint32_t block = 0; block < BLOCKS; block++)
		EXPECT(client_run(HOME, "stays", block_write, &block) == 0);
	EXPECT(client_run(HOME, "filler", pool_fill, nullptr) == OXE_NOSPC);
	const uint64_t made_ms = point_make(AWAY);
	AWAIT(shows("/v1/jobs", "the pool is full"));
	change(HOME, "DELETE", "/v1/volumes/filler?purge=true", "");
	const uint64_t freed_ms = wall_ms();
	point_await(HOME, made_ms);
	EXPECT(wall_ms() < freed_ms + 60'000);
}

TEST(a_standby_goes_on_soon_after_space_is_freed)
{
	scenario.is_local = true;
	scenario_play(freed_space_plot, 1);
	scenario.is_local = false;
}

static void points_off_plot(void)
{
	points_begin();
	EXPECT(ask(AWAY, "PATCH", "/v1/schedules/s", "%s",
		   scenario.variant ? "{\"is_paused\":true}" : "{\"every_s\":0}") < 300);
	fiber_sleep(1200 * NS_PER_S);
	EXPECT(!reports(HOME, "Standby"));
	EXPECT(ask(AWAY, "PATCH", "/v1/schedules/s", "{\"is_paused\":false,\"every_s\":10}") < 300);
	point_await(HOME, point_make(AWAY));
	machine_kill(AWAY, 0);
	fiber_sleep(700 * NS_PER_S);
	AWAIT(reports(HOME, "its last restore point is"));
	blind_promote();
	EXPECT(holds(HOME, "v", &story.written));
}

TEST(a_standby_is_not_behind_while_the_points_are_turned_off)
{
	scenario_play(points_off_plot, 2);
}

static void replay_fault_plot(void)
{
	points_begin();
	moments_begin(AT_RECORDS | AT_FLUSHES | AT_TARGET_READS, HOME);
	source_grow();
	point_await(HOME, point_make(AWAY));
	moments_end();
	fault_await_end();
	point_await(HOME, point_make(AWAY));
	blind_promote();
	EXPECT(holds(HOME, "v", &story.written) && !points.pack_reads);
}

TEST(a_standby_that_meets_a_fault_in_a_replay_goes_on_with_the_points)
{
	scenario_sweep(replay_fault_plot, CRASHES | KILL | PAUSE | REFUSED);
	scenario.is_local = true;
	scenario_sweep(replay_fault_plot, CRASHES);
	scenario.is_local = false;
}

static enum objects_fate home_refuse(void *ctx, enum objects_op op, const char *name)
{
	return rt_control(rt_current()) != AWAY->rt ? OBJECTS_REFUSED : points.hook(ctx, op, name);
}

#define BACKLOG 7u

/* The standby sees none of these points until the last is made. Entry 0 is what it has. */
static void backlog_make(uint64_t times_ms[BACKLOG], struct content contents[BACKLOG])
{
	objects_memory_faults(scenario.store)->hook = home_refuse;
	for (uint32_t i = 0; i < BACKLOG; i++) {
		times_ms[i] = i ? point_make(AWAY) : standby_point_ms(HOME);
		contents[i] = story.written;
	}
	objects_memory_faults(scenario.store)->hook = point_request_see;
}

static void vanishing_plot(void)
{
	static struct content contents[BACKLOG];
	uint64_t times_ms[BACKLOG];
	points_begin();
	points.reads_left = 5 + scenario.variant; /* the first four are written before these are asked for */
	backlog_make(times_ms, contents);
	AWAIT(!points.reads_left);
	story.kills = scenario.variant;
	command_run(HOME, VOLUME "/promote", FORCED);
	const uint64_t point_ms = time_ms(result("point"));
	EXPECT(js_text(result("not_caught_up")) && point_ms >= times_ms[0]);
	uint32_t i = BACKLOG - 1;
	while (times_ms[i] > point_ms)
		i--;
	EXPECT(holds(HOME, "v", &contents[i]));
}

TEST(a_standby_whose_target_vanishes_in_a_replay_is_promoted_at_a_whole_point)
{
	scenario_play(vanishing_plot, 2);
}

static const char *point_object(uint64_t point_ms)
{
	char time[32];
	size_t i = 0;
	snprintf(time, sizeof(time), "/%014llu-", (unsigned long long)point_ms);
	while (!strstr(objects_memory_name(scenario.store, i), time))
		i++;
	return objects_memory_name(scenario.store, i);
}

static void point_damage(uint64_t point_ms, enum objects_damage damage)
{
	char *name = mem_strdup(point_object(point_ms));
	EXPECT(objects_memory_damage(scenario.store, name, damage));
	free(name);
}

static void point_header_damage(uint64_t point_ms)
{
	objects_memory_peek(scenario.store, point_object(point_ms), &(size_t){})[strlen("OXBPOINT")] ^= 1;
}

/* No point follows the backup after the gap, as if the standby always looked just after one. */
static void idle_gap_plot(void)
{
	static struct content contents[BACKLOG];
	uint64_t times_ms[BACKLOG];
	points_begin();
	backlog_make(times_ms, contents);
	EXPECT(ask(AWAY, "PATCH", "/v1/schedules/s", "{\"every_s\":3600}") == 200);
	point_damage(times_ms[3], OBJECTS_REMOVE);
	fiber_sleep(5 * NS_PER_S);
	blocks_change(AWAY);
	EXPECT(backup_succeeds(AWAY));
	fiber_sleep(150 * NS_PER_S);
	blind_promote();
	EXPECT(holds(HOME, "v", &story.written));
}

TEST(a_standby_soon_goes_on_from_the_backup_after_a_gap_although_no_point_follows)
{
	scenario_play(idle_gap_plot, 1);
}

static void gap_plot(void)
{
	static struct content contents[BACKLOG];
	uint64_t times_ms[BACKLOG];
	points_begin();
	backlog_make(times_ms, contents);
	point_damage(times_ms[3], scenario.variant & 1 ? OBJECTS_FLIP_BIT : OBJECTS_REMOVE);
	point_await(HOME, times_ms[2]);
	if (scenario.variant & 2) {
		AWAIT(reports(HOME, "cannot follow: the restore point after"));
		EXPECT(backup_succeeds(AWAY));
		point_await(HOME, point_make(AWAY));
	}
	blind_promote();
	EXPECT(holds(HOME, "v", scenario.variant & 2 ? &story.written : &contents[2]));
}

TEST(a_standby_stops_before_a_gap_or_damage_and_goes_on_from_the_next_backup)
{
	scenario_play(gap_plot, 4);
}

/* The source's schedule goes, and a backup has the next change. Or a standby begins with a backup that is in no chain. */
static void outside_backup_plot(void)
{
	points_begin();
	if (scenario.variant)
		EXPECT(ask(AWAY, "POST", VOLUME "/snapshots", "{\"name\":\"old\"}") < 300);
	else
		EXPECT(ask(AWAY, "DELETE", "/v1/schedules/s", "%s", "") < 300);
	fiber_sleep(700 * NS_PER_S);
	blocks_change(AWAY);
	EXPECT(ask(AWAY, "POST", VOLUME "/backups", "{\"name\":\"outside\"%s}",
		   scenario.variant ? ",\"snapshot\":\"old\"" : "") < 300 &&
	       job_succeeds(AWAY));
	if (scenario.variant) {
		const uint64_t point_ms = point_make(AWAY);
		point_await(HOME, point_ms);
		EXPECT(!points.pack_reads);
		AWAIT(ask(HOME, "POST", "/v1/backups/v/restore", "{\"name\":\"w\",\"standby\":true,%s}",
			  placement()) < 300);
		AWAIT(time_ms(js_get(standby_of("w"), "point")) >= point_ms);
	} else {
		AWAIT(document_is(standby_of("v"), "backup", "outside") && !reports(HOME, "Standby"));
	}
	objects_memory_faults(scenario.store)->is_down = true;
	member_promote(scenario.variant ? "w" : "v", FORCED);
	EXPECT(holds(HOME, scenario.variant ? "w" : "v", &story.written));
}

TEST(a_standby_takes_a_backup_outside_the_chain_only_once_the_points_have_ended)
{
	scenario_play(outside_backup_plot, 2);
}

static const char *at_body(uint64_t at_ms)
{
	static char body[96];
	snprintf(body, sizeof(body), "{" LOSSY ",\"at\":\"%s\"}",
		 js_time_format(at_ms * NS_PER_MS, (char[JS_TIME_MAX]){0}));
	return body;
}

/* The standby is before the chosen point, or past it and a backup. */
static void chosen_point_plot(void)
{
	static struct content contents[BACKLOG];
	uint64_t times_ms[BACKLOG];
	points_begin();
	backlog_make(times_ms, contents);
	if (scenario.variant != 1) {
		source_grow();
		EXPECT(backup_succeeds(AWAY));
		point_await(HOME, point_make(AWAY));
		/* In the other variant, the standby could pass the point meanwhile. */
		EXPECT(ask(HOME, "POST", VOLUME "/promote", "%s", at_body(times_ms[0] - 3600000)) == 400 &&
		       strstr(scenario.reply, "only to a time from"));
		EXPECT(ask(HOME, "POST", VOLUME "/promote", "%s", at_body(wall_ms() + 3600000)) == 400);
	}
	moments_begin(AT_RECORDS | AT_TARGET_READS, HOME);
	command_run(HOME, VOLUME "/promote", at_body(times_ms[3] + 500));
	EXPECT(time_ms(result("point")) == times_ms[3]);
	moments_end();
	fault_await_end();
	EXPECT(holds(HOME, "v", &contents[3]) && (scenario.variant != 1 || !points.pack_reads));
}

TEST(a_standby_is_promoted_at_a_chosen_point_even_if_it_is_past_that)
{
	scenario_play(chosen_point_plot, 2);
	scenario_sweep(chosen_point_plot, POWER_CUT | KILL);
}

/* ---- what it costs to leave a chain ---- */

static struct {
	uint64_t back, gap, backup;
} read_bytes[2]; /* for a volume of 1 MiB, and one of 4 MiB */

static uint64_t home_read_bytes(void)
{
	uint64_t bytes = 0;
	machines_for_each (m)
		bytes += sim_disk_counts(sim_disk_find(m->sim_node, w.options.pool_path))->read_bytes;
	return bytes;
}

static const struct js *promoted_job(void)
{
	EXPECT(ask(HOME, "GET", "/v1/jobs?ended=true", "%s", "") == 200);
	const struct js *jobs = js_get(scenario.json, "jobs");
	for (size_t i = 0; i < js_length(jobs); i++)
		if (strstr(document_text(js_at(jobs, i), "subject"), "@promoted-"))
			return js_at(jobs, i);
	return nullptr;
}

/* Into the volume "r". */
static void backup_restore(const char *subject)
{
	char path[128], id[UUID_TEXT_LEN + 1];
	snprintf(path, sizeof(path), "/v1/backups/%s/restore", subject);
	must("POST", path, "{\"name\":\"r\",\"id\":\"" ID(9) "\",%s}", placement());
	snprintf(id, sizeof(id), "%s", replied("id"));
	job_await_done(id);
}

/* Returns what that backup has read. */
static uint64_t promoted_backup_check(const struct content *wanted)
{
	const struct js *job;
	AWAIT((job = promoted_job()) && document_is(job, "state", "done"));
	const uint64_t bytes = document_u64(js_get(job, "result"), "read_bytes");
	moments_end();
	fault_await_end();
	backup_restore(document_text(promoted_job(), "subject"));
	EXPECT(holds(HOME, "r", wanted));
	return bytes;
}

/* It meets a gap, and later goes back past a backup. */
static void reads_plot(void)
{
	static struct content contents[BACKLOG];
	uint64_t times_ms[BACKLOG];
	points_begin_with(scenario.variant ? 4 * BLOCKS : BLOCKS);
	backlog_make(times_ms, contents);
	point_damage(times_ms[3], OBJECTS_REMOVE);
	point_await(HOME, times_ms[2]);
	uint64_t before_bytes = home_read_bytes();
	EXPECT(backup_succeeds(AWAY));
	const uint64_t chosen_ms = point_make(AWAY);
	point_await(HOME, chosen_ms);
	read_bytes[scenario.variant].gap = home_read_bytes() - before_bytes;

	const struct content chosen = story.written;
	(void)point_make(AWAY);
	EXPECT(backup_succeeds(AWAY));
	point_await(HOME, point_make(AWAY));
	before_bytes = home_read_bytes();
	command_run(HOME, VOLUME "/promote", at_body(chosen_ms));
	AWAIT(document_is(promoted_job(), "state", "done"));
	read_bytes[scenario.variant].back = home_read_bytes() - before_bytes;
	read_bytes[scenario.variant].backup = promoted_backup_check(&chosen);
	EXPECT(holds(HOME, "v", &chosen));
}

TEST(a_gap_going_back_and_the_backup_after_a_promotion_read_only_what_changed)
{
	scenario_play(reads_plot, 2);
	for (size_t i = 0; i < ARRAY_COUNT(read_bytes); i++)
		printf("  %s MiB: the disks read %llu KiB at the gap, and %llu to go back and back up; the "
		       "backup has %llu\n",
		       i ? "4" : "1", (unsigned long long)(read_bytes[i].gap / KiB),
		       (unsigned long long)(read_bytes[i].back / KiB),
		       (unsigned long long)(read_bytes[i].backup / KiB));
	CHECK(read_bytes[1].gap < read_bytes[0].gap + MiB);
	CHECK(read_bytes[1].back < read_bytes[0].back + MiB);
	CHECK(read_bytes[0].backup <= 4 * 64 * KiB && read_bytes[1].backup <= 4 * 64 * KiB);
}

/* Only the points say that these blocks have changed: they are as before in the next backup. Variants 1 and 2 lose such a point. */
static void undone_plot(void)
{
	points_begin();
	EXPECT(backup_succeeds(AWAY));
	const struct content first = story.written;
	const uint64_t first_ms = point_make(AWAY);
	source_grow();
	point_await(HOME, point_make(AWAY));
	objects_memory_faults(scenario.store)->hook = home_refuse;
	for (uint32_t block = 0; block < BLOCKS; block++)
		if (story.written.blocks[block] != first.blocks[block]) {
			story.written.blocks[block] = first.blocks[block];
			AWAIT(is_served(AWAY, "v", block_write, &block));
		}
	point_damage(point_make(AWAY), OBJECTS_REMOVE);
	if (scenario.variant == 1)
		point_damage(first_ms, OBJECTS_REMOVE);
	if (scenario.variant == 2)
		point_header_damage(first_ms);
	EXPECT(backup_succeeds(AWAY));
	const uint64_t last_ms = point_make(AWAY);
	objects_memory_faults(scenario.store)->hook = point_request_see;
	moments_begin(AT_RECORDS | AT_TARGET_READS, HOME);
	point_await(HOME, last_ms);
	command_run(HOME, VOLUME "/promote", FORCED);
	(void)promoted_backup_check(&story.written);
	EXPECT(holds(HOME, "v", &story.written));
}

TEST(what_only_points_have_changed_is_put_right_after_a_gap_whatever_fails)
{
	scenario_play(undone_plot, 3);
	scenario_sweep(undone_plot, POWER_CUT | KILL | REFUSED);
}

#define SPOTS 600u /* more ranges than a backup asks for at once */

struct spots {
	uint32_t first, step; /* in chunks of a backup */
	bool are_there;
};

static int spots_visit(struct engine *e, struct spots *spots, bool writes)
{
	static _Alignas(RT_IO_ALIGN) uint64_t words[POOL_BLOCK_BYTES / sizeof(uint64_t)];
	int err = 0;
	spots->are_there = true;
	for (uint64_t i = 0; !err && i < SPOTS; i++) {
		const uint64_t offset_bytes = (spots->first + i * spots->step) * 64 * KiB;
		words[0] = writes ? offset_bytes : 0;
		err = writes ? engine_write(e, words, offset_bytes, POOL_BLOCK_BYTES, 0)
			     : engine_read(e, words, offset_bytes, POOL_BLOCK_BYTES);
		spots->are_there &= words[0] == offset_bytes;
	}
	return err ?: engine_flush(e);
}

static int spots_write(struct engine *e, void *spots)
{
	return spots_visit(e, spots, true);
}

static int spots_read(struct engine *e, void *spots)
{
	return spots_visit(e, spots, false);
}

/* The first backup has both what the points have changed, and what the new site has. In variant 1 one of the points is lost. */
static void scattered_plot(void)
{
	struct spots before = {20, 2}, after = {21, 3};
	char path[80];
	points_begin();
	EXPECT(ask(AWAY, "PATCH", VOLUME, "{\"size_bytes\":%llu}", (unsigned long long)(128 * MiB)) == 200);
	AWAIT(is_served(AWAY, "v", spots_write, &before));
	const uint64_t point_ms = point_make(AWAY);
	point_await(HOME, point_ms);
	machine_kill(AWAY, 0);
	blind_promote();
	snprintf(path, sizeof(path), "/v1/jobs/%s", document_text(promoted_job(), "id"));
	EXPECT(ask(HOME, "DELETE", path, "%s", "") < 300);
	AWAIT(document_is(promoted_job(), "state", "cancelled"));
	if (scenario.variant)
		point_header_damage(point_ms);
	objects_memory_faults(scenario.store)->is_down = false;
	AWAIT(is_served(HOME, "v", spots_write, &after));
	EXPECT(backup_succeeds(HOME));
	backup_restore(replied("subject"));
	AWAIT(is_served(HOME, "r", spots_read, &before) && is_served(HOME, "r", spots_read, &after));
	EXPECT(before.are_there && after.are_there);
}

TEST(the_first_backup_after_a_promotion_at_a_point_has_the_writes_of_both_sites)
{
	scenario_play(scattered_plot, 2);
}

/* A time shortly after the last point is accepted, since the volume may have been idle. */
static void outside_time_plot(void)
{
	static struct content contents[BACKLOG];
	uint64_t times_ms[BACKLOG];
	points_begin();
	backlog_make(times_ms, contents);
	fiber_sleep(30 * NS_PER_S);
	if (scenario.variant)
		point_damage(times_ms[3], OBJECTS_REMOVE);
	EXPECT(ask(HOME, "POST", VOLUME "/promote", "%s",
		   at_body(scenario.variant ? times_ms[4] : wall_ms() + 60000)) == 400 &&
	       strstr(scenario.reply, "only to a time from"));
	command_run(HOME, VOLUME "/promote", at_body(scenario.variant ? times_ms[2] : wall_ms()));
	EXPECT(holds(HOME, "v", scenario.variant ? &contents[2] : &story.written));
}

TEST(a_promotion_at_a_time_in_the_future_or_after_a_missing_point_is_refused)
{
	scenario_play(outside_time_plot, 2);
}

static void schedules_main(void *machine)
{
	while (!((struct machine *)machine)->is_ready)
		fiber_sleep(10 * NS_PER_MS);
	schedules_begin(machine);
}

/* Also after each restart. */
static void home_schedules_begin(struct machine *m)
{
	if (m != AWAY)
		fiber_spawn_big(m->rt, "schedules", schedules_main, m);
}

static void planned_points_plot(void)
{
	points_begin();
	point_schedule_make(HOME);
	points.sending_ns = 5 * NS_PER_S; /* a demotion must wait for its point */
	planned_move(AWAY, HOME);
	EXPECT(!points.pack_reads);
	point_await(AWAY, point_make(HOME));
	moments_begin(AT_RECORDS | AT_TARGET_CHANGES, HOME);
	planned_move(HOME, AWAY);
	moments_end();
	fault_await_end();
	point_await(HOME, point_make(AWAY));
	blind_promote();
	EXPECT(holds(HOME, "v", &story.written));
}

TEST(a_planned_move_loses_nothing_and_the_old_site_follows_the_new_ones_points)
{
	scenario.options.process_begin = home_schedules_begin;
	scenario_sweep(planned_points_plot, RESTART | POWER_CUT | KILL | REPLY_LOST);
	scenario.options.process_begin = NULL;
}

static int no_file_load(const char *name, char **text)
{
	(void)name;
	*text = NULL;
	return OXE_NOENT;
}

static int no_file_save(const char *name, const char *text)
{
	(void)name, (void)text;
	return 0;
}

static void watch_begin(void *machine)
{
	static const struct api_files files = {no_file_load, no_file_save};
	api_watch_start(((struct machine *)machine)->api, &files);
}

/* In variant 1 nobody has the volume for five minutes. */
static void quiet_move_plot(void)
{
	points_begin();
	machines_for_each (m)
		fiber_spawn_big(m->rt, "watch", watch_begin, m);
	point_schedule_make(HOME);
	command_run(AWAY, VOLUME "/demote", "");
	fiber_sleep(scenario.variant * 300 * NS_PER_S);
	command_run(HOME, VOLUME "/promote", FORCED);
	for (int i = 0; i < 90; i++, fiber_sleep(NS_PER_S)) {
		blocks_change(HOME);
		EXPECT(!reports(HOME, "PointsGap"));
	}
}

TEST(a_planned_move_is_not_reported_as_a_gap)
{
	scenario.options.process_begin = home_schedules_begin;
	scenario_play(quiet_move_plot, 2);
	scenario.options.process_begin = NULL;
}

static void moved_lag_plot(void)
{
	points_begin();
	point_schedule_make(HOME);
	planned_move(AWAY, HOME);
	const uint64_t moved_ms = wall_ms();
	point_await(AWAY, point_make(HOME));
	EXPECT(wall_ms() < moved_ms + 35000);
	planned_move(HOME, AWAY);
	const uint64_t back_ms = wall_ms();
	point_await(HOME, point_make(AWAY));
	EXPECT(wall_ms() < back_ms + 35000);
}

TEST(after_a_planned_move_the_old_site_finds_the_new_points_at_once)
{
	scenario.options.process_begin = home_schedules_begin;
	scenario_play(moved_lag_plot, 1);
	scenario.options.process_begin = NULL;
}

static void copy_await(const char *name)
{
	char path[64];
	snprintf(path, sizeof(path), "/v1/volumes/%s?home=true", name);
	AWAIT(ask(HOME, "GET", path, "%s", "") == 200 &&
	      document_is(js_get(scenario.json, "restore"), "state", "following"));
}

/* The old site goes on writing and sending. A second standby, "w", sees all of that. In variant 1 the old site's clock is behind. */
static void forced_points_plot(void)
{
	char diverged[2 * POOL_NAME_MAX];
	points_begin();
	point_schedule_make(HOME);
	AWAIT(ask(HOME, "POST", "/v1/backups/v/restore", "{\"name\":\"w\",\"standby\":true,%s}",
		  placement()) < 300);
	copy_await("w");
	if (scenario.variant)
		machines_for_each (m)
			sim_node_set_wall(m->sim_node, rt_wall_ns(AWAY->rt) + 100 * NS_PER_S);
	(void)point_make(AWAY);
	const struct content promoted = story.written;
	moments_begin(AT_RECORDS | AT_TARGET_CHANGES, HOME);
	command_run(HOME, VOLUME "/promote", FORCED);
	const uint64_t promoted_ms = time_ms(result("point"));
	EXPECT(promoted_ms && (scenario.has_struck || !js_text(result("not_announced"))));
	moments_end();
	fault_await_end();
	AWAIT(!reports(HOME, "does not know yet"));
	const uint64_t idle_ms = wall_ms();
	for (int i = 0; i < 30; i++) {
		blocks_change(AWAY);
		fiber_sleep(NS_PER_S);
		const struct js *second = standby_of("w");
		EXPECT(time_ms(js_get(second, "point")) <= promoted_ms ||
		       time_ms(js_get(second, "backup_created")) > promoted_ms);
	}
	const struct content later = story.written;
	EXPECT(!backup_succeeds(AWAY) && holds(HOME, "v", &promoted));
	AWAIT(shows("/v1/backups?volume=v", "v@promoted-"));
	(void)window_last(HOME, "v");
	const uint64_t last_ms = time_ms(js_get(js_at(js_get(scenario.json, "windows"), 0), "last"));
	EXPECT(last_ms >= promoted_ms && last_ms <= idle_ms);

	story.written = promoted;
	const uint64_t point_ms = point_make(HOME);
	AWAIT(time_ms(js_get(standby_of("w"), "point")) >= point_ms);
	command_run(AWAY, VOLUME "/demote", "");
	snprintf(diverged, sizeof(diverged), "v@%s", js_text(result("diverged_snapshot")));
	point_await(AWAY, point_ms);
	EXPECT(holds(AWAY, diverged, &later) && !reports(HOME, "Backup"));
	member_promote("w", FORCED);
	EXPECT(holds(HOME, "w", &story.written));
	planned_move(HOME, AWAY);
}

TEST(after_a_forced_promotion_at_a_point_the_old_sites_later_points_reach_no_window_or_standby)
{
	scenario.options.process_begin = home_schedules_begin;
	scenario_play(forced_points_plot, 2);
	scenario_sweep(forced_points_plot, RESTART | POWER_CUT | KILL | REPLY_LOST);
	scenario.options.process_begin = NULL;
}

static void clock_move(struct machine *m, int64_t seconds)
{
	sim_node_set_wall(m->sim_node, rt_wall_ns(m->rt) + (uint64_t)seconds * NS_PER_S);
}

static void repeat_after_step_plot(void)
{
	char job[UUID_TEXT_LEN + 1];
	sites_begin();
	planned_move(HOME, AWAY);
	clock_move(AWAY, -600);
	command_run(AWAY, VOLUME "/demote", "");
	command_run(AWAY, VOLUME "/promote", "");
	snprintf(job, sizeof(job), "%s", replied("id"));
	command_run(AWAY, VOLUME "/promote", "");
	EXPECT(strcmp(replied("id"), job) == 0);
}

static void step_after_promotion_plot(void)
{
	points_begin();
	command_run(AWAY, VOLUME "/demote", "");
	fiber_sleep(2 * NS_PER_S);
	command_run(AWAY, VOLUME "/promote", "");
	clock_move(AWAY, -600);
	blocks_change(AWAY);
	fiber_sleep(30 * NS_PER_S);
	EXPECT(ask(AWAY, "GET", "/v1/backups/v?at=latest", "%s", "") == 200);
	EXPECT(time_ms(js_get(scenario.json, "point")) <= wall_ms());
	member_promote("v", FORCED);
	EXPECT(holds(HOME, "v", &story.written));
}

TEST(points_follow_a_promotion_although_the_clock_is_set_back_just_after_it)
{
	scenario_play(step_after_promotion_plot, 3);
}

static void future_point_plot(void)
{
	char body[100];
	points_begin();
	clock_move(AWAY, 86'400);
	const uint64_t point_ms = point_make(AWAY);
	const struct content then = story.written;
	clock_move(AWAY, -86'400);
	fiber_sleep(30 * NS_PER_S);
	blocks_change(AWAY);
	command_run(AWAY, VOLUME "/demote", "");
	snprintf(body, sizeof(body), "{" LOSSY ",\"at\":\"%s\"}",
		 js_time_format(point_ms * NS_PER_MS, (char[JS_TIME_MAX]){}));
	member_promote("v", body);
	EXPECT(holds(HOME, "v", &then));
}

TEST(the_time_of_a_point_selects_it_although_a_later_hand_over_has_an_earlier_one)
{
	scenario_play(future_point_plot, 1);
}

/* The replaced site sends a few more points before it knows. */
static void stray_points_plot(void)
{
	points_begin();
	point_schedule_make(HOME);
	fiber_sleep(scenario.variant * 10 * NS_PER_S);
	member_promote("v", FORCED);
	const struct content promoted = story.written;
	blocks_change(HOME);
	EXPECT(backup_succeeds(HOME));
	fiber_sleep(3 * NS_PER_S);
	clock_move(AWAY, 86'400);
	blocks_change(AWAY);
	fiber_sleep(12 * NS_PER_S);
	story.written = promoted;
	for (int i = 0; i < 3; i++) {
		blocks_change(HOME);
		EXPECT(backup_succeeds(HOME));
		fiber_sleep(20 * NS_PER_S);
	}
	EXPECT(ask(HOME, "GET", "/v1/backups/v?at=latest", "%s", "") == 200);
}

TEST(the_last_points_of_a_replaced_site_with_a_fast_clock_are_not_taken_for_a_cut)
{
	scenario.options.process_begin = home_schedules_begin;
	scenario_play(stray_points_plot, 3);
	scenario.options.process_begin = nullptr;
}

/* While the data is out of its group, it loses the snapshot that would show which of its backups is older. */
static void rejoining_plot(void)
{
	group_begin(false);
	EXPECT(ask(AWAY, "PATCH", "/v1/schedules/s", "{\"volumes\":[\"wal\"]}") < 300);
	run_make(1);
	AWAIT(ask(AWAY, "GET", member_path("data", "/snapshots"), "%s", "") == 200 &&
	      !js_length(js_get(scenario.json, "snapshots")));
	clock_move(AWAY, -600);
	EXPECT(ask(AWAY, "PATCH", "/v1/schedules/s", "{\"volumes\":[\"data\",\"wal\"]}") < 300);
	run_make(2);
	EXPECT(group_ask("," LOSSY ",\"alone\":true") == 200);
	group_jobs_await();
	EXPECT(holds_run("data", group.runs) && holds_run("wal", group.runs));
}

TEST(a_member_that_rejoins_after_the_clock_was_set_back_gets_its_newest_run)
{
	scenario_play(rejoining_plot, 1);
}

TEST(a_repeat_gets_the_last_promotion_although_the_clock_was_set_back)
{
	scenario_play(repeat_after_step_plot, 1);
}

/* In variant 0 the source's clock is 20 s fast from before its last point, and in variant 1 the standby's is as slow after the site is lost. */
static void skew_plot()
{
	objects_memory_faults(scenario.store)->clock = rt_current();
	points_begin();
	if (!scenario.variant)
		clock_move(AWAY, 20);
	fiber_sleep(30 * NS_PER_S);
	blocks_change(AWAY);
	objects_memory_faults(scenario.store)->hook = home_refuse;
	fiber_sleep(12 * NS_PER_S);
	machine_kill(AWAY, 0);
	fiber_sleep(30 * NS_PER_S);
	if (scenario.variant)
		machines_for_each (m)
			if (m != AWAY)
				clock_move(m, -20);
	objects_memory_faults(scenario.store)->hook = point_request_see;
	command_run(HOME, VOLUME "/promote", FORCED);
	const uint64_t lag_s = document_u64(js_get(scenario.json, "result"), "lag_s");
	EXPECT(lag_s >= 30 && lag_s < 50 && holds(HOME, "v", &story.written));
}

TEST(the_targets_clock_keeps_a_lag_true_whichever_site_has_a_wrong_one)
{
	scenario_play(skew_plot, 2);
}

/* The source's clock is ten minutes fast. In variant 1 it is corrected before the site is lost. */
static void fast_clock_plot(void)
{
	points_begin();
	clock_move(AWAY, 600);
	point_await(HOME, point_make(AWAY));
	if (scenario.variant) {
		clock_move(AWAY, -600);
		blocks_change(AWAY);
	}
	fiber_sleep(100 * NS_PER_S);
	EXPECT(document_u64(standby_of("v"), "lag_s") < 40);
	machine_kill(AWAY, 0);
	fiber_sleep(40 * NS_PER_S);
	EXPECT(document_u64(standby_of("v"), "lag_s") >= 39);
	if (scenario.variant)
		objects_memory_faults(scenario.store)->is_down = true;
	command_run(HOME, VOLUME "/promote", FORCED);
	objects_memory_faults(scenario.store)->is_down = false;
	EXPECT(document_u64(js_get(scenario.json, "result"), "lag_s") >= 39 &&
	       holds(HOME, "v", &story.written));
	point_schedule_make(HOME);
	AWAIT(shows("/v1/backups?volume=v", "v@promoted-"));
	blocks_change(HOME);
	fiber_sleep(60 * NS_PER_S);
	char id[UUID_TEXT_LEN + 1];
	must("POST", "/v1/backups/v/restore", "{\"name\":\"r\",\"at\":\"latest\",%s}", placement());
	snprintf(id, sizeof(id), "%s", replied("id"));
	job_await_done(id);
	EXPECT(holds(HOME, "r", &story.written));
}

TEST(a_fast_clock_hides_no_lag_stops_no_standby_and_outdates_no_later_site)
{
	scenario.options.process_begin = home_schedules_begin;
	scenario_play(fast_clock_plot, 2);
	scenario.options.process_begin = NULL;
}

static void replaced_sender_plot(void)
{
	points_begin();
	EXPECT(backup_succeeds(AWAY));
	fiber_sleep(30 * NS_PER_S); /* the check after a backup reads the term too */
	command_run(HOME, VOLUME "/promote", FORCED);
	for (const uint64_t end_ms = wall_ms() + 61000; wall_ms() < end_ms; fiber_sleep(NS_PER_S))
		blocks_change(AWAY);
	EXPECT(reports(AWAY, "VolumeTakenOver"));
	const size_t count = objects_memory_count(scenario.store);
	for (int i = 0; i < 40; i++, fiber_sleep(NS_PER_S))
		blocks_change(AWAY);
	EXPECT(objects_memory_count(scenario.store) == count);
}

TEST(a_site_that_sends_points_learns_within_a_minute_that_it_was_replaced)
{
	scenario_play(replaced_sender_plot, 1);
}

static uint64_t member_point_ms(const char *name)
{
	return time_ms(js_get(standby_of(name), "point"));
}

/* Returns the time of a point that has the writes. */
static uint64_t group_point_make(void)
{
	members_write();
	const uint64_t written_ms = wall_ms();
	AWAIT(time_ms(js_get(window_last(AWAY, "data"), "last")) > written_ms);
	return time_ms(js_get(window_last(AWAY, "data"), "last"));
}

enum { LOG_UNSENT, LOG_UNFETCHED, GROUP_AT, GROUP_HANDED_OVER, GROUP_VARIANTS };

static void group_points_plot(void)
{
	members_make();
	EXPECT(ask(AWAY, "POST", "/v1/schedules",
		   "{\"name\":\"s\",\"action\":\"backup\",\"cron\":\"0 0 29 2 "
		   "*\",\"keep_last\":9,\"every_s\":30,"
		   "\"is_group\":true,\"volumes\":[\"data\",\"wal\"]}") < 300);
	AWAIT(window_last(AWAY, "data") && window_last(AWAY, "wal"));
	standbys_make(true, 60);
	const uint64_t first_ms = group_point_make(), second_ms = group_point_make();
	AWAIT(member_point_ms("data") == second_ms && member_point_ms("wal") == second_ms);
	if (scenario.variant <= LOG_UNFETCHED) {
		group.refused = ID(3) "/points/";
		group.refused_op = scenario.variant == LOG_UNSENT ? OBJECTS_PUT : OBJECTS_GET;
	}
	const uint64_t third_ms = group_point_make();
	AWAIT(member_point_ms("data") == third_ms);
	objects_memory_faults(scenario.store)->is_down = scenario.variant == LOG_UNFETCHED;
	for (size_t i = 0; scenario.variant == GROUP_HANDED_OVER && i < ARRAY_COUNT(member_names); i++) {
		if (!i)
			members_write();
		command_run(AWAY, member_path(member_names[i], "/demote"), "");
		group.refused = "/packs/"; /* the points must do */
		group.refused_op = OBJECTS_GET;
	}
	for (size_t i = 0; i < ARRAY_COUNT(member_names); i++) {
		member_promote(member_names[i],
			       scenario.variant == GROUP_AT && !i ? at_body(first_ms + 1000) : FORCED);
		EXPECT(scenario.variant == GROUP_HANDED_OVER
			       ? js_true(result("nothing_lost"))
			       : time_ms(result("point")) ==
					 (scenario.variant == GROUP_AT ? first_ms : second_ms));
		EXPECT(holds_run(member_names[i], scenario.variant == GROUP_AT		  ? 1
						  : scenario.variant == GROUP_HANDED_OVER ? 4
											  : 2));
	}
}

TEST(a_group_is_promoted_at_one_point_that_all_members_have)
{
	scenario_play(group_points_plot, GROUP_VARIANTS);
}

static struct {
	bool catches, holds, is_answered;
	uint32_t caught;
} slow;

static enum objects_fate listing_hold(void *ctx, enum objects_op op, const char *name)
{
	if (slow.catches && op == OBJECTS_LIST && rt_current() != AWAY->rt && strstr(name, ID(3) "/points/"))
		for (slow.caught++; slow.holds;)
			fiber_sleep(10 * NS_PER_MS);
	return group_request_see(ctx, op, name);
}

static void wal_promote_main(void *)
{
	EXPECT(ask(HOME, "POST", "/v1/volumes/wal/promote", "%s", FORCED) == 200);
	slow.is_answered = true;
}

/* The log's plan is still reading the target when the data takes over at an earlier point. */
static void overtaken_plot(void)
{
	members_make();
	objects_memory_faults(scenario.store)->hook = listing_hold;
	slow = (typeof(slow)){};
	EXPECT(ask(AWAY, "POST", "/v1/schedules",
		   "{\"name\":\"s\",\"action\":\"backup\",\"cron\":\"0 0 29 2 *\",\"keep_last\":9,"
		   "\"every_s\":30,\"is_group\":true,\"volumes\":[\"data\",\"wal\"]}") < 300);
	AWAIT(window_last(AWAY, "data") && window_last(AWAY, "wal"));
	standbys_make(false, 60);
	const uint64_t first_ms = group_point_make(), second_ms = group_point_make();
	AWAIT(member_point_ms("data") == second_ms && member_point_ms("wal") == second_ms);
	slow.catches = slow.holds = true;
	fiber_spawn_big(rt_current(), "promote", wal_promote_main, nullptr);
	fiber_sleep(NS_PER_S);
	slow.catches = false;
	member_promote("data", at_body(first_ms));
	EXPECT(slow.caught && !slow.is_answered);
	slow.holds = false;
	AWAIT(slow.is_answered);
	member_promote("wal", FORCED);
	EXPECT(holds_run("data", 1) && holds_run("wal", 1));
}

TEST(a_member_that_takes_over_while_another_is_planned_binds_that_one)
{
	scenario_play(overtaken_plot, 1);
}

static void group_clock_plot(void)
{
	members_make();
	EXPECT(ask(AWAY, "POST", "/v1/schedules",
		   "{\"name\":\"s\",\"action\":\"backup\",\"cron\":\"0 0 29 2 *\",\"every_s\":30,"
		   "\"is_group\":true,\"all_volumes\":true}") < 300);
	AWAIT(window_last(AWAY, "data") && window_last(AWAY, "wal"));
	standbys_make(true, 60);
	clock_move(AWAY, 600);
	(void)group_point_make();
	clock_move(AWAY, -600);
	fiber_sleep(40 * NS_PER_S);
	const uint64_t point_ms = group_point_make();
	fiber_sleep(20 * NS_PER_S);
	EXPECT(member_point_ms("data") >= point_ms && member_point_ms("data") < point_ms + 60000);
	AWAIT(member_point_ms("data") == member_point_ms("wal"));
	for (size_t i = 0; i < ARRAY_COUNT(member_names); i++) {
		member_promote(member_names[i], FORCED);
		EXPECT(holds_run(member_names[i], 2));
	}
}

/* It keeps the group's last point, which has a later time than its own newest. */
static void held_clock_plot(void)
{
	members_make();
	EXPECT(ask(AWAY, "POST", "/v1/schedules",
		   "{\"name\":\"s\",\"action\":\"backup\",\"cron\":\"0 0 29 2 *\",\"every_s\":30,"
		   "\"is_group\":true,\"all_volumes\":true}") < 300);
	AWAIT(window_last(AWAY, "data") && window_last(AWAY, "wal"));
	standbys_make(true, 60);
	const uint64_t first_ms = group_point_make();
	AWAIT(member_point_ms("data") == first_ms && member_point_ms("wal") == first_ms);
	group.refused = ID(3) "/points/";
	group.refused_op = OBJECTS_GET;
	members_write();
	clock_move(AWAY, -600);
	AWAIT(member_point_ms("data") < first_ms);
	objects_memory_faults(scenario.store)->is_down = true;
	member_promote("data", "{" LOSSY ",\"alone\":true}");
	EXPECT(holds_run("data", 2));
}

TEST(a_member_that_goes_alone_without_its_target_gets_its_newest_point_whatever_its_time)
{
	scenario_play(held_clock_plot, 1);
}

TEST(a_groups_points_have_one_time_and_are_followed_after_the_clock_was_set_back)
{
	scenario_play(group_clock_plot, 1);
}

static void left_member_plot(void)
{
	members_make();
	EXPECT(ask(AWAY, "POST", "/v1/schedules",
		   "{\"name\":\"s\",\"action\":\"backup\",\"cron\":\"0 0 29 2 *\",\"every_s\":30,"
		   "\"is_group\":true,\"volumes\":[\"data\",\"wal\"]}") < 300);
	AWAIT(window_last(AWAY, "data") && window_last(AWAY, "wal"));
	standbys_make(true, 60);
	(void)group_point_make();
	EXPECT(ask(AWAY, "PATCH", "/v1/schedules/s", "{\"clear_volumes\":true,\"volumes\":[\"data\"]}") ==
	       200);
	fiber_sleep(180 * NS_PER_S);
	(void)group_point_make();
	member_promote("data", FORCED);
	EXPECT(holds_run("data", 2));
}

TEST(a_member_that_has_left_between_two_runs_costs_the_others_no_point)
{
	scenario_play(left_member_plot, 1);
}

static void late_member_plot(void)
{
	members_make();
	EXPECT(ask(AWAY, "POST", "/v1/schedules",
		   "{\"name\":\"s\",\"action\":\"backup\",\"cron\":\"0 0 29 2 *\",\"every_s\":30,"
		   "\"is_group\":true,\"all_volumes\":true}") < 300);
	AWAIT(window_last(AWAY, "data") && window_last(AWAY, "wal"));
	standbys_make(true, 60);
	const uint64_t first_ms = group_point_make();
	(void)group_point_make();
	AWAIT(ask(AWAY, "POST", "/v1/volumes",
		  "{\"name\":\"late\",\"id\":\"%s\",\"size_bytes\":1048576,\"pool\":\"other\"}",
		  ID(4)) < 300);
	AWAIT(window_last(AWAY, "late"));
	AWAIT(ask(HOME, "POST", "/v1/backups/late/restore",
		  "{\"name\":\"late\",\"standby\":true,\"keep_id\":true,%s}", placement()) < 300);
	const uint64_t last_ms = group_point_make();
	AWAIT(member_point_ms("late") >= last_ms);
	for (size_t i = 0; i < ARRAY_COUNT(member_names); i++) {
		member_promote(member_names[i], at_body(first_ms + 1000));
		EXPECT(time_ms(result("point")) == first_ms && holds_run(member_names[i], 1));
	}
}

TEST(a_member_that_joined_after_the_chosen_time_costs_the_others_no_point)
{
	scenario_play(late_member_plot, 1);
}

static void joined_member_plot(void)
{
	members_make();
	EXPECT(ask(AWAY, "POST", "/v1/schedules",
		   "{\"name\":\"s\",\"action\":\"backup\",\"cron\":\"0 0 29 2 *\",\"every_s\":30,"
		   "\"is_group\":true,\"all_volumes\":true}") < 300);
	AWAIT(window_last(AWAY, "data") && window_last(AWAY, "wal"));
	AWAIT(ask(AWAY, "POST", "/v1/volumes",
		  "{\"name\":\"late\",\"id\":\"%s\",\"size_bytes\":1048576,\"pool\":\"other\"}",
		  ID(4)) < 300);
	const uint64_t joined_ns = sim_now_ns(w.sim);
	AWAIT(window_last(AWAY, "late"));
	EXPECT(sim_now_ns(w.sim) < joined_ns + 10 * NS_PER_S);
}

TEST(a_volume_that_joins_a_group_just_after_a_run_gets_another_at_once)
{
	scenario_play(joined_member_plot, 1);
}

/* The group takes a point while the demotions' backups are being sent, and only one standby fetches it. */
static void point_after_hand_over_plot(void)
{
	members_make();
	EXPECT(ask(AWAY, "POST", "/v1/schedules",
		   "{\"name\":\"s\",\"action\":\"backup\",\"cron\":\"0 0 29 2 *\",\"every_s\":30,"
		   "\"is_group\":true,\"all_volumes\":true}") < 300);
	AWAIT(window_last(AWAY, "data") && window_last(AWAY, "wal"));
	standbys_make(true, 5);
	members_write();
	group.refused = "/packs/";
	group.refused_op = OBJECTS_PUT;
	group.delays = true;
	EXPECT(ask(AWAY, "POST", "/v1/recoveries", "{\"verb\":\"demote\",\"all_volumes\":true}") == 200);
	const uint64_t demoted_ms = wall_ms();
	AWAIT(time_ms(js_get(window_last(AWAY, "data"), "last")) > demoted_ms + 1000 &&
	      time_ms(js_get(window_last(AWAY, "wal"), "last")) > demoted_ms + 1000);
	group.refused = NULL;
	for (size_t i = 0; i < ARRAY_COUNT(member_names); i++)
		command_run(AWAY, member_path(member_names[i], "/demote"), "");
	for (int i = 0; i < 100; i++, fiber_sleep(NS_PER_S / 10))
		EXPECT(ask(HOME, "POST", "/v1/recoveries",
			   "{\"verb\":\"promote\",\"all_volumes\":true,\"dry_run\":true}") == 200 &&
		       !strstr(scenario.reply, "refusal"));
}

TEST(a_point_that_follows_the_hand_over_of_a_group_does_not_displace_it)
{
	scenario_play(point_after_hand_over_plot, 1);
}

/* The backups since the hand-over are dated after the time that is asked for. */
static void fast_after_hand_over_plot(void)
{
	members_make();
	EXPECT(ask(AWAY, "POST", "/v1/schedules",
		   "{\"name\":\"s\",\"action\":\"backup\",\"cron\":\"0 0 29 2 *\",\"every_s\":30,"
		   "\"is_group\":true,\"all_volumes\":true}") < 300);
	AWAIT(window_last(AWAY, "data") && window_last(AWAY, "wal"));
	standbys_make(true, 60);
	for (size_t i = 0; i < ARRAY_COUNT(member_names); i++)
		command_run(AWAY, member_path(member_names[i], "/demote"), "");
	clock_move(AWAY, 600);
	for (size_t i = 0; i < ARRAY_COUNT(member_names); i++)
		command_run(AWAY, member_path(member_names[i], "/promote"), "");
	fiber_sleep(40 * NS_PER_S);
	clock_move(AWAY, -600);
	members_write();
	fiber_sleep(70 * NS_PER_S);
	const uint64_t at_ms = wall_ms();
	members_write();
	fiber_sleep(70 * NS_PER_S);
	for (size_t i = 0; i < ARRAY_COUNT(member_names); i++) {
		member_promote(member_names[i], at_body(at_ms));
		EXPECT(holds_run(member_names[i], 1));
	}
}

TEST(a_time_does_not_give_a_hand_over_because_a_fast_clock_has_dated_the_later_backups)
{
	scenario_play(fast_after_hand_over_plot, 1);
}

/* The clock is fast only while the members take over. */
static void fast_take_over_plot(void)
{
	group_begin(true);
	for (size_t i = 0; i < ARRAY_COUNT(member_names); i++)
		command_run(AWAY, member_path(member_names[i], "/demote"), "");
	clock_move(AWAY, 600);
	for (size_t i = 0; i < ARRAY_COUNT(member_names); i++)
		command_run(AWAY, member_path(member_names[i], "/promote"), "");
	clock_move(AWAY, -600);
	run_make(2);
	for (size_t i = 0; i < ARRAY_COUNT(member_names); i++) {
		member_promote(member_names[i], FORCED);
		EXPECT(holds_run(member_names[i], 2));
	}
}

TEST(a_groups_run_is_later_than_a_take_over_that_a_fast_clock_has_dated)
{
	scenario_play(fast_take_over_plot, 1);
}

/* Its last backup is then a take-over, which does not show that it has left. */
static void left_and_moved_plot(void)
{
	members_make();
	AWAIT(ask(AWAY, "POST", "/v1/volumes",
		  "{\"name\":\"old\",\"id\":\"%s\",\"size_bytes\":1048576,\"pool\":\"other\"}", ID(4)) < 300);
	schedule_make();
	EXPECT(ask(AWAY, "PATCH", "/v1/schedules/s", "{\"volumes\":[\"data\",\"wal\",\"old\"]}") == 200);
	run_make(3);
	standbys_make(true, 5);
	AWAIT(ask(HOME, "POST", "/v1/backups/old/restore",
		  "{\"name\":\"old\",\"standby\":true,\"keep_id\":true,\"interval_s\":5,%s}",
		  placement()) < 300);
	EXPECT(ask(AWAY, "PATCH", "/v1/schedules/s", "{\"volumes\":[\"data\",\"wal\"]}") == 200);
	command_run(AWAY, member_path("old", "/demote"), "");
	command_run(AWAY, member_path("old", "/promote"), "");
	looks_await("old");
	run_make(2);
	looks_await("wal");
	looks_await("data");
	objects_memory_faults(scenario.store)->is_down = true;
	member_promote("data", "{" LOSSY ",\"alone\":true}");
	EXPECT(holds_run("data", 2));
}

TEST(a_volume_that_has_left_its_group_and_moved_holds_no_standby_back)
{
	scenario_play(left_and_moved_plot, 1);
}

/* The volume's last backup, as the plan sees it. */
static struct recovery_content last_content(const char *id)
{
	struct objects *store;
	struct target *target;
	struct backup_list list = {};
	struct uuid volume_id;
	CHECK_OK(uuid_parse(id, &volume_id));
	CHECK_OK(objects_open(objects_memory_factory(scenario.store), rt_current(),
			      &(struct objects_location){.url = "s3://bucket/sim"}, &store, nullptr));
	CHECK_OK(target_open(store, &(struct target_options){}, &target, nullptr));
	CHECK_OK(target_list(target, &volume_id, &list, nullptr));
	const struct recovery_content c =
		recovery_content_of(RECOVERY_RESTORE, &list.backups[list.count - 1]);
	backup_list_free(&list);
	target_close(target);
	objects_close(store);
	return c;
}

/* Each site's schedule has two volumes, and both run in the same second. */
static void two_runs_plot(void)
{
	members_make();
	schedule_make();
	run_make(2);
	machines_for_each (m)
		fiber_spawn_big(m->rt, "schedules", schedules_begin, m);
	EXPECT(last_content(ID(2)).site == last_content(ID(3)).site);
	volume_make(MiB);
	change(HOME, "POST", "/v1/targets", "{\"name\":\"t\",\"url\":\"s3://bucket/sim\",\"encrypt\":false}");
	AWAIT(ask(HOME, "POST", "/v1/backups/wal/restore",
		  "{\"name\":\"wal\",\"standby\":true,\"keep_id\":true,%s}", placement()) < 300);
	AWAIT(*document_text(standby_of("wal"), "backup"));
	member_promote("wal", FORCED);
	change(HOME, "POST", "/v1/schedules",
	       "{\"name\":\"s\",\"action\":\"backup\",\"cron\":\"0 0 29 2 "
	       "*\",\"is_group\":true,\"volumes\":[\"v\",\"wal\"]}");
	fiber_sleep(10 * NS_PER_S);
	const size_t before = complete_count();
	fiber_sleep(2 * NS_PER_S - rt_wall_ns(AWAY->rt) % NS_PER_S);
	EXPECT(ask(AWAY, "POST", "/v1/schedules/s/run", "%s", "") == 200);
	EXPECT(ask(HOME, "POST", "/v1/schedules/s/run", "%s", "") == 200);
	AWAIT(complete_count() == before + 3);
	const struct recovery_content data = last_content(ID(2)), wal = last_content(ID(3));
	EXPECT(strcmp(data.instant, wal.instant) == 0 && data.group_size == 2 && wal.group_size == 2);
	EXPECT(data.site && wal.site && data.site != wal.site);
}

TEST(runs_of_one_name_and_size_say_which_site_has_made_them)
{
	scenario_play(two_runs_plot, 1);
}
