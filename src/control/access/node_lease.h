/*
 * node_lease.h: leases on volumes, as the API sees them (lease.h, docs/attaching.md).
 *
 * A lease is granted by the node that serves the volume, because only that node knows who is connected. It can be
 * released on any node. Memory, reactor and errors are as in node.h.
 */
#ifndef OXBOW_CONTROL_NODE_NODE_LEASE_H
#define OXBOW_CONTROL_NODE_NODE_LEASE_H

#include "control/record/lease.h"
#include "control/context/context.h"

/* As far as this node knows. Valid until the caller suspends. */
const struct lease *node_lease(struct node *n, const struct uuid *volume_id);
/* Waits until that is what the metastore has now. OXE_NOTREADY. */
OX_CHECKED int node_lease_refresh(struct node *n, const struct uuid *volume_id, struct node_why *why);
/* For a host's new device without a lease. Does not suspend. */
struct uuid node_lease_unleased_token(struct node *n, const struct uuid *volume_id);

/* May the guest of a host that was cut off still run? Only a reboot, or the end of its node, shows that it does not. Does not suspend. */
bool node_lease_guest_may_run(const struct node *n, const struct lease_holder *h);

/* `node_ref` (NULL: none) fills the request's node, and `until_reboot` its boot. Errors of lease_acquire; OXE_BUSY also if a client without
 * a lease has the volume open. OXE_NOTREADY, with why->elsewhere_id if another node serves the volume. */
OX_CHECKED int node_lease_acquire(struct node *n, const struct uuid *volume_id, const char *node_ref,
				  bool until_reboot, const struct lease_request *request,
				  struct lease_holder *out, struct node_why *why);
/* `ref` is a claim for LEASE_DETACHED and LEASE_FORGOTTEN, else a node (NULL: all). LEASE_REVOKED also waits until the holder's writes have drained; if
 * another live node serves the volume, it returns OXE_NOTREADY with why->elsewhere_id, to be repeated there. */
OX_CHECKED int node_lease_release(struct node *n, const struct uuid *volume_id, enum lease_end how,
				  const char *ref, struct node_why *why);
/* On the primary of an unavailable volume: revokes every lease, and does not wait for the holders' writes or for the replicas. */
OX_CHECKED int node_lease_revoke_all(struct node *n, const struct uuid *volume_id, struct node_why *why);
/* Does this node serve the volume, and has a host attached it under a lease or as a recorded writer, however long it has been unreachable? A node's own lease does not
 * count, because it outlasts its clients. Does not suspend. */
bool node_lease_is_attached(struct node *n, const struct uuid *volume_id);
/* The same, without the recorded writers. */
bool node_lease_has_host(struct node *n, const struct uuid *volume_id);
/* Would a revocation keep this NVMe host out? Does not suspend. */
bool node_lease_can_fence(struct node *n, const struct uuid *volume_id, const char *hostnqn);

/* ---- hosts that write without a lease (node_writers.c). None of these suspends ---- */

#define NODE_WRITERS_MAX 16u /* further ones are left out */

struct node_writers {
	bool is_shared; /* by its label, or by a shared lease */
	uint32_t count;
	struct node_writer {
		uint32_t host;	     /* as in struct lease_writer */
		struct uuid node_id; /* nil unless the host is a node with clients of its own daemon */
		bool is_connected;   /* else it is recorded, and may be about to reconnect */
		bool has_written;    /* on its present connections */
		char name[LEASE_WRITER_NAME_SIZE];
	} hosts[NODE_WRITERS_MAX];
};

/* Each host once. False: another node serves the volume. */
bool node_writers_get(struct node *n, const struct uuid *volume_id, struct node_writers *out);
/* The volumes to which several hosts without a lease are connected here. */
void node_volumes_with_several_writers(struct node *n, struct id_list *out);
/* False only while a cluster is being upgraded from a release without that rule (node_writers_upgrade.c). */
bool node_refuses_second_writer(const struct node *n);

/* ---- volumes that another cluster has taken over (node_superseded.c). Only node_superseded_keep suspends ---- */

/* What is known of that, valid until the caller suspends; NULL: the volume is this cluster's. Its "boots" are node_holder_boots at that time,
 * with false for a node that had just rebooted. */
typedef const struct js *node_superseded_fn(struct node *n, const struct uuid *volume_id);
node_superseded_fn node_superseded;
/* `find` answers from the records. */
void node_superseded_source_set(struct node *n, node_superseded_fn *find);
/* {NODE: BOOT} of the nodes that hold the volume's lease, for js_free. */
struct js *node_holder_boots(struct node *n, const struct uuid *volume_id);
/* Is this daemon the first since its machine has started? Known once the node has registered. */
bool node_follows_reboot(const struct node *n);
/* This daemon has asked the targets for take-overs, with whatever result. New writers wait briefly for that. */
void node_superseded_were_read(struct node *n);
/* The data directory has {VOLUME: answer} for the local volumes, which holds after a restart until the records have been read. */
bool node_superseded_are_kept(const struct node *n, const struct js *volumes);
/* Takes `volumes`. */
void node_superseded_keep(struct node *n, struct js *volumes);

/* The daemon is about to stop on request. The other nodes are told, so that they wait longer for its host's leases and its replicas. */
void node_announce_restart(struct node *n, uint64_t deadline_ns);

#endif
