/*
 * host_retry_test.c: a kernel that answers "try again" a few times, or for ever.
 *
 * The system calls of the epoll back end are replaced at link time, and so are the pauses between tries. It runs without Linux AIO, so each read is such a call.
 */
#include "base/test.h"
#include "host/host.h"
#include "rt/rt_space.h"

#include <errno.h>
#include <stdatomic.h>
#include <stdio.h>
#include <sys/socket.h>
#include <sys/uio.h>
#include <unistd.h>

#define FOR_EVER 1000000 /* refusals; a caller that uses them up has no bound */

enum call { READ, ALLOCATE, RECEIVE, SEND, ACCEPT, CALLS };

static atomic_int refusals_left[CALLS];
static atomic_int refusal_errno;

static void refuse(enum call call, int count, int os_errno)
{
	refusal_errno = os_errno;
	refusals_left[call] = count;
}

static bool is_refused(enum call call)
{
	if (!refusals_left[call])
		return false;
	refusals_left[call]--;
	errno = refusal_errno;
	return true;
}

#define REFUSABLE(call, type, name, parameters, arguments)                                                   \
	type __real_##name parameters;                                                                       \
	type __wrap_##name parameters;                                                                       \
	type __wrap_##name parameters                                                                        \
	{                                                                                                    \
		return is_refused(call) ? -1 : __real_##name arguments;                                      \
	}

REFUSABLE(READ, ssize_t, preadv64v2, (int fd, const struct iovec *parts, int count, off_t at, int flags),
	  (fd, parts, count, at, flags))
REFUSABLE(ALLOCATE, int, fallocate64, (int fd, int mode, off_t at, off_t len), (fd, mode, at, len))
REFUSABLE(RECEIVE, ssize_t, recv, (int fd, void *data, size_t len, int flags), (fd, data, len, flags))
REFUSABLE(SEND, ssize_t, sendmsg, (int fd, const struct msghdr *msg, int flags), (fd, msg, flags))
REFUSABLE(ACCEPT, int, accept4, (int fd, struct sockaddr *from, socklen_t *len, int flags),
	  (fd, from, len, flags))

void __wrap_fiber_sleep(uint64_t ns);
void __wrap_fiber_sleep(uint64_t ns)
{
	(void)ns;
	fiber_yield();
}

static char folder[] = "/var/tmp/oxbow-XXXXXX"; /* not in memory, where a read takes another path */

static void main_fiber(void *fn)
{
	(*(void (**)(void))fn)();
	host_rt_stop(rt_current());
}

static void run(void (*fn)(void))
{
	struct rt *rt = host_rt_new(&(struct host_options){.backend = HOST_BACKEND_EPOLL});
	CHECK(rt);
	fiber_spawn(rt, "main", main_fiber, &fn);
	host_rt_run(rt);
	host_rt_free(rt);
}

__attribute__((constructor)) static void folder_make(void)
{
	CHECK(mkdtemp(folder));
}

__attribute__((destructor)) static void folder_remove(void)
{
	rmdir(folder);
}

static void disk_refuses(void)
{
	char path[64];
	struct rt_disk *disk;
	uint8_t *block = aligned_alloc(RT_IO_ALIGN, RT_IO_ALIGN);
	snprintf(path, sizeof(path), "%s/disk", folder);
	CHECK_OK(rt_disk_open(rt_current(), path, RT_DISK_CREATE, MiB, &disk));
	unlink(path);
	memset(block, 7, RT_IO_ALIGN);
	CHECK_OK(rt_disk_write(disk, block, RT_IO_ALIGN, 0, 0));
	for (int i = 0; i < 2; i++) {
		block[0] = 0;
		refuse(READ, 3, i ? EINTR : EAGAIN);
		CHECK_OK(rt_disk_read(disk, block, RT_IO_ALIGN, 0));
		CHECK(block[0] == 7 && !refusals_left[READ]);
		refuse(READ, FOR_EVER, i ? EINTR : EAGAIN);
		CHECK_ERR(rt_disk_read(disk, block, RT_IO_ALIGN, 0), OXE_IO);
	}
	refuse(READ, 0, 0);
	refuse(ALLOCATE, 3, EINTR);
	CHECK_OK(rt_disk_allocate(disk, MiB, 0));
	refuse(ALLOCATE, FOR_EVER, EINTR);
	CHECK_ERR(rt_disk_allocate(disk, MiB, 0), OXE_IO);
	refuse(ALLOCATE, 0, 0);
	rt_disk_close(disk);
	free(block);
}

TEST(a_disk_request_outlasts_some_refusals_and_fails_under_endless_ones)
{
	run(disk_refuses);
}

static void socket_refuses(void)
{
	struct rt *rt = rt_current();
	struct rt_listener *listener;
	struct rt_conn *client, *server;
	char address[64], byte = 'x';
	size_t got_bytes;
	const struct rt_iovec part = {&byte, 1};
	snprintf(address, sizeof(address), "unix:%s/socket", folder);
	CHECK_OK(rt_listen(rt, address, &listener));
	CHECK_OK(rt_connect(rt, address, UINT64_MAX, &client));
	refuse(ACCEPT, FOR_EVER, EPERM);
	CHECK_ERR(rt_accept(listener, &server), OXE_SYS);
	refuse(ACCEPT, 3, ECONNABORTED);
	CHECK_OK(rt_accept(listener, &server));

	refuse(SEND, FOR_EVER, EAGAIN);
	CHECK_ERR(rt_send(client, &part, 1), OXE_SYS);
	refuse(SEND, 100, EAGAIN);
	CHECK_OK(rt_send(client, &part, 1));
	byte = 0;
	refuse(RECEIVE, FOR_EVER, EAGAIN);
	CHECK_ERR(rt_recv(server, &byte, 1, &got_bytes), OXE_SYS);
	refuse(RECEIVE, 100, EAGAIN);
	CHECK_OK(rt_recv(server, &byte, 1, &got_bytes));
	CHECK(got_bytes == 1 && byte == 'x');
	rt_conn_close(client);
	rt_conn_close(server);
	rt_listener_close(listener);
}

TEST(a_socket_call_outlasts_some_refusals_and_fails_under_endless_ones)
{
	run(socket_refuses);
}
