/* pool_checksums.c: helpers for verifying and repairing blocks. */
#include "data/store/pool_checksums.h"

#include "base/crc32c.h"
#include "data/store/store.h"

void checksums_compute(const uint8_t *data, unsigned count, uint32_t *sums)
{
	crc32c_each(data, POOL_BLOCK_BYTES, count, sums);
	for (unsigned i = 0; i < count; i++)
		if (sums[i] == 0) /* that means "unknown" */
			sums[i] = 1;
}

int checksum_evidence_read(struct pool *pool, void *data, uint64_t offset_bytes)
{
	int err = OXE_IO;
	for (unsigned tries = 0; err && tries < READ_TRIES; tries++)
		err = rt_disk_read(pool->disk, data, POOL_BLOCK_BYTES, offset_bytes);
	return err;
}

/* Does one flipped bit, of a block or of its checksum, explain this difference of two CRCs? For unrelated bytes that is so once in 131,000 times. */
bool checksum_is_one_flipped_bit(uint32_t difference)
{
	uint32_t effect = 1u << 31;
	for (unsigned bit = 0; bit < 32 + 8 * POOL_BLOCK_BYTES; bit++) {
		if (effect == difference)
			return true;
		effect = effect >> 1 ^ (effect & 1 ? CRC32C_POLYNOMIAL : 0);
	}
	return false;
}

bool layer_serves_other_replica(const struct layer *root, const struct volume *own)
{
	for (const struct layer *l = root;;) {
		if (l->volume && l->volume != own && pool_name_is_system(l->volume->name))
			return true;
		if (l->child_count) {
			l = list_first(&l->children, struct layer, sibling);
			continue;
		}
		while (l != root && l->sibling.next == &l->parent->children)
			l = l->parent;
		if (l == root)
			return false;
		l = container_of(l->sibling.next, struct layer, sibling);
	}
}
