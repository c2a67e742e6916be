/* host_worker.c: a few threads for what blocks or computes long. They touch nothing a reactor owns; results go home by note. */
#include "host/host_internal.h"

#include <sched.h>
#include <signal.h>
#include <stdio.h>
#include <sys/resource.h>

#define BULK_THREADS_MAX 8
#define BULK_NICE	 10
#define DISK_STACK_BYTES (256 * KiB)

struct host_workers {
	pthread_mutex_t lock;
	pthread_cond_t work;
	struct host_job *first, **last;
	bool stopping;
	unsigned count, count_max;
	unsigned idle_count, job_count; /* threads that wait for a job; jobs that wait for a thread */
	void *(*thread_main)(void *arg);
	size_t stack_bytes; /* 0: the default */
	pthread_t threads[];
};

/* The oldest job; NULL when the pool stops and none is left. */
static struct host_job *job_next(struct host_workers *w)
{
	pthread_mutex_lock(&w->lock);
	w->idle_count++;
	while (!w->first && !w->stopping)
		pthread_cond_wait(&w->work, &w->lock);
	w->idle_count--;
	struct host_job *job = w->first;
	if (job) {
		w->job_count--;
		w->first = job->next;
		if (!w->first)
			w->last = &w->first;
	}
	pthread_mutex_unlock(&w->lock);
	return job;
}

static void *worker_main(void *arg)
{
	for (struct host_job *job; (job = job_next(arg));) {
		job->work(job);
		if (job->finish)
			host_msg_send(job->home, &job->msg);
		else
			free(job);
	}
	return NULL;
}

/* A batch thread does not preempt another when it wakes. Linux applies both settings to the calling thread; if it refuses, only latency suffers. */
void host_thread_demote(void)
{
	pthread_setschedparam(pthread_self(), SCHED_BATCH, &(struct sched_param){0});
	setpriority(PRIO_PROCESS, 0, getpriority(PRIO_PROCESS, 0) + BULK_NICE);
}

static void *bulk_worker_main(void *arg)
{
	host_thread_demote();
	return worker_main(arg);
}

static void *request_worker_main(void *arg)
{
	pthread_setname_np(pthread_self(), "oxbow-cipher");
	return worker_main(arg);
}

static void *disk_worker_main(void *arg)
{
	pthread_setname_np(pthread_self(), "oxbow-disk");
	return worker_main(arg);
}

/* Signals are for the threads that know them: a worker is born with all of them blocked. */
static bool thread_add(struct host_workers *w)
{
	sigset_t all, old;
	pthread_attr_t attributes;
	pthread_attr_init(&attributes);
	if (w->stack_bytes)
		pthread_attr_setstacksize(&attributes, w->stack_bytes);
	sigfillset(&all);
	pthread_sigmask(SIG_SETMASK, &all, &old);
	bool is_added = pthread_create(&w->threads[w->count], &attributes, w->thread_main, w) == 0;
	pthread_sigmask(SIG_SETMASK, &old, NULL);
	pthread_attr_destroy(&attributes);
	w->count += is_added;
	return is_added;
}

static struct host_workers *workers_new(unsigned count_max, void *(*thread_main)(void *arg))
{
	struct host_workers *w = mem_zalloc(sizeof(*w) + count_max * sizeof(w->threads[0]));
	pthread_mutex_init(&w->lock, NULL);
	pthread_cond_init(&w->work, NULL);
	w->last = &w->first;
	w->count_max = count_max;
	w->thread_main = thread_main;
	return w;
}

static struct host_workers *workers_start(unsigned count, void *(*thread_main)(void *arg))
{
	struct host_workers *w = workers_new(count, thread_main);
	while (w->count < count) {
		if (!thread_add(w)) {
			fprintf(stderr, "oxbow: cannot start a worker thread\n");
			abort();
		}
	}
	return w;
}

struct host_workers *host_disk_workers_start(unsigned count_max)
{
	struct host_workers *w = workers_new(count_max, disk_worker_main);
	w->stack_bytes = DISK_STACK_BYTES;
	if (thread_add(w))
		return w;
	host_workers_stop(w);
	return NULL;
}

struct host_workers *host_workers_start(unsigned count)
{
	return workers_start(count, worker_main);
}

void host_workers_stop(struct host_workers *w)
{
	pthread_mutex_lock(&w->lock);
	w->stopping = true;
	pthread_cond_broadcast(&w->work);
	pthread_mutex_unlock(&w->lock);
	for (unsigned i = 0; i < w->count; i++)
		pthread_join(w->threads[i], NULL);
	pthread_cond_destroy(&w->work);
	pthread_mutex_destroy(&w->lock);
	free(w);
}

static void job_home(struct host_msg *msg)
{
	struct host_job *job = container_of(msg, struct host_job, msg);
	job->finish(job);
}

void host_job_start_on(struct host *h, struct host_workers *w, struct host_job *job)
{
	job->home = h;
	job->msg.run = job_home;
	job->next = NULL;
	pthread_mutex_lock(&w->lock);
	*w->last = job;
	w->last = &job->next;
	if (++w->job_count > w->idle_count && w->count < w->count_max)
		(void)thread_add(w); /* else the job waits for one of those that there are */
	pthread_mutex_unlock(&w->lock);
	pthread_cond_signal(&w->work);
}

void host_job_start(struct host *h, struct host_job *job)
{
	host_job_start_on(h, host_control(&h->rt)->workers, job);
}

struct offload {
	struct host_job job;
	void (*fn)(void *arg);
	void *arg;
	struct fiber *fiber;
};

static void offload_work(struct host_job *job)
{
	struct offload *o = container_of(job, struct offload, job);
	o->fn(o->arg);
}

static void offload_finish(struct host_job *job)
{
	fiber_ready(container_of(job, struct offload, job)->fiber);
}

static void offload_to(struct host *h, struct host_workers *w, void (*fn)(void *arg), void *arg)
{
	struct offload o = {.job = {.work = offload_work, .finish = offload_finish},
			    .fn = fn,
			    .arg = arg,
			    .fiber = fiber_current()};
	host_job_start_on(h, w, &o.job);
	fiber_park();
}

void host_offload(struct rt *rt, void (*fn)(void *arg), void *arg)
{
	offload_to(host_of(rt_current()), host_control(rt)->workers, fn, arg);
}

void host_offload_request(struct rt *rt, void (*fn)(void *arg), void *arg)
{
	static pthread_mutex_t starting = PTHREAD_MUTEX_INITIALIZER;
	struct host *control = host_control(rt);
	if (unlikely(!control->request_workers)) {
		pthread_mutex_lock(&starting);
		if (!control->request_workers)
			control->request_workers = workers_start(rt_data_count(rt), request_worker_main);
		pthread_mutex_unlock(&starting);
	}
	offload_to(host_of(rt), control->request_workers, fn, arg);
}

void host_offload_bulk(struct rt *rt, void (*fn)(void *arg), void *arg)
{
	struct host *h = host_of(rt);
	assert(rt == rt->control);
	if (!h->bulk_workers) {
		cpu_set_t cpus;
		int count = sched_getaffinity(0, sizeof(cpus), &cpus) ? BULK_THREADS_MAX : CPU_COUNT(&cpus);
		h->bulk_workers =
			workers_start((unsigned)u64_min((uint64_t)count, BULK_THREADS_MAX), bulk_worker_main);
	}
	offload_to(h, h->bulk_workers, fn, arg);
}
