/*
 * host_share.c: a reactor's helpers: threads with a ring each, for what the kernel has to do.
 *
 * Seven tenths of what a 4 KiB read costs are the kernel's: it copies out of the file and into the socket. Any ring can have that done, so a
 * reactor that is busy (host_share.h) hands it over, one request at a time:
 *
 *     reactor                                   helper
 *     rt_send() ------ an errand, by note ----> its ring's: copied here
 *     other fibers run                            |
 *     the fiber goes on <------- the result ------+
 *
 * Everything still belongs to the reactor that made it; all that is above the door runs there, and knows nothing of this. A helper is a
 * reactor without fibers: it sees a descriptor and memory, which stay as they are until the errand is back.
 *
 * What is done comes back together, when the helper has nothing else to do: answers that are ready at once leave in one send.
 *
 * Handed over are sends, and reads and writes of disks. Receives are not: they mostly wait, and nothing was gained by it.
 */
#include "host/host_internal.h"

#include <signal.h>

/* ---- helpers --------------------------------------------------------------------------------------------------------------- */

static void *helper_main(void *arg)
{
	host_rt_run(arg);
	return NULL;
}

/* Signals are for the threads that know them: a helper is born with all of them blocked. */
static int helper_start(struct host_helper *helper)
{
	sigset_t all, old;
	struct rt *rt = host_helper_new();
	if (!rt)
		return OXE_SYS;
	helper->host = host_of(rt);
	sigfillset(&all);
	pthread_sigmask(SIG_SETMASK, &all, &old);
	int os_errno = pthread_create(&helper->thread, NULL, helper_main, rt);
	pthread_sigmask(SIG_SETMASK, &old, NULL);
	if (os_errno)
		host_rt_free(rt);
	else
		pthread_setname_np(helper->thread, "oxbow-helper");
	return os_errno ? OXE_SYS : 0;
}

int host_helpers_start(struct host *h, unsigned count)
{
	h->helpers = count ? mem_zalloc(count * sizeof(*h->helpers)) : NULL;
	int err = 0;
	while (!err && h->helper_count < count) {
		err = helper_start(&h->helpers[h->helper_count]);
		h->helper_count += !err;
	}
	return err;
}

void host_helpers_stop(struct host *h)
{
	assert(h->copies == 0);
	for (unsigned i = 0; i < h->helper_count; i++) {
		host_rt_stop(&h->helpers[i].host->rt);
		pthread_join(h->helpers[i].thread, NULL);
		host_rt_free(&h->helpers[i].host->rt);
	}
	free(h->helpers);
}

/* ---- who gets what ---------------------------------------------------------------------------------------------------------- */

/* How far it is, it tells where only it writes; that is read no more often than needed, as each time costs both of them a miss. */
static bool has_room(struct host_helper *helper)
{
	if (helper->given_bytes - helper->taken_bytes < SHARE_BACKLOG_BYTES)
		return true;
	helper->taken_bytes = atomic_load_explicit(&helper->host->taken_bytes, memory_order_relaxed);
	return helper->given_bytes - helper->taken_bytes < SHARE_BACKLOG_BYTES;
}

/* Who has nothing else to do would only wait for the helper. */
bool host_may_give(struct host *h)
{
	if (h->helper_count == 0)
		return false;
	return h->gives_always ||
	       (trial_wants_help(&h->trial) && load_is_high(&h->load) && host_has_more_to_do(h));
}

/* The first that has room: the others may sleep. */
struct host *host_helper_find(struct host *h, uint64_t len_bytes)
{
	if (!host_may_give(h))
		return NULL;
	for (unsigned i = 0; i < h->helper_count; i++) {
		if (!has_room(&h->helpers[i]))
			continue;
		h->helpers[i].given_bytes += len_bytes + SHARE_REQUEST_BYTES;
		return h->helpers[i].host;
	}
	return NULL;
}

void host_errand_taken(uint64_t len_bytes)
{
	struct host *h = host_of(rt_current());
	uint64_t before = atomic_load_explicit(&h->taken_bytes, memory_order_relaxed);
	atomic_store_explicit(&h->taken_bytes, before + len_bytes + SHARE_REQUEST_BYTES,
			      memory_order_relaxed);
}

/* ---- an entry for the ring --------------------------------------------------------------------------------------------------- */

struct errand {
	struct host_msg msg; /* there, and back */
	struct host_op op;
	const struct io_uring_sqe *sqe;
	uint64_t len_bytes;
	struct host *home;
	struct fiber *fiber;
	int res;
};

static void errand_return(struct host_msg *msg)
{
	struct errand *e = container_of(msg, struct errand, msg);
	e->home->copies--;
	fiber_ready(e->fiber);
}

static void errand_complete(struct host_op *op, int res, uint32_t flags)
{
	struct errand *e = container_of(op, struct errand, op);
	(void)flags;
	e->res = res;
	e->msg.run = errand_return;
	host_errand_return(e->home, &e->msg);
}

static void errand_begin(struct host_msg *msg)
{
	struct errand *e = container_of(msg, struct errand, msg);
	struct io_uring_sqe *sqe = host_sqe(host_of(rt_current()));
	*sqe = *e->sqe;
	io_uring_sqe_set_data(sqe, &e->op);
	host_errand_taken(e->len_bytes);
}

int host_errand_await(struct host *helper, const struct io_uring_sqe *sqe, uint64_t len_bytes)
{
	struct errand e = {.msg = {.run = errand_begin},
			   .op = {errand_complete},
			   .sqe = sqe,
			   .len_bytes = len_bytes,
			   .home = host_of(rt_current()),
			   .fiber = fiber_current()};
	e.home->copies++;
	host_msg_send(helper, &e.msg);
	fiber_park();
	return e.res;
}
