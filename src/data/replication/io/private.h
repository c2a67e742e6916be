/* private.h: what the files of io/ share. */
#ifndef OXBOW_DATA_REPLICATION_IO_PRIVATE_H
#define OXBOW_DATA_REPLICATION_IO_PRIVATE_H

#include "data/replication/io/io.h"

#define ZERO_LOSES (1u << 31) /* among a zero's flags: the range becomes lost instead */

struct io {
	uint64_t flushed_stamp; /* see mirror_flush; 0: this engine has not answered one */
	uint32_t commit_score;	/* see write_is_commit */
	uint64_t
		trimmed_due_bytes; /* of changes->trimmed_bytes, beyond which a full pool stops a rebuild again */
	uint32_t trim_stops;	   /* of rebuilds, since the last one ended well */
	uint64_t awaited_in_vain_epoch; /* in which a write last waited for space, and got none */
	uint64_t refused_ns;		/* by an in-sync replica's full pool */
};

/* ---- change.c ---- */

/* A write, a zero or a trim, with flags as for mirror_write. A zero or a trim begins at a block. Suspends. */
OX_CHECKED int change_make(struct mirror *m, enum replica_verb verb, const void *data, uint64_t offset_bytes,
			   uint64_t len_bytes, unsigned flags);

/* ---- full.c ---- */

/* One change's. It begins as zero. */
struct space_wait {
	uint64_t until_ns;	  /* 0: it has not waited */
	uint64_t others_until_ns; /* of that, for other volumes to begin a merge */
};

/* Inside the gate, after these in-sync replicas refused a change for space. True: space is on its way back, so the change
 * is to be repeated. Suspends. */
bool space_may_return(struct mirror *m, uint32_t refusers, struct space_wait *wait);

#endif
