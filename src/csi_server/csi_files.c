/* csi_files.c: see csi_files.h, and struct csi_files in control/csi/csi.h. */
#include "csi_server/csi_files.h"

#include "base/text.h"
#include "csi_server/mount_use.h"

#include <errno.h>
#include <fcntl.h>
#include <glob.h>
#include <limits.h>
#include <linux/magic.h>
#include <linux/mount.h>
#include <stdio.h>
#include <sys/stat.h>
#include <sys/statfs.h>
#include <sys/syscall.h>
#include <sys/xattr.h>
#include <unistd.h>

#define LINKS_MAX 40u /* as the kernel */

static const char *file_read(const char *path, size_t max_bytes, char **bytes, size_t *len_bytes)
{
	const int fd = open(path, O_RDONLY | O_CLOEXEC);
	if (fd < 0)
		return strerror(errno);
	size_t size_bytes = u64_min(max_bytes, 16 * KiB), used = 0;
	char *data = mem_alloc(size_bytes + 1);
	int err = 0;
	for (ssize_t got = 1; got && !err && used < max_bytes;) {
		if (used == size_bytes) {
			size_bytes = u64_min(max_bytes, 2 * size_bytes);
			data = mem_realloc(data, size_bytes + 1);
		}
		got = read(fd, data + used, size_bytes - used);
		err = got < 0 && errno != EINTR ? errno : 0;
		used += got > 0 ? (size_t)got : 0;
	}
	close(fd);
	if (err) {
		free(data);
		return strerror(err);
	}
	data[used] = '\0';
	*bytes = data;
	*len_bytes = used;
	return NULL;
}

static char *paths_find(const char *pattern)
{
	struct text lines = {0};
	glob_t found = {0};
	if (glob(pattern, 0, NULL, &found) == 0) /* NOLINT(concurrency-mt-unsafe): only GLOB_TILDE is */
		for (size_t i = 0; i < found.gl_pathc; i++)
			text_printf(&lines, "%s\n", found.gl_pathv[i]);
	globfree(&found);
	char *text = mem_strdup(text_get(&lines));
	text_free(&lines);
	return text;
}

/* Unlike realpath(3), it takes a part that is missing, or lies in a failed file system, as it is written. */
static const char *path_resolve(const char *path, char **resolved)
{
	char done[PATH_MAX] = "", target[PATH_MAX];
	char *todo = mem_strdup(path);
	unsigned links = 0;
	int err = 0;
	for (const char *at = todo; !err && *(at += strspn(at, "/"));) {
		const size_t part_bytes = strcspn(at, "/"), parent_bytes = strlen(done);
		const char *part = at;
		at += part_bytes;
		if (strncmp(part, "..", part_bytes) == 0) { /* or "." */
			if (part_bytes == 2 && parent_bytes)
				*strrchr(done, '/') = '\0';
			continue;
		}
		if (parent_bytes + 1 + part_bytes >= sizeof(done)) {
			err = ENAMETOOLONG;
			break;
		}
		snprintf(done + parent_bytes, sizeof(done) - parent_bytes, "/%.*s", (int)part_bytes, part);
		const ssize_t len_bytes = readlink(done, target, sizeof(target));
		if (len_bytes <= 0)
			continue;
		err = ++links > LINKS_MAX ? ELOOP : 0;
		done[*target == '/' ? 0 : parent_bytes] = '\0';
		char *rest = mem_printf("%.*s/%s", (int)len_bytes, target, at);
		free(todo);
		at = todo = rest;
	}
	free(todo);
	if (!err)
		*resolved = mem_strdup(*done ? done : "/");
	return err ? strerror(err) : NULL;
}

static const char *directory_make(const char *path)
{
	char *prefix = mem_printf("%s/", path);
	struct stat status;
	int err = 0;
	for (char *slash = prefix; !err && (slash = strchr(slash + 1, '/'));) {
		*slash = '\0';
		err = mkdir(prefix, 0777) != 0 && errno != EEXIST ? errno : 0;
		*slash = '/';
	}
	free(prefix);
	if (!err)
		err = stat(path, &status) != 0 ? errno : S_ISDIR(status.st_mode) ? 0 : ENOTDIR;
	return err ? strerror(err) : NULL;
}

/* Linux 6.12 lists such a file system as "rw". XFS fails even a stat. ext4 fails calls about extended attributes, and joins a transaction to
 * remove one, although it does not exist. */
static bool is_broken(const char *path, bool may_wait)
{
	static const char absent[] = "user.oxbow.absent";
	struct stat status;
	struct statfs fs;
	if (stat(path, &status) != 0)
		return errno == EIO;
	if (statfs(path, &fs) != 0 || fs.f_type != EXT4_SUPER_MAGIC)
		return false;
	return (may_wait ? removexattr(path, absent) : getxattr(path, absent, NULL, 0)) < 0 &&
	       (errno == EIO || errno == EROFS);
}

static bool mount_bind(const char *source, const char *target, const char *flags)
{
	static const struct {
		const char *flag;
		uint64_t attribute;
	} known[] = {{",ro", MOUNT_ATTR_RDONLY},
		     {",nosuid", MOUNT_ATTR_NOSUID},
		     {",nodev", MOUNT_ATTR_NODEV},
		     {",noexec", MOUNT_ATTR_NOEXEC},
		     {",nosymfollow", MOUNT_ATTR_NOSYMFOLLOW}};
	struct mount_attr wanted = {0};
	for (size_t i = 0; i < ARRAY_COUNT(known); i++)
		wanted.attr_set |= strstr(flags, known[i].flag) ? known[i].attribute : 0;
	const int fd = (int)syscall(SYS_open_tree, AT_FDCWD, source, OPEN_TREE_CLONE | OPEN_TREE_CLOEXEC);
	if (fd < 0)
		return false;
	const bool is_bound =
		syscall(SYS_mount_setattr, fd, "", AT_EMPTY_PATH, &wanted, sizeof(wanted)) == 0 &&
		syscall(SYS_move_mount, fd, "", AT_FDCWD, target, MOVE_MOUNT_F_EMPTY_PATH) == 0;
	close(fd);
	return is_bound;
}

const struct csi_files csi_host_files = {file_read, paths_find,		 path_resolve,	    directory_make,
					 is_broken, mount_unmount_begin, mount_unmount_end, mount_bind};
