/*
 * nodes_ids.c: a script that runs again and again with the same names and ids (V21). Each round deletes what the last one made, creates a
 * volume, writes the round's number, and makes a snapshot, a clone, a group snapshot, a backup and a restore of it, and reverts it. It also
 * makes an import and a schedule, and in half of these seeds an export, a standby, a verification, a restore into the volume and a target.
 * Those also rename and resize the volume and the clone, and ask for them again.
 * The last clone and the last jobs are sometimes left, and a request may be refused because of them. The seed fails if
 *
 *     something that is reported as made holds the data of another round
 *     a backup is reported as done, and cannot be found
 *     the verification of an earlier round's backup passes for this one's
 *     the request that made a renamed volume is refused, or another with its id is not
 */
#include "control/record/document.h"
#include "sim/nodes/nodes_private.h"

#include <stdarg.h>

#define SETS_MAX 4u
#define TRIES	 3u
#define ALL_SALT 48u /* no seed that the tests keep for another story uses all kinds */
#define IO_NS	 (5 * NS_PER_S)

enum object {
	VOLUME,
	SNAPSHOT,
	CLONE,
	GROUP,
	BACKUP,
	RESTORED,
	RESTORE_JOB,
	LATEST,
	REVERT,
	IMPORT,
	SCHEDULE,
	FIRST_OPTIONAL,
	EXPORT = FIRST_OPTIONAL,
	VERIFICATION,
	OVERWRITE,
	TARGET,
	OBJECTS
};

static struct {
	/* A request without a clear answer may still arrive, and would rightly act on a later round's objects. So that round takes a new set. */
	char sets[SETS_MAX][OBJECTS][UUID_TEXT_LEN + 1];
	uint32_t set_count;
	uint64_t round;
	char verified[JS_TIME_MAX]; /* when the last verification that was accepted had been created */
	bool is_busy, is_unsure;
} ids;

static bool uses_all_kinds(void)
{
	return hash_u64(w.seed + ALL_SALT) % 2 == 0;
}

static void ids_reset(bool is_drawn)
{
	(void)is_drawn;
	ids.set_count = 0;
	ids.round = 0;
	*ids.verified = '\0';
	ids.is_busy = false;
	ids.is_unsure = true;
}

/* Repeats the request while its outcome is not known. `reply` is as for api(). */
OX_PRINTF(4, 5)
static int ask(struct js **reply, const char *method, const char *body, const char *format, ...)
{
	char target[200];
	va_list args;
	va_start(args, format);
	vsnprintf(target, sizeof(target), format, args);
	va_end(args);
	for (uint32_t tries = 1;; tries++) {
		const int status = api(reply, method, body, "%s", target);
		const bool is_clear = status && status < 500;
		ids.is_unsure |= !is_clear && strcmp(method, "GET") != 0;
		if (is_clear || tries == TRIES)
			return status;
		if (reply)
			js_free(*reply);
		fiber_sleep(NS_PER_S);
	}
}

static struct uuid id_of(const char *text)
{
	struct uuid id;
	if (uuid_parse(text, &id) != 0)
		nodes_fail("ids: \"%s\" is not an id", text);
	return id;
}

/* The first cell of a volume, or with an export name, of its snapshot. */
static bool cell_io(enum path_op op, const char *volume, const char *id, const char *export_name,
		    uint64_t *block)
{
	const struct uuid volume_id = id_of(volume), own_id = id_of(id);
	struct path path = {.deadline_ns = now_ns() + IO_NS};
	const bool is_done = path_open(&path, machine_serving(&volume_id), &own_id, export_name) &&
			     path_io(&path, op, 0, block) == 0;
	path_close(&path);
	return is_done;
}

/* A restored metastore brings deleted objects back. */
static void round_check(const char *what, const char *volume, const char *id, const char *export_name)
{
	_Alignas(RT_IO_ALIGN) uint64_t block[CELL_WORDS];
	if (!cell_io(PATH_READ, volume, id, export_name, block) || run.was_restored)
		return;
	if (block[0] != ids.round)
		nodes_fail("ids: the %s that round %llu has made holds the data of round %llu", what,
			   (unsigned long long)ids.round, (unsigned long long)block[0]);
	LOG_INFO("world.round_checked", what, F_U64("round", ids.round));
}

static bool job_is_done(const char *id)
{
	struct js *job;
	ask(&job, "GET", NULL, "/v1/jobs/%s?wait=20", id);
	const bool is_done = strcmp(json_text(job, "state"), "done") == 0;
	ids.is_unsure |= !is_done;
	js_free(job);
	return is_done;
}

/* As the leader does a day after its end. */
static void job_forget(const char *id)
{
	char key[FACT_KEY_SIZE];
	uint64_t revision;
	const struct document *d = document_find(records(), DOCUMENT_JOB, id);
	if (!d || !document_u64(d->value, "ended_wall_ns"))
		return;
	document_key(key, DOCUMENT_JOB, id);
	struct meta_list found = {0};
	struct meta *meta = meta_memory_client(w.store, rt_current());
	ids.is_unsure |=
		meta_get(meta, key, &found) != 0 ||
		(found.count && meta_delete(meta, key, found.entries[0].mod_revision, &revision) != 0);
	meta_list_free(&found);
	meta_close(meta);
}

static bool is_gone(int status)
{
	return status == 204 || status == 404;
}

static bool set_delete(uint32_t set, bool keeps_clone)
{
	char(*id)[UUID_TEXT_LEN + 1] = ids.sets[set];
	ask(NULL, "DELETE", NULL, "/v1/jobs/%s", id[BACKUP]); /* while it runs, its volume stays */
	/* Each is tried: a group waits for a volume that a restored metastore has brought back without replicas. */
	bool are_gone = is_gone(ask(NULL, "DELETE", NULL, "/v1/volumes/%s", id[RESTORED]));
	are_gone &= is_gone(ask(NULL, "DELETE", NULL, "/v1/snapshot-groups/%s", id[GROUP]));
	are_gone &= is_gone(ask(NULL, "DELETE", NULL, "/v1/volumes/%s", id[IMPORT]));
	are_gone &= is_gone(ask(NULL, "DELETE", NULL, "/v1/schedules/id%u", set));
	are_gone &= keeps_clone || is_gone(ask(NULL, "DELETE", NULL, "/v1/volumes/%s", id[CLONE]));
	are_gone &= is_gone(ask(NULL, "DELETE", NULL, "/v1/volumes/%s", id[VOLUME]));
	return are_gone;
}

/* False: the round has no backup. */
static bool backup_and_restore(uint32_t set)
{
	char(*id)[UUID_TEXT_LEN + 1] = ids.sets[set];
	char body[240];
	if (!document_find(records(), DOCUMENT_TARGET, "t"))
		return false;
	if (ids.round > 1 && !is_gone(ask(NULL, "DELETE", NULL, "/v1/backups/%s@%s", id[VOLUME], id[BACKUP])))
		return false;
	if (world_chance(4))
		job_forget(id[BACKUP]);
	if (world_chance(4))
		job_forget(id[RESTORE_JOB]);
	snprintf(body, sizeof(body), "{\"name\":\"b\",\"id\":\"%s\"}", id[BACKUP]);
	if (ask(NULL, "POST", body, "/v1/volumes/%s/backups", id[VOLUME]) / 100 != 2 ||
	    !job_is_done(id[BACKUP]))
		return false;
	const bool is_standby = uses_all_kinds() && world_chance(2);
	const bool is_instant = !is_standby && world_chance(2);
	snprintf(body, sizeof(body),
		 "{\"name\":\"id%u-restored\",\"id\":\"%s\",\"job_id\":\"%s\",\"replicas\":2,\"instant\":%s%"
		 "s}",
		 set, id[RESTORED], id[RESTORE_JOB], is_instant ? "true" : "false",
		 is_standby ? ",\"standby\":true" : "");
	const int status = ask(NULL, "POST", body, "/v1/backups/%s@b/restore", id[VOLUME]);
	if (status == 404 && !ids.is_unsure && !run.was_restored)
		nodes_fail("ids: the backup of round %llu is done, and cannot be found",
			   (unsigned long long)ids.round);
	if (status / 100 != 2)
		return true;
	/* It is refused until the first backup has been applied. */
	for (uint32_t tries = 0;
	     is_standby && tries < TRIES &&
	     ask(NULL, "POST", "{\"accept_loss\":true}", "/v1/volumes/%s/promote", id[RESTORED]) == 409;
	     tries++)
		fiber_sleep(NS_PER_S);
	if (job_is_done(id[RESTORE_JOB]))
		round_check(is_standby ? "standby" : "restore", id[RESTORED], id[RESTORED], NULL);
	return true;
}

static void export_make(uint32_t set)
{
	char(*id)[UUID_TEXT_LEN + 1] = ids.sets[set];
	char body[240], name[ENGINE_EXPORT_NAME_MAX + 1];
	struct js *snapshot;
	if (world_chance(2))
		job_forget(id[EXPORT]);
	snprintf(body, sizeof(body), "{\"id\":\"%s\",\"volume\":\"%s\"}", id[EXPORT], id[VOLUME]);
	if (ask(&snapshot, "POST", body, "/v1/exports") == 200) {
		snprintf(name, sizeof(name), "id%u@%s", set, json_text(snapshot, "name"));
		round_check("export", id[VOLUME], json_text(snapshot, "id"), name);
		ask(NULL, "DELETE", NULL, "/v1/exports/%s", id[EXPORT]);
		(void)job_is_done(id[EXPORT]); /* its snapshot is gone by then */
	}
	js_free(snapshot);
}

static void backup_verify_and_write_back(uint32_t set)
{
	_Alignas(RT_IO_ALIGN) uint64_t junk[CELL_WORDS] = {UINT32_MAX};
	char(*id)[UUID_TEXT_LEN + 1] = ids.sets[set];
	char body[240];
	struct js *job;
	if (world_chance(2)) {
		job_forget(id[VERIFICATION]);
		job_forget(id[OVERWRITE]);
	}
	snprintf(body, sizeof(body), "{\"id\":\"%s\",\"backup\":\"%s@b\"}", id[VERIFICATION], id[VOLUME]);
	if (ask(&job, "POST", body, "/v1/backup-verifications") / 100 == 2) {
		if (strcmp(json_text(job, "created"), ids.verified) == 0 && !run.was_restored)
			nodes_fail("ids: the verification that round %llu has made is an earlier round's",
				   (unsigned long long)ids.round);
		snprintf(ids.verified, sizeof(ids.verified), "%s", json_text(job, "created"));
		LOG_INFO("world.round_checked", "verification", F_U64("round", ids.round));
		(void)job_is_done(id[VERIFICATION]);
	}
	js_free(job);

	ids.is_unsure = ids.is_unsure || !cell_io(PATH_WRITE_FUA, id[VOLUME], id[VOLUME], NULL, junk);
	snprintf(body, sizeof(body), "{\"job_id\":\"%s\",\"backup\":\"%s@b\"}", id[OVERWRITE], id[VOLUME]);
	if (!ids.is_unsure && ask(NULL, "POST", body, "/v1/volumes/%s/restore", id[VOLUME]) / 100 == 2 &&
	    job_is_done(id[OVERWRITE]))
		round_check("restore into the volume", id[VOLUME], id[VOLUME], NULL);
}

/* Both snapshots hold the round's number. The second revert has the id of the first, and must not succeed without being done. */
static void revert_twice(uint32_t set)
{
	_Alignas(RT_IO_ALIGN) uint64_t junk[CELL_WORDS] = {UINT32_MAX};
	char(*id)[UUID_TEXT_LEN + 1] = ids.sets[set];
	char body[240];
	snprintf(body, sizeof(body), "{\"name\":\"latest\",\"id\":\"%s\"}", id[LATEST]);
	if (ids.is_unsure || ask(NULL, "POST", body, "/v1/volumes/%s/snapshots", id[VOLUME]) / 100 != 2)
		return;
	for (unsigned i = 0; i < 2 && !ids.is_unsure; i++) {
		if (!cell_io(PATH_WRITE_FUA, id[VOLUME], id[VOLUME], NULL, junk)) {
			ids.is_unsure = true;
			return;
		}
		snprintf(body, sizeof(body), "{\"snapshot\":\"%s\",\"head_id\":\"%s\"}", i ? "s" : "latest",
			 id[REVERT]);
		const int status = ask(NULL, "POST", body, "/v1/volumes/%s/revert", id[VOLUME]);
		ids.is_unsure |= status == 202; /* it is being copied */
		if (status != 200)
			return;
		round_check("revert", id[VOLUME], id[VOLUME], NULL);
	}
}

/* Nothing is sent, so it must be empty. Then it gets what the next round's import must not show. */
static void import_make(uint32_t set)
{
	_Alignas(RT_IO_ALIGN) uint64_t block[CELL_WORDS];
	const char *id = ids.sets[set][IMPORT];
	char body[240];
	snprintf(body, sizeof(body),
		 "{\"name\":\"id%u-import\",\"id\":\"%s\",\"size_bytes\":1048576,\"replicas\":2}", set, id);
	if (ask(NULL, "POST", body, "/v1/imports") / 100 != 2 ||
	    ask(NULL, "POST", NULL, "/v1/imports/%s/commit", id) != 200 ||
	    !cell_io(PATH_READ, id, id, NULL, block))
		return;
	if (block[0] && !run.was_restored)
		nodes_fail("ids: the empty import of round %llu holds the data of round %llu",
			   (unsigned long long)ids.round, (unsigned long long)block[0]);
	LOG_INFO("world.round_checked", "import", F_U64("round", ids.round));
	block[0] = ids.round;
	ids.is_unsure |= !cell_io(PATH_WRITE_FUA, id, id, NULL, block);
}

/* It keeps as many snapshots as the round's number, and is not due while a seed runs. */
static void schedule_make(uint32_t set)
{
	char(*id)[UUID_TEXT_LEN + 1] = ids.sets[set];
	char body[240];
	struct js *schedule;
	snprintf(body, sizeof(body),
		 "{\"name\":\"id%u\",\"id\":\"%s\",\"cron\":\"7 7 29 2 "
		 "*\",\"action\":\"snapshot\",\"volumes\":[\"%s\"],\"keep_last\":%llu}",
		 set, id[SCHEDULE], id[VOLUME], (unsigned long long)ids.round);
	if (ask(&schedule, "POST", body, "/v1/schedules") / 100 == 2) {
		const uint64_t round = document_u64(schedule, "keep_last");
		if (round != ids.round)
			nodes_fail("ids: the schedule that round %llu has made is that of round %llu",
				   (unsigned long long)ids.round, (unsigned long long)round);
		LOG_INFO("world.round_checked", "schedule", F_U64("round", ids.round));
	}
	js_free(schedule);
}

/* The request that has just succeeded must do so after a rename and a resize, and no other with its id may. */
static void retry_check(uint32_t set, const char *what, const char *id, const char *path, const char *body)
{
	char change[120], other[240];
	snprintf(change, sizeof(change), "{\"name\":\"id%u-%s-renamed\",\"size_bytes\":2097152}", set, what);
	if (ids.is_unsure || ask(NULL, "PATCH", change, "/v1/volumes/%s", id) != 200)
		return;
	const int status = ask(NULL, "POST", body, "%s", path);
	snprintf(other, sizeof(other), "{\"name\":\"id%u-another\",\"id\":\"%s\",\"size_bytes\":1048576}",
		 set, id);
	/* A node that is cut off creates local volumes, as every release does, and cannot know the ids that were taken since. */
	struct machine *m = machine_random();
	if (!machine_is_sound(m) || m->is_cut_from_metastore)
		return;
	const int other_status = api_on(m, NULL, "POST", other, path);
	ids.is_unsure |= !other_status || other_status >= 500;
	if (run.was_restored || ids.is_unsure)
		return;
	if (status != 200 || other_status / 100 == 2)
		nodes_fail("ids: once the %s of round %llu is renamed, its request gets %d, and another %d",
			   what, (unsigned long long)ids.round, status, other_status);
	LOG_INFO("world.round_checked", "retry", F_U64("round", ids.round));
}

static bool run_has_backups(void)
{
	bool is_drawn = false;
	features_for_each(f) is_drawn |= *f == &feature_backups;
	return is_drawn;
}

/* Its endpoint has the round's number. Backups rely on having the only target, so it is made only in seeds without them. */
static void target_make(uint32_t set)
{
	char body[240], endpoint[40];
	struct js *target;
	if (world_chance(2) && !is_gone(ask(NULL, "DELETE", NULL, "/v1/targets/%s", ids.sets[set][TARGET])))
		return;
	snprintf(endpoint, sizeof(endpoint), "http://round-%llu", (unsigned long long)ids.round);
	snprintf(body, sizeof(body),
		 "{\"name\":\"id%u\",\"id\":\"%s\",\"encrypt\":false,\"url\":\"s3://bucket/"
		 "sim\",\"endpoint\":\"%s\"}",
		 set, ids.sets[set][TARGET], endpoint);
	if (ask(&target, "POST", body, "/v1/targets") / 100 == 2) {
		if (strcmp(json_text(target, "endpoint"), endpoint) != 0)
			nodes_fail("ids: the target that round %llu has made is that of %s",
				   (unsigned long long)ids.round, json_text(target, "endpoint"));
		LOG_INFO("world.round_checked", "target", F_U64("round", ids.round));
		ask(NULL, "PATCH", "{\"timeout_s\":50}", "/v1/targets/id%u", set);
	}
	js_free(target);
}

static void set_make(uint32_t set)
{
	_Alignas(RT_IO_ALIGN) uint64_t block[CELL_WORDS] = {++ids.round};
	char(*id)[UUID_TEXT_LEN + 1] = ids.sets[set];
	char creation[240], body[240], name[24], path[48];
	struct js *group;
	snprintf(creation, sizeof(creation),
		 "{\"name\":\"id%u\",\"id\":\"%s\",\"size_bytes\":1048576,\"replicas\":%u}", set, id[VOLUME],
		 1 + (unsigned)world_chance(3));
	if (ask(NULL, "POST", creation, "/v1/volumes") / 100 != 2)
		return;
	if (!cell_io(PATH_WRITE_FUA, id[VOLUME], id[VOLUME], NULL, block)) {
		ids.is_unsure = true;
		return;
	}
	snprintf(body, sizeof(body), "{\"name\":\"s\",\"id\":\"%s\"}", id[SNAPSHOT]);
	snprintf(name, sizeof(name), "id%u@s", set);
	if (ask(NULL, "POST", body, "/v1/volumes/%s/snapshots", id[VOLUME]) / 100 == 2) {
		round_check("snapshot", id[VOLUME], id[SNAPSHOT], name);
		snprintf(body, sizeof(body), "{\"name\":\"id%u-clone\",\"id\":\"%s\"}", set, id[CLONE]);
		snprintf(path, sizeof(path), "/v1/snapshots/%s/clone", name);
		const bool has_clone = ask(NULL, "POST", body, "%s", path) / 100 == 2;
		if (has_clone)
			round_check("clone", id[CLONE], id[CLONE], NULL);
		if (has_clone && uses_all_kinds())
			retry_check(set, "clone", id[CLONE], path, body);
	}
	snprintf(body, sizeof(body), "{\"name\":\"id%u\",\"id\":\"%s\",\"volumes\":[\"%s\"]}", set, id[GROUP],
		 id[VOLUME]);
	snprintf(name, sizeof(name), "id%u@id%u", set, set);
	if (ask(&group, "POST", body, "/v1/snapshot-groups") / 100 == 2)
		round_check("group snapshot", id[VOLUME],
			    json_text(js_at(js_get(group, "snapshots"), 0), "id"), name);
	js_free(group);
	if (uses_all_kinds())
		export_make(set);
	const bool has_backup = backup_and_restore(set);
	revert_twice(set);
	if (has_backup && uses_all_kinds())
		backup_verify_and_write_back(set);
	import_make(set);
	schedule_make(set);
	if (uses_all_kinds())
		retry_check(set, "volume", id[VOLUME], "/v1/volumes", creation);
	if (uses_all_kinds() && !run_has_backups())
		target_make(set);
}

static void round_play(void)
{
	if (ids.is_busy)
		return;
	ids.is_busy = true;
	if (!ids.set_count || set_delete(ids.set_count - 1, world_chance(3) == 0)) {
		if (ids.is_unsure && ids.set_count < SETS_MAX) {
			for (enum object o = 0; o < (uses_all_kinds() ? OBJECTS : FIRST_OPTIONAL); o++) {
				const struct uuid id = rt_random_uuid(rt_current());
				uuid_format(&id, ids.sets[ids.set_count][o]);
			}
			ids.set_count++;
			ids.is_unsure = false;
		}
		fiber_sleep(world_chance(4 * NS_PER_S)); /* an id is refused until its replicas are removed */
		if (!ids.is_unsure)
			set_make(ids.set_count - 1);
	}
	ids.is_busy = false;
}

static void ids_order(struct volume *v)
{
	(void)v;
	round_play();
}

static const char *ids_finish(void)
{
	for (uint32_t set = 0; set < ids.set_count; set++)
		if (!set_delete(set, false))
			return complaint("the volumes of id%u cannot be deleted", set);
	return NULL;
}

const struct feature feature_ids = {.name = "ids that are used again",
				    .reset = ids_reset,
				    .begin = round_play,
				    .order = ids_order,
				    .last_order = round_play,
				    .finish = ids_finish};
