/*
 * host_disk.c: regular files and block devices, direct I/O through the ring, or without one through host_aio.c and threads.
 *
 * A file is held by flock(): exclusive, or shared by readers; a block device by O_EXCL, which mount, LVM and RAID honour too.
 * Opening and growing block, so they run on a worker. A new file appears whole or not at all: it is made without a name,
 * sized, synced, and then linked into place.
 *
 * Holding promises more than that nobody else opens the disk: whoever holds it may rely on nothing that a dead process wrote
 * arriving any more. The ring outlives a killed process. A kernel thread takes it apart, which costs 20 to 80 ms, and then
 * hands the files it held to another, the only one of its kind, which lets go of them one by one; deleting somebody's large
 * file there took 29 s, for which every lock behind it waited (Linux 6.18, ext4 with discard). So where it can be, the lock is
 * on a descriptor of its own that no ring knows, which is gone with the process. That is early: a write may still be under
 * way. But no new one can begin, and the ones under way can be waited for:
 *
 *   - The lock goes when the last thread of the process has given up its files. The kernel's own threads that do what a ring
 *     could not do at once (io-wq) count among them: these do the discards. So nobody is inside a system call or will enter one.
 *   - What the ring still knew of is not begun any more: the kernel thread cancels it (io_should_terminate_tw(), and
 *     io_queue_iowq() refuses in a kernel thread). What is left are direct writes that the file system had accepted.
 *   - ext4 and XFS count those in the inode, and fallocate() waits until the count is 0, before it looks at what is asked.
 *     (truncate() to the same size does not wait on ext4, and fsync() promises nothing about direct I/O.) It is called on
 *     the first block, which every pool uses: nothing changes.
 *
 * Where that is not known of the file system, and on block devices, the descriptor that does the I/O is the one that holds,
 * and a successor waits for the kernel to be done with the ring.
 *
 * Without a ring all this holds, too, and more: a killed process keeps its files, and so the lock, until its threads have left their system
 * calls and its AIO requests have ended (exit_aio() comes before exit_files()).
 */
#include "host/host_internal.h"

#include "base/log.h"
#include "rt/rt_space.h"

#include <fcntl.h>
#include <glob.h>
#include <libgen.h>
#include <linux/falloc.h>
#include <linux/fs.h>
#include <linux/magic.h>
#include <pthread.h>
#include <stdio.h>
#include <sys/file.h>
#include <sys/ioctl.h>
#include <sys/stat.h>
#include <sys/sysmacros.h>
#include <sys/uio.h>
#include <sys/vfs.h>
#include <time.h>
#include <unistd.h>

#define ZFS_MAGIC	0x2fc12fc1u
#define CHUNK_MAX_BYTES GiB /* of one ring entry, whose length has 32 bits */
#define CALLERS_MAX	16  /* threads of one disk; where there is no AIO, its queue depth */
#define STACK_DEPTH_MAX 8   /* of devices that are built on each other */
#define REFUSALS_MAX	8   /* of one request, by EAGAIN or EINTR; then it fails */

/* ---- requests ------------------------------------------------------------------------------------------------------ */

/* What a request carries in its private words. */
struct io_state {
	struct host_op op;
	uint64_t moved_bytes;
	union {
		struct host_msg msg;	  /* from the control reactor to the disk's */
		struct {		  /* once it is there */
			uint64_t covered; /* by a flush: see write_cache.h */
			bool is_fua;
			uint8_t refusals; /* after the first, it is issued so that it may block */
		};
	};
};
static_assert(sizeof(struct io_state) <= sizeof(((struct rt_io *)0)->private),
	      "state fits the private words");

static struct io_state *io_state(struct rt_io *io)
{
	return (struct io_state *)io->private;
}

static struct rt_io *io_of(struct io_state *s)
{
	return (struct rt_io *)((char *)s - offsetof(struct rt_io, private));
}

static struct host_disk *disk_of(struct rt_disk *disk)
{
	return container_of(disk, struct host_disk, disk);
}

/* Our mistakes and the kernel's refusals are SYS; what the medium or its driver says is IO. */
static int io_error(int os_errno)
{
	switch (os_errno) {
	case ENOSPC:
	case EDQUOT:
		return OXE_NOSPC;
	case EROFS:
		return OXE_ROFS;
	case EINVAL:
	case ENOMEM:
	case EFAULT:
	case EBADF:
	case EPERM:
	case EACCES:
	case EFBIG:
		return OXE_SYS;
	default:
		return OXE_IO;
	}
}

/* Complete without the kernel, next turn. */
static void host_io_finish_later(struct host *h, struct rt_io *io, int result)
{
	io->result = result;
	list_add_tail(&h->done_ios, &io->link);
}

static bool needs_flush(const struct rt_io *io)
{
	return io->op == RT_IO_FLUSH || (io->flags & RT_IO_FUA);
}

static void io_finish(struct rt_io *io, int result)
{
	struct host_disk *d = disk_of(io->disk);
	io->result = result;
	if (io->op == RT_IO_FLUSH && !result)
		write_cache_flush_end(&d->cache, io_state(io)->covered);
	else if (io->op == RT_IO_WRITE || io->op == RT_IO_DISCARD)
		write_cache_change_end(&d->cache, io_state(io)->is_fua && !result);
	d->in_flight--;
	host_of(d->disk.rt)->disk_in_flight--;
	host_of(d->disk.rt)->flushes_in_flight -= needs_flush(io);
	rt_io_complete(io);
}

static void slot_take(struct host *h, struct host_disk *d);
static void io_issue(struct rt_io *io);

/* A discard is advice: a disk that takes none has nothing to report. */
static int discard_result(struct host_disk *d, int res)
{
	if (res != -EOPNOTSUPP && res != -ENOSYS && res != -ENOTTY)
		return res < 0 ? io_error(-res) : 0;
	d->disk.info.refuses_discards = true;
	return 0;
}

/* The kernel may move less than was asked: the rest is asked for again. Nothing moved means the end of the disk. */
static void io_complete(struct host_op *op, int res, uint32_t flags)
{
	(void)flags;
	struct io_state *s = container_of(op, struct io_state, op);
	struct rt_io *io = io_of(s);
	/* The kernel first tries a request without blocking. Device mapper and md refuse some each time, such as one that they must split twice. */
	if ((res == -EINTR || res == -EAGAIN) && ++s->refusals < REFUSALS_MAX) {
		io_issue(io);
	} else if (io->op == RT_IO_DISCARD) {
		io_finish(io, discard_result(disk_of(io->disk), res));
	} else if (res < 0) {
		io_finish(io, io_error(-res));
	} else if (io->op == RT_IO_FLUSH) {
		io_finish(io, 0);
	} else if (res == 0) {
		io_finish(io, OXE_IO);
	} else if ((s->moved_bytes += (uint64_t)res) < io->len_bytes) {
		io_issue(io);
	} else {
		io_finish(io, 0);
	}
}

/* The part of a read or write that is still to move. */
struct transfer {
	char *data;
	uint64_t offset_bytes;
	unsigned len_bytes;
	int flags; /* RWF_ */
};

static struct transfer transfer_of(struct rt_io *io)
{
	uint64_t moved_bytes = io_state(io)->moved_bytes;
	return (struct transfer){(char *)io->data + moved_bytes, io->offset_bytes + moved_bytes,
				 (unsigned)u64_min(io->len_bytes - moved_bytes, CHUNK_MAX_BYTES),
				 io_state(io)->is_fua ? RWF_DSYNC : 0};
}

static void transfer_prep(struct io_uring_sqe *sqe, struct rt_io *io, int fd)
{
	struct transfer t = transfer_of(io);
	io_uring_prep_rw(io->op == RT_IO_READ ? IORING_OP_READ : IORING_OP_WRITE, sqe, fd, t.data,
			 t.len_bytes, t.offset_bytes);
	sqe->rw_flags = t.flags;
}

static void io_prep(struct io_uring_sqe *sqe, struct rt_io *io, int fd)
{
	if (io->op == RT_IO_FLUSH)
		io_uring_prep_fsync(sqe, fd, IORING_FSYNC_DATASYNC);
	else if (io->op == RT_IO_DISCARD)
		io_uring_prep_fallocate(sqe, fd, FALLOC_FL_PUNCH_HOLE | FALLOC_FL_KEEP_SIZE,
					(off_t)io->offset_bytes, (off_t)io->len_bytes);
	else
		transfer_prep(sqe, io, fd);
}

/* A request as a system call that blocks, on a thread. */
struct io_call {
	struct host_job job;
	struct rt_io *io;
	int res;
};

static void io_call_work(struct host_job *job)
{
	struct io_call *call = container_of(job, struct io_call, job);
	struct rt_io *io = call->io;
	struct host_disk *d = disk_of(io->disk);
	ssize_t n;
	if (io->op == RT_IO_FLUSH) {
		n = fdatasync(d->fd);
	} else if (io->op == RT_IO_DISCARD && d->disk.info.is_block_device) {
		n = ioctl(d->fd, BLKDISCARD, (uint64_t[]){io->offset_bytes, io->len_bytes});
	} else if (io->op == RT_IO_DISCARD) {
		n = fallocate(d->fd, FALLOC_FL_PUNCH_HOLE | FALLOC_FL_KEEP_SIZE, (off_t)io->offset_bytes,
			      (off_t)io->len_bytes);
	} else {
		struct transfer t = transfer_of(io);
		n = (io->op == RT_IO_READ ? preadv2 : pwritev2)(d->fd, &(struct iovec){t.data, t.len_bytes},
								1, (off_t)t.offset_bytes, t.flags);
	}
	call->res = n < 0 ? -errno : (int)n;
}

static void io_call_finish(struct host_job *job)
{
	struct io_call call = *container_of(job, struct io_call, job);
	free(job);
	io_complete(&io_state(call.io)->op, call.res, 0);
}

static void io_call_start(struct rt_io *io)
{
	struct host_disk *d = disk_of(io->disk);
	struct io_call *call = mem_alloc(sizeof(*call));
	*call = (struct io_call){.job = {.work = io_call_work, .finish = io_call_finish}, .io = io};
	host_job_start_on(host_of(d->disk.rt), d->callers ? d->callers : host_control(d->disk.rt)->workers,
			  &call->job);
}

static void aio_complete(struct host_op *op, int res, uint32_t flags)
{
	struct rt_io *io = io_of(container_of(op, struct io_state, op));
	if (res == -EOPNOTSUPP)
		disk_of(io->disk)->takes_aio = false;
	io_complete(op, res == -EOPNOTSUPP ? -EAGAIN : res, flags);
}

static void aio_issue(struct host *h, struct host_disk *d, struct rt_io *io)
{
	struct transfer t = transfer_of(io);
	struct iocb request = {.aio_lio_opcode = io->op == RT_IO_READ ? IOCB_CMD_PREAD : IOCB_CMD_PWRITE,
			       .aio_fildes = (uint32_t)d->fd,
			       .aio_buf = (uintptr_t)t.data,
			       .aio_nbytes = t.len_bytes,
			       .aio_offset = (int64_t)t.offset_bytes,
			       .aio_rw_flags = t.flags};
	io_state(io)->op.complete = aio_complete;
	host_aio_queue(h, io->op == RT_IO_WRITE ? d->submitter : NULL, request, &io_state(io)->op);
}

static void io_issue(struct rt_io *io)
{
	struct host_disk *d = disk_of(io->disk);
	struct host *h = host_of(d->disk.rt);
	const bool may_block = io_state(io)->refusals > 0;
	if (d->takes_aio && !may_block && (io->op == RT_IO_READ || io->op == RT_IO_WRITE) &&
	    host_aio_is_there(h)) {
		aio_issue(h, d, io);
		return;
	}
	if (h->epoll || (io->op == RT_IO_DISCARD && d->disk.info.is_block_device)) {
		io_call_start(io);
		return;
	}
	if (unlikely(!d->was_slot_sought))
		slot_take(h, d);
	struct io_uring_sqe *sqe = host_sqe(h);
	bool has_slot = d->slot >= 0;
	io_prep(sqe, io, has_slot ? d->slot : d->fd);
	io_uring_sqe_set_flags(sqe, (has_slot ? IOSQE_FIXED_FILE : 0) | (may_block ? IOSQE_ASYNC : 0));
	io_uring_sqe_set_data(sqe, &io_state(io)->op);
}

/* A file in memory (tmpfs) never makes anybody wait, but the ring does not know and hands each request to a kernel thread:
 * two changes of thread for one copy. Here it is carried out where it is submitted. */
static int memory_file_io(struct host_disk *d, struct rt_io *io)
{
	for (uint64_t moved_bytes = 0; moved_bytes < io->len_bytes;) {
		char *data = (char *)io->data + moved_bytes;
		uint64_t len_bytes = u64_min(io->len_bytes - moved_bytes, CHUNK_MAX_BYTES);
		off_t offset_bytes = (off_t)(io->offset_bytes + moved_bytes);
		ssize_t n =
			RETRY_ON_EINTR(io->op == RT_IO_READ ? pread(d->fd, data, len_bytes, offset_bytes)
							    : pwrite(d->fd, data, len_bytes, offset_bytes));
		if (n < 0)
			return io_error(errno);
		if (n == 0)
			return OXE_IO;
		moved_bytes += (uint64_t)n;
	}
	return 0;
}

static void io_begin(struct host *h, struct host_disk *d, struct rt_io *io)
{
	struct io_state *s = io_state(io);
	if (d->cache_watch)
		write_cache_kind_set(&d->cache, cache_watch_kind(h, d->cache_watch));
	*s = (struct io_state){.op = {io_complete}};
	s->is_fua = io->op == RT_IO_WRITE &&
		    (write_cache_write_begin(&d->cache, io->len_bytes) || io->flags & RT_IO_FUA);
	s->covered = io->op == RT_IO_FLUSH ? write_cache_flush_begin(&d->cache) : 0;
	if (io->op == RT_IO_FLUSH && !s->covered) {
		host_io_finish_later(h, io, 0);
		return;
	}
	d->in_flight++;
	h->disk_in_flight++;
	h->flushes_in_flight += needs_flush(io);
	io_issue(io);
}

static void io_arrive(struct host_msg *msg)
{
	host_io_submit(io_of(container_of(msg, struct io_state, msg)));
}

void host_io_submit(struct rt_io *io)
{
	struct host_disk *d = disk_of(io->disk);
	struct host *h = host_of(d->disk.rt);
	bool changes = io->op == RT_IO_WRITE || io->op == RT_IO_DISCARD;
	bool transfers = io->op == RT_IO_READ || io->op == RT_IO_WRITE;
	if (unlikely(d->disk.rt != rt_current())) { /* its ring is not paused with it */
		*io_state(io) = (struct io_state){.msg = {.run = io_arrive}};
		host_msg_send(h, &io_state(io)->msg);
	} else if (d->read_only && changes) {
		host_io_finish_later(h, io, OXE_ROFS);
	} else if (d->mem) {
		host_io_finish_later(h, io, mem_disk_io(d, io));
	} else if (d->is_memory_file && transfers) {
		host_io_finish_later(h, io, memory_file_io(d, io));
	} else if (io->op == RT_IO_DISCARD && (d->disk.info.refuses_discards || io->len_bytes == 0)) {
		host_io_finish_later(h, io, 0);
	} else {
		io_begin(h, d, io);
	}
}

/* Not what is to be refused. */
bool host_io_try(struct rt_io *io)
{
	struct host_disk *d = disk_of(io->disk);
	if (!d->disk.info.never_waits || (d->read_only && io->op == RT_IO_WRITE))
		return false;
	io->result = d->mem ? mem_disk_io(d, io) : memory_file_io(d, io);
	return true;
}

/* It takes no slot in its helper's ring, which only that thread could clear when the disk is closed. */
struct rt_disk *host_disk_reader_new(struct rt_disk *disk)
{
	const struct host_disk *d = disk_of(disk);
	struct host_disk *reader = mem_alloc(sizeof(*reader));
	assert(!d->mem);
	*reader = (struct host_disk){.fd = d->fd,
				     .slot = -1,
				     .was_slot_sought = true,
				     .read_only = true,
				     .is_memory_file = d->is_memory_file,
				     .callers = d->callers,
				     .takes_aio = d->takes_aio};
	return &reader->disk;
}

/* ---- opening --------------------------------------------------------------------------------------------------------- */

/* One call to the kernel's disk side, made on a worker. */
struct disk_task {
	const char *path;
	unsigned flags;
	uint64_t size_bytes;
	struct rt_disk_info info;
	int fd, hold_fd;
	struct cache_watch *cache_watch;
	long fs_type; /* *_SUPER_MAGIC; 0: a block device */
	bool buffered, copies_on_write;
	uint64_t unsupported_align_bytes; /* what the disk needs, if that is why it was refused */
	int result;
};

static int dir_sync(const char *path)
{
	char *copy = mem_strdup(path);
	int fd = open(dirname(copy), O_RDONLY | O_DIRECTORY | O_CLOEXEC);
	int result = fd < 0 || fsync(fd) ? err_from_errno(errno) : 0;
	if (fd >= 0)
		close(fd);
	free(copy);
	return result;
}

static int file_size_set(int fd, uint64_t size_bytes)
{
	if (ftruncate(fd, (off_t)size_bytes) || fsync(fd))
		return err_from_errno(errno);
	return 0;
}

/* With copy-on-write, as on btrfs, even the journal needs new space for every write, so a full file system would stop the pool. The attribute
 * can only be set while the file is empty. */
static void file_overwrite_in_place(int fd)
{
	struct statfs fs;
	int flags;
	if (fstatfs(fd, &fs) || (uint32_t)fs.f_type != BTRFS_SUPER_MAGIC ||
	    ioctl(fd, FS_IOC_GETFLAGS, &flags))
		return;
	flags = (flags | FS_NOCOW_FL) & ~FS_COMPR_FL;
	(void)ioctl(fd, FS_IOC_SETFLAGS, &flags); /* opening it warns if this failed */
}

/* For file systems without nameless files. If it fails half-way the name is taken back: nothing was in it. */
static int file_create_named(const char *path, uint64_t size_bytes)
{
	int fd = open(path, O_RDWR | O_CREAT | O_EXCL | O_CLOEXEC, 0600);
	if (fd < 0)
		return err_from_errno(errno);
	file_overwrite_in_place(fd);
	int result = file_size_set(fd, size_bytes);
	if (result)
		unlink(path);
	close(fd);
	return result;
}

static int file_create_nameless(const char *path, uint64_t size_bytes)
{
	char *copy = mem_strdup(path), proc[64];
	int fd = open(dirname(copy), O_TMPFILE | O_RDWR | O_CLOEXEC, 0600);
	free(copy);
	if (fd < 0)
		return err_from_errno(errno == EISDIR ? EOPNOTSUPP : errno);
	file_overwrite_in_place(fd);
	int result = file_size_set(fd, size_bytes);
	snprintf(proc, sizeof(proc), "/proc/self/fd/%d", fd);
	if (!result && linkat(AT_FDCWD, proc, AT_FDCWD, path, AT_SYMLINK_FOLLOW))
		result = err_from_errno(errno == ENOENT ? EOPNOTSUPP : errno); /* no /proc here */
	else if (!result && fsync(fd)) /* the inode's link count has changed */
		result = err_from_errno(errno);
	close(fd);
	return result;
}

static int file_create(const char *path, uint64_t size_bytes)
{
	struct stat st;
	if (size_bytes == 0 || !u64_is_aligned(size_bytes, RT_IO_ALIGN) || size_bytes > INT64_MAX)
		return OXE_INVAL;
	if (lstat(path, &st) == 0)
		return OXE_EXISTS;
	int result = file_create_nameless(path, size_bytes);
	if (result == OXE_UNSUPPORTED)
		result = file_create_named(path, size_bytes);
	return result ? result : dir_sync(path);
}

static int type_check(mode_t mode)
{
	return S_ISREG(mode) || S_ISBLK(mode) ? 0 : OXE_INVAL;
}

/* Is this device of sysfs an LVM thin pool, or built on one? LVM says so in the suffix of its UUID. */
static bool has_thin_pool(const char *dir, unsigned depth)
{
	char text[256] = "", *path = mem_printf("%s/dm/uuid", dir), *pattern = mem_printf("%s/slaves/*", dir);
	FILE *file = fopen(path, "re");
	bool has = file && fgets(text, sizeof(text), file) && strstr(text, "-tpool\n");
	glob_t below;
	if (file)
		fclose(file);
	if (!has && depth < STACK_DEPTH_MAX && glob(pattern, 0, NULL, &below) == 0) {
		for (size_t i = 0; i < below.gl_pathc && !has; i++)
			has = has_thin_pool(below.gl_pathv[i], depth + 1);
		globfree(&below);
	}
	free(pattern);
	free(path);
	return has;
}

/* The type is looked at before opening, because opening some devices and pipes does things; and again after. */
static int fd_open(struct disk_task *t)
{
	struct stat st;
	int flags = (t->flags & RT_DISK_READONLY ? O_RDONLY : O_RDWR) | O_CLOEXEC;
	if (stat(t->path, &st))
		return err_from_errno(errno);
	if (type_check(st.st_mode))
		return OXE_INVAL;
	if (S_ISBLK(st.st_mode))
		flags |= O_EXCL;
	t->fd = open(t->path, flags | O_DIRECT);
	if (t->fd < 0 && errno == EINVAL) {
		t->fd = open(t->path, flags);
		t->buffered = true;
	}
	if (t->fd < 0)
		return err_from_errno(errno);
	struct statfs fs;
	if (fstat(t->fd, &st) || fstatfs(t->fd, &fs))
		return err_from_errno(errno);
	t->fs_type = S_ISREG(st.st_mode) ? fs.f_type : 0;
	t->info.is_block_device = S_ISBLK(st.st_mode);
	char device[64];
	snprintf(device, sizeof(device), "/sys/dev/block/%u:%u", major(st.st_rdev), minor(st.st_rdev));
	t->info.is_thin_device = t->info.is_block_device && has_thin_pool(device, 0);
	int attributes;
	t->copies_on_write = (uint32_t)t->fs_type == BTRFS_SUPER_MAGIC &&
			     ioctl(t->fd, FS_IOC_GETFLAGS, &attributes) == 0 && !(attributes & FS_NOCOW_FL);
	return type_check(st.st_mode);
}

/* Does fallocate() wait for direct writes under way? tmpfs has none: there a write is done when the system call is. */
static bool writes_can_be_awaited(const struct disk_task *t)
{
	return t->fs_type == EXT4_SUPER_MAGIC || t->fs_type == XFS_SUPER_MAGIC || t->fs_type == TMPFS_MAGIC;
}

static int writes_await(int fd)
{
	return RETRY_ON_EINTR(fallocate(fd, FALLOC_FL_KEEP_SIZE, 0, RT_IO_ALIGN)) ? err_from_errno(errno) : 0;
}

static int lock_take(int fd, unsigned flags)
{
	int how = flags & RT_DISK_READONLY ? LOCK_SH : LOCK_EX;
	if (flock(fd, how | LOCK_NB))
		return errno == EWOULDBLOCK ? OXE_BUSY : err_from_errno(errno);
	return 0;
}

static bool is_same_file(int a, int b)
{
	struct stat sa, sb;
	return fstat(a, &sa) == 0 && fstat(b, &sb) == 0 && sa.st_dev == sb.st_dev && sa.st_ino == sb.st_ino;
}

/* A reader needs to write for waiting, too; one who may not write takes what it finds. */
static int hold_apart(struct disk_task *t)
{
	bool may_write = true;
	int result = 0;
	t->hold_fd = open(t->path, O_RDWR | O_CLOEXEC);
	if (t->hold_fd < 0 && t->flags & RT_DISK_READONLY) {
		may_write = false;
		t->hold_fd = open(t->path, O_RDONLY | O_CLOEXEC);
	}
	if (t->hold_fd < 0)
		return err_from_errno(errno);
	if (!is_same_file(t->fd, t->hold_fd))
		return OXE_BUSY; /* somebody is putting another file there */
	result = lock_take(t->hold_fd, t->flags);
	return result || !may_write ? result : writes_await(t->hold_fd);
}

/* An old ext4 file without extents knows no fallocate(): that is so for each of its openers, so all hold it the other way. */
static int file_hold(struct disk_task *t)
{
	if (writes_can_be_awaited(t)) {
		int result = hold_apart(t);
		if (result != OXE_UNSUPPORTED)
			return result;
		close(t->hold_fd);
	}
	t->hold_fd = t->fd;
	return lock_take(t->hold_fd, t->flags);
}

/* O_EXCL holds a block device. */
static int fd_hold(struct disk_task *t)
{
	t->hold_fd = t->fd;
	return t->info.is_block_device ? 0 : file_hold(t);
}

/*
 * The size, and one alignment for the offset, length and memory address of direct I/O: the strictest that the kernel names.
 *
 * Memory is never aligned to less than a sector, even where the kernel would allow it: dm-crypt needs that, and Linux before
 * 6.0 needs it everywhere. statx() reports the alignment since Linux 6.1, and not on every file system. Without it a block
 * device still has its sector size; a file may be on any device, and gets the largest alignment that a pool supports.
 *
 * ZFS names its record size, which is only the fastest alignment. It takes any whole pages, and without O_DIRECT anything.
 */
static int fd_measure(struct disk_task *t)
{
	struct statx stx = {0};
	int sector_bytes = 512;
	if (statx(t->fd, "", AT_EMPTY_PATH, STATX_SIZE | STATX_DIOALIGN, &stx))
		return err_from_errno(errno);
	uint64_t size_bytes = stx.stx_size;
	if (t->info.is_block_device &&
	    (ioctl(t->fd, BLKGETSIZE64, &size_bytes) || ioctl(t->fd, BLKSSZGET, &sector_bytes)))
		return err_from_errno(errno);

	uint64_t align_bytes = (uint64_t)sector_bytes;
	if (t->fs_type == ZFS_MAGIC) {
		align_bytes = RT_IO_ALIGN;
		t->buffered |= sysconf(_SC_PAGESIZE) > RT_IO_ALIGN;
		if (t->buffered && fcntl(t->fd, F_SETFL, fcntl(t->fd, F_GETFL) & ~O_DIRECT))
			return err_from_errno(errno);
	} else if (stx.stx_mask & STATX_DIOALIGN)
		align_bytes = u64_max(align_bytes, u64_max(stx.stx_dio_offset_align, stx.stx_dio_mem_align));
	else if (!t->info.is_block_device && !t->buffered && t->fs_type != TMPFS_MAGIC)
		align_bytes = RT_IO_ALIGN;
	if (align_bytes > RT_IO_ALIGN) {
		t->unsupported_align_bytes = align_bytes;
		return OXE_UNSUPPORTED;
	}
	t->info.lba_bytes = align_bytes > 512 ? RT_IO_ALIGN : 512;
	t->info.size_bytes = u64_align_down(size_bytes, t->info.lba_bytes);
	return 0;
}

static void fds_close(int fd, int hold_fd)
{
	if (hold_fd >= 0 && hold_fd != fd)
		close(hold_fd);
	if (fd >= 0)
		close(fd);
}

static int disk_take(struct disk_task *t)
{
	int result = fd_open(t);
	if (!result)
		result = fd_hold(t);
	if (!result)
		result = fd_measure(t);
	if (result) {
		fds_close(t->fd, t->hold_fd);
		t->fd = t->hold_fd = -1;
	}
	return result;
}

/* A process that was killed a moment ago may still hold it. On a worker: it may wait. */
static void disk_open_work(void *arg)
{
	struct disk_task *t = arg;
	struct timespec pause = {.tv_nsec = HOST_BUSY_PAUSE_NS};
	t->result = t->flags & RT_DISK_CREATE ? file_create(t->path, t->size_bytes) : 0;
	if (!t->result)
		t->result = disk_take(t);
	for (int i = 0; t->result == OXE_BUSY && i < HOST_BUSY_TRIES; i++) {
		nanosleep(&pause, NULL);
		t->result = disk_take(t);
	}
	t->cache_watch = t->result ? NULL : cache_watch_new(t->fd);
}

/* A registered descriptor saves the kernel a lookup per request. There are 64 places; later disks do without. Only a reactor that has
 * disks asks for them: to get them liburing may raise the limit of descriptors, for the whole process. */
static void slot_take(struct host *h, struct host_disk *d)
{
	d->was_slot_sought = true;
	if (!h->has_file_slots)
		h->has_file_slots = io_uring_register_files_sparse(&h->ring, HOST_FILE_SLOTS) == 0;
	if (!h->has_file_slots || h->file_slots_used == UINT64_MAX)
		return;
	int slot = __builtin_ctzll(~h->file_slots_used);
	if (io_uring_register_files_update(&h->ring, (unsigned)slot, &d->fd, 1) != 1)
		return;
	h->file_slots_used |= (uint64_t)1 << slot;
	d->slot = slot;
}

/* Only a ring's own thread may change its table. */
static void slot_return(struct host *h, int slot)
{
	int none = -1;
	io_uring_register_files_update(&h->ring, (unsigned)slot, &none, 1);
	h->file_slots_used &= ~((uint64_t)1 << slot);
}

struct slot_note {
	struct host_msg msg;
	int slot;
};

static void slot_note_arrive(struct host_msg *msg)
{
	struct slot_note *note = container_of(msg, struct slot_note, msg);
	if (rt_current()) /* else the ring is being closed */
		slot_return(host_of(rt_current()), note->slot);
	free(note);
}

void host_disk_leave(struct rt_disk *disk)
{
	struct host_disk *d = disk_of(disk);
	if (d->slot >= 0 && disk->rt == rt_current()) {
		slot_return(host_of(disk->rt), d->slot);
	} else if (d->slot >= 0) {
		struct slot_note *note = mem_alloc(sizeof(*note));
		*note = (struct slot_note){.msg = {.run = slot_note_arrive}, .slot = d->slot};
		host_msg_send(host_of(disk->rt), &note->msg);
	}
	d->slot = -1;
	d->was_slot_sought = false;
}

static bool threads_start(struct host_disk *d, bool is_direct)
{
	d->takes_aio = is_direct && !d->is_memory_file;
	d->callers = host_disk_workers_start(CALLERS_MAX);
	if (!d->callers || !d->takes_aio || d->read_only || d->disk.info.is_block_device)
		return d->callers;
	d->submitter = host_disk_workers_start(1);
	return d->submitter;
}

/* No request is under way, so none of them is in a call that blocks. */
static void threads_stop(struct host_disk *d)
{
	if (d->callers)
		host_workers_stop(d->callers);
	if (d->submitter)
		host_workers_stop(d->submitter);
}

/* These answer fstatfs() from memory, so a reactor may ask. */
static bool file_system_is_local(uint32_t type)
{
	return type == EXT4_SUPER_MAGIC || type == XFS_SUPER_MAGIC || type == BTRFS_SUPER_MAGIC ||
	       type == ZFS_MAGIC || type == F2FS_SUPER_MAGIC || type == TMPFS_MAGIC ||
	       type == OVERLAYFS_SUPER_MAGIC;
}

static int kernel_disk_open(struct host_disk *d, const char *path, unsigned flags, uint64_t size_bytes)
{
	struct disk_task t = {
		.path = path, .flags = flags, .size_bytes = size_bytes, .fd = -1, .hold_fd = -1};
	host_offload(d->disk.rt, disk_open_work, &t);
	if (t.unsupported_align_bytes)
		LOG_WARN("disk.unsupported",
			 "a pool needs sectors and a direct I/O alignment of at most 4096 bytes",
			 F_STR("path", path), F_U64("alignment_bytes", t.unsupported_align_bytes));
	if (t.result)
		return t.result;
	if (t.buffered)
		LOG_WARN("disk.buffered", "the file system does not support direct I/O; using the page cache",
			 F_STR("path", path));
	if (t.copies_on_write && !d->read_only)
		LOG_WARN("disk.copy_on_write",
			 "btrfs copies this file on write, so the pool stops if the file system fills up. "
			 "Stop "
			 "the daemon and copy the file into a directory with 'chattr +C'",
			 F_STR("path", path));
	d->disk.info = t.info;
	d->fd = t.fd;
	d->is_memory_file = d->disk.info.never_waits = t.fs_type == TMPFS_MAGIC;
	d->is_local_file = file_system_is_local((uint32_t)t.fs_type);
	d->hold_fd = t.hold_fd;
	d->cache_watch = t.cache_watch;
	if (!host_of(d->disk.rt)->epoll || threads_start(d, !t.buffered))
		return 0;
	LOG_WARN("disk.no_thread", "cannot start a thread for the disk; raise the limit on processes",
		 F_STR("path", path));
	threads_stop(d);
	cache_watch_release(d->cache_watch);
	fds_close(d->fd, d->hold_fd);
	return OXE_SYS;
}

int host_disk_open(struct rt *rt, const char *path, unsigned flags, uint64_t size_bytes, struct rt_disk **out)
{
	struct host_disk *d = mem_alloc(sizeof(*d));
	*d = (struct host_disk){.disk = {.rt = rt},
				.fd = -1,
				.hold_fd = -1,
				.slot = -1,
				.cache = WRITE_CACHE_INIT,
				.read_only = flags & RT_DISK_READONLY};
	int result =
		mem_path(path) ? mem_disk_open(d, path, flags) : kernel_disk_open(d, path, flags, size_bytes);
	if (result) {
		free(d);
		return result;
	}
	snprintf(d->disk.info.path, sizeof(d->disk.info.path), "%s", path);
	host_control(rt)->open_objects++;
	*out = &d->disk;
	return 0;
}

static void *close_main(void *fd)
{
	close((int)(intptr_t)fd);
	return NULL;
}

struct close_note {
	struct host_msg msg;
	int fd;
};

/* Whoever lets go of a deleted file last frees its blocks, which can take seconds. So that is a thread of its own, and it starts only when the
 * reactor has taken the file out of its ring. */
static void close_note_arrive(struct host_msg *msg)
{
	struct close_note *note = container_of(msg, struct close_note, msg);
	pthread_t thread;
	if (rt_current() && pthread_create(&thread, NULL, close_main, (void *)(intptr_t)note->fd) == 0)
		pthread_detach(thread);
	else
		close(note->fd);
	free(note);
}

static void deleted_file_close(struct host_disk *d)
{
	struct close_note *note = mem_alloc(sizeof(*note));
	*note = (struct close_note){.msg = {.run = close_note_arrive}, .fd = d->fd};
	if (d->hold_fd != d->fd)
		close(d->hold_fd);
	host_msg_send(host_of(d->disk.rt), &note->msg);
}

/* The lock is dropped by name: the ring may hold the open file a moment longer than the descriptor. */
void host_disk_close(struct rt_disk *disk)
{
	struct host_disk *d = disk_of(disk);
	assert(d->in_flight == 0);
	if (d->mem) {
		mem_disk_close(d);
	} else {
		host_scratch_detach(d);
		host_disk_leave(disk);
		threads_stop(d);
		cache_watch_release(d->cache_watch);
		if (!disk->info.is_block_device)
			flock(d->hold_fd, LOCK_UN);
		if (host_disk_is_deleted(disk))
			deleted_file_close(d);
		else
			fds_close(d->fd, d->hold_fd);
	}
	host_control(disk->rt)->open_objects--;
	free(d);
}

/* Only what the kernel has cached: a network file system may hang. */
bool host_disk_is_deleted(struct rt_disk *disk)
{
	const struct host_disk *d = disk_of(disk);
	struct statx stx;
	return !d->mem && !disk->info.is_block_device &&
	       statx(d->fd, "", AT_EMPTY_PATH | AT_STATX_DONT_SYNC, STATX_NLINK, &stx) == 0 &&
	       stx.stx_mask & STATX_NLINK && stx.stx_nlink == 0;
}

bool host_disk_space(struct rt_disk *disk, struct rt_disk_space *out)
{
	const struct host_disk *d = disk_of(disk);
	struct statfs fs;
	struct statx stx;
	/* A tmpfs without a limit has no blocks. Asking for the file's times would make its next write update them. */
	if (!d->is_local_file || fstatfs(d->fd, &fs) || !fs.f_blocks ||
	    statx(d->fd, "", AT_EMPTY_PATH, STATX_BLOCKS, &stx))
		return false;
	*out = (struct rt_disk_space){.total_bytes = fs.f_blocks * (uint64_t)fs.f_frsize,
				      .available_bytes = fs.f_bavail * (uint64_t)fs.f_frsize,
				      .allocated_bytes = stx.stx_blocks * 512};
	return true;
}

static void disk_grow_work(void *arg)
{
	struct disk_task *t = arg;
	if (!t->info.is_block_device && t->size_bytes > t->info.size_bytes)
		t->result = file_size_set(t->fd, t->size_bytes);
	if (!t->result)
		t->result = fd_measure(t);
}

int host_disk_grow(struct rt_disk *disk, uint64_t size_bytes)
{
	struct host_disk *d = disk_of(disk);
	struct rt_disk_info *info = &disk->info;
	if (!info->is_block_device &&
	    (size_bytes < info->size_bytes || !u64_is_aligned(size_bytes, RT_IO_ALIGN)))
		return OXE_INVAL;
	if (d->read_only)
		return OXE_ROFS;
	if (d->mem)
		return mem_disk_grow(d, size_bytes);
	struct disk_task t = {.info = *info, .fd = d->fd, .size_bytes = size_bytes};
	host_offload(disk->rt, disk_grow_work, &t);
	if (!t.result)
		info->size_bytes = t.info.size_bytes;
	return t.result;
}

/* ---- space ahead ------------------------------------------------------------------------------------------------------- */

struct allocation {
	int fd, error;
	off_t offset_bytes, len_bytes;
};

static void allocate_work(void *arg)
{
	struct allocation *a = arg;
	if (RETRY_ON_EINTR(fallocate(a->fd, FALLOC_FL_KEEP_SIZE, a->offset_bytes, a->len_bytes)))
		a->error = errno;
}

int host_disk_allocate(struct rt_disk *disk, uint64_t len_bytes, uint64_t offset_bytes)
{
	const struct host_disk *d = disk_of(disk);
	struct allocation a = {
		.fd = d->fd, .offset_bytes = (off_t)offset_bytes, .len_bytes = (off_t)len_bytes};
	if (!d->mem && !disk->info.is_block_device)
		host_offload(disk->rt, allocate_work, &a);
	if (!a.error || a.error == EOPNOTSUPP)
		return 0;
	return a.error == ENOSPC || a.error == EDQUOT ? OXE_NOSPC : OXE_IO;
}

/* Nobody waits for it, so it has a descriptor of its own: the disk may be closed meanwhile. */
struct expectation {
	struct host_job job; /* first: its worker frees it */
	int fd;
	off_t offset_bytes, len_bytes;
};

/* If there is no space, or the file system cannot: the writes themselves will say. Bytes stay as they are. */
static void expect_work(struct host_job *job)
{
	struct expectation *e = container_of(job, struct expectation, job);
	(void)fallocate(e->fd, FALLOC_FL_KEEP_SIZE, e->offset_bytes, e->len_bytes);
	close(e->fd);
}

void host_disk_expect(struct rt_disk *disk, uint64_t len_bytes, uint64_t offset_bytes)
{
	struct host_disk *d = disk_of(disk);
	uint64_t end_bytes = u64_min(offset_bytes + len_bytes, disk->info.size_bytes);
	if (d->mem || d->read_only || d->is_memory_file || disk->info.is_block_device ||
	    end_bytes <= offset_bytes)
		return;
	struct expectation *e = mem_alloc(sizeof(*e));
	*e = (struct expectation){.job = {.work = expect_work},
				  .fd = fcntl(d->fd, F_DUPFD_CLOEXEC, 0),
				  .offset_bytes = (off_t)offset_bytes,
				  .len_bytes = (off_t)(end_bytes - offset_bytes)};
	if (e->fd < 0)
		free(e);
	else
		host_job_start(host_of(disk->rt), &e->job);
}
