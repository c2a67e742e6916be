/* restore_repeat_sim_test.c: restores with ids that are used again, repeated requests, and sources that are replaced under a job. */
#include "doubles/restore_story.h"

/* ---- ids that are used again ---- */

static bool first_backup_has_checkpoint(void)
{
	struct uuid volume_id, backup_id;
	struct incomplete marker;
	EXPECT(uuid_parse(ID(1), &volume_id) == 0 && uuid_parse(ID(3), &backup_id) == 0);
	machines_for_each (m)
		if (engines_incomplete_get(m->engines, &volume_id, &marker))
			return uuid_equal(&marker.source_id, &backup_id) && marker.done_bytes > 0;
	return false;
}

/* In the variant, the marker was taken for a third backup. */
static void resumed_restore_plot(void)
{
	static const char restore[] = "/v1/backups/src@b0/restore", slow[] = "\"limit_bytes_per_s\":100000";
	story_begin();
	for (uint32_t v = 0; v < VERSIONS; v++) {
		story.versions[v].block_count = 1000;
		content_set(&story.versions[v], 0, 1000, v + 1);
	}
	backup_make(0);
	job_expire("/v1/jobs/" ID(3));
	if (scenario.variant) {
		backup_make(2);
		must("POST", "/v1/backups/src@b2/restore",
		     "{\"name\":\"v\",\"id\":\"" ID(1) "\",\"job_id\":\"" ID(7) "\",%s,%s}", slow,
		     placement());
		must("DELETE", "/v1/jobs/" ID(7), "%s", "");
		AWAIT(call(w.machines, "POST", "/v1/volumes/v/restore",
			   "{\"backup\":\"src@b0\",\"job_id\":\"" JOB "\",%s}", slow) /
			      100 ==
		      2);
	} else {
		must("POST", restore, "{" NEW ",%s,%s}", slow, placement());
	}
	AWAIT(first_backup_has_checkpoint());
	must("DELETE", "/v1/jobs/" JOB, "%s", "");
	AWAIT(call(w.machines, "DELETE", "/v1/backups/src@b0", "%s", "") / 100 == 2);
	content_write("src", &story.versions[1]);
	must("POST", "/v1/volumes/src/backups", "{\"name\":\"b0\",\"id\":\"" ID(3) "\"}");
	job_await_done(ID(3));
	if (!scenario.variant) {
		EXPECT(call(w.machines, "POST", restore, "{\"name\":\"v\",%s}", placement()) == 409);
		EXPECT(strstr(scenario.reply, "from another backup"));
		must("DELETE", "/v1/volumes/v", "%s", "");
	}
	must("POST", restore, "{\"name\":\"v\",\"job_id\":\"" ID(6) "\",%s}", placement());
	job_await_done(ID(6));
	EXPECT(export_holds("v", &story.versions[1]));
}

TEST(a_restore_does_not_resume_from_a_new_backup_that_has_the_id_of_its_own)
{
	scenario_play(resumed_restore_plot, 2);
}

/* The fixture of a dated marker: the two hashes in its id are stored, so their functions must not change. */
TEST(a_marker_of_release_0_3_0_still_knows_its_backup)
{
	const uint64_t created_wall_ns = 1767225611430336878;
	struct volume_io io = {0};
	struct uuid backup_id, other_id;
	CHECK_OK(uuid_parse("fe3fac82-4cc6-48d3-8c8a-973b5d292da1", &io.marker.snapshot_id));
	CHECK_OK(uuid_parse("03000000-0000-4000-8000-000000000000", &backup_id));
	CHECK_OK(uuid_parse(ID(4), &other_id));
	CHECK_EQ(volume_io_date_compare(&io, incarnation_of(backup_id, created_wall_ns)), MARKER_DATE_SAME);
	CHECK_EQ(volume_io_date_compare(&io, incarnation_of(backup_id, created_wall_ns + 1)),
		 MARKER_DATE_OTHER);
	CHECK_EQ(volume_io_date_compare(&io, incarnation_of(other_id, created_wall_ns)), MARKER_DATE_UNKNOWN);
}

static void replaced_volume_plot(void)
{
	static const char restore[] = "/v1/backups/src@b0/restore",
			  volume[] = "\"name\":\"v\",\"id\":\"" ID(1) "\"";
	story_begin();
	backup_make(0);
	must("POST", restore, "{" NEW ",%s}", placement());
	job_await_done(JOB);
	EXPECT(call(w.machines, "POST", restore, "{%s,%s}", volume, placement()) == 200);
	must("DELETE", VOLUME, "%s", "");
	fiber_sleep(5 * NS_PER_S);
	volume_make(POOL_BLOCK_BYTES);
	EXPECT(call(w.machines, "POST", restore, "{%s,%s}", volume, placement()) == 409);
	machines_for_each (m)
		AWAIT(call(m, "POST", restore, "{" NEW ",%s}", placement()) == 409);
}

TEST(an_empty_volume_does_not_count_as_restored_because_a_deleted_one_with_its_id_was)
{
	scenario_play(replaced_volume_plot, 1);
}

/* The former primary has no replica, and its connections to the other pools stay open. */
static void reused_volume_id_plot(void)
{
	static const char volume[] =
		"\"name\":\"v\",\"id\":\"" ID(1) "\",\"size_bytes\":4096,\"copies\":\"b,c\"";
	story_begin();
	must("POST", "/v1/volumes", "{%s,\"node\":\"a\"}", volume);
	content_write("v", &story.versions[0]);
	fault_inject(scenario.variant ? CUT : PAUSE, w.machines);
	fiber_sleep(2 * FAIL_OVER_NS);
	AWAIT(call(&w.machines[1], "DELETE", VOLUME, "%s", "") / 100 == 2);
	AWAIT(call(&w.machines[1], "POST", "/v1/volumes", "{%s,\"node\":\"b\"}", volume) / 100 == 2);
	fault_await_end();
	EXPECT(export_holds("v", &(struct content){0}));
}

TEST(a_volume_gets_its_replicas_although_the_primary_of_a_deleted_one_with_its_id_is_still_connected)
{
	scenario_play(reused_volume_id_plot, 2);
}

static void outdated_client_main(void *has_ended)
{
	static _Alignas(RT_IO_ALIGN) uint8_t block[POOL_BLOCK_BYTES] = {1};
	struct engine *e;
	EXPECT(!engine_connect(w.machines[0].engines, &(struct engine_ref){.name = "v"},
			       &(struct engine_client){0}, &e));
	EXPECT(!engine_wait(e, rt_now_ns(rt_current()) + NS_PER_S));
	while (engine_write(e, block, 0, sizeof(block), 0) == 0)
		fiber_sleep(NS_PER_S / 4);
	engine_close(e);
	*(bool *)has_ended = true;
}

static void outdated_client_plot(void)
{
	static const char volume[] =
		"{\"name\":\"v\",\"id\":\"" ID(1) "\",\"size_bytes\":4096,\"copies\":\"b,c\",\"node\":\"b\"}";
	bool has_ended = false;
	must("POST", "/v1/volumes", "%s", volume);
	fiber_sleep(NS_PER_S);
	fiber_spawn_big(w.machines[0].rt, "client", outdated_client_main, &has_ended);
	fiber_sleep(2 * NS_PER_S);
	sim_node_pause(w.machines[0].sim_node);
	if (scenario.variant) /* the new volume seems older than the deleted one */
		sim_node_set_wall(w.machines[1].sim_node, rt_wall_ns(w.machines[1].rt) - 3600 * NS_PER_S);
	AWAIT(call(&w.machines[1], "DELETE", VOLUME, "%s", "") / 100 == 2);
	AWAIT(call(&w.machines[1], "POST", "/v1/volumes", "%s", volume) / 100 == 2);
	sim_node_resume(w.machines[0].sim_node);
	fiber_sleep(FAULT_NS);
	EXPECT(export_holds("v", &(struct content){0}));
	AWAIT(has_ended);
}

TEST(a_client_that_missed_the_deletion_of_its_volume_does_not_write_to_the_next_one_with_its_id)
{
	scenario_play(outdated_client_plot, 2);
}

static int replaced_snapshot_read(struct engine *e, void *step)
{
	struct content found;
	*(int *)step = 1;
	AWAIT(*(int *)step == 2);
	EXPECT(content_read(e, &found) == OXE_NOENT);
	return 0;
}

static void snapshot_replace(void *step)
{
	AWAIT(*(int *)step == 1);
	must("DELETE", "/v1/snapshots/v@s", "%s", "");
	content_write("v", &story.versions[1]);
	must("POST", VOLUME "/snapshots", "{\"name\":\"s\",\"id\":\"" ID(5) "\"}");
	EXPECT(export_holds("v@s", &story.versions[1]));
	*(int *)step = 2;
}

static void open_snapshot_plot(void)
{
	int step = 0;
	story_begin();
	volume_make(POOL_BLOCK_BYTES);
	content_write("v", &story.versions[0]);
	must("POST", VOLUME "/snapshots", "{\"name\":\"s\",\"id\":\"" ID(5) "\"}");
	fiber_spawn_big(rt_current(), "user", snapshot_replace, &step);
	client_insist("v@s", replaced_snapshot_read, &step);
}

TEST(a_client_of_a_deleted_snapshot_does_not_read_the_next_one_with_its_id)
{
	scenario_play(open_snapshot_plot, 1);
}

static void snapshot_client_main(void *step)
{
	struct content found;
	struct engine *e;
	EXPECT(!engine_connect(w.machines[0].engines, &(struct engine_ref){.name = "v@s"},
			       &(struct engine_client){0}, &e));
	EXPECT(!engine_wait(e, rt_now_ns(rt_current()) + 5 * NS_PER_S));
	*(int *)step = 1;
	AWAIT(*(int *)step == 2);
	const int err = content_read(e, &found);
	EXPECT(scenario.variant ? !err && content_matches(&found, &story.versions[0])
				: err == ENGINE_OUTDATED);
	engine_close(e);
	*(int *)step = 3;
}

/* In the variant the snapshot stays, and so does its client. */
static void moved_snapshot_plot(void)
{
	static const char snapshot[] = "{\"name\":\"s\",\"id\":\"" ID(5) "\"}";
	int step = 0;
	story_begin();
	volume_make(POOL_BLOCK_BYTES);
	content_write("v", &story.versions[0]);
	must("POST", VOLUME "/snapshots", "%s", snapshot);
	fiber_spawn_big(w.machines[0].rt, "client", snapshot_client_main, &step);
	AWAIT(step == 1);
	content_write("v", &story.versions[1]);
	if (!scenario.variant) {
		must("DELETE", "/v1/snapshots/v@s", "%s", "");
		must("POST", VOLUME "/snapshots", "%s", snapshot);
	}
	must("POST", VOLUME "/move", "{\"node\":\"b\"}");
	step = 2;
	AWAIT(step == 3);
}

TEST(a_client_of_a_deleted_snapshot_does_not_follow_a_move_to_the_next_one_with_its_id)
{
	scenario_play(moved_snapshot_plot, 2);
}

/* ---- repeated requests ---- */

/* Every node gives that status, once it has caught up. */
static void all_answer(int status, const char *path, const char *body)
{
	machines_for_each (m) {
		int found;
		AWAIT((found = call(m, "POST", path, "%s", body)) < 500);
		EXPECT(found == status);
	}
}

static void repeated_backup_plot(void)
{
	static const char backups[] = "/v1/volumes/src/backups",
			  request[] = "{\"name\":\"b0\",\"id\":\"" ID(3) "\"}";
	story_begin();
	backup_make(0);
	all_answer(200, backups, request);
	if (scenario.variant == 0) {
		must("DELETE", "/v1/backups/src@b0", "%s", "");
		all_answer(409, backups, request);
		job_expire("/v1/jobs/" ID(3));
		EXPECT(must("POST", backups, "%s", request) == 201);
		job_await_done(ID(3));
		const struct document *last =
			document_next(node_facts(w.machines[2].node), DOCUMENT_LAST_BACKUP, NULL);
		EXPECT(document_u64(last->value, "good_count") == 2);
	} else if (scenario.variant == 1) {
		must("POST", "/v1/volumes/src/snapshots", "{\"name\":\"s\"}");
		all_answer(409, backups, "{\"name\":\"b0\",\"snapshot\":\"s\",\"id\":\"" ID(3) "\"}");
		job_expire("/v1/jobs/" ID(3));
		all_answer(409, backups, "{\"name\":\"other\",\"id\":\"" ID(3) "\"}");
	} else {
		must("DELETE", "/v1/volumes/src", "%s", "");
		must("POST", "/v1/volumes", "{\"name\":\"src\",\"size_bytes\":4096,\"copies\":\"c\"}");
		all_answer(409, backups, request);
	}
}

TEST(a_repeated_backup_succeeds_only_while_the_target_has_what_it_asks_for)
{
	scenario_play(repeated_backup_plot, 3);
}

static void repeated_restore_plot(void)
{
	static const char restore[] = "/v1/backups/src@b0/restore", request[] = "{" NEW ",\"replicas\":2}";
	story_begin();
	backup_make(0);
	job_expire("/v1/jobs/" ID(3));
	must("POST", restore, "%s", request);
	job_await_done(JOB);
	all_answer(200, restore, request);
	if (scenario.variant == 0) {
		backup_make(1);
		all_answer(409, "/v1/backups/src@b1/restore", request);
		all_answer(409, restore, "{\"name\":\"w\",\"job_id\":\"" JOB "\"}");
		all_answer(409, restore, "{" NEW ",\"replicas\":3}");
		all_answer(409, "/v1/volumes/src/restore", "{\"backup\":\"src@b0\",\"job_id\":\"" JOB "\"}");
	} else if (scenario.variant == 1) {
		must("DELETE", VOLUME, "%s", "");
		all_answer(409, restore, request);
	} else {
		must("DELETE", "/v1/backups/src@b0", "%s", "");
		all_answer(200, restore, request);
		must("POST", "/v1/volumes/src/backups", "{\"name\":\"b0\",\"id\":\"" ID(3) "\"}");
		job_await_done(ID(3));
		all_answer(409, restore, request);
	}
}

TEST(a_repeated_restore_succeeds_only_while_its_volume_has_the_backup_that_it_names)
{
	scenario_play(repeated_restore_plot, 3);
}

static void volume_replace(void)
{
	must("DELETE", VOLUME, "%s", "");
	machines_for_each (m)
		AWAIT(list_empty(&node_facts(m->node)->reaps));
	volume_make(POOL_BLOCK_BYTES);
}

static void repeated_promotion_plot(void)
{
	story_begin();
	backup_make(0);
	must("POST", "/v1/backups/src/restore", "{" NEW ",\"standby\":true,%s}", placement());
	AWAIT(standby_shows("backup", "b0"));
	EXPECT(standby_promote(0));
	volume_replace();
	all_answer(400, VOLUME "/promote", "");
}

TEST(a_volume_does_not_count_as_promoted_because_a_deleted_one_with_its_id_was)
{
	scenario_play(repeated_promotion_plot, 1);
}

static void silent_source_plot(void)
{
	story_begin();
	backup_make(0);
	for (unsigned i = 5; i < 7; i++) {
		char id[UUID_TEXT_LEN + 1];
		must("POST", "/v1/volumes/src/backups", "{\"name\":\"n%u\",\"origin\":\"nightly\"}", i);
		snprintf(id, sizeof(id), "%s", replied("id"));
		job_await_done(id);
	}
	must("POST", "/v1/backups/src/restore", "{" NEW ",\"standby\":true,%s}", placement());
	AWAIT(standby_shows("backup", "n6") && shows(VOLUME, "\"behind\":null"));
	machines_for_each (m)
		sim_node_set_wall(m->sim_node, rt_wall_ns(m->rt) + 5 * 86400ull * NS_PER_S);
	AWAIT(shows(VOLUME, "scheduled backups have stopped: the last one is 5 days old"));
}

TEST(a_standby_is_behind_once_the_scheduled_backups_of_its_source_have_stopped)
{
	scenario_play(silent_source_plot, 1);
}

static void repeated_creation_plot(void)
{
#define CREATION "{\"name\":\"v\",\"id\":\"" ID(1) "\",\"size_bytes\":4096,"
	must("POST", "/v1/volumes", CREATION "\"replicas\":1}");
	all_answer(200, "/v1/volumes", CREATION "\"replicas\":1}");
	EXPECT(!strstr(scenario.reply, "differences"));
	all_answer(409, "/v1/volumes", CREATION "\"replicas\":3}");
	all_answer(409, "/v1/volumes", CREATION "\"replicas\":1,\"tags\":\"ssd\"}");
	must("PATCH", VOLUME "/wish", "{\"replicas\":2}");
	all_answer(200, "/v1/volumes", CREATION "\"replicas\":1}");
	EXPECT(strstr(scenario.reply, "\"differences\":\"replicas is 2, not 1\""));
}

TEST(a_repeated_creation_with_other_settings_is_refused_and_the_original_one_is_told_of_changes)
{
	scenario_play(repeated_creation_plot, 1);
}

static void repeated_clone_plot(void)
{
	static const char snapshot[] = "{\"name\":\"s\",\"id\":\"" ID(5) "\"}",
			  clone[] = "{\"name\":\"clone\",\"id\":\"" ID(6) "\"}";
	volume_make(POOL_BLOCK_BYTES);
	must("POST", VOLUME "/snapshots", "%s", snapshot);
	must("POST", "/v1/snapshots/v@s/clone", "%s", clone);
	all_answer(200, "/v1/snapshots/v@s/clone", clone);
	must("DELETE", "/v1/snapshots/v@s", "%s", "");
	must("POST", VOLUME "/snapshots", "%s", snapshot);
	all_answer(409, "/v1/snapshots/v@s/clone", clone);
	EXPECT(call(w.machines, "POST", "/v1/volumes",
		    "{\"name\":\"clone\",\"id\":\"" ID(6) "\",\"size_bytes\":4096,%s}", placement()) == 409);
}

TEST(a_clone_of_a_deleted_snapshot_passes_neither_for_one_of_the_next_with_its_id_nor_for_an_empty_volume)
{
	scenario_play(repeated_clone_plot, 1);
	scenario.is_local = true;
	scenario_play(repeated_clone_plot, 1);
	scenario.is_local = false;
}

static void empty_clone_plot(void)
{
	static const char clone[] = "{\"name\":\"clone\",\"id\":\"" ID(6) "\"}",
			  full[] = "{\"name\":\"full\",\"id\":\"" ID(7) "\",\"full_copy\":true}";
	story_begin();
	volume_make(POOL_BLOCK_BYTES);
	content_write("v", &story.versions[0]);
	must("POST", VOLUME "/snapshots", "{\"name\":\"s\"}");
	must("POST", "/v1/volumes", "{\"name\":\"clone\",\"id\":\"" ID(6) "\",\"size_bytes\":%llu,%s}",
	     (unsigned long long)story.versions[0].block_count * POOL_BLOCK_BYTES, placement());
	EXPECT(call(w.machines, "POST", "/v1/snapshots/v@s/clone", "%s", clone) == 409);
	EXPECT(call(w.machines, "POST", "/v1/snapshots/v@none/clone", "%s", clone) == 404);
	must("POST", "/v1/snapshots/v@s/clone", "%s", full);
	AWAIT(shows("/v1/volumes/full", "\"is_clone\":false"));
	EXPECT(call(w.machines, "POST", "/v1/snapshots/v@s/clone", "%s", full) == 200);
	must("DELETE", "/v1/snapshots/v@s", "%s", "");
	EXPECT(call(w.machines, "POST", "/v1/snapshots/v@s/clone", "%s", full) == 200);
}

TEST(an_empty_volume_does_not_pass_for_a_flattened_clone)
{
	scenario.is_local = true;
	scenario_play(empty_clone_plot, 1);
	scenario.is_local = false;
}

static void repeated_revert_plot(void)
{
#define REVERT_TO(name) "{\"snapshot\":\"" name "\",\"head_id\":\"" ID(6) "\"}"
	scenario.is_local = scenario.variant;
	story_begin();
	volume_make(POOL_BLOCK_BYTES);
	must("POST", VOLUME "/snapshots", "{\"name\":\"old\",\"id\":\"" ID(5) "\"}");
	EXPECT(call(w.machines, "POST", VOLUME "/snapshots", "{\"name\":\"x\",\"id\":\"" ID(5) "\"}") == 409);
	EXPECT(must("POST", VOLUME "/snapshots", "{\"name\":\"old\",\"id\":\"" ID(5) "\"}") == 200);
	content_write("v", &story.versions[0]);
	must("POST", VOLUME "/snapshots", "{\"name\":\"s\"}");
	must("POST", VOLUME "/revert", REVERT_TO("s"));
	content_write("v", &story.versions[1]);
	if (!scenario.is_local) {
		must("POST", VOLUME "/snapshots", "{\"name\":\"later\"}");
		must("POST", VOLUME "/move", "{\"node\":\"b\"}");
		all_answer(409, VOLUME "/revert", REVERT_TO("later"));
	}
	int status;
	AWAIT((status = call(w.machines, "POST", VOLUME "/revert", REVERT_TO("old"))) < 500);
	EXPECT(status == 409 && strstr(scenario.reply, "to another snapshot"));
	must("POST", VOLUME "/revert", REVERT_TO("s"));
	EXPECT(export_holds("v", &story.versions[1]));
	scenario.is_local = false;
}

TEST(the_id_of_a_revert_or_a_snapshot_does_not_make_another_request_a_repeat)
{
	scenario_play(repeated_revert_plot, 2);
}

/* A scenario's requests are too short to carry a block. */
static void import_write_main(void *is_done)
{
	static _Alignas(RT_IO_ALIGN) const uint8_t block[POOL_BLOCK_BYTES] = {1};
	struct node_why why;
	struct volume_io io;
	struct uuid id;
	EXPECT(uuid_parse(ID(1), &id) == 0 && volume_io_open(w.machines[0].node, &id, &io, &why) == 0);
	EXPECT(paced_write(&io, block, 0, sizeof(block), true) == 0 && volume_io_flush(&io) == 0);
	*(bool *)is_done = true;
}

static void repeated_import_plot(void)
{
#define IMPORTED "{\"name\":\"v\",\"id\":\"" ID(1) "\",\"size_bytes\":4096,"
	char request[200];
	bool is_written = false;
	const struct content zeroes = {.block_count = 1};
	scenario.is_local = scenario.variant;
	must("POST", "/v1/imports", IMPORTED "%s}", placement());
	fiber_spawn_big(w.machines[0].rt, "write", import_write_main, &is_written);
	AWAIT(is_written);
	machine_kill(&w.machines[2], 0);
	EXPECT(must("POST", "/v1/imports", IMPORTED "%s,\"restart\":true}", placement()) == 200);
	must("POST", "/v1/imports/" ID(1) "/commit", "%s", "");
	machine_start(&w.machines[2]);
	EXPECT(export_holds("v", &zeroes));

	snprintf(request, sizeof(request), IMPORTED "%s,\"restart\":true}", placement());
	all_answer(409, "/v1/imports", request);
	EXPECT(strstr(scenario.reply, "AlreadyImported"));
	all_answer(409, "/v1/imports", IMPORTED "\"pool\":\"b\"}");
	EXPECT(strstr(scenario.reply, "its pools are not b"));
	all_answer(409, "/v1/imports", IMPORTED "\"block_size_bytes\":4096}");
	EXPECT(strstr(scenario.reply, "its block size is 512, not 4096"));
	all_answer(409, "/v1/volumes", IMPORTED "\"encrypted\":true}");
	EXPECT(strstr(scenario.reply, "is not encrypted"));
	scenario.is_local = false;
}

TEST(a_repeated_import_starts_again_without_a_replica_and_is_compared_once_it_has_finished)
{
	scenario_play(repeated_import_plot, 2);
}

static void schedules_join(void *machine)
{
	api_schedules_start(((struct machine *)machine)->api, NULL);
}

static void missed_backup_plot(void)
{
	story_begin();
	backup_make(0);
	machines_for_each (m)
		fiber_spawn_big(m->rt, "join", schedules_join, m);
	must("POST", "/v1/schedules",
	     "{\"name\":\"s\",\"action\":\"backup\",\"cron\":\"@hourly\",\"volumes\":[\"src\"]}");
	must("POST", "/v1/schedules/s/run", "%s", "");
	AWAIT(shows("/v1/schedules/s", "\"last_made\":\"s-"));
	must("DELETE", "/v1/schedules/s", "%s", "");
	must("POST", "/v1/backups/src/restore", "{" NEW ",\"standby\":true,%s}", placement());
	for (unsigned step = 0; step < 3; step++) {
		fiber_sleep(120 * NS_PER_S); /* it looks every minute */
		EXPECT(step == 2 || shows(VOLUME, "\"behind\":null"));
		machines_for_each (m)
			sim_node_set_wall(m->sim_node, rt_wall_ns(m->rt) + 2700 * NS_PER_S);
	}
	AWAIT(shows(VOLUME, "scheduled backups have stopped: the last one is 2 hours old"));
}

TEST(a_standby_is_behind_one_period_after_its_source_has_missed_a_backup)
{
	scenario_play(missed_backup_plot, 1);
}

/* The deletion cannot reach the metastore, and the next volume is there before its records expire. */
static void leftover_records_plot(void)
{
	volume_make(POOL_BLOCK_BYTES);
	must("PATCH", VOLUME "/labels", "{\"labels\":{\"tier\":\"gold\"}}");
	must("POST", VOLUME "/scrub", "%s", "{}");
	AWAIT(shows(VOLUME, "\"clean\""));
	fiber_spawn_big(w.machines[0].rt, "join", schedules_join, w.machines);
	must("POST", "/v1/schedules",
	     "{\"name\":\"s\",\"action\":\"snapshot\",\"cron\":\"0 2 1 6 *\",\"all_volumes\":true}");
	must("POST", "/v1/schedules/s/run", "%s", "");
	AWAIT(shows("/v1/schedules/s", "\"last_made\":\"s-"));
	fault_inject(NO_METASTORE, w.machines);
	AWAIT(!node_meta_is_usable(w.machines->node));
	must("DELETE", VOLUME, "%s", "");
	fault_await_end();
	AWAIT(node_meta_is_usable(w.machines->node));
	volume_make(POOL_BLOCK_BYTES);
	EXPECT(document_count(node_facts(w.machines->node), DOCUMENT_SCRUB) == 1);
	EXPECT(document_count(node_facts(w.machines->node), DOCUMENT_SCHEDULE_RUN) == 1);
	EXPECT(shows("/v1/schedules/s", ID(1)) && !strstr(scenario.reply, "\"last_made\":\"s-"));
	EXPECT(shows(VOLUME, "labels") && !strstr(scenario.reply, "gold") &&
	       !strstr(scenario.reply, "\"clean\""));
}

TEST(a_volume_does_not_get_the_labels_the_scrub_or_the_scheduled_runs_of_a_deleted_one_with_its_id)
{
	scenario.is_local = true;
	scenario_play(leftover_records_plot, 1);
	scenario.is_local = false;
}

static void repeated_group_plot(void)
{
	static const char group[] = "{\"name\":\"g\",\"volumes\":[\"v\"],\"id\":\"" ID(5) "\"}";
	volume_make(POOL_BLOCK_BYTES);
	must("POST", "/v1/snapshot-groups", "%s", group);
	all_answer(200, "/v1/snapshot-groups", group);
	volume_replace();
	all_answer(409, "/v1/snapshot-groups", group);
}

TEST(a_group_snapshot_of_a_deleted_volume_does_not_pass_for_one_of_the_next_with_its_id)
{
	scenario_play(repeated_group_plot, 1);
}

static void repeated_settings_plot(void)
{
#define TARGET	 "{\"name\":\"t\",\"id\":\"" ID(5) "\",\"encrypt\":false,\"url\":\"s3://bucket/"
#define SCHEDULE "{\"name\":\"n\",\"id\":\"" ID(6) "\",\"action\":\"snapshot\",\"volumes\":[\"v\"],\"cron\":"
#define IMPORT	 "{\"name\":\"i\",\"id\":\"" ID(7) "\",\"size_bytes\":"
	static const struct {
		const char *path, *first, *other;
	} requests[] = {
		{"/v1/targets", TARGET "sim\"}", TARGET "other\"}"},
		{"/v1/targets", TARGET "sim\"}", TARGET "sim\",\"is_read_only\":true}"},
		{"/v1/targets", TARGET "sim\"}",
		 "{\"name\":\"u\",\"id\":\"" ID(5) "\",\"url\":\"s3://bucket/other\",\"encrypt\":false}"},
		{"/v1/schedules", SCHEDULE "\"0 3 * * *\"}", SCHEDULE "\"0 4 * * *\"}"},
		{"/v1/imports", IMPORT "4096,\"replicas\":1}", IMPORT "8192,\"replicas\":1}"}};
	volume_make(POOL_BLOCK_BYTES);
	must("POST", requests[scenario.variant].path, "%s", requests[scenario.variant].first);
	all_answer(200, requests[scenario.variant].path, requests[scenario.variant].first);
	all_answer(409, requests[scenario.variant].path, requests[scenario.variant].other);
}

TEST(the_id_of_a_target_a_schedule_or_an_import_does_not_make_another_request_a_repeat)
{
	scenario_play(repeated_settings_plot, 5);
}

static void retry_after_update_plot(void)
{
	static const struct {
		const char *path, *first, *own_path, *update, *kept;
	} requests[] = {
		{"/v1/targets", TARGET "sim\",\"endpoint\":\"http://old\"}", "/v1/targets/t",
		 "{\"endpoint\":\"http://new\"}", "http://new"},
		{"/v1/schedules", SCHEDULE "\"0 3 * * *\"}", "/v1/schedules/n", "{\"cron\":\"0 4 * * *\"}",
		 "0 4 * * *"},
		{"/v1/schedules", SCHEDULE "\"0 3 * * *\"}", "/v1/volumes/v", "{\"name\":\"w\"}", NULL}};
	const uint32_t i = scenario.variant;
	volume_make(POOL_BLOCK_BYTES);
	must("POST", requests[i].path, "%s", requests[i].first);
	must("PATCH", requests[i].own_path, "%s", requests[i].update);
	all_answer(200, requests[i].path, requests[i].first);
	EXPECT(strstr(scenario.reply, "with other settings, and keeps them"));
	EXPECT(!requests[i].kept || shows(requests[i].own_path, requests[i].kept));
	if (i == 0)
		all_answer(409, "/v1/targets", TARGET "sim\",\"immutable_s\":86400}");
	if (i == 2) /* a volume's new name explains no other difference */
		all_answer(409, "/v1/schedules", SCHEDULE "\"0 4 * * *\"}");
}

TEST(the_request_that_made_a_target_or_a_schedule_succeeds_after_an_update_and_undoes_nothing)
{
	scenario_play(retry_after_update_plot, 3);
}

/* ---- sources that are replaced under a job ---- */

static struct js *job_record_get(const char *id)
{
	return js_copy(document_find(node_facts(w.machines[2].node), DOCUMENT_JOB, id)->value);
}

struct record_put {
	const char *id;
	struct js *record;
};

static void record_put_main(void *arg)
{
	struct record_put *put = arg;
	struct node *n = w.machines[2].node;
	struct node_why why;
	EXPECT(document_put(n, DOCUMENT_JOB, put->id, put->record,
			    document_find(node_facts(n), DOCUMENT_JOB, put->id)->revision, &why) == 0);
	put->record = NULL;
}

/* Takes `record`. */
static void job_record_put(const char *id, struct js *record)
{
	struct record_put put = {id, record};
	fiber_spawn_big(w.machines[2].rt, "put", record_put_main, &put);
	AWAIT(!put.record);
}

/* Both versions are dense, and differ everywhere. */
static void dense_backup_make(void)
{
	story_begin();
	for (uint32_t v = 0; v < 2; v++)
		content_set(&story.versions[v], 0, 1000, v + 1);
	must("PUT", "/v1/jobs/rate", "{\"bytes_per_s\":0}");
	backup_make(0);
	job_expire("/v1/jobs/" ID(3));
}

/* Node a is down meanwhile. Another cluster deletes the backup, so this one cannot refuse that. */
static void backup_replace(bool is_job_of_0_2_0, const char *name)
{
	machine_kill(w.machines, 0);
	scenario.is_local = false; /* so that requests go to the other nodes */
	fiber_sleep(FAULT_NS);
	if (is_job_of_0_2_0) {
		struct js *record = job_record_get(JOB);
		js_set(js_get(record, "spec"), "backup_created_ms", js_null());
		js_set(js_get(record, "spec"), "volume_created_ms", js_null());
		job_record_put(JOB, record);
	}
	world_other_start();
	AWAIT(call(&w.other, "POST", "/v1/targets",
		   "{\"name\":\"t\",\"url\":\"s3://bucket/sim\",\"is_read_only\":false}") == 201);
	EXPECT(call(&w.other, "DELETE", "/v1/backups/src@b0", "%s", "") == 204);
	content_write("src", &story.versions[1]);
	must("POST", "/v1/volumes/src/backups", "{\"name\":\"%s\",\"id\":\"" ID(3) "\"}", name);
	job_await_done(ID(3));
	scenario.is_local = true;
	machine_start(w.machines);
}

/* A marker without a time, as release 0.2.0 takes it. */
static void undated_mark_main(void *kind)
{
	struct uuid volume_id, backup_id;
	struct node_why why;
	struct volume_io io;
	EXPECT(uuid_parse(ID(1), &volume_id) == 0 && uuid_parse(ID(3), &backup_id) == 0);
	EXPECT(volume_io_open(w.machines[0].node, &volume_id, &io, &why) == 0);
	EXPECT(volume_io_mark(&io, *(enum incomplete_kind *)kind, &backup_id, &why) == 0);
	*(enum incomplete_kind *)kind = INCOMPLETE_UNKNOWN;
}

static void undated_volume_make(enum incomplete_kind kind)
{
	volume_make(1000 * POOL_BLOCK_BYTES);
	fiber_spawn_big(w.machines[0].rt, "mark", undated_mark_main, &kind);
	AWAIT(kind == INCOMPLETE_UNKNOWN);
}

/* In the variants the source's clock hides that the backup is a later one. In the second, its name shows it. */
static void replaced_backup_plot(void)
{
	dense_backup_make();
	undated_volume_make(INCOMPLETE_RESTORE);
	must("POST", "/v1/backups/src@b0/restore", "{" NEW ",\"limit_bytes_per_s\":200000,%s}", placement());
	AWAIT(first_backup_has_checkpoint());
	if (scenario.variant)
		sim_node_set_wall(w.machines[2].sim_node, rt_wall_ns(w.machines[2].rt) - 3600 * NS_PER_S);
	backup_replace(true, scenario.variant == 2 ? "other" : "b0");
	AWAIT(shows("/v1/jobs/" JOB, "\"ended\":\""));
	EXPECT(strcmp(replied("state"), scenario.variant == 1 ? "done" : "failed") == 0);
	EXPECT(scenario.variant != 1 || export_holds("v", &story.versions[1]));
}

TEST(a_restore_that_release_0_2_0_began_does_not_mix_two_backups_with_one_id)
{
	scenario.is_local = true;
	scenario_play(replaced_backup_plot, 3);
	scenario.is_local = false;
}

static int last_block_read(struct engine *e, void *err)
{
	static _Alignas(RT_IO_ALIGN) uint8_t block[POOL_BLOCK_BYTES];
	*(int *)err = engine_read(e, block, 999 * POOL_BLOCK_BYTES, sizeof(block));
	return 0;
}

static int sector_write(struct engine *e, void *unused)
{
	static _Alignas(RT_IO_ALIGN) const uint8_t sector[512] = {1};
	(void)unused;
	return engine_write(e, sector, 999 * POOL_BLOCK_BYTES, sizeof(sector), 0);
}

/* In variant 1, release 0.2.0 began it. In variant 2, it is cancelled before the rest is declared lost. */
static void replaced_instant_plot(void)
{
	static const char restore[] = "/v1/backups/src@b0/restore";
	char job[UUID_TEXT_LEN + 1];
	int err;
	dense_backup_make();
	if (scenario.variant == 1)
		undated_volume_make(INCOMPLETE_INSTANT);
	must("POST", restore, "{" NEW ",\"instant\":true,\"limit_bytes_per_s\":200000,%s}", placement());
	AWAIT(first_backup_has_checkpoint());
	backup_replace(scenario.variant == 1, "b0");
	AWAIT(shows("/v1/jobs/" JOB, "--instant --skip-damaged"));
	client_insist("v", sector_write, NULL); /* the rest of its block is nowhere */
	if (scenario.variant == 2) {
		must("DELETE", "/v1/jobs/" JOB, "%s", "");
		AWAIT(shows("/v1/jobs/" JOB, "cancelled"));
	}
	EXPECT(call(w.machines, "POST", restore, "{\"name\":\"v\",\"instant\":true}") == 409);
	EXPECT(call(w.machines, "POST", restore, "{\"name\":\"v\",\"instant\":true,\"skip_damaged\":true}") /
		       100 ==
	       2);
	snprintf(job, sizeof(job), "%s", replied("id"));
	job_await_done(job);
	EXPECT(document_u64(js_get(scenario.json, "result"), "damaged_bytes") > 0);
	client_insist("v", last_block_read, &err);
	EXPECT(err == OXE_IO);
}

TEST(an_instant_restore_whose_backup_was_replaced_ends_once_the_rest_is_declared_lost)
{
	scenario.is_local = true;
	scenario_play(replaced_instant_plot, 3);
	scenario.is_local = false;
}

/* The job's record comes back as a restored metastore brings it. */
static void revived_backup_plot(void)
{
	static const char snapshot[] = "{\"name\":\"s\",\"id\":\"" ID(5) "\"}";
	dense_backup_make();
	content_write("src", &story.versions[1]);
	must("POST", "/v1/volumes/src/snapshots", "%s", snapshot);
	must("POST", "/v1/volumes/src/backups",
	     "{\"name\":\"b\",\"snapshot\":\"s\",\"id\":\"" JOB "\",\"limit_bytes_per_s\":100000}");
	struct js *record = job_record_get(JOB);
	EXPECT(js_get(record, "checkpoint"));
	must("DELETE", "/v1/jobs/" JOB, "%s", "");
	AWAIT(shows("/v1/jobs/" JOB, "\"ended\":\""));
	must("DELETE", "/v1/snapshots/src@s", "%s", "");
	content_write("src", &story.versions[0]);
	must("POST", "/v1/volumes/src/snapshots", "%s", snapshot);
	job_record_put(JOB, record);
	AWAIT(shows("/v1/jobs/" JOB, "\"ended\":\"") && strcmp(replied("state"), "cancelled") != 0);
	EXPECT(strstr(replied("message"), "its snapshot was deleted"));
}

TEST(a_backup_does_not_go_on_from_a_new_snapshot_that_has_the_id_of_its_own)
{
	scenario_play(revived_backup_plot, 1);
}
