/* mount_use.c: see mount_use.h. A thread has one mount at a time, so its entry is its own variable. */
#include "csi_server/mount_use.h"

#include "base/list.h"

#include <pthread.h>
#include <time.h>

#define WAIT_S 5

struct use {
	struct list link;
	const char *path; /* NULL: it is not in the list */
	bool unmounts;
};

static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER;
static pthread_cond_t ended = PTHREAD_COND_INITIALIZER;
static struct list uses = {&uses, &uses};
static _Thread_local struct use own;

static bool is_listed(const char *path, bool unmounts)
{
	const struct use *u;
	list_for_each (u, &uses, link)
		if (u->unmounts == unmounts && strcmp(u->path, path) == 0)
			return true;
	return false;
}

static void own_add(const char *path, bool unmounts)
{
	assert(!own.path);
	own = (struct use){.path = path, .unmounts = unmounts};
	list_add_tail(&uses, &own.link);
}

bool mount_use_begin(const char *path)
{
	pthread_mutex_lock(&lock);
	const bool may = !is_listed(path, true);
	if (may)
		own_add(path, false);
	pthread_mutex_unlock(&lock);
	return may;
}

void mount_use_end(const char *path)
{
	assert(own.path == path);
	pthread_mutex_lock(&lock);
	list_del(&own.link);
	own.path = NULL;
	pthread_cond_broadcast(&ended);
	pthread_mutex_unlock(&lock);
}

void mount_unmount_begin(const char *path)
{
	struct timespec until;
	clock_gettime(CLOCK_MONOTONIC, &until);
	until.tv_sec += WAIT_S;
	pthread_mutex_lock(&lock);
	own_add(path, true);
	while (is_listed(path, false) && pthread_cond_clockwait(&ended, &lock, CLOCK_MONOTONIC, &until) == 0)
		continue;
	pthread_mutex_unlock(&lock);
}

void mount_unmount_end(const char *path)
{
	mount_use_end(path);
}
