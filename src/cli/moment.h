/* moment.h: times as people type, paste and read them, in the zone of $TZ or else the machine's. */
#ifndef OXBOW_CLI_MOMENT_H
#define OXBOW_CLI_MOMENT_H

#include "base/text.h"

#define MOMENT_SIZE 32

enum moment_use {
	MOMENT_POINT, /* it chooses data, so it must have one meaning */
	MOMENT_SINCE, /* a list begins there: with a day's start, or a repeated hour's first pass. "1h" and "10m" are durations */
};

enum moment_kind {
	MOMENT_INVALID,
	MOMENT_EXACT,
	MOMENT_UNCLEAR, /* it is written like a time, but has several meanings or none */
};

struct moment {
	uint64_t wall_ns;
	char reason[200]; /* unless it is exact: what is wrong and what to write, to follow the quoted text */
};

/* A date, a time of today, or both, with or without a zone; @SECONDS since 1970; or a duration before now, to the whole second. */
enum moment_kind moment_parse(const char *text, enum moment_use use, uint64_t now_ns, struct moment *out);

/* Makes it the local zone of this process. The names and the errors are those of zone_find(). */
OX_CHECKED int moment_zone_set(const char *name);

/* "2026-01-31 03:00:00 CET", with milliseconds if it has any. moment_parse reads that back. Returns `text`, which has MOMENT_SIZE bytes. */
char *moment_format(uint64_t wall_ns, char *text);
/* Appends a daemon's message, with its times in that form. */
void moments_localize(struct text *out, const char *message);

#endif
