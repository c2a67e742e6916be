/* cron.c: see cron.h. */
#include "control/schedule/cron.h"

#include "base/text.h"

#include <ctype.h>
#include <stdarg.h>
#include <stdio.h>
#include <strings.h>

#define ALL_HOURS ((1u << 24) - 1)

static const char *const months[] = {"january",	 "february", "march",  "april",	    "may",
				     "june",	 "july",     "august", "september", "october",
				     "november", "december", NULL};
static const char *const weekdays[] = {"sunday",   "monday", "tuesday",	 "wednesday",
				       "thursday", "friday", "saturday", NULL};

static const struct field_form {
	const char *name, *values;
	int least, most;
	int cycle;		  /* how many values there are: 7 is Sunday again */
	const char *const *names; /* from `least` on */
} forms[CRON_FIELDS] = {
	{"minute", "0 to 59", 0, 59, 60},
	{"hour", "0 to 23", 0, 23, 24},
	{"day of the month", "1 to 31", 1, 31, 31},
	{"month", "1 to 12, or jan to dec", 1, 12, 12, months},
	{"day of the week", "0 to 7, or sun to sat", 0, 7, 7, weekdays},
};

static const struct {
	const char *name, *fields;
} shorthands[] = {{"hourly", "0 * * * *"},  {"daily", "0 0 * * *"},   {"midnight", "0 0 * * *"},
		  {"weekly", "0 0 * * 0"},  {"monthly", "0 0 1 * *"}, {"yearly", "0 0 1 1 *"},
		  {"annually", "0 0 1 1 *"}};

/* ---- parsing ---- */

OX_PRINTF(2, 3) static int refuse(char *message, const char *format, ...)
{
	va_list args;
	va_start(args, format);
	vsnprintf(message, CRON_MESSAGE_SIZE, format, args);
	va_end(args);
	return OXE_INVAL;
}

/* -1: it is none. */
static int number_of(const char *text)
{
	size_t digits = strspn(text, "0123456789");
	return digits && digits <= 4 && !text[digits] ? (int)strtol(text, NULL, 10) : -1;
}

static int value_read(const struct field_form *f, const char *text, int *out, char *message)
{
	*out = number_of(text);
	for (int i = 0; f->names && f->names[i]; i++)
		if (strlen(text) >= 3 && text_has_prefix_any_case(f->names[i], text))
			*out = f->least + i;
	if (*out >= f->least && *out <= f->most)
		return 0;
	bool is_quartz =
		strchr(text, '#') || (*text && strlen(text) <= 3 && strchr("LW", text[strlen(text) - 1]));
	return refuse(message, "the %s must be %s; got \"%.40s\"%s", f->name, f->values, text,
		      is_quartz ? " (L, W and # are not supported)" : "");
}

/* "*", "5", "mon-fri" or "22-2", with or without "/STEP". Cuts `item` up. */
static int item_read(const struct field_form *f, char *item, uint64_t *set, char *message)
{
	char *slash = strchr(item, '/');
	int first = f->least, last = f->least + f->cycle - 1, step = slash ? number_of(slash + 1) : 1;
	if (step < 1 || step > f->cycle)
		return refuse(message, "a step of the %s must be 1 to %d; got \"%.40s\"", f->name, f->cycle,
			      item);
	if (slash)
		*slash = '\0';
	if (strcmp(item, "*") != 0 && strcmp(item, "?") != 0) {
		char *dash = *item ? strchr(item + 1, '-') : NULL;
		if (dash)
			*dash = '\0';
		if (value_read(f, item, &first, message) || (dash && value_read(f, dash + 1, &last, message)))
			return OXE_INVAL;
		if (!dash && !slash)
			last = first;
	}
	if (last < first)
		last += f->cycle;
	for (int value = first; value <= last; value += step)
		*set |= (uint64_t)1 << (f->least + (value - f->least) % f->cycle);
	return 0;
}

static bool has(const struct cron *c, enum cron_field field, int value)
{
	return c->sets[field] >> value & 1;
}

static bool matches_some_day(const struct cron *c)
{
	static const int lengths[] = {31, 29, 31, 30, 31, 30, 31, 31, 30, 31, 30, 31};
	for (int month = 1; month <= 12; month++)
		if (has(c, CRON_MONTH, month) && __builtin_ctzll(c->sets[CRON_DAY]) <= lengths[month - 1])
			return true;
	return c->takes_either_day;
}

static int fields_read(char *text, struct cron *out, char *message)
{
	char *fields[CRON_FIELDS], *rest;
	unsigned count = 0;
	for (char *field = strtok_r(text, " ", &rest); field; field = strtok_r(NULL, " ", &rest))
		if (count++ < CRON_FIELDS)
			fields[count - 1] = field;
	if (count != CRON_FIELDS)
		return refuse(message,
			      "it needs 5 fields (minute, hour, day of the month, month, day of the week), "
			      "and has %u%s",
			      count,
			      count > CRON_FIELDS ? "; there is none for seconds, years or a command" : "");
	out->takes_either_day = !strchr("*?", *fields[CRON_DAY]) && !strchr("*?", *fields[CRON_WEEKDAY]);
	for (unsigned i = 0; i < CRON_FIELDS; i++)
		while (fields[i])
			if (item_read(&forms[i], strsep(&fields[i], ","), &out->sets[i], message) != 0)
				return OXE_INVAL;
	return matches_some_day(out) ? 0 : refuse(message, "none of its months has such a day");
}

int cron_parse(const char *text, struct cron *out, char message[CRON_MESSAGE_SIZE])
{
	char fields[CRON_TEXT_SIZE];
	size_t len = 0;
	*out = (struct cron){0};
	if (!text_value_trim(out->text, sizeof(out->text), text))
		return refuse(message, "it is longer than %u characters", CRON_TEXT_SIZE - 1);
	if (text_has_prefix_any_case(out->text, "CRON_TZ=") || text_has_prefix_any_case(out->text, "TZ="))
		return refuse(message, "give the time zone separately, with --time-zone");
	for (size_t i = 0; i < ARRAY_COUNT(shorthands); i++) {
		if (strcasecmp(out->text + (*out->text == '@'), shorthands[i].name) == 0) {
			snprintf(fields, sizeof(fields), "%s", shorthands[i].fields);
			return fields_read(fields, out, message);
		}
	}
	if (*out->text == '@')
		return refuse(message,
			      "the shorthands are @hourly, @daily, @weekly, @monthly and @yearly; for an "
			      "interval write '*/15 * * * *' or '0 */6 * * *'");
	for (const char *p = out->text; *p; p++) /* "1, 15" is one field */
		if (*p != ' ' || !len || p[-1] != ',')
			fields[len++] = *p;
	fields[len] = '\0';
	return fields_read(fields, out, message);
}

/* ---- times ---- */

/* The first local time that matches, at or after from_s. */
static int64_t local_match(const struct cron *c, int64_t from_s)
{
	int64_t from_minutes = floor_div(from_s + S_PER_MINUTE - 1, S_PER_MINUTE);
	int64_t days = floor_div(from_minutes, S_PER_DAY / S_PER_MINUTE);
	for (int minute = (int)(from_minutes - days * 24 * 60);; days++, minute = 0) {
		struct date d = date_of_days(days);
		int day_matches = has(c, CRON_DAY, d.day) + has(c, CRON_WEEKDAY, d.weekday);
		if (!has(c, CRON_MONTH, d.month)) {
			days = date_days(d.year + d.month / 12, d.month % 12 + 1, 1) - 1;
			continue;
		}
		for (; day_matches >= (c->takes_either_day ? 1 : 2) && minute < 24 * 60; minute++)
			if (has(c, CRON_HOUR, minute / 60) && has(c, CRON_MINUTE, minute % 60))
				return days * S_PER_DAY + minute * S_PER_MINUTE;
	}
}

int64_t cron_next(const struct cron *c, const struct zone *z, int64_t after_s)
{
	bool names_hours = c->sets[CRON_HOUR] != ALL_HOURS;
	struct zone_period p = zone_period_at(z, after_s);
	for (int64_t from_s = after_s + 1;; from_s = p.begin_s) {
		int64_t local_s = from_s + p.offset_s;
		int64_t unseen_s = p.begin_s + zone_period_at(z, p.begin_s - 1).offset_s;
		local_s = local_match(c, names_hours && unseen_s > local_s ? unseen_s : local_s);
		if (local_s - p.offset_s < p.end_s || p.end_s > 2 * TIME_MAX_S)
			return local_s - p.offset_s;
		p = zone_period_at(z, p.end_s);
		bool is_in_gap = local_s < p.begin_s + p.offset_s;
		if (names_hours && is_in_gap)
			return p.begin_s;
	}
}

int64_t cron_latest(const struct cron *c, const struct zone *z, int64_t now_s)
{
	/* Searches for the last time that has a run between it and now. */
	int64_t low_s = now_s - S_PER_MINUTE, high_s = now_s;
	while (cron_next(c, z, low_s) > now_s && low_s > -TIME_MAX_S)
		low_s -= now_s - low_s;
	while (high_s - low_s > 1) {
		int64_t middle_s = low_s + (high_s - low_s) / 2;
		*(cron_next(c, z, middle_s) <= now_s ? &low_s : &high_s) = middle_s;
	}
	return high_s;
}
