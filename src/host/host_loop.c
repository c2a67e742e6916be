/*
 * host_loop.c: the reactor's loop and its ring.
 *
 * A turn: read the clock, open the mail, finish what needed no kernel, fire timers and run fibers, then one system call
 * that submits everything they queued and, if nothing is left to run, sleeps until a completion, a note or a timer.
 *
 * Overload. Submission ring full: what is queued is submitted at once and the turn goes on. Completion ring full: the
 * kernel keeps the rest and says so; should it refuse new work meanwhile, completions are copied aside (never run in the
 * middle of somebody's turn) and it is asked again.
 *
 * Where io_uring is refused, a turn ends in host_epoll.c instead, and its completions take the way of those that were copied aside.
 */
#include "host/host_internal.h"

#include "host/host_buffers.h"
#include "host/host_clock.h"
#include "host/host_stacks.h"

#include <malloc.h>
#include <poll.h>
#include <stdio.h>
#include <sys/eventfd.h>
#include <sys/mman.h>
#include <sys/random.h>
#include <unistd.h>

/* Fibers run in one turn before the kernel is asked for news, so that busy fibers cannot keep completions waiting. */
#define TURN_SWITCHES 1024
/* The control reactor's fibers differ too much in cost to be counted. */
#define CONTROL_TURN_NS NS_PER_MS

/*
 * To sleep and be woken costs 10 to 25 µs on a virtual machine (the processor halts and is kicked awake); a client that sends its next request at
 * once is often back sooner. Looking again before sleeping costs SPIN_NS in vain, and saves half of that in time: it is a bet (base/bet.h). The
 * disk and everything else are remembered apart, because a wait with disk I/O under way ends on the disk's time. A disk is looked for no longer
 * than it takes to be woken, unless the client came back at once the last time: it then waits for each request, and gains what the wake-up costs.
 */
#define SPIN_NS		  40000ull  /* twice what a client on the same machine takes to come back */
#define SPIN_DISK_NS	  12000ull  /* with disk I/O under way */
#define SPIN_DISK_LONG_NS 100000ull /* what a flash disk takes for a read */
#define SPIN_REAPED_MAX	  2	    /* more completions than this in one turn: see spin_pays() */

_Noreturn void host_die(const char *what, int os_errno)
{
	fprintf(stderr, "oxbow: %s: %s\n", what, strerror(os_errno));
	abort();
}

/* ---- clock, chance, stacks ----------------------------------------------------------------------------------------- */

static uint64_t host_now_exact_ns(struct rt *rt)
{
	(void)rt;
	return host_clock_ns(CLOCK_MONOTONIC);
}

static uint64_t host_wall_ns(struct rt *rt)
{
	(void)rt;
	return host_clock_ns(CLOCK_REALTIME);
}

static void host_random(struct rt *rt, void *data, size_t len_bytes)
{
	(void)rt;
	for (char *p = data, *end = p + len_bytes; p < end;) {
		ssize_t n = RETRY_ON_EINTR(getrandom(p, (size_t)(end - p), 0));
		if (n > 0)
			p += n;
		else
			host_die("cannot get random numbers", errno);
	}
}

static void *host_stack_map(struct rt *rt, size_t size_bytes)
{
	(void)rt;
	return host_stack_new(size_bytes);
}

static void host_stack_unmap(struct rt *rt, void *low, size_t size_bytes)
{
	(void)rt;
	host_stack_free(low, size_bytes);
}

static void host_memory_unneeded(struct rt *rt, void *low, size_t size_bytes)
{
	(void)rt;
	host_pages_release(low, size_bytes);
}

/* ---- the inbox ----------------------------------------------------------------------------------------------------- */

static void host_ring_bell(struct host *h)
{
	uint64_t one = 1;
	ssize_t n = write(h->wake_fd, &one, sizeof(one));
	(void)n; /* fails only when the counter is full, and then the bell rings already */
}

/* A data reactor rings at the end of its turn: what it sends until then is for the same awakening. Nothing may wait for a control turn to end. */
static void bell_order(struct host *h)
{
	struct rt *sender = rt_current();
	if (sender && sender != sender->control && !host_of(sender)->to_wake)
		host_of(sender)->to_wake = h;
	else
		host_ring_bell(h);
}

static void bell_ring_ordered(struct host *h)
{
	if (h->to_wake)
		host_ring_bell(h->to_wake);
	h->to_wake = NULL;
}

/* Both sides order their store before their load (push, then asleep; asleep, then inbox), so one of them sees the other. */
void host_msg_send(struct host *h, struct host_msg *msg)
{
	msg->next = atomic_load_explicit(&h->inbox, memory_order_relaxed);
	while (!atomic_compare_exchange_weak(&h->inbox, &msg->next, msg))
		;
	if (atomic_load(&h->asleep) && atomic_exchange(&h->asleep, false))
		bell_order(h);
}

static struct host_msg *inbox_take(struct host *h)
{
	struct host_msg *newest = atomic_load_explicit(&h->inbox, memory_order_relaxed);
	if (!newest)
		return NULL;
	newest = atomic_exchange(&h->inbox, NULL);
	struct host_msg *oldest = NULL;
	while (newest) {
		struct host_msg *next = newest->next;
		newest->next = oldest;
		oldest = newest;
		newest = next;
	}
	return oldest;
}

static void msgs_run(struct host_msg *oldest)
{
	for (struct host_msg *m = oldest, *next; m; m = next) {
		next = m->next;
		m->run(m);
	}
}

struct post {
	struct host_msg msg;
	struct rt *target;
	void (*fn)(void *arg);
	void *arg;
};

static void post_run(struct host_msg *msg)
{
	struct post *p = container_of(msg, struct post, msg);
	fiber_spawn(p->target, "post", p->fn, p->arg);
	free(p);
}

static void host_post(struct rt *target, void (*fn)(void *arg), void *arg)
{
	if (target == rt_current()) {
		fiber_spawn(target, "post", fn, arg);
		return;
	}
	struct post *p = mem_alloc(sizeof(*p));
	*p = (struct post){.msg = {.run = post_run}, .target = target, .fn = fn, .arg = arg};
	host_msg_send(host_of(target), &p->msg);
}

static_assert(sizeof(struct host_msg) <= sizeof(struct rt_transfer), "a transfer has room for its note");

static void transfer_arrive(struct host_msg *msg)
{
	rt_core_receive((struct rt_transfer *)msg);
}

static void host_transfer(struct rt *target, struct rt_transfer *transfer)
{
	struct host_msg *msg = (struct host_msg *)transfer;
	msg->run = transfer_arrive;
	host_msg_send(host_of(target), msg);
}

/* ---- the ring ------------------------------------------------------------------------------------------------------ */

/* Best first: one thread submits and its completions wait for it to ask; then the same by courtesy; then old kernels. */
static const unsigned ring_flags[] = {
	IORING_SETUP_SUBMIT_ALL | IORING_SETUP_SINGLE_ISSUER | IORING_SETUP_DEFER_TASKRUN |
		IORING_SETUP_TASKRUN_FLAG,
	IORING_SETUP_SUBMIT_ALL | IORING_SETUP_COOP_TASKRUN | IORING_SETUP_TASKRUN_FLAG,
	0,
};

/* A seccomp filter may allow a ring to be made, and not to be used. The kernel itself would find fault with the descriptor. */
static int ring_calls_check(void)
{
	const int results[] = {io_uring_enter(~0u, 0, 0, 0, NULL),
			       io_uring_register(~0u, IORING_REGISTER_ENABLE_RINGS, NULL, 0)};
	for (size_t i = 0; i < ARRAY_COUNT(results); i++)
		if (results[i] == -EPERM || results[i] == -EACCES || results[i] == -ENOSYS)
			return results[i];
	return 0;
}

/* Disabled until the thread that will run it enables it: SINGLE_ISSUER binds to that thread. */
static int ring_open(struct host *h, unsigned entries)
{
	int ret = -EINVAL;
	for (size_t i = 0; i < ARRAY_COUNT(ring_flags) && ret == -EINVAL; i++) {
		struct io_uring_params params = {
			.flags = ring_flags[i] | IORING_SETUP_R_DISABLED | IORING_SETUP_CQSIZE |
				 IORING_SETUP_CLAMP,
			.cq_entries = entries * 4,
		};
		ret = io_uring_queue_init_params(entries, &h->ring, &params);
	}
	if (ret < 0)
		return ret == -EINVAL ? -EOPNOTSUPP : ret;
	/* The last stands for Linux 5.13, which has the multishot poll of the bell. */
	unsigned needed = IORING_FEAT_NODROP | IORING_FEAT_EXT_ARG | IORING_FEAT_RSRC_TAGS;
	ret = (h->ring.features & needed) == needed ? ring_calls_check() : -EOPNOTSUPP;
	if (ret < 0)
		io_uring_queue_exit(&h->ring);
	return ret;
}

static void ring_enable(struct host *h)
{
	if (!h->ring_enabled) {
		/* By its bare name: Debian's liburing 2.3 forgets to export io_uring_enable_rings(). */
		int ret = io_uring_register((unsigned)h->ring.ring_fd, IORING_REGISTER_ENABLE_RINGS, NULL, 0);
		if (ret < 0)
			host_die("cannot enable io_uring", -ret);
		h->ring_enabled = true;
	}
	if (!h->plain_ring_fd)
		io_uring_register_ring_fd(&h->ring); /* if refused, the plain one is used */
}

static bool ring_has_news(struct host *h)
{
	unsigned flags = IO_URING_READ_ONCE(*h->ring.sq.kflags);
	return flags & (IORING_SQ_TASKRUN | IORING_SQ_CQ_OVERFLOW);
}

/* Copy up to `max` completions out and hand their room back to the kernel, before any of them runs. */
static size_t cqes_copy(struct host *h, struct host_cqe *out, size_t max)
{
	struct io_uring_cqe *cqe;
	unsigned head;
	size_t count = 0;
	io_uring_for_each_cqe(&h->ring, head, cqe)
	{
		if (count == max)
			break;
		out[count++] =
			(struct host_cqe){(struct host_op *)(uintptr_t)cqe->user_data, cqe->res, cqe->flags};
	}
	io_uring_cq_advance(&h->ring, (unsigned)count);
	return count;
}

static void stash_reserve(struct host *h, size_t room)
{
	if (h->stash_count + room > h->stash_capacity) {
		h->stash_capacity = u64_max((h->stash_count + room) * 2, 64);
		h->stash = mem_realloc(h->stash, h->stash_capacity * sizeof(*h->stash));
	}
}

static void cqes_stash(struct host *h)
{
	size_t room = io_uring_cq_ready(&h->ring);
	stash_reserve(h, room);
	h->stash_count += cqes_copy(h, h->stash + h->stash_count, room);
}

void host_complete_later(struct host *h, struct host_op *op, int res)
{
	stash_reserve(h, 1);
	h->stash[h->stash_count++] = (struct host_cqe){op, res, 0};
}

static size_t cqes_ready(struct host *h)
{
	return h->epoll ? 0 : io_uring_cq_ready(&h->ring);
}

static void cqes_run(const struct host_cqe *cqes, size_t count)
{
	for (size_t i = 0; i < count; i++) {
		if (cqes[i].op)
			cqes[i].op->complete(cqes[i].op, cqes[i].res, cqes[i].flags);
	}
}

/* Run what has completed. What completes because of that waits for the next turn, by the bound. */
static void cqes_reap(struct host *h)
{
	struct host_cqe batch[128];
	h->last_reaped = (uint32_t)(h->stash_count + cqes_ready(h));
	if (h->stash_count) {
		struct host_cqe *stash = h->stash;
		size_t count = h->stash_count;
		h->stash = NULL;
		h->stash_count = h->stash_capacity = 0;
		cqes_run(stash, count);
		free(stash);
	}
	for (size_t left = cqes_ready(h); left;) {
		size_t count = cqes_copy(h, batch, u64_min(left, ARRAY_COUNT(batch)));
		cqes_run(batch, count);
		left -= count;
		if (!count)
			break;
	}
}

/* The kernel takes what is queued, or says why not. EINTR can leave entries behind: the next call takes them along. */
static bool ring_result_is_fatal(int ret)
{
	return ret < 0 && ret != -EINTR && ret != -EBUSY && ret != -EAGAIN && ret != -ETIME;
}

bool host_retry(unsigned *tries, void (*pause)(uint64_t ns))
{
	enum { AT_ONCE = 16, AFTER_PAUSES = 2000 };
	if (++*tries > AT_ONCE + AFTER_PAUSES)
		return false;
	if (*tries > AT_ONCE)
		pause(HOST_BUSY_PAUSE_NS);
	return true;
}

void host_thread_sleep(uint64_t ns)
{
	nanosleep(&(struct timespec){(time_t)(ns / NS_PER_S), (long)(ns % NS_PER_S)}, NULL);
}

struct io_uring_sqe *host_sqe(struct host *h)
{
	struct io_uring_sqe *sqe;
	unsigned tries = 0;
	while (!(sqe = io_uring_get_sqe(&h->ring))) {
		int ret = io_uring_submit(&h->ring);
		if (ring_result_is_fatal(ret) || !host_retry(&tries, host_thread_sleep))
			host_die("io_uring_submit", ret < 0 ? -ret : EAGAIN);
		if (ret == -EBUSY || ret == -EAGAIN) {
			cqes_stash(h);
			io_uring_get_events(&h->ring);
		}
	}
	return sqe;
}

static void wait_complete(struct host_op *op, int res, uint32_t flags)
{
	(void)flags;
	struct host_wait *w = container_of(op, struct host_wait, op);
	w->res = res;
	w->done = true;
	fiber_ready(w->fiber);
}

void host_wait_init(struct host_wait *w)
{
	*w = (struct host_wait){.op = {wait_complete}, .fiber = fiber_current()};
}

int host_await(struct io_uring_sqe *sqe, struct host_wait *w)
{
	host_wait_init(w);
	io_uring_sqe_set_data(sqe, &w->op);
	fiber_park();
	assert(w->done);
	return w->res;
}

void host_cancel(struct host *h, struct host_wait *w)
{
	if (h->epoll) {
		host_epoll_cancel(h, w);
		return;
	}
	struct io_uring_sqe *sqe = host_sqe(h);
	io_uring_prep_cancel64(sqe, (uintptr_t)&w->op, 0);
	io_uring_sqe_set_data(sqe, NULL);
}

/* ---- a turn -------------------------------------------------------------------------------------------------------- */

/* Edge-triggered: each ring of the bell is one completion, and the counter is never read. */
static void wake_complete(struct host_op *op, int res, uint32_t flags)
{
	(void)res;
	if (!(flags & IORING_CQE_F_MORE))
		container_of(op, struct host, wake_op)->wake_armed = false;
}

static void wake_arm(struct host *h)
{
	struct io_uring_sqe *sqe = host_sqe(h);
	io_uring_prep_poll_multishot(sqe, h->wake_fd, POLLIN);
	h->wake_op.complete = wake_complete;
	io_uring_sqe_set_data(sqe, &h->wake_op);
	h->wake_armed = true;
}

/* Runs the `done` of requests no kernel was needed for. What they submit is for the next turn. */
static void done_ios_run(struct host *h)
{
	struct list batch;
	struct rt_io *io;
	list_init(&batch);
	list_splice_tail(&batch, &h->done_ios);
	while ((io = list_pop(&batch, struct rt_io, link)))
		rt_io_complete(io);
}

static bool nothing_to_run(struct host *h)
{
	return list_empty(&h->done_ios) && !h->stash_count && !atomic_load(&h->inbox) &&
	       !atomic_load(&h->stopping);
}

static void alarm_complete(struct host_op *op, int res, uint32_t flags)
{
	(void)res, (void)flags;
	container_of(op, struct host, alarm_op)->alarm_ns = 0;
}

/* One timeout stays in the ring, so that a wait costs the kernel no timer of its own. It only moves forward in time by expiring. */
static void alarm_set(struct host *h)
{
	if (h->deadline_ns == UINT64_MAX || (h->alarm_ns && h->alarm_ns <= h->deadline_ns))
		return;
	struct io_uring_sqe *sqe = host_sqe(h);
	/* Relative, since the kernel would not translate a deadline from a time namespace. */
	const uint64_t wait_ns = h->deadline_ns - u64_min(h->deadline_ns, host_clock_ns(CLOCK_MONOTONIC));
	h->alarm_in =
		(struct __kernel_timespec){(long long)(wait_ns / NS_PER_S), (long long)(wait_ns % NS_PER_S)};
	h->alarm_op.complete = alarm_complete;
	if (h->alarm_ns) /* if it has just expired, its completion ends this wait */
		io_uring_prep_timeout_update(sqe, &h->alarm_in, (uintptr_t)&h->alarm_op, 0);
	else
		io_uring_prep_timeout(sqe, &h->alarm_in, 0, 0);
	io_uring_sqe_set_data(sqe, h->alarm_ns ? NULL : &h->alarm_op);
	h->alarm_ns = u64_max(h->deadline_ns, 1);
}

static int ring_wait(struct host *h)
{
	alarm_set(h);
	return h->stash_count ? io_uring_submit(&h->ring) : io_uring_submit_and_wait(&h->ring, 1);
}

static bool ring_is_quiet(struct host *h)
{
	return (h->epoll || (!ring_has_news(h) && !io_uring_cq_ready(&h->ring))) && nothing_to_run(h);
}

/* Look for so long, or until the next timer, whether something comes. Reads memory only: whoever brings news to a reactor that
 * is awake just leaves it there. Only epoll has to be asked. */
static bool spin(struct host *h, uint64_t limit_ns)
{
	uint64_t now_ns = host_clock_ns(CLOCK_MONOTONIC);
	uint64_t end_ns = u64_min(now_ns + limit_ns, h->deadline_ns);
	while (now_ns < end_ns) {
		if (h->epoll)
			host_epoll_collect(h, false);
		for (int i = 0; i < 16; i++) {
			if (!ring_is_quiet(h))
				return true;
			host_cpu_relax();
		}
		const uint64_t before_ns = now_ns;
		now_ns = host_clock_ns(CLOCK_MONOTONIC);
		h->spun_ns += now_ns - before_ns;
	}
	return false;
}

/* Before sleeping; true if there is something to do after all. Not worth it when completions come many at a time: while we
 * sleep they gather, and are cheaper together. */
static bool spin_pays(struct host *h)
{
	bool for_disk = h->disk_in_flight > 0;
	struct bet *s = &h->spin[!for_disk ? 0 : h->flushes_in_flight ? 2 : 1];
	if (h->last_reaped > SPIN_REAPED_MAX || !ring_is_quiet(h) || !bet_wanted(s))
		return false;
	if (!h->epoll && io_uring_sq_ready(&h->ring)) {
		int ret = io_uring_submit(&h->ring);
		if (ring_result_is_fatal(ret))
			host_die("io_uring_submit", -ret);
		if (!ring_is_quiet(h)) /* it was done at once, which says nothing about waiting */
			return true;
	}
	/* A flush needs a thread of the kernel, which is often woken on this very processor. */
	bool is_awaited = h->spin[0].wins > 0 && h->flushes_in_flight == 0;
	bool came = spin(h, !for_disk ? SPIN_NS : is_awaited ? SPIN_DISK_LONG_NS : SPIN_DISK_NS);
	bet_learn(s, came);
	return came;
}

static int ring_poll(struct host *h)
{
	if (io_uring_sq_ready(&h->ring))
		return io_uring_submit_and_get_events(&h->ring);
	return ring_has_news(h) ? io_uring_get_events(&h->ring) : 0;
}

static void ring_turn(struct host *h, bool busy)
{
	int ret;
	if (!h->wake_armed)
		wake_arm(h);
	h->is_behind = busy || !ring_is_quiet(h);
	busy = busy || spin_pays(h);
	if (!busy)
		atomic_store(&h->asleep, true);
	if (busy || !nothing_to_run(h))
		ret = ring_poll(h);
	else
		ret = ring_wait(h);
	atomic_store_explicit(&h->asleep, false, memory_order_relaxed);
	if (ring_result_is_fatal(ret))
		host_die("io_uring_enter", -ret);
}

static void epoll_turn(struct host *h, bool busy)
{
	host_aio_submit(h);
	host_epoll_collect(h, false);
	h->is_behind = busy || !nothing_to_run(h);
	if (h->is_behind || spin_pays(h))
		return;
	atomic_store(&h->asleep, true);
	if (nothing_to_run(h))
		host_epoll_collect(h, true);
	atomic_store_explicit(&h->asleep, false, memory_order_relaxed);
}

/* True if there is more to run. */
static bool turn_run(struct host *h)
{
	/* Before the clock is read, so that it does not go back for a fiber that comes from another reactor. */
	struct host_msg *mail = inbox_take(h);
	const uint64_t now_ns = host_clock_ns(CLOCK_MONOTONIC);
	h->rt.lag_ns = h->is_behind ? now_ns - h->rt.now_ns : 0;
	h->rt.now_ns = now_ns;
	atomic_store_explicit(&h->turns, h->turns + 1, memory_order_relaxed);
	cqes_reap(h);
	msgs_run(mail);
	done_ios_run(h);
	const bool is_control = h->rt.reactor_count > 1;
	const uint64_t end_ns = h->rt.now_ns + CONTROL_TURN_NS;
	bool busy;
	do
		busy = rt_core_run(&h->rt, is_control ? 1 : TURN_SWITCHES);
	while (busy && is_control && host_clock_ns(CLOCK_MONOTONIC) < end_ns);
	h->deadline_ns = rt_core_next_deadline_ns(&h->rt);
	return busy;
}

void host_rt_run(struct rt *rt)
{
	struct host *h = host_of(rt);
	if (!h->epoll)
		ring_enable(h);
	rt_core_enter(rt);
	/* Data reactors run only while their control reactor does, so a program may start and exit without regard to them. */
	for (unsigned i = 1; i < rt->reactor_count; i++)
		host_reactor_release(rt->reactors[i]);
	while (!atomic_load_explicit(&h->stopping, memory_order_relaxed)) {
		host_gate_enter(h);
		bool busy = turn_run(h);
		host_gate_leave(h);
		bell_ring_ordered(h);
		if (h->epoll)
			epoll_turn(h, busy);
		else
			ring_turn(h, busy);
	}
	for (unsigned i = 1; i < rt->reactor_count; i++)
		host_reactor_claim(rt->reactors[i]);
	rt_core_enter(NULL);
	atomic_store(&h->stopping, false);
	if (!h->epoll && !h->plain_ring_fd)
		io_uring_unregister_ring_fd(&h->ring);
}

void host_rt_stop(struct rt *rt)
{
	struct host *h = host_of(rt);
	atomic_store(&h->stopping, true);
	host_ring_bell(h);
}

/* ---- birth and death ------------------------------------------------------------------------------------------------- */

static const struct rt_ops host_ops = {
	.now_exact_ns = host_now_exact_ns,
	.wall_ns = host_wall_ns,
	.random = host_random,
	.stack_map = host_stack_map,
	.stack_unmap = host_stack_unmap,
	.stack_unguarded_bytes = host_stack_unguarded_bytes,
	.memory_unneeded = host_memory_unneeded,
	.large_buffer_new = host_buffer_new,
	.large_buffer_free = host_buffer_free,
	.post = host_post,
	.transfer = host_transfer,
	.claim = host_reactor_claim,
	.release = host_reactor_release,
	.stats = host_reactor_stats,
	.busy_ns = host_reactor_busy_ns,
	.offload = host_offload,
	.offload_request = host_offload_request,
	.offload_bulk = host_offload_bulk,
	.disk_open = host_disk_open,
	.disk_close = host_disk_close,
	.disk_reader_new = host_disk_reader_new,
	.disk_leave = host_disk_leave,
	.disk_space = host_disk_space,
	.disk_allocate = host_disk_allocate,
	.disk_grow = host_disk_grow,
	.disk_is_deleted = host_disk_is_deleted,
	.disk_expect = host_disk_expect,
	.scratch_attach = host_scratch_attach,
	.scratch_remove = host_scratch_remove,
	.disk_probe = host_disk_probe,
	.io_submit = host_io_submit,
	.io_try = host_io_try,
	.listen = host_listen,
	.listener_address = host_listener_address,
	.accept = host_accept,
	.listener_close = host_listener_close,
	.connect = host_connect,
	.recv = host_recv,
	.send = host_send,
	.conn_is_behind = host_conn_is_behind,
	.conn_shutdown = host_conn_shutdown,
	.conn_close = host_conn_close,
	.conn_peer = host_conn_peer,
	.conn_local = host_conn_local,
	.blk = &host_blk_ops,
	.nbd = &host_nbd_ops,
};

static struct rt *reactor_new(const struct host_options *options, bool uses_epoll,
			      struct host_refusal *refusal)
{
	struct host *h = mem_alloc_aligned(CACHE_LINE, sizeof(*h));
	memset(h, 0, sizeof(*h));
	h->wake_fd = eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK);
	int ret = h->wake_fd < 0 ? -errno
		  : uses_epoll	 ? host_epoll_open(h)
				 : ring_open(h, options->ring_entries ? options->ring_entries : 1024);
	if (ret < 0) {
		*refusal = (struct host_refusal){h->wake_fd < 0 ? "eventfd"
						 : uses_epoll	? "epoll"
								: "io_uring",
						 -ret};
		if (h->wake_fd >= 0)
			close(h->wake_fd);
		free(h);
		return NULL;
	}
	rt_core_init(&h->rt, &host_ops);
	h->rt.now_ns = host_clock_ns(CLOCK_MONOTONIC);
	h->schedstat_fd = -1;
	h->plain_ring_fd = options->plain_ring_fd;
	h->connections_max = (uint32_t)u64_or(options->connections_max, UINT32_MAX);
	list_init(&h->done_ios);
	list_init(&h->aio_batches);
	list_init(&h->listeners);
	fmutex_init(&h->nbd_calling);
	fmutex_init(&h->nbd_making);
	return &h->rt;
}

struct rt *host_node_new(const struct host_options *options, bool uses_epoll, struct host_refusal *refusal)
{
	struct rt *rt = reactor_new(options, uses_epoll, refusal);
	if (!rt)
		return NULL;
	host_of(rt)->workers = host_workers_start(options->worker_threads ? options->worker_threads : 2);
	for (unsigned i = 0; i < options->data_reactors; i++) {
		struct rt *data = reactor_new(options, uses_epoll, refusal);
		if (data && host_reactor_start(host_of(rt), host_of(data)) == 0)
			continue;
		if (data)
			*refusal = (struct host_refusal){"a thread", EAGAIN};
		host_rt_free(rt);
		return NULL;
	}
	return rt;
}

#define TRIM_BATCH 128 /* system calls between two pauses */

void host_rt_trim(struct rt *rt)
{
	for (unsigned i = 0; i < rt_reactor_count(rt); i++) {
		RT_VISIT(rt_reactor(rt, i));
		for (uint64_t left = rt_current()->fibers_live - rt_current()->trimmed_count; left > 0;) {
			uint64_t count = u64_min(left, TRIM_BATCH);
			rt_core_trim(rt_reactor(rt, i), count);
			left -= count;
			if (left)
				fiber_sleep(NS_PER_MS);
		}
	}
	/* Volumes that start or stop leave holes between what others keep. Steady I/O leaves none, and would only fault the pages in again. */
	struct host *h = host_of(rt);
	if (h->connections != h->connections_at_trim)
		malloc_trim(0);
	h->connections_at_trim = h->connections;
}

struct host_usage host_rt_usage(struct rt *rt)
{
	const struct host *h = host_of(rt);
	bool is_refusing = h->connections >= h->connections_max || rt->now_ns < h->refusing_until_ns;
	return (struct host_usage){h->connections, h->connections_refused, is_refusing};
}

static void reactor_free(struct host *h)
{
	struct rt *rt = &h->rt;
	assert(rt->fibers_live == 0 && list_empty(&h->done_ios));
	for (struct host_msg *m = inbox_take(h), *next; m; m = next) {
		next = m->next;
		if (m->run == post_run)
			free(container_of(m, struct post, msg));
		else
			m->run(m); /* a job nobody waits for: it frees itself */
	}
	host_listeners_free(h);
	host_ublk_free(h);
	host_aio_close(h);
	if (h->epoll)
		host_epoll_close(h);
	else
		io_uring_queue_exit(&h->ring);
	close(h->wake_fd);
	if (h->schedstat_fd >= 0)
		close(h->schedstat_fd);
	free(h->stash);
	rt_core_fini(rt);
	free(h);
}

void host_rt_free(struct rt *rt)
{
	struct host *h = host_of(rt);
	assert(h->open_objects == 0);
	host_reactors_stop(h);
	host_workers_stop(h->workers);
	if (h->bulk_workers)
		host_workers_stop(h->bulk_workers);
	if (h->request_workers)
		host_workers_stop(h->request_workers);
	for (unsigned i = rt_reactor_count(rt); i-- > 0;)
		reactor_free(host_of(rt_reactor(rt, i)));
}
