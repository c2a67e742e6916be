/* placeholder.c: see placeholder.h. A block's last four bytes follow from the rest and its CRC, so they can be spent on giving it another CRC. */
#include "data/store/placeholder.h"

#include "base/crc32c.h"

#include <string.h>

const uint8_t checksum_placeholder[POOL_BLOCK_BYTES] = "Oxbow: no replica could read this block.\n";

bool checksum_is_placeholder(uint32_t found)
{
	return found == crc32c(0, checksum_placeholder, POOL_BLOCK_BYTES);
}

/* Scrambled, or it would pass for the candidate with a little damage, which proves a repair. */
static void block_scramble(uint8_t *block, uint32_t key, uint32_t wanted_crc)
{
	for (size_t i = 0; i < POOL_BLOCK_BYTES; i++) {
		key = key * 1664525u + 1013904223u;
		block[i] ^= (uint8_t)(key >> 24);
	}
	uint32_t change = crc32c(0, block, POOL_BLOCK_BYTES) ^ wanted_crc;
	for (unsigned bit = 0; bit < 32; bit++) /* the CRC's register, run backwards */
		change = change >> 31 ? (change ^ CRC32C_POLYNOMIAL) << 1 | 1 : change << 1;
	for (size_t i = 0; i < sizeof(change); i++)
		block[POOL_BLOCK_BYTES - sizeof(change) + i] ^= (uint8_t)(change >> 8 * i);
	assert(crc32c(0, block, POOL_BLOCK_BYTES) == wanted_crc);
}

void placeholder_pack(uint8_t block[POOL_BLOCK_BYTES])
{
	block_scramble(block, crc32c(0, block, POOL_BLOCK_BYTES),
		       crc32c(0, checksum_placeholder, POOL_BLOCK_BYTES));
}

bool placeholder_has_candidate(const uint8_t block[POOL_BLOCK_BYTES])
{
	return checksum_is_placeholder(crc32c(0, block, POOL_BLOCK_BYTES)) &&
	       memcmp(block, checksum_placeholder, POOL_BLOCK_BYTES) != 0;
}

void placeholder_unpack(uint8_t block[POOL_BLOCK_BYTES], uint32_t stored)
{
	assert(placeholder_has_candidate(block));
	block_scramble(block, stored, stored);
}
