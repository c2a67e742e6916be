/* either_format_test.h: for test programs that run once for each pool format. OXBOW_POOL_FORMAT=4 chooses format 4. */
#ifndef OXBOW_DATA_STORE_EITHER_FORMAT_TEST_H
#define OXBOW_DATA_STORE_EITHER_FORMAT_TEST_H

#include "base/test.h"
#include "data/store/page_format.h"
#include "data/store/pool.h"

static inline bool test_is_cow(void)
{
	const char *format = getenv("OXBOW_POOL_FORMAT");
	return format && strcmp(format, "4") == 0;
}

static inline uint32_t test_pool_format(void)
{
	return test_is_cow() ? POOL_FORMAT_COW : 3;
}

static inline enum page_kind test_map_kind(void)
{
	return test_is_cow() ? PAGE_BLOCKS : PAGE_MAP;
}

/* The space that a block takes if it is alone in its cluster. */
static inline uint64_t test_unit_bytes(void)
{
	return test_is_cow() ? POOL_BLOCK_BYTES : POOL_CLUSTER_BYTES;
}

/* A TEST of something that only one format has. */
#define FORMAT_TEST(format, test_name)                                                                       \
	static void test_name(void);                                                                         \
	__attribute__((constructor)) static void test_name##_register(void)                                  \
	{                                                                                                    \
		static struct test_case test = {.name = #test_name, .fn = (test_name)};                      \
		if (test_pool_format() == (format))                                                          \
			test_register(&test);                                                                \
	}                                                                                                    \
	static void test_name(void)

#endif
