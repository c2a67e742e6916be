/* oxbow_client.c: see oxbow_client.h. The only file that knows libcurl. */
#include "oxbow_client.h"

#include "base/address.h"
#include "base/new_id_key.h"

#include <curl/curl.h>
#include <stdio.h>
#include <sys/random.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>

static struct client_proof proof;
static char *token; /* NULL: none */

struct client {
	CURL *curl;
	char *where;
	bool is_far; /* a URL, and not a socket's path */
	void (*on_wait)(void *ctx);
	void *on_wait_ctx;
	long limit_ms;
	bool has_new_ids;
	char *pin, *token; /* in place of `proof`; NULL: none */
};

bool client_prove_with(const struct client_proof *with, char message[SECRET_MESSAGE_SIZE])
{
	proof = *with;
	token = proof.token_file ? host_secret_read(proof.token_file, SECRET_API_TOKEN, message) : NULL;
	return token || !proof.token_file;
}

/* A socket's path or a URL, to be free()d. What is neither is taken for a path, so that the error names it. */
static char *place_of(const char *where, bool *is_far)
{
	struct stat st;
	struct net_address a;
	struct text url = {0};
	if (stat(where, &st) == 0)
		return S_ISDIR(st.st_mode) ? mem_printf("%s/oxbow.sock", where) : mem_strdup(where);
	if (text_has_prefix_any_case(where, "unix:") &&
	    address_read(where, (struct address_form){"unix"}, &a) == 0)
		return mem_strdup(a.host);
	*is_far = address_url(where, 0, proof.ca_file || proof.certificate, &url) == 0;
	if (*is_far)
		return url.data;
	text_free(&url);
	return mem_strdup(where);
}

struct client *client_new(const char *where)
{
	struct client *c = mem_zalloc(sizeof(*c));
	c->where = place_of(where, &c->is_far);
	c->curl = curl_easy_init();
	if (!c->curl)
		mem_exhausted("an API client");
	return c;
}

struct client *client_new_pinned(const char *url, const char *key_sha256, const char *own_token)
{
	struct client *c = client_new(url);
	c->pin = mem_printf("sha256//%s", key_sha256);
	c->token = mem_strdup(own_token);
	return c;
}

void client_free(struct client *c)
{
	free(c->pin);
	secret_text_free(c->token);
	curl_easy_cleanup(c->curl);
	free(c->where);
	free(c);
}

const char *client_socket(const struct client *c)
{
	return c->where;
}

void answer_free(struct answer *answer)
{
	text_free(&answer->raw);
	js_free(answer->body);
	*answer = (struct answer){0};
}

const char *answer_reason(const struct answer *answer)
{
	return (answer->status >= 400 ? js_text(js_get(answer->body, "reason")) : NULL) ?: "";
}

bool answer_reason_is(const struct answer *answer, const char *reason)
{
	return strcmp(answer_reason(answer), reason) == 0;
}

static void failure_note(struct answer *out, CURLcode code)
{
	snprintf(out->why, sizeof(out->why), "%s", curl_easy_strerror(code));
	out->is_unverified = code == CURLE_PEER_FAILED_VERIFICATION ||
			     code == CURLE_SSL_PINNEDPUBKEYNOTMATCH || code == CURLE_SSL_CACERT_BADFILE;
	out->has_bad_ca = code == CURLE_SSL_CACERT_BADFILE && proof.ca_file;
}

void client_on_wait(struct client *c, void (*fn)(void *ctx), void *ctx)
{
	c->on_wait = fn;
	c->on_wait_ctx = ctx;
}

static int on_progress(void *ctx, curl_off_t down_total, curl_off_t down, curl_off_t up_total, curl_off_t up)
{
	struct client *c = ctx;
	(void)down_total, (void)down, (void)up_total, (void)up;
	c->on_wait(c->on_wait_ctx);
	return 0;
}

static size_t on_data(char *data, size_t size, size_t count, void *ctx)
{
	text_add_bytes(ctx, data, size * count);
	return size * count;
}

/* A token in the clear is for this host alone. */
static bool may_be_told(const struct client *c)
{
	return strncmp(c->where, "https://", 8) == 0 ||
	       (strncmp(c->where, "http://", 7) == 0 && address_text_is_loopback(c->where + 7));
}

static struct curl_slist *proof_add(const struct client *c, struct curl_slist *headers)
{
	const char *shown = c->token ? c->token : token;
	if (!c->is_far || !shown || !may_be_told(c))
		return headers;
	char *line = mem_printf("Authorization: Bearer %s", shown);
	headers = curl_slist_append(headers, line);
	secret_text_free(line);
	return headers;
}

static void place_prepare(struct client *c)
{
	if (!c->is_far) {
		curl_easy_setopt(c->curl, CURLOPT_UNIX_SOCKET_PATH, c->where);
		return;
	}
	curl_easy_setopt(c->curl, CURLOPT_CONNECTTIMEOUT, 10L);
	if (c->pin) {
		if (curl_easy_setopt(c->curl, CURLOPT_PINNEDPUBLICKEY, c->pin) != CURLE_OK)
			return; /* the certificate is then verified as usual, and fails */
		curl_easy_setopt(c->curl, CURLOPT_SSL_VERIFYPEER, 0L);
		curl_easy_setopt(c->curl, CURLOPT_SSL_VERIFYHOST, 0L);
		return;
	}
	if (proof.ca_file)
		curl_easy_setopt(c->curl, CURLOPT_CAINFO, proof.ca_file);
	if (proof.certificate)
		curl_easy_setopt(c->curl, CURLOPT_SSLCERT, proof.certificate);
	if (proof.key_file)
		curl_easy_setopt(c->curl, CURLOPT_SSLKEY, proof.key_file);
}

static void request_prepare(struct client *c, const char *method, const char *url, const char *body,
			    struct curl_slist *headers, struct answer *out)
{
	curl_easy_reset(c->curl);
	curl_easy_setopt(c->curl, CURLOPT_TIMEOUT_MS, c->limit_ms);
	place_prepare(c);
	curl_easy_setopt(c->curl, CURLOPT_URL, url);
	curl_easy_setopt(c->curl, CURLOPT_PATH_AS_IS, 1L);
	curl_easy_setopt(c->curl, CURLOPT_PROXY, "");
	curl_easy_setopt(c->curl, CURLOPT_NOSIGNAL, 1L);
	curl_easy_setopt(c->curl, CURLOPT_CUSTOMREQUEST, method);
	curl_easy_setopt(c->curl, CURLOPT_HTTPHEADER, headers);
	curl_easy_setopt(c->curl, CURLOPT_WRITEFUNCTION, on_data);
	curl_easy_setopt(c->curl, CURLOPT_WRITEDATA, &out->raw);
	if (body)
		curl_easy_setopt(c->curl, CURLOPT_POSTFIELDS, body);
	if (!c->on_wait)
		return;
	curl_easy_setopt(c->curl, CURLOPT_NOPROGRESS, 0L);
	curl_easy_setopt(c->curl, CURLOPT_XFERINFOFUNCTION, on_progress);
	curl_easy_setopt(c->curl, CURLOPT_XFERINFODATA, c);
}

/* A change is one change, however often it has to be sent. */
static struct curl_slist *headers_new(const struct client *c, const char *method)
{
	/* No "Expect: 100-continue": bodies are small. */
	struct curl_slist *headers = curl_slist_append(NULL, "Expect:");
	uint8_t random[16];
	char line[80];
	snprintf(line, sizeof(line), "Idempotency-Key: %s", c->has_new_ids ? NEW_ID_KEY_PREFIX : "");
	headers = curl_slist_append(headers, "Content-Type: application/json");
	if (strcmp(method, "GET") != 0 && getrandom(random, sizeof(random), 0) == sizeof(random)) {
		struct uuid id = uuid_from_random(random);
		uuid_format(&id, line + strlen(line));
		headers = curl_slist_append(headers, line);
	}
	return proof_add(c, headers);
}

static CURLcode request_send(struct client *c, const char *method, const char *url, const char *body,
			     struct curl_slist *headers, struct answer *out)
{
	long status = 0;
	text_free(&out->raw);
	request_prepare(c, method, url, body, headers, out);
	CURLcode code = curl_easy_perform(c->curl);
	curl_easy_getinfo(c->curl, CURLINFO_RESPONSE_CODE, &status);
	out->status = code == CURLE_OK ? (int)status : 0;
	return code;
}

static bool is_lost(CURLcode code)
{
	return code == CURLE_GOT_NOTHING || code == CURLE_RECV_ERROR || code == CURLE_SEND_ERROR ||
	       code == CURLE_PARTIAL_FILE;
}

time_t clock_s(void)
{
	struct timespec ts;
	clock_gettime(CLOCK_MONOTONIC, &ts);
	return ts.tv_sec;
}

static void call_with_retries(struct client *c, const char *method, const char *url, const char *body,
			      enum client_patience patience, struct answer *out)
{
	time_t end_s = clock_s() + CLIENT_RETRY_S;
	struct curl_slist *headers = headers_new(c, method);
	CURLcode code = request_send(c, method, url, body, headers, out);
	bool again = patience == CLIENT_PATIENT || (patience == CLIENT_RESEND && is_lost(code));
	while (code != CURLE_OK && again && clock_s() < end_s) {
		usleep(100 * 1000);
		code = request_send(c, method, url, body, headers, out);
	}
	curl_slist_free_all(headers);
	if (code != CURLE_OK)
		failure_note(out, code);
}

void client_ids_are_new(struct client *c)
{
	c->has_new_ids = true;
}

void client_time_limit_set(struct client *c, long limit_ms)
{
	c->limit_ms = limit_ms;
}

void client_call(struct client *c, const char *method, const char *target, const struct js *body,
		 enum client_patience patience, struct answer *out)
{
	struct text url = {0};
	char *text = body ? js_print(body, false) : NULL;
	*out = (struct answer){0};
	text_printf(&url, "%s%s", c->is_far ? c->where : "http://oxbow", target);
	call_with_retries(c, method, text_get(&url), text, patience, out);
	if (out->raw.len_bytes)
		out->body = js_load(out->raw.data, out->raw.len_bytes);
	text_free(&url);
	free(text);
}

void client_call_bytes(struct client *c, const char *method, const char *target, const void *data,
		       size_t len_bytes, struct answer *out)
{
	struct curl_slist *headers = curl_slist_append(NULL, "Expect:");
	char *url = mem_printf("%s%s", c->is_far ? c->where : "http://oxbow", target);
	long status = 0;
	*out = (struct answer){0};
	headers = proof_add(c, curl_slist_append(headers, "Content-Type: application/octet-stream"));
	request_prepare(c, method, url, data, headers, out);
	if (data)
		curl_easy_setopt(c->curl, CURLOPT_POSTFIELDSIZE_LARGE, (curl_off_t)len_bytes);
	curl_easy_setopt(c->curl, CURLOPT_BUFFERSIZE, 256 * 1024L);
	CURLcode code = curl_easy_perform(c->curl);
	curl_easy_getinfo(c->curl, CURLINFO_RESPONSE_CODE, &status);
	out->status = code == CURLE_OK ? (int)status : 0;
	if (code != CURLE_OK)
		failure_note(out, code);
	if (out->status >= 300)
		out->body = js_load(text_get(&out->raw), out->raw.len_bytes);
	curl_slist_free_all(headers);
	free(url);
}

/* ---- an answer that goes on ------------------------------------------------------------------------------------------- */

#define SILENCE_MAX_S 60 /* the daemon says that it is there more often than that */

struct line_reader {
	struct client *client;
	bool (*fn)(void *ctx, const char *line);
	void *ctx;
	struct text line;
	struct answer *out;
};

static size_t on_lines(char *data, size_t size, size_t count, void *ctx)
{
	struct line_reader *r = ctx;
	size_t len = size * count, at = 0;
	long status = 0;
	curl_easy_getinfo(r->client->curl, CURLINFO_RESPONSE_CODE, &status);
	if (status != 200)
		return on_data(data, size, count, &r->out->raw);
	while (at < len) {
		char *end = memchr(data + at, '\n', len - at);
		size_t piece = end ? (size_t)(end - data) - at : len - at;
		text_add_bytes(&r->line, data + at, piece);
		at += piece + (end != NULL);
		if (end && !r->fn(r->ctx, text_get(&r->line)))
			return 0;
		if (end)
			text_free(&r->line);
	}
	return len;
}

void client_lines(struct client *c, const char *target, uint64_t last_event_id,
		  bool (*fn)(void *ctx, const char *line), void *ctx, struct answer *out)
{
	struct line_reader reader = {.client = c, .fn = fn, .ctx = ctx, .out = out};
	struct curl_slist *headers = proof_add(c, NULL);
	struct text url = {0};
	char id[48];
	long status = 0;
	*out = (struct answer){0};
	text_printf(&url, "%s%s", c->is_far ? c->where : "http://oxbow", target);
	snprintf(id, sizeof(id), "Last-Event-ID: %llu", (unsigned long long)last_event_id);
	if (last_event_id)
		headers = curl_slist_append(headers, id);
	request_prepare(c, "GET", text_get(&url), NULL, headers, out);
	curl_easy_setopt(c->curl, CURLOPT_WRITEFUNCTION, on_lines);
	curl_easy_setopt(c->curl, CURLOPT_WRITEDATA, &reader);
	curl_easy_setopt(c->curl, CURLOPT_LOW_SPEED_LIMIT, 1L);
	curl_easy_setopt(c->curl, CURLOPT_LOW_SPEED_TIME, (long)SILENCE_MAX_S);
	CURLcode code = curl_easy_perform(c->curl);
	curl_easy_getinfo(c->curl, CURLINFO_RESPONSE_CODE, &status);
	out->status = (int)status;
	failure_note(out, code);
	if (out->raw.len_bytes)
		out->body = js_load(out->raw.data, out->raw.len_bytes);
	curl_slist_free_all(headers);
	text_free(&reader.line);
	text_free(&url);
}

void target_add(struct text *target, const char *text)
{
	for (const char *p = text; *p; p++) {
		unsigned char byte = (unsigned char)*p;
		bool plain = (byte >= '0' && byte <= '9') || (byte >= 'A' && byte <= 'Z') ||
			     (byte >= 'a' && byte <= 'z') || strchr("-._~@", byte);
		if (plain)
			text_add_bytes(target, p, 1);
		else
			text_printf(target, "%%%02X", byte);
	}
}
