/* notify.c: see notify.h. */
#include "notify.h"

#include "backups.h"
#include "health_output.h"

#define SILENCE_MAX_S (30 * 86400ull)

/* A URL in place of the name would reach the audit trail. */
static char *channel_target(const struct cli *cli, const char *after)
{
	if (strpbrk(cli->args[0], ":/"))
		fail(EXIT_USAGE, "", "the first argument is the channel's name, not its URL");
	return target_of("/v1/channels/", cli->args[0], after);
}

static void body_set_file(struct js *body, const char *field, const char *path, const char *what)
{
	if (path && !*path)
		js_set_text(body, field, "");
	if (!path || !*path)
		return;
	char *text = text_file_value(path, what);
	for (size_t end = strlen(text); end && strchr(" \t\r\n", text[end - 1]);)
		text[--end] = '\0';
	if (!*text || !text_is_utf8(text))
		fail(EXIT_FAILED, "", "the %s file is empty, or not UTF-8", what);
	js_set_text(body, field, text);
	secret_text_free(text);
}

/* Those that were given. */
static struct js *settings_body(const struct cli *cli)
{
	static const struct {
		const char *field;
		enum verb_option option;
	} texts[] = {{"kind", OPT_CHANNEL_KIND},   {"from", OPT_CHANNEL_FROM},
		     {"to", OPT_CHANNEL_TO},	   {"user", OPT_CHANNEL_USER},
		     {"owner", OPT_CHANNEL_OWNER}, {"console_url", OPT_CHANNEL_CONSOLE_URL}};
	if (cli->arg_count == 2 && cli->values[OPT_CHANNEL_URL_FILE])
		fail(EXIT_USAGE, "", "give either a URL or --url-file");
	if (cli->values[OPT_CHANNEL_URGENT_ONLY] && cli->values[OPT_CHANNEL_NO_URGENT_ONLY])
		fail(EXIT_USAGE, "", "give either --urgent-only or --no-urgent-only");
	struct js *body = js_object();
	if (cli->arg_count == 2)
		js_set_text(body, "url", cli->args[1]);
	body_set_file(body, "url", cli->values[OPT_CHANNEL_URL_FILE], "URL");
	body_set_file(body, "password", cli->values[OPT_CHANNEL_PASSWORD_FILE], "password");
	body_set_file(body, "ca", cli->values[OPT_CHANNEL_CA], "CA");
	for (size_t i = 0; i < ARRAY_COUNT(texts); i++)
		if (cli->values[texts[i].option])
			js_set_text(body, texts[i].field, cli->values[texts[i].option]);
	if (cli->values[OPT_CHANNEL_DELAY])
		js_set_u64(body, "delay_s",
			   duration_value(cli->values[OPT_CHANNEL_DELAY], "--delay", 86400, NS_PER_S));
	if (cli->values[OPT_CHANNEL_URGENT_ONLY] || cli->values[OPT_CHANNEL_NO_URGENT_ONLY])
		js_set_bool(body, "urgent_only", cli->values[OPT_CHANNEL_URGENT_ONLY] != NULL);
	if (cli->values[OPT_CHANNEL_SILENCE])
		js_set_u64(body, "silence_s",
			   duration_value(cli->values[OPT_CHANNEL_SILENCE], "--silence", SILENCE_MAX_S,
					  NS_PER_S));
	if (cli->values[OPT_CHANNEL_REPLACE])
		js_set_bool(body, "replace", true);
	return body;
}

static void sends_add(struct text *out, const struct js *channel)
{
	if (*js_path_text(channel, "silenced_until")) {
		text_add(out, "nothing until ");
		clock_add(out, js_get(channel, "silenced_until"));
	} else {
		text_add(out, js_path_is(channel, "kind", "ping")	? "pings"
			      : js_true(js_get(channel, "urgent_only")) ? "urgent news"
									: "all news");
	}
}

static int settings_send(struct cli *cli, const char *method, char *target, struct js *body)
{
	struct answer a = daemon_ask(cli, method, target, body);
	struct text outcome = {0};
	if (js_path_is(a.body, "test", "passed"))
		text_add(&outcome, "; its server accepted a test message");
	else if (!js_path_is(a.body, "state", "ok"))
		text_printf(&outcome, ", but is not known to work; see 'oxbow notify show %s'", cli->args[0]);
	if (*js_path_text(a.body, "silenced_until")) {
		text_add(&outcome, "; it sends ");
		sends_add(&outcome, a.body);
	}
	show_done(cli, &a, "channel %s (%s) stored%s", cli->args[0], js_path_text(a.body, "kind"),
		  text_get(&outcome));
	text_free(&outcome);
	return answer_done(&a);
}

int notify_add(struct cli *cli)
{
	char *target = channel_target(cli, "");
	if (cli->arg_count < 2 && !cli->values[OPT_CHANNEL_URL_FILE])
		fail(EXIT_USAGE, "to change a channel and keep its URL, use 'oxbow notify update'",
		     "give either a URL or --url-file");
	return settings_send(cli, "PUT", target, settings_body(cli));
}

int notify_update(struct cli *cli)
{
	char *target = channel_target(cli, "");
	struct js *body = settings_body(cli);
	if (!js_length(body))
		fail(EXIT_USAGE, "see 'oxbow notify update --help'", "give a setting to change");
	return settings_send(cli, "PATCH", target, body);
}

static void sender_add(struct text *out, const struct js *channel)
{
	if (*js_path_text(channel, "from_name"))
		text_printf(out, "%s <%s>", js_path_text(channel, "from_name"),
			    js_path_text(channel, "from"));
	else
		text_add(out, js_path_text(channel, "from"));
}

int notify_show(struct cli *cli)
{
	static const struct column columns[] = {{"Name", "name", COLUMN_TEXT},
						{"Kind", "kind", COLUMN_TEXT},
						{"State", "state", COLUMN_TEXT},
						{"Error", "error", COLUMN_TEXT},
						{"Sends", "sends", COLUMN_TEXT},
						{"Urgent only", "urgent_only", COLUMN_YES},
						{"Delay (seconds)", "delay_s", COLUMN_COUNT},
						{"From", "sender", COLUMN_TEXT},
						{"To", "to", COLUMN_TEXT},
						{"Has a password", "has_password", COLUMN_YES},
						{"Has its own CA", "has_ca", COLUMN_YES},
						{"Console", "console_url", COLUMN_TEXT},
						{"Owner", "owner", COLUMN_TEXT},
						{"Last message", "last_sent", COLUMN_TIME},
						{"Open problems", "open_count", COLUMN_COUNT},
						{"Queued events", "queued_count", COLUMN_COUNT}};
	struct answer a = daemon_ask(cli, "GET", channel_target(cli, ""), NULL);
	if (!cli->json) {
		cell_set(a.body, "sends", sends_add);
		cell_set(a.body, "sender", sender_add);
	}
	show_details(cli, &a, columns, ARRAY_COUNT(columns));
	return answer_done(&a);
}

int notify_list(struct cli *cli)
{
	static const struct column columns[] = {{"NAME", "name", COLUMN_TEXT},
						{"KIND", "kind", COLUMN_TEXT},
						{"STATE", "state", COLUMN_TEXT},
						{"PROBLEMS", "open_count", COLUMN_COUNT},
						{"QUEUED", "queued_count", COLUMN_COUNT},
						{"TO", "to", COLUMN_TEXT},
						{"ERROR", "error", COLUMN_TEXT},
						{"SENDS", "sends", COLUMN_TEXT}};
	struct answer a = daemon_get(cli, "/v1/channels", "", "");
	const char *owner = cli->values[OPT_CHANNEL_OWNER];
	const struct js *all = js_get(a.body, "channels");
	struct js *chosen = js_array();
	for (size_t i = 0; i < js_length(all); i++)
		if (!owner || js_path_is(js_at(all, i), "owner", owner))
			js_push_also(chosen, js_at(all, i));
	js_set(a.body, "channels", chosen);
	list_sort(a.body, "channels", "name", "kind");
	answer_reprint(&a);
	for (size_t i = 0; !cli->json && i < js_length(js_get(a.body, "channels")); i++)
		cell_set(js_at(js_get(a.body, "channels"), i), "sends", sends_add);
	show_list(cli, &a, "channels", columns, ARRAY_COUNT(columns));
	return answer_done(&a);
}

int notify_test(struct cli *cli)
{
	struct answer a = daemon_ask(cli, "POST", channel_target(cli, "/test"), NULL);
	show_done(cli, &a, "the server of channel %s accepted a test message", cli->args[0]);
	return answer_done(&a);
}

int notify_remove(struct cli *cli)
{
	struct answer a = daemon_ask(cli, "DELETE", channel_target(cli, ""), NULL);
	show_done(cli, &a, "channel %s removed", cli->args[0]);
	return answer_done(&a);
}
