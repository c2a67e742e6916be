/* checksum_plant.c: see checksum_plant.h. */
#include "doubles/checksum_plant.h"

#include "base/test.h"
#include "data/store/cow/cow_impl.h"

void checksum_plant(struct vol *vol, struct sim_disk *disk, uint64_t offset_bytes, const uint8_t *data,
		    uint32_t sum)
{
	const struct cut cut = cut_at(offset_bytes, POOL_BLOCK_BYTES);
	const unsigned b = (unsigned)__builtin_ctz(cut.mask);
	uint16_t mask = cut.mask;
	struct block_copy c = {.pool = vol->pool,
			       .source = {.top = vol_top, .ctx = vol, .index = cut.index, .mask = mask},
			       .stays = true};
	ungated_enter(vol->pool);
	CHECK_OK(block_copy_begin(&c, 0));
	if (data)
		sim_disk_poke(disk, data, POOL_BLOCK_BYTES, c.source.found.address[b] * POOL_BLOCK_BYTES);
	c.place.entry.sum[b] = sum;
	CHECK_OK(block_copy_commit(&c, NULL, &mask));
	CHECK(mask);
	block_copy_end(&c);
	ungated_leave(vol->pool);
}
