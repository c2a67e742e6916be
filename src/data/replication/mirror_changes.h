/* mirror_changes.h: vol_unchanged_skip() for a snapshot of a replicated volume. */
#ifndef OXBOW_DATA_MIRROR_MIRROR_CHANGES_H
#define OXBOW_DATA_MIRROR_MIRROR_CHANGES_H

#include "data/replication/mirror.h"

/* Only a replica on this node can answer: otherwise *offset_bytes stays. Suspends. */
OX_CHECKED int mirror_unchanged_skip(struct mirror *m, const struct uuid *layer_id,
				     const struct uuid *since_id, uint64_t *offset_bytes);

#endif
