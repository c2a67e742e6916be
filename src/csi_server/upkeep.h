/*
 * upkeep.h: looks after the staged file systems between calls, in threads of its own. It tells the daemon which are broken, and trims them
 * (control/api/routes_mounts.h):
 *
 *     on request             at once
 *     while a pool is low    every 15 minutes
 *     otherwise              once in each interval, and first within a 24th of it, so that short-lived pods get their turn
 *
 * The note VOLUME.trim has the times of the next regular trim and of the last automatic one, so a restart of the driver changes neither.
 */
#ifndef OXBOW_CSI_SERVER_UPKEEP_H
#define OXBOW_CSI_SERVER_UPKEEP_H

#include "control/csi/csi.h"

/* Set before the first call. 0: file systems are trimmed only on request. */
extern uint64_t upkeep_trim_interval_s;

/* Begins, unless it has. Only for a driver that mounts volumes, like freezer_serve. The arguments must stay valid; `outside` needs no context. */
void upkeep_serve(const char *socket_path, const struct csi_outside *outside);

#endif
