/* host_cache_watch.c: a block device's kind of cache can change while it is open, so a worker reads it again now and then. */
#include "host/host_internal.h"

#include <sys/stat.h>

#define LOOK_NS (5 * NS_PER_S)

struct cache_watch {
	dev_t device;
	uint64_t look_at_ns;
	_Atomic enum cache_kind kind;
	atomic_uint users; /* the disk, and a look that may outlive it */
};

struct look {
	struct host_job job; /* first: its worker frees it */
	struct cache_watch *watch;
};

struct cache_watch *cache_watch_new(int fd)
{
	struct stat st;
	if (fstat(fd, &st) != 0 || !S_ISBLK(st.st_mode))
		return NULL;
	struct cache_watch *w = mem_alloc(sizeof(*w));
	*w = (struct cache_watch){.device = st.st_rdev, .kind = cache_kind_read(st.st_rdev), .users = 1};
	return w;
}

void cache_watch_release(struct cache_watch *w)
{
	if (w && --w->users == 0)
		free(w);
}

static void look_work(struct host_job *job)
{
	struct cache_watch *w = container_of(job, struct look, job)->watch;
	w->kind = cache_kind_read(w->device);
	cache_watch_release(w);
}

enum cache_kind cache_watch_kind(struct host *h, struct cache_watch *w)
{
	if (rt_now_ns(&h->rt) >= w->look_at_ns && w->users == 1) {
		struct look *look = mem_alloc(sizeof(*look));
		*look = (struct look){.job = {.work = look_work}, .watch = w};
		w->look_at_ns = rt_now_ns(&h->rt) + LOOK_NS;
		w->users++;
		host_job_start(h, &look->job);
	}
	return w->kind;
}
