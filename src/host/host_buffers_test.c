/* host_buffers_test.c: large buffers of a pool on a real reactor. */
#include "base/test.h"
#include "host/host.h"

#include <errno.h>
#include <sys/mman.h>

#define COUNT 40u

static size_t size_of(unsigned index)
{
	return 64 * KiB << index % 5;
}

static bool is_mapped(void *buffer)
{
	return msync(buffer, 1, MS_ASYNC) == 0 || errno != ENOMEM;
}

static void use_and_rest(void *arg)
{
	struct rt *rt = arg;
	struct rt_bufpool *pool = rt_bufpool_new(rt, 32 * MiB);
	uint8_t *buffers[COUNT];
	for (unsigned i = 0; i < COUNT; i++) {
		buffers[i] = rt_buf_get(pool, size_of(i));
		CHECK(u64_is_aligned((uintptr_t)buffers[i], size_of(i))); /* so it lies in one huge page */
		memset(buffers[i], (int)i, size_of(i));
	}
	for (unsigned i = 0; i < COUNT; i++)
		for (size_t at = 0; at < size_of(i); at += 4 * KiB)
			CHECK_EQ(buffers[i][at], i);
	for (unsigned i = 1; i < COUNT; i++)
		rt_buf_put(pool, buffers[i], size_of(i));

	uint64_t deadline_ns = rt_now_ns(rt) + 60 * NS_PER_S;
	while (is_mapped(buffers[COUNT - 1])) {
		CHECK(rt_now_ns(rt) < deadline_ns);
		fiber_sleep(10 * NS_PER_MS);
	}
	CHECK_EQ(buffers[0][0], 0); /* its huge page stays */
	rt_buf_put(pool, buffers[0], size_of(0));
	rt_bufpool_free(pool);
	CHECK(!is_mapped(buffers[0]));
	host_rt_stop(rt);
}

TEST(large_buffers_do_not_overlap_and_their_huge_pages_go_back_when_unused)
{
	struct rt *rt = host_rt_new(&(struct host_options){0});
	CHECK(rt);
	fiber_spawn(rt, "test", use_and_rest, rt);
	host_rt_run(rt);
	host_rt_free(rt);
}
