/*
 * torn_block.c: see torn_block.h.
 *
 * On an undamaged disk each sector is the flushed one or a later one, so any choice among them is right. The choice matters only for damage: two
 * disks do not fail alike, and damage in different places leaves the parts from which the flushed block can be made again.
 */
#include "data/replication/repair/torn_block.h"

#include "base/bytes.h"
#include "data/store/block_checksum.h"

#define SECTOR_BYTES 512u
#define SECTORS	     (POOL_BLOCK_BYTES / SECTOR_BYTES)
#define BLOCK_BITS   (8u * POOL_BLOCK_BYTES)
#define CHOICES_MAX  6561u /* all that three disks offer */

static bool is_verified(const struct torn_block *t)
{
	const uint32_t crc = checksum_crc(t->merged), hash = checksum_hash(t->merged);
	for (uint32_t i = 0; i < t->count; i++)
		if (t->stored[i] == crc || t->stored[i] == hash)
			return true;
	return false;
}

/* Returns how many sectors two disks hold. */
static unsigned sectors_vote(struct torn_block *t)
{
	unsigned confirmed = 0;
	for (size_t at = 0; at < POOL_BLOCK_BYTES; at += SECTOR_BYTES) {
		uint32_t best = 0, most = 0;
		for (uint32_t i = 0; i < t->count; i++) {
			uint32_t votes = 0;
			for (uint32_t j = i + 1; j < t->count; j++)
				votes += memcmp(t->found[i] + at, t->found[j] + at, SECTOR_BYTES) == 0;
			if (votes > most) {
				best = i;
				most = votes;
			}
		}
		memcpy(t->merged + at, t->found[best] + at, SECTOR_BYTES);
		confirmed += most > 0;
	}
	return confirmed;
}

/* The next disk that holds another version of the sector than all before it; 0: there is none. */
static uint32_t version_next(const struct torn_block *t, size_t at, uint32_t disk)
{
	while (++disk < t->count) {
		bool is_new = true;
		for (uint32_t i = 0; i < disk; i++)
			is_new &= memcmp(t->found[i] + at, t->found[disk] + at, SECTOR_BYTES) != 0;
		if (is_new)
			return disk;
	}
	return 0;
}

/* Tries each choice of whole sectors. */
static bool sectors_choose(struct torn_block *t)
{
	uint32_t disks[SECTORS] = {0};
	memcpy(t->merged, t->found[0], POOL_BLOCK_BYTES);
	for (size_t tries = 0, sector = 0; sector < SECTORS && tries < CHOICES_MAX; tries++) {
		if (is_verified(t))
			return true;
		for (sector = 0; sector < SECTORS; sector++) {
			const size_t at = sector * SECTOR_BYTES;
			disks[sector] = version_next(t, at, disks[sector]);
			memcpy(t->merged + at, t->found[disks[sector]] + at, SECTOR_BYTES);
			if (disks[sector])
				break;
		}
	}
	return false;
}

/*
 * For damage to the same sector of two disks: tries each mixture of the smallest parts of which at most SECTORS differ, from single bits up. A
 * wrong one passes once in 2^24 such blocks. Whole sectors go first, because a record with its own CRC would match here in either version.
 */
static bool mixture_find(struct torn_block *t, const uint8_t *a, const uint8_t *b)
{
	unsigned first_bits[SECTORS + 1], count = 0, part_bits = 1;
	for (unsigned bit = 0; bit < BLOCK_BITS;) {
		if (!((a[bit / 8] ^ b[bit / 8]) >> bit % 8 & 1)) {
			bit++;
			continue;
		}
		first_bits[count] = bit / part_bits * part_bits;
		bit = first_bits[count++] + part_bits;
		if (count > SECTORS) {
			part_bits *= 8;
			bit = count = 0;
		}
	}
	assert(count <= SECTORS && part_bits <= 8 * SECTOR_BYTES);

	/* In Gray code order, so that each step swaps one part. */
	memcpy(t->merged, a, POOL_BLOCK_BYTES);
	for (unsigned step = 1; step < 1u << count; step++) {
		const unsigned bit = first_bits[__builtin_ctz(step)];
		const unsigned mask = part_bits == 1 ? 1u << bit % 8 : 0xffu;
		for (unsigned at = bit / 8; 8 * at < bit + part_bits; at++)
			t->merged[at] ^= (uint8_t)((a[at] ^ b[at]) & mask);
		if (is_verified(t))
			return true;
	}
	return false;
}

enum torn_verdict torn_block_merge(struct torn_block *t)
{
	assert(t->count >= 2 && t->count <= VIEW_REPLICAS_MAX);
	if (sectors_choose(t))
		return TORN_VERIFIED;
	for (uint32_t i = 0; i < t->count; i++)
		for (uint32_t j = i + 1; j < t->count; j++)
			if (mixture_find(t, t->found[i], t->found[j]))
				return TORN_VERIFIED;
	return sectors_vote(t) == SECTORS ? TORN_CONFIRMED : TORN_DISPUTED;
}
