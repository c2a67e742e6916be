/* host_links.c: see host_links.h. */
#include "host/host_links.h"

#include "base/err.h"

#include <errno.h>
#include <limits.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

/* Another process may remove a folder, with its last link, just after this one has made or found it. */
#define TRIES 4

int host_link_make(const char *target, const char *path)
{
	char folder[PATH_MAX];
	int err = OXE_NOENT;
	snprintf(folder, sizeof(folder), "%s", path);
	for (int i = 0; i < TRIES && err == OXE_NOENT; i++) {
		for (char *slash = folder; (slash = strchr(slash + 1, '/'));) {
			*slash = '\0';
			if (mkdir(folder, 0755) == 0)
				chmod(folder, 0755); /* whatever the umask is */
			*slash = '/';
		}
		err = symlink(target, path) ? err_from_errno(errno) : 0;
	}
	return err;
}

void host_link_folders_remove(const char *root, const char *path)
{
	char folder[PATH_MAX];
	snprintf(folder, sizeof(folder), "%s", path);
	for (char *slash; (slash = strrchr(folder, '/')) && (size_t)(slash - folder) > strlen(root);) {
		*slash = '\0';
		if (rmdir(folder) != 0)
			break;
	}
}
