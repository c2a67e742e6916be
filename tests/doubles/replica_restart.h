/* replica_restart.h: lets a primary outlive the process of a replica that it reaches by a local handle. */
#ifndef OXBOW_TESTS_DOUBLES_REPLICA_RESTART_H
#define OXBOW_TESTS_DOUBLES_REPLICA_RESTART_H

#include "data/replica/replica.h"

/* Ends the handle's session once its calls have ended. Its next open goes to `door`, as after a reconnect. Suspends. */
void replica_restart(struct replica *r, struct replica_door *door);

#endif
