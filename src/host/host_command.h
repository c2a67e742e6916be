/* host_command.h: running a command of the administrator's that prints a secret. It blocks, so it is not for a reactor's thread. */
#ifndef OXBOW_HOST_HOST_COMMAND_H
#define OXBOW_HOST_HOST_COMMAND_H

#include "base/base.h"

struct host_command {
	const char *text; /* for /bin/sh. Never take it from a request */
	int limit_ms;
	char *output; /* the caller's; gets no NUL */
	size_t size_bytes;

	/* Results. */
	size_t len_bytes;
	char cause[100]; /* "" if it exited with status 0. It never quotes the command or its output */
};

/* At the limit, or if this process dies first, the command is killed with its process group. */
void host_command_run(struct host_command *command);

#endif
