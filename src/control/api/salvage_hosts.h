/* salvage_hosts.h: keeps hosts that reconnect by themselves away from a salvaged volume (V9). */
#ifndef OXBOW_CONTROL_API_SALVAGE_HOSTS_H
#define OXBOW_CONTROL_API_SALVAGE_HOSTS_H

#include "control/api/route.h"

/* As `hosts_fence` of struct salvage_request; errors are described in the call. OXE_BUSY: an NVMe host without a lease uses the volume. */
OX_CHECKED int salvage_hosts_fence(void *call, const struct uuid *volume_id, const char *name);

#endif
