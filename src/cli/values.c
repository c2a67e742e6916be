/* values.c: the values of options and arguments, read by the shared parsers of base/; see oxbow_verbs.h. */
#include "oxbow_verbs.h"

#include <ctype.h>
#include <errno.h>
#include <stdio.h>
#include <strings.h>
#include <time.h>
#include <unistd.h>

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

static enum moment_kind time_read(const char *text, const char *what, uint64_t meanings_ns[2])
{
	struct timespec now;
	clock_gettime(CLOCK_REALTIME, &now);
	const enum moment_kind kind =
		moment_parse(text, (uint64_t)now.tv_sec * NS_PER_S + (uint64_t)now.tv_nsec, meanings_ns);
	if (kind == MOMENT_INVALID)
		fail(EXIT_USAGE, "",
		     "%s: \"%s\" is not a duration or a time; use a form like 1h, 14:31, 'yesterday "
		     "14:31:55' or %s",
		     what, text, "2026-01-31T02:00:00Z");
	return kind;
}

uint64_t since_time_value(const char *text)
{
	uint64_t meanings_ns[2];
	return meanings_ns[time_read(text, "--since", meanings_ns) == MOMENT_SKIPPED];
}

uint64_t past_time_value(const char *text, const char *what)
{
	char first[MOMENT_SIZE], second[MOMENT_SIZE];
	uint64_t meanings_ns[2];
	const enum moment_kind kind = time_read(text, what, meanings_ns);
	if (kind != MOMENT_EXACT)
		fail(EXIT_USAGE, "", "%s: \"%s\" %s; write '%s' or '%s'", what, text,
		     kind == MOMENT_REPEATED ? "happened twice, because the clocks were put back"
					     : "never happened, because the clocks were put forward",
		     moment_format(meanings_ns[0], first), moment_format(meanings_ns[1], second));
	return *meanings_ns;
}

const char *point_time_value(const struct cli *cli, uint64_t *at_ns)
{
	static char time[JS_TIME_MAX];
	const char *text = cli->values[OPT_POINT_AT];
	const char *zone = cli->values[OPT_POINT_ZONE];
	char file[256];
	*at_ns = 0;
	snprintf(file, sizeof(file), "/usr/share/zoneinfo/%s", zone ? zone : "");
	/* The C library takes an unknown name for UTC. A POSIX rule has an offset. */
	if (zone && (!*zone || access(file, R_OK) != 0) && strcspn(zone, "0123456789") >= strcspn(zone, "/"))
		fail(EXIT_USAGE, "use a name like Europe/Berlin",
		     "--time-zone: \"%s\" is not a known time zone", zone);
	if (zone)
		setenv("TZ", zone, 1);
	if (!text || strcasecmp(text, "latest") == 0 || strcasecmp(text, "now") == 0)
		return text ? "latest" : NULL;
	const uint64_t unit_ns = strchr(text, '.')
					 ? NS_PER_MS
					 : NS_PER_S; /* a duration would give a fraction that nobody typed */
	*at_ns = u64_max(past_time_value(text, "--at") / unit_ns * unit_ns, NS_PER_MS);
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
