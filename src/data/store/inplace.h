/* inplace.h: the write path of pool format 3, which overwrites blocks in place. Each call is like its namesake in cow/cow.h. */
#ifndef OXBOW_DATA_STORE_INPLACE_H
#define OXBOW_DATA_STORE_INPLACE_H

#include "data/store/pool.h"

OX_CHECKED int inplace_write(struct vol *vol, const uint8_t *data, uint64_t offset_bytes, uint64_t len_bytes,
			     unsigned flags);
OX_CHECKED int inplace_zero(struct vol *vol, uint64_t offset_bytes, uint64_t len_bytes, bool is_lost);

/* `buffer` is an aligned block. */
OX_CHECKED int inplace_block_repair(struct vol *vol, const uint8_t *data, uint64_t offset_bytes,
				    bool is_verified, uint8_t *buffer);
uint32_t inplace_stored_sum(struct vol *vol, uint64_t offset_bytes);
OX_CHECKED int inplace_raw_read(struct vol *vol, uint8_t *data, uint64_t offset_bytes);
/* OXE_UNSUPPORTED also if the pool is converted meanwhile. */
OX_CHECKED int inplace_lose_with_checksums(struct vol *vol, const uint32_t *sums, uint64_t offset_bytes,
					   uint64_t len_bytes);

#endif
