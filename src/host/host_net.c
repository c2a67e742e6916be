/*
 * host_net.c: stream sockets, unix and TCP.
 *
 * Sends and receives go through the ring, so that those of a turn share its one system call. Only a reactor with little to do sends a short
 * message directly. Sockets stay in blocking mode, because the ring waits for those and returns EAGAIN for others.
 *
 * A reactor without a ring waits for readiness and then makes the call itself (host_epoll.c).
 *
 * A connection has nothing in a ring between two calls, so each call uses the ring of the reactor that makes it.
 *
 * Accepting is one at a time, when rt_accept() asks: connections nobody asked for yet wait in the kernel's backlog, which is
 * bounded and pushes back, rather than in a queue of ours.
 *
 * The ring never holds a listening socket. What a ring holds outlives a killed process: a kernel thread takes the ring apart
 * later, and a socket that it held listens until then, answers the successor's question whether anybody is there with yes,
 * and keeps its TCP port. So each listener has a gate, an epoll descriptor that watches the socket without holding it; the
 * ring waits at the gate, and the socket is closed with the process, before anybody is told that it died.
 */
#include "host/host_internal.h"

#include "base/budget.h"

#include "base/log.h"
#include "host/host_addr.h"
#include "host/host_peer.h"
#include "host/host_survivor.h"

#include <linux/sockios.h>
#include <netinet/tcp.h>
#include <poll.h>
#include <stdio.h>
#include <sys/epoll.h>
#include <sys/ioctl.h>
#include <sys/stat.h>
#include <unistd.h>

#define BACKLOG		  1024
#define SEND_PARTS	  128 /* of one ring entry */
#define DIRECT_BYTES_MAX  (16 * KiB)
#define DIRECT_REAPED_MAX 4u  /* completions in this turn */
#define PART_MAX_BYTES	  GiB /* of one ring entry, whose length has 32 bits */

/* What a unix socket holds that its peer has not read. The 208 KiB it has by default are one reply of 128 KiB: sender and reader
 * then wait for each other, twice a reply. With this, sequential reads of 128 KiB over NBD cost up to a quarter less of the server's
 * time; four times as much gained nothing more. */
#define UNIX_SEND_BYTES ((int)(512 * KiB))

static_assert(sizeof(struct rt_iovec) == sizeof(struct iovec) &&
		      offsetof(struct rt_iovec, len_bytes) == offsetof(struct iovec, iov_len),
	      "our parts are the kernel's");

/* ---- connections --------------------------------------------------------------------------------------------------- */

struct host_conn {
	struct rt_conn conn;
	int fd;
	_Atomic bool shut; /* any reactor may shut a connection down */
	bool is_unix, receiving, sending;
	uint64_t direct_turn; /* in which it last sent without the ring */
	bool is_shared;	      /* with the survivor: host_survivor.h */
	char peer[ADDR_TEXT_SIZE], local[ADDR_TEXT_SIZE];
};

static struct host_conn *conn_of(struct rt_conn *c)
{
	return container_of(c, struct host_conn, conn);
}

static void peer_describe(int fd, char text[ADDR_TEXT_SIZE])
{
	struct host_addr addr = {.len_bytes = sizeof(addr) - offsetof(struct host_addr, any)};
	struct ucred cred = {0};
	socklen_t cred_bytes = sizeof(cred);
	char full[ADDR_TEXT_SIZE];
	snprintf(text, ADDR_TEXT_SIZE, "gone");
	if (getpeername(fd, &addr.any, &addr.len_bytes))
		return;
	if (addr_is_unix(&addr)) {
		if (getsockopt(fd, SOL_SOCKET, SO_PEERCRED, &cred, &cred_bytes) == 0)
			snprintf(text, ADDR_TEXT_SIZE, "unix:pid=%d,uid=%u", cred.pid, cred.uid);
		return;
	}
	addr_format(&addr, full);
	snprintf(text, ADDR_TEXT_SIZE, "%s", full + strlen("tcp:"));
}

static void local_describe(int fd, char text[ADDR_TEXT_SIZE])
{
	struct host_addr addr = {.len_bytes = sizeof(addr) - offsetof(struct host_addr, any)};
	text[0] = '\0';
	if (getsockname(fd, &addr.any, &addr.len_bytes) == 0 && !addr_is_unix(&addr))
		addr_format(&addr, text);
}

static bool socket_is_unix(int fd)
{
	int domain = 0;
	socklen_t len_bytes = sizeof(domain);
	return getsockopt(fd, SOL_SOCKET, SO_DOMAIN, &domain, &len_bytes) == 0 && domain == AF_UNIX;
}

/* Beyond the system's limit if we may, else up to it. TCP finds a good size by itself, and fixing one would end that. */
static void send_buffer_widen(int fd)
{
	int bytes = UNIX_SEND_BYTES;
	if (setsockopt(fd, SOL_SOCKET, SO_SNDBUFFORCE, &bytes, sizeof(bytes)))
		setsockopt(fd, SOL_SOCKET, SO_SNDBUF, &bytes, sizeof(bytes));
}

#define FULL_QUIET_NS (10 * NS_PER_S)

/* The descriptors beyond the limit are for what is not a connection of ours: the API, the metastore, disks. */
static bool connection_fits(struct rt *rt)
{
	struct host *h = host_control(rt);
	uint64_t now_ns = rt_now_ns(rt);
	if (h->connections < h->connections_max)
		return true;
	h->connections_refused++;
	h->refusing_until_ns = now_ns + FULL_QUIET_NS;
	if (now_ns < h->full_quiet_until_ns)
		return false;
	h->full_quiet_until_ns = now_ns + FULL_QUIET_NS;
	LOG_WARN("daemon.connections_full",
		 "refused a connection: the node's connection limit is reached; raise the daemon's "
		 "LimitNOFILE "
		 "or memory",
		 F_U64("limit", h->connections_max));
	return false;
}

/* A peer that gave up during an outage would keep its connection for ever. An idle connection survives
 * an outage for 15 minutes, about as long as a busy one. */
static void tcp_options_set(int fd)
{
	const int on = 1, interval_s = 60, probes = 15;
	setsockopt(fd, IPPROTO_TCP, TCP_NODELAY, &on, sizeof(on));
	setsockopt(fd, IPPROTO_TCP, TCP_KEEPIDLE, &interval_s, sizeof(interval_s));
	setsockopt(fd, IPPROTO_TCP, TCP_KEEPINTVL, &interval_s, sizeof(interval_s));
	setsockopt(fd, IPPROTO_TCP, TCP_KEEPCNT, &probes, sizeof(probes));
	setsockopt(fd, SOL_SOCKET, SO_KEEPALIVE, &on, sizeof(on));
}

void host_conn_silence_limit_set(struct rt_conn *conn, uint64_t silence_ns)
{
	const int fd = conn_of(conn)->fd, interval_s = (int)u64_max(silence_ns / NS_PER_S / 10, 1);
	const unsigned limit_ms = (unsigned)(silence_ns / NS_PER_MS);
	setsockopt(fd, IPPROTO_TCP, TCP_KEEPIDLE, &interval_s, sizeof(interval_s));
	setsockopt(fd, IPPROTO_TCP, TCP_KEEPINTVL, &interval_s, sizeof(interval_s));
	setsockopt(fd, IPPROTO_TCP, TCP_USER_TIMEOUT, &limit_ms,
		   sizeof(limit_ms)); /* overrides TCP_KEEPCNT */
}

static struct rt_conn *conn_new(struct rt *rt, int fd)
{
	struct host_conn *c = mem_alloc(sizeof(*c));
	*c = (struct host_conn){.conn = {.rt = rt}, .fd = fd, .is_unix = socket_is_unix(fd)};
	if (c->is_unix)
		send_buffer_widen(fd);
	else
		tcp_options_set(fd);
	peer_describe(fd, c->peer);
	local_describe(fd, c->local);
	host_control(rt)->open_objects++;
	host_control(rt)->connections++;
	return &c->conn;
}

static int net_error(int os_errno)
{
	switch (os_errno) {
	case ECANCELED:
	case ECONNABORTED:
	case EBADF:
		return OXE_CLOSED;
	default:
		return err_from_errno(os_errno);
	}
}

static int recv_once(struct host_conn *c, void *data, size_t len_bytes)
{
	struct host *h = host_of(rt_current());
	if (h->epoll)
		return host_epoll_recv(h, c->fd, data, u64_min(len_bytes, PART_MAX_BYTES));
	struct host_wait wait;
	struct io_uring_sqe *sqe = host_sqe(h);
	io_uring_prep_recv(sqe, c->fd, data, u64_min(len_bytes, PART_MAX_BYTES), 0);
	return host_await(sqe, &wait);
}

int host_recv(struct rt_conn *conn, void *data, size_t len_bytes, size_t *got_bytes)
{
	struct host_conn *c = conn_of(conn);
	int n;
	unsigned tries = 0;
	assert(!c->receiving && len_bytes > 0);
	c->receiving = true;
	do
		n = c->shut ? -EPIPE : recv_once(c, data, len_bytes);
	while ((n == -EINTR || n == -EAGAIN) && host_retry(&tries, fiber_sleep));
	c->receiving = false;
	if (n <= 0 && c->shut)
		return OXE_CLOSED;
	if (n < 0)
		return net_error(-n);
	*got_bytes = (size_t)n;
	return 0;
}

/* Where in the caller's parts the next byte to send is. */
struct send_cursor {
	const struct rt_iovec *parts;
	size_t count, skip_bytes;
};

static size_t cursor_window(const struct send_cursor *at, struct iovec *window)
{
	size_t n = u64_min(at->count, SEND_PARTS);
	for (size_t i = 0; i < n; i++)
		window[i] = (struct iovec){at->parts[i].data, at->parts[i].len_bytes};
	window[0].iov_base = (char *)window[0].iov_base + at->skip_bytes;
	window[0].iov_len = u64_min(window[0].iov_len - at->skip_bytes, PART_MAX_BYTES);
	return window[0].iov_len == PART_MAX_BYTES ? 1 : n;
}

/* Past what was sent, and past empty parts. */
static void cursor_advance(struct send_cursor *at, size_t sent_bytes)
{
	at->skip_bytes += sent_bytes;
	while (at->count && at->skip_bytes >= at->parts->len_bytes) {
		at->skip_bytes -= at->parts->len_bytes;
		at->parts++;
		at->count--;
	}
}

static size_t message_bytes(const struct msghdr *msg)
{
	size_t bytes = 0;
	for (size_t i = 0; i < msg->msg_iovlen; i++)
		bytes += msg->msg_iov[i].iov_len;
	return bytes;
}

/* A ring goes on until all of the window is sent, or the connection fails. */
static int send_once(struct host_conn *c, const struct send_cursor *at)
{
	struct iovec window[SEND_PARTS];
	struct msghdr msg = {.msg_iov = window, .msg_iovlen = cursor_window(at, window)};
	struct host *h = host_of(rt_current());
	if (h->epoll)
		return host_epoll_send(h, c->fd, &msg);
	/* It then leaves before the other fibers of this turn have run, and needs no turn for its completion. Once a turn, so that a loop yields. */
	if (h->last_reaped <= DIRECT_REAPED_MAX && c->direct_turn != h->turns &&
	    message_bytes(&msg) <= DIRECT_BYTES_MAX) {
		c->direct_turn = h->turns;
		const ssize_t sent_bytes = sendmsg(c->fd, &msg, MSG_NOSIGNAL | MSG_DONTWAIT);
		if (sent_bytes > 0 || errno != EAGAIN)
			return sent_bytes < 0 ? -errno : (int)sent_bytes;
	}
	struct host_wait wait;
	struct io_uring_sqe *sqe = host_sqe(h);
	const int flags = MSG_NOSIGNAL | MSG_WAITALL;
	if (msg.msg_iovlen == 1)
		io_uring_prep_send(sqe, c->fd, window[0].iov_base, window[0].iov_len, flags);
	else
		io_uring_prep_sendmsg(sqe, c->fd, &msg, flags);
	return host_await(sqe, &wait);
}

int host_send(struct rt_conn *conn, const struct rt_iovec *parts, size_t part_count)
{
	struct host_conn *c = conn_of(conn);
	struct send_cursor at = {parts, part_count, 0};
	int result = 0;
	unsigned tries = 0;
	assert(!c->sending);
	c->sending = true;
	cursor_advance(&at, 0);
	while (at.count && !result) {
		int n = c->shut ? -EPIPE : send_once(c, &at);
		if (n > 0) {
			cursor_advance(&at, (size_t)n);
			rt_conn_step(conn);
			tries = 0;
		} else if ((n && n != -EINTR && n != -EAGAIN) || !host_retry(&tries, fiber_sleep)) {
			result = net_error(n ? -n : EAGAIN);
		}
	}
	c->sending = false;
	return result;
}

/* A unix socket is charged for what it has sent until that is read. Of TCP the same question tells only what has not arrived. */
bool host_conn_is_behind(const struct rt_conn *conn)
{
	const struct host_conn *c = container_of(conn, const struct host_conn, conn);
	int bytes = 0;
	return c->is_unix && ioctl(c->fd, SIOCOUTQ, &bytes) == 0 && bytes > 0;
}

/* Wakes whoever waits on the socket, with end of stream or EPIPE. */
void host_conn_shutdown(struct rt_conn *conn)
{
	struct host_conn *c = conn_of(conn);
	if (!atomic_exchange(&c->shut, true))
		shutdown(c->fd, SHUT_RDWR);
}

void host_conn_close(struct rt_conn *conn)
{
	struct host_conn *c = conn_of(conn);
	assert(!c->receiving && !c->sending);
	if (c->is_shared)
		shutdown(c->fd, SHUT_RDWR);
	close(c->fd);
	host_control(conn->rt)->open_objects--;
	host_control(conn->rt)->connections--;
	free(c);
}

const char *host_conn_peer(const struct rt_conn *c)
{
	return container_of(c, const struct host_conn, conn)->peer;
}

const char *host_conn_local(const struct rt_conn *c)
{
	return container_of(c, const struct host_conn, conn)->local;
}

/* ---- connecting ---------------------------------------------------------------------------------------------------- */

struct connect_limit {
	struct rt_timer timer;
	struct host *host;
	struct host_wait wait;
	bool expired;
};

static void connect_expired(struct rt_timer *timer)
{
	struct connect_limit *limit = container_of(timer, struct connect_limit, timer);
	if (limit->wait.done)
		return;
	limit->expired = true;
	host_cancel(limit->host, &limit->wait);
}

/* Nothing tells when the full backlog of a unix socket has room again, so that is tried again and again. */
static int connect_without_ring(struct connect_limit *limit, int fd, const struct host_addr *addr)
{
	int os_errno;
	while ((os_errno = connect(fd, &addr->any, addr->len_bytes) ? errno : 0) == EAGAIN &&
	       addr_is_unix(addr) && !limit->expired)
		fiber_sleep(HOST_BUSY_PAUSE_NS);
	if (os_errno != EINPROGRESS)
		return -os_errno;
	int res = host_epoll_await(limit->host, fd, EPOLLOUT, &limit->wait);
	if (res < 0)
		return res;
	socklen_t len_bytes = sizeof(os_errno);
	return getsockopt(fd, SOL_SOCKET, SO_ERROR, &os_errno, &len_bytes) ? -errno : -os_errno;
}

static int connect_wait(struct host *h, int fd, struct host_addr *addr, uint64_t deadline_ns)
{
	struct connect_limit limit = {.host = h};
	timer_init(&limit.timer, connect_expired);
	if (deadline_ns != UINT64_MAX)
		timer_arm(&h->rt, &limit.timer, deadline_ns);
	int res;
	if (h->epoll) {
		res = connect_without_ring(&limit, fd, addr);
	} else {
		struct io_uring_sqe *sqe = host_sqe(h);
		io_uring_prep_connect(sqe, fd, &addr->any, addr->len_bytes);
		res = host_await(sqe, &limit.wait);
	}
	timer_cancel(&h->rt, &limit.timer);
	if (res == 0)
		return 0;
	return limit.expired ? OXE_TIMEOUT : net_error(-res);
}

struct rt_conn *host_conn_adopt(struct rt *rt, int fd)
{
	return conn_new(rt, fd);
}

int host_connect(struct rt *rt, const char *address, uint64_t deadline_ns, struct rt_conn **out)
{
	struct host_addr addr;
	int result = addr_parse(address, &addr);
	if (result)
		return result;
	if (!connection_fits(rt))
		return OXE_TOOBIG;
	int fd = socket(addr.any.sa_family,
			SOCK_STREAM | SOCK_CLOEXEC | (host_of(rt)->epoll ? SOCK_NONBLOCK : 0), 0);
	if (fd < 0)
		return err_from_errno(errno);
	host_control(rt)->connections++;
	result = connect_wait(host_of(rt_current()), fd, &addr, deadline_ns);
	host_control(rt)->connections--;
	if (result) {
		close(fd);
		return result;
	}
	*out = conn_new(rt, fd);
	return 0;
}

/* ---- listening ----------------------------------------------------------------------------------------------------- */

/*
 * The struct goes when rt_listener_close() was called and an rt_accept() has said OXE_SHUTDOWN, so that an acceptor that
 * was busy elsewhere may still ask. If none ever asked, it goes at the close; if one stopped asking, with the reactor.
 */
struct host_listener {
	struct rt_listener listener;
	struct list link; /* of the reactor */
	struct list acceptors;
	int fd, gate_fd; /* gate_fd: readable when fd has a connection to accept */
	bool closed, asked;
	struct host_addr addr;
	dev_t dev; /* of the socket file we made */
	ino_t ino;
	char address[ADDR_TEXT_SIZE];
};

struct acceptor {
	struct list link;
	struct host_wait wait;
};

static struct host_listener *listener_of(struct rt_listener *l)
{
	return container_of(l, struct host_listener, listener);
}

static void listener_free(struct host_listener *l)
{
	list_del(&l->link);
	free(l);
}

/* Does anybody answer at this path? Only a refused connection proves that nobody does. */
static int unix_stale(const struct host_addr *addr)
{
	struct stat st;
	if (lstat(addr->un.sun_path, &st))
		return errno == ENOENT ? 0 : err_from_errno(errno);
	if (!S_ISSOCK(st.st_mode))
		return OXE_EXISTS;
	int fd = socket(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0);
	if (fd < 0)
		return err_from_errno(errno);
	int os_errno = connect(fd, &addr->any, addr->len_bytes) ? errno : 0;
	close(fd);
	return os_errno == ECONNREFUSED ? 0 : OXE_BUSY;
}

static int unix_bind(int fd, const struct host_addr *addr)
{
	fchmod(fd, 0660); /* so that the file is never wider than this, even before the chmod below */
	if (bind(fd, &addr->any, addr->len_bytes)) {
		if (errno != EADDRINUSE)
			return err_from_errno(errno);
		int result = unix_stale(addr);
		if (result)
			return result;
		unlink(addr->un.sun_path);
		if (bind(fd, &addr->any, addr->len_bytes))
			return err_from_errno(errno);
	}
	return chmod(addr->un.sun_path, 0660) ? err_from_errno(errno) : 0;
}

/* A restart must not wait for connections of the last life: SO_REUSEADDR. A v6 wildcard takes v4 too. */
static int tcp_bind(int fd, const struct host_addr *addr)
{
	int on = 1, off = 0;
	setsockopt(fd, SOL_SOCKET, SO_REUSEADDR, &on, sizeof(on));
	if (addr->any.sa_family == AF_INET6)
		setsockopt(fd, IPPROTO_IPV6, IPV6_V6ONLY, &off, sizeof(off));
	if (bind(fd, &addr->any, addr->len_bytes) == 0)
		return 0;
	return errno == EADDRINUSE ? OXE_BUSY : err_from_errno(errno);
}

static void listener_describe(struct host_listener *l)
{
	struct stat st;
	if (addr_is_unix(&l->addr)) {
		if (stat(l->addr.un.sun_path, &st) == 0) {
			l->dev = st.st_dev;
			l->ino = st.st_ino;
		}
	} else {
		getsockname(l->fd, &l->addr.any, &l->addr.len_bytes);
	}
	addr_format(&l->addr, l->address);
}

/* Only the file we made: by now a successor may have put its own there. */
static void unix_unlink(const struct host_listener *l)
{
	struct stat st;
	const char *path = l->addr.un.sun_path;
	if (lstat(path, &st) == 0 && st.st_dev == l->dev && st.st_ino == l->ino)
		unlink(path);
}

/* What waits in a socket counts against the cgroup, and Linux lets that grow to several MiB each. Accepted sockets inherit these sizes. */
static void tcp_buffers_fit(int fd)
{
	if (budget_limit_bytes() >= 512 * MiB)
		return;
	const int bytes = (int)budget_fit(256 * KiB, 1024);
	setsockopt(fd, SOL_SOCKET, SO_RCVBUF, &bytes, sizeof(bytes));
	setsockopt(fd, SOL_SOCKET, SO_SNDBUF, &bytes, sizeof(bytes));
}

static int listener_open(struct host_listener *l)
{
	l->fd = socket(l->addr.any.sa_family, SOCK_STREAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0);
	if (l->fd < 0)
		return err_from_errno(errno);
	if (!addr_is_unix(&l->addr))
		tcp_buffers_fit(l->fd);
	int result = addr_is_unix(&l->addr) ? unix_bind(l->fd, &l->addr) : tcp_bind(l->fd, &l->addr);
	if (!result && listen(l->fd, BACKLOG))
		result = err_from_errno(errno);
	if (result)
		close(l->fd);
	return result;
}

static int gate_open(struct host_listener *l)
{
	struct epoll_event event = {.events = EPOLLIN};
	l->gate_fd = epoll_create1(EPOLL_CLOEXEC);
	if (l->gate_fd < 0)
		return err_from_errno(errno);
	if (epoll_ctl(l->gate_fd, EPOLL_CTL_ADD, l->fd, &event) == 0)
		return 0;
	int result = err_from_errno(errno);
	close(l->gate_fd);
	return result;
}

/* A process that is dying closes its sockets in its own time: it may be in the middle of a system call. A restart right after
 * kill -9 must not fail for that. */
static int listener_open_patiently(struct host_listener *l)
{
	int result = listener_open(l);
	for (int i = 0; result == OXE_BUSY && i < HOST_BUSY_TRIES; i++) {
		fiber_sleep(HOST_BUSY_PAUSE_NS);
		result = listener_open(l);
	}
	return result;
}

static int listener_start(struct host_listener *l)
{
	int result = listener_open_patiently(l);
	if (result)
		return result;
	listener_describe(l);
	result = gate_open(l);
	if (result) {
		if (addr_is_unix(&l->addr))
			unix_unlink(l);
		close(l->fd);
	}
	return result;
}

int host_listen(struct rt *rt, const char *address, struct rt_listener **out)
{
	struct host_listener *l = mem_zalloc(sizeof(*l));
	l->listener.rt = rt;
	list_init(&l->acceptors);
	int result = addr_parse(address, &l->addr);
	if (!result)
		result = listener_start(l);
	if (result) {
		free(l);
		return result;
	}
	list_add_tail(&host_of(rt)->listeners, &l->link);
	*out = &l->listener;
	return 0;
}

const char *host_listener_address(const struct rt_listener *l)
{
	return container_of(l, const struct host_listener, listener)->address;
}

static void acceptors_wake(struct host_listener *l)
{
	struct acceptor *a;
	list_for_each (a, &l->acceptors, link)
		host_cancel(host_of(l->listener.rt), &a->wait);
}

/* Until somebody knocks, or the listener is closed. */
static int accept_wait(struct host_listener *l)
{
	struct host *h = host_of(l->listener.rt);
	struct acceptor a;
	int res;
	list_add_tail(&l->acceptors, &a.link);
	if (h->epoll) {
		res = host_epoll_await(h, l->gate_fd, EPOLLIN, &a.wait);
	} else {
		struct io_uring_sqe *sqe = host_sqe(h);
		io_uring_prep_poll_add(sqe, l->gate_fd, POLLIN);
		res = host_await(sqe, &a.wait);
	}
	list_del(&a.link);
	if (h->epoll && res != -ECANCELED) /* only the last that came was told */
		acceptors_wake(l);
	return res;
}

static int accept_closed(struct host_listener *l)
{
	if (list_empty(&l->acceptors))
		listener_free(l);
	return OXE_SHUTDOWN;
}

#define ACCEPT_FAILURES_MAX 64 /* in a row: then the listener is at fault, and its caller pauses */

/* Out of descriptors or memory: the caller waits a little. Anything else befell one connection, not the listener. */
static bool accept_is_starved(int os_errno)
{
	return os_errno == EMFILE || os_errno == ENFILE || os_errno == ENOBUFS || os_errno == ENOMEM;
}

int host_accept(struct rt_listener *listener, struct rt_conn **out)
{
	struct host_listener *l = listener_of(listener);
	l->asked = true;
	for (unsigned failures = 0; !l->closed;) {
		int res = accept_wait(l);
		if (l->closed)
			break;
		if (res == -ENOMEM || res == -ENOSPC) /* of epoll */
			return OXE_SYS;
		int fd = accept4(l->fd, NULL, NULL, SOCK_CLOEXEC);
		if (fd >= 0 && !connection_fits(listener->rt)) {
			close(fd);
			continue;
		}
		if (fd >= 0) {
			*out = conn_new(listener->rt, fd);
			conn_of(*out)->is_shared = host_survivor_tell(fd);
			return 0;
		}
		if (accept_is_starved(errno) || ++failures == ACCEPT_FAILURES_MAX)
			return OXE_SYS;
	}
	return accept_closed(l);
}

void host_listener_close(struct rt_listener *listener)
{
	struct host_listener *l = listener_of(listener);
	assert(!l->closed);
	l->closed = true;
	if (addr_is_unix(&l->addr))
		unix_unlink(l);
	shutdown(l->fd, SHUT_RDWR);
	acceptors_wake(l);
	close(l->gate_fd);
	close(l->fd);
	if (!l->asked)
		listener_free(l);
}

void host_listeners_free(struct host *h)
{
	struct host_listener *l;
	while (!list_empty(&h->listeners)) {
		l = list_first(&h->listeners, struct host_listener, link);
		assert(l->closed);
		listener_free(l);
	}
}
