/*
 * api_image.h: a backup or a snapshot as an image that is read through a daemon, so that the target's secrets stay in the cluster.
 *
 * It has image_read and, for a backup, image_extents, and lasts until the process ends. A failure to open it ends the program.
 */
#ifndef OXBOW_CLI_OFFLINE_API_IMAGE_H
#define OXBOW_CLI_OFFLINE_API_IMAGE_H

#include "backup/image.h"
#include "cli/oxbow_verbs.h"

/* Both open what the first argument names. *described is the API's object, and the caller's. */
struct image *api_backup_open(struct cli *cli, struct js **described);
struct image *api_snapshot_open(struct cli *cli, struct js **described);

#endif
