/* oxbow_attach_lease.h: the daemon's lease routes, as host/attach needs them (struct attach_leases). */
#ifndef OXBOW_CMD_OXBOW_ATTACH_LEASE_H
#define OXBOW_CMD_OXBOW_ATTACH_LEASE_H

#include "host/attach/attach.h"
#include "cli/oxbow.h"

extern const struct attach_leases attach_leases_by_api;

/* From oxbow_attach.c. */
struct client *attach_client(struct attach *a);
/* Copies a failed answer into a->why and a->hint, and returns its OXE_ code. */
int attach_answer_failed(struct attach *a, const struct answer *answer);
/* As in struct attach_leases. */
enum attach_lease attach_usual_lease(struct attach *a, const struct attach_record *r);

#endif
