/*
 * host_pages_test.c: giving memory back on kernels with pages of 4, 16 and 64 KiB.
 *
 * sysconf() and madvise() are replaced at link time by those of a kernel with the page size under test: madvise() refuses an
 * address inside a page and rounds the length up (madvise(2)).
 */
#include "base/test.h"
#include "host/host.h"
#include "host/host_pages.h"

#include <errno.h>
#include <stdio.h>
#include <sys/mman.h>
#include <unistd.h>

#define KEPT 0x5a

static const size_t page_sizes[] = {4 * KiB, 16 * KiB, 64 * KiB};
static size_t page_bytes;
static uint64_t released_bytes, refused;

long __real_sysconf(int name);
long __wrap_sysconf(int name);
int __wrap_madvise(void *start, size_t len_bytes, int advice);

long __wrap_sysconf(int name)
{
	return name == _SC_PAGESIZE && page_bytes ? (long)page_bytes : __real_sysconf(name);
}

int __attribute__((no_sanitize("address"))) __wrap_madvise(void *start, size_t len_bytes, int advice)
{
	if (advice != MADV_DONTNEED)
		return 0;
	if ((uintptr_t)start % page_bytes) {
		refused++;
		errno = EINVAL;
		return -1;
	}
	len_bytes = u64_align_up(len_bytes, page_bytes);
	/* Not memset(): ASan checks that, and pooled buffers are poisoned. */
	for (size_t i = 0; i < len_bytes / sizeof(uint64_t); i++)
		((volatile uint64_t *)start)[i] = 0;
	released_bytes += len_bytes;
	return 0;
}

static bool is_kept(const uint8_t *bytes, size_t len_bytes)
{
	return len_bytes == 0 || (bytes[0] == KEPT && memcmp(bytes, bytes + 1, len_bytes - 1) == 0);
}

TEST(exactly_the_pages_inside_a_range_are_released)
{
	uint8_t *area = mem_alloc_aligned(64 * KiB, 256 * KiB);
	for (size_t i = 0; i < ARRAY_COUNT(page_sizes); i++) {
		size_t page = page_bytes = page_sizes[i];
		const size_t edges[] = {0,	    512,      page - 512,   page,
					page + 512, 2 * page, 3 * page - 1, 3 * page};
		for (size_t a = 0; a < ARRAY_COUNT(edges); a++) {
			for (size_t b = a; b < ARRAY_COUNT(edges); b++) {
				size_t whole_bytes = 0;
				for (size_t at = 0; at < 4 * page; at += page)
					whole_bytes += at >= edges[a] && at + page <= edges[b] ? page : 0;
				memset(area, KEPT, 4 * page);
				released_bytes = 0;
				host_pages_release(area + edges[a], edges[b] - edges[a]);
				CHECK_EQ(released_bytes, whole_bytes);
				CHECK(is_kept(area, edges[a]) &&
				      is_kept(area + edges[b], 4 * page - edges[b]));
			}
		}
	}
	CHECK_EQ(refused, 0);
	free(area);
}

static void run(void (*fn)(void *arg))
{
	struct rt *rt = host_rt_new(&(struct host_options){0});
	CHECK(rt);
	fiber_spawn(rt, "main", fn, NULL);
	host_rt_run(rt);
	host_rt_free(rt);
}

/* Every other buffer is put back, among those in use. The large one is released last: it shows that the pool has looked. */
static void idle_buffers(void *arg)
{
	enum { COUNT = 96 };
	static const size_t sizes[] = {4 * KiB, 8 * KiB, 32 * KiB};
	struct rt_bufpool *pool = rt_bufpool_new(rt_current(), 8 * MiB);
	uint8_t *bufs[COUNT], *large = rt_buf_get(pool, 2 * MiB);
	(void)arg;
	for (size_t i = 0; i < COUNT; i++) {
		bufs[i] = rt_buf_get(pool, sizes[i % 3]);
		memset(bufs[i], KEPT, sizes[i % 3]);
	}
	for (size_t i = 0; i < COUNT; i += 2)
		rt_buf_put(pool, bufs[i], sizes[i % 3]);
	rt_buf_put(pool, large, 2 * MiB);
	released_bytes = 0;
	while (released_bytes < 2 * MiB - page_bytes && !refused)
		fiber_sleep(10 * NS_PER_MS);
	CHECK_EQ(refused, 0);
	for (size_t i = 1; i < COUNT; i += 2) {
		CHECK(is_kept(bufs[i], sizes[i % 3]));
		rt_buf_put(pool, bufs[i], sizes[i % 3]);
	}
	rt_bufpool_free(pool);
	host_rt_stop(rt_current());
}

TEST(idle_buffers_are_released_and_their_neighbours_keep_their_data)
{
	for (page_bytes = 16 * KiB; page_bytes <= 64 * KiB; page_bytes *= 4)
		run(idle_buffers);
}

static void discards(void *arg)
{
	enum { DISK_BYTES = 256 * KiB };
	struct rt_disk *disk;
	char path[64];
	uint8_t *data = mem_alloc_aligned(RT_IO_ALIGN, DISK_BYTES);
	(void)arg;
	snprintf(path, sizeof(path), "mem:%u:pages", (unsigned)DISK_BYTES);
	CHECK_OK(rt_disk_open(rt_current(), path, 0, 0, &disk));
	released_bytes = 0;
	for (size_t start = 0; start < 64 * KiB; start += 4 * KiB) {
		size_t end = start + 132 * KiB;
		memset(data, KEPT, DISK_BYTES);
		CHECK_OK(rt_disk_write(disk, data, DISK_BYTES, 0, 0));
		CHECK_OK(rt_disk_discard(disk, end - start, start));
		CHECK_OK(rt_disk_read(disk, data, DISK_BYTES, 0));
		CHECK(is_kept(data, start) && is_kept(data + end, DISK_BYTES - end));
	}
	CHECK(released_bytes > 0 && refused == 0);
	rt_disk_close(disk);
	free(data);
	host_rt_stop(rt_current());
}

TEST(a_discard_on_a_memory_disk_changes_nothing_outside_its_range)
{
	for (size_t i = 0; i < ARRAY_COUNT(page_sizes); i++) {
		page_bytes = page_sizes[i];
		run(discards);
	}
}
