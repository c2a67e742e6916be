/* repo_schedules.c: see repo_schedules.h. */
#include "backup/repo/repo_schedules.h"

#include "backup/repo/repo_impl.h"

#include <stdio.h>

static constexpr size_t SCHEDULES_MAX_BYTES = 2 * MiB;	/* for 256 schedules that name 100 volumes each */
static constexpr size_t INVENTORY_MAX_BYTES = 64 * MiB; /* for 10,000 volumes with all the labels that fit */
static constexpr size_t INVENTORIES_MAX = 10'000;
static constexpr int SERIAL_DIGITS = 16;
#define KEY_KIND "sets"

static int text_open(struct repo *repo, const char *key, const struct uuid *hash, size_t max_bytes,
		     char **text, struct objects_why *why)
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
	(*text)[len_bytes - SEAL_TAG_BYTES] = '\0';
	return 0;
}

/* SEAL_TAG_BYTES longer than the text, and to be free()d. */
static uint8_t *text_seal(const struct repo *repo, const char *text, struct uuid *hash)
{
	const size_t len_bytes = strlen(text);
	uint8_t *sealed = mem_alloc(len_bytes + SEAL_TAG_BYTES);
	memcpy(sealed, text, len_bytes + 1);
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
	return err ? err : text_open(repo, schedules_key(id, key), id, SCHEDULES_MAX_BYTES, text, why);
}

int repo_schedules_put(struct target *target, const char *text, struct uuid *id, struct objects_why *why)
{
	char key[OBJECTS_KEY_MAX], *stored = nullptr;
	struct repo *repo;
	int err = repo_enter(target, &repo, why);
	if (err)
		return err;
	uint8_t *sealed = text_seal(repo, text, id);
	err = text_open(repo, schedules_key(id, key), id, SCHEDULES_MAX_BYTES, &stored, why);
	if (err == OXE_NOENT || err == OXE_CORRUPT)
		err = objects_put(target->store, key, sealed, strlen(text) + SEAL_TAG_BYTES, why);
	free(stored);
	free(sealed);
	return err;
}

/* ---- inventories ---- */

static char *site_key(const struct repo_site *site, char key[OBJECTS_KEY_MAX])
{
	char id[UUID_TEXT_LEN + 1], hash[UUID_TEXT_LEN + 1];
	snprintf(key, OBJECTS_KEY_MAX, REPO_SITES_PREFIX "%s.%0*llu.%s", uuid_format(&site->id, id),
		 SERIAL_DIGITS, (unsigned long long)site->serial, uuid_format(&site->hash, hash));
	return key;
}

static bool site_key_parse(const char *key, struct repo_site *out)
{
	char id[UUID_TEXT_LEN + 1], serial[SERIAL_DIGITS + 1], hash[UUID_TEXT_LEN + 1];
	if (sscanf(key, REPO_SITES_PREFIX "%36[^.].%16[0-9].%36s", id, serial, hash) != 3)
		return false;
	out->serial = strtoull(serial, nullptr, 10);
	return uuid_parse(id, &out->id) == 0 && uuid_parse(hash, &out->hash) == 0 &&
	       strcmp(key, site_key(out, (char[OBJECTS_KEY_MAX]){})) == 0;
}

/* By site, and each site's by serial. Only this target's key opens an inventory, so reading needs no request for its id (B9). */
static int inventories_list(struct target *target, struct repo_site **all, size_t *count,
			    struct objects_why *why)
{
	struct objects_listing listing = {.prefix = REPO_SITES_PREFIX};
	const int err = target->format != TARGET_OXBOW || objects_shows_first_versions(target->store)
				? 0
				: objects_list_all(target->store, &listing, INVENTORIES_MAX, why);
	*all = mem_alloc((listing.count + 1) * sizeof(**all));
	*count = 0;
	for (size_t i = 0; !err && i < listing.count; i++)
		*count += site_key_parse(listing.entries[i].key, &(*all)[*count]);
	objects_listing_free(&listing);
	return err;
}

int repo_sites_list(struct target *target, struct repo_site **sites, size_t *count, struct objects_why *why)
{
	size_t all;
	const int err = inventories_list(target, sites, &all, why);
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
	return text_open(container_of(target, struct repo, target), site_key(site, key), &site->hash,
			 INVENTORY_MAX_BYTES, text, why);
}

/* A name is never used for other bytes, so this needs no condition, and a late request only leaves an outdated object for the next call. */
int repo_site_put(struct target *target, const struct uuid *site_id, const char *text,
		  struct objects_why *why)
{
	char key[OBJECTS_KEY_MAX];
	struct repo_site own = {.id = *site_id}, *all;
	struct repo *repo;
	size_t count;
	int err = inventories_list(target, &all, &count, why);
	if (!err)
		err = repo_enter(target, &repo, why);
	for (size_t i = 0; i < count; i++)
		own.serial = u64_max(own.serial, all[i].serial);
	own.serial++;
	if (!err) {
		uint8_t *sealed = text_seal(repo, text, &own.hash);
		err = objects_put(target->store, site_key(&own, key), sealed, strlen(text) + SEAL_TAG_BYTES,
				  why);
		free(sealed);
	}
	for (size_t i = 0; !err && i < count; i++)
		if (uuid_equal(&all[i].id, site_id))
			err = objects_delete(target->store, site_key(&all[i], key), why);
	free(all);
	return err;
}
