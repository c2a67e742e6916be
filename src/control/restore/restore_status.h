/* restore_status.h: what health needs to know of a volume whose content is incomplete. restore_show.c explains the states. */
#ifndef OXBOW_CONTROL_RESTORE_RESTORE_STATUS_H
#define OXBOW_CONTROL_RESTORE_RESTORE_STATUS_H

#include "base/uuid.h"

struct restores;

/* It owns its texts, and none is NULL. */
struct restore_status {
	char *kind, *state, *target, *message, *hint;
	uint64_t waiting_requests, waiting_ms;
	bool is_standby;
	char *behind;		 /* why the standby is, or "" */
	uint64_t backup_wall_ns; /* of the data that the standby has; 0: none yet, or not known */
};

/* NULL if the volume is complete, or `r` is NULL. Does not suspend. */
struct restore_status *restore_status_get(struct restores *r, const struct node_volume *v);
void restore_status_free(struct restore_status *status);

#endif
