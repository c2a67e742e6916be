/* image_nbd.h: the daemon's NBD server, with one backup as its only export. */
#ifndef OXBOW_CLI_OFFLINE_IMAGE_NBD_H
#define OXBOW_CLI_OFFLINE_IMAGE_NBD_H

#include "backup/image.h"

/* Serves until the process ends, under any export name. `address` and *bound are as for rt_listen(). Failed reads are explained on standard error and in the system log.
 * With an overlay (overlay.h) it accepts writes, which all clients see. */
OX_CHECKED int image_nbd_start(struct image *image, bool has_overlay, const char *address,
			       const char **bound);

#endif
