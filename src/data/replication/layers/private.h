/* private.h: what the files of layers/ share. */
#ifndef OXBOW_DATA_REPLICATION_LAYERS_PRIVATE_H
#define OXBOW_DATA_REPLICATION_LAYERS_PRIVATE_H

#include "data/replication/layers/layers.h"

static inline struct layers *layers_of(const struct mirror *m)
{
	return (struct layers *)m->layers;
}

/* Both in a hold, and both suspend. False: not all replicas answered. */

/* chains.c: gives all active replicas the same snapshots, and lists those. */
bool chains_agree(struct mirror *m);
/* snapshot.c: ends a snapshot that only some replicas have made. */
bool begun_snapshot_end(struct mirror *m);

#endif
