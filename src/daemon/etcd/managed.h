/*
 * managed.h: a cluster whose etcd Oxbow manages.
 *
 *     managed.c           each node: follows the record (etcd_state.h), renews its certificate, runs its member, takes snapshots
 *     managed_members.c   the node whose manager acts: changes the members by etcd_plan.h, leads a rotation, defragments
 *     managed_commands.c  what users ask for: init, join, leave, and a new secret
 *     managed_address.c   which address a node takes, and how it takes another
 *     managed_recover.c   a new generation of etcd, from the latest records
 *     managed_survey.c    what daemons ask each other when there may be no metastore
 *     managed_show.c      how it all stands
 *
 * Beside the record, each node writes "etcd/NODE-ID": its address, whether etcd is installed and its version, and the steps of rotations that it has carried out.
 * Everything runs on the control reactor.
 */
#ifndef OXBOW_DAEMON_ETCD_MANAGED_H
#define OXBOW_DAEMON_ETCD_MANAGED_H

#include "control/cluster/ticket.h"
#include "daemon/oxbowd.h"

void managed_init(const struct daemon_options *options, struct node *node);
/* Once the API and NVMe/TCP have started. */
void managed_start(void);
/* The ticket that the metastore is opened with; NULL: none. is_joined: the node's records have arrived there. Does not suspend. */
void managed_ticket_take(const struct ticket *ticket, bool is_joined);
/* For a node that is no longer on record: waits until etcd can do without its member. */
OX_CHECKED int managed_hand_over(char *words);
/* The node has left: deletes its member's data and the cluster's keys. Suspends. */
void managed_leave(void);

extern const struct node_managed_etcd managed_etcd;

#endif
