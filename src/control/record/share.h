/*
 * share.h: the nodes that may mount a volume's file system over NFS (docs/internals/sharing.md). The holder of the volume's lease serves them.
 *
 *     share/VOLUME    {"format", "file_system_bytes", "clients": [{"node", "grant", "boot", "address", "is_revoked"}]}
 *
 * A revoked client stays listed until it leaves or its place is needed, so that it can tell a revocation from a metastore that was restored or lost.
 */
#ifndef OXBOW_CONTROL_RECORD_SHARE_H
#define OXBOW_CONTROL_RECORD_SHARE_H

#include "control/js.h"
#include "control/record/record.h"

#define SHARE_CLIENTS_MAX 128u

struct share_change {
	enum { SHARE_JOIN, SHARE_LEAVE, SHARE_REVOKE } kind;
	const char *node; /* a name or an id; NULL, except to join: all */
	/* Only to join: */
	bool readmits;	     /* also a node that was revoked */
	const char *address; /* where the node's driver takes connections in this boot; NULL: as before */
	uint64_t
		file_system_bytes; /* the size of the volume that the file system has grown to; 0: as before */
};

/* The record, or NULL. Valid until the caller suspends. */
const struct js *share_of(const struct node *n, const struct uuid *volume_id);
/* Repeating it changes nothing. OXE_BUSY: there are SHARE_CLIENTS_MAX clients. Suspends. */
OX_CHECKED int share_change(struct node *n, const struct uuid *volume_id, const struct share_change *change,
			    struct node_why *why);
/* For a volume that was deleted. Suspends. */
void share_forget(struct node *n, const struct uuid *volume_id);

#endif
