/* moment_test.c: times as people type them, in zones with and without daylight saving time. */
#include "cli/moment.h"

#include "base/test.h"

#include <stdio.h>
#include <time.h>

#define BERLIN	  "CET-1CEST,M3.5.0,M10.5.0/3"
#define LORD_HOWE "<+1030>-10:30<+11>-11,M10.1.0,M4.1.0"
#define NOW_NS	  (UINT64_C(1799105400) * NS_PER_S) /* 2027-01-04 23:30 UTC, and the next day in Berlin */

/* The meanings in UTC. */
static const char *parsed(const char *zone, const char *text)
{
	static const char *const kinds[] = {"invalid", "", "repeated ", "skipped "};
	static char out[100];
	char first[MOMENT_SIZE], second[MOMENT_SIZE];
	uint64_t ns[2];
	setenv("TZ", zone, 1);
	const enum moment_kind kind = moment_parse(text, NOW_NS, ns);
	if (kind == MOMENT_INVALID)
		return kinds[kind];
	setenv("TZ", "UTC0", 1);
	CHECK((kind == MOMENT_EXACT) == (ns[0] == ns[1]));
	snprintf(out, sizeof(out), "%s%s%s", kinds[kind], moment_format(ns[0], first),
		 kind == MOMENT_EXACT ? "" : moment_format(ns[1], second) + 10);
	return out;
}

TEST(a_time_without_a_date_is_of_today_in_its_zone)
{
	CHECK_STR(parsed(BERLIN, "0:10"), "2027-01-04 23:10:00 UTC");
	CHECK_STR(parsed(BERLIN, " 14:31:55 "), "2027-01-05 13:31:55 UTC");
	CHECK_STR(parsed(BERLIN, "14:31 UTC"), "2027-01-04 14:31:00 UTC");
	CHECK_STR(parsed(BERLIN, "2:31 PM"), "2027-01-05 13:31:00 UTC");
	CHECK_STR(parsed(BERLIN, "12:05am"), "2027-01-04 23:05:00 UTC");
	CHECK_STR(parsed(BERLIN, "today"), "2027-01-04 23:00:00 UTC");
	CHECK_STR(parsed(BERLIN, "Yesterday 14:30"), "2027-01-04 13:30:00 UTC");
	CHECK_STR(parsed(BERLIN, "yesterday at 14:30"), "2027-01-04 13:30:00 UTC");
	CHECK_STR(parsed(BERLIN, "10 minutes ago"), "2027-01-04 23:20:00 UTC");
	CHECK_STR(parsed(BERLIN, "-1h30m"), "2027-01-04 22:00:00 UTC");
}

TEST(a_date_is_local_unless_it_has_a_zone)
{
	CHECK_STR(parsed(BERLIN, "2027-01-04"), "2027-01-03 23:00:00 UTC");
	CHECK_STR(parsed(BERLIN, "2027-01-04Z"), "2027-01-04 00:00:00 UTC");
	CHECK_STR(parsed(BERLIN, "2027-01-04 14:31"), "2027-01-04 13:31:00 UTC");
	CHECK_STR(parsed(BERLIN, "2026-07-04T14:31:55.25"), "2026-07-04 12:31:55.250 UTC");
	CHECK_STR(parsed(BERLIN, "2027-01-04T14:31:55Z"), "2027-01-04 14:31:55 UTC");
	CHECK_STR(parsed(BERLIN, "2027-01-04T14:31-05:00"), "2027-01-04 19:31:00 UTC");
	CHECK_STR(parsed(BERLIN, "2027-01-04 14:31:55.123456+01"), "2027-01-04 13:31:55.123 UTC");
}

TEST(what_is_no_time_is_refused)
{
	const char *const wrong[] = {"",
				     "14",
				     "1431",
				     "24:00",
				     "14:60",
				     "14:31 pm",
				     "14:31 x",
				     "14:31 EST",
				     "2027-01-04 14:31 CEST",
				     "2027-02-30",
				     "2027-01-04T",
				     "2027-01-04 14",
				     "1969-12-31",
				     "todays",
				     "tomorrow",
				     "ago",
				     "04.01.2027 14:31"};
	for (size_t i = 0; i < ARRAY_COUNT(wrong); i++)
		CHECK_STR(parsed(BERLIN, wrong[i]), "invalid");
}

TEST(a_change_of_the_clocks_gives_both_meanings_and_a_zone_chooses)
{
	CHECK_STR(parsed(BERLIN, "2026-10-25 02:30"), "repeated 2026-10-25 00:30:00 UTC 01:30:00 UTC");
	CHECK_STR(parsed(BERLIN, "2026-10-25 02:30 CEST"), "2026-10-25 00:30:00 UTC");
	CHECK_STR(parsed(BERLIN, "2026-10-25 02:30 cet"), "2026-10-25 01:30:00 UTC");
	CHECK_STR(parsed(BERLIN, "2026-10-25 03:00"), "2026-10-25 02:00:00 UTC");
	CHECK_STR(parsed(BERLIN, "2026-03-29 02:30"), "skipped 2026-03-29 00:30:00 UTC 01:30:00 UTC");
	CHECK_STR(parsed(BERLIN, "2026-03-29 01:59:59"), "2026-03-29 00:59:59 UTC");
}

TEST(every_time_that_is_shown_reads_back_as_itself)
{
	const char *const zones[] = {BERLIN, LORD_HOWE, "EST5EDT,M3.2.0,M11.1.0", "AMT4", "UTC0"};
	char text[MOMENT_SIZE];
	uint64_t ns[2];
	for (size_t i = 0; i < ARRAY_COUNT(zones); i++) {
		setenv("TZ", zones[i], 1);
		for (uint64_t at = NOW_NS - 366 * 86400 * NS_PER_S; at < NOW_NS; at += 1790250 * NS_PER_MS)
			CHECK(moment_parse(moment_format(at, text), NOW_NS, ns) == MOMENT_EXACT && *ns == at);
	}
}

TEST(the_times_in_a_message_become_local)
{
	struct text text = {0};
	setenv("TZ", BERLIN, 1);
	moments_localize(
		&text,
		"from 2027-01-04T14:31:55.000Z until 2027-01-04T14:32:00.120Z, in b-20270104T020000Z.");
	CHECK_STR(text_get(&text),
		  "from 2027-01-04 15:31:55 CET until 2027-01-04 15:32:00.120 CET, in b-20270104T020000Z.");
	text_free(&text);
}
