/* held_layer.h: the name of a deleted snapshot whose merge is put off, because a rebuild is copying it (replication/rebuild/kept.c). */
#ifndef OXBOW_DATA_STORE_HELD_LAYER_H
#define OXBOW_DATA_STORE_HELD_LAYER_H

#include <string.h>

#define HELD_LAYER_PREFIX "~held-" /* then its id */

static inline bool layer_name_is_held(const char *name)
{
	return strncmp(name, HELD_LAYER_PREFIX, sizeof(HELD_LAYER_PREFIX) - 1) == 0;
}

#endif
