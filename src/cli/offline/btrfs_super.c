/* btrfs_super.c: see btrfs_super.h. */
#include "cli/offline/btrfs_super.h"

#include "base/crc32c.h"

#include <openssl/sha.h>
#include <xxhash.h>

#define FLAG_METADATA_UUID (UINT64_C(1) << 10)

enum { CHECKSUM_CRC32C, CHECKSUM_XXHASH, CHECKSUM_SHA256 };

static_assert(offsetof(struct btrfs_super, metadata_uuid) == 0x23b && sizeof(struct btrfs_super) == 4 * KiB,
	      "as on the disk");

/* Returns how many bytes of `sum` it has set. 0: the type is not known. */
static size_t checksum_compute(const struct btrfs_super *super, uint8_t sum[32])
{
	const uint8_t *data = (const uint8_t *)super + sizeof(super->checksum);
	const size_t len_bytes = sizeof(*super) - sizeof(super->checksum);
	switch (le16_get(super->checksum_type)) {
	case CHECKSUM_CRC32C:
		memcpy(sum, le32_of(crc32c(0, data, len_bytes)).b, sizeof(le32));
		return sizeof(le32);
	case CHECKSUM_XXHASH:
		memcpy(sum, le64_of(XXH64(data, len_bytes, 0)).b, sizeof(le64));
		return sizeof(le64);
	case CHECKSUM_SHA256:
		return SHA256(data, len_bytes, sum) ? SHA256_DIGEST_LENGTH : 0;
	default:
		return 0;
	}
}

bool btrfs_super_rename(struct btrfs_super *super, const uint8_t fsid[16])
{
	uint8_t sum[sizeof(super->checksum)];
	const size_t sum_bytes = checksum_compute(super, sum);
	const uint64_t flags = le64_get(super->incompatible_flags);
	if (!sum_bytes || memcmp(sum, super->checksum, sum_bytes) != 0)
		return false;
	if (!(flags & FLAG_METADATA_UUID))
		memcpy(super->metadata_uuid, super->fsid, sizeof(super->fsid));
	memcpy(super->fsid, fsid, sizeof(super->fsid));
	super->incompatible_flags = le64_of(flags | FLAG_METADATA_UUID);
	return checksum_compute(super, super->checksum) != 0;
}
