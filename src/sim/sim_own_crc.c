/*
 * sim_own_crc.c: see sim_own_crc.h.
 *
 * Checkers make and judge each sector by itself, without the rest of its block. So with OWN_CRC_BLOCK a sector ends with the block's CRC so far,
 * XORed with a mask. The CRC after those bytes depends on the mask alone, and the next sector starts from there. The last mask is zero.
 */
#include "sim/sim_own_crc.h"

#include "base/bytes.h"
#include "base/crc32c.h"
#include "base/prng.h"
#include "sim/sim_image.h"

static uint32_t mask_of(uint64_t version, uint64_t index)
{
	return index + 1 == SIM_PAGE_SECTORS ? 0 : (uint32_t)hash_u64(version * SIM_PAGE_SECTORS + index);
}

void own_crc_put(void *sector, enum own_crc kind, uint64_t version, uint64_t number)
{
	const uint64_t index = number % SIM_PAGE_SECTORS;
	const size_t body_bytes = SIM_SECTOR_BYTES - sizeof(le32);
	uint32_t crc = 0;
	le32 field;
	assert(kind < OWN_CRC_KINDS);
	if (kind == OWN_CRC_NONE)
		return;
	if (kind == OWN_CRC_BLOCK && index > 0) {
		field = le32_of(mask_of(version, index - 1));
		crc = crc32c(0, &field, sizeof(field));
	}
	crc = crc32c(crc, sector, body_bytes);
	field = le32_of(kind == OWN_CRC_BLOCK ? crc ^ mask_of(version, index) : crc);
	memcpy((uint8_t *)sector + body_bytes, &field, sizeof(field));
}
