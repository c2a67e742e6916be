/* routes_groups.h: the routes of group snapshots, and what other routes need to know about their members. */
#ifndef OXBOW_CONTROL_API_ROUTES_GROUPS_H
#define OXBOW_CONTROL_API_ROUTES_GROUPS_H

#include "control/api/route.h"
#include "control/group/group.h"

int groups_list(struct call *c);
int groups_create(struct call *c);
int group_show(struct call *c);
int group_delete_call(struct call *c);
int group_order_post(struct call *c);

/* The `send` of struct group_transport. */
int group_order_send(void *api, const struct uuid *node_id, const struct group_order *order,
		     uint64_t timeout_ns, struct node_why *why);

/* The group that a snapshot belongs to; null if there is none. Does not suspend. */
struct js *show_group_of(const struct node *n, const struct uuid *snapshot_id);
/* OXE_BUSY if the snapshot is deleted only with its group. 0 also if there is no such snapshot here. */
OX_CHECKED int group_member_refuse(struct call *c, const char *snapshot_ref);

#endif
