/* repo_schedules.c: see repo_schedules.h. */
#include "backup/repo/repo_schedules.h"

#include "backup/repo/repo_impl.h"

#include <stdio.h>

#define OBJECT_MAX_BYTES (2 * MiB) /* for 256 schedules that name 100 volumes each */
#define KEY_KIND	 "sets"

static char *key_of(const struct uuid *id, char key[OBJECTS_KEY_MAX])
{
	char text[UUID_TEXT_LEN + 1];
	snprintf(key, OBJECTS_KEY_MAX, "names/%s" REPO_SCHEDULES_SUFFIX, uuid_format(id, text));
	return key;
}

static int object_open(struct repo *repo, const struct uuid *id, char **text, struct objects_why *why)
{
	char key[OBJECTS_KEY_MAX];
	size_t len_bytes;
	void *data;
	int err = objects_get(repo->target.store, key_of(id, key), OBJECT_MAX_BYTES, &data, &len_bytes, why);
	if (err)
		return err == OXE_TOOBIG ? OXE_CORRUPT : err;
	struct cipher *cipher = cipher_new(&repo->keys);
	cipher_key_select(cipher, KEY_KIND, id, id->b);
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

int repo_schedules_get(struct target *target, const struct uuid *id, char **text, struct objects_why *why)
{
	struct repo *repo;
	*text = NULL;
	int err = repo_enter(target, &repo, why);
	return err ? err : object_open(repo, id, text, why);
}

int repo_schedules_put(struct target *target, const char *text, struct uuid *id, struct objects_why *why)
{
	char key[OBJECTS_KEY_MAX], *stored = NULL;
	const size_t len_bytes = strlen(text);
	struct repo *repo;
	int err = repo_enter(target, &repo, why);
	if (err)
		return err;
	uint8_t *sealed = mem_alloc(len_bytes + SEAL_TAG_BYTES);
	memcpy(sealed, text, len_bytes + 1);
	struct cipher *cipher = cipher_new(&repo->keys);
	cipher_hash(cipher, text, len_bytes, id->b);
	cipher_key_select(cipher, KEY_KIND, id, id->b); /* it seals no other text, so one nonce will do */
	cipher_seal(cipher, 0, sealed, len_bytes);
	cipher_free(cipher);
	err = object_open(repo, id, &stored, why);
	if (err == OXE_NOENT || err == OXE_CORRUPT)
		err = objects_put(target->store, key_of(id, key), sealed, len_bytes + SEAL_TAG_BYTES, why);
	free(stored);
	free(sealed);
	return err;
}
