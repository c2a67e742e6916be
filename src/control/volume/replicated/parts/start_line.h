/*
 * start_line.h: engines start sixty-four at a time. When a node comes back it has hundreds to start: all at once, each would wait for all the others,
 * and the first would serve little sooner than the last.
 *
 *     take      a place is free                        the engine may start
 *               none is                                its keeper waits in line, and is woken when it is its turn
 *     hurry     a client waits for the volume          it goes before the others, and a few more places are open to it
 *     review    the engine serves, or ended            the place goes to the next in line
 *               it waits for a replica that is away    the same after START_NS: it is in nobody's way
 *               it is only slow                        the same after SLOW_NS. More starts would make a busy node slower still, until
 *                                                      connections time out and replicas are marked failed
 *
 * Nothing here suspends.
 */
#ifndef OXBOW_CONTROL_VOLUME_REPLICATED_PARTS_START_LINE_H
#define OXBOW_CONTROL_VOLUME_REPLICATED_PARTS_START_LINE_H

#include "control/volume/replicated/parts/state.h"

/* A node has one line, and each volume a place. Both are for free(), a place after start_leave. */
struct start_line *start_line_new();
struct start_place *start_place_new(struct start_line *line, const struct replicated *v);
/* False: it waits in line. */
bool start_take(const struct replicated *v);
/* For a volume without an engine. False: it was hurried already. */
bool start_hurry(const struct replicated *v);
/* Both return the volume whose turn has come, or nullptr. `is_over`: the engine has started, as far as it will. */
const struct replicated *start_review(const struct replicated *v, bool is_over);
const struct replicated *start_leave(const struct replicated *v);
/* When start_review is due. */
uint64_t start_next_ns(const struct replicated *v);

#endif
