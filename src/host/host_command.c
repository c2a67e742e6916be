/* host_command.c: see host_command.h. */
#include "host/host_command.h"

#include "host/host_clock.h"

#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <signal.h>
#include <spawn.h>
#include <stdio.h>
#include <sys/wait.h>
#include <unistd.h>

#define POLL_MS 10

/* Nobody enforces a command's limit once this process has died, so a guard then kills its process group. PR_SET_PDEATHSIG would end only the
 * shell. The command names its group on a pipe before it begins, and from then on only this process holds that pipe open. */
#define GUARD	"read -r group || exit; read -r _; kill -s KILL -- \"-$group\""
#define GUARDED "echo $$ >&0 && exec /bin/sh -c \"$1\" sh </dev/null"

/* In a process group of its own, so that a pipeline can be killed whole. Its standard error may quote secrets, and is dropped. */
static int shell_spawn(const char *script, const char *argument, int in_fd, int out_fd, pid_t *pid)
{
	posix_spawn_file_actions_t actions;
	posix_spawnattr_t attributes;
	sigset_t none, every;
	sigemptyset(&none);
	sigfillset(&every);
	posix_spawn_file_actions_init(&actions);
	posix_spawn_file_actions_adddup2(&actions, in_fd, STDIN_FILENO);
	posix_spawn_file_actions_adddup2(&actions, out_fd, STDOUT_FILENO);
	posix_spawn_file_actions_addopen(&actions, STDERR_FILENO, "/dev/null", O_WRONLY, 0);
	posix_spawn_file_actions_addclosefrom_np(&actions, STDERR_FILENO + 1);
	posix_spawnattr_init(&attributes);
	posix_spawnattr_setsigmask(&attributes, &none);
	posix_spawnattr_setsigdefault(&attributes, &every);
	posix_spawnattr_setflags(&attributes,
				 POSIX_SPAWN_SETSIGMASK | POSIX_SPAWN_SETSIGDEF | POSIX_SPAWN_SETPGROUP);
	char *const argv[] = {(char *)"sh", (char *)"-c",     (char *)script,
			      (char *)"sh", (char *)argument, NULL};
	int err = posix_spawn(pid, "/bin/sh", &actions, &attributes, argv, environ);
	posix_spawnattr_destroy(&attributes);
	posix_spawn_file_actions_destroy(&actions);
	return err;
}

void host_command_run(struct host_command *command)
{
	int fds[2] = {-1, -1}, guard_fds[2] = {-1, -1}, status = 0;
	pid_t pid = 0, guard = 0, ended = 0;
	int err = pipe2(fds, O_CLOEXEC) || pipe2(guard_fds, O_CLOEXEC) ? errno : 0;
	if (!err)
		err = shell_spawn(GUARD, NULL, guard_fds[0], fds[1], &guard);
	if (!err)
		err = shell_spawn(GUARDED, command->text, guard_fds[1], fds[1], &pid);
	close(guard_fds[0]);
	close(fds[1]);
	struct pollfd out = {.fd = fds[0], .events = POLLIN};
	/* The pipe is drained after the exit, but not to its end: a helper that the command left running may hold it. */
	for (int64_t deadline_ms = host_monotonic_ms() + command->limit_ms;
	     !err && host_monotonic_ms() < deadline_ms;) {
		if (poll(&out, 1, ended ? 0 : POLL_MS) > 0) {
			ssize_t n = read(out.fd, command->output + command->len_bytes,
					 command->size_bytes - command->len_bytes);
			command->len_bytes += n > 0 ? (size_t)n : 0;
			out.fd = n > 0 ? out.fd : -1;
		} else if (ended) {
			break;
		} else {
			ended = waitpid(pid, &status, WNOHANG);
		}
	}
	close(fds[0]);
	if (err || ended < 0) {
		errno = err ? err : ECHILD;
		snprintf(command->cause, sizeof(command->cause), "%m");
	} else if (!ended) {
		kill(-pid, SIGKILL);
		waitpid(pid, NULL, 0);
		snprintf(command->cause, sizeof(command->cause), "it did not finish within %d s",
			 command->limit_ms / 1000);
	} else if (status) {
		snprintf(command->cause, sizeof(command->cause),
			 WIFEXITED(status) ? "it exited with status %d" : "signal %d ended it",
			 WIFEXITED(status) ? WEXITSTATUS(status) : WTERMSIG(status));
	}
	/* Before its pipe closes: what a finished command left running is meant to stay. */
	if (guard > 0 && kill(guard, SIGKILL) == 0)
		waitpid(guard, NULL, 0);
	close(guard_fds[1]);
}
