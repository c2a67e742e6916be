/* timestamp.h: the one reader of RFC 3339, in which programs exchange times. Pure. What people type is read by cli/moment.h. */
#ifndef OXBOW_BASE_TIMESTAMP_H
#define OXBOW_BASE_TIMESTAMP_H

#include "base/base.h"

struct timestamp {
	int64_t seconds; /* since 1970, and never negative */
	long fraction_ns;
};

enum timestamp_zone {
	TIMESTAMP_NEEDS_ZONE,
	TIMESTAMP_DEFAULTS_TO_UTC, /* for other programs, whose times are known to be UTC */
};

/* "2026-01-31T02:00:00Z" or "2026-01-31T03:00:00.25+01:00". False for anything else, and for a time before 1970. */
OX_CHECKED bool timestamp_parse(const char *text, enum timestamp_zone zone, struct timestamp *out);

/* Reads ".25" or ",25", if `text` begins with such a fraction of a second. Returns what follows. */
const char *timestamp_fraction_take(const char *text, long *fraction_ns);

/* "Z", "UTC", "GMT", "+02", "+0200", "+02:00" or "UTC+2". A positive offset is east of Greenwich, unlike in $TZ. */
OX_CHECKED bool utc_offset_parse(const char *text, int32_t *offset_s);

#endif
