/*
 * pool_kept.h: crash states of pools in format 3, which nothing here can write, each with what release 0.5.0 finds in it.
 *
 * tests/released/README.md says how such a file is made.
 */
#ifndef OXBOW_SIM_POOL_KEPT_H
#define OXBOW_SIM_POOL_KEPT_H

#include "sim/pool/pool_model.h"
#include "sim/sim.h"

struct kept_state {
	uint64_t size_bytes, fill_seed;
	uint32_t lba_bytes;
	bool is_file;
	bool has_lost_blocks;
	struct sim_frozen *disk; /* the caller frees it */
};

/* The file's bytes stay for the rest of the process. They are trusted to be well formed. */
void kept_load(const uint8_t *file, size_t size_bytes);
size_t kept_count(void);
/* Fills an empty model. */
struct kept_state kept_get(size_t index, struct model *model);

#endif
