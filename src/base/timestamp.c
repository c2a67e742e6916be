/* timestamp.c: see timestamp.h. */
#include "base/timestamp.h"

#include "base/text.h"

#include <ctype.h>
#include <strings.h>
#include <time.h>

static constexpr int OFFSET_MAX_H = 14; /* Kiribati's */

const char *timestamp_fraction_take(const char *text, long *fraction_ns)
{
	*fraction_ns = 0;
	if ((*text == '.' || *text == ',') && isdigit((unsigned char)text[1]))
		for (long place_ns = NS_PER_S / 10; isdigit((unsigned char)*++text); place_ns /= 10)
			*fraction_ns += (*text - '0') * place_ns;
	return text;
}

bool utc_offset_parse(const char *text, int32_t *offset_s)
{
	*offset_s = 0;
	if (!strcasecmp(text, "z") || !strcasecmp(text, "utc") || !strcasecmp(text, "gmt"))
		return true;
	if (text_has_prefix_any_case(text, "utc") || text_has_prefix_any_case(text, "gmt"))
		text += text[3] == ' ' ? 4 : 3;
	if (*text != '+' && *text != '-')
		return false;
	struct tm t = {};
	const size_t digit_count = strspn(text + 1, "0123456789"), len = strlen(text + 1);
	const char *form = digit_count == 4 ? "%H%M" : len == digit_count + strlen(":00") ? "%H:%M" : "%H";
	const char *rest = strptime(text + 1, form, &t);
	*offset_s = (*text == '-' ? -60 : 60) * (t.tm_hour * 60 + t.tm_min);
	return digit_count && rest && !*rest && t.tm_hour <= OFFSET_MAX_H;
}

bool timestamp_parse(const char *text, enum timestamp_zone zone, struct timestamp *out)
{
	struct tm t = {};
	int32_t offset_s = 0;
	const char *rest = strptime(text, "%Y-%m-%dT%H:%M:%S", &t);
	if (!rest || rest != text + strlen("2026-01-31T02:00:00"))
		return false;
	rest = timestamp_fraction_take(rest, &out->fraction_ns);
	if (*rest ? !utc_offset_parse(rest, &offset_s) : zone == TIMESTAMP_NEEDS_ZONE)
		return false;
	const int day = t.tm_mday;
	out->seconds = timegm(&t) - offset_s; /* February 30 becomes a day in March */
	return t.tm_mday == day && out->seconds >= 0;
}
