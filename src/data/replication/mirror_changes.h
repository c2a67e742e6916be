/* mirror_changes.h: vol_changes.h for a replicated volume. */
#ifndef OXBOW_DATA_MIRROR_MIRROR_CHANGES_H
#define OXBOW_DATA_MIRROR_MIRROR_CHANGES_H

#include "data/replication/mirror.h"

/* Only a replica on this node can answer: otherwise *offset_bytes stays. Suspends. */
OX_CHECKED int mirror_unchanged_skip(struct mirror *m, const struct uuid *layer_id,
				     const struct uuid *since_id, uint64_t *offset_bytes);
/* As vol_changes, and otherwise as mirror_extents. But it holds up no write, so in the volume as it is (NULL), one that has not been
 * acknowledged may show only later. */
OX_CHECKED int mirror_changes(struct mirror *m, const struct uuid *layer_id, const struct uuid *since_id,
			      uint64_t offset_bytes, uint64_t len_bytes, struct vol_extent *extents,
			      size_t max, size_t *count);
/* What clients have written, zeroed and trimmed through this engine. It grows before a change is acknowledged. Does not suspend. */
uint64_t mirror_changed_bytes(const struct mirror *m);
/* Is an acknowledged change only cached, or would a flush report that one is lost (V11)? Does not suspend. */
bool mirror_needs_flush(const struct mirror *m);

#endif
