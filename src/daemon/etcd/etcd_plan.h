/*
 * etcd_plan.h: the next change to etcd's members, as a pure function.
 *
 * The goal is one voter and one learner while fewer than three nodes can run etcd, and otherwise three voters in as many zones as possible.
 * Two voters are worse than one, because the loss of either stops etcd, so they are only passed through.
 *
 *     E1  a voter comes only by the promotion of a learner, and there is one learner at most
 *     E2  a voter that answers is removed only if all voters answer, and one that stays is left
 *     E3  if the nodes stay as they are and work, the steps end
 */
#ifndef OXBOW_DAEMON_ETCD_PLAN_H
#define OXBOW_DAEMON_ETCD_PLAN_H

#include "base/base.h"

enum etcd_role { ETCD_CLIENT, ETCD_LEARNER, ETCD_VOTER };

/* A node, a member, or both. */
struct etcd_place {
	const char *zone; /* "": one of its own */
	enum etcd_role role;
	bool can_run;		 /* a node of the cluster has this address, and etcd is installed there */
	bool is_online;		 /* that node */
	bool is_overdue;	 /* it has been offline for so long that its replicas are being replaced */
	bool answers, is_leader; /* the member */
	bool is_broken;		 /* the member has long been silent, although its node is online */
	unsigned failures;	 /* how often a member here was broken */
};

struct etcd_step {
	enum { ETCD_KEEP, ETCD_ADD, ETCD_PROMOTE, ETCD_REMOVE } action;
	size_t place;
};

struct etcd_step etcd_plan(const struct etcd_place *places, size_t count);

#endif
