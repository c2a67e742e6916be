/* csi_process.h: what belongs to the driver's process as a whole: its clock, its NVMe identity, and the processes beside it. Set up the last two
 * before any thread starts. */
#ifndef OXBOW_CSI_SERVER_CSI_PROCESS_H
#define OXBOW_CSI_SERVER_CSI_PROCESS_H

#include <stdint.h>

/* Monotonic. Safe in a signal handler. */
int64_t csi_now_ms(void);

/* Fills in csi_settings' host_ members from files beside the socket, which it creates the first time. A failure is logged, and leaves them NULL. */
void csi_identity_load(const char *socket_path);

/* Returns in a child process, which is to serve. The parent stays as a container's init: it collects orphans, keeps `oxbow attachment keep`
 * running, and exits with the child. */
void csi_supervise(void);

#endif
