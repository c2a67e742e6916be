/*
 * image_mount.c: `oxbow backup mount` and `oxbow snapshot mount`.
 *
 *     file system -> loop device -> nbdfuse's file -> a child of this command, which serves the image and an overlay by NBD
 *
 * Each link lives only while the one before it holds it: the loop device clears itself, nbdfuse's mount is detached at once, and the server ends
 * with nbdfuse. So a plain umount removes everything, and so does a failure half way.
 */
#include "cli/offline/disk_mount.h"
#include "cli/offline/image_nbd.h"
#include "cli/offline/offline.h"
#include "cli/readers.h"

#include <dirent.h>
#include <fcntl.h>
#include <pthread.h>
#include <signal.h>
#include <spawn.h>
#include <stdio.h>
#include <sys/mman.h>
#include <sys/mount.h>
#include <sys/prctl.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <unistd.h>

#define DISK_NAME "oxbow-mounted-image" /* dist/55-oxbow-guests.rules knows it */

/* The server's message to the command, once it listens. */
struct served {
	char folder[32], socket[48];
	char name[2 * BACKUP_NAME_SIZE];
	uint32_t sector_bytes;
};

/* ---- the server ---- */

static int command_fd; /* the command and nbdfuse hold its other end */

/* The command sends a byte when it has mounted. Until then, the user is to see why a read fails. */
static void *command_watch(void *arg)
{
	char byte;
	(void)arg;
	while (read(command_fd, &byte, 1) > 0) {
		const int null = open("/dev/null", O_RDWR);
		for (int fd = STDIN_FILENO; null >= 0 && fd <= STDERR_FILENO; fd++)
			dup2(null, fd);
	}
	reader_end();
	_exit(EXIT_DONE);
}

static int serve(struct cli *cli, struct image *image, struct js *described)
{
	struct served s = {.folder = "/tmp/oxbow-mount-XXXXXX", .sector_bytes = image->info.block_bytes};
	struct objects_why why;
	uint8_t sector[512];
	const char *bound;
	pthread_t thread;
	show_finish(cli);
	if (image_read(image, sector, 0, sizeof(sector), NULL, &why))
		fail(EXIT_FAILED, "", "%s", objects_why_clause(&why, (char[OBJECTS_WHY_SIZE]){0}));
	signal(SIGPIPE, SIG_IGN);
	char *directory = path_absolute(cli->args[1]);
	if (!cli->values[OPT_FROM_URL])
		reader_begin(cli, described, directory);
	free(directory);
	js_free(described);
	if (setsid() < 0 || pthread_create(&thread, NULL, command_watch, NULL) != 0 || !mkdtemp(s.folder))
		fail(EXIT_FAILED, "", "cannot start a server in /tmp: %s", strerror(errno));
	snprintf(s.socket, sizeof(s.socket), "%.31s/socket", s.folder);
	snprintf(s.name, sizeof(s.name), "%s@%s", image->info.volume_name, image->info.name);
	char *address = mem_printf("unix:%s", s.socket);
	image->info.block_bytes =
		sizeof(sector); /* as the loop device has it, which suits every file system */
	const int err = image_nbd_start(image, true, address, &bound);
	if (err || write(command_fd, &s, sizeof(s)) != sizeof(s)) {
		unlink(s.socket);
		rmdir(s.folder);
		fail(EXIT_FAILED, "", "cannot serve on %s: %s", s.socket, err_text(err ? err : OXE_IO));
	}
	fiber_park();
	free(address);
	return EXIT_DONE;
}

/* ---- the command ---- */

/* Opens the served disk as a file, and removes the server's folder. nbdfuse gets `server_fd` to hold. */
static int disk_open(const struct served *s, int server_fd)
{
	char *point = mem_printf("%s/fuse", s->folder), *file = mem_printf("%s/" DISK_NAME, point),
	     said[300] = "";
	const char *const args[] = {"nbdfuse", file, "--unix", s->socket, NULL};
	int fd = -1, messages_fd = memfd_create("nbdfuse", MFD_CLOEXEC);
	pid_t pid = 0;
	sigset_t all, usual;
	posix_spawnattr_t attributes;
	posix_spawn_file_actions_t files;
	sigfillset(&all);
	sigprocmask(SIG_BLOCK, &all, &usual); /* an interruption here would leave nbdfuse mounted */
	posix_spawnattr_init(&attributes);
	posix_spawnattr_setsigmask(&attributes, &usual);
	posix_spawnattr_setflags(&attributes, POSIX_SPAWN_SETSID | POSIX_SPAWN_SETSIGMASK);
	posix_spawn_file_actions_init(&files);
	posix_spawn_file_actions_adddup2(&files, server_fd, STDIN_FILENO);
	posix_spawn_file_actions_adddup2(&files, messages_fd, STDOUT_FILENO);
	posix_spawn_file_actions_adddup2(&files, messages_fd, STDERR_FILENO);
	int error = messages_fd < 0 || mkdir(point, 0700) != 0
			    ? errno
			    : posix_spawnp(&pid, args[0], &files, &attributes, (char *const *)args, environ);
	posix_spawn_file_actions_destroy(&files);
	posix_spawnattr_destroy(&attributes);

	while (!error && (fd = open(file, O_RDWR | O_CLOEXEC)) < 0) {
		error = errno != ENOENT ? errno : waitpid(pid, NULL, WNOHANG) != 0 ? ESRCH : 0;
		usleep(10 * 1000);
	}
	umount2(point, MNT_DETACH);
	rmdir(point);
	unlink(s->socket);
	rmdir(s->folder);
	sigprocmask(SIG_SETMASK, &usual, NULL);
	if (error) {
		const char *cause =
			pread(messages_fd, said, sizeof(said) - 1, 0) > 0 ? said : strerror(error);
		fail(EXIT_FAILED,
		     "it needs /dev/fuse, and the package libnbd-bin (Debian, Ubuntu) or nbdfuse (Fedora, "
		     "RHEL)",
		     "cannot run nbdfuse: %.*s", (int)strcspn(cause, "\n"), cause);
	}
	close(messages_fd);
	free(file);
	free(point);
	return fd;
}

/* Someone who wants a file back may name the directory of the running application. */
static void directory_check(const char *directory)
{
	DIR *entries = opendir(directory);
	if (!entries && (errno == ENOENT || errno == ENOTDIR))
		fail(EXIT_FAILED, "create it with mkdir", "there is no directory %s", directory);
	if (!entries)
		fail(EXIT_FAILED, "", "cannot read %s: %s", directory, strerror(errno));
	for (const struct dirent *e; (e = readdir(entries));)
		if (strcmp(e->d_name, ".") != 0 && strcmp(e->d_name, "..") != 0)
			fail(EXIT_FAILED, "choose an empty directory",
			     "%s is not empty, and the mount would hide its files", directory);
	closedir(entries);
}

static int image_mount(struct cli *cli, const char *kind, int (*image_run)(struct cli *cli, image_verb *verb))
{
	const char *directory = cli->args[1];
	struct served s;
	int ends[2], status;
	if (geteuid() != 0)
		fail(EXIT_FAILED, "run it with sudo", "only root can mount a %s", kind);
	directory_check(directory);
	prctl(PR_SET_IO_FLUSHER, 1, 0, 0,
	      0); /* the server and nbdfuse inherit it, and a loop device waits for them */

	const pid_t server = socketpair(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC, 0, ends) == 0 ? fork() : -1;
	if (server < 0)
		fail(EXIT_FAILED, "", "cannot start a process: %s", strerror(errno));
	if (server == 0) {
		close(ends[0]);
		command_fd = ends[1];
		exit(image_run(cli, serve));
	}
	close(ends[1]);
	if (read(ends[0], &s, sizeof(s)) != sizeof(s)) {
		if (waitpid(server, &status, 0) == server && WIFEXITED(status) && WEXITSTATUS(status))
			return WEXITSTATUS(status); /* it has said why */
		fail(EXIT_FAILED, "", "the process that reads the %s ended unexpectedly", kind);
	}

	const int fd = disk_open(&s, ends[0]);
	const struct disk_part part = disk_part_choose(cli, fd, s.sector_bytes, s.name);
	disk_part_mount(fd, &part, directory, s.name);
	send(ends[0], "", 1, MSG_NOSIGNAL);
	close(ends[0]);
	close(fd);

	char partition[32] = "";
	if (part.number)
		snprintf(partition, sizeof(partition), "partition %d, ", part.number);
	struct js *body = js_object();
	js_set_text(body, kind, s.name);
	js_set_text(body, "directory", directory);
	js_set_text(body, "file_system", part.type);
	js_set(body, "partition", part.number ? js_number((uint64_t)part.number) : js_null());
	struct answer answer = offline_answer(body);
	show_done(cli, &answer, "%s %s (%s%s) is mounted read-only; when you are done: umount %s", kind,
		  s.name, partition, part.type, directory);
	return answer_done(&answer);
}

int backup_mount_run(struct cli *cli)
{
	return image_mount(cli, "backup", backup_image_run);
}

int snapshot_mount_run(struct cli *cli)
{
	return image_mount(cli, "snapshot", snapshot_image_run);
}
