/* address.c: see address.h. */
#include "base/address.h"

#include "base/err.h"

#include <stdio.h>

#define DIGITS	   "0123456789"
#define LETTERS	   "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ"
#define ETCD_PORT  2379
#define PORT_WRONG "the port must be a number up to 65535"

static bool consists_of(const char *text, const char *characters)
{
	return *text && !text[strspn(text, characters)];
}

static bool scheme_is_allowed(const struct address_form *form, const char *scheme)
{
	char list[64], word[24];
	snprintf(list, sizeof(list), " tcp %s ", form->schemes ? form->schemes : "");
	snprintf(word, sizeof(word), " %s ", scheme);
	return strstr(list, word) != NULL;
}

/* Returns what follows the scheme. Only tcp: and unix: count without slashes, since "node1:4420" has none. */
static char *scheme_take(char *text, struct net_address *out)
{
	size_t len = strspn(text, LETTERS "+-");
	bool has_slashes = len > 0 && len < sizeof(out->scheme) && strncmp(text + len, "://", 3) == 0;
	if (!has_slashes && !text_has_prefix_any_case(text, "tcp:") &&
	    !text_has_prefix_any_case(text, "unix:")) {
		bool is_path = *text == '/' || strncmp(text, "./", 2) == 0;
		snprintf(out->scheme, sizeof(out->scheme), "%s", is_path ? "unix" : "tcp");
		return text;
	}
	for (size_t i = 0; i < len; i++)
		out->scheme[i] = (char)(text[i] | 0x20);
	return text + len + (has_slashes ? 3 : 1);
}

/* Splits "HOST:PORT" in place. *port is NULL if there is none. Returns the cause of an error, or NULL. */
static const char *host_split(char *text, bool port_is_last, char **host, char **port)
{
	char *colon = strrchr(text, ':');
	*host = text;
	*port = NULL;
	if (*text == '[') {
		char *end = strchr(text, ']');
		if (!end || (end[1] && end[1] != ':') || !memchr(text, ':', (size_t)(end - text)))
			return "brackets must enclose an IPv6 address";
		*host = text + 1;
		*port = end[1] ? end + 2 : NULL;
		*end = '\0';
	} else if (consists_of(text, DIGITS)) {
		*host = NULL;
		*port = text;
	} else if (colon && (colon == strchr(text, ':') || (port_is_last && colon - text >= 2))) {
		*colon = '\0';
		*port = colon + 1;
	} else if (colon && strlen(colon + 1) > 2 && consists_of(colon + 1, DIGITS)) {
		return "an IPv6 address needs brackets, as in [::1]:4420";
	}
	return NULL;
}

static const char *tcp_read(char *text, bool port_is_last, const struct address_form *form,
			    struct net_address *out)
{
	char *host, *port;
	for (size_t len = strlen(text); len > 0 && text[len - 1] == '/'; len--)
		text[len - 1] = '\0';
	if (!*text)
		return "the host and port are missing";
	if (strchr(text, '/'))
		return "a path or prefix length is not allowed";
	const char *cause = host_split(text, port_is_last, &host, &port);
	if (cause)
		return cause;
	if (!port && !form->default_port)
		return "the port is missing";
	if (port && !consists_of(port, DIGITS))
		return PORT_WRONG;
	uint64_t number = port ? strtoull(port, NULL, 10) : form->default_port;
	if (number > UINT16_MAX)
		return PORT_WRONG;
	if (number == 0 && !form->is_listener)
		return "port 0 cannot be connected to";
	out->port = (uint16_t)number;

	const char *name = host;
	if (host && form->is_listener && (!*host || strcmp(host, "*") == 0))
		name = "0.0.0.0";
	else if (!host || !*host)
		name = "127.0.0.1";
	if (strlen(name) >= sizeof(out->host) || !consists_of(name, LETTERS DIGITS ".-_:%"))
		return "the host must be a name or an IP address";
	memcpy(out->host, name, strlen(name) + 1);
	return NULL;
}

int address_read(const char *text, struct address_form form, struct net_address *out)
{
	char input[ADDRESS_TEXT_SIZE], shown[100];
	const char *cause = NULL;
	*out = (struct net_address){0};
	bool fits = text_value_trim(input, sizeof(input), text);
	char *rest = scheme_take(input, out);
	if (!fits) {
		cause = "it is too long";
	} else if (!scheme_is_allowed(&form, out->scheme)) {
		cause = address_is_unix(out) ? "a unix socket is not allowed here"
					     : "its scheme is not allowed here";
	} else if (!address_is_unix(out)) {
		/* Where a port is required, tcp:::1:8443 has one meaning. */
		cause = tcp_read(rest, rest == input + strlen("tcp:") && !form.default_port, &form, out);
	} else {
		/* A path after a plain "unix:" is taken byte for byte, with any white space at its end. */
		const char *path = strncmp(text, "unix:/", 6) == 0 && text[6] != '/' ? text + 5 : rest;
		if (!*path || strlen(path) >= sizeof(out->host))
			cause = *path ? "it is too long" : "the path is missing";
		else
			memcpy(out->host, path, strlen(path) + 1);
	}
	if (!cause)
		return 0;
	text_escape(shown, sizeof(shown), text, "");
	snprintf(out->message, sizeof(out->message), "\"%s\" is not an address: %s; use a form like %s%u%s",
		 shown, cause, scheme_is_allowed(&form, "https") ? "https://192.0.2.1:" : "tcp:192.0.2.1:",
		 form.default_port ? form.default_port : 8443,
		 scheme_is_allowed(&form, "unix") ? " or unix:/run/name.sock" : "");
	return OXE_INVAL;
}

bool address_is_unix(const struct net_address *a)
{
	return strcmp(a->scheme, "unix") == 0;
}

bool address_host_is_loopback(const char *host, size_t len_bytes)
{
	return (len_bytes >= 4 && strncmp(host, "127.", 4) == 0 && strspn(host, DIGITS ".") >= len_bytes) ||
	       (len_bytes == strlen("::1") && strncmp(host, "::1", len_bytes) == 0) ||
	       (len_bytes == strlen("localhost") && strncmp(host, "localhost", len_bytes) == 0);
}

bool address_is_loopback(const struct net_address *a)
{
	return address_host_is_loopback(a->host, strlen(a->host));
}

bool address_text_is_loopback(const char *text)
{
	const bool is_v6 = strncmp(text, "[:", 2) == 0;
	const char *host = text + is_v6;
	const size_t host_bytes = strcspn(host, is_v6 ? "]" : ":/,");
	const char *end = host + host_bytes + (host[host_bytes] == ']');
	if (*end == ':')
		end += 1 + strspn(end + 1, DIGITS);
	else if (!strspn(host, DIGITS))
		return false;
	return address_host_is_loopback(host, host_bytes) && (!*end || *end == '/' || *end == ',');
}

char *address_format(const struct net_address *a, const char *prefix, char text[ADDRESS_TEXT_SIZE])
{
	bool is_v6 = strchr(a->host, ':') != NULL;
	if (address_is_unix(a))
		snprintf(text, ADDRESS_TEXT_SIZE, "unix:%s", a->host);
	else
		snprintf(text, ADDRESS_TEXT_SIZE, "%.16s%s%s%s:%u", prefix, is_v6 ? "[" : "", a->host,
			 is_v6 ? "]" : "", a->port);
	return text;
}

int address_url(const char *text, uint16_t default_port, bool has_tls, struct text *out)
{
	char input[1024], url[ADDRESS_TEXT_SIZE];
	struct net_address a;
	bool fits = text_value_trim(input, sizeof(input), text);
	bool is_https = text_has_prefix_any_case(input, "https://");
	if (fits && (is_https || text_has_prefix_any_case(input, "http://"))) {
		/* The HTTP library reads the rest, which may have a proxy's path. */
		const char *rest = strchr(input, ':') + 3;
		size_t len = strlen(rest);
		while (len > 0 && rest[len - 1] == '/')
			len--;
		if (len > 0) {
			text_printf(out, "%s://%.*s", is_https ? "https" : "http", (int)len, rest);
			return 0;
		}
	}
	int err = address_read(text, (struct address_form){"http https", default_port, false}, &a);
	if (err) {
		text_free(out);
		text_add(out, a.message);
		return err;
	}
	text_add(out, address_format(&a, has_tls || !address_is_loopback(&a) ? "https://" : "http://", url));
	return 0;
}

int address_etcd_urls(const char *text, bool has_tls, struct text *out)
{
	struct text list = {0};
	int err = 0;
	text_list_tidy(&list, text);
	char *rest = mem_strdup(text_get(&list)), *all = rest;
	for (char *one = rest; one && !err; one = rest) {
		rest = strchr(one, ',');
		if (rest)
			*rest++ = '\0';
		if (!*one && (rest || out->len_bytes))
			continue;
		text_add(out, out->len_bytes ? "," : "");
		err = address_url(one, ETCD_PORT, has_tls, out);
	}
	free(all);
	text_free(&list);
	return err;
}
