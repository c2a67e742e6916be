/*
 * meta_etcd_http.c: the one file that knows libcurl.
 *
 * All transfers are one multi handle's, which one thread turns. Fibers put their calls into a list under a lock and wake the thread; it posts
 * them back when they are over. So no reactor ever waits for a socket, a name or a handshake here.
 *
 * libcurl sends a request again by itself when a connection that it kept breaks before the first byte of the answer. The server may have
 * carried it out all the same. So each beginning is counted, right before a request goes out, and a second one is refused unless asking
 * twice is harmless.
 *
 * libcurl's time limits run while this process does not, and it applies them before it reads an answer that has come. It then closes the
 * connection, and the next handshake takes more of the CPU that was lacking. So the thread keeps the limits itself, on a clock that skips stalls.
 */
#include "control/meta/etcd/meta_etcd_http.h"

#include "base/wording.h"
#include "control/meta/etcd/meta_etcd_resolver.h"
#include "control/meta/meta_form.h"

#include <curl/curl.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <pthread.h>
#include <signal.h>
#include <stdio.h>
#include <time.h>

#define CONNECT_LIMIT_MS  1000L
#define RESOLVE_LIMIT_MS  400
#define RESOLVE_WAIT_MS	  5
#define CONNECTION_LIFE_S 300L /* so that replaced certificates, on either side, come into use */
#define CONNECTION_IDLE_S 50L  /* a change that meets a connection which the server has closed is in doubt */
#define IDLE_WAIT_MS	  60000
#define TICK_MS		  25 /* between two turns of the thread while a limit runs; twice that is a stall */
#define STALLS_MAX_MS	  10000L /* by which stalls can prolong a call */
#define CONNECTIONS_KEPT                                                                                     \
	32L /* libcurl's own bound shrinks with the calls under way, so each burst would connect anew */
#define ANSWER_MAX_BYTES (8 * MiB)

struct etcd_http {
	CURLM *multi;
	pthread_t thread;
	pthread_mutex_t lock;
	struct list calls; /* given, and not yet seen by the thread; under the lock */
	atomic_bool is_leaving;
	struct list running, resolving; /* the thread's */
	uint64_t clock_ms, turned_ms;	/* the thread's clock, and the system's when that was last advanced */
	struct tls_part {
		CURLoption as_file, as_text;
		char *file, *text;
	} tls[3];
	struct curl_slist *headers;
};

/* ---- one transfer, on the thread ------------------------------------------------------------------------------------------ */

static int request_begins(void *ctx, char *server_ip, char *own_ip, int server_port, int own_port)
{
	struct etcd_call *call = ctx;
	(void)server_ip;
	(void)own_ip;
	(void)server_port;
	(void)own_port;
	bool is_refused = call->begun++ > 0 && !call->may_be_resent;
	return is_refused ? CURL_PREREQFUNC_ABORT : CURL_PREREQFUNC_OK;
}

/* A busy server's kernel still answers at once. If this fails, the time limits remain. */
static int socket_prepare(void *ctx, curl_socket_t fd, curlsocktype purpose)
{
	const int syn_repeats = 1, keepalives = 4;
	(void)ctx;
	(void)purpose;
	(void)setsockopt(fd, IPPROTO_TCP, TCP_SYNCNT, &syn_repeats, sizeof(syn_repeats));
	(void)setsockopt(fd, IPPROTO_TCP, TCP_KEEPCNT, &keepalives, sizeof(keepalives));
	return CURL_SOCKOPT_OK;
}

static void lines_take(struct etcd_call *call)
{
	struct text *t = &call->answer;
	const char *end;
	size_t at = 0;
	while ((end = memchr(t->data + at, '\n', t->len_bytes - at))) {
		size_t len_bytes = (size_t)(end - t->data) - at;
		if (len_bytes)
			call->line(call->ctx, t->data + at, len_bytes);
		at += len_bytes + 1;
	}
	memmove(t->data, t->data + at, t->len_bytes - at + 1);
	t->len_bytes -= at;
}

static size_t answer_comes(char *bytes, size_t size, size_t count, void *ctx)
{
	struct etcd_call *call = ctx;
	if (call->answer.len_bytes + size * count > ANSWER_MAX_BYTES)
		return 0;
	call->is_heard = true;
	text_add_bytes(&call->answer, bytes, size * count);
	if (call->line)
		lines_take(call);
	return size * count;
}

static void tls_set(const struct etcd_http *http, CURL *easy)
{
	for (size_t i = 0; i < ARRAY_COUNT(http->tls); i++) {
		const struct tls_part *part = &http->tls[i];
		struct curl_blob blob = {.data = part->text,
					 .len = part->text ? strlen(part->text) : 0,
					 .flags = CURL_BLOB_NOCOPY};
		if (part->text)
			curl_easy_setopt(easy, part->as_text, &blob);
		else if (part->file)
			curl_easy_setopt(easy, part->as_file, part->file);
	}
}

static long connect_limit_ms(const struct etcd_call *call)
{
	return call->handshake_ms ? (long)call->handshake_ms : CONNECT_LIMIT_MS;
}

static CURL *easy_new(const struct etcd_http *http, struct etcd_call *call)
{
	CURL *easy = curl_easy_init();
	if (!easy)
		mem_exhausted("a request to etcd");
	tls_set(http, easy);
#if LIBCURL_VERSION_NUM >= 0x075700
	curl_easy_setopt(easy, CURLOPT_CA_CACHE_TIMEOUT, 0L); /* or a replaced CA file is ignored for a day */
#endif
	call->error = mem_zalloc(CURL_ERROR_SIZE);
	curl_easy_setopt(easy, CURLOPT_ERRORBUFFER, call->error);
	curl_easy_setopt(easy, CURLOPT_RESOLVE, call->addresses);
	curl_easy_setopt(easy, CURLOPT_CERTINFO, (long)!call->line);
	curl_easy_setopt(easy, CURLOPT_MAXLIFETIME_CONN, CONNECTION_LIFE_S);
	curl_easy_setopt(easy, CURLOPT_MAXAGE_CONN, CONNECTION_IDLE_S);
	curl_easy_setopt(easy, CURLOPT_URL, call->url);
	if (call->body)
		curl_easy_setopt(easy, CURLOPT_POSTFIELDS, call->body);
	curl_easy_setopt(easy, CURLOPT_CUSTOMREQUEST, call->method);
	call->header_list = call->headers ? curl_slist_append(NULL, "Expect:") : NULL;
	for (char *const *header = call->headers; header && *header; header++)
		call->header_list = curl_slist_append(call->header_list, *header);
	curl_easy_setopt(easy, CURLOPT_HTTPHEADER, call->headers ? call->header_list : http->headers);
	curl_easy_setopt(easy, CURLOPT_HTTP_VERSION, (long)CURL_HTTP_VERSION_1_1);
	curl_easy_setopt(easy, CURLOPT_NOSIGNAL, 1L);
	curl_easy_setopt(easy, CURLOPT_NOPROXY, "*");
	curl_easy_setopt(easy, CURLOPT_PROTOCOLS_STR, "http,https");
	curl_easy_setopt(easy, CURLOPT_CONNECTTIMEOUT_MS, connect_limit_ms(call) + STALLS_MAX_MS);
	curl_easy_setopt(easy, CURLOPT_TIMEOUT_MS,
			 call->limit_ms ? (long)call->limit_ms + STALLS_MAX_MS : 0L);
	curl_easy_setopt(easy, CURLOPT_TCP_KEEPALIVE,
			 1L); /* a stream may be silent for days, and a firewall forget it */
	curl_easy_setopt(easy, CURLOPT_TCP_KEEPIDLE, call->handshake_ms ? 1L : 10L);
	curl_easy_setopt(easy, CURLOPT_TCP_KEEPINTVL, call->handshake_ms ? 1L : 2L);
	if (call->handshake_ms)
		curl_easy_setopt(easy, CURLOPT_SOCKOPTFUNCTION, socket_prepare);
	curl_easy_setopt(easy, CURLOPT_PREREQFUNCTION, request_begins);
	curl_easy_setopt(easy, CURLOPT_PREREQDATA, call);
	curl_easy_setopt(easy, CURLOPT_WRITEFUNCTION, answer_comes);
	curl_easy_setopt(easy, CURLOPT_WRITEDATA, call);
	curl_easy_setopt(easy, CURLOPT_PRIVATE, call);
	return easy;
}

static void call_over(void *arg)
{
	struct etcd_call *call = arg;
	if (call->over)
		call->over(call->ctx);
	else
		fiber_ready(call->fiber);
}

static uint64_t now_ms(void)
{
	struct timespec now;
	clock_gettime(CLOCK_MONOTONIC, &now);
	return (uint64_t)now.tv_sec * 1000 + (uint64_t)now.tv_nsec / NS_PER_MS;
}

/* Starts the transfer, ends the call unsent, or lets it wait for the first address of its host. */
static void call_begin(struct etcd_http *http, struct etcd_call *call)
{
	char found[ETCD_ADDRESSES_SIZE], *host = NULL, *port = NULL;
	CURLU *url = curl_url();
	bool is_valid = url && !curl_url_set(url, CURLUPART_URL, call->url, 0) &&
			!curl_url_get(url, CURLUPART_HOST, &host, 0) &&
			!curl_url_get(url, CURLUPART_PORT, &port, CURLU_DEFAULT_PORT);
	enum etcd_lookup lookup = is_valid ? etcd_resolve(host, found) : ETCD_LOOKUP_NUMERIC;
	if (!call->resolve_until_ms)
		call->resolve_until_ms = http->clock_ms + RESOLVE_LIMIT_MS;
	if (lookup == ETCD_LOOKUP_FOUND) {
		char *entry = mem_printf("%s:%s:%s", host, port, found);
		call->addresses = curl_slist_append(NULL, entry);
		free(entry);
	}
	curl_free(host);
	curl_free(port);
	curl_url_cleanup(url);

	if (lookup == ETCD_LOOKUP_PENDING && http->clock_ms < call->resolve_until_ms) {
		list_add_tail(&http->resolving, &call->link);
	} else if (lookup == ETCD_LOOKUP_PENDING || lookup == ETCD_LOOKUP_FAILED) {
		call->outcome = ETCD_UNSENT;
		snprintf(call->words, sizeof(call->words), "cannot resolve its name: %.150s",
			 lookup == ETCD_LOOKUP_FAILED ? found : "the name server does not respond");
		rt_post(call->rt, call_over, call);
	} else {
		call->began_ms = http->clock_ms;
		call->easy = easy_new(http, call);
		list_add_tail(&http->running, &call->link);
		if (curl_multi_add_handle(http->multi, call->easy))
			mem_exhausted("a request to etcd");
	}
}

/* In TLS 1.3 a server rejects a client's certificate after the handshake, so that arrives as an alert while reading. */
static bool is_tls_failure(CURLcode code, const char *error)
{
	return code == CURLE_PEER_FAILED_VERIFICATION || code == CURLE_SSL_CERTPROBLEM ||
	       code == CURLE_SSL_CACERT_BADFILE || (code && foreign_message_is(SAYS_TLS_ALERT, error));
}

static char *server_certificate(CURL *easy)
{
	struct curl_certinfo *chain = NULL;
	if (curl_easy_getinfo(easy, CURLINFO_CERTINFO, &chain) || !chain || chain->num_of_certs < 1)
		return NULL;
	for (const struct curl_slist *field = chain->certinfo[0]; field; field = field->next) {
		if (strncmp(field->data, "Cert:", strlen("Cert:")) == 0)
			return mem_strdup(field->data + strlen("Cert:"));
	}
	return NULL;
}

/* A connection to one of this machine's own addresses comes from that address. */
static bool server_is_local(CURL *easy)
{
	char *ours = NULL, *theirs = NULL;
	if (curl_easy_getinfo(easy, CURLINFO_LOCAL_IP, &ours) ||
	    curl_easy_getinfo(easy, CURLINFO_PRIMARY_IP, &theirs) || !ours || !theirs || !*theirs)
		return false;
	return strcmp(ours, theirs) == 0 || strncmp(theirs, "127.", 4) == 0;
}

static void call_end(struct etcd_http *http, struct etcd_call *call, CURLcode code)
{
	long status = 0;
	curl_off_t retry_after_s = 0;
	curl_easy_getinfo(call->easy, CURLINFO_RESPONSE_CODE, &status);
	curl_easy_getinfo(call->easy, CURLINFO_RETRY_AFTER, &retry_after_s);
	call->retry_after_s = retry_after_s > 0 ? (uint32_t)u64_min((uint64_t)retry_after_s, 3600) : 0;
	call->outcome = code == CURLE_OK ? ETCD_ANSWERED : call->begun ? ETCD_LOST : ETCD_UNSENT;
	call->server_certificate = call->line ? NULL : server_certificate(call->easy);
	call->is_tls_failure = is_tls_failure(code, call->error);
	call->is_timed_out = code == CURLE_OPERATION_TIMEDOUT;
	call->is_unverified = code == CURLE_PEER_FAILED_VERIFICATION;
	call->is_local = code == CURLE_OK && server_is_local(call->easy);
	call->is_too_large = code == CURLE_WRITE_ERROR; /* answer_comes() refuses nothing else */
	text_utf8(call->words, sizeof(call->words),
		  call->is_tls_failure && *call->error ? call->error
		  : call->is_too_large		       ? "the reply is too large"
		  : code			       ? curl_easy_strerror(code)
						       : "");
	if (code == CURLE_OK && call->read)
		call->read(call->ctx, status, text_get(&call->answer), call->answer.len_bytes);
	list_del(&call->link);
	curl_multi_remove_handle(http->multi, call->easy);
	curl_easy_cleanup(call->easy);
	curl_slist_free_all(call->addresses);
	curl_slist_free_all(call->header_list);
	free(call->error);
	text_free(&call->answer);
	rt_post(call->rt, call_over, call);
}

/* ---- the thread ------------------------------------------------------------------------------------------------------------- */

static void calls_take(struct etcd_http *http)
{
	struct list taken;
	struct etcd_call *call;
	list_init(&taken);
	list_splice_tail(&taken, &http->resolving);
	pthread_mutex_lock(&http->lock);
	list_splice_tail(&taken, &http->calls);
	pthread_mutex_unlock(&http->lock);
	while ((call = list_pop(&taken, struct etcd_call, link)))
		call_begin(http, call);
}

static void stopped_end(struct etcd_http *http)
{
	struct etcd_call *call, *next;
	list_for_each_safe (call, next, &http->running, link) {
		if (atomic_load(&call->is_stopped))
			call_end(http, call, CURLE_ABORTED_BY_CALLBACK);
	}
}

static void ended_take(struct etcd_http *http)
{
	struct etcd_call *call;
	CURLMsg *message;
	int left;
	while ((message = curl_multi_info_read(http->multi, &left))) {
		CURLcode code = message->data.result;
		curl_easy_getinfo(message->easy_handle, CURLINFO_PRIVATE, &call);
		call_end(http, call, code);
	}
}

static void clock_advance(struct etcd_http *http)
{
	const uint64_t passed_ms = now_ms() - http->turned_ms;
	http->turned_ms += passed_ms;
	http->clock_ms += passed_ms > 2 * TICK_MS ? TICK_MS : passed_ms;
}

/* The shortest that still applies. UINT64_MAX: none. */
static uint64_t limit_ms_of(const struct etcd_call *call)
{
	uint64_t limit_ms = u64_or(call->limit_ms, UINT64_MAX);
	if (!call->begun)
		limit_ms = u64_min(limit_ms, (uint64_t)connect_limit_ms(call));
	if (!call->is_heard && call->first_line_ms)
		limit_ms = u64_min(limit_ms, call->first_line_ms);
	return limit_ms;
}

/* Returns how long the thread may wait. */
static int overdue_end(struct etcd_http *http)
{
	struct etcd_call *call, *next;
	int wait_ms = IDLE_WAIT_MS;
	list_for_each_safe (call, next, &http->running, link) {
		const uint64_t limit_ms = limit_ms_of(call);
		if (http->clock_ms - call->began_ms >= limit_ms)
			call_end(http, call, CURLE_OPERATION_TIMEDOUT);
		else if (limit_ms != UINT64_MAX)
			wait_ms = TICK_MS;
	}
	return list_empty(&http->resolving) ? wait_ms : RESOLVE_WAIT_MS;
}

static void *http_main(void *arg)
{
	struct etcd_http *http = arg;
	int running;
	while (!atomic_load(&http->is_leaving)) {
		clock_advance(http);
		calls_take(http);
		stopped_end(http);
		curl_multi_perform(http->multi, &running);
		ended_take(http);
		curl_multi_poll(http->multi, NULL, 0, overdue_end(http), NULL);
	}
	return NULL;
}

/* ---- for fibers ----------------------------------------------------------------------------------------------------------------- */

static void call_give(struct etcd_http *http, struct etcd_call *call)
{
	call->rt = rt_current();
	call->begun = 0;
	call->addresses = call->server_certificate = NULL;
	call->resolve_until_ms = call->retry_after_s = 0;
	call->is_tls_failure = call->is_timed_out = call->is_heard = false;
	call->answer = (struct text){0};
	atomic_init(&call->is_stopped, false);
	pthread_mutex_lock(&http->lock);
	list_add_tail(&http->calls, &call->link);
	pthread_mutex_unlock(&http->lock);
	curl_multi_wakeup(http->multi);
}

void etcd_http_call(struct etcd_http *http, struct etcd_call *call)
{
	call->fiber = fiber_current();
	call_give(http, call);
	fiber_park();
}

void etcd_http_start(struct etcd_http *http, struct etcd_call *call)
{
	call_give(http, call);
}

void etcd_http_stop(struct etcd_http *http, struct etcd_call *call)
{
	atomic_store(&call->is_stopped, true);
	curl_multi_wakeup(http->multi);
}

static char *copy_of(const char *text)
{
	return text ? mem_strdup(text) : NULL;
}

/* Signals are for the thread that runs the daemon. */
static void thread_start(struct etcd_http *http)
{
	sigset_t all, before;
	sigfillset(&all);
	pthread_sigmask(SIG_SETMASK, &all, &before);
	if (pthread_create(&http->thread, NULL, http_main, http))
		mem_exhausted("the etcd client thread");
	pthread_sigmask(SIG_SETMASK, &before, NULL);
}

struct etcd_http *etcd_http_new(const struct etcd_tls *tls)
{
	struct etcd_http *http = mem_zalloc(sizeof(*http));
	if (curl_global_init(CURL_GLOBAL_DEFAULT) || !(http->multi = curl_multi_init()))
		mem_exhausted("an etcd client");
	curl_multi_setopt(http->multi, CURLMOPT_MAXCONNECTS, CONNECTIONS_KEPT);
	http->tls[0] = (struct tls_part){CURLOPT_CAINFO, CURLOPT_CAINFO_BLOB, copy_of(tls->ca_file),
					 copy_of(tls->ca)};
	http->tls[1] = (struct tls_part){CURLOPT_SSLCERT, CURLOPT_SSLCERT_BLOB, copy_of(tls->cert_file),
					 copy_of(tls->cert)};
	http->tls[2] = (struct tls_part){CURLOPT_SSLKEY, CURLOPT_SSLKEY_BLOB, copy_of(tls->key_file),
					 copy_of(tls->key)};
	/* A member that is cut off from the others ends a watch instead of keeping silent. */
	http->headers = curl_slist_append(NULL, "Grpc-Metadata-hasleader: true");
	http->headers = curl_slist_append(http->headers, "Expect:");
	http->headers = curl_slist_append(http->headers,
					  "Accept:"); /* etcd logs a warning for each one that has it */
	list_init(&http->calls);
	list_init(&http->running);
	list_init(&http->resolving);
	pthread_mutex_init(&http->lock, NULL);
	thread_start(http);
	return http;
}

static void thread_join(void *arg)
{
	struct etcd_http *http = arg;
	pthread_join(http->thread, NULL);
	curl_multi_cleanup(http->multi);
}

void etcd_http_free(struct etcd_http *http)
{
	atomic_store(&http->is_leaving, true);
	curl_multi_wakeup(http->multi);
	rt_offload(thread_join, http);
	assert(list_empty(&http->calls) && list_empty(&http->running));
	pthread_mutex_destroy(&http->lock);
	curl_slist_free_all(http->headers);
	for (size_t i = 0; i < ARRAY_COUNT(http->tls); i++) {
		if (http->tls[i].text)
			explicit_bzero(http->tls[i].text, strlen(http->tls[i].text));
		free(http->tls[i].text);
		free(http->tls[i].file);
	}
	free(http);
}
