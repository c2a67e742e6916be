/* rt_space.h: the space of the file system under a disk that is a file. Neither call suspends. */
#ifndef OXBOW_RT_RT_SPACE_H
#define OXBOW_RT_RT_SPACE_H

#include "rt/rt.h"

struct rt_disk_space {
	uint64_t total_bytes,
		available_bytes;  /* of the file system; what it keeps for root is not available */
	uint64_t allocated_bytes; /* to the file */
};

/* False for a block device, and for a file system that might not answer at once, such as NFS. */
bool rt_disk_space(struct rt_disk *disk, struct rt_disk_space *out);
/* Gives a range of a file space, and changes no byte. 0 also where that cannot be asked for. OXE_NOSPC. Suspends. */
OX_CHECKED int rt_disk_allocate(struct rt_disk *disk, uint64_t len_bytes, uint64_t offset_bytes);
/* When a request last failed with OXE_NOSPC; 0: never. */
uint64_t rt_disk_refused_ns(const struct rt_disk *disk);

#endif
