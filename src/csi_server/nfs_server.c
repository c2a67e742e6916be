/*
 * nfs_server.c: one nfs-ganesha for a share that this node serves. See share.h.
 *
 * On the volume:
 *
 *     .oxbow-share/files      what clients see
 *     .oxbow-share/clients    the server's records of who may reclaim locks: v4recov, and v4old during a grace period
 *     .oxbow-share/record     see ganesha_preload.h
 *
 * The server is only ever killed, so each start is a recovery. File handles contain the file system's UUID, which every node sees alike.
 */
#include "csi_server/share.h"

#include "base/log.h"
#include "base/wording.h"
#include "csi_server/fs_reserve.h"
#include "csi_server/ganesha_preload.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <linux/mount.h>
#include <sched.h>
#include <signal.h>
#include <stdio.h>
#include <sys/prctl.h>
#include <sys/random.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/wait.h>
#include <time.h>
#include <unistd.h>

#define PROGRAM	 "ganesha.nfsd"
#define PRELOAD	 "oxbow-ganesha.so"
#define START_MS 120000

/* The lease is how long a client's driver may be down before its locks are lost. The grace period is shorter, because clients are made to
 * notice a new server at once. It ends as soon as all have reclaimed. */
#define CONFIG                                                                                               \
	"NFS_CORE_PARAM { NFS_Port = %d; Protocols = 4; Enable_UDP = false; Enable_NLM = false;\n"           \
	"  Enable_RQUOTA = false; Enable_NFS_Stats = false; Clustered = false;\n"                            \
	"  RPC_Ioq_ThrdMax = 32; }\n"                                                                        \
	"NFS_KRB5 { Active_krb5 = false; }\n"                                                                \
	"NFSV4 { Minor_Versions = 1; Lease_Lifetime = 90; Grace_Period = 30; Only_Numeric_Owners = true;\n"  \
	"  RecoveryBackend = fs; RecoveryRoot = \"%s/" CSI_SHARE_FOLDER "/clients\";\n"                      \
	"  Server_Owner = \"%s\"; Server_Scope = \"%s\"; }\n"                                                \
	"MDCACHE { Entries_HWMark = 20000; Chunks_HWMark = 200; LRU_Run_Interval = 10; }\n"                  \
	"EXPORT { Export_Id = 1; Path = \"%s/" CSI_SHARE_FILES "\"; Pseudo = /; Filesystem_Id = %lu.%lu;\n"  \
	"  Access_Type = RW; Squash = No_Root_Squash; SecType = sys; Protocols = 4; Transports = TCP;\n"     \
	"  MaxRead = 1048576; MaxWrite = 1048576; PrefRead = 1048576; PrefWrite = 1048576;\n"                \
	"  FSAL { Name = VFS; } }\n"

/* With padding on the heap, calloc would write to half of the server's large, empty hash tables at each start. Setting that fixes the two
 * thresholds, which must be above the buffer of a read or a write. */
#define MALLOC_SETTINGS                                                                                      \
	"MALLOC_ARENA_MAX=2", "MALLOC_TOP_PAD_=0", "MALLOC_MMAP_THRESHOLD_=2097152",                         \
		"MALLOC_TRIM_THRESHOLD_=8388608"

static void pause_briefly(void)
{
	nanosleep(&(struct timespec){.tv_nsec = 10 * NS_PER_MS}, NULL);
}

/* ---- the volume ---- */

static int folder_open(int parent_fd, const char *name)
{
	return openat(parent_fd, name, O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC);
}

static int folder_ensure(int parent_fd, const char *name)
{
	return mkdirat(parent_fd, name, 0700) == 0 || errno == EEXIST ? folder_open(parent_fd, name) : -1;
}

bool nfs_server_has_files(const char *root)
{
	char path[PATH_MAX];
	struct stat st;
	snprintf(path, sizeof(path), "%s/" CSI_SHARE_FOLDER, root);
	if (lstat(path, &st) != 0 || !S_ISDIR(st.st_mode))
		return false;
	snprintf(path, sizeof(path), "%s/" CSI_SHARE_FILES, root);
	return lstat(path, &st) == 0 && S_ISDIR(st.st_mode);
}

static bool is_special(const char *name)
{
	return strcmp(name, ".") == 0 || strcmp(name, "..") == 0 || strcmp(name, CSI_SHARE_FOLDER) == 0 ||
	       strcmp(name, "lost+found") == 0;
}

/* An entry whose name is taken stays where it is. */
static bool entries_move(int from_fd, int to_fd)
{
	DIR *dir = fdopendir(folder_open(from_fd, "."));
	int err = dir ? 0 : errno;
	for (struct dirent *e; dir && !err && (e = readdir(dir));)
		if (!is_special(e->d_name) &&
		    renameat2(from_fd, e->d_name, to_fd, e->d_name, RENAME_NOREPLACE) != 0 && errno != EEXIST)
			err = errno;
	if (dir)
		closedir(dir);
	errno = err;
	return !err;
}

bool nfs_server_admits(const struct js *client)
{
	const char *state = csi_field(client, "state");
	return js_text(js_get(client, "address")) && !js_true(js_get(client, "is_revoked")) &&
	       (strcmp(state, "online") == 0 || strcmp(state, "restarting") == 0);
}

/* The server would wait its whole grace period for a client that is gone. That client loses its locks instead. */
static bool will_reclaim(const struct share *s, const char *record)
{
	const struct js *clients = js_get(s->view, "clients");
	for (size_t i = 0; i < js_length(clients); i++)
		if (strstr(record, csi_field(js_at(clients, i), "node_id")))
			return nfs_server_admits(js_at(clients, i));
	return false;
}

/* With `s` NULL, all. */
static void records_remove(int folder_fd, const struct share *s)
{
	DIR *dir = fdopendir(folder_open(folder_fd, "."));
	for (struct dirent *e; dir && (e = readdir(dir));)
		if (!is_special(e->d_name) && !(s && will_reclaim(s, e->d_name)) &&
		    unlinkat(folder_fd, e->d_name, AT_REMOVEDIR) != 0)
			unlinkat(folder_fd, e->d_name, 0);
	if (dir)
		closedir(dir);
}

/* Each step can be repeated. What a volume holds that was not shared before moves into the shared folder. */
static void folders_prepare(struct csi_call *c, const struct share *s, const char *root)
{
	enum { ROOT, OURS, FILES, CLIENTS, RECORDS, OLD, COUNT };
	int fds[COUNT] = {folder_open(AT_FDCWD, root), -1, -1, -1, -1, -1};
	const uint64_t reserve = fs_reserve_lend(fds[ROOT]);
	struct stat st;
	bool is_done =
		fstat(fds[ROOT], &st) == 0 && (fds[OURS] = folder_ensure(fds[ROOT], CSI_SHARE_FOLDER)) >= 0;
	if (is_done && (fds[FILES] = folder_open(fds[OURS], "files")) < 0)
		is_done = (fds[FILES] = folder_ensure(fds[OURS], "new")) >= 0 &&
			  fchown(fds[FILES], st.st_uid, st.st_gid) == 0 &&
			  fchmod(fds[FILES], st.st_mode & ALLPERMS) == 0 &&
			  renameat(fds[OURS], "new", fds[OURS], "files") == 0;
	/* The server would count a client that is in both folders twice, and forget one that is only in v4old if it is killed again. */
	is_done = is_done && entries_move(fds[ROOT], fds[FILES]) &&
		  (fds[CLIENTS] = folder_ensure(fds[OURS], "clients")) >= 0 &&
		  (fds[RECORDS] = folder_ensure(fds[CLIENTS], "v4recov")) >= 0 &&
		  (fds[OLD] = folder_ensure(fds[CLIENTS], "v4old")) >= 0 &&
		  entries_move(fds[OLD], fds[RECORDS]);
	if (is_done) {
		records_remove(fds[OLD], NULL);
		records_remove(fds[RECORDS], s);
		(void)mknodat(fds[OURS], PRELOAD_SPARE_RECORD, S_IFREG | 0600, 0); /* or at a later start */
		/* A killed server's last change may be asked for again, and then seem to need no sync. */
		(void)syncfs(fds[ROOT]);
	} else if (errno == ENOSPC) {
		csi_fail(c, CSI_NO_ROOM,
			 "volume %s has too few free inodes or blocks for the folder " CSI_SHARE_FOLDER
			 ", which ReadWriteMany needs: expand the claim",
			 s->volume_id);
	} else {
		csi_fail(c, CSI_INTERNAL, "cannot prepare the folder " CSI_SHARE_FOLDER " on volume %s: %s",
			 s->volume_id, strerror(errno));
	}
	fs_reserve_restore(fds[ROOT], reserve);
	for (size_t i = 0; i < COUNT; i++)
		if (fds[i] >= 0)
			close(fds[i]);
}

/* ext4 delays a commit, in the hope of more changes, whenever another thread asks than the last time. The server's threads take turns even
 * for a single client. XFS refuses the option. */
static void commit_delay_remove(const char *root)
{
	const int fd = (int)syscall(SYS_fspick, AT_FDCWD, root, FSPICK_CLOEXEC);
	if (fd < 0)
		return;
	if (syscall(SYS_fsconfig, fd, FSCONFIG_SET_STRING, "max_batch_time", "0", 0) == 0)
		syscall(SYS_fsconfig, fd, FSCONFIG_CMD_RECONFIGURE, NULL, NULL, 0);
	close(fd);
}

/* ---- the process ---- */

/* Beside the driver in a build directory, else in lib/oxbow. */
static const char *preload_find(struct csi_call *c)
{
	char *own = csi_memory(c, PATH_MAX);
	const char *slash = readlink("/proc/self/exe", own, PATH_MAX - 1) > 0 ? strrchr(own, '/') : NULL;
	for (unsigned i = 0; slash && i < 2; i++) {
		const char *path =
			csi_text(c, "%.*s/%s" PRELOAD, (int)(slash - own), own, i ? "../lib/oxbow/" : "");
		if (access(path, R_OK) == 0)
			return path;
	}
	csi_fail(c, CSI_PRECONDITION,
		 "ReadWriteMany needs lib/oxbow/" PRELOAD ", which is installed with oxbow-csi");
	return "";
}

void nfs_server_check(struct csi_call *c)
{
	const char *said = "";
	if (csi_try(c, CSI_WORDS(PROGRAM, "-v"), &said) != 0)
		csi_fail(c, CSI_PRECONDITION,
			 "ReadWriteMany needs " PROGRAM
			 " on this node (%s): install nfs-ganesha and nfs-ganesha-vfs",
			 said);
	preload_find(c);
}

static void config_write(struct csi_call *c, const struct share *s, const char *root, const char *path)
{
	FILE *file = fopen(path, "we");
	if (file)
		fprintf(file, CONFIG, SHARE_SERVER_PORT, root, s->volume_id, s->volume_id, root,
			strtoul(s->volume_id, NULL, 16), strtoul(strrchr(s->volume_id, '-') + 1, NULL, 16));
	if (!file || fclose(file) != 0)
		csi_fail(c, CSI_INTERNAL, "cannot write %s: %s", path, strerror(errno));
}

struct server_log {
	FILE *lines;
	char volume_id[UUID_TEXT_LEN + 1];
};

/* Each start complains of the services that the server is kept from, and of the connection that finds it listening. */
static void *log_main(void *server_log)
{
	struct server_log *log = server_log;
	for (char line[1024]; fgets(line, sizeof(line), log->lines);) {
		line[strcspn(line, "\n")] = '\0';
		if (!foreign_message_is(SAYS_NFS_SERVER_NOISE, line))
			LOG_WARN("csi.nfs_server", line, F_STR("of", log->volume_id));
	}
	(void)fclose(log->lines);
	free(log);
	return NULL;
}

/* Where the server is to write; -1 on an error. */
static int log_open(const struct share *s)
{
	int ends[2];
	if (pipe2(ends, O_CLOEXEC) != 0)
		return -1;
	struct server_log *log = mem_alloc(sizeof(*log));
	log->lines = fdopen(ends[0], "r");
	memcpy(log->volume_id, s->volume_id, sizeof(log->volume_id));
	if (log->lines && shares_thread_start(log_main, log))
		return ends[1];
	(void)(log->lines ? fclose(log->lines) : close(ends[0]));
	close(ends[1]);
	free(log);
	return -1;
}

void nfs_server_start(struct csi_call *c, struct share *s)
{
	const char *root = s->request->staging_target_path, *config = csi_text(c, "%s/ganesha.conf", s->path);
	assert(!s->server_pid);
	/* Clients tell servers apart by this number. Its default is the time in seconds, which two nodes may share. */
	uint32_t epoch = 0;
	(void)!getrandom(&epoch, sizeof(epoch), 0);
	const char *const *words =
		CSI_WORDS(PROGRAM, "-F", "-L", "STDERR", "-N", "NIV_CRIT", "-f", config, "-p",
			  csi_text(c, "%s/ganesha.pid", s->path), "-E", csi_text(c, "%u", epoch >> 1 | 1));
	/* It is kept from the host's D-Bus, and from a cache that may know the device as another volume's. */
	const char *const *environment =
		CSI_WORDS(csi_text(c, "LD_PRELOAD=%s", preload_find(c)), "BLKID_FILE=/dev/null",
			  "DBUS_SYSTEM_BUS_ADDRESS=unix:path=/dev/null", MALLOC_SETTINGS,
			  csi_text(c, PRELOAD_FOLDER_VARIABLE "=%s/" CSI_SHARE_FOLDER, root));
	commit_delay_remove(root);
	folders_prepare(c, s, root);
	config_write(c, s, root, config);
	if (c->code)
		return;

	int log_fd = log_open(s);
	pid_t parent = getpid(), child = log_fd < 0 ? -1 : _Fork();
	if (child == 0) {
		prctl(PR_SET_IO_FLUSHER, 1, 0, 0, 0); /* as the relay */
		if (prctl(PR_SET_PDEATHSIG, SIGKILL) == 0 && getppid() == parent &&
		    dup2(log_fd, STDERR_FILENO) >= 0 && setns(s->net_fd, CLONE_NEWNET) == 0)
			execvpe(PROGRAM, (char *const *)words, (char *const *)environment);
		_exit(127);
	}
	if (log_fd >= 0)
		close(log_fd);
	s->server_pid = child > 0 ? child : 0;
	for (int64_t deadline_ms = csi_now_ms() + START_MS;
	     nfs_server_runs(s) && csi_now_ms() < deadline_ms;) {
		int fd = share_server_connect(s);
		if (fd >= 0) {
			close(fd);
			return;
		}
		pause_briefly();
	}
	csi_fail(c, CSI_INTERNAL, "the NFS server of volume %s %s", s->volume_id,
		 nfs_server_runs(s) ? "took no connection for 2 minutes: is the node overloaded?"
				    : "ended while it started: see csi.nfs_server in the driver's log");
}

bool nfs_server_runs(const struct share *s)
{
	siginfo_t info = {0};
	pid_t pid = s->server_pid;
	return pid && waitid(P_PID, (id_t)pid, &info, WEXITED | WNOHANG | WNOWAIT) == 0 && !info.si_pid;
}

bool nfs_server_kill(const struct share *s, int64_t deadline_ms)
{
	pid_t pid = s->server_pid;
	if (pid)
		kill(pid, SIGKILL);
	while (nfs_server_runs(s) || s->disk_reads) {
		if (csi_now_ms() >= deadline_ms)
			return false;
		pause_briefly();
	}
	return true;
}

void nfs_server_reap(struct share *s)
{
	while (nfs_server_runs(s))
		pause_briefly();
	pid_t pid = atomic_exchange(&s->server_pid, 0);
	if (pid)
		waitpid(pid, NULL, 0);
}
