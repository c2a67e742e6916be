/*
 * host_buffers.h: large payload buffers, cut from huge pages. Safe from any thread.
 *
 * Such a buffer is contiguous in physical memory, so a disk request has one segment and not one for every 4 KiB. Without
 * transparent huge pages it is ordinary memory. A huge page goes back to the system with the last of its buffers.
 */
#ifndef OXBOW_HOST_HOST_BUFFERS_H
#define OXBOW_HOST_HOST_BUFFERS_H

#include "base/base.h"

/* struct rt_ops says what these do. */
void *host_buffer_new(size_t size_bytes);
void host_buffer_free(void *buffer, size_t size_bytes);

#endif
