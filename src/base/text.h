/* text.h: text that grows: a NUL-terminated buffer, appended to. The holder owns it: text_free, or take `data` and free() it. */
#ifndef OXBOW_BASE_TEXT_H
#define OXBOW_BASE_TEXT_H

#include "base/base.h"

struct text {
	char *data; /* NULL while empty */
	size_t len_bytes, capacity_bytes;
};

/* Makes room for that many more bytes and the NUL, for a caller that writes them itself. */
void text_reserve(struct text *t, size_t more_bytes);
void text_add_bytes(struct text *t, const void *bytes, size_t len_bytes);
void text_add(struct text *t, const char *literal);
void text_printf(struct text *t, const char *format, ...) OX_PRINTF(2, 3);
/* The content as a string: never NULL, valid until the next append. */
const char *text_get(const struct text *t);
void text_free(struct text *t);

/* Copies `from` into `to` (of `size_bytes`), replacing every byte that is not part of well-formed UTF-8 with '?', and
 * cutting at a character's edge. What came from a disk or a kernel can then stand in JSON. */
void text_utf8(char *to, size_t size_bytes, const char *from);
/* The length in bytes of the well-formed UTF-8 character at `s` (1 to 4), 0 if there is none. Reads no byte past a NUL. */
size_t text_utf8_length(const char *s);

/* ---- text_input.c: text that came from a user ---- */

#define TEXT_ESCAPE_SIZE 8

/* Returns the length of the character at `s`. `out` is "" if that is safe to show, else its escape: \n, \r, \t or
 * \u001b, which are valid in JSON too, or \xe9 for a byte that is not UTF-8. */
size_t text_escape_next(const char *s, char out[TEXT_ESCAPE_SIZE]);
/* Copies with those escapes, except for the characters in `keep`, and cuts what does not fit. Returns `to`. */
char *text_escape(char *to, size_t size_bytes, const char *from, const char *keep);
bool text_is_printable(const char *text); /* nothing in it needs an escape */
bool text_is_utf8(const char *text);
bool text_has_prefix_any_case(const char *text, const char *prefix);
/* Copies a typed value without the white space and quotes around it, and with single spaces inside. False if it was cut. */
bool text_value_trim(char *to, size_t size_bytes, const char *from);
/* "Best_Effort" becomes "best-effort". */
void text_keyword_tidy(char *word);
/* Appends "a, b c" as "a,b,c". Empty items stay, since one may be a variable that was not set. */
void text_list_tidy(struct text *out, const char *list);
/* A file's bytes as UTF-8: converts UTF-16 and drops a byte-order mark. False if they are not text. Free `out` either way. */
bool text_decode(struct text *out, const void *bytes, size_t len_bytes);

#endif
