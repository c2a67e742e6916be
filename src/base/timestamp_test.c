/* timestamp_test.c: RFC 3339 and offsets from UTC. */
#include "base/timestamp.h"

#include "base/test.h"

static int64_t ms_of(const char *text, enum timestamp_zone zone)
{
	struct timestamp t;
	return timestamp_parse(text, zone, &t) ? t.seconds * 1000 + t.fraction_ns / 1000000 : -1;
}

TEST(a_timestamp_has_any_offset_and_any_fraction)
{
	CHECK_EQ(ms_of("1970-01-02T00:00:00Z", TIMESTAMP_NEEDS_ZONE), 86400000);
	CHECK_EQ(ms_of("1970-01-02T05:30:00.25+05:30", TIMESTAMP_NEEDS_ZONE), 86400250);
	CHECK_EQ(ms_of("1970-01-01T23:00:00.0019999999999-01:00", TIMESTAMP_DEFAULTS_TO_UTC), 86400001);
	CHECK_EQ(ms_of("9999-12-31T23:59:59Z", TIMESTAMP_NEEDS_ZONE), 253402300799000);
	CHECK_EQ(ms_of("1970-01-02T00:00:00", TIMESTAMP_DEFAULTS_TO_UTC), 86400000);
	CHECK_EQ(ms_of("1970-01-02T00:00:00", TIMESTAMP_NEEDS_ZONE), -1);
}

TEST(nothing_else_is_a_timestamp)
{
	const char *const wrong[] = {"",
				     "2026-02-30T00:00:00Z",
				     "2026-1-31T02:00:00Z",
				     "2026-01-31 02:00:00Z",
				     "2026-01-31T02:00Z",
				     "2026-01-31T02:00:00.Z",
				     "2026-01-31T02:00:00Z ",
				     "1969-12-31T23:59:59Z"};
	for (size_t i = 0; i < ARRAY_COUNT(wrong); i++)
		CHECK_EQ(ms_of(wrong[i], TIMESTAMP_DEFAULTS_TO_UTC), -1);
}

TEST(an_offset_counts_eastwards)
{
	const char *const two_hours[] = {"+2", "+02", "+0200", "+02:00", "UTC+2", "gmt+2:00", "UTC +02"};
	const char *const wrong[] = {"",     "2",    "+",   "+ 2",    "+200", "+530",
				     "+2:0", "+5.5", "+15", "+02:60", "UTC2", "CET+1"};
	int32_t offset_s;
	for (size_t i = 0; i < ARRAY_COUNT(two_hours); i++)
		CHECK(utc_offset_parse(two_hours[i], &offset_s) && offset_s == 7200);
	CHECK(utc_offset_parse("UTC-3:30", &offset_s) && offset_s == -12600);
	for (size_t i = 0; i < ARRAY_COUNT(wrong); i++)
		CHECK(!utc_offset_parse(wrong[i], &offset_s));
}
