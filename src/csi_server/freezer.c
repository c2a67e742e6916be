/*
 * freezer.c: see freezer.h.
 *
 * A note is a file named after the file system's device number. It holds the mount point from before the freeze until after the thaw, and is empty
 * otherwise. Whoever freezes or thaws holds its lock, so nobody thaws while a dying predecessor is still inside FIFREEZE.
 */
#include "csi_server/freezer.h"

#include "base/log.h"
#include "client/oxbow_client.h"
#include "csi_server/csi_process.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <linux/fs.h>
#include <poll.h>
#include <pthread.h>
#include <signal.h>
#include <stdatomic.h>
#include <stdio.h>
#include <sys/file.h>
#include <sys/ioctl.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <time.h>
#include <unistd.h>

#define JOBS_MAX     128
#define POLL_WAIT_S  20
#define STOP_WAIT_MS 3000

static const char *notes_dir, *daemon_socket;
static const struct csi_outside *outside;
static atomic_int channels[JOBS_MAX]; /* to the child of each job; 0: the slot is free, -1: it has no child */

struct job {
	atomic_int *channel;
	uint64_t serial;
	int64_t deadline_ms;
	char volume_id[UUID_TEXT_LEN + 1];
};

/* True: there is something to read, or the other end is closed. */
static bool wait_readable(int fd, int64_t deadline_ms)
{
	int ready;
	do {
		int64_t left_ms = deadline_ms - csi_now_ms();
		ready = poll(&(struct pollfd){.fd = fd, .events = POLLIN}, 1, left_ms > 0 ? (int)left_ms : 0);
	} while (ready < 0 && errno == EINTR);
	return ready > 0;
}

static bool thread_start(void *(*fn)(void *arg), void *arg)
{
	pthread_t thread;
	return pthread_create(&thread, NULL, fn, arg) == 0 && pthread_detach(thread) == 0;
}

/* ---- notes; safe between fork and exit ---- */

/* Thaws if the locked note says that `mount_fd` may be frozen. Returns an errno. */
static int note_settle(int note_fd, int mount_fd)
{
	if (lseek(note_fd, 0, SEEK_END) <= 0)
		return 0;
	if (ioctl(mount_fd, FITHAW, 0) != 0 && errno != EINVAL) /* EINVAL: it is not frozen */
		return errno;
	return ftruncate(note_fd, 0) == 0 ? 0 : errno;
}

/* Sends the parent an errno, or 0 once the file system is frozen. Its exit status is the errno of the thaw. */
static _Noreturn void child_main(int channel, int mount_fd, int note_fd, const char *path,
				 int64_t deadline_ms)
{
	const int kept[] = {channel, mount_fd, note_fd};
	sigset_t all;
	sigfillset(&all);
	sigprocmask(SIG_BLOCK, &all, NULL);
	setsid();
	/* It must not keep the driver's sockets, or another child's channel, open. */
	int highest = channel > mount_fd ? channel : mount_fd;
	highest = note_fd > highest ? note_fd : highest;
	for (int fd = 0; fd < highest; fd++)
		if (fd != kept[0] && fd != kept[1] && fd != kept[2])
			close(fd);
	closefrom(highest + 1);

	int err = flock(note_fd, LOCK_EX) == 0 ? note_settle(note_fd, mount_fd) : errno;
	/* Writers go on during this, and the freeze then has little left to write. */
	if (!err)
		syncfs(mount_fd);
	if (!err && (wait_readable(channel, 0) || csi_now_ms() >= deadline_ms))
		err = ETIMEDOUT;
	if (!err && pwrite(note_fd, path, strlen(path), 0) != (ssize_t)strlen(path))
		err = errno ? errno : ENOSPC;
	if (!err && ioctl(mount_fd, FIFREEZE, 0) != 0) {
		err = errno; /* EBUSY: somebody else has frozen it, and will thaw it */
		(void)!ftruncate(note_fd, 0);
	}
	send(channel, &err, sizeof(err), MSG_NOSIGNAL);
	if (err)
		_exit(0);
	wait_readable(channel, deadline_ms);
	_exit(note_settle(note_fd, mount_fd));
}

static int note_open(int mount_fd)
{
	char path[PATH_MAX + 32];
	struct stat st;
	if (fstat(mount_fd, &st) != 0 || (mkdir(notes_dir, 0700) != 0 && errno != EEXIST))
		return -1;
	snprintf(path, sizeof(path), "%s/%llu", notes_dir, (unsigned long long)st.st_dev);
	return open(path, O_RDWR | O_CREAT | O_CLOEXEC, 0600);
}

/* Thaws the file system at `path` if its note says so, once no living child has it. Takes the path. */
static void *recover_main(void *path)
{
	int mount_fd = open(path, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
	int note_fd = mount_fd < 0 ? -1 : note_open(mount_fd);
	if (note_fd >= 0 && flock(note_fd, LOCK_EX) == 0 && lseek(note_fd, 0, SEEK_END) > 0) {
		int err = note_settle(note_fd, mount_fd);
		LOG_AT(err ? LOG_LEVEL_ERROR : LOG_LEVEL_WARN, "csi.thawed",
		       err ? "cannot thaw a file system: run 'fsfreeze --unfreeze' on it"
			   : "thawed a file system that a killed process had frozen",
		       F_STR("path", path), F_STR("why", err ? strerror(err) : ""));
	}
	if (note_fd >= 0) {
		flock(note_fd, LOCK_UN); /* a child that was forked meanwhile may share it for a moment */
		close(note_fd);
	}
	if (mount_fd >= 0)
		close(mount_fd);
	free(path);
	return NULL;
}

/* Each in a thread, since a thaw waits for the volume. */
static void recover_all(void)
{
	DIR *dir = opendir(notes_dir);
	for (struct dirent *entry; dir && (entry = readdir(dir));) {
		char path[PATH_MAX] = "";
		int fd = openat(dirfd(dir), entry->d_name, O_RDONLY | O_CLOEXEC);
		char *noted = fd >= 0 && read(fd, path, sizeof(path) - 1) > 0 ? mem_strdup(path) : NULL;
		if (noted && !thread_start(recover_main, noted))
			recover_main(noted);
		if (fd >= 0)
			close(fd);
	}
	if (dir)
		closedir(dir);
}

/* ---- one freeze ---- */

/* The reply to "frozen" is the signal to thaw. */
static void report(const struct job *job, const char *state, const char *message)
{
	struct client *client = client_new(daemon_socket);
	struct js *body = js_object();
	struct answer answer;
	char brief[200];
	snprintf(brief, sizeof(brief), "%.199s", message);
	js_set_u64(body, "serial", job->serial);
	js_set_text(body, "state", state);
	js_set_text(body, "message", brief);
	client_time_limit_set(client, FREEZER_LIMIT_MS);
	client_call(client, "POST", "/v1/host/freezes", body, CLIENT_ONCE, &answer);
	answer_free(&answer);
	js_free(body);
	client_free(client);
}

/* Returns the child, or -1 and errno. */
static pid_t child_start(const struct job *job, const char *path, int *channel)
{
	int ends[2] = {-1, -1}, mount_fd = open(path, O_RDONLY | O_DIRECTORY | O_CLOEXEC), note_fd = -1;
	struct stat st, parent;
	pid_t pid = -1;
	/* If it was unmounted a moment ago, the path is a directory of the host's own file system. */
	if (mount_fd >= 0 && fstat(mount_fd, &st) == 0 && fstatat(mount_fd, "..", &parent, 0) == 0) {
		errno = ENOENT;
		note_fd = st.st_dev == parent.st_dev ? -1 : note_open(mount_fd);
	}
	if (note_fd >= 0 && socketpair(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC, 0, ends) == 0) {
		*job->channel = ends[0];
		pid = fork();
	}
	if (pid == 0)
		child_main(ends[1], mount_fd, note_fd, path, job->deadline_ms);
	int err = errno;
	const int unused[] = {mount_fd, note_fd, ends[1]};
	for (size_t i = 0; i < ARRAY_COUNT(unused); i++)
		if (unused[i] >= 0)
			close(unused[i]);
	*channel = ends[0];
	errno = err;
	return pid;
}

static void freeze(const struct job *job, const char *path)
{
	int channel, status = 0;
	pid_t pid = child_start(job, path, &channel);
	int err = pid < 0 ? errno : ETIMEDOUT;
	if (pid > 0 && wait_readable(channel, job->deadline_ms) && recv(channel, &err, sizeof(err), 0) <= 0)
		err = ECHILD;
	int64_t frozen_ms = csi_now_ms();
	report(job, !err || err == EBUSY ? "frozen" : "failed",
	       !err	      ? ""
	       : err == EBUSY ? "another program had frozen it"
			      : strerror(err));
	bool ran_out = csi_now_ms() >= job->deadline_ms - 1000;
	if (channel >= 0)
		shutdown(channel, SHUT_WR);
	while (pid > 0 && waitpid(pid, &status, 0) < 0 && errno == EINTR)
		continue;
	*job->channel = -1;
	if (channel >= 0)
		close(channel);
	if (status)
		recover_main(mem_strdup(path));
	else if (!err)
		LOG_AT(ran_out ? LOG_LEVEL_WARN : LOG_LEVEL_INFO, "csi.frozen",
		       ran_out ? "thawed a file system at the time limit: its snapshot may be only "
				 "crash-consistent"
			       : "froze a file system for a snapshot, and thawed it",
		       F_STR("of", job->volume_id), F_U64("frozen_ms", (uint64_t)(csi_now_ms() - frozen_ms)));
}

static void *job_main(void *arg)
{
	struct job *job = arg;
	struct csi_call c = {.outside = outside};
	list_init(&c.memory);
	const char *path = csi_freezable_mount(&c, job->volume_id);
	if (path)
		freeze(job, path);
	else
		report(job, c.code ? "failed" : "not-mounted", c.code ? c.message : "");
	csi_call_free(&c);
	*job->channel = 0;
	free(job);
	return NULL;
}

static void job_start(const struct js *request)
{
	struct job *job = mem_zalloc(sizeof(*job));
	job->serial = csi_number(request, "serial");
	job->deadline_ms = csi_now_ms() + FREEZER_LIMIT_MS;
	snprintf(job->volume_id, sizeof(job->volume_id), "%.36s", csi_field(request, "volume_id"));
	for (size_t i = 0; !job->channel && i < JOBS_MAX; i++)
		if (channels[i] == 0) /* only this thread takes slots */
			job->channel = &channels[i];
	if (job->channel) {
		*job->channel = -1;
		if (thread_start(job_main, job))
			return;
		*job->channel = 0;
	}
	report(job, "failed", "too many file systems are being frozen");
	free(job);
}

static void *requests_main(void *arg)
{
	struct client *client = client_new(daemon_socket);
	uint64_t after = 0;
	(void)arg;
	client_time_limit_set(client, 2000L * POLL_WAIT_S);
	for (;;) {
		char target[80];
		struct answer answer;
		snprintf(target, sizeof(target), "/v1/host/freezes?wait=%d&after=%llu", POLL_WAIT_S,
			 (unsigned long long)after);
		client_call(client, "GET", target, NULL, CLIENT_ONCE, &answer);
		const struct js *requests = js_get(answer.body, "freezes");
		for (size_t i = 0; i < js_length(requests); i++)
			job_start(js_at(requests, i));
		if (!js_u64(js_get(answer.body, "serial"), &after))
			sleep(1); /* the daemon is down */
		answer_free(&answer);
	}
	return NULL;
}

void freezer_start(const char *notes, const char *socket_path, const struct csi_outside *programs)
{
	notes_dir = notes;
	daemon_socket = socket_path;
	outside = programs;
	recover_all();
}

void freezer_serve(void)
{
	static atomic_bool is_serving;
	if (!atomic_exchange(&is_serving, true) && !thread_start(requests_main, NULL))
		is_serving = false;
}

bool freezer_has_frozen(uint64_t device)
{
	char path[PATH_MAX + 32];
	struct stat st;
	snprintf(path, sizeof(path), "%s/%llu", notes_dir, (unsigned long long)device);
	return stat(path, &st) == 0 && st.st_size > 0;
}

void freezer_stop(void)
{
	int64_t deadline_ms = csi_now_ms() + STOP_WAIT_MS;
	for (size_t i = 0; i < JOBS_MAX; i++)
		if (channels[i] > 0)
			shutdown(channels[i], SHUT_WR);
	/* The child's end closes when it exits. */
	for (size_t i = 0; i < JOBS_MAX; i++)
		if (channels[i] > 0 && deadline_ms > csi_now_ms())
			poll(&(struct pollfd){.fd = channels[i]}, 1, (int)(deadline_ms - csi_now_ms()));
}
