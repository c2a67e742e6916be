/* mirror_hash.c: the hashes by which replicas are compared. Equal checksums never show that two blocks are the same (base/block_hash.h). */
#include "data/mirror/mirror_impl.h"

/* Each engine has a random id, and hashes are never stored. */
static uint64_t seed_of(const struct mirror *m)
{
	return uuid_hash(&m->options.engine_id);
}

struct block_hash mirror_hash(const struct mirror *m, const void *block)
{
	return block_hash(seed_of(m), block, POOL_BLOCK_BYTES);
}

int mirror_hashes(struct copy *c, const struct uuid *layer_id, uint64_t offset_bytes, uint64_t len_bytes,
		  struct block_hash *hashes)
{
	struct replica *r = c->replica;
	assert(len_bytes <= WINDOW_BYTES && u64_is_aligned(offset_bytes | len_bytes, POOL_BLOCK_BYTES));
	int err = replica_run(r, call_layer_hashes(layer_id, seed_of(c->m), offset_bytes, len_bytes, hashes));
	if (err != OXE_UNSUPPORTED)
		return err;

	/* A replica of 0.3.0 or older sends the data instead. Callers hold buffers of m->buffers, so waiting for another could deadlock. */
	uint8_t *data = mem_alloc_aligned(RT_IO_ALIGN, len_bytes);
	err = replica_run(r, call_layer_read(layer_id, data, offset_bytes, len_bytes));
	for (uint64_t at = 0; !err && at < len_bytes; at += POOL_BLOCK_BYTES)
		*hashes++ = mirror_hash(c->m, data + at);
	free(data);
	return err;
}

/* Bad blocks are narrowed down in two steps. Asking for each block takes long on a slow link, while clients wait for the resync. Halving would
 * read a bad sector many times, and each can take a disk seconds. */
#define SUMS_PART_BYTES (8 * (uint64_t)REPLICA_CHECKSUM_BYTES)

int mirror_sums(struct copy *c, const struct uuid *layer_id, uint64_t offset_bytes, uint64_t len_bytes,
		struct block_hash *hashes, bool *unread)
{
	int err = mirror_hashes(c, layer_id, offset_bytes, len_bytes, hashes);
	memset(unread, 0, WINDOW_BLOCKS);
	if (!mirror_is_unreadable(err))
		return err;
	bool part_is_bad = true;
	for (uint64_t at = 0, b = 0; at < len_bytes; at += REPLICA_CHECKSUM_BYTES, b++) {
		if (at % SUMS_PART_BYTES == 0 && len_bytes > SUMS_PART_BYTES) {
			err = mirror_hashes(c, layer_id, offset_bytes + at,
					    u64_min(SUMS_PART_BYTES, len_bytes - at), &hashes[b]);
			part_is_bad = mirror_is_unreadable(err);
		}
		if (part_is_bad)
			err = mirror_hashes(c, layer_id, offset_bytes + at,
					    u64_min(REPLICA_CHECKSUM_BYTES, len_bytes - at), &hashes[b]);
		unread[b] = mirror_is_unreadable(err);
		if (err && !unread[b])
			return err;
	}
	return 0;
}
