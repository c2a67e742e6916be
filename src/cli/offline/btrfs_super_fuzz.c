/* btrfs_super_fuzz.c: a superblock is left as it is, or keeps the UUID of its metadata and can be renamed again. */
#include "cli/offline/btrfs_super.h"

#include "base/crc32c.h"
#include "base/fuzz.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t len_bytes);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t len_bytes)
{
	static const uint8_t one[16] = {1}, other[16] = {2};
	struct input in = {data, data + len_bytes};
	struct btrfs_super super;
	take_into(&in, &super, sizeof(super));
	if (super.checksum[31]) /* no CRC uses that byte */
		memcpy(super.checksum, le32_of(crc32c(0, (uint8_t *)&super + 32, sizeof(super) - 32)).b,
		       sizeof(le32));
	struct btrfs_super before = super;
	if (!btrfs_super_rename(&super, one)) {
		assert(memcmp(&super, &before, sizeof(super)) == 0);
		return 0;
	}
	before = super;
	const bool is_renamed = btrfs_super_rename(&super, other);
	assert(is_renamed &&
	       memcmp(super.metadata_uuid, before.metadata_uuid, sizeof(super.metadata_uuid)) == 0);
	return 0;
}
