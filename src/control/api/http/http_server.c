/*
 * http_server.c: see http_server.h. The only file that knows libmicrohttpd, and the only one of control/ with threads.
 *
 * The library does not listen: accepted connections are handed to it, so that the socket can be made anew beside it. It has
 * no orderly end: the process stops by exit (design idea 2).
 */
#include "control/api/http/http_server.h"

#include "base/budget.h"
#include "base/log.h"
#include "control/api/audit_refusals.h"
#include "control/api/guard.h"
#include "control/api/http/console_files.h"
#include "control/api/http/http_socket.h"

#include <errno.h>
#include <microhttpd.h>
#include <poll.h>
#include <pthread.h>
#include <signal.h>
#include <stdatomic.h>
#include <stdio.h>
#include <sys/resource.h>
#include <sys/socket.h>
#include <time.h>
#include <unistd.h>

#define CONNECTIONS_MAX	     256
#define CONNECTIONS_PER_PEER 64
#define DROPPED_MAX                                                                                          \
	32 /* connections that were shut down to make room, and that the library has yet to close */
#define DROP_WAIT_MS	    1000
#define DROP_LOG_NS	    (60 * NS_PER_S)
#define IDLE_TIMEOUT_S	    30
#define READ_MAX_NS	    (20 * NS_PER_S)  /* for a whole request */
#define SEND_MAX_NS	    (300 * NS_PER_S) /* for a whole reply, unless it is one that goes on */
#define GRACE_NS	    (NS_PER_S / 2)   /* for a caller with credentials, before it gives way */
#define SOCKET_LOOK_MS	    1000
#define DISCARD_MAX_BYTES   (16 * MiB)
#define PUBLIC_BODY_BYTES   (16 * KiB) /* from a caller without credentials */
#define LARGE_BODY_BYTES    (32 * KiB)
#define BODIES_MAX_BYTES    (64 * MiB)
#define CONNECTION_MEMORY   (32 * 1024)
#define STREAM_BLOCK_BYTES  (16 * 1024)
#define THREADS_NICE	    10 /* the reactor has nine times as much of a processor they both want */
#define BODY_TOO_LARGE_TEXT "the body is larger than 1 MiB"

#define CONSOLE_POLICY                                                                                       \
	"default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; "      \
	"base-uri 'none'; form-action 'none'; "                                                              \
	"frame-ancestors 'none'; require-trusted-types-for 'script'; trusted-types 'none'"

/* A server thread. */
struct http_daemon {
	struct http_server *server;
	struct MHD_Daemon *mhd; /* NULL: not started */
	bool is_remote, is_tls;
	unsigned connection_count, dropped_count; /* the first includes the second */
	uint64_t drop_log_ns;			  /* no drop is logged before that */
	struct http_tls_texts texts;
	struct http_tls_credentials
		*credentials; /* for new connections, under the server's lock; NULL: those of `texts` */
};

struct http_server {
	struct rt *rt;
	struct api *api;
	struct http_daemon local, remote[HTTP_SERVICES];
	struct http_unix socket;
	pthread_t accept_thread;
	_Atomic uint64_t body_bytes; /* that requests hold */
	pthread_mutex_t lock;	     /* for what follows */
	struct guard guard;
	char node_tokens[2][64]; /* as whole headers; "": none */
	struct list connections;
};

/* A connection, from before the library has it until it has it no more. The limits are ours: libmicrohttpd 0.9.75 locks itself out when it comes to its
 * own, if it has to tell of connections. */
struct http_connection {
	struct list link;
	struct http_daemon *daemon;
	int fd;
	uint64_t peer;
	struct http_tls_credentials *credentials;
	uint64_t deadline_ns; /* for what the client is doing; 0: it is us */
	uint64_t since_ns;    /* from when it is the client */
	bool is_trusted;      /* it has shown valid credentials, or is on the unix socket */
	bool is_dropped;
};

enum request_state { REQUEST_READING, REQUEST_PROVING, REQUEST_TOO_LARGE, REQUEST_RUNNING, REQUEST_DONE };

/* One request. The server thread owns it until it suspends the connection, then the reactor until it resumes it. */
struct http_request {
	struct http_daemon *daemon;
	struct http_server *server;
	struct MHD_Connection *connection;
	enum request_state state;
	struct api_caller caller;
	uint64_t peer;
	char peer_text[64];
	bool is_public;
	const char *jwt; /* the library's; NULL: the caller showed none */
	char *target;
	char method[16];
	const struct console_file *file;	/* that is asked for; NULL: it is a request of the API */
	const char *request_id, *last_event_id; /* the library's */
	struct text body;
	uint64_t declared_bytes; /* of the body; 0: it is chunked */
	size_t discarded_bytes;
	struct api_reply reply;
	/* Of a reply that goes on: */
	struct api_stream *stream;
	struct text piece;
	size_t piece_sent_bytes;
	bool has_stream_ended;
};

/* ---- on the reactor -------------------------------------------------------------------------------------------------- */

static uint64_t clock_ns(clockid_t clock)
{
	struct timespec ts;
	clock_gettime(clock, &ts);
	return (uint64_t)ts.tv_sec * NS_PER_S + (uint64_t)ts.tv_nsec;
}

static void sso_failure_count(struct http_request *r)
{
	pthread_mutex_lock(&r->server->lock);
	guard_sso_failed(&r->server->guard, r->peer, clock_ns(CLOCK_MONOTONIC));
	pthread_mutex_unlock(&r->server->lock);
}

static void caller_origin_add(struct http_request *r)
{
	const size_t used = strlen(r->caller.name);
	r->caller.origin_at = (uint32_t)used;
	snprintf(r->caller.name + used, sizeof(r->caller.name) - used, " from %s", r->peer_text);
}

static void prove_fiber(void *arg)
{
	struct http_request *r = arg;
	struct api *api = r->server->api;
	const int err = api_jwt_prove(api, r->jwt, &r->caller, &r->reply);
	if (err == OXE_CORRUPT)
		sso_failure_count(r);
	if (err == OXE_PERM) {
		caller_origin_add(r);
		api_refusal_audit(api, &(struct api_request){.caller = &r->caller,
							     .method = r->method,
							     .target = r->target});
	} else if (r->reply.status == 401) {
		refusal_of_stranger(api);
	}
	MHD_resume_connection(r->connection);
}

static void prove_run(void *arg)
{
	struct http_request *r = arg;
	fiber_spawn_big(r->server->rt, "api-prove", prove_fiber, r);
}

/* On a big stack: printing and parsing of JSON recurse. */
static void request_fiber(void *arg)
{
	struct http_request *r = arg;
	const struct api_request request = {.caller = &r->caller,
					    .method = r->method,
					    .target = r->target,
					    .body = text_get(&r->body),
					    .body_len_bytes = r->body.len_bytes,
					    .request_id = r->request_id,
					    .last_event_id = r->last_event_id};
	api_handle(r->server->api, &request, &r->reply);
	/* A made-up code can make the provider fail or hang. Beginning a login while the provider is down is nobody's fault. */
	if (r->is_public &&
	    (r->reply.status == 403 || (r->reply.status == 503 && strncmp(r->target, "/v1/sso/session",
									  strlen("/v1/sso/session")) == 0)))
		sso_failure_count(r);
	r->stream = r->reply.stream;
	r->reply.stream = NULL;
	r->state = REQUEST_DONE;
	MHD_resume_connection(r->connection);
}

static void request_run(void *arg)
{
	struct http_request *r = arg;
	fiber_spawn_big(r->server->rt, "api", request_fiber, r);
}

static void stream_fiber(void *arg)
{
	struct http_request *r = arg;
	text_free(&r->piece);
	r->piece_sent_bytes = 0;
	r->has_stream_ended = !api_stream_next(r->stream, &r->piece);
	MHD_resume_connection(r->connection);
}

static void stream_go_on(void *arg)
{
	struct http_request *r = arg;
	fiber_spawn_big(r->server->rt, "api-stream", stream_fiber, r);
}

static void stream_end(void *arg)
{
	api_stream_free(arg);
}

/* ---- connections, and how long each may take ------------------------------------------------------------------------- */

static struct http_connection *connection_of(struct MHD_Connection *connection)
{
	return MHD_get_connection_info(connection, MHD_CONNECTION_INFO_SOCKET_CONTEXT)->socket_context;
}

/* The client has so long from now; 0: the next step is ours. */
static void deadline_set(struct http_server *s, struct MHD_Connection *connection, uint64_t from_now_ns)
{
	struct http_connection *c = connection_of(connection);
	pthread_mutex_lock(&s->lock);
	c->since_ns = clock_ns(CLOCK_MONOTONIC);
	c->deadline_ns = from_now_ns ? c->since_ns + from_now_ns : 0;
	pthread_mutex_unlock(&s->lock);
}

/* Which of the two gives way first, or nullptr. `first` is the earlier connection, and may be nullptr. */
static struct http_connection *weaker_of(struct http_connection *first, struct http_connection *c,
					 uint64_t now_ns)
{
	if (!c->is_trusted)
		return first && !first->is_trusted ? first : c;
	if (!c->deadline_ns || c->since_ns + GRACE_NS > now_ns)
		return first;
	return first && (!first->is_trusted || first->since_ns <= c->since_ns) ? first : c;
}

/* NULL: there is no room. At a limit, the oldest TCP connection that has shown no credentials gives way, so that strangers cannot keep
 * a valid caller out, even behind the same proxy. Otherwise the one does whose client has kept it waiting longest. With the lock. */
static struct http_connection *connection_new(struct http_daemon *d, int fd, uint64_t peer)
{
	const uint64_t now_ns = clock_ns(CLOCK_MONOTONIC);
	struct http_connection *c, *oldest = NULL, *oldest_of_peer = NULL;
	unsigned of_peer = 0;
	list_for_each (c, &d->server->connections, link) {
		if (c->daemon != d || c->is_dropped)
			continue;
		oldest = weaker_of(oldest, c, now_ns);
		if (d->is_remote && c->peer == peer) {
			of_peer++;
			oldest_of_peer = weaker_of(oldest_of_peer, c, now_ns);
		}
	}
	if (of_peer == CONNECTIONS_PER_PEER || d->connection_count - d->dropped_count == CONNECTIONS_MAX) {
		c = of_peer == CONNECTIONS_PER_PEER ? oldest_of_peer : oldest;
		if (!c || d->dropped_count == DROPPED_MAX)
			return NULL;
		c->is_dropped = true;
		d->dropped_count++;
		shutdown(c->fd, SHUT_RDWR);
	}
	c = mem_zalloc(sizeof(*c));
	*c = (struct http_connection){.daemon = d,
				      .fd = fd,
				      .peer = peer,
				      .deadline_ns = now_ns + READ_MAX_NS,
				      .since_ns = now_ns,
				      .is_trusted = !d->is_remote};
	list_add_tail(&d->server->connections, &c->link);
	d->connection_count++;
	return c;
}

static void connection_free(struct http_connection *c)
{
	c->daemon->connection_count--;
	c->daemon->dropped_count -= c->is_dropped;
	http_tls_credentials_put(c->credentials);
	list_del(&c->link);
	free(c);
}

static struct http_connection *connection_by_fd(const struct http_server *s, int fd)
{
	struct http_connection *c;
	list_for_each (c, &s->connections, link)
		if (c->fd == fd)
			return c;
	return NULL;
}

static void on_connection(void *ctx, struct MHD_Connection *connection, void **context,
			  enum MHD_ConnectionNotificationCode what)
{
	struct http_server *s = ((struct http_daemon *)ctx)->server;
	int fd = MHD_get_connection_info(connection, MHD_CONNECTION_INFO_CONNECTION_FD)->connect_fd;
	pthread_mutex_lock(&s->lock);
	if (what == MHD_CONNECTION_NOTIFY_STARTED)
		*context = connection_by_fd(s, fd);
	else if (*context)
		connection_free(*context);
	struct http_connection *c = what == MHD_CONNECTION_NOTIFY_STARTED ? *context : NULL;
	/* The library cannot replace its own, and has not begun the handshake yet. */
	if (c && c->daemon->is_tls && c->daemon->credentials)
		c->credentials = http_tls_credentials_use(
			c->daemon->credentials,
			MHD_get_connection_info(connection, MHD_CONNECTION_INFO_GNUTLS_SESSION)->tls_session);
	pthread_mutex_unlock(&s->lock);
}

/* When just 128 events have come at once libmicrohttpd 0.9.75 waits for one more before it looks at them, and that might never come. So now and then there
 * is one: a connection that has ended already. */
static void daemon_wake(struct http_daemon *d)
{
	const struct sockaddr nobody = {.sa_family = AF_UNIX};
	int pair[2];
	pthread_mutex_lock(&d->server->lock);
	bool is_used = d->connection_count > 0;
	pthread_mutex_unlock(&d->server->lock);
	if (!is_used || socketpair(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0, pair) != 0)
		return;
	close(pair[1]);
	MHD_add_connection(d->mhd, pair[0], &nobody, sizeof(nobody));
}

/* Who sends a byte now and then is never silent, and would stay for ever. The library hears that the connection has ended. */
static void connections_look(struct http_server *s)
{
	uint64_t now_ns = clock_ns(CLOCK_MONOTONIC);
	struct http_connection *c;
	pthread_mutex_lock(&s->lock);
	list_for_each (c, &s->connections, link) {
		if (c->deadline_ns && c->deadline_ns < now_ns)
			shutdown(c->fd, SHUT_RDWR);
	}
	pthread_mutex_unlock(&s->lock);
}

/* ---- who asks -------------------------------------------------------------------------------------------------------- */

static const char *header(const struct http_request *r, const char *name)
{
	return MHD_lookup_connection_value(r->connection, MHD_HEADER_KIND, name);
}

static void caller_local(struct http_request *r)
{
	r->caller.role = API_ADMIN;
	r->caller.is_local = true;
	r->caller.origin_at =
		http_unix_peer_text(connection_of(r->connection)->fd, r->caller.name, sizeof(r->caller.name));
}

/* A certificate, unless there is a token. */
void http_server_nodes_admit(struct http_server *s, const char *token, const char *next_token)
{
	pthread_mutex_lock(&s->lock);
	snprintf(s->node_tokens[0], sizeof(s->node_tokens[0]), "%s%s", *token ? "Bearer " : "", token);
	snprintf(s->node_tokens[1], sizeof(s->node_tokens[1]), "%s%s", *next_token ? "Bearer " : "",
		 next_token);
	pthread_mutex_unlock(&s->lock);
}

static void node_recognise(struct http_server *s, const char *authorization, struct api_caller *caller)
{
	pthread_mutex_lock(&s->lock);
	for (size_t i = 0; *authorization && i < ARRAY_COUNT(s->node_tokens); i++) {
		if (http_secrets_equal(authorization, s->node_tokens[i]))
			*caller = (struct api_caller){.role = API_ADMIN, .name = "a node of the cluster"};
	}
	pthread_mutex_unlock(&s->lock);
}

static enum guard_answer caller_prove(struct http_request *r, uint64_t peer)
{
	struct http_server *s = r->server;
	const char *authorization = header(r, "Authorization");
	const union MHD_ConnectionInfo *session =
		MHD_get_connection_info(r->connection, MHD_CONNECTION_INFO_GNUTLS_SESSION);
	if (r->state == REQUEST_PROVING)
		return GUARD_PASSES;
	if (r->is_public) {
		snprintf(r->caller.name, sizeof(r->caller.name), "a stranger");
		pthread_mutex_lock(&s->lock);
		const bool has_to_wait = guard_sso_has_to_wait(&s->guard, peer, clock_ns(CLOCK_MONOTONIC));
		pthread_mutex_unlock(&s->lock);
		return has_to_wait && strcmp(r->method, "GET") != 0 ? GUARD_LATER : GUARD_PASSES;
	}
	if (!authorization && r->daemon->is_tls && session)
		http_tls_caller(session->tls_session, &r->caller);
	if (authorization && r->daemon == &s->remote[HTTP_CLUSTER])
		node_recognise(s, authorization, &r->caller);
	if (r->caller.role)
		return GUARD_PASSES;
	pthread_mutex_lock(&s->lock);
	enum guard_answer answer = guard_ask(&s->guard, peer, authorization, clock_ns(CLOCK_REALTIME),
					     clock_ns(CLOCK_MONOTONIC), &r->caller);
	pthread_mutex_unlock(&s->lock);
	return answer;
}

static enum guard_answer caller_remote(struct http_request *r)
{
	const struct sockaddr *address =
		MHD_get_connection_info(r->connection, MHD_CONNECTION_INFO_CLIENT_ADDRESS)->client_addr;
	r->peer = http_peer_number(address);
	r->is_public = api_is_public(r->method, r->target);
	enum guard_answer answer = caller_prove(r, r->peer);
	http_peer_text(address, r->peer_text, sizeof(r->peer_text));
	pthread_mutex_lock(&r->server->lock);
	connection_of(r->connection)->is_trusted |= answer == GUARD_PASSES && !r->is_public;
	pthread_mutex_unlock(&r->server->lock);
	if (answer == GUARD_PASSES)
		caller_origin_add(r);
	else if (answer == GUARD_UNKNOWN)
		LOG_WARN("api.refused", "refused a request with an invalid token",
			 F_STR("peer", r->peer_text));
	return answer;
}

/* ---- replies --------------------------------------------------------------------------------------------------------- */

/* Called when the client can take more. So nothing is made for one who does not read, and he is dropped like any who is silent. */
static ssize_t stream_read(void *ctx, uint64_t position, char *to, size_t size_bytes)
{
	(void)position;
	struct http_request *r = ctx;
	size_t len_bytes = u64_min(r->piece.len_bytes - r->piece_sent_bytes, size_bytes);
	if (r->has_stream_ended)
		return MHD_CONTENT_READER_END_OF_STREAM;
	if (!len_bytes) {
		MHD_suspend_connection(r->connection);
		rt_post(r->server->rt, stream_go_on, r);
		return 0;
	}
	memcpy(to, r->piece.data + r->piece_sent_bytes, len_bytes);
	r->piece_sent_bytes += len_bytes;
	return (ssize_t)len_bytes;
}

/* The body becomes the first piece, or the library's. */
static struct MHD_Response *response_make(struct http_request *r)
{
	struct api_reply *reply = &r->reply;
	struct MHD_Response *response;
	if (r->stream) {
		text_add_bytes(&r->piece, reply->body, reply->body_len_bytes);
		return MHD_create_response_from_callback(MHD_SIZE_UNKNOWN, STREAM_BLOCK_BYTES, stream_read, r,
							 NULL);
	}
	response = MHD_create_response_from_buffer(reply->body_len_bytes, reply->body, MHD_RESPMEM_MUST_FREE);
	if (response)
		reply->body = NULL;
	return response;
}

static enum MHD_Result reply_send(struct http_request *r)
{
	struct api_reply *reply = &r->reply;
	struct MHD_Response *response = response_make(r);
	if (!response)
		return MHD_NO;
	deadline_set(r->server, r->connection, r->stream ? 0 : SEND_MAX_NS);
	if (reply->status != 204 && reply->content_type)
		MHD_add_response_header(response, "Content-Type", reply->content_type);
	if (r->daemon->is_remote) {
		MHD_add_response_header(response, "Cache-Control", "no-store");
		MHD_add_response_header(response, "X-Content-Type-Options", "nosniff");
	}
	if (*reply->allow)
		MHD_add_response_header(response, "Allow", reply->allow);
	if (reply->status == 401)
		MHD_add_response_header(response, "WWW-Authenticate", "Bearer");
	if (reply->status == 429)
		MHD_add_response_header(response, "Retry-After", "6");
	enum MHD_Result result = MHD_queue_response(r->connection, (unsigned)reply->status, response);
	MHD_destroy_response(response);
	return result;
}

static enum MHD_Result refuse(struct http_request *r, int status, int err, const char *message,
			      const char *hint)
{
	if (err == OXE_PERM)
		refusal_of_stranger(r->server->api);
	r->state = REQUEST_DONE;
	api_reply_error(&r->reply, status, err, message, hint);
	return reply_send(r);
}

/* ---- the web console ------------------------------------------------------------------------------------------------- */

static const struct console_file *console_file_find(const char *target)
{
	size_t len_bytes = strcspn(target, "?");
	for (const struct console_file *f = console_files; f->path; f++)
		if (strlen(f->path) == len_bytes && memcmp(f->path, target, len_bytes) == 0)
			return f;
	return NULL;
}

/* The files are the same for everybody and hold no data, so they need no token, and the reactor never hears of them. */
static enum MHD_Result console_file_send(struct http_request *r)
{
	const struct console_file *f = r->file;
	const char *encodings = header(r, "Accept-Encoding"), *cached = header(r, "If-None-Match");
	bool is_gzipped = encodings && strstr(encodings, "gzip"),
	     is_cached = cached && strstr(cached, f->etag);
	const char *const headers[][2] = {{"Content-Type", f->content_type},
					  {"ETag", f->etag},
					  {"Cache-Control", "no-cache"},
					  {"Vary", "Accept-Encoding"},
					  {"Content-Security-Policy", CONSOLE_POLICY},
					  {"Cross-Origin-Opener-Policy", "same-origin"},
					  {"Referrer-Policy", "same-origin"},
					  {"X-Content-Type-Options", "nosniff"}};
	struct MHD_Response *response = MHD_create_response_from_buffer(
		is_gzipped ? f->gzipped_bytes : f->plain_bytes,
		(void *)(uintptr_t)(is_gzipped ? f->gzipped : f->plain), MHD_RESPMEM_PERSISTENT);
	if (!response)
		return MHD_NO;
	for (size_t i = 0; i < ARRAY_COUNT(headers); i++)
		MHD_add_response_header(response, headers[i][0], headers[i][1]);
	if (is_gzipped)
		MHD_add_response_header(response, "Content-Encoding", "gzip");
	deadline_set(r->server, r->connection, READ_MAX_NS);
	enum MHD_Result result = MHD_queue_response(r->connection, is_cached ? 304 : 200, response);
	MHD_destroy_response(response);
	return result;
}

/* A browser presents a client certificate for any page, so only the console's own requests may pass. Another page cannot set these headers.
 * Sec-Fetch-Site holds through every proxy, but browsers send it only over HTTPS and to localhost. */
static bool is_from_other_origin(const struct http_request *r)
{
	const char *site = header(r, "Sec-Fetch-Site"), *origin = header(r, "Origin");
	if (site)
		return strcmp(site, "same-origin") != 0 && strcmp(site, "none") != 0;
	if (!origin)
		return false;
	const char *scheme_end = strstr(origin, "://"), *host = header(r, "Host"),
		   *forwarded = header(r, "X-Forwarded-Host");
	return !scheme_end || !((host && strcasecmp(scheme_end + 3, host) == 0) ||
				(forwarded && strcasecmp(scheme_end + 3, forwarded) == 0));
}

/* ---- requests -------------------------------------------------------------------------------------------------------- */

/* The earliest moment: the target as it came, before the library takes it apart. */
static void *on_target(void *ctx, const char *target, struct MHD_Connection *connection)
{
	struct http_request *r = mem_zalloc(sizeof(*r));
	r->daemon = ctx;
	r->server = r->daemon->server;
	r->connection = connection;
	r->target = mem_strdup(target);
	return r;
}

static void on_completed(void *ctx, struct MHD_Connection *connection, void **request,
			 enum MHD_RequestTerminationCode code)
{
	(void)ctx, (void)code;
	struct http_request *r = *request;
	if (!r)
		return;
	if (r->stream)
		rt_post(r->server->rt, stream_end, r->stream);
	deadline_set(r->server, connection, IDLE_TIMEOUT_S * NS_PER_S + READ_MAX_NS);
	atomic_fetch_sub(&r->server->body_bytes, r->body.len_bytes);
	text_free(&r->piece);
	api_reply_free(&r->reply);
	text_free(&r->body);
	free(r->target);
	free(r);
	*request = NULL;
}

/* Percent-encoding is undone by api.c, which knows where a name may hold a slash. */
static size_t on_unescape(void *ctx, struct MHD_Connection *connection, char *text)
{
	(void)ctx, (void)connection;
	return strlen(text);
}

/* What says how long a request is. */
struct framing {
	unsigned lengths, encodings;
	bool is_odd;
	uint64_t body_bytes;
};

static enum MHD_Result framing_look(void *ctx, enum MHD_ValueKind kind, const char *name, const char *value)
{
	(void)kind;
	struct framing *f = ctx;
	if (strcasecmp(name, "Content-Length") == 0) {
		size_t digits = value ? strspn(value, "0123456789") : 0;
		f->lengths++;
		f->is_odd |= !digits || digits > 18 || value[digits];
		f->body_bytes = digits ? strtoull(value, NULL, 10) : 0;
	} else if (strcasecmp(name, "Transfer-Encoding") == 0) {
		f->encodings++;
		f->is_odd |= !value || strcasecmp(value, "chunked") != 0;
	}
	return MHD_YES;
}

static enum MHD_Result unknown_refuse(struct http_request *r, enum guard_answer answer)
{
	if (answer == GUARD_LATER)
		return refuse(r, 429, OXE_PERM, "too many failed authentication attempts from this address",
			      "wait a minute, then retry with a valid token");
	return refuse(r, 401, OXE_PERM, "authentication failed: token missing or invalid",
		      "it may have expired or been revoked. Use a client certificate with a role, or create "
		      "a token on the daemon's host: oxbow "
		      "token create NAME --role read");
}

/* With the headers. Two who read the same bytes have to see the same requests in them: what leaves a doubt is refused. */
static enum MHD_Result request_begin(struct http_request *r, const char *method)
{
	struct framing f = {0};
	enum guard_answer answer = GUARD_PASSES;
	snprintf(r->method, sizeof(r->method), "%s", strcmp(method, "HEAD") == 0 ? "GET" : method);
	MHD_get_connection_values(r->connection, MHD_HEADER_KIND, framing_look, &f);
	if (r->daemon->is_remote && strcmp(r->method, "GET") == 0 && !f.is_odd && !f.body_bytes &&
	    !f.encodings && f.lengths <= 1)
		r->file = console_file_find(r->target);
	if (r->file)
		return MHD_YES;
	if (r->daemon->is_remote)
		answer = caller_remote(r);
	else
		caller_local(r);
	if (answer == GUARD_JWT) { /* the body waits, and this is called again with the reactor's verdict */
		r->state = REQUEST_PROVING;
		r->jwt = header(r, "Authorization") + strlen("Bearer ");
		MHD_suspend_connection(r->connection);
		rt_post(r->server->rt, prove_run, r);
		return MHD_YES;
	}
	if (answer != GUARD_PASSES)
		return unknown_refuse(r, answer);
	if (r->is_public && (f.encodings || f.body_bytes > PUBLIC_BODY_BYTES))
		return refuse(r, 413, OXE_TOOBIG,
			      "a request without credentials needs a Content-Length of at most 16 KiB", "");
	if (f.is_odd || f.lengths + f.encodings > 1)
		return refuse(r, 400, OXE_INVAL, "the length of the body is ambiguous",
			      "send one Content-Length header, or Transfer-Encoding: chunked");
	if (r->daemon->is_remote && is_from_other_origin(r))
		return refuse(r, 403, OXE_PERM, "requests from pages of another origin are not allowed",
			      "a proxy in front of the console must pass on the Host header, or set "
			      "X-Forwarded-Host");
	if (strlen(r->target) > API_TARGET_MAX_BYTES)
		return refuse(r, 414, OXE_INVAL, "the request line is longer than 4 KiB", "");
	if (f.body_bytes > DISCARD_MAX_BYTES)
		return refuse(r, 413, OXE_TOOBIG, BODY_TOO_LARGE_TEXT, "");
	r->declared_bytes = f.body_bytes;
	r->state = f.body_bytes > API_BODY_MAX_BYTES ? REQUEST_TOO_LARGE : REQUEST_READING;
	return MHD_YES;
}

/* A large body is the piece of an image. It gets all its memory at once, aligned for the disk, so it is not copied again. */
static void body_enlarge(struct http_request *r)
{
	const size_t capacity_bytes = u64_align_up(r->declared_bytes + 1, RT_IO_ALIGN);
	struct text large = {.data = mem_alloc_aligned(RT_IO_ALIGN, capacity_bytes),
			     .capacity_bytes = capacity_bytes};
	text_add_bytes(&large, r->body.data, r->body.len_bytes);
	text_free(&r->body);
	r->body = large;
}

/* A body that is too large is read and dropped so that the client gets to read why; but not for ever. */
static enum MHD_Result request_body(struct http_request *r, const char *data, size_t *len_bytes)
{
	size_t more = *len_bytes;
	*len_bytes = 0;
	if (r->body.len_bytes + more > API_BODY_MAX_BYTES)
		r->state = REQUEST_TOO_LARGE;
	if (r->state == REQUEST_READING) {
		if (r->body.len_bytes + more > LARGE_BODY_BYTES &&
		    r->body.capacity_bytes <= r->declared_bytes)
			body_enlarge(r);
		text_add_bytes(&r->body, data, more);
		if (atomic_fetch_add(&r->server->body_bytes, more) + more > budget_fit(BODIES_MAX_BYTES, 8))
			return MHD_NO; /* others hold it all: this one has to come again */
	} else {
		r->discarded_bytes += more;
	}
	return r->discarded_bytes > DISCARD_MAX_BYTES ? MHD_NO : MHD_YES;
}

static enum MHD_Result request_post(struct http_request *r)
{
	r->state = REQUEST_RUNNING;
	r->request_id = header(r, "Idempotency-Key");
	r->last_event_id = header(r, "Last-Event-ID");
	deadline_set(r->server, r->connection, 0);
	MHD_suspend_connection(r->connection);
	rt_post(r->server->rt, request_run, r);
	return MHD_YES;
}

/* Called with the headers, with each piece of the body, at its end, and again when resumed. */
static enum MHD_Result on_request(void *ctx, struct MHD_Connection *connection, const char *url,
				  const char *method, const char *version, const char *data,
				  size_t *len_bytes, void **request)
{
	(void)ctx, (void)connection, (void)url, (void)version;
	struct http_request *r = *request;
	if (r->state == REQUEST_DONE)
		return reply_send(r);
	if (r->state == REQUEST_PROVING && r->reply.status) {
		r->state = REQUEST_DONE;
		return reply_send(r);
	}
	if (!r->method[0] || r->state == REQUEST_PROVING)
		return request_begin(r, method);
	if (*len_bytes)
		return request_body(r, data, len_bytes);
	if (r->state == REQUEST_TOO_LARGE)
		return refuse(r, 413, OXE_TOOBIG, BODY_TOO_LARGE_TEXT, "");
	return r->file ? console_file_send(r) : request_post(r);
}

/* ---- accepting ------------------------------------------------------------------------------------------------------- */

static void log_socket_remade(void *arg)
{
	struct http_server *s = arg;
	LOG_WARN("api.socket_remade", "the API socket file was deleted and has been recreated",
		 F_STR("path", s->socket.path));
}

static void connection_give(struct http_daemon *d, int fd, const struct sockaddr_storage *peer,
			    socklen_t peer_len)
{
	struct http_server *s = d->server;
	char address[64];
	const uint64_t now_ns = clock_ns(CLOCK_MONOTONIC);
	pthread_mutex_lock(&s->lock);
	/* Connections can arrive faster than the library closes others. They wait in the listener's queue meanwhile. */
	for (unsigned waited_ms = 0; d->dropped_count == DROPPED_MAX && waited_ms < DROP_WAIT_MS;
	     waited_ms++) {
		pthread_mutex_unlock(&s->lock);
		poll(NULL, 0, 1);
		pthread_mutex_lock(&s->lock);
	}
	struct http_connection *c = connection_new(d, fd, http_peer_number((const struct sockaddr *)peer));
	const bool is_news = d->is_remote && (!c || d->dropped_count) && now_ns >= d->drop_log_ns;
	if (is_news)
		d->drop_log_ns = now_ns + DROP_LOG_NS;
	pthread_mutex_unlock(&s->lock);
	if (is_news) {
		http_peer_text((const struct sockaddr *)peer, address, sizeof(address));
		LOG_WARN("api.connections_dropped",
			 "the API has too many connections; those without credentials are closed first",
			 F_STR("peer", address));
	}
	if (!c) {
		close(fd);
		return;
	}
	if (MHD_add_connection(d->mhd, fd, (const struct sockaddr *)peer, peer_len) == MHD_YES)
		return;
	pthread_mutex_lock(&s->lock); /* the library has closed it */
	connection_free(c);
	pthread_mutex_unlock(&s->lock);
}

static void connection_accept(struct http_daemon *d, int listen_fd)
{
	struct sockaddr_storage peer = {0};
	socklen_t peer_len = sizeof(peer);
	int fd = accept4(listen_fd, (struct sockaddr *)&peer, &peer_len, SOCK_CLOEXEC | SOCK_NONBLOCK);
	if (fd >= 0)
		connection_give(d, fd, &peer, peer_len);
	else if (errno == EMFILE || errno == ENFILE)
		poll(NULL, 0, 100); /* no descriptor left: let others end */
}

/* Nobody connects through a file that is gone, so a second of silence is when to look. */
static void *accept_main(void *arg)
{
	struct http_server *s = arg;
	uint64_t looked_ns = 0;
	for (;;) {
		struct pollfd poll_fd = {.fd = s->socket.fd, .events = POLLIN};
		if (poll(&poll_fd, 1, SOCKET_LOOK_MS) > 0)
			connection_accept(&s->local, s->socket.fd);
		else if (http_unix_renew(&s->socket))
			rt_post(s->rt, log_socket_remade, s);
		if (clock_ns(CLOCK_MONOTONIC) - looked_ns > NS_PER_S) {
			connections_look(s);
			daemon_wake(&s->local);
			for (size_t i = 0; i < HTTP_SERVICES; i++)
				daemon_wake(&s->remote[i]);
			looked_ns = clock_ns(CLOCK_MONOTONIC);
		}
	}
	return NULL;
}

struct http_listener {
	struct http_daemon *daemon;
	int fd;
	char bound[160];
};

/* ---- start ----------------------------------------------------------------------------------------------------------- */

/* Signals are the main thread's; and a thread has the priority of the one that made it. */
static void thread_settle(void)
{
	sigset_t all;
	sigfillset(&all);
	pthread_sigmask(SIG_SETMASK, &all, NULL);
	setpriority(PRIO_PROCESS, 0, THREADS_NICE);
}

#define OPTIONS_MAX 8

static void *daemon_start(struct http_daemon *d, const struct http_tls_texts *tls)
{
	struct MHD_OptionItem options[OPTIONS_MAX] = {0};
	unsigned count = 0, flags = MHD_USE_EPOLL_INTERNAL_THREAD | MHD_ALLOW_SUSPEND_RESUME | MHD_USE_ITC |
				    MHD_USE_NO_LISTEN_SOCKET;
	if (tls) {
		flags |= MHD_USE_TLS;
		options[count++] = (struct MHD_OptionItem){MHD_OPTION_HTTPS_MEM_CERT, 0, tls->certificate};
		options[count++] = (struct MHD_OptionItem){MHD_OPTION_HTTPS_MEM_KEY, 0, tls->key};
		options[count++] = (struct MHD_OptionItem){
			MHD_OPTION_HTTPS_PRIORITIES, 0,
			(void *)(uintptr_t) "NORMAL:-VERS-ALL:+VERS-TLS1.3:+VERS-TLS1.2"};
	}
	if (tls && tls->client_ca)
		options[count++] = (struct MHD_OptionItem){MHD_OPTION_HTTPS_MEM_TRUST, 0, tls->client_ca};
	options[count] = (struct MHD_OptionItem){MHD_OPTION_END, 0, NULL};
	return MHD_start_daemon(flags, 0, NULL, NULL, on_request, d, MHD_OPTION_URI_LOG_CALLBACK, on_target,
				d, MHD_OPTION_NOTIFY_COMPLETED, on_completed, NULL,
				MHD_OPTION_UNESCAPE_CALLBACK, on_unescape, NULL, MHD_OPTION_NOTIFY_CONNECTION,
				on_connection, d, MHD_OPTION_CONNECTION_LIMIT,
				(unsigned)(2 * CONNECTIONS_MAX), MHD_OPTION_CONNECTION_TIMEOUT,
				(unsigned)IDLE_TIMEOUT_S, MHD_OPTION_CONNECTION_MEMORY_LIMIT,
				(size_t)CONNECTION_MEMORY, MHD_OPTION_ARRAY, options, MHD_OPTION_END);
}

struct starting {
	struct http_daemon *daemon;
	const struct http_tls_texts *tls;
};

static void *starter_main(void *arg)
{
	const struct starting *s = arg;
	thread_settle();
	s->daemon->mhd = daemon_start(s->daemon, s->tls);
	if (s->daemon->mhd && !s->daemon->is_remote &&
	    pthread_create(&s->daemon->server->accept_thread, NULL, accept_main, s->daemon->server) != 0)
		s->daemon->mhd = NULL;
	return NULL;
}

/* By a thread that has settled. */
static int daemon_begin(struct http_daemon *d, const struct http_tls_texts *tls)
{
	struct starting starting = {d, tls};
	pthread_t starter;
	int os_errno = pthread_create(&starter, NULL, starter_main, &starting);
	if (os_errno)
		return err_from_errno(os_errno);
	pthread_join(starter, NULL);
	return d->mhd ? 0 : OXE_NOMEM;
}

int http_server_start(struct rt *rt, struct api *api, const char *path, struct http_server **out)
{
	struct http_server *s = mem_zalloc(sizeof(*s));
	s->rt = rt;
	s->api = api;
	s->local.server = s;
	for (size_t i = 0; i < HTTP_SERVICES; i++)
		s->remote[i] = (struct http_daemon){.server = s, .is_remote = true};
	pthread_mutex_init(&s->lock, NULL);
	list_init(&s->connections);
	int err = http_unix_open(&s->socket, path);
	if (!err)
		err = daemon_begin(&s->local, NULL);
	if (err) {
		if (s->socket.fd >= 0)
			close(s->socket.fd);
		free(s);
		return err;
	}
	*out = s;
	return 0;
}

int http_server_remote(struct http_server *s, enum http_service service, const struct http_tls_files *tls,
		       const char **file)
{
	struct http_daemon *d = &s->remote[service];
	int err = tls->certificate ? http_tls_load(tls, &d->texts, file) : 0;
	if (err)
		return err;
	*file = NULL;
	d->is_tls = tls->certificate != NULL;
	return daemon_begin(d, d->is_tls ? &d->texts : NULL);
}

int http_server_tls_reload(struct http_server *s, enum http_service service, const struct http_tls_files *tls,
			   const char **file)
{
	struct http_tls_credentials *loaded;
	int err = http_tls_credentials_load(tls, &loaded, file);
	if (err)
		return err;
	pthread_mutex_lock(&s->lock);
	http_tls_credentials_put(s->remote[service].credentials);
	s->remote[service].credentials = loaded;
	pthread_mutex_unlock(&s->lock);
	return 0;
}

static void *listener_main(void *arg)
{
	const struct http_listener *l = arg;
	thread_settle();
	for (;;)
		connection_accept(l->daemon, l->fd);
	return NULL;
}

int http_server_listen(struct http_server *s, enum http_service service, const char *address,
		       const char **bound)
{
	struct http_listener *l = mem_zalloc(sizeof(*l));
	pthread_t thread;
	l->daemon = &s->remote[service];
	int err = http_tcp_open(address, &l->fd, l->bound, sizeof(l->bound));
	if (!err && pthread_create(&thread, NULL, listener_main, l) != 0) {
		close(l->fd);
		err = OXE_NOMEM;
	}
	if (err) {
		free(l);
		return err;
	}
	pthread_detach(thread);
	*bound = l->bound;
	return 0;
}

void http_server_tokens(struct http_server *s, const struct tokens *tokens)
{
	pthread_mutex_lock(&s->lock);
	guard_tokens(&s->guard, tokens);
	pthread_mutex_unlock(&s->lock);
}
