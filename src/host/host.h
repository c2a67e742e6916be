/*
 * host.h: the door to the real world: a reactor on io_uring or epoll, sockets, clocks and a few worker threads.
 *
 *     struct rt *rt = host_rt_new(&(struct host_options){0});
 *     fiber_spawn(rt, "main", main_fiber, NULL);
 *     host_rt_run(rt);                             until somebody calls host_rt_stop()
 *
 * One thread runs one reactor. It may have data reactors (rt/reactors.h), each with a thread of its own. An idle reactor
 * sleeps in the kernel. Whatever queues up during a turn of the loop goes to the kernel in one system call at its end.
 */
#ifndef OXBOW_HOST_HOST_H
#define OXBOW_HOST_HOST_H

#include "rt/rt.h"

/* How reactors wait for sockets and disks. All of them in a node use the same. */
enum host_backend {
	HOST_BACKEND_DEFAULT, /* what the environment variable OXBOW_IO_BACKEND says, else AUTO */
	HOST_BACKEND_AUTO,    /* io_uring, or epoll if that is refused */
	HOST_BACKEND_IO_URING,
	HOST_BACKEND_EPOLL, /* cannot serve ublk devices */
};

/* "auto", "io_uring" or "epoll", as people type them. False: it is none of them. */
OX_CHECKED bool host_backend_parse(const char *text, enum host_backend *out);

struct host_options {
	enum host_backend backend;
	unsigned
		ring_entries; /* submissions queued between two system calls; 0: 1024. More are sent on at once. */
	unsigned worker_threads; /* for rt_offload; 0: 2 */
	unsigned
		data_reactors; /* beside this one, which is then their control reactor. They run only while it does */
	/* Accepted and made together; 0: no limit. Beyond it a new one is closed at once, and rt_connect returns OXE_TOOBIG. */
	uint32_t connections_max;
	bool plain_ring_fd; /* do not register the ring's own descriptor (it saves a lookup on each call) */
};

/* From then on there is a second process, which ends connections that were accepted here as soon as this process is gone, however that
 * came. Once, before there is a thread or a file that nobody else may have. 0, or OXE_: then they end when the kernel gets to it. */
OX_CHECKED int host_survivor_start(void);
/* From any thread; it may be another than the one that runs it. NULL if the kernel refuses (logged as "host.refused"). */
struct rt *host_rt_new(const struct host_options *options);
/* Why host_rt_new() last returned NULL on this thread, as a sentence. */
const char *host_rt_refusal(void);
struct host_backend_info {
	enum host_backend backend; /* IO_URING or EPOLL */
	const char *name;	   /* static */
	char reason[160];	   /* why this one */
};
/* Of the whole node. It never changes, so any thread may read it. */
const struct host_backend_info *host_rt_backend(struct rt *rt);
/* Turn the loop on the calling thread until host_rt_stop(). May be called again, by the same thread. */
void host_rt_run(struct rt *rt);
/* Make host_rt_run() return at the end of its turn. From any thread, and from a signal handler. */
void host_rt_stop(struct rt *rt);
/* From a fiber of the control reactor, every few seconds: frees the stack memory that waiting fibers once used. Suspends. */
void host_rt_trim(struct rt *rt);
/* Before the process ends, while it still serves: waits for a resize of an NBD device, and lets no other begin. The driver would otherwise
 * wait for good for the requests of that device, under the lock that the next daemon needs. From a fiber of the control reactor. */
void host_nbd_resizes_end(struct rt *rt);
struct host_usage {
	uint64_t connections, connections_refused;
	bool is_refusing; /* it is full, or refused one in the last seconds: attempts that fail halfway keep the count below the limit */
};
/* Of the whole node; on its control reactor. */
struct host_usage host_rt_usage(struct rt *rt);
/* After host_rt_run() has returned. Every fiber must have ended and every disk and connection be closed (asserted): a
 * daemon that stops just exits (design idea 2), this is for tests and tools. */
void host_rt_free(struct rt *rt);
/* Gives the calling thread the low priority of bulk work. */
void host_thread_demote(void);

#endif
