/* oxbowd_load.h: the machine's use of CPU, memory and network, sampled from /proc. */
#ifndef OXBOW_DAEMON_OXBOWD_LOAD_H
#define OXBOW_DAEMON_OXBOWD_LOAD_H

#include "control/context/context.h"

void load_watch_start(struct rt *rt);
/* For struct node_platform. */
struct node_load load_get(void);

#endif
