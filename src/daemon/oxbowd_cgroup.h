/* oxbowd_cgroup.h: the least limit of this process's cgroup and its ancestors; UINT64_MAX if there is none. The calls block. */
#ifndef OXBOW_DAEMON_OXBOWD_CGROUP_H
#define OXBOW_DAEMON_OXBOWD_CGROUP_H

#include "base/base.h"

/* Of cgroup version 2. */
uint64_t cgroup_memory_bytes(void);
/* The quota, of either version, rounded up. */
uint64_t cgroup_cpus(void);

#endif
