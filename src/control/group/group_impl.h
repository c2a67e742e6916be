/*
 * group_impl.h: what the files of this folder share.
 *
 *     group.c           the coordinator: create, delete, and the cleanup in the background
 *     group_round.c     one step on all nodes at once
 *     group_member.c    the steps, on a node that serves members
 *     group_lookup.c    records, and which node serves a volume
 */
#ifndef OXBOW_CONTROL_GROUP_GROUP_IMPL_H
#define OXBOW_CONTROL_GROUP_GROUP_IMPL_H

#include "control/group/group.h"
#include "control/runner/owned.h"
#include "control/volume/point_snapshot.h"

struct groups {
	struct node *node;
	struct group_transport transport;
	struct list claims;   /* group.c: the names that this node is working on */
	struct list parts;    /* group_member.c: attempts that are prepared here */
	struct list discards; /* group_member.c: those under way */
	struct waitq changed; /* one of these has ended */
	struct duty cleanup;
};

/* ---- group_lookup.c ---- */

/* From the metastore; the table of facts is then at least as new as the record. OXE_NOENT, OXE_NOTREADY. */
OX_CHECKED int group_read(struct node *n, const char *name, struct fact_group *out, struct node_why *why);
/* Fills the members, or says which volume cannot be one. */
OX_CHECKED int group_members_resolve(struct node *n, const struct group_spec *spec, struct fact_group *g,
				     struct node_why *why);
/* Of a request with the name and the id of `earlier` (request.h). Suspends. */
bool group_is_repeat(struct node *n, const struct group_spec *spec, const struct fact_group *earlier);
/* Refuses a group with a member whose node is dead. Does not suspend. */
OX_CHECKED int group_nodes_check(struct node *n, const struct fact_group *g, struct node_why *why);
/* The node that has the member's volume now. False: it has left the cluster. Does not suspend. */
bool group_member_node(const struct node *n, const struct group_member *member, struct uuid *out);

/* ---- group_round.c ---- */

/* Sends the step to every node concerned, and returns the first error. It returns in a bounded time; orders may be carried out later. */
OX_CHECKED int group_round(struct groups *gs, const struct fact_group *g, enum group_step step,
			   struct node_why *why);

/* ---- group_member.c ---- */

/* Ends the holds of attempts that the table of facts shows to be over. Does not suspend. */
void group_parts_sweep(struct groups *gs);

#endif
