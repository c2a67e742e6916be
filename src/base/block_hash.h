/*
 * block_hash.h: a hash that tells whether two blocks hold the same bytes: XXH3 with 128 bits.
 *
 * A CRC cannot. It is linear, so a block that carries its own CRC-32C, as ext4's superblock does, has the same CRC-32C in every version.
 * XXH3 is not cryptographic, so use a seed that the writer of the data cannot foresee.
 */
#ifndef OXBOW_BASE_BLOCK_HASH_H
#define OXBOW_BASE_BLOCK_HASH_H

#include "base/bytes.h"

/* The same bytes on every machine, so it can be stored and sent. */
struct block_hash {
	le64 low, high;
};

struct block_hash block_hash(uint64_t seed, const void *data, size_t len_bytes);

static inline bool block_hash_equal(struct block_hash a, struct block_hash b)
{
	return le64_get(a.low) == le64_get(b.low) && le64_get(a.high) == le64_get(b.high);
}

#endif
