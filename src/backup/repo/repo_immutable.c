/* repo_immutable.c: see repo_immutable.h. */
#include "backup/repo/repo_immutable.h"

#include "backup/objects/objects_versions.h"
#include "backup/repo/repo_impl.h"
#include "backup/repo/repo_schedules.h"
#include "base/log.h"

#include <inttypes.h>
#include <stdio.h>

#define MARGIN_MIN_NS (120 * NS_PER_S)
#define PROBE_LOCK_NS (60 * NS_PER_S)
#define NOTICE_NS     (24 * 3600 * NS_PER_S) /* in which a check must have seen that something is hidden */
#define PROBE_PREFIX  "probe-lock-"
#define WIDTH	      16

/* The time that a renewal has to get done. Twice that passes between two of them. */
static uint64_t margin_ns(uint64_t period_ns)
{
	return u64_max(period_ns / 12, MARGIN_MIN_NS);
}

uint64_t repo_lock_full_ns(uint64_t period_ns)
{
	return period_ns + 3 * margin_ns(period_ns);
}

uint64_t repo_lock_due_ns(uint64_t period_ns)
{
	return period_ns + margin_ns(period_ns);
}

/* A target may share its prefix with other data, even with another target. KEY_OTHER is Oxbow's, and needs no lock. */
enum key_kind { KEY_FOREIGN, KEY_OTHER, KEY_CONFIG, KEY_RECORD, KEY_PACK };

static bool starts_with(const char *text, const char *prefix)
{
	return text && strncmp(text, prefix, strlen(prefix)) == 0;
}

/* What follows the prefix and an id; NULL if the key does not start with those. */
static const char *after_id(const char *key, const char *prefix)
{
	char text[UUID_TEXT_LEN + 1];
	struct uuid id;
	if (!starts_with(key, prefix))
		return NULL;
	snprintf(text, sizeof(text), "%.36s", key + strlen(prefix));
	return strlen(text) == UUID_TEXT_LEN && uuid_parse(text, &id) == 0
		       ? key + strlen(prefix) + UUID_TEXT_LEN
		       : NULL;
}

static enum key_kind kind_of(const char *key)
{
	const char *folder = after_id(key, "volumes/");
	if (strcmp(key, CONFIG_KEY) == 0 || starts_with(after_id(key, "keys/"), ".json"))
		return KEY_CONFIG;
	if (starts_with(folder, "/log/"))
		return KEY_RECORD;
	if (starts_with(folder, "/packs/") || starts_with(after_id(key, "names/"), REPO_SCHEDULES_SUFFIX))
		return KEY_PACK;
	return starts_with(folder, "/staged/") || starts_with(folder, "/points/") ||
			       after_id(key, "names/") || after_id(key, "probe-") ||
			       after_id(key, REPO_SITES_PREFIX) || after_id(key, REPO_BEATS_PREFIX) ||
			       starts_with(key, PROBE_PREFIX)
		       ? KEY_OTHER
		       : KEY_FOREIGN;
}

static uint64_t lock_rule(uint64_t period_ns, const char *key, size_t len_bytes)
{
	const enum key_kind kind = kind_of(key);
	if (kind == KEY_RECORD) /* B11 */
		return len_bytes == strlen(RECORD_BLANK) ? 0 : period_ns + margin_ns(period_ns) / 2;
	if (kind == KEY_OTHER || kind == KEY_FOREIGN)
		return starts_with(key, PROBE_PREFIX) ? PROBE_LOCK_NS : 0;
	return repo_lock_full_ns(period_ns);
}

void repo_locks_begin(struct objects *store, uint64_t period_ns)
{
	objects_locks_set(store, lock_rule, period_ns);
}

int repo_locks_probe(struct objects *store, struct objects_why *why)
{
	char key[64], *version = NULL;
	uint64_t until_ns = 0;
	struct objects_why cause;
	snprintf(key, sizeof(key), PROBE_PREFIX "%016" PRIx64, rt_random_u64(rt_current()));
	int err = objects_put(store, key, key, strlen(key), &cause);
	const bool was_put = !err;
	if (!err)
		err = objects_version_find(store, key, 0, &version, &cause);
	if (!err)
		err = objects_lock_get(store, key, version, &until_ns, &cause);
	if (!err)
		err = objects_lock_extend(store, key, version, rt_wall_ns(rt_current()) + 2 * PROBE_LOCK_NS,
					  &cause);
	if (!err && (!until_ns || objects_version_delete(store, key, version, NULL) == 0))
		err = objects_fail(&cause, OXE_UNSUPPORTED, "the server does not keep a locked object");
	if (was_put)
		(void)!objects_delete(store, key, NULL); /* a renewal removes it */
	free(version);
	if (err == OXE_IO || err == OXE_UNSUPPORTED || err == OXE_NOENT)
		return objects_fail(why, OXE_UNSUPPORTED,
				    "An immutable target needs a bucket with Object Lock enabled: %s",
				    cause.text);
	return err ? objects_fail(why, err, "%s", cause.text) : 0;
}

/* ---- renewing ---- */

struct renewal {
	struct repo *repo;
	struct objects *store;
	uint64_t period_ns, until_wall_ns, freed_bytes, refusals;
	const struct objects_history *keys;
	int err; /* the first */
	uint32_t errors_in_a_row;
	struct objects_why why;
};

/* Deletes those of the key's versions from `first` on whose locks have ended. The markers go last, or a version would show again. */
static int versions_purge(struct renewal *r, const struct objects_history *k, size_t first,
			  struct objects_why *why)
{
	size_t left = first;
	int err = 0;
	for (size_t i = k->version_count; !err && i-- > first;) {
		uint64_t until_ns;
		err = objects_lock_get(r->store, k->key, k->versions[i].version, &until_ns, why);
		if (!err && until_ns + PROBE_LOCK_NS > rt_wall_ns(rt_current()) && until_ns) {
			left++;
			continue;
		}
		if (!err)
			err = objects_version_delete(r->store, k->key, k->versions[i].version, why);
		r->freed_bytes += err ? 0 : k->versions[i].size_bytes;
		left += err == OXE_PERM || err == OXE_IO;
		r->refusals += err == OXE_PERM || err == OXE_IO;
		err = err == OXE_NOENT || err == OXE_PERM || err == OXE_IO ? 0 : err;
	}
	for (size_t i = k->marker_count; !err && !left && k->version_count < OBJECTS_VERSIONS_MAX && i-- > 0;)
		err = objects_version_delete(r->store, k->key, k->markers[i].version, why);
	return err;
}

/* An attacker could hide what is in use just while the locks are renewed, until they have ended. */
static int hidden_renew(struct renewal *r, const struct objects_history *k, struct objects_why *why)
{
	const uint64_t now_ns = rt_wall_ns(rt_current());
	const struct objects_entry *first = &k->versions[k->version_count - 1];
	uint64_t until_ns = 0;
	int err = 0;
	if (kind_of(k->key) != KEY_OTHER &&
	    k->markers[0].modified_wall_ns + u64_min(NOTICE_NS, r->period_ns) > now_ns)
		err = objects_lock_get(r->store, k->key, first->version, &until_ns, why);
	if (!err && until_ns > now_ns)
		return objects_lock_extend(r->store, k->key, first->version, r->until_wall_ns, why);
	return err ? err : versions_purge(r, k, 0, why);
}

/* By the log and not by the listing, in which a forged name may come first. */
static int record_is_replaced(struct renewal *r, const char *key, bool *is_replaced, struct objects_why *why)
{
	char id[UUID_TEXT_LEN + 1];
	struct repo_volume volume = {.repo = r->repo};
	struct volume_state state = {0};
	snprintf(id, sizeof(id), "%s", key + strlen("volumes/"));
	int err = uuid_parse(id, &volume.id) ? OXE_CORRUPT : log_load(&volume, &state, why);
	*is_replaced = !err && record_number_of(key) < state.number;
	volume_state_free(&state);
	return err == OXE_CORRUPT || err == OXE_VERSION ? 0 : err;
}

static int key_renew(struct renewal *r, const struct objects_history *k, struct objects_why *why)
{
	const enum key_kind kind = kind_of(k->key);
	if (kind == KEY_FOREIGN)
		return 0;
	if (!k->version_count)
		return versions_purge(r, k, 0, why);
	if (k->is_hidden)
		return hidden_renew(r, k, why);
	const struct objects_entry *latest = k->versions, *first = &k->versions[k->version_count - 1];
	if (kind == KEY_OTHER || (kind == KEY_RECORD && latest->size_bytes == strlen(RECORD_BLANK)))
		return versions_purge(r, k, 1, why);

	bool is_replaced = false;
	int err = kind == KEY_RECORD ? record_is_replaced(r, k->key, &is_replaced, why) : 0;
	if (err || (is_replaced && first->modified_wall_ns + r->period_ns > rt_wall_ns(rt_current())))
		return err;
	if (is_replaced) { /* B11 */
		err = objects_put(r->store, k->key, RECORD_BLANK, strlen(RECORD_BLANK), why);
		return err ? err : versions_purge(r, k, 0, why);
	}
	err = objects_lock_extend(r->store, k->key, (kind == KEY_CONFIG ? latest : first)->version,
				  r->until_wall_ns, why);
	return err || kind != KEY_CONFIG ? err : versions_purge(r, k, 1, why);
}

/* One volume's fault must not cost the others their locks. */
static int renewal_step(void *ctx, size_t index, struct objects_why *why)
{
	struct renewal *r = ctx;
	int err = key_renew(r, &r->keys[index], why);
	r->errors_in_a_row = err ? r->errors_in_a_row + 1 : 0;
	if (err && err != OXE_NOENT && !r->err) {
		r->err = err;
		r->why = *why;
	}
	return r->errors_in_a_row > 2 * WIDTH ? err : 0;
}

static int keys_renew(void *ctx, const struct objects_history *keys, size_t count, struct objects_why *why)
{
	struct renewal *r = ctx;
	r->keys = keys;
	return parallel_run(count, WIDTH, renewal_step, r, why);
}

int repo_locks_renew(struct target *target, uint64_t period_ns, uint64_t until_wall_ns, uint64_t *freed_bytes,
		     struct objects_why *why)
{
	struct renewal r = {.store = target->store, .period_ns = period_ns, .until_wall_ns = until_wall_ns};
	int err = repo_enter(target, &r.repo, why);
	if (!err)
		err = objects_histories_walk(target->store, "", keys_renew, &r, why);
	*freed_bytes = r.freed_bytes;
	if (r.refusals)
		LOG_WARN("target.versions_kept",
			 "the server refused to delete versions whose locks have ended: the keys lack "
			 "s3:DeleteObjectVersion, or there is a legal hold",
			 F_STR("url", objects_url(target->store)), F_U64("versions", r.refusals));
	return err || !r.err ? err : objects_fail(why, r.err, "%s", r.why.text);
}

/* ---- recovering ---- */

void repo_recovery_begin(struct objects *store)
{
	objects_first_versions_show(store, CONFIG_KEY, 0);
}

/* The handle picks the version of repo.json that opened the target. Any other may be an attacker's. */
uint64_t repo_recovery_locked_until(struct objects *store)
{
	uint64_t until_ns;
	assert(objects_shows_first_versions(store));
	return objects_lock_get(store, CONFIG_KEY, NULL, &until_ns, NULL) ? 0 : until_ns;
}

bool repo_is_recoverable(struct objects *store)
{
	char *version;
	uint64_t until_ns = 0;
	int err = 0;
	if (objects_shows_first_versions(store))
		return false;
	for (size_t skipped = 0;
	     !err && until_ns <= rt_wall_ns(rt_current()) && skipped < CONFIG_VERSIONS_MAX; skipped++) {
		err = objects_version_find(store, CONFIG_KEY, skipped, &version, NULL);
		if (!err)
			err = objects_lock_get(store, CONFIG_KEY, version, &until_ns, NULL);
		free(version);
	}
	return until_ns > rt_wall_ns(rt_current());
}
