/* vol_changes.h: skipping what has not changed since a snapshot. vol_extents also finds holes, so its cost follows what is allocated. */
#ifndef OXBOW_DATA_STORE_VOL_CHANGES_H
#define OXBOW_DATA_STORE_VOL_CHANGES_H

#include "data/store/pool.h"

/* Advances *offset_bytes over a range in which vol_extents would call nothing changed; it may stop up to one map page (16 MiB) early.
 * UINT64_MAX if there is no further change. It reads only the maps of layers newer than `since`. Errors as vol_extents. Suspends. */
OX_CHECKED int vol_unchanged_skip(struct vol *vol, const struct uuid *since, uint64_t *offset_bytes);

/* As vol_extents, but an extent that has not changed may lack its flags. It reads only the maps of layers newer than `since`. */
OX_CHECKED int vol_changes(struct vol *vol, const struct uuid *since, uint64_t offset_bytes,
			   uint64_t len_bytes, struct vol_extent *extents, size_t max_extents,
			   size_t *extent_count);

/* As vol_changes, since the newest layer that both stand on: what is called changed in neither reads the same in both. Without such a layer
 * it is OXE_NOENT. `other` is of another volume in the same pool. */
OX_CHECKED int vol_changes_apart(struct vol *vol, struct vol *other, uint64_t offset_bytes,
				 uint64_t len_bytes, struct vol_extent *extents, size_t max_extents,
				 size_t *extent_count);

/* The blocks of cluster `index` that some layer of the chain defines, if only as zeroes. Suspends. */
OX_CHECKED int vol_defined_blocks(struct vol *vol, uint32_t index, uint16_t *mask);

#endif
