/*
 * pool_spread.h: where the few megabytes of a modelled volume lie in a real one of up to 128 TiB.
 *
 * The model is plain arrays. A spread cuts them into bands of whole clusters and moves each band to an offset at which some piece of the store's
 * arithmetic changes: the end of a map page of any level, or 2^31 and 2^32 bytes, sectors and blocks. The edge lies inside the band:
 *
 *     model   |aa|bbbb|cccc|dddddddd
 *     volume  |aa|........|bb:bb|..............|cc:cc|......|dd:dddddd
 *                            map page             2^32 bytes   2^32 sectors
 *
 * All volumes of a run share one spread, so clones, grafts and growth keep their meaning. The gaps are never written. A spread of all zeroes moves
 * nothing.
 */
#ifndef OXBOW_SIM_POOL_SPREAD_H
#define OXBOW_SIM_POOL_SPREAD_H

#include "base/prng.h"

#define SPREAD_BANDS 4u

struct spread {
	uint32_t count;
	struct {
		uint64_t first;	       /* the model's sector at which it begins */
		uint64_t offset_bytes; /* where that lies in the volume */
	} bands[SPREAD_BANDS];	       /* ascending; what is below the first stays where it is */
};

/* For volumes that have up to about model_bytes in the model. */
void spread_draw(struct spread *s, struct prng *rng, uint64_t model_bytes);

/* Where a sector of the model begins in the volume. */
uint64_t spread_offset(const struct spread *s, uint64_t sector);
/* The size of a volume that has so many bytes in the model, and the reverse. A size that ends in a gap is UINT64_MAX in the model. */
uint64_t spread_size(const struct spread *s, uint64_t model_bytes);
uint64_t spread_model_size(const struct spread *s, uint64_t size_bytes);
/* How many of these sectors lie side by side in the volume, from the first on. */
uint64_t spread_run(const struct spread *s, uint64_t first, uint64_t count);

#endif
