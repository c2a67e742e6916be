/* torn_block.h: puts a block together from several disks, of which none matches its checksum (V19). Pure. */
#ifndef OXBOW_DATA_MIRROR_TORN_BLOCK_H
#define OXBOW_DATA_MIRROR_TORN_BLOCK_H

#include "data/replication/record/view.h"

struct torn_block {
	uint32_t count;			    /* at least 2 */
	uint32_t stored[VIEW_REPLICAS_MAX]; /* each disk's checksum for it; 0: none */
	uint8_t found[VIEW_REPLICAS_MAX][POOL_BLOCK_BYTES];
	uint8_t merged[POOL_BLOCK_BYTES];
};

enum torn_verdict {
	TORN_VERIFIED,	/* `merged` matches a stored checksum */
	TORN_CONFIRMED, /* two disks hold each of its sectors */
	TORN_DISPUTED,	/* it has the first disk's sectors where no two agree */
};

enum torn_verdict torn_block_merge(struct torn_block *t);

#endif
