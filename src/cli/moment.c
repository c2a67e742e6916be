/*
 * moment.c: see moment.h.
 *
 * A text is a date, a clock and a zone, in that order. The parsers of GNU date and git take more forms, but guess at what has several meanings.
 */
#include "cli/moment.h"

#include "base/err.h"
#include "base/quantity.h"
#include "base/timestamp.h"
#include "control/schedule/zone.h"
#include "host/host_zone.h"

#include <ctype.h>
#include <stdarg.h>
#include <stdio.h>
#include <strings.h>
#include <time.h>

static constexpr size_t INPUT_SIZE = 128;
static constexpr int NO_YEAR = INT32_MIN;
static constexpr char DIGITS[] = "0123456789";

/* The first that fits counts. A weekday may come before it. Forms like 04/01/2027 are missing, because countries read them differently. */
static const struct date_form {
	const char *date;
	const char *clock_marks; /* one of them comes before the clock */
} date_forms[] = {
	{"%Y-%m-%d", " Tt"}, /* RFC 3339, systemd, PostgreSQL, Python, Go */
	{"%Y/%m/%d", " "},   /* nginx's error log, Go's log */
	{"%Y%m%d", "Tt"},    /* the names of backups */
	{"%d/%b/%Y", ": "},  /* the access logs of web servers */
	{"%d %b %Y", " "},   /* mail, HTTP, date */
	{"%b %d %Y", " "},   {"%b %d, %Y", " "}, {"%b %d", " "}, /* journalctl; date, whose year comes last */
	{"%d %b", " "},
};

/* Those of the IANA data, which is what programs print. A name with several meanings has a row for each. */
static const struct abbreviation {
	int minutes; /* east of UTC */
	const char *names;
} abbreviations[] = {
	{-660, "SST"},
	{-600, "HST"},
	{-540, "AKST HDT"},
	{-480, "AKDT PST"},
	{-420, "MST PDT"},
	{-360, "CST MDT"},
	{-300, "CDT CST EST"},
	{-240, "AST CDT EDT"},
	{-210, "NST"},
	{-180, "ADT"},
	{-150, "NDT"},
	{0, "GMT UTC WET"},
	{60, "BST CET IST WAT WEST"},
	{120, "CAT CEST EET IST SAST"},
	{180, "EAT EEST IDT MSK"},
	{300, "PKT"},
	{330, "IST"},
	{420, "WIB"},
	{480, "AWST CST HKT PST WITA"},
	{540, "JST KST WIT"},
	{570, "ACST"},
	{600, "AEST ChST"},
	{630, "ACDT"},
	{660, "AEDT"},
	{720, "NZST"},
	{780, "NZDT"},
};

/* What a text says, before its zone is known. */
struct written {
	struct tm date; /* tm_mday is 0 if it has none, and tm_wday -1 */
	bool is_yesterday, has_clock;
	int clock_s;
	long fraction_ns;
	const char *zone;
};

OX_PRINTF(2, 3) static enum moment_kind unclear(struct moment *out, const char *format, ...)
{
	va_list args;
	va_start(args, format);
	vsnprintf(out->reason, sizeof(out->reason), format, args);
	va_end(args);
	return MOMENT_UNCLEAR;
}

/* ---- the words. Each of these returns what follows its part of the text, or nullptr if that is not there ---- */

static const char *word_take(const char *text, const char *word)
{
	return text_has_prefix_any_case(text, word) ? text + strlen(word) : nullptr;
}

/* With the mark before the clock. */
static const char *date_take(const char *text, struct tm *date)
{
	struct tm weekday = {.tm_wday = -1};
	const char *at = strptime(text, "%a", &weekday);
	text = at ? at + strspn(at, ", ") : text;
	for (const struct date_form *f = date_forms; f < date_forms + ARRAY_COUNT(date_forms); f++) {
		struct tm t = {.tm_year = NO_YEAR};
		/* strptime() also takes a number that lacks digits, such as the hour of "Jan 4 14:31" for a year. */
		if (!(at = strptime(text, f->date, &t)) || (t.tm_year != NO_YEAR && t.tm_year < 70) ||
		    (strspn(text, DIGITS) > 4 && at != text + strlen("20260131")))
			continue;
		at += *at == ',';
		if (*at && (!strchr(f->clock_marks, *at) || !at[1]))
			continue;
		*date = (struct tm){.tm_year = t.tm_year,
				    .tm_mon = t.tm_mon,
				    .tm_mday = t.tm_mday,
				    .tm_wday = weekday.tm_wday};
		return at + (*at != '\0');
	}
	return nullptr;
}

/* 14:31, 14:31:55.123, 2pm or 2:31 PM; and 143155 after a T. */
static const char *clock_take(const char *text, bool follows_t, struct written *w)
{
	static const char *const forms[] = {"%H:%M:%S", "%H:%M", "%H"};
	struct tm t = {};
	const bool is_compact = follows_t && strspn(text, DIGITS) == strlen("143155");
	const char *at = is_compact ? strptime(text, "%H%M%S", &t) : nullptr;
	size_t form = 0;
	while (!at && form < ARRAY_COUNT(forms) && !(at = strptime(text, forms[form], &t)))
		form++;
	const bool is_hour = form == 2;
	if (!at || t.tm_sec > 59 || (!is_hour && !is_compact && at[-3] != ':'))
		return nullptr;
	if (form == 0)
		at = timestamp_fraction_take(at, &w->fraction_ns);
	const char *half = at + (*at == ' '), *am = word_take(half, "am"), *pm = word_take(half, "pm");
	if ((am || pm) && (!half[2] || half[2] == ' ')) {
		if (t.tm_hour < 1 || t.tm_hour > 12)
			return nullptr;
		t.tm_hour = t.tm_hour % 12 + (pm ? 12 : 0);
		at = half + 2;
	} else if (is_hour) {
		return nullptr;
	}
	w->has_clock = true;
	w->clock_s = t.tm_hour * 3600 + t.tm_min * 60 + t.tm_sec;
	return at;
}

/* Cuts `text` after the zone. */
static bool written_read(char *text, struct written *w)
{
	*w = (struct written){.date = {.tm_year = NO_YEAR, .tm_wday = -1}};
	const char *at = date_take(text, &w->date), *yesterday = word_take(text, "yesterday");
	if (!at && (at = yesterday ?: word_take(text, "today"))) {
		if (*at && *at++ != ' ')
			return false;
		w->is_yesterday = yesterday;
	}
	const bool has_day = at;
	at = has_day ? word_take(at, "at ") ?: at : text;
	const bool follows_t = has_day && toupper((unsigned char)at[-1]) == 'T';
	if (!has_day || isdigit((unsigned char)*at))
		at = clock_take(at, follows_t, w);
	if (!at)
		return false;
	char *tail = text + (at - text), *monotonic = strstr(tail, " m=");
	if (monotonic) /* Go appends its other clock */
		*monotonic = '\0';
	char *last = strrchr(tail, ' ');
	if (w->date.tm_mday && w->date.tm_year == NO_YEAR && last && strlen(last + 1) == 4 &&
	    strspn(last + 1, DIGITS) == 4) {
		w->date.tm_year = (int)strtol(last, nullptr, 10) - 1900;
		*last = '\0';
	}
	w->zone = tail + (*tail == ' ');
	return true;
}

/* ---- zones ---- */

static bool abbreviation_is(const struct abbreviation *a, const char *name)
{
	for (const char *at = a->names; *at; at += strspn(at, " ")) {
		const size_t len = strcspn(at, " ");
		if (len == strlen(name) && strncasecmp(at, name, len) == 0)
			return true;
		at += len;
	}
	return false;
}

/* Is that offset one of the meanings of the name? */
static bool name_fits(const char *name, long offset_s)
{
	int32_t own_s;
	if (utc_offset_parse(name, &own_s))
		return own_s == offset_s;
	for (const struct abbreviation *a = abbreviations; a < abbreviations + ARRAY_COUNT(abbreviations);
	     a++)
		if (a->minutes * 60L == offset_s && abbreviation_is(a, name))
			return true;
	return false;
}

/* The rules of a written zone, or nullptr for the local one. */
static long offset_at(const struct zone *rules, time_t utc_s)
{
	return rules ? zone_period_at(rules, utc_s).offset_s : localtime_r(&utc_s, &(struct tm){})->tm_gmtoff;
}

/* The rules of a zone that is neither missing nor an abbreviation of the local one. */
static enum moment_kind zone_read(const char *text, struct zone *rules, struct moment *out)
{
	char first[INPUT_SIZE];
	const char *second = strchr(text, ' ');
	*rules = (struct zone){};
	snprintf(first, sizeof(first), "%.*s", (int)strcspn(text, " "), text);
	if (second && utc_offset_parse(first, &rules->first_offset_s) &&
	    name_fits(second + 1, rules->first_offset_s))
		return MOMENT_EXACT; /* Go's "+0100 CET" */

	struct text meanings = {};
	size_t count = 0;
	for (const struct abbreviation *a = abbreviations; a < abbreviations + ARRAY_COUNT(abbreviations);
	     a++) {
		if (!abbreviation_is(a, text))
			continue;
		rules->first_offset_s = a->minutes * 60;
		text_printf(&meanings, "%sUTC%+03d:%02d", count++ ? " or " : "", a->minutes / 60,
			    abs(a->minutes) % 60);
	}
	if (count > 1)
		unclear(out,
			"is ambiguous, because %s can be %s; write one of those, or a name like "
			"Europe/Berlin",
			text, text_get(&meanings));
	text_free(&meanings);
	if (count)
		return count > 1 ? MOMENT_UNCLEAR : MOMENT_EXACT;

	const int err = zone_find(text, host_zone_read, 0, rules);
	return !err ? MOMENT_EXACT
	       : err == OXE_UNSUPPORTED
		       ? unclear(out, "has a time zone that needs the tzdata package; install that, or write "
				      "an offset like UTC+2")
		       : unclear(out, "has an unknown time zone; write one like UTC, UTC+2 or Europe/Berlin");
}

int moment_zone_set(const char *name)
{
	struct zone rules;
	char rule[32];
	const int err = zone_find(name, host_zone_read, 0, &rules);
	if (err)
		return err;
	int32_t offset_s;
	const bool is_offset = utc_offset_parse(rules.name, &offset_s);
	const int hours = abs(offset_s) / 3600 % 24, minutes = abs(offset_s) / 60 % 60;
	/* $TZ counts westwards. */
	snprintf(rule, sizeof(rule), "<%c%02d%02d>%c%d:%02d", offset_s < 0 ? '-' : '+', hours, minutes,
		 offset_s < 0 ? '+' : '-', hours, minutes);
	setenv("TZ", !is_offset ? rules.name : offset_s ? rule : "UTC0", 1);
	return 0;
}

/* ---- the meaning ---- */

/* Its midnight, as if the zone were UTC. A date without a year is the latest such day. Clocks elsewhere may be a day ahead. */
static enum moment_kind day_resolve(const struct written *w, int64_t today, time_t *day_s, struct moment *out)
{
	const int month = w->date.tm_mon + 1, day = w->date.tm_mday;
	int64_t days = today - w->is_yesterday;
	if (day) {
		int year = w->date.tm_year == NO_YEAR ? date_of_days(today + 1).year : w->date.tm_year + 1900;
		year -= w->date.tm_year == NO_YEAR && date_days(year, month, day) > today + 1;
		days = date_days(year, month, day);
		if (date_of_days(days).day != day)
			return unclear(out, "names a day that its month does not have");
		if (w->date.tm_wday >= 0 && w->date.tm_wday != date_of_days(days).weekday)
			return unclear(out, "has the wrong weekday for %d-%02d-%02d", year, month, day);
	}
	*day_s = days * S_PER_DAY;
	return MOMENT_EXACT;
}

static enum moment_kind written_resolve(const struct written *w, enum moment_use use, time_t now_s,
					struct moment *out)
{
	struct zone written_rules;
	struct tm local;
	int32_t offset_s;
	/* Here an abbreviation of the local zone has one meaning, whatever it has elsewhere. */
	localtime_r(&now_s, &local);
	const bool is_local =
		!*w->zone || (!utc_offset_parse(w->zone, &offset_s) &&
			      (!strcasecmp(w->zone, tzname[0]) || !strcasecmp(w->zone, tzname[1])));
	/* The C library takes a $TZ that it cannot find for UTC, and one like UTC+2 for the opposite of what people mean. */
	if (is_local && (!local.tm_gmtoff || utc_offset_parse(local.tm_zone, &offset_s)) &&
	    !name_fits(local.tm_zone, local.tm_gmtoff))
		return unclear(out, "needs a zone such as UTC or Europe/Berlin, because $TZ is not the name "
				    "of an installed one");
	const struct zone *rules = is_local ? nullptr : &written_rules;
	time_t day_s = 0;
	if ((rules && zone_read(w->zone, &written_rules, out) != MOMENT_EXACT) ||
	    day_resolve(w, (now_s + offset_at(rules, now_s)) / S_PER_DAY, &day_s, out) != MOMENT_EXACT)
		return MOMENT_UNCLEAR;
	if (!w->has_clock && use == MOMENT_POINT)
		return unclear(out, "is a whole day; add a time, such as 00:00 or 23:59");

	/* When did the clocks show that? mktime() would hide that there are two answers, or none. */
	const time_t shown_s = day_s + w->clock_s;
	if (shown_s < 2 * S_PER_DAY || shown_s > TIME_MAX_S)
		return unclear(out, "is too far from today");
	uint64_t meanings_ns[2];
	bool is_right[2], was_shown = false;
	for (int i = 0; i < 2; i++) { /* with the offsets of the day before and after */
		const time_t utc_s = shown_s - offset_at(rules, shown_s + (i ? S_PER_DAY : -S_PER_DAY));
		meanings_ns[i] = (uint64_t)utc_s * NS_PER_S + (uint64_t)w->fraction_ns;
		is_right[i] = utc_s + offset_at(rules, utc_s) == shown_s;
		was_shown |= is_right[i];
		if (is_local && *w->zone)
			is_right[i] &= !strcasecmp(w->zone, localtime_r(&utc_s, &local)->tm_zone);
	}
	out->wall_ns = meanings_ns[!is_right[0]];
	if (was_shown && !is_right[0] && !is_right[1])
		return unclear(out,
			       "is ambiguous, because the clocks here showed %s then; write that, or an "
			       "offset like UTC+2",
			       local.tm_zone);
	if (use == MOMENT_SINCE || is_right[0] != is_right[1] || meanings_ns[0] == meanings_ns[1])
		return MOMENT_EXACT;
	return unclear(out, "%s; write '%s' or '%s'",
		       was_shown ? "happened twice, because the clocks were put back"
				 : "never happened, because the clocks were put forward",
		       moment_format(meanings_ns[!was_shown], (char[MOMENT_SIZE]){}),
		       moment_format(meanings_ns[was_shown], (char[MOMENT_SIZE]){}));
}

/* "10 minutes ago", "an hour ago", "-1h30m" or "2d" */
static enum moment_kind ago_parse(const char *text, enum moment_use use, uint64_t now_ns, struct moment *out)
{
	char duration[INPUT_SIZE];
	struct quantity q;
	const size_t len = strlen(text);
	const bool says_ago = len > 4 && strcasecmp(text + len - 4, " ago") == 0;
	const char *one = word_take(text, "an ") ?: word_take(text, "a "),
		   *rest = one ?: text + (*text == '-');
	snprintf(duration, sizeof(duration), "%s%.*s", one ? "1 " : "",
		 (int)u64_min(len, (size_t)(text + len - rest) - (says_ago ? 4 : 0)), rest);
	const char *unit = duration + strspn(duration, "0123456789. ");
	if (!*unit || *duration == '+' || (!says_ago && strchr(duration, ':')) ||
	    quantity_parse(duration, (struct quantity_form){QUANTITY_DURATION, 0, UINT64_MAX}, &q) != 0)
		return MOMENT_INVALID;
	const int number_len = (int)strspn(duration, "0123456789.");
	if (use == MOMENT_POINT && strcmp(unit, "m") == 0)
		return unclear(out, "could be minutes or months; write '%.*s minutes ago'", number_len,
			       duration);
	if (use == MOMENT_POINT && rest == text && !says_ago && q.value <= S_PER_DAY * NS_PER_S &&
	    toupper((unsigned char)*unit) == 'H' && !isalpha((unsigned char)unit[1]))
		return unclear(out,
			       "could be a time of day or a duration; write a time like 14:00, or '%s ago'",
			       duration);
	out->wall_ns = (now_ns - u64_min(q.value, now_ns)) / NS_PER_S * NS_PER_S;
	return MOMENT_EXACT;
}

enum moment_kind moment_parse(const char *text, enum moment_use use, uint64_t now_ns, struct moment *out)
{
	char input[INPUT_SIZE], *value = input;
	struct written w = {};
	*out = (struct moment){.reason = "is not a time; use a form like 14:31, 'yesterday 2pm', '10 minutes "
					 "ago' or 2026-01-31T02:00:00Z"};
	if (!text_value_trim(input, sizeof(input), text) || !text_is_printable(input))
		return MOMENT_INVALID;
	char *end = input + strlen(input);
	if (*value == '[' && end[-1] == ']') { /* as in many logs */
		value++;
		end[-1] = '\0';
	}
	if (*value == '@' && isdigit((unsigned char)value[1])) {
		const uint64_t seconds = strtoull(value + 1, &end, 10);
		if (*timestamp_fraction_take(end, &w.fraction_ns))
			return MOMENT_INVALID;
		out->wall_ns = seconds * NS_PER_S + (uint64_t)w.fraction_ns;
		return seconds <= TIME_MAX_S
			       ? MOMENT_EXACT
			       : unclear(out, "is too far from today; @ takes seconds, not milliseconds");
	}
	const enum moment_kind kind = ago_parse(value, use, now_ns, out);
	if (kind != MOMENT_INVALID || !written_read(value, &w))
		return kind;
	tzset();
	return written_resolve(&w, use, (time_t)(now_ns / NS_PER_S), out);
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
	/* $TZ can give any name to any offset. */
	strftime(text + used, MOMENT_SIZE - used,
		 name_fits(t.tm_zone, t.tm_gmtoff) && strlen(t.tm_zone) <= strlen("+0545") ? " %Z" : " %z",
		 &t);
	return text;
}

void moments_localize(struct text *out, const char *message)
{
	constexpr size_t LEN = sizeof("2026-01-31T02:00:00.000Z") - 1;
	char time[MOMENT_SIZE];
	struct timestamp t;
	for (const char *begin = message; *message;) {
		snprintf(time, LEN + 1, "%s", message);
		/* In a command that is to be pasted, it has to stay one word. */
		const bool is_argument = message - begin >= 5 && strncmp(message - 5, "--at ", 5) == 0;
		const bool is_time = !is_argument && strlen(time) == LEN && time[LEN - 1] == 'Z' &&
				     timestamp_parse(time, TIMESTAMP_NEEDS_ZONE, &t) &&
				     t.seconds <= TIME_MAX_S;
		if (is_time)
			text_add(out, moment_format((uint64_t)t.seconds * NS_PER_S + (uint64_t)t.fraction_ns,
						    time));
		else
			text_add_bytes(out, message, 1);
		message += is_time ? LEN : 1;
	}
}
