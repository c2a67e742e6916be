/* host_clock.h: the kernel's clocks, for code below or outside a reactor. */
#ifndef OXBOW_HOST_HOST_CLOCK_H
#define OXBOW_HOST_HOST_CLOCK_H

#include "base/base.h"

#include <time.h>

static inline uint64_t host_clock_ns(clockid_t clock)
{
	struct timespec now;
	clock_gettime(clock, &now);
	return (uint64_t)now.tv_sec * NS_PER_S + (uint64_t)now.tv_nsec;
}

static inline int64_t host_monotonic_ms(void)
{
	return (int64_t)(host_clock_ns(CLOCK_MONOTONIC) / NS_PER_MS);
}

#endif
