/* oxbow_run.c: see oxbow_run.h. */
#include "oxbow_run.h"

#include "base/text.h"

#include <signal.h>
#include <stdio.h>
#include <sys/mman.h>
#include <sys/wait.h>
#include <time.h>
#include <unistd.h>

uint64_t run_clock_ns(void)
{
	struct timespec ts;
	clock_gettime(CLOCK_MONOTONIC, &ts);
	return (uint64_t)ts.tv_sec * NS_PER_S + (uint64_t)ts.tv_nsec;
}

static sigset_t child_signal(void)
{
	sigset_t set;
	sigemptyset(&set);
	sigaddset(&set, SIGCHLD);
	return set;
}

static _Noreturn void child_main(const struct run *r, const char *const *args, const sigset_t *mask)
{
	sigprocmask(SIG_SETMASK, mask, NULL);
	dup2(r->out, STDOUT_FILENO);
	dup2(r->err, STDERR_FILENO);
	execv("/proc/self/exe", (char *const *)(uintptr_t)args);
	_exit(127);
}

bool run_start(struct run *r, const char *const *args)
{
	sigset_t set = child_signal(), mask;
	*r = (struct run){.out = memfd_create("out", MFD_CLOEXEC), .err = memfd_create("err", MFD_CLOEXEC)};
	sigprocmask(SIG_BLOCK, &set, &mask);
	sigdelset(&mask, SIGCHLD);
	r->began_ns = run_clock_ns();
	if (r->out >= 0 && r->err >= 0)
		r->pid = fork();
	if (r->pid == 0 && r->out >= 0 && r->err >= 0)
		child_main(r, args, &mask);
	if (r->pid > 0)
		return true;
	close(r->out);
	close(r->err);
	*r = (struct run){0};
	return false;
}

/* All that was written there, and closes it. */
static struct text file_take(int fd)
{
	struct text text = {0};
	char part[4096];
	ssize_t n;
	lseek(fd, 0, SEEK_SET);
	while ((n = read(fd, part, sizeof(part))) > 0)
		text_add_bytes(&text, part, (size_t)n);
	close(fd);
	return text;
}

static void words_take(struct run_result *out, const char *text, size_t len, int status)
{
	struct js *said = len ? js_load(text, len) : NULL;
	const char *message = js_text(js_get(said, "message")), *hint = js_text(js_get(said, "hint"));
	int line = (int)strcspn(text, "\n");
	if (message)
		snprintf(out->message, sizeof(out->message), "%s", message);
	else if (line) /* a mistaken command says so in words alone */
		snprintf(out->message, sizeof(out->message), "%.*s", line, text);
	else
		snprintf(out->message, sizeof(out->message), "it exited with status %#x", (unsigned)status);
	snprintf(out->hint, sizeof(out->hint), "%s", hint ? hint : "");
	const char *reason = js_text(js_get(said, "reason"));
	snprintf(out->reason, sizeof(out->reason), "%s", reason ? reason : "");
	js_free(said);
}

bool run_end(struct run *r, struct run_result *out)
{
	int status = 0;
	if (!r->pid || waitpid(r->pid, &status, WNOHANG) != r->pid)
		return false;
	struct text said = file_take(r->out), complained = file_take(r->err);
	*out = (struct run_result){.is_done = status == 0};
	if (said.len_bytes)
		out->body = js_load(said.data, said.len_bytes);
	if (status)
		words_take(out, text_get(&complained), complained.len_bytes, status);
	text_free(&said);
	text_free(&complained);
	*r = (struct run){0};
	return true;
}

void run_wait(unsigned timeout_ms)
{
	const sigset_t set = child_signal();
	const struct timespec limit = {.tv_sec = timeout_ms / 1000,
				       .tv_nsec = (long)(timeout_ms % 1000 * NS_PER_MS)};
	sigtimedwait(&set, NULL, &limit);
}

void run_result_free(struct run_result *r)
{
	js_free(r->body);
	r->body = NULL;
}
