/*
 * share_relay.c: carries NFS between a node's kernel and the server, wherever that is. See share.h.
 *
 * Between nodes it is TLS 1.3 with a pre-shared key, whose identity is "VOLUME-ID NODE-ID". The daemon has such a key for each node that mounts the volume.
 *
 * The kernel waits longer after each connection that fails. So while there is no server, the relay keeps the kernel's connection open and reads nothing.
 */
#include "csi_server/share.h"

#include "base/log.h"
#include "csi_server/rpc_drain.h"

#include <errno.h>
#include <netdb.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <openssl/err.h>
#include <openssl/ssl.h>
#include <poll.h>
#include <pthread.h>
#include <signal.h>
#include <stdio.h>
#include <sys/prctl.h>
#include <sys/resource.h>
#include <sys/socket.h>
#include <unistd.h>

#define CONNECT_MS     2000
#define HANDSHAKE_MS   5000
#define LOOK_MS	       200 /* how soon a connection notices that it should end */
#define DRAIN_LOOK_MS  10
#define REDIAL_MS      50
#define DISK_FRESH_MS  1000
#define BUFFER_BYTES   (64 * KiB)
#define KEY_BYTES      32
#define HANDSHAKES_MAX 64
#define GUESTS_MAX     1024 /* connections from other nodes, to all servers of this one */

struct end {
	int fd;
	SSL *tls;      /* NULL: plain */
	short events;  /* what it waits for */
	bool is_ready; /* a read may find something */
};

/* One connection, from a client to the server. */
struct link {
	struct share *share;
	struct end client, server;
	char node_id[UUID_TEXT_LEN + 1]; /* the client's */
	char key[2 * KEY_BYTES + 1];
	char server_id[UUID_TEXT_LEN + 1]; /* "": the server is here */
	uint64_t generation;		   /* of the other node's lease */
	bool is_guest;			   /* the client is another node */
	struct rpc_drain drain;
};

static atomic_uint handshakes, guests;

/* ---- sockets ---- */

static void relay_thread_begin(void)
{
	sigset_t signals;
	sigemptyset(&signals);
	sigaddset(&signals, SIGPIPE);
	/* Their handler waits for this thread. */
	sigaddset(&signals, SIGTERM);
	sigaddset(&signals, SIGINT);
	pthread_sigmask(SIG_BLOCK, &signals, NULL);
	/* Dirty NFS pages are cleaned through this thread, so it must not wait for that when memory is short. */
	prctl(PR_SET_IO_FLUSHER, 1, 0, 0, 0);
}

static void socket_tune(int fd)
{
	static const int options[][3] = {
		{IPPROTO_TCP, TCP_NODELAY, 1},	 {SOL_SOCKET, SO_KEEPALIVE, 1},
		{IPPROTO_TCP, TCP_KEEPIDLE, 10}, {IPPROTO_TCP, TCP_KEEPINTVL, 5},
		{IPPROTO_TCP, TCP_KEEPCNT, 3},	 {IPPROTO_TCP, TCP_USER_TIMEOUT, 30000}};
	for (size_t i = 0; i < ARRAY_COUNT(options); i++)
		setsockopt(fd, options[i][0], options[i][1], &options[i][2], sizeof(int));
}

static int close_failed(int fd)
{
	int cause = errno;
	if (fd >= 0)
		close(fd);
	errno = cause;
	return -1;
}

/* These two take a socket, which may be -1, and return it; or -1 and errno. */
static int socket_connect(int fd, const struct sockaddr *address, socklen_t len)
{
	const struct timeval limit = {.tv_sec = CONNECT_MS / 1000};
	if (fd < 0 || setsockopt(fd, SOL_SOCKET, SO_SNDTIMEO, &limit, sizeof(limit)) != 0 ||
	    connect(fd, address, len) != 0) {
		errno = errno == EINPROGRESS ? ETIMEDOUT : errno;
		return close_failed(fd);
	}
	socket_tune(fd);
	return fd;
}

static int socket_listen(int fd, const struct sockaddr *address, socklen_t len)
{
	if (fd < 0 || setsockopt(fd, SOL_SOCKET, SO_REUSEADDR, &(int){1}, sizeof(int)) != 0 ||
	    bind(fd, address, len) != 0 || listen(fd, 128) != 0)
		return close_failed(fd);
	return fd;
}

typedef int socket_fn(int fd, const struct sockaddr *address, socklen_t len);

static int socket_inside(const struct share *s, uint16_t port, socket_fn *fn)
{
	const struct sockaddr_in address = {
		.sin_family = AF_INET, .sin_port = htons(port), .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
	return fn(share_socket(s), (const struct sockaddr *)&address, sizeof(address));
}

static int socket_outside(const char *text, socket_fn *fn)
{
	const struct addrinfo hints = {.ai_socktype = SOCK_STREAM, .ai_flags = AI_NUMERICSERV};
	struct net_address address;
	struct addrinfo *found;
	char port[8];
	bool is_address = address_read(text, (struct address_form){0}, &address) == 0;
	snprintf(port, sizeof(port), "%u", is_address ? address.port : 0);
	if (!is_address || getaddrinfo(address.host, port, &hints, &found) != 0) {
		errno = EADDRNOTAVAIL;
		return -1;
	}
	int fd = fn(socket(found->ai_family, SOCK_STREAM | SOCK_CLOEXEC, 0), found->ai_addr,
		    found->ai_addrlen);
	freeaddrinfo(found);
	return fd;
}

int share_relay_open(const struct share *s)
{
	return socket_inside(s, SHARE_RELAY_PORT, socket_listen);
}

int share_server_connect(const struct share *s)
{
	return socket_inside(s, SHARE_SERVER_PORT, socket_connect);
}

int share_probe(const char *address)
{
	int fd = socket_outside(address, socket_connect);
	if (fd < 0)
		return errno;
	close(fd);
	return 0;
}

static void end_close(struct end *e)
{
	SSL_free(e->tls);
	if (e->fd >= 0)
		close(e->fd);
	*e = (struct end){.fd = -1};
}

/* What a call to OpenSSL came to: its result if that is positive, 0 if it has to wait, -1 if the connection has ended. */
static int tls_outcome(struct end *e, int result)
{
	int error = result > 0 ? SSL_ERROR_NONE : SSL_get_error(e->tls, result);
	ERR_clear_error();
	e->events |= error == SSL_ERROR_WANT_READ ? POLLIN : error == SSL_ERROR_WANT_WRITE ? POLLOUT : 0;
	return result > 0 ? result : error == SSL_ERROR_WANT_READ || error == SSL_ERROR_WANT_WRITE ? 0 : -1;
}

/* Returns as tls_outcome. */
static int end_move(struct end *e, short way, uint8_t *data, int len)
{
	if (e->tls)
		return tls_outcome(e, way == POLLIN ? SSL_read(e->tls, data, len)
						    : SSL_write(e->tls, data, len));
	ssize_t n = way == POLLIN ? recv(e->fd, data, (size_t)len, MSG_DONTWAIT)
				  : send(e->fd, data, (size_t)len, MSG_DONTWAIT);
	if (n >= 0 || errno != EAGAIN)
		return n > 0 ? (int)n : -1;
	e->events |= way;
	return 0;
}

/* ---- carrying ---- */

/* Under the lock. */
static bool is_refused(const struct share *s)
{
	return s->gives_up || js_true(js_get(share_client(s, "this_node_id"), "is_revoked"));
}

/* Under the lock. NULL: that node may not mount the share. */
static const char *key_of(const struct share *s, const char *node_id)
{
	const struct js *client = csi_element(js_get(s->view, "clients"), "node_id", node_id);
	return client && !js_true(js_get(client, "is_revoked")) ? csi_field(client, "key") : NULL;
}

static bool link_is_wanted(const struct link *l)
{
	const struct share *s = l->share;
	shares_lock();
	bool is_wanted =
		l->is_guest ? key_of(s, l->node_id) != NULL : s->phase != SHARE_STOPPING && !is_refused(s);
	/* Only a later lease ends it: a metastore that was restored or lost may show an earlier one. */
	uint64_t generation = csi_number(s->view, "generation");
	if (*l->server_id)
		is_wanted &= generation < l->generation ||
			     (generation == l->generation && *csi_field(s->view, "server_id"));
	else
		is_wanted &= s->is_serving;
	shares_unlock();
	return is_wanted;
}

/* A server that was fenced while it was cut off would answer from its cache, or with the I/O errors of its dead device. Its clients must get
 * neither, and ask the successor instead. So an answer passes only if the volume could be read within the last second. */
static bool disk_answers(struct share *s)
{
	alignas(4096) uint8_t block[4096];
	int64_t began_ms = csi_now_ms();
	shares_lock();
	bool is_serving = s->is_serving, is_due = is_serving && began_ms - s->disk_read_ms >= DISK_FRESH_MS;
	s->disk_reads += is_due; /* keeps disk_fd open */
	shares_unlock();
	if (!is_due)
		return is_serving;
	bool is_read = pread(s->disk_fd, block, sizeof(block), 0) == sizeof(block);
	s->disk_reads--;
	shares_lock();
	if (is_read) {
		s->disk_read_ms = began_ms;
	} else if (s->is_serving) {
		s->is_serving = false;
		s->has_disk_failed = true;
	}
	shares_unlock();
	return is_read;
}

/* One direction of a link. */
struct flow {
	struct end *from, *to;
	int start, end; /* of what is still to be sent */
	uint8_t *data;
};

/* Reads once if the buffer is empty, and writes once. False: the link has ended. */
static bool flow_advance(struct link *l, struct flow *f)
{
	const bool is_from_server = f->from == &l->server;
	if (f->start == f->end) {
		f->start = f->end = 0;
		if (is_from_server && rpc_drain_probe(&l->drain, f->data)) {
			f->end = RPC_PROBE_BYTES;
		} else if (f->from->is_ready) {
			f->end = end_move(f->from, POLLIN, f->data, BUFFER_BYTES);
			if (f->end < 0 ||
			    (f->end && is_from_server && !*l->server_id && !disk_answers(l->share)))
				return false;
			f->from->is_ready = f->end && f->from->tls && SSL_has_pending(f->from->tls);
			if (is_from_server)
				rpc_drain_from_server(&l->drain, f->data, (size_t)f->end);
			else
				f->end = (int)rpc_drain_from_client(&l->drain, f->data, (size_t)f->end);
		}
	}
	const int sent = f->end ? end_move(f->to, POLLOUT, f->data + f->start, f->end - f->start) : 0;
	f->start += sent;
	if (f->start == f->end)
		f->from->events |= POLLIN;
	else if (sent)
		f->to->events |= POLLOUT;
	return sent >= 0;
}

static void link_carry(struct link *l)
{
	struct flow flows[2] = {{&l->client, &l->server, .data = mem_alloc(BUFFER_BYTES)},
				{&l->server, &l->client, .data = mem_alloc(BUFFER_BYTES)}};
	l->client.is_ready = l->server.is_ready = true; /* the handshake may have read ahead */
	l->share->links++; /* before the first look at `drains`, so that no drain misses this link */
	for (int64_t look_ms = 0;;) {
		if (l->share->drains)
			rpc_drain_begin(&l->drain);
		l->client.events = l->server.events = 0;
		if (!flow_advance(l, &flows[0]) || !flow_advance(l, &flows[1]) ||
		    l->drain.phase == RPC_DRAINED)
			break;

		int wait_ms = l->drain.phase == RPC_DROPPING ? DRAIN_LOOK_MS : LOOK_MS;
		for (const struct flow *f = flows; f < flows + 2; f++)
			if (f->start == f->end && f->from->is_ready)
				wait_ms = 0;
		struct pollfd fds[2] = {{l->client.fd, l->client.events, 0},
					{l->server.fd, l->server.events, 0}};
		poll(fds, 2, wait_ms);
		if ((fds[0].revents | fds[1].revents) & (POLLERR | POLLHUP))
			break;
		l->client.is_ready |= fds[0].revents != 0;
		l->server.is_ready |= fds[1].revents != 0;
		if (csi_now_ms() >= look_ms) {
			if (!link_is_wanted(l))
				break;
			look_ms = csi_now_ms() + LOOK_MS;
		}
	}
	l->share->links--;
	free(flows[0].data);
	free(flows[1].data);
}

bool share_drain_await(const struct share *s, int64_t deadline_ms)
{
	while (s->links && csi_now_ms() < deadline_ms)
		poll(NULL, 0, DRAIN_LOOK_MS);
	return !s->links;
}

/* ---- TLS ---- */

static unsigned key_decode(const char *hex, unsigned char *key, unsigned max_bytes)
{
	size_t len = 0;
	return OPENSSL_hexstr2buf_ex(key, max_bytes, &len, hex, '\0') && len == KEY_BYTES ? KEY_BYTES : 0;
}

static unsigned key_offer(SSL *tls, const char *hint, char *identity, unsigned identity_max_bytes,
			  unsigned char *key, unsigned key_max_bytes)
{
	const struct link *l = SSL_get_app_data(tls);
	(void)hint;
	snprintf(identity, identity_max_bytes, "%s %s", l->share->volume_id, l->node_id);
	return key_decode(l->key, key, key_max_bytes);
}

/* The server is connected to here, so that a handshake which succeeds tells the other node that there is one. */
static unsigned key_find(SSL *tls, const char *identity, unsigned char *key, unsigned key_max_bytes)
{
	struct link *l = SSL_get_app_data(tls);
	char volume_id[UUID_TEXT_LEN + 1];
	if (l->share || strlen(identity) != 2 * UUID_TEXT_LEN + 1)
		return 0;
	snprintf(volume_id, sizeof(volume_id), "%.*s", UUID_TEXT_LEN, identity);
	snprintf(l->node_id, sizeof(l->node_id), "%s", identity + UUID_TEXT_LEN + 1);
	shares_lock();
	struct share *s = share_find(volume_id);
	if (s && s->is_serving && !s->drains && key_of(s, l->node_id)) {
		snprintf(l->key, sizeof(l->key), "%s", key_of(s, l->node_id));
		l->share = s;
		s->threads++;
	}
	shares_unlock();
	l->server.fd = l->share ? share_server_connect(s) : -1;
	return l->server.fd >= 0 ? key_decode(l->key, key, key_max_bytes) : 0;
}

static SSL_CTX *context;

/* No certificate is offered or trusted, and no ticket is issued, so only the key can complete a handshake. */
static void context_make(void)
{
	context = SSL_CTX_new(TLS_method());
	if (!context)
		return;
	SSL_CTX_set_min_proto_version(context, TLS1_3_VERSION);
	SSL_CTX_set_ciphersuites(context, "TLS_AES_128_GCM_SHA256");
	SSL_CTX_set_num_tickets(context, 0);
	SSL_CTX_set_read_ahead(context, 1);
	SSL_CTX_set_psk_client_callback(context, key_offer);
	SSL_CTX_set_psk_server_callback(context, key_find);
}

static bool handshake(struct link *l, struct end *e)
{
	static pthread_once_t once = PTHREAD_ONCE_INIT;
	pthread_once(&once, context_make);
	e->tls = context ? SSL_new(context) : NULL;
	if (!e->tls || !BIO_socket_nbio(e->fd, 1) || !SSL_set_fd(e->tls, e->fd))
		return false;
	SSL_set_app_data(e->tls, l);
	SSL_set_verify(e->tls, l->is_guest ? SSL_VERIFY_NONE : SSL_VERIFY_PEER, NULL);
	for (int64_t deadline_ms = csi_now_ms() + HANDSHAKE_MS; csi_now_ms() < deadline_ms;) {
		e->events = 0;
		int outcome = tls_outcome(e, l->is_guest ? SSL_accept(e->tls) : SSL_connect(e->tls));
		if (outcome)
			return outcome > 0 && SSL_session_reused(e->tls);
		poll(&(struct pollfd){e->fd, e->events, 0}, 1, LOOK_MS);
	}
	return false;
}

/* ---- the server's side ---- */

static void *guest_main(void *link)
{
	struct link *l = link;
	socket_tune(l->client.fd);
	bool is_admitted = handshake(l, &l->client);
	handshakes--;
	if (is_admitted)
		link_carry(l);
	end_close(&l->client);
	end_close(&l->server);
	if (l->share)
		share_thread_end(l->share);
	free(l);
	guests--;
	return NULL;
}

static void *listener_main(void *listener)
{
	relay_thread_begin(); /* for the threads that it starts */
	for (;;) {
		int fd = accept4(*(int *)listener, NULL, NULL, SOCK_CLOEXEC);
		if (fd < 0) {
			poll(NULL, 0, REDIAL_MS);
			continue;
		}
		struct link *l = mem_alloc(sizeof(*l));
		*l = (struct link){.client.fd = fd, .server.fd = -1, .is_guest = true};
		handshakes++;
		guests++;
		if (handshakes <= HANDSHAKES_MAX && guests <= GUESTS_MAX &&
		    shares_thread_start(guest_main, l))
			continue;
		handshakes--;
		guests--;
		close(fd);
		free(l);
	}
	return NULL;
}

const char *shares_listen(struct csi_call *c)
{
	static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER;
	static char text[ADDRESS_TEXT_SIZE];
	static atomic_bool is_listening;
	static int listener;
	struct rlimit files;
	if (is_listening)
		return text;
	struct net_address address = shares_address;
	if (!*address.host &&
	    address_read(csi_field(csi_node_here(c), "address"), (struct address_form){0}, &address) != 0)
		return "";
	address.port = shares_address.port;

	pthread_mutex_lock(&lock);
	if (!is_listening) {
		listener = socket_outside(address_format(&address, "tcp:", text), socket_listen);
		is_listening = listener >= 0 && shares_thread_start(listener_main, &listener);
		if (!is_listening)
			csi_fail(c, CSI_PRECONDITION,
				 "cannot listen for other nodes' NFS clients at %s: %s; choose another port "
				 "with "
				 "--share-listen, or the chart's network.sharePort",
				 text, strerror(errno));
		if (!is_listening)
			close_failed(listener);
	}
	pthread_mutex_unlock(&lock);
	if (getrlimit(RLIMIT_NOFILE, &files) == 0 && files.rlim_cur < 4UL * GUESTS_MAX) {
		files.rlim_cur = u64_min(4UL * GUESTS_MAX, files.rlim_max);
		setrlimit(RLIMIT_NOFILE, &files);
	}
	return c->code ? "" : text;
}

/* ---- the client's side ---- */

/* A hard mount waits for ever, and a process that waits to write cannot be killed. So once no server is to answer any more, each call gets
 * SYSTEM_ERR (RFC 5531), which the kernel reports as EIO. The kernel sends each call as one fragment. */
static void calls_refuse(struct share *s, int fd)
{
	for (;;) {
		uint32_t call[3]; /* length, id, kind */
		shares_lock();
		bool goes_on = is_refused(s) && s->phase != SHARE_STOPPING;
		shares_unlock();
		if (goes_on && poll(&(struct pollfd){fd, POLLIN, 0}, 1, LOOK_MS) <= 0)
			continue;
		if (!goes_on || recv(fd, call, sizeof(call), MSG_WAITALL) != sizeof(call))
			return;
		for (ssize_t left = (ssize_t)(ntohl(call[0]) & INT32_MAX) - 8, n; left > 0; left -= n)
			if ((n = recv(fd, NULL, (size_t)left, MSG_TRUNC)) <= 0)
				return;
		const uint32_t reply[] = {htonl(1u << 31 | 24), call[1], htonl(1), 0, 0, 0, htonl(5)};
		if (call[2] == 0 && send(fd, reply, sizeof(reply), 0) != sizeof(reply))
			return;
	}
}

/* Waits for a server, and connects l->server to it. False: the share stops, or its calls are refused. */
static bool server_dial(struct link *l)
{
	struct share *s = l->share;
	char address[ADDRESS_TEXT_SIZE];
	for (int64_t began_ms = csi_now_ms();; end_close(&l->server)) {
		shares_lock();
		const char *node_id = csi_field(s->view, "this_node_id"),
			   *server_id = csi_field(s->view, "server_id");
		bool is_over = s->phase == SHARE_STOPPING || is_refused(s), is_here = s->is_serving;
		bool is_elsewhere = !is_here && key_of(s, node_id) && strcmp(server_id, node_id) != 0;
		snprintf(address, sizeof(address), "%s", csi_field(share_client(s, "server_id"), "address"));
		snprintf(l->node_id, sizeof(l->node_id), "%s", node_id);
		snprintf(l->server_id, sizeof(l->server_id), "%s", is_elsewhere ? server_id : "");
		snprintf(l->key, sizeof(l->key), "%s", is_elsewhere ? key_of(s, node_id) : "");
		l->generation = csi_number(s->view, "generation");
		shares_unlock();
		if (is_over)
			return false;
		if (!s->drains && (is_here || (is_elsewhere && *address)))
			l->server.fd =
				is_here ? share_server_connect(s) : socket_outside(address, socket_connect);
		if (l->server.fd >= 0 && (is_here || handshake(l, &l->server)))
			return true;
		if (l->server.fd >= 0 && csi_now_ms() - began_ms > HANDSHAKE_MS)
			share_fail(s, CSI_UNAVAILABLE,
				   "the driver at %s does not serve the volume to this node yet: see its log",
				   address);
		poll(NULL, 0, csi_now_ms() - began_ms < 30000 ? REDIAL_MS : 1000);
	}
}

static void connected_set(struct share *s, bool is_connected)
{
	shares_lock();
	s->is_connected = is_connected;
	s->wants_ping |= !is_connected;
	shares_unlock_changed();
}

void *share_relay_main(void *share)
{
	struct share *s = share;
	relay_thread_begin();
	for (;;) {
		shares_lock();
		bool is_over = s->phase == SHARE_STOPPING;
		shares_unlock();
		if (is_over)
			break;
		struct link l = {.share = s, .client.fd = -1, .server.fd = -1};
		if (poll(&(struct pollfd){s->relay_fd, POLLIN, 0}, 1, LOOK_MS) <= 0 ||
		    (l.client.fd = accept4(s->relay_fd, NULL, NULL, SOCK_CLOEXEC)) < 0)
			continue;
		setsockopt(l.client.fd, IPPROTO_TCP, TCP_NODELAY, &(int){1}, sizeof(int));
		if (server_dial(&l)) {
			connected_set(s, true);
			link_carry(&l);
		} else {
			calls_refuse(s, l.client.fd);
		}
		end_close(&l.client);
		end_close(&l.server);
		connected_set(s, false);
	}
	share_thread_end(s);
	return NULL;
}
