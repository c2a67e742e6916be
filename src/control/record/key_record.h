/*
 * key_record.h: an encrypted volume's wrapped data key in its record, and which nodes have its master key.
 *
 *     "encryption": {"cipher": "aes-256-xts", "master_key": 16 hex digits, "wrapped_key": base64}
 *
 * The document key-rotation/NAME has the "master_key" that the last rotation of that name asked for.
 *
 * Nothing here suspends.
 */
#ifndef OXBOW_CONTROL_RECORD_KEY_RECORD_H
#define OXBOW_CONTROL_RECORD_KEY_RECORD_H

#include "control/js.h"
#include "control/record/facts.h"

struct node_why;

/* Adds nothing for a volume that is not encrypted. */
void key_record_encode(struct js *record, const struct volume_key *key);
/* *out is not set if the record has no key. OXE_CORRUPT; OXE_VERSION: another cipher. */
OX_CHECKED int key_record_decode(const struct js *record, struct volume_key *out);

static inline bool volume_keys_equal(const struct volume_key *a, const struct volume_key *b)
{
	return a->master_id == b->master_id && memcmp(a->wrapped, b->wrapped, sizeof(a->wrapped)) == 0;
}

/* 0: no rotation of that name was ever requested. `f` may be NULL. */
uint64_t key_rotation_requested(const struct facts *f, const char *name);
/* As keyring_successor, but only if a rotation to that key was requested (V21). */
const struct master_key *key_rotation_successor(const struct facts *f, const struct keyring *ring,
						uint64_t id);
/* V18: a rotation does not see a new volume until it is stored, so call this just before that. Wraps the key again if a rotation was requested
 * since it was made. OXE_NOKEY: its master key is gone. */
OX_CHECKED int key_rotation_follow(const struct facts *f, const struct keyring *ring, struct volume_key *key,
				   struct node_why *why);

/* As that node last said. `node` may be NULL. */
bool fact_node_has_key(const struct fact_node *node, uint64_t master_id);
/* The volume is encrypted, and that node could not serve it. */
static inline bool fact_node_lacks_key(const struct fact_node *node, const struct volume_key *key)
{
	return volume_key_is_set(key) && !fact_node_has_key(node, key->master_id);
}

#endif
