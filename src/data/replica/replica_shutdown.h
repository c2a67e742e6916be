/* replica_shutdown.h: records that a pool's replicas were shut down cleanly, so that the next boot is not taken for a power loss (V3). */
#ifndef OXBOW_DATA_REPLICA_REPLICA_SHUTDOWN_H
#define OXBOW_DATA_REPLICA_REPLICA_SHUTDOWN_H

#include "data/replica/replica.h"

/* Flushes the pool, then durably marks each replica that has write intents and was last opened under `boot_id`. A marked replica is opened under any
 * boot as if its machine had stayed up; that open durably removes the mark. Its intents stay, so the regions are still compared.
 *
 * No replica of the pool may be open, or be opened, until this returns. It may be interrupted at any point. Returns the first error, having marked
 * all the replicas that it could. Suspends. */
OX_CHECKED int replica_shutdown(struct pool *pool, const struct uuid *boot_id);

#endif
