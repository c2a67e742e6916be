/*
 * placement_lock.h: makes creations and growths that run at once, on any nodes, come out as if they had run one after another.
 *
 *     placement-lock/cluster    {"format", "id", "node", "hold_ms"}    written by the node that takes the lock
 *
 * One node at a time has the lock. Its table of facts has all that was stored before it took it, and what it has decided since is in its
 * reservations, so its own requests run in parallel. Each of their transactions compares the lock's revision.
 *
 * The lock is never released, and has no lease. Any node takes it once it is `hold_ms` old. That fences what the last holder has not stored
 * yet, which then decides again. So a node that dies delays the others by no more than that time, and no clock matters for safety.
 */
#ifndef OXBOW_CONTROL_MANAGER_PLACEMENT_LOCK_H
#define OXBOW_CONTROL_MANAGER_PLACEMENT_LOCK_H

#include "control/manager/picture.h"
#include "control/record/record.h"

struct placement_lock {
	struct node *node;
	struct uuid id; /* in the record while this process has the lock */
	struct fmutex taking;
	struct list reservations;
	uint64_t
		failures; /* to take it. The last one is also the answer to the requests that waited for it */
	int err;
	struct node_why why;
};

/* One request's claim on space. It begins zero-filled, but for the volume and its size. */
struct reservation {
	struct list link;
	struct uuid volume_id;
	uint64_t size_bytes; /* that the volume is to have */
	uint32_t pool_count;
	struct uuid pools[VIEW_REPLICAS_MAX];
	struct meta_compare fence; /* for the transaction that stores it */
	uint32_t attempts;
	uint64_t deadline_ns;
};

void placement_lock_init(struct placement_lock *l, struct node *n);

/* Takes the lock unless this node has it, and begins an attempt without any pools. The facts must be known. OXE_NOTREADY: nothing was stored,
 * and the request can be repeated. Suspends. */
OX_CHECKED int reservation_begin(struct placement_lock *l, struct reservation *r, struct node_why *why);
/* Has another node taken the lock since the attempt began? Does not suspend. */
bool reservation_is_fenced(const struct placement_lock *l, const struct reservation *r);
/* After each reservation_begin that returned 0, with the attempt's result. Does not suspend. */
void reservation_end(struct placement_lock *l, struct reservation *r, int err);
/* Adds to the picture what is reserved and not yet stored, but for that volume (NULL: none). Does not suspend. */
void reservations_count(const struct placement_lock *l, struct picture *p, const struct uuid *except_id);

#endif
