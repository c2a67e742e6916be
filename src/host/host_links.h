/*
 * host_links.h: whose link to a ublk device it is. The daemon and 'oxbow attach' both make links in /dev/oxbow, and neither reads
 * the other's records, so each spells the target in its own way. The device's number follows.
 */
#ifndef OXBOW_HOST_HOST_LINKS_H
#define OXBOW_HOST_HOST_LINKS_H

#define UBLK_TARGET_OF_DAEMON "/dev/ublkb"
#define UBLK_TARGET_OF_ATTACH "/dev/./ublkb"

/* Whoever removes a folder's last link removes the folder, which another may just have made or found for a new link. */
#define LINK_TRIES 4

#endif
