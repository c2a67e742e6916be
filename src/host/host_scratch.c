/*
 * host_scratch.c: rt_scratch.h as a file in /dev/shm, named after the disk's device or inode.
 *
 * The file begins with the disk's path. By that, the file of a pool that was deleted while no daemon had it open is recognised and removed.
 */
#include "host/host_internal.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <sys/file.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <unistd.h>

#define FOLDER	   "/dev/shm"
#define PREFIX	   "oxbow-pool-"
#define PATH_BYTES 256u

struct host_scratch {
	char path[96];
	int fd;
	void *memory;
	size_t len_bytes;
};

/* Anybody may create files in the folder, so only our own private ones count. */
static bool is_ours(const struct stat *st)
{
	return S_ISREG(st->st_mode) && st->st_uid == geteuid() && st->st_nlink == 1 && !(st->st_mode & 077);
}

/* Returns a locked descriptor, or -1. */
static int file_open(const char *path, struct stat *st)
{
	/* The disk is ours alone, so no daemon needs another file of this name: inodes are used again, by other users too. */
	if (lstat(path, st) == 0 && !is_ours(st))
		unlink(path);
	int fd = open(path, O_CREAT | O_RDWR | O_NOFOLLOW | O_NONBLOCK | O_CLOEXEC, 0600);
	if (fd < 0)
		return -1;
	if (fstat(fd, st) == 0 && is_ours(st) && flock(fd, LOCK_EX | LOCK_NB) == 0)
		return fd;
	close(fd);
	return -1;
}

static void orphans_remove(struct host_job *job)
{
	(void)job;
	DIR *folder = opendir(FOLDER);
	if (!folder)
		return;
	for (const struct dirent *e = readdir(folder); e; e = readdir(folder)) {
		char disk_path[PATH_BYTES + 1] = "";
		struct stat st;
		int fd = strncmp(e->d_name, PREFIX, strlen(PREFIX)) == 0
				 ? openat(dirfd(folder), e->d_name,
					  O_RDONLY | O_NOFOLLOW | O_NONBLOCK | O_CLOEXEC)
				 : -1;
		if (fd < 0)
			continue;
		if (fstat(fd, &st) == 0 && S_ISREG(st.st_mode) && st.st_uid == geteuid() &&
		    pread(fd, disk_path, PATH_BYTES, 0) > 0 && disk_path[0] == '/' &&
		    access(disk_path, F_OK) != 0 && errno == ENOENT && flock(fd, LOCK_EX | LOCK_NB) == 0)
			unlinkat(dirfd(folder), e->d_name, 0);
		close(fd);
	}
	closedir(folder);
}

void *host_scratch_attach(struct rt_disk *disk, size_t *len_bytes)
{
	struct host_disk *d = container_of(disk, struct host_disk, disk);
	struct host_scratch s;
	struct stat st;
	assert(!d->scratch);
	if (d->mem || fstat(d->fd, &st) != 0)
		return NULL;
	bool is_device = S_ISBLK(st.st_mode);
	snprintf(s.path, sizeof(s.path), FOLDER "/" PREFIX "%llx-%llx",
		 (unsigned long long)(is_device ? st.st_rdev : st.st_dev),
		 (unsigned long long)(is_device ? 0 : st.st_ino));
	s.fd = file_open(s.path, &st);
	if (s.fd < 0)
		return NULL;
	s.len_bytes = st.st_size > PATH_BYTES ? (size_t)st.st_size : PATH_BYTES + *len_bytes;
	/* Allocated now, because a store into a hole of a full tmpfs is SIGBUS. */
	s.memory = fallocate(s.fd, 0, 0, (off_t)s.len_bytes) == 0
			   ? mmap(NULL, s.len_bytes, PROT_READ | PROT_WRITE, MAP_SHARED, s.fd, 0)
			   : MAP_FAILED;
	if (s.memory == MAP_FAILED) {
		unlink(s.path);
		close(s.fd);
		return NULL;
	}
	static_assert(sizeof(disk->info.path) == PATH_BYTES, "the path fits");
	memcpy(s.memory, disk->info.path, PATH_BYTES);
	d->scratch = mem_alloc(sizeof(s));
	*d->scratch = s;

	/* On a worker, since another pool's path may be on a disk that hangs. */
	struct host_job *job = mem_alloc(sizeof(*job));
	*job = (struct host_job){.work = orphans_remove};
	host_job_start(host_of(disk->rt), job);
	*len_bytes = s.len_bytes - PATH_BYTES;
	return (uint8_t *)s.memory + PATH_BYTES;
}

void host_scratch_remove(struct rt_disk *disk)
{
	struct host_disk *d = container_of(disk, struct host_disk, disk);
	unlink(d->scratch->path);
	host_scratch_detach(d);
}

void host_scratch_detach(struct host_disk *d)
{
	if (!d->scratch)
		return;
	munmap(d->scratch->memory, d->scratch->len_bytes);
	close(d->scratch->fd);
	free(d->scratch);
	d->scratch = NULL;
}
