/* checksum_plant.h: blocks as only an import leaves them. */
#ifndef OXBOW_TESTS_DOUBLES_CHECKSUM_PLANT_H
#define OXBOW_TESTS_DOUBLES_CHECKSUM_PLANT_H

#include "data/store/pool.h"
#include "sim/sim.h"

/* The block keeps its place on that disk, and gets these bytes (NULL: its own) and this checksum. */
void checksum_plant(struct vol *vol, struct sim_disk *disk, uint64_t offset_bytes, const uint8_t *data,
		    uint32_t sum);

#endif
