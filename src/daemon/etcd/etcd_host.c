/* etcd_host.c: the files and programs of etcd_host.h. Commands run in the directory, so that they hold only numbers, IP addresses and our own names. */
#include "daemon/etcd/etcd_host.h"

#include "base/crc32c.h"
#include "base/text.h"
#include "control/context/context.h"
#include "host/host_command.h"
#include "host/host_text.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <signal.h>
#include <stdarg.h>
#include <stdio.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>

#define COMMAND_MS     60000
#define STOP_NS	       (10 * NS_PER_S)
#define STOP_LOOK_NS   (20 * NS_PER_MS)
#define SNAPSHOTS_KEPT 6
#define LOG_MAX_BYTES  (8 * MiB)
#define ETCD_3_6       306

/* etcd and etcdctl refuse a flag that is also in the environment. */
#define CLEAN "env -i PATH=\"$PATH\" "
/* etcd 3.5 moves the commands that work on files to etcdutl. */
#define ETCDUTL CLEAN "\"$(command -v etcdutl || echo etcdctl)\" "
#ifdef __aarch64__
#define ARCHITECTURE "env ETCD_UNSUPPORTED_ARCH=arm64 " /* before 3.5 */
#else
#define ARCHITECTURE ""
#endif

/* The member can write only to its own directory, and has no capability. It stops after oxbowd, which needs it to hand over.
 * Only oxbowd starts it again, because that must not happen without its data.
 * With Type=exec, systemd-run waits for the sandbox. That can take seconds, in which nothing holds the lock and the member seems to have ended. */
#define UNIT_PROPERTIES                                                                                      \
	"--description='etcd of the Oxbow cluster' --property=Before=oxbowd.service "                        \
	"--property=After=network.target --property=Type=exec "                                              \
	"--property=TimeoutStopSec=10 --property=OOMScoreAdjust=-900 --property=UMask=0077 "                 \
	"--property=CapabilityBoundingSet= --property=NoNewPrivileges=yes --property=PrivateDevices=yes "    \
	"--property=ProtectSystem=strict --property=ProtectKernelTunables=yes "                              \
	"--property=ProtectControlGroups=yes --property=SystemCallFilter=@system-service "                   \
	"--property='RestrictAddressFamilies=AF_INET AF_INET6 AF_NETLINK' "                                  \
	"--property=ReadWritePaths=\"\\\"$PWD\\\"\" --property=WorkingDirectory=\"$PWD\" "

static char *directory;
static char *unit; /* NULL: systemd is not used */
static char *log_hint;

void etcd_host_init(const char *data_dir)
{
	directory = mem_printf("%s/etcd", data_dir);
	if (getenv("NOTIFY_SOCKET") && geteuid() == 0 && access("/run/systemd/system", F_OK) == 0)
		unit = strcmp(data_dir, "/var/lib/oxbow") == 0
			       ? mem_strdup("oxbow-etcd")
			       : mem_printf("oxbow-etcd-%08x", crc32c(0, data_dir, strlen(data_dir)));
	log_hint = unit ? mem_printf("see 'journalctl -u %s'", unit) : mem_printf("see %s/log", directory);
}

char *etcd_host_path(const char *name)
{
	return mem_printf("%s/%s", directory, name);
}

const char *etcd_host_log_hint(void)
{
	return log_hint;
}

/* ---- commands ---- */

static void command_work(void *arg)
{
	host_command_run(arg);
}

/* `words` get the last line of the output, or else why it failed. */
OX_PRINTF(2, 3) static int run(char *words, const char *format, ...)
{
	struct text text = {0};
	char line[4096], output[8192];
	va_list args;
	va_start(args, format);
	const int len = vsnprintf(line, sizeof(line), format, args);
	va_end(args);
	assert(len > 0 && (size_t)len < sizeof(line));
	text_add(&text, "exec 2>&1; set -e; cd '");
	for (const char *c = directory; *c; c++)
		text_add_bytes(&text, *c == '\'' ? "'\\''" : c, *c == '\'' ? 4 : 1);
	text_printf(&text, "'; %s", line);
	struct host_command command = {.text = text_get(&text),
				       .limit_ms = COMMAND_MS,
				       .output = output,
				       .size_bytes = sizeof(output) - 1};
	rt_offload(command_work, &command);
	text_free(&text);
	while (command.len_bytes && output[command.len_bytes - 1] == '\n')
		command.len_bytes--;
	output[command.len_bytes] = '\0';
	const char *last = strrchr(output, '\n') ? strrchr(output, '\n') + 1 : output;
	text_utf8(words, NODE_WORDS_SIZE, *last ? last : command.cause);
	return *command.cause ? OXE_FAILED : 0;
}

static bool is_in_path(const char *program, struct stat *st)
{
	bool is_there = false;
	const char *folders = getenv("PATH");
	for (const char *at = folders ? folders : "/usr/bin"; *at && !is_there;) {
		const size_t len = strcspn(at, ":");
		char *path = mem_printf("%.*s/%s", (int)len, at, program);
		is_there = access(path, X_OK) == 0 && stat(path, st) == 0;
		free(path);
		at += len + (at[len] == ':');
	}
	return is_there;
}

struct programs_work {
	struct etcd_programs programs;
	struct stat etcd; /* the file whose version that is */
};

static void programs_work(void *arg)
{
	struct programs_work *w = arg;
	struct etcd_programs *p = &w->programs;
	struct stat etcd = {0}, other;
	char output[1024];
	p->is_installed = is_in_path("etcd", &etcd) && is_in_path("etcdctl", &other);
	if (!p->is_installed || etcd.st_ino != w->etcd.st_ino || etcd.st_ctime != w->etcd.st_ctime)
		p->version = 0;
	w->etcd = etcd;
	if (p->is_installed && !p->version) {
		struct host_command command = {.text = CLEAN ARCHITECTURE "etcd --version",
					       .limit_ms = COMMAND_MS,
					       .output = output,
					       .size_bytes = sizeof(output) - 1};
		host_command_run(&command);
		output[command.len_bytes] = '\0';
		p->version = etcd_version_parse(output + strcspn(output, "0123456789"));
	}
	p->can_restore = p->is_installed && (p->version < ETCD_3_6 || is_in_path("etcdutl", &other));
}

struct etcd_programs etcd_host_programs(void)
{
	static struct programs_work last;
	struct programs_work w = last;
	rt_offload(programs_work, &w);
	last = w;
	return w.programs;
}

/* ---- files ---- */

struct file_work {
	const char *name, *text;
	bool may_write, was_same;
	int err;
};

static void file_work(void *arg)
{
	struct file_work *w = arg;
	const size_t len_bytes = strlen(w->text);
	char *path = etcd_host_path(w->name), *old = mem_alloc(len_bytes + 1);
	const int fd = open(path, O_RDONLY | O_CLOEXEC);
	w->was_same = fd >= 0 && read(fd, old, len_bytes + 1) == (ssize_t)len_bytes &&
		      memcmp(old, w->text, len_bytes) == 0;
	if (fd >= 0)
		close(fd);
	explicit_bzero(old, len_bytes + 1);
	free(old);
	free(path);
	if (w->was_same || !w->may_write)
		return;
	w->err = mkdir(directory, 0700) == 0 || errno == EEXIST
			 ? host_text_replace(directory, w->name, w->text)
			 : err_from_errno(errno);
}

int etcd_host_file_put(const char *name, const char *text, bool *has_changed)
{
	struct file_work w = {.name = name, .text = text, .may_write = true};
	rt_offload(file_work, &w);
	*has_changed |= !w.was_same && !w.err;
	return w.err;
}

bool etcd_host_file_is(const char *name, const char *text)
{
	struct file_work w = {.name = name, .text = text};
	rt_offload(file_work, &w);
	return w.was_same;
}

char *etcd_host_data_name(const struct etcd_state *state, const struct etcd_member *member,
			  char out[ETCD_PATH_SIZE])
{
	snprintf(out, ETCD_PATH_SIZE, "data-%llu-%llu", (unsigned long long)state->generation,
		 (unsigned long long)member->since);
	return out;
}

bool etcd_host_data_is_of(const char *data_name, const struct etcd_state *state)
{
	return *data_name && strtoull(data_name + strlen("data-"), NULL, 10) == state->generation;
}

/* Only such names go into commands. */
static bool is_our_name(const char *name, const char *prefix, const char *suffix)
{
	if (strlen(name) > ETCD_PATH_SIZE - sizeof("snapshots/") ||
	    strncmp(name, prefix, strlen(prefix)) != 0)
		return false;
	name += strlen(prefix);
	return strcmp(name + strspn(name, "0123456789-TZ"), suffix) == 0;
}

struct look_work {
	const char *data_name;
	struct etcd_host_files *out;
	pid_t pid;
};

static void look_work(void *arg)
{
	struct look_work *w = arg;
	struct etcd_host_files *out = w->out;
	char text[ETCD_PATH_SIZE + 16] = "";
	struct stat st;
	*out = (struct etcd_host_files){0};
	DIR *top = opendir(directory);
	if (!top)
		return;
	const int pid_fd = openat(dirfd(top), "pid", O_RDONLY | O_CLOEXEC);
	if (pid_fd >= 0) {
		out->is_running = flock(pid_fd, LOCK_SH | LOCK_NB) != 0;
		w->pid = read(pid_fd, text, sizeof(text) - 1) > 0 ? (pid_t)strtol(text, NULL, 10) : 0;
		close(pid_fd);
	}
	if (fstatat(dirfd(top), "log", &st, 0) == 0 && (uint64_t)st.st_size > LOG_MAX_BYTES)
		close(openat(dirfd(top), "log", O_WRONLY | O_TRUNC | O_CLOEXEC));
	snprintf(text, sizeof(text), "%s/member/wal", w->data_name ? w->data_name : "");
	out->has_data = w->data_name && fstatat(dirfd(top), text, &st, 0) == 0;
	for (const struct dirent *e; (e = readdir(top));)
		if (is_our_name(e->d_name, "data-", "") &&
		    !(w->data_name && strcmp(e->d_name, w->data_name) == 0))
			snprintf(out->other_data, sizeof(out->other_data), "%.50s", e->d_name);
	closedir(top);

	char *path = etcd_host_path("snapshots"), latest[ETCD_PATH_SIZE] = "";
	DIR *snapshots = opendir(path);
	for (const struct dirent *e; snapshots && (e = readdir(snapshots));) {
		/* A generation that was made under a clock at 1970 has fewer digits. */
		const uint64_t generation = strtoull(e->d_name, NULL, 10);
		const bool is_older = generation == out->snapshot_generation
					      ? strcmp(e->d_name, latest) < 0
					      : generation < out->snapshot_generation;
		if (!is_our_name(e->d_name, "", ".db") || is_older ||
		    fstatat(dirfd(snapshots), e->d_name, &st, 0) != 0)
			continue;
		snprintf(latest, sizeof(latest), "%.53s", e->d_name);
		snprintf(out->snapshot, sizeof(out->snapshot), "snapshots/%.53s", latest);
		out->snapshot_generation = generation;
		out->snapshot_wall_ns = (uint64_t)st.st_mtim.tv_sec * NS_PER_S;
	}
	if (snapshots)
		closedir(snapshots);
	free(path);
}

void etcd_host_look(const char *data_name, struct etcd_host_files *out)
{
	rt_offload(look_work, &(struct look_work){.data_name = data_name, .out = out});
}

/* ---- the member ---- */

/* The flags that say who the member is, to be free()d. */
static char *identity_flags(const struct etcd_state *state, const struct etcd_member *member)
{
	struct text flags = {0};
	char url[ETCD_URL_SIZE];
	text_printf(&flags, "--name=%s --initial-advertise-peer-urls='%s' --initial-cluster-token=oxbow-%llu",
		    member->address, etcd_url("https://", member->address, ETCD_PEER_PORT, url),
		    (unsigned long long)state->generation);
	for (size_t i = 0; i < state->member_count; i++)
		text_printf(&flags, "%s'%s=%s'", i ? "," : " --initial-cluster=", state->members[i].address,
			    etcd_url("https://", state->members[i].address, ETCD_PEER_PORT, url));
	return flags.data;
}

int etcd_host_start(const struct etcd_state *state, const struct etcd_member *member, bool is_new,
		    char *words)
{
	char data[ETCD_PATH_SIZE], client[ETCD_URL_SIZE], peer[ETCD_URL_SIZE];
	char *identity = identity_flags(state, member);
	etcd_url("https://", member->address, ETCD_CLIENT_PORT, client);
	/* Without pre-vote, a member that was cut off forces an election when it returns. A machine with several addresses may connect from one
	 * that its certificate does not name. */
	char *etcd = mem_printf(
		ARCHITECTURE
		"etcd %s --initial-cluster-state=%s --data-dir=%s --listen-client-urls='%s' "
		"--advertise-client-urls='%s' --listen-peer-urls='%s' --pre-vote --snapshot-count=10000 "
		"--logger=zap --log-level=warn --client-cert-auth --trusted-ca-file=member-ca.pem "
		"--cert-file=node.pem --key-file=node.pem --peer-client-cert-auth "
		"--peer-trusted-ca-file=member-ca.pem --peer-cert-file=node.pem --peer-key-file=node.pem "
		"--%speer-skip-client-san-verification",
		identity, is_new ? "new" : "existing", etcd_host_data_name(state, member, data), client,
		client, etcd_url("https://", member->address, ETCD_PEER_PORT, peer),
		etcd_host_programs().version < ETCD_3_6 ? "experimental-" : "");
	int err = etcd_host_stop(words);
	if (!err)
		err = run(words, "cp etcd-ca.pem member-ca.pem; : >pid");
	if (!err && unit)
		err = run(words,
			  CLEAN "systemd-run --quiet --collect --unit=%s " UNIT_PROPERTIES
				"flock --no-fork pid %s",
			  unit, etcd);
	else if (!err)
		err = run(words,
			  "exec 9<pid; flock 9; " CLEAN
			  "setsid sh -c 'echo $$ >>pid; exec \"$@\"' sh %s </dev/null >>log 2>&1 &",
			  etcd);
	free(etcd);
	free(identity);
	return err;
}

int etcd_host_stop(char *words)
{
	struct etcd_host_files files;
	struct look_work w = {.out = &files};
	/* It fails if there is no such unit. The lock tells whether the member has ended. */
	if (unit)
		(void)run(words, CLEAN "systemctl stop %s", unit);
	const uint64_t began_ns = rt_now_ns(rt_current());
	for (bool is_told = false;; fiber_sleep(STOP_LOOK_NS)) {
		rt_offload(look_work, &w);
		if (!files.is_running)
			return 0;
		const uint64_t waited_ns = rt_now_ns(rt_current()) - began_ns;
		if (waited_ns > 2 * STOP_NS)
			break;
		if (w.pid > 1 && (!is_told || waited_ns > STOP_NS))
			is_told = kill(w.pid, is_told ? SIGKILL : SIGTERM) == 0;
	}
	snprintf(words, NODE_WORDS_SIZE, "etcd does not stop");
	return OXE_BUSY;
}

int etcd_host_data_retire(const char *data_name, char *words)
{
	assert(is_our_name(data_name, "data-", ""));
	return run(words, "if [ -d %s/member/wal ]; then rm -rf removed; mv %s removed; else rm -rf %s; fi",
		   data_name, data_name, data_name);
}

static int directory_end(const char *command, char *words)
{
	if (access(directory, F_OK) != 0)
		return 0;
	int err = etcd_host_stop(words);
	return err ? err : run(words, "cd ..; %s", command);
}

int etcd_host_set_aside(char *words)
{
	return directory_end("if ls etcd | grep -Eq '^(data-|snapshots)'; then mv -T etcd etcd.old-$(date "
			     "+%s); else rm -rf etcd; fi",
			     words);
}

int etcd_host_erase(char *words)
{
	return directory_end("rm -rf etcd", words);
}

/* ---- snapshots ---- */

int etcd_host_snapshot_save(const char *address, uint64_t generation, char *words)
{
	char url[ETCD_URL_SIZE], when[24];
	static const char form[] = "%Y%m%dT%H%M%SZ";
	struct etcd_host_files files;
	struct tm utc = {0};
	time_t now = time(NULL);
	/* The names give the order, so they keep rising if the clock has gone back. */
	etcd_host_look(NULL, &files);
	const char *latest = strchr(files.snapshot, '-');
	if (latest && files.snapshot_generation == generation && strptime(latest + 1, form, &utc) &&
	    timegm(&utc) >= now)
		now = timegm(&utc) + 1;
	strftime(when, sizeof(when), form, gmtime_r(&now, &utc));
	return run(words,
		   "mkdir -p snapshots; rm -f snapshots/*.part; " CLEAN
		   "etcdctl --endpoints='%s' --cacert=etcd-ca.pem --cert=node.pem --key=node.pem "
		   "snapshot save snapshots/%llu-%s.db; "
		   "cd snapshots; ls [0-9]*Z.db | LC_ALL=C sort -t- -k1,1nr -k2,2r | tail -n +%d | xargs -r "
		   "-d '\\n' rm -f",
		   etcd_url("https://", address, ETCD_CLIENT_PORT, url), (unsigned long long)generation, when,
		   SNAPSHOTS_KEPT + 1);
}

uint64_t etcd_host_revision(const char *path)
{
	char words[NODE_WORDS_SIZE];
	uint64_t revision = 0;
	if (run(words, ETCDUTL "snapshot status --write-out=json %s", path) != 0)
		return 0;
	struct js *status = js_load(words, strlen(words));
	const bool is_read = js_u64(js_get(status, "revision"), &revision);
	js_free(status);
	return is_read ? revision : 0;
}

int etcd_host_revision_of_copy(const char *path, uint64_t *revision, char *words)
{
	char ignored[NODE_WORDS_SIZE];
	const int err = run(words, "[ ! -e %s ] || cp %s copy.db", path, path);
	*revision = err ? 0 : etcd_host_revision("copy.db");
	(void)run(ignored, "rm -f copy.db");
	return err;
}

int etcd_host_restore(const char *path, bool is_snapshot, const struct etcd_state *state, char *words)
{
	char data[ETCD_PATH_SIZE];
	assert(state->member_count == 1);
	char *identity = identity_flags(state, &state->members[0]);
	int err = run(words,
		      "rm -rf restoring; " ETCDUTL
		      "snapshot restore %s %s --data-dir=restoring %s; mv restoring %s; sync -f .",
		      path, is_snapshot ? "" : "--skip-hash-check", identity,
		      etcd_host_data_name(state, &state->members[0], data));
	free(identity);
	return err;
}
