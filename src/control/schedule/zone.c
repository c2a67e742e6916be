/* zone.c: see zone.h. */
#include "control/schedule/zone.h"

#include "base/text.h"
#include "base/timestamp.h"

#include <ctype.h>
#include <stdio.h>
#include <strings.h>

#define OFFSET_MAX_S	  (26 * S_PER_HOUR)
#define FOREVER_S	  (4 * TIME_MAX_S)
#define TZIF_HEADER_BYTES 44u

/* ---- the calendar ---- */

int64_t floor_div(int64_t a, int64_t b)
{
	return a / b - (a % b < 0);
}

/* Years begin in March here, so that the leap day is the last one. */
int64_t date_days(int year, int month, int day)
{
	int64_t y = year - (month <= 2), day_of_year = (153 * ((month + 9) % 12) + 2) / 5 + day - 1;
	return 365 * y + floor_div(y, 4) - floor_div(y, 100) + floor_div(y, 400) + day_of_year - 719468;
}

struct date date_of_days(int64_t days)
{
	struct date d = {.year = 1971 + (int)floor_div(days * 400, 146097), .month = 12};
	while (date_days(d.year, 1, 1) > days)
		d.year--;
	while (date_days(d.year, d.month, 1) > days)
		d.month--;
	d.day = (int)(days - date_days(d.year, d.month, 1)) + 1;
	d.weekday = (int)(days + 4 - 7 * floor_div(days + 4, 7));
	return d;
}

/* ---- POSIX TZ strings: CET-1CEST,M3.5.0,M10.5.0/3 ---- */

static bool skip(const char **at, char c)
{
	if (**at != c)
		return false;
	++*at;
	return true;
}

static bool number_read(const char **at, int least, int most, int *out)
{
	const char *begin = *at;
	for (*out = 0; isdigit((unsigned char)**at) && *out <= most; ++*at)
		*out = *out * 10 + (**at - '0');
	return *at > begin && *out >= least && *out <= most;
}

static bool abbreviation_read(const char **at)
{
	const char *begin = *at;
	bool is_quoted = skip(at, '<');
	while (isalpha((unsigned char)**at) || (is_quoted && **at && strchr("+-0123456789", **at)))
		++*at;
	return is_quoted ? skip(at, '>') : *at > begin;
}

static bool time_read(const char **at, int hours_max, int32_t *out_s)
{
	int hours, minutes = 0, seconds = 0;
	bool is_negative = !skip(at, '+') && skip(at, '-');
	if (!number_read(at, 0, hours_max, &hours) || (skip(at, ':') && !number_read(at, 0, 59, &minutes)) ||
	    (skip(at, ':') && !number_read(at, 0, 59, &seconds)))
		return false;
	*out_s = (is_negative ? -1 : 1) * (hours * 3600 + minutes * 60 + seconds);
	return true;
}

static bool switch_read(const char **at, struct zone_switch *out)
{
	*out = (struct zone_switch){.form = 'n', .time_s = 2 * S_PER_HOUR};
	if (!skip(at, ','))
		return false;
	if (**at == 'M' || **at == 'J')
		out->form = *(*at)++;
	bool is_good = out->form != 'M' ? number_read(at, out->form == 'J', 365, &out->day)
					: number_read(at, 1, 12, &out->month) && skip(at, '.') &&
						  number_read(at, 1, 5, &out->week) && skip(at, '.') &&
						  number_read(at, 0, 6, &out->day);
	return is_good && (!skip(at, '/') || time_read(at, 167, &out->time_s));
}

/* Leaves z->rule empty if there is no daylight saving time. */
static bool rule_read(const char *text, struct zone *z)
{
	const char *at = text;
	int32_t west_s;
	if (!*text)
		return true;
	if (strlen(text) >= sizeof(z->rule) || !abbreviation_read(&at) || !time_read(&at, 24, &west_s))
		return false;
	if (!*at)
		return true;
	z->standard_s = -west_s;
	west_s -= S_PER_HOUR;
	if (!abbreviation_read(&at) || (*at != ',' && !time_read(&at, 24, &west_s)) ||
	    !switch_read(&at, &z->begins) || !switch_read(&at, &z->ends) || *at)
		return false;
	z->daylight_s = -west_s;
	snprintf(z->rule, sizeof(z->rule), "%s", text);
	return true;
}

static int64_t switch_local_s(const struct zone_switch *s, int year)
{
	int64_t days = date_days(year, 1, 1) + s->day;
	if (s->form == 'J')
		days = s->day < 60 ? days - 1 : date_days(year, 3, 1) + s->day - 60;
	if (s->form == 'M') {
		int64_t first = date_days(year, s->month, 1);
		days = first + (s->day - date_of_days(first).weekday + 7) % 7 + 7 * (int64_t)(s->week - 1);
		if (date_of_days(days).month != s->month) /* week 5 is the last */
			days -= 7;
	}
	return days * S_PER_DAY + s->time_s;
}

static struct zone_period rule_period_at(const struct zone *z, int64_t utc_s)
{
	struct zone_period p = {-FOREVER_S, FOREVER_S, z->standard_s};
	int year = date_of_days(floor_div(utc_s, S_PER_DAY)).year;
	for (int y = year - 2; y <= year + 2; y++) {
		const struct zone_change changes[] = {
			{switch_local_s(&z->begins, y) - z->standard_s, z->daylight_s},
			{switch_local_s(&z->ends, y) - z->daylight_s, z->standard_s}};
		for (const struct zone_change *c = changes; c < changes + 2; c++) {
			if (c->at_s <= utc_s && c->at_s >= p.begin_s)
				p = (struct zone_period){c->at_s, p.end_s, c->offset_s};
			if (c->at_s > utc_s && c->at_s < p.end_s)
				p.end_s = c->at_s;
		}
	}
	return p;
}

/* ---- offsets ---- */

struct zone_period zone_period_at(const struct zone *z, int64_t utc_s)
{
	struct zone_period p = {-FOREVER_S, FOREVER_S, z->first_offset_s};
	for (const struct zone_change *c = z->changes; c < z->changes + z->change_count; c++) {
		if (c->at_s > utc_s)
			return (struct zone_period){p.begin_s, c->at_s, p.offset_s};
		p = (struct zone_period){c->at_s, FOREVER_S, c->offset_s};
	}
	if (!*z->rule)
		return p;
	struct zone_period ruled = rule_period_at(z, utc_s);
	if (ruled.begin_s < p.begin_s)
		ruled.begin_s = p.begin_s;
	return ruled;
}

char *zone_time_format(const struct zone *z, int64_t utc_s, char text[ZONE_TIME_SIZE])
{
	int offset_s = zone_period_at(z, utc_s).offset_s;
	int64_t days = floor_div(utc_s + offset_s, S_PER_DAY);
	int s = (int)(utc_s + offset_s - days * S_PER_DAY);
	struct date d = date_of_days(days);
	snprintf(text, ZONE_TIME_SIZE, "%04d-%02d-%02dT%02d:%02d:%02d%c%02d:%02d", d.year % 10000,
		 d.month % 100, d.day % 100, s / 3600 % 24, s / 60 % 60, s % 60, offset_s < 0 ? '-' : '+',
		 abs(offset_s) / 3600 % 100, abs(offset_s) / 60 % 60);
	return text;
}

bool zone_agrees(const struct zone *a, const struct zone *b, int64_t from_s)
{
	for (int64_t at_s = from_s; at_s < from_s + 3650 * S_PER_DAY;) {
		struct zone_period p = zone_period_at(a, at_s), q = zone_period_at(b, at_s);
		if (p.offset_s != q.offset_s)
			return false;
		at_s = p.end_s < q.end_s ? p.end_s : q.end_s;
	}
	return true;
}

/* ---- TZif ---- */

static int64_t signed_read(const uint8_t *at, size_t len_bytes)
{
	uint64_t value = *at & 0x80 ? UINT64_MAX : 0;
	while (len_bytes--)
		value = value << 8 | *at++;
	return (int64_t)value;
}

struct tzif_block {
	const uint8_t *times, *indices, *types, *end;
	uint64_t time_count, type_count, leap_count;
};

static bool block_read(const uint8_t *at, const uint8_t *end, size_t time_bytes, struct tzif_block *out)
{
	enum { UT, STANDARD, LEAP, TIME, TYPE, CHARACTER, COUNTS };
	uint64_t counts[COUNTS];
	if ((size_t)(end - at) < TZIF_HEADER_BYTES || memcmp(at, "TZif", 4) != 0 || at[4] < '2')
		return false;
	for (size_t i = 0; i < COUNTS; i++)
		counts[i] = (uint32_t)signed_read(at + 20 + 4 * i, 4);
	at += TZIF_HEADER_BYTES;
	uint64_t len_bytes = counts[TIME] * (time_bytes + 1) + counts[TYPE] * 6 + counts[CHARACTER] +
			     counts[LEAP] * (time_bytes + 4) + counts[STANDARD] + counts[UT];
	if (len_bytes > (uint64_t)(end - at) || !counts[TYPE])
		return false;
	*out = (struct tzif_block){.times = at,
				   .indices = at + counts[TIME] * time_bytes,
				   .types = at + counts[TIME] * (time_bytes + 1),
				   .end = at + len_bytes,
				   .time_count = counts[TIME],
				   .type_count = counts[TYPE],
				   .leap_count = counts[LEAP]};
	return true;
}

static bool is_offset(int64_t offset_s)
{
	return offset_s > -OFFSET_MAX_S && offset_s < OFFSET_MAX_S;
}

/* Many files list changes until 2037 that their rule gives too. */
static void changes_trim(struct zone *z)
{
	for (; *z->rule && z->change_count > 1; z->change_count--) {
		const struct zone_change *last = &z->changes[z->change_count - 1], *before = last - 1;
		struct zone_period p = rule_period_at(z, before->at_s);
		if (p.offset_s != before->offset_s || p.end_s < last->at_s ||
		    (p.end_s > last->at_s && last->offset_s != p.offset_s))
			return;
	}
}

int zone_from_tzif(const void *data, size_t len_bytes, int64_t from_s, struct zone *out)
{
	const uint8_t *end = (const uint8_t *)data + len_bytes;
	struct tzif_block b;
	char footer[ZONE_RULE_SIZE];
	*out = (struct zone){0};
	if (!block_read(data, end, 4, &b) || !block_read(b.end, end, 8, &b))
		return OXE_CORRUPT;
	if (b.leap_count)
		return OXE_UNSUPPORTED;
	size_t footer_bytes = (size_t)(end - b.end);
	if (footer_bytes < 2 || footer_bytes > sizeof(footer) || *b.end != '\n' || end[-1] != '\n')
		return OXE_CORRUPT;
	snprintf(footer, sizeof(footer), "%.*s", (int)footer_bytes - 2, (const char *)b.end + 1);
	if (!rule_read(footer, out) || !is_offset(signed_read(b.types, 4)))
		return OXE_CORRUPT;

	out->first_offset_s = (int32_t)signed_read(b.types, 4);
	for (uint64_t i = 0; i < b.time_count; i++) {
		int64_t at_s = signed_read(b.times + 8 * i, 8);
		if (b.indices[i] >= b.type_count || at_s > TIME_MAX_S ||
		    (i && at_s <= signed_read(b.times + 8 * (i - 1), 8)))
			return OXE_CORRUPT;
		int64_t offset_s = signed_read(b.types + 6 * (size_t)b.indices[i], 4);
		if (!is_offset(offset_s))
			return OXE_CORRUPT;
		if (out->change_count == ZONE_CHANGES_MAX)
			return OXE_UNSUPPORTED;
		if (at_s <= from_s || at_s < 0)
			out->first_offset_s = (int32_t)offset_s;
		else
			out->changes[out->change_count++] = (struct zone_change){at_s, (int32_t)offset_s};
	}
	changes_trim(out);
	return 0;
}

int zone_find(const char *typed, zone_read_fn *read, int64_t from_s, struct zone *out)
{
	char name[ZONE_NAME_SIZE];
	int32_t offset_s;
	if (!text_value_trim(name, sizeof(name), typed))
		return OXE_NOENT;
	if (!*name || strcasecmp(name, "Etc/UTC") == 0)
		snprintf(name, sizeof(name), "UTC");
	if (utc_offset_parse(name, &offset_s)) {
		*out = (struct zone){.first_offset_s = offset_s};
		for (size_t i = 0; name[i]; i++)
			out->name[i] = (char)toupper((unsigned char)name[i]);
		return 0;
	}
	void *data = nullptr;
	size_t len_bytes = 0;
	int err = read ? read(name, &data, &len_bytes) : OXE_UNSUPPORTED;
	if (!err && zone_from_tzif(data, len_bytes, from_s, out) != 0)
		err = OXE_CORRUPT;
	free(data);
	memcpy(out->name, name, sizeof(name));
	return err;
}

/* ---- in a record. Numbers there are not negative, so offsets are stored with OFFSET_MAX_S added ---- */

struct js *zone_encode(const struct zone *z)
{
	struct js *o = js_object(), *changes = js_array();
	js_set_text(o, "name", z->name);
	js_set_u64(o, "offset", (uint64_t)(z->first_offset_s + OFFSET_MAX_S));
	for (uint32_t i = 0; i < z->change_count; i++) {
		struct js *change = js_object();
		js_set_u64(change, "at", (uint64_t)z->changes[i].at_s);
		js_set_u64(change, "offset", (uint64_t)(z->changes[i].offset_s + OFFSET_MAX_S));
		js_push(changes, change);
	}
	js_set(o, "changes", changes);
	js_set_text(o, "rule", z->rule);
	return o;
}

static bool offset_decode(const struct js *o, int32_t *out_s)
{
	uint64_t stored;
	if (!js_u64(js_get(o, "offset"), &stored) || !is_offset((int64_t)stored - OFFSET_MAX_S))
		return false;
	*out_s = (int32_t)((int64_t)stored - OFFSET_MAX_S);
	return true;
}

int zone_decode(const struct js *value, struct zone *out)
{
	const char *name = js_text(js_get(value, "name")), *rule = js_text(js_get(value, "rule"));
	const struct js *changes = js_get(value, "changes");
	*out = (struct zone){0};
	if (!name || strlen(name) >= sizeof(out->name) || !rule || !rule_read(rule, out) ||
	    !offset_decode(value, &out->first_offset_s) || !js_is_array(changes) ||
	    js_length(changes) > ZONE_CHANGES_MAX)
		return OXE_CORRUPT;
	snprintf(out->name, sizeof(out->name), "%s", name);
	for (; out->change_count < js_length(changes); out->change_count++) {
		const struct js *change = js_at(changes, out->change_count);
		struct zone_change *c = &out->changes[out->change_count];
		uint64_t at_s;
		if (!js_u64(js_get(change, "at"), &at_s) || at_s > TIME_MAX_S ||
		    !offset_decode(change, &c->offset_s) ||
		    (out->change_count && (int64_t)at_s <= c[-1].at_s))
			return OXE_CORRUPT;
		c->at_s = (int64_t)at_s;
	}
	return 0;
}
