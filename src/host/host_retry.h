/*
 * host_retry.h: the bounds on repeating what the kernel has interrupted or refused for the moment.
 *
 * EINTR and EAGAIN promise that another try may succeed, but a driver, a FUSE server or a seccomp filter can give them for ever.
 */
#ifndef OXBOW_HOST_HOST_RETRY_H
#define OXBOW_HOST_HOST_RETRY_H

#include <errno.h>

#define HOST_INTERRUPTS_MAX 1000u

/* The result of a system call, which is repeated while it fails with EINTR. At the bound, that failure stands. */
#define RETRY_ON_EINTR(call)                                                                                 \
	({                                                                                                   \
		__typeof__(call) result_;                                                                    \
		unsigned tries_ = 0;                                                                         \
		do                                                                                           \
			result_ = (call);                                                                    \
		while (result_ < 0 && errno == EINTR && ++tries_ < HOST_INTERRUPTS_MAX);                     \
		result_;                                                                                     \
	})

#endif
