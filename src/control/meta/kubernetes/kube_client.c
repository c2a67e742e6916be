/* kube_client.c: see kube_client.h. HTTP and TLS are those of the etcd client. */
#include "control/meta/kubernetes/kube_client.h"

#include "control/meta/etcd/meta_etcd_http.h"

#include <ctype.h>
#include <stdio.h>

#define LIMIT_MS	   5000
#define TOKEN_MAX_BYTES	   (16 * KiB)
#define TOKEN_FRESH_NS	   (60 * NS_PER_S)
#define THROTTLE_NS	   (200 * NS_PER_MS) /* if the server names no time */
#define WATCH_HANDSHAKE_MS 15000
#define PAGE_ITEMS	   200
#define LIST_ITEMS_MAX	   200000
#define HEADER_COUNT	   5

struct kube_client {
	struct rt *rt;
	struct kube_config config;
	struct etcd_http *http;
	char *token; /* NULL: not read yet */
	uint64_t token_read_ns;
	struct list exchanges; /* of calls under way */
	struct waitq pauses;
	bool is_abandoned;
};

struct kube_client *kube_client_new(const struct kube_config *config)
{
	struct kube_client *client = mem_zalloc(sizeof(*client));
	client->rt = rt_current();
	list_init(&client->exchanges);
	waitq_init(&client->pauses);
	client->config = (struct kube_config){.server = mem_strdup(config->server),
					      .ca_file = config->ca_file ? mem_strdup(config->ca_file) : NULL,
					      .token_file = mem_strdup(config->token_file),
					      .namespace = mem_strdup(config->namespace)};
	client->http = etcd_http_new(&(struct etcd_tls){.ca_file = config->ca_file});
	return client;
}

void kube_client_free(struct kube_client *client)
{
	const struct kube_config *c = &client->config;
	const char *texts[] = {c->server, c->ca_file, c->token_file, c->namespace, client->token};
	etcd_http_free(client->http);
	for (size_t i = 0; i < ARRAY_COUNT(texts); i++)
		free((void *)(uintptr_t)texts[i]);
	free(client);
}

const struct kube_config *kube_client_config(const struct kube_client *client)
{
	return &client->config;
}

const char *kube_metadata(const struct js *object, const char *field)
{
	const char *text = js_text(js_get(js_get(object, "metadata"), field));
	return text ? text : "";
}

/* ---- the token ------------------------------------------------------------------------------------------------------------ */

struct token_read {
	const char *path;
	char *token; /* NULL: there is none */
};

/* On a worker. The token ends at the first white space, so it cannot add a header. */
static void token_read(void *arg)
{
	struct token_read *read = arg;
	FILE *file = fopen(read->path, "re");
	if (!file)
		return;
	char *text = mem_zalloc(TOKEN_MAX_BYTES + 1);
	size_t len_bytes = fread(text, 1, TOKEN_MAX_BYTES, file), length = 0;
	fclose(file);
	while (length < len_bytes && text[length] > ' ' && text[length] <= '~')
		length++;
	read->token = length ? mem_printf("%.*s", (int)length, text) : NULL;
	free(text);
}

/* Returns whether the token has changed. While the file is unreadable, the last token stays in use. */
static bool token_refresh(struct kube_client *client)
{
	struct token_read read = {.path = client->config.token_file};
	rt_offload(token_read, &read);
	if (!read.token)
		return false;
	bool has_changed = !client->token || strcmp(client->token, read.token) != 0;
	free(client->token);
	client->token = read.token;
	client->token_read_ns = rt_now_ns(client->rt);
	return has_changed;
}

static void token_ensure(struct kube_client *client)
{
	if (!client->token || rt_now_ns(client->rt) - client->token_read_ns > TOKEN_FRESH_NS)
		token_refresh(client);
}

/* ---- one exchange --------------------------------------------------------------------------------------------------------- */

struct exchange {
	struct list link;
	struct etcd_call call;
	char *url, *body, *headers[HEADER_COUNT];
	struct kube_reply *reply;
	int err;
};

static void exchange_init(struct exchange *x, const struct kube_client *client,
			  const struct kube_request *request, const char *metadata_kind)
{
	*x = (struct exchange){
		.url = mem_printf("%s%s", client->config.server, request->path),
		.body = request->body ? js_print(request->body, false) : NULL,
		.headers = {mem_printf("Authorization: Bearer %s", client->token ? client->token : ""),
			    mem_printf("Content-Type: %s",
				       request->content_type ? request->content_type : "application/json"),
			    request->metadata_only
				    ? mem_printf("Accept: application/json;as=%s;g=meta.k8s.io;v=v1",
						 metadata_kind)
				    : mem_strdup("Accept: application/json"),
			    mem_strdup("User-Agent: oxbowd")}};
	x->call = (struct etcd_call){.url = x->url,
				     .body = x->body,
				     .method = request->method,
				     .headers = x->headers,
				     .may_be_resent = strcmp(request->method, "GET") == 0};
}

static void exchange_free(struct exchange *x)
{
	for (size_t i = 0; i < HEADER_COUNT; i++)
		free(x->headers[i]);
	free(x->call.server_certificate);
	free(x->url);
	free(x->body);
}

int kube_refusal_read(long status, const char *text, size_t len_bytes, char message[KUBE_MESSAGE_SIZE])
{
	struct js *body = js_load(text, len_bytes);
	const char *said = js_text(js_get(body, "message")), *reason = js_text(js_get(body, "reason"));
	bool exists = reason && strcmp(reason, "AlreadyExists") == 0;
	/* A proxy's 404 says nothing about the object. */
	bool is_absent = reason && strcmp(reason, "NotFound") == 0;
	char *whole = said ? mem_printf("HTTP %ld: %.*s", status, KUBE_MESSAGE_SIZE, said)
			   : mem_printf("HTTP %ld: %.*s", status, (int)u64_min(len_bytes, 80), text);
	whole[strcspn(whole, "\r\n")] = '\0';
	text_utf8(message, KUBE_MESSAGE_SIZE, whole);
	free(whole);
	js_free(body);
	switch (status) {
	case 401:
	case 403:
		return OXE_PERM;
	case 404:
		return is_absent ? OXE_NOENT : OXE_INVAL;
	case 409:
		return exists ? OXE_EXISTS : OXE_DIFFERS;
	case 410:
		return OXE_COMPACTED;
	case 429:
		return OXE_NOTREADY;
	default:
		return status >= 400 && status < 500 && status != 408 ? OXE_INVAL : OXE_INDOUBT;
	}
}

/* On the HTTP thread, which spares the reactor the parsing. */
static void reply_read(void *ctx, long status, const char *text, size_t len_bytes)
{
	struct exchange *x = ctx;
	x->reply->status = status;
	if (status < 200 || status > 299) {
		x->err = kube_refusal_read(status, text, len_bytes, x->reply->message);
	} else if (!(x->reply->body = js_load(text, len_bytes))) {
		snprintf(x->reply->message, KUBE_MESSAGE_SIZE, "the reply is not JSON");
		x->err = x->call.may_be_resent ? OXE_PROTO : OXE_INDOUBT;
	}
}

void kube_client_abandon(struct kube_client *client)
{
	struct exchange *x;
	client->is_abandoned = true;
	list_for_each (x, &client->exchanges, link)
		etcd_http_stop(client->http, &x->call);
	waitq_wake_all(&client->pauses);
}

void kube_client_pause(struct kube_client *client, uint64_t for_ns)
{
	if (!client->is_abandoned)
		waitq_wait_until(&client->pauses, rt_now_exact_ns(client->rt) + for_ns);
}

static int call(struct kube_client *client, const struct kube_request *request, const char *metadata_kind,
		struct kube_reply *reply)
{
	uint64_t limit_ns = (request->limit_ms ? request->limit_ms : LIMIT_MS) * NS_PER_MS;
	uint64_t deadline_ns = rt_now_exact_ns(client->rt) + limit_ns;
	token_ensure(client);
	for (;;) {
		struct exchange x;
		*reply = (struct kube_reply){0};
		if (client->is_abandoned) {
			snprintf(reply->message, KUBE_MESSAGE_SIZE, "the client is closing");
			return OXE_NOTREADY;
		}
		if (!client->token) {
			snprintf(reply->message, KUBE_MESSAGE_SIZE, "cannot read a token from %s",
				 client->config.token_file);
			return OXE_PERM;
		}
		exchange_init(&x, client, request, metadata_kind);
		x.reply = reply;
		x.call.read = reply_read;
		x.call.ctx = &x;
		x.call.limit_ms = (uint32_t)(limit_ns / NS_PER_MS) + 1;
		x.call.handshake_ms = x.call.limit_ms;
		list_add_tail(&client->exchanges, &x.link);
		etcd_http_call(client->http, &x.call);
		list_del(&x.link);
		if (x.call.outcome != ETCD_ANSWERED) {
			x.err = x.call.outcome == ETCD_UNSENT ? OXE_NOTREADY : OXE_INDOUBT;
			reply->is_tls_failure = x.call.is_tls_failure;
			reply->is_too_large = x.call.is_too_large;
			snprintf(reply->message, KUBE_MESSAGE_SIZE, "%s", x.call.words);
		}
		int err = x.err == OXE_INDOUBT && x.call.may_be_resent ? OXE_NOTREADY : x.err;
		uint64_t wait_ns = x.call.retry_after_s ? x.call.retry_after_s * NS_PER_S : THROTTLE_NS;
		bool has_new_token = false;
		reply->retry_after_ns = reply->status == 429 ? wait_ns : 0;
		if (reply->status == 401) { /* another fiber may have read the new token already */
			token_refresh(client);
			has_new_token =
				strcmp(x.headers[0] + strlen("Authorization: Bearer "), client->token) != 0;
			wait_ns = 0;
		}
		exchange_free(&x);
		uint64_t again_ns = rt_now_exact_ns(client->rt) + wait_ns;
		if ((reply->status != 429 && !has_new_token) || again_ns >= deadline_ns)
			return err;
		kube_client_pause(client, wait_ns);
	}
}

int kube_call(struct kube_client *client, const struct kube_request *request, struct kube_reply *reply)
{
	return call(client, request, "PartialObjectMetadata", reply);
}

/* ---- lists ---------------------------------------------------------------------------------------------------------------- */

static char *page_path(const char *path, unsigned limit, const char *continuation)
{
	struct text t = {0};
	text_printf(&t, "%s%climit=%u%s", path, strchr(path, '?') ? '&' : '?', limit,
		    *continuation ? "&continue=" : "");
	for (const unsigned char *c = (const unsigned char *)continuation; *c; c++)
		text_printf(&t, isalnum(*c) ? "%c" : "%%%02X", *c);
	return t.data;
}

int kube_list(struct kube_client *client, const struct kube_request *request, struct kube_reply *reply)
{
	struct js *items = js_array(), *last = NULL;
	struct kube_request page = *request;
	int err = 0;
	page.method = "GET";
	unsigned limit = PAGE_ITEMS, asked = 0;
	while (!err && (!last || *kube_metadata(last, "continue"))) {
		char *path = page_path(request->path, limit, kube_metadata(last, "continue"));
		page.path = path;
		err = call(client, &page, "PartialObjectMetadataList", reply);
		free(path);
		if (reply->is_too_large && limit > 1) {
			limit /= 2;
			err = 0;
			continue;
		}
		asked += limit;
		js_free(last);
		last = reply->body;
		js_push_all(items, js_get(last, "items"));
		if (!err && (asked > LIST_ITEMS_MAX || !*kube_metadata(last, "resourceVersion"))) {
			snprintf(reply->message, KUBE_MESSAGE_SIZE, "the reply is not a list, or has no end");
			err = OXE_PROTO;
		}
	}
	if (err) {
		js_free(last);
		js_free(items);
		reply->body = NULL;
		return err;
	}
	js_set(reply->body, "items", items);
	return 0;
}

/* ---- watches -------------------------------------------------------------------------------------------------------------- */

struct kube_watch {
	struct kube_client *client;
	struct exchange exchange;
	void (*event)(void *ctx, const struct js *event);
	void *ctx;
	bool is_closing;
	struct rt_group stream;
};

struct delivery {
	struct kube_watch *watch;
	struct js *event;
};

static void event_deliver(void *arg)
{
	struct delivery *d = arg;
	if (!d->watch->is_closing)
		d->watch->event(d->watch->ctx, d->event);
	js_free(d->event);
	free(d);
}

/* On the HTTP thread. Its posts keep their order, so every event arrives before the stream's end.
 * The server ends the stream after an ERROR event (such as 410) or a refusal, so neither is passed on. */
static void line_read(void *ctx, const char *text, size_t len_bytes)
{
	struct kube_watch *watch = ctx;
	struct js *event = js_load(text, len_bytes);
	const char *type = js_text(js_get(event, "type"));
	if (!type || strcmp(type, "ERROR") == 0) {
		js_free(event);
		return;
	}
	struct delivery *d = mem_alloc(sizeof(*d));
	*d = (struct delivery){watch, event};
	rt_post(watch->client->rt, event_deliver, d);
}

static void stream_over(void *ctx)
{
	struct kube_watch *watch = ctx;
	if (!watch->is_closing)
		watch->event(watch->ctx, NULL);
	group_done(&watch->stream);
}

struct kube_watch *kube_watch_open(struct kube_client *client, const struct kube_request *request,
				   void (*event)(void *ctx, const struct js *event), void *ctx)
{
	struct kube_watch *watch = mem_zalloc(sizeof(*watch));
	struct kube_request get = *request;
	get.method = "GET";
	*watch = (struct kube_watch){.client = client, .event = event, .ctx = ctx};
	token_ensure(client);
	exchange_init(&watch->exchange, client, &get, "PartialObjectMetadata");
	watch->exchange.call.handshake_ms = WATCH_HANDSHAKE_MS;
	watch->exchange.call.line = line_read;
	watch->exchange.call.over = stream_over;
	watch->exchange.call.ctx = watch;
	group_init(&watch->stream);
	group_add(&watch->stream, 1);
	etcd_http_start(client->http, &watch->exchange.call);
	return watch;
}

void kube_watch_close(struct kube_watch *watch)
{
	watch->is_closing = true;
	if (watch->stream.pending)
		etcd_http_stop(watch->client->http, &watch->exchange.call);
	group_wait(&watch->stream);
	exchange_free(&watch->exchange);
	free(watch);
}
