/*
 * zone.h: a time zone's rules, and the calendar. Pure: nothing here reads a clock, a file or the environment.
 *
 * The rules are read once from a TZif file (RFC 8536) and then stored with the schedule, so every node computes the same times, whichever zone
 * data it has. Times are seconds since 1970: UTC, or "local", which is UTC plus the zone's offset.
 */
#ifndef OXBOW_CONTROL_SCHEDULE_ZONE_H
#define OXBOW_CONTROL_SCHEDULE_ZONE_H

#include "control/js.h"

#define MS_PER_S     ((int64_t)1000)
#define S_PER_MINUTE ((int64_t)60)
#define S_PER_HOUR   (60 * S_PER_MINUTE)
#define S_PER_DAY    (24 * S_PER_HOUR)
#define TIME_MAX_S   ((int64_t)1 << 34) /* in the year 2514; it fits 64 bits as nanoseconds */

#define ZONE_NAME_SIZE	    64
#define ZONE_CHANGES_MAX    400u /* the most in the IANA data is about 200: Gaza, until 2086 */
#define ZONE_FILE_MAX_BYTES (256 * KiB)
#define ZONE_RULE_SIZE	    64
#define ZONE_HINT	    "use a name like Europe/Berlin from 'timedatectl list-timezones', or an offset like UTC+2"

struct date {
	int year, month, day; /* month and day from 1 */
	int weekday;	      /* 0: Sunday */
};
int64_t floor_div(int64_t a, int64_t b);
/* Days since 1970-01-01. */
int64_t date_days(int year, int month, int day);
struct date date_of_days(int64_t days);

/* Zeroed memory is UTC. */
struct zone {
	char name[ZONE_NAME_SIZE];
	int32_t first_offset_s; /* east of UTC, before the first change */
	uint32_t change_count;
	struct zone_change {
		int64_t at_s;
		int32_t offset_s;
	} changes[ZONE_CHANGES_MAX];

	/* From the last change on: a POSIX TZ string, if the zone goes on with daylight saving time. */
	char rule[ZONE_RULE_SIZE];
	int32_t standard_s, daylight_s;
	struct zone_switch {
		char form; /* 'M': month, week, day; 'J': day from 1, without February 29; 'n': day from 0 */
		int month, week, day;
		int32_t time_s;
	} begins, ends;
};

/* A stretch of time with one offset: begin_s <= t < end_s. */
struct zone_period {
	int64_t begin_s, end_s;
	int32_t offset_s;
};
struct zone_period zone_period_at(const struct zone *z, int64_t utc_s);

#define ZONE_TIME_SIZE 40
/* RFC 3339 in local time: "2026-03-29T03:00:00+02:00". Returns `text`. */
char *zone_time_format(const struct zone *z, int64_t utc_s, char text[ZONE_TIME_SIZE]);

/* Keeps the changes after from_s, and leaves `name` empty. OXE_CORRUPT. OXE_UNSUPPORTED: the file counts leap seconds, or has too many changes. */
OX_CHECKED int zone_from_tzif(const void *data, size_t len_bytes, int64_t from_s, struct zone *out);
/* Reads a zone's TZif file, to be free()d also after an error, and corrects the spelling of `name`. OXE_NOENT: there is no such zone.
 * OXE_UNSUPPORTED: this machine has no zone data at all. May suspend. */
typedef int zone_read_fn(char *name, void **data, size_t *len_bytes);
/* The one check of a zone that a person names: an IANA name in any case, or an offset such as UTC+2, which is east. Only the former needs `read`.
 * Its errors, or OXE_CORRUPT for a file that is no usable zone. */
OX_CHECKED int zone_find(const char *typed, zone_read_fn *read, int64_t from_s, struct zone *out);
/* Do they give the same offsets from from_s on, for the next ten years? */
bool zone_agrees(const struct zone *a, const struct zone *b, int64_t from_s);

struct js *zone_encode(const struct zone *z);
/* OXE_CORRUPT. */
OX_CHECKED int zone_decode(const struct js *value, struct zone *out);

#endif
