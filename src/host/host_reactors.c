/*
 * host_reactors.c: the threads of a node's data reactors, and how the control reactor claims one (rt/reactors.h).
 *
 * Each data reactor has a gate, a word that it passes before and after a turn. It costs one uncontended atomic operation each way. Its ring is
 * not behind the gate, so a claim does not disturb a reactor that sleeps or is in the kernel.
 *
 *     data reactor                             control reactor
 *     enter: set RUNNING, unless CLAIMED       claim: set CLAIMED, then wait until it is not RUNNING
 *            else set WAITING, and sleep       release: clear CLAIMED, and wake it if it is WAITING
 *     leave: clear RUNNING
 *
 * A reactor that wakes and finds the next claim in place sets HANDOFF, and that release sets RUNNING for it. So claims cannot starve it.
 * Handing over every time would cost each of a series of claims two context switches.
 */
#include "host/host_internal.h"

#include "host/host_clock.h"

#include <fcntl.h>
#include <linux/futex.h>
#include <signal.h>
#include <stdio.h>
#include <sys/syscall.h>
#include <unistd.h>

enum { GATE_RUNNING = 1, GATE_CLAIMED = 2, GATE_WAITING = 4, GATE_HANDOFF = 8 };

/* Most claims, and most runs of a fiber, end sooner than a thread can sleep and be woken. */
#define GATE_SPINS 200

static void gate_sleep(struct host *h, uint32_t seen)
{
	syscall(SYS_futex, &h->gate, FUTEX_WAIT_PRIVATE, seen, NULL, NULL, 0);
}

static void gate_wake(struct host *h)
{
	syscall(SYS_futex, &h->gate, FUTEX_WAKE_PRIVATE, 2, NULL, NULL, 0);
}

void host_gate_enter(struct host *h)
{
	uint32_t gate = 0, mark = GATE_WAITING;
	if (likely(atomic_compare_exchange_strong(&h->gate, &gate, GATE_RUNNING)))
		return;
	uint64_t since_ns = rt_now_exact_ns(&h->rt);
	for (unsigned spins = 0; !((gate = atomic_load(&h->gate)) & GATE_RUNNING); spins++) {
		if (!gate) {
			atomic_compare_exchange_strong(&h->gate, &gate, GATE_RUNNING);
		} else if (spins < GATE_SPINS) {
			host_cpu_relax();
		} else if (atomic_compare_exchange_strong(&h->gate, &gate, gate | mark)) {
			gate_sleep(h, gate | mark);
			mark |= GATE_HANDOFF;
		}
	}
	h->paused_ns += rt_now_exact_ns(&h->rt) - since_ns;
}

void host_gate_leave(struct host *h)
{
	if (atomic_fetch_and(&h->gate, ~(uint32_t)GATE_RUNNING) & GATE_CLAIMED)
		gate_wake(h);
}

static struct host *data_host(struct host *control, unsigned index)
{
	return host_of(rt_reactor(&control->rt, index));
}

void host_reactor_claim(struct rt *rt)
{
	struct host *h = host_of(rt);
	uint32_t gate = atomic_fetch_or(&h->gate, GATE_CLAIMED);
	assert(!(gate & GATE_CLAIMED));
	if (!(gate & GATE_RUNNING))
		return;
	rt->is_wanted = true;
	for (unsigned spins = 0; (gate = atomic_load(&h->gate)) & GATE_RUNNING; spins++) {
		if (spins < GATE_SPINS)
			host_cpu_relax();
		else
			gate_sleep(h, gate);
	}
	rt->is_wanted = false;
}

static void nudge_arrive(struct host_msg *msg)
{
	container_of(msg, struct host, nudge)->is_nudged = false;
}

void host_reactor_release(struct rt *rt)
{
	struct host *h = host_of(rt);
	/* It may be asleep, and the control reactor has made a fiber of it ready or armed an earlier timer. */
	bool nudges = !h->is_nudged &&
		      (!list_empty(&rt->run_queue) || rt_core_next_deadline_ns(rt) < h->deadline_ns);
	if (nudges)
		h->is_nudged = true;
	uint32_t gate = GATE_CLAIMED;
	while (!atomic_compare_exchange_weak(&h->gate, &gate, gate & GATE_HANDOFF ? GATE_RUNNING : 0))
		;
	if (gate & GATE_WAITING)
		gate_wake(h);
	if (nudges)
		host_msg_send(h, &h->nudge);
}

struct rt_reactor_stats host_reactor_stats(struct rt *rt)
{
	const struct host *h = host_of(rt);
	struct rt_reactor_stats stats = {.paused_ns = h->paused_ns, .turns = h->turns};
	struct timespec spent;
	clockid_t clock;
	if (!pthread_getcpuclockid(h->has_thread ? h->thread : pthread_self(), &clock) &&
	    !clock_gettime(clock, &spent))
		stats.cpu_ns = (uint64_t)spent.tv_sec * NS_PER_S + (uint64_t)spent.tv_nsec;
	return stats;
}

/* The second number of schedstat is the time spent waiting for a processor. The first lags by up to a tick, so the clock is asked for that. */
uint64_t host_reactor_busy_ns(struct rt *rt)
{
	struct host *h = host_of(rt);
	char text[80] = "";
	if (!h->has_thread) /* the control reactor is not helped */
		return 0;
	if (h->schedstat_fd < 0)
		h->schedstat_fd = open("/proc/thread-self/schedstat", O_RDONLY | O_CLOEXEC);
	const char *waited =
		pread(h->schedstat_fd, text, sizeof(text) - 1, 0) > 0 ? strchr(text, ' ') : nullptr;
	const uint64_t busy_ns =
		host_clock_ns(CLOCK_THREAD_CPUTIME_ID) + (waited ? strtoull(waited, nullptr, 10) : 0);
	return busy_ns - u64_min(busy_ns, h->spun_ns);
}

static void *reactor_main(void *rt)
{
	host_rt_run(rt);
	return NULL;
}

int host_reactor_start(struct host *control, struct host *h)
{
	char name[16];
	sigset_t blocked, before;
	h->nudge.run = nudge_arrive;
	atomic_store(&h->gate, GATE_CLAIMED);
	rt_core_join(&control->rt, &h->rt);

	/* Signals that ask for something are for the control reactor. Those of a fault stay with the thread that has it. */
	sigfillset(&blocked);
	sigdelset(&blocked, SIGSEGV);
	sigdelset(&blocked, SIGBUS);
	pthread_sigmask(SIG_SETMASK, &blocked, &before);
	h->has_thread = pthread_create(&h->thread, NULL, reactor_main, &h->rt) == 0;
	pthread_sigmask(SIG_SETMASK, &before, NULL);
	if (!h->has_thread)
		return OXE_SYS;
	snprintf(name, sizeof(name), "oxbow-data-%u", rt_index(&h->rt) % 100);
	pthread_setname_np(h->thread, name);
	return 0;
}

void host_reactors_stop(struct host *control)
{
	unsigned count = rt_reactor_count(&control->rt);
	for (unsigned i = 1; i < count; i++) {
		host_rt_stop(rt_reactor(&control->rt, i));
		host_reactor_release(rt_reactor(&control->rt, i));
	}
	for (unsigned i = 1; i < count; i++)
		if (data_host(control, i)->has_thread)
			pthread_join(data_host(control, i)->thread, NULL);
}
