/* s3_http.c: one signed HTTP exchange with an S3 server, on a thread of blocking.h. */
#include "host/objects/s3.h"

#include "base/base64.h"
#include "base/hex.h"

#include <curl/curl.h>
#include <inttypes.h>
#include <openssl/evp.h>
#include <stdio.h>
#include <strings.h>
#include <time.h>
#include <unistd.h>

#define PIECE_BYTES	 (256 * KiB)
#define SMALL_BODY_BYTES (1 * MiB)
#define ERROR_MAX_BYTES	 (64 * KiB)
#define FETCH_MS	 10000L
#define POLL_MS		 100 /* how soon an abandoned transfer ends */

_Static_assert(sizeof(((struct s3_transfer *)0)->curl_text) >= CURL_ERROR_SIZE,
	       "libcurl writes its message there");

struct s3_session {
	CURLM *multi; /* holds the connection */
	CURL *easy;
};

static atomic_uint transfers_running;
static atomic_bool is_exiting;

/* OpenSSL's own exit handler, which runs after this one, frees what a transfer may still be using. */
static void on_process_exit(int status, void *arg)
{
	(void)arg;
	is_exiting = true;
	if (transfers_running > 0) {
		fflush(NULL);
		_exit(status);
	}
}

static void library_start(void)
{
	if (curl_global_init(CURL_GLOBAL_DEFAULT) != CURLE_OK ||
	    !OPENSSL_init_crypto(OPENSSL_INIT_LOAD_CONFIG, NULL) || on_exit(on_process_exit, NULL) != 0)
		mem_exhausted("libcurl");
}

static void library_start_once(void *arg)
{
	(void)arg;
	static pthread_once_t once = PTHREAD_ONCE_INIT;
	pthread_once(&once, library_start);
}

void s3_http_start(void)
{
	rt_offload(library_start_once, NULL);
}

void s3_session_free(struct s3_session *session)
{
	if (!session)
		return;
	curl_easy_cleanup(session->easy);
	curl_multi_cleanup(session->multi);
	free(session);
}

static size_t on_header(char *bytes, size_t size, size_t count, void *arg)
{
	struct s3_transfer *t = arg;
	char line[256];
	if (!blocking_enter(&t->task))
		return 0;
	blocking_leave(&t->task);
	snprintf(line, sizeof(line), "%.*s", (int)u64_min(size * count, sizeof(line)), bytes);
	line[strcspn(line, "\r\n")] = 0;
	char *value = line;
	strsep(&value, ":");
	if (!value)
		return size * count;
	value += strspn(value, " \t");

	if (strcasecmp(line, "Content-Range") == 0 && text_has_prefix_any_case(value, "bytes ")) {
		t->range_first = strtoull(value + strlen("bytes "), &value, 10);
		t->range_last = *value == '-' ? strtoull(value + 1, &value, 10) : 0;
		t->has_range = *value == '/' && t->range_first <= t->range_last;
		t->object_bytes = t->has_range ? strtoull(value + 1, NULL, 10) : 0;
	} else if (strcasecmp(line, "Date") == 0 && curl_getdate(value, NULL) > 0) {
		t->server_ahead_s = curl_getdate(value, NULL) - time(NULL);
		t->has_date = true;
	} else if (strcasecmp(line, "Retry-After") == 0) {
		t->retry_after_s = strtoull(value, NULL, 10);
	} else if (strcasecmp(line, "x-amz-bucket-region") == 0 && s3_region_is_valid(value)) {
		snprintf(t->bucket_region, sizeof(t->bucket_region), "%s", value);
	}
	return size * count;
}

static bool reply_add(struct s3_transfer *t, const char *bytes, size_t len_bytes, size_t max_bytes)
{
	curl_off_t announced = -1;
	curl_easy_getinfo(t->session->easy, CURLINFO_CONTENT_LENGTH_DOWNLOAD_T, &announced);
	size_t needed = u64_max(t->received_bytes + len_bytes, announced > 0 ? (uint64_t)announced : 0);
	t->is_too_big = needed > max_bytes;
	if (t->is_too_big)
		return false;
	if (needed >= t->reply_capacity_bytes) {
		size_t capacity = u64_min(u64_max(needed, 2 * t->reply_capacity_bytes), max_bytes) + 1;
		char *grown = mem_try_realloc(t->reply, capacity);
		if (!grown)
			return false;
		t->reply = grown;
		t->reply_capacity_bytes = capacity;
	}
	memcpy(t->reply + t->received_bytes, bytes, len_bytes);
	t->reply[t->received_bytes + len_bytes] = 0;
	return true;
}

/* A server may ignore Range and send the whole object, so this picks the range out of whatever comes. */
static void range_fill(struct s3_transfer *t, const char *bytes, size_t len_bytes)
{
	uint64_t position = (t->status == 206 ? t->range_first : 0) + t->received_bytes;
	uint64_t wanted = t->offset_bytes + t->filled_bytes;
	if (wanted < position || wanted - position >= len_bytes)
		return;
	size_t count = u64_min(len_bytes - (wanted - position), t->len_bytes - t->filled_bytes);
	memcpy(t->buffer + t->filled_bytes, bytes + (wanted - position), count);
	t->filled_bytes += count;
}

static size_t on_receive(char *bytes, size_t size, size_t count, void *arg)
{
	struct s3_transfer *t = arg;
	size_t len_bytes = size * count;
	curl_easy_getinfo(t->session->easy, CURLINFO_RESPONSE_CODE, &t->status);
	bool is_content = t->status / 100 == 2 && (t->op == OBJECTS_GET || t->op == OBJECTS_LIST);
	if (!blocking_enter(&t->task))
		return 0;
	bool goes_on = !t->buffer || !is_content || t->filled_bytes < t->len_bytes;
	if (is_content && t->buffer)
		range_fill(t, bytes, len_bytes);
	blocking_leave(&t->task);
	if (!is_content || !t->buffer)
		goes_on = reply_add(t, bytes, len_bytes, is_content ? t->len_bytes : ERROR_MAX_BYTES);
	t->received_bytes += goes_on ? len_bytes : 0;
	return goes_on ? len_bytes : 0;
}

static size_t on_send(char *bytes, size_t size, size_t count, void *arg)
{
	struct s3_transfer *t = arg;
	size_t len_bytes = u64_min(size * count, t->len_bytes - t->sent_bytes);
	if (!blocking_enter(&t->task))
		return CURL_READFUNC_ABORT;
	if (len_bytes > 0)
		memcpy(bytes, t->body + t->sent_bytes, len_bytes);
	blocking_leave(&t->task);
	t->sent_bytes += len_bytes;
	return len_bytes;
}

static int on_rewind(void *arg, curl_off_t offset, int origin)
{
	if (offset != 0 || origin != SEEK_SET)
		return CURL_SEEKFUNC_CANTSEEK;
	((struct s3_transfer *)arg)->sent_bytes = 0;
	return CURL_SEEKFUNC_OK;
}

/* NOLINTNEXTLINE(readability-non-const-parameter): libcurl's signature */
static int on_connected(void *arg, char *peer, char *local, int peer_port, int local_port)
{
	(void)peer, (void)local, (void)peer_port, (void)local_port;
	struct s3_transfer *t = arg;
	if (!blocking_enter(&t->task))
		return CURL_PREREQFUNC_ABORT;
	blocking_leave(&t->task);
	t->sends++;
	return CURL_PREREQFUNC_OK;
}

/* The body's digest. False if the task was abandoned, or if OpenSSL's policy (FIPS) forbids the algorithm. */
static bool body_digest(struct s3_transfer *t, const EVP_MD *algorithm, uint8_t *digest)
{
	EVP_MD_CTX *context = EVP_MD_CTX_new();
	bool is_good = context && EVP_DigestInit_ex(context, algorithm, NULL);
	for (size_t done = 0; is_good && done < t->len_bytes; done += PIECE_BYTES) {
		is_good = blocking_enter(&t->task);
		if (!is_good)
			break;
		is_good =
			EVP_DigestUpdate(context, t->body + done, u64_min(PIECE_BYTES, t->len_bytes - done));
		blocking_leave(&t->task);
	}
	is_good = is_good && EVP_DigestFinal_ex(context, digest, NULL);
	EVP_MD_CTX_free(context);
	return is_good;
}

static void header_add(struct curl_slist **list, const char *name, const char *value)
{
	char *line = mem_printf("%s:%s%s", name, value[0] ? " " : "", value);
	*list = curl_slist_append(*list, line);
	if (!*list)
		mem_exhausted("a header");
	free(line);
}

static struct curl_slist *headers_make(struct s3_transfer *t, const char *method, const char *host)
{
	bool is_upload = t->op == OBJECTS_PUT || t->op == OBJECTS_CREATE;
	char md5[BASE64_TEXT_SIZE(16)], sha256[65], range[64], now[32];
	uint8_t digest[32];
	s3_sha256_hex("", 0, sha256);
	/* Object lock requires Content-MD5, and some servers check nothing else. It is signed, so a large body needs no second pass for SHA-256. */
	bool has_md5 = is_upload && body_digest(t, EVP_md5(), digest);
	if (has_md5)
		base64_encode(digest, 16, md5);
	if (has_md5 && t->len_bytes > SMALL_BODY_BYTES)
		snprintf(sha256, sizeof(sha256), "%s", "UNSIGNED-PAYLOAD");
	else if (is_upload && body_digest(t, EVP_sha256(), digest))
		hex_encode(digest, sizeof(digest), sha256);

	/* The reply to HEAD has no body, and so does not tell a missing key from a missing bucket. STAT asks for one byte instead. */
	snprintf(range, sizeof(range), "bytes=%" PRIu64 "-%" PRIu64, t->offset_bytes,
		 t->buffer ? t->offset_bytes + t->len_bytes - 1 : 0);
	struct tm parts;
	strftime(now, sizeof(now), "%Y%m%dT%H%M%SZ", gmtime_r(&(time_t){time(NULL)}, &parts));

	const struct objects_credentials *keys = s3_transfer_keys(t);
	const struct s3_header headers[] = {
		{"content-md5", has_md5 ? md5 : NULL},
		{"host", host},
		{"if-none-match", t->op == OBJECTS_CREATE ? "*" : NULL},
		{"range", t->buffer || t->op == OBJECTS_STAT ? range : NULL},
		{"x-amz-content-sha256", sha256},
		{"x-amz-date", now},
		{"x-amz-object-lock-mode", *t->locked_until ? "COMPLIANCE" : NULL},
		{"x-amz-object-lock-retain-until-date", *t->locked_until ? t->locked_until : NULL},
		{"x-amz-security-token",
		 keys->session_token && keys->session_token[0] ? keys->session_token : NULL},
	};
	struct text authorization = {0};
	s3_sign(&(struct s3_signing){.method = method,
				     .path = text_get(&t->path),
				     .query = text_get(&t->query),
				     .headers = headers,
				     .header_count = ARRAY_COUNT(headers),
				     .payload_hash = sha256,
				     .time = now,
				     .region = t->region,
				     .access_key = keys->access_key,
				     .secret_key = keys->secret_key},
		&authorization);

	struct curl_slist *list = NULL;
	for (size_t i = 0; i < ARRAY_COUNT(headers); i++)
		if (headers[i].value)
			header_add(&list, headers[i].name, headers[i].value);
	header_add(&list, "Authorization", authorization.data);
	/* A server that refuses a large body drops the connection, and its reason with it, unless it is asked first. */
	header_add(&list, "Expect", is_upload && t->len_bytes > SMALL_BODY_BYTES ? "100-continue" : "");
	text_free(&authorization);
	return list;
}

static void proxy_set(CURL *easy, bool is_tls, const char *proxy, const char *no_proxy)
{
	/* libcurl reads the other proxy variables itself, but this one only in lower case. */
	const char *plain_proxy = is_tls || getenv("http_proxy") ? NULL : getenv("HTTP_PROXY");
	if (proxy || plain_proxy)
		curl_easy_setopt(easy, CURLOPT_PROXY, proxy ? proxy : plain_proxy);
	if (proxy)
		curl_easy_setopt(easy, CURLOPT_NOPROXY, no_proxy ? no_proxy : "");
}

static void options_set(struct s3_transfer *t, CURL *easy)
{
	const struct objects_credentials *given = &t->settings->given;
	curl_easy_setopt(easy, CURLOPT_NOSIGNAL, 1L);
	curl_easy_setopt(easy, CURLOPT_HTTP_VERSION, (long)CURL_HTTP_VERSION_1_1);
	curl_easy_setopt(easy, CURLOPT_USERAGENT, "oxbow/" OXBOW_VERSION);
	curl_easy_setopt(easy, CURLOPT_PATH_AS_IS, 1L);
	curl_easy_setopt(easy, CURLOPT_TCP_KEEPALIVE, 1L);
	curl_easy_setopt(easy, CURLOPT_CONNECTTIMEOUT_MS,
			 (long)u64_max(1, t->connect_timeout_ns / NS_PER_MS));
	curl_easy_setopt(easy, CURLOPT_BUFFERSIZE, (long)PIECE_BYTES);
	curl_easy_setopt(easy, CURLOPT_UPLOAD_BUFFERSIZE, (long)PIECE_BYTES);
	curl_easy_setopt(easy, CURLOPT_ERRORBUFFER, t->curl_text);
	curl_easy_setopt(easy, CURLOPT_SUPPRESS_CONNECT_HEADERS, 1L);
	curl_easy_setopt(easy, CURLOPT_HEADERFUNCTION, on_header);
	curl_easy_setopt(easy, CURLOPT_HEADERDATA, t);
	curl_easy_setopt(easy, CURLOPT_WRITEFUNCTION, on_receive);
	curl_easy_setopt(easy, CURLOPT_WRITEDATA, t);
	curl_easy_setopt(easy, CURLOPT_PREREQFUNCTION, on_connected);
	curl_easy_setopt(easy, CURLOPT_PREREQDATA, t);
	if (t->op == OBJECTS_PUT || t->op == OBJECTS_CREATE) {
		curl_easy_setopt(easy, CURLOPT_UPLOAD, 1L);
		curl_easy_setopt(easy, CURLOPT_INFILESIZE_LARGE, (curl_off_t)t->len_bytes);
		curl_easy_setopt(easy, CURLOPT_READFUNCTION, on_send);
		curl_easy_setopt(easy, CURLOPT_READDATA, t);
		curl_easy_setopt(easy, CURLOPT_SEEKFUNCTION, on_rewind);
		curl_easy_setopt(easy, CURLOPT_SEEKDATA, t);
	} else if (t->op == OBJECTS_DELETE) {
		curl_easy_setopt(easy, CURLOPT_CUSTOMREQUEST, "DELETE");
	}
	if (given->ca_pem) {
		struct curl_blob blob = {given->ca_pem, strlen(given->ca_pem), CURL_BLOB_COPY};
		curl_easy_setopt(easy, CURLOPT_CAINFO_BLOB, &blob);
		curl_easy_setopt(easy, CURLOPT_CAINFO, NULL);
		curl_easy_setopt(easy, CURLOPT_CAPATH, NULL);
	}
	proxy_set(easy, t->settings->is_tls, given->proxy, given->no_proxy);
}

static CURLcode exchange(struct s3_transfer *t)
{
	CURLM *multi = t->session->multi;
	int running = 1, left;
	CURLMcode code = curl_multi_add_handle(multi, t->session->easy);
	while (code == CURLM_OK && !blocking_is_abandoned(&t->task)) {
		code = curl_multi_perform(multi, &running);
		if (code != CURLM_OK || !running)
			break;
		code = curl_multi_poll(multi, NULL, 0, POLL_MS, NULL);
	}
	const CURLMsg *message = curl_multi_info_read(multi, &left);
	CURLcode result =
		message && message->msg == CURLMSG_DONE ? message->data.result : CURLE_ABORTED_BY_CALLBACK;
	curl_multi_remove_handle(multi, t->session->easy);
	return result;
}

static void transfer_perform(struct s3_transfer *t)
{
	if (!t->session) {
		t->session = mem_alloc(sizeof(*t->session));
		*t->session = (struct s3_session){.multi = curl_multi_init(), .easy = curl_easy_init()};
		if (!t->session->easy)
			mem_exhausted("an HTTP client");
	}
	CURL *easy = t->session->easy;
	if (!t->session->multi) { /* it needs descriptors */
		t->curl_code = CURLE_COULDNT_CONNECT;
		return;
	}

	char host[S3_HOST_SIZE];
	s3_settings_host(t->settings, t->region, host);
	char *url = mem_printf("%s://%s%s%s%s", t->settings->is_tls ? "https" : "http", host,
			       text_get(&t->path), t->query.len_bytes ? "?" : "", text_get(&t->query));
	bool is_upload = t->op == OBJECTS_PUT || t->op == OBJECTS_CREATE;
	struct curl_slist *headers = headers_make(t,
						  is_upload		    ? "PUT"
						  : t->op == OBJECTS_DELETE ? "DELETE"
									    : "GET",
						  host);
	options_set(t, easy);
	curl_easy_setopt(easy, CURLOPT_URL, url);
	curl_easy_setopt(easy, CURLOPT_HTTPHEADER, headers);

	t->curl_code = exchange(t);
	curl_easy_getinfo(easy, CURLINFO_RESPONSE_CODE, &t->status);
	curl_easy_getinfo(easy, CURLINFO_HTTP_CONNECTCODE, &t->proxy_status);
	if (t->op == OBJECTS_STAT && t->status == 200) {
		curl_off_t announced = -1;
		curl_easy_getinfo(easy, CURLINFO_CONTENT_LENGTH_DOWNLOAD_T, &announced);
		t->object_bytes = announced >= 0 ? (uint64_t)announced : t->received_bytes;
		t->has_range = announced >= 0 || t->curl_code == CURLE_OK;
	}
	curl_easy_reset(easy);
	curl_slist_free_all(headers);
	free(url);
}

static void transfer_run(struct blocking_task *task)
{
	struct s3_transfer *t = container_of(task, struct s3_transfer, task);
	t->curl_code = CURLE_ABORTED_BY_CALLBACK;
	transfers_running++;
	if (!is_exiting) {
		transfer_perform(t);
		if (t->curl_code != CURLE_OK) {
			s3_session_free(t->session);
			t->session = NULL;
		}
	}
	transfers_running--;
}

void s3_transfer_free(struct s3_transfer *t)
{
	transfers_running++;
	if (!is_exiting)
		s3_session_free(t->session);
	transfers_running--;
	s3_settings_put(t->settings);
	objects_credentials_free(&t->temporary);
	text_free(&t->path);
	text_free(&t->query);
	text_free(&t->lock_document);
	free(t->reply);
	free(t);
}

static void transfer_discard(struct blocking_task *task)
{
	s3_transfer_free(container_of(task, struct s3_transfer, task));
}

struct s3_transfer *s3_transfer_new(struct s3_settings *settings)
{
	struct s3_transfer *t = mem_alloc(sizeof(*t));
	*t = (struct s3_transfer){.task = {.run = transfer_run, .discard = transfer_discard},
				  .settings = settings};
	settings->references++;
	return t;
}

const struct objects_credentials *s3_transfer_keys(const struct s3_transfer *t)
{
	return t->settings->source ? &t->temporary : &t->settings->given;
}

static size_t on_fetched(char *bytes, size_t size, size_t count, void *arg)
{
	struct text *reply = arg;
	if (reply->len_bytes + size * count > S3_FETCH_MAX_BYTES)
		return 0;
	text_add_bytes(reply, bytes, size * count);
	return size * count;
}

static CURLcode fetch_perform(struct s3_fetch *f)
{
	struct curl_slist *headers = NULL;
	const char *ca_file = getenv("AWS_CA_BUNDLE");
	CURL *easy = curl_easy_init();
	if (!easy)
		mem_exhausted("an HTTP client");
	header_add(&headers, "Expect", "");
	if (f->authorization)
		header_add(&headers, "Authorization", f->authorization);
	curl_easy_setopt(easy, CURLOPT_URL, f->url);
	curl_easy_setopt(easy, CURLOPT_NOSIGNAL, 1L);
	curl_easy_setopt(easy, CURLOPT_USERAGENT, "oxbow/" OXBOW_VERSION);
	curl_easy_setopt(easy, CURLOPT_TIMEOUT_MS, FETCH_MS);
	curl_easy_setopt(easy, CURLOPT_HTTPHEADER, headers);
	curl_easy_setopt(easy, CURLOPT_WRITEFUNCTION, on_fetched);
	curl_easy_setopt(easy, CURLOPT_WRITEDATA, &f->reply);
	if (f->form)
		curl_easy_setopt(easy, CURLOPT_POSTFIELDS, f->form);
	if (f->is_direct)
		curl_easy_setopt(easy, CURLOPT_PROXY, "");
	else
		proxy_set(easy, text_has_prefix_any_case(f->url, "https:"), f->proxy, f->no_proxy);
	if (ca_file && *ca_file)
		curl_easy_setopt(easy, CURLOPT_CAINFO, ca_file);
	CURLcode code = curl_easy_perform(easy);
	curl_easy_getinfo(easy, CURLINFO_RESPONSE_CODE, &f->status);
	curl_easy_cleanup(easy);
	curl_slist_free_all(headers);
	return code;
}

void s3_http_fetch(struct s3_fetch *f)
{
	transfers_running++;
	CURLcode code = is_exiting ? CURLE_ABORTED_BY_CALLBACK : fetch_perform(f);
	transfers_running--;
	f->failure = code == CURLE_OK ? NULL : curl_easy_strerror(code);
}
