/* values.c: the values of options and arguments, read by the shared parsers of base/; see oxbow_verbs.h. */
#include "oxbow_verbs.h"

#include "control/schedule/zone.h"

#include <ctype.h>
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

uint64_t retention_value(const char *text, const char *what, uint64_t most_s)
{
	struct quantity in_days, in_seconds;
	struct quantity_form form = {QUANTITY_DURATION, 0, UINT64_MAX};
	const bool is_duration = quantity_parse(text, form, &in_seconds) == 0;
	form.bare_ns = 86400 * NS_PER_S;
	if (is_duration && (quantity_parse(text, form, &in_days) != 0 || in_days.value != in_seconds.value))
		fail(EXIT_USAGE, "for example 7d or 12h", "%s needs a unit, and got \"%s\"", what, text);
	/* Other backup programs mean months by m. After the T of ISO 8601 it can only be minutes. */
	for (const char *m = text; is_duration && !strcasestr(text, "pt") && (m = strchr(m, 'm')); m++)
		if (!isalpha((unsigned char)m[1]))
			fail(EXIT_USAGE, "write the unit out: 6months or 90min", "%s: \"%s\" is ambiguous",
			     what, text);
	return duration_value(text, what, most_s, NS_PER_S);
}

static uint64_t time_value(const char *text, const char *what, enum moment_use use)
{
	struct timespec now;
	struct moment m;
	clock_gettime(CLOCK_REALTIME, &now);
	if (moment_parse(text, use, (uint64_t)now.tv_sec * NS_PER_S + (uint64_t)now.tv_nsec, &m) !=
	    MOMENT_EXACT)
		fail(EXIT_USAGE, "", "%s: \"%s\" %s", what, text, m.reason);
	return m.wall_ns;
}

uint64_t since_time_value(const char *text)
{
	return time_value(text, "--since", MOMENT_SINCE);
}

uint64_t past_time_value(const char *text, const char *what)
{
	return u64_max(time_value(text, what, MOMENT_POINT), NS_PER_MS); /* 0 stands for no time */
}

const char *point_time_value(const struct cli *cli, uint64_t *at_ns)
{
	static char time[JS_TIME_MAX];
	const char *text = cli->values[OPT_POINT_AT], *zone = cli->values[OPT_POINT_ZONE];
	*at_ns = 0;
	if (zone && (!*zone || moment_zone_set(zone) != 0))
		fail(EXIT_USAGE, ZONE_HINT, "--time-zone: \"%s\" is not a known time zone", zone);
	if (!text || strcasecmp(text, "latest") == 0 || strcasecmp(text, "now") == 0)
		return text ? "latest" : NULL;
	*at_ns = past_time_value(text, "--at");
	return js_time_format(*at_ns, time);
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
