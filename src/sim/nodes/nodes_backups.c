/*
 * nodes_backups.c: backups to an encrypted target in memory, which is slow and loses requests and packs, while clients write. The seed fails if
 *
 *     a backup that the target has is not a state that its volume had while the snapshot was taken
 *     a job is done and the target lacks its backup
 *     a backup is not whole, although no pack was lost after it was asked for
 *     after a check, the status does not name a volume that has a backup that is not whole
 *     a job fails without a cause, or does not end after the faults
 */
#include "backup/objects/objects_memory.h"
#include "backup/target.h"
#include "control/volume/master_keys.h"
#include "control/volume/target_secrets.h"
#include "sim/nodes/nodes_private.h"

#define BACKUPS_MAX 6u
#define URL	    "s3://bucket/sim"
#define PASSPHRASE  "simulated passphrase"

static struct {
	struct backup all[BACKUPS_MAX];
	uint32_t count, ended;
	struct objects *store;
	struct target *target; /* the checker's own handle */
	bool is_watching_secrets, loses_packs;
} backups;

static void backups_reset(bool is_drawn)
{
	(void)is_drawn;
	backups.count = backups.ended = 0;
	backups.is_watching_secrets = false;
	backups.loses_packs = run.spec->seed % 3 == 0;
}

/* The checker creates the repository, because the product's key derivation takes as long as a whole seed. */
static void backups_begin(void)
{
	const struct target_options options = {
		.passphrase = PASSPHRASE, .may_create = true, .is_weak_kdf = true};
	int err = objects_open(objects_memory_factory(run.objects), rt_current(),
			       &(struct objects_location){.url = URL, .is_new = true}, &backups.store, NULL);
	if (!err)
		err = target_open(backups.store, &options, &backups.target, NULL);
	assert(!err);
	api_insist("POST", "{\"name\":\"t\",\"url\":\"" URL "\",\"passphrase\":\"" PASSPHRASE "\"}",
		   "/v1/targets");
	if (run_has_points)
		points_begin();
	struct objects_faults *faults = objects_memory_faults(run.objects);
	faults->latency_max_ns = world_chance(2) ? 20 * NS_PER_MS : 400 * NS_PER_MS;
	if (world_chance(2))
		faults->refuse_one_in = faults->lose_reply_one_in = faults->late_one_in = 60;
}

static void pack_lose(const struct volume *v)
{
	char folder[80], id[UUID_TEXT_LEN + 1], name[200] = "";
	snprintf(folder, sizeof(folder), "/volumes/%s/packs/", uuid_format(&v->id, id));
	for (size_t i = 0, count = 0; i < objects_memory_count(run.objects); i++)
		if (strstr(objects_memory_name(run.objects, i), folder) && world_chance(++count) == 0)
			snprintf(name, sizeof(name), "%s", objects_memory_name(run.objects, i));
	if (run.is_calm || !objects_memory_damage(run.objects, name, OBJECTS_REMOVE))
		return;
	LOG_INFO("world.pack_lost", name);
	for (struct backup *b = backups.all; b < backups.all + backups.count; b++)
		b->may_be_damaged |= b->v == v;
}

/* During a backup, or the restore that follows it. */
static void pack_lose_main(void *volume)
{
	fiber_sleep(world_chance(60 * objects_memory_faults(run.objects)->latency_max_ns + 1));
	pack_lose(volume);
}

static void job_failure_check(const struct js *job, const struct backup *b, uint64_t asked_ns)
{
	const char *error = json_text(job, "error");
	struct uuid id = {0};
	(void)!uuid_parse(json_text(job, "volume_id"), &id);
	bool has_cause = run.was_restored ||
			 (strcmp(error, "NOSPC") == 0 && fault_explains_error(&id, OXE_NOSPC, asked_ns)) ||
			 (strcmp(error, "IO") == 0 &&
			  (fault_explains_error(&id, OXE_IO, asked_ns) || damage_has_hit(b->v))) ||
			 (strcmp(error, "CORRUPT") == 0 && b->may_be_damaged);
	if (!has_cause)
		nodes_fail("backups: the %s job of %s has failed, which no fault explains: %s: %s",
			   json_text(job, "kind"), json_text(job, "subject"), error,
			   json_text(job, "message"));
}

enum job_state job_await(const struct uuid *id, const struct backup *b, uint64_t asked_ns, uint64_t for_ns,
			 struct js **job)
{
	char text[UUID_TEXT_LEN + 1];
	struct js *shown;
	int status = api(&shown, "GET", NULL, "/v1/jobs/%s?wait=%u", uuid_format(id, text),
			 (unsigned)(for_ns / NS_PER_S));
	enum job_state state = status == 404					? JOB_IS_ABSENT
			       : status != 200					? JOB_IS_UNKNOWN
			       : !*json_text(shown, "ended")			? JOB_IS_ACTIVE
			       : strcmp(json_text(shown, "state"), "done") == 0 ? JOB_IS_DONE
										: JOB_HAS_FAILED;
	if (state == JOB_HAS_FAILED)
		job_failure_check(shown, b, asked_ns);
	if (job)
		*job = shown;
	else
		js_free(shown);
	return state;
}

static enum job_state backup_await(struct backup *b, uint64_t for_ns)
{
	enum job_state state = job_await(&b->id, b, b->asked_ns, for_ns, NULL);
	if (state == JOB_IS_DONE && !b->done_moment) {
		versions_end(b->v, &b->versions);
		b->done_moment = ++run.moment;
	}
	return state;
}

struct backup *backup_make(struct volume *v)
{
	char body[160], text[UUID_TEXT_LEN + 1];
	if (backups.count == BACKUPS_MAX)
		return NULL;
	struct backup *b = &backups.all[backups.count++];
	*b = (struct backup){.v = v,
			     .id = rt_random_uuid(rt_current()),
			     .versions = versions_begin(v),
			     .asked_ns = now_ns()};
	snprintf(body, sizeof(body), "{\"name\":\"b%u\",\"id\":\"%s\",\"keep_snapshot\":%s}", backups.count,
		 uuid_format(&b->id, text), world_chance(4) ? "true" : "false");
	if (backups.loses_packs && world_chance(2))
		fiber_spawn_big(rt_current(), "pack-loss", pack_lose_main, v);
	clients_hurry(v, 30 * NS_PER_MS);
	if (api_for(v, NULL, "POST", body, "/backups") / 100 != 2)
		return NULL;
	return backup_await(b, 20 * NS_PER_S) == JOB_IS_DONE ? b : NULL;
}

struct backup *backup_by_id(const struct uuid *id)
{
	for (struct backup *b = backups.all; b < backups.all + backups.count; b++)
		if (uuid_equal(&b->id, id))
			return b;
	return NULL;
}

struct backup *backup_latest_done(const struct volume *v)
{
	for (struct backup *b = backups.all + backups.count; b-- > backups.all;)
		if (b->v == v && b->done_moment)
			return b;
	return NULL;
}

/* A restored metastore may have the passphrase under a master key that has since been destroyed. The manual says to give it again. */
static void secrets_watch_main(void *arg)
{
	(void)arg;
	for (;; fiber_sleep(2 * NS_PER_S)) {
		const struct document *d = document_find(records(), DOCUMENT_TARGET, "t");
		const uint64_t key_id = d ? target_secrets_key_id(d->value) : 0;
		struct keyring ring = {0};
		char words[NODE_WORDS_SIZE];
		if (!key_id)
			continue;
		key_file_load(w.machines, false, &ring, words);
		if (!keyring_find(&ring, key_id))
			api(NULL, "PATCH", "{\"passphrase\":\"" PASSPHRASE "\"}", "/v1/targets/t");
	}
}

static void backups_metastore_restored(uint64_t revision)
{
	(void)revision;
	if (!backups.is_watching_secrets)
		fiber_spawn_big(rt_current(), "secrets-watch", secrets_watch_main, NULL);
	backups.is_watching_secrets = true;
}

static void backups_order(struct volume *v)
{
	if (!backup_make(v) || !backups.loses_packs)
		return;
	pack_lose(v);
	if (world_chance(2))
		backup_make(v);
}

static const char *backups_finish(void)
{
	/* The deadline counts from the last fault, and a lost request is one. The target stays slow. */
	struct objects_faults *faults = objects_memory_faults(run.objects);
	faults->refuse_one_in = faults->lose_reply_one_in = faults->late_one_in = 0;
	for (; backups.ended < backups.count; backups.ended++) {
		struct backup *b = &backups.all[backups.ended];
		enum job_state state = b->done_moment ? JOB_IS_DONE : backup_await(b, 0);
		if (state == JOB_IS_ACTIVE || state == JOB_IS_UNKNOWN)
			return complaint("backup b%u of %s has not ended", backups.ended + 1, b->v->name);
	}
	return NULL;
}

/* Checks all that can be read of it. */
static bool backup_is_damaged(struct backup *b)
{
	_Alignas(RT_IO_ALIGN) uint64_t block[CELL_WORDS];
	struct objects_why why = {""};
	struct image *image;
	bool is_damaged = false;
	int err = target_image_open(backups.target, &b->v->id, &b->id, &image, &why);
	if (!b->done_moment && (err == OXE_NOENT || err == OXE_BUSY))
		return false;
	versions_end(b->v, &b->versions);
	for (uint32_t cell = 0; !err && cell < CELLS; cell++) {
		err = image_read(image, block, cell * CELL_STRIDE, sizeof(block), NULL, &why);
		if (!err)
			block_check(block, b->v, "backup", cell, &b->versions);
		if (err == OXE_CORRUPT && b->may_be_damaged) {
			is_damaged = true;
			err = 0;
		}
	}
	if (err)
		nodes_fail("backups: a backup of %s cannot be read: %s", b->v->name, why.text);
	image_close(image);
	return is_damaged;
}

static bool status_names_after_check(const struct volume *v)
{
	char words[40];
	struct js *reply;
	bool is_named = false;
	if (api(&reply, "POST", "{\"quick\":true}", "/v1/backup-verifications") / 100 == 2)
		api(NULL, "GET", NULL, "/v1/jobs/%s?wait=20", json_text(reply, "id"));
	js_free(reply);
	api(&reply, "GET", NULL, "/v1/health/cluster");
	snprintf(words, sizeof(words), "volume %s has ", v->name);
	const struct js *problems = js_get(reply, "backup_problems");
	for (size_t i = 0; i < js_length(problems); i++)
		is_named |= strstr(json_text(js_at(problems, i), "message"), words) != NULL;
	is_named &= js_true(js_get(reply, "needs_attention"));
	js_free(reply);
	return is_named;
}

static const char *backups_verify(void)
{
	*objects_memory_faults(run.objects) = (struct objects_faults){0};
	objects_memory_deliver_late(run.objects);
	for (struct backup *b = backups.all; b < backups.all + backups.count; b++)
		if (backup_is_damaged(b) && !status_names_after_check(b->v))
			return complaint("a backup of %s is damaged, and the status does not say so",
					 b->v->name);
	if (!run_has_points)
		backups_close();
	return NULL;
}

struct target *backups_target(void)
{
	return backups.target;
}

void backups_close(void)
{
	target_close(backups.target);
	objects_close(backups.store);
}

const struct feature feature_backups = {.name = "backups",
					.reset = backups_reset,
					.begin = backups_begin,
					.order = backups_order,
					.metastore_restored = backups_metastore_restored,
					.finish = backups_finish,
					.verify = backups_verify};
