/*
 * host_aio.c: direct reads and writes through Linux AIO, for a reactor without io_uring.
 *
 * The requests of a turn are handed in together at its end, and each completion rings the reactor's bell. io_submit() can block, and a
 * reactor must not:
 *
 *   - The reactor hands in reads, and writes to block devices, with RWF_NOWAIT. What would have to wait comes back with EAGAIN.
 *   - A write to a file waits in spite of that flag, for a frozen file system and for the journal that takes the file's new time.
 *     So a thread of that disk hands it in.
 *
 * Whatever AIO does not take, host_disk.c does with an ordinary call on a thread. That is everything if there is no AIO.
 */
#include "host/host_internal.h"

#include "base/log.h"

#include <sys/syscall.h>
#include <unistd.h>

#define DEPTH	   512 /* of a reactor. It counts against fs.aio-max-nr, which is 65536 by default */
#define BATCH_MAX  32
#define EVENTS_MAX 128

struct batch {
	struct host_job job; /* first: its worker may free it */
	struct list link;
	struct host_workers *submitter;
	aio_context_t context;
	unsigned count;
	int refusals[BATCH_MAX]; /* errno; 0: the kernel has the request */
	struct iocb requests[BATCH_MAX];
};

/* Made at the first request, because a process that has a context takes some 30 ms longer to exit. */
bool host_aio_is_there(struct host *h)
{
	if (likely(h->was_aio_sought))
		return h->aio != 0;
	h->was_aio_sought = true;
	/* The calls that follow do nothing, unless a seccomp filter refuses them. */
	if (syscall(SYS_io_setup, DEPTH, &h->aio) == 0 && syscall(SYS_io_submit, h->aio, 0L, NULL) == 0 &&
	    syscall(SYS_io_getevents, h->aio, 0L, 0L, NULL, &(struct timespec){0}) == 0)
		return true;
	LOG_WARN("disk.no_aio", "Linux AIO is not available, so disks are served by threads, which is slower",
		 F_STR("reason", errno == EAGAIN ? "the sysctl fs.aio-max-nr is used up" : strerror(errno)));
	host_aio_close(h);
	return false;
}

void host_aio_close(struct host *h)
{
	assert(list_empty(&h->aio_batches));
	if (h->aio)
		syscall(SYS_io_destroy, h->aio);
	h->aio = 0;
}

static struct batch *batch_with_room(struct host *h, struct host_workers *submitter)
{
	struct batch *b;
	list_for_each (b, &h->aio_batches, link)
		if (b->submitter == submitter)
			return b;
	b = mem_alloc(sizeof(*b));
	b->submitter = submitter;
	b->context = h->aio;
	b->count = 0;
	list_add_tail(&h->aio_batches, &b->link);
	return b;
}

/* The kernel stops at the first request that it refuses, and says why when that is the first. */
static void batch_submit(struct host_job *job)
{
	struct batch *b = container_of(job, struct batch, job);
	struct iocb *requests[BATCH_MAX];
	bool is_whole = true;
	for (unsigned i = 0; i < b->count; i++) {
		requests[i] = &b->requests[i];
		b->refusals[i] = 0;
	}
	for (unsigned at = 0; at < b->count;) {
		long taken = syscall(SYS_io_submit, b->context, (long)(b->count - at), requests + at);
		if (taken > 0) {
			at += (unsigned)taken;
		} else {
			b->refusals[at++] = errno == EOPNOTSUPP ? EOPNOTSUPP : EAGAIN;
			is_whole = false;
		}
	}
	if (is_whole) /* nothing to wake the reactor for */
		job->finish = NULL;
}

static void batch_finish(struct host_job *job)
{
	struct batch *b = container_of(job, struct batch, job);
	for (unsigned i = 0; i < b->count; i++)
		if (b->refusals[i])
			host_complete_later(job->home, (struct host_op *)(uintptr_t)b->requests[i].aio_data,
					    -b->refusals[i]);
	free(b);
}

static void batch_start(struct host *h, struct batch *b)
{
	b->job = (struct host_job){.home = h, .work = batch_submit, .finish = batch_finish};
	if (b->submitter) {
		host_job_start_on(h, b->submitter, &b->job);
	} else {
		batch_submit(&b->job);
		batch_finish(&b->job);
	}
}

void host_aio_queue(struct host *h, struct host_workers *submitter, struct iocb request, struct host_op *op)
{
	assert(h->aio);
	request.aio_data = (uintptr_t)op;
	request.aio_flags = IOCB_FLAG_RESFD;
	request.aio_resfd = (uint32_t)h->wake_fd;
	if (!submitter)
		request.aio_rw_flags |= RWF_NOWAIT;
	struct batch *b = batch_with_room(h, submitter);
	b->requests[b->count++] = request;
	if (b->count == BATCH_MAX) {
		list_del(&b->link);
		batch_start(h, b);
	}
}

void host_aio_submit(struct host *h)
{
	struct batch *b;
	while ((b = list_pop(&h->aio_batches, struct batch, link)))
		batch_start(h, b);
}

/* All of them: the bell does not ring again for what is left. */
void host_aio_collect(struct host *h)
{
	struct io_event events[EVENTS_MAX];
	for (long count = EVENTS_MAX; h->aio && h->disk_in_flight && count == EVENTS_MAX;) {
		count = syscall(SYS_io_getevents, h->aio, 0L, (long)EVENTS_MAX, events,
				&(struct timespec){0});
		if (count < 0 && errno != EINTR) /* which it says only if there is none */
			host_die("io_getevents", errno);
		for (long i = 0; i < count; i++)
			host_complete_later(h, (struct host_op *)(uintptr_t)events[i].data,
					    (int)events[i].res);
	}
}
