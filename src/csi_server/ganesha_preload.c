/*
 * ganesha_preload.c: oxbow-ganesha.so, which the driver preloads into nfs-ganesha for what version 4.3 has no setting for.
 * Each does nothing in a version that lacks the functions it uses.
 */
#include <dlfcn.h>
#include <errno.h>
#include <mntent.h>
#include <pthread.h>
#include <signal.h>
#include <stdbool.h>
#include <sys/stat.h>
#include <unistd.h>

#pragma GCC visibility push(default)

/* ---- The grace period ends as soon as all clients have reclaimed. The thread that ends it would look only every 10 s. ---- */

#define WAKE_US 50000
#define WAKES	640 /* longer than the grace period */

extern void reaper_wake(void) __attribute__((weak));

static void *waker_main(void *unused)
{
	for (unsigned i = 0; i < WAKES; i++) {
		usleep(WAKE_US);
		reaper_wake();
	}
	return unused;
}

__attribute__((constructor)) static void waker_start(void)
{
	sigset_t all, before;
	pthread_t thread;
	sigfillset(&all);
	pthread_sigmask(SIG_SETMASK, &all, &before);
	if (reaper_wake && pthread_create(&thread, NULL, waker_main, NULL) == 0)
		pthread_detach(thread);
	pthread_sigmask(SIG_SETMASK, &before, NULL);
}

/* ---- A change of size, mode, owner or times is durable when it is answered. Clients rely on that, and send nothing for an fsync after it. ---- */

static int durable(int fd, int result)
{
	return result != 0 || (fsync(fd) != 0 && errno != EBADF && errno != EINVAL) ? -1 : 0;
}

#define NEXT(name) (__extension__(__typeof__(&(name))) dlsym(RTLD_NEXT, #name))

int ftruncate64(int fd, off64_t length)
{
	return durable(fd, NEXT(ftruncate64)(fd, length));
}

int fchmod(int fd, mode_t mode)
{
	return durable(fd, NEXT(fchmod)(fd, mode));
}

int fchown(int fd, uid_t owner, gid_t group)
{
	return durable(fd, NEXT(fchown)(fd, owner, group));
}

int futimens(int fd, const struct timespec times[2])
{
	return durable(fd, NEXT(futimens)(fd, times));
}

/* With RTLD_DEEPBIND, the server's file system module would bypass those. */
void *dlopen(const char *file, int mode)
{
	return NEXT(dlopen)(file, mode & ~RTLD_DEEPBIND);
}

/* ---- It finds its file system in a container too, which may have no /etc/mtab. ---- */

FILE *setmntent(const char *file, const char *mode)
{
	(void)file;
	return NEXT(setmntent)("/proc/self/mounts", mode);
}

/* ---- The host's own NFS server stays registered with rpcbind, whose socket is in no network namespace. ---- */

int rpcb_unset(unsigned program, unsigned version, const void *transport);

int rpcb_unset(unsigned program, unsigned version, const void *transport)
{
	(void)program, (void)version, (void)transport;
	return true;
}
