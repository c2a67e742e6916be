/*
 * volume_status.h: a copy of all that the data reactors know about one volume, for lists, health and metrics.
 *
 * For many volumes, each reactor makes the copies itself when it is asked (node_volumes_walk), so none is stopped. Nothing is copied while nobody looks.
 */
#ifndef OXBOW_CONTROL_VOLUME_COMMON_VOLUME_STATUS_H
#define OXBOW_CONTROL_VOLUME_COMMON_VOLUME_STATUS_H

#include "control/volume/common/volume_ops.h"
#include "data/replication/mirror_lost.h"

/* Zeroed, with its id, before the calls below fill it in. */
struct volume_status {
	struct uuid id;
	struct volume_snapshots snapshots;

	/* The volume, or an in-sync replica of it, in a pool of this node. */
	struct uuid pool_id; /* nil: there is none */
	struct volume_info stored;
	struct volume_space space;

	/* Its engine on this node. */
	const struct mirror *mirror; /* only to be compared. NULL: there is none */
	struct mirror_status engine;
	struct way_status ways[VIEW_REPLICAS_MAX]; /* of engine.copies */
	struct node_scrub_info scrub;
	bool knows_snapshots, has_lost_blocks;
};

/* On the reactor that owns the second argument, or else on the control reactor, which then claims that. Neither suspends. */
void volume_status_from_pool(struct volume_status *s, const struct pool *pool, bool is_replica);
void volume_status_from_engine(struct volume_status *s, const struct mirror *m, const struct ways *ways);

#endif
