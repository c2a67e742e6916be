/* wording.c: the title and the text of a message, for a person who reads them on a phone. See messages.h. */
#include "control/api/notify/messages.h"

#define TITLE_BYTES	  160u
#define TITLE_NAMES_BYTES 40u
#define NAMES_BYTES	  200u
#define LINE_BYTES	  480u
#define SENDER_BYTES	  80u
#define ELLIPSIS	  "..."

/* Takes bytes off the end until an ellipsis fits too: whole words, unless that would lose half of it. */
static void text_shorten(struct text *t, size_t max_bytes)
{
	if (t->len_bytes <= max_bytes)
		return;
	size_t end = max_bytes - strlen(ELLIPSIS), word_end = end;
	while (word_end > end / 2 && t->data[word_end] != ' ' && t->data[word_end] != '\n')
		word_end--;
	end = word_end > end / 2 ? word_end : end;
	while (end && (t->data[end] & 0xc0) == 0x80)
		end--;
	t->len_bytes = end;
	text_add(t, ELLIPSIS);
}

void line_add_shortened(struct text *out, const char *text, size_t max_bytes)
{
	struct text line = {0};
	while (*text && line.len_bytes <= max_bytes) {
		char escape[TEXT_ESCAPE_SIZE];
		const size_t len_bytes = text_escape_next(text, escape);
		text_add_bytes(&line, *escape ? escape : text, *escape ? strlen(escape) : len_bytes);
		text += len_bytes;
	}
	text_shorten(&line, max_bytes);
	text_add(out, text_get(&line));
	text_free(&line);
}

static void field_add(struct text *out, const char *before, const struct js *event, const char *field)
{
	if (!*document_text(event, field))
		return;
	text_add(out, before);
	line_add_shortened(out, document_text(event, field), LINE_BYTES);
}

void duration_add(struct text *out, uint64_t seconds)
{
	static const struct {
		uint64_t seconds;
		const char *name;
	} units[] = {{86400, "day"}, {3600, "hour"}, {60, "minute"}, {1, "second"}};
	size_t i = 0;
	while (units[i].seconds > u64_or(seconds, 1))
		i++;
	const unsigned long long count = seconds / units[i].seconds;
	text_printf(out, "%llu %s%s", count, units[i].name, count == 1 ? "" : "s");
	const unsigned long long rest = i < 2 ? seconds % units[i].seconds / units[i + 1].seconds : 0;
	if (rest)
		text_printf(out, " %llu %s%s", rest, units[i + 1].name, rest == 1 ? "" : "s");
}

/* "2 volumes have stopped (db, wal)". The first name is always there. */
static void stopped_add(struct text *out, const struct js *stopped, size_t names_bytes)
{
	const struct js *names = js_get(stopped, "names");
	const unsigned long long count = document_u64(stopped, "count");
	struct text list = {0};
	size_t i = 0;
	for (; i < count && js_text(js_at(names, i)); i++) {
		if (i && list.len_bytes + strlen(js_text(js_at(names, i))) > names_bytes)
			break;
		text_add(&list, i ? ", " : "");
		line_add_shortened(&list, js_text(js_at(names, i)), SENDER_BYTES);
	}
	text_printf(out, "%llu %s stopped", count, count == 1 ? "volume has" : "volumes have");
	if (document_u64(stopped, "unknown_count"))
		text_add(out, " or cannot be reached");
	if (i && i < count)
		text_printf(&list, " and %llu more", count - i);
	if (i)
		text_printf(out, " (%s)", text_get(&list));
	text_free(&list);
}

struct text event_message(const struct js *event)
{
	struct text out = {0};
	if (document_u64(js_get(event, "stopped"), "count")) {
		stopped_add(&out, js_get(event, "stopped"), NAMES_BYTES);
		text_add(&out, ": ");
	}
	text_add(&out, document_text(event, "message"));
	return out;
}

static bool is_problem(const struct js *event)
{
	return document_is(event, "state", "problem") || document_is(event, "state", "worse");
}

/* "No volume has stopped" would be true then, and yet mislead. */
static bool refuses_writes(const struct js *event)
{
	return document_is(event, "condition", "PoolFull") ||
	       document_is(event, "condition", "PoolFileSystemFull");
}

static void headline_add(struct text *out, const struct js *event)
{
	text_add(out, document_is(event, "state", "worse")    ? "worse, "
		      : js_true(js_get(event, "is_reminder")) ? "reminder, "
							      : "");
	line_add_shortened(out, document_text(event, is_problem(event) ? "severity" : "state"), SENDER_BYTES);
	field_add(out, ": ", event, "message");
	if (document_u64(event, "count") > 1 && is_problem(event))
		text_add(out, " (and others like it)");
}

static void details_add(struct text *out, const struct js *event, bool is_alone)
{
	const char *since = document_text(event, "since");
	if (!is_alone && document_u64(js_get(event, "stopped"), "count")) {
		text_add(out, "\nBecause of this, ");
		stopped_add(out, js_get(event, "stopped"), NAMES_BYTES);
		text_add(out, ".");
	}
	field_add(out, "\nAlso: ", event, "also");
	field_add(out, "\nImpact: ", event, "impact");
	if (document_u64(event, "volume_count"))
		text_printf(out, "\nVolumes affected: %llu",
			    (unsigned long long)document_u64(event, "volume_count"));
	uint64_t wall_ns;
	char when[JS_TIME_MAX];
	if (*since && js_time(js_get(event, "since"), &wall_ns)) {
		js_time_format(wall_ns, when);
		text_printf(out, "\n%s: %.10s %.8s UTC", is_problem(event) ? "Since" : "Began", when,
			    when + 11);
		if (is_problem(event)) {
			text_add(out, " (");
			duration_add(out, document_u64(event, "duration_s"));
			text_add(out, ")");
		}
	} else {
		field_add(out, "\nTime: ", event, "time");
	}
	field_add(out, "\nWhat to do: ", event, "hint");
	if (is_problem(event))
		field_add(out, "\nCondition: ", event, "condition");
	field_add(out, "\nManual: ", event, "manual");
}

/* From 3, critical, to 0, ended. The events of one cause share the rank of its latest, so that they keep their order. */
static unsigned rank_of(const struct js *queue, const struct js *event)
{
	for (size_t i = 0; i < js_length(queue); i++)
		if (document_is(js_at(queue, i), "cause", document_text(event, "cause")))
			event = js_at(queue, i);
	return !is_problem(event)			    ? 0
	       : document_is(event, "severity", "critical") ? 3
	       : document_is(event, "severity", "error")    ? 2
							    : 1;
}

/* What matters most must survive a shortening. */
static struct js *worst_first(const struct js *queue)
{
	struct js *sorted = js_array();
	for (unsigned rank = 4; rank--;)
		for (size_t i = 0; i < js_length(queue); i++)
			if (rank_of(queue, js_at(queue, i)) == rank)
				js_push_also(sorted, js_at(queue, i));
	return sorted;
}

/* The latest event of the worst cause. */
static const struct js *leading_event(const struct js *queue)
{
	struct js *sorted = worst_first(queue);
	const struct js *event = js_at(sorted, 0);
	for (size_t i = 0; i < js_length(sorted); i++)
		if (document_is(js_at(sorted, i), "cause", document_text(event, "cause")))
			event = js_at(sorted, i);
	js_free(sorted);
	return event;
}

bool news_is_urgent(const struct news *news)
{
	const struct js *event = leading_event(js_get(news->outbox, "queue"));
	return is_problem(event) && document_is(event, "severity", "critical");
}

static void sender_add(struct text *out, const struct news *news)
{
	text_add(out, "[Oxbow");
	if (strcmp(news->cluster, "oxbow") != 0) {
		text_add(out, " ");
		line_add_shortened(out, news->cluster, SENDER_BYTES);
	}
	text_add(out, "] ");
}

struct text news_title(const struct news *news)
{
	const struct js *queue = js_get(news->outbox, "queue"), *event = leading_event(queue);
	struct text out = {0};
	sender_add(&out, news);
	if (document_u64(news->stopped, "count")) {
		stopped_add(&out, news->stopped, TITLE_NAMES_BYTES);
		text_add(&out, "; ");
	} else if (news->stopped && is_problem(event)) {
		text_add(&out, refuses_writes(event) ? "Writes may fail; " : "No volume has stopped; ");
	}
	if (js_length(queue) > 1)
		text_printf(&out, "%zu events; ", js_length(queue));
	headline_add(&out, event);
	text_shorten(&out, TITLE_BYTES);
	return out;
}

/* Moves `raw` to the end of `out`, in the service's notation. */
static void escaped_move(struct text *out, struct text *raw, const struct channel_kind *kind)
{
	for (const char *p = text_get(raw); *p; p++) {
		if (kind->markup == MARKUP_SLACK && strchr("&<>", *p))
			text_add(out, *p == '&' ? "&amp;" : *p == '<' ? "&lt;" : "&gt;");
		else if (kind->markup == MARKUP_MARKDOWN && strchr("\\*_~|`[]<>", *p))
			text_printf(out, "\\%c", *p);
		else
			text_add_bytes(out, p, 1);
	}
	text_free(raw);
}

static void opening_add(struct text *out, const struct news *news)
{
	const uint64_t dropped = document_u64(news->outbox, "dropped");
	const struct js *event = leading_event(js_get(news->outbox, "queue"));
	if (document_u64(news->stopped, "count")) {
		stopped_add(out, news->stopped, NAMES_BYTES);
		text_add(out, ".\n\n");
	} else if (news->stopped && is_problem(event) && refuses_writes(event)) {
		text_add(out, "Writes that need new space fail.\n\n");
	} else if (is_problem(event)) {
		text_add(out, news->stopped ? "No volume has stopped.\n\n"
					    : "This node cannot tell whether volumes have stopped.\n\n");
	} else if (news->stopped) {
		text_add(out, "No volume is stopped now.\n\n");
	}
	if (dropped)
		text_printf(out, "%llu older events could not be delivered.\n\n",
			    (unsigned long long)dropped);
}

struct text news_text(const struct news *news, const struct channel_kind *kind)
{
	static const char more[] = "\nand %zu more: see 'oxbow status'\n";
	struct js *events = worst_first(js_get(news->outbox, "queue"));
	const size_t count = js_length(events);
	struct text out = {0}, raw = {0}, link = {0}, next = {0};
	if (*news->console_url) {
		text_add(&link, "\nConsole: ");
		line_add_shortened(&link, news->console_url, LINE_BYTES);
		text_add(&link, "\n");
	}
	const size_t max_bytes = kind->text_max_bytes - link.len_bytes - sizeof(more);
	if (!kind->has_title)
		sender_add(&raw, news);
	opening_add(&raw, news);
	escaped_move(&out, &raw, kind);

	/* The first event has its details. The others have them while half of the space is left, or if they are the last. */
	size_t i = 0;
	for (bool is_brief = false; i < count;) {
		text_add(&raw, i && !is_brief ? "\n" : "");
		headline_add(&raw, js_at(events, i));
		if (!is_brief)
			details_add(&raw, js_at(events, i), count == 1);
		text_add(&raw, "\n");
		text_free(&next);
		escaped_move(&next, &raw, kind);
		const size_t allowed_bytes = is_brief || i + 1 == count ? max_bytes : max_bytes / 2;
		if (!i || out.len_bytes + next.len_bytes <= allowed_bytes) {
			text_add(&out, text_get(&next));
			i++;
		} else if (!is_brief) {
			is_brief = true;
			text_add(&out, "\n");
		} else {
			break;
		}
	}
	text_shorten(&out, max_bytes);
	if (i < count)
		text_printf(&out, more, count - i);
	text_add(&out, text_get(&link));
	text_free(&link);
	text_free(&next);
	js_free(events);
	return out;
}
