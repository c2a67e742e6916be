/* oxbow_daemon.c: the daemon itself: what happened, and whether it is ready. */
#include "base/log.h"
#include "event_output.h"
#include "in_sync.h"

#include <stdio.h>
#include <time.h>
#include <unistd.h>

/* ---- events ------------------------------------------------------------------------------------------------------------ */

#define PAGE_EVENTS   10000u /* the most: for smaller pages, each node sends its events several times */
#define LATEST_EVENTS 1000u  /* among which a terminal's lines are looked for first */

static uint64_t since_wall_ns; /* older events are not printed */
static enum log_level least_level;
static struct event_names names;

/* A terminal gets only the latest events, unless the command says since when. */
static struct {
	bool is_kept, is_partial; /* the second: not all events were fetched, so `count` is no total */
	size_t count;
	char *lines[40];
} latest;

/* LOG_LEVEL_DEBUG, which no event has: it is none. */
static enum log_level level_named(const char *name)
{
	enum log_level level = LOG_LEVEL_ERROR;
	while (level > LOG_LEVEL_DEBUG && strcasecmp(name, log_level_name(level)) != 0)
		level--;
	return strcasecmp(name, "warning") == 0 ? LOG_LEVEL_WARN : level;
}

static void event_print(const struct cli *cli, const struct js *event)
{
	uint64_t wall_ns;
	if (js_time(js_get(event, "time"), &wall_ns) && wall_ns < since_wall_ns)
		return;
	if (level_named(js_path_text(event, "level")) < least_level)
		return;
	if (cli->json) {
		char *line = js_print(event, false);
		printf("%s\n", line);
		free(line);
		return;
	}
	if (!cli->values[OPT_ALL_EVENTS] && event_is_internal(event))
		return;
	char **line = &latest.lines[latest.count++ % ARRAY_COUNT(latest.lines)];
	free(*line);
	*line = event_line_format(&names, event, cli->values[OPT_ALL_EVENTS]);
	if (!latest.is_kept)
		wrapped_print(stdout, *line, terminal_width(cli));
}

static void latest_print(const struct cli *cli)
{
	const size_t most = ARRAY_COUNT(latest.lines), first = latest.count > most ? latest.count - most : 0;
	for (size_t i = first; i < latest.count; i++)
		wrapped_print(stdout, latest.lines[i % most], terminal_width(cli));
	if (latest.is_partial)
		show_remark(cli, "hint: these are the last %zu; --since 1h or -o wide shows more", most);
	else if (first)
		show_remark(cli, "hint: these are the last %zu of %zu; --since 1h or -o wide shows more",
			    most, latest.count);
}

/* Where the reader is: among one node's events by an id, or among all nodes' by a cursor. */
struct follower {
	struct cli *cli;
	bool is_cluster, has_warned;
	uint64_t after;
	struct text cursor;
	time_t heard_s;
};

/* To be free()d. */
static char *events_target(const struct follower *f, const char *path)
{
	struct text target = {0};
	if (f->is_cluster)
		text_printf(&target, "%s?all=true&cursor=%s", path, text_get(&f->cursor));
	else
		text_printf(&target, "%s?after=%llu", path, (unsigned long long)f->after);
	if (f->cli->values[OPT_ABOUT]) {
		text_add(&target, "&about=");
		target_add(&target, f->cli->values[OPT_ABOUT]);
	}
	if (f->cli->values[OPT_ONE_NODE]) {
		text_add(&target, "&node=");
		target_add(&target, f->cli->values[OPT_ONE_NODE]);
	}
	return target.data;
}

static void cursor_set(struct follower *f, const char *cursor)
{
	text_free(&f->cursor);
	text_add(&f->cursor, cursor);
}

/* Not show_warning: a list of lines has no last result to carry it, and a gap must be told even with -q. */
static void gap_warn(const struct cli *cli, const char *text)
{
	struct js *object = js_object(), *warnings = js_array();
	js_push_text(warnings, text);
	js_set(object, "warnings", warnings);
	char *json = js_print(object, false);
	fprintf(stderr, "%s%s\n", cli->json ? "" : "warning: ", cli->json ? json : text);
	free(json);
	js_free(object);
}

static void left_out_warn(const struct cli *cli, const struct js *nodes)
{
	for (size_t i = 0; i < js_length(nodes); i++) {
		const char *name = js_text(js_at(nodes, i));
		char *text = strcmp(name, "all other nodes") == 0
				     ? mem_strdup("this node has not read the metastore yet, so the other "
						  "nodes' events are missing")
				     : mem_printf("node %s did not answer, so its events are missing", name);
		gap_warn(cli, text);
		free(text);
	}
}

/* Prints one page: the next, or that of the latest events. Returns how many events it had. */
static size_t events_page(struct follower *f, bool is_latest)
{
	struct answer a;
	char *place = events_target(f, "/v1/events");
	char *target = is_latest ? mem_printf("%s&last=%u", place, LATEST_EVENTS)
				 : mem_printf("%s&limit=%u", place, PAGE_EVENTS);
	client_call(f->cli->client, "GET", target, NULL, CLIENT_RESEND, &a);
	free(place);
	free(target);
	if (a.status != 200)
		fail_answer(f->cli, &a);
	const struct js *list = js_get(a.body, "events");
	size_t count = js_length(list);
	names.shows_nodes = js_path_u64(a.body, "node_count") > 1;
	for (size_t i = 0; i < count; i++)
		event_print(f->cli, js_at(list, i));
	if (f->cli->values[OPT_ONE_NODE] && !f->cli->values[OPT_FOLLOW] &&
	    js_length(js_get(a.body, "left_out")))
		fail(EXIT_FAILED, "see 'oxbow node list'", "node %s did not answer",
		     f->cli->values[OPT_ONE_NODE]);
	if (!f->has_warned && !f->cli->values[OPT_FOLLOW])
		left_out_warn(f->cli, js_get(a.body, "left_out"));
	f->has_warned |= js_length(js_get(a.body, "left_out")) > 0;
	f->heard_s = clock_s();
	f->after = js_path_u64(a.body, "next");
	cursor_set(f, js_path_text(a.body, "cursor"));
	answer_free(&a);
	return count;
}

/* Server-sent events: of a line "data: ..." the rest is one event. */
static bool stream_line(void *ctx, const char *line)
{
	struct follower *f = ctx;
	f->heard_s = clock_s();
	if (strncmp(line, "id: ", 4) == 0)
		cursor_set(f, line + 4);
	if (strncmp(line, "data: ", 6) != 0)
		return true;
	struct js *event = js_load(line + 6, strlen(line + 6));
	if (js_get(event, "id")) {
		event_print(f->cli, event);
		f->after = js_path_u64(event, "id");
	} else if (js_get(event, "lost")) {
		char *text =
			mem_printf("%llu events were missed because they arrived faster than they were read",
				   (unsigned long long)js_path_u64(event, "lost"));
		gap_warn(f->cli, text);
		free(text);
	} else {
		left_out_warn(f->cli, js_get(event, "left_out"));
	}
	js_free(event);
	return fflush(stdout) == 0;
}

/* Goes on over restarts of the daemon, from the last event that was seen. Who was never there is not waited for. */
static int events_follow(struct follower *f)
{
	if (!f->cli->json) /* the client cannot ask while it reads the stream */
		event_names_load(&names);
	if (f->is_cluster) /* it tells how many nodes there are */
		events_page(f, false);
	while (fflush(stdout) == 0 && !ferror(stdout)) {
		struct answer a;
		char *target = events_target(f, "/v1/events/stream");
		client_lines(f->cli->client, target, f->is_cluster ? 0 : f->after, stream_line, f, &a);
		if (a.status != 200 && (a.status || clock_s() > f->heard_s + CLIENT_RETRY_S))
			fail_answer(f->cli, &a);
		answer_free(&a);
		free(target);
		usleep(100 * 1000);
	}
	return EXIT_FAILED;
}

int events_run(struct cli *cli)
{
	const char *after_text = cli->values[OPT_AFTER];
	bool is_id = after_text && !after_text[strspn(after_text, "0123456789 \r\n")];
	bool names_nodes = cli->values[OPT_EVERY_NODE] || cli->values[OPT_ONE_NODE];
	if (is_id && names_nodes)
		fail(EXIT_USAGE, "give a time or a duration, like 1h",
		     "an id in --since stands only for an event of this node");
	struct follower f = {.cli = cli,
			     .is_cluster = names_nodes || (!is_id && !cli->json && !cli->quiet),
			     .after = is_id ? number_value(after_text, "--since", INT64_MAX) : 0};
	since_wall_ns = after_text && !is_id ? since_time_value(after_text) : 0;
	const char *level = cli->values[OPT_EVENT_LEVEL];
	least_level = level_named(level ? level : "");
	if (level && least_level == LOG_LEVEL_DEBUG)
		fail(EXIT_USAGE, "", "--level must be info, warn or error");
	names.cli = cli;
	if (cli->values[OPT_FOLLOW])
		return events_follow(&f);
	latest.is_kept = terminal_width(cli) && !cli->quiet && !after_text && !cli->values[OPT_ALL_EVENTS];
	/* The latest page has a terminal's lines, unless most of its events are not shown. */
	latest.is_partial = latest.is_kept && events_page(&f, true) == LATEST_EVENTS &&
			    latest.count > ARRAY_COUNT(latest.lines);
	if (latest.is_kept && !latest.is_partial) {
		f.after = latest.count = 0;
		cursor_set(&f, "");
	}
	while (!latest.is_partial && events_page(&f, false) > 0 && !ferror(stdout))
		;
	if (latest.is_kept)
		latest_print(cli);
	text_free(&f.cursor);
	event_names_free(&names);
	return EXIT_DONE;
}

/* ---- whether it is ready ---------------------------------------------------------------------------------- */

void reasons_print(const struct js *reasons)
{
	for (size_t i = 0; i < js_length(reasons); i++) {
		const struct js *r = js_at(reasons, i);
		const char *pool = js_path_text(r, "pool");
		printf("%s%s%s: %s\n", *pool ? "pool " : "", pool, *pool ? "" : "daemon",
		       js_path_text(r, "message"));
		if (*js_path_text(r, "hint"))
			printf("  hint: %s\n", js_path_text(r, "hint"));
	}
}

struct answer ready_ask(struct cli *cli, unsigned wait_s)
{
	struct answer a;
	char target[64];
	time_t end_s = clock_s() + wait_s, left_s = wait_s;
	for (;;) {
		snprintf(target, sizeof(target), "/v1/ready?wait=%u",
			 (unsigned)u64_min((uint64_t)left_s, 30));
		client_call(cli->client, "GET", target, NULL, CLIENT_ONCE, &a);
		left_s = end_s - clock_s();
		if (a.status == 200 || left_s <= 0)
			return a;
		answer_free(&a);
		usleep(50 * 1000);
	}
}

int ready_run(struct cli *cli)
{
	const char *wait = cli->values[OPT_WAIT_S];
	unsigned wait_s = wait ? (unsigned)duration_value(wait, "--wait", 86400, NS_PER_S) : 0;
	time_t end_s = clock_s() + wait_s;
	/* A broken volume keeps the daemon from being ready, so --in-sync must not wait for that alone. */
	struct answer a = ready_ask(cli, cli->values[OPT_IN_SYNC] ? 0 : wait_s);
	while (cli->values[OPT_IN_SYNC]) {
		in_sync_check(cli, &a);
		if (a.status == 200 || clock_s() >= end_s)
			break;
		answer_free(&a);
		usleep(500 * 1000);
		a = ready_ask(cli, 0);
	}
	if (a.status != 200 && a.status != 503)
		fail_answer(cli, &a);
	if (!cli->json && !cli->quiet && a.status != 200)
		reasons_print(js_get(a.body, "reasons"));
	const struct js *skipped = js_get(a.body, "skipped");
	for (size_t i = 0; !cli->json && !cli->quiet && i < js_length(skipped); i++)
		printf("warning: not waiting, although %s\n  hint: %s\n",
		       js_path_text(js_at(skipped, i), "message"), js_path_text(js_at(skipped, i), "hint"));
	show_done(cli, &a, "%s", a.status == 200 ? "ready" : "not ready");
	int status = a.status == 200 ? EXIT_DONE : EXIT_FAILED;
	answer_free(&a);
	return status;
}

int version_run(struct cli *cli)
{
	struct answer a = daemon_get(cli, "/v1/version", "", "");
	show_done(cli, &a, "oxbow " OXBOW_VERSION ", oxbowd %s", js_path_text(a.body, "version"));
	return answer_done(&a);
}
