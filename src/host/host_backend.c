/* host_backend.c: whether a node's reactors use io_uring or epoll, and the words for why. */
#include "host/host_internal.h"

#include "base/log.h"
#include "base/text.h"

#include <stdio.h>

#define VARIABLE "OXBOW_IO_BACKEND"

static _Thread_local char last_refusal[256];

bool host_backend_parse(const char *text, enum host_backend *out)
{
	char word[32];
	text_value_trim(word, sizeof(word), text);
	text_keyword_tidy(word);
	*out = strcmp(word, "auto") == 0       ? HOST_BACKEND_AUTO
	       : strcmp(word, "io-uring") == 0 ? HOST_BACKEND_IO_URING
	       : strcmp(word, "epoll") == 0    ? HOST_BACKEND_EPOLL
					       : HOST_BACKEND_DEFAULT;
	return *out != HOST_BACKEND_DEFAULT;
}

/* The sysctl and a seccomp filter refuse with the same error. */
static bool sysctl_forbids_io_uring(void)
{
	FILE *file = fopen("/proc/sys/kernel/io_uring_disabled", "re");
	int value = file ? getc(file) : '0';
	if (file)
		fclose(file);
	return value == '1' || value == '2';
}

static void refusal_describe(struct host_refusal refusal, char *text, size_t size_bytes)
{
	const bool is_ring = strcmp(refusal.what, "io_uring") == 0;
	const char *why = NULL;
	if (is_ring && (refusal.os_errno == EPERM || refusal.os_errno == EACCES))
		why = sysctl_forbids_io_uring() ? "is forbidden by the sysctl kernel.io_uring_disabled"
						: "is forbidden by a seccomp profile or a security module";
	else if (is_ring && refusal.os_errno == ENOSYS)
		why = "is missing from this kernel, or hidden by a seccomp profile";
	else if (is_ring && refusal.os_errno == EOPNOTSUPP)
		why = "lacks features before Linux 5.13";
	if (why)
		snprintf(text, size_bytes, "io_uring %s", why);
	else
		snprintf(text, size_bytes, "the kernel refused %s: %s", refusal.what,
			 strerror(refusal.os_errno));
}

struct rt *host_rt_new(const struct host_options *options)
{
	enum host_backend wanted = options->backend;
	const char *variable = wanted == HOST_BACKEND_DEFAULT ? getenv(VARIABLE) : NULL;
	if (variable && *variable && !host_backend_parse(variable, &wanted)) {
		snprintf(last_refusal, sizeof(last_refusal),
			 VARIABLE " does not accept \"%.64s\"; use auto, io_uring or epoll", variable);
		return NULL;
	}
	const bool is_forced = wanted == HOST_BACKEND_IO_URING || wanted == HOST_BACKEND_EPOLL;
	const char *forced_by = variable ? VARIABLE : "--io-backend";
	struct host_backend_info info = {.reason = "the default"};
	if (is_forced)
		snprintf(info.reason, sizeof(info.reason), "set by %s", forced_by);

	struct host_refusal refusal;
	bool uses_epoll = wanted == HOST_BACKEND_EPOLL;
	struct rt *rt = host_node_new(options, uses_epoll, &refusal);
	if (!rt && !is_forced && strcmp(refusal.what, "io_uring") == 0) {
		refusal_describe(refusal, info.reason, sizeof(info.reason));
		uses_epoll = true;
		rt = host_node_new(options, uses_epoll, &refusal);
	}
	if (rt) {
		info.backend = uses_epoll ? HOST_BACKEND_EPOLL : HOST_BACKEND_IO_URING;
		info.name = uses_epoll ? "epoll" : "io_uring";
		host_of(rt)->backend = info;
		return rt;
	}

	LOG_ERROR("host.refused", "the kernel refused a feature that Oxbow needs",
		  F_STR("what", refusal.what), F_STR("reason", strerror(refusal.os_errno)));
	refusal_describe(refusal, last_refusal, sizeof(last_refusal));
	const size_t used = strlen(last_refusal);
	if (strcmp(refusal.what, "io_uring") == 0)
		snprintf(last_refusal + used, sizeof(last_refusal) - used,
			 "; allow it, or set %s to auto or epoll", forced_by);
	return NULL;
}

const char *host_rt_refusal(void)
{
	return last_refusal;
}

const struct host_backend_info *host_rt_backend(struct rt *rt)
{
	return &host_control(rt)->backend;
}
