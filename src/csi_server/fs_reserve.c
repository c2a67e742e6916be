/* fs_reserve.c: see fs_reserve.h. It is also part of oxbow-ganesha.so, so it uses only the C library. */
#include "csi_server/fs_reserve.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/ioctl.h>
#include <sys/stat.h>
#include <sys/sysmacros.h>
#include <unistd.h>

/* As in xfs_fs.h, which is not among the kernel's installed headers. */
struct xfs_reserve {
	uint64_t blocks, unused_blocks;
};
#define XFS_IOC_SET_RESBLKS _IOWR('X', 114, struct xfs_reserve)
#define XFS_IOC_GET_RESBLKS _IOR('X', 115, struct xfs_reserve)

/* -1 on another file system. */
static int ext4_setting_open(int fd, int flags)
{
	char path[PATH_MAX], device[PATH_MAX] = "";
	struct stat st;
	if (fstat(fd, &st) != 0)
		return -1;
	snprintf(path, sizeof(path), "/sys/dev/block/%u:%u", major(st.st_dev), minor(st.st_dev));
	if (readlink(path, device, sizeof(device) - 1) < 0)
		return -1;
	snprintf(path, sizeof(path), "/sys/fs/ext4/%s/reserved_clusters", basename(device));
	return open(path, flags | O_CLOEXEC);
}

static void reserve_set(int fd, uint64_t blocks)
{
	const int setting = ext4_setting_open(fd, O_WRONLY);
	if (setting < 0) {
		ioctl(fd, XFS_IOC_SET_RESBLKS, &(struct xfs_reserve){.blocks = blocks});
		return;
	}
	dprintf(setting, "%" PRIu64, blocks);
	close(setting);
}

uint64_t fs_reserve_lend(int fd)
{
	struct xfs_reserve reserve = {0};
	char text[32] = "";
	const int setting = ext4_setting_open(fd, O_RDONLY);
	if (setting < 0) {
		ioctl(fd, XFS_IOC_GET_RESBLKS, &reserve);
	} else {
		if (read(setting, text, sizeof(text) - 1) > 0)
			reserve.blocks = strtoull(text, NULL, 10);
		close(setting);
	}
	if (reserve.blocks)
		reserve_set(fd, reserve.blocks / 2);
	return reserve.blocks;
}

void fs_reserve_restore(int fd, uint64_t blocks)
{
	const int cause = errno;
	if (blocks)
		reserve_set(fd, blocks);
	errno = cause;
}
