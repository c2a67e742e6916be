/* facts_key.c: the keys of the metastore, to text and back. See facts.h. */
#include "control/record/facts_value.h"

#include "control/record/document.h"

#include <stdio.h>

void fact_key(char key[FACT_KEY_SIZE], const char *kind, const struct uuid *id)
{
	char text[UUID_TEXT_LEN + 1];
	snprintf(key, FACT_KEY_SIZE, "%s/%s", kind, uuid_format(id, text));
}

void fact_name_key(char key[FACT_KEY_SIZE], const char *name)
{
	snprintf(key, FACT_KEY_SIZE, "name/%s", name);
}

static void pair_key(char key[FACT_KEY_SIZE], const char *kind, const struct uuid *a, const struct uuid *b)
{
	char a_text[UUID_TEXT_LEN + 1], b_text[UUID_TEXT_LEN + 1];
	snprintf(key, FACT_KEY_SIZE, "%s/%s/%s", kind, uuid_format(a, a_text), uuid_format(b, b_text));
}

void fact_reap_key(char key[FACT_KEY_SIZE], const struct uuid *pool_id, const struct uuid *volume_id)
{
	pair_key(key, "reap", pool_id, volume_id);
}

void fact_attachment_key(char key[FACT_KEY_SIZE], const struct uuid *volume_id, const struct uuid *node_id)
{
	pair_key(key, "attachment", volume_id, node_id);
}

void fact_local_key(char key[FACT_KEY_SIZE], const struct uuid *pool_id, const struct uuid *volume_id)
{
	pair_key(key, "local", pool_id, volume_id);
}

void fact_note_key(char key[FACT_KEY_SIZE], const struct uuid *volume_id, unsigned kind)
{
	char volume[UUID_TEXT_LEN + 1];
	snprintf(key, FACT_KEY_SIZE, "note/%s/%u", uuid_format(volume_id, volume), kind);
}

void fact_number_key(char key[FACT_KEY_SIZE], uint32_t number)
{
	snprintf(key, FACT_KEY_SIZE, "number/%u", number);
}

int fact_pair_parse(const char *text, struct uuid *first, struct uuid *second)
{
	char first_text[UUID_TEXT_LEN + 1] = "";
	if (strlen(text) != 2 * UUID_TEXT_LEN + 1 || text[UUID_TEXT_LEN] != '/')
		return OXE_CORRUPT;
	memcpy(first_text, text, UUID_TEXT_LEN);
	return uuid_parse(first_text, first) || uuid_parse(text + UUID_TEXT_LEN + 1, second) ? OXE_CORRUPT
											     : 0;
}

const char *fact_key_after(const char *key, const char *prefix)
{
	return strncmp(key, prefix, strlen(prefix)) == 0 ? key + strlen(prefix) : NULL;
}

bool fact_is_attachment(const char *key)
{
	return fact_key_after(key, "attachment/") != NULL;
}

enum fact_scope fact_scope(const char *key, struct uuid *volume_id)
{
	static const char *const of_volumes[] = {"volume/", "view/", "note/"};
	char text[UUID_TEXT_LEN + 1];
	if (fact_key_after(key, "name/") || fact_key_after(key, "alive/") || fact_is_attachment(key) ||
	    fact_key_after(key, "lease/") || fact_key_after(key, "local/") || strcmp(key, "leader") == 0 ||
	    strcmp(key, "settings") == 0 || fact_key_after(key, "group/") ||
	    fact_key_after(key, "target-lock/") || document_key_is(key))
		return FACT_OF_NOBODY;
	struct uuid pool_id;
	const char *pair = fact_key_after(key, "reap/");
	if (pair && fact_pair_parse(pair, &pool_id, volume_id) == 0)
		return FACT_OF_VOLUME;
	for (size_t i = 0; i < ARRAY_COUNT(of_volumes); i++) {
		const char *id = fact_key_after(key, of_volumes[i]);
		if (!id)
			continue;
		snprintf(text, sizeof(text), "%s", id); /* a note's kind follows */
		return uuid_parse(text, volume_id) == 0 ? FACT_OF_VOLUME : FACT_OF_ALL;
	}
	return FACT_OF_ALL;
}
