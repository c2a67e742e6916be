/*
 * manager_balance.h: the leader moves replicas out of full pools, and evens out used space and provisioned size (balance.h).
 *
 *     rebalance/cluster    {"format", "is_off", "is_requested"}    set by people; the leader ends a request
 *
 * A move is one swap of the volume's record, like one that a user orders (manager_move.c). Rebalancing makes one at a time, and pauses after each
 * until the pools have reported their space.
 */
#ifndef OXBOW_CONTROL_MANAGER_MANAGER_BALANCE_H
#define OXBOW_CONTROL_MANAGER_MANAGER_BALANCE_H

#include "control/js.h"
#include "control/manager/manager.h"

struct rebalance_settings {
	uint64_t revision;
	bool is_off;	   /* nothing is rebalanced unless it is requested */
	bool is_requested; /* until no move is left, with a lower threshold */
};

/* Does not suspend. */
struct rebalance_settings rebalance_settings_load(const struct node *n);
/* In place of the record of s->revision. Suspends. */
OX_CHECKED int rebalance_settings_store(struct node *n, const struct rebalance_settings *s,
					struct node_why *why);

/* What a request would do now, and what it would wait for, as the API shows it. The facts must be known. Does not suspend. */
struct js *manager_rebalance_show(const struct manager *m);

struct provisioning {
	uint64_t provisioned_bytes; /* the sizes of the pool's volumes, local ones too */
	uint64_t limit_bytes;	    /* by --overcommit, which holds for replicated volumes alone */
	uint64_t left_bytes;	    /* that the limit still allows for new replicas and growth */
};

/* False: the pool is not in the metastore. Does not suspend. */
bool manager_provisioning(const struct manager *m, const struct uuid *pool_id, struct provisioning *out);

#endif
