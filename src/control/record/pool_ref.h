/*
 * pool_ref.h: how users name a pool of any node: by its name, as NODE/POOL, or by its uuid. Pool names are unique only within a node, and a
 * replacement node may have the name of the one it replaces. Nothing here suspends.
 */
#ifndef OXBOW_CONTROL_RECORD_POOL_REF_H
#define OXBOW_CONTROL_RECORD_POOL_REF_H

#include "control/record/facts.h"

#define POOL_REF_SIZE 64 /* with the NUL: short enough that a hint is not cut off */

/* Does `ref` name this pool, and perhaps others too? A pool without a record has only its uuid. */
bool facts_pool_matches(const struct facts *facts, const struct uuid *pool_id, const char *ref);
/* A word that names this pool alone on every node, and needs no quoting in a shell: NODE/POOL, or else the uuid. Returns `out`. */
const char *facts_pool_ref(const struct facts *facts, const struct uuid *pool_id, char out[POOL_REF_SIZE]);

#endif
