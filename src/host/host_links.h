/*
 * host_links.h: links in /dev/oxbow, which both the daemon and 'oxbow attach' make. The functions block.
 */
#ifndef OXBOW_HOST_HOST_LINKS_H
#define OXBOW_HOST_HOST_LINKS_H

#include "base/base.h"

/* Neither reads the other's records, so each spells a ublk device in its own way. The device's number follows. */
#define UBLK_TARGET_OF_DAEMON "/dev/ublkb"
#define UBLK_TARGET_OF_ATTACH "/dev/./ublkb"

/* Makes the link's folders too, readable by all. On failure, errno is that of symlink(). */
OX_CHECKED int host_link_make(const char *target, const char *path);
/* Removes the empty folders between `root` and `path`: each would be in the way of a volume with its name. */
void host_link_folders_remove(const char *root, const char *path);

#endif
