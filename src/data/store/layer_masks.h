/* layer_masks.h: how usage.c and frees.c read maps: in windows of PAGE_FANOUT clusters. */
#ifndef OXBOW_DATA_STORE_LAYER_MASKS_H
#define OXBOW_DATA_STORE_LAYER_MASKS_H

#include "data/store/store.h"

#define LAYERS_A_TURN 32u /* looked at before others run */

/* For each cluster: the blocks that the layer determines, and those of them that take space. */
struct layer_masks {
	uint16_t defined[PAGE_ENTRIES], data[PAGE_ENTRIES];
};

static inline bool layer_has_reader(const struct layer *l)
{
	return l->named || !l->sealed;
}

/* All suspend. Between the first two, the tree of layers stands still, and only heads change. */
void layers_hold(struct pool *pool);
void layers_release(struct pool *pool);
OX_CHECKED int layer_masks_get(struct layer *l, uint64_t window, struct layer_masks *out);
/* The first window at or after *window in which the layer may have data, or zeroes if those count. OXE_NOENT: there is none. */
OX_CHECKED int layer_window_next(struct layer *l, bool with_zeroes, uint64_t *window);
/* frees.c. Adds to *bytes what merging the layers between `child` and `floor`, an ancestor or NULL, into the child frees beyond what merging them
 * into each other does. Counts the next window that may matter, and moves *window past it, or to FREES_END. Adds the maps it looks at to *reads. */
OX_CHECKED int layers_overlap_step(struct layer *child, const struct layer *floor, uint64_t *window,
				   uint64_t *bytes, uint64_t *reads);

#endif
