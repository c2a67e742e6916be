/* hashes.c: the hashes by which replicas are compared. */
#include "data/replication/request/request.h"

/* Unreadable blocks are narrowed down in two steps. Asking for each block takes long on a slow link, and halving
 * would read a bad sector many times, each of which can take a disk seconds. */
#define PART_BYTES (8 * (uint64_t)POOL_BLOCK_BYTES)

/* Each engine has a random id, and hashes are never stored. */
static uint64_t seed_of(const struct mirror *m)
{
	return uuid_hash(&m->options.engine_id);
}

struct block_hash hash_of(const struct mirror *m, const void *block)
{
	return block_hash(seed_of(m), block, POOL_BLOCK_BYTES);
}

int hashes_ask(struct mirror_replica *r, const struct uuid *layer_id, uint64_t offset_bytes,
	       uint64_t len_bytes, struct block_hash *hashes)
{
	assert(len_bytes <= WINDOW_BYTES && u64_is_aligned(offset_bytes | len_bytes, POOL_BLOCK_BYTES));
	return session_call(r, call_layer_hashes(layer_id, seed_of(r->m), offset_bytes, len_bytes, hashes));
}

int hashes_ask_each(struct mirror_replica *r, const struct uuid *layer_id, uint64_t offset_bytes,
		    uint64_t len_bytes, struct block_hash *hashes, bool *unread)
{
	int err = hashes_ask(r, layer_id, offset_bytes, len_bytes, hashes);
	memset(unread, 0, WINDOW_BLOCKS);
	if (!is_unreadable(err))
		return err;
	bool part_is_bad = true;
	for (uint64_t at = 0, b = 0; at < len_bytes; at += POOL_BLOCK_BYTES, b++) {
		if (at % PART_BYTES == 0 && len_bytes > PART_BYTES) {
			err = hashes_ask(r, layer_id, offset_bytes + at, u64_min(PART_BYTES, len_bytes - at),
					 &hashes[b]);
			part_is_bad = is_unreadable(err);
		}
		if (part_is_bad)
			err = hashes_ask(r, layer_id, offset_bytes + at, POOL_BLOCK_BYTES, &hashes[b]);
		unread[b] = is_unreadable(err);
		if (err && !unread[b])
			return err;
	}
	return 0;
}
