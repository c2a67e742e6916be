/*
 * secret_wrap.h: a secret text under a master key, for storing it where others may read.
 *
 * AES key wrap with padding (RFC 5649), under the HMAC-SHA-256 of "oxbow.secret." and `label` with the master key. The label says whose secret
 * it is, so that one cannot be put in another's place. Nothing here suspends.
 */
#ifndef OXBOW_DATA_EXPORT_SECRET_WRAP_H
#define OXBOW_DATA_EXPORT_SECRET_WRAP_H

#include "data/export/keyring.h"

/* In base64, to be free()d. `secret` is not empty. */
char *secret_wrap(const struct master_key *master, const char *label, const char *secret);
/* For secret_text_free. NULL: it is damaged, or was wrapped with another key or label. */
char *secret_unwrap(const struct master_key *master, const char *label, const char *wrapped);

#endif
