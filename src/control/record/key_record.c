/* key_record.c: see key_record.h. */
#include "control/record/key_record.h"

#include "base/base64.h"
#include "control/record/document.h"

#define WRAPPED_TEXT_SIZE BASE64_TEXT_SIZE(sizeof(((struct volume_key *)0)->wrapped))

void key_record_encode(struct js *record, const struct volume_key *key)
{
	char id[MASTER_KEY_ID_TEXT_SIZE], wrapped[WRAPPED_TEXT_SIZE];
	if (!volume_key_is_set(key))
		return;
	struct js *o = js_object();
	js_set_text(o, "cipher", VOLUME_CIPHER_NAME);
	js_set_text(o, "master_key", master_key_id_format(key->master_id, id));
	js_set_text(o, "wrapped_key", base64_encode(key->wrapped, sizeof(key->wrapped), wrapped));
	js_set(record, "encryption", o);
}

int key_record_decode(const struct js *record, struct volume_key *out)
{
	const struct js *o = js_get(record, "encryption");
	const char *cipher = js_text(js_get(o, "cipher")), *wrapped = js_text(js_get(o, "wrapped_key"));
	struct volume_key key = {.master_id = master_key_id_parse(js_text(js_get(o, "master_key")))};
	size_t len_bytes;
	static_assert(BASE64_BYTES_MAX(WRAPPED_TEXT_SIZE - 1) == sizeof(key.wrapped),
		      "it is decoded in place");
	*out = (struct volume_key){0};
	if (!o)
		return 0;
	if (cipher && strcmp(cipher, VOLUME_CIPHER_NAME) != 0)
		return OXE_VERSION;
	if (!cipher || !key.master_id || !wrapped || strlen(wrapped) != WRAPPED_TEXT_SIZE - 1 ||
	    base64_decode(wrapped, strlen(wrapped), key.wrapped, &len_bytes) ||
	    len_bytes != sizeof(key.wrapped))
		return OXE_CORRUPT;
	*out = key;
	return 0;
}

uint64_t key_rotation_requested(const struct facts *f, const char *name)
{
	const struct document *d = document_find(f, DOCUMENT_KEY_ROTATION, name);
	return d ? master_key_id_parse(document_text(d->value, "master_key")) : 0;
}

const struct master_key *key_rotation_successor(const struct facts *f, const struct keyring *ring,
						uint64_t id)
{
	const struct master_key *next = keyring_successor(ring, id);
	return next && key_rotation_requested(f, next->name) == next->id ? next : NULL;
}

int key_rotation_follow(const struct facts *f, const struct keyring *ring, struct volume_key *key,
			struct node_why *why)
{
	if (!volume_key_is_set(key))
		return 0;
	const struct master_key *next = key_rotation_successor(f, ring, key->master_id);
	if (next ? keyring_rewrap(ring, next, key) == 0 : keyring_can_unwrap(ring, key))
		return 0;
	why_set(why, OXE_NOKEY, "the master key was removed while the volume was being created");
	why_hint(why, "run the command again");
	return OXE_NOKEY;
}

bool fact_node_has_key(const struct fact_node *node, uint64_t master_id)
{
	for (uint32_t i = 0; node && i < KEYRING_KEYS_MAX && node->master_key_ids[i]; i++)
		if (node->master_key_ids[i] == master_id)
			return true;
	return false;
}
