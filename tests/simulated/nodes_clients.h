/*
 * nodes_clients.h: clients on every machine of a simulated world (nodes_double.h), who use each volume whenever their node serves it, and fail the test if
 *
 *     a write that was acknowledged on any machine is not found by a later read on any other
 *     a snapshot lacks what was acknowledged before it was asked for, is gone though nobody deleted it, or ever reads otherwise than it did
 *     a clone does not hold what its snapshot does
 *     a volume is smaller than it was said to have grown
 *     a call ends with an error that does not say "come again" (engine_is_lost), and no disk fails
 *
 * They keep to NODES_CLIENTS_BYTES at the beginning of each volume, whose names are v0, v1 ...; their clones are c0, c1 ...
 */
#ifndef OXBOW_TESTS_NODES_CLIENTS_H
#define OXBOW_TESTS_NODES_CLIENTS_H

#include "doubles/nodes_double.h"

#define NODES_VOLUMES	    6u
#define NODES_CLIENTS_BYTES (MACHINES * POOL_BLOCK_BYTES)

/* Of a new world: nothing was written. */
void nodes_clients_reset(void);
/* With each start of its process, with which they end. */
void nodes_clients_start(struct machine *m);
/* Suspends until each volume was checked and written once more. From then on they ask for nothing. */
void nodes_clients_finish(void);

#endif
