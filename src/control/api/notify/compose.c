/* compose.c: news as each service takes it, so that no name can become a header, markup or a command. See messages.h. */
#include "control/api/notify/messages.h"

#include "base/base64.h"

#define WORD_BYTES		36u /* with one more character, a header's line stays within the 76 of RFC 2047 */
#define MAIL_LINE_BYTES		57u
#define DISCORD_SUPPRESS_EMBEDS 4u

struct draft {
	const struct js *channel;
	const struct news *news;
	const char *title, *text;
	struct message *message;
	struct js *json; /* the body, unless it stays empty */
};

/* The encoded words of RFC 2047, with `gap` between them. */
static void words_add(struct text *out, const char *value, const char *gap)
{
	char word[BASE64_TEXT_SIZE(WORD_BYTES + 4)];
	while (*value) {
		size_t len_bytes = 0;
		while (value[len_bytes] && len_bytes < WORD_BYTES)
			len_bytes += u64_or(text_utf8_length(value + len_bytes), 1);
		text_printf(out, "=?UTF-8?B?%s?=%s", base64_encode(value, len_bytes, word),
			    value[len_bytes] ? gap : "");
		value += len_bytes;
	}
}

static void header_add(struct text *out, const char *name, const char *value, const char *gap)
{
	bool is_plain = !strstr(value, "=?");
	for (const unsigned char *p = (const unsigned char *)value; *p; p++)
		is_plain &= *p >= ' ' && *p <= '~';
	text_printf(out, "%s: %s", name, is_plain ? value : "");
	words_add(out, is_plain ? "" : value, gap);
	text_add(out, "\r\n");
}

static void from_add(struct text *out, const struct js *channel)
{
	const char *name = document_text(channel, "from_name");
	struct text address = {0};
	if (!*name) {
		header_add(out, "From", document_text(channel, "from"), "\r\n ");
		return;
	}
	const bool is_phrase =
		!name[strspn(name, "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789 -")];
	text_add(out, "From: ");
	if (is_phrase)
		text_add(out, name);
	else
		words_add(out, name, "\r\n ");
	line_add_shortened(&address, document_text(channel, "from"), SIZE_MAX);
	text_printf(out, "\r\n <%s>\r\n", text_get(&address));
	text_free(&address);
}

/* In base64, no line is too long, has eight bits or begins with a dot. */
static void mail_fill(const struct draft *d)
{
	struct message *m = d->message;
	char line[BASE64_TEXT_SIZE(MAIL_LINE_BYTES)];
	struct text lines = {0};
	from_add(&m->headers, d->channel);
	header_add(&m->headers, "To", document_text(d->channel, "to"), "\r\n ");
	header_add(&m->headers, "Subject", d->title, "\r\n ");
	text_add(&m->headers,
		 "Auto-Submitted: auto-generated\r\nMIME-Version: 1.0\r\n"
		 "Content-Type: text/plain; charset=utf-8\r\nContent-Transfer-Encoding: base64\r\n");
	for (const char *p = d->text; *p; p++)
		text_add_bytes(&lines, *p == '\n' ? "\r\n" : p, *p == '\n' ? 2 : 1);
	for (size_t at = 0; at < lines.len_bytes; at += MAIL_LINE_BYTES)
		text_printf(
			&m->body, "%s\r\n",
			base64_encode(lines.data + at, u64_min(MAIL_LINE_BYTES, lines.len_bytes - at), line));
	text_free(&lines);
}

static void webhook_fill(const struct draft *d)
{
	const struct js *queue = js_get(d->news->outbox, "queue");
	struct js *events = js_array();
	for (size_t i = 0; i < js_length(queue); i++) {
		struct js *event = js_is_object(js_at(queue, i)) ? js_copy(js_at(queue, i)) : js_object();
		struct text message = event_message(event);
		js_set_text(event, "message", text_get(&message));
		js_push(events, event);
		text_free(&message);
	}
	js_set_text(d->json, "cluster", d->news->cluster);
	js_set_text(d->json, "title", d->title);
	js_set(d->json, "events", events);
	js_set_u64(d->json, "dropped", document_u64(d->news->outbox, "dropped"));
	js_set(d->json, "stopped", js_is_object(d->news->stopped) ? js_copy(d->news->stopped) : js_null());
	js_set_text(d->json, "console_url", d->news->console_url);
	js_set_text(d->json, "text", d->text);
}

static void ntfy_fill(const struct draft *d)
{
	header_add(&d->message->headers, "Title", d->title, " ");
	text_printf(&d->message->headers, "Priority: %d\r\nContent-Type: text/plain; charset=utf-8\r\n",
		    news_is_urgent(d->news) ? 5 : 3);
	text_add(&d->message->body, d->text);
}

static void slack_fill(const struct draft *d)
{
	js_set_text(d->json, "text", d->text);
	js_set_bool(d->json, "mrkdwn", false);
	js_set_bool(d->json, "unfurl_links", false);
}

static void discord_fill(const struct draft *d)
{
	js_set_text(d->json, "content", d->text);
	js_set(d->json, "allowed_mentions", js_object());
	js_set(js_get(d->json, "allowed_mentions"), "parse", js_array());
	js_set_u64(d->json, "flags", DISCORD_SUPPRESS_EMBEDS);
}

static void telegram_fill(const struct draft *d)
{
	js_set_text(d->json, "chat_id", document_text(d->channel, "to"));
	js_set_text(d->json, "text", d->text);
	js_set_bool(d->json, "disable_web_page_preview", true);
}

static void gotify_fill(const struct draft *d)
{
	js_set_text(d->json, "title", d->title);
	js_set_text(d->json, "message", d->text);
	js_set_u64(d->json, "priority", news_is_urgent(d->news) ? 8 : 5);
}

/* Appends an object to the list under `key`, which it makes if need be. */
static struct js *element_add(struct js *parent, const char *key, const char *type)
{
	struct js *element = js_object();
	if (type)
		js_set_text(element, "type", type);
	if (!js_get(parent, key))
		js_set(parent, key, js_array());
	js_push(js_get(parent, key), element);
	return element;
}

/* An Adaptive Card with a block for each line. Unlike a TextBlock, a TextRun is not read as Markdown. */
static void teams_fill(const struct draft *d)
{
	struct js *attachment = element_add(d->json, "attachments", NULL), *card = js_object();
	js_set_text(d->json, "type", "message");
	js_set_text(attachment, "contentType", "application/vnd.microsoft.card.adaptive");
	js_set(attachment, "contentUrl", js_null());
	js_set(attachment, "content", card);
	js_set_text(card, "$schema", "http://adaptivecards.io/schemas/adaptive-card.json");
	js_set_text(card, "type", "AdaptiveCard");
	js_set_text(card, "version", "1.2");
	for (const char *p = d->text; *p; p += strspn(p, "\n")) {
		char *line = mem_printf("%.*s", (int)strcspn(p, "\n"), p);
		struct js *block = element_add(card, "body", "RichTextBlock");
		js_set_text(element_add(block, "inlines", "TextRun"), "text", line);
		p += strlen(line);
		free(line);
	}
	if (*d->news->console_url) {
		struct js *action = element_add(card, "actions", "Action.OpenUrl");
		js_set_text(action, "title", "Open the console");
		js_set_text(action, "url", d->news->console_url);
	}
}

/* A limit in characters is taken as one in bytes, which is never more. */
static const struct channel_kind kinds[] = {
	{"webhook", webhook_fill, 16 * KiB, .has_title = true},
	{"smtp", mail_fill, 256 * KiB, .has_title = true},
	{"ping", NULL, 2000},
	{"ntfy", ntfy_fill, 4000, .has_title = true},
	{"slack", slack_fill, 2000, MARKUP_SLACK}, /* Discord takes this format too, with its own limit */
	{"discord", discord_fill, 2000, MARKUP_MARKDOWN},
	{"teams", teams_fill, 4000}, /* as a card, that stays below 28 KB */
	{"telegram", telegram_fill, 4096},
	{"gotify", gotify_fill, 16 * KiB, .has_title = true},
};

const struct channel_kind *channel_kind_find(const struct js *channel)
{
	for (size_t i = 0; i < ARRAY_COUNT(kinds); i++)
		if (document_is(channel, "kind", kinds[i].name))
			return &kinds[i];
	return NULL;
}

struct message message_compose(const struct js *channel, const struct news *news)
{
	const struct channel_kind *kind = channel_kind_find(channel) ? channel_kind_find(channel) : &kinds[0];
	struct message m = {.title = news_title(news)};
	struct text text = news_text(news, kind);
	const struct draft d = {channel, news, text_get(&m.title), text_get(&text), &m, js_object()};
	if (kind->fill)
		kind->fill(&d);
	if (js_length(d.json)) {
		char *printed = js_print(d.json, false);
		text_add(&m.headers, "Content-Type: application/json\r\n");
		text_add(&m.body, printed);
		free(printed);
	}
	js_free(d.json);
	text_free(&text);
	return m;
}

void message_free(struct message *m)
{
	text_free(&m->title);
	text_free(&m->headers);
	text_free(&m->body);
}
