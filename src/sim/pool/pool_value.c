/* pool_value.c: see pool_value.h. */
#include "sim/pool/pool_value.h"

#include "base/bytes.h"
#include "base/crc32c.h"
#include "base/prng.h"

#include <stdio.h>

#define VALUE_WORDS (VALUE_BYTES / sizeof(uint64_t))
#define VALUE_MAGIC 0x786f627778756c61ULL
#define VALUE_STEP  0x9e3779b97f4a7c15ULL

#define BLOCK_SECTORS 8u

enum { WORD_MAGIC, WORD_TAG, WORD_NUMBER, WORD_BODY };

static uint64_t body_start(uint64_t number, uint64_t tag)
{
	return hash_u64(tag ^ hash_u64(number + 1));
}

static void sector_fill(uint8_t *sector, uint64_t number, uint64_t tag)
{
	uint64_t words[VALUE_WORDS], body = body_start(number, tag);
	for (size_t w = WORD_BODY; w < VALUE_WORDS; w++)
		words[w] = body + w * VALUE_STEP;
	words[WORD_MAGIC] = VALUE_MAGIC;
	words[WORD_TAG] = tag;
	words[WORD_NUMBER] = number;
	memcpy(sector, words, VALUE_BYTES);
}

/* How many sectors the CRC at the end of this one covers; 0 if it has none. */
static unsigned crc_sectors(uint64_t number, uint64_t tag)
{
	if (tag & VALUE_SECTOR_CRC)
		return 1;
	return tag & VALUE_BLOCK_CRC && (number + 1) % BLOCK_SECTORS == 0 ? BLOCK_SECTORS : 0;
}

void value_fill(void *data, uint64_t first, uint64_t count, uint64_t tag)
{
	uint8_t *out = data;
	if (tag == 0) {
		memset(data, 0, count * VALUE_BYTES);
		return;
	}
	for (uint64_t number = first; number < first + count; number++, out += VALUE_BYTES) {
		const unsigned covered = crc_sectors(number, tag);
		uint32_t crc = 0;
		for (uint64_t before = number + 1 - covered; before < number; before++) {
			sector_fill(out, before, tag);
			crc = crc32c(crc, out, VALUE_BYTES);
		}
		sector_fill(out, number, tag);
		if (covered) {
			const le32 stored = le32_of(crc32c(crc, out, VALUE_BYTES - sizeof(stored)));
			memcpy(out + VALUE_BYTES - sizeof(stored), &stored, sizeof(stored));
		}
	}
}

static inline uint64_t word_of(const void *sector, size_t w)
{
	uint64_t word;
	memcpy(&word, (const uint8_t *)sector + w * sizeof(word), sizeof(word));
	return word;
}

static bool body_is(const void *sector, uint64_t number, uint64_t tag)
{
	if (crc_sectors(number, tag)) {
		uint8_t expected[VALUE_BYTES];
		value_fill(expected, number, 1, tag);
		return memcmp(sector, expected, VALUE_BYTES) == 0;
	}
	uint64_t right = body_start(number, tag) + WORD_BODY * VALUE_STEP;
	uint64_t wrong = word_of(sector, WORD_BODY) ^ right;
#pragma GCC unroll 6 /* an even number of words is left: compilers take two at a time */
	for (size_t w = WORD_BODY + 1; w < VALUE_WORDS; w++)
		wrong |= word_of(sector, w) ^ (right += VALUE_STEP);
	return wrong == 0;
}

bool value_is(const void *sector, uint64_t number, uint64_t tag)
{
	if (tag == 0)
		return bytes_are_zero(sector, VALUE_BYTES);
	return word_of(sector, WORD_MAGIC) == VALUE_MAGIC && word_of(sector, WORD_TAG) == tag &&
	       word_of(sector, WORD_NUMBER) == number && body_is(sector, number, tag);
}

uint64_t value_tag_of(const void *sector)
{
	return word_of(sector, WORD_MAGIC) == VALUE_MAGIC ? word_of(sector, WORD_TAG) : 0;
}

void value_describe(const void *sector, char *text, size_t size_bytes)
{
	uint64_t number = word_of(sector, WORD_NUMBER), tag = word_of(sector, WORD_TAG);
	if (bytes_are_zero(sector, VALUE_BYTES)) {
		snprintf(text, size_bytes, "zeroes");
	} else if (word_of(sector, WORD_MAGIC) == VALUE_MAGIC) {
		bool whole = body_is(sector, number, tag);
		snprintf(text, size_bytes, "%sversion %llu of volume %llu, sector %llu",
			 whole ? "" : "a broken ", (unsigned long long)(tag & 0xffffffffff),
			 (unsigned long long)((tag & ~(VALUE_SECTOR_CRC | VALUE_BLOCK_CRC)) >> 40),
			 (unsigned long long)number);
	} else {
		snprintf(text, size_bytes, "garbage %016llx %016llx", (unsigned long long)word_of(sector, 0),
			 (unsigned long long)word_of(sector, 1));
	}
}
