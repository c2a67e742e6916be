/*
 * node_attachments.h: volumes that hosts are to have as disks, and what has come of it.
 *
 *     wanted       a person says so once, on any node; it is on record in the metastore (attachment/VOLUME/NODE, facts.h)
 *     done         by `oxbow attachment keep`, which runs as root on the host of each node (src/cli/host/oxbow_keep.c): it asks this node what is wanted
 *                  there, attaches and detaches, and tells what there is now, wanted or not
 *     told         is kept in memory alone: the host knows what it has, and tells it again when this node was restarted
 *     condition    there is one exactly while what is there is not what is wanted, and nobody is just at work on it
 *
 *   who owns memory, which reactor   as in node.h
 */
#ifndef OXBOW_CONTROL_NODE_NODE_ATTACHMENTS_H
#define OXBOW_CONTROL_NODE_NODE_ATTACHMENTS_H

#include "control/context/context.h"

/* What a host says of one. "": nothing. */
struct node_attachment_told {
	bool is_attached;
	char volume[NODE_NAME_SIZE]; /* as it is called on that host */
	char by[8];		     /* "nvme", "ublk", "nbd" */
	char device[64], link[320], owners[320];
	char message[480], hint[256]; /* why it is not attached, or not detached */
};

struct node_attachment {
	struct uuid volume_id, node_id;
	char volume[NODE_NAME_SIZE], node_name[NODE_NAME_SIZE];
	bool is_here; /* this node's; of others' it is only known that they are wanted */
	bool is_wanted, is_exclusive, is_told;
	struct node_attachment_told told;
	bool has_condition;
	struct node_condition condition;
};

/* That host is to have it from now on, until it is unwanted. A volume that lies in one pool alone can only be wanted where it is. OXE_NOENT,
 * OXE_INVAL, OXE_NOTREADY. The volume's lease is assigned to the node if `is_exclusive`, or the volume is not declared shared.
 * OXE_BUSY: another holds that. OXE_EXISTS: `is_exclusive`, and it is wanted without the lease. */
OX_CHECKED int node_attachment_want(struct node *n, const char *volume_ref, const char *node_ref,
				    bool is_exclusive, bool *created, struct node_attachment *out,
				    struct node_why *why);
/* 0 if it was not wanted. It is taken away soon after, once nobody has it open. */
OX_CHECKED int node_attachment_unwant(struct node *n, const char *volume_ref, const char *node_ref,
				      struct node_why *why);
struct node_attachment_id {
	struct uuid volume_id, node_id;
};
/* Those that are wanted anywhere, and what there is here; to be free()d. Does not suspend. */
size_t node_attachment_ids(const struct node *n, struct node_attachment_id **out);
/* False: it is not wanted any more, nor there. Does not suspend. */
bool node_attachment_get(const struct node *n, const struct node_attachment_id *id,
			 struct node_attachment *out);

/* ---- for the host ------------------------------------------------------------------------------------------------------------ */

/* Wait until it may be another set that is wanted than when this returned `after` (0: do not wait), or until the deadline. What is returned is
 * never 0. OXE_NOTREADY: nobody knows what is wanted, which is no reason to detach anything. */
OX_CHECKED int node_attachment_wait(struct node *n, uint64_t after, uint64_t deadline_ns, uint64_t *now,
				    struct node_why *why);
/* is_new: it has just become so, which is an event; else it is only told again. */
void node_attachment_tell(struct node *n, const struct uuid *volume_id,
			  const struct node_attachment_told *told, bool is_new);
/* It is not there any more. */
void node_attachment_forget(struct node *n, const struct uuid *volume_id, bool is_new);

#endif
