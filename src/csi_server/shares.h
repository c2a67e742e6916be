/* shares.h: the part of ReadWriteMany file systems that runs between calls (control/csi/csi_share.h, docs/internals/sharing.md). */
#ifndef OXBOW_CSI_SERVER_SHARES_H
#define OXBOW_CSI_SERVER_SHARES_H

#include "base/address.h"
#include "control/csi/csi.h"

#define SHARES_PORT 4421

/* Where other nodes reach this node's NFS servers. Without a host: at the daemon's address. Set before shares_start. */
extern struct net_address shares_address;

/* Sets csi_sharing, and resumes the shares that the notes in this directory name. The context of `programs` is replaced by a client of the daemon.
 * Returns when their servers have answered, or after 20 s. */
void shares_start(const char *notes, const char *socket_path, const struct csi_outside *programs);
/* Lets open calls finish and ends the NFS servers, within a few seconds even if their volumes hang. The mounts stay for the next driver. Safe in a signal handler. */
void shares_stop(void);

#endif
