/* inplace.h: pool format 3, which overwrites blocks in place, as the rest of the store calls it. A call is like its namesake in cow/cow.h. */
#ifndef OXBOW_DATA_STORE_INPLACE_H
#define OXBOW_DATA_STORE_INPLACE_H

#include "data/store/resolve.h"

struct extent_list;
struct pool_checksum_stats;

OX_CHECKED int inplace_checksums_enable(struct pool *pool);
void inplace_checksum_stats(const struct pool *pool, struct pool_checksum_stats *out);

/* ---- records and recovery ---- */

bool record_is_inplace(const struct record_head *record);
bool inplace_record_is_sane(const struct record_head *record);
/* As record_prepare and record_apply. */
OX_CHECKED int inplace_record_prepare(struct pool *pool, const struct record_head *record, struct pins *pins);
OX_CHECKED int inplace_record_apply(struct pool *pool, uint64_t seq, const struct record_head *record);

/* The blocks that recovery does not believe yet. */
struct doubts *doubts_new(struct pool *pool);
void doubts_free(struct doubts *r);
void doubts_clear(struct doubts *r);
/* Between a record's prepare and its apply. */
void doubts_follow(struct doubts *r, const struct record_head *record, bool is_past_mark);
/* After the replay: read them; then take back, in memory, those that did not match. Both suspend. */
OX_CHECKED int doubts_verify(struct doubts *r);
OX_CHECKED int doubts_reject(struct doubts *r);

/* ---- jobs ---- */

OX_CHECKED int inplace_reap(struct jobs *j, uint64_t number);
/* `buffer` is an aligned cluster. */
OX_CHECKED int inplace_flatten_step(struct jobs *j, struct layer *l, uint32_t index, uint8_t *buffer);

/* ---- data ---- */

OX_CHECKED int inplace_read(struct vol *vol, uint8_t *data, uint64_t offset_bytes, uint64_t len_bytes);
OX_CHECKED int inplace_extents(struct vol *vol, const struct layer *since, uint64_t offset_bytes,
			       uint64_t len_bytes, struct extent_list *list);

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
