/* secret_text.c: see secret_text.h. */
#include "base/secret_text.h"

#include "base/base64.h"
#include "base/text.h"

#define DIGITS	"0123456789"
#define LETTERS "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ"
#define BASE64	LETTERS DIGITS "+/="
#define SPACE	" \t\r\n"

enum { TOKEN_HEX_DIGITS = 64 };

static const struct {
	const char *prefix, *text, *found_instead;
} kinds[SECRET_KINDS] = {
	[SECRET_API_TOKEN] = {NULL, "an API token (NAME.HEX, from 'oxbow token create')",
			      "it holds an API token"},
	[SECRET_NVME] = {"DHHC-1:", "an NVMe secret (DHHC-1:...:, from 'nvme gen-dhchap-key')",
			 "it holds an NVMe secret"},
	[SECRET_TLS_KEY] = {"NVMeTLSkey-1:", "a TLS key (NVMeTLSkey-1:...:, from 'nvme gen-tls-key')",
			    "it holds a TLS key"},
	[SECRET_JOIN_TOKEN] = {"oxbow-cluster-",
			       "a join token (oxbow-cluster-..., from 'oxbow cluster init')",
			       "it holds a join token"},
};

const char *secret_kind_text(enum secret_kind kind)
{
	return kinds[kind].text;
}

void secret_text_free(char *secret)
{
	if (secret)
		explicit_bzero(secret, strlen(secret));
	free(secret);
}

/* Each *_match copies the secret that starts at `at` to `out` and returns its length in the input; 0 if none starts there. */

static size_t token_match(const char *at, char *out)
{
	size_t len = strspn(at, LETTERS DIGITS "._-");
	while (len > 0 && at[len - 1] == '.') /* the end of a sentence */
		len--;
	if (len < TOKEN_HEX_DIGITS + 2 || at[len - TOKEN_HEX_DIGITS - 1] != '.' ||
	    strspn(at + len - TOKEN_HEX_DIGITS, DIGITS "abcdef") != TOKEN_HEX_DIGITS)
		return 0;
	memcpy(out, at, len);
	out[len] = '\0';
	return len;
}

/* PREFIX, two digits, a colon, base64, a colon. */
static size_t nvme_match(const char *at, size_t prefix_len, char *out)
{
	size_t len = prefix_len + 3, used = len;
	if (strspn(at + prefix_len, DIGITS) != 2 || at[prefix_len + 2] != ':')
		return 0;
	size_t end = len + strspn(at + len, BASE64 SPACE);
	if (at[end] != ':')
		return 0;
	memcpy(out, at, len);
	for (; len <= end; len++) {
		if (!strchr(SPACE, at[len]))
			out[used++] = at[len];
	}
	out[used] = '\0';
	return len;
}

/* A join token is a JSON object in base64, and its last member is a string. */
static bool join_token_is_complete(const char *base64, size_t len)
{
	char tail[BASE64_BYTES_MAX(8)];
	size_t count;
	if (len < 8 || len % 4 || base64_decode(base64 + len - 8, 8, tail, &count) != 0)
		return false;
	bool is_complete = count >= 2 && tail[count - 2] == '"' && tail[count - 1] == '}';
	explicit_bzero(tail, sizeof(tail));
	return is_complete;
}

/* PREFIX, a version, a colon, and base64 that may be wrapped. */
static size_t join_token_match(const char *at, size_t prefix_len, char *out)
{
	size_t digits = strspn(at + prefix_len, DIGITS), head = prefix_len + digits + 1, len = head,
	       used = head;
	if (digits == 0 || at[head - 1] != ':')
		return 0;
	memcpy(out, at, head);
	while (!join_token_is_complete(out + head, used - head)) {
		size_t gap = strspn(at + len, SPACE), run = strspn(at + len + gap, BASE64);
		if (run == 0)
			break;
		memcpy(out + used, at + len + gap, run);
		used += run;
		len += gap + run;
	}
	out[used] = '\0';
	return len;
}

/* Where the next secret of that kind starts, from *at on, which moves past it. NULL if there is none. */
static const char *secret_next(enum secret_kind kind, const char **at, char *out)
{
	const char *prefix = kinds[kind].prefix;
	for (const char *p = *at; (p = prefix ? strstr(p, prefix) : p) && *p;) {
		size_t len = !prefix			 ? token_match(p, out)
			     : kind == SECRET_JOIN_TOKEN ? join_token_match(p, strlen(prefix), out)
							 : nvme_match(p, strlen(prefix), out);
		if (len) {
			*at = p + len;
			return p;
		}
		p += prefix ? 1 : u64_max(1, strspn(p, LETTERS DIGITS "._-"));
	}
	return NULL;
}

/* Blanks from a '#' that starts a word, or a ';' that starts a line, to the end of the line. */
static void comments_blank(char *text)
{
	bool is_line_start = true;
	for (char *p = text; *p; p++) {
		if ((*p == '#' && (p == text || strchr(SPACE, p[-1]))) || (*p == ';' && is_line_start))
			memset(p, ' ', strcspn(p, "\r\n"));
		is_line_start = *p == '\n' || *p == '\r' || (is_line_start && strchr(SPACE, *p));
	}
}

/* Fills `found` and returns NULL, or returns the cause. */
static const char *secret_choose(enum secret_kind kind, const char *text, char *found, char *other)
{
	const char *at = text, *first = secret_next(kind, &at, found);
	/* A file that begins with a secret may hold others after it, which are ignored. */
	while (first && first != text && secret_next(kind, &at, other)) {
		if (strcmp(found, other) != 0)
			return "it holds several different ones";
	}
	if (first)
		return NULL;
	if (kinds[kind].prefix && strstr(text, kinds[kind].prefix))
		return "it is cut short or damaged";
	for (enum secret_kind k = 0; k < SECRET_KINDS; k++) {
		at = text;
		if (secret_next(k, &at, other))
			return kinds[k].found_instead;
	}
	at = text + strspn(text, SPACE);
	size_t len = strcspn(at, SPACE);
	if (len == 0)
		return "it is empty";
	/* A proxy in front of the API may have tokens of its own, so the server judges a single word. */
	if (kind != SECRET_API_TOKEN || strspn(at, BASE64 "._-~") != len || at[len + strspn(at + len, SPACE)])
		return "nothing in it has that form";
	memcpy(found, at, len);
	found[len] = '\0';
	return NULL;
}

char *secret_text_find(enum secret_kind kind, const void *bytes, size_t len_bytes, const char **cause)
{
	struct text text = {0};
	char *secret = NULL;
	if (len_bytes > SECRET_FILE_MAX_BYTES) {
		*cause = "it is larger than 256 KiB";
		return NULL;
	}
	if (text_decode(&text, bytes, len_bytes)) {
		size_t size_bytes = text.len_bytes + 1;
		char *found = mem_zalloc(2 * size_bytes);
		comments_blank(text.data);
		*cause = secret_choose(kind, text.data, found, found + size_bytes);
		secret = *cause ? NULL : mem_strdup(found);
		explicit_bzero(found, 2 * size_bytes);
		free(found);
	} else {
		*cause = "it is not text";
	}
	explicit_bzero(text.data, text.capacity_bytes);
	text_free(&text);
	return secret;
}
