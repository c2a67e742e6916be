/* notify.c: see notify.h. */
#include "notify.h"

#include "backups.h"
#include "health_output.h"

/* A URL in place of the name would reach the audit trail. */
static char *channel_target(const struct cli *cli, const char *after)
{
	if (strpbrk(cli->args[0], ":/"))
		fail(EXIT_USAGE, "", "the first argument is the channel's name, not its URL");
	return target_of("/v1/channels/", cli->args[0], after);
}

static void body_set_file(struct js *body, const char *field, const char *path, const char *what)
{
	if (!path)
		return;
	char *text = text_file_value(path, what);
	for (size_t end = strlen(text); end && strchr(" \t\r\n", text[end - 1]);)
		text[--end] = '\0';
	if (!*text || !text_is_utf8(text))
		fail(EXIT_FAILED, "", "the %s file is empty, or not UTF-8", what);
	js_set_text(body, field, text);
	secret_text_free(text);
}

int notify_add(struct cli *cli)
{
	static const struct {
		const char *field;
		enum verb_option option;
	} texts[] = {{"kind", OPT_CHANNEL_KIND},
		     {"from", OPT_CHANNEL_FROM},
		     {"to", OPT_CHANNEL_TO},
		     {"user", OPT_CHANNEL_USER},
		     {"owner", OPT_CHANNEL_OWNER}};
	char *target = channel_target(cli, "");
	if ((cli->arg_count == 2) == (cli->values[OPT_CHANNEL_URL_FILE] != NULL))
		fail(EXIT_USAGE, "see 'oxbow notify add --help'", "give either a URL or --url-file");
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
	if (cli->values[OPT_CHANNEL_REPLACE])
		js_set_bool(body, "replace", true);
	struct answer a = daemon_ask(cli, "PUT", target, body);
	show_done(cli, &a, "channel %s (%s) stored; try it with 'oxbow notify test %s'", cli->args[0],
		  js_path_text(a.body, "kind"), cli->args[0]);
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
						{"ERROR", "error", COLUMN_TEXT}};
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
