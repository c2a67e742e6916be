/*
 * oxbow_metrics.c: what the daemon counts, for people who grep, and for Prometheus, which speaks HTTP over TCP and no unix socket: with --http
 * it answers one request on standard input, as systemd's oxbow-metrics.socket starts it. So whoever reaches that port reads numbers, and the API
 * stays where file permissions guard it. If OXBOW_METRICS_TOKEN_FILE is set, a request must carry that file's bearer token.
 */
#include "oxbow_verbs.h"

#include <openssl/crypto.h>
#include <stdio.h>
#include <unistd.h>

#define REQUEST_MAX_BYTES 8192
#define REQUEST_MAX_S	  10
#define TOKEN_SIZE	  1024

/* Up to the empty line. False: there was none. */
static bool request_read(char *request)
{
	size_t used = 0;
	ssize_t got;
	while (used < REQUEST_MAX_BYTES &&
	       (got = read(STDIN_FILENO, request + used, REQUEST_MAX_BYTES - used)) > 0) {
		used += (size_t)got;
		request[used] = '\0';
		if (strstr(request, "\r\n\r\n"))
			return true;
	}
	return false;
}

static void http_answer(const char *status, const char *type, const char *body, size_t len_bytes)
{
	printf("HTTP/1.0 %s\r\nContent-Type: %s\r\nContent-Length: %zu\r\n\r\n", status, type, len_bytes);
	fwrite(body, 1, len_bytes, stdout);
}

/* False if the file is unreadable, or holds anything but one word. */
static bool token_read(const char *path, char token[TOKEN_SIZE])
{
	char bytes[2 * TOKEN_SIZE];
	FILE *file = fopen(path, "re");
	if (!file)
		return false;
	const size_t len_bytes = fread(bytes, 1, sizeof(bytes), file);
	fclose(file);
	struct text text;
	const bool is_read =
		text_decode(&text, bytes, len_bytes) && text_value_trim(token, TOKEN_SIZE, text.data);
	text_free(&text);
	return is_read && *token && !strchr(token, ' ');
}

static bool is_authenticated(const char *request, const char *token_file)
{
	static const char header[] = "\r\nAuthorization: Bearer ";
	char token[TOKEN_SIZE], given[TOKEN_SIZE];
	if (!token_read(token_file, token)) {
		fprintf(stderr,
			"oxbow: cannot read a token from %s (OXBOW_METRICS_TOKEN_FILE): it must hold one "
			"word\n",
			token_file);
		return false;
	}
	/* A scraper that has the same file sends its byte order mark or quotes too. */
	const char *at = strcasestr(request, header);
	at = at ? at + strlen(header) : "";
	char *line = mem_printf("%.*s", (int)strcspn(at, "\r"), at);
	const bool fits = text_value_trim(given, sizeof(given), line);
	free(line);
	return fits && strlen(given) == strlen(token) && CRYPTO_memcmp(given, token, strlen(token)) == 0;
}

static int http_run(struct cli *cli)
{
	static const char nothing[] = "not found: try /metrics\n", away[] = "oxbowd is unreachable\n";
	char request[REQUEST_MAX_BYTES + 1];
	struct answer a = {0};
	alarm(REQUEST_MAX_S); /* a client that says nothing is not waited for */
	if (!request_read(request))
		return EXIT_FAILED;
	if (strncmp(request, "GET /metrics ", 13) != 0) {
		http_answer("404 Not Found", "text/plain", nothing, strlen(nothing));
		return EXIT_DONE;
	}
	const char *token_file = getenv("OXBOW_METRICS_TOKEN_FILE");
	if (token_file && !is_authenticated(request, token_file)) {
		static const char refusal[] = "authentication failed: token missing or invalid\n";
		http_answer("401 Unauthorized\r\nWWW-Authenticate: Bearer", "text/plain", refusal,
			    strlen(refusal));
		return EXIT_DONE;
	}
	client_call(cli->client, "GET", "/metrics", NULL, CLIENT_ONCE, &a);
	if (a.status == 200)
		http_answer("200 OK", "text/plain; version=0.0.4; charset=utf-8", a.raw.data,
			    a.raw.len_bytes);
	else
		http_answer("503 Service Unavailable", "text/plain", away, strlen(away));
	answer_free(&a);
	return EXIT_DONE;
}

int metrics_run(struct cli *cli)
{
	if (cli->values[OPT_HTTP])
		return http_run(cli);
	struct answer a = daemon_get(cli, "/metrics", "", "");
	fputs(text_get(&a.raw), stdout);
	return answer_done(&a);
}
