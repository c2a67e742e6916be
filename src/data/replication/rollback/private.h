/* private.h: what the files of rollback/ share. */
#ifndef OXBOW_DATA_REPLICATION_ROLLBACK_PRIVATE_H
#define OXBOW_DATA_REPLICATION_ROLLBACK_PRIVATE_H

#include "data/replication/rollback/rollback.h"

struct rollback {
	uint64_t
		repair_epoch; /* that it gave a restored metastore, on the word of an in-sync replica; else 0 */
	uint64_t search_ns;   /* of the next search for replicas that the set does not name */
	uint64_t searched_ns; /* the end of the last one before a removal; 0: there was none */
	uint32_t searches;
	bool has_searched_first;
};

struct replica_rollback {
	uint64_t opened_epoch; /* under which this engine opened it last */
	uint64_t stale_mark;   /* with which it was found stale */
};

/* ---- metastore.c ---- */

/* Its metadata copy; all zero if it has none. False: that is not known. */
bool keepsake_of(const struct mirror *m, const struct replica_state *state, struct keepsake *out);
/* The epoch as of which this engine was given the set. */
uint64_t given_epoch(const struct mirror *m);
/* Of a view that a replica stores: is it another engine's, and later than that, or else one that the metastore forgot? */
bool view_is_forgotten(const struct mirror *m, const struct view *kept);

/* What the metastore is given besides the replica's epoch. */
enum restoration {
	RESTORE_FROM_IN_SYNC, /* the replica's set, if it is in sync and that is later */
	RESTORE_ADOPT,	      /* the replica's set */
	RESTORE_DISPUTE,      /* the replica, as an offline one that is ahead of the others */
};

/* Ends the engine, as gate_fence does, and repairs the metastore if that went back. Suspends. */
void metastore_restore(struct mirror *m, const char *seen_at, const struct uuid *pool_id,
		       const struct view *kept, uint64_t replica_epoch, enum restoration how);

#endif
