/* text_input.c: text that came from a user: decoded, trimmed, and made safe to show; see text.h. */
#include "base/text.h"

#include <stdio.h>

#define BYTE_ORDER_MARK "\xef\xbb\xbf"

static uint32_t code_point(const char *s, size_t len_bytes)
{
	uint32_t c = len_bytes == 1 ? (unsigned char)*s : (unsigned char)*s & (0xffU >> (len_bytes + 1));
	for (size_t i = 1; i < len_bytes; i++)
		c = c << 6 | ((unsigned char)s[i] & 0x3f);
	return c;
}

/* C0, DEL, C1, and the characters that break a line or reorder the text around them. */
static bool is_control(uint32_t c)
{
	return c < 0x20 || (c >= 0x7f && c <= 0x9f) || (c >= 0x2028 && c <= 0x202e) ||
	       (c >= 0x2066 && c <= 0x2069);
}

size_t text_escape_next(const char *s, char out[TEXT_ESCAPE_SIZE])
{
	size_t len = text_utf8_length(s);
	uint32_t c = len ? code_point(s, len) : 0;
	if (len && !is_control(c))
		out[0] = '\0';
	else if (c == '\n' || c == '\r' || c == '\t')
		snprintf(out, TEXT_ESCAPE_SIZE, "\\%c", c == '\n' ? 'n' : c == '\r' ? 'r' : 't');
	else if (len)
		snprintf(out, TEXT_ESCAPE_SIZE, "\\u%04x", c & 0xffff);
	else
		snprintf(out, TEXT_ESCAPE_SIZE, "\\x%02x", (unsigned char)*s);
	return len ? len : 1;
}

char *text_escape(char *to, size_t size_bytes, const char *from, const char *keep)
{
	size_t used = 0;
	while (*from) {
		char escape[TEXT_ESCAPE_SIZE];
		size_t len = text_escape_next(from, escape);
		bool is_kept = !*escape || strchr(keep, *from);
		size_t out_len = is_kept ? len : strlen(escape);
		if (used + out_len >= size_bytes)
			break;
		memcpy(to + used, is_kept ? from : escape, out_len);
		used += out_len;
		from += len;
	}
	to[used] = '\0';
	return to;
}

bool text_is_printable(const char *text)
{
	char escape[TEXT_ESCAPE_SIZE] = "";
	while (*text && !*escape)
		text += text_escape_next(text, escape);
	return !*escape;
}

bool text_is_utf8(const char *text)
{
	for (size_t len; (len = text_utf8_length(text));)
		text += len;
	return !*text;
}

bool text_has_prefix_any_case(const char *text, const char *prefix)
{
	for (; *prefix; text++, prefix++) {
		bool is_letter = (*prefix | 0x20) >= 'a' && (*prefix | 0x20) <= 'z';
		if (is_letter ? (*text | 0x20) != (*prefix | 0x20) : *text != *prefix)
			return false;
	}
	return true;
}

/* The length of the white space character at `s`, or 0. Web pages and word processors add the invisible ones. */
static size_t space_length(const char *s)
{
	size_t len = text_utf8_length(s);
	uint32_t c = len ? code_point(s, len) : 0;
	bool is_space = c == ' ' || (c >= '\t' && c <= '\r') || c == 0xa0 || (c >= 0x2000 && c <= 0x200b) ||
			c == 0x202f || c == 0xfeff;
	return is_space ? len : 0;
}

bool text_value_trim(char *to, size_t size_bytes, const char *from)
{
	static const char *const quotes[][2] = {
		{"\"", "\""}, {"'", "'"}, {"\xe2\x80\x9c", "\xe2\x80\x9d"}, {"\xe2\x80\x98", "\xe2\x80\x99"}};
	size_t used = 0;
	for (bool after_space = false; *from;) {
		size_t space = space_length(from);
		if (space) {
			after_space = used > 0;
			from += space;
			continue;
		}
		if (used + after_space + 1 >= size_bytes)
			break;
		if (after_space)
			to[used++] = ' ';
		to[used++] = *from++;
		after_space = false;
	}
	to[used] = '\0';
	for (size_t i = 0; i < ARRAY_COUNT(quotes); i++) {
		size_t len = strlen(quotes[i][0]);
		if (used >= 2 * len && memcmp(to, quotes[i][0], len) == 0 &&
		    strcmp(to + used - len, quotes[i][1]) == 0) {
			memmove(to, to + len, used - 2 * len);
			to[used - 2 * len] = '\0';
			break;
		}
	}
	return !*from;
}

void text_keyword_tidy(char *word)
{
	for (; *word; word++) {
		if (*word >= 'A' && *word <= 'Z')
			*word |= 0x20;
		else if (*word == '_')
			*word = '-';
	}
}

void text_list_tidy(struct text *out, const char *list)
{
	for (bool in_item = false, after_space = false; *list;) {
		size_t space = space_length(list);
		if (!space && after_space && in_item && *list != ',')
			text_add(out, ",");
		if (!space) {
			text_add_bytes(out, list, 1);
			in_item = *list != ',';
		}
		list += space ? space : 1;
		after_space = space > 0;
	}
}

static void code_point_add(struct text *out, uint32_t c)
{
	size_t len = c < 0x80 ? 1 : c < 0x800 ? 2 : c < 0x10000 ? 3 : 4;
	uint8_t bytes[4];
	for (size_t i = len - 1; i > 0; i--, c >>= 6)
		bytes[i] = (uint8_t)(0x80 | (c & 0x3f));
	bytes[0] = (uint8_t)(len == 1 ? c : (0xff00U >> len) | c);
	text_add_bytes(out, bytes, len);
}

static bool utf16_decode(struct text *out, const uint8_t *in, size_t len_bytes, bool is_big_endian)
{
	uint32_t high = 0;
	for (size_t at = 0; at + 1 < len_bytes; at += 2) {
		uint32_t unit = (uint32_t)in[at + !is_big_endian] << 8 | in[at + is_big_endian];
		bool is_low = (unit & 0xfc00) == 0xdc00;
		if (is_low != (high != 0))
			return false;
		if ((unit & 0xfc00) == 0xd800) {
			high = unit;
			continue;
		}
		if (at > 0 || unit != 0xfeff)
			code_point_add(out, high ? 0x10000 + ((high & 0x3ff) << 10 | (unit & 0x3ff)) : unit);
		high = 0;
	}
	/* A Unix tool may have added a newline of one byte. */
	return !high && (len_bytes % 2 == 0 || in[len_bytes - 1] == '\n');
}

bool text_decode(struct text *out, const void *bytes, size_t len_bytes)
{
	const uint8_t *in = bytes;
	bool is_little = len_bytes >= 2 && ((in[0] == 0xff && in[1] == 0xfe) || (in[0] && !in[1]));
	bool is_big = len_bytes >= 2 && ((in[0] == 0xfe && in[1] == 0xff) || (!in[0] && in[1]));
	/* Allocated once, so that growing leaves no copy of a secret behind. */
	*out = (struct text){.data = mem_zalloc(2 * len_bytes + 1), .capacity_bytes = 2 * len_bytes + 1};
	if (is_little || is_big) {
		if (!utf16_decode(out, in, len_bytes, is_big))
			return false;
	} else if (len_bytes > 0) {
		size_t mark = len_bytes >= 3 && memcmp(in, BYTE_ORDER_MARK, 3) == 0 ? 3 : 0;
		text_add_bytes(out, in + mark, len_bytes - mark);
	}
	while (out->len_bytes > 0 && out->data[out->len_bytes - 1] == '\0')
		out->len_bytes--;
	return strlen(out->data) == out->len_bytes;
}
