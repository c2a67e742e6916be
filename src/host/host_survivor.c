/*
 * host_survivor.c: a process that outlives this one by a moment, to end its connections (host.h).
 *
 * A ring holds the sockets it receives on, and goes on doing so when its process is killed: a kernel thread takes it apart, and one
 * thread for the whole machine then releases those files in a row, behind whatever large file is being deleted just then. A client
 * would hear nothing for that long, and knock nowhere else. The survivor has each accepted socket, too, and holds it for nothing but
 * this: when the other end of its own socket closes, which the kernel does before the process is gone, it ends them all.
 *
 * It says that nothing more will come, and drops what it is still sent until the other side has closed, too. A socket that is closed with
 * something unread resets its connection; and Linux, asked to write to an NVMe disk over a connection that was reset a moment ago, sends the
 * writer a SIGPIPE, of which most die.
 *
 * It is forked before there is a thread, a ring or a file. It lets go of a socket that was shut down, which is why a connection is
 * before it is closed. Nobody waits for it, and nothing goes wrong without it: what it was not told of ends as it would have.
 */
#include "host/host_survivor.h"

#include "base/array.h"
#include "host/host.h"
#include "host/host_clock.h"

#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/epoll.h>
#include <sys/prctl.h>
#include <sys/socket.h>
#include <unistd.h>

#define EVENTS		 64
#define GOODBYE_MS	 200 /* for all of them; systemd starts no other daemon before this process is gone */
#define PARENT_CHECK_MS	 1000
#define STAT_FLAGS_FIELD 7			/* after the name, in /proc/PID/stat */
#define TASK_ENDING	 (0x4u | 0x8u | 0x400u) /* the kernel's PF_EXITING, PF_POSTCOREDUMP and PF_SIGNALED */

static int survivor_fd = -1; /* of this process, for all its threads */

/* ---- the survivor ----------------------------------------------------------------------------------------------------------- */

struct held {
	int *fds; /* all of them: the process ends, and they with it */
	size_t count, capacity;
};

static void held_add(struct held *h, int fd)
{
	ARRAY_MAKE_SPACE(h->fds, h->count, h->capacity);
	h->fds[h->count++] = fd;
}

static void held_remove(struct held *h, int fd)
{
	size_t i = 0;
	while (i < h->count && h->fds[i] != fd)
		i++;
	if (i < h->count)
		h->fds[i] = h->fds[--h->count];
	close(fd);
}

/* The socket in a message; -1 if there was no room for it. *is_over: nobody will send another. */
static int socket_receive(int from, bool *is_over)
{
	_Alignas(struct cmsghdr) char control[CMSG_SPACE(sizeof(int))];
	char byte;
	int fd = -1;
	struct iovec part = {&byte, 1};
	struct msghdr message = {
		.msg_iov = &part, .msg_iovlen = 1, .msg_control = control, .msg_controllen = sizeof(control)};
	ssize_t n = recvmsg(from, &message, MSG_CMSG_CLOEXEC);
	*is_over = n == 0 || (n < 0 && errno != EINTR);
	const struct cmsghdr *head = n > 0 ? CMSG_FIRSTHDR(&message) : NULL;
	if (head && head->cmsg_type == SCM_RIGHTS && head->cmsg_len == CMSG_LEN(sizeof(int)))
		memcpy(&fd, CMSG_DATA(head), sizeof(fd));
	return fd;
}

/* Without events it is told when both directions are shut. */
static void watch(int epoll, int fd, uint32_t events)
{
	struct epoll_event event = {.events = events, .data.fd = fd};
	if (epoll_ctl(epoll, EPOLL_CTL_ADD, fd, &event))
		close(fd);
}

static bool event_take(struct held *h, int epoll, int from, const struct epoll_event *event)
{
	bool is_over = false;
	if (event->data.fd != from) {
		/* While the daemon has the socket, closing this copy does not end the watch. */
		epoll_ctl(epoll, EPOLL_CTL_DEL, event->data.fd, NULL);
		held_remove(h, event->data.fd);
		return false;
	}
	int fd = socket_receive(from, &is_over);
	if (fd >= 0) {
		held_add(h, fd);
		watch(epoll, fd, 0);
	}
	return is_over;
}

/* Drops some of what there is: who sends without end does not hold up the others. False: the other side has closed. */
static bool socket_drain(int fd)
{
	static uint8_t dropped[65536];
	ssize_t n = recv(fd, dropped, sizeof(dropped), MSG_DONTWAIT);
	return n > 0 || (n < 0 && (errno == EAGAIN || errno == EINTR));
}

static void end_all(const struct held *h)
{
	struct pollfd *each = mem_zalloc((h->count + 1) * sizeof(*each));
	int64_t end_ms = host_monotonic_ms() + GOODBYE_MS, left_ms;
	size_t open_count = h->count;
	for (size_t i = 0; i < h->count; i++) {
		each[i] = (struct pollfd){.fd = h->fds[i], .events = POLLIN};
		shutdown(h->fds[i], SHUT_WR);
	}
	while (open_count > 0 && (left_ms = end_ms - host_monotonic_ms()) > 0) {
		if (poll(each, h->count, (int)left_ms) <= 0)
			continue;
		for (size_t i = 0; i < h->count; i++) {
			if (each[i].revents && !socket_drain(each[i].fd)) {
				each[i].fd = -1;
				open_count--;
			}
		}
	}
}

/* A process with a write stuck in a hung disk begins to exit, but keeps its files until that write ends. */
static bool parent_is_exiting(void)
{
	char path[32], line[512] = "";
	snprintf(path, sizeof(path), "/proc/%d/stat", (int)getppid());
	int fd = open(path, O_RDONLY | O_CLOEXEC);
	if (fd < 0)
		return false;
	const char *field = read(fd, line, sizeof(line) - 1) > 0 ? strrchr(line, ')') : NULL;
	close(fd);
	for (unsigned i = 0; field && i < STAT_FLAGS_FIELD; i++)
		field = strchr(field + 1, ' ');
	return field && (strtoul(field, NULL, 10) & TASK_ENDING);
}

_Noreturn static void survive(int from)
{
	struct epoll_event events[EVENTS];
	struct held held = {0};
	bool is_over = false;
	int epoll = epoll_create1(EPOLL_CLOEXEC);
	watch(epoll, from, EPOLLIN);
	while (!is_over) {
		int n = epoll_wait(epoll, events, EVENTS, PARENT_CHECK_MS);
		if (n < 0 && errno != EINTR)
			break;
		is_over = n == 0 && parent_is_exiting();
		for (int i = 0; i < n; i++)
			is_over = event_take(&held, epoll, from, &events[i]) || is_over;
	}
	end_all(&held);
	_exit(0);
}

/* What ends the process that is watched is meant for that one alone: a terminal's ^C goes to both. */
_Noreturn static void survivor_main(int from)
{
	static const int ignored[] = {SIGINT, SIGTERM, SIGHUP, SIGQUIT, SIGPIPE};
	for (size_t i = 0; i < ARRAY_COUNT(ignored); i++)
		signal(ignored[i], SIG_IGN);
	prctl(PR_SET_NAME, "oxbow-survivor");
	int nothing = open("/dev/null", O_RDWR);
	for (int fd = 0; fd < 3; fd++)
		dup2(nothing, fd);
	int own = dup2(from, 3);
	close_range(4, ~0u, 0);
	if (own < 0 || chdir("/"))
		_exit(1);
	survive(own);
}

/* ---- of the process that is watched ------------------------------------------------------------------------------------------ */

int host_survivor_start(void)
{
	int pair[2];
	assert(survivor_fd < 0);
	if (socketpair(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC, 0, pair))
		return err_from_errno(errno);
	pid_t child = fork();
	if (child == 0) {
		close(pair[0]); /* by itself, because old kernels and seccomp profiles lack close_range() */
		survivor_main(pair[1]);
	}
	close(pair[1]);
	if (child < 0) {
		close(pair[0]);
		return OXE_SYS;
	}
	survivor_fd = pair[0];
	return 0;
}

bool host_survivor_tell(int fd)
{
	_Alignas(struct cmsghdr) char control[CMSG_SPACE(sizeof(int))] = {0};
	char byte = 0;
	struct iovec part = {&byte, 1};
	struct msghdr message = {
		.msg_iov = &part, .msg_iovlen = 1, .msg_control = control, .msg_controllen = sizeof(control)};
	struct cmsghdr *head = CMSG_FIRSTHDR(&message);
	if (survivor_fd < 0)
		return false;
	*head = (struct cmsghdr){
		.cmsg_len = CMSG_LEN(sizeof(int)), .cmsg_level = SOL_SOCKET, .cmsg_type = SCM_RIGHTS};
	memcpy(CMSG_DATA(head), &fd, sizeof(fd));
	return sendmsg(survivor_fd, &message, MSG_DONTWAIT | MSG_NOSIGNAL) == 1;
}
