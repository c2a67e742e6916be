/*
 * engine_encryption.h: encrypted volumes, as the engines serve them (V18).
 *
 * Opening a local one, and adding a replicated one, is OXE_NOKEY without its master key. What is open keeps its data key, whatever becomes of the
 * master key. Nothing here suspends.
 */
#ifndef OXBOW_DATA_EXPORT_ENGINE_ENCRYPTION_H
#define OXBOW_DATA_EXPORT_ENGINE_ENCRYPTION_H

#include "data/export/engine.h"
#include "data/export/volume_cipher.h"

/* Copied. It is empty at first. */
void engines_keyring_set(struct engines *set, const struct keyring *ring);
/* Its content is valid until the caller suspends. */
const struct keyring *engines_keyring(const struct engines *set);

/* For a job that reads or writes a volume, or its snapshots, without a handle. *out is for volume_cipher_put, and NULL if the volume is not
 * encrypted. OXE_NOKEY, OXE_NOENT. */
OX_CHECKED int engines_cipher_get(struct engines *set, const struct uuid *volume_id,
				  struct volume_cipher **out);

#endif
