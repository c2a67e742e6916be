/* host_internal.h: what the files of host/ share: the reactor, its ring, its inbox and its workers. */
#ifndef OXBOW_HOST_HOST_INTERNAL_H
#define OXBOW_HOST_HOST_INTERNAL_H

#include "base/bet.h"
#include "host/host.h"
#include "host/host_retry.h"
#include "host/host_pages.h"
#include "host/write_cache.h"
#include "rt/rt_platform.h"

#include <liburing.h>
#include <linux/aio_abi.h>
#include <pthread.h>
#include <stdatomic.h>

/* Whoever waits for a completion; a ring entry's user_data points here (or is 0: nobody cares). Runs on the loop's stack. */
struct host_op {
	void (*complete)(struct host_op *op, int res, uint32_t flags);
};

/* A completion copied out of the ring when the ring had to be emptied in the middle of a turn. With epoll, every completion. */
struct host_cqe {
	struct host_op *op;
	int res;
	uint32_t flags;
};

/* A note to a reactor from any thread; `run` is called on its loop's stack and owns the note. */
struct host_msg {
	struct host_msg *next;
	void (*run)(struct host_msg *msg);
};

#define HOST_FILE_SLOTS 64

/* How long something held by somebody is asked for again before it is OXE_BUSY: a fifth of a second. */
#define HOST_BUSY_TRIES	   40
#define HOST_BUSY_PAUSE_NS (5 * NS_PER_MS)

/* After a request that came back undone: is it to be made again? `tries` begins at 0. The first few go at once. Later ones wait in `pause`,
 * for at least 10 s in all, and then the answer is no. */
bool host_retry(unsigned *tries, void (*pause)(uint64_t ns));
/* A pause for whoever may not suspend. */
void host_thread_sleep(uint64_t ns);

struct host_workers;

struct host {
	struct rt rt;
	struct host_epoll *epoll; /* NULL: it has a ring */
	struct io_uring ring;
	bool ring_enabled, plain_ring_fd, has_file_slots;
	uint64_t file_slots_used; /* a bit each */

	struct host_cqe *stash;
	size_t stash_count, stash_capacity;
	struct list done_ios; /* rt_io that need no kernel: their `done` runs next turn */

	/* What other threads write has a line of the cache for itself. */
	_Alignas(CACHE_LINE) _Atomic(struct host_msg *) inbox; /* newest first */
	atomic_bool asleep; /* set around a blocking wait: a poster then must ring */
	atomic_bool stopping;
	_Atomic uint32_t gate;		  /* of a data reactor: host_reactors.c */
	_Alignas(CACHE_LINE) int wake_fd; /* eventfd, watched by a multishot poll */
	bool wake_armed;
	struct host_op wake_op;
	struct host_op alarm_op;
	struct __kernel_timespec alarm_in;
	uint64_t alarm_ns; /* for when the ring's timeout is set; 0: it has none */

	/* With epoll: host_aio.c. */
	aio_context_t aio; /* 0: none, or not yet */
	bool was_aio_sought;
	struct list aio_batches; /* of this turn */

	/* The node's, kept by its control reactor. */
	struct host_backend_info backend;
	struct host_workers *workers;
	struct host_workers *bulk_workers;	      /* started at their first use */
	struct host_workers *_Atomic request_workers; /* likewise, by any reactor */
	struct list listeners;	       /* all, so that ones nobody asks again are freed in the end */
	_Atomic uint32_t open_objects; /* disks and connections */
	_Atomic uint32_t connections;  /* also those that are being made */
	uint32_t connections_max;
	_Atomic uint64_t connections_refused, refusing_until_ns, full_quiet_until_ns;
	uint32_t connections_at_trim;
	struct host_ublk *ublk;		       /* the way to the ublk driver; NULL until asked for */
	struct fmutex nbd_calling, nbd_making; /* host_nbd_control.c */
	bool nbd_resizes_have_ended;

	struct bet spin[3];	    /* [1]: while the disk is at work; [2]: while it flushes */
	uint32_t flushes_in_flight; /* and writes that are to be durable */
	uint32_t disk_in_flight;    /* requests the kernel has */
	uint32_t last_reaped;	    /* completions of the last turn */
	bool is_behind;		    /* work was waiting when the last turn ended */

	struct host *to_wake; /* at the end of the turn */
	uint64_t
		deadline_ns; /* of the next timer, as of the end of the last turn: the heap is behind the gate */
	_Atomic uint64_t paused_ns, turns;

	/* Of a data reactor. */
	pthread_t thread;
	bool has_thread, is_nudged;
	int schedstat_fd; /* of its thread; -1 until it is needed */
	uint64_t spun_ns; /* looking for work */
	struct host_msg nudge;
};

static inline struct host *host_of(struct rt *rt)
{
	return container_of(rt, struct host, rt);
}

static inline struct host *host_control(struct rt *rt)
{
	return host_of(rt->control);
}

static inline void host_cpu_relax(void)
{
#if defined(__x86_64__)
	__builtin_ia32_pause();
#elif defined(__aarch64__)
	__asm__ volatile("yield");
#endif
}

/* ---- host_loop.c ---- */

struct host_refusal {
	const char *what; /* static */
	int os_errno;	  /* of io_uring, EOPNOTSUPP: it lacks a feature */
};
/* A control reactor with its data reactors and workers; or NULL, and `refusal` says why. */
struct rt *host_node_new(const struct host_options *options, bool uses_epoll, struct host_refusal *refusal);

/* A fresh ring entry; if the ring is full, what is queued goes to the kernel first. The caller preps it, then sets op. */
struct io_uring_sqe *host_sqe(struct host *h);

/* The rest of one blocking call: hand in a prepared entry, suspend, return its result (-errno or more). */
struct host_wait {
	struct host_op op;
	struct fiber *fiber;
	int res;
	bool done;
	bool is_armed; /* with epoll: `fd` is in the set `set_fd`, and has not fired */
	int fd, set_fd;
};
int host_await(struct io_uring_sqe *sqe, struct host_wait *wait);
/* The same for whoever completes wait->op without a ring. */
void host_wait_init(struct host_wait *wait);
/* Ask the kernel to give up what is waited for; it completes with -ECANCELED, or as it would have. */
void host_cancel(struct host *h, struct host_wait *wait);
/* `op` completes at the start of the next turn. */
void host_complete_later(struct host *h, struct host_op *op, int res);

/* From any thread. */
void host_msg_send(struct host *h, struct host_msg *msg);
_Noreturn void host_die(const char *what, int os_errno);

/* ---- host_epoll.c: results are the kernel's, -errno or more ---- */

int host_epoll_open(struct host *h);
void host_epoll_close(struct host *h);
/* Collects what has completed, for the next turn. If `sleeps`, waits for that, for the bell or for h->deadline_ns. */
void host_epoll_collect(struct host *h, bool sleeps);
/* Suspends until `fd` has EPOLLIN or EPOLLOUT, or has ended. For each of the two, a later wait for `fd` displaces an earlier one. */
int host_epoll_await(struct host *h, int fd, uint32_t event, struct host_wait *wait);
void host_epoll_cancel(struct host *h, struct host_wait *wait);
/* As the system calls, but they suspend. After -EAGAIN, call again. */
int host_epoll_recv(struct host *h, int fd, void *data, size_t len_bytes);
int host_epoll_send(struct host *h, int fd, const struct msghdr *msg);

/* ---- host_aio.c ---- */

/* Whether this reactor has Linux AIO. The first call asks the kernel. */
bool host_aio_is_there(struct host *h);
/* For the end of this turn. `submitter` is the thread that hands it in; NULL: the reactor does, with RWF_NOWAIT. `op` completes with -EAGAIN if
 * only a call that blocks can do it now, and with -EOPNOTSUPP if that will always be so for this file. */
void host_aio_queue(struct host *h, struct host_workers *submitter, struct iocb request, struct host_op *op);
void host_aio_submit(struct host *h);
void host_aio_collect(struct host *h);
void host_aio_close(struct host *h);

/* ---- host_reactors.c ---- */

/* Makes `h` a data reactor of `control`, with a thread that begins claimed. */
OX_CHECKED int host_reactor_start(struct host *control, struct host *h);
/* They are claimed. Waits for their threads. */
void host_reactors_stop(struct host *control);
void host_reactor_claim(struct rt *rt);
void host_reactor_release(struct rt *rt);
struct rt_reactor_stats host_reactor_stats(struct rt *rt);
uint64_t host_reactor_busy_ns(struct rt *rt);
/* Around a data reactor's turn. */
void host_gate_enter(struct host *h);
void host_gate_leave(struct host *h);

/* ---- host_worker.c ---- */

/* `work` runs on a worker thread, then `finish` on the loop's stack of `home`. The caller owns the memory until then.
 * If `finish` is NULL after `work`, the worker free()s the job instead. */
struct host_job {
	struct host_msg msg;
	struct host *home;
	void (*work)(struct host_job *job);
	void (*finish)(struct host_job *job);
	struct host_job *next;
};

struct host_workers *host_workers_start(unsigned count);
/* One thread with a small stack, and up to `count_max` when jobs have to wait. NULL if there can be none. */
struct host_workers *host_disk_workers_start(unsigned count_max);
void host_workers_stop(struct host_workers *w); /* after what is queued */
void host_job_start_on(struct host *h, struct host_workers *w, struct host_job *job);
void host_job_start(struct host *h, struct host_job *job);
void host_offload(struct rt *rt, void (*fn)(void *arg), void *arg);
void host_offload_request(struct rt *rt, void (*fn)(void *arg), void *arg);
void host_offload_bulk(struct rt *rt, void (*fn)(void *arg), void *arg);

/* ---- host_cache_watch.c ---- */

struct cache_watch *cache_watch_new(int fd); /* Blocks. NULL: it is no block device */
void cache_watch_release(struct cache_watch *w);
/* What was last seen. Only for the disk's reactor. */
enum cache_kind cache_watch_kind(struct host *h, struct cache_watch *w);

/* ---- host_disk.c, host_mem.c, host_probe.c ---- */

struct mem_disk;

struct host_disk {
	struct rt_disk disk;
	int fd, slot; /* slot: index among the ring's registered files, or -1 */
	int hold_fd;  /* what holds the file for us: a descriptor of its own, or fd (see host_disk.c) */
	bool read_only, is_memory_file, is_local_file, was_slot_sought;
	uint32_t in_flight;
	struct mem_disk *mem;
	struct host_scratch *scratch;	 /* or NULL */
	struct cache_watch *cache_watch; /* or NULL */
	struct write_cache cache;

	/* With epoll. They are the disk's own, so that one that hangs holds up no other. */
	struct host_workers *callers;	/* for calls that block */
	struct host_workers *submitter; /* for direct writes to a file, or NULL */
	bool takes_aio;
};

int host_disk_open(struct rt *rt, const char *path, unsigned flags, uint64_t size_bytes,
		   struct rt_disk **out);
void host_disk_close(struct rt_disk *disk);
struct rt_disk *host_disk_reader_new(struct rt_disk *disk);
void host_disk_leave(struct rt_disk *disk);
bool host_disk_is_deleted(struct rt_disk *disk);
bool host_disk_space(struct rt_disk *disk, struct rt_disk_space *out);
int host_disk_allocate(struct rt_disk *disk, uint64_t len_bytes, uint64_t offset_bytes);
int host_disk_grow(struct rt_disk *disk, uint64_t size_bytes);
void host_disk_expect(struct rt_disk *disk, uint64_t len_bytes, uint64_t offset_bytes);
void *host_scratch_attach(struct rt_disk *disk, size_t *len_bytes);
void host_scratch_detach(struct host_disk *d);
void host_scratch_remove(struct rt_disk *disk);
int host_disk_probe(struct rt *rt, const char *path, char *what, size_t what_size_bytes);
void host_io_submit(struct rt_io *io);
bool host_io_try(struct rt_io *io);

bool mem_path(const char *path);
int mem_disk_open(struct host_disk *d, const char *path, unsigned flags);
void mem_disk_close(struct host_disk *d);
int mem_disk_grow(struct host_disk *d, uint64_t size_bytes);
int mem_disk_probe(const char *path, char *what, size_t what_size_bytes);
/* Carries the request out at once; its result. */
int mem_disk_io(struct host_disk *d, struct rt_io *io);

/* What the bytes at both ends of a disk say by themselves: "Oxbow pool", "non-zero data" or "". */
#define PROBE_END_BYTES MiB
const char *probe_bytes(const uint8_t *head, size_t head_bytes, const uint8_t *tail, size_t tail_bytes);

/* ---- host_net.c, host_addr.c ---- */

int host_listen(struct rt *rt, const char *address, struct rt_listener **out);
const char *host_listener_address(const struct rt_listener *l);
int host_accept(struct rt_listener *l, struct rt_conn **out);
void host_listener_close(struct rt_listener *l);
void host_listeners_free(struct host *h);
int host_connect(struct rt *rt, const char *address, uint64_t deadline_ns, struct rt_conn **out);
/* Takes a connected socket over. */
struct rt_conn *host_conn_adopt(struct rt *rt, int fd);
int host_recv(struct rt_conn *c, void *data, size_t len_bytes, size_t *got_bytes);
int host_send(struct rt_conn *c, const struct rt_iovec *parts, size_t part_count);
bool host_conn_is_behind(const struct rt_conn *c);
void host_conn_shutdown(struct rt_conn *c);
void host_conn_close(struct rt_conn *c);
const char *host_conn_peer(const struct rt_conn *c);
const char *host_conn_local(const struct rt_conn *c);

/* ---- host_ublk.c, host_ublk_control.c, host_nbd.c ---- */

extern const struct rt_blk_ops host_blk_ops, host_nbd_ops;
int host_blk_held(struct rt *rt, uint32_t number);
void host_ublk_free(struct host *h);

#endif
