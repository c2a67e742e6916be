/* moment_test.c: times as people type them, in zones with and without daylight saving time. */
#include "cli/moment.h"

#include "base/test.h"

#include <stdio.h>
#include <time.h>

#define BERLIN	  "CET-1CEST,M3.5.0,M10.5.0/3"
#define LORD_HOWE "<+1030>-10:30<+11>-11,M10.1.0,M4.1.0"
#define NOW_NS	  (UINT64_C(1799105400) * NS_PER_S) /* 2027-01-04 23:30 UTC, and the next day in Berlin */

/* Its meaning in UTC, or the reason for its refusal. */
static const char *parsed_for(enum moment_use use, const char *zone, const char *text)
{
	static struct moment m;
	setenv("TZ", zone, 1);
	if (moment_parse(text, use, NOW_NS, &m) != MOMENT_EXACT)
		return m.reason;
	setenv("TZ", "UTC0", 1);
	return moment_format(m.wall_ns, m.reason);
}

static const char *parsed(const char *zone, const char *text)
{
	return parsed_for(MOMENT_POINT, zone, text);
}

static void refused(const char *zone, const char *text, const char *reason)
{
	const char *said = parsed(zone, text);
	if (!strstr(said, reason))
		CHECK_STR(said, mem_printf("\"%s\" ... %s", text, reason));
}

TEST(a_time_without_a_date_is_of_today_in_its_zone)
{
	CHECK_STR(parsed(BERLIN, "0:10"), "2027-01-04 23:10:00 UTC");
	CHECK_STR(parsed(BERLIN, " 14:31:55 "), "2027-01-05 13:31:55 UTC");
	CHECK_STR(parsed(BERLIN, "14:31 UTC"), "2027-01-04 14:31:00 UTC");
	CHECK_STR(parsed(BERLIN, "2:31 PM"), "2027-01-05 13:31:00 UTC");
	CHECK_STR(parsed(BERLIN, "12:05am"), "2027-01-04 23:05:00 UTC");
	CHECK_STR(parsed(BERLIN, "2pm"), "2027-01-05 13:00:00 UTC");
	CHECK_STR(parsed(BERLIN, "today 2 PM UTC-5"), "2027-01-04 19:00:00 UTC");
	CHECK_STR(parsed(BERLIN, "an hour ago"), "2027-01-04 22:30:00 UTC");
	CHECK_STR(parsed(BERLIN, "14h ago"), "2027-01-04 09:30:00 UTC");
	CHECK_STR(parsed(BERLIN, "2d"), "2027-01-02 23:30:00 UTC");
	CHECK_STR(parsed(BERLIN, "Yesterday 14:30"), "2027-01-04 13:30:00 UTC");
	CHECK_STR(parsed(BERLIN, "yesterday at 14:30"), "2027-01-04 13:30:00 UTC");
	CHECK_STR(parsed(BERLIN, "10 minutes ago"), "2027-01-04 23:20:00 UTC");
	CHECK_STR(parsed(BERLIN, "-1h30m"), "2027-01-04 22:00:00 UTC");
}

TEST(a_date_is_local_unless_it_has_a_zone)
{
	CHECK_STR(parsed(BERLIN, "2027-01-04 14:31"), "2027-01-04 13:31:00 UTC");
	CHECK_STR(parsed(BERLIN, "2026-07-04T14:31:55.25"), "2026-07-04 12:31:55.250 UTC");
	CHECK_STR(parsed(BERLIN, "2027-01-04T14:31:55Z"), "2027-01-04 14:31:55 UTC");
	CHECK_STR(parsed(BERLIN, "2027-01-04T14:31-05:00"), "2027-01-04 19:31:00 UTC");
	CHECK_STR(parsed(BERLIN, "2027-01-04 14:31:55.123456+01"), "2027-01-04 13:31:55.123 UTC");
}

TEST(a_time_can_be_pasted_from_a_log)
{
	const char *const same[] = {
		"Jan 04 14:31:55", /* journalctl */
		"2027-01-04T14:31:55+0100",
		"Mon 2027-01-04 14:31:55 CET",	/* systemd */
		"Mon Jan  4 14:31:55 CET 2027", /* date, in several locales */
		"Mon Jan  4 08:31:55 AM EST 2027",
		"Mon  4 Jan 22:31:55 JST 2027",
		"Mon 04 Jan 2027 02:31:55 PM CET",
		"Mon Jan  4 17:31:55 +04 2027",
		"Mon, 04 Jan 2027 13:31:55 GMT",
		"2027/01/04 14:31:55", /* nginx */
		"[04/Jan/2027:08:31:55 -0500]",
		"2027-01-04 14:31:55,000", /* Python */
		"Mon Jan  4 14:31:55 2027",
		"2027-01-04 13:31:55 +0000 UTC", /* Go */
		"2027-01-04 19:01:55.000000001 +0530 IST m=+0.000012",
		"2027-01-04 17:31:55 +0400 +04",
		"2027-01-04 13:31:55.000 UTC", /* PostgreSQL */
		"Jan 4, 2027, 14:31:55 GMT+1",
		"January 4 at 2:31:55 pm",
		"20270104T133155Z",
		"2027-01-04 15:31:55 UTC+2",
		"2027-01-04 08:31:55 america/new york",
		"@1799069515",
	};
	for (size_t i = 0; i < ARRAY_COUNT(same); i++)
		CHECK_STR(parsed(BERLIN, same[i]), "2027-01-04 13:31:55 UTC");
	CHECK_STR(parsed(BERLIN, "Dec 31 14:31:55.123456"), "2026-12-31 13:31:55.123 UTC");
	CHECK_STR(parsed(BERLIN, "Jan 4 12:10:20"), "2027-01-04 11:10:20 UTC");
	CHECK_STR(parsed(BERLIN, "@1799069515.25"), "2027-01-04 13:31:55.250 UTC");
}

TEST(what_is_no_time_is_refused)
{
	const char *const wrong[] = {"",
				     "14",
				     "1431",
				     "24:00",
				     "25:00:00",
				     "14:31 pm",
				     "2027-01-04T",
				     "2027-01-04 14",
				     "1969-12-31 12:00",
				     "todays",
				     "tomorrow",
				     "ago",
				     "a ago",
				     "+1h",
				     "04.01.2027 14:31",
				     "04/01/2027 14:31",
				     "2027014T143155",
				     "Jan 14:10:20",
				     "monday",
				     "1799069515",
				     "@",
				     "[",
				     "14:60",
				     "14:3",
				     "14:31:60"};
	for (size_t i = 0; i < ARRAY_COUNT(wrong); i++)
		refused(BERLIN, wrong[i], "is not a time");
}

TEST(what_has_several_meanings_or_none_is_refused_with_the_reason)
{
	refused(BERLIN, "14:31 IST", "IST can be UTC+01:00 or UTC+02:00 or UTC+05:30");
	refused(BERLIN, "2027-01-04 14:31 CEST", "the clocks here showed CET then");
	refused(BERLIN, "14h", "a time of day or a duration");
	refused(BERLIN, "1m ago", "minutes or months");
	refused(BERLIN, "yesterday", "a whole day");
	refused(BERLIN, "2027-01-04", "a whole day");
	refused(BERLIN, "2027-02-30 14:31", "a day that its month does not have");
	refused(BERLIN, "Tue Jan 4 14:31", "wrong weekday for 2027-01-04");
	refused(BERLIN, "@1799069515000", "not milliseconds");
	refused(BERLIN, "9999-01-04 14:31", "too far");
	const char *const zones[] = {"14:31 x",		"14:31 Europe",	 "14:31 zone.tab", "14:31 localtime",
				     "14:31 +0100 EST", "2:31 +0100 pm", "14:31.5"};
	for (size_t i = 0; i < ARRAY_COUNT(zones); i++)
		refused(BERLIN, zones[i], "unknown time zone");
	refused("Europe/Berln", "14:31", "$TZ");
	refused("UTC+2", "14:31", "$TZ");
	CHECK_STR(parsed("Europe/Berln", "14:31 UTC"), "2027-01-04 14:31:00 UTC");
	CHECK_STR(parsed("Asia/Kolkata", "2027-01-04 14:31 IST"), "2027-01-04 09:01:00 UTC");
}

TEST(a_list_begins_at_the_earliest_meaning)
{
	CHECK_STR(parsed_for(MOMENT_SINCE, BERLIN, "today"), "2027-01-04 23:00:00 UTC");
	CHECK_STR(parsed_for(MOMENT_SINCE, BERLIN, "2027-01-04 UTC"), "2027-01-04 00:00:00 UTC");
	CHECK_STR(parsed_for(MOMENT_SINCE, BERLIN, "2026-10-25 02:30"), "2026-10-25 00:30:00 UTC");
	CHECK_STR(parsed_for(MOMENT_SINCE, BERLIN, "2026-03-29 02:30"), "2026-03-29 00:30:00 UTC");
	CHECK_STR(parsed_for(MOMENT_SINCE, BERLIN, "1h"), "2027-01-04 22:30:00 UTC");
	CHECK_STR(parsed_for(MOMENT_SINCE, BERLIN, "10m"), "2027-01-04 23:20:00 UTC");
}

TEST(a_change_of_the_clocks_gives_both_meanings_and_a_zone_chooses)
{
	refused(BERLIN, "2026-10-25 02:30",
		"put back; write '2026-10-25 02:30:00 CEST' or '2026-10-25 02:30:00 CET'");
	refused("UTC0", "2026-10-25 02:30 Europe/Berlin",
		"put back; write '2026-10-25 00:30:00 UTC' or '2026-10-25 01:30:00 UTC'");
	CHECK_STR(parsed(BERLIN, "2026-10-25 02:30 CEST"), "2026-10-25 00:30:00 UTC");
	CHECK_STR(parsed(BERLIN, "2026-10-25 02:30 cet"), "2026-10-25 01:30:00 UTC");
	CHECK_STR(parsed(BERLIN, "2026-10-25 03:00"), "2026-10-25 02:00:00 UTC");
	refused(BERLIN, "2026-03-29 02:30",
		"put forward; write '2026-03-29 01:30:00 CET' or '2026-03-29 03:30:00 CEST'");
	CHECK_STR(parsed(BERLIN, "2026-03-29 01:59:59"), "2026-03-29 00:59:59 UTC");
}

TEST(a_chosen_zone_is_a_name_or_an_offset_to_the_east)
{
	const char *const shown[][2] = {{"UTC+2", "2027-01-05 01:30:00 +0200"},
					{"-03:30", "2027-01-04 20:00:00 -0330"},
					{"utc", "2027-01-04 23:30:00 UTC"},
					{"asia/kolkata", "2027-01-05 05:00:00 IST"}};
	for (size_t i = 0; i < ARRAY_COUNT(shown); i++) {
		CHECK_OK(moment_zone_set(shown[i][0]));
		CHECK_STR(moment_format(NOW_NS, (char[MOMENT_SIZE]){}), shown[i][1]);
	}
	CHECK(moment_zone_set("Europe") != 0 && moment_zone_set("Berlin2") != 0);
}

TEST(every_time_that_is_shown_reads_back_as_itself)
{
	const char *const zones[] = {BERLIN,  LORD_HOWE, "EST5EDT,M3.2.0,M11.1.0", "AMT4", "UTC0",
				     "UTC+2", "Nowhere"};
	char text[MOMENT_SIZE];
	struct moment m;
	for (size_t i = 0; i < ARRAY_COUNT(zones); i++) {
		setenv("TZ", zones[i], 1);
		for (uint64_t at = NOW_NS - 366 * 86400 * NS_PER_S; at < NOW_NS; at += 1790250 * NS_PER_MS)
			CHECK(moment_parse(moment_format(at, text), MOMENT_POINT, NOW_NS, &m) ==
				      MOMENT_EXACT &&
			      m.wall_ns == at);
	}
}

TEST(what_a_machine_in_any_zone_logs_is_right_there_and_never_misread_elsewhere)
{
	char line[256], zone[64], text[64];
	size_t count = 0;
	struct moment m;
	FILE *table = fopen("/usr/share/zoneinfo/zone.tab", "re");
	CHECK(table);
	while (fgets(line, sizeof(line), table)) {
		if (*line == '#' || sscanf(line, "%*s %*s %63s", zone) != 1)
			continue;
		for (uint64_t at = NOW_NS - 180 * 86400 * NS_PER_S; at <= NOW_NS;
		     at += 180 * 86400 * NS_PER_S, count++) {
			setenv("TZ", zone, 1);
			tzset();
			strftime(text, sizeof(text), "%a %b %e %T %Z %Y",
				 localtime_r(&(time_t){(time_t)(at / NS_PER_S)}, &(struct tm){}));
			CHECK(moment_parse(text, MOMENT_POINT, NOW_NS, &m) == MOMENT_EXACT &&
			      m.wall_ns == at);
			setenv("TZ", "UTC0", 1);
			if (moment_parse(text, MOMENT_POINT, NOW_NS, &m) == MOMENT_EXACT)
				CHECK_EQ(m.wall_ns, at);
			else
				refused("UTC0", text, "is ambiguous");
		}
	}
	fclose(table);
	CHECK(count > 600);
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
