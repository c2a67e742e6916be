/* volume_stamp.h: 24 bits by which a host tells apart two clusters' volumes with one id. Nodes and hosts of every release must agree on them. */
#ifndef OXBOW_BASE_VOLUME_STAMP_H
#define OXBOW_BASE_VOLUME_STAMP_H

#include "base/incarnation.h"

/* Of the milliseconds, which the API gives. 0: the time is not known. Compare them with incarnation_stamps_differ. */
static inline uint32_t volume_stamp(uint64_t created_wall_ns)
{
	return created_wall_ns ? (uint32_t)(created_wall_ns / NS_PER_MS % 0xffffff) + 1 : 0;
}

#endif
