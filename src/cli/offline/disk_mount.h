/* disk_mount.h: finds a file system in a disk image, and mounts it read-only through a loop device. Errors end the program. */
#ifndef OXBOW_CLI_OFFLINE_DISK_MOUNT_H
#define OXBOW_CLI_OFFLINE_DISK_MOUNT_H

#include "cli/oxbow_verbs.h"

struct disk_part {
	int number; /* of the partition; 0: the whole disk */
	uint64_t offset_bytes, size_bytes;
	char type[32]; /* as blkid names it; "": unknown */
	bool is_file_system, needs_other_disks;
};

/* The whole disk, or else the partition of --partition, or else the largest with a file system. `name` is for messages. */
struct disk_part disk_part_choose(const struct cli *cli, int fd, uint32_t sector_bytes, const char *name);
/* The kernel writes to `fd` when it replays the journal. It holds the file until the unmount, which also frees the loop device. */
void disk_part_mount(int fd, const struct disk_part *part, const char *directory, const char *name);

#endif
