/*
 * node_impl.h: what a node is made of. A folder can follow one of these pointers only if it may include the header that
 * defines the type, so it reaches its own state and that of the folders below it. The API and the manager reach none.
 */
#ifndef OXBOW_CONTROL_CONTEXT_NODE_IMPL_H
#define OXBOW_CONTROL_CONTEXT_NODE_IMPL_H

#include "control/context/context.h"

struct node {
	struct node_options options;
	bool fails_over_early; /* see record.h */
	struct uuid id;
	char name[NODE_NAME_SIZE];
	struct rt_group keepers; /* the fibers of all folders */
	struct list duties;	 /* runner/runner.h */

	struct node_signals *signals;	 /* context/context.h */
	struct node_meta *meta;		 /* record/record.h */
	struct node_pools *pools;	 /* pool/pools.h */
	struct node_peers *peers;	 /* peer/node_elsewhere.c */
	struct node_reach *reach;	 /* peer/reach.c */
	struct keepers *replicated;	 /* volume/replicated/replicated.h */
	struct node_keys *keys;		 /* volume/master_keys.c */
	struct node_access *access;	 /* access/access.h */
	struct node_membership *cluster; /* cluster/cluster.h */
	struct {
		struct snapshot_permit *permits;
		struct js *(*get)(void *ctx, const struct uuid *node_id, const char *target);
		void *ctx;
	} caps; /* volume/snapshot_cap.c */
};

#endif
