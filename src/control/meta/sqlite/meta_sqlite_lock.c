/*
 * meta_sqlite_lock.c: see meta_sqlite_lock.h.
 *
 * It reads /proc/locks. F_GETLK would need a descriptor of the file, and closing that would drop all of this process's own locks on it.
 */
#include "control/meta/sqlite/meta_sqlite_lock.h"

#include <stdio.h>
#include <sys/stat.h>

#define WRITE_LOCK_OFFSET 120 /* in the -shm file: https://sqlite.org/walformat.html */

/* Lines look like "7: POSIX  ADVISORY  WRITE 4242 08:01:1234 120 120". The device is not compared, because overlayfs and btrfs report another
 * one there than to stat. 0: nobody. */
static unsigned long holder_pid(uint64_t inode)
{
	char line[256];
	unsigned long pid = 0;
	FILE *locks = fopen("/proc/locks", "re");
	while (locks && !pid && fgets(line, sizeof(line), locks)) {
		char *at = strstr(line, "WRITE ");
		if (!at || !strstr(line, "POSIX") || strstr(line, "->"))
			continue;
		unsigned long owner = strtoul(at + strlen("WRITE "), &at, 10);
		at = strrchr(at, ':');
		if (at && strtoull(at + 1, &at, 10) == inode && strtoull(at, NULL, 10) == WRITE_LOCK_OFFSET)
			pid = owner;
	}
	if (locks)
		fclose(locks);
	return pid;
}

void meta_sqlite_lock_holder(const char *path, char *out, size_t size_bytes)
{
	struct stat st;
	char *shm = mem_printf("%s-shm", path), name[64], line[128] = "";
	unsigned long pid = stat(shm, &st) == 0 ? holder_pid(st.st_ino) : 0;
	free(shm);
	out[0] = '\0';
	if (!pid)
		return;

	snprintf(name, sizeof(name), "/proc/%lu/stat", pid);
	FILE *file = fopen(name, "re");
	if (file && !fgets(line, sizeof(line), file))
		line[0] = '\0';
	if (file)
		fclose(file);
	const char *begin = strchr(line, '('), *end = strrchr(line, ')'); /* "PID (NAME) STATE ..." */
	if (!begin || !end || end < begin || !end[1]) {
		snprintf(out, size_bytes, "pid %lu", pid);
		return;
	}
	snprintf(out, size_bytes, "pid %lu, %.*s%s", pid, (int)(end - begin - 1), begin + 1,
		 end[2] == 'T' || end[2] == 't' ? ", which is stopped" : "");
}
