/* successor.h: before a planned move, the next primary connects to the volume's replicas, so that no client waits for those handshakes. */
#ifndef OXBOW_CONTROL_POOL_SUCCESSOR_H
#define OXBOW_CONTROL_POOL_SUCCESSOR_H

#include "base/uuid.h"

#define SUCCESSOR_FIELD "connect_to_pools" /* of the question between nodes */

struct js;
struct node;

/* Has that node, which may be this one, connect. Only a hint: it opens no replica, and the move goes on whatever comes of it.
 * Suspends for half a second at most, so the caller checks its move afterwards. On the control reactor. */
void successor_prepare(struct node *n, struct uuid volume_id, struct uuid successor_id);
/* The successor's part, for an array of pool ids. It keeps the connections for some seconds. Suspends likewise. */
void successor_connect(struct node *n, const struct js *pool_ids);

#endif
