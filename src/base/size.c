/* size.c: see size.h. */
#include "base/size.h"

#include <stdio.h>

static const char unit_letters[] = "BKMGTPE";

char *size_format(uint64_t bytes, char text[SIZE_TEXT_MAX])
{
	unsigned power = 0;
	while (power < 6 && bytes >> (10 * power) >= 1024)
		power++;
	if (power == 0) {
		snprintf(text, SIZE_TEXT_MAX, "%u B", (unsigned)bytes);
		return text;
	}
	unsigned __int128 unit = (unsigned __int128)1 << (10 * power);
	unsigned tenths = (unsigned)(((unsigned __int128)bytes * 10 + unit / 2) / unit);
	if (tenths >= 10240 && power < 6) {
		tenths = 10;
		power++;
	}
	if (tenths % 10)
		snprintf(text, SIZE_TEXT_MAX, "%u.%u %ciB", tenths / 10, tenths % 10, unit_letters[power]);
	else
		snprintf(text, SIZE_TEXT_MAX, "%u %ciB", tenths / 10, unit_letters[power]);
	return text;
}
