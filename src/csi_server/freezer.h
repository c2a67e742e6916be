/*
 * freezer.h: freezes this host's file systems when its daemon asks for it (control/api/routes_freezes.h), and sees that they are thawed.
 *
 * The kernel never thaws by itself. So each freeze belongs to a child process that talks to nobody but its parent, and thaws when
 *
 *     the parent says so, because the snapshot is taken or the daemon is gone;
 *     the parent dies, even by SIGKILL;
 *     FREEZER_LIMIT_MS have passed, whatever the parent and the daemon do.
 *
 * If the child is killed too, as when a container is, a note that it wrote before freezing makes the next driver thaw at its start.
 */
#ifndef OXBOW_CSI_SERVER_FREEZER_H
#define OXBOW_CSI_SERVER_FREEZER_H

#include "control/csi/csi.h"

#define FREEZER_LIMIT_MS 15000

/* Thaws what an earlier driver left frozen. `notes` is a directory; of `programs` only `run` is used. The arguments must stay valid. */
void freezer_start(const char *notes, const char *socket_path, const struct csi_outside *programs);
/* Takes the daemon's requests from now on. Only for a driver that mounts volumes: a controller's driver may share the daemon, and sees no mounts.
 * From any thread, any number of times. */
void freezer_serve(void);
/* Is the file system with this device number frozen for a snapshot? From any thread. */
bool freezer_has_frozen(uint64_t device);
/* Has everything thawed, and waits up to a few seconds for it. Safe in a signal handler. */
void freezer_stop(void);

#endif
