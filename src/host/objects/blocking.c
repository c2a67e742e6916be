/* blocking.c: threads for a store's blocking calls. They start on demand, end when idle, and are never joined. */
#include "host/objects/blocking.h"

#include "host/host.h"

#include <signal.h>
#include <time.h>

#define IDLE_S		 10
#define STACK_SIZE_BYTES (512 * KiB)

struct blocking_pool {
	struct list link;
	char *url;
	unsigned handles, threads, idle_threads, queued;
	uint64_t finished;
	/* IDLE_S after a task last needed every thread. They take turns, so a time for each would let a trickle of tasks keep them all. */
	struct timespec idle_end;
	struct list queue;
	pthread_cond_t work;
};

/* Guards the list and every pool in it. */
static pthread_mutex_t pools_lock = PTHREAD_MUTEX_INITIALIZER;
static struct list pools = LIST_INIT(pools);

struct blocking_pool *blocking_pool_get(const char *url)
{
	struct blocking_pool *pool, *found = NULL;
	pthread_mutex_lock(&pools_lock);
	list_for_each (pool, &pools, link)
		if (strcmp(pool->url, url) == 0)
			found = pool;
	if (!found) {
		found = mem_zalloc(sizeof(*found));
		found->url = mem_strdup(url);
		list_init(&found->queue);
		pthread_cond_init(&found->work, NULL);
		list_add_tail(&pools, &found->link);
	}
	found->handles++;
	pthread_mutex_unlock(&pools_lock);
	return found;
}

static void pool_free_if_unused(struct blocking_pool *pool)
{
	if (pool->handles > 0 || pool->threads > 0)
		return;
	list_del(&pool->link);
	pthread_cond_destroy(&pool->work);
	free(pool->url);
	free(pool);
}

void blocking_pool_put(struct blocking_pool *pool)
{
	pthread_mutex_lock(&pools_lock);
	pool->handles--;
	pool_free_if_unused(pool);
	pthread_mutex_unlock(&pools_lock);
}

bool blocking_enter(struct blocking_task *task)
{
	task->steps++;
	pthread_mutex_lock(&task->lock);
	if (!task->is_abandoned)
		return true;
	pthread_mutex_unlock(&task->lock);
	return false;
}

void blocking_leave(struct blocking_task *task)
{
	pthread_mutex_unlock(&task->lock);
}

bool blocking_is_abandoned(struct blocking_task *task)
{
	pthread_mutex_lock(&task->lock);
	bool is_abandoned = task->is_abandoned;
	pthread_mutex_unlock(&task->lock);
	return is_abandoned;
}

static void task_home(void *arg)
{
	struct blocking_task *task = arg;
	task->is_home = true;
	waitq_wake_all(&task->store->changed);
}

static void task_run(struct blocking_task *task)
{
	task->run(task);
	if (!blocking_enter(task)) {
		task->discard(task);
		return;
	}
	task->is_finished = true;
	rt_post(task->store->rt, task_home, task);
	blocking_leave(task);
}

static void *thread_main(void *arg)
{
	struct blocking_pool *pool = arg;
	pthread_setname_np(pthread_self(), "oxbow-target");
	host_thread_demote(); /* it copies, hashes and encrypts whole packs */
	pthread_mutex_lock(&pools_lock);
	for (;;) {
		const struct timespec deadline = pool->idle_end;
		while (list_empty(&pool->queue) &&
		       pthread_cond_clockwait(&pool->work, &pools_lock, CLOCK_MONOTONIC, &deadline) == 0)
			continue;
		pool->idle_threads--;
		struct blocking_task *task = list_pop(&pool->queue, struct blocking_task, link);
		if (!task)
			break;
		pool->queued--;
		pthread_mutex_unlock(&pools_lock);
		task_run(task);
		pthread_mutex_lock(&pools_lock);
		pool->finished++;
		pool->idle_threads++;
	}
	pool->threads--;
	pool_free_if_unused(pool);
	pthread_mutex_unlock(&pools_lock);
	return NULL;
}

/* If the system has no thread to give, the task stays queued, for another thread or until it times out. */
static void thread_start(struct blocking_pool *pool)
{
	pthread_attr_t attributes;
	pthread_t thread;
	sigset_t all;
	sigfillset(&all);
	pthread_attr_init(&attributes);
	pthread_attr_setdetachstate(&attributes, PTHREAD_CREATE_DETACHED);
	pthread_attr_setstacksize(&attributes, STACK_SIZE_BYTES);
	pthread_attr_setsigmask_np(&attributes, &all);
	if (pthread_create(&thread, &attributes, thread_main, pool) == 0) {
		pool->threads++;
		pool->idle_threads++;
	}
	pthread_attr_destroy(&attributes);
}

/* A queued task is not stalled while those before it finish. */
static uint64_t task_progress(struct blocking_pool *pool, struct blocking_task *task)
{
	pthread_mutex_lock(&pools_lock);
	uint64_t progress = list_linked(&task->link) ? ~pool->finished : task->steps;
	pthread_mutex_unlock(&pools_lock);
	return progress;
}

/* False if it has just finished, and is on its way home. */
static bool task_abandon(struct blocking_pool *pool, struct blocking_task *task)
{
	pthread_mutex_lock(&pools_lock);
	bool is_queued = list_linked(&task->link);
	if (is_queued) {
		list_del(&task->link);
		pool->queued--;
	}
	pthread_mutex_unlock(&pools_lock);
	if (is_queued) {
		task->discard(task);
		return true;
	}
	pthread_mutex_lock(&task->lock);
	bool is_abandoned = task->is_abandoned = !task->is_finished;
	pthread_mutex_unlock(&task->lock);
	return is_abandoned;
}

int blocking_run(struct blocking_pool *pool, struct objects *store, struct blocking_task *task,
		 uint64_t stall_ns)
{
	task->store = store;
	task->lock = (pthread_mutex_t)PTHREAD_MUTEX_INITIALIZER;
	pthread_mutex_lock(&pools_lock);
	list_add_tail(&pool->queue, &task->link);
	if (++pool->queued > pool->idle_threads && pool->threads < BLOCKING_THREADS_MAX)
		thread_start(pool);
	if (pool->queued >= pool->idle_threads) {
		clock_gettime(CLOCK_MONOTONIC, &pool->idle_end);
		pool->idle_end.tv_sec += IDLE_S;
	}
	pthread_cond_signal(&pool->work);
	pthread_mutex_unlock(&pools_lock);

	/* Counted in looks and not by the clock, so that a pause of this whole process is not taken for a stall. */
	enum { LOOKS = 8 };
	uint64_t progress = 0;
	for (unsigned quiet_looks = 0; !task->is_home && !store->is_cancelled && quiet_looks < LOOKS;) {
		uint64_t look_ns = rt_now_ns(store->rt) + stall_ns / LOOKS;
		while (!task->is_home && !store->is_cancelled && waitq_wait_until(&store->changed, look_ns))
			continue;
		uint64_t now = task_progress(pool, task);
		quiet_looks = now == progress ? quiet_looks + 1 : 0;
		progress = now;
	}
	if (!task->is_home && task_abandon(pool, task)) {
		store->stats.timeouts += !store->is_cancelled;
		return store->is_cancelled ? OXE_CANCELLED : OXE_TIMEOUT;
	}
	while (!task->is_home)
		waitq_wait(&store->changed);
	/* The thread holds the lock until it has done with the task and the reactor. */
	pthread_mutex_lock(&task->lock);
	pthread_mutex_unlock(&task->lock);
	return 0;
}
