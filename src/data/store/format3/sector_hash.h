/* sector_hash.h: the hashes by which recovery knows that the data of a first write arrived (S2). They are in journals, so they must never change. */
#ifndef OXBOW_DATA_STORE_SECTOR_HASH_H
#define OXBOW_DATA_STORE_SECTOR_HASH_H

#include "base/block_hash.h"
#include "data/store/journal_format.h"

/* They need no secret seed: to aim at a stale block's hash, a client would have to know that block. */
static inline void sector_hashes_compute(const uint8_t *block, uint32_t hashes[SECTORS_PER_BLOCK])
{
	for (size_t i = 0; i < SECTORS_PER_BLOCK; i++)
		hashes[i] = (uint32_t)le64_get(block_hash(0, block + i * SECTOR_BYTES, SECTOR_BYTES).low);
}

/* The hash of the whole block, without a second pass over it. */
static inline uint32_t sector_hashes_join(const uint32_t hashes[SECTORS_PER_BLOCK])
{
	return (uint32_t)le64_get(block_hash(0, hashes, SECTORS_PER_BLOCK * sizeof(*hashes)).low);
}

#endif
