/*
 * host_stacks.h: fiber stacks, whose number vm.max_map_count does not limit.
 *
 * Stacks are cut from large mappings, each with a gap below it. An overflow into the gap stops the process in one of three ways:
 *
 *     guard markers      Linux 6.13 and later. They fault like a protected page, and cost no mapping
 *     protected pages    on older kernels, while stacks use less than half of vm.max_map_count: each costs two mappings
 *     a checked gap      beyond that. The gap stays zero, and the runtime verifies this whenever the fiber suspends or ends
 *
 * Safe from any thread. A freed stack gives its memory back and keeps its addresses for the next one.
 */
#ifndef OXBOW_HOST_HOST_STACKS_H
#define OXBOW_HOST_HOST_STACKS_H

#include "base/base.h"

/* The lowest usable address, or NULL. `size_bytes` is RT_STACK_BYTES or RT_BIG_STACK_BYTES. */
void *host_stack_new(size_t size_bytes);
void host_stack_free(void *low, size_t size_bytes);
/* The bytes below a stack that the caller has to check; 0 if the kernel guards them. */
size_t host_stack_unguarded_bytes(const void *low);

#endif
