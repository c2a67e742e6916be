/*
 * other_statx.c: preloaded, it changes what statx() says about direct I/O. With OXBOW_DIO_ALIGN=N in the environment, memory
 * must be aligned to N bytes. With 0, nothing is reported, as before Linux 6.1. With OXBOW_ZFS, files are on OpenZFS 2.3.2.
 */
#include <fcntl.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/vfs.h>
#include <unistd.h>

/* NOLINTNEXTLINE(readability-inconsistent-declaration-parameter-name): glibc uses reserved names */
int fstatfs64(int fd, struct statfs64 *buf)
{
	int result = (int)syscall(SYS_fstatfs, fd, buf);
	if (!result && getenv("OXBOW_ZFS"))
		buf->f_type = 0x2fc12fc1;
	return result;
}

int statx(int dirfd, const char *restrict path, int flags, unsigned int mask, struct statx *restrict buf)
{
	const char *align = getenv("OXBOW_DIO_ALIGN");
	int result = (int)syscall(SYS_statx, dirfd, path, flags, mask, buf);
	if (!result && getenv("OXBOW_ZFS")) {
		buf->stx_mask |= STATX_DIOALIGN;
		buf->stx_dio_offset_align = 131072;
	}
	if (result || !align)
		return result;
	buf->stx_dio_mem_align = (unsigned)strtoul(align, NULL, 10);
	if (buf->stx_dio_mem_align) {
		buf->stx_mask |= STATX_DIOALIGN;
	} else {
		buf->stx_mask &= ~(unsigned)STATX_DIOALIGN;
		buf->stx_dio_offset_align = 0;
	}
	return 0;
}
