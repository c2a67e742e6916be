/*
 * snapshot_cap.h: a volume's cap on snapshots, which two of its labels hold (labels.h).
 *
 * Whoever takes a snapshot for a user needs a permit first. Backups, exports, restores and recovery take theirs without one.
 * A cap or a size that cannot be learnt refuses nothing. Everything here runs on the control reactor.
 */
#ifndef OXBOW_CONTROL_VOLUME_SNAPSHOT_CAP_H
#define OXBOW_CONTROL_VOLUME_SNAPSHOT_CAP_H

#include "control/js.h"
#include "control/volume/volume.h"

struct snapshot_cap {
	uint64_t max_count, max_bytes; /* 0: none. The second is compared with delta_bytes (pool_usage.h) */
};

/* Neither suspends. */
struct snapshot_cap snapshot_cap_of(const struct node *n, const struct uuid *volume_id);
/* OXE_NOSPC: the volume has reached it. */
OX_CHECKED int snapshot_cap_check(struct snapshot_cap cap, const char *volume_name, uint64_t count,
				  uint64_t delta_bytes, struct node_why *why);

/* It counts as a snapshot until it is returned, so that concurrent requests cannot pass the cap together. */
struct snapshot_permit {
	struct snapshot_permit *next;
	struct uuid volume_id, snapshot_id;
};
/* OXE_NOSPC at the cap, unless the volume has a snapshot with this id or name. Other errors as node_snapshot_walk. Suspends. */
OX_CHECKED int snapshot_permit_take(struct node *n, const char *volume_ref, const struct uuid *id,
				    const char *name, struct snapshot_permit *permit, struct node_why *why);
/* Harmless if it was refused, or never asked for. */
void snapshot_permit_return(struct node *n, const struct snapshot_permit *permit);

/* The one running node that reports a volume's space: its primary if that has an in-sync replica, else another that has one.
 * Nil: the records name none. Does not suspend. */
struct uuid volume_space_node(const struct node *n, const struct uuid *volume_id);
/* How a primary without a replica asks that node's API. `get` returns the reply, for js_free(), or NULL. */
void volume_space_transport_set(struct node *n,
				struct js *(*get)(void *ctx, const struct uuid *node_id, const char *target),
				void *ctx);

#endif
