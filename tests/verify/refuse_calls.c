/*
 * refuse_calls.c: runs a command under a seccomp filter that makes some system calls fail, as a container's profile does.
 *
 *     refuse_calls CALL=ERROR ... COMMAND [ARGUMENT ...]
 *     refuse_calls io_uring_setup=EPERM tests/daemon/kill_test.py
 */
#include "base/base.h"

#include <errno.h>
#include <linux/filter.h>
#include <linux/seccomp.h>
#include <stdio.h>
#include <sys/prctl.h>
#include <sys/syscall.h>
#include <unistd.h>

#define RULES_MAX 16

struct name {
	const char *text;
	uint32_t number;
};

static const struct name calls[] = {
	{"io_uring_setup", SYS_io_uring_setup},
	{"io_uring_enter", SYS_io_uring_enter},
	{"io_uring_register", SYS_io_uring_register},
	{"io_setup", SYS_io_setup},
	{"io_submit", SYS_io_submit},
	{"io_getevents", SYS_io_getevents},
	{"io_pgetevents", SYS_io_pgetevents},
	{"epoll_pwait2", SYS_epoll_pwait2},
	{"timerfd_create", SYS_timerfd_create},
	{0},
};
static const struct name errors[] = {
	{"EPERM", EPERM}, {"ENOSYS", ENOSYS}, {"EAGAIN", EAGAIN}, {"EINVAL", EINVAL}, {0}};

static uint32_t number_of(const struct name *names, const char *text)
{
	for (; names->text; names++)
		if (strcmp(names->text, text) == 0)
			return names->number;
	fprintf(stderr, "refuse_calls: %s is not in its tables\n", text);
	exit(2);
}

int main(int argc, char **argv)
{
	struct sock_filter code[2 * RULES_MAX + 2] = {
		BPF_STMT(BPF_LD | BPF_W | BPF_ABS, offsetof(struct seccomp_data, nr))};
	unsigned short count = 1;
	int at = 1;
	for (char *error; at < argc && at <= RULES_MAX && (error = strchr(argv[at], '=')); at++) {
		*error++ = '\0';
		code[count++] = (struct sock_filter)BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K,
							     number_of(calls, argv[at]), 0, 1);
		code[count++] = (struct sock_filter)BPF_STMT(BPF_RET | BPF_K,
							     SECCOMP_RET_ERRNO | number_of(errors, error));
	}
	code[count++] = (struct sock_filter)BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_ALLOW);
	if (at == 1 || at == argc) {
		fprintf(stderr, "usage: refuse_calls CALL=ERROR ... COMMAND [ARGUMENT ...]\n");
		return 2;
	}
	if (prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0) == 0 &&
	    prctl(PR_SET_SECCOMP, SECCOMP_MODE_FILTER, &(struct sock_fprog){count, code}) == 0)
		execvp(argv[at], argv + at);
	fprintf(stderr, "refuse_calls: cannot run %s: %s\n", argv[at], strerror(errno));
	return 2;
}
