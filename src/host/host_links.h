/*
 * host_links.h: links in /dev/oxbow, which both the daemon and 'oxbow attach' make. The functions block.
 */
#ifndef OXBOW_HOST_HOST_LINKS_H
#define OXBOW_HOST_HOST_LINKS_H

#include "base/base.h"

/* Neither reads the other's records, so each spells a device of the daemon in its own way. The device's name follows. */
#define LINK_TARGET_OF_DAEMON "/dev/"
#define LINK_TARGET_OF_ATTACH "/dev/./"

/* Is it a ublk or NBD device, as the daemon spells it? */
static inline bool host_link_is_of_daemon(const char *target)
{
	return strncmp(target, "/dev/ublkb", strlen("/dev/ublkb")) == 0 ||
	       strncmp(target, "/dev/nbd", strlen("/dev/nbd")) == 0;
}

/* Makes the link's folders too, readable by all. On failure, errno is that of symlink(). */
OX_CHECKED int host_link_make(const char *target, const char *path);
/* Removes the empty folders between `root` and `path`: each would be in the way of a volume with its name. */
void host_link_folders_remove(const char *root, const char *path);

#endif
