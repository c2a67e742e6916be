/*
 * slow_disk.c: a FUSE file in memory whose flushes take a fixed time. Under a loop device it stands in for a consumer SSD.
 *
 *     slow_disk FILE SIZE_MIB FLUSH_US      mounts itself on FILE, prints "ready", and serves until it is killed
 *
 * Like a SATA SSD, whose FLUSH CACHE command cannot be queued, it serves nothing else during a flush. The kernel's block layer
 * merges the flushes that arrive meanwhile into the next one, and turns a durable write into a write and a flush, as it does for
 * every disk without FUA. Several disks are several processes, so their flushes overlap.
 */
#define FUSE_USE_VERSION 34
#include "base/base.h"

#include <errno.h>
#include <fuse3/fuse_lowlevel.h>
#include <sched.h>
#include <stdio.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <time.h>

static char *content;
static size_t size_bytes;
static struct timespec flush_time;

static bool is_inside(off_t offset, size_t length)
{
	return offset >= 0 && (size_t)offset <= size_bytes && length <= size_bytes - (size_t)offset;
}

static void disk_getattr(fuse_req_t request, fuse_ino_t inode, struct fuse_file_info *file)
{
	struct stat attributes = {
		.st_ino = inode, .st_mode = S_IFREG | 0600, .st_nlink = 1, .st_size = (off_t)size_bytes};
	fuse_reply_attr(request, &attributes, 86400);
}

static void disk_read(fuse_req_t request, fuse_ino_t inode, size_t length, off_t offset,
		      struct fuse_file_info *file)
{
	if (is_inside(offset, length))
		fuse_reply_buf(request, content + offset, length);
	else
		fuse_reply_err(request, EINVAL);
}

static void disk_write(fuse_req_t request, fuse_ino_t inode, const char *data, size_t length, off_t offset,
		       struct fuse_file_info *file)
{
	if (!is_inside(offset, length)) {
		fuse_reply_err(request, ENOSPC);
		return;
	}
	memcpy(content + offset, data, length);
	fuse_reply_write(request, length);
}

static void disk_flush(fuse_req_t request, fuse_ino_t inode, int only_data, struct fuse_file_info *file)
{
	fuse_reply_err(request, clock_nanosleep(CLOCK_MONOTONIC, 0, &flush_time, NULL));
}

static int fail(const char *what)
{
	fprintf(stderr, "slow_disk: cannot %s: %s\n", what, strerror(errno));
	return 1;
}

int main(int argc, char **argv)
{
	size_bytes = argc == 4 ? strtoul(argv[2], NULL, 10) * MiB : 0;
	long flush_us = argc == 4 ? strtol(argv[3], NULL, 10) : 0;
	if (!size_bytes || flush_us <= 0 || flush_us >= 1000000) {
		fputs("usage: slow_disk FILE SIZE_MIB FLUSH_US, with FLUSH_US from 1 to 999999\n", stderr);
		return 2;
	}
	flush_time.tv_nsec = flush_us * 1000;
	prctl(PR_SET_TIMERSLACK, 1);
	content = mmap(NULL, size_bytes, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS | MAP_NORESERVE,
		       -1, 0);
	if (content == MAP_FAILED)
		return fail("map the disk's memory");
	madvise(content, size_bytes, MADV_HUGEPAGE);

	static const struct fuse_lowlevel_ops operations = {
		.getattr = disk_getattr, .read = disk_read, .write = disk_write, .fsync = disk_flush};
	struct fuse_args arguments = FUSE_ARGS_INIT(1, argv);
	struct fuse_session *session = fuse_session_new(&arguments, &operations, sizeof(operations), NULL);
	if (!session || fuse_session_mount(session, argv[1]))
		return fail("mount the file");
	/* As the last process of a namespace with a file system on this disk, it would unmount that, and wait for itself. */
	if (unshare(CLONE_NEWNS))
		return fail("leave the mount namespace");
	puts("ready");
	fflush(stdout);
	return fuse_session_loop(session) != 0;
}
