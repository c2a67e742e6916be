/* private.h: what the files of rebuild/ share. */
#ifndef OXBOW_DATA_REPLICATION_REBUILD_PRIVATE_H
#define OXBOW_DATA_REPLICATION_REBUILD_PRIVATE_H

#include "data/replication/rebuild/rebuild.h"

struct rebuilds_private {
	struct rebuilds pub;
	struct turn turn;
	uint64_t limit_bytes_per_s; /* of each copier; 0: none */
	uint64_t renames;	    /* how often names may have changed, or an id become free */
	uint64_t merged_epoch;	    /* in which no layer was last found left to merge */
	bool hold_is_refused;	    /* a replica cannot hold holding_id */
	bool may_have_held;	    /* this engine has made or seen a held layer */
	uint64_t holds;		    /* attempts to make one */
};

static inline struct rebuilds_private *rebuilds_of(const struct mirror *m)
{
	return (struct rebuilds_private *)m->rebuilds;
}

static inline struct rebuild *rebuild_of(const struct mirror_replica *r)
{
	return (struct rebuild *)r->rebuild;
}

static inline struct rebuild_history *history_of(const struct mirror_replica *r)
{
	return (struct rebuild_history *)r->history;
}

/* ---- join.c ---- */

void rebuild_move(struct mirror_replica *r, enum rebuild_stage stage);
/* `err` is what it said of itself; 0: it was lost. It waits longer each time. */
void rebuild_back_off(struct mirror_replica *r, int err);

/* ---- space.c ---- */

/* Do the in-sync replicas' pools need the space of the layers that are kept for this one? */
bool space_is_short(const struct mirror_replica *offline);
bool sources_have_a_full_pool(const struct mirror *m);
bool sources_have_a_low_pool(const struct mirror *m);
uint64_t rebuild_free_bytes(const struct mirror_replica *r);
/* Before each piece. Fails the replica if it will not fit, or if the rebuild has filled a source's pool. */
void rebuild_space_check(struct mirror_replica *r);

/* ---- kept.c. All but the last suspend, outside the gate ---- */

/* An in-sync replica's chain; empty if that is not known. The caller frees it. */
struct replica_layer *chain_list(struct mirror *m, size_t *count);
/* Merges an internal layer. False: a replica reads it, or it is needed after all. */
bool layer_merge(struct mirror *m, const struct uuid *id);
/* Merges the held layers that the bookmarks have passed, or all if a pool is full. True: the layers may have changed. */
bool held_layers_merge(struct mirror *m);
/* The replica's bookmark is in this layer, which has another after it. Must it stay for another rebuild? */
bool held_layer_is_shared(const struct mirror_replica *r, const struct replica_layer *layer);

/* ---- verify.c. Both suspend, outside the gate. False: the replica stopped answering ---- */

/* Verifies the volume and its snapshots on the in-sync replicas, and rescues what is damaged. */
bool verify_all(struct mirror_replica *r);
/* The same only where its new head has writes. */
bool verify_new_writes(struct mirror_replica *r);

#endif
