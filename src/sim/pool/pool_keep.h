/* pool_keep.h: appends crash states to a file, each with what its recovery found, for a later release to open. */
#ifndef OXBOW_SIM_POOL_KEEP_H
#define OXBOW_SIM_POOL_KEEP_H

#include "base/text.h"
#include "sim/pool/pool_model.h"
#include "sim/sim.h"

/* NULL: no state is kept. */
extern const char *keep_path;

void keep_number(struct text *state, uint64_t number);
void keep_disk(struct text *state, const struct sim_disk *disk, uint64_t size_bytes);
/* Adds the model, appends the state to the file, and frees it. */
void keep_end(struct text *state, const struct model *found);

#endif
