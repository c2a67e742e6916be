/* cow_repair.c: repairing or accepting one damaged block, by the rules C9 to C11 of pool_checksums.h. It gets a new place, in the layer that has it. */
#include "data/store/cow/cow_impl.h"
#include "data/store/flush.h"
#include "data/store/placeholder.h"
#include "data/store/pool_checksums.h"

#define BITS_AT_ONCE 2048u /* that are tried before others run */

static struct lookup block_lookup(struct vol *vol, uint64_t offset_bytes)
{
	const struct cut c = cut_at(offset_bytes, POOL_BLOCK_BYTES);
	return (struct lookup){.top = vol_top, .ctx = vol, .index = c.index, .mask = c.mask};
}

uint32_t cow_stored_sum(struct vol *vol, uint64_t offset_bytes)
{
	static const uint8_t zeroes[POOL_BLOCK_BYTES];
	struct lookup q = block_lookup(vol, offset_bytes);
	if (lookup_run(vol->pool, &q) != 0 || q.found.lost)
		return 0;
	return entry_data(&q.found) ? q.found.sum[__builtin_ctz(q.mask)] : cow_checksum(vol->pool, zeroes);
}

int cow_raw_read(struct vol *vol, uint8_t *data, uint64_t offset_bytes)
{
	struct lookup q = block_lookup(vol, offset_bytes);
	int err = lookup_run(vol->pool, &q);
	if (err || !entry_data(&q.found))
		return err ?: OXE_IO;
	return checksum_evidence_read(vol->pool, data,
				      q.found.address[__builtin_ctz(q.mask)] * POOL_BLOCK_BYTES);
}

static bool is_interrupted(const struct lookup *q)
{
	return entry_data(&q->found) && q->found.sum[__builtin_ctz(q->mask)] == CHECKSUM_INTERRUPTED;
}

/* C10. It may say so of a block that a later layer hides from the other replica. */
static bool is_shared(struct vol *vol, const struct lookup *q)
{
	return q->owner && !is_interrupted(q) && layer_serves_other_replica(q->owner, vol_top(vol)->volume);
}

/* `block` has what the disk holds, with the CRC `found`, or 0 if it is unreadable. It and *sum become what is to be stored. */
static int replacement_choose(const struct pool *pool, uint8_t *block, uint32_t found, uint32_t *sum,
			      const uint8_t *data, bool is_verified, bool is_shared)
{
	const uint32_t offered = checksum_crc(data);
	const bool is_there = found && memcmp(block, data, POOL_BLOCK_BYTES) == 0;
	const bool is_vouched_for = *sum ? is_verified && is_there : is_verified || is_there;
	/* A placeholder replaces another, or bytes that would not be accepted. A sector that cannot be read may yet recover. */
	const bool stays_lost =
		*sum && checksum_is_placeholder(offered) &&
		(found == offered || (found && !is_shared && !checksum_is_one_flipped_bit(found ^ *sum)));
	if (!stays_lost && !checksum_matches(*sum, data) && (is_shared || !is_vouched_for))
		return *sum ? OXE_DIFFERS : OXE_UNSUPPORTED;
	if (!stays_lost)
		*sum = cow_checksum(pool, data);
	memcpy(block, data, POOL_BLOCK_BYTES);
	return 0;
}

/* C11 for a hash, which does not show where a block differs. Trying every bit takes some milliseconds. */
static bool hash_is_one_flipped_bit(uint8_t *block, uint32_t sum)
{
	bool is_found = false;
	for (size_t bit = 0; !is_found && bit < 8 * POOL_BLOCK_BYTES; bit++) {
		if (bit % BITS_AT_ONCE == BITS_AT_ONCE - 1)
			fiber_yield();
		block[bit / 8] ^= (uint8_t)(1u << bit % 8);
		is_found = checksum_hash(block) == sum;
		block[bit / 8] ^= (uint8_t)(1u << bit % 8);
	}
	return is_found;
}

/* As replacement_choose, for damage that is accepted. */
static int remains_choose(const struct pool *pool, uint8_t *block, uint32_t found, uint32_t *sum)
{
	if (!found || (checksum_is_placeholder(found) && (!*sum || !placeholder_has_candidate(block))))
		return OXE_IO;
	if (checksum_is_placeholder(found))
		placeholder_unpack(block, *sum);
	else if (*sum && !bytes_are_zero(block, POOL_BLOCK_BYTES) &&
		 !checksum_is_one_flipped_bit(found ^ *sum) &&
		 !((pool->features & SUPER_HAS_HASHES) && hash_is_one_flipped_bit(block, *sum)))
		memset(block, 0, POOL_BLOCK_BYTES);
	*sum = cow_checksum(pool, block);
	return 0;
}

/* COW_AGAIN: the block has moved or changed meanwhile, or cannot stay where it is. */
static int repair(struct vol *vol, struct block_copy *c, const uint8_t *data, bool is_verified)
{
	const unsigned b = (unsigned)__builtin_ctz(c->source.mask);
	const bool shared = is_shared(vol, &c->source);
	uint8_t *block = c->data + (size_t)b * POOL_BLOCK_BYTES;
	uint32_t found = 0, *sum = &c->place.entry.sum[b];
	uint16_t mask = c->source.mask;
	if (c->source.found.lost)
		return OXE_IO;
	if (!entry_data(&c->source.found))
		return !data || bytes_are_zero(data, POOL_BLOCK_BYTES) ? 0 : OXE_DIFFERS;
	if (entry_io(c->pool, RT_IO_READ, &c->source.found, mask, c->data) == 0)
		found = checksum_crc(block);
	if (found && checksum_matches(*sum, block))
		return !data || memcmp(block, data, POOL_BLOCK_BYTES) == 0 ? 0 : OXE_DIFFERS;
	if (!data && shared && !vol->volume)
		return OXE_IO;
	if (c->stays &&
	    (!is_interrupted(&c->source) || !found || (data && memcmp(block, data, POOL_BLOCK_BYTES) != 0)))
		return COW_AGAIN;
	if (is_interrupted(&c->source))
		*sum = 0;

	int err = data ? replacement_choose(c->pool, block, found, sum, data, is_verified, shared)
		       : remains_choose(c->pool, block, found, sum);
	err = err ?: block_copy_commit(c, !data && shared ? vol->volume->head : NULL, &mask);
	for (unsigned i = 0; !err && i < COW_ERRORS_REMEMBERED; i++)
		if (c->pool->cow->error_addresses[i] == c->source.found.address[b])
			c->pool->cow->error_addresses[i] =
				0; /* if that place goes bad again, it is another error */
	return err ?: mask ? 0 : COW_AGAIN;
}

int cow_block_repair(struct vol *vol, const uint8_t *data, uint64_t offset_bytes, bool is_verified)
{
	const bool may_write = !data && vol->volume;
	int err = COW_AGAIN;
	ungated_enter(vol->pool);
	for (bool may_stay = true; err == COW_AGAIN; may_stay = false) {
		struct block_copy c = {.pool = vol->pool, .source = block_lookup(vol, offset_bytes)};
		err = lookup_run(vol->pool, &c.source);
		c.stays = may_stay && !err && is_interrupted(&c.source); /* that works in a full pool too */
		err = err ?: block_copy_begin(&c, may_write && is_shared(vol, &c.source) ? ALLOC_GROWS : 0);
		err = err ?: repair(vol, &c, data, is_verified);
		block_copy_end(&c);
	}
	ungated_leave(vol->pool);
	return err;
}

int vol_lose_with_checksums(struct vol *vol, const uint32_t *sums, uint64_t offset_bytes, uint64_t len_bytes)
{
	int err = vol_lose(vol, offset_bytes, len_bytes);
	if (err)
		return err;
	group_add(&vol->calls, 1);
	gate_enter(vol->volume);
	for (uint64_t at = 0; !err && at < len_bytes; at += POOL_BLOCK_BYTES, sums++) {
		struct block_copy c = {.pool = vol->pool, .source = block_lookup(vol, offset_bytes + at)};
		const unsigned b = (unsigned)__builtin_ctz(c.source.mask);
		if (!*sums || checksum_is_placeholder(*sums))
			continue;
		err = block_copy_begin(&c, ALLOC_GROWS);
		uint16_t mask = c.source.found.lost; /* unless it was written meanwhile */
		if (!err) {
			memcpy(c.data + (size_t)b * POOL_BLOCK_BYTES, checksum_placeholder, POOL_BLOCK_BYTES);
			c.place.entry.sum[b] = *sums;
			err = block_copy_commit(&c, vol->volume->head, &mask);
		}
		block_copy_end(&c);
	}
	gate_leave(vol->volume);
	group_done(&vol->calls);
	return err ?: flush_settle_changes(vol->pool->flush);
}
