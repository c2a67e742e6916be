/*
 * host_epoll.c: how a reactor without io_uring waits for sockets, its bell and its timers.
 *
 * Every wait is armed for one event (EPOLLONESHOT), and the event points to it. That costs a system call, and in return nothing is left to undo
 * when a connection moves to another reactor or is closed: a descriptor that has fired stays in the set, and is silent.
 * A set holds a descriptor only once, and a socket may have a receiver and a sender. So senders, which seldom wait, have a set of their own.
 *
 * The next deadline is kept by a timerfd. epoll_wait() counts in milliseconds, and old kernels and seccomp profiles lack epoll_pwait2().
 */
#include "host/host_internal.h"

#include <sys/epoll.h>
#include <sys/timerfd.h>
#include <unistd.h>

#define EVENTS_MAX 128 /* of one turn; the kernel hands out the others first the next time */

/* The data of an event: one of these, or the address of a struct host_wait. */
enum { EVENT_BELL = 1, EVENT_TIMER, EVENT_SENDERS };

struct host_epoll {
	int fd, senders_fd, timer_fd;
	uint64_t timer_ns; /* when timer_fd fires; UINT64_MAX: it does not */
};

static int watch(const struct host_epoll *e, int fd, uint32_t events, uint64_t data)
{
	return epoll_ctl(e->fd, EPOLL_CTL_ADD, fd, &(struct epoll_event){events, {.u64 = data}});
}

/* The bell and the timer are edge-triggered, so their counters are never read. */
int host_epoll_open(struct host *h)
{
	struct host_epoll *e = h->epoll = mem_alloc(sizeof(*e));
	*e = (struct host_epoll){.senders_fd = -1, .timer_fd = -1, .timer_ns = UINT64_MAX};
	e->fd = epoll_create1(EPOLL_CLOEXEC);
	if (e->fd >= 0)
		e->senders_fd = epoll_create1(EPOLL_CLOEXEC);
	if (e->senders_fd >= 0)
		e->timer_fd = timerfd_create(CLOCK_MONOTONIC, TFD_CLOEXEC);
	if (e->timer_fd >= 0 && watch(e, h->wake_fd, EPOLLIN | EPOLLET, EVENT_BELL) == 0 &&
	    watch(e, e->timer_fd, EPOLLIN | EPOLLET, EVENT_TIMER) == 0 &&
	    watch(e, e->senders_fd, EPOLLIN, EVENT_SENDERS) == 0)
		return 0;
	int res = -errno;
	host_epoll_close(h);
	return res;
}

void host_epoll_close(struct host *h)
{
	const int fds[] = {h->epoll->fd, h->epoll->senders_fd, h->epoll->timer_fd};
	for (size_t i = 0; i < ARRAY_COUNT(fds); i++)
		if (fds[i] >= 0)
			close(fds[i]);
	free(h->epoll);
	h->epoll = NULL;
}

/* Only ever brought forward. Most deadlines are cancelled, and to wake once for nothing is cheaper than to set the timer in every turn. */
static void timer_set(struct host_epoll *e, uint64_t deadline_ns)
{
	if (deadline_ns >= e->timer_ns)
		return;
	const uint64_t at_ns = u64_max(deadline_ns, 1); /* 0 would disarm it */
	struct itimerspec at = {.it_value = {(time_t)(at_ns / NS_PER_S), (long)(at_ns % NS_PER_S)}};
	if (timerfd_settime(e->timer_fd, TFD_TIMER_ABSTIME, &at, NULL))
		host_die("timerfd_settime", errno);
	e->timer_ns = deadline_ns;
}

/* True if the set of senders has events. */
static bool set_collect(struct host *h, int set_fd, int timeout_ms)
{
	struct epoll_event events[EVENTS_MAX];
	bool has_senders = false;
	int count = epoll_wait(set_fd, events, EVENTS_MAX, timeout_ms);
	if (count < 0 && errno != EINTR)
		host_die("epoll_wait", errno);
	for (int i = 0; i < count; i++) {
		if (events[i].data.u64 == EVENT_BELL) {
			host_aio_collect(h);
		} else if (events[i].data.u64 == EVENT_TIMER) {
			h->epoll->timer_ns = UINT64_MAX;
		} else if (events[i].data.u64 == EVENT_SENDERS) {
			has_senders = true;
		} else {
			struct host_wait *wait = events[i].data.ptr;
			assert(wait->is_armed);
			wait->is_armed = false;
			host_complete_later(h, &wait->op, 0);
		}
	}
	return has_senders;
}

void host_epoll_collect(struct host *h, bool sleeps)
{
	if (sleeps)
		timer_set(h->epoll, h->deadline_ns);
	if (set_collect(h, h->epoll->fd, sleeps ? -1 : 0))
		set_collect(h, h->epoll->senders_fd, 0);
}

int host_epoll_await(struct host *h, int fd, uint32_t event, struct host_wait *wait)
{
	assert(event == EPOLLIN || event == EPOLLOUT);
	struct epoll_event once = {event | EPOLLONESHOT, {.ptr = wait}};
	host_wait_init(wait);
	wait->fd = fd;
	wait->set_fd = event == EPOLLIN ? h->epoll->fd : h->epoll->senders_fd;
	if (epoll_ctl(wait->set_fd, EPOLL_CTL_MOD, fd, &once) &&
	    (errno != ENOENT || epoll_ctl(wait->set_fd, EPOLL_CTL_ADD, fd, &once)))
		return -errno;
	wait->is_armed = true;
	fiber_park();
	assert(wait->done);
	return wait->res;
}

void host_epoll_cancel(struct host *h, struct host_wait *wait)
{
	if (!wait->is_armed)
		return;
	wait->is_armed = false;
	epoll_ctl(wait->set_fd, EPOLL_CTL_DEL, wait->fd, NULL); /* fails if a wait that displaced it did so */
	host_complete_later(h, &wait->op, -ECANCELED);
}

/* It waits first: the socket is usually empty, and a peer that never stops sending gets one call in a turn, as with a ring. */
int host_epoll_recv(struct host *h, int fd, void *data, size_t len_bytes)
{
	struct host_wait wait;
	int res = host_epoll_await(h, fd, EPOLLIN, &wait);
	if (res < 0)
		return res == -ENOSPC ? -ENOMEM : res; /* fs.epoll.max_user_watches, and no full pool */
	ssize_t n = recv(fd, data, len_bytes, MSG_DONTWAIT);
	return n < 0 ? -errno : (int)n;
}

/* It yields first, or a sender whose peer keeps up would never let the turn end. */
int host_epoll_send(struct host *h, int fd, const struct msghdr *msg)
{
	struct host_wait wait;
	fiber_yield();
	ssize_t n = sendmsg(fd, msg, MSG_DONTWAIT | MSG_NOSIGNAL);
	if (n >= 0 || errno != EAGAIN)
		return n < 0 ? -errno : (int)n;
	int res = host_epoll_await(h, fd, EPOLLOUT, &wait);
	return res == -ENOSPC ? -ENOMEM : res < 0 ? res : -EAGAIN;
}
