/* folder_test.c: a folder that is unmounted, hangs, or repeats requests as NFS does. */
#include "base/test.h"
#include "host/host.h"
#include "host/objects/blocking.h"
#include "host/objects/host_objects.h"

#include <fcntl.h>
#include <ftw.h>
#include <semaphore.h>
#include <stdio.h>
#include <sys/stat.h>
#include <unistd.h>

static char root[] = "/tmp/oxbow-folder.XXXXXX";
static struct objects_why why;

static atomic_bool is_hung, repeats_links;
static atomic_int sync_errno;
static atomic_uint file_syncs, folder_syncs;
static sem_t entered, released;

/* NOLINTBEGIN(bugprone-reserved-identifier,cert-dcl37-c,cert-dcl51-cpp): the linker's names */
FILE *__real_setmntent(const char *table, const char *mode);
FILE *__wrap_setmntent(const char *table, const char *mode);
int __real_fsync(int fd);
int __wrap_fsync(int fd);
int __real_linkat(int from_fd, const char *from, int to_fd, const char *to, int flags);
int __wrap_linkat(int from_fd, const char *from, int to_fd, const char *to, int flags);

int __wrap_fsync(int fd)
{
	struct stat status;
	CHECK_EQ(fstat(fd, &status), 0);
	++*(S_ISDIR(status.st_mode) ? &folder_syncs : &file_syncs);
	if (is_hung) {
		sem_post(&entered);
		sem_wait(&released);
	}
	errno = sync_errno;
	return sync_errno ? -1 : __real_fsync(fd);
}

int __wrap_linkat(int from_fd, const char *from, int to_fd, const char *to, int flags)
{
	if (repeats_links)
		__real_linkat(from_fd, from, to_fd, to, flags);
	return __real_linkat(from_fd, from, to_fd, to, flags);
}

/* The tables are the files fstab and mounts in the test's folder. */
FILE *__wrap_setmntent(const char *table, const char *mode)
{
	char path[256];
	snprintf(path, sizeof(path), "%s%s", root, strrchr(table, '/'));
	return __real_setmntent(path, mode);
}
/* NOLINTEND(bugprone-reserved-identifier,cert-dcl37-c,cert-dcl51-cpp) */

static void body_run(void *arg)
{
	(*(void (**)(void))arg)();
	host_rt_stop(rt_current());
}

static int path_remove(const char *path, const struct stat *status, int type, struct FTW *walk)
{
	(void)status, (void)type, (void)walk;
	remove(path);
	return 0;
}

static void run(void (*body)(void))
{
	CHECK(mkdtemp(strcpy(root, "/tmp/oxbow-folder.XXXXXX")));
	struct rt *rt = host_rt_new(&(struct host_options){0});
	fiber_spawn(rt, "test", body_run, (void *)&body);
	host_rt_run(rt);
	host_rt_free(rt);
	nftw(root, path_remove, 8, FTW_DEPTH | FTW_PHYS);
}

static const char *path_of(const char *name)
{
	static char path[256];
	snprintf(path, sizeof(path), "%s/%s", root, name);
	return path;
}

static struct objects *store_open(const char *name, bool is_new, uint64_t patience_ns)
{
	struct objects *store;
	struct objects_location location = {
		.url = path_of(name), .is_new = is_new, .patience_ns = patience_ns};
	CHECK_OK(objects_open(host_objects_factory(), rt_current(), &location, &store, &why));
	return store;
}

static void unmounted(void)
{
	for (int exists = 0; exists < 2; exists++) {
		struct objects *store = store_open("mnt", false, 0);
		struct objects_listing listing = {.prefix = "volumes/"};
		uint64_t size_bytes;
		CHECK_ERR(objects_list(store, &listing, &why), OXE_NOTREADY);
		CHECK_ERR(objects_stat(store, "repo.json", &size_bytes, &why), OXE_NOTREADY);
		CHECK_ERR(objects_delete(store, "a", &why), OXE_NOTREADY);
		CHECK_ERR(objects_put(store, "a/b", "x", 1, &why), OXE_NOTREADY);
		CHECK(strstr(why.text, "mounted"));
		objects_listing_free(&listing);
		objects_close(store);
		CHECK_EQ(exists ? rmdir(path_of("mnt")) : mkdir(path_of("mnt"), 0700),
			 0); /* nothing was put there */
	}
}

TEST(an_empty_mount_point_is_not_an_empty_target)
{
	run(unmounted);
}

static void table_write(const char *table, const char *mount_point)
{
	FILE *file = fopen(path_of(table), "we");
	CHECK(file);
	fprintf(file, "/dev/a / ext4 rw 0 0\nserver:/b %s nfs rw 0 0\n", path_of(mount_point));
	fclose(file);
}

static void new_and_unmounted(void)
{
	CHECK_EQ(mkdir(path_of("mnt"), 0700), 0);
	table_write("fstab", "mnt/");
	table_write("mounts", "other");
	struct objects *store = store_open("mnt/t", true, 0), *beside = store_open("mnt2", true, 0);
	CHECK_ERR(objects_put(store, "repo.json", "x", 1, &why), OXE_INVAL);
	CHECK(strstr(why.text, "not mounted") && access(path_of("mnt/t"), F_OK) != 0);
	CHECK_OK(objects_put(beside, "repo.json", "x", 1, &why));
	table_write("mounts", "mnt");
	CHECK_OK(objects_put(store, "repo.json", "x", 1, &why));
	struct objects *added = store_open("mnt/t", false, NS_PER_S);
	CHECK_OK(objects_put(added, "pack", "x", 1, &why));
	table_write("mounts", "other"); /* what it now sees is a copy under the mount point */
	CHECK_ERR(objects_put(added, "later", "x", 1, &why), OXE_NOTREADY);
	CHECK(access(path_of("mnt/t/later"), F_OK) != 0);
	objects_close(added);
	objects_close(store);
	objects_close(beside);
}

TEST(nothing_is_written_under_a_mount_point_that_is_not_mounted)
{
	run(new_and_unmounted);
}

static void durable(void)
{
	struct objects *store = store_open("t", true, 0);
	uint64_t size_bytes;
	CHECK_OK(objects_put(store, "repo.json", "x", 1, &why));
	file_syncs = folder_syncs = 0;
	CHECK_OK(objects_create(store, "a/b/c", "x", 1, &why));
	CHECK(file_syncs == 1 && folder_syncs == 3);

	sync_errno = ENOSPC;
	CHECK_ERR(objects_create(store, "full", "x", 1, &why), OXE_NOSPC);
	sync_errno = 0;
	CHECK_ERR(objects_stat(store, "full", &size_bytes, &why), OXE_NOENT);
	CHECK_EQ(rmdir(path_of("t/.tmp")), 0);

	repeats_links = true;
	CHECK_OK(objects_create(store, "log", "x", 1, &why));
	CHECK_ERR(objects_create(store, "log", "y", 1, &why), OXE_EXISTS);
	repeats_links = false;
	objects_close(store);
}

TEST(an_object_appears_only_once_synced_and_a_repeated_link_is_no_conflict)
{
	run(durable);
}

static void leftovers(void)
{
	const char *names[] = {".tmp/00000000000000000000000000000000",
			       ".tmp/00000000000000000000000000000001"};
	CHECK_EQ(mkdir(path_of(".tmp"), 0700), 0);
	for (size_t i = 0; i < 2; i++)
		CHECK_EQ(close(creat(path_of(names[i]), 0600)), 0);
	CHECK_EQ(utimensat(AT_FDCWD, path_of(names[0]), (struct timespec[2]){0}, 0), 0);
	struct objects *store = store_open("", true, 0);
	CHECK_OK(objects_put(store, "a", "x", 1, &why));
	CHECK(access(path_of(names[0]), F_OK) != 0 && access(path_of(names[1]), F_OK) == 0);
	objects_close(store);
}

TEST(only_old_temporary_files_are_removed)
{
	run(leftovers);
}

static struct rt_group writers;

static void writer(void *store)
{
	char *data = mem_zalloc(10);
	CHECK_ERR(objects_put(store, "stuck", data, 10, NULL), OXE_CANCELLED);
	free(data);
	group_done(&writers);
}

static void entry_wait(void *arg)
{
	(void)arg;
	sem_wait(&entered);
}

static size_t threads_count(void)
{
	struct stat status;
	CHECK_EQ(stat("/proc/self/task", &status), 0);
	return status.st_nlink - 2;
}

static void burst_writer(void *store)
{
	CHECK_OK(objects_put(store, "a", "x", 1, NULL));
	group_done(&writers);
}

static void burst_then_trickle(void)
{
	enum { BURST = 16 };
	struct objects *store = store_open("t", true, 0);
	CHECK_OK(objects_put(store, "a", "x", 1, &why));
	sem_init(&entered, 0, 0);
	sem_init(&released, 0, 0);
	is_hung = true;
	group_init(&writers);
	group_add(&writers, BURST);
	for (unsigned i = 0; i < BURST; i++) {
		fiber_spawn(rt_current(), "writer", burst_writer, store);
		rt_offload(entry_wait, NULL);
	}
	const size_t peak = threads_count();
	is_hung = false;
	for (unsigned i = 0; i < BURST; i++)
		sem_post(&released);
	group_wait(&writers);
	for (unsigned calls = 0; threads_count() > peak - BURST / 2; calls++) {
		uint64_t size_bytes;
		CHECK(calls < 600);
		CHECK_OK(objects_stat(store, "a", &size_bytes, &why));
		fiber_sleep(50 * NS_PER_MS);
	}
	objects_close(store);
}

TEST(a_trickle_of_calls_does_not_keep_the_threads_of_a_burst)
{
	run(burst_then_trickle);
}

static void hung(void)
{
	struct objects *store = store_open("t", true, 0), *impatient = store_open("t", true, 20 * NS_PER_MS),
		       *other = store_open("u", true, 0);
	CHECK_OK(objects_put(store, "a", "x", 1, &why));
	CHECK_OK(objects_put(other, "a", "x", 1, &why));
	sem_init(&entered, 0, 0);
	sem_init(&released, 0, 0);
	is_hung = true;
	group_init(&writers);
	group_add(&writers, BLOCKING_THREADS_MAX + 8);
	for (unsigned i = 0; i < BLOCKING_THREADS_MAX + 8; i++)
		fiber_spawn(rt_current(), "writer", writer, store);
	/* The workers are free, though all of the target's threads are stuck. */
	for (unsigned i = 0; i < BLOCKING_THREADS_MAX; i++)
		rt_offload(entry_wait, NULL);

	uint64_t size_bytes;
	CHECK_OK(objects_stat(other, "a", &size_bytes, &why));
	CHECK_ERR(objects_stat(impatient, "a", &size_bytes, &why), OXE_NOTREADY);
	CHECK(strstr(why.text, "has not responded"));
	CHECK_ERR(objects_create(impatient, "b", "x", 1, &why), OXE_INDOUBT);
	objects_cancel(store);
	group_wait(&writers);
	CHECK_EQ(sem_trywait(&entered), -1);
	objects_close(store);
	objects_close(impatient);
	objects_close(other);
}

/* The last test: the process ends with the threads still stuck. */
TEST(a_hung_mount_holds_up_neither_workers_nor_other_targets_nor_the_exit)
{
	run(hung);
}
