/*
 * years_sim_test.c: a nightly backup schedule on whole simulated nodes, night after night. By day an encrypted volume is written, and sometimes renamed,
 * grown, reverted, or deleted and restored under its name. The passphrase and the master key change, nodes fail during the run, objects vanish, and the target is
 * rolled back or emptied. A standby in a second cluster follows all the time. Each morning checks the promise of docs/backups.md by restoring:
 *
 *     the status passes only if the last backup restores right, and it passes again one night after the last damage
 *     the second cluster's status fails while its standby cannot follow, and passes once that has the last backup
 *
 * OXBOW_NIGHTS=N sets the length; `make backups` runs three years. OXBOW_SEED and OXBOW_SEEDS are as in scenario.h.
 */
#include "base/crc32c.h"
#include "control/api/route.h"
#include "control/backup/backup.h"
#include "data/export/keyring.h"
#include "doubles/scenario.h"
#include "sim/mutant.h"
#include "sim/sim_wall.h"

#include <stdarg.h>
#include <stdio.h>
#include <time.h>

#define NIGHTS	    30u
#define NIGHTS_MAX  4000u
#define FIRST_RUN_S 1767319200 /* 2026-01-02 02:00 UTC */
#define DAY_S	    86400
#define BLOCKS_MAX  200u
#define KEPT_MAX    (3 + 2 + 3) /* by the rules */
#define PACKS_MAX   100u	/* of the volume, however long it has lived */
#define PATH_SIZE   160
#define HEALTH	    "/v1/health/cluster"
#define STANDBY	    "/v1/volumes/standby"

enum incident {
	RENAME,
	GROW,
	REVERT,
	RECREATE,
	NEW_PASSPHRASE,
	NEW_MASTER_KEY,
	NODE_FAILS,
	OBJECT_VANISHES,
	ROLLBACK,
	TARGET_EMPTIED,
	EVENTS
};

static struct story {
	struct content now;
	char name[32], id[UUID_TEXT_LEN + 1];
	uint32_t night, version, digests[NIGHTS_MAX];
	struct saved_object {
		char *name;
		uint8_t *data;
		size_t len_bytes;
	} * saved;
	size_t saved_count;
	uint32_t newest_key, oldest_key; /* in the first cluster's key files */
} story;

static uint32_t digest_of(const struct content *c)
{
	return crc32c(c->block_count, c->blocks, sizeof(c->blocks));
}

/* Valid until the next call. */
OX_PRINTF(1, 2) static const char *path_of(const char *format, ...)
{
	static char path[PATH_SIZE];
	va_list args;
	va_start(args, format);
	vsnprintf(path, sizeof(path), format, args);
	va_end(args);
	return path;
}

static const char *backup_name(uint32_t night)
{
	static char name[40];
	struct tm t;
	strftime(name, sizeof(name), "nightly-%Y%m%dT%H%M%SZ",
		 gmtime_r(&(time_t){FIRST_RUN_S + (time_t)night * DAY_S}, &t));
	return name;
}

static void clocks_set(int64_t after_run_s)
{
	const uint64_t wall_ns =
		(uint64_t)(FIRST_RUN_S + (int64_t)story.night * DAY_S + after_run_s) * NS_PER_S;
	machines_for_each (m)
		sim_node_set_wall(m->sim_node, wall_ns);
	sim_node_set_wall(w.other.sim_node, wall_ns);
}

/* The second cluster has a key of its own. */
static void keys_load(void *machine, bool is_urgent, struct keyring *out, char *words)
{
	const bool is_other = machine == &w.other;
	(void)is_urgent;
	words[0] = '\0';
	for (uint32_t age = 0; age <= (is_other ? 0 : story.newest_key - story.oldest_key); age++) {
		const uint32_t number = is_other ? UINT16_MAX : story.newest_key - age;
		const uint8_t key[MASTER_KEY_BYTES] = {0xff, (uint8_t)number, (uint8_t)(number >> 8)};
		CHECK(!keyring_parse(out, MASTER_KEY_DEFAULT_NAME, key, sizeof(key)));
	}
}

static void schedules_join(void *arg)
{
	struct machine *m = arg;
	while (!m->is_ready)
		fiber_sleep(10 * NS_PER_MS);
	api_schedules_start(m->api, NULL);
}

/* Of the job in the last reply. */
static bool job_succeeds(void)
{
	char path[PATH_SIZE];
	snprintf(path, sizeof(path), "/v1/jobs/%s", replied("id"));
	AWAIT(shows(path, "\"ended\":\""));
	return strcmp(replied("state"), "done") == 0;
}

static void volume_remove(const char *name)
{
	char path[PATH_SIZE];
	snprintf(path, sizeof(path), "/v1/volumes/%s", name);
	AWAIT(call(&w.machines[world_chance(3)], "DELETE", path, "%s", "") == 204);
	machines_for_each (m)
		AWAIT(call(m, "GET", path, "%s", "") == 404);
}

/* ---- the second cluster ---- */

static bool other_shows(const char *path, const char *wanted)
{
	return call(&w.other, "GET", path, "%s", "") == 200 && strstr(scenario.reply, wanted);
}

static void standby_begin(void)
{
	EXPECT(call(&w.other, "POST", path_of("/v1/backups/%s/restore", story.id),
		    "{\"name\":\"standby\",\"standby\":true,\"interval_s\":2}") /
		       100 ==
	       2);
}

static bool standby_has(const char *backup)
{
	return other_shows(STANDBY "?home=true", "\"standby\"") &&
	       strcmp(document_text(js_get(js_get(scenario.json, "restore"), "standby"), "backup"), backup) ==
		       0;
}

static bool standby_is_reported(const char *words)
{
	return other_shows(HEALTH, "standby standby cannot follow") && strstr(scenario.reply, words) &&
	       js_true(js_get(scenario.json, "needs_attention"));
}

/* Promotes it, compares it with that night's data, and deletes it. */
static void standby_end(uint32_t night)
{
	char path[PATH_SIZE];
	struct content found;
	EXPECT(call(&w.other, "POST", STANDBY "/promote", "{\"accept_loss\":true}") / 100 == 2);
	snprintf(path, sizeof(path), "/v1/jobs/%s", replied("id"));
	AWAIT(other_shows(path, "\"state\":\"done\""));
	AWAIT(client_run(&w.other, "standby", content_read, &found) == 0);
	EXPECT(digest_of(&found) == story.digests[night]);
	AWAIT(call(&w.other, "DELETE", STANDBY, "%s", "") == 204);
	AWAIT(call(&w.other, "GET", STANDBY, "%s", "") == 404);
}

/* ---- the day ---- */

static void volume_change(void)
{
	const uint32_t count = 1 + (uint32_t)world_chance(12);
	content_set(&story.now, (uint32_t)world_chance(story.now.block_count - count), count,
		    story.night % 4 != 2 ? ++story.version : 0);
	content_set(&story.now, 0, 1, ++story.version);
	content_write(story.name, &story.now);
}

static void volume_recreate(void)
{
	volume_remove(story.name);
	must("POST", path_of("/v1/backups/%s/restore", story.id), "{\"name\":\"%s\"}", story.name);
	snprintf(story.id, sizeof(story.id), "%s", replied("volume_id"));
	EXPECT(job_succeeds() && export_holds(story.name, &story.now));
	AWAIT(shows(path_of("/v1/volumes/%s", story.id), "\"encrypted\":true"));
}

/* The old key is destroyed, so the volume and the target's passphrase must have followed. */
static void master_key_rotate(void)
{
	story.newest_key++;
	AWAIT(call(w.machines, "POST", "/v1/master-keys/rotate?wait=5", "%s", "") / 100 == 2 &&
	      js_true(js_get(scenario.json, "is_complete")));
	story.oldest_key = story.newest_key;
}

static void day_pass(enum incident event)
{
	if (event == RECREATE)
		volume_recreate();
	if (event == RENAME) {
		snprintf(story.name, sizeof(story.name), "v%u", story.night);
		must("PATCH", path_of("/v1/volumes/%s", story.id), "{\"name\":\"%s\"}", story.name);
	}
	if (event == GROW && story.now.block_count < BLOCKS_MAX)
		content_set(&story.now, story.now.block_count + 2, 1, ++story.version);
	if (event == NEW_PASSPHRASE) {
		must("PATCH", "/v1/targets/t", "{\"new_passphrase\":\"passphrase %u\"}", story.night);
		AWAIT(standby_is_reported("target update t --passphrase-file"));
		EXPECT(call(&w.other, "PATCH", "/v1/targets/t", "{\"passphrase\":\"passphrase %u\"}",
			    story.night) == 200);
	}
	if (event == NEW_MASTER_KEY)
		master_key_rotate();
	if (event == REVERT) {
		const struct content before = story.now;
		must("POST", path_of("/v1/volumes/%s/snapshots", story.id), "{\"name\":\"s\"}");
		volume_change();
		must("POST", path_of("/v1/volumes/%s/revert", story.id), "{\"snapshot\":\"s\"}");
		story.now = before;
		EXPECT(export_holds(story.name, &story.now));
		must("DELETE", path_of("/v1/snapshots/%s@s", story.id), "%s", "");
	}
	volume_change();
}

/* ---- the night ---- */

static bool all_is_quiet(void)
{
	machines_for_each (m)
		if (!m->rt || !m->is_ready || sim_node_is_paused(m->sim_node))
			return false;
	if (!shows("/v1/schedules/nightly", "\"state\":\"ok\"") || strcmp(replied("state"), "ok") != 0 ||
	    !shows("/v1/jobs", "jobs"))
		return false;
	return js_length(js_get(scenario.json, "jobs")) == 0;
}

static void night_pass(enum incident event)
{
	static void (*const faults[])(void *machine) = {kill_now, power_cut_now, pause_now};
	story.digests[story.night] = digest_of(&story.now);
	clocks_set(-1);
	if (event == NODE_FAILS) {
		fiber_sleep(NS_PER_S + world_chance(3 * NS_PER_S));
		sim_at(w.sim, sim_now_ns(w.sim), faults[world_chance(3)], &w.machines[world_chance(3)]);
	}
	AWAIT(shows(path_of("/v1/backups/%s@%s", story.id, backup_name(story.night)),
		    "\"state\":\"complete\""));
	AWAIT(all_is_quiet());
}

/* ---- damage ---- */

static bool is_of_volume(size_t index, const char *folder)
{
	return strstr(objects_memory_name(scenario.store, index),
		      path_of("/volumes/%s/%s", story.id, folder));
}

static void target_save(void)
{
	story.saved = mem_alloc(objects_memory_count(scenario.store) * sizeof(*story.saved));
	for (size_t i = 0; i < objects_memory_count(scenario.store); i++) {
		struct saved_object *o = &story.saved[story.saved_count++];
		o->name = mem_strdup(objects_memory_name(scenario.store, i));
		const uint8_t *data = objects_memory_peek(scenario.store, o->name, &o->len_bytes);
		o->data = memcpy(mem_alloc(o->len_bytes), data, o->len_bytes);
	}
}

static void object_remove(size_t index)
{
	char *name = mem_strdup(objects_memory_name(scenario.store, index));
	objects_memory_damage(scenario.store, name, OBJECTS_REMOVE);
	free(name);
}

static void target_empty(void)
{
	for (size_t i = objects_memory_count(scenario.store); i-- > 0;)
		object_remove(i);
}

static void target_roll_back(void)
{
	target_empty();
	while (story.saved_count > 0) {
		struct saved_object *o = &story.saved[--story.saved_count];
		objects_memory_set(scenario.store, o->name, o->data, o->len_bytes);
		free(o->name);
		free(o->data);
	}
	free(story.saved);
}

static void pack_remove(void)
{
	size_t index;
	do
		index = world_chance(objects_memory_count(scenario.store));
	while (!is_of_volume(index, "packs/"));
	object_remove(index);
}

/* ---- the morning ---- */

static bool status_passes(void)
{
	return shows(HEALTH, "") && !js_true(js_get(scenario.json, "needs_attention"));
}

/* A status that fails for some other reason does not keep the promise. */
static bool status_names_volume(void)
{
	char words[PATH_SIZE];
	snprintf(words, sizeof(words), "volume %s ", story.name);
	if (!shows(HEALTH, "") || !js_true(js_get(scenario.json, "needs_attention")))
		return false;
	const struct js *problems = js_get(scenario.json, "backup_problems");
	for (size_t i = 0; i < js_length(problems); i++)
		if (strstr(document_text(js_at(problems, i), "message"), words))
			return true;
	return false;
}

static bool was_checked_after_run(uint64_t seconds)
{
	uint64_t checked_ns;
	return shows(HEALTH, "") && js_time(js_get(scenario.json, "backups_checked"), &checked_ns) &&
	       checked_ns / NS_PER_S > FIRST_RUN_S + (uint64_t)story.night * DAY_S + seconds;
}

/* A restore may fail, and must never give wrong data. */
static bool restores(const char *ref, uint32_t night)
{
	struct content found;
	if (call(&w.machines[world_chance(3)], "POST", path_of("/v1/backups/%s/restore", ref),
		 "{\"name\":\"probe\",\"copies\":\"b\"}") /
		    100 !=
	    2)
		return false;
	const bool is_restored = job_succeeds();
	if (is_restored) {
		client_insist("probe", content_read, &found);
		EXPECT(digest_of(&found) == story.digests[night]);
	}
	volume_remove("probe");
	return is_restored;
}

/* As the status advises. Returns the night of a backup that is left. */
static uint32_t damaged_backups_delete(void)
{
	uint32_t some_night = story.night;
	must("GET", path_of("/v1/backups?volume=%s", story.id), "%s", "");
	struct js *list = js_copy(js_get(scenario.json, "backups"));
	for (size_t i = 0, kept = 0; i < js_length(list); i++) {
		const char *name = document_text(js_at(list, i), "name");
		uint32_t night = story.night;
		while (night > 0 && strcmp(backup_name(night), name) != 0)
			night--;
		if (strcmp(document_text(js_at(list, i), "state"), "damaged") == 0)
			must("DELETE", path_of("/v1/backups/%s@%s", story.id, name), "%s", "");
		else if (world_chance(++kept) == 0)
			some_night = night;
		EXPECT(kept <= KEPT_MAX);
	}
	js_free(list);
	return some_night;
}

static void morning_check(enum incident event)
{
	char ref[PATH_SIZE];
	size_t packs = 0;
	if (event == RECREATE) {
		AWAIT(standby_is_reported(story.id));
		standby_end(story.night - 1);
	}
	if (story.night == 0 || event == RECREATE)
		standby_begin();
	AWAIT(standby_has(backup_name(story.night)));
	AWAIT(other_shows(HEALTH, "\"needs_attention\":false"));
	const uint32_t older_night = damaged_backups_delete();
	AWAIT(all_is_quiet() && status_passes());
	for (size_t i = 0; i < objects_memory_count(scenario.store); i++)
		packs += is_of_volume(i, "packs/");
	EXPECT(packs <= PACKS_MAX);
	snprintf(ref, sizeof(ref), "%s@%s", story.id, backup_name(older_night));
	EXPECT(story.night % 7 || restores(ref, older_night));

	if (event == TARGET_EMPTIED) {
		target_save();
		target_empty();
		clocks_set(7 * 3600);
		AWAIT(status_names_volume() && standby_is_reported("repo.json"));
		target_roll_back();
		AWAIT(all_is_quiet() && status_passes());
	}
	const bool is_damaged = event == OBJECT_VANISHES || event == ROLLBACK;
	if (is_damaged) {
		(event == ROLLBACK ? target_roll_back : pack_remove)();
		clocks_set(7 * 3600);
		AWAIT(was_checked_after_run(3600) || status_names_volume());
		AWAIT(all_is_quiet());
	}
	const bool is_reported = status_names_volume();
	snprintf(ref, sizeof(ref), "%s@%s", story.id, backup_name(story.night));
	EXPECT(restores(is_damaged ? ref : story.id, story.night) || (is_damaged && is_reported));
}

static void years_plot(void)
{
	const char *asked = getenv("OXBOW_NIGHTS");
	const uint32_t nights = asked ? (uint32_t)strtoul(asked, NULL, 10) : NIGHTS;
	CHECK(nights > 0 && nights <= NIGHTS_MAX);
	/* The nodes have read their key files already. */
	story = (struct story){.name = "v",
			       .id = ID(1),
			       .version = 1,
			       .newest_key = story.newest_key,
			       .oldest_key = story.newest_key};
	objects_memory_faults(scenario.store)->latency_max_ns = 2 * NS_PER_MS;
	world_other_start();
	clocks_set(-3600);
	repairs_start(schedules_join);
	content_set(&story.now, 0, 64, 1);
	must("POST", "/v1/volumes",
	     "{\"name\":\"v\",\"id\":\"%s\",\"size_bytes\":4096,\"encrypted\":true,%s}", story.id,
	     placement());
	content_write("v", &story.now);
	must("POST", "/v1/targets",
	     "{\"name\":\"t\",\"url\":\"s3://bucket/sim\",\"passphrase\":\"the first one\"}");
	AWAIT(call(&w.other, "POST", "/v1/targets",
		   "{\"name\":\"t\",\"url\":\"s3://bucket/sim\",\"passphrase\":\"the first "
		   "one\",\"is_read_only\":true}") == 201);
	must("PATCH", VOLUME "/labels", "{\"labels\":{\"tier\":\"db\"}}");
	must("POST", "/v1/schedules",
	     "{\"name\":\"nightly\",\"action\":\"backup\",\"cron\":\"0 2 * * *\",\"selector\":\"tier=db\","
	     "\"keep_last\":3,\"keep_weekly\":2,\"keep_monthly\":3}");

	for (enum incident last = EVENTS; story.night < nights; story.night++) {
		/* First each event once. After damage, a night repairs it. */
		enum incident event = story.night <= 2 * EVENTS ? (story.night % 2 ? story.night / 2 : EVENTS)
								: world_chance(3 * EVENTS);
		if ((last == OBJECT_VANISHES || last == ROLLBACK) && (event == RECREATE || event == ROLLBACK))
			event = EVENTS;
		if (event == ROLLBACK)
			target_save();
		day_pass(event);
		night_pass(event);
		morning_check(event);
		last = event;
	}
	standby_end(nights - 1);
}

TEST(the_status_tells_each_morning_whether_the_last_backup_can_be_restored)
{
	world_limit_ns = NIGHTS_MAX * 600 * NS_PER_S;
	scenario.options.master_keys_load = keys_load;
	scenario_play(years_plot, 1);
}

TEST(a_backup_with_wrong_data_is_caught)
{
	world_limit_ns = NIGHTS_MAX * 600 * NS_PER_S;
	scenario.options.master_keys_load = keys_load;
	scenario_catch(BACKUP_MUTANT_MISSES_ZEROES, years_plot, 0, 0, "digest_of");
}
