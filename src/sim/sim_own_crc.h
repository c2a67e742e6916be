/*
 * sim_own_crc.h: data that carries its own CRC32C, as the metadata of file systems and databases does.
 *
 * Bytes that end with their CRC always have the same CRC as a whole. So no CRC32C of such a 4 KiB block tells one version from another.
 */
#ifndef OXBOW_SIM_SIM_OWN_CRC_H
#define OXBOW_SIM_SIM_OWN_CRC_H

#include "base/base.h"

enum own_crc {
	OWN_CRC_NONE,
	OWN_CRC_BLOCK,	/* one at the end of the block; a mix of two versions has another CRC */
	OWN_CRC_SECTOR, /* one at the end of each sector; even a mix has the same CRC */
	OWN_CRC_KINDS
};

/* Sets the last four bytes of a 512-byte sector. `number` counts sectors from the start of any block. The sectors of one version of a block
 * share `version`. */
void own_crc_put(void *sector, enum own_crc kind, uint64_t version, uint64_t number);

#endif
