/* log.c: events to text; see log.h. */
#include "base/log.h"

#include "base/err.h"
#include "base/host_mask.h"
#include "base/text.h"

#include <stdarg.h>
#include <stdio.h>

static struct {
	log_sink_fn *fn;
	void *ctx;
	enum log_level min_level;
} sink;

void log_sink_set(log_sink_fn *fn, void *ctx, enum log_level min_level)
{
	sink.fn = fn;
	sink.ctx = ctx;
	sink.min_level = min_level;
}

void log_emit(enum log_level level, const char *event, const char *message, const struct log_field *fields,
	      size_t field_count)
{
	struct log_event e = {level, event, message, fields, field_count};
	if (sink.fn && level >= sink.min_level)
		sink.fn(sink.ctx, &e);
}

const char *log_level_name(enum log_level level)
{
	static const char *const names[] = {"debug", "info", "warn", "error"};
	return names[level];
}

/* A line being written; `used` never passes size - 1. */
struct line {
	char *text;
	size_t used, size;
};

static void line_char(struct line *l, char c)
{
	if (l->used + 1 < l->size)
		l->text[l->used++] = c;
}

static void line_add(struct line *l, const char *text)
{
	const size_t len = u64_min(strlen(text), l->size - 1 - l->used);
	memcpy(l->text + l->used, text, len);
	l->used += len;
}

OX_PRINTF(2, 3) static void line_printf(struct line *l, const char *format, ...)
{
	va_list args;
	va_start(args, format);
	int n = vsnprintf(l->text + l->used, l->size - l->used, format, args);
	va_end(args);
	if (n > 0)
		l->used = u64_min(l->used + (size_t)n, l->size - 1);
}

/* Text on one line, in UTF-8 and without control characters. With `is_quoted`, the inside of a JSON string. */
static void line_escaped(struct line *l, const char *text, bool is_quoted)
{
	for (const char *p = text ? text : ""; *p;) {
		if (likely(*p >= ' ' && *p <= '~' && *p != '"' && *p != '\\')) {
			line_char(l, *p++);
			continue;
		}
		char escape[TEXT_ESCAPE_SIZE];
		size_t len = text_escape_next(p, escape);
		if (is_quoted && (*p == '"' || *p == '\\' || (*escape && escape[1] == 'x')))
			line_char(l, '\\');
		if (*p == '\r' || *p == '\t')
			line_printf(l, "\\u%04x", *p);
		else if (*escape)
			line_add(l, escape);
		else if (l->used + len < l->size)
			line_printf(l, "%.*s", (int)len, p);
		p += len;
	}
}

static void line_quoted(struct line *l, const char *text)
{
	line_char(l, '"');
	line_escaped(l, text, true);
	line_char(l, '"');
}

/* A text value stands bare in a text line when nothing in it can be mistaken. */
static bool text_is_plain(const char *text)
{
	if (!text || !*text)
		return false;
	for (const char *p = text; *p; p++) {
		if ((signed char)*p <= ' ' || *p == '"' || *p == '\\' || *p == '=' || *p == 0x7f)
			return false;
	}
	return true;
}

static void line_value(struct line *l, const struct log_field *f, bool json)
{
	char uuid_text[UUID_TEXT_LEN + 1];
	const char *text = f->str;
	switch (f->type) {
	case LOG_FIELD_U64:
		line_printf(l, "%llu", (unsigned long long)f->u64);
		return;
	case LOG_FIELD_I64:
		line_printf(l, "%lld", (long long)f->i64);
		return;
	case LOG_FIELD_UUID:
		text = uuid_format(f->uuid, uuid_text);
		break;
	case LOG_FIELD_ERR:
		text = err_name(f->err);
		break;
	case LOG_FIELD_STR:
		break;
	}
	if (json || !text_is_plain(text))
		line_quoted(l, text);
	else
		line_add(l, text);
}

size_t log_format_text(const struct log_event *event, char *text, size_t size_bytes)
{
	struct line l = {text, 0, size_bytes};
	line_add(&l, event->event);
	line_add(&l, ": ");
	line_escaped(&l, event->message, false);
	for (size_t i = 0; i < event->field_count; i++) {
		line_char(&l, ' ');
		line_add(&l, event->fields[i].key);
		line_char(&l, '=');
		line_value(&l, &event->fields[i], false);
	}
	host_mask(text, l.used);
	text[l.used] = '\0';
	return l.used;
}

size_t log_format_json(const struct log_event *event, char *text, size_t size_bytes)
{
	struct line l = {text, 0, size_bytes};
	line_add(&l, "\"level\":\"");
	line_add(&l, log_level_name(event->level));
	line_add(&l, "\",\"event\":");
	line_quoted(&l, event->event);
	line_add(&l, ",\"message\":");
	line_quoted(&l, event->message);
	for (size_t i = 0; i < event->field_count; i++) {
		line_add(&l, ",\"");
		line_add(&l, event->fields[i].key);
		line_add(&l, "\":");
		line_value(&l, &event->fields[i], true);
	}
	host_mask(text, l.used);
	text[l.used] = '\0';
	return l.used;
}
