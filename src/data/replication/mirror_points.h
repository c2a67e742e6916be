/* mirror_points.h: the hidden snapshots of a replicated volume (data/store/point_layer.h). A revert and a full pool delete them. */
#ifndef OXBOW_DATA_MIRROR_MIRROR_POINTS_H
#define OXBOW_DATA_MIRROR_MIRROR_POINTS_H

#include "data/replication/mirror.h"
#include "data/store/point_layer.h"

/* As mirror_snapshot_walk, with the hidden ones. */
void mirror_snapshot_walk_any(const struct mirror *m,
			      bool (*fn)(void *ctx, const struct replica_layer *layer), void *ctx);
/* Has an in-sync replica's pool just refused a write? That is known without its record. Does not suspend. */
bool mirror_was_refused_space(const struct mirror *m);
/* As views name it. Does not suspend. */
const struct uuid *mirror_engine_id(const struct mirror *m);

#endif
