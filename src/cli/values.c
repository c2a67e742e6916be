/* values.c: the values of options and arguments, read by the shared parsers of base/; see oxbow_verbs.h. */
#include "oxbow_verbs.h"

#include <errno.h>
#include <stdio.h>
#include <strings.h>
#include <time.h>

uint64_t quantity_value(const struct cli *cli, const char *text, const char *what, struct quantity_form form)
{
	struct quantity q;
	if (quantity_parse(text, form, &q) != 0)
		fail(EXIT_USAGE, "", "%s: %s", what, q.message);
	if (cli && *q.message)
		show_remark(cli, "%s: %s", what, q.message);
	return q.value;
}

uint64_t rate_value(const struct cli *cli, const char *text, const char *what)
{
	return quantity_value(cli, text, what, (struct quantity_form){QUANTITY_RATE, 0, INT64_MAX});
}

uint64_t number_value(const char *text, const char *what, uint64_t most)
{
	return quantity_value(NULL, text, what, (struct quantity_form){QUANTITY_COUNT, 0, most});
}

uint64_t duration_value(const char *text, const char *what, uint64_t most_s, uint64_t unit_ns)
{
	struct quantity_form form = {QUANTITY_DURATION, 0, most_s * NS_PER_S};
	return (quantity_value(NULL, text, what, form) + unit_ns - 1) / unit_ns;
}

/* 2026-01-31, then optionally 02:00[:00[.123]] after a T or a space, and Z, UTC or an offset. Else it is local time. */
static bool date_parse(const char *text, time_t *seconds, uint64_t *fraction_ns)
{
	struct tm t = {.tm_isdst = -1};
	const char *at = strptime(text, "%Y-%m-%d", &t);
	if (at && (*at == 'T' || *at == 't' || *at == ' '))
		at = strptime(at + 1, "%H:%M", &t);
	if (at && *at == ':')
		at = strptime(at + 1, "%S", &t);
	if (!at)
		return false;
	*fraction_ns = 0;
	if (*at == '.') {
		uint64_t place_ns = NS_PER_S / 10;
		for (at++; *at >= '0' && *at <= '9'; at++, place_ns /= 10)
			*fraction_ns += (uint64_t)(*at - '0') * place_ns;
	}
	at += *at == ' ';
	struct tm zone = {0};
	bool is_local = !*at;
	if (!is_local && strcasecmp(at, "utc") != 0 && strcmp(at, "z") != 0) {
		at = strptime(at, "%z", &zone);
		if (!at || *at)
			return false;
	}
	int day = t.tm_mday;
	*seconds = is_local ? mktime(&t) : timegm(&t) - zone.tm_gmtoff;
	return t.tm_mday == day && *seconds >= 0 &&
	       t.tm_year < 500; /* February 30 would become a day in March */
}

uint64_t past_time_value(const char *text, const char *what)
{
	char value[96];
	time_t seconds = time(NULL);
	uint64_t fraction_ns;
	struct quantity q;
	text_value_trim(value, sizeof(value), text);
	if (strcmp(value, "today") == 0 || strcmp(value, "yesterday") == 0) {
		struct tm t;
		localtime_r(&seconds, &t);
		t = (struct tm){.tm_year = t.tm_year,
				.tm_mon = t.tm_mon,
				.tm_mday = t.tm_mday - (*value == 'y'),
				.tm_isdst = -1};
		return (uint64_t)mktime(&t) * NS_PER_S;
	}
	if (date_parse(value, &seconds, &fraction_ns))
		return (uint64_t)seconds * NS_PER_S + fraction_ns;
	size_t len = strlen(value);
	if (len > 4 && strcmp(value + len - 4, " ago") == 0)
		value[len - 4] = '\0';
	const char *duration = value + (*value == '-');
	bool has_unit = duration[strspn(duration, "0123456789.")] != '\0';
	if (!has_unit ||
	    quantity_parse(duration, (struct quantity_form){QUANTITY_DURATION, 0, UINT64_MAX}, &q) != 0)
		fail(EXIT_USAGE, "", "%s: \"%s\" is not a duration or a time; use a form like 1h or %s", what,
		     text, "2026-01-31T02:00:00Z");
	struct timespec now;
	clock_gettime(CLOCK_REALTIME, &now);
	uint64_t now_ns = (uint64_t)now.tv_sec * NS_PER_S + (uint64_t)now.tv_nsec;
	return now_ns - u64_min(q.value, now_ns);
}

char *moment_format(uint64_t wall_ns, char *text)
{
	const time_t seconds = (time_t)(wall_ns / NS_PER_S);
	struct tm t;
	if (!localtime_r(&seconds, &t) || !strftime(text, MOMENT_SIZE, "%Y-%m-%d %H:%M:%S %Z", &t))
		*text = '\0';
	return text;
}

char *secret_value(const char *path, enum secret_kind kind)
{
	char message[SECRET_MESSAGE_SIZE];
	char *secret = host_secret_read(path, kind, message);
	if (!secret)
		fail(errno == EINVAL ? EXIT_FAILED : EXIT_USAGE, "", "%s", message);
	return secret;
}

void require_utf8(const char *text, const char *what)
{
	if (!text_is_utf8(text))
		fail(EXIT_USAGE, "use a UTF-8 name; for a path, a symbolic link with such a name will do",
		     "%s \"%s\" is not valid UTF-8, and the API can carry nothing else", what, text);
}
