/* backup_read.h: a backup's content for a request of the API. Nothing is kept between requests. The rules of backup.h apply. */
#ifndef OXBOW_CONTROL_BACKUP_BACKUP_READ_H
#define OXBOW_CONTROL_BACKUP_BACKUP_READ_H

#include "control/backup/backup.h"

/* Opens VOLUME@NAME, or the latest backup of VOLUME, and returns what `fn` does with it. VOLUME_ID@BACKUP_ID needs no listing. */
OX_CHECKED int backup_read(struct backups *b, const char *target, const char *ref,
			   int (*fn)(void *ctx, const char *target, struct image *image,
				     struct objects_why *said),
			   void *ctx, struct node_why *why);

#endif
