/*
 * oxbow_top.c: see oxbow_top.h. On a terminal it has a screen of its own, which is gone when it ends, however it ends; else it prints one look after
 * another.
 */
#include "oxbow_top.h"

#include <errno.h>
#include <math.h>
#include <poll.h>
#include <signal.h>
#include <stdio.h>
#include <sys/ioctl.h>
#include <termios.h>
#include <time.h>
#include <unistd.h>

#define SCREEN_ENTER "\033[?1049h\033[?25l"
#define SCREEN_LEAVE "\033[?25h\033[?1049l"
#define KEYS	     "q quit, sort: r requests, b bytes, l latency, n name; arrows, space, - scroll"

static struct termios terminal_before;
static volatile sig_atomic_t signalled;

/* ---- the terminal ------------------------------------------------------------------------------------------------------------------ */

static void write_all(const char *text, size_t len_bytes)
{
	ssize_t written;
	while (len_bytes && ((written = write(STDOUT_FILENO, text, len_bytes)) > 0 || errno == EINTR)) {
		text += written > 0 ? written : 0;
		len_bytes -= written > 0 ? (size_t)written : 0;
	}
}

static void screen_enter(void)
{
	struct termios raw = terminal_before;
	raw.c_lflag &= (tcflag_t) ~(ICANON | ECHO);
	tcsetattr(STDIN_FILENO, TCSAFLUSH, &raw);
	write_all(SCREEN_ENTER, strlen(SCREEN_ENTER));
}

static void screen_leave(void)
{
	write_all(SCREEN_LEAVE, strlen(SCREEN_LEAVE));
	tcsetattr(STDIN_FILENO, TCSAFLUSH, &terminal_before);
}

static void on_signal(int number)
{
	if (number != SIGWINCH)
		signalled = number;
}

/* They only interrupt waiting, and only then: the rest ends first. */
static void signals_set(sigset_t *while_waiting)
{
	static const int caught[] = {SIGINT, SIGTERM, SIGHUP, SIGQUIT, SIGTSTP, SIGWINCH};
	struct sigaction action = {.sa_handler = on_signal};
	sigset_t blocked;
	sigemptyset(&blocked);
	for (size_t i = 0; i < ARRAY_COUNT(caught); i++) {
		sigaction(caught[i], &action, NULL);
		sigaddset(&blocked, caught[i]);
	}
	sigprocmask(SIG_BLOCK, &blocked, while_waiting);
}

/* Ctrl-Z: the shell finds its screen as it was, and fg brings ours back. */
static void suspend(void)
{
	screen_leave();
	raise(SIGSTOP);
	screen_enter();
}

/* ---- keys ---------------------------------------------------------------------------------------------------------------------------------- */

static void scroll(struct top_view *view, int lines)
{
	view->first = lines < 0 && view->first < (size_t)-lines ? 0 : view->first + (size_t)lines;
}

static void letter_take(struct top_view *view, char letter)
{
	static const char orders[TOP_ORDERS] = {
		[TOP_BY_OPS] = 'r', [TOP_BY_BYTES] = 'b', [TOP_BY_LATENCY] = 'l', [TOP_BY_NAME] = 'n'};
	int page = view->rows > 8 ? (int)view->rows - 8 : 1;
	if (letter == ' ' || letter == '-')
		scroll(view, letter == ' ' ? page : -page);
	for (int i = 0; i < TOP_ORDERS; i++) {
		if (letter == orders[i])
			view->order = (enum top_order)i;
	}
}

/* What was typed since the last time: letters, and sequences for arrows and pages. False: that is all. */
static bool keys_take(struct top_view *view, const char *keys)
{
	static const struct {
		const char *sequence;
		int lines;
	} moves[] = {{"\033[A", -1}, {"\033OA", -1},   {"\033[B", 1},
		     {"\033OB", 1},  {"\033[5~", -10}, {"\033[6~", 10}};
	while (*keys) {
		size_t len = 1;
		for (size_t i = 0; i < ARRAY_COUNT(moves) && len == 1; i++) {
			if (strncmp(keys, moves[i].sequence, strlen(moves[i].sequence)) != 0)
				continue;
			len = strlen(moves[i].sequence);
			scroll(view, moves[i].lines);
		}
		if (*keys == 'q' || *keys == 4) /* Ctrl-D */
			return false;
		if (len == 1)
			letter_take(view, *keys);
		keys += len;
	}
	return true;
}

static double clock_now_s(void)
{
	struct timespec now;
	clock_gettime(CLOCK_MONOTONIC, &now);
	return (double)now.tv_sec + (double)now.tv_nsec / 1e9;
}

/* Until it is time for another look, a key was pressed, or the size changed. False: it is to end. */
static bool screen_wait(struct top_view *view, double until_s, const sigset_t *while_waiting)
{
	char keys[64] = "";
	struct pollfd input = {.fd = STDIN_FILENO, .events = POLLIN};
	double left_s = fmax(until_s - clock_now_s(), 0);
	struct timespec left = {(time_t)left_s, (long)((left_s - floor(left_s)) * 1e9)};
	if (ppoll(&input, 1, &left, while_waiting) > 0 &&
	    (read(STDIN_FILENO, keys, sizeof(keys) - 1) <= 0 || !keys_take(view, keys)))
		return false;
	if (signalled == SIGTSTP) {
		signalled = 0;
		suspend();
	}
	return !signalled;
}

/* ---- on a screen ------------------------------------------------------------------------------------------------------------------------------- */

/* In one write, over what is there: so nothing flickers. */
static void screen_draw(const struct top_look *look, struct top_view *view)
{
	struct text lines = {0}, screen = {0};
	struct winsize size;
	bool is_known = ioctl(STDOUT_FILENO, TIOCGWINSZ, &size) == 0 && size.ws_col && size.ws_row;
	view->columns = is_known ? size.ws_col : 80;
	view->rows = is_known ? size.ws_row : 24;
	top_draw(look, view, &lines);
	text_add(&screen, "\033[H");
	unsigned row = 0;
	for (const char *p = text_get(&lines), *end; (end = strchr(p, '\n')) && row + 1 < view->rows;
	     p = end + 1) {
		text_add_bytes(&screen, p, (size_t)(end - p));
		text_add(&screen, "\033[K\r\n");
		row++;
	}
	text_printf(&screen, "\033[J\033[%u;1H%.*s\033[K", view->rows, (int)view->columns - 1, KEYS);
	write_all(screen.data, screen.len_bytes);
	text_free(&lines);
	text_free(&screen);
}

static void screen_run(struct cli *cli, struct top_look *look, struct top_view *view, double interval_s)
{
	sigset_t while_waiting;
	struct top_look next;
	char why[256];
	double due_s = look->at_s + fmin(interval_s, 0.5); /* the first rates come soon */
	signals_set(&while_waiting);
	screen_enter();
	do {
		if (clock_now_s() >= due_s) {
			bool is_there = top_look_take(cli->client, look, &next, why) == 200;
			view->away = is_there ? NULL : why;
			if (is_there) {
				top_look_free(look);
				*look = next;
			}
			due_s = clock_now_s() + interval_s;
		}
		screen_draw(look, view);
	} while (screen_wait(view, due_s, &while_waiting));
	screen_leave();
}

/* ---- for programs, and in a pipe ------------------------------------------------------------------------------------------------------------------ */

static struct js *volume_show_js(const struct top_volume *v)
{
	struct js *o = js_object();
	js_set_text(o, "volume", v->name);
	js_set_u64(o, "reads_per_s", (uint64_t)round(v->ops_s[TOP_READ]));
	js_set_u64(o, "writes_per_s", (uint64_t)round(v->ops_s[TOP_WRITE]));
	js_set_u64(o, "read_bytes_per_s", (uint64_t)round(v->bytes_s[TOP_READ]));
	js_set_u64(o, "written_bytes_per_s", (uint64_t)round(v->bytes_s[TOP_WRITE]));
	js_set_u64(o, "read_latency_us", (uint64_t)round(v->latency[TOP_READ] * 1e6));
	js_set_u64(o, "write_latency_us", (uint64_t)round(v->latency[TOP_WRITE] * 1e6));
	js_set_u64(o, "p99_latency_us", (uint64_t)round(v->latency_99 * 1e6));
	js_set_u64(o, "in_flight", (uint64_t)v->in_flight);
	js_set_u64(o, "held", (uint64_t)v->held);
	js_set_u64(o, "copies", v->copies);
	js_set_u64(o, "copies_in_sync", v->copies_good);
	js_set_bool(o, "waits", v->waits);
	js_set_text(o, "health", *v->health ? v->health : NULL);
	js_set_text(o, "node", *v->node ? v->node : NULL);
	return o;
}

static void json_print(const struct top_look *look, const struct top_view *view, bool all)
{
	struct js *o = js_object(), *volumes = js_array();
	struct timespec now;
	const struct top_volume **sorted = top_sorted(look, view->order);
	clock_gettime(CLOCK_REALTIME, &now);
	js_set_time(o, "time", (uint64_t)now.tv_sec * NS_PER_S + (uint64_t)now.tv_nsec);
	js_set_bool(o, "ready", look->is_ready);
	for (size_t i = 0; i < look->volume_count; i++)
		if (all || !sorted[i]->is_elsewhere)
			js_push(volumes, volume_show_js(sorted[i]));
	js_set(o, "volumes", volumes);
	char *line = js_print(o, false);
	printf("%s\n", line);
	free(line);
	free(sorted);
	js_free(o);
}

static void look_print(const struct cli *cli, const struct top_look *look, struct top_view *view,
		       bool is_first)
{
	struct text lines = {0};
	if (cli->json) {
		json_print(look, view, cli->values[OPT_WHOLE_CLUSTER]);
		return;
	}
	top_draw(look, view, &lines);
	printf("%s%s", is_first ? "" : "\n", text_get(&lines));
	text_free(&lines);
}

static int print_run(struct cli *cli, struct top_look *look, struct top_view *view, double interval_s,
		     uint64_t count)
{
	struct top_look next;
	char why[256];
	for (uint64_t i = 0; i < count; i++) {
		usleep((useconds_t)(interval_s * 1e6));
		int status = top_look_take(cli->client, look, &next, why);
		if (!status)
			fail(EXIT_UNREACHED, "", "lost the connection to oxbowd: %s", why);
		if (status != 200)
			fail(EXIT_FAILED, "", "oxbowd does not give its metrics: %s", why);
		top_look_free(look);
		*look = next;
		look_print(cli, look, view, i == 0);
		if (fflush(stdout) != 0)
			return EXIT_FAILED;
	}
	return EXIT_DONE;
}

/* ---- the verb ------------------------------------------------------------------------------------------------------------------------------------------ */

static enum top_order order_value(const char *text)
{
	for (int i = 0; text && i < TOP_ORDERS; i++) {
		if (strcmp(text, top_order_names[i]) == 0)
			return (enum top_order)i;
	}
	if (text)
		fail(EXIT_USAGE, "", "--sort must be requests, bytes, latency or name, not \"%s\"", text);
	return TOP_BY_OPS;
}

static double interval_value(const char *text)
{
	struct quantity_form form = {QUANTITY_DURATION, NS_PER_S / 10, 3600 * NS_PER_S};
	return text ? (double)quantity_value(NULL, text, "--interval", form) / (double)NS_PER_S : 2;
}

int top_run(struct cli *cli)
{
	const char *count = cli->values[OPT_COUNT_OF];
	struct top_view view = {.order = order_value(cli->values[OPT_SORT]), .columns = 1000};
	double interval_s = interval_value(cli->values[OPT_INTERVAL]);
	struct top_look look;
	struct answer a = {0};
	uint64_t looks = count ? number_value(count, "--count", UINT32_MAX) : UINT64_MAX;
	a.status = top_look_take(cli->client, NULL, &look, a.why);
	if (!a.status)
		fail_answer(cli, &a);
	if (a.status != 200)
		fail(EXIT_FAILED, "", "oxbowd does not give its metrics: %s", a.why);
	view.is_screen = !cli->json && !count && isatty(STDOUT_FILENO) &&
			 tcgetattr(STDIN_FILENO, &terminal_before) == 0;
	int status = EXIT_DONE;
	if (view.is_screen)
		screen_run(cli, &look, &view, interval_s);
	else
		status = print_run(cli, &look, &view, interval_s, looks);
	top_look_free(&look);
	return status;
}
