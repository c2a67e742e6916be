/* btrfs_super.h: the superblock of btrfs, as in Linux's include/uapi/linux/btrfs_tree.h. No I/O. */
#ifndef OXBOW_CLI_OFFLINE_BTRFS_SUPER_H
#define OXBOW_CLI_OFFLINE_BTRFS_SUPER_H

#include "base/bytes.h"

#define BTRFS_SUPER_OFFSET (64 * KiB)

struct btrfs_super {
	uint8_t checksum[32], fsid[16], before_count[0x58];
	le64 device_count;
	uint8_t before_flags[0x2c];
	le64 incompatible_flags;
	le16 checksum_type;
	uint8_t before_uuid[0x175], metadata_uuid[16], rest[0xdb5];
};

/* As `btrfstune -m`, which refuses a file system that was mounted. Only the superblock changes: it then names the UUID that the other
 * blocks have. False, and it is unchanged: its checksum is wrong, or is BLAKE2b. */
bool btrfs_super_rename(struct btrfs_super *super, const uint8_t fsid[16]);

#endif
