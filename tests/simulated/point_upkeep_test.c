/* point_upkeep_test.c: restore points expire, their gaps and delays are told and mended, and the members of a group share their instants. */
#include "backup/repo/repo_point.h"
#include "data/export/keyring.h"
#include "doubles/watched.h"
#include "sim/sim_wall.h"

#include <stdio.h>

#define ALONE	 .machine_count = 1
#define THREE	 .machine_count = 3
#define FAULTS	 objects_memory_faults(scenario.store)
#define SCHEDULE "/v1/schedules/s"
#define NEVER	 "\"cron\":\"0 0 29 2 *\""

static struct content model;
static uint32_t version;

static uint64_t now_ms(void)
{
	return rt_wall_ns(rt_current()) / NS_PER_MS;
}

/* The newest object of a point that is not later, or NULL. `volume_id` "": of any volume. */
static const char *point_find(const char *volume_id, uint64_t until_ms, struct point_name *out)
{
	const char *found = NULL;
	struct point_name name;
	for (size_t i = 0; i < objects_memory_count(scenario.store); i++) {
		const char *key = objects_memory_name(scenario.store, i), *rest = strstr(key, "/points/");
		if (rest && strstr(key, volume_id) && point_name_parse(rest + strlen("/points/"), &name) &&
		    name.place <= until_ms && (!found || name.place > out->place)) {
			found = key;
			*out = name;
		}
	}
	return found;
}

static bool has_point_until(uint64_t until_ms)
{
	return point_find("", until_ms, &(struct point_name){0});
}

static size_t count_of(const char *list)
{
	EXPECT(shows("/v1/backups?volume=" ID(1), ""));
	return js_length(js_get(scenario.json, list));
}

static uint64_t window_ms(const char *end)
{
	uint64_t wall_ns = 0;
	const size_t count = count_of("windows");
	return count && js_time(js_get(js_at(js_get(scenario.json, "windows"), count - 1), end), &wall_ns)
		       ? wall_ns / NS_PER_MS
		       : 0;
}

static void points_begin(const char *settings)
{
	model = (struct content){0};
	version = 0;
	volume_make(MiB);
	target_add();
	must("POST", "/v1/schedules", "{\"name\":\"s\",\"action\":\"backup\",\"all_volumes\":true,%s}",
	     settings);
	AWAIT(window_ms("last"));
	fiber_sleep(30 * NS_PER_S);
}

/* Returns a time whose point has the change. */
static uint64_t change(void)
{
	struct point_name name = {0};
	if (!version++)
		content_set(&model, 0, 256, 1000);
	content_set(&model, version % 250, 2, version);
	content_write("v", &model);
	const uint64_t written_ms = now_ms();
	fiber_sleep(12 * NS_PER_S);
	EXPECT(point_find(ID(1), POINT_LATEST, &name) && name.place + 1000 > written_ms);
	return name.place;
}

static void restore(const char *volume, uint64_t at_ms, const char *name)
{
	char path[100], time[32], id[UUID_TEXT_LEN + 1];
	snprintf(path, sizeof(path), "/v1/backups/%s/restore", volume);
	must("POST", path, "{\"name\":\"%s\",\"at\":\"%s\",%s}", name,
	     js_time_format(at_ms * NS_PER_MS, time), placement());
	snprintf(id, sizeof(id), "%s", replied("id"));
	job_await_done(id);
}

static void restore_gives(uint64_t at_ms, const struct content *wanted)
{
	restore("v", at_ms, "restored");
	EXPECT(export_holds("restored", wanted));
	volume_remove("restored");
}

static void backup_delete_oldest(void)
{
	char path[200];
	EXPECT(count_of("backups"));
	snprintf(path, sizeof(path), "/v1/backups/" ID(1) "@%s",
		 document_text(js_at(js_get(scenario.json, "backups"), 0), "id"));
	must("DELETE", path, "%s", "");
}

/* ---- retention ---- */

WATCHED(points_stay_for_their_time_with_few_backups_and_then_expire, ALONE)
{
	static struct moment {
		uint64_t wall_ms;
		struct content content;
	} moments[60];
	points_begin("\"cron\":\"* * * * *\",\"keep_last\":1,\"every_s\":5,\"keep_points_s\":1200");
	for (struct moment *m = moments; m < moments + ARRAY_COUNT(moments); m++) {
		m->wall_ms = change();
		m->content = model;
		fiber_sleep(30 * NS_PER_S);
		AWAIT(now_ms() % 60000 > 5000); /* the last run is over */
		EXPECT(count_of("windows") == 1 && count_of("backups") <= 8);
		EXPECT(shows("/v1/health/cluster", "") && !replied_condition("PointsGap"));
		EXPECT(window_ms("first") <= u64_max(moments->wall_ms, now_ms() - 1200 * 1000));
	}
	EXPECT(!has_point_until(now_ms() - 1700 * 1000));
	const struct moment *oldest = moments;
	while (oldest->wall_ms < now_ms() - 1190 * 1000)
		oldest++;
	restore_gives(oldest->wall_ms, &oldest->content);
	all_stays_quiet();
}

WATCHED(a_backup_whose_points_have_expired_is_no_window_and_no_gap, ALONE)
{
	points_begin(NEVER ",\"every_s\":5,\"keep_points_s\":600");
	const uint64_t first_ms = change();
	must("POST", SCHEDULE "/run", "%s", "");
	fiber_sleep(HOUR_S * NS_PER_S);
	AWAIT(!has_point_until(first_ms));
	EXPECT(count_of("backups") == 2 && count_of("windows") == 1);
	const uint64_t later_ms = change();
	restore_gives(later_ms, &model);
	EXPECT(shows("/v1/health/cluster", "") && !replied_condition("PointsGap"));
}

WATCHED(points_go_with_the_backup_that_leads_to_them, ALONE)
{
	points_begin(NEVER ",\"every_s\":5");
	const uint64_t first_ms = change();
	must("POST", SCHEDULE "/run", "%s", "");
	fiber_sleep(30 * NS_PER_S);
	const uint64_t second_ms = change();
	backup_delete_oldest();
	AWAIT(!has_point_until(first_ms));
	restore_gives(second_ms, &model);
	volume_remove("v");
	fiber_sleep(120 * NS_PER_S);
	EXPECT(window_ms("last") >= second_ms);
	backup_delete_oldest();
	AWAIT(!has_point_until(POINT_LATEST));
}

WATCHED(points_that_were_turned_off_go_although_their_backup_stays, ALONE)
{
	points_begin(NEVER ",\"every_s\":5");
	const uint64_t at_ms = change();
	must("PATCH", SCHEDULE, "{\"every_s\":0}");
	fiber_sleep(30 * NS_PER_S);
	for (int day = 0; day < 4; day++) {
		char path[100];
		for (int i = 0; i < 2; i++) {
			must("POST", VOLUME "/backups", "{\"name\":\"b%d-%d\"}", day, i);
			fiber_sleep(30 * NS_PER_S);
		}
		snprintf(path, sizeof(path), "/v1/backups/v@b%d-0", day);
		must("DELETE", path, "%s", "");
		fiber_sleep(30 * NS_PER_S);
		EXPECT(has_point_until(at_ms) == (day < 3)); /* one late backup could have a wrong date */
		clocks_advance(DAY_S);
	}
	EXPECT(count_of("backups") == 5);
}

static bool holds_reads;

static enum objects_fate read_hold(void *ctx, enum objects_op op, const char *name)
{
	(void)ctx;
	return holds_reads && op == OBJECTS_GET && strstr(name, "/points/") ? OBJECTS_REFUSED
									    : OBJECTS_SERVED;
}

WATCHED(points_do_not_expire_while_they_are_being_restored, ALONE)
{
	static struct content then;
	char time[32], id[UUID_TEXT_LEN + 1];
	points_begin(NEVER ",\"keep_last\":1,\"every_s\":5,\"keep_points_s\":60");
	const uint64_t at_ms = change();
	then = model;
	FAULTS->hook = read_hold;
	must("POST", "/v1/backups/v/restore", "{\"name\":\"r\",\"at\":\"%s\",%s}",
	     js_time_format(at_ms * NS_PER_MS, time), placement());
	snprintf(id, sizeof(id), "%s", replied("id"));
	holds_reads = true;
	for (int run = 0; run < 3; run++) {
		must("POST", SCHEDULE "/run", "%s", "");
		fiber_sleep(70 * NS_PER_S);
	}
	EXPECT(shows("/v1/jobs", id));
	holds_reads = false;
	job_await_done(id);
	EXPECT(export_holds("r", &then));
	must("POST", SCHEDULE "/run", "%s", "");
	AWAIT(!point_find(ID(1), at_ms, &(struct point_name){0}));
}

/* Continues the chain of an idle volume with points of ten objects, as a busy one has. */
static void objects_forge(uint32_t count)
{
	char key[OBJECTS_KEY_MAX];
	struct point_name name = {0};
	snprintf(key, sizeof(key), "%s", point_find("", POINT_LATEST, &name));
	char *rest = strstr(key, "/points/") + strlen("/points/");
	name.from_tag = name.to_tag;
	for (uint32_t i = 0; i < count; i++) {
		name.place += i % 10 == 0;
		name.begin_bytes = i % 10 * 4096;
		name.end_bytes = i % 10 == 9 ? POINT_VOLUME_END : name.begin_bytes + 4096;
		point_name_format(&name, rest);
		objects_memory_set(scenario.store, key, "", 0);
	}
	clocks_advance(HOUR_S);
	fiber_sleep(20 * NS_PER_S);
}

static char first_deleted[OBJECTS_KEY_MAX];

/* To delete so many from the store in memory would take long. */
static enum objects_fate deletion_note(void *ctx, enum objects_op op, const char *name)
{
	(void)ctx;
	if (op != OBJECTS_DELETE || !strstr(name, "/points/"))
		return OBJECTS_SERVED;
	const char *part = strstr(name, "/points/") + strlen("/points/");
	if (!*first_deleted || strcmp(part, first_deleted) < 0) /* several are under way at once */
		snprintf(first_deleted, sizeof(first_deleted), "%s", part);
	return OBJECTS_REFUSED;
}

WATCHED(many_objects_start_a_backup_and_more_expire_early, ALONE)
{
	struct point_name name;
	points_begin(NEVER ",\"every_s\":5");
	const uint64_t first_ms = change();
	*first_deleted = '\0';
	FAULTS->hook = deletion_note;
	objects_forge(260000);
	EXPECT(count_of("backups") == 2 && !*first_deleted);
	objects_forge(500000);
	AWAIT(point_name_parse(first_deleted, &name) && name.place <= first_ms);
}

/* ---- gaps ---- */

static struct {
	char key[OBJECTS_KEY_MAX];
	uint8_t *data;
	size_t len_bytes;
	uint32_t listings;
} hidden;

static enum objects_fate first_listing_shorten(void *ctx, enum objects_op op, const char *name)
{
	(void)ctx;
	if (op == OBJECTS_LIST && strstr(name, "/points/") && ++hidden.listings == 1)
		objects_memory_damage(scenario.store, hidden.key, OBJECTS_REMOVE);
	else if (op == OBJECTS_LIST && strstr(name, "/points/") && hidden.listings == 2)
		objects_memory_set(scenario.store, hidden.key, hidden.data, hidden.len_bytes);
	return OBJECTS_SERVED;
}

WATCHED(one_short_listing_is_no_gap_and_deletes_nothing, ALONE)
{
	static struct content then;
	struct point_name first;
	points_begin(NEVER ",\"every_s\":5");
	const uint64_t at_ms = change();
	then = model;
	for (first.place = at_ms + 1; has_point_until(first.place - 1);)
		snprintf(hidden.key, sizeof(hidden.key), "%s", point_find("", first.place - 1, &first));
	const uint8_t *data = objects_memory_peek(scenario.store, hidden.key, &hidden.len_bytes);
	hidden.data = memcpy(mem_alloc(hidden.len_bytes), data, hidden.len_bytes);
	FAULTS->hook = first_listing_shorten;
	for (size_t backups = 1; backups <= 2; backups++) {
		hidden.listings = 0;
		clocks_advance(HOUR_S);
		fiber_sleep(30 * NS_PER_S);
		EXPECT(hidden.listings >= 2 && count_of("backups") == backups);
		must("POST", SCHEDULE "/run", "%s", "");
		fiber_sleep(30 * NS_PER_S);
	}
	free(hidden.data);
	restore_gives(at_ms, &then);
}

static bool holds_backups;

static enum objects_fate pack_hold(void *ctx, enum objects_op op, const char *name)
{
	(void)ctx;
	while (holds_backups && (op == OBJECTS_PUT || op == OBJECTS_CREATE) && strstr(name, "/packs/"))
		fiber_sleep(NS_PER_S);
	return OBJECTS_SERVED;
}

static void gap_is_told_and_mended(uint64_t before_ms, const struct content *before)
{
	condition_begins("PointsCut");
	holds_backups = false;
	condition_ends("PointsCut");
	condition_begins("PointsGap");
	const uint64_t after_ms = change();
	EXPECT(count_of("backups") == 2 && count_of("windows") == 2);
	restore_gives(before_ms, before);
	restore_gives(after_ms, &model);
	fiber_sleep(2 * MINUTE_S * NS_PER_S);
	must("PATCH", SCHEDULE, "{\"keep_points_s\":60}");
	condition_ends("PointsGap");
}

static void point_spoil(enum objects_damage damage, uint64_t *before_ms, struct content *before)
{
	char key[OBJECTS_KEY_MAX];
	points_begin(NEVER ",\"every_s\":5");
	*before_ms = change();
	*before = model;
	snprintf(key, sizeof(key), "%s", point_find("", change(), &(struct point_name){0}));
	change();
	objects_memory_damage(scenario.store, key, damage);
	FAULTS->hook = pack_hold;
}

WATCHED(a_lost_point_is_found_within_an_hour_and_starts_a_backup, ALONE)
{
	static struct content before;
	uint64_t before_ms;
	point_spoil(OBJECTS_REMOVE, &before_ms, &before);
	holds_backups = true;
	clocks_advance(HOUR_S);
	gap_is_told_and_mended(before_ms, &before);
}

WATCHED(a_verification_finds_a_damaged_point_and_starts_a_backup, ALONE)
{
	static struct content before;
	char id[UUID_TEXT_LEN + 1];
	uint64_t before_ms;
	point_spoil(OBJECTS_FLIP_BIT, &before_ms, &before);
	holds_backups = true;
	must("POST", "/v1/backup-verifications", "{}");
	snprintf(id, sizeof(id), "%s", replied("id"));
	job_await_done(id);
	EXPECT(document_u64(js_get(scenario.json, "result"), "damaged_point_count") == 1);
	gap_is_told_and_mended(before_ms, &before);
}

WATCHED(a_restore_that_meets_a_damaged_point_starts_a_backup_at_once, THREE)
{
	static struct content before;
	uint64_t before_ms;
	point_spoil(OBJECTS_FLIP_BIT, &before_ms, &before);
	must("POST", "/v1/backups/v/restore", "{\"name\":\"r\",\"at\":\"latest\",%s}", placement());
	fiber_sleep(30 * NS_PER_S);
	EXPECT(count_of("backups") == 2);
}

WATCHED(a_recent_gap_starts_a_backup_within_minutes, ALONE)
{
	static struct content before;
	uint64_t before_ms;
	point_spoil(OBJECTS_REMOVE, &before_ms, &before);
	fiber_sleep(400 * NS_PER_S);
	EXPECT(count_of("backups") == 2);
}

WATCHED(unsent_changes_are_told_after_five_minutes_and_an_idle_volume_is_not, THREE)
{
	points_begin(NEVER ",\"every_s\":5");
	change();
	FAULTS->is_down = true;
	fiber_sleep(700 * NS_PER_S);
	all_stays_quiet();
	content_set(&model, 7, 1, 999);
	content_write("v", &model);
	fiber_sleep(200 * NS_PER_S);
	all_stays_quiet();
	condition_begins("PointsBehind");
	EXPECT(shows("/v1/health/cluster", "") &&
	       document_is(replied_condition("PointsBehind"), "cause", "target/t"));
	FAULTS->is_down = false;
	condition_ends("PointsBehind");
	EXPECT(count_of("backups") == 1 && count_of("windows") == 1);
	restore_gives(window_ms("last"), &model);
}

/* ---- heartbeats ---- */

static uint64_t requests;

static enum objects_fate request_count(void *, enum objects_op, const char *)
{
	requests++;
	return OBJECTS_SERVED;
}

static uint64_t idle_requests()
{
	fiber_sleep(400 * NS_PER_S); /* for the empty point after the last change */
	requests = 0;
	fiber_sleep(300 * NS_PER_S);
	return requests;
}

WATCHED(an_idle_volumes_window_is_fresh_for_no_request_of_its_own_and_stays_when_the_points_end, THREE)
{
	points_begin(NEVER ",\"every_s\":10");
	change();
	FAULTS->hook = request_count;
	const uint64_t for_one = idle_requests();
	for (char name[] = "w0"; name[1] < '6'; name[1]++)
		volume_add(name, MiB, "\"pool\":\"a\"");
	EXPECT(idle_requests() <= for_one + 4);
	const uint64_t last_ms = window_ms("last");
	EXPECT(last_ms + 12000 > now_ms() && last_ms <= now_ms());
	restore_gives(last_ms, &model);
	must("PATCH", SCHEDULE, "{\"every_s\":0}");
	fiber_sleep(60 * NS_PER_S);
	for (size_t i = 0; i < objects_memory_count(scenario.store); i++)
		EXPECT(!strstr(objects_memory_name(scenario.store, i), "/beats/"));
	EXPECT(window_ms("last") >= last_ms && window_ms("last") + 45000 < now_ms());
	restore_gives(last_ms, &model);
}

WATCHED(a_long_idle_time_is_no_jump_and_keeps_its_content_after_a_fail_over, THREE)
{
	static struct content then;
	points_begin(NEVER ",\"every_s\":10");
	change();
	then = model;
	fiber_sleep(20 * MINUTE_S * NS_PER_S);
	const uint64_t idle_ms = window_ms("last");
	fault_inject(PAUSE, A);
	fiber_sleep(NS_PER_S);
	change();
	fault_await_end();
	fiber_sleep(60 * NS_PER_S);
	restore_gives(idle_ms, &then);
	restore_gives(now_ms() - 20000, &model);
	uint64_t begin_ns, end_ns;
	EXPECT(count_of("windows") == 1);
	const struct js *window = js_at(js_get(scenario.json, "windows"), 0);
	EXPECT(js_time(js_get(window, "longest_step_from"), &begin_ns) &&
	       js_time(js_get(window, "longest_step_to"), &end_ns) && end_ns < begin_ns + 120 * NS_PER_S);
}

WATCHED(two_backups_at_one_instant_cost_the_window_no_idle_time, ALONE)
{
	points_begin(NEVER ",\"every_s\":10");
	change();
	fiber_sleep(120 * NS_PER_S + (11000 - now_ms() % 10000) * NS_PER_MS);
	const uint64_t idle_ms = now_ms() - 30000;
	for (int i = 0; i < 2; i++) {
		must("POST", VOLUME "/backups", "{\"name\":\"b%d\"}", i);
		fiber_sleep(3 * NS_PER_S);
	}
	fiber_sleep(30 * NS_PER_S);
	EXPECT(count_of("windows") == 1);
	restore_gives(idle_ms, &model);
}

WATCHED(a_lost_last_point_is_told_at_once_and_not_passed_over, ALONE)
{
	points_begin(NEVER ",\"every_s\":5");
	change();
	objects_memory_damage(scenario.store, point_find("", change(), &(struct point_name){}),
			      OBJECTS_REMOVE);
	EXPECT(call(A, "POST", "/v1/backups/v/restore", "{\"name\":\"r\",%s}", placement()) == 400 &&
	       strstr(scenario.reply, "missing or damaged"));
}

WATCHED(a_node_that_starts_with_a_slow_clock_gives_no_later_data_for_an_idle_time, ALONE)
{
	char time[32];
	points_begin(NEVER ",\"every_s\":10");
	change();
	fiber_sleep(30 * MINUTE_S * NS_PER_S);
	const uint64_t idle_ms = now_ms() - 5 * MINUTE_S * 1000;
	fault_inject(RESTART, A);
	fiber_yield();
	sim_node_set_wall(A->sim_node, rt_wall_ns(rt_current()) - 10 * MINUTE_S * NS_PER_S);
	fault_await_end();
	fiber_sleep(30 * NS_PER_S);
	EXPECT(count_of("windows") == 2 &&
	       js_true(js_get(js_at(js_get(scenario.json, "windows"), 0), "is_in_doubt")));
	EXPECT(call(A, "POST", "/v1/backups/v/restore", "{\"name\":\"r\",\"at\":\"%s\",%s}",
		    js_time_format(idle_ms * NS_PER_MS, time), placement()) == 400);
}

WATCHED(the_targets_clock_shows_a_step_forward_during_a_restart, ALONE)
{
	FAULTS->clock = rt_current();
	points_begin(NEVER ",\"every_s\":10");
	change();
	fault_inject(RESTART, A);
	fiber_yield();
	sim_node_set_wall(A->sim_node, rt_wall_ns(rt_current()) + 10 * MINUTE_S * NS_PER_S);
	fault_await_end();
	fiber_sleep(30 * NS_PER_S);
	EXPECT(count_of("windows") == 2 &&
	       js_true(js_get(js_at(js_get(scenario.json, "windows"), 0), "is_in_doubt")));
}

WATCHED(a_point_that_has_lost_its_note_is_not_misdated, ALONE)
{
	points_begin(NEVER ",\"every_s\":10");
	clocks_advance(-10 * MINUTE_S);
	fiber_sleep(20 * NS_PER_S);
	change();
	for (size_t i = objects_memory_count(scenario.store); i-- > 0;)
		if (strstr(objects_memory_name(scenario.store, i), ".clock-"))
			objects_memory_damage(scenario.store, objects_memory_name(scenario.store, i),
					      OBJECTS_REMOVE);
	EXPECT(call(A, "GET", "/v1/backups/v?at=latest", "%s", "") == 400 &&
	       strstr(scenario.reply, "missing or damaged"));
}

WATCHED(a_group_with_an_idle_member_is_restored_to_a_recent_time, THREE)
{
	volume_add("w", MiB, "\"replicas\":3,\"node\":\"b\"");
	points_begin(NEVER ",\"every_s\":30,\"is_group\":true");
	for (uint32_t i = 0; i < 8; i++) {
		content_set(&model, 0, 256, ++version);
		content_write("v", &model);
		fiber_sleep(12 * NS_PER_S);
	}
	fiber_sleep(60 * NS_PER_S);
	const uint64_t at_ms = now_ms() - 35000;
	restore_gives(at_ms, &model);
	restore("w", at_ms, "idle");
}

static bool other_target_hangs;

static enum objects_fate other_target_hang(void *ctx, enum objects_op op, const char *name)
{
	(void)ctx;
	(void)op;
	while (other_target_hangs && strstr(name, "/other/"))
		fiber_sleep(NS_PER_S);
	return OBJECTS_SERVED;
}

WATCHED(a_target_that_hangs_stops_no_points_to_another, ALONE)
{
	static const char *const names[] = {"w1", "w2", "w3", "w4", "w5"};
	points_begin(NEVER ",\"every_s\":5");
	must("PATCH", SCHEDULE, "{\"all_volumes\":false,\"volumes\":[\"v\"]}");
	must("POST", "/v1/targets", "{\"name\":\"u\",\"url\":\"s3://bucket/other\",\"encrypt\":false}");
	must("POST", "/v1/schedules",
	     "{\"name\":\"r\",\"action\":\"backup\",\"target\":\"u\",\"selector\":\"to=u\",\"every_s\":"
	     "5," NEVER "}");
	for (size_t i = 0; i < ARRAY_COUNT(names); i++)
		volume_add(names[i], MiB, "\"pool\":\"a\",\"labels\":{\"to\":\"u\"}");
	fiber_sleep(120 * NS_PER_S);
	FAULTS->hook = other_target_hang;
	other_target_hangs = true;
	for (size_t i = 0; i < ARRAY_COUNT(names); i++)
		EXPECT(volume_fill(A, names[i], 0, 4096) == 0);
	fiber_sleep(20 * NS_PER_S);
	for (int i = 0; i < 3; i++)
		change();
	other_target_hangs = false;
}

WATCHED(a_node_whose_clock_is_ahead_calls_no_backup_overdue_or_unchecked, THREE)
{
	lead_give(A);
	points_begin("\"cron\":\"0 2 * * *\",\"every_s\":5");
	sim_node_set_wall(C->sim_node, rt_wall_ns(rt_current()) + 40 * NS_PER_S * DAY_S);
	fiber_sleep(120 * NS_PER_S);
	EXPECT(call(C, "GET", "/v1/health/cluster", "%s", "") == 200 && replied_condition("ClockSkew"));
	EXPECT(!replied_condition("BackupOverdue"));
	EXPECT(!replied_condition("BackupUnchecked"));
}

static void keys_load(void *machine, bool is_urgent, struct keyring *out, char *words)
{
	(void)machine;
	(void)is_urgent;
	*words = '\0';
	CHECK(!keyring_parse(out, MASTER_KEY_DEFAULT_NAME, (uint8_t[MASTER_KEY_BYTES]){0xff},
			     MASTER_KEY_BYTES));
}

WATCHED(a_volume_whose_first_backup_is_refused_is_told_with_the_reason, ALONE, .master_keys_load = keys_load)
{
	volume_add("v", MiB, "\"pool\":\"a\",\"encrypted\":true");
	target_add();
	must("POST", "/v1/schedules",
	     "{\"name\":\"s\",\"action\":\"backup\",\"all_volumes\":true," NEVER ",\"every_s\":5}");
	fiber_sleep(400 * NS_PER_S);
	EXPECT(shows("/v1/health/cluster", "") &&
	       strstr(document_text(replied_condition("PointsBehind"), "message"), "is encrypted"));
}

WATCHED(a_refusal_counts_the_windows_that_it_does_not_name, ALONE)
{
	static struct content before;
	uint64_t before_ms;
	point_spoil(OBJECTS_REMOVE, &before_ms, &before);
	must("POST", SCHEDULE "/run", "%s", "");
	fiber_sleep(30 * NS_PER_S);
	EXPECT(call(A, "GET", "/v1/backups/v?at=2001-01-01T00:00:00.000Z", "%s", "") == 400 &&
	       strstr(scenario.reply, ", or in 1 other window"));
}

/* ---- clocks ---- */

static struct content held;

/* Returns a time by the present clock that lies between two points, and at which the volume had the content `held`. */
static uint64_t change_and_wait(void)
{
	uint64_t at_ms = 0;
	for (int i = 0; i < 2; i++) {
		held = model;
		at_ms = now_ms() / 10 * 10 + 7; /* no point's own */
		content_set(&model, 0, 256, 1000 + ++version);
		fiber_sleep(10 * NS_PER_MS);
		content_write("v", &model);
		fiber_sleep(11 * NS_PER_S);
	}
	return at_ms;
}

static bool is_in_doubt(uint64_t at_ms)
{
	return call(A, "POST", "/v1/backups/v/restore", "{\"name\":\"r\",\"at\":\"%s\",%s}",
		    js_time_format(at_ms * NS_PER_MS, (char[32]){}), placement()) == 400 &&
	       strstr(scenario.reply, "TimeInDoubt");
}

static void latest_is_current(void)
{
	char id[UUID_TEXT_LEN + 1];
	must("POST", "/v1/backups/v/restore", "{\"name\":\"restored\",\"at\":\"latest\",%s}", placement());
	snprintf(id, sizeof(id), "%s", replied("id"));
	job_await_done(id);
	EXPECT(export_holds("restored", &model));
	volume_remove("restored");
}

/* The clock is wrong for a while, and a backup and its retention run meanwhile. */
static void wrong_clock_plot(void)
{
	static const int64_t steps_s[] = {7 * DAY_S, -7 * DAY_S, 600, -600};
	static struct content before, after;
	const int64_t step_s = steps_s[scenario.variant];
	points_begin(NEVER ",\"keep_last\":1,\"every_s\":5,\"keep_points_s\":3600");
	const uint64_t before_ms = change_and_wait();
	before = held;
	must("POST", SCHEDULE "/run", "%s", "");
	fiber_sleep(10 * NS_PER_S);
	clocks_advance(step_s);
	must("POST", SCHEDULE "/run", "%s", "");
	(void)change_and_wait();
	latest_is_current();
	EXPECT(is_in_doubt(before_ms));
	const uint64_t during_ms = change_and_wait();
	clocks_advance(-step_s);
	const uint64_t after_ms = change_and_wait();
	after = held;
	must("POST", SCHEDULE "/run", "%s", "");
	fiber_sleep(10 * NS_PER_S);
	const uint64_t last_ms = change_and_wait();
	latest_is_current();
	restore_gives(before_ms, &before);
	restore_gives(after_ms, &after);
	restore_gives(last_ms, &held);
	EXPECT(is_in_doubt(during_ms) && is_in_doubt(during_ms - (uint64_t)step_s * 1000));
	EXPECT(count_of("windows") == 3 &&
	       js_true(js_get(js_at(js_get(scenario.json, "windows"), 1), "is_in_doubt")));
	EXPECT(shows("/v1/health/cluster", "") && !strstr(scenario.reply, "\"Points"));
}

TEST(a_wrong_clock_stops_no_points_deletes_none_and_misdates_none_once_it_is_right)
{
	watched_prepare(&(struct world_options){ALONE}, wrong_clock_plot);
	scenario_play(watched_plot, 4);
}

WATCHED(a_node_that_starts_with_a_wrong_clock_deletes_no_points, ALONE)
{
	static struct content before;
	points_begin(NEVER ",\"every_s\":5");
	const uint64_t before_ms = change();
	before = model;
	must("POST", SCHEDULE "/run", "%s", "");
	fiber_sleep(10 * NS_PER_S);
	fault_inject(KILL, A);
	clocks_advance(7 * DAY_S);
	fault_await_end();
	(void)change_and_wait();
	must("POST", SCHEDULE "/run", "%s", "");
	(void)change_and_wait();
	restore_gives(before_ms, &before);
}

/* No sender sees either step, as when a node with a slow clock serves the volume for a while. */
WATCHED(a_clock_that_is_slow_between_two_restarts_gives_no_later_data_for_an_earlier_time, ALONE)
{
	points_begin(NEVER ",\"every_s\":5");
	fiber_sleep(600 * NS_PER_S);
	uint64_t slow_ms = 0;
	for (int i = 0; i < 2; i++) {
		fault_inject(RESTART, A);
		clocks_advance(i ? 300 : -300);
		fault_await_end();
		const uint64_t at_ms = change_and_wait();
		slow_ms = u64_or(slow_ms, at_ms);
	}
	restore_gives(change_and_wait(), &held);
	EXPECT(is_in_doubt(slow_ms + 300000));
	if (!is_in_doubt(slow_ms)) /* by the right clock, nothing was written by then */
		AWAIT(export_holds("r", &(struct content){.block_count = MiB / POOL_BLOCK_BYTES}));
}

WATCHED(points_expire_while_their_places_are_in_the_future, ALONE)
{
	points_begin(NEVER ",\"keep_last\":1,\"every_s\":5,\"keep_points_s\":60");
	clocks_advance(7 * DAY_S);
	(void)change();
	clocks_advance(-7 * DAY_S);
	struct point_name old = {};
	(void)change_and_wait();
	EXPECT(point_find("", POINT_LATEST, &old));
	for (int run = 0; run < 4; run++) {
		must("POST", SCHEDULE "/run", "%s", "");
		(void)change_and_wait();
		(void)change_and_wait();
	}
	EXPECT(!has_point_until(old.place));
	restore_gives(change_and_wait(), &held);
}

WATCHED(a_lag_is_told_although_the_clock_was_set_back, ALONE)
{
	points_begin(NEVER ",\"every_s\":5");
	FAULTS->is_down = true;
	(void)change_and_wait();
	clocks_advance(-DAY_S);
	fiber_sleep(300 * NS_PER_S);
	EXPECT(shows("/v1/health/cluster", "") && replied_condition("PointsBehind"));
	FAULTS->is_down = false;
}

WATCHED(latest_is_a_backup_after_the_points_although_the_clock_was_set_back, ALONE)
{
	points_begin(NEVER ",\"every_s\":5");
	(void)change();
	must("PATCH", SCHEDULE, "{\"every_s\":0}");
	fiber_sleep(30 * NS_PER_S);
	clocks_advance(-600);
	(void)change_and_wait();
	must("POST", SCHEDULE "/run", "%s", "");
	fiber_sleep(10 * NS_PER_S);
	latest_is_current();
}

WATCHED(latest_is_a_groups_last_run_although_the_clock_was_set_back, ALONE)
{
	points_begin(NEVER ",\"every_s\":30,\"is_group\":true");
	for (int run = 0; run < 3; run++) {
		if (run == 1)
			must("PATCH", SCHEDULE, "{\"every_s\":0}");
		clocks_advance(-600);
		(void)change_and_wait();
		must("POST", SCHEDULE "/run", "%s", "");
		fiber_sleep(10 * NS_PER_S);
		latest_is_current();
	}
}

/* ---- several schedules ---- */

static int schedule_add(const char *name, const char *settings)
{
	return call(A, "POST", "/v1/schedules", "{\"name\":\"%s\",\"action\":\"backup\"," NEVER ",%s}", name,
		    settings);
}

WATCHED(schedules_share_a_volumes_points_or_are_refused, ALONE)
{
	points_begin(NEVER ",\"every_s\":600");
	must("POST", "/v1/targets", "{\"name\":\"u\",\"url\":\"s3://bucket/other\",\"encrypt\":false}");
	EXPECT(schedule_add("a", "\"target\":\"u\",\"volumes\":[\"v\"],\"every_s\":5") == 400 &&
	       strstr(scenario.reply, "only one target"));
	EXPECT(schedule_add("a", "\"target\":\"u\",\"volumes\":[\"v\"],\"every_s\":5,\"is_paused\":true") ==
	       201);
	EXPECT(call(A, "PATCH", "/v1/schedules/a", "{\"is_paused\":false}") == 400);
	EXPECT(schedule_add("z", "\"target\":\"t\",\"volumes\":[\"v\"],\"every_s\":5") == 201);
	(void)change();
	(void)change();
	EXPECT(schedule_add("g", "\"target\":\"t\",\"volumes\":[\"v\"],\"every_s\":30,\"is_group\":true") ==
		       400 &&
	       strstr(scenario.reply, "no more often than its group"));
	must("DELETE", "/v1/schedules/z", "%s", "");
	EXPECT(schedule_add("y", "\"target\":\"t\",\"volumes\":[\"v\"],\"every_s\":30,\"is_group\":true") ==
	       201);
	fiber_sleep(100 * NS_PER_S);
	EXPECT(window_ms("last") + 40000 > now_ms()); /* only a group has points while it is idle */
	all_stays_quiet();
}

WATCHED(a_clash_that_a_label_brings_is_told_and_leaves_the_points_where_they_were, ALONE)
{
	points_begin(NEVER ",\"every_s\":5");
	must("PATCH", SCHEDULE, "{\"all_volumes\":false,\"volumes\":[\"v\"]}");
	must("POST", "/v1/targets", "{\"name\":\"u\",\"url\":\"s3://bucket/other\",\"encrypt\":false}");
	EXPECT(schedule_add("a", "\"target\":\"u\",\"selector\":\"to=u\",\"every_s\":5") == 201);
	fiber_sleep(NS_PER_S);
	must("PATCH", VOLUME "/labels", "{\"labels\":{\"to\":\"u\"}}");
	condition_begins("PointsClash");
	(void)change();
	EXPECT(!strstr(point_find(ID(1), POINT_LATEST, &(struct point_name){}), "/other/"));
	must("PATCH", "/v1/schedules/a", "{\"keep_last\":3}");
	must("PATCH", "/v1/schedules/a", "{\"every_s\":0}");
	condition_ends("PointsClash");
}

/* ---- groups ---- */

static struct counting {
	bool runs, has_ended;
} counting;

static int number_write(struct engine *e, void *number)
{
	uint64_t *block = mem_alloc_aligned(RT_IO_ALIGN, 4096);
	for (size_t i = 0; i < 4096 / sizeof(*block); i++)
		block[i] = *(uint32_t *)number;
	const int err = engine_write(e, block, 0, 4096, 0);
	free(block);
	return err;
}

/* So at any instant v has the number that w has, or the next. */
static void count_main(void *unused)
{
	(void)unused;
	for (uint32_t number = 1; counting.runs; number++) {
		client_insist("v", number_write, &number);
		client_insist("w", number_write, &number);
		fiber_sleep(300 * NS_PER_MS);
	}
	counting.has_ended = true;
}

static uint32_t number_at(const char *volume, uint64_t at_ms)
{
	static struct content found;
	restore(volume, at_ms, "restored");
	client_insist("restored", content_read, &found);
	volume_remove("restored");
	return found.blocks[0];
}

static enum objects_fate member_refuse(void *id, enum objects_op op, const char *name)
{
	return op == OBJECTS_PUT && strstr(name, id) ? OBJECTS_REFUSED : OBJECTS_SERVED;
}

WATCHED(the_members_of_a_group_are_restored_to_one_instant_at_any_time, THREE)
{
	static char other[UUID_TEXT_LEN + 1];
	struct point_name own, its;
	volume_add("w", MiB, "\"replicas\":3,\"node\":\"b\"");
	EXPECT(shows("/v1/volumes/w", ""));
	snprintf(other, sizeof(other), "%s", replied("id"));
	points_begin(NEVER ",\"every_s\":30,\"is_group\":true");
	counting = (struct counting){.runs = true};
	fiber_spawn_big(rt_current(), "count", count_main, NULL);
	const uint64_t first_ms = now_ms();
	fiber_sleep(70 * NS_PER_S);
	must("POST", VOLUME "/backups", "{\"name\":\"alone\"}");
	fiber_sleep(40 * NS_PER_S);
	must("POST", SCHEDULE "/run", "%s", "");
	fiber_sleep(40 * NS_PER_S);
	FAULTS->hook = member_refuse;
	FAULTS->hook_ctx = other;
	fiber_sleep(100 * NS_PER_S);
	EXPECT(point_find(ID(1), POINT_LATEST, &own) && own.place < now_ms() - 65000); /* it waits for w */
	FAULTS->hook = NULL;
	fiber_sleep(40 * NS_PER_S);
	fault_inject(KILL, B);
	fault_await_end();
	fiber_sleep(70 * NS_PER_S);
	counting.runs = false;
	const uint64_t last_ms = now_ms();
	AWAIT(counting.has_ended && window_ms("last") > last_ms + 30000);
	EXPECT(count_of("windows") == 1 && count_of("backups") == 3);
	EXPECT(shows("/v1/snapshot-groups", "") && js_length(js_get(scenario.json, "groups")) == 1);
	uint32_t instants = 0, later = UINT32_MAX;
	for (uint64_t at_ms = last_ms; at_ms > first_ms; at_ms = own.place - 1, instants++) {
		EXPECT(point_find(ID(1), at_ms, &own) && point_find(other, at_ms, &its) &&
		       own.place == its.place);
		const uint32_t number = number_at("v", at_ms);
		EXPECT(number - number_at("w", at_ms) <= 1 && number <= later);
		later = number;
	}
	EXPECT(instants >= 9);
}

WATCHED(a_run_of_a_group_is_of_one_instant_although_a_members_clock_is_minutes_ahead, THREE)
{
	constexpr uint64_t ahead_ns = 150 * NS_PER_S;
	uint32_t whole_count = 0;
	volume_add("w", MiB, "\"replicas\":3,\"node\":\"b\"");
	sim_node_set_wall(B->sim_node, rt_wall_ns(rt_current()) + ahead_ns);
	points_begin("\"cron\":\"* * * * *\",\"keep_last\":20,\"every_s\":30,\"is_group\":true");
	fiber_sleep(300 * NS_PER_S);
	EXPECT(shows("/v1/backups", ""));
	const struct js *all = js_get(scenario.json, "backups");
	for (size_t i = 0; i < js_length(all); i++)
		for (size_t k = 0; k < i; k++) {
			uint64_t own_ns = 0, its_ns = 0;
			if (!js_equal(js_get(js_at(all, i), "name"), js_get(js_at(all, k), "name")))
				continue;
			EXPECT(js_time(js_get(js_at(all, i), "created"), &own_ns) &&
			       js_time(js_get(js_at(all, k), "created"), &its_ns));
			EXPECT(llabs(llabs((int64_t)(own_ns - its_ns)) - (int64_t)ahead_ns) <
			       (int64_t)NS_PER_S);
			whole_count++;
		}
	EXPECT(whole_count >= 3);
}

static struct machine *victim;

static void group_fault_plot(void)
{
	struct point_name own = {POINT_LATEST}, its;
	volume_add("w", MiB, "\"id\":\"" ID(2) "\",\"replicas\":3,\"node\":\"b\"");
	points_begin(NEVER ",\"every_s\":30,\"is_group\":true");
	fiber_sleep((30000 - (now_ms() + 15100) % 30000) * NS_PER_MS); /* until just before a point */
	moments_begin(AT_RECORDS | AT_FLUSHES, victim);
	fiber_sleep(NS_PER_S);
	moments_end();
	fault_await_end();
	AWAIT(shows("/v1/backups?volume=" ID(1), "")); /* a node is ready before it has read the metastore */
	const uint64_t ended_ms = now_ms();
	AWAIT(window_ms("last") > ended_ms + 30000);
	fiber_sleep(12 * NS_PER_S);
	EXPECT(count_of("windows") == 1 && count_of("backups") == 1);
	for (uint64_t at_ms = POINT_LATEST; has_point_until(at_ms); at_ms = own.place - 1)
		EXPECT(point_find(ID(1), at_ms, &own) && point_find(ID(2), at_ms, &its) &&
		       own.place == its.place);
}

TEST(all_members_get_a_point_or_none_does_whatever_fails_while_it_is_taken)
{
	watched_prepare(&(struct world_options){THREE}, group_fault_plot);
	victim = A; /* it coordinates */
	scenario_sweep(watched_plot, KILL | BLACKOUT | NO_METASTORE);
	victim = B;
	scenario_sweep(watched_plot, KILL | PAUSE);
}
