/*
 * identity_record.h: the metastore record "identity/NODE", which says which daemon process is that node. Pure: no I/O, no clock.
 *
 *     {"format": 1, "instance": "...", "displaced": null, "data_dir": "...", "registrations": 7, "list_generation": 12,
 *      "pools": [{"id": "...", "path": "/dev/sdb"}]}
 *
 * A node that is in the metastore may have none, or an outdated one.
 */
#ifndef OXBOW_CONTROL_NODE_IDENTITY_RECORD_H
#define OXBOW_CONTROL_NODE_IDENTITY_RECORD_H

#include "control/context/context.h"

#define IDENTITY_POOLS_MAX                                                                                   \
	128u /* further pools are left out; with the longest paths these fit a metastore value */
#define IDENTITY_DATA_DIR_SIZE 96u

struct identity_pool {
	struct uuid id;
	char path[NODE_PATH_MAX];
};

struct identity_record {
	struct uuid instance_id; /* random for each start of the daemon */
	struct uuid
		displaced_id; /* an instance that took the record while this one was alive, and must give way; or nil */
	/* The boot and the locked data directory. A process with the same text holds the same lock, so the writer is dead.
	 * "": unknown. */
	char data_dir[IDENTITY_DATA_DIR_SIZE];
	uint64_t
		registrations; /* as in pools.json: a data directory with fewer is a copy from an earlier time */
	uint64_t list_generation; /* of the pools.json that listed `pools` */
	uint32_t pool_count;
	struct identity_pool pools[IDENTITY_POOLS_MAX];
};

/* Text, to be free()d. */
char *identity_record_encode(const struct identity_record *record);
/* OXE_CORRUPT, OXE_VERSION; *out is then zero. */
OX_CHECKED int identity_record_decode(const void *value, size_t len_bytes, struct identity_record *out);

#endif
