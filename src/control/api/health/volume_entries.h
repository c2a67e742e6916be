/* volume_entries.h: every volume of the cluster as this node knows it without asking another: enough to count, search and sort. */
#ifndef OXBOW_CONTROL_API_HEALTH_VOLUME_ENTRIES_H
#define OXBOW_CONTROL_API_HEALTH_VOLUME_ENTRIES_H

#include "control/api/route.h"

struct volume_entry {
	struct uuid id, node_id; /* the primary, or the node of a local volume */
	uint64_t size_bytes;
	char name[POOL_NAME_MAX + 1];
	bool is_replicated;
};

/* To be free()d. Before the metastore was first read, only this node's local volumes. Does not suspend. */
struct volume_entry *volume_entries(struct node *n, size_t *count);

#endif
