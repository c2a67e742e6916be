/*
 * oxbowd_limits.h: the daemon's bounds, fitted once at start to the descriptors and memory that the process may use.
 *
 *     descriptors   a reserve for the API, the metastore and disks; the rest are connections
 *     connections   NVMe hosts may have half of them, and NBD clients an eighth. Replication may have all
 *     replicas      on or for other nodes: by memory. They share connections; where that is not enough, see record/node_bounds.h
 *     volumes       replicated ones whose primary is this node: by memory alone
 *     reactors      one for each CPU of its affinity mask and its cgroup's quota, as far as memory and descriptors allow
 */
#ifndef OXBOW_DAEMON_OXBOWD_LIMITS_H
#define OXBOW_DAEMON_OXBOWD_LIMITS_H

#include "control/api/resources.h"

struct daemon_limits {
	uint64_t descriptors, memory_bytes; /* of the process */
	uint32_t connections, nvme_clients, nvme_handshakes, nbd_connections;
	uint32_t volumes, replicas;
	unsigned reactors;	      /* for data */
	uint64_t cache_reserve_bytes; /* for metadata, shared by all pools */
	uint32_t requests;	      /* being run, for each of NVMe and NBD */
	uint64_t buffer_bytes;	      /* likewise; a frontend takes more if it cannot work with so little */
};

/* Raises the soft limit on descriptors, and fits the bounds; the reactors too, if 0 is given. Before a thread or the survivor is started. */
void limits_init(unsigned reactors);
const struct daemon_limits *limits_get(void);
/* For api_resources_set(). */
size_t limits_usage(struct node *n, struct api_resource *out);

#endif
