/* quantity_test.c: what people may type for a size, a rate, a count or a duration, and what is refused. */
#include "base/quantity.h"

#include "base/size.h"
#include "base/test.h"

#define SECOND NS_PER_S
#define HOUR   (3600 * NS_PER_S)

struct example {
	const char *text;
	uint64_t value;
};

static struct quantity last;

static int parse(enum quantity_kind kind, const char *text)
{
	return quantity_parse(text, (struct quantity_form){kind, 0, UINT64_MAX}, &last);
}

static void check_examples(enum quantity_kind kind, const struct example *examples, size_t count)
{
	for (size_t i = 0; i < count; i++) {
		if (parse(kind, examples[i].text) != 0)
			CHECK_STR(last.message, "");
		if (last.value != examples[i].value)
			CHECK_STR(examples[i].text, "a text with the expected value");
	}
}

static void check_refused(enum quantity_kind kind, const char *const *texts, size_t count)
{
	for (size_t i = 0; i < count; i++) {
		if (parse(kind, texts[i]) != OXE_INVAL)
			CHECK_STR(texts[i], "a text that is refused");
	}
}

TEST(size_units_are_powers_of_1024_however_they_are_spelled)
{
	static const struct example examples[] = {{"0", 0},
						  {"4096", 4096},
						  {"4096B", 4096},
						  {"1K", KiB},
						  {"512MiB", 512 * MiB},
						  {"512 mib", 512 * MiB},
						  {"10g", 10 * GiB},
						  {"3P", 3072 * TiB},
						  {"10Gi", 10 * GiB},
						  {"10GB", 10 * GiB},
						  {"10 Gb", 10 * GiB},
						  {" 10  GiB\r\n", 10 * GiB},
						  {"'10G'", 10 * GiB},
						  {"10\xc2\xa0GiB", 10 * GiB},
						  {"2 gigabytes", 2 * GiB},
						  {"512 bytes", 512},
						  {"1e9", 1000000000},
						  {"1.5E+9", 1500000000},
						  {"1E", MiB * TiB},
						  {"1,073,741,824", GiB},
						  {"1_000", 1000},
						  {"4,096", 4096},
						  {"010M", 10 * MiB}};
	check_examples(QUANTITY_SIZE, examples, ARRAY_COUNT(examples));
}

TEST(a_fraction_is_exact_to_the_byte)
{
	static const struct example examples[] = {
		{"1.5T", TiB + 512 * GiB},
		{"0.5K", 512},
		{"1.1G", 1181116006},
		{"0.000000001G", 1},
		{".5G", 512 * MiB},
		{"1,5G", 1536 * MiB},
		{"0,125G", 128 * MiB},
		{"4096.0", 4096},
		{"1.50000000000000000000000000000000000000000001G", 1536 * MiB}};
	check_examples(QUANTITY_SIZE, examples, ARRAY_COUNT(examples));
}

TEST(the_largest_size_is_read_and_one_more_is_out_of_range)
{
	CHECK_OK(parse(QUANTITY_SIZE, "18446744073709551615"));
	CHECK(last.value == UINT64_MAX);
	CHECK_OK(parse(QUANTITY_SIZE, "16383.999P"));
	CHECK(last.value > (uint64_t)16383 << 50);
	CHECK_ERR(parse(QUANTITY_SIZE, "18446744073709551616"), OXE_RANGE);
	CHECK_ERR(parse(QUANTITY_SIZE, "999999999999999999999999999999999999999999999P"), OXE_RANGE);
	CHECK_ERR(parse(QUANTITY_SIZE, "16384P"), OXE_RANGE);
	CHECK_ERR(parse(QUANTITY_SIZE, "1e99999999999"), OXE_RANGE);
}

TEST(what_is_not_a_size_is_refused)
{
	static const char *const bad[] = {"",	   " ",	    "G",      "-1",	"+1G",	 "1.5",	   "1.5B",
					  "1..5G", "1iB",   "0x1",    "1.1.1G", "1GiBs", "1,500G", "10G/s",
					  "50%",   "1G 5M", "10Gbit", "'10G",	"none"};
	check_refused(QUANTITY_SIZE, bad, ARRAY_COUNT(bad));
}

TEST(a_size_that_is_shown_reads_back_within_its_rounding)
{
	for (uint64_t bytes = 1; bytes < 1024 * TiB; bytes = bytes * 3 + 7) {
		char text[SIZE_TEXT_MAX];
		CHECK_OK(parse(QUANTITY_SIZE, size_format(bytes, text)));
		CHECK((last.value > bytes ? last.value - bytes : bytes - last.value) <= bytes / 16);
	}
}

TEST(rates_are_bytes_unless_they_say_bits)
{
	static const struct example examples[] = {{"200M", 200 * MiB},
						  {"200M/s", 200 * MiB},
						  {"100MB/s", 100 * MiB},
						  {"100 MiB/sec", 100 * MiB},
						  {"100MBps", 100 * MiB},
						  {"1mb", MiB},
						  {"1mb/s", MiB},
						  {"100Mbps", 12500000},
						  {"1Gbit/s", 125000000},
						  {"1gbit", 125000000},
						  {"1bit", 1},
						  {"4096 B/s", 4096},
						  {"none", 0},
						  {"Unlimited", 0}};
	static const char *const bad[] = {"100Mb/s", "1G/h", "/s", "fast"};
	check_examples(QUANTITY_RATE, examples, ARRAY_COUNT(examples));
	check_refused(QUANTITY_RATE, bad, ARRAY_COUNT(bad));
}

TEST(counts_are_decimal_and_whole)
{
	static const struct example iops[] = {
		{"5k", 5000},		{"10k IOPS", 10000}, {"1.5K", 1500},  {"10,000", 10000},
		{"10,000 iops", 10000}, {"500/s", 500},	     {"1M", 1000000}, {"none", 0}};
	static const struct example percents[] = {{"70", 70}, {"200%", 200}, {"+150 %", 150}};
	static const char *const bad[] = {"0.5", "1m", "3 replicas", "5kB", "none", "-0"};
	check_examples(QUANTITY_IOPS, iops, ARRAY_COUNT(iops));
	check_examples(QUANTITY_PERCENT, percents, ARRAY_COUNT(percents));
	check_refused(QUANTITY_COUNT, bad, ARRAY_COUNT(bad));
}

TEST(durations_are_read_as_go_systemd_and_strtod_write_them)
{
	static const struct example examples[] = {{"30", 30 * SECOND},
						  {"0.1", SECOND / 10},
						  {"5.", 5 * SECOND},
						  {"+1e1", 10 * SECOND},
						  {"30s", 30 * SECOND},
						  {"1m30s", 90 * SECOND},
						  {"1min 30sec", 90 * SECOND},
						  {"1.5h", 90 * (60 * SECOND)},
						  {"2 hours", 2 * HOUR},
						  {"1 day, 2 hours", 26 * HOUR},
						  {"90d", 2160 * HOUR},
						  {"1w", 168 * HOUR},
						  {"500ms", SECOND / 2},
						  {"5\xc2\xb5s", 5000},
						  {"01:30:00", 5400 * SECOND},
						  {"PT1M30S", 90 * SECOND},
						  {"1h0m0s", HOUR}};
	static const char *const bad[] = {"",	 "s",  "1m30", "1 2", "1M", "1:30",
					  "-5s", "5x", "inf",  "nan", "PT"};
	check_examples(QUANTITY_DURATION, examples, ARRAY_COUNT(examples));
	check_refused(QUANTITY_DURATION, bad, ARRAY_COUNT(bad));
	CHECK_ERR(parse(QUANTITY_DURATION, "300y 300y"), OXE_RANGE);
	CHECK_OK(quantity_parse("2", (struct quantity_form){QUANTITY_DURATION, 0, UINT64_MAX, 24 * HOUR},
				&last));
	CHECK_EQ(last.value, 48 * HOUR);
}

TEST(a_message_names_the_value_the_cause_and_an_accepted_form)
{
	CHECK_ERR(parse(QUANTITY_SIZE, "10X\033"), OXE_INVAL);
	CHECK_STR(last.message, "\"10X\\u001b\" is not a size: unknown unit \"X\\u001b\"; use a form like "
				"512M, 10GiB or 1.5T");
	CHECK_ERR(quantity_parse("1s", (struct quantity_form){QUANTITY_DURATION, 2 * SECOND, HOUR}, &last),
		  OXE_RANGE);
	CHECK_STR(last.message, "\"1s\" is too small: use 2s to 1h");
	CHECK_OK(parse(QUANTITY_SIZE, "10GB"));
	CHECK_STR(last.message, "\"10GB\" is read as 10 GiB (10737418240 bytes)");
	CHECK_OK(parse(QUANTITY_SIZE, "10GiB"));
	CHECK_STR(last.message, "");
}
