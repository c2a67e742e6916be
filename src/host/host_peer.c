/* host_peer.c: see host_peer.h. */
#include "host/host_peer.h"

#include <dirent.h>
#include <fcntl.h>
#include <fnmatch.h>
#include <limits.h>
#include <stdio.h>
#include <sys/xattr.h>
#include <unistd.h>

/* The first line of a small file; "" if it cannot be read. */
static const char *line_read(const char *path, char *line, size_t size_bytes)
{
	const int fd = open(path, O_RDONLY | O_CLOEXEC);
	const ssize_t len_bytes = fd < 0 ? 0 : read(fd, line, size_bytes - 1);
	if (fd >= 0)
		close(fd);
	line[len_bytes > 0 ? len_bytes : 0] = '\0';
	line[strcspn(line, "\n")] = '\0';
	return line;
}

static bool has_libnbd(uint32_t pid)
{
	char line[PATH_MAX];
	bool is_found = false;
	snprintf(line, sizeof(line), "/proc/%u/maps", pid);
	FILE *maps = fopen(line, "re");
	while (maps && !is_found && fgets(line, sizeof(line), maps))
		is_found = strstr(line, "/libnbd.so") != NULL;
	if (maps)
		fclose(maps);
	return is_found;
}

static bool has_only_unix_sockets(uint32_t pid)
{
	char path[PATH_MAX], text[32];
	snprintf(path, sizeof(path), "/proc/%u/fd", pid);
	DIR *dir = opendir(path);
	bool is_so = dir != NULL;
	for (const struct dirent *e; is_so && (e = readdir(dir));) {
		snprintf(path, sizeof(path), "/proc/%u/fd/%s", pid, e->d_name);
		/* The link is read first, because following it to a file could wait for that file's disk. */
		if (readlink(path, text, sizeof(text)) < 7 || memcmp(text, "socket:", 7) != 0)
			continue;
		is_so = getxattr(path, "system.sockprotoname", text, sizeof(text)) >= 4 &&
			memcmp(text, "UNIX", 4) == 0;
	}
	if (dir)
		closedir(dir);
	return is_so;
}

static const char *process_name(uint32_t pid, char *name, size_t size_bytes)
{
	char path[32];
	snprintf(path, sizeof(path), "/proc/%u/comm", pid);
	return line_read(path, name, size_bytes);
}

bool host_process_is_qemu(uint32_t pid)
{
	char name[32];
	return fnmatch("qemu-*", process_name(pid, name, sizeof(name)), 0) == 0 || strcmp(name, "kvm") == 0;
}

bool host_process_is_nbd_client(uint32_t pid)
{
	/* Programs that pass on no other machine's requests, unlike qemu-nbd, qemu-storage-daemon and nbdkit. A name has at most 15 bytes. */
	static const char *const clients[] = {"qemu-system-*", "qemu-kvm", "kvm",     "qemu-img",
					      "qemu-io",       "nbdfuse",  "nbdcopy", "nbd-client",
					      "fio",	       "oxbow*"};
	char name[32];
	process_name(pid, name, sizeof(name));
	for (size_t i = 0; i < ARRAY_COUNT(clients); i++)
		if (fnmatch(clients[i], name, 0) == 0)
			return true;
	/* Any other program speaks NBD itself if it has the client library, and serves no other machine if it has no network socket. Looking
	 * needs the right to trace it. */
	return strcmp(name, "nbdkit") != 0 && has_only_unix_sockets(pid) && has_libnbd(pid);
}

bool host_kernel_is_connecting(const char *hostnqn)
{
	char path[PATH_MAX], text[256];
	bool is_found = false;
	DIR *dir = opendir("/sys/class/nvme");
	for (const struct dirent *e; dir && !is_found && (e = readdir(dir));) {
		snprintf(path, sizeof(path), "/sys/class/nvme/%s/state", e->d_name);
		if (strcmp(line_read(path, text, sizeof(text)), "connecting") != 0)
			continue;
		snprintf(path, sizeof(path), "/sys/class/nvme/%s/hostnqn", e->d_name);
		is_found = *hostnqn && strcmp(line_read(path, text, sizeof(text)), hostnqn) == 0;
	}
	if (dir)
		closedir(dir);
	return is_found;
}
