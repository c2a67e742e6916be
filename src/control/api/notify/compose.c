/* compose.c: events as a web hook's request or as a mail, in which no name can become a header, markup or a command. See messages.h. */
#include "control/api/notify/messages.h"

#include "base/base64.h"

#define TITLE_SIZE	 160
#define SHORT_BODY_BYTES 2600u /* one more event still fits into the 4,096 bytes of an ntfy message */
#define WORD_BYTES	 36u   /* with one more character, a header's line stays within the 76 of RFC 2047 */
#define MAIL_LINE_BYTES	 57u

static void escaped_add(struct text *out, const char *text)
{
	char line[480];
	text_add(out, text_escape(line, sizeof(line), text, ""));
}

static void headline_add(struct text *out, const struct js *event)
{
	const bool is_worse = document_is(event, "state", "worse");
	text_add(out, is_worse ? "worse, " : "");
	escaped_add(out, document_text(event, is_worse || document_is(event, "state", "problem") ? "severity"
												 : "state"));
	text_add(out, ": ");
	escaped_add(out, document_text(event, "message"));
	if (document_u64(event, "count") > 1)
		text_add(out, " (and others like it)");
}

static struct text plain_text(const struct js *outbox, size_t enough_bytes)
{
	const struct js *queue = js_get(outbox, "queue");
	struct text out = {0};
	size_t i = 0;
	if (document_u64(outbox, "dropped"))
		text_printf(&out, "%llu older events could not be delivered.\n\n",
			    (unsigned long long)document_u64(outbox, "dropped"));
	for (; i < js_length(queue) && out.len_bytes < enough_bytes; i++) {
		const struct js *event = js_at(queue, i);
		text_add(&out, i ? "\n" : "");
		headline_add(&out, event);
		text_add(&out, *document_text(event, "hint") ? "\nWhat to do: " : "");
		escaped_add(&out, document_text(event, "hint"));
		text_add(&out, "\nTime: ");
		escaped_add(&out, document_text(event, "time"));
		text_add(&out, "\n");
	}
	if (i < js_length(queue))
		text_printf(&out, "\nand %zu more: see 'oxbow status'\n", js_length(queue) - i);
	return out;
}

/* What is not plain ASCII becomes encoded words (RFC 2047), with `gap` between them. */
static void header_add(struct text *out, const char *name, const char *value, const char *gap)
{
	char word[BASE64_TEXT_SIZE(WORD_BYTES + 4)];
	bool is_plain = !strstr(value, "=?");
	for (const unsigned char *p = (const unsigned char *)value; *p; p++)
		is_plain &= *p >= ' ' && *p <= '~';
	text_printf(out, "%s: %s", name, is_plain ? value : "");
	while (!is_plain && *value) {
		size_t len_bytes = 0;
		while (value[len_bytes] && len_bytes < WORD_BYTES)
			len_bytes += u64_or(text_utf8_length(value + len_bytes), 1);
		text_printf(out, "=?UTF-8?B?%s?=%s", base64_encode(value, len_bytes, word),
			    value[len_bytes] ? gap : "");
		value += len_bytes;
	}
	text_add(out, "\r\n");
}

static void replaced_add(struct text *out, const char *text, const char *characters,
			 const char *const *replacements)
{
	for (; *text; text++) {
		const char *found = strchr(characters, *text);
		if (found)
			text_add(out, replacements[found - characters]);
		else
			text_add_bytes(out, text, 1);
	}
}

/* In base64, no line is too long, has eight bits or begins with a dot. */
static void mail_fill(struct message *m, const struct js *channel, const char *title, const char *text)
{
	char line[BASE64_TEXT_SIZE(MAIL_LINE_BYTES)];
	struct text lines = {0};
	header_add(&m->headers, "From", document_text(channel, "from"), "\r\n ");
	header_add(&m->headers, "To", document_text(channel, "to"), "\r\n ");
	header_add(&m->headers, "Subject", title, "\r\n ");
	text_add(&m->headers,
		 "Auto-Submitted: auto-generated\r\nMIME-Version: 1.0\r\n"
		 "Content-Type: text/plain; charset=utf-8\r\nContent-Transfer-Encoding: base64\r\n");
	replaced_add(&lines, text, "\n", (const char *[]){"\r\n"});
	for (size_t at = 0; at < lines.len_bytes; at += MAIL_LINE_BYTES)
		text_printf(
			&m->body, "%s\r\n",
			base64_encode(lines.data + at, u64_min(MAIL_LINE_BYTES, lines.len_bytes - at), line));
	text_free(&lines);
}

struct message message_compose(const struct js *channel, const char *cluster, const struct js *outbox)
{
	const struct js *queue = js_get(outbox, "queue");
	const bool is_slack = document_is(channel, "kind", "slack"),
		   is_ntfy = document_is(channel, "kind", "ntfy");
	struct text text = plain_text(outbox, is_slack || is_ntfy ? SHORT_BODY_BYTES : SIZE_MAX), head = {0};
	struct message m = {0};
	struct js *json = js_object();
	char title[TITLE_SIZE], sender[80];
	text_escape(sender, sizeof(sender), cluster, "");
	text_printf(&head, "[Oxbow %s] ", sender);
	if (js_length(queue) > 1)
		text_printf(&head, "%zu events; ", js_length(queue));
	headline_add(&head, js_at(queue, 0));
	text_utf8(title, sizeof(title), text_get(&head));

	if (document_is(channel, "kind", "smtp")) {
		mail_fill(&m, channel, title, text_get(&text));
	} else if (is_ntfy) {
		bool is_urgent = false;
		for (size_t i = 0; i < js_length(queue); i++)
			is_urgent |= document_is(js_at(queue, i), "severity", "critical") &&
				     !document_is(js_at(queue, i), "state", "resolved");
		header_add(&m.headers, "Title", title, " ");
		text_printf(&m.headers, "Priority: %d\r\nContent-Type: text/plain; charset=utf-8\r\n",
			    is_urgent ? 5 : 3);
		text_add(&m.body, text_get(&text));
	} else if (is_slack) {
		struct text safe = {0};
		char *whole = mem_printf("[Oxbow %s] %s", sender, text_get(&text));
		replaced_add(&safe, whole, "&<>", (const char *[]){"&amp;", "&lt;", "&gt;"});
		js_set_text(json, "text", text_get(&safe));
		js_set_bool(json, "mrkdwn", false);
		js_set_bool(json, "unfurl_links", false);
		text_free(&safe);
		free(whole);
	} else if (!document_is(channel, "kind", "ping")) {
		js_set_text(json, "cluster", cluster);
		js_set_text(json, "title", title);
		js_set(json, "events", js_array());
		js_push_all(js_get(json, "events"), queue);
		js_set_u64(json, "dropped", document_u64(outbox, "dropped"));
	}
	if (js_length(json)) {
		char *printed = js_print(json, false);
		text_add(&m.headers, "Content-Type: application/json\r\n");
		text_add(&m.body, printed);
		free(printed);
	}
	js_free(json);
	text_free(&head);
	text_free(&text);
	return m;
}
