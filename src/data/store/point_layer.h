/*
 * point_layer.h: the hidden snapshots between which restore points are made (control/volume/point_snapshot.h).
 *
 * Their name is the prefix, 16 hex digits, a dot, and 16 more that are a hash of the first. So a snapshot that a person has given the prefix is
 * none. It does not depend on the id, which changes in the trash.
 *
 * No lookup, walk or count of pool.h or mirror.h has them, but for volume_chain and layer_get_any. Their space counts as that of the layer above.
 */
#ifndef OXBOW_DATA_STORE_POINT_LAYER_H
#define OXBOW_DATA_STORE_POINT_LAYER_H

#include "base/prng.h"
#include "data/store/pool.h"

#include <inttypes.h>
#include <stdio.h>

#define POINT_SNAPSHOT_PREFIX "oxbow.point."

/* This is stored: every release must compute the same. */
static inline void point_snapshot_name(uint64_t number, char name[POOL_NAME_MAX + 1])
{
	snprintf(name, POOL_NAME_MAX + 1, POINT_SNAPSHOT_PREFIX "%016" PRIx64 ".%016" PRIx64, number,
		 hash_u64(~number));
}

static inline bool point_snapshot_name_is(const char *name)
{
	char expected[POOL_NAME_MAX + 1];
	if (strncmp(name, POINT_SNAPSHOT_PREFIX, strlen(POINT_SNAPSHOT_PREFIX)) != 0)
		return false;
	point_snapshot_name(strtoull(name + strlen(POINT_SNAPSHOT_PREFIX), NULL, 16), expected);
	return strcmp(name, expected) == 0;
}

/* As snapshot_walk, with the hidden ones. */
void snapshot_walk_any(const struct pool *pool, const struct uuid *volume_id,
		       bool (*fn)(void *ctx, const struct snapshot_info *s), void *ctx);

#endif
