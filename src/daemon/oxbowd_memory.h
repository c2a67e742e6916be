/* oxbowd_memory.h: measures the process for the memory budget (base/budget.h), and has memory given back when that is tight. */
#ifndef OXBOW_DAEMON_OXBOWD_MEMORY_H
#define OXBOW_DAEMON_OXBOWD_MEMORY_H

#include "base/base.h"

struct node;

/* Before a thread is started. */
void memory_limit_set(uint64_t limit_bytes);
/* On the control reactor. While that is busy the last measurement stands, and no request waits for the next. */
void memory_watch_start(struct node *n);
/* How often memory has become short. */
uint64_t memory_shortages(void);

#endif
