/* oxbow_show.c: what people see; see oxbow.h. */
#include "oxbow_verbs.h"

#include "base/size.h"

#include <stdarg.h>
#include <stdio.h>
#include <sys/ioctl.h>
#include <time.h>
#include <unistd.h>

#define CELL_MAX    128
#define COLUMNS_MAX 16

/* ---- errors ---------------------------------------------------------------------------------------------------------- */

void fail(int status, const char *hint, const char *format, ...)
{
	va_list args;
	va_start(args, format);
	fflush(stdout);
	fprintf(stderr, "oxbow: ");
	vfprintf(stderr, format, args);
	fprintf(stderr, "\n");
	va_end(args);
	if (*hint)
		fprintf(stderr, "hint: %s\n", hint);
	exit(status);
}

void fail_lacking_records(void)
{
	fail(EXIT_FAILED, "'oxbow ready' says why; or ask another node",
	     "the list is incomplete, because this node has not read the metastore yet");
}

static _Noreturn void fail_unreached(const struct cli *cli, const struct answer *answer)
{
	const char *socket = client_socket(cli->client);
	if (access(socket, F_OK) == 0 && access(socket, W_OK) != 0)
		fail(EXIT_UNREACHED, "run it as root, or as a user with write access to the socket",
		     "no permission to reach oxbowd at %s", socket);
	if (answer->has_bad_ca)
		fail(EXIT_UNREACHED,
		     "check the file that --ca-file or $OXBOW_CA_FILE names: it must hold a certificate in "
		     "PEM format",
		     "cannot verify the certificate of oxbowd at %s: the CA file is missing, empty or "
		     "unreadable",
		     socket);
	if (answer->is_unverified)
		fail(EXIT_UNREACHED,
		     "give its CA with --ca-file, and use a name or address that its certificate has. 'oxbow "
		     "cluster rotate-secret' replaces a cluster's ca.pem",
		     "cannot verify the certificate of oxbowd at %s: %s", socket, answer->why);
	if (strstr(socket, "://"))
		fail(EXIT_UNREACHED, "check the address, and that oxbowd runs there; or ask another node",
		     "cannot reach oxbowd at %s: %s", socket, answer->why);
	fail(EXIT_UNREACHED,
	     "start it ('systemctl start oxbowd' or 'oxbowd'), or give its socket with -s or $OXBOW_SOCKET",
	     "cannot reach oxbowd at %s: %s", socket, answer->why);
}

const char *answer_hint(const struct answer *answer)
{
	/* This program uses no field or route that a daemon of its own release would refuse. */
	if (answer_reason_is(answer, "UnknownField") || answer_reason_is(answer, "NoSuchRoute"))
		return "the daemon is too old for this: compare the two in 'oxbow version', and upgrade its "
		       "node";
	return js_path_text(answer->body, "hint");
}

const char *message_for(const struct cli *cli, const char *message)
{
	static struct text local;
	if (!cli->values[OPT_POINT_AT] && !cli->values[OPT_PROMOTE_AT])
		return message;
	text_free(&local);
	moments_localize(&local, message);
	return text_get(&local);
}

void fail_answer(const struct cli *cli, const struct answer *answer)
{
	const char *message = js_text(js_get(answer->body, "message"));
	if (!answer->status)
		fail_unreached(cli, answer);
	if (cli->json) {
		fprintf(stderr, "%s\n", text_get(&answer->raw));
		exit(EXIT_FAILED);
	}
	fail(EXIT_FAILED, answer_hint(answer), "%s",
	     message ? message_for(cli, message) : "the daemon sent an invalid response");
}

/* ---- values ---------------------------------------------------------------------------------------------------------- */

const struct js *js_path(const struct js *value, const char *path)
{
	char part[64];
	while (*path && value) {
		size_t len = strcspn(path, ".");
		assert(len < sizeof(part));
		memcpy(part, path, len);
		part[len] = '\0';
		bool is_index = *part >= '0' && *part <= '9';
		value = is_index ? js_at(value, (size_t)atoi(part)) : js_get(value, part);
		path += len + (path[len] == '.');
	}
	return value;
}

const char *js_path_text(const struct js *value, const char *path)
{
	const char *text = js_text(js_path(value, path));
	return text ? terminal_line(text) : "";
}

uint64_t js_path_u64(const struct js *value, const char *path)
{
	uint64_t number;
	return js_u64(js_path(value, path), &number) ? number : 0;
}

bool js_path_is(const struct js *value, const char *path, const char *text)
{
	return strcmp(js_path_text(value, path), text) == 0;
}

const struct js *js_find(const struct js *list, const char *path, const char *text)
{
	for (size_t i = 0; i < js_length(list); i++)
		if (js_path_is(js_at(list, i), path, text))
			return js_at(list, i);
	return NULL;
}

const struct js *own_node(const struct js *nodes)
{
	for (size_t i = 0; i < js_length(nodes); i++)
		if (js_true(js_get(js_at(nodes, i), "is_this")))
			return js_at(nodes, i);
	return NULL;
}

static void list_format(const struct js *list, const char *separator, char cell[CELL_MAX * 4])
{
	size_t used = 0, size = (size_t)CELL_MAX * 4;
	cell[0] = '\0';
	for (size_t i = 0; i < js_length(list) && used < size; i++) {
		const char *text = js_text(js_at(list, i));
		used += (size_t)snprintf(cell + used, size - used, "%s%s", i ? separator : "",
					 text ? terminal_line(text) : "?");
	}
	if (used >= size)
		memcpy(cell + size - sizeof("..."), "...", sizeof("..."));
}

const char *time_show(const struct js *time, enum column_kind kind)
{
	static char text[MOMENT_SIZE];
	uint64_t wall_ns;
	if (!js_time(time, &wall_ns))
		return "";
	return moment_format(kind == COLUMN_POINT ? wall_ns : wall_ns - wall_ns % NS_PER_S, text);
}

static void cell_format(const struct js *object, const struct column *c, char cell[CELL_MAX * 4])
{
	const struct js *value = js_path(object, c->path);
	char size[SIZE_TEXT_MAX];
	uint64_t number;
	bool known = js_u64(value, &number);
	if (c->kind == COLUMN_LIST)
		list_format(value, ",", cell);
	else if (js_is_null(value))
		snprintf(cell, CELL_MAX, "-");
	else if (c->kind == COLUMN_SIZE && known)
		snprintf(cell, CELL_MAX, "%s", size_format(number, size));
	else if (known)
		snprintf(cell, CELL_MAX, "%llu", (unsigned long long)number);
	else if (c->kind == COLUMN_YES)
		snprintf(cell, CELL_MAX, "%s", js_true(value) ? "yes" : "no");
	else if (c->kind == COLUMN_TIME || c->kind == COLUMN_POINT)
		snprintf(cell, CELL_MAX, "%s", time_show(value, c->kind));
	else
		snprintf(cell, (size_t)CELL_MAX * 4, "%s",
			 js_text(value) ? terminal_line(js_text(value)) : "?");
}

/* ---- tables ---------------------------------------------------------------------------------------------------------- */

void cell_set(struct js *row, const char *key, void (*add)(struct text *t, const struct js *row))
{
	struct text t = {0};
	add(&t, row);
	js_set_text(row, key, text_get(&t));
	text_free(&t);
}

static bool is_number(const struct column *c)
{
	return c->kind == COLUMN_SIZE || c->kind == COLUMN_COUNT;
}

static bool is_blank(const char *cell)
{
	return !*cell || strcmp(cell, "-") == 0;
}

/* `object` NULL: the titles. */
static void row_print(const struct js *object, const struct column *columns, const struct column_fit *fit,
		      size_t count, int width)
{
	char cell[CELL_MAX * 4];
	struct text below = {0};
	size_t last = count - 1;
	while (fit[last].place != PLACE_IN_ROW)
		last--;
	for (size_t i = 0; i < count; i++) {
		if (object)
			cell_format(object, &columns[i], cell);
		else
			snprintf(cell, CELL_MAX, "%s", columns[i].title);
		const int padding = is_number(&columns[i]) ? fit[i].width : i == last ? 0 : -fit[i].width;
		if (fit[i].place == PLACE_IN_ROW)
			printf("%*s%s", padding, cell, i == last ? "\n" : "  ");
		else if (fit[i].place == PLACE_BELOW && object && !is_blank(cell))
			text_printf(&below, "  %s: %s", columns[i].title, cell);
	}
	wrapped_print(stdout, text_get(&below), width);
	text_free(&below);
}

static void table_print(const struct cli *cli, const struct js *list, const struct column *columns,
			size_t count)
{
	char cell[CELL_MAX * 4];
	struct column_fit fit[COLUMNS_MAX] = {0};
	struct text left_out = {0};
	for (size_t i = 0; i < count; i++) {
		fit[i].width = (int)strlen(columns[i].title);
		fit[i].has_values = !js_length(list);
		for (size_t row = 0; row < js_length(list); row++) {
			cell_format(js_at(list, row), &columns[i], cell);
			fit[i].width = (int)u64_max((uint64_t)fit[i].width, strlen(cell));
			fit[i].has_values |= !is_blank(cell);
		}
	}
	const int width = terminal_width(cli);
	if (width)
		columns_place(columns, fit, count, width);
	row_print(NULL, columns, fit, count, width);
	for (size_t row = 0; row < js_length(list); row++)
		row_print(js_at(list, row), columns, fit, count, width);
	for (size_t i = 0; js_length(list) && i < count; i++)
		if (fit[i].place == PLACE_NONE && fit[i].has_values)
			text_printf(&left_out, "%s%s",
				    left_out.len_bytes ? ", " : "hint: -o wide also shows ",
				    columns[i].title);
	wrapped_print(stderr, text_get(&left_out), width);
	text_free(&left_out);
}

static void raw_print(const struct answer *answer)
{
	if (answer->raw.len_bytes)
		show_json(text_get(&answer->raw));
}

void show_rows(const struct cli *cli, const struct answer *answer, const char *key,
	       const struct column *columns, size_t count)
{
	const struct js *list = js_get(answer->body, key);
	char cell[CELL_MAX * 4];
	assert(count <= COLUMNS_MAX);
	if (cli->json) {
		raw_print(answer);
	} else if (!cli->quiet) {
		table_print(cli, list, columns, count);
	} else {
		for (size_t row = 0; row < js_length(list); row++) {
			cell_format(js_at(list, row), &columns[0], cell);
			printf("%s\n", cell);
		}
	}
}

void show_list(const struct cli *cli, const struct answer *answer, const char *key,
	       const struct column *columns, size_t count)
{
	show_rows(cli, answer, key, columns, count);
	if (js_true(js_get(answer->body, "lacks_records")))
		fail_lacking_records();
}

/* A list has a line an element, under the first. */
static void detail_print(const char *title, int width, char *cell)
{
	char *rest = cell, *line;
	bool first = true;
	while ((line = strsep(&rest, "\n"))) {
		printf("%-*s  %s\n", width, first ? title : "", line);
		first = false;
	}
}

void show_details(const struct cli *cli, const struct answer *answer, const struct column *columns,
		  size_t count)
{
	char cell[CELL_MAX * 4];
	int width = 0;
	if (cli->json) {
		raw_print(answer);
		return;
	}
	for (size_t i = 0; i < count; i++)
		width = (int)u64_max((uint64_t)width, strlen(columns[i].title));
	for (size_t i = 0; i < count; i++) {
		if (columns[i].kind == COLUMN_LIST)
			list_format(js_path(answer->body, columns[i].path), "\n", cell);
		else
			cell_format(answer->body, &columns[i], cell);
		if (!is_blank(cell))
			detail_print(columns[i].title, width, cell);
	}
}

void show_done(const struct cli *cli, const struct answer *answer, const char *format, ...)
{
	va_list args;
	if (cli->json)
		raw_print(answer);
	if (cli->json || cli->quiet)
		return;
	va_start(args, format);
	vprintf(format, args);
	va_end(args);
	printf("\n");
}

/* ---- questions ------------------------------------------------------------------------------------------------------- */

bool confirm(const struct cli *cli, const char *format, ...)
{
	char line[16];
	va_list args;
	if (cli->values[OPT_YES])
		return true;
	if (!isatty(STDIN_FILENO))
		fail(EXIT_USAGE, "confirm with --yes",
		     "this command asks for confirmation, and there is no terminal");
	va_start(args, format);
	vfprintf(stderr, format, args);
	va_end(args);
	fprintf(stderr, " [y/N] ");
	return fgets(line, sizeof(line), stdin) && (*line == 'y' || *line == 'Y');
}

/* ---- progress -------------------------------------------------------------------------------------------------------- */

bool shows_progress(const struct cli *cli)
{
	return isatty(STDERR_FILENO) && !cli->quiet;
}

static unsigned terminal_columns(void)
{
	struct winsize size;
	return ioctl(STDERR_FILENO, TIOCGWINSZ, &size) == 0 && size.ws_col >= 40 ? size.ws_col : 80;
}

void bar_draw(const struct cli *cli, const char *label, uint64_t done, uint64_t total)
{
	static const char full[] = "########################################";
	char done_text[SIZE_TEXT_MAX], total_text[SIZE_TEXT_MAX];
	if (!shows_progress(cli))
		return;
	unsigned width = (unsigned)u64_min(sizeof(full) - 1, terminal_columns() / 3);
	done = u64_min(done, total);
	unsigned filled = total ? (unsigned)((unsigned __int128)done * width / total) : 0;
	char name[41];
	text_escape(name, sizeof(name), label, "");
	dprintf(STDERR_FILENO, "\r\033[K%s [%.*s%*s] %3u %%  %s of %s", name, (int)filled, full,
		(int)(width - filled), "", total ? (unsigned)((unsigned __int128)done * 100 / total) : 0,
		size_format(done, done_text), size_format(total, total_text));
}

void bar_clear(const struct cli *cli)
{
	if (shows_progress(cli))
		dprintf(STDERR_FILENO, "\r\033[K");
}

#define NODE_AWAY_S 30 /* time for a job's node to restart, or for its volume to fail over */

/* A job such as a merge has no record, so its end shows without the metastore. */
static bool is_no_nodes_job(const struct answer *answer)
{
	return answer->status == 404 || js_path_is(answer->body, "reason", "MetastoreAway");
}

bool job_node_is_left_out(const struct answer *answer, const char *node)
{
	const struct js *names = is_no_nodes_job(answer) ? js_get(answer->body, "left_out") : NULL;
	return node ? js_has_text(names, node) : js_length(names) > 0;
}

void job_follow(const struct cli *cli, const char *job_id, const char *label)
{
	char *target =
		target_of("/v1/jobs/", job_id, cli->reaches_other_nodes ? "?wait=1&all=true" : "?wait=1");
	char node[160] = "";
	time_t seen_s = clock_s();
	for (bool running = true, was_blocked = false; running;) {
		struct answer answer;
		client_call(cli->client, "GET", target, NULL, CLIENT_PATIENT, &answer);
		/* 503: the daemon was restarted and its pools are not open yet; the job goes on by itself. */
		if (answer.status != 200 && answer.status != 404 && answer.status != 503)
			fail_answer(cli, &answer);
		if (answer.status == 200)
			snprintf(node, sizeof(node), "%s", js_path_text(answer.body, "node"));
		const bool is_away = *node && job_node_is_left_out(&answer, node);
		seen_s = is_away ? seen_s : clock_s();
		if (is_away && clock_s() - seen_s >= NODE_AWAY_S)
			fail(EXIT_FAILED, "see 'oxbow job list'",
			     "%s may not have ended: its node, \"%s\", is unreachable", label, node);
		/* Each replica has a merge or a flatten with this id, so it asks until none is left. */
		running = (answer.status == 503 && !is_no_nodes_job(&answer)) || is_away ||
			  js_path_is(answer.body, "kind", "merge") ||
			  js_path_is(answer.body, "kind", "flatten") ||
			  strcmp(js_path_text(answer.body, "state"), "running") == 0;
		if (answer.status == 200 && *js_path_text(answer.body, "message") && !was_blocked) {
			bar_clear(cli);
			show_remark(cli, "%s: %s", label, js_path_text(answer.body, "message"));
			was_blocked = true;
		}
		if (answer.status == 200)
			bar_draw(cli, label, js_path_u64(answer.body, "done_bytes"),
				 js_path_u64(answer.body, "total_bytes"));
		else if (running)
			usleep(200 * 1000);
		answer_free(&answer);
	}
	bar_clear(cli);
	free(target);
}
