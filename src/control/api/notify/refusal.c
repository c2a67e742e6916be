/* refusal.c: the reason in a server's refusal, without the secrets that the server may have echoed. See messages.h. */
#include "control/api/notify/messages.h"

#include "base/base64.h"
#include "base/redact.h"

#include <ctype.h>

#define REASON_BYTES 160u
#define PIECE_BYTES  4u /* a shorter part of a URL is no secret by itself, and would match harmless words */
#define WINDOW_BYTES 8u /* of a long secret, in case the server has cut or encoded the rest */

struct scrub {
	const char *text;
	size_t len_bytes;
	bool *is_secret; /* for each byte */
};

static void exact_mark(const struct scrub *s, const char *secret, size_t len_bytes)
{
	for (size_t at = 0; len_bytes && at + len_bytes <= s->len_bytes; at++) {
		size_t same = 0;
		while (same < len_bytes &&
		       tolower((unsigned char)s->text[at + same]) == tolower((unsigned char)secret[same]))
			same++;
		if (same == len_bytes)
			memset(s->is_secret + at, true, len_bytes);
	}
}

static void secret_mark(const struct scrub *s, const char *secret, size_t len_bytes)
{
	exact_mark(s, secret, len_bytes);
	for (size_t at = 0; at + WINDOW_BYTES <= len_bytes; at++)
		exact_mark(s, secret + at, WINDOW_BYTES);
}

/* Each run of letters and digits, so that it does not matter how the server has encoded what is between them. A parameter's name is none. */
static void pieces_mark(const struct scrub *s, const char *text)
{
	for (const char *p = text; *p;) {
		size_t len_bytes = 0;
		while (isalnum((unsigned char)p[len_bytes]))
			len_bytes++;
		const bool is_name = p > text && (p[-1] == '?' || p[-1] == '&') && p[len_bytes] == '=';
		if (len_bytes >= PIECE_BYTES && !is_name)
			secret_mark(s, p, len_bytes);
		if (*p == '%' && isxdigit((unsigned char)p[1]) && isxdigit((unsigned char)p[2]))
			len_bytes = 3;
		p += u64_or(len_bytes, 1);
	}
}

static void encoded_mark(const struct scrub *s, const char *bytes, size_t len_bytes)
{
	char *encoded = mem_alloc(BASE64_TEXT_SIZE(len_bytes));
	base64_encode(bytes, len_bytes, encoded);
	secret_mark(s, encoded, strlen(encoded));
	free(encoded);
}

/* Also as HTTP's Basic and SMTP's PLAIN and LOGIN send them. */
static void login_mark(const struct scrub *s, const char *user, const char *password)
{
	char *both = mem_printf(":%s:%s", user, password);
	const size_t len_bytes = strlen(both);
	exact_mark(s, user, strlen(user));
	if (*password) {
		secret_mark(s, password, strlen(password));
		pieces_mark(s, password);
		encoded_mark(s, password, strlen(password));
		encoded_mark(s, both + 1, len_bytes - 1);
		both[0] = both[1 + strlen(user)] = '\0';
		encoded_mark(s, both, len_bytes);
	}
	free(both);
}

static void url_mark(const struct scrub *s, const char *url)
{
	const char *host = strstr(url, "//") ? strstr(url, "//") + 2 : url;
	const char *path = host + strcspn(host, "/?#"), *at = memchr(host, '@', (size_t)(path - host));
	if (at) {
		char *login = mem_printf("%.*s", (int)(at - host), host);
		secret_mark(s, login, strlen(login));
		pieces_mark(s, login);
		encoded_mark(s, login, strlen(login));
		free(login);
		host = at + 1;
	}
	exact_mark(s, host, strcspn(host, *host == '[' ? "]" : ":/?#"));
	if (strcspn(host, ".:/?#") > WINDOW_BYTES) /* some services have the token there */
		secret_mark(s, host, strcspn(host, ".:/?#"));
	if (strlen(path) > 1)
		exact_mark(s, path, strlen(path));
	pieces_mark(s, path);
}

/* The sentence in a JSON answer, or the title of a page, or else all of it. */
static void gist_add(struct text *out, const char *answer)
{
	static const char *const fields[] = {"description", "errorDescription", "message", "error"};
	struct js *json = js_load(answer, strlen(answer));
	const struct js *inner = js_is_object(js_get(json, "error")) ? js_get(json, "error") : json;
	for (size_t i = 0; i < ARRAY_COUNT(fields) && !out->len_bytes; i++)
		text_add(out, document_text(inner, fields[i]));
	js_free(json);
	const char *title = strstr(answer, "<title>");
	if (out->len_bytes)
		return;
	if (title)
		text_add_bytes(out, title + strlen("<title>"), strcspn(title + strlen("<title>"), "<"));
	else if (answer[strspn(answer, " \t\r\n")] != '<')
		text_add(out, answer);
}

void refusal_reason_add(struct text *out, const char *answer, const struct js *channel)
{
	static const char spaces[] = " \t\r\n";
	struct text gist = {0}, words = {0}, clean = {0};
	gist_add(&gist, answer);
	const struct scrub s = {text_get(&gist), gist.len_bytes, mem_zalloc(gist.len_bytes + 1)};
	url_mark(&s, document_text(channel, "credentials"));
	login_mark(&s, document_text(channel, "user"), document_text(channel, "passphrase"));
	for (size_t at = strspn(s.text, spaces); s.text[at]; at += strspn(s.text + at, spaces)) {
		const size_t len_bytes = strcspn(s.text + at, spaces);
		text_add(&words, words.len_bytes ? " " : "");
		if (memchr(s.is_secret + at, true, len_bytes))
			text_add(&words, REDACTED);
		else
			text_add_bytes(&words, s.text + at, len_bytes);
		at += len_bytes;
	}
	redact(text_get(&words), &clean);
	line_add_shortened(out, text_get(&clean), REASON_BYTES);
	free(s.is_secret);
	text_free(&gist);
	text_free(&words);
	text_free(&clean);
}
