/* retention_test.c: what each rule keeps, and what none may delete. */
#include "control/schedule/retention.h"

#include "base/prng.h"
#include "base/test.h"
#include "base/text.h"

#define ITEMS_MAX 1000u
#define DAY_0_S	  (date_days(2026, 1, 1) * S_PER_DAY) /* a Thursday */

static struct retained items[ITEMS_MAX];
static size_t count;
static struct zone zone;

/* One item at 22:00 UTC of each of these days. */
static void days_add(int first, int last)
{
	for (int day = first; day <= last; day++)
		items[count++] = (struct retained){.slot_s = DAY_0_S + day * S_PER_DAY + 22 * S_PER_HOUR};
}

static void apply(struct retention r, int day)
{
	struct cron c;
	char message[CRON_MESSAGE_SIZE];
	CHECK_OK(cron_parse("0 22 * * *", &c, message));
	retention_apply(&r, &c, &zone, DAY_0_S + day * S_PER_DAY + 22 * S_PER_HOUR, items, count);
}

static void kept_check(struct retention r, int day, const char *wanted)
{
	struct text kept = {0};
	apply(r, day);
	for (size_t i = 0; i < count; i++)
		if (items[i].is_kept)
			text_printf(&kept, "%s%d", kept.len_bytes ? " " : "",
				    (int)((items[i].slot_s - DAY_0_S) / S_PER_DAY));
	CHECK_STR(text_get(&kept), wanted);
	text_free(&kept);
}

#define KEEP(...) ((struct retention){{__VA_ARGS__}})

TEST(each_rule_keeps_the_newest_of_its_periods_and_rules_add_up)
{
	count = 0;
	days_add(0, 400);
	kept_check(KEEP([KEEP_LAST] = 2), 400, "400 399");
	kept_check(KEEP([KEEP_HOURLY] = 2, [KEEP_DAILY] = 3), 400, "400 399 398");
	kept_check(KEEP([KEEP_WEEKLY] = 3), 400, "400 395 388");
	kept_check(KEEP([KEEP_MONTHLY] = 4), 400, "400 395 364 333");
	kept_check(KEEP([KEEP_LAST] = 2, [KEEP_YEARLY] = 5), 400, "400 399 364");
	kept_check(KEEP([KEEP_WITHIN_S] = 3 * S_PER_DAY), 400, "400 399 398");
	zone.first_offset_s = 3 * S_PER_HOUR; /* 22:00 UTC is on the next day there */
	kept_check(KEEP([KEEP_YEARLY] = 2), 400, "400 363");
	zone.first_offset_s = 0;
}

TEST(without_a_rule_everything_is_kept)
{
	count = 0;
	days_add(0, 3);
	kept_check(KEEP(0), 3, "3 2 1 0");
}

TEST(neither_an_outage_nor_a_clock_far_ahead_expires_anything)
{
	count = 0;
	days_add(0, 5);
	days_add(3650, 3651);
	kept_check(KEEP([KEEP_WITHIN_S] = 5 * S_PER_DAY), 3651, "3651 3650 5 4 3");
}

TEST(what_a_wrong_clock_dated_ahead_does_not_displace_the_real_ones)
{
	count = 0;
	days_add(0, 5);
	days_add(3650, 3651);
	kept_check(KEEP([KEEP_LAST] = 2), 5, "3651 3650 5 4");
}

TEST(damaged_backups_do_not_displace_good_ones)
{
	count = 0;
	days_add(0, 5);
	items[1].is_damaged = items[4].is_damaged = items[5].is_damaged = true;
	kept_check(KEEP([KEEP_LAST] = 2), 5, "5 4 3 2");
	kept_check(KEEP([KEEP_WITHIN_S] = 1), 5, "5 4 3");
}

TEST(damaged_ones_do_not_pile_up)
{
	count = 0;
	days_add(0, 9);
	for (size_t i = 2; i < count; i++)
		items[i].is_damaged = true;
	kept_check(KEEP([KEEP_LAST] = 4), 9, "9 8 7 6 1 0");
}

TEST(no_rules_ever_delete_the_last_good_one)
{
	struct prng rng;
	prng_seed(&rng, 1);
	for (unsigned round = 0; round < 5000; round++) {
		struct retention r;
		for (enum keep_rule rule = 0; rule < KEEP_RULES; rule++)
			r.keep[rule] = prng_below(&rng, 4) ? 0 : prng_below(&rng, 3);
		int last_good = -1, day = 0, now = (int)prng_below(&rng, 600);
		for (count = 0; count < 12; day += 1 + (int)prng_below(&rng, 90)) {
			days_add(day, day);
			items[count - 1].is_damaged = prng_below(&rng, 2);
			last_good = !items[count - 1].is_damaged && day <= now ? (int)count - 1 : last_good;
		}
		apply(r, now);
		CHECK(last_good < 0 || items[count - 1 - (size_t)last_good].is_kept);
	}
}
