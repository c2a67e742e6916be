/* host_zone.c: see host_zone.h. */
#include "host/host_zone.h"

#include "base/err.h"

#include <dirent.h>
#include <fcntl.h>
#include <stdio.h>
#include <strings.h>
#include <unistd.h>

#define ZONE_FILE_MAX_BYTES (256 * KiB)

/* Opens the entry of that name in any case, and corrects `name`. Closes `dir_fd`. */
static int entry_open(int dir_fd, char *name, size_t len)
{
	DIR *dir = fdopendir(dir_fd);
	int fd = -1;
	if (!dir) {
		close(dir_fd);
		return -1;
	}
	for (const struct dirent *e; fd < 0 && *name != '.' && (e = readdir(dir));) {
		if (strlen(e->d_name) == len && strncasecmp(e->d_name, name, len) == 0) {
			memcpy(name, e->d_name, len);
			fd = openat(dirfd(dir), e->d_name, O_RDONLY | O_CLOEXEC | O_NONBLOCK);
		}
	}
	closedir(dir);
	return fd;
}

int host_zone_read(char *name, void **data, size_t *len_bytes)
{
	const char *root = getenv("TZDIR");
	int fd = open(root && *root ? root : "/usr/share/zoneinfo", O_RDONLY | O_CLOEXEC | O_DIRECTORY);
	if (fd < 0 || faccessat(fd, "UTC", F_OK, 0) != 0) {
		if (fd >= 0)
			close(fd);
		return OXE_UNSUPPORTED;
	}
	for (char *space; (space = strchr(name, ' '));)
		*space = '_';
	for (char *part = name; fd >= 0 && *part;) {
		size_t len = strcspn(part, "/");
		fd = entry_open(fd, part, len);
		part += len + (part[len] == '/');
	}
	*data = mem_alloc(ZONE_FILE_MAX_BYTES);
	ssize_t got = fd < 0 ? -1 : read(fd, *data, ZONE_FILE_MAX_BYTES);
	if (fd >= 0)
		close(fd);
	*len_bytes = got > 0 ? (size_t)got : 0;
	/* "localtime" would mean another zone on each node. */
	return got > 0 && strcmp(name, "localtime") != 0 ? 0 : OXE_NOENT;
}
