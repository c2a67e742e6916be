/* overlay.h: what was written to a read-only disk, kept in memory until the process ends. Ranges are whole sectors of 512 bytes. Nothing suspends. */
#ifndef OXBOW_CLI_OFFLINE_OVERLAY_H
#define OXBOW_CLI_OFFLINE_OVERLAY_H

#include "base/base.h"

#define OVERLAY_MAX_BYTES (2 * GiB) /* the largest log of XFS */

/* Zeroed, it is empty. */
struct overlay {
	void *sectors; /* a tree of tsearch() */
	uint64_t held_bytes;
};

/* `data` NULL: zeroes. False: it is full, and may have taken a part. */
OX_CHECKED bool overlay_write(struct overlay *o, const void *data, uint64_t offset_bytes, uint64_t len_bytes);
/* `data` has that range of the disk. Replaces the sectors that were written. */
void overlay_apply(const struct overlay *o, void *data, uint64_t offset_bytes, uint64_t len_bytes);

#endif
