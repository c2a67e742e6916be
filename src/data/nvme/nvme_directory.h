/*
 * nvme_directory.h: two vendor-specific log pages, by which a host that has no access to the API finds a volume and its nodes.
 *
 *     NVME_LOG_NAMES   of a discovery controller: the volumes that the host may use, and whose name or UUID text has the key in the
 *                      command's Log Specific Identifier. The key spares the target reading every volume's access list and lease
 *     NVME_LOG_NODES   of a volume's controller: every node of the cluster, if the volume is replicated; else none. Of a snapshot's:
 *                      those that have it
 *
 * A page is a run of entries that ends with one whose id is nil. Pure functions.
 */
#ifndef OXBOW_DATA_NVME_NVME_DIRECTORY_H
#define OXBOW_DATA_NVME_NVME_DIRECTORY_H

#include "base/bytes.h"
#include "base/uuid.h"

#define NVME_LOG_NODES 0xc0u
#define NVME_LOG_NAMES 0xc1u

#define NVME_DIRECTORY_ENTRIES 256u /* more than a cluster has nodes, so one command reads a page */

enum {
	NVME_NODE_IS_ALIVE = 1,
	NVME_NODE_IS_THIS = 2,		      /* it is the one that answers */
	NVME_VOLUME_TAKES_UNLEASED_TOKEN = 4, /* all its nodes know such tokens (base/lease_token.h) */
	NVME_VOLUME_IS_SERVED_HERE = 8,
	NVME_VOLUME_HAS_OTHER_WRITER =
		16, /* than the host that asks, and is not declared shared; only where it is served, unless it is held exclusively */
	NVME_VOLUME_REFUSES_SECOND_WRITER = 32,
};

struct nvme_directory_entry {
	struct uuid id; /* of the volume or node */
	uint8_t flags;
	uint8_t stamp[3];      /* of a volume (base/volume_stamp.h), little-endian; 0: not known */
	le32 lease_generation; /* with NVME_VOLUME_TAKES_UNLEASED_TOKEN */
	char text
		[136]; /* NUL-padded: the volume's name; the node's HOST:PORT, or "" if this host could not use it */
};
static_assert(sizeof(struct nvme_directory_entry) == 160, "as on the wire");

uint16_t nvme_directory_key(const char *name);
/* Checks a page from a target, and counts its entries. OXE_PROTO: it has no end, or a text that is no name or address. */
OX_CHECKED int nvme_directory_check(const struct nvme_directory_entry page[NVME_DIRECTORY_ENTRIES],
				    unsigned *count);

#endif
