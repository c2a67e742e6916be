/* shares.c: see shares.h and share.h. */
#include "csi_server/share.h"

#include "base/log.h"
#include "client/oxbow_client.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <net/if.h>
#include <pthread.h>
#include <sched.h>
#include <signal.h>
#include <stdarg.h>
#include <stdio.h>
#include <sys/ioctl.h>
#include <sys/mount.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/sysmacros.h>
#include <sys/wait.h>
#include <time.h>
#include <unistd.h>

#define MOUNT_WAIT_MS	  30000
#define PATIENCE_MS	  8000 /* with a server or a volume that does not answer, when unstaging */
#define RESUME_WAIT_MS	  20000
#define ANSWER_WAIT_MS	  3000
#define GROW_WAIT_MS	  20000
#define PING_MS		  10000
#define DAEMON_LIMIT_MS	  60000
#define REQUEST_MAX_BYTES (64 * KiB)
#define STACK_BYTES	  (512 * KiB)
/* A file that another node has just created is found at once, since its absence is not cached. */
#define MOUNT_OPTIONS                                                                                        \
	"vers=4.1,hard,proto=tcp,addr=127.0.0.1,clientaddr=127.0.0.1,port=2049,noresvport,sec=sys,"          \
	"lookupcache=positive"

struct net_address shares_address = {.port = SHARES_PORT};

static struct share shares[SHARES_MAX];
static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER;
static pthread_cond_t changed = PTHREAD_COND_INITIALIZER;
static struct csi_outside outside;
static const char *daemon_socket;
static int host_net_fd = -1;
static atomic_bool is_exiting;

/* ---- for all threads ---- */

/* Once the driver is exiting, no thread gets any further: the keeper would start a killed server again. */
void shares_lock(void)
{
	while (is_exiting)
		pause();
	pthread_mutex_lock(&lock);
}

void shares_unlock(void)
{
	pthread_mutex_unlock(&lock);
}

void shares_unlock_changed(void)
{
	pthread_cond_broadcast(&changed);
	pthread_mutex_unlock(&lock);
}

bool shares_wait(int64_t deadline_ms)
{
	const struct timespec until = {deadline_ms / 1000, deadline_ms % 1000 * 1000000};
	return pthread_cond_clockwait(&changed, &lock, CLOCK_MONOTONIC, &until) == 0;
}

struct share *share_find(const char *volume_id)
{
	for (struct share *s = shares; s < shares + SHARES_MAX; s++)
		if (s->phase != SHARE_FREE && strcmp(s->volume_id, volume_id) == 0)
			return s;
	return NULL;
}

const struct js *share_client(const struct share *s, const char *role)
{
	return csi_element(js_get(s->view, "clients"), "node_id", csi_field(s->view, role));
}

void share_fail(struct share *s, enum csi_code code, const char *format, ...)
{
	char message[sizeof(s->message)];
	va_list args;
	va_start(args, format);
	vsnprintf(message, sizeof(message), format, args);
	va_end(args);
	shares_lock();
	bool is_news = strcmp(message, s->message) != 0;
	memcpy(s->message, message, sizeof(message));
	s->failure = code;
	shares_unlock_changed();
	if (is_news)
		LOG_WARN("csi.share_failed", message, F_STR("of", s->volume_id));
}

static void host_net_return(void)
{
	int cause = errno;
	if (setns(host_net_fd, CLONE_NEWNET) != 0)
		abort(); /* this thread would attach volumes in the wrong network */
	errno = cause;
}

int share_socket(const struct share *s)
{
	if (setns(s->net_fd, CLONE_NEWNET) != 0)
		return -1;
	int fd = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
	host_net_return();
	return fd;
}

bool shares_thread_start(void *(*fn)(void *arg), void *arg)
{
	pthread_attr_t attributes;
	pthread_t thread;
	pthread_attr_init(&attributes);
	pthread_attr_setstacksize(&attributes, STACK_BYTES);
	pthread_attr_setdetachstate(&attributes, PTHREAD_CREATE_DETACHED);
	bool is_started = pthread_create(&thread, &attributes, fn, arg) == 0;
	pthread_attr_destroy(&attributes);
	return is_started;
}

void share_thread_end(struct share *s)
{
	shares_lock();
	assert(s->threads > 0);
	s->threads--;
	shares_unlock_changed();
}

static void *keeper_main(void *share)
{
	struct csi_outside own = outside;
	own.ctx = client_new(daemon_socket);
	client_time_limit_set(own.ctx, DAEMON_LIMIT_MS);
	share_keep(share, &own);
	client_free(own.ctx);
	share_thread_end(share);
	return NULL;
}

/* ---- the NFS mount ---- */

static bool is_mount_point(const char *parent, const char *path)
{
	struct statx here;
	struct stat above;
	return stat(parent, &above) == 0 && statx(AT_FDCWD, path, AT_STATX_DONT_SYNC, 0, &here) == 0 &&
	       makedev(here.stx_dev_major, here.stx_dev_minor) != above.st_dev;
}

/* The kernel introduces itself to the server by the host name of whoever mounts. The node's id is unique, and lets a server find its record. */
static bool nfs_mount(struct share *s, const char *node_id, const char *target)
{
	char source[UUID_TEXT_LEN + sizeof(CSI_SHARE_SOURCE)];
	snprintf(source, sizeof(source), "%s" CSI_SHARE_SOURCE, s->volume_id);
	struct csi_call c = {0};
	list_init(&c.memory);
	const Csi__MountVolume *how = s->request->volume_capability->mount;
	const char *asked = csi_share_client_options(&c, how);
	/* Pods' mounts inherit these on every kernel. */
	const unsigned long flags = (csi_mount_has_flag(&c, how, "nosuid") ? MS_NOSUID : 0) |
				    (csi_mount_has_flag(&c, how, "nodev") ? MS_NODEV : 0) |
				    (csi_mount_has_flag(&c, how, "noexec") ? MS_NOEXEC : 0);
	const bool is_mounted =
		setns(s->net_fd, CLONE_NEWNET) == 0 && unshare(CLONE_NEWUTS) == 0 &&
		sethostname(node_id, strlen(node_id)) == 0 &&
		mount(source, target, "nfs4", flags, csi_text(&c, MOUNT_OPTIONS "%s", asked)) == 0;
	/* The cause of ETIMEDOUT and EIO is known elsewhere. */
	if (!is_mounted && errno == EINVAL && *asked)
		share_fail(s, CSI_INVALID, "cannot mount volume %s: the kernel refuses the NFS options %s",
			   s->volume_id, asked + 1);
	else if (!is_mounted && errno != ETIMEDOUT && errno != EIO)
		share_fail(s, CSI_INTERNAL, "cannot mount volume %s over NFS: %s", s->volume_id,
			   strerror(errno));
	csi_call_free(&c);
	return is_mounted;
}

/* An idle kernel would find a new server only after a minute, too late to reclaim its locks. So it is given something to ask. */
static void *mounter_main(void *share)
{
	struct share *s = share;
	char target[SHARE_PATH_SIZE + 8], node_id[UUID_TEXT_LEN + 1];
	snprintf(target, sizeof(target), "%s/nfs", s->path);
	bool is_mounted = is_mount_point(s->path, target);
	shares_lock();
	while (s->phase == SHARE_RUNNING) {
		struct statfs usage;
		int64_t began_ms = csi_now_ms();
		snprintf(node_id, sizeof(node_id), "%s", csi_field(s->view, "this_node_id"));
		s->is_mounted = is_mounted;
		s->wants_ping = false;
		shares_unlock_changed();
		is_mounted = is_mounted || (*node_id && nfs_mount(s, node_id, target));
		bool has_answer = is_mounted && statfs(target, &usage) == 0;
		shares_lock();
		if (has_answer) {
			s->usage = usage;
			s->usage_ms = began_ms;
		}
		s->is_mounted = is_mounted;
		pthread_cond_broadcast(&changed);
		int64_t until_ms = csi_now_ms() + (has_answer ? PING_MS : *node_id ? 1000 : 20);
		while (s->phase == SHARE_RUNNING && !(has_answer && s->wants_ping) && shares_wait(until_ms))
			continue;
	}
	shares_unlock();
	if (is_mounted)
		umount2(target, MNT_DETACH);
	shares_lock();
	s->has_mounter = s->is_mounted = false;
	shares_unlock();
	share_thread_end(s);
	return NULL;
}

/* ---- starting ---- */

static bool step_check(struct csi_call *c, bool is_done, const char *what, const char *path)
{
	return is_done || csi_fail(c, CSI_INTERNAL, "cannot %s %s: %s", what, path, strerror(errno));
}

static bool namespace_make(const char *path)
{
	struct ifreq loopback = {.ifr_name = "lo", .ifr_flags = IFF_UP};
	if (mknod(path, S_IFREG | 0600, 0) != 0 || unshare(CLONE_NEWNET) != 0)
		return false;
	int fd = socket(AF_INET, SOCK_DGRAM | SOCK_CLOEXEC, 0);
	bool is_made = fd >= 0 && ioctl(fd, SIOCSIFFLAGS, &loopback) == 0 &&
		       mount("/proc/thread-self/ns/net", path, NULL, MS_BIND, NULL) == 0;
	host_net_return();
	if (fd >= 0)
		close(fd);
	return is_made;
}

/* With all that is mounted below it. */
static void tmpfs_remove(struct csi_call *c, const char *path)
{
	if (umount2(path, MNT_DETACH) != 0 && errno != EINVAL && errno != ENOENT)
		step_check(c, false, "unmount", path);
}

static void tmpfs_make(struct csi_call *c, const char *path, const Csi__NodeStageVolumeRequest *disk)
{
	/* This loads the module too. */
	int fd = (int)syscall(SYS_fsopen, "nfs4", 1 /* FSOPEN_CLOEXEC */);
	if (fd >= 0)
		close(fd);
	else if (errno == ENODEV)
		csi_fail(c, CSI_PRECONDITION,
			 "this node's kernel has no NFS 4 client, which ReadWriteMany needs: install the "
			 "module nfsv4 (CONFIG_NFS_V4_1)");
	nfs_server_check(c);
	size_t size_bytes = protobuf_c_message_get_packed_size(&disk->base);
	if (size_bytes >= REQUEST_MAX_BYTES)
		csi_fail(c, CSI_INVALID, "the volume's mount options and Secret have more than 64 KiB");
	if (!csi_run(c, CSI_WORDS("mkdir", "-p", path)))
		return;

	tmpfs_remove(c, path); /* a killed driver may have left half of one */
	const char *draft = csi_text(c, "%s/request.new", path);
	if (!step_check(c, mount("oxbow", path, "tmpfs", MS_NOSUID | MS_NODEV, "size=1m,mode=700") == 0,
			"mount a tmpfs at", path) ||
	    !step_check(c, mkdir(csi_text(c, "%s/nfs", path), 0700) == 0, "make a directory in", path) ||
	    !step_check(c, namespace_make(csi_text(c, "%s/net", path)), "make a network namespace in", path))
		return;
	uint8_t *packed = csi_memory(c, size_bytes);
	protobuf_c_message_pack(&disk->base, packed);
	fd = open(draft, O_WRONLY | O_CREAT | O_CLOEXEC, 0600);
	step_check(c,
		   fd >= 0 && write(fd, packed, size_bytes) == (ssize_t)size_bytes &&
			   rename(draft, csi_text(c, "%s/request", path)) == 0,
		   "write", draft);
	if (fd >= 0)
		close(fd);
}

/* NULL: the tmpfs is not there, or not complete. */
static Csi__NodeStageVolumeRequest *request_read(struct csi_call *c, const char *path)
{
	uint8_t *packed = csi_memory(c, REQUEST_MAX_BYTES);
	int fd = open(csi_text(c, "%s/request", path), O_RDONLY | O_CLOEXEC);
	if (fd < 0)
		return NULL;
	ssize_t len = read(fd, packed, REQUEST_MAX_BYTES);
	close(fd);
	return len > 0 ? csi__node_stage_volume_request__unpack(NULL, (size_t)len, packed) : NULL;
}

static void share_free(struct share *s)
{
	assert(!s->threads && !s->server_pid);
	close(s->relay_fd);
	close(s->net_fd);
	js_free(s->view);
	csi__node_stage_volume_request__free_unpacked(s->request, NULL);
	*s = (struct share){0};
}

/* The running share of the tmpfs at `path`, started if need be. NULL: there is no such tmpfs, or the call has failed. */
static struct share *share_resume(struct csi_call *c, const char *volume_id, const char *path)
{
	shares_lock();
	struct share *s = share_find(volume_id);
	shares_unlock();
	Csi__NodeStageVolumeRequest *request = s ? NULL : request_read(c, path);
	if (!request)
		return s;

	shares_lock();
	for (s = shares; s < shares + SHARES_MAX && s->phase != SHARE_FREE;)
		s++;
	if (s == shares + SHARES_MAX) {
		shares_unlock();
		csi__node_stage_volume_request__free_unpacked(request, NULL);
		csi_fail(c, CSI_NO_ROOM, "this node has %d ReadWriteMany file systems, which is the limit",
			 SHARES_MAX);
		return NULL;
	}
	*s = (struct share){.request = request, .phase = SHARE_RUNNING, .disk_fd = -1, .has_mounter = true};
	snprintf(s->volume_id, sizeof(s->volume_id), "%s", volume_id);
	snprintf(s->path, sizeof(s->path), "%s", path);
	s->net_fd = open(csi_text(c, "%s/net", path), O_RDONLY | O_CLOEXEC);
	s->relay_fd = s->net_fd < 0 ? -1 : share_relay_open(s);
	if (s->relay_fd < 0) {
		/* A killed driver may hold the port for a moment yet. */
		csi_fail(c, CSI_UNAVAILABLE, "cannot listen in the network namespace %s/net: %s", path,
			 strerror(errno));
		share_free(s);
		s = NULL;
	} else {
		s->threads = 3;
		if (!shares_thread_start(keeper_main, s) || !shares_thread_start(share_relay_main, s) ||
		    !shares_thread_start(mounter_main, s))
			abort(); /* as when memory runs out; the next driver resumes the share */
	}
	shares_unlock();
	return s;
}

static bool asks_the_same(const Csi__MountVolume *a, const Csi__MountVolume *b)
{
	bool is_same = strcmp(a->fs_type, b->fs_type) == 0 && a->n_mount_flags == b->n_mount_flags;
	for (size_t i = 0; is_same && i < a->n_mount_flags; i++)
		is_same = strcmp(a->mount_flags[i], b->mount_flags[i]) == 0;
	return is_same;
}

static void share_stop(struct csi_call *c, const char *volume_id, const char *path);

static void share_start(struct csi_call *c, const char *path, const Csi__NodeStageVolumeRequest *disk)
{
	shares_lock();
	struct share *s = share_find(disk->volume_id);
	bool is_stopping = s && s->phase != SHARE_RUNNING;
	shares_unlock();
	if (is_stopping)
		share_stop(c, disk->volume_id, path);
	s = c->code ? NULL : share_resume(c, disk->volume_id, path);
	if (!s && !c->code)
		tmpfs_make(c, path, disk);
	s = c->code ? NULL : share_resume(c, disk->volume_id, path);
	if (!s) {
		csi_fail(c, CSI_INTERNAL, "cannot read %s/request", path);
		return;
	}
	if (!asks_the_same(s->request->volume_capability->mount, disk->volume_capability->mount)) {
		csi_fail(c, CSI_EXISTS, "volume %s is staged at %s with a different capability", s->volume_id,
			 path);
		return;
	}

	int64_t deadline_ms = csi_now_ms() + MOUNT_WAIT_MS;
	shares_lock();
	while (!s->is_mounted && (!s->failure || s->failure == CSI_UNAVAILABLE) && shares_wait(deadline_ms))
		continue;
	if (!s->is_mounted && s->failure && s->failure != CSI_UNAVAILABLE)
		csi_fail(c, s->failure, "%s", s->message);
	else if (!s->is_mounted)
		csi_fail(c, CSI_UNAVAILABLE, "volume %s is not mounted yet: %s", s->volume_id,
			 s->failure ? s->message : "its NFS server is still starting");
	shares_unlock();
}

/* ---- stopping ---- */

static void share_stop(struct csi_call *c, const char *volume_id, const char *path)
{
	const char *said = "";
	struct share *s = share_resume(c, volume_id, path);
	if (!s) {
		if (c->code == CSI_NO_ROOM) /* it has never run */
			c->code = CSI_OK;
		if (!c->code)
			tmpfs_remove(c, path);
		return;
	}

	shares_lock();
	if (s->phase == SHARE_RUNNING)
		s->phase = SHARE_UNMOUNTING;
	s->gives_up |= !s->is_mounted;
	for (unsigned round = 0; round < 2 && s->has_mounter; round++) {
		s->gives_up |= round > 0;
		pthread_cond_broadcast(&changed);
		for (int64_t until_ms = csi_now_ms() + PATIENCE_MS; s->has_mounter && shares_wait(until_ms);)
			continue;
	}
	/* The kernel may still be telling the server that it has left. */
	for (int64_t until_ms = csi_now_ms() + 1000; s->is_connected && shares_wait(until_ms);)
		continue;
	if (!s->has_mounter)
		s->phase = SHARE_STOPPING;
	for (unsigned round = 0; round < 2 && s->phase == SHARE_STOPPING && s->threads; round++) {
		shares_unlock_changed();
		if (round > 0) /* the keeper waits for a volume that is unavailable */
			csi_try(c, SHARE_DETACH_WORDS(s), &said);
		shares_lock();
		for (int64_t until_ms = csi_now_ms() + PATIENCE_MS; s->threads && shares_wait(until_ms);)
			continue;
	}
	if (s->threads)
		csi_fail(c, CSI_UNAVAILABLE, "volume %s is still being unmounted%s%s", volume_id,
			 s->failure ? ": " : "", s->failure ? s->message : "");
	else
		share_free(s);
	shares_unlock();
	if (!c->code)
		tmpfs_remove(c, path);
}

/* A process that waits for a volume cannot be killed. It would keep its pod from ending, and the volume may be waiting for the next pod. */
void shares_stop(void)
{
	pid_t children[SHARES_MAX];
	size_t count = 0;
	const int64_t began_ms = csi_now_ms();
	bool is_drained = true;
	for (struct share *s = shares; s < shares + SHARES_MAX; s++)
		s->drains++;
	for (const struct share *s = shares; s < shares + SHARES_MAX; s++)
		is_drained &= share_drain_await(s, began_ms + SHARE_DRAIN_MS);
	is_exiting = true;
	/* A volume that hangs has been waited for already. */
	const int64_t killed_ms = csi_now_ms() + (is_drained ? SHARE_KILL_MS : SHARE_KILL_MS / 4);
	for (const struct share *s = shares; s < shares + SHARES_MAX; s++)
		if (s->server_pid)
			kill(s->server_pid, SIGKILL);
	for (const struct share *s = shares; s < shares + SHARES_MAX; s++) {
		pid_t child = nfs_server_kill(s, killed_ms) && !s->is_changing ? -1 : _Fork();
		if (child == 0) {
			execvp("oxbow", (char *const *)SHARE_DETACH_WORDS(s));
			_exit(1);
		}
		if (child > 0)
			children[count++] = child;
	}
	while (count && csi_now_ms() < began_ms + PATIENCE_MS) {
		count -= waitpid(children[count - 1], NULL, WNOHANG) != 0;
		nanosleep(&(struct timespec){.tv_nsec = 10 * NS_PER_MS}, NULL);
	}
}

/* ---- what the verbs ask ---- */

/* Under the lock. True: the server has answered a question that was asked just now. */
static bool ping(const char *volume_id, int64_t deadline_ms)
{
	int64_t asked_ms = csi_now_ms();
	struct share *s = share_find(volume_id);
	if (s)
		s->wants_ping = true;
	pthread_cond_broadcast(&changed);
	/* Statistics may be asked for while the share is being stopped. */
	while ((s = share_find(volume_id)) && s->usage_ms < asked_ms)
		if (!shares_wait(deadline_ms))
			return false;
	return s != NULL;
}

static const char *usage_text(struct csi_call *c, unsigned long long total, unsigned long long unused,
			      unsigned long long available)
{
	return csi_text(c, "%llu %llu %llu", total, total - unused, available);
}

static void share_look(struct csi_call *c, const char *volume_id, struct csi_share_state *out)
{
	shares_lock();
	bool has_answer = ping(volume_id, csi_now_ms() + ANSWER_WAIT_MS);
	const struct share *s = share_find(volume_id);
	*out = (struct csi_share_state){0};
	if (has_answer) {
		const struct statfs *u = &s->usage;
		uint64_t unit = (uint64_t)u->f_bsize;
		out->bytes = usage_text(c, u->f_blocks * unit, u->f_bfree * unit, u->f_bavail * unit);
		out->inodes = usage_text(c, u->f_files, u->f_ffree, u->f_ffree);
	} else if (s && js_true(js_get(share_client(s, "this_node_id"), "is_revoked"))) {
		out->trouble = "this node's access to the volume was revoked: restart the pod";
	} else {
		out->trouble = csi_text(c, "the volume's NFS server is unreachable%s%s",
					s && s->failure ? ": " : "", s && s->failure ? s->message : "");
	}
	shares_unlock();
}

static void share_await_size(struct csi_call *c, const char *volume_id, uint64_t size_bytes)
{
	int64_t deadline_ms = csi_now_ms() + GROW_WAIT_MS;
	shares_lock();
	const struct share *s = share_find(volume_id);
	while (s && csi_number(s->view, "file_system_bytes") < size_bytes && shares_wait(deadline_ms))
		continue;
	if (!s || csi_number(s->view, "file_system_bytes") < size_bytes)
		csi_fail(c, CSI_UNAVAILABLE,
			 "the file system of volume %s has not grown yet: see the driver's log on node %s",
			 volume_id, s ? csi_field(share_client(s, "server_id"), "node") : "");
	shares_unlock();
}

void shares_start(const char *notes, const char *socket_path, const struct csi_outside *programs)
{
	static const struct csi_sharing sharing = {share_start, share_stop, share_look, share_await_size,
						   nfs_server_has_files};
	csi_sharing = &sharing;
	outside = *programs;
	daemon_socket = socket_path;
	host_net_fd = open("/proc/self/ns/net", O_RDONLY | O_CLOEXEC);
	DIR *dir = opendir(notes);
	for (struct dirent *entry; dir && (entry = readdir(dir));) {
		const char *dot = strchr(entry->d_name, '.');
		if (!dot || strcmp(dot, CSI_SHARE_NOTE) != 0)
			continue;
		struct csi_call c = {.outside = &outside};
		list_init(&c.memory);
		const char *volume_id = csi_text(&c, "%.*s", UUID_TEXT_LEN, entry->d_name);
		const char *path = csi_note_get(&c, entry->d_name);
		/* Nobody stages it again, so a driver that could not resume it ends, and is restarted. */
		if (!share_resume(&c, volume_id, path) && c.code == CSI_UNAVAILABLE) {
			LOG_ERROR("csi.share_failed", c.message, F_STR("of", volume_id));
			exit(1);
		}
		csi_call_free(&c);
	}
	if (dir)
		closedir(dir);

	/* The driver listens only afterwards, so a rolling upgrade stops the next node when this one's shares work again. */
	const int64_t deadline_ms = csi_now_ms() + RESUME_WAIT_MS;
	shares_lock();
	for (const struct share *s = shares; s < shares + SHARES_MAX; s++)
		while (s->phase == SHARE_RUNNING && !s->usage_ms && shares_wait(deadline_ms))
			continue;
	shares_unlock();
}
