/* layer_masks.h: how usage.c and frees.c read maps of either format: in windows of PAGE_FANOUT clusters. */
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

#endif
