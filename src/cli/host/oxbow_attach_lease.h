/* oxbow_attach_lease.h: the daemon's lease routes, as host/attach needs them (struct attach_leases). */
#ifndef OXBOW_CMD_OXBOW_ATTACH_LEASE_H
#define OXBOW_CMD_OXBOW_ATTACH_LEASE_H

#include "host/attach/attach.h"
#include "cli/oxbow.h"

extern const struct attach_leases attach_leases_by_api;

/* OXE_BUSY, with the holder in a->why, if the volume with this id is held exclusively: a device without the lease would be refused. */
OX_CHECKED int attach_unleased_check(struct attach *a, const struct attach_record *r);

/* From oxbow_attach.c. */
struct client *attach_client(struct attach *a);
/* Copies a failed answer into a->why and a->hint, and returns its OXE_ code. */
int attach_answer_failed(struct attach *a, const struct answer *answer);
/* OXE_BUSY, with the cause in `a`: the cluster would refuse a new device without a lease. */
OX_CHECKED int attach_second_writer_check(struct attach *a, const struct attach_record *r);
/* After an attachment without a lease: warns if it is not the only writer. False: the API could not tell. */
bool second_writer_look(const struct cli *cli, const char *volume_id, const char *volume);
void second_writer_warn(const struct cli *cli, const char *volume, const char *hosts);

#endif
