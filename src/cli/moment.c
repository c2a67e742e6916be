/* moment.c: see moment.h. */
#include "cli/moment.h"

#include "base/quantity.h"

#include <stdio.h>
#include <strings.h>
#include <time.h>

#define DAY_S 86400

/* Each of these returns what follows its part of the text, or NULL if that is not there. */

static const char *word_skip(const char *text, const char *word)
{
	return strncasecmp(text, word, strlen(word)) == 0 ? text + strlen(word) : NULL;
}

/* *day_s is its midnight as if the zone were UTC. */
static const char *date_take(const char *text, time_t *day_s)
{
	struct tm t = {0};
	const char *rest = strptime(text, "%Y-%m-%d", &t);
	const int day = t.tm_mday;
	*day_s = timegm(&t); /* February 30 becomes a day in March */
	return rest && t.tm_mday == day && t.tm_year < 500 ? rest : NULL;
}

/* 14:31[:55[.123]] [am|pm] */
static const char *clock_take(const char *text, uint64_t *since_midnight_ns)
{
	struct tm t = {0};
	uint64_t fraction_ns = 0;
	const char *at = strptime(text, "%H:%M", &t);
	if (at && *at == ':')
		at = strptime(at + 1, "%S", &t);
	if (!at)
		return NULL;
	if (*at == '.')
		for (uint64_t place_ns = NS_PER_S / 10; *++at >= '0' && *at <= '9'; place_ns /= 10)
			fraction_ns += (uint64_t)(*at - '0') * place_ns;
	const char *half = at + (*at == ' ');
	if ((word_skip(half, "am") || word_skip(half, "pm")) && (!half[2] || half[2] == ' ')) {
		if (t.tm_hour < 1 || t.tm_hour > 12)
			return NULL;
		t.tm_hour = t.tm_hour % 12 + (word_skip(half, "pm") ? 12 : 0);
		at = half + 2;
	}
	*since_midnight_ns = (uint64_t)(t.tm_hour * 3600 + t.tm_min * 60 + t.tm_sec) * NS_PER_S + fraction_ns;
	return at;
}

static bool offset_parse(const char *zone, long *offset_s)
{
	struct tm t = {0};
	const bool is_utc = !strcasecmp(zone, "utc") || !strcasecmp(zone, "gmt") || !strcasecmp(zone, "z");
	const char *rest = is_utc ? "" : strptime(zone, "%z", &t);
	*offset_s = t.tm_gmtoff;
	return rest && !*rest;
}

/* When did local clocks show that? mktime() would hide that there are two answers, or none. `zone` is "", or a local zone's abbreviation. */
static enum moment_kind local_resolve(time_t shown_s, const char *zone, time_t meanings_s[2])
{
	bool is_right[2];
	for (int i = 0; i < 2; i++) { /* with the offsets of the day before and after */
		struct tm t;
		localtime_r(&(time_t){shown_s + (i ? DAY_S : -DAY_S)}, &t);
		meanings_s[i] = shown_s - t.tm_gmtoff;
		localtime_r(&meanings_s[i], &t);
		is_right[i] =
			meanings_s[i] + t.tm_gmtoff == shown_s && (!*zone || !strcasecmp(zone, t.tm_zone));
	}
	if (!is_right[0] && !is_right[1]) {
		const time_t later_s = meanings_s[0];
		meanings_s[0] = meanings_s[1];
		meanings_s[1] = later_s;
		return *zone ? MOMENT_INVALID : MOMENT_SKIPPED;
	}
	if (is_right[0] != is_right[1])
		meanings_s[is_right[0]] = meanings_s[is_right[1]];
	return meanings_s[0] == meanings_s[1] ? MOMENT_EXACT : MOMENT_REPEATED;
}

static enum moment_kind calendar_parse(const char *text, time_t now_s, uint64_t meanings_ns[2])
{
	time_t day_s, meanings_s[2];
	uint64_t clock_ns = 0;
	struct tm now;
	long offset_s = 0;
	const char *at = date_take(text, &day_s), *yesterday = word_skip(text, "yesterday");
	const bool has_date = at != NULL;
	if (!has_date)
		at = yesterday ? yesterday : word_skip(text, "today");
	if (at && *at && strchr(" Tt", *at))
		text = clock_take(at + (word_skip(at, " at ") ? 4 : 1), &clock_ns);
	else
		text = at ? at : clock_take(text, &clock_ns);
	if (!text)
		return MOMENT_INVALID;
	const char *zone = text + (*text == ' ');
	const bool has_offset = *zone && offset_parse(zone, &offset_s);
	if (!has_date) { /* the day is that of the same zone as the time */
		localtime_r(&now_s, &now);
		day_s = ((now_s + (has_offset ? offset_s : now.tm_gmtoff)) / DAY_S - (yesterday != NULL)) *
			DAY_S;
	}
	const time_t shown_s = day_s + (time_t)(clock_ns / NS_PER_S);
	meanings_s[0] = meanings_s[1] = shown_s - offset_s;
	const enum moment_kind kind = has_offset ? MOMENT_EXACT : local_resolve(shown_s, zone, meanings_s);
	for (int i = 0; i < 2; i++)
		meanings_ns[i] = (uint64_t)meanings_s[i] * NS_PER_S + clock_ns % NS_PER_S;
	return meanings_s[0] < 0 ? MOMENT_INVALID : kind;
}

enum moment_kind moment_parse(const char *text, uint64_t now_ns, uint64_t meanings_ns[2])
{
	char value[96];
	struct quantity q;
	tzset();
	text_value_trim(value, sizeof(value), text);
	const enum moment_kind kind = calendar_parse(value, (time_t)(now_ns / NS_PER_S), meanings_ns);
	if (kind != MOMENT_INVALID)
		return kind;
	const size_t len = strlen(value);
	if (len > 4 && strcasecmp(value + len - 4, " ago") == 0)
		value[len - 4] = '\0';
	const char *duration = value + (*value == '-');
	const bool has_unit = duration[strspn(duration, "0123456789.")] != '\0';
	if (!has_unit ||
	    quantity_parse(duration, (struct quantity_form){QUANTITY_DURATION, 0, UINT64_MAX}, &q) != 0)
		return MOMENT_INVALID;
	meanings_ns[0] = meanings_ns[1] = now_ns - u64_min(q.value, now_ns);
	return MOMENT_EXACT;
}

char *moment_format(uint64_t wall_ns, char *text)
{
	const unsigned ms = (unsigned)(wall_ns / NS_PER_MS % 1000);
	struct tm t;
	tzset();
	localtime_r(&(time_t){(time_t)(wall_ns / NS_PER_S)}, &t);
	size_t used = strftime(text, MOMENT_SIZE, "%Y-%m-%d %H:%M:%S", &t);
	if (ms)
		used += (size_t)snprintf(text + used, MOMENT_SIZE - used, ".%03u", ms);
	snprintf(text + used, MOMENT_SIZE - used, " %s", t.tm_zone);
	return text;
}

void moments_localize(struct text *out, const char *message)
{
	enum { LEN = sizeof("2026-01-31T02:00:00.000Z") - 1 };
	char time[MOMENT_SIZE];
	uint64_t wall_ns[2];
	while (*message) {
		snprintf(time, LEN + 1, "%s", message);
		const bool is_time = strlen(time) == LEN && time[4] == '-' && time[LEN - 1] == 'Z' &&
				     *time != ' ' && calendar_parse(time, 0, wall_ns) == MOMENT_EXACT;
		if (is_time)
			text_add(out, moment_format(*wall_ns, time));
		else
			text_add_bytes(out, message, 1);
		message += is_time ? LEN : 1;
	}
}
