/* repo_schedules.c: see repo_schedules.h. */
#include "backup/repo/repo_schedules.h"

#include "backup/repo/repo_point_impl.h"

#include <stdio.h>

static constexpr size_t SCHEDULES_MAX_BYTES = 2 * MiB;	/* for 256 schedules that name 100 volumes each */
static constexpr size_t INVENTORY_MAX_BYTES = 64 * MiB; /* for 10,000 volumes with all the labels that fit */
static constexpr size_t INVENTORIES_MAX = 10'000;
static constexpr size_t HEARTBEAT_MAX_BYTES = 4 * MiB;
static constexpr uint64_t ABANDONED_NS = 7 * 86400 * NS_PER_S; /* for the heartbeat of a node that is gone */
static constexpr int READ_ROUNDS = 3;
static constexpr unsigned MISSES_MAX = 3;
static constexpr int SERIAL_DIGITS = 16;
#define KEY_KIND "sets"

static int text_open(struct repo *repo, const char *key, const struct uuid *hash, size_t max_bytes,
		     char **text, size_t *text_bytes, struct objects_why *why)
{
	size_t len_bytes;
	void *data;
	int err = objects_get(repo->target.store, key, max_bytes, &data, &len_bytes, why);
	if (err)
		return err == OXE_TOOBIG ? OXE_CORRUPT : err;
	struct cipher *cipher = cipher_new(&repo->keys);
	cipher_key_select(cipher, KEY_KIND, hash, hash->b);
	const bool is_sound =
		len_bytes > SEAL_TAG_BYTES && cipher_open(cipher, 0, data, len_bytes - SEAL_TAG_BYTES);
	cipher_free(cipher);
	if (!is_sound) {
		free(data);
		return objects_fail(why, OXE_CORRUPT, "%s is damaged.", key);
	}
	*text = data;
	*text_bytes = len_bytes - SEAL_TAG_BYTES;
	(*text)[*text_bytes] = '\0';
	return 0;
}

/* SEAL_TAG_BYTES longer than the text, and to be free()d. */
static uint8_t *text_seal(const struct repo *repo, const char *text, size_t len_bytes, struct uuid *hash)
{
	uint8_t *sealed = mem_alloc(len_bytes + SEAL_TAG_BYTES);
	memcpy(sealed, text, len_bytes);
	struct cipher *cipher = cipher_new(&repo->keys);
	cipher_hash(cipher, text, len_bytes, hash->b);
	cipher_key_select(cipher, KEY_KIND, hash, hash->b); /* it seals no other text, so one nonce will do */
	cipher_seal(cipher, 0, sealed, len_bytes);
	cipher_free(cipher);
	return sealed;
}

/* ---- schedules ---- */

static char *schedules_key(const struct uuid *id, char key[OBJECTS_KEY_MAX])
{
	char text[UUID_TEXT_LEN + 1];
	snprintf(key, OBJECTS_KEY_MAX, "names/%s" REPO_SCHEDULES_SUFFIX, uuid_format(id, text));
	return key;
}

int repo_schedules_get(struct target *target, const struct uuid *id, char **text, struct objects_why *why)
{
	char key[OBJECTS_KEY_MAX];
	struct repo *repo;
	*text = nullptr;
	const int err = repo_enter(target, &repo, why);
	return err ? err
		   : text_open(repo, schedules_key(id, key), id, SCHEDULES_MAX_BYTES, text, &(size_t){}, why);
}

int repo_schedules_put(struct target *target, const char *text, struct uuid *id, struct objects_why *why)
{
	char key[OBJECTS_KEY_MAX], *stored = nullptr;
	struct repo *repo;
	int err = repo_enter(target, &repo, why);
	if (err)
		return err;
	uint8_t *sealed = text_seal(repo, text, strlen(text), id);
	err = text_open(repo, schedules_key(id, key), id, SCHEDULES_MAX_BYTES, &stored, &(size_t){}, why);
	if (err == OXE_NOENT || err == OXE_CORRUPT)
		err = objects_put(target->store, key, sealed, strlen(text) + SEAL_TAG_BYTES, why);
	free(stored);
	free(sealed);
	return err;
}

/* ---- inventories ---- */

static char *site_key(const char *folder, const struct repo_site *site, char key[OBJECTS_KEY_MAX])
{
	char id[UUID_TEXT_LEN + 1], hash[UUID_TEXT_LEN + 1];
	snprintf(key, OBJECTS_KEY_MAX, "%s%s.%0*llu.%s", folder, uuid_format(&site->id, id), SERIAL_DIGITS,
		 (unsigned long long)site->serial, uuid_format(&site->hash, hash));
	return key;
}

static bool site_key_parse(const char *folder, const char *key, struct repo_site *out)
{
	char id[UUID_TEXT_LEN + 1], serial[SERIAL_DIGITS + 1], hash[UUID_TEXT_LEN + 1];
	if (sscanf(key + strlen(folder), "%36[^.].%16[0-9].%36s", id, serial, hash) != 3)
		return false;
	out->serial = strtoull(serial, nullptr, 10);
	return uuid_parse(id, &out->id) == 0 && uuid_parse(hash, &out->hash) == 0 &&
	       strcmp(key, site_key(folder, out, (char[OBJECTS_KEY_MAX]){})) == 0;
}

/* By site, and each site's by serial. Only this target's key opens an inventory, so reading needs no request for its id (B9). */
static int inventories_list(struct target *target, const char *folder, struct repo_site **all, size_t *count,
			    struct objects_why *why)
{
	struct objects_listing listing = {.prefix = folder};
	const int err = target->format != TARGET_OXBOW || objects_shows_first_versions(target->store)
				? 0
				: objects_list_all(target->store, &listing, INVENTORIES_MAX, why);
	*all = mem_alloc((listing.count + 1) * sizeof(**all));
	*count = 0;
	for (size_t i = 0; !err && i < listing.count; i++) {
		(*all)[*count].stored_ns = listing.entries[i].modified_wall_ns;
		*count += site_key_parse(folder, listing.entries[i].key, &(*all)[*count]);
	}
	objects_listing_free(&listing);
	return err;
}

int repo_sites_list(struct target *target, struct repo_site **sites, size_t *count, struct objects_why *why)
{
	size_t all;
	const int err = inventories_list(target, REPO_SITES_PREFIX, sites, &all, why);
	*count = 0;
	for (size_t i = 0; i < all; i++)
		if (i + 1 == all || !uuid_equal(&(*sites)[i].id, &(*sites)[i + 1].id))
			(*sites)[(*count)++] = (*sites)[i];
	return err;
}

int repo_site_get(struct target *target, const struct repo_site *site, char **text, struct objects_why *why)
{
	char key[OBJECTS_KEY_MAX];
	*text = nullptr;
	assert(target->format == TARGET_OXBOW);
	return text_open(container_of(target, struct repo, target), site_key(REPO_SITES_PREFIX, site, key),
			 &site->hash, INVENTORY_MAX_BYTES, text, &(size_t){}, why);
}

/* A name is never used for other bytes, so this needs no condition, and a late request only leaves an outdated object for the next call.
 * Without bytes, it only deletes. */
static int inventory_put(struct target *target, const char *folder, const struct uuid *site_id,
			 const char *text, size_t len_bytes, uint64_t abandoned_ns, struct objects_why *why)
{
	char key[OBJECTS_KEY_MAX];
	struct repo_site own = {.id = *site_id}, *all;
	struct repo *repo;
	size_t count;
	int err = inventories_list(target, folder, &all, &count, why);
	if (!err)
		err = repo_enter(target, &repo, why);
	for (size_t i = 0; i < count; i++) {
		own.serial = u64_max(own.serial, all[i].serial);
		own.stored_ns = uuid_equal(&all[i].id, site_id) ? all[i].stored_ns : own.stored_ns;
	}
	own.serial++;
	if (!err && len_bytes) {
		uint8_t *sealed = text_seal(repo, text, len_bytes, &own.hash);
		err = objects_put(target->store, site_key(folder, &own, key), sealed,
				  len_bytes + SEAL_TAG_BYTES, why);
		free(sealed);
	}
	for (size_t i = 0; !err && i < count; i++)
		if (uuid_equal(&all[i].id, site_id) ||
		    own.stored_ns - u64_min(own.stored_ns, all[i].stored_ns) > abandoned_ns)
			err = objects_unlocked_delete(target->store, site_key(folder, &all[i], key), why);
	free(all);
	return err;
}

int repo_site_put(struct target *target, const struct uuid *site_id, const char *text,
		  struct objects_why *why)
{
	return inventory_put(target, REPO_SITES_PREFIX, site_id, text, strlen(text), UINT64_MAX, why);
}

/* ---- heartbeats ---- */

int repo_beats_put(struct target *target, const struct uuid *node_id, struct point_beat *beats, size_t count,
		   struct objects_why *why)
{
	[[gnu::cleanup(text_free)]] struct text bytes = {};
	if (count)
		point_beats_encode(beats, count, &bytes);
	return inventory_put(target, REPO_BEATS_PREFIX, node_id, bytes.data, bytes.len_bytes, ABANDONED_NS,
			     why);
}

/* OXE_NOENT: one was replaced since the listing. One that cannot be read says nothing. */
static int heartbeats_fetch(struct repo *repo, struct objects_why *why)
{
	struct repo_site *listed;
	size_t count;
	int err = inventories_list(&repo->target, REPO_BEATS_PREFIX, &listed, &count, why);
	for (const struct repo_site *l = listed; !err && l < listed + count; l++) {
		char key[OBJECTS_KEY_MAX], *bytes = nullptr;
		struct repo_heartbeat fetched = {l->hash};
		size_t len_bytes;
		bool is_known = false;
		for (size_t i = 0; i < repo->heartbeat_count; i++)
			is_known |= uuid_equal(&repo->heartbeats[i].hash, &l->hash);
		if (is_known)
			continue;
		err = text_open(repo, site_key(REPO_BEATS_PREFIX, l, key), &l->hash, HEARTBEAT_MAX_BYTES,
				&bytes, &len_bytes, why)
			      ?: point_beats_decode((uint8_t *)bytes, len_bytes, &fetched.beats,
						    &fetched.count);
		free(bytes);
		err = err == OXE_CORRUPT || err == OXE_VERSION ? 0 : err;
		if (err)
			break;
		repo->heartbeats =
			mem_realloc(repo->heartbeats, (repo->heartbeat_count + 1) * sizeof(fetched));
		repo->heartbeats[repo->heartbeat_count++] = fetched;
	}
	for (size_t i = repo->heartbeat_count; !err && i-- > 0;) {
		bool is_listed = false;
		for (size_t k = 0; k < count; k++)
			is_listed |= uuid_equal(&repo->heartbeats[i].hash, &listed[k].hash);
		repo->heartbeats[i].missed_count = is_listed ? 0 : repo->heartbeats[i].missed_count + 1;
		if (repo->heartbeats[i].missed_count <= MISSES_MAX)
			continue;
		free(repo->heartbeats[i].beats);
		repo->heartbeats[i] = repo->heartbeats[--repo->heartbeat_count];
	}
	free(listed);
	return err;
}

int repo_beats_read(struct target *target, uint64_t age_max_ns, struct objects_why *why)
{
	if (target->format != TARGET_OXBOW)
		return 0;
	struct repo *repo = container_of(target, struct repo, target);
	const uint64_t asked_ns = rt_now_ns(rt_current());
	int err = 0;
	fmutex_lock(&repo->heartbeats_lock);
	if (!repo->heartbeats_read_ns || repo->heartbeats_read_ns + age_max_ns <= asked_ns) {
		const uint64_t began_ns = rt_now_ns(rt_current());
		int rounds = 0;
		do
			err = heartbeats_fetch(repo, why);
		while (err == OXE_NOENT && ++rounds < READ_ROUNDS);
		err = err == OXE_NOTREADY || err == OXE_CANCELLED ? err : 0; /* no restore depends on them */
		repo->heartbeats_read_ns = err ? 0 : began_ns;
	}
	fmutex_unlock(&repo->heartbeats_lock);
	return err;
}

static const struct point_beat *beat_find(const struct repo_heartbeat *h, const struct uuid *volume_id)
{
	return h->count ? bsearch(volume_id, h->beats, h->count, sizeof(*h->beats), point_beat_compare)
			: nullptr;
}

const struct point_beat *repo_beat_next(const struct target *target, const struct uuid *volume_id,
					size_t *cursor)
{
	const struct repo *repo = container_of(target, struct repo, target);
	const struct point_beat *found = nullptr;
	for (; target->format == TARGET_OXBOW && !found && *cursor < repo->heartbeat_count; ++*cursor)
		found = repo->heartbeats[*cursor].missed_count
				? nullptr
				: beat_find(&repo->heartbeats[*cursor], volume_id);
	return found;
}

uint64_t repo_beat_until_ms(const struct target *target, const struct uuid *volume_id,
			    const struct point_position *at)
{
	const struct repo *repo = container_of(target, struct repo, target);
	uint64_t until_ms = 0;
	for (size_t i = 0; target->format == TARGET_OXBOW && i < repo->heartbeat_count; i++) {
		const struct point_beat *beat = beat_find(&repo->heartbeats[i], volume_id);
		if (beat && beat->place == point_place(at) && beat->tag == point_tag(&at->content_id))
			until_ms = u64_max(until_ms, beat->until_ms);
	}
	return until_ms;
}
