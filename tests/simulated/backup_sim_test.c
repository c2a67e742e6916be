/*
 * backup_sim_test.c: scenarios of backups on whole simulated nodes. Each checks that the target lists exactly the backups that it should, that
 * each is the volume as it was, and that nothing is left behind. `oxbow-sim --nodes` mixes backups with random faults.
 */
#include "backup/repo/repo.h"
#include "control/backup/backup.h"
#include "data/export/keyring.h"
#include "doubles/scenario.h"
#include "sim/mutant.h"
#include "sim/sim_wall.h"
#include <stdio.h>

#define URL	    "s3://bucket/sim"
#define BACKUPS_MAX 8u

static struct story {
	struct content now;
	struct backup {
		struct uuid id;
		char id_text[UUID_TEXT_LEN + 1], job_path[64], body[200];
		struct content content;
		bool is_gone, was_cancelled;
	} backups[BACKUPS_MAX];
	uint32_t count, version;
} story;

static bool is_single_writer; /* the server ignores conditions */

/* Overwrites, zeroes and grows a little. */
static void volume_change(void)
{
	const uint32_t version = ++story.version;
	content_set(&story.now, 7 * version, 3, version);
	content_set(&story.now, 60 + 17 * version, 18, 0);
	content_set(&story.now, story.now.block_count + 2, 1, version);
	content_write("v", &story.now);
}

static struct backup *backup_new(const char *fields)
{
	char id[UUID_TEXT_LEN + 1];
	assert(story.count < BACKUPS_MAX);
	struct backup *b = &story.backups[story.count++];
	*b = (struct backup){.id = rt_random_uuid(rt_current()), .content = story.now};
	memcpy(b->id_text, uuid_format(&b->id, id), sizeof(id));
	snprintf(b->job_path, sizeof(b->job_path), "/v1/jobs/%s", id);
	snprintf(b->body, sizeof(b->body), "{\"name\":\"b%u\",\"id\":\"%s\"%s}", story.count, id, fields);
	return b;
}

static bool has_its_snapshot(const struct backup *b)
{
	machines_for_each (m) {
		const struct document *d =
			m->rt && m->is_ready ? document_find_id(node_facts(m->node), DOCUMENT_JOB, &b->id)
					     : NULL;
		if (d && js_is_object(js_get(d->value, "checkpoint")))
			return true;
	}
	return false;
}

static struct backup *backup_begin(const char *fields)
{
	struct backup *b = backup_new(fields);
	must("POST", VOLUME "/backups", "%s", b->body);
	AWAIT(has_its_snapshot(b));
	return b;
}

static struct backup *backup_make(const char *fields)
{
	struct backup *b = backup_begin(fields);
	job_await_done(b->id_text);
	return b;
}

static void backup_remove(struct backup *b)
{
	char path[100];
	snprintf(path, sizeof(path), "/v1/backups/" ID(1) "@%s", b->id_text);
	must("DELETE", path, "%s", "");
	b->is_gone = true;
}

static void story_begin(void)
{
	story = (struct story){.version = 1};
	content_set(&story.now, 0, 240, 1);
	volume_make(240 * POOL_BLOCK_BYTES);
	objects_memory_faults(scenario.store)->ignores_conditions = is_single_writer;
	must("POST", "/v1/targets", "{\"name\":\"t\",\"url\":\"" URL "\",\"encrypt\":false%s}",
	     is_single_writer ? ",\"is_single_writer\":true" : "");
	EXPECT(js_true(js_get(scenario.json, "is_single_writer")) == is_single_writer);
	content_write("v", &story.now);
	backup_make("");
	volume_change();
}

/* ---- the verdict ---- */

/* The text of so long a reply is cut off. */
static bool jobs_have_ended(void)
{
	const struct js *jobs = js_get(scenario.json, "jobs");
	for (size_t i = 0; i < js_length(jobs); i++) {
		EXPECT(strcmp(document_text(js_at(jobs, i), "state"), "failed") != 0);
		if (js_get(js_at(jobs, i), "created") && !js_text(js_get(js_at(jobs, i), "ended")))
			return false;
	}
	return true;
}

static void jobs_drain(void)
{
	fiber_sleep(NS_PER_S); /* a job that ends may submit a garbage collection */
	AWAIT(shows("/v1/jobs?ended=true", "\"jobs\"") && jobs_have_ended());
}

/* The snapshots that backups took. `path` gets that of the last one. */
static size_t own_snapshots(char path[100])
{
	size_t count = 0;
	must("GET", VOLUME "/snapshots", "%s", "");
	const struct js *list = js_get(scenario.json, "snapshots");
	for (size_t i = 0; i < js_length(list); i++) {
		const char *name = document_text(js_at(list, i), "name");
		if (strncmp(name, "backup-", strlen("backup-")) != 0)
			continue;
		snprintf(path, 100, "/v1/snapshots/v@%s", name);
		count++;
	}
	return count;
}

static bool backup_is_right(struct target *target, const struct uuid *volume_id, const struct backup *b)
{
	struct content found;
	struct image *image;
	EXPECT(target_image_open(target, volume_id, &b->id, &image, NULL) == 0);
	uint64_t *data = mem_alloc(image->info.size_bytes);
	EXPECT(image_read(image, data, 0, image->info.size_bytes, NULL, NULL) == 0);
	content_parse(&found, data, image->info.size_bytes);
	free(data);
	image_close(image);
	return found.block_count == b->content.block_count && content_matches(&found, &b->content);
}

static void target_check(void)
{
	struct objects *store;
	struct target *target;
	struct backup_list list = {0};
	struct uuid volume_id;
	size_t listed_count = 0;
	CHECK_OK(uuid_parse(ID(1), &volume_id));
	CHECK_OK(objects_open(objects_memory_factory(scenario.store), rt_current(),
			      &(struct objects_location){.url = URL}, &store, NULL));
	CHECK_OK(target_open(store, &(struct target_options){0}, &target, NULL));
	CHECK_OK(target_list(target, &volume_id, &list, NULL));
	for (const struct backup *b = story.backups; b < story.backups + story.count; b++) {
		bool is_listed = false;
		for (size_t i = 0; i < list.count; i++)
			is_listed |= list.backups[i].is_complete && uuid_equal(&list.backups[i].id, &b->id);
		EXPECT(is_listed == !b->is_gone || b->was_cancelled);
		EXPECT(!is_listed || backup_is_right(target, &volume_id, b));
		listed_count += is_listed;
	}
	EXPECT(list.count == listed_count); /* none is unfinished */
	backup_list_free(&list);
	target_close(target);
	objects_close(store);
}

/* After one more backup, all are checked, and then deleted. */
static void story_end(void)
{
	char path[100];
	moments_end();
	fault_await_end();
	objects_memory_deliver_late(scenario.store);
	backup_make("");
	jobs_drain();
	target_check();
	EXPECT(own_snapshots(path) == 1);
	for (uint32_t i = 0; i < story.count; i++)
		backup_remove(&story.backups[i]);
	jobs_drain();
	for (size_t i = 0; i < objects_memory_count(scenario.store); i++)
		EXPECT(!strstr(objects_memory_name(scenario.store, i), "/packs/"));
}

/* ---- faults ---- */

static void interrupted_plot(void)
{
	story_begin();
	moments_begin(AT_TARGET_CHANGES | (scenario.fault & TARGET_FAULTS ? AT_TARGET_READS : AT_RECORDS),
		      w.machines);
	const struct backup *b = backup_begin("");
	volume_change();
	job_await_done(b->id_text);
	story_end();
}

TEST(a_backup_that_meets_a_fault_at_any_step_is_the_volume_as_it_was)
{
	scenario_sweep(interrupted_plot, NODE_FAULTS | MOVE);
	scenario_sweep(interrupted_plot, TARGET_FAULTS);
}

TEST(a_backup_of_a_local_volume_that_meets_a_fault_at_any_step_is_the_volume_as_it_was)
{
	scenario.is_local = true;
	scenario_sweep(interrupted_plot, RESTART | POWER_CUT | PAUSE | CUT);
	scenario.is_local = false;
}

TEST(a_backup_to_a_server_that_ignores_conditions_survives_a_deposed_primary_and_late_requests)
{
	is_single_writer = true;
	scenario_sweep(interrupted_plot, KILL | PAUSE | FLAKY_METASTORE | MOVE);
	scenario_sweep(interrupted_plot, REPLY_LOST | LATE);
	is_single_writer = false;
}

static void cancel_plot(void)
{
	story_begin();
	moments_begin(AT_TARGET_CHANGES, w.machines);
	struct backup *b = backup_begin("");
	AWAIT(scenario.has_struck || shows(b->job_path, "\"ended\":\""));
	int status = call(&w.machines[1], "DELETE", b->job_path, "%s", "");
	EXPECT(status / 100 == 2 || strstr(scenario.reply, "has already completed"));
	AWAIT(shows(b->job_path, "\"ended\":\""));
	b->was_cancelled = strcmp(replied("state"), "cancelled") == 0;
	volume_change();
	story_end();
}

TEST(a_backup_that_is_cancelled_at_any_step_is_whole_or_gone)
{
	scenario_sweep(cancel_plot, NO_FAULT | KILL | PAUSE | MOVE);
}

/* The second backup shares most of its data with the first. */
static void deletion_plot(void)
{
	story_begin();
	backup_make("");
	moments_begin(AT_TARGET_CHANGES, w.machines);
	backup_remove(&story.backups[0]);
	jobs_drain();
	story_end();
}

TEST(a_deletion_that_meets_a_fault_at_any_step_spares_the_other_backups)
{
	scenario_sweep(deletion_plot, RESTART | KILL | PAUSE | CUT | TARGET_FAULTS);
}

/* ---- without faults ---- */

static void history_plot(void)
{
	char path[100];
	story_begin();
	backup_make("");
	const struct js *result = js_get(scenario.json, "result");
	EXPECT(document_u64(result, "read_bytes") > 0);
	EXPECT(document_u64(result, "read_bytes") < document_u64(result, "data_bytes") / 2);

	must("POST", VOLUME "/snapshots", "{\"name\":\"s\"}");
	const struct content at_snapshot = story.now;
	volume_change();
	if (scenario.is_local) /* it goes back behind a backup, and a replicated one to its latest snapshot */
		backup_make("");
	must("POST", VOLUME "/revert", "{\"snapshot\":\"s\"}");
	story.now = at_snapshot;
	volume_change();
	backup_make("");
	backup_make(",\"snapshot\":\"s\"")->content = at_snapshot;

	volume_change();
	const struct backup *slow = backup_begin(",\"limit_bytes_per_s\":8192");
	EXPECT(own_snapshots(path) > 0 && call(w.machines, "DELETE", path, "%s", "") == 409);
	volume_change();
	backup_make(",\"keep_snapshot\":false");
	job_await_done(slow->id_text);
	volume_change();
	story_end();
}

TEST(backups_are_right_after_growth_a_revert_and_backups_of_older_snapshots_or_that_overlap)
{
	scenario_play(history_plot, 1);
	scenario.is_local = true;
	scenario_play(history_plot, 1);
	scenario.is_local = false;
}

static void lost_base_plot(void)
{
	char path[100];
	story_begin();
	if (scenario.variant == 0 && own_snapshots(path))
		must("DELETE", path, "%s", "");
	const struct backup *b = scenario.variant == 2 ? backup_begin(",\"limit_bytes_per_s\":8192") : NULL;
	if (scenario.variant > 0)
		backup_remove(&story.backups[0]);
	if (b)
		job_await_done(b->id_text);
	story_end();
}

TEST(a_backup_is_whole_if_the_last_snapshot_or_backup_is_deleted_before_or_meanwhile)
{
	scenario_play(lost_base_plot, 3);
}

/* Node c misses the first attempts, and gets the repeats while it is cut off, and as it catches up. */
static void lagging_plot(void)
{
	static const char second_target[] =
		"{\"name\":\"u\",\"id\":\"" ID(3) "\",\"url\":\"s3://bucket/other\",\"encrypt\":false}";
	struct machine *c = &w.machines[2];
	story_begin();
	fault_inject(NO_METASTORE, c);
	const struct backup *b = backup_make(",\"target\":\"t\"");
	must("POST", "/v1/targets", "%s", second_target);
	for (int status = 503; status == 503; fiber_sleep(NS_PER_S / 8)) {
		status = call(c, "POST", VOLUME "/backups", "%s", b->body);
		EXPECT(status / 100 == 2 || status == 503);
		status = call(c, "POST", "/v1/targets", "%s", second_target);
		EXPECT(status / 100 == 2 || status == 503);
	}
	must("DELETE", "/v1/targets/u", "%s", "");
	story_end();
}

TEST(a_node_whose_records_lag_gives_no_final_error_for_a_repeated_request)
{
	scenario_play(lagging_plot, 1);
}

/* ---- the status ---- */

#define HEALTH "/v1/health/cluster"

static void hours_pass(uint64_t hours)
{
	const uint64_t wall_ns = rt_wall_ns(w.machines[0].rt) + hours * 3600 * NS_PER_S;
	machines_for_each (m)
		sim_node_set_wall(m->sim_node, wall_ns);
}

static void object_remove(const char *part)
{
	for (size_t i = objects_memory_count(scenario.store); i-- > 0;) {
		char *name = mem_strdup(objects_memory_name(scenario.store, i));
		if (strstr(name, part))
			objects_memory_damage(scenario.store, name, OBJECTS_REMOVE);
		free(name);
	}
}

static void unattended_plot(void)
{
	static const char *const kinds[] = {"\"damaged\"", "\"missing\"", "\"unchecked\""};
	story_begin();
	EXPECT(shows(HEALTH, "\"backup_problem_count\":0") && *replied("backups_checked"));
	if (scenario.variant < 2)
		object_remove(scenario.variant ? "/volumes/" : "/packs/");
	objects_memory_faults(scenario.store)->is_down = scenario.variant == 2;
	hours_pass(scenario.variant == 2 ? 25 : 7);
	AWAIT(shows(HEALTH, kinds[scenario.variant]));
	EXPECT(js_true(js_get(scenario.json, "needs_attention")));
	objects_memory_faults(scenario.store)->is_down = false;
	if (scenario.variant == 0)
		backup_remove(&story.backups[0]);
	story.backups[0].is_gone = scenario.variant < 2;
	if (scenario.variant < 2)
		backup_make("");
	AWAIT(shows(HEALTH, "\"backup_problem_count\":0"));
	story_end();
}

TEST(the_status_names_lost_packs_a_vanished_backup_and_an_overdue_check_without_being_asked_to_look)
{
	scenario_play(unattended_plot, 3);
}

static enum objects_fate listings_refuse(void *ctx, enum objects_op op, const char *name)
{
	(void)ctx, (void)name;
	return op == OBJECTS_LIST ? OBJECTS_REFUSED : OBJECTS_SERVED;
}

/* Each variant has another way of failing, and another finder. */
static void unreadable_plot(void)
{
	const char *name = URL "/repo.json";
	size_t len_bytes;
	story_begin();
	const uint8_t *stored = objects_memory_peek(scenario.store, name, &len_bytes);
	void *config = memcpy(mem_alloc(len_bytes), stored, len_bytes);
	must("POST", "/v1/volumes", "{\"name\":\"new\",\"size_bytes\":4096,%s}", placement());
	if (scenario.variant == 0)
		objects_memory_set(scenario.store, name, "{", 1);
	else if (scenario.variant == 1)
		object_remove("/repo.json");
	else
		objects_memory_faults(scenario.store)->hook = listings_refuse;
	if (scenario.variant == 1)
		must("POST", "/v1/volumes/new/backups", "{\"name\":\"first\"}");
	else
		hours_pass(7);
	AWAIT(shows(HEALTH, "volume v cannot be restored from target t"));
	EXPECT(js_true(js_get(scenario.json, "needs_attention")) && !*replied("backups_checked"));
	fiber_sleep(130 * NS_PER_S); /* further attempts change nothing */
	EXPECT(shows(HEALTH, "volume v cannot be restored from target t"));

	objects_memory_set(scenario.store, name, config, len_bytes);
	objects_memory_faults(scenario.store)->hook = NULL;
	free(config);
	if (scenario.variant == 0) /* its check has failed for good, and the next is an hour away */
		must("PATCH", "/v1/targets/t", "{\"timeout_s\":5}");
	AWAIT(shows(HEALTH, "\"backup_problem_count\":0") && *replied("backups_checked"));
}

TEST(a_check_or_a_backup_that_cannot_read_the_target_fails_the_status_until_it_is_back)
{
	scenario_play(unreadable_plot, 3);
}

static void revived_job_plot(void)
{
	char pack[200] = "";
	story_begin();
	const struct backup *b = backup_begin(",\"keep_snapshot\":false,\"limit_bytes_per_s\":100000");
	const uint64_t revision = meta_memory_revision(w.store);
	job_await_done(b->id_text);
	for (size_t i = 0; i < objects_memory_count(scenario.store); i++)
		if (strstr(objects_memory_name(scenario.store, i), "/packs/00000003-0"))
			snprintf(pack, sizeof(pack), "%s", objects_memory_name(scenario.store, i));
	EXPECT(objects_memory_damage(scenario.store, pack, OBJECTS_REMOVE));
	meta_memory_outage(w.store, NS_PER_S);
	meta_memory_restore(w.store, revision);
	AWAIT(shows(b->job_path, "\"state\":\"failed\""));
	must("GET", "/v1/backups/v@b2", "%s", "");
	EXPECT(strcmp(replied("state"), "damaged") == 0);
}

TEST(a_job_that_a_restored_metastore_brings_back_does_not_delete_its_damaged_backup)
{
	scenario_play(revived_job_plot, 1);
}

static enum objects_fate pack_listings_refuse(void *ctx, enum objects_op op, const char *name)
{
	return strstr(name, "/packs") ? listings_refuse(ctx, op, name) : OBJECTS_SERVED;
}

/* Only a check lists the packs, and only a read sees this damage. */
static void rot_plot(void)
{
	static const char *const kinds[] = {"", ",\"instant\":true", ",\"standby\":true"};
	story_begin();
	size_t index = 0, len_bytes;
	while (!strstr(objects_memory_name(scenario.store, index), "/packs/"))
		index++;
	uint8_t *pack =
		objects_memory_peek(scenario.store, objects_memory_name(scenario.store, index), &len_bytes);
	memset(pack + len_bytes / 4, 0x55, 16);
	objects_memory_faults(scenario.store)->hook = pack_listings_refuse;
	must("POST", "/v1/backups/v@b1/restore", "{\"name\":\"r\"%s}", kinds[scenario.variant]);
	AWAIT(shows(HEALTH, "volume v cannot be restored from target t") &&
	      !strstr(scenario.reply, "no check has read"));
	must("DELETE", "/v1/volumes/r", "%s", "");
	objects_memory_faults(scenario.store)->hook = NULL;
	AWAIT(!shows(HEALTH, "volume v cannot be restored from target t"));
	EXPECT(strstr(scenario.reply, "volume v has 1 damaged backup"));
	backup_make("");
	backup_remove(&story.backups[0]);
	AWAIT(shows(HEALTH, "\"backup_problem_count\":0"));
}

TEST(rot_that_a_restore_has_met_is_reported_although_the_target_failed_during_its_check)
{
	scenario_play(rot_plot, 3);
}

static int no_extents(void *ctx, bool changed_only, uint64_t offset_bytes, uint64_t len_bytes,
		      struct image_range *ranges, size_t max, size_t *count)
{
	(void)ctx, (void)changed_only, (void)offset_bytes, (void)len_bytes, (void)ranges, (void)max;
	*count = 0;
	return 0;
}

/* What a copy of this cluster stores: the same volume and id, and other data. */
static void twin_backup(const struct uuid *id)
{
	struct objects *store;
	struct target *target;
	struct backup_info info = {.id = *id,
				   .snapshot_id = rt_random_uuid(rt_current()),
				   .name = "twin",
				   .volume_name = "v",
				   .size_bytes = POOL_BLOCK_BYTES,
				   .created_wall_ns = rt_wall_ns(w.machines[0].rt)};
	CHECK_OK(uuid_parse(ID(1), &info.volume_id));
	CHECK_OK(objects_open(objects_memory_factory(scenario.store), rt_current(),
			      &(struct objects_location){.url = URL}, &store, NULL));
	CHECK_OK(target_open(store, &(struct target_options){0}, &target, NULL));
	CHECK_OK(repo_backup(target, &info, &(struct repo_source){.extents = no_extents}, NULL, NULL, NULL));
	target_close(target);
	objects_close(store);
}

static void twin_plot(void)
{
	story_begin();
	const struct backup *b = backup_new(",\"origin\":\"" BACKUP_ORIGIN_SCHEDULE ID(2) "\"");
	twin_backup(&b->id);
	must("POST", VOLUME "/backups", "%s", b->body);
	AWAIT(shows(b->job_path, "\"ended\":\""));
	EXPECT(strcmp(replied("state"), "failed") == 0 && strstr(scenario.reply, "a copy of this one"));
	backup_make("");
	AWAIT(shows(HEALTH, "v@twin"));
	backup_make("");
	AWAIT(shows(HEALTH, "\"backup_problem_count\":0"));
}

TEST(the_backup_of_a_copy_of_the_cluster_is_not_taken_for_its_own_and_is_reported)
{
	scenario_play(twin_plot, 1);
}

/* Two backups hold both turns of node a when their volumes' disk hangs. A third volume is served there from node b's disk. */
static void hung_plot(void)
{
	static const char *const volumes[] = {"v", "v2", "far"};
	char job_paths[3][64], path[64];
	story_begin();
	must("POST", "/v1/volumes", "{\"name\":\"v2\",\"size_bytes\":4096,\"pool\":\"a\"}");
	must("POST", "/v1/volumes", "{\"name\":\"far\",\"size_bytes\":4096,\"copies\":\"b\"}");
	must("POST", "/v1/volumes/far/move", "{\"node\":\"a\"}");
	content_set(&story.now, 0, CONTENT_BLOCKS_MAX, 9);
	for (size_t i = 0; i < 3; i++)
		content_write(volumes[i], &story.now);
	for (size_t i = 0; i < 3; i++) {
		snprintf(path, sizeof(path), "/v1/volumes/%s/backups", volumes[i]);
		EXPECT(call(w.machines, "POST", path, "{\"name\":\"x\",\"limit_bytes_per_s\":%u}",
			    i < 2 ? 200000 : 0) /
			       100 ==
		       2);
		snprintf(job_paths[i], sizeof(job_paths[i]), "/v1/jobs/%s", replied("id"));
	}
	struct sim_disk_faults *disk =
		sim_disk_faults(sim_disk_find(w.machines[0].sim_node, WORLD_DISK_PATH));
	disk->stall_one_in = 1;
	disk->stall_ns = 60 * NS_PER_S;
	AWAIT(shows(job_paths[2], "\"state\":\"done\""));
	AWAIT(shows(job_paths[0], "has not completed a read"));
	disk->stall_one_in = 0;
	for (size_t i = 0; i < 2; i++)
		AWAIT(shows(job_paths[i], "\"state\":\"done\""));
}

static void schedules_begin(void *machine)
{
	api_schedules_start(((struct machine *)machine)->api, NULL);
}

/* Each hangs in the middle of a backup by hand, and their scheduled backups queue behind those. */
static void many_hung_plot(void)
{
	char name[16], path[64];
	story_begin();
	fiber_spawn_big(w.machines[0].rt, "schedules", schedules_begin, w.machines);
	content_set(&story.now, 0, CONTENT_BLOCKS_MAX, 9);
	must("POST", "/v1/volumes", "{\"name\":\"far\",\"size_bytes\":4096,\"copies\":\"b\"}");
	must("POST", "/v1/volumes/far/move", "{\"node\":\"a\"}");
	for (unsigned i = 0; i < 4; i++) {
		snprintf(name, sizeof(name), "h%u", i);
		snprintf(path, sizeof(path), "/v1/volumes/%s/backups", name);
		must("POST", "/v1/volumes", "{\"name\":\"%s\",\"size_bytes\":4096,\"pool\":\"a\"}", name);
		content_write(name, &story.now);
		must("POST", path, "{\"name\":\"x\",\"limit_bytes_per_s\":20000}");
	}
	must("POST", "/v1/schedules",
	     "{\"name\":\"s\",\"cron\":\"@yearly\",\"action\":\"backup\",\"volumes\":[\"h0\",\"h1\",\"h2\","
	     "\"h3\"]}");
	must("POST", "/v1/schedules/s/run", "{}");
	AWAIT(shows("/v1/schedules/s", "\"running\":2"));
	fiber_sleep(NS_PER_S);
	struct sim_disk_faults *disk =
		sim_disk_faults(sim_disk_find(w.machines[0].sim_node, WORLD_DISK_PATH));
	disk->stall_one_in = 1;
	disk->stall_ns = 1000 * NS_PER_S;
	must("PATCH", "/v1/schedules/s", "{\"all_volumes\":true}");
	for (size_t runs = 1; runs <= 3; runs++) {
		must("POST", "/v1/schedules/s/run", "{}");
		AWAIT(shows("/v1/schedules/s?brief=true", "\"ok\":1"));
		must("GET", "/v1/backups?volume=far", "%s", "");
		EXPECT(js_length(js_get(scenario.json, "backups")) == runs);
	}
	disk->stall_one_in = 0;
	fiber_sleep(disk->stall_ns);
	AWAIT(shows("/v1/schedules/s?brief=true", "\"ok\":6"));
}

TEST(volumes_that_hang_do_not_hold_up_later_runs_of_their_schedule)
{
	scenario.is_local = true;
	scenario_play(many_hung_plot, 1);
	scenario.is_local = false;
}

TEST(volumes_that_hang_do_not_hold_up_the_backups_of_others)
{
	scenario.is_local = true;
	scenario_play(hung_plot, 1);
	scenario.is_local = false;
}

static uint64_t jobs_sum(const char *kind, const char *field)
{
	uint64_t sum = 0;
	document_for_each(d, node_facts(w.machines[0].node), DOCUMENT_JOB)
	{
		if (document_is(d->value, "kind", kind))
			sum += field ? document_u64(js_get(d->value, "spec"), field) : 1;
	}
	return sum;
}

static void schedule_make(const char *fields)
{
	fiber_spawn_big(w.machines[0].rt, "schedules", schedules_begin, w.machines);
	must("POST", "/v1/schedules",
	     "{\"name\":\"s\",\"cron\":\"0 0 29 feb *\",\"action\":\"backup\",\"all_volumes\":true%s}",
	     fields);
}

static uint64_t last_count(const char *field)
{
	return document_u64(
		document_find(node_facts(w.machines[0].node), DOCUMENT_LAST_BACKUP, ID(1) "/t")->value,
		field);
}

/* Returns the share that the run has verified. */
static uint64_t schedule_run_once(void)
{
	const uint64_t count = last_count("good_count"), percent = last_count("verified_percent");
	volume_change();
	must("POST", "/v1/schedules/s/run", "{}");
	AWAIT(last_count("good_count") > count && shows("/v1/schedules/s?brief=true", "\"ok\":1"));
	jobs_drain();
	return last_count("verified_percent") - percent;
}

static void days_pass(uint64_t days)
{
	const uint64_t day_ns = 86400 * NS_PER_S;
	const uint64_t wall_ns = (rt_wall_ns(w.machines[0].rt) / day_ns + days) * day_ns + day_ns / 2;
	machines_for_each (m)
		sim_node_set_wall(m->sim_node, wall_ns);
}

static void daily_plot(void)
{
	story_begin();
	schedule_make("");
	days_pass(2);
	EXPECT(schedule_run_once() == 3);
	EXPECT(schedule_run_once() == 0);
	days_pass(2);
	EXPECT(schedule_run_once() == 3);
	EXPECT(schedule_run_once() == 0);
	must("PATCH", "/v1/schedules/s", "{\"verify_percent\":3}");
	EXPECT(schedule_run_once() == 3);
	EXPECT(schedule_run_once() == 3);
	must("PATCH", "/v1/schedules/s", "{\"verify_percent\":60,\"verifies_daily\":true}");
	EXPECT(schedule_run_once() == 0);
	days_pass(2);
	EXPECT(schedule_run_once() == 60);
}

TEST(a_schedule_verifies_its_share_once_a_day_unless_one_is_given_for_each_run)
{
	scenario.is_local = true;
	scenario_play(daily_plot, 1);
	scenario.is_local = false;
}

static void hourly_plot(void)
{
	story_begin();
	schedule_make(",\"keep_last\":1");
	for (unsigned i = 0; i < 5; i++)
		schedule_run_once();
	EXPECT(jobs_sum("collect", NULL) == 1);
	fiber_sleep(3000 * NS_PER_S);
	EXPECT(jobs_sum("collect", NULL) == 1);
	fiber_sleep(600 * NS_PER_S);
	AWAIT(jobs_sum("collect", NULL) == 2);

	/* Neither a user's deletion nor that of the volume waits for the hour. */
	jobs_drain();
	backup_remove(story.backups);
	AWAIT(jobs_sum("collect", NULL) == 3);
	schedule_run_once();
	EXPECT(jobs_sum("collect", NULL) == 3);
	must("DELETE", VOLUME "?purge=true", "%s", "");
	AWAIT(jobs_sum("collect", NULL) == 4);
}

TEST(retention_collects_once_an_hour_and_needs_no_later_run_for_that)
{
	const uint64_t limit_ns = world_limit_ns;
	world_limit_ns = 5000 * NS_PER_S;
	scenario.is_local = true;
	scenario_play(hourly_plot, 1);
	scenario.is_local = false;
	world_limit_ns = limit_ns;
}

static uint32_t data_reads;

static enum objects_fate data_read_count(void *ctx, enum objects_op op, const char *name)
{
	(void)ctx;
	data_reads += op == OBJECTS_GET && strstr(name, "/packs/") && !strstr(name, "-8000000");
	return OBJECTS_SERVED;
}

static void scattered_plot(void)
{
	story_begin();
	content_set(&story.now, 0, CONTENT_BLOCKS_MAX, 9);
	content_write("v", &story.now);
	backup_make("");
	must("POST", "/v1/backups/v/restore", "{\"name\":\"r\",\"standby\":true,\"interval_s\":1,%s}",
	     placement());
	AWAIT(shows("/v1/volumes/r", "\"backup\":\"b2\""));
	for (uint32_t block = 0; block < CONTENT_BLOCKS_MAX; block += 32) /* in every other chunk */
		content_set(&story.now, block, 1, 10);
	content_write("v", &story.now);
	data_reads = 0;
	objects_memory_faults(scenario.store)->hook = data_read_count;
	backup_make("");
	AWAIT(shows("/v1/volumes/r", "\"backup\":\"b3\""));
	EXPECT(data_reads == 2);
	must("POST", "/v1/volumes/r/promote", "{\"accept_loss\":true}");
	EXPECT(export_holds("r", &story.now));
}

TEST(a_standby_fetches_scattered_changes_in_batches)
{
	scenario_play(scattered_plot, 1);
}

static bool is_marked_empty(void)
{
	size_t len_bytes;
	return objects_memory_peek(scenario.store, URL "/names/" ID(1) ".empty", &len_bytes);
}

static void emptied_plot(void)
{
	story_begin();
	backup_remove(story.backups);
	AWAIT(is_marked_empty());
	backup_make("");
	EXPECT(!is_marked_empty() && shows("/v1/backups", "v@b2"));
}

TEST(a_volume_is_marked_as_empty_from_its_last_deletion_until_its_next_backup)
{
	scenario_play(emptied_plot, 1);
}

/* The disk of two volumes hangs before their snapshots, or in the middle of their backups. They have both of the schedule's workers. */
static void unread_plot(void)
{
	story_begin();
	must("POST", "/v1/volumes", "{\"name\":\"v2\",\"size_bytes\":4096,\"pool\":\"a\"}");
	must("POST", "/v1/volumes", "{\"name\":\"far\",\"size_bytes\":4096,\"copies\":\"b\"}");
	must("POST", "/v1/volumes/far/move", "{\"node\":\"a\"}");
	content_set(&story.now, 0, CONTENT_BLOCKS_MAX, 9);
	content_write("v", &story.now);
	content_write("v2", &story.now);
	schedule_make(",\"limit_bytes_per_s\":1000000");
	must("PATCH", "/v1/schedules/s", "{\"all_volumes\":false,\"volumes\":[\"v\",\"v2\"]}");
	struct sim_disk_faults *disk =
		sim_disk_faults(sim_disk_find(w.machines[0].sim_node, WORLD_DISK_PATH));
	disk->stall_ns = 100 * NS_PER_S;
	disk->stall_one_in = scenario.variant;
	must("POST", "/v1/schedules/s/run", "{}");
	AWAIT(jobs_sum("backup", NULL) == 3);
	fiber_sleep(scenario.variant ? 0 : NS_PER_S);
	disk->stall_one_in = 1;
	const uint64_t began_ns = sim_now_ns(w.sim);
	must("PATCH", "/v1/schedules/s", "{\"all_volumes\":true}");
	must("POST", "/v1/schedules/s/run", "{}");
	AWAIT(shows("/v1/schedules/s?brief=true", "\"ok\":1"));
	EXPECT(sim_now_ns(w.sim) - began_ns < 4 * NS_PER_S);
	EXPECT(shows("/v1/backups?volume=far", "far@s-"));
	disk->stall_one_in = 0;
	AWAIT(shows("/v1/schedules/s?brief=true", "\"ok\":3"));
}

TEST(volumes_that_cannot_be_read_give_way_to_the_others_of_a_run_at_once)
{
	scenario.is_local = true;
	scenario_play(unread_plot, 2);
	scenario.is_local = false;
}

/* Four volumes have their only replicas on a node that is gone, and their primary here. They are the first of the run. */
static void unavailable_plot(void)
{
	story_begin();
	for (int i = 0; i < 4; i++) {
		must("POST", "/v1/volumes",
		     "{\"name\":\"far%d\",\"id\":\"0000000%d-0000-4000-8000-000000000000\",\"size_bytes\":"
		     "4096,\"copies\":\"b\"}",
		     i, i + 1);
		char path[32];
		snprintf(path, sizeof(path), "/v1/volumes/far%d/move", i);
		must("POST", path, "{\"node\":\"a\"}");
	}
	schedule_make("");
	fiber_sleep(5 * NS_PER_S);
	machine_kill(&w.machines[1], 0);
	fiber_sleep(scenario.variant ? 60 * NS_PER_S : 0);
	const uint64_t began_ns = sim_now_ns(w.sim);
	must("POST", "/v1/schedules/s/run", "{}");
	AWAIT(last_count("good_count") == 2);
	EXPECT(sim_now_ns(w.sim) - began_ns < 3 * NS_PER_S); /* a run of one volume takes 2.5 s */
	machine_start(&w.machines[1]);
	AWAIT(shows("/v1/schedules/s?brief=true", "\"ok\":5"));
}

TEST(unavailable_volumes_delay_no_other_of_a_run)
{
	scenario.is_local = true;
	scenario_play(unavailable_plot, 2);
	scenario.is_local = false;
}

static bool is_key_missing;

/* Only node a has a key, so the target's passphrase is not wrapped, and stays usable. */
static void keys_load(void *machine, bool is_urgent, struct keyring *out, char *words)
{
	const uint8_t key[MASTER_KEY_BYTES] = {0xff};
	(void)is_urgent;
	words[0] = '\0';
	CHECK(is_key_missing || machine != w.machines ||
	      !keyring_parse(out, MASTER_KEY_DEFAULT_NAME, key, sizeof(key)));
}

/* Node a starts again without its master key, and with more backups of encrypted volumes than it has turns. */
static void keyless_plot(void)
{
	static const char *const volumes[] = {"e1", "e2", "e3"};
	char job_paths[3][64], path[64];
	struct content large = {0};
	story = (struct story){0};
	volume_make(POOL_BLOCK_BYTES);
	volume_change();
	must("POST", "/v1/targets", "{\"name\":\"t\",\"url\":\"" URL "\",\"passphrase\":\"the only one\"}");
	content_set(&large, 0, CONTENT_BLOCKS_MAX, 9);
	for (size_t i = 0; i < 3; i++) {
		must("POST", "/v1/volumes", "{\"name\":\"%s\",\"size_bytes\":4096,\"encrypted\":true,%s}",
		     volumes[i], placement());
		content_write(volumes[i], &large);
	}
	for (size_t i = 0; i < 3; i++) {
		snprintf(path, sizeof(path), "/v1/volumes/%s/backups", volumes[i]);
		must("POST", path, "{\"name\":\"x\",\"limit_bytes_per_s\":200000}");
		snprintf(job_paths[i], sizeof(job_paths[i]), "/v1/jobs/%s", replied("id"));
	}
	is_key_missing = true;
	fault_inject(RESTART, w.machines);
	fault_await_end();
	backup_make("");
	for (size_t i = 0; i < 3; i++)
		AWAIT(shows(job_paths[i], "master key"));
	must("POST", "/v1/backups/v@b1/restore", "{\"name\":\"r\"}");
	EXPECT(export_holds("r", &story.now));
	is_key_missing = false;
}

TEST(volumes_whose_key_is_missing_do_not_hold_up_the_backups_of_others)
{
	scenario.is_local = true;
	scenario.options.master_keys_load = keys_load;
	scenario_play(keyless_plot, 1);
	scenario.options.master_keys_load = NULL;
	scenario.is_local = false;
}

TEST(each_planted_bug_is_caught_by_the_check_that_is_there_for_it)
{
	scenario_catch(BACKUP_MUTANT_MISSES_ZEROES, history_plot, 0, 0, "backup_is_right");
	scenario_catch(BACKUP_MUTANT_SNAPSHOTS_STAY, history_plot, 0, 0, "own_snapshots(path) == 1");
	scenario_catch(JOB_MUTANT_STAYS, interrupted_plot, 0, MOVE, "never");
	scenario_catch(BACKUP_MUTANT_RESUMED_IS_DONE, interrupted_plot, 0, MOVE, "is_listed ==");
}
