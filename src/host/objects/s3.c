/* s3.c: an S3 bucket as an object store: what each reply means, and when to try again. */
#include "host/objects/s3.h"

#include "base/redact.h"
#include "base/wording.h"

#include <curl/curl.h>
#include <inttypes.h>
#include <stdio.h>
#include <time.h>

#define LISTING_MAX_BYTES (16 * MiB)
#define LOCK_MAX_BYTES	  (64 * KiB)
#define BACKOFF_MIN_NS	  (100 * NS_PER_MS)
#define BACKOFF_MAX_NS	  (10 * NS_PER_S)
#define CONNECT_MAX_NS	  (10 * NS_PER_S)
/* Before the first connection, the likely cause is a wrong address, and a person is waiting to hear it. */
#define FIRST_CONTACT_NS (3 * NS_PER_S)
#define SKEW_MAX_S	 (15L * 60)

struct s3 {
	struct objects store;
	struct s3_settings *settings;
	struct blocking_pool *pool;
	char region[S3_REGION_SIZE];
	bool has_connected;
	bool is_slow; /* a reply has needed more than the first limit for silence */
	struct s3_session *idle[BLOCKING_THREADS_MAX];
	size_t idle_count;
};

/* One call, over all its attempts. */
struct call {
	struct s3 *s3;
	struct objects_request *request;
	char host[S3_HOST_SIZE];
	bool may_have_written; /* by an attempt whose outcome is not known */
	bool has_changed_region, has_stalled;
	bool are_keys_stale, has_renewed_keys; /* stale: the server does not know them, or no longer */
	uint64_t stall_ns;		       /* how long the last attempt was allowed to be silent */
	uint64_t retry_after_ns;
};

/* A lock of a new object goes into headers, and that of an existing one into a document. */
static void lock_describe(const struct objects_request *r, struct s3_transfer *t)
{
	struct tm parts;
	const time_t until_s = (time_t)u64_div_up(r->locked_until_wall_ns, NS_PER_S);
	if (until_s)
		strftime(t->locked_until, sizeof(t->locked_until), "%Y-%m-%dT%H:%M:%SZ",
			 gmtime_r(&until_s, &parts));
	if (r->is_about_lock && r->op == OBJECTS_PUT) {
		text_printf(
			&t->lock_document,
			"<Retention xmlns=\"http://s3.amazonaws.com/doc/2006-03-01/\"><Mode>COMPLIANCE</Mode>"
			"<RetainUntilDate>%s</RetainUntilDate></Retention>",
			t->locked_until);
		t->body = (const uint8_t *)t->lock_document.data;
		t->len_bytes = t->lock_document.len_bytes;
	} else if (r->is_about_lock) {
		t->len_bytes = LOCK_MAX_BYTES;
	}
	if (r->is_about_lock)
		t->locked_until[0] = '\0';
	if (r->version) {
		text_printf(&t->query, "%sversionId=", r->is_about_lock ? "retention=&" : "");
		s3_encode(&t->query, r->version, false);
	}
}

/* The cursor is the server's: a version, a line feed and a key. Parameters are signed in alphabetical order. */
static void versions_query(const char *root, const struct objects_request *r, struct text *query)
{
	const struct objects_listing *listing = r->listing;
	const char *marker = listing->cursor ? strchr(listing->cursor, '\n') : NULL;
	text_printf(query, "%sencoding-type=url&", listing->is_delimited ? "delimiter=%2F&" : "");
	if (marker ||
	    (listing->after && *listing->after && strncmp(listing->after, r->key, strlen(r->key)) == 0)) {
		text_add(query, "key-marker=");
		s3_encode(query, marker ? "" : root, false);
		s3_encode(query, marker ? marker + 1 : listing->after, false);
		text_add(query, "&");
	}
	text_printf(query, "max-keys=%u&prefix=", r->page_max);
	s3_encode(query, root, false);
	s3_encode(query, r->key, false);
	if (marker && marker > listing->cursor) {
		char *version = mem_printf("%.*s", (int)(marker - listing->cursor), listing->cursor);
		text_add(query, "&version-id-marker=");
		s3_encode(query, version, false);
		free(version);
	}
	text_add(query, "&versions=");
}

static void transfer_describe(struct s3 *s3, const struct objects_request *r, struct s3_transfer *t)
{
	const char *root = s3->store.url.path;
	t->op = r->op;
	t->body = r->body;
	t->buffer = r->buffer;
	t->offset_bytes = r->offset_bytes;
	t->len_bytes = r->op == OBJECTS_LIST ? LISTING_MAX_BYTES : r->len_bytes;
	t->connect_timeout_ns = u64_min(CONNECT_MAX_NS, s3->store.patience_ns / 3);
	snprintf(t->region, sizeof(t->region), "%s", s3->region);
	text_printf(&t->path, "%s/", t->settings->base_path);
	if (!t->settings->is_virtual)
		text_printf(&t->path, "%s%s", t->settings->bucket, r->op == OBJECTS_LIST ? "" : "/");
	if (r->op != OBJECTS_LIST) {
		s3_encode(&t->path, root, true);
		s3_encode(&t->path, r->key, true);
		lock_describe(r, t);
		return;
	}

	const struct objects_listing *listing = r->listing;
	if (listing->has_versions) {
		versions_query(root, r, &t->query);
		return;
	}
	if (listing->cursor) {
		text_add(&t->query, "continuation-token=");
		s3_encode(&t->query, listing->cursor, false);
		text_add(&t->query, "&");
	}
	text_printf(&t->query, "%sencoding-type=url&list-type=2&max-keys=%u&prefix=",
		    listing->is_delimited ? "delimiter=%2F&" : "", r->page_max);
	s3_encode(&t->query, root, false);
	s3_encode(&t->query, r->key, false);
	/* MinIO refuses a start outside the prefix. listing_take() filters in any case. */
	if (!listing->cursor && listing->after && listing->after[0] &&
	    strncmp(listing->after, r->key, strlen(r->key)) == 0) {
		text_add(&t->query, "&start-after=");
		s3_encode(&t->query, root, false);
		s3_encode(&t->query, listing->after, false);
	}
}

/* Text from libcurl or the server may quote what we sent. */
static void secrets_hide(const struct s3_transfer *t, char *text, size_t size_bytes)
{
	const struct objects_credentials *keys = s3_transfer_keys(t);
	const char *secrets[] = {keys->access_key, keys->secret_key, keys->session_token};
	for (size_t i = 0; i < ARRAY_COUNT(secrets); i++) {
		/* By its beginning, since the text may have been cut inside it. */
		size_t length = secrets[i] ? u64_min(strlen(secrets[i]), 12) : 0;
		for (char *found = text;
		     length >= 3 && (found = memmem(found, strlen(found), secrets[i], length));)
			for (const char *secret = secrets[i]; *secret && *found == *secret; secret++)
				*found++ = '*';
	}
	struct text redacted = {0};
	redact(text, &redacted);
	snprintf(text, size_bytes, "%s", text_get(&redacted));
	text_free(&redacted);
}

static int transport_failure(struct call *c, struct s3_transfer *t)
{
	struct objects_why *cause = &c->request->cause;
	secrets_hide(t, t->curl_text, sizeof(t->curl_text));
	const char *detail = t->curl_text[0] ? t->curl_text : curl_easy_strerror(t->curl_code);
	if (t->proxy_status == 407)
		return objects_fail(cause, OXE_PERM,
				    "the proxy wants a valid user name and password (HTTP 407): give --proxy "
				    "http://USER:PASSWORD@HOST:PORT");
	if (t->proxy_status >= 300)
		return objects_fail(cause, t->proxy_status >= 500 ? OXE_NOTREADY : OXE_PERM,
				    "the proxy did not connect to %s (HTTP %ld)", c->host, t->proxy_status);
	switch (t->curl_code) {
	case CURLE_PEER_FAILED_VERIFICATION:
		return objects_fail(cause, OXE_PERM,
				    "the certificate of %s is not trusted (%s). If a private CA signed it, "
				    "give that with --endpoint-ca",
				    c->host, detail);
	case CURLE_SSL_CACERT_BADFILE:
		return objects_fail(cause, OXE_INVAL, "%s",
				    t->settings->given.ca_pem
					    ? "the CA holds no valid PEM certificate"
					    : "this machine has no CA certificates: "
					      "install ca-certificates, or give --endpoint-ca");
	case CURLE_SSL_CONNECT_ERROR:
		if (foreign_message_is(SAYS_NOT_TLS, detail))
			return objects_fail(cause, OXE_INVAL,
					    "%s does not speak TLS: should the endpoint begin with http://?",
					    c->host);
		break;
	case CURLE_UNSUPPORTED_PROTOCOL:
	case CURLE_WEIRD_SERVER_REPLY:
		return objects_fail(cause, OXE_INVAL,
				    "%s did not answer in HTTP: check the endpoint's port and scheme",
				    c->host);
	case CURLE_COULDNT_RESOLVE_HOST:
		return objects_fail(
			cause, OXE_NOTREADY, "the name %s cannot be resolved%s", c->host,
			t->settings->is_virtual && t->settings->host[0] ? ". Try --addressing path" : "");
	case CURLE_COULDNT_RESOLVE_PROXY:
		return objects_fail(cause, OXE_NOTREADY,
				    "the proxy's address is not valid or cannot be resolved");
	default:
		break;
	}
	return objects_fail(cause, OXE_NOTREADY, "%s %s (%s)",
			    t->sends ? "lost the connection to" : "cannot connect to", c->host, detail);
}

static bool is_one_of(const char *code, const char *const *codes)
{
	while (*codes && strcmp(code, *codes) != 0)
		codes++;
	return *codes != NULL;
}

#define CODE_IS(...) is_one_of(error.code, (const char *const[]){__VA_ARGS__, NULL})

static int refusal(struct call *c, const struct s3_transfer *t)
{
	struct objects_why *cause = &c->request->cause;
	struct s3_error error;
	s3_error_parse(t->reply ? t->reply : "", t->reply ? t->received_bytes : 0, &error);
	secrets_hide(t, error.message, sizeof(error.message));
	secrets_hide(t, error.code, sizeof(error.code));
	char said[sizeof(error) + 32];
	snprintf(said, sizeof(said), "HTTP %ld%s%s%s%s", t->status, error.code[0] ? " " : "", error.code,
		 error.message[0] ? ": " : "", error.message);

	if (c->request->is_about_lock && t->op == OBJECTS_GET &&
	    CODE_IS("NoSuchObjectLockConfiguration", "ObjectLockConfigurationNotFoundError"))
		return 0;
	/* A 404 without this code comes from something else: a missing bucket, a gateway, or the wrong server. */
	if (t->status == 404 && CODE_IS("NoSuchKey", "NoSuchVersion") &&
	    (t->op != OBJECTS_PUT || c->request->version) && t->op != OBJECTS_CREATE && t->op != OBJECTS_LIST)
		return t->op == OBJECTS_DELETE ? 0 : OXE_NOENT;
	if (t->status == 412 && t->op == OBJECTS_CREATE)
		return OXE_EXISTS;
	if (t->status == 416 && (t->buffer || t->op == OBJECTS_STAT))
		return t->buffer ? OXE_RANGE : 0; /* only an empty object has no first byte */

	const char *region = s3_region_is_valid(error.region) ? error.region : t->bucket_region;
	if (region[0] && strcmp(region, t->region) != 0 &&
	    (t->status / 100 == 3 || CODE_IS("AuthorizationHeaderMalformed", "InvalidRegion",
					     "IllegalLocationConstraintException"))) {
		bool may_follow = !t->settings->given.region && !c->has_changed_region;
		if (may_follow) {
			snprintf(c->s3->region, sizeof(c->s3->region), "%s", region);
			c->has_changed_region = true;
		}
		return objects_fail(cause, may_follow ? OXE_NOTREADY : OXE_INVAL,
				    "bucket %s is in region %s, not %s: give --region %s",
				    t->settings->bucket, region, t->region, region);
	}
	if (CODE_IS("NoSuchBucket"))
		return objects_fail(cause, OXE_INVAL,
				    "%s has no bucket %s. Create it first, or correct the URL", c->host,
				    t->settings->bucket);
	c->are_keys_stale = CODE_IS("InvalidAccessKeyId", "ExpiredToken", "InvalidToken", "InvalidTokenId",
				    "TokenRefreshRequired");
	if (CODE_IS("InvalidAccessKeyId"))
		return objects_fail(
			cause, OXE_PERM,
			"%s does not know the access key (InvalidAccessKeyId). Check the credentials%s",
			c->host,
			t->settings->host[0] ? "" : ", and give --endpoint if the bucket is not on AWS");
	if (CODE_IS("SignatureDoesNotMatch"))
		return objects_fail(cause, OXE_PERM,
				    "the secret key is wrong for this access key (SignatureDoesNotMatch). "
				    "Check the credentials");
	c->request->have_keys_expired = CODE_IS("ExpiredToken", "TokenRefreshRequired");
	if (CODE_IS("ExpiredToken", "InvalidToken", "InvalidTokenId", "TokenRefreshRequired"))
		return objects_fail(cause, OXE_PERM,
				    "the session token is invalid or has expired (%s). Renew the credentials",
				    error.code);
	if (CODE_IS("RequestTimeTooSkewed") || (t->status == 403 && llabs(t->server_ahead_s) > SKEW_MAX_S))
		return objects_fail(cause, OXE_PERM,
				    "this machine's clock is %lld s %s that of %s, which refuses the request "
				    "(%s). Synchronise both with NTP",
				    llabs(t->server_ahead_s), t->server_ahead_s > 0 ? "behind" : "ahead of",
				    c->host, error.code);
	if (t->status == 507 ||
	    CODE_IS("QuotaExceeded", "XMinioAdminBucketQuotaExceeded", "XMinioStorageFull"))
		return objects_fail(cause, OXE_NOSPC, "bucket %s is full (%s)", t->settings->bucket, said);
	if (t->status == 501)
		return objects_fail(cause, OXE_UNSUPPORTED, "%s does not support %s (%s)", c->host,
				    t->op == OBJECTS_CREATE ? "conditional PUT" : "this request", said);
	if (t->status >= 500 || t->status == 429 || t->status == 408 ||
	    CODE_IS("SlowDown", "RequestTimeout", "ConditionalRequestConflict", "OperationAborted",
		    "BadDigest", "IncompleteBody", "XAmzContentSHA256Mismatch"))
		return objects_fail(cause, OXE_NOTREADY, "%s is overloaded or failing (%s)", c->host, said);
	if (CODE_IS("InvalidObjectState"))
		return objects_fail(
			cause, OXE_PERM,
			"it is in an archive storage class, and must be restored there first (%s)", said);
	if (t->status == 407)
		return objects_fail(cause, OXE_PERM,
				    "the proxy wants a valid user name and password (HTTP 407): give --proxy "
				    "http://USER:PASSWORD@HOST:PORT");
	if (t->status == 401 || t->status == 403)
		return objects_fail(
			cause, OXE_PERM,
			"access is denied (%s). The key needs s3:ListBucket and s3:GetObject, "
			"and to make backups s3:PutObject and s3:DeleteObject%s",
			said,
			c->request->version || c->request->locked_until_wall_ns ||
					(c->request->listing && c->request->listing->has_versions)
				? ". Object Lock also takes s3:ListBucketVersions, s3:GetObjectVersion, "
				  "s3:DeleteObjectVersion, s3:GetObjectRetention and s3:PutObjectRetention"
				: "");
	if (!error.code[0])
		return objects_fail(
			cause, OXE_INVAL,
			"%s did not answer as an S3 server (%s). Check the endpoint's port and scheme",
			c->host, said);
	return objects_fail(cause, OXE_IO, "%s refused the request (%s)", c->host, said);
}

static int listing_take(struct call *c, const struct s3_transfer *t)
{
	struct objects_listing *listing = c->request->listing, page = {.is_delimited = listing->is_delimited,
								       .has_versions = listing->has_versions};
	int err = s3_listing_parse(t->reply ? t->reply : "", t->received_bytes, c->s3->store.url.path,
				   c->request->key, &page);
	if (err || (!page.is_complete && listing->cursor && strcmp(page.cursor, listing->cursor) == 0)) {
		objects_listing_free(&page);
		return objects_fail(
			&c->request->cause, OXE_IO,
			"%s did not answer with an S3 listing (ListObjectsV2). Check the endpoint's port",
			c->host);
	}
	for (size_t i = 0; i < page.count; i++) {
		if (listing->after && strcmp(page.entries[i].key, listing->after) <= 0) {
			free(page.entries[i].key);
			free(page.entries[i].version);
		} else {
			objects_listing_add(listing, page.entries[i]);
		}
	}
	free(page.entries);
	free(listing->cursor);
	listing->cursor = page.cursor;
	listing->is_complete = page.is_complete;
	return 0;
}

/* OXE_NOTREADY: worth another attempt. */
static int reply_take(struct call *c, struct s3_transfer *t)
{
	struct objects_request *r = c->request;
	bool is_success = t->status / 100 == 2;
	/* These two stop reading once they have what they need. */
	if (is_success && t->buffer && t->filled_bytes == t->len_bytes && (t->status == 200 || t->has_range))
		return 0;
	if (is_success && r->op == OBJECTS_STAT && t->has_range) {
		r->size_bytes = t->object_bytes;
		return 0;
	}
	if (is_success && t->is_too_big)
		return OXE_TOOBIG;
	if (t->curl_code != CURLE_OK &&
	    (t->status < 300 || t->curl_code == CURLE_PARTIAL_FILE || t->curl_code == CURLE_RECV_ERROR))
		return transport_failure(c, t);
	if (!is_success)
		return refusal(c, t);

	if (r->op == OBJECTS_LIST)
		return listing_take(c, t);
	if (r->is_about_lock && r->op == OBJECTS_GET)
		r->locked_until_wall_ns = s3_lock_parse(t->reply ? t->reply : "", t->received_bytes);
	if ((r->op != OBJECTS_GET && r->op != OBJECTS_STAT) || r->is_about_lock)
		return 0;
	if (r->op == OBJECTS_GET && !t->buffer && t->status == 200) {
		r->buffer = t->reply ? t->reply : mem_strdup("");
		r->size_bytes = t->received_bytes;
		t->reply = NULL;
		return 0;
	}
	uint64_t object_bytes = t->status == 200		  ? t->received_bytes
				: t->has_range && t->object_bytes ? t->object_bytes
								  : UINT64_MAX;
	if (t->buffer && object_bytes < t->offset_bytes + t->len_bytes)
		return OXE_RANGE;
	return objects_fail(&r->cause, OXE_NOTREADY, "%s sent other bytes than were asked for", c->host);
}

static int attempt(struct call *c)
{
	struct s3 *s3 = c->s3;
	struct s3_transfer *t = s3_transfer_new(s3->settings);
	struct s3_source *source = t->settings->source;
	int err = source ? s3_source_keys(source, s3->pool, &s3->store, &t->settings->given, &t->temporary,
					  &c->request->cause)
			 : 0;
	c->request->have_keys_expired = err == OXE_PERM; /* a job waits for its source to recover */
	if (err) {
		s3_transfer_free(t);
		return err;
	}
	transfer_describe(s3, c->request, t);
	t->session = s3->idle_count > 0 ? s3->idle[--s3->idle_count] : NULL;
	s3_settings_host(t->settings, s3->region, c->host);
	objects_count(&s3->store, c->request->op);

	/* A dead connection is best left soon, and a slow server waited for. Only a second attempt tells them apart. */
	uint64_t first_ns = s3->store.patience_ns / 2, began_ns = rt_now_ns(s3->store.rt);
	c->stall_ns = objects_silence_ns(&s3->store, t->op,
					 c->has_stalled || s3->is_slow ? 2 * first_ns : first_ns);
	err = blocking_run(s3->pool, &s3->store, &t->task, c->stall_ns);
	if (err) {
		c->may_have_written = c->has_stalled = true;
		return err == OXE_CANCELLED ? err
					    : objects_fail(&c->request->cause, OXE_TIMEOUT,
							   "%s has sent and accepted nothing for %.3g s",
							   c->host, (double)c->stall_ns / NS_PER_S);
	}
	s3->is_slow |= c->has_stalled && rt_now_ns(s3->store.rt) - began_ns > first_ns;
	if (t->has_date && t->status / 100 == 2)
		objects_clock_note(&s3->store,
				   rt_wall_ns(s3->store.rt) + (uint64_t)t->server_ahead_s * NS_PER_S);
	err = reply_take(c, t);
	if (source && c->are_keys_stale && !c->has_renewed_keys) {
		s3_source_expire(source, t->temporary.access_key);
		c->has_renewed_keys = true;
		err = OXE_NOTREADY;
	}
	s3->has_connected |= t->sends > 0;
	bool is_refused = (t->status >= 300 && t->status < 500) || t->status == 501 || t->status == 507;
	c->may_have_written |= t->sends > (is_refused ? 1U : 0U);
	c->retry_after_ns = u64_min(t->retry_after_s, BACKOFF_MAX_NS / NS_PER_S) * NS_PER_S;
	if (t->session && s3->idle_count < ARRAY_COUNT(s3->idle)) {
		s3->idle[s3->idle_count++] = t->session;
		t->session = NULL;
	}
	s3_transfer_free(t);
	return err;
}

static int s3_request(struct objects *store, struct objects_request *r)
{
	struct call c = {.s3 = container_of(store, struct s3, store), .request = r};
	uint64_t failing_since_ns = 0;
	int err;
	for (uint32_t failures = 0;; failures++) {
		r->cause.text[0] = 0;
		err = attempt(&c);
		if (err != OXE_NOTREADY && err != OXE_TIMEOUT)
			break;
		uint64_t now_ns = rt_now_ns(store->rt);
		if (failures == 0)
			failing_since_ns =
				now_ns - (err == OXE_TIMEOUT
						  ? objects_silence_ns(store, r->op, store->patience_ns / 2)
						  : 0);
		uint64_t patience_ns = c.s3->has_connected || err == OXE_TIMEOUT
					       ? store->patience_ns
					       : u64_min(store->patience_ns, FIRST_CONTACT_NS);
		uint64_t wait_ns = u64_max(
			c.retry_after_ns, rt_backoff_ns(store->rt, BACKOFF_MIN_NS, BACKOFF_MAX_NS, failures));
		err = OXE_NOTREADY;
		if (now_ns - failing_since_ns + wait_ns > patience_ns) {
			if (failures > 0)
				objects_fail(&r->cause, err, "%s, after %u attempts", r->cause.text,
					     failures + 1);
			break;
		}
		if (!objects_sleep(store, wait_ns)) {
			r->cause.text[0] = 0;
			return OXE_CANCELLED;
		}
		store->stats.retries++;
	}
	if (r->op != OBJECTS_CREATE || !err || err == OXE_CANCELLED || !c.may_have_written)
		return err;
	return err == OXE_EXISTS ? objects_fail(&r->cause, OXE_INDOUBT,
						"it exists, perhaps through an attempt whose reply was lost")
				 : OXE_INDOUBT;
}

static void s3_close(struct objects *store)
{
	struct s3 *s3 = container_of(store, struct s3, store);
	while (s3->idle_count > 0)
		s3_session_free(s3->idle[--s3->idle_count]);
	blocking_pool_put(s3->pool);
	s3_settings_put(s3->settings);
	free(s3);
}

/* Transfers that are under way keep the settings with which they began. */
static int s3_renew(struct objects *store, const struct objects_location *location, struct objects_why *why)
{
	struct s3 *s3 = container_of(store, struct s3, store);
	struct s3_settings *settings;
	int err = s3_settings_new(location, &store->url, &settings, why);
	if (err)
		return err;
	store->renewals += !s3_settings_equal(settings, s3->settings);
	s3_settings_put(s3->settings);
	s3->settings = settings;
	if (settings->given.region)
		snprintf(s3->region, sizeof(s3->region), "%s", settings->given.region);
	return 0;
}

int s3_open(struct rt *rt, const struct objects_location *location, struct objects **out,
	    struct objects_why *why)
{
	static const struct objects_ops ops = {
		.request = s3_request, .close = s3_close, .renew = s3_renew, .has_versions = true};
	s3_http_start();
	struct s3 *s3 = mem_zalloc(sizeof(*s3));
	int err = objects_init(&s3->store, &ops, rt, location, why);
	if (!err)
		err = s3_settings_new(location, &s3->store.url, &s3->settings, why);
	if (err) {
		free(s3);
		return err;
	}
	snprintf(s3->region, sizeof(s3->region), "%s",
		 s3->settings->given.region ? s3->settings->given.region : "us-east-1");
	/* The same URL on another endpoint is another target. */
	char *identity = mem_printf("%s %s", s3->store.url.canonical, s3->settings->host);
	s3->pool = blocking_pool_get(identity);
	free(identity);
	*out = &s3->store;
	return 0;
}
