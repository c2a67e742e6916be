/* host_pages.h: memory in units of the kernel's pages, which are 4, 16 or 64 KiB on arm64. Safe from any thread. */
#ifndef OXBOW_HOST_HOST_PAGES_H
#define OXBOW_HOST_HOST_PAGES_H

#include "base/base.h"

size_t host_page_bytes(void);
/* Frees the memory behind the pages that lie wholly inside the range; they stay mapped. The range may have any alignment.
 * Its content becomes undefined, and no byte outside it changes. */
void host_pages_release(void *start, size_t len_bytes);

#endif
