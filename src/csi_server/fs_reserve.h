/*
 * fs_reserve.h: a few blocks on a full file system, for a share's own folders.
 *
 * ext4 and XFS keep up to a few thousand blocks from everybody, root included. Half of them can be lent for a moment. Blocks that are freed
 * later fill the reserve first. The caller keeps other writers out meanwhile. Nothing of this is stored on the volume.
 */
#ifndef OXBOW_CSI_SERVER_FS_RESERVE_H
#define OXBOW_CSI_SERVER_FS_RESERVE_H

#include <stdint.h>

/* `fd` is any open folder of the file system. Returns the size to restore; 0: nothing could be lent. */
uint64_t fs_reserve_lend(int fd);
/* Keeps errno. */
void fs_reserve_restore(int fd, uint64_t blocks);

#endif
