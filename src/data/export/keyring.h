/*
 * keyring.h: a node's master keys, and the data keys that they wrap (docs/internals/format.md, "Encryption").
 *
 * Keys have names. Of those with one name the first is *current*, and wraps new data keys; the others only unwrap. Nothing here suspends.
 */
#ifndef OXBOW_DATA_EXPORT_KEYRING_H
#define OXBOW_DATA_EXPORT_KEYRING_H

#include "base/master_key_id.h"
#include "data/store/pool.h"

#define MASTER_KEY_BYTES	32u
#define DATA_KEY_BYTES		64u /* the two AES-256 keys of XTS */
#define KEYRING_KEYS_MAX	32u
#define KEYRING_TEXT_MAX_BYTES	(16 * KiB)
#define MASTER_KEY_DEFAULT_NAME "default"
#define VOLUME_CIPHER_NAME	"aes-256-xts"

struct master_key {
	uint64_t id; /* a fingerprint, which is no secret. Never 0 */
	char name[POOL_NAME_MAX + 1];
	uint8_t bytes[MASTER_KEY_BYTES];
};

/* Plain data. Wipe it with explicit_bzero. */
struct keyring {
	uint32_t count;
	struct master_key keys[KEYRING_KEYS_MAX];
};

/* Adds the keys of a file: 32 raw bytes, or text with any number of keys in hex or base64. Returns NULL, or else a constant text that never quotes
 * the input, and then nothing was added. */
const char *keyring_parse(struct keyring *ring, const char *name, const void *bytes, size_t len_bytes);
/* The same, and tells the line on which the bad key starts, counted from 1; 0: no line is to blame. */
const char *keyring_parse_located(struct keyring *ring, const char *name, const void *bytes, size_t len_bytes,
				  uint32_t *bad_line);
/* False if not all of them fit. */
bool keyring_append(struct keyring *ring, const struct keyring *more);

/* NULL: there is none. */
const struct master_key *keyring_find(const struct keyring *ring, uint64_t id);
const struct master_key *keyring_current(const struct keyring *ring, const char *name);
/* The current key that replaces this one. NULL: it is current itself, or not in the ring. */
const struct master_key *keyring_successor(const struct keyring *ring, uint64_t id);

/* OXE_NOKEY: the master key is not in the ring, or the wrapped key is damaged. */
OX_CHECKED int keyring_unwrap(const struct keyring *ring, const struct volume_key *key,
			      uint8_t out[DATA_KEY_BYTES]);
bool keyring_can_unwrap(const struct keyring *ring, const struct volume_key *key);
/* The same data key under another master key. Errors as keyring_unwrap, and then *key is unchanged. */
OX_CHECKED int keyring_rewrap(const struct keyring *ring, const struct master_key *to,
			      struct volume_key *key);
/* A random data key. */
struct volume_key volume_key_generate(struct rt *rt, const struct master_key *master);

#endif
