/*
 * ganesha_preload.c: oxbow-ganesha.so, which the driver preloads into nfs-ganesha for what version 4.3 has no setting for.
 * Each part does nothing in a version that lacks the functions it uses.
 */
#include "csi_server/ganesha_preload.h"

#include "csi_server/fs_reserve.h"

#include <dirent.h>
#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <mntent.h>
#include <pthread.h>
#include <signal.h>
#include <stdarg.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/fsuid.h>
#include <sys/stat.h>
#include <sys/uio.h>
#include <sys/xattr.h>
#include <time.h>
#include <unistd.h>

#pragma GCC visibility push(default)

/* The function that ours of that name hides. */
#define HIDDEN(library, name)                                                                                \
	(__extension__({                                                                                     \
		static void *_Atomic found;                                                                  \
		if (!found)                                                                                  \
			found = dlsym(library, #name);                                                       \
		(__typeof__(&(name)))found;                                                                  \
	}))
#define NEXT(name) HIDDEN(RTLD_NEXT, name)

static int folder_fd = -1;
static void *vfs_module;

__attribute__((constructor)) static void folder_open(void)
{
	const char *path = secure_getenv(PRELOAD_FOLDER_VARIABLE);
	if (path && (folder_fd = open(path, O_RDONLY | O_DIRECTORY | O_CLOEXEC)) < 0) {
		perror(path);
		_exit(1);
	}
}

/* With RTLD_DEEPBIND, the server's file system module would bypass this library. */
void *dlopen(const char *file, int mode)
{
	void *library = NEXT(dlopen)(file, mode & ~RTLD_DEEPBIND);
	if (library && file && strstr(file, "libfsalvfs"))
		vfs_module = library;
	return library;
}

/* ---- The grace period ends as soon as all clients have reclaimed. The thread that ends it would look only every 10 s. ---- */

#define WAKE_US 50000
#define WAKES	640 /* longer than the grace period */

extern void reaper_wake(void) __attribute__((weak));

static void *waker_main(void *unused)
{
	for (unsigned i = 0; i < WAKES; i++) {
		usleep(WAKE_US);
		reaper_wake();
	}
	return unused;
}

__attribute__((constructor)) static void waker_start(void)
{
	sigset_t all, before;
	pthread_t thread;
	sigfillset(&all);
	pthread_sigmask(SIG_SETMASK, &all, &before);
	if (reaper_wake && pthread_create(&thread, NULL, waker_main, NULL) == 0)
		pthread_detach(thread);
	pthread_sigmask(SIG_SETMASK, &before, NULL);
}

/* ---- A change is durable when it is answered. Clients rely on that, and send nothing for an fsync after most changes. ---- */

/* Shared by the calls that may take space; exclusive while the file system's reserve is lent. */
static pthread_rwlock_t space_lock = PTHREAD_RWLOCK_WRITER_NONRECURSIVE_INITIALIZER_NP;

#define TAKING_SPACE(call)                                                                                   \
	(__extension__({                                                                                     \
		pthread_rwlock_rdlock(&space_lock);                                                          \
		const __auto_type outcome = (call);                                                          \
		pthread_rwlock_unlock(&space_lock);                                                          \
		outcome;                                                                                     \
	}))

/* ext4 does not report a failed commit to a rename or an unlink, nor to an fsync that comes after the failure. But it starts no further
 * transaction, and it needs one to remove an attribute, even one that does not exist. */
static bool has_journal_failed(void)
{
	static const char absent[] = "user.oxbow.absent";
	int cause = fremovexattr(folder_fd, absent) == 0 ? 0 : errno;
	if (cause == EACCES) { /* the thread acts as the client's user */
		const uid_t user = (uid_t)setfsuid(0);
		cause = fremovexattr(folder_fd, absent) == 0 ? 0 : errno;
		setfsuid(user);
	}
	return cause == EIO || cause == EROFS;
}

/* These three take and return a call's result. This one is enough for a change of names, which the "dirsync" mount has committed. */
static int committed(int result)
{
	if (result != 0 || !has_journal_failed())
		return result;
	errno = EIO;
	return -1;
}

/* For links, pipes, sockets and devices, which have no fsync. An error of syncfs may be an old one of another file. */
static int all_synced(int result)
{
	if (result == 0)
		(void)syncfs(folder_fd);
	return committed(result);
}

static int synced(int fd, int result)
{
	if (result != 0 || NEXT(fsync)(fd) == 0)
		return committed(result);
	return errno == EBADF || errno == EINVAL ? all_synced(0) : -1;
}

static int opened(int fd, int flags)
{
	if (fd < 0 || (flags & O_TRUNC ? synced(fd, 0) : flags & O_CREAT ? committed(0) : 0) == 0)
		return fd;
	const int cause = errno;
	close(fd);
	errno = cause;
	return -1;
}

int openat64(int fd, const char *file, int oflag, ...)
{
	if (!(oflag & O_CREAT) && (oflag & O_TMPFILE) != O_TMPFILE)
		return opened(NEXT(openat64)(fd, file, oflag), oflag);
	va_list args;
	va_start(args, oflag);
	const mode_t mode = va_arg(args, mode_t);
	va_end(args);
	return opened(TAKING_SPACE(NEXT(openat64)(fd, file, oflag, mode)), oflag);
}

int open_by_handle_at(int fd, struct file_handle *handle, int flags)
{
	return opened(NEXT(open_by_handle_at)(fd, handle, flags), flags);
}

int mkdirat(int fd, const char *path, mode_t mode)
{
	return committed(TAKING_SPACE(NEXT(mkdirat)(fd, path, mode)));
}

int mknodat(int fd, const char *path, mode_t mode, dev_t dev)
{
	return committed(TAKING_SPACE(NEXT(mknodat)(fd, path, mode, dev)));
}

int symlinkat(const char *from, int tofd, const char *to)
{
	return committed(TAKING_SPACE(NEXT(symlinkat)(from, tofd, to)));
}

int linkat(int fromfd, const char *from, int tofd, const char *to, int flags)
{
	return committed(TAKING_SPACE(NEXT(linkat)(fromfd, from, tofd, to, flags)));
}

int renameat(int oldfd, const char *old, int newfd, const char *new)
{
	return committed(TAKING_SPACE(NEXT(renameat)(oldfd, old, newfd, new)));
}

int unlinkat(int fd, const char *name, int flag)
{
	return committed(NEXT(unlinkat)(fd, name, flag));
}

int ftruncate64(int fd, off64_t length)
{
	return synced(fd, NEXT(ftruncate64)(fd, length));
}

/* At each start of a pod with an fsGroup, the kubelet sets every file's group, and lets its owner and group read and write. A file that is so
 * already is left alone, its ctime included. */
static bool repeats_fs_group(int fd, uid_t owner, gid_t group)
{
	struct stat st;
	return owner == (uid_t)-1 && fstat(fd, &st) == 0 && group == st.st_gid &&
	       (st.st_mode & 0660) == 0660 &&
	       (S_ISDIR(st.st_mode) || !(st.st_mode & (S_ISUID | S_ISGID))); /* which the call clears */
}

int fchown(int fd, uid_t owner, gid_t group)
{
	return repeats_fs_group(fd, owner, group) ? 0 : synced(fd, NEXT(fchown)(fd, owner, group));
}

int fchmod(int fd, mode_t mode)
{
	struct stat st;
	if ((mode & 0660) == 0660 && fstat(fd, &st) == 0 && (st.st_mode & ALLPERMS) == mode)
		return 0;
	return synced(fd, NEXT(fchmod)(fd, mode));
}

int futimens(int fd, const struct timespec times[2])
{
	return synced(fd, NEXT(futimens)(fd, times));
}

static atomic_bool are_writes_synced; /* this version of the server writes with pwritev64 */

/* Even a write that the client would commit later: the server's clients share a descriptor for that, so only one would hear of an error. */
ssize_t pwritev64(int fd, const struct iovec *iovec, int count, off64_t offset)
{
	are_writes_synced = true;
	const ssize_t written = TAKING_SPACE(NEXT(pwritev64)(fd, iovec, count, offset));
	return written < 0 || synced(fd, 0) != 0 ? -1 : written;
}

/* It would only flush the volume once more. */
int fsync(int fd)
{
	return are_writes_synced ? 0 : NEXT(fsync)(fd);
}

/* ---- A client is recorded on a full volume too, or it could not reclaim its locks. The server makes an empty folder for each. ---- */

int mkdir(const char *path, mode_t mode)
{
	int result = NEXT(mkdir)(path, mode);
	if (result != 0 && errno == ENOSPC) {
		pthread_rwlock_wrlock(&space_lock);
		const uint64_t reserve = fs_reserve_lend(folder_fd);
		result = NEXT(mkdir)(path, mode);
		if (result != 0 && errno == ENOSPC)
			result = NEXT(linkat)(folder_fd, PRELOAD_SPARE_RECORD, AT_FDCWD, path, 0);
		fs_reserve_restore(folder_fd, reserve);
		pthread_rwlock_unlock(&space_lock);
		if (result != 0)
			(void)fputs("the volume is too full to record a client, whose locks will not survive "
				    "a restart\n",
				    stderr);
	}
	/* The server would go on without the record. The driver mounts the volume again instead. */
	const int cause = errno;
	if ((result == 0 || cause != EEXIST) && has_journal_failed())
		_exit(1);
	errno = cause;
	return result;
}

int rmdir(const char *path)
{
	const int result = NEXT(rmdir)(path);
	return result != 0 && errno == ENOTDIR ? unlink(path) : result;
}

/* A record that is a link reads as a folder with nothing more in it. */
DIR *opendir(const char *name)
{
	DIR *dir = NEXT(opendir)(name);
	if (!dir && errno == ENOTDIR)
		for (dir = NEXT(opendir)("/"); dir && readdir(dir);)
			continue;
	return dir;
}

/* ---- Other clients notice every change. ---- */

/* The start of the server's struct fsal_attrlist, in versions 4.3 and 6.2. */
struct attributes {
	uint64_t requested, valid, supported;
	uint32_t type;
	uint64_t size, unused[4], inode, more_unused[5];
	struct timespec atime, creation, ctime, mtime;
	uint64_t used_bytes, change;
};
enum { MODE = 0x80, ATIME = 0x1000, MTIME = 0x8000, ATIME_NOW = 0x200000, MTIME_NOW = 0x400000 };

#define NS_PER_S  1000000000ull
#define RECENT_NS 50000000ull /* several ticks of the clock that file times come from */

void posix2fsal_attributes_all(const struct stat *st, struct attributes *out);

static atomic_bool is_layout_known;

/* A client keeps its cache while `change` stays the same. The server takes the later of mtime and ctime, which hides changes to a file that is
 * dated in the future, and the second of two changes within a tick. So a file that has just changed gets a value that never recurs. */
void posix2fsal_attributes_all(const struct stat *st, struct attributes *out)
{
	NEXT(posix2fsal_attributes_all)(st, out);
	is_layout_known = out->inode == st->st_ino && out->atime.tv_sec == st->st_atime &&
			  out->ctime.tv_sec == st->st_ctime && out->mtime.tv_sec == st->st_mtime &&
			  out->used_bytes == (uint64_t)st->st_blocks * 512;
	struct timespec now;
	clock_gettime(CLOCK_REALTIME, &now);
	const uint64_t now_ns = (uint64_t)now.tv_sec * NS_PER_S + (uint64_t)now.tv_nsec;
	const uint64_t changed_ns = (uint64_t)st->st_ctime * NS_PER_S + (uint64_t)st->st_ctim.tv_nsec;
	if (is_layout_known)
		out->change = now_ns - changed_ns < RECENT_NS ? now_ns : changed_ns;
}

/*
 * ---- The attributes of sockets, devices, folders and symbolic links are set as by the kernel. ----
 *
 * The server reaches a socket or a device by its folder and the name that it has last seen. That name may be another file's by now, and after a
 * restart there is none. So where it opens that folder it gets the file itself, and the name is ignored.
 */

struct status {
	int code, cause;
};

extern int posix2fsal_error(int cause) __attribute__((weak));
int vfs_fsal_open(void *object, int flags, int *code);
int vfs_open_by_handle(void *file_system, void *handle, int flags, int *code);
struct status fsal_setattr(void *object, bool bypass, void *state, struct attributes *wanted);
struct status vfs_getattr2(void *object, struct attributes *out);
struct status vfs_setattr2(void *object, bool bypass, void *state, struct attributes *wanted);

/* While the thread gets or sets attributes. */
static _Thread_local struct subject {
	void *object;
	bool is_own_folder;
} subject;

static int object_open(void *object, int *code)
{
	return HIDDEN(vfs_module, vfs_fsal_open)(object, O_PATH | O_NOFOLLOW, code);
}

int vfs_open_by_handle(void *file_system, void *handle, int flags, int *code)
{
	if (!subject.object || flags != (O_PATH | O_ACCMODE))
		return HIDDEN(vfs_module, vfs_open_by_handle)(file_system, handle, flags, code);
	subject.is_own_folder = true;
	return object_open(subject.object, code);
}

int fstatat64(int fd, const char *file, struct stat64 *buf, int flag)
{
	return subject.is_own_folder ? fstat64(fd, buf) : NEXT(fstatat64)(fd, file, buf, flag);
}

int fchmodat(int fd, const char *file, mode_t mode, int flag)
{
	char path[40];
	snprintf(path, sizeof(path), "/proc/self/fd/%d", fd);
	return all_synced(subject.is_own_folder ? chmod(path, mode) : NEXT(fchmodat)(fd, file, mode, flag));
}

int fchownat(int fd, const char *file, uid_t owner, gid_t group, int flag)
{
	if (!*file && repeats_fs_group(fd, owner, group))
		return 0;
	return all_synced(
		NEXT(fchownat)(fd, subject.is_own_folder ? "" : file, owner, group, flag | AT_EMPTY_PATH));
}

int utimensat(int fd, const char *path, const struct timespec times[2], int flags)
{
	return all_synced(
		NEXT(utimensat)(fd, subject.is_own_folder ? "" : path, times, flags | AT_EMPTY_PATH));
}

struct status vfs_getattr2(void *object, struct attributes *out)
{
	subject = (struct subject){.object = object};
	const struct status status = HIDDEN(vfs_module, vfs_getattr2)(object, out);
	subject = (struct subject){0};
	return status;
}

/* To a user's chgrp the server adds a mode without setuid and setgid, even for a folder. The kernel clears those itself, where it should. */
static _Thread_local bool keeps_mode;

struct status fsal_setattr(void *object, bool bypass, void *state, struct attributes *wanted)
{
	keeps_mode = is_layout_known && !(wanted->valid & MODE);
	const struct status status = NEXT(fsal_setattr)(object, bypass, state, wanted);
	keeps_mode = false;
	return status;
}

/* The server answers that it has set a symbolic link's times, and has done nothing. */
struct status vfs_setattr2(void *object, bool bypass, void *state, struct attributes *wanted)
{
	if (keeps_mode)
		wanted->valid &= ~(uint64_t)MODE;
	subject = (struct subject){.object = object};
	struct status status = HIDDEN(vfs_module, vfs_setattr2)(object, bypass, state, wanted);
	subject = (struct subject){0};
	/* Only a regular file is open, and so has a state. */
	if (status.code || state || !is_layout_known ||
	    !(wanted->valid & (ATIME | MTIME | ATIME_NOW | MTIME_NOW)))
		return status;
	const struct timespec now = {.tv_nsec = UTIME_NOW}, kept = {.tv_nsec = UTIME_OMIT};
	const struct timespec times[2] = {wanted->valid & ATIME_NOW ? now
					  : wanted->valid & ATIME   ? wanted->atime
								    : kept,
					  wanted->valid & MTIME_NOW ? now
					  : wanted->valid & MTIME   ? wanted->mtime
								    : kept};
	struct stat st;
	const int fd = object_open(object, &status.code);
	if (fd < 0)
		return status;
	if (fstat(fd, &st) != 0 || (S_ISLNK(st.st_mode) && utimensat(fd, "", times, AT_EMPTY_PATH) != 0)) {
		status.cause = errno;
		status.code = posix2fsal_error(status.cause);
	}
	close(fd);
	return status;
}

/* ---- It finds its file system in a container too, which may have no /etc/mtab. ---- */

FILE *setmntent(const char *file, const char *mode)
{
	(void)file;
	return NEXT(setmntent)("/proc/self/mounts", mode);
}

/* ---- The host's own NFS server stays registered with rpcbind, whose socket is in no network namespace. ---- */

int rpcb_unset(unsigned program, unsigned version, const void *transport);

int rpcb_unset(unsigned program, unsigned version, const void *transport)
{
	(void)program, (void)version, (void)transport;
	return true;
}
