/*
 * cluster_events.h: the events of all nodes as one sequence, ordered by each node's clock.
 *
 * Each node keeps its own events under its own ids. A cursor holds the last id that was read from each, so it means the same on every node,
 * and a node that was unreachable is caught up with when it returns.
 */
#ifndef OXBOW_CONTROL_API_CLUSTER_EVENTS_H
#define OXBOW_CONTROL_API_CLUSTER_EVENTS_H

#include "control/api/route.h"

#define EVENT_POLL_NS NS_PER_S /* while there is nothing new */

struct event_feed;

/* From the call's "about" and "node", and from `cursor`, which may be NULL. OXE_INVAL, OXE_NOENT. Does not suspend. */
OX_CHECKED int event_feed_new(struct call *c, const char *cursor, struct event_feed **out);
void event_feed_free(struct event_feed *feed);
/* The next page, as GET /v1/events?all=true returns it; unless `last` is 0, it starts so many events before the latest. With `stream`, its events are
 * also appended there as server-sent events. Suspends, on a big stack. */
struct js *event_feed_read(struct event_feed *feed, uint32_t limit, uint32_t last, struct text *stream);

#endif
