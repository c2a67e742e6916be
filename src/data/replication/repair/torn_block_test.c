/* torn_block_test.c: blocks that are torn or damaged on every disk. */
#include "base/crc32c.h"
#include "base/prng.h"
#include "base/test.h"
#include "data/replication/repair/torn_block.h"

#define BLOCK  POOL_BLOCK_BYTES
#define SECTOR ((size_t)512)

static uint8_t flushed[BLOCK], later[BLOCK];
static struct torn_block t;
static struct prng rng;

static void begin(uint32_t count)
{
	prng_seed(&rng, 1);
	prng_fill(&rng, flushed, BLOCK);
	prng_fill(&rng, later, BLOCK);
	t.count = count;
	for (uint32_t i = 0; i < count; i++) {
		memcpy(t.found[i], flushed, BLOCK);
		t.stored[i] = crc32c(0, flushed, BLOCK);
	}
}

static void tear(uint32_t disk, unsigned later_sectors)
{
	for (size_t at = 0; at < BLOCK; at += SECTOR)
		memcpy(t.found[disk] + at, (later_sectors >> at / SECTOR & 1 ? later : flushed) + at, SECTOR);
}

static bool is_old_or_new(void)
{
	for (size_t at = 0; at < BLOCK; at += SECTOR)
		if (memcmp(t.merged + at, flushed + at, SECTOR) != 0 &&
		    memcmp(t.merged + at, later + at, SECTOR) != 0)
			return false;
	return true;
}

TEST(two_torn_blocks_are_never_taken_for_damage)
{
	begin(2);
	for (unsigned a = 1; a < 255; a++) {
		const unsigned others[] = {255 - a, 255, 1 + (unsigned)prng_below(&rng, 254)};
		for (size_t i = 0; i < ARRAY_COUNT(others); i++) {
			tear(0, a);
			tear(1, others[i]);
			const enum torn_verdict verdict = torn_block_merge(&t);
			CHECK(is_old_or_new());
			CHECK_EQ(verdict == TORN_VERIFIED, !(a & others[i]));
		}
	}
}

TEST(a_record_with_its_own_crc_does_not_make_a_sector_that_nobody_wrote)
{
	begin(2);
	memcpy(later, flushed, BLOCK);
	later[0] ^= 1;
	later[SECTOR] ^= 1;
	later[100] ^= 1;
	uint8_t *const records[] = {flushed + 100, later + 100};
	for (uint32_t i = 0; i < 2; i++) {
		const le32 crc = le32_of(crc32c(0, records[i], 1));
		memcpy(records[i] + 1, &crc, sizeof(crc));
		t.stored[i] = crc32c(0, flushed, BLOCK);
	}
	tear(0, 1);
	tear(1, 2);
	CHECK_EQ(torn_block_merge(&t), TORN_VERIFIED);
	CHECK(is_old_or_new());
}

TEST(the_flushed_block_is_found_among_three_versions_on_three_disks)
{
	begin(3);
	for (size_t sector = 0; sector < BLOCK / SECTOR; sector++) {
		memcpy(t.found[sector % 3] + sector * SECTOR, later + sector * SECTOR, SECTOR);
		memset(t.found[(sector + 1) % 3] + sector * SECTOR, 0, SECTOR);
	}
	CHECK_EQ(torn_block_merge(&t), TORN_VERIFIED);
	CHECK(memcmp(t.merged, flushed, BLOCK) == 0);
}

TEST(two_disks_outvote_damage_in_a_torn_block_of_the_third)
{
	begin(3);
	tear(0, 0x04);
	tear(1, 0x0c);
	tear(2, 0x1c);
	t.found[0][7] ^= 1;
	CHECK_EQ(torn_block_merge(&t), TORN_CONFIRMED);
	CHECK(is_old_or_new());
}

TEST(damage_to_different_sectors_or_to_a_few_different_parts_of_one_is_undone)
{
	for (size_t len_bytes = 1; len_bytes <= BLOCK / 2; len_bytes *= 2) {
		begin(2);
		memcpy(t.found[0], later, len_bytes);
		memcpy(t.found[1] + len_bytes, later, len_bytes);
		CHECK_EQ(torn_block_merge(&t), TORN_VERIFIED);
		CHECK(memcmp(t.merged, flushed, BLOCK) == 0);
	}
	begin(2);
	t.found[0][BLOCK - 1] ^= 0x80;
	t.found[1][BLOCK - 1] ^= 0x01;
	CHECK_EQ(torn_block_merge(&t), TORN_VERIFIED);
	CHECK(memcmp(t.merged, flushed, BLOCK) == 0);
}

TEST(a_foreign_block_beside_a_damaged_one_is_no_torn_write)
{
	begin(2);
	prng_fill(&rng, t.found[0], BLOCK);
	t.found[1][7] ^= 1;
	CHECK_EQ(torn_block_merge(&t), TORN_DISPUTED);
}
