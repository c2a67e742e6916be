/* format_3_test.h: for tests of what only pool format 3 has, beside other tests that use the same helpers. */
#ifndef OXBOW_SIM_POOL_FORMAT_3_TEST_H
#define OXBOW_SIM_POOL_FORMAT_3_TEST_H

#include "base/test.h"

static uint32_t test_pool_version; /* for struct pool_format_spec */

#define FORMAT_3_TEST(name)                                                                                  \
	static void name##_body(void);                                                                       \
	TEST(name)                                                                                           \
	{                                                                                                    \
		test_pool_version = 3;                                                                       \
		name##_body();                                                                               \
		test_pool_version = 0;                                                                       \
	}                                                                                                    \
	static void name##_body(void)

#endif
