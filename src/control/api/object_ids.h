/*
 * object_ids.h: keeps an id that a caller chose from naming a snapshot and something else.
 *
 * A pool refuses a second object with an id, which would fail that replica. Snapshots are in no record, so the nodes are asked, unless the id
 * is known to be new: the daemon made it, or the call's Idempotency-Key begins with NEW_ID_KEY_PREFIX. A node that does not answer is left out.
 */
#ifndef OXBOW_CONTROL_API_OBJECT_IDS_H
#define OXBOW_CONTROL_API_OBJECT_IDS_H

#include "control/api/route.h"

/* For a new snapshot of `volume_id`, or a new volume if that is NULL. Until the call ends, the id counts as taken. OXE_EXISTS. Suspends. */
OX_CHECKED int object_id_claim(struct call *c, const struct uuid *id, const struct uuid *volume_id);
void object_id_release(struct call *c);

int object_id_get(struct call *c);

#endif
