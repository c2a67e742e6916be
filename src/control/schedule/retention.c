/* retention.c: see retention.h. */
#include "control/schedule/retention.h"

#define DAMAGED_KEPT 3 /* whatever the rules say, if they are newer than the last good one */

const char *keep_rule_name(enum keep_rule rule)
{
	static const char *const names[KEEP_RULES] = {"keep_last",    "keep_hourly",  "keep_daily",
						      "keep_weekly",  "keep_monthly", "keep_yearly",
						      "keep_within_s"};
	return names[rule];
}

bool retention_keeps_all(const struct retention *r)
{
	return memcmp(r, &(struct retention){0}, sizeof(*r)) == 0;
}

static int newest_first(const void *a, const void *b)
{
	int64_t a_s = ((const struct retained *)a)->slot_s, b_s = ((const struct retained *)b)->slot_s;
	return (a_s < b_s) - (a_s > b_s);
}

/* A number for the hour, day ... that a time is in. */
static int64_t period_of(enum keep_rule rule, const struct zone *z, int64_t utc_s)
{
	int32_t offset_s = zone_period_at(z, utc_s).offset_s;
	int64_t days = floor_div(utc_s + offset_s, S_PER_DAY);
	struct date d = date_of_days(days);
	switch (rule) {
	case KEEP_HOURLY: /* when it began, so that a repeated hour is two */
		return floor_div(utc_s + offset_s, S_PER_HOUR) * S_PER_HOUR - offset_s;
	case KEEP_DAILY:
		return days;
	case KEEP_WEEKLY: /* its Monday */
		return days - (d.weekday + 6) % 7;
	case KEEP_MONTHLY:
		return days - d.day;
	case KEEP_YEARLY:
		return d.year;
	default:
		return utc_s;
	}
}

void retention_apply(const struct retention *r, const struct cron *c, const struct zone *z, int64_t slot_s,
		     struct retained *items, size_t count)
{
	struct rule_use {
		uint64_t count;
		int64_t last_period;
	} good[KEEP_WITHIN_S] = {0}, damaged[KEEP_WITHIN_S] = {0};
	uint64_t age_s = 0, damaged_count = 0;
	const struct retained *newer = NULL;
	bool has_good = false;
	if (count)
		qsort(items, count, sizeof(*items), newest_first);
	for (size_t i = 0; i < count; i++) {
		struct retained *item = &items[i];
		item->is_kept = retention_keeps_all(r) || !has_good;
		if (item->slot_s > slot_s)
			continue;
		if (item->is_damaged && ++damaged_count > DAMAGED_KEPT)
			item->is_kept = retention_keeps_all(r);
		if (newer && age_s < r->keep[KEEP_WITHIN_S])
			age_s += u64_min((uint64_t)(newer->slot_s - item->slot_s),
					 (uint64_t)(cron_next(c, z, item->slot_s) - item->slot_s));
		item->is_kept |= age_s < r->keep[KEEP_WITHIN_S];
		for (enum keep_rule rule = KEEP_LAST; rule < KEEP_WITHIN_S; rule++) {
			int64_t period = period_of(rule, z, item->slot_s);
			struct rule_use *own = item->is_damaged ? &damaged[rule] : &good[rule];
			if (good[rule].count == r->keep[rule] ||
			    (good[rule].count && period == good[rule].last_period) ||
			    own->count == r->keep[rule] || (own->count && period == own->last_period))
				continue;
			item->is_kept = true;
			*own = (struct rule_use){own->count + 1, period};
		}
		has_good |= !item->is_damaged;
		newer = item;
	}
}
