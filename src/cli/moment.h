/* moment.h: times as people type and read them, in the zone of $TZ or else the machine's. */
#ifndef OXBOW_CLI_MOMENT_H
#define OXBOW_CLI_MOMENT_H

#include "base/text.h"

#define MOMENT_SIZE 32

enum moment_kind {
	MOMENT_INVALID,
	MOMENT_EXACT,
	MOMENT_REPEATED, /* the clocks were put back, and showed it twice */
	MOMENT_SKIPPED,	 /* they were put forward over it */
};

/* A date, "today" or "yesterday"; a time of today; both; or a duration before now. A time may have a zone.
 * Gives the earlier and the later meaning, in nanoseconds since 1970. They are equal for MOMENT_EXACT. */
enum moment_kind moment_parse(const char *text, uint64_t now_ns, uint64_t meanings_ns[2]);

/* "2026-01-31 03:00:00 CET", with milliseconds if it has any. moment_parse reads that back. Returns `text`, which has MOMENT_SIZE bytes. */
char *moment_format(uint64_t wall_ns, char *text);
/* Appends a daemon's message, with its times in that form. */
void moments_localize(struct text *out, const char *message);

#endif
