/*
 * block_checksum.h: the two kinds of checksum that a pool stores for a block of 4 KiB (S10).
 *
 *     CRC     its CRC32C. All blocks that end with their own CRC32C have the same one, so it finds damage, but cannot tell versions apart
 *     hash    the low 32 bits of its XXH3-128 with seed 0. Any other block matches once in 2^32 times, so a match proves the version
 *
 * A checksum does not say which kind it is: a block is right if it has either. So a pool can begin to store hashes at any time, and checksums
 * pass between pools of both kinds. Neither is ever 0, which means "unknown". Nothing here suspends.
 */
#ifndef OXBOW_DATA_STORE_BLOCK_CHECKSUM_H
#define OXBOW_DATA_STORE_BLOCK_CHECKSUM_H

#include "base/block_hash.h"
#include "base/crc32c.h"
#include "data/store/pool.h"

#include <string.h>

/* In place of a checksum: a crash in format 3 may have interrupted a write of the block, so it is neither right nor damaged (V19). Only an import
 * gives a block this. One whose real checksum it is matches as any other. */
#define CHECKSUM_INTERRUPTED 0xfffffffeu

static inline uint32_t checksum_crc(const void *block)
{
	return crc32c(0, block, POOL_BLOCK_BYTES) ?: 1;
}

/* From the first bytes of a struct block_hash with seed 0. */
static inline uint32_t checksum_from_hash(const void *hash)
{
	le32 low;
	memcpy(&low, hash, sizeof(low));
	return le32_get(low) ?: 1;
}

static inline uint32_t checksum_hash(const void *block)
{
	const struct block_hash hash = block_hash(0, block, POOL_BLOCK_BYTES);
	return checksum_from_hash(&hash);
}

static inline bool checksum_matches(uint32_t sum, const void *block)
{
	return sum == checksum_hash(block) || sum == checksum_crc(block);
}

#endif
