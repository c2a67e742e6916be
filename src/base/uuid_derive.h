/* uuid_derive.h: an id that follows from another, so that a repeated request finds what the first one made. */
#ifndef OXBOW_BASE_UUID_DERIVE_H
#define OXBOW_BASE_UUID_DERIVE_H

#include "base/bytes.h"
#include "base/prng.h"
#include "base/uuid.h"

/* Users number their ids in sequence, so every part of the result depends on all of `id`. It is stored: every release must derive the same. */
static inline struct uuid uuid_derive(const struct uuid *id)
{
	const uint64_t hash = uuid_hash(id);
	uint8_t bytes[16];
	memcpy(bytes, le64_of(hash).b, sizeof(le64));
	memcpy(bytes + sizeof(le64), le64_of(hash_u64(~hash)).b, sizeof(le64));
	return uuid_from_random(bytes);
}

#endif
