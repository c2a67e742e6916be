/*
 * rt_scratch.h: memory that belongs to a disk and outlives the process, but not the machine's boot.
 *
 * Whoever has the disk open has it alone. It may vanish at any time between two processes, and may be older or newer than the disk, so its
 * content must prove that it belongs to what is on the disk. Neither call suspends.
 */
#ifndef OXBOW_RT_RT_SCRATCH_H
#define OXBOW_RT_RT_SCRATCH_H

#include "rt/rt.h"

/* What the last holder left, with its size in *len_bytes, or else *len_bytes of zeroes. NULL: there is no such memory here. */
void *rt_scratch_attach(struct rt_disk *disk, size_t *len_bytes);
/* Frees it for good. Closing the disk instead leaves it to the next holder. */
void rt_scratch_remove(struct rt_disk *disk);

#endif
