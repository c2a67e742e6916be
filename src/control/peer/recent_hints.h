/* recent_hints.h: which nodes this one has lately asked to connect to which pools. Thousands of moves then share a few questions. */
#ifndef OXBOW_CONTROL_PEER_RECENT_HINTS_H
#define OXBOW_CONTROL_PEER_RECENT_HINTS_H

#include "base/uuid.h"

#define HINT_VALID_NS (5 * NS_PER_S)

struct hint;
struct node;

/* NULL: it was asked within HINT_VALID_NS, and neither end has restarted. Otherwise the caller asks, and then ends the hint. Neither suspends. */
struct hint *hint_begin(struct node *n, const struct uuid *node_id, const struct uuid *pool_id);
void hint_end(struct node *n, struct hint *hint);
/* Until no hint to that node is under way. */
void hints_await(struct node *n, const struct uuid *node_id, uint64_t deadline_ns);

#endif
