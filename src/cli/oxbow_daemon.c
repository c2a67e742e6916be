/* oxbow_daemon.c: the daemon itself: what happened, and whether it is ready. */
#include "event_output.h"
#include "in_sync.h"

#include <stdio.h>
#include <time.h>
#include <unistd.h>

time_t clock_s(void)
{
	struct timespec ts;
	clock_gettime(CLOCK_MONOTONIC, &ts);
	return ts.tv_sec;
}

/* ---- events ------------------------------------------------------------------------------------------------------------ */

static uint64_t since_wall_ns; /* older events are not printed */
static struct event_names names;

static void event_print(const struct cli *cli, const struct js *event)
{
	uint64_t wall_ns;
	if (js_time(js_get(event, "time"), &wall_ns) && wall_ns < since_wall_ns)
		return;
	if (cli->json) {
		char *line = js_print(event, false);
		printf("%s\n", line);
		free(line);
		return;
	}
	if (cli->values[OPT_ALL_EVENTS] || !event_is_internal(event))
		event_line_print(&names, event, cli->values[OPT_ALL_EVENTS]);
}

static void about_add(const struct cli *cli, struct text *target)
{
	if (!cli->values[OPT_ABOUT])
		return;
	text_add(target, "&about=");
	target_add(target, cli->values[OPT_ABOUT]);
}

/* One page; the id to go on from in *after. Returns how many there were. */
static size_t events_page(struct cli *cli, uint64_t *after)
{
	struct text target = {0};
	struct answer a;
	text_printf(&target, "/v1/events?after=%llu", (unsigned long long)*after);
	about_add(cli, &target);
	client_call(cli->client, "GET", text_get(&target), NULL, CLIENT_RESEND, &a);
	if (a.status != 200)
		fail_answer(cli, &a);
	const struct js *list = js_get(a.body, "events");
	size_t count = js_length(list);
	for (size_t i = 0; i < count; i++)
		event_print(cli, js_at(list, i));
	*after = js_path_u64(a.body, "next");
	answer_free(&a);
	text_free(&target);
	return count;
}

struct follower {
	struct cli *cli;
	uint64_t after;
	time_t heard_s;
};

/* Server-sent events: of a line "data: ..." the rest is one event. */
static bool stream_line(void *ctx, const char *line)
{
	struct follower *f = ctx;
	uint64_t lost;
	f->heard_s = clock_s();
	if (strncmp(line, "data: ", 6) != 0)
		return true;
	struct js *event = js_load(line + 6, strlen(line + 6));
	if (js_u64(js_get(event, "lost"), &lost)) {
		/* Not show_warning: a stream has no last result to carry it, and a gap must be told even with -q. */
		fprintf(stderr,
			"%s%llu events were missed because they arrived faster than they were read%s\n",
			f->cli->json ? "{\"warnings\":[\"" : "warning: ", (unsigned long long)lost,
			f->cli->json ? "\"]}" : "");
	} else {
		event_print(f->cli, event);
		f->after = js_path_u64(event, "id");
	}
	js_free(event);
	return fflush(stdout) == 0;
}

/* Goes on over restarts of the daemon, from the last event that was seen. Who was never there is not waited for. */
static int events_follow(struct cli *cli, uint64_t after)
{
	struct follower f = {.cli = cli, .after = after};
	if (!cli->json) /* the client cannot ask while it reads the stream */
		event_names_load(&names);
	while (!ferror(stdout)) {
		struct text target = {0};
		struct answer a;
		text_printf(&target, "/v1/events/stream?after=%llu", (unsigned long long)f.after);
		about_add(cli, &target);
		client_lines(cli->client, text_get(&target), f.after, stream_line, &f, &a);
		if (a.status != 200 && (a.status || clock_s() > f.heard_s + CLIENT_RETRY_S))
			fail_answer(cli, &a);
		answer_free(&a);
		text_free(&target);
		usleep(100 * 1000);
	}
	return EXIT_FAILED;
}

int events_run(struct cli *cli)
{
	const char *after_text = cli->values[OPT_AFTER];
	bool is_id = after_text && !after_text[strspn(after_text, "0123456789 \r\n")];
	uint64_t after = is_id ? number_value(after_text, "--since", INT64_MAX) : 0;
	since_wall_ns = after_text && !is_id ? past_time_value(after_text, "--since") : 0;
	names.cli = cli;
	if (cli->values[OPT_FOLLOW])
		return events_follow(cli, after);
	while (events_page(cli, &after) > 0 && !ferror(stdout))
		;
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
