/* repo_target.c: a target as a whole: creating and opening it, and checking that it is still the same. */
#include "backup/repo/repo_immutable.h"
#include "backup/repo/repo_impl.h"
#include "backup/repo/repo_key_cache.h"
#include "backup/repo/repo_open.h"
#include "base/budget.h"
#include "base/log.h"

#include <stdio.h>

#define READ_ATTEMPTS  3 /* before an object counts as damaged, and not as garbled on its way */
#define DOUBT_ATTEMPTS 8
#define MEMORY_LOOKS   40
#define MEMORY_LOOK_NS (250 * NS_PER_MS)

char *volume_key(const struct repo_volume *volume, const char *folder, const char *name,
		 char key[OBJECTS_KEY_MAX])
{
	char id[UUID_TEXT_LEN + 1];
	snprintf(key, OBJECTS_KEY_MAX, "volumes/%s/%s/%s", uuid_format(&volume->id, id), folder, name);
	return key;
}

char *pack_key(const struct repo_volume *volume, const struct pack_id *id, char key[OBJECTS_KEY_MAX])
{
	char name[PACK_NAME_SIZE];
	pack_name_format(id, name);
	return volume_key(volume, "packs", name, key);
}

/* ---- repo.json ---- */

struct config_work {
	char *text;
	size_t len_bytes;
	const char *passphrase;
	struct repo_config config;
	struct repo_keys keys;
	int err;
};

static void config_parse(void *arg)
{
	struct config_work *work = arg;
	work->err = config_decode(work->text, work->len_bytes, &work->config);
}

static void config_unlock(void *arg)
{
	struct config_work *work = arg;
	work->err =
		key_unwrap(&work->config.key, &work->config.id, work->passphrase, &work->keys) ? 0 : OXE_PERM;
}

static void config_lock(void *arg)
{
	struct config_work *work = arg;
	key_wrap(&work->keys, &work->config.id, work->passphrase, &work->config.key);
}

/* Runs config_lock or config_unlock. scrypt needs 32 MiB for a moment, which cannot be fitted to a small limit. */
static int key_derive(void (*fn)(void *arg), struct config_work *work, struct objects_why *why)
{
	const uint64_t bytes = UINT64_C(128) * work->config.key.scrypt_n * work->config.key.scrypt_r;
	bool is_taken = false, fits = bytes <= MiB;
	for (unsigned i = 0; !fits && i < MEMORY_LOOKS; i++) {
		/* Payloads and caches give way only once it is counted. */
		if (!is_taken && budget_can_spare(bytes - u64_min(bytes, budget_used_by(BUDGET_PAYLOADS)))) {
			budget_take(BUDGET_JOBS, bytes);
			is_taken = true;
		}
		if (!is_taken || budget_is_short())
			fiber_sleep(MEMORY_LOOK_NS);
		fits = is_taken && budget_can_spare(0);
	}
	if (fits)
		rt_offload(fn, work);
	budget_return(BUDGET_JOBS, is_taken ? bytes : 0);
	if (!fits) {
		objects_fail(why, OXE_NOTREADY,
			     "The target's passphrase needs %u MiB, and the daemon is near its memory "
			     "limit of %u MiB.",
			     (unsigned)(bytes / MiB), (unsigned)(budget_limit_bytes() / MiB));
		return objects_blame_passphrase(why, false, OXE_NOTREADY);
	}
	return 0;
}

static int config_damaged(struct objects *store, struct objects_why *why)
{
	return objects_fail(why, OXE_CORRUPT,
			    "The file " CONFIG_KEY
			    " of %s is damaged. Replace it with the file in the folder keys/.",
			    objects_url(store));
}

static const char *absence_advice(struct objects *store)
{
	if (strncmp(objects_url(store), "file:", strlen("file:")) == 0)
		return "Check that it is mounted and has not been emptied.";
	return repo_is_recoverable(store) ? REPO_RECOVERY_ADVICE
					  : "Check that it has not been emptied or moved.";
}

/* Free work->text in any case. */
static int config_fetch(struct objects *store, const struct uuid *expected_id, struct config_work *work,
			struct objects_why *why)
{
	char found[UUID_TEXT_LEN + 1], expected[UUID_TEXT_LEN + 1];
	void *text = NULL;
	int err = objects_get(store, CONFIG_KEY, CONFIG_BYTES_MAX, &text, &work->len_bytes, why);
	free(work->text);
	work->text = err ? NULL : text;
	if (err == OXE_NOENT && !uuid_is_nil(expected_id))
		return objects_fail(why, OXE_NOTREADY,
				    "%s no longer has its " CONFIG_KEY
				    ". %s If only that file is lost, the folder keys/ has a copy.",
				    objects_url(store), absence_advice(store));
	if (err)
		return err == OXE_TOOBIG ? config_damaged(store, why) : err;

	rt_offload(config_parse, work); /* deep JSON needs more stack than a fiber has */
	if (work->err == OXE_VERSION)
		return objects_fail(why, OXE_VERSION,
				    "%s has a newer backup format than this version of Oxbow supports (%d). "
				    "Upgrade Oxbow.",
				    objects_url(store), REPO_FORMAT_VERSION);
	if (work->err)
		return config_damaged(store, why);
	if (!uuid_is_nil(expected_id) && !uuid_equal(expected_id, &work->config.id))
		return objects_fail(why, OXE_DIFFERS,
				    "%s now holds target %s, not %s. If that is intended, remove the target "
				    "and add it again.",
				    objects_url(store), uuid_format(&work->config.id, found),
				    uuid_format(expected_id, expected));
	return 0;
}

int repo_identity_check(struct repo *repo, struct objects_why *why)
{
	struct config_work work = {0};
	int err, attempts = 0;
	do
		err = config_fetch(repo->target.store, &repo->target.id, &work, why);
	while ((err == OXE_CORRUPT || err == OXE_DIFFERS || err == OXE_VERSION ||
		(!err && !uuid_equal(&work.config.owner_id, &repo->owner_id))) &&
	       ++attempts < READ_ATTEMPTS);
	if (!err)
		repo->owner_id = work.config.owner_id;
	free(work.text);
	return err;
}

int repo_enter(struct target *target, struct repo **out, struct objects_why *why)
{
	if (target->format != TARGET_OXBOW) {
		objects_fail(why, OXE_ROFS,
			     "%s is a Longhorn target, which Oxbow only reads. Add another target for "
			     "new backups.",
			     objects_url(target->store));
		return OXE_ROFS;
	}
	*out = container_of(target, struct repo, target);
	return repo_identity_check(*out, why);
}

/* Creates an object until the outcome is known: 0 or OXE_EXISTS. After a lost reply, the latter may be this call's doing. */
static int create_decided(struct objects *store, const char *key, const char *text, size_t len_bytes,
			  struct objects_why *why)
{
	int err, attempts = 0;
	do
		err = objects_create(store, key, text, len_bytes, why);
	while (err == OXE_INDOUBT && ++attempts < DOUBT_ATTEMPTS);
	return err == OXE_INDOUBT ? OXE_NOTREADY : err;
}

/* Creates an object that exists, with the bytes that it has: harmless even if the server overwrites it. */
static int conditions_probe(struct objects *store, const char *key, const char *text, size_t len_bytes,
			    struct objects_why *why)
{
	int err = create_decided(store, key, text, len_bytes, why);
	if (err && err != OXE_UNSUPPORTED)
		return err == OXE_EXISTS ? 0 : err;
	return objects_fail(
		why, OXE_UNSUPPORTED,
		"Cannot write backups to %s: it %s conditional writes (If-None-Match on S3, hard links in a "
		"folder), "
		"without which two writers could lose backups. If only this cluster will ever write to it, "
		"use --single-writer.",
		objects_url(store), err ? "refuses" : "ignores");
}

int repo_conditions_check(struct repo *repo, struct objects_why *why)
{
	if (!uuid_is_nil(&repo->owner_id))
		return repo_owner_check(&repo->target, why);
	if (repo->honours_conditions)
		return 0;
	int err =
		conditions_probe(repo->target.store, CONFIG_KEY, repo->config_text, repo->config_bytes, why);
	repo->honours_conditions = !err;
	return err;
}

static char *copy_key_of(const struct uuid *id, char key[OBJECTS_KEY_MAX])
{
	char text[UUID_TEXT_LEN + 1];
	snprintf(key, OBJECTS_KEY_MAX, "keys/%s.json", uuid_format(id, text));
	return key;
}

/* The duplicate goes first, so that a change is complete once repo.json shows it. */
static int config_put(struct objects *store, const struct repo_config *config, struct objects_why *why)
{
	char *text = config_encode(config), key[OBJECTS_KEY_MAX];
	int err = objects_put(store, copy_key_of(&config->id, key), text, strlen(text), why);
	if (!err)
		err = objects_put(store, CONFIG_KEY, text, strlen(text), why);
	free(text);
	return err;
}

static int config_replace(struct repo *repo, const struct repo_config *config, struct objects_why *why)
{
	assert(uuid_equal(&config->id, &repo->target.id));
	free(repo->config_text);
	repo->config_text = config_encode(config);
	repo->config_bytes = strlen(repo->config_text);
	return config_put(repo->target.store, config, why);
}

/* For a change: a bit that was garbled on its way must not be stored, so two reads have to agree. */
static int config_reread(struct repo *repo, struct repo_config *out, struct objects_why *why)
{
	struct config_work first = {0}, second = {0};
	int err = config_fetch(repo->target.store, &repo->target.id, &first, why);
	if (!err)
		err = config_fetch(repo->target.store, &repo->target.id, &second, why);
	if (!err && strcmp(first.text, second.text) != 0)
		err = objects_fail(why, OXE_NOTREADY, "The file " CONFIG_KEY " of %s is changing. Try again.",
				   objects_url(repo->target.store));
	*out = first.config;
	free(first.text);
	free(second.text);
	return err;
}

int repo_passphrase_set(struct target *target, const char *passphrase, struct objects_why *why)
{
	struct config_work work = {.passphrase = passphrase};
	struct repo *repo;
	assert(target->is_encrypted && *passphrase);
	int err = repo_enter(target, &repo, why);
	if (!err)
		err = repo_conditions_check(repo, why);
	if (!err)
		err = config_reread(repo, &work.config, why);
	if (!err && !work.config.key.scrypt_n)
		err = config_damaged(target->store, why);
	if (err)
		return err;
	work.keys = repo->keys;
	rt_random(rt_current(), work.config.key.salt, sizeof(work.config.key.salt));
	err = key_derive(config_lock, &work, why);
	explicit_bzero(&work.keys, sizeof(work.keys));
	return err ? err : config_replace(repo, &work.config, why);
}

int repo_own(struct target *target, struct objects_why *why)
{
	struct repo_config config;
	struct repo *repo;
	int err = repo_enter(target, &repo, why);
	if (err)
		return err;
	assert(repo->lock);
	err = repo_conditions_check(repo, why);
	if (err != OXE_UNSUPPORTED && err != OXE_ROFS)
		return err;
	err = config_reread(repo, &config, why);
	config.owner_id = repo->lock->owner_id;
	if (!err)
		err = config_replace(repo, &config, why);
	if (!err)
		repo->owner_id = config.owner_id;
	return err;
}

/* ---- opening and creating ---- */

static void repo_close(struct target *target)
{
	struct repo *repo = container_of(target, struct repo, target);
	assert(!repo->fetching_bytes);
	explicit_bzero(&repo->keys, sizeof(repo->keys));
	for (size_t i = 0; i < repo->heartbeat_count; i++)
		free(repo->heartbeats[i].beats);
	free(repo->heartbeats);
	free(repo->config_text);
	free(repo);
}

static const struct target_ops repo_ops = {
	.list = repo_list, .image_open = repo_image_open, .close = repo_close};

static int config_open(struct objects *store, const struct target_options *options, struct config_work *work,
		       struct objects_why *why)
{
	int err = config_fetch(store, &options->expected_id, work, why);
	if (err)
		return err;
	bool is_encrypted = work->config.key.scrypt_n, has_passphrase = *work->passphrase;
	if (is_encrypted && !has_passphrase) {
		objects_fail(why, OXE_PERM, "%s is encrypted. Give its passphrase with --passphrase-file.",
			     objects_url(store));
		return objects_blame_passphrase(why, false, OXE_PERM);
	}
	if (!is_encrypted && has_passphrase) {
		objects_fail(why, OXE_PERM,
			     "%s is not encrypted, and cannot become so. Leave out --passphrase-file, "
			     "or use a new location.",
			     objects_url(store));
		return objects_blame_passphrase(why, false, OXE_PERM);
	}
	if (key_cache_get(options->key_cache, &work->config, work->passphrase, &work->keys))
		return 0;
	err = key_derive(config_unlock, work, why);
	if (err)
		return err;
	if (!work->err)
		key_cache_put(options->key_cache, &work->config, work->passphrase, &work->keys);
	if (work->err && is_encrypted) {
		objects_fail(why, OXE_PERM, "The passphrase for %s is wrong.", objects_url(store));
		return objects_blame_passphrase(why, true, OXE_PERM);
	}
	return work->err ? config_damaged(store, why) : 0;
}

int repo_open(struct objects *store, const struct target_options *options, struct target **out,
	      struct objects_why *why)
{
	struct config_work work = {.passphrase = options->passphrase ? options->passphrase : ""};
	int err = config_open(store, options, &work, why);
	/* The first version may have an earlier passphrase. Its error is the one to show, since later ones may be an attacker's. */
	for (size_t skipped = 1; objects_shows_first_versions(store) && skipped < CONFIG_VERSIONS_MAX &&
				 (err == OXE_PERM || err == OXE_CORRUPT || err == OXE_DIFFERS);
	     skipped++) {
		struct objects_why cause;
		objects_first_versions_show(store, CONFIG_KEY, skipped);
		int later_err = config_open(store, options, &work, &cause);
		if (later_err == OXE_NOENT || later_err == OXE_NOTREADY)
			break;
		err = later_err ? err : 0;
	}
	if (err) {
		free(work.text);
		return err;
	}
	struct repo *repo = mem_zalloc(sizeof(*repo));
	repo->target = (struct target){.ops = &repo_ops,
				       .store = store,
				       .format = TARGET_OXBOW,
				       .is_encrypted = work.keys.is_encrypted,
				       .id = work.config.id};
	repo->keys = work.keys;
	fmutex_init(&repo->heartbeats_lock);
	repo->owner_id = work.config.owner_id;
	repo->tuning = (struct repo_tuning){.pack_bytes = budget_fit(48 * MiB, 32),
					    .index_pack_bytes = budget_fit(4 * MiB, 256),
					    .checkpoint_chunks = 16 * GiB / REPO_CHUNK_BYTES,
					    .walk_batch = budget_fit(32 * MiB, 32) / REPO_CHUNK_BYTES,
					    .table_packs = 1 << 20};
	repo->config_text = work.text;
	repo->config_bytes = work.len_bytes;
	waitq_init(&repo->fetching_changed);
	explicit_bzero(&work.keys, sizeof(work.keys));
	*out = &repo->target;
	return 0;
}

static int config_make(const struct target_options *options, struct repo_config *out, struct objects_why *why)
{
	struct rt *rt = rt_current();
	struct config_work work = {.passphrase = options->passphrase, .config.id = rt_random_uuid(rt)};
	if (work.passphrase && *work.passphrase)
		work.config.key = (struct wrapped_key){
			.scrypt_n = options->is_weak_kdf ? 2 : 32768, .scrypt_r = 8, .scrypt_p = 1};
	rt_random(rt, work.config.key.salt, sizeof(work.config.key.salt));
	rt_random(rt, work.keys.master, sizeof(work.keys.master));
	int err = key_derive(config_lock, &work, why);
	explicit_bzero(&work.keys, sizeof(work.keys));
	*out = work.config;
	return err;
}

int repo_create(struct objects *store, const struct target_options *options, struct objects_why *why)
{
	/* A new key would make the backups that are there unreadable. */
	struct objects_listing listing = {.prefix = "volumes/", .is_delimited = true, .page_max = 1};
	int err = objects_list(store, &listing, why);
	if (!err && listing.count)
		err = objects_fail(why, OXE_CORRUPT,
				   "%s has a folder volumes/, but no " CONFIG_KEY
				   ". If it holds backups, copy the file in keys/ to " CONFIG_KEY
				   ". Otherwise use another location.",
				   objects_url(store));
	objects_listing_free(&listing);
	struct repo_config config;
	if (!err)
		err = config_make(options, &config, why);
	if (err)
		return err;

	const struct uuid id = config.id;
	char *text = config_encode(&config), copy_key[OBJECTS_KEY_MAX];
	err = objects_put(store, copy_key_of(&id, copy_key), text, strlen(text), why);
	if (!err)
		err = conditions_probe(store, copy_key, text, strlen(text), why);
	bool is_copy_unused = err == OXE_UNSUPPORTED && uuid_is_nil(&options->owner_id);
	if (err == OXE_UNSUPPORTED && !is_copy_unused) {
		config.owner_id = options->owner_id;
		err = config_put(store, &config, why);
	} else if (!err) {
		err = create_decided(store, CONFIG_KEY, text, strlen(text), why);
	}
	if (err == OXE_EXISTS) {
		struct config_work winner = {0};
		err = config_fetch(store, &(struct uuid){0}, &winner, why);
		is_copy_unused = !err && !uuid_equal(&winner.config.id, &id);
		free(winner.text);
	}
	if (is_copy_unused && objects_delete(store, copy_key, NULL))
		LOG_DEBUG("backup.key_copy_left", "an unused copy of repo.json could not be deleted",
			  F_STR("key", copy_key));
	free(text);
	return err;
}
