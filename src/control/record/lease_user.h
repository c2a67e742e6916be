/* lease_user.h: a process that uses a node's own lease, or none, as the node's data directory stores it (node_lease_users.c). Pure functions. */
#ifndef OXBOW_CONTROL_RECORD_LEASE_USER_H
#define OXBOW_CONTROL_RECORD_LEASE_USER_H

#include "control/js.h"
#include "data/export/engine_route.h"

struct lease_user {
	struct uuid volume_id, token;
	/* Of the export name that it asked for, and the incarnation_stamp of the volume that it got. 0: not known. */
	uint32_t name_hash, volume_stamp;
	bool has_content;
	struct engine_content content; /* that it was first served, without the stamp */
	/* These three tell it from every other process. */
	struct uuid boot_id;
	uint32_t pid;
	uint64_t started; /* the platform's process_started */
};

struct js *lease_user_encode(const struct lease_user *u);
/* OXE_CORRUPT. */
OX_CHECKED int lease_user_decode(const struct js *object, struct lease_user *out);

#endif
