/* bulk.h: worker threads for long streams of computation, such as compressing a backup or encrypting large requests. */
#ifndef OXBOW_RT_BULK_H
#define OXBOW_RT_BULK_H

#include "rt/rt.h"

/* As rt_offload(), on separate threads of low priority: one for each processor, up to 8. So it delays neither the reactor nor the metastore.
 * `fn` should compute for milliseconds, and not block. Suspends. */
void rt_offload_bulk(void (*fn)(void *arg), void *arg);
/* As rt_offload(), for a client's request: on separate threads of normal priority, one for each data reactor. `fn` must not block, because
 * other clients wait behind it. Suspends. */
void rt_offload_request(void (*fn)(void *arg), void *arg);
/* memcpy() and free() on those threads; `from` NULL fills with zeroes. Both suspend. */
void *bulk_copy(void *to, const void *from, size_t len_bytes);
void bulk_free(void *buffer);

#endif
