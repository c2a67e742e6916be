/* host_pages.c: see host_pages.h. */
#include "host/host_pages.h"

#include <sys/mman.h>
#include <unistd.h>

size_t host_page_bytes(void)
{
	return (size_t)sysconf(_SC_PAGESIZE);
}

/* madvise() rounds a length up to whole pages, which would zero whatever shares the last page. So round inwards here. */
void host_pages_release(void *start, size_t len_bytes)
{
	size_t page_bytes = host_page_bytes();
	uintptr_t address = (uintptr_t)start;
	uintptr_t first = u64_align_up(address, page_bytes);
	uintptr_t end = u64_align_down(address + len_bytes, page_bytes);
	if (first < end) /* if it fails, the memory stays in use */
		madvise((char *)start + (first - address), end - first, MADV_DONTNEED);
}
