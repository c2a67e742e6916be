/*
 * no_memory.c: preloaded into a daemon, it lets one allocation fail: ours, or that of any library, in any thread.
 *
 * The file that $NO_MEMORY names holds a 64-bit count, which a test may set at any time. Each allocation takes one off, and the one that takes the
 * last gets nothing, and stores its thread's id in the next 64 bits.
 */
#include <errno.h>
#include <fcntl.h>
#include <stdatomic.h>
#include <stdint.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <unistd.h>

void *__libc_malloc(size_t size_bytes);
void *__libc_calloc(size_t count, size_t size_bytes);
void *__libc_realloc(void *old, size_t size_bytes);
void *__libc_memalign(size_t align_bytes, size_t size_bytes);

static _Atomic int64_t *countdown;

__attribute__((constructor)) static void countdown_map(void)
{
	const char *path = getenv("NO_MEMORY");
	int fd = path ? open(path, O_RDWR) : -1;
	countdown = mmap(NULL, 2 * sizeof(*countdown), PROT_READ | PROT_WRITE, MAP_SHARED, fd, 0);
	if (countdown == MAP_FAILED)
		abort();
	close(fd);
}

static bool fails(void)
{
	if (!countdown || atomic_fetch_sub(countdown, 1) != 1)
		return false;
	countdown[1] = gettid();
	errno = ENOMEM;
	return true;
}

void *malloc(size_t size_bytes)
{
	return fails() ? NULL : __libc_malloc(size_bytes);
}

void *calloc(size_t count, size_t size_bytes)
{
	return fails() ? NULL : __libc_calloc(count, size_bytes);
}

void *realloc(void *old, size_t size_bytes)
{
	return size_bytes && fails() ? NULL : __libc_realloc(old, size_bytes);
}

void *aligned_alloc(size_t align_bytes, size_t size_bytes)
{
	return fails() ? NULL : __libc_memalign(align_bytes, size_bytes);
}
