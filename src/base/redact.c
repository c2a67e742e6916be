/* redact.c: see redact.h. */
#include "base/redact.h"

#include <ctype.h>

#define PEM_BEGIN    "-----BEGIN "
#define PEM_END	     "-----END "
#define TOKEN_DIGITS 64u

struct scan {
	const char *at;
	struct text *out;
	bool in_quotes; /* within "..." on this line */
	/* Where the last searches ended. They are not repeated before that, so that the cost stays linear. */
	const char *line_end, *key_mark;
};

static bool is_name_char(char c)
{
	return isalnum((unsigned char)c) || c == '_' || c == '-' || c == '.';
}

static bool begins_with(const char *text, const char *with)
{
	return strncmp(text, with, strlen(with)) == 0;
}

/* Up to `length` bytes of what is there. */
static void keep(struct scan *s, size_t length)
{
	for (size_t i = 0; i < length; i++) {
		if (s->at[i] == '\n')
			s->in_quotes = false;
		else if (s->at[i] == '"' && (i == 0 || s->at[i - 1] != '\\'))
			s->in_quotes = !s->in_quotes;
	}
	text_add_bytes(s->out, s->at, length);
	s->at += length;
}

/* ---- what looks like a secret ------------------------------------------------------------------------------------------- */

/* From BEGIN to END, over lines or with \n written out; to the end of the text if there is no END. */
static bool pem_take(struct scan *s)
{
	if (!begins_with(s->at, PEM_BEGIN))
		return false;
	if (s->line_end <= s->at)
		s->line_end = s->at + strcspn(s->at, "\n");
	if (s->key_mark && s->key_mark <= s->at)
		s->key_mark = strstr(s->at, "PRIVATE KEY-----");
	if (!s->key_mark || s->key_mark > s->line_end)
		return false;
	const char *end = strstr(s->at, PEM_END);
	text_add(s->out, REDACTED);
	s->at = end ? end + strcspn(end, "\n\"\\") : s->at + strlen(s->at);
	return true;
}

/* What a secret begins with, if one begins there. */
static const char *mark_at(const char *p)
{
	static const char *const marks[] = {
		"DHHC-1:", "NVMeTLSkey-1:", "oxbow-cluster-1:", "oxbow-cluster-2:", "Bearer ", "Basic "};
	for (size_t i = 0; i < ARRAY_COUNT(marks); i++) {
		if (begins_with(p, marks[i]))
			return marks[i];
	}
	return NULL;
}

static bool mark_take(struct scan *s)
{
	const char *mark = mark_at(s->at);
	if (!mark)
		return false;
	keep(s, strlen(mark));
	s->at += strcspn(s->at, " \t\r\n\"'\\,;");
	text_add(s->out, REDACTED);
	return true;
}

static bool address_take(struct scan *s)
{
	if (!begins_with(s->at, "://"))
		return false;
	keep(s, 3);
	size_t user = strcspn(s->at, "/ \t\r\n\"'");
	while (user && s->at[user] != '@') /* the last one: a password may have one too */
		user--;
	if (s->at[user] == '@') {
		text_add(s->out, REDACTED);
		s->at += user;
	}
	return true;
}

/* ---- what is called one ----------------------------------------------------------------------------------------------------- */

static bool names_a_secret(const char *name, size_t length)
{
	static const char *const words[] = {"secret",  "password", "passwd",	 "passphrase",
					    "token",   "psk",	   "credential", "api_key",
					    "api-key", "tls_key",  "tls-key"};
	static const char *const harmless[] = {"file", "path", "dir"};
	char lower[64];
	if (length >= sizeof(lower))
		return true; /* nobody knows */
	for (size_t i = 0; i <= length; i++)
		lower[i] = i < length ? (char)tolower((unsigned char)name[i]) : '\0';
	if (begins_with(lower, "has_") || begins_with(lower, "is_"))
		return false;
	for (size_t i = 0; i < ARRAY_COUNT(harmless); i++) {
		size_t end = strlen(harmless[i]);
		if (length > end && strcmp(lower + length - end, harmless[i]) == 0)
			return false;
	}
	for (size_t i = 0; i < ARRAY_COUNT(words); i++) {
		if (strstr(lower, words[i]))
			return true;
	}
	return false;
}

/* What stands between a name and its value: `": `, ` = `, and after an option also nothing but spaces. 0: no value follows. */
static size_t separator_length(const char *p, bool is_option)
{
	size_t quote = strspn(p, "\\\"'"), spaces = strspn(p + quote, " \t");
	size_t sign = strspn(p + quote + spaces, ":=");
	if (sign)
		return quote + spaces + sign + strspn(p + quote + spaces + sign, " \t");
	return is_option && !quote ? spaces : 0;
}

/* Where it ends: without a quote at a blank or a sign, else at that quote; before a backslash that is said to belong to the quote. */
static size_t value_length(const char *from, char quote, bool is_escaped)
{
	const char *p = from;
	while (*p && *p != '\n' && (quote ? *p != quote : !strchr(" \t\r,;}&", *p))) {
		if (*p == '\\' && p[1] == quote && is_escaped)
			break;
		p += 1 + (*p == '\\' && p[1] && p[1] != '\n');
	}
	return (size_t)(p - from);
}

static void value_take(struct scan *s)
{
	static const char *const plain[] = {"true", "false", "null"};
	size_t quotes = strspn(s->at, "\\\"'");
	for (size_t i = 0; i < ARRAY_COUNT(plain); i++) {
		if (begins_with(s->at, plain[i]) && !is_name_char(s->at[strlen(plain[i])]))
			return;
	}
	char quote = quotes ? s->at[quotes - 1] : s->in_quotes ? '"' : '\0';
	bool is_escaped = quotes > 1 && s->at[quotes - 2] == '\\';
	keep(s, quotes);
	/* These go on past the blank or the line at which a value ends. */
	const char *mark = quote ? NULL : mark_at(s->at);
	if (pem_take(s) || (mark && strchr(mark, ' ') && mark_take(s)))
		return;
	size_t length = value_length(s->at, quote, is_escaped);
	text_add(s->out, length ? REDACTED : "");
	s->at += length;
}

/* A name ends also where a secret begins that was glued to it. */
static size_t name_length(const char *name)
{
	size_t length = 1;
	while (is_name_char(name[length]) && !mark_at(name + length) &&
	       !begins_with(name + length, PEM_BEGIN))
		length++;
	return length;
}

/* A token of the API: NAME.SECRET, the secret being 64 hex digits. 0: it is none; else where the secret begins. */
static size_t token_secret_at(const char *name, size_t length)
{
	static const char hex[] = "0123456789abcdef";
	size_t at = length > TOKEN_DIGITS ? length - TOKEN_DIGITS : 0;
	return at && name[at - 1] == '.' && strspn(name + at, hex) >= TOKEN_DIGITS ? at : 0;
}

/* A shell command may hold a key or a token in any form, and `ps` does not show where it ends. */
static bool key_command_take(struct scan *s)
{
	static const char option[] = "--master-key-c"; /* as far as oxbowd lets it be shortened */
	if (!begins_with(s->at, option))
		return false;
	keep(s, name_length(s->at));
	if (*s->at != ' ' && *s->at != '=') /* a message that names the option */
		return true;
	size_t length = strcspn(s->at, "\n");
	while (length && s->at[length - 1] == '\\' && s->at[length])
		length += 1 + strcspn(s->at + length + 1, "\n");
	text_add(s->out, length ? " " REDACTED : "");
	s->at += length;
	return true;
}

static void name_take(struct scan *s)
{
	size_t length = name_length(s->at), token = token_secret_at(s->at, length);
	if (token) {
		keep(s, token);
		text_add(s->out, REDACTED);
		s->at += length - token;
		return;
	}
	bool is_secret = names_a_secret(s->at, length), is_option = begins_with(s->at, "--");
	keep(s, length);
	size_t separator = is_secret ? separator_length(s->at, is_option) : 0;
	if (!separator)
		return;
	keep(s, separator);
	value_take(s);
}

void redact(const char *text, struct text *out)
{
	struct scan s = {.at = text, .out = out, .line_end = text, .key_mark = text};
	while (*s.at) {
		if (pem_take(&s) || mark_take(&s) || address_take(&s) || key_command_take(&s))
			continue;
		if (is_name_char(*s.at))
			name_take(&s);
		else
			keep(&s, 1);
	}
}
