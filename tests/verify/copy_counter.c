/* copy_counter.c: preloaded into a daemon, it adds up the bytes that it and its libraries copy, in the first 64 bits of the file $COPY_COUNTER. */
#include <dlfcn.h>
#include <fcntl.h>
#include <stdatomic.h>
#include <stdint.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <unistd.h>

void *memcpy(void *to, const void *from, size_t len_bytes);
void *memmove(void *to, const void *from, size_t len_bytes);
void *__memcpy_chk(void *to, const void *from, size_t len_bytes, size_t room_bytes);
void *__memmove_chk(void *to, const void *from, size_t len_bytes, size_t room_bytes);

static _Atomic uint64_t *copied_bytes; /* NULL while earlier libraries start */

__attribute__((constructor)) static void counter_map(void)
{
	const char *path = getenv("COPY_COUNTER");
	int fd = path ? open(path, O_RDWR) : -1;
	copied_bytes = mmap(NULL, sizeof(*copied_bytes), PROT_READ | PROT_WRITE, MAP_SHARED, fd, 0);
	if (copied_bytes == MAP_FAILED)
		abort();
	close(fd);
}

static void *counted_move(void *to, const void *from, size_t len_bytes)
{
	static void *(*_Atomic move)(void *to, const void *from, size_t len_bytes);
	if (!move)
		move = dlsym(RTLD_NEXT, "memmove");
	if (copied_bytes && to != from)
		*copied_bytes += len_bytes;
	return move(to, from, len_bytes);
}

void *memmove(void *to, const void *from, size_t len_bytes)
{
	return counted_move(to, from, len_bytes);
}

void *memcpy(void *to, const void *from, size_t len_bytes)
{
	return counted_move(to, from, len_bytes);
}

void *__memmove_chk(void *to, const void *from, size_t len_bytes, size_t room_bytes)
{
	if (len_bytes > room_bytes)
		abort();
	return counted_move(to, from, len_bytes);
}

void *__memcpy_chk(void *to, const void *from, size_t len_bytes, size_t room_bytes)
{
	return __memmove_chk(to, from, len_bytes, room_bytes);
}
