/* size_test.c: how sizes are shown. */
#include "base/size.h"

#include "base/test.h"

TEST(sizes_are_shown_with_at_most_one_decimal)
{
	char text[SIZE_TEXT_MAX];
	CHECK_STR(size_format(0, text), "0 B");
	CHECK_STR(size_format(1023, text), "1023 B");
	CHECK_STR(size_format(1024, text), "1 KiB");
	CHECK_STR(size_format(10 * GiB, text), "10 GiB");
	CHECK_STR(size_format(TiB + 512 * GiB, text), "1.5 TiB");
	CHECK_STR(size_format(MiB - 1, text), "1 MiB");
	CHECK_STR(size_format(UINT64_MAX, text), "16 EiB");
}
