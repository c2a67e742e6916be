/*
 * group.h: group snapshots: one snapshot of each of several volumes, all of one instant (V15), whichever nodes serve them.
 *
 * The node that is asked coordinates. It stores a record (group_record.h), then takes every node that serves a member through three steps, and
 * begins a step only when all have finished the one before:
 *
 *     prepare   check that the snapshots can be taken, and tie a hold (engine_hold.h) to each volume
 *     hold      start the holds: writes that arrive from now on wait
 *     seal      take the snapshots; each volume's writes go on as soon as its own is taken. Fails if a hold was not intact until then
 *
 * A write that is in a snapshot arrived before its volume's hold started, so everything it depends on was acknowledged before any snapshot was
 * taken. No clocks are compared.
 *
 *     (none) --> creating --> ready --> deleting --> (none)
 *                    |                     ^
 *                    +---- any failure ----+
 *
 * Each arrow is one compare-and-swap, and so is dissolving a ready group. In `deleting`, every member's snapshot is discarded by the node that serves the volume now. A record that
 * is not ready, and that its coordinator is not working on, is cleaned up in the background: by that node, or by any other once it is dead.
 *
 * A group of restore points has the name of a hidden snapshot (point_snapshot.h), and takes such snapshots, which are named after their time.
 * It is never ready: its record is deleted instead. So a member whose snapshot has no record knows that all the others have theirs.
 *
 *   which reactor     the node's; calls suspend and need a big stack unless they say otherwise
 */
#ifndef OXBOW_CONTROL_GROUP_GROUP_H
#define OXBOW_CONTROL_GROUP_GROUP_H

#include "control/node/node.h"
#include "control/record/group_record.h"

#define GROUPS_MAX 4000u /* in a cluster */

enum group_step { GROUP_PREPARE, GROUP_HOLD, GROUP_SEAL, GROUP_RELEASE, GROUP_DISCARD, GROUP_STEPS };
const char *group_step_name(enum group_step step); /* "prepare" ... */

/* What a coordinator asks of a node. */
struct group_order {
	enum group_step step;
	char name[POOL_NAME_MAX + 1]; /* the group's; in GROUP_SEAL, that of the snapshots */
	struct uuid attempt;
	struct uuid volume_id; /* only of GROUP_DISCARD */
};

struct group_transport {
	void *ctx;
	/* Has another node run group_order_run, and returns its result. OXE_NOTREADY if there is none within timeout_ns: the order may still be
	 * carried out later. OXE_UNSUPPORTED: that node's version has no group snapshots. */
	int (*send)(void *ctx, const struct uuid *node_id, const struct group_order *order,
		    uint64_t timeout_ns, struct node_why *why);
};

struct groups;

/* These three do not suspend. groups_start starts the cleanup in the background, which ends when the node stops. */
struct groups *groups_new(struct node *n, const struct group_transport *transport);
void groups_start(struct groups *gs);
void groups_free(struct groups *gs); /* nothing may be under way */

struct group_spec {
	struct uuid id;
	const char *name;
	const char *const *volumes; /* references; another node's local volume as POOL/NAME or by its id */
	uint32_t count;
	bool is_point;
};

struct group_outcome {
	struct fact_group group;
	bool is_new;	   /* else an earlier request with this id made it */
	uint64_t pause_ns; /* no write was held for longer; 0 unless it is new */
};

/* After OXE_INDOUBT the group may yet become ready. After any other error it is gone, or will be once its nodes can be reached. OXE_EXISTS: the
 * name or id is another group's, or a volume has a snapshot of that name. OXE_NOTREADY: try again. */
OX_CHECKED int group_create(struct groups *gs, const struct group_spec *spec, struct group_outcome *out,
			    struct node_why *why);
/* By name or id, as the metastore has it now if it can be reached. OXE_NOENT. */
OX_CHECKED int group_get(struct groups *gs, const char *ref, struct fact_group *out, struct node_why *why);
/* With its snapshots. An id that names none counts as deleted. After OXE_NOTREADY a deletion that has begun is finished in the background. */
OX_CHECKED int group_delete(struct groups *gs, const char *ref, struct node_why *why);
/* Ends the group, and its members become single snapshots. One that is not ready is deleted as above. */
OX_CHECKED int group_dissolve(struct groups *gs, const char *ref, struct node_why *why);

OX_CHECKED int group_order_run(struct groups *gs, const struct group_order *order, struct node_why *why);

/* A volume's name, wherever it is; "" if it is not known (any more). Does not suspend. */
const char *group_volume_name(struct node *n, const struct uuid *volume_id, char out[POOL_NAME_MAX + 1]);

#endif
