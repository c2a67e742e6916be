/* conditions_backups_test.c: the rows of the table of conditions about backups and schedules begin and end in all outputs. */
#include "doubles/watched.h"

#include <stdio.h>

#define ALONE	.machine_count = 1
#define FAULTS	objects_memory_faults(scenario.store)
#define NIGHTLY "/v1/schedules/nightly"

static void volume_and_target_make(void)
{
	volume_make(MiB);
	EXPECT(volume_fill(A, "v", 0, 256 * KiB) == 0);
	target_add();
}

static void backup_begin(const char *name)
{
	must("POST", VOLUME "/backups", "{\"name\":\"%s\"}", name);
}

static void backup_make(const char *name)
{
	char id[UUID_TEXT_LEN + 1];
	backup_begin(name);
	snprintf(id, sizeof(id), "%s", replied("id"));
	job_await_done(id);
}

static void nightly_add(const char *more)
{
	must("POST", "/v1/schedules",
	     "{\"name\":\"nightly\",\"action\":\"backup\",\"cron\":\"0 2 * * *\",\"keep_last\":3,%s}", more);
}

static void clocks_advance_to_hour(int64_t hour)
{
	const int64_t now_s = (int64_t)(rt_wall_ns(rt_current()) / NS_PER_S);
	clocks_advance(DAY_S - (now_s - hour * HOUR_S) % DAY_S);
}

/* ---- the target's objects ---- */

static struct {
	char *name;
	uint8_t *data;
	size_t len_bytes;
} taken[64];
static size_t taken_count;

/* Those whose name has `part`. */
static void objects_take(const char *part)
{
	for (size_t i = objects_memory_count(scenario.store); i-- > 0;) {
		if (!strstr(objects_memory_name(scenario.store, i), part))
			continue;
		CHECK(taken_count < ARRAY_COUNT(taken));
		typeof(&taken[0]) t = &taken[taken_count++];
		t->name = mem_strdup(objects_memory_name(scenario.store, i));
		const uint8_t *data = objects_memory_peek(scenario.store, t->name, &t->len_bytes);
		t->data = memcpy(mem_alloc(t->len_bytes), data, t->len_bytes);
		objects_memory_damage(scenario.store, t->name, OBJECTS_REMOVE);
	}
	CHECK(taken_count > 0);
}

static void objects_put_back(bool is_wanted)
{
	while (taken_count > 0) {
		typeof(&taken[0]) t = &taken[--taken_count];
		if (is_wanted)
			objects_memory_set(scenario.store, t->name, t->data, t->len_bytes);
		free(t->name);
		free(t->data);
	}
}

static bool target_hangs;

/* As a file server does that has gone: the request neither ends nor fails. */
static enum objects_fate request_hang(void *ctx, enum objects_op op, const char *name)
{
	(void)ctx;
	(void)op;
	(void)name;
	while (target_hangs)
		fiber_sleep(NS_PER_S);
	return OBJECTS_SERVED;
}

/* ---- targets ---- */

WATCHED(a_volume_without_a_backup_gets_advice_and_an_old_backup_is_told, ALONE)
{
	volume_and_target_make();
	condition_begins("NoBackup");
	backup_make("one");
	condition_ends("NoBackup");
	clocks_advance(34 * DAY_S);
	fiber_sleep(120 * NS_PER_S);
	all_stays_quiet();
	clocks_advance(2 * DAY_S);
	condition_begins("BackupOld");
	backup_make("two");
	condition_ends("BackupOld");
}

WATCHED(a_target_that_hangs_is_told, ALONE)
{
	volume_and_target_make();
	FAULTS->hook = request_hang;
	must("POST", VOLUME "/backups", "{\"name\":\"one\",\"limit_bytes_per_s\":65536}");
	target_hangs = true;
	condition_begins("TargetUnreachable");
	target_hangs = false;
	condition_ends("TargetUnreachable");
}

WATCHED(a_backup_that_waits_for_its_target_is_told, ALONE)
{
	volume_and_target_make();
	backup_begin("one");
	FAULTS->is_down = true;
	condition_begins("BackupWaiting");
	FAULTS->is_down = false;
	condition_ends("BackupWaiting");
}

WATCHED(a_missing_backup_folder_is_one_condition_and_one_message)
{
	volume_and_target_make();
	volume_add("other", MiB, "\"replicas\":3");
	nightly_add("\"all_volumes\":true");
	clocks_advance_to_hour(2);
	fiber_sleep(60 * NS_PER_S);
	all_stays_quiet();
	objects_take("");
	clocks_advance(7 * HOUR_S);
	condition_begins("BackupUnreadable");
	clocks_advance_to_hour(2);
	fiber_sleep(300 * NS_PER_S);
	EXPECT(shows("/v1/health/cluster", "") && js_length(js_get(scenario.json, "failing_schedules")) == 1);
	conditions_become("BackupUnreadable target/t");
	messages_were(1, 1);
	/* Once the night's backup is overdue, the same cause has become worse. */
	clocks_advance(7 * HOUR_S);
	conditions_become("BackupUnreadable target/t");
	messages_were(2, 2);
	objects_put_back(true);
	condition_ends("BackupUnreadable");
}

WATCHED(backups_that_go_unchecked_are_told, ALONE)
{
	volume_and_target_make();
	backup_make("one");
	FAULTS->hook = request_hang;
	target_hangs = true;
	clocks_advance(2 * DAY_S);
	condition_begins("BackupUnchecked");
	target_hangs = false;
	condition_ends("BackupUnchecked");
}

/* ---- backups ---- */

static void backup_fail(void)
{
	volume_and_target_make();
	fiber_sleep(30 * NS_PER_S);
	blocks_damage(A, 1);
	backup_begin("one");
	AWAIT(shows("/v1/jobs?ended=true", "\"state\":\"failed\""));
	EXPECT(volume_fill(A, "v", 0, 256 * KiB) == 0);
	must("POST", VOLUME "/scrub", "{}");
	AWAIT(shows("/v1/pools/a", "\"uncleared_errors\":1"));
	must("DELETE", "/v1/pool-records/a/errors", "%s", "");
	clocks_advance(10 * MINUTE_S);
}

WATCHED(a_failed_backup_is_told_until_the_next_succeeds, ALONE)
{
	backup_fail();
	condition_begins("BackupFailed");
	backup_make("two");
	condition_ends("BackupFailed");
}

WATCHED(a_failed_backup_is_forgotten_with_its_target, ALONE)
{
	backup_fail();
	condition_begins("BackupFailed");
	must("DELETE", "/v1/targets/t", "%s", "");
	condition_ends("BackupFailed");
}

WATCHED(a_damaged_backup_is_told_until_it_is_deleted, ALONE)
{
	volume_and_target_make();
	backup_make("one");
	objects_take("/packs/");
	objects_put_back(false);
	clocks_advance(7 * HOUR_S);
	condition_begins("BackupDamaged");
	must("DELETE", "/v1/backups/v@one", "%s", "");
	condition_ends("BackupDamaged");
}

WATCHED(a_backup_that_vanishes_is_told_until_the_next, ALONE)
{
	volume_and_target_make();
	backup_make("one");
	objects_take("/volumes/");
	objects_put_back(false);
	clocks_advance(7 * HOUR_S);
	condition_begins("BackupMissing");
	backup_make("two");
	condition_ends("BackupMissing");
}

WATCHED(a_backup_by_a_copy_of_the_cluster_is_told, ALONE)
{
	volume_and_target_make();
	backup_make("one");
	world_other_start();
	AWAIT(call(&w.other, "POST", "/v1/volumes",
		   "{\"name\":\"v\",\"id\":\"" ID(1) "\",\"size_bytes\":1048576,\"pool\":\"other\"}") == 201);
	AWAIT(call(&w.other, "POST", "/v1/targets",
		   "{\"name\":\"t\",\"url\":\"s3://bucket/sim\",\"encrypt\":false}") == 201);
	AWAIT(call(&w.other, "POST", VOLUME "/backups", "{\"name\":\"theirs\"}") / 100 == 2);
	AWAIT(shows("/v1/backups/v@theirs", "\"state\":\"complete\""));
	backup_make("two");
	condition_begins("BackupForeign");
	backup_make("three");
	condition_ends("BackupForeign");
}

WATCHED(a_volume_that_another_cluster_has_taken_over_is_told_within_a_minute_of_the_start, ALONE)
{
	volume_and_target_make();
	backup_make("one");
	world_other_start();
	AWAIT(call(&w.other, "POST", "/v1/targets",
		   "{\"name\":\"t\",\"url\":\"s3://bucket/sim\",\"encrypt\":false}") == 201);
	AWAIT(call(&w.other, "POST", "/v1/backups/v/restore",
		   "{\"name\":\"v\",\"standby\":true,\"keep_id\":true,\"pool\":\"other\"}") == 201);
	machine_kill(A, 0);
	AWAIT(call(&w.other, "POST", VOLUME "/promote", "{\"accept_loss\":true}") == 200 &&
	      *replied("ended"));
	machine_start(A);
	const uint64_t started_ns = sim_now_ns(w.sim);
	AWAIT(shows("/v1/health/cluster", "was taken over by cluster other"));
	EXPECT(sim_now_ns(w.sim) - started_ns < 60 * NS_PER_S);
	condition_begins("VolumeTakenOver");
	AWAIT(shows("/v1/health/cluster", "It has no writes since its last backup"));
	EXPECT(volume_fill(A, "v", 0, 256 * KiB) == 0); /* F3 */
	AWAIT(shows("/v1/health/cluster", "It has 256 KiB of writes since its last backup"));
	EXPECT(call(A, "DELETE", "/v1/backups/v@one", "%s", "") == 409);
	must("DELETE", VOLUME, "%s", "");
	condition_ends("VolumeTakenOver");
	for (size_t i = 0; i < objects_memory_count(scenario.store); i++)
		EXPECT(!strstr(objects_memory_name(scenario.store, i), ".deleted"));
}

WATCHED(a_hand_over_that_the_other_cluster_has_passed_over_is_told, ALONE)
{
	volume_and_target_make();
	backup_make("one");
	world_other_start();
	AWAIT(call(&w.other, "POST", "/v1/targets",
		   "{\"name\":\"t\",\"url\":\"s3://bucket/sim\",\"encrypt\":false}") == 201);
	AWAIT(call(&w.other, "POST", "/v1/backups/v/restore",
		   "{\"name\":\"v\",\"standby\":true,\"keep_id\":true,\"pool\":\"other\"}") == 201);
	AWAIT(call(A, "POST", VOLUME "/demote", "%s", "") == 200 && *replied("ended"));
	AWAIT(call(&w.other, "POST", VOLUME "/promote", "{\"at\":\"one\",\"accept_loss\":true}") == 200 &&
	      *replied("ended"));
	AWAIT(shows("/v1/health/cluster", "v@diverged-"));
	char path[64];
	snprintf(path, sizeof(path), "/v1/snapshots/%.26s", strstr(scenario.reply, "v@diverged-"));
	condition_begins("HandOverPassedOver");
	must("DELETE", path, "%s", "");
	condition_ends("HandOverPassedOver");
}

/* ---- restores ---- */

WATCHED(a_standby_that_cannot_follow_is_told, ALONE)
{
	volume_and_target_make();
	backup_make("one");
	must("POST", "/v1/backups/v/restore", "{\"name\":\"standby\",\"standby\":true,\"interval_s\":2}");
	all_stays_quiet();
	FAULTS->is_down = true;
	condition_begins("StandbyBehind");
	FAULTS->is_down = false;
	condition_ends("StandbyBehind");
}

WATCHED(a_volume_without_a_standby_and_a_standby_without_a_volume_are_told, ALONE)
{
	world_other_start();
	AWAIT(call(&w.other, "POST", "/v1/volumes",
		   "{\"name\":\"v\",\"id\":\"" ID(1) "\",\"size_bytes\":1048576,\"pool\":\"other\"}") == 201);
	AWAIT(call(&w.other, "POST", "/v1/targets",
		   "{\"name\":\"t\",\"url\":\"s3://bucket/sim\",\"encrypt\":false}") == 201);
	AWAIT(call(&w.other, "POST", VOLUME "/backups", "{\"name\":\"theirs\"}") / 100 == 2);
	must("POST", "/v1/targets", "{\"name\":\"t\",\"url\":\"s3://bucket/sim\",\"encrypt\":false}");
	must("PUT", "/v1/targets/t/standby", "{\"interval_s\":2,\"replicas\":2}");
	condition_begins("StandbyMissing");
	must("PUT", "/v1/targets/t/standby", "{\"interval_s\":2}");
	condition_ends("StandbyMissing");
	AWAIT(call(&w.other, "DELETE", VOLUME, "%s", "") / 100 == 2);
	condition_begins("StandbySourceDeleted");
	volume_remove("v");
	condition_ends("StandbySourceDeleted");
	FAULTS->is_down = true;
	condition_begins("StandbyMissing");
	FAULTS->is_down = false;
	condition_ends("StandbyMissing");
}

WATCHED(a_restore_that_has_stopped_is_told, ALONE)
{
	volume_and_target_make();
	backup_make("one");
	must("POST", "/v1/backups/v/restore", "{\"name\":\"back\",\"limit_bytes_per_s\":4096}");
	objects_take("/packs/");
	condition_begins("RestoreStopped");
	objects_put_back(false);
	must("DELETE", "/v1/backups/v@one", "%s", "");
	volume_remove("back");
	condition_ends("RestoreStopped");
}

/* ---- schedules ---- */

WATCHED(a_backup_that_takes_until_morning_is_overdue, ALONE)
{
	volume_and_target_make();
	must("PATCH", VOLUME, "{\"size_bytes\":33554432}");
	EXPECT(volume_fill(A, "v", 0, 32 * MiB) == 0);
	nightly_add("\"all_volumes\":true,\"limit_bytes_per_s\":65536");
	clocks_advance_to_hour(2);
	all_stays_quiet();
	clocks_advance(7 * HOUR_S);
	condition_begins("BackupOverdue");
	condition_ends("BackupOverdue");
}

WATCHED(a_schedule_whose_volume_is_gone_and_then_replaced_is_told, ALONE)
{
	volume_and_target_make();
	nightly_add("\"volumes\":[\"v\"]");
	volume_remove("v");
	condition_begins("ScheduleFailing");
	volume_add("other", MiB, "\"pool\":\"a\"");
	must("PATCH", NIGHTLY, "{\"volumes\":[\"other\"]}");
	condition_ends("ScheduleFailing");

	must("PATCH", "/v1/volumes/other", "{\"name\":\"v\"}");
	volume_add("other", MiB, "\"pool\":\"a\"");
	must("PATCH", NIGHTLY, "{\"volumes\":[\"other\",\"v\"]}");
	volume_remove("v");
	volume_add("v", MiB, "\"pool\":\"a\"");
	condition_begins("ScheduleMissesVolume");
	must("PATCH", "/v1/volumes/v/labels", "{\"labels\":{\"schedule/nightly\":\"\"}}");
	condition_ends("ScheduleMissesVolume");
}

WATCHED(a_paused_schedule_is_told_after_three_days, ALONE)
{
	volume_and_target_make();
	nightly_add("\"all_volumes\":true");
	must("PATCH", NIGHTLY, "{\"is_paused\":true}");
	condition_begins("SchedulePaused");
	clocks_advance(3 * DAY_S);
	condition_begins("ScheduleStaysPaused");
	must("PATCH", NIGHTLY, "{\"is_paused\":false}");
	condition_ends("ScheduleStaysPaused");
	condition_ends("SchedulePaused");
}
